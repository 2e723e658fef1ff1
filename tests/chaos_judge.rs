//! Tests the checker of `make chaos`: it must detect lost and damaged data, and the times at which
//! both masters claim the service.

#![allow(clippy::print_stdout, clippy::print_stderr, dead_code)]

#[path = "lab/recorder/check.rs"]
mod check;
#[path = "lab/recorder/record.rs"]
mod record;
#[path = "lab/chaos/timeline.rs"]
mod timeline;
#[path = "lab/recorder/write.rs"]
mod write;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use timeline::{MasterHistory, MasterSample, RoleOverlaps, measure_overlaps};

/// The data directory and the log of a short run of the recorder on this machine.
struct RecordedWorkload {
    _dir: tempfile::TempDir,
    data: PathBuf,
    log: PathBuf,
}

/// Runs the recorder in a temporary directory until it has acknowledged six metadata operations.
fn record_workload() -> RecordedWorkload {
    record_workload_until(0, "A m")
}

/// Runs the recorder with `load_writers`, until six lines of its log begin with `prefix`.
fn record_workload_until(load_writers: usize, prefix: &str) -> RecordedWorkload {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let log = dir.path().join("log");
    let data_dir = data.clone();
    let log_path = log.clone();
    let writer =
        std::thread::spawn(move || write::run_write(&data_dir, &log_path, 2, 5, load_writers));
    let begin = Instant::now();
    while fs::read_to_string(&log)
        .is_ok_and(|l| l.lines().filter(|l| l.starts_with(prefix)).count() < 6)
        || !log.exists()
    {
        assert!(begin.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(20));
    }

    fs::write(dir.path().join("log.stop"), "").unwrap();
    writer.join().unwrap().unwrap();
    RecordedWorkload { _dir: dir, data, log }
}

/// Compares `data` with `log`, and returns the number that the checker reports for `key`.
fn checked_count(data: &Path, log: &Path, key: &str) -> u64 {
    let report = check::compare_with_log(data, log).unwrap();
    let count = report.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('=')?.parse().ok());
    count.unwrap_or_else(|| panic!("no {key} in {report}"))
}

#[test]
fn a_lost_creation_rename_or_deletion_of_a_load_writer_is_found() {
    let run = record_workload_until(2, "A m 101 ");
    let counts =
        || ["files_lost", "files_damaged"].map(|key| checked_count(&run.data, &run.log, key));
    let path = |name: &str| run.data.join("load.101").join(name);
    assert_eq!(counts(), [0, 0]);

    fs::remove_file(path("1.kept")).unwrap();
    assert_eq!(counts(), [1, 0]);
    fs::rename(path("2.kept"), path("2.new")).unwrap();
    assert_eq!(counts(), [1, 1]);
    fs::write(path("4.kept"), "").unwrap();
    assert_eq!(counts(), [1, 2]);
}

#[test]
fn an_intact_run_has_no_lost_or_damaged_data() {
    let workload = record_workload();
    assert!(checked_count(&workload.data, &workload.log, "records") > 5);
    for key in ["lost", "damaged", "files_lost", "files_damaged", "hanging"] {
        assert_eq!(
            checked_count(&workload.data, &workload.log, key),
            0,
            "{}",
            check::compare_with_log(&workload.data, &workload.log).unwrap()
        );
    }
}

#[test]
fn missing_damaged_and_misplaced_records_are_detected() {
    let workload = record_workload();
    let file = workload.data.join("t0.0");
    let whole = fs::read(&file).unwrap();
    let size = usize::try_from(record::RECORD_BYTES).unwrap();
    fs::write(&file, &whole[..whole.len() - size]).unwrap();
    assert_eq!(checked_count(&workload.data, &workload.log, "lost"), 1);

    let mut zeros = whole.clone();
    zeros[size..2 * size].fill(0);
    fs::write(&file, &zeros).unwrap();
    assert_eq!(checked_count(&workload.data, &workload.log, "lost"), 1);

    let mut flipped = whole.clone();
    flipped[size + 9] ^= 1;
    fs::write(&file, &flipped).unwrap();
    assert_eq!(checked_count(&workload.data, &workload.log, "damaged"), 1);

    let mut swapped = whole.clone();
    swapped.copy_within(..size, size);
    fs::write(&file, &swapped).unwrap();
    assert_eq!(checked_count(&workload.data, &workload.log, "damaged"), 1);

    fs::remove_file(&file).unwrap();
    assert!(checked_count(&workload.data, &workload.log, "lost") > 1);
}

