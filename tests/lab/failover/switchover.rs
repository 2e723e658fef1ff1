//! Tests the switchover on a small serving cluster while a client writes. It is performed,
//! reversed, refused, rolled back, forced, and interrupted and run again.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

/// Appends one number at a time and counts it as written only after syncing it. Errors go to a
/// separate log. It pauses between two writes while `/root/pause` exists.
const WRITER_SCRIPT: &str = "n=0; while [ ! -e /root/stop ]; do n=$((n + 1)); if [ -e /root/pause \
                             ]; then touch /root/paused; while [ -e /root/pause ]; do sleep 0.2; \
                             done; fi; if echo $n >>/mnt/mfs/numbers && sync /mnt/mfs/numbers; \
                             then echo $n >/root/written; else echo $n >>/root/errors; fi; sleep \
                             0.2; done";
/// Creates a million files, so that mfsmaster needs several seconds to save its metadata.
const CREATE_MILLION_FILES: &str = "mkdir -p /mnt/mfs/many/seed && cd /mnt/mfs/many/seed && seq \
                                    5000 | sed 's/^/a_name_of_usual_length_/' | xargs touch && cd \
                                    .. && for n in $(seq 200); do mfsmakesnapshot seed s$n; done";
/// Lets mfsmaster run only for moments during the first 16 seconds of its stop, to imitate a slow
/// disk.
const THROTTLE_MASTER: &str = "until [ -e /run/mfs-ha/stopping ]; do sleep 0.1; done; pid=$(pgrep \
                               -ox mfsmaster); for _ in $(seq 8); do kill -STOP $pid; sleep 2; \
                               kill -CONT $pid; sleep 0.02; done";
const IS_SERVING: &str = "ip -o -4 addr | grep -q '172.16.1.47/' && grep -q ':24CD 00000000:0000 \
                          0A' /proc/net/tcp";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 400;

