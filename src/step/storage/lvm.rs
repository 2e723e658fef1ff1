//! The volume under DRBD: partition, physical volume, volume group, logical volume; the same size on both masters.

use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::block::{GPT_LVM, Probe, Vg};
use crate::fact::system::Family;
use crate::inventory::layout::storage::SMALLEST_VOLUME;
use crate::inventory::layout::takeover::drbd_resource;
use crate::inventory::model::{Layout, MasterStorage};
use crate::step::storage::disk::{self, FormatCheck, RENAMED, exact, human};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] =
    &[StepDef { name: "lvm", about: "A logical volume for the metadata, the same size on both masters", plan: step }];

const MIB: u64 = 1 << 20;
/// Bytes of one extent; given explicitly, so that sizes can be calculated beforehand.
const EXTENT: u64 = 4 * MIB;
/// Name of the partition in the GPT: on the disk itself, it tells that mfsctl made it.
pub(in crate::step) const PARTITION_NAME: &str = "mfsctl";
/// Sectors of 512 bytes before the partition: 1 MiB.
const FIRST_SECTOR: u64 = 2048;

fn step(view: &View) -> Outcome {
    let Some(storage) = &view.node.storage else { return Outcome::Unchanged("no volume is wanted here".to_owned()) };
    let size = view.facts.blocks.lv(&storage.vg, &storage.lv).map(|lv| human(lv.size)).unwrap_or_default();
    Outcome::planned(plan(view, storage), format!("{} exists ({size})", storage.lv_path()))
}

fn plan(view: &View, storage: &MasterStorage) -> Result<Vec<Action>, Refusal> {
    if view.facts.files.content(&drbd_resource(view.cluster)).is_none() {
        disk::alone(view, &storage.disk)?;
    }
    let size = agreed_size(view, storage)?;
    sectors_fit(view, storage)?;
    volume(view, storage, size, "masters.disk", &["--addtag", NEW_VOLUME])
}

/// A new volume gets the other master's file system. With larger sectors than that one's DRBD drops the disk at the first small write, and
/// no kernel mounts it. An older blkid does not tell the file system's: then the standby itself notices.
fn sectors_fit(view: &View, storage: &MasterStorage) -> Result<(), Refusal> {
    let (blocks, peer) = (&view.facts.blocks, &view.cluster.peer(view.node).name);
    let other = view.peer_facts().and_then(|facts| facts.blocks.probes.get(&view.cluster.drbd.device));
    let theirs = other.filter(|probe| probe.fs() == Some("xfs")).and_then(|probe| probe.tags.get("BLOCK_SIZE")?.parse::<u64>().ok());
    match blocks.probes.get(&storage.disk).map(|probe| probe.sector).zip(theirs) {
        Some((own, theirs)) if own > theirs && blocks.lv(&storage.vg, &storage.lv).is_none() => Err(Refusal {
            found: format!("{} on {} has sectors of {own} bytes, the file system on {peer} has {theirs}", storage.disk, view.node.name),
            fix: format!("use a disk with sectors of {theirs} bytes (`lsblk -o NAME,LOG-SEC`): the file system cannot lie on this one"),
        }),
        _ => Ok(()),
    }
}

/// Actions that make a logical volume exist and be active on its disk; also for chunkservers' disks.
/// `bytes` are whole extents; without them it gets all that are free. `setting` names the place in the inventory for messages; `more` goes
/// to lvcreate.
pub fn volume(view: &View, storage: &MasterStorage, bytes: Option<u64>, setting: &str, more: &[&str]) -> Result<Vec<Action>, Refusal> {
    let blocks = &view.facts.blocks;
    let MasterStorage { vg, lv, .. } = storage;
    if blocks.lv(vg, lv).is_none() {
        require_lvm_listing(view)?;
    }
    let mut actions = match blocks.vg(vg) {
        Some(group) => {
            usable_group(view, storage, group, setting)?;
            Vec::new()
        }
        None if storage.layout == Layout::ExistingVg => {
            let known: Vec<&str> = blocks.vgs.iter().map(|v| v.name.as_str()).collect();
            let known = if known.is_empty() { "there is none".to_owned() } else { known.join(", ") };
            return Err(Refusal {
                found: format!("there is no volume group {vg} on {} ({known})", view.node.name),
                fix: "create it first, correct its name, or let mfsctl create it (layout: partition or whole-disk)".to_owned(),
            });
        }
        None => group(view, storage, setting)?,
    };
    match blocks.lv(vg, lv) {
        Some(volume) if volume.is_active() => {}
        Some(_) => actions.push(Action::run(format!("activate {vg}/{lv}"), ["lvchange", "-a", "y", &format!("{vg}/{lv}")])),
        None => actions.push(create(vg, lv, bytes, more)),
    }
    Ok(actions)
}

