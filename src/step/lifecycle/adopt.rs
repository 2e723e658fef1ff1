//! Steps that install the HA agent on an unmanaged (hand-built) master pair while it keeps serving.
//! The previous setup is backed up, and is restored if the switchover does not follow. The entry
//! point is [`STEPS`].

mod manager;
mod reformat;

use std::time::Duration;

use moosefs::config::read_setting;
use moosefs::metadata::sha256_hex;
use node_files::operations::{ADOPTION_DROP_IN, ADOPTION_MOVE_SCRIPT};

use crate::fact::adoption::{AdoptionStage, adoption_stage, has_unmanaged_failover, old_manager};
use crate::fact::capability;
use crate::fact::file::FileFact;
use crate::fact::unmanaged::config::parse_fstab_mounts;
use crate::inventory::layout::chunkserver::PACKAGE_ACCOUNT;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::layout::storage::FSTAB;
use crate::step::config::{fstab, managed_block};
use crate::step::ha_agent::{installation, switchover};
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::{client, master};
use crate::step::os::package::install_action;
use crate::step::os::repository::package_family;
use crate::step::storage::drbd;
use crate::step::{
    ActionKind, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of,
};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "adopt-keep",
        description: "The current files and units are saved for a rollback",
        plan: plan_backup,
    },
    StepDefinition {
        name: "adopt-packages",
        description: "keepalived and the tools for XFS are installed",
        plan: |view| plan_packages(view).into(),
    },
    StepDefinition {
        name: "adopt-bar",
        description: "Pacemaker, Heartbeat or UCARP cannot start again",
        plan: manager::plan_bar,
    },
    StepDefinition {
        name: "adopt-restart-manager",
        description: "Pacemaker, Heartbeat or UCARP runs again",
        plan: manager::plan_restart,
    },
    StepDefinition {
        name: "adopt-hand-back",
        description: "Pacemaker, Heartbeat or UCARP is in control again",
        plan: manager::plan_hand_back,
    },
    StepDefinition {
        name: "adopt-release",
        description: "The old failover manager is stopped; the virtual IP stays",
        plan: plan_end_old_manager,
    },
    StepDefinition {
        name: "adopt-volume",
        description: "No files are hidden under the mount point, and one file defines DRBD's \
                      resource",
        plan: plan_prepare_volume,
    },
    StepDefinition {
        name: "adopt-config",
        description: "mfsmaster.cfg and mfstopology.cfg, for the next start",
        plan: |v| plan_master_config(v).into(),
    },
    StepDefinition {
        name: "adopt-reformat-hold",
        description: "No master mounts the volume while it is converted",
        plan: reformat::plan_hold,
    },
    StepDefinition {
        name: "adopt-reformat",
        description: "The volume has XFS instead of ext4, with the same files",
        plan: reformat::plan_reformat,
    },
    StepDefinition {
        name: "adopt-reformat-undo",
        description: "The volume keeps its old file system",
        plan: reformat::plan_abandon,
    },
    StepDefinition {
        name: "adopt-replicas",
        description: "Both replicas of the volume are identical, also in their unused blocks",
        plan: drbd::plan_equal_replicas,
    },
    StepDefinition {
        name: "adopt-undo",
        description: "The master is as it was before the adoption",
        plan: plan_undo,
    },
    StepDefinition {
        name: "adopt-retry",
        description: "The chunkserver retries an offline master every second",
        plan: plan_fast_reconnect,
    },
    StepDefinition {
        name: "adopt-retry-undo",
        description: "The chunkserver has its original retry interval",
        plan: plan_undo_fast_reconnect,
    },
    StepDefinition {
        name: "adopt-clear",
        description: "The obsolete failover scripts and daemons are removed",
        plan: plan_remove_old_setup,
    },
    StepDefinition {
        name: "adopt-mounts",
        description: "Existing mounts are converted to mfsctl's format and stay mounted",
        plan: plan_adopt_mounts,
    },
    StepDefinition {
        name: "adopt-finish",
        description: "Nothing is left to adopt",
        plan: plan_finish,
    },
];

