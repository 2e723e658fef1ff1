//! Group commit for the unmodified daemons of MooseFS, in two libraries for `LD_PRELOAD`.
//!
//! mfsmaster's library postpones the flush of the changelog until mfsmaster is about to send
//! something, so one flush covers all changes that mfsmaster has made in the meantime. Start with the
//! module `batch` and `docs/develop/group-commit.md`. With memory commit, the standby's confirmation
//! takes the place of that flush: see the module `sender` and `docs/develop/memory-commit.md`.
//! The module `mounts` refuses the mounts of a history that was given up.
//!
//! mfschunkserver's library holds each acknowledgement back until its chunk is flushed. Start with
//! the module [`chunks`] and `docs/develop/chunk-commit.md`.
//!
//! `build.rs` makes each library, with `--cfg preload` and the name of its daemon. The ordinary build
//! replaces no function: it gives the node program both libraries, and the definitions that both
//! sides share.

#![no_std]
#![allow(dead_code, reason = "each build uses only a part of the crate")]

#[cfg(not(mfsmaster))]
extern crate alloc;

mod batch;
#[cfg(not(mfsmaster))]
pub mod chunks;
pub mod control;
#[cfg(not(mfschunkserver))]
mod mounts;
mod operations;
mod sender;
#[allow(unsafe_code)]
mod system;
pub mod tail;
#[allow(unsafe_code)]
#[cfg(not(mfschunkserver))]
mod wrappers;

pub use system::mapping::MappedTail;

/// The content of the shared library for mfsmaster.
#[cfg(not(preload))]
pub static LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/group-commit.so"));

/// The content of the shared library for mfschunkserver.
#[cfg(not(preload))]
pub static CHUNK_LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/chunk-commit.so"));

#[cfg(preload)]
#[panic_handler]
fn exit_on_panic(_: &core::panic::PanicInfo) -> ! {
    system::exit_with_message(c"group commit: internal error")
}

// The precompiled `alloc` refers to these two for unwinding, which never happens here. They are
// hidden, so that they replace nothing in other libraries.
#[cfg(mfschunkserver)]
#[allow(unsafe_code)]
mod no_unwinding {
    core::arch::global_asm!(
        ".globl _Unwind_Resume, rust_eh_personality",
        ".hidden _Unwind_Resume, rust_eh_personality",
        ".balign 4",
        "_Unwind_Resume: rust_eh_personality: .zero 4",
    );
}
