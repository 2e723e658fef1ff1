//! Tests commands, streams, held commands and TCP tunnels over a healthy SSH connection.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use remote::{
    CommandExit, CommandRequest, ConnectionTarget, Connector, RemoteError, StreamOutcome, Transport,
};

use crate::sshd::server::{
    FIND_SESSION_SSHD, PASSWORD, SshdSandbox, SshdSetup, free_port, run_with_timeout,
    start_echo_server, wait_until,
};

#[test]
fn exit_statuses_signals_and_both_outputs_come_back() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        for status in [0, 1, 7, 124, 255] {
            let output = node
                .run(&CommandRequest::script(&format!("echo out; echo err >&2; exit {status}")))
                .unwrap();
            assert_eq!(output.exit, CommandExit::Code(status));
            assert_eq!(
                (output.stdout_text().as_str(), output.stderr_text().as_str()),
                ("out\n", "err\n")
            );
        }

        for signal in ["KILL", "TERM", "SEGV"] {
            let output = node
                .run(&CommandRequest::new(["sh", "-c", &format!("ulimit -c 0; kill -{signal} $$")]))
                .unwrap();
            assert_eq!(
                output.exit,
                CommandExit::Signal(signal.into()),
                "a killed command must not read as success"
            );
        }

        assert_eq!(
            node.run(&CommandRequest::new(["/no/such/program"])).unwrap().exit,
            CommandExit::Code(127)
        );
        assert_eq!(
            node.run(&CommandRequest::new(["sh", "-c", "echo $LC_ALL"])).unwrap().stdout_text(),
            "C\n"
        );
    });
}

#[test]
fn arguments_and_bytes_arrive_unchanged() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let odd = [
            "a b", "", "'", "\"", "$HOME", "`id`", "\\", "a\nb", "*", "ä→", "!x", "~", "#", "-n",
            "x=y", "a;b|c&d",
        ];
        let argv = ["printf", "%s\\0"].into_iter().chain(odd);
        let output = node.run(&CommandRequest::new(argv)).unwrap();
        assert_eq!(output.stdout_text().split_terminator('\0').collect::<Vec<_>>(), odd);

        let bytes = node.run(&CommandRequest::new(["printf", r"\377\376\000\200x"])).unwrap();
        assert_eq!(bytes.stdout, b"\xff\xfe\0\x80x");
        assert!(bytes.stdout_text().contains('\u{fffd}'));
        for wrong in [vec![], vec!["".to_owned()], vec!["a\0b".to_owned()]] {
            assert!(matches!(
                node.run(&CommandRequest::new(wrong)),
                Err(RemoteError::Settings { .. })
            ));
        }
    });
}

#[test]
fn ten_mebibytes_on_both_outputs_do_not_hang() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let script = "head -c 10485760 /dev/zero >&2 & head -c 10485760 /dev/zero; wait";
        let output = server.connect().run(&CommandRequest::new(["sh", "-c", script])).unwrap();
        assert_eq!((output.stdout.len(), output.stderr.len()), (10 << 20, 10 << 20));
        // One output after the other, in both orders. A client that reads one output to its end
        // first hangs in one of these cases.
        for script in [
            "head -c 6000000 /dev/zero; head -c 6000000 /dev/zero >&2",
            "head -c 6000000 /dev/zero >&2; head -c 6000000 /dev/zero",
        ] {
            let output = server.connect().run(&CommandRequest::new(["sh", "-c", script])).unwrap();
            assert_eq!((output.stdout.len(), output.stderr.len()), (6_000_000, 6_000_000));
        }
    });
}

