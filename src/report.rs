//! All output of mfsctl. Data goes to standard output, and messages for the operator go to standard
//! error. Start with [`print_data`], [`print_json`] and [`print_message`].
//!
//! Most submodules render the result of one command, as text for the operator and as a JSON
//! document.

pub mod adopt;
pub mod backup;
pub mod check;
pub mod clients;
pub mod debug_log;
pub mod doctor;
pub mod drill;
pub mod files;
pub mod format;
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
pub mod preflight;
pub mod redact;
pub mod restore;
pub mod split_brain;
pub mod status;
pub mod switchover;
pub mod table;
pub mod tenants;
pub mod top;
pub mod watch;

pub use output::{
    JSON_FORMAT_VERSION, discard_json_array, enable_json_mode, finish_output,
    omit_empty_json_document, print_data, print_human_text, print_json, print_message,
    print_planned_steps, print_raw_stderr, record_planned_steps, stream_bytes, stream_text,
};
