//! The format of the journal of runs, which records each command, its operator and its result as
//! one JSON object per line. Start with [`JournalEntry`].
//!
//! Each run writes one line when it begins and one when it ends; a run without the second was
//! interrupted. [`journal_probe`] reads the last drill, the last switchover and the last
//! application of an inventory from the journal on a master. Malformed lines are ignored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ShellProbe;
use crate::error::ErrorKind;
use crate::inventory::layout::JOURNAL_FILE;

/// How much of the journal's end is searched, which is enough for thousands of runs.
const TAIL_BYTES: u32 = 1 << 20;
/// Matches the first entry of a run that applies an inventory to the nodes. Options, some with a
/// value, may precede the subcommand.
const APPLYING_RUN_PATTERN: &str = r#"^[{]"event":"begin".*"command":"[^ ]+( -[^ ]+( [^- ][^ ]*)?)* (provision|adopt|rotate-secrets|upgrade|tenant|export|node|disk)[ "]"#;

/// One line of the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "event")]
pub enum JournalEntry {
    Begin(RunBegin),
    End(RunEnd),
}

/// The journal entry that is written when a run begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunBegin {
    /// The run's id. Ids sort by time.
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

/// The journal entry that is written when a run ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunEnd {
    /// Id of the run.
    pub run: String,
    /// RFC 3339.
    pub time: String,
    /// The text of a [`RunResult`]. It is a string because other versions of mfsctl write to the
    /// same journal.
    pub result: String,
    /// Seconds it took.
    pub seconds: u64,
    /// What was done on each host: `stage: title`.
    pub hosts: BTreeMap<String, HostRunRecord>,
    /// The timings of the switchover, if the run performed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "receipt")]
    pub timings: Option<SwitchoverTimings>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<Box<DrillRecord>>,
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

impl From<ErrorKind> for RunResult {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            // Only commands that record no run end with a verdict.
            ErrorKind::Failed | ErrorKind::ExitStatus(_) => Self::Failed,
            ErrorKind::Input => Self::InvalidInput,
            ErrorKind::Refused => Self::Refused,
            ErrorKind::Incomplete => Self::Incomplete,
            ErrorKind::Locked => Self::Locked,
            ErrorKind::RolledBack => Self::RolledBack,
            ErrorKind::Unknown => Self::Unknown,
            ErrorKind::Interrupted => Self::Interrupted,
        }
    }
}

impl Serialize for RunResult {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// The measurements of a drill. Times are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRecord {
    /// Whether the active master was crashed on purpose.
    pub crash: bool,
    /// The longest gap of all moves.
    pub gap_ms: Option<u64>,
    /// Each move, in order.
    pub moves: Vec<SwitchoverTimings>,
    /// The results of a client that wrote and read during the drill.
    pub client: Option<ClientWriteStats>,
}

/// The results of a client that wrote during a drill. Times are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientWriteStats {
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
    /// The writes that the drill waited for before the first move and after each move, in that
    /// order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed: Vec<ConfirmedWrites>,
}

/// Records that a drill's client began and completed while one master was active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedWrites {
    /// The active master.
    pub master: String,
    /// The number of records that were counted until the drill continued.
    pub records: u64,
}

/// The timings of a switchover in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverTimings {
    /// The node that served before.
    pub from: String,
    /// The node that serves now.
    pub to: String,
    /// From the request to the last step.
    pub total_ms: u64,
    /// Longest time without an answer at the virtual address, as a probe on another node saw it.
    pub gap_ms: Option<u64>,
    /// The number of files, directories and other inodes, which accounts for most of a long gap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inodes: Option<u32>,
    /// Whether the standby was warm before the switchover.
    #[serde(default, rename = "warm", skip_serializing_if = "std::ops::Not::not")]
    pub was_warm: bool,
    /// Each step with the time since the request.
    pub phases: Vec<SwitchoverPhase>,
}

