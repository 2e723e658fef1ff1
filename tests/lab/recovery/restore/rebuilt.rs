//! Tests the manual procedure for the loss of both master machines, in a cluster
//! whose witnesses remember the old ones.

use std::thread;
use std::time::Duration;

use super::lost_disk::replace_machine;
use super::{
    active_master, create_backup, restore_chosen_source, verify_files, wait_until_in_sync,
    write_files,
};
use crate::LabScenario;

const MASTERS: [&str; 2] = ["m1", "m2"];
/// A witness that is off while the masters are rebuilt.
const LATE_WITNESS: &str = "c1";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_whose_witnesses_have_changed", |w| {
        w.edit_inventory("witnesses: [c1, cs, cl]", "witnesses: [cs]");
        w.start_cluster();
        wait_until_in_sync(w, 300);
        w.edit_inventory("witnesses: [cs]", "witnesses: [c1, cs, cl]");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
        write_files(w, "before");
        for witness in ["cs", LATE_WITNESS] {
            w.wait_until(
                witness,
                "[ $(cat /var/lib/mfs-witness/mfs.m[12].checkpoint | grep -c '^1 ') = 2 ]",
                120,
            );
        }
    }),
    ("both_masters_are_rebuilt_and_a_witness_returns_later", |w| {
        let backup = create_backup(w);
        w.sh(LATE_WITNESS, "sync");
        w.lab().cut_power(LATE_WITNESS).unwrap();
        w.sh("m2", "systemctl stop mfs-ha-agent mfs-ha keepalived");
        MASTERS.iter().for_each(|master| replace_machine(w, master));

        let skipped = "metadata,serving,standby,metaloggers,joined,in-sync";
        w.mfsctl(&["provision", "--yes", "--limit", "masters", "--skip", skipped], 900)
            .assert_exit(0);
        for master in MASTERS {
            w.sh(master, "systemctl start keepalived mfs-ha-agent mfs-ha");
        }

        let backups = ["--backups", backup.parent().unwrap().to_str().unwrap()];
        let listed = w
            .mfsctl(&[&["restore-meta", "--list", "--format", "json"], &backups[..]].concat(), 300)
            .json();
        restore_chosen_source(w, &listed, &backups);

        let active = active_master(w);
        let master_pid = w.sh(&active, "pgrep -xo mfsmaster");
        w.lab().boot(LATE_WITNESS).unwrap();

        // Each master reports a checkpoint to the witnesses twice a minute.
        thread::sleep(Duration::from_secs(45));
        assert_eq!(
            w.sh(&active, "pgrep -xo mfsmaster"),
            master_pid,
            "the returning witness has stopped the service"
        );

        for master in MASTERS {
            w.sh(
                master,
                "! journalctl -q --no-pager -o cat -t mfs-ha | grep -e 'rolled back' -e 'witnesses \
                 is outdated'",
            );
        }

        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        verify_files(w, "before");
        w.wait_until_healthy(300);
    }),
];
