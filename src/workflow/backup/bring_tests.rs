//! Tests of downloading metadata from captured directories, including rotations during the copy.

use std::fs;
use std::path::PathBuf;

use remote::local::LocalTransport;
use remote::{CommandOutput, RemoteError, TunnelStream};
use tempfile::TempDir;

use super::*;
use crate::archive::testing::{empty_store, sorted_file_names};

const ID: u64 = 0x6b02_c020_d883_eb1c;

/// A master's or metalogger's directory, and a store for backups.
struct DownloadFixture {
    source_dir: TempDir,
    store_dir: TempDir,
    store: BackupStore,
}

impl DownloadFixture {
    fn from_capture(capture: &str) -> Self {
        let there = tempfile::tempdir().unwrap();
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs").join(capture);
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            fs::write(there.path().join(entry.file_name()), fs::read(entry.path()).unwrap()).unwrap();
        }
        let (here, store) = empty_store();
        Self { source_dir: there, store_dir: here, store }
    }

    fn source_file(&self, name: &str) -> PathBuf {
        self.source_dir.path().join(name)
    }

    fn edit_source_file(&self, name: &str, edit: impl Fn(String) -> String) {
        fs::write(self.source_file(name), edit(fs::read_to_string(self.source_file(name)).unwrap())).unwrap();
    }

    fn default_spec(&self) -> DownloadSpec {
        DownloadSpec { dir: self.source_dir.path().display().to_string(), id: Some(ID), min_version: Some(203) }
    }

    fn download(&self, spec: &DownloadSpec, progress: &mut DownloadProgressFn) -> Result<(PartialBackup, CopiedMetadata), String> {
        download_metadata(&mut connect_locally, spec, &self.store, 1 << 30, progress)
    }

    /// Downloads without interference, with `min_version` as the version to reach.
    fn download_up_to(&self, min_version: u64) -> (PartialBackup, CopiedMetadata) {
        self.download(&DownloadSpec { min_version: Some(min_version), ..self.default_spec() }, &mut ignore_progress).unwrap()
    }
}

fn connect_locally() -> Result<Box<dyn Transport>, String> {
    Ok(Box::new(LocalTransport::new("n")))
}

fn ignore_progress(_: u64, _: u64) -> Result<(), String> {
    Ok(())
}

/// Returns changelog lines with these change ids.
fn changelog_lines(ids: std::ops::RangeInclusive<u64>) -> String {
    ids.map(|id| format!("{id}: 1795342999|ACCESS({id})\n")).collect()
}

#[test]
fn only_the_needed_files_are_downloaded() {
    let fixture = DownloadFixture::from_capture("m1.crash2");
    fs::write(fixture.source_file("changelog.7.mfs"), changelog_lines(1..=20)).unwrap();
    fs::write(fixture.source_file("metadata.mfs.empty"), b"MFSM NEW").unwrap();
    let (partial, downloaded) = fixture.download_up_to(203);
    assert_eq!((downloaded.best.next_version, downloaded.best.version, downloaded.degraded), (203, 125, vec![]));
    assert_eq!(sorted_file_names(partial.path()), ["changelog.0.mfs", "metadata.mfs.back"]);
    for name in sorted_file_names(partial.path()) {
        assert_eq!(fs::read(partial.path().join(&name)).unwrap(), fs::read(fixture.source_file(&name)).unwrap());
    }
    assert_eq!(sorted_file_names(fixture.source_dir.path()).len(), 5, "nothing is added there");
}

#[test]
fn new_cluster_and_metalogger_can_be_downloaded() {
    let fixture = DownloadFixture::from_capture("m1.crash1");
    let (partial, downloaded) = fixture.download_up_to(123);
    assert_eq!((downloaded.best.next_version, sorted_file_names(partial.path()).len()), (123, 2));
    let fixture = DownloadFixture::from_capture("ml2.crash2");
    let (partial, downloaded) = fixture.download_up_to(203);
    assert_eq!((downloaded.best.next_version, downloaded.degraded.len()), (203, 0));
    assert_eq!(sorted_file_names(partial.path()), ["changelog_ml.0.mfs", "metadata_ml.mfs.back"]);
    assert!(
        DownloadFixture::from_capture("ml1.crash2").download(&fixture.default_spec(), &mut ignore_progress).is_ok(),
        "the directory asked for counts"
    );
    let empty = DownloadFixture::from_capture("ml1.crash2");
    assert!(empty.download(&empty.default_spec(), &mut ignore_progress).unwrap_err().contains("no complete metadata"));
}

