//! Metadata that an mfsmaster left outside the volume. With `-a` the next one takes them from there when their id fits and their version is higher
//! (mfsmaster/metadata.c, `meta_emergency_locations`): one of an abandoned history would silently take the place of what is wanted.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use moosefs::metadata::{Lines, Metadata};

use crate::alert::{Severity, alert};
use crate::metadata::Checked;
use crate::settings::Settings;
use crate::{files, log};

/// The name under which mfsmaster saves its metadata when the regular save fails.
pub const NAME: &str = "metadata.mfs.emergency";

/// The version of a metadata file; `None` if it is incomplete.
fn version(file: &Path) -> io::Result<Option<u64>> {
    Ok(Metadata::read(File::open(file)?)?.version())
}

/// What mfsmaster began to leave beside its metadata when the volume had no room for them: it took the last of that, and nothing can read it.
pub fn drop_cut(data: &Path) {
    let file = data.join(NAME);
    if file.is_file() && matches!(version(&file), Ok(None)) && fs::remove_file(&file).is_ok() {
        log(&format!("metadata: {} was cut off for want of room, and is removed", file.display()));
    }
}

/// Only one that this node's last mfsmaster left, with no start on the other since, is of this file system's history. Returns those that are used.
pub fn judge(settings: &Settings, account: u32, home: Option<&str>, checked: &Checked) -> Result<Vec<PathBuf>, String> {
    let mut used = Vec::new();
    for place in settings.emergency_places.iter().cloned().chain(home.map(PathBuf::from)) {
        let file = place.join(NAME);
        let undecided = |e: io::Error| {
            format!("cannot tell whether {} holds the newest metadata: {e}: repair that, or run mfsctl restore-meta", file.display())
        };
        let meta = match fs::symlink_metadata(&file) {
            Ok(meta) => meta,
            Err(e) if files::means_absent(&e) => continue,
            Err(e) => return Err(undecided(e)),
        };
        let is_ours = meta.is_file() && meta.uid() == account && is_from_last_start(settings, &meta).map_err(undecided)?;
        if is_ours && !changed_since(settings, &file, &meta, checked).map_err(undecided)? {
            log(&format!("metadata: {} was left by the last mfsmaster here, and is used", file.display()));
            used.push(file);
            continue;
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
        let aside = place.join(format!("{NAME}.aside-{now}"));
        fs::rename(&file, &aside)
            .map_err(|e| format!("{} cannot be moved away: {e}: mfsmaster might use it as the newest metadata", file.display()))?;
        log(&format!("metadata: {} is not from the last mfsmaster here: renamed to {}", file.display(), aside.display()));
        let what = format!("old emergency metadata of an earlier mfsmaster is not used; it is kept as {}", aside.display());
        alert(Severity::Warning, "emergency-aside", &what);
    }
    Ok(used)
}

/// Whether somebody else's mfsmaster changed the volume after that was left: a master with the first release notes no start. What the one that
/// left it changed afterwards has numbers from its version on.
fn changed_since(settings: &Settings, file: &Path, left: &fs::Metadata, checked: &Checked) -> io::Result<bool> {
    let Some(version) = version(file)?.filter(|version| checked.version < *version) else { return Ok(false) };
    if fs::metadata(settings.data_path.join(&checked.base))?.modified()? > left.modified()? {
        return Ok(true);
    }
    let left = u64::try_from(left.mtime()).unwrap_or(0);
    // The list may name a changelog that the repair has yet to create.
    let logs = checked.logs.iter().map(|number| settings.data_path.join(format!("changelog.{number}.mfs")));
    for log in logs.filter(|log| files::may_exist(log)) {
        let mut lines = Lines::new(File::open(log)?, u64::MAX);
        while let Some(line) = lines.change()? {
            if line.id < version && line.time > left {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The start that is allowed is noted on the volume and on this node: the same on both means that nobody else started since. One that uses emergency
/// metadata keeps the note before it: mfsmaster stores them on the volume only later, and when it is cut off before that, the next start needs them
/// again.
pub fn note_start(settings: &Settings) {
    let Some(token) = files::first_line(&settings.proc.join("sys/kernel/random/uuid")) else { return };
    let kept = settings.notes();
    let _ = files::make_private(&kept);
    for file in [settings.var.join("served"), kept.join("served")] {
        let _ = fs::write(file, format!("{token}\n"));
    }
}

/// Whether the last start was on this node, and the file was written after it.
fn is_from_last_start(settings: &Settings, file: &fs::Metadata) -> io::Result<bool> {
    let read = |note: &Path| files::read_optional(note).map_err(|e| io::Error::other(format!("cannot read {}: {e}", note.display())));
    let note = settings.var.join("served");
    let (here, on_volume) = (read(&note)?, read(&settings.notes().join("served"))?);
    let started_here = here.as_ref().is_some_and(|token| !token.trim().is_empty()) && here == on_volume;
    Ok(started_here && file.modified()? > fs::metadata(&note)?.modified()?)
}