/// mfsmaster may consider a chunk missing although all its copies exist. Data that become readable
/// later are not lost, but are reported.
#[test]
fn temporarily_unreadable_data_are_reported_but_not_lost() {
    let workload = record_workload();
    let file = workload.data.join("t0.0");
    let aside = workload.data.join("aside");
    let reports_unreadable = || {
        fs::rename(&file, &aside).unwrap();
        // A symbolic link to itself exists but cannot be read.
        std::os::unix::fs::symlink(&file, &file).unwrap();
        let from = aside.clone();
        let to = file.clone();
        let back = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_secs(1));
            fs::rename(from, to).unwrap();
        });
        let report = check::compare_with_log(&workload.data, &workload.log).unwrap();
        back.join().unwrap();
        assert!(report.contains("\nlost=0\n"), "{report}");
        report.contains(&format!("\nunreadable={}:", file.display()))
    };

    // On a busy machine the file may be back before the checker reads it.
    assert!((0..5).any(|_| reports_unreadable()));
    assert!(
        check::compare_with_log(&workload.data, &workload.log).unwrap().contains("\nunreadable=\n")
    );
}

/// The last operation of a run may fail and never be acknowledged. Its duration and its time still
/// count.
#[test]
fn a_failed_unacknowledged_operation_is_reported() {
    let workload = record_workload();
    let mut log = fs::read_to_string(&workload.log).unwrap();
    let began: u64 = log.lines().find_map(|l| l.strip_prefix("T ")?.parse().ok()).unwrap();
    log.push_str("E c 2 900 130000 128000 6\n");
    fs::write(&workload.log, log).unwrap();
    let report = check::compare_with_log(&workload.data, &workload.log).unwrap();
    let end = began + 130_000;
    assert!(report.contains(&format!("\nfailed={end}:128000:c:6\n")), "{report}");
    assert!(
        report.lines().any(|l| l.starts_with("long=") && l.contains(&format!("{end}:128000"))),
        "{report}"
    );
    assert!(report.contains("\nerrors=c:6x1\n"), "{report}");
}

#[test]
fn slow_renames_and_deletions_are_reported_apart_from_writes() {
    let workload = record_workload();
    let mut log = fs::read_to_string(&workload.log).unwrap();
    let began: u64 = log.lines().find_map(|l| l.strip_prefix("T ")?.parse().ok()).unwrap();
    for (kind, took) in [('r', 71_000), ('c', 72_000), ('m', 73_000), ('u', 74_000)] {
        log.push_str(&format!("E {kind} 2 900 130000 {took} 5\n"));
    }
    fs::write(&workload.log, log).unwrap();

    let report = check::compare_with_log(&workload.data, &workload.log).unwrap();

    let spans = report.lines().find_map(|line| line.strip_prefix("long_metadata=")).unwrap();
    let end = format!("{}:", began + 130_000);
    let durations: Vec<&str> = spans.split(',').filter_map(|s| s.strip_prefix(&end)).collect();
    assert_eq!(durations, ["73000", "74000"], "{report}");
}

#[test]
fn undone_renames_lost_files_and_resurrected_files_are_detected() {
    let workload = record_workload();
    let (new, kept) = record::paths_before_and_after_rename(&workload.data, 2, 1);
    fs::rename(&kept, &new).unwrap();
    assert_eq!(
        checked_count(&workload.data, &workload.log, "files_damaged"),
        1,
        "the rename is undone"
    );

    fs::remove_file(&new).unwrap();
    assert_eq!(checked_count(&workload.data, &workload.log, "files_lost"), 1);
    fs::write(record::paths_before_and_after_rename(&workload.data, 2, 0).1, "back").unwrap();
    assert_eq!(
        checked_count(&workload.data, &workload.log, "files_damaged"),
        1,
        "a removed file is back"
    );
}

/// Returns five samples a second, all parsed from the console line `line`, for the range `seconds`
/// after `begin`.
fn repeated_samples(
    begin: Instant,
    seconds: std::ops::Range<u64>,
    line: &str,
) -> Vec<MasterSample> {
    let ticks = (seconds.start * 5)..(seconds.end * 5);
    ticks
        .map(|n| MasterSample::parse(line, begin + Duration::from_millis(200 * n)).expect(line))
        .collect()
}

const ACTIVE_LINE: &str = "chaos-watch 7 up=1.2 role=Primary cs=Connected ds=UpToDate/UpToDate \
                           frozen=0 vip=1 listens=1 mounted=1 .";
const FROZEN_LINE: &str = "chaos-watch 7 up=1.2 role=Primary cs=WFConnection ds=UpToDate/DUnknown \
                           frozen=1 vip=1 listens=1 mounted=1 .";
