//! Tests the routes to a server: host names, network namespaces, jump hosts, and many connections
//! at once.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use remote::ssh::{SshConnector, SshOptions};
use remote::{CommandRequest, ConnectionTarget, Connector, RemoteError};

use crate::sshd::server::{
    PASSWORD, SshdSandbox, SshdSetup, TestNetns, expect_connect_error, free_port, known_hosts_line,
    run_tool, run_with_timeout,
};

#[test]
fn closed_ports_black_holes_and_unknown_names_are_distinguished() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let connector = server.connector();
        let closed = free_port();
        let error = expect_connect_error(
            &connector,
            &ConnectionTarget { port: Some(closed), ..server.target() },
        );
        assert_eq!(error.to_string(), format!("node1: connection refused by 127.0.0.1:{closed}"));

        let name = expect_connect_error(
            &connector,
            &ConnectionTarget { host: "no-such-host.invalid".into(), ..server.target() },
        );
        assert!(matches!(&name, RemoteError::Unreachable { .. }), "{name}");

        // Packets to a neighbour that does not exist are silently dropped.
        let black_hole = TestNetns::new("dark");
        let ip = |words: &str| {
            run_tool(
                &["ip", "-n", &black_hole.0]
                    .into_iter()
                    .chain(words.split(' '))
                    .collect::<Vec<_>>(),
            )
        };

        ip("link add hole type veth peer name end");
        ip("addr add 10.99.0.1/24 dev hole");
        ip("link set hole up");
        ip("link set end up");
        ip("neigh add 10.99.0.2 lladdr 02:00:00:00:00:99 dev hole");

        let into = |host: &str| ConnectionTarget {
            host: host.into(),
            netns: Some(black_hole.path()),
            ..server.target()
        };
        let hasty = SshConnector::new(SshOptions {
            connect_timeout: Duration::from_secs(1),
            ..server.options()
        });
        let started = Instant::now();
        let error = expect_connect_error(&hasty, &into("10.99.0.2"));
        assert_eq!(
            error.to_string(),
            format!("node1: unreachable: no answer from 10.99.0.2:{} within 1 s", server.port)
        );
        assert!(started.elapsed() < Duration::from_secs(30));

        let error = expect_connect_error(&connector, &into("10.98.0.2"));
        assert!(
            matches!(&error, RemoteError::Unreachable { reason, .. } if reason.contains("unreachable")),
            "{error}"
        );

        let error = expect_connect_error(
            &connector,
            &ConnectionTarget { netns: Some("/run/netns/mfst-none".into()), ..server.target() },
        );
        assert!(
            matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("namespace")),
            "{error}"
        );
    });
}

#[test]
fn a_port_that_does_not_speak_ssh_is_reported_as_unreachable() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let options = SshOptions { connect_timeout: Duration::from_secs(1), ..server.options() };
        let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let target =
            ConnectionTarget { port: Some(silent.local_addr().unwrap().port()), ..server.target() };
        let error = expect_connect_error(&SshConnector::new(options), &target);
        assert!(matches!(&error, RemoteError::Unreachable { .. }), "{error}");
    });
}

#[test]
fn an_algorithm_mismatch_is_not_reported_as_unreachable() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start(&SshdSetup {
            config: "KexAlgorithms sntrup761x25519-sha512@openssh.com",
            ..SshdSetup::default()
        });
        let error = expect_connect_error(&server.connector(), &server.target());
        assert!(
            matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("no algorithm in common")),
            "{error}"
        );
    });
}

#[test]
fn only_the_connecting_thread_enters_the_namespace() {
    run_with_timeout(20, || {
        let inside = TestNetns::new("in");
        let server =
            SshdSandbox::start(&SshdSetup { netns: Some(&inside.0), ..SshdSetup::default() });
        let here = || fs::read_link("/proc/thread-self/ns/net").unwrap();
        let before = here();
        assert!(matches!(
            expect_connect_error(&server.connector(), &server.target()),
            RemoteError::Refused { .. }
        ));

        let target = ConnectionTarget { netns: Some(inside.path()), ..server.target() };
        let mut node = server.connector().connect(&target).unwrap();
        assert_eq!(here(), before);
        let there = node
            .run(&CommandRequest::new(["readlink", "/proc/self/ns/net"]))
            .unwrap()
            .stdout_text();
        assert_ne!(there.trim(), before.display().to_string());
    });
}

