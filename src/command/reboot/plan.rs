//! The plan of a rolling reboot and its preflight checks, which the operator sees before the
//! confirmation. The main type is [`RebootPlan`].

use serde::Serialize;

use super::node_access::read_boot_facts;
use super::progress::RebootProgress;
use super::{ACCEPTABLE_CHECKS, RebootArgs};
use crate::error::{Error, Result};
use crate::fact::boot::{BOOT_ID_FILE, BootFacts};
use crate::health::preflight::CheckResult;
use crate::health::reboot::{
    check_before_reboot, check_next_kernel, describe_unavoidable_risks, may_pass_by_waiting,
};
use crate::inventory::model::Node;
use crate::step;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::SwitchoverDirection;

/// What is going to happen on one node. There are no steps if it is skipped.
#[derive(Serialize)]
pub struct NodeSteps {
    pub node: String,
    pub steps: Vec<String>,
}

/// The remaining work of a rolling reboot.
#[derive(Default, Serialize)]
pub struct RebootPlan {
    /// The nodes in the order of their reboots.
    pub nodes: Vec<NodeSteps>,
    /// The risks to confirm, and the conditions for which the run has to wait.
    pub warnings: Vec<String>,
    /// The failed checks that waiting would not resolve.
    pub blockers: Vec<CheckResult>,
}

impl RebootPlan {
    /// Plans the remaining nodes. A run that continues gets no preflight checks, because the
    /// current node may be down. Each node is checked again when its turn comes.
    pub fn new(
        operation: &mut Operation,
        args: &RebootArgs,
        progress: &RebootProgress,
        snapshot: &ClusterSnapshot,
    ) -> Result<Self> {
        let cluster = operation.cluster;
        let mut plan = Self::default();
        let context =
            SwitchoverDirection::from_active(cluster, &snapshot.state).check_context(snapshot);
        let remaining = progress.remaining(cluster, &snapshot.state);
        let can_ask = |node: &&&Node| {
            progress.phase_of(node).is_none()
                && step::facts_of(&snapshot.state, &node.name).is_some()
        };
        let names = remaining.iter().filter(can_ask).map(|node| node.name.clone()).collect();
        let mut boots = operation.fleet.query_hosts(&names, |node, transport| {
            read_boot_facts(node, transport, args.if_needed)
        });

        for node in remaining {
            if progress.phase_of(node).is_some() {
                plan.nodes.push(NodeSteps {
                    node: node.name.clone(),
                    steps: vec!["continue where the last run stopped".to_owned()],
                });
                continue;
            }

            let boot = boots.remove(&node.name).transpose().map_err(Error::refused)?;
            let steps = list_steps(
                args,
                (node.name == context.from.name).then_some(context.to),
                boot.as_ref(),
            );
            if !steps.is_empty() {
                boot.iter().try_for_each(|boot| ensure_not_this_computer(node, boot))?;
                plan.warnings.extend(describe_unavoidable_risks(cluster, node));
            }
            if !steps.is_empty() && !progress.has_begun() {
                let mut checks = check_before_reboot(&context, node);
                // The `--before` command may install the missing module.
                checks.extend(
                    boot.filter(|_| args.before.is_none())
                        .and_then(|boot| check_next_kernel(&snapshot.report, node, &boot)),
                );
                plan.add_failed_checks(node, &checks);
            }
            plan.nodes.push(NodeSteps { node: node.name.clone(), steps });
        }
        Ok(plan)
    }

    /// Adds the failed checks of `node` as warnings or blockers. Many checks have the same result
    /// for every node, which is added once.
    fn add_failed_checks(&mut self, node: &Node, checks: &[CheckResult]) {
        for mut check in checks.iter().filter(|check| !check.passed).cloned() {
            if may_pass_by_waiting(&check, checks) {
                let warning = format!("the reboots will wait for the check {check}");
                self.warnings.extend((!self.warnings.contains(&warning)).then_some(warning));
                continue;
            }
            if ACCEPTABLE_CHECKS.contains(&check.name) {
                check.measured = format!("{}: {}", node.name, check.measured);
                check.fix +=
                    &format!("; to reboot {} anyway, add `--accept {}`", node.name, check.name);
            }
            self.blockers.extend((!self.blockers.contains(&check)).then_some(check));
        }
    }

    /// Returns the number of nodes on which something is going to happen.
    pub fn affected_node_count(&self) -> usize {
        self.nodes.iter().filter(|node| !node.steps.is_empty()).count()
    }

    /// Renders the nodes and the warnings, one on each line.
    pub fn render(&self) -> String {
        let describe = |NodeSteps { node, steps }: &NodeSteps| match steps.is_empty() {
            true => format!("  {node}: needs no reboot"),
            false => format!("  {node}: {}", steps.join(", ")),
        };
        let warnings = self.warnings.iter().map(|warning| format!("warning: {warning}"));
        ["One node at a time:".to_owned()]
            .into_iter()
            .chain(self.nodes.iter().map(describe))
            .chain(warnings)
            .collect::<Vec<_>>()
            .join("\n")
    }
}

/// Describes the steps for one node. `boot` is `None` if the node is unreachable.
fn list_steps(
    args: &RebootArgs,
    switchover_target: Option<&Node>,
    boot: Option<&BootFacts>,
) -> Vec<String> {
    let reboot = match boot.map(|boot| &boot.reboot_reason) {
        _ if !args.if_needed => "reboot".to_owned(),
        Some(Some(reason)) => format!("reboot ({reason})"),
        Some(None) if args.before.is_none() => return Vec::new(),
        _ => "reboot if needed".to_owned(),
    };
    let steps = [
        switchover_target.map(|target| format!("switch over to {}", target.name)),
        args.before.as_ref().map(|_| "run the --before command".to_owned()),
        Some(reboot),
        args.after.as_ref().map(|_| "run the --after command".to_owned()),
    ];
    steps.into_iter().flatten().collect()
}

/// Refuses to reboot the computer on which mfsctl is running, because nothing would then watch its
/// return.
fn ensure_not_this_computer(node: &Node, boot: &BootFacts) -> Result<()> {
    if std::fs::read_to_string(BOOT_ID_FILE).is_ok_and(|own_id| own_id.trim() == boot.boot_id) {
        return Err(Error::refused(format!(
            "mfsctl is running on {}, and would not survive its reboot",
            node.name
        ))
        .hint("run mfsctl from another control node, or name only the other nodes"));
    }
    Ok(())
}