/// One step of a switchover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverPhase {
    pub node: String,
    /// The step as the HA agent names it.
    pub step: String,
    /// Since the request.
    pub at_ms: u64,
}

/// What a run did on one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRunRecord {
    /// Actions carried out.
    pub done: Vec<String>,
    /// Where it stopped, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
}

/// A summary of the latest switchover in the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastSwitchover {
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
    /// Longest time without an answer at the virtual address, milliseconds, as a probe on another
    /// node saw it.
    pub gap_ms: Option<u64>,
    /// From the request to the last step, milliseconds.
    pub total_ms: u64,
    /// Whether the standby was warm.
    #[serde(skip)]
    pub was_warm: bool,
}

/// A summary of the latest drill in the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LastDrill {
    /// When it ended, RFC 3339.
    pub time: String,
    /// Id of the run.
    pub run: String,
    /// How it ended: `done`, or what was wrong.
    pub result: String,
    /// Whether the active master was crashed on purpose.
    pub crash: bool,
    /// Longest time without an answer at the virtual address, milliseconds.
    pub gap_ms: Option<u64>,
}

impl RunEnd {
    /// Returns a summary of the switchover that this run performed, if any.
    pub fn switchover(&self) -> Option<LastSwitchover> {
        let timings = self.timings.as_ref()?;
        Some(LastSwitchover {
            time: self.time.clone(),
            run: self.run.clone(),
            result: self.result.clone(),
            from: timings.from.clone(),
            to: timings.to.clone(),
            gap_ms: timings.gap_ms,
            total_ms: timings.total_ms,
            was_warm: timings.was_warm,
        })
    }

