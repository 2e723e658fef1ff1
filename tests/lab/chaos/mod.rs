//! Faults made on purpose, one judge for all: nothing acknowledged is lost, never two masters, health comes back by itself.

// Two test programs share this; each uses a part.
#![allow(dead_code)]

pub mod arena;
pub mod bench;
pub mod client;
pub mod files;
pub mod load;
pub mod operators;
pub mod record;
pub mod report;
pub mod scenarios;
pub mod standby;
pub mod timeline;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::harness::World;
use arena::{Arena, Outcome, Scenario};

/// The faults that matter most, each under a load it shares with the others: the rest take hours.
const FOREMOST: [&str; 8] = [
    "master-killed",
    "planned-switchover",
    "master-hangs",
    "active-power-cut",
    "active-cut-off",
    "keepalived-killed",
    "disk-fails",
    "both-power-cut",
];

/// They lose nothing.
pub const QUICK: &[crate::Scenario] = &[
    ("the_cluster_is_provisioned", |world| {
        world.up();
        world.mfsctl(&["provision", "--yes"], 1200).ends(0);
    }),
    ("a_takeover_loses_nothing", |world| loses_nothing(world, &FOREMOST)),
];

/// One cluster from bare machines: provisioned, asked, moved, and without the power of its master.
pub const FIRST: &[crate::Scenario] = &[
    ("provision_makes_a_healthy_cluster_and_then_finds_nothing_to_do", |world| {
        // A power cut can leave a chunk with one copy until mfsmaster's loop over all chunks comes by: by default up to five minutes.
        world.edit("auth: chaos-auth-code", "auth: chaos-auth-code, master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}");
        world.up();
        world.mfsctl(&["provision", "--yes"], 1200).ends(0);
        world.mfsctl(&["provision", "--yes"], 120).ends(0).says(&["nothing to do: all 7 hosts"]);
        world.healthy(60);
    }),
    ("a_move_and_a_power_cut_lose_nothing", |world| loses_nothing(world, &["planned-switchover", "active-power-cut"])),
];

pub fn loses_nothing(world: &World, faults: &[&str]) {
    let arena = Arena::new(world);
    let faults: Vec<Scenario> = faults.iter().map(|name| scenarios::by_name(name)).collect();
    let outcomes = arena.run(&faults);
    tell(&outcomes);
    // Last of all, and whole: what is printed before is long, and of a long text the end is read.
    let wrong = outcomes.iter().filter(|o| !o.wrong.is_empty());
    let wrong: Vec<String> = wrong.map(|o| format!("{}: {}\n{}", o.scenario, o.wrong.join("; "), o.start)).collect();
    assert!(wrong.is_empty() && outcomes.len() == faults.len(), "{} faults; wrong: {}", outcomes.len(), wrong.join("\n"));
}

/// Faults under one load: reading back takes as long as a fault.
const BATCH: usize = 8;

/// A number from the environment.
pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .filter(|v| !v.is_empty())
        .map_or(default, |v| v.parse().unwrap_or_else(|_| panic!("{name} is not a number: {v}")))
}

/// Whether the runs of earlier sittings stay, and count.
fn keeps() -> bool {
    setting("KEEP", 0) > 0
}

/// Each run of that scenario is cut short somewhere else, also when they are made in several sittings.
fn pass_points<'a>(known: impl Iterator<Item = &'a Outcome>) {
    operators::points_done(known.filter(|o| o.scenario == "mfsctl-killed").count());
}

/// The cluster for it, provisioned: with so many FILES; with CHAOS_LAB one that runs already.
pub fn cluster() -> World {
    if let Some(name) = std::env::var("CHAOS_LAB").ok().filter(|n| !n.is_empty()) {
        return World::attach(&name);
    }
    let mut world = World::new("chaos-hours", include_str!("../chaos.yaml"));
    let many = setting("FILES", 0);
    files::provision_for(&mut world, many);
    if many > 0 {
        files::grow_to(&world, many);
    }
    world
}