const ADOPT_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/examine.sh"),
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/first-checkpoint.sh"),
    include_str!("../../../playbooks/files/failover-manager.sh"),
    include_str!("../../../playbooks/files/mfs-adopt.sh")
);
const MOVE_METADATA_SCRIPT: &str = concat!(
    "#!/bin/sh\n",
    include_str!("../../../playbooks/files/examine.sh"),
    include_str!("../../../playbooks/files/mfs-adopt-move.sh")
);
/// The timeout of each call of the adoption script. It may wait minutes for Pacemaker.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(300);

/// Succeeds if the working directory of mfsmaster is `$1`, regardless of what its configuration
/// file now contains.
const CHECK_WORKING_DIRECTORY: &str = r#"for pid in $(pidof mfsmaster); do [ ! "/proc/$pid/cwd" -ef "$1" ] || exit 0; done
exit 1"#;

/// Returns an action that runs `mfs-adopt.sh` with `arguments`.
fn adopt_script_action(title: impl Into<String>, arguments: &[&str]) -> HostAction {
    HostAction::run(title, script_command(ADOPT_SCRIPT, arguments)).with_timeout(SCRIPT_TIMEOUT)
}

/// Returns an action that writes a file which the survey does not read. A guard skips it if the
/// file already has this content.
fn write_unsurveyed_file(path: &str, mode: &str, content: &str) -> HostAction {
    let sum = sha256_hex(content.as_bytes());
    let differs = [
        "sh",
        "-c",
        r#"! echo "$1  $2" | sha256sum -c --status 2>/dev/null"#,
        "mfsctl",
        &sum,
        path,
    ];
    adopt_script_action(format!("write {path}"), &["put", path, mode])
        .with_stdin(content)
        .only_if("its content differs", differs)
}

/// Plans `adopt-packages`: installs what a pair without keepalived, or without XFS, may lack.
fn plan_packages(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let mut missing = vec!["keepalived", "xfsprogs"];
    missing.retain(|name| !view.facts.packages.is_installed(name));
    if missing.is_empty() {
        return Ok(StepOutcome::Unchanged("they are installed".to_owned()));
    }

    let title = format!("install {}", missing.join(", "));
    Ok(StepOutcome::Actions(vec![install_action(view, package_family(view)?, title, &missing)]))
}

/// Plans `adopt-keep`: backs up the master's configuration files and unit states, and records its
/// current role, so that the adoption can be undone.
fn plan_backup(view: &StepView) -> StepOutcome {
    let role = if view.is_active() {
        (AdoptionStage::BegunActive, "active")
    } else {
        (AdoptionStage::BegunStandby, "standby")
    };
    if adoption_stage(view.facts) == role.0 {
        return StepOutcome::Unchanged("the original files are saved".to_owned());
    }

    // Back up only what the preparation writes, because others may change the remaining files
    // before an undo.
    let managed_files = ha_layout::high_availability_files(view.cluster, view.node);
    let needs_own_backup = |path: &&str| {
        !["/var/", "/etc/keepalived/", "/etc/drbd.d/"].iter().any(|start| path.starts_with(start))
    };
    let adopted_cfg = format!("{}.adopted", moosefs_layout::MASTER_CFG);
    let configuration = [
        moosefs_layout::MASTER_CFG,
        moosefs_layout::EXPORTS_CFG,
        moosefs_layout::TOPOLOGY_CFG,
        moosefs_layout::METALOGGER_CFG,
        moosefs_layout::METALOGGER_DROP_IN,
    ];

    let arguments: Vec<&str> = [
        "keep",
        role.1,
        "/etc/keepalived",
        "/etc/drbd.d",
        ADOPTION_DROP_IN,
        &adopted_cfg,
        ha_layout::GROUP_COMMIT_LIBRARY,
    ]
    .into_iter()
    .chain(configuration)
    .chain(managed_files.iter().map(String::as_str).filter(needs_own_backup))
    // This comes last, because an interrupted undo calls the program again for as long as the
    // script exists.
    .chain([ha_layout::HA_PROGRAM])
    .collect();

    let keep =
        adopt_script_action("save the current files under /var/lib/mfsctl/adopted", &arguments);
    if role.0 == AdoptionStage::BegunStandby {
        return StepOutcome::Actions(vec![keep]);
    }

    let keep = reformat::require_possible_reformat(view, keep);

    // The next start must find the metadata that are in use, not an old copy.
    let data = master::data_path_if_mount_point(view.cluster, view.state)
        .map_or_else(|| view.cluster.data_path(), str::to_owned);
    StepOutcome::Actions(vec![keep.require(
        format!("mfsmaster runs in {data}"),
        script_command(CHECK_WORKING_DIRECTORY, &[&data]),
    )])
}