pub const SCENARIOS: &[LabScenario] = &[
    ("client_starts_writing", |w| {
        w.sh("cl", "rm -f /root/stop /root/written /root/errors /mnt/mfs/numbers");
        w.sh("cl", &format!("setsid sh -c '{WRITER_SCRIPT}' >/dev/null 2>&1 </dev/null &"));
        w.wait_until("cl", "[ -s /root/written ]", 30);
    }),
    ("dry_run_runs_every_preflight_check_and_moves_nothing", |w| {
        let active = serving_master(w);
        let asked =
            w.mfsctl(&["failover", "--dry-run", "--format", "json"], 120).assert_exit(0).json();
        assert_eq!(asked["from"], active);
        assert!(
            asked["gates"].as_array().unwrap().iter().all(|g| g["passed"] == true),
            "{asked:#}"
        );
        assert!(asked["plan"]["hosts"].as_array().unwrap().len() == 2);
        w.mfsctl(&["failover", "--to", "cs"], 60)
            .assert_exit(2)
            .assert_output(&["no master of that name"]);
        w.mfsctl(&["failover"], 120).assert_exit(3).assert_output(&["no terminal to ask on"]);
        w.sh(&active, IS_SERVING);
    }),
    ("the_standby_takes_over_and_a_second_run_has_nothing_to_do", |w| {
        let from = serving_master(w);
        let to = non_serving_master(w);
        let ran = w.mfsctl(&["failover", "--yes", "--format", "json"], TIMEOUT_SECS).assert_exit(0);
        let told = ran.json();
        assert_eq!(
            (told["result"].as_str(), told["to"].as_str()),
            (Some("done"), Some(to.as_str()))
        );

        let gap = told["receipt"]["gap_ms"].as_u64().expect("a probe saw the gap");
        println!(
            "  {from} -> {to}: {:.1} s, gap {:.1} s",
            told["receipt"]["total_ms"].as_f64().unwrap() / 1000.0,
            gap as f64 / 1000.0
        );
        assert!(told["receipt"]["phases"].as_array().unwrap().len() >= 10, "{told:#}");
        assert_passive(w, &from);

        w.mfsctl(&["failover", "--to", &to, "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["history"], 30).assert_exit(0).assert_output(&["failover", "done"]);
        assert_all_writes_present(w);
    }),
    ("switchover_is_refused_while_out_of_sync", |w| {
        let from = serving_master(w);
        let to = non_serving_master(w);
        w.sh(&to, "drbdadm disconnect mfs");
        w.mfsctl(&["failover", "--yes"], 180)
            .assert_exit(3)
            .assert_output(&["replication-in-sync", "nothing was changed"]);
        w.sh(&from, IS_SERVING);
        w.sh(&to, "drbdadm connect mfs");
        wait_until_ready_to_take_over(w, &to);
    }),
    ("old_master_keeps_serving_if_the_standby_is_not_elected", |w| {
        let from = serving_master(w);
        let to = non_serving_master(w);
        let served = w.sh(&from, "cut -d' ' -f22 /proc/$(pgrep -x mfsmaster | head -n 1)/stat");
        w.sh(&to, "pkill -STOP keepalived");
        w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS)
            .assert_exit(6)
            .assert_output(&["keepalived elects this node", "serves as before"]);
        w.sh(&to, "pkill -CONT keepalived");
        assert_eq!(
            w.sh(&from, "cut -d' ' -f22 /proc/$(pgrep -x mfsmaster | head -n 1)/stat"),
            served,
            "it never stopped serving"
        );
        assert_eq!(w.sh(&from, "ls /run/mfs-ha/switchover 2>/dev/null | wc -l").trim(), "0");
        wait_until_ready_to_take_over(w, &to);
    }),
    ("a_second_operator_is_refused_meanwhile", |w| {
        let to = non_serving_master(w);
        let child = w.spawn_mfsctl(&w.inventory_arg(), &["failover", "--yes"]);
        w.wait_until("m1", "[ -s /run/lock/mfsctl-operator.lock.holder ]", 60);
        w.mfsctl(&["failover", "--yes"], 120)
            .assert_exit(5)
            .assert_output(&["another operator holds the lock", "switchover, since"]);
        wait_for_exit(child, Duration::from_secs(TIMEOUT_SECS), &["failover"]).assert_exit(0);
        w.sh(&to, IS_SERVING);
    }),
    ("killed_switchover_is_finished_by_the_next_run", |w| {
        for (number, point) in KILL_POINTS.iter().enumerate() {
            let from = serving_master(w);
            let to = non_serving_master(w);
            wait_until_ready_to_take_over(w, &to);
            w.wait_until_unlocked(["m1", "m2"]);

            // The timeline of an earlier switchover would meet a condition at once.
            w.sh(&from, "rm -f /run/mfs-ha/timeline");
            let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["failover", "--yes"]);
            let node = if point.on_target { &to } else { &from };
            let begin = Instant::now();
            while w.try_sh(node, point.condition, 20).0 != 0 {
                assert!(begin.elapsed() < Duration::from_secs(120), "point {number} never came");
                thread::sleep(Duration::from_millis(100));
            }

            child.kill().unwrap();
            let killed = wait_for_exit(child, Duration::from_secs(10), &["failover"]);
            w.wait_until_unlocked(["m1", "m2"]);
            let ran = w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);
            println!(
                "  killed {}: {:?}, then {:.0} s",
                point.name,
                killed.code,
                ran.elapsed.as_secs_f64()
            );
            w.sh(&to, IS_SERVING);
            assert_passive(w, &from);

            w.mfsctl(&["failover", "--to", &to, "--yes"], 120)
                .assert_exit(0)
                .assert_nothing_to_do();
        }
        assert_all_writes_present(w);
    }),
    ("master_saving_for_longer_than_stop_wait_is_not_killed", |w| {
        w.try_sh_with_input("cl", "sh", CREATE_MILLION_FILES.as_bytes(), 600);

        // The start option depends on whether a chunk is locked when mfsmaster stops, so both cases
        // are arranged.
        w.sh("cl", "touch /root/pause");
        w.wait_until("cl", "[ -e /root/paused ]", 60);
        let start = switch_over_with_slow_save(w);
        assert!(
            start
                .lines()
                .rfind(|line| line.contains("start option"))
                .is_some_and(|line| line.ends_with("none")),
            "{start}"
        );
        w.sh("cl", "rm /root/pause /root/paused");

        abandon_write_lock(w);
        let start = switch_over_with_slow_save(w);
        assert!(start.contains("their locks are released"), "{start}");
        assert!(
            start.contains("metadata: metadata.mfs at version"),
            "the final save was not used:\n{start}"
        );
        assert!(
            start
                .lines()
                .rfind(|line| line.contains("start option"))
                .is_some_and(|line| line.ends_with("-a")),
            "{start}"
        );
        assert_all_writes_present(w);

        let (code, said) = w.try_sh(
            "cl",
            "cd /mnt/mfs/many && mfsrmsnapshot s[0-9]* && cd / && rm -r /mnt/mfs/many",
            600,
        );
        assert_eq!(code, 0, "{said}");
    }),
    ("failback_returns_to_the_preferred_master", |w| {
        if serving_master(w) == "m1" {
            w.mfsctl(&["failback", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
            w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);
        }
        wait_until_ready_to_take_over(w, "m1");
        w.mfsctl(&["failback", "--wait", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.sh("m1", IS_SERVING);
        w.mfsctl(&["failback", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.sh("cl", "touch /root/stop");
        assert_all_writes_present(w);
    }),
    ("advised_command_recovers_when_neither_master_serves", |w| {
        for node in ["m2", "m1"] {
            w.sh(node, "systemctl stop keepalived");
        }
        w.wait_until(
            "m1",
            "drbd; drbd | grep 'cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate'",
            120,
        );

        let advice = ["failover", "--force"];
        w.mfsctl(&["failover", "--yes"], 180)
            .assert_exit(3)
            .assert_output(&[&format!("`mfsctl {}`", advice.join(" "))]);
        w.mfsctl(&[&advice[..], &["--dry-run"]].concat(), 180)
            .assert_exit(0)
            .assert_output(&["both sides hold the same data", "leave it on"]);
        w.mfsctl(&[&advice[..], &["--yes"]].concat(), TIMEOUT_SECS).assert_exit(0);

        let other = non_serving_master(w);
        w.sh(&other, "systemctl start keepalived");
        wait_until_ready_to_take_over(w, &other);
        w.mfsctl(&["failback", "--wait", "--yes"], TIMEOUT_SECS).assert_exit(0);
    }),
    ("provision_recovers_when_neither_master_serves", |w| {
        w.sh("cl", "cd /mnt/mfs && { setsid sleep 300 >/dev/null 2>&1 </dev/null & }");
        for node in ["m2", "m1"] {
            w.sh(node, "systemctl stop keepalived");
        }

        w.wait_until(
            "m1",
            "drbd; drbd | grep 'cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate'",
            120,
        );

        // The client's mount hangs at planning time, and is in use once a master is back.
        let ran = w
            .mfsctl(&["provision", "--yes"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["mount /mnt/mfs again: it does not answer"]);
        assert!(
            !format!("{}{}", ran.stdout, ran.stderr).contains("FAILED"),
            "{}{}",
            ran.stdout,
            ran.stderr
        );

        wait_until_ready_to_take_over(w, &non_serving_master(w));
        w.mfsctl(&["failback", "--wait", "--yes"], TIMEOUT_SECS).assert_exit(0);
    }),
    ("force_is_refused_while_the_active_master_is_reachable", |w| {
        w.mfsctl(&["failover", "--force", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["both masters can be reached"]);
        w.mfsctl(&["failover", "--force", "--to", "m2", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["m1 can be reached and is Primary"]);
        w.mfsctl(&["failover", "--dead", "m1"], 30).assert_exit(2);
        w.sh("m1", IS_SERVING);
    }),
    ("force_needs_no_dead_option_with_quorum", |w| {
        // Without keepalived there is no automatic failover.
        w.sh("m2", "systemctl stop keepalived");
        w.lab().cut_power("m1").unwrap();
        w.wait_until("m2", "drbd | grep -q 'cs:WFConnection'", 60);

        let told = w
            .mfsctl(&["failover", "--force", "--dry-run"], 180)
            .assert_exit(0)
            .assert_output(&["m2 takes over without m1", "nothing that was acknowledged"]);
        assert!(
            told.stdout.contains("unknown:")
                && told.stdout.contains("wait until keepalived elects this node"),
            "{}",
            told.stdout
        );

        w.mfsctl(&["failover", "--force", "--dead", "m2"], 180).assert_exit(2);
        let ran = w.mfsctl(&["failover", "--force", "--yes"], TIMEOUT_SECS).assert_exit(0);
        println!("  m2 serves after {:.0} s of --force", ran.elapsed.as_secs_f64());
        w.sh("m2", IS_SERVING);
        w.wait_until("cl", "cat /mnt/mfs/numbers >/dev/null", 120);
        w.lab().boot("m1").unwrap();
        w.lab().wait_for_ssh("m1", Duration::from_secs(120)).unwrap();
        wait_until_ready_to_take_over(w, "m1");
        assert_passive(w, "m1");
        assert_all_writes_present(w);
    }),
    ("force_requires_the_dead_option_without_quorum", |w| {
        w.sh("m1", "systemctl stop keepalived");
        w.lab().cut_power("m2").unwrap();
        w.lab().cut_power("cs").unwrap();
        w.wait_until("m1", "drbd | grep -q 'cs:WFConnection'", 60);
        w.mfsctl(&["failover", "--force", "--yes"], 180)
            .assert_exit(3)
            .assert_output(&["m2 must be off and stay off", "--dead m2"]);
        assert_ne!(w.try_sh("m1", IS_SERVING, 20).0, 0, "a refusal changes nothing");

        w.mfsctl(&["failover", "--force", "--dead", "m2"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["m1 serves"]);
        w.sh("m1", IS_SERVING);
        for node in ["cs", "m2"] {
            w.lab().boot(node).unwrap();
            w.lab().wait_for_ssh(node, Duration::from_secs(120)).unwrap();
        }

        wait_until_ready_to_take_over(w, "m2");
        assert_passive(w, "m2");
        w.wait_until("cl", "cat /mnt/mfs/numbers >/dev/null", 180);
        assert_all_writes_present(w);
        w.wait_until("m1", "[ ! -e /var/lib/mfs-ha/holding ]", 60);
    }),
];

/// A moment of a switchover at which mfsctl is killed.
struct SwitchoverKillPoint {
    name: &'static str,
    on_target: bool,
    condition: &'static str,
}

const KILL_POINTS: &[SwitchoverKillPoint] = &[
    SwitchoverKillPoint {
        name: "while the active node yields",
        on_target: false,
        condition: "[ -e /run/mfs-ha/yield ]",
    },
    SwitchoverKillPoint {
        name: "while the master stops",
        on_target: false,
        condition: "grep -q 'demote: begin' /run/mfs-ha/timeline",
    },
    SwitchoverKillPoint {
        name: "after the point of no return",
        on_target: true,
        condition: "drbd | grep -q ' ro:Primary/'",
    },
];

/// Returns the master that has the virtual IP and a listening mfsmaster. Panics if there is none.
pub fn serving_master(w: &LabWorld) -> String {
    let is_serving = |node: &&str| w.try_sh(node, IS_SERVING, 20).0 == 0;
    let mut nodes = ["m1", "m2"].into_iter().filter(is_serving);
    nodes.next().expect("a master serves").to_owned()
}

fn non_serving_master(w: &LabWorld) -> String {
    if serving_master(w) == "m1" { "m2".to_owned() } else { "m1".to_owned() }
}

/// Waits until a node reports itself healthy and DRBD is in sync.
fn wait_until_ready_to_take_over(w: &LabWorld, node: &str) {
    w.wait_until(
        node,
        "[ \"$(cat /run/mfs-ha/health)\" = 0 ] && drbd | grep -q 'cs:Connected \
         .*ds:UpToDate/UpToDate'",
        120,
    );
}

/// Asserts that a node has no mfsmaster, no mounted volume and no virtual IP.
fn assert_passive(w: &LabWorld, node: &str) {
    assert_ne!(
        w.try_sh(
            node,
            "pgrep -x mfsmaster || mountpoint -q /data/drbd || ip -o -4 addr | grep -q \
             '172.16.1.47/'",
            20
        )
        .0,
        0,
        "{node}"
    );
}

/// Asserts that the writer saw no error and that every number it counted as written is in the file.
fn assert_all_writes_present(w: &LabWorld) {
    assert_eq!(w.try_sh("cl", "cat /root/errors", 20).0, 1, "a client saw an error");
    let written: u64 = w.sh("cl", "cat /root/written").trim().parse().unwrap();
    let count: u64 = w
        .sh(
            "cl",
            &format!(
                "awk '$1 + 0 >= 1 && $1 + 0 <= {written}' /mnt/mfs/numbers | sort -un | wc -l"
            ),
        )
        .trim()
        .parse()
        .unwrap();
    assert_eq!(count, written, "acknowledged numbers are missing");
}

/// Switches over while the final save outlasts `STOP_WAIT`, and asserts that mfsmaster was not
/// killed. Returns what the new master logged about its metadata.
fn switch_over_with_slow_save(w: &LabWorld) -> String {
    let from = serving_master(w);
    let to = non_serving_master(w);
    wait_until_ready_to_take_over(w, &to);
    w.sh(
        &from,
        "sed -i 's/^STOP_WAIT=.*/STOP_WAIT=10/' /etc/mfs-ha.conf && systemctl restart mfs-ha",
    );

    // Whether a switchover skips the final save depends on measured times. It never does so after
    // an interrupted save.
    w.sh(
        &from,
        "cd /data/drbd/mfs && touch metadata.mfs.back.tmp && chown --reference=. \
         metadata.mfs.back.tmp",
    );

    let began_at = w.sh(&to, "date +%s");
    // mfsmaster has the nice value -19. Without real-time priority, the script could not stop it
    // again before the save has ended.
    w.sh(
        &from,
        &format!("chrt -f 50 setsid -f sh -c '{THROTTLE_MASTER}' >/dev/null 2>&1 </dev/null"),
    );
    w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);

    let said = w.sh(&from, "journalctl -t mfs-ha --no-pager -o cat | grep demote: | tail -n 8");
    let stop_seconds: Option<f64> = said
        .split_once("mfsmaster stopped [+")
        .and_then(|(_, rest)| rest.split_once('s')?.0.parse().ok());
    println!("  mfsmaster stopped after {stop_seconds:?} s");
    assert!(
        stop_seconds.is_some_and(|seconds| seconds > 10.0),
        "the save did not outlast STOP_WAIT:\n{said}"
    );
    assert!(!said.contains("killing"), "{said}");

    let start = w.sh(
        &to,
        &format!(
            "journalctl -u moosefs-master --since @{} --no-pager -o cat | grep 'metadata: '",
            began_at.trim()
        ),
    );
    w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
    start
}

/// Leaves a chunk locked for two minutes, by killing a second mount while its write waits for the
/// chunkserver.
fn abandon_write_lock(w: &LabWorld) {
    wait_until_ready_to_take_over(w, &non_serving_master(w));
    let active = serving_master(w);
    w.sh(
        "cl",
        "mkdir -p /mnt/second && mfsmount /mnt/second -H mfsmaster && echo first \
         >/mnt/second/locked",
    );

    let inode = w.sh("cl", "stat -c %i /mnt/second/locked");
    w.sh("cs", "pkill -STOP -x mfschunkserver");
    w.sh("cl", "setsid sh -c 'echo second >>/mnt/second/locked' >/dev/null 2>&1 </dev/null &");
    w.wait_until(
        &active,
        &format!("[ $(grep -c '|WRITE({},' /data/drbd/mfs/changelog.0.mfs) -ge 2 ]", inode.trim()),
        10,
    );
    w.sh("cl", "pkill -KILL -nx mfsmount && umount -l /mnt/second");
    w.sh("cs", "pkill -CONT -x mfschunkserver");
}
