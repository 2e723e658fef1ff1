//! Probes a host's distribution, name, clock, memory and free space. The entry points are
//! [`system_probe`] and [`parse_system`].

use std::collections::BTreeMap;

use remote::shell;

use super::{FactError, ShellProbe};

const NAME: &str = "system";
const SCRIPT: &str = include_str!("system/probe.sh");

/// A family of distributions, named after its package manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackageFamily {
    /// Debian, Ubuntu.
    Apt,
    /// Enterprise Linux up to 7.
    Yum,
    /// Enterprise Linux 8 and later.
    Dnf,
}

/// The distribution, from os-release(5); EL6 has none, there `/etc/redhat-release` is read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OsRelease {
    /// `ID`: `debian`, `ubuntu`, `centos`, `rocky`…
    pub id: String,
    /// `ID_LIKE`.
    pub like: String,
    /// `VERSION_ID`: `12`, `22.04`, `7`, `9.3`.
    pub version: String,
    /// `VERSION_CODENAME`: `bookworm`; empty on EL.
    pub codename: String,
    /// `PRETTY_NAME`, for people.
    pub pretty: String,
}

/// The init system that starts a host's services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum InitSystem {
    /// systemd is process 1.
    #[default]
    Systemd,
    /// Anything else: `service` and `chkconfig`.
    Sysv,
}

/// Whether SELinux is enabled, permissive or enforcing, and has mfsctl's policy module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SelinuxState {
    #[default]
    Disabled,
    WithoutModule,
    WithModule,
}

/// A host's operating system, identity, clock, memory and free space.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SystemFacts {
    pub os: OsRelease,
    /// `uname -n`.
    pub hostname: String,
    /// Identifies one running machine by its boot id, the start time of its first process
    /// (containers on a host share the boot id), and its host name. Empty if unknown.
    pub instance_id: String,
    pub init: InitSystem,
    pub selinux: SelinuxState,
    /// Whether systemd uses the legacy or the hybrid cgroup hierarchy, as on Enterprise Linux 7
    /// and 8.
    pub uses_cgroup_v1: bool,
    /// The node's clock in seconds since 1970, to be compared with the times at which the probe was
    /// sent and answered.
    pub epoch: f64,
    /// Memory, bytes.
    pub memory: u64,
    /// Free bytes of the file system under `/`.
    pub free_root: u64,
    /// Free bytes of the file system under `/var`.
    pub free_var: u64,
    /// Free bytes by mount point, for the file systems of `/`, `/var`, `/run` and the probed
    /// directories.
    pub free: BTreeMap<String, u64>,
}

impl OsRelease {
    /// Returns the distribution's package manager family, or `None` if mfsctl does not know the
    /// distribution.
    pub fn family(&self) -> Option<PackageFamily> {
        let is = |names: &[&str]| {
            std::iter::once(self.id.as_str())
                .chain(self.like.split_whitespace())
                .any(|w| names.contains(&w))
        };
        if is(&["debian", "ubuntu"]) {
            Some(PackageFamily::Apt)
        } else if is(&["rhel", "centos", "fedora"]) {
            Some(if self.major() >= 8 { PackageFamily::Dnf } else { PackageFamily::Yum })
        } else {
            None
        }
    }

    /// Returns the major version, such as 12, 22 or 7, or 0 if there is none.
    pub fn major(&self) -> u32 {
        self.version.split('.').next().and_then(|v| v.parse().ok()).unwrap_or(0)
    }
}

/// Builds the probe for [`SystemFacts`], including the free space in `directories`. It starts three
/// processes.
///
/// Writing to SELinux's file `context` changes nothing. It only asks whether the loaded policy
/// knows that context.
pub fn system_probe(directories: &[String]) -> ShellProbe {
    let script = format!("set -- {}\n{SCRIPT}", shell::shell_join(directories));
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`system_probe`].
pub fn parse_system(output: &str) -> Result<SystemFacts, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [host, memory, release] = super::split_parts(NAME, output)?;
    let mut lines = host.lines();
    let mut next = |what: &str| lines.next().ok_or_else(|| error(what, host));
    let hostname = next("uname")?.to_owned();
    let clock = next("the clock")?;
    // A date without nanoseconds (busybox) prints the letter N or nothing after the point.
    let epoch = clock
        .trim_end_matches(['N', '%'])
        .trim_end_matches('.')
        .parse()
        .map_err(|_| error("seconds since 1970", clock))?;
    let init = if next("init")? == "systemd" { InitSystem::Systemd } else { InitSystem::Sysv };
    let free = lines.filter_map(parse_df_line).collect::<Vec<_>>();
    let instance_id = host
        .lines()
        .find_map(|line| line.strip_prefix("machine "))
        .map_or_else(String::new, |id| format!("{id} {hostname}"));
    let selinux = match host.lines().skip(1).filter(|line| line.starts_with("selinux")).last() {
        Some("selinux-module") => SelinuxState::WithModule,
        Some("selinux") => SelinuxState::WithoutModule,
        _ => SelinuxState::Disabled,
    };
    let bytes = |at: usize| free.get(at).map(|(_, bytes)| *bytes);
    let (Some(free_root), Some(free_var)) = (bytes(0), bytes(1).or(bytes(0))) else {
        return Err(error("free space of / and /var", host));
    };

    let total = memory.lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok()
    });
    let memory = total.ok_or_else(|| error("MemTotal", memory))? * 1024;
    Ok(SystemFacts {
        os: parse_os_release(release),
        hostname,
        instance_id,
        init,
        selinux,
        uses_cgroup_v1: host.lines().skip(1).any(|line| line == "cgroup-v1"),
        epoch,
        memory,
        free_root,
        free_var,
        free: free.into_iter().collect(),
    })
}

