//! DRBD 9: a pair with 8.4 changes to it while a client writes, cut off at each step, and then survives what every pair must survive.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::Scenario;
use crate::advice::follow;
use crate::chaos::client::{self, Client};
use crate::chaos::loses_nothing;
use crate::doctor::{active, standby};
use crate::harness::{KERNEL, World, finish};
use crate::restore::in_sync;

const VIP: &str = "172.16.2.47";
const UPGRADE: [&str; 3] = ["upgrade", "drbd", "--yes"];
/// Long enough for a loaded machine.
const LIMIT: u64 = 1200;

/// The directory with a kernel that has the modules of DRBD 9, where one is named.
pub fn kernel() -> Option<PathBuf> {
    std::env::var_os(KERNEL).filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// What strikes when this is so on a master: mfsctl is killed, or that master's power is cut.
struct Strike {
    when: &'static str,
    power: bool,
}

/// On each master in turn, while it changes.
const STRIKES: &[Strike] = &[
    Strike { when: "test -e /var/lib/mfsctl/pending/drbd:compare", power: false },
    Strike { when: "! test -e /dev/vgdrbr/mfs", power: false },
    Strike { when: "grep -q 'version: 9' /proc/drbd", power: true },
    Strike { when: "drbd | grep -q cs:SyncTarget", power: false },
    Strike { when: "drbd | grep -q cs:Verify", power: false },
];

pub const SCENARIOS: &[Scenario] = &[
    ("without_its_module_nothing_is_changed", |w| {
        w.up_as_usual();
        w.mfsctl(&["provision", "--yes"], LIMIT).ends(0);
        w.mfsctl(&UPGRADE, 120).ends(3).says(&["8.4.11, not 9", "`mfsctl docs drbd 8.4 to 9`"]);
        install(w, "m2");
        w.mfsctl(&UPGRADE, 120).ends(3).says(&["m1 is 8.4.11, not 9"]);
        install(w, "m1");
        w.mfsctl(&["upgrade", "drbd", "--dry-run"], 120).ends(0).says(&["m2 first", "unload DRBD 8.4.11"]);
    }),
    ("cut_off_at_each_step_it_goes_on_and_a_client_loses_nothing", |w| {
        client::install(w, &["cl1", "cl2"], VIP, &["m1", "m2"]);
        let client = Client::start(w, "cl1", "cl2", "to-9".to_owned());
        let first = if active(w) == "m1" { "m2" } else { "m1" };
        let second = if first == "m1" { "m2" } else { "m1" };
        for node in [first, second] {
            for strike in STRIKES {
                struck(w, node, strike);
            }
        }
        follow(w, "drbd-upgrade-due");
        client.unharmed("the change to DRBD 9");
        for node in [first, second] {
            w.sh(node, "grep -q 'version: 9' /proc/drbd && drbd | grep -q 'cs:Connected .* ds:UpToDate/UpToDate .*oos:0'");
            w.sh(node, "[ -z \"$(ls /var/lib/mfsctl/pending)\" ]");
        }
        w.mfsctl(&UPGRADE, 120).ends(0).says(&["nothing to do: DRBD 9."]);
        w.mfsctl(&["provision", "--yes"], LIMIT).ends(0).says(&["nothing to do"]);
    }),
    ("moves_power_cuts_and_a_failed_disk_lose_nothing", |w| {
        loses_nothing(w, &["planned-switchover", "active-power-cut", "both-power-cut", "disk-fails"]);
    }),
    ("the_volume_grows", |w| {
        w.edit("size: 512MiB", "size: 640MiB");
        w.mfsctl(&["grow", "--yes"], LIMIT).ends(0);
        w.sh(&active(w), "[ $(df -m --output=size /data/drbd | tail -n 1) -gt 512 ]");
        w.mfsctl(&["grow", "--yes"], 120).ends(0).says(&["nothing to do"]);
    }),
    ("a_split_brain_is_named_and_healed", |w| {
        in_sync(w, 120);
        let (discarded, kept) = (active(w), standby(w));
        // On a busy computer it might be the first to ask for the votes.
        w.sh(&kept, "mfs-ha hold 600 'a split brain' test");
        w.lab().cut(&discarded, &[&kept]).unwrap();
        w.wait(&discarded, "test -e /var/lib/mfs-ha/holding", 60);
        w.sh("cl1", "mkdir /mnt/mfs/discarded");
        w.lab().cut(&discarded, &[]).unwrap();
        w.sh(&kept, "mfs-ha seize THE-PEER-IS-DEAD && mfs-ha unhold");
        w.wait("cl2", "timeout 15 mkdir -p /mnt/mfs/kept", 240);
        w.lab().heal(None).unwrap();
        w.wait(&discarded, "drbd | grep -q ro:Secondary", 120);
        // One side gives up, and the other one may go on waiting.
        w.wait(&kept, "journalctl -k --since -5min | grep -qi 'split-brain detected'", 120);
        w.mfsctl(&["status"], 120).ends(1).says(&["[split-brain]"]);
        w.mfsctl(&["split-brain", "resolve", "--keep", &kept, "--discard", &discarded, "--yes"], LIMIT).ends(0);
        in_sync(w, 120);
        w.sh("cl2", "test -d /mnt/mfs/kept && ! test -e /mnt/mfs/discarded");
    }),
];

/// Installs the modules of DRBD 9 as a package does, which leaves the running one alone.
fn install(w: &World, node: &str) {
    let modules = kernel().unwrap().join("modules");
    let packed = std::process::Command::new("find")
        .args(["-name", "drbd*.ko", "-exec", "tar", "-c", "--transform=s,.*/,,", "{}", "+"])
        .current_dir(modules)
        .output()
        .unwrap();
    let unpack = "d=/lib/modules/$(uname -r)/updates && mkdir -p $d && tar -x -C $d && depmod && sync && modinfo -F version drbd | grep ^9";
    let (code, said) = w.try_sh_with(node, unpack, &packed.stdout, 60);
    assert!(code == 0, "{node}: {said}");
}

/// Runs the upgrade until that is so on the master that changes, and strikes.
fn struck(w: &World, node: &str, strike: &Strike) {
    let begin = Instant::now();
    let mut child = w.start(&w.inventory(), &UPGRADE);
    // Asked by the node itself: a login for each look would take more than the upgrade.
    let soon = format!("for look in $(seq 30); do if {}; then exit 0; fi; sleep 0.3; done; exit 1", strike.when);
    while w.try_sh(node, &soon, 90).0 != 0 {
        assert!(begin.elapsed() < Duration::from_secs(LIMIT), "{node}: {}: never came", strike.when);
        if child.try_wait().unwrap().is_some() {
            let ran = finish(child, Duration::from_secs(10), &UPGRADE);
            panic!("{node}: it ended with {:?} before {}:\n{}\n{}", ran.code, strike.when, ran.out, ran.err);
        }
    }
    if strike.power {
        w.lab().crash(node).unwrap();
    }
    let _ = child.kill();
    let _ = child.wait();
    println!("  {} when {node}: {}", if strike.power { "the power was cut" } else { "killed" }, strike.when);
    if strike.power {
        w.lab().boot(node).unwrap();
        w.lab().wait_ssh(node, Duration::from_secs(120)).unwrap();
    }
    w.unlocked(["m1", "m2"]);
}
