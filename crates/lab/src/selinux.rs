//! Prepares an image that boots with SELinux enforcing (`--selinux`). See [`SelinuxPolicy`].

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::error::{LabError, Result};
use super::host_command::HostCommand;

/// Runs in the image tree, and is part of its cache key.
pub(super) const LABEL_SCRIPT: &str = include_str!("guest/label-image");
/// The least memory of a machine. With less, semodule runs out of memory.
pub(super) const MIN_MEMORY_MIB: u32 = 768;
/// The largest archive of a policy. That of a distribution has about 30 MiB.
const MAX_ARCHIVE_BYTES: u64 = 256 << 20;

/// The SELinux policy of the machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SelinuxPolicy {
    /// The package `selinux-policy-default`.
    Debian,
    /// A tar archive with `etc/selinux` and `var/lib/selinux`. A compiled policy alone would not
    /// do, because adding a module needs the module store.
    Archive { path: PathBuf, digest: String },
}

impl SelinuxPolicy {
    /// Checks that `path` is the archive of a policy, and computes its digest.
    pub fn from_archive(path: &Path) -> Result<Self> {
        let invalid = |problem: &str| LabError::BadFile {
            path: path.to_owned(),
            reason: format!(
                "{problem}: create it with `tar -cf policy.tar -C / etc/selinux var/lib/selinux`"
            ),
        };
        let metadata = fs::metadata(path).map_err(LabError::io(path))?;
        if !metadata.is_file() || metadata.len() > MAX_ARCHIVE_BYTES {
            return Err(invalid(&format!(
                "not a regular file of at most {} MiB",
                MAX_ARCHIVE_BYTES >> 20
            )));
        }

        let listing = HostCommand::new("tar")
            .args(["--force-local", "-tf"])
            .arg(path)
            .args(["etc/selinux/config", "var/lib/selinux"]);
        listing.run().map_err(|_| invalid("not the archive of an SELinux policy"))?;

        let mut content = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_ARCHIVE_BYTES).read_to_end(&mut content))
            .map_err(LabError::io(path))?;

        let digest =
            Sha256::digest(content).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        Ok(Self::Archive { path: path.to_owned(), digest })
    }

    /// Returns a text that differs between policies.
    pub(super) fn id(&self) -> &str {
        match self {
            Self::Debian => "debian",
            Self::Archive { digest, .. } => digest,
        }
    }

    /// Returns the Debian packages that the image needs, separated by commas.
    pub(super) fn packages(&self) -> &'static str {
        match self {
            Self::Debian => "auditd,policycoreutils,selinux-policy-default",
            Self::Archive { .. } => "auditd,policycoreutils",
        }
    }

    /// Installs the policy in the image tree at `root`, and labels all files. The tree must not
    /// change afterwards.
    pub(super) fn apply_to_image(&self, root: &Path) -> Result<()> {
        if let Self::Archive { path, .. } = self {
            let extract = HostCommand::new("tar").args(["--force-local", "-xf"]).arg(path);
            extract.arg("-C").arg(root).args(["etc/selinux", "var/lib/selinux"]).run()?;
        }
        // The labelling reaches files through /proc, which is mounted only for as long as it runs.
        let mut proc_option = std::ffi::OsString::from("--mount-proc=");
        proc_option.push(root.join("proc"));
        let in_image = HostCommand::new("unshare")
            .args(["--pid", "--fork", "--kill-child"])
            .arg(proc_option)
            .arg("chroot")
            .arg(root);
        in_image.args(["sh", "-c", LABEL_SCRIPT]).timeout(Duration::from_secs(600)).run().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_archive_with_a_module_store_is_a_policy() {
        let dir = tempfile::tempdir().unwrap();
        let script = "mkdir -p etc/selinux var/lib/selinux; : >etc/selinux/config; tar -cf whole \
                      etc var; tar -cf partial etc; mkfifo pipe";
        assert!(
            std::process::Command::new("sh")
                .args(["-ec", script])
                .current_dir(dir.path())
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(SelinuxPolicy::from_archive(&dir.path().join("whole")).unwrap().id().len(), 16);

        for name in ["partial", "pipe", "etc/selinux/config"] {
            let error =
                SelinuxPolicy::from_archive(&dir.path().join(name)).unwrap_err().to_string();
            assert!(error.contains("tar -cf policy.tar"), "{error}");
        }
    }
}
