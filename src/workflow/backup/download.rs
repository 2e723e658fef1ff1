//! Downloads a consistent set of the files from which a node's metadata directory can be restored.
//! The entry point is [`download_metadata`].
//!
//! A process on the node pins the files by holding them open. On the hour, `metadata.mfs.back` is
//! replaced and the changelogs are renamed, so a name could otherwise refer to another file in the
//! middle of the copy. Pinning needs no space on the metadata volume and leaves nothing there. The
//! copy is validated locally, and repeated if it has a gap.

use std::io::Write;
use std::thread;
use std::time::Duration;

use backup::{CopiedMetadata, DownloadSpec, explain_missing_metadata, validate_and_trim_copy};
use moosefs::metadata::{self, MetadataDirectory, MetadataFileKind, RestoreCandidate};
use remote::{CommandRequest, Transport, shell, transfer};

use crate::archive::{self, BackupStore, PartialBackup};
use crate::engine::program;
use crate::fact::metadata_dir;

/// Maximum number of attempts if the copy has a gap or is behind the master.
const MAX_ATTEMPTS: usize = 4;
/// Timeout for reading the changelogs on the node.
const SCAN_TIMEOUT: Duration = Duration::from_secs(1800);
const PIN_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-metadata/pin.sh");

/// Opens a new connection to the node. Each attempt has its own, and closing it releases the pinned
/// files.
pub type ConnectFn<'a> = dyn FnMut() -> Result<Box<dyn Transport>, String> + 'a;
/// Receives the bytes downloaded so far and the total. An error aborts the download.
pub type DownloadProgressFn<'a> = dyn FnMut(u64, u64) -> Result<(), String> + 'a;

/// A file that is held open on the node, and readable there at a path below `/proc`.
#[derive(Debug, PartialEq, Eq)]
struct PinnedFile {
    path: String,
    size: u64,
    name: String,
}

/// Reads the metadata files and changelogs of `dir` on a node and returns their description. The
/// node program is installed if necessary; nothing else is changed.
pub fn scan_metadata_directory(
    transport: &mut dyn Transport,
    dir: &str,
) -> Result<MetadataDirectory, String> {
    program::ensure_node_program(transport).map_err(|e| e.to_string())?;
    let probe = metadata_dir::metadata_dir_probe(dir);
    let output = transport
        .run(&CommandRequest::script(&probe.script).with_timeout(SCAN_TIMEOUT))
        .map_err(|e| e.to_string())?;
    if !output.success() {
        return Err(format!("{dir} cannot be read: {}", output.stderr_text().trim()));
    }
    metadata_dir::parse_metadata_dir(dir, &output.stdout_text()).map_err(|e| e.to_string())
}

/// Copies the metadata into an unfinished backup of `store`, and retries while the copy is
/// degraded.
///
/// A usable copy is kept until one that is at least as good replaces it, so a failed retry never
/// costs the backup.
pub fn download_metadata(
    connect: &mut ConnectFn,
    spec: &DownloadSpec,
    store: &BackupStore,
    free_bytes: u64,
    progress: &mut DownloadProgressFn,
) -> Result<(PartialBackup, CopiedMetadata), String> {
    let mut usable: Option<(PartialBackup, CopiedMetadata)> = None;
    // The defects of the latest attempt's copy, or why it made none.
    let mut latest: Result<Vec<String>, String> = Err("not tried".to_owned());
    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            // After a second the changelog has been flushed, and a rotation is complete.
            thread::sleep(Duration::from_millis(1200));
        }

        let free_space =
            free_bytes.saturating_sub(usable.as_ref().map_or(0, |(_, copy)| copy.bytes));
        let attempted = store.begin_backup().map_err(|e| e.to_string()).and_then(|partial| {
            let copied =
                attempt_download(connect()?.as_mut(), spec, &partial, free_space, progress)?;
            Ok(copied.map(|copy| (partial, copy)))
        });
        let outcome = match attempted {
            Ok(Ok((partial, copy))) => {
                let defects = copy.degraded.clone();
                if defects.is_empty()
                    || usable.as_ref().is_none_or(|(_, earlier)| {
                        copy.best.next_version >= earlier.best.next_version
                    })
                {
                    usable = Some((partial, copy));
                }
                Ok(defects)
            }
            Ok(Err(reason)) => Err(reason),
            Err(fatal) => {
                latest = Err(fatal);
                break;
            }
        };

        // A problem that recurs unchanged is not a race, so another attempt would not help.
        let settled = outcome.as_ref().is_ok_and(Vec::is_empty) || outcome == latest;
        latest = outcome;
        if settled {
            break;
        }
    }

    let Some((partial, mut copy)) = usable else { return Err(latest.err().unwrap_or_default()) };
    copy.degraded.extend(
        latest.err().map(|reason| format!("an attempt to get a better copy failed: {reason}")),
    );
    Ok((partial, copy))
}

