//! Safe access to the C library and to the control file.
//!
//! The crate `libc` would link a C library, so the few declarations are here. They are the same on
//! x86-64 and ARM 64.

use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::null_mut;
use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicPtr, AtomicU64};

use crate::control::{
    CONTROL_FILE_VARIABLE, CONTROL_WORDS, ControlField, FLUSHED_LENGTH_ATTRIBUTE,
};

const CLOCK_BOOTTIME: c_int = 7;
const EX_IOERR: c_int = 74;
const F_GETPIPE_SZ: c_int = 1032;
const F_TLOCK: c_int = 2;
const MAP_FAILED: *mut c_void = usize::MAX as *mut c_void;
const MAP_SHARED: c_int = 1;
const O_CLOEXEC: c_int = 0o2_000_000;
const O_RDWR: c_int = 2;
const PROT_READ_WRITE: c_int = 3;
const RTLD_NEXT: *mut c_void = usize::MAX as *mut c_void;
const SEEK_END: c_int = 2;
const STDERR: c_int = 2;

#[repr(C)]
struct Timespec {
    seconds: u64,
    nanoseconds: u64,
}

// SAFETY: The signatures are those of glibc on 64-bit Linux. The functions that are marked as safe
// take no raw pointer.
unsafe extern "C" {
    safe fn __errno_location() -> *mut c_int;
    safe fn _exit(status: c_int) -> !;
    safe fn clock_gettime(clock: c_int, time: &mut Timespec) -> c_int;
    safe fn lockf(fd: c_int, command: c_int, length: i64) -> c_int;
    safe fn lseek(fd: c_int, offset: i64, whence: c_int) -> i64;
    fn dlsym(handle: *mut c_void, name: *const c_char) -> *mut c_void;
    fn dprintf(fd: c_int, format: *const c_char, ...) -> c_int;
    fn fcntl(fd: c_int, command: c_int, ...) -> c_int;
    pub fn fileno(stream: *mut c_void) -> c_int;
    fn fsetxattr(
        fd: c_int,
        name: *const c_char,
        value: *const u8,
        size: usize,
        flags: c_int,
    ) -> c_int;
    fn getenv(name: *const c_char) -> *const c_char;
    fn mmap(
        address: *mut c_void,
        length: usize,
        protection: c_int,
        flags: c_int,
        fd: c_int,
        offset: i64,
    ) -> *mut c_void;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn unsetenv(name: *const c_char) -> c_int;
}

/// Returns the C library's function `$name`, which this library hides. The caller must give its
/// correct signature.
macro_rules! original {
    ($name:ident: fn($($parameter:ty),*) -> $result:ty) => {{
        static ADDRESS: core::sync::atomic::AtomicPtr<core::ffi::c_void> = core::sync::atomic::AtomicPtr::new(core::ptr::null_mut());
        let address = $crate::system::resolve_once(&ADDRESS, concat!(stringify!($name), "\0"));
        core::mem::transmute::<*mut core::ffi::c_void, unsafe extern "C" fn($($parameter),*) -> $result>(address)
    }};
}
pub(crate) use original;

/// Returns the address of the next definition of the function `name`, which ends with a NUL, and
/// keeps it in `cache`.
pub fn resolve_once(cache: &AtomicPtr<c_void>, name: &str) -> *mut c_void {
    if cache.load(Relaxed).is_null() && name.ends_with('\0') {
        // SAFETY: The name is terminated.
        cache.store(unsafe { dlsym(RTLD_NEXT, name.as_ptr().cast()) }, Relaxed);
    }

    let address = cache.load(Relaxed);
    if address.is_null() {
        exit_with_message(c"group commit: a function of the C library is missing");
    }
    address
}

type ControlBlock = [AtomicU64; CONTROL_WORDS];

/// The mapped control file, or null.
static CONTROL_BLOCK: AtomicPtr<ControlBlock> = AtomicPtr::new(null_mut());

/// Maps and locks the control file. If that fails, the library stays inactive.
pub fn attach_control_file() {
    // SAFETY: The name is terminated, and so is the value that `getenv` returns.
    let fd = unsafe {
        let path = getenv(CONTROL_FILE_VARIABLE.as_ptr());
        if path.is_null() { -1 } else { open(path, O_RDWR | O_CLOEXEC) }
    };
    let size = size_of::<ControlBlock>();
    if !usize::try_from(lseek(fd, 0, SEEK_END)).is_ok_and(|length| length >= size) {
        return;
    }

    // SAFETY: The kernel chooses the address, so the mapping replaces no memory.
    let address = unsafe { mmap(null_mut(), size, PROT_READ_WRITE, MAP_SHARED, fd, 0) };
    // The descriptor stays open, because closing it would release the lock.
    if address != MAP_FAILED && lockf(fd, F_TLOCK, 0) == 0 {
        CONTROL_BLOCK.store(address.cast(), Relaxed);
    }
}

/// Returns a word of the control file, or `None` if the library is inactive.
pub fn control_word(field: ControlField) -> Option<&'static AtomicU64> {
    // SAFETY: The pointer is null, or points to a page-aligned mapping that is never removed. Every
    // bit pattern is a valid word.
    unsafe { CONTROL_BLOCK.load(Relaxed).as_ref() }?.get(field as usize)
}

/// Removes the library's variables from the environment, so that no other program inherits them.
pub fn clear_environment() {
    for name in [c"LD_PRELOAD", CONTROL_FILE_VARIABLE] {
        // SAFETY: The name is terminated, and the process has no other thread that could read the
        // environment.
        unsafe { unsetenv(name.as_ptr()) };
    }
}

/// Calls the original `fsync`. The error is its `errno`.
pub fn flush(fd: c_int) -> Result<(), c_int> {
    // SAFETY: This is the signature of `fsync`, which accepts any number. The location of `errno`
    // is always valid.
    unsafe {
        if original!(fsync: fn(c_int) -> c_int)(fd) == 0 {
            Ok(())
        } else {
            Err(*__errno_location())
        }
    }
}

/// Records the current length of a changelog as flushed. That fails on a full volume, where
/// mfsmaster must continue.
pub fn mark_flushed_length(fd: c_int) {
    let length = lseek(fd, 0, SEEK_END).to_be_bytes();
    // SAFETY: The name is terminated, and the value has the given size.
    unsafe { fsetxattr(fd, FLUSHED_LENGTH_ATTRIBUTE.as_ptr(), length.as_ptr(), length.len(), 0) };
}

/// Returns whether `fd` is a pipe. It may be called in a signal handler.
pub fn is_pipe(fd: c_int) -> bool {
    // SAFETY: This command has no argument, and changes nothing.
    unsafe { fcntl(fd, F_GETPIPE_SZ) >= 0 }
}

/// Returns the time since the boot.
pub fn uptime_microseconds() -> u64 {
    let mut time = Timespec { seconds: 0, nanoseconds: 0 };
    clock_gettime(CLOCK_BOOTTIME, &mut time);
    time.seconds * 1_000_000 + time.nanoseconds / 1000
}

/// Writes a line to standard error, and ends the process without running any of its code.
pub fn exit_with_message(message: &CStr) -> ! {
    // SAFETY: The format takes one terminated string.
    unsafe { dprintf(STDERR, c"%s\n".as_ptr(), message.as_ptr()) };
    _exit(EX_IOERR)
}
