//! Tests SSH connections that die or hang while they are in use.

use std::io::Write;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use remote::ssh::{NoPrompt, SshConnector, SshOptions};
use remote::{CommandRequest, ConnectionTarget, Connector, RemoteError, Transport};

use crate::sshd::server::{
    FIND_SESSION_SSHD, PASSWORD, SshdSandbox, SshdSetup, TestNetns, run_tool, run_with_timeout,
    wait_until,
};

/// Returns a command that sends `signal` to the sshd process that serves it.
fn signal_own_session_request(signal: &str) -> CommandRequest {
    CommandRequest::script(&format!("{FIND_SESSION_SSHD}; kill -{signal} $p; sleep 30"))
}

/// Runs `request`, asserts that the connection is lost, and returns the reason.
fn expect_connection_lost(node: &mut Box<dyn Transport>, request: &CommandRequest) -> String {
    match node.run(request) {
        Err(RemoteError::Lost { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_killed_session_fails_immediately_and_permanently() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        for signal in ["KILL", "TERM"] {
            let mut node = server.connect();
            let started = Instant::now();
            expect_connection_lost(&mut node, &signal_own_session_request(signal));
            assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
            assert!(matches!(
                node.run(&CommandRequest::new(["true"])),
                Err(RemoteError::Lost { .. })
            ));
            assert!(node.keep_alive().is_err() && node.send_line("x").is_err());
            assert!(node.start_held_command(&CommandRequest::new(["cat"])).is_err());
            assert!(node.open_tcp("127.0.0.1", 1, Duration::from_secs(1)).is_err());
        }
        server.connect().run(&CommandRequest::new(["true"])).unwrap();
    });
}

#[test]
fn a_server_that_hangs_up_after_the_login_is_reported() {
    run_with_timeout(20, || {
        // PAM accepts the password, and then fails to set the credentials.
        let none = "echo 'auth required pam_debug.so cred=cred_err' >>/etc/pam.d/sshd";
        let server = SshdSandbox::start(&SshdSetup {
            setup_script: none,
            config: "PasswordAuthentication no",
            ..SshdSetup::default()
        });
        let target = ConnectionTarget {
            identities: Vec::new(),
            password: Some(PASSWORD.into()),
            ..server.target()
        };
        let reason = expect_connection_lost(
            &mut server.connector().connect(&target).unwrap(),
            &CommandRequest::new(["true"]),
        );
        assert_eq!(reason, "the server closed the connection");
    });
}

#[test]
fn a_connection_that_ends_while_idle_is_noticed() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut idle = server.connect();
        let mut other = server.connect();
        let pid = idle
            .run(&CommandRequest::script(&format!("{FIND_SESSION_SSHD}; echo $p")))
            .unwrap()
            .stdout_text();
        idle.keep_alive().unwrap();
        other.run(&CommandRequest::new(["kill", pid.trim()])).unwrap();
        let deadline = Instant::now() + Duration::from_secs(15);
        while idle.keep_alive().is_ok() {
            assert!(Instant::now() < deadline, "not noticed");
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}

#[test]
fn a_command_whose_operator_died_ends_at_its_deadline() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connect();
        let request =
            CommandRequest::script(&format!("{FIND_SESSION_SSHD}; kill -KILL $p; sleep 66"))
                .with_timeout(Duration::from_secs(10));
        let mut other = server.connect();
        expect_connection_lost(&mut node, &request);

        let mut count = || {
            other
                .run(&CommandRequest::new([
                    "sh",
                    "-c",
                    "cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | grep -c 'sleep 6[6]'",
                ]))
                .unwrap()
                .stdout_text()
        };
        wait_until("it outlives the connection", || count() == "1\n");
        wait_until("no orphan is left", || count() == "0\n");
    });
}

