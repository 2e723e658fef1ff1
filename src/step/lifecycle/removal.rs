//! Steps that remove a cluster from its nodes, services first and files last. Data is deleted only on request. The entry point is
//! [`STEPS`].
//!
//! Every file that mfsctl writes is identified as such by its content or its name, and is surveyed. The files are therefore not listed
//! here, and any file without that identification belongs to somebody else and is kept.

mod erase;
mod files;
mod shared_config;
#[cfg(test)]
mod tests;

use crate::fact::drbd_status::DrbdConnectionState;
use crate::fact::moosefs::DAEMON_UNITS;
use crate::inventory::layout;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::lifecycle::start_stop;
use crate::step::moosefs::daemon;
use crate::step::storage::filesystem;
use crate::step::{ClusterState, HostAction, StepDefinition, StepOutcome, StepView, facts_of, ha_agent};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "removal-mounts",
        description: "No mount of MooseFS in /etc/fstab",
        plan: shared_config::plan_remove_fstab_mounts,
    },
    StepDefinition { name: "removal-down", description: "This master neither serves nor takes over", plan: plan_stop_master },
    StepDefinition { name: "removal-units", description: "Nothing of the cluster runs, now and at boot", plan: plan_stop_units },
    StepDefinition { name: "removal-replication", description: "DRBD does not use the metadata volume", plan: plan_stop_replication },
    StepDefinition {
        name: "removal-disks",
        description: "Data directories are not mounted; erased if you asked for that",
        plan: |v| erase::plan_remove_chunk_disks(v).into(),
    },
    StepDefinition {
        name: "removal-volume",
        description: "The metadata volume is left alone; deleted if you asked for that",
        plan: erase::plan_remove_metadata_volume,
    },
    StepDefinition {
        name: "removal-names",
        description: "No names of the cluster in /etc/hosts",
        plan: shared_config::plan_remove_host_names,
    },
    StepDefinition {
        name: "removal-firewall",
        description: "The firewall has no openings for the cluster",
        plan: |v| shared_config::plan_remove_firewall_rules(v).into(),
    },
    StepDefinition {
        name: "removal-files",
        description: "No configuration, script, unit, repository or note of mfsctl",
        plan: files::plan_remove_files,
    },
];

/// The options of a cluster removal that the operator confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterRemovalOptions {
    /// Whether metadata and chunks are deleted too.
    pub delete_data: bool,
}

/// Returns whether the operator asked for the data to be deleted with the cluster.
fn should_delete_data(view: &StepView) -> bool {
    view.options.removal.is_some_and(|removal| removal.delete_data)
}

/// Takes the DRBD resource `$1` down. Falls back to drbdsetup, which works without the configuration file.
const DRBD_DOWN_SCRIPT: &str = r#"drbdadm down "$1" 2>/dev/null || drbdsetup down "$1""#;
/// Succeeds unless the HA agent found that mfsmaster saved its metadata incompletely when it stopped.
const CHECK_METADATA_SAVED: &str = "! grep -s '^torn' /var/lib/mfs-ha/stored >&2";

/// Plans `removal-down`: stops mfsmaster through the HA agent and keeps this master from taking over.
///
/// Refuses if the data is to be kept but the metadata was saved incompletely, or if mfsmaster runs without the HA agent.
fn plan_stop_master(view: &StepView) -> StepOutcome {
    let facts = view.facts;
    if !facts.moosefs.is_running("mfsmaster") && !is_drbd_resource_up(view) {
        return StepOutcome::Unchanged("it cannot serve: DRBD does not run".to_owned());
    }
    let keeps_data = !should_delete_data(view);
    if let (Some(reason), true) =
        (facts.ha_agent.saved_metadata.as_deref().and_then(|s| s.strip_prefix("torn ")), keeps_data && !is_serving(view))
    {
        return StepOutcome::refused(
            format!("the metadata was not stored completely when the master stopped: {reason}"),
            "run `mfsctl start`: it recovers the metadata from the changelogs; then run this again",
        );
    }
    if facts.files.content(ha_layout::HA_SCRIPT).is_some() && facts.files.content(ha_layout::HA_CONF).is_some() {
        let mut outcome = start_stop::plan_stay_down(view);
        if let StepOutcome::Actions(actions) = &mut outcome {
            // If provisioning never started the HA agent, nothing else demotes the node.
            if !facts.units.get(ha_layout::HA_UNIT).is_active() {
                actions.insert(1, ha_agent::demote_action("step down"));
            }
            if keeps_data {
                actions.push(HostAction::run(
                    "check that the metadata is stored completely",
                    daemon::script_command::<&str>(CHECK_METADATA_SAVED, &[]),
                ));
            }
        }
        return outcome;
    }
    if facts.moosefs.is_running("mfsmaster") {
        return StepOutcome::refused(
            format!("mfsmaster runs on {}, but the takeover is not installed there: mfsctl did not start it", view.node.name),
            "stop it yourself (`mfsmaster stop`), then run this again",
        );
    }
    StepOutcome::Unchanged("the takeover is not installed".to_owned())
}

/// Returns whether mfsmaster runs or the metadata volume is mounted on this node.
fn is_serving(view: &StepView) -> bool {
    view.facts.moosefs.is_running("mfsmaster") || view.facts.mounts.mounted_at(&view.cluster.mount_point).is_some()
}

/// Returns those of `units` that are running or enabled at boot.
fn units_in_use<'a>(view: &StepView, units: &'a [String]) -> Vec<&'a str> {
    let is_in_use = |unit: &&str| {
        let fact = view.facts.units.get(unit);
        fact.exists() && (fact.is_enabled() || !matches!(fact.active.as_str(), "inactive" | "failed"))
    };
    units.iter().map(String::as_str).filter(is_in_use).collect()
}