/// Plans `adopt-release`: ends the old failover manager. Only the active master keeps the virtual
/// IP.
fn plan_end_old_manager(view: &StepView) -> StepOutcome {
    if !has_unmanaged_failover(view.facts) {
        return StepOutcome::Unchanged("keepalived is managed by mfsctl, or absent".to_owned());
    }
    let vip = view.cluster.vip.address.to_string();
    let manager = old_manager(view.facts)
        .map_or_else(|| "the old keepalived".to_owned(), |(manager, _)| manager.to_string());
    let title = match view.is_active() {
        true => format!("stop {manager}; {vip} stays here"),
        false => format!("stop {manager}"),
    };

    let prefix = installation::effective_vip_prefix(view).to_string();
    let arguments = ["release", &vip, &prefix, &view.cluster.mount_point];
    StepOutcome::Actions(vec![adopt_script_action(title, &arguments)])
}

/// Plans `adopt-volume`: ensures that the mount point exists, moves away files that lie in it while
/// it is unmounted, and renames other files that define the DRBD resource.
fn plan_prepare_volume(view: &StepView) -> StepOutcome {
    let mut actions = Vec::new();
    let mount_point = &view.cluster.mount_point;
    let entries =
        view.facts.mounts.dir_entries.get(mount_point).map(Vec::as_slice).unwrap_or_default();
    if view.facts.mounts.mounted_at(mount_point).is_none() && !entries.is_empty() {
        actions.push(adopt_script_action(
            format!(
                "move the files hidden under {mount_point} ({}) to {mount_point}.before-mfsctl",
                entries.join(", ")
            ),
            &["empty", mount_point],
        ));
    }

    if view.facts.files.get(mount_point) == Some(&FileFact::Missing) {
        actions.push(HostAction::run(
            format!("create directory {mount_point}"),
            ["install", "-d", "-m", "0755", mount_point],
        ));
    }

    let resource = &view.cluster.drbd.resource;
    if view.facts.files.content(&ha_layout::drbd_resource_file(view.cluster)).is_none() {
        actions.push(adopt_script_action(
            format!("rename other files that define the resource {resource}"),
            &["single", resource],
        ));
    }

    StepOutcome::from_actions(
        actions,
        format!("{mount_point} and the resource {resource} need no changes"),
    )
}

