//! The steps that remove a node, or one data directory of a chunkserver, from the cluster. The
//! entry point is [`STEPS`].
//!
//! The node itself records what is being removed ([`DepartureRecord`]), in a file that every plan
//! reads. An interrupted removal can therefore continue, and `provision` neither takes back the
//! removal marks in `mfshdd.cfg` nor re-adds something that has left while the inventory still
//! lists it.

use std::collections::BTreeMap;
use std::time::Duration;

use moosefs::config::read_setting;
use node_files::PREVIOUS_SUFFIX;

use remote::shell::shell_quote;

use crate::fact::HostFacts;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs::{self as moosefs_layout, LEAVING_FILE};
use crate::inventory::model::{Node, NodeRole};
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon::{self, script_command};
use crate::step::storage::filesystem::UNMOUNT_SCRIPT;
use crate::step::{ClusterState, HostAction, StepDefinition, StepOutcome, StepView, facts_of};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "not-left",
        description: "This node was not removed from the cluster",
        plan: plan_check_not_removed,
    },
    StepDefinition {
        name: "leaving-noted",
        description: "The node records what is being removed",
        plan: plan_record_departure,
    },
    StepDefinition {
        name: "daemons-stopped",
        description: "Chunkserver and metalogger are stopped permanently, and have no secret",
        plan: plan_disable_daemons,
    },
    StepDefinition {
        name: "disk-detached",
        description: "The removed data directory is not mounted",
        plan: plan_unmount_removed_disks,
    },
];

/// The reason that steps give for leaving the daemons of a removed node alone.
pub const NODE_REMOVED_REASON: &str = "this node was removed from the cluster";
/// How long a clean stop may take. A chunkserver closes its files first.
const STOP_TIMEOUT: Duration = Duration::from_secs(900);
/// Deletes the record file `$1` durably. It is emptied and synced first, because an empty file
/// means the same if a power cut brings it back. The script avoids `sync`, which waits for every
/// disk.
const DELETE_RECORD_SCRIPT: &str = r#"[ ! -e "$1" ] || { : >"$1" && dd if=/dev/null of="$1" conv=notrunc,fsync 2>/dev/null && rm -f -- "$1"; }"#;

/// How far the removal of a node or a disk has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DepartureStage {
    /// Its data is being moved elsewhere.
    Leaving,
    /// It is no longer part of the cluster.
    Left,
}

/// A node's record of what is leaving the cluster or has left it. The keys are data directories, or
/// `None` for the whole node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DepartureRecord(BTreeMap<Option<String>, DepartureStage>);

/// A request to advance or cancel the removal of a node or of one of its disks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DepartureRequest {
    pub node: String,
    /// The data directory to remove, or `None` for the whole node.
    pub disk: Option<String>,
    /// The stage to reach, or `None` to cancel the removal.
    pub target_stage: Option<DepartureStage>,
}

impl DepartureRecord {
    /// Parses the record file, ignoring lines that it does not understand.
    fn parse(text: &str) -> Self {
        let line = |line: &str| {
            let (stage, subject) = match line.split_once(' ')? {
                ("leaving", subject) => (DepartureStage::Leaving, subject),
                ("left", subject) => (DepartureStage::Left, subject),
                _ => return None,
            };
            Some((
                if subject == "node" {
                    None
                } else {
                    Some(subject.strip_prefix("disk ")?.to_owned())
                },
                stage,
            ))
        };
        Self(text.lines().filter_map(line).collect())
    }

    /// Formats the record as the content of its file on the node.
    fn to_file_content(&self) -> String {
        let head = "# Written by mfsctl: pending and finished removals. `mfsctl node \
                    add` and `disk add` undo them.\n";
        let line = |(disk, stage): (&Option<String>, &DepartureStage)| {
            let keyword = if *stage == DepartureStage::Left { "left" } else { "leaving" };
            disk.as_ref().map_or_else(
                || format!("{keyword} node\n"),
                |path| format!("{keyword} disk {path}\n"),
            )
        };
        std::iter::once(head.to_owned()).chain(self.0.iter().map(line)).collect()
    }

    /// Returns the removal stage of `disk`, or of the whole node for `None`. The result is `None`
    /// if no removal is recorded.
    pub fn stage(&self, disk: Option<&str>) -> Option<DepartureStage> {
        self.0.get(&disk.map(str::to_owned)).copied()
    }

