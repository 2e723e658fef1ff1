//! Finds the current risks of an unmanaged (hand-built) cluster, and what blocks its adoption. The
//! entry point is [`assess_unmanaged_cluster`].

pub mod baseline;
pub mod differences;
mod master_lists;
mod other_software;
mod shared_address;
pub mod source_builds;

use std::net::Ipv4Addr;

use super::adoption::{
    check_daemons_packaged, check_drbd_in_sync, check_keepalived_only_holds_vip,
    check_same_versions, check_units_not_masked, check_volume_is_xfs,
};
use crate::fact::adoption::{CONVERTED_FILE_SYSTEMS, FailoverManager};
use crate::fact::file::FileFact;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::draft::InventoryDraft;
use crate::fact::unmanaged::manager::{running_manager, ucarp_addresses};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::roles::{
    self, find_vrrp_instance, keepalived_config_path, keepalived_config_text,
};
use crate::inventory::layout::high_availability::KEEPALIVED_CONF;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::layout::{moosefs as moosefs_layout, relative_path};
use crate::inventory::model::NodeRole;
use crate::step::StepRefusal;

/// Adds a remark for each risk of the unmanaged cluster and for each problem that blocks its
/// adoption.
pub fn assess_unmanaged_cluster(
    draft: &InventoryDraft,
    machines: &[UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    let masters: Vec<&UnmanagedMachine> =
        machines.iter().filter(|m| has_role(draft, m, NodeRole::Master)).collect();
    let manager = masters.iter().find_map(|machine| running_manager(machine));
    check_vip_on_active_master(draft.vip.0, &masters, manager, remarks);
    master_lists::check_master_lists(draft, machines, remarks);
    source_builds::note_source_builds(draft, machines, remarks);
    for machine in &masters {
        // Beside another manager, keepalived's file is an unused sample.
        let keepalived =
            if manager.is_none() { keepalived_config_text(machine) } else { String::new() };
        let blockers = [
            check_volume_is_xfs(&machine.mounts, &draft.mount_point),
            check_keepalived_only_holds_vip(&keepalived, draft.vip.0),
        ];
        blockers.into_iter().flatten().for_each(|refusal| {
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, refusal.found, refusal.fix)
        });
    }

    let minor: u32 = draft
        .resource
        .device
        .as_deref()
        .and_then(|device| device.strip_prefix("/dev/drbd")?.parse().ok())
        .unwrap_or_default();
    for machine in masters.iter().filter(|m| m.daemon("mfsmaster").is_some()) {
        if let Some(refusal) =
            machine.drbd.resource(&draft.resource.name, minor).and_then(check_drbd_in_sync)
        {
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, refusal.found, refusal.fix);
        }
    }

    let packages_of = |machine| source_builds::expected_packages(machine, &masters);
    if let [first, second] = masters.as_slice()
        && let Some(refusal) =
            check_same_versions(&packages_of(first), &packages_of(second), manager)
    {
        remarks.add_for_cluster(RemarkSeverity::Blocker, refusal.found, refusal.fix);
    }
    for machine in machines {
        let Some(draft_node) =
            draft.nodes.iter().find(|draft_node| machine.network.has_address(draft_node.address))
        else {
            continue;
        };
        let blockers = [
            check_daemons_packaged(&draft_node.roles, &packages_of(machine)),
            check_units_not_masked(&draft_node.roles, &machine.units),
        ];
        blockers.into_iter().flatten().for_each(|refusal| {
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, refusal.found, refusal.fix)
        });
    }

    machines
        .iter()
        .filter(|m| !has_role(draft, m, NodeRole::Master))
        .for_each(|machine| check_no_third_vrrp_member(draft.vip.0, machine, remarks));
    check_daemon_startup(machines, remarks);
    machines
        .iter()
        .for_each(|machine| other_software::check_other_software(draft, machine, remarks));

    let device = draft.resource.device.as_deref().unwrap_or_default();
    for machine in &masters {
        find_boot_and_cron_conflicts(machine, device, &draft.mount_point).into_iter().for_each(
            |refusal| {
                remarks.add_for_machine(
                    RemarkSeverity::Blocker,
                    machine,
                    refusal.found,
                    refusal.fix,
                )
            },
        );
    }

    if manager.is_none() {
        check_failover_scripts(draft, &masters, remarks);
    }
    check_fencing(&masters, remarks);
    note_reformat(draft, &masters, remarks);
    check_metalogger_and_exports(draft, machines, remarks);
    check_readable_secrets(machines, remarks);
    for machine in machines.iter().filter(|m| has_role(draft, m, NodeRole::Chunkserver)) {
        check_chunks_on_system_disk(draft, machine, remarks);
    }
}

