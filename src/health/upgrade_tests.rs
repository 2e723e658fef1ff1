//! Each gate closes for its own reason, and only that one.

use std::collections::BTreeSet;

use super::*;
use crate::fact::capability;
use crate::fact::release::Process;
use crate::health::gate::Answer;
use crate::health::testing;
use crate::protocol::{Maintenance, Removal};
use crate::step::testing::World;

struct Fixture {
    world: World,
    report: ClusterReport,
    releases: AllReleases,
    version: String,
    under_way: Option<&'static str>,
    accept: bool,
}

fn releases(packages: &[&str], version: &str, programs: &[&str]) -> Releases {
    let offers = packages.iter().map(|p| ((*p).to_owned(), BTreeSet::from(["3.0.117-1".to_owned(), "3.0.118-1".to_owned()])));
    Releases {
        installed: packages.iter().map(|p| ((*p).to_owned(), version.to_owned())).collect(),
        offers: offers.collect(),
        processes: programs.iter().map(|p| Process { name: (*p).to_owned(), pid: 7, current: true, paths: Vec::new() }).collect(),
        ..Releases::default()
    }
}

impl Fixture {
    /// Masters and metaloggers are done, chunkservers are next.
    fn healthy() -> Self {
        let mut world = World::new();
        let mut all = AllReleases::new();
        for node in world.cluster.nodes.clone() {
            let of = if node.is(Role::Master) {
                releases(&["moosefs-master", "moosefs-cli", "moosefs-metalogger"], "3.0.118-1", &["mfsmaster", "mfsmetalogger"])
            } else if node.is(Role::Chunkserver) {
                releases(&["moosefs-chunkserver", "moosefs-common"], "3.0.117-1", &["mfschunkserver"])
            } else {
                releases(&["moosefs-client"], "3.0.117-1", &["mfsmount"])
            };
            all.insert(node.name.clone(), Ok(of));
            let system = &mut world.facts(&node.name).system;
            (system.free_root, system.free_var) = (1 << 30, 1 << 30);
        }
        Self { world, report: testing::healthy(), releases: all, version: "3.0.118-1".to_owned(), under_way: None, accept: false }
    }

    fn of(&mut self, node: &str) -> &mut Releases {
        self.releases.get_mut(node).unwrap().as_mut().unwrap()
    }

    fn installs(&mut self, node: &str, package: &str, version: &str) {
        self.of(node).installed.insert(format!("moosefs-{package}"), version.to_owned());
    }

    /// Has all packages of a node in this version.
    fn has(&mut self, node: &str, version: &str) {
        self.of(node).installed.values_mut().for_each(|own| *own = version.to_owned());
    }

    fn lose(&mut self, node: &str) {
        self.releases.insert(node.to_owned(), Err("no route".into()));
    }

    fn closed(&self, part: Part) -> (Vec<&'static str>, String) {
        let look = Look {
            cluster: &self.world.cluster,
            report: &self.report,
            state: &self.world.state,
            releases: &self.releases,
            earlier: self.report.master_report().map(|t| &t.chunks),
            part,
            version: &self.version,
            in_order: false,
            accept_single: self.accept,
            under_way: self.under_way,
        };
        let all = gates(&look);
        assert!(all.iter().all(|a| a.passed == a.fix.is_empty()), "a closed gate says what to do, an open one nothing");
        let closed: Vec<&Answer> = all.iter().filter(|a| !a.passed).collect();
        (
            closed.iter().map(|a| a.name.as_str()).collect(),
            closed.iter().map(|a| format!("{}: {} ({})\n", a.name, a.measured, a.fix)).collect(),
        )
    }
}

#[test]
fn a_healthy_cluster_passes_every_gate() {
    assert_eq!(Fixture::healthy().closed(Part::Chunkservers), (Vec::new(), String::new()));
    assert_eq!(Fixture::healthy().closed(Part::Masters).0, Vec::<&str>::new());
}

