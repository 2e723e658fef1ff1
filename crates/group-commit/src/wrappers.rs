//! The functions of the C library that this library replaces in mfsmaster. Each has the contract of
//! its original.
//!
//! stdio does not call `write` through the symbol table, so the changelog's own writes do not
//! arrive here. `pwrite` needs no wrapper, because it fails on sockets and pipes.

use core::ffi::{CStr, c_char, c_int, c_uint, c_ulong, c_void};

use core::slice;

use crate::system::{self, export, fileno, mounts_directory, original, original_write};
use crate::{batch, mounts};

/// A `FILE` of stdio.
type Stream = *mut c_void;

/// A `struct iovec`.
#[repr(C)]
struct IoPart {
    data: *mut u8,
    size: usize,
}

// SAFETY: The loader calls the entries of this section before `main`, and they may ignore its
// arguments.
#[cfg_attr(mfsmaster, used, unsafe(link_section = ".init_array"))]
static ON_LOAD: extern "C" fn() = on_load;

// SAFETY: The loader calls the entries of this section without arguments, at a regular exit.
#[cfg_attr(mfsmaster, used, unsafe(link_section = ".fini_array"))]
static ON_EXIT: extern "C" fn() = on_exit;

extern "C" fn on_load() {
    // The first call could otherwise come from a signal handler, where `dlsym` must not be used.
    original_write();

    system::map_control_file();
    system::lock_control_file();
    mounts_directory::open();
    system::clear_environment();
}

extern "C" fn on_exit() {
    batch::flush();
}

/// Exports functions that call `$commit`, and then their original.
macro_rules! commit_before {
    ($commit:path: $(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        export! {
            unsafe extern "C" fn $name($($argument: $type),*) -> $result {
                $commit();
                // SAFETY: The original has this signature, and gets the caller's arguments.
                unsafe { original!($name: fn($($type),*) -> $result)($($argument),*) }
            }
        }
    )*};
}

commit_before! { batch::commit_before_send:
    fn send(fd: c_int, data: *const c_void, size: usize, flags: c_int) -> isize;
    fn sendto(fd: c_int, data: *const c_void, size: usize, flags: c_int, address: *const c_void, address_size: c_uint) -> isize;
    fn sendmsg(fd: c_int, message: *const c_void, flags: c_int) -> isize;
}

// No change stays uncommitted while mfsmaster is idle.
commit_before! { batch::commit_before_wait:
    fn poll(fds: *mut c_void, count: c_ulong, timeout: c_int) -> c_int;
    fn __poll_chk(fds: *mut c_void, count: c_ulong, timeout: c_int, capacity: usize) -> c_int;
}

// The child that saves the metadata inherits no unflushed change.
commit_before! { batch::flush:
    fn fork() -> c_int;
}

export! {
    unsafe extern "C" fn read(fd: c_int, data: *mut u8, size: usize) -> isize {
        // SAFETY: The original has this signature, and has filled as many bytes as it returns.
        unsafe {
            let count = original!(read: fn(c_int, *mut u8, usize) -> isize)(fd, data, size);
            if count > 0 && !mounts::on_received(fd, slice::from_raw_parts_mut(data, count.cast_unsigned())) {
                return 0;
            }
            count
        }
    }

    unsafe extern "C" fn writev(fd: c_int, parts: *const IoPart, count: c_int) -> isize {
        batch::commit_before_send();

        // SAFETY: The original has this signature. mfsmaster passes one part for each packet, in
        // memory that it has allocated.
        unsafe {
            for part in (0..count as isize).map(|index| &*parts.offset(index)).filter(|part| part.size > 0) {
                mounts::on_sending(fd, slice::from_raw_parts_mut(part.data, part.size));
            }
            original!(writev: fn(c_int, *const IoPart, c_int) -> isize)(fd, parts, count)
        }
    }

    unsafe extern "C" fn write(fd: c_int, data: *const c_void, size: usize) -> isize {
        // A signal handler wakes the main loop with one byte. It may have interrupted a line or a
        // flush, so it must leave the batch alone.
        let is_wakeup = size == 1 && system::is_pipe(fd);
        if !is_wakeup {
            batch::commit_before_send();
        }

        // SAFETY: The original gets the caller's arguments.
        unsafe { original_write()(fd, data, size) }
    }

    unsafe extern "C" fn fopen(path: *const c_char, mode: *const c_char) -> Stream {
        // SAFETY: Both functions are the same on a 64-bit system.
        unsafe { fopen64(path, mode) }
    }

    unsafe extern "C" fn fopen64(path: *const c_char, mode: *const c_char) -> Stream {
        // SAFETY: The original has this signature, and gets the caller's arguments. If it succeeds,
        // both strings and the stream are valid.
        unsafe {
            let stream = original!(fopen64: fn(*const c_char, *const c_char) -> Stream)(path, mode);
            if !stream.is_null() && CStr::from_ptr(path) == c"changelog.0.mfs" && CStr::from_ptr(mode) == c"a" {
                batch::track_changelog(fileno(stream));
            }
            stream
        }
    }

    unsafe extern "C" fn fflush(stream: Stream) -> c_int {
        // SAFETY: The original has this signature. The caller passes an open stream, or null.
        unsafe {
            let result = original!(fflush: fn(Stream) -> c_int)(stream);
            if !stream.is_null() && batch::is_changelog(fileno(stream)) {
                batch::on_line_written();
            }
            result
        }
    }

    extern "C" fn fsync(fd: c_int) -> c_int {
        if !batch::is_changelog(fd) {
            return system::flush(fd).map_or(-1, |()| 0);
        }

        batch::add_change();
        0
    }

    unsafe extern "C" fn fclose(stream: Stream) -> c_int {
        // SAFETY: The original has this signature. The caller passes an open stream.
        unsafe {
            if batch::is_changelog(fileno(stream)) {
                batch::release_changelog();
            }
            original!(fclose: fn(Stream) -> c_int)(stream)
        }
    }
}
