//! Copies of the metadata on this machine.

pub mod bring;
mod source;

use std::path::{Path, PathBuf};

use crate::archive::{self, ArchiveError, BackupStore, ChangeTime, LastBackup, LastRehearsal, Manifest};
use crate::context::Context;
use crate::engine::fleet::target;
use crate::engine::history::state_dir;
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::fact::mount::{self, Mounted, Mounts};
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::Cluster;
use crate::protocol::MasterReport;
use crate::report;
use crate::report::backup::Made;
use crate::step::ClusterState;
use crate::step::config::fstab::is_mounted_at_boot;
use crate::workflow::operation::Operation;
use bring::CopiedMetadata;
use source::{Choice, Source};

/// Room left free here beside a backup, bytes.
const SPARE: u64 = 16 << 20;

/// What to copy, and where to.
pub struct Request {
    /// Directory for the backups.
    pub to: PathBuf,
    /// The metalogger to copy from; the active master when not given.
    pub from: Option<String>,
    /// How many backups of this cluster stay there.
    pub keep: Option<u32>,
    pub quiet: bool,
}

/// Makes a backup.
///
/// # Errors
/// When none could be made; see [`Backup::judged`] for one that is less than it should be.
pub fn back_up(context: &Context, cluster: &Cluster, request: &Request) -> Result<Backup> {
    // A wrong --from is told before anything is made or asked.
    let choice = Choice::read(cluster, request.from.as_deref())?;
    let store = BackupStore::open(&request.to).map_err(archive_error)?;
    let mounts = std::fs::read_to_string("/proc/mounts").ok().and_then(|table| mount::parse(&format!("{table}---\n---\n")).ok());
    let fstab = std::fs::read(FSTAB).unwrap_or_default();
    if let (Some(mounts), Ok(to)) = (&mounts, request.to.canonicalize())
        && let Some(missing) = missing_mount(&String::from_utf8_lossy(&fstab), mounts, &to)
    {
        let missing = missing.display();
        report::say(&format!("warning: {missing} is in {FSTAB}, but not mounted: this backup goes to the disk below it"));
    }
    let mut operation = Operation::new(context, cluster)?;
    operation.begin_backup()?;
    let outcome = make(request, &mut operation, &store, choice);
    let result = match &outcome {
        Ok((_, manifest)) if manifest.degraded.is_empty() => RunResult::Done,
        Ok(_) => RunResult::Incomplete,
        Err(_) if operation.interrupt.requested() => RunResult::Interrupted,
        Err(_) => RunResult::Failed,
    };
    operation.end_as(result, &std::collections::BTreeMap::new());
    let (path, manifest) = outcome?;
    let mut lacks = manifest.degraded.clone();
    let removed = request.keep.map_or(Ok(Vec::new()), |keep| store.keep(&cluster.name, keep as usize, &path)).unwrap_or_else(|error| {
        lacks.push(format!("an older backup could not be removed: {error}"));
        Vec::new()
    });
    if path.canonicalize().is_ok_and(|path| mounts.is_some_and(|mounts| is_inside(cluster, &mounts, &path))) {
        report::say("warning: the backup is on this MooseFS, and cannot be read when its metadata is lost: choose another disk with --to");
    }
    Ok(Backup { path, manifest, seconds: operation.seconds(), removed, lacks })
}

/// A backup that has its name.
pub struct Backup {
    path: PathBuf,
    manifest: Manifest,
    seconds: u64,
    removed: Vec<PathBuf>,
    lacks: Vec<String>,
}

impl Backup {
    /// What is told of it.
    pub fn made(&self) -> Made<'_> {
        let files = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let bytes = files.filter_map(|f| f.metadata().ok()).map(|m| m.len()).sum();
        Made { backup: self.path.clone(), manifest: &self.manifest, bytes, seconds: self.seconds, removed: self.removed.clone() }
    }

    /// Whether it is all that it should be.
    pub fn judged(&self) -> Result<()> {
        if self.lacks.is_empty() {
            return Ok(());
        }
        Err(Error::new(Kind::Incomplete, format!("{} is kept, but {}", self.path.display(), self.lacks.join("; ")))
            .hint("see `mfsctl status`; a backup from the other source (--from) may reach further"))
    }
}

