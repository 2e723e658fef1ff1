//! The interface of the failover core: a [`CoreEvent`] goes in, and any number of [`CoreAction`]s
//! come out.

use crate::checkpoint::{Checkpoint, DiskPosition, MasterReport};
use crate::events::StatusEvent;
use crate::observation::{Millis, StandAloneCause};
use crate::witness_set::VoteToken;

/// The role that keepalived has requested for this node with its latest notification.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum RequestedRole {
    /// keepalived has sent no notification since the boot.
    #[default]
    Unset,
    /// keepalived has just started in its backup state, before any election. This is no order to
    /// release a volume that is in use.
    Undecided,
    /// keepalived has elected this node.
    Master,
    /// keepalived has not elected this node.
    Backup,
    /// keepalived's health check or its network interface has failed.
    Fault,
    /// keepalived has stopped.
    Stop,
}

/// One operation on the node that the core asks its caller to run. Each step has its own deadline
/// and ends with one [`CoreEvent::StepFinished`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailoverStep {
    // The steps of a promotion, in order.
    /// Makes the DRBD resource Primary.
    PromoteDrbd,
    /// Adds the virtual IP to this node.
    AddVip,
    /// Mounts the metadata volume.
    MountVolume,
    /// Starts mfsmaster and waits until it listens.
    StartMaster,
    // The steps of a demotion, in order.
    /// Stops mfsmaster.
    StopMaster,
    /// Removes the virtual IP from this node.
    RemoveVip,
    /// Unmounts the metadata volume.
    UnmountVolume,
    /// Makes the DRBD resource Secondary.
    DemoteDrbd,
    // Steps that belong to no sequence.
    /// Removes the virtual IP, kills mfsmaster, drops the writes that DRBD has suspended, unmounts
    /// the volume and takes DRBD down. It can be repeated after an interruption.
    ForceDemote,
    /// Brings the DRBD resource up, so that it connects to its peer.
    DrbdUp,
    /// Takes the DRBD resource down, which disconnects it from its peer.
    DrbdDown,
    /// Kills an mfsmaster that hangs. This loses no acknowledged change.
    KillMaster,
    /// Makes a `StandAlone` DRBD resource try to connect again.
    ReconnectDrbd,
    /// Restarts a keepalived that takes no part in elections although this node is healthy.
    RestartKeepalived,
    /// Discards this node's data while DRBD is down, so that the whole volume is copied from the
    /// peer when it connects.
    FullResync,
    /// Makes the data on a rolled-back disk a new, up-to-date volume while DRBD is down. DRBD then
    /// refuses to connect it to any copy but an empty one.
    KeepRolledBackDisk,
}

/// A request from an operator, or from a command that an operator has run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OperatorCommand {
    /// Begins a switchover: this node reports itself unhealthy for the given time so that the peer
    /// is elected, and keeps serving meanwhile.
    BeginSwitchover(Millis),
    /// Continues a switchover after the peer was elected: this node demotes itself.
    CommitSwitchover,
    /// Ends a switchover, whether or not it succeeded.
    EndSwitchover,
    /// Keeps this standby out of the next election by setting a fault.
    DeclineElection,
    /// Ends the current fault, and resets the backoff of faults.
    ClearFault,
    /// Pauses automatic failover for the given time, whatever happens.
    Hold(Millis),
    /// Ends a hold, and reconciles the node with its requested role.
    ReleaseHold,
    /// Restarts mfsmaster in place. Failover is paused meanwhile.
    RestartMaster,
    /// Stops this node on purpose, also across reboots, until [`Self::ClearStayDown`].
    StayDown,
    /// Lets a node that was stopped on purpose serve again.
    ClearStayDown,
    /// Declares the peer dead, and takes the witnesses' votes from it.
    SeizeVotes,
    /// Declares the peer and the witnesses dead: this node continues on the operator's authority.
    /// The witnesses are informed as soon as they answer.
    ForceWithoutWitnesses,
    /// Gives up the changes that only the peer has, so that this node may serve its own data.
    AcceptDataLoss,
    /// Declares that the metadata on this node were restored. They take precedence over those of a
    /// peer that has lost its disk.
    MetadataRestored,
    /// Releases this node's votes at once. Allowed only while the masters are in sync.
    ReleaseVotes,
    /// Gives up the data on a rolled-back disk, which is then copied from the peer.
    DiscardRolledBackDisk,
    /// Gives up the changes that a rolled-back disk lacks, so that this node may serve it.
    KeepRolledBackDisk,
}

