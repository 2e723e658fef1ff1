//! Fails where a reload would delete chunks. Before 3.0.104 a chunkserver then reads a disk again that it has taken out of use without
//! forgetting its chunks, as after a change of its size: it takes each file for a second copy of itself (mfschunkserver/hddspacemgr.c,
//! `hdd_refresh_usage` and `hdd_add_chunk`). A restart is harmless.

use std::process::{Command, Stdio};

use moosefs::protocol::{Disk, Disks};
use rustix::fs::{Access, access};

use super::{Daemon, Result};

pub fn check(configured: &Daemon) -> Result<()> {
    let listens = listens();
    let why = match listens.as_ref().ok().and_then(Option::as_ref).unwrap_or(configured).ask(Disks::ask) {
        Ok(disks) => match disks.iter().find(|disk| would_lose_chunks(disk)) {
            Some(Disk { path, .. }) => {
                format!("{path} is out of use, as after a change of its size, and this version would delete its chunks at a reload.")
            }
            None => return Ok(()),
        },
        // Only a list of sockets without it shows that the chunkserver does not run.
        Err(_) if matches!(listens, Ok(None)) => return Ok(()),
        Err(_) => {
            "The chunkserver does not report the state of its disks, and this version deletes chunks at a reload when one is out of use."
                .to_owned()
        }
    };
    Err(format!("{why}\nFirst run `systemctl restart moosefs-chunkserver` there."))
}

/// One that cannot be written is safe. A path that is no text cannot be tried.
fn would_lose_chunks(disk: &Disk) -> bool {
    disk.damaged && disk.chunks > 0 && (disk.path.contains(char::REPLACEMENT_CHARACTER) || access(&disk.path, Access::WRITE_OK).is_ok())
}

/// Where it listens now: by settings that it has not read yet, or on one address only, that is another place than the configured one.
/// It is an error if the sockets cannot be listed.
fn listens() -> Result<Option<Daemon>> {
    let output = Command::new("ss").arg("-ltnp").stdin(Stdio::null()).output().map_err(|error| format!("ss: {error}"))?;
    if !output.status.success() {
        return Err(format!("ss: {}", output.status));
    }
    Ok(find_listener(&String::from_utf8_lossy(&output.stdout)))
}

/// The chunkserver's address in the output of `ss -ltnp`.
fn find_listener(sockets: &str) -> Option<Daemon> {
    let line = sockets.lines().find(|line| line.starts_with("LISTEN ") && line.contains("\"mfschunkserver\","))?;
    let (host, port) = line.split_whitespace().nth(3)?.rsplit_once(':')?;
    Some(Daemon { host: if matches!(host, "*" | "0.0.0.0") { "127.0.0.1" } else { host }.to_owned(), port: port.parse().ok()? })
}
