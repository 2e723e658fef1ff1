//! Creates and mounts the file system of the metadata volume. The entry point is
//! [`plan_metadata_filesystem`].

use std::time::Duration;

use super::INTERRUPTED_MKFS_CHECK;
use crate::fact::adoption::{ReformatPhase, reformat_phase};
use crate::fact::block::DeviceScan;
use crate::fact::ha_agent;
use crate::step::storage::disk;
use crate::step::storage::disk::FormatCheck;
use crate::step::{ActionImpact, HostAction, StepOutcome, StepView};

/// Mount options of the metadata volume.
const METADATA_MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,noexec";
/// Shell check that succeeds if the device `$1` has a file system of type `$2` and nothing is
/// mounted at `$3`.
const READY_TO_MOUNT_CHECK: &str = r#"type=$(blkid -p -o value -s TYPE "$1" 2>&1)
[ "$type" = "$2" ] || { echo "$1 holds ${type:-no file system}"; exit 1; }
! mountpoint -q "$3" || { echo "$3 has something mounted already"; exit 1; }"#;
/// Timeout for `mkfs` on the DRBD device, where no blocks are discarded. If the peer dies
/// meanwhile, writes are frozen until it is back.
const DRBD_MKFS_TIMEOUT: Duration = Duration::from_secs(300);
/// Label of the metadata volume's file system.
pub(super) const METADATA_LABEL: &str = "mfs-metadata";
/// Runs `mkfs.xfs` with the given arguments, but without the features that kernels before 4.19
/// cannot mount. Its own profile for that is faulty in versions 5.19 to 6.2 (Debian 12), so each
/// set of options is first tried without writing.
pub(super) const COMPATIBLE_MKFS_SCRIPT: &str = r#"old=/usr/share/xfsprogs/mkfs/lts_4.19.conf
for without in "-c options=$old" '-m bigtime=0,inobtcount=0,reflink=0' '-m reflink=0'; do
  ! mkfs.xfs -N -f $without "$@" >/dev/null 2>&1 || exec mkfs.xfs $without "$@"
done
exec mkfs.xfs "$@""#;

/// Plans the step `filesystem`, which creates XFS on the DRBD device of the active master and
/// mounts it. Mounting is left to the HA agent once that runs. Refuses a device that holds other
/// data.
pub(super) fn plan_metadata_filesystem(view: &StepView) -> StepOutcome {
    let device = &view.cluster.drbd.device;
    let path = &view.cluster.mount_point;
    if view.master_facts().filter_map(reformat_phase).any(|phase| phase != ReformatPhase::Done) {
        return StepOutcome::refused(
            "an adoption has not finished converting the metadata volume to XFS",
            "run `mfsctl adopt`",
        );
    }
    if view.facts.mounts.mounted_at(path).is_some_and(|m| m.source == *device) {
        return StepOutcome::Unchanged(format!("{device} is mounted at {path}"));
    }
    if !view.is_active() {
        return StepOutcome::Unchanged("created and mounted on the active master only".to_owned());
    }

    let probe = view.facts.blocks.scans.get(device);
    let fs = probe.and_then(DeviceScan::signature_type);
    if let Some(refusal) = probe.and_then(|probe| refuse_foreign_content(device, probe)) {
        return refusal;
    }

    let mut actions = Vec::new();
    let make = |title: String, force: &[&str], check: FormatCheck| {
        HostAction::run(
            title,
            disk::checked_format_command(device, check, metadata_mkfs_command(view, force)),
        )
        .with_impact(ActionImpact::Formats)
        .with_timeout(DRBD_MKFS_TIMEOUT)
    };

    if fs.is_none() {
        let make =
            make(format!("create the XFS file system on {device}"), &[], FormatCheck::UsersAndData);
        actions.push(make.only_if(format!("{device} is empty"), disk::no_signature_guard(device)));
    }
    if ha_agent::is_ha_active(view.facts) {
        // A Secondary cannot be read. A file system that is merely not visible is no reason to
        // create one while the HA agent controls the volume.
        if fs.is_some() || probe.is_none_or(|p| !p.is_empty()) {
            return StepOutcome::Unchanged(
                "the HA agent mounts the volume on the active master".to_owned(),
            );
        }
        return StepOutcome::Actions(actions);
    }

    if fs.is_some() {
        let make = make(
            format!("create the XFS file system on {device} again"),
            &["-f"],
            FormatCheck::Users,
        );
        actions.push(make.only_if(
            "the first attempt was interrupted",
            ["sh", "-c", INTERRUPTED_MKFS_CHECK, "mfsctl-half-made", device, METADATA_LABEL],
        ));
    }

    let guard = ["sh", "-c", READY_TO_MOUNT_CHECK, "mfsctl-ready", device, "xfs", path];
    let mount = HostAction::run(
        format!("mount {device} at {path}"),
        ["mount", "-t", "xfs", "-o", METADATA_MOUNT_OPTIONS, device, path],
    );
    actions
        .push(mount.require(format!("{device} has an XFS file system, and {path} is free"), guard));
    StepOutcome::Actions(actions)
}

/// Returns the command that creates XFS on the DRBD device, with further options in `force`.
pub fn metadata_mkfs_command<'a>(view: &StepView<'a>, force: &[&'a str]) -> Vec<&'a str> {
    let program: &[&str] = if masters_run_different_systems(view) {
        &["sh", "-c", COMPATIBLE_MKFS_SCRIPT, "mfsctl-mkfs"]
    } else {
        &["mkfs.xfs"]
    };

    // Blocks are not discarded (-K): DRBD discards in pieces of 4 MiB, each sent to the peer and
    // recorded on disk, and the initial sync writes every block of the peer anyway. mkfs.xfs itself
    // clears what must be empty. No kernel mounts XFS on a disk whose sectors are larger than the
    // file system's, so the largest sector size makes it mountable on every master's disk.
    let options = ["-q", "-K", "-s", "size=4096", "-L", METADATA_LABEL];
    [program, &options, force, &[view.cluster.drbd.device.as_str()]].concat()
}

/// Returns a refusal if the DRBD device holds anything other than XFS.
fn refuse_foreign_content(device: &str, probe: &DeviceScan) -> Option<StepOutcome> {
    let clear_command = format!("dd if=/dev/zero of={device} bs=1M count=1 conv=fsync");
    if let Some(data) = &probe.foreign_data {
        return Some(StepOutcome::refused(
            format!("{device} has no file system that can be recognised, but it holds {data}"),
            format!(
                "if it held the metadata, its file system is damaged: run `mfsctl restore-meta \
                 --repair-volume`; if you do not need anything on it, clear it yourself on the \
                 active master: {clear_command}"
            ),
        ));
    }

    if let Some(other) = probe.signature_type().filter(|fs| *fs != "xfs") {
        return Some(StepOutcome::refused(
            format!("{device} has another type of file system ({other})"),
            format!(
                "check what it is; if you do not need it, clear it yourself on the active master: \
                 wipefs -a {device} && {clear_command}"
            ),
        ));
    }
    None
}

/// Returns whether the masters run different operating systems or releases. The older one's kernel
/// may then not support the features that the newer one's `mkfs.xfs` enables.
fn masters_run_different_systems(view: &StepView) -> bool {
    let os = &view.facts.system.os;
    view.peer_facts()
        .is_some_and(|peer| peer.system.os.id != os.id || peer.system.os.version != os.version)
}
