//! Predicts when the masters will run out of memory or metadata space if the number of files keeps
//! growing as in recent months. The entry point is [`check_capacity_forecast`].

use super::super::catalogue::{ha_agent, node};
use super::super::{CLUSTER, Findings};
use super::DoctorContext;
use crate::health::rules::resources::MAX_MASTER_MEMORY_PERCENT;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// How far ahead a shortage is reported. This leaves time to buy memory and to plan the work.
const WARNING_HORIZON_DAYS: u64 = 90;

/// Warns if, at the current rate of growth, a master's memory or the metadata volume runs out
/// within [`WARNING_HORIZON_DAYS`] days.
pub fn check_capacity_forecast(context: &DoctorContext, findings: &mut Findings) {
    let Some((growth, master_report)) =
        context.memory_growth.filter(|growth| *growth > 0).zip(context.report.master_report())
    else {
        return;
    };

    let used = master_report.info.memory.max(1);
    let expected = "enough for three months";
    for view in context.report.nodes.iter().filter(|view| view.has_role(NodeRole::Master)) {
        let memory = view.facts.system.memory;
        let days =
            (memory / 100 * MAX_MASTER_MEMORY_PERCENT).checked_sub(used).map(|left| left / growth);
        if let Some(days) = days.filter(|days| *days < WARNING_HORIZON_DAYS) {
            let monthly_growth_mib = (growth * 30) >> 20;
            let message = format!(
                "its {} MiB of memory are enough for {}: mfsmaster needs \
                 {monthly_growth_mib} MiB more each month",
                memory >> 20,
                format_count(days, "more day")
            );
            findings.add(&node::MEMORY_LOW, &view.name, message, expected);
        }

        // The data on the volume grows in proportion to mfsmaster's memory.
        let Some(space) = view.agent.as_ref().and_then(|agent| agent.space.as_ref()) else {
            continue;
        };

        let stored = space.total_mib.saturating_sub(space.free_mib + space.reserve_mib);
        let days = (space.free_mib * used).checked_div(stored * growth);
        if let Some(days) = days.filter(|days| *days < WARNING_HORIZON_DAYS) {
            let message = format!(
                "the metadata volume has free space for {}: {}",
                format_count(days, "more day"),
                space.describe()
            );
            findings.add(&ha_agent::VOLUME_LOW, &view.name, message, expected);
        }
    }

    findings.add_ok_if_none(
        CLUSTER,
        "memory and metadata volume are large enough for three more months",
        expected,
    );
}