/// Works like [`assess_unmanaged_cluster`], for a cluster with the single master `old`.
pub fn assess_single_master_cluster(
    draft: &InventoryDraft,
    machines: &[UnmanagedMachine],
    old: &UnmanagedMachine,
    remarks: &mut AdoptionRemarks,
) {
    let masters = Vec::from_iter(machines.iter().filter(|m| has_role(draft, m, NodeRole::Master)));
    shared_address::check_shared_addresses(machines, old, &masters, remarks);
    master_lists::check_master_lists(draft, machines, remarks);
    source_builds::note_source_builds(draft, machines, remarks);

    let device = draft.resource.device.as_deref().unwrap_or_default();
    for machine in machines {
        // The conversion installs the packages of the new roles.
        let current_roles = roles::detect_roles(machine, false);
        let packages = source_builds::expected_packages(machine, &[]);
        let mut blockers = Vec::from_iter(check_daemons_packaged(&current_roles, &packages));
        blockers.extend(check_units_not_masked(&current_roles, &machine.units));
        if std::ptr::eq(machine, old) || has_role(draft, machine, NodeRole::Master) {
            blockers.extend(find_boot_and_cron_conflicts(machine, device, &draft.mount_point));
        }
        for refusal in blockers {
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, refusal.found, refusal.fix);
        }

        other_software::check_other_software(draft, machine, remarks);
        if current_roles.contains(&NodeRole::Chunkserver) {
            check_chunks_on_system_disk(draft, machine, remarks);
        }
    }
}

/// Returns whether the draft inventory gives this machine the role.
fn has_role(draft: &InventoryDraft, machine: &UnmanagedMachine, role: NodeRole) -> bool {
    let has_address = |address: Ipv4Addr| machine.network.has_address(address);
    draft
        .nodes
        .iter()
        .any(|draft_node| draft_node.roles.contains(&role) && has_address(draft_node.address))
}

/// Adds a blocker unless only the machine that runs mfsmaster holds the virtual IP. Clients reach
/// the master only at that address.
fn check_vip_on_active_master(
    vip: Ipv4Addr,
    masters: &[&UnmanagedMachine],
    manager: Option<FailoverManager>,
    remarks: &mut AdoptionRemarks,
) {
    let Some(serving) = masters.iter().find(|m| m.daemon("mfsmaster").is_some()) else { return };
    let holders: Vec<&str> =
        masters.iter().filter(|m| m.network.has_address(vip)).map(|m| m.name()).collect();
    if holders == [serving.name()] {
        return;
    }

    let (message, fix) = match holders.as_slice() {
        [] => (
            format!("no master has the virtual IP {vip}"),
            format!("start keepalived on {}, and wait until it has the virtual IP", serving.name()),
        ),
        [other] => (
            format!("{other} has the virtual IP {vip}, but mfsmaster runs on {}", serving.name()),
            format!(
                "stop keepalived on {other}, and wait until {} has the virtual IP",
                serving.name()
            ),
        ),
        both => (
            format!("{} both have the virtual IP {vip}", both.join(" and ")),
            "stop keepalived on the master without mfsmaster".to_owned(),
        ),
    };
    let fix = manager
        .map_or(fix, |manager| format!("make {manager} move it to {} alone", serving.name()));
    remarks.add_for_cluster(RemarkSeverity::Blocker, message, fix);
}

/// Adds a blocker if keepalived or UCARP is configured with the virtual IP on a machine that is not
/// one of the two masters.
///
/// mfsctl's masters send their adverts only to each other. That machine would elect itself and hold
/// the address in addition to the active master.
fn check_no_third_vrrp_member(
    vip: Ipv4Addr,
    machine: &UnmanagedMachine,
    remarks: &mut AdoptionRemarks,
) {
    if find_vrrp_instance(machine, vip).is_some() {
        let fix = "this node could take the virtual IP from the masters: run `systemctl disable \
                   keepalived` and `systemctl stop keepalived` on it, and rename \
                   /etc/keepalived/keepalived.conf";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("keepalived is also configured with {vip} on this node, which is not a master"),
            fix,
        );
    }

    if ucarp_addresses(machine).contains(&vip) {
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("UCARP is also configured with {vip} on this node, which is not a master"),
            "this node would take the virtual IP from the masters: stop UCARP on it, and remove it \
             from /etc/network/interfaces or your boot scripts",
        );
    }
}

