//! The data of what leaves are copied elsewhere: how far that is, and the wait for its end, without the operator lock.

use std::thread;
use std::time::{Duration, Instant};

use super::Removal;
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::health::MasterAnswer;
use crate::health::gate::leave::Drain;
use crate::inventory::model::Role;
use crate::protocol::MasterReport;
use crate::remote::RemoteError;
use crate::report::format;
use crate::step;
use crate::step::moosefs::leaving::{self, Stage};
use crate::workflow::observe::{ClusterSnapshot, look_again};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::{interrupted, unfinished};

/// How often the master is asked how far it is.
const EVERY: Duration = Duration::from_secs(3);
/// Without any chunk moved for so long it is said that it does not go on.
const PATIENCE: Duration = Duration::from_secs(45 * 60);
/// Looks in a row that must say that all is moved: counters of a chunkserver follow those of the master.
const SURE: u32 = 3;
/// Time until the operator lock is tried again that somebody else has: work that takes hours is not to fill the screen with that.
const TURN: Duration = Duration::from_secs(300);
/// How long a node may refuse the login that it took before: one that boots lets only root in.
const BOOTED_WITHIN: Duration = Duration::from_secs(300);

impl Removal<'_> {
    /// How far its data have gone elsewhere. Somebody may have cancelled its removal since it was marked, or finished it.
    pub(super) fn drain(&self, seen: &ClusterSnapshot) -> Result<Drain> {
        let leaver = self.leaver(seen);
        let Some(facts) = step::facts_of(&seen.state, &self.node.name) else { return Ok(Drain::Unmarked) };
        match leaving::noted(facts).stage(self.request.disk) {
            None => Err(Error::new(Kind::Incomplete, format!("{}: somebody has cancelled its removal", self.name()))
                .hint("to remove it after all, run the same command again")),
            Some(Stage::Left) if !leaver.is_served() => Ok(Drain::Done),
            Some(_) => Ok(leaver.drain()),
        }
    }

    /// Waits until every chunk has its copies elsewhere, with progress, and without the operator lock. It begins after a pause where
    /// somebody else is busy (who, and since when).
    pub(super) fn until_drained(&self, context: &Context, busy: Option<&str>) -> Result<()> {
        let mut operation = Operation::new(context, self.cluster)?;
        operation.monitor.note(&format!("{}: {}", self.name(), waits_for(busy)));
        pass(&mut operation, if busy.is_some() { TURN } else { Duration::ZERO })?;
        self.watch(&mut operation)
    }

    fn watch(&self, operation: &mut Operation) -> Result<()> {
        self.ask_few(operation);
        let begin = Instant::now();
        let (mut most, mut least, mut moved_at, mut sure) = (0_u64, u64::MAX, Instant::now(), 0);
        let mut answered: Option<Instant> = None;
        loop {
            if operation.interrupt.requested() {
                return Err(interrupted().hint(self.way_back()));
            }
            let seen = look_again(operation);
            if step::facts_of(&seen.state, &self.node.name).is_some() {
                // Before the first answer a person may have been asked for a code, and have come back hours later.
                if answered.replace(Instant::now()).is_none() {
                    moved_at = Instant::now();
                }
            } else if answered.is_none_or(|at| at.elapsed() > BOOTED_WITHIN)
                && !operation.interrupt.requested()
                && let Some(error) = self.refused_login(operation)
            {
                let why = format!("{}: its data go on moving, but mfsctl cannot log in again to watch that: {error}", self.name());
                return Err(error.hint().into_iter().fold(unfinished(operation, &why), Error::hint).hint(self.way_back()));
            }
            let drain = self.drain(&seen)?;
            let (note, fraction) = match drain {
                Drain::Left(left) => {
                    most = most.max(left);
                    if left < least {
                        (least, moved_at) = (left, Instant::now());
                    }
                    (words(left, most, begin.elapsed()), (most - left) as f64 / most.max(1) as f64)
                }
                Drain::Done => ("every chunk has its copies elsewhere".to_owned(), 1.0),
                Drain::Counting => ("the master is counting".to_owned(), if most > 0 { 0.99 } else { 0.0 }),
                Drain::Unmarked => (self.unseen(&seen), 0.0),
            };
            sure = if drain == Drain::Done { sure + 1 } else { 0 };
            if sure >= SURE {
                return Ok(());
            }
            operation.monitor.progress(&self.node.name, &format!("move the data of {}", self.name()), fraction, note.clone());
            if moved_at.elapsed() > patience(seen.report.master_report()) {
                let minutes = moved_at.elapsed().as_secs() / 60;
                let why = match drain {
                    Drain::Left(left) => format!("{left} chunks are left, and none was moved for {minutes} min"),
                    _ => format!("no chunk was seen to move for {minutes} min: {note}"),
                };
                return Err(unfinished(operation, &format!("{}: {why}", self.name())).hint(self.way_back()));
            }
            pass(operation, EVERY)?;
        }
    }

    /// Only the masters and the node itself know how far it is. The others, maybe hundreds, would be asked for everything again and again
    /// for days, and libssh2 keeps in memory every answer to a keepalive.
    fn ask_few(&self, operation: &mut Operation) {
        for node in self.cluster.nodes.iter().filter(|node| !node.is(Role::Master) && node.name != self.node.name) {
            operation.fleet.slot(&node.name).leave_alone("it is not asked while data move");
        }
    }

    /// Why the login to the node is refused, where only a person can change that: a new one-time code is wanted, or the ssh agent is gone.
    /// A server that is asked again and again may lock the account.
    fn refused_login(&self, operation: &mut Operation) -> Option<RemoteError> {
        let (node, connector) = (self.node, operation.fleet.connector());
        let error = operation.fleet.one(&node.name, |slot| slot.connect(connector, node).err())??;
        matches!(error, RemoteError::Auth { .. } | RemoteError::Sudo { .. }).then_some(error)
    }

    /// Why it cannot be seen how far its data have gone.
    fn unseen(&self, seen: &ClusterSnapshot) -> String {
        let Some(view) = seen.report.node(&self.node.name) else { return "the node is not known".to_owned() };
        match (&view.unreachable_reason, &seen.report.master, &view.disks_reason) {
            (Some(reason), ..) => format!("{} cannot be reached: {reason}", self.node.name),
            (_, MasterAnswer::Silent { reason }, _) => format!("the master does not answer: {reason}"),
            _ if !seen.report.serves_chunks(view) => "its chunkserver is not connected to the master".to_owned(),
            (.., Some(reason)) => format!("its chunkserver does not answer: {reason}"),
            _ => "the chunkserver is reading the mark".to_owned(),
        }
    }
}