#[test]
fn five_mebibytes_of_input_arrive_and_may_be_ignored() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let input: Vec<u8> =
            (0..5_242_880_u32).map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()[3]).collect();
        let echoed = node
            .run(&CommandRequest { stdin: input.clone(), ..CommandRequest::new(["cat"]) })
            .unwrap();
        assert!(echoed.stdout == input, "{} bytes came back", echoed.stdout.len());

        let ignored = node
            .run(&CommandRequest {
                stdin: input,
                ..CommandRequest::new(["sh", "-c", "echo early; exit 3"])
            })
            .unwrap();
        assert_eq!(
            (ignored.exit.clone(), ignored.stdout_text().as_str()),
            (CommandExit::Code(3), "early\n")
        );
        assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
    });
}

#[test]
fn too_much_output_is_cut_off_and_the_connection_goes_on() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let options = remote::ssh::SshOptions { output_limit: 1 << 20, ..server.options() };
        let mut node = remote::ssh::SshConnector::new(options).connect(&server.target()).unwrap();
        let error = node.run(&CommandRequest::new(["cat", "/dev/zero"])).unwrap_err();
        assert_eq!(error.to_string(), "node1: more than 1 MiB of output: cat /dev/zero");
        assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
    });
}

#[test]
fn the_nodes_deadline_ends_a_command_and_its_children() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let started = Instant::now();
        let request = CommandRequest::new(["sh", "-c", "sleep 61 & sleep 61"])
            .with_timeout(Duration::from_secs(1));
        let error = node.run(&request).unwrap_err();
        assert_eq!(
            error.to_string(),
            "node1: not finished within 1 s: sh -c 'sleep 61 & sleep 61'"
        );
        assert!(
            started.elapsed() < Duration::from_secs(10),
            "ours, not the node's, ended it: {:?}",
            started.elapsed()
        );

        wait_until_processes_end(&mut node, "sleep 61");
        // A command that ignores TERM is killed 5 s later.
        let deaf = CommandRequest::new(["sh", "-c", "trap '' TERM; sleep 62; sleep 62"])
            .with_timeout(Duration::from_secs(1));
        assert!(matches!(node.run(&deaf), Err(RemoteError::Timeout { .. })));
        assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
    });
}

#[test]
fn the_local_deadline_applies_if_the_nodes_deadline_fails() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        // A daemon in its own process group keeps the outputs open.
        let request = CommandRequest::new(["sh", "-c", "setsid sleep 63 & echo started"])
            .with_timeout(Duration::from_secs(1));
        let started = Instant::now();
        assert!(matches!(node.run(&request), Err(RemoteError::Timeout { .. })));
        assert!((10..30).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
        assert!(
            node.run(&CommandRequest::new(["true"])).unwrap().success(),
            "the connection must stay usable"
        );
    });
}

/// Returns a command that prints numbered lines with `marker` until its stdin closes.
fn endless_printer(marker: &str) -> CommandRequest {
    let script = format!(
        "exec 3<&0 </dev/null; (n=0; while :; do n=$((n + 1)); echo \"{marker} $n\"; sleep 0.1; \
         done) & p=$!; (while read -r _; do :; done; kill $p) <&3 >/dev/null 2>&1 & wait $p; sleep \
         0.1"
    );
    CommandRequest::new(["sh", "-c", &script, marker])
}

/// Searches the command lines of all processes on the node for `marker`, and returns the output of
/// `grep -c`. That is `0` and a newline if no process matches.
fn grep_process_list(node: &mut Box<dyn remote::Transport>, marker: &str) -> String {
    let (head, tail) = marker.split_at(1);
    node.run(&CommandRequest::new([
        "sh",
        "-c",
        &format!("cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | grep -c '[{head}]{tail}' || :"),
    ]))
    .unwrap()
    .stdout_text()
}

/// Waits until no process on the node has `marker` in its command line.
fn wait_until_processes_end(node: &mut Box<dyn remote::Transport>, marker: &str) {
    wait_until(&format!("{marker} is gone"), || grep_process_list(node, marker) == "0\n");
}

