//! `mfs-ha` on a master: runs the takeover's core there.

mod after_full;
mod alert;
mod around;
mod ballots;
mod config;
mod daemon;
mod drbd;
mod elected;
mod emergency;
mod explain;
mod files;
mod keep;
mod look;
mod machine;
pub mod metadata;
mod neighbours;
mod program;
mod pulse;
mod ready;
mod refused;
mod release;
mod report;
mod resource;
mod settings;
mod space;
mod start;
mod steps;
mod transitions;
mod trial;
mod view;
mod witness;

use std::io::{IsTerminal, Write};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use settings::Settings;

const CONF: &str = "/etc/mfs-ha.conf";
/// Only one that runs elsewhere takes its settings from elsewhere.
const HOME: &str = "/usr/local/";

fn conf() -> String {
    let elsewhere = std::env::current_exe().is_ok_and(|program| !program.starts_with(HOME));
    std::env::var("MFS_HA_CONF").ok().filter(|_| elsewhere).unwrap_or_else(|| CONF.to_owned())
}

/// What systemd started has the journal at its standard error.
static OF_A_PERSON: AtomicBool = AtomicBool::new(false);

/// To the journal, which has the time. Standard error is closed for good where somebody stopped the journal.
fn log(what: &str) {
    let by_hand = OF_A_PERSON.load(Ordering::Relaxed);
    if by_hand {
        let mut logger = Command::new("logger");
        let _ = logger.args(["-t", "mfs-ha", "--", what]).stdin(Stdio::null()).status();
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

fn end(result: Result<(), String>, what: &str) -> ExitCode {
    let Err(why) = result else { return ExitCode::SUCCESS };
    log(&format!("{what}: {why}"));
    ExitCode::FAILURE
}

/// The sources it was built from; `provision` replaces a program of others.
const VERSION: &str = match option_env!("MFS_HA_VERSION") {
    Some(version) => version,
    None => "unbuilt",
};

/// The whole program. It is in a library so that `cargo install --git` finds one program in this repository.
pub fn main() -> ExitCode {
    let command = std::env::args().nth(1).unwrap_or_default();
    if command == "version" {
        let _ = writeln!(std::io::stdout(), "{VERSION}");
        return ExitCode::SUCCESS;
    }
    let conf = conf();
    let settings = match std::fs::read_to_string(&conf).map_err(|e| e.to_string()).and_then(|text| Settings::parse(&text)) {
        Ok(settings) => settings,
        Err(why) => {
            log(&format!("mfs-ha: {conf}: {why}"));
            return ExitCode::from(78);
        }
    };
    alert::places(&settings);
    OF_A_PERSON.store(!matches!(command.as_str(), "serve" | "before-master" | "exec-master" | "stop-all"), Ordering::Relaxed);
    let argument = std::env::args().nth(2).unwrap_or_default();
    match command.as_str() {
        "serve" => end(daemon::serve(settings), "mfs-ha"),
        "before-master" => end(start::before(&settings), "mfsmaster not started"),
        "exec-master" => end(Err(start::exec(&settings)), &format!("mfs-ha: {}", settings.master_bin)),
        "stop-all" => end(daemon::stop_all(&settings), "stop-all"),
        "fence" => ExitCode::from(daemon::fence(&settings)),
        "explain" => say((explain::explain(&settings), 0)),
        "status" => say((report::status(&settings), 0)),
        "report" => say((report::report(&settings), 0)),
        "votes" => say((report::votes(&settings), 0)),
        "prove" => say(ready::command(&settings)),
        "trial" => say(trial::command(&settings)),
        "note-start" => {
            start::note(&settings, &argument);
            ExitCode::SUCCESS
        }
        "refused" => {
            let said = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
            let (why, again) = refused::judge(&settings, &said);
            say((why, u8::from(!again)))
        }
        "view" => view::command(&settings, std::env::args_os().skip(2)),
        _ => {
            log("usage: mfs-ha serve | fence | explain | status | report | votes | prove | trial | view PROGRAM... | version");
            ExitCode::from(64)
        }
    }
}
