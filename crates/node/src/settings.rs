//! Parses `/etc/mfs-ha.conf`, a file of shell assignments that mfsctl writes. The entry point is
//! [`HaSettings::parse`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use failover_core::FailoverTimeouts;
use node_files::high_availability::{
    GROUP_COMMIT_LIBRARY, HA_PROGRAM, HA_RUN_DIR, HA_SCRIPT, HA_VAR_DIR,
};
use node_files::{Place, StateFile, alerts, ha};

/// The directories, in addition to its account's home, where mfsmaster leaves metadata that it
/// cannot save in its own (mfsmaster/metadata.c, `meta_emergency_locations`).
pub const EMERGENCY_DIRECTORIES: &str =
    "/ /tmp /var /usr /usr/share /usr/local /usr/local/var /usr/local/share";

/// Whether the standby keeps the metadata in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WarmStandbyMode {
    /// Only if loading them is slow.
    Auto,
    Yes,
    No,
}

/// The settings of `mfs-ha`: what it has to know about this node and its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HaSettings {
    pub node: String,
    pub peer: String,
    pub resource: String,
    pub device: String,
    pub minor: String,
    pub mount_point: String,
    /// mfsmaster's data directory on the volume.
    pub data_path: PathBuf,
    pub master_bin: String,
    pub master_cfg: PathBuf,
    pub metalogger_cfg: PathBuf,
    /// The size of the reserve on the volume. With `None` it follows from the volume's size.
    pub reserve_mib: Option<u64>,
    pub master_unit: String,
    pub vip: String,
    pub vip_prefix: String,
    /// The next virtual IP with its prefix, while the virtual IP is being changed.
    pub next_vip: Option<String>,
    /// The script that runs when this node gains or loses the virtual IP.
    pub vip_command: Option<PathBuf>,
    /// The seconds that one run of that script may take.
    pub vip_command_timeout: u64,
    /// The port on which the peer's DRBD listens. Only older releases use it.
    pub drbd_port: Option<u16>,
    /// The time allowed for a promotion. This and the next five settings are in seconds.
    pub promote_timeout: u64,
    pub stop_timeout: u64,
    pub fence_timeout: u64,
    pub witness_timeout: u64,
    pub loading_timeout: u64,
    pub settle_time: u64,
    /// The standby claims the votes this many hundredths of a second later than the active node.
    pub fence_handicap_centis: u64,
    /// Whether a Primary still waits for a quorum after `fence_timeout`. The settings of older
    /// releases lack the key, and do not allow it.
    pub waits_for_quorum: bool,
    /// How long DRBD and keepalived are configured to tolerate a silent peer.
    pub tolerated_silence_ms: u64,
    pub self_fence: bool,
    /// The seconds for which the node's health stays valid without a renewal by the agent.
    pub lease_time: u64,
    /// The watchdog device that is armed while this node is Primary.
    pub watchdog_device: Option<PathBuf>,
    pub warm_standby: WarmStandbyMode,
    /// Whether mfsmaster may use group commit. The settings of older releases lack the key, and do
    /// not allow it.
    pub group_commit: bool,
    /// Whether a change may be acknowledged from the standby's memory.
    pub memory_commit: bool,
    /// Whether mfsmaster must reload its configuration as soon as it has started.
    pub reloads_after_start: bool,
    /// Where the library for group commit is installed.
    pub preload_library: PathBuf,
    /// The address that keepalived adds when it elects this node.
    pub election_address: String,
    pub address: String,
    pub peer_address: String,
    /// The interface for the virtual IP. With `None` it is the one that has the node's address.
    pub interface: Option<String>,
    pub master_port: u16,
    pub witnesses: Vec<String>,
    /// The previous witnesses, while the witnesses are being changed. An empty list is a valid
    /// list, and differs from `None`.
    pub earlier_witnesses: Option<Vec<String>>,
    /// Grows with every change of the witnesses.
    pub witness_epoch: u64,
    pub witness_port: u16,
    pub witness_secret: String,
    pub emergency_directories: Vec<PathBuf>,
    pub passwd: PathBuf,
    pub proc: PathBuf,
    pub sys: PathBuf,
    pub dpkg_log: PathBuf,
    /// The inbox of `mfs-alert`.
    pub alert_inbox: PathBuf,
    /// The inbox of `mfs-alert` on disk, for the alert of a node that is about to reboot.
    pub persistent_alert_inbox: PathBuf,
    /// The path of this program, with which mfsmaster's unit checks its metadata.
    pub program: PathBuf,
    /// The path of the script `mfs-ha`, which calls this program.
    pub wrapper: PathBuf,
    /// The directory for state that lasts until the next boot.
    pub run_dir: PathBuf,
    /// The directory for state that survives a reboot.
    pub var_dir: PathBuf,
}