#[test]
fn a_stream_is_delivered_live_and_leaves_no_process_behind() {
    run_with_timeout(60, || {
        let server = SshdSandbox::start_default();
        for (target, marker) in [
            (server.target(), "stream-root"),
            (
                ConnectionTarget {
                    sudo_password: Some(PASSWORD.to_owned()),
                    ..server.target_as("asks")
                },
                "stream-sudo",
            ),
        ] {
            let mut node = server.connector().connect(&target).unwrap();
            let started = Instant::now();
            let mut text = Vec::new();
            let mut pieces = 0;
            let end = node.stream(&endless_printer(marker), &mut |piece| {
                pieces += usize::from(!piece.is_empty());
                text.extend_from_slice(piece);
                if pieces >= 5 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            assert!(matches!(end, Ok(StreamOutcome::Stopped)), "{end:?}");

            let text = String::from_utf8(text).unwrap();
            assert!(text.starts_with(&format!("{marker} 1\n{marker} 2\n")), "{text}");
            assert!(started.elapsed() < Duration::from_secs(30), "{:?}", started.elapsed());
            wait_until_processes_end(&mut node, marker);
            assert!(
                node.run(&CommandRequest::new(["true"])).unwrap().success(),
                "the connection goes on"
            );
        }
    });
}

#[test]
fn a_stream_ends_by_itself_at_its_deadline_and_with_its_connection() {
    run_with_timeout(60, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let mut go_on = |_: &[u8]| ControlFlow::Continue(());
        let ended = node
            .stream(&CommandRequest::new(["sh", "-c", "echo x; echo why >&2; exit 7"]), &mut go_on);
        let Ok(StreamOutcome::Ended(output)) = ended else { panic!("{ended:?}") };
        assert_eq!(
            (output.exit.clone(), output.stderr_text().as_str()),
            (CommandExit::Code(7), "why\n")
        );

        let late = node.stream(
            &endless_printer("stream-late").with_timeout(Duration::from_secs(1)),
            &mut go_on,
        );
        assert!(matches!(late, Err(RemoteError::Timeout { .. })), "{late:?}");

        wait_until_processes_end(&mut node, "stream-late");
        // The callback is called for a silent stream too, so that it can stop the stream.
        let mut calls = 0;
        let quiet =
            node.stream(&CommandRequest::new(["sh", "-c", "cat >/dev/null"]), &mut |piece| {
                calls += 1;
                assert!(piece.is_empty());
                if calls == 4 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });

        assert!(matches!(quiet, Ok(StreamOutcome::Stopped)), "{quiet:?}");
        // The operator's machine goes away, and the remaining processes see the end of their stdin.
        let mut other = server.connect();
        let kill = format!("{FIND_SESSION_SSHD}; kill -KILL $p");
        let script = format!(
            "exec 3<&0 </dev/null; sleep 77 & s=$!; (while read -r _; do :; done; kill $s) <&3 \
             >/dev/null 2>&1 & {kill}; wait $s"
        );
        let lost = other.stream(&CommandRequest::new(["sh", "-c", &script]), &mut go_on);
        assert!(matches!(lost, Err(RemoteError::Lost { .. })), "{lost:?}");
        wait_until_processes_end(&mut node, "sleep 77");
    });
}

#[test]
fn a_command_started_in_advance_runs_while_the_connection_serves_others() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let seen = server.home.path().join("seen").display().to_string();
        let ahead = CommandRequest {
            stdin: vec![b'x'; 300_000],
            ..CommandRequest::new(["sh", "-c", "touch \"$1\"; wc -c; exit 7", "sh", &seen])
        };
        node.start_in_background(&ahead).unwrap();

        let waits = "until [ -e \"$1\" ]; do sleep 0.02; done; echo seen; cat >/dev/null";
        assert_eq!(
            node.start_held_command(
                &CommandRequest::new(["sh", "-c", waits, "sh", &seen])
                    .with_timeout(Duration::from_secs(9))
            )
            .unwrap(),
            "seen"
        );
        assert_eq!(
            node.run(&CommandRequest::new(["echo", "another"])).unwrap().stdout_text(),
            "another\n"
        );

        let output = node.run(&ahead).unwrap();
        assert_eq!((output.stdout_text().trim(), output.exit), ("300000", CommandExit::Code(7)));
        std::fs::remove_file(&seen).unwrap();
        assert_eq!(
            node.run(&ahead).unwrap().exit,
            CommandExit::Code(7),
            "it is run anew after that"
        );
        assert!(std::path::Path::new(&seen).exists());
    });
}

