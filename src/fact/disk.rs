//! The disks of a machine that nothing is known of: their lasting names, sizes and models.

use super::{FactError, Question};

const NAME: &str = "disks";

/// A whole disk, or one that several paths lead to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disk {
    /// The kernel's name: `/dev/sdb`. It may be another disk's after a boot.
    pub path: String,
    /// A name that stays: `/dev/disk/by-id/…`, where there is one.
    pub id: Option<String>,
    /// Bytes.
    pub size: u64,
    /// Maker's name for it; may be empty.
    pub model: String,
    /// Where its blocks are stored.
    pub origin: DiskOrigin,
}

/// Where the blocks of a disk are stored. Only a local disk can be assumed to belong to this machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskOrigin {
    /// Attached to this machine, or given to it by its hypervisor.
    #[default]
    Local,
    /// Made by software on this machine, usually for a guest: a ZFS volume, for example.
    Virtual,
    /// On another machine: iSCSI, Fibre Channel, NVMe over Fabrics, Ceph RBD, NBD, ATA over Ethernet.
    Network,
}

impl DiskOrigin {
    /// Classifies a device by its path in sysfs and, for NVMe, by its controller's transport.
    fn classify(sysfs: &str, transport: &str) -> Self {
        let has_part = |prefixes: &[&str]| sysfs.split('/').any(|part| prefixes.iter().any(|prefix| part.starts_with(prefix)));
        let network = ["session", "rport-", "nvme-fabrics", "rbd", "nbd", "rnbd", "etherd!", "scini"];
        if has_part(&network) || !["", "pcie"].contains(&transport) {
            Self::Network
        } else if has_part(&["zd", "tcm_loop"]) || sysfs.contains("/virtual/block/") {
            Self::Virtual
        } else {
            Self::Local
        }
    }
}

impl Disk {
    /// The name to write down.
    pub fn lasting(&self) -> &str {
        self.id.as_deref().unwrap_or(&self.path)
    }

    /// Whether a cloud empties it when the machine is stopped, by its model at Amazon, Azure and Google. What lasts at Google is
    /// `nvme_card-pd` or `PersistentDisk`.
    pub fn is_temporary(&self) -> bool {
        let local = ["Amazon EC2 NVMe Instance Storage", "Microsoft NVMe Direct Disk", "EphemeralDisk"];
        let number = self.model.strip_prefix("nvme_card");
        local.iter().any(|model| self.model.starts_with(model)) || number.is_some_and(|n| n.chars().all(|c| c.is_ascii_digit()))
    }
}

