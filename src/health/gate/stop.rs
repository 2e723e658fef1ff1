//! The check after a planned stop of the master: what it left on the volume.

use super::{Answer, GateContext};

/// `whole VERSION ID` or `torn WHY` is what mfs-ha found on the volume after mfsmaster had ended, before it was unmounted.
pub(super) fn whole(before: &GateContext, now: &GateContext) -> Answer {
    let version = before.master_report().map_or(0, |t| t.info.metadata_version);
    let id = before.metadata_id(before.from);
    let id_words = id.map_or_else(String::new, |id| format!(", of file system {id:016X}"));
    let wanted = format!("metadata.mfs with its end marker, version {version} or higher{id_words}");
    let stored = now.facts(now.from).and_then(|f| f.takeover.stored.clone());
    let Some(stored) = stored else {
        return Answer::unknown(&format!("the metadata that {} stored", now.from.name), wanted, "see `mfsctl logs masters --unit ha`");
    };
    let mut words = stored.split(' ');
    let (first, found) = (words.next(), words.next().and_then(|w| w.parse::<u64>().ok()));
    let kept = words.next().and_then(|w| u64::from_str_radix(w, 16).ok());
    let same = id.is_none() || kept == id;
    let passed = first == Some("whole") && found.is_some_and(|found| found >= version) && same;
    let measured = match (found, kept) {
        (Some(found), Some(kept)) => format!("complete, version {found}, of file system {kept:016X}"),
        _ => stored.trim_start_matches("torn ").to_owned(),
    };
    let fix = "nothing is lost: `mfsctl start` recovers it from the changelogs; `mfsctl restore-meta --list` shows every copy";
    Answer::when(passed, measured, wanted, fix)
}
