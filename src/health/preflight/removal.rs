//! The preflight checks for removing a node or a disk, and the progress of moving its chunks
//! elsewhere. The entry points are [`run_removal_checks`] and [`RemovalContext::drain_progress`].

use std::collections::BTreeSet;

use moosefs::protocol::{ChunkserverInfo, MasterReport};

use super::{CheckName, CheckResult, classes, join_or_none};
use crate::fact::HostFacts;
use crate::health::copy_loss::{self, CopyLoss};
use crate::health::local::configured_disk_paths;
use crate::health::replication::incomplete_chunks_fix;
use crate::health::{ClusterReport, NodeView};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::plural::{format_all, format_count};
use crate::step::config::fstab::is_same_mount_point;
use crate::step::moosefs::departure;
use crate::step::storage::disk::format_size;
use crate::step::{self, ClusterState};

/// A vote needs a majority of the witnesses. With fewer than three, a single absent witness
/// prevents a majority.
const MIN_WITNESSES: usize = 3;

/// The node or disk that is to be removed, and a snapshot of the cluster.
#[derive(Clone, Copy)]
pub struct RemovalContext<'a> {
    pub cluster: &'a Cluster,
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    pub node: &'a Node,
    /// The data directory to remove, or `None` to remove the whole node.
    pub disk: Option<&'a str>,
}

/// How far the chunks of a removed node or disk have been copied elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainProgress {
    /// The chunkserver has not applied the removal mark yet, or cannot be queried.
    Unmarked,
    /// The counters cannot be trusted yet.
    Counting,
    /// This many chunks have too few copies elsewhere.
    Remaining(u64),
    /// Every chunk has its copies elsewhere.
    Done,
}

/// Evaluates the preflight checks that apply to the removal of this node or disk.
pub fn run_removal_checks(context: &RemovalContext) -> Vec<CheckResult> {
    let silent = || {
        CheckResult::unknown(
            "an answer from the master",
            "an answer",
            "see `mfsctl status`: the master must be active",
        )
    };
    let by_master = |check: fn(&RemovalContext, &MasterReport) -> CheckResult| {
        context.master_report().map_or_else(silent, |master_report| check(context, master_report))
    };
    let node = context.node;
    let whole_node = context.disk.is_none();
    let is_chunkserver = node.has_role(NodeRole::Chunkserver);

    // A dead or empty disk has no chunks that other chunkservers must take.
    let moves_chunks = is_chunkserver && (whole_node || context.bytes_to_move() != Some(0));
    let checks = [
        (
            CheckName::ChunkserversConnected,
            is_chunkserver,
            by_master(check_other_chunkservers_connected),
        ),
        (CheckName::ChunksWhole, is_chunkserver, by_master(check_chunks_fully_replicated)),
        (
            CheckName::DisksListed,
            is_chunkserver && !context.is_disconnected(),
            check_disks_in_inventory(context),
        ),
        (
            CheckName::NoMaintenance,
            moves_chunks && !context.is_disconnected(),
            by_master(check_others_not_in_maintenance),
        ),
        (CheckName::EnoughChunkservers, moves_chunks, by_master(check_enough_chunkservers)),
        (
            classes::STORAGE_CLASSES_CHECK,
            is_chunkserver && whole_node,
            by_master(check_labels_remain),
        ),
        (CheckName::SpaceElsewhere, is_chunkserver, by_master(check_space_elsewhere)),
        (
            CheckName::AnotherDisk,
            is_chunkserver && !whole_node,
            check_another_disk_remains(context),
        ),
        (
            CheckName::Witnesses,
            whole_node && context.cluster.ha.witnesses.contains(&node.name),
            check_enough_witnesses_remain(context),
        ),
        (
            CheckName::MetaloggersLeft,
            whole_node && node.has_role(NodeRole::Metalogger),
            by_master(check_another_metalogger_runs),
        ),
    ];

    checks
        .into_iter()
        .filter(|(_, applies, _)| *applies)
        .map(|(name, _, result)| result.with_name(name))
        .collect()
}

