//! Ways to a server: names, namespaces, jump hosts, crowds.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use mfsctl::remote::ssh::{SshConnector, SshOptions};
use mfsctl::remote::{Connect, RemoteError, Request, Target};

use crate::server::{Netns, PASSWORD, Plan, Server, free_port, guard, host_line, refused, tool};

#[test]
fn closed_ports_dark_holes_and_wrong_names_are_told_apart() {
    guard(30, || {
        let server = Server::plain();
        let connector = server.connector();
        let closed = free_port();
        let error = refused(&connector, &Target { port: Some(closed), ..server.target() });
        assert_eq!(error.to_string(), format!("node1: connection refused by 127.0.0.1:{closed}"));
        let name = refused(&connector, &Target { host: "no-such-host.invalid".into(), ..server.target() });
        assert!(matches!(&name, RemoteError::Unreachable { .. }), "{name}");
        // What is sent to a neighbour that does not exist is swallowed.
        let dark = Netns::new("dark");
        let ip = |words: &str| tool(&["ip", "-n", &dark.0].into_iter().chain(words.split(' ')).collect::<Vec<_>>());
        ip("link add hole type veth peer name end");
        ip("addr add 10.99.0.1/24 dev hole");
        ip("link set hole up");
        ip("link set end up");
        ip("neigh add 10.99.0.2 lladdr 02:00:00:00:00:99 dev hole");
        let into = |host: &str| Target { host: host.into(), netns: Some(dark.path()), ..server.target() };
        let hasty = SshConnector::new(SshOptions { connect_timeout: Duration::from_secs(1), ..server.options() });
        let started = Instant::now();
        let error = refused(&hasty, &into("10.99.0.2"));
        assert_eq!(error.to_string(), format!("node1: unreachable: no answer from 10.99.0.2:{} within 1 s", server.port));
        assert!(started.elapsed() < Duration::from_secs(30));
        let error = refused(&connector, &into("10.98.0.2"));
        assert!(matches!(&error, RemoteError::Unreachable { reason, .. } if reason.contains("unreachable")), "{error}");
        let error = refused(&connector, &Target { netns: Some("/run/netns/mfst-none".into()), ..server.target() });
        assert!(matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("namespace")), "{error}");
    });
}

#[test]
fn a_port_that_does_not_speak_ssh_is_called_so() {
    guard(30, || {
        let server = Server::plain();
        let options = SshOptions { connect_timeout: Duration::from_secs(1), ..server.options() };
        let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let target = Target { port: Some(silent.local_addr().unwrap().port()), ..server.target() };
        let error = refused(&SshConnector::new(options), &target);
        assert!(matches!(&error, RemoteError::Unreachable { .. }), "{error}");
    });
}

#[test]
fn a_server_with_other_algorithms_is_not_called_unreachable() {
    guard(20, || {
        let server = Server::start(&Plan { config: "KexAlgorithms sntrup761x25519-sha512@openssh.com", ..Plan::default() });
        let error = refused(&server.connector(), &server.target());
        assert!(matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("no algorithm in common")), "{error}");
    });
}

#[test]
fn only_the_connecting_thread_enters_the_namespace() {
    guard(20, || {
        let inside = Netns::new("in");
        let server = Server::start(&Plan { netns: Some(&inside.0), ..Plan::default() });
        let here = || fs::read_link("/proc/thread-self/ns/net").unwrap();
        let before = here();
        assert!(matches!(refused(&server.connector(), &server.target()), RemoteError::Refused { .. }));
        let target = Target { netns: Some(inside.path()), ..server.target() };
        let mut node = server.connector().connect(&target).unwrap();
        assert_eq!(here(), before);
        let there = node.run(&Request::new(["readlink", "/proc/self/ns/net"])).unwrap().text();
        assert_ne!(there.trim(), before.display().to_string());
    });
}

