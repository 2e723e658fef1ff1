//! Tests the smallest supported cluster: two masters and one witness, all of them chunkservers. It
//! must survive the loss of any one machine.

use std::time::Instant;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master};

const WITNESS: &str = "cs";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 300;

pub const SCENARIOS: &[LabScenario] = &[
    ("three_machines_are_healthy", |w| {
        w.start_cluster();
        w.wait_until_healthy(TIMEOUT_SECS);
        w.mfsctl(&["status", "--format", "json"], 120)
            .assert_exit(0)
            .assert_output(&["witnesses-few"]);
    }),
    ("three_machines_survive_the_loss_of_the_witness", |w| {
        assert_survives_power_cut(w, WITNESS, &active_master(w))
    }),
    ("three_machines_survive_the_loss_of_the_standby", |w| {
        assert_survives_power_cut(w, &standby_master(w), &active_master(w))
    }),
    ("three_machines_survive_the_loss_of_the_active_master", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w))
    }),
];

/// Cuts the power of `lost`. Asserts that `survivor` serves, that the client can write and can read
/// all earlier files, and that the cluster becomes healthy when the machine is back.
pub fn assert_survives_power_cut(w: &LabWorld, lost: &str, survivor: &str) {
    write_files(w, &format!("before-{lost}"));
    // The active master is never safe to stop, because clients would wait for the failover.
    let expected_exit = if lost == active_master(w) { 3 } else { 0 };
    w.mfsctl(&["ok-to-stop", lost], 120).assert_exit(expected_exit);
    w.lab().cut_power(lost).unwrap();

    let begin = Instant::now();
    write_files(w, &format!("without-{lost}"));
    println!(
        "  the client had written its files {:.1} s after the power cut",
        begin.elapsed().as_secs_f64()
    );
    w.sh(survivor, "mfs-ha await serving 5");

    w.drop_page_cache("cl");
    let (code, text) = w.try_sh("cl", "sha256sum -c --quiet /root/checksums", TIMEOUT_SECS);
    assert!(code == 0, "files are lost without {lost}: {text}");

    w.lab().boot(lost).unwrap();
    w.wait_until_healthy(TIMEOUT_SECS);
}

/// Writes enough files that every chunkserver gets some, and records their checksums outside
/// MooseFS.
#[track_caller]
pub fn write_files(w: &LabWorld, prefix: &str) {
    let script = format!(
        "mountpoint -q /mnt/mfs || exit
        for number in $(seq 10); do
            file=/mnt/mfs/{prefix}-$number
            head -c 20000 /dev/urandom >/root/content && cp /root/content $file && sync $file || exit
            sha256sum /root/content | sed \"s|/root/content|$file|\" >>/root/checksums
        done"
    );
    let (code, text) = w.try_sh("cl", &script, 120);
    assert!(code == 0, "the client cannot write: exit {code}: {text}");
}