#[test]
fn each_gate_closes_for_its_own_reason() {
    type Harm = fn(&mut Fixture);
    let cases: &[(&str, &str, Harm)] = &[
        ("nodes-reachable", "node4: no route", |s| s.lose("node4")),
        ("not-older", "node3 has 3.0.119-1", |s| s.installs("node3", "chunkserver", "3.0.119-1")),
        ("packages-offered", "node5: moosefs-chunkserver is offered in 3.0.117-1", |s| {
            s.of("node5").offers.get_mut("moosefs-chunkserver").unwrap().remove("3.0.118-1");
        }),
        ("packages-offered", "`mfsctl upgrade all --to 3` goes on to that", |s| s.of("node5").offers.clear()),
        ("packages-offered", "moosefs-chunkserver is not installed", |s| _ = s.of("node5").installed.remove("moosefs-chunkserver")),
        ("packages-not-held", "node4: moosefs-chunkserver", |s| _ = s.of("node4").held.insert("moosefs-chunkserver".into())),
        ("disk-space", "node3 has 10 MiB", |s| s.world.facts("node3").system.free_var = 10 << 20),
        ("order", "node1 has moosefs-master 3.0.117-1", |s| s.installs("node1", "master", "3.0.117-1")),
        ("order", "mfsmetalogger on node2 still runs the old version", |s| s.of("node2").processes[1].current = false),
        ("chunkservers-connected", "node4 is away", |s| s.report.master_report_mut().chunkservers[1].connected = false),
        ("chunkservers-connected", "does not know node5", |s| _ = s.report.master_report_mut().chunkservers.pop()),
        ("no-maintenance", "node3", |s| s.report.master_report_mut().chunkservers[0].maintenance = Maintenance::On),
        ("chunks-safe", "2 under goal", |s| s.report.master_report_mut().chunks.all.undergoal = 2),
        ("chunks-safe", "1 endangered", |s| s.report.master_report_mut().chunks.all.endangered = 1),
        ("chunks-safe", "still being counted", |s| s.report.master_report_mut().chunks.progress.connecting = true),
        ("no-goal-1", "3 chunks", |s| s.report.master_report_mut().chunks.all.single_copy = 3),
        ("no-removal", "node3: 9 chunks", |s| {
            let told = s.report.master_report_mut();
            told.chunks.regular.endangered = 9;
            (told.chunkservers[0].removal, told.chunkservers[0].removal_chunks) = (Removal::InProgress, 9);
        }),
    ];
    for (name, words, harm) in cases {
        let mut seen = Fixture::healthy();
        harm(&mut seen);
        let (closed, said) = seen.closed(Part::Chunkservers);
        assert_eq!(closed, [*name], "{words}: {said}");
        assert!(said.contains(words), "{words}: {said}");
    }
}

/// Debian 13 came with MooseFS 4 on the standby.
#[test]
fn a_master_that_waits_for_its_new_system_is_sent_there() {
    let mut seen = Fixture::healthy();
    seen.has("node2", "4.57.6-1");
    seen.version = "4.57.6-1".to_owned();
    let fix = "`mfsctl docs new release of the system` says how node1 gets the newer release of the system";
    assert!(!seen.closed(Part::Masters).1.contains(fix));
    seen.world.facts("node2").system.os.version = "13".to_owned();
    let (closed, said) = seen.closed(Part::Masters);
    assert!(closed == ["packages-offered"] && said.contains(fix), "{said}");
}

/// The parts may be upgraded days apart.
#[test]
fn a_release_that_came_out_between_the_parts_sends_nobody_back_to_the_masters() {
    let mut seen = Fixture::healthy();
    for node in ["node3", "node4", "node5"] {
        for offered in seen.of(node).offers.values_mut() {
            offered.insert("3.0.119-1".to_owned());
        }
    }
    seen.version = "3.0.119-1".to_owned();
    let (closed, said) = seen.closed(Part::Chunkservers);
    assert!(closed == ["order"] && said.contains("`mfsctl upgrade chunkservers --to 3.0.118`"), "{said}");
    seen.installs("node3", "chunkserver", "3.0.119-1");
    assert!(!seen.closed(Part::Chunkservers).1.contains("--to 3.0.11"), "one would have to go back");
    seen.installs("node3", "chunkserver", "3.0.117-1");
    seen.installs("node2", "metalogger", "3.0.117-1");
    assert!(!seen.closed(Part::Chunkservers).1.contains("--to 3.0.11"), "the chunkservers have that already");
}

