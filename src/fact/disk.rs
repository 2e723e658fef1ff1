//! Lists the disks of a machine that no inventory describes yet, with their stable names, sizes and
//! models. The entry points are [`disk_probe`] and [`parse_disks`].

use super::{FactError, ShellProbe};

const NAME: &str = "disks";
const SCRIPT: &str = include_str!("disk/probe.sh");

/// A whole disk or a multipath device found on a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiscoveredDisk {
    /// The kernel's name, such as `/dev/sdb`. After a reboot it may refer to another disk.
    pub path: String,
    /// A stable name under `/dev/disk/by-id`, if there is one.
    pub id: Option<String>,
    /// Bytes.
    pub size: u64,
    /// The manufacturer's model name; may be empty.
    pub model: String,
    /// Where its blocks are stored.
    pub origin: DiskOrigin,
}

/// Where the blocks of a disk are stored. Only a local disk can be assumed to belong to this
/// machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskOrigin {
    /// Attached to this machine, or given to it by its hypervisor.
    #[default]
    Local,
    /// Made by software on this machine, usually for a guest: a ZFS volume, for example.
    Virtual,
    /// On another machine: iSCSI, Fibre Channel, NVMe over Fabrics, Ceph RBD, NBD, ATA over
    /// Ethernet.
    Network,
}

impl DiskOrigin {
    /// Classifies a device by its path in sysfs and, for NVMe, by its controller's transport.
    fn classify(sysfs: &str, transport: &str) -> Self {
        let has_part = |prefixes: &[&str]| {
            sysfs.split('/').any(|part| prefixes.iter().any(|prefix| part.starts_with(prefix)))
        };
        let network =
            ["session", "rport-", "nvme-fabrics", "rbd", "nbd", "rnbd", "etherd!", "scini"];
        if has_part(&network) || !["", "pcie"].contains(&transport) {
            Self::Network
        } else if has_part(&["zd", "tcm_loop"]) || sysfs.contains("/virtual/block/") {
            Self::Virtual
        } else {
            Self::Local
        }
    }
}

impl DiscoveredDisk {
    /// Returns the path to write into an inventory: the stable name if there is one, else the
    /// kernel's name.
    pub fn stable_path(&self) -> &str {
        self.id.as_deref().unwrap_or(&self.path)
    }

    /// Returns whether the model is an instance store of Amazon, Azure or Google, which is erased
    /// when the machine stops. Google's persistent models are `nvme_card-pd` and `PersistentDisk`.
    pub fn is_ephemeral(&self) -> bool {
        let ephemeral_models =
            ["Amazon EC2 NVMe Instance Storage", "Microsoft NVMe Direct Disk", "EphemeralDisk"];
        let number = self.model.strip_prefix("nvme_card");
        ephemeral_models.iter().any(|model| self.model.starts_with(model))
            || number.is_some_and(|n| n.chars().all(|c| c.is_ascii_digit()))
    }
}

/// Builds the probe that lists all whole disks. A multipath disk is listed once, without its
/// individual paths.
pub fn disk_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: SCRIPT.to_owned() }
}

/// Parses the output of [`disk_probe`] and gives each disk its most descriptive stable name.
pub fn parse_disks(output: &str) -> Result<Vec<DiscoveredDisk>, FactError> {
    let mut disks = Vec::<DiscoveredDisk>::new();
    let mut ids = Vec::new();
    let mut mapper_links = Vec::new();
    for line in output.lines() {
        let error = || FactError::new(NAME, "a disk or its name", line);
        let mut fields = line.splitn(4, ' ');
        match (fields.next(), fields.next(), fields.next()) {
            (Some("disk"), Some(path), Some(sectors)) => {
                let size = sectors.parse::<u64>().map_err(|_| error())? * 512;
                let model = fields.next().unwrap_or_default().trim().to_owned();
                disks.push(DiscoveredDisk {
                    path: path.to_owned(),
                    id: None,
                    size,
                    model,
                    origin: DiskOrigin::Local,
                });
            }
            // A RAID or a multipath disk has a line for each device under it.
            (Some("origin"), Some(path), Some(sysfs)) => {
                let disk = disks.iter_mut().find(|disk| disk.path == path).ok_or_else(error)?;
                disk.origin =
                    disk.origin.max(DiskOrigin::classify(sysfs, fields.next().unwrap_or_default()));
            }
            (Some("id"), Some(path), Some(name)) => ids.push((path, name)),
            (Some("same"), Some(path), Some(name)) => mapper_links.push((path, name)),
            _ => return Err(error()),
        }
    }

    for disk in &mut disks {
        let real = mapper_links
            .iter()
            .find(|(_, name)| *name == disk.path)
            .map_or(disk.path.as_str(), |(path, _)| path);
        let names = ids.iter().filter(|(path, _)| *path == real).map(|(_, name)| *name);
        disk.id = names.min_by_key(|name| (stable_name_rank(name), *name)).map(str::to_owned);
    }
    Ok(disks)
}

