//! Finds the MooseFS mounts of an unmanaged machine in its boot files and in the command lines of
//! its mfsmount processes. The entry point is [`draft_mounts`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::UnmanagedMachine;
use super::config::{self, DiscoveredMount};
use super::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::conversion::can_follow;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{ClientMount, ExportRule};
use crate::inventory::password::{is_same_password, password_from_text};
use crate::inventory::secret::Secret;
use crate::inventory::{export, mount_option, rule};

/// Precedes the path of a file that holds a mount's password.
const PASSWORD_FILE: &str = "mfspassfile=";

/// The addresses at which mounts may reach this cluster's master.
pub struct MasterService<'a> {
    pub vip: Ipv4Addr,
    pub masters: [&'a UnmanagedMachine; 2],
    /// The single master, if the cluster is to be converted. Mounts may still use its address.
    pub old_master: Option<&'a UnmanagedMachine>,
}

/// Returns the machine's mounts of this cluster for the inventory: those in fstab, then those in
/// rc.local, then any others that are mounted. `exports` and `node_address` determine which mounts
/// the master refuses. Adds remarks about mounts that are left out, change or block the adoption.
pub fn draft_mounts(
    machine: &UnmanagedMachine,
    service: &MasterService,
    (node_address, exports): (Ipv4Addr, &[ExportRule]),
    remarks: &mut AdoptionRemarks,
) -> Vec<ClientMount> {
    let MasterService { vip, masters, .. } = *service;
    let explained = [boot_time_mounts(machine), active_mounts(machine)].concat();
    note_unexplained_mounts(machine, &explained, remarks);

    let mut all: Vec<DiscoveredMount> = Vec::new();
    for (source, mut discovered) in explained {
        if all.iter().any(|other| other.mount.path == discovered.mount.path) {
            continue;
        }

        let is_other_cluster = resolve_host(machine, &discovered.master).is_some_and(|address| {
            address != vip && !masters.iter().any(|master| master.network.has_address(address))
        });
        if is_other_cluster {
            let description =
                format!("{source} mounts {} from {}", discovered.mount.path, discovered.master);
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                description,
                "the mount is left unchanged: neither master has that address",
            );
            continue;
        }

        if let Err(rule) = check_can_be_managed(&discovered.mount) {
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("{source} mounts {}", discovered.mount.path),
                format!("the mount is left unchanged: {rule}"),
            );
            continue;
        }

        if !resolve_password(machine, source, &mut discovered.mount, node_address, exports, remarks)
        {
            continue;
        }

        if source != FSTAB {
            add_kernel_flags(machine, &mut discovered.mount);
        }
        note_mount_changes(machine, source, &discovered, service, remarks);
        drop_invalid_options(machine, &mut discovered.mount, remarks);
        all.push(discovered);
    }
    all.into_iter().map(|discovered| discovered.mount).collect()
}

/// Adds a difference for each MooseFS mount of the kernel that neither a boot file nor a process has
/// `explained`.
fn note_unexplained_mounts(
    machine: &UnmanagedMachine,
    explained: &[(&str, DiscoveredMount)],
    remarks: &mut AdoptionRemarks,
) {
    let paths = BTreeSet::from_iter(explained.iter().map(|(_, found)| found.mount.path.as_str()));
    // A bind mount has the source and the type of the mount that it shows.
    let mounted = || machine.mounts.mounted.iter().filter(|mount| mount.is_moosefs());
    let sources = mounted().filter(|mount| paths.contains(mount.target.as_str()));
    let sources = BTreeSet::from_iter(sources.map(|mount| (&mount.source, &mount.fs)));

    for mount in mounted().filter(|mount| !sources.contains(&(&mount.source, &mount.fs))) {
        remarks.add_difference(
            format!("mount:{}:{}", machine.name(), mount.target),
            Some(machine.name()),
            format!("the options of the mount {} cannot be read", mount.target),
            "it is left out of the inventory; to have it adopted, add it to /etc/fstab",
        );
    }
}

/// Returns the address that `host`, a name or an address, has on the machine.
fn resolve_host(machine: &UnmanagedMachine, host: &str) -> Option<Ipv4Addr> {
    machine.discovery.names.get(host).copied().or_else(|| host.parse().ok())
}

