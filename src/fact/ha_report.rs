//! Every layer of a master's takeover as its own agent sees it: the answer of `mfs-ha report`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_status::{MessageCodes, TrialOutcome, UnhealthyReason, VolumeProblem, VoteHolder};
use serde::{Deserialize, Serialize};

use super::{FactError, variant};

const NAME: &str = "mfs-ha report";

/// One master's layers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct HaReport {
    /// Node name, as its own settings have it.
    pub node: String,
    /// The role that keepalived requested last: `master`, `backup`, `fault`, `stop`, `undecided`, `none`.
    pub wish: String,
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
    /// Whether the agent calls the node healthy; `None` when it never ran.
    pub healthy: Option<bool>,
    /// Why not.
    pub why: String,
    /// The status codes of the messages in this report; empty if the agent is of a released version.
    #[serde(skip)]
    pub codes: MessageCodes,
    pub fault: Option<Pause>,
    pub hold: Option<Pause>,
    /// Whether mfsmaster is being restarted without a takeover.
    pub restarting: bool,
    /// Whether a promotion or demotion is under way.
    pub busy: bool,
    /// Whether this node holds the votes.
    pub holding: bool,
    /// `ActiveState` of keepalived.
    pub keepalived: String,
    /// `ActiveState` of the worker.
    pub worker: String,
    /// `ActiveState` of the agent.
    pub agent: String,
    /// Seconds since replication was lost.
    pub lost_seconds: Option<u64>,
    /// Space of the metadata volume, on the active node; `None` where the agent has not looked.
    pub space: Option<Space>,
    /// Whether a change of the witnesses is not finished: a majority of those of before is needed too.
    pub witnesses_change: bool,
    /// The lists of witnesses that must each agree by majority: one, and those of before too while the witnesses change. A list
    /// without any is left out; empty where the script is an earlier one and does not tell.
    pub witness_lists: Vec<Vec<Ipv4Addr>>,
    /// Why a start here would not learn which new chunks are on no chunkserver, though all are asked for it: a write that was
    /// under way might then fail. `None` when it would, when not all chunkservers are witnesses, or when the script does not tell.
    pub new_chunks_untold: Option<String>,
    /// On a standby: what it would lack at a promotion; `None` where the script does not tell.
    pub ready: Option<Ready>,
    /// Each witness asked and its answer; `None` when another question was under way.
    pub votes: Option<BTreeMap<Ipv4Addr, Vote>>,
}

/// Why a master's HA agent has not answered a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AgentQueryError {
    /// `mfs-ha` is not installed on the master, or does not know the command.
    #[error("its takeover script is missing or too old: run `mfsctl provision`")]
    AgentMissing,
    /// The master could not be reached, or the command failed or printed something invalid.
    #[error("{0}")]
    Failed(String),
}

/// Something that ends by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Pause {
    /// Seconds left.
    pub left: u64,
    pub why: String,
    /// Who set it, `user@host`; empty for a fault.
    pub by: String,
}

impl Pause {
    /// In words: for how long, by whom, why.
    pub fn describe(&self) -> String {
        let by = if self.by.is_empty() { "somebody" } else { &self.by };
        format!("paused for another {}, by {by}: {}", self.remaining(), self.why)
    }

    /// The time left: `59 s`, `24 min`.
    pub fn remaining(&self) -> String {
        match self.left {
            seconds @ ..120 => format!("{seconds} s"),
            seconds => format!("{} min", seconds.div_ceil(60)),
        }
    }
}

/// Space of the metadata volume as the agent of the active node sees it: `low 512 20460 1023`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Space {
    pub state: SpaceState,
    /// MiB free, the reserve not counted.
    pub free_mib: u64,
    /// MiB in all.
    pub total_mib: u64,
    /// MiB in reserve; 0 when it is given up, or not made yet.
    pub reserve_mib: u64,
    /// MiB that mfsmaster needs to store its whole metadata, where there are fewer: it ends at the next full hour. `mfs-ha report` does not
    /// tell it.
    #[serde(skip)]
    pub needed_mib: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SpaceState {
    /// Enough.
    Ok,
    /// Nearly full.
    Low,
    /// Full: the reserve is given up.
    Full,
}

impl Space {
    /// Reads the agent's line; `None` when it is empty or of another form.
    pub fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let state = variant(words.next()?)?;
        let mut number = || words.next()?.parse().ok();
        Some(Self { state, free_mib: number()?, total_mib: number()?, reserve_mib: number()?, needed_mib: None })
    }

    /// `512 of 20460 MiB free, 1023 MiB in reserve`.
    pub fn words(&self) -> String {
        let reserve = if self.reserve_mib == 0 { "no reserve".to_owned() } else { format!("{} MiB in reserve", self.reserve_mib) };
        format!("{} of {} MiB free, {reserve}", self.free_mib, self.total_mib)
    }
}

