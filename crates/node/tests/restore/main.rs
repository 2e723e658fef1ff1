//! `program metadata`, command by command: on directories that real masters and metaloggers left, damaged in every way known, with the real
//! mfsmaster where its package is at hand and a stand-in elsewhere; cut off at every step. Needs strace; full disks need root.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stderr)]

mod build;
#[path = "../ha/built.rs"]
mod built;
mod follow;
mod gather;
mod install;
mod merge;
mod notes;
mod sandbox;
mod sent;
mod verify;
