//! Reads a directory of `.deb` files that the user wants in the lab's repository. The entry point
//! is [`ExtraPackages::read`].

use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::error::{LabError, Result};
use super::host_command::HostCommand;

/// The Debian packages from the directory given with `--packages`.
#[derive(Debug, Clone)]
pub struct ExtraPackages {
    /// Each source file with its file name in the repository.
    files: Vec<(PathBuf, String)>,
    /// A digest of the names and contents of all packages.
    pub digest: String,
}

impl ExtraPackages {
    /// Reads the `.deb` files in `dir`. Fails if there are none, or if one is damaged or built for
    /// another architecture.
    pub fn read(dir: &Path) -> Result<Self> {
        let invalid = |reason: String| LabError::InvalidPackages { path: dir.to_owned(), reason };
        let entries = fs::read_dir(dir).map_err(|e| invalid(e.to_string()))?;
        let mut paths: Vec<PathBuf> = entries
            .flatten()
            .map(|e| e.path())
            .filter(|p| p.extension().is_some_and(|e| e == "deb"))
            .collect();
        paths.sort();
        if paths.is_empty() {
            return Err(invalid("contains no .deb file".into()));
        }

        let mut files = Vec::new();
        let mut hasher = Sha256::new();
        for path in paths {
            let name = repository_file_name(&path).map_err(|reason| {
                invalid(format!("{}: {reason}", path.file_name().unwrap_or_default().display()))
            })?;
            hasher.update(name.as_bytes());
            hasher.update(fs::read(&path).map_err(LabError::io(&path))?);
            files.push((path, name));
        }

        let digest = hasher.finalize().iter().take(8).map(|b| format!("{b:02x}")).collect();
        Ok(Self { files, digest })
    }

    /// Copies the packages into `dir` under their repository file names, creating the directory if
    /// necessary.
    pub fn copy_to(&self, dir: &Path) -> Result<()> {
        fs::create_dir_all(dir).map_err(LabError::io(dir))?;
        self.files.iter().try_for_each(|(from, name)| {
            fs::copy(from, dir.join(name)).map(drop).map_err(LabError::io(from))
        })
    }
}

/// Returns `NAME_VERSION_ARCHITECTURE.deb` for a package, in characters that need no escaping in a
/// URL. Fails if the package is damaged or is not for amd64 or all architectures.
fn repository_file_name(path: &Path) -> std::result::Result<String, String> {
    let fields = HostCommand::new("dpkg-deb")
        .arg("--showformat=${Package}_${Version}_${Architecture}")
        .arg("--show")
        .arg(path)
        .run();
    let name =
        fields.map_err(|_| "is not a Debian package, or is damaged".to_owned())?.stdout_text();
    match name.rsplit('_').next() {
        Some("amd64" | "all") => Ok(format!("{}.deb", name.replace(':', "."))),
        other => Err(format!("is for {}, the nodes are amd64", other.unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds an empty Debian package for `architecture` as `dir/file`.
    fn build_test_package(dir: &Path, file: &str, architecture: &str) {
        let tree = tempfile::tempdir().unwrap();
        fs::create_dir(tree.path().join("DEBIAN")).unwrap();
        let control = format!(
            "Package: tried\n\
             Version: 1:2.0-1\n\
             Architecture: {architecture}\n\
             Maintainer: lab <lab@localhost>\n\
             Description: tried\n"
        );

        fs::write(tree.path().join("DEBIAN/control"), control).unwrap();
        HostCommand::new("dpkg-deb")
            .arg("--root-owner-group")
            .arg("-b")
            .arg(tree.path())
            .arg(dir.join(file))
            .run()
            .unwrap();
    }

    #[test]
    fn packages_are_identified_by_content_not_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        build_test_package(dir.path(), "some file.deb", "all");
        fs::write(dir.path().join("notes.txt"), "").unwrap();
        let packages = ExtraPackages::read(dir.path()).unwrap();
        packages.copy_to(&to.path().join("extra")).unwrap();
        assert!(to.path().join("extra/tried_1.2.0-1_all.deb").exists());
        let again = tempfile::tempdir().unwrap();
        fs::copy(dir.path().join("some file.deb"), again.path().join("a.deb")).unwrap();
        assert_eq!(ExtraPackages::read(again.path()).unwrap().digest, packages.digest);
    }

    #[test]
    fn unusable_packages_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let error_text = || ExtraPackages::read(dir.path()).unwrap_err().to_string();
        assert!(error_text().ends_with("contains no .deb file"), "{}", error_text());
        build_test_package(dir.path(), "b.deb", "arm64");
        assert!(
            error_text().ends_with("b.deb: is for arm64, the nodes are amd64"),
            "{}",
            error_text()
        );
        fs::write(dir.path().join("a.deb"), "no package").unwrap();
        assert!(
            error_text().ends_with("a.deb: is not a Debian package, or is damaged"),
            "{}",
            error_text()
        );
    }
}
