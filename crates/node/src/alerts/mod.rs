//! `mfs-alert`: tells people what happens to the takeover, by mail and webhook. See docs/watching.md.
//!
//! `mfs-ha` drops a small file into `RUN/in` and goes on: nothing here can delay or fail a takeover. A path unit of systemd then starts
//! the worker, which keeps a copy on the disk, sends it, and tries for five days.

mod conf;
mod curl;
mod disk;
mod inbox;
mod mail;
mod message;
mod people;
mod queue;
mod text;
mod upkeep;
mod way;
mod webhook;
mod worker;

use std::io::Write;
use std::process::ExitCode;

use conf::Conf;
use rustix::fs::Mode;

const CONF: &str = "/etc/mfs-alert.conf";

const USAGE: &str = "\
usage: mfs-alert COMMAND
  test                          send a test alert through every account to every receiver; prints one JSON line each
  queue                         alerts that are waiting, since when, and why
  send SEVERITY KIND TEXT...    send an alert (severity: critical, warning, notice)
  for systemd and mfs-ha: work save";

/// Why a command did not do its work.
enum Failure {
    Usage,
    /// Another process keeps the queue locked.
    Busy,
    Other(String),
}

pub fn main(words: &[String]) -> ExitCode {
    let Some((command, rest)) = words.split_first().filter(|(first, _)| !matches!(first.as_str(), "" | "help" | "-h" | "--help")) else {
        return crate::say((USAGE.to_owned(), 64));
    };
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let file = crate::conf(CONF, "MFS_ALERT_CONF");
    let Ok(text) = std::fs::read(&file) else { return complain(&format!("mfs-alert: cannot read {file}"), 78) };
    let conf = Conf::parse(&String::from_utf8_lossy(&text));
    let done = match command.as_str() {
        "work" => worker::work(&conf),
        "save" => upkeep::prepare(&conf).and_then(|()| inbox::take_in(&conf)),
        "send" => people::send(&conf, rest),
        "queue" => people::queue(&conf),
        "test" => people::test(&conf),
        disk::COMMAND => disk::command(&conf, rest),
        _ => Err(Failure::Usage),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage) => complain(USAGE, 64),
        Err(Failure::Busy) => ExitCode::from(75),
        Err(Failure::Other(why)) => complain(&format!("mfs-alert: {why}"), 1),
    }
}

fn complain(words: &str, status: u8) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "{words}");
    ExitCode::from(status)
}

/// Seconds since the boot. They never jump, as the clock may: pauses and rates go by them.
fn uptime() -> i64 {
    i64::try_from(crate::machine::uptime() / 1000).unwrap_or_default()
}

/// Seconds since 1970.
fn epoch() -> i64 {
    jiff::Timestamp::now().as_second()
}
