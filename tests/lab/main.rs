//! The tests that need real kernels: clusters on virtual machines, starting from bare servers. [`GROUPS`] lists them. They need root.
//!
//! The scenarios of a group share a lab and run in order. `cargo test --test lab -- NAME` runs the group of that name, or else every group
//! with a scenario whose name contains `NAME`, from its beginning up to that scenario.
//!
//! Without a name, only the group of `make test` runs. `--all` runs every group, and `--list` prints their names.
//!
//! For developing a scenario, `MFSCTL_TEST_KEEP=1` leaves the lab `test-GROUP` running, and `MFSCTL_TEST_LAB=test-GROUP` runs only the
//! named scenarios on that lab. After `MFSCTL_TEST_UNTIL` (seconds since 1970), no scenario is started, and the skipped ones are reported.
//!
//! A failed scenario ends its group. With `MFSCTL_TEST_KEEP_GOING=1`, the group continues until two scenarios in a row have failed.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, clippy::print_stderr)]

mod adopt;
mod adopt_variants;
mod alerts;
mod backup;
mod bad_environment;
mod changed;
mod chaos;
mod chunk_mounts;
mod disk_snapshot;
mod doctor;
mod drbd9;
mod drill;
mod files;
mod four;
mod frozen;
mod group_commit;
mod grow;
mod harness;
mod interrupted;
mod large;
mod lived_in;
mod old;
mod paused;
mod readme;
mod reboot;
mod reference;
mod released;
mod remedies;
mod remove;
mod renamed;
mod restore;
mod returned;
mod rollback;
mod routed;
mod scale;
mod scheduled_jobs;
mod secrets;
mod seeing;
mod selinux;
#[path = "../../crates/node/tests/alert/server.rs"]
mod server;
mod servers;
mod slow;
mod split_brain;
mod startstop;
mod states;
mod switchover;
mod tenants;
mod three_machines;
mod tried;
mod upgrade;
mod volume;
mod warm;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use harness::LabWorld;

/// One step of a group: its name and the function that runs it.
pub type LabScenario = (&'static str, fn(&mut LabWorld));

/// A sequence of scenarios that share one lab.
struct ScenarioGroup {
    name: &'static str,
    inventory: &'static str,
    /// The scenarios in order. Each builds on the state that the previous ones left.
    scenarios: &'static [&'static [LabScenario]],
}

