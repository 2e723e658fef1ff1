//! The metadata volume grows online: disks, volume group, logical volumes on both masters, then DRBD, then XFS.
//!
//! The layers grow from below, each on both sides before the next: DRBD takes the smaller of the two volumes and says
//! nothing. Between the volumes and DRBD its metadata lies where the volume ended before; DRBD's tools move it when
//! the volume is attached again, so a power cut there is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fact::growth::Layers;
use crate::inventory::model::{Cluster, MasterStorage};
use crate::step::storage::disk::{exact, human, probe};
use crate::step::storage::drbd::{wait_in_sync, with_state};
use crate::step::storage::enlarge::{self, AS_LARGE, SMALLER};
use crate::step::storage::lvm::{self, size_word};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "grow-space", about: "The volume group uses all of disks that were enlarged", plan: space },
    StepDef { name: "grow-disk", about: "One more disk in the volume group", plan: disk },
    StepDef { name: "grow-volume", about: "The logical volume has the new size", plan: volume },
    StepDef { name: "grow-replica", about: "DRBD uses all of both volumes", plan: replica },
    StepDef { name: "grow-peer", about: "The standby's device is as large", plan: peer },
    StepDef { name: "grow-filesystem", about: "XFS uses all of the device, and the new part is synchronised", plan: filesystem },
];

/// What was agreed to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Growing {
    /// Bytes of both logical volumes afterwards.
    pub bytes: u64,
    /// Disks to add, by node.
    pub disks: BTreeMap<String, String>,
    /// Sizes as they were found, by node.
    pub layers: BTreeMap<String, Layers>,
}

/// What the operator asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GrowRequest {
    /// Bytes; without it the inventory's size, or all there is.
    pub size: Option<u64>,
    /// All there is, whatever the inventory says.
    pub all: bool,
    /// Disks to add, by node.
    pub disks: BTreeMap<String, String>,
    /// Those of them that may be erased, as `NODE:DISK`.
    pub overwrite: BTreeSet<String>,
}

/// XFS leaves out a last group smaller than 64 blocks; no extent is that small.
const XFS_REST: u64 = 1 << 20;

/// 0 when both sides are connected, equal, and this one is Primary.
const EQUAL_AND_PRIMARY: &str = r#"
case $(state "$1" "$2") in "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate"*) exit 0 ;; esac
state "$1" "$2" >&2; exit 1"#;
/// 0 when `$1` is mounted at `$2` as XFS.
const MOUNTED: &str = r#"grep -q "^$1 $2 xfs " /proc/mounts"#;

/// Bytes of internal DRBD metadata at the end of a volume (DRBD's guide: a bit for 4 KiB of each peer, and 36 KiB).
fn metadata_bytes(volume: u64, peers: u64) -> u64 {
    let sectors = volume / 512;
    (sectors.div_ceil(1 << 18) * 8 * peers + 72) * 512
}

/// Least bytes of a device that uses all of a volume. DRBD 9 reserves room for more peers than there are; how many is not told.
fn least(view: &View, volume: u64) -> u64 {
    let (page, peers) = (4096, if view.facts.drbd.is_nine() == Some(true) { 8 } else { 1 });
    volume.saturating_sub(metadata_bytes(volume, peers) + page)
}

/// Whether a file system uses all of a device.
fn fills(filesystem: u64, device: u64) -> bool {
    filesystem + XFS_REST > device
}

