//! Checks that the host can run a lab, before anything is built. The entry point is [`check_host`].

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::StatVfsMountFlags;

use super::error::{LabError, Result};
use super::spec::LabSpec;
use crate::debian::KEYRING;

/// The programs that the lab needs, each with the Debian package that provides it.
const REQUIRED_PROGRAMS: &[(&str, &str)] = &[
    ("patchelf", "patchelf"),
    ("modinfo", "kmod"),
    ("dpkg-deb", "dpkg"),
    ("mmdebstrap", "mmdebstrap"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mkfs.ext4", "e2fsprogs"),
    ("ssh", "openssh-client"),
    ("ssh-keygen", "openssh-client"),
    ("gpg", "gnupg"),
    ("apt-get", "apt"),
    ("apt-ftparchive", "apt-utils"),
    ("setsid", "util-linux"),
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
];

/// The files that the lab needs, each with the Debian package that provides it.
const REQUIRED_FILES: &[(&str, &str)] =
    &[(KEYRING, "debian-archive-keyring"), ("/dev/net/tun", "kmod")];

/// The directory in which User-Mode Linux keeps the machines' memory, unless the environment names
/// another. It can hold half of the host's memory.
const DEFAULT_MEMORY_DIR: &str = "/dev/shm";

/// The sysctl that limits the memory mappings of a process, and the value that the lab needs.
///
/// A program in a virtual machine is a host process with up to one mapping for each of its pages,
/// and it spins forever when it reaches the limit. Linux's default is enough for 256 MiB, this
/// value for 4 GiB.
const MAX_MAP_COUNT: (&str, u64) = ("/proc/sys/vm/max_map_count", 1 << 20);

/// Returns the directory that backs the machines' memory: `TMPDIR`, `TMP` or `TEMP` if one is set,
/// otherwise `/dev/shm`.
fn guest_memory_dir() -> PathBuf {
    let from_env = ["TMPDIR", "TMP", "TEMP"]
        .into_iter()
        .filter_map(std::env::var_os)
        .find(|dir| !dir.is_empty());
    from_env.map_or_else(|| DEFAULT_MEMORY_DIR.into(), PathBuf::from)
}

/// Checks that this process runs as root, that the host can run the machines, and that every
/// required program and file exists.
pub fn check_host() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Err(LabError::NotRoot);
    }
    let memory_dir = guest_memory_dir();
    let allows_exec = rustix::fs::statvfs(&memory_dir)
        .map_or(true, |space| !space.f_flag.contains(StatVfsMountFlags::NOEXEC));
    check_platform(std::env::consts::ARCH, &memory_dir, allows_exec)?;
    let programs = REQUIRED_PROGRAMS.iter().filter(|(program, _)| which::which(program).is_err());
    fail_if_any_missing(
        programs.chain(REQUIRED_FILES.iter().filter(|(file, _)| !Path::new(file).exists())),
    )?;
    check_keyring(&fs::read(KEYRING).map_err(LabError::io(Path::new(KEYRING)))?)
}

/// Checks that the content of Debian's keyring has the key that signs Debian 12. That of Ubuntu
/// 22.04 is older.
fn check_keyring(keyring: &[u8]) -> Result<()> {
    if String::from_utf8_lossy(keyring).contains("(12/bookworm)") {
        return Ok(());
    }
    Err(LabError::UnsupportedHost {
        reason: format!("{KEYRING} is too old to verify Debian 12"),
        hint:
            "download the package from https://packages.debian.org/stable/debian-archive-keyring, \
               and install it with `dpkg -i`"
                .to_owned(),
    })
}

/// Raises the host's `vm.max_map_count` so that large programs can run in the machines. Returns a
/// note for the user, or `None` if the limit is high enough or cannot be read.
pub fn raise_max_map_count() -> Option<String> {
    raise_limit(Path::new(MAX_MAP_COUNT.0), MAX_MAP_COUNT.1)
}

/// Writes `required` to the file of `vm.max_map_count` if its value is lower. Returns a note about
/// the change or about the failure, or `None` if the value is high enough or cannot be read.
fn raise_limit(sysctl_file: &Path, required: u64) -> Option<String> {
    let read_limit = || fs::read_to_string(sysctl_file).ok()?.trim().parse::<u64>().ok();
    let before = read_limit().filter(|found| *found < required)?;
    let write_error = fs::write(sysctl_file, format!("{required}\n")).err();
    Some(match write_error {
        None if read_limit() == Some(required) => {
            format!(
                "raised vm.max_map_count of this machine from {before} to {required} until its \
                 next boot, for large processes on the nodes"
            )
        }
        _ => format!(
            "processes larger than 256 MiB may hang on the nodes: run `sysctl \
             vm.max_map_count={required}` on this machine"
        ),
    })
}