#[test]
fn a_jump_host_carries_sessions_that_are_otherwise_out_of_reach() {
    guard(40, || {
        let inside = Netns::new("jump");
        let hidden = Server::start(&Plan { netns: Some(&inside.0), ..Plan::default() });
        let gate = Server::start(&Plan { netns: Some(&inside.0), config: "DenyUsers denied", ..Plan::default() });
        let known: String = [&hidden, &gate].map(|s| host_line(&format!("[127.0.0.1]:{}", s.port), "host_ed25519")).concat();
        fs::write(hidden.ssh_dir().join("known_hosts"), known).unwrap();
        let connector = hidden.connector();
        let through = |jump: String| Target { jump: Some(jump), netns: Some(inside.path()), ..hidden.target() };
        let jump = format!("root@127.0.0.1:{}", gate.port);
        std::thread::scope(|scope| {
            for _ in 0..12 {
                scope.spawn(|| {
                    let mut node = connector.connect(&through(jump.clone())).unwrap();
                    let big =
                        node.run(&Request::new(["sh", "-c", "head -c 3000000 /dev/zero & head -c 3000000 /dev/zero >&2; wait"])).unwrap();
                    assert_eq!((big.stdout.len(), big.stderr.len()), (3_000_000, 3_000_000));
                    let echoed = node.run(&Request { stdin: vec![7; 1_000_000], ..Request::new(["cat"]) }).unwrap();
                    assert_eq!(echoed.stdout.len(), 1_000_000);
                });
            }
        });
        assert!(gate.log.lock().unwrap().contains("Accepted publickey"), "the jump host must have been used");
        // Two in a row, from the configuration.
        fs::write(hidden.ssh_dir().join("config"), format!("Host *\nProxyJump {jump},{jump}\n")).unwrap();
        let target = Target { netns: Some(inside.path()), ..hidden.target() };
        let error = refused(&connector, &target);
        assert!(matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("loop")), "{error}");
        fs::remove_file(hidden.ssh_dir().join("config")).unwrap();
        connector.connect(&through(format!("{jump},{jump}"))).unwrap().run(&Request::new(["true"])).unwrap();
        // Faults on the way name the jump host.
        let closed = Target { port: Some(free_port()), ..through(jump.clone()) };
        let error = refused(&connector, &closed);
        assert!(matches!(&error, RemoteError::Unreachable { reason, .. } if reason.contains("jump host 127.0.0.1")), "{error}");
        let error = refused(&connector, &through(format!("denied@127.0.0.1:{}", gate.port)));
        assert!(matches!(&error, RemoteError::Auth { node, is_jump_host: true, .. } if node.contains("jump host")), "{error}");
    });
}

#[test]
fn a_connection_comes_from_where_sshs_configuration_says() {
    guard(30, || {
        let inside = Netns::new("from");
        tool(&["ip", "-n", &inside.0, "addr", "add", "10.99.0.9/32", "dev", "lo"]);
        let server = Server::start(&Plan { netns: Some(&inside.0), ..Plan::default() });
        let target = Target { netns: Some(inside.path()), ..server.target() };
        let config = |text: &str| fs::write(server.ssh_dir().join("config"), text).unwrap();
        for (line, from) in [("BindAddress 127.0.0.3", "127.0.0.3"), ("BindInterface lo", "10.99.0.9")] {
            config(line);
            server.connector().connect(&target).unwrap();
            assert!(server.log.lock().unwrap().contains(&format!("Connection from {from} ")), "{line}");
        }
        for (line, why) in [("BindAddress 10.99.0.8", "assign"), ("BindInterface none9", "does not exist")] {
            config(line);
            let error = refused(&server.connector(), &target).to_string();
            assert!(error.contains(line) && error.contains(why), "{error}");
        }
    });
}

/// On our terminal it could only be stopped: its question would hang until the greeting is overdue.
#[test]
fn a_proxy_command_has_a_session_of_its_own() {
    guard(20, || {
        let server = Server::plain();
        let tells = "read -r pid name state parent group session rest </proc/$$/stat; echo $session leads $pid >&2; exit 1";
        fs::write(server.ssh_dir().join("config"), format!("ProxyCommand sh -c '{tells}'\n")).unwrap();
        let error = refused(&server.connector(), &server.target()).to_string();
        let said = error.rsplit_once("says: ").and_then(|(_, said)| said.split_once(" leads "));
        assert!(said.is_some_and(|(session, pid)| session == pid), "{error}");
    });
}

