//! Determines the roles, names and storage layout of an unmanaged cluster's machines. Start with
//! [`find_master_pair`] and [`detect_roles`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::UnmanagedMachine;
use super::config;
use super::ha_config::{self, DrbdResourceConfig, VrrpInstance};
use super::keepalived_includes::{read_keepalived_config, unread_includes};
use super::mounts::boot_time_mounts;
use super::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::hosts::DEFAULT_MASTER_HOST;
use crate::inventory::layout::high_availability::{HA_CONF, KEEPALIVED_CONF};
use crate::inventory::layout::{moosefs as moosefs_layout, relative_path};
use crate::inventory::model::NodeRole;
use crate::inventory::rule;
use crate::plural::format_count;

/// The two masters of an unmanaged cluster and the DRBD resource that they share.
pub struct UnmanagedMasterPair<'a> {
    /// The master on which mfsmaster runs.
    pub active: &'a UnmanagedMachine,
    pub standby: &'a UnmanagedMachine,
    pub resource: DrbdResourceConfig,
    pub device: String,
    /// The volume group and logical volume that back the DRBD device on the active master.
    pub volume: (String, String),
    /// The same on the standby.
    pub standby_volume: (String, String),
}

/// Finds the active master by its running mfsmaster, and the standby through DRBD's configuration.
/// Fails with advice for the operator unless there are exactly two masters with internal DRBD
/// metadata on logical volumes.
pub fn find_master_pair(machines: &[UnmanagedMachine]) -> Result<UnmanagedMasterPair<'_>, String> {
    let active = find_active_master(machines)?;
    let resource = find_drbd_resource(active)?;

    let other = resource
        .hosts
        .iter()
        .find(|h| h.name != active.name())
        .map(|h| h.name.as_str())
        .unwrap_or_default();
    let standby = machines.iter().find(|m| m.name() == other);
    let standby = standby.ok_or_else(|| {
        format!("the DRBD peer {other:?} is not among the machines that you named: name it too")
    })?;
    let device = resource
        .device
        .clone()
        .ok_or_else(|| format!("the DRBD resource {} names no device", resource.name))?;

    let [volume, standby_volume] = find_backing_volumes(&resource, active, standby)?;
    Ok(UnmanagedMasterPair { active, standby, resource, device, volume, standby_volume })
}

/// Returns the machine on which mfsmaster runs. Fails unless there is exactly one.
fn find_active_master(machines: &[UnmanagedMachine]) -> Result<&UnmanagedMachine, String> {
    let running: Vec<&UnmanagedMachine> =
        machines.iter().filter(|m| m.daemon("mfsmaster").is_some()).collect();
    match running.as_slice() {
        [one] => Ok(*one),
        [] => {
            Err("mfsmaster runs on none of these machines: name both masters, and start the one \
                 that has the volume"
                .to_owned())
        }
        several => {
            let names: Vec<&str> = several.iter().map(|m| m.name()).collect();
            Err(format!(
                "mfsmaster runs on {}: stop the one that clients do not use",
                names.join(" and ")
            ))
        }
    }
}

/// Returns the active master's DRBD resource, preferring one that is mounted. Fails if there is
/// none, or if it has more than two machines.
pub fn find_drbd_resource(active: &UnmanagedMachine) -> Result<DrbdResourceConfig, String> {
    let resources = ha_config::parse_drbd_resources(&drbd_config_text(active));
    let includes_active = |r: &&DrbdResourceConfig| r.hosts.iter().any(|h| h.name == active.name());
    let is_mounted = |r: &&DrbdResourceConfig| {
        r.device
            .as_deref()
            .is_some_and(|device| active.mounts.mounts_of_source(device).next().is_some())
    };
    let resource = resources
        .iter()
        .filter(includes_active)
        .find(is_mounted)
        .or(resources.iter().find(includes_active));
    let resource = resource.ok_or_else(|| {
        format!(
            "{} has no DRBD resource with an `on` section for it: correct the errors that \
             `drbdadm dump` reports there",
            active.name()
        )
    })?;

    if resource.volumes.iter().any(|number| *number != 0) {
        let name = &resource.name;
        let numbers = Vec::from_iter(resource.volumes.iter().map(u32::to_string));
        return Err(format!(
            "the DRBD resource {name} has the volumes {}, but mfsctl needs the metadata alone, in \
             volume 0. Unmount the other volumes. On both masters, move their sections to a new \
             resource with its own file and port, and run `drbdadm adjust {name}`, then `drbdadm \
             adjust all`. If the metadata's volume must be renumbered, first stop mfsmaster and \
             run `drbdadm down {name}` on both",
            numbers.join(", ")
        ));
    }

    if resource.hosts.len() > 2 {
        let names: Vec<&str> = resource.hosts.iter().map(|h| h.name.as_str()).collect();
        return Err(format!(
            "the DRBD resource {} has {} ({}), but mfsctl supports two masters: remove \
             the others from the resource",
            resource.name,
            format_count(names.len(), "machine"),
            names.join(", ")
        ));
    }
    Ok(resource.clone())
}

