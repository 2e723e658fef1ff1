//! Writes a support bundle: a compressed tar archive of many small text files, with a manifest of
//! their checksums and of what could not be collected. The entry point is [`SupportBundle`].

use std::io;
use std::path::{Path, PathBuf};

use backup::files::{
    ArchiveError, damaged_error, io_error_at, parent_directory, sync_directory, to_pretty_json,
};
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use moosefs::metadata::sha256_hex;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

/// Name of the manifest in the archive.
const BUNDLE_MANIFEST_FILE: &str = "MANIFEST.json";

/// The table of contents of a support bundle, stored in it as `MANIFEST.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleManifest {
    /// Format version of this file, currently 1.
    pub format: u32,
    pub cluster: String,
    /// Creation time, in RFC 3339 format.
    pub time: String,
    /// Version of mfsctl.
    pub mfsctl: String,
    /// Every file in the bundle except the manifest itself.
    pub files: Vec<BundleEntry>,
    /// What could not be collected.
    pub missing: Vec<MissingBundleItem>,
}

/// One file in a support bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleEntry {
    /// Path relative to the archive's top-level directory.
    pub path: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 in hex.
    pub sha256: String,
}

/// An item that could not be collected from a node, and the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingBundleItem {
    pub node: String,
    #[serde(rename = "what")]
    pub item: String,
    #[serde(rename = "why")]
    pub reason: String,
}

/// A support bundle that is being written. It appears at its path only in
/// [`SupportBundle::finish`]; dropping it earlier leaves nothing behind.
pub struct SupportBundle {
    path: PathBuf,
    root: String,
    tar: tar::Builder<GzEncoder<NamedTempFile>>,
    manifest: BundleManifest,
    /// Modification time of all archived files, in seconds since the Unix epoch.
    mtime: u64,
}

impl SupportBundle {
    /// Starts a bundle that will be stored at `path`, readable only by its owner, with `root` as
    /// its only top-level directory. Fails if `path` exists.
    pub fn create(
        path: &Path,
        root: &str,
        cluster: &str,
        now: Timestamp,
    ) -> Result<Self, ArchiveError> {
        if path.symlink_metadata().is_ok() {
            return Err(damaged_error(path, "the file already exists"));
        }
        let parent = parent_directory(path);

        // The temporary file is created with mode 0600.
        let temp_file = tempfile::Builder::new()
            .prefix(".mfsctl-")
            .tempfile_in(parent)
            .map_err(io_error_at(parent))?;
        let tar = tar::Builder::new(GzEncoder::new(temp_file, Compression::default()));
        let cluster = cluster.to_owned();
        let mfsctl = env!("CARGO_PKG_VERSION").to_owned();
        let contents = BundleManifest {
            format: 1,
            cluster,
            time: now.to_string(),
            mfsctl,
            files: Vec::new(),
            missing: Vec::new(),
        };
        let mtime = u64::try_from(now.as_second()).unwrap_or(0);
        Ok(Self { path: path.to_owned(), root: root.to_owned(), tar, manifest: contents, mtime })
    }

    /// Adds a text file to the bundle. A path with an empty, `.` or `..` component is rejected,
    /// because paths come from the output of nodes.
    pub fn add_file(&mut self, path: &str, text: &str) -> Result<(), ArchiveError> {
        let path = path.trim_start_matches('/');
        if path.split('/').any(|part| part.is_empty() || part == "." || part == "..") {
            return Err(damaged_error(
                &self.path,
                format!("{path:?} is not a valid path inside the archive"),
            ));
        }
        self.append_to_tar(path, text.as_bytes()).map_err(io_error_at(&self.path))?;
        self.manifest.files.push(BundleEntry {
            path: path.to_owned(),
            size: text.len() as u64,
            sha256: sha256_hex(text.as_bytes()),
        });
        Ok(())
    }

    /// Records in the manifest that `item` could not be collected from `node`.
    pub fn record_missing(&mut self, node: &str, item: &str, reason: &str) {
        self.manifest.missing.push(MissingBundleItem {
            node: node.to_owned(),
            item: item.to_owned(),
            reason: reason.to_owned(),
        });
    }

    /// Appends the manifest, syncs the archive and moves it to its final path atomically. Returns
    /// the manifest.
    pub fn finish(mut self) -> Result<BundleManifest, ArchiveError> {
        self.append_to_tar(BUNDLE_MANIFEST_FILE, to_pretty_json(&self.manifest).as_bytes())
            .map_err(io_error_at(&self.path))?;
        let Self { path, tar, manifest: contents, .. } = self;
        let temp_file = tar.into_inner().and_then(GzEncoder::finish).map_err(io_error_at(&path))?;
        temp_file.as_file().sync_all().map_err(io_error_at(&path))?;
        temp_file.persist_noclobber(&path).map_err(|e| io_error_at(&path)(e.error))?;
        sync_directory(parent_directory(&path))?;
        Ok(contents)
    }

    /// Appends a file with mode 0600 below the top-level directory, without listing it in the
    /// manifest.
    fn append_to_tar(&mut self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.mtime);
        self.tar.append_data(&mut header, format!("{}/{path}", self.root), bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::archive::testing::unpack_bundle;

    #[test]
    fn added_files_are_read_back_with_their_checksums() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("b.tar.gz");
        let mut bundle = SupportBundle::create(&path, "root", "c", Timestamp::now()).unwrap();
        let long = format!("nodes/n/{}/x.txt", "a".repeat(150));
        bundle.add_file("/etc/mfs/a.cfg", "hello\n").unwrap();
        bundle.add_file(&long, "").unwrap();
        bundle.record_missing("n2", "everything", "no route to host");
        for wrong in ["../x", "a//b", "", "/", "a/./b"] {
            assert!(bundle.add_file(wrong, "x").is_err(), "{wrong}");
        }

        assert!(!path.exists(), "nothing is there before it is whole");
        let written = bundle.finish().unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
        let files = unpack_bundle(&path);
        assert_eq!(files["root/etc/mfs/a.cfg"], "hello\n");
        assert!(files.contains_key(&format!("root/{long}")));

        let manifest: BundleManifest = serde_json::from_str(&files["root/MANIFEST.json"]).unwrap();
        assert_eq!((manifest.files.len(), manifest.missing[0].node.as_str()), (2, "n2"));
        assert_eq!(
            manifest.files[0].sha256,
            "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03"
        );
        assert_eq!(manifest, written);

        let taken = SupportBundle::create(&path, "root", "c", Timestamp::UNIX_EPOCH).err().unwrap();
        assert!(taken.to_string().contains("already"), "{taken}");
    }

    #[test]
    fn dropped_bundle_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut bundle =
            SupportBundle::create(&dir.path().join("b"), "r", "c", Timestamp::UNIX_EPOCH).unwrap();
        bundle.add_file("a", "x").unwrap();
        drop(bundle);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(
            SupportBundle::create(Path::new("/no/such/dir/b"), "r", "c", Timestamp::UNIX_EPOCH)
                .is_err()
        );
    }
}
