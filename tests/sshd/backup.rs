//! Tests the download of a metadata directory over a real SSH connection, and over one that dies in
//! the middle.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use ::backup::DownloadSpec;
use mfsctl::archive::BackupStore;
use mfsctl::workflow::backup::download::download_metadata;
use remote::{CommandRequest, Connector};

use crate::sshd::server::{SshdSandbox, run_with_timeout};

#[test]
fn a_large_directory_is_downloaded_intact_and_a_lost_connection_leaves_nothing() {
    run_with_timeout(180, || {
        let server = SshdSandbox::start_default();
        let remote_dir = tempfile::tempdir().unwrap();
        let store_dir = tempfile::tempdir().unwrap();
        let fixture =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs/m1.crash2");
        fs::copy(fixture.join("metadata.mfs.back"), remote_dir.path().join("metadata.mfs.back"))
            .unwrap();
        let log: String = (100..300_000)
            .map(|id| format!("{id}: 1795342930|WRITE({id},0,1,{},0):{id}\n", id * 7))
            .collect();
        fs::write(remote_dir.path().join("changelog.0.mfs"), &log).unwrap();
        let request = DownloadSpec {
            dir: remote_dir.path().display().to_string(),
            id: None,
            min_version: Some(300_000),
        };
        let store = BackupStore::open(store_dir.path()).unwrap();
        let connector = server.connector();
        let target = server.target();
        let mut connect = || connector.connect(&target).map_err(|e| e.to_string());

        let mut pieces = 0;
        let download = download_metadata(&mut connect, &request, &store, 1 << 30, &mut |_, _| {
            pieces += 1;
            Ok(())
        });
        let (partial, download) = download.unwrap();
        assert_eq!(
            (download.best.next_version, pieces),
            (300_000, 1 + log.len().div_ceil(8 << 20))
        );
        assert!(fs::read(partial.path().join("changelog.0.mfs")).unwrap() == log.as_bytes());
        drop(partial);

        // A second session kills the session of the download at its first piece.
        let mut other = server.connect();
        // The brackets keep the pattern from matching grep's own command line.
        let holders = "grep -ls 'metadata_ml[.]mfs[.]back changelog' /proc/[0-9]*/cmdline";
        let died = download_metadata(&mut connect, &request, &store, 1 << 30, &mut |_, _| {
            let matches = other.run(&CommandRequest::script(holders)).unwrap().stdout_text();
            let pid = matches
                .lines()
                .find_map(|l| l.strip_prefix("/proc/")?.strip_suffix("/cmdline"))
                .expect("files are held open")
                .to_owned();
            // Walks up the process tree to the session's sshd, which its command line identifies.
            let kill = format!(
                "at={pid}; until tr '\\0' ' ' </proc/$at/cmdline | grep -q '^sshd: '; do at=$(awk \
                 '{{print $4}}' /proc/$at/stat); done; kill -KILL $at"
            );
            assert!(other.run(&CommandRequest::script(&kill)).unwrap().success());
            Ok(())
        });
        assert!(died.is_err(), "{died:?}");
        assert_eq!(fs::read_dir(store_dir.path()).unwrap().count(), 1, "the lock is all there is");
        for _ in 0..300 {
            if other.run(&CommandRequest::script(holders)).unwrap().stdout_text().is_empty() {
                return;
            }
            thread::sleep(Duration::from_millis(100));
        }
        panic!("files are still held open");
    });
}
