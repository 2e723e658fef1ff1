//! What the service costs while nothing changes: it looks every second, for months, on machines that have other work.

use std::io::Write;
use std::time::{Duration, Instant};

use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;

use super::pulse::{Served, served};
use super::ready::as_standby;
use crate::bench;
use crate::sandbox::{Node, Running};
use crate::witnesses::Witnesses;

/// Numbered as in proc(5).
fn stat(service: &Running, field: usize) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", service.0.id())).unwrap();
    stat.rsplit_once(") ").unwrap().1.split(' ').nth(field - 3).unwrap().parse().unwrap()
}

/// The page faults of the processes that it has started and waited for: each adds some.
fn started(service: &Running) -> u64 {
    stat(service, 11)
}

/// Of all its threads, also those that have ended, and of the processes that it has waited for.
fn processor_time(service: &Running) -> Duration {
    let clock = clock_getcpuclockid(Pid::from_raw(service.0.id().cast_signed())).unwrap();
    Duration::from(clock.now().unwrap()) + Duration::from_millis(10 * (stat(service, 16) + stat(service, 17)))
}

/// For long enough, so that what is done once a minute counts too.
fn measure(role: &str, service: &Running) {
    let Some(seconds) = bench::seconds() else { return };
    // Just after its start it keeps no table of the kernel.
    std::thread::sleep(Duration::from_secs(6));
    let (began, before) = (Instant::now(), processor_time(service));
    std::thread::sleep(Duration::from_secs(seconds));
    let a_day = (processor_time(service) - before).div_duration_f64(began.elapsed()) * 86_400.0;
    let status = std::fs::read_to_string(format!("/proc/{}/status", service.0.id())).unwrap();
    let kib: f64 = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()).unwrap().parse().unwrap();
    let rows = [("CPU a day", a_day, "s"), ("memory", kib * 1024.0 / 1e6, "MB")];
    let within = rows.map(|(what, figure, unit)| bench::row(&format!("takeover's {what}, {role}"), figure, unit, 10.0));
    assert_eq!(within, [true, true], "over the limit");
}

/// These files are the kernel's own, as on a master: to make them is much of the cost.
fn of_the_kernel(node: &Node, names: &[&str]) {
    for name in names {
        let file = node.path(&format!("proc/{name}"));
        std::fs::remove_file(&file).unwrap();
        std::os::unix::fs::symlink(format!("/proc/{name}"), file).unwrap();
    }
}

/// It starts no process while `meanwhile` runs, once it has settled.
fn starts_none(node: &Node, service: &Running, settled: &str, meanwhile: impl FnOnce()) {
    node.until("it has settled", |n| n.exists(settled) && n.exists("run/tried") && n.read("run/health") == "0\n");
    let before = (started(service), node.read("calls"));
    meanwhile();
    assert_eq!((started(service), node.read("calls")), before);
}

/// Its keepalived has a process, and its address is that of loopback: nothing has to be asked of another program.
fn standby(node: Node) -> Node {
    let node = as_standby(node);
    node.set("INTERFACE=lo ADDRESS=127.0.0.1");
    std::fs::create_dir_all(node.path("sys/fs/cgroup/system.slice/keepalived.service")).unwrap();
    node.write("sys/fs/cgroup/system.slice/keepalived.service/cgroup.procs", "5000001\n");
    node
}

/// Has the standby prove that it could take over: soon, for something was lacking.
fn proves_again(node: &Node) {
    node.write("run/ready", "1\nmount something\n");
    node.until("it has proven it", |n| n.read("run/ready").lines().count() == 1);
}

/// drbdsetup tells the file `state`; the one that goes on then tells what is added to `events`, until its line `end`.
fn listened_to(node: &Node) {
    node.write("events", "");
    node.fake(
        "drbdsetup",
        r#"cat "$S/state" 2>/dev/null; [ "$2" != --now ] || exec echo 'exists -'
[ ! -e "$S/no-listener" ] || exit 20
: >"$S/events"; echo 'exists -'; : >"$S/listens"
seen=0; while kill -0 $PPID && ! grep -q '^end' "$S/events"; do
  lines=$(wc -l <"$S/events"); [ "$lines" = "$seen" ] || tail -n 1 "$S/events"; seen=$lines; sleep 0.3; done"#,
    );
}

fn event(node: &Node, line: &str) {
    writeln!(std::fs::File::options().append(true).open(node.path("events")).unwrap(), "{line}").unwrap();
}

fn nine(node: &Node, disk: &str) {
    let state = format!(
        "exists resource name:mfs role:Secondary suspended:no\n\
         exists connection name:mfs peer-node-id:0 conn-name:node1 connection:Connected role:Primary\n\
         exists device name:mfs volume:0 minor:0 disk:{disk}\n\
         exists peer-device name:mfs peer-node-id:0 conn-name:node1 volume:0 replication:Established peer-disk:UpToDate\n"
    );
    node.write("state", &state);
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
}

#[test]
fn a_standby_starts_no_process() {
    let witnesses = Witnesses::new(3);
    let node = standby(witnesses.node("node2"));
    listened_to(&node);
    of_the_kernel(&node, &["mounts", "net/fib_trie"]);
    let service = node.service();
    starts_none(&node, &service, "run/ready", || proves_again(&node));
    measure("standby", &service);
}

/// Its state is in no file.
#[test]
fn nor_does_it_with_drbd_9() {
    let node = standby(Node::alone("node2"));
    listened_to(&node);
    nine(&node, "UpToDate");
    of_the_kernel(&node, &["mounts", "net/fib_trie"]);
    let service = node.service();
    starts_none(&node, &service, "run/ready", || proves_again(&node));
    measure("DRBD 9", &service);
}

#[test]
fn nor_does_the_active_node() {
    let Served { node, .. } = served();
    listened_to(&node);
    of_the_kernel(&node, &["net/fib_trie"]);
    // XFS's counters stand still.
    std::fs::create_dir_all(node.path("sys/fs/xfs/drbd0/stats")).unwrap();
    node.write("sys/fs/xfs/drbd0/stats/stats", "extent_alloc 10 100 3 4\nxpc 111 222 333\n");
    let service = node.service();
    starts_none(&node, &service, "run/space", || std::thread::sleep(Duration::from_secs(12)));
    measure("active", &service);
}

#[test]
fn what_drbd_9_said_is_believed_only_while_somebody_listens_to_it() {
    let node = standby(Node::alone("node2"));
    listened_to(&node);
    nine(&node, "UpToDate");
    let _service = node.service();
    let sees = |disk: &str| node.until(disk, |n| n.read("run/why").trim() == format!("the disk is {disk}"));
    node.until("it listens", |n| n.exists("listens") && n.read("run/health") == "0\n");
    nine(&node, "Inconsistent");
    event(&node, "change device name:mfs volume:0 minor:0 disk:Inconsistent");
    sees("Inconsistent");
    // The listener ends, and no other begins for a while.
    node.write("no-listener", "");
    event(&node, "end");
    node.until("another is tried", |n| n.read("calls").matches("drbdsetup events2 mfs").count() > 1);
    for disk in ["Diskless", "Inconsistent"] {
        nine(&node, disk);
        sees(disk);
    }
    for gone in ["listens", "no-listener"] {
        std::fs::remove_file(node.path(gone)).unwrap();
    }
    node.until("it listens again", |n| n.exists("listens"));
}
