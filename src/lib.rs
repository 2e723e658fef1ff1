//! mfsctl provisions and operates highly available MooseFS clusters over SSH. The entry point is
//! the [`command`] module.
//!
//! This library target exists so that the integration tests can call the program's modules. It is
//! not a public API: any item may change in any release. The stable interface is the command line.
//!
//! Every command follows the same loop: observe → evaluate → plan → act → verify. A module imports
//! only from the modules below it; see `docs/develop/design.md`.

#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the documentation is built with private items"
)]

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
pub mod plural;
pub mod report;
pub mod step;
pub mod survey;
pub mod workflow;
