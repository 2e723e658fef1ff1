//! Starts a program that shares its working directory with its parent. The entry point is
//! [`spawn_sharing_directory`].
//!
//! A warm mfsmaster loads its metadata from a local directory, and must write to the DRBD volume
//! after its promotion. It opens its files relative to its working directory, and no process can
//! change that of another one, unless both were created with `clone(CLONE_FS)`. Neither the
//! standard library nor any safe wrapper offers that flag for a new process, so this crate needs
//! unsafe code.

use std::ffi::{CString, c_char, c_long};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// The exit code of a child that could not execute its program, as in a shell.
pub const EXEC_FAILED: i32 = 127;

/// Starts the program at the path `argv[0]`, and returns its pid. The caller must reap it.
///
/// From then on, a change of the working directory or the umask in either process applies to both.
/// The child reads from `input`, and writes both of its outputs to `output`. Neither may be one of
/// this process's standard streams.
///
/// # Errors
/// `argv` is empty or contains a NUL byte, or the kernel cannot create a process. If the program
/// cannot be executed, the child exits with [`EXEC_FAILED`].
#[allow(unsafe_code)]
pub fn spawn_sharing_directory(
    argv: &[&str],
    input: BorrowedFd,
    output: BorrowedFd,
) -> io::Result<u32> {
    let arguments =
        argv.iter().map(|argument| CString::new(*argument)).collect::<Result<Vec<_>, _>>()?;
    let program = arguments.first().ok_or(io::ErrorKind::InvalidInput)?.as_ptr();
    let pointers: Vec<*const c_char> =
        arguments.iter().map(|argument| argument.as_ptr()).chain([std::ptr::null()]).collect();
    let flags = c_long::from(libc::CLONE_FS | libc::SIGCHLD);
    let none = c_long::default();

    // SAFETY: Without CLONE_VM and without a new stack, `clone` copies the address space as `fork`
    // does. Other threads may have held locks at that moment, so the child allocates nothing and
    // calls only async-signal-safe functions. It never returns from this block. `pointers` ends
    // with a null pointer, and the strings to which it points outlive the call.
    let pid = unsafe {
        let pid = libc::syscall(libc::SYS_clone, flags, none, none, none, none);
        if pid == 0 {
            if libc::dup2(input.as_raw_fd(), 0) >= 0
                && libc::dup2(output.as_raw_fd(), 1) >= 0
                && libc::dup2(output.as_raw_fd(), 2) >= 0
            {
                libc::execv(program, pointers.as_ptr());
            }
            libc::_exit(EXEC_FAILED);
        }
        pid
    };
    u32::try_from(pid).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    fn the_child_follows_a_later_change_of_directory() {
        let (input, mut to_child) = io::pipe().unwrap();
        let (from_child, output) = io::pipe().unwrap();
        spawn_sharing_directory(
            &["/bin/sh", "-c", "read -r line; exec /bin/pwd -P"],
            input.as_fd(),
            output.as_fd(),
        )
        .unwrap();
        drop(output);
        std::env::set_current_dir("/proc").unwrap();
        to_child.write_all(b"go\n").unwrap();
        assert_eq!(io::read_to_string(from_child).unwrap(), "/proc\n");
    }

    #[test]
    fn invalid_arguments_are_refused() {
        let (input, output) = io::pipe().unwrap();
        for argv in [&[][..], &["/bin/true", "a\0b"]] {
            assert_eq!(
                spawn_sharing_directory(argv, input.as_fd(), output.as_fd()).unwrap_err().kind(),
                io::ErrorKind::InvalidInput
            );
        }
    }
}
