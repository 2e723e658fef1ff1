//! A full metadata volume: room ahead, the reserve, and what is done about changes that were not written. The volume is a real one of 100 MiB: 8 are
//! in reserve, and less than 2 count as nothing left.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::told::{nth, of_kinds, told, told_to};
use crate::sandbox::{Node, Running};

const MIB: u64 = 1 << 20;
const RESERVE: &str = ".mfs-ha/reserve";
const STORED: &str = "mfs/metadata.mfs.back";
const SETS: [&str; 3] = [".mfs-ha/20260101T000000", ".mfs-ha/20260102T000000", ".mfs-ha/20260103T000000"];
const ROOM: &[&str] = &["volume-low", "volume-full", "volume-ok"];
const HOLES: &[&str] = &["volume-hole", "volume-mended"];

/// Of an active node; only its service has it mounted.
struct Volume {
    service: Running,
    node: Node,
}

fn active() -> Node {
    let node = told_to(Node::active());
    node.write("run/wish", "master\n");
    node
}

impl Volume {
    /// It has what the node's directory had, and the service begins with so many MiB free.
    fn new(node: Node, free: u64) -> Self {
        let script = r#"mkdir "$0/new" && mount -t tmpfs -o size=100m none "$0/new" && cp -a "$0/data/." "$0/new" && mount --move "$0/new" "$0/data" &&
            : >"$0/mounted" && read -r _; exec sh "$0/mfs-ha" worker"#;
        let log = File::options().append(true).create(true).open(node.path("log")).unwrap();
        let mut unshare = node.command("unshare");
        unshare.args(["--mount", "sh", "-c", script]).arg(node.dir.path()).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let mut volume = Self { service: Running(unshare.spawn().unwrap()), node };
        volume.node.until("it is mounted", |n| n.exists("mounted"));
        volume.leave(free);
        drop(volume.service.0.stdin.take());
        volume
    }

    fn with_reserve(node: Node) -> Self {
        let volume = Self::new(node, 80);
        volume.node.until("the reserve stands", |n| n.read("run/space").ends_with(" 100 8\n"));
        volume
    }

    fn path(&self, sub: &str) -> PathBuf {
        format!("/proc/{}/root{}/{sub}", self.service.0.id(), self.node.path("data").display()).into()
    }

    fn has(&self, sub: &str) -> bool {
        self.path(sub).exists()
    }

    fn taken(&self, sub: &str) -> u64 {
        self.path(sub).metadata().unwrap().blocks() * 512
    }

    /// Fills it, or frees it, until so many MiB and a half are left.
    fn leave(&self, free: u64) {
        let filler = File::options().append(true).create(true).open(self.path("filler")).unwrap();
        let (room, has) = (statvfs(self.path("")).unwrap(), filler.metadata().unwrap().len());
        let size = has + room.f_bavail * room.f_frsize - free * MIB - MIB / 2;
        if size > has {
            fallocate(&filler, FallocateFlags::empty(), 0, size).unwrap();
        }
        filler.set_len(size).unwrap();
    }

    /// With so much left it is in that state, and has so much in reserve.
    fn is(&self, free: u64, state: &str, reserve: u64) {
        self.leave(free);
        let line = format!("{state} {free} 100 {reserve}\n");
        self.node.until(&line, |n| n.read("run/space") == line);
    }

    /// Metadata that take no room here.
    fn stores(&self, mib: u64) {
        File::create(self.path(STORED)).unwrap().set_len(mib * MIB).unwrap();
    }

    fn age(&self, sub: &str, minutes: u64) {
        File::open(self.path(sub)).unwrap().set_modified(SystemTime::now() - Duration::from_secs(minutes * 60)).unwrap();
    }

    /// Waits until the service has kept the volume once more from its beginning: that removes a set which is older than all.
    fn kept_while_low(&self) {
        for _ in 0..2 {
            [SETS[0], SETS[2]].iter().for_each(|set| fs::create_dir_all(self.path(set)).unwrap());
            self.node.until("it is kept", |_| !self.has(SETS[0]));
        }
    }

    /// Waits for a look at what the changelog lacks.
    fn looks_for_holes(&self) {
        self.node.write("run/was-full", "0\n");
        self.node.until("it has looked", |n| n.read("run/was-full") != "0\n");
    }
}

