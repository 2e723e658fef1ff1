//! keepalived: its messages, its start, and a change of its configuration.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use super::{Done, misuse, now, put, refuse};
use crate::keep::{born, requested_role, wake};
use crate::machine::{Machine, uptime};
use crate::settings::Settings;
use crate::{files, log, program, signals};

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Whether the first was made before the second. Numbers of one tick may have begun again. What cannot be read holds no message back.
fn is_older(one: &str, other: &str) -> bool {
    let read = |born: &str| born.split_once(' ').and_then(|(tick, number)| Some((tick.parse::<u64>().ok()?, number.parse::<u64>().ok()?)));
    let (Some((tick, number)), Some((other_tick, other_number))) = (read(one), read(other)) else { return false };
    let begun_again = number.abs_diff(other_number) > 10_000;
    if tick == other_tick { (number <= other_number) != begun_again } else { tick < other_tick }
}

/// keepalived starts a process for each of its messages, and on a machine short of time the later one may be here first: a message that is older than
/// the one that counts is ignored.
pub(super) fn notify(settings: &Settings, word: &str) -> Done {
    let known = ["master", "backup", "fault", "stop"].into_iter().find(|state| word == *state || word == state.to_uppercase());
    let Some(state) = known else { return misuse(format!("notify: unknown state {word}")) };
    let (run, born) = (&settings.run, born());
    // Without the lock it counts all the same.
    let lock = files::lock(&run.join("wish.lock"), Duration::from_secs(5));
    if files::first_line(&run.join("wish-born")).is_some_and(|last| is_older(&born, &last)) {
        drop(lock);
        log(&format!("notify {state}: older than the last one, ignored"));
        return Ok(());
    }
    let before = requested_role(settings);
    // keepalived begins as backup before anybody was elected: that is no order to release a volume in use.
    let new = if state == "backup" && matches!(before.as_str(), "none" | "stop" | "undecided") { "undecided" } else { state };
    put(settings, &format!("notify {state}"), "wish", new)?;
    let _ = files::put(&run.join("wish-born"), &born);
    drop(lock);
    wake(settings);
    log(&format!("notify {state}: requested role {before} -> {new}"));
    Ok(())
}

/// keepalived does not notice an address that comes after its start. After a minute it begins without one.
pub(super) fn before(settings: &Settings) -> Done {
    let (machine, end) = (Machine::new(&settings.proc), now() + 60);
    while !machine.has_address(&settings.address) && now() < end {
        sleep(LOOK_EVERY);
    }
    Ok(())
}

/// With another router id, interface or way of the adverts keepalived forgets that it had elected this node: it says backup, and some seconds later
/// master. The one that serves serves on meanwhile.
pub(super) fn reload(settings: &Settings) -> Done {
    if Machine::new(&settings.proc).volume(settings).role != "Primary" {
        // Both masters do this at once, and the first to be elected stays: so the one that serves goes first.
        sleep(Duration::from_secs(1));
        return ask_systemd();
    }
    let end = now() + settings.settle + 40;
    let _until_the_pause_is_over = signals::Deferred::begin();
    put(settings, "reload-keepalived", "restarting", &format!("{} keepalived reads its configuration", end + 5))?;
    let elected = ask_systemd().and_then(|()| elected_again(settings, end));
    let _ = files::remove(&settings.run.join("restarting"));
    wake(settings);
    elected
}

fn ask_systemd() -> Done {
    let reloaded = program::run(Duration::from_secs(120), Command::new("systemctl").args(["reload", "keepalived"]));
    reloaded.map(drop).or_else(|said| refuse(format!("reload-keepalived: systemctl reload failed: {said}")))
}

fn elected_again(settings: &Settings, end: u64) -> Done {
    // Its messages may be late on a slow machine.
    let settled = uptime() + settings.settle * 1000;
    loop {
        let role = requested_role(settings);
        if signals::interrupted() {
            return refuse("reload-keepalived: interrupted");
        }
        if uptime() >= settled && role == "master" {
            return Ok(());
        }
        if uptime() >= settled && now() >= end {
            let peer = &settings.peer;
            return refuse(format!(
                "reload-keepalived: keepalived does not elect this node again (requested role: {role}): the service moves to {peer}"
            ));
        }
        sleep(LOOK_EVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tick_decides_then_the_number_which_may_have_begun_again() {
        for (older, later) in [("100 900", "101 500"), ("100 500", "100 501"), ("100 4194300", "100 310"), ("99 7", "100 7")] {
            assert!(is_older(older, later) && !is_older(later, older), "{older}, {later}");
        }
        assert!(!is_older("100 500", "torn"));
    }
}
