//! Finds, saves, recovers and sets aside the files of replicas on the chunkservers' disks. Start with
//! [`RemainingReplicas::find`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;
use std::time::Duration;

use moosefs::protocol::BLOCK_SIZE;
use moosefs::protocol::files::ChunkCopies;
use remote::{CommandRequest, Transport};

use crate::error::{Error, ErrorKind, Result};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::{Cluster, Node};
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::operation::Operation;

const SCRIPT: &str = include_str!("../../../playbooks/files/mfs-replicas.sh");
/// A search lists all chunks of a server, and so does its restart.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The name of an erasure-coded part has the part's number in the highest byte of the chunk's id.
const CHUNK_ID_MASK: u64 = u64::MAX >> 8;

/// A chunk file on a chunkserver.
#[derive(Debug, PartialEq, Eq)]
pub struct ReplicaFile {
    pub chunk: u64,
    pub node: String,
    /// The unit of its chunkserver.
    pub unit: String,
    /// Its chunkserver in the master's lists.
    pub endpoint: SocketAddrV4,
    pub path: String,
    pub version: u32,
    /// The number of data blocks. `None` for a part of an erasure-coded chunk.
    pub blocks: Option<u32>,
    /// The number of blocks that do not match their checksums. `None` if the chunk cannot be
    /// recovered from this file.
    pub wrong_checksums: Option<u32>,
}

impl ReplicaFile {
    /// Returns the node and the unit of its chunkserver.
    pub fn chunkserver(&self) -> (&str, &str) {
        (&self.node, &self.unit)
    }

    /// Returns a value that is greater for newer data. A truncation raises a chunk's version, so of
    /// two replicas with the same version, the longer one has received more writes.
    pub fn recency(&self) -> (u32, Option<u32>) {
        (self.version, self.blocks)
    }

    /// Describes the replica: `version 2 on node4, 320 KiB, 1 wrong checksum`.
    pub fn describe(&self) -> String {
        let place = format!("version {} on {}", self.version, self.node);
        let Some(blocks) = self.blocks else { return format!("{place}, an erasure-coded part") };

        let length = format::format_bytes(u64::from(blocks) * BLOCK_SIZE);
        let condition = match self.wrong_checksums {
            Some(0) => "intact".to_owned(),
            Some(count) => format_count(count, "wrong checksum"),
            None => "incomplete or unreadable".to_owned(),
        };
        format!("{place}, {length}, {condition}")
    }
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
        let mut chunks_by_server: BTreeMap<SocketAddrV4, BTreeSet<u64>> = BTreeMap::new();
        for chunk in chunks {
            for copy in &chunk.copies {
                let endpoint = SocketAddrV4::new(copy.address, copy.port);
                chunks_by_server.entry(endpoint).or_default().insert(chunk.chunk);
            }
        }

