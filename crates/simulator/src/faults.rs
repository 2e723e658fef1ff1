//! Faults: what can happen to the cluster, by itself and by people.

use takeover::{Lists, Ms};

use crate::odds::{self, Kind};
use crate::random::Random;
use crate::{MACHINES, MASTERS, WITNESSES};

/// Which master: by its number, or by what it does when the fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    Master(usize),
    Active,
    Standby,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    Power(Who),
    /// From one machine to another, each way alone.
    Links(Vec<(usize, usize)>),
    /// Cut off from everybody.
    CutOff(Who),
    /// The masters do not hear each other; or only the first is not heard.
    MastersCut,
    NotHeard(Who),
    /// keepalived's messages are lost, the rest gets through.
    Adverts(Who),
    SlowNetwork(Ms),
    /// One packet in so many is lost.
    LostPackets(u64),
    SlowWitnesses(Vec<usize>),
    WitnessesOff(Vec<usize>),
    /// A witness lost its disk, and with it the vote.
    WitnessForgets(usize),
    /// Every request fails. Works again after a boot.
    Disk(Who),
    /// Detached from DRBD, then attached again.
    Detached(Who),
    /// It does not answer any more, without an error, until a boot.
    DiskHangs(Who),
    /// The file system shuts itself down.
    FileSystem(Who),
    /// The machine stands still, with or without its clock.
    Frozen(Who, bool),
    MasterEnds,
    /// It sleeps for ever, or is busy.
    MasterHangs(bool),
    /// mfsmaster does not start on this master.
    CannotStart(Who),
    /// What is repaired before mfsmaster serves on this master takes so long.
    StartsLate(Who, Ms),
    /// The program that holds the core is killed, and started again.
    ProgramKilled(Who),
    /// systemd starts it again.
    KeepalivedKilled(Who),
    /// keepalived elects nobody here until it is started again.
    KeepalivedDeaf(Who),
    /// keepalived's interface is down; DRBD and the witnesses have another.
    Cable(Who),
    /// keepalived hears somebody with a higher priority.
    Outranked(Who),
    AddressRemoved,
    AddressDoubled,
    /// Off, then back with its disk, or all disks, as they were so long ago.
    RolledBack(Who, Ms, bool),
    /// A standby that is shut down notes that its data get old, and the other side knows it.
    CleanStop(Who),
    /// Its volume is another cluster's, until a person lets it copy everything.
    ForeignData(Who),
    PlannedMove,
    /// mfsctl is killed in a planned move: before it lets the active master go, or after that.
    MoveCutOff(bool),
    Hold(Who),
    Restart,
    StayDown(Who),
    /// A person takes DRBD down on the standby; or only disconnects it.
    TakenDown(Who, bool),
    /// The active master is off for good, a person thinks, and lets the other one take over.
    Force,
    NewWitnesses(Lists),
}

