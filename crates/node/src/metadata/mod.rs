//! The metadata before each start of mfsmaster: what it starts from, and what has to be mended first. mfsmaster itself skips a whole changelog
//! whose last line is incomplete, and goes on without changes that are missing.

mod aside;
pub mod base;
pub mod changes;
pub mod correct;
pub mod edit;
pub mod locks;
mod metalogger;
pub mod new_chunks;
mod repair;
mod scan;
pub mod sessions;
mod tails;

use std::fs;
use std::path::{Path, PathBuf};

pub use aside::{Aside, sets};
use base::Base;
use changes::{Changes, Log};
use repair::RepairPlan;

use crate::alert::{Severity, alert};
use crate::settings::UNREADABLE;
use crate::{files, log};

/// `mfsmaster -a` divides by zero if this divides the version of its metadata and more than one change follows (merger.c, `merger_loop`).
const FATAL_DIVISOR: u64 = 2497;

/// Where the metadata are, and what may help.
pub struct Place {
    /// mfsmaster's own directory, on the volume.
    pub data: PathBuf,
    /// What the takeover keeps on the volume.
    pub kept: PathBuf,
    /// The directory of the metalogger beside it.
    pub metalogger: PathBuf,
    /// The volume was full, or its reserve is gone: changes may be missing at the end.
    pub was_full: bool,
    /// The file that tells the next start so.
    pub full_note: PathBuf,
    /// What `mfsmaster -v` says.
    pub release: String,
    /// `SESSION_SUSTAIN_TIME` in seconds.
    pub session_sustain: u64,
}

/// How mfsmaster is to be started.
pub struct Start {
    /// With `-a`: it looks for the best metadata, and reads the changes after them.
    pub recovers: bool,
    pub from: String,
    pub checked: Checked,
    /// It begins with metadata that were left outside the volume.
    pub emergency: bool,
}

/// Examines the metadata that an mfsmaster left outside the volume, and returns the files that the start may use.
pub type Emergencies<'a> = dyn FnMut(&Checked) -> Result<Vec<PathBuf>, String> + 'a;

/// Decides how mfsmaster starts, then repairs its files. A refusal changes no changelog, so the next attempt reaches the same decision.
///
/// # Errors
/// Why mfsmaster must not start, and what to do.
pub fn check(place: &Place, aside: &Aside, ask: &new_chunks::Ask, emergencies: &mut Emergencies) -> Result<Start, String> {
    let data = &place.data;
    let (best, plain) = base::try_best(data, None)?;
    let Some(mut best) = best else {
        let empty = data.join("metadata.mfs.empty").exists();
        let more = if empty { " (metadata.mfs.empty would start an EMPTY file system)" } else { "" };
        return Err(format!("no valid metadata in {}{more}", data.display()));
    };
    let mut plan = RepairPlan::new(place, &best, plain.as_ref().map(|plain| plain.version))?;
    let has_write_locks = || locks::find(data, plan.changes.next).is_ok_and(|(under, _)| !under.locked.is_empty());
    let recovers = plain.as_ref().is_none_or(|plain| plain.version < plan.changes.next) || has_write_locks();
    let (mut emergency_files, mut fatal_version, mut refused) = (Vec::new(), None, None);
    if recovers {
        emergency_files = emergencies(&Checked::of(&best, &plan.changes))?;
        if emergency_files.is_empty() && best.version.is_multiple_of(FATAL_DIVISOR) && plan.changes.next > best.version + 1 {
            fatal_version = Some(best.version);
            (best, plan) = plan_from_earlier_base(place, best.version, plan.changes.next)?;
        }
        let note = place.kept.join(UNREADABLE);
        refused = files::read_optional(&note).map_err(|e| format!("cannot read {}: {e}: delete it", note.display()))?;
        if let Some(refused) = &refused {
            plan.add_corrections(place, refused.lines().last().unwrap_or_default())?;
        }
    }

    // The start is allowed. The changelogs come last, so that they are unchanged if another file cannot be moved.
    // With -a this one would count as metadata.
    aside.take(&data.join("metadata.mfs.empty"))?;
    if plain.is_none() && files::may_exist(&data.join("metadata.mfs")) {
        log("metadata: metadata.mfs is incomplete: moved away");
        aside.take(&data.join("metadata.mfs"))?;
    }
    if let Some(version) = fatal_version {
        set_aside_bases_from(data, aside, version, &best)?;
    }
    plan.apply(place, aside, &best)?;

    let RepairPlan { mut changes, sessions, .. } = plan;
    let may_append = recovers && !best.version.is_multiple_of(FATAL_DIVISOR);
    if may_append && let Err(why) = locks::release(data, &best.name, ask, &mut changes) {
        log(&format!("metadata: writes that were in progress stay locked for two minutes: {why}"));
    }
    if let Err(why) = sessions::protect_sessions(place, &best, &emergency_files, &sessions, may_append, &mut changes) {
        log(&format!("metadata: clients may lose their file locks if the load takes more than two minutes: {why}"));
    }
    // These appends are optional, but one that failed and could not be undone would make mfsmaster skip the whole changelog.
    let current = Log::current(data).path;
    if may_append && files::may_exist(&current) {
        let (_, last) = changes::last_line(&current).map_err(|e| format!("cannot read {}: {e}", current.display()))?;
        if !last.is_empty() && !last.ends_with(b"\n") {
            return Err(format!("a write to {} failed halfway: check the disk; the next start repairs the line", current.display()));
        }
    }
    let from = if recovers {
        aside.keep_links(data, refused.is_none());
        format!("{} at version {} and changelogs up to version {}", best.name, best.version, changes.next)
    } else if best.fresh {
        "a new, empty file system".to_owned()
    } else {
        format!("metadata.mfs is complete at version {}", best.version)
    };
    Ok(Start { recovers, from, checked: Checked::of(&best, &changes), emergency: !emergency_files.is_empty() })
}