/// A fact that the caller has learnt and that the core cannot derive from an observation of the
/// node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notification {
    /// mfsmaster has exited unexpectedly.
    MasterExited,
    /// mfsmaster has exited because it was asked to stop.
    MasterStopped,
    /// The peer has stopped serving but still writes to the volume, which means that it is saving
    /// its metadata.
    PeerSavingMetadata,
    /// The volume cannot be released, and the node was not rebooted because the settings do not
    /// allow it.
    SelfFenceSkipped,
    /// The persistent state is on the system disk, with the checkpoint of this sequence.
    CheckpointSaved(u64),
    /// The machine is shutting down, and waits for [its final
    /// checkpoint](crate::FailoverCore::has_final_checkpoint).
    ShuttingDown,
    /// This standby has compared its volume with the peer's after a crash, and they differ. The
    /// peer is trusted if it has not crashed since the copies were last known to be equal.
    CopiesDiffer { is_peer_trusted: bool },
}

/// An input of the failover core: something that has happened on or around this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CoreEvent {
    /// The periodic check. The caller sends it once a second.
    Tick,
    /// DRBD's state has changed. Triggers the reactions that cannot wait for the next tick.
    DrbdChanged,
    /// A condition that a promotion or demotion waits for may have been met, so the work continues
    /// before the next tick.
    Wakeup,
    /// The caller has learnt something that no observation shows.
    Notified(Notification),
    /// keepalived has requested a role.
    RoleRequested(RequestedRole),
    /// DRBD's fence-peer handler asks whether this node may stay or become Primary without its
    /// peer.
    FenceRequested,
    /// The outcome of one [`CoreAction::QueryWitness`].
    WitnessReplied { query_id: u64, witness: u8, reply: WitnessReply },
    /// The outcome of one [`CoreAction::QueryPeer`]. `None` means that no valid answer arrived in
    /// time.
    PeerReplied(Option<PeerReply>),
    /// The outcome of one [`CoreAction::ReadDiskPosition`]. `None` means that the disk could not be
    /// read.
    DiskPositionRead(Option<DiskPosition>),
    /// The outcome of one [`CoreAction::ReadStandAloneCause`]. `None` means that the cause is
    /// unknown.
    StandAloneCauseRead(Option<StandAloneCause>),
    /// The outcome of one [`CoreAction::RunStep`].
    StepFinished { step: FailoverStep, succeeded: bool },
    /// An operator has issued a command.
    Operator(OperatorCommand),
}

/// The operation that a master requests from a witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessVerb {
    /// Reads who holds the witness's vote.
    Get,
    /// Like `Get`, from a master that is in sync with its peer. In that state nobody is entitled to
    /// a vote.
    ReportInSync,
    /// Requests the vote. The witness refuses if the other master holds it.
    Claim,
    /// Like `Claim`, from a master that already holds the votes and only wants them confirmed.
    Hold,
    /// Gives back the vote that was granted for this token.
    Release,
    /// Like `Claim`, but succeeds even if the other master holds the vote.
    Seize,
}

/// What accompanies every request to a witness.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RequestContext {
    /// The highest revision at which the master has seen this witness with a vote. A witness with a
    /// lower one was rolled back.
    pub known_revision: u64,
    /// Ends the abstention that began with this revision. The witness then has no vote, and handles
    /// the request as usual.
    pub recovers_revision: Option<u64>,
    /// The master's own state, or `None` if it cannot read its checkpoint.
    pub report: Option<MasterReport>,
}

