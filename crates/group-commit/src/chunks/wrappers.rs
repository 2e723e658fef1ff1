//! The functions of the C library that this library replaces in mfschunkserver. Each has the contract
//! of its original.
//!
//! The unit's other programs load the library too. It stays out of their way, because it acts only
//! after the lock file of a disk was opened, or a socket listens.

use alloc::sync::Arc;
use core::ffi::{CStr, c_char, c_int, c_short, c_uint, c_ulong, c_void};
use core::slice;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicBool, AtomicUsize};

use super::connection::Connection;
use super::descriptors::{self, Descriptor};
use super::disk::Disk;
use super::format::GREETING;
use super::{files, housekeeping, node_program, packets};
use crate::system::file::{self, original_ftruncate, original_open};
use crate::system::process::original_read;
use crate::system::thread::pthread_self;
use crate::system::{self, Errno, check_result, export, original, original_write};

const POLLIN: c_short = 1;
const POLLHUP: c_short = 0x10;
const POLLRDHUP: c_short = 0x2000;

static IS_ACTIVE: AtomicBool = AtomicBool::new(false);
/// The thread that listens, accepts connections and talks to the master.
static MAIN_THREAD: AtomicUsize = AtomicUsize::new(0);

/// A `struct pollfd`.
#[repr(C)]
struct PollEntry {
    fd: c_int,
    events: c_short,
    returned_events: c_short,
}

/// A `struct iovec`.
#[repr(C)]
struct IoVector {
    data: *const u8,
    size: usize,
}

// SAFETY: The loader calls the entries of this section before `main`, and they may ignore its
// arguments.
#[cfg_attr(mfschunkserver, used, unsafe(link_section = ".init_array"))]
static ON_LOAD: extern "C" fn() = on_load;

// SAFETY: The loader calls the entries of this section without arguments, at a regular exit.
#[cfg_attr(mfschunkserver, used, unsafe(link_section = ".fini_array"))]
static ON_EXIT: extern "C" fn() = on_exit;

extern "C" fn on_load() {
    // The first call could otherwise come from a signal handler, where `dlsym` must not be used.
    original_write();

    // mfschunkserver is about to give up its privileges.
    system::map_control_file();
    node_program::load_settings();
}

/// Leaves no intent behind after a regular stop, so that the next start needs no recovery.
extern "C" fn on_exit() {
    Disk::all().into_iter().for_each(housekeeping::retire_intents);
}

fn is_active() -> bool {
    IS_ACTIVE.load(SeqCst)
}

fn is_main_thread() -> bool {
    pthread_self() == MAIN_THREAD.load(SeqCst)
}

/// Converts a result to the convention of the C library.
fn to_c_result<T: From<i8>>(result: Result<T, Errno>) -> T {
    result.unwrap_or_else(|errno| {
        system::set_errno(errno);
        T::from(-1)
    })
}

fn to_c_status(result: Result<(), Errno>) -> c_int {
    to_c_result(result.map(|()| 0))
}

/// Returns the connection on which mfschunkserver is about to send `bytes`, if the library follows it.
fn find_connection(
    fd: c_int,
    descriptor: Option<Descriptor>,
    bytes: &[u8],
) -> Option<Arc<Connection>> {
    match descriptor {
        Some(Descriptor::Connection(connection)) => Some(connection),
        None if is_main_thread() && packets::is_registration(bytes) => {
            Some(packets::add_master(fd))
        }
        _ => None,
    }
}

/// Handles the `count` bytes that mfschunkserver has read, and returns the count that it gets.
fn after_read(fd: c_int, header: Option<&[u8; 8]>, count: isize) -> isize {
    match header {
        Some(&packets::WRITE_FINISH_HEADER) if is_active() => packets::finish_writing(fd),
        // Only the other threads read the contents of files. mfschunkserver sees the end of the
        // connection, and closes its descriptor.
        Some(&GREETING) if is_main_thread() => {
            node_program::answer(fd);
            return 0;
        }
        _ => {}
    }
    count
}

