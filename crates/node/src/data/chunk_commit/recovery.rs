//! Recovers the replicas on a disk that were being written at a crash, before mfschunkserver sees
//! them. The entry point is [`recover_disk`].
//!
//! Each replica of a chunk has all acknowledged writes, so any of them is right. They only have to
//! agree. A replica that is served already cannot change, so the others copy it. Among those that
//! recover at the same time, the one with the highest [rank](Checksums::rank) is copied, and waits
//! for that.
//!
//! A recovery ends only after a round in which it has seen no difference and changed nothing, and it
//! answers requests all the time. Of two recoveries, the later round therefore sees the other's result.

use std::collections::BTreeMap;
use std::net::{SocketAddrV4, TcpStream};
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use group_commit::chunks::format::{MOVED_COPY_PREFIX, WriteIntent};
use moosefs::protocol::{ChunkserverInfo, MasterClient};

use super::peer::{
    CONNECT_TIMEOUT, ChunkVersion, MarkedReplicas, PeerConnection, ReplicaDescription,
};
use super::replica_file::{Checksums, MarkedReplica};
use crate::host::parallel::map_in_parallel;
use crate::host::{files, wait};
use crate::log_message;

const MASTER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a chunkserver may fail to answer or to copy, before the disk is served without it.
const PATIENCE: Duration = Duration::from_secs(120);
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// A repaired replica on this disk.
struct LocalReplica {
    file: MarkedReplica,
    checksums: Checksums,
}

impl LocalReplica {
    fn chunk(&self) -> ChunkVersion {
        (self.file.name.chunk, self.file.name.version)
    }
}

/// What the chunkservers have said in one round.
struct ReplicaSurvey {
    /// The replicas of each chunk, with their chunkservers. Those on this disk are among them.
    replicas: BTreeMap<ChunkVersion, Vec<(SocketAddrV4, ReplicaDescription)>>,
    /// The errors of the chunkservers that are running, and should have answered.
    failures: Vec<String>,
    /// Whether every chunkserver that the master knows has described all its disks.
    is_complete: bool,
}

/// What a replica has to do in a round.
enum NextStep<'a> {
    Nothing,
    /// Wait until the others have copied it.
    Wait,
    Copy(SocketAddrV4, &'a Checksums),
}

/// Repairs the replicas that have a write intent, and makes them equal to those of the other
/// chunkservers. It can be repeated after any interruption.
pub fn recover_disk(disk: &Path, master: SocketAddrV4) -> Result<(), String> {
    let mut replicas = repair_replicas(disk).map_err(|error| error.to_string())?;
    if replicas.is_empty() {
        return Ok(());
    }

    let (checked, mut copied) = (replicas.len(), 0);
    let started_at = wait::uptime();
    let (survey, obstacles) = loop {
        let waited = wait::uptime().saturating_sub(started_at);
        let survey = survey_chunkservers(master, &replicas)?;
        let mut obstacles = survey.failures.clone();

        for replica in &mut replicas {
            let path = replica.file.path().display().to_string();
            match choose_step(replica, &survey, waited < PATIENCE / 2) {
                NextStep::Nothing => {}
                NextStep::Wait => obstacles.push(format!("{path} differs from another replica")),
                NextStep::Copy(server, checksums) => {
                    let result = copy_differences(replica, server, checksums);
                    copied += usize::from(result.is_ok());
                    let outcome = result.map_or_else(|error| error.to_string(), |()| "done".into());
                    obstacles.push(format!("copying {path} from {server}: {outcome}"));
                }
            }
        }

        if obstacles.is_empty() || waited >= PATIENCE {
            break (survey, obstacles);
        }
        thread::sleep(ROUND_INTERVAL);
    };

    // A chunkserver that comes back later must find these replicas, and compare its own with them.
    if survey.is_complete {
        let settled = replicas.iter().filter(|replica| others(replica, &survey).next().is_none());
        settled.for_each(|replica| _ = replica.file.remove_intent());
    }

    let disk = disk.display();
    log_message(&format!("{disk}: replicas recovered: {checked}, of which copied: {copied}"));
    if let Some(obstacle) = obstacles.first() {
        log_message(&format!("{disk}: `mfsctl file check --compare` may find more: {obstacle}"));
    }
    Ok(())
}

/// Deletes the files that were never complete, repairs the others, and returns those.
fn repair_replicas(disk: &Path) -> io::Result<Vec<LocalReplica>> {
    for entry in fs::read_dir(disk)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(MOVED_COPY_PREFIX.as_bytes()) {
            let _ = fs::remove_file(entry.path());
        }
    }

    let results = map_in_parallel(&MarkedReplica::list(disk)?, repair_replica);
    results.into_iter().filter_map(Result::transpose).collect()
}

