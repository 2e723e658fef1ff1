//! The library's periodic work: keeping writers waiting, and removing intents. The entry point is
//! [`start`].

use alloc::vec::Vec;
use core::ffi::c_void;
use core::sync::atomic::Ordering::SeqCst;

use super::disk::{Disk, count_flush};
use super::{descriptors, registry, workers};
use crate::system::file::{File, O_RDONLY};
use crate::system::{self, thread};

const TICK_MS: u32 = 250;
const TICKS_PER_RETIREMENT: u32 = 4;

/// Starts the thread, or ends the process.
pub fn start() {
    if !thread::spawn(run) {
        system::exit_with_message(c"chunk commit: no thread can be started");
    }
}

extern "C" fn run(_: *mut c_void) -> ! {
    loop {
        for _ in 0..TICKS_PER_RETIREMENT {
            thread::sleep_ms(TICK_MS);
            descriptors::connections().iter().for_each(|connection| connection.keep_alive());
        }

        for disk in Disk::all() {
            if !disk.is_retiring.swap(true, SeqCst) {
                workers::submit(move || {
                    retire_intents(disk);
                    disk.is_retiring.store(false, SeqCst);
                });
            }
        }
    }
}

/// Flushes the checksums of the replicas that mfschunkserver has closed, and removes their intents.
pub fn retire_intents(disk: &'static Disk) {
    let replicas = registry::sweep(disk).into_iter();
    let mut finished: Vec<_> =
        replicas.filter_map(|replica| Some((replica.final_change()?, replica))).collect();
    if finished.is_empty() {
        return;
    }

    // Not every file system supports a flush of all its files. After an error, only the flush of
    // each file tells which one it concerns.
    let flush_all = || {
        let root = File::open(&disk.join(""), O_RDONLY)?;
        count_flush(|| root.flush_file_system())
    };
    if !disk.is_ordered() || flush_all().is_err() {
        finished.retain(|(_, replica)| replica.flush().is_ok());
    }

    for (change, replica) in finished {
        replica.retire(change);
    }
}
