//! Finds the replicas that are open or have an intent. Start with [`find_or_add`].

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::disk::Disk;
use super::format::ReplicaName;
use super::replica::Replica;
use crate::system::thread::Mutex;

/// The highest byte of a chunk's ID numbers its parts under erasure coding.
const WHOLE_CHUNK_MASK: u64 = u64::MAX >> 8;

/// The ID of the whole chunk, that of the chunk or its part, and the address of the [`Disk`].
type Key = (u64, u64, usize);

static REPLICAS: Mutex<BTreeMap<Key, Arc<Replica>>> = Mutex::new(BTreeMap::new());

fn key(disk: &'static Disk, chunk: u64) -> Key {
    (chunk & WHOLE_CHUNK_MASK, chunk, core::ptr::from_ref(disk).addr())
}

pub fn find(disk: &'static Disk, chunk: u64) -> Option<Arc<Replica>> {
    REPLICAS.lock().get(&key(disk, chunk)).cloned()
}

pub fn find_or_add(disk: &'static Disk, name: ReplicaName) -> Arc<Replica> {
    let mut replicas = REPLICAS.lock();
    let entry = replicas.entry(key(disk, name.chunk));
    Arc::clone(entry.or_insert_with(|| Arc::new(Replica::new(disk, name))))
}

pub fn remove(disk: &'static Disk, chunk: u64) {
    REPLICAS.lock().remove(&key(disk, chunk));
}

/// Returns the replicas of a chunk. There are two while it moves to another disk.
pub fn replicas_of(chunk: u64) -> Vec<Arc<Replica>> {
    let whole = chunk & WHOLE_CHUNK_MASK;
    collect((whole, chunk, 0), (whole, chunk, usize::MAX))
}

/// Returns the replicas of a chunk and of all its parts.
pub fn replicas_and_parts_of(chunk: u64) -> Vec<Arc<Replica>> {
    let whole = chunk & WHOLE_CHUNK_MASK;
    collect((whole, 0, 0), (whole, u64::MAX, usize::MAX))
}

fn collect(first: Key, last: Key) -> Vec<Arc<Replica>> {
    REPLICAS.lock().range(first..=last).map(|(_, replica)| Arc::clone(replica)).collect()
}

/// Returns the closed replicas of a disk that are to be retired, and drops the other closed ones.
pub fn sweep(disk: &'static Disk) -> Vec<Arc<Replica>> {
    let mut to_retire = Vec::new();
    REPLICAS.lock().retain(|_, replica| {
        // No other thread holds a lock of a replica that only the registry owns.
        if !core::ptr::eq(replica.disk, disk) || Arc::strong_count(replica) > 1 {
            return true;
        }

        let is_needed = replica.needs_retirement();
        to_retire.extend(is_needed.then(|| Arc::clone(replica)));
        is_needed
    });
    to_retire
}
