//! `await STATE SECONDS`: 0 when this node is so, 1 when it is not within that time, 3 when something keeps it from it.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use takeover::{Ms, Role};

use super::report::or;
use super::signs::{Signs, is_down};
use super::{Arguments, Refusal, misuse, now};
use crate::keep::Files;
use crate::machine::drbd::{self, Volume};
use crate::machine::{Machine, pulse, uptime};
use crate::say;
use crate::settings::Settings;

/// In a planned move clients wait for this.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// Once the volume is mounted they wait for mfsmaster, which loads its metadata slower beside such looks.
const LOOK_WHILE_LOADING: Duration = Duration::from_millis(300);
/// DRBD 9 tells its state only to a process: it is asked when anything else has changed, and else so often.
const ASK_EVERY: Ms = 200;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Elected,
    Primary,
    Serving,
    Standby,
    Down,
}

pub(super) fn until(settings: &Settings, arguments: Arguments) -> Result<ExitCode, Refusal> {
    let name = arguments.or(0, "(none)");
    let state = match name {
        "elected" => State::Elected,
        "primary" => State::Primary,
        "serving" => State::Serving,
        "standby" => State::Standby,
        "down" => State::Down,
        _ => return misuse(format!("await: unknown state {name}")),
    };
    let Some(seconds) = arguments.number(1) else { return misuse("await: give a number of seconds") };
    let end = uptime().saturating_add(seconds.saturating_mul(1000));
    let mut machine = Machine::new(&settings.proc);
    let by_process = drbd::is_nine(&std::fs::read_to_string(settings.proc.join("drbd")).unwrap_or_default());
    let (mut before, mut ask_at) = (None, 0);
    loop {
        let (signs, over) = (Signs::read(settings), uptime() >= end);
        if !by_process || over || before.as_ref() != Some(&signs) || uptime() >= ask_at {
            let volume = machine.volume(settings);
            if state.is_reached(settings, &signs, &volume, &mut machine) {
                return Ok(ExitCode::SUCCESS);
            }
            if let Some(why) = state.obstacle(settings, &volume) {
                return Ok(say((why, 3)));
            }
            if over {
                let (role, connection) = (or(&volume.role, "no role"), or(&volume.connection, "not connected"));
                let disks = format!("{}/{}", volume.disk, or(&volume.peer_disk, "DUnknown"));
                return Ok(say((format!("not {name}: requested role {}, {role}, {connection}, {disks}", signs.wish), 1)));
            }
            ask_at = uptime() + ASK_EVERY;
        }
        std::thread::sleep(if state == State::Serving && signs.mounted { LOOK_WHILE_LOADING } else { LOOK_EVERY });
        before = Some(signs);
    }
}

impl State {
    fn is_reached(self, settings: &Settings, signs: &Signs, volume: &Volume, machine: &mut Machine) -> bool {
        let answers = || settings.vip.parse().is_ok_and(|vip| pulse::answers(SocketAddr::new(vip, settings.master_port)));
        let mut passive = || volume.role() == Role::Secondary && !signs.mounted && !signs.address && machine.master().is_none();
        match self {
            Self::Elected => signs.wish == "master",
            Self::Primary => volume.role() == Role::Primary,
            Self::Serving => volume.role() == Role::Primary && signs.listens && signs.address && !signs.busy && answers(),
            Self::Standby => passive(),
            Self::Down => !signs.busy && is_down(settings) && passive(),
        }
    }

    /// Why waiting is in vain.
    fn obstacle(self, settings: &Settings, volume: &Volume) -> Option<String> {
        let files = Files::new(settings);
        if let Some((_, why)) = files.in_force("fault", now()).filter(|_| !matches!(self, Self::Standby | Self::Down)) {
            return Some(format!("fault: {why}"));
        }
        // Asked of one that stepped once the other has it: nothing brings it back by itself.
        let connected = volume.connected();
        let moved = connected && (volume.role(), volume.peer_role()) == (Role::Secondary, Role::Primary);
        (self == Self::Serving && moved && files.in_force("yield", now()).is_none()).then(|| format!("{} is Primary", settings.peer))
    }
}