const GROUPS: &[ScenarioGroup] = &[
    // The group that `make test` runs.
    ScenarioGroup { name: "first", inventory: include_str!("chaos.yaml"), scenarios: &[chaos::SMOKE_SCENARIOS] },
    ScenarioGroup { name: "readme", inventory: include_str!("readme.yaml"), scenarios: &[readme::SCENARIOS] },
    ScenarioGroup { name: "readme-13", inventory: include_str!("readme.yaml"), scenarios: &[readme::SCENARIOS] },
    ScenarioGroup { name: "small", inventory: include_str!("small.yaml"), scenarios: &[bad_environment::SCENARIOS] },
    ScenarioGroup {
        name: "interrupted",
        inventory: include_str!("small.yaml"),
        scenarios: &[interrupted::SCENARIOS, restore::QUICK_BACKUP_SCENARIOS],
    },
    ScenarioGroup { name: "switchover", inventory: include_str!("small.yaml"), scenarios: &[switchover::SCENARIOS, drill::SCENARIOS] },
    ScenarioGroup { name: "split-brain", inventory: include_str!("small.yaml"), scenarios: &[split_brain::SCENARIOS] },
    ScenarioGroup {
        name: "rollback",
        inventory: include_str!("rollback.yaml"),
        scenarios: &[rollback::PROVISION_SCENARIOS, rollback::SCENARIOS],
    },
    ScenarioGroup {
        name: "rollback-operator",
        inventory: include_str!("rollback.yaml"),
        scenarios: &[rollback::PROVISION_SCENARIOS, rollback::OPERATOR_SCENARIOS],
    },
    ScenarioGroup { name: "rebuilt", inventory: include_str!("rollback.yaml"), scenarios: &[restore::rebuilt::SCENARIOS] },
    ScenarioGroup { name: "jobs", inventory: include_str!("jobs.yaml"), scenarios: &[scheduled_jobs::SCENARIOS] },
    ScenarioGroup {
        name: "three-machines",
        inventory: include_str!("three-machines.yaml"),
        scenarios: &[three_machines::SCENARIOS, reboot::SCENARIOS],
    },
    ScenarioGroup {
        name: "restore",
        inventory: include_str!("small.yaml"),
        scenarios: &[restore::SCENARIOS, restore::CORE_RESTORE_SCENARIOS, restore::sources::SCENARIOS],
    },
    ScenarioGroup { name: "restore-damage", inventory: include_str!("small.yaml"), scenarios: &[restore::damage::SCENARIOS] },
    ScenarioGroup { name: "volume", inventory: include_str!("small.yaml"), scenarios: &[volume::SCENARIOS, chunk_mounts::SCENARIOS] },
    ScenarioGroup { name: "lost-disk", inventory: include_str!("small.yaml"), scenarios: &[restore::lost_disk::SCENARIOS] },
    ScenarioGroup { name: "adopt", inventory: include_str!("adopt.yaml"), scenarios: &[adopt::SCENARIOS] },
    ScenarioGroup { name: "adopt-beside", inventory: include_str!("adopt.yaml"), scenarios: &[adopt::SCENARIOS] },
    ScenarioGroup { name: "alerts", inventory: include_str!("alerts.yaml"), scenarios: &[alerts::SCENARIOS] },
    ScenarioGroup { name: "paused", inventory: include_str!("alerts.yaml"), scenarios: &[paused::SCENARIOS] },
    ScenarioGroup { name: "frozen", inventory: include_str!("small.yaml"), scenarios: &[frozen::SCENARIOS] },
    ScenarioGroup { name: "warm", inventory: include_str!("chaos.yaml"), scenarios: &[warm::SCENARIOS] },
    ScenarioGroup { name: "group-commit", inventory: include_str!("chaos.yaml"), scenarios: &[group_commit::SCENARIOS] },
    ScenarioGroup { name: "backup", inventory: include_str!("small.yaml"), scenarios: &[backup::SCENARIOS] },
    ScenarioGroup { name: "doctor", inventory: include_str!("doctor.yaml"), scenarios: &[doctor::SCENARIOS, remedies::SCENARIOS] },
    ScenarioGroup { name: "startstop", inventory: include_str!("startstop.yaml"), scenarios: &[startstop::SHORT_SCENARIOS] },
    ScenarioGroup { name: "startstop-long", inventory: include_str!("startstop.yaml"), scenarios: &[startstop::LONG_SCENARIOS] },
    ScenarioGroup { name: "grow", inventory: include_str!("scale.yaml"), scenarios: &[grow::SCENARIOS] },
    ScenarioGroup { name: "scale", inventory: include_str!("scale.yaml"), scenarios: &[scale::SCENARIOS] },
    ScenarioGroup { name: "remove", inventory: include_str!("small.yaml"), scenarios: &[remove::SCENARIOS] },
    ScenarioGroup { name: "renamed", inventory: include_str!("small.yaml"), scenarios: &[renamed::SCENARIOS] },
    ScenarioGroup { name: "returned", inventory: include_str!("returned.yaml"), scenarios: &[returned::SCENARIOS] },
    ScenarioGroup { name: "changed", inventory: include_str!("changed.yaml"), scenarios: &[changed::SCENARIOS] },
    ScenarioGroup { name: "files", inventory: include_str!("small.yaml"), scenarios: &[files::SCENARIOS] },
    ScenarioGroup { name: "files-four", inventory: include_str!("files-four.yaml"), scenarios: &[files::SCENARIOS] },
    ScenarioGroup { name: "tried", inventory: include_str!("small.yaml"), scenarios: &[tried::SCENARIOS] },
    ScenarioGroup { name: "tenants", inventory: include_str!("tenants.yaml"), scenarios: &[tenants::SCENARIOS] },
    ScenarioGroup { name: "secrets", inventory: include_str!("secrets.yaml"), scenarios: &[secrets::SCENARIOS] },
    ScenarioGroup { name: "upgrade", inventory: include_str!("upgrade.yaml"), scenarios: &[upgrade::SCENARIOS] },
    ScenarioGroup { name: "released", inventory: include_str!("small.yaml"), scenarios: &[released::SCENARIOS] },
    ScenarioGroup { name: "released-second", inventory: include_str!("small.yaml"), scenarios: &[released::SCENARIOS] },
    ScenarioGroup { name: "released-third", inventory: include_str!("small.yaml"), scenarios: &[released::SCENARIOS] },
    ScenarioGroup {
        name: "four",
        inventory: include_str!("four.yaml"),
        scenarios: &[four::PROVISION_SCENARIOS, restore::CORE_RESTORE_SCENARIOS, four::SCENARIOS],
    },
    // Debian's next release, which has the web interface in one package.
    ScenarioGroup { name: "forky", inventory: include_str!("four.yaml"), scenarios: &[four::PROVISION_SCENARIOS, four::SCENARIOS] },
    ScenarioGroup { name: "four-upgrade", inventory: include_str!("four.yaml"), scenarios: &[four::UPGRADE_SCENARIOS] },
    // Needs the packages of an older MooseFS: see `old::PACKAGES_ENV_VAR`.
    ScenarioGroup {
        name: "old",
        inventory: include_str!("old.yaml"),
        scenarios: &[old::SCENARIOS, restore::CORE_RESTORE_SCENARIOS, old::UPGRADE_SCENARIOS],
    },
    // These two need the modules of DRBD 9: see `harness::KERNEL_ENV_VAR`.
    ScenarioGroup { name: "drbd9", inventory: include_str!("chaos.yaml"), scenarios: &[drbd9::SCENARIOS] },
    ScenarioGroup {
        name: "drbd9-rollback",
        inventory: include_str!("rollback.yaml"),
        scenarios: &[rollback::PROVISION_SCENARIOS, rollback::OPERATOR_SCENARIOS],
    },
    ScenarioGroup { name: "states", inventory: include_str!("seeing.yaml"), scenarios: &[states::SCENARIOS] },
    ScenarioGroup { name: "seeing", inventory: include_str!("seeing.yaml"), scenarios: &[seeing::SCENARIOS] },
    ScenarioGroup { name: "slow", inventory: include_str!("slow.yaml"), scenarios: &[slow::SCENARIOS] },
    ScenarioGroup { name: "takeover", inventory: include_str!("chaos.yaml"), scenarios: &[chaos::KEY_FAULT_SCENARIOS] },
    ScenarioGroup { name: "large", inventory: include_str!("chaos.yaml"), scenarios: &[large::SCENARIOS] },
    ScenarioGroup { name: "reference", inventory: include_str!("../../inventory/lab.yaml"), scenarios: &[reference::SCENARIOS] },
    ScenarioGroup { name: "lived-in", inventory: include_str!("lived-in.yaml"), scenarios: &[lived_in::SCENARIOS] },
    ScenarioGroup { name: "selinux", inventory: include_str!("servers.yaml"), scenarios: &[selinux::SCENARIOS] },
    ScenarioGroup { name: "servers", inventory: include_str!("servers.yaml"), scenarios: &[servers::SCENARIOS] },
    ScenarioGroup { name: "routed", inventory: include_str!("servers.yaml"), scenarios: &[routed::SCENARIOS] },
    ScenarioGroup { name: "debian-13", inventory: include_str!("four.yaml"), scenarios: &[four::PROVISION_SCENARIOS] },
];

