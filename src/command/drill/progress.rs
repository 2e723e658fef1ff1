//! Waits for the drill's client to complete writes through the master that is active now. The entry
//! point is [`wait_for_new_records`].

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::error::Result;

/// The number of records that the client must complete through each active master.
pub const REQUIRED_RECORDS: u64 = 3;
/// The longest time between two calls of the waiter's keep-alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// A batch of writes that the client has finished.
pub struct FinishedBatch {
    /// A time before the first write of the batch began.
    pub began: Instant,
    /// The number of records that were written, flushed and read back.
    pub records: u64,
}

/// The result of waiting for the client's writes.
#[derive(Debug, PartialEq, Eq)]
pub enum WriteProgress {
    /// The client has completed this many new records, which is at least [`REQUIRED_RECORDS`].
    Confirmed(u64),
    /// The client is still trying, but has not completed enough records in time.
    TimedOut,
    /// The client has stopped writing.
    WriterStopped,
}

/// Waits until the client has completed [`REQUIRED_RECORDS`] in batches that began at or after
/// `since`. Earlier batches do not count, because the previous master may have served them.
///
/// # Errors
/// Returns the first error of `keep_alive`, which is called regularly.
pub fn wait_for_new_records(
    batches: &Receiver<FinishedBatch>,
    since: Instant,
    timeout: Duration,
    mut keep_alive: impl FnMut() -> Result<()>,
) -> Result<WriteProgress> {
    let deadline = Instant::now() + timeout;
    let mut records = 0;
    while records < REQUIRED_RECORDS {
        if Instant::now() >= deadline {
            return Ok(WriteProgress::TimedOut);
        }
        keep_alive()?;
        match batches.recv_timeout(KEEP_ALIVE_INTERVAL) {
            Ok(batch) if batch.began >= since => records += batch.records,
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(WriteProgress::WriterStopped),
        }
    }
    Ok(WriteProgress::Confirmed(records))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::error::Error;

    /// Waits after a move, for a client that reports one batch from before the move and batches of
    /// these sizes from after it.
    fn wait_after_move(new_batches: &[u64], keeps_writing: bool) -> WriteProgress {
        let (sender, batches) = channel();
        let before = Instant::now();
        let moved = before + Duration::from_secs(1);
        sender.send(FinishedBatch { began: before, records: 100 }).unwrap();
        new_batches
            .iter()
            .for_each(|&records| sender.send(FinishedBatch { began: moved, records }).unwrap());
        let _sender = keeps_writing.then_some(sender);
        wait_for_new_records(&batches, moved, Duration::from_secs(1), || Ok(())).unwrap()
    }

    #[test]
    fn only_records_that_began_after_the_move_count() {
        assert_eq!(wait_after_move(&[1, 0, 4], true), WriteProgress::Confirmed(5));
        assert_eq!(wait_after_move(&[REQUIRED_RECORDS - 1, 0], true), WriteProgress::TimedOut);
    }

    #[test]
    fn a_client_that_has_stopped_confirms_nothing() {
        assert_eq!(wait_after_move(&[], false), WriteProgress::WriterStopped);
    }

    #[test]
    fn a_failed_keep_alive_ends_the_wait() {
        let (_sender, batches) = channel();
        assert!(
            wait_for_new_records(&batches, Instant::now(), Duration::from_secs(60), || Err(
                Error::failed("the lock is lost")
            ))
            .is_err()
        );
    }
}
