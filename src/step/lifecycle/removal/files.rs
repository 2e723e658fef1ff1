//! Removes mfsctl's own files from a node: configuration, scripts, units, repositories and state.
//! The entry point is [`plan_remove_files`].

use std::time::Duration;

use node_files::operations;

use super::shared_config::SHARED_FILES;
use super::should_delete_data;
use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::layout::{
    self, INVENTORY_COPY, PENDING_DIR, SIGNATURE, alerts, high_availability as ha_layout,
    maintenance, scheduler, storage,
};
use crate::inventory::model::{Cluster, MooseFsSource};
use crate::inventory::pgp;
use crate::plural::format_count;
use crate::step::moosefs::chunk_mounts;
use crate::step::moosefs::chunkserver::unit_loads_library;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepOutcome, StepView};

/// What mfsctl stores on nodes in addition to the managed files that steps write.
const STATE_PATHS: [&str; 16] = [
    moosefs_layout::TENANTS_STAMP,
    moosefs_layout::ADMIN_DIR,
    INVENTORY_COPY,
    storage::FORMATTING_DIR,
    maintenance::DIR,
    operations::LOG_DIR,
    operations::BEFORE_REBOOT_LOG,
    operations::AFTER_REBOOT_LOG,
    ha_layout::HA_RUN_DIR,
    alerts::RUN_DIR,
    alerts::VAR_DIR,
    scheduler::RUN_DIR,
    scheduler::VAR_DIR,
    ha_layout::WITNESS_DIR,
    moosefs_layout::MOUNTS_DIR,
    ha_layout::OLD_HEALTH_SCRIPT,
];

/// Removes files. The arguments form four groups, separated by `--`:
///
/// The first group is replaced with the versions from before mfsctl if those were saved, and is
/// deleted otherwise. The second only loses its backup copies. The third is deleted recursively.
/// The fourth holds directories that are deleted if they are empty.
///
/// The state that shows that something is left is deleted last, so that the next run repeats
/// everything after an interruption.
pub const REMOVE_FILES_SCRIPT: &str = concat!(
    include_str!("../../../../playbooks/files/replace.sh"),
    include_str!("files/remove.sh")
)
.trim_ascii_end();

/// Plans `removal-files`: removes mfsctl's files, state and RPM keys, and restores the files that
/// mfsctl had replaced.
pub fn plan_remove_files(view: &StepView) -> StepOutcome {
    let cluster = view.cluster;
    let facts = view.facts;
    let mut all: Vec<String> = layout::managed_files(cluster, view.node)
        .into_iter()
        .filter(|path| !SHARED_FILES.contains(&path.as_str()))
        .collect();
    let keeps_moosefs = view.options.keeps_moosefs;
    if keeps_moosefs {
        let own_files = files_beyond_moosefs(view);
        all.retain(|path| own_files.contains(path));
    }
    if !should_delete_data(view) && chunk_mounts::has_unmanaged_mount(view) {
        all.retain(|path| path != moosefs_layout::CHUNK_MOUNTS);
    }

    let is_file = |path: &str| facts.files.content(path).is_some();
    let signed = |path: &&String| {
        *path != storage::YUM_BASE
            && facts.files.content(path).is_some_and(|text| text.contains(SIGNATURE))
    };
    let signed: Vec<&String> = all.iter().filter(signed).collect();
    let named: Vec<&String> = all
        .iter()
        .filter(|p| {
            is_file(p) && !signed.contains(p) && is_unsigned_managed_file(cluster, facts, p)
        })
        .collect();

    let has_state = matches!(facts.files.get(PENDING_DIR), Some(FileFact::Directory(_)))
        || facts.ha_agent.planned_stop.is_some();
    let data: Vec<&str> =
        if should_delete_data(view) { backup_directories(facts) } else { Vec::new() };
    if signed.is_empty() && named.is_empty() && !has_state && data.is_empty() {
        return StepOutcome::Unchanged("no mfsctl files remain".to_owned());
    }

    let mut arguments: Vec<&str> = signed.iter().map(|p| p.as_str()).collect();
    arguments.push("--");
    arguments.extend(all.iter().map(String::as_str).chain(SHARED_FILES));
    arguments.push("--");

    // DRBD's own record of its backing device.
    let backing = format!("/var/lib/drbd/drbd-minor-{}.lkbd", cluster.drbd.minor());
    let state =
        STATE_PATHS.into_iter().filter(|path| !(keeps_moosefs && path.starts_with("/etc/mfs/")));
    arguments.extend(
        named.iter().map(|p| p.as_str()).chain(state).chain([backing.as_str()]).chain(data),
    );
    arguments.push(if keeps_node_program(view) {
        ha_layout::GROUP_COMMIT_LIBRARY
    } else {
        ha_layout::PROGRAM_DIR
    });
    arguments.push("--");

    let parents: Vec<&str> = signed
        .iter()
        .filter_map(|p| p.rsplit_once('/'))
        .map(|(dir, _)| dir)
        .filter(|dir| is_created_by_mfsctl(dir))
        .collect();
    arguments.extend(parents);
    if !keeps_moosefs {
        arguments
            .extend(view.node.disks.iter().filter(|d| d.device.is_some()).map(|d| d.path.as_str()));
        arguments.extend(view.node.mounts.iter().map(|m| m.path.as_str()));
    }
    arguments.extend(view.node.storage.as_ref().map(|_| cluster.mount_point.as_str()));

    let count = signed.len() + named.len();
    let mut actions: Vec<HostAction> =
        if keeps_moosefs { Vec::new() } else { rpm_key_removal_actions(facts) };
    let title = match count {
        0 => "remove the state files of mfsctl".to_owned(),
        _ => format!(
            "remove {} that mfsctl created, and its state files",
            format_count(count, "file")
        ),
    };
    actions.push(
        HostAction::run(title, script_command(REMOVE_FILES_SCRIPT, &arguments))
            .with_timeout(Duration::from_secs(300)),
    );
    StepOutcome::Actions(actions)
}