#[test]
fn the_reserve_is_made_given_up_at_once_and_made_again_only_with_ample_room() {
    let volume = Volume::with_reserve(active());
    let (node, point) = (&volume.node, volume.node.path("data"));
    assert_eq!((volume.taken(RESERVE), node.says("space").as_str()), (8 * MIB, "ok 72 100 8"));
    volume.is(7, "low", 8);
    let words =
        format!("warning volume-low: the metadata volume is nearly full: 7 MiB of 100 MiB free on {}, 8 MiB in reserve", point.display());
    assert_eq!(nth(node, ROOM, 0), words);
    volume.leave(1);
    assert!(nth(node, ROOM, 1).starts_with("critical volume-full: the metadata volume is full: 1 MiB of 100 MiB free"));
    // What was given up is free now; that is no ample room.
    node.until("it is full still", |n| n.read("run/space") == "full 9 100 0\n");
    volume.is(23, "low", 0);
    assert!(nth(node, ROOM, 2).starts_with("notice volume-ok: the metadata volume has room again: 23 MiB"));
    volume.kept_while_low();
    assert!(!volume.has(RESERVE));
    volume.leave(24);
    node.until("it is made again", |_| volume.has(RESERVE));
}

#[test]
fn kept_metadata_makes_room_before_the_reserve_does() {
    let node = active();
    SETS.iter().for_each(|set| fs::create_dir_all(node.path("data").join(set)).unwrap());
    let volume = Volume::with_reserve(node);
    assert!(SETS.iter().all(|set| volume.has(set)));
    volume.leave(6);
    volume.node.until("the newest stays", |_| SETS.map(|set| volume.has(set)) == [false, false, true]);
    assert!(volume.has(RESERVE));
}

/// mfsmaster ends at a full hour when it cannot store them.
#[test]
fn too_little_room_for_the_next_metadata_is_told_before_the_hour() {
    let volume = Volume::with_reserve(active());
    // Half written, they have taken their room.
    fs::write(volume.path("mfs/metadata.mfs.back.tmp"), "").unwrap();
    volume.stores(30);
    volume.is(6, "low", 8);
    volume.kept_while_low();
    assert!(of_kinds(&volume.node, ROOM).len() == 1 && !volume.node.exists("run/tight"), "{:?}", told(&volume.node));
    // It is told also where the volume is called low for its reserve already.
    fs::remove_file(volume.path("mfs/metadata.mfs.back.tmp")).unwrap();
    let warned = nth(&volume.node, ROOM, 1);
    assert!(warned.starts_with("critical volume-low") && warned.contains("mfsmaster needs 31 MiB"), "{warned}");
    volume.is(29, "low", 8);
    volume.is(40, "ok", 8);
}

/// Hard links at first, two days later they hold as much as all metadata and changelogs.
#[test]
fn metadata_kept_before_a_start_goes_before_the_next_finds_no_room() {
    let volume = Volume::with_reserve(active());
    SETS.iter().for_each(|set| fs::create_dir(volume.path(set)).unwrap());
    volume.stores(30);
    [(SETS[0], 30), (SETS[1], 20), (STORED, 10)].into_iter().for_each(|(sub, minutes)| volume.age(sub, minutes));
    volume.leave(29);
    volume.node.until("the oldest goes", |_| !volume.has(SETS[0]));
    assert!(volume.has(SETS[1]), "that may have been enough");
    volume.node.until("the next goes", |_| !volume.has(SETS[1]));
    assert!(of_kinds(&volume.node, ROOM).is_empty());
    // Since the last one was made mfsmaster has stored nothing yet.
    assert!(nth(&volume.node, ROOM, 0).contains("mfsmaster needs 31 MiB") && volume.has(SETS[2]));
}

/// The other master may have given it up; the next that would be told is that the volume is full.
#[test]
fn little_room_without_a_reserve_is_told_when_this_node_takes_over() {
    let volume = Volume::new(active(), 20);
    assert!(nth(&volume.node, ROOM, 0).starts_with("warning volume-low: the metadata volume is nearly full: 20 MiB of 100 MiB free"));
    assert_eq!(volume.node.says("space"), "low 20 100 0");
}

