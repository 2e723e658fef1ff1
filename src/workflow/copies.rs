//! Detects plans that would leave files with fewer copies, by changing chunkserver labels or a
//! tenant's storage class. The entry point is [`ensure_no_copy_loss`].

use moosefs::config::read_setting;
use moosefs::protocol::MasterReport;

use super::master;
use crate::error::{Error, Result};
use crate::health::copy_loss;
use crate::health::preflight::classes::{check_no_copy_loss, unknown_classes};
use crate::health::preflight::{CheckName, CheckResult};
use crate::inventory::daemon::normalize_labels;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::{Cluster, Node};
use crate::playbook::plan::ClusterPlan;
use crate::report;
use crate::step::ClusterState;
use crate::step::moosefs::tenant;
use crate::workflow::operation::Operation;

/// Refuses plans whose label or storage class changes would leave files with fewer copies, unless
/// that check is in `accepted`.
pub fn ensure_no_copy_loss(
    operation: &mut Operation,
    state: &ClusterState,
    plans: &[&ClusterPlan],
    accepted: &[CheckName],
) -> Result<()> {
    let labels = planned_label_changes(operation.cluster, plans);
    let classes = planned_tenant_classes(operation.cluster, state, plans);
    if labels.is_empty() && classes.is_empty() {
        return Ok(());
    }
    // Without a master no copy can be lost: a new cluster has no files, and only a master manages
    // copies.
    let Ok(master) = master::fetch_master_report(operation.cluster, &mut operation.fleet) else {
        return Ok(());
    };
    ensure_passed_or_accepted(
        &check_copy_loss(operation.cluster, &master, &labels, &classes),
        accepted,
    )
}

/// Refuses the change if the preflight check failed. If the check is in `accepted`, prints a
/// warning instead.
pub fn ensure_passed_or_accepted(result: &CheckResult, accepted: &[CheckName]) -> Result<()> {
    if result.passed {
        return Ok(());
    }
    if accepted.contains(&result.name) {
        report::print_message(&format!("warning: {}", result.measured));
        return Ok(());
    }
    Err(Error::refused(&result.measured).hint(&result.fix))
}

/// Checks whether files lose copies if chunkservers get `labels` and tenants get the
/// storage classes `new_classes`.
fn check_copy_loss(
    cluster: &Cluster,
    master: &MasterReport,
    labels: &[(Chunkserver, String)],
    new_classes: &[&str],
) -> CheckResult {
    let mut servers = master.chunkservers.clone();
    for (server, labels) in labels {
        let endpoint =
            server.find_entry(cluster, &master.chunkservers).map(|s| (s.address, s.port));
        servers
            .iter_mut()
            .filter(|s| Some((s.address, s.port)) == endpoint)
            .for_each(|s| s.labels.clone_from(labels));
    }

    let classes = match master.optional_stats.known_classes() {
        Ok(classes) => classes,
        Err(reason) => return unknown_classes(reason),
    };
    let mut losses =
        copy_loss::losses_from_chunkserver_change(classes, &master.chunkservers, &servers);
    let new = classes.iter().filter(|class| new_classes.contains(&class.name.as_str()));
    losses.extend(new.filter_map(|class| copy_loss::loss_from_class_labels(class, &servers)));
    check_no_copy_loss(&losses)
}

/// Returns each chunkserver whose existing labels the plans change, with its new labels.
fn planned_label_changes<'a>(
    cluster: &'a Cluster,
    plans: &[&ClusterPlan],
) -> Vec<(Chunkserver<'a>, String)> {
    let in_file = |text: &str| normalize_labels(read_setting(text, "LABELS").unwrap_or_default());
    let mut changes = Vec::new();
    for host in plans.iter().flat_map(|plan| &plan.hosts) {
        for server in cluster.node(&host.node).into_iter().flat_map(Node::chunkservers) {
            let path = server.files().config();
            for write in host.files_to_write().filter(|write| write.path == path) {
                let now = in_file(&write.content);
                if write.previous_content.as_deref().is_some_and(|before| in_file(before) != now) {
                    changes.push((server, now));
                }
            }
        }
    }
    changes
}

/// Returns the names of the storage classes that the plans newly assign to tenants' directories.
fn planned_tenant_classes<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
    plans: &[&ClusterPlan],
) -> Vec<&'a str> {
    let changes_tenants =
        plans.iter().flat_map(|plan| &plan.hosts).any(|host| host.has_work_in_step("tenants"));
    if !changes_tenants {
        return Vec::new();
    }

    let directories = tenant::observed_directories(cluster, state);
    let has = |path: &String, class: &String| {
        directories.and_then(|all| all.get(path)).is_some_and(|directory| directory.class == *class)
    };
    let new = tenant::tenants_needing_update(cluster, state).into_iter();
    new.filter_map(|tenant| tenant.class.as_ref().filter(|class| !has(&tenant.folder, class)))
        .map(String::as_str)
        .collect()
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::{ChunkPlacement, StorageClass};

    use super::*;
    use crate::health::testing::healthy_master_report;
    use crate::inventory::layout::moosefs::CHUNKSERVER_CFG;
    use crate::playbook::plan::PlanScope;
    use crate::step::testing::StepFixture;

    fn plan_chunkservers(world: &StepFixture) -> ClusterPlan {
        let scope = PlanScope { only: vec!["chunkservers".to_owned()], ..PlanScope::default() };
        let playbook = crate::playbook::load_embedded_playbook("provision").unwrap();
        crate::playbook::plan::build_plan(
            &playbook,
            &world.cluster,
            &world.state,
            &scope,
            &world.options,
        )
        .unwrap()
    }

    #[test]
    fn removing_a_label_that_a_class_needs_fails_the_check() {
        let mut world = StepFixture::new();
        assert!(
            planned_label_changes(&world.cluster, &[&plan_chunkservers(&world)]).is_empty(),
            "a new file takes no label away"
        );

        world.set_file("node3", CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\nLABELS = A, s\n", 0o640);
        let changes = planned_label_changes(&world.cluster, &[&plan_chunkservers(&world)]);
        let named = changes.iter().map(|(server, labels)| (server.name(), labels.as_str()));
        assert_eq!(Vec::from_iter(named), [("node3".to_owned(), "")]);

        world.node_mut("node3").chunkserver.insert("LABELS".into(), "S,A".into());
        assert!(planned_label_changes(&world.cluster, &[&plan_chunkservers(&world)]).is_empty());
        world.node_mut("node3").chunkserver.insert("LABELS".into(), "A".into());
        let plan = plan_chunkservers(&world);
        let labels = planned_label_changes(&world.cluster, &[&plan]);
        let mut master = healthy_master_report();
        master.chunkservers[0].labels = "AS".to_owned();

        let class = StorageClass {
            files: 7,
            ..StorageClass::new("rooms", ChunkPlacement::parse("A,S").unwrap())
        };
        master.optional_stats.classes.as_mut().unwrap().push(class);

        let answer = check_copy_loss(&world.cluster, &master, &labels, &[]);
        let lost = "rooms: 1 instead of 2 replicas on chunkservers with its labels, missing: S (7 \
                    files)";
        assert_eq!((answer.passed, answer.measured.as_str()), (false, lost));
        assert!(check_copy_loss(&world.cluster, &master, &[], &["rooms"]).passed);

        master.chunkservers[0].labels.clear();
        assert!(
            !check_copy_loss(&world.cluster, &master, &[], &["rooms"]).passed,
            "a tenant's class needs its labels"
        );
    }
}
