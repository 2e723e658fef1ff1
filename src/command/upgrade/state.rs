//! Observes what an upgrade needs to know, determines what remains to be done, and applies a plan
//! to one node. The entry point is [`UpgradeState::observe`].

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::{ChunkMatrix, MaintenanceMode};
use remote::CommandRequest;

use crate::engine::act;
use crate::engine::event::{EngineEvent, EngineEventKind};
use crate::error::{Error, Result};
use crate::fact::capability;
use crate::fact::release::{self, ReleaseFacts};
use crate::health::MasterQueryResult;
use crate::health::preflight::CheckResult;
use crate::health::upgrade::{self, ReleasesByNode, UpgradeContext, UpgradePart};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::playbook::{Playbook, PlaybookStage, StageSelector};
use crate::step::lifecycle::upgrade::{UpgradeTarget, exclusive_apt_sources};
use crate::step::moosefs::client;
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::departure;
use crate::step::os::repository::{package_tool, pending_apt_sources_list};
use crate::step::{self, ClusterState, HostAction, RunOptions, StepView};
use crate::workflow::master;
use crate::workflow::observe::{ClusterSnapshot, lock_and_take_snapshot, take_snapshot};
use crate::workflow::operation::Operation;

/// Minimum time between the two counts of the chunks.
const CHUNK_RECOUNT_INTERVAL: Duration = Duration::from_secs(4);
/// Maximum time for a node to report its packages, including a refresh of its repositories.
const RELEASE_PROBE_TIMEOUT: Duration = Duration::from_secs(240);
/// Prefix of the note that identifies a chunkserver maintenance as started by an upgrade.
pub const MAINTENANCE_NOTE_PREFIX: &str = "upgrade to ";

/// The observed state of the cluster, with the installed, available and running versions on each
/// node.
pub struct UpgradeState {
    pub snapshot: ClusterSnapshot,
    pub releases: ReleasesByNode,
    /// The first of the two chunk counts. The second is in `snapshot`.
    earlier_chunk_counts: Option<ChunkMatrix>,
}

/// What remains to be upgraded on the nodes of one role.
#[derive(Debug, Clone)]
pub struct RoleUpgrade {
    pub part: UpgradePart,
    pub version: String,
    /// The nodes that are not yet upgraded, in inventory order. Clients that lost a mount in an
    /// earlier run come first.
    pub remaining_nodes: Vec<String>,
    upgrading: UpgradeTarget,
}

impl RoleUpgrade {
    /// Returns whether no node of the role remains to be upgraded.
    pub fn is_done(&self) -> bool {
        self.remaining_nodes.is_empty()
    }

    /// Returns a one-line description of the target version and the remaining nodes.
    pub fn summary(&self) -> String {
        match self.remaining_nodes.as_slice() {
            [] => format!("nothing to do: all run {}", self.version),
            remaining => format!("to {}, in this order: {}", self.version, remaining.join(", ")),
        }
    }

    /// Returns whether mfsmaster itself is replaced on `node`. A master's other packages need no
    /// switchover.
    pub fn replaces_master(&self, node: &str) -> bool {
        let packages = self.upgrading.packages.get(node);
        self.upgrading.stale_programs.contains_key(node)
            || packages.is_some_and(|names| names.iter().any(|name| name == "moosefs-master"))
    }

    /// Returns whether packages must be installed on any node. A daemon may only need to be
    /// started.
    pub fn needs_packages(&self) -> bool {
        !self.upgrading.packages.is_empty()
    }

    /// Returns this upgrade with the restart limited to the chunkserver that `unit` runs.
    pub fn for_chunkserver_unit(&self, unit: String) -> Self {
        let upgrading = UpgradeTarget { chunkserver_unit: Some(unit), ..self.upgrading.clone() };
        Self { upgrading, ..self.clone() }
    }

