//! Parses the output of `mfs-ha report`, which describes every layer of a master's HA stack as its
//! HA agent sees it. The entry point is [`parse_ha_report`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_status::{MessageCodes, TrialOutcome, UnhealthyReason, VolumeProblem, VoteHolder};
use serde::{Deserialize, Serialize};

use super::drbd_status::{DrbdConnectionState, is_replicating};
use super::{FactError, parse_enum_variant};

const NAME: &str = "mfs-ha report";

/// The state of one master as `mfs-ha report` prints it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct HaReport {
    /// Node name, as its own settings have it.
    pub node: String,
    /// The role that keepalived requested last: `master`, `backup`, `fault`, `stop`, `undecided`,
    /// `none`.
    #[serde(rename = "wish")]
    pub requested_role: String,
    /// DRBD role: `Primary`, `Secondary`, `unknown`.
    pub role: String,
    /// The peer's role as DRBD knows it.
    pub peer_role: String,
    /// DRBD's connection state.
    pub connection: String,
    /// This side's disk state.
    pub disk: String,
    /// The peer's disk state.
    pub peer_disk: String,
    pub mounted: bool,
    /// `ActiveState` of mfsmaster's unit.
    pub master: String,
    /// Whether the clients' port listens.
    pub listening: bool,
    /// Whether the virtual address is here.
    pub vip: bool,
    /// Whether the agent considers the node healthy; `None` if it never ran.
    pub healthy: Option<bool>,
    /// Why the node is not healthy.
    #[serde(rename = "why")]
    pub unhealthy_reason: String,
    /// The status codes of the messages in this report; empty if the agent is of a released
    /// version.
    #[serde(skip)]
    pub codes: MessageCodes,
    pub fault: Option<TimedSuspension>,
    pub hold: Option<TimedSuspension>,
    /// Whether mfsmaster is being restarted without a failover.
    pub restarting: bool,
    /// Whether a promotion or demotion is under way.
    pub busy: bool,
    /// Whether this node holds the witnesses' votes.
    #[serde(rename = "holding")]
    pub holds_votes: bool,
    /// `ActiveState` of keepalived.
    pub keepalived: String,
    /// `ActiveState` of the worker.
    pub worker: String,
    /// `ActiveState` of the agent.
    pub agent: String,
    /// Seconds since replication was lost.
    pub lost_seconds: Option<u64>,
    /// Space on the metadata volume of the active node; `None` if the agent has not measured it.
    pub space: Option<MetadataVolumeSpace>,
    /// Whether a change of the witnesses is unfinished, so that a majority of the previous
    /// witnesses is needed too.
    #[serde(rename = "witnesses_change")]
    pub witness_change_pending: bool,
    /// The sets of witnesses in each of which a majority is needed: the current set, and during a
    /// change also the previous one. Empty sets are omitted. An older script does not report any.
    pub witness_lists: Vec<Vec<Ipv4Addr>>,
    /// Why a start of mfsmaster on this node would not learn which new chunks are on no
    /// chunkserver, although all chunkservers are queried. A write in progress might then fail.
    /// `None` if it would learn that, if not all chunkservers are witnesses, or if the script does
    /// not report it.
    #[serde(rename = "new_chunks_untold")]
    pub new_chunks_unknown_reason: Option<String>,
    /// On a standby: what would obstruct a promotion. `None` if the script does not report it.
    #[serde(rename = "ready")]
    pub readiness: Option<StandbyReadiness>,
    /// The answer of each witness; `None` if another query was in progress.
    pub votes: Option<BTreeMap<Ipv4Addr, WitnessVoteState>>,
    /// What was rolled back to an older state. `None` if nothing was, or if the agent does not
    /// report it.
    pub rolled_back: Option<RollbackExtent>,
    /// Whether another node knows a later set of witnesses than this master's settings have.
    pub witness_list_outdated: bool,
    /// Why the master's checkpoints have been failing for minutes.
    pub checkpoint_failure: Option<CheckpointFailure>,
}

/// A lasting failure that keeps a master from detecting or repairing a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckpointFailure {
    /// The HA agent cannot read the backing disk, although DRBD uses it.
    DiskUnreadable,
    /// The peer's HA agent does not answer, although DRBD is connected.
    PeerSilent,
}

