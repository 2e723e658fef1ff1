//! Facts about a host. Each submodule covers one subject, with the shell probe that collects the
//! facts and the parser of its output. Start with [`ShellProbe`] and [`HostFacts`].
//!
//! This module is pure: it formats read-only shell and parses text, and `survey` runs the probes. A
//! probe is a fragment of POSIX sh. It must work on dash and on EL7's bash, change nothing, and
//! finish quickly even if its subject is absent.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod adoption;
pub mod alert;
pub mod arp;
pub mod block;
pub mod boot;
pub mod capability;
pub mod checkup;
pub mod chunk_commit;
pub mod cluster;
pub mod commit_latency;
pub mod conversion;
pub mod disk;
pub mod distribution;
pub mod drbd;
pub mod drbd_status;
pub mod drbd_versions;
pub mod file;
pub mod firewall;
pub mod ha_agent;
pub mod ha_report;
pub mod holder;
pub mod hosts;
pub mod identity;
pub mod inventory_copy;
pub mod journal;
pub mod load;
pub mod log;
pub mod maintenance;
pub mod metadata_dir;
pub mod moosefs;
pub mod mount;
pub mod network;
pub mod network_location;
pub mod node_program;
pub mod open_files;
pub mod oplog;
pub mod package;
pub mod package_offers;
pub mod port_filter;
pub mod reachability;
pub mod release;
pub mod requirements;
pub mod restore;
pub mod scheduler;
pub mod support;
pub mod system;
pub mod tenants;
#[cfg(test)]
pub mod testing;
pub mod unit;
pub mod unmanaged;
pub mod volume_side;
pub mod volume_sizes;
pub mod witness;

use std::collections::{BTreeMap, BTreeSet};

/// A named, read-only shell fragment that collects facts on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShellProbe {
    /// Section name, unique within a survey, `[a-z0-9-]+`.
    pub name: String,
    /// Shell fragment, run in a subshell of its own.
    pub script: String,
}

/// The output and exit status of one [`ShellProbe`] on one host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ProbeOutput {
    /// Standard output, without the framing.
    pub text: String,
    /// Exit status of the fragment.
    pub status: i32,
}

/// Converts probe output that holds one character per byte (see `survey::frame::split`) back to
/// bytes. Characters above U+00FF are dropped.
pub fn latin1_to_bytes(text: &str) -> Vec<u8> {
    text.chars().filter_map(|c| u8::try_from(c).ok()).collect()
}

/// First of the 256 private-use code points that represent bytes which are not valid UTF-8.
const ESCAPED_BYTE_BASE: u32 = 0x10_FE00;

/// Converts a file's bytes, in any encoding, to a string without loss. Bytes that are not valid
/// UTF-8 become private-use characters, which [`unescape_bytes`] converts back.
pub fn escape_bytes(bytes: &[u8]) -> String {
    let escape = |byte: u8| {
        char::from_u32(ESCAPED_BYTE_BASE + u32::from(byte)).unwrap_or(char::REPLACEMENT_CHARACTER)
    };
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            // A character from the escape range is itself escaped byte by byte, so that it survives
            // the round trip.
            if is_escaped_byte(c) {
                text.extend(c.encode_utf8(&mut [0; 4]).bytes().map(escape))
            } else {
                text.push(c)
            }
        }
        text.extend(chunk.invalid().iter().copied().map(escape));
    }
    text
}

/// Returns whether `c` is one of the private-use characters with which [`escape_bytes`] represents
/// a byte.
fn is_escaped_byte(c: char) -> bool {
    (ESCAPED_BYTE_BASE..ESCAPED_BYTE_BASE + 256).contains(&u32::from(c))
}