/// Makes one attempt: scans the directory, pins and downloads the needed files, and validates the
/// copy. The inner error may disappear on a retry; the outer one cannot.
fn attempt_download(
    transport: &mut dyn Transport,
    spec: &DownloadSpec,
    partial: &PartialBackup,
    free_bytes: u64,
    progress: &mut DownloadProgressFn,
) -> Result<Result<CopiedMetadata, String>, String> {
    let remote_dir = scan_metadata_directory(transport, &spec.dir)?;
    let Some((_, best)) = metadata::best_restore_source(std::slice::from_ref(&remote_dir), spec.id)
    else {
        return Ok(Err(explain_missing_metadata(&remote_dir, spec)));
    };

    let pinned = select_needed_files(pin_files(transport, &spec.dir)?, &best);
    let total = pinned.iter().map(|p| p.size).sum();
    if total > free_bytes {
        return Err(format!(
            "{total} bytes are to be copied, but only {free_bytes} are free on the control node; \
             delete old backups manually: --keep-last deletes them only after a new backup"
        ));
    }

    let mut done = 0;
    let mut written = Vec::new();
    for file in &pinned {
        let mut copy = partial.create_file(&file.name).map_err(|e| e.to_string())?;
        let path = partial.path().join(&file.name);
        transfer::download_file(transport, &file.path, file.size, &mut |piece| {
            copy.write_all(piece).map_err(|e| format!("{}: {e}", path.display()))?;
            done += piece.len() as u64;
            progress(done, total)
        })
        .map_err(|e| e.to_string())?;
        written.push((copy, path));
    }

    // A full network share may report the error only on the descriptor that wrote, and SMB cannot
    // sync a read-only one.
    for (copy, path) in written {
        copy.sync_all().map_err(|e| format!("{}: {e}", path.display()))?;
    }

    validate_and_trim_copy(spec, partial.path())
        .map_err(|e| format!("{}: {e}", partial.path().display()))
}

/// Starts a process on the node that holds the metadata files and changelogs of `dir` open as long
/// as the connection lasts, and returns these files.
fn pin_files(transport: &mut dyn Transport, dir: &str) -> Result<Vec<PinnedFile>, String> {
    let script = format!("set -- {}\n{PIN_SCRIPT}", shell::shell_quote(dir));
    let line = transport
        .start_held_command(
            &CommandRequest::new(["bash", "-c", &script]).with_timeout(Duration::from_secs(60)),
        )
        .map_err(|e| e.to_string())?;
    parse_pinned_files(&line)
        .ok_or_else(|| format!("the files of {dir} cannot be held open: {line}"))
}

/// Parses the pinning process's line `PID FD:SIZE:NAME ...`. Returns `None` if it is malformed or
/// has an unsafe file name.
fn parse_pinned_files(line: &str) -> Option<Vec<PinnedFile>> {
    let mut fields = line.split(' ');
    let pid: u32 = fields.next()?.parse().ok()?;
    let file = |field: &str| {
        let mut parts = field.splitn(3, ':');
        let fd = parts.next()?.parse::<u32>().ok()?;
        let size = parts.next()?.parse().ok()?;
        let name = parts.next()?;
        let plain = archive::is_safe_file_name(name) && !name.starts_with('.');
        plain.then(|| PinnedFile {
            path: format!("/proc/{pid}/fd/{fd}"),
            size,
            name: name.to_owned(),
        })
    };
    fields.map(file).collect()
}

