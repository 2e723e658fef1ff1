//! What people are told: a small file where `mfs-alert` looks, on a tmpfs. Nothing is waited for, and when it cannot be written there is no alert.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::files::one_line;
use crate::machine::uptime;
use crate::settings::Settings;

/// Where nobody takes them away the oldest go, and are counted.
const MOST: usize = 200;

static PLACES: OnceLock<(PathBuf, PathBuf)> = OnceLock::new();

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Notice,
    Warning,
    Critical,
}

impl Severity {
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Notice, Self::Warning, Self::Critical].into_iter().find(|severity| severity.word() == word)
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Before this there are no alerts.
pub fn places(settings: &Settings) {
    let _ = PLACES.set((settings.alerts.clone(), settings.last_words.clone()));
}

#[cfg(test)]
thread_local! {
    /// What this thread told.
    pub static TOLD: std::cell::RefCell<Vec<String>> = const { std::cell::RefCell::new(Vec::new()) };
}

pub fn alert(severity: Severity, kind: &str, text: &str) {
    #[cfg(test)]
    TOLD.with_borrow_mut(|told| told.push(format!("{} {kind}: {text}", severity.word())));
    if let Some((inbox, _)) = PLACES.get() {
        drop_in(inbox, severity, kind, text);
    }
}

/// For a node about to reboot: on the disk, which may be stuck.
pub fn last_words(text: &str) {
    if let Some((inbox, on_disk)) = PLACES.get()
        && inbox.is_dir()
        && let Some(file) = drop_in(on_disk, Severity::Critical, "self-fence", text)
    {
        let _ = File::open(file).and_then(|file| file.sync_all());
    }
}

fn drop_in(inbox: &Path, severity: Severity, kind: &str, text: &str) -> Option<PathBuf> {
    /// Numbers of one length sort.
    static NUMBER: AtomicU32 = AtomicU32::new(100_000);
    let name = format!("{}.{}.{}", uptime() / 10, std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
    let text = one_line(text);
    let file = inbox.join(name);
    fs::write(&file, format!("{}\n{kind}\n{text}\n.\n", severity.word())).ok()?;
    let mut all: Vec<PathBuf> = fs::read_dir(inbox).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    if all.len() > MOST {
        all.sort();
        let dropped = all.iter().take(all.len() - MOST).filter(|old| fs::remove_file(old).is_ok()).count();
        if let Ok(mut count) = OpenOptions::new().append(true).create(true).open(inbox.with_file_name("overflow")) {
            let _ = count.write_all("\n".repeat(dropped).as_bytes());
        }
    }
    Some(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_written_as_mfs_alert_reads_it_and_never_too_many() {
        let dir = tempfile::tempdir().unwrap();
        let inbox = dir.path().join("in");
        fs::create_dir(&inbox).unwrap();
        let file = drop_in(&inbox, Severity::Warning, "torn-tail", "one\ntwo").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "warning\ntorn-tail\none two\n.\n");
        (0..MOST).for_each(|_| drop(drop_in(&inbox, Severity::Notice, "x", "y")));
        assert_eq!((fs::read_dir(&inbox).unwrap().count(), file.exists()), (MOST, false));
        assert_eq!(fs::read_to_string(dir.path().join("overflow")).unwrap(), "\n");
        assert!(drop_in(&dir.path().join("none"), Severity::Notice, "x", "y").is_none());
    }
}
