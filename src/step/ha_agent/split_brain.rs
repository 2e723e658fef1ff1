//! Steps that resolve a split brain. One side is kept, and the other discards its changes after its
//! metadata have been saved. The entry point is [`STEPS`].

use std::time::Duration;

use super::wait_until_any_master_serves;
use crate::fact::drbd_status::DrbdResource;
use crate::fact::{HostFacts, node_program};
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::rollback;
use crate::step::storage::drbd::{drbd_state_command, wait_until_in_sync};
use crate::step::{HostAction, RunOptions, SideBackup, StepDefinition, StepOutcome, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "takeover-hold",
        description: "Automatic failover is paused: no master promotes or demotes itself",
        plan: plan_pause_failover,
    },
    StepDefinition {
        name: "split-brain-let-go",
        description: "The side to be discarded does not serve",
        plan: |v| plan_on_side(v, DISCARDED_SIDE, plan_demote_discarded_side),
    },
    StepDefinition {
        name: "split-brain-save",
        description: "The discarded side's metadata is saved on its node",
        plan: |v| plan_on_side(v, DISCARDED_SIDE, plan_save_discarded_side),
    },
    StepDefinition {
        name: "split-brain-part",
        description: "The kept side does not connect until the other has discarded its changes",
        plan: |v| plan_on_side(v, KEPT_SIDE, plan_disconnect_kept_side),
    },
    StepDefinition {
        name: "split-brain-discard",
        description: "The discarded side waits for the other side's data",
        plan: |v| plan_on_side(v, DISCARDED_SIDE, plan_discard_changes),
    },
    StepDefinition {
        name: "split-brain-connect",
        description: "The kept side sends its data",
        plan: |v| plan_on_side(v, KEPT_SIDE, plan_connect_kept_side),
    },
    StepDefinition {
        name: "split-brain-synchronise",
        description: "Both sides have the same data",
        plan: plan_wait_for_resync,
    },
    StepDefinition {
        name: "votes-release",
        description: "The witnesses' votes are released",
        plan: plan_release_votes,
    },
    StepDefinition {
        name: "takeover-release",
        description: "Automatic failover is resumed",
        plan: plan_resume_failover,
    },
    StepDefinition {
        name: "pair-serving",
        description: "mfsmaster answers at the virtual IP",
        plan: plan_wait_for_service,
    },
];

/// The reason with which this playbook pauses failover. A pause with a different reason is not its
/// own.
pub const HOLD_REASON: &str = "split-brain resolve";
/// The reason with which a finding advises the operator to pause failover on a second Primary. Such
/// a pause is ended when the split brain is resolved.
pub const TWO_MASTERS_HOLD_REASON: &str = "two-masters";
/// An existing pause with at least this much time left is not replaced.
const MIN_REMAINING_HOLD_SECONDS: u64 = 1200;

/// Timeout for saving one side's metadata and changelogs, or for reading that copy back to verify
/// it. They may be hundreds of gigabytes.
pub const SIDE_BACKUP_TIMEOUT: Duration = Duration::from_secs(7500);

/// Timeout for reading, writing or verifying a block image. The volume may be a whole disk.
pub const IMAGE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Where a node keeps block images.
pub const IMAGE_DIRECTORY: &str = "/var/lib/mfs-ha/split-brain/images";

