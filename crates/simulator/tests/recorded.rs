//! Replays the faults of `make chaos` in the simulator, and checks that the results match the
//! lab's: the service moves or stays as it did there, nothing is lost, and clients wait about as
//! long.
#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;

use ExpectedMove::{Either, No, Yes};
use FaultTarget::{Active, Standby};
use InjectedFault as F;
use simulator::faults::{FaultTarget, InjectedFault};
use simulator::random::SeededRng;
use simulator::{INITIAL_WITNESSES, ScheduledFault, Simulation, WARM_UP_MS};

/// Whether a scenario is expected to move the service to the other master.
#[derive(Clone, Copy, PartialEq, Debug)]
enum ExpectedMove {
    Yes,
    No,
    Either,
}

/// A list of faults, each with its offset from the beginning and its duration, both in seconds.
type ScenarioFaults = Vec<(f64, InjectedFault, f64)>;

/// Returns the name, the expected result and the faults of each scenario of `make chaos`, except
/// those in [`NOT_SIMULATED`].
fn chaos_scenarios() -> Vec<(&'static str, ExpectedMove, ScenarioFaults)> {
    let power_loss = |target| F::PowerLoss(target);
    vec![
        ("planned-switchover", Yes, vec![(0.0, F::Switchover, 60.0)]),
        ("master-killed", No, vec![(0.0, F::MasterExits, 0.1)]),
        ("master-killed-twice", Yes, vec![(0.0, F::MasterExits, 0.1), (8.0, F::MasterExits, 0.1)]),
        ("master-hangs", No, vec![(0.0, F::MasterHangs(true), 0.1)]),
        ("master-oom", No, vec![(0.0, F::MasterExits, 0.1)]),
        ("active-power-cut", Yes, vec![(0.0, power_loss(Active), 20.0)]),
        ("active-rebooted", Yes, vec![(0.0, F::CleanShutdown(Active), 1.0)]),
        ("active-cut-off", Yes, vec![(0.0, F::Isolated(Active), 40.0)]),
        ("masters-cut", No, vec![(0.0, F::MastersPartitioned, 20.0)]),
        ("standby-cut-off", No, vec![(0.0, F::Isolated(Standby), 20.0)]),
        ("standby-power-cut", No, vec![(0.0, power_loss(Standby), 10.0)]),
        ("standby-rebooted", No, vec![(0.0, F::CleanShutdown(Standby), 1.0)]),
        (
            "both-power-cut",
            Either,
            vec![
                (0.0, power_loss(FaultTarget::Master(0)), 1.0),
                (0.2, power_loss(FaultTarget::Master(1)), 1.0),
            ],
        ),
        ("keepalived-killed", Either, vec![(0.0, F::KeepalivedKilled(Active), 2.0)]),
        ("agent-killed", No, vec![(0.0, F::AgentKilled(Active), 1.0)]),
        (
            "workers-killed",
            Either,
            vec![
                (0.0, F::AgentKilled(Active), 0.5),
                (0.0, F::AgentKilled(Standby), 0.5),
                (0.1, F::MasterExits, 0.1),
            ],
        ),
        ("disk-detached", Yes, vec![(0.0, F::DiskDetached(Active), 15.0)]),
        ("disk-fails", Yes, vec![(0.0, F::DiskDetached(Active), 15.0)]),
        ("disk-hangs", Yes, vec![(0.0, F::DiskHangs(Active), 200.0)]),
        (
            "witness-off",
            Yes,
            vec![(0.0, F::WitnessesOff(vec![0]), 30.0), (0.5, power_loss(Active), 20.0)],
        ),
        ("witnesses-off", No, vec![(0.0, F::WitnessesOff(vec![0, 1, 2]), 20.0)]),
        ("vip-doubled", No, vec![(0.0, F::VipDuplicated, 5.0)]),
        ("vip-removed", Either, vec![(0.0, F::VipRemoved, 5.0)]),
        ("clock-jumps", Yes, vec![(0.0, F::MasterExits, 0.1), (8.0, F::MasterExits, 0.1)]),
        ("short-cut", Either, vec![(0.0, F::Isolated(Active), 6.0)]),
        ("overlap-healed", Either, vec![(0.0, F::Isolated(Active), 10.0)]),
        ("volume-shut-down", Yes, vec![(0.0, F::FileSystemShutdown(Active), 60.0)]),
        (
            "stale-standby",
            No,
            vec![
                (0.0, F::DiskDetached(Standby), 60.0),
                (10.0, power_loss(Active), 45.0),
                (10.5, power_loss(Standby), 1.0),
            ],
        ),
        (
            "stale-active",
            Yes,
            vec![
                (0.0, F::Hold(Active), 300.0),
                (0.0, F::Hold(Standby), 300.0),
                (1.0, F::DiskDetached(Active), 60.0),
                (12.0, power_loss(Standby), 45.0),
                (12.5, power_loss(Active), 1.0),
            ],
        ),
        ("two-operators", Yes, vec![(0.0, F::Switchover, 60.0), (1.0, F::Switchover, 60.0)]),
        (
            "on-hold",
            No,
            vec![
                (0.0, F::Hold(Active), 16.0),
                (0.0, F::Hold(Standby), 16.0),
                (1.0, F::MasterExits, 0.1),
            ],
        ),
        (
            "standby-late-address",
            Yes,
            vec![(0.0, F::KeepalivedStuck(Standby), 60.0), (90.0, power_loss(Active), 20.0)],
        ),
        (
            "keepalived-changed",
            No,
            vec![(0.0, F::Hold(Active), 20.0), (0.0, F::Hold(Standby), 20.0)],
        ),
        ("cut-one-way", No, vec![(0.0, F::LinksCut(vec![(0, 1)]), 20.0)]),
        (
            "witness-forgets",
            Either,
            vec![
                (0.0, power_loss(Standby), 30.0),
                (20.0, F::WitnessLosesDisk(0), 2.0),
                (20.5, power_loss(Active), 50.0),
            ],
        ),
        (
            "standby-off-for-a-day",
            Yes,
            vec![(0.0, power_loss(Standby), 100.0), (190.0, power_loss(Active), 20.0)],
        ),
        (
            "newest-disk-fails",
            Either,
            vec![(0.0, F::CleanShutdown(Standby), 15.0), (10.0, F::DiskFails(Active), 60.0)],
        ),
        (
            "outdated-unobserved",
            Either,
            vec![
                (0.0, F::WitnessesOff(vec![0, 1, 2]), 15.0),
                (1.0, F::CleanShutdown(Standby), 5.0),
                (5.0, F::DiskFails(Active), 35.0),
                (13.0, F::AgentKilled(Active), 27.0),
            ],
        ),
        (
            "change-unreadable",
            No,
            vec![(0.0, F::SlowStart(Active, 15_000), 30.0), (0.1, F::MasterExits, 0.1)],
        ),
        (
            "chunkservers-go-first",
            Yes,
            vec![(0.0, F::WitnessesOff(vec![0, 1, 2]), 1.0), (1.0, F::Isolated(Active), 40.0)],
        ),
        ("mfsctl-killed", Yes, vec![(0.0, F::SwitchoverInterrupted(true), 60.0)]),
        (
            "while-resyncing",
            No,
            vec![(0.0, F::DiskDetached(Standby), 5.0), (5.1, F::Switchover, 60.0)],
        ),
        (
            "standby-other-account",
            Yes,
            vec![(0.0, F::SlowStart(Standby, 2_000), 30.0), (0.1, power_loss(Active), 20.0)],
        ),
        (
            "standby-emergency-left",
            Yes,
            vec![(0.0, F::SlowStart(Standby, 1_000), 30.0), (0.1, power_loss(Active), 20.0)],
        ),
        ("standby-foreign-data", No, vec![(0.0, F::ForeignData(Standby), 20.0)]),
    ]
}

