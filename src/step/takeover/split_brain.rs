//! Healing a split brain: one side is kept, the other gives up its changes once its metadata is saved.

use std::time::Duration;

use super::wait_serving;
use crate::fact::drbd_status::DrbdResource;
use crate::fact::{HostFacts, program};
use crate::inventory::layout::takeover as at;
use crate::step::storage::drbd::{wait_in_sync, with_state};
use crate::step::{Action, Outcome, RunOptions, SideBackup, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "takeover-hold", about: "The takeover is paused: no master promotes or demotes itself", plan: hold },
    StepDef { name: "split-brain-let-go", about: "The side to be discarded does not serve", plan: |v| on(v, DISCARDED, let_go) },
    StepDef { name: "split-brain-save", about: "The discarded side's metadata is saved on its node", plan: |v| on(v, DISCARDED, save) },
    StepDef {
        name: "split-brain-part",
        about: "The kept side does not connect until the other has discarded its changes",
        plan: |v| on(v, KEPT, part_ways),
    },
    StepDef {
        name: "split-brain-discard",
        about: "The discarded side waits for the other side's data",
        plan: |v| on(v, DISCARDED, discard),
    },
    StepDef { name: "split-brain-connect", about: "The kept side sends its data", plan: |v| on(v, KEPT, connect) },
    StepDef { name: "split-brain-synchronise", about: "Both sides have the same data", plan: synchronise },
    StepDef { name: "votes-release", about: "The witnesses' votes are released", plan: votes },
    StepDef { name: "takeover-release", about: "The pause of the takeover ends", plan: release },
    StepDef { name: "pair-serving", about: "mfsmaster answers at the virtual address", plan: serving },
];

/// Why this playbook's hold is set; a hold with another reason is somebody else's.
pub const HOLD_REASON: &str = "split-brain resolve";
/// Why a person pauses the takeover of a second Primary, in the words of the finding's advice. It is over with the split brain.
pub const ADVISED: &str = "two-masters";
/// A foreign hold that lasts this long is long enough.
const LONG_ENOUGH: u64 = 1200;

/// Longest time in which a side's metadata and changelogs are saved, or such a copy is read again to see that it is whole: they may be
/// hundreds of gigabytes.
pub const SAVED_WITHIN: Duration = Duration::from_secs(7500);

/// Timeout for reading, writing or verifying a block image. The volume may be a whole disk.
pub const IMAGE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Where a node keeps block images.
pub const IMAGE_DIRECTORY: &str = "/var/lib/mfs-ha/split-brain/images";

/// 0 when the two sides are not connected to each other.
const APART: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *|cs:WFConnection\ *|cs:Connecting\ *|cs:Disconnecting\ *|cs:Unconnected\ *) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// 0 when both sides have the same data.
const EQUAL: &str = r#"
case $(state "$1" "$2") in *ds:UpToDate/UpToDate*) exit 0 ;; esac
exit 1"#;
/// 0 when this side tries no connection.
const ALONE: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *) exit 0 ;; esac
exit 1"#;
/// 0 when the two sides are not connected and this one is neither Primary nor mounted.
const APART_AND_IDLE: &str = r#"
case $(state "$1" "$2") in *ro:Primary*) echo 'it is Primary' >&2; exit 1 ;; cs:StandAlone\ *|cs:WFConnection\ *|cs:Connecting\ *|cs:Unconnected\ *) ;;
*) state "$1" "$2" >&2; exit 1 ;; esac
/usr/local/sbin/mfs-ha saved-side"#;
/// 0 when the resource is down.
const DOWN: &str = r#"
case $(state "$1" "$2") in ''|cs:Unconfigured*|cs:\ *) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// 0 once the two sides speak to each other.
const TOGETHER: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *|cs:WF[CR]*|cs:Connecting\ *|cs:Unconnected\ *|cs:\ *) state "$1" "$2" >&2; exit 1 ;; esac
exit 0"#;
/// 0 unless this side gave the connection up.
const NOT_REFUSED: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *) dmesg | grep drbd | tail -n 3 >&2; exit 1 ;; esac
exit 0"#;

const KEPT: bool = true;
const DISCARDED: bool = false;

