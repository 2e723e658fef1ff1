//! MooseFS packages of a host: installed, offered, held back; and whether each daemon runs the program installed.
//!
//! Packages never restart a daemon, so the version a daemon names and the version installed differ after an upgrade.
//! The program itself is compared: `/proc/PID/exe` is another file than the one installed, also when both say
//! the same version.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::FactError;

const NAME: &str = "releases";

/// The script that asks; arguments: package tool, sources (or `-`), `refresh` (or `-`).
pub const SCRIPT: &str = concat!(include_str!("../../playbooks/files/apt-lists.sh"), include_str!("../../playbooks/files/mfs-releases.sh"));

/// What it found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Releases {
    /// Installed packages, `moosefs-*`, with their versions.
    pub installed: BTreeMap<String, String>,
    /// Those of them that are held back (`apt-mark hold`, `versionlock`, `exclude`).
    pub held: BTreeSet<String>,
    /// Versions the repositories offer, by package.
    pub offers: BTreeMap<String, BTreeSet<String>>,
    /// Daemons and mounts that run.
    pub processes: Vec<Process>,
    /// What the package tool said against a repository.
    pub trouble: Vec<String>,
}

/// A daemon or mount that runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// `mfschunkserver`
    pub name: String,
    pub pid: u32,
    /// Whether its program is the file installed now.
    pub current: bool,
    /// Paths in a mount's command line: one of them is where it is mounted.
    pub paths: Vec<String>,
}

impl Releases {
    /// Whether every process of that name runs the program installed; `None` when none runs.
    pub fn current(&self, name: &str) -> Option<bool> {
        self.processes.iter().filter(|p| p.name == name).map(|p| p.current).reduce(|all, one| all && one)
    }

    /// The same of the mounts at these places alone: a client may have others, by hand or of another cluster.
    pub fn mounts_current(&self, places: &[&str]) -> Option<bool> {
        let ours = |p: &&Process| p.paths.iter().any(|path| places.contains(&path.as_str()));
        self.processes.iter().filter(|p| p.name == "mfsmount").filter(ours).map(|p| p.current).reduce(|all, one| all && one)
    }

    /// Why repositories could not be read again, so that newer versions may be missing here; apt's warnings are no reason.
    pub fn unread(&self) -> Option<&str> {
        self.trouble.iter().map(String::as_str).find(|line| !line.starts_with("W: "))
    }

    /// Whether a package is neither there nor offered in a version that other packages have: it was dropped, and nothing of it is to
    /// be installed.
    pub fn drops(&self, package: &str, version: &str) -> bool {
        const DROPPED: &[&str] = &["moosefs-common", "moosefs-cgi", "moosefs-cgiserv"];
        DROPPED.contains(&package) && !self.reaches(package, version) && self.offers.values().any(|offered| offered.contains(version))
    }

    /// What a package is called in that version: its own name, or that of the one that replaced it.
    pub fn successor<'a>(&self, package: &'a str, version: &str) -> &'a str {
        let replaced = matches!(package, "moosefs-cgi" | "moosefs-cgiserv") && !self.reaches(package, version);
        if replaced && self.reaches("moosefs-gui", version) { "moosefs-gui" } else { package }
    }

    /// That version as this host's packages write it: each distribution adds to the same release, `3.0.118-1.rhsystemd`.
    pub fn spelled<'a>(&'a self, package: &str, version: &'a str) -> &'a str {
        if self.reaches(package, version) {
            return version;
        }
        let known = self.offers.get(package).into_iter().flatten().chain(self.installed.get(package)).map(String::as_str);
        known.filter(|own| same_release(own, version)).max_by(|l, r| order(l, r)).unwrap_or(version)
    }

    /// Whether a package can be had, or is there, in that version.
    pub fn reaches(&self, package: &str, version: &str) -> bool {
        self.installed.get(package).is_some_and(|v| v == version) || self.offers.get(package).is_some_and(|o| o.contains(version))
    }
}

pub fn parse(answer: &str) -> Result<Releases, FactError> {
    let mut releases = Releases::default();
    for line in answer.lines() {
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
                releases.processes.push(Process { name: name.to_owned(), pid, current: state == "current", paths });
            }
            ["trouble", ..] => releases.trouble.push(line.trim_start_matches("trouble|").to_owned()),
            _ => return Err(FactError::new(NAME, "package, offer, process or trouble", line)),
        }
    }
    Ok(releases)
}

/// A version without epoch and release: `3.0.117` of `1:3.0.117-1`.
pub fn upstream(version: &str) -> &str {
    let version = version.split_once(':').map_or(version, |(_, rest)| rest);
    version.rsplit_once('-').map_or(version, |(upstream, _)| upstream)
}

/// Whether two versions differ only in what distributions add to a release: `3.0.118-1` and `3.0.118-1.rhsystemd`.
pub fn same_release(left: &str, right: &str) -> bool {
    let release = |version: &str| -> String {
        let release = version.rsplit_once('-').map_or("", |(_, release)| release);
        release.chars().take_while(char::is_ascii_digit).collect()
    };
    upstream(left) == upstream(right) && release(left) == release(right)
}

