//! The commands of a switchover: [`run_yield`], [`run_let_go`] and [`run_unyield`].
//!
//! A node that yields reports itself unhealthy to keepalived at once, so that the peer is elected, but keeps serving. It steps down on
//! `let-go`, or soon after its time is over if the peer was elected. If the peer was not elected, nothing changes.
//!
//! The marker `switchover` stays until the requester has seen the end (`unyield`), so that a second requester can see it, or until this
//! node is active again.

use failover_core::DrbdDiskState;

use super::report::non_empty_or;
use super::{CommandArguments, CommandResult, pause, refuse_command, to_single_line, uptime_seconds, write_run_file};
use crate::machine::drbd::DrbdResourceState;
use crate::machine::{LocalMachine, uptime_ms};
use crate::settings::HaSettings;
use crate::state_files::{StateFiles, wake_agent};
use crate::{files, log_message};

/// Returns how long keepalived may take to elect this node again. Before version 2 it checks whether a fault is over only once per election
/// interval, and then waits for a whole election.
fn reelection_timeout_seconds(settings: &HaSettings) -> u64 {
    (settings.settle_time * 2).max(15)
}

/// Removes the named files under `/run/mfs-ha`, ignoring errors.
fn remove_run_files(settings: &HaSettings, names: &[&str]) {
    for name in names {
        let _ = files::remove_if_exists(&settings.run_dir.join(name));
    }
}

/// Formats DRBD's connection state and both disk states, as in `Connected UpToDate/UpToDate`.
fn describe_replication(volume: &DrbdResourceState) -> String {
    format!("{} {}/{}", volume.connection, volume.disk, non_empty_or(&volume.peer_disk, "DUnknown"))
}

/// Runs `yield SECONDS RUN [store]`, which begins a switchover. It is refused unless this node is Primary, in sync with its peer, and
/// neither paused nor busy.
///
/// `store` means that the peer has another release of MooseFS. The whole metadata is then saved for it, so that it need not read this
/// release's changelogs.
pub(super) fn run_yield(settings: &HaSettings, arguments: CommandArguments) -> CommandResult {
    let seconds = arguments.duration_seconds("yield", 600)?;
    let volume = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    if volume.role != "Primary" {
        return refuse_command(format!("yield: refused: this node is {}, not Primary", non_empty_or(&volume.role, "not configured")));
    }
    let replication = describe_replication(&volume);
    if replication != "Connected UpToDate/UpToDate" {
        return refuse_command(format!("yield: refused: replication is {replication}"));
    }
    pause::require_not_paused(settings, "yield")?;
    if settings.run_dir.join("busy").exists() {
        return refuse_command("yield: refused: a promotion or demotion is in progress");
    }
    let (peer, run, until) = (&settings.peer, to_single_line(arguments.get_or(1, "by-hand")), uptime_seconds() + seconds);
    let store = if arguments.get_or(2, "").is_empty() { "" } else { " store" };
    // `serve-on` outlasts `yield`, so that keepalived can elect this node again if it has elected nobody else. `health` is written last.
    let run_files = [
        ("serve-on", format!("{} {run}", until + reelection_timeout_seconds(settings))),
        ("yield", format!("{until} {run}")),
        ("switchover", format!("{peer} {run}{store}")),
        ("health", "1".to_owned()),
    ];
    if let Err(refusal) = run_files.iter().try_for_each(|(name, text)| write_run_file(settings, "yield", name, text)) {
        remove_run_files(settings, &["serve-on", "yield", "switchover"]);
        return Err(refusal);
    }
    let _ = files::write_atomically(&settings.run_dir.join("timeline"), &format!("{} yield: begin", uptime_ms() / 10));
    wake_agent(settings);
    log_message(&format!("yield: switchover to {peer} begins, for {seconds} s at most: {}", arguments.get_or(1, "by hand")));
    Ok(())
}

/// Runs `let-go`, which makes a yielding node step down now. Replication is checked again, because a short network cut since `yield` leaves
/// the peer behind.
pub(super) fn run_let_go(settings: &HaSettings) -> CommandResult {
    let volume = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    if !volume.is_connected() || volume.peer_disk() != DrbdDiskState::UpToDate {
        return refuse_command(format!("let-go: refused: replication is {}", describe_replication(&volume)));
    }
    if StateFiles::new(settings).active_timer("yield", uptime_seconds()).is_none() {
        return refuse_command("let-go: there is no switchover (yield)");
    }
    // Log first, so that this line precedes the steps in the journal. Clients are served until the file is gone.
    log_message("yield: stepping down");
    remove_run_files(settings, &["serve-on"]);
    wake_agent(settings);
    Ok(())
}

/// Runs `unyield`, which cancels a switchover or clears the record of a finished one. A node that has not stepped down keeps serving while
/// keepalived elects it again.
pub(super) fn run_unyield(settings: &HaSettings) -> CommandResult {
    if StateFiles::new(settings).active_timer("serve-on", uptime_seconds()).is_some() {
        let _ = files::write_atomically(
            &settings.run_dir.join("serve-on"),
            &format!("{} until it is elected again", uptime_seconds() + reelection_timeout_seconds(settings)),
        );
    }
    remove_run_files(settings, &["yield", "switchover"]);
    wake_agent(settings);
    log_message("yield: over");
    Ok(())
}

/// Returns the output of `mfs-ha timeline`: `now N`, then one line `N WHAT` for each step of the last promotions and demotions. N is the
/// uptime in hundredths of a second.
pub(super) fn render_timeline(settings: &HaSettings) -> String {
    let steps = std::fs::read(settings.run_dir.join("timeline")).unwrap_or_default();
    format!("now {}\n{}", uptime_ms() / 10, String::from_utf8_lossy(&steps))
}