/// Plans `adopt-config`: writes the master's configuration for its next start.
///
/// The inventory cannot describe metadata that lies directly in the mount point. In that case a
/// drop-in moves it to the data directory before the first start on the other master. A running
/// mfsmaster keeps its old configuration until then, because that is how it is found and stopped.
fn plan_master_config(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let Some(from) = master::data_path_if_mount_point(view.cluster, view.state) else {
        return master::plan_master_config(view);
    };
    let mut actions = master::plan_master_config(view)?.actions().to_vec();
    let is_cfg = |action: &&mut HostAction| {
        action.file().is_some_and(|file| file.path == moosefs_layout::MASTER_CFG)
    };
    if let Some(action) =
        actions.iter_mut().find(is_cfg).filter(|_| view.facts.moosefs.is_running("mfsmaster"))
        && let Some(content) = action.file().map(|file| file.content.clone())
    {
        *action = write_unsurveyed_file(
            &format!("{}.adopted", moosefs_layout::MASTER_CFG),
            "0640",
            &content,
        );
    }

    // Run it through a shell: since Enterprise Linux 8, SELinux does not let systemd execute
    // programs in /var/lib.
    let unit = format!(
        "# Written by mfsctl for the adoption, and removed at its end.\n\
         [Service]\n\
         ExecStartPre=\n\
         ExecStartPre=/bin/sh {ADOPTION_MOVE_SCRIPT} {from} {} {}\n\
         ExecStartPre={} before-master\n",
        view.cluster.data_path(),
        view.cluster.mount_point,
        ha_layout::HA_SCRIPT
    );

    actions.push(write_unsurveyed_file(ADOPTION_MOVE_SCRIPT, "0700", MOVE_METADATA_SCRIPT));
    actions.push(write_unsurveyed_file(ADOPTION_DROP_IN, "0644", &unit));
    actions.push(
        HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"]).only_if(
            "the unit files have changed",
            [
                "sh",
                "-c",
                r#"[ "$(systemctl show -p NeedDaemonReload "$1")" != NeedDaemonReload=no ]"#,
                "mfsctl",
                ha_layout::MASTER_UNIT,
            ],
        ),
    );
    Ok(StepOutcome::Actions(actions))
}

/// Plans `adopt-undo`: restores the files that were backed up, and the old keepalived.
fn plan_undo(view: &StepView) -> StepOutcome {
    let cluster = view.cluster;
    let active = facts_of(view.state, &view.active_master().name);
    // A switchover that was rolled back has left the metadata in the data directory.
    let moved = active.is_some_and(|f| {
        !f.moosefs.has_metadata_in_mount_point()
            && f.moosefs.data.master_file_names().next().is_some()
    });
    let data = if moved { cluster.data_path() } else { cluster.mount_point.clone() };
    let vip = cluster.vip.address.to_string();
    let mut arguments = vec!["undo", &cluster.drbd.resource, &cluster.mount_point, &data];

    // The active master keeps serving. Passing the virtual IP makes the script verify that.
    arguments.extend(view.is_active().then_some(vip.as_str()));
    let title = match old_manager(view.facts) {
        Some(_) => "restore the saved files",
        None => "restore the saved files and the old keepalived",
    };
    let mut actions = vec![adopt_script_action(title, &arguments)];

    // Such a switchover has also given the metadata of a source build to the packages' user.
    if active.is_some_and(|f| f.moosefs.metadata_owner.as_deref() == Some(PACKAGE_ACCOUNT)) {
        let title = format!("let mfsmaster start as {PACKAGE_ACCOUNT}, who owns the metadata");
        actions.push(adopt_script_action(title, &["use_package_user"]));
    }
    StepOutcome::Actions(actions)
}

/// Plans `adopt-retry`: makes the chunkserver try to reconnect to the master every second.
///
/// The default is five seconds, during which clients cannot write. This needs its own step because
/// the switchover happens before the chunkservers are configured.
fn plan_fast_reconnect(view: &StepView) -> StepOutcome {
    let mut configs = existing_chunkserver_configs(view);
    configs.retain(|path| {
        let text = view.facts.files.content(path).unwrap_or_default();
        read_setting(text, "MASTER_RECONNECTION_DELAY") != Some("1")
    });
    if configs.is_empty() {
        return StepOutcome::Unchanged(
            "the chunkserver retries every second, or has no configuration".to_owned(),
        );
    }

    // All chunkservers reload at the same time, so the reload must not disconnect them from the
    // master.
    let older = view
        .facts
        .moosefs
        .chunkserver_binary_replaced
        .then(|| "the running version is older than the installed one".to_owned());
    if let Some(reason) = older.or_else(|| {
        Some(view.facts.missing_capability(&capability::RELOAD_KEEPS_CONNECTION)?.to_string())
    }) {
        return StepOutcome::Unchanged(format!(
            "the chunkserver keeps its settings until after the switchover: {reason}"
        ));
    }

    let title = "make mfschunkserver retry an offline master every second";
    StepOutcome::Actions(
        configs.iter().map(|path| adopt_script_action(title, &["retry", path])).collect(),
    )
}

