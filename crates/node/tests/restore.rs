//! Tests each command of `program metadata`. Start with `sandbox::RestoreSandbox`.
//!
//! The tests use directories that real masters and metaloggers left behind, damage them in every
//! known way, and kill the commands at every step. They run a fake mfsmaster and the real one. They
//! need strace, and those with full disks need root.

mod build;
mod gather;
mod install;
mod merge;
mod metalogger;
mod program_upload;
mod records;
mod sandbox;
mod verify;