/// The checks whose failure the operator may override with `--accept`, because no chunk loses a
/// copy as a result.
pub const ACCEPTABLE_CHECKS: &[CheckName] =
    &[classes::STORAGE_CLASSES_CHECK, CheckName::Witnesses, CheckName::MetaloggersLeft];

impl<'a> RemovalContext<'a> {
    /// Returns the MooseFS master's report, or `None` if it did not answer.
    fn master_report(&self) -> Option<&'a MasterReport> {
        self.report.master_report()
    }

    /// Returns the snapshot of the affected node.
    fn node_view(&self) -> Option<&'a NodeView> {
        self.report.node(&self.node.name)
    }

    /// Returns the affected chunkservers: all of the node, or the one with the data directory.
    fn affected(&self) -> impl Iterator<Item = Chunkserver<'a>> + use<'a> {
        let disk = self.disk;
        let is_alone = self.node.instances.is_empty();
        self.node
            .chunkservers()
            .filter(move |server| is_alone || disk.is_none_or(|path| server.has_disk(path)))
    }

    /// Returns the master's entries for the affected chunkservers.
    pub fn entries(&self) -> Vec<&'a ChunkserverInfo> {
        let Some(view) = self.node_view() else { return Vec::new() };
        self.affected()
            .filter_map(|server| server.select_entry(self.report.entries_at(view)))
            .collect()
    }

    pub fn is_any_connected(&self) -> bool {
        self.entries().iter().any(|entry| entry.connected)
    }

    /// Returns whether the whole node is being removed and the master reports none of its
    /// chunkservers as connected. None of its copies count in that case.
    pub fn is_disconnected(&self) -> bool {
        self.disk.is_none() && self.master_report().is_some() && !self.is_any_connected()
    }

    /// Returns whether the node or disk may still be serving chunks.
    ///
    /// A chunkserver that is being stopped may stay connected for a while. A running chunkserver
    /// counts as serving until the master or its own list of disks shows otherwise.
    pub fn may_serve_chunks(&self) -> bool {
        let runs = |facts: &HostFacts| {
            self.affected().any(|server| facts.units.get(&server.unit()).is_active())
        };
        let may_be_connected = self.master_report().is_none() || self.is_any_connected();
        match self.disk.zip(self.node_view().and_then(|v| v.disks.as_ref())) {
            Some((path, disks)) => disks.iter().any(|d| d.is_at(path)),
            None => {
                may_be_connected && step::facts_of(self.state, &self.node.name).is_some_and(runs)
            }
        }
    }

    /// Returns all chunkservers that the master knows, except the affected ones.
    fn other_chunkservers(
        &self,
        master_report: &'a MasterReport,
    ) -> impl Iterator<Item = &'a ChunkserverInfo> + use<'a> {
        let own = Vec::from_iter(self.entries().into_iter().map(|s| (s.address, s.port)));
        master_report.chunkservers.iter().filter(move |s| !own.contains(&(s.address, s.port)))
    }

    /// Returns what the storage classes would lose without this chunkserver.
    fn copy_losses(&self, master_report: &'a MasterReport) -> Vec<CopyLoss> {
        let remaining: Vec<ChunkserverInfo> =
            self.other_chunkservers(master_report).cloned().collect();
        copy_loss::losses_from_chunkserver_change(
            master_report.optional_stats.classes.as_deref().unwrap_or_default(),
            &master_report.chunkservers,
            &remaining,
        )
    }

    /// Returns the size of the chunks that must move elsewhere, or `None` if it is unknown.
    pub fn bytes_to_move(&self) -> Option<u64> {
        match self.disk {
            None => self
                .master_report()
                .map(|_| self.entries().iter().map(|s| s.used + s.removal_used).sum()),
            // A dead disk has no chunks, whatever usage its file system still reports.
            Some(path) => {
                let disks = self.node_view()?.disks.as_ref()?;
                Some(disks.iter().find(|d| d.is_at(path) && d.chunks > 0).map_or(0, |d| d.used))
            }
        }
    }

    /// Returns the bytes of free space that this removal and all other running removals need
    /// elsewhere, or `None` if the disks are unknown.
    ///
    /// Copies stay on a marked disk after they have been replicated (mfsmaster/chunks.c,
    /// `chunk_do_jobs`). So only the number of chunks that lack other copies shows how much still
    /// has to move.
    fn space_needed(&self, master_report: &MasterReport) -> Option<u64> {
        let unmarked = match self.disk {
            None => self.entries().iter().map(|s| s.used).sum(),
            Some(path) => {
                let is_marked = self
                    .node_view()?
                    .disks
                    .as_ref()?
                    .iter()
                    .any(|d| d.is_at(path) && d.marked_for_removal);
                if is_marked { 0 } else { self.bytes_to_move()? }
            }
        };

        let marked = || master_report.chunkservers.iter().filter(|s| master_report.is_draining(s));
        let bytes: u64 = marked().map(|s| s.removal_used).sum();
        let chunks: u64 = marked().map(|s| u64::from(s.removal_chunks)).sum();
        Some(
            unmarked
                + bytes / chunks.max(1) * master_report.chunks.regular.below_goal().min(chunks),
        )
    }

    /// Returns whether the node with this name was removed or is being removed.
    fn is_also_removed(&self, name: &str) -> bool {
        step::facts_of(self.state, name)
            .is_some_and(|facts| departure::recorded_departures(facts).stage(None).is_some())
    }

    /// Returns how far the chunks of the node or disk have been copied elsewhere.
    pub fn drain_progress(&self) -> DrainProgress {
        let mut connected = self.entries();
        connected.retain(|entry| entry.connected);
        let Some(master_report) = self.master_report().filter(|_| !connected.is_empty()) else {
            return DrainProgress::Unmarked;
        };
        let Some(disks) = self.node_view().and_then(|v| v.disks.as_ref()) else {
            return DrainProgress::Unmarked;
        };

        // A dead disk never gets the removal mark: at the reload, 3.0.97 drops it from its list and
        // later versions report it as invalid (mfschunkserver/hddspacemgr.c, `hdd_parseline`). Its
        // copies count as gone.
        let affected_disks: Vec<_> = disks
            .iter()
            .filter(|d| !d.invalid && self.disk.is_none_or(|path| d.is_at(path)))
            .collect();
        if !affected_disks.iter().all(|d| d.marked_for_removal && !d.scanning) {
            return DrainProgress::Unmarked;
        }

        // The chunkserver notifies the master some seconds after it has applied the mark. Until
        // then it looks as if no chunks remained.
        let is_unannounced = |entry: &&ChunkserverInfo| {
            let is_its_disk = |path: &str| {
                self.node.instances.is_empty()
                    || self
                        .node
                        .chunkserver_of_disk(path)
                        .is_some_and(|server| server.port() == entry.port)
            };
            entry.removal_chunks == 0
                && affected_disks.iter().any(|d| d.chunks > 0 && is_its_disk(&d.path))
        };
        if connected.iter().any(is_unannounced) {
            return DrainProgress::Counting;
        }

        let is_pending = connected.iter().any(|entry| entry.removal.is_pending());
        match master_report.chunks.regular.below_goal() {
            0 if master_report.chunks.progress.is_settled() && !is_pending => DrainProgress::Done,
            0 => DrainProgress::Counting,
            remaining => DrainProgress::Remaining(remaining),
        }
    }
}

