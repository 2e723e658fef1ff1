//! Steps that install and start the HA agent: the node program, settings and units on the masters, keepalived, the witnesses, and finally
//! the serving master. The entry point is [`STEPS`].

mod config_trial;
mod keepalived;
pub mod node_program;
pub mod old_vip;
mod serving;
mod settings;
#[cfg(test)]
mod tests;
mod units;
mod voters;
pub mod witness;
mod witness_port;
mod witness_secret;

use serde_json::json;

use crate::fact::system::PackageFamily;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition { name: "witness", description: "The vote service of a witness", plan: |view| witness::plan_witness(view).into() },
    StepDefinition { name: "ha-files", description: "Script, settings and units of the takeover", plan: |view| plan_ha_files(view).into() },
    StepDefinition {
        name: "keepalived-config",
        description: "keepalived elects the active master",
        plan: |view| keepalived::plan_keepalived_config(view).into(),
    },
    StepDefinition {
        name: "keepalived-reload",
        description: "Both masters read what they must have in common at the same moment",
        plan: units::plan_keepalived_reload,
    },
    StepDefinition { name: "ha-units", description: "The takeover runs, now and at boot", plan: |view| units::plan_ha_units(view).into() },
    StepDefinition {
        name: "configuration-tried",
        description: "mfsmaster would start with its configuration",
        plan: |view| config_trial::plan_config_trial(view).into(),
    },
    StepDefinition { name: "standby-ready", description: "The standby has all data and could take over", plan: units::plan_standby_ready },
    StepDefinition {
        name: "master-serving",
        description: "The active master serves at the virtual address",
        plan: |view| serving::plan_master_serving(view).into(),
    },
    StepDefinition { name: "old-address", description: "No earlier virtual address is left", plan: old_vip::plan_remove_old_vips },
];

const HA_UNIT_TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-ha.service");
const AGENT_UNIT: &str = include_str!("../../../playbooks/files/mfs-ha-agent.service");
const VRRP_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-ha-vrrp");
const MASTER_DROP_IN: &str = include_str!("../../../playbooks/files/moosefs-master-mfs-ha.conf");
const DRBD_DROP_IN: &str = include_str!("../../../playbooks/files/drbd-mfs-ha.conf");
const DRBD_INSTANCE_DROP_IN: &str = include_str!("../../../playbooks/files/drbd-instance-mfs-ha.conf");
const KEEPALIVED_DROP_IN: &str = include_str!("../../../playbooks/files/keepalived-mfs-ha.conf");

/// Appends the node program's version and the generation line to a script that calls the program. The script thus changes with the program,
/// so that the services that run it are restarted, and an older mfsctl can detect a newer installation.
macro_rules! calling {
    ($text:expr) => {
        concat!(
            $text,
            "# Program: ",
            env!("MFSCTL_PROGRAM_VERSION"),
            "\n",
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/playbooks/files/generation.sh"))
        )
    };
}

/// The `mfs-ha` command on the masters, a wrapper around the node program.
pub const HA_WRAPPER_SCRIPT: &str = calling!(include_str!("../../../playbooks/files/mfs-ha"));
/// The `mfs-witness` command on the witnesses, a wrapper around the node program.
pub const WITNESS_WRAPPER_SCRIPT: &str = calling!(include_str!("../../../playbooks/files/mfs-witness"));

/// The comment at the end of every script that states its generation number. A test requires the number to be raised whenever the node
/// program changes.
pub const GENERATION_LINE: &str = include_str!("../../../playbooks/files/generation.sh");

/// Returns the generation number that a script states, or 0 if it has none, as in the first release.
pub fn script_generation(script: &str) -> u32 {
    let number = |line: &str| line.strip_prefix("# Generation of these scripts: ")?.parse::<u32>().ok();
    script.lines().rev().find_map(number).unwrap_or_default()
}

/// Returns whether a newer mfsctl than this one wrote the HA agent's or the witness's script on a node.
pub fn has_newer_scripts(facts: &HostFacts) -> bool {
    let installed = [ha_layout::HA_SCRIPT, ha_layout::WITNESS_SCRIPT].into_iter().filter_map(|path| facts.files.content(path));
    installed.map(script_generation).any(|installed| installed > script_generation(GENERATION_LINE))
}

