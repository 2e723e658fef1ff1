//! What outlives a boot: the votes, and whose data are the newest. It is written aside, for the system's disk may be stuck while DRBD waits for an
//! answer. Where that disk is full, or can only be read, a note is under `/run`, and is the newer one.

use std::io;
use std::path::{Path, PathBuf};
use std::thread::{Builder, JoinHandle};

use super::{Files, PERSISTENT_NOTES};
use crate::files;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Noted {
    /// As the witnesses know them.
    pub votes: Option<String>,
    /// The votes that a person gave: of earlier ones that means nothing.
    pub forced: Option<String>,
    pub newest: bool,
    pub older: bool,
    pub unsure: bool,
}

impl Noted {
    pub fn read(files: &Files) -> Self {
        let [newest, older, unsure] = ["newest", "older", "unsure"].map(|name| files.noted(name).is_some());
        Self { votes: files.votes(), forced: files.noted("forced"), newest, older, unsure }
    }
}

#[derive(Clone, Default)]
pub struct Places {
    pub run: PathBuf,
    pub var: PathBuf,
    pub peer: String,
}

#[derive(Default)]
pub struct Keeper {
    places: Places,
    /// What counts, also where no file takes it.
    pub meant: Noted,
    /// What the files had at the last look.
    found: Noted,
    due: bool,
    writer: Option<JoinHandle<()>>,
}

impl Keeper {
    pub fn new(places: Places) -> Self {
        Self { places, ..Self::default() }
    }

    pub fn writes(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| !writer.is_finished())
    }

    pub fn is_done(&self) -> bool {
        self.writer.is_none() && !self.due
    }

    /// Takes what the files had when no write was under way. A change that is not this one's own is somebody else's, and counts.
    pub fn finds(&mut self, found: Noted) {
        let own = self.writer.take().is_some();
        if !own && found != self.found {
            self.meant = found.clone();
        }
        self.found = found;
        self.write();
    }

    pub fn keep(&mut self, meant: Noted) {
        self.due |= meant != self.meant;
        self.meant = meant;
        self.write();
    }

    /// What the disk did not take is tried again.
    pub fn catch_up(&mut self) {
        let waits = PERSISTENT_NOTES.iter().any(|name| self.places.waits(name));
        self.due |= waits || self.meant != self.found;
    }

    fn write(&mut self) {
        if self.writer.is_some() || !std::mem::take(&mut self.due) {
            return;
        }
        let (places, found, meant) = (self.places.clone(), self.found.clone(), self.meant.clone());
        self.writer = Builder::new().spawn(move || places.write(&found, &meant)).ok();
        if self.writer.is_none() {
            self.places.write(&self.found, &self.meant);
        }
    }
}

impl Places {
    /// Whether a boot would lose that note.
    fn waits(&self, name: &str) -> bool {
        files::may_exist(&self.run.join(name))
    }

    /// The votes come last: without them it must be known that the data are older, with them that a person gave them.
    fn write(&self, found: &Noted, meant: &Noted) {
        let (older, newer) = (format!("{} has older data", self.peer), format!("{} has newer data", self.peer));
        let marks = [
            ("older", found.older, meant.older, newer.as_str()),
            ("newest", found.newest, meant.newest, older.as_str()),
            ("unsure", found.unsure, meant.unsure, "yes"),
        ];
        for (name, _, holds, words) in marks.into_iter().filter(|(name, held, holds, _)| held != holds || self.waits(name)) {
            self.note(name, holds.then_some(words));
        }
        if meant.forced != found.forced || self.waits("forced") {
            self.note("forced", meant.forced.as_deref());
        }
        match &meant.votes {
            votes if *votes == found.votes && !self.waits("holding") => {}
            Some(votes) => self.note("holding", Some(votes)),
            None => release(&self.run, &self.var.join("holding"), found.votes.clone()),
        }
    }

    /// `no` is a note that could not be removed.
    fn note(&self, name: &str, text: Option<&str>) {
        let (run, var) = (self.run.join(name), self.var.join(name));
        let _ = match text.map_or_else(|| remove(&var), |text| files::put_durable(&var, text)) {
            Ok(()) => files::remove(&run),
            Err(_) => files::put(&run, text.unwrap_or("no")),
        };
    }
}

/// Votes that came back after a power cut would let older data count.
fn remove(note: &Path) -> io::Result<()> {
    files::remove(note).map(|()| drop(files::sync_name(note)))
}

/// Votes that a disk keeps, because it can only be read by now, are noted as released. `known` stands in for a file that cannot be read now.
fn release(run: &Path, noted: &Path, known: Option<String>) {
    if let (Some(votes), Err(_)) = (files::first_line(noted).or(known), remove(noted)) {
        let _ = files::put(&run.join("released"), &votes);
    }
    let _ = files::remove(&run.join("holding"));
}
