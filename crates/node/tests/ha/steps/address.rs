//! The virtual address comes and goes.

use super::{ACTIVE, PASSIVE, calls, does, first, has, logs, state};
use crate::sandbox::{Node, text};

#[test]
fn an_earlier_virtual_address_goes_with_the_next_demotion() {
    let node = Node::alone("node1");
    does(&node, "promote");
    node.set("VIP=127.0.0.8 INTERFACE=eth1");
    does(&node, "promote");
    assert!(has(&node, "127.0.0.8") && has(&node, "127.0.0.9"), "what is connected stays so: {}", node.read("log"));
    does(&node, "demote");
    assert!(!has(&node, "127.0.0.8") && !has(&node, "127.0.0.9") && has(&node, "10.0.0.1"), "{}", node.read("log"));
    assert_eq!(calls(&node, "ip addr del 127.0.0.9/24 dev eth0"), 1, "the new one is on another interface");
}

/// In the middle of a change of the virtual address some nodes know the old one, some the new one.
#[test]
fn a_takeover_brings_the_next_virtual_address_too() {
    let node = Node::alone("node2");
    node.set("NEXT_VIP=127.0.0.8/24");
    does(&node, "promote");
    assert!(has(&node, "127.0.0.8") && has(&node, "127.0.0.9"), "{}", node.read("log"));
    assert_eq!(calls(&node, "arping -q -A -c 1 -w 1 -I eth0 127.0.0.8"), 2, "the neighbours are told, and again when mfsmaster listens");
    does(&node, "demote");
    assert!(!has(&node, "127.0.0.8") && !has(&node, "127.0.0.9") && has(&node, "10.0.0.1"), "{}", node.read("log"));
}

/// Some ignore what they did not ask for, and clients may be behind another one than the default.
#[test]
fn the_routers_learn_where_the_address_is_now() {
    let node = Node::alone("node1");
    let routes = "Iface\tDestination\tGateway\neth0\t0000010A\tFE00000A\neth0\t0000000A\t00000000\neth1\t00000000\t0100A8C0\n";
    node.write("proc/net/route", routes);
    does(&node, "promote");
    let asked = calls(&node, "arping -q -c 1 -w 1 -I eth0 -s 127.0.0.9 10.0.0.254");
    assert!(asked > 0 && asked == calls(&node, "arping -q -c"), "{}", node.read("calls"));
}

#[test]
fn no_client_waits_until_the_neighbours_are_told() {
    let node = Node::alone("node1");
    node.fake("arping", "sleep 4; echo 'arping ended' >>\"$S/calls\"");
    let _service = node.service();
    node.notify("master");
    node.until("they are told", |n| state(n) == ACTIVE && calls(n, "arping ended") > 0);
    node.called_in_order(&["systemctl start", "arping ended"]);
}

/// By hand it is mostly added without a prefix, and the kernel removes only the very same address.
#[test]
fn an_address_that_a_person_added_leaves_the_standby_wherever_it_is() {
    let node = Node::alone("node1");
    node.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n3: eth1 inet 127.0.0.9/32 scope global eth1\n");
    let _service = node.service();
    logs(&node, "demote: 127.0.0.9 removed");
    assert!(node.read("log").contains("the address 127.0.0.9 is on this standby: removing it"));
    assert!(calls(&node, "ip addr del 127.0.0.9/32 dev eth1") > 0 && state(&node) == PASSIVE, "{}", node.read("calls"));
    assert!(!node.exists("run/timeline"), "that is no demotion");
}

#[test]
fn the_address_comes_back_to_the_active_node() {
    let node = Node::active();
    node.write("addresses", "2: bond0 inet 10.0.0.1/24 scope global bond0\n");
    node.notify("master");
    let _service = node.service();
    logs(&node, "promote: 127.0.0.9 on bond0");
    assert!(node.read("log").contains("the address 127.0.0.9 is missing on this active node: adding it"));
    assert_eq!((state(&node), calls(&node, "systemctl start")), (ACTIVE, 0));
}

#[test]
fn an_address_that_stays_does_not_keep_the_volume() {
    let node = Node::active();
    first(&node, "ip", "[ \"$1\" = -o ] || { echo 'not permitted'; exit 2; }");
    does(&node, "demote");
    assert_eq!(state(&node), [false, false, true, false]);
    assert!(node.read("log").contains("demote: 127.0.0.9 could not be removed: not permitted"), "{}", node.read("log"));
}

/// A restarted network takes it away for a moment. A fault would keep a node without a peer from serving for much longer.
#[test]
fn a_promotion_waits_a_moment_for_the_nodes_own_address() {
    let node = Node::alone("node1");
    node.write("addresses", "");
    node.refuses(&["promote"], "the address 127.0.0.9 cannot be added to an interface: none has 10.0.0.1");
    assert_eq!(node.read("addresses"), "");
    node.write("log", "");
    let mut promotion = node.spawn(&["promote"]);
    logs(&node, "promote: primary");
    std::thread::sleep(std::time::Duration::from_millis(500));
    node.write("addresses", "2: bond0 inet 10.0.0.1/24 scope global bond0\n");
    assert!(promotion.0.wait().unwrap().success(), "{}", node.read("log"));
    assert_eq!(calls(&node, "ip addr add 127.0.0.9/24 dev bond0"), 1);
}

/// Cut off from everybody: the peer may bring both.
#[test]
fn both_addresses_are_put_aside_while_nobody_answers() {
    let node = Node::new("node1", "127.0.0.1", 1);
    node.set("NEXT_VIP=127.0.0.8/24");
    does(&node, "promote");
    node.notify("master");
    let _service = node.service();
    node.lost("Primary");
    logs(&node, "fence: 127.0.0.9 removed until this node has the votes");
    assert!(!has(&node, "127.0.0.8") && !has(&node, "127.0.0.9"), "{}", node.read("log"));
    node.in_sync("Primary/Secondary");
    node.until("both are back", |n| has(n, "127.0.0.8") && has(n, "127.0.0.9"));
}

/// In a network of its own, with two cards that are wired to each other.
#[test]
fn a_real_kernel_is_asked_and_the_neighbours_are_told_without_a_process() {
    let node = Node::alone("node1");
    let script = r#"ip link add here type veth peer name there && ip addr add 10.0.0.1/24 dev here label here:1 || exit
        for card in here there; do echo 1 >/proc/sys/net/ipv6/conf/$card/disable_ipv6; ip link set $card up; done
        until ip link show here | grep -q 'state UP'; do sleep 0.1; done
        ln -sf /proc/net/fib_trie "$S/proc/net/fib_trie"
        for command in promote demote; do sh "$S/mfs-ha" $command; ip -o -4 addr show dev here | awk '{ print $4 }' | xargs; done
        awk '$1 == "there:" { print $3 }' /proc/net/dev"#;
    node.set("VIP=10.0.0.9");
    node.fake("ip", "PATH=${PATH#*:} exec ip \"$@\"");
    let out = node.command("unshare").args(["--net", "sh", "-c", script]).env("S", node.dir.path()).output().unwrap();
    assert_eq!(text(&out.stdout), "10.0.0.1/24 10.0.0.9/24\n10.0.0.1/24\n4\n", "{}{}", text(&out.stderr), node.read("log"));
    assert_eq!(["ip", "arping"].map(|program| calls(&node, program)), [2, 0], "{}", node.read("calls"));
}
