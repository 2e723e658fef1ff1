//! `mfsctl goal set --wait`: waits until the master has replicated the chunks. The entry point is
//! [`wait_for_copies`].

use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::StorageClass;
use moosefs::protocol::files::{CopyHistogram, DirectoryEntry, FileSystemSession, Inode};

use super::{min_copies, shortfall_error};
use crate::error::{Error, ErrorKind, Result};
use crate::health::replicas::{Shortfall, ShortfallCause, find_shortfall};
use crate::health::replication::describe_last_chunk_loop;
use crate::plural::{format_all, format_count};
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Minimum time between two counts of the copies.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a count is this many times as long as the count took, so that the master has
/// most of its time for clients.
const PAUSE_FACTOR: u32 = 10;
/// The time without a new replica after which the reason is shown.
const STALL_NOTICE_DELAY: Duration = Duration::from_secs(30);
/// How long errors and additional missing chunks are tolerated.
///
/// Replication may take days, during which a failover may happen. The new master loads its
/// metadata, and until the chunkservers have registered their chunks, more chunks are missing than
/// before.
const FAILOVER_GRACE_PERIOD: Duration = Duration::from_secs(900);

/// Shows a progress bar until every chunk below `paths` has the copies of `class`. The wait
/// survives a failover. It ends with an error if chunks are lost, or if the cluster no longer has
/// the chunkservers for them.
pub fn wait_for_copies(
    operation: &mut Operation,
    paths: &[Vec<u8>],
    class: &StorageClass,
) -> Result<()> {
    let copies = min_copies(class);
    let entries =
        files::with_operation_session(operation, |files| files::lookup_paths(files, paths))?;

    // The number of chunks with too few copies at the last plausible count, and since when the
    // counts have not been plausible.
    let mut last_pending: Option<u32> = None;
    let mut disturbed_since: Option<Instant> = None;

    // The smallest number of missing chunks in any count. These chunks are lost, whichever master
    // responds.
    let mut lost = u32::MAX;
    let mut last_progress_at = Instant::now();
    let required = usize::from(copies);
    loop {
        let started_at = Instant::now();
        let mut pause = MIN_POLL_INTERVAL;
        let counted = count_copies_in_trees(operation, &entries);
        let is_plausible = match &counted {
            Ok(counts) => {
                counts.missing() <= lost
                    || counts.chunks_with_fewer_copies(required) > counts.missing()
            }
            Err(error) => error.kind == ErrorKind::Interrupted,
        };

        disturbed_since =
            if is_plausible { None } else { Some(disturbed_since.unwrap_or_else(Instant::now)) };
        // In a large tree a count takes longer than a failover, so it is judged by the time at
        // which it began.
        if last_pending.is_some()
            && disturbed_since.is_some_and(|since| {
                started_at.saturating_duration_since(since) < FAILOVER_GRACE_PERIOD
            })
        {
            let reason = counted
                .err()
                .map_or_else(|| "chunks are missing".to_owned(), |error| error.message());
            operation.monitor.show_waiting("the master and its chunkservers are back", &reason);
        } else {
            let counts = counted?;
            let total = counts.total_chunks();
            let pending = counts.chunks_with_fewer_copies(required);
            let missing = counts.missing();
            if pending == missing {
                return report_replication_result(total, missing, copies);
            }

            if last_pending.is_some_and(|last| pending < last) {
                last_progress_at = Instant::now();
            }
            if last_progress_at.elapsed() < STALL_NOTICE_DELAY {
                show_replication_progress(operation, total - pending, total, copies);
            } else {
                show_obstacle(operation, class, pending)?;
            }
            last_pending = Some(pending);
            lost = lost.min(missing);
            pause = MIN_POLL_INTERVAL.max(started_at.elapsed() * PAUSE_FACTOR);
        }

        let next = Instant::now() + pause;
        while Instant::now() < next {
            if operation.interrupt.is_requested() {
                let last_pending =
                    format::format_number(u64::from(last_pending.unwrap_or_default()));
                return Err(interrupted_wait_error(&format!(
                    "{} fewer than {}",
                    format_count(last_pending, "chunk has"),
                    format_count(copies, "replica")
                )));
            }
            operation.keep_alive()?;
            thread::sleep(Duration::from_millis(200));
        }
    }
}

fn show_replication_progress(operation: &Operation, replicated: u32, total: u32, copies: u8) {
    let note = format!(
        "{} of {}",
        format::format_number(u64::from(replicated)),
        format_count(format::format_number(u64::from(total)), "chunk")
    );
    files::show_file_progress(
        &operation.monitor,
        &format!("waiting for {}", format_count(copies, "replica")),
        f64::from(replicated) / f64::from(total),
        note,
    );
}