/// One master is surveyed in advance while the operator looks for the password of the other one.
#[test]
fn a_command_started_in_advance_does_not_time_out_if_its_result_is_fetched_late() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let ahead = CommandRequest::new(["head", "-c", "200000", "/dev/zero"])
            .with_timeout(Duration::from_secs(4));
        node.start_in_background(&ahead).unwrap();
        std::thread::sleep(Duration::from_secs(15));
        assert_eq!(node.run(&ahead).unwrap().stdout.len(), 200_000);
    });
}

#[test]
fn held_and_ordinary_commands_share_one_connection() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let options = remote::ssh::SshOptions {
            keepalive_interval: Duration::from_millis(300),
            ..server.options()
        };
        let mut node = remote::ssh::SshConnector::new(options).connect(&server.target()).unwrap();
        assert!(node.send_line("x").is_err(), "nothing is held yet");

        let heard = server.home.path().join("heard").display().to_string();
        let script = "echo ready; while read -r line; do echo \"$line\" >>$0; [ \"$line\" = bye ] \
                      && exit 4; done; echo closed >>$0";
        assert_eq!(
            node.start_held_command(&CommandRequest::new(["sh", "-c", script, &heard])).unwrap(),
            "ready"
        );

        node.send_line("one").unwrap();
        let hears_two = "until [ \"$(grep -c alive \"$0\")\" -ge 2 ]; do sleep 0.05; done";
        assert!(
            node.run(
                &CommandRequest::new(["sh", "-c", hears_two, &heard])
                    .with_timeout(Duration::from_secs(30))
            )
            .unwrap()
            .success()
        );

        let received = || std::fs::read_to_string(&heard).unwrap();
        assert!(received().starts_with("one\n"), "{:?}", received());
        let during_run = received().matches("alive\n").count();
        wait_until("it hears two more while idle", || {
            node.keep_alive().unwrap();
            received().matches("alive\n").count() >= during_run + 2
        });
        node.send_line("bye").unwrap();
        wait_until("the end of the held command is seen", || node.keep_alive().is_err());
        assert_eq!(
            node.keep_alive().unwrap_err().to_string(),
            "node1: connection lost: the background command ended"
        );
        assert!(node.send_line("more").is_err());
        assert!(
            node.run(&CommandRequest::new(["true"])).unwrap().success(),
            "commands still run, to clean up"
        );
    });
}

/// sshd frees the session slot of a command a moment after the command ends.
#[test]
fn a_server_with_low_max_sessions_runs_many_commands_in_sequence() {
    run_with_timeout(40, || {
        let server =
            SshdSandbox::start(&SshdSetup { config: "MaxSessions 2", ..SshdSetup::default() });
        let mut node = server.connect();
        let held = CommandRequest::new(["sh", "-c", "echo ready; cat >/dev/null"]);
        node.start_held_command(&held).unwrap();
        for _ in 0..60 {
            assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
        }

        let server =
            SshdSandbox::start(&SshdSetup { config: "MaxSessions 1", ..SshdSetup::default() });
        let mut node = server.connect();
        node.start_held_command(&held).unwrap();

        let error = node.run(&CommandRequest::new(["true"])).unwrap_err();
        assert!(
            matches!(&error, RemoteError::Settings { reason, .. } if reason.contains("MaxSessions")),
            "{error}"
        );
        node.keep_alive().unwrap();
    });
}

