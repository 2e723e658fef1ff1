//! The program on the nodes: the takeover on a master, the witness, the sender of alerts, and mfsctl's work on metadata.

mod alert;
mod alerts;
mod arp_probe;
mod chunks;
mod commands;
mod connections;
mod copies;
mod corruption;
mod files;
mod keep;
mod look;
mod machine;
mod maintenance;
pub mod metadata;
mod neighbours;
mod program;
mod readers;
mod restore;
mod service;
pub mod settings;
mod signals;
mod space;
mod start;
mod steps;
mod view;
mod voter;
mod watch;
mod witness;

use std::io::{IsTerminal, Write};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use settings::Settings;

const CONF: &str = "/etc/mfs-ha.conf";
/// Only one that runs elsewhere takes its settings from elsewhere.
const HOME: &str = "/usr/local/";

/// The file with the settings: that one, or for a test the one that this variable names.
fn conf(usual: &str, variable: &str) -> String {
    let elsewhere = std::env::current_exe().is_ok_and(|program| !program.starts_with(HOME));
    std::env::var(variable).ok().filter(|_| elsewhere).unwrap_or_else(|| usual.to_owned())
}

/// What systemd started has the journal at its standard error.
static OF_A_PERSON: AtomicBool = AtomicBool::new(false);

/// To the journal, which has the time. Standard error is closed for good where somebody stopped the journal.
fn log(what: &str) {
    let by_hand = OF_A_PERSON.load(Ordering::Relaxed);
    if by_hand {
        let _ = program::run(Duration::from_secs(5), Command::new("logger").args(["-t", "mfs-ha", "--", what]));
    }
    let mut errors = std::io::stderr();
    if !by_hand || errors.is_terminal() {
        let _ = writeln!(errors, "{what}");
    }
}

/// What a person asked for, and the exit status.
fn say((words, status): (String, u8)) -> ExitCode {
    let _ = writeln!(std::io::stdout(), "{}", words.trim_end());
    ExitCode::from(status)
}

/// A refusal or a failure: for the journal, and for who asked.
fn die(why: &str, status: u8) -> ExitCode {
    log(why);
    let mut errors = std::io::stderr();
    if OF_A_PERSON.load(Ordering::Relaxed) && !errors.is_terminal() {
        let _ = writeln!(errors, "mfs-ha: {why}");
    }
    ExitCode::from(status)
}

fn end(result: Result<(), String>, what: &str) -> ExitCode {
    let Err(why) = result else { return ExitCode::SUCCESS };
    die(&format!("{what}: {why}"), 1)
}

/// The sources it was built from; `provision` replaces a program of others.
const VERSION: &str = match option_env!("MFS_HA_VERSION") {
    Some(version) => version,
    None => "unbuilt",
};

/// The whole program. It is in a library so that `cargo install --git` finds one program in this repository.
pub fn main() -> ExitCode {
    let words: Vec<String> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    match words.split_first().map(|(first, rest)| (first.as_str(), rest)) {
        Some(("version", _)) => say((VERSION.to_owned(), 0)),
        Some(("alert", rest)) => alerts::main(rest),
        Some(("chunks", rest)) => chunks::main(rest),
        Some(("maintenance", rest)) => maintenance::main(rest),
        Some(("metadata", rest)) => restore::main(rest),
        Some(("probe-address", rest)) => arp_probe::main(rest),
        Some(("witness", rest)) => voter::main(rest),
        None | Some(("help" | "-h" | "--help", _)) => say((commands::USAGE.to_owned(), 64)),
        Some((command, _)) => takeover(command, &words),
    }
}

/// `mfs-ha`, on a master.
fn takeover(command: &str, words: &[String]) -> ExitCode {
    let conf = conf(CONF, "MFS_HA_CONF");
    let text = std::fs::read_to_string(&conf).map_err(|_| format!("cannot read {conf}"));
    let settings = match text.and_then(|text| Settings::parse(&text).map_err(|why| format!("{conf}: {why}"))) {
        Ok(settings) => settings,
        Err(why) => {
            log(&format!("mfs-ha: {why}"));
            return ExitCode::from(78);
        }
    };
    alert::places(&settings);
    let of_systemd = matches!(command, "worker" | "before-master" | "exec-master" | "bring-up");
    OF_A_PERSON.store(!of_systemd, Ordering::Relaxed);
    let _ = std::fs::create_dir_all(&settings.run);
    if !settings.var.is_dir() {
        let _ = files::make_private(&settings.var);
    }
    match command {
        "before-master" => end(start::before(&settings), "mfsmaster not started"),
        "exec-master" => end(Err(start::exec(&settings)), &format!("mfs-ha: {}", settings.master_bin)),
        // The worker of earlier scripts calls these two until `provision` has restarted it.
        "note-start" => {
            start::note(&settings, words.get(1).map_or("", String::as_str));
            ExitCode::SUCCESS
        }
        "refused" => {
            let said = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
            let (why, again) = start::refused::judge(&settings, &said);
            say((why, u8::from(!again)))
        }
        _ => [service::command, steps::command, commands::command].iter().find_map(|part| part(&settings, words)).unwrap_or_else(|| {
            let _ = write!(std::io::stderr(), "{}", commands::USAGE);
            ExitCode::from(64)
        }),
    }
}
