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
mod tails;

use std::fs;
use std::path::{Path, PathBuf};

pub use aside::{Aside, sets};
use base::Base;
use changes::Changes;

use crate::alert::{Severity, alert};
use crate::log;
use crate::settings::UNREADABLE;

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

/// Judges metadata that an mfsmaster left elsewhere: whether one of them is used.
pub type Emergencies<'a> = dyn FnMut(&Checked) -> Result<bool, String> + 'a;

/// # Errors
/// Why mfsmaster must not start, and what to do.
pub fn check(place: &Place, aside: &Aside, ask: &new_chunks::Ask, emergencies: &mut Emergencies) -> Result<Start, String> {
    let data = &place.data;
    let torn = tails::cut(data, aside)?;
    let (best, plain) = base::best(data, None);
    let Some(mut best) = best else {
        let empty = data.join("metadata.mfs.empty").exists();
        let more = if empty { " (metadata.mfs.empty would start an EMPTY file system)" } else { "" };
        return Err(format!("no valid metadata in {}{more}", data.display()));
    };
    // With -a it would count as metadata.
    aside.take(&data.join("metadata.mfs.empty"))?;
    let mut changes = metalogger::without_gaps(place, aside, &best)?;
    let complete = |next: u64| plain.as_ref().is_some_and(|plain| plain.version >= next);
    if !complete(changes.next) {
        changes = metalogger::to_the_end(place, &best, changes, torn)?;
    }
    locks::release(data, &best.name, ask, &mut changes)?;
    let mut checked = Checked::of(&best, &changes);
    if let Some(plain) = plain.as_ref().filter(|plain| plain.version >= changes.next) {
        let from = if plain.fresh {
            "a new, empty file system".to_owned()
        } else {
            format!("metadata.mfs is complete at version {}", plain.version)
        };
        return Ok(Start { recovers: false, from, checked, emergency: false });
    }
    if plain.is_none() && data.join("metadata.mfs").exists() {
        log("metadata: metadata.mfs is incomplete: moved away");
        aside.take(&data.join("metadata.mfs"))?;
    }
    let emergency = emergencies(&checked)?;
    if !emergency {
        (best, changes) = past_zero(data, aside, best, changes)?;
        checked = Checked::of(&best, &changes);
    }
    let refused = place.kept.join(UNREADABLE);
    aside.keep_links(data, !refused.exists());
    if let Ok(refused) = fs::read_to_string(&refused) {
        correct::changelogs(place, aside, &changes.with_changes, refused.lines().last().unwrap_or_default())?;
    }
    let from = format!("{} at version {} and changelogs up to version {}", best.name, best.version, changes.next);
    Ok(Start { recovers: true, from, checked, emergency })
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

/// mfsmaster -a dies of a division by zero when 2497 divides the version of the newest metadata and more than one change follows it
/// (merger.c, `merger_loop`): it gets the metadata before that, and the changes since, which lead to the same.
fn past_zero(data: &Path, aside: &Aside, best: Base, changes: Changes) -> Result<(Base, Changes), String> {
    let (deadly, next) = (best.version, changes.next);
    if !deadly.is_multiple_of(2497) || next <= deadly + 1 {
        return Ok((best, changes));
    }
    let earlier = base::best(data, Some(deadly)).0.filter(|base| !base.version.is_multiple_of(2497));
    let changes = earlier.as_ref().and_then(|base| changes::read(data, base.version).ok()).filter(|changes| changes.next == next);
    let Some((earlier, changes)) = earlier.zip(changes) else {
        return Err(format!(
            "mfsmaster divides by zero when it starts from version {deadly} of the metadata, and there is none before: mfsctl restore-meta can use it"
        ));
    };
    for name in base::names(data) {
        if base::read(data, &name).is_some_and(|base| base.version >= deadly) {
            aside.take(&data.join(name))?;
        }
    }
    // Metaloggers ask for this name.
    let usual = data.join("metadata.mfs.back");
    if !usual.exists() {
        fs::hard_link(data.join(&earlier.name), &usual).map_err(|e| format!("{}: {e}", usual.display()))?;
    }
    log(&format!("metadata: mfsmaster cannot start from version {deadly}: moved away"));
    Ok((earlier, changes))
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
