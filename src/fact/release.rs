//! A host's installed, offered and held MooseFS packages, whether each daemon runs the installed
//! binary, and the ordering of package versions. The entry point is [`parse_releases`].
//!
//! Packages never restart a daemon, so after an upgrade the running and the installed version
//! differ. The binaries themselves are compared: `/proc/PID/exe` can be a different file from the
//! installed one even if both report the same version.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::FactError;

const NAME: &str = "releases";

/// The probe's script. Its arguments are the package tool, the sources (or `-`), and `refresh` (or
/// `-`).
pub const SCRIPT: &str = concat!(
    include_str!("../../playbooks/files/apt-lists.sh"),
    include_str!("../../playbooks/files/mfs-releases.sh")
);

/// A host's installed and available MooseFS packages, and the processes that run them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReleaseFacts {
    /// Installed packages, `moosefs-*`, with their versions.
    pub installed: BTreeMap<String, String>,
    /// Those of them that are held back (`apt-mark hold`, `versionlock`, `exclude`).
    pub held: BTreeSet<String>,
    /// Versions the repositories offer, by package.
    pub offers: BTreeMap<String, BTreeSet<String>>,
    /// Daemons and mounts that run.
    pub processes: Vec<ProcessBinaryStatus>,
    /// The package tool's errors and warnings about repositories.
    pub repository_errors: Vec<String>,
}

/// A running daemon or mfsmount, and whether it runs the installed binary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessBinaryStatus {
    /// `mfschunkserver`
    pub name: String,
    pub pid: u32,
    /// Whether its program is the file installed now.
    pub runs_installed_binary: bool,
    /// Paths in a mount's command line: one of them is where it is mounted.
    pub paths: Vec<String>,
}

impl ReleaseFacts {
    /// Returns whether every process called `name` runs the installed binary, or `None` if there is
    /// no such process.
    pub fn all_run_installed_binary(&self, name: &str) -> Option<bool> {
        self.processes
            .iter()
            .filter(|p| p.name == name)
            .map(|p| p.runs_installed_binary)
            .reduce(|all, one| all && one)
    }

    /// Returns whether every mfsmount for these mount points runs the installed binary, or `None`
    /// if there is none. A client may have other mounts, made by hand or of another cluster.
    pub fn mounts_run_installed_binary(&self, mount_points: &[&str]) -> Option<bool> {
        let is_selected = |p: &&ProcessBinaryStatus| {
            p.paths.iter().any(|path| mount_points.contains(&path.as_str()))
        };
        self.processes
            .iter()
            .filter(|p| p.name == "mfsmount")
            .filter(is_selected)
            .map(|p| p.runs_installed_binary)
            .reduce(|all, one| all && one)
    }

    /// Returns the first error from refreshing the repositories, which means that newer versions
    /// may be missing. apt's warnings do not count.
    pub fn refresh_error(&self) -> Option<&str> {
        self.repository_errors.iter().map(String::as_str).find(|line| !line.starts_with("W: "))
    }

    /// Returns whether `package` was discontinued in `version` and must not be installed. That
    /// holds for a package known to have been dropped that is neither installed nor offered in a
    /// version in which other packages are offered.
    pub fn is_dropped_in(&self, package: &str, version: &str) -> bool {
        const DROPPED: &[&str] = &["moosefs-common", "moosefs-cgi", "moosefs-cgiserv"];
        DROPPED.contains(&package)
            && !self.is_available(package, version)
            && self.offers.values().any(|offered| offered.contains(version))
    }

    /// Returns the name of `package` in `version`: its own, or that of the package that replaced
    /// it.
    pub fn package_name_in<'a>(&self, package: &'a str, version: &str) -> &'a str {
        let replaced = matches!(package, "moosefs-cgi" | "moosefs-cgiserv")
            && !self.is_available(package, version);
        if replaced && self.is_available("moosefs-gui", version) { "moosefs-gui" } else { package }
    }

    /// Returns `version` as this host's packages spell it, or unchanged if none matches. Each
    /// distribution adds its own suffix to the same release, as in `3.0.118-1.rhsystemd`.
    pub fn local_version_string<'a>(&'a self, package: &str, version: &'a str) -> &'a str {
        if self.is_available(package, version) {
            return version;
        }
        let known = self
            .offers
            .get(package)
            .into_iter()
            .flatten()
            .chain(self.installed.get(package))
            .map(String::as_str);
        known
            .filter(|candidate| is_same_release(candidate, version))
            .max_by(|l, r| compare_versions(l, r))
            .unwrap_or(version)
    }

    /// Returns whether `package` is installed or offered in exactly this `version`.
    pub fn is_available(&self, package: &str, version: &str) -> bool {
        self.installed.get(package).is_some_and(|v| v == version)
            || self.offers.get(package).is_some_and(|o| o.contains(version))
    }
}

