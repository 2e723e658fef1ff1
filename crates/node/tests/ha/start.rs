//! Tests `mfs-ha before-master`, which checks and repairs the metadata before each start of
//! mfsmaster. The shared helpers are in [`metadata`].

mod chunk_operations;
mod cost;
mod damage;
mod gaps;
mod histories;
mod leftovers;
mod metadata;
mod new_chunks;
mod release;
mod replay;
mod rng;
mod sessions;