/// What a standby's last look at all that a promotion will need found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Ready {
    /// Seconds since then; it looks every minute.
    pub age: u64,
    pub lacks: Vec<Lack>,
}

/// What came of a start of mfsmaster with the node's own configuration, on an empty file system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tried {
    /// Why it was not possible; nothing is proven then.
    pub untried: Option<String>,
    /// What it refuses, a sentence each: a setting, or a line of mfsexports.cfg.
    pub refused: Vec<String>,
}

impl Tried {
    /// Reads `starts`, `fails` or `untried WHY`.
    pub fn read(outcome: &str) -> Self {
        match TrialOutcome::parse(outcome) {
            Some(TrialOutcome::NotRun(reason)) => Self { untried: Some(reason), refused: Vec::new() },
            _ => Self::default(),
        }
    }

    /// What `mfs-ha trial` came to, by its exit status; `None` without an answer: then what was known before still counts.
    pub fn of_command(status: i32, said: &str) -> Option<Self> {
        match status {
            0 => Some(Self::default()),
            1 => Some(Self { untried: None, refused: said.lines().map(str::to_owned).collect() }),
            _ => None,
        }
    }
}

/// Something without which a promotion would fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Lack {
    /// One word: `worker`, `keepalived`, `configuration`, `account`, `settings`, `program`, `port`, `room`, `volume`, `mount`, `votes`,
    /// `address`.
    pub kind: String,
    /// What was found.
    pub why: String,
    /// The specific problem if `kind` is `volume`.
    #[serde(skip)]
    pub volume_problem: Option<VolumeProblem>,
}

/// The kind of what mfsmaster refuses of its configuration.
pub const REFUSED: &str = "settings";

impl Lack {
    /// Creates a finding that is not about the volume, and so needs no status code.
    pub fn new(kind: &str, why: String) -> Self {
        Self { kind: kind.to_owned(), why, volume_problem: None }
    }

    /// Reads `KIND WHY`, and classifies it by the codes that came with it.
    pub fn read(line: &str, codes: &MessageCodes) -> Option<Self> {
        let (kind, why) = line.split_once(' ')?;
        Some(Self { volume_problem: (kind == "volume").then(|| codes.classify(why)), ..Self::new(kind, why.to_owned()) })
    }

    /// Whether it also keeps a planned move from ending well: the witnesses are asked only where the peer is lost. What mfsmaster refuses
    /// has a pre-check of its own.
    pub fn hinders_a_planned_move(&self) -> bool {
        self.kind != "votes" && self.kind != REFUSED
    }
}

/// What a witness said.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "answer", content = "holder")]
pub enum Vote {
    /// Nobody holds its word.
    Free,
    /// This node holds it.
    Held(String),
    /// It did not answer.
    Silent,
}

impl HaReport {
    /// Classifies the message in `why`. Without a message that is [`UnhealthyReason::Other`].
    pub fn unhealthy_reason(&self) -> UnhealthyReason {
        self.codes.classify(&self.why)
    }

    /// Whether most witnesses of each list answered so: while the witnesses change a majority of each list is needed.
    pub fn most(&self, so: impl Fn(&Vote) -> bool) -> bool {
        let Some(votes) = &self.votes else { return false };
        let lists = if self.witness_lists.is_empty() { vec![votes.keys().copied().collect()] } else { self.witness_lists.clone() };
        lists.iter().all(|list| list.iter().filter(|witness| votes.get(witness).is_some_and(&so)).count() * 2 > list.len())
    }

    /// Whether so many witnesses were silent that the others are no majority.
    pub fn lacks_majority(&self) -> bool {
        let silent = |vote: &Vote| *vote == Vote::Silent;
        self.votes.as_ref().is_some_and(|votes| votes.values().any(silent)) && !self.most(|vote| !silent(vote))
    }
}

/// Reads what `mfs-ha votes` prints: `10.0.0.1: nobody`.
pub fn parse_votes(text: &str) -> Result<BTreeMap<Ipv4Addr, Vote>, FactError> {
    let read = |line: &str| -> Option<(Ipv4Addr, Vote)> {
        let (address, holder) = line.split_once(": ")?;
        let vote = match VoteHolder::parse(holder) {
            VoteHolder::Nobody => Vote::Free,
            VoteHolder::Unknown => Vote::Silent,
            VoteHolder::Master(holder) => Vote::Held(holder.to_owned()),
        };
        Some((address.parse().ok()?, vote))
    };
    let line = |line: &str| read(line).ok_or_else(|| FactError::new("mfs-ha votes", "a witness and who holds its vote", line));
    text.lines().map(line).collect()
}

