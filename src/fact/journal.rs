//! The journal of runs: what was asked, by whom, and what became of it; one JSON object a line. Of the one kept on a master the
//! last drill, the last switchover and the last use of an inventory are asked for, and a line that makes no sense is none.
//!
//! Each run writes a line when it begins and one when it ends; a run without the second was cut off.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Question;
use crate::error::Kind;
use crate::inventory::layout::JOURNAL_FILE;

/// Bytes of the journal's end that are looked through: thousands of runs.
const TAIL: u32 = 1 << 20;
/// The beginning of a run that brings an inventory to the nodes. Before the command's name may stand options, some with a value.
const APPLIES: &str =
    r#"^[{]"event":"begin".*"command":"[^ ]+( -[^ ]+( [^- ][^ ]*)?)* (provision|adopt|rotate-secrets|upgrade|tenant|node|disk)[ "]"#;

/// One line of the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "event")]
pub enum Entry {
    Begin(Begin),
    End(End),
}

/// A run's beginning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begin {
    /// Id of the run, in order of time.
    pub run: String,
    /// RFC 3339.
    pub time: String,
    /// `user@host`.
    pub operator: String,
    pub cluster: String,
    pub command: String,
    /// Version of mfsctl.
    pub version: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// Id of the run.
    pub run: String,
    /// RFC 3339.
    pub time: String,
    /// The text of a [`RunResult`]. It is a string because other versions of mfsctl write to the same journal.
    pub result: String,
    /// Seconds it took.
    pub seconds: u64,
    /// What was done on each host: `stage: title`.
    pub hosts: BTreeMap<String, HostEnd>,
    /// What a switchover took.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<Box<Drill>>,
}

/// The result of a run, as the history and the `result` field of JSON output name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunResult {
    Done,
    NothingToDo,
    Failed,
    InvalidInput,
    Refused,
    Incomplete,
    Locked,
    RolledBack,
    Unknown,
    Interrupted,
}

impl RunResult {
    const ALL: [Self; 10] = [
        Self::Done,
        Self::NothingToDo,
        Self::Failed,
        Self::InvalidInput,
        Self::Refused,
        Self::Incomplete,
        Self::Locked,
        Self::RolledBack,
        Self::Unknown,
        Self::Interrupted,
    ];

    /// Returns [`Self::Done`] if the run succeeded, and [`Self::Incomplete`] otherwise.
    pub fn from_success(succeeded: bool) -> Self {
        if succeeded { Self::Done } else { Self::Incomplete }
    }

    /// Parses the text of a result. Returns `None` for one that this version does not know.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|result| result.as_str() == text)
    }

    /// Returns the text that journals and JSON output contain.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::NothingToDo => "nothing to do",
            Self::Failed => "failed",
            Self::InvalidInput => "input",
            Self::Refused => "refused",
            Self::Incomplete => "incomplete",
            Self::Locked => "locked",
            Self::RolledBack => "rolled back",
            Self::Unknown => "unknown",
            Self::Interrupted => "interrupted",
        }
    }
}

impl From<Kind> for RunResult {
    fn from(kind: Kind) -> Self {
        match kind {
            // Only commands that record no run end with a verdict.
            Kind::Failed | Kind::Verdict(_) => Self::Failed,
            Kind::Input => Self::InvalidInput,
            Kind::Refused => Self::Refused,
            Kind::Incomplete => Self::Incomplete,
            Kind::Locked => Self::Locked,
            Kind::RolledBack => Self::RolledBack,
            Kind::Unknown => Self::Unknown,
            Kind::Interrupted => Self::Interrupted,
        }
    }
}

impl Serialize for RunResult {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// What a drill showed; times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    /// Whether the active master was made to fall.
    pub crash: bool,
    /// The longest gap of all moves.
    pub gap_ms: Option<u64>,
    /// Each move, in order.
    pub moves: Vec<Receipt>,
    /// What a client saw that wrote and read meanwhile.
    pub client: Option<Writes>,
}