#[test]
fn incomplete_line_is_cut_off_only_in_the_copy() {
    let fixture = DownloadFixture::from_capture("m1.crash2");
    fixture.edit_source_file("changelog.0.mfs", |text| text + &changelog_lines(203..=204) + "205: 17953");
    let (partial, downloaded) = fixture.download_up_to(204);
    assert_eq!((downloaded.best.next_version, downloaded.degraded, downloaded.best.torn), (205, vec![], vec![]));
    assert!(fs::read_to_string(partial.path().join("changelog.0.mfs")).unwrap().ends_with("ACCESS(204)\n"));
    assert!(fs::read_to_string(fixture.source_file("changelog.0.mfs")).unwrap().ends_with("205: 17953"));
}

#[test]
fn hourly_rotation_during_the_copy_does_not_mix_files() {
    let fixture = DownloadFixture::from_capture("m1.crash2");
    let before = fs::read(fixture.source_file("metadata.mfs.back")).unwrap();
    let mut rotated = false;
    let (partial, downloaded) = fixture
        .download(&fixture.default_spec(), &mut |_, _| {
            if !std::mem::replace(&mut rotated, true) {
                fs::rename(fixture.source_file("changelog.0.mfs"), fixture.source_file("changelog.1.mfs")).unwrap();
                fs::write(fixture.source_file("changelog.0.mfs"), changelog_lines(203..=300)).unwrap();
                fs::remove_file(fixture.source_file("metadata.mfs.back")).unwrap();
                fs::write(fixture.source_file("metadata.mfs.back"), b"another file").unwrap();
            }
            Ok(())
        })
        .unwrap();
    assert_eq!(downloaded.best.next_version, 203);
    assert_eq!(fs::read(partial.path().join("metadata.mfs.back")).unwrap(), before);
}

/// A transport that runs a hook between scanning the directory and pinning its files.
struct HookedTransport<'a>(LocalTransport, Option<Box<dyn FnOnce() + Send + 'a>>);

impl Transport for HookedTransport<'_> {
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        self.0.run(request)
    }
    fn stream(&mut self, request: &CommandRequest, take: remote::OutputSink) -> Result<remote::StreamOutcome, RemoteError> {
        self.0.stream(request, take)
    }
    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        if let Some(hook) = self.1.take() {
            hook();
        }
        self.0.start_held_command(request)
    }
    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.0.send_line(line)
    }
    fn open_tcp<'a>(&'a mut self, host: &str, port: u16, deadline: Duration) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        self.0.open_tcp(host, port, deadline)
    }
}

#[test]
fn rotation_between_scan_and_copy_costs_at_most_one_retry() {
    for rotations in [1, 2] {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        let dir = fixture.source_dir.path().to_owned();
        let rotate = move || {
            for n in 0..rotations {
                for number in (0..3).rev() {
                    let _ = fs::rename(dir.join(format!("changelog.{number}.mfs")), dir.join(format!("changelog.{}.mfs", number + 1)));
                }
                let from = 203 + 50 * n;
                fs::write(dir.join("changelog.0.mfs"), changelog_lines(from..=from + 49)).unwrap();
            }
        };
        let mut hook: Option<Box<dyn FnOnce() + Send>> = Some(Box::new(rotate));
        let mut connections = 0;
        let mut connect = || {
            connections += 1;
            Ok(Box::new(HookedTransport(LocalTransport::new("n"), hook.take())) as Box<dyn Transport>)
        };
        let (_, downloaded) =
            download_metadata(&mut connect, &fixture.default_spec(), &fixture.store, 1 << 30, &mut ignore_progress).unwrap();
        assert_eq!((downloaded.best.next_version, downloaded.degraded), (203 + 50 * rotations, vec![]), "{rotations}");
        assert_eq!(connections, rotations, "the next number is copied too, the one after it needs another look");
    }
}