/// Gives `mount` the password that the exports require, or adds a blocker if that is ambiguous.
/// Returns `false`, with a remark, if the master refuses the mount and it is not mounted.
fn resolve_password(
    machine: &UnmanagedMachine,
    source: &str,
    mount: &mut ClientMount,
    node_address: Ipv4Addr,
    exports: &[ExportRule],
    remarks: &mut AdoptionRemarks,
) -> bool {
    let mounted = machine.mounts.mounted_at(&mount.path).is_some_and(|m| m.is_moosefs());
    let mut passwords: Vec<Option<&Secret>> = exports
        .iter()
        .filter(|e| export::allows_mount(e, node_address, &mount.folder))
        .map(|e| e.password.as_ref())
        .collect();
    if mount.password.is_none() {
        mount.password = find_password_in_file(machine, mount, &passwords).cloned();
    }

    // A client that presents a password gets the rights of that export (`exports_check` in
    // mfsmaster/exports.c), not those of an export without one.
    let is_hidden_password =
        |option: &String| option.starts_with("mfsmd5pass=") || option.starts_with(PASSWORD_FILE);
    let needs_no_password = !passwords.is_empty() && passwords.iter().all(Option::is_none);
    if mount.password.is_some() || needs_no_password {
        mount.options.retain(|option| !is_hidden_password(option));
    }
    if mounted && mount.options.iter().any(is_hidden_password) {
        passwords.retain(Option::is_some);
    }

    let allowed = passwords
        .iter()
        .any(|password| password.is_none() || is_same_password(*password, mount.password.as_ref()));

    // A mount that is active got its password from elsewhere. For any other refused mount,
    // `mfsctl provision` would fail every time.
    if !allowed && !mounted {
        let description = format!(
            "{source} has {}, which the master refuses and which is not mounted",
            mount.path
        );
        let advice = "the mount is left unchanged: mfsexports.cfg has another password for it, \
                      or does not export the directory";
        remarks.add_for_machine(RemarkSeverity::Change, machine, description, advice);
        return false;
    }

    // Without the password, the new line in fstab would fail at the next boot.
    match passwords.as_slice() {
        [Some(sole_password), others @ ..]
            if !allowed
                && others.iter().all(|other| is_same_password(*other, Some(*sole_password))) =>
        {
            mount.password = Some((*sole_password).clone());
            mount.options.retain(|option| !is_hidden_password(option));
        }
        [_, ..] if !allowed => {
            let description =
                format!("{source} mounts {} with a password that mfsctl cannot read", mount.path);
            remarks.add_for_machine(
                RemarkSeverity::Blocker,
                machine,
                description,
                "add the password to /etc/fstab with mfspassword=: the next boot needs it",
            );
        }
        _ => {}
    }
    true
}

/// Returns the one of `passwords` that the mount's `mfspassfile` holds. Some versions of mfsmount
/// drop the last character of its first line.
fn find_password_in_file<'a>(
    machine: &UnmanagedMachine,
    mount: &ClientMount,
    passwords: &[Option<&'a Secret>],
) -> Option<&'a Secret> {
    let path = mount.options.iter().rev().find_map(|option| option.strip_prefix(PASSWORD_FILE))?;
    let line = machine.file_text(path).lines().next()?;
    let (last, _) = line.char_indices().last()?;

    [line, &line[..last]].map(password_from_text).iter().find_map(|candidate| {
        passwords.iter().copied().find(|known| is_same_password(*known, Some(candidate)))?
    })
}

/// Adds remarks about how adoption changes a mount, and a blocker if it bypasses the virtual IP.
fn note_mount_changes(
    machine: &UnmanagedMachine,
    source: &str,
    discovered: &DiscoveredMount,
    service: &MasterService,
    remarks: &mut AdoptionRemarks,
) {
    let vip = service.vip;
    if let Some(old) = service.old_master {
        if !can_follow(&discovered.master, vip, old.name(), std::ptr::eq(machine, old)) {
            remarks.add_for_machine(
                RemarkSeverity::Change,
                machine,
                format!("{} is mounted from {}", discovered.mount.path, discovered.master),
                "that stays with the old master, so it must be remounted: `mfsctl adopt --remount`",
            );
        }
    } else if resolve_host(machine, &discovered.master).is_some_and(|address| address != vip) {
        let description = format!(
            "{source} mounts {} from {}, not from the virtual IP",
            discovered.mount.path, discovered.master
        );
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            description,
            "mount it from the virtual IP: it would hang after a failover or switchover",
        );
    } else if discovered.master.parse::<Ipv4Addr>().is_ok() {
        let description = format!("{source} mounts {} by address", discovered.mount.path);
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            description,
            "it stays mounted; its line in /etc/fstab gets the name",
        );
    }

    if source != FSTAB {
        let description = format!("{} is mounted by {source}", discovered.mount.path);
        remarks.add_for_machine(
            RemarkSeverity::Change,
            machine,
            description,
            "the mount is added to /etc/fstab for the next boot; remove it from other scripts",
        );
    }
}

