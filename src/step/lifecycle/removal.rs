//! Steps that remove a cluster from its nodes, services first and files last. Data is deleted only
//! on request. The entry point is [`STEPS`].
//!
//! Every file that mfsctl writes is identified as such by its content or its name, and is surveyed.
//! The files are therefore not listed here, and any file without that identification belongs to
//! somebody else and is kept.

mod erase;
mod files;
mod shared_config;

use crate::fact::drbd_status::DrbdConnectionState;
use crate::inventory::layout;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::lifecycle::start_stop;
use crate::step::lifecycle::start_stop::StopOptions;
use crate::step::moosefs::daemon;
use crate::step::storage::filesystem;
use crate::step::{
    ClusterState, HostAction, RunOptions, StepDefinition, StepOutcome, StepView, facts_of, ha_agent,
};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "removal-mounts",
        description: "No mount of MooseFS in /etc/fstab",
        plan: shared_config::plan_remove_fstab_mounts,
    },
    StepDefinition {
        name: "removal-down",
        description: "This master neither serves nor takes over",
        plan: plan_stop_master,
    },
    StepDefinition {
        name: "removal-units",
        description: "Nothing of the cluster runs, now and at boot",
        plan: plan_stop_units,
    },
    StepDefinition {
        name: "removal-replication",
        description: "DRBD does not use the metadata volume",
        plan: plan_stop_replication,
    },
    StepDefinition {
        name: "removal-disks",
        description: "Data directories are not mounted; erased on request",
        plan: |v| erase::plan_remove_chunk_disks(v).into(),
    },
    StepDefinition {
        name: "removal-volume",
        description: "The metadata volume is kept; deleted on request",
        plan: erase::plan_remove_metadata_volume,
    },
    StepDefinition {
        name: "removal-names",
        description: "No names of the cluster in /etc/hosts",
        plan: shared_config::plan_remove_host_names,
    },
    StepDefinition {
        name: "removal-files",
        description: "No configuration, script, unit, repository or state file of mfsctl",
        plan: files::plan_remove_files,
    },
];

/// The options of a cluster removal that the operator confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterRemovalOptions {
    /// Whether metadata and chunks are deleted too.
    pub delete_data: bool,
}

/// Returns the options of a run that removes only high availability, and keeps MooseFS running.
pub fn ha_removal_options(operator: String) -> RunOptions {
    let stop = StopOptions { reason: "mfsctl remove-ha".to_owned(), ..StopOptions::default() };
    RunOptions { keeps_moosefs: true, stop: Some(stop), operator, ..RunOptions::default() }
}

/// Returns whether the operator asked for the data to be deleted with the cluster.
fn should_delete_data(view: &StepView) -> bool {
    view.options.removal.is_some_and(|removal| removal.delete_data)
}

/// Takes the DRBD resource `$1` down. Falls back to drbdsetup, which works without the
/// configuration file.
const DRBD_DOWN_SCRIPT: &str = r#"drbdadm down "$1" 2>/dev/null || drbdsetup down "$1""#;
/// Succeeds unless the HA agent found that mfsmaster saved its metadata incompletely when it
/// stopped.
const CHECK_METADATA_SAVED: &str = "! grep -s '^torn' /var/lib/mfs-ha/stored >&2";

/// Plans `removal-down`: stops mfsmaster through the HA agent and keeps this master from taking
/// over.
///
/// Refuses if the data is to be kept but the metadata was saved incompletely, or if mfsmaster runs
/// without the HA agent.
fn plan_stop_master(view: &StepView) -> StepOutcome {
    let facts = view.facts;
    if !facts.moosefs.is_running("mfsmaster") && !is_drbd_resource_up(view) {
        return StepOutcome::Unchanged("this master cannot serve: DRBD is not running".to_owned());
    }

    let keeps_data = !should_delete_data(view);
    if let (Some(reason), true) = (
        facts.ha_agent.saved_metadata.as_deref().and_then(|s| s.strip_prefix("torn ")),
        keeps_data && !is_serving(view),
    ) {
        return StepOutcome::refused(
            format!("the metadata was not saved completely when the master stopped: {reason}"),
            "run `mfsctl start`: it recovers the metadata from the changelogs; then run this again",
        );
    }

    if facts.files.content(ha_layout::HA_SCRIPT).is_some()
        && facts.files.content(ha_layout::HA_CONF).is_some()
    {
        let mut outcome = start_stop::plan_stay_down(view);
        if let StepOutcome::Actions(actions) = &mut outcome {
            // If provisioning never started the HA agent, nothing else demotes the node.
            if !facts.units.get(ha_layout::HA_UNIT).is_active() {
                actions.insert(1, ha_agent::demote_action("step down"));
            }
            if keeps_data {
                actions.push(HostAction::run(
                    "check that the metadata is saved completely",
                    daemon::script_command::<&str>(CHECK_METADATA_SAVED, &[]),
                ));
            }
        }
        return outcome;
    }

    if facts.moosefs.is_running("mfsmaster") {
        return StepOutcome::refused(
            format!(
                "mfsmaster runs on {}, but the HA agent is not installed there: mfsctl did not \
                 start it",
                view.node.name
            ),
            "stop it yourself (`mfsmaster stop`), then run this again",
        );
    }
    StepOutcome::Unchanged("the HA agent is not installed".to_owned())
}

