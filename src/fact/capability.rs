//! What not every version of an outside program can do: the one table of it, and how a node's facts are asked.
//!
//! Steps, findings and the documentation ask it; nothing else compares versions to decide what a program can do
//! (the master's own protocol goes by the version that the master itself tells, in `protocol`).

use std::fmt;
use std::ops::Range;

use super::HostFacts;
use super::system::{Family, System};
use crate::inventory::model::VersionLine;
use crate::protocol::Version;

pub use moosefs::release::{reads_metadata, takes_over, version_of_package};

/// A program, by the package that brings it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    Master,
    Metalogger,
    Chunkserver,
    /// mfsmount and the tools beside it
    Client,
    Keepalived,
    /// mount(8)'s helper for FUSE, of libfuse 2 (its successor is another package, and can all of this)
    MountFuse,
}

/// Something that a program can do since one of its versions.
#[derive(Debug, PartialEq, Eq)]
pub struct Capability {
    /// What it can do, to be read after "can": `flush every change before it answers`.
    pub can: &'static str,
    pub program: Program,
    /// The first version that can.
    pub since: Version,
    /// What mfsctl does without it, or what the cluster lacks then: a clause, `the standby …`.
    pub without: &'static str,
}

/// Entries of the table, and the list of them.
macro_rules! capabilities {
    ($($name:ident: $program:ident $major:literal . $minor:literal . $patch:literal, $can:literal, $without:literal;)*) => {
        $(
            #[doc = concat!("It can ", $can, ".")]
            pub const $name: Capability = Capability {
                can: $can,
                program: Program::$program,
                since: Version::new($major, $minor, $patch),
                without: $without,
            };
        )*
        /// The whole table.
        pub const ALL: &[&Capability] = &[$(&$name),*];
    };
}

capabilities! {
    SYNCED_CHANGES: Master 3 . 0 . 104,
        "flush every change to the disk before it answers (CHANGELOG_SAVE_MODE)",
        "a power cut of the active master may lose the last acknowledged changes, up to half a minute";
    ASKED_CODE: Master 3 . 0 . 65,
        "refuse chunkservers without the AUTH_CODE",
        "any machine that reaches the master can join as a chunkserver";
    RESTORE_COMMAND: Master 3 . 0 . 116,
        "build metadata without serving it (`mfsmaster restore`)",
        "restores use `mfsmaster -a` instead and stop it before it serves";
    CHANGED_EXPORTS: Master 3 . 0 . 99,
        "read changed exports at once, whichever clients have reconnected",
        "mfsmaster reads them twice, first without those of the trash";
    SNAPSHOT_MARKS: Master 3 . 0 . 103,
        "tell files added to a snapshot from the snapshot's own",
        "a snapshot that was changed cannot be removed";
    SNAPSHOT_TIMES: Master 3 . 0 . 117,
        "give a snapshot the times of its original",
        "a snapshot has the time when it was made, and `snapshot list` shows that";
    // Before that it reads behind the file's table of chunks (mfsmaster/filesystem.c, `fsnodes_append_slice_of_chunks`).
    APPEND_UNWRITTEN: Master 3 . 0 . 112,
        "append a file whose end was never written without a crash",
        "such a file is refused by `append-chunks`";
    SYNC_FROM_START: Chunkserver 3 . 0 . 98,
        "read HDD_FSYNC_BEFORE_CLOSE when it starts",
        "a chunkserver reads its settings again after each start";
    SPARING_RELOAD: Chunkserver 3 . 0 . 104,
        "read its settings again without deleting the chunks of a disk whose size has changed",
        "such a chunkserver is not reloaded before somebody has restarted it";
    INVALID_DISKS: Chunkserver 3 . 0 . 109,
        "start without one of its disks (ALLOW_STARTING_WITH_INVALID_DISKS)",
        "a chunkserver with a dead disk does not start until `mfsctl doctor --fix` takes the disk out of mfshdd.cfg";
    QUIET_RELOAD: Chunkserver 3 . 0 . 113,
        "read its settings again without leaving the master",
        "chunkservers take new settings one after the other";
    NETDEV_OPTION: Client 3 . 0 . 104,
        "read the mount option _netdev",
        "mounts of form nfs get a line of the classic form";
    NOFAIL_OPTION: MountFuse 3 . 2 . 2,
        "read the mount option nofail",
        "mounts go without nofail";
    TRACK_FILE: Keepalived 2 . 1 . 0,
        "follow the content of a file (track_file)",
        "keepalived runs a small program every second instead";
    LOOPBACK_ADDRESS: Keepalived 2 . 0 . 0,
        "hold an address on the loopback interface",
        "the address that marks the elected master, 127.77.0.x, is on the network interface";
    SHORT_ADVERTS: Keepalived 1 . 3 . 0,
        "send adverts more often than once a second",
        "adverts come every second, and a dead master is noticed later";
    ENDS_WHOLE: Keepalived 1 . 3 . 3,
        "end all of its processes when the main one is killed",
        "systemd ends those that are left";
}

