//! Tests when a standby stays cold, and what it reports.

use agent_status::WarmStandbyState::{
    Disabled, LacksResources, NotNeeded, NotStandby, Unsupported,
};

use super::pair::{WarmPair, is_running};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::sandbox::MasterSandbox;

#[test]
fn each_missing_requirement_is_reported() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let mut pair = WarmPair::new(&mfsmaster);
    let real_master = pair.node.read("bin/mfsmaster");

    // Each fault is checked before the earlier ones, so none has to be undone.
    type Fault<'a> = &'a dyn Fn(&MasterSandbox);
    let faults: [(Fault, _, _); 8] = [
        // This mfsmaster replays no changelog, and serves at once.
        (
            &|node| {
                node.write(
                    "bin/mfsmaster",
                    &real_master.replace(
                        "exec",
                        "[ \"$3\" != -a ] || { : >metadata.mfs; set -- -c \"$2\" -f start; }; exec",
                    ),
                )
            },
            Unsupported,
            "failed the trial",
        ),
        (
            &|node| node.write("proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 600000 kB\n"),
            LacksResources,
            "585 MiB of memory are available",
        ),
        (&|node| node.fake_program("ip", "exit 1"), Unsupported, "clients cannot be held back"),
        (
            &|node| node.fake_program("mfsmaster", "echo 'version: 3.0.105-1'"),
            Unsupported,
            "this node has 3.0.105",
        ),
        (
            &|node| node.write_master_cfg("CHANGELOG_SAVE_MODE = 0\n"),
            Unsupported,
            "CHANGELOG_SAVE_MODE",
        ),
        (&|node| node.add_settings("WARM_STANDBY=auto"), NotNeeded, "small enough"),
        (&|node| node.write("var/down", ""), NotStandby, "the cluster was stopped"),
        (&|node| node.add_settings("WARM_STANDBY=no"), Disabled, "is no"),
    ];

    for (fault, state, reason) in faults {
        fault(&pair.node);
        pair.start_feeder();
        assert_eq!(pair.wait_for_state(state, reason).pid, None);
    }
}

#[test]
fn the_warm_process_is_ended_when_memory_runs_short() {
    let (pair, _mfsmaster) = WarmPair::warm();
    let warm_pid = pair.wait_until_caught_up();
    assert_eq!(
        std::fs::read_to_string(format!("/proc/{warm_pid}/oom_score_adj")).unwrap(),
        "1000\n"
    );
    pair.node.write("proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 390000 kB\n");
    pair.wait_for_state(LacksResources, "memory");
    assert!(!is_running(warm_pid));
}

#[test]
fn a_change_of_the_exports_ends_the_feeder_and_its_process() {
    let (pair, _mfsmaster) = WarmPair::warm();
    let warm_pid = pair.wait_until_caught_up();
    pair.node.write("etc/mfsexports.cfg", "* / ro\n");
    pair.wait_until("both end", || !is_running(pair.feeder_pid()) && !is_running(warm_pid));
}

#[test]
fn emergency_metadata_keep_the_standby_cold_only_if_mfsmaster_would_load_them() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let mut pair = WarmPair::new(&mfsmaster);
    let copy = "mkdir -p emergency && cp data/mfs/metadata.mfs.back \
                emergency/metadata.mfs.emergency";
    // The version is in the bytes 8 to 15.
    pair.sh(&format!(
        "{copy} && printf x | dd of=emergency/metadata.mfs.emergency bs=1 seek=12 conv=notrunc"
    ));
    pair.start_feeder();
    assert_eq!(pair.wait_for_state(Unsupported, "would load").pid, None);
    pair.sh(copy);
    pair.start_feeder();
    pair.wait_until_caught_up();
}
