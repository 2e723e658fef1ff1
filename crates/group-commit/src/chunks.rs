//! Chunk commit: makes the unmodified mfschunkserver acknowledge only what is on its disks.
//! `docs/develop/chunk-commit.md` describes the design.
//!
//! `files` follows what mfschunkserver does to its chunks, and `packets` holds its acknowledgements
//! back. They meet in `replica`, which is the place to start.
//!
//! mfschunkserver has many threads. A lock that all of them need is never held during a disk access.

mod connection;
mod descriptors;
mod disk;
mod files;
pub mod format;
mod housekeeping;
mod node_program;
mod packets;
mod registry;
mod replica;
mod workers;
#[allow(unsafe_code)]
mod wrappers;
