//! Upgrades metaloggers and clients one at a time. None of the cluster's data depends on a single
//! one of them. The entry point is [`upgrade_metaloggers_or_clients`].

use std::collections::BTreeMap;
use std::time::Duration;

use remote::CommandRequest;

use super::state::{apply_plan_to_node, probe_node_releases};
use super::{UpgradeJob, halted_upgrade_error};
use crate::engine::run::HostResult;
use crate::error::Result;
use crate::fact::release::ReleaseFacts;
use crate::health::upgrade::UpgradePart;
use crate::inventory::model::Node;
use crate::step::moosefs::client::CHECK_MOUNT_RESPONDS;
use crate::step::moosefs::daemon::script_command;
use crate::workflow::master;
use crate::workflow::operation::Operation;

/// Upgrades the remaining metaloggers or clients one at a time, and fails at the end if any of them
/// failed.
///
/// A failed metalogger halts the upgrade, and so does a client that has lost a mount. Other
/// failures of a client, such as a mount in use, do not hold up the rest.
pub fn upgrade_metaloggers_or_clients(mut job: UpgradeJob) -> Result<()> {
    let cluster = job.operation.cluster;
    let part = job.part;
    let (state, role_upgrade) = job.observe(Some(&format!("upgrade {}", part.as_str())))?;
    if role_upgrade.is_done() {
        return Ok(());
    }

    job.check_and_begin(&state, &role_upgrade)?;
    let mut results = BTreeMap::new();
    let mut failed = Vec::new();
    for node in role_upgrade.remaining_nodes.iter().filter_map(|name| cluster.node(name)) {
        let plan = role_upgrade.plan_for_nodes(
            job.playbook,
            cluster,
            &state.snapshot.state,
            std::slice::from_ref(&node.name),
            |_| true,
        )?;
        let outcome = if job.operation.interrupt.is_requested() {
            Err("stopped by the operator before it was changed".to_owned())
        } else {
            apply_plan_to_node(&mut job.operation, &plan, &node.name).and_then(|done| {
                wait_for_new_program(&mut job.operation, node, part, job.args.wait_timeout)
                    .map(|()| done)
            })
        };

        match outcome {
            Ok(done) => {
                job.operation
                    .monitor
                    .print_note(&format!("{}: upgraded to {}", node.name, role_upgrade.version));
                results.insert(node.name.clone(), HostResult::done(done));
            }
            Err(reason) => {
                failed.push(format!("{}: {reason}", node.name));
                results.insert(node.name.clone(), HostResult::failed(part.as_str(), reason));
                if part == UpgradePart::Metaloggers || job.operation.interrupt.is_requested() {
                    break;
                }

                let releases_before =
                    state.releases.get(&node.name).and_then(|releases| releases.as_ref().ok());
                if releases_before.is_some_and(|releases_before| {
                    has_lost_a_mount(
                        &mut job.operation,
                        node,
                        releases_before,
                        &state.lost_mounts(node),
                    )
                }) {
                    failed.push(format!(
                        "  {} has lost a mount: correct its options; {}",
                        node.name,
                        remount_hint(&node.name)
                    ));
                    break;
                }
            }
        }
    }

    job.operation.journal_end(&results);
    let untouched: Vec<&str> = role_upgrade
        .remaining_nodes
        .iter()
        .filter(|n| !results.contains_key(*n))
        .map(String::as_str)
        .collect();
    if failed.is_empty() {
        return Ok(());
    }

    failed.push(describe_other_nodes(part, &role_upgrade.version, &untouched));
    Err(halted_upgrade_error(failed.join("\n")))
}

/// Describes the nodes that did not fail: either all of them have `version`, or the `untouched`
/// ones are not upgraded. Clients that are switched off may stay so for weeks.
fn describe_other_nodes(part: UpgradePart, version: &str, untouched: &[&str]) -> String {
    match untouched {
        [] => format!("all other {} have {version}", part.as_str()),
        names => format!("not upgraded: {}", names.join(", ")),
    }
}

/// Returns the hint on how to mount a client again. It names only the `clients` stage, because
/// `provision` refuses everything after the packages while an upgrade to another release line is
/// unfinished.
fn remount_hint(node_name: &str) -> String {
    format!("`mfsctl provision --limit {node_name} --only clients` mounts it again")
}