impl HaSettings {
    /// Parses the text of the settings file. Optional settings that are missing or empty get their
    /// defaults.
    ///
    /// # Errors
    /// The name of a required setting that is missing, or of one that is not a valid number.
    pub fn parse(text: &str) -> Result<Self, String> {
        let values = parse_shell_assignments(text);
        let value_of = |name: &str| values.get(name).filter(|value| !value.is_empty()).cloned();
        let required = |name: &str| value_of(name).ok_or_else(|| format!("{name} is missing"));
        let value_or =
            |name: &str, default: &str| value_of(name).unwrap_or_else(|| default.to_owned());
        let port = |name: &str, default: &str| {
            value_or(name, default).parse().map_err(|_| format!("{name} is no port"))
        };
        let number = |name: &str, default: &str| {
            value_or(name, default).parse().map_err(|_| format!("{name} is no number"))
        };
        let list = |text: String| {
            text.split_whitespace()
                .filter(|value_of| *value_of != "none")
                .map(str::to_owned)
                .collect()
        };

        Ok(Self {
            node: required("NODE")?,
            peer: required("PEER")?,
            resource: value_or("RESOURCE", "mfs"),
            device: value_or("DEVICE", "/dev/drbd0"),
            minor: value_or("MINOR", "0"),
            mount_point: value_or("MOUNT_POINT", "/data/drbd"),
            data_path: value_or("DATA_PATH", "/data/drbd/mfs").into(),
            master_bin: value_or("MASTER_BIN", "/usr/sbin/mfsmaster"),
            master_cfg: value_or("MASTER_CFG", "/etc/mfs/mfsmaster.cfg").into(),
            metalogger_cfg: value_or("METALOGGER_CFG", "/etc/mfs/mfsmetalogger.cfg").into(),
            reserve_mib: value_of("RESERVE").and_then(|mib| mib.parse().ok()),
            emergency_directories: value_or("EMERGENCY_PLACES", EMERGENCY_DIRECTORIES)
                .split_whitespace()
                .map(PathBuf::from)
                .collect(),
            passwd: value_or("PASSWD", "/etc/passwd").into(),
            proc: value_or("PROC", "/proc").into(),
            sys: value_or("SYS", "/sys").into(),
            dpkg_log: value_or("DPKG_LOG", "/var/log/dpkg.log").into(),
            alert_inbox: value_or("ALERTS", alerts::INBOX).into(),
            persistent_alert_inbox: value_or("LAST_WORDS", alerts::PERSISTENT_INBOX).into(),
            program: value_or("PROGRAM", HA_PROGRAM).into(),
            wrapper: value_or("WRAPPER", HA_SCRIPT).into(),
            master_unit: value_or("MASTER_UNIT", "moosefs-master"),
            vip: required("VIP")?,
            vip_prefix: value_or("VIP_PREFIX", "32"),
            next_vip: value_of("NEXT_VIP"),
            vip_command: value_of("VIP_COMMAND").map(PathBuf::from),
            vip_command_timeout: number("VIP_COMMAND_WAIT", "30")?,
            drbd_port: value_of("DRBD_PORT").and_then(|port| port.parse().ok()),
            promote_timeout: number("PROMOTE_WAIT", "30")?,
            stop_timeout: number("STOP_WAIT", "45")?,
            fence_timeout: number("FENCE_WAIT", "10")?,
            witness_timeout: number("WITNESS_WAIT", "8")?,
            loading_timeout: number("LOADING_WAIT", "120")?,
            settle_time: number("SETTLE", "8")?,
            fence_handicap_centis: number("FENCE_HANDICAP_CENTIS", "50")?,
            waits_for_quorum: value_or("WAIT_FOR_QUORUM", "no") == "yes",
            tolerated_silence_ms: number("TOLERATED_SILENCE_MS", "1000")?,
            self_fence: value_or("SELF_FENCE", "yes") == "yes",
            lease_time: number("LEASE", "30")?,
            watchdog_device: value_of("WATCHDOG").map(PathBuf::from),
            warm_standby: match value_or("WARM_STANDBY", "auto").as_str() {
                "auto" => WarmStandbyMode::Auto,
                "yes" => WarmStandbyMode::Yes,
                // An unknown value must not keep the agent from starting.
                _ => WarmStandbyMode::No,
            },
            reloads_after_start: value_or("RELOAD_AFTER_START", "no") == "yes",
            group_commit: value_or("GROUP_COMMIT", "no") == "auto",
            memory_commit: value_or("DURABILITY", "disks") == "memory",
            preload_library: value_or("PRELOAD_LIBRARY", GROUP_COMMIT_LIBRARY).into(),
            election_address: value_or("ELECTED", ""),
            address: value_or("ADDRESS", ""),
            peer_address: value_or("PEER_ADDRESS", ""),
            interface: value_of("INTERFACE"),
            master_port: port("MASTER_PORT", "9421")?,
            witnesses: list(value_or("WITNESSES", "")),
            earlier_witnesses: value_of("EARLIER").map(list),
            witness_epoch: number("WITNESS_EPOCH", "0")?,
            witness_port: port("WITNESS_PORT", "9479")?,
            witness_secret: value_or("WITNESS_SECRET", ""),
            run_dir: value_or("RUN", HA_RUN_DIR).into(),
            var_dir: value_or("VAR", HA_VAR_DIR).into(),
        })
    }

