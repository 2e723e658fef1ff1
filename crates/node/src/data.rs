//! The metadata, their volume, the start of mfsmaster, and the durability of chunks. Start with
//! [`start`].

pub mod chunk_commit;
pub mod copies;
pub mod corruption;
pub mod drbd_verify;
pub mod memory_commit;
pub mod metadata;
pub mod own_access;
pub mod preload;
pub mod rewind;
pub mod space;
pub mod start;
pub mod volume_view;
pub mod warm;
