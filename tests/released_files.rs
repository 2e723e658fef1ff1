//! Tests that the current version reads the inventories, backups, history and job records of every
//! released version completely.
//!
//! Each directory of `tests/fixtures/released/stored` has the files of one release, and is never
//! regenerated:
//!
//! - `init.yaml` is from its `inventory init`, and `reference.yaml` is its example. The secrets are
//!   placeholders. Each `NAME.json` is the output of its `inventory show --format json`.
//! - `backups` and `history.jsonl` were written by it in its lab group
//!   (`tests/lab/versions/released.rs`). The operator and local paths are placeholders.
//! - `jobs-config.json`, `jobs-state.json`, `scheduled-backups` and the names in `snapshots.txt` are
//!   from its nodes in a lab like that of the group `upgrade-with-jobs`. A test of the node program
//!   reads the names.

use std::fs;
use std::path::{Path, PathBuf};

use jobs::{JobsConfig, JobsState};
use mfsctl::engine::history;
use serde_json::{Value, json};

const STORED_DIR: &str = "tests/fixtures/released/stored";
const RELEASES_WITHOUT_JOBS: [&str; 3] = ["4ddd1b8", "83ec65d4", "04b1f27b"];
const RELEASES_WITH_JOBS: [&str; 3] = ["9266a11f", "4152c970", "b4481836"];

fn release_dir(commit: &str) -> PathBuf {
    Path::new(STORED_DIR).join(commit)
}

fn release_dirs() -> impl Iterator<Item = PathBuf> {
    RELEASES_WITHOUT_JOBS.into_iter().chain(RELEASES_WITH_JOBS).map(release_dir)
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Asserts that every value of `stored` is unchanged in `current`, which may have additional keys.
fn assert_preserved(location: &str, stored: &Value, current: &Value) {
    match (stored, current) {
        (Value::Object(stored), Value::Object(current)) => {
            for (key, value) in stored {
                let location = format!("{location}.{key}");
                assert_preserved(
                    &location,
                    value,
                    current.get(key).unwrap_or_else(|| panic!("{location} is missing")),
                );
            }
        }
        (Value::Array(stored), Value::Array(current)) if stored.len() == current.len() => {
            for (index, (stored, current)) in stored.iter().zip(current).enumerate() {
                assert_preserved(&format!("{location}[{index}]"), stored, current);
            }
        }
        _ => assert_eq!(stored, current, "{location}"),
    }
}

#[test]
fn inventories_resolve_to_the_same_values() {
    for dir in release_dirs() {
        for name in ["init.yaml", "reference.yaml"] {
            let mut mfsctl = assert_cmd::Command::new(env!("CARGO_BIN_EXE_mfsctl"));
            mfsctl.current_dir(&dir).env_clear().env("HOME", "/nonexistent");
            let run = mfsctl
                .args(["-i", name, "inventory", "show", "--format", "json"])
                .assert()
                .success();
            let stored = dir.join(name).with_extension("json");

            // These inventories do not set the key, so the wait has no limit. The releases showed
            // 10s all the same.
            let mut expected = read_json(&stored);
            assert_eq!(expected["ha"]["fence_wait"], "10s");
            expected["ha"]["fence_wait"] = "unlimited".into();

            // A tenant's default options keep its users from unprotecting snapshots.
            for export in expected["exports"].as_array_mut().unwrap() {
                if export["path"] == "/business1" {
                    export["options"].as_array_mut().unwrap().push("disable=seteattr".into());
                }
            }

            assert_preserved(
                stored.to_str().unwrap(),
                &expected,
                &serde_json::from_slice(&run.get_output().stdout).unwrap(),
            );
        }
    }
}

#[test]
fn every_field_of_every_history_entry_is_read() {
    for path in release_dirs().map(|dir| dir.join("history.jsonl")) {
        let (runs, unreadable) = history::read_runs(&path).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!((2 * runs.len(), unreadable), (text.lines().count(), 0));
        assert!(
            runs.iter().any(|run| run.end.as_ref().unwrap().timings.is_some()),
            "{path:?} has no switchover"
        );

        for (run, lines) in runs.iter().zip(text.lines().collect::<Vec<_>>().chunks(2)) {
            for line in lines {
                let mut entry: Value = serde_json::from_str(line).unwrap();
                let event = entry.as_object_mut().unwrap().remove("event").unwrap();
                assert_preserved(
                    path.to_str().unwrap(),
                    &entry,
                    &json!(run)[event.as_str().unwrap()],
                );
            }
        }
    }
}

#[test]
fn backups_are_intact_and_reach_their_version() {
    let manual = release_dirs().map(|dir| dir.join("backups"));
    let scheduled = RELEASES_WITH_JOBS.map(|commit| release_dir(commit).join("scheduled-backups"));

    for dir in manual.chain(scheduled) {
        let backups = backup::list_backups(&dir, "small").unwrap();
        let [stored] = backups.as_slice() else {
            panic!("{dir:?} has {} readable backups", backups.len())
        };

        backup::verify_checksums(&stored.path).unwrap();
        assert_preserved(
            dir.to_str().unwrap(),
            &read_json(&stored.path.join(backup::MANIFEST_FILE)),
            &json!(stored.manifest),
        );

        let restore =
            backup::read_metadata_directory(&stored.path).unwrap().best_candidate().unwrap();
        assert_eq!(
            (&restore.base, restore.next_version),
            (&stored.manifest.base, stored.manifest.version),
            "{dir:?}"
        );
    }
}

#[test]
fn every_field_of_the_jobs_configuration_and_records_is_read() {
    for dir in RELEASES_WITH_JOBS.map(release_dir) {
        let stored = read_json(&dir.join("jobs-config.json"));
        let config: JobsConfig = serde_json::from_value(stored.clone()).unwrap();
        assert_preserved("configuration", &stored, &json!(config));

        let stored = read_json(&dir.join("jobs-state.json"));
        let mut state: JobsState = serde_json::from_value(stored.clone()).unwrap();
        // This drops the records whose keys the current version does not derive from the jobs.
        state.register_jobs(&config.jobs, 0);
        assert_preserved("state", &stored, &json!(state));
    }
}
