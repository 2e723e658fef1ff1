//! mfsctl provisions and operates highly available MooseFS clusters over SSH. The entry point is the [`command`] module.
//!
//! Every command follows the same loop: observe → evaluate → plan → act → verify. A module imports only from the modules below it; see
//! `docs/develop/design.md`.

pub mod archive;
pub mod cli;
pub mod command;
pub mod context;
pub mod engine;
pub mod error;
pub mod fact;
pub mod files;
pub mod health;
pub mod inventory;
pub mod playbook;
pub mod report;
pub mod step;
pub mod survey;
pub mod workflow;
