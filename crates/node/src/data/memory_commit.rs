//! Memory commit, with which mfsmaster acknowledges a change as soon as the standby has it in
//! memory. `docs/develop/memory-commit.md` describes the design. Start with [`session`].
//!
//! The decisions are in the failover core, mfsmaster's part is in the crate `group-commit`, and the
//! HA agent's in `monitors::memory_commit`.

pub mod completion;
pub mod receiver;
pub mod recovery;
pub mod session;
pub mod tails;