/// The part of a master that was rolled back to an older state, as by restoring a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RollbackExtent {
    /// The DRBD disk, which the HA agent keeps down.
    Disk,
    /// Only the system disk.
    System,
}

/// Why a master's HA agent has not answered a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AgentQueryError {
    /// `mfs-ha` is not installed on the master, or does not know the command.
    #[error("the HA agent is missing or too old: run `mfsctl provision`")]
    AgentMissing,
    /// The master could not be reached.
    #[error("{0}")]
    Unreachable(String),
    /// The command failed, timed out or printed something invalid.
    #[error("{0}")]
    Failed(String),
}

/// A hold or a fault that expires by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TimedSuspension {
    /// Seconds left.
    #[serde(rename = "left")]
    pub seconds_left: u64,
    #[serde(rename = "why")]
    pub reason: String,
    /// Who set it, `user@host`; empty for a fault.
    #[serde(rename = "by")]
    pub set_by: String,
}

impl TimedSuspension {
    /// Formats the remaining time, the originator and the reason for the operator.
    pub fn describe(&self) -> String {
        let by = if self.set_by.is_empty() { "somebody" } else { &self.set_by };
        format!("paused for another {}, by {by}: {}", self.format_remaining(), self.reason)
    }

    /// Formats the remaining time as `59 s` or `24 min`.
    pub fn format_remaining(&self) -> String {
        match self.seconds_left {
            seconds @ ..120 => format!("{seconds} s"),
            seconds => format!("{} min", seconds.div_ceil(60)),
        }
    }
}

/// Space on the metadata volume as the active node's agent reports it: `low 512 20460 1023`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MetadataVolumeSpace {
    pub state: SpaceState,
    /// MiB free, the reserve not counted.
    pub free_mib: u64,
    /// MiB in all.
    pub total_mib: u64,
    /// MiB in reserve; 0 if the reserve was released or has not been created yet.
    pub reserve_mib: u64,
    /// MiB that mfsmaster needs to save its metadata, if less than that is free. mfsmaster then
    /// exits at the next full hour. `mfs-ha report` does not include this value.
    #[serde(skip)]
    pub needed_mib: Option<u64>,
}

/// How full the metadata volume is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SpaceState {
    /// Enough.
    Ok,
    /// Nearly full.
    Low,
    /// Full, so the reserve has been released.
    Full,
}

impl MetadataVolumeSpace {
    /// Parses `STATE FREE TOTAL RESERVE`. Returns `None` if the line is empty or malformed.
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let state = parse_enum_variant(fields.next()?)?;
        let mut number = || fields.next()?.parse().ok();
        Some(Self {
            state,
            free_mib: number()?,
            total_mib: number()?,
            reserve_mib: number()?,
            needed_mib: None,
        })
    }

    /// Formats the space as `512 of 20460 MiB free, 1023 MiB in reserve`.
    pub fn describe(&self) -> String {
        let reserve = if self.reserve_mib == 0 {
            "no reserve".to_owned()
        } else {
            format!("{} MiB in reserve", self.reserve_mib)
        };
        format!("{} of {} MiB free, {reserve}", self.free_mib, self.total_mib)
    }
}

/// The result of a standby's latest check of everything that a promotion needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StandbyReadiness {
    /// Seconds since the check, which runs every minute.
    pub age: u64,
    #[serde(rename = "lacks")]
    pub obstacles: Vec<PromotionObstacle>,
}

/// The result of a trial start of mfsmaster with the node's own configuration on an empty file
/// system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MasterTrialResult {
    /// Why the trial could not run. Nothing is proven in that case.
    pub skipped_reason: Option<String>,
    /// One message for each setting or line of mfsexports.cfg that mfsmaster rejects.
    pub rejections: Vec<String>,
}

impl MasterTrialResult {
    /// Parses `starts`, `fails` or `untried REASON`. The caller adds the rejections.
    pub fn from_outcome(outcome: &str) -> Self {
        match TrialOutcome::parse(outcome) {
            Some(TrialOutcome::NotRun(reason)) => {
                Self { skipped_reason: Some(reason), rejections: Vec::new() }
            }
            _ => Self::default(),
        }
    }

