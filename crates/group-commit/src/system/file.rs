//! Files and directories, through the originals of the functions that the libraries replace. The
//! main type is [`File`].

use core::ffi::{CStr, c_char, c_int, c_uint, c_void};
use core::mem::ManuallyDrop;

use super::{Errno, SEEK_END, check_result, close_file, last_errno, lseek, original, set_errno};

pub const O_RDONLY: c_int = 0;
pub const O_RDWR: c_int = 2;
pub const O_CREAT: c_int = 0o100;
pub const O_CLOEXEC: c_int = 0o2_000_000;

pub const ENOENT: Errno = 2;
pub const EIO: Errno = 5;
pub const EEXIST: Errno = 17;
const ENOSPC: Errno = 28;
const EDQUOT: Errno = 122;

const F_OK: c_int = 0;

// SAFETY: The signatures are those of glibc on 64-bit Linux, where a `struct statfs` has 15 words.
unsafe extern "C" {
    safe fn dup2(from: c_int, to: c_int) -> c_int;
    safe fn fdatasync(fd: c_int) -> c_int;
    safe fn fstatfs(fd: c_int, description: &mut [i64; 15]) -> c_int;
    safe fn syncfs(fd: c_int) -> c_int;
    fn access(path: *const c_char, mode: c_int) -> c_int;
    fn closedir(directory: *mut c_void) -> c_int;
    fn readdir64(directory: *mut c_void) -> *mut c_void;
    fn mkdir(path: *const c_char, mode: c_uint) -> c_int;
}

/// An open file, directory or socket, which is closed when this is dropped.
pub struct File(c_int);

impl File {
    /// Opens a file that no other program inherits. A new one is private.
    pub fn open(path: &CStr, flags: c_int) -> Result<Self, Errno> {
        // SAFETY: The path is terminated.
        check_result(unsafe { original_open(path.as_ptr(), flags | O_CLOEXEC, 0o600) }).map(Self)
    }

    /// Takes the responsibility for closing `fd`.
    pub fn from_fd(fd: c_int) -> Self {
        Self(fd)
    }

    pub fn fd(&self) -> c_int {
        self.0
    }

    /// Returns the descriptor, which stays open.
    pub fn into_fd(self) -> c_int {
        ManuallyDrop::new(self).0
    }

    /// Returns the file's length, and moves its position to the end.
    pub fn length(&self) -> Result<u64, Errno> {
        check_result(lseek(self.0, 0, SEEK_END)).map(i64::cast_unsigned)
    }

    pub fn set_length(&self, length: u64) -> Result<(), Errno> {
        check_result(original_ftruncate(self.0, length.cast_signed())).map(drop)
    }

    /// Flushes the content and the inode.
    pub fn flush(&self) -> Result<(), Errno> {
        super::flush(self.0)
    }

    /// Flushes the content and the length.
    pub fn flush_data(&self) -> Result<(), Errno> {
        check_result(fdatasync(self.0)).map(drop)
    }

    /// Flushes the whole file system on which this file is.
    pub fn flush_file_system(&self) -> Result<(), Errno> {
        check_result(syncfs(self.0)).map(drop)
    }

    /// Returns the magic number of the file system's type.
    pub fn file_system_type(&self) -> Result<i64, Errno> {
        let mut description = [0; 15];
        check_result(fstatfs(self.0, &mut description)).map(|_| description[0])
    }
}

impl Drop for File {
    fn drop(&mut self) {
        close_file(self.0);
    }
}

/// Calls the C library's `open`.
///
/// # Safety
/// `path` must be terminated.
pub unsafe fn original_open(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    // SAFETY: On both architectures, a variadic integer is passed like a declared one.
    unsafe { original!(open64: fn(*const c_char, c_int, c_uint) -> c_int)(path, flags, mode) }
}

/// Calls the C library's `ftruncate`.
pub fn original_ftruncate(fd: c_int, length: i64) -> c_int {
    // SAFETY: This is the signature of `ftruncate64`, which accepts any numbers.
    unsafe { original!(ftruncate64: fn(c_int, i64) -> c_int)(fd, length) }
}

/// Closes what `fd` stands for, and keeps the number in use.
pub fn replace_with_null(fd: c_int) -> Result<(), Errno> {
    check_result(dup2(File::open(c"/dev/null", O_RDWR)?.0, fd)).map(drop)
}

/// Returns whether an error says that a file system has no space or no inode left.
pub fn means_full(errno: Errno) -> bool {
    matches!(errno, ENOSPC | EDQUOT)
}

/// Returns whether `path` exists.
pub fn exists(path: &CStr) -> Result<bool, Errno> {
    // SAFETY: The path is terminated.
    match check_result(unsafe { access(path.as_ptr(), F_OK) }) {
        Err(ENOENT) => Ok(false),
        result => result.map(|_| true),
    }
}

/// Calls the C library's `opendir`.
///
/// # Safety
/// `path` must be terminated.
pub unsafe fn original_opendir(path: *const c_char) -> *mut c_void {
    // SAFETY: This is the signature of `opendir`.
    unsafe { original!(opendir: fn(*const c_char) -> *mut c_void)(path) }
}

/// Returns whether a directory exists, and has more entries than `.` and `..`.
pub fn has_entries(path: &CStr) -> Result<bool, Errno> {
    // SAFETY: The path is terminated.
    let directory = unsafe { original_opendir(path.as_ptr()) };
    if directory.is_null() {
        return if last_errno() == ENOENT { Ok(false) } else { Err(last_errno()) };
    }

    set_errno(0);
    // SAFETY: The directory is open.
    let has_entries = (0..3).all(|_| !unsafe { readdir64(directory) }.is_null());
    let errno = last_errno();
    // SAFETY: The directory is open, and is not used again.
    unsafe { closedir(directory) };
    if errno == 0 { Ok(has_entries) } else { Err(errno) }
}

/// Creates a private directory.
pub fn create_directory(path: &CStr) -> Result<(), Errno> {
    // SAFETY: The path is terminated.
    check_result(unsafe { mkdir(path.as_ptr(), 0o700) }).map(drop)
}

pub fn rename(from: &CStr, to: &CStr) -> Result<(), Errno> {
    // SAFETY: This is the signature of `rename`, and both paths are terminated.
    let result = unsafe {
        original!(rename: fn(*const c_char, *const c_char) -> c_int)(from.as_ptr(), to.as_ptr())
    };
    check_result(result).map(drop)
}

pub fn remove(path: &CStr) -> Result<(), Errno> {
    // SAFETY: This is the signature of `unlink`, and the path is terminated.
    check_result(unsafe { original!(unlink: fn(*const c_char) -> c_int)(path.as_ptr()) }).map(drop)
}