/// Returns a connector that sends a keepalive every 2 seconds and gives up after 4 seconds of
/// silence.
fn short_timeout_connector(server: &SshdSandbox) -> SshConnector {
    let keepalive = Duration::from_secs(2);
    let silence = Duration::from_secs(4);
    SshConnector::new(SshOptions {
        keepalive_interval: keepalive,
        silence_timeout: silence,
        ..server.options()
    })
}

/// On a single CPU, a server that is scheduled first has replied before the client runs again.
#[test]
fn a_server_that_replies_immediately_is_not_considered_silent() {
    run_with_timeout(30, || {
        let mut single_cpu = rustix::thread::CpuSet::new();
        single_cpu.set(rustix::thread::sched_getcpu());
        rustix::thread::sched_setaffinity(None, &single_cpu).unwrap();
        let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
        let schedule = |policy, priority| {
            std::process::Command::new("chrt")
                .args([policy, "--pid", priority, &thread])
                .status()
                .unwrap()
        };

        // The server inherits the real-time priority. If a container forbids it, the server runs
        // first only by chance.
        schedule("--fifo", "1");
        let server = SshdSandbox::start_default();
        schedule("--other", "0");

        let mut node = short_timeout_connector(&server).connect(&server.target()).unwrap();
        assert!(
            node.run(&CommandRequest::new(["sleep", "9"]).with_timeout(Duration::from_secs(60)))
                .unwrap()
                .success()
        );
    });
}

#[test]
fn a_frozen_server_is_lost_though_tcp_still_answers() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = short_timeout_connector(&server).connect(&server.target()).unwrap();
        // A command that prints nothing for a long time is no fault while the server is alive.
        node.run(&CommandRequest::new(["sleep", "6"])).unwrap();
        let started = Instant::now();
        assert_eq!(
            expect_connection_lost(&mut node, &signal_own_session_request("STOP")),
            "no answer for 4 s"
        );
        assert!((4..15).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    });
}

#[test]
fn an_interactive_login_survives_a_temporary_outage() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let away = CommandRequest::script(&format!(
            "{FIND_SESSION_SSHD}; (sleep 8; kill -CONT $p) & kill -STOP $p; wait; echo back"
        ));
        assert_eq!(
            short_timeout_connector(&server)
                .connect_for_terminal(&server.target())
                .unwrap()
                .run(&away)
                .unwrap()
                .stdout_text(),
            "back\n"
        );
    });
}

/// This happens if systemd-logind hangs: `ssh` gets in after half a minute.
#[test]
fn a_login_whose_session_opens_slowly_is_waited_for() {
    run_with_timeout(60, || {
        let slow = "echo 'session optional pam_exec.so /bin/sleep 18' >>/etc/pam.d/sshd";
        let server = SshdSandbox::start(&SshdSetup { setup_script: slow, ..SshdSetup::default() });
        let mut node = short_timeout_connector(&server).connect(&server.target()).unwrap();
        assert_eq!(
            node.run(&CommandRequest::new(["echo", "in"]).with_timeout(Duration::from_secs(5)))
                .unwrap()
                .stdout_text(),
            "in\n"
        );
    });
}

/// This happens on a machine whose disk hangs. The command has a deadline of an hour, but must not
/// run when the machine recovers.
#[test]
fn a_machine_that_starts_no_command_is_given_up() {
    run_with_timeout(60, || {
        let stuck = "printf '#!/bin/sh\\nsleep 33\\nexec /bin/sh \"$@\"\\n' >stuck; chmod 755 stuck
                     sed \"/^root:/s,/bin/sh,$PWD/stuck,\" passwd >changed; cat changed >passwd";
        let server = SshdSandbox::start(&SshdSetup { setup_script: stuck, ..SshdSetup::default() });
        let done = server.home.path().join("done");
        let request = CommandRequest::new(["touch", &done.display().to_string()])
            .with_timeout(Duration::from_secs(3600));
        let error = server.connect().run(&request).unwrap_err();
        assert!(
            matches!(error, RemoteError::Timeout { .. })
                && error.to_string().contains("not even started"),
            "{error}"
        );
        std::thread::sleep(Duration::from_secs(8));
        assert!(!done.exists(), "it was done later");
    });
}