/// Adds the restrictions with which the kernel has mounted `mount`, including those that mfsmount
/// implies.
fn add_kernel_flags(machine: &UnmanagedMachine, mount: &mut ClientMount) {
    const FLAGS: [&str; 7] = ["ro", "nosuid", "nodev", "noexec", "noatime", "sync", "dirsync"];
    let Some(active) = machine.mounts.mounted_at(&mount.path).filter(|m| m.is_moosefs()) else {
        return;
    };

    for flag in active.options.iter().filter(|option| FLAGS.contains(&option.as_str())) {
        if !mount.options.contains(flag) {
            mount.options.push(flag.clone());
        }
    }
}

/// Removes the options that an inventory does not accept, with a difference for each.
fn drop_invalid_options(
    machine: &UnmanagedMachine,
    mount: &mut ClientMount,
    remarks: &mut AdoptionRemarks,
) {
    let form = mount.form;
    mount.options.retain(|option| match mount_option::check_mount_option(option, form) {
        Ok(()) => true,
        Err(fault) => {
            remarks.add_difference(
                format!("mount-option:{}", option.split('=').next().unwrap_or_default()),
                Some(machine.name()),
                format!("{}: {}", mount.path, fault.message),
                "the option is left out of /etc/fstab, and is lost at the next boot",
            );
            false
        }
    });
}

/// Returns why a mount does not belong in the inventory.
fn check_can_be_managed(mount: &ClientMount) -> rule::ValidationResult {
    if mount.path.contains("/kubelet/") || mount.path.starts_with("/var/lib/docker/") {
        return Err("the container platform mounts and unmounts it");
    }
    rule::validate_client_mount_path(&mount.path)?;
    if mount.is_meta() { Ok(()) } else { rule::validate_mount_folder(&mount.folder) }
}

/// Returns the mounts that /etc/fstab and rc.local create at boot, each with the path of its file.
pub fn boot_time_mounts(machine: &UnmanagedMachine) -> Vec<(&'static str, DiscoveredMount)> {
    let fstab = config::parse_fstab_mounts(machine.file_text(FSTAB))
        .into_iter()
        .map(|discovered| (FSTAB, discovered));
    let rc_local_paths = ["/etc/rc.local", "/etc/rc.d/rc.local"].into_iter();
    let all = fstab.chain(rc_local_paths.flat_map(|path| {
        config::parse_rc_local_mounts(machine.file_text(path))
            .into_iter()
            .map(move |discovered| (path, discovered))
    }));
    all.map(|(path, discovered)| (path, with_config_file_options(machine, discovered)))
        .filter(|(_, discovered)| !discovered.mount.path.is_empty())
        .collect()
}

/// Returns the mount with the options from its configuration file (`mfscfgfile`, or else
/// mfsmount.cfg) merged in. This is needed because a mount with a password gets its own file, and
/// mfsmount then reads no other.
fn with_config_file_options(
    machine: &UnmanagedMachine,
    mut discovered: DiscoveredMount,
) -> DiscoveredMount {
    let config_path = |option: &String| option.strip_prefix("mfscfgfile=").map(str::to_owned);
    let path = discovered.mount.options.iter().find_map(config_path);
    let default_path = || machine.built_in_config_path("mfsmount", machine.daemon("mfsmount"));
    let text = machine.file_text(&path.unwrap_or_else(default_path));
    if !text.is_empty() {
        discovered.mount.options.retain(|option| config_path(option).is_none());
        config::merge_mount_config(
            &mut discovered,
            text,
            !machine.packages.mount_options_override_config(),
        );
    }
    discovered
}