/// The peer's answer to this node's report.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct PeerReply {
    /// What the peer had stored about this node before the request.
    pub known_report: MasterReport,
    /// The last position that both masters had, according to the peer's own checkpoint.
    pub replicated_position: DiskPosition,
    /// The peer's own checkpoint, if it is [a safe source for a
    /// resync](crate::FailoverCore::is_safe_resync_source).
    pub serving_checkpoint: Option<Checkpoint>,
    /// Whether the journals were compared, and the peer's has the last record of this node's at the
    /// same place.
    pub has_last_journal_record: bool,
    /// Whether the peer's disk [has failed with the newest
    /// data](crate::FailoverCore::is_newest_data_on_failed_disk).
    pub has_newest_data_on_failed_disk: bool,
}

/// The outcome of one request to one witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessReply {
    /// No valid answer arrived in time.
    Silent,
    /// The witness has lost its state, and gives no vote until it has been brought up to date. It
    /// counts as silent.
    Abstained { revision: u64 },
    /// The witness has answered.
    Answered {
        /// Whether the witness granted the request.
        granted: bool,
        /// The token of the witness's vote, if this node holds that vote.
        own_token: Option<VoteToken>,
        /// Whether another node holds the witness's vote.
        held_by_other: bool,
        /// The revision of the witness's record. It is 0 for a witness of a release without
        /// revisions.
        revision: u64,
        /// What the witness had stored about this node before the request. It is the default if the
        /// witness knows nothing.
        known_report: MasterReport,
    },
}

/// An output of the failover core: something that its caller has to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CoreAction {
    /// Sends one request to one witness. The caller answers with exactly one
    /// [`CoreEvent::WitnessReplied`], at the latest when the timeout expires.
    QueryWitness {
        /// Identifies the query. The requests of one query to all witnesses share it.
        query_id: u64,
        /// The index of the witness, which is its bit in a `WitnessMask`.
        witness: u8,
        verb: WitnessVerb,
        /// The token of the claim, or 0 for a request that refers to none.
        token: VoteToken,
        context: RequestContext,
        /// Unless it is 0, the uptime before which the request must not be sent, which gives the
        /// other master a head start. Such a request is sent only if the peer is still lost by
        /// then.
        not_before: Millis,
        timeout: Millis,
    },
    /// Sends this node's report to the peer's HA agent. The caller answers with exactly one
    /// [`CoreEvent::PeerReplied`], at the latest when the timeout has passed since it sent the
    /// report.
    QueryPeer {
        report: MasterReport,
        /// Whether the caller also reads the last record of the journal on DRBD's backing disk, and
        /// asks whether the peer has it.
        compares_journals: bool,
        timeout: Millis,
    },
    /// Reads a position that DRBD's backing disk has reached, and would keep after a power cut. The
    /// caller answers with [`CoreEvent::DiskPositionRead`].
    ReadDiskPosition,
    /// Find out why DRBD is `StandAlone`, and answer with [`CoreEvent::StandAloneCauseRead`].
    ReadStandAloneCause,
    /// Answers DRBD's fence request. `true` lets this node stay or become Primary without its peer.
    AnswerFence(bool),
    /// Runs a step. The caller reports its end with [`CoreEvent::StepFinished`].
    RunStep(FailoverStep),
    /// Reboots the machine at once, because it cannot release the volume.
    SelfFence,
    /// Sets the result of keepalived's health check.
    SetHealthy(bool),
    /// Sets whether this node serves. A node that serves has a higher VRRP priority than any node
    /// that does not.
    SetServing(bool),
    /// Writes the persistent state to disk, because it has changed. The checkpoint is written last,
    /// and the caller then sends [`Notification::CheckpointSaved`].
    PersistState,
    /// Reports an event, for the log and for alerts.
    Report(StatusEvent),
}