/// What a writing client saw; times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The client.
    pub node: String,
    /// Where it wrote.
    pub mount: String,
    /// Records written, flushed and read back.
    pub records: u64,
    /// Records whose writing failed.
    pub failed: u64,
    /// Records that were acknowledged and are not there.
    pub missing: u64,
    /// The longest write.
    pub longest_ms: u64,
    /// Why the records could not be read back at the end. `missing` is unknown then, and 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_back_error: Option<String>,
    /// Why it stopped early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// What a switchover took; times in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The node that served before.
    pub from: String,
    /// The node that serves now.
    pub to: String,
    /// From the request to the last step.
    pub total_ms: u64,
    /// Longest time without an answer at the virtual address, as a probe on another node saw it.
    pub gap_ms: Option<u64>,
    /// How many files, folders and so on there were: most of a long gap is for these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inodes: Option<u32>,
    /// Each step with the time since the request.
    pub phases: Vec<Phase>,
}

/// One step of a switchover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Phase {
    pub node: String,
    /// The step, in the takeover's words.
    pub step: String,
    /// Since the request.
    pub at_ms: u64,
}

/// What became of one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostEnd {
    /// Actions carried out.
    pub done: Vec<String>,
    /// Where it stopped, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
}

/// A switchover that was carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Switchover {
    /// When it ended, RFC 3339.
    pub time: String,
    /// Id of the run.
    pub run: String,
    /// How the run ended: `done`, or what was wrong after it.
    pub result: String,
    /// The node that served before.
    pub from: String,
    /// The node that served after it.
    pub to: String,
    /// Longest time without an answer at the virtual address, milliseconds, as a probe on another node saw it.
    pub gap_ms: Option<u64>,
    /// From the request to the last step, milliseconds.
    pub total_ms: u64,
}

/// A drill that was carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastDrill {
    /// When it ended, RFC 3339.
    pub time: String,
    /// Id of the run.
    pub run: String,
    /// How it ended: `done`, or what was wrong.
    pub result: String,
    /// Whether the active master was made to fall.
    pub crash: bool,
    /// Longest time without an answer at the virtual address, milliseconds.
    pub gap_ms: Option<u64>,
}

impl End {
    /// The switchover that the run carried out, if it did.
    pub fn switchover(&self) -> Option<Switchover> {
        let receipt = self.receipt.as_ref()?;
        Some(Switchover {
            time: self.time.clone(),
            run: self.run.clone(),
            result: self.result.clone(),
            from: receipt.from.clone(),
            to: receipt.to.clone(),
            gap_ms: receipt.gap_ms,
            total_ms: receipt.total_ms,
        })
    }

    /// The drill that the run was, if it was one.
    pub fn last_drill(&self) -> Option<LastDrill> {
        let drill = self.drill.as_ref()?;
        Some(LastDrill {
            time: self.time.clone(),
            run: self.run.clone(),
            result: self.result.clone(),
            crash: drill.crash,
            gap_ms: drill.gap_ms,
        })
    }
}

/// Asks a master.
pub fn ask() -> Question {
    let find = r#"/"receipt":[{]/ { last = $0 } /"drill":[{]/ { drill = $0 } END { print drill; print applied; print last }"#;
    let script = format!("[ -s {JOURNAL_FILE} ] && tail -c {TAIL} {JOURNAL_FILE} | awk '/{APPLIES}/ {{ applied = $0 }} {find}'");
    Question { name: "journal".to_owned(), script }
}

/// Reads the answer's first line: the last drill, or none.
pub fn parse_drill(answer: &str) -> Option<LastDrill> {
    serde_json::from_str::<End>(answer.lines().next()?).ok()?.last_drill()
}

/// Reads the answer's second line: the last run that brought an inventory to the nodes, or none.
pub fn parse_applied(answer: &str) -> Option<Begin> {
    match serde_json::from_str(answer.lines().nth(1)?) {
        Ok(Entry::Begin(begin)) => Some(begin),
        _ => None,
    }
}

