//! `mfs-alert`: delivers the HA agent's alerts by mail and webhook. The entry point is [`run_alert_command`]. See docs/watching.md.
//!
//! `mfs-ha` writes a small file to `RUN/in` and continues, so nothing here can delay a failover or make it fail. A systemd path unit then
//! starts the worker, which keeps a copy on disk, sends the alert, and retries for five days.

mod channel;
mod cli;
mod config;
mod curl;
mod disk;
mod housekeeping;
mod inbox;
mod mail;
mod message;
mod queue;
mod text;
mod webhook;
mod worker;

use std::io::Write;
use std::process::ExitCode;

use config::AlertConfig;
use rustix::fs::Mode;

const CONFIG_PATH: &str = "/etc/mfs-alert.conf";

const USAGE: &str = "\
usage: mfs-alert COMMAND
  test                          send a test alert through every account to every receiver; prints one JSON line each
  queue                         alerts that are waiting, since when, and why
  send SEVERITY KIND TEXT...    send an alert (severity: critical, warning, notice)
  for systemd and mfs-ha: work save";

/// The reason why an `mfs-alert` command failed.
enum AlertCommandError {
    Usage,
    /// Another process keeps the queue locked.
    Busy,
    Other(String),
}

/// Runs the `mfs-alert` command that `args` name.
///
/// The exit status is 64 for wrong usage, 75 if the queue stays locked, 78 if the configuration is unreadable, and 1 for other failures.
pub fn run_alert_command(args: &[String]) -> ExitCode {
    let Some((command, rest)) = args.split_first().filter(|(first, _)| !matches!(first.as_str(), "" | "help" | "-h" | "--help")) else {
        return crate::print_with_status((USAGE.to_owned(), 64));
    };
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let file = crate::resolve_config_path(CONFIG_PATH, "MFS_ALERT_CONF");
    let Ok(text) = std::fs::read(&file) else { return fail_with_message(&format!("mfs-alert: cannot read {file}"), 78) };
    let conf = AlertConfig::parse(&String::from_utf8_lossy(&text));
    let result = match command.as_str() {
        "work" => worker::run_worker(&conf),
        "save" => housekeeping::create_queue_directories(&conf).and_then(|()| inbox::drain_inbox(&conf)),
        "send" => cli::run_send(&conf, rest),
        "queue" => cli::run_queue(&conf),
        "test" => cli::run_test(&conf),
        disk::DISK_SUBCOMMAND => disk::execute_disk_subcommand(&conf, rest),
        _ => Err(AlertCommandError::Usage),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(AlertCommandError::Usage) => fail_with_message(USAGE, 64),
        Err(AlertCommandError::Busy) => ExitCode::from(75),
        Err(AlertCommandError::Other(reason)) => fail_with_message(&format!("mfs-alert: {reason}"), 1),
    }
}

/// Prints `message` to standard error and returns `status` as an exit code.
fn fail_with_message(message: &str, status: u8) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "{message}");
    ExitCode::from(status)
}

/// Returns the seconds since boot. Backoff and rate limits use them, because they never jump as the wall clock may.
fn uptime_seconds() -> i64 {
    i64::try_from(crate::machine::uptime_ms() / 1000).unwrap_or_default()
}

/// Returns the seconds since 1970.
fn unix_time() -> i64 {
    jiff::Timestamp::now().as_second()
}
