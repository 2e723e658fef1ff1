//! Waits for the master's periodic check of all chunks. The entry point is
//! [`wait_for_full_chunk_loop`].

use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::MasterReport;

use crate::error::{Error, ErrorKind, Result};
use crate::plural::format_count;
use crate::report;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Maximum wait for two of the master's loops over all chunks, unless they are known to take
/// longer.
const CHUNK_LOOP_TIMEOUT: Duration = Duration::from_secs(3600);

/// Waits until the master has completed one full loop over all its chunks.
///
/// After interrupted writes the master expects other chunk versions than the chunkservers have, and
/// it repairs that by itself during the loop.
pub fn wait_for_full_chunk_loop(operation: &mut Operation) -> Result<()> {
    report::print_message(
        "some chunks exist only in an older version, which the master may repair itself: waiting \
         until it has checked all chunks once",
    );

    let (first, timeout) = query_last_chunk_loop(operation)?;
    let mut end_times = vec![first];
    let started_at = Instant::now();

    // The first loop to end may have begun before the wait, so two have to end.
    while end_times.len() < 3 {
        if operation.interrupt.is_requested() {
            return Err(Error::interrupted_before_change());
        }
        if started_at.elapsed() > timeout {
            let message = format!(
                "the master did not finish its check of all chunks within {}",
                format_count(timeout.as_secs() / 60, "minute")
            );
            return Err(Error::new(ErrorKind::Refused, message).nothing_changed().hint(
                "`mfsctl status -v` shows the master's chunk operations; run this again later",
            ));
        }

        thread::sleep(Duration::from_secs(2));
        let (end, _) = query_last_chunk_loop(operation)?;
        if end_times.last() != Some(&end) {
            end_times.push(end);
        }

        let note = format!("{} s", started_at.elapsed().as_secs());
        files::show_file_progress(
            &operation.monitor,
            "waiting for the master's check of all chunks",
            (end_times.len() - 1) as f64 / 2.0,
            note,
        );
    }
    Ok(())
}

/// Returns the time at which the master's last chunk loop ended, and the timeout for two more
/// loops.
fn query_last_chunk_loop(operation: &mut Operation) -> Result<(Option<u32>, Duration)> {
    files::with_operation_session(operation, |files| {
        let master_report = files.query_master_report()?;
        Ok((
            master_report.optional_stats.chunk_loop.and_then(|l| l.ended),
            chunk_loop_timeout(&master_report),
        ))
    })
}

/// Returns how long to wait for two chunk loops: three times the duration of one, and at least
/// [`CHUNK_LOOP_TIMEOUT`].
fn chunk_loop_timeout(master_report: &MasterReport) -> Duration {
    CHUNK_LOOP_TIMEOUT.max(3 * master_report.chunk_loop_duration())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_loop_timeout_grows_with_the_number_of_chunks() {
        let mut master_report = crate::health::testing::healthy_master_report();
        assert_eq!(chunk_loop_timeout(&master_report), CHUNK_LOOP_TIMEOUT);
        master_report.optional_stats.chunk_loop = None;
        master_report.chunks.all.stable = 600_000_000;
        assert_eq!(chunk_loop_timeout(&master_report), Duration::from_secs(18_000));
    }
}
