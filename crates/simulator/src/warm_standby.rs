//! The warm standby: an mfsmaster on the standby that follows the active master's changes. The
//! entry points are [`Simulation::run_feeder`] and [`Simulation::begin_master_start`].
//!
//! A change is one record, and its ID is its position in the history, counted from 1.
//! [`AppliedChanges`] decides whether the warm process is used, as on a real master. The judge
//! compares the whole memory of that process with the volume.

use failover_core::{AppliedChanges, DrbdRole, HistoryMismatch, Millis};

use crate::random::SeededRng;
use crate::violations::ViolationKind;
use crate::{MACHINE_NAMES, Simulation, log_timeline, probabilities};

/// How long a warm process is kept for a promotion after the connection to the master was lost.
const MAX_TIME_WITHOUT_MASTER_MS: Millis = 300_000;
/// How long a start waits for a feeder or a warm process that does not run.
const IDLE_TIMEOUT_MS: Millis = 300;
/// A record that no client writes, and so no volume has.
const UNWRITTEN_RECORD: u32 = 0;

/// A failure of one warm process or of its feeder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WarmFault {
    /// The process or its feeder is killed, or mfsmaster refuses a change.
    Killed,
    /// The process or its feeder stops running, and still exists.
    Frozen,
    /// The feeder receives nothing more, and does not notice.
    StreamStalls,
    /// The master silently skips a change in its stream.
    ChangeSkipped,
    /// The last change that the master sends is not on the volume, as when that is full.
    ChangeNotWritten,
    /// The volume's last changes are only in saved metadata, and in no changelog.
    ChangelogEndsEarly,
    /// The process dies after the handover, before it listens.
    DiesAfterRelease,
}

impl WarmFault {
    pub const ALL: [Self; 7] = [
        Self::Killed,
        Self::Frozen,
        Self::StreamStalls,
        Self::ChangeSkipped,
        Self::ChangeNotWritten,
        Self::ChangelogEndsEarly,
        Self::DiesAfterRelease,
    ];
}

/// What a start of mfsmaster has done with a warm process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandoverOutcome {
    Promoted,
    Refused(HistoryMismatch),
    /// The process was frozen, or has died.
    Failed,
}

/// Whether a cluster has a warm standby, how that fails, and what has become of its warm processes.
#[derive(Default)]
pub struct WarmStandbyModel {
    pub is_enabled: bool,
    /// Each warm process gets one of these faults, or none.
    pub possible_faults: Vec<Option<WarmFault>>,
    pub handovers: Vec<HandoverOutcome>,
    /// A generator of its own, so that a seed has the same fault schedule with and without a warm
    /// standby.
    random: SeededRng,
}

impl WarmStandbyModel {
    /// Draws whether the cluster has a warm standby. Half of its warm processes fail.
    pub fn new(seed: u64) -> Self {
        let mut random = SeededRng(!seed);
        let possible_faults =
            WarmFault::ALL.into_iter().flat_map(|fault| [Some(fault), None]).collect();
        Self {
            is_enabled: random.one_in(probabilities::WARM_STANDBY_ONE_IN),
            possible_faults,
            handovers: Vec::new(),
            random,
        }
    }
}

/// One run of a serving mfsmaster.
#[derive(Default)]
pub struct MasterRun {
    pub started_at: Millis,
    /// The records that it has loaded, followed by those that it has written.
    pub records: Vec<u32>,
}

/// A warm mfsmaster with its feeder.
pub struct SimulatedWarmProcess {
    /// The records in its memory.
    records: Vec<u32>,
    applied: AppliedChanges<u32>,
    /// The start time of the [`MasterRun`] that it follows.
    source: Millis,
    loaded_at: Millis,
    disconnected_at: Option<Millis>,
    fault: Option<WarmFault>,
    fault_at: Millis,
}

/// Returns the records of `history` from the ID `first_id` on, each with its ID.
fn changes_from(history: &[u32], first_id: u64) -> impl Iterator<Item = (u64, u32)> {
    (first_id.max(1)..).zip(history.iter().skip(first_id.saturating_sub(1) as usize).copied())
}

impl SimulatedWarmProcess {
    fn current_fault(&self, now: Millis) -> Option<WarmFault> {
        self.fault.filter(|_| now >= self.fault_at)
    }
    fn apply(&mut self, id: u64, record: u32) -> Result<(), HistoryMismatch> {
        self.applied.append(id, record).map(|()| self.records.push(record))
    }
    /// Applies the changes that the master has made since the last call, as far as `fault` lets
    /// them arrive.
    fn follow_master(
        &mut self,
        history: &[u32],
        fault: Option<WarmFault>,
    ) -> Result<(), HistoryMismatch> {
        let next_id = self.applied.next_id();
        let first_id = match fault {
            Some(WarmFault::StreamStalls | WarmFault::ChangelogEndsEarly) => return Ok(()),
            Some(WarmFault::ChangeNotWritten) => {
                self.fault = Some(WarmFault::StreamStalls);
                return self.apply(next_id, UNWRITTEN_RECORD);
            }
            Some(WarmFault::ChangeSkipped) => next_id + 1,
            _ => next_id,
        };
        changes_from(history, first_id).try_for_each(|(id, record)| self.apply(id, record))
    }
    /// Compares the last applied changes with the volume's `changelog`, and applies the later ones.
    fn follow_volume(
        &mut self,
        changelog: &[u32],
        volume_version: u64,
    ) -> Result<(), HistoryMismatch> {
        for (id, record) in changes_from(changelog, self.applied.begin_comparison()) {
            if self.applied.compare(id, &record)? {
                self.apply(id, record)?;
            }
        }
        self.applied.finish_comparison(volume_version)
    }
}

