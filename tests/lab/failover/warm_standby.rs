//! Tests the warm standby under systemd and DRBD, and how clients are held back during a start.

use crate::LabScenario;
use crate::chaos::assert_faults_lose_nothing;
use crate::chaos::bench::SWITCHOVER;
use crate::chaos::many_files::provision_for_file_count;
use crate::chaos::runner::{ChaosRunner, MASTER_LISTENS, VIP, WRITER_NODE};
use crate::chaos::warm::{WARM_FAULTS, enable_warm_standby, expect_warm_promotion};
use crate::failover::group_commit::assert_group_commit_active;
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;

pub const SCENARIOS: &[LabScenario] = &[
    ("a_warm_standby_is_healthy_and_provision_finds_nothing_to_do", |w| {
        enable_warm_standby(w);
        provision_for_file_count(w, 0);
        w.sh(WRITER_NODE, "echo data >/mnt/mfs/file");
        let runner = ChaosRunner::new(w);
        runner.wait_until_warm(ChaosRunner::peer_of(&active_master(w))).unwrap();
        w.mfsctl(&["provision", "--yes"], 120)
            .assert_exit(0)
            .assert_output(&["nothing to do: all 7 hosts"]);
        w.wait_until_healthy(60);
        w.mfsctl(&["status"], 60).assert_exit(0).assert_output(&[" is warm; expected downtime"]);
        w.mfsctl(&["failover", "--dry-run"], 60).assert_exit(0).assert_output(&[" is warm"]);
    }),
    ("a_promoted_process_behaves_like_one_that_the_unit_has_started", |w| {
        let runner = ChaosRunner::new(w);
        let active = active_master(w);
        let promoted = ChaosRunner::peer_of(&active);
        let attributes = "p=$(systemctl show -P MainPID moosefs-master); cat /proc/$p/cgroup \
                          /proc/$p/oom_score_adj /proc/$p/comm; readlink /proc/$p/cwd; cut -d' ' \
                          -f19 /proc/$p/stat; grep -E '^(Uid|Gid|Umask|NoNewPrivs)' \
                          /proc/$p/status; grep files /proc/$p/limits";
        let cold = w.sh(&active, attributes);
        expect_warm_promotion(&runner, promoted, || SWITCHOVER(&runner, &active)).unwrap();
        assert_eq!(w.sh(promoted, attributes), cold);
        assert_group_commit_active(w, WRITER_NODE);

        w.sh(
            promoted,
            "journalctl -t mfs-ha | grep 'clients admitted: 3 of 3 chunkservers have registered' \
             && ! ip xfrm policy | grep 'block priority 0 '",
        );
        w.sh(promoted, "mfsmaster test && ! mfsmaster -f start");

        // A reload must read the real configuration.
        let setting = "auth: chaos-auth-code, master: {CHUNKS_LOOP_MIN_TIME: 77}";
        w.edit_inventory("auth: chaos-auth-code", setting);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        w.sh(
            promoted,
            "grep -q 'CHUNKS_LOOP_MIN_TIME = 77' /run/mfs-ha/warm-master.cfg && ! journalctl -t \
             mfsmaster | grep -i 'cannot load config'",
        );
        w.mfsctl(&["provision", "--yes"], 120)
            .assert_exit(0)
            .assert_output(&["nothing to do: all 7 hosts"]);
        w.wait_until_healthy(60);
    }),
    ("a_switchover_waits_for_a_standby_that_is_still_loading", |w| {
        let runner = ChaosRunner::new(w);
        let standby = ChaosRunner::peer_of(&active_master(w));
        runner.wait_until_warm(standby).unwrap();
        // MooseFS's own units set no OOM score, unlike Debian's.
        let drop_ins = "/run/systemd/system/moosefs-master.service.d";
        w.sh(
            standby,
            &format!(
                "mkdir -p {drop_ins} && printf '[Service]\\nOOMScoreAdjust=0\\n' \
                 >{drop_ins}/oom.conf && systemctl daemon-reload"
            ),
        );
        // With little CPU time, even small metadata take long to load.
        let set_quota = "systemctl set-property --runtime mfs-warm CPUQuota=";
        w.sh(
            standby,
            &format!(
                "{set_quota}2% && systemctl restart mfs-warm && systemd-run --on-active=30 \
                 --timer-property=AccuracySec=1 {set_quota}"
            ),
        );
        w.wait_until(standby, "grep -q loading /run/mfs-ha/warm-standby", 60);

        w.mfsctl(&["switchover", "--yes"], 300).assert_exit(0).assert_output(&["is becoming warm"]);
        w.sh(
            standby,
            "cd /proc/$(systemctl show -P MainPID moosefs-master) && grep -a warm-master.cfg \
             cmdline && grep -x -e -1000 oom_score_adj",
        );
        w.sh(standby, &format!("rm {drop_ins}/oom.conf && systemctl daemon-reload"));
    }),
    ("the_death_of_a_promoted_process_is_noticed", |w| {
        assert_faults_lose_nothing(w, &["master-killed", "master-hangs"])
    }),
    ("faults_of_the_warm_standby_lose_no_data", |w| {
        assert_faults_lose_nothing(
            w,
            &WARM_FAULTS.iter().map(|fault| fault.name).collect::<Vec<_>>(),
        );
    }),
    ("the_standby_is_warm_again_after_a_refused_change_was_corrected", |w| {
        assert_faults_lose_nothing(w, &["change-unreadable", "warm-power-cut"])
    }),
    ("a_master_that_dies_as_soon_as_it_listens_fails_over", |w| {
        let runner = ChaosRunner::new(w);
        let active = active_master(w);
        // Without its chunkservers, the start is still waiting for them when mfsmaster is killed
        // for the second time.
        let block = "ip xfrm policy update src 0.0.0.0/0 dst 0.0.0.0/0 proto tcp dport 9420 dir in \
                     action block limit time-hard 20";
        let kill = "pkill -KILL -x mfsmaster";
        let await_restart = format!(
            "while {MASTER_LISTENS}; do sleep 0.1; done; until {MASTER_LISTENS}; do sleep 0.1; done"
        );
        w.sh(
            &active,
            &format!(
                "rm -f /run/mfs-ha/restarted; {block} && {kill} && {await_restart} && sleep 1 && \
                 {kill}"
            ),
        );
        runner.wait_until_serving(ChaosRunner::peer_of(&active), 60).unwrap();
        w.sh(
            &active,
            "journalctl -t mfs-ha | grep 'mfsmaster stopped while its chunkservers were \
             registering'",
        );
        w.wait_until_healthy(420);
    }),
    ("the_background_writer_is_refused_until_a_promoted_process_was_restarted", |w| {
        let runner = ChaosRunner::new(w);
        let active = active_master(w);
        runner.wait_until_warm(ChaosRunner::peer_of(&active)).unwrap();
        expect_warm_promotion(&runner, ChaosRunner::peer_of(&active), || {
            SWITCHOVER(&runner, &active)
        })
        .unwrap();

        let setting = "\nmoosefs: {auth: chaos-auth-code, master: {CHANGELOG_SAVE_MODE: 0}} #";
        let run_with_setting =
            |args: &[&str]| w.mfsctl_with_inventory_edit("\nmoosefs:", setting, args, 300);
        run_with_setting(&["provision", "--yes"])
            .assert_exit(3)
            .assert_output(&["would write no changelog", "mfsctl restart masters"]);
        run_with_setting(&["restart", "masters", "--yes"]).assert_exit(0);
        run_with_setting(&["provision", "--dry-run"])
            .assert_exit(0)
            .assert_output(&["change /etc/mfs/mfsmaster.cfg"]);
    }),
    ("a_dead_agent_does_not_leave_the_port_blocked", clients_are_admitted_without_the_agent),
    ("stop_ends_the_warm_process_and_start_brings_it_back", |w| {
        let runner = ChaosRunner::new(w);
        let standby = ChaosRunner::peer_of(&active_master(w));
        runner.wait_until_warm(standby).unwrap();
        w.mfsctl(&["stop", "--yes"], 600).assert_exit(0);
        w.wait_until(standby, "! pgrep -x mfsmaster", 10);
        w.mfsctl(&["start", "--yes"], 600).assert_exit(0);
        w.sh(WRITER_NODE, "echo more >>/mnt/mfs/file");
        runner.wait_until_warm(ChaosRunner::peer_of(&active_master(w))).unwrap();
    }),
];

/// Freezes the command that restarts mfsmaster as soon as it holds the clients back. mfsmaster then
/// listens behind the policy, until the kernel lets it expire.
fn clients_are_admitted_without_the_agent(w: &mut LabWorld) {
    let active = active_master(w);
    let can_connect = format!("timeout 0.8 bash -c ': </dev/tcp/{VIP}/9421'");
    w.sh(
        &active,
        "setsid mfs-ha restart-master >/dev/null 2>&1 </dev/null & until ip xfrm policy | grep -q \
         'block priority 0 '; do sleep 0.1; done; until systemctl is-active -q moosefs-master; do \
         sleep 0.1; done; pkill -STOP -f 'program restart-maste[r]'",
    );
    assert_eq!(
        w.try_sh(WRITER_NODE, &can_connect, 20).0,
        124,
        "the connection is neither accepted nor refused"
    );

    let waited = w.wait_until(WRITER_NODE, &can_connect, 12);
    println!("  the port opened after {:.1} s", waited.as_secs_f64());
    w.sh(&active, "pkill -CONT -f 'program restart-maste[r]'");
    w.wait_until_healthy(120);
}
