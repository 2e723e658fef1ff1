//! Who listens, by the kernel's tables of connections. To read one costs milliseconds, for the kernel walks all its places, even the empty ones.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

pub struct Listener {
    /// `ADDRESS:PORT`, in hexadecimal.
    place: String,
    inode: String,
}

impl Listener {
    /// An empty address is any.
    pub fn is_at(&self, address: &str, port: u16) -> bool {
        self.place.ends_with(&format!("{address}:{port:04X}"))
    }
}

/// An address in the tables of `/proc/net`: the kernel's own number, in hexadecimal.
pub fn address(word: &str) -> Option<Ipv4Addr> {
    Some(u32::from_str_radix(word, 16).ok()?.to_ne_bytes().into())
}

/// Whether somebody listens on that port.
pub fn listens(proc: &Path, port: u16) -> bool {
    listeners(&proc.join("net/tcp")).any(|one| one.is_at("", port))
}

/// The kernel is asked for a line at a time, and names those who listen (0A) first: of thousands of connections none is read. Before version 4.4 those
/// that are being opened (03) stand among them.
pub fn listeners(table: &Path) -> impl Iterator<Item = Listener> + use<> {
    let lines = File::open(table).into_iter().flat_map(|table| BufReader::with_capacity(150, table).lines().skip(1).map_while(Result::ok));
    let listener = |line: String| {
        let field = |number: usize| line.split_whitespace().nth(number).unwrap_or_default().to_owned();
        match field(3).as_str() {
            "0A" => Some(Some(Listener { place: field(1), inode: field(9) })),
            "03" => Some(None),
            _ => None,
        }
    };
    lines.map_while(listener).flatten()
}

/// The socket at which mfsmaster was seen to listen. While it keeps that open the table is not read again.
#[derive(Default)]
pub struct Socket {
    name: PathBuf,
    open_as: Option<PathBuf>,
}

impl Socket {
    pub fn listens(&mut self, proc: &Path, port: u16, master: Option<u32>) -> bool {
        let leads_to = |file: &Path, name: &Path| fs::read_link(file).is_ok_and(|socket| socket == name);
        self.open_as = self.open_as.take().filter(|file| leads_to(file, &self.name));
        if self.open_as.is_some() {
            return true;
        }
        let Some(listener) = listeners(&proc.join("net/tcp")).find(|one| one.is_at("", port)) else { return false };
        let name = PathBuf::from(format!("socket:[{}]", listener.inode));
        // Once for each socket: it may be another program's, and mfsmaster has thousands.
        if let Some(master) = master.filter(|_| name != self.name) {
            let files = fs::read_dir(proc.join(format!("{master}/fd"))).into_iter().flatten().flatten();
            self.open_as = files.map(|file| file.path()).find(|file| leads_to(file, &name));
            self.name = name;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_those_that_listen_are_read() {
        let table = tempfile::NamedTempFile::new().unwrap();
        let tcp = "  sl  local_address rem_address   st tx_queue\n   0: 00000000:24CD 00000000:0000 0A 00000000:00000000\n   \
                   1: 0100007F:1F90 0100007F:0001 03 0\n   2: 00000000:0016 00000000:0000 0A 0\n   3: 0100007F:24CC 0100007F:9999 01 0\n   \
                   4: 00000000:24CE 00000000:0000 0A 0\n";
        fs::write(&table, tcp).unwrap();
        let taken = |port| listeners(table.path()).any(|one| one.is_at("", port));
        assert_eq!([9421, 22, 8080, 9420, 9422].map(taken), [true, true, false, false, false]);
    }

    #[test]
    fn a_socket_is_remembered_until_it_is_closed() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, mut socket) = (listener.local_addr().unwrap().port(), Socket::default());
        assert!(socket.listens(Path::new("/proc"), port, Some(std::process::id())));
        assert!(socket.listens(Path::new("/no/table"), port, None));
        drop(listener);
        assert!(!socket.listens(Path::new("/no/table"), port, None));
    }
}
