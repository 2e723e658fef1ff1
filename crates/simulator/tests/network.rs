//! Tests when a master without a quorum waits, and that its wait does not block its peer.

use failover_core::Millis;
use simulator::faults::InjectedFault;
use simulator::random::SeededRng;
use simulator::{INITIAL_WITNESSES, ScheduledFault, Simulation, WARM_UP_MS};

const SEEDS: u64 = 100;

/// Runs a cluster with one fault, and asserts that no invariant is violated.
fn run_fault(seed: u64, fault: InjectedFault, duration: Millis) -> Simulation {
    let schedule = vec![ScheduledFault { at: WARM_UP_MS, fault, duration }];
    let mut simulation = Simulation::with_schedule(SeededRng(seed), INITIAL_WITNESSES, schedule);
    simulation.metadata_load_time = 1_500;

    simulation.run();
    let violations = &simulation.outcome.violations;
    assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    simulation
}

#[test]
fn the_same_mfsmaster_continues_after_a_silent_switch() {
    for seed in 0..SEEDS {
        for duration in [25_000, 90_000, 600_000] {
            let simulation = run_fault(seed, InjectedFault::SwitchSilent, duration);

            let client = &simulation.client;
            let active = &simulation.nodes[client.served_by.unwrap()];
            assert!(active.run.started_at < WARM_UP_MS, "seed {seed}, {duration} ms");
            assert!(client.longest_outage < duration + 10_000, "seed {seed}, {duration} ms");
        }
    }
}

/// Both masters reach the first witness, only the second master reaches the second, and nobody
/// reaches the third.
#[test]
fn a_waiting_master_gives_up_the_vote_that_its_peer_needs() {
    let links = vec![(0, 1), (1, 0), (0, 3), (0, 4), (1, 4)];

    for seed in 0..SEEDS {
        let simulation = run_fault(seed, InjectedFault::LinksCut(links.clone()), 300_000);

        assert_eq!(simulation.client.served_by, Some(1), "seed {seed}");
        assert!(simulation.client.longest_outage < 60_000, "seed {seed}");
    }
}

/// The standby still receives the adverts of the first master, which itself receives nothing.
#[test]
fn a_waiting_master_lets_its_peer_be_elected() {
    let links = Vec::from_iter((1..5).map(|machine| (machine, 0)));

    for seed in 0..SEEDS {
        let simulation = run_fault(seed, InjectedFault::LinksCut(links.clone()), 300_000);

        assert_eq!(simulation.client.served_by, Some(1), "seed {seed}");
        assert!(simulation.client.longest_outage < 60_000, "seed {seed}");
    }
}