    /// Interprets the exit status and output of `mfs-ha trial`: 0 is a success, and 1 comes with
    /// one rejection per line. Returns `None` for any other status, in which case the previous
    /// result remains valid.
    pub fn from_command_output(status: i32, output: &str) -> Option<Self> {
        match status {
            0 => Some(Self::default()),
            1 => Some(Self {
                skipped_reason: None,
                rejections: output.lines().map(str::to_owned).collect(),
            }),
            _ => None,
        }
    }
}

/// A problem on a standby that would make its promotion fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PromotionObstacle {
    /// One word: `worker`, `keepalived`, `configuration`, `account`, `settings`, `program`, `port`,
    /// `room`, `volume`, `mount`, `votes`, `fence`, `address`.
    pub kind: String,
    /// What was found.
    #[serde(rename = "why")]
    pub reason: String,
    /// The specific problem if `kind` is `volume`.
    #[serde(skip)]
    pub volume_problem: Option<VolumeProblem>,
}

/// The obstacle kind for configuration that mfsmaster rejects.
pub const REJECTED_SETTINGS_KIND: &str = "settings";

impl PromotionObstacle {
    /// Creates a finding that is not about the volume, and so needs no status code.
    pub fn new(kind: &str, why: String) -> Self {
        Self { kind: kind.to_owned(), reason: why, volume_problem: None }
    }

    /// Parses `KIND REASON`, and classifies it by the accompanying status codes. Returns `None` if
    /// the line has no space.
    pub fn parse(line: &str, codes: &MessageCodes) -> Option<Self> {
        let (kind, reason) = line.split_once(' ')?;
        Some(Self {
            volume_problem: (kind == "volume").then(|| codes.classify(reason)),
            ..Self::new(kind, reason.to_owned())
        })
    }

    /// Returns whether this obstacle also blocks a switchover. The votes and the fence handler are
    /// needed only when the peer is lost. Rejected settings have their own preflight check.
    pub fn blocks_switchover(&self) -> bool {
        !["votes", "fence", REJECTED_SETTINGS_KIND].contains(&self.kind.as_str())
    }
}

/// A witness's answer to the query of who holds its vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "answer", content = "holder")]
pub enum WitnessVoteState {
    /// No node holds its vote.
    Free,
    /// The named node holds its vote.
    Held(String),
    /// The witness did not answer.
    Silent,
    /// The witness answered, but has lost its state and gives no vote. Only `mfs-ha votes` tells
    /// this from silence.
    Abstains,
}

impl WitnessVoteState {
    /// Parses a holder as `mfs-ha votes` prints it.
    pub fn from_holder(holder: &str) -> Self {
        match VoteHolder::parse(holder) {
            VoteHolder::Nobody => Self::Free,
            VoteHolder::Unknown => Self::Silent,
            VoteHolder::Master("?") => Self::Abstains,
            VoteHolder::Master(holder) => Self::Held(holder.to_owned()),
        }
    }

    /// Returns whether the witness counts towards a quorum.
    pub fn can_vote(&self) -> bool {
        matches!(self, Self::Free | Self::Held(_))
    }
}

impl HaReport {
    /// Returns whether DRBD is connected without a resync.
    pub fn is_replicating(&self) -> bool {
        is_replicating(&DrbdConnectionState::from_drbd_name(&self.connection))
    }

    /// Classifies the message in `why`. Without a message, returns [`UnhealthyReason::Other`].
    pub fn unhealthy_reason(&self) -> UnhealthyReason {
        self.codes.classify(&self.unhealthy_reason)
    }

    /// Returns whether the answers of a majority of each witness set satisfy `predicate`. There are
    /// two sets while the witnesses change. Returns `false` if the witnesses were not queried.
    pub fn has_majority_where(&self, predicate: impl Fn(&WitnessVoteState) -> bool) -> bool {
        let Some(votes) = &self.votes else { return false };
        let lists = if self.witness_lists.is_empty() {
            vec![votes.keys().copied().collect()]
        } else {
            self.witness_lists.clone()
        };
        lists.iter().all(|list| {
            list.iter().filter(|witness| votes.get(witness).is_some_and(&predicate)).count() * 2
                > list.len()
        })
    }

    /// Returns whether any witness is reported as silent.
    pub fn has_silent_witness(&self) -> bool {
        self.votes.iter().flatten().any(|(_, vote)| *vote == WitnessVoteState::Silent)
    }
}

