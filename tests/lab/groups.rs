//! The list of all lab tests, [`GROUPS`].

use crate::failover::{
    drill, frozen_agent, group_commit, many_files, paused, rollback, split_brain, switchover, three_machines, warm_standby,
};
use crate::harness::{KERNEL_ENV_VAR, LabWorld};
use crate::monitoring::{alerts, degraded_states, doctor, doctor_slow, logs_and_metrics, remedies};
use crate::operations::{
    chunk_mounts, chunkservers, cluster_commands, file_commands, files, grow, reboot, returning_nodes, scheduled_jobs, secrets, start_stop,
    tenants,
};
use crate::platforms::{lived_in, routed_vip, selinux, servers};
use crate::provisioning::{
    adopt, bad_environment, cluster_removal, config_trial, interrupted, inventory_changes, readme, reference, renamed_nodes,
};
use crate::recovery::{backup, restore, volume};
use crate::runner::group::Group;
use crate::versions::{drbd9, moosefs_4, old_moosefs, released, rolling_upgrade};
use crate::{LabScenario, chaos};

/// Expands to the text of an inventory in `inventories/`.
macro_rules! inventory {
    ($name:literal) => {
        include_str!(concat!("inventories/", $name, ".yaml"))
    };
}

// Groups with the same inventory share one saved cluster.
const SMALL: &str = inventory!("small");
const SEVEN_NODES: &str = inventory!("seven-nodes");

const START: &[LabScenario] = &[("a_provisioned_cluster_starts", LabWorld::start_cluster)];