/// Reads the answer's last line: the last switchover, or none.
pub fn parse(answer: &str) -> Option<Switchover> {
    serde_json::from_str::<End>(answer.lines().last()?).ok()?.switchover()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    const LINE: &str = r#"{"event":"end","run":"20261122T131000-1a2b","time":"2026-11-22T13:10:19Z","result":"done","seconds":19,"hosts":{},"receipt":{"from":"node1","to":"node2","total_ms":17300,"gap_ms":5200,"phases":[{"node":"node1","step":"yield","at_ms":0}]}}"#;

    #[test]
    fn the_receipt_of_the_last_switchover() {
        let seen = parse(&format!("{LINE}\n")).unwrap();
        assert_eq!((seen.from.as_str(), seen.to.as_str(), seen.gap_ms, seen.total_ms), ("node1", "node2", Some(5200), 17_300));
        assert_eq!((seen.run.as_str(), seen.result.as_str()), ("20261122T131000-1a2b", "done"));
        assert_eq!(parse(&LINE.replace("5200", "null")).unwrap().gap_ms, None);
    }

    #[test]
    fn nothing_and_nonsense_are_no_switchover() {
        for text in ["", "\n", "ots\":{},\"receipt\":{\"from\":\"a\"}", "{\"receipt\":{}}", "{}"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn it_reads_what_a_run_writes() {
        let receipt = Receipt { from: "a".into(), to: "b".into(), total_ms: 3, gap_ms: None, inodes: None, phases: Vec::new() };
        let end = End {
            run: "r".into(),
            time: "t".into(),
            result: "done".into(),
            seconds: 1,
            hosts: BTreeMap::new(),
            receipt: Some(receipt),
            drill: Some(Box::new(Drill { crash: true, gap_ms: Some(9), ..Drill::default() })),
        };
        let line = serde_json::to_string(&Entry::End(end)).unwrap();
        let drill = parse_drill(&format!("{line}\n{LINE}\n")).unwrap();
        assert_eq!((drill.crash, drill.gap_ms, line.contains("\"drill\":{")), (true, Some(9), true));
        assert_eq!(parse_drill(&format!("\n{LINE}\n")), None);
        assert!(line.contains("\"receipt\":{"), "what grep looks for: {line}");
        assert_eq!(parse(&line).unwrap().to, "b");
    }

    #[test]
    fn the_last_run_that_brought_an_inventory_to_the_nodes() {
        let begin = |command: &str| {
            let text = |s: &str| s.to_owned();
            let (run, time, operator) = (text("r"), text("t"), text("ann@desk"));
            let begin = Begin { run, time, operator, cluster: text("c"), command: text(command), version: text("0") };
            serde_json::to_string(&Entry::Begin(begin)).unwrap()
        };
        let others = ["mfsctl failover --yes", "mfsctl -i a.yaml ha hold --reason 'new disk in node 4'", "mfsctl exec node3 -- node x"];
        for command in ["mfsctl provision", "/usr/bin/mfsctl -v -i a.yaml tenant add b", "mfsctl --inventory=a.yaml node remove n5"] {
            let lines: Vec<String> = std::iter::once(command).chain(others).map(begin).chain([LINE.to_owned()]).collect();
            let dir = Folder::with(&[("history.jsonl", &(lines.join("\n") + "\n"))]);
            let answer = printed(&ask().script.replace(JOURNAL_FILE, &dir.at("history.jsonl")));
            assert_eq!(parse_applied(&answer).unwrap().command, command, "{answer}");
            assert_eq!((parse(&answer).unwrap().to, parse_drill(&answer)), ("node2".to_owned(), None));
        }
    }

    #[test]
    fn run_results_keep_their_released_texts() {
        let texts =
            ["done", "nothing to do", "failed", "input", "refused", "incomplete", "locked", "rolled back", "unknown", "interrupted"];
        assert_eq!(serde_json::json!(RunResult::ALL), serde_json::json!(texts));
        assert_eq!(texts.map(RunResult::parse), RunResult::ALL.map(Some));
        assert_eq!(RunResult::parse("postponed"), None);
        for kind in (1..=7).chain([130]).map(|status| Kind::of_status(Some(status))) {
            assert_eq!(RunResult::from(kind).as_str(), kind.word().replace('-', " "));
        }
    }
}
