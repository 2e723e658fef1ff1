//! How often each fault comes, how long it lasts, and how slow things are. Far denser than in life: faults meet each other here.
//! A number before a thing is its weight.

use takeover::Ms;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Power,
    MastersCut,
    OneWay,
    CutOff,
    NotHeard,
    /// The masters do not hear each other, and one of them does not hear a witness.
    WitnessCut,
    Adverts,
    SlowNetwork,
    LostPackets,
    SlowWitnesses,
    WitnessOff,
    WitnessForgets,
    Disk,
    Detached,
    DiskHangs,
    FileSystem,
    Frozen,
    MasterEnds,
    MasterHangs,
    CannotStart,
    StartsLate,
    ProgramKilled,
    KeepalivedKilled,
    KeepalivedDeaf,
    AddressRemoved,
    AddressDoubled,
    RolledBack,
    CleanStop,
    CleanReboot,
    PlannedMove,
    MoveCutOff,
    Hold,
    Restart,
    StayDown,
    TakenDown,
    Force,
    NewWitnesses,
}

pub const FAULTS: &[(u64, Kind)] = &[
    (20, Kind::Power),
    (5, Kind::MastersCut),
    (2, Kind::OneWay),
    (3, Kind::CutOff),
    (2, Kind::NotHeard),
    (2, Kind::WitnessCut),
    (4, Kind::Adverts),
    (4, Kind::SlowNetwork),
    (4, Kind::LostPackets),
    (12, Kind::SlowWitnesses),
    (4, Kind::WitnessOff),
    (2, Kind::WitnessForgets),
    (10, Kind::Disk),
    (3, Kind::Detached),
    (1, Kind::DiskHangs),
    (2, Kind::FileSystem),
    (4, Kind::Frozen),
    (3, Kind::MasterEnds),
    (3, Kind::MasterHangs),
    (2, Kind::CannotStart),
    (1, Kind::StartsLate),
    (3, Kind::ProgramKilled),
    (2, Kind::KeepalivedKilled),
    (2, Kind::KeepalivedDeaf),
    (2, Kind::AddressRemoved),
    (2, Kind::AddressDoubled),
    (3, Kind::RolledBack),
    // People.
    (4, Kind::CleanStop),
    (3, Kind::CleanReboot),
    (5, Kind::PlannedMove),
    (2, Kind::MoveCutOff),
    (2, Kind::Hold),
    (2, Kind::Restart),
    (2, Kind::StayDown),
    (1, Kind::TakenDown),
    (2, Kind::Force),
    (2, Kind::NewWitnesses),
];

/// How many faults a run has, and how soon after one the next may begin.
pub const COUNT: &[(u64, u64)] = &[(1, 1), (1, 2), (1, 3), (1, 4)];
pub const PAUSE: &[(u64, Ms)] = &[(1, 500), (1, 5_000), (1, 30_000), (1, 100_000)];
/// How long one lasts: up to the second number.
pub const LASTS: &[(u64, (Ms, Ms))] = &[(1, (200, 15_000)), (1, (15_000, 120_000))];
/// One run in so many has the faults of one of `meetings.rs` instead.
pub const MEETING: u64 = 16;
/// One run in so many does not end with the loss of the active master when all has been well for a while.
pub const NO_LAST_LOSS: u64 = 2;
/// One run in so many is watched to its end, though all is well.
pub const WATCHED: u64 = 16;

/// mfsmaster reads its metadata: ten thousand files, millions, a hundred million.
pub const LOADING: &[(u64, (Ms, Ms))] = &[(12, (500, 3_000)), (3, (3_000, 15_000)), (1, (60_000, 240_000))];
/// One cluster in so many has DRBD 9.
pub const DRBD_9: u64 = 4;

pub const BOOT: (Ms, Ms) = (8_000, 40_000);
/// A witness writes its vote down.
pub const WITNESS_WRITES: (Ms, Ms) = (5, 60);
pub const SLOW_WITNESS_WRITES: (Ms, Ms) = (1_000, 15_000);
pub const STEP: (Ms, Ms) = (20, 300);
pub const DRBD_UP: (Ms, Ms) = (20, 1_500);
pub const STOP: (Ms, Ms) = (100, 1_500);
pub const HANDLER_BEGINS: (Ms, Ms) = (10, 60);
pub const NOTES_WRITTEN: (Ms, Ms) = (2, 30);
pub const RESYNC: (Ms, Ms) = (200, 20_000);
pub const FULL_RESYNC: (Ms, Ms) = (10_000, 60_000);