/// Parses the output of `mfs-ha votes`, which has lines such as `10.0.0.1: nobody`.
pub fn parse_votes(output: &str) -> Result<BTreeMap<Ipv4Addr, WitnessVoteState>, FactError> {
    let parse_line = |line: &str| -> Option<(Ipv4Addr, WitnessVoteState)> {
        let (address, holder) = line.split_once(": ")?;
        Some((address.parse().ok()?, WitnessVoteState::from_holder(holder)))
    };
    let line = |line: &str| {
        parse_line(line)
            .ok_or_else(|| FactError::new("mfs-ha votes", "a witness and who holds its vote", line))
    };
    output.lines().map(line).collect()
}

/// Parses the `key=value` lines that `mfs-ha report` prints. Fails if a required key is missing.
pub fn parse_ha_report(output: &str) -> Result<HaReport, FactError> {
    let ReportLines { keys, votes, obstacles, codes } = group_report_lines(output)?;
    let obstacles =
        obstacles.into_iter().filter_map(|line| PromotionObstacle::parse(line, &codes)).collect();

    let required = |key: &str| {
        keys.get(key)
            .map(|v| (*v).to_owned())
            .ok_or_else(|| FactError::new(NAME, &format!("the key {key}"), output))
    };
    let is_yes = |key: &str| required(key).map(|v| v == "yes");
    let number = |key: &str| required(key).map(|v| v.parse::<u64>().ok());
    let suspension = |key: &str| -> Result<Option<TimedSuspension>, FactError> {
        let seconds_left = number(&format!("{key}_left"))?;
        let set_by = keys.get(format!("{key}_by").as_str()).copied().unwrap_or_default().to_owned();
        let reason = required(key)?;
        Ok(seconds_left.map(|seconds_left| TimedSuspension { seconds_left, reason, set_by }))
    };

    Ok(HaReport {
        node: required("node")?,
        requested_role: required("wish")?,
        role: required("role")?,
        peer_role: required("peer_role")?,
        connection: required("connection")?,
        disk: required("disk")?,
        peer_disk: required("peer_disk")?,
        mounted: is_yes("mounted")?,
        master: required("master")?,
        listening: is_yes("listening")?,
        vip: is_yes("vip")?,
        healthy: match required("health")?.as_str() {
            "0" => Some(true),
            "1" => Some(false),
            _ => None,
        },
        unhealthy_reason: required("why")?,
        codes,
        fault: suspension("fault")?,
        hold: suspension("hold")?,
        restarting: number("restarting_left")?.is_some(),
        busy: is_yes("busy")?,
        holds_votes: is_yes("holding")?,
        keepalived: required("keepalived")?,
        worker: required("worker")?,
        agent: required("agent")?,
        lost_seconds: number("lost_since")?,
        space: keys.get("space").and_then(|line| MetadataVolumeSpace::parse(line)),
        // Older scripts do not report this.
        witness_change_pending: keys.get("witnesses_change") == Some(&"yes"),
        witness_lists: parse_witness_lists(keys.get("witness_lists").copied().unwrap_or_default())?,
        new_chunks_unknown_reason: keys
            .get("new_chunks")
            .and_then(|v| v.strip_prefix("unknown: "))
            .map(str::to_owned),
        readiness: keys
            .get("ready_age")
            .and_then(|age| age.parse().ok())
            .map(|age| StandbyReadiness { age, obstacles }),
        votes,
        rolled_back: match keys.get("rolled_back").copied() {
            None | Some("no") => None,
            Some(extent) => Some(
                parse_enum_variant(extent)
                    .ok_or_else(|| FactError::new(NAME, "what was rolled back", extent))?,
            ),
        },
        witness_list_outdated: keys.get("witness_list_outdated") == Some(&"yes"),
        checkpoint_failure: match keys.get("checkpoint_failure").copied() {
            None | Some("") => None,
            Some(word) => Some(
                parse_enum_variant(word)
                    .ok_or_else(|| FactError::new(NAME, "why checkpoints fail", word))?,
            ),
        },
    })
}

/// The lines of a report, grouped by kind.
struct ReportLines<'a> {
    /// The values of the keys that occur once.
    keys: BTreeMap<&'a str, &'a str>,
    /// `None` if the witnesses were not queried.
    votes: Option<BTreeMap<Ipv4Addr, WitnessVoteState>>,
    obstacles: Vec<&'a str>,
    codes: MessageCodes,
}

