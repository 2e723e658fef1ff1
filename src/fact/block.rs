//! Disks, their partitions, signatures and users, and LVM: everything needed to tell
//! "empty", "ours already" and "holds something" apart.

mod lvm;

use std::collections::BTreeMap;

use super::drbd::IS_NINE;
use super::mount::BOUNDED;
use super::{FactError, Question};
use crate::remote::shell;
use lvm::lvm_line;
pub use lvm::{Lv, Pv, Vg};

const NAME: &str = "block";
/// Seconds that all disks together may take: reading one that is busy with a hundred chunks takes a while.
const LIMIT: u32 = 40;
/// The answer where that time was over.
const HANGS: &str = "a disk hangs";

/// Type of a GPT partition for Linux LVM (UEFI partition type registered for it).
pub const GPT_LVM: &str = "e6d6d379-f507-44c2-a23c-238f2a3df928";

/// Shell function `read_ends DEVICE`: fails where its first or last 4 MiB cannot be read. There `blkid` and `wipefs` look for signatures,
/// end at the first error, and say that there are none (libblkid's probe.c, `read_buffer`).
pub const READ_ENDS: &str = r#"read_ends() {
  bytes=$(blockdev --getsize64 "$1") && dd if="$1" of=/dev/null bs=1048576 count=4 || return
  [ "$bytes" -lt 4194304 ] || dd if="$1" of=/dev/null bs=1048576 skip=$((bytes / 1048576 - 4))
} 2>/dev/null
"#;

/// Shell functions that check a device for users and for data, before it is formatted.
pub const DEVICE_CHECKS: &str = include_str!("../../playbooks/files/block-device.sh");

/// Shell function `inspect DEVICE`: prints `DEVICE user|data|unreadable TEXT` for a device that is not known to be in use. DRBD's device and
/// the volume under it are not opened exclusively, which could make a mount or an attach fail. Needs [`DEVICE_CHECKS`] and [`IS_NINE`].
const INSPECT: &str = r#"inspect() {
  case $1 in
    /dev/drbd*) ! grep -q "^$1 " /proc/mounts || return ;;
    *) held=$(is_mounted_or_held "$1"); case $? in 0) return ;; 2) echo "$1 user $held" ;; esac ;;
  esac
  signature=$(blkid -p -o value -s TYPE -s PTTYPE "$1" 2>&1) node=$(readlink -f "$1")
  if grep -qs '^LVM-' "/sys/class/block/${node##*/}/dm/uuid" && { [ "$signature" = drbd ] || is_nine "$1"; }; then return; fi
  case $1 in /dev/drbd*) ;; *) list_users "$1" 3 | while read -r user; do echo "$1 user $user"; done ;; esac
  [ -z "$signature" ] || return
  data=$(find_foreign_data "$1") || echo "$1 unreadable read errors"
  [ -z "$data" ] || echo "$1 data $data"
}
"#;

/// One line of `lsblk -P -b`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Device {
    /// Kernel name: `sdb1`, `dm-0`.
    pub kname: String,
    /// Name as `lsblk` shows it: `sdb1`, `vgdrbr-mfs`.
    pub name: String,
    /// Kernel name of the device it lies on; empty for disks.
    pub parent: String,
    /// `disk`, `part`, `lvm`, `raid1`, `crypt`, `rom`, `loop`…
    pub kind: String,
    /// Bytes.
    pub size: u64,
    /// Not writable.
    pub read_only: bool,
    /// Where mounted, `[SWAP]`, or empty.
    pub mountpoint: String,
}

