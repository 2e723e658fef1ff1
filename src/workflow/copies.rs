//! Copies that files would lose by a plan: it gives chunkservers other labels, or folders of tenants another class.

use std::collections::BTreeMap;

use super::master;
use crate::error::{Error, Result};
use crate::health::copies;
use crate::health::gate::classes::answer;
use crate::health::gate::{Answer, CheckName};
use crate::inventory::daemon::labels;
use crate::inventory::layout::moosefs::CHUNKSERVER_CFG;
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::Plan;
use crate::protocol::MasterReport;
use crate::report;
use crate::step::moosefs::mfs_keys::setting;
use crate::step::moosefs::tenant;
use crate::step::{ClusterState, facts_of};
use crate::workflow::operation::Operation;

/// Refuses a plan by which files have fewer copies than now, unless that is accepted.
pub fn refuse_fewer(operation: &mut Operation, state: &ClusterState, plans: &[&Plan], accept: &[CheckName]) -> Result<()> {
    let (labels, classes) = (relabelled(plans), classes(operation.cluster, state, plans));
    if labels.is_empty() && classes.is_empty() {
        return Ok(());
    }
    // Without a master nothing can be lost by it: a new cluster has no files, and copies are made by a master alone.
    let Ok(told) = master::report(operation.cluster, &mut operation.fleet) else { return Ok(()) };
    refuse(&judge(operation.cluster, &told, &labels, &classes), accept)
}

/// Refuses what that pre-check found, unless it is accepted.
pub fn refuse(answer: &Answer, accept: &[CheckName]) -> Result<()> {
    if answer.passed {
        return Ok(());
    }
    if accept.contains(&answer.name) {
        report::say(&format!("warning: {}", answer.measured));
        return Ok(());
    }
    Err(Error::refused(&answer.measured).hint(&answer.fix))
}

fn judge(cluster: &Cluster, told: &MasterReport, labels: &BTreeMap<&str, String>, names: &[&str]) -> Answer {
    let mut servers = told.chunkservers.clone();
    for (node, labels) in labels {
        let own = cluster.node(node).and_then(|node| master::of_node(told, node, cluster)).map(|s| (s.address, s.port));
        servers.iter_mut().filter(|s| Some((s.address, s.port)) == own).for_each(|s| s.labels.clone_from(labels));
    }
    let classes = told.further.classes.as_deref().unwrap_or_default();
    let mut losses = copies::by_servers(classes, &told.chunkservers, &servers);
    let new = classes.iter().filter(|class| names.contains(&class.name.as_str()));
    losses.extend(new.filter_map(|class| copies::by_labels(class, &servers)));
    answer(&losses)
}

/// Chunkservers that get other labels than their file has, with the new ones.
fn relabelled<'a>(plans: &[&'a Plan]) -> BTreeMap<&'a str, String> {
    let in_file = |text: &str| labels(setting(text, "LABELS").unwrap_or_default());
    let mut found = BTreeMap::new();
    for host in plans.iter().flat_map(|plan| &plan.hosts) {
        for write in host.writes() {
            let now = in_file(&write.content);
            if write.path == CHUNKSERVER_CFG && write.before.as_deref().is_some_and(|before| in_file(before) != now) {
                found.insert(host.node.as_str(), now);
            }
        }
    }
    found
}

/// Storage classes that folders of tenants get.
fn classes<'a>(cluster: &'a Cluster, state: &ClusterState, plans: &[&Plan]) -> Vec<&'a str> {
    let makes = plans.iter().flat_map(|plan| &plan.hosts).any(|host| host.does("tenants"));
    let client = cluster.with_role(Role::Client).next().and_then(|first| facts_of(state, &first.name));
    let Some(facts) = client.filter(|_| makes) else { return Vec::new() };
    let has = |folder: &String, class: &String| {
        facts.moosefs.tenants.as_ref().and_then(|seen| seen.get(folder)).is_some_and(|dir| dir.class.as_ref() == Some(class))
    };
    let new = tenant::missing(cluster, facts, state).into_iter();
    new.filter_map(|tenant| tenant.class.as_ref().filter(|class| !has(&tenant.folder, class))).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::master_report;
    use crate::playbook::plan::Scope;
    use crate::protocol::{Places, StorageClass};
    use crate::step::testing::World;

    fn plan(world: &World) -> Plan {
        let scope = Scope { only: vec!["chunkservers".to_owned()], ..Scope::default() };
        let playbook = crate::playbook::embedded("provision").unwrap();
        crate::playbook::plan::plan(&playbook, &world.cluster, &world.state, &scope, &world.options).unwrap()
    }

    #[test]
    fn a_label_that_the_inventory_takes_away_is_missed_by_its_class() {
        let mut world = World::new();
        assert!(relabelled(&[&plan(&world)]).is_empty(), "a new file takes no label away");
        world.file("node3", CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\nLABELS = A, s\n", 0o640);
        assert_eq!(relabelled(&[&plan(&world)]), [("node3", String::new())].into());
        world.node("node3").chunkserver.insert("LABELS".into(), "S,A".into());
        assert!(relabelled(&[&plan(&world)]).is_empty());
        world.node("node3").chunkserver.insert("LABELS".into(), "A".into());
        let plan = plan(&world);
        let labels = relabelled(&[&plan]);
        let mut told = master_report();
        told.chunkservers[0].labels = "AS".to_owned();
        let class = StorageClass { files: 7, ..StorageClass::new("rooms", Places::parse("A,S").unwrap()) };
        told.further.classes.as_mut().unwrap().push(class);
        let answer = judge(&world.cluster, &told, &labels, &[]);
        let lost = "rooms: 1 instead of 2 copies on chunkservers with its labels, missing: S (7 files)";
        assert_eq!((answer.passed, answer.measured.as_str()), (false, lost));
        assert!(judge(&world.cluster, &told, &BTreeMap::new(), &["rooms"]).passed);
        told.chunkservers[0].labels.clear();
        assert!(!judge(&world.cluster, &told, &BTreeMap::new(), &["rooms"]).passed, "a tenant's class needs its labels");
    }
}
