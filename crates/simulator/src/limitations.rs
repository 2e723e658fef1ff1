//! The documented limitations of failover, which are the only excuses for a violation. The main type is [`Limitation`].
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
}

impl Limitation {
    pub const ALL: [Limitation; 12] = [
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
    ];

    /// Returns the sentence by which the manual states this limitation.
    pub fn text(self) -> &'static str {
        match self {
            Self::DiskFailsWithSecondFailure => {
                "If a master's disk fails, and a second failure follows before that is recorded, outdated data may be served."
            }
            Self::MasterLostBeforeRelease => {
                "If a master is lost just before it releases votes that it does not need, the other master cannot continue alone."
            }
            Self::PrimaryBesideDisklessHolder => {
                "If the master with the votes loses its disk and reconnects while its peer is Primary, DRBD may report a split brain."
            }
            Self::RecentSnapshot => "A rollback to a snapshot that was taken after the master's last recorded checkpoint is not detected.",
            Self::RollbackWithoutEvidence => {
                "A rollback is detected too late if no node that knows a later checkpoint answers before DRBD comes up."
            }
            Self::OnlyCopyRolledBack => {
                "If the master with the only up-to-date copy is rolled back, an operator must choose the data to keep."
            }
            Self::NotProvablyOlder => {
                "If the masters were not in sync for 45 seconds after the snapshot, an operator may have to discard the restored copy."
            }
            Self::BothMastersRolledBack => "If both masters are rolled back, an operator must choose the data to keep.",
            Self::WitnessForgotUnnoticed => {
                "A restored witness may vote for the wrong master until a master that remembers its newer vote reaches it."
            }
            Self::NoQuorum => {
                "Unless a majority of the witnesses has its state, only an operator can make a standby serve without its peer."
            }
            Self::ForcedFailoverUnrecorded => {
                "If the old master returns before the witnesses have recorded a forced failover, it may serve outdated data."
            }
            Self::OlderRelease => {
                "While a node runs an older release, a rollback or a lost vote may go unnoticed, or may need an operator."
            }
        }
    }
}