/// Restores the original bytes of a string that [`escape_bytes`] produced.
pub fn unescape_bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        match u8::try_from(u32::from(c).wrapping_sub(ESCAPED_BYTE_BASE)) {
            Ok(byte) => bytes.push(byte),
            Err(_) => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

/// Makes a string from [`escape_bytes`] printable by replacing each escaped byte with U+FFFD.
pub fn to_display_text(text: &str) -> String {
    text.chars().map(|c| if is_escaped_byte(c) { char::REPLACEMENT_CHARACTER } else { c }).collect()
}

/// Formats a duration given in seconds, with a second unit while the first has only one digit:
/// `47 s`, `1 min 4 s`, `29 min`, `3 d 4 h`.
pub fn format_duration(seconds: u64) -> String {
    let (count, unit, rest, smaller_unit) = match seconds {
        ..60 => return format!("{seconds} s"),
        60..3600 => (seconds / 60, "min", seconds % 60, "s"),
        3600..86_400 => (seconds / 3600, "h", seconds / 60 % 60, "min"),
        _ => (seconds / 86_400, "d", seconds / 3600 % 24, "h"),
    };
    if count >= 10 || rest == 0 {
        format!("{count} {unit}")
    } else {
        format!("{count} {unit} {rest} {smaller_unit}")
    }
}

/// Groups the non-empty lines of `text` by section. A section begins with a line `== NAME`; lines
/// before the first one belong to the empty name.
fn split_sections(text: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut sections: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut current = "";
    for line in text.lines().filter(|l| !l.is_empty()) {
        if let Some(name) = line.strip_prefix("== ") {
            current = name;
            sections.entry(name).or_default();
        } else {
            sections.entry(current).or_default().push(line);
        }
    }
    sections
}

/// Shell function `listed PATH`, which succeeds if the parent directory has that entry. `[ -e ]`
/// also fails on an I/O error, so a path that is listed but fails `[ -e ]` is unreadable, not
/// absent. The function starts no process.
const IS_LISTED_FUNCTION: &str = r#"listed() { for entry in "${1%/*}"/*; do [ "$entry" != "$1" ] || return 0; done; return 1; }
"#;

/// Splits probe output into `N` parts at lines that consist of `---`. The last part is all the
/// rest. Fails if there are fewer than `N` parts.
fn split_parts<'a, const N: usize>(
    probe_name: &str,
    output: &'a str,
) -> Result<[&'a str; N], FactError> {
    const SEPARATOR: &str = "---\n";
    let mut lines = output
        .match_indices(SEPARATOR)
        .map(|(at, _)| at)
        .filter(|at| *at == 0 || output[..*at].ends_with('\n'));
    let mut parts = [""; N];
    let mut from = 0;
    for part in &mut parts[..N - 1] {
        let to = lines
            .next()
            .ok_or_else(|| FactError::new(probe_name, &format!("{N} parts"), output))?;
        *part = &output[from..to];
        from = to + SEPARATOR.len();
    }

    parts[N - 1] = &output[from..];
    Ok(parts)
}

/// Returns the unit variant of `T` that serde knows by `name`, or `None` if there is none.
fn parse_enum_variant<T: serde::de::DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.into()).ok()
}

/// Probe output that could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{question}: cannot read {what}: {found:?}")]
pub struct FactError {
    /// Section name.
    pub question: String,
    /// What was looked for.
    pub what: String,
    /// The text found, shortened.
    pub found: String,
}

impl FactError {
    /// Creates an error from the probe's name, a description of what was expected, and the text
    /// found, which is shortened to 120 characters.
    pub fn new(probe_name: &str, expected: &str, found: &str) -> Self {
        Self {
            question: probe_name.to_owned(),
            what: expected.to_owned(),
            found: found.chars().take(120).collect(),
        }
    }
}

/// The outputs of all probes of one host, by probe name.
pub type ProbeOutputs = BTreeMap<String, ProbeOutput>;

/// Returns the digest in a line `HEX  -` as sha256sum prints it, or `None` for any other line.
fn parse_sha256sum_line(line: &str) -> Option<String> {
    let hex = line.strip_suffix("  -")?;
    (hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_hexdigit())).then(|| hex.to_owned())
}

