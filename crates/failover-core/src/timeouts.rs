//! All durations of the failover core: the configurable [`FailoverTimeouts`], and the fixed ones.

use crate::observation::Millis;

/// The time between two adverts of keepalived, unless the inventory sets another.
pub const DEFAULT_ADVERT_INTERVAL_MS: Millis = 500;

/// The timeouts and delays that an operator can configure. The defaults are those of the inventory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailoverTimeouts {
    /// How long attempts to become Primary are repeated.
    pub promote: Millis,
    /// How long mfsmaster may take to stop.
    pub stop: Millis,
    /// How long a Primary whose writes are suspended claims the votes. Its clients wait meanwhile.
    pub fence: Millis,
    /// Whether such a Primary then waits for a quorum without a limit, instead of stepping down.
    pub waits_for_quorum: bool,
    /// How long DRBD and keepalived tolerate a silent peer.
    pub tolerated_silence: Millis,
    /// How long the standby waits after the loss of its peer before it claims the votes, so that
    /// the active master claims them first.
    pub head_start: Millis,
    /// The longest time that an election by keepalived takes.
    pub election: Millis,
    /// How long a witness may take to answer.
    pub witness: Millis,
}

impl Default for FailoverTimeouts {
    fn default() -> Self {
        // Three missed adverts, the skew, and some slack for slow machines.
        let election = 4 * DEFAULT_ADVERT_INTERVAL_MS + ELECTION_SLACK_MS;
        FailoverTimeouts {
            promote: 30_000,
            stop: 45_000,
            fence: 10_000,
            waits_for_quorum: true,
            tolerated_silence: 1_000,
            head_start: 500,
            election,
            witness: 8_000,
        }
    }
}

impl FailoverTimeouts {
    /// Returns how long keepalived may take to elect this node again. Before version 2, keepalived
    /// checks only once per election period whether a fault is over, and then waits for a whole
    /// election.
    pub fn reelection_timeout(&self) -> Millis {
        (2 * self.election).max(MIN_REELECTION_TIMEOUT_MS)
    }

    /// Returns how long a promotion waits for the connected peer to stop being Primary.
    pub(crate) fn peer_demotion_timeout(&self) -> Millis {
        self.promote + self.stop
    }

    /// Returns the longest time to which stalls of the machine can extend a fence request.
    pub(crate) fn extended_fence_timeout(&self) -> Millis {
        2 * self.fence
    }

    /// Returns how long a position waits before it becomes a checkpoint. DRBD notices a lost peer
    /// within this time, even if data that were in flight restart its ping timer once.
    pub(crate) fn candidate_delay(&self) -> Millis {
        2 * self.tolerated_silence + PEER_LOSS_SLACK_MS
    }

    /// Returns how long the masters must stay in sync after a witness was seen abstaining. DRBD
    /// notices a lost peer sooner, so they really were in sync after the witness lost its state,
    /// and any vote that it has forgotten is not needed.
    pub(crate) fn in_sync_proof(&self) -> Millis {
        self.candidate_delay() + IN_SYNC_PROOF_SLACK_MS
    }

    /// Returns how long a shutdown waits for its checkpoint at most. An earlier checkpoint may have
    /// to be completed first.
    pub fn final_checkpoint_timeout(&self) -> Millis {
        2 * self.candidate_delay() + FINAL_CHECKPOINT_SLACK_MS
    }
}

// Ticks and elections

/// The time between two events beyond which the machine counts as stalled. Ticks arrive once a
/// second.
pub(crate) const STALL_THRESHOLD_MS: Millis = 2_000;
/// The extra time that an election may take on slow machines.
const ELECTION_SLACK_MS: Millis = 4_000;
/// The lower limit of [`FailoverTimeouts::reelection_timeout`].
const MIN_REELECTION_TIMEOUT_MS: Millis = 15_000;
/// How long keepalived may stay out of elections on a healthy standby before it is restarted.
pub(crate) const KEEPALIVED_STUCK_TIMEOUT_MS: Millis = 15_000;
/// The shortest time between two restarts of keepalived.
pub(crate) const KEEPALIVED_RESTART_INTERVAL_MS: Millis = 60_000;