    /// Returns a summary of the drill, if this run was one.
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

/// Builds the probe that prints three lines of a master's journal: the last drill, the last run
/// that applied an inventory, and the last switchover.
pub fn journal_probe() -> ShellProbe {
    let find = r#"/"receipt":[{]/ { last = $0 } /"drill":[{]/ { drill = $0 } END { print drill; print applied; print last }"#;
    let script = format!(
        "[ -s {JOURNAL_FILE} ] && tail -c {TAIL_BYTES} {JOURNAL_FILE} | awk \
         '/{APPLYING_RUN_PATTERN}/ {{ applied = $0 }} {find}'"
    );
    ShellProbe { name: "journal".to_owned(), script }
}

/// Returns the last drill from the first line of the output of [`journal_probe`], if there was one.
pub fn parse_last_drill(output: &str) -> Option<LastDrill> {
    serde_json::from_str::<RunEnd>(output.lines().next()?).ok()?.last_drill()
}

/// Returns the last run that applied an inventory from the second line of the output of
/// [`journal_probe`], if there was one.
pub fn parse_last_applied(output: &str) -> Option<RunBegin> {
    match serde_json::from_str(output.lines().nth(1)?) {
        Ok(JournalEntry::Begin(begin)) => Some(begin),
        _ => None,
    }
}

/// Returns the last switchover from the last line of the output of [`journal_probe`], if there was
/// one.
pub fn parse_last_switchover(output: &str) -> Option<LastSwitchover> {
    serde_json::from_str::<RunEnd>(output.lines().last()?).ok()?.switchover()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    const LINE: &str = r#"{"event":"end","run":"20261122T131000-1a2b","time":"2026-11-22T13:10:19Z","result":"done","seconds":19,"hosts":{},"receipt":{"from":"node1","to":"node2","total_ms":17300,"gap_ms":5200,"phases":[{"node":"node1","step":"yield","at_ms":0}]}}"#;

    #[test]
    fn parses_timings_of_the_last_switchover() {
        let switchover = parse_last_switchover(&format!("{LINE}\n")).unwrap();
        assert_eq!(
            (
                switchover.from.as_str(),
                switchover.to.as_str(),
                switchover.gap_ms,
                switchover.total_ms
            ),
            ("node1", "node2", Some(5200), 17_300)
        );
        assert_eq!(
            (switchover.run.as_str(), switchover.result.as_str()),
            ("20261122T131000-1a2b", "done")
        );
        assert_eq!(parse_last_switchover(&LINE.replace("5200", "null")).unwrap().gap_ms, None);
    }

    #[test]
    fn empty_or_malformed_output_has_no_switchover() {
        for text in ["", "\n", "ots\":{},\"receipt\":{\"from\":\"a\"}", "{\"receipt\":{}}", "{}"] {
            assert_eq!(parse_last_switchover(text), None, "{text}");
        }
    }

    #[test]
    fn serialized_entries_are_parsed_back() {
        let timings = SwitchoverTimings {
            from: "a".into(),
            to: "b".into(),
            total_ms: 3,
            ..SwitchoverTimings::default()
        };
        let end = RunEnd {
            run: "r".into(),
            time: "t".into(),
            result: "done".into(),
            seconds: 1,
            hosts: BTreeMap::new(),
            timings: Some(timings),
            drill: Some(Box::new(DrillRecord {
                crash: true,
                gap_ms: Some(9),
                ..DrillRecord::default()
            })),
        };

        let line = serde_json::to_string(&JournalEntry::End(end)).unwrap();
        let drill = parse_last_drill(&format!("{line}\n{LINE}\n")).unwrap();
        assert_eq!(
            (drill.crash, drill.gap_ms, line.contains("\"drill\":{")),
            (true, Some(9), true)
        );
        assert_eq!(parse_last_drill(&format!("\n{LINE}\n")), None);
        assert!(line.contains("\"receipt\":{"), "what grep looks for: {line}");
        assert_eq!(parse_last_switchover(&line).unwrap().to, "b");
    }

    #[test]
    fn probe_finds_the_last_run_that_applied_an_inventory() {
        let begin = |command: &str| {
            let text = |s: &str| s.to_owned();
            let run = text("r");
            let time = text("t");
            let operator = text("ann@desk");
            let begin = RunBegin {
                run,
                time,
                operator,
                cluster: text("c"),
                command: text(command),
                version: text("0"),
            };
            serde_json::to_string(&JournalEntry::Begin(begin)).unwrap()
        };

        let others = [
            "mfsctl switchover --yes",
            "mfsctl -i a.yaml ha hold --reason 'new disk in node 4'",
            "mfsctl exec node3 -- node x",
        ];
        for command in [
            "mfsctl provision",
            "/usr/bin/mfsctl -v -i a.yaml tenant add b",
            "mfsctl --inventory=a.yaml node remove n5",
        ] {
            let lines: Vec<String> = std::iter::once(command)
                .chain(others)
                .map(begin)
                .chain([LINE.to_owned()])
                .collect();
            let dir = FakeNodeDir::with_files(&[("history.jsonl", &(lines.join("\n") + "\n"))]);
            let output = run_shell(
                &journal_probe().script.replace(JOURNAL_FILE, &dir.path_of("history.jsonl")),
            );
            assert_eq!(parse_last_applied(&output).unwrap().command, command, "{output}");
            assert_eq!(
                (parse_last_switchover(&output).unwrap().to, parse_last_drill(&output)),
                ("node2".to_owned(), None)
            );
        }
    }

    #[test]
    fn run_results_keep_their_released_texts() {
        let texts = [
            "done",
            "nothing to do",
            "failed",
            "input",
            "refused",
            "incomplete",
            "locked",
            "rolled back",
            "unknown",
            "interrupted",
        ];

        assert_eq!(serde_json::json!(RunResult::ALL), serde_json::json!(texts));
        assert_eq!(texts.map(RunResult::parse), RunResult::ALL.map(Some));
        assert_eq!(RunResult::parse("postponed"), None);
        for kind in (1..=7).chain([130]).map(|status| ErrorKind::from_exit_code(Some(status))) {
            assert_eq!(RunResult::from(kind).as_str(), kind.as_str().replace('-', " "));
        }
    }
}
