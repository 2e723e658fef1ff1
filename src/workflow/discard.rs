//! Proves that the serving master has everything that is on its peer's volume, before a command
//! gives that volume up. The entry point is [`assess_peer_volume`]; the rule is in
//! [`crate::health::discard`].

use std::time::Duration;

use super::daemons::query_master;
use super::operation::Operation;
use super::resync_source::query_witness_votes;
use crate::engine::program::run_without_installing;
use crate::error::{Error, Result};
use crate::fact::HostFacts;
use crate::fact::volume_side::{VolumeSide, parse_volume_side};
use crate::health::discard::{
    DiscardVerdict, assess_discard, explain_not_serving, may_share_mounts,
};
use crate::health::split_brain::diagnose_split_brain;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report::{self, split_brain::render_side_comparison, table};
use crate::step::lifecycle::rebuild::has_volume;
use crate::step::storage::drbd::volume::is_disk_attached;
use crate::step::{ClusterState, facts_of, survey_failure_reason};

/// Maximum time for a master to describe its side of the volume. Replaying the journal of a
/// snapshot takes seconds.
pub const SIDE_PROBE_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns whether DRBD writes every change of the peer to this master's disk.
pub fn is_live_replica(cluster: &Cluster, facts: &HostFacts) -> bool {
    is_disk_attached(cluster, facts) && is_connected(cluster, facts)
}

fn is_connected(cluster: &Cluster, facts: &HostFacts) -> bool {
    facts.drbd.resource(cluster).is_some_and(|resource| resource.connection.is_connected())
}

/// Returns what would be lost with the volume of `kept`'s peer. Shows both sides unless that is
/// nothing.
///
/// # Errors
/// Refuses unless `kept` holds the quorum and answers a request now.
pub fn assess_peer_volume(
    operation: &mut Operation,
    state: &ClusterState,
    kept: &Node,
) -> Result<DiscardVerdict> {
    let cluster = operation.cluster;
    let peer = cluster.peer(kept);
    if let Some(reason) = find_reason_not_serving(operation, state, kept)? {
        let sides = read_sides(operation, [kept, peer]);
        print_sides(operation, &sides);

        let message = format!(
            "{} does not serve ({reason}), so {} may have the only current metadata",
            kept.name, peer.name
        );
        return Err(Error::refused(message).hint(
            "`mfsctl status` says how to bring a master back; `mfsctl restore-meta` uses the best \
             copy of the metadata",
        ));
    }

    let has_no_data_of_its_own =
        |facts: &HostFacts| is_live_replica(cluster, facts) || !has_volume(peer, facts);
    if facts_of(state, &peer.name).is_some_and(has_no_data_of_its_own) {
        return Ok(DiscardVerdict::Safe);
    }

    let sides = read_sides(operation, [kept, peer]);
    let verdict = assess_discard(&sides[0], &sides[1]);
    if verdict != DiscardVerdict::Safe {
        print_sides(operation, &sides);
    }
    Ok(verdict)
}

/// Returns whether `kept` may admit mounts that its peer has served.
pub fn may_admit_mounts_of_peer(operation: &mut Operation, kept: &Node) -> bool {
    let sides = read_sides(operation, [kept, operation.cluster.peer(kept)]);
    may_share_mounts(&sides[0], &sides[1])
}

/// Refuses to let `kept` continue without the HA agent if its peer has changes that it lacks.
///
/// The peer's volume stays as it is, so it is no obstacle if it cannot be read.
pub fn ensure_peer_is_not_newer(
    operation: &mut Operation,
    state: &ClusterState,
    kept: &Node,
) -> Result<()> {
    let DiscardVerdict::Unsafe(reason) = assess_peer_volume(operation, state, kept)? else {
        return Ok(());
    };

    let peer = &operation.cluster.peer(kept).name;
    Err(Error::refused(format!("the metadata of {peer} would be abandoned, but {reason}"))
        .hint("`mfsctl split-brain show` compares both sides, and says how to reunite them"))
}

/// Returns why `master` does not serve, or `None` if it does.
fn find_reason_not_serving(
    operation: &mut Operation,
    state: &ClusterState,
    master: &Node,
) -> Result<Option<String>> {
    let cluster = operation.cluster;
    let Some(facts) = facts_of(state, &master.name) else {
        return Ok(Some(survey_failure_reason(state, &master.name).to_owned()));
    };
    if let Some(reason) = explain_not_serving(cluster, facts) {
        return Ok(Some(reason.to_owned()));
    }

    // A master that is cut off does not notice that a forced failover has taken its votes.
    if !is_connected(cluster, facts) && query_witness_votes(operation, master)?.has_peer_quorum() {
        return Ok(Some("the witnesses vote for the other master".to_owned()));
    }

    // Only these addresses cannot lead to another machine.
    let vip = cluster.vip.address;
    let mut addresses = vec![master.address];
    addresses.extend(facts.network.has_address(vip).then_some(vip));
    let answer = operation.fleet.with_connection(&master.name, |transport| {
        query_master(cluster, &addresses, transport).map_err(|error| error.to_string())
    });
    Ok(answer.err().map(|reason| format!("mfsmaster does not answer: {reason}")))
}

/// Reads the volumes of both `masters`, even if DRBD has not attached them.
fn read_sides(operation: &mut Operation, masters: [&Node; 2]) -> [VolumeSide; 2] {
    let arguments = ["side", "--detached"].map(str::to_owned);
    let names = operation.cluster.names_with_role(NodeRole::Master);
    let mut sides = operation.fleet.query_hosts(&names, |_, transport| {
        let output = run_without_installing(transport, &arguments, SIDE_PROBE_TIMEOUT)
            .map_err(|error| error.to_string())?;
        if !output.success() {
            return Err(output.stderr_text().trim().to_owned());
        }
        parse_volume_side(&output.stdout_text()).map_err(|error| error.to_string())
    });

    masters.map(|master| {
        let side = sides.remove(&master.name).unwrap_or_else(|| Err("no answer".to_owned()));
        side.unwrap_or_else(|reason| VolumeSide::unread(&master.name, reason))
    })
}

fn print_sides(operation: &Operation, sides: &[VolumeSide; 2]) {
    let diagnosis = diagnose_split_brain(&sides[0], &sides[1]);
    let color = operation.context.color;
    let comparison = render_side_comparison(sides, &diagnosis, color, table::terminal_width());
    report::print_message(operation.masker.mask(&comparison).trim_end());
}
