//! The typed events and causes that the core reports. Callers match on the variants; each `message`
//! is for display only.

/// Something that the core has noticed or completed, reported in
/// [`CoreAction::Report`](crate::CoreAction::Report).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatusEvent {
    /// A promotion has completed: mfsmaster serves here.
    Promoted,
    /// A demotion has completed: this node is Secondary.
    Demoted,
    /// A fault begins, and keeps this node from serving until it expires.
    FaultRaised(FaultCause),
    /// The health check has failed twice in a row.
    BecameUnhealthy(HealthProblem),
    /// mfsmaster has exited unexpectedly, and is started again on this node.
    MasterRestarting,
    /// mfsmaster hangs and is killed. It may be started again on this node.
    MasterHangs,
    /// A majority of the witnesses lets this node continue without its peer.
    VotesWon,
    /// This Primary has not won a quorum in time, and waits for one with its writes suspended.
    WaitingForQuorum,
    /// A forced demotion begins.
    DemotionForced(ForcedDemotionCause),
    /// The peer has reconnected while DRBD's fencing request was pending.
    PeerReturned,
    /// The DRBD disk lacks changes that it had before.
    DiskRolledBack,
    /// The peer or a witness knows a later checkpoint of this node than its system disk has.
    SystemRolledBack,
    /// An operator's command is not allowed in the current state, and has changed nothing.
    CommandRefused(RefusalReason),
}

impl StatusEvent {
    /// Describes the event in a short sentence.
    pub fn message(self) -> &'static str {
        match self {
            Self::Promoted => "this node is active",
            Self::Demoted => "this node is passive",
            Self::FaultRaised(cause) => cause.message(),
            Self::BecameUnhealthy(problem) => problem.message(),
            Self::MasterRestarting => "mfsmaster ended: starting it again here",
            Self::MasterHangs => "mfsmaster hangs",
            Self::VotesWon => "this node has the votes: it goes on without its peer",
            Self::WaitingForQuorum => {
                "this node has neither its peer nor a quorum, and waits with its writes suspended"
            }
            Self::DemotionForced(cause) => cause.message(),
            Self::PeerReturned => "the peer is back",
            Self::DiskRolledBack => {
                "the DRBD disk of this node was rolled back, and lacks changes that it had before"
            }
            Self::SystemRolledBack => {
                "the system disk of this node was rolled back: it does not serve until the masters \
                 are in sync"
            }
            Self::CommandRefused(reason) => reason.message(),
        }
    }
}

/// Why the core refuses an operator's command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalReason {
    /// The command applies only to the Primary.
    NotPrimary,
    /// The command does not apply to the Primary.
    IsPrimary,
    /// The masters are not connected with both disks up to date.
    NotInSync,
    /// The peer is lost, or its disk is not up to date.
    PeerNotUpToDate,
    /// The command declares the peer dead, but it is connected.
    PeerConnected,
    /// The local disk is not up to date.
    DiskNotUpToDate,
    /// A hold or a requested restart of mfsmaster pauses failover.
    Paused,
    /// A promotion or a demotion is in progress, in this process or in another.
    Busy,
    /// This Primary waits for a quorum.
    WaitingForQuorum,
    /// An operator has stopped this node.
    StoppedByOperator,
    /// No operator has stopped this node.
    NotStopped,
    /// No switchover has begun, or its time is over.
    NoSwitchover,
    /// The DRBD disk is not known to be rolled back.
    NotRolledBack,
    /// Another node knows a later list of witnesses than this node's settings have.
    WitnessListOutdated,
}

impl RefusalReason {
    /// Describes the refusal in a short sentence.
    pub fn message(self) -> &'static str {
        match self {
            Self::NotPrimary => "refused: this node is not Primary",
            Self::IsPrimary => "refused: this node is Primary",
            Self::NotInSync => "refused: the masters are not in sync",
            Self::PeerNotUpToDate => "refused: the peer is not up to date",
            Self::PeerConnected => "refused: the peer is connected",
            Self::DiskNotUpToDate => "refused: the disk is not up to date",
            Self::Paused => "refused: automatic failover is paused",
            Self::Busy => "refused: a promotion or demotion is in progress",
            Self::StoppedByOperator => "refused: this node is stopped on purpose",
            Self::WaitingForQuorum => "refused: this node waits for a quorum",
            Self::NotStopped => "refused: this node is not stopped on purpose",
            Self::NoSwitchover => "refused: there is no switchover",
            Self::NotRolledBack => "refused: the disk of this node was not rolled back",
            Self::WitnessListOutdated => "refused: the list of witnesses on this node is outdated",
        }
    }
}

/// What has caused a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultCause {
    /// An operator has excluded this node from the next election.
    Declined,
    /// mfsmaster has exited, and may not be started again on this node.
    MasterExited,
    /// mfsmaster hangs, and may not be started again on this node.
    MasterHung,
    /// A requested restart of mfsmaster has failed.
    RestartFailed,
    /// A step of the promotion has failed.
    PromotionStepFailed,
    /// The promotion has timed out waiting for the peer's demotion.
    PeerStaysPrimary,
    /// The promotion was refused because the local disk is missing, or is not known to be up to
    /// date.
    LocalDataStale,
    /// The promotion was refused because the witnesses did not vote for this node.
    VotesDenied,
}