/// Returns the sort key of a `/dev/disk/by-id` name: 0 for one with model and serial number, which
/// is preferred, and 1 for a bare number.
fn stable_name_rank(id: &str) -> u8 {
    let name = id.rsplit('/').next().unwrap_or_default();
    let bare =
        ["wwn-", "nvme-eui.", "nvme-nvme.", "scsi-3", "lvm-pv-uuid-", "md-uuid-", "dm-uuid-"];
    u8::from(bare.iter().any(|start| name.starts_with(start)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn disks_get_their_most_descriptive_stable_name() {
        let disks = parse_disks(
            "disk /dev/sda 1000 QEMU HARDDISK\n\
             disk /dev/sdb 2000 \n\
             disk /dev/mapper/mpatha 4000 multipath\n\
             id /dev/sda /dev/disk/by-id/wwn-0x5\n\
             id /dev/sda /dev/disk/by-id/ata-QEMU_1\n\
             id /dev/sda1 /dev/disk/by-id/ata-QEMU_1-part1\n\
             id /dev/dm-3 /dev/disk/by-id/dm-name-mpatha\n\
             same /dev/dm-3 /dev/mapper/mpatha\n",
        )
        .unwrap();

        let actual: Vec<_> = disks
            .iter()
            .map(|d| (d.path.as_str(), d.stable_path(), d.size, d.model.as_str()))
            .collect();
        assert_eq!(
            actual,
            [
                ("/dev/sda", "/dev/disk/by-id/ata-QEMU_1", 512_000, "QEMU HARDDISK"),
                ("/dev/sdb", "/dev/sdb", 1_024_000, ""),
                ("/dev/mapper/mpatha", "/dev/disk/by-id/dm-name-mpatha", 2_048_000, "multipath"),
            ]
        );
        assert!(parse_disks("disk /dev/sda much\n").is_err() && parse_disks("hello\n").is_err());
    }

    #[test]
    fn ephemeral_disks_are_recognized_by_model() {
        let disks = parse_disks(
            "disk /dev/nvme0n1 9 Amazon Elastic Block Store\n\
             disk /dev/nvme1n1 9 Amazon EC2 NVMe Instance Storage\n\
             disk /dev/nvme0n2 9 MSFT NVMe Accelerator v1.0\n\
             disk /dev/nvme2n1 9 Microsoft NVMe Direct Disk v2\n\
             disk /dev/nvme3n1 9 nvme_card-pd\n\
             disk /dev/nvme4n1 9 nvme_card\n\
             disk /dev/nvme5n1 9 nvme_card1\n\
             disk /dev/sda 9 PersistentDisk\n\
             disk /dev/sdb 9 EphemeralDisk\n\
             disk /dev/vda 9 \n",
        )
        .unwrap();

        let temporary: Vec<&str> = disks
            .iter()
            .filter(|disk| disk.is_ephemeral())
            .map(|disk| disk.path.as_str())
            .collect();
        assert_eq!(
            temporary,
            ["/dev/nvme1n1", "/dev/nvme2n1", "/dev/nvme4n1", "/dev/nvme5n1", "/dev/sdb"]
        );
    }

    #[test]
    fn disks_of_guests_and_of_other_machines_are_not_local() {
        let sys = FakeNodeDir::with_files(&[(
            "devices/virtual/nvme-subsystem/nvme-subsys1/nvme1n1/device/nvme1/transport",
            "tcp\n",
        )]);
        sys.write(
            "devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1/device/nvme0/transport",
            "pcie\n",
        );

        let cases = [
            ("pci0000:00/ata1/host0/target0:0:0/0:0:0:0/block/sda", DiskOrigin::Local),
            ("platform/host3/session1/target3:0:0/3:0:0:1/block/sdb", DiskOrigin::Network),
            ("pci0000:00/host4/rport-4:0-1/target4:0:0/4:0:0:1/block/sdc", DiskOrigin::Network),
            ("virtual/nvme-subsystem/nvme-subsys0/nvme0n1", DiskOrigin::Local),
            ("virtual/nvme-subsystem/nvme-subsys1/nvme1n1", DiskOrigin::Network),
            ("rbd/0/block/rbd0", DiskOrigin::Network),
            ("virtual/block/zd16", DiskOrigin::Virtual),
            ("virtual/block/ublkb0", DiskOrigin::Virtual),
            ("virtual/block/md0", DiskOrigin::Local),
            ("virtual/block/md1", DiskOrigin::Network),
        ];

        let name = |path: &'static str| path.rsplit('/').next().unwrap();
        for (path, _) in cases {
            sys.write(&format!("devices/{path}/size"), "2048\n");
            sys.symlink(&format!("block/{}", name(path)), &sys.path_of(&format!("devices/{path}")));
        }
        for (raid, member) in [("md0", "sda"), ("md1", "sda"), ("md1", "sdb")] {
            sys.symlink(
                &format!("block/{raid}/slaves/{member}"),
                &sys.path_of(&format!("block/{member}")),
            );
        }

        let disks = parse_disks(&run_shell(
            &disk_probe().script.replace("/sys/block", &sys.path_of("block")),
        ))
        .unwrap();
        for (path, origin) in cases {
            assert_eq!(
                disks
                    .iter()
                    .find(|disk| disk.path == format!("/dev/{}", name(path)))
                    .unwrap()
                    .origin,
                origin,
                "{path}"
            );
        }
    }

    #[test]
    fn probe_runs_on_this_machine() {
        parse_disks(&run_shell(&disk_probe().script)).unwrap();
    }
}