#[test]
fn a_jump_hosts_password_is_asked_for_on_its_own() {
    guard(20, || {
        let inside = Netns::new("gate");
        let node = Server::start(&Plan { netns: Some(&inside.0), config: "AuthenticationMethods password", ..Plan::default() });
        let gate = Server::start(&Plan { netns: Some(&inside.0), config: "AuthenticationMethods password", ..Plan::default() });
        let known: String = [&node, &gate].map(|s| host_line(&format!("[127.0.0.1]:{}", s.port), "host_ed25519")).concat();
        fs::write(node.ssh_dir().join("known_hosts"), known).unwrap();
        let (connector, prompts) = node.asking(&[PASSWORD, PASSWORD]);
        let jump = Some(format!("root@127.0.0.1:{}", gate.port));
        connector.connect(&Target { jump, netns: Some(inside.path()), ..node.target() }).unwrap();
        assert_eq!(*prompts.questions.lock().unwrap(), ["login password of root on 127.0.0.1", "login password of root"]);
    });
}

#[test]
fn thirty_two_sessions_at_once_get_past_max_startups() {
    guard(50, || {
        let server = Server::start(&Plan { config: "MaxStartups 3:30:10", ..Plan::default() });
        // More logins at once than the server takes, so that hanging up is met for sure.
        let connector = SshConnector::new(SshOptions { logins_per_host: 16, ..server.options() });
        let failures: Vec<String> = std::thread::scope(|scope| {
            let run = || connector.connect(&server.target()).and_then(|mut node| node.run(&Request::new(["true"])));
            let workers: Vec<_> = (0..32).map(|_| scope.spawn(run)).collect();
            workers.into_iter().filter_map(|w| w.join().unwrap().err()).map(|e| e.to_string()).collect()
        });
        assert!(failures.is_empty(), "{} of 32: {failures:?}", failures.len());
        let log = server.logged();
        assert!(log.contains("MaxStartups") || log.contains("drop connection"), "the limit was not met, so nothing was proven: {log}");
    });
}

/// Its logins take longer than all tries together: whoever is hung up on again and again would be given up.
#[test]
fn a_careful_server_with_slow_logins_lets_everybody_in() {
    guard(60, || {
        let before = "echo 'account required pam_exec.so /bin/sleep 1' >>pam";
        let server = Server::start(&Plan { config: "MaxStartups 4", before, ..Plan::default() });
        let connector = server.connector();
        let failures: Vec<String> = std::thread::scope(|scope| {
            let run = || connector.connect(&server.target()).err();
            let workers: Vec<_> = (0..24).map(|_| scope.spawn(run)).collect();
            workers.into_iter().filter_map(|w| w.join().unwrap()).map(|e| e.to_string()).collect()
        });
        assert!(failures.is_empty(), "{} of 24: {failures:?}", failures.len());
    });
}

/// Mostly it is an ssh to a jump host, which hangs up when too many log in at once.
#[test]
fn few_proxy_commands_log_in_at_once() {
    guard(30, || {
        let server = Server::plain();
        let at = server.home.path().join("proxies");
        fs::create_dir(&at).unwrap();
        let script = format!("cd {}; mkdir $$; ls -d [0-9]* | wc -l >>seen; sleep 0.3; rmdir $$; exit 1", at.display());
        fs::write(server.ssh_dir().join("config"), format!("ProxyCommand sh -c '{script}'\n")).unwrap();
        let connector = server.connector();
        std::thread::scope(|scope| {
            for last in 1..=24 {
                let target = Target { host: format!("127.0.1.{last}"), ..server.target() };
                let connector = &connector;
                scope.spawn(move || refused(connector, &target));
            }
        });
        let seen: Vec<usize> = fs::read_to_string(at.join("seen")).unwrap().lines().map(|count| count.trim().parse().unwrap()).collect();
        assert!(seen.len() == 24 && seen.iter().all(|count| *count <= 8), "{seen:?}");
    });
}