/// Groups the `key=value` lines of a report. Fails on any other line that is not empty.
fn group_report_lines(output: &str) -> Result<ReportLines<'_>, FactError> {
    let mut keys: BTreeMap<&str, &str> = BTreeMap::new();
    let mut votes = BTreeMap::new();
    let mut were_queried = true;
    let mut obstacles = Vec::new();
    let mut codes = MessageCodes::default();
    for line in output.lines().filter(|l| !l.is_empty()) {
        let (key, value) =
            line.split_once('=').ok_or_else(|| FactError::new(NAME, "key=value", line))?;
        match (key, value) {
            ("vote", value) => {
                let (address, holder) = value.split_once(' ').unwrap_or((value, "?"));
                let address = address
                    .parse()
                    .map_err(|_| FactError::new(NAME, "a witness' address", line))?;
                let vote = match holder {
                    "?" => WitnessVoteState::Silent,
                    "-" => WitnessVoteState::Free,
                    holder => WitnessVoteState::Held(holder.to_owned()),
                };
                votes.insert(address, vote);
            }
            ("votes", "busy") => were_queried = false,
            ("lacks", value) => obstacles.push(value),
            ("code", value) => codes.add_lines(value),
            (key, value) => {
                keys.insert(key, value);
            }
        }
    }

    Ok(ReportLines { keys, votes: were_queried.then_some(votes), obstacles, codes })
}

