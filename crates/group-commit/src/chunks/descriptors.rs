//! What the descriptors of mfschunkserver stand for. The main type is [`Descriptor`].

use alloc::collections::BTreeMap;
use alloc::ffi::CString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ffi::{CStr, c_int};

use super::connection::Connection;
use super::disk::Disk;
use super::replica::Replica;
use crate::system::thread::Mutex;

static DESCRIPTORS: Mutex<BTreeMap<c_int, Descriptor>> = Mutex::new(BTreeMap::new());

/// A descriptor that the library follows.
#[derive(Clone)]
pub enum Descriptor {
    DiskLock(&'static Disk),
    Replica(Arc<Replica>),
    /// The temporary file of a move between disks.
    MovedCopy(CString),
    Connection(Arc<Connection>),
    /// A socket on which the next chunkserver of a chain was just asked to write this chunk.
    Forwarding(u64),
}

pub fn find(fd: c_int) -> Option<Descriptor> {
    DESCRIPTORS.lock().get(&fd).cloned()
}

pub fn insert(fd: c_int, descriptor: Descriptor) {
    DESCRIPTORS.lock().insert(fd, descriptor);
}

pub fn remove(fd: c_int) -> Option<Descriptor> {
    DESCRIPTORS.lock().remove(&fd)
}

/// Returns the descriptor of the temporary file `path`.
pub fn find_moved_copy(path: &CStr) -> Option<c_int> {
    DESCRIPTORS.lock().iter().find_map(|(fd, descriptor)| {
        matches!(descriptor, Descriptor::MovedCopy(copy) if **copy == *path).then_some(*fd)
    })
}

pub fn connections() -> Vec<Arc<Connection>> {
    let descriptors = DESCRIPTORS.lock();
    let connections = descriptors.values().filter_map(|descriptor| match descriptor {
        Descriptor::Connection(connection) => Some(Arc::clone(connection)),
        _ => None,
    });
    connections.collect()
}