/// Plans `removal-units`: stops and disables the cluster's units except DRBD's, and ends daemons that run outside their unit.
fn plan_stop_units(view: &StepView) -> StepOutcome {
    let all = layout::managed_units(view.cluster, view.node);
    let mut to_stop = units_in_use(view, &all);
    // DRBD may also serve other resources, so `removal-replication` handles its units.
    to_stop.retain(|unit| !unit.starts_with("drbd"));
    let mut actions = Vec::new();
    if !to_stop.is_empty() {
        let title = format!("stop {}, also at boot", to_stop.join(", "));
        actions.push(HostAction::run(title, daemon::disable_and_stop_command(&to_stop)).with_timeout(daemon::START_STOP_TIMEOUT));
    }
    let strays = DAEMON_UNITS.iter().filter(|(_, unit)| all.iter().any(|name| name == unit));
    actions.extend(strays.filter_map(|(_, unit)| daemon::stop_stray_daemon_action(view, unit)));
    StepOutcome::from_actions(actions, "nothing of the cluster runs or starts at boot")
}

/// Returns whether the cluster's DRBD resource is configured in this node's kernel.
fn is_drbd_resource_up(view: &StepView) -> bool {
    view.facts.drbd.resource(view.cluster).is_some_and(|r| r.connection != DrbdConnectionState::Unconfigured)
}

/// Plans `removal-replication`: unmounts the metadata volume, takes the DRBD resource down and disables it at boot.
fn plan_stop_replication(view: &StepView) -> StepOutcome {
    let (cluster, facts) = (view.cluster, view.facts);
    let mut actions = Vec::new();
    let mount_point = &cluster.mount_point;
    if facts.mounts.mounted_at(mount_point).is_some_and(|m| m.source == cluster.drbd.device) {
        let unmount = HostAction::run(format!("unmount {mount_point}"), ["umount", mount_point]);
        actions.push(unmount.only_if("it is still mounted", ["mountpoint", "-q", mount_point]));
    }
    if is_drbd_resource_up(view) {
        let name = &cluster.drbd.resource;
        actions.push(HostAction::run(format!("end the replication of {name}"), daemon::script_command(DRBD_DOWN_SCRIPT, &[name])));
    }
    let units = [ha_layout::drbd_target_unit(cluster), ha_layout::drbd_instance_unit(cluster), ha_layout::drbd_lvchange_unit(cluster)];
    let used = units_in_use(view, &units);
    if !used.is_empty() {
        actions.push(HostAction::run("do not bring DRBD up at boot", daemon::disable_and_stop_command(&used)));
    }
    // The old-style unit manages every DRBD resource of the machine, so it is disabled but not stopped.
    if facts.units.get(ha_layout::DRBD_UNIT).is_enabled() {
        actions.push(HostAction::run("do not bring DRBD up at boot", ["systemctl", "disable", ha_layout::DRBD_UNIT]));
    }
    StepOutcome::from_actions(actions, "DRBD does not use the metadata volume")
}

/// Returns the nodes whose daemons mfsctl configured for a cluster with a different name, as pairs of node name and cluster name.
pub fn nodes_of_other_clusters(cluster: &Cluster, state: &ClusterState) -> Vec<(String, String)> {
    let files = [moosefs_layout::MASTER_CFG, moosefs_layout::EXPORTS_CFG, moosefs_layout::METALOGGER_CFG, moosefs_layout::CHUNKSERVER_CFG];
    let parse_cluster_name =
        |text: &str| Some(text.lines().next()?.split_once(" of the cluster ")?.1.strip_suffix(", written by mfsctl.")?.to_owned());
    let of_node = |node: &Node| {
        let facts = facts_of(state, &node.name)?;
        let other = files.iter().filter_map(|path| parse_cluster_name(facts.files.content(path)?)).find(|name| *name != cluster.name)?;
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

/// Returns the places that hold the cluster's metadata, chunks and backups, on all nodes that could be surveyed.
pub fn find_data_locations(cluster: &Cluster, state: &ClusterState) -> Vec<ClusterDataLocation> {
    let mut locations = Vec::new();
    for node in &cluster.nodes {
        let Some(facts) = facts_of(state, &node.name) else { continue };
        let mut add = |kind, location: String| locations.push(ClusterDataLocation { node: node.name.clone(), kind, location });
        if let Some(storage) = node.storage.as_ref().filter(|s| facts.blocks.logical_volume(&s.vg, &s.lv).is_some()) {
            add("metadata", storage.lv_path());
        }
        if node.has_role(NodeRole::Metalogger) && facts.moosefs.metalogger.metalogger_file_names().next().is_some() {
            add("copy of the metadata", moosefs_layout::metalogger_dir(node).to_owned());
        }
        for disk in &node.disks {
            let used = facts.moosefs.disks.get(&disk.path).is_some_and(|d| d.used);
            let volume = filesystem::chunk_volume_path(disk);
            let has_files = |volume: &String| facts.blocks.scans.get(volume).is_some_and(|probe| probe.signature_type().is_some());
            match volume.filter(has_files) {
                Some(volume) if filesystem::is_formatted_by_mfsctl(node, disk, facts) => {
                    add("chunks", format!("{volume} (for {})", disk.path))
                }
                Some(volume) if facts.mounts.mounted_at(&disk.path).is_none() => {
                    add("chunks, perhaps,", format!("{volume}, which mfsctl did not format and which is not mounted at {}", disk.path));
                }
                _ if used => add("chunks", disk.path.clone()),
                _ => {}
            }
        }
        for location in files::backup_directories(facts) {
            let adopted = location == ha_layout::ADOPTED_DIR;
            add(if adopted { "configuration from before the adoption" } else { "saved copies of metadata" }, location.to_owned());
        }
    }
    locations
}
