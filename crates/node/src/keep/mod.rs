//! The files under `/run/mfs-ha` and `/var/lib/mfs-ha`: what the core knows over its own end, and what people and other programs read and write
//! there. They are the truth: whoever changes one is heard at the next look.

pub mod codes;
mod door;
mod memory;
mod notes;
mod shelf;

use takeover::{Memory, Ms, Wish};

pub use door::{born, prepare, requested_role, wake};

use crate::alert::{Severity, alert};
use crate::log;
use crate::settings::Settings;
use notes::{Keeper, Places};
use shelf::Shelf;

/// The notes that outlive a boot. They are under `run` while the disk does not take them.
const PERSISTENT_NOTES: [&str; 5] = ["older", "newest", "unsure", "forced", "holding"];
/// The files under `run` that can forbid a promotion.
const RUNTIME_NOTES: [&str; 7] = ["released", "taken", "data", "hold", "restarting", "fault", "yield"];

pub struct Files {
    run: Shelf,
    var: Shelf,
    keeper: Keeper,
    /// The core's memory before its step. Only what it changes is written: a command may write there at any time.
    before: Memory,
}

impl Files {
    pub fn new(settings: &Settings) -> Self {
        let keeper = Keeper::new(Places { run: settings.run.clone(), var: settings.var.clone(), peer: settings.peer.clone() });
        Self { run: Shelf::new(&settings.run), var: Shelf::new(&settings.var), keeper, before: Memory::default() }
    }

    /// For the service, at its start and now and then: others' changes count at the next [`Self::refresh`], and what found no room is tried again.
    pub fn watch(&mut self) {
        self.run.watch();
        self.var.watch();
        self.run.catch_up();
        self.keeper.catch_up();
    }

    pub fn refresh(&self) {
        self.run.refresh();
        self.var.refresh();
    }

    /// A note is under `run` where the disk takes none. `no` is one that could not be removed.
    fn noted(&self, name: &str) -> Option<String> {
        self.run.said(name).or_else(|| self.var.said(name)).filter(|note| note != "no")
    }

    /// The votes that this node has, as the witnesses know them. Those that a disk keeps, because it can only be read by now, do not count when they
    /// were released.
    pub fn votes(&self) -> Option<String> {
        self.said("holding").or_else(|| self.var.said("holding").filter(|votes| self.said("released").as_ref() != Some(votes)))
    }

    /// What holds until an uptime: `SECONDS WHY`.
    fn until(&self, name: &str) -> (Ms, String) {
        let line = self.said(name).unwrap_or_default();
        let (seconds, why) = line.split_once(' ').unwrap_or((&line, ""));
        (seconds.parse::<Ms>().map_or(0, |seconds| seconds.saturating_mul(1000)), why.to_owned())
    }

    /// What holds at that uptime in seconds: for how many more, and why.
    pub fn in_force(&self, name: &str, now: u64) -> Option<(u64, String)> {
        let (until, why) = self.until(name);
        (until / 1000).checked_sub(now).filter(|left| *left > 0).map(|left| (left, why))
    }

    /// A person's pause, or a restart of mfsmaster: nobody moves meanwhile.
    pub fn paused(&self, now: u64) -> Option<(u64, String)> {
        self.in_force("hold", now).or_else(|| self.in_force("restarting", now))
    }

    pub fn said(&self, name: &str) -> Option<String> {
        self.run.said(name)
    }

    pub fn exists(&self, name: &str) -> bool {
        self.run.exists(name)
    }

    /// Why a state file that decides on a promotion cannot be read, with the way out. As long as there is one, this node is not promoted. A node
    /// that already serves continues with the values that it read last.
    pub fn unreadable_state(&self) -> Option<String> {
        // A note under `run` replaces the one on the disk.
        let note_error =
            |name: &&str| self.run.read_error(name).or_else(|| self.said(name).is_none().then(|| self.var.read_error(name))?);
        let error = PERSISTENT_NOTES.iter().find_map(note_error).or_else(|| self.var.read_error("down"));
        let error = error.or_else(|| RUNTIME_NOTES.iter().find_map(|name| self.run.read_error(name)))?;
        Some(format!("{error}: repair the disk, or delete it while the masters are in sync"))
    }

    /// What has ended by itself. A person's pause is told.
    pub fn expire(&self, now: u64) {
        for name in ["hold", "restarting", "fault", "yield", "serve-on", "stopping"] {
            let (until, why) = self.until(name);
            if until == 0 || until / 1000 > now {
                continue;
            }
            self.forget(name);
            if name != "stopping" {
                log(&format!("{name} is over ({why})"));
            }
            if name == "hold" {
                let words = format!("the pause of the takeover has ended, this node acts by itself again ({why})");
                alert(Severity::Warning, "hold-expired", &words);
            }
        }
    }

    pub fn put(&self, name: &str, text: &str) {
        self.run.put(name, text);
    }

    pub fn forget(&self, name: &str) {
        self.run.forget(name);
    }

    /// Writes it only where it is not there yet.
    pub fn set(&self, name: &str, text: Option<&str>) {
        match text {
            text if self.run.text(name).as_deref() == text.map(|text| text.lines().next().unwrap_or_default()) => {}
            Some(text) => self.put(name, text),
            None => self.forget(name),
        }
    }

    /// What keepalived wants, as its messages left it.
    pub fn wish(&self) -> Wish {
        match self.said("wish").as_deref() {
            Some("master") => Wish::Master,
            Some("backup") => Wish::Backup,
            Some("fault") => Wish::Fault,
            Some("stop") => Wish::Stop,
            Some("undecided") => Wish::Undecided,
            _ => Wish::Nothing,
        }
    }
}