/// Shell check that succeeds if the two sides are not connected.
const DISCONNECTED_CHECK: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *|cs:WFConnection\ *|cs:Connecting\ *|cs:Disconnecting\ *|cs:Unconnected\ *) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// Shell check that succeeds if both sides are UpToDate.
const BOTH_UP_TO_DATE_CHECK: &str = r#"
case $(state "$1" "$2") in *ds:UpToDate/UpToDate*) exit 0 ;; esac
exit 1"#;
/// Shell check that succeeds if this side is StandAlone, that is, not trying to connect.
const STANDALONE_CHECK: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *) exit 0 ;; esac
exit 1"#;
/// Shell check that succeeds if the two sides are not connected, this side is not Primary, and
/// `mfs-ha saved-side` confirms a complete copy of its metadata.
const SAFE_TO_DISCARD_CHECK: &str = r#"
case $(state "$1" "$2") in *ro:Primary*) echo 'it is Primary' >&2; exit 1 ;; cs:StandAlone\ *|cs:WFConnection\ *|cs:Connecting\ *|cs:Unconnected\ *) ;;
*) state "$1" "$2" >&2; exit 1 ;; esac
/usr/local/sbin/mfs-ha saved-side"#;
/// Shell check that succeeds if the resource is down.
const RESOURCE_DOWN_CHECK: &str = r#"
case $(state "$1" "$2") in ''|cs:Unconfigured*|cs:\ *) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// Shell check that succeeds once the two sides are connected.
const CONNECTED_CHECK: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *|cs:WF[CR]*|cs:Connecting\ *|cs:Unconnected\ *|cs:\ *) state "$1" "$2" >&2; exit 1 ;; esac
exit 0"#;
/// Shell check that succeeds unless this side has dropped the connection and become StandAlone.
const NOT_STANDALONE_CHECK: &str = r#"
case $(state "$1" "$2") in cs:StandAlone\ *) dmesg | grep drbd | tail -n 3 >&2; exit 1 ;; esac
exit 0"#;

const KEPT_SIDE: bool = true;
const DISCARDED_SIDE: bool = false;

/// Calls `plan` only if this node is the selected side (the kept one if `on_kept_side`, else the
/// discarded one) and DRBD is disconnected. Once the sides are connected, DRBD has chosen the
/// direction and nothing more is discarded. Refuses if the operator named no side to keep.
fn plan_on_side(
    view: &StepView,
    on_kept_side: bool,
    plan: fn(&StepView) -> StepOutcome,
) -> StepOutcome {
    let Some(kept_node) = &view.options.surviving_master else {
        return StepOutcome::refused(
            "the side to keep is not specified",
            "run `mfsctl split-brain resolve --keep NODE`",
        );
    };

    let is_kept_node = *kept_node == view.node.name;
    match view.facts.drbd.resource(view.cluster) {
        _ if is_kept_node != on_kept_side => StepOutcome::Unchanged(format!(
            "this side is {}",
            if is_kept_node { "kept" } else { "discarded" }
        )),
        Some(r) if r.connection.is_connected() => {
            StepOutcome::Unchanged(format!("the sides are connected ({})", r.connection))
        }
        _ => plan(view),
    }
}

/// Returns the action that runs `drbdadm disconnect`. It also succeeds if the resource is already
/// disconnected.
fn disconnect_action(view: &StepView) -> HostAction {
    let mut action = HostAction::run(
        "stop trying to connect",
        ["drbdadm", "disconnect", &view.cluster.drbd.resource],
    );
    if let crate::step::ActionKind::Run(run) = &mut action.kind {
        // These statuses mean that there is no connection: 10 from drbdsetup, and 162 ("unknown
        // connection") from drbd-utils.
        run.success_codes = vec![0, 10, 162];
    }
    action
}

/// Plans the step `takeover-hold`, which pauses automatic failover unless an existing pause lasts
/// long enough.
fn plan_pause_failover(view: &StepView) -> StepOutcome {
    if let Some(hold) = &view.facts.ha_agent.hold
        && hold.seconds_left >= MIN_REMAINING_HOLD_SECONDS
    {
        return StepOutcome::Unchanged(format!(
            "paused for {} by {}: {}",
            hold.format_remaining(),
            hold.set_by,
            hold.reason
        ));
    }
    StepOutcome::Actions(vec![super::pause_failover_action(view, HOLD_REASON)])
}

