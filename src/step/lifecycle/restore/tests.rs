use super::*;
use crate::fact::HostFacts;
use crate::fact::file::Meta;
use crate::fact::ha_report::Pause;
use crate::playbook;
use crate::playbook::plan::{self, Plan, Scope};
use crate::report::mask::Masker;
use crate::step::testing::{argv, in_order};
use crate::step::{ClusterState, Otherwise, RunOptions};

fn options() -> RunOptions {
    let build = Build {
        metadata: vec!["metadata.mfs.back".into(), "metadata.mfs.back.1".into()],
        base: "volume".into(),
        extension: Some("brought-1".into()),
        id: Some(0x6b02_c020_d883_eb1c),
        version: 203,
        until: false,
    };
    let restore = Restoring {
        run: "20260101T000000Z".into(),
        target: "node1".into(),
        continues: false,
        served_version: None,
        build,
        copies: ["node2".to_owned()].into(),
    };
    RunOptions { restore: Some(restore), operator: "ann@desk".into(), ..RunOptions::default() }
}

fn planned(change: impl Fn(&mut HostFacts), options: &RunOptions) -> Plan {
    let cluster = crate::step::testing::cluster();
    let mut facts = HostFacts::default();
    change(&mut facts);
    let state: ClusterState = cluster.nodes.iter().map(|n| (n.name.clone(), Ok(facts.clone()))).collect();
    let hosts = Some(["node1", "node2"].map(str::to_owned).into());
    let playbook = playbook::embedded("restore-meta").unwrap();
    plan::plan(&playbook, &cluster, &state, &Scope { hosts, ..Scope::default() }, options).unwrap()
}

#[test]
fn the_plan_of_a_pair_that_is_down() {
    let cluster = crate::step::testing::cluster();
    let plan = planned(|f| f.moosefs.processes.clear(), &options());
    insta::assert_snapshot!(crate::report::plan::text(&plan, false, false, &Masker::new(&cluster)));
}

#[test]
fn nothing_takes_its_place_before_all_is_kept_and_built() {
    let plan = planned(|_| (), &options());
    let titles: Vec<&str> = plan.host("node1").unwrap().actions().map(|a| a.title.as_str()).collect();
    in_order(&titles, &["pause the takeover", "/metalogger", "no mfsmaster runs", "become Primary", "/volume", "build the metadata"]);
    in_order(&titles, &["build the metadata", "replace ", "end the pause of the takeover", "a master serves", "delete moosefs-metalogger"]);
    let action = plan.host("node1").unwrap().actions().find(|a| a.title.contains("replace ")).unwrap().clone();
    assert_eq!(action.guards.first().map(|g| g.otherwise), Some(Otherwise::Stop));
    // Only the target touches the volume.
    let other: Vec<&str> = plan.host("node2").unwrap().actions().map(|a| a.title.as_str()).collect();
    assert!(!other.iter().any(|t| t.contains("become Primary") || t.contains("build") || t.contains("place")), "{other:?}");
}

#[test]
fn somebody_elses_hold_is_respected_and_nothing_is_done_without_consent() {
    let held = |f: &mut HostFacts| f.takeover.hold = Some(Pause { left: 100, why: "new switch".into(), by: "bob@desk".into() });
    let plan = planned(held, &options());
    assert!(plan.host("node1").unwrap().refusal().unwrap().2.found.contains("new switch"));
    let own = |f: &mut HostFacts| f.takeover.hold = Some(Pause { left: 100, why: HOLD_REASON.into(), by: "ann@desk".into() });
    assert!(planned(own, &options()).host("node1").unwrap().refusal().is_none());
    let plan = planned(|_| (), &RunOptions::default());
    assert!(plan.hosts.iter().all(|h| h.refusal().is_some() && h.actions().count() == 0));
}

/// A master that was lost, and has got volume and takeover only.
#[test]
fn a_metalogger_that_was_never_configured_is_before_it_is_waited_for() {
    let titles = |content: &str| {
        let meta = Meta { mode: 0o644, owner: "root".into(), group: "root".into() };
        let file = FileFact::Regular { content: content.to_owned(), meta };
        let plan = planned(|f| f.files.insert(layout::METALOGGER_CFG, file.clone()), &options());
        let stage = plan.host("node1").unwrap().stages.iter().find(|stage| stage.id == "metaloggers").unwrap().clone();
        let actions = stage.steps.into_iter().flat_map(|s| if let Outcome::Do(actions) = s.outcome { actions } else { Vec::new() });
        actions.map(|a| a.title).collect::<Vec<String>>()
    };
    let bare = titles("# MASTER_HOST = mfsmaster\n\n");
    assert!(bare[0].contains(layout::METALOGGER_CFG) && bare[1].starts_with("delete moosefs-metalogger"), "{bare:?}");
    // Other settings are the operator's until the next provision.
    assert!(titles("MASTER_HOST = elsewhere\n")[0].starts_with("delete moosefs-metalogger"));
}

#[test]
fn only_copies_that_are_needed_must_have_room() {
    let plan = planned(|_| (), &options());
    for (node, how) in [("node1", "spare"), ("node2", "still-or-none")] {
        let keep = plan.host(node).unwrap().actions().find(|action| action.title.ends_with("/metalogger")).unwrap();
        assert_eq!(argv(keep)[8..], ["metalogger", how], "{node}");
    }
}

#[test]
fn the_build_names_what_is_expected() {
    let plan = planned(|_| (), &options());
    let action = plan.host("node1").unwrap().actions().find(|a| a.title.contains("build the metadata")).unwrap().clone();
    let wanted =
        ["build", "/var/lib/mfsctl-restore/20260101T000000Z", "/etc/mfs/mfsmaster.cfg", "6b02c020d883eb1c", "203", "volume", "brought-1"];
    assert_eq!(argv(&action)[5..12], wanted);
    assert_eq!(argv(&action)[12..], ["metadata.mfs.back", "metadata.mfs.back.1"]);
}
