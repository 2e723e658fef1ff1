//! `/etc/mfs-ha.conf`: assignments as a shell reads them, written by mfsctl.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use takeover::Times;

/// Where mfsmaster leaves metadata that it cannot store, beside its account's home (mfsmaster/metadata.c, `meta_emergency_locations`).
pub const EMERGENCY_PLACES: &str = "/ /tmp /var /usr /usr/share /usr/local /usr/local/var /usr/local/share";

/// The takeover's directory on the volume.
pub const NOTES: &str = ".mfs-ha";
/// In there: room that is given up when the volume is full.
pub const RESERVE: &str = "reserve";
/// In there: the changes at which mfsmaster has refused to start.
pub const UNREADABLE: &str = "unreadable";

/// What the takeover has to know of this node and its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub node: String,
    pub peer: String,
    pub resource: String,
    pub device: String,
    pub minor: String,
    pub mount_point: String,
    /// mfsmaster's directory on the volume, its program and its configuration.
    pub data_path: PathBuf,
    pub master_bin: String,
    pub master_cfg: PathBuf,
    pub metalogger_cfg: PathBuf,
    /// MiB kept in reserve on the volume.
    pub reserve: Option<u64>,
    pub master_unit: String,
    pub vip: String,
    pub vip_prefix: String,
    /// While the virtual address changes: the next one, with its prefix.
    pub next_vip: Option<String>,
    /// The peer's.
    pub drbd_port: Option<u16>,
    /// Seconds.
    pub promote_wait: u64,
    pub stop_wait: u64,
    pub fence_wait: u64,
    pub witness_wait: u64,
    pub loading_wait: u64,
    pub settle: u64,
    /// By so many hundredths of a second the standby asks for the votes later than the one that serves.
    pub fence_handicap_centis: u64,
    pub self_fence: bool,
    /// The address that keepalived adds where it elects this node.
    pub elected: String,
    pub address: String,
    pub peer_address: String,
    /// None: the one that has the node's address.
    pub interface: Option<String>,
    pub master_port: u16,
    pub witnesses: Vec<String>,
    /// While the witnesses change: those of before. Some without any is a list, too.
    pub earlier: Option<Vec<String>>,
    pub witness_port: u16,
    pub witness_secret: String,
    pub emergency_places: Vec<PathBuf>,
    pub passwd: PathBuf,
    pub proc: PathBuf,
    pub sys: PathBuf,
    pub dpkg_log: PathBuf,
    /// Where `mfs-alert` looks for news, and the same on the disk.
    pub alerts: PathBuf,
    pub last_words: PathBuf,
    /// This program, by which mfsmaster's unit checks its metadata.
    pub program: PathBuf,
    /// Until the next boot, and for good.
    pub run: PathBuf,
    pub var: PathBuf,
}

impl Settings {
    /// # Errors
    /// The name of a setting that is missing, or is no number.
    pub fn parse(text: &str) -> Result<Self, String> {
        let values = assignments(text);
        let word = |name: &str| values.get(name).filter(|value| !value.is_empty()).cloned();
        let given = |name: &str| word(name).ok_or_else(|| format!("{name} is missing"));
        let or = |name: &str, usual: &str| word(name).unwrap_or_else(|| usual.to_owned());
        let port = |name: &str, usual: &str| or(name, usual).parse().map_err(|_| format!("{name} is no port"));
        let number = |name: &str, usual: &str| or(name, usual).parse().map_err(|_| format!("{name} is no number"));
        let list = |text: String| text.split_whitespace().filter(|word| *word != "none").map(str::to_owned).collect();
        Ok(Self {
            node: given("NODE")?,
            peer: given("PEER")?,
            resource: or("RESOURCE", "mfs"),
            device: or("DEVICE", "/dev/drbd0"),
            minor: or("MINOR", "0"),
            mount_point: or("MOUNT_POINT", "/data/drbd"),
            data_path: or("DATA_PATH", "/data/drbd/mfs").into(),
            master_bin: or("MASTER_BIN", "/usr/sbin/mfsmaster"),
            master_cfg: or("MASTER_CFG", "/etc/mfs/mfsmaster.cfg").into(),
            metalogger_cfg: or("METALOGGER_CFG", "/etc/mfs/mfsmetalogger.cfg").into(),
            reserve: word("RESERVE").and_then(|mib| mib.parse().ok()),
            emergency_places: or("EMERGENCY_PLACES", EMERGENCY_PLACES).split_whitespace().map(PathBuf::from).collect(),
            passwd: or("PASSWD", "/etc/passwd").into(),
            proc: or("PROC", "/proc").into(),
            sys: or("SYS", "/sys").into(),
            dpkg_log: or("DPKG_LOG", "/var/log/dpkg.log").into(),
            alerts: or("ALERTS", "/run/mfs-alert/in").into(),
            last_words: or("LAST_WORDS", "/var/lib/mfs-alert/in").into(),
            program: or("PROGRAM", "/usr/local/lib/mfs-ha/program").into(),
            master_unit: or("MASTER_UNIT", "moosefs-master"),
            vip: given("VIP")?,
            vip_prefix: or("VIP_PREFIX", "32"),
            next_vip: word("NEXT_VIP"),
            drbd_port: word("DRBD_PORT").and_then(|port| port.parse().ok()),
            promote_wait: number("PROMOTE_WAIT", "30")?,
            stop_wait: number("STOP_WAIT", "45")?,
            fence_wait: number("FENCE_WAIT", "10")?,
            witness_wait: number("WITNESS_WAIT", "8")?,
            loading_wait: number("LOADING_WAIT", "120")?,
            settle: number("SETTLE", "8")?,
            fence_handicap_centis: number("FENCE_HANDICAP_CENTIS", "50")?,
            self_fence: or("SELF_FENCE", "yes") == "yes",
            elected: or("ELECTED", ""),
            address: or("ADDRESS", ""),
            peer_address: or("PEER_ADDRESS", ""),
            interface: word("INTERFACE"),
            master_port: port("MASTER_PORT", "9421")?,
            witnesses: list(or("WITNESSES", "")),
            earlier: word("EARLIER").map(list),
            witness_port: port("WITNESS_PORT", "9479")?,
            witness_secret: or("WITNESS_SECRET", ""),
            run: or("RUN", "/run/mfs-ha").into(),
            var: or("VAR", "/var/lib/mfs-ha").into(),
        })
    }

