//! Starts other programs, and writes to the system's log. Start with [`spawn`].

use alloc::ffi::CString;
use alloc::vec::Vec;
use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::{null, null_mut};

use super::file::{File, O_CLOEXEC};
use super::{Errno, check_result, last_errno, original};

const EINTR: Errno = 4;
const LOG_WARNING: c_int = 4;
const STDOUT: c_int = 1;

/// Memory for a `posix_spawn_file_actions_t`.
type FileActions = [u64; 10];

// SAFETY: The signatures are those of glibc on 64-bit Linux.
unsafe extern "C" {
    static environ: *const *const c_char;
    safe fn pipe2(ends: &mut [c_int; 2], flags: c_int) -> c_int;
    fn posix_spawn(
        pid: *mut c_int,
        path: *const c_char,
        actions: *const FileActions,
        attributes: *const c_void,
        arguments: *const *const c_char,
        environment: *const *const c_char,
    ) -> c_int;
    fn posix_spawn_file_actions_adddup2(actions: *mut FileActions, from: c_int, to: c_int)
    -> c_int;
    fn posix_spawn_file_actions_destroy(actions: *mut FileActions) -> c_int;
    fn posix_spawn_file_actions_init(actions: *mut FileActions) -> c_int;
    fn syslog(priority: c_int, format: *const c_char, ...);
}

/// Starts `program` with the descriptor `output` as its standard output. `arguments` begin with
/// the name of the process. MooseFS's main loop reaps it.
pub fn spawn(program: &CStr, arguments: &[CString], output: c_int) -> Result<(), Errno> {
    let arguments: Vec<_> = arguments.iter().map(|word| word.as_ptr()).chain([null()]).collect();
    let mut actions = [0; _];

    // SAFETY: The actions are initialised before they are used. All strings and both lists are
    // terminated.
    let errno = unsafe {
        posix_spawn_file_actions_init(&raw mut actions);
        let mut errno = posix_spawn_file_actions_adddup2(&raw mut actions, output, STDOUT);
        if errno == 0 {
            let (path, words) = (program.as_ptr(), arguments.as_ptr());
            errno = posix_spawn(null_mut(), path, &raw const actions, null(), words, environ);
        }
        posix_spawn_file_actions_destroy(&raw mut actions);
        errno
    };
    if errno == 0 { Ok(()) } else { Err(errno) }
}

/// Runs `program` until it prints something or exits, and returns whether it has printed.
pub fn wait_for_output(program: &CStr, arguments: &[CString]) -> Result<bool, Errno> {
    let mut ends = [0; 2];
    check_result(pipe2(&mut ends, O_CLOEXEC))?;
    let [reader, writer] = ends.map(File::from_fd);
    spawn(program, arguments, writer.fd())?;
    drop(writer);

    let mut byte = 0_u8;
    loop {
        // SAFETY: The buffer has the given size.
        let count = unsafe { original_read(reader.fd(), (&raw mut byte).cast(), 1) };
        if count >= 0 || last_errno() != EINTR {
            return check_result(count).map(|count| count > 0);
        }
    }
}

/// Calls the C library's `read`.
///
/// # Safety
/// `data` must have space for `size` bytes.
pub unsafe fn original_read(fd: c_int, data: *mut c_void, size: usize) -> isize {
    // SAFETY: This is the signature of `read`.
    unsafe { original!(read: fn(c_int, *mut c_void, usize) -> isize)(fd, data, size) }
}

/// Logs `PROBLEM PATH: ERROR` under the daemon's name.
pub fn log_error(problem: &CStr, path: &CStr, errno: Errno) {
    super::set_errno(errno);
    // SAFETY: The format takes two terminated strings.
    unsafe {
        syslog(LOG_WARNING, c"chunk commit: %s %s: %m".as_ptr(), problem.as_ptr(), path.as_ptr());
    }
}
