//! Steps that install and start the HA agent: the node program, settings and units on the masters,
//! keepalived, the witnesses, and finally the serving master. The entry point is [`STEPS`].

mod config_trial;
mod keepalived;
pub mod old_vip;
mod serving;
mod settings;
mod units;
mod voters;
mod warm_standby;
pub mod witness;
mod witness_epoch;
mod witness_port;
mod witness_secret;
mod witness_state;

use node_files::{PREVIOUS_SUFFIX, ha};
use serde_json::json;

use crate::fact::{HostFacts, capability};
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, node_program};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "witness",
        description: "The vote service of a witness",
        plan: |view| witness::plan_witness(view).into(),
    },
    StepDefinition {
        name: "ha-files",
        description: "Script, settings and units of the HA agent",
        plan: |view| plan_ha_files(view).into(),
    },
    StepDefinition {
        name: "keepalived-config",
        description: "keepalived elects the active master",
        plan: |view| keepalived::plan_keepalived_config(view).into(),
    },
    StepDefinition {
        name: "keepalived-reload",
        description: "Both masters reload their shared keepalived settings at the same time",
        plan: units::plan_keepalived_reload,
    },
    StepDefinition {
        name: "ha-units",
        description: "The HA agent runs, now and at boot",
        plan: |view| units::plan_ha_units(view).into(),
    },
    StepDefinition {
        name: "warm-standby",
        description: "The service of the warm standby runs, now and at boot",
        plan: |view| warm_standby::plan_warm_standby(view).into(),
    },
    StepDefinition {
        name: "configuration-tried",
        description: "mfsmaster would start with its configuration",
        plan: |view| config_trial::plan_config_trial(view).into(),
    },
    StepDefinition {
        name: "standby-ready",
        description: "The standby has all data and could take over",
        plan: units::plan_standby_ready,
    },
    StepDefinition {
        name: "master-serving",
        description: "The active master serves at the virtual IP",
        plan: |view| serving::plan_master_serving(view).into(),
    },
    StepDefinition {
        name: "old-address",
        description: "No old virtual IP remains",
        plan: old_vip::plan_remove_old_vips,
    },
];

const HA_UNIT_TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-ha.service");
const AGENT_UNIT: &str = include_str!("../../../playbooks/files/mfs-ha-agent.service");
const VRRP_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-ha-vrrp");
const MASTER_DROP_IN: &str = include_str!("../../../playbooks/files/moosefs-master-mfs-ha.conf");
const DRBD_DROP_IN: &str = include_str!("../../../playbooks/files/drbd-mfs-ha.conf");
const DRBD_INSTANCE_DROP_IN: &str =
    include_str!("../../../playbooks/files/drbd-instance-mfs-ha.conf");
const KEEPALIVED_DROP_IN: &str = include_str!("../../../playbooks/files/keepalived-mfs-ha.conf");

/// Appends the node program's version and the generation line to a script that calls the program.
/// The script thus changes with the program, so that the services that run it are restarted, and an
/// older mfsctl can detect a newer installation.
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
pub const WITNESS_WRAPPER_SCRIPT: &str =
    calling!(include_str!("../../../playbooks/files/mfs-witness"));

/// The comment at the end of every script that states its generation number. A test requires the
/// number to be raised whenever the node program changes.
pub const GENERATION_LINE: &str = include_str!("../../../playbooks/files/generation.sh");

/// Returns the generation number that a script states, or 0 if it has none, as in the first
/// release.
pub fn script_generation(script: &str) -> u32 {
    let number =
        |line: &str| line.strip_prefix("# Generation of these scripts: ")?.parse::<u32>().ok();
    script.lines().rev().find_map(number).unwrap_or_default()
}

/// Returns whether a newer mfsctl than this one wrote the HA agent's or the witness's script on a
/// node.
pub fn has_newer_scripts(facts: &HostFacts) -> bool {
    let installed = [ha_layout::HA_SCRIPT, ha_layout::WITNESS_SCRIPT]
        .into_iter()
        .filter_map(|path| facts.files.content(path));
    installed.map(script_generation).any(|installed| installed > script_generation(GENERATION_LINE))
}

pub use keepalived::are_keepalived_configs_incompatible;
pub(in crate::step) use serving::restart_stray_master_as_unit;
pub(in crate::step) use settings::effective_vip_prefix;
pub(super) use settings::election_seconds;
pub(in crate::step) use units::stop_stray_keepalived;

/// Returns the action that writes the script of `vip.command`, or that removes it if the inventory
/// has none.
fn ensure_vip_command(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let path = ha_layout::VIP_COMMAND_FILE;
    let Some(command) = &view.cluster.vip.command else {
        let remove = || {
            HostAction::run(
                format!("remove {path}"),
                ["rm", "-f", path, &format!("{path}{PREVIOUS_SUFFIX}")],
            )
        };
        return Ok(file::path_exists(view.facts, path).then(remove));
    };

    const HEADER: &str = "# Written by mfsctl: vip.command of the inventory. May hold credentials: \
                          0600.\n";
    let mut script = ManagedFile::new(path, format!("{HEADER}{}\n", command.run.expose()))
        .with_mode(0o600)
        .with_secret(&command.run);

    // A diff must not show the previous command either.
    let previous =
        view.facts.files.content(path).map(|text| text.trim_start_matches(HEADER).trim());
    script
        .secrets
        .extend(previous.filter(|text| !text.is_empty()).map(|text| Secret::new(text.to_owned())));
    file::ensure_file(view, script.with_marker(ha_layout::HA_RESTART_MARKER))
}

/// Plans the step `ha-files`, which installs the node program and the HA agent's scripts, settings
/// and systemd units on a master.
fn plan_ha_files(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let files = render_ha_files(view)?;

    // The program is installed first, because the script calls it.
    let mut actions: Vec<HostAction> =
        node_program::ensure_node_program(view)?.into_iter().collect();
    actions.extend(ensure_vip_command(view)?);
    actions.extend(file::ensure_files(view, files)?);
    annotate_downgrades(&mut actions);

    // A dry run cannot show that the settings will be written a second time, so the title mentions
    // it.
    for action in &mut actions {
        if action.file().is_some_and(|file| {
            file.path == ha_layout::HA_CONF && settings::lists_old_witnesses(&file.content)
        }) {
            action
                .title
                .push_str(", with the old witnesses too, until both masters use the new ones");
        }
    }

    // A release of mfs-ha that did not record its addresses may have added the old virtual IP.
    // Without a record, the new release would never remove it.
    if let Some(old) = settings::old_vip_in_settings(view) {
        actions.insert(0, record_old_vip_action(&old));
    }

    let instance = ha_layout::drbd_instance_unit(view.cluster);
    let units = &view.facts.units;
    let unit_names = [
        ha_layout::HA_UNIT,
        ha_layout::HA_AGENT_UNIT,
        ha_layout::KEEPALIVED_UNIT,
        ha_layout::MASTER_UNIT,
        ha_layout::DRBD_UNIT,
        &instance,
    ];

    // `ha-units` comes next, and enabling a unit makes systemd reload all unit files.
    let will_reload_anyway = unit_names[..2].iter().any(|unit| !units.get(unit).is_enabled());
    actions.extend(
        daemon::daemon_reload_if_needed(view, &unit_names, &actions)
            .filter(|_| !will_reload_anyway),
    );
    actions.extend(config_trial::test_group_commit(view));
    Ok(StepOutcome::from_actions(actions, settings::describe_up_to_date_settings(view)))
}

