//! Tests chunk commit with the real mfschunkserver of each major version. Start with
//! `cluster::TestCluster`.
//!
//! The tests are the master and the clients. A power cut shuts a real file system down, which drops
//! whatever was not flushed.

#[allow(clippy::print_stdout, reason = "a failed test shows its release and its logs")]
mod cluster;
mod faults;
mod launch;
mod power_cuts;
mod recovery;
mod wire;
