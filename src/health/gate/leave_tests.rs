use super::*;
use crate::health::testing;
use crate::inventory::layout::moosefs::{HDD_CFG, LEAVING_FILE};
use crate::inventory::model::ChunkDisk;
use crate::protocol::{Disk, Maintenance, Mode, Places, Removal};
use crate::step::testing::World;

struct Fixture {
    world: World,
    report: ClusterReport,
}

impl Fixture {
    fn new() -> Self {
        let mut report = testing::healthy();
        report.master_report_mut().chunks.table[2][2] = 1234;
        Self { world: World::new(), report }
    }

    fn without_witnesses() -> Self {
        let mut seen = Self::new();
        seen.world.cluster.ha.witnesses.clear();
        seen
    }

    fn second_disk(&mut self) {
        let second = ChunkDisk { path: "/mnt/mfs2".into(), limit: None, mark: None, device: None, lvm: None, fs: "xfs".into() };
        self.world.node("node3").disks.push(second);
    }

    fn leaver<'a>(&'a self, node: &str, disk: Option<&'a str>) -> LeaveContext<'a> {
        let node = self.world.cluster.node(node).unwrap();
        LeaveContext { cluster: &self.world.cluster, report: &self.report, state: &self.world.state, node, disk }
    }

    fn closed(&self, node: &str, disk: Option<&str>) -> Vec<&'static str> {
        ask(&self.leaver(node, disk)).into_iter().filter(|a| !a.passed).map(|a| a.name.as_str()).collect()
    }
}

#[test]
fn three_witnesses_of_three_are_too_few_to_lose_one() {
    let mut seen = Fixture::new();
    assert_eq!(seen.closed("node3", None), ["witnesses"]);
    seen.world.cluster.ha.witnesses.retain(|w| w != "node3");
    assert!(seen.closed("node3", None).is_empty());
    assert!(seen.closed("node6", None).is_empty(), "a client may always go");
}

#[test]
fn a_node_that_is_being_removed_does_not_count_any_more() {
    let mut seen = Fixture::new();
    seen.world.cluster.ha.witnesses.push("node6".to_owned());
    seen.world.node("node7").roles.insert(Role::Metalogger);
    seen.report.node_mut("node1").metalogger_running = Some(false);
    let closed = |seen: &Fixture| (seen.closed("node3", None), seen.closed("node7", None));
    assert_eq!(closed(&seen), (vec![], vec![]));
    for node in ["node2", "node6"] {
        seen.world.file(node, LEAVING_FILE, "leaving node\n", 0o644);
    }
    assert_eq!(closed(&seen), (vec!["witnesses"], vec!["metaloggers-left"]));
}

#[test]
fn marks_take_no_directory_away_that_only_the_node_knows() {
    let mut seen = Fixture::without_witnesses();
    for (lines, closed) in [("# /mnt/mfs9\n/mnt/mfs1/ -5GiB\n", vec![]), ("*/mnt/mfs1\n\n/mnt/mfs2\n", vec!["disks-listed"])] {
        seen.world.file("node3", HDD_CFG, lines, 0o640);
        assert_eq!(seen.closed("node3", None), closed);
    }
    seen.report.master_report_mut().chunkservers[0].connected = false;
    assert!(seen.closed("node3", None).is_empty(), "a dead one gets no marks");
}

#[test]
fn chunkservers_chunks_goals_and_space_are_asked() {
    let mut seen = Fixture::without_witnesses();
    seen.report.master_report_mut().chunks.table[3][3] = 1;
    assert_eq!(seen.closed("node3", None), ["enough-chunkservers"], "two stay, one chunk wants three");
    seen.report.master_report_mut().chunks.table[3][3] = 0;
    seen.report.master_report_mut().chunks.parts = 5;
    assert_eq!(seen.closed("node3", None), ["enough-chunkservers"], "two stay, and the parts of a chunk need five");
    seen.report.master_report_mut().chunks.parts = 0;
    seen.report.master_report_mut().chunks.all.undergoal = 1;
    assert_eq!(seen.closed("node3", None), ["chunks-whole"]);
    seen.report.master_report_mut().chunks.all.undergoal = 0;
    seen.report.master_report_mut().chunks.progress.connecting = true;
    assert_eq!(seen.closed("node3", None), ["chunks-whole"]);
    seen.report.master_report_mut().chunks.progress.connecting = false;
    for server in &mut seen.report.master_report_mut().chunkservers {
        server.used = 600_000_000;
    }
    assert_eq!(seen.closed("node3", None), ["space-elsewhere"]);
    let away = &mut seen.report.master_report_mut().chunkservers[1];
    (away.connected, away.used) = (false, 0);
    assert_eq!(seen.closed("node3", None), ["chunkservers-connected", "enough-chunkservers", "space-elsewhere"]);
}

