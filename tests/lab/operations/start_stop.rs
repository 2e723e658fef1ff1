//! Tests `stop`, `start` and `restart`: of the whole cluster with a power cut in between, of roles
//! and nodes, with refusals, and with mfsctl killed. The clients' files must be unchanged
//! afterwards.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

const NODES: [&str; 7] = ["m1", "m2", "cs1", "cs2", "cs3", "cl1", "cl2"];
const STOP: &[&str] = &["stop", "--yes", "--reason", "power works"];
const START: &[&str] = &["start", "--yes"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 500;
/// Keeps a file of the mount open, with a working directory in the mount.
const KEEP_MOUNT_BUSY: &str = "cd /mnt/mfs/d1 && exec 7</mnt/mfs/d1/f1 && exec sleep 4711";

pub const CLUSTER_SCENARIOS: &[LabScenario] = &[
    ("files_with_known_checksums", write_checksummed_files),
    ("a_busy_mount_is_named_and_nothing_is_stopped", busy_mount_blocks_stop),
    ("ok_to_stop_refuses_only_with_goal_one_files", ok_to_stop_refuses_with_goal_one),
    ("everything_stops_and_stays_stopped", everything_stops),
    (
        "start_brings_everything_back_after_a_power_cut_of_all_nodes",
        start_after_power_cut_of_all_nodes,
    ),
];

pub const NODE_SCENARIOS: &[LabScenario] = &[
    ("files_with_known_checksums", write_checksummed_files),
    ("a_chunkserver_stops_in_maintenance_and_comes_back", stop_and_start_one_chunkserver),
    ("unsafe_stops_are_refused", unsafe_stops_are_refused),
    ("chunkservers_restart_one_by_one", rolling_restarts),
    ("interrupted_restart_leaves_no_chunkserver_stopped", interrupted_restart),
    ("standby_can_be_stopped_but_active_master_cannot", only_the_standby_can_be_stopped),
    ("busy_mount_is_detached_only_with_lazy", lazy_stop_detaches_busy_mount),
    ("killed_stop_and_start_resume", killed_stop_and_start_resume),
];

fn write_checksummed_files(w: &mut LabWorld) {
    w.sh(
        "cl1",
        "mfssetgoal 2 /mnt/mfs && mkdir /mnt/mfs/d1 && cd /mnt/mfs/d1 && for n in 1 2 3 4 5 6 7 8; \
         do head -c 3000000 /dev/urandom >f$n; sync f$n; done",
    );
    w.sh(
        "cl1",
        "cd /mnt/mfs && find . -type f | sort | xargs sha256sum >/root/sums && sync /root/sums && \
         [ $(wc -l </root/sums) -ge 8 ]",
    );
    wait_until_fully_replicated(w);
    assert_files_unchanged(w);
}

fn busy_mount_blocks_stop(w: &mut LabWorld) {
    w.sh("cl1", &format!("setsid sh -c '{KEEP_MOUNT_BUSY}' >/dev/null 2>&1 </dev/null &"));
    let run = w.mfsctl(STOP, 180).assert_exit(3).assert_output(&[
        "nothing was changed",
        "cl1: /mnt/mfs: sleep (pid ",
        ", root) has its working directory in /mnt/mfs/d1",
    ]);
    println!("  refused after {:.1} s", run.elapsed.as_secs_f64());
    for (node, process) in
        [("m1", "mfsmaster"), ("cs1", "mfschunkserver"), ("cl1", "mfsmount"), ("cl2", "mfsmount")]
    {
        w.sh(node, &format!("pgrep -x {process}"));
    }
    w.sh("cl1", "pkill -f 'sleep 471[1]'");
}

fn ok_to_stop_refuses_with_goal_one(w: &mut LabWorld) {
    let safe = w.mfsctl(&["ok-to-stop", "cs1", "--format", "json"], 120).assert_exit(0).json();
    assert_eq!(
        (&safe["verdict"], &safe["suffers"]["chunks"]["missing"]["most"]),
        (&"safe".into(), &0.into()),
        "{safe:#}"
    );

    w.sh(
        "cl1",
        "mkdir /mnt/mfs/one && mfssetgoal 1 /mnt/mfs/one && echo single >/mnt/mfs/one/file && sync \
         /mnt/mfs/one/file",
    );

    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let run = w.mfsctl(&["ok-to-stop", "cs1"], 120);
        if run.code == Some(3) {
            run.assert_output(&["NOT safe to stop", "with goal 1", "mfsctl goal set 2"]);
            break;
        }
        assert!(Instant::now() < deadline, "goal 1 is not seen: {}", run.stdout);
    }
    w.sh("cl1", "rm -r /mnt/mfs/one");
}

