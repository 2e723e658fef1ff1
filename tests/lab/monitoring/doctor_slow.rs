//! Tests `doctor slow` with injected loads, each at one of three intensities. It must name each
//! load as the first cause, and none on an idle cluster.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::LabWorld;

/// The time after which a load stops by itself.
const MAX_LOAD_SECS: u32 = 120;

pub const SCENARIOS: &[LabScenario] = &[
    ("a_quiet_cluster_is_not_slow", |w| {
        w.start_cluster();
        w.wait_until("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 180);
        thread::sleep(Duration::from_secs(5));
        w.mfsctl(&["doctor", "slow"], 120).assert_exit(0).assert_output(&["nothing is slow here"]);
        let told = w.mfsctl(&["top", "--once", "--format", "json"], 120).assert_exit(0).json();
        assert_eq!(
            (&told["cluster"], &told["clients"][1]["mount"], &told["unknown"]),
            (&"slow".into(), &"/mnt/mfs".into(), &serde_json::json!({}))
        );
    }),
    ("saturated_cpu", |w| {
        let node = ["m1", "cs1", "cs2"][load_intensity(1)];
        let programs = load_intensity(1) + 1;
        start_load(w, node, &"sha256sum /dev/zero & ".repeat(programs), "wait");
        assert_first_cause(w, "slow-processor", node, "sha256sum");
        stop_load(w, node);
    }),
    ("process_listing_a_large_directory_endlessly", |w| {
        let files = large_directory_size();
        run_in_mount(
            w,
            &format!("mkdir -p shop/cache && cd shop/cache && seq 1 {files} | xargs touch"),
        );
        start_load(w, "cl1", "while :; do ls -l /mnt/mfs/shop/cache; done", "");
        assert_first_cause(w, "slow-client", "cl1", "in /shop/cache");
        stop_load(w, "cl1");
    }),
    ("thousands_of_small_files", |w| {
        let bytes = [5, 500, 5000][load_intensity(3)];
        let text =
            format!("t=$(printf '%0{bytes}d' 0); i=0; mkdir -p /mnt/mfs/small; cd /mnt/mfs/small");
        start_load(w, "cl2", &text, "while :; do i=$((i+1)); echo $t >$i; done");
        assert_first_cause(w, "slow-client", "cl2", "files created per second");
        stop_load(w, "cl2");
    }),
    ("one_large_writer", |w| {
        // Each dd must run for seconds. One that ends within a sampling period is correctly counted
        // among the "short-lived processes".
        let size = ["64k", "256k", "1M"][load_intensity(4)];
        let file = "count=300M iflag=count_bytes";
        start_load(
            w,
            "cl2",
            "",
            &format!(
                "while :; do dd if=/dev/zero of=/mnt/mfs/large bs={size} {file} conv=fsync; done"
            ),
        );
        assert_first_cause(w, "slow-transfer", "cl2", "dd (user root)");
        stop_load(w, "cl2");
        w.sh("cl2", "rm -f /mnt/mfs/large");
    }),
    ("a_resync_between_the_masters", |w| {
        let rate = ["6M", "12M", "24M"][load_intensity(5)];
        for node in ["m1", "m2"] {
            w.sh(node, &format!("drbdsetup disk-options 0 --c-plan-ahead=0 --resync-rate={rate}"));
        }
        let standby = crate::monitoring::doctor::standby_master(w);
        let active = if standby == "m1" { "m2" } else { "m1" };
        w.sh(&standby, "drbdadm invalidate mfs");
        assert_first_cause(w, "slow-resync", active, "% of the network between the masters");
        for node in ["m1", "m2"] {
            w.sh(node, "drbdadm adjust mfs");
        }
        w.wait_until("m1", "drbd | grep -q 'ds:UpToDate/UpToDate'", 240);
    }),
    ("a_client_with_a_bad_network", |w| {
        let loss = [5, 10, 15][load_intensity(6)];
        let interface = w.sh("cl2", "ip -o -4 addr | awk '/172.16.1.12/ { print $2 }'");
        let interface = interface.trim();
        w.sh(
            "cl2",
            &format!("modprobe sch_netem && tc qdisc add dev {interface} root netem loss {loss}%"),
        );
        start_load(
            w,
            "cl2",
            "",
            "while :; do dd if=/dev/zero of=/mnt/mfs/large bs=64k count=64 conv=fsync; done",
        );
        assert_first_cause(w, "slow-network", "cl2", "of the packets from this node are lost");

        w.sh("cl2", &format!("tc qdisc del dev {interface} root"));
        stop_load(w, "cl2");
    }),
    ("a_snapshot_of_everything", |w| {
        make_snapshots(w, "shop", "copies", 20);
        make_snapshots(w, "copies", "all", [6, 9, 12][load_intensity(8)]);
        assert_first_cause(
            w,
            "slow-snapshot",
            &crate::monitoring::doctor::active_master(w),
            "files and directories",
        );
    }),
    ("a_million_files_deleted", |w| {
        make_snapshots(w, "copies", "million", 1_000_000 / (20 * large_directory_size()));
        start_load(
            w,
            "cl1",
            "cd /mnt/mfs/million",
            &format!("ls | xargs -n 1 -P {} rm -rf", load_intensity(9) + 1),
        );
        // The snapshots of the previous minute are reported until that minute has passed.
        wait_for_first_cause(w, "slow-client", "cl1", 60);
        assert_first_cause(w, "slow-client", "cl1", "files deleted per second");
        stop_load(w, "cl1");
    }),
    // The node's disk counts as slow for up to two minutes afterwards, and only the next scenario
    // waits that long.
    ("a_chunkserver_that_swaps", |w| {
        let more = [40, 60, 80][load_intensity(7)];
        w.sh("cs1", "fallocate -l 400M /swap && chmod 600 /swap && mkswap /swap && swapon /swap");
        // The program touches all its memory again and again, and grows until `more` MiB of it are
        // swapped out. A fixed size would not do: once the kernel has swapped out the idle pages of
        // other processes, the program may fit into memory and stop swapping.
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
        start_load(w, "cs1", "", "python3 /root/hog.py");
        // Until it has all that memory, it only computes.
        w.wait_until("cs1", "test -e /root/hog.swaps", MAX_LOAD_SECS.into());
        assert_first_cause(w, "slow-swap", "cs1", "the node is swapping");

        stop_load(w, "cs1");
        w.sh("cs1", "swapoff /swap && rm /swap");
    }),
    ("a_slow_disk", |w| {
        let delay = [40, 80, 160][load_intensity(10)];
        let table = format!("0 $(blockdev --getsz /dev/ubdb) delay /dev/ubdb 0 {delay}");
        w.sh("cs2", "systemctl stop moosefs-chunkserver && umount /mnt/mfs1 && modprobe dm-delay");
        w.sh(
            "cs2",
            &format!(
                "dmsetup create tired --table \"{table}\" && mount /dev/mapper/tired /mnt/mfs1 && \
                 systemctl start moosefs-chunkserver"
            ),
        );
        w.sh(
            "cl1",
            "setsid timeout 150 sh -c 'while :; do for i in 1 2 3 4 5 6 7 8; do date >/mnt/mfs/$i; \
             done; sleep 1; done' >/dev/null 2>&1 </dev/null &",
        );

        // A chunkserver reports statistics for whole minutes.
        wait_for_first_cause(w, "disk-slow", "cs2", 130);
        assert_first_cause(w, "disk-slow", "cs2", "/mnt/mfs1 takes");
    }),
];

/// Returns the intensity (0 to 2) of a load in this run, derived from `MFSCTL_TEST_SEED`. Seed 0
/// gives every load the first intensity, 346 the second and 55173 the third.
fn load_intensity(load_number: u32) -> usize {
    let seed = crate::chaos::env_number("MFSCTL_TEST_SEED", 0);
    // Each load uses one base-3 digit of the scrambled seed.
    usize::try_from(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) / 3_u64.pow(load_number) % 3).unwrap()
}