/// Checks that all other chunkservers of the inventory are connected.
fn check_other_chunkservers_connected(context: &RemovalContext, _: &MasterReport) -> CheckResult {
    let affected = Vec::from_iter(context.affected().map(Chunkserver::name));
    let others = || {
        context.report.chunkservers().filter(|server| !affected.contains(&server.definition.name()))
    };
    let count = others().count();
    let disconnected = others().filter(|server| !server.is_connected());
    let disconnected = Vec::from_iter(disconnected.map(|server| server.definition.name()));

    let ok_message = format!("{} connected", format_all(count, "other"));
    CheckResult::fail_if_any(
        "not connected",
        &disconnected,
        ok_message,
        "every other chunkserver connected",
        "bring it back first: it may hold the only replica of some chunks",
    )
}

/// Checks that no other chunkserver is in maintenance mode.
///
/// Such a chunkserver receives no copies from marked disks, even while it is connected
/// (mfsmaster/matocsserv.c, `matocsserv_get_server_groups`). While it is disconnected, no copies
/// are made anywhere.
fn check_others_not_in_maintenance(
    context: &RemovalContext,
    master_report: &MasterReport,
) -> CheckResult {
    CheckResult::check_none_in_maintenance(
        context.report,
        context.other_chunkservers(master_report),
    )
}