#[test]
fn how_much_is_free_is_asked_when_xfs_tells_that_something_was_allocated() {
    let counters = |node: &Node, allocated: u32| {
        fs::create_dir_all(node.path("sys/fs/xfs/drbd0/stats")).unwrap();
        node.write("sys/fs/xfs/drbd0/stats/stats", &format!("extent_alloc 10 {allocated} 3 4\nabt 0 0 0 0\nxpc 111 222 333\ndebug 0\n"));
    };
    let node = active();
    counters(&node, 100);
    let volume = Volume::new(node, 80);
    volume.node.until("the reserve stands", |_| volume.has(RESERVE));
    volume.leave(1);
    std::thread::sleep(Duration::from_secs(3));
    assert!(volume.has(RESERVE));
    counters(&volume.node, 700);
    volume.node.until("it is given up", |n| !volume.has(RESERVE) && n.read("run/space").starts_with("full"));
}

#[test]
fn the_size_is_that_of_the_settings_and_follows_them() {
    // A twentieth of the volume is less than the least.
    for (setting, mib) in [("RESERVE=12", Some(12)), ("RESERVE=", Some(8)), ("RESERVE=0", None)] {
        let node = active();
        node.set(setting);
        fs::create_dir(node.path("data/.mfs-ha")).unwrap();
        File::create(node.path("data").join(RESERVE)).unwrap().set_len(10 * MIB).unwrap();
        let volume = Volume::new(node, 80);
        volume.node.until(setting, |_| volume.path(RESERVE).metadata().ok().map(|meta| meta.len() / MIB) == mib);
        assert!(volume.node.says("space").starts_with("ok "));
    }
}

#[test]
fn a_reserve_that_cannot_be_made_is_told() {
    let node = active();
    fs::create_dir(node.path("data/.mfs-ha")).unwrap();
    // No room can be taken there.
    std::os::unix::fs::symlink("/dev/null", node.path("data/.mfs-ha/reserve.new")).unwrap();
    let volume = Volume::new(node, 80);
    volume.node.until("it is told", |n| n.read("log").contains("space: no reserve: "));
    assert!(!volume.has(RESERVE) && !volume.has(".mfs-ha/reserve.new"));
}

#[test]
fn a_standby_looks_at_nothing() {
    let node = Node::alone("node1");
    node.write("run/space", "ok 1 2 3\n");
    let _service = node.service();
    node.until("it has looked for a while", |n| n.exists("run/ready"));
    assert!(!node.exists("data/.mfs-ha") && node.says("space").is_empty());
}

#[test]
fn the_changelog_being_written_gets_room_ahead_and_old_ones_give_it_back() {
    let (node, log, old) = (active(), "mfs/changelog.0.mfs", "mfs/changelog.1.mfs");
    // The service finds an old one that has room behind its end.
    let script = "f=$MOUNT_POINT/mfs/changelog.1.mfs; fallocate -n -l 3MiB \"$f\" && touch -d '10 minutes ago' \"$f\"\n";
    node.write("mfs-ha", &node.read("mfs-ha").replace("export PATH", &format!("{script}export PATH")));
    [log, old].iter().for_each(|name| node.write(&format!("data/{name}"), "1: 1|A()\n"));
    let volume = Volume::with_reserve(node);
    volume.node.until("the room moves", |_| volume.taken(log) >= 2 * MIB && volume.taken(old) < MIB);
    assert_eq!([log, old].map(|name| fs::read_to_string(volume.path(name)).unwrap()), ["1: 1|A()\n"; 2], "not a byte of them changed");
    // mfsmaster rotates; nothing makes a file it has not made, or touches an empty one.
    fs::rename(volume.path(log), volume.path(old)).unwrap();
    volume.leave(6);
    volume.kept_while_low();
    assert!(!volume.has(log));
    File::create(volume.path(log)).unwrap();
    volume.kept_while_low();
    assert_eq!(volume.taken(log), 0);
}