/// Plans for one side, while the sides are not connected: then DRBD has decided, and nothing is discarded any more.
fn on(view: &View, side: bool, plan: fn(&View) -> Outcome) -> Outcome {
    let Some(keep) = &view.options.keep else {
        return Outcome::refused("it is not given which side to keep", "run `mfsctl split-brain resolve --keep NODE`");
    };
    let here = *keep == view.node.name;
    match view.facts.drbd.resource(view.cluster) {
        _ if here != side => Outcome::Unchanged(format!("this side is {}", if here { "kept" } else { "discarded" })),
        Some(r) if r.connection.is_connected() => Outcome::Unchanged(format!("the sides are connected ({})", r.connection)),
        _ => plan(view),
    }
}

fn disconnect(view: &View) -> Action {
    let mut action = Action::run("stop trying to connect", ["drbdadm", "disconnect", &view.cluster.drbd.resource]);
    if let crate::step::ActionKind::Run(run) = &mut action.kind {
        // Where it is not connected there is nothing to do: drbdsetup's 10, drbd-utils' 162 "unknown connection".
        run.ok = vec![0, 10, 162];
    }
    action
}

fn hold(view: &View) -> Outcome {
    if let Some(hold) = &view.facts.takeover.hold
        && hold.left >= LONG_ENOUGH
    {
        return Outcome::Unchanged(format!("paused for {} by {}: {}", hold.remaining(), hold.by, hold.why));
    }
    Outcome::Do(vec![super::hold(view, HOLD_REASON)])
}

fn let_go(view: &View) -> Outcome {
    if !super::serves(view) {
        return Outcome::Unchanged("it is Secondary and does not serve".to_owned());
    }
    let demote = super::demote("stop mfsmaster, unmount, become secondary");
    Outcome::Do(vec![demote.require("the two sides are not connected", with_state(view.cluster, APART))])
}

/// How this run saves the discarded side.
pub fn backup_kind(options: &RunOptions) -> SideBackup {
    options.foreign.map_or(SideBackup::Files, |foreign| foreign.saved_as)
}

fn save(view: &View) -> Outcome {
    let action = match backup_kind(view.options) {
        SideBackup::Files => {
            let title = "save its metadata and changelogs under /var/lib/mfs-ha/split-brain";
            Action::run(title, [at::HA_SCRIPT, "save-side"]).within(SAVED_WITHIN)
        }
        // With this mfsctl's own program: the installed one may be a release without this command.
        SideBackup::Image => {
            let title = format!("save a block image of its volume under {IMAGE_DIRECTORY}");
            Action::run(title, program::call(["save-image"])).within(IMAGE_TIMEOUT)
        }
    };
    Outcome::Do(vec![action])
}

fn discard(view: &View) -> Outcome {
    let resource = view.cluster.drbd.resource.as_str();
    let (saved, guard, timeout) = match backup_kind(view.options) {
        SideBackup::Files => ("copy of its metadata", with_state(view.cluster, APART_AND_IDLE), SAVED_WITHIN),
        SideBackup::Image => ("image of its volume", program::call(["saved-image"]), IMAGE_TIMEOUT),
    };
    let because = format!("not connected, not Primary, and a complete {saved} is saved");
    let first = |action: Action| action.require(because.clone(), guard.clone()).within(timeout);
    if view.options.foreign.is_none() {
        return Outcome::Do(vec![
            first(disconnect(view)),
            Action::run("stay secondary", ["drbdadm", "secondary", resource]),
            first(Action::run("connect, and discard its own changes", ["drbdadm", "connect", "--discard-my-data", resource])),
        ]);
    }
    // DRBD never connects volumes that have nothing in common. One without a history takes everything from the other.
    Outcome::Do(vec![
        first(Action::run("take the resource down", ["drbdadm", "down", resource])),
        Action::run("create new DRBD metadata: this side is then empty for DRBD", ["drbdadm", "--", "--force", "create-md", resource])
            .require("it is down", with_state(view.cluster, DOWN)),
        Action::run("connect, to copy everything from the other side", ["drbdadm", "adjust", resource]),
    ])
}

fn connect(view: &View) -> Outcome {
    let connect = Action::run("connect with its data", ["drbdadm", "connect", &view.cluster.drbd.resource]);
    Outcome::Do(vec![connect.only_if("it is not connected yet", with_state(view.cluster, ALONE))])
}

