//! The only printer: stdout is data, stderr is talk.

pub mod adopt;
pub mod backup;
pub mod check;
pub mod clients;
pub mod debug_log;
pub mod doctor;
pub mod drill;
pub mod files;
pub mod format;
pub mod gate;
pub mod ha;
pub mod logs;
pub mod manual;
pub mod mask;
pub mod metrics;
pub mod monitor;
pub mod notify;
pub mod ok_to_stop;
mod output;
pub mod pager;
pub mod plan;
pub mod redact;
pub mod restore;
pub mod split_brain;
pub mod status;
pub mod switchover;
pub mod table;
pub mod tenants;
pub mod top;
pub mod watch;

pub use output::{bytes, data, end, flow, hold_document, json, owe_document, raw_talk, say, text};
