//! The record from which an interrupted rolling reboot continues. The main type is
//! [`RebootProgress`].
//!
//! Both masters keep a copy, because either may be rebooting when the next run begins, possibly on
//! another operator's computer.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::health::reboot::{KnownProblems, is_only_client, list_known_problems};
use crate::inventory::layout::{PENDING_DIR, REBOOT_MARKER};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::{self, ClusterState, HostAction};
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::Operation;
use crate::workflow::single_action::capture_output;

pub const FORGET_HINT: &str = "to abandon the unfinished run: `mfsctl reboot --forget`";

const READ_SCRIPT: &str = r#"[ ! -e "$1/$2" ] || cat "$1/$2""#;
/// Replaces the record atomically. A lost connection truncates the input, which then lacks its
/// final line break.
const WRITE_SCRIPT: &str = r#"IFS= read -r record && mkdir -p "$1" &&
printf '%s\n' "$record" | dd of="$1/.$2" conv=fsync status=none && mv -f "$1/.$2" "$1/$2""#;
const REMOVE_SCRIPT: &str = r#"rm -f "$1/$2""#;

/// The next thing to do for the node whose turn it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebootPhase {
    /// Run the `--before` command.
    Prepare,
    /// Reboot the node, unless it no longer has this boot id.
    Reboot(String),
    /// Wait for the node's services, end its maintenance, and run the `--after` command.
    Rejoin,
    /// Wait until the cluster is healthy.
    Verify,
}

/// How far a rolling reboot has got.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebootProgress {
    /// How often the record has been saved. If the masters' copies differ, the higher revision
    /// counts.
    revision: u64,
    /// When the first run began, in seconds since 1970.
    pub started_at: u64,
    /// All selected nodes.
    pub nodes: BTreeSet<String>,
    pub finished: BTreeSet<String>,
    /// The node whose turn it is, and its phase.
    pub current: Option<(String, RebootPhase)>,
    /// The problems that the cluster had before the first run.
    pub known_problems: KnownProblems,
    /// Which of the flags `--before` and `--after` the first run had. Their commands are not
    /// stored, because they may hold secrets.
    pub hook_flags: BTreeSet<String>,
}

impl RebootProgress {
    pub fn new(
        nodes: BTreeSet<String>,
        hook_flags: BTreeSet<String>,
        snapshot: &ClusterSnapshot,
    ) -> Self {
        let started_at = jiff::Timestamp::now().as_second().unsigned_abs();
        let known_problems = list_known_problems(&snapshot.report);
        Self {
            revision: 0,
            started_at,
            nodes,
            finished: BTreeSet::new(),
            current: None,
            known_problems,
            hook_flags,
        }
    }

    /// Returns whether the record has been saved, which happens before the first change.
    pub fn has_begun(&self) -> bool {
        self.revision > 0
    }

    /// Returns the unfinished nodes in the order of their reboots: the current one, the other
    /// servers, the standby, the active master, and the clients. This order needs only one
    /// switchover.
    pub fn remaining<'a>(&self, cluster: &'a Cluster, state: &ClusterState) -> Vec<&'a Node> {
        let active = &step::active_master(cluster, state).name;
        let mut nodes: Vec<&Node> = cluster
            .nodes
            .iter()
            .filter(|n| self.nodes.contains(&n.name) && !self.finished.contains(&n.name))
            .collect();
        nodes.sort_by_key(|n| {
            (
                self.phase_of(n).is_none(),
                is_only_client(n),
                n.has_role(NodeRole::Master),
                n.name == *active,
            )
        });
        nodes
    }

    /// Returns the phase of `node` if it is the current one.
    pub fn phase_of(&self, node: &Node) -> Option<RebootPhase> {
        self.current.clone().filter(|(name, _)| *name == node.name).map(|(_, phase)| phase)
    }

    /// Reads the newest record from the masters. A master that does not answer is tolerated only if
    /// the record says that it is rebooting.
    pub fn load(operation: &mut Operation, state: &ClusterState) -> Result<Option<Self>> {
        let mut copies = Vec::<Self>::new();
        let mut failures = Vec::new();
        for master in operation.cluster.nodes_with_role(NodeRole::Master) {
            let answer = match step::facts_of(state, &master.name) {
                Some(_) => capture_output(operation, master, &record_action("read", READ_SCRIPT))
                    .map_err(|error| error.message()),
                None => Err(format!(
                    "{}: {}",
                    master.name,
                    step::survey_failure_reason(state, &master.name)
                )),
            };

            let damaged = |error| {
                Error::failed(format!(
                    "{}: {PENDING_DIR}/{REBOOT_MARKER} is damaged: {error}",
                    master.name
                ))
                .hint(FORGET_HINT)
            };
            match answer {
                Ok(text) if text.is_empty() => {}
                Ok(text) => copies.push(serde_json::from_str(&text).map_err(damaged)?),
                Err(reason) => failures.push((master, reason)),
            }
        }

        let newest = copies.into_iter().max_by_key(|copy| copy.revision);
        let is_rebooting = |master: &Node| {
            matches!(
                newest.as_ref().and_then(|record| record.phase_of(master)),
                Some(RebootPhase::Reboot(_))
            )
        };
        match failures.into_iter().find(|(master, _)| !is_rebooting(master)) {
            Some((_, reason)) => Err(Error::refused(reason)
                .hint("both masters must be reachable, because they record the progress")),
            None => Ok(newest),
        }
    }

    /// Writes the record to both masters.
    pub fn save(&mut self, operation: &mut Operation) -> Result<()> {
        self.revision += 1;
        run_on_masters(
            operation,
            &record_action("save", WRITE_SCRIPT)
                .with_stdin(format!("{}\n", serde_json::json!(self))),
        )
    }

    /// Removes any record from both masters.
    pub fn remove(operation: &mut Operation) -> Result<()> {
        run_on_masters(operation, &record_action("remove", REMOVE_SCRIPT))
    }
}

fn record_action(verb: &str, script: &str) -> HostAction {
    HostAction::run(
        format!("{verb} the progress of the reboots"),
        ["sh", "-c", script, &format!("{verb}-progress"), PENDING_DIR, REBOOT_MARKER],
    )
}

fn run_on_masters(operation: &mut Operation, action: &HostAction) -> Result<()> {
    operation
        .cluster
        .nodes_with_role(NodeRole::Master)
        .try_for_each(|master| capture_output(operation, master, action).map(drop))
}