impl Program {
    /// The package whose version counts.
    pub fn package(self) -> &'static str {
        match self {
            Self::Master => "moosefs-master",
            Self::Metalogger => "moosefs-metalogger",
            Self::Chunkserver => "moosefs-chunkserver",
            Self::Client => "moosefs-client",
            Self::Keepalived => "keepalived",
            Self::MountFuse => "fuse",
        }
    }

    /// The name for people.
    pub fn title(self) -> &'static str {
        match self {
            Self::Master | Self::Metalogger | Self::Chunkserver | Self::Client => "MooseFS",
            Self::Keepalived => "keepalived",
            Self::MountFuse => "mount.fuse",
        }
    }

    /// What the distribution brings where the program is not installed yet; `None` where every version offered today can do all.
    fn expected(self, system: &System) -> Option<Version> {
        match self {
            Self::Keepalived => match (system.os.family()?, system.os.id.as_str(), system.os.major()) {
                (Family::Yum, ..) => Some(Version::new(1, 3, 5)),
                (Family::Apt, "debian", 10) => Some(Version::new(2, 0, 10)),
                (Family::Apt, "ubuntu", 18) => Some(Version::new(1, 3, 9)),
                (Family::Apt, "ubuntu", 20) => Some(Version::new(2, 0, 19)),
                (Family::Apt, "ubuntu", 22) => Some(Version::new(2, 2, 4)),
                _ => None,
            },
            Self::MountFuse => {
                let successor = system.os.family()? == Family::Apt && system.os.major() >= 12;
                (!successor).then_some(Version::new(2, 9, 2))
            }
            Self::Master | Self::Metalogger | Self::Chunkserver | Self::Client => None,
        }
    }
}

impl Capability {
    /// Whether a version can do it.
    pub fn is_in(&self, version: Version) -> bool {
        version >= self.since
    }

    /// What is to be said of a version that cannot; `None` when it can.
    pub fn lack(&'static self, version: Version) -> Option<Lack> {
        (!self.is_in(version)).then_some(Lack { capability: self, version })
    }
}

/// A version without a capability. It reads `MooseFS 3.0.97 cannot …; 3.0.104 can`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lack {
    pub capability: &'static Capability,
    pub version: Version,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Capability { can, program, since, .. } = self.capability;
        write!(f, "{} {} cannot {can}; {since} can", program.title(), self.version)
    }
}

impl HostFacts {
    /// The version of a program on this node: the installed one, or the one that its distribution would install.
    pub fn version_of(&self, program: Program) -> Option<Version> {
        let installed = self.packages.version(program.package()).and_then(version_of_package);
        installed.or_else(|| program.expected(&self.system))
    }

    /// What this node's version lacks; `None` when it can, and when nothing is known against it.
    pub fn lack(&self, capability: &'static Capability) -> Option<Lack> {
        capability.lack(self.version_of(capability.program)?)
    }

