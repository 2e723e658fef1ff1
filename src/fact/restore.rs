//! What a node can give to a restore of the metadata: the volume, a metalogger's copy, copies kept by earlier restores,
//! the file system's id that its chunks carry, and what a restore under way has done.
//!
//! Reading changes nothing and promotes nothing. A volume that is not mounted is read through a second mapping of its
//! blocks (`mfs-ha view`), which is refused while a peer writes to it.

use std::collections::BTreeSet;

use super::program::command;
use super::{Answer, Answers, FactError, Question, metadata_dir};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::metadata::{Directory, Kind};
use crate::remote::shell;

const NOTED: &str = include_str!("../../playbooks/files/mfs-metadata/state.sh");
const NAME: &str = "restore";
const STATE: &str = "restore-state";
const VOLUME: &str = "restore-volume";
const METALOGGER: &str = "restore-metalogger";
const KEPT: &str = "restore-kept";
const IDS: &str = "restore-ids";

/// A node's answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Site {
    /// What it has for a restore, and what one under way has done.
    pub state: RestoreState,
    /// Its side of the volume, on masters; or why it cannot be read.
    pub volume: Option<Result<Directory, String>>,
    pub metalogger: Option<Directory>,
    /// Directories with copies kept by earlier restores and healed split brains.
    pub kept: Vec<Directory>,
    /// File systems its chunks belong to.
    pub ids: BTreeSet<u64>,
}

/// Means and state of restores on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreState {
    /// The restore under way: the name of its directory.
    pub run: Option<String>,
    /// Seconds since it was begun, or continued.
    pub age: u64,
    /// Whether its metadata was put in place.
    pub installed: bool,
    /// If it began with a repair of the volume: the version that was served before that, or 0 if that is not known.
    pub served_before_repair: Option<u64>,
    /// Whether its metalogger's copy has started over for it.
    pub afresh: bool,
    /// Restores that put their metadata in place here, and ended.
    pub restored: BTreeSet<String>,
    /// Restores that did not end here before the next one began, where the metalogger's copy has not started over since.
    pub missed: BTreeSet<String>,
    /// Why its metalogger's copy was not saved, where that was not needed.
    pub passed: Option<String>,
    /// mfsmaster's version, where it is installed.
    pub mfsmaster: Option<String>,
    /// Bytes of memory that can be had.
    pub memory: u64,
}

/// Metadata that mfsmaster built, as the program tells it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Built {
    /// Its version: the last change and one.
    pub version: u64,
    /// The file system's id, in hex.
    pub id: String,
    /// Bytes of it.
    pub bytes: u64,
    /// The metadata file it began from.
    pub metadata: String,
    /// Changes that were applied to that.
    pub changes: u64,
    /// Time of the last of them, seconds since 1970.
    pub last_time: Option<u64>,
}

impl Built {
    /// Reads what the program's `build` prints.
    pub fn parse(text: &str) -> Option<Self> {
        let word = |key: &str| text.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('='));
        let number = |key: &str| word(key)?.parse::<u64>().ok();
        Some(Self {
            version: number("version")?,
            id: word("id")?.to_owned(),
            bytes: number("bytes")?,
            metadata: word("metadata")?.to_owned(),
            changes: number("changes")?,
            last_time: number("last_time"),
        })
    }
}

/// Asks a node for all of it; a master or a metalogger must have the program. Changelogs are read to their ends.
pub fn ask(node: &Node) -> Vec<Question> {
    let question = |name: &str, script: String| Question { name: name.to_owned(), script };
    let home = layout::RESTORE_DIR;
    let mut questions = vec![question(STATE, shell::join(&["sh", "-c", NOTED, "mfsctl", home]))];
    if node.is(Role::Master) {
        questions.push(question(VOLUME, format!("{HA_SCRIPT} view {} 2>&1", shell::join(&command(&["gather", "@VIEW"])))));
    }
    // A restore saves a metalogger's copy there, and then has it start over.
    if node.is(Role::Master) || node.is(Role::Metalogger) {
        let places =
            format!("{home}/*/volume* {home}/*/metalogger* {home}/*/brought-* /var/lib/mfs-ha/split-brain/* /var/lib/mfs-ha/before-*");
        questions.push(question(KEPT, format!("{} {places}", shell::join(&command(&["kept"])))));
    }
    if node.is(Role::Metalogger) {
        questions.push(question(METALOGGER, metadata_dir::ask(layout::metalogger_dir(node)).script));
    }
    if node.is(Role::Chunkserver) {
        let disks: Vec<String> = node.disks.iter().map(|d| shell::quote(&format!("{}/.metaid", d.path))).collect();
        // Eight bytes, the id as in the header of the metadata (hddspacemgr.c, hdd_create_metaid; capture 08-chunkserver).
        let script = format!("for file in {}; do [ ! -s \"$file\" ] || od -An -v -tx1 -N8 \"$file\" | tr -d ' '; done", disks.join(" "));
        if !disks.is_empty() {
            questions.push(question(IDS, script));
        }
    }
    questions
}

