//! What is true of a host: one file a subject, each with the shell that asks and the parser of its answer.
//!
//! Pure: this module formats read-only shell and parses text. `survey` carries both.
//! A question is a fragment of POSIX sh; it must work on dash and on EL7's bash,
//! change nothing, and answer quickly also where the thing it asks about is absent.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod adoption;
pub mod alert;
pub mod arp;
pub mod block;
pub mod capability;
pub mod checkup;
pub mod cluster;
pub mod disk;
pub mod drbd;
pub mod drbd_status;
pub mod drbd_versions;
pub mod file;
pub mod firewall;
pub mod growth;
pub mod ha_report;
pub mod handmade;
pub mod holder;
pub mod identity;
pub mod journal;
pub mod load;
pub mod log;
pub mod maintenance;
pub mod metadata_dir;
pub mod moosefs;
pub mod mount;
pub mod network;
pub mod oplog;
pub mod package;
pub mod place;
pub mod program;
pub mod reach;
pub mod release;
pub mod restore;
pub mod side;
pub mod support;
pub mod system;
pub mod takeover;
#[cfg(test)]
pub mod testing;
pub mod unit;

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    /// Section name, unique within a survey, `[a-z0-9-]+`.
    pub name: String,
    /// Shell fragment, run in a subshell of its own.
    pub script: String,
}

/// A host's answer to one question.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Answer {
    /// Standard output, without the framing.
    pub text: String,
    /// Exit status of the fragment.
    pub status: i32,
}

/// The bytes of an answer that has a character for each (see `survey::frame::split`); other characters are none of it.
pub fn bytes(raw: &str) -> Vec<u8> {
    raw.chars().filter_map(|c| u8::try_from(c).ok()).collect()
}

/// Where bytes stand that are no UTF-8: characters of a private plane, one for each byte.
const RAW: u32 = 0x10_FE00;

/// A file's bytes as text that [`raw`] turns into the same bytes again, whatever encoding they have.
pub fn text(bytes: &[u8]) -> String {
    let keep = |byte: u8| char::from_u32(RAW + u32::from(byte)).unwrap_or(char::REPLACEMENT_CHARACTER);
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            // A character that stands for a byte here is kept by its own bytes.
            if is_raw(c) { text.extend(c.encode_utf8(&mut [0; 4]).bytes().map(keep)) } else { text.push(c) }
        }
        text.extend(chunk.invalid().iter().copied().map(keep));
    }
    text
}

fn is_raw(c: char) -> bool {
    (RAW..RAW + 256).contains(&u32::from(c))
}

/// The bytes of a text made by [`text`].
pub fn raw(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        match u8::try_from(u32::from(c).wrapping_sub(RAW)) {
            Ok(byte) => bytes.push(byte),
            Err(_) => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes
}

/// A text made by [`text`] for people: what is no UTF-8 shows as such.
pub fn shown(text: &str) -> String {
    text.chars().map(|c| if is_raw(c) { char::REPLACEMENT_CHARACTER } else { c }).collect()
}

/// Lines by section: each begins with `== ` and its name. What stands before the first has no name.
fn sections(text: &str) -> BTreeMap<&str, Vec<&str>> {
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

/// Shell function `listed PATH`: 0 when the parent directory has that entry. `[ -e ]` also fails on an I/O error, so a path that is listed and fails
/// `[ -e ]` is unreadable, not absent. It starts no process.
const LISTED: &str = r#"listed() { for entry in "${1%/*}"/*; do [ "$entry" != "$1" ] || return 0; done; return 1; }
"#;

/// The parts of an answer between lines of `---`. The last one is all the rest.
fn parts<'a, const N: usize>(question: &str, answer: &'a str) -> Result<[&'a str; N], FactError> {
    const LINE: &str = "---\n";
    let mut lines = answer.match_indices(LINE).map(|(at, _)| at).filter(|at| *at == 0 || answer[..*at].ends_with('\n'));
    let (mut parts, mut from) = ([""; N], 0);
    for part in &mut parts[..N - 1] {
        let to = lines.next().ok_or_else(|| FactError::new(question, &format!("{N} parts"), answer))?;
        (*part, from) = (&answer[from..to], to + LINE.len());
    }
    parts[N - 1] = &answer[from..];
    Ok(parts)
}

/// The variant that has this word in JSON.
fn variant<T: serde::de::DeserializeOwned>(word: &str) -> Option<T> {
    serde_json::from_value(word.into()).ok()
}

/// An answer that could not be understood.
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
    /// Names the section, what was expected, and the text found (shortened to 120 characters).
    pub fn new(question: &str, what: &str, found: &str) -> Self {
        Self { question: question.to_owned(), what: what.to_owned(), found: found.chars().take(120).collect() }
    }
}