/// Parses the output of [`SCRIPT`].
pub fn parse_releases(output: &str) -> Result<ReleaseFacts, FactError> {
    let mut releases = ReleaseFacts::default();
    for line in output.lines() {
        match line.split('|').collect::<Vec<_>>()[..] {
            ["package", name, version, held] => {
                releases.installed.insert(name.to_owned(), version.to_owned());
                if held == "held" {
                    releases.held.insert(name.to_owned());
                }
            }
            ["offer", name, version] => {
                releases.offers.entry(name.to_owned()).or_default().insert(version.to_owned());
            }
            ["process", name, pid, state, paths] => {
                let pid = pid.parse().map_err(|_| FactError::new(NAME, "a process id", line))?;
                let paths = paths.split_whitespace().map(str::to_owned).collect();
                releases.processes.push(ProcessBinaryStatus {
                    name: name.to_owned(),
                    pid,
                    runs_installed_binary: state == "current",
                    paths,
                });
            }
            ["trouble", ..] => {
                releases.repository_errors.push(line.trim_start_matches("trouble|").to_owned())
            }
            _ => return Err(FactError::new(NAME, "package, offer, process or trouble", line)),
        }
    }
    Ok(releases)
}

/// Returns a package version without its epoch and release: `3.0.117` for `1:3.0.117-1`.
pub fn upstream_version(version: &str) -> &str {
    let version = version.split_once(':').map_or(version, |(_, rest)| rest);
    version.rsplit_once('-').map_or(version, |(upstream, _)| upstream)
}

/// Returns whether two package versions differ only in a distribution's suffix, like `3.0.118-1`
/// and `3.0.118-1.rhsystemd`.
pub fn is_same_release(left: &str, right: &str) -> bool {
    let release = |version: &str| -> String {
        let release = version.rsplit_once('-').map_or("", |(_, release)| release);
        release.chars().take_while(char::is_ascii_digit).collect()
    };
    upstream_version(left) == upstream_version(right) && release(left) == release(right)
}

/// Compares two package versions: numbers by value, other text alphabetically, and `~` before
/// everything else. An epoch gets no precedence: it is compared as the first number.
pub fn compare_versions(left: &str, right: &str) -> Ordering {
    let left = split_version_segments(left);
    let right = split_version_segments(right);
    for at in 0..left.len().max(right.len()) {
        let order = match (left.get(at), right.get(at)) {
            (Some(l), Some(r)) => compare_version_segments(l, r),
            (Some(l), None) if l.starts_with('~') => Ordering::Less,
            (None, Some(r)) if r.starts_with('~') => Ordering::Greater,
            (l, r) => l.is_some().cmp(&r.is_some()),
        };
        if order != Ordering::Equal {
            return order;
        }
    }
    Ordering::Equal
}

/// Compares two segments of a version, numerically if both are numbers. Otherwise a segment that
/// starts with `~` comes first.
fn compare_version_segments(left: &str, right: &str) -> Ordering {
    match (left.parse::<u64>(), right.parse::<u64>()) {
        (Ok(l), Ok(r)) => l.cmp(&r),
        _ => right.starts_with('~').cmp(&left.starts_with('~')).then_with(|| left.cmp(right)),
    }
}