/// Renders the HA agent's scripts, settings, units and drop-ins.
fn render_ha_files(view: &StepView) -> Result<Vec<ManagedFile>, StepRefusal> {
    let cluster = view.cluster;
    let resource = &view.cluster.drbd.resource;
    let leaves_processes = !view.facts.has_capability(&capability::STOPS_CHILD_PROCESSES);
    let nice = view.facts.system.os.distribution().sets_keepalived_nice;
    let drop_in =
        json!({ "resource": resource, "leaves_processes": leaves_processes, "nice": nice });
    let master = json!({ "mount_point": cluster.mount_point });

    Ok(vec![
        ManagedFile::new(ha_layout::HA_SCRIPT, HA_WRAPPER_SCRIPT)
            .with_mode(0o755)
            .with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::HA_VRRP, VRRP_SCRIPT).with_mode(0o755),
        settings::render_agent_settings(view)?,
        ManagedFile::new(
            ha_layout::MASTER_DROP_IN,
            template::render_template("moosefs-master drop-in", MASTER_DROP_IN, master)?,
        ),
        ManagedFile::new(
            ha_layout::HA_UNIT_FILE,
            template::render_template(
                "mfs-ha.service",
                HA_UNIT_TEMPLATE,
                json!({ "resource": resource }),
            )?,
        )
        .with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::HA_AGENT_UNIT_FILE, AGENT_UNIT)
            .with_marker(ha_layout::HA_RESTART_MARKER),
        ManagedFile::new(ha_layout::DRBD_DROP_IN, DRBD_DROP_IN),
        ManagedFile::new(ha_layout::drbd_instance_drop_in(cluster), DRBD_INSTANCE_DROP_IN),
        ManagedFile::new(
            ha_layout::KEEPALIVED_DROP_IN,
            template::render_template("keepalived drop-in", KEEPALIVED_DROP_IN, drop_in)?,
        ),
    ])
}

/// Returns the action that records `old` as an address of the HA agent, unless a record exists.
fn record_old_vip_action(old: &str) -> HostAction {
    let record = [
        "sh",
        "-c",
        r#"[ -s "$1" ] || { mkdir -p "${1%/*}" && echo "$2" >"$1"; }"#,
        "mfsctl",
        ha::ADDRESSES.path,
        old,
    ];
    let note = "it is removed at the end of this run, and its connections move to the new one \
                within about 15 s";
    HostAction::run(format!("record the old virtual IP {old}: {note}"), record)
}

