//! Everything that only real kernels show: the reference cluster on virtual machines, from bare servers on.
//!
//! The scenarios of a group share a lab and run in order. `cargo test --test lab -- NAME` runs the
//! groups with a scenario of that name in it, from their beginning. Needs root.
//!
//! Without a name, `make test`'s one group runs; `--all` runs every group, `--list` prints their names.
//!
//! While one is written: `MFSCTL_TEST_KEEP=1` leaves the lab `test-GROUP` running, and `MFSCTL_TEST_LAB=test-GROUP` runs only the
//! scenarios named, on that lab. After `MFSCTL_TEST_UNTIL` (seconds since 1970) nothing is begun, and what is left out is told.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]

mod adopt;
mod advice;
mod alerts;
mod backup;
mod changed;
mod chaos;
mod chunk_mounts;
mod doctor;
mod drbd9;
mod drill;
mod files;
mod four;
mod grow;
mod harness;
mod interrupted;
mod large;
mod lived_in;
mod old;
mod paused;
mod readme;
mod reference;
mod released;
mod remove;
mod renamed;
mod restore;
mod returned;
mod scale;
mod secrets;
mod seeing;
#[path = "../../crates/node/tests/alert/server.rs"]
mod server;
mod slow;
mod split_brain;
mod startstop;
mod states;
mod switchover;
mod tenants;
mod tried;
mod upgrade;
mod volume;
mod wrong;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use harness::World;

/// A named part of a group.
pub type Scenario = (&'static str, fn(&mut World));

/// Scenarios on one lab.
struct Group {
    name: &'static str,
    inventory: &'static str,
    /// In order; what follows stands on what was before.
    scenarios: &'static [&'static [Scenario]],
}

const GROUPS: &[Group] = &[
    // The one of `make test`.
    Group { name: "first", inventory: include_str!("chaos.yaml"), scenarios: &[chaos::FIRST] },
    Group { name: "readme", inventory: include_str!("readme.yaml"), scenarios: &[readme::SCENARIOS] },
    Group { name: "readme-13", inventory: include_str!("readme.yaml"), scenarios: &[readme::SCENARIOS] },
    Group { name: "small", inventory: include_str!("small.yaml"), scenarios: &[wrong::SCENARIOS] },
    Group { name: "interrupted", inventory: include_str!("small.yaml"), scenarios: &[interrupted::SCENARIOS, restore::SHORT] },
    Group { name: "switchover", inventory: include_str!("small.yaml"), scenarios: &[switchover::SCENARIOS, drill::SCENARIOS] },
    Group { name: "split-brain", inventory: include_str!("small.yaml"), scenarios: &[split_brain::SCENARIOS] },
    Group {
        name: "restore",
        inventory: include_str!("small.yaml"),
        scenarios: &[restore::SCENARIOS, restore::TELLING, restore::sources::SCENARIOS],
    },
    Group { name: "restore-damage", inventory: include_str!("small.yaml"), scenarios: &[restore::damage::SCENARIOS] },
    Group { name: "volume", inventory: include_str!("small.yaml"), scenarios: &[volume::SCENARIOS, chunk_mounts::SCENARIOS] },
    Group { name: "lost-disk", inventory: include_str!("small.yaml"), scenarios: &[restore::lost_disk::SCENARIOS] },
    Group { name: "adopt", inventory: include_str!("adopt.yaml"), scenarios: &[adopt::SCENARIOS] },
    Group { name: "adopt-beside", inventory: include_str!("adopt.yaml"), scenarios: &[adopt::SCENARIOS] },
    Group { name: "alerts", inventory: include_str!("alerts.yaml"), scenarios: &[alerts::SCENARIOS] },
    Group { name: "paused", inventory: include_str!("alerts.yaml"), scenarios: &[paused::SCENARIOS] },
    Group { name: "backup", inventory: include_str!("small.yaml"), scenarios: &[backup::SCENARIOS] },
    Group { name: "doctor", inventory: include_str!("doctor.yaml"), scenarios: &[doctor::SCENARIOS, advice::SCENARIOS] },
    Group { name: "startstop", inventory: include_str!("startstop.yaml"), scenarios: &[startstop::SHORT] },
    Group { name: "startstop-long", inventory: include_str!("startstop.yaml"), scenarios: &[startstop::LONG] },
    Group { name: "grow", inventory: include_str!("scale.yaml"), scenarios: &[grow::SCENARIOS] },
    Group { name: "scale", inventory: include_str!("scale.yaml"), scenarios: &[scale::SCENARIOS] },
    Group { name: "remove", inventory: include_str!("small.yaml"), scenarios: &[remove::SCENARIOS] },
    Group { name: "renamed", inventory: include_str!("small.yaml"), scenarios: &[renamed::SCENARIOS] },
    Group { name: "returned", inventory: include_str!("returned.yaml"), scenarios: &[returned::SCENARIOS] },
    Group { name: "changed", inventory: include_str!("changed.yaml"), scenarios: &[changed::SCENARIOS] },
    Group { name: "files", inventory: include_str!("small.yaml"), scenarios: &[files::SCENARIOS] },
    Group { name: "files-four", inventory: include_str!("files-four.yaml"), scenarios: &[files::SCENARIOS] },
    Group { name: "tried", inventory: include_str!("small.yaml"), scenarios: &[tried::SCENARIOS] },
    Group { name: "tenants", inventory: include_str!("tenants.yaml"), scenarios: &[tenants::SCENARIOS] },
    Group { name: "secrets", inventory: include_str!("secrets.yaml"), scenarios: &[secrets::SCENARIOS] },
    Group { name: "upgrade", inventory: include_str!("upgrade.yaml"), scenarios: &[upgrade::SCENARIOS] },
    Group { name: "released", inventory: include_str!("small.yaml"), scenarios: &[released::SCENARIOS] },
    Group { name: "released-second", inventory: include_str!("small.yaml"), scenarios: &[released::SCENARIOS] },
    Group { name: "four", inventory: include_str!("four.yaml"), scenarios: &[four::SHORT, restore::TELLING, four::SCENARIOS] },
    // Debian's next release, with the web interface in one package.
    Group { name: "forky", inventory: include_str!("four.yaml"), scenarios: &[four::SHORT, four::SCENARIOS] },
    Group { name: "four-upgrade", inventory: include_str!("four.yaml"), scenarios: &[four::UPGRADE] },
    // With the packages of an older MooseFS: see `old::PACKAGES`.
    Group { name: "old", inventory: include_str!("old.yaml"), scenarios: &[old::SCENARIOS, restore::TELLING, old::UPGRADE] },
    // With the modules of DRBD 9: see `harness::KERNEL`.
    Group { name: "drbd9", inventory: include_str!("chaos.yaml"), scenarios: &[drbd9::SCENARIOS] },
    Group { name: "states", inventory: include_str!("seeing.yaml"), scenarios: &[states::SCENARIOS] },
    Group { name: "seeing", inventory: include_str!("seeing.yaml"), scenarios: &[seeing::SCENARIOS] },
    Group { name: "slow", inventory: include_str!("slow.yaml"), scenarios: &[slow::SCENARIOS] },
    Group { name: "takeover", inventory: include_str!("chaos.yaml"), scenarios: &[chaos::QUICK] },
    Group { name: "large", inventory: include_str!("chaos.yaml"), scenarios: &[large::SCENARIOS] },
    Group { name: "reference", inventory: include_str!("../../inventory/lab.yaml"), scenarios: &[reference::SCENARIOS] },
    Group { name: "lived-in", inventory: include_str!("lived-in.yaml"), scenarios: &[lived_in::SCENARIOS] },
    Group { name: "debian-13", inventory: include_str!("four.yaml"), scenarios: &[four::SHORT] },
];