/// An attempt to connect that was begun earlier would meet the other side's at once, and may itself carry
/// --discard-my-data, from a run that kept the other side: it is ended before.
fn part_ways(view: &View) -> Outcome {
    Outcome::Do(vec![disconnect(view).only_if("the two sides are not connected", with_state(view.cluster, APART))])
}

fn synchronise(view: &View) -> Outcome {
    if synchronised(view) {
        return Outcome::Unchanged("Connected, UpToDate/UpToDate".to_owned());
    }
    let (often, within) = (Duration::from_secs(1), Duration::from_secs(90));
    let meet = Action::wait("wait until both are connected", with_state(view.cluster, TOGETHER), often, within);
    Outcome::Do(vec![
        meet,
        wait_in_sync(view.cluster, "synchronise").require("neither side refuses the other again", with_state(view.cluster, NOT_REFUSED)),
    ])
}

fn votes(view: &View) -> Outcome {
    if synchronised(view) && !view.facts.takeover.holding {
        return Outcome::Unchanged("it holds no votes".to_owned());
    }
    let wait = Action::wait("release the votes", [at::HA_SCRIPT, "release"], Duration::from_secs(2), Duration::from_secs(60));
    Outcome::Do(vec![wait])
}

fn release(view: &View) -> Outcome {
    let end = Action::run("end the pause of the takeover", [at::HA_SCRIPT, "unhold"]);
    match &view.facts.takeover.hold {
        // Until then it keeps the second master from serving again.
        Some(hold) if hold.why == ADVISED => Outcome::Do(vec![end.only_if("both sides are equal", with_state(view.cluster, EQUAL))]),
        Some(hold) if hold.why != HOLD_REASON => {
            Outcome::Unchanged(format!("it is paused by {} for another reason: {}", hold.by, hold.why))
        }
        // None yet, and one of ours will be there when it comes to this.
        None if synchronised(view) => Outcome::Unchanged("it is not paused".to_owned()),
        _ => Outcome::Do(vec![end]),
    }
}

fn synchronised(view: &View) -> bool {
    view.facts.drbd.resource(view.cluster).is_some_and(DrbdResource::in_sync)
}

