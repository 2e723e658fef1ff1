//! Builds a small signed RPM repository of stub packages that stands in for Enterprise Linux. The
//! entry point is [`build_rpm_repository`].
//!
//! The repository is used to test the commands of yum and dnf (key import, install, pin, upgrade,
//! query) with Debian's dnf in an install root. The packages have names and versions but contain no
//! software.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::error::{LabError, Result};
use super::host;
use super::host_command::HostCommand;
use super::repository::{GpgRunner, SIGNER, with_temporary_key};

/// The MooseFS packages. Each is built in all of [`MOOSEFS_VERSIONS`].
const MOOSEFS_PACKAGES: [&str; 7] = [
    "moosefs-master",
    "moosefs-cli",
    "moosefs-cgi",
    "moosefs-cgiserv",
    "moosefs-metalogger",
    "moosefs-chunkserver",
    "moosefs-client",
];
/// A version to start from, a version to pin, and a version to upgrade to.
const MOOSEFS_VERSIONS: [&str; 3] = ["3.0.116", "3.0.117", "3.0.118"];
/// The names and versions of the other packages that provisioning installs.
const OTHER_PACKAGES: &[(&str, &str)] = &[
    ("drbd84-utils", "9.22.0"),
    ("kmod-drbd84", "8.4.11"),
    ("drbd90-utils", "9.27.0"),
    ("kmod-drbd90", "9.1.19"),
    ("drbd9x-utils", "9.27.0"),
    ("kmod-drbd9x", "9.1.19"),
    ("drbd-utils", "9.27.0"),
    ("kmod-drbd", "9.1.19"),
    ("elrepo-release", "9"),
    ("keepalived", "2.2.8"),
    ("xfsprogs", "5.19.0"),
    ("e2fsprogs", "1.46.5"),
    ("lvm2", "2.03.17"),
    ("parted", "3.5"),
    ("fuse", "2.9.9"),
    ("fuse3", "3.10.2"),
    ("psmisc", "23.4"),
    ("curl", "7.76.1"),
    ("yum-plugin-fastestmirror", "1.1.31"),
];
const RPM_RELEASE: &str = "1.standin";

/// The host programs that this module needs in addition to those of the lab, each with its Debian
/// package.
const REQUIRED_PROGRAMS: &[(&str, &str)] = &[
    ("rpmbuild", "rpm"),
    ("rpmsign", "rpm"),
    ("createrepo_c", "createrepo-c"),
    ("dnf", "dnf"),
    ("gpg", "gnupg"),
];

/// Builds the signed stub repository in `root`, which must not exist yet. Returns the path of its
/// public key.
pub fn build_rpm_repository(root: &Path) -> Result<PathBuf> {
    host::fail_if_any_missing(
        REQUIRED_PROGRAMS.iter().filter(|(program, _)| which::which(program).is_err()),
    )?;
    fs::create_dir(root).map_err(LabError::io(root))?;
    // The path must be short: gpg's sockets are created below it, and a socket path is limited to
    // 108 bytes.
    let work = tempfile::tempdir().map_err(LabError::io_context("create a temporary directory"))?;
    build_stub_packages(root, work.path())?;
    let home = work.path().join("gnupg");
    with_temporary_key(&home, root, |gpg| sign_and_index_packages(root, &home, gpg))
}

/// Builds the stub packages into `root`. `rpmbuild` runs once for each version of MooseFS, because
/// one build cannot contain two versions of a package.
fn build_stub_packages(root: &Path, work: &Path) -> Result<()> {
    for (index, version) in MOOSEFS_VERSIONS.iter().enumerate() {
        let spec = work.join(format!("standins{index}.spec"));
        let others = if index == 0 { OTHER_PACKAGES } else { &[] };
        fs::write(&spec, render_rpm_spec(version, others)).map_err(LabError::io(&spec))?;
        HostCommand::new("rpmbuild")
            .args(["-bb", "--quiet", "--target", "noarch", "--nodeps"])
            .arg(format!("--define=_topdir {}", work.display()))
            .arg(format!("--define=_rpmdir {}", root.display()))
            .arg("--define=_build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm")
            .arg(&spec)
            .timeout(Duration::from_secs(120))
            .run()?;
    }
    Ok(())
}

/// Renders an RPM spec file with empty packages for one version of MooseFS and for `others`.
fn render_rpm_spec(moosefs_version: &str, others: &[(&str, &str)]) -> String {
    let mut text = String::from(
        "Name: standins\n\
         Version: 1\n\
         Release: 1\n\
         Summary: Stand-ins\n\
         License: MIT\n\
         %description\n\
         Stand-ins.\n",
    );

    let mut add = |name: &str, version: &str| {
        text += &format!(
            "%package -n {name}\n\
             Summary: Stand-in for {name}\n\
             Version: {version}\n\
             Release: {RPM_RELEASE}\n"
        );
        text += &format!("%description -n {name}\nHolds nothing.\n%files -n {name}\n");
    };
    MOOSEFS_PACKAGES.iter().for_each(|name| add(name, moosefs_version));
    others.iter().for_each(|(name, version)| add(name, version));
    text
}

/// Signs the packages in `root`, then creates and signs the repository index. Returns the path of
/// the exported public key.
fn sign_and_index_packages(root: &Path, gpg_home: &Path, gpg: GpgRunner) -> Result<PathBuf> {
    let key = root.join("RPM-GPG-KEY-standin");
    fs::write(&key, gpg(&["--armor", "--export"])?.stdout).map_err(LabError::io(&key))?;
    let program =
        which::which("gpg").map_err(|e| LabError::io_context("gpg")(std::io::Error::other(e)))?;
    let packages: Vec<PathBuf> = fs::read_dir(root)
        .map_err(LabError::io(root))?
        .filter_map(|e| Some(e.ok()?.path()))
        .filter(|p| p.extension().is_some_and(|e| e == "rpm"))
        .collect();
    HostCommand::new("rpmsign")
        .env("GNUPGHOME", gpg_home)
        .arg(format!("--define=_gpg_name {SIGNER}"))
        .arg(format!("--define=__gpg {}", program.display()))
        .arg("--addsign")
        .args(&packages)
        .timeout(Duration::from_secs(120))
        .run()?;
    HostCommand::new("createrepo_c")
        .args(["--quiet", "."])
        .current_dir(root)
        .timeout(Duration::from_secs(120))
        .run()?;
    gpg(&["--armor", "--detach-sign", "repodata/repomd.xml"])?;
    Ok(key)
}