/// Checks that the master has finished counting, and that no chunk is missing, endangered or below
/// its goal.
fn check_chunks_fully_replicated(
    context: &RemovalContext,
    master_report: &MasterReport,
) -> CheckResult {
    let all = &master_report.chunks.all;
    let settled = master_report.chunks.progress.is_settled();
    let measured = format!(
        "missing {}, endangered {}, under goal {}",
        all.missing, all.endangered, all.undergoal
    );
    let measured = if settled { measured } else { format!("{measured}, still counting") };
    let passed = settled && all.below_goal() == 0;
    CheckResult::new(passed, measured, "0, 0, 0", incomplete_chunks_fix(context.report))
}

/// Checks that every directory in the node's mfshdd.cfg is in the inventory. Setting the removal
/// marks rewrites the whole file, so an unlisted directory and its chunks would disappear at once.
fn check_disks_in_inventory(context: &RemovalContext) -> CheckResult {
    let node = context.node;
    let facts = step::facts_of(context.state, &context.node.name);
    let used = facts.into_iter().flat_map(|facts| {
        node.chunkservers().flat_map(|server| configured_disk_paths(facts, server))
    });
    let unknown: Vec<&str> = used
        .filter(|path| !node.disks.iter().any(|disk| is_same_mount_point(&disk.path, path)))
        .collect();
    let fix = format!("get the latest inventory, or add them to the disks of {}", node.name);
    CheckResult::fail_if_any(
        "not in the inventory",
        &unknown,
        "all are in the inventory",
        "all directories in use are in the inventory",
        fix,
    )
}

/// Checks that enough other chunkservers accept chunks for the highest goal, for erasure coding and
/// for strict storage classes.
///
/// With fewer servers than parts, mfsmaster turns erasure-coded chunks into full copies again,
/// which may fill all disks (mfsmaster/chunks.c, `chunk_check_forcekeep_condidiotns_for_ec`), and
/// parts on a single marked disk would stay there. So would the copies of a strict class, which are
/// made nowhere else; new files of that class could not even be written (`chunk_creation_servers`).
fn check_enough_chunkservers(
    context: &RemovalContext,
    master_report: &MasterReport,
) -> CheckResult {
    let goal = master_report.chunks.highest_goal().max(1);
    let parts = master_report.chunks.max_erasure_parts;
    let (needed, reason, alternative) = match parts > goal {
        true => (
            parts,
            "the parts of erasure-coded chunks",
            "give these files a class without erasure coding",
        ),
        false => (goal, "the highest goal in use", "lower the goal"),
    };

    // Replicas belong on different machines.
    let accepting = context.other_chunkservers(master_report).filter(|s| s.accepts_copies());
    let others = BTreeSet::from_iter(accepting.map(|s| s.registered_address)).len();
    let losses: Vec<CopyLoss> = context
        .copy_losses(master_report)
        .into_iter()
        .filter(|loss| context.disk.is_none() && loss.reduces_copy_count())
        .collect();
    if others >= needed && !losses.is_empty() {
        return CheckResult {
            fix: copy_loss::remedy_for_losses(&losses).to_owned(),
            ..classes::check_no_copy_loss(&losses)
        };
    }

    let fix = format!(
        "add a chunkserver first, or {alternative} (`mfsctl goal set`); to move data between the \
         disks of one server use `mark: '<'`"
    );
    CheckResult::new(
        others >= needed,
        format_count(others, "other accepts") + " chunks",
        format!("{needed}, {reason}"),
        fix,
    )
}

/// Checks that no copies would end up on chunkservers without the labels of their class. The
/// operator may accept this, because the number of copies stays the same.
fn check_labels_remain(context: &RemovalContext, master_report: &MasterReport) -> CheckResult {
    if let Err(reason) = master_report.optional_stats.known_classes() {
        return classes::unknown_classes(reason);
    }

    let losses: Vec<CopyLoss> = context
        .copy_losses(master_report)
        .into_iter()
        .filter(|loss| !loss.reduces_copy_count())
        .collect();
    classes::check_no_copy_loss(&losses)
}