#[test]
fn the_one_under_way_may_be_away_and_in_maintenance() {
    let mut seen = Fixture::healthy();
    let told = seen.report.master_report_mut();
    (told.chunkservers[0].connected, told.chunkservers[0].maintenance, told.chunks.all.undergoal) = (false, Maintenance::On, 4);
    (told.chunkservers[2].removal, told.chunks.regular.undergoal) = (Removal::Validating, 4);
    assert_eq!(seen.closed(Part::Chunkservers).0, ["chunkservers-connected", "no-maintenance", "chunks-safe", "no-removal"]);
    seen.under_way = Some("node3");
    assert_eq!(seen.closed(Part::Chunkservers).0, Vec::<&str>::new());
    // but nobody else
    seen.report.master_report_mut().chunkservers[1].connected = false;
    assert_eq!(seen.closed(Part::Chunkservers).0, ["chunkservers-connected"]);
}

#[test]
fn goal_1_may_be_accepted_and_a_4_master_does_not_go_back() {
    let mut seen = Fixture::healthy();
    seen.report.master_report_mut().chunks.all.single_copy = 3;
    seen.accept = true;
    assert_eq!(seen.closed(Part::Chunkservers).0, Vec::<&str>::new());
    let told = seen.report.master_report_mut();
    told.version = crate::protocol::Version::new(4, 59, 2);
    seen.installs("node1", "master", "4.59.2-1");
    let (closed, said) = seen.closed(Part::Masters);
    assert!(closed.contains(&"not-older") && said.contains("MooseFS 3 cannot read metadata that MooseFS 4 has stored"), "{said}");
}

#[test]
fn a_client_that_is_switched_off_keeps_no_other_from_its_upgrade() {
    let mut seen = Fixture::healthy();
    for node in ["node3", "node4", "node5"] {
        seen.has(node, "3.0.118-1");
    }
    seen.lose("node7");
    assert_eq!(seen.closed(Part::Clients), (Vec::new(), String::new()));
    seen.lose("node2");
    assert_eq!(seen.closed(Part::Clients).0, ["nodes-reachable"], "the masters are asked for all that follows");
}

#[test]
fn a_master_that_cannot_read_the_new_metadata_is_told() {
    let mut seen = Fixture::healthy();
    seen.installs("node2", "master", "3.0.97-1.rhsystemd");
    let old = |version| too_old(capability::reads_metadata, &seen.world.cluster, &seen.releases, version);
    assert_eq!((old("3.0.97-1"), old("3.0.118-1"), old("4.59.2-1")), (None, Some("3.0.97"), Some("3.0.118")));
}

#[test]
fn nodes_are_behind_by_the_packages_of_their_roles_alone() {
    let mut seen = Fixture::healthy();
    for releases in seen.releases.values_mut().flatten() {
        releases.installed.values_mut().for_each(|version| *version = "4.57.5-1".to_owned());
    }
    let cluster = seen.world.cluster.clone();
    seen.installs("node3", "client", "3.0.117-1");
    assert_eq!(behind(&cluster, &seen.releases, VersionLine::V4), Vec::<&str>::new());
    seen.installs("node4", "chunkserver", "3.0.117-1");
    seen.lose("node6");
    assert_eq!(behind(&cluster, &seen.releases, VersionLine::V4), ["node4", "node6"]);
}

#[test]
fn the_newest_that_all_offer_is_the_target_and_a_node_is_done_when_it_runs_it() {
    let mut seen = Fixture::healthy();
    let cluster = seen.world.cluster.clone();
    let to = |seen: &Fixture, to: Option<&str>| target(&cluster, Part::Chunkservers, &seen.releases, to);
    assert_eq!(to(&seen, None).unwrap(), "3.0.118-1");
    assert_eq!(to(&seen, Some("3.0.117")).unwrap(), "3.0.117-1");
    assert!(to(&seen, Some("3.0.119")).unwrap_err().contains("3.0.119 is not offered"));
    seen.of("node4").offers.clear();
    assert_eq!(to(&seen, None).unwrap(), "3.0.117-1");
    assert_eq!(to(&seen, Some("3.0.118")).unwrap(), "3.0.118-1");
    seen.of("node4").trouble.push("Cannot find a valid baseurl for repo: base/7/x86_64".to_owned());
    let error = to(&seen, None).unwrap_err();
    assert_eq!(error, "node4 cannot read its repositories: Cannot find a valid baseurl for repo: base/7/x86_64");
    assert_eq!(to(&seen, Some("3.0.118")).unwrap(), "3.0.118-1");
}

