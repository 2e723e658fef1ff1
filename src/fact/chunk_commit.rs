//! Probes whether each chunkserver of a node has loaded the library for chunk commit. Start with
//! [`chunk_commit_probe`] and [`HostFacts::chunk_commit_state`].

use std::collections::BTreeMap;

use agent_status::FlushCounters;
use remote::shell;

use super::{HostFacts, ShellProbe, split_sections};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::model::Node;

pub const NAME: &str = "chunk-commit";

/// The state of each chunkserver of a node, by the name of its unit without `.service`.
pub type ChunkCommitStates = BTreeMap<String, ChunkCommitState>;

/// Whether a chunkserver acknowledges only what is on its disks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChunkCommitState {
    /// Its process has loaded the library.
    Active(ChunkCommitActivity),
    /// It does not run, or runs without the library.
    Inactive,
    /// It was started without the library, because the trial failed for this reason.
    Unsupported(String),
    /// The node program is missing, is older than chunk commit, or did not answer.
    Unknown,
}

/// What the library has done since the start of its chunkserver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkCommitActivity {
    pub pid: u32,
    /// Whether the node program has another library, which the next start loads.
    pub is_outdated: bool,
    /// The number of disks that are being recovered after a crash, or wait for the master.
    pub recovering_disks: u32,
    /// The flushes. Each acknowledgement that was held back counts as one change.
    pub counters: FlushCounters,
    pub flush_errors: u64,
}

impl ChunkCommitState {
    /// Returns the keyword of this state in tables and in JSON.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Active(_) => "active",
            Self::Inactive => "inactive",
            Self::Unsupported(_) => "unsupported",
            Self::Unknown => "unknown",
        }
    }

    pub fn activity(&self) -> Option<&ChunkCommitActivity> {
        if let Self::Active(activity) = self { Some(activity) } else { None }
    }
}

impl HostFacts {
    /// Returns the state of one chunkserver. The library counts only in the main process of its
    /// unit.
    pub fn chunk_commit_state(&self, server: Chunkserver) -> &ChunkCommitState {
        let main_pid = self.units.get(&server.unit()).main_pid;
        match self.chunk_commit.get(&server.files().unit_name()) {
            Some(ChunkCommitState::Active(activity)) if Some(activity.pid) != main_pid => {
                &ChunkCommitState::Inactive
            }
            Some(state) => state,
            None => &ChunkCommitState::Unknown,
        }
    }
}

/// Builds the probe for the chunkservers of `node`, or returns `None` if it has none.
pub fn chunk_commit_probe(node: &Node) -> Option<ShellProbe> {
    let names = Vec::from_iter(node.chunkservers().map(|server| server.files().unit_name()));
    let script = format!(
        "for name in {}; do echo \"== $name\"; timeout 5 {HA_PROGRAM} chunk-commit status \
         \"$name\" 2>/dev/null; done; :",
        shell::shell_join(&names)
    );
    (!names.is_empty()).then(|| ShellProbe { name: NAME.to_owned(), script })
}

/// Parses the output of [`chunk_commit_probe`]. An incomplete answer is an unknown state.
pub fn parse_chunk_commit_states(output: &str) -> ChunkCommitStates {
    let sections = split_sections(output).into_iter();
    sections
        .map(|(name, lines)| {
            (name.to_owned(), parse_state(&lines).unwrap_or(ChunkCommitState::Unknown))
        })
        .collect()
}

/// Parses the `KEY=VALUE` lines of `chunk-commit status`.
fn parse_state(lines: &[&str]) -> Option<ChunkCommitState> {
    let value = |key: &str| lines.iter().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    let counter = |key: &str| value(key)?.parse::<u64>().ok();

    match value("state")? {
        "inactive" => Some(ChunkCommitState::Inactive),
        "unsupported" => Some(ChunkCommitState::Unsupported(value("reason")?.to_owned())),
        "active" => Some(ChunkCommitState::Active(ChunkCommitActivity {
            pid: value("pid")?.parse().ok()?,
            is_outdated: value("library")? == "outdated",
            recovering_disks: value("recovering")?.parse().ok()?,
            counters: FlushCounters {
                changes: counter("acknowledgements")?,
                flushes: counter("flushes")?,
                microseconds: counter("flush_microseconds")?,
            },
            flush_errors: counter("flush_errors")?,
        })),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;
    use crate::step::testing::{INSTANCE_NODE, StepFixture, cluster_with_node3};

    const ACTIVE: &str = "state=active\npid=77\nlibrary=outdated\nrecovering=2\n\
                          acknowledgements=640\nflushes=10\nflush_microseconds=80000\n\
                          flush_errors=1\n";

    fn parse(status: &str) -> ChunkCommitState {
        parse_chunk_commit_states(&format!("== unit\n{status}")).remove("unit").unwrap()
    }

    #[test]
    fn every_state_is_parsed() {
        let activity = ChunkCommitActivity {
            pid: 77,
            is_outdated: true,
            recovering_disks: 2,
            counters: FlushCounters { changes: 640, flushes: 10, microseconds: 80_000 },
            flush_errors: 1,
        };

        assert_eq!(parse(ACTIVE), ChunkCommitState::Active(activity));
        assert_eq!(parse("state=inactive\n"), ChunkCommitState::Inactive);
        assert_eq!(
            parse("state=unsupported\nreason=a=b\n"),
            ChunkCommitState::Unsupported("a=b".to_owned())
        );
    }

    #[test]
    fn an_incomplete_answer_is_unknown() {
        let truncated = ACTIVE.replace("flush_errors=1\n", "");
        for status in ["", "usage: mfs-ha COMMAND\n", "state=other\n", &truncated] {
            assert_eq!(parse(status), ChunkCommitState::Unknown, "{status}");
        }
    }

    #[test]
    fn the_probe_asks_for_each_chunkserver_even_without_the_node_program() {
        let cluster = cluster_with_node3(INSTANCE_NODE);
        let probe = chunk_commit_probe(cluster.node("node3").unwrap()).unwrap();

        let states =
            parse_chunk_commit_states(&run_shell(&probe.script.replace(HA_PROGRAM, "/missing")));

        let expected = ["moosefs-chunkserver", "moosefs-chunkserver@ssd"]
            .map(|name| (name.to_owned(), ChunkCommitState::Unknown));
        assert_eq!(states, expected.into());
        assert_eq!(chunk_commit_probe(cluster.node("node1").unwrap()), None);
    }

    #[test]
    fn the_library_in_another_process_does_not_count() {
        let mut world = StepFixture::new();
        world.run_chunkservers("node3", &parse(ACTIVE));
        let state = |world: &StepFixture| {
            world.view("node3").facts.chunk_commit_state(world.chunkserver("node3")).as_str()
        };
        assert_eq!(state(&world), "active");

        world.facts_mut("node3").units.0.values_mut().for_each(|unit| unit.main_pid = Some(78));
        assert_eq!(state(&world), "inactive");
    }
}