/// Checks that the processor is x86-64 and that the memory directory is not mounted with `noexec`.
///
/// Either problem would kill a machine before its first message, and so would only show after the
/// kernel, the image and the packages were built.
fn check_platform(architecture: &str, memory_dir: &Path, allows_exec: bool) -> Result<()> {
    let unsupported =
        |reason: String, hint: String| Err(LabError::UnsupportedHost { reason, hint });
    if architecture != "x86_64" {
        return unsupported(
            format!("its CPU architecture is {architecture}"),
            "the virtual machines need x86-64".into(),
        );
    }

    if !allows_exec {
        let shown_dir = memory_dir.display();
        return unsupported(
            format!("{shown_dir} is mounted with noexec"),
            format!("mount -o remount,exec {shown_dir}"),
        );
    }
    Ok(())
}

/// Fails with one error that lists all of `missing`, unless it is empty. Each item is a program or
/// file with its Debian package.
pub(super) fn fail_if_any_missing<'a>(
    missing: impl Iterator<Item = &'a (&'a str, &'a str)>,
) -> Result<()> {
    let (missing, mut packages): (Vec<String>, Vec<String>) =
        missing.map(|(n, p)| ((*n).to_owned(), (*p).to_owned())).unzip();
    if missing.is_empty() {
        return Ok(());
    }
    packages.sort();
    packages.dedup();
    Err(LabError::MissingPrerequisites { missing, packages })
}

/// Returns a warning if the host probably has too little free memory for the machines of `spec`. A
/// machine that cannot get memory stops.
pub fn low_memory_warning(spec: &LabSpec) -> Option<String> {
    let memory_dir = guest_memory_dir();
    // A file system without a size limit reports zero blocks.
    let space = rustix::fs::statvfs(&memory_dir).ok().filter(|space| space.f_blocks > 0)?;
    memory_shortage_message(spec, &memory_dir, space.f_bavail.saturating_mul(space.f_frsize) >> 20)
}

/// Returns a warning if `free_mib` is less than three quarters of the machines' total memory.
/// Machines that have worked for a while use about two thirds of theirs.
fn memory_shortage_message(spec: &LabSpec, memory_dir: &Path, free_mib: u64) -> Option<String> {
    let total_mib: u64 = spec.nodes.iter().map(|n| u64::from(n.memory_mb)).sum();
    let memory_dir = memory_dir.display();
    (free_mib < total_mib / 4 * 3).then(|| {
        format!(
            "the machines may use {total_mib} MiB of memory, but {memory_dir} has only {free_mib} \
             MiB free: if it fills up, machines stop"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_host_memory_produces_a_warning() {
        let spec = LabSpec::reference("lab");
        let note = memory_shortage_message(&spec, Path::new(DEFAULT_MEMORY_DIR), 1900).unwrap();
        assert!(note.contains("3968 MiB") && note.contains("1900 MiB"), "{note}");
        assert_eq!(memory_shortage_message(&spec, Path::new(DEFAULT_MEMORY_DIR), 3800), None);
    }

    #[test]
    fn max_map_count_is_raised_only_if_too_low() {
        let dir = tempfile::tempdir().unwrap();
        let limit = dir.path().join("max_map_count");
        let after = |value: &str| {
            fs::write(&limit, value).unwrap();
            (raise_limit(&limit, 1 << 20), fs::read_to_string(&limit).unwrap())
        };
        let (note, value) = after("65530\n");
        assert!(note.unwrap().contains("from 65530 to 1048576") && value == "1048576\n");
        for enough in ["1048576\n", "4000000\n"] {
            assert_eq!(after(enough), (None, enough.to_owned()));
        }
        assert_eq!(raise_limit(&dir.path().join("none"), 1), None);
    }

    #[test]
    fn unsupported_platform_is_rejected() {
        let result_for = |processor, runs| {
            check_platform(processor, Path::new(DEFAULT_MEMORY_DIR), runs)
                .map_err(|e| format!("{e}; {}", e.hint().unwrap_or_default()))
        };
        assert_eq!(result_for("x86_64", true), Ok(()));
        assert!(result_for("aarch64", true).unwrap_err().contains("aarch64"));
        assert!(
            result_for("x86_64", false).unwrap_err().contains("mount -o remount,exec /dev/shm")
        );
    }

    #[test]
    fn missing_prerequisites_are_listed_without_duplicate_packages() {
        let result = fail_if_any_missing(
            REQUIRED_PROGRAMS
                .iter()
                .filter(|(name, _)| name.starts_with("ssh") || *name == "patchelf")
                .chain(&REQUIRED_FILES[1..]),
        );
        let Err(LabError::MissingPrerequisites { missing, packages }) = result else {
            panic!("{result:?}")
        };
        assert_eq!(missing, ["patchelf", "ssh", "ssh-keygen", "/dev/net/tun"]);
        assert_eq!(packages, ["kmod", "openssh-client", "patchelf"]);
    }

    #[test]
    fn a_keyring_from_before_debian_12_is_refused() {
        assert!(check_keyring(b"\x99Debian Archive Automatic Signing Key (11/bullseye)").is_err());
        assert!(check_keyring(b"\x99Debian Archive Automatic Signing Key (12/bookworm)").is_ok());
    }
}
