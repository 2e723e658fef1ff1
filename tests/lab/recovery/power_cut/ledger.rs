//! Records which changes were acknowledged, and which were in flight. See [`Ledger`].

use std::collections::BTreeMap;

use super::contents::{Change, Contents};

/// What each file must contain. It is kept by the test, outside the machines that lose power.
pub struct Ledger {
    /// The directory that contains all files.
    pub root: String,
    /// The files by their absolute paths. Each has at most one chunk.
    pub files: BTreeMap<String, FileRecord>,
    /// The path and the error of each change that has failed.
    pub errors: Vec<(String, String)>,
    last_number: u32,
    acknowledged: u64,
}

/// The state of a file after its last acknowledged change.
#[derive(Clone, Default)]
pub struct FileRecord {
    /// False until the file's first change is acknowledged.
    pub must_exist: bool,
    pub length: u64,
    pub contents: Contents,
    /// A change that was started, and may have been applied completely, partly or not at all.
    pub in_flight: Option<Change>,
}

impl FileRecord {
    /// Returns the state after the change in flight has been applied completely.
    pub fn completed(&self) -> Self {
        let Some(change) = self.in_flight else { return self.clone() };
        let length = match change {
            Change::Write { end, .. } => self.length.max(end),
            Change::Truncate { length } => length,
        };
        Self { must_exist: true, length, contents: self.contents.after(change), in_flight: None }
    }

    /// Returns whether the file may have this length. Only a write can take effect partly.
    pub fn allows_length(&self, length: u64) -> bool {
        match self.in_flight {
            None => length == self.length,
            Some(Change::Write { end, .. }) => {
                (self.length..=self.length.max(end)).contains(&length)
            }
            Some(Change::Truncate { length: new }) => length == self.length || length == new,
        }
    }
}

impl Ledger {
    /// Creates an empty ledger for the files below a directory.
    pub fn new(root: String) -> Self {
        Self { root, files: BTreeMap::new(), errors: Vec::new(), last_number: 0, acknowledged: 0 }
    }

    /// Returns a number for a write or a file name, which is never 0 and never repeats.
    pub fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the files in a subdirectory of the root.
    pub fn files_in(&self, directory: &str) -> impl Iterator<Item = (&String, &FileRecord)> {
        let prefix = format!("{}/{directory}/", self.root);
        self.files.range(prefix.clone()..).take_while(move |(path, _)| path.starts_with(&prefix))
    }

    /// Records a change before it is sent to the client.
    pub fn begin(&mut self, path: &str, change: Change) {
        let previous = self.files.entry(path.to_owned()).or_default().in_flight.replace(change);
        assert!(previous.is_none(), "{path} has two changes in flight");
    }

    /// Records that `fsync` has succeeded after the change of a file.
    pub fn acknowledge(&mut self, path: &str) {
        let record = self.files.get_mut(path).unwrap();
        *record = record.completed();
        self.acknowledged += 1;
    }

    /// Counts the files and changes since the ledger was created.
    pub fn summary(&self) -> String {
        let in_flight = self.files.values().filter(|file| file.in_flight.is_some()).count();
        let bytes: u64 = self.files.values().map(|file| file.length).sum();
        format!(
            "{} files with {} MiB, {in_flight} changes in flight, {} acknowledged so far",
            self.files.len(),
            bytes >> 20,
            self.acknowledged
        )
    }
}
