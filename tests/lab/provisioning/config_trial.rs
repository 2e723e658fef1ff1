//! Tests the trial start that checks mfsmaster's configuration. The main case is an export for a
//! user who exists on only one master, which mfsmaster would drop after the next move of the
//! service.

use crate::LabScenario;
use crate::monitoring::doctor::{
    PERMANENT_FINDINGS, active_master, standby_master, wait_for_finding, wait_until_only_findings,
};
use crate::monitoring::remedies::apply_remedy;

const CREATE_USER: &str = "groupadd -g 1234 shop && useradd -M -u 1234 -g 1234 shop";
/// Prints the duration and the peak memory of a trial start.
const MEASURE_TRIAL: &str = r#"(while sleep 0.1; do cat /proc/[0-9]*/status; done) >/tmp/seen 2>/dev/null & watch=$!
    bash -c 'TIMEFORMAT="%R s"; time mfs-ha trial' 2>&1; kill $watch
    grep -A30 mfs-trial /tmp/seen | grep VmHWM | sort -k2n | tail -n 1; rm /tmp/seen"#;

pub const SCENARIOS: &[LabScenario] = &[
    ("mfsmaster_accepts_a_valid_configuration", |w| {
        w.boot_lab();
        w.edit_inventory(
            "nodes:\n",
            "exports:\n  - {network: 172.16.1.0/24, path: /, options: [rw, alldirs, admin, \
             maproot=0]}\n  - {network: 172.16.1.99, path: /, options: [rw, mapall=shop]}\n\
             nodes:\n",
        );
        w.sh("m1", CREATE_USER);

        // The missing user must be reported now, and not only after the service has moved.
        w.mfsctl(&["provision", "--yes"], 900)
            .assert_output(&["m2", "can't find user named 'shop'"]);
        w.sh("m2", CREATE_USER);
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.wait_until("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        for node in ["m1", "m2"] {
            // Print the cost of a trial next to the serving mfsmaster.
            println!("  {node}: {}", w.sh(node, MEASURE_TRIAL).replace('\n', " "));
        }
    }),
    ("user_missing_on_one_master_blocks_the_switchover", |w| {
        let node = standby_master(w);
        w.sh(&node, "userdel shop");
        wait_for_finding(w, "configuration-refused", 60);
        let refused = w.mfsctl(&["failover", "--yes"], 240).assert_exit(3);
        refused.assert_output(&[
            "configuration-tried",
            &node,
            "can't find user named 'shop'",
            "--accept configuration-tried",
        ]);
        w.sh(&node, "! mfs-ha prove | grep -v '^settings '");
        apply_remedy(w, "configuration-refused");
        w.sh(&node, "id shop | grep -q uid=1234");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        assert_eq!(active_master(w), node);
    }),
    ("setting_that_prevents_a_start_is_refused", |w| {
        let node = active_master(w);
        w.sh(&node, "echo 'MATOCL_LISTEN_HOST = 172.16.1.47,172.16.1.48' >>/etc/mfs/mfsmaster.cfg");
        w.sh(&node, "! mfs-ha reload-master && ! mfs-ha restart-master && mfs-ha wait-serving 5");
        apply_remedy(w, "configuration-refused");
        wait_until_only_findings(w, PERMANENT_FINDINGS);
    }),
];
