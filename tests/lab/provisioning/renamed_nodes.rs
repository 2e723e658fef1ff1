//! Tests changes of host names and addresses while a client writes: first of a chunkserver, then of
//! a master, which is allowed only while it is the standby.

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{PERMANENT_FINDINGS, apply_nft_rules, wait_until_only_findings};
use crate::monitoring::remedies::apply_remedy;
use crate::provisioning::cluster_removal::run_and_kill_when;

const WRITER_SCRIPT: &str = "while :; do date +%s%N >/mnt/mfs/tick && date +%s%N; sleep 0.1; done";
/// Prints the longest time between two writes, in milliseconds.
pub const PRINT_LONGEST_STALL_MS: &str = "awk 'NR > 1 && $1 - last > most { most = $1 - last } { \
                                          last = $1 } END { print int(most / 1e6) }' /root/ticks";
pub const DRBD_UP_TO_DATE: &str = "drbd | grep -q 'ds:UpToDate/UpToDate'";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_serves_a_writer", |w| {
        w.start_cluster();
        w.wait_until("m1", DRBD_UP_TO_DATE, 180);
        w.sh(
            "cl",
            &format!("(setsid sh -c '{WRITER_SCRIPT}' >/root/ticks 2>/root/errors </dev/null &)"),
        );
    }),
    ("a_chunkserver_gets_another_address", |w| {
        change_address(w, "cs", "172.16.1.43", "172.16.1.53");
        w.edit_inventory("cs: {address: 172.16.1.43", "cs: {address: 172.16.1.53");
        provision_with_one_kill(w);
        // The chunkserver came back before the master noticed its absence.
        apply_remedy(w, "chunkserver-strange");
        assert_healthy_without_client_errors(w);
    }),
    ("the_standby_gets_another_name_and_address", |w| {
        w.sh("m1", "ip -o -4 addr | grep -q ' 172.16.1.47/'");
        set_hostname(w, "m2", "m9");
        change_address(w, "m2", "172.16.1.42", "172.16.1.52");
        w.edit_inventory("m2: {address: 172.16.1.42", "m9: {address: 172.16.1.52");
        provision_with_one_kill(w);
        assert_healthy_without_client_errors(w);
        w.mfsctl(&["failover", "--yes"], 240).assert_exit(0).assert_output(&["m9"]);
        w.sh("m2", "ip -o -4 addr | grep -q ' 172.16.1.47/'");
    }),
    ("renaming_the_active_master_is_refused", |w| {
        set_hostname(w, "m2", "m8");
        w.edit_inventory("m9: {address", "m8: {address");
        let before = w.sh("m2", "cat /etc/mfs-ha.conf /etc/drbd.d/*");
        let ran = w.mfsctl(&["provision", "--yes"], 240).assert_exit(3);
        println!("{}{}", ran.stdout, ran.stderr);
        ran.assert_output(&["refused, nothing was changed", "mfsctl switchover"]);
        assert_eq!(w.sh("m2", "cat /etc/mfs-ha.conf /etc/drbd.d/*"), before);
    }),
];

/// Changes a node's host name, as an administrator would.
fn set_hostname(w: &LabWorld, node: &str, name: &str) {
    w.sh(node, &format!("echo {name} >/etc/hostname && hostname {name}"));
}

/// Gives a node a new IP address. The old one stays for the test's own SSH access, but the bridge
/// drops its traffic to and from other machines.
fn change_address(w: &LabWorld, node: &str, old: &str, new: &str) {
    let change = format!(
        "dev=$(ip -o -4 addr show | awk '$4 ~ /^{old}\\// {{ print $2 }}'); ip addr del {old}/24 \
         dev $dev; ip addr add {new}/24 brd + dev $dev; ip addr add {old}/32 dev $dev"
    );
    w.sh(
        node,
        &format!(
            "(setsid sh -c \"{}\" >/root/moved 2>&1 </dev/null &)",
            change.replace('$', "\\$").replace('"', "\\\"")
        ),
    );
    w.wait_until(
        node,
        &format!("ip -o -4 addr | grep -q ' {new}/24' && ip -o -4 addr | grep -q ' {old}/32'"),
        30,
    );

    let table = format!("moved_{node}");
    apply_nft_rules(
        w,
        &format!(
            "add table bridge {table}; add chain bridge {table} forward {{ type filter hook \
             forward priority 0; policy accept; }}; add rule bridge {table} forward ip saddr {old} \
             drop; add rule bridge {table} forward ip daddr {old} drop"
        ),
    );
}

/// Runs `provision`, kills it once and runs it again. Asserts that it succeeds and then has nothing
/// more to do.
fn provision_with_one_kill(w: &LabWorld) {
    w.mfsctl(&["status", "--accept-new-host-keys"], 240);
    run_and_kill_when(w, &["provision", "--yes"], &|done| done.len() >= 3);
    let run = w.mfsctl(&["provision", "--yes"], 900);
    println!("{}{}", run.stdout, run.stderr);
    run.assert_exit(0);
    w.wait_until("m1", DRBD_UP_TO_DATE, 60);
    w.mfsctl(&["provision", "--yes"], 240).assert_exit(0).assert_nothing_to_do();
}

/// Waits until only the permanent findings remain, and asserts that the writer saw no error.
fn assert_healthy_without_client_errors(w: &LabWorld) {
    wait_until_only_findings(w, PERMANENT_FINDINGS);
    println!("  longest stall of the writer: {} ms", w.sh("cl", PRINT_LONGEST_STALL_MS).trim());
    assert_eq!(w.sh("cl", "cat /root/errors"), "", "the writer saw errors");
}