#[test]
fn degraded_copy_is_kept_with_its_reasons() {
    let fixture = DownloadFixture::from_capture("m1.crash2");
    assert_eq!(fixture.download_up_to(210).1.degraded, ["it reaches version 203, 7 behind the master's 210"]);
    fixture
        .edit_source_file("changelog.0.mfs", |text| text.lines().filter(|l| !l.starts_with("150: ")).map(|l| format!("{l}\n")).collect());
    let (_, hole) = fixture.download_up_to(203);
    assert_eq!((hole.best.next_version, hole.degraded.len()), (150, 2));
    assert!(hole.degraded[0].contains("changes 150-150 are missing"), "{:?}", hole.degraded);

    let fixture = DownloadFixture::from_capture("ml2.crash2");
    fs::copy(fixture.source_file("changelog_ml.0.mfs"), fixture.source_file("changelog_ml_back.0.mfs")).unwrap();
    fixture.edit_source_file("changelog_ml_back.0.mfs", |text| text.replacen("CREATE(", "CREATF(", 1));
    assert!(fixture.download_up_to(203).1.degraded[0].contains("disagree about changes 125-202"));
}

#[test]
fn a_degraded_copy_survives_retries_that_fail_or_reach_less_far() {
    type Fault = fn(&DownloadFixture) -> Result<(), String>;
    let faults: [(Fault, usize); 3] = [
        (|_| Err("unreachable".to_owned()), 2),
        (
            |fixture| {
                sorted_file_names(fixture.source_dir.path())
                    .iter()
                    .try_for_each(|name| fs::remove_file(fixture.source_file(name)))
                    .map_err(|e| e.to_string())
            },
            2,
        ),
        (|fixture| fs::write(fixture.source_file("changelog.0.mfs"), changelog_lines(125..=130)).map_err(|e| e.to_string()), 1),
    ];
    for (fault, defects) in faults {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        let changelog = fs::read(fixture.source_file("changelog.0.mfs")).unwrap();
        let mut is_retry = false;
        let mut connect =
            || if std::mem::replace(&mut is_retry, true) { fault(&fixture).and_then(|()| connect_locally()) } else { connect_locally() };
        let spec = DownloadSpec { min_version: Some(210), ..fixture.default_spec() };
        let (partial, copy) = download_metadata(&mut connect, &spec, &fixture.store, 1 << 30, &mut ignore_progress).unwrap();
        assert_eq!((copy.best.next_version, copy.degraded.len()), (203, defects), "{:?}", copy.degraded);
        assert_eq!(fs::read(partial.path().join("changelog.0.mfs")).unwrap(), changelog);
        assert_eq!(sorted_file_names(fixture.store_dir.path()).len(), 2, "only the lock and this copy are left");
    }
}

#[test]
fn foreign_metadata_lack_of_space_and_aborts_leave_nothing() {
    let fixture = DownloadFixture::from_capture("m1.crash2");
    let refused =
        |connect: &mut ConnectFn, spec, room| download_metadata(connect, &spec, &fixture.store, room, &mut ignore_progress).unwrap_err();
    assert!(
        refused(&mut connect_locally, DownloadSpec { id: Some(7), ..fixture.default_spec() }, 1 << 30)
            .contains("another file system (id 6b02c020d883eb1c)")
    );
    assert!(
        refused(&mut connect_locally, DownloadSpec { dir: "/no/such".into(), ..fixture.default_spec() }, 1 << 30)
            .contains("there is no such directory")
    );
    assert!(refused(&mut connect_locally, fixture.default_spec(), 1000).contains("only 1000 are free here"));
    assert_eq!(refused(&mut || Err("unreachable".to_owned()), fixture.default_spec(), 1 << 30), "unreachable");
    assert_eq!(fixture.download(&fixture.default_spec(), &mut |_, _| Err("cut".into())).unwrap_err(), "cut");
    assert_eq!(sorted_file_names(fixture.store_dir.path()), [".mfsctl-backup.lock"]);
}

#[test]
fn malformed_output_of_the_pinning_process_is_rejected() {
    assert_eq!(
        parse_pinned_files("7 10:5:metadata.mfs"),
        Some(vec![PinnedFile { path: "/proc/7/fd/10".into(), size: 5, name: "metadata.mfs".into() }])
    );
    for wrong in ["", "x 1:2:metadata.mfs", "7 1:2:../x", "7 1:2:.hidden", "7 1:x:metadata.mfs", "7 1:2", "7 1;2:3:x"] {
        assert_eq!(parse_pinned_files(wrong), None, "{wrong}");
    }
}
