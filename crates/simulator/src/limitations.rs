//! The documented limitations of failover, which are the only excuses for a violation. The main
//! type is [`Limitation`].
//!
//! A test requires the user's manual to state each of them in the words of [`Limitation::text`].

/// A situation in which the guarantee does not hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Limitation {
    DiskFailsWithSecondFailure,
    MasterLostBeforeRelease,
    PrimaryBesideDisklessHolder,
    RecentSnapshot,
    RollbackWithoutEvidence,
    OnlyCopyRolledBack,
    NotProvablyOlder,
    BothMastersRolledBack,
    WitnessForgotUnnoticed,
    NoQuorum,
    ForcedFailoverUnrecorded,
    OlderRelease,
    BothMemoriesLost,
    TailGivenUp,
}

impl Limitation {
    pub const ALL: [Limitation; 14] = [
        Self::DiskFailsWithSecondFailure,
        Self::MasterLostBeforeRelease,
        Self::PrimaryBesideDisklessHolder,
        Self::RecentSnapshot,
        Self::RollbackWithoutEvidence,
        Self::OnlyCopyRolledBack,
        Self::NotProvablyOlder,
        Self::BothMastersRolledBack,
        Self::WitnessForgotUnnoticed,
        Self::NoQuorum,
        Self::ForcedFailoverUnrecorded,
        Self::OlderRelease,
        Self::BothMemoriesLost,
        Self::TailGivenUp,
    ];

    /// Returns the title and the text, in Markdown, by which the manual states this limitation.
    pub fn text(self) -> &'static str {
        match self {
            Self::DiskFailsWithSecondFailure => {
                "**Disk failure plus a second failure.** The disk of node1 fails. A second \
                 failure, such as a power cut, follows before the cluster has recorded the disk \
                 failure. A master may then serve outdated data."
            }
            Self::MasterLostBeforeRelease => {
                "**Failure before the votes are released.** Releasing the votes takes a moment. \
                 Example: node1 serves alone, node2 finishes its resync, and node1 fails within a \
                 second. The witnesses still vote for node1, so node2 cannot serve."
            }
            Self::PrimaryBesideDisklessHolder => {
                "**Reconnection without a disk.** Three conditions hold at once. (1) node1 has the \
                 votes, but has lost its disk. (2) node2 is DRBD Primary. (3) The masters are \
                 connected."
            }
            Self::RecentSnapshot => {
                "**Very recent snapshot.** You take a snapshot of node1, and roll it back before \
                 its next checkpoint, without a clean shutdown. The rollback is not detected until \
                 node1 has verified its volume as the standby."
            }
            Self::RollbackWithoutEvidence => {
                "**Rollback while other nodes are unreachable.** The nodes that could detect the \
                 rollback do not answer. node1 then serves its old data if node2 connects, or if \
                 you force a failover to it."
            }
            Self::OnlyCopyRolledBack => {
                "**Rollback of the only current copy.** Only node1 has the current data, and you \
                 roll node1 back. You must then choose which data to keep."
            }
            Self::NotProvablyOlder => {
                "**Snapshot without replication.** Automatic repair needs 45 consecutive seconds \
                 in sync after the snapshot. Example: node2 is off from the snapshot of node1 \
                 until the rollback. You may have to discard node1's data by hand."
            }
            Self::BothMastersRolledBack => {
                "**Rollback of both masters.** You roll back both node1 and node2. You must then \
                 choose which data to keep."
            }
            Self::WitnessForgotUnnoticed => {
                "**Rollback of a witness.** A witness votes for node1. You roll the witness back, \
                 so it forgets its vote. The witness may vote for node2 until a master informs it \
                 of the earlier vote."
            }
            Self::NoQuorum => {
                "**No quorum.** The cluster has no witnesses, or half or more of them have lost \
                 the record of their vote. If the active master then fails or is rolled back, you \
                 must force the failover."
            }
            Self::ForcedFailoverUnrecorded => {
                "**Early return after a forced failover.** You force a failover to node2. node1 \
                 returns before the witnesses have recorded the failover. node1 may then serve \
                 outdated data."
            }
            Self::OlderRelease => {
                "**Older mfsctl release.** A node still runs the HA software of an older release. \
                 The rollback of a master or witness may go undetected. You may also have to \
                 repair the rolled-back node by hand."
            }
            Self::BothMemoriesLost => {
                "**Both masters lose their memory.** With `ha.durability: memory`, both masters \
                 lose power or crash before the last changes are flushed. Neither has had time to \
                 save them on its system disk, or you replace or roll back that disk. Only the \
                 unflushed changes are lost."
            }
            Self::TailGivenUp => {
                "**Giving up the last changes.** With `ha.durability: memory`, node1 has lost its \
                 memory, and waits for the last changes from node2. You force node1 to serve \
                 without them. Only the unflushed changes are lost."
            }
        }
    }
}
