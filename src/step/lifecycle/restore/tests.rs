//! Tests the plan of the `restore-meta` playbook.

use super::*;
use crate::fact::HostFacts;
use crate::fact::file::FileAttributes;
use crate::fact::ha_report::TimedSuspension;
use crate::playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::report::mask::SecretMasker;
use crate::step::testing::{action_argv, assert_in_order};
use crate::step::{ClusterState, GuardFailurePolicy, RunOptions};

/// Returns the options of a restore on node1 that needs the metalogger copy of node2.
fn restore_options() -> RunOptions {
    let build = MetadataBuildSpec {
        metadata_files: vec!["metadata.mfs.back".into(), "metadata.mfs.back.1".into()],
        base: "volume".into(),
        extension: Some("brought-1".into()),
        id: Some(0x6b02_c020_d883_eb1c),
        version: 203,
        stop_at_version: false,
    };
    let restore = MetadataRestore {
        run_id: "20260101T000000Z".into(),
        target: "node1".into(),
        is_resumed: false,
        served_version: None,
        build,
        required_copies: ["node2".to_owned()].into(),
    };
    RunOptions { restore: Some(restore), operator: "ann@desk".into(), ..RunOptions::default() }
}

/// Plans `restore-meta` for both masters, with default facts that `modify_facts` has adjusted.
fn plan_restore(modify_facts: impl Fn(&mut HostFacts), options: &RunOptions) -> ClusterPlan {
    let cluster = crate::step::testing::reference_cluster();
    let mut facts = HostFacts::default();
    modify_facts(&mut facts);
    let state: ClusterState = cluster.nodes.iter().map(|n| (n.name.clone(), Ok(facts.clone()))).collect();
    let hosts = Some(["node1", "node2"].map(str::to_owned).into());
    let playbook = playbook::load_embedded_playbook("restore-meta").unwrap();
    plan::build_plan(&playbook, &cluster, &state, &PlanScope { hosts, ..PlanScope::default() }, options).unwrap()
}

#[test]
fn the_plan_of_a_pair_that_is_down() {
    let cluster = crate::step::testing::reference_cluster();
    let plan = plan_restore(|f| f.moosefs.processes.clear(), &restore_options());
    insta::assert_snapshot!(crate::report::plan::render_plan(&plan, false, false, &SecretMasker::new(&cluster)));
}

#[test]
fn metadata_is_replaced_only_after_backup_and_build() {
    let plan = plan_restore(|_| (), &restore_options());
    let titles: Vec<&str> = plan.host("node1").unwrap().actions().map(|a| a.title.as_str()).collect();
    assert_in_order(
        &titles,
        &["pause the takeover", "/metalogger", "no mfsmaster runs", "become Primary", "/volume", "build the metadata"],
    );
    assert_in_order(
        &titles,
        &["build the metadata", "replace ", "end the pause of the takeover", "a master serves", "delete moosefs-metalogger"],
    );
    let action = plan.host("node1").unwrap().actions().find(|a| a.title.contains("replace ")).unwrap().clone();
    assert_eq!(action.guards.first().map(|g| g.on_failure), Some(GuardFailurePolicy::Stop));
    // Only the target touches the volume.
    let other: Vec<&str> = plan.host("node2").unwrap().actions().map(|a| a.title.as_str()).collect();
    assert!(!other.iter().any(|t| t.contains("become Primary") || t.contains("build") || t.contains("place")), "{other:?}");
}

#[test]
fn restore_is_refused_during_a_foreign_pause_or_without_confirmation() {
    let held = |f: &mut HostFacts| {
        f.ha_agent.hold = Some(TimedSuspension { seconds_left: 100, reason: "new switch".into(), set_by: "bob@desk".into() })
    };
    let plan = plan_restore(held, &restore_options());
    assert!(plan.host("node1").unwrap().first_refusal().unwrap().2.found.contains("new switch"));
    let own = |f: &mut HostFacts| {
        f.ha_agent.hold = Some(TimedSuspension { seconds_left: 100, reason: HOLD_REASON.into(), set_by: "ann@desk".into() })
    };
    assert!(plan_restore(own, &restore_options()).host("node1").unwrap().first_refusal().is_none());
    let plan = plan_restore(|_| (), &RunOptions::default());
    assert!(plan.hosts.iter().all(|h| h.first_refusal().is_some() && h.actions().count() == 0));
}

/// The case of a lost master that has been given only the volume and the HA agent again.
#[test]
fn unconfigured_metalogger_is_configured_before_the_wait() {
    let titles = |content: &str| {
        let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
        let file = FileFact::Regular { content: content.to_owned(), meta };
        let plan = plan_restore(|f| f.files.insert(moosefs_layout::METALOGGER_CFG, file.clone()), &restore_options());
        let stage = plan.host("node1").unwrap().stages.iter().find(|stage| stage.id == "metaloggers").unwrap().clone();
        let actions =
            stage.steps.into_iter().flat_map(|s| if let StepOutcome::Actions(actions) = s.outcome { actions } else { Vec::new() });
        actions.map(|a| a.title).collect::<Vec<String>>()
    };
    let bare = titles("# MASTER_HOST = mfsmaster\n\n");
    assert!(bare[0].contains(moosefs_layout::METALOGGER_CFG) && bare[1].starts_with("delete moosefs-metalogger"), "{bare:?}");
    // Any other settings are left alone until the next provisioning run.
    assert!(titles("MASTER_HOST = elsewhere\n")[0].starts_with("delete moosefs-metalogger"));
}

#[test]
fn only_required_metalogger_copies_need_free_space() {
    let plan = plan_restore(|_| (), &restore_options());
    for (node, copy_mode) in [("node1", "spare"), ("node2", "still-or-none")] {
        let keep = plan.host(node).unwrap().actions().find(|action| action.title.ends_with("/metalogger")).unwrap();
        assert_eq!(action_argv(keep)[8..], ["metalogger", copy_mode], "{node}");
    }
}

#[test]
fn build_command_passes_the_expected_id_and_version() {
    let plan = plan_restore(|_| (), &restore_options());
    let action = plan.host("node1").unwrap().actions().find(|a| a.title.contains("build the metadata")).unwrap().clone();
    let expected =
        ["build", "/var/lib/mfsctl-restore/20260101T000000Z", "/etc/mfs/mfsmaster.cfg", "6b02c020d883eb1c", "203", "volume", "brought-1"];
    assert_eq!(action_argv(&action)[5..12], expected);
    assert_eq!(action_argv(&action)[12..], ["metadata.mfs.back", "metadata.mfs.back.1"]);
}
