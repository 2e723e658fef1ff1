//! The data directories of mfschunkserver, and the write intents in them. The main type is [`Disk`].

use alloc::boxed::Box;
use alloc::ffi::CString;
use alloc::format;
use alloc::vec::Vec;
use core::ffi::CStr;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use super::format::{INTENTS_DIRECTORY, ReplicaName, WriteIntent};
use crate::control::ControlField;
use crate::system::file::{self, EEXIST, ENOENT, File, O_CREAT, O_RDONLY, O_RDWR};
use crate::system::thread::Mutex;
use crate::system::{self, Errno};

/// The magic numbers of XFS and ext4.
const ORDERED_FILE_SYSTEMS: [i64; 2] = [0x5846_5342, 0xEF53];

static DISKS: Mutex<Vec<&'static Disk>> = Mutex::new(Vec::new());

/// A data directory that mfschunkserver uses, or has tried to use.
#[derive(Default)]
pub struct Disk {
    /// The path, without a slash at its end.
    pub path: Vec<u8>,
    /// How often mfschunkserver has the lock file open, which it has as long as it uses the disk.
    pub open_locks: AtomicU32,
    /// Whether the last attempt to open the lock file has failed.
    pub is_missing: AtomicBool,
    /// Whether the recovery has ended, so that the replicas may be served.
    pub is_recovered: AtomicBool,
    /// Whether a worker is removing the intents of closed replicas.
    pub is_retiring: AtomicBool,
    /// The uptime in seconds at which mfschunkserver last flushed a replica by itself.
    pub last_own_flush: AtomicU64,
    is_ordered: AtomicBool,
}

impl Disk {
    /// Returns the disk in the directory `path`, which may end in slashes.
    pub fn at(mut path: &[u8]) -> &'static Self {
        while let Some(shorter) = path.strip_suffix(b"/") {
            path = shorter;
        }

        let mut disks = DISKS.lock();
        disks.iter().copied().find(|disk| disk.path == path).unwrap_or_else(|| {
            let disk = Box::leak(Box::new(Self { path: path.to_vec(), ..Self::default() }));
            disks.push(disk);
            disk
        })
    }

    pub fn all() -> Vec<&'static Self> {
        DISKS.lock().clone()
    }

    /// Returns the absolute path of a file on this disk.
    pub fn join(&self, relative: &str) -> CString {
        CString::new([&self.path[..], b"/", relative.as_bytes()].concat()).unwrap_or_default()
    }

    pub fn intent_path(&self, name: ReplicaName) -> CString {
        self.join(&format!("{INTENTS_DIRECTORY}/{}", name.intent_name()))
    }

    /// Returns whether the file system has one journal, which it commits in order. The flush of a
    /// changed inode then covers all earlier changes of names and lengths.
    pub fn is_ordered(&self) -> bool {
        self.is_ordered.load(SeqCst)
    }

    /// Prepares the disk for intents. One on which that fails can still be read.
    pub fn prepare(&self) {
        let _ = self.create_intents_directory();

        let kind = File::open(&self.join(""), O_RDONLY).and_then(|root| root.file_system_type());
        self.is_ordered.store(kind.is_ok_and(|kind| ORDERED_FILE_SYSTEMS.contains(&kind)), SeqCst);
    }

    /// Creates the directory, and flushes it together with mfschunkserver's own subdirectories.
    fn create_intents_directory(&self) -> Result<(), Errno> {
        match file::create_directory(&self.join(INTENTS_DIRECTORY)) {
            Ok(()) | Err(EEXIST) => self.flush_directory(""),
            error => error,
        }
    }

    /// Stores an intent, and flushes it.
    pub fn store_intent(&self, name: ReplicaName, intent: WriteIntent) -> Result<(), Errno> {
        let file = self.write_intent(name, intent)?;
        count_flush(|| file.flush())?;
        if self.is_ordered() { Ok(()) } else { self.flush_directory(INTENTS_DIRECTORY) }
    }

    /// Stores an intent so that it reaches the disk before any later change of a name.
    pub fn store_intent_in_order(
        &self,
        name: ReplicaName,
        intent: WriteIntent,
    ) -> Result<(), Errno> {
        if self.is_ordered() {
            self.write_intent(name, intent).map(drop)
        } else {
            self.store_intent(name, intent)
        }
    }

    /// Stores an intent without a flush.
    pub fn write_intent(&self, name: ReplicaName, intent: WriteIntent) -> Result<File, Errno> {
        let open = || File::open(&self.intent_path(name), O_RDWR | O_CREAT);
        let file = match open() {
            Err(ENOENT) => self.create_intents_directory().and_then(|()| open()),
            opened => opened,
        }?;
        file.set_length(intent.length()).map(|()| file)
    }

    /// Removes an intent if it exists. One that stays only causes a needless recovery.
    pub fn remove_intent(&self, name: ReplicaName) {
        let _ = file::remove(&self.intent_path(name));
    }

    pub fn flush_directory(&self, relative: &str) -> Result<(), Errno> {
        let directory = File::open(&self.join(relative), O_RDONLY)?;
        count_flush(|| directory.flush())
    }

    /// Flushes the subdirectory of a replica.
    pub fn flush_parent_of(&self, name: ReplicaName) -> Result<(), Errno> {
        self.flush_directory(&format!("{:02X}", name.directory))
    }
}

/// Splits the path of a replica into its disk and its name. Returns `None` for any other path.
pub fn parse_replica_path(path: &CStr) -> Option<(&'static Disk, ReplicaName)> {
    let path = path.to_bytes();
    let (disk, name) = path.split_at(path.len().checked_sub(ReplicaName::LENGTH)?);
    ReplicaName::parse(name).map(|name| (Disk::at(disk), name))
}

/// Calls `flush`, and adds it to the counters.
pub fn count_flush(flush: impl FnOnce() -> Result<(), Errno>) -> Result<(), Errno> {
    let started_at = system::uptime_microseconds();
    let result = flush();

    let duration = system::uptime_microseconds().saturating_sub(started_at);
    system::increase_counter(ControlField::Flushes, 1);
    system::increase_counter(ControlField::FlushMicroseconds, duration);
    system::increase_counter(ControlField::FailedFlushes, result.is_err().into());
    result
}
