//! A node in a temporary directory ([`ChunksSandbox`]), and fake MooseFS daemons with scripted
//! responses ([`start_fake_daemon`]).

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

use crate::node_binary::program_path;

pub const LOOPBACK: &str = "127.0.0.1";
/// The request for the master's chunk counters.
pub const CHUNKS_MATRIX: u32 = 516;
/// The request for a chunkserver's disks.
pub const HDD_LIST: u32 = 600;

/// A temporary directory with fakes of `systemctl`, `ss` and `journalctl`. The fake `systemctl`
/// writes its arguments to the file `reloaded`.
pub struct ChunksSandbox {
    dir: tempfile::TempDir,
    /// A socket that is bound but does not listen, so connections to its port are refused.
    closed_socket: TcpListener,
}

impl ChunksSandbox {
    pub fn new() -> Self {
        let closed =
            socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)
                .unwrap();
        bind(&closed, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).unwrap();
        let node = Self { dir: tempfile::tempdir().unwrap(), closed_socket: closed.into() };
        fs::create_dir(node.path("bin")).unwrap();
        node.fake_program("systemctl", "echo \"$*\" >\"$STATE/reloaded\"");
        node.fake_program("ss", "");
        node.fake_program("journalctl", "");
        node
    }

    /// Returns the absolute path of a file in the sandbox.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the absolute path of a file in the sandbox as a string.
    pub fn path_string(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Returns a loopback port that refuses connections.
    pub fn closed_port(&self) -> u16 {
        self.closed_socket.local_addr().unwrap().port()
    }

    /// Installs a shell script as the program `name` on the sandbox's `PATH`.
    pub fn fake_program(&self, name: &str, script: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        test_executable::make_executable(&path);
    }

    /// Runs the node program with `subcommand` and `args` in the sandbox.
    pub fn run_program(&self, subcommand: &str, args: &[&str]) -> Output {
        let mut command = Command::new(program_path());
        command
            .arg(subcommand)
            .args(args)
            .env("PATH", self.path("bin"))
            .env("STATE", self.dir.path());
        command.env("MFS_MAINTENANCE_DIR", self.path("limits")).output().unwrap()
    }

    /// Runs `program chunks COMMAND 127.0.0.1 PORT ARGS`. The error is its standard error. Asserts
    /// that it exits with 1 if it printed an error, and with 0 otherwise.
    pub fn run_chunks(&self, command: &str, port: u16, args: &[&str]) -> Result<(), String> {
        let output =
            self.run_program("chunks", &[&[command, LOOPBACK, &port.to_string()], args].concat());
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(i32::from(!stderr.is_empty())), "{stderr}");
        if stderr.is_empty() { Ok(()) } else { Err(stderr) }
    }
}

/// Starts a server for the MooseFS protocol and returns its port. It runs until the test process
/// exits.
///
/// `respond` gets the command and the payload of each request. Its response is sent after a
/// keep-alive message, and `None` closes the connection.
pub fn start_fake_daemon(
    address: &str,
    respond: impl Fn(u32, &[u8]) -> Option<Vec<u8>> + Send + 'static,
) -> u16 {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = [0; 8];
            while stream.read_exact(&mut head).is_ok() {
                let [command, length] =
                    [0, 4].map(|at| u32::from_be_bytes(head[at..at + 4].try_into().unwrap()));
                let mut payload = vec![0; length as usize];
                stream.read_exact(&mut payload).unwrap();
                let Some(data) = respond(command, &payload) else { break };
                let head = [0, 0, command + 1, u32::try_from(data.len()).unwrap()]
                    .map(u32::to_be_bytes)
                    .concat();
                stream.write_all(&[head, data].concat()).unwrap();
            }
        }
    });
    port
}

/// Starts a fake daemon that accepts only `expected_command`. `respond` gets the number of earlier
/// requests. Returns the port and the request counter.
pub fn start_counting_daemon(
    expected_command: u32,
    respond: impl Fn(usize) -> Vec<u8> + Send + 'static,
) -> (u16, Arc<AtomicUsize>) {
    let request_count = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&request_count);
    let port = start_fake_daemon(LOOPBACK, move |command, payload| {
        assert_eq!((command, payload.len()), (expected_command, 0));
        Some(respond(count.fetch_add(1, Ordering::SeqCst)))
    });
    (port, request_count)
}

/// Returns the recorded response of a real master of `version`, or `None` if the request was not
/// recorded. 10.45.0.2 was connected, and 10.45.0.3 and 10.45.0.4 were not.
pub fn recorded_response(version: &str, command: u32, payload: &[u8]) -> Option<Vec<u8>> {
    let file = format!(
        "{}/../../tests/fixtures/wire/{version}/one-stopped-one-killed.json",
        env!("CARGO_MANIFEST_DIR")
    );
    let capture: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    let payload: String = payload.iter().map(|byte| format!("{byte:02x}")).collect();
    let data = capture["messages"]
        .as_array()?
        .iter()
        .find(|m| m["command"] == command && m["payload"] == payload)?["data"]
        .as_str()?;
    Some(
        (0..data.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&data[at..at + 2], 16).unwrap())
            .collect(),
    )
}

/// Encodes one table of the master's chunk counters, with `chunks` in each of `cells`. A cell is a
/// goal and a number of copies.
pub fn chunk_counter_table(chunks: u8, cells: &[(usize, usize)]) -> Vec<u8> {
    let mut table = vec![0_u8; 4 * 11 * 11];
    cells.iter().for_each(|(goal, copies)| table[4 * (11 * goal + copies) + 3] = chunks);
    table
}

/// Encodes the chunk counters of a master without chunks. `is_registering` sets the flag that a
/// chunkserver is still registering.
pub fn empty_counters_response(is_registering: bool) -> Vec<u8> {
    [
        vec![if is_registering { 2 } else { 0 }],
        chunk_counter_table(0, &[]),
        chunk_counter_table(0, &[]),
    ]
    .concat()
}

/// Encodes a chunkserver's response to `HDD_LIST` with one disk.
pub fn single_disk_response(path: &str, flags: u8, chunks: u8) -> Vec<u8> {
    let length = u8::try_from(path.len()).unwrap();
    [&[0, 34 + length, length], path.as_bytes(), &[flags], &[0; 31], &[chunks]].concat()
}
