//! Tests the choice of an upgrade's target version, and that each preflight check fails for its own reason only.

use std::collections::BTreeSet;

use moosefs::protocol::{DiskRemovalState, MaintenanceMode};

use super::*;
use crate::fact::capability;
use crate::fact::release::ProcessBinaryStatus;
use crate::health::preflight::CheckResult;
use crate::health::testing;
use crate::step::testing::StepFixture;

struct UpgradeFixture {
    world: StepFixture,
    report: ClusterReport,
    releases: ReleasesByNode,
    version: String,
    interrupted_chunkserver: Option<&'static str>,
    accept: bool,
}

fn node_releases(packages: &[&str], version: &str, programs: &[&str]) -> ReleaseFacts {
    let offers = packages.iter().map(|p| ((*p).to_owned(), BTreeSet::from(["3.0.117-1".to_owned(), "3.0.118-1".to_owned()])));
    ReleaseFacts {
        installed: packages.iter().map(|p| ((*p).to_owned(), version.to_owned())).collect(),
        offers: offers.collect(),
        processes: programs
            .iter()
            .map(|p| ProcessBinaryStatus { name: (*p).to_owned(), pid: 7, runs_installed_binary: true, paths: Vec::new() })
            .collect(),
        ..ReleaseFacts::default()
    }
}

impl UpgradeFixture {
    /// Returns a healthy cluster whose masters and metaloggers are upgraded, and whose chunkservers are next.
    fn healthy() -> Self {
        let mut world = StepFixture::new();
        let mut all = ReleasesByNode::new();
        for node in world.cluster.nodes.clone() {
            let of = if node.has_role(NodeRole::Master) {
                node_releases(&["moosefs-master", "moosefs-cli", "moosefs-metalogger"], "3.0.118-1", &["mfsmaster", "mfsmetalogger"])
            } else if node.has_role(NodeRole::Chunkserver) {
                node_releases(&["moosefs-chunkserver", "moosefs-common"], "3.0.117-1", &["mfschunkserver"])
            } else {
                node_releases(&["moosefs-client"], "3.0.117-1", &["mfsmount"])
            };
            all.insert(node.name.clone(), Ok(of));
            let system = &mut world.facts_mut(&node.name).system;
            (system.free_root, system.free_var) = (1 << 30, 1 << 30);
        }
        Self {
            world,
            report: testing::healthy_report(),
            releases: all,
            version: "3.0.118-1".to_owned(),
            interrupted_chunkserver: None,
            accept: false,
        }
    }

    fn releases_mut(&mut self, node: &str) -> &mut ReleaseFacts {
        self.releases.get_mut(node).unwrap().as_mut().unwrap()
    }

    fn set_installed(&mut self, node: &str, package: &str, version: &str) {
        self.releases_mut(node).installed.insert(format!("moosefs-{package}"), version.to_owned());
    }

    /// Sets all installed packages of a node to this version.
    fn set_all_installed(&mut self, node: &str, version: &str) {
        self.releases_mut(node).installed.values_mut().for_each(|own| *own = version.to_owned());
    }

    fn make_unreachable(&mut self, node: &str) {
        self.releases.insert(node.to_owned(), Err("no route".into()));
    }

    /// Returns the names and messages of the preflight checks that fail for this part.
    fn failed_checks(&self, part: UpgradePart) -> (Vec<&'static str>, String) {
        let context = UpgradeContext {
            cluster: &self.world.cluster,
            report: &self.report,
            state: &self.world.state,
            releases: &self.releases,
            earlier_chunks: self.report.master_report().map(|t| &t.chunks),
            part,
            version: &self.version,
            earlier_parts_in_same_run: false,
            accept_single_copy: self.accept,
            interrupted_chunkserver: self.interrupted_chunkserver,
        };
        let all = run_upgrade_checks(&context);
        assert!(all.iter().all(|a| a.passed == a.fix.is_empty()), "a closed gate says what to do, an open one nothing");
        let failed: Vec<&CheckResult> = all.iter().filter(|a| !a.passed).collect();
        (
            failed.iter().map(|a| a.name.as_str()).collect(),
            failed.iter().map(|a| format!("{}: {} ({})\n", a.name, a.measured, a.fix)).collect(),
        )
    }
}

#[test]
fn healthy_cluster_passes_every_check() {
    assert_eq!(UpgradeFixture::healthy().failed_checks(UpgradePart::Chunkservers), (Vec::new(), String::new()));
    assert_eq!(UpgradeFixture::healthy().failed_checks(UpgradePart::Masters).0, Vec::<&str>::new());
}

