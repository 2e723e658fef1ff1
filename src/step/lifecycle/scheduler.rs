//! Installs the scheduled jobs on the nodes that have any, and removes them from all others. The
//! entry point is [`STEPS`].

use jobs::{ClusterMember, CopyCommand, JobsConfig};
use serde_json::json;

use crate::fact::HostFacts;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::moosefs::port_for_metaloggers;
use crate::inventory::layout::scheduler as layout;
use crate::inventory::model::{Node, NodeRole};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::moosefs::departure::{DepartureStage, recorded_departures};
use crate::step::node_program;
use crate::step::{
    ActionImpact, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of,
};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "jobs",
    description: "Scheduled backups, checks and snapshots, and alerts about the health of the data",
    plan: |view| plan_jobs(view).into(),
}];

const WRAPPER_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/mfs-jobs.sh"),
    include_str!("../../../playbooks/files/generation.sh")
);
const SOCKET_TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-jobs-state.socket");
/// Disables and stops those of the given units whose files exist. Stopping the timer also stops the
/// running jobs.
const STOP_UNITS_SCRIPT: &str = r#"for unit; do [ ! -e "/etc/systemd/system/$unit" ] || { systemctl disable "$unit" && systemctl stop "$unit"; } || exit; done"#;

fn plan_jobs(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if !view.cluster.runs_jobs(view.node) || was_removed(view.facts) {
        return Ok(StepOutcome::from_actions(
            removal_actions(view),
            "this node has no scheduled jobs",
        ));
    }

    let mut actions = Vec::from_iter(node_program::ensure_program_for_other_roles(view)?);
    actions.extend(file::ensure_files(view, render_files(view)?)?);
    let needs_restart = view.pending_markers.contains(layout::RESTART_MARKER)
        || actions.iter().filter_map(HostAction::file).any(|file| !file.markers.is_empty());
    let units = layout::UNITS.map(|unit| view.facts.units.get(unit));
    let systemctl = |verb| ["systemctl", verb].into_iter().chain(layout::UNITS);
    if units.iter().all(|unit| unit.is_enabled()) {
        actions.extend(daemon::daemon_reload_if_needed(view, &layout::UNITS, &actions));
    } else {
        // Enabling also makes systemd reload its unit files.
        actions.push(HostAction::run("start the scheduled jobs at boot", systemctl("enable")));
    }

    if needs_restart || !units.iter().all(|unit| unit.is_active()) {
        actions.push(
            HostAction::run("start the scheduled jobs", systemctl("restart"))
                .clears_marker(layout::RESTART_MARKER),
        );
    }
    Ok(StepOutcome::from_actions(actions, "the jobs are scheduled"))
}

fn render_files(view: &StepView) -> Result<Vec<ManagedFile>, StepRefusal> {
    let config = build_config(view);
    let mut config_file =
        ManagedFile::new(layout::CONFIG_FILE, format!("{:#}\n", json!(config))).with_mode(0o600);
    let secrets =
        [&config.after_backup_secret, &config.export_password, &config.copy_export_password];
    let commands = config.copy_commands.iter().map(|command| &command.command_secret);
    for secret in secrets.into_iter().flatten().chain(commands) {
        config_file = config_file.with_secret(&Secret::new(json!(secret).to_string()));
    }

    let socket = template::render_template(
        layout::SOCKET_UNIT,
        SOCKET_TEMPLATE,
        json!({ "address": view.node.address, "port": config.state_port }),
    )?;
    Ok(vec![
        config_file,
        ManagedFile::new(layout::SCRIPT, WRAPPER_SCRIPT).with_mode(0o755),
        ManagedFile::new(
            layout::TICK_UNIT_FILE,
            include_str!("../../../playbooks/files/mfs-jobs.service"),
        ),
        ManagedFile::new(
            layout::JOB_UNIT_FILE,
            include_str!("../../../playbooks/files/mfs-job@.service"),
        ),
        ManagedFile::new(
            layout::STATE_UNIT_FILE,
            include_str!("../../../playbooks/files/mfs-jobs-state@.service"),
        ),
        ManagedFile::new(layout::SOCKET_UNIT_FILE, socket).with_marker(layout::RESTART_MARKER),
        ManagedFile::new(
            layout::TIMER_UNIT_FILE,
            include_str!("../../../playbooks/files/mfs-jobs.timer"),
        )
        .with_marker(layout::RESTART_MARKER),
    ])
}