fn everything_stops(w: &mut LabWorld) {
    w.mfsctl(&["stop", "--dry-run"], 120).assert_exit(0).assert_output(&[
        "unmount /mnt/mfs",
        "stop moosefs-chunkserver",
        "stop mfsmaster",
    ]);

    let run = w
        .mfsctl(&[STOP, &["-v"]].concat(), TIMEOUT_SECS)
        .assert_exit(0)
        .assert_output(&["metadata-stored-whole", "done: stop chaos"]);
    println!("  stopped in {:.0} s", run.elapsed.as_secs_f64());
    assert_cluster_stopped(w);

    w.mfsctl(STOP, 180).assert_exit(0).assert_nothing_to_do();
    w.mfsctl(&["status", "--format", "json"], 120)
        .assert_exit(1)
        .assert_output(&["stopped on purpose since 20", "power works"]);
    w.mfsctl(&["ha", "status", "--format", "json"], 120)
        .assert_exit(1)
        .assert_output(&["stopped on purpose since 20"]);

    // Give keepalived the time to elect a master.
    thread::sleep(Duration::from_secs(10));
    assert_cluster_stopped(w);
}

fn start_after_power_cut_of_all_nodes(w: &mut LabWorld) {
    for node in NODES {
        w.lab().cut_power(node).unwrap();
    }
    w.boot_lab();
    for master in ["m1", "m2"] {
        w.wait_until(
            master,
            "systemctl -q is-active keepalived mfs-ha mfs-ha-agent && drbd | grep -q \
             'ds:UpToDate/UpToDate'",
            180,
        );
    }

    thread::sleep(Duration::from_secs(10));
    for master in ["m1", "m2"] {
        assert_ne!(
            w.try_sh(master, "pgrep -x mfsmaster || mountpoint -q /data/drbd", 20).0,
            0,
            "{master} began to serve after the boot"
        );
    }

    let run = w
        .mfsctl(&[START, &["-v"]].concat(), TIMEOUT_SECS)
        .assert_exit(0)
        .assert_output(&["no-chunk-missing", "done: start chaos"]);
    println!("  started in {:.0} s", run.elapsed.as_secs_f64());
    assert_files_unchanged(w);

    w.mfsctl(START, 180).assert_exit(0).assert_nothing_to_do();
    w.wait_until_healthy(120);
}

fn stop_and_start_one_chunkserver(w: &mut LabWorld) {
    w.mfsctl(&["stop", "cs1", "--yes"], TIMEOUT_SECS).assert_exit(0);
    assert_eq!(w.try_sh("cs1", "pgrep -x mfschunkserver", 20).0, 1);
    w.mfsctl(&["stop", "cs1", "--yes"], 180).assert_exit(0).assert_nothing_to_do();
    w.mfsctl(&["status", "--exit-zero", "--format", "json"], 120)
        .assert_exit(0)
        .assert_output(&["stopped cleanly"]);
    w.mfsctl(&["stop", "cs2", "--yes"], 180).assert_exit(3).assert_output(&[
        "other-chunkservers",
        "not connected: cs1",
        "--unsafe cs2",
    ]);
    w.sh("cs2", "pgrep -x mfschunkserver");
    assert_files_unchanged(w);

    w.mfsctl(&["start", "cs1", "--yes", "-v"], TIMEOUT_SECS)
        .assert_exit(0)
        .assert_output(&["chunkservers-seen"]);
    w.mfsctl(&["start", "chunkservers", "--yes"], TIMEOUT_SECS)
        .assert_exit(0)
        .assert_nothing_to_do();
    wait_until_fully_replicated(w);
}