/// Runs what the environment asks for (RUNS, ONLY and KEEP, or FAULTS and SEED; MINUTES); `true` when nothing went wrong.
pub fn main() -> bool {
    let page = std::env::var_os("REPORT")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/lab/chaos/results/faults.md"), PathBuf::from);
    if setting("RUNS", 10) == 0 {
        let by_chance = record::read(&page, record::RANDOM);
        tell_scenarios(&page, &record::read(&page, record::SCENARIOS), &by_chance);
        tell_random(&page, &by_chance, setting("FAULTS", 300), setting("SEED", 1));
        return true;
    }
    let world = cluster();
    let arena = Arena::new(&world);
    let until = Instant::now() + Duration::from_secs(60 * setting("MINUTES", 120));
    let outcomes = if setting("FAULTS", 0) > 0 {
        random(&arena, setting("FAULTS", 0), setting("SEED", 1), until, &page)
    } else {
        every(&arena, setting("RUNS", 10), until, &page)
    };
    let wrong = outcomes.iter().filter(|o| !o.wrong.is_empty()).count();
    println!("\n{} faults, {wrong} with something wrong; {}", outcomes.len(), page.display());
    wrong == 0 && !outcomes.is_empty()
}

fn tell(outcomes: &[Outcome]) {
    for outcome in outcomes {
        println!("{}", report::line(outcome));
        if !outcome.said.is_empty() {
            println!("{}", outcome.said);
        }
    }
}

fn tell_scenarios(page: &Path, known: &[Outcome], by_chance: &[Outcome]) {
    let all: Vec<Outcome> = known.iter().chain(by_chance).cloned().collect();
    report::write(page, "Scenarios", &report::scenarios(scenarios::ALL, &all));
}

fn tell_random(page: &Path, known: &[Outcome], faults: u64, seed: u64) {
    report::write(page, "Random faults", &format!("Seed {seed}, {faults} faults wanted.\n\n{}", report::faults(known)));
}

/// The runs of every scenario that are wanted, the rarest first, so that hours on several days add up; those of a random run count.
fn every(arena: &Arena, runs: u64, until: Instant, page: &Path) -> Vec<Outcome> {
    let only = std::env::var("ONLY").unwrap_or_default();
    let only: Vec<&str> = only.split([',', ' ']).filter(|w| !w.is_empty()).collect();
    let wanted: Vec<Scenario> = match only.as_slice() {
        [] => scenarios::ALL.to_vec(),
        names => names.iter().map(|name| scenarios::by_name(name)).collect(),
    };
    // What is not run now stays in the page as it was found before.
    let mut known = record::read(page, record::SCENARIOS);
    known.retain(|o| keeps() || !wanted.iter().any(|s| s.name == o.scenario));
    let by_chance = if keeps() { record::read(page, record::RANDOM) } else { Vec::new() };
    pass_points(known.iter().chain(&by_chance));
    let mut outcomes = Vec::new();
    while Instant::now() < until {
        let count = |s: &Scenario| known.iter().chain(&by_chance).filter(|o| o.scenario == s.name).count() as u64;
        let mut rarest: Vec<Scenario> = wanted.iter().filter(|s| count(s) < runs).copied().collect();
        rarest.sort_by_key(count);
        rarest.truncate(BATCH);
        if rarest.is_empty() {
            break;
        }
        let found = arena.run(&rarest);
        tell(&found);
        known.extend(found.iter().cloned());
        outcomes.extend(found);
        record::write(page, record::SCENARIOS, &known);
        tell_scenarios(page, &known, &by_chance);
    }
    outcomes
}

/// Each fault is given by the seed and its place in the row; with KEEP a row that was cut short goes on, also with scenarios that are new.
fn random(arena: &Arena, faults: u64, seed: u64, until: Instant, page: &Path) -> Vec<Outcome> {
    let dice = |at| StdRng::seed_from_u64(seed << 32 | at);
    let wanted: Vec<Scenario> = (0..faults).map(|at| *scenarios::ALL.choose(&mut dice(at)).unwrap()).collect();
    let mut known = if keeps() { record::read(page, record::RANDOM) } else { Vec::new() };
    pass_points(known.iter());
    let mut outcomes: Vec<Outcome> = Vec::new();
    while known.len() < wanted.len() && Instant::now() < until {
        let found = arena.run(&wanted[known.len()..wanted.len().min(known.len() + BATCH)]);
        tell(&found);
        known.extend(found.iter().cloned());
        outcomes.extend(found);
        record::write(page, record::RANDOM, &known);
        tell_random(page, &known, faults, seed);
    }
    outcomes
}
