//! Whether a master has the newest data, before they are copied to a new volume and count from then on.
//!
//! A master goes on alone only with the votes, or when the other one was shut down before and knows that. So where the data that are left are
//! not served, the witnesses and their own DRBD tell whether newer ones were lost, as before a forced takeover.

use std::time::Duration;

use crate::error::{Error, Kind, Result};
use crate::health::forced::{self, Votes};
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::plan::Plan;
use crate::remote::{LogDetail, Request};
use crate::step::storage::drbd::has_data;
use crate::step::takeover::switchover::Means;
use crate::step::{ClusterState, facts_of, is_primary};
use crate::workflow::operation::Operation;

/// Data of which nobody can tell whether they are the newest.
pub struct Unsure {
    /// The master that has them.
    pub kept: String,
    pub what: String,
}

/// Refuses a plan that copies a master's data to a new volume of the other one, where that had newer ones.
pub fn check(operation: &mut Operation, state: &ClusterState, plan: &Plan) -> Result<Option<Unsure>> {
    let cluster = operation.cluster;
    let Some((new, kept)) = copied(cluster, state, plan) else { return Ok(None) };
    let votes = votes(operation, kept).unwrap_or_default();
    let facts = facts_of(state, &kept.name);
    let (drbd, went_on) = (facts.and_then(|f| f.drbd.resource(cluster)), facts.is_some_and(|f| f.takeover.has_older_data()));
    let (new, kept) = (&new.name, &kept.name);
    let loss = match forced::judge(kept, new, drbd, went_on, &votes) {
        Ok(judged) if judged.older_data || judged.means == Means::Seize => {
            return Err(Error::refused(format!("{new} may have had newer metadata than {kept}, and would get those of {kept} now"))
                .hint(format!("may be lost: {}", judged.loss))
                .hint(format!("bring back the earlier machine or disk of {new}: it has the newest metadata"))
                .hint("if it is lost, `mfsctl restore-meta --list` shows who has a copy: restore that first (`mfsctl docs lost disk`)"));
        }
        Ok(judged) if judged.means == Means::Claim => return Ok(None),
        Ok(judged) => judged.loss,
        Err((why, _)) => format!("not known, because {why}"),
    };
    let what = format!(
        "{new} gets the metadata of {kept}, which count from then on, and nothing shows whether {new} had newer ones \
         (`mfsctl restore-meta --list` shows other copies). May be lost: {loss}"
    );
    Ok(Some(Unsure { kept: kept.clone(), what }))
}

/// The master that gets a new volume, and the one whose data it would get, where these are not served.
fn copied<'a>(cluster: &'a Cluster, state: &ClusterState, plan: &Plan) -> Option<(&'a Node, &'a Node)> {
    let makes = |master: &Node| plan.host(&master.name).is_some_and(|host| host.does("drbd-metadata"));
    let is_new = |master: &Node| makes(master) && facts_of(state, &master.name).is_some_and(|facts| !has_data(master, facts));
    let new = cluster.masters().into_iter().find(|master| is_new(master))?;
    let kept = cluster.peer(new);
    let facts = facts_of(state, &kept.name)?;
    let counts = facts.takeover.holding || is_primary(cluster, state, &kept.name);
    (has_data(kept, facts) && !counts).then_some((new, kept))
}

/// What the witnesses say, asked by a master.
pub fn votes(operation: &mut Operation, node: &Node) -> Result<Votes> {
    let asked = operation
        .fleet
        .run(&node.name, &Request::new([HA_SCRIPT, "votes"]).within(Duration::from_secs(60)).with_log_detail(LogDetail::Full));
    let output = asked.ok_or_else(|| Error::failed(format!("{}: no connection", node.name)))??;
    let votes = Votes::parse(&output.text(), &node.name);
    // A question that failed is no answer: without witnesses is what the inventory says.
    if output.success() && votes.total >= operation.cluster.ha.witnesses.len().min(1) {
        return Ok(votes);
    }
    let why = operation.masker.mask(output.error_text().trim());
    Err(Error::new(Kind::Refused, format!("{}: the witnesses could not be queried: mfs-ha votes: {why}", node.name))
        .nothing_changed()
        .hint("run it again; another query may be running"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::fake::{FakeConnector, Reply};
    use crate::workflow::testing::connected;

    /// It would look like a cluster without witnesses, where nobody can have gone on alone.
    #[test]
    fn a_question_that_names_no_witness_is_no_answer() {
        for status in [0, 1] {
            let fake = FakeConnector::new();
            fake.host("node1").otherwise(Reply::exit(status, ""));
            let mut operation = connected(&fake);
            let node = operation.cluster.nodes[0].clone();
            assert_eq!(votes(&mut operation, &node).err().map(|error| error.kind), Some(Kind::Refused), "{status}");
        }
    }
}
