//! Tests inventory changes while a client reads and writes: a new name for the virtual IP, and new
//! ports for the witnesses, the chunkservers and DRBD.

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::provisioning::renamed_nodes::{DRBD_UP_TO_DATE, PRINT_LONGEST_STALL_MS};

const WITNESSES: [&str; 3] = ["cs1", "cs2", "cl"];
/// The old and the new port of the witnesses.
const WITNESS_PORTS: [u16; 2] = [9479, 9579];
/// The old and the new port of the chunkservers.
const CHUNKSERVER_PORTS: [u16; 2] = [9422, 9522];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 600;
/// Keeps the mount busy and reads from the chunkservers. It drops the page cache before each read
/// (value 1), after turning off the log line for that (value 4).
const CLIENT_SCRIPT: &str = "exec >>/root/ticks 2>>/root/errors
echo 4 >/proc/sys/vm/drop_caches
cd /mnt/mfs && while sleep 0.5; do
    echo 1 >/proc/sys/vm/drop_caches
    cmp numbers /root/numbers >&2 && date +%s%N >written && cat written
done";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_with_a_file", |w| {
        w.start_cluster();
        w.wait_until("m1", DRBD_UP_TO_DATE, 180);
        let files = "cat >/root/client && seq 100000 >/root/numbers && cp /root/numbers \
                     /mnt/mfs/numbers && sync /mnt/mfs/numbers";
        let (code, text) = w.try_sh_with_input("cl", files, CLIENT_SCRIPT.as_bytes(), 60);
        assert!(code == 0, "{text}");
    }),
    ("new_virtual_ip_name_resolves_after_a_switchover", |w| {
        ensure_client_progresses(w);
        w.edit_inventory("name: mfsmaster", "name: mfs");
        // The mount keeps the old name as long as it is in use.
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["/mnt/mfs is in use"]);
        w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);
        ensure_client_progresses(w);
        stop_client_and_assert_no_errors(w);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        for node in ["m1", "m2", "cs1", "cs2", "cl"] {
            w.sh(node, "! grep -w mfsmaster /etc/hosts");
        }
        assert_converged_and_healthy(w);
    }),
    ("witness_port_changes_and_a_power_cut_fails_over", |w| {
        ensure_client_progresses(w);
        w.edit_inventory("witness_port: 9479", "witness_port: 9579");
        w.mfsctl(&["provision", "--limit", "masters", "--yes"], TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["nothing to do: all 2 hosts"]);

        // The masters still use the old port.
        w.mfsctl(&["provision", "--limit", &WITNESSES.join(","), "--yes"], TIMEOUT_SECS)
            .assert_exit(0);
        for witness in WITNESSES {
            assert_eq!(listening_ports(w, witness, WITNESS_PORTS), WITNESS_PORTS, "{witness}");
        }

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        for witness in WITNESSES {
            assert_eq!(listening_ports(w, witness, WITNESS_PORTS), [WITNESS_PORTS[1]], "{witness}");
        }

        stop_client_and_assert_no_errors(w);
        assert_converged_and_healthy(w);
        let active = active_master(w);
        let standby = standby_master(w);
        w.lab().cut_power(&active).unwrap();

        let took = w.wait_until(&standby, "mfs-ha await serving 10", 120);
        println!("  {standby} serves {:.0} s after the power cut of {active}", took.as_secs_f64());
        ensure_client_progresses(w);
        stop_client_and_assert_no_errors(w);
        w.lab().boot(&active).unwrap();
        w.wait_until_healthy(300);
    }),
    ("chunkserver_port_changes", |w| {
        ensure_client_progresses(w);
        w.edit_inventory("CSSERV_LISTEN_PORT: 9422", "CSSERV_LISTEN_PORT: 9522");
        // They reload one after the other, so a copy is always readable.
        let turn = "reload moosefs-chunkserver, and wait until its chunks are available again";
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_output(&[turn]);
        for server in ["cs1", "cs2"] {
            assert_eq!(
                listening_ports(w, server, CHUNKSERVER_PORTS),
                [CHUNKSERVER_PORTS[1]],
                "{server}"
            );
        }
        ensure_client_progresses(w);
        stop_client_and_assert_no_errors(w);
        assert_converged_and_healthy(w);
    }),
    ("drbd_port_changes", |w| {
        ensure_client_progresses(w);
        w.edit_inventory("port: 7788", "port: 7789");
        w.mfsctl(&["provision", "--limit", "m1", "--yes"], TIMEOUT_SECS)
            .assert_exit(3)
            .assert_output(&["DRBD on m1 and m2 could no longer communicate"]);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.wait_until("m1", DRBD_UP_TO_DATE, 60);
        w.sh("m1", "ss -Htn | grep -w 7789");
        ensure_client_progresses(w);
        stop_client_and_assert_no_errors(w);
        assert_converged_and_healthy(w);
    }),
];

/// Starts the client unless it is running, and waits until it makes progress.
#[track_caller]
fn ensure_client_progresses(w: &LabWorld) {
    w.sh(
        "cl",
        "systemctl is-active -q client || systemd-run -q --collect --unit=client sh /root/client",
    );
    w.wait_until(
        "cl",
        "n=$(wc -l </root/ticks); sleep 2; [ $(wc -l </root/ticks) -gt $n ] || { tail \
         /root/errors; false; }",
        120,
    );
}

/// Stops the client, prints its longest stall and asserts that it saw no error.
#[track_caller]
fn stop_client_and_assert_no_errors(w: &LabWorld) {
    w.sh("cl", "systemctl stop client");
    println!("  longest time between two writes: {} ms", w.sh("cl", PRINT_LONGEST_STALL_MS).trim());
    assert_eq!(w.sh("cl", "rm /root/ticks; cat /root/errors"), "", "the client saw errors");
}

/// Asserts that another `provision` has nothing to do and that the cluster becomes healthy.
#[track_caller]
fn assert_converged_and_healthy(w: &LabWorld) {
    w.mfsctl(&["provision", "--yes"], 240)
        .assert_exit(0)
        .assert_output(&["nothing to do: all 5 hosts"]);
    w.wait_until_healthy(300);
    w.mfsctl(&["status", "--check"], 120).assert_exit(0);
}

/// Returns those of `ports` on which the node listens.
fn listening_ports(w: &LabWorld, node: &str, ports: [u16; 2]) -> Vec<u16> {
    let sockets = w.sh(node, "ss -Htln");
    ports.into_iter().filter(|port| sockets.contains(&format!(":{port} "))).collect()
}
