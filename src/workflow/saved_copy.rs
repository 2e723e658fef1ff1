//! Downloads and verifies a copy of metadata that was saved on a node, for resolving a split brain
//! or for a restore. The entry point is [`download_saved_copy`].

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use remote::{CommandRequest, Transport, transfer};

use crate::archive::{available_space, file_sha256_with_keepalive};
use crate::engine::history;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::step::ha_agent::split_brain::SIDE_BACKUP_TIMEOUT;

/// A copy of the metadata that is saved on a node.
#[derive(Debug, PartialEq, Eq)]
pub struct SavedMetadataCopy {
    pub dir: String,
    /// Name, size in bytes and SHA-256 of each file.
    pub files: Vec<(String, u64, String)>,
}

impl SavedMetadataCopy {
    pub fn total_bytes(&self) -> u64 {
        self.files.iter().map(|(_, bytes, _)| bytes).sum()
    }
}

/// Runs `mfs-ha saved-side` on a node, which verifies and lists the saved copy of that side's
/// current DRBD generation.
pub fn find_saved_copy(transport: &mut dyn Transport) -> Result<SavedMetadataCopy, String> {
    let output = transport
        .run(&CommandRequest::new([HA_SCRIPT, "saved-side"]).with_timeout(SIDE_BACKUP_TIMEOUT))
        .map_err(|e| e.to_string())?;
    if !output.success() {
        return Err(output.stderr_text().trim().to_owned());
    }
    parse_saved_copy(&output.stdout_text()).ok_or_else(|| {
        format!("unexpected output from mfs-ha saved-side: {}", output.stdout_text().trim())
    })
}