#[test]
fn a_held_command_ends_with_the_connection_and_may_fail_to_start() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let held = CommandRequest::new([
            "sh",
            "-c",
            "echo in use by anna; cat >/dev/null; touch $0/ended",
            &server.home.path().display().to_string(),
        ]);
        assert_eq!(node.start_held_command(&held).unwrap(), "in use by anna");

        drop(node);
        let ended = server.home.path().join("ended");
        wait_until("the held command ends with its connection", || ended.exists());
        let mut node = server.connect();
        let error = node
            .start_held_command(&CommandRequest::new(["sh", "-c", "echo no lock here >&2; exit 9"]))
            .unwrap_err();
        assert!(
            error.to_string().contains("Code(9)") && error.to_string().contains("no lock here"),
            "{error}"
        );

        let silent = CommandRequest::new(["sleep", "64"]).with_timeout(Duration::from_secs(1));
        assert!(matches!(node.start_held_command(&silent), Err(RemoteError::Timeout { .. })));
        assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
    });
}

/// Asserts that TCP connections through the node carry data both ways, time out, and report a
/// closed port.
fn assert_tcp_tunnel_works(node: &mut Box<dyn Transport>) {
    let timeout = Duration::from_secs(5);
    let mut stream = node.open_tcp("127.0.0.1", start_echo_server(), timeout).unwrap();
    let sent: Vec<u8> = (0..200_000_u32).map(|n| n.to_le_bytes()[0]).collect();
    stream.write_all(&sent).unwrap();

    let mut back = vec![0; sent.len()];
    stream.read_exact(&mut back).unwrap();
    assert!(back == sent);
    drop(stream);

    // The peer sends nothing, so the deadline ends the wait.
    let mut silent =
        node.open_tcp("127.0.0.1", start_echo_server(), Duration::from_secs(2)).unwrap();
    assert_eq!(silent.read(&mut [0; 10]).unwrap_err().kind(), std::io::ErrorKind::TimedOut);

    drop(silent);
    // The peer sends first, and then closes.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let other =
        std::thread::spawn(move || listener.accept().unwrap().0.write_all(b"\0\nbye").unwrap());
    let mut received = Vec::new();
    node.open_tcp("127.0.0.1", port, timeout).unwrap().read_to_end(&mut received).unwrap();
    assert_eq!(received, b"\0\nbye");

    other.join().unwrap();
    let closed = node.open_tcp("127.0.0.1", free_port(), timeout).err().unwrap();
    assert!(matches!(closed, RemoteError::Refused { .. }), "{closed}");
    assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
}

#[test]
fn tcp_goes_through_the_node() {
    run_with_timeout(30, || assert_tcp_tunnel_works(&mut SshdSandbox::start_default().connect()));
}

#[test]
fn a_pool_has_separate_connections_or_a_single_relay() {
    run_with_timeout(60, || {
        for (config, sizes) in [("", 2..=3), ("AllowTcpForwarding no", 1..=1)] {
            let server = SshdSandbox::start(&SshdSetup { config, ..SshdSetup::default() });
            let mut node = server.connect();
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port();

            let mut pool =
                node.open_tcp_pool("127.0.0.1", port, Duration::from_secs(5), 3).unwrap();

            assert!(sizes.contains(&pool.len()), "{config}: {}", pool.len());
            for number in 0..pool.len() {
                write!(listener.accept().unwrap().0, "{number}").unwrap();
            }
            for (number, stream) in pool.iter_mut().enumerate().rev() {
                assert_eq!(std::io::read_to_string(stream).unwrap(), number.to_string());
            }
        }
    });
}

/// Opens a tunnel to a port that never answers, and asserts that this times out.
fn assert_tunnel_times_out(node: &mut dyn Transport) {
    // One connection fills the accept queue, so no further one is answered.
    let full = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::listen(&full, 0).unwrap();
    let address = full.local_addr().unwrap();
    let _first = TcpStream::connect(address).unwrap();
    let late = node.open_tcp("127.0.0.1", address.port(), Duration::from_secs(1)).err().unwrap();
    assert!(late.to_string().contains("no answer from 127.0.0.1:"), "{late}");
}

