//! DRBD's resource, or its disk, that nobody else brings back. Who takes a resource down has reasons, but for a unit that failed, and for a package:
//! LINBIT's drbd-utils for Debian, from 9.26 to 9.34, takes all down when it is replaced. `was-up` in the run directory says that it was up since the
//! boot: without it the core brings it up. It is empty until somebody is found to have taken the resource down, and again when that is up.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jiff::civil::DateTime;
use takeover::Step;

use crate::look::{Look, Task};
use crate::program::run;
use crate::settings::Settings;
use crate::steps::take;
use crate::{files, log};

const PATIENCE: Duration = Duration::from_secs(5);
/// What a package or a unit gets to finish, and the time between two questions to systemd.
const SETTLES: u64 = 20;
const EVERY: u64 = 30;
/// The same for the boot's own attempt to attach the disk, and between two looks for it.
const DISK_EVERY: u64 = 10;
/// In the run directory: DRBD has had no disk since the boot.
const NO_DISK_YET: &str = "no-disk-yet";

/// At the start of the service, before it notes that the resource is up.
pub fn begin(settings: &Settings) {
    if !files::may_exist(&settings.run.join("was-up")) {
        let _ = fs::write(settings.run.join(NO_DISK_YET), "");
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Down,
    Diskless,
    Up,
}

#[derive(Default)]
pub struct Resource {
    state: Option<State>,
    /// When it is looked after next.
    at: u64,
    by_package: bool,
    unit_failed: Arc<AtomicBool>,
    task: Task,
}

impl Resource {
    pub fn look(&mut self, at: &Look, paused: bool) {
        let state = match (at.volume.role.as_str(), at.volume.disk.as_str()) {
            ("", _) => State::Down,
            (_, "" | "Diskless" | "Attaching") => State::Diskless,
            _ => State::Up,
        };
        if self.state.replace(state) != Some(state) {
            self.changed(at, state);
        }
        if state == State::Up || paused || at.busy {
            return;
        }
        // Not aside: the service would write the note again.
        if self.unit_failed.swap(false, Ordering::Relaxed) && state == State::Down {
            at.files.forget("was-up");
        }
        if at.now < self.at {
            return;
        }
        let (settings, failed) = (Arc::clone(at.settings), Arc::clone(&self.unit_failed));
        self.at = at.now + if state == State::Down { EVERY } else { DISK_EVERY };
        if state == State::Diskless {
            if settings.run.join(NO_DISK_YET).exists() {
                self.task.run(move || attach(&settings));
            }
        } else if std::mem::take(&mut self.by_package) {
            at.files.forget("was-up");
        } else if settings.run.join("was-up").exists() {
            self.task.run(move || failed.store(unit_failed(&settings), Ordering::Relaxed));
        }
    }

    /// Who took it down is judged at the first look after that: an upgrade that follows a person's command changes nothing.
    fn changed(&mut self, at: &Look, state: State) {
        let was_up = at.settings.run.join("was-up");
        let judged = at.files.said("was-up").is_some();
        self.at = at.now + if state == State::Down { SETTLES } else { DISK_EVERY };
        self.by_package = false;
        self.unit_failed.store(false, Ordering::Relaxed);
        if state == State::Up {
            at.files.forget(NO_DISK_YET);
        }
        if state != State::Down {
            if judged {
                let _ = fs::write(was_up, "");
            }
        } else if was_up.exists() && !judged {
            self.by_package = replaced(&at.settings.dpkg_log) == Some(true);
            if self.by_package {
                log(&format!("resource {} was taken down by an upgrade of drbd-utils: bringing it up again", at.settings.resource));
            } else {
                at.files.put("was-up", "taken down");
            }
        }
    }
}

/// On Enterprise Linux 7 drbd.service brings all resources up, and each update of its package restarts it.
fn unit_failed(settings: &Settings) -> bool {
    let unit = format!("drbd@{}.service", settings.resource);
    run(PATIENCE, Command::new("systemctl").args(["-q", "is-failed", &unit, "drbd.service"])).is_ok()
}

/// Whether one of those versions was replaced within the last minute. The log has local times: they are compared with its last one, which is as old as
/// the file.
fn replaced(dpkg_log: &Path) -> Option<bool> {
    let mut file = File::open(dpkg_log).ok()?;
    let meta = file.metadata().ok()?;
    let mut end = Vec::new();
    file.seek(SeekFrom::Start(meta.len().saturating_sub(32 << 10))).and_then(|_| file.read_to_end(&mut end)).ok()?;
    let text = String::from_utf8_lossy(&end);
    let time = |line: &str| line.get(..19)?.parse::<DateTime>().ok();
    // Date, time, action, package, its version until then, the new one.
    let upgrade = text.lines().rfind(|line| line.contains(" upgrade drbd-utils:"))?;
    let minor: u32 = upgrade.split(' ').nth(4)?.strip_prefix("9.")?.split('.').next()?.parse().ok()?;
    let before_end = text.lines().rev().find_map(time)?.duration_since(time(upgrade)?).unsigned_abs();
    let ago = meta.modified().ok()?.elapsed().unwrap_or_default() + before_end;
    Some((26..=34).contains(&minor) && ago < Duration::from_secs(60))
}

/// The disk under DRBD; empty where drbdadm names none.
///
/// # Errors
/// drbdadm cannot read its configuration, or did not end in that time.
pub fn lower_disk(settings: &Settings, patience: Duration) -> Result<String, String> {
    let said = run(patience, Command::new("drbdadm").args(["sh-ll-dev", &settings.resource]))?;
    // Its warnings stand among it.
    Ok(said.lines().rfind(|line| line.starts_with('/') && !line.contains(' ')).unwrap_or_default().to_owned())
}

/// drbd.service (EL7) waits for no disk. Where LVM finds the volume later, the resource is up without it: that is tried once. A disk that DRBD dropped
/// after an error, or a person detached, had been up: it is left alone.
fn attach(settings: &Arc<Settings>) {
    let lower = lower_disk(settings, PATIENCE).unwrap_or_default();
    if !Path::new(&lower).exists() {
        return;
    }
    log(&format!("resource {} came up without its disk, and {lower} is there now: attaching it", settings.resource));
    let _ = files::remove(&settings.run.join(NO_DISK_YET));
    if let Err(why) = take(Step::Up, settings, None) {
        log(&why);
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn only_some_versions_take_it_down_and_only_just_now() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("dpkg.log");
        // The version, the time of the last line, and the age of the file.
        for (version, last, ago, taken) in [
            ("9.34.3-1", "03:04:09", 2, true),
            ("9.22.0-1", "03:04:09", 2, false),
            ("9.35.0-1", "03:04:09", 2, false),
            ("9.34.3-1", "03:04:09", 600, false),
            ("9.34.3-1", "03:14:05", 2, false),
        ] {
            let lines =
                format!("2026-01-02 03:04:05 upgrade drbd-utils:amd64 {version} 9.36.0-1\n2026-01-02 {last} status installed vim 9\n");
            fs::write(&log, lines).unwrap();
            let changed = SystemTime::now() - Duration::from_secs(ago);
            File::options().write(true).open(&log).unwrap().set_modified(changed).unwrap();
            assert_eq!(replaced(&log), Some(taken), "{version} {last} {ago}");
        }
    }
}
