//! Answers one [`Request`] of another node from the files on the disks. The entry point is
//! [`answer_request`].

use std::collections::BTreeSet;
use std::io::{self, BufReader, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::path::Path;

use group_commit::chunks::format::{ReplicaName, WriteIntent};

use super::peer::{
    self, ANSWER_TIMEOUT, ChunkVersion, MarkedReplicas, ReplicaDescription, Request,
};
use super::replica_file::MarkedReplica;
use crate::host::files;

/// A disk of this chunkserver, as the library has described it.
struct LocalDisk<'a> {
    path: &'a Path,
    /// Whether mfschunkserver could not open it.
    is_missing: bool,
    /// Whether its recovery has ended.
    is_served: bool,
}

/// Answers the connection that is the standard output. `arguments` are the state and the path of each
/// disk.
pub fn answer_request(arguments: &[&str]) -> io::Result<()> {
    let disks = Vec::from_iter(arguments.as_chunks().0.iter().map(|[state, path]| LocalDisk {
        path: Path::new(path),
        is_missing: *state == "missing",
        is_served: *state == "serving",
    }));

    let mut stream = TcpStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.set_write_timeout(Some(ANSWER_TIMEOUT))?;

    match peer::read_line(&mut BufReader::new(&stream))? {
        Request::Find(wanted) => {
            let found = find_replicas(&disks, wanted).map_err(|error| error.to_string());
            peer::write_line(&mut stream, &found)
        }
        Request::Describe(wanted) => {
            peer::write_line(&mut stream, &Ok::<_, String>(describe(&disks, wanted)))
        }
        Request::Read(chunk, blocks) => {
            let contents = read_blocks(&disks, chunk, &blocks).map_err(|error| error.to_string());
            peer::write_line(&mut stream, &contents.as_ref().map(drop))?;
            contents.iter().flatten().try_for_each(|content| stream.write_all(content))
        }
    }
}

fn find_replicas(disks: &[LocalDisk], wanted: Vec<ChunkVersion>) -> io::Result<Vec<ChunkVersion>> {
    if let Some(disk) = disks.iter().find(|disk| disk.is_missing) {
        return Err(io::Error::other(format!("the disk {} is missing", disk.path.display())));
    }

    let mut found = Vec::new();
    for chunk in wanted {
        // A replica that moves between two disks may be missed once.
        for disk in disks.iter().chain(disks) {
            if has_replica(disk, chunk)? {
                found.push(chunk);
                break;
            }
        }
    }
    Ok(found)
}

fn has_replica(disk: &LocalDisk, (chunk, version): ChunkVersion) -> io::Result<bool> {
    for directory in 0..=u8::MAX {
        let name = ReplicaName { directory, chunk, version };
        let replica = MarkedReplica { disk: disk.path.to_owned(), name };
        if !replica.path().try_exists()? {
            continue;
        }

        let is_incomplete = replica.intent().is_ok_and(|intent| intent == WriteIntent::Creating);
        if disk.is_served || !is_incomplete {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the replicas on a disk that have an intent and are among the `wanted` ones.
fn list_marked(
    disk: &LocalDisk,
    wanted: &BTreeSet<ChunkVersion>,
) -> io::Result<Vec<MarkedReplica>> {
    if disk.is_missing {
        return Err(io::ErrorKind::NotFound.into());
    }

    let mut replicas = MarkedReplica::list(disk.path)?;
    replicas.retain(|replica| {
        wanted.contains(&(replica.name.chunk, replica.name.version))
            && !replica.intent().is_ok_and(|intent| intent == WriteIntent::Creating)
    });
    Ok(replicas)
}

fn describe(disks: &[LocalDisk], wanted: Vec<ChunkVersion>) -> MarkedReplicas {
    let wanted = BTreeSet::from_iter(wanted);
    let mut description = MarkedReplicas { replicas: Vec::new(), is_complete: true };

    for disk in disks {
        let replicas = list_marked(disk, &wanted);
        description.is_complete &= replicas.is_ok();

        for replica in replicas.iter().flatten() {
            match replica.checksums() {
                Ok(checksums) => description.replicas.push(ReplicaDescription {
                    chunk: (replica.name.chunk, replica.name.version),
                    is_served: disk.is_served,
                    checksums,
                }),
                Err(error) => description.is_complete &= files::means_absent(&error),
            }
        }
    }
    description
}

fn read_blocks(
    disks: &[LocalDisk],
    chunk: ChunkVersion,
    blocks: &[usize],
) -> io::Result<Vec<Vec<u8>>> {
    let wanted = BTreeSet::from([chunk]);
    let mut replicas = disks.iter().flat_map(|disk| list_marked(disk, &wanted)).flatten();

    let replica = replicas.find(|replica| files::may_exist(&replica.path()));
    replica.ok_or(io::ErrorKind::NotFound)?.read_blocks(blocks)
}