/// Parses a line `saved=DIRECTORY`, followed by a line `file=SHA256 BYTES NAME` for each file.
/// Returns `None` if the text is malformed, lists no file or has an unsafe name.
pub fn parse_saved_copy(text: &str) -> Option<SavedMetadataCopy> {
    let mut lines = text.lines();
    let dir = lines.next()?.strip_prefix("saved=")?.to_owned();
    let is_safe_name = |name: &str| {
        !name.starts_with('.')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    let mut files = Vec::new();
    for line in lines {
        let mut fields = line.strip_prefix("file=")?.splitn(3, ' ');
        let sum = fields.next()?;
        let bytes = fields.next()?.parse().ok()?;
        let name = fields.next()?;
        if !is_safe_name(name) || sum.len() != 64 || !sum.chars().all(|c| c.is_ascii_hexdigit()) {
            return None;
        }
        files.push((name.to_owned(), bytes, sum.to_owned()));
    }

    let name_of_dir = dir.rsplit('/').next()?;
    (dir.starts_with('/') && is_safe_name(name_of_dir) && !files.is_empty())
        .then_some(SavedMetadataCopy { dir, files })
}

/// Returns the local directory for a saved copy:
/// `$XDG_STATE_HOME/mfsctl/split-brain/CLUSTER/NODE-GENERATION-CONTENT`.
pub fn local_copy_directory(
    cluster: &str,
    node: &str,
    saved: &SavedMetadataCopy,
) -> Result<PathBuf, String> {
    let name = saved.dir.rsplit('/').next().unwrap_or_default();
    Ok(history::state_dir()?.join("split-brain").join(cluster).join(format!("{node}-{name}")))
}

/// Returns the free bytes on the file system of the local state directory, or `None` if that cannot
/// be determined.
pub fn local_free_space() -> Option<u64> {
    let state = history::state_dir().ok()?;
    let existing_dir = state.ancestors().find(|dir| dir.is_dir())?;
    available_space(existing_dir).ok()
}

/// Bytes written between two syncs. Syncing everything at the end would take longer than the
/// connection may be idle.
const SYNC_INTERVAL_BYTES: u64 = 256 << 20;

/// Returns the SHA-256 of a local file, and sends keep-alives on `transport` meanwhile. A master's
/// connection holds the operator lock, which expires after half a minute of silence.
fn sha256_keeping_connection_alive(
    path: &Path,
    transport: &mut dyn Transport,
) -> std::io::Result<String> {
    // Errors are ignored, because the next use of the connection detects that it is dead.
    file_sha256_with_keepalive(path, &mut || drop(transport.keep_alive()))
}

/// Downloads the files of a saved copy into `destination`, verifies their checksums, and writes
/// `SHA256SUMS`. Files that are already there and intact are skipped.
///
/// `keep_alive` is called after each piece with the number of bytes completed so far. Its error
/// aborts the download.
pub fn download_saved_copy(
    transport: &mut dyn Transport,
    saved: &SavedMetadataCopy,
    destination: &Path,
    keep_alive: &mut dyn FnMut(u64) -> Result<(), String>,
) -> Result<(), String> {
    let describe_error = |path: &Path, e: std::io::Error| format!("{}: {e}", path.display());
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(destination)
        .map_err(|e| describe_error(destination, e))?;

    let mut done = 0;
    let mut sums = String::new();
    for (name, bytes, sum) in &saved.files {
        let path = destination.join(name);
        if sha256_keeping_connection_alive(&path, transport).is_ok_and(|actual| actual == *sum) {
            transport.keep_alive().map_err(|e| e.to_string())?;
        } else {
            let part = destination.join(format!(".{name}.part"));
            let mut file = OpenOptions::new()
                .create(true)
                .write(true)
                .truncate(true)
                .mode(0o600)
                .open(&part)
                .map_err(|e| describe_error(&part, e))?;
            let mut file_bytes = 0;
            transfer::download_file(
                transport,
                &format!("{}/{name}", saved.dir),
                *bytes,
                &mut |piece| {
                    file.write_all(piece).map_err(|e| describe_error(&part, e))?;
                    file_bytes += piece.len() as u64;
                    if file_bytes % SYNC_INTERVAL_BYTES < piece.len() as u64 {
                        file.sync_data().map_err(|e| describe_error(&part, e))?;
                    }
                    keep_alive(done + file_bytes)
                },
            )
            .map_err(|e| e.to_string())?;
            file.sync_all().map_err(|e| describe_error(&part, e))?;
            if sha256_keeping_connection_alive(&part, transport)
                .map_err(|e| describe_error(&part, e))?
                != *sum
            {
                return Err(format!(
                    "{name} was damaged while it was copied: its checksum (SHA-256) differs"
                ));
            }
            fs::rename(&part, &path).map_err(|e| describe_error(&path, e))?;
        }

        done += bytes;
        sums.push_str(&format!("{sum}  {name}\n"));
    }

    let list = destination.join("SHA256SUMS");
    fs::write(&list, sums).map_err(|e| describe_error(&list, e))?;
    fs::File::open(destination)
        .and_then(|dir| dir.sync_all())
        .map_err(|e| describe_error(destination, e))
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;
    use remote::local::LocalTransport;
    use remote::{ConnectionTarget, Connector};

    use super::*;
    use crate::archive::file_sha256;

    #[test]
    fn unsafe_names_and_malformed_output_are_rejected() {
        let sum = "a".repeat(64);
        let saved =
            parse_saved_copy(&format!("saved=/var/lib/x/mfs-1\nfile={sum} 12 metadata.mfs\n"))
                .unwrap();
        assert_eq!((saved.dir.as_str(), saved.total_bytes()), ("/var/lib/x/mfs-1", 12));

        for wrong in [
            format!("saved=/x/m\nfile={sum} 12 ../metadata.mfs\n"),
            format!("saved=/x/m\nfile={sum} 12 /etc/passwd\n"),
            format!("saved=/x/m\nfile={sum} 12 .hidden\n"),
            "saved=/x/m\nfile=abc 12 metadata.mfs\n".to_owned(),
            format!("saved=/x/..\nfile={sum} 12 metadata.mfs\n"),
            format!("saved=x/m\nfile={sum} 12 metadata.mfs\n"),
            "saved=/x/m\n".to_owned(),
            String::new(),
        ] {
            assert_eq!(parse_saved_copy(&wrong), None, "{wrong}");
        }
    }

    #[test]
    fn operator_lock_is_kept_alive_while_a_large_file_is_hashed() {
        let here = tempfile::tempdir().unwrap();
        let fake = FakeConnector::new();
        let path = here.path().join("metadata.mfs");
        fs::write(&path, vec![7_u8; 20 << 20]).unwrap();

        let files = vec![("metadata.mfs".to_owned(), 20 << 20, file_sha256(&path).unwrap())];
        let mut transport = fake
            .connect(&ConnectionTarget { name: "n".to_owned(), ..ConnectionTarget::default() })
            .unwrap();
        download_saved_copy(
            transport.as_mut(),
            &SavedMetadataCopy { dir: "/there".to_owned(), files },
            here.path(),
            &mut |_| Ok(()),
        )
        .unwrap();
        assert!(fake.host("n").keepalive_count() > 20, "{}", fake.host("n").keepalive_count());
    }

    #[test]
    fn downloads_are_verified_and_not_repeated() {
        let remote_dir = tempfile::tempdir().unwrap();
        let local_dir = tempfile::tempdir().unwrap();
        let content: Vec<u8> =
            (0..20_000_000_u32).map(|n| n.to_le_bytes()[0] ^ n.to_le_bytes()[2]).collect();
        fs::write(remote_dir.path().join("metadata.mfs"), &content).unwrap();
        fs::write(remote_dir.path().join("changelog.0.mfs"), b"1: 2|A()\n").unwrap();

        let dir = remote_dir.path().display().to_string();
        let sum = |name: &str| file_sha256(&remote_dir.path().join(name)).unwrap();
        let files = vec![
            ("metadata.mfs".to_owned(), content.len() as u64, sum("metadata.mfs")),
            ("changelog.0.mfs".to_owned(), 9, sum("changelog.0.mfs")),
        ];
        let saved = SavedMetadataCopy { dir, files };
        let mut transport = LocalTransport::new("n");
        let destination = local_dir.path().join("deep/er");
        let mut calls = 0;
        download_saved_copy(&mut transport, &saved, &destination, &mut |_| {
            calls += 1;
            Ok(())
        })
        .unwrap();
        assert_eq!(
            (calls, fs::read(destination.join("metadata.mfs")).unwrap() == content),
            (4, true)
        );

        download_saved_copy(&mut transport, &saved, &destination, &mut |_| {
            Err("brought twice".into())
        })
        .unwrap();

        // Data that does not match its checksum is not accepted.
        let mut wrong = saved;
        wrong.files[0].2 = "0".repeat(64);
        assert!(
            download_saved_copy(&mut transport, &wrong, &destination, &mut |_| Ok(()))
                .unwrap_err()
                .contains("was damaged while it was copied")
        );
        assert!(
            download_saved_copy(&mut transport, &wrong, &destination, &mut |_| Err("stop".into()))
                .is_err()
        );
    }
}
