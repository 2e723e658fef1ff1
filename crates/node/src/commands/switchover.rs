//! The planned switchover. A node that yields is unhealthy for keepalived at once, so that the peer is elected, and keeps serving. It steps down on
//! `let-go`, or soon after its time if the peer was elected; if that was not, nothing happened. The marker `switchover` stays until whoever asked has
//! seen the end (`unyield`), so that a second asker can see it, or until this node is active again.

use takeover::Disk;

use super::report::or;
use super::{Arguments, Done, now, one_line, pause, put, refuse};
use crate::keep::{Files, wake};
use crate::machine::drbd::Volume;
use crate::machine::{Machine, uptime};
use crate::settings::Settings;
use crate::{files, log};

/// Seconds that keepalived may take to elect this node again: before version 2 it looks whether a fault is over only as often as it would elect
/// somebody, and then waits for a whole election.
fn elected_again(settings: &Settings) -> u64 {
    (settings.settle * 2).max(15)
}

fn forget(settings: &Settings, names: &[&str]) {
    for name in names {
        let _ = files::remove(&settings.run.join(name));
    }
}

fn describe_replication(volume: &Volume) -> String {
    format!("{} {}/{}", volume.connection, volume.disk, or(&volume.peer_disk, "DUnknown"))
}

/// `yield SECONDS RUN [store]`. With `store` the peer has another release of MooseFS, which gets the whole metadata: it need not read what this one
/// writes of changes.
pub(super) fn begin(settings: &Settings, arguments: Arguments) -> Done {
    let seconds = arguments.seconds("yield", 600)?;
    let volume = Machine::new(&settings.proc).volume(settings);
    if volume.role != "Primary" {
        return refuse(format!("yield: refused: this node is {}, not Primary", or(&volume.role, "not configured")));
    }
    let replication = describe_replication(&volume);
    if replication != "Connected UpToDate/UpToDate" {
        return refuse(format!("yield: refused: replication is {replication}"));
    }
    pause::not_paused(settings, "yield")?;
    if settings.run.join("busy").exists() {
        return refuse("yield: refused: a promotion or demotion is in progress");
    }
    let (peer, run, until) = (&settings.peer, one_line(arguments.or(1, "by-hand")), now() + seconds);
    let store = if arguments.or(2, "").is_empty() { "" } else { " store" };
    // `serve-on` is longer than the yield: where nobody was elected, keepalived elects this node again in between. `health` comes last.
    let notes = [
        ("serve-on", format!("{} {run}", until + elected_again(settings))),
        ("yield", format!("{until} {run}")),
        ("switchover", format!("{peer} {run}{store}")),
        ("health", "1".to_owned()),
    ];
    if let Err(refusal) = notes.iter().try_for_each(|(name, text)| put(settings, "yield", name, text)) {
        forget(settings, &["serve-on", "yield", "switchover"]);
        return Err(refusal);
    }
    let _ = files::put(&settings.run.join("timeline"), &format!("{} yield: begin", uptime() / 10));
    wake(settings);
    log(&format!("yield: switchover to {peer} begins, for {seconds} s at most: {}", arguments.or(1, "by hand")));
    Ok(())
}

/// `let-go`. Replication is checked again: a short network cut since `yield` leaves the peer behind.
pub(super) fn let_go(settings: &Settings) -> Done {
    let volume = Machine::new(&settings.proc).volume(settings);
    if !volume.connected() || volume.peer_disk() != Disk::UpToDate {
        return refuse(format!("let-go: refused: replication is {}", describe_replication(&volume)));
    }
    if Files::new(settings).in_force("yield", now()).is_none() {
        return refuse("let-go: there is no switchover (yield)");
    }
    // The journal has this before the steps; clients are served until the file is gone.
    log("yield: stepping down");
    forget(settings, &["serve-on"]);
    wake(settings);
    Ok(())
}

pub(super) fn end(settings: &Settings) -> Done {
    if Files::new(settings).in_force("serve-on", now()).is_some() {
        let _ = files::put(&settings.run.join("serve-on"), &format!("{} until it is elected again", now() + elected_again(settings)));
    }
    forget(settings, &["yield", "switchover"]);
    wake(settings);
    log("yield: over");
    Ok(())
}

/// `now N`, then `N WHAT` a line; N is the uptime in hundredths of seconds.
pub(super) fn timeline(settings: &Settings) -> String {
    let steps = std::fs::read(settings.run.join("timeline")).unwrap_or_default();
    format!("now {}\n{}", uptime() / 10, String::from_utf8_lossy(&steps))
}
