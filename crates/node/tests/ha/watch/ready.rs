//! The standby proves by itself what a promotion will need.

use super::told::{told, told_to};
use crate::sandbox::{Node, text};

fn standby() -> Node {
    as_standby(Node::alone("node2"))
}

/// The same of this node.
pub fn as_standby(node: Node) -> Node {
    node.in_sync("Secondary/Primary");
    node.write("run/wish", "backup\n");
    // No interface of this machine: only arping is asked.
    node.set("INTERFACE=sandbox0");
    // As iputils' own, it ends after as many answers as `-c` says.
    node.fake("arping", r#"for address; do :; done; head -n "$2" "$S/arp-$address" 2>/dev/null || :"#);
    node
}

/// Lets these network cards answer for an address.
fn answered_by(node: &Node, address: &str, cards: &[&str]) {
    let replies: String = cards.iter().map(|card| format!("Unicast reply from {address} [{card}] 1ms\n")).collect();
    node.write(&format!("arp-{address}"), &replies);
}

/// What `mfs-ha prove` says is lacking.
fn lacks(node: &Node) -> String {
    let out = node.ha(&["prove"]);
    assert_eq!(out.status.success(), text(&out.stdout) == "this standby could take over\n", "{}", text(&out.stdout));
    if out.status.success() { String::new() } else { text(&out.stdout) }
}

#[test]
fn each_thing_a_promotion_needs_is_looked_at() {
    assert_eq!(lacks(&standby()), "");
    type Break = fn(&Node);
    let cases: &[(&str, Break)] = &[
        ("worker mfs-ha is inactive", |n| n.write("unit-mfs-ha", "inactive\n")),
        ("keepalived keepalived is inactive", |n| n.write("unit-keepalived", "inactive\n")),
        ("mfsmaster.cfg has no directory as DATA_PATH", |n| {
            let cfg = n.read("etc/mfsmaster.cfg").replace("DATA_PATH", "# DATA_PATH");
            n.write("etc/mfsmaster.cfg", &cfg);
        }),
        ("configuration", |n| std::fs::remove_file(n.path("etc/mfsmaster.cfg")).unwrap()),
        ("settings mfsmaster would not start: error while loading shared libraries: libz.so.1", |n| {
            n.write("bin/mfsmaster", "#!/bin/sh\necho 'error while loading shared libraries: libz.so.1' >&2; exit 127\n");
        }),
        ("program there is no /no/program", |n| n.set("PROGRAM=/no/program")),
        ("port port 9421 is in use here", |n| n.write("proc/net/tcp", "  sl\n0: 00000000:24CD 00000000:0000 0A x\n")),
        ("port port 9420 is in use here", |n| {
            let every = "0".repeat(32);
            n.write("proc/net/tcp6", &format!("  sl\n0: {every}:24CC {every}:0000 0A x\n"));
        }),
        ("room nothing can be written to", |n| std::fs::create_dir(n.path("var/.try")).unwrap()),
        ("mount the kernel cannot load XFS (modprobe: ERROR: could not insert 'xfs': Operation not permitted): ", |n| {
            n.write("proc/filesystems", "nodev\tsysfs\n\text4\n");
            n.fake("modprobe", "echo \"modprobe: ERROR: could not insert 'xfs': Operation not permitted\" >&2; exit 1");
        }),
        ("volume drbdadm cannot read its configuration", |n| n.fake("drbdadm", "echo \"'mfs' not defined in your config\" >&2; exit 1")),
        ("volume", |n| std::fs::rename(n.path("data"), n.path("gone")).unwrap()),
        ("volume no file system can be read on /no/vg/mfs,", |n| n.fake("drbdadm", "echo 'WARN: its version' >&2; echo /no/vg/mfs")),
        ("address several machines answer for 127.0.0.9", |n| {
            answered_by(n, "127.0.0.9", &["02:00:00:00:00:01", "02:00:00:00:00:02"]);
            answered_by(n, "10.0.0.2", &["02:00:00:00:00:01"]);
        }),
    ];
    for (told, spoil) in cases {
        let node = standby();
        spoil(&node);
        let lacking = lacks(&node);
        assert!(lacking.contains(told) && lacking.lines().count() == 1, "{told}: {lacking}");
        assert!(node.read("run/ready").ends_with(&lacking), "what status and gates read");
    }
    let node = standby();
    answered_by(&node, "127.0.0.9", &["02:00:00:00:00:0a", "02:00:00:00:00:0A"]);
    assert_eq!(lacks(&node), "", "one machine answers twice");
    for address in ["127.0.0.9", "10.0.0.2"] {
        answered_by(&node, address, &["02:00:00:00:00:0a", "02:00:00:00:00:0b"]);
    }
    assert_eq!(lacks(&node), "", "the other master has two interfaces in this network");
    answered_by(&node, "127.0.0.9", &["02:00:00:00:00:0a", "02:00:00:00:00:0b", "02:00:00:00:00:0c"]);
    assert!(lacks(&node).starts_with("address several machines answer"), "a foreign machine answers after them");
}

#[test]
fn problems_of_the_volume_are_reported_with_their_codes() {
    use agent_status::VolumeProblem;
    let node = standby();
    node.write("proc/mounts", &format!("tmpfs {} tmpfs rw 0 0\n", node.path("data").display()));
    node.fake("drbdadm", "echo /no/vg/mfs");
    assert_eq!(lacks(&node).lines().count(), 2);
    node.expect_code("run/ready", VolumeProblem::MountPointInUse);
    node.expect_code("run/ready", VolumeProblem::DiskUnreadable);
    assert!(node.tells(&["report"]).contains("\ncode=mount-point-in-use tmpfs is mounted at "));
}

#[test]
fn xfs_is_loaded_before_it_is_needed() {
    let node = standby();
    node.fake("modprobe", ":");
    for (known, loads) in [("nodev\tsysfs\n\text4\n", 1), ("nodev\tsysfs\n\txfs\n", 0), ("\txfs\n\text4\n", 0)] {
        node.write("proc/filesystems", known);
        node.write("calls", "");
        assert_eq!(lacks(&node), "");
        assert_eq!(node.read("calls").matches("modprobe xfs").count(), loads, "{known}");
    }
}

/// The look before that would go on saying that all is well.
#[test]
fn a_full_run_is_told_although_nothing_can_be_added_there() {
    let told = standby().with_full_run("$HA prove >\"$S/before\"", "$HA prove; cat \"$S/run/ready\"");
    let lines: Vec<&str> = told.lines().collect();
    assert!(lines.len() == 3 && lines[0].ends_with("/run has 0 KiB free") && lines[2] == lines[0], "{told}");
}

/// It looks every minute, for months.
#[test]
fn systemd_is_asked_once_for_the_state_of_both_units() {
    let node = standby();
    assert_eq!(lacks(&node), "");
    let calls = node.read("calls");
    assert_eq!(calls.lines().filter(|l| l.contains(" is-active ")).collect::<Vec<_>>(), ["systemctl is-active mfs-ha keepalived"]);
    node.fake("systemctl", "exit 1");
    let lacking = lacks(&node);
    assert!(lacking.contains("worker mfs-ha is unknown: ") && lacking.contains("keepalived keepalived is unknown: "), "{lacking}");
}

#[test]
fn a_file_system_that_this_node_cannot_mount_is_told() {
    // Bytes of a sector of the disk and of the file system; the lowest bytes of the features needed to write it, and to read it.
    let with = |disk: u32, sector: u16, features: [u8; 2], kernel: &str| {
        let node = standby();
        let mut block = [0_u8; 512];
        block[..4].copy_from_slice(b"XFSB");
        block[100..102].copy_from_slice(&[0xb4, 0xa5]);
        block[102..104].copy_from_slice(&sector.to_be_bytes());
        [block[215], block[219]] = features;
        std::fs::write(node.path("superblock"), block).unwrap();
        node.fake("drbdadm", r#"echo "$S/superblock""#);
        node.fake("blockdev", &format!("echo {disk}"));
        node.write("proc/sys/kernel/osrelease", &format!("{kernel}\n"));
        node
    };
    for (disk, sector, features, kernel, needed) in [
        (512, 4096, [13, 11], "6.1.0-28-amd64", ""),
        (4096, 4096, [5, 3], "4.18.0-553.el8_10.x86_64", ""),
        (4096, 512, [13, 11], "6.1.0-28-amd64", "the file system 512: "),
        (512, 512, [5, 3], "3.10.0-1160.el7.x86_64", "Linux 4.9, "),
        (512, 512, [13, 11], "4.18.0-553.el8_10.x86_64", "Linux 5.10, "),
        (512, 512, [13, 43], "5.15.0-91-generic", "Linux 5.19, "),
        (512, 512, [13, 43], "5.14.0-503.11.1.el9_5.x86_64", ""),
        (512, 512, [15, 235], "6.8.0-51-generic", "Linux 6.10, "),
    ] {
        let lacking = lacks(&with(disk, sector, features, kernel));
        assert!(lacking.contains(needed) && lacking.lines().count() == usize::from(!needed.is_empty()), "{kernel}: {lacking}");
    }
    let node = with(4096, 512, [13, 11], "6.1.0-28-amd64");
    node.drbd("cs:Connected ro:Secondary/Primary ds:Diskless/UpToDate C r-----");
    assert!(lacks(&node).contains("the file system 512: "), "DRBD dropped it at the first small write");
}

#[test]
fn without_a_majority_of_the_witnesses_it_could_not_go_on_alone() {
    let node = Node::new("node2", "127.0.0.1 127.0.0.2 127.0.0.3", 1);
    node.write("run/wish", "backup\n");
    assert!(lacks(&node).starts_with("votes 0 of 3 witnesses answer"), "{}", lacks(&node));
}

/// People are told of what lasts, once, and when it is over.
#[test]
fn what_two_looks_find_is_an_alert() {
    let node = told_to(standby());
    node.write("unit-keepalived", "inactive\n");
    let told = || told(&node).into_iter().filter(|alert| alert.contains("standby-")).collect::<Vec<_>>();
    lacks(&node);
    assert!(told().is_empty(), "a moment is no state");
    lacks(&node);
    lacks(&node);
    assert!(told().len() == 1 && told()[0].contains("keepalived is inactive"), "{:?}", told());
    node.write("unit-keepalived", "active\n");
    assert_eq!(lacks(&node), "");
    assert_eq!(told().len(), 2);
}

#[test]
fn a_keepalived_that_elects_nobody_is_lacking_only_after_its_time() {
    let node = standby();
    node.write("run/wish", "fault\n");
    let _service = node.service();
    node.until("it has looked", |n| n.exists("run/ready"));
    assert_eq!(node.read("run/ready").lines().count(), 1, "{}", node.read("run/ready"));
    // What was lacking is looked at again soon.
    node.write("run/ready", "1\nmount something\n");
    node.until("it is lacking", |n| n.read("run/ready").contains("not elect this node although it is healthy (its last message: fault)"));
}

/// In a network of the test's own, where each card behind the line answers for the address.
#[test]
fn arping_is_started_only_where_several_cards_answer() {
    for (more, asked) in [("", false), ("ip link add more link far type macvlan && ip link set more up &&", true)] {
        let node = standby();
        node.set("INTERFACE=near VIP=10.0.0.9");
        let script = format!(
            "for key in accept_local=1 rp_filter=0 arp_ignore=0 arp_filter=0; do for of in all default; do
                echo ${{key#*=}} >/proc/sys/net/ipv4/conf/$of/${{key%=*}} || exit; done; done
            ip link add near type veth peer name far && ip address add 10.0.0.1/24 dev near && ip address add 10.0.0.9/32 dev far &&
            ip link set lo up && ip link set near up && ip link set far up && {more} sleep 1 && exec sh \"$0\" prove"
        );
        let out = node.command("unshare").args(["--net", "sh", "-c", &script]).arg(node.path("mfs-ha")).output().unwrap();
        assert_eq!(text(&out.stdout), "this standby could take over\n", "{}", text(&out.stderr));
        assert_eq!(node.read("calls").contains("arping"), asked, "{}", node.read("calls"));
    }
}