/// The size both volumes are to get. Space that their disks gained counts as free.
pub fn target(views: &[View], request: &GrowRequest, layers: &BTreeMap<String, Layers>) -> Result<u64, Refusal> {
    let mut step = 1;
    let (mut largest, mut wanted) = (0, None);
    let mut rooms: Vec<(&str, u64, u64)> = Vec::new();
    for view in views {
        let (storage, volume, room) = room(view, &request.disks)?;
        let extent = lvm::extent(view.facts, storage);
        let gain = layers.get(&view.node.name).map_or(0, |layers| enlarge::gain(layers, extent));
        step = lcm(step, extent);
        largest = largest.max(volume);
        wanted = wanted.max(storage.size);
        rooms.push((&view.node.name, volume, room + gain));
    }
    let smallest_room = rooms.iter().map(|r| r.2).min().unwrap_or(0);
    let all = smallest_room / step * step;
    let inventory = wanted.map(|bytes| bytes.next_multiple_of(step));
    let target = match (request.size, inventory) {
        (Some(size), _) => size.next_multiple_of(step),
        (None, Some(size)) if !request.all && (request.disks.is_empty() || size > largest) => size,
        (None, _) => all.max(largest),
    };
    if target < largest {
        let from = if request.size.is_some() { "--size" } else { "masters.size of the inventory" };
        return Err(Refusal {
            found: format!("{from} is {}, but the volume has {}", exact(target), exact(largest)),
            fix: "a volume cannot be made smaller, because XFS cannot shrink: choose a larger size, or write its current size".to_owned(),
        });
    }
    if let Some((node, volume, room)) = rooms.iter().find(|r| r.2 < target) {
        let sizes: Vec<String> = rooms.iter().map(|(node, volume, _)| format!("{node}'s has {}", human(*volume))).collect();
        let mut found = format!(
            "{node} has space for {}, but the volumes would have {} ({}); {} more are needed there",
            exact(*room),
            exact(target),
            sizes.join(", "),
            human(target - (*room).max(*volume))
        );
        for unused in layers.get(*node).map(enlarge::unused).unwrap_or_default() {
            found += &format!("; {unused}");
        }
        let fix = "choose a smaller size, enlarge the disks of both masters, or add one to each with --disk: `mfsctl docs grow`";
        return Err(Refusal { found, fix: fix.to_owned() });
    }
    Ok(target)
}

/// One master's volume, and how large it could become without larger disks.
fn room<'a>(view: &View<'a>, disks: &BTreeMap<String, String>) -> Result<(&'a MasterStorage, u64, u64), Refusal> {
    let node = &view.node.name;
    let missing = |what: String| Refusal { found: format!("{what} on {node}"), fix: "run `mfsctl provision` first".to_owned() };
    let storage = view.node.storage.as_ref().ok_or_else(|| missing("no volume is wanted".to_owned()))?;
    let blocks = &view.facts.blocks;
    let group = blocks.vg(&storage.vg).ok_or_else(|| missing(format!("there is no volume group {}", storage.vg)))?;
    let volume = blocks.lv(&storage.vg, &storage.lv).ok_or_else(|| missing(format!("there is no volume {}", storage.lv_path())))?;
    let room_of = |disk: &String| lvm::room_of(view, storage, disk).map_or_else(|| probe(view, disk, "--disk").map(|_| 0), Ok);
    let more = disks.get(node).map_or(Ok(0), room_of)?;
    Ok((storage, volume.size, volume.size + group.free + more))
}

fn lcm(a: u64, b: u64) -> u64 {
    let (mut x, mut y) = (a, b);
    while y > 0 {
        (x, y) = (y, x % y);
    }
    a / x.max(1) * b
}

/// The line the inventory needs so that it says what is there; `None` when it does.
pub fn line(cluster: &Cluster, bytes: u64) -> Option<String> {
    let differs = cluster.nodes.iter().filter_map(|n| n.storage.as_ref()?.size).any(|size| size != bytes);
    differs.then(|| format!("size: {}", size_word(bytes)))
}

/// What was agreed to, and the storage of this master.
fn growing<'a>(view: &View<'a>) -> Option<(&'a Growing, &'a MasterStorage)> {
    view.options.growing.as_ref().zip(view.node.storage.as_ref())
}

fn not_given() -> Outcome {
    Outcome::refused("the new size of the volume is not given", "run `mfsctl grow`")
}

fn space(view: &View) -> Outcome {
    let Some((growing, storage)) = growing(view) else { return not_given() };
    match room(view, &growing.disks) {
        Err(refusal) => Outcome::Refused(refusal),
        Ok((.., room)) if room >= growing.bytes => Outcome::Unchanged(format!("{} has room for {}", storage.vg, human(growing.bytes))),
        Ok(_) => {
            let actions = enlarge::actions(&layers(view, growing), lvm::extent(view.facts, storage));
            Outcome::from_actions(actions, format!("{} uses all of its disks", storage.vg))
        }
    }
}

fn disk(view: &View) -> Outcome {
    let Some((growing, storage)) = growing(view) else { return not_given() };
    let Some(disk) = growing.disks.get(&view.node.name) else { return Outcome::Unchanged("there is no disk to add".to_owned()) };
    Outcome::planned(lvm::extension(view, storage, disk), format!("{disk} is part of {}", storage.vg))
}

