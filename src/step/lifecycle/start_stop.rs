//! Stopping and starting what is provisioned: unmounted and mounted, daemons ended and begun, masters kept from serving
//! by a durable word of their own (`mfs-ha stay-down`), so that keepalived never fights a planned stop.

use std::time::Duration;

use serde::Serialize;

use crate::fact::takeover::{lost_address, master_port};
use crate::fact::{HostFacts, program};
use crate::inventory::daemon::Daemon;
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Node, Role};
use crate::step::moosefs::daemon::{self, script};
use crate::step::moosefs::unmount::unmount;
use crate::step::moosefs::{chunkserver, client};
use crate::step::takeover::{self, ha};
use crate::step::{Action, Outcome, Refusal, StepDef, View, facts_of};

const STOP_UNIT: &str = include_str!("../../../playbooks/files/mfs-stop-unit.sh");
/// Longest time until all chunkservers are connected, and again until another missing chunk is back.
const WHOLE_WITHIN: Duration = Duration::from_secs(300);
/// Longest time that chunkservers may take to read their disks, as they do after a power cut.
const READ_WITHIN: Duration = Duration::from_secs(4 * 3600);

pub const STEPS: &[StepDef] = &[
    StepDef { name: "client-left", about: "MooseFS is unmounted; programs that use it are listed", plan: unmounted },
    StepDef { name: "chunkserver-stopped", about: "The chunkserver has stopped cleanly", plan: |v| stopped(v, Daemon::Chunkserver) },
    StepDef { name: "metalogger-stopped", about: "The metalogger has stopped cleanly", plan: |v| stopped(v, Daemon::Metalogger) },
    StepDef { name: "takeover-down", about: "This master neither serves nor takes over, also after a boot", plan: down },
    StepDef { name: "takeover-back", about: "This master may serve and take over again", plan: |v| back(v).into() },
    StepDef { name: "master-serves", about: "The master answers at the virtual address", plan: serves },
    StepDef { name: "chunkservers-whole", about: "Every chunkserver is connected and no chunk is missing", plan: whole },
    StepDef { name: "client-mounted", about: "MooseFS is mounted and answers", plan: mounted },
];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Stopping {
    /// Detach mounts that are in use.
    pub lazy: bool,
    /// Why, for those who look later.
    pub why: String,
    /// Version of the metadata that the master told before.
    pub version: u64,
    /// It is started again at once. A mark tells that to the next run, should this one be killed before.
    pub restarts: bool,
}

/// Mount points of the inventory at which MooseFS is mounted, the deepest first: one may lie on another.
pub fn mounted_here<'a>(node: &'a Node, facts: &HostFacts) -> Vec<&'a str> {
    let mut here: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).filter(|path| facts.client_mount(path).is_some()).collect();
    here.sort_by_key(|path| std::cmp::Reverse(path.len()));
    here
}

fn unmounted(view: &View) -> Outcome {
    let lazy = view.options.stopping.as_ref().is_some_and(|s| s.lazy);
    let here = mounted_here(view.node, view.facts);
    Outcome::from_actions(here.into_iter().map(|path| unmount(path, lazy)).collect(), "nothing of MooseFS is mounted")
}

fn stopped(view: &View, daemon: Daemon) -> Outcome {
    let (name, unit, process) = (daemon.unit(), format!("{}.service", daemon.unit()), daemon.program());
    if !view.facts.units.get(&unit).is_active() && !view.facts.moosefs.runs(process) {
        return Outcome::Unchanged(format!("{name} does not run"));
    }
    let (mark, restarts) = (daemon.restart_mark(), view.options.stopping.as_ref().is_some_and(|s| s.restarts));
    let path = format!("{PENDING_DIR}/{mark}");
    let words: Vec<&str> = [unit.as_str(), process].into_iter().chain(restarts.then_some(path.as_str())).collect();
    let mut action = Action::run(format!("stop {name} and check that it has ended"), script(STOP_UNIT, &words)).within(daemon::SLOW);
    // `restart` is not to start what was stopped on purpose.
    if !restarts && view.pending.contains(&mark) {
        action = action.clears(mark);
    }
    Outcome::Do(daemon::end_stray(view, &unit).into_iter().chain([action]).collect())
}

pub(in crate::step) fn down(view: &View) -> Outcome {
    let serves = takeover::serves(view);
    if let Some((_, why)) = view.facts.takeover.down.as_ref().filter(|_| !serves) {
        return Outcome::Unchanged(format!("stopped on purpose: {why}"));
    }
    let stopping = view.options.stopping.clone().unwrap_or_default();
    let version = if serves { stopping.version } else { 0 }.to_string();
    let argv = [at::HA_SCRIPT, "stay-down", &version, &stopping.why, &view.options.operator];
    let title = if serves { "stop mfsmaster, release address and volume, and stay stopped" } else { "do not take over" };
    let order = Action::run(title, argv);
    let within = view.cluster.ha.stop_wait + Duration::from_secs(120);
    Outcome::Do(vec![order, takeover::until_state("wait until it is down", "down", within)])
}