/// Returns the volume group and logical volume under `resource` on each master. Fails unless they
/// hold the DRBD metadata too.
fn find_backing_volumes(
    resource: &DrbdResourceConfig,
    active: &UnmanagedMachine,
    standby: &UnmanagedMachine,
) -> Result<[(String, String); 2], String> {
    if let Some(meta_disk) = resource
        .hosts
        .iter()
        .filter_map(|h| h.meta_disk.as_deref())
        .find(|meta_disk| *meta_disk != "internal")
    {
        return Err(format!(
            "DRBD keeps its own metadata on {meta_disk}, and mfsctl needs `meta-disk internal`: \
             extend both logical volumes, then change one master after the other, with `drbdadm \
             create-md` and a full synchronisation"
        ));
    }

    let backing_disk = |name: &str| {
        resource
            .hosts
            .iter()
            .find(|h| h.name == name)
            .and_then(|h| h.disk.as_deref())
            .unwrap_or_default()
    };
    let [on_active, on_standby] = [active, standby].map(|machine| {
        let disk = backing_disk(machine.name());
        ha_config::parse_lv_path(disk).ok_or_else(|| {
            format!(
                "DRBD uses {disk} directly on {}: mfsctl needs a logical volume (LVM) as the \
                 backing device",
                machine.name()
            )
        })
    });
    Ok([on_active?, on_standby?])
}

/// Returns the DRBD device that holds the directory of the machine's running mfsmaster, if any.
pub fn replicated_metadata_device(machine: &UnmanagedMachine) -> Option<&str> {
    drbd_device_holding(machine, &machine.daemon("mfsmaster")?.directory)
}

/// Returns the DRBD device on which `path` lies, if any.
pub fn drbd_device_holding<'a>(machine: &'a UnmanagedMachine, path: &str) -> Option<&'a str> {
    let mut mounts = machine.mounts.mounted.iter();
    let volume = mounts.find(|mount| {
        mount.source.starts_with("/dev/drbd") && relative_path(path, &mount.target).is_some()
    });
    volume.map(|mount| mount.source.as_str())
}

/// Returns DRBD's configuration on a machine, as `drbdadm` prints it. Without that, it returns the
/// files in the usual places, but no backup copies next to them.
pub fn drbd_config_text(machine: &UnmanagedMachine) -> String {
    if !machine.drbd_dump.trim().is_empty() {
        return machine.drbd_dump.clone();
    }

    let included = |path: &str| {
        path.starts_with("/etc/drbd.d/") && (path.ends_with(".res") || path.ends_with(".conf"))
    };
    machine.concat_files(|path| path == "/etc/drbd.conf" || included(path))
}

/// Returns the path of the file that keepalived reads: the default, unless its command line or
/// its service options name another with `-f FILE` or `--use-file=FILE`.
pub fn keepalived_config_path(machine: &UnmanagedMachine) -> &str {
    let lines = ["/etc/sysconfig/keepalived", "/etc/default/keepalived"]
        .into_iter()
        .flat_map(|path| machine.file_text(path).lines());
    let options = lines.filter(|line| !line.trim_start().starts_with('#'));
    let words =
        options.flat_map(|line| line.split([' ', '=', '"', '\''])).filter(|word| !word.is_empty());
    let configured = words.skip_while(|word| !["-f", "--use-file"].contains(word)).nth(1);

    // The running process may have been started before its file was copied to the default place.
    let running =
        machine.daemon("keepalived").and_then(|d| d.option_value("-f", Some("--use-file")));
    let running =
        running.filter(|path| machine.file_text(path) != machine.file_text(KEEPALIVED_CONF));
    configured.or(running).unwrap_or(KEEPALIVED_CONF)
}