/// Selects the pinned files to download: the base metadata file and the changelogs that `best`
/// needs. One older changelog is included, because each gets the next number on the hour.
fn select_needed_files(pinned: Vec<PinnedFile>, best: &RestoreCandidate) -> Vec<PinnedFile> {
    let number = |name: &str| match MetadataFileKind::from_name(name) {
        MetadataFileKind::Changelog(n) => Some((0, n)),
        MetadataFileKind::MetaloggerChangelog(n) => Some((1, n)),
        MetadataFileKind::MetaloggerChangelogBack(n) => Some((2, n)),
        _ => None,
    };
    let oldest = |family: u8| {
        best.changelogs
            .iter()
            .filter_map(|name| number(name))
            .filter(|(f, _)| *f == family)
            .map(|(_, n)| n)
            .max()
    };

    let is_needed = |name: &str| match number(name) {
        Some((family, n)) => n <= oldest(family).map_or(0, |n| n.saturating_add(1)),
        None => name == best.base || MetadataFileKind::from_name(name) == MetadataFileKind::Back(0),
    };
    pinned.into_iter().filter(|p| is_needed(&p.name)).collect()
}

#[cfg(test)]
mod tests {
    //! Tests of downloading metadata from captured directories, including rotations during the
    //! copy.

    use std::fs;
    use std::path::PathBuf;

    use remote::local::LocalTransport;
    use remote::{CommandOutput, RemoteError, TunnelStream};
    use tempfile::TempDir;

