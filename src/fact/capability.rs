//! The table of features that only some versions of MooseFS and the programs around it have,
//! and the known defects of certain releases. Start with [`Capability`] and
//! [`HostFacts::has_capability`].
//!
//! Steps, findings and the documentation all use this table; nothing else compares versions to
//! decide what a program can do. The exception is the master's protocol in `protocol`, which goes
//! by the version that the master reports.

use std::fmt;
use std::ops::Range;

use moosefs::protocol::ReleaseVersion;
pub use moosefs::release::{can_read_metadata_of, can_take_over_from, parse_package_version};

use super::HostFacts;
use super::system::SystemFacts;
use crate::inventory::model::VersionLine;

/// A third-party program whose features depend on the version of its package.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExternalProgram {
    Master,
    Metalogger,
    Chunkserver,
    /// mfsmount and the client tools.
    Client,
    Keepalived,
    /// drbdadm and drbdsetup.
    DrbdUtils,
    /// mount(8)'s helper for FUSE from libfuse 2. Its successor is a different package, which has
    /// all capabilities.
    MountFuse,
}

/// A feature that a program has had since a certain version.
#[derive(Debug, PartialEq, Eq)]
pub struct Capability {
    /// Describes the feature as a phrase that follows "can":
    /// `flush every change before it answers`.
    pub can: &'static str,
    pub program: ExternalProgram,
    /// The first version that has the feature.
    pub since: ReleaseVersion,
    /// A clause that describes what mfsctl does without the feature, or what the cluster then
    /// lacks: `the standby …`.
    pub without: &'static str,
}

