//! Daemons started by hand come back into their units, and the virtual address changes. Then the cluster is taken away, comes back with its
//! files, and goes for good.

use std::thread;
use std::time::{Duration, Instant};

use crate::Scenario;
use crate::advice::follow;
use crate::doctor::{active, ids, standby, until_tells};
use crate::harness::World;

const NODES: [&str; 4] = ["m1", "m2", "cs", "cl"];
/// Files and links where mfsctl, or a package that it installs, may put something.
const LIST: &str = "find /etc /usr/local /usr/libexec /var/lib /root -xdev '(' -type f -o -type l ')' 2>/dev/null | sort";
const STRAY: &str = "daemon-outside-unit";

pub const SCENARIOS: &[Scenario] = &[
    ("a_cluster_with_files", |w| {
        w.up();
        for node in NODES {
            w.sh(node, &format!("{LIST} >/root/before"));
        }
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        w.wait("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        w.sh("cl", "mkdir /mnt/mfs/kept && seq 100000 >/mnt/mfs/kept/numbers && sync /mnt/mfs/kept/numbers");
    }),
    ("daemons_started_by_hand_come_back_into_their_units", |w| {
        w.sh("cs", "systemctl stop moosefs-chunkserver && mfschunkserver start");
        cured(w, "cs", "mfschunkserver", "moosefs-chunkserver", "chunkservers");
        // The unit is tried again and again beside it.
        w.sh("cs", "systemctl stop moosefs-chunkserver && mfschunkserver start; systemctl start --no-block moosefs-chunkserver");
        cured(w, "cs", "mfschunkserver", "moosefs-chunkserver", "chunkservers");
        let standby = standby(w);
        w.sh(&standby, "systemctl stop moosefs-metalogger && mfsmetalogger start");
        cured(w, &standby, "mfsmetalogger", "moosefs-metalogger", "metaloggers");
        w.sh(&standby, "systemctl stop keepalived && keepalived");
        cured(w, &standby, "keepalived", "keepalived", "standby");
    }),
    ("a_master_started_by_hand_is_restarted_with_its_gap_named", |w| {
        let active = active(w);
        w.sh(&active, "mfs-ha hold 300 test && systemctl stop moosefs-master && mfsmaster start; mfs-ha unhold");
        let plan = w.mfsctl(&["provision", "--limit", &active, "--only", "serving", "--dry-run"], 120).ends(0);
        plan.says(&["restart mfsmaster", "started by hand", "clients wait about 5 s"]);
        cured(w, &active, "mfsmaster", "moosefs-master", "serving");
        assert_eq!(self::active(w), active, "the service did not move");
    }),
    ("another_virtual_address_moves_every_connection", |w| {
        let active = active(w);
        let tick = "while :; do date +%s%N >/mnt/mfs/tick && date +%s%N; sleep 0.1; done";
        w.sh("cl", &format!("(setsid sh -c '{tick}' >/root/ticks 2>/root/errors </dev/null &)"));
        w.edit("vip: 172.16.1.47", "vip: 172.16.1.48");
        w.mfsctl(&["provision", "--yes"], 900).ends(0).says(&["remove the earlier virtual address 172.16.1.47"]);
        w.wait("cs", "ss -Htn dst 172.16.1.48 | grep -q ':9420'", 60);
        w.wait("cl", "ss -Htn dst 172.16.1.48 | grep -q ':9421'", 60);
        w.sh("cl", "sleep 2; pkill -f '[m]nt/mfs/tick'");
        let gap = "awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { print int(most / 1e6) }' /root/ticks";
        let longest: u32 = w.sh("cl", gap).trim().parse().unwrap();
        println!("  longest stall of a writer: {longest} ms");
        assert!(longest < 30_000);
        assert_eq!(w.sh("cl", "cat /root/errors"), "", "the writer saw errors");
        assert_eq!(w.sh(&active, "ip -o -4 addr show | grep -c '172.16.1.47/' || :").trim(), "0");
        assert_eq!(self::active(w), active, "the service did not move");
        assert!(!ids(w, "status").contains("vip-earlier"));
        w.mfsctl(&["provision", "--yes"], 240).ends(0).says(&["nothing to do"]);
        // Somebody brings it back.
        w.sh(&active, "ip addr add 172.16.1.47/32 dev $(ip -o -4 addr show | awk '$4 ~ /^172.16.1.48\\// { print $2 }')");
        follow(w, "vip-earlier");
        w.sh("cl", "rm /mnt/mfs/tick /root/ticks /root/errors");
    }),
    ("whoever_else_uses_it_is_named_and_nothing_changes", |w| {
        w.sh("cl", "cd /mnt/mfs && (setsid sleep 600 >/dev/null 2>&1 </dev/null &)");
        let ran = w.mfsctl(&["remove-cluster", "--yes"], 240).ends(3);
        ran.says(&["refused, nothing was changed", "/mnt/mfs is in use: sleep", "`mfsctl remove-cluster --lazy`"]);
        w.sh("cl", "pkill -x sleep; umount /mnt/mfs && mkdir -p /srv/own && mfsmount /srv/own -H mfsmaster -o mfsdelayedinit");
        w.wait("cl", "stat -f /srv/own", 60);
        let ran = w.mfsctl(&["remove-cluster", "--yes"], 240).ends(3);
        ran.says(&["cl has it mounted at /srv/own", "--unsafe small"]);
        w.sh("cl", "umount /srv/own && rmdir /srv/own && mount /mnt/mfs");
        // The master knows a mount for some seconds longer.
        let end = Instant::now() + Duration::from_secs(60);
        let asked = || w.mfsctl(&["remove-cluster"], 240).ends(3);
        let mut ran = asked();
        while ran.err.contains("/srv/own") && Instant::now() < end {
            ran = asked();
        }
        ran.says(&["no terminal to ask on"]);
        w.mfsctl(&["remove-cluster", "--delete-data", "--yes"], 240).ends(3).says(&["--yes is not enough", "--delete-data small"]);
        w.sh("cl", "grep -qx 100000 /mnt/mfs/kept/numbers");
    }),
    ("it_is_taken_away_though_mfsctl_is_killed_three_times", |w| {
        let shown = w.mfsctl(&["remove-cluster", "--dry-run"], 240).ends(0);
        shown.says(&["data that stay:", "m1: metadata on /dev/", "cs: chunks on /dev/ubdb"]);
        for after in [3, 4, 4] {
            killed(w, &["remove-cluster", "--yes"], &|done| done.len() >= after);
        }
        w.mfsctl(&["remove-cluster", "--yes"], 600).ends(0).says(&["data that stay:", "mfsctl provision"]);
        bare(w);
        w.mfsctl(&["remove-cluster", "--yes"], 240).ends(0).says(&["nothing to do: all 4 hosts are without it"]);
    }),
    ("and_comes_back_with_its_files", |w| {
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        w.sh("cl", "seq 100000 | cmp - /mnt/mfs/kept/numbers");
        w.mfsctl(&["provision", "--yes"], 240).ends(0).says(&["nothing to do"]);
    }),
    ("with_its_data_it_goes_for_good", |w| {
        let words = ["remove-cluster", "--delete-data", "small", "--yes"];
        killed(w, &words, &|done| done.iter().any(|line| line.contains("DELETE volume")));
        w.mfsctl(&words, 600).ends(0).says(&["no data of the cluster were found"]);
        bare(w);
        for node in ["m1", "m2", "cs"] {
            let left = w.sh(
                node,
                "lvs --noheadings 2>/dev/null; blkid -p /dev/ubdb; wipefs /dev/ubdb; ls /var/lib/mfs | grep -E '_ml|chunkserverid'; :",
            );
            assert_eq!(left, "", "{node}: data stay");
        }
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        w.sh("cl", "[ ! -e /mnt/mfs/kept ] && echo again >/mnt/mfs/file && sync /mnt/mfs/file");
    }),
];

/// The finding names the daemon and a command; that command makes an end of both.
#[track_caller]
fn cured(w: &World, node: &str, process: &str, unit: &str, stage: &str) {
    until_tells(w, STRAY, 60);
    let command = format!("mfsctl provision --limit {node} --only {stage}");
    w.mfsctl(&["status"], 120).says(&[&format!("{process} was started by hand"), &command]);
    let words: Vec<&str> = command.split(' ').skip(1).chain(["--yes"]).collect();
    w.mfsctl(&words, 600).ends(0).says(&["done: "]);
    w.sh(node, &format!("systemctl is-active {unit} && [ $(pgrep -cx {process}) -ge 1 ]"));
    w.sh(node, &format!("for p in $(pgrep -x {process}); do grep -q /{unit}.service /proc/$p/cgroup || exit 1; done"));
    let told = ids(w, "status");
    assert!(!told.contains(STRAY), "{told:?}");
}

/// Starts mfsctl and kills it when the actions that are done, a line each, are enough.
pub fn killed(w: &World, words: &[&str], enough: &dyn Fn(&[String]) -> bool) {
    w.unlocked(["m1", "m2"]);
    let mut child = w.start(&w.inventory(), words);
    let lines = crate::interrupted::listen(&mut child);
    let done = || -> Vec<String> { lines.lock().unwrap().iter().filter(|line| line.trim_end().ends_with(" s)")).cloned().collect() };
    let begin = Instant::now();
    while !enough(&done()) {
        assert!(child.try_wait().unwrap().is_none(), "it ended before it was killed: {:?}", lines.lock().unwrap());
        assert!(begin.elapsed() < Duration::from_secs(300), "it does not come so far: {:?}", lines.lock().unwrap());
        thread::sleep(Duration::from_millis(20));
    }
    let _ = child.kill();
    println!("  killed after {} actions: {:?}", done().len(), child.wait().unwrap());
}

/// Nothing is left but what packages brought, and data.
#[track_caller]
fn bare(w: &World) {
    let kept = "/root/before|/var/lib/(mfs|dpkg|apt|systemd|ucf|pam|misc|logrotate|sgml-base|xml-core|private)/|\
                /etc/(passwd|group|shadow|gshadow|subuid|subgid)-|/etc/(ld.so.cache|rc[0-9S].d/.*|systemd/.*\\.wants/.*|lvm/.*)";
    let packaged = "cat /var/lib/dpkg/info/*.list /var/lib/dpkg/info/*.conffiles | sort -u";
    let questions = [
        ("files", format!("{LIST} | comm -13 /root/before - >/tmp/now; {packaged} | comm -13 - /tmp/now | grep -vE '^({kept})' || :")),
        ("traces", "grep -rl mfsctl /etc /usr/local /var/lib --exclude-dir=dpkg --exclude-dir=apt || :".to_owned()),
        ("units", "systemctl list-units --no-legend --plain 'moosefs*' 'mfs*' 'keepalived*' 'drbd*' || :".to_owned()),
        ("units at boot", "systemctl list-unit-files --no-legend --state=enabled 'moosefs*' 'mfs*' 'keepalived*' 'drbd*' || :".to_owned()),
        // An idle worker of the kernel keeps the name of its last queue.
        ("processes", "pgrep -l 'mfs|keepalived' | grep -v ' kworker/' || :".to_owned()),
        ("mounts", "grep -E '[/#]mfs|drbd' /proc/mounts || :".to_owned()),
    ];
    for node in NODES {
        for (what, question) in &questions {
            assert_eq!(w.sh(node, question), "", "{node}: {what} stay");
        }
    }
}
