//! The planned switchover: the active node yields, its peer is elected and takes over, and both are looked at until
//! it is so. The nodes do the moving by themselves, so that it also ends well when mfsctl is cut off from them.

use std::time::Duration;

use serde::Serialize;

use crate::fact::HostFacts;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Cluster;
use crate::step::storage::drbd::with_state;
use crate::step::takeover::ha::settle;
use crate::step::takeover::{NEVER, until_serving, until_state};
use crate::step::{Action, Outcome, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "takeover-yield", about: "The active node allows the election of its peer, and keeps serving", plan: give },
    StepDef { name: "takeover-let-go", about: "The active node stops serving, because its peer is elected", plan: let_go },
    StepDef { name: "takeover-keep", about: "The active node keeps serving, or serves again", plan: keep },
    StepDef { name: "takeover-decline", about: "This node does not take over", plan: decline },
    StepDef { name: "takeover-elected", about: "keepalived elects this node", plan: elected },
    StepDef { name: "drbd-promote", about: "This node is Primary: the point of no return", plan: promoted },
    StepDef { name: "takeover-serving", about: "This node serves at the virtual address", plan: serving },
    StepDef { name: "takeover-standby", about: "This node has released everything and is the standby", plan: standby },
];

/// 0 unless this node is Primary.
const NOT_PRIMARY: &str = r#"
case $(state "$1" "$2") in *ro:Primary*) exit 1 ;; esac
exit 0"#;

/// Seconds that an election may take while the other node steps aside for it, with room for a busy node. A node yields twice as long:
/// whoever is elected stays so.
fn elected_within(cluster: &Cluster) -> u64 {
    settle(cluster).max(15)
}

fn until_elected(within: Duration) -> Action {
    let ask = [at::HA_SCRIPT, "await", "elected", "5"];
    Action::wait("wait until keepalived elects it", ask, Duration::from_millis(200), within).hopeless(NEVER)
}

fn await_serving(cluster: &Cluster, again: &str) -> Action {
    until_serving(cluster, format!("wait until it serves at {}{again}", cluster.vip.address), &["await", "serving", "5"])
}

fn give(view: &View) -> Outcome {
    let peer = view.cluster.peer(view.node);
    let installed = |facts: &HostFacts| facts.packages.version("moosefs-master").map(str::to_owned);
    let same = view.peer_facts().is_some_and(|facts| installed(facts) == installed(view.facts));
    let seconds = (2 * elected_within(view.cluster)).to_string();
    let argv = [at::HA_SCRIPT, "yield", &seconds, "mfsctl"].into_iter().chain((!same).then_some("store"));
    Outcome::Do(vec![Action::run(format!("allow the election of {}", peer.name), argv)])
}

fn let_go(view: &View) -> Outcome {
    let peer = view.cluster.peer(view.node);
    Outcome::Do(vec![Action::run(format!("let {} take over", peer.name), [at::HA_SCRIPT, "let-go"])])
}

fn keep(view: &View) -> Outcome {
    Outcome::Do(vec![Action::run("cancel the switchover", [at::HA_SCRIPT, "unyield"]), await_serving(view.cluster, " again")])
}

fn decline(_: &View) -> Outcome {
    Outcome::Do(vec![Action::run("do not take over", [at::HA_SCRIPT, "decline", "switchover undone"])])
}

/// How far a forced takeover has to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Means {
    /// The witnesses can arbitrate: their votes prove that the peer cannot go on.
    Claim,
    /// The votes must be taken from the peer: a person says that it is dead.
    Seize,
    /// No majority of witnesses can be asked: a person alone says that it is dead.
    Alone,
}

