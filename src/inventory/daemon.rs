//! The settings of MooseFS's daemons: which each knows, and which mfsctl writes itself.
//!
//! The daemons ignore unknown keys without a word, so a typing error would change nothing and
//! nobody would see it. A name is in the lists if any release of the line reads it: some were renamed on the way.

use std::collections::BTreeSet;

use super::rule::{self, Fault};
use super::suggest::distance;
use super::version_line::VersionLine;

/// A daemon with a `.cfg` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Daemon {
    Master,
    Metalogger,
    Chunkserver,
}

/// Keys of the process itself, the same for all daemons; read once at start.
pub const RUNTIME: &str = "WORKING_USER WORKING_GROUP SYSLOG_IDENT LOCK_MEMORY LIMIT_GLIBC_MALLOC_ARENAS DISABLE_OOM_KILLER \
    NICE_LEVEL FILE_UMASK DATA_PATH";
const MASTER: &str = "EXPORTS_FILENAME TOPOLOGY_FILENAME BACK_LOGS METADATA_SAVE_FREQ BACK_META_KEEP_PREVIOUS \
    CHANGELOG_PRESERVE_SECONDS CHANGELOG_SAVE_MODE MISSING_LOG_CAPACITY MATOML_LISTEN_HOST MATOML_LISTEN_PORT \
    MATOCS_LISTEN_HOST MATOCS_LISTEN_PORT MATOCS_TIMEOUT AUTH_CODE REMAP_BITS REMAP_SOURCE_IP_CLASS \
    REMAP_DESTINATION_IP_CLASS REPLICATIONS_DELAY_INIT REPLICATIONS_RESPECT_TOPOLOGY CREATIONS_RESPECT_TOPOLOGY \
    CHUNKS_UNIQUE_MODE CHUNKS_LOOP_MAX_CPS CHUNKS_LOOP_MIN_TIME CHUNKS_LOOP_TIME CHUNKS_SOFT_DEL_LIMIT CHUNKS_HARD_DEL_LIMIT \
    CHUNKS_WRITE_REP_LIMIT CHUNKS_READ_REP_LIMIT CS_HEAVY_LOAD_THRESHOLD CS_HEAVY_LOAD_RATIO_THRESHOLD \
    CS_HEAVY_LOAD_GRACE_PERIOD ACCEPTABLE_PERCENTAGE_DIFFERENCE ACCEPTABLE_DIFFERENCE PRIORITY_QUEUES_LENGTH \
    CS_MAINTENANCE_MODE_TIMEOUT CS_TEMP_MAINTENANCE_MODE_TIMEOUT CS_DAYS_TO_REMOVE_UNUSED MATOCL_LISTEN_HOST \
    MATOCL_LISTEN_PORT MATOCU_LISTEN_HOST MATOCU_LISTEN_PORT SESSION_SUSTAIN_TIME QUOTA_DEFAULT_GRACE_PERIOD QUOTA_TIME_LIMIT \
    ATIME_MODE RESERVE_SPACE MAX_ALLOWED_HARD_LINKS INODE_REUSE_DELAY REPLICATIONS_DELAY_DISCONNECT";
const MASTER_4: &str = "LONG_CALL_TRIGGER_MS DEBUG_LOOP_SLEEP_MS SYSLOG_MIN_LEVEL SYSLOG_ELEVATE_TO MULTILAN_IPMAP_FILENAME \
    CHANGELOG_PRESERVE_MB DEFAULT_EC_DATA_PARTS KEEP_EMPTY_FILES_IN_TRASH JOBS_TIMER_MILLISECONDS JOBS_TIMER_MILISECONDS MAX_FAILS_PER_CLASS \
    FAIL_CLASS_COUNTER_RESET_CALLS MAX_REBALANCE_FAILS FAIL_REBALANCE_COUNTER_RESET_CALLS CHUNK_PROTECTION_SECONDS \
    EXTRA_DEBUG_INFO FLOCK_MODE METADATA_SAVE_OFFSET MATOML_TIMEOUT MATOML_FORCE_TIMEOUT MATOCS_CHUNK_SERVER_CHECK_MODE \
    MATOCS_FORCE_TIMEOUT INSTANCE_NAME RESTRICT_INCOMPATIBLE_CLIENT_VERSIONS MATOCL_TIMEOUT MATOCL_FORCE_TIMEOUT MULTILAN_BITS MULTILAN_CLASSES";
