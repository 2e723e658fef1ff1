//! Executes plans on the nodes. The entry points are [`converge::converge_cluster`] and, for a
//! single pass, [`run::execute_plan`].
//!
//! The engine keeps one connection per host, lets each stage wait only for its dependencies, and
//! reports progress as events. Every change that a playbook makes on a host goes through this
//! module. Commands without a playbook (`ha pause`, `maintenance`, `exec`) talk to the hosts
//! directly.

pub mod act;
mod compression;
pub mod converge;
pub mod error;
pub mod event;
pub mod fleet;
pub mod history;
pub mod interrupt;
pub mod lock;
mod logged_transport;
pub mod program;
pub mod reachability;
pub mod run;
pub mod script;
pub mod slot;
