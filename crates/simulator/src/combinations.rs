//! Prepared combinations of faults that random schedules would produce once in a hundred thousand
//! runs, or never. The entry point is [`pick_combination`].

use crate::faults::FaultTarget::{Active, Master, Standby};
use crate::faults::InjectedFault as F;
use crate::faults::RollbackScope::{BothDisks, DrbdDisk, SystemDisk};
use crate::random::SeededRng;

/// A list of faults, each with its offset from the beginning and its duration, both in seconds.
pub type FaultCombination = Vec<(f64, F, f64)>;
pub type CombinationPicker = fn(&mut SeededRng) -> FaultCombination;

/// The number of combinations from which the first choice is made. Changing it gives the seeds of
/// regression tests other schedules.
const FIRST_CHOICE_COUNT: usize = 46;

/// Picks one combination, each with the same probability. This is reservoir sampling, so a
/// combination that is appended to the list changes only the seeds that pick it.
pub fn pick_combination(random: &mut SeededRng) -> FaultCombination {
    let mut combinations = all_fault_combinations();
    let first_choice = random.index(FIRST_CHOICE_COUNT);
    let replaces_choice =
        |index: &usize| SeededRng(random.0 ^ *index as u64).one_in(*index as u64 + 1);
    combinations.swap_remove(
        (FIRST_CHOICE_COUNT..combinations.len()).rfind(replaces_choice).unwrap_or(first_choice),
    )
}

/// Returns the first choice of [`pick_combination`], which no appended combination changes.
pub fn pick_first_choice(random: &mut SeededRng) -> FaultCombination {
    all_fault_combinations().swap_remove(random.index(FIRST_CHOICE_COUNT))
}

