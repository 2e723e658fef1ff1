//! Tests a backup from its creation to its verification on this machine, with real files, the real
//! node program and a stub of mfsmaster. The lab group `backup` restores a backup with the real
//! mfsmaster.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ::backup::DownloadSpec;
use mfsctl::archive::{BackupManifest, BackupSourceRole, BackupStore, verify_checksums};
use mfsctl::command::backup_meta::verify::restore_in_scratch_directory;
use mfsctl::error::{Error, ErrorKind};
use mfsctl::workflow::backup::download::download_metadata;
use remote::local::LocalTransport;
use remote::{CommandOutput, CommandRequest, RemoteError, Transport, TunnelStream};
use tempfile::TempDir;

/// Returns the fixture with the metadata directory of a crashed master.
fn crashed_master_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs/m1.crash2")
}

/// Backs up the fixture of the crashed master into `store`, and returns the backup's path and
/// manifest.
fn create_backup(store: &BackupStore) -> (PathBuf, BackupManifest) {
    let mut connect = || Ok(Box::new(LocalTransport::new("n")) as Box<dyn Transport>);
    let request = DownloadSpec {
        dir: crashed_master_dir().display().to_string(),
        id: None,
        min_version: Some(203),
    };
    let (partial, download) =
        download_metadata(&mut connect, &request, store, 1 << 30, &mut |_, _| Ok(())).unwrap();
    let manifest = BackupManifest {
        format: 1,
        scheduled: false,
        pinned: false,
        cluster: "prod".into(),
        node: "n".into(),
        role: BackupSourceRole::Master,
        path: request.dir,
        id: download.best.id.map(|id| format!("{id:016x}")),
        version: download.best.next_version,
        base: download.best.base,
        base_version: download.best.version,
        last_change: None,
        master_version: Some(203),
        moosefs: None,
        degraded: download.degraded,
        time: "t".into(),
        mfsctl: "0".into(),
    };
    (store.finish_backup(partial, &manifest).unwrap(), manifest)
}

/// A local transport whose commands find a stub of mfsmaster first in their `PATH`. It records the
/// scratch directory of a verification.
struct StubbedPathTransport {
    inner: LocalTransport,
    path: String,
    scratch: Option<String>,
}

impl StubbedPathTransport {
    fn with_stubs(stub_dir: &Path) -> Self {
        let path = format!("{}:{}", stub_dir.display(), std::env::var("PATH").unwrap());
        Self { inner: LocalTransport::new("n"), path, scratch: None }
    }
}

impl Transport for StubbedPathTransport {
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        let argv = ["env".to_owned(), format!("PATH={}", self.path)]
            .into_iter()
            .chain(request.argv.clone())
            .collect();
        self.inner.run(&CommandRequest { argv, ..request.clone() })
    }
    fn stream(
        &mut self,
        request: &CommandRequest,
        take: remote::OutputSink,
    ) -> Result<remote::StreamOutcome, RemoteError> {
        self.inner.stream(request, take)
    }
    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        let line = self.inner.start_held_command(request)?;
        self.scratch = line.split(' ').next().map(str::to_owned);
        Ok(line)
    }
    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.inner.send_line(line)
    }
    fn open_tcp<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        deadline: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        self.inner.open_tcp(host, port, deadline)
    }
}

/// Creates a directory with a stub of mfsmaster, which checks the arguments of `mfsmaster restore`
/// and then runs the shell code `body`.
fn create_mfsmaster_stub(body: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("mfsmaster");
    let text = format!(
        "#!/bin/sh\n[ \"$1\" != -v ] || {{ echo 'version: 3.0.117-1'; exit 0; }}\n\
         [ \"$1 $2 $4\" = '-n -c restore' ] || exit 9\n\
         data=$(sed -n 's/^DATA_PATH = //p' \"$3\")\n\
         [ -f \"$data/metadata.mfs.back\" ] || exit 1\n{body}\n"
    );
    fs::write(&program, text).unwrap();
    test_executable::make_executable(&program);
    dir
}

/// The stub body that acts like `mfsmaster restore` on the fixture: it writes the metadata with the
/// version after the last change.
const SUCCESSFUL_RESTORE: &str = r#"n=$(tail -n 1 "$data/changelog.0.mfs"); n=$((${n%%:*} + 1))
{ head -c 15 "$data/metadata.mfs.back"; printf "\\$(printf %o "$n")"; tail -c +17 "$data/metadata.mfs.back"; } >"$data/metadata.mfs""#;

/// Verifies the backup at `path` by a trial restore, and asserts that the scratch directory is gone
/// afterwards. Returns the version of mfsmaster.
fn verify_backup(
    node: &mut StubbedPathTransport,
    path: &Path,
    manifest: &BackupManifest,
) -> Result<String, Error> {
    let result = restore_in_scratch_directory(node, path, manifest, 3.0, &mut |_, _| Ok(()));
    let scratch = node.scratch.clone().expect("a scratch directory");
    assert!(scratch.starts_with("/var/tmp/mfsctl-verify-"), "{scratch}");
    assert!(!Path::new(&scratch).exists(), "nothing is left of it");
    result
}

#[test]
fn a_backup_restores_to_the_version_in_its_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let (path, manifest) = create_backup(&BackupStore::open(dir.path()).unwrap());
    verify_checksums(&path).unwrap();
    let program = create_mfsmaster_stub(SUCCESSFUL_RESTORE);
    assert_eq!(
        verify_backup(&mut StubbedPathTransport::with_stubs(program.path()), &path, &manifest)
            .unwrap(),
        "3.0.117-1"
    );
    verify_checksums(&path).expect("the backup is unchanged");

    let later = BackupManifest { version: 204, ..manifest.clone() };
    for (body, manifest, expected_error) in [
        (SUCCESSFUL_RESTORE, &later, "it restores to version 203, its manifest says 204"),
        (
            "echo 'hole in change files' >&2; exit 1",
            &manifest,
            "ended with 1: hole in change files",
        ),
        ("kill -ABRT $$", &manifest, "ended with 134"),
        (":", &manifest, "wrote no metadata"),
    ] {
        let failure = verify_backup(
            &mut StubbedPathTransport::with_stubs(create_mfsmaster_stub(body).path()),
            &path,
            manifest,
        )
        .unwrap_err();
        assert!(
            failure.kind == ErrorKind::Refused && failure.message().contains(expected_error),
            "{failure}"
        );
    }
}

#[test]
fn a_lost_connection_leaves_no_scratch_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (path, manifest) = create_backup(&BackupStore::open(dir.path()).unwrap());
    let mut node =
        StubbedPathTransport::with_stubs(create_mfsmaster_stub(SUCCESSFUL_RESTORE).path());
    let stopped = restore_in_scratch_directory(&mut node, &path, &manifest, 3.0, &mut |_, _| {
        Err("stop".into())
    })
    .unwrap_err();
    assert_eq!((stopped.kind, stopped.message().as_str()), (ErrorKind::Failed, "stop"));

    let scratch = node.scratch.clone().unwrap();
    assert!(Path::new(&scratch).is_dir());
    drop(node);
    for _ in 0..600 {
        if !Path::new(&scratch).exists() {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("{scratch} is still there");
}
