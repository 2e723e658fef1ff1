//! Measures how many files a second the lab creates with group commit, against the same mfsmaster
//! without flushes. The entry point is [`run_throughput_benchmark`].

use std::process::Command;

use super::client::install_recorder;
use super::runner::{MASTERS, VIP, WRITER_NODE, unix_time_ms};
use super::{env_number, provision_or_attach};
use crate::harness::LabWorld;

const RUN_SECONDS: u64 = 6;
/// The numbers of processes, each with the limit of its ratio.
const CASES: [(usize, &str); 2] = [(1, "-"), (16, ">=0.60")];

/// Runs the benchmark and prints its rows. Returns whether all limits are met.
pub fn run_throughput_benchmark() -> bool {
    let world = provision_or_attach();
    install_recorder(&world, &[WRITER_NODE], VIP, &[]);
    let rounds = env_number("ROUNDS", 3);

    let mut baseline = Vec::new();
    let mut batched = Vec::new();
    for _ in 0..rounds {
        baseline.push(measure_with_save_mode(&world, 0, "disabled"));
        batched.push(measure_with_save_mode(&world, 2, "active"));
    }

    let mut has_met_limits = true;
    for (case, (processes, limit)) in CASES.into_iter().enumerate() {
        let median = |results: &[[f64; 2]]| {
            super::report::median(results.iter().map(|round| round[case])).unwrap().to_string()
        };
        let mut row = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/bench/row"));
        row.args([&format!("create x{processes}, lab with DRBD"), &median(&batched), "/s"]);
        row.args(["mfsmaster without flushes", &median(&baseline), limit, &rounds.to_string()]);
        has_met_limits &= row.status().unwrap().success();
    }
    has_met_limits
}

/// Restarts mfsmaster with this `CHANGELOG_SAVE_MODE`, and returns the files a second for each of
/// the [`CASES`].
fn measure_with_save_mode(world: &LabWorld, save_mode: u8, expected_state: &str) -> [f64; 2] {
    let active = MASTERS
        .into_iter()
        .find(|master| world.try_sh(master, "mountpoint -q /data/drbd", 20).0 == 0)
        .unwrap();

    // The end of the session releases the files of the last run, which would otherwise burden this
    // one.
    world.sh(WRITER_NODE, "umount /mnt/mfs && mount /mnt/mfs");
    world.sh(
        active,
        &format!(
            "sed -i 's/^CHANGELOG_SAVE_MODE.*/CHANGELOG_SAVE_MODE = {save_mode}/' \
             /etc/mfs/mfsmaster.cfg"
        ),
    );
    world.sh(active, "mfs-ha restart-master && sync");
    world.wait_until(
        active,
        &format!("grep -x state={expected_state} /run/mfs-ha/group-commit"),
        30,
    );

    let results = CASES.map(|(processes, _)| create_files(world, processes));
    println!("CHANGELOG_SAVE_MODE = {save_mode}: {results:?}");
    results
}

/// Lets `processes` processes create files for a few seconds, and returns the files a second. The
/// recorder must be installed.
pub fn create_files(world: &LabWorld, processes: usize) -> f64 {
    let directories = format!("$(seq -f /mnt/mfs/throughput-{}/%g {processes})", unix_time_ms());
    world
        .sh(WRITER_NODE, &format!("recorder throughput create {RUN_SECONDS} {directories}"))
        .trim()
        .parse()
        .unwrap()
}