const STANDBY_LINE: &str = "chaos-watch 7 up=1.2 role=Secondary cs=Connected ds=UpToDate/UpToDate \
                            frozen=0 vip=0 listens=0 mounted=0 .";

#[test]
fn claims_are_counted_only_where_they_overlap_and_can_do_harm() {
    let now = Instant::now();
    let is_close = |actual: f64, expected: f64| (actual - expected).abs() < 0.45;
    let history =
        |samples: Vec<MasterSample>| MasterHistory { samples, unreachable_periods: Vec::new() };

    // One master serves after the other.
    let a = history(
        [repeated_samples(now, 0..5, ACTIVE_LINE), repeated_samples(now, 5..10, STANDBY_LINE)]
            .concat(),
    );
    let b = history(
        [repeated_samples(now, 0..5, STANDBY_LINE), repeated_samples(now, 5..10, ACTIVE_LINE)]
            .concat(),
    );
    assert_eq!(measure_overlaps(&a, &b, now), RoleOverlaps::default());

    // The second master serves three seconds too early.
    let early = history(
        [repeated_samples(now, 0..2, STANDBY_LINE), repeated_samples(now, 2..10, ACTIVE_LINE)]
            .concat(),
    );
    let actual = measure_overlaps(&a, &early, now);
    assert!(
        is_close(actual.two_primaries, 3.0)
            && is_close(actual.two_masters, 3.0)
            && is_close(actual.two_addresses, 3.0),
        "{actual:?}"
    );
    assert!(measure_overlaps(&a, &early, now + Duration::from_secs(6)) == RoleOverlaps::default());

    // The first master is frozen and disconnected.
    let mut cut = history(
        [repeated_samples(now, 0..2, ACTIVE_LINE), repeated_samples(now, 2..8, FROZEN_LINE)]
            .concat(),
    );
    let mut other = history(
        [repeated_samples(now, 0..4, STANDBY_LINE), repeated_samples(now, 4..10, ACTIVE_LINE)]
            .concat(),
    );
    let actual = measure_overlaps(&cut, &other, now);
    assert!(
        is_close(actual.frozen_primary, 4.0)
            && is_close(actual.two_addresses, 4.0)
            && actual.two_primaries.abs() < 0.01,
        "{actual:?}"
    );
    assert!(is_close(actual.two_masters, 4.0), "{actual:?}");

    // A frozen master without the virtual IP does not count, but one that is not frozen counts even
    // without it.
    for (line, expected) in
        [(FROZEN_LINE.replace("vip=1", "vip=0"), 0.0), (ACTIVE_LINE.replace("vip=1", "vip=0"), 4.0)]
    {
        let aside = history(
            [repeated_samples(now, 0..2, ACTIVE_LINE), repeated_samples(now, 2..8, &line)].concat(),
        );
        assert!(is_close(measure_overlaps(&aside, &other, now).two_masters, expected), "{line}");
    }

    // A diskless Primary can write only through its peer.
    for (connection, expected) in [("StandAlone", 0.0), ("Connected", 4.0)] {
        let line =
            ACTIVE_LINE.replace("Connected ds=UpToDate", &format!("{connection} ds=Diskless"));
        let diskless = history(repeated_samples(now, 0..8, &line));
        assert!(
            is_close(measure_overlaps(&diskless, &other, now).two_primaries, expected),
            "{line}"
        );
    }

    cut.unreachable_periods.push((now + Duration::from_secs(1), None));
    let actual = measure_overlaps(&cut, &other, now);
    assert!(
        actual.two_addresses.abs() < 0.01
            && actual.two_masters.abs() < 0.01
            && is_close(actual.frozen_primary, 4.0),
        "{actual:?}"
    );

    // A node without samples claims nothing.
    other.samples.retain(|l| l.at < now + Duration::from_secs(1));
    assert_eq!(measure_overlaps(&cut, &other, now), RoleOverlaps::default());
}

#[test]
fn truncated_console_lines_are_not_parsed() {
    for line in [
        "",
        "chaos-watch 7 up=1.2 role=Prim",
        "login: chaos-watch 7",
        &ACTIVE_LINE[..ACTIVE_LINE.len() - 1],
        "chaos-watch 7 role=Primary .",
    ] {
        assert_eq!(MasterSample::parse(line, Instant::now()), None, "{line}");
    }
    assert!(MasterSample::parse(ACTIVE_LINE, Instant::now()).unwrap().is_serving());
    assert!(MasterSample::parse(STANDBY_LINE, Instant::now()).unwrap().is_healthy_standby());
}