/// Checks that the chunks to be moved fit into 90 % of the free space on the other chunkservers.
fn check_space_elsewhere(context: &RemovalContext, master_report: &MasterReport) -> CheckResult {
    let Some(need) = context.space_needed(master_report) else {
        let name = &context.node.name;
        let fix = format!(
            "start it: `mfsctl start {name}`; if a dead disk prevents that: `mfsctl doctor --fix`"
        );
        return CheckResult::unknown(
            &format!("what is on the disks of {name}"),
            "an answer from its chunkserver",
            fix,
        );
    };

    let free: u64 = context
        .other_chunkservers(master_report)
        .filter(|s| s.accepts_copies())
        .map(|s| s.total.saturating_sub(s.used))
        .sum();

    // A tenth stays free, because chunks differ in size and copies must be on different servers.
    let usable = free / 10 * 9;
    CheckResult::new(
        usable >= need,
        format!("{} free elsewhere", format_size(free)),
        format!("{} to move, plus 10 %", format_size(need)),
        "add a chunkserver or a disk first, or delete what is not needed",
    )
}

/// Checks that the chunkserver keeps at least one data directory that is not being removed.
fn check_another_disk_remains(context: &RemovalContext) -> CheckResult {
    let departure = step::facts_of(context.state, &context.node.name)
        .map(departure::recorded_departures)
        .unwrap_or_default();
    let stays = |path: &str| Some(path) != context.disk && departure.stage(Some(path)).is_none();
    let others: Vec<&str> =
        context.node.disks.iter().map(|d| d.path.as_str()).filter(|p| stays(p)).collect();
    let fix = format!("to remove the whole chunkserver: mfsctl node remove {}", context.node.name);
    CheckResult::new(
        !others.is_empty(),
        join_or_none(&others),
        "another data directory that stays",
        fix,
    )
}

/// Checks that at least [`MIN_WITNESSES`] witnesses remain, not counting nodes that are being
/// removed.
fn check_enough_witnesses_remain(context: &RemovalContext) -> CheckResult {
    let stays = context.cluster.ha.witnesses.iter().filter(|name| **name != context.node.name);
    let count = stays.filter(|name| !context.is_also_removed(name)).count();
    CheckResult::new(
        count >= MIN_WITNESSES,
        format_count(count, "witness remains"),
        format!("{MIN_WITNESSES} or more, so that one may be offline"),
        "first add another node to ha.witnesses and run `mfsctl provision`; or --accept witnesses: \
         automatic failover is then less safe",
    )
}

/// Checks that another metalogger is running and is not being removed.
fn check_another_metalogger_runs(context: &RemovalContext, _: &MasterReport) -> CheckResult {
    let others = context
        .report
        .with_role(NodeRole::Metalogger)
        .filter(|n| n.name != context.node.name && !context.is_also_removed(&n.name));
    let count = others.filter(|n| n.metalogger_running == Some(true)).count();
    let fix = "start another metalogger first; or --accept metaloggers-left: then there is no \
               second copy of the metadata";
    CheckResult::new(count >= 1, format_count(count, "other runs"), "1 or more", fix)
}

#[cfg(test)]
mod tests {
    //! Tests the preflight checks and the drain progress of removing a node or a disk.

    use moosefs::protocol::{
        ChunkPlacement, ChunkserverDisk, DiskRemovalState, LabelMode, MaintenanceMode,
    };