/// Reads a node's answers.
pub fn parse(cluster: &Cluster, node: &Node, answers: &Answers) -> Result<Site, FactError> {
    let answer = |name: &str| answers.get(name).ok_or_else(|| FactError::new(NAME, name, "no answer"));
    let mut site = Site { state: state(&answer(STATE)?.text)?, ..Site::default() };
    if node.is(Role::Master) {
        site.volume = Some(volume(&cluster.data_path(), answer(VOLUME)?));
    }
    site.kept = answers.get(KEPT).map(|answer| kept(&answer.text)).transpose()?.unwrap_or_default();
    if node.is(Role::Metalogger) {
        site.metalogger = Some(of_metalogger(metadata_dir::parse(layout::metalogger_dir(node), &answer(METALOGGER)?.text)?));
    }
    if let Some(ids) = answers.get(IDS) {
        site.ids = ids.text.lines().filter_map(|line| u64::from_str_radix(line.trim(), 16).ok()).filter(|id| *id != 0).collect();
    }
    Ok(site)
}

fn state(answer: &str) -> Result<RestoreState, FactError> {
    let mut told = RestoreState::default();
    let mut ended = false;
    for line in answer.lines() {
        let (key, value) = line.split_once('=').ok_or_else(|| FactError::new(NAME, "key=value", line))?;
        match key {
            "run" => told.run = (!value.is_empty()).then(|| value.to_owned()),
            // Of a clock that was set back since.
            "age" => told.age = value.parse().unwrap_or_default(),
            "installed" => told.installed = true,
            "repair" => told.served_before_repair = Some(value.parse().map_err(|_| FactError::new(NAME, "a version", line))?),
            "afresh" => told.afresh = true,
            "restored" => {
                told.restored.insert(value.to_owned());
            }
            "missed" => {
                told.missed.insert(value.to_owned());
            }
            "passed" => told.passed = Some(value.to_owned()),
            "mfsmaster" => told.mfsmaster = version(value),
            "memory" => told.memory = value.parse().map_err(|_| FactError::new(NAME, "a number", line))?,
            "end" => ended = true,
            _ => return Err(FactError::new(NAME, "a known key", line)),
        }
    }
    if ended { Ok(told) } else { Err(FactError::new(NAME, "the end of the answer", answer)) }
}

/// `version: 3.0.117-1 ; build: 1341`.
fn version(text: &str) -> Option<String> {
    let rest = text.split_once("version:")?.1.trim_start();
    rest.split([' ', ';']).next().filter(|v| v.starts_with(|c: char| c.is_ascii_digit())).map(str::to_owned)
}

fn volume(path: &str, answer: &Answer) -> Result<Directory, String> {
    let text = answer.text.as_str();
    let reason = |words: &str| words.rsplit("view: ").next().unwrap_or(words).to_owned();
    if !text.starts_with("dir|") && !text.starts_with("unlisted|") {
        let words = reason(text.trim());
        return Err(match answer.status {
            0 | 1 if !words.is_empty() => words,
            64 | 126 | 127 => "its takeover script is missing or too old: run `mfsctl provision`".to_owned(),
            status => format!("mfs-ha view ended with {status}: {words}"),
        });
    }
    if answer.status != 0 {
        return Err(reason(text.lines().last().unwrap_or_default()));
    }
    metadata_dir::parse(path, text).map_err(|e| e.to_string())
}

/// The directory without a master's emergency metadata; [`metadata_dir::parse`] drops that only where there is a copy.
fn of_metalogger(mut directory: Directory) -> Directory {
    directory.files.retain(|file| file.kind != Kind::Emergency);
    directory
}