    use std::path::Path;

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
            let from = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/fixtures/metadata-dirs")
                .join(capture);
            for entry in fs::read_dir(from).unwrap() {
                let entry = entry.unwrap();
                fs::write(there.path().join(entry.file_name()), fs::read(entry.path()).unwrap())
                    .unwrap();
            }
            let (here, store) = empty_store();
            Self { source_dir: there, store_dir: here, store }
        }

        fn source_file(&self, name: &str) -> PathBuf {
            self.source_dir.path().join(name)
        }

        fn edit_source_file(&self, name: &str, edit: impl Fn(String) -> String) {
            fs::write(
                self.source_file(name),
                edit(fs::read_to_string(self.source_file(name)).unwrap()),
            )
            .unwrap();
        }

        fn default_spec(&self) -> DownloadSpec {
            DownloadSpec {
                dir: self.source_dir.path().display().to_string(),
                id: Some(ID),
                min_version: Some(203),
            }
        }

        fn download(
            &self,
            spec: &DownloadSpec,
            progress: &mut DownloadProgressFn,
        ) -> Result<(PartialBackup, CopiedMetadata), String> {
            download_metadata(&mut connect_locally, spec, &self.store, 1 << 30, progress)
        }

        /// Downloads without interference, with `min_version` as the version to reach.
        fn download_up_to(&self, min_version: u64) -> (PartialBackup, CopiedMetadata) {
            self.download(
                &DownloadSpec { min_version: Some(min_version), ..self.default_spec() },
                &mut ignore_progress,
            )
            .unwrap()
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
        assert_eq!(
            (downloaded.best.next_version, downloaded.best.version, downloaded.degraded),
            (203, 125, vec![])
        );
        assert_eq!(sorted_file_names(partial.path()), ["changelog.0.mfs", "metadata.mfs.back"]);

        for name in sorted_file_names(partial.path()) {
            assert_eq!(
                fs::read(partial.path().join(&name)).unwrap(),
                fs::read(fixture.source_file(&name)).unwrap()
            );
        }
        assert_eq!(sorted_file_names(fixture.source_dir.path()).len(), 5, "nothing is added there");
    }

    #[test]
    fn new_cluster_and_metalogger_can_be_downloaded() {
        let fixture = DownloadFixture::from_capture("m1.crash1");
        let (partial, downloaded) = fixture.download_up_to(123);
        assert_eq!(
            (downloaded.best.next_version, sorted_file_names(partial.path()).len()),
            (123, 2)
        );

        let fixture = DownloadFixture::from_capture("ml2.crash2");
        let (partial, downloaded) = fixture.download_up_to(203);
        assert_eq!((downloaded.best.next_version, downloaded.degraded.len()), (203, 0));
        assert_eq!(
            sorted_file_names(partial.path()),
            ["changelog_ml.0.mfs", "metadata_ml.mfs.back"]
        );
        assert!(
            DownloadFixture::from_capture("ml1.crash2")
                .download(&fixture.default_spec(), &mut ignore_progress)
                .is_ok(),
            "the directory asked for counts"
        );

        let empty = DownloadFixture::from_capture("ml1.crash2");
        assert!(
            empty
                .download(&empty.default_spec(), &mut ignore_progress)
                .unwrap_err()
                .contains("no complete metadata")
        );
    }

    #[test]
    fn incomplete_line_is_cut_off_only_in_the_copy() {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        fixture.edit_source_file("changelog.0.mfs", |text| {
            text + &changelog_lines(203..=204) + "205: 17953"
        });

        let (partial, downloaded) = fixture.download_up_to(204);
        assert_eq!(
            (downloaded.best.next_version, downloaded.degraded, downloaded.best.torn),
            (205, vec![], vec![])
        );
        assert!(
            fs::read_to_string(partial.path().join("changelog.0.mfs"))
                .unwrap()
                .ends_with("ACCESS(204)\n")
        );
        assert!(
            fs::read_to_string(fixture.source_file("changelog.0.mfs"))
                .unwrap()
                .ends_with("205: 17953")
        );
    }

    #[test]
    fn hourly_rotation_during_the_copy_does_not_mix_files() {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        let before = fs::read(fixture.source_file("metadata.mfs.back")).unwrap();
        let mut rotated = false;
        let (partial, downloaded) = fixture
            .download(&fixture.default_spec(), &mut |_, _| {
                if !std::mem::replace(&mut rotated, true) {
                    fs::rename(
                        fixture.source_file("changelog.0.mfs"),
                        fixture.source_file("changelog.1.mfs"),
                    )
                    .unwrap();
                    fs::write(fixture.source_file("changelog.0.mfs"), changelog_lines(203..=300))
                        .unwrap();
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
        fn stream(
            &mut self,
            request: &CommandRequest,
            take: remote::OutputSink,
        ) -> Result<remote::StreamOutcome, RemoteError> {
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
        fn open_tcp<'a>(
            &'a mut self,
            host: &str,
            port: u16,
            deadline: Duration,
        ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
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
                        let _ = fs::rename(
                            dir.join(format!("changelog.{number}.mfs")),
                            dir.join(format!("changelog.{}.mfs", number + 1)),
                        );
                    }
                    let from = 203 + 50 * n;
                    fs::write(dir.join("changelog.0.mfs"), changelog_lines(from..=from + 49))
                        .unwrap();
                }
            };

            let mut hook: Option<Box<dyn FnOnce() + Send>> = Some(Box::new(rotate));
            let mut connections = 0;
            let mut connect = || {
                connections += 1;
                Ok(Box::new(HookedTransport(LocalTransport::new("n"), hook.take()))
                    as Box<dyn Transport>)
            };
            let (_, downloaded) = download_metadata(
                &mut connect,
                &fixture.default_spec(),
                &fixture.store,
                1 << 30,
                &mut ignore_progress,
            )
            .unwrap();

            assert_eq!(
                (downloaded.best.next_version, downloaded.degraded),
                (203 + 50 * rotations, vec![]),
                "{rotations}"
            );
            assert_eq!(
                connections, rotations,
                "the next number is copied too, the one after it needs another look"
            );
        }
    }

    #[test]
    fn degraded_copy_is_kept_with_its_reasons() {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        assert_eq!(
            fixture.download_up_to(210).1.degraded,
            ["it reaches version 203, 7 behind the master's 210"]
        );
        fixture.edit_source_file("changelog.0.mfs", |text| {
            text.lines().filter(|l| !l.starts_with("150: ")).map(|l| format!("{l}\n")).collect()
        });
        let (_, hole) = fixture.download_up_to(203);
        assert_eq!((hole.best.next_version, hole.degraded.len()), (150, 2));
        assert!(hole.degraded[0].contains("changes 150-150 are missing"), "{:?}", hole.degraded);

        let fixture = DownloadFixture::from_capture("ml2.crash2");
        fs::copy(
            fixture.source_file("changelog_ml.0.mfs"),
            fixture.source_file("changelog_ml_back.0.mfs"),
        )
        .unwrap();
        fixture.edit_source_file("changelog_ml_back.0.mfs", |text| {
            text.replacen("CREATE(", "CREATF(", 1)
        });
        assert!(
            fixture.download_up_to(203).1.degraded[0].contains("disagree about changes 125-202")
        );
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
            (
                |fixture| {
                    fs::write(fixture.source_file("changelog.0.mfs"), changelog_lines(125..=130))
                        .map_err(|e| e.to_string())
                },
                1,
            ),
        ];

        for (fault, defects) in faults {
            let fixture = DownloadFixture::from_capture("m1.crash2");
            let changelog = fs::read(fixture.source_file("changelog.0.mfs")).unwrap();
            let mut is_retry = false;
            let mut connect = || {
                if std::mem::replace(&mut is_retry, true) {
                    fault(&fixture).and_then(|()| connect_locally())
                } else {
                    connect_locally()
                }
            };

            let spec = DownloadSpec { min_version: Some(210), ..fixture.default_spec() };
            let (partial, copy) = download_metadata(
                &mut connect,
                &spec,
                &fixture.store,
                1 << 30,
                &mut ignore_progress,
            )
            .unwrap();

            assert_eq!(
                (copy.best.next_version, copy.degraded.len()),
                (203, defects),
                "{:?}",
                copy.degraded
            );
            assert_eq!(fs::read(partial.path().join("changelog.0.mfs")).unwrap(), changelog);
            assert_eq!(
                sorted_file_names(fixture.store_dir.path()).len(),
                2,
                "only the lock and this copy are left"
            );
        }
    }

    #[test]
    fn foreign_metadata_lack_of_space_and_aborts_leave_nothing() {
        let fixture = DownloadFixture::from_capture("m1.crash2");
        let refused = |connect: &mut ConnectFn, spec, room| {
            download_metadata(connect, &spec, &fixture.store, room, &mut ignore_progress)
                .unwrap_err()
        };
        assert!(
            refused(
                &mut connect_locally,
                DownloadSpec { id: Some(7), ..fixture.default_spec() },
                1 << 30
            )
            .contains("another file system (id 6b02c020d883eb1c)")
        );
        assert!(
            refused(
                &mut connect_locally,
                DownloadSpec { dir: "/no/such".into(), ..fixture.default_spec() },
                1 << 30
            )
            .contains("there is no such directory")
        );
        assert!(
            refused(&mut connect_locally, fixture.default_spec(), 1000)
                .contains("only 1000 are free on the control node")
        );
        assert_eq!(
            refused(&mut || Err("unreachable".to_owned()), fixture.default_spec(), 1 << 30),
            "unreachable"
        );
        assert_eq!(
            fixture.download(&fixture.default_spec(), &mut |_, _| Err("cut".into())).unwrap_err(),
            "cut"
        );
        assert_eq!(sorted_file_names(fixture.store_dir.path()), [".mfsctl-backup.lock"]);
    }

    #[test]
    fn malformed_output_of_the_pinning_process_is_rejected() {
        assert_eq!(
            parse_pinned_files("7 10:5:metadata.mfs"),
            Some(vec![PinnedFile {
                path: "/proc/7/fd/10".into(),
                size: 5,
                name: "metadata.mfs".into()
            }])
        );

        for wrong in [
            "",
            "x 1:2:metadata.mfs",
            "7 1:2:../x",
            "7 1:2:.hidden",
            "7 1:x:metadata.mfs",
            "7 1:2",
            "7 1;2:3:x",
        ] {
            assert_eq!(parse_pinned_files(wrong), None, "{wrong}");
        }
    }
}
