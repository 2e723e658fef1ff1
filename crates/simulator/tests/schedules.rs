//! Twenty thousand schedules of faults, in which nothing may go wrong.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::thread;

use simulator::{FIRST_WITNESSES, Kind, Violation, World};
use takeover::{Action, Core, Disk, Input, Link, Lists, Memory, Notes, Reply, Role, Seen};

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

/// Too short a moment for a schedule to aim at: the core never sees both in sync.
#[test]
fn a_disk_that_fails_at_the_end_of_its_resync_keeps_no_votes() {
    let lists = Lists { now: FIRST_WITNESSES, ..Lists::default() };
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

/// No look sees the peer: it comes and goes within a second.
#[test]
fn drbd_gets_its_answer_where_the_votes_come_beside_a_peer_that_is_back() {
    let lists = Lists { now: FIRST_WITNESSES, ..Lists::default() };
    let mut core = Core::new(0, 0, lists, Notes::default(), Memory::default());
    let (mut seen, mut actions) = (Seen { role: Role::Secondary, disk: Disk::UpToDate, ..Seen::default() }, Vec::new());
    core.step(0, &seen, Input::Fence, &mut actions);
    seen.link = Link::Connected;
    for action in std::mem::take(&mut actions) {
        let Action::Ask { question, witness, .. } = action else { panic!("{action:?}") };
        let reply = Reply::Says { yes: true, own: None, other: false, age: 0 };
        core.step(600, &seen, Input::Answer { question, witness, reply }, &mut actions);
    }
    assert!(actions.contains(&Action::Fenced(false)) && core.notes.votes.is_none(), "{actions:?}");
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