/// What a removal waits for.
fn waits_for(busy: Option<&str>) -> String {
    let Some(busy) = busy else {
        return "its data are copied to others, which may take days: Ctrl-C ends only the waiting, the same command finishes the rest"
            .to_owned();
    };
    let minutes = TURN.as_secs() / 60;
    format!("its data are elsewhere; the rest is tried again every {minutes} minutes: {busy}")
}

/// Lets time pass; less when the operator stops it.
fn pass(operation: &mut Operation, time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end && !operation.interrupt.requested() {
        operation.keep_alive()?;
        thread::sleep(Duration::from_millis(500));
    }
    Ok(())
}

/// How long nothing may move: the master says that a disk is empty two loops over all its chunks after the last copy was made.
fn patience(told: Option<&MasterReport>) -> Duration {
    told.map_or(PATIENCE, |told| PATIENCE.max(3 * told.chunk_loop_lasts()))
}

/// How many chunks are left, and for how long at the rate so far.
fn words(left: u64, most: u64, elapsed: Duration) -> String {
    let moved = most - left;
    if moved == 0 {
        return format!("{left} chunks left");
    }
    let seconds = elapsed.as_secs_f64() * left as f64 / moved as f64;
    format!("{left} of {most} chunks left, {}", format::duration(seconds as u64))
}

#[cfg(test)]
mod tests {
    use super::super::tests::removal;
    use super::*;
    use crate::health::testing::healthy;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::protocol::ChunkLoop;
    use crate::remote::fake::FakeConnector;
    use crate::step::ClusterState;
    use crate::step::testing::World;
    use crate::workflow::testing::operation;