/// Two removals at the same time would fill all disks.
#[test]
fn what_other_removals_move_needs_room_too() {
    let mut seen = Fixture::without_witnesses();
    seen.second_disk();
    let told = seen.report.master_report_mut();
    told.chunks.regular.undergoal = 9;
    let other = &mut told.chunkservers[1];
    (other.removal, other.removal_used, other.removal_chunks) = (Removal::InProgress, 1_100_000_000, 9);
    assert_eq!(seen.closed("node3", None), ["space-elsewhere"]);
    seen.report.master_report_mut().chunkservers[1].removal = Removal::Ready;
    assert!(seen.closed("node3", None).is_empty(), "all of it has moved");
    // Of one chunkserver: its other disks count, and this one only once.
    let server = &mut seen.report.master_report_mut().chunkservers[0];
    (server.removal, server.removal_used, server.removal_chunks) = (Removal::InProgress, 600_000_000, 9);
    for (marked_for_removal, closed) in [(true, vec![]), (false, vec!["space-elsewhere"])] {
        let disk = Disk { marked_for_removal, used: 600_000_000, ..testing::disk("/mnt/mfs1/") };
        seen.report.node_mut("node3").disks = Some(vec![disk]);
        assert_eq!(seen.closed("node3", Some("/mnt/mfs1")), closed);
    }
}

/// What was moved fills the others, and is still on the marked disks.
#[test]
fn a_removal_that_goes_on_needs_room_for_the_rest_alone() {
    let mut seen = Fixture::without_witnesses();
    let server = &mut seen.report.master_report_mut().chunkservers[0];
    (server.removal, server.removal_used, server.removal_chunks, server.used) = (Removal::InProgress, 1_200_000_000, 1000, 0);
    for (left, closed) in [(1000, vec!["space-elsewhere"]), (9, vec![])] {
        seen.report.master_report_mut().chunks.regular.undergoal = left;
        assert_eq!(seen.closed("node3", None), closed);
    }
}

#[test]
fn others_must_take_copies() {
    let mut seen = Fixture::without_witnesses();
    seen.report.master_report_mut().chunkservers[0].maintenance = Maintenance::On;
    assert!(seen.closed("node3", None).is_empty(), "its own matters to nobody");
    assert_eq!(seen.closed("node4", None), ["no-maintenance"]);
    seen.report.master_report_mut().chunkservers[1].connected = false;
    assert!(seen.closed("node4", None).is_empty(), "a dead one is only forgotten");
    seen.report.master_report_mut().chunkservers[1].connected = true;
    let full = &mut seen.report.master_report_mut().chunkservers[0];
    (full.maintenance, full.used) = (Maintenance::Off, full.total);
    assert_eq!(seen.closed("node4", None), ["enough-chunkservers"]);
}

#[test]
fn the_last_server_with_a_label_goes_only_when_its_copies_may_lie_elsewhere() {
    let mut seen = Fixture::without_witnesses();
    let told = seen.report.master_report_mut();
    told.chunkservers[0].labels = "AS".to_owned();
    told.further.classes.as_mut().unwrap()[0].keep_on = Places::parse("A,S").unwrap();
    assert_eq!(seen.closed("node3", None), ["storage-classes"]);
    assert!(ACCEPTABLE.contains(&CheckName::StorageClasses) && !ACCEPTABLE.contains(&CheckName::EnoughChunkservers));
    assert!(seen.closed("node4", None).is_empty());
    seen.report.master_report_mut().further.classes.as_mut().unwrap()[0].modes = [Mode::Strict; 4];
    assert_eq!(seen.closed("node3", None), ["enough-chunkservers"], "its copies would stay there for ever");
    seen.report.master_report_mut().chunkservers[0].connected = false;
    assert!(seen.closed("node3", None).is_empty(), "it is gone already");
}

#[test]
fn a_silent_master_closes_gates_that_have_names() {
    let mut seen = Fixture::without_witnesses();
    seen.report.master = crate::health::MasterAnswer::silent("refused");
    let closed = ["chunkservers-connected", "chunks-whole", "no-maintenance", "enough-chunkservers", "storage-classes", "space-elsewhere"];
    assert_eq!(seen.closed("node3", None), closed);
}

#[test]
fn the_only_disk_is_not_taken_alone() {
    let mut seen = Fixture::new();
    assert_eq!(seen.closed("node3", Some("/mnt/mfs1")), ["another-disk"]);
    seen.second_disk();
    assert!(seen.closed("node3", Some("/mnt/mfs1")).is_empty());
    assert_eq!(seen.leaver("node3", Some("/mnt/mfs1")).bytes(), Some(18_841_600));
}

#[test]
fn what_was_to_be_gone_may_still_be_served() {
    let mut seen = Fixture::new();
    let served = |seen: &Fixture| [None, Some("/mnt/mfs1"), Some("/mnt/mfs2")].map(|disk| seen.leaver("node3", disk).is_served());
    assert_eq!(served(&seen), [false, true, false], "it is being stopped");
    seen.world.unit("node3", CHUNKSERVER_UNIT, "active", "");
    assert_eq!(served(&seen), [true, true, false]);
    seen.report.master_report_mut().chunkservers[0].connected = false;
    seen.report.node_mut("node3").disks = None;
    assert_eq!(served(&seen), [false; 3]);
}

