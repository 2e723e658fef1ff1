//! Tests the conversion of a single master with two million files into a pair, and back, while two
//! clients update one SQLite database. See [`SCENARIOS`].

pub mod cluster;
pub mod faults;
mod ledger;
pub mod new_machines;

use self::cluster::{
    DEFAULT_DATA_DIR, MASTERS, assert_is_ordinary_master, assert_is_pair,
    assert_old_master_cannot_start, build_single_master_cluster, convert, mfsctl, serving_master,
    wait_until_healthy, write_inventory,
};
use super::unmanaged::{
    PREFAULT_MEMORY, adopted_inventory_path, assert_has_durable_writes, on_nodes_in_parallel,
};
use crate::LabScenario;
use crate::chaos::many_files::add_files;

const FILES: u64 = 2_000_000;
/// The seconds by which a conversion may stall clients longer than a restart of the old master.
const ALLOWED_EXTRA_STALL: f64 = 15.0;

/// The group's variant is the Debian release, which determines the version of MooseFS.
pub const SCENARIOS: &[LabScenario] = &[
    ("single_master_is_installed_from_packages", |w| {
        w.boot_lab_with(&["--suite", w.variant, "--master-memory", "2048"]);
        build_single_master_cluster(w, &[]);
        add_files(w, "cl1", FILES);

        assert_eq!(w.try_sh("m1", "systemctl restart moosefs-master && sync", 600).0, 0);
        on_nodes_in_parallel(&MASTERS, |node| drop(w.try_sh(node, PREFAULT_MEMORY, 300)));
        ledger::start(w);
    }),
    ("missing_choices_are_asked_for_on_a_terminal", |w| {
        write_inventory(w, &[]).assert_exit(2).assert_output(&["--masters NODE --vip ADDRESS"]);

        let line = format!(
            "mfsctl adopt {} --output {} --accept-new-host-keys",
            cluster::ADDRESSES.map(|address| format!("root@{address}")).join(" "),
            adopted_inventory_path(w)
        );
        let run = w.run_in_terminal(&w.operator_home(), &line, r"m2\n172.16.7.47\n\n\n", 300);
        println!("{}", run.stdout);
        run.assert_exit(0);

        mfsctl(w, &["inventory", "check"]).assert_exit(0).assert_output(&["2 masters"]);
    }),
    ("dry_run_forecasts_the_stall_and_changes_nothing", |w| {
        let run = mfsctl(w, &["adopt", "--dry-run"]).assert_exit(0);
        println!("{}{}", run.stdout, run.stderr);
        run.assert_output(&["THE ONLY DOWNTIME; clients wait about", "get durable writes"]);

        for master in MASTERS {
            w.sh(master, "[ ! -e /var/lib/mfsctl/conversion ] && ! command -v drbdadm");
        }
    }),
    ("conversion_stalls_clients_little_longer_than_a_restart", |w| {
        let restart = ledger::measure_stall(w, || {
            assert_eq!(w.try_sh("m1", "systemctl restart moosefs-master && sync", 600).0, 0);
        });
        let before = cluster::identify_chunks_and_processes(w);

        let conversion = ledger::measure_stall(w, || convert(w, &[]));
        println!(
            "  clients waited {restart:.1} s for a restart, {conversion:.1} s for the conversion"
        );

        ledger::verify(w);
        assert_eq!(cluster::identify_chunks_and_processes(w), before);
        assert!(conversion <= restart + ALLOWED_EXTRA_STALL);
        for node in cluster::CHUNKSERVERS {
            assert_has_durable_writes(w, node);
        }
    }),
    ("nothing_is_left_to_do", |w| {
        assert_is_pair(w);
        assert_old_master_cannot_start(w, "m1");
        w.sh("cl2", "[ -e /mnt/mfs/many/200/9/9/100 ]");
    }),
    ("pair_survives_a_power_cut_of_the_active_master", |w| {
        let active = serving_master(w);
        let stall = ledger::measure_stall(w, || assert!(w.lab().cut_power(active).unwrap() > 0));
        println!("  clients waited {stall:.1} s after the power cut of {active}");
        ledger::verify(w);

        w.lab().boot(active).unwrap();
        wait_until_healthy(w);
    }),
    ("remove_ha_leaves_an_ordinary_master", |w| {
        let active = serving_master(w);
        let stall = ledger::measure_stall(w, || cluster::remove_ha(w));
        println!("  clients waited {stall:.1} s for the way back");

        ledger::verify(w);
        assert_is_ordinary_master(w, active, DEFAULT_DATA_DIR);
        mfsctl(w, &["remove-ha", "--yes"]).assert_exit(0).assert_nothing_to_do();
    }),
    ("ordinary_master_serves_after_a_reboot", |w| {
        let master = serving_master(w);
        on_nodes_in_parallel(&MASTERS, |node| w.lab().reboot(node).unwrap());
        ledger::wait_for_commits(w);

        ledger::verify(w);
        assert_is_ordinary_master(w, master, DEFAULT_DATA_DIR);
    }),
    ("chunkserver_keeps_durable_writes_without_ha", |w| {
        assert_eq!(w.try_sh("cs1", "systemctl restart moosefs-chunkserver", 120).0, 0);
        w.wait_until("cs1", "ss -Hltn 'sport = :9422' | grep .", 60);
        assert_has_durable_writes(w, "cs1");
    }),
];