/// Adds a risk for MooseFS daemons that were started outside their units, and for a moosefs-master
/// unit that starts at boot.
fn check_daemon_startup(machines: &[UnmanagedMachine], remarks: &mut AdoptionRemarks) {
    let daemons = [
        ("mfsmaster", moosefs_layout::MASTER_UNIT, "if it exits, nothing restarts it"),
        ("mfsmetalogger", moosefs_layout::METALOGGER_UNIT, "it will not start after a reboot"),
        (
            "mfschunkserver",
            moosefs_layout::CHUNKSERVER_UNIT,
            "its chunks will be missing after a reboot",
        ),
    ];

    for machine in machines {
        for (name, unit, consequence) in daemons {
            let Some(daemon) = machine.daemon(name) else { continue };
            let has_own_launcher = name == "mfschunkserver" && daemon.launcher.is_some();
            if daemon.unit.as_deref() != Some(unit)
                && !has_own_launcher
                && !(name != "mfsmaster" && machine.units.get(unit).is_enabled())
            {
                let started_by = daemon
                    .unit
                    .as_ref()
                    .map_or("by hand".to_owned(), |unit| format!("by a script of {unit}"));
                remarks.add_for_machine(
                    RemarkSeverity::Risk,
                    machine,
                    format!("{name} was started {started_by}, not by its unit"),
                    consequence,
                );
            }
        }

        if machine.units.get(moosefs_layout::MASTER_UNIT).is_enabled() {
            let consequence = "after a reboot it may start while the other master is active, or \
                               without the volume";
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                "moosefs-master starts at boot",
                consequence,
            );
        }
    }
}

/// Returns whether a line of `text` that is not a comment satisfies `predicate`.
fn has_active_line(text: &str, predicate: impl Fn(&str) -> bool) -> bool {
    text.lines().map(str::trim).any(|line| !line.starts_with('#') && predicate(line))
}

/// Returns whether a line of shell runs `script`. UCARP's scripts do not count, because they end
/// with UCARP.
fn calls_script(line: &str, script: &str) -> bool {
    let is_ucarp = |word: &str| word.rsplit('/').next() == Some(FailoverManager::Ucarp.process());
    line.split([';', '&', '|']).any(|command| {
        let before = command.split_once(script).map(|(before, _)| before);
        before.is_some_and(|before| !before.split_whitespace().any(is_ucarp))
    })
}

/// Returns whether a line of shell starts mfsmaster or promotes a DRBD resource to Primary.
fn starts_master_or_promotes(line: &str) -> bool {
    // Options come first: `mfsmaster -c FILE start`.
    let starts = |call: &str| {
        let mut words =
            call.split_whitespace().skip_while(|word| !word.ends_with("mfsmaster")).skip(1);
        words
            .find(|word| *word == "-a" || !word.starts_with(['-', '/']))
            .is_some_and(|word| ["start", "restart", "-a"].contains(&word))
    };
    // Split the line at the shell's quotes and command separators.
    let mut calls = line.split([';', '&', '|', '(', ')', '>', '"', '\'', '`']);
    // Other lines that name the unit only query its state.
    let by_unit = line.contains("moosefs-master")
        && line.split(|c: char| !c.is_alphanumeric()).any(|word| word.ends_with("start"));
    calls.any(starts) || by_unit || (line.contains("drbdadm") && line.contains("primary"))
}

/// Returns whether a line of shell stops keepalived or demotes a DRBD resource. That would disable
/// failover on a standby, as the check script of the manual runbook does wherever mfsmaster is not
/// running.
fn stops_keepalived_or_demotes(line: &str) -> bool {
    let mut words = line.split_whitespace().map(|word| word.trim_end_matches(';'));
    let stops = words.any(|word| ["stop", "restart", "kill", "killall", "pkill"].contains(&word));
    (stops && line.contains("keepalived"))
        || (line.contains("drbdadm") && line.contains("secondary"))
}

