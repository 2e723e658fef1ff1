//! The check after a planned stop of the master, [`check_metadata_saved_completely`].

use super::{CheckContext, CheckResult};

/// Checks that the stopped master left a complete metadata file of the same file system, with at
/// least the version that it last reported.
///
/// mfs-ha records `whole VERSION ID` or `torn WHY` after mfsmaster has exited and before the volume
/// is unmounted.
pub(super) fn check_metadata_saved_completely(
    before: &CheckContext,
    now: &CheckContext,
) -> CheckResult {
    let version = before.master_report().map_or(0, |t| t.info.metadata_version);
    let id = before.metadata_id(before.from);
    let id_suffix = id.map_or_else(String::new, |id| format!(", of file system {id:016X}"));
    let expected =
        format!("metadata.mfs with its end marker, version {version} or higher{id_suffix}");
    let save_status = now.facts(now.from).and_then(|f| f.ha_agent.saved_metadata.clone());
    let Some(save_status) = save_status else {
        return CheckResult::unknown(
            &format!("the metadata that {} saved", now.from.name),
            expected,
            "see `mfsctl logs masters --unit ha`",
        );
    };

    let mut tokens = save_status.split(' ');
    let status = tokens.next();
    let saved_version = tokens.next().and_then(|w| w.parse::<u64>().ok());
    let saved_id = tokens.next().and_then(|w| u64::from_str_radix(w, 16).ok());
    let same_id = id.is_none() || saved_id == id;
    let passed = status == Some("whole")
        && saved_version.is_some_and(|saved_version| saved_version >= version)
        && same_id;
    let measured = match (saved_version, saved_id) {
        (Some(saved_version), Some(saved_id)) => {
            format!("complete, version {saved_version}, of file system {saved_id:016X}")
        }
        _ => save_status.trim_start_matches("torn ").to_owned(),
    };
    let fix = "nothing is lost: `mfsctl start` recovers it from the changelogs; `mfsctl \
               restore-meta --list` shows every copy";
    CheckResult::new(passed, measured, expected, fix)
}