/// Returns the active mounts, derived from the command lines of their mfsmount processes. Each has
/// the source `hand`.
fn active_mounts(machine: &UnmanagedMachine) -> Vec<(&'static str, DiscoveredMount)> {
    let mounts = machine.discovery.daemons.iter().filter(|d| d.name == "mfsmount");
    let discovered = mounts.filter_map(|d| {
        config::parse_mfsmount_args(
            &d.arguments.iter().skip(1).map(String::as_str).collect::<Vec<_>>(),
        )
    });
    let mounted = |discovered: DiscoveredMount| {
        let master = machine.mounts.mounted_at(&discovered.mount.path)?.moosefs_master()?;
        let mut discovered = with_config_file_options(machine, discovered);

        // The meta file system has no `.params`, so only the kernel knows its master.
        if discovered.mount.is_meta() {
            let (host, port) = master.rsplit_once(':')?;
            host.clone_into(&mut discovered.master);
            discovered.mount.port = port.parse().ok()?;
        }
        Some(("hand", discovered))
    };
    discovered.filter_map(mounted).collect()
}

#[cfg(test)]
mod tests {
    use crate::fact::mount::MountEntry;
    use crate::fact::unmanaged::UnmanagedMachine;
    use crate::fact::unmanaged::testing::*;

    fn cluster_with_kernel_mount(options: &[&str]) -> Vec<UnmanagedMachine> {
        let mut machines = runbook_cluster();
        machines[0].mounts.mounted.push(MountEntry {
            source: "mfsmaster:9421/own".into(),
            target: "/mnt/own".into(),
            fs: "fuse.mfs".into(),
            options: options.iter().map(|option| (*option).to_owned()).collect(),
        });
        machines
    }

    #[test]
    fn a_mount_that_was_made_by_hand_keeps_the_kernels_restrictions() {
        let mut machines = cluster_with_kernel_mount(&["rw", "nosuid", "nodev", "relatime"]);
        let command = "/sbin/mount.moosefs mfsmaster:/own /mnt/own -o mfsioretries=1000";
        add_daemon(&mut machines[0], "mfsmount", None, "/", command);

        let (_, cluster, remarks) = draft_and_load(&machines);

        let mount = cluster.node("node6").unwrap().mounts.last().unwrap();
        assert_eq!(mount.folder, "/own");
        assert_eq!(mount.options, ["mfsioretries=1000", "nosuid", "nodev"]);
        assert_eq!(difference_names(&remarks), [""; 0]);
    }

    #[test]
    fn a_mount_of_the_trash_is_adopted_from_the_master_that_the_kernel_names() {
        let mut machines = cluster_with_kernel_mount(&["rw"]);
        add_daemon(&mut machines[0], "mfsmount", None, "/", "mfsmount /mnt/own -o mfsmeta");
        let mut draft_with = |source: &str| {
            let mount = machines[0].mounts.mounted.last_mut().unwrap();
            mount.fs = "fuse".into();
            mount.source = source.into();
            draft_and_load(&machines)
        };

        let (_, cluster, remarks) = draft_with("mfsmeta#mfsmaster:9421");
        assert!(cluster.node("node6").unwrap().mounts.last().unwrap().is_meta());
        assert_eq!(difference_names(&remarks), [""; 0]);

        let (_, _, remarks) = draft_with("mfsmeta#172.16.0.41:9421");
        blocker_advice(&remarks, "mounts /mnt/own from 172.16.0.41, not from the virtual IP");
    }

    #[test]
    fn a_password_file_tells_which_export_a_mount_uses() {
        for content in ["b\n", "b.\n"] {
            let exports = "* / ro,password=a\n* / rw,password=b\n";
            let mut machines = runbook_cluster_with_file(5, "/etc/mfs/mfsexports.cfg", exports);
            put_file(&mut machines[0], "/etc/fstab", "mfsmount /mnt/b fuse mfspassfile=/root/p\n");
            put_file(&mut machines[0], "/root/p", content);

            let (_, cluster, _) = draft_and_load(&machines);

            let mount = &cluster.node("node6").unwrap().mounts[0];
            assert_eq!(mount.password.as_ref().unwrap().expose(), "b");
            assert_eq!(mount.options, [""; 0]);
        }
    }

    #[test]
    fn a_mount_without_a_known_process_is_named() {
        let remarks = draft_and_load(&cluster_with_kernel_mount(&[])).2;

        assert_eq!(difference_names(&remarks), ["mount:node6:/mnt/own"]);
    }
}