/// Describes the external files that a group needs and does not have, or returns `None` if it can run.
fn missing_prerequisite(group: &str) -> Option<String> {
    match group {
        "old" if old::old_packages_dir().is_none() => {
            Some(format!("{} names no directory with packages of an older MooseFS", old::PACKAGES_ENV_VAR))
        }
        "drbd9" | "drbd9-rollback" if drbd9::drbd9_kernel_dir().is_none() => {
            Some(format!("{} names no directory with a kernel and the modules of DRBD 9", harness::KERNEL_ENV_VAR))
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
    let run_all = arguments.iter().any(|a| a == "--all");
    let filters: Vec<String> = arguments.into_iter().filter(|a| !a.starts_with('-') && a != "never").collect();
    let existing_lab = std::env::var("MFSCTL_TEST_LAB").ok().filter(|lab| !lab.is_empty());
    let begin = Instant::now();
    let keeps_going = std::env::var_os("MFSCTL_TEST_KEEP_GOING").is_some();
    let is_group = |word: &str| GROUPS.iter().any(|g| g.name == word);
    let deadline = std::env::var("MFSCTL_TEST_UNTIL").ok().and_then(|at| at.parse().ok()).map(|at| UNIX_EPOCH + Duration::from_secs(at));
    let is_past_deadline = || deadline.is_some_and(|deadline| SystemTime::now() > deadline);
    let (mut passed, mut failed) = (0, Vec::new());
    // Groups run in the order in which they are named on the command line.
    let mut groups: Vec<&ScenarioGroup> = GROUPS.iter().collect();
    groups.sort_by_key(|group| filters.iter().position(|word| group.name == word));
    for group in groups {
        let is_first = group.name == GROUPS[0].name;
        let is_selected = |name: &str| {
            run_all
                || (filters.is_empty() && is_first)
                || filters.iter().any(|w| group.name == w || (!is_group(w) && name.contains(w.as_str())))
        };
        let scenarios = group.scenarios.concat();
        let Some(last) = scenarios.iter().rposition(|(name, _)| is_selected(name)) else { continue };
        if is_past_deadline() {
            println!("test {} ... left out, the time is over", group.name);
            continue;
        }
        if let Some(missing) = missing_prerequisite(group.name).filter(|_| existing_lab.is_none()) {
            println!("test {} ... left out, {missing}", group.name);
            continue;
        }
        let mut world = existing_lab.as_ref().map_or_else(|| LabWorld::new(group.name, group.inventory), |lab| LabWorld::attach(lab));
        let mut has_previous_passed = false;
        for (name, scenario) in scenarios[..=last].iter().filter(|(name, _)| existing_lab.is_none() || is_selected(name)) {
            if is_past_deadline() {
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
                    world.print_node_diagnostics();
                    // Later scenarios depend on this one, unless they were selected to run on an existing lab.
                    if existing_lab.is_none() && !(keeps_going && has_previous_passed) {
                        break;
                    }
                }
            }
            has_previous_passed = result.is_ok();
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