#[test]
fn a_jump_host_carries_sessions_that_are_otherwise_out_of_reach() {
    run_with_timeout(40, || {
        let inside = TestNetns::new("jump");
        let hidden =
            SshdSandbox::start(&SshdSetup { netns: Some(&inside.0), ..SshdSetup::default() });
        let jump_host = SshdSandbox::start(&SshdSetup {
            netns: Some(&inside.0),
            config: "DenyUsers denied",
            ..SshdSetup::default()
        });
        let known: String = [&hidden, &jump_host]
            .map(|s| known_hosts_line(&format!("[127.0.0.1]:{}", s.port), "host_ed25519"))
            .concat();
        fs::write(hidden.ssh_dir().join("known_hosts"), known).unwrap();

        let connector = hidden.connector();
        let through = |jump: String| ConnectionTarget {
            jump: Some(jump),
            netns: Some(inside.path()),
            ..hidden.target()
        };
        let jump = format!("root@127.0.0.1:{}", jump_host.port);
        std::thread::scope(|scope| {
            for _ in 0..12 {
                scope.spawn(|| {
                    let mut node = connector.connect(&through(jump.clone())).unwrap();
                    let big = node
                        .run(&CommandRequest::new([
                            "sh",
                            "-c",
                            "head -c 3000000 /dev/zero & head -c 3000000 /dev/zero >&2; wait",
                        ]))
                        .unwrap();
                    assert_eq!((big.stdout.len(), big.stderr.len()), (3_000_000, 3_000_000));

                    let echoed = node
                        .run(&CommandRequest {
                            stdin: vec![7; 1_000_000],
                            ..CommandRequest::new(["cat"])
                        })
                        .unwrap();
                    assert_eq!(echoed.stdout.len(), 1_000_000);
                });
            }
        });
        assert!(
            jump_host.log.lock().unwrap().contains("Accepted publickey"),
            "the jump host must have been used"
        );

        // Two jump hosts in a row, from the SSH configuration.
        fs::write(hidden.ssh_dir().join("config"), format!("Host *\nProxyJump {jump},{jump}\n"))
            .unwrap();
        let target = ConnectionTarget { netns: Some(inside.path()), ..hidden.target() };
        let error = expect_connect_error(&connector, &target);
        assert!(
            matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("loop")),
            "{error}"
        );

        fs::remove_file(hidden.ssh_dir().join("config")).unwrap();
        connector
            .connect(&through(format!("{jump},{jump}")))
            .unwrap()
            .run(&CommandRequest::new(["true"]))
            .unwrap();

        // Errors on the route name the jump host.
        let closed = ConnectionTarget { port: Some(free_port()), ..through(jump.clone()) };
        let error = expect_connect_error(&connector, &closed);
        assert!(
            matches!(&error, RemoteError::Unreachable { reason, .. } if reason.contains("jump host 127.0.0.1")),
            "{error}"
        );

        let error = expect_connect_error(
            &connector,
            &through(format!("denied@127.0.0.1:{}", jump_host.port)),
        );
        assert!(
            matches!(&error, RemoteError::Auth { node, is_jump_host: true, .. } if node.contains("jump host")),
            "{error}"
        );
    });
}

#[test]
fn bind_address_and_bind_interface_set_the_source_address() {
    run_with_timeout(30, || {
        let inside = TestNetns::new("from");
        run_tool(&["ip", "-n", &inside.0, "addr", "add", "10.99.0.9/32", "dev", "lo"]);
        let server =
            SshdSandbox::start(&SshdSetup { netns: Some(&inside.0), ..SshdSetup::default() });
        let target = ConnectionTarget { netns: Some(inside.path()), ..server.target() };
        let config = |text: &str| fs::write(server.ssh_dir().join("config"), text).unwrap();
        for (line, from) in
            [("BindAddress 127.0.0.3", "127.0.0.3"), ("BindInterface lo", "10.99.0.9")]
        {
            config(line);
            server.connector().connect(&target).unwrap();
            assert!(
                server.log.lock().unwrap().contains(&format!("Connection from {from} ")),
                "{line}"
            );
        }

        for (line, reason) in
            [("BindAddress 10.99.0.8", "assign"), ("BindInterface none9", "does not exist")]
        {
            config(line);
            let error = expect_connect_error(&server.connector(), &target).to_string();
            assert!(error.contains(line) && error.contains(reason), "{error}");
        }
    });
}

/// On mfsctl's terminal a prompt would only suspend the proxy command, which would then hang until
/// the SSH greeting times out.
#[test]
fn a_proxy_command_has_a_session_of_its_own() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let print_session = "read -r pid name state parent group session rest </proc/$$/stat; echo \
                             $session leads $pid >&2; exit 1";
        fs::write(
            server.ssh_dir().join("config"),
            format!("ProxyCommand sh -c '{print_session}'\n"),
        )
        .unwrap();
        let error = expect_connect_error(&server.connector(), &server.target()).to_string();
        let message =
            error.rsplit_once("says: ").and_then(|(_, message)| message.split_once(" leads "));
        assert!(message.is_some_and(|(session, pid)| session == pid), "{error}");
    });
}