/// Returns whether a chunkserver that stays needs the node program for its next start.
fn keeps_node_program(view: &StepView) -> bool {
    view.options.keeps_moosefs
        && view.node.chunkservers().any(|server| unit_loads_library(view.facts, server))
}

/// Returns the node's managed files that MooseFS itself does not need: those of failover, alerts,
/// scheduled jobs and maintenance.
fn files_beyond_moosefs(view: &StepView) -> Vec<String> {
    let others = [
        maintenance::SCRIPT,
        maintenance::SERVICE_UNIT_FILE,
        maintenance::TIMER_UNIT_FILE,
        storage::NEEDRESTART_CONF,
        storage::UNATTENDED_UPGRADES_CONF,
        ha_layout::SELINUX_MODULE,
    ];

    let mut files = ha_layout::high_availability_files(view.cluster, view.node);
    files
        .extend(others.into_iter().chain(alerts::FILES).chain(scheduler::FILES).map(str::to_owned));
    files
}

/// Returns whether mfsctl creates the directory `dir` for its own files.
fn is_created_by_mfsctl(dir: &str) -> bool {
    (dir.starts_with("/etc/systemd/system/") && dir.ends_with(".d"))
        || dir.starts_with("/etc/mfs/")
        || dir == "/usr/libexec/keepalived"
}

/// Returns whether a file without mfsctl's signature comment, such as a list, a key or a stamp,
/// nevertheless belongs to mfsctl.
fn is_unsigned_managed_file(cluster: &Cluster, facts: &HostFacts, path: &str) -> bool {
    let repositories = &cluster.repositories;
    match path {
        ha_layout::DRBD_MODULES_LOAD => {
            matches!(
                facts.files.content(path),
                Some("drbd\n" | "drbd\nxfs\n" | "drbd\ndrbd_transport_tcp\nxfs\n")
            )
        }
        alerts::CA => true,
        // This belongs to the system, which has no packages at all without it.
        storage::YUM_BASE => false,
        storage::YUM_OFFICIAL => repositories.moosefs == MooseFsSource::Official,
        storage::YUM_KEY => repositories.moosefs != MooseFsSource::Distribution,
        // Without a mirror the key belongs to the package elrepo-release, except on Enterprise
        // Linux 10.
        storage::ELREPO_KEY => {
            repositories.elrepo_mirror.is_some() || facts.system.os.major() >= 10
        }
        _ => path.contains("mfsctl"),
    }
}

/// Returns the actions that remove the imported repository keys from rpm. rpm treats each key as a
/// package, and a key that two repositories share is removed once.
fn rpm_key_removal_actions(facts: &HostFacts) -> Vec<HostAction> {
    let texts = [storage::YUM_KEY, storage::ELREPO_KEY]
        .map(|path| facts.files.content(path).unwrap_or_default());
    let imported = facts
        .packages
        .rpm_keys
        .iter()
        .filter(|key| texts.iter().any(|text| pgp::matches_rpm_key_name(text, key)));
    let remove = |key: &String| {
        HostAction::run(
            format!("remove {key} from rpm"),
            ["rpm", "-e", "--allmatches", &format!("gpg-pubkey-{key}")],
        )
    };
    imported.map(remove).collect()
}

/// Returns the existing directories that hold data outside the volumes: saved copies of metadata,
/// and the configuration from before an adoption.
pub fn backup_directories(facts: &HostFacts) -> Vec<&'static str> {
    let directory =
        |path: &&'static str| matches!(facts.files.get(path), Some(FileFact::Directory(_)));
    [moosefs_layout::RESTORE_DIR, ha_layout::ADOPTED_DIR]
        .into_iter()
        .chain(ha_layout::HA_QUARANTINE_DIRS)
        .filter(directory)
        .collect()
}