/// What low-level probing finds on a device, past all caches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Probe {
    /// Name with links resolved: `/dev/sdb` for `/dev/disk/by-id/…`.
    pub path: String,
    /// `blkid -p`: `TYPE`, `LABEL`, `UUID`, `PTTYPE`, `PART_ENTRY_TYPE`, `PART_ENTRY_NAME`…
    pub tags: BTreeMap<String, String>,
    /// Several signatures contradict each other (blkid's status 8).
    pub ambivalent: bool,
    /// The device could not be read, in blkid's words (a DRBD secondary: "Wrong medium type").
    pub unreadable: Option<String>,
    /// Types of all signatures `wipefs` lists; it sees more than blkid does (a lone backup GPT, remains of RAID).
    pub signatures: Vec<String>,
    /// First sector of a partition (512 bytes each); 0 for whole devices.
    pub start: u64,
    /// Sectors of 512 bytes; 0 when unknown.
    pub sectors: u64,
    /// Bytes of the disk's own sectors, in which tools for partitions count; 0 when unknown.
    pub sector: u64,
    /// Its name in the world, where a storage system (SAN, iSCSI) gave it one: several hosts may see the same disk.
    pub wwid: Option<String>,
    pub partitions: Vec<Probe>,
    /// On a disk that looks empty: type of a file system that stands again as soon as a partition over all of it is made.
    pub buried: Option<String>,
    /// Users that `lsblk` does not show, in words: processes, exclusive opens, loop devices, and checks that failed.
    pub users: Vec<String>,
    /// On a device without a signature: a description of sampled data that mfsctl did not write.
    pub foreign_data: Option<String>,
}

/// Facts of block devices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Blocks {
    pub devices: Vec<Device>,
    /// The devices asked for that exist, by the name asked for.
    pub probes: BTreeMap<String, Probe>,
    /// Whether LVM's tools are installed; without them the lists below are empty whatever the disks hold.
    pub lvm: bool,
    /// Whether `pvs` or `lvs` failed: the lists below may then be incomplete.
    pub lvm_failed: bool,
    pub pvs: Vec<Pv>,
    pub vgs: Vec<Vg>,
    pub lvs: Vec<Lv>,
    /// A disk does not answer: nothing of all this is known.
    pub hangs: bool,
}

impl Probe {
    /// Type of file system, RAID or LVM signature.
    pub fn fs(&self) -> Option<&str> {
        self.tags.get("TYPE").map(String::as_str)
    }

    /// Label of the file system.
    pub fn label(&self) -> Option<&str> {
        self.tags.get("LABEL").map(String::as_str)
    }

    /// Type of partition table on it: `gpt`, `dos`.
    pub fn table(&self) -> Option<&str> {
        self.tags.get("PTTYPE").map(String::as_str)
    }

    /// Whether it has neither a signature nor foreign data.
    pub fn is_empty(&self) -> bool {
        self.fs().is_none()
            && self.table().is_none()
            && !self.ambivalent
            && self.unreadable.is_none()
            && self.signatures.is_empty()
            && self.partitions.is_empty()
            && self.foreign_data.is_none()
    }
}

impl Blocks {
    /// A device by path (`/dev/sdb1`, links resolved).
    pub fn device(&self, path: &str) -> Option<&Device> {
        let name = path.strip_prefix("/dev/").unwrap_or(path);
        let mapped = name.strip_prefix("mapper/").unwrap_or(name);
        self.devices.iter().find(|d| d.kname == name || d.name == mapped)
    }

    /// Everything that lies on a device, itself first.
    pub fn tree(&self, path: &str) -> Vec<&Device> {
        let mut found: Vec<&Device> = self.device(path).into_iter().collect();
        let mut at = 0;
        while let Some(parent) = found.get(at).map(|d| d.kname.clone()) {
            for device in self.devices.iter().filter(|d| d.parent == parent) {
                if !found.iter().any(|f| f.kname == device.kname) {
                    found.push(device);
                }
            }
            at += 1;
        }
        found
    }

    /// Paths of all whole disks, for messages.
    pub fn disks(&self) -> Vec<String> {
        let mut disks: Vec<String> =
            self.devices.iter().filter(|d| d.kind == "disk" && d.parent.is_empty()).map(|d| format!("/dev/{}", d.kname)).collect();
        disks.dedup();
        disks
    }

    /// Whether two paths are of one device: LVM and mount say `/dev/mapper/mpatha` where the kernel says `dm-3`.
    pub fn same(&self, one: &str, other: &str) -> bool {
        one == other || self.device(one).zip(self.device(other)).is_some_and(|(one, other)| self.real_name(one) == self.real_name(other))
    }

    /// A disk that is itself a file system has no partitions. Some kernels see them there: one XFS superblock in 256 has the checksum of an
    /// Acorn's partition table (block/partitions/acorn.c), and the disk is then mounted by the name of such a partition.
    fn real_name<'a>(&self, device: &'a Device) -> &'a str {
        let disk = format!("/dev/{}", device.parent);
        let no_part = device.kind == "part" && self.probes.values().any(|p| p.path == disk && p.fs().is_some() && p.table().is_none());
        if no_part { &device.parent } else { &device.kname }
    }
}

