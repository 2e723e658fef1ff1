//! Checks that a daemon has no way past its library. The entry point is
//! [`check_imports`].

use elf::abi::DT_NEEDED;
use elf::endian::AnyEndian;
use elf::{ElfBytes, ParseError};

/// The prefixes of the functions that can send without a wrapper, start another program, or load
/// more code.
const UNSAFE_FUNCTIONS: &str = "aio_ clone copy_file_range dlmopen dlopen dlsym dprintf fdopen \
                                io_submit io_uring lio_listio popen posix_spawn pwritev2 \
                                pwritev64v2 sendfile sendmmsg splice system tee vdprintf \
                                vfork vmsplice";
/// The prefixes of the functions that can start a thread. mfschunkserver 4 uses `syscall` too, but only
/// to set its I/O priority.
pub const UNSAFE_IN_MASTER: &str = "pthread_create syscall thrd_create";
/// The prefixes of the further functions that change a file, send or wait without a wrapper of the
/// chunkserver's library.
pub const UNSAFE_IN_CHUNKSERVER: &str = "creat epoll_ fallocate fdatasync link msync openat open_2 \
                                         open64_2 posix_fallocate ppoll pwritev renameat sendmsg \
                                         truncate unlinkat";
/// The prefixes of the libraries that a daemon may use. Any other one could send, or start
/// threads.
const KNOWN_LIBRARIES: &str =
    "ld-linux libc.so libdl.so libgcc_s.so libm.so libpthread.so librt.so libz.so";

/// Why group commit cannot be trusted with an executable. The message follows the daemon's name.
#[derive(Debug, thiserror::Error)]
pub enum ImportProblem {
    #[error("is not an ELF executable")]
    Unreadable(#[from] ParseError),
    #[error("is not linked dynamically with glibc")]
    NoGlibc,
    #[error("uses {0}, which could send a change before it is flushed")]
    Bypass(String),
}

/// Checks the functions and the libraries that an executable imports. `also_unsafe` has the prefixes
/// of the functions that only this daemon must not use.
pub fn check_imports(executable: &[u8], also_unsafe: &str) -> Result<(), ImportProblem> {
    let file = ElfBytes::<AnyEndian>::minimal_parse(executable)?;
    let ((symbols, names), entries) =
        file.dynamic_symbol_table()?.zip(file.dynamic()?).ok_or(ImportProblem::NoGlibc)?;

    let needed = entries.iter().filter(|entry| entry.d_tag == DT_NEEDED);
    let libraries: Vec<&str> =
        needed.map(|entry| names.get(entry.d_val().try_into()?)).collect::<Result<_, _>>()?;
    if !libraries.contains(&"libc.so.6") {
        return Err(ImportProblem::NoGlibc);
    }

    let undefined = symbols.iter().filter(|symbol| symbol.is_undefined());
    let functions: Vec<&str> =
        undefined.map(|symbol| names.get(symbol.st_name.try_into()?)).collect::<Result<_, _>>()?;

    // Hardened builds import `__dprintf_chk` for `dprintf`.
    let is_unsafe =
        |name| has_prefix_in(UNSAFE_FUNCTIONS, name) || has_prefix_in(also_unsafe, name);
    let unsafe_function = functions.iter().find(|name| is_unsafe(name.trim_start_matches('_')));
    let unknown_library = libraries.iter().find(|name| !has_prefix_in(KNOWN_LIBRARIES, name));
    unsafe_function
        .or(unknown_library)
        .map_or(Ok(()), |name| Err(ImportProblem::Bypass((*name).to_owned())))
}

fn has_prefix_in(prefixes: &str, name: &str) -> bool {
    prefixes.split(' ').any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A versioned symbol or a dependency would tie the library to the C library of the machine
    /// that has built it.
    #[test]
    fn the_libraries_have_no_dependency_and_no_symbol_version() {
        for library in [group_commit::LIBRARY, group_commit::CHUNK_LIBRARY] {
            let file = ElfBytes::<AnyEndian>::minimal_parse(library).unwrap();

            assert!(file.symbol_version_table().unwrap().is_none());
            assert!(file.dynamic().unwrap().unwrap().iter().all(|entry| entry.d_tag != DT_NEEDED));
        }
    }
}
