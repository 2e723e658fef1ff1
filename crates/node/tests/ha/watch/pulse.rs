//! A master that hangs is told from one that is busy.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::sandbox::{Node, Running};

/// A master on loopback that answers while it is told to; an active node in front of it.
pub struct Served {
    pub node: Node,
    answers: Arc<AtomicBool>,
    asked: Arc<AtomicU32>,
}

pub fn served() -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (answers, asked) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicU32::new(0)));
    let (yes, count) = (Arc::clone(&answers), Arc::clone(&asked));
    std::thread::spawn(move || {
        let mut silent = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut question = [0; 8];
            if stream.read_exact(&mut question).is_err() || question != [0, 0, 0, 10, 0, 0, 0, 0] {
                continue;
            }
            count.fetch_add(1, Ordering::Relaxed);
            if yes.load(Ordering::Relaxed) {
                let _ = stream.write_all(&[0, 0, 0, 11, 0, 0, 0, 4, 0, 3, 0, 234]);
            } else {
                silent.push(stream);
            }
        }
    });
    let node = Node::active();
    node.serves_at(port);
    node.write("main-pid", "5000000\n");
    status(&node, "S (sleeping)", 100);
    node.write("run/wish", "master\n");
    Served { node, answers, asked }
}

impl Served {
    fn asked(&self) -> u32 {
        self.asked.load(Ordering::Relaxed)
    }

    /// The service looks, and has asked the master; which answers no more then.
    fn falls_silent(&self, state: &str) -> Running {
        let service = self.node.service();
        self.node.until("it is healthy", |n| n.read("run/health") == "0\n" && self.asked() > 1);
        status(&self.node, state, 250);
        self.answers.store(false, Ordering::Relaxed);
        service
    }
}

fn status(node: &Node, state: &str, switches: u32) {
    let text = format!("Name:\tmfsmaster\nState:\t{state}\nvoluntary_ctxt_switches:\t{switches}\nnonvoluntary_ctxt_switches:\t3\n");
    node.write("proc/5000000/status", &text);
}

#[test]
fn a_hanging_master_is_killed_long_before_a_busy_one() {
    let s = served();
    let _service = s.falls_silent("T (stopped)");
    s.node.until("it is killed", |n| n.read("calls").contains("systemctl kill -s KILL moosefs-master"));
    assert!(!s.node.exists("run/fault"), "its end decides, as of any mfsmaster: {}", s.node.read("log"));
}

#[test]
fn a_master_that_hangs_again_is_a_fault_and_killed() {
    for state in ["T (stopped)", "S (sleeping)"] {
        let s = served();
        s.node.write("run/restarted", &format!("{}\n", s.node.read("proc/uptime").split('.').next().unwrap()));
        let _service = s.falls_silent(state);
        s.node.until("it is unhealthy", |n| n.read("run/health") == "1\n");
        assert!(s.node.read("run/fault").contains("mfsmaster hangs"), "{}", s.node.read("run/fault"));
        s.node.until("it is killed, without a word of keepalived", |n| n.read("calls").contains("systemctl kill -s KILL"));
        s.node.wish("fault");
        s.node.called_in_order(&["systemctl kill -s KILL", "systemctl stop"]);
        assert!(!s.node.exists("run/hung"));
    }
}

#[test]
fn a_busy_master_gets_its_time() {
    let states = ["R (running)", "D (disk sleep)", "S (sleeping)"];
    let busy = |state: &str| {
        let s = served();
        let _service = s.falls_silent(state);
        // A question is given up after five seconds.
        let (before, switches) = (s.asked(), AtomicU32::new(300));
        s.node.until("it was looked at for a while", |n| {
            // One that sleeps is woken between two looks; one that runs or waits for its disk may not be.
            if state.starts_with('S') {
                status(n, state, switches.fetch_add(1, Ordering::Relaxed));
            }
            s.asked() > before + 2
        });
        assert_eq!(s.node.read("run/health"), "0\n", "{state}: {}", s.node.read("run/fault"));
        assert!(!s.node.read("calls").contains("systemctl kill"), "{state}: {}", s.node.read("log"));
    };
    std::thread::scope(|scope| states.into_iter().for_each(|state| drop(scope.spawn(move || busy(state)))));
}

#[test]
fn a_master_that_hangs_in_a_pause_is_left_alone_until_that_is_over() {
    let s = served();
    let _service = s.node.service();
    s.node.until("it is healthy", |n| n.read("run/health") == "0\n");
    s.node.write("run/hold", "99999999 new switch\n");
    s.answers.store(false, Ordering::Relaxed);
    let before = s.asked();
    s.node.until("it was looked at for a while", |_| s.asked() > before + 2);
    assert!(!s.node.read("calls").contains("systemctl kill") && !s.node.exists("run/hung") && !s.node.exists("run/fault"));
    assert_eq!(s.node.status(&["unhold"]), 0);
    s.node.until("it is killed", |n| n.read("calls").contains("systemctl kill -s KILL moosefs-master"));
}

#[test]
fn a_standby_asks_no_master() {
    let s = served();
    s.node.in_sync("Secondary/Primary");
    s.node.write("run/wish", "backup\n");
    s.node.write("proc/mounts", "");
    s.node.write("proc/net/tcp", "  sl\n");
    std::fs::remove_dir_all(s.node.path("proc/5000000")).unwrap();
    let _service = s.node.service();
    s.node.until("it has looked for a while", |n| n.exists("run/ready"));
    assert_eq!(s.asked(), 0);
}