/// Defines one constant per capability, and the list `ALL`.
macro_rules! capabilities {
    ($($name:ident: $program:ident $major:literal . $minor:literal . $patch:literal, $can:literal, $without:literal;)*) => {
        $(
            #[doc = concat!("It can ", $can, ".")]
            pub const $name: Capability = Capability {
                can: $can,
                program: ExternalProgram::$program,
                since: ReleaseVersion::new($major, $minor, $patch),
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
        "a power cut of the active master may lose the last acknowledged changes, up to half a \
         minute, unless group commit is active";
    AUTH_CODE_CHECK: Master 3 . 0 . 65,
        "refuse chunkservers without the AUTH_CODE",
        "any machine that reaches the master can join as a chunkserver";
    REPLICAS_APART: Master 3 . 0 . 104,
        "keep the replicas of a chunk on different machines (CHUNKS_UNIQUE_MODE)",
        "all replicas of a chunk may be on the chunkservers of one machine";
    RESTORE_COMMAND: Master 3 . 0 . 116,
        "build metadata without serving it (`mfsmaster restore`)",
        "restores use `mfsmaster -a` instead and stop it before it serves";
    EXPORTS_RELOAD: Master 3 . 0 . 99,
        "reload changed exports in one pass, whichever clients have reconnected",
        "mfsmaster reloads the exports twice, first without the trash exports";
    SNAPSHOT_MARKS: Master 3 . 0 . 103,
        "distinguish files that were added to a snapshot from its original files",
        "a snapshot that was changed cannot be removed";
    SNAPSHOT_TIMES: Master 3 . 0 . 117,
        "give a snapshot the timestamps of its original",
        "a snapshot gets the time of its creation, which `snapshot list` shows";
    // Earlier versions read past the end of the file's chunk table (mfsmaster/filesystem.c,
    // `fsnodes_append_slice_of_chunks`).
    APPEND_UNWRITTEN: Master 3 . 0 . 112,
        "append a file that ends in a hole without crashing",
        "such a file is refused by `append-chunks`";
    RACK_NAMES: Master 3 . 0 . 104,
        "read names of racks in mfstopology.cfg",
        "the entries of `topology` with a name are ignored";
    IP_MAP_FROM_START: Master 4 . 57 . 6,
        "apply mfsipmap.cfg when it starts",
        "the HA agent reloads mfsmaster after each start";
    SYNC_FROM_START: Chunkserver 3 . 0 . 98,
        "read HDD_FSYNC_BEFORE_CLOSE when it starts",
        "a chunkserver reloads its settings after each start";
    RELOAD_KEEPS_CHUNKS: Chunkserver 3 . 0 . 104,
        "reload its settings without deleting the chunks of a disk whose size has changed",
        "such a chunkserver is not reloaded until it has been restarted";
    INVALID_DISKS: Chunkserver 3 . 0 . 109,
        "start without one of its disks (ALLOW_STARTING_WITH_INVALID_DISKS)",
        "a chunkserver with a dead disk does not start until `mfsctl doctor --fix` removes the \
         disk from mfshdd.cfg";
    RELOAD_KEEPS_CONNECTION: Chunkserver 3 . 0 . 113,
        "reload its settings without disconnecting from the master",
        "new settings are applied to one chunkserver at a time";
    RELATIVE_DISK_LIMITS: Chunkserver 4 . 36 . 3,
        "read a disk's limit in percent, or with `=`",
        "such a limit is refused";
    NETDEV_OPTION: Client 3 . 0 . 104,
        "read the mount option _netdev",
        "mounts of form nfs get a line of the classic form";
    IMMEDIATE_ERRORS: Client 3 . 0 . 110,
        "report a full cluster or a lost chunk at once (mfserroronnospace)",
        "a mount waits for a quarter of an hour instead of for ever, and then drops its writes";
    NOFAIL_OPTION: MountFuse 3 . 2 . 2,
        "read the mount option nofail",
        "nofail is omitted from the mount options";
    COMMAND_TIMEOUTS: DrbdUtils 8 . 9 . 2,
        "read the timeouts of its commands (cmd-timeout-long)",
        "the settings are omitted, and drbdadm uses its built-in timeouts";
    DOWN_TIMER: Keepalived 2 . 2 . 3,
        "wait for more than three missed adverts (down_timer_adverts)",
        "a longer `ha.tolerated_silence` lengthens the advert interval, and a failover begins up \
         to twice as late";
    TRACK_FILE: Keepalived 2 . 1 . 0,
        "track the content of a file (track_file)",
        "keepalived runs a small program every second instead";
    LOOPBACK_ADDRESS: Keepalived 2 . 0 . 0,
        "hold an address on the loopback interface",
        "the address that marks the elected master, 127.77.0.x, is on the network interface";
    SHORT_ADVERTS: Keepalived 1 . 3 . 0,
        "send adverts more often than once a second",
        "adverts come every second, and a dead master is noticed later";
    STOPS_CHILD_PROCESSES: Keepalived 1 . 3 . 3,
        "stop all of its processes when the main one is killed",
        "systemd stops the remaining processes";
}

impl ExternalProgram {
    /// Returns the names of the package whose version decides the program's capabilities.
    fn package_names(self) -> &'static [&'static str] {
        match self {
            Self::Master => &["moosefs-master"],
            Self::Metalogger => &["moosefs-metalogger"],
            Self::Chunkserver => &["moosefs-chunkserver"],
            Self::Client => &["moosefs-client"],
            Self::Keepalived => &["keepalived"],
            Self::DrbdUtils => &["drbd-utils", "drbd84-utils", "drbd90-utils", "drbd9x-utils"],
            Self::MountFuse => &["fuse"],
        }
    }

    /// Returns the product name that messages use.
    pub fn display_name(self) -> &'static str {
        match self {
            Self::Master | Self::Metalogger | Self::Chunkserver | Self::Client => "MooseFS",
            Self::Keepalived => "keepalived",
            Self::DrbdUtils => "drbd-utils",
            Self::MountFuse => "mount.fuse",
        }
    }

    /// Returns the version that the distribution would install, or `None` if every version on offer
    /// today has all capabilities.
    fn distribution_version(self, system: &SystemFacts) -> Option<ReleaseVersion> {
        match self {
            Self::Keepalived => system.os.distribution().old_keepalived,
            Self::MountFuse => system.os.distribution().old_mount_fuse,
            Self::Master
            | Self::Metalogger
            | Self::Chunkserver
            | Self::Client
            | Self::DrbdUtils => None,
        }
    }
}

impl Capability {
    /// Returns whether `version` has this capability.
    pub fn is_supported_by(&self, version: ReleaseVersion) -> bool {
        version >= self.since
    }

    /// Returns a printable record that `version` lacks this capability, or `None` if it has it.
    pub fn missing_in(&'static self, version: ReleaseVersion) -> Option<MissingCapability> {
        (!self.is_supported_by(version)).then_some(MissingCapability { capability: self, version })
    }
}

/// A capability that a certain version lacks. It is displayed as
/// `MooseFS 3.0.97 cannot …; 3.0.104 can`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingCapability {
    pub capability: &'static Capability,
    pub version: ReleaseVersion,
}

impl fmt::Display for MissingCapability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Capability { can, program, since, .. } = self.capability;
        write!(f, "{} {} cannot {can}; {since} can", program.display_name(), self.version)
    }
}

