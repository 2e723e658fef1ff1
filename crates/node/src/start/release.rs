//! Another release of MooseFS, started by nobody's wish, as after a crash or a boot with new packages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use moosefs::protocol::Version;
use moosefs::release::{reads_metadata, version_of_package};

use crate::alert::{Severity, alert};
use crate::metadata::Checked;
use crate::settings::Settings;
use crate::{copies, files, log, program};

/// What must stay free beside a copy.
const SPARE: u64 = 64 << 20;

/// What that mfsmaster says of its version.
pub fn said(master: &str) -> String {
    program::run(Duration::from_secs(10), Command::new(master).arg("-v")).unwrap_or_else(|said| said)
}

pub fn version(said: &str) -> Option<String> {
    let version: String = said.split("version: ").nth(1)?.chars().take_while(|sign| sign.is_ascii_digit() || *sign == '.').collect();
    (!version.is_empty()).then_some(version)
}

/// Whether the old one cannot read what the new one stores.
fn new_format(old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|release| version_of_package(release).unwrap_or(Version::new(0, 0, 0)));
    !reads_metadata(old, new)
}

/// Somebody has to serve, with or without a copy of the metadata from before.
pub fn judge(settings: &Settings, said: &str, checked: &Checked) {
    let Some(release) = version(said) else { return };
    let note_path = noted(settings);
    let before = files::read_optional(&note_path).unwrap_or_else(|e| {
        let words = format!(
            "MooseFS {release} starts, and {} cannot be read: {e}: if another release served before, its metadata are not kept",
            note_path.display()
        );
        alert(Severity::Critical, "new-release", &words);
        log(&format!("metadata: {words}"));
        None
    });
    let before = before.and_then(|text| text.lines().next().map(str::to_owned));
    if let Some(before) = before.filter(|before| !before.is_empty() && *before != release) {
        let words = format!("MooseFS {release} starts, {before} served before");
        let (severity, words) = if !new_format(&before, &release) {
            (Severity::Notice, words)
        } else {
            match keep(settings, &before, checked) {
                Ok(kept) => {
                    let kept = kept.display();
                    (Severity::Warning, format!("{words} and cannot read what it stores: the metadata from before are kept in {kept}"))
                }
                Err(why) => (
                    Severity::Critical,
                    format!("{words} and cannot read what it stores, and the metadata from before are not kept: {why}"),
                ),
            }
        };
        alert(severity, "new-release", &words);
        log(&format!("metadata: {words}"));
    }
    note(settings, &release);
}

/// The release that served last, on the volume.
pub fn noted(settings: &Settings) -> PathBuf {
    settings.notes().join("release")
}

/// It is also noted on the node, with the time, where it can be read while nobody serves.
pub fn note(settings: &Settings, release: &str) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    let noted = noted(settings);
    let _ = noted.parent().map(files::make_private);
    let _ = files::put(&noted, release);
    let _ = files::put(&settings.var.join("release"), &format!("{release} {now}"));
}

/// The newest metadata and the changes since, in a directory of that name. Earlier ones are removed when this one is whole, or before, where that
/// makes room for it.
fn keep(settings: &Settings, before: &str, checked: &Checked) -> Result<PathBuf, String> {
    let names = std::iter::once(checked.base.clone()).chain(checked.logs.iter().map(|number| format!("changelog.{number}.mfs")));
    let names: Vec<String> = names.filter(|name| files::may_exist(&settings.data_path.join(name))).collect();
    let size = bytes(names.iter().map(|name| settings.data_path.join(name)));
    let kept = settings.var.join(format!("before-{before}"));
    let new = settings.var.join("before-new");
    let _ = fs::remove_dir_all(&new);
    let files = earlier(&settings.var).into_iter().flat_map(fs::read_dir).flatten().flatten();
    // Earlier copies are deleted only for a lack of space that was measured.
    let room = rustix::fs::statvfs(&settings.var).map_err(|e| format!("{}: {e}", settings.var.display()))?;
    let lacks = (size + SPARE).saturating_sub(room.f_bavail * room.f_frsize);
    if (1..=bytes(files.map(|file| file.path()))).contains(&lacks) {
        earlier(&settings.var).iter().for_each(|dir| drop(fs::remove_dir_all(dir)));
    }
    if free(&settings.var) < size + SPARE {
        return Err(format!(
            "{} has {} MiB free, {} MiB are needed",
            settings.var.display(),
            free(&settings.var) >> 20,
            (size + SPARE) >> 20
        ));
    }
    copies::make(&settings.data_path, &names, &new)
        .and_then(|_| copies::whole(&new).ok_or_else(|| "their copy is different".to_owned()))
        .inspect_err(|_| drop(fs::remove_dir_all(&new)))?;
    let _ = fs::remove_dir_all(&kept);
    fs::rename(&new, &kept).and_then(|()| files::sync_name(&kept)).map_err(|e| e.to_string())?;
    earlier(&settings.var).iter().filter(|dir| **dir != kept).for_each(|dir| drop(fs::remove_dir_all(dir)));
    Ok(kept)
}

fn bytes(files: impl Iterator<Item = PathBuf>) -> u64 {
    files.flat_map(fs::metadata).map(|meta| meta.len()).sum()
}

fn earlier(var: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(var).into_iter().flatten().flatten();
    let of_a_release = |name: &str| name.strip_prefix("before-").is_some_and(|rest| rest.starts_with(|sign: char| sign.is_ascii_digit()));
    entries.filter(|entry| entry.file_name().to_str().is_some_and(of_a_release)).map(|entry| entry.path()).collect()
}

pub fn free(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(0, |room| room.f_bavail * room.f_frsize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn which_releases_read_what_others_store() {
        for (old, new, cannot) in [
            ("3.0.117", "3.0.118", false),
            ("3.0.111", "3.0.112", true),
            ("3.0.118", "4.57.5", true),
            ("4.56.6", "4.57.5", true),
            ("4.57.5", "4.59.2", false),
        ] {
            assert_eq!(new_format(old, new), cannot, "{old} {new}");
        }
        assert_eq!(version("mfsmaster\nversion: 3.0.117-1 ; build: 1").as_deref(), Some("3.0.117"));
        assert_eq!(version("not found"), None);
    }
}