    /// Whether this node's version can do it; what is not installed yet is taken to be able.
    pub fn can(&self, capability: &'static Capability) -> bool {
        self.lack(capability).is_none()
    }

    /// Whether keepalived there sends VRRP 3 with wrong checksums: the other master drops such adverts, and both are elected. Before 2.2.8
    /// it does when it is built with GCC's -flto, as Ubuntu and Enterprise Linux 9 build their packages, and Debian does not.
    pub fn garbles_adverts(&self) -> bool {
        let wrong = Version::new(2, 2, 0)..Version::new(2, 2, 8);
        self.system.os.id != "debian" && self.version_of(Program::Keepalived).is_some_and(|version| wrong.contains(&version))
    }
}

/// The command that installs releases of MooseFS that can all of this. Without `--to` an upgrade stays in the inventory's line.
pub fn upgrade(line: VersionLine) -> &'static str {
    if line == VersionLine::V2 { "mfsctl upgrade all --to 3.0" } else { "mfsctl upgrade all" }
}

/// Whether DRBD of this version loses its activity log when it is resized, and writes a new one only later: a Primary whose power fails
/// before that does not attach its disk again (the ChangeLog of 9.2.15).
pub fn loses_log(drbd: &str) -> bool {
    is_among(drbd, &[Version::new(9, 1, 19)..Version::new(9, 2, 0), Version::new(9, 2, 8)..Version::new(9, 2, 15)])
}

/// Whether a resize of DRBD of this version and a write of the Primary may wait for each other for ever (the ChangeLog of 9.2.19). Before
/// 9.2.16 such a wait ended after ten seconds (`drbd_md_get_buffer`).
pub fn may_hang(drbd: &str) -> bool {
    is_among(drbd, &[Version::new(9, 2, 16)..Version::new(9, 2, 19), Version::new(9, 3, 0)..Version::new(9, 3, 3)])
}

fn is_among(drbd: &str, releases: &[Range<Version>]) -> bool {
    version_of_package(drbd).is_some_and(|version| releases.iter().any(|range| range.contains(&version)))
}

/// Whether changelogs grow without end: until 4.57.0 a master begins a new one only when it stops, and until 4.57.4 it does not tell
/// metaloggers to (metadata.c, meta_store_task). There is no source of a 4 before 4.56.5.
pub fn never_rotates(master: Version) -> bool {
    (Version::new(4, 56, 5)..Version::new(4, 57, 5)).contains(&master)
}

