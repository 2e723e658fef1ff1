//! Metadata that an mfsmaster left outside the volume. With `-a` the next one takes them from there when their id fits and their version is higher
//! (mfsmaster/metadata.c, `meta_emergency_locations`): one of an abandoned history would silently take the place of what is wanted.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use moosefs::metadata::{Lines, Metadata};

use crate::alert::{Severity, alert};
use crate::metadata::Checked;
use crate::settings::Settings;
use crate::{files, log};

const NAME: &str = "metadata.mfs.emergency";

fn version(file: &Path) -> Option<u64> {
    Metadata::read(File::open(file).ok()?).ok()?.version()
}

/// What mfsmaster began to leave beside its metadata when the volume had no room for them: it took the last of that, and nothing can read it.
pub fn drop_cut(data: &Path) {
    let file = data.join(NAME);
    if file.is_file() && version(&file).is_none() && fs::remove_file(&file).is_ok() {
        log(&format!("metadata: {} was cut off for want of room, and is removed", file.display()));
    }
}

/// Only one that this node's last mfsmaster left, with no start on the other since, is of this file system's history. Gives whether one is used.
pub fn judge(settings: &Settings, account: u32, home: Option<&str>, checked: &Checked) -> Result<bool, String> {
    let mut used = false;
    for place in settings.emergency_places.iter().cloned().chain(home.map(PathBuf::from)) {
        let file = place.join(NAME);
        let Ok(meta) = fs::symlink_metadata(&file) else { continue };
        let served = settings.var.join("served");
        let newer = fs::metadata(&served).is_ok_and(|served| (meta.mtime(), meta.mtime_nsec()) > (served.mtime(), served.mtime_nsec()));
        if served_last(settings) && meta.is_file() && meta.uid() == account && newer && !changed_since(settings, &file, &meta, checked) {
            log(&format!("metadata: {} was left by the last mfsmaster here, and is used", file.display()));
            used = true;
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
fn changed_since(settings: &Settings, file: &Path, left: &fs::Metadata, checked: &Checked) -> bool {
    let Some(version) = version(file).filter(|version| checked.version < *version) else { return false };
    let base = fs::metadata(settings.data_path.join(&checked.base));
    if base.is_ok_and(|base| (base.mtime(), base.mtime_nsec()) > (left.mtime(), left.mtime_nsec())) {
        return true;
    }
    let left = u64::try_from(left.mtime()).unwrap_or(0);
    checked.logs.iter().any(|number| {
        let Ok(log) = File::open(settings.data_path.join(format!("changelog.{number}.mfs"))) else { return true };
        let mut lines = Lines::new(log, u64::MAX);
        while let Ok(Some(line)) = lines.change() {
            if line.id < version && line.time > left {
                return true;
            }
        }
        false
    })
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

fn served_last(settings: &Settings) -> bool {
    let here = files::first_line(&settings.var.join("served"));
    here.is_some() && here == files::first_line(&settings.notes().join("served"))
}
