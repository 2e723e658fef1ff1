//! The list of all lab tests, [`GROUPS`].

use crate::chaos::network;
use crate::failover::{
    drill, frozen_agent, group_commit, many_files, memory_commit, paused, rollback, split_brain,
    switchover, three_machines, warm_standby, watchdog,
};
use crate::harness::{KERNEL_ENV_VAR, LabWorld};
use crate::monitoring::{alerts, degraded_states, doctor, doctor_slow, logs_and_metrics, remedies};
use crate::operations::{
    access, chunk_mounts, chunkservers, closed_ports, cluster_commands, copy_jobs, file_commands,
    files, grow, instances, job_commands, local_users, reboot, returning_nodes, scheduled_jobs,
    secrets, start_stop, tenants,
};
use crate::platforms::{
    cgroup_v1, debian_11, lived_in, official_repository, routed_vip, selinux, servers, test_hosts,
    ubuntu_tools,
};
use crate::provisioning::{
    adopt, adopt_drbd, adopt_managers, adopt_plain, bad_environment, cluster_removal, config_trial,
    convert, guides, interrupted, inventory_changes, readme, reference, renamed_nodes,
    source_build,
};
use crate::recovery::{backup, losses, lost_site, only_copy, power_cut, restore, volume};
use crate::runner::group::ScenarioGroup;
use crate::versions::{drbd9, moosefs_4, old_moosefs, released, rolling_upgrade, system_upgrade};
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
const POWER_CUT: &str = inventory!("power-cut");

const START: &[LabScenario] = &[("a_provisioned_cluster_starts", LabWorld::start_cluster)];

/// Creates a group that builds the runbook's pair with its keepalived. It is timed, because that
/// keepalived gives up the virtual IP for good if one run of its check script takes three seconds.
const fn runbook_group(
    name: &'static str,
    sequence: &'static [&'static [LabScenario]],
) -> ScenarioGroup {
    ScenarioGroup::new(name, inventory!("adopt"), sequence).timed()
}