/// Refuses to go on where LVM failed to list its volumes: one that is not listed may exist all the same.
fn require_lvm_listing(view: &View) -> Result<(), Refusal> {
    if !view.facts.blocks.lvm_failed {
        return Ok(());
    }
    Err(Refusal {
        found: format!("LVM on {} failed to list its volumes, so it is not known what the disks hold", view.node.name),
        fix: "run `pvs` and `lvs` there, correct what they report, then run this again".to_owned(),
    })
}

/// Tag of a chunkserver's volume that was made here and has no file system yet.
pub const NEW_CHUNK_VOLUME: &str = "new-for-chunks";
/// Tag of a master's volume that was made here and has never been used.
pub const NEW_VOLUME: &str = "new-for-drbd";

fn create(vg: &str, lv: &str, bytes: Option<u64>, more: &[&str]) -> Action {
    let (flag, value, size) = match bytes {
        None => ("-l", "100%FREE".to_owned(), "over all free extents".to_owned()),
        Some(bytes) => ("-L", format!("{bytes}b"), format!("of {}", human(bytes))),
    };
    // Free extents belong to nobody: what an earlier volume left in them is wiped, or later probes would mistake it for ours.
    let argv = [&["lvcreate", "-y", "-W", "y"], more, &["-n", lv, flag, &value, vg]].concat();
    Action::run(format!("create logical volume {vg}/{lv} {size}"), argv)
        .only_if(format!("{vg}/{lv} does not exist"), ["sh", "-c", r#"! lvs "$1" >/dev/null 2>&1"#, "mfsctl-no-lv", &format!("{vg}/{lv}")])
}

/// Makes a device part of the volume group, which is made when it is the first one.
fn join(view: &View, vg: &str, target: &str, is_pv: bool) -> Action {
    // What a physical volume has already cannot be said again.
    let (note, alignment): (_, &[&str]) = if is_pv { (", a physical volume already", &[]) } else { ("", &["--dataalignment", "1m"]) };
    let (title, program): (_, &[&str]) = match view.facts.blocks.vg(vg) {
        None => (format!("create volume group {vg} on {target}{note}"), &["vgcreate", "-s", "4m"]),
        Some(_) => (format!("add {target}{note} to volume group {vg}"), &["vgextend"]),
    };
    let argv = [program, alignment, &[vg, target]].concat();
    if is_pv { Action::run(title, argv) } else { Action::run(title, disk::format_command(target, FormatCheck::Nothing, argv)) }
}

/// Actions that make one more disk part of a volume group that exists: empty, or ours half made, under the rules of the first one.
pub fn extension(view: &View, storage: &MasterStorage, disk: &str) -> Result<Vec<Action>, Refusal> {
    let probes = &view.facts.blocks.probes;
    if probes.get(disk).is_some_and(|probe| is_in(view, &storage.vg, probe)) {
        return Ok(Vec::new());
    }
    require_lvm_listing(view)?;
    disk::alone(view, disk)?;
    // LVM before 2.03.6 mixes them: XFS then gets errors from the new disk, and cannot be mounted again.
    let sector = |disk: &str| probes.get(disk).map(|probe| probe.sector).filter(|bytes| *bytes > 0);
    if let Some((new, first)) = sector(disk).zip(sector(&storage.disk)).filter(|(new, first)| new != first) {
        return Err(Refusal {
            found: format!("{disk} on {} has sectors of {new} bytes, {} has {first}", view.node.name, storage.disk),
            fix: format!("use a disk with sectors of {first} bytes (`lsblk -o NAME,LOG-SEC`): one volume cannot lie on both kinds"),
        });
    }
    group(view, &further(storage, disk), "--disk")
}

/// Bytes that one more disk adds to a volume group; 0 when it is part of it already, `None` when it is not there to tell.
pub fn room_of(view: &View, storage: &MasterStorage, disk: &str) -> Option<u64> {
    if is_in(view, &storage.vg, view.facts.blocks.probes.get(disk)?) {
        return Some(0);
    }
    on_disk(view.facts, &further(storage, disk))
}

/// Bytes that the disk of a storage gives to its volume group, in whole extents.
fn on_disk(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    let disk = facts.blocks.probes.get(&storage.disk)?.sectors * 512;
    let device = match layout(facts, storage) {
        Layout::Partition => partition_bytes(disk),
        Layout::WholeDisk => disk,
        Layout::ExistingVg => return None,
    };
    let extent = extent(facts, storage);
    Some(device.saturating_sub(MIB) / extent * extent)
}

/// Bytes of an extent of the volume group that there is, or will be.
pub(super) fn extent(facts: &HostFacts, storage: &MasterStorage) -> u64 {
    facts.blocks.vg(&storage.vg).map_or(EXTENT, |vg| vg.extent.max(1))
}

/// The storage as it would be with that disk alone.
fn further(storage: &MasterStorage, disk: &str) -> MasterStorage {
    let layout = if storage.layout == Layout::Partition { Layout::Partition } else { Layout::WholeDisk };
    MasterStorage { disk: disk.to_owned(), layout, ..storage.clone() }
}

/// How a disk is used. A multipath, encrypted or other mapped disk is taken whole: its partitions are made and named by tools of its own.
fn layout(facts: &HostFacts, storage: &MasterStorage) -> Layout {
    let mapped = facts.blocks.probes.get(&storage.disk).is_some_and(|probe| probe.path.starts_with("/dev/dm-"));
    if mapped && storage.layout == Layout::Partition { Layout::WholeDisk } else { storage.layout }
}

/// Whether a disk, or a partition of it, is a physical volume of that group.
fn is_in(view: &View, vg: &str, probe: &Probe) -> bool {
    let mut own = std::iter::once(&probe.path).chain(probe.partitions.iter().map(|p| &p.path));
    own.any(|path| view.facts.blocks.pv(path).is_some_and(|pv| pv.vg == vg))
}

/// Partition (when wanted) and volume group on a disk that is empty, ours half-made, or given up by the operator.
fn group(view: &View, storage: &MasterStorage, setting: &str) -> Result<Vec<Action>, Refusal> {
    let storage = &MasterStorage { layout: layout(view.facts, storage), ..storage.clone() };
    let probe = disk::probe(view, &storage.disk, setting)?;
    if storage.layout == Layout::Partition && view.facts.blocks.device(&probe.path).is_some_and(|d| d.kind == "part") {
        return Err(Refusal {
            found: format!("{} is a partition, not a disk", storage.disk),
            fix: format!("give the whole disk as {setting}, or layout: whole-disk to use the partition as it is"),
        });
    }
    let parts = storage.layout == Layout::Partition;
    let target = if parts { disk::partition(&probe.path, 1) } else { probe.path.clone() };
    let idle = disk::users(view, &probe.path).is_empty();
    let place = place(storage, probe).filter(|_| idle);
    if place.is_some_and(|place| view.facts.blocks.is_orphan(place)) {
        return Ok(vec![join(view, &storage.vg, &target, true).require(format!("{target} is not in use"), disk::idle_guard(&target))]);
    }
    let mut actions = Vec::new();
    if let Some(place) = place.filter(|place| place.is_empty()) {
        if parts && !place.tags.get("PART_ENTRY_TYPE").is_some_and(|t| t.eq_ignore_ascii_case(GPT_LVM)) {
            let argv = ["parted", "-s", &probe.path, "set", "1", "lvm", "on"];
            actions.push(Action::run(format!("set the type of {target} to Linux LVM"), argv));
        }
    } else if idle && probe.is_empty() && probe.buried.is_none() {
        actions.extend(partition(view, probe));
    } else {
        actions.extend(disk::make_way(view, &storage.disk, probe)?);
        if parts {
            actions.extend(partition(view, probe));
            // What was buried in the disk stands again in its new partition.
            let wipe = Action::run(format!("ERASE all signatures on {target}"), ["wipefs", "-a", &target]);
            actions.push(wipe.require(format!("{target} is not in use"), disk::idle_guard(&target)));
        }
    }
    let joined = join(view, &storage.vg, &target, false);
    let guard = if parts { disk::own_partition_guard(&target) } else { disk::empty_guard(&target) };
    actions.push(joined.require(format!("{target} is empty"), guard));
    Ok(actions)
}

/// Where mfsctl makes a physical volume: the disk itself, or the one partition that it makes, known by what only mfsctl writes, a GPT with
/// that name.
fn place<'a>(storage: &MasterStorage, probe: &'a Probe) -> Option<&'a Probe> {
    if storage.layout == Layout::WholeDisk {
        return probe.table().is_none().then_some(probe);
    }
    let [part] = probe.partitions.as_slice() else { return None };
    let ours = probe.table() == Some("gpt") && part.tags.get("PART_ENTRY_NAME").is_some_and(|name| name == PARTITION_NAME);
    ours.then_some(part)
}

