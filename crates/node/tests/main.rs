//! The tests of the node program, in one test program so that they are linked once. They need no
//! build of mfsctl: `cargo test -p node --test program ha::steps::` runs one module.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod alert;
mod chunk_commit;
mod chunks;
mod ha;
mod node_binary;
mod restore;