impl FaultCause {
    /// Describes the cause in a short sentence.
    pub fn message(self) -> &'static str {
        match self {
            Self::Declined => "declined by a person",
            Self::MasterExited => "mfsmaster ended",
            Self::MasterHung => "mfsmaster hangs, and may not be started again",
            Self::RestartFailed => "mfsmaster could not be restarted",
            Self::PromotionStepFailed => "the promotion failed",
            Self::PeerStaysPrimary => "the peer stays Primary",
            Self::LocalDataStale => "the peer may have newer data",
            Self::VotesDenied => {
                "the witnesses do not name this node: the peer may have newer data"
            }
        }
    }
}

/// Why a node fails its health check, and so may neither stay nor become the active master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HealthProblem {
    /// An operator has stopped this node.
    StoppedByOperator,
    /// A forced demotion is in progress.
    DemotionForced,
    /// A fault has not expired yet.
    FaultActive,
    /// This node lets the peer win the election for a switchover.
    Switchover,
    /// The DRBD resource is not configured.
    DrbdDown,
    /// An operator has forced a failover to the peer, which took this node's votes.
    VotesSeized,
    /// The Primary has lost its disk.
    DiskMissing,
    /// The peer's disk has changes that the local one lacks.
    PeerHasNewerData,
    /// The metadata file system is mounted, but has shut down.
    FileSystemShutDown,
    /// mfsmaster's client port is closed on the active master.
    MasterNotListening,
    /// mfsmaster listens, but has not answered for too long.
    MasterUnresponsive,
    /// This node reaches neither its peer nor a quorum of the witnesses.
    NoQuorum,
    /// A state file that may forbid a promotion cannot be read.
    StateUnreadable,
    /// The standby's disk state or connection state does not allow a promotion.
    ReplicaNotPromotable,
    /// The masters are in sync again, but the peer has not released its votes yet.
    PeerReleasingVotes,
    /// The peer and the witnesses have not been asked yet whether this node was rolled back.
    RollbackCheckPending,
    /// The DRBD disk was rolled back to a snapshot.
    DiskRolledBack,
    /// This node has used a later set of witnesses than its settings name.
    WitnessListOutdated,
    /// This node cannot confirm its votes, and a witness votes for the peer.
    VotesContested,
}

impl HealthProblem {
    /// Describes the problem in a short sentence.
    pub fn message(self) -> &'static str {
        match self {
            Self::StoppedByOperator => "stopped on purpose",
            Self::DemotionForced => "it is stepping down after the loss of its peer",
            Self::FaultActive => "a fault keeps it from serving for a while",
            Self::Switchover => "planned move to the peer",
            Self::DrbdDown => "DRBD is not up",
            Self::VotesSeized => "a person let the peer take over",
            Self::DiskMissing => "the disk is missing",
            Self::PeerHasNewerData => "the peer has newer data",
            Self::FileSystemShutDown => "the file system is shut down after an error",
            Self::MasterNotListening => "mfsmaster does not listen",
            Self::MasterUnresponsive => "mfsmaster does not answer",
            Self::NoQuorum => "neither the peer nor a majority of the witnesses can be reached",
            Self::StateUnreadable => "a state file cannot be read",
            Self::ReplicaNotPromotable => "the disk, or replication, is not fit to take over",
            Self::PeerReleasingVotes => "the peer is about to give back its votes",
            Self::RollbackCheckPending => "it is checking whether it was restored from a snapshot",
            Self::DiskRolledBack => "its DRBD disk was rolled back, and must be resynchronised",
            Self::WitnessListOutdated => "its list of witnesses is outdated: run mfsctl provision",
            Self::VotesContested => {
                "it cannot confirm its quorum, and a witness votes for the peer"
            }
        }
    }
}

/// Why a Primary whose writes are suspended gives up its volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ForcedDemotionCause {
    /// The witnesses have voted for the peer.
    PeerHoldsVotes,
    /// This node has not won a quorum within the time that it may wait.
    QuorumTimeout,
    /// The masters reach each other again, but DRBD has refused to connect them.
    ConnectionRefused,
    /// This node is to be demoted for another reason, and the usual steps would block.
    DemotionBlocked,
}

impl ForcedDemotionCause {
    /// Describes the cause in a short sentence.
    pub fn message(self) -> &'static str {
        match self {
            Self::PeerHoldsVotes => "the witnesses have voted for the peer",
            Self::QuorumTimeout => "neither the peer nor a quorum was reached in time",
            Self::ConnectionRefused => "DRBD refuses the peer, which may have been promoted",
            Self::DemotionBlocked => "this node must stop serving while its writes are suspended",
        }
    }
}
