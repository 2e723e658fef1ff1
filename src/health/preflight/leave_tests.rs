//! Tests the preflight checks and the drain progress of removing a node or a disk.

use moosefs::protocol::{ChunkPlacement, ChunkserverDisk, DiskRemovalState, LabelMode, MaintenanceMode};

use super::*;
use crate::health::testing;
use crate::inventory::layout::moosefs::{HDD_CFG, LEAVING_FILE};
use crate::inventory::model::ChunkDisk;
use crate::step::testing::StepFixture;

/// A healthy cluster with chunks of goal 2, which each test modifies.
struct RemovalFixture {
    world: StepFixture,
    report: ClusterReport,
}

impl RemovalFixture {
    fn new() -> Self {
        let mut report = testing::healthy_report();
        report.master_report_mut().chunks.table[2][2] = 1234;
        Self { world: StepFixture::new(), report }
    }

    fn without_witnesses() -> Self {
        let mut fixture = Self::new();
        fixture.world.cluster.ha.witnesses.clear();
        fixture
    }

    fn add_second_disk(&mut self) {
        let second = ChunkDisk { path: "/mnt/mfs2".into(), limit: None, mark: None, device: None, lvm: None, fs: "xfs".into() };
        self.world.node_mut("node3").disks.push(second);
    }

    fn context<'a>(&'a self, node: &str, disk: Option<&'a str>) -> RemovalContext<'a> {
        let node = self.world.cluster.node(node).unwrap();
        RemovalContext { cluster: &self.world.cluster, report: &self.report, state: &self.world.state, node, disk }
    }

    /// Returns the names of the checks that fail for the removal of this node or disk.
    fn failed_checks(&self, node: &str, disk: Option<&str>) -> Vec<&'static str> {
        run_removal_checks(&self.context(node, disk)).into_iter().filter(|a| !a.passed).map(|a| a.name.as_str()).collect()
    }
}

#[test]
fn three_witnesses_of_three_are_too_few_to_lose_one() {
    let mut fixture = RemovalFixture::new();
    assert_eq!(fixture.failed_checks("node3", None), ["witnesses"]);
    fixture.world.cluster.ha.witnesses.retain(|w| w != "node3");
    assert!(fixture.failed_checks("node3", None).is_empty());
    assert!(fixture.failed_checks("node6", None).is_empty(), "a client may always go");
}

#[test]
fn a_node_that_is_being_removed_does_not_count_any_more() {
    let mut fixture = RemovalFixture::new();
    fixture.world.cluster.ha.witnesses.push("node6".to_owned());
    fixture.world.node_mut("node7").roles.insert(NodeRole::Metalogger);
    fixture.report.node_mut("node1").metalogger_running = Some(false);
    let failed = |fixture: &RemovalFixture| (fixture.failed_checks("node3", None), fixture.failed_checks("node7", None));
    assert_eq!(failed(&fixture), (vec![], vec![]));
    for node in ["node2", "node6"] {
        fixture.world.set_file(node, LEAVING_FILE, "leaving node\n", 0o644);
    }
    assert_eq!(failed(&fixture), (vec!["witnesses"], vec!["metaloggers-left"]));
}

#[test]
fn directory_missing_from_inventory_blocks_removal() {
    let mut fixture = RemovalFixture::without_witnesses();
    for (lines, failed) in [("# /mnt/mfs9\n/mnt/mfs1/ -5GiB\n", vec![]), ("*/mnt/mfs1\n\n/mnt/mfs2\n", vec!["disks-listed"])] {
        fixture.world.set_file("node3", HDD_CFG, lines, 0o640);
        assert_eq!(fixture.failed_checks("node3", None), failed);
    }
    fixture.report.master_report_mut().chunkservers[0].connected = false;
    assert!(fixture.failed_checks("node3", None).is_empty(), "a dead one gets no marks");
}

