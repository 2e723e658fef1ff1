//! Plays reinstallations, snapshots and a frozen agent on an otherwise healthy cluster. No
//! limitation may come into play in these cases.

use FaultTarget::{Active, Standby};
use InjectedFault as F;
use failover_core::{Millis, WitnessMask};
use simulator::faults::{FaultTarget, InjectedFault, RollbackScope};
use simulator::random::SeededRng;
use simulator::{INITIAL_WITNESSES, ScheduledFault, Simulation, WARM_UP_MS};

/// A fault with its offset from the beginning and its duration, both in seconds.
type TimedFault = (Millis, InjectedFault, Millis);

/// Runs `faults` with fifty seeds, asserts that each run ends without a violation and without a
/// limitation, and returns the runs.
#[track_caller]
fn assert_survives(witnesses: WitnessMask, faults: &[TimedFault]) -> Vec<Simulation> {
    let run = |seed: u64| {
        let mut simulation = Simulation::with_schedule(SeededRng(seed), witnesses, Vec::new());
        simulation.metadata_load_time = 1_500;
        simulation.timeline = Some(Vec::new());

        // The offset moves the faults through a whole period of the checkpoints.
        let start = WARM_UP_MS + seed * 700;
        for (at, fault, duration) in faults {
            simulation.add_fault(ScheduledFault {
                at: start + at * 1_000,
                fault: fault.clone(),
                duration: duration * 1_000,
            });
        }

        simulation.run();
        let is_clean = simulation.outcome.violations.is_empty() && simulation.excuses.is_empty();
        assert!(is_clean, "seed {seed}:\n{}", simulation.timeline.unwrap().join("\n"));
        simulation
    };
    (0..50).map(run).collect()
}

/// Returns whether a run's timeline shows a full resync.
fn has_full_resync(simulation: &Simulation) -> bool {
    simulation.timeline.iter().flatten().any(|line| line.ends_with("discards its data"))
}

#[test]
fn a_snapshot_that_is_a_minute_old_is_repaired_with_any_number_of_witnesses() {
    for scope in [RollbackScope::DrbdDisk, RollbackScope::SystemDisk, RollbackScope::BothDisks] {
        // Without witnesses, the standby does not take over.
        for (witnesses, target) in [
            (0, Standby),
            (0b1, Standby),
            (0b1, Active),
            (0b11, Active),
            (0b111, Standby),
            (0b111, Active),
        ] {
            let runs =
                assert_survives(witnesses, &[(60, F::RolledBack(target, 60_000, scope), 20)]);
            assert!(scope == RollbackScope::SystemDisk || runs.iter().all(has_full_resync));
        }
    }
}

#[test]
fn a_snapshot_from_just_before_a_clean_shutdown_is_repaired() {
    for target in [0, 1].map(FaultTarget::Master) {
        for (scope, seconds_before) in [
            (RollbackScope::BothDisks, 1),
            (RollbackScope::BothDisks, 10),
            (RollbackScope::DrbdDisk, 5),
        ] {
            let rollback = F::RolledBack(target, (30 + seconds_before) * 1_000, scope);

            let runs = assert_survives(
                INITIAL_WITNESSES,
                &[(60, F::CleanShutdown(target), 35), (90, rollback, 10)],
            );

            assert!(runs.iter().all(has_full_resync));
        }
    }
}

#[test]
fn a_reboot_or_a_power_cut_of_the_whole_site_needs_no_full_resync() {
    let site_power_cut = [
        (60, F::PowerLoss(Active), 30),
        (60, F::PowerLoss(Standby), 30),
        (60, F::WitnessesOff(vec![0, 1, 2]), 30),
    ];
    for faults in [
        &[(60, F::PowerLoss(Active), 10)],
        &[(60, F::CleanShutdown(Standby), 2)],
        &site_power_cut[..],
    ] {
        assert!(!assert_survives(INITIAL_WITNESSES, faults).iter().any(has_full_resync));
    }
}