pub use keepalived::are_keepalived_configs_incompatible;
pub(in crate::step) use serving::restart_stray_master_as_unit;
pub(in crate::step) use settings::effective_vip_prefix;
pub(super) use settings::election_seconds;
pub(in crate::step) use units::stop_stray_keepalived;

/// Plans the step `ha-files`, which installs the node program and the HA agent's scripts, settings and systemd units on a master.
fn plan_ha_files(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let (cluster, resource) = (view.cluster, &view.cluster.drbd.resource);
    let leaves_processes = !view.facts.has_capability(&capability::STOPS_CHILD_PROCESSES);
    // Only for Enterprise Linux 7 and older. Where SELinux denies vrrp_priority, later versions of keepalived would try to set this nice
    // value again for each script, once a second.
    let nice = view.facts.system.os.family() == Some(PackageFamily::Yum);
    let drop_in = json!({ "resource": resource, "leaves_processes": leaves_processes, "nice": nice });
    let master = json!({ "mount_point": cluster.mount_point });
    let files = vec![
        ManagedFile::new(ha_layout::HA_SCRIPT, HA_WRAPPER_SCRIPT).with_mode(0o755).with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::HA_VRRP, VRRP_SCRIPT).with_mode(0o755),
        settings::render_agent_settings(view)?,
        ManagedFile::new(ha_layout::MASTER_DROP_IN, template::render_template("moosefs-master drop-in", MASTER_DROP_IN, master)?),
        ManagedFile::new(
            ha_layout::HA_UNIT_FILE,
            template::render_template("mfs-ha.service", HA_UNIT_TEMPLATE, json!({ "resource": resource }))?,
        )
        .with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::HA_AGENT_UNIT_FILE, AGENT_UNIT).with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::DRBD_DROP_IN, DRBD_DROP_IN),
        ManagedFile::new(ha_layout::drbd_instance_drop_in(cluster), DRBD_INSTANCE_DROP_IN),
        ManagedFile::new(ha_layout::KEEPALIVED_DROP_IN, template::render_template("keepalived drop-in", KEEPALIVED_DROP_IN, drop_in)?),
    ];
    // The program is installed first, because the script calls it.
    let mut actions: Vec<HostAction> = node_program::ensure_node_program(view)?.into_iter().collect();
    actions.extend(file::ensure_files(view, files)?);
    annotate_downgrades(&mut actions);
    // A dry run cannot show that the settings will be written a second time, so the title mentions it.
    for action in &mut actions {
        if action.file().is_some_and(|file| file.path == ha_layout::HA_CONF && settings::lists_old_witnesses(&file.content)) {
            action.title.push_str(", with the old witnesses too, until both masters use the new ones");
        }
    }
    // A release of mfs-ha that did not record its addresses may have added the old virtual IP. Without a record, the new release would
    // never remove it.
    if let Some(old) = settings::old_vip_in_settings(view) {
        let record = ["sh", "-c", r#"[ -s "$1" ] || { mkdir -p "${1%/*}" && echo "$2" >"$1"; }"#, "mfsctl", ha_layout::HA_ADDRESSES, &old];
        let note = "it is removed at the end of this run, and its connections move to the new one within about 15 s";
        actions.insert(0, HostAction::run(format!("record the old virtual address {old}: {note}"), record));
    }
    let (instance, units) = (ha_layout::drbd_instance_unit(cluster), &view.facts.units);
    let unit_names =
        [ha_layout::HA_UNIT, ha_layout::HA_AGENT_UNIT, ha_layout::KEEPALIVED_UNIT, ha_layout::MASTER_UNIT, ha_layout::DRBD_UNIT, &instance];
    // `ha-units` comes next, and enabling a unit makes systemd reload all unit files.
    let will_reload_anyway = unit_names[..2].iter().any(|unit| !units.get(unit).is_enabled());
    actions.extend(daemon::daemon_reload_if_needed(view, &unit_names, &actions).filter(|_| !will_reload_anyway));
    Ok(StepOutcome::from_actions(actions, settings::describe_up_to_date_settings(view)))
}

/// Adds a warning to the title of each action that replaces a script written by a newer mfsctl.
fn annotate_downgrades(actions: &mut [HostAction]) {
    for action in actions {
        let Some(file) = action.file() else { continue };
        if file.previous_content.as_deref().is_some_and(|before| script_generation(before) > script_generation(&file.content)) {
            action.title.push_str(", back to an OLDER version: a newer mfsctl wrote the present one");
        }
    }
}
