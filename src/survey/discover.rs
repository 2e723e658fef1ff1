//! Inspects a machine that no inventory describes yet: its name, its networks, and its disks with
//! their content. The entry point is [`discover_machine`].

use std::net::Ipv4Addr;

use remote::Transport;

use super::{SURVEY_TIMEOUT, output_text, run_probes};
use crate::fact::FactError;
use crate::fact::block::{self, BlockDeviceFacts, DeviceScan};
use crate::fact::disk::{self, DiscoveredDisk, DiskOrigin};
use crate::fact::network::{self, InterfaceAddress};
use crate::fact::network_location::{self, NetworkLocation};
use crate::fact::package::{self, PackageFacts};
use crate::fact::system::{self, OsRelease};
use crate::fact::unmanaged::source_build::PROGRAM_PACKAGES;
use crate::inventory::model::{MIN_VOLUME_BYTES, Node, NodeSshConfig};
use crate::plural::format_count;

/// The facts about a machine that are needed to write an inventory for it.
#[derive(Debug, Clone, PartialEq)]
pub struct DiscoveredMachine {
    /// The output of `uname -n`.
    pub hostname: String,
    pub os: OsRelease,
    /// Its MooseFS packages.
    pub packages: PackageFacts,
    /// Its addresses, except loopback and link-local ones.
    pub addresses: Vec<InterfaceAddress>,
    pub place: NetworkLocation,
    pub disks: Vec<InspectedDisk>,
}

/// A disk of a discovered machine, with the reasons why it is not free.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InspectedDisk {
    pub disk: DiscoveredDisk,
    /// What is on the disk or makes it unsuitable. It is empty if the disk is free to use.
    pub usage: Vec<String>,
}

/// Returns a node that has only a name and SSH settings, for connecting to a machine that is not in
/// an inventory.
pub fn bare_node(name: &str, ssh: NodeSshConfig) -> Node {
    Node {
        name: name.to_owned(),
        address: Ipv4Addr::UNSPECIFIED,
        storage_addresses: Default::default(),
        instances: Vec::new(),
        roles: Default::default(),
        ssh,
        storage: None,
        priority: None,
        disks: Vec::new(),
        mounts: Vec::new(),
        chunkserver: Default::default(),
        metalogger: Default::default(),
    }
}

