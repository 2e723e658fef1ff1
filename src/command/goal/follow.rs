//! Waiting for copies that the master has made.

use std::thread;
use std::time::{Duration, Instant};

use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::protocol::files::{Counts, Entry, Files, Inode};
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Shortest time between two looks.
const PAUSE: Duration = Duration::from_secs(2);
/// A look takes at most this share of the time, so that the master has it for its clients.
const SHARE: u32 = 10;
/// Copying may take days, in which the other master takes over: it reads its metadata, and until chunkservers have told it what they have,
/// more chunks are missing than before.
const TAKEOVER: Duration = Duration::from_secs(900);

/// Follows the copying on these paths with a bar, until each chunk has that many copies.
pub fn until_copied(operation: &mut Operation, paths: &[Vec<u8>], copies: u8) -> Result<()> {
    let entries = files::within(operation, Need::Look, |files| files::find_all(files, paths))?;
    // Chunks with fewer copies, by the last good look; since when there is none.
    let (mut short, mut away): (Option<u32>, Option<Instant>) = (None, None);
    // The fewest chunks that were missing in a look: these are lost, whichever master is asked.
    let (mut lost, least) = (u32::MAX, usize::from(copies));
    loop {
        let (began, mut pause) = (Instant::now(), PAUSE);
        let looked = look(operation, &entries);
        let is_good = match &looked {
            Ok(counts) => counts.missing() <= lost || counts.below(least) > counts.missing(),
            Err(error) => error.kind == Kind::Interrupted,
        };
        away = if is_good { None } else { Some(away.unwrap_or_else(Instant::now)) };
        // In a large tree a look takes longer than a takeover: it tells of the time when it began.
        if short.is_some() && away.is_some_and(|since| began.saturating_duration_since(since) < TAKEOVER) {
            let reason = looked.err().map_or_else(|| "chunks are missing".to_owned(), |error| error.message());
            operation.monitor.waits("the master and its chunkservers are back", &reason);
        } else {
            let counts = looked?;
            let (all, now, missing) = (counts.chunks(), counts.below(least), counts.missing());
            if now == missing {
                return verdict(all, missing, copies);
            }
            let there = all - now;
            let note = format!("{} of {} chunks", format::grouped(u64::from(there)), format::grouped(u64::from(all)));
            files::progress(&operation.monitor, &format!("making {copies} copies"), f64::from(there) / f64::from(all), note);
            (short, lost, pause) = (Some(now), lost.min(missing), PAUSE.max(began.elapsed() * SHARE));
        }
        let next = Instant::now() + pause;
        while Instant::now() < next {
            if operation.interrupt.requested() {
                let short = format::grouped(u64::from(short.unwrap_or_default()));
                return Err(stopped(&format!("{short} chunks have fewer than {copies} copies")));
            }
            operation.keep_alive()?;
            thread::sleep(Duration::from_millis(200));
        }
    }
}

fn stopped(state: &str) -> Error {
    Error::new(Kind::Interrupted, format!("stopped waiting: {state}")).hint("the master continues copying by itself")
}

/// Counts the copies of all chunks of these files, and of those in these folders.
fn look(operation: &mut Operation, entries: &[Entry]) -> Result<Counts> {
    let Operation { cluster, fleet, interrupt, .. } = operation;
    files::enter(cluster, fleet, Need::Look, |files| {
        let mut sum = Counts::default();
        for entry in entries {
            if !entry.attr.is_folder() {
                sum = sum.plus(&count(files, &[entry.inode])?);
                continue;
            }
            files.walk::<Error>(entry.inode, &mut |files, found| {
                let inodes: Vec<Inode> = found.iter().filter(|(_, e)| e.attr.is_file()).map(|(_, e)| e.inode).collect();
                sum = sum.plus(&count(files, &inodes)?);
                if interrupt.requested() { Err(stopped("not all chunks are counted yet")) } else { Ok(()) }
            })?;
        }
        Ok(sum)
    })
}

fn count(files: &mut Files, inodes: &[Inode]) -> Result<Counts> {
    Ok(files.counts(inodes)?.iter().flatten().fold(Counts::default(), |sum, one| sum.plus(one)))
}

fn verdict(all: u32, missing: u32, copies: u8) -> Result<()> {
    if missing > 0 {
        let message = format!("{} chunks are missing: there is nothing to copy", format::grouped(u64::from(missing)));
        return Err(Error::new(Kind::Incomplete, message).hint("`mfsctl file check PATH` lists the files"));
    }
    report::say(&format!("all {} chunks have {copies} copies", format::grouped(u64::from(all))));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::cluster;
    use crate::workflow::testing::{answers, context, registration};

    /// Waits for two copies, while each look finds so many chunks with none, one and two.
    fn follow(looks: &'static [[u32; 3]]) -> Result<()> {
        let (mut cluster, fake) = (cluster(), FakeConnector::new());
        cluster.exports[0].network = "172.16.0.11".to_owned();
        let seen = AtomicUsize::new(0);
        let file = [&[0, 0x11, 0xA4][..], &[0; 32]].concat();
        fake.host("node6").serve(9421, move |asked| {
            answers(asked, |command, payload| match command {
                408 => [&payload[..4], &[0, 0x21, 0xED], &[0; 32]].concat(),
                406 => [&payload[..4], &[0, 0, 0, 5], file.as_slice()].concat(),
                440 => {
                    let counts = looks[seen.fetch_add(1, Ordering::SeqCst)].into_iter().chain([0; 9]);
                    payload[..4].iter().copied().chain(counts.flat_map(u32::to_be_bytes)).collect()
                }
                _ => registration(command, payload),
            })
        });
        let context = context(&fake);
        let mut operation = Operation::new(&context, &cluster)?;
        until_copied(&mut operation, &[b"/a".to_vec()], 2)
    }

    #[test]
    fn a_takeover_does_not_end_the_waiting() {
        follow(&[[0, 1, 0], [1, 0, 0], [0, 0, 1]]).unwrap();
    }

    #[test]
    fn chunks_that_were_missing_all_the_time_are_told_at_once() {
        let error = follow(&[[1, 1, 0], [1, 0, 1], [0, 0, 2]]).unwrap_err();
        assert!(error.message().starts_with("1 chunks are missing"), "{error}");
    }
}