/// Plans the step `split-brain-let-go`, which stops mfsmaster on the discarded side, unmounts the
/// volume and makes it Secondary.
fn plan_demote_discarded_side(view: &StepView) -> StepOutcome {
    if !super::holds_active_resources(view) {
        return StepOutcome::Unchanged("this side is Secondary and does not serve".to_owned());
    }
    let demote = super::demote_action("stop mfsmaster, unmount, become secondary");
    StepOutcome::Actions(vec![demote.require(
        "the two sides are not connected",
        drbd_state_command(view.cluster, DISCONNECTED_CHECK),
    )])
}

/// Returns how this run saves the discarded side: as files, unless its rebuild calls for a block
/// image.
pub fn side_backup_kind(options: &RunOptions) -> SideBackup {
    options.side_rebuild.map_or(SideBackup::Files, |rebuild| rebuild.backup)
}

/// Plans the step `split-brain-save`, which saves the discarded side on its node, as metadata files
/// or as a block image.
fn plan_save_discarded_side(view: &StepView) -> StepOutcome {
    let action = match side_backup_kind(view.options) {
        SideBackup::Files => {
            let title = "save its metadata and changelogs under /var/lib/mfs-ha/split-brain";
            HostAction::run(title, [ha_layout::HA_SCRIPT, "save-side"])
                .with_timeout(SIDE_BACKUP_TIMEOUT)
        }
        // This uses the node program embedded in this mfsctl, because the installed release may
        // lack the command.
        SideBackup::Image => {
            let title = format!("save a block image of its volume under {IMAGE_DIRECTORY}");
            HostAction::run(title, node_program::node_program_call(["save-image"]))
                .with_timeout(IMAGE_TIMEOUT)
        }
    };
    StepOutcome::Actions(vec![action])
}

/// Plans the step `split-brain-discard`, which reconnects the discarded side with
/// `--discard-my-data`. A side that is rebuilt gets new DRBD metadata instead, and so receives a
/// full copy. Both require a complete backup on the node.
fn plan_discard_changes(view: &StepView) -> StepOutcome {
    let resource = view.cluster.drbd.resource.as_str();
    let (backup_description, guard, timeout) = match side_backup_kind(view.options) {
        SideBackup::Files => (
            "copy of its metadata",
            drbd_state_command(view.cluster, SAFE_TO_DISCARD_CHECK),
            SIDE_BACKUP_TIMEOUT,
        ),
        SideBackup::Image => {
            ("image of its volume", node_program::node_program_call(["saved-image"]), IMAGE_TIMEOUT)
        }
    };

    let guard_description =
        format!("not connected, not Primary, and a complete {backup_description} is saved");
    let require_backup = |action: HostAction| {
        action.require(guard_description.clone(), guard.clone()).with_timeout(timeout)
    };
    if view.options.side_rebuild.is_none() {
        return StepOutcome::Actions(vec![
            require_backup(disconnect_action(view)),
            HostAction::run("stay secondary", ["drbdadm", "secondary", resource]),
            require_backup(HostAction::run(
                "connect, and discard its own changes",
                ["drbdadm", "connect", "--discard-my-data", resource],
            )),
        ]);
    }

    // DRBD never connects volumes without a common history. A volume with no history at all gets a
    // full copy of the other.
    StepOutcome::Actions(vec![
        require_backup(HostAction::run("take the resource down", ["drbdadm", "down", resource])),
        HostAction::run(
            "create new DRBD metadata: this side is then empty for DRBD",
            ["drbdadm", "--", "--force", "create-md", resource],
        )
        .require("the resource is down", drbd_state_command(view.cluster, RESOURCE_DOWN_CHECK)),
        rollback::unless_rolled_back(HostAction::run(
            "connect, to copy everything from the other side",
            ["drbdadm", "adjust", resource],
        )),
    ])
}

/// Plans the step `split-brain-connect`, which connects the kept side if it is StandAlone, so that
/// it sends its data.
fn plan_connect_kept_side(view: &StepView) -> StepOutcome {
    let connect = HostAction::run(
        "connect with its data",
        ["drbdadm", "connect", &view.cluster.drbd.resource],
    );
    StepOutcome::Actions(vec![connect.only_if(
        "this side is not connected yet",
        drbd_state_command(view.cluster, STANDALONE_CHECK),
    )])
}