/// Parses lists of addresses such as `10.0.0.1 10.0.0.2;10.0.0.1`. Empty lists, written as `none`,
/// are dropped.
fn parse_witness_lists(text: &str) -> Result<Vec<Vec<Ipv4Addr>>, FactError> {
    let address = |word: &str| {
        word.parse().map_err(|_| FactError::new(NAME, "lists of witnesses' addresses", text))
    };
    let list = |words: &str| {
        words
            .split_whitespace()
            .filter(|w| *w != "none")
            .map(address)
            .collect::<Result<Vec<_>, _>>()
    };
    let lists: Vec<Vec<Ipv4Addr>> = text.split(';').map(list).collect::<Result<_, _>>()?;
    Ok(lists.into_iter().filter(|l| !l.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVE: &str = include_str!("../../tests/fixtures/ha/report-active.txt");

    #[test]
    fn parses_an_active_node_on_hold() {
        let report = parse_ha_report(ACTIVE).unwrap();
        assert_eq!(
            (report.node.as_str(), report.role.as_str(), report.healthy),
            ("m1", "Primary", Some(true))
        );
        let hold = report.hold.unwrap();
        assert_eq!((hold.set_by.as_str(), hold.reason.as_str()), ("ann@desk", "new switch"));
        assert!(hold.seconds_left > 0 && report.fault.is_none() && !report.busy);
        assert_eq!(report.votes.unwrap().len(), 1);
    }

    #[test]
    fn parses_free_held_silent_and_unqueried_votes() {
        let with = |votes: &str| {
            let rest: String = ACTIVE
                .lines()
                .filter(|l| !l.starts_with("vote"))
                .map(|l| format!("{l}\n"))
                .collect();
            parse_ha_report(&format!("{rest}{votes}")).unwrap().votes
        };
        let votes = with("vote=10.0.0.1 m2\nvote=10.0.0.2 -\nvote=10.0.0.3 ?\n").unwrap();
        let all: Vec<&WitnessVoteState> = votes.values().collect();
        assert_eq!(
            all,
            [
                &WitnessVoteState::Held("m2".into()),
                &WitnessVoteState::Free,
                &WitnessVoteState::Silent
            ]
        );
        assert_eq!(with("votes=busy\n"), None);

        let change = |line: &str| {
            parse_ha_report(&format!("{ACTIVE}{line}")).unwrap().witness_change_pending
        };
        assert!(
            change("witnesses_change=yes\n") && !change("witnesses_change=no\n") && !change("")
        );
        assert!(parse_ha_report("vote=nonsense -\n").is_err());
    }

    #[test]
    fn parses_promotion_obstacles_of_a_standby() {
        let ready = |lines: &str| parse_ha_report(&format!("{ACTIVE}{lines}")).unwrap().readiness;
        assert_eq!((ready(""), ready("ready_age=\n")), (None, None));
        assert_eq!(
            ready("ready_age=12\n"),
            Some(StandbyReadiness { age: 12, obstacles: Vec::new() })
        );

        let lacks = ready(
            "ready_age=12\n\
             lacks=votes 1 of 3 witnesses answer\n\
             lacks=account there is no user mfs\n",
        )
        .unwrap()
        .obstacles;
        assert_eq!(
            lacks.iter().map(PromotionObstacle::blocks_switchover).collect::<Vec<_>>(),
            [false, true]
        );
        assert_eq!(lacks[1].reason, "there is no user mfs");
    }

    #[test]
    fn messages_are_classified_by_their_codes_or_as_those_of_a_released_agent() {
        let classify = |lines: &str| {
            let report = parse_ha_report(&format!("{ACTIVE}ready_age=1\n{lines}")).unwrap();
            (report.unhealthy_reason(), report.readiness.unwrap().obstacles[0].volume_problem)
        };
        let expected = (UnhealthyReason::Switchover, Some(VolumeProblem::MountPointInUse));
        assert_eq!(
            classify(
                "why=moving\n\
                 lacks=volume busy\n\
                 code=switchover moving\n\
                 code=mount-point-in-use busy\n"
            ),
            expected
        );
        assert_eq!(
            classify(
                "why=planned switchover to m2 (x)\n\
                 lacks=volume tmpfs is mounted at /data\n"
            ),
            expected
        );
        assert_eq!(
            classify("lacks=mount tmpfs is mounted at /data\n"),
            (UnhealthyReason::Other, None)
        );
    }

    #[test]
    fn parses_witness_lists() {
        let lists = |line: &str| {
            parse_ha_report(&format!("{ACTIVE}{line}"))
                .map(|r| r.witness_lists.iter().map(Vec::len).collect::<Vec<_>>())
        };
        assert_eq!(lists("witness_lists=10.0.0.1 10.0.0.2 10.0.0.3;10.0.0.1\n").unwrap(), [3, 1]);
        assert_eq!(lists("witness_lists=10.0.0.1;none\n").unwrap(), [1]);
        for none in ["witness_lists=\n", "witness_lists=none\n", ""] {
            assert!(lists(none).unwrap().is_empty(), "{none}");
        }
        assert!(lists("witness_lists=10.0.0.1 cs1\n").is_err());
    }

    #[test]
    fn parses_metadata_volume_space() {
        assert_eq!(
            parse_ha_report(ACTIVE).unwrap().space.unwrap().describe(),
            "7012 of 7894 MiB free, 394 MiB in reserve"
        );
        let full = MetadataVolumeSpace::parse("full 3 505 0").unwrap();
        assert_eq!(
            (full.state, full.describe().as_str()),
            (SpaceState::Full, "3 of 505 MiB free, no reserve")
        );
        for other in ["", "ok", "ok 1 2", "fine 1 2 3", "low x 2 3"] {
            assert_eq!(MetadataVolumeSpace::parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_missing_key_is_named() {
        let without: String =
            ACTIVE.lines().filter(|l| !l.starts_with("busy=")).map(|l| format!("{l}\n")).collect();
        assert!(parse_ha_report(&without).unwrap_err().to_string().contains("the key busy"));
        assert!(parse_ha_report("usage\n").is_err());
    }

    #[test]
    fn parses_a_rollback_and_an_outdated_witness_list() {
        let parse = |lines: &str| {
            parse_ha_report(&format!("{ACTIVE}{lines}"))
                .map(|report| (report.rolled_back, report.witness_list_outdated))
        };
        assert_eq!(parse(""), Ok((None, false)));
        assert_eq!(parse("rolled_back=no\nwitness_list_outdated=no\n"), Ok((None, false)));
        assert_eq!(parse("rolled_back=disk\n"), Ok((Some(RollbackExtent::Disk), false)));
        assert_eq!(
            parse("rolled_back=system\nwitness_list_outdated=yes\n"),
            Ok((Some(RollbackExtent::System), true))
        );
        assert!(parse("rolled_back=perhaps\n").is_err());

        let failure = |word: &str| {
            parse_ha_report(&format!("{ACTIVE}checkpoint_failure={word}\n"))
                .unwrap()
                .checkpoint_failure
        };
        let expected =
            [None, Some(CheckpointFailure::DiskUnreadable), Some(CheckpointFailure::PeerSilent)];
        assert_eq!(["", "disk-unreadable", "peer-silent"].map(failure), expected);
    }
}
