//! What the commands share that give up changes. Start with [`report_stale_mounts`], and see
//! `docs/develop/mounts.md`.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use super::operation::Operation;
use crate::engine::run::{self, HostResults};
use crate::error::Result;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::load_embedded_playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::report;
use crate::step::{ClusterState, RunOptions, facts_of};

/// mfsmount reconnects every two seconds, and an attempt may take three.
const RECONNECT_WAIT: Duration = Duration::from_secs(6);

/// What a command says before it gives up changes.
pub const REMOUNT_NOTICE: &str = "every client must mount again, and its open files get errors: \
                                  mfsctl's own clients remount by themselves";

/// Plans that the master `kept` refuses all present mounts.
pub fn plan_rewind(cluster: &Cluster, state: &ClusterState, kept: &str) -> Result<ClusterPlan> {
    let scope = PlanScope::for_hosts([kept.to_owned()], &[]);
    let playbook = load_embedded_playbook("rewind")?;
    plan::build_plan(&playbook, cluster, state, &scope, &RunOptions::default())
}

/// Makes the master `kept` refuse all present mounts. Returns whether that has succeeded.
pub fn refuse_present_mounts(
    operation: &mut Operation,
    state: &ClusterState,
    kept: &str,
    results: &mut HostResults,
) -> Result<bool> {
    let plan = plan_rewind(operation.cluster, state, kept)?;
    run::merge_results(results, operation.run_plan(&plan));
    Ok(run::all_succeeded(results))
}

/// Prints the addresses outside the inventory whose mounts the master refuses, and returns them.
pub fn report_stale_mounts(operation: &mut Operation) -> BTreeSet<String> {
    let cluster = operation.cluster;
    thread::sleep(RECONNECT_WAIT);
    let masters = cluster.names_with_role(NodeRole::Master);
    let state = operation.observe_hosts(&masters);

    let facts = masters.iter().filter_map(|master| facts_of(&state, master));
    let mut addresses: BTreeSet<String> =
        facts.flat_map(|facts| facts.ha_agent.stale_mounts.clone()).collect();
    for client in cluster.nodes.iter().filter(|node| !node.mounts.is_empty()) {
        addresses.remove(&client.address.to_string());
    }

    if !addresses.is_empty() {
        report::print_message(&format!(
            "warning: mount MooseFS again on {}: the master refuses their present mounts. \
             `mfsctl status` shows any others as they return",
            Vec::from_iter(addresses.iter().map(String::as_str)).join(", ")
        ));
    }
    addresses
}