/// Reads what `mfs-ha report` prints.
pub fn parse(text: &str) -> Result<HaReport, FactError> {
    let mut keys: BTreeMap<&str, &str> = BTreeMap::new();
    let mut votes = BTreeMap::new();
    let mut asked = true;
    let (mut lacks, mut codes) = (Vec::new(), MessageCodes::default());
    for line in text.lines().filter(|l| !l.is_empty()) {
        let (key, value) = line.split_once('=').ok_or_else(|| FactError::new(NAME, "key=value", line))?;
        match (key, value) {
            ("vote", value) => {
                let (address, holder) = value.split_once(' ').unwrap_or((value, "?"));
                let address = address.parse().map_err(|_| FactError::new(NAME, "a witness' address", line))?;
                let vote = match holder {
                    "?" => Vote::Silent,
                    "-" => Vote::Free,
                    holder => Vote::Held(holder.to_owned()),
                };
                votes.insert(address, vote);
            }
            ("votes", "busy") => asked = false,
            ("lacks", value) => lacks.push(value),
            ("code", value) => codes.add_lines(value),
            (key, value) => {
                keys.insert(key, value);
            }
        }
    }
    let lacks = lacks.into_iter().filter_map(|line| Lack::read(line, &codes)).collect();
    let word = |key: &str| keys.get(key).map(|v| (*v).to_owned()).ok_or_else(|| FactError::new(NAME, &format!("the key {key}"), text));
    let yes = |key: &str| word(key).map(|v| v == "yes");
    let number = |key: &str| word(key).map(|v| v.parse::<u64>().ok());
    let pause = |key: &str| -> Result<Option<Pause>, FactError> {
        let left = number(&format!("{key}_left"))?;
        let by = keys.get(format!("{key}_by").as_str()).copied().unwrap_or_default().to_owned();
        let why = word(key)?;
        Ok(left.map(|left| Pause { left, why, by }))
    };
    Ok(HaReport {
        node: word("node")?,
        wish: word("wish")?,
        role: word("role")?,
        peer_role: word("peer_role")?,
        connection: word("connection")?,
        disk: word("disk")?,
        peer_disk: word("peer_disk")?,
        mounted: yes("mounted")?,
        master: word("master")?,
        listening: yes("listening")?,
        vip: yes("vip")?,
        healthy: match word("health")?.as_str() {
            "0" => Some(true),
            "1" => Some(false),
            _ => None,
        },
        why: word("why")?,
        codes,
        fault: pause("fault")?,
        hold: pause("hold")?,
        restarting: number("restarting_left")?.is_some(),
        busy: yes("busy")?,
        holding: yes("holding")?,
        keepalived: word("keepalived")?,
        worker: word("worker")?,
        agent: word("agent")?,
        lost_seconds: number("lost_since")?,
        space: keys.get("space").and_then(|line| Space::parse(line)),
        // Scripts of before do not tell.
        witnesses_change: keys.get("witnesses_change") == Some(&"yes"),
        witness_lists: lists(keys.get("witness_lists").copied().unwrap_or_default())?,
        new_chunks_untold: keys.get("new_chunks").and_then(|v| v.strip_prefix("unknown: ")).map(str::to_owned),
        ready: keys.get("ready_age").and_then(|age| age.parse().ok()).map(|age| Ready { age, lacks }),
        votes: asked.then_some(votes),
    })
}