fn make<'a>(request: &Request, operation: &mut Operation<'a>, store: &BackupStore, choice: Choice<'a>) -> Result<(PathBuf, Manifest)> {
    let (cluster, connector) = (operation.cluster, operation.fleet.connector());
    let Source { node, role, wanted, moosefs, doubts } = source::find(operation, choice)?;
    let room = store.available().map_err(archive_error)?.saturating_sub(SPARE);
    let (interrupt, monitor) = (operation.interrupt.clone(), &operation.monitor);
    let mut progress = |done: u64, total: u64| {
        if interrupt.requested() {
            return Err("stopped by the operator; no backup was kept".to_owned());
        }
        if !request.quiet {
            let note = format!("{} of {}", report::format::bytes(done), report::format::bytes(total));
            monitor.progress(&node.name, "copying", done as f64 / total.max(1) as f64, note);
        }
        Ok(())
    };
    let mut connect = || connector.connect(&target(node)).map_err(|e| e.to_string());
    let brought = bring::bring(&mut connect, &wanted, store, room, &mut progress);
    if interrupt.requested() {
        return Err(Error::new(Kind::Interrupted, "stopped by the operator; no backup was kept"));
    }
    let (partial, CopiedMetadata { best, degraded, .. }) = brought.map_err(|reason| {
        Error::failed(format!("{}: no backup: {reason}", node.name))
            .hint("the earlier backups are unchanged; run it again, or copy from another source with --from")
    })?;
    let time_of = |seconds: u64| i64::try_from(seconds).ok().and_then(|s| jiff::Timestamp::from_second(s).ok()).map(|t| t.to_string());
    let manifest = Manifest {
        format: 1,
        cluster: cluster.name.clone(),
        node: node.name.clone(),
        role,
        path: wanted.dir,
        id: best.id.map(|id| format!("{id:016x}")),
        version: best.next,
        base: best.base,
        base_version: best.version,
        last_change: best.last.and_then(|last| Some(ChangeTime { id: last.id, time: time_of(last.time)? })),
        master_version: wanted.at_least,
        moosefs,
        degraded: [doubts, degraded].concat(),
        time: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        mfsctl: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let path = store.finish(partial, &manifest).map_err(archive_error)?;
    let absolute = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
    let Manifest { time, node, version, degraded, .. } = manifest.clone();
    note("backup", |state| archive::record(state, &cluster.name, &LastBackup { path: absolute, time, node, version, degraded }));
    Ok((path, manifest))
}

/// Bytes of memory that mfsmaster takes for each byte that the metadata take on the disk, at most.
pub const MOST_MEMORY: f64 = 3.0;

/// Bytes of memory that mfsmaster takes with that much metadata loaded: for itself (3.0.117: 465 MB), and `each` for a byte of them.
pub fn memory_needed(metadata: u64, each: f64) -> u64 {
    ((metadata as f64 * each) as u64).saturating_add(512 << 20)
}

/// What the master that serves takes for each byte of its metadata, mostly less than that. Its memory alone says little of a backup: many
/// files may have been deleted since.
pub fn memory_for_each(state: &ClusterState, told: Option<&MasterReport>) -> f64 {
    let running = state.values().flatten().filter(|facts| facts.moosefs.runs("mfsmaster"));
    let stored = running.filter_map(|facts| facts.moosefs.data.files.get("metadata.mfs.back")).map(|file| file.size).max();
    match (told.map(|told| told.info.memory), stored) {
        (Some(memory @ 1..), Some(stored @ 1..)) => MOST_MEMORY.min(memory as f64 / stored as f64),
        _ => MOST_MEMORY,
    }
}

/// Whether a path is on the file system of the cluster.
fn is_inside(cluster: &Cluster, mounts: &Mounts, path: &Path) -> bool {
    let host = mounts.above(&path.to_string_lossy()).and_then(Mounted::master_host);
    host.is_some_and(|host| host == cluster.vip.name || host == cluster.vip.address.to_string())
}

/// The mount point above a path that is mounted at each boot, and is not mounted now: backups would fill the disk below it, and nobody would
/// find them once it is back.
fn missing_mount<'a>(fstab: &str, mounts: &Mounts, path: &'a Path) -> Option<&'a Path> {
    let is_free = |above: &Path| above.parent().is_some() && mounts.at(&above.to_string_lossy()).is_none();
    path.ancestors().take_while(|above| is_free(above)).find(|above| is_mounted_at_boot(fstab, &above.to_string_lossy()))
}