fn volume(view: &View) -> Outcome {
    let Some((growing, storage)) = growing(view) else { return not_given() };
    let path = storage.lv_path();
    let Some(lv) = view.facts.blocks.lv(&storage.vg, &storage.lv) else {
        return Outcome::refused(format!("there is no volume {path}"), "run `mfsctl provision` first");
    };
    if lv.size >= growing.bytes {
        return Outcome::Unchanged(format!("{path} has {}", human(lv.size)));
    }
    let title = format!("extend {path} from {} to {}", human(lv.size), human(growing.bytes));
    let extend = Action::run(title, ["lvextend", "-y", "-L", &format!("{}b", growing.bytes), &format!("{}/{}", storage.vg, storage.lv)]);
    let smaller = ["sh", "-c", SMALLER, "mfsctl-smaller", &path, &growing.bytes.to_string()];
    Outcome::Do(vec![extend.only_if("it is smaller", smaller)])
}

/// Sizes found on this node before.
fn layers(view: &View, growing: &Growing) -> Layers {
    growing.layers.get(&view.node.name).cloned().unwrap_or_default()
}

/// Whether the volumes below are as large as wanted on both masters already.
fn volumes_are_there(view: &View, growing: &Growing) -> bool {
    let masters = view.cluster.masters();
    masters.iter().all(|n| growing.layers.get(&n.name).is_some_and(|l| l.volume.is_some_and(|v| v >= growing.bytes)))
}

fn device_is_there(view: &View, growing: &Growing) -> bool {
    layers(view, growing).device.is_some_and(|device| device >= least(view, growing.bytes))
}

fn wait_as_large(view: &View, growing: &Growing) -> Action {
    let least = least(view, growing.bytes);
    let argv = ["sh", "-c", AS_LARGE, "mfsctl-as-large", &view.cluster.drbd.device, &least.to_string()];
    let title = format!("wait until {} has {}", view.cluster.drbd.device, human(least));
    Action::wait(title, argv, Duration::from_secs(1), Duration::from_secs(60))
}

fn replica(view: &View) -> Outcome {
    let Some((growing, _)) = growing(view) else { return not_given() };
    let device = &view.cluster.drbd.device;
    if volumes_are_there(view, growing) && device_is_there(view, growing) {
        return Outcome::Unchanged(format!("{device} uses all of both volumes"));
    }
    let resize = Action::run(format!("make {device} use all of both volumes"), ["drbdadm", "resize", &view.cluster.drbd.resource]);
    let resize = resize.require("both sides are connected and equal, and this one is Primary", with_state(view.cluster, EQUAL_AND_PRIMARY));
    Outcome::Do(vec![resize, wait_as_large(view, growing)])
}

fn peer(view: &View) -> Outcome {
    let Some((growing, _)) = growing(view) else { return not_given() };
    if device_is_there(view, growing) {
        return Outcome::Unchanged(format!("{} is as large", view.cluster.drbd.device));
    }
    Outcome::Do(vec![wait_as_large(view, growing)])
}

fn filesystem(view: &View) -> Outcome {
    let Some((growing, _)) = growing(view) else { return not_given() };
    let (device, path) = (&view.cluster.drbd.device, &view.cluster.mount_point);
    let found = layers(view, growing);
    let filled = found.filesystem.zip(found.device).is_some_and(|(fs, device)| fills(fs, device));
    if filled && volumes_are_there(view, growing) && device_is_there(view, growing) {
        return Outcome::Unchanged(format!("the file system uses all of {device}"));
    }
    let grow = Action::run(format!("make the file system at {path} use all of {device}"), ["xfs_growfs", "-d", path]);
    let mounted = ["sh", "-c", MOUNTED, "mfsctl-mounted", device, path];
    // Last: on a full volume mfsmaster cannot write its changes until there is room, and the synchronisation may take an hour.
    let wait = wait_in_sync(view.cluster, "synchronise the new part");
    Outcome::Do(vec![grow.require(format!("{device} is mounted at {path}"), mounted), wait])
}

#[cfg(test)]
#[path = "grow_tests.rs"]
mod tests;