#[test]
fn no_part_goes_further_than_those_before_it_can() {
    let mut seen = Fixture::healthy();
    let cluster = seen.world.cluster.clone();
    let of = |seen: &Fixture, to| target(&cluster, Part::Chunkservers, &seen.releases, to).unwrap();
    for node in ["node1", "node2"] {
        seen.has(node, "3.0.117-1");
        seen.of(node).offers.clear();
    }
    assert_eq!((of(&seen, None), of(&seen, Some("3"))), ("3.0.117-1".to_owned(), "3.0.117-1".to_owned()));
    seen.installs("node3", "chunkserver", "3.0.118-1");
    assert_eq!(of(&seen, None), "3.0.118-1", "nothing is to go back; the order then refuses it");
}

/// Its mirror may be late, or its distribution.
#[test]
fn a_node_that_the_newest_release_waits_for_is_named() {
    let mut seen = Fixture::healthy();
    let cluster = seen.world.cluster.clone();
    assert_eq!(lacking(&cluster, Part::Clients, &seen.releases), None);
    seen.of("node2").offers.clear();
    seen.of("node4").offers.clear();
    assert_eq!(lacking(&cluster, Part::Clients, &seen.releases), Some(("3.0.118", vec!["node4"])), "node2 has it");
    assert_eq!(lacking(&cluster, Part::Masters, &seen.releases), None);
}

#[test]
fn nodes_of_several_distributions_are_upgraded_together() {
    let mut seen = Fixture::healthy();
    let cluster = seen.world.cluster.clone();
    let package = "moosefs-chunkserver".to_owned();
    let offered = BTreeSet::from(["3.0.117-1.rhsystemd", "3.0.118-1.rhsystemd"].map(str::to_owned));
    let node4 = seen.of("node4");
    node4.installed = [(package.clone(), "3.0.117-1.rhsystemd".to_owned())].into();
    node4.offers = [(package.clone(), offered)].into();
    seen.version = target(&cluster, Part::Chunkservers, &seen.releases, None).unwrap();
    assert_eq!(seen.version, "3.0.118-1.rhsystemd");
    assert_eq!(seen.closed(Part::Chunkservers), (Vec::new(), String::new()));
    let left = |seen: &mut Fixture, node: &str| {
        let version = seen.version.clone();
        missing(cluster.node(node).unwrap(), seen.of(node), Part::Chunkservers, &version)
    };
    assert_eq!(left(&mut seen, "node4"), std::slice::from_ref(&package));
    seen.of("node3").installed.insert(package.clone(), "3.0.118-1".to_owned());
    assert_eq!(left(&mut seen, "node3"), ["moosefs-common"], "its own name of that release counts");
    seen.releases.insert("node4".into(), Err("it restarts".into()));
    assert_eq!(target(&cluster, Part::Chunkservers, &seen.releases, Some(&seen.version)).unwrap(), "3.0.118-1");
}

#[test]
fn the_metalogger_of_a_master_keeps_its_copy_until_the_switchover() {
    let mut master = World::new().cluster.node("node1").unwrap().clone();
    let of = releases(&["moosefs-master", "moosefs-metalogger"], "3.0.117-1", &[]);
    master.roles.insert(Role::Metalogger);
    assert_eq!(missing(&master, &of, Part::Masters, "3.0.118-1"), ["moosefs-master"]);
    master.roles.remove(&Role::Metalogger);
    assert_eq!(missing(&master, &of, Part::Masters, "3.0.118-1"), ["moosefs-master", "moosefs-metalogger"], "no other part has this node");
}

#[test]
fn only_a_downgrade_to_before_version_4_is_called_impossible() {
    let mut fixture = Fixture::healthy();
    fixture.has("node1", "11.0.0-1");
    fixture.report.master_report_mut().version = Version::new(11, 0, 0);
    for (version, is_impossible) in [("3.0.118-1", true), ("4.57.6-1", false), ("10.0.0-1", false)] {
        let look = Look {
            cluster: &fixture.world.cluster,
            report: &fixture.report,
            state: &fixture.world.state,
            releases: &fixture.releases,
            earlier: None,
            part: Part::Masters,
            version,
            in_order: false,
            accept_single: false,
            under_way: None,
        };
        let answers = gates(&look);
        assert_eq!(answers.iter().any(|answer| answer.fix.contains("MooseFS 3 cannot read")), is_impossible, "{version}");
    }
}
