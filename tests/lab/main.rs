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

mod chaos;
mod failover;
mod harness;
mod monitoring;
mod operations;
mod platforms;
mod provisioning;
mod recovery;
#[path = "../../crates/node/tests/alert/server.rs"]
mod server;
mod versions;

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
    ScenarioGroup { name: "first", inventory: include_str!("inventories/chaos.yaml"), scenarios: &[chaos::SMOKE_SCENARIOS] },
    ScenarioGroup { name: "readme", inventory: include_str!("inventories/readme.yaml"), scenarios: &[provisioning::readme::SCENARIOS] },
    ScenarioGroup { name: "readme-13", inventory: include_str!("inventories/readme.yaml"), scenarios: &[provisioning::readme::SCENARIOS] },
    ScenarioGroup {
        name: "small",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[provisioning::bad_environment::SCENARIOS],
    },
    ScenarioGroup {
        name: "interrupted",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[provisioning::interrupted::SCENARIOS, recovery::restore::QUICK_BACKUP_SCENARIOS],
    },
    ScenarioGroup {
        name: "switchover",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[failover::switchover::SCENARIOS, failover::drill::SCENARIOS],
    },
    ScenarioGroup {
        name: "split-brain",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[failover::split_brain::SCENARIOS],
    },
    ScenarioGroup {
        name: "rollback",
        inventory: include_str!("inventories/rollback.yaml"),
        scenarios: &[failover::rollback::PROVISION_SCENARIOS, failover::rollback::SCENARIOS],
    },
    ScenarioGroup {
        name: "rollback-operator",
        inventory: include_str!("inventories/rollback.yaml"),
        scenarios: &[failover::rollback::PROVISION_SCENARIOS, failover::rollback::OPERATOR_SCENARIOS],
    },
    ScenarioGroup {
        name: "rebuilt",
        inventory: include_str!("inventories/rollback.yaml"),
        scenarios: &[recovery::restore::rebuilt::SCENARIOS],
    },
    ScenarioGroup { name: "jobs", inventory: include_str!("inventories/jobs.yaml"), scenarios: &[operations::scheduled_jobs::SCENARIOS] },
    ScenarioGroup {
        name: "three-machines",
        inventory: include_str!("inventories/three-machines.yaml"),
        scenarios: &[failover::three_machines::SCENARIOS, operations::reboot::SCENARIOS],
    },
    ScenarioGroup {
        name: "restore",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[recovery::restore::SCENARIOS, recovery::restore::CORE_RESTORE_SCENARIOS, recovery::restore::sources::SCENARIOS],
    },
    ScenarioGroup {
        name: "restore-damage",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[recovery::restore::damage::SCENARIOS],
    },
    ScenarioGroup {
        name: "volume",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[recovery::volume::SCENARIOS, operations::chunk_mounts::SCENARIOS],
    },
    ScenarioGroup {
        name: "lost-disk",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[recovery::restore::lost_disk::SCENARIOS],
    },
    ScenarioGroup { name: "adopt", inventory: include_str!("inventories/adopt.yaml"), scenarios: &[provisioning::adopt::DISCOVERY_SCENARIOS, provisioning::adopt::VARIANT_SCENARIOS, provisioning::adopt::SCENARIOS] },
    ScenarioGroup { name: "adopt-beside", inventory: include_str!("inventories/adopt.yaml"), scenarios: &[provisioning::adopt::DISCOVERY_SCENARIOS, provisioning::adopt::SCENARIOS] },
    ScenarioGroup { name: "alerts", inventory: include_str!("inventories/alerts.yaml"), scenarios: &[monitoring::alerts::SCENARIOS] },
    ScenarioGroup { name: "paused", inventory: include_str!("inventories/alerts.yaml"), scenarios: &[failover::paused::SCENARIOS] },
    ScenarioGroup { name: "frozen", inventory: include_str!("inventories/small.yaml"), scenarios: &[failover::frozen_agent::SCENARIOS] },
    ScenarioGroup { name: "warm", inventory: include_str!("inventories/chaos.yaml"), scenarios: &[failover::warm_standby::SCENARIOS] },
    ScenarioGroup {
        name: "group-commit",
        inventory: include_str!("inventories/chaos.yaml"),
        scenarios: &[failover::group_commit::SCENARIOS],
    },
    ScenarioGroup { name: "backup", inventory: include_str!("inventories/small.yaml"), scenarios: &[recovery::backup::SCENARIOS] },
    ScenarioGroup {
        name: "doctor",
        inventory: include_str!("inventories/doctor.yaml"),
        scenarios: &[monitoring::doctor::SCENARIOS, monitoring::remedies::SCENARIOS],
    },
    ScenarioGroup {
        name: "startstop",
        inventory: include_str!("inventories/startstop.yaml"),
        scenarios: &[operations::start_stop::SHORT_SCENARIOS],
    },
    ScenarioGroup {
        name: "startstop-long",
        inventory: include_str!("inventories/startstop.yaml"),
        scenarios: &[operations::start_stop::LONG_SCENARIOS],
    },
    ScenarioGroup { name: "grow", inventory: include_str!("inventories/scale.yaml"), scenarios: &[operations::grow::SCENARIOS] },
    ScenarioGroup { name: "scale", inventory: include_str!("inventories/scale.yaml"), scenarios: &[operations::chunkservers::SCENARIOS] },
    ScenarioGroup {
        name: "remove",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[provisioning::cluster_removal::SCENARIOS],
    },
    ScenarioGroup {
        name: "renamed",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[provisioning::renamed_nodes::SCENARIOS],
    },
    ScenarioGroup {
        name: "returned",
        inventory: include_str!("inventories/returned.yaml"),
        scenarios: &[operations::returning_nodes::SCENARIOS],
    },
    ScenarioGroup {
        name: "changed",
        inventory: include_str!("inventories/changed.yaml"),
        scenarios: &[provisioning::inventory_changes::SCENARIOS],
    },
    ScenarioGroup { name: "files", inventory: include_str!("inventories/small.yaml"), scenarios: &[operations::files::SCENARIOS] },
    ScenarioGroup {
        name: "files-four",
        inventory: include_str!("inventories/files-four.yaml"),
        scenarios: &[operations::files::SCENARIOS],
    },
    ScenarioGroup { name: "tried", inventory: include_str!("inventories/small.yaml"), scenarios: &[provisioning::config_trial::SCENARIOS] },
    ScenarioGroup { name: "tenants", inventory: include_str!("inventories/tenants.yaml"), scenarios: &[operations::tenants::SCENARIOS] },
    ScenarioGroup { name: "secrets", inventory: include_str!("inventories/secrets.yaml"), scenarios: &[operations::secrets::SCENARIOS] },
    ScenarioGroup {
        name: "upgrade",
        inventory: include_str!("inventories/upgrade.yaml"),
        scenarios: &[versions::rolling_upgrade::SCENARIOS],
    },
    ScenarioGroup { name: "released", inventory: include_str!("inventories/small.yaml"), scenarios: &[versions::released::SCENARIOS] },
    ScenarioGroup {
        name: "released-second",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[versions::released::SCENARIOS],
    },
    ScenarioGroup {
        name: "released-third",
        inventory: include_str!("inventories/small.yaml"),
        scenarios: &[versions::released::SCENARIOS],
    },
    ScenarioGroup {
        name: "four",
        inventory: include_str!("inventories/four.yaml"),
        scenarios: &[versions::moosefs_4::PROVISION_SCENARIOS, recovery::restore::CORE_RESTORE_SCENARIOS, versions::moosefs_4::SCENARIOS],
    },
    // Debian's next release, which has the web interface in one package.
    ScenarioGroup {
        name: "forky",
        inventory: include_str!("inventories/four.yaml"),
        scenarios: &[versions::moosefs_4::PROVISION_SCENARIOS, versions::moosefs_4::SCENARIOS],
    },
    ScenarioGroup {
        name: "four-upgrade",
        inventory: include_str!("inventories/four.yaml"),
        scenarios: &[versions::moosefs_4::UPGRADE_SCENARIOS],
    },
    // Needs the packages of an older MooseFS: see `versions::old_moosefs::PACKAGES_ENV_VAR`.
    ScenarioGroup {
        name: "old",
        inventory: include_str!("inventories/old.yaml"),
        scenarios: &[versions::old_moosefs::SCENARIOS, recovery::restore::CORE_RESTORE_SCENARIOS, versions::old_moosefs::UPGRADE_SCENARIOS],
    },
    // These two need the modules of DRBD 9: see `harness::KERNEL_ENV_VAR`.
    ScenarioGroup { name: "drbd9", inventory: include_str!("inventories/chaos.yaml"), scenarios: &[versions::drbd9::SCENARIOS] },
    ScenarioGroup {
        name: "drbd9-rollback",
        inventory: include_str!("inventories/rollback.yaml"),
        scenarios: &[failover::rollback::PROVISION_SCENARIOS, failover::rollback::OPERATOR_SCENARIOS],
    },
    ScenarioGroup {
        name: "states",
        inventory: include_str!("inventories/seeing.yaml"),
        scenarios: &[monitoring::degraded_states::SCENARIOS],
    },
    ScenarioGroup {
        name: "seeing",
        inventory: include_str!("inventories/seeing.yaml"),
        scenarios: &[monitoring::logs_and_metrics::SCENARIOS],
    },
    ScenarioGroup { name: "slow", inventory: include_str!("inventories/slow.yaml"), scenarios: &[monitoring::doctor_slow::SCENARIOS] },
    ScenarioGroup { name: "takeover", inventory: include_str!("inventories/chaos.yaml"), scenarios: &[chaos::KEY_FAULT_SCENARIOS] },
    ScenarioGroup { name: "large", inventory: include_str!("inventories/chaos.yaml"), scenarios: &[failover::many_files::SCENARIOS] },
    ScenarioGroup {
        name: "reference",
        inventory: include_str!("../../inventory/lab.yaml"),
        scenarios: &[provisioning::reference::SCENARIOS],
    },
    ScenarioGroup { name: "lived-in", inventory: include_str!("inventories/lived-in.yaml"), scenarios: &[platforms::lived_in::SCENARIOS] },
    ScenarioGroup { name: "selinux", inventory: include_str!("inventories/servers.yaml"), scenarios: &[platforms::selinux::SCENARIOS] },
    ScenarioGroup { name: "servers", inventory: include_str!("inventories/servers.yaml"), scenarios: &[platforms::servers::SCENARIOS] },
    ScenarioGroup { name: "routed", inventory: include_str!("inventories/servers.yaml"), scenarios: &[platforms::routed_vip::SCENARIOS] },
];

/// Describes the external files that a group needs and does not have, or returns `None` if it can run.
fn missing_prerequisite(group: &str) -> Option<String> {
    match group {
        "old" if versions::old_moosefs::old_packages_dir().is_none() => {
            Some(format!("{} names no directory with packages of an older MooseFS", versions::old_moosefs::PACKAGES_ENV_VAR))
        }
        "drbd9" | "drbd9-rollback" if versions::drbd9::drbd9_kernel_dir().is_none() => {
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