/// Probes the client, and returns whether a mount that it had `before` the upgrade, or lost in an
/// earlier run, is missing or unresponsive. With the same options, the next client would lose its
/// mount too.
fn has_lost_a_mount(
    operation: &mut Operation,
    node: &Node,
    before: &ReleaseFacts,
    lost_earlier: &[&str],
) -> bool {
    let before = |path: &&str| {
        lost_earlier.contains(path) || before.mounts_run_installed_binary(&[*path]).is_some()
    };
    let mut mount_points = node.mounts.iter().map(|m| m.path.as_str()).filter(before);
    mount_points.any(|path| {
        let request = CommandRequest::new(script_command(CHECK_MOUNT_RESPONDS, &[path]))
            .with_timeout(Duration::from_secs(60));
        operation
            .fleet
            .with_connection(&node.name, |transport| {
                transport.run(&request).map_err(|e| e.to_string())
            })
            .is_ok_and(|output| !output.success())
    })
}

/// Waits until the node runs the newly installed program and, for a metalogger, is connected to the
/// master. A client without a running mount passes.
fn wait_for_new_program(
    operation: &mut Operation,
    node: &Node,
    part: UpgradePart,
    timeout: Duration,
) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    operation.wait_until(&format!("{} runs the new version", node.name), timeout, |operation, _| {
        match part.runs_installed_version(node, &probe_node_releases(operation, node)?) {
            Some(true) => {}
            Some(false) => return Err(format!("the old {} still runs", part.program())),
            None if part == UpgradePart::Clients => {}
            None => return Err(format!("{} is not running", part.program())),
        }

        if part == UpgradePart::Metaloggers {
            let master_report = master::fetch_master_report(cluster, &mut operation.fleet)?;
            if !master_report
                .metaloggers
                .iter()
                .any(|m| cluster.source_addresses(node).any(|address| address == m.address))
            {
                return Err("the master does not see it".to_owned());
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;
    use crate::fact::release::ProcessBinaryStatus;
    use crate::playbook::plan::{ClusterPlan, HostPlan};
    use crate::workflow::testing::fake_operation;

    /// Clients may be switched off.
    #[test]
    fn unreachable_node_is_named_once_and_the_others_are_summarized() {
        let mut operation = fake_operation(&FakeConnector::new());
        let off = HostPlan {
            node: "node6".to_owned(),
            unknown: Some("node6: unreachable: no route".to_owned()),
            stages: Vec::new(),
        };
        let plan = ClusterPlan {
            playbook: "upgrade".to_owned(),
            stages: Vec::new(),
            hosts: vec![off],
            ..ClusterPlan::default()
        };

        assert_eq!(
            apply_plan_to_node(&mut operation, &plan, "node6"),
            Err("unreachable: no route".to_owned())
        );
        assert_eq!(
            describe_other_nodes(UpgradePart::Clients, "3.0.118-1", &[]),
            "all other clients have 3.0.118-1"
        );
        assert_eq!(
            describe_other_nodes(UpgradePart::Clients, "3.0.118-1", &["node7", "node8"]),
            "not upgraded: node7, node8"
        );
    }

    #[test]
    fn lost_mount_is_distinguished_from_a_mount_in_use() {
        let fake = FakeConnector::new();
        let mut operation = fake_operation(&fake);
        let node = operation.cluster.node("node6").unwrap();
        let mount = ProcessBinaryStatus {
            name: "mfsmount".to_owned(),
            pid: 7,
            runs_installed_binary: false,
            paths: vec![node.mounts[0].path.clone()],
        };

        let had = ReleaseFacts { processes: vec![mount], ..ReleaseFacts::default() };
        assert!(
            !has_lost_a_mount(&mut operation, node, &had, &[]),
            "the old program still serves it"
        );

        fake.host("node6").on(|_| true, FakeReply::exit(1, ""));
        assert!(has_lost_a_mount(&mut operation, node, &had, &[]));
        assert!(
            !has_lost_a_mount(&mut operation, node, &ReleaseFacts::default(), &[]),
            "it had none"
        );
        assert!(
            has_lost_a_mount(&mut operation, node, &ReleaseFacts::default(), &["/mnt/mfs"]),
            "it lost it in an earlier run"
        );
    }
}