fn serving(view: &View) -> Outcome {
    if synchronised(view) && view.facts.takeover.hold.is_none() {
        return Outcome::Unchanged("the takeover decides who serves".to_owned());
    }
    let keepalived = view.state.values().flatten().any(|facts| facts.units.get(at::KEEPALIVED_UNIT).is_active());
    let is_foreign = |f: &HostFacts| f.takeover.hold.as_ref().is_some_and(|h| ![HOLD_REASON, ADVISED].contains(&h.why.as_str()));
    let foreign = view.state.values().flatten().any(is_foreign);
    if !keepalived || foreign {
        return Outcome::Unchanged("the takeover is stopped or paused: no master starts by itself".to_owned());
    }
    Outcome::Do(vec![wait_serving(view.cluster)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::Pause;
    use crate::step::Foreign;
    use crate::step::testing::{World, actions, in_order};

    const SPLIT: &str = include_str!("../../../tests/fixtures/drbd/proc/splitbrain-standalone.node1.txt");
    const IN_SYNC_NOW: &str = include_str!("../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");

    fn planned(foreign: Option<Foreign>, proc: &str, node: &str, change: impl Fn(&mut HostFacts)) -> Vec<(&'static str, Outcome)> {
        let mut world = World::new();
        world.options = RunOptions { keep: Some("node1".into()), foreign, ..RunOptions::default() };
        world.replicates(node, proc);
        change(world.facts(node));
        STEPS.iter().map(|s| (s.name, world.plan(node, s.plan))).collect()
    }

    fn titles(plan: &[(&'static str, Outcome)]) -> Vec<String> {
        plan.iter().flat_map(|(_, outcome)| actions(outcome)).map(|action| action.title.clone()).collect()
    }

    fn of<'a>(plan: &'a [(&'static str, Outcome)], step: &str) -> &'a Outcome {
        plan.iter().find(|(name, _)| *name == step).map(|(_, outcome)| outcome).unwrap()
    }

    #[test]
    fn the_kept_side_gives_nothing_up_and_the_other_saves_before_it_does() {
        let kept = titles(&planned(None, SPLIT, "node1", |_| ()));
        assert!(!kept.iter().any(|t| t.contains("discard its own changes") || t.contains("unmount")), "{kept:?}");
        assert!(kept.contains(&"connect with its data".to_owned()));
        let other = titles(&planned(None, SPLIT, "node2", |_| ()));
        in_order(
            &other,
            &["pause the takeover", "unmount", "save its metadata", "discard its own changes", "synchronise", "end the pause"],
        );
    }

    /// The other cluster's data on a standby, or data that were recreated: DRBD refuses them for ever.
    #[test]
    fn a_side_that_never_belonged_there_is_made_anew_from_the_other() {
        for (saved_as, save, verify) in
            [(SideBackup::Files, "save its metadata", "saved-side"), (SideBackup::Image, "save a block image", "saved-image")]
        {
            let foreign = Some(Foreign { saved_as });
            let kept = titles(&planned(foreign, SPLIT, "node1", |_| ()));
            assert!(!kept.iter().any(|t| t.contains("new DRBD metadata") || t.contains("down")), "{kept:?}");
            let plan = planned(foreign, SPLIT, "node2", |_| ());
            let other = titles(&plan);
            in_order(&other, &[save, "take the resource down", "new DRBD metadata"]);
            assert!(!other.iter().any(|t| t.contains("discard its own changes")));
            let actions = actions(of(&plan, "split-brain-discard"));
            assert!(actions[1].title.contains("new DRBD metadata") && actions.iter().take(2).all(|a| a.is_guarded()));
            let first = actions[0].guards.first().unwrap();
            assert!(first.argv.iter().any(|word| word.ends_with(verify)) && first.otherwise == crate::step::Otherwise::Stop);
        }
    }

    #[test]
    fn nothing_is_given_up_without_a_whole_copy_or_while_connected() {
        let plan = planned(None, SPLIT, "node2", |_| ());
        for action in actions(of(&plan, "split-brain-discard")).iter().filter(|a| !a.title.contains("secondary")) {
            let guard = action.guards.first().unwrap();
            assert!(guard.argv.iter().any(|w| w.contains("saved-side")) && guard.otherwise == crate::step::Otherwise::Stop);
        }
    }

    #[test]
    fn a_large_copy_gets_the_time_to_be_made_and_read() {
        let plan = planned(None, SPLIT, "node2", |_| ());
        let both = ["split-brain-save", "split-brain-discard"].map(|step| actions(of(&plan, step)));
        for action in both.into_iter().flatten().filter(|a| !a.title.contains("secondary")) {
            assert_eq!(action.command().unwrap().deadline, SAVED_WITHIN, "{}", action.title);
        }
    }

    #[test]
    fn once_in_sync_nothing_is_left_but_what_an_interrupted_run_left() {
        let clean = planned(None, IN_SYNC_NOW, "node2", |f| {
            f.takeover.hold = Some(Pause { left: 3000, why: "new switch".into(), by: "a@b".into() })
        });
        assert_eq!(titles(&clean), Vec::<String>::new());
        let left = planned(None, IN_SYNC_NOW, "node2", |f| {
            f.takeover.hold = Some(Pause { left: 3000, why: HOLD_REASON.into(), by: "mfsctl".into() });
            f.takeover.holding = true;
        });
        assert_eq!(titles(&left), ["release the votes", "end the pause of the takeover"]);
    }

    /// Left there, it would keep the standby from taking over; ended too early, two masters would serve again.
    #[test]
    fn the_pause_that_was_advised_ends_once_both_sides_are_equal() {
        let plan =
            planned(None, SPLIT, "node2", |f| f.takeover.hold = Some(Pause { left: 3000, why: ADVISED.into(), by: "root@node2".into() }));
        assert!(matches!(of(&plan, "takeover-hold"), Outcome::Unchanged(_)));
        let guard = actions(of(&plan, "takeover-release"))[0].guards.first().unwrap();
        assert!(guard.because == "both sides are equal" && guard.otherwise == crate::step::Otherwise::Skip);
    }

    #[test]
    fn hours_of_waiting_end_with_ctrl_c() {
        assert!(wait_serving(&World::new().cluster).command().unwrap().every.is_some());
    }

    #[test]
    fn nobody_said_which_side() {
        for step in STEPS.iter().filter(|step| step.name.starts_with("split-brain-") && step.name != "split-brain-synchronise") {
            assert!(matches!(World::new().plan("node2", step.plan), Outcome::Refused(_)), "{}", step.name);
        }
    }
}