/// Builds the node's configuration, with only those members, jobs and secrets that the node needs.
fn build_config(view: &StepView) -> JobsConfig {
    let cluster = view.cluster;
    let is_master = view.node.has_role(NodeRole::Master);
    let removed_nodes = if is_master { find_removed_nodes(view) } else { Vec::new() };
    let is_monitored = |node: &Node| {
        node.roles.iter().any(|role| *role != NodeRole::Client) || cluster.runs_jobs(node)
    };
    let is_needed = |node: &&Node| {
        node.has_role(NodeRole::Master)
            || (is_master && is_monitored(node) && !removed_nodes.contains(&node.name))
    };
    let members = cluster.nodes.iter().filter(is_needed).map(|node| ClusterMember {
        name: node.name.clone(),
        address: node.address,
        storage_addresses: node.storage_addresses.iter().copied().collect(),
        chunkserver_ports: node
            .chunkservers()
            .filter(|_| !node.instances.is_empty())
            .map(|server| server.port())
            .collect(),
        is_master: node.has_role(NodeRole::Master),
        is_metalogger: node.has_role(NodeRole::Metalogger),
        is_chunkserver: node.has_role(NodeRole::Chunkserver),
    });

    let mut jobs = cluster.scheduled_jobs();
    jobs.retain(|job| match job.fixed_node() {
        Some(node) => {
            node == view.node.name
                || (is_master && !removed_nodes.iter().any(|removed| removed == node))
        }
        None => is_master,
    });

    let makes_snapshots = is_master && !cluster.jobs.snapshots.is_empty();
    let expose = |secret: &Option<Secret>| secret.as_ref().map(|secret| secret.expose().to_owned());
    let password_if = |is_needed: bool, password| expose(&is_needed.then_some(password));

    let copy_commands = cluster.snapshots_copied_by(&view.node.name).filter_map(|snapshot| {
        Some(CopyCommand {
            job: snapshot.copy_job_name(),
            command_secret: expose(&snapshot.after)?,
        })
    });
    let copies_snapshots = cluster.copies_snapshots(view.node);

    let backup = cluster.backup_schedule().filter(|_| cluster.stores_backups(view.node));
    JobsConfig {
        comment: "Written by mfsctl. Change the inventory and run `mfsctl provision`.".to_owned(),
        cluster: cluster.name.clone(),
        node: view.node.name.clone(),
        vip: cluster.vip.address,
        client_port: master_client_port(cluster),
        metalogger_port: port_for_metaloggers(cluster),
        state_port: cluster.jobs_port(),
        sends_alerts: is_master && !cluster.notify.is_empty(),
        members: members.collect(),
        removed_nodes,
        jobs,
        after_backup_secret: backup.and_then(|backup| expose(&backup.after)),
        export_password: password_if(makes_snapshots, cluster.admin_password()),
        copy_commands: copy_commands.collect(),
        copy_export_password: password_if(copies_snapshots, cluster.copy_password()),
    }
}

fn was_removed(facts: &HostFacts) -> bool {
    recorded_departures(facts).stage(None) == Some(DepartureStage::Left)
}

fn read_installed_config(facts: &HostFacts) -> Option<JobsConfig> {
    serde_json::from_str(facts.files.content(layout::CONFIG_FILE)?).ok()
}

/// Returns whether the jobs of the node with these facts still run on the node `name`, or monitor
/// it.
pub fn involves_node(facts: &HostFacts, name: &str) -> bool {
    read_installed_config(facts).is_some_and(|config| {
        config.node == name || config.members.iter().any(|member| member.name == name)
    })
}

/// Returns the servers that `node remove` has removed. For one that was not surveyed, the installed
/// configuration stays valid.
fn find_removed_nodes(view: &StepView) -> Vec<String> {
    let known =
        read_installed_config(view.facts).map(|config| config.removed_nodes).unwrap_or_default();
    let is_removed = |name: &String| {
        facts_of(view.state, name).map_or_else(|| known.contains(name), was_removed)
    };
    view.cluster.nodes.iter().map(|node| node.name.clone()).filter(is_removed).collect()
}