/// Asks about the given devices (disks, partitions, volumes), and about LVM when `lvm` is set.
/// Nothing is asked when there is nothing to ask about. `blkid -p` and `wipefs` read the
/// devices themselves: udev's and blkid's caches may be stale or absent. Of a disk that hangs neither they nor LVM come back, LVM not
/// even after SIGKILL: nobody waits for them, and the rest of the survey is there.
///
/// Each device is also checked for users and sampled for data, as one that may be formatted.
pub fn ask(devices: &[String], lvm: bool) -> Question {
    ask_and_inspect(devices, devices, lvm)
}

/// Like [`ask`], but checks only the devices in `inspected` for users and data.
pub fn ask_and_inspect(devices: &[String], inspected: &[String], lvm: bool) -> Question {
    let mut script = String::new();
    if !devices.is_empty() {
        script += "lsblk -P -b -o NAME,KNAME,PKNAME,TYPE,SIZE,RO,MOUNTPOINT 2>/dev/null\n";
        // lsblk 2.34 and 2.35 name what lies on several devices only with the first of them.
        script += "for s in /sys/class/block/*/slaves/*; do\n\
                   [ -e \"$s\" ] || continue\n\
                   k=${s#/sys/class/block/}\n\
                   echo \"on ${k%%/*} ${s##*/}\"\n\
                   done\n";
        script += READ_ENDS;
        // blkid and wipefs of Enterprise Linux 7 are older than Ceph's BlueStore.
        script += "probe() {\n\
                   echo \"$1 $2\"\n\
                   blkid -p -o export \"$2\" 2>&1; s=$?; echo \"status $s\"\n\
                   [ \"$1\" = volume ] || [ $s -eq 0 ] || wipefs -p \"$2\" 2>/dev/null || echo 'blkid: wipefs failed'\n\
                   [ \"$1\" != volume ] && [ $s -eq 2 ] || return 0\n\
                   read_ends \"$2\" || echo 'blkid: read errors at its beginning or end'\n\
                   ! dd if=\"$2\" bs=512 count=1 2>/dev/null | grep -qa '^bluestore block device' || echo '0x0,,,ceph_bluestore'\n\
                   }\n";
        // Left out are names that different disks may share: tgtd's own, and those of VMware's and Hyper-V's disks, which their copies keep.
        script += &format!(
            "for d in {}; do\n\
             [ -b \"$d\" ] || continue\n\
             r=$d; [ ! -L \"$d\" ] || r=$(readlink -f \"$d\")\n\
             y=/sys/class/block/${{r##*/}}\n\
             echo \"@ $d\"\n\
             u=; [ ! -r \"$y/dm/uuid\" ] || read -r u <\"$y/dm/uuid\"\n\
             case $r,$u in /dev/drbd*|*,LVM-*) probe volume \"$r\"; continue ;; esac\n\
             probe disk \"$r\"\n\
             read -r n <\"$y/size\" && echo \"place 0 $n\"\n\
             [ ! -r \"$y/device/wwid\" ] || read -r u 2>/dev/null <\"$y/device/wwid\"\n\
             case $u in mpath-3*) u=naa.${{u#mpath-3}} ;; esac\n\
             case $u in naa.60000000* | naa.6000c29* | naa.60022480*) ;; naa.6*) echo \"wwid $u\" ;; esac\n\
             [ ! -r \"$y/queue/logical_block_size\" ] || {{ read -r u <\"$y/queue/logical_block_size\" && echo \"sector $u\"; }}\n\
             if [ $s -eq 2 ] && [ \"$n\" -ge 16384 ]; then\n\
             b=$(blkid -p -O 1048576 -S $(((n / 2048 - 2) * 1048576)) -o value -s TYPE \"$r\" 2>/dev/null)\n\
             [ -z \"$b\" ] || echo \"buried $b\"\n\
             fi\n\
             for p in \"$y\"/*/partition; do\n\
             [ -e \"$p\" ] || continue\n\
             p=${{p%/partition}}\n\
             probe part \"/dev/${{p##*/}}\"\n\
             while IFS='=' read -r k v; do [ \"$k\" != PARTNAME ] || echo \"name $v\"; done <\"$p/uevent\"\n\
             read -r b <\"$p/start\" && read -r n <\"$p/size\" && echo \"place $b $n\"\n\
             done\n\
             done\n",
            shell::join(devices)
        );
    }
    if !inspected.is_empty() {
        // In parallel, because each hard disk needs half a second. The pipe keeps the lines whole.
        let list = shell::join(inspected);
        script += &format!("{DEVICE_CHECKS}{IS_NINE}{INSPECT}echo '@ use'\n");
        script += &format!("for d in {list}; do if [ -b \"$d\" ]; then inspect \"$d\" & fi; done 2>/dev/null | cat\n");
    }
    if lvm {
        // LVM may name a device by a link to it; probes have links resolved.
        // Of a RAID, a thin or a cached volume only hidden parts lie on a disk, in brackets.
        script += "if command -v pvs >/dev/null 2>&1; then\n\
                   echo '@ lvm'\n\
                   set -- --noheadings --separator '|' --units b --nosuffix -o\n\
                   lvm=$(pvs \"$@\" pv_name,vg_name,vg_attr,vg_free,vg_extent_size,lv_name,lv_size,lv_attr 2>/dev/null) || echo failed\n\
                   while read -r line; do\n\
                   pv=${line%%|*}\n\
                   case $pv in /dev/*) pv=$(readlink -f \"$pv\") ;; '') continue ;; esac\n\
                   printf '%s\\n' \"$pv|${line#*|}\"\n\
                   done <<END\n\
                   $lvm\n\
                   END\n\
                   case $lvm in *'|['*) lvs \"$@\" vg_name,lv_name,lv_size,lv_attr 2>/dev/null || echo failed ;; esac\n\
                   fi\n";
    }
    if !script.is_empty() {
        // dash's own `echo` reads backslashes, and names may have some.
        let all = shell::quote(&format!("echo() {{ printf '%s\\n' \"$*\"; }}\n{script}:\n"));
        script = format!("{BOUNDED}if said=$(bounded {LIMIT} sh -c {all}); then printf '%s\\n' \"$said\"; else echo '{HANGS}'; fi\n");
    }
    Question { name: NAME.to_owned(), script: script + ":\n" }
}

