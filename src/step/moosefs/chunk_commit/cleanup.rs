//! Removes what a chunkserver no longer needs from its data directories. The entry point is
//! [`plan_cleanup`].

use std::time::Duration;

use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::layout::moosefs::{CHUNK_COMMIT_LIBRARY, WRITE_INTENTS};
use crate::inventory::model::ChunkDisk;
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::departure;
use crate::step::{HostAction, StepOutcome, StepView};

const CLEAR_ATTRIBUTE_SCRIPT: &str = include_str!("clear_sync_attribute.sh");
/// Succeeds if the node program `$1` reports the library in the main process of the unit `$2`.
const CHECK_LIBRARY_LOADED: &str = r#"pid=$(systemctl show -p MainPID "$2.service") &&
"$1" chunk-commit status "$2" | grep -qx "pid=${pid#MainPID=}""#;
/// Succeeds if the unit `$2` runs, and its main process has not mapped the library `$1`.
const CHECK_LIBRARY_NOT_LOADED: &str = r#"pid=$(systemctl show -p MainPID "$2.service") &&
maps=$(cat "/proc/${pid#MainPID=}/maps") && case $maps in '' | *"$1"*) false ;; esac"#;
/// Millions of chunks on a busy hard disk take hours.
const CLEAR_ATTRIBUTE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Plans `chunk-commit-cleanup`: clears the attribute `S` that an earlier release has set, and
/// deletes the write intents if `sync_writes` is off.
pub fn plan_cleanup(view: &StepView) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    let node = departure::node_after_departures(view);

    let mut actions = Vec::new();
    for server in node.chunkservers() {
        for disk in server.disks() {
            actions.extend(clear_sync_attribute(view, server, disk));
            actions.extend(delete_write_intents(view, server, disk));
        }
    }
    StepOutcome::from_actions(actions, "the data directories need no cleanup")
}

/// Returns the action that clears the attribute `S`. With `sync_writes`, the attribute is the only
/// protection until the chunkserver has loaded the library.
fn clear_sync_attribute(
    view: &StepView,
    server: Chunkserver,
    disk: &ChunkDisk,
) -> Option<HostAction> {
    if !view.facts.moosefs.disks.get(&disk.path)?.has_sync_attribute {
        return None;
    }
    let command = as_user_of(server, script_command(CLEAR_ATTRIBUTE_SCRIPT, &[&disk.path]));
    let action = HostAction::run(format!("clear the attribute S in {}", disk.path), command)
        .with_timeout(CLEAR_ATTRIBUTE_TIMEOUT);
    if !view.cluster.sync_writes {
        return Some(action);
    }

    view.facts.chunk_commit_state(server).activity()?;
    Some(action.require(
        format!("the {} has loaded the library for durable writes", server.noun()),
        script_command(CHECK_LIBRARY_LOADED, &[HA_PROGRAM, &server.files().unit_name()]),
    ))
}

/// Returns the action that deletes the write intents, once the chunkserver runs without the
/// library. It no longer keeps them up to date, so a later recovery must not use them.
fn delete_write_intents(
    view: &StepView,
    server: Chunkserver,
    disk: &ChunkDisk,
) -> Option<HostAction> {
    let has_intents = view.facts.moosefs.disks.get(&disk.path)?.has_write_intents;
    let runs_without_library = view.facts.units.get(&server.unit()).is_active()
        && view.facts.chunk_commit_state(server).activity().is_none();
    if view.cluster.sync_writes || !has_intents || !runs_without_library {
        return None;
    }

    let path = WRITE_INTENTS.replace("**", &disk.path);
    let command = as_user_of(server, ["rm", "-rf", "--", &path].map(str::to_owned));
    let unit_name = server.files().unit_name();
    Some(HostAction::run(format!("delete {path}"), command).require(
        format!("the {} runs without the library for durable writes", server.noun()),
        script_command(CHECK_LIBRARY_NOT_LOADED, &[CHUNK_COMMIT_LIBRARY, &unit_name]),
    ))
}

