//! `mfs-alert`: queues what happened on this node, and sends it.

use std::process::ExitCode;

pub fn main(_words: &[String]) -> ExitCode {
    ExitCode::from(64)
}