    /// Plans, for `nodes`, the stages of `playbook` that apply to this role and that
    /// `includes_stage` accepts.
    pub fn plan_for_nodes(
        &self,
        playbook: &Playbook,
        cluster: &Cluster,
        state: &ClusterState,
        nodes: &[String],
        includes_stage: impl Fn(&PlaybookStage) -> bool,
    ) -> Result<ClusterPlan> {
        let selector = match self.part {
            UpgradePart::Masters => StageSelector::Masters,
            UpgradePart::Metaloggers => StageSelector::Metaloggers,
            UpgradePart::Chunkservers => StageSelector::Chunkservers,
            UpgradePart::Clients => StageSelector::Clients,
        };
        let mut filtered = playbook.clone();
        filtered
            .stages
            .retain(|s| (s.on == selector || s.on == StageSelector::All) && includes_stage(s));

        let options = RunOptions { upgrade: Some(self.upgrading.clone()), ..RunOptions::default() };
        plan::build_plan(
            &filtered,
            cluster,
            state,
            &PlanScope::for_hosts(nodes.iter().cloned(), &[]),
            &options,
        )
    }
}

impl UpgradeState {
    /// Observes the cluster and the packages of every node, and counts the chunks twice,
    /// [`CHUNK_RECOUNT_INTERVAL`] apart. Takes the operator lock if `lock_name` is given.
    pub fn observe(
        operation: &mut Operation,
        lock_name: Option<&str>,
        refresh_repositories: bool,
    ) -> Result<Self> {
        let mut snapshot = match lock_name {
            Some(name) => lock_and_take_snapshot(operation, name, false)?,
            None => take_snapshot(operation),
        };
        let started_at = Instant::now();
        let earlier_chunk_counts = snapshot.report.master_report().map(|t| t.chunks.clone());
        let releases = probe_all_releases(operation, &snapshot.state, refresh_repositories);
        thread::sleep(CHUNK_RECOUNT_INTERVAL.saturating_sub(started_at.elapsed()));
        if earlier_chunk_counts.is_some() {
            match (
                master::fetch_master_report(operation.cluster, &mut operation.fleet),
                &mut snapshot.report.master,
            ) {
                (Ok(newer), MasterQueryResult::Answered { report, .. }) => *report = newer,
                (Err(reason), master) => *master = MasterQueryResult::silent(reason),
                _ => {}
            }
        }
        Ok(Self { snapshot, releases, earlier_chunk_counts })
    }

