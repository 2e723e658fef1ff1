//! Health rules for any node: [`check_nodes_reachable`], [`check_master_hostnames`] and
//! [`check_clock_skew`].

use super::super::catalogue::node;
use super::super::{CLUSTER, ClusterReport, Findings};
use crate::inventory::model::NodeRole;
use crate::plural::format_all;

/// The largest tolerated difference between clocks. Changelogs record whole seconds
/// (`ID: epoch|OP(…)`, captured from MooseFS 3.0.117), so two seconds, one for each node, is the
/// smallest difference that can be detected.
const MAX_CLOCK_SKEW_MS: i64 = 2000;

/// Reports each node that could not be surveyed.
pub fn check_nodes_reachable(report: &ClusterReport, findings: &mut Findings) {
    for node in report.nodes.iter().filter(|n| !n.reachable) {
        let definition = if node.has_role(NodeRole::Master) {
            &node::MASTER_UNREACHABLE
        } else {
            &node::NODE_UNREACHABLE
        };
        let reason = node.unreachable_reason.as_deref().unwrap_or("no reason known");
        let default_fix = || {
            format!(
                "check that {} ({}) is powered on and reachable over ssh",
                node.name, node.address
            )
        };

        let fix = node.unreachable_fix.clone().unwrap_or_else(default_fix);
        findings.add_with_fix(
            definition,
            &node.name,
            format!("cannot be reached: {reason}"),
            "an answer over ssh",
            fix,
        );
    }

    if findings.items.is_empty() {
        findings.add_ok(
            CLUSTER,
            format_all(report.nodes.len(), "node answers"),
            "an answer over ssh",
        );
    }
}

/// Reports masters whose host name differs from their name in the inventory, which DRBD's
/// configuration uses.
pub fn check_master_hostnames(report: &ClusterReport, findings: &mut Findings) {
    for node in report.with_role(NodeRole::Master) {
        let Some(uname) = &node.uname else { continue };
        if *uname == node.name {
            findings.add_ok(
                &node.name,
                format!("its host name is {uname}"),
                "uname -n as in the inventory",
            );
        } else {
            let exchanged = report
                .with_role(NodeRole::Master)
                .any(|other| other.name == *uname && other.uname.as_ref() == Some(&node.name));
            let fix = if exchanged {
                format!(
                    "swap the names of {} and {uname} in the inventory; leave the machines as they \
                     are",
                    node.name
                )
            } else {
                format!(
                    "run `hostnamectl set-hostname {}` on the node, or rename the node in the \
                     inventory and provision again",
                    node.name
                )
            };

            findings.add_with_fix(
                &node::HOSTNAME_DIFFERS,
                &node.name,
                format!("its host name (uname -n) is {uname}"),
                format!("{}, the name in DRBD's configuration", node.name),
                fix,
            );
        }
    }
}

/// Reports nodes whose clock differs from the median of all nodes by more than
/// [`MAX_CLOCK_SKEW_MS`].
pub fn check_clock_skew(report: &ClusterReport, findings: &mut Findings) {
    let skews = report.clock_skew_ms();
    let expected = format!("at most {} s from the median of all nodes", MAX_CLOCK_SKEW_MS / 1000);
    let mut worst = 0;
    for (name, skew) in &skews {
        worst = worst.max(skew.saturating_abs());
        if skew.saturating_abs() > MAX_CLOCK_SKEW_MS {
            let direction = if *skew > 0 { "ahead" } else { "behind" };
            let message =
                format!("its clock is {:.1} s {direction}", skew.saturating_abs() as f64 / 1000.0);
            findings.add(&node::CLOCK_SKEW, name, message, &expected);
        }
    }

    if !skews.is_empty() && worst <= MAX_CLOCK_SKEW_MS {
        findings.add_ok(
            CLUSTER,
            format!("clocks differ by at most {:.1} s", worst as f64 / 1000.0),
            expected,
        );
    }
}