    /// A question that somebody left open may be all that it waits for.
    #[test]
    fn whoever_keeps_a_removal_from_its_end_is_named() {
        let said = waits_for(Some("node1: another operator is at work: ann@desk, failover, since 10:00, pid 7"));
        assert!(said.contains("every 5 minutes: node1") && said.ends_with("ann@desk, failover, since 10:00, pid 7"), "{said}");
        assert!(waits_for(None).contains("Ctrl-C ends only the waiting"));
    }

    #[test]
    fn a_removal_that_somebody_cancelled_is_not_finished() {
        let (mut world, removal) = (World::new(), removal("node3"));
        let drain = |world: &World| removal.drain(&ClusterSnapshot { report: healthy(), state: world.state.clone() }).ok();
        assert_eq!(drain(&world), None);
        world.file("node3", LEAVING_FILE, "leaving node\n", 0o644);
        assert_eq!(drain(&world), Some(Drain::Unmarked));
        world.file("node3", LEAVING_FILE, "left node\n", 0o644);
        assert_eq!(drain(&world), Some(Drain::Done), "another run has finished it");
    }

    /// Each new connection wants another one-time code, or the ssh agent ended with the session.
    #[test]
    fn a_removal_that_cannot_log_in_again_says_so_at_once() {
        let fake = FakeConnector::new();
        let refusal = RemoteError::Auth {
            node: "node3".to_owned(),
            user: "ann".to_owned(),
            tried: "agent (does not answer)".to_owned(),
            cause: crate::remote::AuthFailure::CredentialsRejected,
            is_jump_host: false,
        };
        fake.host("node3").down(Some(refusal));
        let mut operation = operation(&fake);
        // It would wait for most of an hour.
        let interrupt = operation.interrupt.clone();
        thread::spawn(move || {
            thread::sleep(Duration::from_secs(20));
            interrupt.request();
        });
        let error = removal("node3").watch(&mut operation).unwrap_err();
        assert!(error.kind == Kind::Incomplete && error.message().contains("login as ann refused"), "{error}");
        assert!(error.hints.iter().any(|hint| hint.contains("`ssh-add FILE`")), "{error}");
        let asked = operation.cluster.nodes.iter().filter(|node| fake.host(&node.name).connections() > 0);
        assert_eq!(asked.map(|node| node.name.as_str()).collect::<Vec<_>>(), ["node1", "node2", "node3"], "nobody else knows of it");
    }

    #[test]
    fn what_keeps_one_from_seeing_the_progress_is_named() {
        let removal = removal("node3");
        let mut seen = ClusterSnapshot { report: healthy(), state: ClusterState::new() };
        assert_eq!(removal.unseen(&seen), "the chunkserver is reading the mark");
        seen.report.master_report_mut().chunkservers[0].connected = false;
        assert_eq!(removal.unseen(&seen), "its chunkserver is not connected to the master");
        seen.report.master = MasterAnswer::silent("no route");
        assert_eq!(removal.unseen(&seen), "the master does not answer: no route");
        seen.report.node_mut("node3").unreachable_reason = Some("connection lost".to_owned());
        assert_eq!(removal.unseen(&seen), "node3 cannot be reached: connection lost");
    }

    #[test]
    fn a_master_with_many_chunks_gets_the_time_that_it_needs() {
        let mut told = crate::health::testing::master_report();
        assert_eq!((patience(None), patience(Some(&told))), (PATIENCE, PATIENCE));
        (told.further.chunk_loop, told.chunks.all.stable) = (None, 2_000_000_000);
        assert_eq!(patience(Some(&told)), Duration::from_secs(60_000), "it has just started");
        let mut lasts = |seconds: u32| {
            let (started, ended) = (Some(1_795_000_000), Some(1_795_000_000 + seconds));
            told.further.chunk_loop = Some(ChunkLoop { started, ended, copied: 0, moved: 0, deleted: 0, left_undone: None });
            patience(Some(&told))
        };
        assert_eq!((lasts(300), lasts(5000)), (PATIENCE, Duration::from_secs(15_000)));
    }

    #[test]
    fn the_rate_so_far_tells_how_long() {
        assert_eq!(words(80, 80, Duration::from_secs(5)), "80 chunks left");
        assert!(words(40, 80, Duration::from_secs(60)).starts_with("40 of 80 chunks left, 1"));
    }
}
