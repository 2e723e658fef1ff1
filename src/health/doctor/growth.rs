//! When the masters will be too small, if the number of files goes on growing as in the last months.

use super::super::catalogue::{node, takeover};
use super::super::{CLUSTER, Found};
use super::DoctorContext;
use crate::health::rules::local::MOST_MEMORY;
use crate::inventory::model::Role;

/// Days: time to buy memory, and to plan the work.
const SOON: u64 = 90;

pub fn ends(seen: &DoctorContext, found: &mut Found) {
    let Some((growth, told)) = seen.memory_growth.filter(|growth| *growth > 0).zip(seen.report.master_report()) else { return };
    let (used, wanted) = (told.info.memory.max(1), "enough for three months");
    for view in seen.report.nodes.iter().filter(|view| view.is(Role::Master)) {
        let memory = view.facts.system.memory;
        let days = (memory / 100 * MOST_MEMORY).checked_sub(used).map(|left| left / growth);
        if let Some(days) = days.filter(|days| *days < SOON) {
            let grown = (growth * 30) >> 20;
            let message =
                format!("its {} MiB of memory are enough for {days} more days: mfsmaster needs {grown} MiB more each month", memory >> 20);
            found.say(&node::MEMORY_LOW, &view.name, message, wanted);
        }
        // What is stored grows as the memory does.
        let Some(space) = view.agent.as_ref().and_then(|agent| agent.space.as_ref()) else { continue };
        let stored = space.total_mib.saturating_sub(space.free_mib + space.reserve_mib);
        let days = (space.free_mib * used).checked_div(stored * growth);
        if let Some(days) = days.filter(|days| *days < SOON) {
            let message = format!("the metadata volume has room for {days} more days: {}", space.words());
            found.say(&takeover::VOLUME_LOW, &view.name, message, wanted);
        }
    }
    found.else_ok(CLUSTER, "memory and metadata volume are large enough for three more months", wanted);
}
