//! Asks all chunkservers in parallel about their replicas of some chunks. The entry points are
//! [`query_digests`] and [`query_checksums`].

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

use moosefs::protocol::files::ChunkCopies;
use moosefs::protocol::{
    BlockChecksums, ChunkserverClient, ProtocolError, ReplicaAnswer, ReplicaDigest, ReplicaId,
};
use remote::{Transport, TunnelStream};

use super::super::replicas::chunkserver_at;
use crate::engine::fleet::strip_node_prefix;
use crate::engine::interrupt::InterruptFlag;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::workflow::operation::Operation;

/// The number of connections to a chunkserver, and so of the requests that it works on at once.
const CONNECTIONS: usize = 16;
/// The timeout of each read. A busy chunkserver sends a keep-alive every two seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of replicas between two checks for an interrupt.
const REPLICAS_PER_STEP: usize = 256;

/// The answer of each chunkserver about one chunk, or the reason why there is none.
pub type Answers<T> = BTreeMap<SocketAddrV4, Result<T, String>>;

/// One of the queries of [`ChunkserverClient`].
type Query<T> = fn(
    &mut [Box<dyn TunnelStream + '_>],
    &[ReplicaId],
) -> Result<Vec<ReplicaAnswer<T>>, ProtocolError>;

/// Returns the digests of the readable replicas of each of `chunks`.
pub fn query_digests(
    operation: &mut Operation,
    chunks: &BTreeMap<u64, &ChunkCopies>,
) -> BTreeMap<u64, Answers<ReplicaDigest>> {
    query_replicas(operation, chunks, |pool, ids| ChunkserverClient::query_digests(pool, ids))
}

/// Returns the checksums of the readable replicas of each of `chunks`.
pub fn query_checksums(
    operation: &mut Operation,
    chunks: &BTreeMap<u64, &ChunkCopies>,
) -> BTreeMap<u64, Answers<BlockChecksums>> {
    query_replicas(operation, chunks, |pool, ids| ChunkserverClient::query_checksums(pool, ids))
}

fn query_replicas<T: Send>(
    operation: &mut Operation,
    chunks: &BTreeMap<u64, &ChunkCopies>,
    query: Query<T>,
) -> BTreeMap<u64, Answers<T>> {
    let mut replicas: BTreeMap<SocketAddrV4, Vec<ReplicaId>> = BTreeMap::new();
    for chunk in chunks.values() {
        for endpoint in chunk.readable_replicas() {
            let replica = ReplicaId { chunk: chunk.chunk, version: chunk.version };
            replicas.entry(endpoint).or_default().push(replica);
        }
    }

    let mut by_chunk: BTreeMap<u64, Answers<T>> = BTreeMap::new();
    for (endpoint, result) in query_chunkservers(operation, &replicas, query) {
        let ids = &replicas[&endpoint];
        let answers = result.unwrap_or_else(|why| ids.iter().map(|_| Err(why.clone())).collect());
        for (id, answer) in ids.iter().zip(answers) {
            by_chunk.entry(id.chunk).or_default().insert(endpoint, answer);
        }
    }
    by_chunk
}

/// The answers of one chunkserver in the order of the requests, or the reason why it gave none.
type ServerAnswers<T> = Result<Vec<Result<T, String>>, String>;

/// Asks each chunkserver about its `replicas`, through the connection to its node.
fn query_chunkservers<T: Send>(
    operation: &mut Operation,
    replicas: &BTreeMap<SocketAddrV4, Vec<ReplicaId>>,
    query: Query<T>,
) -> Vec<(SocketAddrV4, ServerAnswers<T>)> {
    let Operation { cluster, fleet, interrupt, .. } = operation;
    let mut results = Vec::new();
    let mut by_node: BTreeMap<String, Vec<(SocketAddrV4, Chunkserver)>> = BTreeMap::new();
    for &endpoint in replicas.keys() {
        match chunkserver_at(cluster, endpoint) {
            Ok(server) => {
                by_node.entry(server.node.name.clone()).or_default().push((endpoint, server))
            }
            Err(reason) => results.push((endpoint, Err(reason))),
        }
    }

    let nodes = by_node.keys().cloned().collect();
    let node_results = fleet.query_hosts(&nodes, |node, transport| {
        let ask = |&(endpoint, server): &(SocketAddrV4, Chunkserver)| {
            let ids = &replicas[&endpoint];
            let answers = query_chunkserver(transport, server, endpoint, ids, query, interrupt);
            (endpoint, answers.map_err(|reason| format!("{}: {reason}", server.name())))
        };
        Ok(Vec::from_iter(by_node[&node.name].iter().map(ask)))
    });

    for (node, result) in node_results {
        let failed = |reason: String| {
            by_node[&node].iter().map(|(endpoint, _)| (*endpoint, Err(reason.clone()))).collect()
        };
        results.extend(result.unwrap_or_else(failed));
    }
    results
}

fn query_chunkserver<T>(
    transport: &mut dyn Transport,
    server: Chunkserver,
    endpoint: SocketAddrV4,
    replicas: &[ReplicaId],
    query: Query<T>,
    interrupt: &InterruptFlag,
) -> ServerAnswers<T> {
    let count = CONNECTIONS.min(replicas.len());
    let mut pool = transport
        .open_tcp_pool(&server.local_host(), endpoint.port(), READ_TIMEOUT, count)
        .map_err(|error| strip_node_prefix(server.node, &error.to_string()))?;

    let mut answers = Vec::with_capacity(replicas.len());
    for step in replicas.chunks(REPLICAS_PER_STEP) {
        if interrupt.is_requested() {
            return Err("stopped by the operator".to_owned());
        }
        for answer in query(&mut pool, step).map_err(|error| error.to_string())? {
            answers.push(answer.map_err(|status| format!("{}: {status}", server.name())));
        }
    }
    Ok(answers)
}
