//! Plays failovers with a warm standby, and with each of its faults.

use failover_core::{HistoryMismatch, Millis};
use simulator::faults::{FaultTarget, InjectedFault};
use simulator::random::SeededRng;
use simulator::warm_standby::{HandoverOutcome, WarmFault};
use simulator::{INITIAL_WITNESSES, ScheduledFault, Simulation};

const LOAD_TIME_MS: Millis = 30_000;

/// Cuts the power of the active master in fifty runs whose warm processes all get `fault`, and
/// asserts that none violates an invariant.
fn run_power_cuts(fault: Option<WarmFault>) -> impl Iterator<Item = Simulation> {
    (0..50).map(move |seed| {
        let mut simulation =
            Simulation::with_schedule(SeededRng(seed), INITIAL_WITNESSES, Vec::new());
        simulation.metadata_load_time = LOAD_TIME_MS;
        simulation.warm_standby.is_enabled = true;
        simulation.warm_standby.possible_faults = vec![fault];
        simulation.add_fault(ScheduledFault {
            at: 200_000,
            fault: InjectedFault::PowerLoss(FaultTarget::Active),
            duration: 120_000,
        });
        simulation.run();
        assert!(
            simulation.outcome.violations.is_empty(),
            "{fault:?}, seed {seed}: {:?}",
            simulation.outcome.violations
        );
        simulation
    })
}

#[test]
fn a_warm_process_takes_the_remaining_changes_from_the_volume_and_saves_the_load() {
    for run in [None, Some(WarmFault::StreamStalls)].into_iter().flat_map(run_power_cuts) {
        assert_eq!(run.warm_standby.handovers, [HandoverOutcome::Promoted]);
        assert!(run.client.longest_outage < LOAD_TIME_MS / 2, "{}", run.client.longest_outage);
    }
}

#[test]
fn a_doubtful_warm_process_is_replaced_by_a_cold_start() {
    use HandoverOutcome::{Failed, Refused};
    for fault in [
        WarmFault::Frozen,
        WarmFault::DiesAfterRelease,
        WarmFault::ChangeNotWritten,
        WarmFault::ChangelogEndsEarly,
    ] {
        for run in run_power_cuts(Some(fault)) {
            let is_expected = matches!(
                (fault, &run.warm_standby.handovers[..]),
                (WarmFault::Frozen | WarmFault::DiesAfterRelease, [Failed])
                    | (WarmFault::ChangeNotWritten, [Refused(HistoryMismatch::DifferentChange(_))])
                    | (
                        WarmFault::ChangelogEndsEarly,
                        [Refused(HistoryMismatch::WrongVersion { .. })]
                    )
            );
            assert!(
                is_expected && run.client.longest_outage > LOAD_TIME_MS,
                "{fault:?}: {:?}",
                run.warm_standby.handovers
            );
        }
    }
}

/// The power cut finds the standby either warm again or still loading.
#[test]
fn the_feeder_starts_over_after_a_kill_or_a_gap() {
    for fault in [WarmFault::Killed, WarmFault::ChangeSkipped] {
        let promoted = run_power_cuts(Some(fault))
            .filter(|run| run.warm_standby.handovers == [HandoverOutcome::Promoted])
            .count();
        assert!((1..50).contains(&promoted), "{fault:?}: {promoted}");
    }
}

#[test]
fn random_schedules_include_a_warm_process_that_is_ahead_of_the_volume() {
    assert!((0..20_000).map(Simulation::new).any(|mut simulation| {
        simulation.run();
        simulation.warm_standby.handovers.iter().any(|outcome| {
            matches!(outcome, HandoverOutcome::Refused(HistoryMismatch::NotOnVolume(_)))
        })
    }));
}