#[test]
fn a_cut_network_is_lost_in_mid_command_and_while_idle() {
    run_with_timeout(40, || {
        let inside = TestNetns::new("cut");
        let server =
            SshdSandbox::start(&SshdSetup { netns: Some(&inside.0), ..SshdSetup::default() });
        let target = ConnectionTarget { netns: Some(inside.path()), ..server.target() };
        let connector = short_timeout_connector(&server);
        let mut idle = connector.connect(&target).unwrap();
        let mut held = connector.connect(&target).unwrap();
        assert_eq!(
            held.start_held_command(&CommandRequest::new(["sh", "-c", "echo ok; cat >/dev/null"]))
                .unwrap(),
            "ok"
        );

        let mut sending = connector.connect(&target).unwrap();
        let name = inside.0.clone();
        let cutter = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(500));
            run_tool(&["ip", "-n", &name, "link", "set", "lo", "down"]);
        });
        let started = Instant::now();

        // Input that is never read fills every buffer on the way.
        let request =
            CommandRequest { stdin: vec![0; 32 << 20], ..CommandRequest::new(["sleep", "30"]) };
        expect_connection_lost(&mut sending, &request);
        cutter.join().unwrap();
        assert!(started.elapsed() < Duration::from_secs(15), "{:?}", started.elapsed());

        for (node, what) in [(&mut held, "held"), (&mut idle, "idle")] {
            wait_until(&format!("the end of the {what} one is seen"), || {
                node.keep_alive().is_err()
            });
        }
    });
}

/// Newer servers do this for `PerSourcePenalties`, and send the same message when many clients log
/// in at once. So it is retried a few times and then reported.
#[test]
fn a_server_that_penalises_this_address_is_distinguished_from_a_broken_one() {
    run_with_timeout(40, || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let tries = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&tries);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                counted.fetch_add(1, Ordering::SeqCst);
                let _ = stream.unwrap().write_all(b"Not allowed at this time\r\n");
            }
        });

        let home = tempfile::tempdir().unwrap();
        let place = home.path().to_owned();
        let options = SshOptions {
            system_dir: place.join("nothing"),
            home: Some(place),
            agent: None,
            prompts: Arc::new(NoPrompt),
            ..SshOptions::default()
        };

        let target = ConnectionTarget {
            name: "node1".into(),
            host: "127.0.0.1".into(),
            port: Some(port),
            user: Some("root".into()),
            ..ConnectionTarget::default()
        };
        match SshConnector::new(options).connect(&target).map(drop) {
            Err(RemoteError::Unreachable { reason, .. }) => {
                assert!(reason.contains("temporarily refuses the control node"), "{reason}")
            }
            other => panic!("{other:?}"),
        }
        assert!((2..10).contains(&tries.load(Ordering::SeqCst)), "{tries:?}");
    });
}

#[test]
fn a_pause_of_the_caller_does_not_count_as_silence_of_the_server() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let mut node = short_timeout_connector(&server).connect(&server.target()).unwrap();
        assert_eq!(
            node.start_held_command(&CommandRequest::new(["sh", "-c", "echo ok; cat >/dev/null"]))
                .unwrap(),
            "ok"
        );

        for _ in 0..2 {
            node.keep_alive().unwrap();
            std::thread::sleep(Duration::from_millis(4500));
        }

        node.keep_alive().unwrap();
        node.run(&CommandRequest::new(["true"])).unwrap();
        // The same holds for a connection that has no held command and reads nothing in between.
        let mut bare = short_timeout_connector(&server).connect(&server.target()).unwrap();
        let until = Instant::now() + Duration::from_secs(5);
        while Instant::now() < until {
            bare.keep_alive().unwrap();
            std::thread::sleep(Duration::from_millis(200));
        }
        bare.run(&CommandRequest::new(["true"])).unwrap();
    });
}