fn back(view: &View) -> Result<Outcome, Refusal> {
    let mut actions: Vec<Action> = ha::stray_keepalived(view)?.into_iter().collect();
    let units = [at::HA_AGENT_UNIT, at::HA_UNIT, at::KEEPALIVED_UNIT];
    let ended = |unit: &str| unit == at::KEEPALIVED_UNIT && !actions.is_empty();
    let dead: Vec<&str> = units.into_iter().filter(|unit| ended(unit) || !view.facts.units.get(unit).is_active()).collect();
    if view.facts.takeover.down.is_some() {
        takeover::same_release(view, |new| {
            format!("`mfsctl start --accept same-versions` keeps a copy of the metadata and goes on, then `mfsctl upgrade all --to {new}`")
        })?;
        actions.push(Action::run("allow it to serve and take over again", [at::HA_SCRIPT, "come-back"]));
    }
    if !dead.is_empty() {
        let argv = ["systemctl", "start"].into_iter().chain(dead.iter().copied());
        actions.push(Action::run(format!("start {}", dead.join(", ")), argv));
    }
    Ok(Outcome::from_actions(actions, "it may serve and take over"))
}

/// Whether some master serves at the virtual address, as the facts show it. One that still loads its metadata does not listen yet.
fn somebody_serves<'a>(view: &View<'a>) -> Option<&'a Node> {
    let port = master_port(view.cluster);
    let serves = |facts: &HostFacts| {
        let listens = facts.network.listeners.iter().any(|l| l.port == port);
        facts.network.has(view.cluster.vip.address) && facts.moosefs.runs("mfsmaster") && listens
    };
    view.cluster.with_role(Role::Master).find(|n| facts_of(view.state, &n.name).is_some_and(serves))
}

/// One master waits for all. Before anybody serves that is the preferred one; where it was left out, nobody else would.
fn waits(view: &View) -> bool {
    view.is_active() || facts_of(view.state, &view.active().name).is_none()
}

fn serves(view: &View) -> Outcome {
    if let Some(node) = somebody_serves(view) {
        let mine = (node.name == view.node.name && view.is_active()).then(|| ha::into_its_unit(view)).flatten();
        return Outcome::from_actions(mine.into_iter().collect(), format!("{} serves", node.name));
    }
    if !waits(view) {
        return Outcome::Unchanged(format!("{} waits for it", view.active().name));
    }
    let masters = view.cluster.with_role(Role::Master).filter_map(|n| Some((n, facts_of(view.state, &n.name)?)));
    if let Some(lost) = masters.map(|(n, facts)| lost_address(n, facts)).collect::<Option<Vec<_>>>().filter(|lost| !lost.is_empty()) {
        let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
        return Outcome::refused(
            format!("the masters have other addresses now, and the takeover still uses the earlier ones: {}", lost.join(", ")),
            "run `mfsctl provision`: it gives them the new addresses, and starts everything",
        );
    }
    Outcome::Do(vec![takeover::wait_serving(view.cluster)])
}

/// The chunkservers' connections show that nothing has to be waited for; the checks at the end ask for the chunks.
fn whole(view: &View) -> Outcome {
    if !waits(view) {
        return Outcome::Unchanged(format!("{} waits for them", view.active().name));
    }
    let port = layout::port_for_chunkservers(view.cluster);
    let peers = somebody_serves(view).and_then(|n| facts_of(view.state, &n.name)).and_then(|f| f.moosefs.peers.get(&port));
    // One that cannot be reached was left out by the operator, or has stopped the run already.
    let servers = chunkserver::expected(view);
    if chunkserver::are_joined(view, peers, &servers) {
        return Outcome::Unchanged(format!("all {} chunkservers are connected", servers.len()));
    }
    let vip = view.cluster.vip.address.to_string();
    let (port, seconds) = (master_port(view.cluster).to_string(), WHOLE_WITHIN.as_secs().to_string());
    Outcome::Do(vec![
        Action::run(
            format!("wait until all {} chunkservers are connected", servers.len()),
            chunkserver::wait_joined(view, &vip, WHOLE_WITHIN, &servers),
        )
        .within(WHOLE_WITHIN + Duration::from_secs(60)),
        Action::run("wait until no chunk is missing", program::call(["chunks", "whole", &vip, &port, &seconds])).within(READ_WITHIN),
    ])
}

fn mounted(view: &View) -> Outcome {
    let present = view.node.mounts.iter().filter(|m| m.present).count();
    Outcome::from_actions(client::mounts_now(view), format!("{present} mounted, and answering"))
}

#[cfg(test)]
#[path = "start_stop_tests.rs"]
mod tests;