/// Plans `adopt-retry-undo`: restores the chunkserver's previous reconnection delay.
fn plan_undo_fast_reconnect(view: &StepView) -> StepOutcome {
    let undo = |path: &String| {
        adopt_script_action("restore mfschunkserver's retry interval", &["retry_undo", path])
    };
    let actions = existing_chunkserver_configs(view).iter().map(undo).collect();
    StepOutcome::from_actions(actions, "the chunkserver has no configuration")
}

fn existing_chunkserver_configs(view: &StepView) -> Vec<String> {
    let paths = view.node.chunkservers().map(|server| server.files().config());
    paths.filter(|path| view.facts.files.content(path).is_some()).collect()
}

/// Returns whether an adoption was begun on this master and is not finished.
fn is_adoption_in_progress(view: &StepView) -> bool {
    matches!(adoption_stage(view.facts), AdoptionStage::BegunActive | AdoptionStage::BegunStandby)
}

/// Plans `adopt-clear`: removes the old failover scripts and stops a web monitor that was started
/// by hand.
fn plan_remove_old_setup(view: &StepView) -> StepOutcome {
    if !is_adoption_in_progress(view) {
        return StepOutcome::Unchanged("nothing is left of the old failover setup".to_owned());
    }
    let title = "remove the old failover scripts, and a web monitor started by hand (copies stay \
                 under /var/lib/mfsctl/adopted)";
    StepOutcome::Actions(vec![
        adopt_script_action(title, &["clear"])
            .only_if("part of the old setup remains", script_command(ADOPT_SCRIPT, &["left"])),
    ])
}

/// Plans `adopt-finish`: records on the master that the adoption is finished.
fn plan_finish(view: &StepView) -> StepOutcome {
    if !is_adoption_in_progress(view) {
        return StepOutcome::Unchanged("the adoption is finished".to_owned());
    }
    // A run that was interrupted during the switchover has left it recorded as unfinished.
    let mut actions: Vec<HostAction> = view
        .facts
        .ha_agent
        .switchover_target
        .iter()
        .map(|_| switchover::finish_switchover_action())
        .collect();
    actions.push(adopt_script_action("record that the adoption is finished", &["finish"]));
    StepOutcome::Actions(actions)
}

/// Plans `adopt-mounts`: rewrites a client's existing MooseFS mounts in mfsctl's form without
/// unmounting them.
fn plan_adopt_mounts(view: &StepView) -> StepOutcome {
    StepOutcome::from_result(mount_adoption_actions(view), "the mounts are in mfsctl's format")
}

