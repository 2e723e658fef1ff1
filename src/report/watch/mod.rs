//! The live dashboard of `mfsctl status --watch`, in three independent parts. Start with [`update_dashboard`].
//!
//! - `model`: plain values for what is known about each node, and for the operator's selection.
//! - `update`: applies a message (a key, a node's observation, the clock) to the model and returns the effect for the caller. It does no
//!   I/O.
//! - `view`: draws the model into a frame, and changes nothing else.
//!
//! Threads, the terminal and signals belong to the command (`command/status/watch.rs`).

mod detail;
pub mod grid;
mod keys;
mod model;
mod panes;
mod update;
mod view;

pub use keys::map_key_event;
pub use model::{DashboardModel, DashboardPane, NodePollResult};
pub use update::{DashboardEffect, DashboardMessage, KeyAction, update_dashboard};
pub use view::draw_dashboard;

#[cfg(test)]
mod tests;
