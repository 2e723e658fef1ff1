//! The damaged and outdated replicas of unreadable chunks on the chunkservers' disks. The entry
//! point is [`RemainingReplicas::find`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use moosefs::protocol::files::ChunkCopies;
use remote::CommandRequest;

use crate::error::{Error, ErrorKind, Result};
use crate::inventory::layout::moosefs::CHUNKSERVER_UNIT;
use crate::inventory::model::Node;
use crate::report::{self, format};
use crate::workflow::operation::Operation;

const SCRIPT: &str = include_str!("../../../playbooks/files/mfs-replicas.sh");
/// A search lists all chunks of a server, and so does its restart.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The name of an erasure-coded part has the part's number in the highest byte of the chunk's id.
const CHUNK_ID_MASK: u64 = u64::MAX >> 8;

/// A chunk file on a chunkserver.
pub struct ReplicaFile {
    pub chunk: u64,
    pub node: String,
    path: String,
    /// The number of blocks that do not match their checksums. `None` if the chunk cannot be
    /// recovered from this file.
    pub wrong_checksums: Option<u32>,
}

/// What is left of some unreadable chunks.
#[derive(Default)]
pub struct RemainingReplicas {
    by_chunk: BTreeMap<u64, Vec<ReplicaFile>>,
    /// The total of wrong checksums on each node.
    damage_by_node: BTreeMap<String, u64>,
    /// Why the replicas on some chunkservers are unknown.
    pub failures: Vec<String>,
}

impl RemainingReplicas {
    /// Searches the chunkservers on which the master knows a replica of one of `chunks`. Changes
    /// nothing.
    pub fn find<'a>(
        operation: &mut Operation,
        chunks: impl Iterator<Item = &'a ChunkCopies>,
        dead: &[String],
    ) -> Self {
        let mut chunks_by_server: BTreeMap<Ipv4Addr, BTreeSet<u64>> = BTreeMap::new();
        for (address, chunk) in
            chunks.flat_map(|chunk| chunk.copies.iter().map(|copy| (copy.address, chunk.chunk)))
        {
            chunks_by_server.entry(address).or_default().insert(chunk);
        }

        let mut found = Self::default();
        for (address, chunks) in chunks_by_server {
            let searched = match operation.cluster.nodes.iter().find(|node| node.address == address)
            {
                Some(node) => found.search_node(operation, node, &chunks, dead),
                None => Err(format!("the chunkserver {address} is not in the inventory")),
            };
            found.failures.extend(searched.err());
        }
        found
    }

    fn search_node(
        &mut self,
        operation: &mut Operation,
        node: &Node,
        chunks: &BTreeSet<u64>,
        dead: &[String],
    ) -> NodeResult<()> {
        let disks = node
            .disks
            .iter()
            .map(|disk| disk.path.as_str())
            .filter(|path| !dead.contains(&format!("{}:{path}", node.name)));
        let patterns: String = chunks.iter().map(|chunk| format!("{chunk:014X}_\n")).collect();
        let request = CommandRequest {
            stdin: patterns.into_bytes(),
            ..script_request(["find"].into_iter().chain(disks))
        };

        for path in run_on_node(operation, &node.name, request)?.lines() {
            let id = parse_chunk_id(path)
                .ok_or_else(|| format!("{}: its disks cannot be searched completely", node.name))?;
            let chunk = id & CHUNK_ID_MASK;
            let count = run_on_node(operation, &node.name, script_request(["check", path]))?;
            if count.trim() == "empty" {
                continue;
            }
            let wrong_checksums: Option<u32> = count.trim().parse().ok().filter(|_| id == chunk);

            *self.damage_by_node.entry(node.name.clone()).or_default() +=
                u64::from(wrong_checksums.unwrap_or(0));
            self.by_chunk.entry(chunk).or_default().push(ReplicaFile {
                chunk,
                node: node.name.clone(),
                path: path.to_owned(),
                wrong_checksums,
            });
        }
        Ok(())
    }

    pub fn has_replica_of(&self, chunk: u64) -> bool {
        self.by_chunk.contains_key(&chunk)
    }

    /// Returns the one replica from which `chunk` is to be recovered. Two recovered replicas could
    /// differ.
    pub fn recovery_source(&self, chunk: u64) -> Option<&ReplicaFile> {
        self.by_chunk
            .get(&chunk)?
            .iter()
            .filter(|file| file.wrong_checksums.is_some())
            .min_by_key(|file| self.rank(file))
    }

    /// Orders replicas by their node, the least damaged first. After a restart, the master takes
    /// all replicas on that node for valid, and deletes the damaged ones elsewhere. So each chunk
    /// must be recovered on the first of its nodes that is restarted.
    pub fn rank<'a>(&self, file: &'a ReplicaFile) -> (u64, &'a str) {
        (self.damage_by_node[&file.node], &file.node)
    }

    /// Saves a copy of each replica on its disk, and prints where. Returns the failures.
    pub fn save_all(&self, operation: &mut Operation) -> Vec<String> {
        let mut failures = Vec::new();
        for file in self.by_chunk.values().flatten() {
            match run_on_node(operation, &file.node, script_request(["save", &file.path])) {
                Ok(copy) => report::print_message(&format!(
                    "saved {}:{}",
                    file.node,
                    format::sanitize_line(copy.trim())
                )),
                Err(reason) => failures.push(reason),
            }
        }
        failures
    }
}

/// Rewrites the checksums of these replicas on `node`, and restarts its chunkserver, because only
/// then does it offer them again.
pub fn recover_on_node(
    operation: &mut Operation,
    node: &str,
    files: &[&ReplicaFile],
) -> Result<()> {
    let repairs = files.iter().map(|file| script_request(["recover", &file.path]));
    for request in repairs.chain([CommandRequest::new(["systemctl", "restart", CHUNKSERVER_UNIT])])
    {
        run_on_node(operation, node, request).map_err(|reason| {
            Error::new(ErrorKind::Incomplete, reason).hint("run the same command again")
        })?;
    }
    Ok(())
}

type NodeResult<T> = std::result::Result<T, String>;

pub fn script_request<'a>(arguments: impl IntoIterator<Item = &'a str>) -> CommandRequest {
    CommandRequest::new(["sh", "-c", SCRIPT, "mfsctl"].into_iter().chain(arguments))
}

/// Returns the output of a command, or its last error message with the node's name.
pub fn run_on_node(
    operation: &mut Operation,
    node: &str,
    request: CommandRequest,
) -> NodeResult<String> {
    if operation.interrupt.is_requested() {
        return Err("stopped by the operator".to_owned());
    }
    let request = request.with_timeout(TIMEOUT);
    let output = operation.fleet.with_connection(node, |transport| {
        transport.run(&request).map_err(|error| error.to_string())
    })?;

    if !output.success() {
        return Err(format!(
            "{node}: {}",
            format::sanitize_line(
                output.stderr_text().lines().last().unwrap_or("a command has failed")
            )
        ));
    }
    Ok(output.stdout_text())
}

/// Parses the id in a path that ends with `chunk_ID_VERSION.mfs`.
fn parse_chunk_id(path: &str) -> Option<u64> {
    u64::from_str_radix(path.rsplit('_').nth(1)?, 16).ok()
}