#[test]
fn each_check_fails_for_its_own_reason() {
    type InjectFault = fn(&mut UpgradeFixture);
    let cases: &[(&str, &str, InjectFault)] = &[
        ("nodes-reachable", "node4: no route", |s| s.make_unreachable("node4")),
        ("not-older", "node3 has 3.0.119-1", |s| s.set_installed("node3", "chunkserver", "3.0.119-1")),
        ("packages-offered", "node5: moosefs-chunkserver is offered in 3.0.117-1", |s| {
            s.releases_mut("node5").offers.get_mut("moosefs-chunkserver").unwrap().remove("3.0.118-1");
        }),
        ("packages-offered", "`mfsctl upgrade all --to 3` goes on to that", |s| s.releases_mut("node5").offers.clear()),
        ("packages-offered", "moosefs-chunkserver is not installed", |s| {
            _ = s.releases_mut("node5").installed.remove("moosefs-chunkserver")
        }),
        ("packages-not-held", "node4: moosefs-chunkserver", |s| _ = s.releases_mut("node4").held.insert("moosefs-chunkserver".into())),
        ("disk-space", "node3 has 10 MiB", |s| s.world.facts_mut("node3").system.free_var = 10 << 20),
        ("order", "node1 has moosefs-master 3.0.117-1", |s| s.set_installed("node1", "master", "3.0.117-1")),
        ("order", "mfsmetalogger on node2 still runs the old version", |s| {
            s.releases_mut("node2").processes[1].runs_installed_binary = false
        }),
        ("chunkservers-connected", "node4 is away", |s| s.report.master_report_mut().chunkservers[1].connected = false),
        ("chunkservers-connected", "does not know node5", |s| _ = s.report.master_report_mut().chunkservers.pop()),
        ("no-maintenance", "node3", |s| s.report.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On),
        ("chunks-safe", "2 under goal", |s| s.report.master_report_mut().chunks.all.undergoal = 2),
        ("chunks-safe", "1 endangered", |s| s.report.master_report_mut().chunks.all.endangered = 1),
        ("chunks-safe", "still being counted", |s| s.report.master_report_mut().chunks.progress.connecting = true),
        ("no-goal-1", "3 chunks", |s| s.report.master_report_mut().chunks.all.single_copy = 3),
        ("no-removal", "node3: 9 chunks", |s| {
            let master_report = s.report.master_report_mut();
            master_report.chunks.regular.endangered = 9;
            (master_report.chunkservers[0].removal, master_report.chunkservers[0].removal_chunks) = (DiskRemovalState::InProgress, 9);
        }),
    ];
    for (name, words, inject_fault) in cases {
        let mut fixture = UpgradeFixture::healthy();
        inject_fault(&mut fixture);
        let (failed, messages) = fixture.failed_checks(UpgradePart::Chunkservers);
        assert_eq!(failed, [*name], "{words}: {messages}");
        assert!(messages.contains(words), "{words}: {messages}");
    }
}

/// Debian 13 came with MooseFS 4 on the standby.
#[test]
fn master_with_older_os_is_advised_to_upgrade_it() {
    let mut fixture = UpgradeFixture::healthy();
    fixture.set_all_installed("node2", "4.57.6-1");
    fixture.version = "4.57.6-1".to_owned();
    let fix = "`mfsctl docs new release of the system` says how node1 gets the newer release of the system";
    assert!(!fixture.failed_checks(UpgradePart::Masters).1.contains(fix));
    fixture.world.facts_mut("node2").system.os.version = "13".to_owned();
    let (failed, messages) = fixture.failed_checks(UpgradePart::Masters);
    assert!(failed == ["packages-offered"] && messages.contains(fix), "{messages}");
}

/// The parts may be upgraded days apart.
#[test]
fn release_of_earlier_parts_is_offered_as_alternative_target() {
    let mut fixture = UpgradeFixture::healthy();
    for node in ["node3", "node4", "node5"] {
        for offered in fixture.releases_mut(node).offers.values_mut() {
            offered.insert("3.0.119-1".to_owned());
        }
    }
    fixture.version = "3.0.119-1".to_owned();
    let (failed, messages) = fixture.failed_checks(UpgradePart::Chunkservers);
    assert!(failed == ["order"] && messages.contains("`mfsctl upgrade chunkservers --to 3.0.118`"), "{messages}");
    fixture.set_installed("node3", "chunkserver", "3.0.119-1");
    assert!(!fixture.failed_checks(UpgradePart::Chunkservers).1.contains("--to 3.0.11"), "one would have to go back");
    fixture.set_installed("node3", "chunkserver", "3.0.117-1");
    fixture.set_installed("node2", "metalogger", "3.0.117-1");
    assert!(!fixture.failed_checks(UpgradePart::Chunkservers).1.contains("--to 3.0.11"), "the chunkservers have that already");
}