/// Returns keepalived's configuration with its includes, whatever its file is called, without samples and backup
/// copies. A configuration written by mfsctl holds an otherwise unused election address, because
/// the HA agent moves the virtual IP; that address is replaced by the virtual IP.
pub fn keepalived_config_text(machine: &UnmanagedMachine) -> String {
    let main = read_keepalived_config(&machine.files, keepalived_config_path(machine));
    if let Some(main) = main.filter(|text| !text.is_empty()) {
        let setting =
            |key: &str| machine.file_text(HA_CONF).lines().find_map(|line| line.strip_prefix(key));
        return setting("ELECTED=")
            .zip(setting("VIP="))
            .map_or_else(|| main.clone(), |(elected, vip)| main.replace(elected, vip));
    }
    machine.concat_files(|path| {
        path.strip_prefix("/etc/keepalived/")
            .is_some_and(|name| name.contains('/') || name.ends_with(".conf"))
    })
}

/// Returns the machine's VRRP instance that has the address `vip`.
pub fn find_vrrp_instance(machine: &UnmanagedMachine, vip: Ipv4Addr) -> Option<VrrpInstance> {
    ha_config::parse_vrrp_instances(&keepalived_config_text(machine))
        .into_iter()
        .find(|vrrp| vrrp.addresses.contains(&vip))
}

/// The location of the metadata directory on the replicated volume.
pub struct MetadataLocation {
    pub mount_point: String,
    /// The directory, relative to the mount point.
    pub directory: String,
}

/// Locates the metadata on the DRBD `device`, using the working directory of the running mfsmaster,
/// because its configuration file may have changed since it started.
///
/// Adds a remark if the file disagrees, or if the metadata must move out of the mount point itself.
/// Fails if the metadata is not on the device, or if the volume is mounted over the metalogger's
/// directory.
pub fn locate_metadata(
    active: &UnmanagedMachine,
    device: &str,
    remarks: &mut AdoptionRemarks,
) -> Result<MetadataLocation, String> {
    let directory = active
        .daemon("mfsmaster")
        .map(|d| d.directory.trim_end_matches('/').to_owned())
        .unwrap_or_default();
    let settings = active.daemon_settings("mfsmaster");
    let configured = config::setting_value(&settings, "DATA_PATH")
        .unwrap_or(moosefs_layout::DATA_DIR)
        .trim_end_matches('/');

    if configured != directory {
        // The packages' directory may be a link, which a metalogger would follow.
        let advice = match configured {
            moosefs_layout::DATA_DIR => format!(
                "set DATA_PATH = {directory} in mfsmaster.cfg; if {configured} is a link to it, \
                 replace the link with a directory owned by user mfs, on both masters"
            ),
            _ => format!(
                "set DATA_PATH = {directory} in mfsmaster.cfg: at its next start mfsmaster would \
                 use another directory"
            ),
        };

        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            active,
            format!("mfsmaster uses {directory}, but mfsmaster.cfg says {configured}"),
            advice,
        );
    }

    let mounted = active
        .mounts
        .mounts_of_source(device)
        .map(|m| m.target.clone())
        .find(|point| relative_path(&directory, point).is_some());
    let mount_point = mounted.ok_or_else(|| {
        format!(
            "{}: the metadata is in {directory}, which is not on {device}: it is not replicated. \
             Stop mfsmaster, copy that directory to the mounted volume, set DATA_PATH to it, and \
             start mfsmaster",
            active.name()
        )
    })?;

    let rest = relative_path(&directory, &mount_point).unwrap_or_default().to_owned();
    if relative_path(moosefs_layout::DATA_DIR, &mount_point).is_some() {
        return Err(format!(
            "{}: the volume is mounted at {mount_point}, which hides the metaloggers' copies. Stop \
             keepalived on both masters, the standby first, then mfsmaster and moosefs-metalogger; \
             unmount {device} and mount it at /data/drbd, set DATA_PATH = {} on both masters, \
             correct the path in keepalived's scripts, and start everything again",
            active.name(),
            format!("/data/drbd/{rest}").trim_end_matches('/')
        ));
    }

    if !rest.is_empty() {
        return Ok(MetadataLocation { mount_point, directory: rest });
    }
    let observation =
        format!("the metadata is in {mount_point} itself, next to the volume's own files");
    let advice = format!(
        "`mfsctl adopt` moves it to {mount_point}/mfs while no mfsmaster runs; your backups must \
         read it there from then on"
    );
    remarks.add_for_machine(RemarkSeverity::Change, active, observation, advice);
    Ok(MetadataLocation { mount_point, directory: "mfs".to_owned() })
}