/// The metadata and the changelogs that a start needs.
pub struct Checked {
    pub base: String,
    pub version: u64,
    pub logs: Vec<u32>,
}

impl Checked {
    fn of(base: &Base, changes: &Changes) -> Self {
        Self { base: base.name.clone(), version: base.version, logs: changes.with_changes.clone() }
    }
}

/// Plans a start from the metadata before `fatal_version`, whose changes must lead to the same version `next`.
fn plan_from_earlier_base(place: &Place, fatal_version: u64, next: u64) -> Result<(Base, RepairPlan), String> {
    let earlier = base::try_best(&place.data, Some(fatal_version))?.0.filter(|base| !base.version.is_multiple_of(FATAL_DIVISOR));
    let plan = earlier.as_ref().and_then(|base| RepairPlan::new(place, base, None).ok()).filter(|plan| plan.changes.next == next);
    earlier.zip(plan).ok_or_else(|| {
        format!(
            "mfsmaster divides by zero when it starts from version {fatal_version} of the metadata, and there is none before: \
             mfsctl restore-meta can use it"
        )
    })
}

/// Moves the metadata files from `fatal_version` on away, so that mfsmaster loads `earlier`.
fn set_aside_bases_from(data: &Path, aside: &Aside, fatal_version: u64, earlier: &Base) -> Result<(), String> {
    for name in base::names(data).map_err(|e| format!("cannot read {}: {e}", data.display()))? {
        if base::read(data, &name).is_some_and(|base| base.version >= fatal_version) {
            aside.take(&data.join(name))?;
        }
    }
    // Metaloggers ask for this name.
    let usual = data.join("metadata.mfs.back");
    if !usual.exists() {
        fs::hard_link(data.join(&earlier.name), &usual).map_err(|e| format!("{}: {e}", usual.display()))?;
    }
    log(&format!("metadata: mfsmaster cannot start from version {fatal_version}: moved away"));
    Ok(())
}

/// Appends changes, each with its time, to `changelog.0.mfs`: all of them or none.
fn append_changes(data: &Path, base: &str, changes: &mut Changes, new: &[(u64, String)]) -> Result<(), String> {
    let text: String = (changes.next..).zip(new).map(|(id, (time, change))| format!("{id}: {time}|{change}\n")).collect();
    let path = Log::current(data).path;
    edit::append(&path, &data.join(base), text.as_bytes()).map_err(|e| format!("cannot write to {}: {e}", path.display()))?;
    changes.next += new.len() as u64;
    changes.include_current_log();
    Ok(())
}

/// The version to which the files of a master lead.
///
/// # Errors
/// Which changes are missing on the way.
pub fn reach(data: &Path) -> Result<u64, String> {
    let best = base::best(data, None).0.ok_or("no valid metadata on the volume")?;
    let missing =
        |gap: changes::Gap| format!("changes {} to {} are missing before changelog.{}.mfs", gap.missing.from, gap.missing.to, gap.before);
    changes::read(data, best.version).map(|changes| changes.next).map_err(missing)
}

/// Notes in the journal and for people that something was mended.
fn mended(severity: Severity, kind: &str, what: &str) {
    log(&format!("metadata: {what}"));
    alert(severity, kind, &format!("metadata: {what}"));
}