/// Notes something for `status`; that it cannot be noted does not make it worse.
fn note(what: &str, record: impl FnOnce(&Path) -> std::result::Result<(), ArchiveError>) {
    if let Err(reason) = state_dir().and_then(|state| record(&state).map_err(|e| e.to_string())) {
        report::say(&format!("warning: `mfsctl status` will not know of this {what}: {reason}"));
    }
}

/// Notes for `status` that metadata was restored for trial.
pub fn note_rehearsal(cluster: &str, last: &LastRehearsal) {
    note("rehearsal", |state| archive::record_rehearsal(state, cluster, last));
}

/// An error of the archive, with its exit status and next step.
pub fn archive_error(error: ArchiveError) -> Error {
    let text = error.to_string();
    match error {
        ArchiveError::Busy(_) => Error::new(Kind::Locked, text),
        ArchiveError::Damaged { .. } => Error::new(Kind::Refused, text).hint("do not restore from it; use an older backup"),
        _ => Error::failed(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::MetaFile;
    use crate::step::testing::World;

    #[test]
    fn a_standby_that_can_serve_can_try_a_backup() {
        let (mut world, mut told) = (World::new(), crate::health::testing::master_report());
        world.runs("node1", "mfsmaster");
        // GiB for a backup with 40 GiB of metadata, by the memory and the metadata of the master that serves.
        let mut needed = |memory: u64, stored: u64| {
            told.info.memory = memory << 30;
            let file = MetaFile { size: stored << 30, ..MetaFile::default() };
            world.facts("node1").moosefs.data.files.insert("metadata.mfs.back".to_owned(), file);
            (memory_needed(40 << 30, memory_for_each(&world.state, Some(&told))) - (512 << 20)) >> 30
        };
        assert_eq!((needed(60, 40), needed(0, 40)), (60, 120));
        assert_eq!((needed(2, 1), needed(60, 1)), (80, 120), "most files were deleted since");
        assert_eq!(memory_needed(1 << 30, memory_for_each(&world.state, None)), (3 << 30) + (512 << 20));
    }

    #[test]
    fn a_disk_for_backups_that_is_not_mounted_is_named() {
        let fstab = "/dev/sda1 / ext4 defaults 0 1\nnas:/b /backup/ nfs nofail 0 0\n\
                     /dev/sdb1 /srv xfs nofail 0 0\n/dev/sdc1 /usb ext4 noauto 0 0\n";
        let missing = |mounted: &str, path: &str| {
            let mounts = mount::parse(&format!("{mounted}---\n---\n")).unwrap();
            missing_mount(fstab, &mounts, Path::new(path)).map(|missing| missing.display().to_string())
        };
        let root = "/dev/sda1 / ext4 rw 0 0\n";
        let all = &format!("{root}nas:/b /backup nfs4 rw 0 0\n/dev/sdd1 /srv/own xfs rw 0 0\n");
        for path in ["/backup", "/backup/mfs"] {
            assert_eq!((missing(root, path).as_deref(), missing(all, path)), (Some("/backup"), None), "{path}");
        }
        for path in ["/var/backup/mfs", "/srv/own/mfs", "/usb/mfs"] {
            assert_eq!(missing(all, path), None, "{path}");
        }
        assert_eq!(missing("", "/var/backup"), None, "in a chroot");
    }

    #[test]
    fn a_backup_inside_of_what_it_is_a_backup_of_is_recognised() {
        let cluster = crate::step::testing::cluster();
        let (name, address) = (&cluster.vip.name, cluster.vip.address);
        let table = format!(
            "/dev/sda1 / ext4 rw 0 0\nmfs\\043{name}:9421 /mnt/mfs fuse rw 0 0\n{address}:9421 /mnt/b fuse.mfs rw 0 0\n\
             mfs\\043other:9421 /mnt/other fuse rw 0 0\nnas:/x /mnt/mfs/nas nfs4 rw 0 0\n---\n---\n"
        );
        let mounts = mount::parse(&table).unwrap();
        let inside = |path: &str| is_inside(&cluster, &mounts, Path::new(path));
        assert!(inside("/mnt/mfs/backup/prod-1") && inside("/mnt/b/prod-1"));
        assert!(!inside("/backup/prod-1") && !inside("/mnt/other/prod-1") && !inside("/mnt/mfs/nas/prod-1"));
    }
}
