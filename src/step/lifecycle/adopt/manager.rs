//! Bars Pacemaker, Heartbeat or UCARP from starting, and gives it control back in an undo. The entry
//! points are [`plan_bar`], [`plan_restart`] and [`plan_hand_back`].

use super::adopt_script_action;
use crate::fact::adoption::{ManagerState, old_manager};
use crate::step::{StepOutcome, StepView};

/// Plans `adopt-bar`: records how the manager runs, and keeps it from starting again. It is still in
/// control afterwards, but does not return to a master that reboots.
pub(super) fn plan_bar(view: &StepView) -> StepOutcome {
    let Some((manager, ManagerState::InControl)) = old_manager(view.facts) else {
        return StepOutcome::Unchanged("no other manager than keepalived can start".to_owned());
    };

    let title = format!("keep {manager} from starting again");
    let arguments = ["bar", manager.key(), &view.cluster.drbd.resource];
    StepOutcome::Actions(vec![adopt_script_action(title, &arguments)])
}

/// Plans `adopt-restart-manager`: starts the manager beside the running service.
pub(super) fn plan_restart(view: &StepView) -> StepOutcome {
    let Some((manager, _)) = old_manager(view.facts) else {
        return StepOutcome::Unchanged("no manager was barred".to_owned());
    };

    let arguments = ["restart_manager", &view.cluster.drbd.resource, &view.active_master().name];
    StepOutcome::Actions(vec![adopt_script_action(format!("start {manager} again"), &arguments)])
}

/// Plans `adopt-hand-back`: lets the manager act again once it runs on both masters, and checks that
/// it has left a running service in place.
pub(super) fn plan_hand_back(view: &StepView) -> StepOutcome {
    let Some((manager, _)) = old_manager(view.facts) else {
        return StepOutcome::Unchanged("no manager was barred".to_owned());
    };

    let vip = view.cluster.vip.address.to_string();
    let mut arguments = vec!["hand_back"];
    arguments.extend(view.facts.moosefs.is_running("mfsmaster").then_some(vip.as_str()));
    StepOutcome::Actions(vec![adopt_script_action(format!("give {manager} control"), &arguments)])
}
