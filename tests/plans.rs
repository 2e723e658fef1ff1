//! Tests that every playbook loads, that the probes are valid shell, and how `provision` is planned
//! for unreachable and misnamed servers.

use std::collections::BTreeMap;
use std::path::Path;

use mfsctl::fact::HostFacts;
use mfsctl::fact::file::FileFact;
use mfsctl::inventory::model::Cluster;
use mfsctl::inventory::{self, LoadOptions, layout};
use mfsctl::playbook::plan::{self, PlanScope};
use mfsctl::playbook::{self, EMBEDDED_PLAYBOOKS};
use mfsctl::report::mask::SecretMasker;
use mfsctl::step::{ClusterState, RunOptions, StepOutcome};

fn load_lab_cluster() -> Cluster {
    let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
    inventory::load_inventory(Path::new("inventory/lab.yaml"), &options).unwrap().cluster
}

#[test]
fn every_playbook_loads() {
    for (name, _) in EMBEDDED_PLAYBOOKS {
        let playbook = playbook::load_embedded_playbook(name).unwrap();
        assert_eq!(playbook.name, *name);
    }
}

#[test]
fn every_probe_is_valid_shell_and_has_a_unique_name() {
    let cluster = load_lab_cluster();
    for node in &cluster.nodes {
        let probes = mfsctl::survey::node_probes(&cluster, node);
        let script = mfsctl::survey::frame::build_survey_script(&probes, "n");
        for shell in ["dash", "bash"] {
            let checked =
                std::process::Command::new(shell).args(["-n", "-c", &script]).output().unwrap();
            assert!(
                checked.status.success(),
                "{}: {}",
                node.name,
                String::from_utf8_lossy(&checked.stderr)
            );
        }
        let names: std::collections::BTreeSet<&str> =
            probes.iter().map(|q| q.name.as_str()).collect();
        assert_eq!(names.len(), probes.len());
    }
}

#[test]
fn an_unknown_host_has_stages_and_no_actions() {
    let cluster = load_lab_cluster();
    let playbook = playbook::load_embedded_playbook("provision").unwrap();
    let state: ClusterState =
        cluster.nodes.iter().map(|n| (n.name.clone(), Err("no route".to_owned()))).collect();
    let plan = plan::build_plan(
        &playbook,
        &cluster,
        &state,
        &PlanScope::default(),
        &RunOptions::default(),
    )
    .unwrap();

    assert!(plan.is_empty());
    assert!(
        plan.hosts.iter().all(|h| h.unknown.as_deref() == Some("no route") && !h.stages.is_empty())
    );

    let text = mfsctl::report::plan::render_plan(&plan, true, true, &SecretMasker::new(&cluster));
    assert!(text.contains("node1: not known: no route"));
}

/// Returns the facts of a server with the host name `name` on which nothing is installed.
fn bare_server_facts(name: &str, cluster: &Cluster) -> HostFacts {
    let node = cluster.node(name).unwrap();
    let mut facts = HostFacts::default();
    for path in layout::managed_files(cluster, node) {
        facts.files.insert(path, FileFact::Missing);
    }
    facts.system.hostname = name.to_owned();
    facts.node_program.architecture = std::env::consts::ARCH.to_owned();
    facts
}

#[test]
fn a_wrong_host_name_refuses_the_host_and_what_comes_after() {
    let cluster = load_lab_cluster();
    let playbook = playbook::load_embedded_playbook("provision").unwrap();
    let mut state: BTreeMap<String, Result<HostFacts, String>> = cluster
        .nodes
        .iter()
        .map(|n| (n.name.clone(), Ok(bare_server_facts(&n.name, &cluster))))
        .collect();
    state.insert(
        "node2".to_owned(),
        Ok(HostFacts {
            system: bare_server_facts("node4", &cluster).system,
            ..bare_server_facts("node2", &cluster)
        }),
    );

    let plan = plan::build_plan(
        &playbook,
        &cluster,
        &state,
        &PlanScope::default(),
        &RunOptions::default(),
    )
    .unwrap();
    let host = plan.host("node2").unwrap();
    let (stage, step, refusal) = host.first_refusal().unwrap();
    assert_eq!((stage, step), ("names", "hostname"));
    assert!(
        refusal.found.contains("node4") && refusal.fix.contains("hostnamectl set-hostname node2"),
        "{refusal:?}"
    );
    assert_eq!(host.actions().count(), 0, "nothing is planned behind a refusal");

    let steps: usize = host.stages.iter().map(|s| s.steps.len()).sum();
    assert_eq!(steps, 1);
    assert!(matches!(
        plan.host("node6").unwrap().stages[0].steps[0].outcome,
        StepOutcome::Unchanged(_)
    ));
}
