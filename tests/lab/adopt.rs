//! The runbook's cluster, built by hand to the letter, is taken over while a client writes, and passes what a provisioned one passes. In the
//! group `adopt` mfsctl is killed twice on the way; in `adopt-beside` it is not, and the metadata lie in the mount point itself, as many have
//! them.

use std::path::PathBuf;
use std::process::Child;
use std::thread;
use std::time::Duration;

use crate::Scenario;
use crate::harness::{Ran, World, finish};

macro_rules! runbook {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("naive/runbook/", $name)))),*] };
}

/// The runbook's files.
const FILES: &[(&str, &str)] = runbook![
    "hosts",
    "global_common.conf",
    "mfs.res",
    "mfsmaster.cfg",
    "mfsmetalogger.cfg",
    "mfsexports.cfg",
    "mfschunkserver.cfg",
    "mfshdd.cfg",
    "keepalived.node1.conf",
    "keepalived.node2.conf",
    "check_drbd.sh",
    "master.node1.sh",
    "master.node2.sh",
    "backup.node2.sh",
    "fstab",
    "rc.local"
];
const SCRIPT: &str = include_str!("naive/runbook.sh");
const MASTER: &str = "moosefs-master moosefs-cli moosefs-cgi moosefs-cgiserv moosefs-metalogger drbd-utils keepalived lvm2 xfsprogs fdisk";
const ALL: [&str; 6] = ["node1", "node2", "node3", "node4", "node5", "node6"];
/// Long enough for a loaded machine.
const LIMIT: u64 = 1500;
/// Appends a number a time, syncs it, and only then counts it as written; notes the longest time that took, in hundredths of a second.
const WRITER: &str = "n=0; while [ ! -e /root/stop ]; do n=$((n + 1)); [ -e /root/longest ] || longest=0; read -r a _ </proc/uptime; \
    if echo $n >>/data/upload/numbers && sync /data/upload/numbers; then echo $n >/root/written; else echo $n >>/root/errors; fi; \
    read -r b _ </proc/uptime; took=$((${b%.*}${b#*.} - ${a%.*}${a#*.})); [ $took -le $longest ] || { longest=$took; echo $longest >/root/longest; }; \
    [ $took -le 200 ] || echo \"$(date +%T) after $took\" >>/root/stalls; sleep 0.2; done";

/// Memory that this computer has to give to a virtual machine first is slow: mfsmaster loads twice as long in its first start there. It is no
/// matter of the adoption.
const USE_MEMORY: &str = "mkdir -p /run/used && mount -t tmpfs -o size=90% used /run/used && free=$(awk '/^MemAvailable/ { print int($2 / 1280) }' /proc/meminfo) && \
    head -c ${free}M /dev/zero >/run/used/all && umount /run/used && rmdir /run/used";