impl HostFacts {
    /// Returns the installed version of `program` on this node, or else the version that its
    /// distribution would install, if known.
    pub fn version_of(&self, program: ExternalProgram) -> Option<ReleaseVersion> {
        let installed = program.package_names().iter().find_map(|name| self.packages.version(name));
        installed
            .and_then(parse_package_version)
            .or_else(|| program.distribution_version(&self.system))
    }

    /// Returns a printable record if this node's version lacks `capability`. Returns `None` if it
    /// has it or if the version is unknown.
    pub fn missing_capability(&self, capability: &'static Capability) -> Option<MissingCapability> {
        capability.missing_in(self.version_of(capability.program)?)
    }

    /// Returns whether this node's version has `capability`. A program of unknown version is
    /// assumed to have it.
    pub fn has_capability(&self, capability: &'static Capability) -> bool {
        self.missing_capability(capability).is_none()
    }

    /// Returns whether this node's keepalived sends VRRP 3 adverts with wrong checksums. The peer
    /// drops such adverts, so both masters are elected. Versions 2.2.0 to 2.2.7 do this when built
    /// with GCC's `-flto`, which Ubuntu and Enterprise Linux 9 use and Debian does not.
    pub fn sends_bad_vrrp_checksums(&self) -> bool {
        let affected = ReleaseVersion::new(2, 2, 0)..ReleaseVersion::new(2, 2, 8);
        self.system.os.distribution().builds_keepalived_with_lto
            && self
                .version_of(ExternalProgram::Keepalived)
                .is_some_and(|version| affected.contains(&version))
    }
}

/// Returns the mfsctl command line that upgrades MooseFS to releases with all capabilities. Without
/// `--to-version`, an upgrade stays within the inventory's version line.
pub fn upgrade_command(line: VersionLine) -> &'static str {
    if line == VersionLine::V2 {
        "mfsctl upgrade all --to-version 3.0"
    } else {
        "mfsctl upgrade all"
    }
}

/// Returns whether this DRBD version loses its activity log in a resize and writes a new one only
/// later. A Primary that loses power in between cannot attach its disk again (see the ChangeLog of
/// 9.2.15).
pub fn drbd_resize_loses_activity_log(version: &str) -> bool {
    is_in_version_ranges(
        version,
        &[
            ReleaseVersion::new(9, 1, 19)..ReleaseVersion::new(9, 2, 0),
            ReleaseVersion::new(9, 2, 8)..ReleaseVersion::new(9, 2, 15),
        ],
    )
}

/// Returns whether, in this DRBD version, a resize and a write on the Primary can deadlock (see the
/// ChangeLog of 9.2.19). Before 9.2.16 such a wait ended after ten seconds (`drbd_md_get_buffer`).
pub fn drbd_resize_may_deadlock(version: &str) -> bool {
    is_in_version_ranges(
        version,
        &[
            ReleaseVersion::new(9, 2, 16)..ReleaseVersion::new(9, 2, 19),
            ReleaseVersion::new(9, 3, 0)..ReleaseVersion::new(9, 3, 3),
        ],
    )
}

/// Returns whether `package_version` can be parsed and lies in one of the ranges.
fn is_in_version_ranges(package_version: &str, releases: &[Range<ReleaseVersion>]) -> bool {
    parse_package_version(package_version)
        .is_some_and(|version| releases.iter().any(|range| range.contains(&version)))
}

/// Returns whether changelogs grow without limit under this mfsmaster version. Until 4.57.0 a
/// master starts a new changelog only when it stops, and until 4.57.4 it does not instruct
/// metaloggers to do so (metadata.c, `meta_store_task`). No source is available for 4.x releases
/// before 4.56.5.
pub fn master_never_rotates_changelogs(version: ReleaseVersion) -> bool {
    (ReleaseVersion::new(4, 56, 5)..ReleaseVersion::new(4, 57, 5)).contains(&version)
}