/// Actions with which a node takes over though its peer is gone, and those that undo them. See [`Means`].
pub fn forced(cluster: &Cluster, means: Means, older_data: bool) -> (Vec<Action>, Vec<Action>) {
    let ha = |words: &[&str]| std::iter::once(at::HA_SCRIPT).chain(words.iter().copied()).map(str::to_owned).collect::<Vec<_>>();
    // Before version 2 keepalived looks whether a fault is over only as often as it would elect somebody, and then begins an election.
    let election = (2 * settle(cluster)).max(40);
    let pause = (election + 260).to_string();
    let mut actions = vec![
        Action::run("start keepalived, agent and worker", ["systemctl", "start", at::HA_AGENT_UNIT, at::HA_UNIT, at::KEEPALIVED_UNIT]),
        Action::run("pause the takeover while the votes are taken", ha(&["hold", &pause, "forced takeover"])),
        Action::run("forget earlier faults", ha(&["clear-fault"])),
        Action::run("report this node as healthy, so that keepalived elects it", ha(&["stand"])),
        until_elected(Duration::from_secs(election)),
    ];
    match means {
        // The promotion itself claims them.
        Means::Claim if !older_data => {}
        Means::Claim => actions.push(Action::run("take the votes", ha(&["seize", "THE-PEER-IS-DEAD"]))),
        Means::Seize => actions.push(Action::run("take the votes from the dead peer", ha(&["seize", "THE-PEER-IS-DEAD"]))),
        Means::Alone => actions.push(Action::run("continue without witnesses", ha(&["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"]))),
    }
    if older_data {
        actions.push(Action::run("make this side's older data the valid data", ha(&["force-primary", "I-ACCEPT-THE-LOSS"])));
    }
    actions.push(Action::run("end the pause: the takeover continues", ha(&["unhold"])));
    actions.push(await_serving(cluster, ""));
    // One that is Primary already goes on.
    let decline = Action::run("do not take over", ha(&["decline", "forced takeover undone"]));
    let undo = vec![
        decline.only_if("it is not Primary", with_state(cluster, NOT_PRIMARY)),
        Action::run("end the pause of the takeover", ha(&["unhold"])),
    ];
    (actions, undo)
}

fn elected(view: &View) -> Outcome {
    let within = Duration::from_secs(elected_within(view.cluster));
    Outcome::Do(vec![until_elected(within)])
}

fn promoted(view: &View) -> Outcome {
    // The peer gets its time to stop, then this node its time to promote.
    let within = view.cluster.ha.stop_wait + view.cluster.ha.promote_wait + Duration::from_secs(30);
    Outcome::Do(vec![until_state("wait until it is Primary", "primary", within)])
}

fn serving(view: &View) -> Outcome {
    Outcome::Do(vec![await_serving(view.cluster, "")])
}

fn standby(view: &View) -> Outcome {
    let within = view.cluster.ha.stop_wait + Duration::from_secs(60);
    Outcome::Do(vec![until_state("wait until it is the standby", "standby", within), seen_to_its_end()])
}

/// Until then the next switchover would only finish this one.
pub(in crate::step) fn seen_to_its_end() -> Action {
    Action::run("record that the switchover is finished", [at::HA_SCRIPT, "unyield"])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, show};

    #[test]
    fn a_master_that_loads_for_most_of_an_hour_is_waited_for() {
        let plan = World::new().plan("node2", serving);
        assert!(show(&plan).contains("run (7200 s"), "{}", show(&plan));
    }

    #[test]
    fn elections_get_the_time_that_the_adverts_need() {
        let mut world = World::new();
        let mut told = |interval: f64| {
            world.cluster.keepalived.advert_interval = interval;
            let forced = Outcome::Do(forced(&world.cluster, Means::Claim, false).0);
            [world.plan("node1", give), world.plan("node2", elected), forced].map(|outcome| show(&outcome))
        };
        for (interval, yields, planned, pause, alone) in [(0.5, 30, 15, 300, 40), (6.0, 56, 28, 316, 56), (40.0, 328, 164, 588, 328)] {
            let [give, elected, forced] = told(interval);
            assert!(give.contains(&format!("yield {yields} ")) && elected.contains(&format!("run ({planned} s")), "{give}{elected}");
            assert!(forced.contains(&format!("hold {pause} ")) && forced.contains(&format!("run ({alone} s")), "{forced}");
        }
    }
}
