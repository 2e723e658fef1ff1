//! The faults that can happen to the simulated cluster, by accident or through an operator. The
//! main type is [`InjectedFault`].

use failover_core::{Millis, WitnessMask};

use crate::probabilities::{self, RandomFaultKind};
use crate::random::SeededRng;
use crate::{MACHINE_COUNT, MASTER_COUNT, WITNESS_COUNT};

/// The master that a fault hits: given by its index, or by its role when the fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultTarget {
    Master(usize),
    Active,
    Standby,
}

/// The disks of a master that a snapshot brings back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RollbackScope {
    DrbdDisk,
    SystemDisk,
    BothDisks,
}

/// A failure or an operator's action that a schedule injects for some time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InjectedFault {
    PowerLoss(FaultTarget),
    /// Cuts the given links between machines, each in one direction.
    LinksCut(Vec<(usize, usize)>),
    /// Cuts a master off from all other machines.
    Isolated(FaultTarget),
    /// The masters cannot reach each other.
    MastersPartitioned,
    /// No machine reaches any other.
    SwitchSilent,
    /// A master receives packets, but nobody receives its own.
    OutgoingCut(FaultTarget),
    /// The VRRP adverts of a master are lost, while all other traffic gets through.
    AdvertsLost(FaultTarget),
    /// Adds this latency to every packet.
    SlowNetwork(Millis),
    /// One packet in this many is lost.
    LostPackets(u64),
    SlowWitnesses(Vec<usize>),
    WitnessesOff(Vec<usize>),
    /// A witness loses its disk, and with it its vote.
    WitnessLosesDisk(usize),
    /// A witness loses power, and returns with its disk as it was this long before.
    WitnessRolledBack(usize, Millis),
    /// Every request to the disk fails, until a reboot.
    DiskFails(FaultTarget),
    /// The disk is detached from DRBD, and later attached again.
    DiskDetached(FaultTarget),
    /// The disk stops answering, without an error, until a reboot.
    DiskHangs(FaultTarget),
    /// The file system shuts itself down.
    FileSystemShutdown(FaultTarget),
    /// The whole machine is suspended. The flag is true if its clock stops too.
    Suspended(FaultTarget, bool),
    /// mfsmaster exits on the active master.
    MasterExits,
    /// mfsmaster stops answering. The flag is true if it sleeps for ever, and false if it is busy.
    MasterHangs(bool),
    /// mfsmaster does not start on this master.
    CannotStart(FaultTarget),
    /// The repairs before a start of mfsmaster on this master take this much extra time.
    SlowStart(FaultTarget, Millis),
    /// mfsmaster's final save on this master takes longer than a minute.
    LongSave(FaultTarget),
    /// The HA agent replaces that of an older release, so it starts without a rollback check
    /// although DRBD is up.
    AgentUpgraded(FaultTarget),
    /// The standby is replaced by a new machine with empty disks.
    StandbyReinstalled,
    /// An operator declares the peer of this master dead, although it works.
    MistakenSeizure(FaultTarget),
    /// The HA agent is killed, and started again when the fault ends.
    AgentKilled(FaultTarget),
    /// The HA agent's process is stopped, until the fault ends or systemd's watchdog kills it.
    AgentFrozen(FaultTarget),
    /// Each write of the HA agent's state takes seconds.
    SlowSystemDisk(FaultTarget),
    /// A state file of the HA agent cannot be read.
    StateUnreadable(FaultTarget),
    /// An HA agent that starts cannot read its checkpoint. An operator repairs the file, and
    /// restarts that agent.
    CheckpointUnreadable(FaultTarget),
    /// keepalived is killed, and systemd starts it again.
    KeepalivedKilled(FaultTarget),
    /// keepalived does not elect this master until it is restarted.
    KeepalivedStuck(FaultTarget),
    /// keepalived's interface is down, while DRBD and the witnesses use another one.
    VrrpInterfaceDown(FaultTarget),
    /// keepalived receives adverts with a higher priority than its own.
    Outranked(FaultTarget),
    /// Somebody removes the virtual IP from the active master.
    VipRemoved,
    /// Somebody adds the virtual IP to the standby.
    VipDuplicated,
    /// A master loses power, and returns with disks as they were this long before.
    RolledBack(FaultTarget, Millis, RollbackScope),
    /// A master is shut down cleanly. A standby marks its data as outdated then, and its peer
    /// learns of that.
    CleanShutdown(FaultTarget),
    /// A master's volume is that of another cluster, until an operator starts a full resync.
    ForeignData(FaultTarget),
    Switchover,
    /// mfsctl is killed during a switchover: after it has committed it if the flag is true, and
    /// before that otherwise.
    SwitchoverInterrupted(bool),
    /// An operator pauses failover on this master, and either ends that or lets it expire.
    Hold(FaultTarget),
    /// An operator restarts mfsmaster on the active master.
    MasterRestart,
    /// An operator stops this master on purpose.
    StayDown(FaultTarget),
    /// An operator takes DRBD down on the standby or, if the flag is false, only disconnects it.
    DrbdTakenDown(FaultTarget, bool),
    /// The active master loses power. An operator takes it for permanently dead, and forces the
    /// standby to take over.
    ForcedFailover,
    /// An operator changes the set of witnesses to these.
    NewWitnesses(WitnessMask),
}

