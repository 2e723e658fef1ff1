//! Tests the parts of the lab's test runner that need no lab: the results file, the cache and the
//! check of the command coverage.

#[path = "../lab/runner/command_coverage.rs"]
mod command_coverage;
#[path = "../lab/harness/lab_cache.rs"]
mod lab_cache;
#[path = "../lab/runner/results.rs"]
mod results;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use command_coverage::untested_commands;
use lab_cache::LabCache;
use results::{ResultsFile, TestOutcome, TestResult};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};

use super::Checkout;

const DISK_BYTES: usize = 1 << 20;

fn empty_results(checkout: &Checkout) -> ResultsFile {
    checkout.commit("mkdir -p tests/lab && touch tests/lab/results.csv code.rs");
    ResultsFile {
        checkout: checkout.0.path().join("tree"),
        tests: vec!["backup".into(), "drill".into()],
    }
}

fn record_drill(results: &ResultsFile, result: TestOutcome) {
    results.record(TestResult {
        test: "drill".into(),
        result,
        commit: results.current_commit(),
        ..TestResult::default()
    });
}

fn has_passed(results: &ResultsFile, test: &str) -> bool {
    results.has_passed_on_current_code(&results.read()[test])
}

#[test]
fn a_pass_counts_until_the_code_changes_and_then_stays_on_record() {
    let checkout = Checkout::new();
    let results = empty_results(&checkout);

    record_drill(&results, TestOutcome::Passed);
    checkout.commit("touch README.md");
    assert!(has_passed(&results, "drill") && !has_passed(&results, "backup"));

    checkout.commit("echo fix >code.rs");
    assert!(!has_passed(&results, "drill"));
    assert_eq!(
        results.read().values().map(|row| row.result).collect::<Vec<_>>(),
        [TestOutcome::NotRun, TestOutcome::Passed]
    );
}

#[test]
fn a_failure_or_a_pass_on_uncommitted_code_leaves_the_test_pending() {
    let checkout = Checkout::new();
    let results = empty_results(&checkout);

    record_drill(&results, TestOutcome::Failed);
    assert!(!has_passed(&results, "drill"));

    checkout.assert_run("echo experiment >code.rs", 0, &[]);
    record_drill(&results, TestOutcome::Passed);
    checkout.assert_run("git checkout code.rs", 0, &[]);
    assert!(!has_passed(&results, "drill"));
}

/// Creates a directory that looks like a stopped lab, whose image is `image` in `dir`.
fn create_lab(dir: &Path) -> PathBuf {
    let image = dir.join("image");
    fs::write(&image, "").unwrap();

    let lab = dir.join("lab");
    fs::create_dir(&lab).unwrap();
    fs::write(
        lab.join("lab.json"),
        serde_json::json!({"image": image, "kernel": image, "repository": image}).to_string(),
    )
    .unwrap();
    fs::write(lab.join("disk"), vec![1; DISK_BYTES]).unwrap();
    lab
}

#[test]
fn a_saved_lab_is_usable_until_its_image_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let entry = LabCache { dir: dir.path().join("cache"), budget_bytes: 0 }.lock_entry("key");
    assert!(!entry.is_usable());

    entry.save(&create_lab(dir.path()));
    assert!(entry.is_usable());
    entry.restore(&dir.path().join("copy"));
    assert!(fs::read(dir.path().join("copy/disk")).unwrap() == vec![1; DISK_BYTES]);

    File::open(dir.path().join("image"))
        .unwrap()
        .set_modified(SystemTime::now() + Duration::from_secs(1))
        .unwrap();
    assert!(!entry.is_usable());
}

#[test]
fn eviction_spares_recently_used_and_locked_labs() {
    let dir = tempfile::tempdir().unwrap();
    let lab = create_lab(dir.path());
    let cache = LabCache { dir: dir.path().join("cache"), budget_bytes: DISK_BYTES as u64 * 3 / 2 };
    let locked = cache.lock_entry("locked");
    locked.save(&lab);
    for key in ["reused", "unused"] {
        cache.lock_entry(key).save(&lab);
    }

    drop(cache.lock_entry("reused"));
    cache.evict();
    assert_eq!(
        ["locked", "reused", "unused"].map(|key| cache.dir.join(key).exists()),
        [true, true, false]
    );
}

#[test]
fn an_entry_is_unlocked_although_its_descriptor_was_duplicated_as_by_a_fork() {
    let dir = tempfile::tempdir().unwrap();
    let cache = LabCache { dir: dir.path().join("cache"), budget_bytes: 0 };
    let entry = cache.lock_entry("key");
    entry.save(&create_lab(dir.path()));

    let is_entry = |link: &PathBuf| fs::read_link(link).is_ok_and(|to| to == cache.dir.join("key"));
    let links = fs::read_dir("/proc/self/fd").unwrap().map(|link| link.unwrap().path());
    let link = Vec::from_iter(links).into_iter().find(is_entry).unwrap();
    let number = link.file_name().unwrap().to_str().unwrap().parse().unwrap();
    let process = pidfd_open(getpid(), PidfdFlags::empty()).unwrap();
    let _shared = pidfd_getfd(process, number, PidfdGetfdFlags::empty()).unwrap();

    drop(entry);
    cache.evict();
    assert!(!cache.dir.join("key").exists());
}

#[test]
fn only_a_run_that_changes_the_cluster_covers_its_command() {
    let all = untested_commands("");
    let remaining = untested_commands(
        "ha hold --for 5m\n\
         grow --dry-run\n\
         doctor\n\
         restore-meta --list\n\
         disk add cs /mnt --yes\n\
         status\n",
    );

    assert_eq!(all.difference(&remaining).collect::<Vec<_>>(), ["disk add", "ha pause"]);
    assert!(
        ["grow", "doctor", "restore-meta", "disk remove"]
            .iter()
            .all(|command| remaining.contains(*command))
    );
}