/// Returns the settings of a master that would conflict with mfsctl, and that an adoption does not
/// change.
///
/// These are boot scripts and cron jobs that start or stop the service regardless of which master
/// is active, an fstab entry that mounts the volume at boot, and a keepalived that reads a
/// non-standard configuration file.
pub fn find_boot_and_cron_conflicts(
    machine: &UnmanagedMachine,
    device: &str,
    mount_point: &str,
) -> Vec<StepRefusal> {
    let mut blockers = Vec::new();
    let mut add = |message: String, fix: &str| {
        blockers.push(StepRefusal { found: message, fix: fix.to_owned() })
    };
    let conf = keepalived_config_path(machine);
    if conf != KEEPALIVED_CONF {
        let fix = "copy it to /etc/keepalived/keepalived.conf, which mfsctl writes, and remove the \
                   option -f from /etc/sysconfig/keepalived or /etc/default/keepalived; do not \
                   restart keepalived";
        add(format!("keepalived reads {conf}"), fix);
    }

    let startup_dirs = ["/etc/rc", "/etc/cron", "/var/spool/cron/"];
    let files = || machine.files.iter().map(|(path, _)| path);
    for path in files().filter(|path| startup_dirs.iter().any(|at| path.starts_with(at))) {
        let commands = machine.file_text(path).replace("\\\n", " ");
        let calls = |script: &&String| {
            let is_script = machine.file_text(script).starts_with("#!") || script.ends_with(".sh");
            *script != path
                && is_script
                && has_active_line(&commands, |line| calls_script(line, script))
        };
        let scripts =
            files().filter(calls).map(|script| (format!("{path} calls {script}, which"), script));
        for (subject, script) in std::iter::once((path.clone(), path)).chain(scripts) {
            let text = machine.file_text(script);
            if has_active_line(text, starts_master_or_promotes) {
                let fix = "remove that command: both masters could become active, and their \
                           metadata would diverge";
                add(format!("{subject} starts mfsmaster, or makes the volume Primary"), fix);
            } else if has_active_line(text, stops_keepalived_or_demotes) {
                let fix = "remove that command: on a standby it would also disable mfsctl's \
                           automatic failover";
                add(format!("{subject} stops keepalived, or releases the volume"), fix);
            }
        }
    }

    let at_boot = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let &[source, target, _, options, ..] = fields.as_slice() else { return false };
        let is_metadata_volume = source == device || target.trim_end_matches('/') == mount_point;
        is_metadata_volume
            && !options.split(',').any(|option| ["noauto", "nofail", "_netdev"].contains(&option))
    };
    if has_active_line(machine.file_text(FSTAB), at_boot) {
        let fix = "add the option noauto to that line: a standby cannot mount the volume, so its \
                   boot would stop";
        add(format!("{FSTAB} mounts {mount_point} at boot"), fix);
    }
    blockers
}

/// Adds the risks of a missing or stopped keepalived, and of faulty keepalived scripts.
fn check_failover_scripts(
    draft: &InventoryDraft,
    masters: &[&UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    let mut promotes = Vec::new();
    for machine in masters {
        let Some(vrrp) = find_vrrp_instance(machine, draft.vip.0) else {
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                "keepalived has no virtual IP on this node",
                "this node never takes over",
            );
            continue;
        };

        if !machine.units.get("keepalived.service").is_active() {
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                "keepalived does not run",
                "this node never takes over",
            );
        }

        for program in &vrrp.programs {
            let text = machine.file_text(program);
            let lines = || text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
            if lines().any(|line| line.contains("drbdadm primary")) {
                promotes.push(machine.name());
            }

            let script_mount_point = lines()
                .find_map(|line| line.strip_prefix("drbd_mountpoint="))
                .map(|path| path.trim_matches(['"', '\'']));
            if let Some(other) = script_mount_point.filter(|path| *path != draft.mount_point) {
                let message = format!(
                    "{program} uses {other}, but the volume is mounted at {}",
                    draft.mount_point
                );
                remarks.add_for_machine(
                    RemarkSeverity::Risk,
                    machine,
                    message,
                    "the script cannot release or take over the volume",
                );
            }

            if lines().any(|line| {
                line.split_whitespace().eq(["mfsmaster", "start"])
                    || line.ends_with("/mfsmaster start")
            }) {
                let consequence = "without -a, mfsmaster refuses to start after a power cut: the \
                                   cluster is down until it is repaired by hand";
                remarks.add_for_machine(
                    RemarkSeverity::Risk,
                    machine,
                    format!("{program} starts mfsmaster without its option -a"),
                    consequence,
                );
            }
        }
    }

    if let [one] = promotes.as_slice() {
        remarks.add_for_cluster(
            RemarkSeverity::Risk,
            format!("only {one} has a failover script"),
            "failover works only once",
        );
    }
}