/// One partition of type Linux LVM over the whole disk. `sfdisk` writes table, name and type at once; the one of
/// Enterprise Linux 7 and older knows no GPT, there `parted` does.
fn partition(view: &View, probe: &Probe) -> [Action; 2] {
    let disk = &probe.path;
    let bytes = partition_bytes(probe.sectors * 512);
    // Both tools count in the disk's own sectors, which have 4096 bytes on some.
    let sector = probe.sector.max(512);
    let (start, sectors) = (FIRST_SECTOR * 512 / sector, bytes / sector);
    let title = format!("make one partition of type Linux LVM over all of {disk} ({})", human(bytes));
    let make = if view.facts.system.os.family() == Some(Family::Yum) {
        let (first, last) = (format!("{start}s"), format!("{}s", start + sectors - 1));
        Action::run(title, ["parted", "-s", disk, "mklabel", "gpt", "mkpart", PARTITION_NAME, &first, &last, "set", "1", "lvm", "on"])
    } else {
        let table = format!("label: gpt\nstart={start}, size={sectors}, type={}, name={PARTITION_NAME}\n", GPT_LVM.to_uppercase());
        Action::run(title, ["sfdisk", "--quiet", "--label", "gpt", disk]).input(table)
    };
    let path = disk::partition(disk, 1);
    // The kernel reads the table twice, the second time for udev: what is there at first may go once more.
    let there = ["sh", "-c", r#"udevadm settle -t 10; test -b "$1""#, "mfsctl", &path];
    let wait = Action::wait(format!("wait for {path}"), there, Duration::from_millis(300), Duration::from_secs(20));
    [make.require(format!("{disk} is empty"), disk::empty_guard(disk)), wait]
}

/// Whole MiB, one MiB free on either side: the GPT and its copy.
fn partition_bytes(disk: u64) -> u64 {
    (disk / MIB).saturating_sub(2) * MIB
}

/// A group that exists must be whole and, unless it is only used, lie on the disk the inventory names.
fn usable_group(view: &View, storage: &MasterStorage, group: &Vg, setting: &str) -> Result<(), Refusal> {
    let (blocks, vg) = (&view.facts.blocks, &storage.vg);
    if group.attributes.chars().nth(3) == Some('p') {
        return Err(Refusal {
            found: format!("volume group {vg} lacks one of its disks (vgs shows {})", group.attributes),
            fix: "bring the disk back; if it is dead, see `mfsctl docs replace master disk`".to_owned(),
        });
    }
    if storage.layout == Layout::ExistingVg || blocks.probes.get(&storage.disk).is_some_and(|probe| is_in(view, vg, probe)) {
        return Ok(());
    }
    let paths: Vec<&str> = blocks.pvs.iter().filter(|p| p.vg == *vg).map(|p| p.path.as_str()).collect();
    // With another group the data in this one would be left behind; only masters have a layout.
    let other = match (blocks.lv(vg, &storage.lv).is_none(), setting == "masters.disk") {
        (true, true) => ", choose another vg, or set layout: existing-vg to use the group as it is",
        (true, false) => ", or choose another volume group",
        (false, true) => ", or set layout: existing-vg to use the group as it is",
        (false, false) => "",
    };
    Err(Refusal {
        found: format!("volume group {vg} exists on {}, not on {} as the inventory says", paths.join(", "), storage.disk),
        fix: format!("correct {setting} of {} in the inventory ({RENAMED}){other}", view.node.name),
    })
}

/// Bytes a new volume can have at most, from what the survey saw; `None` when the disk is not there to tell.
fn capacity(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    facts.blocks.vg(&storage.vg).map_or_else(|| on_disk(facts, storage), |vg| Some(vg.free))
}

/// What one master's volume is or would become by itself.
struct Volume {
    bytes: u64,
    exists: bool,
}

fn own_size(facts: &HostFacts, storage: &MasterStorage) -> Option<Volume> {
    if let Some(lv) = facts.blocks.lv(&storage.vg, &storage.lv) {
        return Some(Volume { bytes: lv.size, exists: true });
    }
    let bytes = wanted(facts, storage).or_else(|| capacity(facts, storage))?;
    Some(Volume { bytes, exists: false })
}

/// The size that the inventory gives, in whole extents.
fn wanted(facts: &HostFacts, storage: &MasterStorage) -> Option<u64> {
    storage.size.map(|size| size.next_multiple_of(extent(facts, storage)))
}

/// The size both masters' volumes have or get, none for all there is. DRBD would silently use the smaller one.
fn agreed_size(view: &View, storage: &MasterStorage) -> Result<Option<u64>, Refusal> {
    let node = &view.node.name;
    let Some(own) = own_size(view.facts, storage) else { return Ok(None) };
    let peer = view.cluster.peer(view.node);
    let other = view.peer_facts().zip(peer.storage.as_ref()).and_then(|(facts, theirs)| own_size(facts, theirs));
    if own.exists {
        if let Some(size) = wanted(view.facts, storage).filter(|size| *size != own.bytes) {
            let fix = if size > own.bytes {
                "`mfsctl grow` extends the volumes of both masters; or set masters.size to the current size"
            } else {
                "set masters.size to the current size: a volume cannot be made smaller"
            };
            let found = format!("{}/{} on {node} has {}, but masters.size is {}", storage.vg, storage.lv, exact(own.bytes), exact(size));
            return Err(Refusal { found, fix: fix.to_owned() });
        }
    } else if let Some(room) = capacity(view.facts, storage).filter(|room| own.bytes > *room || *room == 0) {
        return Err(Refusal {
            found: format!("the volume needs {}, but {} on {node} has space for {}", exact(own.bytes), storage.disk, exact(room)),
            fix: match &other {
                Some(other) if other.exists && other.bytes > room => more_room(view, storage),
                _ => "lower masters.size, or use a larger disk".to_owned(),
            },
        });
    } else if storage.size.is_some() && own.bytes < SMALLEST_VOLUME && other.as_ref().is_none_or(|other| !other.exists) {
        return Err(Refusal {
            found: format!("masters.size is {}: XFS needs 300 MiB, and DRBD and the metadata their own", exact(own.bytes)),
            fix: "set masters.size to 1GiB or more".to_owned(),
        });
    }
    let size = storage.size.map(|_| own.bytes);
    let Some(other) = other else { return Ok(size) };
    if own.bytes == other.bytes || (own.exists && !other.exists) {
        return Ok(size);
    }
    if other.exists && !own.exists && storage.size.is_none() && own.bytes > other.bytes {
        return Ok(Some(other.bytes));
    }
    let told = |volume: &Volume| format!("{} {}", if volume.exists { "has" } else { "would get" }, exact(volume.bytes));
    Err(Refusal {
        found: format!("the volumes of both masters must be the same size: {node} {}, {} {}", told(&own), peer.name, told(&other)),
        fix: if own.exists && other.exists {
            format!(
                "`mfsctl grow --size {}` makes both the same size; if the masters refuse each other, `mfsctl docs volumes differ` has the steps",
                size_word(own.bytes.max(other.bytes))
            )
        } else if other.exists && other.bytes > own.bytes {
            more_room(view, storage)
        } else {
            format!("set masters.size to {} MiB or less, or use disks of one size", own.bytes.min(other.bytes) / MIB)
        },
    })
}

/// What helps a new master that has less room than the other one's volume: that cannot shrink, and `mfsctl grow --disk` may have given
/// it disks that the inventory does not name.
fn more_room(view: &View, storage: &MasterStorage) -> String {
    let (node, MasterStorage { vg, disk, .. }) = (&view.node.name, storage);
    if view.facts.blocks.vg(vg).is_some() {
        return format!("the other master's volume cannot shrink: add a disk on {node} (`vgextend {vg} DISK`), then run this again");
    }
    format!(
        "the other master's volume cannot shrink: use a larger disk; or, if it lies on several disks, make the volume group on several \
         here, too (on {node}: `vgcreate {vg} {disk} DISK`), then run this again"
    )
}

/// A size as it is written in the inventory and on the command line.
pub fn size_word(bytes: u64) -> String {
    match bytes {
        b if b % (1 << 30) == 0 => format!("{}GiB", b >> 30),
        b if b % MIB == 0 => format!("{}MiB", b / MIB),
        b => b.to_string(),
    }
}

#[cfg(test)]
#[path = "lvm_tests.rs"]
mod tests;