/// Returns every prepared combination.
fn all_fault_combinations() -> Vec<FaultCombination> {
    let witnesses_off = || F::WitnessesOff(vec![0, 1, 2]);
    // The masters cannot reach each other, and the second witness is the only one that both reach.
    let shared_witness = || F::LinksCut(vec![(0, 1), (1, 0), (0, 4), (4, 0), (1, 2), (2, 1)]);
    vec![
        // The master with the only good disk is off when the other one returns, whose disk failed
        // while its agent was down.
        vec![
            (0.0, F::CleanShutdown(Standby), 1.0),
            (5.0, F::AgentKilled(Active), 120.0),
            (80.0, F::DiskFails(Active), 60.0),
            (85.0, F::PowerLoss(Standby), 200.0),
        ],
        // The standby's disk fails while its agent is down, and the active master is cut off.
        vec![
            (0.0, F::AgentKilled(Standby), 60.0),
            (40.0, F::DiskDetached(Standby), 15.0),
            (41.5, F::Isolated(Active), 90.0),
        ],
        // The votes arrive after the peer has reconnected, and then the disk fails.
        vec![
            (0.0, F::SlowNetwork(1_330), 4.8),
            (7.3, F::DiskFails(Active), 28.0),
            (45.0, F::MastersPartitioned, 115.0),
        ],
        // The standby's disk fails while its peer is lost. That peer continues after reconnecting,
        // and then loses power.
        vec![
            (0.0, F::SlowNetwork(1_313), 4.9),
            (3.0, F::DiskDetached(Standby), 22.0),
            (6.2, F::PowerLoss(Active), 40.0),
        ],
        // Both disks are rolled back.
        vec![
            (100.0, F::RolledBack(Master(0), 76_000, DrbdDisk), 90.0),
            (150.0, F::RolledBack(Master(1), 72_000, BothDisks), 16.0),
        ],
        // A disk is rolled back, and its master boots while the witnesses are down.
        vec![
            (100.0, F::RolledBack(Master(1), 76_000, DrbdDisk), 20.0),
            (115.0, witnesses_off(), 200.0),
        ],
        // The same happens to both of its disks, and its peer is unreachable too.
        vec![
            (100.0, F::RolledBack(Standby, 60_000, BothDisks), 20.0),
            (115.0, F::Isolated(Standby), 200.0),
        ],
        // The only master with the newest data is rolled back.
        vec![
            (0.0, F::PowerLoss(Standby), 150.0),
            (120.0, F::RolledBack(Active, 60_000, BothDisks), 10.0),
        ],
        // A snapshot brings back votes that the master has released since.
        vec![
            (0.0, F::PowerLoss(Standby), 30.0),
            (150.0, F::RolledBack(Active, 125_000, SystemDisk), 10.0),
            (155.0, F::MastersPartitioned, 90.0),
        ],
        // The witness that decides between the masters loses its disk, or is restored from a
        // snapshot.
        vec![(0.0, shared_witness(), 200.0), (40.0, F::WitnessLosesDisk(1), 3.0)],
        vec![(0.0, shared_witness(), 200.0), (40.0, F::WitnessRolledBack(1, 60_000), 3.0)],
        // It is restored while only the master that it has refused remembers its vote, and that
        // master reboots.
        vec![
            (0.0, shared_witness(), 250.0),
            (60.0, F::PowerLoss(Active), 150.0),
            (61.0, F::PowerLoss(Standby), 5.0),
            (62.0, F::WitnessRolledBack(1, 80_000), 3.0),
        ],
        // It is restored while the other master has never seen its vote, and cannot be reached by
        // the one that holds the vote.
        vec![
            (0.0, F::PowerLoss(Standby), 50.0),
            (0.0, shared_witness(), 250.0),
            (30.0, F::LinksCut(vec![(0, 3), (3, 0)]), 90.0),
            (40.0, F::WitnessRolledBack(1, 60_000), 3.0),
        ],
        // After that, the first master reaches only a witness that votes for its peer.
        vec![
            (0.0, F::PowerLoss(Master(1)), 50.0),
            (0.0, shared_witness(), 140.0),
            (30.0, F::LinksCut(vec![(0, 3), (3, 0)]), 110.0),
            (40.0, F::WitnessRolledBack(1, 60_000), 3.0),
            (139.0, F::LinksCut(vec![(0, 1), (1, 0), (0, 2), (2, 0), (0, 3), (3, 0)]), 90.0),
        ],
        // One witness keeps a vote from the failed claim of a master that has lost power since.
        vec![
            (
                0.0,
                F::LinksCut(vec![(0, 1), (1, 0), (0, 4), (4, 0), (1, 2), (2, 1), (1, 3), (3, 1)]),
                10.0,
            ),
            (7.0, F::PowerLoss(Master(1)), 200.0),
        ],
        // Two witnesses are reinstalled while the masters are in sync.
        vec![(0.0, F::WitnessLosesDisk(0), 5.0), (1.0, F::WitnessLosesDisk(1), 5.0)],
        // A snapshot brings back an older list of witnesses, and the masters are cut apart.
        vec![
            (0.0, F::NewWitnesses(0b1_1100), 10.0),
            (80.0, F::RolledBack(Standby, 90_000, SystemDisk), 5.0),
            (170.0, F::MastersPartitioned, 60.0),
        ],
        // The HA agent is frozen, and then mfsmaster exits.
        vec![(0.0, F::AgentFrozen(Active), 200.0), (2.0, F::MasterExits, 0.1)],
        // The active master is lost while the standby cannot read its state.
        vec![(0.0, F::StateUnreadable(Standby), 60.0), (1.0, F::PowerLoss(Active), 100.0)],
        // keepalived sees a fault on a master that serves alone: twice for a moment, and once for a
        // long time.
        vec![
            (0.0, F::PowerLoss(Standby), 100.0),
            (30.0, F::VrrpInterfaceDown(Active), 4.0),
            (60.0, F::VrrpInterfaceDown(Active), 4.0),
        ],
        vec![(0.0, F::PowerLoss(Standby), 150.0), (30.0, F::VrrpInterfaceDown(Active), 60.0)],
        // The same happens while the witnesses are down too.
        vec![
            (0.0, F::PowerLoss(Standby), 150.0),
            (20.0, witnesses_off(), 100.0),
            (80.0, F::VrrpInterfaceDown(Active), 4.0),
        ],
        // The masters receive each other's adverts again, and the one that cannot serve is elected.
        vec![(0.0, F::MastersPartitioned, 100.0), (30.0, F::Outranked(Active), 3.0)],
        vec![(0.0, F::MastersPartitioned, 150.0), (30.0, F::Outranked(Active), 60.0)],
        // keepalived is restarted with another configuration on the active master.
        vec![(0.0, F::Hold(Active), 1.0), (0.5, F::KeepalivedKilled(Active), 0.1)],
        // The virtual IP is removed and mfsmaster exits, both during a hold.
        vec![(0.0, F::Hold(Active), 30.0), (5.0, F::VipRemoved, 1.0), (10.0, F::MasterExits, 0.1)],
        // The only running master is stopped on purpose.
        vec![(0.0, F::PowerLoss(Standby), 100.0), (30.0, F::StayDown(Active), 30.0)],
        // The service moves, mfsctl is killed, and the new master is lost.
        vec![(0.0, F::SwitchoverInterrupted(true), 200.0), (90.0, F::PowerLoss(Active), 150.0)],
        // A short partition during a switchover leaves the target behind: before its election, and
        // during the demotion of the active master.
        vec![(0.0, F::Switchover, 30.0), (0.1, F::MastersPartitioned, 3.0)],
        vec![(0.0, F::Switchover, 30.0), (0.7, F::MastersPartitioned, 3.0)],
        // The active master's adverts are lost for a long time.
        vec![(0.0, F::AdvertsLost(Active), 200.0)],
        // DRBD refuses the peer for a long time, partly during a hold.
        vec![(0.0, F::ForeignData(Standby), 400.0), (40.0, F::Hold(Active), 40.0)],
        // An operator forces a failover to a standby whose HA agent has just restarted.
        vec![(0.0, F::ForcedFailover, 70.0), (3.7, F::AgentKilled(Standby), 6.2)],
        // The virtual IP is removed while DRBD waits for the witnesses, on a master that holds the
        // votes already.
        vec![
            (0.0, F::DiskFails(Standby), 90.0),
            (10.0, witnesses_off(), 10.0),
            (11.0, F::MastersPartitioned, 40.0),
            (15.0, F::VipRemoved, 1.0),
        ],
        // The virtual IP is added on a standby whose DRBD is down.
        vec![(0.0, F::DrbdTakenDown(Standby, true), 30.0), (5.0, F::VipDuplicated, 1.0)],
        // A master is stopped and started while it has a fault.
        vec![
            (0.0, F::FileSystemShutdown(Active), 60.0),
            (0.0, F::MasterExits, 0.1),
            (1.5, F::StayDown(Active), 5.0),
        ],
        // The service moves, mfsctl is killed, and the new master reboots before the switchover has
        // expired.
        vec![(0.0, F::SwitchoverInterrupted(true), 300.0), (30.0, F::PowerLoss(Active), 20.0)],
        // The disk of the master with the votes fails after a resync, all while its agent is down.
        vec![
            (0.0, F::PowerLoss(Standby), 5.0),
            (10.0, F::AgentKilled(Active), 90.0),
            (95.0, F::DiskFails(Active), 90.0),
        ],
        // The standby is elected during a hold.
        vec![(0.0, F::Hold(Standby), 20.0), (1.0, F::PowerLoss(Active), 400.0)],
        // The final save of a switchover takes long.
        vec![(0.0, F::LongSave(Active), 100.0), (0.1, F::Switchover, 120.0)],
        // The standby's agent is upgraded during a resync.
        vec![(40.0, F::DiskDetached(Standby), 5.0), (45.2, F::AgentUpgraded(Standby), 0.1)],
        // The standby is replaced.
        vec![(0.0, F::StandbyReinstalled, 30.0)],
        // One master is lost while the witnesses are being changed.
        vec![(0.0, F::NewWitnesses(0b1_1111), 60.0), (10.0, F::PowerLoss(Active), 40.0)],
        vec![(0.0, F::NewWitnesses(0b1_1111), 60.0), (10.0, F::PowerLoss(Standby), 40.0)],
        vec![(0.0, F::NewWitnesses(0b1_1111), 60.0), (10.0, F::ForcedFailover, 40.0)],
        // The machine is suspended while DRBD waits for the witnesses.
        vec![
            (0.0, witnesses_off(), 16.0),
            (0.0, F::MastersPartitioned, 60.0),
            (4.0, F::Suspended(Active, false), 9.0),
        ],
        // Slow witnesses confirm the votes that the active master holds at about the deadline of
        // its fence request.
        vec![
            (0.0, F::DiskDetached(Standby), 90.0),
            (10.0, F::SlowWitnesses(vec![0, 1, 2]), 6.0),
            (11.0, F::MastersPartitioned, 40.0),
        ],
        // A witness is reinstalled while the standby has no disk.
        vec![(0.0, F::DiskDetached(Standby), 150.0), (10.0, F::WitnessLosesDisk(0), 3.0)],
        // A witness is restored to the time before it voted, also while the standby has no disk.
        vec![(0.0, F::DiskDetached(Standby), 150.0), (10.0, F::WitnessRolledBack(0, 20_000), 3.0)],
        // The only disk with the newest data fails while no witness can record that, and the
        // outdated master returns.
        vec![
            (0.0, witnesses_off(), 120.0),
            (1.0, F::CleanShutdown(Standby), 30.0),
            (20.0, F::DiskFails(Active), 150.0),
        ],
        // mfsmaster must be restarted without the witnesses, after a clean shutdown of the standby.
        vec![
            (0.0, witnesses_off(), 120.0),
            (1.0, F::CleanShutdown(Standby), 100.0),
            (30.0, F::MasterExits, 0.1),
        ],
        // The standby is elected beside a diskless peer while the witnesses are down.
        vec![(0.0, witnesses_off(), 60.0), (1.0, F::DiskFails(Active), 100.0)],
        // The diskless standby is lost while the active master is still claiming the votes.
        vec![
            (0.0, F::SlowWitnesses(vec![0, 1, 2]), 2.0),
            (0.5, F::DiskDetached(Standby), 60.0),
            (1.0, F::MastersPartitioned, 40.0),
        ],
        // The standby's agent learns of its failed disk and of its lost peer at the same time.
        vec![
            (0.0, F::AgentFrozen(Standby), 8.0),
            (0.5, F::MastersPartitioned, 40.0),
            (1.0, F::DiskDetached(Standby), 60.0),
        ],
        // An operator tries to force a failover in a healthy cluster.
        vec![(0.0, F::MistakenSeizure(Standby), 1.0), (5.0, F::MistakenSeizure(Active), 1.0)],
        // A disk is rolled back, and its master cannot read its checkpoint for longer than DRBD
        // waits at a boot.
        vec![
            (99.0, F::CheckpointUnreadable(Standby), 200.0),
            (100.0, F::RolledBack(Standby, 76_000, DrbdDisk), 10.0),
        ],
        // The switch restarts: before the standby has given up its promotion, and after that.
        vec![(0.0, F::SwitchSilent, 8.0)],
        vec![(0.0, F::SwitchSilent, 20.0)],
        // Something else fails while the active master waits for a quorum.
        vec![(0.0, F::SwitchSilent, 90.0), (30.0, F::AgentKilled(Active), 2.0)],
        vec![(0.0, F::SwitchSilent, 90.0), (30.0, F::MasterExits, 0.1)],
        vec![(0.0, F::SwitchSilent, 90.0), (30.0, F::DiskFails(Active), 90.0)],
        vec![(0.0, F::SwitchSilent, 90.0), (20.0, F::PowerLoss(Standby), 5.0)],
        // The waiting master reaches its promoted peer long before it reaches a witness.
        vec![(0.0, F::Isolated(Active), 30.0), (20.0, witnesses_off(), 120.0)],
        // That peer has lost its disk by then.
        vec![(0.0, F::Isolated(Active), 60.0), (40.0, F::DiskFails(Active), 90.0)],
        // The port of one master flaps.
        (0..10).map(|flap| (f64::from(flap) * 12.0, F::Isolated(Master(0)), 4.0)).collect(),
    ]
}
