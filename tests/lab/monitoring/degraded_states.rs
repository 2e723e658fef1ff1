//! Tests that `doctor`, `status` and `status --check` report each degraded state of the cluster by
//! its id, and only while it lasts.

use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{
    active_master, assert_all_commands_report, finding_ids, standby_master, wait_for_finding,
    wait_until_only_findings,
};
use crate::monitoring::remedies::{DRBD_CONNECTED_AND_IN_SYNC, apply_remedy, during_slow_resync};

/// The findings that this small cluster always has, because it has only two witnesses.
const PERMANENT_FINDINGS: &[&str] = &["witnesses-few", "security-fixes-missing", "chunks-counting"];

pub const SCENARIOS: &[LabScenario] = &[
    ("healthy_cluster_has_only_permanent_findings", |w| {
        // No receiver accepts alerts here, which would become a finding after ten minutes.
        w.remove_from_inventory("notify:", "chunkservers:");
        w.start_cluster();
        w.wait_until("m1", DRBD_CONNECTED_AND_IN_SYNC, 180);
        w.sh(
            "cl",
            "for i in $(seq 20); do head -c 100000 /dev/urandom >/mnt/mfs/$i; done; sync; cd \
             /mnt/mfs && sha256sum [0-9]* >/root/sums",
        );
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        w.mfsctl(&["status", "--check"], 120).assert_output(&["MFS"]);
        w.mfsctl(&["status"], 120).assert_exit(0).assert_output(&["seeing: healthy"]);
    }),
    ("a_chunkserver_runs_without_durable_writes", |w| {
        let restart_without_library = "sed -i /chunk-commit/d \
            /etc/systemd/system/moosefs-chunkserver.service.d/mfsctl.conf && systemctl \
            daemon-reload && systemctl restart moosefs-chunkserver";
        assert_eq!(w.try_sh("cs1", restart_without_library, 120).0, 0);

        apply_remedy(w, "sync-writes-off");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("the_standby_resynchronises", |w| {
        during_slow_resync(w, |_| {
            assert_all_commands_report(w, &["drbd-syncing"], 1);
            let text = w.mfsctl(&["status"], 120).assert_exit(1);
            assert!(
                text.stdout.lines().any(|l| l.contains('%') && l.to_lowercase().contains("sync")),
                "no progress: {}",
                text.stdout
            );
        });
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("the_standby_is_off", |w| {
        let standby = standby_master(w);
        w.lab().cut_power(&standby).unwrap();
        wait_for_finding(w, "drbd-waiting", 60);
        assert_all_commands_report(w, &["drbd-waiting", "master-unreachable"], 2);
        assert_status_completes_within(w, 60);
        w.lab().boot(&standby).unwrap();
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
    ("the_active_is_off_and_the_other_serves", |w| {
        let gone = active_master(w);
        let other = standby_master(w);
        w.lab().cut_power(&gone).unwrap();
        w.wait_until(&other, "mfs-ha status | grep -qx listening=yes", 120);
        assert_all_commands_report(w, &["master-unreachable"], 2);
        let told = finding_ids(w, "status");
        assert!(
            !told.contains("master-silent") && !told.contains("vip-nowhere"),
            "the other one serves: {told:?}"
        );
        w.lab().boot(&gone).unwrap();
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        assert_eq!(active_master(w), other);
    }),
    ("one_chunkserver_is_down_then_both", |w| {
        w.lab().cut_power("cs1").unwrap();
        wait_for_finding(w, "chunks-endangered", 60);
        assert_all_commands_report(w, &["chunkserver-away", "chunks-endangered"], 2);
        w.lab().cut_power("cs2").unwrap();
        wait_for_finding(w, "chunks-missing", 60);
        assert_all_commands_report(w, &["chunkserver-away", "chunks-missing"], 2);
        for node in ["cs1", "cs2"] {
            w.lab().boot(node).unwrap();
        }
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        w.drop_page_cache("cl");
        w.sh("cl", "cd /mnt/mfs && sha256sum -c --quiet /root/sums");
    }),
];

/// Asserts that `status` finishes within `seconds`, so that a node that is off does not delay the
/// report on the others.
#[track_caller]
fn assert_status_completes_within(w: &LabWorld, seconds: u64) {
    let begin = Instant::now();
    w.mfsctl(&["status", "-v"], 120).assert_exit(1).assert_output(&["\nChunkservers\n"]);
    assert!(begin.elapsed() < Duration::from_secs(seconds), "{:?}", begin.elapsed());
}
