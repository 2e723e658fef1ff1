//! Tests of the everyday commands on a running cluster.

pub mod access;
pub mod chunk_mounts;
pub mod chunkservers;
pub mod closed_ports;
pub mod cluster_commands;
pub mod copy_jobs;
pub mod file_commands;
pub mod files;
pub mod grow;
pub mod instances;
pub mod job_commands;
pub mod local_users;
pub mod reboot;
pub mod returning_nodes;
pub mod scheduled_jobs;
pub mod secrets;
pub mod start_stop;
pub mod tenants;