impl InjectedFault {
    /// Returns whether this fault can be a reason for the service to move to the other master.
    pub fn can_justify_failover(&self) -> bool {
        !matches!(
            self,
            InjectedFault::MastersPartitioned
                | InjectedFault::AdvertsLost(_)
                | InjectedFault::WitnessesOff(_)
                | InjectedFault::WitnessLosesDisk(_)
                | InjectedFault::WitnessRolledBack(..)
                | InjectedFault::SlowSystemDisk(_)
                | InjectedFault::VipRemoved
                | InjectedFault::VipDuplicated
                | InjectedFault::SlowStart(..)
                | InjectedFault::Hold(_)
                | InjectedFault::NewWitnesses(_)
                | InjectedFault::MistakenSeizure(_)
        )
    }
    /// Returns whether the master `active` must stay active if this is the only fault. The fault's
    /// target must already be resolved to an index.
    pub fn is_tolerated_alone(&self, active: usize) -> bool {
        match self {
            InjectedFault::MasterRestart
            | InjectedFault::MasterExits
            | InjectedFault::MasterHangs(true)
            | InjectedFault::AgentKilled(_)
            | InjectedFault::AgentFrozen(_)
            | InjectedFault::StateUnreadable(_)
            | InjectedFault::CheckpointUnreadable(_)
            | InjectedFault::CannotStart(_) => true,
            InjectedFault::PowerLoss(target)
            | InjectedFault::DiskFails(target)
            | InjectedFault::DiskDetached(target)
            | InjectedFault::Suspended(target, _)
            | InjectedFault::KeepalivedKilled(target)
            | InjectedFault::KeepalivedStuck(target)
            | InjectedFault::RolledBack(target, ..)
            | InjectedFault::CleanShutdown(target)
            | InjectedFault::DrbdTakenDown(target, _)
            | InjectedFault::StayDown(target) => *target != FaultTarget::Master(active),
            _ => false,
        }
    }
    /// Draws a fault and its duration with the weights in the module `probabilities`.
    pub fn random(random: &mut SeededRng) -> (InjectedFault, Millis) {
        let node = random.index(MASTER_COUNT);
        let target = FaultTarget::Master(node);
        let (shortest, longest) = random.pick_weighted(probabilities::FAULT_DURATION_WEIGHTS);
        let duration = random.range(shortest, longest);
        let long = duration >= 15_000;
        let fault = match random.pick_weighted(probabilities::FAULT_WEIGHTS) {
            RandomFaultKind::PowerLoss => InjectedFault::PowerLoss(target),
            RandomFaultKind::MastersPartitioned => InjectedFault::MastersPartitioned,
            RandomFaultKind::OneWayCut => InjectedFault::LinksCut(vec![(node, 1 - node)]),
            RandomFaultKind::Isolated => InjectedFault::Isolated(target),
            RandomFaultKind::OutgoingCut => InjectedFault::OutgoingCut(target),
            RandomFaultKind::WitnessCut => {
                let witness = MASTER_COUNT + random.index(WITNESS_COUNT);
                InjectedFault::LinksCut(vec![
                    (node, 1 - node),
                    (1 - node, node),
                    (node, witness),
                    (witness, node),
                ])
            }
            RandomFaultKind::AdvertsLost => InjectedFault::AdvertsLost(target),
            RandomFaultKind::SlowNetwork => InjectedFault::SlowNetwork(random.range(20, 2_500)),
            RandomFaultKind::LostPackets => InjectedFault::LostPackets(random.range(2, 20)),
            RandomFaultKind::SlowWitnesses => InjectedFault::SlowWitnesses(
                (0..WITNESS_COUNT).filter(|_| !random.one_in(3)).collect(),
            ),
            RandomFaultKind::WitnessOff => {
                InjectedFault::WitnessesOff(vec![random.index(WITNESS_COUNT)])
            }
            RandomFaultKind::WitnessLosesDisk => {
                InjectedFault::WitnessLosesDisk(random.index(WITNESS_COUNT))
            }
            RandomFaultKind::WitnessRolledBack => InjectedFault::WitnessRolledBack(
                random.index(WITNESS_COUNT),
                random_snapshot_age(random),
            ),
            // This fault ends when an operator reboots the machine, which takes a while.
            RandomFaultKind::DiskFails => {
                return (InjectedFault::DiskFails(target), duration + 15_000);
            }
            RandomFaultKind::DiskDetached => InjectedFault::DiskDetached(target),
            RandomFaultKind::DiskHangs => {
                return (InjectedFault::DiskHangs(FaultTarget::Active), duration + 120_000);
            }
            RandomFaultKind::FileSystemShutdown => {
                InjectedFault::FileSystemShutdown(FaultTarget::Active)
            }
            RandomFaultKind::Suspended => InjectedFault::Suspended(target, random.one_in(2)),
            RandomFaultKind::MasterExits => InjectedFault::MasterExits,
            RandomFaultKind::MasterHangs => InjectedFault::MasterHangs(!long),
            RandomFaultKind::CannotStart => InjectedFault::CannotStart(target),
            RandomFaultKind::SlowStart => {
                InjectedFault::SlowStart(target, random.range(1_000, 20_000))
            }
            RandomFaultKind::AgentKilled => InjectedFault::AgentKilled(target),
            RandomFaultKind::AgentFrozen => InjectedFault::AgentFrozen(target),
            RandomFaultKind::SlowSystemDisk => InjectedFault::SlowSystemDisk(target),
            RandomFaultKind::StateUnreadable if duration % 2 == 1 => {
                InjectedFault::CheckpointUnreadable(target)
            }
            RandomFaultKind::StateUnreadable => InjectedFault::StateUnreadable(target),
            RandomFaultKind::KeepalivedKilled => {
                return (InjectedFault::KeepalivedKilled(target), 2_000);
            }
            RandomFaultKind::KeepalivedStuck => {
                InjectedFault::KeepalivedStuck(FaultTarget::Standby)
            }
            RandomFaultKind::VipRemoved => InjectedFault::VipRemoved,
            RandomFaultKind::VipDuplicated => InjectedFault::VipDuplicated,
            RandomFaultKind::RolledBack => {
                let scope = random.pick(&[
                    RollbackScope::DrbdDisk,
                    RollbackScope::SystemDisk,
                    RollbackScope::BothDisks,
                ]);
                return (
                    InjectedFault::RolledBack(target, random_snapshot_age(random), scope),
                    duration + 5_000,
                );
            }
            RandomFaultKind::CleanShutdown => InjectedFault::CleanShutdown(FaultTarget::Standby),
            RandomFaultKind::CleanReboot => return (InjectedFault::CleanShutdown(target), 2_000),
            RandomFaultKind::Switchover => {
                return (InjectedFault::Switchover, duration.max(15_000));
            }
            RandomFaultKind::SwitchoverInterrupted => {
                return (
                    InjectedFault::SwitchoverInterrupted(random.one_in(2)),
                    duration.max(15_000),
                );
            }
            RandomFaultKind::Hold => InjectedFault::Hold(target),
            RandomFaultKind::MasterRestart => InjectedFault::MasterRestart,
            RandomFaultKind::StayDown => InjectedFault::StayDown(target),
            RandomFaultKind::DrbdTakenDown => {
                InjectedFault::DrbdTakenDown(FaultTarget::Standby, random.one_in(2))
            }
            RandomFaultKind::ForcedFailover => {
                return (InjectedFault::ForcedFailover, duration + 20_000);
            }
            RandomFaultKind::NewWitnesses => {
                return (
                    InjectedFault::NewWitnesses(random_witness_change(random)),
                    duration.min(20_000),
                );
            }
        };
        (fault, duration)
    }
}

/// Returns another set of witnesses. Compared with the usual three, one or two are replaced, or two
/// are added.
fn random_witness_change(random: &mut SeededRng) -> WitnessMask {
    random.pick(&[0b0_1011, 0b0_1110, 0b1_1100, 0b1_1111])
}

/// Draws how long before a rollback its snapshot was taken.
fn random_snapshot_age(random: &mut SeededRng) -> Millis {
    random.range(probabilities::SNAPSHOT_AGE.0, probabilities::SNAPSHOT_AGE.1)
}

/// Returns the links between `machine` and every other machine, in both directions.
pub fn all_links_of_machine(machine: usize) -> Vec<(usize, usize)> {
    (0..MACHINE_COUNT)
        .filter(|&other| other != machine)
        .flat_map(|other| [(other, machine), (machine, other)])
        .collect()
}