impl Simulation {
    /// Lets a master's feeder work for one second: it starts a warm process, feeds it, or ends it.
    pub fn run_feeder(&mut self, node: usize) {
        if !self.warm_standby.is_enabled || self.is_legacy_master[node] {
            return;
        }
        let process = self.nodes[node].warm_process.take();
        let now = self.now;
        let master = &self.nodes[node];
        let peer = &self.nodes[1 - node];
        let is_peer_serving =
            peer.master_listening && peer.has_vip && !peer.suspended && peer.hangs_since.is_none();
        let has_master = is_peer_serving
            && master.role != DrbdRole::Primary
            && self.can_reach(node, 1 - node)
            && self.can_reach(1 - node, node);

        let Some(mut process) = process else {
            self.nodes[node].warm_process = has_master.then(|| self.start_warm_process(node));
            return;
        };

        let is_connected = has_master
            && process.source == peer.run.started_at
            && process.disconnected_at.is_none();
        let survives = match process.current_fault(now) {
            Some(WarmFault::Killed) => false,
            Some(WarmFault::Frozen) => true,
            _ if now < process.loaded_at => is_connected,
            fault if is_connected => process.follow_master(&peer.run.records, fault).is_ok(),
            _ => {
                !has_master
                    && now
                        < *process.disconnected_at.get_or_insert(now) + MAX_TIME_WITHOUT_MASTER_MS
            }
        };

        let last_record = process.records.last().filter(|record| **record != UNWRITTEN_RECORD);
        let has_gap = is_connected
            && last_record.is_some_and(|record| {
                peer.run.records.get(process.records.len() - 1) != Some(record)
            });
        self.record_first_broken_rule(
            node,
            &[(survives && has_gap, "keeps a warm process that has missed a change")],
        );
        self.nodes[node].warm_process = survives.then_some(process);
    }

    /// Returns a warm process that begins to load the metadata of this master's peer, and draws its
    /// fault.
    fn start_warm_process(&mut self, node: usize) -> SimulatedWarmProcess {
        let model = &mut self.warm_standby;
        let run = &self.nodes[1 - node].run;
        let loaded_at = self.now + self.metadata_load_time;
        SimulatedWarmProcess {
            records: run.records.clone(),
            applied: AppliedChanges::new(run.records.len() as u64 + 1, run.records.last().copied()),
            source: run.started_at,
            loaded_at,
            disconnected_at: None,
            fault: model.random.pick(&model.possible_faults),
            fault_at: loaded_at + model.random.below(probabilities::MAX_TIME_TO_WARM_FAULT),
        }
    }

    /// Promotes or kills a master's warm process, if it has one. Returns the time until mfsmaster
    /// has its metadata.
    pub fn begin_master_start(&mut self, node: usize) -> Millis {
        let Some(mut process) =
            self.nodes[node].warm_process.take().filter(|process| self.now >= process.loaded_at)
        else {
            return self.metadata_load_time;
        };

        let volume = self.volume_records(node).to_vec();
        let fault = process.current_fault(self.now);
        let changelog = &volume[..volume
            .len()
            .saturating_sub(usize::from(fault == Some(WarmFault::ChangelogEndsEarly)))];
        let must_be_promoted =
            fault.is_none() && !process.records.is_empty() && volume.starts_with(&process.records);
        let outcome = match fault {
            Some(WarmFault::Killed | WarmFault::Frozen | WarmFault::DiesAfterRelease) => {
                HandoverOutcome::Failed
            }
            _ => process
                .follow_volume(changelog, volume.len() as u64 + 1)
                .map_or_else(HandoverOutcome::Refused, |()| HandoverOutcome::Promoted),
        };

        let name = MACHINE_NAMES[node];
        let is_promoted = outcome == HandoverOutcome::Promoted;
        log_timeline!(self, name, "warm process: {outcome:?}, with the fault {fault:?}");
        self.warm_standby.handovers.push(outcome);
        if is_promoted && process.records != volume {
            self.record_violation(
                ViolationKind::ForbiddenAction,
                &format!("{name} promotes a warm process that differs from the volume"),
            );
        }

        self.record_first_broken_rule(
            node,
            &[(
                must_be_promoted && !is_promoted,
                "discards a warm process that matches the volume",
            )],
        );

        let (shortest, longest) = probabilities::HANDOVER_TIME;
        self.warm_standby.random.range(shortest, longest)
            + match outcome {
                HandoverOutcome::Promoted => 0,
                HandoverOutcome::Refused(_) => self.metadata_load_time,
                HandoverOutcome::Failed => IDLE_TIMEOUT_MS + self.metadata_load_time,
            }
    }
}