pub const SCENARIOS: &[Scenario] = &[
    ("the_runbooks_cluster_is_built_by_hand", |w| {
        w.up();
        each(&ALL, |node| prepare(w, node));
        each(&ALL[..2], |node| part(w, node, "volume", 120));
        part(w, "node1", "primary", 120);
        part(w, "node1", "master", 120);
        part(w, "node2", "standby", 120);
        w.wait("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/'", 60);
        each(&ALL[2..5], |node| part(w, node, "chunkserver", 120));
        each(&ALL[..2], |node| part(w, node, "metalogger", 120));
        w.wait("node1", "[ $(grep -c ':24CC .* 01 ' /proc/net/tcp) -ge 3 ]", 90);
        part(w, "node6", "client", 180);
        w.wait("node1", "drbd | grep -q ' ds:UpToDate/UpToDate '", 600);
        each(&ALL[..2], |node| drop(w.sh(node, USE_MEMORY)));
    }),
    ("a_client_begins_to_write", |w| {
        w.sh("node6", "rm -f /root/stop /root/written /root/errors /root/longest /data/upload/numbers");
        w.sh("node6", &format!("setsid sh -c '{WRITER}' >/dev/null 2>&1 </dev/null &"));
        w.wait("node6", "[ -s /root/written ]", 60);
    }),
    ("from_addresses_alone_its_inventory_is_written", |w| {
        let before = w.sh("node1", "cat /etc/mfs/* /etc/drbd.d/* /etc/keepalived/keepalived.conf | sha256sum");
        let _ = std::fs::remove_file(adopted(w));
        let hosts = ["172.16.0.41", "172.16.0.42", "172.16.0.43", "172.16.0.44", "172.16.0.45", "172.16.0.11"];
        let output = adopted(w);
        let ran = inside(w, &[&["adopt"], &hosts[..], &["--output", &output]].concat(), 180).ends(0);
        println!("{}{}", ran.out, ran.err);
        let ran = ran.says(&["only node2 has a script that takes over", "/mfs/drbd, but the volume is mounted at /data/drbd"]);
        assert_eq!(ran.out.contains("moves it to /data/drbd/mfs"), beside(w));
        assert!(!ran.out.contains("9WpV9odJ") && !ran.out.contains("bqrPnf9"), "a secret is printed");
        inside(w, &["inventory", "check"], 60).ends(0).says(&["6 nodes (2 masters, 2 metaloggers, 3 chunkservers, 1 client)"]);
        assert_eq!(w.sh("node1", "cat /etc/mfs/* /etc/drbd.d/* /etc/keepalived/keepalived.conf | sha256sum"), before);
    }),
    ("a_dry_run_says_where_the_gap_is_and_changes_nothing", |w| {
        // It is not executable, so cron does not run it.
        w.sh("node2", "mkdir -p /etc/cron.hourly && echo 'mfsmaster start' >/etc/cron.hourly/mfs");
        inside(w, &["adopt", "--dry-run"], 180).ends(3).says(&["node2: /etc/cron.hourly/mfs starts mfsmaster"]);
        w.sh("node2", "rm /etc/cron.hourly/mfs");
        let ran = inside(w, &["adopt", "--dry-run"], 180).ends(0).says(&["THE ONLY GAP"]);
        println!("{}", ran.out);
        w.sh("node2", "[ ! -e /var/lib/mfsctl/adopted ] && systemctl -q is-active keepalived");
    }),
    ("cut_off_in_the_middle_it_is_undone", |w| {
        let old = |w: &World, node: &str| w.sh(node, &format!("{OLD} | sha256sum"));
        let chunkservers = || ["node3", "node4", "node5"].map(|node| w.sh(node, "sha256sum /etc/mfs/mfschunkserver.cfg"));
        let before = (["node1", "node2"].map(|node| old(w, node)), chunkservers());
        let mut child = start(w, &["adopt", "--yes"]);
        w.wait("node1", "systemctl -q is-active mfs-ha-agent", 300);
        child.kill().unwrap();
        finish(child, Duration::from_secs(10), &["adopt"]);
        w.sh("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/' && pgrep -x mfsmaster");
        w.unlocked(["node1", "node2"]);
        inside(w, &["adopt", "--undo", "--yes"], 300).ends(0).says(&["the old takeover is back"]);
        assert_eq!((["node1", "node2"].map(|node| old(w, node)), chunkservers()), before);
        for node in ["node1", "node2"] {
            w.sh(node, "systemctl -q is-active keepalived && ! systemctl -q is-active mfs-ha && [ ! -e /var/lib/mfsctl/adopted ]");
            w.sh(node, "[ ! -e /usr/local/lib/mfs-ha/program ]");
        }
        w.wait("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/32'", 30);
        assert_eq!(w.try_sh("node6", "cat /root/errors", 20).0, 1, "the client saw an error");
    }),
    ("it_is_taken_over_while_the_client_writes", |w| {
        w.sh("node6", "rm -f /root/longest /root/stalls");
        // The second one comes while clients wait: a login for each look would take processor time from the start of mfsmaster.
        let kills = [
            ("node1", "systemctl -q is-active mfs-ha-agent"),
            ("node2", "n=0; until [ -e /data/drbd/mfs/metadata.mfs.back ]; do [ $((n += 1)) -lt 50 ] || exit 1; sleep 0.3; done"),
        ];
        for (node, sign) in kills.into_iter().filter(|_| !beside(w)) {
            let mut child = start(w, &["adopt", "--yes"]);
            w.wait(node, sign, 600);
            child.kill().unwrap();
            finish(child, Duration::from_secs(10), &["adopt"]);
            w.unlocked(["node1", "node2"]);
        }
        let ran = inside(w, &["adopt", "--yes"], LIMIT);
        println!("{}{}", ran.out, ran.err);
        ran.ends(0);
        let gap = longest(w);
        println!("  the longest write took {gap:.1} s");
        w.sh("node6", &format!("echo {gap} >/root/adopted"));
        // Built by hand, the masters have no arping: the others must hear of the address all the same. Each line stands twice.
        let lost = "journalctl -q --no-pager --since -15min | grep -c 'mfschunkserver.*connection timed out' || :";
        let lost: u32 = w.sh("node3", lost).trim().parse().unwrap();
        assert!(lost <= 8, "a chunkserver went on asking the old master: {lost}");
        all_there(w);
        w.sh("node2", "ip -o -4 addr | grep -q ' 172.16.0.47/' && systemctl -q is-active moosefs-master");
        w.sh("node2", "[ -e /data/drbd/mfs/metadata.mfs.back ] && ! ls /data/drbd/metadata* /data/drbd/changelog* 2>/dev/null");
        w.sh("node1", "! pgrep -x mfsmaster && ! ip -o -4 addr | grep -q ' 172.16.0.47/'");
    }),
    ("there_is_nothing_left_to_do", |w| {
        inside(w, &["provision", "--yes"], 600).ends(0).says(&["nothing to do"]);
        inside(w, &["adopt", "--yes"], 300).ends(0).says(&["nothing to do"]);
        let told = inside(w, &["status", "--format", "json"], 180).json();
        let of = |severity: &str| -> Vec<String> {
            let findings = told["findings"].as_array().unwrap().iter().filter(|f| f["severity"] == severity);
            findings.map(|f| format!("{} {}", f["id"], f["message"])).collect()
        };
        println!("  warnings that stay: {:#?}", of("warning"));
        assert_eq!(of("critical"), Vec::<String>::new());
    }),
    ("it_fails_over_like_any_other", |w| {
        w.sh("node6", "rm -f /root/longest /root/stalls");
        inside(w, &["failover", "--yes"], 600).ends(0);
        let gap = longest(w);
        let adopted: f64 = w.sh("node6", "cat /root/adopted").trim().parse().unwrap();
        println!("  failover: the longest write took {gap:.1} s, while it was adopted {adopted:.1} s");
        // Of two gaps on a busy host, one may be half as long again as the other.
        assert!(adopted <= gap * 1.5, "the adoption kept the client waiting longer than a failover");
        w.sh("node1", "ip -o -4 addr | grep -q ' 172.16.0.47/'");
        w.sh("node6", "touch /root/stop");
        all_there(w);
    }),
];