/// Returns a machine's roles, based on its daemons, units and mounts. A master always gets the
/// metalogger role too.
pub fn detect_roles(machine: &UnmanagedMachine, is_master: bool) -> BTreeSet<NodeRole> {
    let mut roles = BTreeSet::new();
    let is_in_use = |daemon: &str, unit: &str| {
        let unit = machine.units.get(unit);
        machine.daemon(daemon).is_some() || unit.is_enabled() || unit.is_active()
    };
    if is_master {
        // A lost volume is restored from the metalogger's copy of the metadata.
        roles.extend([NodeRole::Master, NodeRole::Metalogger]);
    }
    if is_in_use("mfsmetalogger", moosefs_layout::METALOGGER_UNIT) {
        roles.insert(NodeRole::Metalogger);
    }
    if is_in_use("mfschunkserver", moosefs_layout::CHUNKSERVER_UNIT) {
        roles.insert(NodeRole::Chunkserver);
    }
    if !machine.mounts.moosefs_mount_points().is_empty() || !boot_time_mounts(machine).is_empty() {
        roles.insert(NodeRole::Client);
    }
    roles
}

/// Returns an inventory name for each machine, in order. It is the host name if that is valid and
/// unique, else the host by which the operator named the machine, else `node-` and its address.
pub fn choose_node_names(machines: &[UnmanagedMachine]) -> Vec<String> {
    let mut count: BTreeMap<String, usize> = BTreeMap::new();
    machines.iter().for_each(|m| *count.entry(m.name().to_lowercase()).or_default() += 1);
    let usable =
        |name: &str| rule::validate_node_name(name).is_ok() && !name.starts_with("localhost");
    let name = |machine: &UnmanagedMachine| {
        let hostname = machine.name();
        if usable(hostname) && count.get(&hostname.to_lowercase()) == Some(&1) {
            return hostname.to_owned();
        }
        let ssh_host = machine.ssh_host();
        if usable(ssh_host) {
            ssh_host.to_owned()
        } else {
            format!("node-{}", ssh_host.replace('.', "-"))
        }
    };
    machines.iter().map(name).collect()
}

/// Returns the virtual IPs in the masters' configurations of keepalived.
pub fn keepalived_addresses(masters: [&UnmanagedMachine; 2]) -> Vec<Ipv4Addr> {
    masters
        .iter()
        .flat_map(|m| ha_config::parse_vrrp_instances(&keepalived_config_text(m)))
        .flat_map(|vrrp| vrrp.addresses)
        .collect()
}

/// Explains why no virtual IP was found on the masters.
pub fn describe_missing_virtual_ip(active: &UnmanagedMachine) -> String {
    match unread_includes(&keepalived_config_text(active))[..] {
        [] => {
            "neither keepalived, Pacemaker, Heartbeat nor UCARP has a virtual IP on the masters: \
               mfsctl does not know which address clients connect to"
                .to_owned()
        }
        ref patterns => format!(
            "the virtual IP is not known, because keepalived includes {}, which mfsctl does not \
             read: move those files to /etc/keepalived/conf.d/NAME.conf, and include them from there",
            patterns.join(", ")
        ),
    }
}

/// Returns the one of `virtuals` through which daemons and mounts reach the master, or else the
/// first. The failover manager may hold others for other services.
pub fn find_virtual_ip(
    machines: &[UnmanagedMachine],
    masters: [&UnmanagedMachine; 2],
    virtuals: &[Ipv4Addr],
) -> Option<Ipv4Addr> {
    let default_name_addresses =
        masters.iter().filter_map(|m| m.discovery.names.get(DEFAULT_MASTER_HOST));
    let named = default_name_addresses
        .chain(machines.iter().flat_map(|m| m.discovery.names.values()))
        .copied();
    let mounted = machines
        .iter()
        .flat_map(boot_time_mounts)
        .filter_map(|(_, found)| found.master.parse().ok());
    named.chain(mounted).find(|address| virtuals.contains(address)).or(virtuals.first().copied())
}