pub fn parse(answer: &str) -> Result<Blocks, FactError> {
    if answer.trim() == HANGS {
        return Ok(Blocks { hangs: true, ..Blocks::default() });
    }
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let mut blocks = Blocks::default();
    // Each begins a line: names and labels may have the same signs in them.
    let answer = format!("\n{answer}");
    let mut sections = answer.split("\n@ ");
    // Without disks and LVM only a line end is left.
    for line in sections.next().unwrap_or_default().lines().filter(|line| !line.is_empty()) {
        if let Some((kname, parent)) = line.strip_prefix("on ").and_then(|pair| pair.split_once(' ')) {
            lies_on(&mut blocks.devices, kname, parent);
        } else {
            blocks.devices.push(device(line).ok_or_else(|| error("a line of lsblk -P", line))?);
        }
    }
    for section in sections {
        let (name, body) = section.split_once('\n').unwrap_or((section, ""));
        if name == "lvm" {
            blocks.lvm = true;
            for line in body.lines() {
                lvm_line(&mut blocks, line).ok_or_else(|| error("a line of pvs", line))?;
            }
        } else if name == "use" {
            for line in body.lines().filter(|line| !line.is_empty()) {
                add_inspection(&mut blocks, line).ok_or_else(|| error("the use of a device", line))?;
            }
        } else {
            let probe = probes(body).ok_or_else(|| error("a probe", section))?;
            blocks.probes.insert(name.to_owned(), probe);
        }
    }
    Ok(blocks)
}

/// Adds a line of [`INSPECT`] to the probe of its device.
fn add_inspection(blocks: &mut Blocks, line: &str) -> Option<()> {
    let (device, rest) = line.split_once(' ')?;
    let (kind, text) = rest.split_once(' ')?;
    // A device that appeared during the survey has no probe, and is not formatted.
    let Some(probe) = blocks.probes.get_mut(device) else { return Some(()) };
    match kind {
        "user" => probe.users.push(text.to_owned()),
        "data" => probe.foreign_data = Some(text.to_owned()),
        "unreadable" => probe.unreadable = probe.unreadable.take().or_else(|| Some(text.to_owned())),
        _ => return None,
    }
    Some(())
}

