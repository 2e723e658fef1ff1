//! Tests `mfsctl reboot` on the smallest cluster, in which the masters are also chunkservers and
//! there is only one witness.

use std::time::Duration;

use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::harness::{LabWorld, stream_lines};
use crate::monitoring::doctor::{active_master, standby_master};
use crate::monitoring::remedies::apply_remedy;

const NODES: [&str; 4] = ["m1", "m2", "cs", "cl"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1200;

pub const SCENARIOS: &[LabScenario] = &[
    ("rolling_reboot_refuses_a_kernel_without_drbd", |w| {
        let standby = standby_master(w);
        let boot_ids = read_boot_ids(w);
        let install_kernel = "mkdir -p /boot && touch /boot/vmlinuz-99.0";
        let update = ["reboot", &standby, "--yes", "--if-needed", "--before", install_kernel];
        w.mfsctl(&update, TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["kernel 99.0, which has no DRBD module"]);
        apply_remedy(w, "reboot-unfinished");
        w.mfsctl(&["reboot", "--yes"], 120).assert_exit(3).assert_output(&["next-kernel"]);
        w.sh(&standby, "rm /boot/vmlinuz-99.0");
        assert_eq!(read_boot_ids(w), boot_ids);
    }),
    ("rolling_reboot_that_is_killed_three_times_gives_the_client_no_error", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        let old_ids = read_boot_ids(w);
        install_recorder(w, &["cl"], "", &[]);

        let client = RecorderRun::start(w, "cl", "cl", "reboot".to_owned());
        let log_boot_id = "cat /proc/sys/kernel/random/boot_id >>/root/hook-calls";
        let update = ["reboot", "--yes", "--before", log_boot_id, "--after", log_boot_id];
        kill_after_message(w, &update, "cs: rebooting");
        w.mfsctl(&["maintenance", "show"], 120).assert_output(&["rolling reboot"]);
        kill_after_message(w, &update, &format!("{standby}: rebooting"));
        kill_after_message(w, &update, &format!("let {standby} take over"));
        w.mfsctl(&update, TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["2 of 3 nodes finished", &format!("{active}: rebooting")]);
        client.finish_and_assert_no_loss("reboot");
        for ((node, old_id), new_id) in NODES.into_iter().zip(old_ids).zip(read_boot_ids(w)) {
            assert_eq!(old_id == new_id, node == "cl", "{node}");
            let expected_calls = if node == "cl" { Vec::new() } else { vec![old_id, new_id] };
            assert_eq!(
                w.sh(node, "touch /root/hook-calls && cat /root/hook-calls")
                    .lines()
                    .collect::<Vec<_>>(),
                expected_calls,
                "{node}"
            );
        }

        assert_eq!(active_master(w), standby);
        let status = w.mfsctl(&["status", "-v"], 120).assert_exit(0).stdout;
        let without_lab_name = status.replace(&w.name, "");
        assert!(!without_lab_name.contains("reboot"), "{status}");
    }),
    ("rolling_reboot_if_needed_reboots_only_the_node_that_asks", |w| {
        let old_ids = read_boot_ids(w);
        let command = ["reboot", "all", "--yes", "--if-needed"];
        w.sh("cl", "touch /run/reboot-required");
        let open_in_container = "unshare -m sh -c 'mount --bind /mnt/mfs /srv && exec sleep 600 \
                                 >/srv/in-use'";
        w.sh("cl", &format!("systemd-run --unit container {open_in_container}"));
        w.wait_until("cl", "test -e /mnt/mfs/in-use", 30);
        w.mfsctl(&command, 120).assert_exit(3).assert_output(&["files open"]);
        // The master goes on counting that file, and those of the previous scenario.
        w.sh("cl", "systemctl stop container");
        w.mfsctl(&command, TIMEOUT_SECS).assert_exit(0);
        let has_rebooted: Vec<bool> =
            old_ids.into_iter().zip(read_boot_ids(w)).map(|(old, new)| old != new).collect();
        assert_eq!(has_rebooted, NODES.map(|node| node == "cl"));
        w.mfsctl(&command, 120).assert_exit(0).assert_nothing_to_do();
    }),
];

fn read_boot_ids(w: &LabWorld) -> [String; 4] {
    NODES.map(|node| w.sh(node, "cat /proc/sys/kernel/random/boot_id").trim().to_owned())
}

/// Runs mfsctl, and kills it as soon as it has printed `message`.
#[track_caller]
fn kill_after_message(w: &LabWorld, args: &[&str], message: &str) {
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), args);
    let lines = stream_lines(child.stderr.take().unwrap());
    let mut output = String::new();
    while !output.contains(message)
        && let Ok(line) = lines.recv_timeout(Duration::from_secs(TIMEOUT_SECS))
    {
        output += &format!("{line}\n");
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(output.contains(message), "mfsctl has not printed {message:?}:\n{output}");
}