/// All facts that a survey collected on one host. Most fields correspond to one submodule.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HostFacts {
    /// Managed files.
    pub files: file::FileFacts,
    pub units: unit::UnitFactsByName,
    /// MooseFS daemons, directories and mounts.
    pub moosefs: moosefs::MooseFsFacts,
    /// Distribution, name, clock, memory, free space.
    pub system: system::SystemFacts,
    pub packages: package::PackageFacts,
    /// Chunkservers only: the ids of the MooseFS file system that they belong to.
    pub identity: identity::ChunkserverIdentity,
    /// Chunkservers only: what the node program reports about each one. Read it through
    /// [`Self::chunk_commit_state`].
    pub chunk_commit: chunk_commit::ChunkCommitStates,
    /// Disks and volumes.
    pub blocks: block::BlockDeviceFacts,
    pub mounts: mount::MountFacts,
    /// Addresses and listening ports.
    pub network: network::NetworkFacts,
    /// The active firewall and what it allows. Collected only when a plan is made.
    pub firewall: firewall::FirewallFacts,
    pub port_filter: port_filter::PortFilterFacts,
    /// Masters only: DRBD and its backing volume.
    pub drbd: drbd::DrbdFacts,
    /// The installed node program, on the nodes that may need it.
    pub node_program: node_program::NodeProgramFacts,
    /// Masters only: the state of the HA agent.
    pub ha_agent: ha_agent::HaAgentFacts,
    /// The tenants' directories and their owners.
    pub tenants: tenants::TenantFacts,
    /// Witnesses only: the stored vote and checkpoints.
    pub witness: witness::WitnessFacts,
    /// Masters only: when the maintenance mode of each chunkserver expires.
    pub maintenance: maintenance::MaintenanceExpiries,
    /// Nodes with scheduled jobs only: the results that the node knows, or why they cannot be read.
    pub jobs: Option<Result<jobs::JobsState, String>>,
    /// The last switchover in the journal; masters only.
    pub switchover: Option<journal::LastSwitchover>,
    /// The last drill in the journal; masters only.
    pub drill: Option<journal::LastDrill>,
    /// Masters only: the last run in the journal that applied an inventory to the nodes.
    pub last_applied: Option<journal::RunBegin>,
    /// The checksum of the inventory's copy, if the node has a readable one. Collected only when a
    /// plan is made.
    pub inventory_copy_checksum: Option<String>,
    /// The node's part in an unfinished conversion between a single master and a pair.
    pub conversion: Option<conversion::ConversionPhase>,
    /// What keeps each mount busy, if that was probed (see
    /// [`crate::survey::survey_mount_holders`]).
    pub holders: holder::HoldersByMount,
    /// Whether a probe has shown that no file is open on MooseFS (see
    /// [`crate::survey::survey_mounts_idle`]).
    pub mounts_idle: bool,
    /// Markers of work that was begun and not finished (see
    /// [`crate::inventory::layout::PENDING_DIR`]).
    pub pending: BTreeSet<String>,
    /// Temporary files that interrupted runs left beside files they wrote.
    pub leftovers: BTreeSet<String>,
}

impl HostFacts {
    /// Returns the topmost mount at `path` if it is a MooseFS mount.
    pub fn client_mount(&self, path: &str) -> Option<&mount::MountEntry> {
        self.mounts.mounted_at(path).filter(|m| m.is_moosefs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_separator_line_splits_output() {
        assert_eq!(
            split_parts("q", "---\nr-----\n/a---\n---\nb\n---\n"),
            Ok(["", "r-----\n/a---\n", "b\n---\n"])
        );
        assert!(split_parts::<2>("q", "a---\nb\n").is_err());
    }

    #[test]
    fn bytes_of_any_encoding_survive() {
        let gbk = b"# \xd6\xf7\xbb\xfa\n10.0.0.1 node1 # Z\xfcrich, Z\xc3\xbcrich\n";
        assert_eq!(unescape_bytes(&escape_bytes(gbk)), gbk);
        assert_eq!(
            to_display_text(&escape_bytes(gbk)).lines().nth(1),
            Some("10.0.0.1 node1 # Z\u{fffd}rich, Zürich")
        );
    }

    proptest::proptest! {
        #[test]
        fn escaping_bytes_round_trips(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..64), odd in "[\u{10fdfe}-\u{10ff02}a]{0,8}") {
            let bytes = [bytes, odd.into_bytes()].concat();
            proptest::prop_assert_eq!(unescape_bytes(&escape_bytes(&bytes)), bytes);
        }
    }
}
