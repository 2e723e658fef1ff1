//! Tests maintenance mode and rolling upgrades between two real package releases while a client
//! writes checksummed files. Upgrades are refused, halted, stuck, and killed and run again.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::chaos::client::{self, RecorderRun};
use crate::harness::{LabWorld, wait_for_exit};

const NEXT_VERSION: &str = "3.0.118-1";
const CHUNKSERVERS: [&str; 3] = ["cs1", "cs2", "cs3"];
const NODES: [&str; 7] = ["m1", "m2", "cs1", "cs2", "cs3", "cl1", "cl2"];
const APT_SOURCES_FILE: &str = "/etc/apt/sources.list.d/mfsctl-moosefs.list";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1500;
/// Prints the start time of the chunkserver's process, in ticks since boot.
const PRINT_START_TIME: &str = "cut -d' ' -f22 /proc/$(systemctl show -p MainPID \
                                moosefs-chunkserver | cut -d= -f2)/stat";
const LIST_CHUNK_FILES: &str = "find /mnt/mfs1 -name \"chunk_*.mfs\"";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_provisioned_cluster_starts", |w| {
        w.start_cluster();
        client::install_recorder(w, &["cl1", "cl2"], "172.16.9.47", &["m1", "m2"]);
    }),
    ("maintenance_is_switched_shown_and_ends_by_itself", |w| {
        w.mfsctl(&["maintenance", "on", "m1"], 60)
            .assert_exit(2)
            .assert_output(&["is not a chunkserver"]);
        w.mfsctl(&["maintenance", "off", "cs1"], 120).assert_exit(0);
        w.mfsctl(&["maintenance", "on", "cs1", "--for", "90s", "--reason", "a test"], 180)
            .assert_exit(0)
            .assert_output(&["a test"]);

        let seen = w.sh("m1", "mfscli -n -H 172.16.9.47 -SCS -s '|'");
        assert!(
            seen.lines().any(|l| l.contains("172.16.9.43") && l.contains("maintenance_on")),
            "{seen}"
        );

        w.mfsctl(&["status"], 120).assert_exit(0).assert_output(&["is in maintenance", "ends in"]);
        w.mfsctl(&["maintenance", "on", "cs2"], 120)
            .assert_exit(3)
            .assert_output(&["cs1 is in maintenance", "nothing was changed"]);

        // A timer on the masters ends the maintenance.
        let ended = w.wait_until(
            "m1",
            "mfscli -n -H 172.16.9.47 -SCS -s '|' | grep 172.16.9.43 | grep -q maintenance_off",
            240,
        );
        println!("  ended by itself after {:.0} s more", ended.as_secs_f64());
        w.wait_until("m1", "[ -z \"$(ls /var/lib/mfsctl/maintenance)\" ]", 120);
        w.wait_until("m2", "[ -z \"$(ls /var/lib/mfsctl/maintenance)\" ]", 120);
        w.mfsctl(&["maintenance", "on", "cs1"], 180).assert_exit(0);
        w.mfsctl(&["maintenance", "off", "cs1"], 180).assert_exit(0);
        w.mfsctl(&["maintenance", "show", "--format", "json"], 120).assert_exit(0);
    }),
    ("there_is_nothing_to_upgrade_to_and_what_is_not_offered_is_refused", |w| {
        w.mfsctl(&["upgrade", "all", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["upgrade", "chunkservers", "--to", "3.0.118", "--yes"], 400)
            .assert_exit(3)
            .assert_output(&["3.0.118 is not offered"]);
    }),
    ("each_refusal_changes_nothing", |w| {
        for node in NODES {
            w.sh(
                node,
                &format!(
                    "sed -i 's/ main$/ main next/' {APT_SOURCES_FILE} && grep -q 'main next' \
                     {APT_SOURCES_FILE}"
                ),
            );
        }

        let chunkservers = ["upgrade", "chunkservers", "--yes"];
        w.mfsctl(&chunkservers, 400)
            .assert_exit(3)
            .assert_output(&["order", "masters, metaloggers, chunkservers, clients"]);
        w.mfsctl(&["upgrade", "all", "--dry-run"], 400).assert_exit(0).assert_output(&[
            "install moosefs-chunkserver=3.0.118-1",
            "stop the old mfschunkserver",
        ]);

        let all = ["upgrade", "all", "--yes"];
        w.sh("cs2", "apt-mark hold moosefs-chunkserver");
        w.mfsctl(&all, 400).assert_exit(3).assert_output(&[
            "packages-not-held",
            "cs2: moosefs-chunkserver",
            "nothing was changed",
        ]);
        w.sh("cs2", "apt-mark unhold moosefs-chunkserver");
        w.sh(
            "cl1",
            "mkdir /mnt/mfs/one && mfssetgoal -r 1 /mnt/mfs/one && echo x >/mnt/mfs/one/file && \
             sync /mnt/mfs/one/file",
        );
        w.mfsctl(&all, 400).assert_exit(3).assert_output(&["no-goal-1", "--accept-goal-1"]);

        // Raise the goal before deleting. A deleted file would still count, because a client keeps
        // files that it had open for minutes.
        w.sh("cl1", "mfssetgoal -r 2 /mnt/mfs/one && rm -r /mnt/mfs/one");

        // Request three copies, then take one of the three chunkservers away.
        w.sh(
            "cl1",
            "mkdir /mnt/mfs/three && mfssetgoal -r 3 /mnt/mfs/three && head -c 3000000 \
             /dev/urandom >/mnt/mfs/three/file && sync /mnt/mfs/three/file",
        );
        wait_until_fully_replicated(w);
        w.sh(
            "cs3",
            "systemctl kill -s KILL moosefs-chunkserver; systemctl stop moosefs-chunkserver",
        );
        w.mfsctl(&all, 400).assert_exit(3).assert_output(&[
            "chunkservers-connected",
            "cs3 is offline",
            "chunks-safe",
        ]);
        w.sh(
            "cs3",
            "systemctl reset-failed moosefs-chunkserver; systemctl start moosefs-chunkserver",
        );
        wait_until_fully_replicated(w);
        for node in NODES {
            let installed = w.sh(node, "dpkg-query -W -f '${Version}\\n' 'moosefs-*' | sort -u");
            assert!(!installed.contains(NEXT_VERSION), "{node}: {installed}");
        }
    }),
    ("masters_and_metaloggers_are_upgraded_while_a_client_writes", |w| {
        let client = RecorderRun::start(w, "cl1", "cl2", "masters".to_owned());
        let ran = w.mfsctl(&["upgrade", "masters", "--yes"], TIMEOUT_SECS).assert_exit(0);
        println!("  masters: {:.0} s", ran.elapsed.as_secs_f64());
        let ran = w.mfsctl(&["upgrade", "metaloggers", "--yes"], TIMEOUT_SECS).assert_exit(0);
        println!("  metaloggers: {:.0} s", ran.elapsed.as_secs_f64());
        client.finish_and_assert_no_loss("masters and metaloggers");
        for node in ["m1", "m2"] {
            assert_eq!(w.sh(node, "dpkg-query -W -f '${Version}' moosefs-master"), NEXT_VERSION);
            assert_eq!(
                w.sh(node, "dpkg-query -W -f '${Version}' moosefs-metalogger"),
                NEXT_VERSION
            );
        }
        w.mfsctl(&["upgrade", "masters", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
    }),
    ("failed_chunkserver_halts_the_upgrade_and_the_others_are_untouched", |w| {
        let began = CHUNKSERVERS.map(|s| w.sh(s, PRINT_START_TIME));
        // Make every start of the unit fail, whatever is installed.
        set_commands_before_start(w, "cs1", &["/bin/false"]);

        let ran = w
            .mfsctl(&["upgrade", "chunkservers", "--yes", "--wait", "1m"], TIMEOUT_SECS)
            .assert_exit(4);
        let ran = ran.assert_output(&[
            "cs1:",
            "in maintenance, which expires in",
            "not upgraded: cs2, cs3",
        ]);
        println!("  halted after {:.0} s", ran.elapsed.as_secs_f64());
        assert_eq!(
            (w.sh("cs2", PRINT_START_TIME), w.sh("cs3", PRINT_START_TIME)),
            (began[1].clone(), began[2].clone())
        );

        set_commands_before_start(w, "cs1", &[]);
    }),
    ("chunkservers_are_upgraded_stuck_ones_too_while_a_client_writes", |w| {
        let client = RecorderRun::start(w, "cl1", "cl2", "servers".to_owned());
        // cs2 is suspended repeatedly, so its stop never finishes by itself.
        w.try_sh_with_input(
            "cs2",
            "cat >/root/stuck.sh && systemd-run -q --unit=stuck sh /root/stuck.sh",
            FREEZE_ON_STOP.as_bytes(),
            60,
        );
        let ran = w
            .mfsctl(&["upgrade", "chunkservers", "--yes", "--stop-within", "60s"], TIMEOUT_SECS)
            .assert_exit(0);
        println!("  three chunkservers: {:.0} s", ran.elapsed.as_secs_f64());
        ran.assert_output(&["sent TERM", "cs3: upgraded to"]);
        client.finish_and_assert_no_loss("chunkservers");
        assert_chunkservers_upgraded(w);
    }),
    ("second_process_holding_the_data_lock_is_reported_and_killed", |w| {
        w.sh(
            "cs3",
            "systemctl stop moosefs-chunkserver && systemd-run -q --unit=second \
             /usr/sbin/mfschunkserver -f start",
        );
        replace_chunkserver_binary(w, "cs3");
        w.wait_until(
            "m1",
            "mfscli -n -H 172.16.9.47 -SCS -s '|' | grep 172.16.9.45 | grep -q maintenance_off",
            120,
        );
        w.mfsctl(&["upgrade", "chunkservers", "--yes"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["a second mfschunkserver", "has locked"]);
        assert_chunkservers_upgraded(w);
    }),
    ("upgrade_killed_at_ten_points_finishes_without_restarting_upgraded_nodes", |w| {
        CHUNKSERVERS.iter().for_each(|s| replace_chunkserver_binary(w, s));
        let mut began: Vec<Option<String>> = vec![None; 3];
        for (number, (node, point)) in KILL_POINTS.iter().enumerate() {
            let mut struck = kill_upgrade_at(w, node, point);
            if !struck {
                // What the killed mfsctl left running has passed this point on its own, so start
                // over and run up to it.
                CHUNKSERVERS.iter().for_each(|s| replace_chunkserver_binary(w, s));
                began = vec![None; 3];
                struck = kill_upgrade_at(w, node, point);
            }

            assert!(struck, "{number}: {node}: {point}: never came");
            println!("  {number}: killed at {node}: {point}");
            // Chunkservers that were upgraded before this run must not have been restarted by it.
            for (at, server) in CHUNKSERVERS.iter().enumerate() {
                let now = w.try_sh(server, PRINT_START_TIME, 30).1;
                if let Some(before) = &began[at] {
                    assert_eq!(&now, before, "{server} was done, and was restarted");
                }
                if runs_installed_binary(w, server) {
                    began[at] = Some(now);
                }
            }
        }

        w.wait_until_unlocked(["m1", "m2"]);
        w.mfsctl(&["upgrade", "chunkservers", "--yes"], TIMEOUT_SECS).assert_exit(0);
        for (at, server) in CHUNKSERVERS.iter().enumerate() {
            if let Some(before) = &began[at] {
                assert_eq!(
                    &w.sh(server, PRINT_START_TIME),
                    before,
                    "{server} was done, and was restarted"
                );
            }
        }
        assert_chunkservers_upgraded(w);
    }),
    ("clients_come_last_and_a_mount_in_use_is_named", |w| {
        w.sh(
            "cl1",
            "cd /mnt/mfs && systemd-run -q --unit=holder --working-directory=/mnt/mfs sleep 600",
        );
        w.mfsctl(&["upgrade", "clients", "--yes"], TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["cl1", "is in use"]);
        assert_eq!(
            w.sh("cl2", "dpkg-query -W -f '${Version}' moosefs-client"),
            NEXT_VERSION,
            "the others are done"
        );

        w.sh("cl1", "systemctl stop holder");
        w.mfsctl(&["upgrade", "all", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["upgrade", "all", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["upgrade", "all", "--to", "3.0.117", "--yes"], 400)
            .assert_exit(3)
            .assert_output(&["not-older"]);
        w.sh("cl1", "rm -r /mnt/mfs/three");
    }),
];

/// Upgrades in which cs1 comes back with fewer chunks than mfsctl counted before its restart.
pub const CHUNK_COUNT_SCENARIOS: &[LabScenario] = &[
    ("chunks_deleted_during_the_upgrade_are_not_waited_for", |w| {
        write_small_files(w, "/mnt/mfs/deleted", 3);
        replace_chunkserver_binary(w, "cs1");

        // A failed start halts the upgrade, which has stored the chunk count for its next run.
        set_commands_before_start(w, "cs1", &["false"]);
        w.mfsctl(&["upgrade", "chunkservers", "--yes", "--wait", "1m"], TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["in maintenance, which expires in"]);
        w.sh("m1", "grep 'chunks=30' /var/lib/mfsctl/maintenance/172.16.9.43:9422");
        set_commands_before_start(w, "cs1", &[]);
        w.sh("cs1", "systemctl reset-failed && systemctl start moosefs-chunkserver");
        w.wait_until("m1", "mfscli -n -H 172.16.9.47 -SCS -s '|' | grep '9.43|.*on|30|'", 120);

        // Truncation frees the chunks at once, whereas deleted files would stay in the trash.
        w.sh("cl1", "truncate -s 0 /mnt/mfs/deleted/*");
        w.wait_until("cs1", &format!("[ -z \"$({LIST_CHUNK_FILES})\" ]"), 400);

        w.mfsctl(&["upgrade", "chunkservers", "--yes", "--wait", "2m"], TIMEOUT_SECS)
            .assert_exit(0);
        assert!(runs_installed_binary(w, "cs1"));
        w.sh("m1", "mfscli -n -H 172.16.9.47 -SCS | grep 172.16.9.43 | grep maintenance_off");
    }),
    ("chunkserver_that_returns_without_its_chunks_halts_the_upgrade", |w| {
        write_small_files(w, "/mnt/mfs/lost", 1);
        CHUNKSERVERS.iter().for_each(|s| replace_chunkserver_binary(w, s));
        let delete_chunks = format!("{LIST_CHUNK_FILES} -delete");
        set_commands_before_start(w, "cs1", &[&delete_chunks, "rm -f /mnt/mfs1/.chunkdb"]);

        let upgrade = ["upgrade", "chunkservers", "--yes", "--accept-goal-1", "--wait", "1m"];
        w.mfsctl(&upgrade, TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["waiting until cs1 is back: 0 of its", "not upgraded: cs2, cs3"]);
        assert!(!runs_installed_binary(w, "cs2") && !runs_installed_binary(w, "cs3"));
    }),
];

/// Makes systemd run these commands before each start of the node's chunkserver, instead of those
/// from an earlier call.
fn set_commands_before_start(w: &LabWorld, node: &str, commands: &[&str]) {
    let directory = "/run/systemd/system/moosefs-chunkserver.service.d";
    let settings: String = commands.iter().map(|line| format!("ExecStartPre={line}\n")).collect();
    w.sh(
        node,
        &format!(
            "mkdir -p {directory} && echo '[Service]\n{settings}' >{directory}/test.conf && \
             systemctl daemon-reload"
        ),
    );
}

/// Creates `directory` with 30 files of one chunk each, and waits for their `goal` replicas.
fn write_small_files(w: &LabWorld, directory: &str, goal: u8) {
    w.sh(
        "cl1",
        &format!(
            "mkdir {directory} && cd {directory} && mfssetgoal {goal} . && for name in $(seq 30); \
             do echo text >$name; done && sync ./*"
        ),
    );
    wait_until_fully_replicated(w);
}

/// Suspends the chunkserver as soon as its stop begins, and keeps doing so, because systemd resumes
/// the processes that it stops.
const FREEZE_ON_STOP: &str = "p=$(systemctl show -p MainPID moosefs-chunkserver | cut -d= -f2)
until [ $(systemctl is-active moosefs-chunkserver) = deactivating ]; do sleep 0.02; done
echo 1 >/sys/fs/cgroup/system.slice/moosefs-chunkserver.service/cgroup.freeze
while [ -e /proc/$p ]; do kill -STOP $p; sleep 0.05; done
";

/// The moments of a rolling upgrade in order, as node and shell condition.
const KILL_POINTS: [(&str, &str); 10] = [
    ("m1", "[ -s /run/lock/mfsctl-operator.lock.holder ]"),
    ("m1", "grep -q 'upgrade to' /var/lib/mfsctl/maintenance/172.16.9.43:9422"),
    ("cs1", "! systemctl is-active -q moosefs-chunkserver"),
    (
        "cs1",
        "[ \"$(ps -o etimes= -p $(systemctl show -p MainPID moosefs-chunkserver | cut -d= -f2))\" \
         -le 10 ]",
    ),
    ("m1", "grep -q 'upgrade to' /var/lib/mfsctl/maintenance/172.16.9.44:9422"),
    ("cs2", "! systemctl is-active -q moosefs-chunkserver"),
    ("m1", "! ls /var/lib/mfsctl/maintenance | grep -q 172.16.9.44"),
    ("m1", "grep -q 'upgrade to' /var/lib/mfsctl/maintenance/172.16.9.45:9422"),
    ("cs3", "! systemctl is-active -q moosefs-chunkserver"),
    ("m1", "mfscli -n -H 172.16.9.47 -SCS -s '|' | grep 172.16.9.45 | grep -q maintenance_on"),
];

/// Starts the upgrade of the chunkservers and kills mfsctl once a shell condition holds on `node`.
/// Returns `false` if the upgrade ended or timed out before that.
fn kill_upgrade_at(w: &LabWorld, node: &str, condition: &str) -> bool {
    w.wait_until_unlocked(["m1", "m2"]);
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["upgrade", "chunkservers", "--yes"]);
    let begin = Instant::now();
    let mut reached = true;
    while w.try_sh(node, condition, 30).0 != 0 {
        if child.try_wait().unwrap().is_some() || begin.elapsed() > Duration::from_secs(600) {
            reached = false;
            break;
        }
        thread::sleep(Duration::from_millis(100));
    }
    let _ = child.kill();
    wait_for_exit(child, Duration::from_secs(10), &["upgrade"]);
    reached
}

/// Replaces the chunkserver's executable with a copy, so that the running process is outdated, as
/// right after a package upgrade.
fn replace_chunkserver_binary(w: &LabWorld, node: &str) {
    w.sh(
        node,
        "cp /usr/sbin/mfschunkserver /usr/sbin/.new && mv -f /usr/sbin/.new \
         /usr/sbin/mfschunkserver",
    );
    assert!(!runs_installed_binary(w, node));
}

/// Returns whether the node's chunkserver runs the executable that is currently installed.
fn runs_installed_binary(w: &LabWorld, node: &str) -> bool {
    let line = "p=$(systemctl show -p MainPID moosefs-chunkserver | cut -d= -f2); [ \"$p\" -gt 0 ] \
                && [ \"$(stat -L -c %i /proc/$p/exe)\" = \"$(stat -c %i \
                /usr/sbin/mfschunkserver)\" ]";
    w.try_sh(node, line, 30).0 == 0
}

/// Waits until the master lists all three chunkservers and no chunk has fewer copies than its goal.
fn wait_until_fully_replicated(w: &LabWorld) {
    let line = "mfscli -n -H 172.16.9.47 -SIC -s '|' | awk -F'|' '/goal.copies.chunks/ && $3 > 0 \
                && $4 < $3 && $5 > 0 { bad = 1 } END { exit bad }' && [ $(mfscli -n -H 172.16.9.47 \
                -SCS -s '|' | grep -c '^chunk servers:') = 3 ]";
    w.wait_until("m1", line, 240);
}

/// Asserts that all three chunkservers run the new version, that none is in maintenance, and that
/// another upgrade has nothing to do.
fn assert_chunkservers_upgraded(w: &LabWorld) {
    for server in CHUNKSERVERS {
        assert_eq!(w.sh(server, "dpkg-query -W -f '${Version}' moosefs-chunkserver"), NEXT_VERSION);
        assert!(runs_installed_binary(w, server), "{server}");
    }
    let list = w.sh("m1", "mfscli -n -H 172.16.9.47 -SCS -s '|'");
    assert!(!list.contains("maintenance_on"), "{list}");
    w.mfsctl(&["upgrade", "chunkservers", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
}
