//! The takeover: its scripts and units, alerts, switchovers, and the healing of a split brain.

pub mod alerts;
pub mod ha;
pub mod split_brain;
pub mod switchover;

use std::time::Duration;

use crate::fact::capability::{reads_metadata, version_of_package};
use crate::fact::release::upstream;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon::script;
use crate::step::{Action, Refusal, View, is_primary};

const SERVING: &str = include_str!("../../../playbooks/files/mfs-serving.sh");
/// The exit status of that script, and of `mfs-ha await`, that means "not this master".
const NEVER: i32 = 3;
/// That of the script when no master is about to serve.
const NOBODY: i32 = 4;
/// Asks `mfs-ha` whether this node is `elected`, `primary` or so. Status 4 where it is not, and is not about to change either.
const AWAIT: &str = r#"/usr/local/sbin/mfs-ha await "$1" 5
end=$?
[ "$end" -ne 1 ] || [ -e /run/mfs-ha/busy ] || exit 4
exit "$end""#;
/// Longest time an election, a promotion and the loading of the metadata, or storing them, may take together: with hundreds of millions of
/// files that is most of an hour. The nodes themselves end what hangs.
pub const SERVES_WITHIN: Duration = Duration::from_secs(2 * 3600);
/// Longest restart of mfsmaster in place. It ends by itself where it fails; one that is given up while it loads would be done again.
pub const RESTARTED_WITHIN: Duration = Duration::from_secs(2 * 3600);

/// Refuses to start a mfsmaster here that would store metadata which the one that served last cannot read: that is an upgrade, and nobody
/// asked for it. `goes_on` is the command that does it nevertheless.
pub(in crate::step) fn same_release(view: &View, goes_on: impl FnOnce(&str) -> String) -> Result<(), Refusal> {
    let served = view.master_facts().filter_map(|facts| facts.takeover.release).max_by_key(|(_, since)| *since);
    let installed = view.facts.packages.version("moosefs-master");
    let Some(((served, _), installed)) = served.zip(installed).filter(|_| !view.options.new_release) else { return Ok(()) };
    if version_of_package(installed).is_none_or(|new| reads_metadata(served, new)) {
        return Ok(());
    }
    let new = upstream(installed);
    Err(Refusal {
        found: format!("MooseFS {served} served last, {} would start {new}, and there is no way back from that", view.node.name),
        fix: format!("{}; or install MooseFS {served} there again", goes_on(new)),
    })
}

/// Whether this master has something that only the active one may have.
pub(in crate::step) fn serves(view: &View) -> bool {
    let mounted = view.facts.mounts.at(&view.cluster.mount_point).is_some();
    mounted || view.facts.moosefs.runs("mfsmaster") || is_primary(view.cluster, view.state, &view.node.name)
}

/// Has this master release all that.
pub(in crate::step) fn demote(title: &str) -> Action {
    Action::run(title, [at::HA_SCRIPT, "demote"]).within(SERVES_WITHIN)
}

/// Waits until this node is in a state. Only the time in which it does nothing for that counts.
pub(in crate::step) fn until_state(title: &str, state: &str, patience: Duration) -> Action {
    let wait = Action::wait(title, script(AWAIT, &[state]), Duration::from_millis(200), SERVES_WITHIN);
    wait.hopeless(NEVER).hopeless_after(NOBODY, patience)
}

/// Waits for the master that the takeover starts, whichever that is.
pub(in crate::step) fn wait_serving(cluster: &Cluster) -> Action {
    until_serving(cluster, format!("wait until a master serves at {}", cluster.vip.address), &["wait-serving", "5"])
}

/// Asks `mfs-ha` again and again, and tells what is waited for: Ctrl-C ends that. Each question waits some seconds on the node: its
/// beginning costs more than that.
fn until_serving(cluster: &Cluster, title: String, question: &[&str]) -> Action {
    // Before a master is seen to take over, its peer may have to stop, and a fault or two be over.
    let patience = cluster.ha.stop_wait + cluster.ha.promote_wait + Duration::from_secs(2 * ha::settle(cluster) + 120);
    let wait = Action::wait(title, script(SERVING, question), Duration::from_millis(200), SERVES_WITHIN);
    wait.tells().hopeless(NEVER).hopeless_after(NOBODY, patience)
}

/// Pauses the takeover for the longest time that its script takes.
pub(in crate::step) fn hold(view: &View, reason: &str) -> Action {
    Action::run("pause the takeover for an hour at most", [at::HA_SCRIPT, "hold", "3600", reason, &view.options.operator])
}
