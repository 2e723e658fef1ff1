//! Installs and removes the SELinux policy module of masters and clients. The entry point is
//! [`STEPS`].

use std::time::Duration;

use crate::fact::system::SelinuxState;
use crate::inventory::layout::high_availability::SELINUX_MODULE;
use crate::inventory::model::NodeRole;
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "selinux",
        description: "SELinux allows the fence handler and mfsmount",
        plan: |view| plan_module(view).into(),
    },
    StepDefinition {
        name: "removal-selinux",
        description: "The SELinux policy module is removed",
        plan: plan_module_removal,
    },
];

const MODULE_TEXT: &str = include_str!("../../../playbooks/files/mfsctl.cil");
const LOAD_SCRIPT: &str = r#"semodule -i "$1" && restorecon -iR /usr/lib/drbd"#;
/// Pending while the module's file is newer than the loaded module.
const LOAD_MARKER: &str = "selinux-module";
/// semodule compiles the whole policy.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(900);

/// Plans the step `selinux`. A permissive system gets the module too, because it may be switched to
/// enforcing at any time.
fn plan_module(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if view.facts.system.selinux == SelinuxState::Disabled {
        return Ok(StepOutcome::Unchanged("SELinux is disabled".to_owned()));
    }
    if !view.node.has_role(NodeRole::Master) && !view.node.has_role(NodeRole::Client) {
        return Ok(StepOutcome::Unchanged("its roles need no SELinux policy module".to_owned()));
    }

    let mut actions = Vec::from_iter(file::ensure_file(
        view,
        ManagedFile::new(SELINUX_MODULE, MODULE_TEXT).with_marker(LOAD_MARKER),
    )?);
    if !actions.is_empty()
        || view.pending_markers.contains(LOAD_MARKER)
        || view.facts.system.selinux == SelinuxState::WithoutModule
    {
        let load = HostAction::run(
            "load the SELinux policy module mfsctl",
            script_command(LOAD_SCRIPT, &[SELINUX_MODULE]),
        );
        actions.push(load.with_timeout(COMPILE_TIMEOUT).clears_marker(LOAD_MARKER));
    }
    Ok(StepOutcome::from_actions(actions, "the SELinux policy module is loaded"))
}

/// Plans the step `removal-selinux`. If SELinux has been disabled since the installation, only the
/// module's file shows that the policy store may still have it.
fn plan_module_removal(view: &StepView) -> StepOutcome {
    let remove =
        HostAction::run("remove the SELinux policy module mfsctl", ["semodule", "-r", "mfsctl"])
            .with_timeout(COMPILE_TIMEOUT);
    if view.facts.system.selinux == SelinuxState::WithModule {
        StepOutcome::Actions(vec![remove])
    } else if file::path_exists(view.facts, SELINUX_MODULE) {
        StepOutcome::Actions(vec![
            remove.only_if("it is installed", ["sh", "-c", "semodule -l | grep -qw '^mfsctl'"]),
        ])
    } else {
        StepOutcome::Unchanged("no SELinux policy module is installed".to_owned())
    }
}
