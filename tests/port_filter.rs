//! Tests the script of the port filter against the kernel, in a pair of network namespaces.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use mfsctl::step::os::port_filter::FILTER_SCRIPT;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tempfile::TempDir;

/// The server's address in the network of the admitted peer, 10.1.0.2.
const INSIDE: &str = "10.1.0.1";
/// The server's addresses in the networks of the other peers, 192.168.9.2 and fd09::2.
const OUTSIDE: &str = "192.168.9.1";
const OUTSIDE_IPV6: &str = "[fd09::1]";
const CONFIG: &str = "# a comment\n9421 10.1.0.2/32 10.7.0.0/16\n";

/// Less than the second after which TCP repeats a lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);

/// A server that listens on the ports 9421 and 8080, and a machine with all its peers' addresses.
struct TestNetwork {
    server: String,
    peers: String,
    dir: TempDir,
    listeners: Vec<TcpListener>,
}

impl TestNetwork {
    fn new() -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let id = format!("{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::SeqCst));
        let (server, peers) = (format!("mfsp-server-{id}"), format!("mfsp-peers-{id}"));
        let mut network =
            Self { server, peers, dir: TempDir::new().unwrap(), listeners: Vec::new() };

        let setup = r#"ip netns add "$1" && ip netns add "$2" &&
            ip -n "$1" link add name eth0 type veth peer name eth0 netns "$2" || exit
            host=1
            for name; do
              printf '%s\n' 'link set lo up' 'link set eth0 up' "addr add 10.1.0.$host/24 dev eth0" \
                "addr add 192.168.9.$host/24 dev eth0" | ip -n "$name" -batch - || exit
              ip -n "$name" addr add "fd09::$host/64" dev eth0 nodad || exit
              host=2
            done"#;
        let arguments = ["-c", setup, "sh", &network.server, &network.peers];
        assert_success(Command::new("sh").args(arguments).output().unwrap());

        fs::write(network.dir.path().join("mfs-ports"), FILTER_SCRIPT).unwrap();
        let listen = |port| in_namespace(&network.server, || TcpListener::bind(("::", port)));
        network.listeners = vec![listen(9421).unwrap(), listen(8080).unwrap()];
        network
    }

    fn run_on_server(&self, line: &str) -> Output {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.server, "sh", "-c", line]);
        command.current_dir(self.dir.path()).output().unwrap()
    }

    fn sh(&self, line: &str) -> String {
        assert_success(self.run_on_server(line))
    }

    fn load(&self, config: &str) {
        fs::write(self.dir.path().join("ports.conf"), config).unwrap();
        self.sh("sh mfs-ports load ports.conf");
    }

    fn is_loaded(&self) -> bool {
        self.run_on_server("sh mfs-ports check ports.conf").status.success()
    }

    fn connect_from(&self, namespace: &str, host: &str, port: u16) -> Option<TcpStream> {
        let address: SocketAddr = format!("{host}:{port}").parse().unwrap();
        in_namespace(namespace, || TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok())
    }

    /// Returns whether the peer in the network of the server's address `host` reaches `port`.
    fn reaches(&self, host: &str, port: u16) -> bool {
        self.connect_from(&self.peers, host, port).is_some()
    }
}

impl Drop for TestNetwork {
    fn drop(&mut self) {
        for name in [&self.server, &self.peers] {
            let _ = Command::new("ip").args(["netns", "delete", name]).output();
        }
    }
}

fn in_namespace<T: Send>(name: &str, work: impl FnOnce() -> T + Send) -> T {
    let namespace = fs::File::open(format!("/run/netns/{name}")).unwrap();
    let enter_and_work = || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        work()
    };
    thread::scope(|scope| scope.spawn(enter_and_work).join().unwrap())
}