/// Returns the number of files in the large directory.
fn large_directory_size() -> usize {
    [500, 1000, 2000][load_intensity(2)]
}

/// Runs a shell command in the mount on cl1 and asserts that it succeeds.
#[track_caller]
fn run_in_mount(w: &LabWorld, line: &str) {
    let (code, output) = w.try_sh("cl1", &format!("cd /mnt/mfs && {line}"), 600);
    assert!(code == 0, "{line}: {output}");
}

/// Creates the directory `target` with `count` snapshots of `source`.
fn make_snapshots(w: &LabWorld, source: &str, target: &str, count: usize) {
    run_in_mount(
        w,
        &format!(
            "mkdir {target} && for i in $(seq {count}); do mfsmakesnapshot {source} {target}/$i || \
             exit; done"
        ),
    );
}

/// Runs `setup` and then `body` in the background on a node, for at most [`MAX_LOAD_SECS`], and
/// gives the load three seconds to start.
fn start_load(w: &LabWorld, node: &str, setup: &str, body: &str) {
    let script = format!("{setup}\n{body}\n");
    w.sh(
        node,
        &format!(
            "cat >/root/load.sh <<'END'\n\
             {script}END\n\
             setsid timeout {MAX_LOAD_SECS} sh /root/load.sh >/dev/null 2>&1 </dev/null & echo $! \
             >/root/load.pid"
        ),
    );
    thread::sleep(Duration::from_secs(3));
}

/// Stops the load on a node by signalling `timeout`, which forwards the signal.
fn stop_load(w: &LabWorld, node: &str) {
    w.sh(node, "kill $(cat /root/load.pid); sleep 1; :");
}

/// Waits until the first cause that `doctor slow` reports has this id and node, but for at most
/// `seconds`.
fn wait_for_first_cause(w: &LabWorld, id: &str, node: &str, seconds: u64) {
    let begin = Instant::now();
    while begin.elapsed().as_secs() < seconds {
        let first = &w.mfsctl(&["doctor", "slow", "--format", "json"], 120).json()["causes"][0];
        if first["id"] == id && first["host"] == node {
            return;
        }
    }
}

/// Asserts that the first cause that `doctor slow` reports has this id and node, and that its
/// measurement contains `expected_text`.
#[track_caller]
fn assert_first_cause(w: &LabWorld, id: &str, node: &str, expected_text: &str) {
    let run = w.mfsctl(&["doctor", "slow", "--format", "json"], 120);
    let causes = run.json()["causes"].clone();
    let first = &causes[0];
    println!("  {}", first["measured"].as_str().unwrap_or("nothing"));
    let is_named = first["id"] == id
        && first["host"] == node
        && first["measured"].as_str().is_some_and(|text| text.contains(expected_text));
    assert!(
        is_named,
        "{id} of {node} with {expected_text:?} is not the first cause: {causes:#}\n{}",
        w.mfsctl(&["top", "--once"], 120).stdout
    );
}