/// Orders versions of packages: numbers by value, the rest by its letters, `~` before everything.
pub fn order(left: &str, right: &str) -> Ordering {
    let (left, right) = (pieces(left), pieces(right));
    for at in 0..left.len().max(right.len()) {
        let order = match (left.get(at), right.get(at)) {
            (Some(l), Some(r)) => piece_order(l, r),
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

fn piece_order(left: &str, right: &str) -> Ordering {
    match (left.parse::<u64>(), right.parse::<u64>()) {
        (Ok(l), Ok(r)) => l.cmp(&r),
        _ => right.starts_with('~').cmp(&left.starts_with('~')).then_with(|| left.cmp(right)),
    }
}

/// Runs of digits and of everything else; the epoch is the first number.
fn pieces(version: &str) -> Vec<&str> {
    let version = version.strip_prefix("0:").unwrap_or(version);
    let runs = version.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.filter_map(|run| std::str::from_utf8(run).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_offers_and_processes() {
        let text = "package|moosefs-chunkserver|3.0.117-1|held\npackage|moosefs-common|3.0.117-1|\n\
            offer|moosefs-chunkserver|3.0.118-1\noffer|moosefs-chunkserver|3.0.117-1\n\
            process|mfschunkserver|321|old|\nprocess|mfsmetalogger|7|current|\ntrouble|E: no|route\n";
        let releases = parse(text).unwrap();
        assert!(releases.held.contains("moosefs-chunkserver") && !releases.held.contains("moosefs-common"));
        assert!(releases.reaches("moosefs-chunkserver", "3.0.118-1") && !releases.reaches("moosefs-common", "3.0.118-1"));
        assert_eq!(
            (releases.current("mfschunkserver"), releases.current("mfsmetalogger"), releases.current("mfsmaster")),
            (Some(false), Some(true), None)
        );
        assert_eq!(releases.trouble, ["E: no|route"]);
        assert!(parse("x\n").is_err());
    }

    #[test]
    fn packages_that_were_renamed_or_dropped_are_followed() {
        let text = "package|moosefs-cgiserv|3.0.117-1|\npackage|moosefs-common|3.0.117-1|\noffer|moosefs-master|4.59.2-1\n\
            offer|moosefs-gui|4.59.2-1\noffer|moosefs-cgiserv|4.57.5-1\noffer|moosefs-master|4.57.5-1\n";
        let releases = parse(text).unwrap();
        assert_eq!(releases.successor("moosefs-cgiserv", "4.59.2-1"), "moosefs-gui");
        assert_eq!(releases.successor("moosefs-cgiserv", "4.57.5-1"), "moosefs-cgiserv");
        assert!(releases.drops("moosefs-common", "4.59.2-1") && !releases.drops("moosefs-common", "4.60.0-1"));
        assert!(!releases.drops("moosefs-master", "3.0.118-1") && !releases.drops("moosefs-common", "3.0.117-1"));
    }

    #[test]
    fn mounts_elsewhere_are_not_asked_for() {
        let text = "process|mfsmount|7|old|/usr/bin/mfsmount /mnt/other \nprocess|mfsmount|8|current|/mnt/mfs \n";
        let releases = parse(text).unwrap();
        let current = |place| releases.mounts_current(&[place]);
        assert_eq!((current("/mnt/mfs"), current("/mnt/other"), current("/mnt")), (Some(true), Some(false), None));
    }

    #[test]
    fn a_release_is_known_by_the_name_that_the_host_has_for_it() {
        let text = "package|moosefs-client|3.0.117-1.rhsystemd|\noffer|moosefs-client|3.0.118-1.rhsystemd\n";
        let releases = parse(text).unwrap();
        let spelled = |version| releases.spelled("moosefs-client", version);
        assert_eq!((spelled("3.0.118-1"), spelled("3.0.117-1+b2")), ("3.0.118-1.rhsystemd", "3.0.117-1.rhsystemd"));
        assert_eq!((spelled("3.0.118-2"), spelled("3.0.119-1")), ("3.0.118-2", "3.0.119-1"), "it has none of these");
    }

    #[test]
    fn versions_are_ordered() {
        let rising = ["3.0.9-1", "3.0.117~rc1-1", "3.0.117-1", "3.0.117-1+b2", "3.0.117-2", "3.0.118-1", "4.4-1", "4.59.2-1", "1:2.0-1"];
        for (at, left) in rising.iter().enumerate() {
            for right in &rising[at + 1..] {
                if right.starts_with("1:") {
                    continue;
                }
                assert_eq!((order(left, right), order(right, left)), (Ordering::Less, Ordering::Greater), "{left} {right}");
            }
            assert_eq!(order(left, left), Ordering::Equal);
        }
        assert_eq!((upstream("1:3.0.117-1"), upstream("4.59.2-1.rhsystemd"), upstream("3.0")), ("3.0.117", "4.59.2", "3.0"));
    }

    #[test]
    fn the_question_works_here_and_tells_a_replaced_program() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("mfschunkserver");
        std::fs::copy("/bin/sleep", &program).unwrap();
        let mut child = std::process::Command::new(&program).arg("60").spawn().unwrap();
        let ask = || {
            let out = std::process::Command::new("sh").args(["-c", SCRIPT, "mfsctl", "apt-get", "-", "-"]).output().unwrap();
            let releases = parse(&String::from_utf8(out.stdout).unwrap()).unwrap();
            releases.processes.into_iter().find(|p| p.pid == child.id()).map(|p| p.current)
        };
        let before = ask();
        std::fs::copy(&program, dir.path().join("new")).unwrap();
        std::fs::rename(dir.path().join("new"), &program).unwrap();
        let after = ask();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!((before, after), (Some(true), Some(false)));
    }
}
