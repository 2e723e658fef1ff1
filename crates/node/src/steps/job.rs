//! What each step has at hand: who wants it, the journal with its times, and looks at the machine.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use takeover::{Ms, Role};

use super::deadline::ProgressDeadline;
use super::{STOPS, To};
use crate::keep::Files;
use crate::machine::drbd::Volume;
use crate::machine::{self, Machine, uptime};
use crate::settings::Settings;
use crate::{files, log, program};

/// With so many lines the timeline begins anew.
const TIMELINE: usize = 60;

#[derive(Clone)]
pub struct Job {
    pub settings: Arc<Settings>,
    /// When the promotion or demotion began that it is a part of.
    pub began: Option<Ms>,
    /// This node stays what it is.
    pub in_place: bool,
    /// A person's command: it is wanted whatever keepalived says, and what goes on in the background ends with it.
    pub by_hand: bool,
    /// Only the steps of a demotion are supervised by it.
    pub deadline: ProgressDeadline,
    stops: u64,
}

impl Job {
    pub fn new(settings: Arc<Settings>, began: Option<Ms>) -> Self {
        Self {
            settings,
            began,
            in_place: false,
            by_hand: false,
            deadline: ProgressDeadline::default(),
            stops: STOPS.load(Ordering::Relaxed),
        }
    }

    pub(super) fn begin(&mut self, now: Ms, to: To) {
        self.began = Some(now);
        if fs::read(self.settings.run.join("timeline")).is_ok_and(|text| text.split(|byte| *byte == b'\n').count() > TIMELINE) {
            self.forget("timeline");
        }
        match to {
            To::Active => self.log_promotion("begin"),
            To::Passive => self.log_demotion("begin"),
        }
    }

    /// To the journal; on the way to another role with the time since its beginning.
    pub fn log(&self, what: &str) {
        let Some(began) = self.began else { return log(what) };
        let tenths = uptime().saturating_sub(began) / 100;
        log(&format!("{what} [+{}.{}s]", tenths / 10, tenths % 10));
    }

    /// Logs the progress of a promotion, and adds it to the timeline.
    pub fn log_promotion(&self, message: &str) {
        self.log_to_timeline(&format!("promote: {message}"));
    }

    /// Logs the progress of a demotion, and adds it to the timeline.
    pub fn log_demotion(&self, message: &str) {
        self.log_to_timeline(&format!("demote: {message}"));
    }

    /// Logs a line. During a change of role it also appends it to the timeline, from which mfsctl reports the timings of a switchover.
    fn log_to_timeline(&self, line: &str) {
        if self.began.is_some() {
            let now = uptime();
            let timeline = OpenOptions::new().append(true).create(true).open(self.settings.run.join("timeline"));
            let _ = timeline.and_then(|mut file| file.write_all(format!("{} {line}\n", now / 10).as_bytes()));
        }
        self.log(line);
    }

    /// Why a demotion fails, which its timeline shows too.
    pub fn cannot_demote(&self, why: String) -> Result<(), String> {
        self.log_demotion(&why);
        Err(why)
    }

    /// Whether the service has begun to stop mfsmaster since.
    pub fn withdrawn(&self) -> bool {
        STOPS.load(Ordering::Relaxed) != self.stops
    }

    pub fn files(&self) -> Files {
        Files::new(&self.settings)
    }

    pub fn noted(&self, name: &str) -> bool {
        self.settings.run.join(name).exists()
    }

    pub fn forget(&self, name: &str) {
        let _ = files::remove(&self.settings.run.join(name));
    }

    pub fn note_for(&self, name: &str, seconds: u64, why: &str) {
        let _ = files::put(&self.settings.run.join(name), &format!("{} {why}", uptime() / 1000 + seconds));
    }

    /// The pause of a restart lasts as long as mfsmaster works.
    pub fn renew_pause(&self, seconds: u64) {
        let note = self.files().said("restarting").filter(|_| self.in_place);
        if let Some((_, why)) = note.as_ref().and_then(|note| note.split_once(' ')) {
            self.note_for("restarting", seconds, why);
        }
    }

    pub fn machine(&self) -> Machine {
        Machine::new(&self.settings.proc)
    }

    pub fn volume(&self) -> Volume {
        self.machine().volume(&self.settings)
    }

    pub fn primary(&self) -> bool {
        self.volume().role() == Role::Primary
    }

    pub fn has_address(&self, address: &str) -> bool {
        self.machine().has_address(address)
    }

    /// What is at the mount point.
    pub fn mounted_from(&self) -> Option<String> {
        machine::mounted(&self.machine().mounts(), &self.settings.mount_point).map(str::to_owned)
    }

    pub fn mounted(&self) -> bool {
        self.mounted_from().is_some()
    }

    pub fn listening(&self) -> bool {
        machine::listens(&self.settings.proc, self.settings.master_port)
    }

    /// Where clients find mfsmaster.
    pub fn master_address(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.settings.vip.parse::<IpAddr>().ok()?, self.settings.master_port))
    }

    pub fn drbdadm(&self, seconds: u64, verb: &str) -> Result<(), String> {
        call(seconds, "drbdadm", &[verb, &self.settings.resource]).map(drop).map_err(|said| format!("drbdadm {verb}: {}", no_secret(&said)))
    }
}

pub fn call(seconds: u64, name: &str, words: &[&str]) -> Result<String, String> {
    program::run(Duration::from_secs(seconds), Command::new(name).args(words))
}

/// drbdadm quotes the command that failed, with the secret in it.
pub fn no_secret(said: &str) -> String {
    let hidden = |line: &str| match line.split_once("shared-secret") {
        Some((before, _)) => format!("{before}shared-secret (and what follows, not shown)"),
        None => line.to_owned(),
    };
    said.lines().map(hidden).collect::<Vec<_>>().join("\n")
}

/// A wait that is counted in uptime.
pub struct Clock(Ms);

impl Clock {
    pub fn start() -> Self {
        Self(uptime())
    }

    pub fn ms(&self) -> Ms {
        uptime().saturating_sub(self.0)
    }

    pub fn past(&self, seconds: u64) -> bool {
        self.ms() >= seconds * 1000
    }

    /// True once in so many seconds.
    pub fn every(&mut self, seconds: u64) -> bool {
        let due = self.past(seconds);
        if due {
            *self = Self::start();
        }
        due
    }

    /// A hundredth of the time so far: little is added to a short wait, and a long one leaves the processor to mfsmaster.
    pub fn nap(&self) {
        thread::sleep(Duration::from_millis((self.ms() / 100).clamp(10, 100)));
    }
}

/// Whether that came true within so many seconds.
pub fn within(seconds: u64, mut holds: impl FnMut() -> bool) -> bool {
    let clock = Clock::start();
    while !holds() {
        if clock.past(seconds) {
            return false;
        }
        clock.nap();
    }
    true
}

/// Between two tries of a program that refused.
pub fn pause() {
    thread::sleep(Duration::from_millis(300));
}
