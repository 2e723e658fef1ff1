//! A node in a directory, and daemons that say what a test wants.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

use crate::built::program;

pub const HERE: &str = "127.0.0.1";
/// CHUNKS_MATRIX
pub const MATRIX: u32 = 516;
/// HDD_LIST
pub const DISKS: u32 = 600;

pub struct Node {
    dir: tempfile::TempDir,
    /// Holds a port at which nobody listens.
    closed: TcpListener,
}

impl Node {
    pub fn new() -> Self {
        let closed = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).unwrap();
        bind(&closed, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).unwrap();
        let node = Self { dir: tempfile::tempdir().unwrap(), closed: closed.into() };
        fs::create_dir(node.path("bin")).unwrap();
        node.program("systemctl", "echo \"$*\" >\"$STATE/reloaded\"");
        node.program("ss", "");
        node.program("journalctl", "");
        node
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    pub fn closed(&self) -> u16 {
        self.closed.local_addr().unwrap().port()
    }

    pub fn program(&self, name: &str, text: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub fn run(&self, part: &str, words: &[&str]) -> Output {
        let mut command = Command::new(program());
        command.arg(part).args(words).env("PATH", self.path("bin")).env("STATE", self.dir.path());
        command.env("MFS_MAINTENANCE_DIR", self.path("limits")).output().unwrap()
    }

    /// `program chunks COMMAND 127.0.0.1 PORT WORDS`; the error is what it complained of.
    pub fn chunks(&self, command: &str, port: u16, words: &[&str]) -> Result<(), String> {
        let output = self.run("chunks", &[&[command, HERE, &port.to_string()], words].concat());
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(i32::from(!said.is_empty())), "{said}");
        if said.is_empty() { Ok(()) } else { Err(said) }
    }
}

/// Answers each request of every connection, behind a sign of life, or hangs up; the thread ends with the test's process.
pub fn serve(address: &str, answer: impl Fn(u32, &[u8]) -> Option<Vec<u8>> + Send + 'static) -> u16 {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = [0; 8];
            while stream.read_exact(&mut head).is_ok() {
                let [command, length] = [0, 4].map(|at| u32::from_be_bytes(head[at..at + 4].try_into().unwrap()));
                let mut payload = vec![0; length as usize];
                stream.read_exact(&mut payload).unwrap();
                let Some(data) = answer(command, &payload) else { break };
                let head = [0, 0, command + 1, u32::try_from(data.len()).unwrap()].map(u32::to_be_bytes).concat();
                stream.write_all(&[head, data].concat()).unwrap();
            }
        }
    });
    port
}

/// Answers one question with what `answer` makes of how often it was asked before. Gives its port, and that number.
pub fn answering(question: u32, answer: impl Fn(usize) -> Vec<u8> + Send + 'static) -> (u16, Arc<AtomicUsize>) {
    let asked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&asked);
    let port = serve(HERE, move |command, payload| {
        assert_eq!((command, payload.len()), (question, 0));
        Some(answer(count.fetch_add(1, Ordering::SeqCst)))
    });
    (port, asked)
}

/// What a master of that version answered, with 10.45.0.2 connected, and 10.45.0.3 and 10.45.0.4 away.
pub fn captured(version: &str, command: u32, payload: &[u8]) -> Option<Vec<u8>> {
    let file = format!("{}/../../tests/fixtures/wire/{version}/one-stopped-one-killed.json", env!("CARGO_MANIFEST_DIR"));
    let capture: serde_json::Value = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    let payload: String = payload.iter().map(|byte| format!("{byte:02x}")).collect();
    let data = capture["messages"].as_array()?.iter().find(|m| m["command"] == command && m["payload"] == payload)?["data"].as_str()?;
    Some((0..data.len()).step_by(2).map(|at| u8::from_str_radix(&data[at..at + 2], 16).unwrap()).collect())
}

/// So many chunks at each of these numbers of wanted and present copies.
pub fn table(chunks: u8, cells: &[(usize, usize)]) -> Vec<u8> {
    let mut table = vec![0_u8; 4 * 11 * 11];
    cells.iter().for_each(|(wanted, copies)| table[4 * (11 * wanted + copies) + 3] = chunks);
    table
}

/// The counters of a master without chunks, to which a chunkserver is on its way, or none.
pub fn coming(one: bool) -> Vec<u8> {
    [vec![if one { 2 } else { 0 }], table(0, &[]), table(0, &[])].concat()
}

/// A chunkserver's answer about one disk.
pub fn one_disk(path: &str, flags: u8, chunks: u8) -> Vec<u8> {
    let length = u8::try_from(path.len()).unwrap();
    [&[0, 34 + length, length], path.as_bytes(), &[flags], &[0; 31], &[chunks]].concat()
}
