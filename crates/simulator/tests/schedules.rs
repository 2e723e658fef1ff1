//! Twenty thousand schedules of faults, in which nothing may go wrong.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::thread;

use simulator::faults::{Fault as F, Who};
use simulator::random::Random;
use simulator::{CALM_START, FIRST_WITNESSES, Kind, Planned, Violation, World};
use takeover::{Core, Disk, Input, Link, Lists, Memory, Notes, Role, Seen};

const RUNS: u64 = 20_000;

#[test]
fn nothing_goes_wrong() {
    let cores = thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let part = |first: u64| {
        let mut wrong = Vec::new();
        for seed in (first..RUNS).step_by(cores as usize) {
            let mut world = World::new(seed);
            world.run();
            wrong.extend(world.verdict.faults().map(|violation| format!("make simulate SEED={seed}: {}", violation.why)));
        }
        wrong
    };
    let wrong: Vec<String> = thread::scope(|scope| {
        let parts: Vec<_> = (0..cores).map(|first| scope.spawn(move || part(first))).collect();
        parts.into_iter().flat_map(|part| part.join().unwrap()).collect()
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Faults that meet about once in a hundred thousand schedules: seconds after the begin, the fault, and how many seconds it lasts.
#[test]
fn rare_meetings_end_well() {
    let (active, standby) = (Who::Active, Who::Standby);
    let meetings = [
        (
            "the only good disk is off when one comes back that failed unseen",
            vec![
                (0.0, F::CleanStop(standby), 1.0),
                (5.0, F::ProgramKilled(active), 120.0),
                (80.0, F::Disk(active), 60.0),
                (85.0, F::Power(standby), 200.0),
            ],
        ),
        (
            "the standby's disk fails unseen, and the active master is cut off",
            vec![(0.0, F::ProgramKilled(standby), 60.0), (40.0, F::Detached(standby), 15.0), (41.5, F::CutOff(active), 90.0)],
        ),
        (
            "the votes come when the peer is back, and then the disk fails",
            vec![(0.0, F::SlowNetwork(1_330), 4.8), (7.3, F::Disk(active), 28.0), (45.0, F::MastersCut, 115.0)],
        ),
        (
            "the standby's disk fails while the peer is lost, which goes on beside it and loses power",
            vec![(0.0, F::SlowNetwork(1_313), 4.9), (3.0, F::Detached(standby), 22.0), (6.2, F::Power(active), 40.0)],
        ),
        (
            "both disks are rolled back",
            vec![(100.0, F::RolledBack(Who::Master(0), 76_000, false), 90.0), (150.0, F::RolledBack(Who::Master(1), 72_000, true), 16.0)],
        ),
    ];
    for (what, faults) in meetings {
        for seed in 0..200 {
            let mut world = World::with(Random(seed), Vec::new());
            world.loading = 1_500;
            for (at, fault, time) in &faults {
                let (at, time) = (CALM_START + (at * 1000.0) as u64, (time * 1000.0) as u64);
                world.add_fault(Planned { at, fault: fault.clone(), time });
            }
            world.run();
            let wrong = world.verdict.faults().next();
            assert!(wrong.is_none(), "{what}, seed {seed}: {wrong:?}");
        }
    }
}

/// Too short a moment for a schedule to aim at: the core never sees both in sync.
#[test]
fn a_disk_that_fails_at_the_end_of_its_resync_keeps_no_votes() {
    let lists = Lists { now: FIRST_WITNESSES, before: None };
    let mut core = Core::new(0, 0, lists, Notes { votes: Some(1), ..Notes::default() }, Memory::default());
    for (now, link, disk, peer_disk) in
        [(0, Link::Syncing, Disk::UpToDate, Disk::Inconsistent), (50, Link::Connected, Disk::Missing, Disk::UpToDate)]
    {
        assert_eq!((core.notes.votes, core.notes.older), (Some(1), false));
        let seen = Seen { role: Role::Primary, peer_role: Role::Secondary, link, disk, peer_disk, ..Seen::default() };
        core.step(now, &seen, Input::Changed, &mut Vec::new());
    }
    assert_eq!((core.notes.votes, core.notes.older), (None, true));
}

/// While a cluster is updated one master has the scripts of the version before. It has their faults; but never two take writes, and the service
/// comes back.
#[test]
fn a_master_of_the_version_before_can_be_beside_it() {
    for seed in 0..4_000 {
        let mut world = World::new(seed);
        world.earlier = Some(seed as usize % 2);
        world.run();
        let worst = |violation: &&Violation| matches!(violation.kind, Kind::TwoWriters | Kind::NobodyServes);
        let wrong = world.verdict.violations.iter().find(worst);
        assert!(wrong.is_none(), "{seed}: {wrong:?}");
    }
}

#[test]
fn a_seed_gives_the_same_run() {
    let told = |seed| {
        let mut world = World::new(seed);
        world.timeline = Some(Vec::new());
        world.run();
        world.timeline.unwrap()
    };
    for seed in 0..20 {
        assert_eq!(told(seed), told(seed));
    }
}