/// Splits a version into runs of digits and runs of other characters. An epoch other than 0 becomes
/// the first number.
fn split_version_segments(version: &str) -> Vec<&str> {
    let version = version.strip_prefix("0:").unwrap_or(version);
    let runs = version.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.filter_map(|run| std::str::from_utf8(run).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_packages_offers_and_processes() {
        let text = "package|moosefs-chunkserver|3.0.117-1|held\n\
                    package|moosefs-common|3.0.117-1|\n\
                    offer|moosefs-chunkserver|3.0.118-1\n\
                    offer|moosefs-chunkserver|3.0.117-1\n\
                    process|mfschunkserver|321|old|\n\
                    process|mfsmetalogger|7|current|\n\
                    trouble|E: no|route\n";
        let releases = parse_releases(text).unwrap();
        assert!(
            releases.held.contains("moosefs-chunkserver")
                && !releases.held.contains("moosefs-common")
        );
        assert!(
            releases.is_available("moosefs-chunkserver", "3.0.118-1")
                && !releases.is_available("moosefs-common", "3.0.118-1")
        );
        assert_eq!(
            (
                releases.all_run_installed_binary("mfschunkserver"),
                releases.all_run_installed_binary("mfsmetalogger"),
                releases.all_run_installed_binary("mfsmaster")
            ),
            (Some(false), Some(true), None)
        );
        assert_eq!(releases.repository_errors, ["E: no|route"]);
        assert!(parse_releases("x\n").is_err());
    }

    #[test]
    fn packages_that_were_renamed_or_dropped_are_followed() {
        let text = "package|moosefs-cgiserv|3.0.117-1|\n\
                    package|moosefs-common|3.0.117-1|\n\
                    offer|moosefs-master|4.59.2-1\n\
                    offer|moosefs-gui|4.59.2-1\n\
                    offer|moosefs-cgiserv|4.57.5-1\n\
                    offer|moosefs-master|4.57.5-1\n";
        let releases = parse_releases(text).unwrap();
        assert_eq!(releases.package_name_in("moosefs-cgiserv", "4.59.2-1"), "moosefs-gui");
        assert_eq!(releases.package_name_in("moosefs-cgiserv", "4.57.5-1"), "moosefs-cgiserv");
        assert!(
            releases.is_dropped_in("moosefs-common", "4.59.2-1")
                && !releases.is_dropped_in("moosefs-common", "4.60.0-1")
        );
        assert!(
            !releases.is_dropped_in("moosefs-master", "3.0.118-1")
                && !releases.is_dropped_in("moosefs-common", "3.0.117-1")
        );
    }

    #[test]
    fn mounts_at_other_paths_are_ignored() {
        let text = "process|mfsmount|7|old|/usr/bin/mfsmount /mnt/other \n\
                    process|mfsmount|8|current|/mnt/mfs \n";
        let releases = parse_releases(text).unwrap();
        let current = |place| releases.mounts_run_installed_binary(&[place]);
        assert_eq!(
            (current("/mnt/mfs"), current("/mnt/other"), current("/mnt")),
            (Some(true), Some(false), None)
        );
    }

    #[test]
    fn version_gets_the_suffix_of_the_host_distribution() {
        let text = "package|moosefs-client|3.0.117-1.rhsystemd|\n\
                    offer|moosefs-client|3.0.118-1.rhsystemd\n";
        let releases = parse_releases(text).unwrap();
        let spelled = |version| releases.local_version_string("moosefs-client", version);
        assert_eq!(
            (spelled("3.0.118-1"), spelled("3.0.117-1+b2")),
            ("3.0.118-1.rhsystemd", "3.0.117-1.rhsystemd")
        );
        assert_eq!(
            (spelled("3.0.118-2"), spelled("3.0.119-1")),
            ("3.0.118-2", "3.0.119-1"),
            "it has none of these"
        );
    }

    #[test]
    fn versions_are_ordered() {
        let rising = [
            "3.0.9-1",
            "3.0.117~rc1-1",
            "3.0.117-1",
            "3.0.117-1+b2",
            "3.0.117-2",
            "3.0.118-1",
            "4.4-1",
            "4.59.2-1",
            "1:2.0-1",
        ];

        for (at, left) in rising.iter().enumerate() {
            for right in &rising[at + 1..] {
                if right.starts_with("1:") {
                    continue;
                }
                assert_eq!(
                    (compare_versions(left, right), compare_versions(right, left)),
                    (Ordering::Less, Ordering::Greater),
                    "{left} {right}"
                );
            }
            assert_eq!(compare_versions(left, left), Ordering::Equal);
        }

        assert_eq!(
            (
                upstream_version("1:3.0.117-1"),
                upstream_version("4.59.2-1.rhsystemd"),
                upstream_version("3.0")
            ),
            ("3.0.117", "4.59.2", "3.0")
        );
    }

    #[test]
    fn probe_detects_a_replaced_binary() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("mfschunkserver");
        std::fs::copy("/bin/sleep", &program).unwrap();
        test_executable::make_executable(&program);
        let mut child = std::process::Command::new(&program).arg("60").spawn().unwrap();
        let probe = || {
            let out = std::process::Command::new("sh")
                .args(["-c", SCRIPT, "mfsctl", "apt-get", "-", "-"])
                .output()
                .unwrap();
            let releases = parse_releases(&String::from_utf8(out.stdout).unwrap()).unwrap();
            releases
                .processes
                .into_iter()
                .find(|p| p.pid == child.id())
                .map(|p| p.runs_installed_binary)
        };

        let before = probe();
        std::fs::copy(&program, dir.path().join("new")).unwrap();
        std::fs::rename(dir.path().join("new"), &program).unwrap();
        let after = probe();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!((before, after), (Some(true), Some(false)));
    }

    #[test]
    fn the_binary_of_a_warm_standby_is_not_reported() {
        let proc = crate::fact::testing::FakeNodeDir::with_files(&[("installed", "")]);
        for (pid, unit) in [(5, "mfs-warm"), (7, "moosefs-master")] {
            proc.write(&format!("{pid}/comm"), "mfsmaster\n");
            proc.write(&format!("{pid}/cgroup"), format!("0::/system.slice/{unit}.service\n"));
            proc.symlink(&format!("{pid}/exe"), &proc.path_of("installed"));
        }
        let processes = SCRIPT[SCRIPT.find("for process in /proc/").unwrap()..]
            .replace("/proc/", &proc.path_of(""));
        assert_eq!(crate::fact::testing::run_shell(&processes), "process|mfsmaster|7|current|\n");
    }
}
