//! Faults that chance brings together once in a hundred thousand schedules, or never.

use crate::faults::Fault as F;
use crate::faults::Who::{Active, Master, Standby};

/// Seconds after the begin, the fault, and how many seconds it lasts.
pub type Meeting = Vec<(f64, F, f64)>;

pub fn all() -> Vec<Meeting> {
    let witnesses_off = || F::WitnessesOff(vec![0, 1, 2]);
    vec![
        // The only good disk is off when one comes back that failed unseen.
        vec![
            (0.0, F::CleanStop(Standby), 1.0),
            (5.0, F::ProgramKilled(Active), 120.0),
            (80.0, F::Disk(Active), 60.0),
            (85.0, F::Power(Standby), 200.0),
        ],
        // The standby's disk fails unseen, and the active master is cut off.
        vec![(0.0, F::ProgramKilled(Standby), 60.0), (40.0, F::Detached(Standby), 15.0), (41.5, F::CutOff(Active), 90.0)],
        // The votes come when the peer is back, and then the disk fails.
        vec![(0.0, F::SlowNetwork(1_330), 4.8), (7.3, F::Disk(Active), 28.0), (45.0, F::MastersCut, 115.0)],
        // The standby's disk fails while the peer is lost, which goes on beside it and loses power.
        vec![(0.0, F::SlowNetwork(1_313), 4.9), (3.0, F::Detached(Standby), 22.0), (6.2, F::Power(Active), 40.0)],
        // Both disks are rolled back.
        vec![(100.0, F::RolledBack(Master(0), 76_000, false), 90.0), (150.0, F::RolledBack(Master(1), 72_000, true), 16.0)],
        // A disk is rolled back, and its master boots while the witnesses are away.
        vec![(100.0, F::RolledBack(Master(1), 76_000, false), 20.0), (115.0, witnesses_off(), 200.0)],
        // keepalived sees a fault on a master that serves alone: twice for a moment, and for long.
        vec![(0.0, F::Power(Standby), 100.0), (30.0, F::Cable(Active), 4.0), (60.0, F::Cable(Active), 4.0)],
        vec![(0.0, F::Power(Standby), 150.0), (30.0, F::Cable(Active), 60.0)],
        // The same where the witnesses are away, too.
        vec![(0.0, F::Power(Standby), 150.0), (20.0, witnesses_off(), 100.0), (80.0, F::Cable(Active), 4.0)],
        // The masters hear each other's keepalived again, and the one that cannot serve is elected.
        vec![(0.0, F::MastersCut, 100.0), (30.0, F::Outranked(Active), 3.0)],
        vec![(0.0, F::MastersCut, 150.0), (30.0, F::Outranked(Active), 60.0)],
        // keepalived gets another configuration on the active master.
        vec![(0.0, F::Hold(Active), 1.0), (0.5, F::KeepalivedKilled(Active), 0.1)],
        // The address is removed, and mfsmaster ends, in a pause.
        vec![(0.0, F::Hold(Active), 30.0), (5.0, F::AddressRemoved, 1.0), (10.0, F::MasterEnds, 0.1)],
        // The master that is stopped on purpose is the only one.
        vec![(0.0, F::Power(Standby), 100.0), (30.0, F::StayDown(Active), 30.0)],
        // The service moves, mfsctl is killed, and the new master is lost.
        vec![(0.0, F::MoveCutOff(true), 200.0), (90.0, F::Power(Active), 150.0)],
        // A short cut in a planned move leaves the target behind: before its election, and while the active master steps down.
        vec![(0.0, F::PlannedMove, 30.0), (0.1, F::MastersCut, 3.0)],
        vec![(0.0, F::PlannedMove, 30.0), (0.7, F::MastersCut, 3.0)],
        // The active master's keepalived is not heard for long.
        vec![(0.0, F::Adverts(Active), 200.0)],
        // DRBD refuses the peer for long, also in a pause.
        vec![(0.0, F::ForeignData(Standby), 400.0), (40.0, F::Hold(Active), 40.0)],
        // A person lets the standby go on alone, whose program has just started again.
        vec![(0.0, F::Force, 70.0), (3.7, F::ProgramKilled(Standby), 6.2)],
        // The machine stands still while DRBD waits for the witnesses.
        vec![(0.0, witnesses_off(), 16.0), (0.0, F::MastersCut, 60.0), (4.0, F::Frozen(Active, false), 9.0)],
    ]
}
