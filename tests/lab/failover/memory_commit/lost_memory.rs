//! Tests changes of the setting, and what happens when both masters lose their memory.

use super::directories::DirectoryLoad;
use super::single_faults::cut_power_during_pause;
use super::{
    LOAD_WRITERS, enable_memory_commit, provision_without_metaloggers,
    wait_for_session_on_slow_disks, wait_for_state,
};
use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::chaos::runner::{ChaosRunner, READER_NODE, RolesBeforeFault, VIP, WRITER_NODE};
use crate::chaos::scenarios::{find_fault, power_off, power_on};
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;

const DOUBLE_POWER_CUTS: u32 = 5;
const MAX_STALL_SECS: f64 = 5.0;

/// Creates files and keeps the last ones open, until 30 files after an outage. Then writes each
/// file's name into it.
const SURVIVING_CLIENT: &str = r#"$| = 1;
    for ($n = 0; !$last || $n < $last; $n++) {
        $began = time;
        $is_open = open my $file, ">", "$ARGV[0]/$n";
        $last ||= $n + 30 if time - $began > 8;
        $is_open ? push @open, [$n, $file] : sleep 1;
        shift @open if @open > 70;
        select undef, undef, undef, 0.02;
    }
    for (@open) { syswrite $_->[1], "$_->[0]\n"; close $_->[1] }
    print "end\n""#;

pub const SCENARIOS: &[LabScenario] = &[
    ("the_setting_changes_in_both_directions_without_an_outage", |w| {
        provision_without_metaloggers(w);
        install_recorder(w, &[WRITER_NODE, READER_NODE], VIP, &[]);
        w.sh(WRITER_NODE, "seq 100000 >/mnt/mfs/old && sync /mnt/mfs/old");
        let active = active_master(w);
        let pid = w.sh(&active, "systemctl show -P MainPID moosefs-master");
        let client = RecorderRun::start_with_load(
            w,
            WRITER_NODE,
            READER_NODE,
            "setting".to_owned(),
            LOAD_WRITERS,
        );

        enable_memory_commit(w);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        wait_for_state(w, &active, "active");

        w.mfsctl_with_inventory_edit(
            "durability: memory",
            "durability: disks",
            &["provision", "--yes"],
            300,
        )
        .assert_exit(0);
        wait_for_state(w, &active, "disabled");
        w.wait_until(&active, "test ! -e /data/drbd/.mfs-ha/memory-session", 10);

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        wait_for_state(w, &active, "active");
        w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        assert!(client.finish_and_assert_no_loss("setting") < MAX_STALL_SECS);
        assert_eq!(w.sh(&active, "systemctl show -P MainPID moosefs-master"), pid);
    }),
    ("status_says_why_mfsmaster_waits_for_the_disks", |w| {
        let RolesBeforeFault { active, standby } = roles_in_session(w);
        w.sh(&standby, "systemctl stop mfs-ha");
        w.sh(WRITER_NODE, "mkdir /mnt/mfs/flushed");

        w.wait_until(&active, "grep 'does not answer' /run/mfs-ha/memory-commit", 30);
        w.mfsctl(&["status"], 60).assert_output(&["memory-commit-off"]);

        w.sh(&standby, "systemctl start mfs-ha");
        wait_for_state(w, &active, "active");
    }),
    ("the_test_finds_lost_changes_if_it_deletes_the_standbys_copy", |w| {
        let runner = ChaosRunner::new(w);
        // The tail is empty for a moment after each flush.
        let has_lost_changes = (0..3).any(|_| {
            let roles = roles_in_session(w);
            let directories = DirectoryLoad::start(w);

            let delete = "rm /run/mfs-ha/received-tail /var/lib/mfs-ha/tails/*";
            cut_power_during_pause(&runner, &roles, delete).unwrap();
            runner.wait_until_stable(120).unwrap();
            !directories.finish_after_rewind().is_empty()
        });
        assert!(has_lost_changes);
    }),
    ("five_power_cuts_of_both_masters_each_end_in_a_healthy_cluster", |w| {
        let runner = ChaosRunner::new(w);
        let lost: usize =
            (0..DOUBLE_POWER_CUTS).map(|round| cut_both_masters(&runner, round)).sum();
        assert!(lost > 0, "no power cut has hit a tail");
    }),
    ("a_master_that_returns_alone_waits_for_its_peers_tail", |w| {
        let runner = ChaosRunner::new(w);
        let roles = roles_in_session(w);
        let directories = DirectoryLoad::start(w);
        return_without_the_peer(&runner, &roles);
        w.mfsctl(&["status"], 120).assert_exit(1).assert_output(&["awaiting-tail"]);

        power_on(&runner, &roles.standby).unwrap();

        runner.wait_until_stable(300).unwrap();
        assert_eq!(directories.finish(), [0; 0]);
    }),
    ("an_operator_gives_up_the_tail_of_a_peer_that_is_gone", |w| {
        let runner = ChaosRunner::new(w);
        let roles = roles_in_session(w);
        return_without_the_peer(&runner, &roles);
        let force = ["failover", "--force", "--to", &roles.active, "--yes"];

        w.mfsctl(&force, 300).assert_exit(3).assert_output(&["--use-outdated-data"]);
        w.mfsctl(&[&force[..], &["--use-outdated-data"]].concat(), 400).assert_exit(0);

        w.sh(READER_NODE, "seq 100000 | cmp - /mnt/mfs/old");
        power_on(&runner, &roles.standby).unwrap();
        runner.wait_until_stable(300).unwrap();
        w.assert_files_are_declared();
    }),
];