/// Returns whether mfsmaster runs or the metadata volume is mounted on this node.
fn is_serving(view: &StepView) -> bool {
    view.facts.moosefs.is_running("mfsmaster")
        || view.facts.mounts.mounted_at(&view.cluster.mount_point).is_some()
}

/// Returns those of `units` that are running or enabled at boot.
fn units_in_use<'a>(view: &StepView, units: &'a [String]) -> Vec<&'a str> {
    let is_in_use = |unit: &&str| {
        let fact = view.facts.units.get(unit);
        fact.exists()
            && (fact.is_enabled() || !matches!(fact.active.as_str(), "inactive" | "failed"))
    };
    units.iter().map(String::as_str).filter(is_in_use).collect()
}

/// Plans `removal-units`: stops and disables the cluster's units except DRBD's, and ends daemons
/// that run outside their unit.
fn plan_stop_units(view: &StepView) -> StepOutcome {
    let mut all = layout::managed_units(view.cluster, view.node);
    all.retain(|unit| !(view.options.keeps_moosefs && unit.starts_with("moosefs-")));
    // The port filter stays as long as any daemon does, and has a step of its own.
    all.retain(|unit| unit != layout::port_filter::UNIT);

    let mut to_stop = units_in_use(view, &all);
    // DRBD may also serve other resources, so `removal-replication` handles its units.
    to_stop.retain(|unit| !unit.starts_with("drbd"));
    let mut actions = Vec::new();
    if !to_stop.is_empty() {
        let title = format!("stop and disable {}", to_stop.join(", "));
        actions.push(
            HostAction::run(title, daemon::disable_and_stop_command(&to_stop))
                .with_timeout(daemon::START_STOP_TIMEOUT),
        );
    }
    actions.extend(all.iter().filter_map(|unit| daemon::stop_stray_daemon_action(view, unit)));
    StepOutcome::from_actions(actions, "nothing of the cluster runs or starts at boot")
}

/// Returns whether the cluster's DRBD resource is configured in this node's kernel.
fn is_drbd_resource_up(view: &StepView) -> bool {
    view.facts
        .drbd
        .resource(view.cluster)
        .is_some_and(|r| r.connection != DrbdConnectionState::Unconfigured)
}

/// Plans `removal-replication`: unmounts the metadata volume, takes the DRBD resource down and
/// disables it at boot.
fn plan_stop_replication(view: &StepView) -> StepOutcome {
    let cluster = view.cluster;
    let facts = view.facts;
    let mut actions = Vec::new();
    let mount_point = &cluster.mount_point;
    if facts.mounts.mounted_at(mount_point).is_some_and(|m| m.source == cluster.drbd.device) {
        actions.push(HostAction::run(
            format!("unmount {mount_point}"),
            daemon::script_command(filesystem::UNMOUNT_SCRIPT, &[mount_point]),
        ));
    }
    if is_drbd_resource_up(view) {
        let name = &cluster.drbd.resource;
        actions.push(HostAction::run(
            format!("stop the replication of {name}"),
            daemon::script_command(DRBD_DOWN_SCRIPT, &[name]),
        ));
    }

    let units = [
        ha_layout::drbd_target_unit(cluster),
        ha_layout::drbd_instance_unit(cluster),
        ha_layout::drbd_lvchange_unit(cluster),
    ];
    let used = units_in_use(view, &units);
    if !used.is_empty() {
        actions.push(HostAction::run(
            "do not bring DRBD up at boot",
            daemon::disable_and_stop_command(&used),
        ));
    }

    // The old-style unit manages every DRBD resource of the machine, so it is disabled but not
    // stopped.
    if facts.units.get(ha_layout::DRBD_UNIT).is_enabled() {
        actions.push(HostAction::run(
            "do not bring DRBD up at boot",
            ["systemctl", "disable", ha_layout::DRBD_UNIT],
        ));
    }
    StepOutcome::from_actions(actions, "DRBD does not use the metadata volume")
}

/// Returns the nodes whose daemons mfsctl configured for a cluster with a different name, as pairs
/// of node name and cluster name.
pub fn nodes_of_other_clusters(cluster: &Cluster, state: &ClusterState) -> Vec<(String, String)> {
    let files =
        [moosefs_layout::MASTER_CFG, moosefs_layout::EXPORTS_CFG, moosefs_layout::METALOGGER_CFG];
    let parse_cluster_name = |text: &str| {
        Some(
            text.lines()
                .next()?
                .split_once(" of the cluster ")?
                .1
                .strip_suffix(", written by mfsctl.")?
                .to_owned(),
        )
    };

    let of_node = |node: &Node| {
        let facts = facts_of(state, &node.name)?;
        let of_chunkservers = node.chunkservers().map(|server| server.files().config());
        let other = files
            .map(str::to_owned)
            .into_iter()
            .chain(of_chunkservers)
            .filter_map(|path| parse_cluster_name(facts.files.content(&path)?))
            .find(|name| *name != cluster.name)?;
        Some((node.name.clone(), other))
    };
    cluster.nodes.iter().filter_map(of_node).collect()
}