fn kept(answer: &str) -> Result<Vec<Directory>, FactError> {
    let wrong = || FactError::new(NAME, "kept copies", answer);
    let text = answer.trim_end().strip_suffix("copies|end").ok_or_else(wrong)?;
    let read = |part: &str| {
        let (path, rest) = part.split_once('\n').ok_or_else(wrong)?;
        let found = metadata_dir::parse(path, rest)?;
        let copied = path.rsplit('/').next().is_some_and(|name| name.starts_with("metalogger"));
        Ok(if copied { of_metalogger(found) } else { found })
    };
    text.split("copy|").skip(1).map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::fact::testing::printed;
    use crate::survey::frame;

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/moosefs");

    #[test]
    fn a_metalogger_and_a_chunkserver_are_asked_and_read() {
        let mut cluster = crate::step::testing::cluster();
        let dir = tempfile::tempdir().unwrap();
        cluster.nodes[2].roles.insert(Role::Metalogger);
        cluster.nodes[2].metalogger.insert("DATA_PATH".into(), format!("{FIXTURES}/metalogger"));
        cluster.nodes[2].disks[0].path = dir.path().display().to_string();
        std::fs::write(dir.path().join(".metaid"), 0x6b02_c020_d883_eb1c_u64.to_be_bytes()).unwrap();
        let node = &cluster.nodes[2];
        crate::engine::program::provide(&mut crate::remote::local::LocalTransport::new("n")).unwrap();
        let nonce = frame::nonce();
        let out = Command::new("sh").arg("-c").arg(frame::script(&ask(node), &nonce)).output().unwrap();
        let mut answers = frame::split(&out.stdout, &nonce, &[]).unwrap();
        let saved = "copy|/var/lib/mfsctl-restore/1/metalogger\ndir|present\nend\n";
        answers.get_mut(KEPT).unwrap().text.insert_str(0, saved);
        let site = parse(&cluster, node, &answers).unwrap();
        assert_eq!(site.kept[0].path, "/var/lib/mfsctl-restore/1/metalogger");
        assert_eq!(site.ids, BTreeSet::from([0x6b02_c020_d883_eb1c]));
        let best = site.metalogger.unwrap().best().unwrap();
        assert_eq!((best.version, best.next, best.id), (125, 203, Some(0x6b02_c020_d883_eb1c)));
        assert!(site.state.memory > 0 && site.state.run.is_none());
    }

    #[test]
    fn a_restore_under_way_is_told_with_its_age() {
        let dir = tempfile::tempdir().unwrap();
        let told = || state(&printed(&shell::join(&["sh", "-c", NOTED, "mfsctl", dir.path().to_str().unwrap()]))).unwrap();
        let note = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        assert_eq!(told().run, None);
        std::fs::create_dir(dir.path().join("first")).unwrap();
        note("under-way", "first\n");
        let began = std::time::SystemTime::now() - std::time::Duration::from_secs(90_000);
        std::fs::File::open(dir.path().join("under-way")).unwrap().set_modified(began).unwrap();
        let now = told();
        assert_eq!((now.run.as_deref(), now.installed, now.afresh), (Some("first"), false, false));
        assert!((90_000..90_060).contains(&now.age), "{}", now.age);
        for name in ["first/installed", "first/afresh", "first/passed"] {
            note(name, "x\n");
        }
        let now = told();
        assert!(now.installed && now.afresh && now.passed.as_deref() == Some("x"), "{now:?}");
        assert!(now.restored.is_empty() && now.missed.is_empty(), "it has not ended: {now:?}");
        note("first/ended", "1 ended\n");
        note("missed", "second\nthird\n");
        let now = told();
        assert_eq!((now.restored, now.missed), (["first".to_owned()].into(), ["second", "third"].map(str::to_owned).into()));
    }

    #[test]
    fn a_volume_that_cannot_be_read_says_why() {
        let say = |text: &str, status| volume("/data/drbd/mfs", &Answer { text: text.to_owned(), status });
        assert_eq!(say("mfs-ha: view: it receives the peer's writes\n", 1).unwrap_err(), "it receives the peer's writes");
        assert!(say("usage: mfs-ha COMMAND\n", 64).unwrap_err().contains("mfsctl provision"));
        let late = say("dir|absent\nend\nmfs-ha: view: a side became Primary while it was read\n", 1);
        assert_eq!(late.unwrap_err(), "a side became Primary while it was read");
        assert!(say("unlisted|/d cannot be listed: Input/output error\n", 0).unwrap_err().contains("Input/output error"));
        assert!(!say("dir|absent\nend\n", 0).unwrap().present);
        assert_eq!(version("version: 3.0.117-1 ; build: 1341").as_deref(), Some("3.0.117-1"));
    }

    #[test]
    fn emergency_metadata_is_never_a_metaloggers_copy() {
        let file = "dir|present\nfile|metadata.mfs.emergency.aside-20260101T000000|5807|1\n\
                    head|4d46534d20322e3000000000000003e76b02c020d883eb1c|sealed\nend\n";
        let text = format!("copy|/x/metalogger\n{file}copy|/x/brought-1\n{file}copies|end\n");
        let found = kept(&text).unwrap();
        assert_eq!(found.iter().map(|d| d.best().map(|c| c.version)).collect::<Vec<_>>(), [None, Some(999)]);
    }
}
