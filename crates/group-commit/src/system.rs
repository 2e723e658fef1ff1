//! Safe access to the C library and to the control file.
//!
//! The crate `libc` would link a C library, so the few declarations are here. They are the same on
//! x86-64 and ARM 64.

pub mod file;
pub mod mapping;
#[cfg(not(mfschunkserver))]
pub mod mounts_directory;
#[cfg(not(mfsmaster))]
pub mod process;
pub mod socket;
#[cfg(not(mfsmaster))]
pub mod thread;

use core::cell::UnsafeCell;
use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::null_mut;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicU64};

use self::file::{File, O_RDONLY, O_RDWR};
use self::mapping::MappedTail;
use crate::control::{
    CLIENT_PORT_VARIABLE, CONTROL_FILE_VARIABLE, CONTROL_WORDS, ControlField,
    FLUSHED_LENGTH_ATTRIBUTE, MOUNTS_DIRECTORY_VARIABLE, PROGRAM_VARIABLE,
};
use crate::tail::{BATCH_HEADER_BYTES, MAX_CONFIRMED_BYTES, SharedTail, TailField};

const CLOCK_BOOTTIME: c_int = 7;
const EX_IOERR: c_int = 74;
const F_GETPIPE_SZ: c_int = 1032;
const F_TLOCK: c_int = 2;
const MAP_FAILED: *mut c_void = usize::MAX as *mut c_void;
const MAP_SHARED: c_int = 1;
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
    safe fn getpid() -> c_int;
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
    fn pread(fd: c_int, data: *mut c_void, size: usize, offset: i64) -> isize;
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

/// Exports functions under their C names, so that they take the place of the originals.
macro_rules! export {
    ($($function:item)*) => {$(
        // SAFETY: Hiding the original is the purpose, and each function has the signature of its
        // original.
        #[cfg_attr(preload, unsafe(no_mangle))]
        $function
    )*};
}
pub(crate) use export;

/// Returns the C library's `write`.
pub fn original_write() -> unsafe extern "C" fn(c_int, *const c_void, usize) -> isize {
    // SAFETY: This is the signature of `write`.
    unsafe { original!(write: fn(c_int, *const c_void, usize) -> isize) }
}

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
static CONTROL_FILE: AtomicI32 = AtomicI32::new(-1);
/// The tail in the control file, or null.
static SHARED_TAIL: AtomicPtr<SharedTail> = AtomicPtr::new(null_mut());
/// The process that has locked the control file.
static MAIN_PID: AtomicI32 = AtomicI32::new(0);

/// Maps the control file, if the environment names one.
pub fn map_control_file() {
    let path = environment_variable(CONTROL_FILE_VARIABLE);
    let Some(file) = path.and_then(|path| File::open(path, O_RDWR).ok()) else { return };
    let size = size_of::<ControlBlock>();
    if file_length(file.fd()).is_none_or(|length| length < size as u64) {
        return;
    }

    // SAFETY: The kernel chooses the address, so the mapping replaces no memory.
    let address = unsafe { mmap(null_mut(), size, PROT_READ_WRITE, MAP_SHARED, file.fd(), 0) };
    if address != MAP_FAILED {
        CONTROL_BLOCK.store(address.cast(), Relaxed);
        // The descriptor stays open, because closing it would release the lock.
        CONTROL_FILE.store(file.into_fd(), Relaxed);
    }
}

/// Locks the mapped control file for this process. If that fails, the file is not used.
pub fn lock_control_file() {
    let fd = CONTROL_FILE.load(Relaxed);
    if lockf(fd, F_TLOCK, 0) != 0 {
        CONTROL_BLOCK.store(null_mut(), Relaxed);
        return;
    }
    MAIN_PID.store(getpid(), Relaxed);

    if let Some(tail) = MappedTail::new(fd) {
        tail.set(TailField::HasLibrary, 1);
        SHARED_TAIL.store(tail.leak(), Relaxed);
    }
}

/// Returns the value with which the process was started.
pub fn environment_variable(name: &CStr) -> Option<&'static CStr> {
    // SAFETY: The name is terminated, and so is the value. The initial environment is never freed.
    unsafe {
        let value = getenv(name.as_ptr());
        (!value.is_null()).then(|| CStr::from_ptr(value))
    }
}

/// Returns the memory for memory commit, or `None` if the control file has none.
pub fn shared_tail() -> Option<&'static SharedTail> {
    // SAFETY: The pointer is null, or points to a mapping that is never removed.
    unsafe { SHARED_TAIL.load(Relaxed).as_ref() }
}

/// Returns false in a child process of mfsmaster.
pub fn is_main_process() -> bool {
    getpid() == MAIN_PID.load(Relaxed)
}

/// The space for one message to the standby, which is too large for mfsmaster's stack.
struct MessageBuffer {
    is_borrowed: AtomicBool,
    bytes: UnsafeCell<[u8; BATCH_HEADER_BYTES + MAX_CONFIRMED_BYTES]>,
}