/// Shows why the `pending` chunks get no replicas. Fails if waiting cannot help.
fn show_obstacle(operation: &mut Operation, class: &StorageClass, pending: u32) -> Result<()> {
    let report = files::with_operation_session(operation, |files| Ok(files.query_master_report()?));
    let cluster = operation.cluster;
    let reason = match report {
        Err(error) => error.message(),
        Ok(report) => {
            match find_shortfall(class, &report.chunkservers).filter(Shortfall::lacks_replicas) {
                None => describe_last_chunk_loop(&report),
                Some(shortfall) if matches!(shortfall.cause, ShortfallCause::Unavailable(_)) => {
                    shortfall.explain(&|server| cluster.name_at(server.address))
                }
                Some(shortfall) => {
                    return Err(shortfall_error(cluster, &shortfall, ErrorKind::Incomplete));
                }
            }
        }
    };

    let chunks = format_count(format::format_number(u64::from(pending)), "more chunk has");
    operation.monitor.show_waiting(&format!("{chunks} all replicas"), &reason);
    Ok(())
}

/// Builds the error for a wait that the operator interrupted. `progress` describes how far the
/// replication has come.
fn interrupted_wait_error(progress: &str) -> Error {
    Error::new(ErrorKind::Interrupted, format!("stopped waiting: {progress}"))
        .hint("the goal stays set; `mfsctl status` shows whether the master creates the replicas")
}

/// Counts chunks by their number of copies, for the files in `entries` and all files below its
/// directories.
fn count_copies_in_trees(
    operation: &mut Operation,
    entries: &[DirectoryEntry],
) -> Result<CopyHistogram> {
    let Operation { cluster, fleet, interrupt, .. } = operation;
    files::with_session(cluster, fleet, |files| {
        let mut sum = CopyHistogram::default();
        for entry in entries {
            if !entry.attr.is_directory() {
                sum = sum.merged_with(&count_copies_of_files(files, &[entry.inode])?);
                continue;
            }
            files.walk_tree::<Error>(entry.inode, &mut |files, batch| {
                let inodes: Vec<Inode> =
                    batch.iter().filter(|(_, e)| e.attr.is_file()).map(|(_, e)| e.inode).collect();
                sum = sum.merged_with(&count_copies_of_files(files, &inodes)?);
                if interrupt.is_requested() {
                    Err(interrupted_wait_error("not all chunks are counted yet"))
                } else {
                    Ok(())
                }
            })?;
        }
        Ok(sum)
    })
}

/// Counts the chunks of the given files by their number of copies.
fn count_copies_of_files(files: &mut FileSystemSession, inodes: &[Inode]) -> Result<CopyHistogram> {
    Ok(files
        .count_copies(inodes)?
        .iter()
        .flatten()
        .fold(CopyHistogram::default(), |sum, counts| sum.merged_with(counts)))
}

/// Prints that all chunks have their copies, or returns an error if some chunks are missing.
fn report_replication_result(total: u32, missing: u32, copies: u8) -> Result<()> {
    if missing > 0 {
        let message = format!(
            "{} missing and cannot be replicated",
            format_count(format::format_number(u64::from(missing)), "chunk is")
        );
        return Err(Error::new(ErrorKind::Incomplete, message)
            .hint("`mfsctl file check PATH` lists the files"));
    }
    report::print_message(&format!(
        "{} {}",
        format_all(format::format_number(u64::from(total)), "chunk has"),
        format_count(copies, "replica")
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use remote::fake::FakeConnector;

    use super::*;
    use crate::step::testing::reference_cluster;
    use crate::workflow::testing::{fake_context, registration_reply, respond_to_frames};

    /// Waits for two copies against a fake master. Each element of `samples` is one count: the
    /// numbers of chunks with zero, one and two copies.
    fn wait_with_counts(samples: &'static [[u32; 3]]) -> Result<()> {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let next_sample = AtomicUsize::new(0);
        let file = [&[0, 0x11, 0xA4][..], &[0; 32]].concat();
        fake.host("node1").serve_tcp(9421, move |request| {
            respond_to_frames(request, |command, payload| match command {
                408 => [&payload[..4], &[0, 0x21, 0xED], &[0; 32]].concat(),
                406 => [&payload[..4], &[0, 0, 0, 5], file.as_slice()].concat(),
                440 => {
                    let counts = samples[next_sample.fetch_add(1, Ordering::SeqCst)]
                        .into_iter()
                        .chain([0; 9]);
                    payload[..4].iter().copied().chain(counts.flat_map(u32::to_be_bytes)).collect()
                }
                _ => registration_reply(command, payload),
            })
        });

        let context = fake_context(&fake);
        let mut operation = Operation::new(&context, &cluster)?;
        let class = StorageClass::new("2", moosefs::protocol::ChunkPlacement::parse("2").unwrap());
        wait_for_copies(&mut operation, &[b"/a".to_vec()], &class)
    }

    #[test]
    fn wait_survives_a_failover() {
        wait_with_counts(&[[0, 1, 0], [1, 0, 0], [0, 0, 1]]).unwrap();
    }

    #[test]
    fn chunks_missing_from_the_start_are_reported_without_delay() {
        let error = wait_with_counts(&[[1, 1, 0], [1, 0, 1], [0, 0, 2]]).unwrap_err();
        assert!(error.message().starts_with("1 chunk is missing"), "{error}");
    }
}