pub const GROUPS: &[Group] = &[
    Group::new("smoke", SEVEN_NODES, &[chaos::SMOKE_SCENARIOS]).timed(),
    // Provisioning
    Group::new("preflight-checks", SMALL, &[bad_environment::SCENARIOS]),
    Group::new("readme", inventory!("readme"), &[readme::SCENARIOS]).variant("bookworm"),
    Group::new("reference-cluster", include_str!("../../inventory/lab.yaml"), &[reference::SCENARIOS]),
    Group::new("readme-debian-13", inventory!("readme"), &[readme::SCENARIOS]).variant("trixie"),
    Group::new("interrupted-provision", SMALL, &[interrupted::SCENARIOS, restore::QUICK_BACKUP_SCENARIOS]),
    Group::new("config-trial", SMALL, &[config_trial::SCENARIOS]),
    Group::new("inventory-changes", inventory!("changed"), &[inventory_changes::SCENARIOS]),
    Group::new("renamed-nodes", SMALL, &[renamed_nodes::SCENARIOS]),
    Group::new("cluster-removal", SMALL, &[cluster_removal::SCENARIOS]).timed(),
    Group::new("adopt", inventory!("adopt"), &[adopt::DISCOVERY_SCENARIOS, adopt::VARIANT_SCENARIOS, adopt::SCENARIOS]).timed(),
    Group::new("adopt-in-mount-point", inventory!("adopt"), &[adopt::DISCOVERY_SCENARIOS, adopt::SCENARIOS])
        .variant(adopt::METADATA_IN_MOUNT_POINT)
        .timed()
        .in_every_command(),
    // Failover
    Group::new("main-faults", SEVEN_NODES, &[START, chaos::KEY_FAULT_SCENARIOS]).timed(),
    Group::new("switchover", SMALL, &[START, switchover::SCENARIOS]),
    Group::new("split-brain", SMALL, &[split_brain::SCENARIOS]).in_every_command(),
    Group::new("drill", SMALL, &[START, drill::SCENARIOS]).in_every_command(),
    Group::new("rollback", inventory!("rollback"), &[rollback::SETUP]).isolated(rollback::SCENARIOS),
    Group::new("rollback-operator", inventory!("rollback"), &[rollback::SETUP]).isolated(rollback::OPERATOR_SCENARIOS),
    Group::new("three-machines", inventory!("three-machines"), &[three_machines::SCENARIOS]),
    Group::new("paused-failover", inventory!("alerts"), &[paused::SCENARIOS]),
    Group::new("frozen-agent", SMALL, &[START, frozen_agent::SCENARIOS]).timed(),
    Group::new("warm-standby", inventory!("chaos"), &[warm_standby::SCENARIOS]).timed(),
    Group::new("group-commit", inventory!("chaos"), &[group_commit::SCENARIOS]).timed(),
    Group::new("many-files", inventory!("chaos"), &[many_files::SCENARIOS]).timed(),
    // Recovery
    Group::new("backup", SMALL, &[backup::SCENARIOS]),
    Group::new("restore-rehearsal", SMALL, &[restore::SETUP, restore::REHEARSAL_SCENARIOS]).timed(),
    Group::new("restore", SMALL, &[restore::SETUP]).isolated(restore::SCENARIOS),
    Group::new("restore-from-metalogger", SMALL, &[START, restore::CORE_RESTORE_SCENARIOS]).in_every_command(),
    Group::new("restore-sources", SMALL, &[restore::SETUP]).isolated(restore::sources::SCENARIOS),
    Group::new("restore-damage", SMALL, &[restore::SETUP]).isolated(restore::damage::SCENARIOS),
    Group::new("lost-disk", SMALL, &[restore::SETUP]).isolated(restore::lost_disk::SCENARIOS),
    Group::new("lost-masters", inventory!("rollback"), &[restore::rebuilt::SCENARIOS]),
    Group::new("volume-shutdown", SMALL, &[restore::SETUP, volume::SHUTDOWN_SCENARIOS]).timed(),
    Group::new("volume-damage", SMALL, &[restore::SETUP]).isolated(volume::SCENARIOS),
    // Operations
    Group::new("cluster-commands", SEVEN_NODES, &[START, cluster_commands::SCENARIOS]).in_every_command(),
    Group::new("returning-nodes", inventory!("returned"), &[returning_nodes::SCENARIOS]).in_every_command(),
    Group::new("tenants", inventory!("tenants"), &[tenants::SCENARIOS]).in_every_command(),
    Group::new("file-commands", SMALL, &[START, file_commands::SCENARIOS]).in_every_command(),
    Group::new("stop-cluster", SEVEN_NODES, &[START, start_stop::CLUSTER_SCENARIOS]),
    Group::new("stop-nodes", SEVEN_NODES, &[START, start_stop::NODE_SCENARIOS]),
    Group::new("rolling-reboot", inventory!("three-machines"), &[START, reboot::SCENARIOS]),
    Group::new("grow-volume", inventory!("scale"), &[grow::SCENARIOS]),
    Group::new("add-remove-chunkservers", inventory!("scale"), &[chunkservers::SCENARIOS]),
    Group::new("chunk-mounts", SMALL, &[START, chunk_mounts::SCENARIOS]),
    Group::new("trash-and-labels", SMALL, &[files::SCENARIOS]),
    Group::new("trash-and-labels-moosefs-4", inventory!("files-four"), &[files::SCENARIOS]).variant("trixie"),
    Group::new("secret-rotation", inventory!("secrets"), &[secrets::SCENARIOS]).timed(),
    Group::new("scheduled-jobs", inventory!("jobs"), &[scheduled_jobs::SCENARIOS]).timed(),
    // Monitoring
    Group::new("alerts", inventory!("alerts"), &[alerts::SCENARIOS]),
    Group::new("doctor", inventory!("doctor"), &[doctor::SCENARIOS]),
    Group::new("remedies", inventory!("doctor"), &[START, remedies::SCENARIOS]),
    Group::new("degraded-states", inventory!("seeing"), &[degraded_states::SCENARIOS]),
    Group::new("logs-and-metrics", inventory!("seeing"), &[logs_and_metrics::SCENARIOS]),
    Group::new("doctor-slow", inventory!("slow"), &[doctor_slow::SCENARIOS]).timed(),
    // Versions
    Group::new("rolling-upgrade", inventory!("upgrade"), &[rolling_upgrade::SCENARIOS]),
    Group::new("upgrade-from-4ddd1b8", SMALL, &[released::SCENARIOS]).variant("4ddd1b8").timed(),
    Group::new("upgrade-from-83ec65d4", SMALL, &[released::SCENARIOS]).variant("83ec65d4").timed(),
    Group::new("upgrade-from-04b1f27b", SMALL, &[released::SCENARIOS]).variant("04b1f27b").timed(),
    Group::new("upgrade-from-9266a11f", SMALL, &[released::SCENARIOS]).variant("9266a11f").timed(),
    Group::new("moosefs-4", inventory!("four"), &[moosefs_4::PROVISION_SCENARIOS, restore::CORE_RESTORE_SCENARIOS, moosefs_4::SCENARIOS])
        .variant("trixie"),
    Group::new("debian-testing", inventory!("four"), &[moosefs_4::PROVISION_SCENARIOS, moosefs_4::SCENARIOS]).variant("forky"),
    Group::new("moosefs-3-to-4", inventory!("four"), &[moosefs_4::UPGRADE_SCENARIOS]),
    Group::new(
        "old-moosefs",
        inventory!("old"),
        &[old_moosefs::SCENARIOS, restore::CORE_RESTORE_SCENARIOS, old_moosefs::UPGRADE_SCENARIOS],
    )
    .requires(old_moosefs::PACKAGES_ENV_VAR),
    Group::new("drbd9", SEVEN_NODES, &[drbd9::SCENARIOS]).requires(KERNEL_ENV_VAR).timed(),
    Group::new("drbd9-rollback", inventory!("rollback"), &[rollback::SETUP])
        .isolated(rollback::OPERATOR_SCENARIOS)
        .requires(KERNEL_ENV_VAR),
    // Platforms
    Group::new("lived-in-servers", inventory!("lived-in"), &[lived_in::SCENARIOS]),
    Group::new("selinux", inventory!("servers"), &[selinux::SCENARIOS]),
    Group::new("bonds-and-updates", inventory!("servers"), &[servers::SCENARIOS]),
    Group::new("routed-vip", inventory!("servers"), &[routed_vip::SCENARIOS]),
];