fn roles_in_session(w: &LabWorld) -> RolesBeforeFault {
    let active = wait_for_session_on_slow_disks(w);
    RolesBeforeFault { standby: ChaosRunner::peer_of(&active).to_owned(), active }
}

/// Cuts the power of the active master, and that of the paused standby once it has saved its tail.
/// Boots only the former, and waits until its start is refused.
fn return_without_the_peer(runner: &ChaosRunner, roles: &RolesBeforeFault) {
    let w = runner.world;
    w.sh(&roles.standby, "mfs-ha hold 600");
    let id = w.sh(&roles.active, "cat /data/drbd/.mfs-ha/memory-session");

    power_off(runner, &roles.active).unwrap();
    w.wait_until(
        &roles.standby,
        &format!("sync /var/lib/mfs-ha/tails/{} /var/lib/mfs-ha/tails", id.trim()),
        30,
    );
    power_off(runner, &roles.standby).unwrap();

    power_on(runner, &roles.active).unwrap();
    wait_for_state(w, &roles.active, "awaiting-tail");
}

/// Cuts the power of both masters while a client holds new files open, and checks the result.
/// Returns the number of lost directories.
fn cut_both_masters(runner: &ChaosRunner, round: u32) -> usize {
    let w = runner.world;
    let roles = roles_in_session(w);
    let files = format!("/mnt/mfs/held-{round}");
    w.sh(WRITER_NODE, &format!("mkdir {files}"));
    let directories = DirectoryLoad::start(w);
    w.sh(
        WRITER_NODE,
        &format!("setsid -f perl -e '{SURVIVING_CLIENT}' {files} >/run/held.log 2>&1 </dev/null"),
    );
    let flushed = directories.count();
    runner.sleep_secs(3);

    (find_fault("both-power-cut").inject)(runner, &roles).unwrap();
    runner.wait_until_stable(300).unwrap();
    w.wait_until(WRITER_NODE, "tail -n 1 /run/held.log | grep -x end", 240);

    let lost = directories.finish_after_rewind();
    assert!(lost.iter().all(|number| *number >= flushed), "{flushed} were flushed: {lost:?}");
    let foreign_content = format!("cd {files} && grep -r . | awk -F: '$1 != $2'");
    assert_eq!(w.sh(READER_NODE, &foreign_content), "");
    w.sh(READER_NODE, &format!("grep -rq . {files} && seq 100000 | cmp - /mnt/mfs/old"));
    w.wait_until_healthy(420);
    lost.len()
}