fn unsafe_stops_are_refused(w: &mut LabWorld) {
    w.mfsctl(&["stop", "m1", "cs1", "nobody"], 60).assert_exit(2).assert_output(&["nobody"]);
    w.mfsctl(&["stop", "cs1", "chunkservers"], 60).assert_exit(2).assert_output(&["together"]);
    w.mfsctl(&["stop", "chunkservers", "--yes"], 180)
        .assert_exit(3)
        .assert_output(&["chunks-lost", "no chunkserver would be left"]);
    w.mfsctl(&["stop", "metaloggers", "--yes"], 180)
        .assert_exit(3)
        .assert_output(&["metaloggers-left"]);
    w.mfsctl(&["stop", "cs1", "--unsafe", "cs2", "--yes"], 180)
        .assert_exit(2)
        .assert_output(&["--unsafe cs1"]);
    w.mfsctl(&["ok-to-stop", "cs1", "cs2"], 120)
        .assert_exit(3)
        .assert_output(&["chunks-lost", "witnesses"]);

    // While DRBD is out of sync, the cluster is not stopped.
    w.sh("m2", "drbdadm disconnect mfs");
    w.mfsctl(STOP, 180)
        .assert_exit(3)
        .assert_output(&["replication-in-sync", "nothing was changed"]);
    w.sh("m1", "pgrep -x mfsmaster");
    w.sh("m2", "drbdadm connect mfs");
    wait_until_masters_healthy(w);

    // During a hold, nothing is stopped behind the back of the operator who set it.
    w.mfsctl(&["ha", "hold", "--for", "10m", "--reason", "cabling"], 120).assert_exit(0);
    w.mfsctl(STOP, 180).assert_exit(3).assert_output(&["paused", "cabling"]);
    w.mfsctl(&["ha", "release", "--yes"], 120).assert_exit(0);
    wait_until_masters_healthy(w);

    // An unreachable node also prevents the stop.
    w.lab().cut_power("cl2").unwrap();
    w.mfsctl(STOP, 180).assert_exit(3).assert_output(&["cl2", "--skip-unreachable"]);
    w.lab().boot("cl2").unwrap();
    w.lab().wait_for_ssh("cl2", Duration::from_secs(240)).unwrap();
    w.mfsctl(&["start", "clients", "--yes"], TIMEOUT_SECS).assert_exit(0);
}

fn rolling_restarts(w: &mut LabWorld) {
    let start_times = |w: &LabWorld| -> Vec<String> {
        ["cs1", "cs2", "cs3"]
            .iter()
            .map(|n| w.sh(n, "cut -d' ' -f22 /proc/$(pgrep -x mfschunkserver | head -n 1)/stat"))
            .collect()
    };
    let before = start_times(w);
    let run = w.mfsctl(&["restart", "chunkservers", "--yes"], 1200).assert_exit(0);
    println!("  three chunkservers restarted in {:.0} s", run.elapsed.as_secs_f64());
    assert!(before.iter().zip(start_times(w)).all(|(old, new)| *old != new));

    wait_until_fully_replicated(w);
    let pid = w.sh("m1", "pgrep -x mfsmaster | head -n 1");
    w.mfsctl(&["restart", "masters", "--yes"], TIMEOUT_SECS).assert_exit(0);
    assert_ne!(w.sh("m1", "pgrep -x mfsmaster | head -n 1"), pid);

    wait_until_masters_healthy(w);
    assert_files_unchanged(w);
}