/// A place on a node that holds data of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct ClusterDataLocation {
    pub node: String,
    /// The kind of data, in words for the operator, such as `metadata` or `chunks`.
    #[serde(rename = "what")]
    pub kind: &'static str,
    /// The device or directory, in words for the operator.
    #[serde(rename = "place")]
    pub location: String,
}

/// Returns the places that hold the cluster's metadata, chunks and backups, on all nodes that could
/// be surveyed.
pub fn find_data_locations(cluster: &Cluster, state: &ClusterState) -> Vec<ClusterDataLocation> {
    let mut locations = Vec::new();
    for node in &cluster.nodes {
        let Some(facts) = facts_of(state, &node.name) else { continue };
        let mut add = |kind, location: String| {
            locations.push(ClusterDataLocation { node: node.name.clone(), kind, location })
        };
        if let Some(storage) =
            node.storage.as_ref().filter(|s| facts.blocks.logical_volume(&s.vg, &s.lv).is_some())
        {
            add("metadata", storage.lv_path());
        }
        if node.has_role(NodeRole::Metalogger)
            && facts.moosefs.metalogger.metalogger_file_names().next().is_some()
        {
            add("copy of the metadata", moosefs_layout::metalogger_dir(node).to_owned());
        }
        for disk in &node.disks {
            let used = facts.moosefs.disks.get(&disk.path).is_some_and(|d| d.used);
            let volume = filesystem::chunk_volume_path(disk);
            let has_files = |volume: &String| {
                facts.blocks.scans.get(volume).is_some_and(|probe| probe.signature_type().is_some())
            };
            match volume.filter(has_files) {
                Some(volume) if filesystem::is_formatted_by_mfsctl(node, disk, facts) => {
                    add("chunks", format!("{volume} (for {})", disk.path))
                }
                Some(volume) if facts.mounts.mounted_at(&disk.path).is_none() => {
                    add(
                        "chunks, perhaps,",
                        format!(
                            "{volume}, which mfsctl did not format and which is not mounted at {}",
                            disk.path
                        ),
                    );
                }
                _ if used => add("chunks", disk.path.clone()),
                _ => {}
            }
        }

        for location in files::backup_directories(facts) {
            let adopted = location == ha_layout::ADOPTED_DIR;
            add(
                if adopted {
                    "configuration from before the adoption"
                } else {
                    "saved copies of metadata"
                },
                location.to_owned(),
            );
        }
    }
    locations
}

#[cfg(test)]
mod tests {
    //! Tests the steps that remove a cluster.

    use std::collections::BTreeSet;

    use node_files::Removal;
    use std::path::Path;