    use super::*;
    use crate::health::testing;
    use crate::inventory::layout::moosefs::{CHUNKSERVER_UNIT, HDD_CFG, LEAVING_FILE};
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
            let second = ChunkDisk {
                path: "/mnt/mfs2".into(),
                limit: None,
                mark: Default::default(),
                device: None,
                lvm: None,
                fs: "xfs".into(),
            };
            self.world.node_mut("node3").disks.push(second);
        }

        fn context<'a>(&'a self, node: &str, disk: Option<&'a str>) -> RemovalContext<'a> {
            let node = self.world.cluster.node(node).unwrap();
            RemovalContext {
                cluster: &self.world.cluster,
                report: &self.report,
                state: &self.world.state,
                node,
                disk,
            }
        }

        /// Returns the names of the checks that fail for the removal of this node or disk.
        fn failed_checks(&self, node: &str, disk: Option<&str>) -> Vec<&'static str> {
            run_removal_checks(&self.context(node, disk))
                .into_iter()
                .filter(|a| !a.passed)
                .map(|a| a.name.as_str())
                .collect()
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
        let failed = |fixture: &RemovalFixture| {
            (fixture.failed_checks("node3", None), fixture.failed_checks("node7", None))
        };
        assert_eq!(failed(&fixture), (vec![], vec![]));
        for node in ["node2", "node6"] {
            fixture.world.set_file(node, LEAVING_FILE, "leaving node\n", 0o644);
        }
        assert_eq!(failed(&fixture), (vec!["witnesses"], vec!["metaloggers-left"]));
    }

    #[test]
    fn directory_missing_from_inventory_blocks_removal() {
        let mut fixture = RemovalFixture::without_witnesses();
        for (lines, failed) in [
            ("# /mnt/mfs9\n/mnt/mfs1/ -5GiB\n", vec![]),
            ("*/mnt/mfs1\n\n/mnt/mfs2\n", vec!["disks-listed"]),
        ] {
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
        assert_eq!(
            fixture.failed_checks("node3", None),
            ["enough-chunkservers"],
            "two stay, one chunk wants three"
        );

        fixture.report.master_report_mut().chunks.table[3][3] = 0;
        fixture.report.master_report_mut().chunks.max_erasure_parts = 5;
        assert_eq!(
            fixture.failed_checks("node3", None),
            ["enough-chunkservers"],
            "two stay, and the parts of a chunk need five"
        );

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
        away.connected = false;
        away.used = 0;
        assert_eq!(
            fixture.failed_checks("node3", None),
            ["chunkservers-connected", "enough-chunkservers", "space-elsewhere"]
        );
    }

    /// Two removals at the same time would fill all disks.
    #[test]
    fn concurrent_removals_need_space_too() {
        let mut fixture = RemovalFixture::without_witnesses();
        fixture.add_second_disk();
        let master_report = fixture.report.master_report_mut();
        master_report.chunks.regular.undergoal = 9;

        let other = &mut master_report.chunkservers[1];
        other.removal = DiskRemovalState::InProgress;
        other.removal_used = 1_100_000_000;
        other.removal_chunks = 9;
        assert_eq!(fixture.failed_checks("node3", None), ["space-elsewhere"]);

        fixture.report.master_report_mut().chunkservers[1].removal = DiskRemovalState::Ready;
        assert!(fixture.failed_checks("node3", None).is_empty(), "all of it has moved");
        // On the same chunkserver, its other disks count too, and this disk counts only once.
        let server = &mut fixture.report.master_report_mut().chunkservers[0];
        server.removal = DiskRemovalState::InProgress;
        server.removal_used = 600_000_000;
        server.removal_chunks = 9;
        for (marked_for_removal, failed) in [(true, vec![]), (false, vec!["space-elsewhere"])] {
            let disk = ChunkserverDisk {
                marked_for_removal,
                used: 600_000_000,
                ..testing::healthy_disk("/mnt/mfs1/")
            };
            fixture.report.node_mut("node3").disks = Some(vec![disk]);
            assert_eq!(fixture.failed_checks("node3", Some("/mnt/mfs1")), failed);
        }
    }

    /// Chunks that were already copied use space on the other chunkservers and are still on the
    /// marked disks.
    #[test]
    fn resumed_removal_needs_space_only_for_remaining_chunks() {
        let mut fixture = RemovalFixture::without_witnesses();
        let server = &mut fixture.report.master_report_mut().chunkservers[0];
        server.removal = DiskRemovalState::InProgress;
        server.removal_used = 1_200_000_000;
        server.removal_chunks = 1000;
        server.used = 0;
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
        full.maintenance = MaintenanceMode::Off;
        full.used = full.total;
        assert_eq!(fixture.failed_checks("node4", None), ["enough-chunkservers"]);
    }

    #[test]
    fn last_server_with_a_label_is_removable_only_if_class_is_not_strict() {
        let mut fixture = RemovalFixture::without_witnesses();
        let master_report = fixture.report.master_report_mut();
        master_report.chunkservers[0].labels = "AS".to_owned();
        master_report.optional_stats.classes.as_mut().unwrap()[0].keep_on =
            ChunkPlacement::parse("A,S").unwrap();
        assert_eq!(fixture.failed_checks("node3", None), ["storage-classes"]);
        assert!(
            ACCEPTABLE_CHECKS.contains(&CheckName::StorageClasses)
                && !ACCEPTABLE_CHECKS.contains(&CheckName::EnoughChunkservers)
        );
        assert!(fixture.failed_checks("node4", None).is_empty());

        fixture.report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].modes =
            [LabelMode::Strict; 4];
        assert_eq!(
            fixture.failed_checks("node3", None),
            ["enough-chunkservers"],
            "its copies would stay there for ever"
        );

        fixture.report.master_report_mut().chunkservers[0].connected = false;
        assert!(fixture.failed_checks("node3", None).is_empty(), "it is gone already");
    }

    #[test]
    fn silent_master_fails_each_dependent_check_by_name() {
        let mut fixture = RemovalFixture::without_witnesses();
        fixture.report.master = crate::health::MasterQueryResult::silent("refused");
        let failed = [
            "chunkservers-connected",
            "chunks-whole",
            "no-maintenance",
            "enough-chunkservers",
            "storage-classes",
            "space-elsewhere",
        ];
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
            [None, Some("/mnt/mfs1"), Some("/mnt/mfs2")]
                .map(|disk| fixture.context("node3", disk).may_serve_chunks())
        };
        assert_eq!(served(&fixture), [false, true, false], "it is being stopped");
        fixture.world.set_unit("node3", CHUNKSERVER_UNIT, "active", "");
        assert_eq!(served(&fixture), [true, true, false]);
        fixture.report.master_report_mut().chunkservers[0].connected = false;
        fixture.report.node_mut("node3").disks = None;
        assert_eq!(served(&fixture), [false; 3]);
    }

    /// A removal that was interrupted skips its preflight checks only for what is known to be out
    /// of use.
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
        assert_eq!(
            drain(&fixture),
            DrainProgress::Counting,
            "five chunks are there, and the master was not told of the mark"
        );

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
        let drain =
            |fixture: &RemovalFixture| fixture.context("node3", Some("/mnt/mfs2")).drain_progress();
        let damaged =
            ChunkserverDisk { damaged: true, chunks: 0, ..testing::healthy_disk("/mnt/mfs2/") };
        fixture.report.node_mut("node3").disks.as_mut().unwrap().push(damaged);
        assert_eq!(fixture.context("node3", Some("/mnt/mfs2")).bytes_to_move(), Some(0));
        assert_eq!(
            drain(&fixture),
            DrainProgress::Unmarked,
            "the chunkserver has not read the mark"
        );

        fixture.report.node_mut("node3").disks.as_mut().unwrap()[1].invalid = true;
        assert_eq!(drain(&fixture), DrainProgress::Done);
        fixture.report.node_mut("node3").disks.as_mut().unwrap().pop();
        assert_eq!(drain(&fixture), DrainProgress::Done, "3.0.97 does not list it");

        fixture.report.master_report_mut().chunks.table[3][3] = 1;
        assert!(
            fixture.failed_checks("node3", Some("/mnt/mfs2")).is_empty(),
            "nothing moves, however few others there are"
        );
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
        assert!(
            fixture.context("node3", None).is_disconnected()
                && !fixture.context("node3", Some("/mnt/mfs1")).is_disconnected()
        );
        assert!(fixture.failed_checks("node3", None).is_empty());
        fixture.report.master_report_mut().chunkservers.remove(0);
        assert!(
            fixture.context("node3", None).is_disconnected()
                && fixture.failed_checks("node3", None).is_empty(),
            "the master does not know it"
        );
    }
}