/// Returns the mount point and free bytes from a line of `df -P -k`, whose columns are device,
/// blocks, used, available, percent and mount point.
fn parse_df_line(line: &str) -> Option<(String, u64)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let kib: u64 = fields.get(3)?.parse().ok()?;
    Some((fields.get(5..)?.join(" "), kib * 1024))
}

/// Parses the content of /etc/os-release, or that of /etc/redhat-release if it has no `ID`.
fn parse_os_release(text: &str) -> OsRelease {
    let value = |key: &str| {
        let line = text.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('='))?;
        Some(line.trim().trim_matches(['"', '\'']).to_owned())
    };
    if let Some(id) = value("ID") {
        let codename =
            value("VERSION_CODENAME").or_else(|| value("UBUNTU_CODENAME")).unwrap_or_default();
        let version = value("VERSION_ID").unwrap_or_default();
        let pretty = value("PRETTY_NAME").unwrap_or_else(|| format!("{id} {version}"));
        return OsRelease {
            like: value("ID_LIKE").unwrap_or_default(),
            id,
            version,
            codename,
            pretty,
        };
    }

    // "CentOS release 6.10 (Final)"
    let line = text.lines().next().unwrap_or_default();
    let version = line
        .split_whitespace()
        .find(|w| w.starts_with(|c: char| c.is_ascii_digit()))
        .unwrap_or_default()
        .to_owned();
    let id = line.split_whitespace().next().unwrap_or_default().to_lowercase();
    let like = if version.is_empty() { String::new() } else { "rhel".to_owned() };
    OsRelease { id, like, version, codename: String::new(), pretty: line.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;

    #[test]
    fn parses_debian_12() {
        let system =
            parse_system(include_str!("../../tests/fixtures/system/debian12.txt")).unwrap();
        assert_eq!(
            (system.hostname.as_str(), system.os.major(), system.os.family()),
            ("node1", 12, Some(PackageFamily::Apt))
        );
        assert_eq!((system.os.codename.as_str(), system.init), ("bookworm", InitSystem::Systemd));
        assert_eq!(
            (system.memory, system.free_root, system.free_var),
            (1_009_032 * 1024, 2_831_676 * 1024, 2_831_676 * 1024)
        );
        assert!((system.epoch - 1_764_000_000.25).abs() < 1e-6);
    }

    #[test]
    fn parses_enterprise_linux() {
        let el7 = parse_system(include_str!("../../tests/fixtures/system/centos7.txt")).unwrap();
        assert_eq!((el7.os.family(), el7.os.major()), (Some(PackageFamily::Yum), 7));
        assert!(el7.free_var > el7.free_root);
        let el9 = parse_system(include_str!("../../tests/fixtures/system/rocky9.txt")).unwrap();
        assert_eq!((el9.os.family(), el9.os.version.as_str()), (Some(PackageFamily::Dnf), "9.3"));
        let el6 = parse_system(include_str!("../../tests/fixtures/system/centos6.txt")).unwrap();
        assert_eq!(
            (el6.os.family(), el6.os.version.as_str(), el6.init),
            (Some(PackageFamily::Yum), "6.10", InitSystem::Sysv)
        );
    }

    #[test]
    fn an_unknown_distribution_has_no_family() {
        assert_eq!(parse_os_release("ID=alpine\nVERSION_ID=3.20\n").family(), None);
        assert_eq!(parse_os_release("").family(), None);
    }

    #[test]
    fn truncated_output_is_an_error() {
        assert!(parse_system("node1\n1.5\nsystemd\n").is_err());
        assert!(parse_system("node1\n---\n---\n").is_err());
    }

    #[test]
    fn probe_runs_on_this_machine() {
        let system =
            parse_system(&run_shell(&system_probe(&["/no/such".to_owned()]).script)).unwrap();
        assert!(
            system.memory > 0
                && system.free_root > 0
                && system.epoch > 1.7e9
                && !system.hostname.is_empty()
        );

        let words: Vec<&str> = system.instance_id.split(' ').collect();
        assert!(
            words.len() == 3 && words[0].len() == 36 && words[1].parse::<u64>().is_ok(),
            "{words:?}"
        );
        assert_eq!(
            parse_system(&run_shell(&system_probe(&[]).script)).unwrap().instance_id,
            system.instance_id
        );
    }
}