/// Adds a device once more, with this parent, unless it stands there so. Older versions of lsblk leave out a RAID that was found and not
/// started: it has no size, and holds its disks all the same.
fn lies_on(devices: &mut Vec<Device>, kname: &str, parent: &str) {
    let is_told = devices.iter().any(|d| d.kname == kname && d.parent == parent);
    let idle = || Device { kname: kname.to_owned(), name: kname.to_owned(), kind: "raid".to_owned(), ..Device::default() };
    let found = devices.iter().find(|d| d.kname == kname).cloned().or_else(|| kname.starts_with("md").then(idle));
    let known = found.filter(|_| !is_told);
    devices.extend(known.map(|device| Device { parent: parent.to_owned(), ..device }));
}

/// `NAME="sdb1" KNAME="sdb1" …`; values escape as `\x20`.
fn device(line: &str) -> Option<Device> {
    let mut device = Device::default();
    let mut rest = line;
    while let Some((key, after)) = rest.split_once("=\"") {
        let (value, after) = after.split_once('"')?;
        match key.trim() {
            "NAME" => value.clone_into(&mut device.name),
            "KNAME" => value.clone_into(&mut device.kname),
            "PKNAME" => value.clone_into(&mut device.parent),
            "TYPE" => value.clone_into(&mut device.kind),
            "SIZE" => device.size = value.parse().ok()?,
            "RO" => device.read_only = value == "1",
            "MOUNTPOINT" => value.clone_into(&mut device.mountpoint),
            _ => {}
        }
        rest = after;
    }
    if device.kname.is_empty() { None } else { Some(device) }
}