/// Returns the actions that replace unmanaged MooseFS lines in `/etc/fstab` with mfsctl's lines for
/// the same mount points, in a single write. No remount marker is set, so existing mounts stay
/// mounted.
fn mount_adoption_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let text = view.facts.files.content(FSTAB).unwrap_or_default();
    let entries = client::mount_fstab_entries(view);
    let is_in_inventory =
        |target: &str| entries.iter().any(|entry| entry.target == target.trim_end_matches('/'));
    let is_moosefs = |at: usize| {
        let line = text.lines().nth(at - 1).unwrap_or_default();
        !parse_fstab_mounts(line).is_empty()
    };
    let foreign = fstab::foreign_entries(text)
        .into_iter()
        .filter(|(at, _, target)| is_in_inventory(target) && is_moosefs(*at));
    let old_line_numbers: Vec<usize> = foreign.map(|(at, ..)| at).collect();
    let name = fstab::FstabBlock::ClientMounts.name();

    if old_line_numbers.is_empty()
        && (entries.is_empty() || text.lines().any(|line| line == managed_block::begin_line(name)))
    {
        return Ok(Vec::new());
    }

    let remaining: String = text
        .split_inclusive('\n')
        .enumerate()
        .filter(|(at, _)| !old_line_numbers.contains(&(at + 1)))
        .map(|(_, line)| line)
        .collect();
    let arguments: Vec<&str> =
        std::iter::once("boot").chain(entries.iter().map(|entry| entry.target.as_str())).collect();

    // This comes first, so that the next run repeats it if this one is interrupted here.
    let mut actions = vec![adopt_script_action(
        "make /etc/rc.local use /etc/fstab for these mounts, if it mounts them",
        &arguments,
    )];
    actions.extend(client::options_file_actions(view)?);

    let edited = fstab::FstabBlock::ClientMounts.replace_in(&remaining, &entries)?;
    actions.extend(managed_block::ensure_edited_file(
        view,
        FSTAB,
        text,
        edited,
        Some(&fstab::FstabBlock::ClientMounts.marker()),
    )?);
    for action in &mut actions {
        if let ActionKind::Write(write) = &mut action.kind {
            write.markers.retain(|mark| !mark.ends_with(":remount"));
        }
    }

    actions.extend(fstab::reload_systemd_if_changed(view, true));
    Ok(actions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::MetadataFileStat;
    use crate::playbook::plan::{HostPlan, PlanScope};
    use crate::step::testing::{
        StepFixture, action_argv, assert_in_order, planned_actions, render_outcome, step_planner,
    };

    /// Returns an unmanaged cluster in which node1 serves and both masters run their old
    /// keepalived.
    fn unmanaged_cluster() -> StepFixture {
        let mut world = StepFixture::new();
        world.options.adopting = true;
        for node in ["node1", "node2"] {
            world.set_file(node, ha_layout::KEEPALIVED_CONF, "vrrp_instance mfs { }\n", 0o644);
            world.set_unit(node, ha_layout::KEEPALIVED_UNIT, "active", "");
        }

        world.add_vip("node1");
        world.add_process("node1", "mfsmaster");
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        world
            .facts_mut("node1")
            .moosefs
            .data
            .files
            .insert("metadata.mfs.back".into(), MetadataFileStat::default());
        world
    }

    /// Plans the given stages of the `adopt` playbook and returns the plan of `node`.
    fn plan_stages(world: &StepFixture, node: &str, stages: &[&str]) -> HostPlan {
        world.plan_playbook("adopt", &PlanScope::for_stages(stages)).host(node).unwrap().clone()
    }

    /// Returns the titles of the actions that the given stages plan for `node`, and asserts that
    /// none was refused.
    fn stage_titles(world: &StepFixture, node: &str, stages: &[&str]) -> Vec<String> {
        let host = plan_stages(world, node, stages);
        assert!(host.first_refusal().is_none(), "{:?}", host.first_refusal());
        host.actions().map(|a| a.title.clone()).collect()
    }

    #[test]
    fn old_keepalived_ends_before_the_new_one_is_configured_and_started() {
        let world = unmanaged_cluster();
        let all = stage_titles(&world, "node1", &["kept", "serving"]);
        assert_in_order(
            &all,
            &[
                "save the current files",
                "stop the old keepalived; 172.16.0.47 stays",
                "keepalived.service.d/mfs-ha.conf",
            ],
        );
        assert_in_order(&all, &["change /etc/keepalived/keepalived.conf", "start keepalived"]);
        assert!(!all.iter().any(|t| t.contains("restart") && t.contains("mfsmaster")), "{all:#?}");
        assert!(
            stage_titles(&world, "node2", &["standby"])
                .iter()
                .any(|t| t == "stop the old keepalived")
        );
    }

    #[test]
    fn another_manager_is_barred_on_both_masters_before_it_ends_on_either() {
        let mut world = unmanaged_cluster();
        for node in ["node1", "node2"] {
            world.set_file(node, ha_layout::KEEPALIVED_CONF, "# Written by mfsctl.\n", 0o644);
            world.add_process(node, "heartbeat");
        }
        let titles = |world: &StepFixture| stage_titles(world, "node2", &["barred", "standby"]);
        assert_in_order(&titles(&world), &["keep Heartbeat from starting", "stop Heartbeat"]);

        let playbook = crate::playbook::load_embedded_playbook("adopt").unwrap();
        let standby = playbook.stages.iter().find(|stage| stage.id == "standby").unwrap();
        assert!(standby.after.contains(&"barred".to_owned()));

        world.set_file("node2", ha_layout::ADOPTION_MANAGER_FILE, "heartbeat ended\n", 0o644);
        assert!(!titles(&world).iter().any(|title| title.contains("Heartbeat")));
    }

    #[test]
    fn only_an_adoption_takes_a_pair_from_another_manager() {
        let mut world = unmanaged_cluster();
        world.set_file("node2", ha_layout::KEEPALIVED_CONF, "# Written by mfsctl.\n", 0o644);
        world.add_process("node2", "pacemakerd");
        world.options.adopting = false;

        let outcome = render_outcome(&world.plan("node2", step_planner("keepalived-config")));

        assert!(outcome.contains("Pacemaker runs on node2"), "{outcome}");
    }

    /// With a wider prefix, the address would add a route that bypasses the router to all other
    /// hosts.
    #[test]
    fn virtual_ip_gets_the_prefix_that_the_ha_agent_uses() {
        let mut world = unmanaged_cluster();
        world.facts_mut("node1").network.addresses[0].prefix = 32;
        let outcome = world.plan("node1", step_planner("adopt-release"));
        assert!(
            action_argv(&planned_actions(&outcome)[0])
                .ends_with(&["release", "172.16.0.47", "32", "/data/drbd"].map(str::to_owned)),
            "{}",
            render_outcome(&outcome)
        );
    }

    /// The nodes of an unmanaged cluster may know the master only by its address.
    #[test]
    fn master_name_is_added_to_hosts_before_it_is_used() {
        let mut world = unmanaged_cluster();
        assert_in_order(
            &stage_titles(&world, "node1", &["copies"]),
            &["/etc/hosts", "/etc/mfs/mfsmetalogger.cfg"],
        );

        world.set_file("node6", FSTAB, "UUID=1 / ext4 defaults 0 1\n", 0o644);
        let all = stage_titles(&world, "node6", &["mounts"]);
        assert!(
            all.first().is_some_and(|title| title.contains("/etc/hosts")) && all.len() > 1,
            "{all:#?}"
        );

        world.set_file("node2", "/etc/hosts", "172.16.0.40 mfsmaster\n", 0o644);
        assert!(
            plan_stages(&world, "node2", &["copies"]).first_refusal().is_some(),
            "it would ask the old address"
        );
    }

    #[test]
    fn chunkservers_reconnect_every_second_before_the_switchover() {
        let mut world = unmanaged_cluster();
        for (node, text, expected) in [
            ("node3", "MASTER_HOST = mfsmaster\n", 1),
            ("node4", "MASTER_RECONNECTION_DELAY = 5\n", 1),
            ("node5", "MASTER_RECONNECTION_DELAY = 1\n", 0),
        ] {
            world.set_file(node, moosefs_layout::CHUNKSERVER_CFG, text, 0o640);
            assert_eq!(stage_titles(&world, node, &["retry"]).len(), expected, "{text}");
        }

        world.install_package("node3", "moosefs-chunkserver", "3.0.97-1.rhsystemd");
        world.facts_mut("node4").moosefs.chunkserver_binary_replaced = true;
        for node in ["node3", "node4"] {
            assert!(
                stage_titles(&world, node, &["retry"]).is_empty(),
                "it would leave the master at once"
            );
        }
    }

    #[test]
    fn metadata_in_the_mount_point_are_moved_by_the_next_start() {
        let mut world = unmanaged_cluster();
        // An old copy in the inventory's data directory is irrelevant: mfsmaster.cfg determines the
        // working directory.
        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd\n", 0o640);

        let serving = render_outcome(&world.plan("node1", plan_master_config));
        assert!(serving.contains("write /etc/mfs/mfsmaster.cfg.adopted"), "{serving}");
        assert!(!serving.contains("write /etc/mfs/mfsmaster.cfg\n"), "{serving}");
        let outcome = world.plan("node2", plan_master_config);
        let standby = render_outcome(&outcome);
        assert!(
            standby.contains("write /etc/mfs/mfsmaster.cfg\n")
                && standby.contains(ADOPTION_DROP_IN),
            "{standby}"
        );

        let moves = |action: &HostAction| {
            let order = "ExecStartPre=/bin/sh /var/lib/mfsctl/adopted/move /data/drbd \
                         /data/drbd/mfs /data/drbd\n";
            matches!(&action.kind, ActionKind::Run(run)
                if String::from_utf8_lossy(&run.stdin).contains(order))
        };
        assert!(planned_actions(&outcome).iter().any(moves), "{standby}");

        // Any other location can be described in the inventory.
        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd/meta\n", 0o640);
        assert!(matches!(world.plan("node2", plan_master_config), StepOutcome::Refused(_)));
        world.set_file("node1", moosefs_layout::MASTER_CFG, "DATA_PATH = /data/drbd\n", 0o640);
        world.options.adopting = false;
        assert!(
            matches!(world.plan("node2", master::plan_master_config), StepOutcome::Refused(_)),
            "only an adoption moves them"
        );
    }

    #[test]
    fn undo_gets_the_data_path_and_the_virtual_ip_of_the_active_master() {
        let mut world = unmanaged_cluster();
        let words = |world: &StepFixture, node: &str| {
            action_argv(&planned_actions(&world.plan(node, plan_undo))[0])[4..].join(" ")
        };
        assert_eq!(words(&world, "node1"), "undo mfs /data/drbd /data/drbd/mfs 172.16.0.47");
        assert_eq!(words(&world, "node2"), "undo mfs /data/drbd /data/drbd/mfs");
        world.facts_mut("node1").moosefs.under_mount_point.push("metadata.mfs.back".into());
        assert_eq!(words(&world, "node2"), "undo mfs /data/drbd /data/drbd");
    }

    #[test]
    fn finish_closes_an_interrupted_switchover() {
        let mut world = unmanaged_cluster();
        world.set_file("node1", ha_layout::ADOPTION_STATE_FILE, "active\n", 0o600);
        assert_eq!(planned_actions(&world.plan("node1", plan_finish)).len(), 1);
        world.facts_mut("node1").ha_agent.switchover_target = Some("node2".to_owned());
        assert_eq!(
            planned_actions(&world.plan("node1", plan_finish))[0].title,
            "record that the switchover is finished"
        );
    }

    #[test]
    fn existing_mount_gets_a_managed_fstab_line_and_stays_mounted() {
        let mut world = StepFixture::new();
        world.resurvey();
        let line = "mfsmount /mnt/mfs fuse mfsmaster=mfsmaster,mfspassword=export-password,_netdev \
                    0 0\n";
        world.set_file("node6", FSTAB, &format!("UUID=1 / ext4 defaults 0 1\n{line}"), 0o644);

        let text = render_outcome(&world.apply_and_assert_converged("node6", plan_adopt_mounts));
        assert!(
            !text.contains(line.trim())
                && text.contains("UUID=1 / ext4")
                && !text.contains(":remount"),
            "{text}"
        );

        world.add_mount("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        let client = step_planner("client-mounts");
        assert!(
            !planned_actions(&world.plan("node6", client))
                .iter()
                .any(|a| a.title.starts_with("mount ")),
            "it would be taken away"
        );
    }
}