/// Returns the command line that runs `command` as the chunkserver's user. That user can put links
/// into a data directory, which root must not follow.
fn as_user_of(server: Chunkserver, command: impl IntoIterator<Item = String>) -> Vec<String> {
    let account = format!("--userspec={}:{}", server.user(), server.group());
    ["chroot".to_owned(), account, "/".to_owned()].into_iter().chain(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::chunk_commit::ChunkCommitState;
    use crate::fact::moosefs::ChunkDirFacts;
    use crate::step::testing::{StepFixture, action_titles, active_chunk_commit, run_with_stubs};

    const CLEAR: &str = "clear the attribute S in /mnt/mfs1";
    const DELETE: &str = "delete /mnt/mfs1/.write-intents";

    /// Plans the cleanup of a disk that has the attribute and write intents. The chunkserver runs
    /// if it has a `state`.
    fn plan(sync_writes: bool, state: Option<ChunkCommitState>) -> StepOutcome {
        let mut world = StepFixture::new();
        world.cluster.sync_writes = sync_writes;
        if let Some(state) = state {
            world.run_chunkservers("node3", &state);
        }

        let directory = ChunkDirFacts {
            has_sync_attribute: true,
            has_write_intents: true,
            ..ChunkDirFacts::default()
        };
        world.facts_mut("node3").moosefs.disks.insert("/mnt/mfs1".into(), directory);
        world.plan("node3", plan_cleanup)
    }

    /// Runs the guard of `action` while systemd reports `main_pid` and the node program `status`.
    fn passes_guard(action: &HostAction, main_pid: u32, status: &str) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let systemctl = format!("echo MainPID={main_pid}");
        let stubs = [("systemctl", systemctl.as_str()), ("program", status)];
        let argv = action.guards[0].argv.iter().map(|word| word.replace(HA_PROGRAM, "program"));
        run_with_stubs(directory.path(), &stubs, &Vec::from_iter(argv)).status.success()
    }

    #[test]
    fn the_attribute_stays_until_the_library_is_loaded() {
        let unsupported = ChunkCommitState::Unsupported("the reason".to_owned());
        for state in [ChunkCommitState::Inactive, ChunkCommitState::Unknown, unsupported] {
            assert_eq!(plan(true, Some(state)).actions(), []);
        }
        assert_eq!(plan(true, None).actions(), []);

        assert_eq!(action_titles(&plan(true, Some(active_chunk_commit()))), [CLEAR]);
    }

    #[test]
    fn without_sync_writes_the_intents_stay_until_a_restart() {
        assert_eq!(action_titles(&plan(false, Some(active_chunk_commit()))), [CLEAR]);
        assert_eq!(action_titles(&plan(false, None)), [CLEAR]);
        assert_eq!(action_titles(&plan(false, Some(ChunkCommitState::Inactive))), [CLEAR, DELETE]);
    }

    #[test]
    fn the_node_checks_that_its_main_process_has_the_library() {
        let outcome = plan(true, Some(active_chunk_commit()));
        let clear = &outcome.actions()[0];
        let active = "echo state=active; echo pid=77";

        assert!(passes_guard(clear, 77, active));
        assert!(!passes_guard(clear, 7, active));
        assert!(!passes_guard(clear, 0, "echo state=inactive"));
        assert!(!passes_guard(clear, 77, "exit 64"));
    }

    #[test]
    fn the_node_checks_that_its_main_process_lacks_the_library() {
        let mut delete = plan(false, Some(ChunkCommitState::Inactive)).actions()[1].clone();
        assert!(passes_guard(&delete, std::process::id(), ""));
        assert!(!passes_guard(&delete, 0, ""), "the chunkserver has stopped");

        // Every process has this mapping.
        delete.guards[0].argv[4] = "[stack]".to_owned();
        assert!(!passes_guard(&delete, std::process::id(), ""));
    }
}