/// All answers of one host, by section name.
pub type Answers = BTreeMap<String, Answer>;

/// Everything known of one host; each field is one file of this module.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HostFacts {
    /// Managed files.
    pub files: file::Files,
    pub units: unit::Units,
    /// MooseFS daemons, directories and mounts.
    pub moosefs: moosefs::MooseFs,
    /// Distribution, name, clock, memory, free space.
    pub system: system::System,
    pub packages: package::Packages,
    /// Chunkservers: which MooseFS they belong to.
    pub identity: identity::Identity,
    /// Disks and volumes.
    pub blocks: block::Blocks,
    pub mounts: mount::Mounts,
    /// Addresses and listening ports.
    pub network: network::Network,
    /// Which firewall drops what is not named, and what it lets in; only where a plan is made.
    pub firewall: firewall::Firewall,
    /// DRBD and what lies under it; masters only.
    pub drbd: drbd::Drbd,
    /// The program that the takeover's script calls; masters only.
    pub program: program::Program,
    /// The takeover's own state; masters only.
    pub takeover: takeover::Takeover,
    /// When maintenances of chunkservers end by themselves; masters only.
    pub maintenance: maintenance::Limits,
    /// The last switchover in the journal; masters only.
    pub switchover: Option<journal::Switchover>,
    /// The last drill in the journal; masters only.
    pub drill: Option<journal::LastDrill>,
    /// The last run in the journal that brought an inventory to the nodes; masters only.
    pub applied: Option<journal::Begin>,
    /// Who holds mounts, where that was asked (see [`crate::survey::holders`]).
    pub holders: holder::Holders,
    /// Marks of work begun and not finished (see [`crate::inventory::layout::PENDING_DIR`]).
    pub pending: BTreeSet<String>,
    /// Temporary files that interrupted runs left beside files they wrote.
    pub leftovers: BTreeSet<String>,
}

impl HostFacts {
    /// The MooseFS mount on that mount point.
    pub fn client_mount(&self, path: &str) -> Option<&mount::Mounted> {
        self.mounts.at(path).filter(|m| m.is_moosefs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_of_its_own_parts_an_answer() {
        assert_eq!(parts("q", "---\nr-----\n/a---\n---\nb\n---\n"), Ok(["", "r-----\n/a---\n", "b\n---\n"]));
        assert!(parts::<2>("q", "a---\nb\n").is_err());
    }

    #[test]
    fn bytes_of_any_encoding_survive() {
        let gbk = b"# \xd6\xf7\xbb\xfa\n10.0.0.1 node1 # Z\xfcrich, Z\xc3\xbcrich\n";
        assert_eq!(raw(&text(gbk)), gbk);
        assert_eq!(shown(&text(gbk)).lines().nth(1), Some("10.0.0.1 node1 # Z\u{fffd}rich, Zürich"));
    }

    proptest::proptest! {
        #[test]
        fn text_and_back(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..64), odd in "[\u{10fdfe}-\u{10ff02}a]{0,8}") {
            let bytes = [bytes, odd.into_bytes()].concat();
            proptest::prop_assert_eq!(raw(&text(&bytes)), bytes);
        }
    }
}