#[test]
fn only_a_tunnel_that_times_out_requires_a_new_connection() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        assert!(node.open_tcp("127.0.0.1", free_port(), Duration::from_secs(5)).is_err());
        assert!(!node.needs_reconnect());
        assert_tunnel_times_out(node.as_mut());
        assert!(node.needs_reconnect());
    });
}

#[test]
fn tcp_goes_through_a_node_that_forbids_forwarding() {
    run_with_timeout(60, || {
        let server = SshdSandbox::start(&SshdSetup {
            config: "AllowTcpForwarding no\nMaxSessions 2",
            ..SshdSetup::default()
        });
        let mut other = server.connect();
        for target in [
            server.target(),
            ConnectionTarget {
                sudo_password: Some(PASSWORD.to_owned()),
                ..server.target_as("asks")
            },
        ] {
            let mut node = server.connector().connect(&target).unwrap();
            node.start_held_command(&CommandRequest::new([
                "sh",
                "-c",
                "echo ready; cat >/dev/null",
            ]))
            .unwrap();
            assert_tcp_tunnel_works(&mut node);
            assert_tunnel_times_out(node.as_mut());
            assert!(!node.needs_reconnect());

            // The connection stays idle for longer than its connect timeout.
            let mut stream =
                node.open_tcp("127.0.0.1", start_echo_server(), Duration::from_secs(1)).unwrap();
            std::thread::sleep(Duration::from_secs(2));
            stream.write_all(b"still").unwrap();
            stream.read_exact(&mut [0; 5]).unwrap();
            drop(stream);
            node.keep_alive().unwrap();
            wait_until_processes_end(&mut other, "/dev/tcp/");
        }
    });
}

#[test]
fn a_tunnel_through_a_command_ends_with_the_ssh_connection() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start(&SshdSetup {
            config: "AllowTcpForwarding no",
            ..SshdSetup::default()
        });
        let mut node = server.connect();
        let mut other = server.connect();
        let pid = node
            .run(&CommandRequest::script(&format!("{FIND_SESSION_SSHD}; echo $p")))
            .unwrap()
            .stdout_text();
        let mut stream =
            node.open_tcp("127.0.0.1", start_echo_server(), Duration::from_secs(5)).unwrap();
        assert_ne!(grep_process_list(&mut other, "/dev/tcp/"), "0\n");

        other.run(&CommandRequest::new(["kill", "-KILL", pid.trim()])).unwrap();
        wait_until_processes_end(&mut other, "/dev/tcp/");
        assert!(stream.read(&mut [0; 1]).is_err());
    });
}

#[test]
fn a_node_without_forwarding_and_bash_is_reported() {
    run_with_timeout(20, || {
        let without = "mount --bind /dev/null /usr/bin/bash";
        let server = SshdSandbox::start(&SshdSetup {
            config: "AllowTcpForwarding no",
            setup_script: without,
            ..SshdSetup::default()
        });
        let error = server
            .connect()
            .open_tcp("127.0.0.1", free_port(), Duration::from_secs(5))
            .err()
            .unwrap();
        assert!(
            matches!(error, RemoteError::ForwardingForbidden { .. })
                && error.to_string().contains("AllowTcpForwarding"),
            "{error}"
        );
    });
}

/// sshd then sends no exit status, which libssh2 reads as 0.
#[test]
fn a_channel_closed_by_channel_timeout_is_not_a_success() {
    run_with_timeout(90, || {
        let server =
            SshdSandbox::start(&SshdSetup { config: "ChannelTimeout *=4", ..SshdSetup::default() });
        let error = server
            .connect()
            .run(&CommandRequest::new(["sh", "-c", "sleep 30; exit 7"]))
            .unwrap_err();
        assert!(
            matches!(&error, RemoteError::Lost { reason, .. } if reason.contains("ChannelTimeout")),
            "{error}"
        );
    });
}