// Promotion, demotion and fencing

/// How much longer a promotion waits for a peer that was just seen saving its metadata.
pub(crate) const PEER_SAVE_GRACE_MS: Millis = 20_000;
/// How long the witnesses may take to confirm the votes of a master that has lost an election.
pub(crate) const LOST_ELECTION_CLAIM_TIMEOUT_MS: Millis = 2_000;
/// How long after the loss of its peer a node without the right to serve removes the virtual IP.
pub(crate) const VIP_WITHDRAWAL_DELAY_MS: Millis = 1_000;
/// How long a refusal stays valid. DRBD calls its fence-peer handler several times for one
/// promotion, and one refusal answers all of those calls.
pub(crate) const FENCE_REFUSAL_CACHE_MS: Millis = 3_000;
/// The shortest time after which a claim for a fence request is repeated while it is still pending.
/// A Primary, whose clients are waiting, repeats it at every tick until its first deadline.
pub(crate) const CLAIM_REPEAT_INTERVAL_MS: Millis = 3_000;
/// The shortest time after which a poll for a quorum is repeated while it is still pending.
pub(crate) const POLL_REPEAT_INTERVAL_MS: Millis = 2_000;
/// How long a repeated claim waits for the witnesses even if the fence deadline is closer.
pub(crate) const MIN_FENCE_CLAIM_TIMEOUT_MS: Millis = 2_000;
/// How long an operator's confirmation lets a standby become Primary without the witnesses.
pub(crate) const FORCED_VOTES_VALIDITY_MS: Millis = 600_000;

// Faults and mfsmaster

/// How long a fault lasts if there was no other recently.
pub(crate) const FIRST_FAULT_DURATION_MS: Millis = 20_000;
/// How long keepalived may take to notice a fault.
pub(crate) const FAULT_PROPAGATION_MS: Millis = 5_000;
/// The time without a fault after which the backoff starts from its beginning.
pub(crate) const FAULT_HISTORY_EXPIRY_MS: Millis = 900_000;
/// The shortest time between two restarts of mfsmaster in place while the peer could take over.
pub(crate) const MIN_RESTART_INTERVAL_MS: Millis = 600_000;
/// The shortest time between two restarts of mfsmaster in place while nobody could take over.
pub(crate) const MIN_RESTART_INTERVAL_ALONE_MS: Millis = 20_000;
/// How long mfsmaster's port may be closed after the decision to restart it in place.
pub(crate) const MASTER_RESTART_GRACE_MS: Millis = 5_000;
/// How long a requested restart of mfsmaster may pause failover, in addition to the stop timeout.
pub(crate) const RESTART_PAUSE_MS: Millis = 330_000;
/// How long mfsmaster may be unresponsive while the peer could serve instead.
pub(crate) const UNRESPONSIVE_TIMEOUT_MS: Millis = 45_000;
/// How long mfsmaster may be unresponsive while nobody could take over.
pub(crate) const UNRESPONSIVE_TIMEOUT_ALONE_MS: Millis = 180_000;
/// How long to wait for systemd's report of an exit of mfsmaster. It is shorter than the interval
/// between two ticks.
pub(crate) const EXIT_REPORT_WAIT_MS: Millis = 900;

// Reconnecting DRBD

/// The time from the first observation of `StandAlone` until the first attempt to reconnect.
pub(crate) const FIRST_RECONNECT_DELAY_MS: Millis = 20_000;
/// The time between two quick attempts to reconnect.
pub(crate) const RECONNECT_INTERVAL_MS: Millis = 30_000;
/// The time that is added to [`RECONNECT_INTERVAL_MS`] once the quick attempts are used up.
pub(crate) const SLOW_RECONNECT_BACKOFF_MS: Millis = 570_000;
/// For how long after its request the cause of `StandAlone` is used. An older one may no longer be
/// true.
pub(crate) const STANDALONE_CAUSE_TIMEOUT_MS: Millis = 12_000;

// Quorum and votes