/// An active node whose mfsmaster is at version 21 (INFO, as 3.0.117 tells it), with metadata at version 1 and changes 1 to `last`, without `missing`.
fn with_changes(last: u64, missing: std::ops::Range<u64>) -> Node {
    let (node, listener) = (active(), TcpListener::bind("127.0.0.1:0").unwrap());
    node.serves_at(listener.local_addr().unwrap().port());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut question = [0; 8];
            let _ = stream.read_exact(&mut question);
            let info = [&[0, 0, 1, 0xff, 0, 0, 0, 149][..], &[0; 121], &21_u64.to_be_bytes(), &[0; 20]].concat();
            let _ = stream.write_all(if question[3] == 10 { &[0, 0, 0, 11] } else { &info });
        }
    });
    node.write("data/mfs/metadata.mfs.back", "MFSM NEW");
    let lines = (1..=last).filter(|n| !missing.contains(n)).map(|n| format!("{n}: 1795|CREATE(1,f{n})\n"));
    node.write("data/mfs/changelog.0.mfs", &lines.collect::<String>());
    // A clean stop stores everything.
    node.write("listening", &node.read("proc/net/tcp"));
    node.fake(
        "systemctl",
        r#"case $1 in
show) case $* in *MainPID*) echo MainPID=0 ;; *) echo "ActiveState=$(cat "$S/unit")" ;; esac ;;
stop) echo inactive >"$S/unit"; echo '  sl' >"$PROC/net/tcp"; rm -rf "$PROC/5000000"
  [ -e "$S/stores-nothing" ] || { printf 'MFSM 2.0\0\0\0\0\0\0\0\25\0\0\0\0\0\0\0\1[MFS EOF MARKER]'; } >"$MOUNT_POINT/mfs/metadata.mfs" ;;
start) cp -rT "$S/process" "$PROC/5000000"; echo active >"$S/unit"; cat "$S/listening" >"$PROC/net/tcp" ;;
esac"#,
    );
    node
}

fn stops(node: &Node) -> usize {
    node.read("calls").matches("systemctl stop").count()
}

