//! Tests that damage is noticed: by MooseFS after a power cut, and by the judge with
//! `sync_writes: no`. See [`SCENARIOS`].

use std::thread;
use std::time::Duration;

use super::fault::{Moment, PowerCut, Scope};
use super::judge::{ProblemKind, Reading, parse_readings, read_replicas};
use super::placement::{Chunk, locate_chunks, wait_until_victim_serves};
use super::writers::{IDLE, Writers, create_old_files};
use super::{CLIENT, DISK, PINNED_CLASS, TIMEOUT_SECS, VICTIM, cut_power_and_judge};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::remedies::apply_remedy;

pub const SCENARIOS: &[LabScenario] = &[
    ("repair_dismisses_a_disk_error_only_without_an_io_error", |w| {
        let path = "/mnt/mfs/torn";
        w.sh(CLIENT, &format!(": >{path} && mfssetsclass {PINNED_CLASS} {path}"));
        w.sh(CLIENT, &format!("seq 1000 | dd of={path} conv=fsync status=none"));
        let chunk = locate_chunks(w, path).remove(path).unwrap();
        for node in &chunk.nodes {
            corrupt_replica(w, node, &chunk);
            w.sh(node, "echo 'I/O error, dev vdb, sector 8' >/dev/kmsg");
        }
        let reading = read_through_new_mount(w, path, "mfsioretries=5");
        assert!(reading.state.contains("os error"), "{}", reading.state);
        thread::sleep(Duration::from_secs(5));

        let messages = repair_all(w);
        assert!(
            messages.contains("disk errors remain") && messages.contains("dev vdb"),
            "{messages}"
        );

        for node in &chunk.nodes {
            w.sh(node, "dmesg --clear");
        }
        apply_remedy(w, "disk-error");
        assert!(!repair_all(w).contains("disk errors"));
        w.wait_until_healthy(TIMEOUT_SECS);
    }),
    // The chunk is only seconds old, so a repair of all recent chunks would hide its corruption.
    ("corruption_of_an_idle_chunk_is_detected_after_a_power_cut", |w| {
        let mut ledger = create_old_files(w);
        let root = ledger.root.clone();
        let (path, chunk) = locate_chunks(w, &format!("{root}/{IDLE}")).pop_first().unwrap();
        corrupt_replica(w, VICTIM, &chunk);

        let cut = PowerCut { scope: Scope::Chunkserver, moment: Moment::Replication };
        let trap = cut.prepare(w, &ledger);
        Writers::run(w, &mut ledger, |writers| {
            writers.wait_for_progress();
            trap.cut_power(writers);
            writers.finish();
        });
        cut.restore_power(w);
        wait_until_victim_serves(w, &root);
        assert_eq!(read_replicas(w, VICTIM)[&chunk.name].state, "a wrong checksum");

        let reading = read_through_new_mount(w, &path, "mfspreflabels=B");
        assert_eq!(reading.contents.find_mismatch(&[&ledger.files[&path].contents]), None);
        let is_logged = format!("journalctl -b -t mfschunkserver | grep '{}.*crc'", chunk.name);
        w.wait_until(VICTIM, &is_logged, 60);
    }),
    ("without_sync_writes_a_power_cut_of_a_chunkserver_loses_data", |w| {
        // The restart clears the disk error of the previous scenario.
        w.sh(VICTIM, "systemctl restart moosefs-chunkserver");
        w.wait_until_healthy(TIMEOUT_SECS);
        w.edit_inventory("chunkservers:\n", "chunkservers:\n  sync_writes: no\n");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);

        assert_judge_reports_loss(w, Scope::Chunkserver);
    }),
    ("without_sync_writes_a_power_cut_of_all_machines_loses_data", |w| {
        assert_judge_reports_loss(w, Scope::Site);
    }),
];

/// Asserts that the judge reports a loss within five cuts, as many as the other groups survive.
/// mfschunkserver flushes a chunk half a second after its last write, so one cut may lose nothing.
fn assert_judge_reports_loss(w: &LabWorld, scope: Scope) {
    let has_lost_data = (0..5).any(|_| {
        let mut ledger = create_old_files(w);
        let cut = PowerCut { scope, moment: Moment::Truncation };
        let problems = cut_power_and_judge(w, &mut ledger, cut);

        for problem in &problems {
            println!("  {problem}");
        }
        // Its damage would keep the cluster unhealthy after the next cut.
        let root = &ledger.root;
        w.wait_until(CLIENT, &format!("mfssettrashtime -r 0 {root} && rm -r {root}"), TIMEOUT_SECS);

        problems.iter().any(|problem| problem.kind == ProblemKind::Loss)
    });
    assert!(has_lost_data, "the judge has reported no loss");
}

/// Overwrites a few bytes in the first block of a replica.
fn corrupt_replica(w: &LabWorld, node: &str, chunk: &Chunk) {
    // Until the chunkserver closes the chunk, it answers from its cache.
    let replica = format!("$(echo {DISK}/??/chunk_{}.mfs)", chunk.name);
    let is_closed = format!("! ls -l /proc/$(pgrep -x mfschunkserver)/fd | grep {replica}");
    w.wait_until(node, &format!("{is_closed} && sleep 15"), TIMEOUT_SECS);

    let overwrite = format!("dd of={replica} bs=1 seek=10000 conv=notrunc,fsync status=none");
    w.sh(node, &format!("echo torn | {overwrite}"));
}

/// Reads a file through a temporary mount with this option.
fn read_through_new_mount(w: &LabWorld, path: &str, option: &str) -> Reading {
    let path = path.replace("/mnt/mfs", "$mount");
    let read = format!(
        "mount=$(mktemp -d) && mfsmount $mount -H mfsmaster -o {option} >/dev/null 2>&1 && echo \
         {path} | recorder describe-files && umount $mount"
    );

    let (code, output) = w.try_sh(CLIENT, &read, TIMEOUT_SECS);
    assert_eq!(code, 0, "{output}");
    parse_readings(&output).pop_first().unwrap().1
}

/// Returns the messages of `file repair --all`.
fn repair_all(w: &LabWorld) -> String {
    w.mfsctl(&["file", "repair", "--all", "--yes"], TIMEOUT_SECS).assert_exit(0).stderr
}