    /// Returns the path of the HA agent's directory on the volume.
    pub fn agent_directory(&self) -> PathBuf {
        Path::new(&self.mount_point).join(ha::VOLUME_DIRECTORY_NAME)
    }

    /// Returns the path of a state file.
    pub fn path_of(&self, file: StateFile) -> PathBuf {
        match file.place {
            Place::Runtime => self.run_dir.join(file.name),
            Place::Persistent | Place::PersistentWithFallback => self.var_dir.join(file.name),
            Place::Volume => self.agent_directory().join(file.name),
        }
    }
}

/// Returns every `NAME=value` among the shell words of `text`. It understands comments, and quotes
/// as mfsctl writes them, such as `'it'\''s'`, also across several lines.
pub fn parse_shell_assignments(text: &str) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    let mut word = String::new();
    let mut open_quote = None;
    let mut characters = text.chars().chain(['\n']);
    while let Some(character) = characters.next() {
        match (character, open_quote) {
            (' ' | '\t' | '\n', None) => {
                values.extend(
                    word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())),
                );
                word.clear();
            }
            ('#', None) if word.is_empty() => drop(characters.find(|character| *character == '\n')),
            ('\'' | '"', None) => open_quote = Some(character),
            _ if open_quote == Some(character) => open_quote = None,
            ('\\', None | Some('"')) => word.extend(characters.next()),
            _ => word.push(character),
        }
    }
    values
}

/// Returns the configured times in milliseconds, as the failover core needs them.
pub fn core_timeouts(settings: &HaSettings) -> FailoverTimeouts {
    FailoverTimeouts {
        promote: settings.promote_timeout * 1000,
        stop: settings.stop_timeout * 1000,
        fence: settings.fence_timeout * 1000,
        waits_for_quorum: settings.waits_for_quorum,
        tolerated_silence: settings.tolerated_silence_ms,
        head_start: settings.fence_handicap_centis * 10,
        election: settings.settle_time * 1000,
        witness: settings.witness_timeout * 1000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_file_as_mfsctl_writes_it() {
        let text = "# Written by mfsctl\n\
                    NODE=m1\n\
                    PEER=m2\n\
                    VIP=10.0.0.9\n\
                    WITNESSES='10.0.0.3 10.0.0.4'\n\
                    EARLIER=none\n\
                    WITNESS_SECRET='it'\\''s $HOME'\n\
                    MASTER_PORT=9421\n\
                    INTERFACE=\n";

        let settings = HaSettings::parse(text).unwrap();
        assert_eq!(
            (settings.node.as_str(), settings.witness_secret.as_str()),
            ("m1", "it's $HOME")
        );
        assert_eq!((settings.witnesses.len(), settings.earlier_witnesses), (2, Some(Vec::new())));
        assert_eq!((settings.master_port, settings.witness_port), (9421, 9479));
    }

    #[test]
    fn parses_several_assignments_on_one_line() {
        let settings =
            HaSettings::parse("NODE=m1 PEER=m2 VIP=10.0.0.9 RUN='/a b' VAR=\"/c\"\nexport NODE\n")
                .unwrap();
        assert_eq!((settings.run_dir, settings.var_dir), ("/a b".into(), "/c".into()));
    }

    #[test]
    fn values_may_span_lines_and_comments_may_contain_quotes() {
        let values = parse_shell_assignments("# it's a comment\nA='one\n# two' B=#3 # C=4");
        assert_eq!(
            Vec::from_iter(values),
            [("A".to_owned(), "one\n# two".to_owned()), ("B".to_owned(), "#3".to_owned())]
        );
    }

    #[test]
    fn error_names_missing_or_invalid_setting() {
        assert_eq!(HaSettings::parse("NODE=m1\nPEER=m2\n").unwrap_err(), "VIP is missing");
        assert_eq!(
            HaSettings::parse("NODE=m1\nPEER=m2\nVIP=1.2.3.4\nMASTER_PORT=x\n").unwrap_err(),
            "MASTER_PORT is no port"
        );
    }

    /// mfsctl always writes `SETTLE` and `WAIT_FOR_QUORUM`.
    #[test]
    fn default_timeouts_are_those_of_the_simulator() {
        let settings =
            HaSettings::parse("NODE=m1 PEER=m2 VIP=10.0.0.9 SETTLE=6 WAIT_FOR_QUORUM=yes").unwrap();
        assert_eq!(core_timeouts(&settings), FailoverTimeouts::default());
    }
}
