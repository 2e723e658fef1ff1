//! Volumes and data directories: unmounted, and erased only when the operator gave their data up.

use std::time::Duration;

use super::{deletes_data, shared};
use crate::fact::block::Probe;
use crate::fact::drbd::IS_NINE;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::model::{ChunkDisk, Layout, Role};
use crate::step::moosefs::daemon::script;
use crate::step::storage::{disk, filesystem, lvm};
use crate::step::{Action, Outcome, Refusal, View};

/// Deletes a logical volume with what is on it; then its volume group, where nothing else is in it, with the physical volumes, and the
/// partitions that mfsctl made for them: the kernel names those, because blkid before 2.24 (Enterprise Linux 7) says nothing of an empty
/// one. The wipefs of that system does not tell the kernel that they are gone. After [`IS_NINE`] and
/// [`disk::MARK_ERASED`].
/// Arguments: group, volume, what it must hold, `yes` when the group is mfsctl's, and the physical volume mfsctl would make.
pub const DELETE_VOLUME: &str = r#"vg=$1 lv=$2 kind=$3 own=$4 volumes=$5
if lvs "$vg/$lv" >/dev/null 2>&1; then
  lvchange -a y "$vg/$lv" || exit
  found=$(blkid -p -o value -s TYPE -s PTTYPE "/dev/$vg/$lv" 2>&1); status=$?
  [ "$kind" != drbd ] || ! is_nine "/dev/$vg/$lv" || status=0 found=drbd
  case $status:$found in "0:$kind" | [02]:) ;; *) echo "/dev/$vg/$lv has $found, not $kind: it is not deleted" >&2; exit 1 ;; esac
  wipefs -q -a "/dev/$vg/$lv" && lvremove -q -y "$vg/$lv" || exit
fi
[ "$own" = yes ] || exit 0
if vgs "$vg" >/dev/null 2>&1; then
  [ -z "$(lvs --noheadings -o lv_name "$vg" | tr -d ' ')" ] || exit 0
  volumes=$(pvs --noheadings -o pv_name,vg_name | awk -v vg="$vg" '$2 == vg { print $1 }')
  vgremove -q "$vg" || exit
fi
for volume in $volumes; do
  [ -b "$volume" ] || continue
  ! pvs "$volume" >/dev/null 2>&1 || { mark_erased "$volume" && pvremove -q "$volume"; } || exit
  disk=$(readlink -f "/sys/class/block/${volume##*/}")
  grep -qsx PARTNAME=mfsctl "$disk/uevent" || continue
  disk=${disk%/*}
  [ "$(ls -d "$disk/${disk##*/}"* | wc -l)" -eq 1 ] || continue
  # lvs, vgs and pvs also fail when LVM cannot be asked: the group may still be there, with other people's volumes.
  [ "$(blkid -p -o value -s TYPE "$volume")" != LVM2_member ] || { echo "$volume is still a physical volume: see why pvs fails" >&2; exit 1; }
  wipefs -q -a "/dev/${disk##*/}" || exit
  blockdev --rereadpt "/dev/${disk##*/}" 2>/dev/null || :
done"#;
/// 0 when the device `$1` has the label `$2`: names of devices change, labels of mfsctl's tell node and path.
const LABELLED: &str = r#"[ "$(blkid -p -o value -s LABEL "$1")" = "$2" ] && ! grep -q "^$(readlink -f "$1") " /proc/mounts"#;
/// Deletes what a chunkserver put into a directory; the file by which it is known goes last.
pub const DELETE_CHUNKS: &str = r#"LC_ALL=C; export LC_ALL
cd "$1" || exit
[ -e .metaid ] || [ -e .lock ] || { echo "$1 has neither .metaid nor .lock: it is no data directory of a chunkserver" >&2; exit 1; }
rm -rf --one-file-system -- [0-9A-F][0-9A-F] .chunkdb* && rm -f .lock .metaid"#;
/// Deletes what metalogger and chunkserver keep in their own directory.
const DELETE_NOTES: &str = r#"rm -f -- "$1"/*_ml* "$1"/*_ml_back* "$1"/chunkserverid.mfs "$1"/csstats.mfs"#;
/// The chunkserver has stopped; somebody may still look.
const UNMOUNT: &str = r#"! mountpoint -q "$1" || umount "$1""#;
/// Large directories take their time.
const DELETING: Duration = Duration::from_secs(3600);

pub fn disks(view: &View) -> Result<Outcome, Refusal> {
    let mut actions = shared::chunk_disks(view)?;
    actions.extend(view.node.disks.iter().flat_map(|disk| one_disk(view, disk)));
    actions.extend(notes(view));
    Ok(Outcome::from_actions(actions, if deletes_data(view) { "no data is left" } else { "no data directory is mounted; data stay" }))
}

