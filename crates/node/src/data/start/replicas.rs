//! Asks the chunkservers before a start which replicas they have. The main type is
//! [`ChunkserverQueries`].

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddrV4;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use failover_core::WitnessVerb;

use crate::data::chunk_commit::peer;
use crate::data::metadata::chunk_operations::{Replica, ReplicaFinder, ReplicaSearch};
use crate::host::machine::unix_time;
use crate::host::{files, subprocess};
use crate::log_message;
use crate::quorum::witness_client::{self, WitnessRequest};
use crate::settings::HaSettings;

/// A chunkserver that accepts no connection within this time counts as down.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout is short because mfsmaster, and with it its clients, waits for the answers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long after the beginning of the start check chunkservers may still be booting. The HA agent
/// takes a check for hung if it is idle after five minutes.
const BOOT_WAIT: Duration = Duration::from_secs(240);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// After this uptime, the other machines have had their time to boot.
const MAX_BOOT_UPTIME_SECONDS: u64 = 900;
/// The masters' clocks may differ by this much. No standby is ready so soon after its boot.
const CLOCK_TOLERANCE_SECONDS: u64 = 3;
/// The most chunks that one request to a witness may name.
const MAX_CHUNKS_PER_WITNESS_QUERY: usize = 16;

type Answer = io::Result<Option<Vec<Replica>>>;

/// The queries of one start check.
pub struct ChunkserverQueries<'a> {
    settings: &'a HaSettings,
    boot_deadline: Instant,
}

impl<'a> ChunkserverQueries<'a> {
    /// Creates the queries of a start check that begins now.
    pub fn new(settings: &'a HaSettings) -> Self {
        Self { settings, boot_deadline: Instant::now() + BOOT_WAIT }
    }
}

impl ReplicaFinder for ChunkserverQueries<'_> {
    fn has_booted_since(&self, time: u64) -> bool {
        let uptime = files::read_first_line(&self.settings.proc.join("uptime"))
            .and_then(|line| line.split('.').next()?.parse::<u64>().ok());
        let now = unix_time().cast_unsigned();
        uptime.is_some_and(|uptime| {
            uptime <= MAX_BOOT_UPTIME_SECONDS && time + uptime <= now + CLOCK_TOLERANCE_SECONDS
        })
    }

    fn find_replicas(
        &self,
        servers: &BTreeSet<SocketAddrV4>,
        wanted: &[Replica],
        waits_for_boot: bool,
    ) -> ReplicaSearch {
        let (sender, answers) = channel();
        for server in servers.iter().copied() {
            let (sender, wanted) = (sender.clone(), wanted.to_vec());
            subprocess::spawn_detached(move || ask(server, &wanted, waits_for_boot, &sender));
        }
        drop(sender);

        let answer_deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut search = ReplicaSearch::default();
        let mut silent = BTreeMap::from_iter(servers.iter().map(|server| (*server, None)));
        while !silent.is_empty() && !wanted.iter().all(|replica| search.found.contains(replica)) {
            // Waiting is useless if some chunkserver can never answer.
            let is_waiting = waits_for_boot && search.without_library.is_empty();
            let deadline =
                if is_waiting { self.boot_deadline.max(answer_deadline) } else { answer_deadline };
            let remaining = deadline.saturating_duration_since(Instant::now());
            let Ok((server, answer)) = answers.recv_timeout(remaining) else { break };

            match answer {
                Ok(Some(found)) => search.found.extend(found),
                Ok(None) => search.without_library.push(server),
                Err(error) => {
                    if is_waiting && silent.get(&server) == Some(&None) {
                        log_message(&format!(
                            "metadata: waiting up to {} s for chunkserver {server}, which may have \
                             chunks that were being written: {error}",
                            remaining.as_secs()
                        ));
                    }
                    silent.insert(server, Some(error.to_string()));
                    continue;
                }
            }
            silent.remove(&server);
        }

        search.failure = silent.pop_first().map(|(server, error)| {
            format!("chunkserver {server}: {}", error.as_deref().unwrap_or("no answer"))
        });
        search
    }

    fn find_absent_through_witnesses(
        &self,
        servers: &[SocketAddrV4],
        chunks: &[u64],
    ) -> Result<Vec<u64>, String> {
        let HaSettings { resource, node, witness_secret: secret, witness_port, .. } = self.settings;
        let earlier = self.settings.earlier_witnesses.iter().flatten();
        let witnesses = Vec::from_iter(self.settings.witnesses.iter().chain(earlier));
        let machines = BTreeSet::from_iter(servers.iter().map(|server| *server.ip()));
        if let Some(other) = machines.iter().find(|ip| !witnesses.contains(&&ip.to_string())) {
            return Err(format!("chunkserver {other} is not a witness"));
        }

        let chunks = chunks.rchunks(MAX_CHUNKS_PER_WITNESS_QUERY).next().unwrap_or_default();
        let verb = WitnessVerb::Get;
        let request = &WitnessRequest { resource, node, secret, verb, token: 0, context: None };
        let answers = thread::scope(|scope| {
            let query = |ip| {
                let address = (ip, *witness_port).into();
                let ask = move || {
                    witness_client::query_new_chunks(address, ANSWER_TIMEOUT, request, chunks)
                };
                (ip, scope.spawn(ask))
            };
            let queries = Vec::from_iter(machines.into_iter().map(query));
            Vec::from_iter(queries.into_iter().map(|(ip, query)| (ip, query.join().ok().flatten())))
        });

        let mut existing = Vec::new();
        for (ip, answer) in answers {
            existing.extend(answer.ok_or_else(|| {
                format!("chunkserver {ip} does not report its new chunks: see its journal")
            })?);
        }
        Ok(chunks.iter().filter(|chunk| !existing.contains(chunk)).copied().collect())
    }
}

/// Asks `server`, and sends its answer. With `retries`, it asks again after each error, for as long
/// as the answers are received.
fn ask(
    server: SocketAddrV4,
    wanted: &[Replica],
    retries: bool,
    answers: &Sender<(SocketAddrV4, Answer)>,
) {
    loop {
        let answer = peer::find_replicas(server, wanted, CONNECT_TIMEOUT);
        let is_final = answer.is_ok() || !retries;
        if answers.send((server, answer)).is_err() || is_final {
            return;
        }
        thread::sleep(RETRY_INTERVAL);
    }
}