/// The longest time between two queries of a Primary whose peer is diskless. The reports of
/// checkpoints normally show the witnesses' votes more often, but they stop while a disk hangs.
pub(crate) const MAX_TIME_WITHOUT_QUERY_MS: Millis = 40_000;
/// How long a quorum is assumed after the loss of the peer, while the first query is in progress.
pub(crate) const QUORUM_GRACE_MS: Millis = 15_000;
/// How long an answer from a majority of the witnesses stays valid.
pub(crate) const QUORUM_VALIDITY_MS: Millis = 25_000;
/// The time from the loss of the peer until the first check of the quorum.
pub(crate) const FIRST_QUORUM_CHECK_DELAY_MS: Millis = 12_000;
/// The time between two checks of the quorum while the peer is lost.
pub(crate) const QUORUM_CHECK_INTERVAL_MS: Millis = 5_000;
/// The time from the loss of the peer until a Primary first repeats the claim of its votes.
pub(crate) const FIRST_VOTE_REFRESH_DELAY_MS: Millis = 15_000;
/// How often a Primary without its peer repeats the claim of its votes.
pub(crate) const VOTE_REFRESH_INTERVAL_MS: Millis = 30_000;
/// The shortest time between two claims of a node that alone has the newest data.
pub(crate) const NEWEST_DATA_CLAIM_INTERVAL_MS: Millis = 5_000;
/// How long the witnesses may take to tell a standby whether its peer still holds the votes.
pub(crate) const PEER_VOTES_CHECK_TIMEOUT_MS: Millis = 2_000;
/// The time by which [`FailoverTimeouts::in_sync_proof`] exceeds the detection of a lost peer.
const IN_SYNC_PROOF_SLACK_MS: Millis = 1_000;
/// The shortest time between two writes of the persistent state for new revisions alone.
pub(crate) const REVISION_SAVE_INTERVAL_MS: Millis = 10_000;

// Leftover votes

/// How often the witnesses are searched for leftover votes while some may exist.
pub(crate) const CLEANUP_INTERVAL_MS: Millis = 5_000;
/// How long after a claim a slow witness may still record its vote.
pub(crate) const LATE_VOTE_WINDOW_MS: Millis = 30_000;
/// How often the witnesses are searched for leftover votes once none is expected. A witness that is
/// restored from a snapshot can bring one back at any time.
pub(crate) const SETTLED_CLEANUP_INTERVAL_MS: Millis = 25_000;
/// The shortest pause after a search for leftover votes. Routine queries run one at a time, and a
/// silent witness makes each search last longer than its interval, so the others would never get
/// their turn.
pub(crate) const CLEANUP_PAUSE_MS: Millis = 3_000;

// Checkpoints and rollbacks

/// The uptime after which DRBD is brought up even without an answer. After a general power cut, the
/// peer and the witnesses may be the last machines to return.
pub(crate) const BOOT_WAIT_MS: Millis = 120_000;
/// The time from a checkpoint until the disk is read for the next one, which then follows after
/// half a minute.
pub(crate) const CHECKPOINT_READ_INTERVAL_MS: Millis = 27_000;
/// How soon an unanswered report or a failed read of the disk is repeated.
pub(crate) const CHECKPOINT_RETRY_INTERVAL_MS: Millis = 5_000;
/// How soon an unanswered report is repeated while the masters are in sync. A peer of an older
/// release never answers.
pub(crate) const IN_SYNC_REPORT_INTERVAL_MS: Millis = 13_000;
/// The time until DRBD's next ping, and until the core observes its failure.
const PEER_LOSS_SLACK_MS: Millis = 2_000;
/// How long the peer and the witnesses may take to answer the report of a checkpoint.
pub(crate) const REPORT_TIMEOUT_MS: Millis = 3_000;
/// The time that a shutdown allows for reading, saving and reporting its checkpoint.
const FINAL_CHECKPOINT_SLACK_MS: Millis = 7_000;
/// The time between two attempts to bring DRBD up.
pub(crate) const DRBD_UP_RETRY_INTERVAL_MS: Millis = 30_000;