#[test]
fn interrupted_chunkserver_may_be_disconnected_and_in_maintenance() {
    let mut fixture = UpgradeFixture::healthy();
    let master_report = fixture.report.master_report_mut();
    (master_report.chunkservers[0].connected, master_report.chunkservers[0].maintenance, master_report.chunks.all.undergoal) =
        (false, MaintenanceMode::On, 4);
    (master_report.chunkservers[2].removal, master_report.chunks.regular.undergoal) = (DiskRemovalState::Validating, 4);
    assert_eq!(
        fixture.failed_checks(UpgradePart::Chunkservers).0,
        ["chunkservers-connected", "no-maintenance", "chunks-safe", "no-removal"]
    );
    fixture.interrupted_chunkserver = Some("node3");
    assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, Vec::<&str>::new());
    // No other chunkserver may be disconnected.
    fixture.report.master_report_mut().chunkservers[1].connected = false;
    assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, ["chunkservers-connected"]);
}

#[test]
fn goal_1_may_be_accepted_and_moosefs_4_is_never_downgraded() {
    let mut fixture = UpgradeFixture::healthy();
    fixture.report.master_report_mut().chunks.all.single_copy = 3;
    fixture.accept = true;
    assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers).0, Vec::<&str>::new());
    let master_report = fixture.report.master_report_mut();
    master_report.version = moosefs::protocol::ReleaseVersion::new(4, 59, 2);
    fixture.set_installed("node1", "master", "4.59.2-1");
    let (failed, messages) = fixture.failed_checks(UpgradePart::Masters);
    assert!(failed.contains(&"not-older") && messages.contains("MooseFS 3 cannot read metadata that MooseFS 4 has stored"), "{messages}");
}

#[test]
fn unreachable_client_does_not_block_the_other_clients() {
    let mut fixture = UpgradeFixture::healthy();
    for node in ["node3", "node4", "node5"] {
        fixture.set_all_installed(node, "3.0.118-1");
    }
    fixture.make_unreachable("node7");
    assert_eq!(fixture.failed_checks(UpgradePart::Clients), (Vec::new(), String::new()));
    fixture.make_unreachable("node2");
    assert_eq!(fixture.failed_checks(UpgradePart::Clients).0, ["nodes-reachable"], "the masters are asked for all that follows");
}

#[test]
fn master_that_cannot_read_new_metadata_is_found() {
    let mut fixture = UpgradeFixture::healthy();
    fixture.set_installed("node2", "master", "3.0.97-1.rhsystemd");
    let old =
        |version| find_incompatible_master_version(capability::can_read_metadata_of, &fixture.world.cluster, &fixture.releases, version);
    assert_eq!((old("3.0.97-1"), old("3.0.118-1"), old("4.59.2-1")), (None, Some("3.0.97"), Some("3.0.118")));
}

#[test]
fn nodes_are_behind_by_the_packages_of_their_roles_alone() {
    let mut fixture = UpgradeFixture::healthy();
    for releases in fixture.releases.values_mut().flatten() {
        releases.installed.values_mut().for_each(|version| *version = "4.57.5-1".to_owned());
    }
    let cluster = fixture.world.cluster.clone();
    fixture.set_installed("node3", "client", "3.0.117-1");
    assert_eq!(nodes_not_on_line(&cluster, &fixture.releases, VersionLine::V4), Vec::<&str>::new());
    fixture.set_installed("node4", "chunkserver", "3.0.117-1");
    fixture.make_unreachable("node6");
    assert_eq!(nodes_not_on_line(&cluster, &fixture.releases, VersionLine::V4), ["node4", "node6"]);
}

#[test]
fn target_is_the_newest_version_that_all_nodes_are_offered() {
    let mut fixture = UpgradeFixture::healthy();
    let cluster = fixture.world.cluster.clone();
    let to = |fixture: &UpgradeFixture, to: Option<&str>| choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, to);
    assert_eq!(to(&fixture, None).unwrap(), "3.0.118-1");
    assert_eq!(to(&fixture, Some("3.0.117")).unwrap(), "3.0.117-1");
    assert!(to(&fixture, Some("3.0.119")).unwrap_err().contains("3.0.119 is not offered"));
    fixture.releases_mut("node4").offers.clear();
    assert_eq!(to(&fixture, None).unwrap(), "3.0.117-1");
    assert_eq!(to(&fixture, Some("3.0.118")).unwrap(), "3.0.118-1");
    fixture.releases_mut("node4").repository_errors.push("Cannot find a valid baseurl for repo: base/7/x86_64".to_owned());
    let error = to(&fixture, None).unwrap_err();
    assert_eq!(error, "node4 cannot read its repositories: Cannot find a valid baseurl for repo: base/7/x86_64");
    assert_eq!(to(&fixture, Some("3.0.118")).unwrap(), "3.0.118-1");
}