#[track_caller]
fn assert_success(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn only_the_listed_sources_and_the_server_itself_reach_a_port() {
    let network = TestNetwork::new();
    assert!(network.reaches(OUTSIDE, 9421));

    network.load(CONFIG);
    assert!(network.reaches(INSIDE, 9421));
    assert!(!network.reaches(OUTSIDE, 9421));
    assert!(network.reaches(OUTSIDE, 8080));
    for own in ["127.0.0.1", "[::1]", INSIDE, OUTSIDE] {
        assert!(network.connect_from(&network.server, own, 9421).is_some(), "{own}");
    }

    network.load("9421 192.168.9.0/24\n");
    assert!(!network.reaches(INSIDE, 9421));
    assert!(network.reaches(OUTSIDE, 9421));
}

#[test]
fn a_filtered_port_is_closed_over_ipv6() {
    let network = TestNetwork::new();
    assert!((0..10).any(|_| network.reaches(OUTSIDE_IPV6, 9421)), "the link is not ready");

    network.load(CONFIG);
    assert!(network.reaches(OUTSIDE_IPV6, 8080));
    assert!(!network.reaches(OUTSIDE_IPV6, 9421));
}

#[test]
fn a_port_for_everybody_has_no_policy() {
    let network = TestNetwork::new();
    network.load(CONFIG);

    network.load("9421 0.0.0.0/0\n");
    assert_eq!(network.sh("ip xfrm policy list"), "");
    assert!(network.is_loaded());
}

#[test]
fn an_update_drops_no_packet_of_a_source_that_stays_admitted() {
    let network = TestNetwork::new();
    let mut sender = network.connect_from(&network.peers, INSIDE, 9421).unwrap();
    let (mut receiver, _) = network.listeners[0].accept().unwrap();
    let is_updating = AtomicBool::new(true);

    thread::scope(|scope| {
        scope.spawn(|| {
            while is_updating.load(Ordering::SeqCst) {
                sender.write_all(b"x").unwrap();
                receiver.read_exact(&mut [0]).unwrap();
                thread::sleep(Duration::from_micros(200));
            }
        });
        let updates = scope.spawn(|| {
            for config in [CONFIG, "9421 10.1.0.0/24\n", "9421 10.0.0.0/8\n", CONFIG, ""] {
                network.load(config);
            }
        });
        let outcome = updates.join();
        is_updating.store(false, Ordering::SeqCst);
        outcome.unwrap();
    });

    let dropped = network.sh("awk '$1 == \"XfrmInPolBlock\" { print $2 }' /proc/net/xfrm_stat");
    assert_eq!(dropped, "0\n");
}

#[test]
fn the_filter_survives_a_firewall_reload_and_notices_a_flush() {
    let network = TestNetwork::new();
    network.load(CONFIG);

    network.sh("nft flush ruleset");
    assert!(network.is_loaded());
    assert!(!network.reaches(OUTSIDE, 9421));

    network.sh("ip xfrm policy flush");
    assert!(!network.is_loaded());
}

#[test]
fn other_policies_stay_and_the_hold_on_clients_wins() {
    let network = TestNetwork::new();
    let hold = "src 0.0.0.0/0 dst 0.0.0.0/0 proto tcp dport 9421 dir in";
    network.sh("ip xfrm policy add src 10.5.0.0/16 dst 0.0.0.0/0 proto tcp dport 9421 dir in");
    let foreign = network.sh("ip xfrm policy list");

    network.load(CONFIG);
    network.sh(&format!("ip xfrm policy update {hold} action block"));
    assert!(!network.reaches(INSIDE, 9421));

    network.sh(&format!("ip xfrm policy delete {hold}"));
    assert!(network.is_loaded());

    network.sh("sh mfs-ports unload");
    assert_eq!(network.sh("ip xfrm policy list"), foreign);
}

#[test]
fn a_filtered_port_is_not_used_for_outgoing_connections() {
    let network = TestNetwork::new();
    let reserved = "/proc/sys/net/ipv4/ip_local_reserved_ports";
    network.sh(&format!("echo 50000 >{reserved}"));

    network.load("9421 10.1.0.2\n40000 10.1.0.2\n");
    assert_eq!(network.sh(&format!("cat {reserved}")), "40000,50000\n");
}

#[test]
fn a_source_that_cannot_be_admitted_blocks_nobody() {
    let network = TestNetwork::new();
    fs::write(network.dir.path().join("ports.conf"), "9421 10.1.0.2x\n").unwrap();

    assert!(!network.run_on_server("sh mfs-ports load ports.conf").status.success());
    assert!(network.reaches(INSIDE, 9421));
}