/// Plans the step `split-brain-part`, which stops the kept side from trying to connect.
///
/// An attempt that was started earlier would meet the other side's at once, and may itself carry
/// `--discard-my-data` from a run that kept the other side.
fn plan_disconnect_kept_side(view: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![disconnect_action(view).only_if(
        "the two sides are not connected",
        drbd_state_command(view.cluster, DISCONNECTED_CHECK),
    )])
}

/// Plans the step `split-brain-synchronise`, which waits until both sides are connected and in
/// sync.
fn plan_wait_for_resync(view: &StepView) -> StepOutcome {
    if is_drbd_in_sync(view) {
        return StepOutcome::Unchanged("Connected, UpToDate/UpToDate".to_owned());
    }
    let interval = Duration::from_secs(1);
    let timeout = Duration::from_secs(90);
    let wait_connected = HostAction::poll(
        "wait until both are connected",
        drbd_state_command(view.cluster, CONNECTED_CHECK),
        interval,
        timeout,
    );

    StepOutcome::Actions(vec![
        wait_connected,
        wait_until_in_sync(view.cluster, "synchronise").require(
            "neither side refuses the other again",
            drbd_state_command(view.cluster, NOT_STANDALONE_CHECK),
        ),
    ])
}

/// Plans the step `votes-release`, which retries `mfs-ha release` for up to a minute to return the
/// witnesses' votes.
fn plan_release_votes(view: &StepView) -> StepOutcome {
    if is_drbd_in_sync(view) && !view.facts.ha_agent.holds_votes {
        return StepOutcome::Unchanged("this master holds no votes".to_owned());
    }
    let wait = HostAction::poll(
        "release the votes",
        [ha_layout::HA_SCRIPT, "release"],
        Duration::from_secs(2),
        Duration::from_secs(60),
    );
    StepOutcome::Actions(vec![wait])
}

/// Plans the step `takeover-release`, which ends the pause of failover. A pause that was set for an
/// unrelated reason is left in place.
fn plan_resume_failover(view: &StepView) -> StepOutcome {
    let end = HostAction::run("resume automatic failover", [ha_layout::HA_SCRIPT, "unhold"]);
    match &view.facts.ha_agent.hold {
        // Until both sides are in sync, this pause keeps the second master from serving again.
        Some(hold) if hold.reason == TWO_MASTERS_HOLD_REASON => {
            StepOutcome::Actions(vec![end.only_if(
                "both sides are in sync",
                drbd_state_command(view.cluster, BOTH_UP_TO_DATE_CHECK),
            )])
        }
        Some(hold) if hold.reason != HOLD_REASON => StepOutcome::Unchanged(format!(
            "automatic failover is paused by {} for another reason: {}",
            hold.set_by, hold.reason
        )),
        // No pause, and no split brain either. With a split brain, an earlier step of this run will
        // have set a pause by then.
        None if is_drbd_in_sync(view) => {
            StepOutcome::Unchanged("automatic failover is not paused".to_owned())
        }
        _ => StepOutcome::Actions(vec![end]),
    }
}

/// Returns whether this node's DRBD resource is connected and UpToDate on both sides.
fn is_drbd_in_sync(view: &StepView) -> bool {
    view.facts.drbd.resource(view.cluster).is_some_and(DrbdResource::is_in_sync)
}