/// Reads lists of addresses: `10.0.0.1 10.0.0.2;10.0.0.1`; `none` is a list without any.
fn lists(text: &str) -> Result<Vec<Vec<Ipv4Addr>>, FactError> {
    let address = |word: &str| word.parse().map_err(|_| FactError::new(NAME, "lists of witnesses' addresses", text));
    let list = |words: &str| words.split_whitespace().filter(|w| *w != "none").map(address).collect::<Result<Vec<_>, _>>();
    let lists: Vec<Vec<Ipv4Addr>> = text.split(';').map(list).collect::<Result<_, _>>()?;
    Ok(lists.into_iter().filter(|l| !l.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVE: &str = include_str!("../../tests/fixtures/ha/report-active.txt");

    #[test]
    fn an_active_node_on_hold() {
        let report = parse(ACTIVE).unwrap();
        assert_eq!((report.node.as_str(), report.role.as_str(), report.healthy), ("m1", "Primary", Some(true)));
        let hold = report.hold.unwrap();
        assert_eq!((hold.by.as_str(), hold.why.as_str()), ("ann@desk", "new switch"));
        assert!(hold.left > 0 && report.fault.is_none() && !report.busy);
        assert_eq!(report.votes.unwrap().len(), 1);
    }

    #[test]
    fn votes_free_held_silent_or_not_asked() {
        let with = |votes: &str| {
            let rest: String = ACTIVE.lines().filter(|l| !l.starts_with("vote")).map(|l| format!("{l}\n")).collect();
            parse(&format!("{rest}{votes}")).unwrap().votes
        };
        let votes = with("vote=10.0.0.1 m2\nvote=10.0.0.2 -\nvote=10.0.0.3 ?\n").unwrap();
        let all: Vec<&Vote> = votes.values().collect();
        assert_eq!(all, [&Vote::Held("m2".into()), &Vote::Free, &Vote::Silent]);
        assert_eq!(with("votes=busy\n"), None);
        let change = |line: &str| parse(&format!("{ACTIVE}{line}")).unwrap().witnesses_change;
        assert!(change("witnesses_change=yes\n") && !change("witnesses_change=no\n") && !change(""));
        assert!(parse("vote=nonsense -\n").is_err());
    }

    #[test]
    fn what_a_standby_lacks() {
        let ready = |lines: &str| parse(&format!("{ACTIVE}{lines}")).unwrap().ready;
        assert_eq!((ready(""), ready("ready_age=\n")), (None, None));
        assert_eq!(ready("ready_age=12\n"), Some(Ready { age: 12, lacks: Vec::new() }));
        let lacks = ready("ready_age=12\nlacks=votes 1 of 3 witnesses answer\nlacks=account there is no user mfs\n").unwrap().lacks;
        assert_eq!(lacks.iter().map(Lack::hinders_a_planned_move).collect::<Vec<_>>(), [false, true]);
        assert_eq!(lacks[1].why, "there is no user mfs");
    }

    #[test]
    fn messages_are_classified_by_their_codes_or_as_those_of_a_released_agent() {
        let classify = |lines: &str| {
            let report = parse(&format!("{ACTIVE}ready_age=1\n{lines}")).unwrap();
            (report.unhealthy_reason(), report.ready.unwrap().lacks[0].volume_problem)
        };
        let expected = (UnhealthyReason::Switchover, Some(VolumeProblem::MountPointInUse));
        assert_eq!(classify("why=moving\nlacks=volume busy\ncode=switchover moving\ncode=mount-point-in-use busy\n"), expected);
        assert_eq!(classify("why=planned switchover to m2 (x)\nlacks=volume tmpfs is mounted at /data\n"), expected);
        assert_eq!(classify("lacks=mount tmpfs is mounted at /data\n"), (UnhealthyReason::Other, None));
    }

    #[test]
    fn lists_of_witnesses() {
        let lists = |line: &str| parse(&format!("{ACTIVE}{line}")).map(|r| r.witness_lists.iter().map(Vec::len).collect::<Vec<_>>());
        assert_eq!(lists("witness_lists=10.0.0.1 10.0.0.2 10.0.0.3;10.0.0.1\n").unwrap(), [3, 1]);
        assert_eq!(lists("witness_lists=10.0.0.1;none\n").unwrap(), [1]);
        for none in ["witness_lists=\n", "witness_lists=none\n", ""] {
            assert!(lists(none).unwrap().is_empty(), "{none}");
        }
        assert!(lists("witness_lists=10.0.0.1 cs1\n").is_err());
    }

    #[test]
    fn the_space_of_the_volume() {
        assert_eq!(parse(ACTIVE).unwrap().space.unwrap().words(), "7012 of 7894 MiB free, 394 MiB in reserve");
        let full = Space::parse("full 3 505 0").unwrap();
        assert_eq!((full.state, full.words().as_str()), (SpaceState::Full, "3 of 505 MiB free, no reserve"));
        for other in ["", "ok", "ok 1 2", "fine 1 2 3", "low x 2 3"] {
            assert_eq!(Space::parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_missing_key_is_named() {
        let without: String = ACTIVE.lines().filter(|l| !l.starts_with("busy=")).map(|l| format!("{l}\n")).collect();
        assert!(parse(&without).unwrap_err().to_string().contains("the key busy"));
        assert!(parse("usage\n").is_err());
    }
}