#[test]
fn removal_checks_chunkservers_chunks_goals_and_space() {
    let mut fixture = RemovalFixture::without_witnesses();
    fixture.report.master_report_mut().chunks.table[3][3] = 1;
    assert_eq!(fixture.failed_checks("node3", None), ["enough-chunkservers"], "two stay, one chunk wants three");
    fixture.report.master_report_mut().chunks.table[3][3] = 0;
    fixture.report.master_report_mut().chunks.max_erasure_parts = 5;
    assert_eq!(fixture.failed_checks("node3", None), ["enough-chunkservers"], "two stay, and the parts of a chunk need five");
    fixture.report.master_report_mut().chunks.max_erasure_parts = 0;
    fixture.report.master_report_mut().chunks.all.undergoal = 1;
    assert_eq!(fixture.failed_checks("node3", None), ["chunks-whole"]);
    fixture.report.master_report_mut().chunks.all.undergoal = 0;
    fixture.report.master_report_mut().chunks.progress.connecting = true;
    assert_eq!(fixture.failed_checks("node3", None), ["chunks-whole"]);
    fixture.report.master_report_mut().chunks.progress.connecting = false;
    for server in &mut fixture.report.master_report_mut().chunkservers {
        server.used = 600_000_000;
    }
    assert_eq!(fixture.failed_checks("node3", None), ["space-elsewhere"]);
    let away = &mut fixture.report.master_report_mut().chunkservers[1];
    (away.connected, away.used) = (false, 0);
    assert_eq!(fixture.failed_checks("node3", None), ["chunkservers-connected", "enough-chunkservers", "space-elsewhere"]);
}

/// Two removals at the same time would fill all disks.
#[test]
fn concurrent_removals_need_space_too() {
    let mut fixture = RemovalFixture::without_witnesses();
    fixture.add_second_disk();
    let master_report = fixture.report.master_report_mut();
    master_report.chunks.regular.undergoal = 9;
    let other = &mut master_report.chunkservers[1];
    (other.removal, other.removal_used, other.removal_chunks) = (DiskRemovalState::InProgress, 1_100_000_000, 9);
    assert_eq!(fixture.failed_checks("node3", None), ["space-elsewhere"]);
    fixture.report.master_report_mut().chunkservers[1].removal = DiskRemovalState::Ready;
    assert!(fixture.failed_checks("node3", None).is_empty(), "all of it has moved");
    // On the same chunkserver, its other disks count too, and this disk counts only once.
    let server = &mut fixture.report.master_report_mut().chunkservers[0];
    (server.removal, server.removal_used, server.removal_chunks) = (DiskRemovalState::InProgress, 600_000_000, 9);
    for (marked_for_removal, failed) in [(true, vec![]), (false, vec!["space-elsewhere"])] {
        let disk = ChunkserverDisk { marked_for_removal, used: 600_000_000, ..testing::healthy_disk("/mnt/mfs1/") };
        fixture.report.node_mut("node3").disks = Some(vec![disk]);
        assert_eq!(fixture.failed_checks("node3", Some("/mnt/mfs1")), failed);
    }
}

/// Chunks that were already copied use space on the other chunkservers and are still on the marked disks.
#[test]
fn resumed_removal_needs_space_only_for_remaining_chunks() {
    let mut fixture = RemovalFixture::without_witnesses();
    let server = &mut fixture.report.master_report_mut().chunkservers[0];
    (server.removal, server.removal_used, server.removal_chunks, server.used) = (DiskRemovalState::InProgress, 1_200_000_000, 1000, 0);
    for (left, failed) in [(1000, vec!["space-elsewhere"]), (9, vec![])] {
        fixture.report.master_report_mut().chunks.regular.undergoal = left;
        assert_eq!(fixture.failed_checks("node3", None), failed);
    }
}

#[test]
fn other_chunkservers_must_accept_copies() {
    let mut fixture = RemovalFixture::without_witnesses();
    fixture.report.master_report_mut().chunkservers[0].maintenance = MaintenanceMode::On;
    assert!(fixture.failed_checks("node3", None).is_empty(), "its own matters to nobody");
    assert_eq!(fixture.failed_checks("node4", None), ["no-maintenance"]);
    fixture.report.master_report_mut().chunkservers[1].connected = false;
    assert!(fixture.failed_checks("node4", None).is_empty(), "a dead one is only forgotten");
    fixture.report.master_report_mut().chunkservers[1].connected = true;
    let full = &mut fixture.report.master_report_mut().chunkservers[0];
    (full.maintenance, full.used) = (MaintenanceMode::Off, full.total);
    assert_eq!(fixture.failed_checks("node4", None), ["enough-chunkservers"]);
}