/// Adds the notice for a volume that is converted to XFS.
fn note_reformat(
    draft: &InventoryDraft,
    masters: &[&UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    let volume = masters.iter().find_map(|machine| machine.mounts.mounted_at(&draft.mount_point));
    if let Some(volume) =
        volume.filter(|volume| CONVERTED_FILE_SYSTEMS.contains(&volume.fs.as_str()))
    {
        remarks.add_for_cluster(
            RemarkSeverity::Change,
            format!("the file system at {} is {}", volume.target, volume.fs),
            "`mfsctl adopt` converts it to XFS, and clients wait while its files are copied twice: \
             delete what you do not need there",
        );
    }
}

/// Adds a risk if DRBD has no fencing policy.
fn check_fencing(masters: &[&UnmanagedMachine], remarks: &mut AdoptionRemarks) {
    let fences = |m: &&UnmanagedMachine| {
        m.concat_files(|path| path.starts_with("/etc/drbd"))
            .lines()
            .any(|line| line.trim_start().starts_with("fencing"))
    };
    if !masters.iter().any(fences) {
        let consequence = "if the masters lose contact, both may become active (split brain), and \
                           the changes of one side are lost";
        remarks.add_for_cluster(
            RemarkSeverity::Risk,
            "the masters have no fencing or quorum",
            consequence,
        );
    }
}

/// Adds a risk if no metalogger runs, and another if the masters have different mfsexports.cfg
/// files.
fn check_metalogger_and_exports(
    draft: &InventoryDraft,
    machines: &[UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    if !machines.iter().any(|m| m.daemon("mfsmetalogger").is_some()) {
        let consequence = "the metadata is only on the replicated volume: if that volume is \
                           damaged, all files are lost";
        remarks.add_for_cluster(RemarkSeverity::Risk, "no metalogger runs", consequence);
    }

    let exports = machines
        .iter()
        .filter(|m| has_role(draft, m, NodeRole::Master))
        .map(|m| m.file_text(moosefs_layout::EXPORTS_CFG));
    let texts: std::collections::BTreeSet<&str> = exports.collect();
    if texts.len() > 1 {
        remarks.add_for_cluster(
            RemarkSeverity::Risk,
            "mfsexports.cfg differs between the masters",
            "a failover changes which clients may mount; mfsctl uses the active master's file",
        );
    }
}

/// Adds a risk for each machine with world-readable files that contain secrets.
fn check_readable_secrets(machines: &[UnmanagedMachine], remarks: &mut AdoptionRemarks) {
    let has_secret = |text: &str| {
        ["password=", "AUTH_CODE", "shared-secret", "auth_pass"]
            .iter()
            .any(|word| text.contains(word))
    };
    for machine in machines {
        let world_readable = machine.files.iter().filter(|(_, fact)| {
            let FileFact::Regular { content, meta } = fact else { return false };
            meta.mode & 0o004 != 0 && has_secret(content)
        });
        let paths: Vec<&str> = world_readable.map(|(path, _)| path.as_str()).collect();
        if !paths.is_empty() {
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                format!("everybody can read the secrets in {}", paths.join(", ")),
                "mfsctl restricts access to the files that it manages",
            );
        }
    }
}

/// Adds a risk for each chunk directory of the machine that is on its root file system.
fn check_chunks_on_system_disk(
    draft: &InventoryDraft,
    machine: &UnmanagedMachine,
    remarks: &mut AdoptionRemarks,
) {
    let disks = draft
        .nodes
        .iter()
        .filter(|draft_node| machine.network.has_address(draft_node.address))
        .flat_map(|draft_node| &draft_node.disks);
    for disk in disks {
        let mounted = machine
            .mounts
            .mounted
            .iter()
            .any(|m| m.target != "/" && relative_path(&disk.path, &m.target).is_some());
        if !mounted {
            let consequence = "if chunks fill the disk, the whole machine stops; a limit in \
                               `disks:` keeps some space free";
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                format!("the chunks in {} are on the system disk", disk.path),
                consequence,
            );
        }
    }
}