    use super::*;
    use crate::fact::block::{LogicalVolume, PhysicalVolume, VolumeGroup};
    use crate::fact::file::FileAttributes;
    use crate::fact::file::FileFact;
    use crate::fact::firewall::{FirewallBackend, FirewallFacts};
    use crate::inventory::layout::managed_files;
    use crate::inventory::model::{MooseFsSource, PackageMirror, SmtpAccount, Tenant, VersionLine};
    use crate::inventory::secret::Secret;
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, planned_actions, render_outcome, run_locally,
        step_planner,
    };
    use crate::step::{ALL_STEPS, StepOutcome};

    /// Applies a removal step to the facts: files that it writes are updated, and files that the
    /// removal script deletes become missing.
    fn apply_removal(world: &mut StepFixture, node: &str, outcome: &StepOutcome) {
        world.apply_writes(node, outcome);
        for action in planned_actions(outcome) {
            let Some(run) = action.command().filter(|run| {
                run.argv.get(2).is_some_and(|script| script == files::REMOVE_FILES_SCRIPT)
            }) else {
                continue;
            };

            let groups: Vec<&[String]> = run.argv[4..].split(|word| word == "--").collect();
            assert_eq!(groups.len(), 4);
            let facts = world.facts_mut(node);
            for path in groups[0]
                .iter()
                .chain(groups[2])
                .filter(|path| facts.files.get(path).is_some())
                .cloned()
                .collect::<Vec<_>>()
            {
                facts.files.insert(path, FileFact::Missing);
            }
        }
    }

    /// Returns a cluster with every feature that makes steps write files.
    fn cluster_with_all_features(version: VersionLine, os_id: &str, mirror: bool) -> StepFixture {
        let mut cluster =
            crate::step::testing::cluster_with_node3(crate::step::testing::INSTANCE_NODE);
        cluster.moosefs.version = version;
        let key = include_str!("../../../tests/fixtures/package/key.asc").to_owned();
        if mirror {
            let mirror = PackageMirror {
                url: "http://mirror/x".into(),
                suite: "./".into(),
                components: Vec::new(),
                key: Some(key),
                exclusive: false,
            };
            cluster.repositories.elrepo_mirror = Some(mirror.clone());
            cluster.repositories.moosefs = MooseFsSource::Mirror(mirror);
        }

        cluster.tenants.push(Tenant {
            name: "t".into(),
            folder: "/t".into(),
            mode: 0o770,
            ..Tenant::default()
        });
        cluster.notify.to.push("a@example.com".into());

        let smtp = SmtpAccount {
            host: "mail".into(),
            port: 25,
            security: "none".into(),
            from: "b@example.com".into(),
            user: None,
            password: None,
        };
        cluster.notify.smtp.push(smtp);
        cluster.notify.ca = Some(Secret::new("-----BEGIN CERTIFICATE-----"));

        let mut world = StepFixture::for_cluster(cluster);
        for node in world.cluster.nodes.clone() {
            let facts = world.facts_mut(&node.name);
            os_id.clone_into(&mut facts.system.os.id);
            if os_id != "debian" {
                facts.system.os.version = "9".into();
            }
            let name = if version == VersionLine::V4 { "moosefs-gui" } else { "moosefs-cgiserv" };
            if facts.files.get("/etc/fstab").is_some() {
                world.set_file(&node.name, "/etc/fstab", "LABEL=root / ext4 defaults 0 1\n", 0o644);
            }
            world.install_package(&node.name, name, "4");
        }
        world
    }

    /// Runs every step except those of a removal on a node.
    fn provision_everything(world: &mut StepFixture, node: &str) {
        let steps = ALL_STEPS.iter().flat_map(|group| group.iter());
        for definition in steps.filter(|step| !step.name.starts_with("removal-")) {
            world.plan_and_apply(node, definition.plan);
        }
    }

    /// Returns the path and the attributes of each file on a node.
    fn list_files(world: &StepFixture, node: &str) -> Vec<(String, FileAttributes)> {
        let files = world.state[node].as_ref().unwrap().files.iter();
        files
            .filter_map(|(path, fact)| match fact {
                FileFact::Regular { meta, .. } => Some((path.clone(), meta.clone())),
                _ => None,
            })
            .collect()
    }

    #[test]
    fn steps_write_and_remove_files_as_the_catalogue_declares() {
        for (id, keeps_moosefs) in [("debian", true), ("debian", false), ("rocky", true)] {
            let mut world = cluster_with_all_features(VersionLine::V4, id, true);
            world.options.removal = Some(ClusterRemovalOptions { delete_data: false });
            world.options.keeps_moosefs = keeps_moosefs;
            for node in world.cluster.all_names() {
                provision_everything(&mut world, &node);
                let written = list_files(&world, &node);
                let outcome = world.plan(&node, files::plan_remove_files);
                apply_removal(&mut world, &node, &outcome);
                let left = list_files(&world, &node);

                for file @ (path, meta) in &written {
                    let declared = node_files::find_exact(path);
                    let declared = declared.unwrap_or_else(|| panic!("{path} is not declared"));
                    if let Some(access) = declared.access() {
                        assert_eq!(
                            (&*meta.owner, &*meta.group),
                            (access.owner, access.group),
                            "{path}"
                        );
                        assert_eq!(meta.mode & !access.mode, 0, "{path} has mode {:o}", meta.mode);
                    }

                    let is_due = declared.removal == Removal::WithHa
                        || (declared.removal == Removal::WithCluster && !keeps_moosefs);
                    assert_eq!(!left.contains(file), is_due, "{path} on {node}, {keeps_moosefs}");
                }
            }
        }
    }

    /// These are the files that no step writes, so the test above does not see them.
    #[test]
    fn state_is_removed_as_the_catalogue_declares() {
        let mut world = cluster_with_all_features(VersionLine::V4, "debian", true);
        world.options.removal = Some(ClusterRemovalOptions { delete_data: false });
        provision_everything(&mut world, "node1");
        let outcome = world.plan("node1", files::plan_remove_files);
        let arguments = action_argv(&planned_actions(&outcome)[0]);
        let deleted_trees = arguments.split(|argument| argument == "--").nth(2).unwrap();
        let script_words = files::REMOVE_FILES_SCRIPT.split_whitespace();
        let named = Vec::from_iter(deleted_trees.iter().map(String::as_str).chain(script_words));
        let nodes = world.cluster.nodes.iter();
        let managed = Vec::from_iter(nodes.flat_map(|node| managed_files(&world.cluster, node)));

        for file in node_files::catalogue() {
            let is_deleted = match file.path.strip_prefix(ha_layout::HA_VAR_DIR) {
                // The script empties this directory, except for the names that it lists.
                Some(name) => !name.is_empty() && !named.contains(&&name[1..]),
                None if file.path == node_files::operations::STATE_DIR => false,
                None => named.iter().any(|path| {
                    let is_inside = file.path.starts_with(&format!("{path}/"));
                    file.matches(path) || (is_inside && *path != node_files::operations::STATE_DIR)
                }),
            };
            let is_managed = managed.iter().any(|path| file.matches(path));

            match file.removal {
                Removal::WithHa | Removal::WithCluster => {
                    assert!(is_deleted || is_managed, "nothing removes {}", file.path)
                }
                _ => assert!(!is_deleted, "{} must stay", file.path),
            }
        }
    }

    #[test]
    fn only_a_chunkserver_that_stays_keeps_the_node_program() {
        let removes_program = |node: &str, keeps_moosefs: bool, sync_writes: bool| {
            let mut world = cluster_with_all_features(VersionLine::V4, "debian", true);
            world.cluster.sync_writes = sync_writes;
            world.options.keeps_moosefs = keeps_moosefs;
            provision_everything(&mut world, node);

            let outcome = world.plan(node, files::plan_remove_files);
            let arguments = action_argv(&planned_actions(&outcome)[0]);
            let deleted_trees = arguments.split(|argument| argument == "--").nth(2).unwrap();
            deleted_trees.iter().any(|tree| ha_layout::HA_PROGRAM.starts_with(tree.as_str()))
        };

        assert!(!removes_program("node3", true, true));
        assert!(removes_program("node3", true, false));
        assert!(removes_program("node3", false, true));
        assert!(removes_program("node1", true, true));
    }

    /// The file of any new step is removed too, provided that its content or its name identifies it
    /// as mfsctl's.
    #[test]
    fn no_file_that_a_step_writes_is_left_behind() {
        let mut written = BTreeSet::new();
        for (version, id, mirror) in [
            (VersionLine::V3, "debian", true),
            (VersionLine::V4, "debian", false),
            (VersionLine::V4, "rocky", true),
        ] {
            let mut world = cluster_with_all_features(version, id, mirror);
            world.options.removal = Some(ClusterRemovalOptions { delete_data: false });
            for node in world.cluster.nodes.clone() {
                let name = &node.name;
                let before = world.facts_mut(name).clone();
                provision_everything(&mut world, name);

                let changed = |world: &StepFixture| -> Vec<String> {
                    let facts = world.state[name].as_ref().unwrap();
                    facts
                        .files
                        .iter()
                        .filter(|(path, fact)| before.files.get(path) != Some(fact))
                        .map(|(path, _)| path.clone())
                        .collect()
                };

                assert!(!changed(&world).is_empty(), "{name}: nothing was written");
                written.extend(changed(&world));
                for definition in STEPS {
                    let outcome = world.plan(name, definition.plan);
                    assert!(
                        !matches!(outcome, StepOutcome::Refused(_)),
                        "{name} {}: {}",
                        definition.name,
                        render_outcome(&outcome)
                    );
                    apply_removal(&mut world, name, &outcome);
                }

                assert_eq!(
                    changed(&world),
                    Vec::<String>::new(),
                    "{name}: these files stay: let their content say that mfsctl wrote them"
                );
                assert!(matches!(
                    world.plan(name, files::plan_remove_files),
                    StepOutcome::Unchanged(_)
                ));
            }
        }

        // Every kind of file is among them.
        for path in [
            ha_layout::HA_SCRIPT,
            ha_layout::WITNESS_CONF,
            "/etc/fstab",
            "/etc/hosts",
            "/etc/mfs-alert.pem",
            "/usr/local/sbin/mfs-maintenance",
        ] {
            assert!(written.contains(path), "{path} was not written: {written:#?}");
        }
    }

    #[test]
    fn kernel_module_list_is_removed_for_drbd_8_and_9() {
        for version in ["8.4.11", "9.3.3"] {
            let mut world = StepFixture::new();
            world.facts_mut("node1").drbd.status.version = Some(version.to_owned());
            world.plan_and_apply("node1", step_planner("drbd-module"));
            let outcome = world.plan("node1", files::plan_remove_files);
            apply_removal(&mut world, "node1", &outcome);
            assert_eq!(
                world.facts_mut("node1").files.get(ha_layout::DRBD_MODULES_LOAD),
                Some(&FileFact::Missing),
                "{version}"
            );
        }
    }

    #[test]
    fn nodes_configured_for_another_cluster_are_detected() {
        let mut world = StepFixture::new();
        for (node, name) in [("node1", "master-config"), ("node3", "chunkserver-config")] {
            world.plan_and_apply(node, step_planner(name));
        }
        world.set_file("node4", moosefs_layout::CHUNKSERVER_CFG, "# The package's own.\n", 0o644);
        assert!(nodes_of_other_clusters(&world.cluster, &world.state).is_empty());
        world.cluster.name = "staging".to_owned();
        let named = ["node1", "node3"].map(|node| (node.to_owned(), "reference".to_owned()));
        assert_eq!(nodes_of_other_clusters(&world.cluster, &world.state), named);
    }

    /// Moves every word of a script that is an absolute path below `root`, so that a test does not
    /// delete the files of this machine.
    fn relocate_paths(script: &str, root: &Path) -> String {
        let relocate = |word: &str| match word.strip_prefix('/') {
            Some(path) if path.starts_with(char::is_alphabetic) => {
                format!("'{}'{word}", root.display())
            }
            _ => word.to_owned(),
        };
        script.split_inclusive(char::is_whitespace).map(relocate).collect()
    }

    #[test]
    fn foreign_files_are_kept_and_replaced_files_are_restored() {
        let mut world = StepFixture::new();
        world.set_file("node1", ha_layout::KEEPALIVED_CONF, "vrrp_instance own {}\n", 0o644);
        world.set_file("node1", "/etc/drbd.conf", "# Written by mfsctl.\n", 0o644);
        let outcome = world.plan("node1", files::plan_remove_files);
        assert_eq!(action_argv(&planned_actions(&outcome)[0])[4..6], ["/etc/drbd.conf", "--"]);

        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).display().to_string();
        let put = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        for name in ["packaged", "older", "ours"] {
            put(name, "# Written by mfsctl.\n");
        }

        put("packaged.packaged", "the package's");
        put("older.mfsctl-previous", "somebody's");
        put("ours.mfsctl-previous", "# Written by mfsctl, once.\n");
        put("hosts.mfsctl-previous", "127.0.0.1 localhost\n");

        let root = dir.path().join("root");
        let programs =
            ["usr/local/lib/mfsctl", "dev/shm/mfsctl-program-0", "var/tmp/mfsctl-program-0"]
                .map(|path| root.join(path));
        for program in &programs {
            std::fs::create_dir_all(program).unwrap();
        }

        let state = root.join("var/lib");
        for made in ["mfsctl/pending", "mfsctl/lab/nodes", "mfs-ha/split-brain", "mfs-ha/told"] {
            std::fs::create_dir_all(state.join(made)).unwrap();
        }

        let script = relocate_paths(files::REMOVE_FILES_SCRIPT, &root);
        let arguments = [
            path("packaged"),
            path("older"),
            path("ours"),
            "--".into(),
            path("ours"),
            path("hosts"),
            "--".into(),
            "--".into(),
        ];

        assert!(run_locally(&daemon::script_command(&script, &arguments)).status.success());
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).ok();
        assert_eq!(
            (read("packaged").as_deref(), read("older").as_deref(), read("ours")),
            (Some("the package's"), Some("somebody's"), None)
        );

        let left = |dir: &Path| -> BTreeSet<String> {
            std::fs::read_dir(dir)
                .unwrap()
                .map(|e| e.unwrap().file_name().to_string_lossy().into_owned())
                .collect()
        };
        assert_eq!(left(dir.path()), ["older", "packaged", "root"].map(str::to_owned).into());
        assert!(programs.iter().all(|program| !program.exists()));
        assert_eq!(
            left(&state.join("mfsctl")),
            ["lab".to_owned()].into(),
            "a lab on this machine stays"
        );
        assert_eq!(
            left(&state.join("mfs-ha")),
            ["split-brain".to_owned()].into(),
            "metadata kept aside are data"
        );
    }

    #[test]
    fn rpm_key_is_removed_once_by_its_package_name() {
        let mut world = StepFixture::new();
        world.cluster.repositories.moosefs = MooseFsSource::Official;
        let key = include_str!("../../../tests/fixtures/package/key.asc");
        for path in
            ["/etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS", "/etc/pki/rpm-gpg/RPM-GPG-KEY-elrepo.org"]
        {
            world.set_file("node1", path, key, 0o644);
        }

        world.facts_mut("node1").packages.rpm_keys =
            vec!["f4a80eb5-53a7ff4b".into(), "edb065bf-6553f100".into()];
        let outcome = world.plan("node1", files::plan_remove_files);
        let [first, _] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(
            action_argv(first),
            ["rpm", "-e", "--allmatches", "gpg-pubkey-edb065bf-6553f100"]
        );
    }

    #[test]
    fn elrepo_key_is_removed_unless_a_package_owns_it() {
        for (system, goes) in [("9.8", false), ("10.2", true)] {
            let mut world = StepFixture::new();
            world.use_centos(system);
            world.set_file("node1", "/etc/pki/rpm-gpg/RPM-GPG-KEY-elrepo.org", "key", 0o644);
            assert_eq!(
                matches!(world.plan("node1", files::plan_remove_files), StepOutcome::Actions(_)),
                goes,
                "{system}"
            );
        }
    }

    #[test]
    fn data_is_deleted_only_on_request() {
        let mut world = StepFixture::new();
        world
            .facts_mut("node1")
            .blocks
            .vgs
            .push(VolumeGroup { name: "vgdrbr".into(), ..VolumeGroup::default() });
        world
            .facts_mut("node1")
            .blocks
            .pvs
            .push(PhysicalVolume { path: "/dev/ubdb1".into(), vg: "vgdrbr".into() });
        world.add_metadata_volume("node1", 1, "-wi-a-----");
        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &filesystem::chunk_disk_label("node3", "/mnt/mfs1"))],
        );
        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");

        let found = find_data_locations(&world.cluster, &world.state);
        let found: Vec<String> =
            found.iter().map(|d| format!("{} {} {}", d.node, d.kind, d.location)).collect();
        assert_eq!(
            found,
            ["node1 metadata /dev/vgdrbr/mfs", "node3 chunks /dev/ubdb (for /mnt/mfs1)"]
        );

        for delete_data in [false, true] {
            world.options.removal = Some(ClusterRemovalOptions { delete_data });
            let master = world.plan("node1", erase::plan_remove_metadata_volume);
            let server = world.plan("node3", erase::plan_remove_chunk_disks);
            assert_eq!(matches!(master, StepOutcome::Unchanged(_)), !delete_data);
            let all = format!("{}{}", render_outcome(&master), render_outcome(&server));
            assert_eq!(all.contains("wipefs") || all.contains("lvremove"), delete_data, "{all}");
            assert!(action_titles(&server).contains(&"unmount /mnt/mfs1"));
        }

        let planned = render_outcome(&world.plan("node1", erase::plan_remove_metadata_volume))
            + &render_outcome(&world.plan("node3", erase::plan_remove_chunk_disks));
        insta::assert_snapshot!(
            planned.replace(&erase::DELETE_VOLUME.replace('\'', r"'\''"), "<the script>")
        );

        // The group is kept if it holds an unrelated volume.
        let other = LogicalVolume {
            name: "own".into(),
            vg: "vgdrbr".into(),
            size: 1,
            attributes: String::new(),
        };
        world.facts_mut("node1").blocks.lvs.push(other);
        assert_eq!(
            action_titles(&world.plan("node1", erase::plan_remove_metadata_volume)),
            ["DELETE volume vgdrbr/mfs with everything on it"]
        );

        world.facts_mut("node1").blocks.lvs.remove(0);
        assert!(matches!(
            world.plan("node1", erase::plan_remove_metadata_volume),
            StepOutcome::Unchanged(_)
        ));
    }

    #[test]
    fn volume_with_unexpected_content_is_not_deleted() {
        let deleted = |blkid: &str| {
            let tools = "lvs() { :; }; lvchange() { :; }; wipefs() { :; }; lvremove() { echo \
                         deleted; }; is_nine() { return 1; }";
            let script = format!("{tools}; blkid() {{ {blkid}; }}\n{}", erase::DELETE_VOLUME);
            let out = run_locally(&daemon::script_command(
                &script,
                &["vg", "mfs", "drbd", "no", "/dev/none"],
            ));
            assert_eq!(
                out.status.success(),
                !out.stdout.is_empty(),
                "{}",
                String::from_utf8_lossy(&out.stderr)
            );
            out.status.success()
        };

        assert!(deleted("echo drbd") && deleted("return 2"));
        assert!(!deleted("echo xfs"));
        assert!(
            deleted("echo xfs; }; is_nine() { :"),
            "a blkid that does not know DRBD 9 sees what is replicated"
        );

        // The disk of a virtual machine has a partition table, and no type.
        assert!(!deleted("case $* in *PTTYPE*) echo dos ;; esac"));
        assert!(!deleted("echo ambivalent >&2; return 8"));
    }

    /// As on Enterprise Linux 7, blkid prints nothing for the partition, which is empty by then.
    #[test]
    fn deleting_a_volume_removes_the_partition_created_for_it() {
        let wiped = |name: &str, blkid: &str| {
            let dir = tempfile::tempdir().unwrap();
            let part = dir.path().join("devices/sdz/sdz1");
            let class = dir.path().join("class/block");
            std::fs::create_dir_all(&part).unwrap();
            std::fs::create_dir_all(&class).unwrap();
            std::fs::write(
                part.join("uevent"),
                format!("DEVTYPE=partition\nPARTN=1\nPARTNAME={name}\n"),
            )
            .unwrap();
            std::os::unix::fs::symlink(&part, class.join("sdz1")).unwrap();

            let gone = format!(
                "lvs() {{ return 5; }}; vgs() {{ return 5; }}; pvs() {{ return 5; }}; blkid() {{ \
                 {blkid}; }}; blockdev() {{ :; }}"
            );
            let script = erase::DELETE_VOLUME
                .replace("/sys/", &format!("{}/", dir.path().display()))
                .replace("[ -b ", "[ -n ");
            let script = format!("{gone}; wipefs() {{ echo \"$*\"; }}\n{script}");
            let out = run_locally(&daemon::script_command(
                &script,
                &["vg", "mfs", "drbd", "yes", "/dev/sdz1"],
            ));
            (out.status.success(), String::from_utf8(out.stdout).unwrap())
        };

        assert_eq!(wiped("mfsctl", "return 2"), (true, "-q -a /dev/sdz\n".to_owned()));
        assert_eq!(wiped("primary", "return 2"), (true, String::new()));
        assert_eq!(
            wiped("mfsctl", "echo LVM2_member"),
            (false, String::new()),
            "LVM's commands fail, but the group is not gone"
        );
    }

    #[test]
    fn preexisting_file_system_loses_only_its_chunks() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["00", "FF", ".write-intents", "photos"] {
            std::fs::create_dir(dir.path().join(name)).unwrap();
        }
        for name in [".metaid", ".lock", ".sync-writes"] {
            std::fs::write(dir.path().join(name), "12345678").unwrap();
        }

        let deletes = || {
            run_locally(&daemon::script_command(
                erase::DELETE_CHUNKS,
                &[dir.path().to_str().unwrap()],
            ))
            .status
            .success()
        };
        assert!(deletes());

        let left: Vec<_> =
            std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        assert_eq!(left, ["photos"]);
        assert!(!deletes(), "without the chunkserver's mark nothing is touched");
    }

    #[test]
    fn master_is_demoted_whether_or_not_the_ha_agent_runs() {
        let mut world = StepFixture::new();
        assert!(matches!(world.plan("node1", plan_stop_master), StepOutcome::Unchanged(_)));
        world.add_process("node1", "mfsmaster");
        assert!(
            matches!(world.plan("node1", plan_stop_master), StepOutcome::Refused(_)),
            "mfsctl did not start it"
        );

        world.set_file("node1", ha_layout::HA_SCRIPT, "", 0o755);
        world.set_file("node1", ha_layout::HA_CONF, "", 0o600);
        for (active, demotes) in [("active", false), ("inactive", true)] {
            world.set_unit("node1", ha_layout::HA_UNIT, active, "enabled");
            assert_eq!(
                action_titles(&world.plan("node1", plan_stop_master)).contains(&"step down"),
                demotes
            );
        }
    }

    /// firewalld merges neighbouring ports into one range.
    #[test]
    fn only_firewall_rules_of_mfsctl_are_removed() {
        let mut world = StepFixture::new();
        let zone = ["public (active)", "  ports: 22/tcp 9420-9421/tcp", "  rich rules: "]
            .map(str::to_owned)
            .to_vec();
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Firewalld("public".into()),
            runtime_rules: zone.clone(),
            permanent_rules: zone,
        };

        let outcome = world.plan("node1", step_planner("removal-firewall"));
        let commands: Vec<String> =
            planned_actions(&outcome).iter().map(|action| action_argv(action).join(" ")).collect();
        let ports = "--zone=public --remove-port=9420/tcp --remove-port=9421/tcp";
        assert_eq!(
            commands,
            [format!("firewall-cmd {ports}"), format!("firewall-cmd --permanent {ports}")]
        );

        let now =
            ["9420/tcp ALLOW Anywhere", "9421/tcp ALLOW 10.0.0.0/8", "Anywhere ALLOW 172.16.0.42"]
                .map(str::to_owned)
                .to_vec();
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: now,
            permanent_rules: Vec::new(),
        };

        let outcome = world.plan("node1", step_planner("removal-firewall"));
        assert_eq!(
            planned_actions(&outcome)
                .iter()
                .map(|action| action_argv(action).join(" "))
                .collect::<Vec<_>>(),
            ["ufw delete allow 9420/tcp"]
        );

        world.cluster.firewall = false;
        assert!(
            matches!(
                world.plan("node1", step_planner("removal-firewall")),
                StepOutcome::Unchanged(_)
            ),
            "then somebody else opened it"
        );

        world.cluster.firewall = true;
        let now = vec!["ip saddr 172.16.0.0/24 accept".to_owned()];
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Nftables("inet filter input".into()),
            runtime_rules: now,
            permanent_rules: Vec::new(),
        };
        assert!(matches!(
            world.plan("node1", step_planner("removal-firewall")),
            StepOutcome::Unchanged(_)
        ));
    }

    #[test]
    fn units_are_stopped_and_disabled() {
        let mut world = StepFixture::new();
        assert!(matches!(
            world.plan("node1", step_planner("removal-units")),
            StepOutcome::Unchanged(_)
        ));

        for (name, active, enabled) in [
            (ha_layout::KEEPALIVED_UNIT, "active", "enabled"),
            (ha_layout::HA_UNIT, "inactive", "enabled"),
            (ha_layout::MASTER_UNIT, "inactive", "disabled"),
            ("drbd@mfs.target", "active", "enabled"),
        ] {
            world.set_unit("node1", name, active, enabled);
        }

        assert_eq!(
            action_titles(&world.plan("node1", step_planner("removal-units"))),
            ["stop and disable keepalived.service, mfs-ha.service"]
        );
        assert_eq!(
            action_titles(&world.plan("node1", step_planner("removal-replication"))),
            ["do not bring DRBD up at boot"]
        );
    }
}