#[test]
fn a_jump_hosts_password_has_its_own_prompt() {
    run_with_timeout(20, || {
        let inside = TestNetns::new("gate");
        let node = SshdSandbox::start(&SshdSetup {
            netns: Some(&inside.0),
            config: "AuthenticationMethods password",
            ..SshdSetup::default()
        });
        let jump_host = SshdSandbox::start(&SshdSetup {
            netns: Some(&inside.0),
            config: "AuthenticationMethods password",
            ..SshdSetup::default()
        });
        let known: String = [&node, &jump_host]
            .map(|s| known_hosts_line(&format!("[127.0.0.1]:{}", s.port), "host_ed25519"))
            .concat();
        fs::write(node.ssh_dir().join("known_hosts"), known).unwrap();

        let (connector, prompts) = node.connector_with_answers(&[PASSWORD, PASSWORD]);
        let jump = Some(format!("root@127.0.0.1:{}", jump_host.port));
        connector
            .connect(&ConnectionTarget { jump, netns: Some(inside.path()), ..node.target() })
            .unwrap();
        assert_eq!(
            *prompts.questions.lock().unwrap(),
            ["login password of root on 127.0.0.1", "login password of root"]
        );
    });
}

#[test]
fn thirty_two_sessions_at_once_get_past_max_startups() {
    run_with_timeout(50, || {
        let server = SshdSandbox::start(&SshdSetup {
            config: "MaxStartups 3:30:10",
            ..SshdSetup::default()
        });

        // More concurrent logins than the server accepts, so that it certainly drops some
        // connections.
        let connector = SshConnector::new(SshOptions { logins_per_host: 16, ..server.options() });
        let failures: Vec<String> = std::thread::scope(|scope| {
            let run = || {
                connector
                    .connect(&server.target())
                    .and_then(|mut node| node.run(&CommandRequest::new(["true"])))
            };
            let workers: Vec<_> = (0..32).map(|_| scope.spawn(run)).collect();
            workers
                .into_iter()
                .filter_map(|w| w.join().unwrap().err())
                .map(|e| e.to_string())
                .collect()
        });

        assert!(failures.is_empty(), "{} of 32: {failures:?}", failures.len());
        let log = server.log_text();
        assert!(
            log.contains("MaxStartups") || log.contains("drop connection"),
            "the limit was not met, so nothing was proven: {log}"
        );
    });
}

/// The logins take longer than all retries together, so a client that is dropped again and again
/// would give up.
#[test]
fn all_logins_succeed_on_a_slow_server_with_low_max_startups() {
    run_with_timeout(60, || {
        let before = "echo 'account required pam_exec.so /bin/sleep 1' >>pam";
        let server = SshdSandbox::start(&SshdSetup {
            config: "MaxStartups 4",
            setup_script: before,
            ..SshdSetup::default()
        });
        let connector = server.connector();
        let failures: Vec<String> = std::thread::scope(|scope| {
            let run = || connector.connect(&server.target()).err();
            let workers: Vec<_> = (0..24).map(|_| scope.spawn(run)).collect();
            workers.into_iter().filter_map(|w| w.join().unwrap()).map(|e| e.to_string()).collect()
        });
        assert!(failures.is_empty(), "{} of 24: {failures:?}", failures.len());
    });
}

/// A proxy command is usually an ssh to a jump host, which drops connections when too many log in
/// at once.
#[test]
fn concurrent_proxy_commands_are_limited() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let at = server.home.path().join("proxies");
        fs::create_dir(&at).unwrap();
        let script = format!(
            "cd {}; mkdir $$; ls -d [0-9]* | wc -l >>seen; sleep 0.3; rmdir $$; exit 1",
            at.display()
        );
        fs::write(server.ssh_dir().join("config"), format!("ProxyCommand sh -c '{script}'\n"))
            .unwrap();

        let connector = server.connector();
        std::thread::scope(|scope| {
            for last in 1..=24 {
                let target =
                    ConnectionTarget { host: format!("127.0.1.{last}"), ..server.target() };
                let connector = &connector;
                scope.spawn(move || expect_connect_error(connector, &target));
            }
        });

        let concurrency: Vec<usize> = fs::read_to_string(at.join("seen"))
            .unwrap()
            .lines()
            .map(|count| count.trim().parse().unwrap())
            .collect();
        assert!(
            concurrency.len() == 24 && concurrency.iter().all(|count| *count <= 8),
            "{concurrency:?}"
        );
    });
}
