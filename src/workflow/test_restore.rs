//! Keeps the failure of a test restore understandable after its working directory has been removed.
//! The entry point is [`preserve_failure`].

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::engine::history;
use crate::inventory::layout::moosefs::RESTORE_DIR;
use crate::step::lifecycle::restore::restore_work_dir;
use crate::workflow::inventory_file::write_file_atomically;
use crate::workflow::operation::Operation;
use crate::workflow::restore_transfer::run_slow_command;

/// How much of the end of a log is kept, in bytes.
const KEPT_LOG_BYTES: u32 = 1 << 20;

/// Returns `reason` without the paths in the working directory of `run_id` on `node`. A log that it
/// names is first copied to the control node, and the copy is named instead.
///
/// Call this before the directory is removed.
pub fn preserve_failure(
    operation: &mut Operation,
    node: &str,
    run_id: &str,
    reason: &str,
) -> String {
    let copy = history::state_dir().map(|dir| log_copy_path(&dir, &operation.cluster.name));
    rewrite_reason(reason, &restore_work_dir(run_id), |log| copy_log(operation, node, log, &copy?))
}

/// Returns the place of the copy. Each failure replaces the cluster's previous log.
fn log_copy_path(state_dir: &Path, cluster: &str) -> PathBuf {
    state_dir.join("rehearsals").join(format!("{cluster}.log"))
}

/// Copies the end of `log` from `node` to `copy`, and returns how a message refers to the copy.
fn copy_log(
    operation: &mut Operation,
    node: &str,
    log: &str,
    copy: &Path,
) -> Result<String, String> {
    let argv = ["tail", "-c", &KEPT_LOG_BYTES.to_string(), log].map(str::to_owned);
    let text = run_slow_command(operation, node, argv.into())?;

    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(backup::parent_directory(copy))
        .and_then(|()| write_file_atomically(copy, &text, 0o600))
        .map_err(|error| format!("{}: {error}", copy.display()))?;
    Ok(format!("{} on the control node", copy.display()))
}

/// Replaces the path of a log below `work_dir` with the result of `keep_log`. The copied files are
/// then named by their source, as in `volume/metadata.mfs.back`.
fn rewrite_reason(
    reason: &str,
    work_dir: &str,
    keep_log: impl FnOnce(&str) -> Result<String, String>,
) -> String {
    let is_log = |word: &&str| word.starts_with(work_dir) && word.ends_with(".log");
    let reason = match reason.split_whitespace().find(is_log) {
        Some(log) => {
            let kept = keep_log(log)
                .unwrap_or_else(|error| format!("its log, which could not be kept ({error})"));
            reason.replace(log, &kept)
        }
        None => reason.to_owned(),
    };
    reason.replace(&format!("{work_dir}/"), "").replace(work_dir, RESTORE_DIR)
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;
    use crate::workflow::testing::connected_fake_operation;

    #[test]
    fn the_log_is_copied_and_no_removed_path_is_named() {
        let state = tempfile::tempdir().unwrap();
        let copy = log_copy_path(state.path(), "prod");
        let work_dir = restore_work_dir("rehearsal-1");
        let log = format!("{work_dir}/restore.log");
        let fake = FakeConnector::new();
        fake.host("node2").on_command(&log, FakeReply::ok("loading chunks data ... error\n"));
        let mut operation = connected_fake_operation(&fake);

        let reason = format!("node2: mfsmaster failed (exit 1); see {log}");
        let rewritten =
            rewrite_reason(&reason, &work_dir, |log| copy_log(&mut operation, "node2", log, &copy));
        assert_eq!(
            rewritten,
            format!("node2: mfsmaster failed (exit 1); see {} on the control node", copy.display())
        );
        assert_eq!(std::fs::read_to_string(&copy).unwrap(), "loading chunks data ... error\n");

        for (reason, expected) in [
            (format!("see {log}"), "see its log, which could not be kept (gone)".to_owned()),
            (format!("{work_dir}/volume/metadata.mfs is cut"), "volume/metadata.mfs is cut".into()),
            (format!("{work_dir} has 5 MiB free"), format!("{RESTORE_DIR} has 5 MiB free")),
        ] {
            assert_eq!(rewrite_reason(&reason, &work_dir, |_| Err("gone".to_owned())), expected);
        }
    }
}
