//! Connections that die in the middle.

use std::io::Write;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use mfsctl::remote::ssh::{NoPrompt, SshConnector, SshOptions};
use mfsctl::remote::{Connect, RemoteError, Request, Target, Transport};

use crate::server::{Netns, PASSWORD, Plan, SERVING, Server, guard, tool, until};

/// Sends a signal to the sshd process that serves the command.
fn signal_session(signal: &str) -> Request {
    Request::script(&format!("{SERVING}; kill -{signal} $p; sleep 30"))
}

fn lost(node: &mut Box<dyn Transport>, request: &Request) -> String {
    match node.run(request) {
        Err(RemoteError::Lost { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_killed_session_is_lost_at_once_and_for_good() {
    guard(20, || {
        let server = Server::plain();
        for signal in ["KILL", "TERM"] {
            let mut node = server.connect();
            let started = Instant::now();
            lost(&mut node, &signal_session(signal));
            assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
            assert!(matches!(node.run(&Request::new(["true"])), Err(RemoteError::Lost { .. })));
            assert!(node.keep_alive().is_err() && node.send_line("x").is_err());
            assert!(node.hold(&Request::new(["cat"])).is_err());
            assert!(node.tcp("127.0.0.1", 1, Duration::from_secs(1)).is_err());
        }
        server.connect().run(&Request::new(["true"])).unwrap();
    });
}

#[test]
fn a_server_that_hangs_up_after_the_login_is_told() {
    guard(20, || {
        // PAM takes the password, and then has no credentials.
        let none = "echo 'auth required pam_debug.so cred=cred_err' >>/etc/pam.d/sshd";
        let server = Server::start(&Plan { before: none, config: "PasswordAuthentication no", ..Plan::default() });
        let target = Target { identities: Vec::new(), password: Some(PASSWORD.into()), ..server.target() };
        let reason = lost(&mut server.connector().connect(&target).unwrap(), &Request::new(["true"]));
        assert_eq!(reason, "the server closed the connection");
    });
}

#[test]
fn a_connection_that_ends_while_idle_is_noticed() {
    guard(20, || {
        let server = Server::plain();
        let (mut idle, mut other) = (server.connect(), server.connect());
        let pid = idle.run(&Request::script(&format!("{SERVING}; echo $p"))).unwrap().text();
        idle.keep_alive().unwrap();
        other.run(&Request::new(["kill", pid.trim()])).unwrap();
        let patience = Instant::now() + Duration::from_secs(15);
        while idle.keep_alive().is_ok() {
            assert!(Instant::now() < patience, "not noticed");
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}

#[test]
fn a_command_whose_operator_died_ends_at_its_deadline() {
    guard(20, || {
        let server = Server::plain();
        let mut node = server.connect();
        let request = Request::script(&format!("{SERVING}; kill -KILL $p; sleep 66")).within(Duration::from_secs(10));
        let mut other = server.connect();
        lost(&mut node, &request);
        let mut count =
            || other.run(&Request::new(["sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | grep -c 'sleep 6[6]'"])).unwrap().text();
        until("it outlives the connection", || count() == "1\n");
        until("no orphan is left", || count() == "0\n");
    });
}

fn impatient(server: &Server) -> SshConnector {
    let (keepalive, silence) = (Duration::from_secs(2), Duration::from_secs(4));
    SshConnector::new(SshOptions { keepalive, silence, ..server.options() })
}

/// On one processor a server that goes first has answered before the client runs again.
#[test]
fn a_server_that_answers_at_once_is_not_taken_for_silent() {
    guard(30, || {
        let mut one = rustix::thread::CpuSet::new();
        one.set(rustix::thread::sched_getcpu());
        rustix::thread::sched_setaffinity(None, &one).unwrap();
        let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
        let schedule = |how, rank| std::process::Command::new("chrt").args([how, "--pid", rank, &thread]).status().unwrap();
        // The server inherits it. Where a container forbids that, only chance lets the server go first.
        schedule("--fifo", "1");
        let server = Server::plain();
        schedule("--other", "0");
        let mut node = impatient(&server).connect(&server.target()).unwrap();
        assert!(node.run(&Request::new(["sleep", "9"]).within(Duration::from_secs(60))).unwrap().success());
    });
}

#[test]
fn a_frozen_server_is_lost_though_tcp_still_answers() {
    guard(30, || {
        let server = Server::plain();
        let mut node = impatient(&server).connect(&server.target()).unwrap();
        // Long silences of a living server are no fault.
        node.run(&Request::new(["sleep", "6"])).unwrap();
        let started = Instant::now();
        assert_eq!(lost(&mut node, &signal_session("STOP")), "no answer for 4 s");
        assert!((4..15).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
    });
}

#[test]
fn a_shell_outlives_a_tunnel() {
    guard(30, || {
        let server = Server::plain();
        let away = Request::script(&format!("{SERVING}; (sleep 8; kill -CONT $p) & kill -STOP $p; wait; echo back"));
        assert_eq!(impatient(&server).log_in(&server.target()).unwrap().run(&away).unwrap().text(), "back\n");
    });
}

/// As with a systemd-logind that hangs: `ssh` gets in after half a minute.
#[test]
fn a_login_whose_session_opens_slowly_is_waited_for() {
    guard(60, || {
        let slow = "echo 'session optional pam_exec.so /bin/sleep 18' >>/etc/pam.d/sshd";
        let server = Server::start(&Plan { before: slow, ..Plan::default() });
        let mut node = impatient(&server).connect(&server.target()).unwrap();
        assert_eq!(node.run(&Request::new(["echo", "in"]).within(Duration::from_secs(5))).unwrap().text(), "in\n");
    });
}

/// As on a machine whose disk hangs. It has an hour for the command, and must not do it when it wakes up.
#[test]
fn a_machine_that_starts_no_command_is_given_up() {
    guard(60, || {
        let stuck = "printf '#!/bin/sh\\nsleep 33\\nexec /bin/sh \"$@\"\\n' >stuck; chmod 755 stuck
                     sed \"/^root:/s,/bin/sh,$PWD/stuck,\" passwd >changed; cat changed >passwd";
        let server = Server::start(&Plan { before: stuck, ..Plan::default() });
        let done = server.home.path().join("done");
        let request = Request::new(["touch", &done.display().to_string()]).within(Duration::from_secs(3600));
        let error = server.connect().run(&request).unwrap_err();
        assert!(matches!(error, RemoteError::Timeout { .. }) && error.to_string().contains("not even started"), "{error}");
        std::thread::sleep(Duration::from_secs(8));
        assert!(!done.exists(), "it was done later");
    });
}

#[test]
fn a_cut_network_is_lost_in_mid_command_and_while_idle() {
    guard(40, || {
        let inside = Netns::new("cut");
        let server = Server::start(&Plan { netns: Some(&inside.0), ..Plan::default() });
        let target = Target { netns: Some(inside.path()), ..server.target() };
        let connector = impatient(&server);
        let mut idle = connector.connect(&target).unwrap();
        let mut held = connector.connect(&target).unwrap();
        assert_eq!(held.hold(&Request::new(["sh", "-c", "echo ok; cat >/dev/null"])).unwrap(), "ok");
        let mut sending = connector.connect(&target).unwrap();
        let name = inside.0.clone();
        let cutter = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(500));
            tool(&["ip", "-n", &name, "link", "set", "lo", "down"]);
        });
        let started = Instant::now();
        // Input that never is taken fills every buffer on the way.
        let request = Request { stdin: vec![0; 32 << 20], ..Request::new(["sleep", "30"]) };
        lost(&mut sending, &request);
        cutter.join().unwrap();
        assert!(started.elapsed() < Duration::from_secs(15), "{:?}", started.elapsed());
        for (node, what) in [(&mut held, "held"), (&mut idle, "idle")] {
            until(&format!("the end of the {what} one is seen"), || node.keep_alive().is_err());
        }
    });
}

/// `PerSourcePenalties` of newer servers, which say the same when many log in at once: worth some more tries, and then told.
#[test]
fn a_server_that_shuts_this_address_out_is_told_from_a_broken_one() {
    guard(40, || {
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
        let target =
            Target { name: "node1".into(), host: "127.0.0.1".into(), port: Some(port), user: Some("root".into()), ..Target::default() };
        match SshConnector::new(options).connect(&target).map(drop) {
            Err(RemoteError::Unreachable { reason, .. }) => assert!(reason.contains("temporarily refuses this machine"), "{reason}"),
            other => panic!("{other:?}"),
        }
        assert!((2..10).contains(&tries.load(Ordering::SeqCst)), "{tries:?}");
    });
}

#[test]
fn a_pause_of_the_caller_is_no_silence_of_the_server() {
    guard(20, || {
        let server = Server::plain();
        let mut node = impatient(&server).connect(&server.target()).unwrap();
        assert_eq!(node.hold(&Request::new(["sh", "-c", "echo ok; cat >/dev/null"])).unwrap(), "ok");
        for _ in 0..2 {
            node.keep_alive().unwrap();
            std::thread::sleep(Duration::from_millis(4500));
        }
        node.keep_alive().unwrap();
        node.run(&Request::new(["true"])).unwrap();
        // Neither for one that holds nothing and reads nothing in between.
        let mut bare = impatient(&server).connect(&server.target()).unwrap();
        let until = Instant::now() + Duration::from_secs(5);
        while Instant::now() < until {
            bare.keep_alive().unwrap();
            std::thread::sleep(Duration::from_millis(200));
        }
        bare.run(&Request::new(["true"])).unwrap();
    });
}