/// A file system that mfsctl made is unmounted, and erased where that was asked for. One that was there before stays mounted as it was
/// found, and so does a directory of another one: only their chunks are ever deleted.
fn one_disk(view: &View, disk: &ChunkDisk) -> Vec<Action> {
    let (path, facts) = (&disk.path, view.facts);
    let mounted = facts.mounts.at(path).is_some();
    let made = filesystem::is_made(view.node, disk, facts);
    let mut actions = Vec::new();
    if made && mounted {
        actions.push(Action::wait(format!("unmount {path}"), script(UNMOUNT, &[path]), Duration::from_secs(2), Duration::from_secs(60)));
    }
    if !deletes_data(view) {
        return actions;
    }
    if !made && (mounted || disk.device.is_none()) && facts.moosefs.disks.get(path).is_some_and(|d| d.used) {
        actions.push(Action::run(format!("DELETE the chunks in {path}"), script(DELETE_CHUNKS, &[path])).within(DELETING));
    }
    match (&disk.device, &disk.lvm) {
        // Also when an earlier run was cut off after the volume was deleted.
        (Some(device), Some((vg, lv))) if made || facts.blocks.lv(vg, lv).is_none() => {
            actions.extend(delete(view, vg, lv, &disk.fs, true, device));
        }
        (Some(device), None) if made => {
            let label = filesystem::label(&view.node.name, path);
            let erase = Action::run(format!("ERASE {device} with the chunks on it"), ["wipefs", "-q", "-a", device]);
            actions.push(erase.require(format!("{device} has the label {label} and is not mounted"), script(LABELLED, &[device, &label])));
        }
        _ => {}
    }
    actions
}

/// Copies of the metadata, and the chunkserver's number.
fn notes(view: &View) -> Vec<Action> {
    if !deletes_data(view) {
        return Vec::new();
    }
    let delete = |what: &str, dir: &str| Action::run(format!("DELETE {what} in {dir}"), script(DELETE_NOTES, &[dir]));
    let copies = view.node.is(Role::Metalogger) && view.facts.moosefs.metalogger.copies().next().is_some();
    let number = view.node.is(Role::Chunkserver) && view.facts.identity.server.is_some();
    let copies = copies.then(|| delete("the copies of the metadata", mfs::metalogger_dir(view.node)));
    copies.into_iter().chain(number.then(|| delete("the chunkserver's number", mfs::DATA_DIR))).collect()
}

pub fn volume(view: &View) -> Outcome {
    let Some(storage) = &view.node.storage else { return Outcome::Unchanged("there is no metadata volume here".to_owned()) };
    if !deletes_data(view) {
        return Outcome::Unchanged(format!("{} stays, with the metadata on it", storage.lv_path()));
    }
    let own = storage.layout != Layout::ExistingVg;
    let action = delete(view, &storage.vg, &storage.lv, "drbd", own, &storage.disk);
    Outcome::from_actions(action.into_iter().collect(), format!("{} is deleted", storage.lv_path()))
}

/// Deletes a volume, and what mfsctl made under it; none when all of that is gone.
fn delete(view: &View, vg: &str, lv: &str, kind: &str, own: bool, device: &str) -> Option<Action> {
    let blocks = &view.facts.blocks;
    let alone = blocks.lvs.iter().all(|l| l.vg != vg || l.name == lv);
    let group = own && alone && blocks.vg(vg).is_some();
    let probe = blocks.probes.get(device);
    let half = own && blocks.vg(vg).is_none() && probe.is_some_and(|probe| is_half_made(view, probe));
    if blocks.lv(vg, lv).is_none() && !group && !half {
        return None;
    }
    let partitioned = probe.is_some_and(|probe| !probe.partitions.is_empty());
    let path = probe.map_or(device, |probe| probe.path.as_str());
    let physical = if partitioned { disk::partition(path, 1) } else { path.to_owned() };
    let title = match (group || half, device) {
        (true, "") => format!("DELETE volume {vg}/{lv} with everything on it, and volume group {vg}"),
        (true, _) => format!("DELETE volume {vg}/{lv} with everything on it, and volume group {vg} on {device}"),
        (false, _) => format!("DELETE volume {vg}/{lv} with everything on it"),
    };
    let words = [vg, lv, kind, if own { "yes" } else { "no" }, &physical];
    Some(Action::run(title, script(&format!("{IS_NINE}{}{DELETE_VOLUME}", disk::MARK_ERASED), &words)))
}

/// What mfsctl makes on a disk before there is a volume group, or leaves there when a removal is cut off.
fn is_half_made(view: &View, probe: &Probe) -> bool {
    let orphan = |p: &Probe| view.facts.blocks.is_orphan(p);
    let named = |p: &Probe| p.tags.get("PART_ENTRY_NAME").is_some_and(|name| name == lvm::PARTITION_NAME) && (p.is_empty() || orphan(p));
    orphan(probe) || matches!(probe.partitions.as_slice(), [part] if named(part))
}
