//! What mfsmaster said in a trial, for people.

use std::fs;
use std::path::{Path, PathBuf};

use agent_status::{ConfigProblem, TrialOutcome, code_line};

use super::Tried;
use crate::machine::config;
use crate::settings::Settings;

pub fn served(said: &str) -> bool {
    said.contains(" initialized properly")
}

/// `ended` is its exit status, where it ended before it served.
pub fn judge(settings: &Settings, text: &str, ended: Option<i32>) -> Tried {
    let end = match ended {
        _ if served(text) => TrialOutcome::Starts,
        None => TrialOutcome::NotRun("it did not get the time for it".to_owned()),
        Some(137) => TrialOutcome::NotRun("it was killed: too little memory, or no time for it".to_owned()),
        Some(_) => TrialOutcome::Fails,
    };
    let (mut why, mut refused, mut heard) = (Vec::new(), Vec::new(), Vec::new());
    for line in text.lines() {
        // Most lines come twice: syslog's have its name in front, and later versions the weight.
        let line = if line.starts_with("mfs-trial[") { line.split_once("]: ").map_or(line, |(_, line)| line) } else { line };
        let weight = line.strip_prefix('[').is_some_and(|rest| rest.starts_with(|sign: char| sign.is_ascii_lowercase()));
        let line = if weight { line.split_once("] ").map_or(line, |(_, line)| line) } else { line };
        if heard.contains(&line) {
            continue;
        }
        heard.push(line);
        // Lines of the file may have secrets.
        let idle = ["bad definition", "variable ", "init: ", "error occurred during"];
        if line.ends_with("(ignored)") || line.ends_with("using defaults") || idle.iter().any(|begin| line.starts_with(begin)) {
            continue;
        }
        if let Some(number) = line.strip_prefix("mfsexports").and_then(|_| line.rsplit_once("line: ")).and_then(|(_, rest)| number(rest)) {
            refused.push((ConfigProblem::ExportIgnored, left_out(settings, line, number)));
        } else if line.starts_with("initializing ") {
            // What came before it did not keep it from starting.
            why.clear();
        } else if ["error", "can't ", "wrong", "no such", "no exports", "not found", "denied"].iter().any(|word| line.contains(word)) {
            why.push(line.strip_suffix(": Success (errno=0)").unwrap_or(line));
        }
    }
    if end == TrialOutcome::Fails {
        let why = if why.is_empty() { "it ended without a word".to_owned() } else { why.join("; ") };
        let program = Path::new(&settings.master_bin).file_name().unwrap_or_default().to_string_lossy();
        refused.insert(0, (ConfigProblem::StartFails, format!("{program} would not start: {why}")));
    }
    let codes = refused.iter().map(|(problem, message)| code_line(*problem, message)).collect();
    Tried { end, refused: refused.into_iter().map(|(_, message)| message).collect(), codes }
}

fn number(rest: &str) -> Option<usize> {
    let digits = rest.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(rest.len());
    rest.get(..digits)?.parse().ok()
}

/// An export, for what mfsmaster says of its line. In it may be a password.
fn left_out(settings: &Settings, said: &str, line: usize) -> String {
    let etc = settings.master_cfg.parent().unwrap_or(Path::new("/etc/mfs"));
    let file = config::value(&settings.master_cfg, "EXPORTS_FILENAME").map_or_else(|| etc.join("mfsexports.cfg"), PathBuf::from);
    let text = String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).into_owned();
    let mut words = text.lines().nth(line.saturating_sub(1)).unwrap_or_default().split_whitespace();
    let offered = match (words.next(), words.next()) {
        (Some(to), Some(what)) if to.chars().all(|sign| "0123456789.*/-".contains(sign)) && what.starts_with(['.', '/']) => {
            format!(" of {what} to {to}")
        }
        _ => String::new(),
    };
    let why = said.split_once(": ").map_or(said, |(_, why)| why);
    let why = why.split("line: ").next().unwrap_or_default();
    let why = why.trim_end_matches("in ").trim_end().trim_end_matches(" defined");
    let why = if why.contains("md5pass") { "incorrect md5pass" } else { why };
    format!("the export{offered} would be left out: {why} (line {line} of {})", file.display())
}