impl Fault {
    /// Whether the service may move for it.
    pub fn is_a_cause(&self) -> bool {
        !matches!(
            self,
            Fault::MastersCut
                | Fault::Adverts(_)
                | Fault::WitnessesOff(_)
                | Fault::WitnessForgets(_)
                | Fault::AddressRemoved
                | Fault::AddressDoubled
                | Fault::StartsLate(..)
                | Fault::Hold(_)
                | Fault::NewWitnesses(_)
        )
    }
    /// Whether the active master stays where this is the only fault; its masters are named by their numbers.
    pub fn is_mild(&self, active: usize) -> bool {
        match self {
            Fault::Restart | Fault::MasterEnds | Fault::MasterHangs(true) | Fault::ProgramKilled(_) | Fault::CannotStart(_) => true,
            Fault::Power(who)
            | Fault::Disk(who)
            | Fault::Detached(who)
            | Fault::Frozen(who, _)
            | Fault::KeepalivedKilled(who)
            | Fault::KeepalivedDeaf(who)
            | Fault::RolledBack(who, ..)
            | Fault::CleanStop(who)
            | Fault::TakenDown(who, _)
            | Fault::StayDown(who) => *who != Who::Master(active),
            _ => false,
        }
    }
    pub fn any(random: &mut Random) -> (Fault, Ms) {
        let node = random.index(MASTERS);
        let who = Who::Master(node);
        let (least, most) = random.weighted(odds::LASTS);
        let time = random.range(least, most);
        let long = time >= 15_000;
        let fault = match random.weighted(odds::FAULTS) {
            Kind::Power => Fault::Power(who),
            Kind::MastersCut => Fault::MastersCut,
            Kind::OneWay => Fault::Links(vec![(node, 1 - node)]),
            Kind::CutOff => Fault::CutOff(who),
            Kind::NotHeard => Fault::NotHeard(who),
            Kind::WitnessCut => {
                let witness = MASTERS + random.index(WITNESSES);
                Fault::Links(vec![(node, 1 - node), (1 - node, node), (node, witness), (witness, node)])
            }
            Kind::Adverts => Fault::Adverts(who),
            Kind::SlowNetwork => Fault::SlowNetwork(random.range(20, 2_500)),
            Kind::LostPackets => Fault::LostPackets(random.range(2, 20)),
            Kind::SlowWitnesses => Fault::SlowWitnesses((0..WITNESSES).filter(|_| !random.one_in(3)).collect()),
            Kind::WitnessOff => Fault::WitnessesOff(vec![random.index(WITNESSES)]),
            Kind::WitnessForgets => Fault::WitnessForgets(random.index(WITNESSES)),
            // Its end is a boot by a person, who needs a while.
            Kind::Disk => return (Fault::Disk(who), time + 15_000),
            Kind::Detached => Fault::Detached(who),
            Kind::DiskHangs => return (Fault::DiskHangs(Who::Active), time + 120_000),
            Kind::FileSystem => Fault::FileSystem(Who::Active),
            Kind::Frozen => Fault::Frozen(who, random.one_in(2)),
            Kind::MasterEnds => Fault::MasterEnds,
            Kind::MasterHangs => Fault::MasterHangs(!long),
            Kind::CannotStart => Fault::CannotStart(who),
            Kind::StartsLate => Fault::StartsLate(who, random.range(1_000, 20_000)),
            Kind::ProgramKilled => Fault::ProgramKilled(who),
            Kind::KeepalivedKilled => return (Fault::KeepalivedKilled(who), 2_000),
            Kind::KeepalivedDeaf => Fault::KeepalivedDeaf(Who::Standby),
            Kind::AddressRemoved => Fault::AddressRemoved,
            Kind::AddressDoubled => Fault::AddressDoubled,
            Kind::RolledBack => return (Fault::RolledBack(who, random.range(65_000, 90_000), random.one_in(2)), time + 5_000),
            Kind::CleanStop => Fault::CleanStop(Who::Standby),
            Kind::CleanReboot => return (Fault::CleanStop(who), 2_000),
            Kind::PlannedMove => return (Fault::PlannedMove, time.max(15_000)),
            Kind::MoveCutOff => return (Fault::MoveCutOff(random.one_in(2)), time.max(15_000)),
            Kind::Hold => Fault::Hold(who),
            Kind::Restart => Fault::Restart,
            Kind::StayDown => Fault::StayDown(who),
            Kind::TakenDown => Fault::TakenDown(Who::Standby, random.one_in(2)),
            Kind::Force => return (Fault::Force, time + 20_000),
            Kind::NewWitnesses => return (Fault::NewWitnesses(new_witnesses(random)), time.min(20_000)),
        };
        (fault, time)
    }
}

/// One is replaced, or two are added.
fn new_witnesses(random: &mut Random) -> Lists {
    Lists { now: random.pick(&[0b0_1011, 0b0_1110, 0b1_1111]), before: Some(crate::FIRST_WITNESSES), earlier: &[] }
}

pub fn all_links_of(machine: usize) -> Vec<(usize, usize)> {
    (0..MACHINES).filter(|&other| other != machine).flat_map(|other| [(other, machine), (machine, other)]).collect()
}