    /// Returns the data directories whose removal is at the given stage.
    fn disks_at_stage(&self, wanted_stage: DepartureStage) -> impl Iterator<Item = &String> {
        self.0
            .iter()
            .filter(move |(_, stage)| **stage == wanted_stage)
            .filter_map(|(disk, _)| disk.as_ref())
    }

    /// Returns the record as it is after `request` has been applied.
    pub fn with_request(mut self, request: &DepartureRequest) -> Self {
        let before = self.0.remove(&request.disk);
        // The node had left, so the data of all its disks was moved and no removal of a single disk
        // remains to be finished.
        if request.disk.is_none() && before == Some(DepartureStage::Left) {
            self.0.retain(|_, stage| *stage == DepartureStage::Left);
        }
        self.0.extend(request.target_stage.map(|to| (request.disk.clone(), to)));
        self
    }
}

/// Returns the departure record from a node's facts. It is empty if the node has no record file.
pub fn recorded_departures(facts: &HostFacts) -> DepartureRecord {
    facts.files.content(LEAVING_FILE).map(DepartureRecord::parse).unwrap_or_default()
}

/// Updates `facts` as if `request` had already been recorded on the node, for plans that are shown
/// before that happens.
pub fn apply_request_to_facts(facts: &mut HostFacts, request: &DepartureRequest) {
    use crate::fact::file::{FileAttributes, FileFact};
    let departure = recorded_departures(facts).with_request(request);
    let meta = match facts.files.get(LEAVING_FILE) {
        Some(FileFact::Regular { meta, .. }) => meta.clone(),
        _ => FileAttributes { mode: 0o644, owner: "root".to_owned(), group: "root".to_owned() },
    };
    let record_file = if departure.0.is_empty() {
        FileFact::Missing
    } else {
        FileFact::Regular { content: departure.to_file_content(), meta }
    };
    facts.files.insert(LEAVING_FILE, record_file);
}

/// Returns whether `node` has recorded that it was removed from the cluster. Returns `false` if it
/// was not surveyed.
pub fn has_left(state: &ClusterState, node: &Node) -> bool {
    facts_of(state, &node.name)
        .is_some_and(|f| recorded_departures(f).stage(None) == Some(DepartureStage::Left))
}

/// Returns whether `server` was removed: with its node, or with the last of its disks.
pub fn has_chunkserver_left(facts: &HostFacts, server: Chunkserver) -> bool {
    let record = recorded_departures(facts);
    let has_left = |subject| record.stage(subject) == Some(DepartureStage::Left);
    has_left(None)
        || (!server.node.instances.is_empty()
            && server.disks().all(|disk| has_left(Some(&disk.path))))
}

/// Returns the node's departure record with this run's request applied, if the request is for this
/// node.
fn effective_departures(view: &StepView) -> DepartureRecord {
    let recorded = recorded_departures(view.facts);
    match view.options.departure.as_ref().filter(|request| request.node == view.node.name) {
        Some(request) => recorded.with_request(request),
        None => recorded,
    }
}

/// Returns whether this node was removed and this run does not add it again. Its daemons then stay
/// stopped even though the inventory still lists it.
pub fn stays_removed(view: &StepView) -> bool {
    effective_departures(view).stage(None) == Some(DepartureStage::Left)
}

/// Returns the node as its configuration files should describe it. Leaving disks are marked `*`,
/// disks that have left are omitted, and a leaving node mounts nothing.
pub fn node_after_departures(view: &StepView) -> Node {
    let departure = effective_departures(view);
    let mut node = view.node.clone();
    let is_node_leaving = departure.stage(None).is_some();
    node.disks.retain(|d| departure.stage(Some(&d.path)) != Some(DepartureStage::Left));
    for disk in node
        .disks
        .iter_mut()
        .filter(|d| is_node_leaving || departure.stage(Some(&d.path)).is_some())
    {
        disk.mark = disk.mark.for_removal();
    }
    if is_node_leaving {
        node.mounts.iter_mut().for_each(|m| m.present = false);
    }
    node
}