    /// Determines the target version for the role `part`, and which of its nodes still need
    /// packages or a restart. Fails if none of the relevant nodes responded, or if the repositories
    /// do not offer the version.
    pub fn remaining_upgrade(
        &self,
        cluster: &Cluster,
        part: UpgradePart,
        requested_version: Option<&str>,
        stop_timeout: Duration,
    ) -> Result<RoleUpgrade> {
        // All clients may be switched off, so a master's response suffices for them. The run
        // continues with the other roles, and lists the clients at its end.
        let is_relevant = |n: &&Node| {
            n.has_role(part.role())
                || (part == UpgradePart::Clients && n.has_role(NodeRole::Master))
        };
        let any_responded = cluster
            .nodes
            .iter()
            .filter(is_relevant)
            .any(|n| self.releases.get(&n.name).is_some_and(|r| r.is_ok()));

        if !any_responded {
            return Err(Error::failed(format!("none of the {} could be reached", part.as_str()))
                .hint("see `mfsctl status`"));
        }

        let version =
            upgrade::choose_target_version(cluster, part, &self.releases, requested_version)
                .map_err(|e| {
                    Error::refused(format!("packages-offered: {e}")).hint(
                        "set up a repository with this version on every node (`mfsctl docs where \
                         packages come from`), or choose another version with --to-version",
                    )
                })?;
        let mut upgrading =
            UpgradeTarget { version: version.clone(), stop_timeout, ..UpgradeTarget::default() };
        let mut remaining_nodes = Vec::new();
        let mut lost_mount_nodes = Vec::new();
        let active = &step::active_master(cluster, &self.snapshot.state).name;

        // The daemons of a node that was removed stay stopped, though the inventory may still have
        // it.
        for node in cluster
            .nodes_with_role(part.role())
            .filter(|node| !departure::has_left(&self.snapshot.state, node))
        {
            let Some(Ok(releases)) = self.releases.get(&node.name) else {
                remaining_nodes.push(node.name.clone());
                continue;
            };

            let packages = upgrade::packages_to_install(cluster, node, releases, part, &version);
            let stale = match part.runs_installed_version(node, releases) {
                Some(current) => !current,
                None => matches!(part, UpgradePart::Metaloggers | UpgradePart::Chunkservers),
            };

            // Only the active master's program matters; the standby's starts when it takes over.
            let stale = stale && (part != UpgradePart::Masters || *active == node.name);
            let dropped = upgrade::packages_to_remove(releases, part, &version);
            if !dropped.is_empty() {
                upgrading.obsolete_packages.insert(node.name.clone(), dropped);
            }

            let spelled = part.package_version_on_host(releases, &version);
            if spelled != version {
                upgrading.version_by_node.insert(node.name.clone(), spelled.to_owned());
            }
            if !packages.is_empty() {
                upgrading.packages.insert(node.name.clone(), packages);
            }
            if stale {
                upgrading
                    .stale_programs
                    .insert(node.name.clone(), BTreeSet::from([part.program().to_owned()]));
            }

            // An earlier run may have been interrupted after the daemon was started, in which case
            // its maintenance must still be ended.
            let is_in_progress = part == UpgradePart::Chunkservers
                && self.chunkserver_in_progress(cluster).as_deref() == Some(&node.name);
            if part == UpgradePart::Clients && !self.lost_mounts(node).is_empty() {
                lost_mount_nodes.push(node.name.clone());
            } else if stale || is_in_progress || upgrading.packages.contains_key(&node.name) {
                remaining_nodes.push(node.name.clone());
            }
        }

        // These clients come first, because the cause of a lost mount may affect the others too.
        remaining_nodes.splice(0..0, lost_mount_nodes);
        Ok(RoleUpgrade { part, version, remaining_nodes, upgrading })
    }

    /// Returns the current version if it cannot read the metadata once a master of `version` has
    /// saved it, or `None` if a rollback is possible.
    ///
    /// If a system update has already replaced the packages on both masters, only the running
    /// master reveals the current version.
    pub fn version_without_rollback(&self, cluster: &Cluster, version: &str) -> Option<String> {
        let installed = upgrade::find_incompatible_master_version(
            capability::can_read_metadata_of,
            cluster,
            &self.releases,
            version,
        )
        .map(str::to_owned);
        let running = || {
            let master_report = self.snapshot.report.master_report()?;
            let target_version = capability::parse_package_version(version)?;
            (!capability::can_read_metadata_of(master_report.version, target_version))
                .then(|| master_report.version.to_string())
        };
        installed.or_else(running)
    }

    /// Returns the mount points of a client that an earlier run unmounted and could not mount
    /// again.
    pub fn lost_mounts<'a>(&self, node: &'a Node) -> Vec<&'a str> {
        step::facts_of(&self.snapshot.state, &node.name)
            .map(|facts| client::mounts_lost_in_upgrade(node, facts))
            .unwrap_or_default()
    }

    /// Returns the name of the chunkserver whose maintenance an upgrade started and has not ended.
    pub fn chunkserver_in_progress(&self, cluster: &Cluster) -> Option<String> {
        let master_report = self.snapshot.report.master_report()?;
        let is_in_upgrade_maintenance = |n: &&Node| {
            master::find_chunkservers_of_node(master_report, n, cluster).into_iter().any(|s| {
                s.maintenance != MaintenanceMode::Off
                    && self
                        .snapshot
                        .report
                        .maintenance_expiry(s)
                        .is_some_and(|l| l.note.starts_with(MAINTENANCE_NOTE_PREFIX))
            })
        };
        cluster
            .nodes_with_role(NodeRole::Chunkserver)
            .find(is_in_upgrade_maintenance)
            .map(|n| n.name.clone())
    }

    /// Evaluates the preflight checks for the upgrade of one role. `upgrades_roles_in_order` means
    /// that the same run upgrades the earlier roles first.
    pub fn evaluate_preflight(
        &self,
        cluster: &Cluster,
        role_upgrade: &RoleUpgrade,
        upgrades_roles_in_order: bool,
        accepts_goal_1: bool,
    ) -> Vec<CheckResult> {
        upgrade::run_upgrade_checks(&UpgradeContext {
            cluster,
            report: &self.snapshot.report,
            state: &self.snapshot.state,
            releases: &self.releases,
            earlier_chunks: self.earlier_chunk_counts.as_ref(),
            part: role_upgrade.part,
            version: &role_upgrade.version,
            earlier_parts_in_same_run: upgrades_roles_in_order,
            accept_single_copy: accepts_goal_1,
            interrupted_chunkserver: self.chunkserver_in_progress(cluster).as_deref(),
        })
    }
}