#[test]
fn the_witness_that_decides_between_the_masters_may_be_reinstalled_or_restored() {
    let shared_witness = F::LinksCut(vec![(0, 1), (1, 0), (0, 4), (4, 0), (1, 2), (2, 1)]);
    for fault in [F::WitnessLosesDisk(1), F::WitnessRolledBack(1, 60_000)] {
        assert_survives(INITIAL_WITNESSES, &[(30, shared_witness.clone(), 200), (70, fault, 3)]);
    }
}

#[test]
fn a_witness_that_is_reinstalled_beside_a_diskless_standby_gets_the_vote_back() {
    for fault in [F::WitnessLosesDisk(0), F::WitnessRolledBack(0, 30_000)] {
        let faults =
            [(20, F::DiskDetached(Standby), 200), (40, fault, 3), (120, F::PowerLoss(Standby), 60)];
        for simulation in assert_survives(0b1, &faults) {
            assert!(
                simulation.client.longest_outage < 5_000,
                "{} ms",
                simulation.client.longest_outage
            );
        }
    }
}

#[test]
fn a_master_with_a_restored_list_of_witnesses_does_not_take_over() {
    // Each master reaches a majority of its own list: the witnesses 0 and 1 of the old three, and
    // the last three of the new five.
    let cut = |restored: usize| {
        let pairs = [
            (0, 1),
            (restored, 4),
            (restored, 5),
            (restored, 6),
            (1 - restored, 2),
            (1 - restored, 3),
        ];
        F::LinksCut(pairs.into_iter().flat_map(|(a, b)| [(a, b), (b, a)]).collect())
    };

    for restored in 0..2 {
        let rollback =
            F::RolledBack(FaultTarget::Master(restored), 90_000, RollbackScope::SystemDisk);
        assert_survives(
            INITIAL_WITNESSES,
            &[(10, F::NewWitnesses(0b1_1111), 10), (90, rollback, 5), (100, cut(restored), 200)],
        );
    }
}

#[test]
fn a_frozen_agent_is_replaced_and_restarts_mfsmaster() {
    for simulation in assert_survives(
        INITIAL_WITNESSES,
        &[(0, F::AgentFrozen(Active), 200), (2, F::MasterExits, 1)],
    ) {
        assert!(
            simulation.client.longest_outage < 25_000,
            "{} ms",
            simulation.client.longest_outage
        );
    }
}

#[test]
fn a_standby_becomes_ready_while_one_witness_is_silent() {
    let faults = [
        (0, F::WitnessesOff(vec![2]), 400),
        (10, F::PowerLoss(Standby), 10),
        (150, F::PowerLoss(Active), 200),
    ];
    for simulation in assert_survives(INITIAL_WITNESSES, &faults) {
        assert!(
            simulation.client.longest_outage < 30_000,
            "{} ms",
            simulation.client.longest_outage
        );
    }
}

#[test]
fn an_outdated_standby_does_not_serve_beside_a_silent_diskless_peer() {
    let witnesses_off = (0, F::WitnessesOff(vec![0, 1, 2]), 40);
    let reboot = [witnesses_off.clone(), (1, F::CleanShutdown(Standby), 50)];
    let manual_restart_of_drbd = [(0, F::DrbdTakenDown(Standby, true), 60), witnesses_off];
    for absence in [reboot, manual_restart_of_drbd] {
        let faults =
            [absence, [(20, F::DiskFails(Active), 150), (28, F::AgentKilled(Active), 130)]]
                .concat();
        for witnesses in [0, 0b1, 0b111] {
            assert_survives(witnesses, &faults);
        }
    }
}

#[test]
fn a_snapshot_is_repaired_although_the_checkpoint_is_unreadable_at_the_boot() {
    for scope in [RollbackScope::DrbdDisk, RollbackScope::BothDisks] {
        for (witnesses, duration) in [(0, 200), (INITIAL_WITNESSES, 70), (INITIAL_WITNESSES, 200)] {
            let faults = [
                (59, F::CheckpointUnreadable(Standby), duration),
                (60, F::RolledBack(Standby, 60_000, scope), 10),
            ];
            assert!(assert_survives(witnesses, &faults).iter().all(has_full_resync));
        }
    }
}