/// Collects the name, system, addresses and disks of a machine in two round trips, without changing
/// anything.
pub fn discover_machine(
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<DiscoveredMachine, String> {
    let with_node_name = |e: FactError| format!("{}: {e}", node.name);
    let outputs = run_probes(
        node,
        transport,
        &[
            system::system_probe(&[]),
            package::package_probe(&PROGRAM_PACKAGES.map(|(_, name)| name.to_owned())),
            disk::disk_probe(),
            network::network_probe(),
            network_location::network_location_probe(),
        ],
        SURVEY_TIMEOUT,
    )?;

    let system = system::parse_system(output_text(&outputs, "system")).map_err(with_node_name)?;
    let packages =
        package::parse_packages(output_text(&outputs, "packages")).map_err(with_node_name)?;
    let disks = disk::parse_disks(output_text(&outputs, "disks")).map_err(with_node_name)?;
    let network =
        network::parse_network(output_text(&outputs, "network")).map_err(with_node_name)?;
    let mut place = network_location::parse_network_location(output_text(&outputs, "place"))
        .map_err(with_node_name)?;

    // A bridge through which the login arrived is not internal, whatever its ports look like.
    place.host_only_bridges.retain(|bridge| {
        place.ssh_address.and_then(|address| network.interface_of(address)) != Some(bridge.as_str())
    });

    let paths: Vec<String> = disks.iter().map(|d| d.path.clone()).collect();
    let outputs =
        run_probes(node, transport, &[block::block_device_probe(&paths, true)], SURVEY_TIMEOUT)?;
    let blocks =
        block::parse_block_devices(output_text(&outputs, "block")).map_err(with_node_name)?;
    Ok(DiscoveredMachine {
        hostname: system.hostname,
        os: system.os,
        packages,
        addresses: network
            .addresses
            .into_iter()
            .filter(|a| !a.address.is_loopback() && !a.address.is_link_local())
            .collect(),
        place,
        disks: disks.into_iter().map(|disk| inspect_disk(&blocks, disk)).collect(),
    })
}

/// Describes the content and the suitability of a disk. An unsuitable disk counts as used, or the
/// metadata and all chunks could end up on it: the smallest empty disks are often eMMC boot areas
/// and the virtual media of a server's management controller.
pub fn inspect_disk(blocks: &BlockDeviceFacts, disk: DiscoveredDisk) -> InspectedDisk {
    let faults = [
        (disk.origin == DiskOrigin::Virtual, "virtual: it may belong to a guest"),
        (disk.origin == DiskOrigin::Network, "network storage: it may belong to another machine"),
        (disk.is_ephemeral(), "temporary: emptied when the machine is stopped"),
        (blocks.device(&disk.path).is_some_and(|device| device.read_only), "read-only"),
        (disk.size < MIN_VOLUME_BYTES, "too small"),
    ];
    let faults = faults.into_iter().filter(|(has, _)| *has).map(|(_, fault)| fault.to_owned());
    InspectedDisk { usage: faults.chain(describe_disk_usage(blocks, &disk.path)).collect(), disk }
}

/// Lists for the operator what is on a disk, starting with mounts, which are the most informative.
/// The list is empty if the disk is known to be unused.
fn describe_disk_usage(blocks: &BlockDeviceFacts, path: &str) -> Vec<String> {
    let Some(probe) = blocks.scans.get(path) else {
        let reason = if blocks.timed_out {
            "not known: a disk of this machine does not answer"
        } else {
            "something unknown"
        };
        return vec![reason.to_owned()];
    };

    let tree = blocks.device_tree(&probe.path);
    let mounted: Vec<&str> =
        tree.iter().map(|d| d.mountpoint.as_str()).filter(|m| !m.is_empty()).collect();
    let mut usage = Vec::new();
    if !mounted.is_empty() {
        usage.push(format!("in use: {}", mounted.join(", ")));
    }

    usage.extend(probe.users.iter().map(|user| format!("in use: {user}")));
    let volumes = tree
        .iter()
        .filter_map(|d| blocks.physical_volume(&format!("/dev/{}", d.kname)))
        .filter(|pv| !pv.vg.is_empty());
    usage.extend(volumes.map(|pv| format!("volume group {}", pv.vg)));
    usage.extend(describe_signatures(probe));
    if usage.is_empty() {
        // Plain dm-crypt, for example, leaves no signature.
        usage.extend(
            tree.iter().skip(1).map(|device| format!("in use: {} ({})", device.name, device.kind)),
        );
    }
    usage
}

/// Lists the file system, partition table or other data on a probed device, followed by the file
/// systems of its partitions.
fn describe_signatures(probe: &DeviceScan) -> Vec<String> {
    if probe.is_empty() {
        return Vec::new();
    }
    let content = match (probe.signature_type(), probe.partition_table(), &probe.unreadable) {
        (Some(fs), _, _) => {
            probe.label().map_or_else(|| fs.to_owned(), |label| format!("{fs} {label:?}"))
        }
        (None, Some(table), _) => {
            format!("{table} table, {}", format_count(probe.partitions.len(), "partition"))
        }
        (None, None, Some(why)) => format!("not readable: {why}"),
        (None, None, None) => probe
            .foreign_data
            .clone()
            .unwrap_or_else(|| format!("signatures: {}", probe.signatures.join(", "))),
    };
    let mut parts: Vec<String> =
        probe.partitions.iter().filter_map(DeviceScan::signature_type).map(str::to_owned).collect();
    parts.dedup();
    [content].into_iter().chain(parts).collect()
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;

    use super::*;

    #[test]
    fn local_machine_can_be_discovered() {
        let machine = discover_machine(
            &bare_node("here", NodeSshConfig::default()),
            &mut LocalTransport::new("here"),
        )
        .unwrap();
        assert!(!machine.hostname.is_empty() && !machine.os.pretty.is_empty());
        assert!(machine.addresses.iter().all(|a| !a.address.is_loopback()));
    }

    #[test]
    fn disk_usage_is_described() {
        let text = "NAME=\"sda\" KNAME=\"sda\" PKNAME=\"\" TYPE=\"disk\" SIZE=\"4096\" RO=\"0\" \
                    MOUNTPOINT=\"\"\n\
                    NAME=\"sda1\" KNAME=\"sda1\" PKNAME=\"sda\" TYPE=\"part\" SIZE=\"2048\" \
                    RO=\"0\" MOUNTPOINT=\"/\"\n\
                    @ /dev/sda\n\
                    disk /dev/sda\n\
                    PTTYPE=gpt\n\
                    status 0\n\
                    place 0 8\n\
                    part /dev/sda1\n\
                    TYPE=ext4\n\
                    status 0\n\
                    place 1 4\n\
                    @ /dev/sdb\n\
                    disk /dev/sdb\n\
                    status 2\n\
                    place 0 8\n";

        let blocks = block::parse_block_devices(text).unwrap();
        assert_eq!(
            describe_disk_usage(&blocks, "/dev/sda"),
            ["in use: /", "gpt table, 1 partition", "ext4"]
        );
        assert!(describe_disk_usage(&blocks, "/dev/sdb").is_empty());
        assert_eq!(describe_disk_usage(&blocks, "/dev/sdc").len(), 1);
        assert!(
            describe_disk_usage(
                &BlockDeviceFacts { timed_out: true, ..BlockDeviceFacts::default() },
                "/dev/sdb"
            )[0]
            .contains("does not answer")
        );

        let empty = |model: &str| {
            let disk = DiscoveredDisk {
                path: "/dev/sdb".to_owned(),
                id: None,
                size: 1 << 30,
                model: model.to_owned(),
                origin: Default::default(),
            };
            inspect_disk(&blocks, disk).usage.is_empty()
        };
        assert!(
            empty("Amazon Elastic Block Store") && !empty("Amazon EC2 NVMe Instance Storage"),
            "nobody takes the second by itself"
        );
    }

    #[test]
    fn disk_that_may_belong_to_another_user_is_not_free() {
        let describe = |origin: DiskOrigin, devices: &str, inspection: &str| {
            let text = format!(
                "KNAME=\"sdb\"\n{devices}@ /dev/sdb\ndisk /dev/sdb\nstatus 2\nplace 0 8\n@ use\n\
                 {inspection}"
            );
            let disk = DiscoveredDisk {
                path: "/dev/sdb".to_owned(),
                id: None,
                size: 1 << 30,
                model: String::new(),
                origin,
            };
            inspect_disk(&block::parse_block_devices(&text).unwrap(), disk).usage.join("; ")
        };

        assert_eq!(describe(DiskOrigin::Local, "", ""), "");
        assert!(
            describe(DiskOrigin::Virtual, "", "").contains("guest")
                && describe(DiskOrigin::Network, "", "").contains("network")
        );
        assert_eq!(
            describe(DiskOrigin::Local, "", "/dev/sdb user kvm (pid 7) has it open\n"),
            "in use: kvm (pid 7) has it open"
        );
        assert_eq!(describe(DiskOrigin::Local, "", "/dev/sdb data raw data\n"), "raw data");

        let mapping = "NAME=\"vault\" KNAME=\"dm-0\" PKNAME=\"sdb\" TYPE=\"crypt\"\n";
        assert_eq!(describe(DiskOrigin::Local, mapping, ""), "in use: vault (crypt)");
    }

    #[test]
    fn read_only_or_small_disk_is_not_free() {
        let usage = |read_only: u8, size: u64| {
            let text = format!(
                "KNAME=\"sdb\" RO=\"{read_only}\"\n\
                 @ /dev/sdb\n\
                 disk /dev/sdb\n\
                 status 2\n\
                 place 0 8\n"
            );
            inspect_disk(
                &block::parse_block_devices(&text).unwrap(),
                DiscoveredDisk {
                    path: "/dev/sdb".to_owned(),
                    id: None,
                    size,
                    model: String::new(),
                    origin: Default::default(),
                },
            )
            .usage
            .join("; ")
        };
        assert_eq!(
            [usage(0, 1 << 30), usage(1, 1 << 30), usage(0, 4 << 20)],
            ["", "read-only", "too small"]
        );
    }
}