        let cluster = operation.cluster;
        let mut found = Self::default();
        for (endpoint, chunks) in chunks_by_server {
            let searched = chunkserver_at(cluster, endpoint).and_then(|server| {
                found.search_chunkserver(operation, server, endpoint, &chunks, dead)
            });
            found.failures.extend(searched.err());
        }
        found
    }

    fn search_chunkserver(
        &mut self,
        operation: &mut Operation,
        server: Chunkserver,
        endpoint: SocketAddrV4,
        chunks: &BTreeSet<u64>,
        dead: &[String],
    ) -> NodeResult<()> {
        let node = server.node;
        let disks = server
            .disks()
            .map(|disk| disk.path.as_str())
            .filter(|path| !dead.contains(&format!("{}:{path}", node.name)));
        let patterns: String = chunks.iter().map(|chunk| format!("{chunk:014X}_\n")).collect();
        let request = CommandRequest {
            stdin: patterns.into_bytes(),
            ..script_request(["find"].into_iter().chain(disks))
        };

        for path in run_on_node(operation, &node.name, request)?.lines() {
            let (id, version) = parse_id_and_version(path)
                .ok_or_else(|| format!("{}: its disks cannot be searched completely", node.name))?;
            let chunk = id & CHUNK_ID_MASK;
            let output = run_on_node(operation, &node.name, script_request(["check", path]))?;
            if output.trim() == "empty" {
                continue;
            }

            let is_full_copy = id == chunk;
            let number_in_line = |line: usize| {
                if is_full_copy { output.lines().nth(line)?.parse().ok() } else { None }
            };
            self.add(ReplicaFile {
                chunk,
                node: node.name.clone(),
                unit: server.unit(),
                endpoint,
                path: path.to_owned(),
                version,
                blocks: number_in_line(0),
                wrong_checksums: number_in_line(1),
            });
        }
        Ok(())
    }

    pub fn add(&mut self, file: ReplicaFile) {
        *self.damage_by_node.entry(file.node.clone()).or_default() +=
            u64::from(file.wrong_checksums.unwrap_or(0));
        self.by_chunk.entry(file.chunk).or_default().push(file);
    }

    pub fn of_chunk(&self, chunk: u64) -> &[ReplicaFile] {
        self.by_chunk.get(&chunk).map_or(&[], Vec::as_slice)
    }

    /// Orders replicas by their chunkserver, those of the least damaged node first. All chunks prefer
    /// the same chunkservers, so that few are restarted.
    pub fn rank<'a>(&self, file: &'a ReplicaFile) -> (u64, (&'a str, &'a str)) {
        (self.damage_by_node[&file.node], file.chunkserver())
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

/// Rewrites the checksums of the `recovered` replicas on `node`, and restarts its chunkserver `unit`,
/// because only then does it offer them again.
///
/// After a restart, the master takes all replicas of the right version on that chunkserver for
/// valid, and deletes the damaged ones elsewhere. So the `superseded` ones are removed, if they were saved.
pub fn recover_on_node(
    operation: &mut Operation,
    (node, unit): (&str, &str),
    recovered: &[&ReplicaFile],
    superseded: &[&ReplicaFile],
) -> Result<()> {
    let repairs = recovered.iter().map(|file| script_request(["recover", &file.path]));
    let paths: String = superseded.iter().map(|file| format!("{}\n", file.path)).collect();
    let restart = CommandRequest { stdin: paths.into_bytes(), ..script_request(["restart", unit]) };

    for request in repairs.chain([restart]) {
        run_on_node(operation, node, request).map_err(|reason| {
            Error::new(ErrorKind::Incomplete, reason).hint("run the same command again")
        })?;
    }
    Ok(())
}

/// Moves the replicas at `paths` to `mfsctl-saved` on their disks, while `server` is stopped. Returns
/// their new paths.
pub fn set_aside_on_node(
    operation: &mut Operation,
    server: Chunkserver,
    paths: &[&str],
) -> NodeResult<Vec<String>> {
    let lines: String = paths.iter().map(|path| format!("{path}\n")).collect();
    let request = CommandRequest {
        stdin: lines.into_bytes(),
        ..script_request(["set-aside", &server.unit()])
    };

    let output = run_on_node(operation, &server.node.name, request)?;
    Ok(output.lines().map(str::to_owned).collect())
}

/// Returns whether the data of the replica at `path` matches its checksums.
pub fn is_intact(operation: &mut Operation, node: &str, path: &str) -> NodeResult<bool> {
    let output = run_on_node(operation, node, script_request(["check", path]))?;
    Ok(output.lines().nth(1) == Some("0"))
}

/// Returns the chunkserver that the master lists as `endpoint`.
pub fn chunkserver_at(cluster: &Cluster, endpoint: SocketAddrV4) -> NodeResult<Chunkserver<'_>> {
    let mut servers = cluster.node_at(*endpoint.ip()).into_iter().flat_map(Node::chunkservers);
    servers
        .find(|server| server.port() == endpoint.port() || server.node.instances.is_empty())
        .ok_or_else(|| format!("the chunkserver {endpoint} is not in the inventory"))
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
    operation.fleet.with_connection(node, |transport| run_request(transport, node, request.clone()))
}

/// Runs a command like [`run_on_node`], on the connection to `node`.
pub fn run_request(
    transport: &mut dyn Transport,
    node: &str,
    request: CommandRequest,
) -> NodeResult<String> {
    let output =
        transport.run(&request.with_timeout(TIMEOUT)).map_err(|error| error.to_string())?;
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

/// Parses a path that ends with `chunk_ID_VERSION.mfs`.
pub fn parse_id_and_version(path: &str) -> Option<(u64, u32)> {
    let mut fields = path.strip_suffix(".mfs")?.rsplit('_');
    let version = u32::from_str_radix(fields.next()?, 16).ok()?;
    let id = u64::from_str_radix(fields.next()?, 16).ok()?;
    Some((id, version))
}
