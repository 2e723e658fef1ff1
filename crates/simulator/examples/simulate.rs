//! Runs schedules of faults: `--runs N [--from SEED]` on all cores, or one `--seed N` as a timeline.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::collections::BTreeMap;
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use simulator::{Kind, World};

/// Of each kind how many runs had it, and the first seeds; None is what nothing could have helped.
type Found = BTreeMap<Option<Kind>, Vec<u64>>;

const HELPLESS: &str = "two failures within a second: nothing could have helped";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let number = |name: &str| words.iter().position(|word| word == name).and_then(|at| words.get(at + 1)?.parse::<u64>().ok());
    let cores = thread::available_parallelism().map_or(1, NonZero::get) as u64;
    match (number("--seed"), number("--runs")) {
        (Some(seed), _) => one(seed),
        (None, Some(runs)) => {
            many(number("--from").unwrap_or(0), runs, number("--cores").unwrap_or(cores), words.iter().any(|word| word == "--first"))
        }
        _ => {
            eprintln!("usage: simulate --runs N [--from SEED] [--cores N] [--first] | --seed N");
            ExitCode::from(2)
        }
    }
}

fn one(seed: u64) -> ExitCode {
    let mut world = World::new(seed);
    world.timeline = Some(Vec::new());
    world.run();
    for line in world.timeline.unwrap_or_default() {
        println!("{line}");
    }
    for violation in &world.verdict.violations {
        let helpless = if world.verdict.helpless(violation) { format!(" ({HELPLESS})") } else { String::new() };
        println!("{}: {}{helpless}", name_of(violation.kind), violation.why);
    }
    if world.verdict.violations.is_empty() {
        println!("nothing went wrong");
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
fn name_of(kind: Kind) -> &'static str {
    Kind::ALL.iter().find(|(known, _)| *known == kind).map_or("", |(_, name)| name)
}

/// With `first` it ends at the first violation.
fn many(from: u64, runs: u64, cores: u64, first: bool) -> ExitCode {
    let began = Instant::now();
    let next = AtomicU64::new(from);
    let work = || {
        let mut found = Found::new();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= from + runs {
                return found;
            }
            let mut world = World::new(seed);
            world.run();
            for violation in &world.verdict.violations {
                let helpless = world.verdict.helpless(violation);
                if !helpless {
                    eprintln!("seed {seed}: {}", violation.why);
                }
                found.entry(Some(violation.kind).filter(|_| !helpless)).or_default().push(seed);
                if first && !helpless {
                    next.store(from + runs, Ordering::Relaxed);
                }
            }
        }
    };
    let mut found = Found::new();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        for (kind, seeds) in threads.into_iter().filter_map(|thread| thread.join().ok()).flatten() {
            found.entry(kind).or_default().extend(seeds);
        }
    });
    for (kind, name) in Kind::ALL.iter().map(|(kind, name)| (Some(*kind), *name)).chain([(None, HELPLESS)]) {
        let mut seeds = found.remove(&kind).unwrap_or_default();
        seeds.sort_unstable();
        seeds.dedup();
        let some: Vec<String> = seeds.iter().take(5).map(u64::to_string).collect();
        println!("{name:<56} {:>6}  {}", seeds.len(), some.join(" "));
        if kind.is_some() && !seeds.is_empty() {
            found.insert(Some(Kind::TwoWriters), Vec::new());
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("{runs} schedules in {seconds:.0} s, {:.0} a second", runs as f64 / seconds);
    if found.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