#[test]
fn last_server_with_a_label_is_removable_only_if_class_is_not_strict() {
    let mut fixture = RemovalFixture::without_witnesses();
    let master_report = fixture.report.master_report_mut();
    master_report.chunkservers[0].labels = "AS".to_owned();
    master_report.optional_stats.classes.as_mut().unwrap()[0].keep_on = ChunkPlacement::parse("A,S").unwrap();
    assert_eq!(fixture.failed_checks("node3", None), ["storage-classes"]);
    assert!(ACCEPTABLE_CHECKS.contains(&CheckName::StorageClasses) && !ACCEPTABLE_CHECKS.contains(&CheckName::EnoughChunkservers));
    assert!(fixture.failed_checks("node4", None).is_empty());
    fixture.report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].modes = [LabelMode::Strict; 4];
    assert_eq!(fixture.failed_checks("node3", None), ["enough-chunkservers"], "its copies would stay there for ever");
    fixture.report.master_report_mut().chunkservers[0].connected = false;
    assert!(fixture.failed_checks("node3", None).is_empty(), "it is gone already");
}

#[test]
fn silent_master_fails_each_dependent_check_by_name() {
    let mut fixture = RemovalFixture::without_witnesses();
    fixture.report.master = crate::health::MasterQueryResult::silent("refused");
    let failed = ["chunkservers-connected", "chunks-whole", "no-maintenance", "enough-chunkservers", "storage-classes", "space-elsewhere"];
    assert_eq!(fixture.failed_checks("node3", None), failed);
}

#[test]
fn only_disk_of_a_chunkserver_cannot_be_removed() {
    let mut fixture = RemovalFixture::new();
    assert_eq!(fixture.failed_checks("node3", Some("/mnt/mfs1")), ["another-disk"]);
    fixture.add_second_disk();
    assert!(fixture.failed_checks("node3", Some("/mnt/mfs1")).is_empty());
    assert_eq!(fixture.context("node3", Some("/mnt/mfs1")).bytes_to_move(), Some(18_841_600));
}

#[test]
fn removed_node_or_disk_may_still_serve_chunks() {
    let mut fixture = RemovalFixture::new();
    let served = |fixture: &RemovalFixture| {
        [None, Some("/mnt/mfs1"), Some("/mnt/mfs2")].map(|disk| fixture.context("node3", disk).may_serve_chunks())
    };
    assert_eq!(served(&fixture), [false, true, false], "it is being stopped");
    fixture.world.set_unit("node3", CHUNKSERVER_UNIT, "active", "");
    assert_eq!(served(&fixture), [true, true, false]);
    fixture.report.master_report_mut().chunkservers[0].connected = false;
    fixture.report.node_mut("node3").disks = None;
    assert_eq!(served(&fixture), [false; 3]);
}

/// A removal that was interrupted skips its preflight checks only for what is known to be out of use.
#[test]
fn running_chunkserver_counts_as_serving_while_state_is_unknown() {
    let mut fixture = RemovalFixture::new();
    fixture.world.set_unit("node3", CHUNKSERVER_UNIT, "active", "");
    fixture.report.node_mut("node3").disks = None;
    assert!(fixture.context("node3", Some("/mnt/mfs1")).may_serve_chunks());
    fixture.report.master = crate::health::MasterQueryResult::silent("timeout");
    assert!(fixture.context("node3", None).may_serve_chunks());
}

#[test]
fn removing_the_last_metalogger_fails_a_check() {
    let mut fixture = RemovalFixture::new();
    for name in ["node1", "node2"] {
        fixture.report.node_mut(name).metalogger_running = Some(false);
    }
    fixture.world.node_mut("node6").roles.insert(NodeRole::Metalogger);
    assert_eq!(fixture.failed_checks("node6", None), ["metaloggers-left"]);
}

