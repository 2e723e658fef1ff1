//! Tests the commands on files. One command restores a directory that was deleted by mistake, even
//! if the client that it uses dies meanwhile. A change of labels must not silently cost copies.

use std::thread;
use std::time::Duration;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::harness::cluster::ClusterOptions;
use crate::monitoring::remedies::apply_remedy;

/// Prints one checksum over all files. Several are read at once, because each small file waits for
/// the network.
const CHECKSUM_PROJECT: &str = "cd /mnt/mfs/project && find . -type f -print0 | xargs -0 -n 100 -P \
                                8 stdbuf -oL sha256sum | LC_ALL=C sort | sha256sum";

/// Deletes the directory. It uses `-f` because a client that lost its connection retries and then
/// finds the file already gone.
const REMOVE_PROJECT: &str = "rm -rf /mnt/mfs/project && ! test -e /mnt/mfs/project";

/// Ten thousand files take minutes on a busy host.
const TIMEOUT_SECS: u64 = 900;

pub const SCENARIOS: &[LabScenario] = &[
    ("the_cluster_comes_up", |w| {
        let lab_args: &[&str] = if w.variant == "trixie" { &["--suite", "trixie"] } else { &[] };
        w.start_cluster_with(&ClusterOptions { lab_args, ..ClusterOptions::default() });
        // Snapshots are used because creating a small file takes a tenth of a second on a busy
        // host.
        let make = "mkdir -p /mnt/mfs/project/1 && cd /mnt/mfs/project && for f in $(seq 100); do \
                    echo $f >1/$f; done && for d in $(seq 2 100); do mfsmakesnapshot 1 $d || exit; \
                    done";
        run_on_client(w, make);
    }),
    ("ten_thousand_files_are_restored_with_matching_checksums", |w| {
        let before = run_on_client(w, CHECKSUM_PROJECT);
        run_on_client(w, REMOVE_PROJECT);
        w.mfsctl(&["trash", "restore", "/project"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["10,000 files", "101 directories created"]);
        assert_eq!(run_on_client(w, CHECKSUM_PROJECT), before);
    }),
    ("a_client_that_dies_in_the_middle_leaves_nothing_behind", |w| {
        let before = run_on_client(w, CHECKSUM_PROJECT);
        run_on_client(w, REMOVE_PROJECT);
        let mut command = w.spawn_mfsctl(&w.inventory_arg(), &["trash", "restore", "/project"]);
        thread::sleep(Duration::from_millis(400));
        w.lab().cut_power("cl").unwrap();
        command.wait().unwrap();

        // Another node restores the rest.
        let rest = w.mfsctl(&["trash", "restore", "/project"], TIMEOUT_SECS);
        assert!(
            rest.stderr.contains("restored")
                || rest.stderr.contains("nothing in the trash matches"),
            "{}",
            rest.stderr
        );

        w.lab().boot("cl").unwrap();
        w.lab().wait_for_ssh("cl", Duration::from_secs(120)).unwrap();
        w.wait_until(
            "cl",
            "mount /mnt/mfs 2>/dev/null; grep -q ' /mnt/mfs fuse' /proc/mounts",
            120,
        );
        assert_eq!(run_on_client(w, CHECKSUM_PROJECT), before);

        for node in ["m1", "m2", "cs", "cl"] {
            w.sh(node, "! grep mfsctl /proc/mounts; test ! -e /run/mfsctl-admin");
        }
    }),
    ("label_changes_that_would_lose_copies_are_refused", |w| {
        const LABEL: &str = "HDD_LEAVE_SPACE_DEFAULT: 128MiB, LABELS: S";

        let accept = ["--accept", "storage-classes"];
        w.sh("cl", "mkdir -p /mnt/mfs/fast && echo 1 >/mnt/mfs/fast/file && sync");
        w.mfsctl(&["class", "create", "fast", "SSD"], 120).assert_exit(3).assert_output(&[
            "SSD is one replica",
            "all of the labels S and D",
            "`2S`",
        ]);
        w.mfsctl(&["class", "create", "fast", "S"], 120)
            .assert_exit(3)
            .assert_output(&["missing: S", "--accept storage-classes"]);
        w.mfsctl(&[&["class", "create", "fast", "S"], &accept[..]].concat(), 120).assert_exit(0);

        let set = ["class", "set", "fast", "/fast", "--recursive", "--yes"];
        w.mfsctl(&set, 120).assert_exit(3).assert_output(&[
            "0 instead of 1 replica on chunkservers with its labels, missing: S (1 file)",
        ]);
        w.mfsctl(&[&set[..], &accept].concat(), 120).assert_exit(0);
        w.edit_inventory("HDD_LEAVE_SPACE_DEFAULT: 128MiB", LABEL);
        apply_remedy(w, "class-unfulfilled");
        w.sh("cs", "grep -q '^LABELS = S' /etc/mfs/mfschunkserver.cfg");
        w.mfsctl(&set, 120).assert_exit(0);
        w.edit_inventory(LABEL, "HDD_LEAVE_SPACE_DEFAULT: 128MiB");
        w.mfsctl(&["provision", "--yes"], 300)
            .assert_exit(3)
            .assert_output(&["fast: 0 instead of 1 replica", "(1 file)"]);
        w.sh("cs", "grep -q '^LABELS = S' /etc/mfs/mfschunkserver.cfg");
        w.mfsctl(&["provision", "--yes", "--accept", "storage-classes"], 600).assert_exit(0);
        w.sh("cs", "! grep -q '^LABELS' /etc/mfs/mfschunkserver.cfg");
    }),
];

/// Runs a shell command on the client with a long timeout, asserts that it succeeds and returns its
/// output.
fn run_on_client(w: &LabWorld, line: &str) -> String {
    let (code, text) = w.try_sh("cl", line, TIMEOUT_SECS);
    assert!(code == 0, "{line}: exit {code}: {text}");
    text
}
