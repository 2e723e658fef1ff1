//! Cuts the power at a chosen moment, and proves that the cut has hit it. See [`PowerCut`].

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::contents::Change;
use super::ledger::Ledger;
use super::placement::locate_chunks;
use super::writers::{TRUNCATED, Writers};
use super::{CLIENT, DISK, TIMEOUT_SECS, VICTIM};
use crate::harness::LabWorld;

/// A file that the trap overwrites without a flush. A real power cut restores its old contents.
const CANARY: &str = "/mnt/mfs1/canary";
const TRAP_PORT: u16 = 7129;
const TRAP_TIMEOUT: Duration = Duration::from_secs(180);
/// How long the client outlives the servers, so that it can pass on their last acknowledgements.
const REPLY_GRACE: Duration = Duration::from_secs(1);

/// The machines that lose power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Chunkserver,
    ChunkserverAndClient,
    Site,
}

/// What the victim is doing when it loses power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// It has written a part of a new replica.
    Replication,
    /// It has given a chunk its new version, and has not yet shortened it.
    Truncation,
    /// The same, and the new version is in the file system's journal.
    JournaledTruncation,
}

#[derive(Debug, Clone, Copy)]
pub struct PowerCut {
    pub scope: Scope,
    pub moment: Moment,
}

/// The connection to `trap.py` on the victim.
pub struct Trap<'a> {
    world: &'a LabWorld,
    cut: PowerCut,
    connection: TcpStream,
    /// The paths of the files that are only truncated, by chunk id.
    truncated_files: BTreeMap<String, String>,
}

impl Scope {
    pub fn includes_client(self) -> bool {
        self != Self::Chunkserver
    }

    fn machines(self, w: &LabWorld) -> Vec<&str> {
        match self {
            Self::Chunkserver => vec![VICTIM],
            Self::ChunkserverAndClient => vec![VICTIM, CLIENT],
            Self::Site => w.nodes(),
        }
    }
}

impl PowerCut {
    /// Starts the trap on the victim. It does nothing until [`Trap::cut_power`].
    pub fn prepare<'a>(self, w: &'a LabWorld, ledger: &Ledger) -> Trap<'a> {
        let truncated_files: BTreeMap<String, String> =
            locate_chunks(w, &format!("{}/{TRUNCATED}", ledger.root))
                .into_iter()
                .map(|(path, chunk)| (chunk.id().to_owned(), path))
                .collect();
        let chunk_ids = Vec::from_iter(truncated_files.keys().cloned()).join(" ");
        let moment = match self.moment {
            Moment::Replication => "replication",
            Moment::Truncation => "truncation",
            Moment::JournaledTruncation => "journaled-truncation",
        };

        let listener = w.listen_at_gateway(TRAP_PORT);
        let gateway = w.lab().spec().gateway;
        let start = format!(
            "cat >/run/trap.py && printf stored >{CANARY} && sync {CANARY} && systemd-run -q \
             --collect python3 /run/trap.py {DISK} {CANARY} {gateway} {TRAP_PORT} {moment} \
             {chunk_ids}"
        );
        let (code, output) = w.try_sh_with_input(VICTIM, &start, include_bytes!("trap.py"), 60);
        assert_eq!(code, 0, "{output}");

        Trap { world: w, cut: self, connection: accept(&listener), truncated_files }
    }

    /// Boots the machines, and asserts that the victim has lost its page cache.
    pub fn restore_power(self, w: &LabWorld) {
        thread::scope(|scope| {
            let lab = w.lab();
            for machine in self.scope.machines(w) {
                scope.spawn(move || lab.boot(machine).unwrap());
            }
        });

        w.wait_until(VICTIM, &format!("test -e {CANARY}"), TIMEOUT_SECS);
        assert_eq!(w.sh(VICTIM, &format!("cat {CANARY}")), "stored", "the page cache survived");
    }
}

impl Trap<'_> {
    /// Waits for the moment, freezes the servers at one instant, and cuts the power.
    pub fn cut_power(&self, writers: &Writers) {
        let lab = self.world.lab();
        let machines = self.cut.scope.machines(self.world);
        let servers: Vec<Pid> = lab
            .node_statuses()
            .iter()
            .filter(|node| node.name != CLIENT && machines.contains(&node.name.as_str()))
            .map(|node| Pid::from_raw(node.pid.unwrap().try_into().unwrap()).unwrap())
            .collect();

        let chunk_file = self.wait_for_moment();
        for server in servers {
            kill_process_group(server, Signal::STOP).unwrap();
        }
        writers.slow_down();
        thread::sleep(REPLY_GRACE);

        if self.cut.moment != Moment::Replication {
            self.assert_truncation_is_in_flight(&chunk_file, &writers.ledger());
        }
        for machine in machines {
            lab.cut_power(machine).unwrap();
        }
        println!("  the cut has hit {chunk_file}");
    }

    /// Arms the trap, and returns the name of the chunk file whose operation it has stopped.
    fn wait_for_moment(&self) -> String {
        let mut connection = &self.connection;
        connection.set_read_timeout(Some(TRAP_TIMEOUT)).unwrap();
        connection.write_all(b"\n").unwrap();

        match BufReader::new(connection).lines().next() {
            Some(Ok(chunk_file)) => chunk_file,
            other => panic!("the trap has not caught a {:?}: {other:?}", self.cut.moment),
        }
    }

    fn assert_truncation_is_in_flight(&self, chunk_file: &str, ledger: &Ledger) {
        let chunk_id = chunk_file.split('_').nth(1).unwrap();
        let path = &self.truncated_files[chunk_id];

        let in_flight = ledger.files[path].in_flight;
        assert!(matches!(in_flight, Some(Change::Truncate { .. })), "the cut has missed {path}");
    }
}

/// Accepts a connection from a program that was just started on a machine.
pub fn accept(listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(true).unwrap();

    let mut connection = None;
    wait_for("a connection", 120, || {
        connection = listener.accept().ok();
        connection.is_some()
    });
    connection.unwrap().0
}

/// Polls a condition inside the test. Panics after the timeout.
#[track_caller]
pub fn wait_for(what: &str, timeout_secs: u64, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(timeout_secs);
    while !condition() {
        assert!(Instant::now() < deadline, "waited {timeout_secs} s for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}