/// Returns the host name for `vip` that daemons and mounts use, preferring and defaulting to
/// `mfsmaster`.
pub fn find_master_host_name(machines: &[UnmanagedMachine], vip: Ipv4Addr) -> String {
    let names = machines.iter().flat_map(|machine| &machine.discovery.names);
    let used = names
        .filter(|(name, address)| **address == vip && rule::validate_host_name(name).is_ok())
        .map(|(name, _)| name.as_str());
    used.max_by_key(|name| usize::from(*name == DEFAULT_MASTER_HOST))
        .unwrap_or(DEFAULT_MASTER_HOST)
        .to_owned()
}

/// Returns the YAML entries of a master's `storage`. They name the disk if the volume group `vg`
/// occupies exactly one disk alone, and are `layout: existing-vg` otherwise.
pub fn storage_entries(machine: &UnmanagedMachine, vg: &str) -> Vec<String> {
    let pvs: Vec<&str> =
        machine.blocks.pvs.iter().filter(|pv| pv.vg == vg).map(|pv| pv.path.as_str()).collect();
    let [pv] = pvs.as_slice() else { return vec!["layout: existing-vg".to_owned()] };
    let whole = machine.disks.iter().find(|disk| machine.blocks.is_same_device(&disk.path, pv));
    if let Some(disk) = whole {
        return vec![format!("disk: {}", disk.stable_path()), "layout: whole-disk".to_owned()];
    }

    let parent = machine
        .blocks
        .device(pv)
        .filter(|d| d.kind == "part" && d.kname.ends_with('1'))
        .map(|d| format!("/dev/{}", d.parent));
    match parent.and_then(|parent| machine.disks.iter().find(|disk| disk.path == parent)) {
        Some(disk)
            if machine
                .blocks
                .devices
                .iter()
                .filter(|d| format!("/dev/{}", d.parent) == disk.path)
                .count()
                == 1 =>
        {
            vec![format!("disk: {}", disk.stable_path())]
        }
        _ => vec!["layout: existing-vg".to_owned()],
    }
}

/// Returns `official` if the master's apt or yum sources include moosefs.com, or if it was built from
/// source on a system without MooseFS packages. Returns `distribution` otherwise.
pub fn detect_package_source(machine: &UnmanagedMachine) -> &'static str {
    let lists = machine.concat_files(|path| {
        path.starts_with("/etc/apt/") || path.starts_with("/etc/yum.repos.d/")
    });
    let official = lists
        .lines()
        .any(|line| !line.trim_start().starts_with('#') && line.contains("moosefs.com"));
    let lacks_packages = machine.source_build("mfsmaster").is_some()
        && !machine.system.os.distribution().has_own_moosefs;
    if official || lacks_packages { "official" } else { "distribution" }
}

#[cfg(test)]
mod tests {
    use crate::fact::unmanaged::testing::{draft_and_load, put_file, runbook_cluster};

    #[test]
    fn volume_groups_that_are_named_after_their_hosts_are_adopted() {
        let mut machines = runbook_cluster();
        for (index, group) in [(5, "node1-vg"), (1, "node2-vg")] {
            let resource = "resource mfs { device /dev/drbd0; meta-disk internal;
                on node1 { disk /dev/node1-vg/mfs; address 172.16.0.41:7788; }
                on node2 { disk /dev/mapper/node2--vg-meta; address 172.16.0.42:7788; } }";
            put_file(&mut machines[index], "/etc/drbd.d/mfs.res", resource);
            machines[index].blocks.pvs[0].vg = group.to_owned();
        }

        let (_, cluster, _) = draft_and_load(&machines);

        let paths =
            cluster.masters().into_iter().map(|node| node.storage.as_ref().unwrap().lv_path());
        assert_eq!(Vec::from_iter(paths), ["/dev/node1-vg/mfs", "/dev/node2-vg/meta"]);
    }
}