/// Adds a warning to the title of each action that replaces a script written by a newer mfsctl.
fn annotate_downgrades(actions: &mut [HostAction]) {
    for action in actions {
        let Some(file) = action.file() else { continue };
        if file
            .previous_content
            .as_deref()
            .is_some_and(|before| script_generation(before) > script_generation(&file.content))
        {
            action.title.push_str(
                ", a downgrade to an OLDER version: a newer mfsctl wrote the current one",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests the HA agent's files for the reference cluster, the order in which it is started, and
    //! changes of witnesses and of the virtual IP.

    use std::io::Write;
    use std::process::Stdio;

    use super::*;
    use crate::fact::file::FileFact;
    use crate::fact::network::InterfaceAddress;
    use crate::fact::system::OsRelease;
    use crate::fact::unit::UnitFacts;
    use crate::fact::witness::StoredVote;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::inventory::model::{Durability, KeepalivedConfig, WarmStandbyMode};
    use crate::inventory::secret::Secret;
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, assert_in_order, expect_refusal, planned_actions,
        render_outcome, run_locally, step_planner,
    };

    /// The content of `/proc/drbd` with both sides in sync, and (below) with the peer disconnected.
    const IN_SYNC: &str =
        include_str!("../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");
    const DISCONNECTED: &str =
        include_str!("../../../tests/fixtures/drbd/proc/peer-disconnected.node1.txt");

    const MASTERS: [&str; 2] = ["node1", "node2"];
    const WITNESSES: [&str; 3] = ["node3", "node4", "node5"];

    /// Plans the step `name` on `node`, applies its writes to the fixture, and returns the rendered
    /// plan.
    fn apply_step(world: &mut StepFixture, node: &str, name: &str) -> String {
        render_outcome(&world.plan_and_apply(node, step_planner(name)))
    }

    /// Returns a cluster in which node1 has a running HA agent.
    fn fixture_with_agent_on_node1() -> StepFixture {
        let mut world = StepFixture::new();
        install_agent(&mut world, "node1");
        world
    }

    /// Gives `node` the files and running units of the HA agent and keepalived. node1 is elected,
    /// and any other node is the backup.
    fn install_agent(world: &mut StepFixture, node: &str) {
        for name in ["ha-files", "keepalived-config"] {
            world.plan_and_apply(node, step_planner(name));
        }
        let drbd = [
            ha_layout::drbd_target_unit(&world.cluster),
            ha_layout::drbd_lvchange_unit(&world.cluster),
        ];
        for name in [
            ha_layout::HA_UNIT,
            ha_layout::HA_AGENT_UNIT,
            ha_layout::KEEPALIVED_UNIT,
            &drbd[0],
            &drbd[1],
        ] {
            world.set_unit(node, name, "active", "enabled");
        }

        world.facts_mut(node).ha_agent.requested_role =
            Some(if node == "node1" { "master" } else { "backup" }.to_owned());
    }

    #[test]
    fn files_of_the_reference_cluster() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").node_program.version = Some(node_program::VERSION.to_owned());
        let text = render_outcome(&world.plan("node1", step_planner("ha-files")));
        let shown =
            |script: &str| script.lines().map(|l| format!("    | {l}\n")).collect::<String>();
        insta::assert_snapshot!(
            text.replace(&shown(HA_WRAPPER_SCRIPT), "    | <the script>\n")
                .replace(&shown(VRRP_SCRIPT), "    | <the script>\n")
        );
    }

    /// Also runs the installation script locally, once with a version that the program does not
    /// report.
    #[test]
    fn the_program_comes_before_the_script_that_calls_it() {
        let mut world = StepFixture::new();
        let outcome = world.plan_and_apply("node1", step_planner("ha-files"));
        assert_in_order(&action_titles(&outcome), &[ha_layout::HA_PROGRAM, ha_layout::HA_SCRIPT]);
        let dir = tempfile::tempdir().unwrap();
        let install_path = dir.path().join("lib/program").display().to_string();
        let install = |version: &str| {
            let args =
                action_argv(&planned_actions(&outcome)[0]).iter().map(|arg| match arg.as_str() {
                    ha_layout::HA_PROGRAM => install_path.clone(),
                    node_program::VERSION => version.to_owned(),
                    arg => arg.replace("root:root", "$(id -u):$(id -g)"),
                });
            let args: Vec<String> = args.collect();
            let mut install = std::process::Command::new(&args[0])
                .args(&args[1..])
                .stdin(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();

            let _ = install
                .stdin
                .take()
                .unwrap()
                .write_all(node_program::embedded_binary(std::env::consts::ARCH).unwrap());
            String::from_utf8(install.wait_with_output().unwrap().stderr).unwrap()
        };

        assert!(install("another").contains("the node program does not run here"));
        assert_eq!(std::fs::read_dir(dir.path().join("lib")).unwrap().count(), 0);
        assert_eq!(install(node_program::VERSION), "");
        assert_eq!(
            run_locally(&[install_path, "version".to_owned()]).stdout,
            format!("{}\n", node_program::VERSION).into_bytes()
        );
        assert!(
            !action_titles(&world.plan("node1", step_planner("ha-files")))
                .iter()
                .any(|title| title.ends_with(ha_layout::HA_PROGRAM))
        );
        assert_in_order(
            &action_titles(&world.plan("node3", step_planner("witness"))),
            &[ha_layout::HA_PROGRAM, ha_layout::WITNESS_SCRIPT],
        );

        for (node, name) in [("node2", "ha-files"), ("node3", "witness")] {
            world.facts_mut(node).node_program.architecture = "riscv64".to_owned();
            let outcome = world.plan(node, step_planner(name));
            assert!(
                expect_refusal(&outcome)
                    .found
                    .contains(&format!("{node} has the CPU architecture riscv64")),
                "{}",
                render_outcome(&outcome)
            );
        }
    }

    #[test]
    fn plan_warns_of_a_script_downgrade() {
        let mut world = StepFixture::new();
        let newer = "#!/bin/sh\n# Generation of these scripts: 999\n";
        for (node, name, path) in [
            ("node1", "ha-files", ha_layout::HA_SCRIPT),
            ("node3", "witness", ha_layout::WITNESS_SCRIPT),
        ] {
            let warns = |world: &StepFixture| {
                render_outcome(&world.plan(node, step_planner(name)))
                    .contains(&format!("change {path}, a downgrade to an OLDER version"))
            };
            world.set_file(node, path, "#!/bin/sh\n# of the first release\n", 0o755);
            assert!(!warns(&world));
            world.set_file(node, path, newer, 0o755);
            assert!(warns(&world));
        }
    }

    #[test]
    fn timeouts_are_rounded_up_to_whole_seconds() {
        let mut world = StepFixture::new();
        world.cluster.ha.stop_wait = std::time::Duration::from_millis(500);
        world.cluster.ha.fence_wait = Some(std::time::Duration::from_millis(1500));
        let text = render_outcome(&world.plan("node1", step_planner("ha-files")));
        assert!(text.contains("| STOP_WAIT=1\n") && text.contains("| FENCE_WAIT=2\n"), "{text}");
    }

    #[test]
    fn the_watchdog_device_is_configured_only_on_request() {
        let mut world = StepFixture::new();
        let names_device = |world: &StepFixture| {
            render_outcome(&world.plan("node1", step_planner("ha-files")))
                .contains("| WATCHDOG=/dev/")
        };
        assert!(!names_device(&world));
        world.cluster.ha.watchdog = true;
        assert!(names_device(&world));
    }

    #[test]
    fn only_memory_durability_adds_a_setting_and_it_needs_no_witnesses() {
        let mut world = StepFixture::new();
        world.cluster.ha.witnesses.clear();
        let settings =
            |world: &StepFixture| render_outcome(&world.plan("node1", step_planner("ha-files")));
        assert!(!settings(&world).contains("DURABILITY"));

        world.cluster.ha.durability = Durability::Memory;
        let text = settings(&world);
        for line in ["DURABILITY=memory", "WITNESS_PORT=7799", "WITNESS_SECRET=witness-secret"] {
            assert!(text.contains(&format!("| {line}\n")), "{line}: {text}");
        }
    }

    #[test]
    fn the_settings_carry_the_warm_standby_mode() {
        let mut world = StepFixture::new();
        for (mode, keyword) in [
            (WarmStandbyMode::Auto, "auto"),
            (WarmStandbyMode::Yes, "yes"),
            (WarmStandbyMode::No, "no"),
        ] {
            world.cluster.ha.warm_standby = mode;
            assert!(
                render_outcome(&world.plan("node1", step_planner("ha-files")))
                    .contains(&format!("| WARM_STANDBY={keyword}\n"))
            );
        }
    }

    #[test]
    fn a_changed_drop_in_of_the_master_needs_only_a_daemon_reload() {
        let mut world = fixture_with_agent_on_node1();
        let current =
            world.facts_mut("node1").files.content(ha_layout::MASTER_DROP_IN).unwrap().to_owned();
        world.set_file(
            "node1",
            ha_layout::MASTER_DROP_IN,
            &current.replace("NotifyAccess=main\n", ""),
            0o644,
        );

        let outcome = world.plan("node1", step_planner("ha-files"));
        let [write, reload] = planned_actions(&outcome) else {
            panic!("{}", render_outcome(&outcome))
        };

        assert!(
            write.writes_file(ha_layout::MASTER_DROP_IN)
                && write.file().unwrap().markers.is_empty()
        );
        assert_eq!(action_argv(reload), ["systemctl", "daemon-reload"]);
    }

    /// With a separate network, the kernel would query the witnesses from the virtual IP, which
    /// they do not know.
    #[test]
    fn vip_gets_the_prefix_of_the_nodes_own_address() {
        let mut world = StepFixture::new();
        let assert_prefix = |world: &StepFixture, prefix: &str| {
            let text = render_outcome(&world.plan("node1", step_planner("ha-files")));
            assert!(text.contains(&format!("| VIP_PREFIX={prefix}\n")), "{text}");
        };
        assert_prefix(&world, "24");

        world.facts_mut("node1").network.addresses[0].prefix = 16;
        assert_prefix(&world, "16");
        world.cluster.vip.interface = Some("vec1".into());
        assert_prefix(&world, "24");

        world.cluster.vip.interface = None;
        world.cluster.vip.prefix = 32;
        assert_prefix(&world, "32");

        // As some clouds have it.
        world.facts_mut("node1").network.addresses[0].prefix = 32;
        for (has_prefix, prefix) in [(false, "32"), (true, "24")] {
            world.cluster.vip.prefix = 24;
            world.cluster.vip.has_prefix = has_prefix;
            assert_prefix(&world, prefix);
        }
    }

    #[test]
    fn an_old_virtual_address_is_recorded_before_the_settings_forget_it() {
        let mut world = fixture_with_agent_on_node1();
        let old = world.cluster.vip.address;
        world.add_vip("node1");
        assert!(
            !render_outcome(&world.plan("node1", step_planner("ha-files")))
                .contains("old virtual IP")
        );

        world.cluster.vip.address = std::net::Ipv4Addr::new(172, 16, 0, 48);
        let outcome = world.plan("node1", step_planner("ha-files"));
        assert!(
            planned_actions(&outcome)[0]
                .title
                .starts_with(&format!("record the old virtual IP {old}/24")),
            "{}",
            render_outcome(&outcome)
        );

        world.facts_mut("node1").network.addresses.pop();
        assert!(
            !render_outcome(&world.plan("node1", step_planner("ha-files")))
                .contains("old virtual IP")
        );
    }

    /// If a run is interrupted, some or all nodes still look for the service at the old address.
    #[test]
    fn standby_is_configured_with_both_vips_during_a_change() {
        let mut world = StepFixture::new();
        ["node1", "node2"].iter().for_each(|node| install_agent(&mut world, node));
        world.add_vip("node1");
        world.cluster.vip.address = std::net::Ipv4Addr::new(172, 16, 0, 48);
        world.cluster.vip.interface = Some("vec1".into());

        let settings = |world: &StepFixture, node: &str| {
            render_outcome(&world.plan(node, step_planner("ha-files")))
        };
        assert!(settings(&world, "node1").contains("| VIP=172.16.0.48\n"));

        let rendered = render_outcome(&world.plan_and_apply("node2", step_planner("ha-files")));
        assert!(
            rendered.contains("| VIP=172.16.0.47\n")
                && rendered.contains("| NEXT_VIP=172.16.0.48/24\n"),
            "{rendered}"
        );
        assert!(
            settings(&world, "node2").starts_with("unchanged"),
            "{}",
            settings(&world, "node2")
        );

        // The standby was unreachable during the previous change, or is new.
        for content in ["VIP=172.16.0.46\n", ""] {
            world.set_file("node2", ha_layout::HA_CONF, content, 0o600);
            let rendered = settings(&world, "node2");
            assert!(
                rendered.contains("| VIP=172.16.0.47\n")
                    && rendered.contains("| NEXT_VIP=172.16.0.48/24\n"),
                "{rendered}"
            );
        }

        world.add_vip("node1");
        let rendered = settings(&world, "node2");
        assert!(
            rendered.contains("| VIP=172.16.0.48\n")
                && rendered.contains("| INTERFACE=vec1\n")
                && !rendered.contains("NEXT_VIP"),
            "{rendered}"
        );
    }

    #[test]
    fn more_witnesses_than_the_masters_can_count_are_refused() {
        let mut world = StepFixture::new();
        let own = world.cluster.ha.witnesses.len();
        let with = |world: &mut StepFixture, more: usize| {
            let earlier: Vec<String> = (0..more).map(|n| format!("10.9.0.{n}")).collect();
            install_agent(world, "node1");
            let conf =
                world.facts_mut("node1").files.content(ha_layout::HA_CONF).unwrap().to_owned();
            let lines = conf
                .lines()
                .filter(|line| !line.starts_with("EARLIER="))
                .collect::<Vec<_>>()
                .join("\n");
            world.set_file(
                "node1",
                ha_layout::HA_CONF,
                &format!("{lines}\nEARLIER='{}'\n", earlier.join(" ")),
                0o600,
            );
            world.plan("node1", step_planner("ha-files"))
        };

        assert!(matches!(with(&mut world, 128 - own), StepOutcome::Actions(_)));
        assert!(
            expect_refusal(&with(&mut world, 129 - own))
                .found
                .contains("would query 129 witnesses")
        );
    }

    /// A majority of the new witnesses need not know who holds the votes of the current ones.
    #[test]
    fn witnesses_change_only_while_in_sync_and_no_votes_are_held() {
        let planned = |proc: &str, holding: bool, changes_witnesses: bool| {
            let mut world = fixture_with_agent_on_node1();
            if changes_witnesses {
                world.cluster.ha.witnesses.pop();
            }
            world.set_proc_drbd("node1", proc);
            world.facts_mut("node1").ha_agent.holds_votes = holding;
            world.plan("node1", step_planner("ha-files"))
        };

        assert!(matches!(planned(IN_SYNC, false, true), StepOutcome::Actions(_)));
        for (proc, holding) in [(IN_SYNC, true), (DISCONNECTED, false), (DISCONNECTED, true)] {
            let outcome = planned(proc, holding, true);
            assert!(
                expect_refusal(&outcome).found.contains("could get a quorum of the new witnesses"),
                "{}",
                render_outcome(&outcome)
            );
            let same = planned(proc, holding, false);
            assert!(
                !matches!(same, StepOutcome::Refused(_)),
                "the same witnesses: {}",
                render_outcome(&same)
            );
        }

        // A master without previous settings has no old witnesses to conflict with.
        let mut fresh = StepFixture::new();
        fresh.facts_mut("node1").ha_agent.holds_votes = true;
        assert!(!matches!(fresh.plan("node1", step_planner("ha-files")), StepOutcome::Refused(_)));
    }

    /// Installs the HA agent on both masters, and gives them `proc` as the content of `/proc/drbd`.
    fn install_agent_on_both(world: &mut StepFixture, proc: &str) {
        for node in MASTERS {
            install_agent(world, node);
            world.set_proc_drbd(node, proc);
        }
    }

    /// Returns the values of `WITNESSES` and `EARLIER` in a master's settings.
    fn witness_settings(world: &mut StepFixture, node: &str) -> (String, String) {
        let conf = world.facts_mut(node).files.content(ha_layout::HA_CONF).unwrap();
        ["WITNESSES=", "EARLIER="]
            .map(|key| file::assigned_value(conf, key).unwrap().to_owned())
            .into()
    }

    /// Two masters with different witness sets could each win their own majority, however briefly
    /// the sets differ, and for longer if mfsctl is killed then.
    #[test]
    fn witness_change_requires_old_and_new_majorities_in_between() {
        let old = "172.16.0.43 172.16.0.44 172.16.0.45".to_owned();
        let new = "172.16.0.43 172.16.0.11 172.16.0.12".to_owned();
        let mut world = StepFixture::new();
        for node in MASTERS {
            install_agent(&mut world, node);
            world.set_proc_drbd(node, IN_SYNC);
            assert_eq!(witness_settings(&mut world, node), (old.clone(), String::new()));
        }

        world.cluster.ha.witnesses = ["node3", "node6", "node7"].map(str::to_owned).to_vec();
        let first = apply_step(&mut world, "node1", "ha-files");
        assert!(
            first.contains(
                "mfs-ha.conf, with the old witnesses too, until both masters use the new ones"
            ),
            "{first}"
        );
        assert_eq!(witness_settings(&mut world, "node1"), (new.clone(), old.clone()));

        // The old set stays while the peer uses it, has not restarted its agent yet, or is
        // unreachable.
        let assert_old_set_kept = |world: &mut StepFixture| {
            let rendered = apply_step(world, "node1", "ha-files");
            assert!(rendered.contains("a quorum of the old witnesses is needed too"), "{rendered}");
            assert_eq!(witness_settings(world, "node1"), (new.clone(), old.clone()));
        };
        assert_old_set_kept(&mut world);

        apply_step(&mut world, "node2", "ha-files");
        assert_eq!(witness_settings(&mut world, "node2"), (new.clone(), old.clone()));
        world.facts_mut("node2").pending.insert(ha_layout::HA_RESTART_MARKER.to_owned());
        assert_old_set_kept(&mut world);

        world.facts_mut("node2").pending.clear();
        // It also stays while this master may need the votes.
        world.set_proc_drbd("node1", DISCONNECTED);
        assert_old_set_kept(&mut world);

        world.set_proc_drbd("node1", IN_SYNC);
        for node in MASTERS {
            assert!(
                !apply_step(&mut world, node, "ha-files")
                    .contains("until both masters use the new ones")
            );
            assert_eq!(witness_settings(&mut world, node), (new.clone(), String::new()));
            assert!(!apply_step(&mut world, node, "ha-files").contains("old witnesses"));
        }

        // A second change before the first has finished adds another old set. Changing back is a
        // change like any other.
        world.cluster.ha.witnesses.clear();
        apply_step(&mut world, "node1", "ha-files");
        world.cluster.ha.witnesses = vec!["node3".to_owned()];
        apply_step(&mut world, "node1", "ha-files");
        assert_eq!(
            witness_settings(&mut world, "node1"),
            ("172.16.0.43".to_owned(), "none; 172.16.0.11 172.16.0.12 172.16.0.43".to_owned())
        );

        world.cluster.ha.witnesses = ["node7", "node6", "node3"].map(str::to_owned).to_vec();
        apply_step(&mut world, "node1", "ha-files");
        assert_eq!(witness_settings(&mut world, "node1").1, "none; 172.16.0.43");
        apply_step(&mut world, "node1", "ha-files");
        assert_eq!(
            witness_settings(&mut world, "node1"),
            ("172.16.0.12 172.16.0.11 172.16.0.43".to_owned(), String::new())
        );
    }

    /// A majority of the old witnesses is needed until both masters use the new ones, so the node's
    /// vote service is removed last.
    #[test]
    fn a_removed_node_loses_the_secret_when_no_master_needs_its_vote() {
        let mut world = StepFixture::new();
        world.plan_and_apply("node5", step_planner("witness"));
        install_agent_on_both(&mut world, IN_SYNC);
        world.set_file("node5", LEAVING_FILE, "left node\n", 0o644);

        let witness =
            |world: &StepFixture| render_outcome(&world.plan("node5", step_planner("witness")));
        for node in ["node1", "node2", "node1", "node2"] {
            assert!(
                witness(&world).contains("the masters still need its vote"),
                "{}",
                witness(&world)
            );
            world.plan_and_apply(node, step_planner("ha-files"));
        }

        assert_eq!(
            witness_settings(&mut world, "node1"),
            ("172.16.0.43 172.16.0.44".to_owned(), String::new())
        );

        world.set_proc_drbd("node2", DISCONNECTED);
        assert!(witness(&world).contains("still need its vote"));
        world.set_proc_drbd("node2", IN_SYNC);
        assert!(witness(&world).contains("delete the vote service"), "{}", witness(&world));

        // The run was interrupted after the secret was deleted.
        world.facts_mut("node5").files.insert(ha_layout::WITNESS_CONF, FileFact::Missing);
        assert!(witness(&world).contains("delete the vote service"));
        for path in [
            ha_layout::WITNESS_SCRIPT,
            ha_layout::WITNESS_SERVICE_FILE,
            ha_layout::WITNESS_SOCKET_FILE,
        ] {
            world.facts_mut("node5").files.insert(path, FileFact::Missing);
        }
        assert!(matches!(world.plan("node5", step_planner("witness")), StepOutcome::Unchanged(_)));
    }

    /// This happens at a new site, where the masters cannot connect until `provision` has given
    /// them their new addresses.
    #[test]
    fn new_addresses_of_the_same_witnesses_are_not_a_witness_change() {
        let mut world = StepFixture::new();
        for node in WITNESSES {
            world.plan_and_apply(node, step_planner("witness"));
            world.facts_mut(node).witness.vote = StoredVote::Other;
        }

        install_agent_on_both(&mut world, DISCONNECTED);
        world.facts_mut("node1").ha_agent.holds_votes = true;
        for (node, last) in WITNESSES.into_iter().zip(53..) {
            world.node_mut(node).address = std::net::Ipv4Addr::new(10, 1, 0, last);
        }

        let forgets = |world: &StepFixture| {
            render_outcome(&world.plan("node3", step_planner("witness")))
                .contains("delete the vote left from")
        };
        assert!(!forgets(&world), "node1 asks it at its earlier address");

        let ours = world.plan("node1", step_planner("ha-files"));
        // The run was interrupted after the witnesses were updated.
        world.plan_and_apply("node3", step_planner("witness"));
        assert!(!forgets(&world), "node1 holds the votes");

        world.apply_writes("node1", &ours);
        assert_eq!(
            witness_settings(&mut world, "node1"),
            ("10.1.0.53 10.1.0.54 10.1.0.55".to_owned(), String::new())
        );

        world.cluster.ha.witnesses = ["node4", "node5", "node6"].map(str::to_owned).to_vec();
        assert!(
            matches!(world.plan("node2", step_planner("ha-files")), StepOutcome::Refused(_)),
            "node6 is another machine"
        );
    }

    #[test]
    fn keepalived_of_both_masters() {
        let mut world = StepFixture::new();
        let first = render_outcome(&world.plan("node1", step_planner("keepalived-config")));
        insta::assert_snapshot!("keepalived-node1", first);
        world.cluster.keepalived.password = None;
        world.cluster.keepalived.unicast = false;
        world.cluster.keepalived.advert_interval = 0.5;
        world.install_package("node2", "keepalived", "1.3.5-16.el7");

        let other = render_outcome(&world.plan("node2", step_planner("keepalived-config")));
        assert!(
            !other.contains("auth") && !other.contains("unicast") && !other.contains("track_file"),
            "{other}"
        );

        let special: Vec<&str> = other
            .lines()
            .filter(|line| !first.lines().any(|l| l == *line))
            .map(str::trim)
            .collect();
        insta::assert_snapshot!("keepalived-node2-multicast-old", special.join("\n"));
    }

    /// With mfsctl's configuration it would release the addresses of the other service.
    #[test]
    fn a_keepalived_that_runs_for_others_is_left_alone() {
        let mut world = StepFixture::new();
        let planned = |world: &StepFixture| world.plan("node1", step_planner("keepalived-config"));
        for (address, expected) in [
            ("10.9.9.9/24", "is used for something else (vrrp_instance VI_1)"),
            ("172.16.0.47", "has 172.16.0.47 in"),
        ] {
            let text = format!(
                "vrrp_instance VI_1 {{\n    virtual_router_id 51\n    virtual_ipaddress \
                 {{\n        {address}\n    }}\n\
                 }}\n"
            );
            world.set_file("node1", ha_layout::KEEPALIVED_CONF, &text, 0o644);
            world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "active", "enabled");
            assert!(
                expect_refusal(&planned(&world)).found.contains(expected),
                "{}",
                render_outcome(&planned(&world))
            );

            world.options.adopting = true;
            assert!(
                matches!(planned(&world), StepOutcome::Actions(_)),
                "an adoption ends it in its own way"
            );

            world.options.adopting = false;
            world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "inactive", "enabled");
            assert!(matches!(planned(&world), StepOutcome::Actions(_)), "it holds nothing");
        }

        world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "active", "enabled");
        world.set_file("node1", ha_layout::HA_CONF, "NODE=node1\n", 0o600);
        assert!(
            matches!(planned(&world), StepOutcome::Actions(_)),
            "somebody wrote over a file of mfsctl"
        );
    }

    #[test]
    fn an_interface_that_cannot_be_found_is_named() {
        let mut world = StepFixture::new();
        world.cluster.vip.interface = Some("eth7".into());
        let outcome = world.plan("node1", step_planner("keepalived-config"));
        assert_eq!(
            expect_refusal(&outcome).found,
            "there is no interface eth7 with an IPv4 address on node1 (it has vec0 172.16.0.41)"
        );
        world.cluster.vip.interface = None;
        world.facts_mut("node1").network.addresses.clear();
        let outcome = world.plan("node1", step_planner("keepalived-config"));
        assert_eq!(
            expect_refusal(&outcome).found,
            "no interface of node1 has its address 172.16.0.41 (it has none)"
        );
    }

    /// The inventory does not know the netmask: half of a /24 may be behind a router.
    #[test]
    fn vip_outside_the_interface_network_is_refused() {
        let mut world = StepFixture::new();
        let planned = |world: &StepFixture| world.plan("node1", step_planner("keepalived-config"));
        world.facts_mut("node1").network.addresses[0].prefix = 25;
        assert!(matches!(planned(&world), StepOutcome::Actions(_)));

        world.cluster.vip.address = [172, 16, 0, 200].into();
        let expected = "the virtual IP 172.16.0.200 is not in the network of vec0 on node1, \
                        172.16.0.0/25: it would be unreachable";
        assert_eq!(expect_refusal(&planned(&world)).found, expected);

        world.facts_mut("node1").network.addresses.push(InterfaceAddress {
            interface: "vec1".into(),
            address: [172, 16, 0, 199].into(),
            prefix: 25,
        });
        assert!(
            expect_refusal(&planned(&world))
                .fix
                .ends_with("if it belongs on vec1, set vip.interface")
        );

        world.cluster.vip.interface = Some("vec1".into());
        assert!(matches!(planned(&world), StepOutcome::Actions(_)));
        world.cluster.vip.interface = None;
        for (serving, is_refused) in
            [("172.16.0.47", true), ("172.16.0.200", false), ("172.16.0.201", false)]
        {
            world.set_file(
                "node2",
                ha_layout::HA_CONF,
                &format!("NODE=node2\nVIP={serving}\n"),
                0o600,
            );
            assert_eq!(
                matches!(planned(&world), StepOutcome::Refused(_)),
                is_refused,
                "the cluster serves at {serving}"
            );
        }

        // As some clouds have it.
        let mut world = StepFixture::new();
        world.facts_mut("node1").network.addresses[0].prefix = 32;
        world.facts_mut("node1").network.addresses.push(InterfaceAddress {
            interface: "vec0".into(),
            address: [127, 0, 0, 1].into(),
            prefix: 8,
        });
        assert!(matches!(planned(&world), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_secret_reaches_the_shell_as_it_is() {
        let mut world = StepFixture::new();
        world.cluster.ha.witness_secret = Secret::new("it's $HOME \"x\" `id`");
        for (node, name, key, path) in [
            ("node1", "ha-files", "WITNESS_SECRET", ha_layout::HA_CONF),
            ("node3", "witness", "SECRET", ha_layout::WITNESS_CONF),
        ] {
            world.plan_and_apply(node, step_planner(name));
            let content = world.facts_mut(node).files.content(path).unwrap().to_owned();
            let out = std::process::Command::new("sh")
                .arg("-c")
                .arg(format!("{content}\nprintf %s \"${key}\""))
                .output()
                .unwrap();
            assert_eq!(String::from_utf8(out.stdout).unwrap(), "it's $HOME \"x\" `id`");
        }
    }

    #[test]
    fn the_active_one_starts_first_and_the_other_waits_for_it() {
        let world = StepFixture::new();
        let active = world.plan("node1", step_planner("ha-units"));
        let standby = world.plan("node2", step_planner("ha-units"));
        let boot = "start DRBD, mfs-ha-agent.service, mfs-ha.service, keepalived.service at boot";
        let begin = "start the HA agent and worker";
        let healthy = "wait until the HA agent reports this node as healthy";
        assert_eq!(action_titles(&active), [boot, begin, healthy, "start keepalived"]);
        assert_eq!(
            action_titles(&standby),
            [boot, begin, "wait until the active master serves", healthy, "start keepalived"]
        );

        let units = [
            "drbd@mfs.target",
            "drbd-lvchange@mfs.service",
            ha_layout::HA_AGENT_UNIT,
            ha_layout::HA_UNIT,
            ha_layout::KEEPALIVED_UNIT,
        ];
        assert_eq!(action_argv(&planned_actions(&active)[0])[4..], units);
    }

    /// Checks, for each health state that the agent writes, whether the standby's keepalived may
    /// start.
    #[test]
    fn standby_starts_during_resync_but_is_ready_only_after_it() {
        let world = StepFixture::new();
        let health_check_argv = |node: &str, name: &str| {
            let outcome = world.plan(node, step_planner(name));
            action_argv(
                planned_actions(&outcome)
                    .iter()
                    .find(|a| a.title.starts_with("wait until the HA agent"))
                    .unwrap(),
            )
            .to_vec()
        };

        let dir = tempfile::tempdir().unwrap();
        let passes = |argv: &[String], health: &str, reason: &str| {
            std::fs::write(dir.path().join("health"), health).unwrap();
            std::fs::write(dir.path().join("why"), reason).unwrap();
            let health = dir.path().join("health").display().to_string();
            let out = run_locally(&[&argv[..4], &[health], &argv[5..]].concat());
            assert!(
                out.status.success()
                    || String::from_utf8_lossy(&out.stderr).trim() == reason.trim(),
                "{out:?}"
            );
            out.status.success()
        };

        let receives = "the disk is Inconsistent\n";
        let fault = "fault: no\n";
        for (argv, set_up) in [
            (health_check_argv("node1", "ha-units"), false),
            (health_check_argv("node2", "ha-units"), true),
            (health_check_argv("node2", "standby-ready"), false),
        ] {
            assert!(passes(&argv, "0\n", "\n") && !passes(&argv, "1\n", fault));
            assert_eq!(passes(&argv, "1\n", receives), set_up, "{argv:?}");
        }
    }

    #[test]
    fn a_finished_pair_has_nothing_to_do() {
        let mut world = StepFixture::new();
        for node in MASTERS {
            install_agent(&mut world, node);
            for name in ["ha-files", "keepalived-config", "ha-units"] {
                let outcome = world.plan(node, step_planner(name));
                assert!(
                    matches!(outcome, StepOutcome::Unchanged(_)),
                    "{node} {name}: {}",
                    render_outcome(&outcome)
                );
            }
        }
    }

    #[test]
    fn a_changed_setting_restarts_only_what_reads_it() {
        let mut world = fixture_with_agent_on_node1();
        world.cluster.keepalived.password = Some(Secret::new("newpass"));
        let outcome = world.plan("node1", step_planner("keepalived-config"));
        assert!(render_outcome(&outcome).contains("marks [\"keepalived:reload\"]"));
        assert!(matches!(
            world.plan("node1", step_planner("keepalived-reload")),
            StepOutcome::Unchanged(_)
        ));

        world.pending_markers.insert(ha_layout::KEEPALIVED_RELOAD_MARKER.to_owned());
        assert_eq!(
            planned_actions(&world.plan("node1", step_planner("keepalived-reload")))[0]
                .cleared_markers,
            [ha_layout::KEEPALIVED_RELOAD_MARKER]
        );

        let text = render_outcome(&world.plan("node1", step_planner("ha-units")));
        assert!(text.contains("mfs-ha reload-keepalived") && !text.contains("restart"), "{text}");
        world.cluster.keepalived.advert_interval = 40.0;
        assert!(
            render_outcome(&world.plan("node1", step_planner("ha-units")))
                .contains("run (224 s): /usr/local/sbin/mfs-ha reload-keepalived")
        );

        world.pending_markers.clear();
        let mount_point =
            std::mem::replace(&mut world.cluster.mount_point, "/data/other".to_owned());
        assert!(
            render_outcome(&world.plan("node1", step_planner("ha-files")))
                .contains("systemctl daemon-reload")
        );

        world.cluster.mount_point = mount_point;
        world.pending_markers.insert(ha_layout::HA_RESTART_MARKER.to_owned());
        let outcome = world.plan("node1", step_planner("ha-units"));
        let text = render_outcome(&outcome);
        assert!(
            text.contains("restart mfs-ha-agent.service mfs-ha.service")
                && !text.contains("keepalived")
        );
        assert_eq!(
            planned_actions(&outcome).last().unwrap().cleared_markers,
            [ha_layout::HA_RESTART_MARKER]
        );

        world.pending_markers.insert(ha_layout::KEEPALIVED_RELOAD_MARKER.to_owned());
        world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "inactive", "enabled");
        assert!(
            matches!(
                world.plan("node1", step_planner("keepalived-reload")),
                StepOutcome::Unchanged(_)
            ),
            "it reads it when it starts"
        );
    }

    /// Gives node1 a running mfsmaster and the virtual IP.
    fn start_serving(world: &mut StepFixture) {
        world.add_vip("node1");
        world.set_unit("node1", ha_layout::MASTER_UNIT, "active", "disabled");
    }

    #[test]
    fn master_applies_new_settings_without_a_failover() {
        let mut world = fixture_with_agent_on_node1();
        let outcome = world.plan("node1", step_planner("master-serving"));
        assert!(planned_actions(&outcome)[0].title.starts_with("wait until a master serves"));
        start_serving(&mut world);
        world.add_listener("node1", 9421);
        assert!(matches!(
            world.plan("node1", step_planner("master-serving")),
            StepOutcome::Unchanged(_)
        ));

        world.pending_markers.insert(ha_layout::MASTER_RELOAD_MARKER.to_owned());
        let reload = |world: &StepFixture| {
            render_outcome(&world.plan("node1", step_planner("master-serving")))
        };
        assert!(
            reload(&world).contains("mfs-ha reload-master")
                && !reload(&world).contains("mfsexports.cfg")
        );

        world.install_package("node1", "moosefs-master", "3.0.97-1.rhsystemd");
        assert!(
            reload(&world).contains("/etc/mfs/mfsexports.cfg /usr/local/sbin/mfs-ha reload-master")
        );

        world.pending_markers.insert(ha_layout::MASTER_RESTART_MARKER.to_owned());
        let outcome = world.plan("node1", step_planner("master-serving"));
        assert_eq!(planned_actions(&outcome).len(), 1, "a restart reads everything");
        assert_eq!(planned_actions(&outcome)[0].cleared_markers.len(), 2);
    }

    /// The connection was lost during a restart, and the next pass starts while the metadata are
    /// still loading.
    #[test]
    fn restart_in_progress_is_not_repeated() {
        let mut world = fixture_with_agent_on_node1();
        start_serving(&mut world);
        world.pending_markers.insert(ha_layout::MASTER_RESTART_MARKER.to_owned());
        let outcome = world.plan("node1", step_planner("master-serving"));
        let guard = planned_actions(&outcome).last().unwrap().guards.first().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().display().to_string();
        let here = |text: &str| {
            text.replace("/run/mfs-ha", &place).replace("/var/lib/mfsctl/pending", &place)
        };
        let restarting = dir.path().join("restarting");
        let mark = here(guard.argv.last().unwrap());

        // The restart finishes while the guard waits for it.
        let script = format!(
            "sleep() {{ rm '{}' '{mark}'; }}\n{}",
            restarting.display(),
            here(&guard.argv[2])
        );
        let restarts = || {
            std::process::Command::new("sh")
                .args(["-c", &script, "mfsctl", &mark])
                .status()
                .unwrap()
                .success()
        };

        std::fs::write(&mark, "").unwrap();
        assert!(restarts());
        std::fs::write(&restarting, "1 one that was killed\n").unwrap();
        assert!(restarts());

        std::fs::write(&restarting, "99999999999 restart of mfsmaster\n").unwrap();
        assert!(!restarts());
    }

    /// Until it has reloaded, mfsmaster does not answer on the port that the wait checks.
    #[test]
    fn new_client_port_is_opened_before_waiting_for_it() {
        let mut world = fixture_with_agent_on_node1();
        start_serving(&mut world);
        world.pending_markers.insert(ha_layout::MASTER_RELOAD_MARKER.to_owned());
        let first = |world: &StepFixture| {
            planned_actions(&world.plan("node1", step_planner("master-serving")))[0].title.clone()
        };
        assert!(first(&world).starts_with("wait until"), "it loads its metadata");
        world.add_listener("node1", 9420);
        assert_eq!(first(&world), "reload mfsmaster's settings");
        world.pending_markers.insert(ha_layout::MASTER_RESTART_MARKER.to_owned());
        assert_in_order(
            &action_titles(&world.plan("node1", step_planner("master-serving"))),
            &["open its new port", "wait until", "restart mfsmaster"],
        );
    }

    #[test]
    fn manually_started_mfsmaster_is_restarted_under_its_unit() {
        let mut world = fixture_with_agent_on_node1();
        assert_eq!(
            planned_actions(&world.plan("node1", step_planner("master-serving"))).len(),
            1,
            "the takeover starts it"
        );

        world.add_process("node1", "mfsmaster");
        world.set_unit("node1", ha_layout::MASTER_UNIT, "inactive", "disabled");
        let outcome = world.plan("node1", step_planner("master-serving"));
        let [_, restart] = planned_actions(&outcome) else {
            panic!("{}", render_outcome(&outcome))
        };

        assert!(
            restart.is_guarded() && render_outcome(&outcome).contains("mfs-ha restart-master"),
            "{}",
            render_outcome(&outcome)
        );
        assert!(
            restart.title.contains("process 77")
                && restart.title.contains("clients wait about 5 s"),
            "{}",
            restart.title
        );
    }

    /// The active master steps down when its keepalived ends. On the standby nothing depends on
    /// keepalived.
    #[test]
    fn manually_started_keepalived_is_replaced_only_on_the_standby() {
        let mut world = StepFixture::new();
        for node in MASTERS {
            install_agent(&mut world, node);
            world.add_process(node, "keepalived");
            world.set_unit(node, ha_layout::KEEPALIVED_UNIT, "inactive", "enabled");
        }

        world.set_proc_drbd("node1", IN_SYNC);
        world.add_process("node1", "mfsmaster");
        let outcome = world.plan("node1", step_planner("ha-units"));
        assert!(
            expect_refusal(&outcome).found.contains("process 77")
                && expect_refusal(&outcome).fix.contains("mfsctl switchover"),
            "{outcome:?}"
        );

        let outcome = world.plan("node2", step_planner("ha-units"));
        assert_in_order(
            &action_titles(&outcome),
            &["stop keepalived (process 77)", "start keepalived"],
        );

        world.facts_mut("node2").units.0.get_mut(ha_layout::KEEPALIVED_UNIT).unwrap().load =
            "masked".into();
        assert!(
            expect_refusal(&world.plan("node2", step_planner("ha-units")))
                .fix
                .contains("`systemctl unmask keepalived`"),
            "nothing could start it"
        );
    }

    #[test]
    fn the_witness_of_the_reference_cluster() {
        let mut world = StepFixture::new();
        world.facts_mut("node3").node_program.version = Some(node_program::VERSION.to_owned());
        let outcome = world.plan_and_apply("node3", step_planner("witness"));
        let script =
            WITNESS_WRAPPER_SCRIPT.lines().map(|l| format!("    | {l}\n")).collect::<String>();
        insta::assert_snapshot!(render_outcome(&outcome).replace(&script, "    | <the script>\n"));
        world.set_unit("node3", ha_layout::WITNESS_SOCKET, "active", "enabled");
        assert!(matches!(world.plan("node3", step_planner("witness")), StepOutcome::Unchanged(_)));
        world.cluster.ha.witness_secret = Secret::new("another");
        let text = render_outcome(&world.plan("node3", step_planner("witness")));
        assert!(
            text.contains("write 0600") && !text.contains("systemctl"),
            "settings are read with every question: {text}"
        );
    }

    /// Its old vote may name a master that is long dead, and a majority of such votes would stop
    /// the active master.
    #[test]
    fn returning_witness_drops_its_old_vote_while_no_master_uses_it() {
        let mut world = StepFixture::new();
        let forgets = |world: &StepFixture| {
            render_outcome(&world.plan("node3", step_planner("witness")))
                .contains("delete the vote left from")
        };
        world.facts_mut("node3").witness.vote = StoredVote::Other;
        assert!(!forgets(&world), "no master has settings");

        let witnesses =
            std::mem::replace(&mut world.cluster.ha.witnesses, vec!["node4".to_owned()]);
        install_agent_on_both(&mut world, IN_SYNC);
        world.cluster.ha.witnesses = witnesses;
        assert!(forgets(&world));

        world.facts_mut("node2").pending.insert(ha_layout::HA_RESTART_MARKER.to_owned());
        assert!(!forgets(&world), "what runs on node2 may still ask it");
        world.facts_mut("node2").pending.clear();
        let node2_facts = world.state.insert("node2".into(), Err("no route".into())).unwrap();
        assert!(!forgets(&world), "node2 may ask it");

        world.state.insert("node2".into(), node2_facts);
        world.plan_and_apply("node1", step_planner("ha-files"));
        assert!(!forgets(&world), "node1 asks it");
    }

    /// Each intermediate state is what an interrupted run leaves behind. In each, every witness
    /// must accept the secret of every master.
    #[test]
    fn witness_secret_rotates_without_rejecting_a_request() {
        let mut world = StepFixture::new();
        MASTERS.iter().for_each(|node| drop(apply_step(&mut world, node, "ha-files")));
        WITNESSES.iter().for_each(|node| drop(apply_step(&mut world, node, "witness")));
        let value = |world: &StepFixture, node: &str, path: &str, key: &str| {
            let text = world.state[node].as_ref().unwrap().files.content(path).unwrap().to_owned();
            text.lines().find_map(|l| l.strip_prefix(key).map(str::to_owned)).unwrap_or_default()
        };
        let assert_all_accepted = |world: &StepFixture| {
            for (master, witness) in
                MASTERS.iter().flat_map(|m| WITNESSES.iter().map(move |w| (m, w)))
            {
                let used = value(world, master, ha_layout::HA_CONF, "WITNESS_SECRET=");
                let accepted = ["SECRET=", "EARLIER_SECRETS="]
                    .map(|key| value(world, witness, ha_layout::WITNESS_CONF, key))
                    .join(" ");
                assert!(
                    accepted.replace('\'', "").split(' ').any(|secret| secret == used),
                    "{master} uses {used}, {witness} takes {accepted}"
                );
            }
        };

        world.cluster.ha.witness_secret = Secret::new("second-secret");
        for node in WITNESSES {
            assert!(
                apply_step(&mut world, "node1", "ha-files").contains(
                    "the old witness secret is used until the witnesses have the new one"
                )
            );
            assert!(
                apply_step(&mut world, node, "witness")
                    .contains("with the old secret too, until both masters use the new one")
            );
            assert_all_accepted(&world);
        }

        assert!(
            apply_step(&mut world, "node1", "ha-files").contains("WITNESS_SECRET=second-secret")
        );
        assert_all_accepted(&world);

        // The secret changes again before the first change has finished.
        world.cluster.ha.witness_secret = Secret::new("third-secret");
        for node in WITNESSES {
            assert!(
                apply_step(&mut world, node, "witness")
                    .contains("EARLIER_SECRETS='second-secret witness-secret'")
            );
            assert_all_accepted(&world);
        }

        MASTERS.iter().for_each(|node| drop(apply_step(&mut world, node, "ha-files")));
        assert_all_accepted(&world);
        world.facts_mut("node2").pending.insert(ha_layout::HA_RESTART_MARKER.to_owned());
        assert!(
            !apply_step(&mut world, "node3", "witness").contains("write"),
            "what runs on node2 does not know the new one"
        );

        world.facts_mut("node2").pending.clear();
        assert!(!apply_step(&mut world, "node3", "witness").contains("EARLIER_SECRETS"));
        assert_all_accepted(&world);

        // An unreachable witness is updated later, but too many of them would leave the masters
        // without a majority.
        world.cluster.ha.witness_secret = Secret::new("fourth-secret");
        apply_step(&mut world, "node3", "witness");
        world.state.insert("node4".into(), Err("no route".into()));
        world.state.insert("node5".into(), Err("no route".into()));
        assert!(!apply_step(&mut world, "node1", "ha-files").contains("fourth-secret"));
    }

    /// Otherwise the loss of a master during or after a partial provisioning would end the service.
    #[test]
    fn witness_port_changes_without_losing_a_request() {
        let mut world = StepFixture::new();
        MASTERS.iter().for_each(|node| drop(apply_step(&mut world, node, "ha-files")));
        for node in WITNESSES {
            apply_step(&mut world, node, "witness");
            world.set_unit(node, ha_layout::WITNESS_SOCKET, "active", "enabled");
        }

        // Another program has the port there.
        world.set_unit("node5", ha_layout::WITNESS_SOCKET, "failed", "enabled");
        world.cluster.ha.witness_port = 7800;
        for node in WITNESSES {
            assert!(apply_step(&mut world, "node1", "ha-files").contains(
                "the old witness port is used until the witnesses listen on the new one"
            ));
            let text = apply_step(&mut world, node, "witness");
            assert!(
                text.contains(":7800\n") && text.contains(":7799\n") == (node != "node5"),
                "{text}"
            );
        }

        world.facts_mut("node4").pending.insert(ha_layout::WITNESS_RESTART_MARKER.to_owned());
        assert!(
            !apply_step(&mut world, "node1", "ha-files").contains("write"),
            "the socket there is still the old one"
        );

        world.facts_mut("node4").pending.clear();
        assert!(apply_step(&mut world, "node1", "ha-files").contains("WITNESS_PORT=7800"));
        assert!(
            !apply_step(&mut world, "node3", "witness").contains("write"),
            "node2 asks at the old one"
        );

        apply_step(&mut world, "node2", "ha-files");
        let text = apply_step(&mut world, "node3", "witness");
        assert!(text.contains(":7800\n") && !text.contains(":7799"), "{text}");

        // Witnesses that are not part of the run may listen only on the old port.
        world.cluster.ha.witness_port = 7801;
        WITNESSES.iter().for_each(|node| drop(world.state.remove(*node)));
        assert!(!apply_step(&mut world, "node1", "ha-files").contains("7801"));
    }

    /// The witnesses and their port may change in the same run, which may be interrupted.
    #[test]
    fn new_witness_also_listens_on_the_port_that_masters_still_use() {
        let mut world = StepFixture::new();
        for node in MASTERS {
            world.plan_and_apply(node, step_planner("ha-files"));
        }
        world.cluster.ha.witness_port = 7800;
        let both = |world: &mut StepFixture| {
            let text = render_outcome(&world.plan_and_apply("node3", step_planner("witness")));
            text.contains(":7799\n") && text.contains(":7800\n")
        };
        assert!(both(&mut world));
        assert!(!both(&mut world), "its socket did not start: another program has the old one");
    }

    /// This occurs on Enterprise Linux 7, where `provision` would otherwise never converge.
    #[test]
    fn missing_unit_triggers_no_daemon_reload() {
        let mut world = fixture_with_agent_on_node1();
        let instance = ha_layout::drbd_instance_unit(&world.cluster);
        for (load, read) in [("not-found", false), ("loaded", true)] {
            let unit = UnitFacts { load: load.into(), needs_reload: true, ..UnitFacts::default() };
            world.facts_mut("node1").units.0.insert(instance.clone(), unit);
            let planned = render_outcome(&world.plan("node1", step_planner("ha-files")));
            assert_eq!(planned.contains("reload systemd's unit files"), read, "{planned}");
        }
    }

    #[test]
    fn drbd_configured_target_is_enabled_too() {
        let mut world = fixture_with_agent_on_node1();
        let planned = |world: &StepFixture| {
            render_outcome(&world.plan("node1", step_planner("ha-units")))
                .contains("start DRBD at boot")
        };
        assert!(!planned(&world));
        for (enabled, expected) in [("disabled", true), ("enabled", false)] {
            world.set_unit("node1", ha_layout::DRBD_CONFIGURED, "inactive", enabled);
            assert_eq!(planned(&world), expected);
        }
    }

    #[test]
    fn keepalived_of_enterprise_linux() {
        let mut world = StepFixture::new();
        world.cluster.keepalived.password = None;
        world.cluster.keepalived.advert_interval = 0.5;
        let mut written = |system: &str, version: &str, of_the_peer: &str| {
            world.use_centos(system);
            world.install_package("node1", "keepalived", version);
            world.install_package("node2", "keepalived", of_the_peer);
            render_outcome(&world.plan("node1", step_planner("keepalived-config")))
                + &render_outcome(&world.plan("node1", step_planner("ha-files")))
        };

        let first = "1.2.13-8.el7";
        let second = "1.3.5-16.el7";
        // mfsmaster's unit always has this setting.
        let mixed = |text: &str| text.matches("KillMode=mixed").count();
        let old = written("7", first, first);
        assert!(
            old.contains("advert_int 1\n") && old.contains("/32 dev vec0") && mixed(&old) == 2,
            "{old}"
        );

        // 1.2.13 uses VRRP 2 regardless of its configuration, and 1.3.5 uses only the configured
        // version.
        for (own, peer, version, interval) in [
            (first, first, 2, "1"),
            (first, second, 2, "1"),
            (second, first, 2, "1"),
            (second, second, 3, "0.5"),
        ] {
            let text = written("7", own, peer);
            assert!(
                text.contains(&format!(" version {version}\n    |     advert_int {interval}\n")),
                "{own} beside {peer}: {text}"
            );
        }

        assert_eq!(mixed(&written("7", second, second)), 1);
        assert!(
            written("7", second, second).contains("Nice=-20\n"),
            "SELinux refuses vrrp_priority"
        );

        for (own, peer) in [("2.2.4-6.el9", "2.2.8-3.el9"), ("2.2.8-3.el9", "2.2.4-6.el9")] {
            let text = written("9", own, peer);
            assert!(
                text.contains(" version 2\n    |     advert_int 1\n"),
                "{own} beside {peer}: {text}"
            );
        }

        let new = written("9", "2.2.8-3.el9", "2.2.8-3.el9");
        assert!(
            !new.contains("track_file")
                && new.contains("advert_int 0.5")
                && new.contains("/32 dev lo"),
            "{new}"
        );
        assert!(
            !new.contains("Nice=-20"),
            "keepalived 2 would try to set it for each script: {new}"
        );
    }

    /// A change of the advert settings would be refused, and with it the whole provisioning while
    /// one master is dead.
    #[test]
    fn vrrp_version_is_kept_while_the_peer_is_unreachable() {
        let mut world = StepFixture::new();
        world.cluster.keepalived.password = None;
        world.cluster.keepalived.advert_interval = 0.5;
        install_agent(&mut world, "node1");
        world.facts_mut("node1").system.os =
            OsRelease { id: "ubuntu".into(), version: "22.04".into(), ..OsRelease::default() };
        world.install_package("node1", "keepalived", "1:2.2.4-0.2build1");
        assert!(
            render_outcome(&world.plan("node1", step_planner("keepalived-config")))
                .contains(" version 2\n")
        );

        world.state.insert("node2".into(), Err("no route".into()));
        assert!(matches!(
            world.plan("node1", step_planner("keepalived-config")),
            StepOutcome::Unchanged(_)
        ));
    }

    #[test]
    fn keepalived_configs_are_incompatible_if_shared_vrrp_settings_differ() {
        type KeepalivedChange = fn(&mut KeepalivedConfig);
        let config_of = |node: &str, change: KeepalivedChange| {
            let mut world = StepFixture::new();
            change(&mut world.cluster.keepalived);
            install_agent(&mut world, node);
            world.facts_mut(node).files.content(ha_layout::KEEPALIVED_CONF).unwrap().to_owned()
        };
        let one = config_of("node1", |_| {});
        let two = config_of("node2", |_| {});
        assert!(one != two && !keepalived::are_keepalived_configs_incompatible(&one, &two));

        let changes: [KeepalivedChange; 4] = [
            |k| k.router_id += 1,
            |k| k.unicast = !k.unicast,
            |k| k.password = None,
            |k| k.advert_interval += 1.0,
        ];
        for (at, change) in changes.into_iter().enumerate() {
            assert!(
                keepalived::are_keepalived_configs_incompatible(&config_of("node1", change), &two),
                "change {at}"
            );
        }

        let slow = config_of("node1", |k| {
            k.password = None;
            k.advert_interval = 1.0;
        });
        let quick = config_of("node2", |k| {
            k.password = None;
            k.advert_interval = 0.5;
        });
        assert!(
            !keepalived::are_keepalived_configs_incompatible(&slow, &quick),
            "VRRP 3 takes the interval of the one that serves"
        );
    }

    #[test]
    fn changed_comment_does_not_restart_the_witness() {
        let mut world = StepFixture::new();
        let plan = |view: &StepView| StepOutcome::from(witness::plan_witness(view));
        world.plan_and_apply("node3", plan);
        world.set_unit("node3", ha_layout::WITNESS_SOCKET, "active", "enabled");

        let path = ha_layout::WITNESS_SOCKET_FILE;
        let installed = world.view("node3").facts.files.content(path).unwrap().to_owned();
        world.set_file("node3", path, &format!("{installed}# Old.\n"), 0o644);

        let outcome = world.plan("node3", plan);
        let titles = action_titles(&outcome);
        assert_eq!(
            titles[titles.len() - 2..],
            [format!("change {path}").as_str(), "reload systemd's unit files"]
        );
    }
}
