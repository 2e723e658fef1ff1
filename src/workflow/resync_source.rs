//! Checks that a master has the newest data before that data is copied to the peer's new volume and
//! becomes authoritative. The entry point is [`check_resync_source`].
//!
//! A master continues alone only if it has the witnesses' votes, or if its peer was shut down first
//! and knows that. So if the surviving data is not being served, the witnesses and the survivor's
//! DRBD state show whether newer data was lost, as before a forced failover.

use std::time::Duration;

use remote::{CommandRequest, LogDetail};

use crate::error::{Error, ErrorKind, Result};
use crate::fact::cluster::is_waiting_for_quorum;
use crate::health::forced_failover::{self, WitnessVoteCounts};
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::plan::ClusterPlan;
use crate::step::ha_agent::switchover::ForceLevel;
use crate::step::storage::drbd::may_have_data;
use crate::step::{ClusterState, facts_of, is_primary};
use crate::workflow::operation::Operation;
use crate::workflow::rewind::REMOUNT_NOTICE;

/// A master whose data would become authoritative, although nothing proves that it is the newest.
pub struct UnverifiedResyncSource {
    /// The master that has the data.
    pub survivor: String,
    pub warning: String,
}

/// Checks a plan that would copy one master's data to a new volume on its peer.
///
/// Refuses if there is evidence that the peer had newer data. Returns `None` if the plan does no
/// such thing or is provably safe, and a warning if that cannot be determined.
pub fn check_resync_source(
    operation: &mut Operation,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> Result<Option<UnverifiedResyncSource>> {
    let cluster = operation.cluster;
    let Some((replaced, survivor)) = find_replaced_and_survivor(cluster, state, plan) else {
        return Ok(None);
    };

    let votes = query_witness_votes(operation, survivor).unwrap_or_default();
    let facts = facts_of(state, &survivor.name);
    let drbd = facts.and_then(|f| f.drbd.resource(cluster));
    let has_older_data = facts.is_some_and(|f| f.ha_agent.has_older_data());
    let replaced = &replaced.name;
    let survivor = &survivor.name;
    let loss = match forced_failover::assess_forced_failover(
        survivor,
        replaced,
        drbd,
        has_older_data,
        &votes,
    ) {
        Ok(assessment) if assessment.older_data || assessment.force_level == ForceLevel::Seize => {
            return Err(Error::refused(format!(
                "{replaced} may have had newer metadata than {survivor}, and would now receive the \
                 metadata of {survivor}"
            ))
            .hint(format!("may be lost: {}", assessment.loss))
            .hint(format!(
                "bring back the previous machine or disk of {replaced}: it has the newest metadata"
            ))
            .hint(
                "if it is lost, `mfsctl restore-meta --list` shows the available copies, and \
                 `mfsctl restore-meta` restores the best one (`mfsctl docs lost disk`)",
            ));
        }
        Ok(assessment) if assessment.force_level == ForceLevel::Claim => return Ok(None),
        Ok(assessment) => assessment.loss,
        Err((reason, _)) => format!("not known, because {reason}"),
    };

    let warning = format!(
        "{replaced} receives the metadata of {survivor}, which becomes authoritative, and mfsctl \
         cannot tell whether {replaced} had newer metadata (`mfsctl restore-meta --list` shows \
         other copies). May be lost: {loss}; {REMOUNT_NOTICE}"
    );
    Ok(Some(UnverifiedResyncSource { survivor: survivor.clone(), warning }))
}

/// Returns the master for which the plan creates a new DRBD volume, and its peer, whose data it
/// would receive. Returns `None` unless the peer has data and has no quorum: it is neither a Primary
/// that may write, nor holding the votes.
fn find_replaced_and_survivor<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> Option<(&'a Node, &'a Node)> {
    let creates_volume = |master: &Node| {
        plan.host(&master.name).is_some_and(|host| host.has_work_in_step("drbd-metadata"))
    };
    let is_new = |master: &Node| {
        creates_volume(master)
            && facts_of(state, &master.name).is_some_and(|facts| !may_have_data(master, facts))
    };
    let replaced = cluster.masters().into_iter().find(|master| is_new(master))?;
    let survivor = cluster.peer(replaced);
    let facts = facts_of(state, &survivor.name)?;
    let may_write = is_primary(cluster, state, &survivor.name)
        && !is_waiting_for_quorum(cluster, state, &survivor.name);
    let is_authoritative = facts.ha_agent.holds_votes || may_write;
    (may_have_data(survivor, facts) && !is_authoritative).then_some((replaced, survivor))
}

/// Runs `mfs-ha votes` on a master and returns the witnesses' votes. Refuses if the query fails.
pub fn query_witness_votes(operation: &mut Operation, node: &Node) -> Result<WitnessVoteCounts> {
    let result = operation.fleet.run_if_connected(
        &node.name,
        &CommandRequest::new([HA_SCRIPT, "votes"])
            .with_timeout(Duration::from_secs(60))
            .with_log_detail(LogDetail::Full),
    );
    let output = result.ok_or_else(|| Error::failed(format!("{}: no connection", node.name)))??;
    let votes = WitnessVoteCounts::parse(&output.stdout_text(), &node.name);

    // A failed or empty query is not a result. Only the inventory determines that a cluster has no
    // witnesses.
    if output.success() && votes.total >= operation.cluster.ha.witnesses.len().min(1) {
        return Ok(votes);
    }

    let stderr = operation.masker.mask(output.stderr_text().trim());
    Err(Error::new(
        ErrorKind::Refused,
        format!("{}: the witnesses could not be queried: mfs-ha votes: {stderr}", node.name),
    )
    .nothing_changed()
    .hint("run it again; another query may be running"))
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;
    use crate::workflow::testing::connected_fake_operation;

    /// Empty output would look like a cluster without witnesses, in which no master can have
    /// continued alone.
    #[test]
    fn votes_output_without_witnesses_is_refused() {
        for status in [0, 1] {
            let fake = FakeConnector::new();
            fake.host("node1").set_default_reply(FakeReply::exit(status, ""));
            let mut operation = connected_fake_operation(&fake);
            let node = operation.cluster.nodes[0].clone();
            assert_eq!(
                query_witness_votes(&mut operation, &node).err().map(|error| error.kind),
                Some(ErrorKind::Refused),
                "{status}"
            );
        }
    }
}
