//! What people, mfsctl and keepalived ask of a master.

use std::process::ExitCode;

use crate::settings::Settings;
use crate::{explain, ready, report, say, trial, view};

pub const USAGE: &str = "usage: mfs-ha COMMAND\n";

/// None for another command.
pub fn command(settings: &Settings, words: &[String]) -> Option<ExitCode> {
    Some(match words.first()?.as_str() {
        "explain" => say((explain::explain(settings), 0)),
        "status" => say((report::status(settings), 0)),
        "report" => say((report::report(settings), 0)),
        "votes" => say((report::votes(settings), 0)),
        "prove" => say(ready::command(settings)),
        "trial" => say(trial::command(settings)),
        "view" => view::command(settings, std::env::args_os().skip(2)),
        _ => return None,
    })
}
