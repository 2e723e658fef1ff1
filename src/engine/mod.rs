//! Runs a plan: one connection a host, stages that wait only for what they need, events for whoever watches.
//!
//! Whatever a playbook changes on a host goes through here. Commands without a playbook speak to a host themselves: `ha hold`,
//! `maintenance`, `exec`.

pub mod act;
pub mod converge;
pub mod error;
pub mod event;
pub mod fleet;
pub mod history;
pub mod interrupt;
pub mod lock;
mod logged_transport;
pub mod program;
pub mod run;
pub mod script;
pub mod slot;