/// Probes every reachable node in parallel for its installed, available and running MooseFS
/// versions. An unreachable node gets its error as the result.
fn probe_all_releases(
    operation: &mut Operation,
    state: &ClusterState,
    refresh_repositories: bool,
) -> ReleasesByNode {
    let cluster = operation.cluster;
    operation.fleet.for_each_host(&cluster.all_names(), |node, slot, semaphore| {
        let facts = step::facts_of(state, &node.name)
            .ok_or_else(|| step::survey_failure_reason(state, &node.name))?;
        let family = facts.system.os.family().ok_or("its distribution is not known")?;
        let options = RunOptions::default();
        let view = StepView::outside_plan(cluster, node, facts, state, &options);
        let next = pending_apt_sources_list(&view).unwrap_or_default();

        let script_args = [
            package_tool(family),
            exclusive_apt_sources(cluster),
            if refresh_repositories { "refresh" } else { "-" },
            next.as_str(),
        ];
        let request = CommandRequest::new(script_command(release::SCRIPT, &script_args))
            .with_timeout(RELEASE_PROBE_TIMEOUT);
        semaphore
            .with_permit(|| run_release_probe(slot.transport().ok_or("no connection")?, &request))
    })
}

/// Runs the release probe `request` on a node and parses its output.
fn run_release_probe(
    transport: &mut dyn remote::Transport,
    request: &CommandRequest,
) -> std::result::Result<ReleaseFacts, String> {
    let output = transport.run(request).map_err(|e| e.to_string())?;
    release::parse_releases(&output.stdout_text()).map_err(|e| e.to_string())
}

/// Probes one node again for its installed and running versions, without reading its repositories.
pub fn probe_node_releases(
    operation: &mut Operation,
    node: &Node,
) -> std::result::Result<ReleaseFacts, String> {
    let request = CommandRequest::new(script_command(release::SCRIPT, &["none", "-", "-"]))
        .with_timeout(Duration::from_secs(60));
    operation.fleet.with_connection(&node.name, |transport| run_release_probe(transport, &request))
}

/// Runs all actions that `plan` has for `node`, and returns the stage and title of each. Fails if
/// the node is unreachable, its plan has a refusal, or an action fails.
///
/// Messages from stopping a daemon are shown. The connections to the masters, which hold the
/// operator lock, are kept alive meanwhile.
pub fn apply_plan_to_node(
    operation: &mut Operation,
    plan: &ClusterPlan,
    node: &str,
) -> std::result::Result<Vec<(String, String)>, String> {
    let mut done = Vec::new();
    let Some(host) = plan.host(node) else { return Ok(done) };
    if let Some(reason) = &host.unknown {
        // The caller adds the node's name to the message.
        return Err(reason.strip_prefix(&format!("{node}: ")).unwrap_or(reason).to_owned());
    }
    if let Some((stage, step, refusal)) = host.first_refusal() {
        return Err(format!("{stage}: {step}: {} ({})", refusal.found, refusal.fix));
    }

    let actions = host.stages.iter().flat_map(|s| s.steps.iter().map(move |step| (&s.id, step)));
    for (stage, step) in actions {
        let step::StepOutcome::Actions(actions) = &step.outcome else { continue };
        for action in actions {
            run_upgrade_action(operation, node, stage, action)
                .map_err(|e| format!("{}: {e}", action.title))?;
            done.push((stage.clone(), action.title.clone()));
        }
    }
    Ok(done)
}