/// Returns `None` if the replica is gone, or so damaged that mfschunkserver will report it.
fn repair_replica(file: &MarkedReplica) -> io::Result<Option<LocalReplica>> {
    let repaired = match file.intent()? {
        // The missing end of a duplicate would read as zeros, so the disk is not served with it.
        WriteIntent::Creating => return file.delete().map(|()| None),
        WriteIntent::Writing { .. } => file.repair(),
        WriteIntent::Unsettled => Ok(()),
    };

    match repaired.and_then(|()| file.checksums()) {
        Ok(checksums) => return Ok(Some(LocalReplica { file: file.clone(), checksums })),
        Err(error) if files::means_absent(&error) => _ = file.remove_intent(),
        Err(error) => log_message(&format!("cannot repair {}: {error}", file.path().display())),
    }
    Ok(None)
}

fn list_chunkservers(master: SocketAddrV4) -> Result<Vec<ChunkserverInfo>, String> {
    let query = || -> Result<_, Box<dyn std::error::Error>> {
        let mut stream = TcpStream::connect_timeout(&master.into(), MASTER_TIMEOUT)?;
        stream.set_read_timeout(Some(MASTER_TIMEOUT))?;
        Ok(MasterClient::query_chunkservers(&mut stream)?)
    };
    wait::retry(MASTER_TIMEOUT, ROUND_INTERVAL, Result::is_ok, query)
        .map_err(|error| format!("the master {master} does not list the chunkservers: {error}"))
}

fn survey_chunkservers(
    master: SocketAddrV4,
    replicas: &[LocalReplica],
) -> Result<ReplicaSurvey, String> {
    let chunks: Vec<_> = replicas.iter().map(LocalReplica::chunk).collect();
    let answers = map_in_parallel(&list_chunkservers(master)?, |server| {
        let address = SocketAddrV4::new(server.address, server.port);
        (address, describe(address, server.connected, &chunks))
    });

    let mut survey =
        ReplicaSurvey { replicas: BTreeMap::new(), failures: Vec::new(), is_complete: true };
    for (server, answer) in answers {
        survey.is_complete &= matches!(answer, Ok(Some(MarkedReplicas { is_complete: true, .. })));
        match answer {
            Ok(description) => {
                for replica in description.into_iter().flat_map(|known| known.replicas) {
                    survey.replicas.entry(replica.chunk).or_default().push((server, replica));
                }
            }
            Err(error) => survey.failures.push(format!("{server} does not answer: {error}")),
        }
    }
    Ok(survey)
}

/// Returns `None` for a chunkserver that is down, or runs without the library.
fn describe(
    server: SocketAddrV4,
    is_connected: bool,
    chunks: &[ChunkVersion],
) -> io::Result<Option<MarkedReplicas>> {
    match PeerConnection::open(server, CONNECT_TIMEOUT) {
        Err(_) if !is_connected => Ok(None),
        peer => peer?.map(|peer| peer.describe(chunks.to_vec())).transpose(),
    }
}

/// Returns the replicas of the same chunk that differ from `replica`.
fn others<'a>(
    replica: &LocalReplica,
    survey: &'a ReplicaSurvey,
) -> impl Iterator<Item = &'a (SocketAddrV4, ReplicaDescription)> {
    let all = survey.replicas.get(&replica.chunk()).into_iter().flatten();
    all.filter(|(_, other)| other.checksums != replica.checksums)
}

/// Decides which replica is kept. Unless it `may_wait`, this one yields to a recovery that is stuck.
fn choose_step<'a>(
    replica: &LocalReplica,
    survey: &'a ReplicaSurvey,
    may_wait: bool,
) -> NextStep<'a> {
    let mut all = survey.replicas.get(&replica.chunk()).into_iter().flatten();
    if all.any(|(_, other)| other.is_served && other.checksums == replica.checksums) {
        return NextStep::Nothing;
    }

    let best =
        others(replica, survey).max_by_key(|(_, other)| (other.is_served, other.checksums.rank()));
    match best {
        None => NextStep::Nothing,
        Some((_, other))
            if may_wait
                && !other.is_served
                && other.checksums.rank() < replica.checksums.rank() =>
        {
            NextStep::Wait
        }
        Some((server, other)) => NextStep::Copy(*server, &other.checksums),
    }
}

/// Makes a replica equal to that of `server`, which has the given checksums.
fn copy_differences(
    replica: &mut LocalReplica,
    server: SocketAddrV4,
    checksums: &Checksums,
) -> io::Result<()> {
    let blocks = replica.checksums.differing_blocks(checksums);
    let peer =
        PeerConnection::open(server, CONNECT_TIMEOUT)?.ok_or(io::ErrorKind::ConnectionAborted)?;
    let contents = peer.read_blocks(replica.chunk(), &blocks)?;

    let is_intact = |(block, content): (&usize, &Vec<u8>)| {
        crc32fast::hash(content) == checksums.of_block(*block)
    };
    if !blocks.iter().zip(&contents).all(is_intact) {
        return Err(io::Error::other("it has changed meanwhile, or is damaged"));
    }

    replica.file.replace_blocks(blocks.into_iter().zip(contents), checksums)?;
    replica.checksums = checksums.clone();
    Ok(())
}
