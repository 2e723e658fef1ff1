//! Tests the upgrade of a master pair from DRBD 8.4 to 9 while a client writes, interrupted at each
//! step. The upgraded pair must then survive the usual faults.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::chaos::assert_faults_lose_nothing;
use crate::chaos::client::{self, RecorderRun};
use crate::harness::{KERNEL_ENV_VAR, LabWorld, wait_for_exit};
use crate::monitoring::doctor::{active_master, standby_master};
use crate::monitoring::remedies::apply_remedy;
use crate::recovery::restore::wait_until_in_sync;

const VIP: &str = "172.16.2.47";
const UPGRADE: [&str; 3] = ["upgrade", "drbd", "--yes"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1200;

/// Returns the directory of a kernel with the DRBD 9 modules, if the environment names one.
pub fn drbd9_kernel_dir() -> Option<PathBuf> {
    std::env::var_os(KERNEL_ENV_VAR).filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// An interruption of the upgrade: once a condition holds on a master, mfsctl is killed and that
/// master may also lose power.
struct UpgradeInterruption {
    condition: &'static str,
    cuts_power: bool,
}

/// The interruptions that are applied to each master in turn while it is upgraded.
const INTERRUPTIONS: &[UpgradeInterruption] = &[
    UpgradeInterruption {
        condition: "test -e /var/lib/mfsctl/pending/drbd:compare",
        cuts_power: false,
    },
    UpgradeInterruption { condition: "! test -e /dev/vgdrbr/mfs", cuts_power: false },
    UpgradeInterruption { condition: "grep -q 'version: 9' /proc/drbd", cuts_power: true },
    UpgradeInterruption { condition: "drbd | grep -q cs:SyncTarget", cuts_power: false },
    UpgradeInterruption { condition: "drbd | grep -q cs:Verify", cuts_power: false },
];

/// A check for groups that would also pass on a kernel with DRBD 8.4.
pub const VERSION_CHECK: &[LabScenario] = &[("the_masters_run_drbd_9", |w| {
    for master in ["m1", "m2"] {
        w.sh(master, "grep 'version: 9' /proc/drbd");
    }
})];

pub const SCENARIOS: &[LabScenario] = &[
    ("upgrade_is_refused_without_the_drbd_9_module", |w| {
        w.boot_lab_with_default_kernel();
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&UPGRADE, 120)
            .assert_exit(3)
            .assert_output(&["8.4.11, not 9", "`mfsctl docs drbd 8.4 to 9`"]);
        install_drbd9_modules(w, "m2");
        w.mfsctl(&UPGRADE, 120).assert_exit(3).assert_output(&["m1 is 8.4.11, not 9"]);
        install_drbd9_modules(w, "m1");
        w.mfsctl(&["upgrade", "drbd", "--dry-run"], 120)
            .assert_exit(0)
            .assert_output(&["m2 first", "unload DRBD 8.4.11"]);
    }),
    ("upgrade_interrupted_at_each_step_resumes_without_loss", |w| {
        client::install_recorder(w, &["cl1", "cl2"], VIP, &["m1", "m2"]);
        let client = RecorderRun::start(w, "cl1", "cl2", "to-9".to_owned());
        let first = if active_master(w) == "m1" { "m2" } else { "m1" };
        let second = if first == "m1" { "m2" } else { "m1" };
        for node in [first, second] {
            for interruption in INTERRUPTIONS {
                interrupt_upgrade(w, node, interruption);
            }
        }

        apply_remedy(w, "drbd-upgrade-due");
        client.finish_and_assert_no_loss("the change to DRBD 9");
        for node in [first, second] {
            w.sh(
                node,
                "grep -q 'version: 9' /proc/drbd && drbd | grep -q 'cs:Connected .* \
                 ds:UpToDate/UpToDate .*oos:0'",
            );
            w.sh(node, "[ -z \"$(ls /var/lib/mfsctl/pending)\" ]");
        }

        w.mfsctl(&UPGRADE, 120).assert_exit(0).assert_output(&["nothing to do: DRBD 9."]);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
    ("switchover_power_cuts_and_disk_failure_lose_no_data", |w| {
        assert_faults_lose_nothing(
            w,
            &["planned-switchover", "active-power-cut", "both-power-cut", "disk-fails"],
        );
    }),
    ("the_volume_grows", |w| {
        w.edit_inventory("size: 512MiB", "size: 640MiB");
        w.mfsctl(&["grow", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.sh(&active_master(w), "[ $(df -m --output=size /data/drbd | tail -n 1) -gt 512 ]");
        w.mfsctl(&["grow", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("split_brain_is_reported_and_resolved", |w| {
        wait_until_in_sync(w, 120);
        let discarded = active_master(w);
        let kept = standby_master(w);

        // Without the hold, the standby might be the first to request the votes on a busy host.
        w.sh(&kept, "mfs-ha hold 600 'a split brain' test");
        w.lab().disconnect(&discarded, &[&kept]).unwrap();
        w.wait_until(&discarded, "test -e /var/lib/mfs-ha/holding", 60);
        w.sh("cl1", "mkdir /mnt/mfs/discarded");
        w.lab().disconnect(&discarded, &[]).unwrap();
        w.sh(&kept, "mfs-ha seize THE-PEER-IS-DEAD && mfs-ha unhold");
        w.wait_until("cl2", "timeout 15 mkdir -p /mnt/mfs/kept", 240);
        w.lab().reconnect(None).unwrap();
        w.wait_until(&discarded, "drbd | grep -q ro:Secondary", 120);

        // One side disconnects, while the other may keep waiting.
        w.wait_until(&kept, "journalctl -k --since -5min | grep -qi 'split-brain detected'", 120);
        w.mfsctl(&["status"], 120).assert_exit(1).assert_output(&["[split-brain]"]);
        w.mfsctl(
            &["split-brain", "resolve", "--keep", &kept, "--discard", &discarded, "--yes"],
            TIMEOUT_SECS,
        )
        .assert_exit(0);
        wait_until_in_sync(w, 120);
        w.sh("cl2", "test -d /mnt/mfs/kept && ! test -e /mnt/mfs/discarded");
    }),
];

/// Installs the DRBD 9 modules on a node as a package would, without touching the loaded module.
fn install_drbd9_modules(w: &LabWorld, node: &str) {
    let modules = drbd9_kernel_dir().unwrap().join("modules");
    let packed = std::process::Command::new("find")
        .args(["-name", "drbd*.ko", "-exec", "tar", "-c", "--transform=s,.*/,,", "{}", "+"])
        .current_dir(modules)
        .output()
        .unwrap();
    let unpack = "d=/lib/modules/$(uname -r)/updates && mkdir -p $d && tar -x -C $d && depmod && \
                  sync && modinfo -F version drbd | grep ^9";
    let (code, output) = w.try_sh_with_input(node, unpack, &packed.stdout, 60);
    assert!(code == 0, "{node}: {output}");
}

/// Starts the upgrade and interrupts it once the condition holds on `node`. Returns when the node
/// is up and the operator lock is free.
fn interrupt_upgrade(w: &LabWorld, node: &str, interruption: &UpgradeInterruption) {
    let begin = Instant::now();
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), &UPGRADE);
    // The node polls by itself, because a login for each check would cost more than the upgrade.
    let poll_script = format!(
        "for look in $(seq 30); do if {}; then exit 0; fi; sleep 0.3; done; exit 1",
        interruption.condition
    );
    while w.try_sh(node, &poll_script, 90).0 != 0 {
        assert!(
            begin.elapsed() < Duration::from_secs(TIMEOUT_SECS),
            "{node}: {}: never came",
            interruption.condition
        );
        if child.try_wait().unwrap().is_some() {
            let run = wait_for_exit(child, Duration::from_secs(10), &UPGRADE);
            panic!(
                "{node}: it ended with {:?} before {}:\n{}\n{}",
                run.code, interruption.condition, run.stdout, run.stderr
            );
        }
    }

    if interruption.cuts_power {
        w.lab().cut_power(node).unwrap();
    }
    let _ = child.kill();
    let _ = child.wait();
    println!(
        "  {} when {node}: {}",
        if interruption.cuts_power { "the power was cut" } else { "killed" },
        interruption.condition
    );
    if interruption.cuts_power {
        w.lab().boot(node).unwrap();
        w.lab().wait_for_ssh(node, Duration::from_secs(120)).unwrap();
    }
    w.wait_until_unlocked(["m1", "m2"]);
}