/// Runs one action on a node and shows its progress. Output lines that start with `! ` are shown to
/// the operator as notes.
fn run_upgrade_action(
    operation: &mut Operation,
    node_name: &str,
    stage: &str,
    action: &HostAction,
) -> std::result::Result<(), String> {
    let started_at = Instant::now();
    // The web monitor and the site's hooks on the masters run without a call to `begin`, so record
    // the change here.
    operation.changed = true;

    let stage = stage.to_owned();
    let title = action.title.clone();
    let Operation { fleet, monitor, interrupt, .. } = operation;
    let show = |what| monitor.show_event(&EngineEvent { node: node_name.to_owned(), kind: what });
    show(EngineEventKind::Started { stage: stage.clone(), title: title.clone() });
    match fleet.with_connection(node_name, |transport| {
        act::execute_and_capture_stdout(action, transport, interrupt).map_err(|e| e.to_string())
    }) {
        Ok(output) => {
            output
                .lines()
                .filter_map(|l| l.strip_prefix("! "))
                .for_each(|line| monitor.print_note(&format!("{node_name}: {line}")));
            show(EngineEventKind::Done {
                stage,
                title,
                skipped: None,
                elapsed: started_at.elapsed(),
            });
            Ok(())
        }
        Err(reason) => {
            show(EngineEventKind::Failed { stage, title, reason: reason.clone() });
            Err(reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, RecordedCall};

    use super::*;
    use crate::health::testing::healthy_report;
    use crate::step::testing::StepFixture;
    use crate::workflow::testing::connected_fake_operation;

    /// Returns a state in which each listed node has the given version of `package` installed, and
    /// its repositories offer `offers`.
    fn state_with_versions(
        world: &StepFixture,
        package: &str,
        versions: &[(&str, &str)],
        offers: &[&str],
    ) -> UpgradeState {
        let releases_for = |version: &str| {
            let offers = (!offers.is_empty()).then(|| {
                (package.to_owned(), offers.iter().map(|offer| (*offer).to_owned()).collect())
            });
            ReleaseFacts {
                installed: [(package.to_owned(), version.to_owned())].into(),
                offers: offers.into_iter().collect(),
                ..ReleaseFacts::default()
            }
        };

        let releases = versions
            .iter()
            .map(|(name, version)| ((*name).to_owned(), Ok(releases_for(version))))
            .collect();
        UpgradeState {
            snapshot: ClusterSnapshot { report: healthy_report(), state: world.state.clone() },
            releases,
            earlier_chunk_counts: None,
        }
    }

    #[test]
    fn lock_release_reports_a_change_after_any_action() {
        let fake = FakeConnector::new();
        for (acts, last_message) in [(false, "unchanged"), (true, "end")] {
            let mut operation = connected_fake_operation(&fake);
            let locked = operation.acquire_lock_during("upgrade masters", |fleet, locks, _| {
                for name in ["node1", "node2"] {
                    fake.host(name).set_hold_result(Ok("held 9".to_owned()));
                    locks.acquire_in_order(name, fleet.slot(name)).unwrap();
                }
            });
            locked.unwrap();
            if acts {
                run_upgrade_action(
                    &mut operation,
                    "node1",
                    "monitor",
                    &HostAction::run("restart the web monitor", ["true"]),
                )
                .unwrap();
            }

            drop(operation);
            let sent = fake.host("node2").history().into_iter().rev().find_map(|call| match call {
                RecordedCall::SendLine(line) => Some(line),
                _ => None,
            });
            assert_eq!(sent.as_deref(), Some(last_message));
        }
    }

    /// The operator runs the same command again after each halt.
    #[test]
    fn a_client_that_lost_its_mount_in_an_earlier_run_comes_first() {
        let mut world = StepFixture::new();
        let versions = [("node6", "3.0.117-1"), ("node7", "3.0.118-1"), ("node8", "3.0.118-1")];
        let left = |world: &StepFixture| {
            let state = state_with_versions(world, "moosefs-client", &versions, &["3.0.118-1"]);
            state
                .remaining_upgrade(&world.cluster, UpgradePart::Clients, None, Duration::ZERO)
                .unwrap()
                .remaining_nodes
        };

        assert_eq!(
            left(&world),
            ["node6"],
            "nothing is mounted on the others, as a person wants it"
        );

        world.facts_mut("node8").pending.insert("mount-mnt-mfs:upgrade".to_owned());
        assert_eq!(left(&world), ["node8", "node6"]);
    }

    /// The repositories of some hosts are refreshed while the others are being upgraded.
    #[test]
    fn confirmed_version_is_kept_when_a_newer_one_is_offered() {
        let world = StepFixture::new();
        let versions = [("node6", "3.0.118-1"), ("node7", "3.0.117-1"), ("node8", "3.0.117-1")];
        let state =
            state_with_versions(&world, "moosefs-client", &versions, &["3.0.118-1", "3.0.119-1"]);
        let role_upgrade = |to| {
            state
                .remaining_upgrade(&world.cluster, UpgradePart::Clients, to, Duration::ZERO)
                .unwrap()
        };
        assert_eq!(
            (role_upgrade(None).version, role_upgrade(None).remaining_nodes.len()),
            ("3.0.119-1".to_owned(), 3)
        );
        assert_eq!(role_upgrade(Some("3.0.118-1")).remaining_nodes, ["node7", "node8"]);

        let lost = state
            .remaining_upgrade(&world.cluster, UpgradePart::Chunkservers, None, Duration::ZERO)
            .unwrap_err();
        assert_eq!(
            lost.message(),
            "none of the chunkservers could be reached",
            "some may have been upgraded before"
        );
    }

    #[test]
    fn rollback_check_considers_the_running_master() {
        let world = StepFixture::new();
        let one_way = |has: &str| {
            state_with_versions(&world, "moosefs-master", &[("node1", has), ("node2", has)], &[])
                .version_without_rollback(&world.cluster, "4.59.2-1")
        };
        assert_eq!(one_way("3.0.118-1").as_deref(), Some("3.0.118"));
        assert_eq!(
            one_way("4.59.2-1").as_deref(),
            Some("3.0.117"),
            "it runs on after its package was replaced"
        );
    }

    /// Workstations are often switched off at night.
    #[test]
    fn unreachable_clients_do_not_block_the_upgrade() {
        let world = StepFixture::new();
        let mut state =
            state_with_versions(&world, "moosefs-master", &[("node1", "3.0.118-1")], &[]);
        state.releases.extend(
            ["node6", "node7", "node8"].map(|name| (name.to_owned(), Err("no route".to_owned()))),
        );
        let role_upgrade = state
            .remaining_upgrade(&world.cluster, UpgradePart::Clients, None, Duration::ZERO)
            .unwrap();
        assert_eq!(
            (role_upgrade.version.as_str(), role_upgrade.remaining_nodes),
            ("3.0.118", ["node6", "node7", "node8"].map(str::to_owned).to_vec())
        );
    }

    #[test]
    fn only_replacing_mfsmaster_requires_a_switchover() {
        let mut upgrading = UpgradeTarget::default();
        upgrading.packages.insert("node1".to_owned(), vec!["moosefs-metalogger".to_owned()]);
        upgrading.packages.insert(
            "node2".to_owned(),
            vec!["moosefs-master".to_owned(), "moosefs-metalogger".to_owned()],
        );
        upgrading
            .stale_programs
            .insert("node3".to_owned(), BTreeSet::from(["mfsmaster".to_owned()]));

        let role_upgrade = RoleUpgrade {
            part: UpgradePart::Masters,
            version: "3.0.118-1".to_owned(),
            remaining_nodes: Vec::new(),
            upgrading,
        };
        assert_eq!(
            ["node1", "node2", "node3"].map(|node| role_upgrade.replaces_master(node)),
            [false, true, true]
        );
    }
}