/// Removes the units, the configuration and the results of the jobs. Backups and snapshots stay.
fn removal_actions(view: &StepView) -> Vec<HostAction> {
    if !layout::FILES.iter().any(|path| file::path_exists(view.facts, path)) {
        return Vec::new();
    }

    // The previous version of the configuration may contain a secret. The configuration goes last,
    // so that an interrupted run is repeated.
    let files = layout::FILES
        .into_iter()
        .flat_map(|path| [format!("{path}.mfsctl-previous"), path.to_owned()]);
    let remove = ["rm", "-rf", "--", layout::RUN_DIR, layout::VAR_DIR]
        .map(str::to_owned)
        .into_iter()
        .chain(files);
    vec![
        HostAction::run(
            "stop the scheduled jobs: this node no longer has any",
            daemon::script_command(STOP_UNITS_SCRIPT, &layout::UNITS),
        )
        .with_impact(ActionImpact::Interrupts)
        .clears_marker(layout::RESTART_MARKER),
        HostAction::run("remove the files of the scheduled jobs, but keep the backups", remove),
        HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::high_availability::HA_PROGRAM;
    use crate::step::moosefs::departure::{DepartureRequest, apply_request_to_facts};
    use crate::step::testing::{StepFixture, action_titles, reference_cluster_with_jobs};

    fn installed() -> StepFixture {
        let mut world = StepFixture::for_cluster(reference_cluster_with_jobs(
            "{backup: {nodes: [node3], after: 'upload \"the key\"'}, verify: monthly}",
        ));
        for node in ["node1", "node3"] {
            assert_eq!(
                action_titles(&world.plan_and_apply(node, plan_jobs)).last(),
                Some(&"start the scheduled jobs")
            );
            world.facts_mut(node).node_program.version = Some(node_program::VERSION.to_owned());
            layout::UNITS
                .into_iter()
                .for_each(|unit| world.set_unit(node, unit, "active", "enabled"));
        }
        world
    }

    #[test]
    fn a_second_run_and_a_node_without_jobs_have_nothing_to_do() {
        let world = installed();
        for (world, node) in [
            (&world, "node1"),
            (&world, "node3"),
            (&world, "node4"),
            (&StepFixture::without_jobs(), "node1"),
        ] {
            assert!(matches!(world.plan(node, plan_jobs), StepOutcome::Unchanged(_)), "{node}");
        }
    }

    #[test]
    fn only_the_node_that_runs_the_command_gets_it() {
        let world = installed();
        let summary = ["node1", "node3"]
            .map(|node| build_config(&world.view(node)))
            .map(|config| (config.jobs.len(), config.after_backup_secret));
        assert_eq!(summary, [(4, None), (2, Some("upload \"the key\"".to_owned()))]);
    }

    #[test]
    fn only_the_copying_node_gets_the_command_under_the_key_of_a_secret() {
        let world = StepFixture::for_cluster(reference_cluster_with_jobs(
            "{snapshots: [{path: /a, schedule: daily, keep: 1, after: 'upload \"old\" hunter2', \
             after_node: node6}]}",
        ));

        let on_master = build_config(&world.view("node1"));
        assert!(on_master.copy_commands.is_empty());
        assert!(on_master.members.iter().any(|member| member.name == "node6"));

        // Only its key can hide a command that is no longer in the inventory.
        let installed = format!("{:#}", json!(build_config(&world.view("node6"))));
        assert!(installed.contains(r#""command_secret": "upload \"old\" hunter2""#), "{installed}");
    }

    #[test]
    fn a_removed_node_loses_its_jobs_and_stays_unmonitored_when_it_is_off() {
        let mut world = installed();
        assert!(involves_node(world.facts_mut("node1"), "node3"));
        let removal = DepartureRequest {
            node: "node3".to_owned(),
            disk: None,
            target_stage: Some(DepartureStage::Left),
        };
        apply_request_to_facts(world.facts_mut("node3"), &removal);
        assert!(
            action_titles(&world.plan("node3", plan_jobs))[0]
                .starts_with("stop the scheduled jobs")
        );

        world.plan_and_apply("node1", plan_jobs);
        assert!(!involves_node(world.facts_mut("node1"), "node3"));
        world.state.remove("node3");
        assert!(matches!(world.plan("node1", plan_jobs), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn released_settings_give_the_released_configuration() {
        let world = StepFixture::for_cluster(reference_cluster_with_jobs(
            "{backup: {nodes: [node3], schedule: daily 2:00, test_restore: never}}",
        ));
        let config = json!(build_config(&world.view("node3")));
        assert_eq!(config["jobs"][0]["schedule"], "daily 02:00");
        assert_eq!(
            config["jobs"][0]["task"]["backup"]["keep"].to_string(),
            r#"{"last":0,"hourly":24,"daily":7,"weekly":4}"#
        );
    }

    /// A released node program would ignore `monthly`, and remove the monthly backups.
    #[test]
    fn no_configuration_is_written_before_the_program_is_current() {
        let mut world = StepFixture::for_cluster(reference_cluster_with_jobs(
            "{backup: {keep: {daily: 7, monthly: 12}}}",
        ));
        for (node, first_action) in [
            ("node1", "check the version of the node program".to_owned()),
            ("node3", format!("change {HA_PROGRAM}")),
        ] {
            world.facts_mut(node).node_program.version = Some("released".to_owned());
            assert_eq!(action_titles(&world.plan(node, plan_jobs))[0], first_action);
        }
    }

    #[test]
    fn only_a_master_gets_the_password_that_can_write() {
        let jobs = "{snapshots: [{path: /a, schedule: daily, keep: 1, after: upload}]}";
        let world = StepFixture::for_cluster(reference_cluster_with_jobs(jobs));
        let passwords = |node| {
            let config = build_config(&world.view(node));
            [config.export_password, config.copy_export_password].map(|text| text.map(Secret::new))
        };

        assert_eq!(passwords("node1"), [Some(world.cluster.admin_password()), None]);
        assert_eq!(passwords("node3"), [None, Some(world.cluster.copy_password())]);
    }
}