/// Whether a chunkserver looks for rotten chunks only where `HDD_MIN_TEST_INTERVAL` is 0: until 4.59.2 it takes the beginning of a test
/// for the chunk's last one (mfschunkserver/hddspacemgr.c, `hdd_int_chunk_testmove` and `hdd_int_test`). There is no source of a 4 before
/// 4.56.5.
pub fn never_tests(chunkserver: Version) -> bool {
    (Version::new(4, 56, 5)..Version::new(4, 59, 2)).contains(&chunkserver)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::system::Os;

    fn node(os: &str, version: &str, package: &str, installed: &str) -> HostFacts {
        let mut facts = HostFacts::default();
        facts.system.os = Os { id: os.into(), version: version.into(), ..Os::default() };
        if !installed.is_empty() {
            facts.packages.installed.insert(package.into(), installed.into());
        }
        facts
    }

    #[test]
    fn the_installed_version_decides() {
        let old = node("centos", "7", "moosefs-master", "3.0.97-1.rhsystemd");
        let lack = old.lack(&SYNCED_CHANGES).unwrap();
        assert!(lack.to_string().starts_with("MooseFS 3.0.97 cannot flush every change"), "{lack}");
        assert!(lack.to_string().ends_with("; 3.0.104 can"), "{lack}");
        assert!(node("debian", "12", "moosefs-master", "3.0.104-1").can(&SYNCED_CHANGES));
        assert!(node("debian", "12", "moosefs-master", "1:4.59.2-1+b1").can(&RESTORE_COMMAND));
        assert!(old.can(&INVALID_DISKS), "no chunkserver is installed there");
    }

    #[test]
    fn before_the_installation_the_distribution_decides() {
        assert!(!node("centos", "7", "", "").can(&TRACK_FILE));
        assert!(node("rocky", "9.3", "", "").can(&TRACK_FILE) && node("debian", "12", "", "").can(&TRACK_FILE));
        assert!(!node("debian", "12", "keepalived", "1:1.3.5-1").can(&TRACK_FILE));
        let focal = node("ubuntu", "20.04", "", "");
        assert!(!focal.can(&TRACK_FILE) && focal.can(&LOOPBACK_ADDRESS) && node("ubuntu", "22.04", "", "").can(&TRACK_FILE));
        let (bionic, buster) = (node("ubuntu", "18.04", "", ""), node("debian", "10", "", ""));
        assert!(!bionic.can(&TRACK_FILE) && !bionic.can(&LOOPBACK_ADDRESS) && !buster.can(&TRACK_FILE) && buster.can(&LOOPBACK_ADDRESS));
        for (os, version, can) in [("rhel", "9.3", false), ("debian", "11", false), ("debian", "12", true), ("ubuntu", "20.04", true)] {
            assert_eq!(node(os, version, "", "").can(&NOFAIL_OPTION), can, "{os} {version}");
        }
    }

    #[test]
    fn packages_of_keepalived_that_send_wrong_checksums() {
        for (os, version, installed, wrong) in [
            ("ubuntu", "20.04", "", false),
            ("ubuntu", "22.04", "", true),
            ("ubuntu", "22.04", "1:2.2.4-0.2build1", true),
            ("ubuntu", "24.04", "1:2.2.8-1build2", false),
            ("debian", "12", "1:2.2.7-1+b2", false),
            ("rocky", "8.9", "2.1.5-9.el8", false),
            ("rocky", "9.1", "2.2.4-6.el9", true),
            ("rocky", "9.4", "2.2.8-3.el9", false),
        ] {
            assert_eq!(node(os, version, "keepalived", installed).garbles_adverts(), wrong, "{os} {version} {installed}");
        }
    }

    #[test]
    fn every_entry_reads_as_a_clause() {
        for entry in ALL {
            for text in [entry.can, entry.without] {
                assert!(text.starts_with(char::is_lowercase) && !text.ends_with('.'), "{text}");
            }
        }
    }

    #[test]
    fn releases_of_moosefs_that_neglect_changelogs_or_chunks() {
        let of = |all: [&str; 4], fault: fn(Version) -> bool| all.map(|text| fault(version_of_package(text).unwrap()));
        assert_eq!(of(["3.0.118", "4.56.5", "4.57.4", "4.57.5"], never_rotates), [false, true, true, false]);
        assert_eq!(of(["3.0.118", "4.56.5", "4.59.1", "4.59.2"], never_tests), [false, true, true, false]);
    }

    #[test]
    fn releases_of_drbd_that_fail_in_a_resize() {
        let of = |all: [&'static str; 9], fault: fn(&str) -> bool| all.into_iter().filter(|version| fault(version)).collect::<Vec<_>>();
        let all = ["8.4.11", "9.1.18", "9.1.19", "9.1.23", "9.2.7", "9.2.8", "9.2.14", "9.2.15", "9.3.0"];
        assert_eq!(of(all, loses_log), ["9.1.19", "9.1.23", "9.2.8", "9.2.14"]);
        let all = ["8.4.11", "9.1.23", "9.2.15", "9.2.16", "9.2.18", "9.2.19", "9.3.0", "9.3.2", "9.3.3"];
        assert_eq!(of(all, may_hang), ["9.2.16", "9.2.18", "9.3.0", "9.3.2"]);
        assert!(!loses_log("9.2.19") && !may_hang("9.2.19"), "the release that is advised");
    }
}