/// The probe of one device asked for, its partitions with it.
fn probes(body: &str) -> Option<Probe> {
    let mut whole: Option<Probe> = None;
    let mut reading_tags = false;
    for line in body.lines() {
        let pair = line.split_once(' ');
        if let Some((kind @ ("disk" | "volume" | "part"), path)) = pair {
            let probe = Probe { path: path.to_owned(), ..Probe::default() };
            match &mut whole {
                Some(disk) if kind == "part" => disk.partitions.push(probe),
                None => whole = Some(probe),
                Some(_) => return None,
            }
            reading_tags = true;
            continue;
        }
        let disk = whole.as_mut()?;
        let probe = if disk.partitions.is_empty() { disk } else { disk.partitions.last_mut()? };
        match pair {
            Some(("status", status)) => {
                (probe.ambivalent, reading_tags) = (status == "8", false);
                if !["0", "2", "8"].contains(&status) {
                    probe.unreadable.get_or_insert_with(|| format!("blkid failed with status {status}"));
                }
            }
            Some(("buried", kind)) => probe.buried = Some(kind.to_owned()),
            // The kernel's own word: blkid before 2.24 prints nothing for an empty partition.
            Some(("name", name)) => {
                probe.tags.entry("PART_ENTRY_NAME".to_owned()).or_insert_with(|| name.to_owned());
            }
            Some(("place", place)) => {
                let (start, sectors) = place.split_once(' ')?;
                (probe.start, probe.sectors) = (start.parse().ok()?, sectors.parse().ok()?);
            }
            Some(("wwid", wwid)) => probe.wwid = Some(wwid.to_owned()),
            Some(("sector", bytes)) => probe.sector = bytes.parse().ok()?,
            // That of Enterprise Linux 7 does not name itself.
            // "ambivalent result" is told by the status; everything else is a device that cannot be read.
            Some(("blkid:" | "error:", message)) if message.contains("ambivalent") => {}
            // The first one is blkid's own, and says more than that there are errors.
            Some(("blkid:" | "error:", message)) => {
                probe.unreadable.get_or_insert_with(|| message.trim_start_matches("error: ").to_owned());
            }
            _ if reading_tags => probe.tags.extend(line.split_once('=').map(|(key, value)| (key.to_owned(), value.replace("\\ ", " ")))),
            _ if line.starts_with('#') || line.is_empty() => {}
            // wipefs -p: offset,uuid,label,type
            _ => probe.signatures.extend(line.rsplit(',').next().map(str::to_owned)),
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed, printed_soon};

    fn of(text: &str) -> Blocks {
        parse(text).unwrap()
    }

    #[test]
    fn a_bare_disk_is_empty() {
        let blocks = of(include_str!("../../tests/fixtures/block/bare.txt"));
        assert!(blocks.probes["/dev/ubdb"].is_empty() && !blocks.lvm);
        assert_eq!(blocks.disks(), ["/dev/ubda", "/dev/ubdb"]);
        assert_eq!(blocks.probes["/dev/ubdb"].sectors, 6_291_456);
        assert_eq!(blocks.device("/dev/ubda").unwrap().mountpoint, "/");
    }

    #[test]
    fn a_finished_master() {
        let blocks = of(include_str!("../../tests/fixtures/block/drbd-up.txt"));
        let disk = &blocks.probes["/dev/ubdb"];
        assert_eq!((disk.table(), disk.partitions.len()), (Some("gpt"), 1));
        let part = &disk.partitions[0];
        assert_eq!((part.fs(), part.start, part.sectors), (Some("LVM2_member"), 2048, 6_287_360));
        assert_eq!(part.tags["PART_ENTRY_TYPE"], GPT_LVM);
        assert_eq!(blocks.pv("/dev/ubdb1").unwrap().vg, "vgdrbr");
        assert_eq!(blocks.vg("vgdrbr").unwrap().extent, 4 << 20);
        let lv = blocks.lv("vgdrbr", "mfs").unwrap();
        assert!(lv.is_active() && lv.size == 536_870_912);
        assert_eq!(blocks.probes["/dev/vgdrbr/mfs"].fs(), Some("drbd"));
        assert_eq!(blocks.probes["/dev/drbd0"].unreadable.as_deref(), Some("/dev/drbd0: Wrong medium type"));
        let names: Vec<&str> = blocks.tree("/dev/ubdb").iter().map(|d| d.name.as_str()).collect();
        assert_eq!(names, ["ubdb", "ubdb1", "vgdrbr-mfs", "drbd0"]);
    }

    /// A line of lsblk.
    fn line(name: &str, parent: &str, kind: &str) -> String {
        format!("NAME=\"{name}\" KNAME=\"{name}\" PKNAME=\"{parent}\" TYPE=\"{kind}\" SIZE=\"100\" RO=\"0\" MOUNTPOINT=\"\"\n")
    }

    /// Names of what lies on a disk, itself first.
    fn on<'a>(blocks: &'a Blocks, disk: &str) -> Vec<&'a str> {
        blocks.tree(&format!("/dev/{disk}")).iter().map(|d| d.kname.as_str()).collect()
    }

    /// lsblk 2.34, of Ubuntu 20.04.
    #[test]
    fn what_lies_on_several_disks_is_found_from_each() {
        let lines = [line("sda", "", "disk"), line("dm-0", "sda", "mpath"), line("dm-1", "dm-0", "lvm"), line("sdb", "", "disk")].concat();
        let blocks = of(&format!("{lines}on dm-0 sda\non dm-0 sdb\non dm-1 dm-0\non dm-9 sdb\n"));
        for disk in ["sda", "sdb"] {
            assert_eq!(on(&blocks, disk), [disk, "dm-0", "dm-1"]);
        }
        assert_eq!((blocks.devices.len(), blocks.disks().len()), (5, 2));
    }

    /// lsblk 2.32, of Enterprise Linux 8.
    #[test]
    fn a_raid_that_was_not_started_holds_its_disks() {
        let blocks = of(&format!("{}{}on md127 sdb\non md127 sdc\n", line("sdb", "", "disk"), line("sdc", "", "disk")));
        for disk in ["sdb", "sdc"] {
            assert_eq!(on(&blocks, disk), [disk, "md127"]);
        }
        assert_eq!(blocks.disks(), ["/dev/sdb", "/dev/sdc"]);
    }

    #[test]
    fn a_partition_that_only_the_kernel_sees_is_its_disk() {
        let lines = [line("sdb", "", "disk"), line("sdb4", "sdb", "part"), line("sdc", "", "disk"), line("sdc4", "sdc", "part")].concat();
        let blocks =
            of(&format!("{lines}@ /dev/sdb\ndisk /dev/sdb\nTYPE=xfs\nstatus 0\n@ /dev/sdc\ndisk /dev/sdc\nPTTYPE=gpt\nstatus 0\n"));
        assert_eq!([("/dev/sdb", "/dev/sdb4"), ("/dev/sdc", "/dev/sdc4")].map(|(disk, part)| blocks.same(disk, part)), [true, false]);
    }

    #[test]
    fn an_orphan_pv_and_an_ambivalent_disk() {
        let blocks = of(
            "@ /dev/sdb\ndisk /dev/sdb\nblkid: /dev/sdb: ambivalent result (probably more filesystems on the device, use wipefs(8) to see more details)\nstatus 8\n\
                         # offset,uuid,label,type\n0x218,abc,,LVM2_member\n0x438,,my label,ext4\nplace 0 204800\n\
                         @ lvm\n  /dev/sdb|||0|0|||\n  /dev/sdb|||0|0|[pvmove0]|0|pwi\n",
        );
        let probe = &blocks.probes["/dev/sdb"];
        assert!(probe.ambivalent && probe.unreadable.is_none() && !probe.is_empty());
        assert_eq!(probe.signatures, ["LVM2_member", "ext4"]);
        assert_eq!((blocks.pv("/dev/sdb").unwrap().vg.as_str(), blocks.vgs.len(), blocks.lvs.len()), ("", 0, 0));
    }

    #[test]
    fn a_device_that_el7_cannot_open_is_not_empty() {
        let blocks = of("@ /dev/drbd0\nvolume /dev/drbd0\nerror: /dev/drbd0: Wrong medium type\nstatus 2\n");
        let probe = &blocks.probes["/dev/drbd0"];
        assert_eq!((probe.unreadable.as_deref(), probe.is_empty()), (Some("/dev/drbd0: Wrong medium type"), false));
    }

    #[test]
    fn a_volume_whose_parts_are_hidden_is_seen() {
        let blocks = of("@ lvm\n/dev/sdb|vg|wz--n-|0|4194304|[mfs_rimage_0]|83886080|iwi-aor---\n\
                         /dev/sdb|vg|wz--n-|0|4194304|plain|4194304|-wi-a-----\n\
                         \x20 vg|mfs|83886080|rwi-aor---\n  vg|plain|4194304|-wi-a-----\n");
        let names: Vec<&str> = blocks.lvs.iter().map(|lv| lv.name.as_str()).collect();
        assert_eq!(names, ["plain", "mfs"]);
        assert!(blocks.lv("vg", "mfs").is_some_and(|lv| lv.is_active() && lv.size == 83_886_080));
    }

    #[test]
    fn a_name_with_the_signs_of_a_section_begins_none() {
        let head = line("sdb", "", "disk").replace("MOUNTPOINT=\"\"", "MOUNTPOINT=\"/data@ x\"");
        let blocks = of(&format!(
            "{head}@ /dev/sdb\ndisk /dev/sdb\nPTTYPE=gpt\nstatus 0\nplace 0 8192\npart /dev/sdb1\nstatus 2\nname data@ x\nplace 2048 4096\n@ lvm\n"
        ));
        assert_eq!(blocks.probes["/dev/sdb"].partitions[0].tags["PART_ENTRY_NAME"], "data@ x");
        assert!(blocks.lvm && blocks.devices[0].mountpoint == "/data@ x");
    }

    #[test]
    fn garbage_is_an_error() {
        for text in ["what\n", "@ /dev/sdb\nnothing\n", "@ lvm\n a|b\n"] {
            assert!(parse(text).is_err(), "{text}");
        }
        for nothing in ["", "\n"] {
            assert_eq!(of(nothing), Blocks::default());
        }
    }

    #[test]
    fn the_question_is_valid_shell_and_skips_what_is_missing() {
        let question = ask(&["/dev/no-such-disk".to_owned(), "/etc/passwd".to_owned()], true);
        assert!(of(&printed(&question.script)).probes.is_empty());
        assert_eq!(ask(&[], false).script, ":\n");
    }

    /// A plain file `disk`, which stands in for a device, and the question about it with a blkid that does this.
    fn of_a_file(blkid: &str) -> (Folder, String) {
        let dir = Folder::with_programs(&[("lsblk", ":"), ("blkid", blkid), ("wipefs", ":")]);
        dir.put("disk", [0; 1024]);
        let script = format!("PATH={dir}:$PATH\n{}", ask(&[dir.at("disk")], false).script.replace("[ -b ", "[ -f "));
        (dir, script)
    }

    #[test]
    fn a_disk_that_hangs_holds_no_survey_up() {
        // A child outside the killed group keeps the output, as a process in the kernel does.
        let (_dir, script) = of_a_file("echo TYPE=xfs; setsid sleep 60 & sleep 60");
        assert_eq!(of(&printed_soon(&script.replace("bounded 40", "bounded 1"))), Blocks { hangs: true, ..Blocks::default() });
    }

    #[test]
    fn a_disk_of_ceph_is_not_empty_to_an_old_blkid() {
        let (dir, script) = of_a_file("exit 2");
        let holds = |content: &[u8]| {
            dir.put("disk", content);
            printed(&script).lines().any(|line| line == "0x0,,,ceph_bluestore")
        };
        assert!(holds(b"bluestore block device\n0a1b\0") && !holds(&[0; 1024]) && !holds(b"a bluestore block device"));
        let blocks = of("@ /dev/sdb\ndisk /dev/sdb\nstatus 2\n0x0,,,ceph_bluestore\nplace 0 8192\n");
        assert!(!blocks.probes["/dev/sdb"].is_empty());
    }

    #[test]
    fn a_disk_with_read_errors_is_not_empty() {
        let probe = |blkid: &str, dd: &str| {
            let (dir, script) = of_a_file(blkid);
            of(&printed(&script.replace("blockdev --getsize64", "stat -c %s").replace("dd if=", dd))).probes[&dir.at("disk")].clone()
        };
        assert!(probe("exit 2", "dd if=").is_empty() && !probe("exit 2", "false if=").is_empty());
        let without_card = probe("echo 'blkid: error: /dev/sdc: No medium found' >&2; exit 2", "false if=");
        assert_eq!(without_card.unreadable.as_deref(), Some("/dev/sdc: No medium found"));
    }

    #[test]
    fn a_probe_that_fails_does_not_make_a_disk_empty() {
        assert!(!of("@ /dev/sdb\ndisk /dev/sdb\nstatus 137\n").probes["/dev/sdb"].is_empty());
        let dir = Folder::with_programs(&[("pvs", "exit 5")]);
        assert!(of(&printed(&format!("PATH={dir}:$PATH\n{}", ask(&[], true).script))).lvm_failed);
    }

    #[test]
    fn a_disk_of_a_storage_system_tells_its_wwid() {
        let wwid = |file: &str, text: &str| {
            let (dir, script) = of_a_file("exit 2");
            dir.put(&format!("class/disk/{file}"), text);
            of(&printed(&script.replace("/sys/class/block", &dir.at("class")))).probes[&dir.at("disk")].wwid.clone()
        };
        let known = Some("naa.600a098038303634".to_owned());
        assert_eq!(wwid("device/wwid", "naa.600a098038303634\n"), known);
        assert_eq!(wwid("dm/uuid", "mpath-3600a098038303634\n"), known);
        for other in ["naa.5000c500a1b2c3d4\n", "naa.6000c2912345678\n", "t10.ATA     QEMU HARDDISK   QM00001\n", ""] {
            assert_eq!(wwid("device/wwid", other), None, "{other}");
        }
    }

    #[test]
    fn an_empty_partition_has_its_name_from_the_kernel() {
        let blocks = of("@ /dev/sdb\ndisk /dev/sdb\nPTTYPE=gpt\nstatus 0\nplace 0 8192\nsector 4096\n\
                         part /dev/sdb1\nstatus 2\nname mfsctl\nplace 2048 4096\n");
        let part = &blocks.probes["/dev/sdb"].partitions[0];
        assert!(part.is_empty() && part.tags["PART_ENTRY_NAME"] == "mfsctl");
        assert_eq!((blocks.probes["/dev/sdb"].sector, part.sector), (4096, 0));
    }
}