/// What a group needs from outside and does not have.
fn lacks(group: &str) -> Option<String> {
    match group {
        "old" if old::packages().is_none() => Some(format!("{} names no directory with packages of an older MooseFS", old::PACKAGES)),
        "drbd9" if drbd9::kernel().is_none() => {
            Some(format!("{} names no directory with a kernel and the modules of DRBD 9", harness::KERNEL))
        }
        _ => None,
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|a| a == "--list") {
        GROUPS.iter().for_each(|group| println!("{}", group.name));
        return ExitCode::SUCCESS;
    }
    let every = arguments.iter().any(|a| a == "--all");
    let words: Vec<String> = arguments.into_iter().filter(|a| !a.starts_with('-') && a != "never").collect();
    let standing = std::env::var("MFSCTL_TEST_LAB").ok().filter(|lab| !lab.is_empty());
    let begin = Instant::now();
    let is_group = |word: &str| GROUPS.iter().any(|g| g.name == word);
    let until = std::env::var("MFSCTL_TEST_UNTIL").ok().and_then(|at| at.parse().ok()).map(|at| UNIX_EPOCH + Duration::from_secs(at));
    let is_late = || until.is_some_and(|until| SystemTime::now() > until);
    let (mut passed, mut failed) = (0, Vec::new());
    // In the order in which they are named.
    let mut groups: Vec<&Group> = GROUPS.iter().collect();
    groups.sort_by_key(|group| words.iter().position(|word| group.name == word));
    for group in groups {
        let is_first = group.name == GROUPS[0].name;
        let wanted = |name: &str| {
            every || (words.is_empty() && is_first) || words.iter().any(|w| group.name == w || (!is_group(w) && name.contains(w.as_str())))
        };
        let scenarios = group.scenarios.concat();
        let Some(last) = scenarios.iter().rposition(|(name, _)| wanted(name)) else { continue };
        if is_late() {
            println!("test {} ... left out, the time is over", group.name);
            continue;
        }
        if let Some(lacks) = lacks(group.name).filter(|_| standing.is_none()) {
            println!("test {} ... left out, {lacks}", group.name);
            continue;
        }
        let mut world = standing.as_ref().map_or_else(|| World::new(group.name, group.inventory), |lab| World::attach(lab));
        for (name, scenario) in scenarios[..=last].iter().filter(|(name, _)| standing.is_none() || wanted(name)) {
            if is_late() {
                println!("test {}::{name} and what follows ... left out, the time is over", group.name);
                break;
            }
            let begin = Instant::now();
            let result = catch_unwind(AssertUnwindSafe(|| scenario(&mut world)));
            let seconds = begin.elapsed().as_secs_f64();
            println!("test {}::{name} ... {} ({seconds:.1} s)", group.name, if result.is_ok() { "ok" } else { "FAILED" });
            match result {
                Ok(()) => passed += 1,
                Err(_) => {
                    failed.push(format!("{}::{name}", group.name));
                    world.tell_all();
                    // What follows stands on this, unless it was named for a lab that stands already.
                    if standing.is_none() {
                        break;
                    }
                }
            }
        }
        drop(world);
    }
    println!(
        "\ntest result: {}. {passed} passed; {} failed; 0 ignored; 0 measured; 0 filtered out; finished in {:.2}s",
        if failed.is_empty() { "ok" } else { "FAILED" },
        failed.len(),
        begin.elapsed().as_secs_f64()
    );
    failed.iter().for_each(|name| println!("failed: {name}"));
    ExitCode::from(u8::from(!failed.is_empty()))
}