const CHUNKSERVER_4: &str = "CAN_USE_MMAP WORKERS_HLOAD_HIMARK WORKERS_HLOAD_LOMARK";
/// The name of `LIMIT_GLIBC_MALLOC_ARENAS` in releases 2.
const RUNTIME_2: &str = "CHANGE_GLIBC_MALLOC_ARENAS";
const METALOGGER: &str = "BACK_LOGS BACK_META_KEEP_PREVIOUS META_DOWNLOAD_FREQ MASTER_RECONNECTION_DELAY BIND_HOST \
    MASTER_HOST MASTER_PORT MASTER_TIMEOUT";
const CHUNKSERVER: &str = "HDD_CONF_FILENAME HDD_TEST_SPEED HDD_TEST_FREQ HDD_MIN_TEST_INTERVAL HDD_FADVISE_MIN_TIME \
    HDD_LEAVE_SPACE_DEFAULT HDD_REBALANCE_UTILIZATION HDD_HIGH_SPEED_REBALANCE_LIMIT HDD_ERROR_TOLERANCE_COUNT \
    HDD_ERROR_TOLERANCE_PERIOD HDD_FSYNC_BEFORE_CLOSE HDD_SPARSIFY_ON_WRITE HDD_RR_CHUNK_COUNT HDD_KEEP_DUPLICATES_HOURS \
    ALLOW_STARTING_WITH_INVALID_DISKS WORKERS_MAX WORKERS_MAX_IDLE LABELS BIND_HOST MASTER_HOST MASTER_PORT MASTER_TIMEOUT \
    MASTER_RECONNECTION_DELAY AUTH_CODE CHUNKS_PER_REGISTER_PACKET CSSERV_LISTEN_HOST CSSERV_LISTEN_PORT \
    WORKERS_QUEUE_LENGTH";

/// The labels that a chunkserver with this LABELS has, in their order (mfschunkserver/masterconn.c, `masterconn_parselabels`).
pub fn labels(value: &str) -> String {
    let letters: BTreeSet<char> = value.chars().filter(char::is_ascii_alphabetic).map(|c| c.to_ascii_uppercase()).collect();
    letters.into_iter().collect()
}

/// A setting that has a key of its own in the inventory: its name, and where to write it instead.
type Own = (&'static str, &'static str);

/// Those of every daemon.
const OWN: &[Own] = &[
    ("AUTH_CODE", "set moosefs.auth"),
    ("WORKING_USER", "mfsctl needs the packages' user mfs"),
    ("WORKING_GROUP", "mfsctl needs the packages' group mfs"),
    ("LOCK_FILE", "mfsctl needs the lock file in the data directory"),
];
const MASTER_OWN: &[Own] = &[
    ("DATA_PATH", "set masters.mount_point and moosefs.data_dir"),
    ("EXPORTS_FILENAME", "write `exports:`"),
    ("TOPOLOGY_FILENAME", "write `topology:`"),
];
const METALOGGER_OWN: &[Own] = &[("MASTER_HOST", "it is always the vip's name"), ("DATA_PATH", "mfsctl needs the packages' directory")];
const CHUNKSERVER_OWN: &[Own] = &[
    ("MASTER_HOST", "it is always the vip's name"),
    ("DATA_PATH", "mfsctl needs the packages' directory"),
    ("HDD_CONF_FILENAME", "write `disks:`"),
];

impl Daemon {
    /// Its name, the keys that it has in every line, and those that mfsctl writes itself.
    fn parts(self) -> (&'static str, &'static str, &'static [Own]) {
        match self {
            Self::Master => ("mfsmaster", MASTER, MASTER_OWN),
            Self::Metalogger => ("mfsmetalogger", METALOGGER, METALOGGER_OWN),
            Self::Chunkserver => ("mfschunkserver", CHUNKSERVER, CHUNKSERVER_OWN),
        }
    }

