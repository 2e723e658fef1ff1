//! Follows what mfschunkserver does with files. Each public function stands for the function of the
//! C library that has its name.

use alloc::sync::Arc;
use core::ffi::{CStr, c_int};
use core::sync::atomic::Ordering::SeqCst;

use super::descriptors::{self, Descriptor};
use super::disk::{Disk, count_flush, parse_replica_path};
use super::format::{CHUNK_LIST, MOVED_COPY_PREFIX, ReplicaName};
use super::replica::Replica;
use super::{node_program, registry};
use crate::system::file::{self, EIO, File, O_CREAT, O_RDWR};
use crate::system::{self, Errno};

const LOCK_FILE: &[u8] = b".lock";

/// Splits a path after its last slash.
fn split_path(path: &CStr) -> (&[u8], &[u8]) {
    let path = path.to_bytes();
    path.split_at(path.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1))
}

/// Returns whether `path` is the lock file of a disk, which mfschunkserver opens before any chunk.
pub fn is_disk_lock(path: &CStr) -> bool {
    split_path(path).1 == LOCK_FILE
}

pub fn open(
    path: &CStr,
    flags: c_int,
    original: impl FnOnce() -> Result<c_int, Errno>,
) -> Result<c_int, Errno> {
    let (directory, file_name) = split_path(path);
    if file_name == LOCK_FILE {
        return open_disk_lock(Disk::at(directory), original());
    }
    if file_name.starts_with(MOVED_COPY_PREFIX.as_bytes()) {
        let descriptor = Descriptor::MovedCopy(path.into());
        return original().inspect(|fd| descriptors::insert(*fd, descriptor));
    }
    if file_name == CHUNK_LIST.as_bytes() && file::exists(path) != Ok(false) {
        begin_scan(Disk::at(directory));
    }

    match parse_replica_path(path) {
        Some((disk, name)) if flags & O_RDWR != 0 => open_replica(disk, name, flags, original),
        _ => original(),
    }
}

fn open_disk_lock(disk: &'static Disk, opened: Result<c_int, Errno>) -> Result<c_int, Errno> {
    disk.is_missing.store(opened.is_err(), SeqCst);
    opened.inspect(|fd| {
        disk.open_locks.fetch_add(1, SeqCst);
        descriptors::insert(*fd, Descriptor::DiskLock(disk));
    })
}

fn open_replica(
    disk: &'static Disk,
    name: ReplicaName,
    flags: c_int,
    original: impl FnOnce() -> Result<c_int, Errno>,
) -> Result<c_int, Errno> {
    let replica = registry::find_or_add(disk, name);
    if flags & O_CREAT != 0 {
        replica.prepare_creation(name)?;
    }

    original().inspect(|fd| attach(replica, name, *fd))
}

fn attach(replica: Arc<Replica>, name: ReplicaName, fd: c_int) {
    replica.attach(name, File::from_fd(fd));
    descriptors::insert(fd, Descriptor::Replica(replica));
}

/// Handles an `opendir`. A scan without a list of chunks begins with the subdirectory `00`.
pub fn before_opendir(path: &CStr) {
    if let Some(disk) = path.to_bytes().strip_suffix(b"/00/") {
        begin_scan(Disk::at(disk));
    }
}

/// Makes the scan of a disk wait for its recovery. mfschunkserver knows no replica on it until then.
fn begin_scan(disk: &'static Disk) {
    disk.prepare();
    node_program::recover(disk);
}

pub fn close(fd: c_int, original: impl FnOnce() -> Result<(), Errno>) -> Result<(), Errno> {
    match descriptors::remove(fd) {
        Some(Descriptor::Replica(replica)) => return replica.detach(),
        Some(Descriptor::Connection(connection)) => connection.end(),
        Some(Descriptor::DiskLock(disk)) => _ = disk.open_locks.fetch_sub(1, SeqCst),
        _ => {}
    }
    original()
}

/// Handles a `write`, a `pwrite` or an `ftruncate`.
pub fn change<T>(fd: c_int, original: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
    match descriptors::find(fd) {
        Some(Descriptor::Replica(replica)) => replica.change(original),
        _ => original(),
    }
}

/// With `HDD_FSYNC_BEFORE_CLOSE`, one thread flushes each replica after its last use. That would
/// limit a chunkserver to one file for each flush, and the housekeeping does it in batches anyway. So
/// only one call a second and disk is performed, which keeps the latency in MooseFS's statistics.
pub fn fsync(fd: c_int) -> Result<(), Errno> {
    let Some(Descriptor::Replica(replica)) = descriptors::find(fd) else {
        return system::flush(fd);
    };

    let second = system::uptime_ms() / 1000;
    let is_first_call = replica.disk.last_own_flush.swap(second, SeqCst) != second;
    if is_first_call { replica.flush() } else { replica.check_intact() }
}

pub fn rename(from: &CStr, to: &CStr) -> Result<(), Errno> {
    let Some((disk, name)) = parse_replica_path(to) else { return file::rename(from, to) };

    if let Some((_, old_name)) = parse_replica_path(from) {
        let replica = registry::find_or_add(disk, old_name);
        replica.prepare_rename(old_name)?;
        replica.rename(from, name)
    } else if let Some(fd) = descriptors::find_moved_copy(from) {
        publish_moved_copy(fd, from, disk, name)
    } else {
        file::rename(from, to)
    }
}

/// Gives the copy of a move its name, and makes both durable. mfschunkserver deletes the source next.
fn publish_moved_copy(
    fd: c_int,
    from: &CStr,
    disk: &'static Disk,
    name: ReplicaName,
) -> Result<(), Errno> {
    count_flush(|| system::flush(fd))?;

    let replica = registry::find_or_add(disk, name);
    replica.rename(from, name)?;
    attach(Arc::clone(&replica), name, fd);
    replica.flush().map_err(|_| {
        let _ = unlink(&disk.join(&name.path()));
        EIO
    })
}

pub fn unlink(path: &CStr) -> Result<(), Errno> {
    file::remove(path)?;

    let (directory, file_name) = split_path(path);
    if file_name == CHUNK_LIST.as_bytes() {
        // If it came back after a crash, it would hide all later changes.
        return Disk::at(directory).flush_directory("");
    }
    if let Some((disk, name)) = parse_replica_path(path) {
        forget_replica(disk, name);
    }
    Ok(())
}

fn forget_replica(disk: &'static Disk, name: ReplicaName) {
    // The source of a move must not come back after a crash, because it has the same version as a
    // copy that may have changed since.
    let mut copies = registry::replicas_of(name.chunk);
    copies.retain(|copy| !core::ptr::eq(copy.disk, disk));
    if !copies.is_empty() {
        let _ = disk.flush_parent_of(name);
        if file::exists(&disk.intent_path(name)) != Ok(false) {
            copies.iter().for_each(|copy| copy.settle(false));
        }
    }

    if let Some(replica) = registry::find(disk, name.chunk)
        && replica.has_name(name)
    {
        registry::remove(disk, name.chunk);
        replica.forget();
    }
    disk.remove_intent(name);
}
