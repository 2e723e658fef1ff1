//! What a machine is that no inventory describes yet: its name, its networks, its disks and what is on them.

use std::net::Ipv4Addr;

use super::{DEADLINE, ask, text};
use crate::fact::FactError;
use crate::fact::block::{self, Blocks, Probe};
use crate::fact::disk::{self, Disk, DiskOrigin};
use crate::fact::network::{self, Address};
use crate::fact::place::{self, Place};
use crate::fact::system;
use crate::inventory::model::{Node, SMALLEST_VOLUME, Ssh};
use crate::remote::Transport;

/// A machine as it was found.
#[derive(Debug, Clone, PartialEq)]
pub struct Machine {
    /// What `uname -n` says.
    pub hostname: String,
    /// Its system, for people.
    pub system: String,
    /// Its addresses, but for those that every machine has.
    pub addresses: Vec<Address>,
    pub place: Place,
    pub disks: Vec<Found>,
}

/// A disk as it was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    pub disk: Disk,
    /// What is on it; nothing at all when empty.
    pub holds: Vec<String>,
}

/// A node that only says where to connect to.
pub fn bare_node(name: &str, ssh: Ssh) -> Node {
    Node {
        name: name.to_owned(),
        address: Ipv4Addr::UNSPECIFIED,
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

/// Looks at a machine, changing nothing.
pub fn look(node: &Node, transport: &mut dyn Transport) -> Result<Machine, String> {
    let fact = |e: FactError| format!("{}: {e}", node.name);
    let answers = ask(node, transport, &[system::ask(&[]), disk::ask(), network::ask(), place::ask()], DEADLINE)?;
    let system = system::parse(text(&answers, "system")).map_err(fact)?;
    let disks = disk::parse(text(&answers, "disks")).map_err(fact)?;
    let network = network::parse(text(&answers, "network")).map_err(fact)?;
    let mut place = place::parse(text(&answers, "place")).map_err(fact)?;
    // Whatever its ports look like: a login came in by it.
    place.inner.retain(|bridge| place.reached.and_then(|address| network.interface_of(address)) != Some(bridge.as_str()));
    let paths: Vec<String> = disks.iter().map(|d| d.path.clone()).collect();
    let answers = ask(node, transport, &[block::ask(&paths, true)], DEADLINE)?;
    let blocks = block::parse(text(&answers, "block")).map_err(fact)?;
    Ok(Machine {
        hostname: system.hostname,
        system: system.os.pretty,
        addresses: network.addresses.into_iter().filter(|a| !a.address.is_loopback() && !a.address.is_link_local()).collect(),
        place,
        disks: disks.into_iter().map(|disk| found(&blocks, disk)).collect(),
    })
}

/// A disk with what is on it. One that is of no use counts as taken, or the metadata and all chunks could lie on such disks: the
/// boot areas of an eMMC and the virtual media of a server's controller are the smallest empty ones.
fn found(blocks: &Blocks, disk: Disk) -> Found {
    let faults = [
        (disk.origin == DiskOrigin::Virtual, "virtual: it may belong to a guest"),
        (disk.origin == DiskOrigin::Network, "network storage: it may belong to another machine"),
        (disk.is_temporary(), "temporary: emptied when the machine is stopped"),
        (blocks.device(&disk.path).is_some_and(|device| device.read_only), "read-only"),
        (disk.size < SMALLEST_VOLUME, "too small"),
    ];
    let faults = faults.into_iter().filter(|(has, _)| *has).map(|(_, fault)| fault.to_owned());
    Found { holds: faults.chain(holds(blocks, &disk.path)).collect(), disk }
}

/// What is on a disk, for people: mounts first, for they tell most.
fn holds(blocks: &Blocks, path: &str) -> Vec<String> {
    let Some(probe) = blocks.probes.get(path) else {
        let why = if blocks.hangs { "not known: a disk of this machine does not answer" } else { "something unknown" };
        return vec![why.to_owned()];
    };
    let tree = blocks.tree(&probe.path);
    let mounted: Vec<&str> = tree.iter().map(|d| d.mountpoint.as_str()).filter(|m| !m.is_empty()).collect();
    let mut all = Vec::new();
    if !mounted.is_empty() {
        all.push(format!("in use: {}", mounted.join(", ")));
    }
    all.extend(probe.users.iter().map(|user| format!("in use: {user}")));
    let volumes = tree.iter().filter_map(|d| blocks.pv(&format!("/dev/{}", d.kname))).filter(|pv| !pv.vg.is_empty());
    all.extend(volumes.map(|pv| format!("volume group {}", pv.vg)));
    all.extend(signatures(probe));
    if all.is_empty() {
        // Plain dm-crypt, for example, leaves no signature.
        all.extend(tree.iter().skip(1).map(|device| format!("in use: {} ({})", device.name, device.kind)));
    }
    all
}

fn signatures(probe: &Probe) -> Vec<String> {
    if probe.is_empty() {
        return Vec::new();
    }
    let own = match (probe.fs(), probe.table(), &probe.unreadable) {
        (Some(fs), _, _) => probe.label().map_or_else(|| fs.to_owned(), |label| format!("{fs} {label:?}")),
        (None, Some(table), _) => format!("{table} table, {} partitions", probe.partitions.len()),
        (None, None, Some(why)) => format!("not readable: {why}"),
        (None, None, None) => probe.foreign_data.clone().unwrap_or_else(|| format!("signatures: {}", probe.signatures.join(", "))),
    };
    let mut parts: Vec<String> = probe.partitions.iter().filter_map(Probe::fs).map(str::to_owned).collect();
    parts.dedup();
    [own].into_iter().chain(parts).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::local::LocalTransport;

    #[test]
    fn this_machine_can_be_looked_at() {
        let machine = look(&bare_node("here", Ssh::default()), &mut LocalTransport::new("here")).unwrap();
        assert!(!machine.hostname.is_empty() && !machine.system.is_empty());
        assert!(machine.addresses.iter().all(|a| !a.address.is_loopback()));
    }

    #[test]
    fn what_is_on_a_disk_is_told() {
        let text = "NAME=\"sda\" KNAME=\"sda\" PKNAME=\"\" TYPE=\"disk\" SIZE=\"4096\" RO=\"0\" MOUNTPOINT=\"\"\n\
                    NAME=\"sda1\" KNAME=\"sda1\" PKNAME=\"sda\" TYPE=\"part\" SIZE=\"2048\" RO=\"0\" MOUNTPOINT=\"/\"\n\
                    @ /dev/sda\ndisk /dev/sda\nPTTYPE=gpt\nstatus 0\nplace 0 8\npart /dev/sda1\nTYPE=ext4\nstatus 0\nplace 1 4\n\
                    @ /dev/sdb\ndisk /dev/sdb\nstatus 2\nplace 0 8\n";
        let blocks = block::parse(text).unwrap();
        assert_eq!(holds(&blocks, "/dev/sda"), ["in use: /", "gpt table, 1 partitions", "ext4"]);
        assert!(holds(&blocks, "/dev/sdb").is_empty());
        assert_eq!(holds(&blocks, "/dev/sdc").len(), 1);
        assert!(holds(&Blocks { hangs: true, ..Blocks::default() }, "/dev/sdb")[0].contains("does not answer"));
        let empty = |model: &str| {
            let disk = Disk { path: "/dev/sdb".to_owned(), id: None, size: 1 << 30, model: model.to_owned(), origin: Default::default() };
            found(&blocks, disk).holds.is_empty()
        };
        assert!(empty("Amazon Elastic Block Store") && !empty("Amazon EC2 NVMe Instance Storage"), "nobody takes the second by itself");
    }

    #[test]
    fn a_disk_that_may_be_somebody_elses_is_not_empty() {
        let describe = |origin: DiskOrigin, devices: &str, inspection: &str| {
            let text = format!("KNAME=\"sdb\"\n{devices}@ /dev/sdb\ndisk /dev/sdb\nstatus 2\nplace 0 8\n@ use\n{inspection}");
            let disk = Disk { path: "/dev/sdb".to_owned(), id: None, size: 1 << 30, model: String::new(), origin };
            found(&block::parse(&text).unwrap(), disk).holds.join("; ")
        };
        assert_eq!(describe(DiskOrigin::Local, "", ""), "");
        assert!(describe(DiskOrigin::Virtual, "", "").contains("guest") && describe(DiskOrigin::Network, "", "").contains("network"));
        assert_eq!(describe(DiskOrigin::Local, "", "/dev/sdb user kvm (pid 7) has it open\n"), "in use: kvm (pid 7) has it open");
        assert_eq!(describe(DiskOrigin::Local, "", "/dev/sdb data raw data\n"), "raw data");
        let mapping = "NAME=\"vault\" KNAME=\"dm-0\" PKNAME=\"sdb\" TYPE=\"crypt\"\n";
        assert_eq!(describe(DiskOrigin::Local, mapping, ""), "in use: vault (crypt)");
    }

    #[test]
    fn a_disk_of_no_use_is_not_empty() {
        let told = |read_only: u8, size: u64| {
            let text = format!("KNAME=\"sdb\" RO=\"{read_only}\"\n@ /dev/sdb\ndisk /dev/sdb\nstatus 2\nplace 0 8\n");
            found(
                &block::parse(&text).unwrap(),
                Disk { path: "/dev/sdb".to_owned(), id: None, size, model: String::new(), origin: Default::default() },
            )
            .holds
            .join("; ")
        };
        assert_eq!([told(0, 1 << 30), told(1, 1 << 30), told(0, 4 << 20)], ["", "read-only", "too small"]);
    }
}