/// Interrupts a rolling restart while a chunkserver is stopped. After Ctrl-C the chunkserver is
/// still started; after a kill, running the same command again starts it.
fn interrupted_restart(w: &mut LabWorld) {
    let args = &["restart", "chunkservers", "--yes"];
    for (signal, code) in [("INT", Some(130)), ("KILL", None)] {
        let child = w.spawn_mfsctl(&w.inventory_arg(), args);
        let begin = Instant::now();
        while w.try_sh("cs1", "systemctl -q is-active moosefs-chunkserver", 20).0 == 0 {
            assert!(begin.elapsed() < Duration::from_secs(120), "it was not seen stopped");
        }

        assert!(
            std::process::Command::new("kill")
                .args(["-s", signal, &child.id().to_string()])
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(wait_for_exit(child, Duration::from_secs(TIMEOUT_SECS), args).code, code);

        if signal == "KILL" {
            w.wait_until_unlocked(["m1", "m2"]);
            w.mfsctl(args, 1200).assert_exit(0).assert_output(&["cs1: chunkserver (not running)"]);
        }

        w.sh("cs1", "systemctl -q is-active moosefs-chunkserver");
        wait_until_fully_replicated(w);
    }

    // A chunkserver that was stopped on purpose stays stopped.
    w.mfsctl(&["stop", "cs1", "--yes"], TIMEOUT_SECS).assert_exit(0);
    w.mfsctl(args, 180).assert_exit(3).assert_output(&["not connected: cs1", "mfsctl start"]);
    assert_ne!(w.try_sh("cs1", "systemctl -q is-active moosefs-chunkserver", 20).0, 0);

    w.mfsctl(&["start", "cs1", "--yes"], TIMEOUT_SECS).assert_exit(0);
    wait_until_fully_replicated(w);
}

fn only_the_standby_can_be_stopped(w: &mut LabWorld) {
    w.mfsctl(&["stop", "m1", "--yes"], 180)
        .assert_exit(3)
        .assert_output(&["m1 is active", "mfsctl switchover"]);
    w.mfsctl(&["ok-to-stop", "m1"], 120).assert_exit(3).assert_output(&["switchover --promote m2"]);
    w.mfsctl(&["stop", "m2", "--yes"], TIMEOUT_SECS).assert_exit(0);
    assert_eq!(w.try_sh("m2", "pgrep -x mfsmetalogger", 20).0, 1);
    // A switchover to the standby is refused, because it is stopped on purpose.
    w.mfsctl(&["failover", "--yes"], 180).assert_exit(3).assert_output(&["stopped on purpose"]);
    w.mfsctl(&["start", "m2", "--yes"], TIMEOUT_SECS).assert_exit(0);
    w.sh("m1", "pgrep -x mfsmaster");
    wait_until_masters_healthy(w);
}

fn lazy_stop_detaches_busy_mount(w: &mut LabWorld) {
    w.sh("cl1", &format!("setsid sh -c '{KEEP_MOUNT_BUSY}' >/dev/null 2>&1 </dev/null &"));
    w.mfsctl(&["stop", "clients", "--yes"], 180)
        .assert_exit(3)
        .assert_output(&["has its working directory in /mnt/mfs/d1", "--lazy"]);
    w.sh("cl2", "mountpoint -q /mnt/mfs");
    w.mfsctl(&["stop", "clients", "--yes", "--lazy"], TIMEOUT_SECS).assert_exit(0);
    for client in ["cl1", "cl2"] {
        assert_ne!(w.try_sh(client, "mountpoint -q /mnt/mfs", 20).0, 0);
    }
    w.sh("cl1", "pkill -f 'sleep 471[1]'");
    w.mfsctl(&["start", "clients", "--yes"], TIMEOUT_SECS).assert_exit(0);
    assert_files_unchanged(w);
}

fn killed_stop_and_start_resume(w: &mut LabWorld) {
    let stop_points = [
        ("while the clients unmount", "cl1", "! mountpoint -q /mnt/mfs"),
        ("while chunkservers stop", "cs1", "! pgrep -x mfschunkserver"),
        ("while the standby is told", "m2", "[ -e /var/lib/mfs-ha/down ]"),
        ("while the master stops", "m1", "[ -e /var/lib/mfs-ha/down ]"),
    ];
    let start_points = [
        ("while the masters may serve again", "m1", "[ ! -e /var/lib/mfs-ha/down ]"),
        ("while chunkservers start", "cs1", "pgrep -x mfschunkserver"),
        ("while metaloggers start", "m1", "pgrep -x mfsmetalogger"),
    ];

    for point in 0..stop_points.len().max(start_points.len()) {
        if let Some((name, node, condition)) = stop_points.get(point) {
            run_and_kill_when(w, STOP, name, node, condition);
        }
        w.mfsctl(STOP, TIMEOUT_SECS).assert_exit(0);
        assert_cluster_stopped(w);
        if let Some((name, node, condition)) = start_points.get(point) {
            run_and_kill_when(w, START, name, node, condition);
        }
        w.mfsctl(START, TIMEOUT_SECS).assert_exit(0);
        assert_files_unchanged(w);
        wait_until_masters_healthy(w);
    }
}

/// Starts mfsctl, kills it once a shell condition holds on `node`, and waits until the operator
/// lock is free.
fn run_and_kill_when(w: &LabWorld, args: &[&str], label: &str, node: &str, condition: &str) {
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), args);
    let begin = Instant::now();
    while w.try_sh(node, condition, 20).0 != 0 {
        assert!(begin.elapsed() < Duration::from_secs(300), "{label}: never came");
        thread::sleep(Duration::from_millis(100));
    }
    child.kill().unwrap();
    let run = wait_for_exit(child, Duration::from_secs(20), args);
    println!("  {} killed {label}: {:?}", args[0], run.code);
    w.wait_until_unlocked(["m1", "m2"]);
}

