//! The local machine: files, processes, signals, the journal, and what the kernel shows.

pub mod alert;
pub mod disk_worker;
pub mod files;
pub mod isolation;
pub mod journal;
pub mod machine;
pub mod memory_protection;
pub mod no_follow;
pub mod operator_lock;
pub mod parallel;
pub mod readers;
pub mod signals;
pub mod subprocess;
pub mod wait;