#[test]
fn draining_ends_when_all_copies_are_elsewhere() {
    let mut fixture = RemovalFixture::new();
    let drain = |fixture: &RemovalFixture| fixture.context("node3", None).drain_progress();
    assert_eq!(drain(&fixture), DrainProgress::Unmarked);
    fixture.report.node_mut("node3").disks.as_mut().unwrap()[0].marked_for_removal = true;
    assert_eq!(drain(&fixture), DrainProgress::Counting, "five chunks are there, and the master was not told of the mark");
    fixture.report.master_report_mut().chunkservers[0].removal_chunks = 5;
    fixture.report.master_report_mut().chunks.regular.undergoal = 4;
    fixture.report.master_report_mut().chunks.regular.endangered = 1;
    assert_eq!(drain(&fixture), DrainProgress::Remaining(5));
    fixture.report.master_report_mut().chunks.regular.undergoal = 0;
    fixture.report.master_report_mut().chunks.regular.endangered = 0;
    fixture.report.master_report_mut().chunkservers[0].removal = DiskRemovalState::InProgress;
    assert_eq!(drain(&fixture), DrainProgress::Counting);
    fixture.report.master_report_mut().chunkservers[0].removal = DiskRemovalState::Ready;
    assert_eq!(drain(&fixture), DrainProgress::Done);
    fixture.report.master_report_mut().chunkservers[0].connected = false;
    assert_eq!(drain(&fixture), DrainProgress::Unmarked, "what cannot be asked is not done");
}

#[test]
fn a_dead_disk_is_not_waited_for() {
    let mut fixture = RemovalFixture::new();
    fixture.add_second_disk();
    let drain = |fixture: &RemovalFixture| fixture.context("node3", Some("/mnt/mfs2")).drain_progress();
    let damaged = ChunkserverDisk { damaged: true, chunks: 0, ..testing::healthy_disk("/mnt/mfs2/") };
    fixture.report.node_mut("node3").disks.as_mut().unwrap().push(damaged);
    assert_eq!(fixture.context("node3", Some("/mnt/mfs2")).bytes_to_move(), Some(0));
    assert_eq!(drain(&fixture), DrainProgress::Unmarked, "the chunkserver has not read the mark");
    fixture.report.node_mut("node3").disks.as_mut().unwrap()[1].invalid = true;
    assert_eq!(drain(&fixture), DrainProgress::Done);
    fixture.report.node_mut("node3").disks.as_mut().unwrap().pop();
    assert_eq!(drain(&fixture), DrainProgress::Done, "3.0.97 does not list it");
    fixture.report.master_report_mut().chunks.table[3][3] = 1;
    assert!(fixture.failed_checks("node3", Some("/mnt/mfs2")).is_empty(), "nothing moves, however few others there are");
    assert_eq!(fixture.failed_checks("node3", Some("/mnt/mfs1")), ["enough-chunkservers"]);
    fixture.report.master_report_mut().chunks.table[3][3] = 0;
    fixture.report.master_report_mut().chunks.regular.missing = 1;
    assert_eq!(drain(&fixture), DrainProgress::Remaining(1));
    fixture.report.node_mut("node3").disks = None;
    assert_eq!(fixture.failed_checks("node3", Some("/mnt/mfs2")), ["space-elsewhere"]);
    assert_eq!(drain(&fixture), DrainProgress::Unmarked);
}

#[test]
fn a_chunkserver_that_does_not_run_has_no_copies_that_count() {
    let mut fixture = RemovalFixture::without_witnesses();
    assert!(!fixture.context("node3", None).is_disconnected());
    fixture.report.master_report_mut().chunkservers[0].connected = false;
    assert!(fixture.context("node3", None).is_disconnected() && !fixture.context("node3", Some("/mnt/mfs1")).is_disconnected());
    assert!(fixture.failed_checks("node3", None).is_empty());
    fixture.report.master_report_mut().chunkservers.remove(0);
    assert!(
        fixture.context("node3", None).is_disconnected() && fixture.failed_checks("node3", None).is_empty(),
        "the master does not know it"
    );
}