/// Asks. Of a disk with several paths (multipath) only the whole is told.
pub fn ask() -> Question {
    let script = r#"many() { read -r u 2>/dev/null <"$1/dm/uuid" && case $u in mpath-*) true ;; *) false ;; esac; }
origin() {
  held=
  for l in "$2"/slaves/*; do [ ! -e "$l" ] || { (origin "$1" "$l"); held=1; }; done
  [ -z "$held" ] || return 0
  t=
  for l in "$2"/device/transport "$2"/device/nvme*/transport; do [ ! -f "$l" ] || read -r t <"$l"; done
  echo "origin $1 $(readlink -f "$2") $t"
}
for d in /sys/block/*; do
  n=${d##*/} m=
  case $n in loop* | ram* | zram* | sr* | fd* | nbd* | drbd*) continue ;; esac
  p=/dev/$n
  case $n in
    *!*) p=/dev/${n%%!*}/${n#*!} ;;
    dm-*) many "$d" && read -r m <"$d/dm/name" || continue; p=/dev/mapper/$m m=multipath ;;
  esac
  for h in "$d"/holders/*; do if many "$h"; then continue 2; fi; done
  read -r s <"$d/size" && [ "$s" -gt 0 ] || continue
  [ -n "$m" ] || read -r m 2>/dev/null <"$d/device/model"
  echo "disk $p $s $m"
  origin "$p" "$d"
done
for l in /dev/disk/by-id/*; do
  [ ! -b "$l" ] || echo "id $(readlink -f "$l") $l"
done
for l in /dev/mapper/*; do
  [ ! -L "$l" ] || echo "same $(readlink -f "$l") $l"
done
:
"#;
    Question { name: NAME.to_owned(), script: script.to_owned() }
}

pub fn parse(answer: &str) -> Result<Vec<Disk>, FactError> {
    let (mut disks, mut ids, mut same) = (Vec::<Disk>::new(), Vec::new(), Vec::new());
    for line in answer.lines() {
        let error = || FactError::new(NAME, "a disk or its name", line);
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next()) {
            (Some("disk"), Some(path), Some(sectors)) => {
                let size = sectors.parse::<u64>().map_err(|_| error())? * 512;
                let model = words.next().unwrap_or_default().trim().to_owned();
                disks.push(Disk { path: path.to_owned(), id: None, size, model, origin: DiskOrigin::Local });
            }
            // A RAID or a multipath disk has a line for each device under it.
            (Some("origin"), Some(path), Some(sysfs)) => {
                let disk = disks.iter_mut().find(|disk| disk.path == path).ok_or_else(error)?;
                disk.origin = disk.origin.max(DiskOrigin::classify(sysfs, words.next().unwrap_or_default()));
            }
            (Some("id"), Some(path), Some(name)) => ids.push((path, name)),
            (Some("same"), Some(path), Some(name)) => same.push((path, name)),
            _ => return Err(error()),
        }
    }
    for disk in &mut disks {
        let real = same.iter().find(|(_, name)| *name == disk.path).map_or(disk.path.as_str(), |(path, _)| path);
        let names = ids.iter().filter(|(path, _)| *path == real).map(|(_, name)| *name);
        disk.id = names.min_by_key(|name| (rank(name), *name)).map(str::to_owned);
    }
    Ok(disks)
}

/// Names with the model and the serial number come before bare numbers.
fn rank(id: &str) -> u8 {
    let name = id.rsplit('/').next().unwrap_or_default();
    let bare = ["wwn-", "nvme-eui.", "nvme-nvme.", "scsi-3", "lvm-pv-uuid-", "md-uuid-", "dm-uuid-"];
    u8::from(bare.iter().any(|start| name.starts_with(start)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn disks_get_the_name_that_says_most() {
        let disks = parse(
            "disk /dev/sda 1000 QEMU HARDDISK\ndisk /dev/sdb 2000 \ndisk /dev/mapper/mpatha 4000 multipath\n\
             id /dev/sda /dev/disk/by-id/wwn-0x5\nid /dev/sda /dev/disk/by-id/ata-QEMU_1\nid /dev/sda1 /dev/disk/by-id/ata-QEMU_1-part1\n\
             id /dev/dm-3 /dev/disk/by-id/dm-name-mpatha\nsame /dev/dm-3 /dev/mapper/mpatha\n",
        )
        .unwrap();
        let told: Vec<_> = disks.iter().map(|d| (d.path.as_str(), d.lasting(), d.size, d.model.as_str())).collect();
        assert_eq!(
            told,
            [
                ("/dev/sda", "/dev/disk/by-id/ata-QEMU_1", 512_000, "QEMU HARDDISK"),
                ("/dev/sdb", "/dev/sdb", 1_024_000, ""),
                ("/dev/mapper/mpatha", "/dev/disk/by-id/dm-name-mpatha", 2_048_000, "multipath"),
            ]
        );
        assert!(parse("disk /dev/sda much\n").is_err() && parse("hello\n").is_err());
    }

    #[test]
    fn disks_that_a_stop_empties_are_known_by_their_model() {
        let disks = parse(
            "disk /dev/nvme0n1 9 Amazon Elastic Block Store\ndisk /dev/nvme1n1 9 Amazon EC2 NVMe Instance Storage\n\
             disk /dev/nvme0n2 9 MSFT NVMe Accelerator v1.0\ndisk /dev/nvme2n1 9 Microsoft NVMe Direct Disk v2\n\
             disk /dev/nvme3n1 9 nvme_card-pd\ndisk /dev/nvme4n1 9 nvme_card\ndisk /dev/nvme5n1 9 nvme_card1\n\
             disk /dev/sda 9 PersistentDisk\ndisk /dev/sdb 9 EphemeralDisk\ndisk /dev/vda 9 \n",
        )
        .unwrap();
        let temporary: Vec<&str> = disks.iter().filter(|disk| disk.is_temporary()).map(|disk| disk.path.as_str()).collect();
        assert_eq!(temporary, ["/dev/nvme1n1", "/dev/nvme2n1", "/dev/nvme4n1", "/dev/nvme5n1", "/dev/sdb"]);
    }

    #[test]
    fn disks_of_guests_and_of_other_machines_are_not_local() {
        let sys = Folder::with(&[("devices/virtual/nvme-subsystem/nvme-subsys1/nvme1n1/device/nvme1/transport", "tcp\n")]);
        sys.put("devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1/device/nvme0/transport", "pcie\n");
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
            sys.put(&format!("devices/{path}/size"), "2048\n");
            sys.link(&format!("block/{}", name(path)), &sys.at(&format!("devices/{path}")));
        }
        for (raid, member) in [("md0", "sda"), ("md1", "sda"), ("md1", "sdb")] {
            sys.link(&format!("block/{raid}/slaves/{member}"), &sys.at(&format!("block/{member}")));
        }
        let disks = parse(&printed(&ask().script.replace("/sys/block", &sys.at("block")))).unwrap();
        for (path, origin) in cases {
            assert_eq!(disks.iter().find(|disk| disk.path == format!("/dev/{}", name(path))).unwrap().origin, origin, "{path}");
        }
    }

    #[test]
    fn this_machine_answers() {
        parse(&printed(&ask().script)).unwrap();
    }
}