    pub fn program(self) -> &'static str {
        self.parts().0
    }

    /// Keys the daemon of a version line is known to have.
    pub fn keys(self, version: VersionLine) -> impl Iterator<Item = &'static str> {
        let newer = match (self, version) {
            (_, VersionLine::V2) => RUNTIME_2,
            (Self::Master, VersionLine::V4) => MASTER_4,
            (Self::Chunkserver, VersionLine::V4) => CHUNKSERVER_4,
            _ => "",
        };
        [RUNTIME, self.parts().1, newer].into_iter().flat_map(str::split_whitespace)
    }

    /// Where a setting that mfsctl writes itself is set instead.
    pub fn instead(self, key: &str) -> Option<&'static str> {
        OWN.iter().chain(self.parts().2).find(|(name, _)| *name == key).map(|(_, instead)| *instead)
    }

    /// What to write instead of a value with which mfsmaster does not start. One that runs only ignores it when it reads its settings
    /// again, so nobody notices before the next takeover (mfsmaster/chunks.c, `chunk_strinit` and `chunk_reload`).
    pub fn keeps_from_starting(version: VersionLine, key: &str, value: &str) -> Option<&'static str> {
        match key {
            // Of a word it reads 0.
            "CHUNKS_SOFT_DEL_LIMIT" | "CHUNKS_HARD_DEL_LIMIT" => {
                let is_zero = value.bytes().all(|b| b == b'0') || value.starts_with(|c: char| c.is_ascii_alphabetic());
                is_zero.then_some("write 1 or more")
            }
            "CHUNKS_WRITE_REP_LIMIT" | "CHUNKS_READ_REP_LIMIT" => {
                let parts: Vec<&str> = value.split(',').map(str::trim).collect();
                let fits = matches!(parts.len(), 1 | 4) || (parts.len() == 5 && version == VersionLine::V4);
                // Nothing between or behind commas is 0.
                let are_numbers = parts.iter().all(|part| part.is_empty() || part.parse::<f64>().is_ok());
                (!fits || !are_numbers).then_some("write one number, or four: 2,1,1,4")
            }
            _ => None,
        }
    }

    /// Refuses a setting the daemon would ignore, one set elsewhere, and a value its parser cannot read.
    ///
    /// For 3.0 every unknown key is refused. The lists for 2.0 and 4.x are not complete, so there only a
    /// key that looks like a slip of a known one is.
    ///
    /// # Errors
    /// Names the key and the nearest known one.
    pub fn check(self, version: VersionLine, key: &str, value: &str) -> Result<(), Fault> {
        let program = self.program();
        let fault = |found: String, fix: String| Err(Fault { found: format!("{program}.cfg: {found}"), fix });
        if let Some(instead) = self.instead(key) {
            return fault(format!("{key} cannot be set here"), format!("remove it there: {instead}"));
        }
        if rule::setting_value(value).is_err() || value.chars().any(char::is_control) {
            return fault(
                format!("the value of {key} is empty, or has control characters, `#`, or spaces at the beginning or end"),
                "write it on one line, without these characters: MooseFS would cut such values".to_owned(),
            );
        }
        // The whole value is one name, or one port (`tcpresolve` in mfscommon/sockets.c).
        if self == Self::Master && key.contains("_LISTEN_") && value.contains([',', ';', ' ']) {
            let fix = "write one; without the setting it listens on all addresses";
            return fault(format!("{program} does not start with a list in {key}: {value}"), fix.to_owned());
        }
        if self.keys(version).any(|known| known == key) {
            return Ok(());
        }
        // Settings have long names: `closest` allows three edits, and METADATA_SAVE_FREQUENCY has five.
        let upper = key.to_ascii_uppercase();
        let near = self.keys(version).map(|known| (distance(&upper, known), known)).min();
        let near = near.filter(|(distance, _)| *distance <= 1 + key.len() / 5).map(|(_, known)| known);
        if version != VersionLine::V3 && near.is_none() {
            return Ok(());
        }
        let fix = match near {
            Some(known) => format!("did you mean {known}?"),
            None => format!("remove it; the keys are listed in `man {program}.cfg`"),
        };
        fault(format!("{program} {} does not know the key {key} and would ignore it", version.word()), fix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_is_named_with_what_was_meant() {
        let fault = Daemon::Master.check(VersionLine::V3, "BACK_LOG", "3").unwrap_err();
        assert_eq!(fault.found, "mfsmaster.cfg: mfsmaster 3.0 does not know the key BACK_LOG and would ignore it");
        assert_eq!(fault.fix, "did you mean BACK_LOGS?");
        let fault = Daemon::Metalogger.check(VersionLine::V3, "ATIME_MODE", "2").unwrap_err();
        assert!(fault.fix.contains("man mfsmetalogger.cfg"), "{fault:?}");
    }

    #[test]
    fn lists_that_are_not_complete_refuse_slips_only() {
        assert!(Daemon::Chunkserver.check(VersionLine::V4, "SOMETHING_OF_VERSION_FOUR", "1").is_ok());
        assert!(Daemon::Chunkserver.check(VersionLine::V4, "LABEL", "A").is_err());
        for version in [VersionLine::V2, VersionLine::V4] {
            let fault = Daemon::Master.check(version, "METADATA_SAVE_FREQUENCY", "1").unwrap_err();
            assert_eq!(fault.fix, "did you mean METADATA_SAVE_FREQ?");
        }
        // MooseFS spells it with one L up to 4.58.1.
        for key in ["DEFAULT_EC_DATA_PARTS", "JOBS_TIMER_MILISECONDS", "JOBS_TIMER_MILLISECONDS"] {
            assert!(Daemon::Master.check(VersionLine::V4, key, "8").is_ok(), "{key}");
        }
        assert!(Daemon::Master.check(VersionLine::V3, "DEFAULT_EC_DATA_PARTS", "8").is_err());
    }

    #[test]
    fn values_that_keep_a_master_from_starting_are_known() {
        let starts = |version, key: &str, value: &str| Daemon::keeps_from_starting(version, key, value).is_none();
        for (value, three, four) in [
            ("2", true, true),
            ("0.5, 1,1,4", true, true),
            ("2,1,1,4,4", false, true),
            ("2,1,1,4,", false, true),
            ("2,1", false, false),
            ("2,1,x,4", false, false),
        ] {
            let both = [VersionLine::V3, VersionLine::V4].map(|version| starts(version, "CHUNKS_WRITE_REP_LIMIT", value));
            assert_eq!(both, [three, four], "{value}");
        }
        for (value, does) in [("1", true), ("10", true), ("0", false), ("none", false)] {
            assert_eq!(starts(VersionLine::V3, "CHUNKS_SOFT_DEL_LIMIT", value), does, "{value}");
        }
        assert!(starts(VersionLine::V3, "ATIME_MODE", "0"));
    }

    #[test]
    fn keys_set_elsewhere_and_broken_values_are_refused() {
        let fault = Daemon::Master.check(VersionLine::V3, "DATA_PATH", "/x").unwrap_err();
        assert!(fault.fix.contains("mount_point"), "{fault:?}");
        assert!(Daemon::Master.check(VersionLine::V3, "ATIME_MODE", "2\nAUTH_CODE = x").is_err());
        assert!(Daemon::Master.check(VersionLine::V3, "ATIME_MODE", "2 ").is_err());
        let list = |key: &str, value: &str| Daemon::Master.check(VersionLine::V4, key, value).map_err(|fault| fault.found);
        assert!(
            list("MATOCL_LISTEN_HOST", "10.0.0.47,10.0.0.48").unwrap_err().contains("a list in MATOCL_LISTEN_HOST: 10.0.0.47,10.0.0.48")
        );
        assert!(list("MATOCL_LISTEN_PORT", "9421,9431").is_err() && list("MATOCL_LISTEN_HOST", "10.0.0.47").is_ok());
    }
}