/// Waits in a thread that forwards writes: for the writer, the next chunkserver, and a pipe that gets
/// a byte for each block that was written here.
fn poll_chain(
    connection: &Connection,
    entries: &mut [PollEntry; 3],
    poll: impl FnOnce(&mut [PollEntry; 3]) -> c_int,
) -> Result<c_int, Errno> {
    let events = entries[0].events;
    if connection.awaits_chain.load(SeqCst) {
        entries[0].events = POLLRDHUP;
    }
    let result = check_result(poll(entries));

    let [writer, _, pipe] = entries;
    writer.events = events;
    if writer.returned_events & POLLRDHUP != 0 {
        writer.returned_events = POLLHUP;
    }
    if pipe.returned_events & POLLIN != 0 {
        packets::flush_ahead(connection);
    }
    result
}

export! {
    extern "C" fn listen(fd: c_int, backlog: c_int) -> c_int {
        // By now, mfschunkserver has forked for the last time.
        if MAIN_THREAD.swap(pthread_self(), SeqCst) == 0 {
            IS_ACTIVE.store(true, SeqCst);
            node_program::require_settings();
            system::clear_environment();
            system::lock_control_file();
            housekeeping::start();
        }

        // SAFETY: The original has this signature, and accepts any numbers.
        unsafe { original!(listen: fn(c_int, c_int) -> c_int)(fd, backlog) }
    }

    unsafe extern "C" fn open(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        // SAFETY: Both functions are the same on a 64-bit system.
        unsafe { open64(path, flags, mode) }
    }

    unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        // SAFETY: The caller passes a terminated path.
        let (name, original) =
            unsafe { (CStr::from_ptr(path), || check_result(original_open(path, flags, mode))) };
        if files::is_disk_lock(name) {
            IS_ACTIVE.store(true, SeqCst);
        }
        to_c_result(if is_active() { files::open(name, flags, original) } else { original() })
    }

    unsafe extern "C" fn opendir(path: *const c_char) -> *mut c_void {
        // SAFETY: The original has this signature. The caller passes a terminated path.
        unsafe {
            if is_active() {
                files::before_opendir(CStr::from_ptr(path));
            }
            file::original_opendir(path)
        }
    }

    unsafe extern "C" fn close(fd: c_int) -> c_int {
        // SAFETY: The original has this signature, and gets the caller's argument.
        let original = || check_result(unsafe { original!(close: fn(c_int) -> c_int)(fd) }).map(drop);
        to_c_status(if is_active() { files::close(fd, original) } else { original() })
    }

    unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
        // SAFETY: The caller passes terminated paths.
        let (from, to) = unsafe { (CStr::from_ptr(from), CStr::from_ptr(to)) };
        to_c_status(if is_active() { files::rename(from, to) } else { file::rename(from, to) })
    }

    unsafe extern "C" fn unlink(path: *const c_char) -> c_int {
        // SAFETY: The caller passes a terminated path.
        let path = unsafe { CStr::from_ptr(path) };
        to_c_status(if is_active() { files::unlink(path) } else { file::remove(path) })
    }

    extern "C" fn fsync(fd: c_int) -> c_int {
        to_c_status(files::fsync(fd))
    }

    extern "C" fn ftruncate(fd: c_int, length: i64) -> c_int {
        ftruncate64(fd, length)
    }

    extern "C" fn ftruncate64(fd: c_int, length: i64) -> c_int {
        to_c_result(files::change(fd, || check_result(original_ftruncate(fd, length))))
    }

    unsafe extern "C" fn pwrite(fd: c_int, data: *const c_void, size: usize, offset: i64) -> isize {
        // SAFETY: Both functions are the same on a 64-bit system.
        unsafe { pwrite64(fd, data, size, offset) }
    }

    unsafe extern "C" fn pwrite64(fd: c_int, data: *const c_void, size: usize, offset: i64) -> isize {
        // SAFETY: The original has this signature, and gets the caller's arguments.
        let original = || check_result(unsafe {
            original!(pwrite64: fn(c_int, *const c_void, usize, i64) -> isize)(fd, data, size, offset)
        });
        to_c_result(files::change(fd, original))
    }

    unsafe extern "C" fn write(fd: c_int, data: *const c_void, size: usize) -> isize {
        // SAFETY: The original gets the caller's arguments.
        let original = || unsafe { original_write()(fd, data, size) };

        // A signal handler wakes the main loop with one byte, and must take no lock.
        if !is_active() || size == 0 || (size == 1 && system::is_pipe(fd)) {
            return original();
        }
        let descriptor = descriptors::find(fd);
        if let Some(Descriptor::Replica(replica)) = descriptor {
            return to_c_result(replica.change(|| check_result(original())));
        }
        if let Some(Descriptor::MovedCopy(_)) = descriptor {
            return original();
        }

        // SAFETY: The caller's data have the given size.
        let bytes = unsafe { slice::from_raw_parts(data.cast(), size) };
        match packets::send(fd, find_connection(fd, descriptor, bytes), bytes) {
            Some(result) => to_c_result(result.map(usize::cast_signed)),
            None => original(),
        }
    }

    unsafe extern "C" fn writev(fd: c_int, vectors: *const IoVector, count: c_int) -> isize {
        // SAFETY: The original has this signature, and gets the caller's arguments.
        let original = || unsafe {
            original!(writev: fn(c_int, *const IoVector, c_int) -> isize)(fd, vectors, count)
        };
        if !is_active() || count <= 0 {
            return original();
        }

        // SAFETY: The caller passes this number of vectors, each with data of its size.
        let mut packets = unsafe {
            let vectors = slice::from_raw_parts(vectors, count as usize).iter();
            vectors.map(|vector| slice::from_raw_parts(vector.data, vector.size)).peekable()
        };
        let first = packets.peek().copied().unwrap_or_default();
        match find_connection(fd, descriptors::find(fd), first) {
            Some(connection) => {
                to_c_result(packets::send_each(fd, &connection, packets).map(usize::cast_signed))
            }
            None => original(),
        }
    }

    unsafe extern "C" fn read(fd: c_int, data: *mut c_void, size: usize) -> isize {
        // SAFETY: The original gets the caller's arguments, and has written the bytes that it counts.
        unsafe {
            let count = original_read(fd, data, size);
            after_read(fd, (size == 8 && count == 8).then(|| &*data.cast()), count)
        }
    }

    unsafe extern "C" fn __read_chk(fd: c_int, data: *mut c_void, size: usize, capacity: usize) -> isize {
        if size > capacity {
            system::exit_with_message(c"chunk commit: buffer overflow detected");
        }
        // SAFETY: The arguments are those of `read`.
        unsafe { read(fd, data, size) }
    }

    unsafe extern "C" fn poll(entries: *mut PollEntry, count: c_ulong, timeout: c_int) -> c_int {
        // SAFETY: The original has this signature, and gets the caller's arguments.
        let original = |entries| unsafe {
            original!(poll: fn(*mut PollEntry, c_ulong, c_int) -> c_int)(entries, count, timeout)
        };
        if count != 3 || !is_active() || is_main_thread() {
            return original(entries);
        }

        // SAFETY: The caller passes this number of entries.
        let entries: &mut [PollEntry; 3] = unsafe { &mut *entries.cast() };
        match packets::find_chain(entries[0].fd, entries[1].fd) {
            Some(connection) => {
                to_c_result(poll_chain(&connection, entries, |entries| original(entries.as_mut_ptr())))
            }
            None => original(entries.as_mut_ptr()),
        }
    }

    unsafe extern "C" fn __poll_chk(entries: *mut PollEntry, count: c_ulong, timeout: c_int, capacity: usize) -> c_int {
        if count as usize > capacity / size_of::<PollEntry>() {
            system::exit_with_message(c"chunk commit: buffer overflow detected");
        }
        // SAFETY: The arguments are those of `poll`.
        unsafe { poll(entries, count, timeout) }
    }
}
