//! The faults of `make chaos`, played here: the service moves, or stays, as it did on the machines, nothing is lost, and clients wait about as
//! long as they did there.
#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout)]

use std::collections::BTreeMap;

use simulator::faults::{Fault, Who};
use simulator::random::Random;
use simulator::{CALM_START, Planned, World};

use Fault as F;
use Moves::{Either, No, Yes};
use Who::{Active, Standby};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Moves {
    Yes,
    No,
    Either,
}

/// Seconds after the begin, the fault, and how many seconds it lasts.
type Faults = Vec<(f64, Fault, f64)>;

/// Those that need more than the core decides are not here: `NOT_HERE`.
fn scenarios() -> Vec<(&'static str, Moves, Faults)> {
    let off = |who| F::Power(who);
    vec![
        ("planned-switchover", Yes, vec![(0.0, F::PlannedMove, 60.0)]),
        ("master-killed", No, vec![(0.0, F::MasterEnds, 0.1)]),
        ("master-killed-twice", Yes, vec![(0.0, F::MasterEnds, 0.1), (8.0, F::MasterEnds, 0.1)]),
        ("master-hangs", No, vec![(0.0, F::MasterHangs(true), 0.1)]),
        ("master-oom", No, vec![(0.0, F::MasterEnds, 0.1)]),
        ("active-power-cut", Yes, vec![(0.0, off(Active), 20.0)]),
        ("active-rebooted", Yes, vec![(0.0, F::CleanStop(Active), 1.0)]),
        ("active-cut-off", Yes, vec![(0.0, F::CutOff(Active), 40.0)]),
        ("masters-cut", No, vec![(0.0, F::MastersCut, 20.0)]),
        ("standby-cut-off", No, vec![(0.0, F::CutOff(Standby), 20.0)]),
        ("standby-power-cut", No, vec![(0.0, off(Standby), 10.0)]),
        ("standby-rebooted", No, vec![(0.0, F::CleanStop(Standby), 1.0)]),
        ("both-power-cut", Either, vec![(0.0, off(Who::Master(0)), 1.0), (0.2, off(Who::Master(1)), 1.0)]),
        ("keepalived-killed", Either, vec![(0.0, F::KeepalivedKilled(Active), 2.0)]),
        ("agent-killed", No, vec![(0.0, F::ProgramKilled(Active), 1.0)]),
        (
            "workers-killed",
            Either,
            vec![(0.0, F::ProgramKilled(Active), 0.5), (0.0, F::ProgramKilled(Standby), 0.5), (0.1, F::MasterEnds, 0.1)],
        ),
        ("disk-detached", Yes, vec![(0.0, F::Detached(Active), 15.0)]),
        ("disk-fails", Yes, vec![(0.0, F::Detached(Active), 15.0)]),
        ("disk-hangs", Yes, vec![(0.0, F::DiskHangs(Active), 200.0)]),
        ("witness-off", Yes, vec![(0.0, F::WitnessesOff(vec![0]), 30.0), (0.5, off(Active), 20.0)]),
        ("witnesses-off", No, vec![(0.0, F::WitnessesOff(vec![0, 1, 2]), 20.0)]),
        ("vip-doubled", No, vec![(0.0, F::AddressDoubled, 5.0)]),
        ("vip-removed", Either, vec![(0.0, F::AddressRemoved, 5.0)]),
        ("clock-jumps", Yes, vec![(0.0, F::MasterEnds, 0.1), (8.0, F::MasterEnds, 0.1)]),
        ("short-cut", Either, vec![(0.0, F::CutOff(Active), 6.0)]),
        ("overlap-healed", Either, vec![(0.0, F::CutOff(Active), 10.0)]),
        ("volume-shut-down", Yes, vec![(0.0, F::FileSystem(Active), 60.0)]),
        ("stale-standby", No, vec![(0.0, F::Detached(Standby), 60.0), (10.0, off(Active), 45.0), (10.5, off(Standby), 1.0)]),
        (
            "stale-active",
            Yes,
            vec![
                (0.0, F::Hold(Active), 300.0),
                (0.0, F::Hold(Standby), 300.0),
                (1.0, F::Detached(Active), 60.0),
                (12.0, off(Standby), 45.0),
                (12.5, off(Active), 1.0),
            ],
        ),
        ("two-operators", Yes, vec![(0.0, F::PlannedMove, 60.0), (1.0, F::PlannedMove, 60.0)]),
        ("on-hold", No, vec![(0.0, F::Hold(Active), 16.0), (0.0, F::Hold(Standby), 16.0), (1.0, F::MasterEnds, 0.1)]),
        ("standby-late-address", Yes, vec![(0.0, F::KeepalivedDeaf(Standby), 60.0), (90.0, off(Active), 20.0)]),
        ("keepalived-changed", No, vec![(0.0, F::Hold(Active), 20.0), (0.0, F::Hold(Standby), 20.0)]),
        ("cut-one-way", No, vec![(0.0, F::Links(vec![(0, 1)]), 20.0)]),
        ("witness-forgets", Either, vec![(0.0, off(Standby), 30.0), (20.0, F::WitnessForgets(0), 2.0), (20.5, off(Active), 50.0)]),
        ("standby-off-for-a-day", Yes, vec![(0.0, off(Standby), 100.0), (190.0, off(Active), 20.0)]),
        ("newest-disk-fails", Either, vec![(0.0, F::CleanStop(Standby), 15.0), (10.0, F::Disk(Active), 60.0)]),
        ("change-unreadable", No, vec![(0.0, F::StartsLate(Active, 15_000), 30.0), (0.1, F::MasterEnds, 0.1)]),
        ("chunkservers-go-first", Yes, vec![(0.0, F::WitnessesOff(vec![0, 1, 2]), 1.0), (1.0, F::CutOff(Active), 40.0)]),
        ("mfsctl-killed", Yes, vec![(0.0, F::MoveCutOff(true), 60.0)]),
        ("while-resyncing", No, vec![(0.0, F::Detached(Standby), 5.0), (5.1, F::PlannedMove, 60.0)]),
        ("standby-other-account", Yes, vec![(0.0, F::StartsLate(Standby, 2_000), 30.0), (0.1, off(Active), 20.0)]),
        ("standby-emergency-left", Yes, vec![(0.0, F::StartsLate(Standby, 1_000), 30.0), (0.1, off(Active), 20.0)]),
        ("standby-foreign-data", No, vec![(0.0, F::ForeignData(Standby), 20.0)]),
    ]
}