/// Asserts that no MooseFS process or mount is left, that both masters are Secondary, and that
/// neither has the virtual IP.
fn assert_cluster_stopped(w: &LabWorld) {
    for node in NODES {
        let (code, text) = w.try_sh(
            node,
            "ps -eo comm= | grep -xE 'mfs(master|chunkserver|metalogger|mount)'; grep -E \
             'mfs#|/data/drbd' /proc/mounts",
            20,
        );
        assert!(code != 0 && text.trim().is_empty(), "{node}: {text}");
    }

    for master in ["m1", "m2"] {
        w.sh(
            master,
            "drbd | grep -q 'ro:Secondary/Secondary ds:UpToDate/UpToDate' && ! ip -o -4 addr | \
             grep -q '172.16.2.47/'",
        );
    }
    w.sh("m1", "grep -q '^whole ' /var/lib/mfs-ha/stored || [ ! -e /var/lib/mfs-ha/stored ]");
}

/// Asserts that both clients read the files with their original checksums.
fn assert_files_unchanged(w: &LabWorld) {
    let sums = w.sh("cl1", "cat /root/sums");
    for client in ["cl1", "cl2"] {
        w.drop_page_cache(client);
        let (code, text) = w.try_sh_with_input(
            client,
            "cd /mnt/mfs && sha256sum -c --quiet -",
            sums.as_bytes(),
            180,
        );
        assert!(code == 0, "{client}: {text}");
    }
}

/// Waits until every chunk has its copies, judging by whether `ok-to-stop` allows stopping cs1.
fn wait_until_fully_replicated(w: &LabWorld) {
    let deadline = Instant::now() + Duration::from_secs(240);
    while w.mfsctl(&["ok-to-stop", "cs1"], 120).code != Some(0) {
        assert!(
            Instant::now() < deadline,
            "not whole: {}",
            w.mfsctl(&["ok-to-stop", "cs1"], 120).stdout
        );
        thread::sleep(Duration::from_secs(2));
    }
}

/// Waits until both masters report themselves healthy and DRBD is in sync.
fn wait_until_masters_healthy(w: &LabWorld) {
    for master in ["m1", "m2"] {
        w.wait_until(
            master,
            "[ \"$(cat /run/mfs-ha/health)\" = 0 ] && drbd | grep -q 'cs:Connected \
             .*ds:UpToDate/UpToDate'",
            180,
        );
    }
}