/// Plans `not-left`, which has no actions. It refuses if the inventory still lists a node or disk
/// that was removed, or no longer lists a disk whose removal is unfinished.
fn plan_check_not_removed(view: &StepView) -> StepOutcome {
    let departure = effective_departures(view);
    let name = &view.node.name;
    // `mfsctl node` neither adds nor removes masters.
    if view.node.has_role(NodeRole::Master) && departure.stage(None).is_some() {
        return StepOutcome::refused(
            format!(
                "{name} was removed from the cluster (`mfsctl node remove`) before it became a \
                 master"
            ),
            format!(
                "to use it as a master, run `rm {LEAVING_FILE}` on the node, then run this command \
                 again"
            ),
        );
    }

    if departure.stage(None) == Some(DepartureStage::Left) {
        return StepOutcome::refused(
            format!(
                "{name} was removed from the cluster (`mfsctl node remove`), but it is still in \
                 the inventory"
            ),
            format!(
                "delete {name} from the inventory; or add it again with `mfsctl node add {name}`"
            ),
        );
    }

    let listed = |path: &String| view.node.disks.iter().any(|d| d.path == *path);
    let left: Vec<&str> = departure
        .disks_at_stage(DepartureStage::Left)
        .filter(|path| listed(path))
        .map(String::as_str)
        .collect();
    if let Some(path) = left.first() {
        return StepOutcome::refused(
            format!(
                "{} was removed (`mfsctl disk remove`), but it is still in the inventory",
                left.join(", ")
            ),
            format!(
                "delete it from the disks of {name} in the inventory; or add it again with `mfsctl \
                 disk add {name} {}`",
                shell_quote(path)
            ),
        );
    }

    // Without the disk's line in mfshdd.cfg, chunks that exist only there would be missing.
    if let Some(path) = departure.disks_at_stage(DepartureStage::Leaving).find(|path| !listed(path))
    {
        return StepOutcome::refused(
            format!(
                "{path} is being removed (`mfsctl disk remove`), which is not finished, but it is \
                 no longer in the inventory"
            ),
            format!(
                "put it back into the disks of {name}, and let `mfsctl disk remove {name} {quoted}` \
                 finish",
                quoted = shell_quote(path)
            ),
        );
    }

    StepOutcome::Unchanged(
        if departure.0.is_empty() {
            "nothing is being removed"
        } else {
            "a removal is in progress: the removal marks are kept"
        }
        .to_owned(),
    )
}

/// Plans `leaving-noted`: writes this run's request to the node's departure record, and deletes the
/// record once it is empty.
fn plan_record_departure(view: &StepView) -> StepOutcome {
    let Some(request) =
        view.options.departure.as_ref().filter(|request| request.node == view.node.name)
    else {
        return StepOutcome::refused(
            "the node or disk to remove is not specified",
            "run `mfsctl node remove NODE` or `mfsctl disk remove NODE PATH`",
        );
    };

    let departure = recorded_departures(view.facts).with_request(request);
    if departure == recorded_departures(view.facts) {
        return StepOutcome::Unchanged("recorded already".to_owned());
    }
    if departure.0.is_empty() {
        return StepOutcome::Actions(vec![HostAction::run(
            "cancel its removal",
            script_command(DELETE_RECORD_SCRIPT, &[LEAVING_FILE]),
        )]);
    }

    let file = ManagedFile::new(LEAVING_FILE, departure.to_file_content());
    StepOutcome::from_result(file::ensure_file(view, file), "recorded already")
}

/// Plans `daemons-stopped`: stops and disables the chunkserver and the metalogger, and deletes the
/// configuration file that holds the `AUTH_CODE`.
fn plan_disable_daemons(view: &StepView) -> StepOutcome {
    let stop = |unit: &str| {
        let fact = view.facts.units.get(unit);
        let name = unit.trim_end_matches(".service");
        let action = HostAction::run(
            format!("stop and disable {name}"),
            daemon::disable_and_stop_command(&[unit]),
        );
        let unit_stop =
            (fact.is_active() || fact.is_enabled()).then(|| action.with_timeout(STOP_TIMEOUT));
        unit_stop.into_iter().chain(daemon::stop_stray_daemon_action(view, unit))
    };

    let metalogger = view
        .node
        .has_role(NodeRole::Metalogger)
        .then(|| moosefs_layout::METALOGGER_UNIT.to_owned());
    let units = Vec::from_iter(view.node.chunkservers().map(Chunkserver::unit).chain(metalogger));
    let mut actions: Vec<HostAction> = units.iter().flat_map(|unit| stop(unit)).collect();

    // Anybody with that code can join as a chunkserver. The witness keeps its own secret until the
    // masters no longer use it.
    for path in view.node.chunkservers().map(|server| server.files().config()) {
        let text = view.facts.files.content(&path).unwrap_or_default();
        if read_setting(text, "AUTH_CODE").is_some() {
            actions.push(HostAction::run(
                format!("delete {path}, which has the AUTH_CODE"),
                ["rm", "-f", "--", &path, &format!("{path}{PREVIOUS_SUFFIX}")],
            ));
        }
    }
    StepOutcome::from_actions(actions, "no daemon of MooseFS runs here")
}