/// The core never hears of these: the program frees the volume's reserve, and drops a message of keepalived that comes after a later one.
const NOT_HERE: &[&str] = &["volume-full", "word-overtaken"];

/// Of each scenario the longest and shortest time that clients waited on the machines, of runs in which nothing was wrong.
fn recorded() -> BTreeMap<String, (f64, f64)> {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/chaos/results/faults.jsonl")).unwrap();
    let field = |line: &str, name: &str| {
        line.split(&format!("\"{name}\":")).nth(1).unwrap().split([',', '}']).next().unwrap().trim_matches('"').to_owned()
    };
    let mut found = BTreeMap::new();
    for line in text.lines().filter(|line| line.contains("\"wrong\":[]")) {
        let gap: f64 = field(line, "gap").parse().unwrap();
        let (least, most) = found.entry(field(line, "scenario")).or_insert((gap, gap));
        (*least, *most) = (least.min(gap), most.max(gap));
    }
    found
}

#[test]
fn every_recorded_kind_is_here_or_named() {
    let here: Vec<&str> = scenarios().into_iter().map(|(name, ..)| name).chain(NOT_HERE.iter().copied()).collect();
    let missing: Vec<String> = recorded().into_keys().filter(|name| !here.contains(&name.as_str())).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn faults_end_as_they_did_on_the_machines() {
    let recorded = recorded();
    let mut wrong = Vec::new();
    for (name, moves, faults) in scenarios() {
        let (mut moved, mut gaps) = ([0, 0], Vec::new());
        for seed in 0..40 {
            let schedule = faults.iter().map(|(at, fault, time)| Planned {
                at: CALM_START + (at * 1000.0) as u64,
                fault: fault.clone(),
                time: (time * 1000.0) as u64,
            });
            let mut world = World::with(Random(seed), Vec::new());
            // The lab's metadata are small.
            world.loading = 1_500;
            schedule.for_each(|planned| world.add_fault(planned));
            world.run();
            if let Some(violation) = world.verdict.violations.first() {
                wrong.push(format!("{name}, seed {seed}: {}", violation.why));
            }
            moved[usize::from(world.client.served_by != world.client.first)] += 1;
            gaps.push(world.client.gap as f64 / 1000.0);
        }
        gaps.sort_by(f64::total_cmp);
        let median = gaps[gaps.len() / 2];
        let (least, most) = recorded.get(name).copied().unwrap_or((0.0, 1000.0));
        println!("{name:<24} stays {:>2} moves {:>2}  gap {median:>5.1}  on the machines {least:.1} to {most:.1}", moved[0], moved[1]);
        // After a power cut of both, the first to be ready may be the other one.
        if (moves == Yes && moved[0] > 4) || (moves == No && moved[1] > 4) {
            wrong.push(format!("{name}: {moves:?}, but it stays {} times and moves {} times", moved[0], moved[1]));
        }
        // The lab's machines share two cores with each other, and with whatever ran beside them.
        if median < least / 2.0 - 2.0 || median > most + 3.0 {
            wrong.push(format!("{name}: clients wait {median:.1} s, on the machines {least:.1} to {most:.1}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