// SAFETY: Only the caller that has set `is_borrowed` accesses the bytes.
unsafe impl Sync for MessageBuffer {}

/// Calls `work` with the buffer for a message. Returns `None` if that is in use.
pub fn with_message_buffer<T>(work: impl FnOnce(&mut [u8]) -> Option<T>) -> Option<T> {
    static BUFFER: MessageBuffer =
        MessageBuffer { is_borrowed: AtomicBool::new(false), bytes: UnsafeCell::new([0; _]) };
    if BUFFER.is_borrowed.swap(true, Acquire) {
        return None;
    }

    // SAFETY: The flag excludes every other reference.
    let result = work(unsafe { &mut *BUFFER.bytes.get() });
    BUFFER.is_borrowed.store(false, Release);
    result
}

/// Opens the current changelog, which mfsmaster itself can only write. Returns -1 after an error.
pub fn open_changelog_for_reading() -> c_int {
    File::open(c"changelog.0.mfs", O_RDONLY).map_or(-1, File::into_fd)
}

/// Closes a descriptor that the library has opened. A negative one is ignored.
pub fn close_file(fd: c_int) {
    if fd >= 0 {
        // SAFETY: This is the signature of `close`. Nothing else uses the descriptor.
        unsafe { original!(close: fn(c_int) -> c_int)(fd) };
    }
}

/// Reads from `offset` on into `buffer`, and returns the bytes that were read.
pub fn read_at(fd: c_int, buffer: &mut [u8], offset: u64) -> Option<&[u8]> {
    // SAFETY: The buffer has the given size.
    let count =
        unsafe { pread(fd, buffer.as_mut_ptr().cast(), buffer.len(), offset.cast_signed()) };
    buffer.get(..usize::try_from(count).ok()?)
}

fn file_length(fd: c_int) -> Option<u64> {
    lseek(fd, 0, SEEK_END).try_into().ok()
}

/// A value of `errno`.
pub type Errno = c_int;

pub fn last_errno() -> Errno {
    // SAFETY: The location of `errno` is always valid.
    unsafe { *__errno_location() }
}

pub fn set_errno(errno: Errno) {
    // SAFETY: The location of `errno` is always valid.
    unsafe { *__errno_location() = errno };
}

/// Converts the result of a function that sets `errno` when it returns a negative number.
pub fn check_result<T: PartialOrd + Default>(result: T) -> Result<T, Errno> {
    if result < T::default() { Err(last_errno()) } else { Ok(result) }
}

/// Returns a word of the control file, or `None` if the library is inactive.
pub fn control_word(field: ControlField) -> Option<&'static AtomicU64> {
    // SAFETY: The pointer is null, or points to a page-aligned mapping that is never removed. Every
    // bit pattern is a valid word.
    unsafe { CONTROL_BLOCK.load(Relaxed).as_ref() }?.get(field as usize)
}

/// Returns a counter or a setting in the control file, or 0 if there is no such file.
pub fn read_control(field: ControlField) -> u64 {
    control_word(field).map_or(0, |word| word.load(Relaxed))
}

/// Adds to a counter in the control file.
pub fn increase_counter(field: ControlField, amount: u64) {
    if let Some(word) = control_word(field) {
        word.fetch_add(amount, Relaxed);
    }
}

/// Removes the library's variables from the environment, so that no other program inherits them.
pub fn clear_environment() {
    for name in [
        c"LD_PRELOAD",
        CONTROL_FILE_VARIABLE,
        MOUNTS_DIRECTORY_VARIABLE,
        PROGRAM_VARIABLE,
        CLIENT_PORT_VARIABLE,
    ] {
        // SAFETY: The name is terminated, and the process has no other thread that could read the
        // environment.
        unsafe { unsetenv(name.as_ptr()) };
    }
}

/// Calls the original `fsync`.
pub fn flush(fd: c_int) -> Result<(), Errno> {
    // SAFETY: This is the signature of `fsync`, which accepts any number.
    check_result(unsafe { original!(fsync: fn(c_int) -> c_int)(fd) }).map(drop)
}

/// Records the current length of a changelog as flushed, and returns it. The record fails on a full
/// volume, where mfsmaster must continue.
pub fn mark_flushed_length(fd: c_int) -> u64 {
    let length = file_length(fd).unwrap_or(u64::MAX);
    let value = length.to_be_bytes();
    // SAFETY: The name is terminated, and the value has the given size.
    unsafe { fsetxattr(fd, FLUSHED_LENGTH_ATTRIBUTE.as_ptr(), value.as_ptr(), value.len(), 0) };
    length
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

pub fn uptime_ms() -> u64 {
    uptime_microseconds() / 1000
}

/// Writes a line to standard error, and ends the process without running any of its code.
pub fn exit_with_message(message: &CStr) -> ! {
    // SAFETY: The format takes one terminated string.
    unsafe { dprintf(STDERR, c"%s\n".as_ptr(), message.as_ptr()) };
    _exit(EX_IOERR)
}
