//! The integration tests of mfsctl, in one program so that they are linked once. `scripts/test`
//! runs them kind by kind, and `cargo test --test integration cli::` runs one module. The tests on
//! virtual machines are a separate program, in `lab/`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod apt_scripts;
mod architecture;
mod backup;
mod chaos_judge;
mod cli;
mod commands;
mod docs;
mod el;
mod engine;
mod files;
mod hints;
mod hosts_report;
mod inventory_cli;
mod inventory_diagnostics;
mod inventory_examples;
mod inventory_import;
mod inventory_input;
mod inventory_never_panics;
mod inventory_resolve;
mod inventory_show;
mod inventory_values;
mod limits;
mod metadata;
mod mfs_scripts;
mod node_binary;
mod nodes;
mod plans;
mod port_filter;
mod release_check;
mod released;
mod released_files;
mod setup;
mod shipped;
mod sshd;
mod upgrade_scripts;
mod watch;
