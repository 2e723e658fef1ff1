//! Finds the files of differing replicas on the chunkservers' disks, and describes them. The main
//! type is [`DifferenceReport`].

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use moosefs::protocol::files::CHUNK_SIZE;
use remote::CommandRequest;
use serde_json::{Value, json};

use super::compare::{ChunkProblem, ComparedFile, Comparison, Contents};
use super::replicas::{chunkserver_at, parse_id_and_version, run_request, script_request};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::Cluster;
use crate::report::{self, format};
use crate::workflow::operation::Operation;

/// The file of a replica.
pub struct StoredReplica {
    pub path: String,
    /// The time of its last change, in seconds since 1970.
    pub modified: u64,
}

/// A comparison, with the files of the replicas that differ.
pub struct DifferenceReport<'a> {
    cluster: &'a Cluster,
    pub comparison: Comparison,
    /// The files by chunk and chunkserver.
    stored: BTreeMap<(u64, SocketAddrV4), StoredReplica>,
}

impl<'a> DifferenceReport<'a> {
    /// Searches all chunkservers that have a differing replica, in parallel. Changes nothing.
    pub fn new(operation: &mut Operation<'a>, comparison: Comparison) -> Self {
        let cluster = operation.cluster;
        let mut chunks_by_server: BTreeMap<SocketAddrV4, Vec<u64>> = BTreeMap::new();
        for (chunk, difference) in comparison.differences() {
            for endpoint in difference.replicas.keys() {
                chunks_by_server.entry(*endpoint).or_default().push(chunk);
            }
        }

        let mut searches: BTreeMap<String, Vec<(SocketAddrV4, CommandRequest)>> = BTreeMap::new();
        for (endpoint, chunks) in chunks_by_server {
            let Ok(server) = chunkserver_at(cluster, endpoint) else { continue };
            let search = (endpoint, search_request(server, &chunks));
            searches.entry(server.node.name.clone()).or_default().push(search);
        }

        let nodes = searches.keys().cloned().collect();
        let results = operation.fleet.query_hosts(&nodes, |node, transport| {
            let mut found = Vec::new();
            for (endpoint, request) in &searches[&node.name] {
                let output = run_request(transport, &node.name, request.clone())?;
                let files = output.lines().filter_map(parse_stored_replica);
                found.extend(files.map(|(chunk, file)| ((chunk, *endpoint), file)));
            }
            Ok(found)
        });

        let mut stored = BTreeMap::new();
        for result in results.into_values() {
            match result {
                Ok(found) => stored.extend(found),
                Err(reason) => report::print_message(&format!("warning: {reason}")),
            }
        }
        Self { cluster, comparison, stored }
    }

    pub fn stored_replica(&self, chunk: u64, endpoint: SocketAddrV4) -> Option<&StoredReplica> {
        self.stored.get(&(chunk, endpoint))
    }

    /// Returns the name of a chunkserver, or its address if it is not in the inventory.
    pub fn server_name(&self, endpoint: SocketAddrV4) -> String {
        chunkserver_at(self.cluster, endpoint).map_or(endpoint.to_string(), Chunkserver::name)
    }

    /// Returns a line for each chunk of `file` that has a problem, followed by one for each of its
    /// replicas if they differ. `label` gives the beginning of that line.
    pub fn describe_chunks(
        &self,
        file: &ComparedFile,
        label: impl Fn(u64, SocketAddrV4) -> &'static str,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        for (&index, &chunk) in &file.chunks {
            let start = format::format_number(u64::from(index) * CHUNK_SIZE);
            let heading = format!("  chunk {index} (id {chunk:016X}, starting at byte {start})");

            match &self.comparison.problems[&chunk] {
                ChunkProblem::NotCompared(reason) => lines
                    .push(format!("{heading}: not compared: {}", format::sanitize_line(reason))),
                ChunkProblem::Different(difference) => {
                    lines.push(format!("{heading}: the replicas differ"));
                    for (&endpoint, contents) in &difference.replicas {
                        let replica = self.describe_replica(chunk, endpoint, contents);
                        lines.push(format!("    {}{replica}", label(chunk, endpoint)));
                    }
                }
            }
        }
        lines
    }

    /// Describes a replica: `node4, modified 2027-01-09 12:00:00 UTC, 192 KiB, variant 2`.
    fn describe_replica(
        &self,
        chunk: u64,
        endpoint: SocketAddrV4,
        contents: &Result<Contents, String>,
    ) -> String {
        let time = match self.stored_replica(chunk, endpoint) {
            Some(file) => format!("modified {}", format::format_local_time(file.modified)),
            None => "time unknown".to_owned(),
        };
        let contents = match contents {
            Ok(Contents { variant, length }) => {
                format!("{}, variant {variant}", format::format_bytes(*length))
            }
            Err(_) => "not compared".to_owned(),
        };
        format!("{}, {time}, {contents}", self.server_name(endpoint))
    }

    /// Returns the JSON fields with the chunks of `file` that differ or were not compared.
    pub fn chunks_to_json(&self, file: &ComparedFile) -> Value {
        let mut different = Vec::new();
        let mut not_compared = Vec::new();
        for (&index, &chunk) in &file.chunks {
            match &self.comparison.problems[&chunk] {
                ChunkProblem::NotCompared(reason) => {
                    not_compared.push(json!({ "index": index, "chunk": chunk, "reason": reason }))
                }
                ChunkProblem::Different(difference) => {
                    let replicas = difference.replicas.iter();
                    let replicas =
                        replicas.map(|(at, what)| self.replica_to_json(chunk, *at, what));
                    different.push(json!({
                        "index": index,
                        "chunk": chunk,
                        "version": difference.version,
                        "replicas": Vec::from_iter(replicas),
                    }));
                }
            }
        }
        json!({
            "missing_chunks": file.missing_chunks,
            "different": different,
            "not_compared": not_compared,
        })
    }

    fn replica_to_json(
        &self,
        chunk: u64,
        endpoint: SocketAddrV4,
        contents: &Result<Contents, String>,
    ) -> Value {
        let file = self.stored_replica(chunk, endpoint);
        let known = contents.as_ref().ok();
        json!({
            "node": self.server_name(endpoint),
            "modified": file.map(|file| file.modified),
            "file": file.map(|file| &file.path),
            "variant": known.map(|contents| contents.variant),
            "length": known.map(|contents| contents.length),
            "error": contents.as_ref().err(),
        })
    }
}

/// Builds the command that lists the full replicas of `chunks` on the disks of `server`.
fn search_request(server: Chunkserver, chunks: &[u64]) -> CommandRequest {
    let ids: String = chunks.iter().map(|chunk| format!("{chunk:016X}\n")).collect();
    let disks = server.disks().map(|disk| disk.path.as_str());
    CommandRequest { stdin: ids.into_bytes(), ..script_request(["list"].into_iter().chain(disks)) }
}

/// Parses a line with a time and a path, and returns the chunk's id with them.
fn parse_stored_replica(line: &str) -> Option<(u64, StoredReplica)> {
    let (time, path) = line.split_once(' ')?;
    let (chunk, _) = parse_id_and_version(path)?;
    Some((chunk, StoredReplica { path: path.to_owned(), modified: time.parse().ok()? }))
}