/// A removal that was interrupted skips its preflight checks only for what is known to be out of use.
#[test]
fn a_running_chunkserver_counts_as_serving_while_nobody_can_tell() {
    let mut seen = Fixture::new();
    seen.world.unit("node3", CHUNKSERVER_UNIT, "active", "");
    seen.report.node_mut("node3").disks = None;
    assert!(seen.leaver("node3", Some("/mnt/mfs1")).is_served());
    seen.report.master = crate::health::MasterAnswer::silent("timeout");
    assert!(seen.leaver("node3", None).is_served());
}

#[test]
fn a_last_metalogger_is_missed() {
    let mut seen = Fixture::new();
    for name in ["node1", "node2"] {
        seen.report.node_mut(name).metalogger_running = Some(false);
    }
    seen.world.node("node6").roles.insert(Role::Metalogger);
    assert_eq!(seen.closed("node6", None), ["metaloggers-left"]);
}

#[test]
fn draining_ends_when_all_copies_are_elsewhere() {
    let mut seen = Fixture::new();
    let drain = |seen: &Fixture| seen.leaver("node3", None).drain();
    assert_eq!(drain(&seen), Drain::Unmarked);
    seen.report.node_mut("node3").disks.as_mut().unwrap()[0].marked_for_removal = true;
    assert_eq!(drain(&seen), Drain::Counting, "five chunks are there, and the master was not told of the mark");
    seen.report.master_report_mut().chunkservers[0].removal_chunks = 5;
    seen.report.master_report_mut().chunks.regular.undergoal = 4;
    seen.report.master_report_mut().chunks.regular.endangered = 1;
    assert_eq!(drain(&seen), Drain::Left(5));
    seen.report.master_report_mut().chunks.regular.undergoal = 0;
    seen.report.master_report_mut().chunks.regular.endangered = 0;
    seen.report.master_report_mut().chunkservers[0].removal = Removal::InProgress;
    assert_eq!(drain(&seen), Drain::Counting);
    seen.report.master_report_mut().chunkservers[0].removal = Removal::Ready;
    assert_eq!(drain(&seen), Drain::Done);
    seen.report.master_report_mut().chunkservers[0].connected = false;
    assert_eq!(drain(&seen), Drain::Unmarked, "what cannot be asked is not done");
}

#[test]
fn a_dead_disk_is_not_waited_for() {
    let mut seen = Fixture::new();
    seen.second_disk();
    let drain = |seen: &Fixture| seen.leaver("node3", Some("/mnt/mfs2")).drain();
    let damaged = Disk { damaged: true, chunks: 0, ..testing::disk("/mnt/mfs2/") };
    seen.report.node_mut("node3").disks.as_mut().unwrap().push(damaged);
    assert_eq!(seen.leaver("node3", Some("/mnt/mfs2")).bytes(), Some(0));
    assert_eq!(drain(&seen), Drain::Unmarked, "the chunkserver has not read the mark");
    seen.report.node_mut("node3").disks.as_mut().unwrap()[1].invalid = true;
    assert_eq!(drain(&seen), Drain::Done);
    seen.report.node_mut("node3").disks.as_mut().unwrap().pop();
    assert_eq!(drain(&seen), Drain::Done, "3.0.97 does not list it");
    seen.report.master_report_mut().chunks.table[3][3] = 1;
    assert!(seen.closed("node3", Some("/mnt/mfs2")).is_empty(), "nothing moves, however few others there are");
    assert_eq!(seen.closed("node3", Some("/mnt/mfs1")), ["enough-chunkservers"]);
    seen.report.master_report_mut().chunks.table[3][3] = 0;
    seen.report.master_report_mut().chunks.regular.missing = 1;
    assert_eq!(drain(&seen), Drain::Left(1));
    seen.report.node_mut("node3").disks = None;
    assert_eq!(seen.closed("node3", Some("/mnt/mfs2")), ["space-elsewhere"]);
    assert_eq!(drain(&seen), Drain::Unmarked);
}

#[test]
fn a_chunkserver_that_does_not_run_has_no_copies_that_count() {
    let mut seen = Fixture::without_witnesses();
    assert!(!seen.leaver("node3", None).is_away());
    seen.report.master_report_mut().chunkservers[0].connected = false;
    assert!(seen.leaver("node3", None).is_away() && !seen.leaver("node3", Some("/mnt/mfs1")).is_away());
    assert!(seen.closed("node3", None).is_empty());
    seen.report.master_report_mut().chunkservers.remove(0);
    assert!(seen.leaver("node3", None).is_away() && seen.closed("node3", None).is_empty(), "the master does not know it");
}
