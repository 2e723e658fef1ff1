//! The program on a master, in a sandbox: its own /run, /var and /proc, fake system programs on PATH, and real witnesses on loopback addresses.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod bench;
mod built;
mod commands;
mod sandbox;
mod service;
mod start;
mod steps;
mod voter;
mod watch;
mod witnesses;