/// The longest write, in seconds, with the one that is still waiting.
fn longest(w: &World) -> f64 {
    w.sh("node6", "cp /root/written /root/before");
    w.wait("node6", "! cmp -s /root/written /root/before", 120);
    println!("  slow writes, in hundredths of a second: {}", w.sh("node6", "cat /root/stalls 2>/dev/null; :").trim().replace('\n', ", "));
    w.sh("node6", "cat /root/longest").trim().parse::<f64>().unwrap() / 100.0
}

/// What an undone adoption puts back.
const OLD: &str =
    "cat /etc/mfs/*.cfg /etc/drbd.d/* /etc/keepalived/keepalived.conf /etc/keepalived/script/*; stat -c '%a %n' / /etc /etc/mfs";

/// Whether the metadata lie in the mount point itself.
fn beside(w: &World) -> bool {
    w.name.ends_with("beside")
}

/// Does something on several nodes at once.
fn each(nodes: &[&str], work: impl Fn(&str) + Sync) {
    let work = &work;
    thread::scope(|scope| {
        let all: Vec<_> = nodes.iter().map(|node| scope.spawn(move || work(node))).collect();
        all.into_iter().for_each(|one| one.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
    });
}

/// The repository and the packages of a node, then its files.
fn prepare(w: &World, node: &str) {
    let lab = w.lab();
    let key = std::fs::read(lab.dir().join("repository.asc")).unwrap();
    let (code, said) = w.try_sh_with(node, "mkdir -p /etc/apt/keyrings && cat >/etc/apt/keyrings/moosefs.asc", &key, 30);
    assert_eq!(code, 0, "{node}: {said}");
    let list = format!(
        "deb [signed-by=/etc/apt/keyrings/moosefs.asc] http://{}:{}/debian {} main",
        lab.spec().gateway,
        mfsctl::lab::PORT,
        lab.suite()
    );
    w.sh(node, &format!("echo '{list}' >/etc/apt/sources.list.d/moosefs.list"));
    let wanted = match node {
        "node1" | "node2" => MASTER,
        "node6" => "moosefs-client fuse3",
        _ => "moosefs-chunkserver",
    };
    part(w, node, &format!("packages {wanted}"), 900);
    for (name, text) in FILES {
        if let Some(path) = place(node, name) {
            let put = format!("mkdir -p {}; cat {}{path}", path.rsplit_once('/').unwrap().0, if *name == "fstab" { ">>" } else { ">" });
            // The runbook's interface is that machine's.
            let text = text.replace("ens160", "INTERFACE").replace("UUID=1f4c / ext4 errors=remount-ro 0 1\n", "");
            let text = if beside(w) { text.replace("DATA_PATH = /data/drbd/mfs", "DATA_PATH = /data/drbd") } else { text };
            let (code, said) = w.try_sh_with(node, &put, text.as_bytes(), 30);
            assert_eq!(code, 0, "{node}: {path}: {said}");
        }
    }
    let interface = "ip -o -4 addr show | sed -n 's/^[0-9]*: \\([a-z0-9]*\\) *inet 172.16.0.*/\\1/p' | head -n 1";
    w.sh(
        node,
        &format!("[ ! -e /etc/keepalived/keepalived.conf ] || sed -i \"s/INTERFACE/$({interface})/\" /etc/keepalived/keepalived.conf"),
    );
}

/// Where a file of the runbook belongs on that node.
fn place(node: &str, name: &str) -> Option<String> {
    let master = ["node1", "node2"].contains(&node);
    let own = name.contains(node);
    Some(match name {
        "hosts" => "/etc/hosts".to_owned(),
        "global_common.conf" | "mfs.res" if master => format!("/etc/drbd.d/{name}"),
        "mfsmaster.cfg" | "mfsmetalogger.cfg" | "mfsexports.cfg" if master => format!("/etc/mfs/{name}"),
        "mfschunkserver.cfg" | "mfshdd.cfg" if !master && node != "node6" => format!("/etc/mfs/{name}"),
        _ if name.starts_with("keepalived.") && own => "/etc/keepalived/keepalived.conf".to_owned(),
        "check_drbd.sh" if node == "node1" => format!("/etc/keepalived/script/{name}"),
        _ if name.ends_with(".sh") && own => format!("/etc/keepalived/script/{}.sh", name.split('.').next()?),
        "fstab" | "rc.local" if node == "node6" => format!("/etc/{name}"),
        _ => return None,
    })
}

/// One part of the runbook on a node.
#[track_caller]
fn part(w: &World, node: &str, part: &str, seconds: u64) {
    let (code, said) = w.try_sh_with(node, &format!("bash -s {part}"), SCRIPT.as_bytes(), seconds);
    assert_eq!(code, 0, "{node}: {part}: {said}");
}

/// The operator's own directory; the same for every run on a lab that stays.
fn home(w: &World) -> PathBuf {
    std::env::temp_dir().join(format!("mfsctl-{}-home", w.name))
}

/// The inventory that mfsctl writes.
fn adopted(w: &World) -> String {
    home(w).join("adopted.yaml").display().to_string()
}

fn inside(w: &World, args: &[&str], seconds: u64) -> Ran {
    finish(start(w, args), Duration::from_secs(seconds), args)
}

fn start(w: &World, args: &[&str]) -> Child {
    w.start_inside(&home(w), "  User root\n", &adopted(w), args)
}

/// The writer met no error, and every number that it counted as written is in the file.
fn all_there(w: &World) {
    assert_eq!(w.try_sh("node6", "cat /root/errors", 20).0, 1, "the client saw an error");
    let written: u64 = w.sh("node6", "cat /root/written").trim().parse().unwrap();
    let count = w.sh("node6", &format!("awk '$1 + 0 >= 1 && $1 + 0 <= {written}' /data/upload/numbers | sort -un | wc -l"));
    assert_eq!(count.trim().parse::<u64>().unwrap(), written, "acknowledged numbers are missing");
}