/// Plans the step `pair-serving`, which waits until a master serves after the repair. It does not
/// wait if nothing was repaired, no keepalived runs, or failover is paused for an unrelated reason.
fn plan_wait_for_service(view: &StepView) -> StepOutcome {
    if is_drbd_in_sync(view) && view.facts.ha_agent.hold.is_none() {
        return StepOutcome::Unchanged("the HA agent decides which master serves".to_owned());
    }
    let keepalived_runs = view
        .state
        .values()
        .flatten()
        .any(|facts| facts.units.get(ha_layout::KEEPALIVED_UNIT).is_active());
    let has_unrelated_hold = |f: &HostFacts| {
        f.ha_agent
            .hold
            .as_ref()
            .is_some_and(|h| ![HOLD_REASON, TWO_MASTERS_HOLD_REASON].contains(&h.reason.as_str()))
    };

    let is_paused_otherwise = view.state.values().flatten().any(has_unrelated_hold);
    if !keepalived_runs || is_paused_otherwise {
        return StepOutcome::Unchanged(
            "the HA agent is stopped or automatic failover is paused: no master starts \
             automatically"
                .to_owned(),
        );
    }
    StepOutcome::Actions(vec![wait_until_any_master_serves(view.cluster)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::TimedSuspension;
    use crate::step::SideRebuild;
    use crate::step::testing::{StepFixture, assert_in_order, planned_actions};

    const SPLIT: &str =
        include_str!("../../../tests/fixtures/drbd/proc/splitbrain-standalone.node1.txt");
    const IN_SYNC: &str =
        include_str!("../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");

    fn plan_all_steps(
        foreign: Option<SideRebuild>,
        proc: &str,
        node: &str,
        change: impl Fn(&mut HostFacts),
    ) -> Vec<(&'static str, StepOutcome)> {
        let mut world = StepFixture::new();
        world.options = RunOptions {
            surviving_master: Some("node1".into()),
            side_rebuild: foreign,
            ..RunOptions::default()
        };
        world.set_proc_drbd(node, proc);
        change(world.facts_mut(node));
        STEPS.iter().map(|s| (s.name, world.plan(node, s.plan))).collect()
    }

    fn all_action_titles(plan: &[(&'static str, StepOutcome)]) -> Vec<String> {
        plan.iter()
            .flat_map(|(_, outcome)| planned_actions(outcome))
            .map(|action| action.title.clone())
            .collect()
    }

    fn outcome_of_step<'a>(plan: &'a [(&'static str, StepOutcome)], step: &str) -> &'a StepOutcome {
        plan.iter().find(|(name, _)| *name == step).map(|(_, outcome)| outcome).unwrap()
    }

    #[test]
    fn kept_side_discards_nothing_and_the_other_saves_before_discarding() {
        let kept = all_action_titles(&plan_all_steps(None, SPLIT, "node1", |_| ()));
        assert!(
            !kept.iter().any(|t| t.contains("discard its own changes") || t.contains("unmount")),
            "{kept:?}"
        );
        assert!(kept.contains(&"connect with its data".to_owned()));

        let other = all_action_titles(&plan_all_steps(None, SPLIT, "node2", |_| ()));
        assert_in_order(
            &other,
            &[
                "pause automatic failover",
                "unmount",
                "save its metadata",
                "discard its own changes",
                "synchronise",
                "resume automatic failover",
            ],
        );
    }

    /// DRBD always rejects a standby that has another cluster's data, or data that were recreated.
    #[test]
    fn unrelated_side_is_rebuilt_from_the_other() {
        for (saved_as, save, verify) in [
            (SideBackup::Files, "save its metadata", "saved-side"),
            (SideBackup::Image, "save a block image", "saved-image"),
        ] {
            let foreign = Some(SideRebuild { backup: saved_as });
            let kept = all_action_titles(&plan_all_steps(foreign, SPLIT, "node1", |_| ()));
            assert!(
                !kept.iter().any(|t| t.contains("new DRBD metadata") || t.contains("down")),
                "{kept:?}"
            );

            let plan = plan_all_steps(foreign, SPLIT, "node2", |_| ());
            let other = all_action_titles(&plan);
            assert_in_order(&other, &[save, "take the resource down", "new DRBD metadata"]);
            assert!(!other.iter().any(|t| t.contains("discard its own changes")));

            let actions = planned_actions(outcome_of_step(&plan, "split-brain-discard"));
            assert!(
                actions[1].title.contains("new DRBD metadata")
                    && actions.iter().take(2).all(|a| a.is_guarded())
            );

            let first = actions[0].guards.first().unwrap();
            assert!(
                first.argv.iter().any(|word| word.ends_with(verify))
                    && first.on_failure == crate::step::GuardFailurePolicy::Stop
            );
        }
    }

    #[test]
    fn discarding_is_guarded_by_a_complete_backup() {
        let plan = plan_all_steps(None, SPLIT, "node2", |_| ());
        for action in planned_actions(outcome_of_step(&plan, "split-brain-discard"))
            .iter()
            .filter(|a| !a.title.contains("secondary"))
        {
            let guard = action.guards.first().unwrap();
            assert!(
                guard.argv.iter().any(|w| w.contains("saved-side"))
                    && guard.on_failure == crate::step::GuardFailurePolicy::Stop
            );
        }
    }

    #[test]
    fn saving_and_verifying_get_the_backup_timeout() {
        let plan = plan_all_steps(None, SPLIT, "node2", |_| ());
        let both = ["split-brain-save", "split-brain-discard"]
            .map(|step| planned_actions(outcome_of_step(&plan, step)));
        for action in both.into_iter().flatten().filter(|a| !a.title.contains("secondary")) {
            assert_eq!(action.command().unwrap().timeout, SIDE_BACKUP_TIMEOUT, "{}", action.title);
        }
    }

    #[test]
    fn once_in_sync_only_leftovers_of_an_interrupted_run_are_cleaned_up() {
        let clean = plan_all_steps(None, IN_SYNC, "node2", |f| {
            f.ha_agent.hold = Some(TimedSuspension {
                seconds_left: 3000,
                reason: "new switch".into(),
                set_by: "a@b".into(),
            })
        });
        assert_eq!(all_action_titles(&clean), Vec::<String>::new());

        let left = plan_all_steps(None, IN_SYNC, "node2", |f| {
            f.ha_agent.hold = Some(TimedSuspension {
                seconds_left: 3000,
                reason: HOLD_REASON.into(),
                set_by: "mfsctl".into(),
            });
            f.ha_agent.holds_votes = true;
        });
        assert_eq!(all_action_titles(&left), ["release the votes", "resume automatic failover"]);
    }

    /// If the pause stayed, the standby could not take over. If it ended too early, two masters
    /// would serve again.
    #[test]
    fn the_pause_that_was_advised_ends_once_both_sides_are_equal() {
        let plan = plan_all_steps(None, SPLIT, "node2", |f| {
            f.ha_agent.hold = Some(TimedSuspension {
                seconds_left: 3000,
                reason: TWO_MASTERS_HOLD_REASON.into(),
                set_by: "root@node2".into(),
            })
        });
        assert!(matches!(outcome_of_step(&plan, "takeover-hold"), StepOutcome::Unchanged(_)));
        let guard =
            planned_actions(outcome_of_step(&plan, "takeover-release"))[0].guards.first().unwrap();
        assert!(
            guard.description == "both sides are in sync"
                && guard.on_failure == crate::step::GuardFailurePolicy::Skip
        );
    }

    #[test]
    fn waiting_for_the_service_polls_so_that_ctrl_c_ends_it() {
        assert!(
            wait_until_any_master_serves(&StepFixture::new().cluster)
                .command()
                .unwrap()
                .retry_interval
                .is_some()
        );
    }

    #[test]
    fn steps_are_refused_without_a_side_to_keep() {
        for step in STEPS.iter().filter(|step| {
            step.name.starts_with("split-brain-") && step.name != "split-brain-synchronise"
        }) {
            assert!(
                matches!(StepFixture::new().plan("node2", step.plan), StepOutcome::Refused(_)),
                "{}",
                step.name
            );
        }
    }
}