#[test]
fn a_demotion_interrupts_the_scan_of_a_large_changelog() {
    let volume = Volume::with_reserve(with_changes(20, 0..0));
    let Volume { node, service } = &volume;
    node.fake("umount", r#"! ls -l /proc/$PPID/fd | grep -q changelog || exit 32; : >"$PROC/mounts""#);
    // Reading the sparse terabyte before the last change takes many minutes.
    let log = File::options().write(true).open(volume.path("mfs/changelog.0.mfs")).unwrap();
    log.write_all_at(b"\n21: 1795|CREATE(1,f21)\n", 1 << 40).unwrap();
    node.write("run/was-full", "");
    let scans = || {
        fs::read_dir(format!("/proc/{}/fd", service.0.id()))
            .unwrap()
            .flatten()
            .any(|file| fs::read_link(file.path()).is_ok_and(|name| name.ends_with("changelog.0.mfs")))
    };
    node.until("it scans", |_| {
        scans() && {
            std::thread::sleep(Duration::from_millis(300));
            scans()
        }
    });
    node.notify("fault");
    node.until("it is passive", |n| n.read("log").contains("demote: done") || n.read("log").contains("SELF-FENCE"));
    assert!(!node.read("log").contains("SELF-FENCE") && !node.exists("run/holed"), "{}", node.read("log"));
}

#[test]
fn a_volume_that_was_full_and_lacks_nothing_is_forgotten() {
    let volume = Volume::new(with_changes(20, 0..0), 1);
    let (node, uptime) = (&volume.node, |n: &Node| n.read("proc/uptime").split('.').next().unwrap().parse::<u64>().unwrap());
    node.until("the next look is not at once", |n| n.read("run/was-full").trim().parse().is_ok_and(|at: u64| at > uptime(n) + 30));
    assert!(!node.read("log").contains("all changes are on it"), "full still");
    volume.is(20, "low", 0);
    volume.looks_for_holes();
    node.until("it is forgotten", |n| !n.exists("run/was-full") && n.read("log").contains("all changes are on it, up to version 21"));
    assert_eq!(stops(node), 0);
}

#[test]
fn a_hole_is_mended_by_one_restart() {
    let volume = Volume::with_reserve(with_changes(20, 8..12));
    let node = &volume.node;
    volume.looks_for_holes();
    let told = nth(node, HOLES, 0);
    assert!(told.starts_with("warning volume-hole: the volume was full and changes 8 to 11 are missing before"), "{told}");
    assert_eq!(nth(node, HOLES, 1), "notice volume-mended: all changes are on the metadata volume again, up to version 21");
    assert_eq!((stops(node), node.read("unit").as_str()), (1, "active\n"));
    // The alert has its own thread, which may be the first.
    node.until("the pause for the restart ends", |n| !n.exists("run/restarting"));
    assert_eq!(["mend", "was-full", "fault"].map(|name| node.exists(&format!("run/{name}"))), [false; 3]);
}

#[test]
fn but_never_twice_within_the_hour() {
    let volume = Volume::with_reserve(with_changes(15, 0..0));
    let node = &volume.node;
    node.write("stores-nothing", "");
    volume.looks_for_holes();
    assert!(nth(node, HOLES, 0).contains("changes 16 to 20 are missing at the end"));
    assert!(nth(node, HOLES, 1).starts_with("critical volume-hole: mfsmaster was restarted, but"));
    volume.looks_for_holes();
    volume.looks_for_holes();
    assert_eq!((stops(node), of_kinds(node, HOLES).len()), (1, 2), "never a loop");
    // Full again within the hour.
    fs::remove_file(node.path("run/holed")).unwrap();
    volume.looks_for_holes();
    volume.looks_for_holes();
    assert!(nth(node, HOLES, 2).contains("is not restarted again") && stops(node) == 1);
}

/// mfsmaster goes on writing to the deleted file until the next full hour.
#[test]
fn after_a_changelog_was_deleted_the_whole_metadata_is_stored() {
    let volume = Volume::new(with_changes(20, 0..0), 20);
    let node = &volume.node;
    fs::remove_file(volume.path("mfs/changelog.0.mfs")).unwrap();
    volume.kept_while_low();
    assert!(!node.exists("run/was-full"), "mfsmaster has just begun a new one");
    fs::create_dir(node.path("proc/5000000/fd")).unwrap();
    std::os::unix::fs::symlink("/data/drbd/mfs/changelog.0.mfs (deleted)", node.path("proc/5000000/fd/7")).unwrap();
    let told = nth(node, HOLES, 0);
    assert!(told.starts_with("warning volume-hole: somebody deleted changelog.0.mfs and changes 1 to 20 are missing"), "{told}");
}

#[test]
fn no_restart_without_room_to_store_nor_on_hold() {
    let node = with_changes(20, 8..12);
    node.write("run/was-full", "");
    // The room ahead of the changelog takes two of them.
    let volume = Volume::new(node, 5);
    let node = &volume.node;
    assert!(nth(node, HOLES, 0).contains("no space to store its metadata (3 MiB free)"), "{:?}", told(node));
    assert_eq!(node.status(&["hold", "600", "work"]), 0);
    volume.leave(20);
    volume.looks_for_holes();
    volume.looks_for_holes();
    assert!(stops(node) == 0 && !node.exists("run/mend"), "on hold");
    assert_eq!(node.status(&["unhold"]), 0);
    node.until("it is restarted", |n| stops(n) == 1);
}

#[test]
fn a_stop_on_a_full_volume_gives_the_reserve_up() {
    for (free, there) in [(70, true), (1, false)] {
        let node = active();
        // Nothing but the stop looks at it: XFS tells of no change.
        fs::create_dir_all(node.path("proc/fs/xfs")).unwrap();
        node.write("proc/fs/xfs/stat", "extent_alloc 1 2 3 4\nxpc 1 2 3\n");
        let volume = Volume::new(node, 80);
        volume.node.until("the reserve stands", |_| volume.has(RESERVE));
        volume.leave(free);
        volume.node.wish("fault");
        assert_eq!((volume.has(RESERVE), volume.node.exists("run/was-full")), (there, !there), "what stands there is looked at after");
    }
}

/// What is cut off a changelog is kept on the node's own disk then.
#[test]
fn a_start_on_a_full_volume_gives_the_reserve_up() {
    let node = active();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    node.write("data/mfs/changelog.0.mfs", "1: 1|A()\n2: 1|B(");
    let start = "mkdir \"$S/data/.mfs-ha\"; : >\"$S/data/.mfs-ha/reserve\"; $HA before-master 2>&1; ls \"$S/data/.mfs-ha\"; cat \"$S/data/mfs/changelog.0.mfs\"";
    let said = node.with_full("data", 64, start);
    assert!(said.ends_with("1: 1|A()\n") && !said.contains("reserve\n"), "{said}");
    assert!(node.exists("run/was-full"), "what stands there is looked at after");
    let set = fs::read_dir(node.path("var/set-aside")).unwrap().next().unwrap().unwrap().path();
    assert_eq!(fs::read_to_string(set.join("changelog.0.mfs.cut-at-9")).unwrap(), "2: 1|B(");
}