#[test]
fn target_is_limited_by_the_earlier_parts() {
    let mut fixture = UpgradeFixture::healthy();
    let cluster = fixture.world.cluster.clone();
    let of = |fixture: &UpgradeFixture, to| choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, to).unwrap();
    for node in ["node1", "node2"] {
        fixture.set_all_installed(node, "3.0.117-1");
        fixture.releases_mut(node).offers.clear();
    }
    assert_eq!((of(&fixture, None), of(&fixture, Some("3"))), ("3.0.117-1".to_owned(), "3.0.117-1".to_owned()));
    fixture.set_installed("node3", "chunkserver", "3.0.118-1");
    assert_eq!(of(&fixture, None), "3.0.118-1", "nothing is to go back; the order then refuses it");
}

/// The node's mirror or its distribution may lag behind.
#[test]
fn node_without_the_newest_release_is_named() {
    let mut fixture = UpgradeFixture::healthy();
    let cluster = fixture.world.cluster.clone();
    assert_eq!(nodes_without_newest_release(&cluster, UpgradePart::Clients, &fixture.releases), None);
    fixture.releases_mut("node2").offers.clear();
    fixture.releases_mut("node4").offers.clear();
    assert_eq!(
        nodes_without_newest_release(&cluster, UpgradePart::Clients, &fixture.releases),
        Some(("3.0.118", vec!["node4"])),
        "node2 has it"
    );
    assert_eq!(nodes_without_newest_release(&cluster, UpgradePart::Masters, &fixture.releases), None);
}

#[test]
fn nodes_of_several_distributions_are_upgraded_together() {
    let mut fixture = UpgradeFixture::healthy();
    let cluster = fixture.world.cluster.clone();
    let package = "moosefs-chunkserver".to_owned();
    let offered = BTreeSet::from(["3.0.117-1.rhsystemd", "3.0.118-1.rhsystemd"].map(str::to_owned));
    let node4 = fixture.releases_mut("node4");
    node4.installed = [(package.clone(), "3.0.117-1.rhsystemd".to_owned())].into();
    node4.offers = [(package.clone(), offered)].into();
    fixture.version = choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, None).unwrap();
    assert_eq!(fixture.version, "3.0.118-1.rhsystemd");
    assert_eq!(fixture.failed_checks(UpgradePart::Chunkservers), (Vec::new(), String::new()));
    let left = |fixture: &mut UpgradeFixture, node: &str| {
        let version = fixture.version.clone();
        packages_to_install(cluster.node(node).unwrap(), fixture.releases_mut(node), UpgradePart::Chunkservers, &version)
    };
    assert_eq!(left(&mut fixture, "node4"), std::slice::from_ref(&package));
    fixture.releases_mut("node3").installed.insert(package.clone(), "3.0.118-1".to_owned());
    assert_eq!(left(&mut fixture, "node3"), ["moosefs-common"], "its own name of that release counts");
    fixture.releases.insert("node4".into(), Err("it restarts".into()));
    assert_eq!(choose_target_version(&cluster, UpgradePart::Chunkservers, &fixture.releases, Some(&fixture.version)).unwrap(), "3.0.118-1");
}

#[test]
fn the_metalogger_of_a_master_keeps_its_copy_until_the_switchover() {
    let mut master = StepFixture::new().cluster.node("node1").unwrap().clone();
    let of = node_releases(&["moosefs-master", "moosefs-metalogger"], "3.0.117-1", &[]);
    master.roles.insert(NodeRole::Metalogger);
    assert_eq!(packages_to_install(&master, &of, UpgradePart::Masters, "3.0.118-1"), ["moosefs-master"]);
    master.roles.remove(&NodeRole::Metalogger);
    assert_eq!(
        packages_to_install(&master, &of, UpgradePart::Masters, "3.0.118-1"),
        ["moosefs-master", "moosefs-metalogger"],
        "no other part has this node"
    );
}

#[test]
fn only_a_downgrade_to_before_version_4_is_called_impossible() {
    let mut fixture = UpgradeFixture::healthy();
    fixture.set_all_installed("node1", "11.0.0-1");
    fixture.report.master_report_mut().version = ReleaseVersion::new(11, 0, 0);
    for (version, is_impossible) in [("3.0.118-1", true), ("4.57.6-1", false), ("10.0.0-1", false)] {
        let context = UpgradeContext {
            cluster: &fixture.world.cluster,
            report: &fixture.report,
            state: &fixture.world.state,
            releases: &fixture.releases,
            earlier_chunks: None,
            part: UpgradePart::Masters,
            version,
            earlier_parts_in_same_run: false,
            accept_single_copy: false,
            interrupted_chunkserver: None,
        };
        let answers = run_upgrade_checks(&context);
        assert_eq!(answers.iter().any(|answer| answer.fix.contains("MooseFS 3 cannot read")), is_impossible, "{version}");
    }
}