pub const GROUPS: &[ScenarioGroup] = &[
    ScenarioGroup::new("smoke", SEVEN_NODES, &[chaos::SMOKE_SCENARIOS]).timed(),
    // Provisioning
    ScenarioGroup::new("preflight-checks", SMALL, &[bad_environment::SCENARIOS]),
    ScenarioGroup::new("readme", inventory!("readme"), &[readme::SCENARIOS]).variant("bookworm"),
    ScenarioGroup::new(
        "reference-cluster",
        include_str!("../../inventory/lab.yaml"),
        &[reference::SCENARIOS],
    ),
    ScenarioGroup::new("readme-debian-13", inventory!("readme"), &[readme::SCENARIOS])
        .variant("trixie"),
    ScenarioGroup::new(
        "official-repository",
        inventory!("official"),
        &[official_repository::SCENARIOS],
    ),
    ScenarioGroup::new(
        "interrupted-provision",
        SMALL,
        &[interrupted::SCENARIOS, restore::QUICK_BACKUP_SCENARIOS],
    ),
    ScenarioGroup::new("config-trial", SMALL, &[config_trial::SCENARIOS]),
    ScenarioGroup::new("inventory-changes", inventory!("changed"), &[inventory_changes::SCENARIOS]),
    ScenarioGroup::new("closed-ports", SMALL, &[START, closed_ports::SCENARIOS]),
    ScenarioGroup::new("renamed-nodes", SMALL, &[renamed_nodes::SCENARIOS]),
    ScenarioGroup::new("cluster-removal", SMALL, &[cluster_removal::SCENARIOS]).timed(),
    runbook_group(
        "adopt",
        &[adopt::DISCOVERY_SCENARIOS, adopt::VARIANT_SCENARIOS, adopt::SCENARIOS],
    ),
    runbook_group("adopt-in-mount-point", &[adopt::DISCOVERY_SCENARIOS, adopt::SCENARIOS])
        .variant(adopt::METADATA_IN_MOUNT_POINT)
        .in_every_command(),
    runbook_group("adopt-drbd", &[adopt::DISCOVERY_SCENARIOS, adopt_drbd::SCENARIOS]),
    runbook_group("adopt-moosefs-4", &[adopt::DISCOVERY_SCENARIOS, adopt_plain::SCENARIOS])
        .variant(adopt::PLAIN_MOOSEFS_4),
    ScenarioGroup::new(
        "adopt-pacemaker",
        inventory!("adopt-managers"),
        &[adopt_managers::SETUP, adopt_managers::MOVE_SCENARIOS, adopt_managers::SCENARIOS],
    )
    .variant("pacemaker"),
    ScenarioGroup::new(
        "adopt-heartbeat",
        inventory!("adopt-managers"),
        &[adopt_managers::SETUP, adopt_managers::MOVE_SCENARIOS, adopt_managers::SCENARIOS],
    )
    .variant("heartbeat"),
    ScenarioGroup::new(
        "adopt-ucarp-pair",
        inventory!("adopt-managers"),
        &[
            adopt_managers::SETUP,
            adopt_managers::MOVE_SCENARIOS,
            adopt_managers::REFORMAT_FAULT_SCENARIOS,
            adopt_managers::SCENARIOS,
        ],
    )
    .variant("ucarp"),
    ScenarioGroup::new("adopt-source", inventory!("guides"), &[guides::source::SCENARIOS])
        .requires(source_build::SOURCE_BUILD_ENV_VAR),
    // The service does not move, because that would already start the packaged program.
    ScenarioGroup::new(
        "adopt-source-pair",
        inventory!("adopt-managers"),
        &[adopt_managers::SETUP, adopt_managers::SCENARIOS],
    )
    .variant(adopt_managers::SOURCE_VARIANT)
    .requires(source_build::SOURCE_BUILD_ENV_VAR),
    ScenarioGroup::new("adopt-variations", inventory!("guides"), &[guides::variations::SCENARIOS]),
    ScenarioGroup::new(
        "adopt-storage",
        inventory!("guides-storage"),
        &[guides::storage::SCENARIOS],
    )
    .variant("manual"),
    ScenarioGroup::new(
        "adopt-storage-moosefs-4",
        inventory!("guides-storage"),
        &[guides::storage::SCENARIOS],
    )
    .variant("readme"),
    ScenarioGroup::new("guide-readme", inventory!("guides"), &[guides::SCENARIOS])
        .variant("readme"),
    ScenarioGroup::new("guide-manual", inventory!("guides"), &[guides::SCENARIOS])
        .variant("manual"),
    ScenarioGroup::new("guide-debian", inventory!("guides"), &[guides::SCENARIOS])
        .variant("debian"),
    ScenarioGroup::new("guide-formula", inventory!("guides"), &[guides::SCENARIOS])
        .variant("formula"),
    ScenarioGroup::new("guide-keepalived", inventory!("guides"), &[guides::SCENARIOS])
        .variant("keepalived"),
    ScenarioGroup::new("adopt-ucarp", inventory!("guides"), &[guides::SCENARIOS]).variant("ucarp"),
    ScenarioGroup::new("convert", inventory!("convert"), &[convert::SCENARIOS])
        .variant("bookworm")
        .timed(),
    ScenarioGroup::new("convert-moosefs-4", inventory!("convert"), &[convert::SCENARIOS])
        .variant("trixie")
        .timed(),
    ScenarioGroup::new("convert-killed", inventory!("convert"), &[convert::faults::KILL_SCENARIOS]),
    // No master serves while the machines boot, and mfsmount gives up after about two minutes.
    ScenarioGroup::new(
        "convert-power-cuts",
        inventory!("convert"),
        &[convert::faults::POWER_CUT_SCENARIOS],
    )
    .timed(),
    ScenarioGroup::new(
        "convert-new-machines",
        inventory!("convert"),
        &[convert::new_machines::SCENARIOS],
    ),
    ScenarioGroup::new(
        "convert-old-moosefs",
        inventory!("convert"),
        &[convert::faults::OLD_RELEASE_SCENARIOS],
    )
    .variant(old_moosefs::OLD_PACKAGES_VARIANT)
    .requires(old_moosefs::PACKAGES_ENV_VAR),
    // Failover
    ScenarioGroup::new("main-faults", SEVEN_NODES, &[START, chaos::KEY_FAULT_SCENARIOS]).timed(),
    ScenarioGroup::new(
        "network-faults",
        SEVEN_NODES,
        &[START, network::SILENCE_SCENARIOS, network::TIMER_SCENARIOS],
    )
    .timed(),
    ScenarioGroup::new(
        "network-faults-edge-cases",
        SEVEN_NODES,
        &[START, network::EDGE_CASE_SCENARIOS],
    )
    .timed(),
    ScenarioGroup::new(
        "network-faults-drbd9",
        SEVEN_NODES,
        &[START, drbd9::VERSION_CHECK, network::SILENCE_SCENARIOS],
    )
    .requires(KERNEL_ENV_VAR)
    .timed(),
    ScenarioGroup::new(
        "network-faults-three-machines",
        inventory!("three-machines"),
        &[START, network::SILENCE_SCENARIOS],
    )
    .timed(),
    ScenarioGroup::new("switchover", SMALL, &[START, switchover::SCENARIOS]),
    ScenarioGroup::new("split-brain", SMALL, &[split_brain::SCENARIOS]),
    ScenarioGroup::new("ha-commands", SMALL, &[split_brain::COMMAND_SCENARIOS]).in_every_command(),
    ScenarioGroup::new("drill", SMALL, &[START, drill::SCENARIOS]).in_every_command(),
    ScenarioGroup::new("rollback", inventory!("rollback"), &[rollback::SETUP])
        .isolated(rollback::SCENARIOS),
    ScenarioGroup::new("rollback-operator", inventory!("rollback"), &[rollback::SETUP])
        .isolated(rollback::OPERATOR_SCENARIOS),
    ScenarioGroup::new(
        "three-machines",
        inventory!("three-machines"),
        &[three_machines::SCENARIOS],
    ),
    ScenarioGroup::new("paused-failover", inventory!("alerts"), &[paused::SCENARIOS]),
    ScenarioGroup::new("frozen-agent", SMALL, &[START, frozen_agent::SCENARIOS]).timed(),
    ScenarioGroup::new("watchdog", SMALL, &[START, watchdog::SCENARIOS]),
    ScenarioGroup::new("warm-standby", inventory!("chaos"), &[warm_standby::SCENARIOS]).timed(),
    ScenarioGroup::new("group-commit", inventory!("chaos"), &[group_commit::SCENARIOS]).timed(),
    ScenarioGroup::new("memory-commit", inventory!("chaos"), &[memory_commit::SCENARIOS])
        .variant("bookworm")
        .timed(),
    ScenarioGroup::new("memory-faults", inventory!("chaos"), &[memory_commit::SINGLE_FAULT_SETUP])
        .isolated(memory_commit::SINGLE_FAULT_SCENARIOS)
        .variant("bookworm")
        .timed(),
    ScenarioGroup::new(
        "memory-faults-moosefs-4",
        inventory!("chaos"),
        &[memory_commit::SINGLE_FAULT_SETUP],
    )
    .isolated(memory_commit::SINGLE_FAULT_SCENARIOS)
    .variant("trixie")
    .timed(),
    ScenarioGroup::new("many-files", inventory!("chaos"), &[many_files::SCENARIOS]).timed(),
    // Recovery
    ScenarioGroup::new("backup", SMALL, &[backup::SCENARIOS]),
    ScenarioGroup::new("lost-site", inventory!("file-backup"), &[lost_site::SCENARIOS]),
    ScenarioGroup::new("restore-rehearsal", SMALL, &[restore::SETUP, restore::REHEARSAL_SCENARIOS])
        .timed(),
    ScenarioGroup::new("restore", SMALL, &[restore::SETUP]).isolated(restore::SCENARIOS),
    ScenarioGroup::new("restore-from-metalogger", SMALL, &[START, restore::CORE_RESTORE_SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new("client-losses", SMALL, &[START, losses::CLIENT_SCENARIOS]),
    ScenarioGroup::new("master-losses", SMALL, &[START, losses::MASTER_SCENARIOS]),
    ScenarioGroup::new("restore-sources", SMALL, &[restore::SETUP])
        .isolated(restore::sources::SCENARIOS),
    ScenarioGroup::new("restore-damage", SMALL, &[restore::SETUP])
        .isolated(restore::damage::SCENARIOS),
    ScenarioGroup::new("lost-disk", SMALL, &[restore::SETUP])
        .isolated(restore::lost_disk::SCENARIOS),
    ScenarioGroup::new("lost-masters", inventory!("rollback"), &[restore::rebuilt::SCENARIOS]),
    ScenarioGroup::new(
        "rebuild-standby",
        inventory!("rollback"),
        &[restore::one_command::SETUP, restore::one_command::STANDBY_SCENARIOS],
    ),
    ScenarioGroup::new("only-current-copy", SMALL, &[START, only_copy::SCENARIOS]),
    ScenarioGroup::new("pair-commands", SMALL, &[START, restore::one_command::COMMAND_SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new(
        "rebuild-volumes",
        inventory!("rollback"),
        &[restore::one_command::SETUP, restore::one_command::VOLUME_SCENARIOS],
    ),
    ScenarioGroup::new(
        "manual-procedures",
        inventory!("rollback"),
        &[START, restore::manual::SCENARIOS],
    ),
    ScenarioGroup::new("volume-shutdown", SMALL, &[restore::SETUP, volume::SHUTDOWN_SCENARIOS])
        .timed(),
    ScenarioGroup::new("volume-damage", SMALL, &[restore::SETUP]).isolated(volume::SCENARIOS),
    ScenarioGroup::new(
        "chunkserver-power-cut",
        POWER_CUT,
        &[power_cut::SETUP, power_cut::CHUNKSERVER_SCENARIOS],
    )
    .variant("bookworm"),
    ScenarioGroup::new(
        "chunkserver-power-cut-moosefs-4",
        POWER_CUT,
        &[power_cut::SETUP, power_cut::CHUNKSERVER_SCENARIOS],
    )
    .variant("trixie"),
    ScenarioGroup::new("site-power-cut", POWER_CUT, &[power_cut::SETUP, power_cut::SITE_SCENARIOS])
        .variant("bookworm"),
    ScenarioGroup::new(
        "site-power-cut-moosefs-4",
        POWER_CUT,
        &[power_cut::SETUP, power_cut::SITE_SCENARIOS],
    )
    .variant("trixie"),
    ScenarioGroup::new(
        "power-cut-damage",
        POWER_CUT,
        &[power_cut::SETUP, power_cut::damage::SCENARIOS],
    )
    .variant("bookworm"),
    ScenarioGroup::new(
        "power-cut-damage-moosefs-4",
        POWER_CUT,
        &[power_cut::SETUP, power_cut::damage::SCENARIOS],
    )
    .variant("trixie"),
    // Operations
    ScenarioGroup::new("cluster-commands", SEVEN_NODES, &[START, cluster_commands::SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new("returning-nodes", inventory!("returned"), &[returning_nodes::SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new("tenants", inventory!("tenants"), &[tenants::SCENARIOS]),
    ScenarioGroup::new("access", SMALL, &[START, access::SCENARIOS, local_users::SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new("client-commands", SMALL, &[START, tenants::COMMAND_SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new("file-commands", SMALL, &[START, file_commands::SCENARIOS])
        .in_every_command(),
    ScenarioGroup::new(
        "job-commands",
        SMALL,
        &[START, job_commands::SETUP, job_commands::PAUSE_SCENARIOS],
    )
    .in_every_command(),
    ScenarioGroup::new(
        "job-settings",
        SMALL,
        &[START, job_commands::SETUP, job_commands::SETTINGS_SCENARIOS],
    ),
    ScenarioGroup::new("stop-cluster", SEVEN_NODES, &[START, start_stop::CLUSTER_SCENARIOS]),
    ScenarioGroup::new("stop-nodes", SEVEN_NODES, &[START, start_stop::NODE_SCENARIOS]),
    ScenarioGroup::new("rolling-reboot", inventory!("three-machines"), &[START, reboot::SCENARIOS]),
    ScenarioGroup::new("grow-volume", inventory!("scale"), &[grow::SCENARIOS]),
    ScenarioGroup::new("add-remove-chunkservers", inventory!("scale"), &[chunkservers::SCENARIOS]),
    ScenarioGroup::new("chunk-mounts", SMALL, &[START, chunk_mounts::SCENARIOS]),
    ScenarioGroup::new("trash-and-labels", SMALL, &[files::SCENARIOS]),
    ScenarioGroup::new("trash-and-labels-moosefs-4", inventory!("files-four"), &[files::SCENARIOS])
        .variant("trixie"),
    ScenarioGroup::new("secret-rotation", inventory!("secrets"), &[secrets::SCENARIOS]).timed(),
    ScenarioGroup::new("scheduled-jobs", inventory!("jobs"), &[scheduled_jobs::SCENARIOS]).timed(),
    ScenarioGroup::new(
        "copy-interruptions",
        SMALL,
        &[START, copy_jobs::SETUP, copy_jobs::INTERRUPTION_SCENARIOS],
    ),
    ScenarioGroup::new(
        "copy-failures",
        SMALL,
        &[START, copy_jobs::SETUP, copy_jobs::FAILURE_SCENARIOS],
    ),
    // Monitoring
    ScenarioGroup::new("alerts", inventory!("alerts"), &[alerts::SCENARIOS]),
    ScenarioGroup::new("doctor", inventory!("doctor"), &[doctor::SCENARIOS]),
    ScenarioGroup::new("remedies", inventory!("doctor"), &[START, remedies::SCENARIOS]),
    ScenarioGroup::new("degraded-states", inventory!("seeing"), &[degraded_states::SCENARIOS]),
    ScenarioGroup::new("logs-and-metrics", inventory!("seeing"), &[logs_and_metrics::SCENARIOS]),
    ScenarioGroup::new("doctor-slow", inventory!("slow"), &[doctor_slow::SCENARIOS]).timed(),
    // Versions
    ScenarioGroup::new("instances", inventory!("instances"), &[START, instances::SCENARIOS]),
    ScenarioGroup::new(
        "instance-changes",
        inventory!("instances"),
        &[START, instances::CHANGE_SCENARIOS],
    ),
    ScenarioGroup::new("rolling-upgrade", inventory!("upgrade"), &[rolling_upgrade::SCENARIOS]),
    ScenarioGroup::new(
        "upgrade-chunk-counts",
        inventory!("upgrade"),
        &[START, rolling_upgrade::CHUNK_COUNT_SCENARIOS],
    ),
    ScenarioGroup::new("upgrade-from-4ddd1b8", SMALL, &[released::SCENARIOS])
        .variant("4ddd1b8")
        .timed(),
    ScenarioGroup::new("upgrade-from-83ec65d4", SMALL, &[released::SCENARIOS])
        .variant("83ec65d4")
        .timed(),
    ScenarioGroup::new("upgrade-from-04b1f27b", SMALL, &[released::SCENARIOS])
        .variant("04b1f27b")
        .timed(),
    ScenarioGroup::new("upgrade-from-9266a11f", SMALL, &[released::SCENARIOS])
        .variant("9266a11f")
        .timed(),
    ScenarioGroup::new("upgrade-from-4152c970", SMALL, &[released::SCENARIOS])
        .variant("4152c970")
        .timed(),
    ScenarioGroup::new(
        "upgrade-from-b4481836",
        inventory!("released"),
        &[released::durable_writes::SCENARIOS],
    )
    .variant("b4481836")
    .timed(),
    ScenarioGroup::new("firewalls", SMALL, &[released::firewalls::SCENARIOS])
        .variant("b4481836")
        .requires(KERNEL_ENV_VAR),
    ScenarioGroup::new("memory-commit-from-4152c970", SMALL, &[released::MEMORY_COMMIT_SCENARIOS])
        .variant("4152c970")
        .timed(),
    ScenarioGroup::new("upgrade-with-jobs", SMALL, &[released::running_services::SCENARIOS])
        .variant("9266a11f")
        .timed(),
    ScenarioGroup::new(
        "moosefs-4",
        inventory!("four"),
        &[moosefs_4::PROVISION_SCENARIOS, restore::CORE_RESTORE_SCENARIOS, moosefs_4::SCENARIOS],
    )
    .variant("trixie"),
    ScenarioGroup::new(
        "debian-testing",
        inventory!("four"),
        &[moosefs_4::PROVISION_SCENARIOS, moosefs_4::SCENARIOS],
    )
    .variant("forky"),
    ScenarioGroup::new("moosefs-3-to-4", inventory!("four"), &[moosefs_4::UPGRADE_SCENARIOS]),
    ScenarioGroup::new("debian-12-to-13", inventory!("servers"), &[system_upgrade::SCENARIOS]),
    ScenarioGroup::new(
        "old-moosefs",
        inventory!("old"),
        &[old_moosefs::SCENARIOS, restore::CORE_RESTORE_SCENARIOS, old_moosefs::UPGRADE_SCENARIOS],
    )
    .requires(old_moosefs::PACKAGES_ENV_VAR),
    ScenarioGroup::new("drbd9", SEVEN_NODES, &[drbd9::SCENARIOS]).requires(KERNEL_ENV_VAR).timed(),
    ScenarioGroup::new("drbd9-rollback", inventory!("rollback"), &[rollback::SETUP])
        .isolated(rollback::OPERATOR_SCENARIOS)
        .requires(KERNEL_ENV_VAR),
    // Platforms
    ScenarioGroup::new("lived-in-servers", inventory!("lived-in"), &[lived_in::SCENARIOS]),
    ScenarioGroup::new(
        "test-hosts",
        inventory!("bare-servers"),
        &[test_hosts::SETUP, test_hosts::REFUSAL_SCENARIOS, test_hosts::THREE_MACHINE_SCENARIOS],
    )
    .variant("bookworm")
    .timed(),
    ScenarioGroup::new(
        "test-hosts-with-client",
        inventory!("bare-servers"),
        &[test_hosts::SETUP, test_hosts::FOUR_MACHINE_SCENARIOS],
    )
    .variant("trixie")
    .timed(),
    ScenarioGroup::new("selinux", inventory!("servers"), &[selinux::SCENARIOS]),
    ScenarioGroup::new("bonds-and-updates", inventory!("servers"), &[servers::SCENARIOS]),
    ScenarioGroup::new("routed-vip", inventory!("servers"), &[routed_vip::SCENARIOS]),
    ScenarioGroup::new("debian-11", inventory!("servers"), &[debian_11::SCENARIOS]),
    ScenarioGroup::new("cgroup-v1", inventory!("servers"), &[cgroup_v1::SCENARIOS]),
    ScenarioGroup::new(
        "ubuntu-tools",
        inventory!("servers"),
        &[ubuntu_tools::SETUP, ubuntu_tools::SCENARIOS],
    )
    .variant("forky"),
    runbook_group(
        "ubuntu-tools-adopt",
        &[ubuntu_tools::SETUP, adopt::DISCOVERY_SCENARIOS, adopt::SCENARIOS],
    )
    .variant("trixie"),
];
