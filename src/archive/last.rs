//! The last backup of a cluster and its last rehearsal of a restore, noted where `status` finds them.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{ArchiveError, at, json, sync, write};
use crate::fact::mount::BOUNDED;
use crate::remote::local::LocalTransport;
use crate::remote::{Exit, Request, Transport, shell};

/// The last backup made from this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// Its directory.
    pub path: PathBuf,
    /// When it was finished, RFC 3339.
    pub time: String,
    /// Node it is from.
    pub node: String,
    /// Version a restore reaches.
    pub version: u64,
    /// Why it is less than it should be.
    pub degraded: Vec<String>,
}

/// The last time metadata was restored for trial, without touching the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRehearsal {
    /// When, RFC 3339.
    pub time: String,
    /// Where it was restored.
    pub node: String,
    /// From what: a source of the cluster, or a backup's directory.
    pub source: String,
    /// Version reached.
    pub version: u64,
    /// Milliseconds copying and building took, where that was measured.
    pub took_ms: Option<u64>,
}

fn file(state: &Path, kind: &str, cluster: &str) -> PathBuf {
    state.join(kind).join(format!("{cluster}.json"))
}

/// Notes the last backup under this machine's directory of state.
pub fn record(state: &Path, cluster: &str, last: &LastBackup) -> Result<(), ArchiveError> {
    replace(&file(state, "backups", cluster), last)
}

/// The last backup noted there, if any can be read; one that cannot be seen now is degraded.
pub fn last_backup(state: &Path, cluster: &str) -> Option<LastBackup> {
    let mut last: LastBackup = serde_json::from_slice(&fs::read(file(state, "backups", cluster)).ok()?).ok()?;
    last.degraded.extend(unseen(&last.path).map(str::to_owned));
    Some(last)
}

/// Why a backup cannot be seen now. Only a program that can be left behind may look: a share hangs when its server is gone, and a mount
/// of this very MooseFS while it has no master, which is when somebody asks.
fn unseen(path: &Path) -> Option<&'static str> {
    let look = format!("{BOUNDED}bounded 2 ls -d -- {}", shell::quote(&path.display().to_string()));
    match LocalTransport::new("this machine").run(&Request::script(&look)).ok()?.exit {
        Exit::Code(2) => Some("it is not there now"),
        // Ended by `timeout`, or `timeout` with it.
        Exit::Code(124 | 137) => Some("its disk or share does not answer now"),
        _ => None,
    }
}

/// Notes a rehearsal under this machine's directory of state.
pub fn record_rehearsal(state: &Path, cluster: &str, last: &LastRehearsal) -> Result<(), ArchiveError> {
    replace(&file(state, "rehearsals", cluster), last)
}

/// The last rehearsal noted there.
pub fn last_rehearsal(state: &Path, cluster: &str) -> Option<LastRehearsal> {
    serde_json::from_slice(&fs::read(file(state, "rehearsals", cluster)).ok()?).ok()
}

/// Writes a value as a file of its own, whole or not at all.
pub(super) fn replace(path: &Path, value: &impl Serialize) -> Result<(), ArchiveError> {
    let parent = path.parent().unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(at(parent))?;
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let new = path.with_file_name(name);
    write(&new, &json(value))?;
    fs::rename(&new, path).map_err(at(path))?;
    sync(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_noted_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path();
        assert_eq!((last_rehearsal(state, "c"), last_backup(state, "c")), (None, None));
        let noted = LastRehearsal {
            time: "2026-11-22T10:00:00Z".into(),
            node: "node2".into(),
            source: "volume".into(),
            version: 7,
            took_ms: Some(900),
        };
        record_rehearsal(state, "c", &noted).unwrap();
        assert_eq!(last_rehearsal(state, "c"), Some(noted));
        assert_eq!(last_rehearsal(state, "other"), None);

        let path = state.join("it's b1");
        fs::create_dir(&path).unwrap();
        let backup =
            LastBackup { path: path.clone(), time: "2026-11-22T09:00:00Z".into(), node: "node1".into(), version: 5, degraded: vec![] };
        record(state, "c", &backup).unwrap();
        assert_eq!(last_backup(state, "c"), Some(backup));
        fs::remove_dir_all(&path).unwrap();
        assert_eq!(last_backup(state, "c").unwrap().degraded, ["it is not there now"]);
    }
}