/// Returns whether this mfschunkserver version tests chunks for corruption only if
/// `HDD_MIN_TEST_INTERVAL` is 0. Before 4.59.2 it mistakes the start of a test for the chunk's last
/// test (mfschunkserver/hddspacemgr.c, `hdd_int_chunk_testmove` and `hdd_int_test`). No source is
/// available for 4.x releases before 4.56.5.
pub fn chunkserver_never_tests_chunks(version: ReleaseVersion) -> bool {
    (ReleaseVersion::new(4, 56, 5)..ReleaseVersion::new(4, 59, 2)).contains(&version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::system::OsRelease;

    /// Returns the facts of a node with this distribution and, unless `installed` is empty, that
    /// version of `package`.
    fn facts_with_package(os: &str, version: &str, package: &str, installed: &str) -> HostFacts {
        let mut facts = HostFacts::default();
        facts.system.os =
            OsRelease { id: os.into(), version: version.into(), ..OsRelease::default() };
        if !installed.is_empty() {
            facts.packages.installed.insert(package.into(), installed.into());
        }
        facts
    }

    #[test]
    fn the_installed_version_decides() {
        let old = facts_with_package("centos", "7", "moosefs-master", "3.0.97-1.rhsystemd");
        let lack = old.missing_capability(&SYNCED_CHANGES).unwrap();
        assert!(lack.to_string().starts_with("MooseFS 3.0.97 cannot flush every change"), "{lack}");
        assert!(lack.to_string().ends_with("; 3.0.104 can"), "{lack}");
        assert!(
            facts_with_package("debian", "12", "moosefs-master", "3.0.104-1")
                .has_capability(&SYNCED_CHANGES)
        );
        assert!(
            facts_with_package("debian", "12", "moosefs-master", "1:4.59.2-1+b1")
                .has_capability(&RESTORE_COMMAND)
        );
        assert!(old.has_capability(&INVALID_DISKS), "no chunkserver is installed there");
    }

    #[test]
    fn before_the_installation_the_distribution_decides() {
        assert!(!facts_with_package("centos", "7", "", "").has_capability(&TRACK_FILE));
        assert!(
            facts_with_package("rocky", "9.3", "", "").has_capability(&TRACK_FILE)
                && facts_with_package("debian", "12", "", "").has_capability(&TRACK_FILE)
        );
        assert!(
            !facts_with_package("debian", "12", "keepalived", "1:1.3.5-1")
                .has_capability(&TRACK_FILE)
        );

        let focal = facts_with_package("ubuntu", "20.04", "", "");
        assert!(
            !focal.has_capability(&TRACK_FILE)
                && focal.has_capability(&LOOPBACK_ADDRESS)
                && facts_with_package("ubuntu", "22.04", "", "").has_capability(&TRACK_FILE)
        );

        let bionic = facts_with_package("ubuntu", "18.04", "", "");
        let buster = facts_with_package("debian", "10", "", "");
        assert!(
            !bionic.has_capability(&TRACK_FILE)
                && !bionic.has_capability(&LOOPBACK_ADDRESS)
                && !buster.has_capability(&TRACK_FILE)
                && buster.has_capability(&LOOPBACK_ADDRESS)
        );

        for (os, version, can) in [
            ("rhel", "9.3", false),
            ("debian", "11", false),
            ("debian", "12", true),
            ("ubuntu", "20.04", true),
        ] {
            assert_eq!(
                facts_with_package(os, version, "", "").has_capability(&NOFAIL_OPTION),
                can,
                "{os} {version}"
            );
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
            assert_eq!(
                facts_with_package(os, version, "keepalived", installed).sends_bad_vrrp_checksums(),
                wrong,
                "{os} {version} {installed}"
            );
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
        let of = |all: [&str; 4], fault: fn(ReleaseVersion) -> bool| {
            all.map(|text| fault(parse_package_version(text).unwrap()))
        };
        assert_eq!(
            of(["3.0.118", "4.56.5", "4.57.4", "4.57.5"], master_never_rotates_changelogs),
            [false, true, true, false]
        );
        assert_eq!(
            of(["3.0.118", "4.56.5", "4.59.1", "4.59.2"], chunkserver_never_tests_chunks),
            [false, true, true, false]
        );
    }

    #[test]
    fn releases_of_drbd_that_fail_in_a_resize() {
        let of = |all: [&'static str; 9], fault: fn(&str) -> bool| {
            all.into_iter().filter(|version| fault(version)).collect::<Vec<_>>()
        };
        let all =
            ["8.4.11", "9.1.18", "9.1.19", "9.1.23", "9.2.7", "9.2.8", "9.2.14", "9.2.15", "9.3.0"];
        assert_eq!(
            of(all, drbd_resize_loses_activity_log),
            ["9.1.19", "9.1.23", "9.2.8", "9.2.14"]
        );

        let all =
            ["8.4.11", "9.1.23", "9.2.15", "9.2.16", "9.2.18", "9.2.19", "9.3.0", "9.3.2", "9.3.3"];
        assert_eq!(of(all, drbd_resize_may_deadlock), ["9.2.16", "9.2.18", "9.3.0", "9.3.2"]);
        assert!(
            !drbd_resize_loses_activity_log("9.2.19") && !drbd_resize_may_deadlock("9.2.19"),
            "the release that is advised"
        );
    }
}