/// The scenarios that never reach the core: the node program frees the volume's reserve, and drops
/// a notification of keepalived that arrives after a later one.
const NOT_SIMULATED: &[&str] = &["volume-full", "word-overtaken"];

/// Returns the shortest and the longest time in seconds that clients waited in the lab for each
/// scenario, over the runs that found nothing wrong.
fn read_recorded_outages() -> BTreeMap<String, (f64, f64)> {
    let text = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/lab/chaos/results/faults.jsonl"
    ))
    .unwrap();
    let field = |line: &str, name: &str| {
        line.split(&format!("\"{name}\":"))
            .nth(1)
            .unwrap()
            .split([',', '}'])
            .next()
            .unwrap()
            .trim_matches('"')
            .to_owned()
    };

    let mut outages = BTreeMap::new();
    for line in text.lines().filter(|line| line.contains("\"wrong\":[]")) {
        let gap: f64 = field(line, "gap").parse().unwrap();
        let (shortest, longest) = outages.entry(field(line, "scenario")).or_insert((gap, gap));
        *shortest = shortest.min(gap);
        *longest = longest.max(gap);
    }
    outages
}

#[test]
fn every_recorded_scenario_is_simulated_or_listed_as_exempt() {
    let covered: Vec<&str> = chaos_scenarios()
        .into_iter()
        .map(|(name, ..)| name)
        .chain(NOT_SIMULATED.iter().copied())
        .collect();
    let missing: Vec<String> = read_recorded_outages()
        .into_keys()
        .filter(|name| !covered.contains(&name.as_str()))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn simulated_scenarios_match_the_results_of_the_lab() {
    let recorded = read_recorded_outages();
    let mut failures = Vec::new();
    for (name, expected_move, faults) in chaos_scenarios() {
        let mut moved = [0, 0];
        let mut gaps = Vec::new();
        for seed in 0..40 {
            let schedule = faults.iter().map(|(at, fault, duration)| ScheduledFault {
                at: WARM_UP_MS + (at * 1000.0) as u64,
                fault: fault.clone(),
                duration: (duration * 1000.0) as u64,
            });
            let mut simulation =
                Simulation::with_schedule(SeededRng(seed), INITIAL_WITNESSES, Vec::new());

            // The lab's metadata are small.
            simulation.metadata_load_time = 1_500;
            schedule.for_each(|scheduled| simulation.add_fault(scheduled));
            simulation.run();
            if let Some(violation) = simulation.outcome.violations.first() {
                failures.push(format!("{name}, seed {seed}: {}", violation.message));
            }

            moved[usize::from(simulation.client.served_by != simulation.client.initial_master)] +=
                1;
            gaps.push(simulation.client.longest_outage as f64 / 1000.0);
        }

        gaps.sort_by(f64::total_cmp);
        let median = gaps[gaps.len() / 2];
        let (shortest, longest) = recorded.get(name).copied().unwrap_or((0.0, 1000.0));
        println!(
            "{name:<24} stays {:>2} moves {:>2}  gap {median:>5.1}  on the machines {shortest:.1} \
             to {longest:.1}",
            moved[0], moved[1]
        );

        // After a power cut of both masters, the other one may be ready first.
        if (expected_move == Yes && moved[0] > 4) || (expected_move == No && moved[1] > 4) {
            failures.push(format!(
                "{name}: {expected_move:?}, but it stays {} times and moves {} times",
                moved[0], moved[1]
            ));
        }

        // The bounds are wide, because the lab's machines share two cores with each other and with
        // any other load.
        if median < shortest / 2.0 - 2.0 || median > longest + 3.0 {
            failures.push(format!(
                "{name}: clients wait {median:.1} s, on the machines {shortest:.1} to {longest:.1}"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
