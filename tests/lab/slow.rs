//! Loads made on purpose, each in one of three strengths: `doctor slow` names each as the first cause, and none on a quiet cluster.

use std::thread;
use std::time::Duration;

use crate::Scenario;
use crate::harness::World;

/// Longest time of a load, seconds; what is left of it then ends by itself.
const LASTS: u32 = 120;

pub const SCENARIOS: &[Scenario] = &[
    ("a_quiet_cluster_is_not_slow", |w| {
        w.up();
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        w.wait("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        thread::sleep(Duration::from_secs(5));
        w.mfsctl(&["doctor", "slow"], 120).ends(0).says(&["nothing is slow here"]);
        let told = w.mfsctl(&["top", "--once", "--format", "json"], 120).ends(0).json();
        assert_eq!(
            (&told["cluster"], &told["clients"][1]["mount"], &told["unknown"]),
            (&"slow".into(), &"/mnt/mfs".into(), &serde_json::json!({}))
        );
    }),
    ("a_full_processor", |w| {
        let (node, programs) = (["m1", "cs1", "cs2"][strength(1)], strength(1) + 1);
        begin(w, node, &"sha256sum /dev/zero & ".repeat(programs), "wait");
        named(w, "slow-processor", node, "sha256sum");
        end(w, node);
    }),
    ("a_process_that_lists_a_large_folder_for_ever", |w| {
        let files = folder();
        prepare(w, &format!("mkdir -p shop/cache && cd shop/cache && seq 1 {files} | xargs touch"));
        begin(w, "cl1", "while :; do ls -l /mnt/mfs/shop/cache; done", "");
        named(w, "slow-client", "cl1", "in /shop/cache");
        end(w, "cl1");
    }),
    ("thousands_of_small_files", |w| {
        let bytes = [5, 500, 5000][strength(3)];
        let text = format!("t=$(printf '%0{bytes}d' 0); i=0; mkdir -p /mnt/mfs/small; cd /mnt/mfs/small");
        begin(w, "cl2", &text, "while :; do i=$((i+1)); echo $t >$i; done");
        named(w, "slow-client", "cl2", "files created a second");
        end(w, "cl2");
    }),
    ("one_large_writer", |w| {
        // Each dd must live for seconds: one that ends within a look is rightly one of the "short processes".
        let (size, file) = (["64k", "256k", "1M"][strength(4)], "count=300M iflag=count_bytes");
        begin(w, "cl2", "", &format!("while :; do dd if=/dev/zero of=/mnt/mfs/large bs={size} {file} conv=fsync; done"));
        named(w, "slow-transfer", "cl2", "dd (user root)");
        end(w, "cl2");
        w.sh("cl2", "rm -f /mnt/mfs/large");
    }),
    ("a_resync_between_the_masters", |w| {
        let rate = ["6M", "12M", "24M"][strength(5)];
        for node in ["m1", "m2"] {
            w.sh(node, &format!("drbdsetup disk-options 0 --c-plan-ahead=0 --resync-rate={rate}"));
        }
        let standby = crate::doctor::standby(w);
        let active = if standby == "m1" { "m2" } else { "m1" };
        w.sh(&standby, "drbdadm invalidate mfs");
        named(w, "slow-resync", active, "% of the network between the masters");
        for node in ["m1", "m2"] {
            w.sh(node, "drbdadm adjust mfs");
        }
        w.wait("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 240);
    }),
    ("a_client_with_a_bad_network", |w| {
        let loss = [5, 10, 15][strength(6)];
        let interface = w.sh("cl2", "ip -o -4 addr | awk '/172.16.1.12/ { print $2 }'");
        let interface = interface.trim();
        w.sh("cl2", &format!("modprobe sch_netem && tc qdisc add dev {interface} root netem loss {loss}%"));
        begin(w, "cl2", "", "while :; do dd if=/dev/zero of=/mnt/mfs/large bs=64k count=64 conv=fsync; done");
        named(w, "slow-network", "cl2", "of the packets from it are lost");
        w.sh("cl2", &format!("tc qdisc del dev {interface} root"));
        end(w, "cl2");
    }),
    ("a_snapshot_of_everything", |w| {
        snapshots(w, "shop", "copies", 20);
        snapshots(w, "copies", "all", [6, 9, 12][strength(8)]);
        named(w, "slow-snapshot", &crate::doctor::active(w), "files and folders");
    }),
    ("a_million_files_deleted", |w| {
        snapshots(w, "copies", "million", 1_000_000 / (20 * folder()));
        begin(w, "cl1", "cd /mnt/mfs/million", &format!("ls | xargs -n 1 -P {} rm -rf", strength(9) + 1));
        // The snapshots of the minute before are told until it is over.
        thread::sleep(Duration::from_secs(60));
        named(w, "slow-client", "cl1", "files deleted a second");
        end(w, "cl1");
    }),
    // Its disk counts as slow for up to two minutes afterwards: only the next one waits as long.
    ("a_chunkserver_that_swaps", |w| {
        let more = [40, 60, 80][strength(7)];
        w.sh("cs1", "fallocate -l 400M /swap && chmod 600 /swap && mkswap /swap && swapon /swap");
        // The program touches all its memory again and again, and grows until `more` MiB of it are swapped out. A fixed size would not do:
        // once the kernel has swapped out the idle pages of other processes, the program may fit into memory and stop swapping.
        let hog = format!(
            r#"import random
def mib(file, key): return [int(line.split()[1]) for line in open(file) if line.startswith(key)][0] >> 10
def block(): return bytearray(b'x') * (1 << 20)  # Pages of zeros would not be written to the disk.
blocks = [block() for _ in range(mib("/proc/meminfo", "MemAvailable"))]
while True:
 if mib("/proc/self/status", "VmSwap") < {more}: blocks.append(block())
 else: open("/root/hog.swaps", "w").close()
 for b in blocks: b[random.randrange(1 << 20)] = 1
"#
        );
        w.sh("cs1", &format!("cat >/root/hog.py <<'END'\n{hog}END"));
        begin(w, "cs1", "", "python3 /root/hog.py");
        // Until it has all that memory, it only computes.
        w.wait("cs1", "test -e /root/hog.swaps", LASTS.into());
        named(w, "slow-swap", "cs1", "between memory and swap space");
        end(w, "cs1");
        w.sh("cs1", "swapoff /swap && rm /swap");
    }),
    ("a_slow_disk", |w| {
        let delay = [40, 80, 160][strength(10)];
        let table = format!("0 $(blockdev --getsz /dev/ubdb) delay /dev/ubdb 0 {delay}");
        w.sh("cs2", "systemctl stop moosefs-chunkserver && umount /mnt/mfs1 && modprobe dm-delay");
        w.sh(
            "cs2",
            &format!(
                "dmsetup create tired --table \"{table}\" && mount /dev/mapper/tired /mnt/mfs1 && systemctl start moosefs-chunkserver"
            ),
        );
        w.sh("cl1", "setsid timeout 150 sh -c 'while :; do for i in 1 2 3 4 5 6 7 8; do date >/mnt/mfs/$i; done; sleep 1; done' >/dev/null 2>&1 </dev/null &");
        // Its chunkserver tells of whole minutes.
        thread::sleep(Duration::from_secs(130));
        named(w, "disk-slow", "cs2", "/mnt/mfs1 takes");
    }),
];

/// Which of three strengths a load has in this run: `MFSCTL_TEST_SEED` decides. With 0 all have the first, with 346 the second, with 55173 the third.
fn strength(load: u32) -> usize {
    let seed = crate::chaos::setting("MFSCTL_TEST_SEED", 0);
    // A digit of the seed for each.
    usize::try_from(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) / 3_u64.pow(load) % 3).unwrap()
}

/// Files in the large folder.
fn folder() -> usize {
    [500, 1000, 2000][strength(2)]
}

#[track_caller]
fn prepare(w: &World, line: &str) {
    let (code, said) = w.try_sh("cl1", &format!("cd /mnt/mfs && {line}"), 600);
    assert!(code == 0, "{line}: {said}");
}

fn snapshots(w: &World, of: &str, into: &str, count: usize) {
    prepare(w, &format!("mkdir {into} && for i in $(seq {count}); do mfsmakesnapshot {of} {into}/$i || exit; done"));
}

/// Begins a load that ends by itself at last.
fn begin(w: &World, node: &str, first: &str, forever: &str) {
    let script = format!("{first}\n{forever}\n");
    w.sh(node, &format!("cat >/root/load.sh <<'END'\n{script}END\nsetsid timeout {LASTS} sh /root/load.sh >/dev/null 2>&1 </dev/null & echo $! >/root/load.pid"));
    thread::sleep(Duration::from_secs(3));
}

/// Ends what is left of it: `timeout` hands the signal on.
fn end(w: &World, node: &str) {
    w.sh(node, "kill $(cat /root/load.pid); sleep 1; :");
}

#[track_caller]
fn named(w: &World, id: &str, node: &str, says: &str) {
    let ran = w.mfsctl(&["doctor", "slow", "--format", "json"], 120);
    let causes = ran.json()["causes"].clone();
    let first = &causes[0];
    println!("  {}", first["measured"].as_str().unwrap_or("nothing"));
    let is_named = first["id"] == id && first["host"] == node && first["measured"].as_str().is_some_and(|text| text.contains(says));
    assert!(is_named, "{id} of {node} with {says:?} is not the first cause: {causes:#}\n{}", w.mfsctl(&["top", "--once"], 120).out);
}