/// Plans `disk-detached`: unmounts the devices of data directories that have left the cluster.
fn plan_unmount_removed_disks(view: &StepView) -> StepOutcome {
    let departure = effective_departures(view);
    let interval = Duration::from_secs(2);
    let timeout = Duration::from_secs(180);
    let disks =
        view.node.disks.iter().filter(|disk| {
            disk.device.is_some() && view.facts.mounts.mounted_at(&disk.path).is_some()
        });
    let left = disks
        .map(|disk| &disk.path)
        .filter(|path| departure.stage(Some(path)) == Some(DepartureStage::Left));
    // The chunkserver releases a directory a few seconds after its reload.
    let detach = |path: &String| {
        HostAction::poll(
            format!("unmount {path}"),
            script_command(UNMOUNT_SCRIPT, &[path]),
            interval,
            timeout,
        )
    };
    StepOutcome::from_actions(left.map(detach).collect(), "nothing is mounted there")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::ChunkDisk;
    use crate::step::testing::{StepFixture, planned_actions, render_outcome, step_planner};

    fn node3_request(disk: Option<&str>, target_stage: Option<DepartureStage>) -> DepartureRequest {
        DepartureRequest { node: "node3".into(), disk: disk.map(str::to_owned), target_stage }
    }

    fn cluster_with_two_disks() -> StepFixture {
        let mut world = StepFixture::new();
        let disks = &mut world.node_mut("node3").disks;
        disks.push(ChunkDisk { path: "/mnt/mfs2".into(), device: None, ..disks[0].clone() });
        world.resurvey();
        world
    }

    /// Applies `request` to the departure record in node3's facts.
    fn record_request(world: &mut StepFixture, request: DepartureRequest) {
        world.options.departure = Some(request);
        world.plan_and_apply("node3", plan_record_departure);
        world.options.departure = None;
    }

    #[test]
    fn record_survives_a_round_trip() {
        let departure = DepartureRecord::default()
            .with_request(&node3_request(Some("/mnt/a b"), Some(DepartureStage::Left)))
            .with_request(&node3_request(None, Some(DepartureStage::Leaving)));
        assert_eq!(DepartureRecord::parse(&departure.to_file_content()), departure);
        assert_eq!(
            DepartureRecord::parse("left\nleaving disk\nnonsense node\n"),
            DepartureRecord::default()
        );
    }

    #[test]
    fn leaving_disk_is_marked_and_removed_disk_is_omitted() {
        let mut world = cluster_with_two_disks();
        record_request(&mut world, node3_request(Some("/mnt/mfs2"), Some(DepartureStage::Leaving)));
        let config = |world: &StepFixture| {
            render_outcome(&world.plan("node3", step_planner("chunkserver-config")))
        };
        assert!(
            config(&world).contains("*/mnt/mfs2") && !config(&world).contains("*/mnt/mfs1"),
            "{}",
            config(&world)
        );
        assert!(matches!(world.plan("node3", plan_check_not_removed), StepOutcome::Unchanged(_)));

        record_request(&mut world, node3_request(Some("/mnt/mfs2"), Some(DepartureStage::Left)));
        assert!(!config(&world).contains("/mnt/mfs2"), "{}", config(&world));
        assert!(
            render_outcome(&world.plan("node3", plan_check_not_removed))
                .contains("mfsctl disk add node3 /mnt/mfs2")
        );

        world.node_mut("node3").disks.pop();
        assert!(
            matches!(world.plan("node3", plan_check_not_removed), StepOutcome::Unchanged(_)),
            "the inventory has lost it"
        );

        record_request(&mut world, node3_request(Some("/mnt/mfs2"), Some(DepartureStage::Leaving)));
        assert!(
            render_outcome(&world.plan("node3", plan_check_not_removed))
                .contains("let `mfsctl disk remove node3 /mnt/mfs2` finish")
        );
    }

    #[test]
    fn leaving_node_marks_all_disks_and_removed_node_is_refused() {
        let mut world = cluster_with_two_disks();
        record_request(&mut world, node3_request(None, Some(DepartureStage::Leaving)));
        assert!(
            node_after_departures(&world.view("node3")).disks.iter().all(|d| d.mark.is_for_removal)
        );
        assert!(
            node_after_departures(&world.view("node4")).disks.iter().all(|d| d.mark.is_empty())
        );

        world.options.departure = Some(node3_request(None, None));
        assert_eq!(
            planned_actions(&world.plan("node3", plan_record_departure))[0].title,
            "cancel its removal"
        );
        assert!(
            matches!(world.plan("node4", plan_record_departure), StepOutcome::Refused(_)),
            "the request is about another node"
        );

        record_request(&mut world, node3_request(None, Some(DepartureStage::Left)));
        assert!(has_left(&world.state, world.view("node3").node));
        assert!(
            render_outcome(&world.plan("node3", plan_check_not_removed))
                .contains("mfsctl node add node3")
        );

        // `rotate-secrets` and `provision --only chunkservers` do not run the `not-left` step.
        for name in ["chunk-disks", "chunkserver-running", "metalogger-running"] {
            assert_eq!(
                render_outcome(&world.plan("node3", step_planner(name))),
                format!("unchanged: {NODE_REMOVED_REASON}\n"),
                "{name}"
            );
        }

        let facts = world.facts_mut("node3");
        apply_request_to_facts(facts, &node3_request(None, None));
        assert_eq!(recorded_departures(facts), DepartureRecord::default());
    }

    /// For example, to replace a dead master.
    #[test]
    fn a_node_that_was_removed_can_become_a_master() {
        let mut world = cluster_with_two_disks();
        for text in ["left node\n", "leaving node\n"] {
            world.set_file("node1", LEAVING_FILE, text, 0o644);
            let refused = world.plan("node1", plan_check_not_removed);
            assert!(
                render_outcome(&refused).contains("run `rm /var/lib/mfsctl/leaving` on the node"),
                "`mfsctl node add` refuses masters"
            );
        }
    }

    /// The removal of one disk was begun, then the whole node was removed. The node is added again
    /// without that disk.
    #[test]
    fn readded_node_has_no_unfinished_disk_removal() {
        let mut world = cluster_with_two_disks();
        record_request(&mut world, node3_request(Some("/mnt/mfs2"), Some(DepartureStage::Leaving)));
        record_request(&mut world, node3_request(None, Some(DepartureStage::Left)));
        world.node_mut("node3").disks.pop();
        apply_request_to_facts(world.facts_mut("node3"), &node3_request(None, None));
        assert_eq!(recorded_departures(world.facts_mut("node3")), DepartureRecord::default());
        assert!(matches!(world.plan("node3", plan_check_not_removed), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn running_or_enabled_daemons_are_stopped() {
        let mut world = cluster_with_two_disks();
        assert!(matches!(world.plan("node3", plan_disable_daemons), StepOutcome::Unchanged(_)));
        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        assert_eq!(planned_actions(&world.plan("node3", plan_disable_daemons)).len(), 1);

        // The file with the code is deleted last, and is not written again while the inventory
        // still lists the node.
        world.plan_and_apply("node3", step_planner("chunkserver-config"));
        assert!(
            planned_actions(&world.plan("node3", plan_disable_daemons))[1]
                .title
                .starts_with("delete /etc/mfs/mfschunkserver.cfg")
        );

        record_request(&mut world, node3_request(None, Some(DepartureStage::Left)));
        assert_eq!(
            render_outcome(&world.plan("node3", step_planner("chunkserver-config"))),
            format!("unchanged: {NODE_REMOVED_REASON}\n")
        );
    }
}
