//! Tests `ha.durability: memory` on slow disks. No metalogger runs, because it could hide a loss.

mod directories;
mod lost_memory;
mod single_faults;

pub use lost_memory::SCENARIOS;
pub use single_faults::{SINGLE_FAULT_SCENARIOS, SINGLE_FAULT_SETUP};

use crate::chaos::memory_commit::{enable_memory_commit, slow_disks_down, wait_for_state};
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;
use crate::provisioning::speed_notes::{assert_speed_is_forecast, assert_speed_is_measured};

const TIMEOUT_SECS: u64 = 1500;
const LOAD_WRITERS: u64 = 16;

/// Boots the lab of `chaos.yaml` without its metaloggers, and provisions it. The group's variant is
/// the Debian release.
fn provision_without_metaloggers(w: &mut LabWorld) {
    for master in ["41", "42"] {
        let roles = format!("{master}, roles: [master");
        w.edit_inventory(&format!("{roles}, metalogger"), &roles);
    }
    if w.variant == "trixie" {
        w.edit_inventory("moosefs: {", "moosefs: {version: 4, ");
    }

    w.boot_lab_with(&["--suite", w.variant]);
    assert_speed_is_forecast(&w.mfsctl(&["provision", "--dry-run"], 120).assert_exit(0), "m1");
    let run = w.mfsctl(&["provision", "--yes", "--no-failover-test"], TIMEOUT_SECS);
    assert_speed_is_measured(&run.assert_exit(0));
}

/// Slows the disks down, and waits until changes are committed to memory. Returns the active master.
fn wait_for_session_on_slow_disks(w: &LabWorld) -> String {
    slow_disks_down(w);
    let active = active_master(w);
    wait_for_state(w, &active, "active");
    active
}