    /// What the takeover keeps on the volume.
    pub fn notes(&self) -> PathBuf {
        Path::new(&self.mount_point).join(NOTES)
    }
}

/// Every `NAME=value` of a shell's words, with quotes as mfsctl writes them: `'it'\''s'`, also over several lines.
pub fn assignments(text: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let (mut word, mut inside, mut signs) = (String::new(), None, text.chars().chain(['\n']));
    while let Some(sign) = signs.next() {
        match (sign, inside) {
            (' ' | '\t' | '\n', None) => {
                found.extend(word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())));
                word.clear();
            }
            ('#', None) if word.is_empty() => drop(signs.find(|sign| *sign == '\n')),
            ('\'' | '"', None) => inside = Some(sign),
            _ if inside == Some(sign) => inside = None,
            ('\\', None | Some('"')) => word.extend(signs.next()),
            _ => word.push(sign),
        }
    }
    found
}

/// As the core counts them.
pub fn times(settings: &Settings) -> Times {
    Times {
        promote: settings.promote_wait * 1000,
        stop: settings.stop_wait * 1000,
        fence: settings.fence_wait * 1000,
        head_start: settings.fence_handicap_centis * 10,
        settle: settings.settle * 1000,
        witness: settings.witness_wait * 1000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_as_mfsctl_writes_it() {
        let text = "# Written by mfsctl\nNODE=m1\nPEER=m2\nVIP=10.0.0.9\nWITNESSES='10.0.0.3 10.0.0.4'\nEARLIER=none\n\
                    WITNESS_SECRET='it'\\''s $HOME'\nMASTER_PORT=9421\nINTERFACE=\n";
        let settings = Settings::parse(text).unwrap();
        assert_eq!((settings.node.as_str(), settings.witness_secret.as_str()), ("m1", "it's $HOME"));
        assert_eq!((settings.witnesses.len(), settings.earlier), (2, Some(Vec::new())));
        assert_eq!((settings.master_port, settings.witness_port), (9421, 9479));
    }

    #[test]
    fn several_in_a_line() {
        let settings = Settings::parse("NODE=m1 PEER=m2 VIP=10.0.0.9 RUN='/a b' VAR=\"/c\"\nexport NODE\n").unwrap();
        assert_eq!((settings.run, settings.var), ("/a b".into(), "/c".into()));
    }

    #[test]
    fn a_value_may_have_several_lines_and_a_comment_a_quote() {
        let found = assignments("# it's a comment\nA='one\n# two' B=#3 # C=4");
        assert_eq!(Vec::from_iter(found), [("A".to_owned(), "one\n# two".to_owned()), ("B".to_owned(), "#3".to_owned())]);
    }

    #[test]
    fn what_is_missing_is_named() {
        assert_eq!(Settings::parse("NODE=m1\nPEER=m2\n").unwrap_err(), "VIP is missing");
        assert_eq!(Settings::parse("NODE=m1\nPEER=m2\nVIP=1.2.3.4\nMASTER_PORT=x\n").unwrap_err(), "MASTER_PORT is no port");
    }
}
