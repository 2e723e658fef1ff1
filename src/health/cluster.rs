//! A snapshot of the whole cluster: the state of each node and the MooseFS master's report. The
//! entry point is [`ClusterReport`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use agent_status::UnhealthyReason;
use jobs::{Job, JobsState};
use moosefs::protocol::{
    ChunkserverDisk, ChunkserverInfo, ClientSession, MasterReport, MetaloggerInfo,
};
use serde::Serialize;

use super::job_status::JobStatus;
use super::local::NodeLocalState;
use crate::archive::{LastBackup, LastRehearsal};
use crate::fact::HostFacts;
use crate::fact::drbd_status::{DrbdResource, DrbdResourceRole};
use crate::fact::ha_report::{MetadataVolumeSpace, PromotionObstacle, TimedSuspension};
use crate::fact::journal::{LastDrill, LastSwitchover};
use crate::fact::maintenance::{MaintenanceExpiries, MaintenanceExpiry};
use crate::inventory::model::{ClientMount, Cluster, Node, NodeRole, VersionLine};
use crate::inventory::setting;

/// How long the master keeps the session of an absent client by default (`SESSION_SUSTAIN_TIME` in
/// mfsmaster.cfg).
const DEFAULT_SESSION_SUSTAIN_SECS: u32 = 86_400;

/// A snapshot of the whole cluster. Its serialised form is the output of
/// `mfsctl status --format json`.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterReport {
    /// The expected state, with which the rules compare the facts.
    #[serde(skip)]
    pub(super) inventory: Cluster,
    pub cluster: String,
    pub vip: Ipv4Addr,
    /// The mount point of the metadata volume.
    pub mount_point: String,
    pub resource: String,
    /// The MooseFS release line that the inventory expects.
    pub version_line: VersionLine,
    /// How many witnesses hold votes.
    pub witnesses: usize,
    /// All nodes, in inventory order.
    pub nodes: Vec<NodeView>,
    pub master: MasterQueryResult,
    /// The time of the snapshot by the operator's clock, in seconds since 1970. 0 if it was not
    /// recorded.
    #[serde(rename = "asked_at")]
    pub observed_at: i64,
    /// Seconds for which the master keeps the session of an absent client (SESSION_SUSTAIN_TIME).
    pub session_sustain: u32,
    /// What is known of backups, rehearsals and switchovers; `None` where that was not looked up.
    pub records: Option<OperationRecords>,
}

/// The most recent backup, restore rehearsal, switchover and drill that are recorded in the places
/// that were searched.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct OperationRecords {
    pub backup: Option<LastBackup>,
    /// The most recent trial restore of the metadata.
    pub rehearsal: Option<LastRehearsal>,
    pub switchover: Option<LastSwitchover>,
    pub drill: Option<LastDrill>,
    /// The scheduled jobs, whose results come from the nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobStatus>,
    /// The place where backups and rehearsals are recorded.
    #[serde(rename = "looked_for_backups")]
    pub backup_location: String,
    /// The places that were searched for switchovers: this machine's journal and the reachable
    /// masters.
    #[serde(rename = "looked_for_switchovers")]
    pub switchover_sources: Vec<String>,
}

/// The MooseFS master's report, or the reason why it did not answer.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "lowercase", tag = "answer")]
pub enum MasterQueryResult {
    Answered {
        /// The node through which the master was queried.
        through: String,
        address: Ipv4Addr,
        report: Box<MasterReport>,
    },
    Silent {
        reason: MasterQueryError,
    },
}

/// Why a query to the MooseFS master got no answer. Each variant holds the whole message, which is
/// also its JSON form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(untagged)]
pub enum MasterQueryError {
    /// The node that was to relay the query opens no TCP connections for mfsctl, so the master
    /// itself may be healthy.
    #[error("{0}")]
    ForwardingForbidden(String),
    /// The master could not be reached, or did not answer properly.
    #[error("{0}")]
    Failed(String),
}

/// A snapshot of one node. `None` in a field means unknown: the node was not reached, or it does
/// not have that role.
///
/// The fields hold what is displayed, in JSON or on the screen. Data that only a rule needs gets no
/// field; the rule reads it from `facts`.
#[derive(Debug, Clone, Serialize)]
pub struct NodeView {
    pub name: String,
    pub address: Ipv4Addr,
    /// The other addresses under which MooseFS may know the node.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub storage_addresses: BTreeSet<Ipv4Addr>,
    pub roles: BTreeSet<NodeRole>,
    /// All facts of the node, or empty facts if it was not surveyed. The file contents in them
    /// include secrets.
    #[serde(skip)]
    pub facts: Arc<HostFacts>,
    /// Whether it was removed from the cluster.
    #[serde(skip)]
    pub removed: bool,
    /// Whether the node could be surveyed.
    pub reachable: bool,
    /// Why the node could not be surveyed.
    pub unreachable_reason: Option<String>,
    /// How to make the node reachable, if the reason suggests a remedy.
    #[serde(skip)]
    pub unreachable_fix: Option<String>,
    /// The output of `uname -n`.
    pub uname: Option<String>,
    /// The node's clock minus the operator's, in milliseconds.
    pub clock_offset_ms: Option<i64>,
    /// Masters: whether the virtual address is on an interface.
    pub vip_present: Option<bool>,
    /// Masters: the DRBD resource; `None` also when it is not up.
    pub drbd: Option<DrbdResource>,
    /// Masters: the kernel's most recent message about a refused DRBD connection.
    pub drbd_log: Option<String>,
    /// Masters: whether the metadata volume is mounted at its place.
    pub volume_mounted: Option<bool>,
    /// Masters: whether the MooseFS master runs.
    pub master_running: Option<bool>,
    /// Masters: whether the MooseFS master would start at boot.
    pub master_enabled: Option<bool>,
    /// Masters: the HA agent's report about this node.
    pub agent: Option<HaAgentView>,
    /// Masters: when the maintenance modes of chunkservers end automatically.
    #[serde(skip_serializing_if = "MaintenanceExpiries::is_empty")]
    #[serde(rename = "limits")]
    pub maintenance_expiries: MaintenanceExpiries,
    /// Masters: the last switchover in the journal kept there.
    #[serde(skip)]
    pub switchover: Option<LastSwitchover>,
    /// Masters: the last drill in the journal kept there.
    #[serde(skip)]
    pub drill: Option<LastDrill>,
    /// Metaloggers: whether the daemon runs.
    pub metalogger_running: Option<bool>,
    /// Metaloggers: the state of their copy of the metadata.
    pub metalogger_copy: Option<MetaloggerCopyView>,
    /// Chunkservers: whether the daemon runs, or one of several.
    pub chunkserver_running: Option<bool>,
    /// Chunkservers: data directories the inventory wants.
    #[serde(rename = "disks_wanted")]
    pub expected_disks: Vec<String>,
    /// Chunkservers: the disks that the daemon reports.
    pub disks: Option<Vec<ChunkserverDisk>>,
    /// Chunkservers: why the disks are not known.
    #[serde(rename = "disks_reason")]
    pub disks_unknown_reason: Option<String>,
    /// Several chunkservers: how many chunks are on more than one of them. It is counted only before
    /// a stop.
    #[serde(skip)]
    pub shared_chunks: Option<u64>,
    /// Clients: the mounts the inventory wants.
    pub mounts: Vec<MountView>,
    /// The node's own files, units and packages, compared with the inventory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<NodeLocalState>,
}

/// The HA agent's report about its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct HaAgentView {
    /// Whether the node may serve, or take over.
    pub healthy: bool,
    /// The agent's state as JSON has it, including the role that keepalived requests.
    pub note: String,
    /// The agent's state as the operator reads it.
    #[serde(skip)]
    pub summary: String,
    /// Why the node is unhealthy; `None` if it is healthy or the agent does not run.
    #[serde(skip)]
    pub unhealthy_reason: Option<UnhealthyReason>,
    #[serde(skip)]
    pub restore_advice: agent_status::RestoreAdvice,
    /// Whether the agent runs and its node holds the witnesses' votes.
    #[serde(skip)]
    pub holds_votes: bool,
    pub hold: Option<TimedSuspension>,
    /// Space of the metadata volume, on the active node.
    pub space: Option<MetadataVolumeSpace>,
    /// On a healthy standby: what would prevent a promotion, according to its own readiness check
    /// and the state of keepalived.
    #[serde(rename = "lacks")]
    pub obstacles: Vec<PromotionObstacle>,
}

impl HaAgentView {
    /// Returns whether an operator has stopped the node.
    pub fn is_stopped_by_operator(&self) -> bool {
        self.unhealthy_reason == Some(UnhealthyReason::StoppedByOperator)
    }

    /// Returns whether the node is healthy and nothing would prevent its promotion.
    pub fn is_ready(&self) -> bool {
        self.healthy && self.obstacles.is_empty()
    }
}

/// The state of a metalogger's copy of the metadata. Ages are measured with the clock of its node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct MetaloggerCopyView {
    /// The id after the last change it has: the version a restore from it reaches.
    pub next_change: Option<u64>,
    /// Seconds since it received a change.
    pub change_age: Option<i64>,
    /// The version of its full copy of the metadata, from which a restore starts.
    pub saved_version: Option<u64>,
    /// Seconds since that was downloaded.
    pub saved_age: Option<i64>,
    /// Seconds since the last change in its oldest changelog, not counting the one that is written
    /// now.
    #[serde(skip)]
    pub oldest_age: Option<i64>,
}

impl MetaloggerCopyView {
    /// Returns how many of the master's changes this copy lacks, or `None` if its last change is
    /// unknown. The number is approximate, because the two versions were not read at exactly the
    /// same time.
    pub fn changes_behind(&self, master_version: u64) -> Option<u64> {
        self.next_change.map(|next| master_version.saturating_sub(next))
    }
}

/// A mount that the inventory expects on a client, and its observed state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MountView {
    pub path: String,
    /// The MooseFS directory that is mounted.
    #[serde(rename = "folder")]
    pub directory: String,
    /// Whether the path is mounted, or systemd mounts it on first access. In the second case the
    /// master has no session for it.
    pub mounted: Option<bool>,
    /// Whether it answered within the survey's time limit.
    #[serde(rename = "answers")]
    pub responds: Option<bool>,
    /// Whether the master certainly serves this mount, even though it may see the client at another
    /// address than the inventory's.
    #[serde(skip)]
    pub served: bool,
}

/// The address at which the master answered and its report, or the reason why it did not answer.
pub type MasterReply = Result<(Ipv4Addr, Box<MasterReport>), MasterQueryError>;

/// A reply of the master that was obtained through one node: the node's name, whether it holds the
/// virtual IP, and the reply.
pub type MasterReplyViaNode = (String, Option<bool>, MasterReply);

impl MasterQueryResult {
    /// Creates the answer for a master that could not be queried for `reason`.
    pub fn silent(reason: impl Into<String>) -> Self {
        Self::Silent { reason: MasterQueryError::Failed(reason.into()) }
    }

    /// Selects the authoritative reply. A report is preferred to an error, and if both masters
    /// answer, the one through the holder of the virtual IP wins. Returns `None` if there are no
    /// replies.
    pub fn from_replies(mut replies: Vec<MasterReplyViaNode>) -> Option<Self> {
        replies.sort_by_key(|(_, vip, reply)| (reply.is_err(), *vip != Some(true)));
        Some(match replies.into_iter().next()? {
            (through, _, Ok((address, report))) => Self::Answered { through, address, report },
            (_, _, Err(reason)) => Self::Silent { reason },
        })
    }
}

impl NodeView {
    /// Creates the view of an inventory node that counts as reachable and of which nothing else is
    /// known yet.
    pub fn new(node: &Node) -> Self {
        let mount = |m: &ClientMount| MountView {
            path: m.path.clone(),
            directory: m.folder.clone(),
            ..MountView::default()
        };
        Self {
            name: node.name.clone(),
            address: node.address,
            storage_addresses: node.storage_addresses.clone(),
            roles: node.roles.clone(),
            facts: Arc::default(),
            removed: false,
            reachable: true,
            unreachable_reason: None,
            unreachable_fix: None,
            uname: None,
            clock_offset_ms: None,
            vip_present: None,
            drbd: None,
            drbd_log: None,
            volume_mounted: None,
            master_running: None,
            master_enabled: None,
            agent: None,
            maintenance_expiries: MaintenanceExpiries::new(),
            switchover: None,
            drill: None,
            metalogger_running: None,
            metalogger_copy: None,
            chunkserver_running: None,
            expected_disks: node.disks.iter().map(|d| d.path.clone()).collect(),
            disks: None,
            disks_unknown_reason: None,
            shared_chunks: None,
            mounts: node.mounts.iter().filter(|m| m.present).map(mount).collect(),
            local: None,
        }
    }

    /// Creates the view of a node that could not be surveyed.
    pub fn unreachable(node: &Node, reason: impl Into<String>) -> Self {
        Self { reachable: false, unreachable_reason: Some(reason.into()), ..Self::new(node) }
    }

    pub fn has_role(&self, role: NodeRole) -> bool {
        self.roles.contains(&role)
    }

    pub fn has_address(&self, address: Ipv4Addr) -> bool {
        self.address == address || self.storage_addresses.contains(&address)
    }

    /// Returns whether the node is DRBD Primary of the metadata volume, or `None` if that is
    /// unknown.
    pub fn is_primary(&self) -> Option<bool> {
        match &self.drbd {
            Some(drbd) => Some(drbd.role == DrbdResourceRole::Primary),
            // DRBD 9's drbdsetup may hang while the device works. Only a Primary can mount the
            // device, so the mount decides.
            None => self.reachable.then_some(self.volume_mounted == Some(true)),
        }
    }

    /// Returns whether the node is a Primary that has lost its peer and waits for a quorum.
    pub fn is_waiting_for_quorum(&self) -> bool {
        self.drbd.as_ref().is_some_and(|drbd| drbd.is_waiting_for_quorum())
    }
}

impl ClusterReport {
    /// Returns the name and the state of group commit of each master that reports one.
    pub fn group_commit_statuses(
        &self,
    ) -> impl Iterator<Item = (&str, &agent_status::GroupCommitStatus)> {
        self.nodes.iter().filter_map(|node| {
            Some((node.name.as_str(), node.facts.ha_agent.group_commit.as_ref()?))
        })
    }

    /// Returns the name and the state of memory commit of each master that reports one.
    pub fn memory_commit_statuses(
        &self,
    ) -> impl Iterator<Item = (&str, &agent_status::MemoryCommitStatus)> {
        self.nodes.iter().filter_map(|node| {
            Some((node.name.as_str(), node.facts.ha_agent.memory_commit.as_ref()?))
        })
    }

    /// Combines the views of the nodes with the master's status.
    pub fn new(cluster: &Cluster, nodes: Vec<NodeView>, master: MasterQueryResult) -> Self {
        const KEY: &str = "SESSION_SUSTAIN_TIME";
        let sustain = cluster
            .moosefs
            .master
            .get(KEY)
            .and_then(|text| setting::effective_number(cluster.moosefs.version, KEY, text));
        Self {
            inventory: cluster.clone(),
            cluster: cluster.name.clone(),
            vip: cluster.vip.address,
            mount_point: cluster.mount_point.clone(),
            resource: cluster.drbd.resource.clone(),
            version_line: cluster.moosefs.version,
            witnesses: cluster.ha.witnesses.len(),
            nodes,
            master,
            observed_at: 0,
            session_sustain: sustain
                .and_then(|seconds| seconds.try_into().ok())
                .unwrap_or(DEFAULT_SESSION_SUSTAIN_SECS),
            records: None,
        }
    }

    /// Returns the view of the node with this name.
    pub fn node(&self, name: &str) -> Option<&NodeView> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// Returns the inventory's definition of a node.
    pub(super) fn inventory_node(&self, node: &NodeView) -> Option<&Node> {
        self.inventory.node(&node.name)
    }

    /// Returns the nodes with this role, in inventory order. Nodes that were removed from the
    /// cluster but are still in the inventory are left out.
    pub fn with_role(&self, role: NodeRole) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(move |n| n.has_role(role) && !n.removed)
    }

    /// Returns the newest records of the jobs that any reachable node has.
    pub fn merged_jobs_state(&self) -> JobsState {
        let mut state = JobsState::default();
        self.nodes
            .iter()
            .flat_map(|node| node.facts.jobs.iter().flatten())
            .for_each(|other| state.merge(other.clone()));
        state
    }

    /// Returns the status of every scheduled job from the results on all reachable nodes, except
    /// those of removed nodes.
    pub fn job_statuses(&self) -> Vec<JobStatus> {
        let mut state = self.merged_jobs_state();
        let is_expected = |job: &Job| {
            !job.fixed_node().and_then(|name| self.node(name)).is_some_and(|node| node.removed)
        };
        let jobs = self.inventory.scheduled_jobs().into_iter().filter(is_expected);
        jobs.map(|job| JobStatus { record: state.records.remove(&job.key()), job }).collect()
    }

    /// Returns the nodes that were surveyed, each with the state of its own files, units and disks.
    pub fn local_states(&self) -> impl Iterator<Item = (&NodeView, &NodeLocalState)> {
        self.nodes.iter().filter_map(|n| Some((n, n.local.as_ref()?)))
    }

    /// Returns the masters that were surveyed, each with the state of its own files, units and
    /// disks.
    pub fn master_local_states(&self) -> impl Iterator<Item = (&NodeView, &NodeLocalState)> {
        self.local_states().filter(|(n, _)| n.has_role(NodeRole::Master))
    }

    /// Returns whether the state of both masters is known.
    pub fn has_surveyed_both_masters(&self) -> bool {
        self.master_local_states().count() == 2
    }

    /// Returns the MooseFS master's report, or `None` if it did not answer.
    pub fn master_report(&self) -> Option<&MasterReport> {
        match &self.master {
            MasterQueryResult::Answered { report, .. } => Some(report),
            MasterQueryResult::Silent { .. } => None,
        }
    }

    /// Returns the master's report, unless it comes from a master that is cut off and waits for a
    /// quorum. Such a master answers until its next write, but its peer may have taken over.
    pub fn serving_master_report(&self) -> Option<&MasterReport> {
        let MasterQueryResult::Answered { through, report, .. } = &self.master else { return None };
        let drbd = self.node(through).and_then(|node| node.drbd.as_ref());
        let is_cut_off = drbd.is_some_and(|drbd| drbd.is_waiting_for_quorum());
        (!is_cut_off).then_some(report)
    }

    /// Returns whether a connection that the master sees from `address` comes from `node`.
    ///
    /// The holder of the virtual IP connects to itself from that address. If no node is known to
    /// hold it, a master that could not be surveyed counts as the holder.
    pub fn is_source_address(&self, node: &NodeView, address: Ipv4Addr) -> bool {
        let may_hold = |n: &NodeView| n.has_role(NodeRole::Master) && n.vip_present.is_none();
        let held = self.nodes.iter().any(|n| n.vip_present == Some(true));
        node.has_address(address)
            || (address == self.vip
                && (node.vip_present == Some(true) || (!held && may_hold(node))))
    }

    /// Returns the number of files that the master counts as open in the node's connected sessions.
    pub fn open_file_count(&self, node: &NodeView) -> u32 {
        self.connected_sessions(node).map(|s| s.open_files).sum()
    }

    /// Returns the connected sessions that come from the node.
    pub fn connected_sessions<'a>(
        &'a self,
        node: &'a NodeView,
    ) -> impl Iterator<Item = &'a ClientSession> {
        let sessions = self.master_report().into_iter().flat_map(|master| &master.sessions);
        sessions.filter(move |s| s.connections > 0 && self.is_source_address(node, s.address))
    }

    /// Returns the master's session for the node's mount at `path`, preferring a connected session.
    pub fn session(&self, node: &NodeView, path: &str) -> Option<&ClientSession> {
        let sessions = self
            .master_report()?
            .sessions
            .iter()
            .filter(|s| self.is_source_address(node, s.address) && s.mount_point == path);
        sessions.max_by_key(|s| s.connections)
    }

    /// Returns advice if a master still holds a previous virtual IP and no reachable master holds
    /// the inventory's. Otherwise returns `None`.
    pub fn pending_vip_change_fix(&self) -> Option<String> {
        let masters: Vec<&NodeView> =
            self.nodes.iter().filter(|n| n.has_role(NodeRole::Master) && n.reachable).collect();
        let old = masters.iter().find_map(|n| n.local.as_ref()?.previous_vips.first())?;
        // `provision` does not get as far as the HA agent's settings while a master is unreachable.
        let unreachable = self.nodes.iter().find(|n| n.has_role(NodeRole::Master) && !n.reachable);
        let when = unreachable.map_or_else(String::new, |n| format!(" when {} is back", n.name));
        masters.iter().all(|n| n.vip_present == Some(false)).then(|| {
            format!(
                "{old} is still in use: if `vip` was changed in the inventory, run `mfsctl \
                 provision`{when}; if somebody else changed it, get the updated inventory"
            )
        })
    }

    /// Returns advice for a node that resolves the master's name to `resolved`, if that is a
    /// previous virtual IP which a master still holds.
    ///
    /// That node must not be changed on its own, because the standby may take over the previous
    /// address.
    pub fn unfinished_vip_change_fix(&self, resolved: Ipv4Addr) -> Option<String> {
        let holds_address = |n: &NodeView| {
            n.local.as_ref().is_some_and(|local| local.previous_vips.contains(&resolved))
        };
        let finish = || "`mfsctl provision` finishes the change of the virtual IP".to_owned();
        self.nodes
            .iter()
            .any(holds_address)
            .then(|| self.pending_vip_change_fix().unwrap_or_else(finish))
    }

    /// Returns the master's entry for the node's metalogger. The entry only exists while the
    /// metalogger is connected.
    pub fn metalogger(&self, node: &NodeView) -> Option<&MetaloggerInfo> {
        self.master_report()?.metaloggers.iter().find(|m| self.is_source_address(node, m.address))
    }

    /// Returns the name of the node with this address, or the address as text if the inventory has
    /// no such node. The virtual IP maps to its holder, because a chunkserver on the active
    /// master's machine may connect from it.
    pub fn name_of(&self, address: Ipv4Addr) -> String {
        let has_address = |n: &&NodeView| {
            n.has_address(address) || (address == self.vip && n.vip_present == Some(true))
        };
        self.nodes.iter().find(has_address).map_or_else(|| address.to_string(), |n| n.name.clone())
    }

    /// Returns when the chunkserver's maintenance mode ends automatically: the earliest expiry that
    /// a master has recorded.
    pub fn maintenance_expiry(&self, server: &ChunkserverInfo) -> Option<&MaintenanceExpiry> {
        let key = SocketAddrV4::new(server.registered_address, server.port);
        self.nodes
            .iter()
            .filter_map(|n| n.maintenance_expiries.get(&key))
            .min_by_key(|l| l.seconds_left)
    }

    /// Describes a chunkserver in maintenance mode: its name and, if a master has recorded them,
    /// who set the mode, why, and when it ends.
    pub fn describe_maintenance(&self, server: &ChunkserverInfo) -> String {
        let name = self.chunkserver_name(server);
        let details = self
            .maintenance_expiry(server)
            .map(|l| format!(" (by {}: {}; ends {})", l.started_by, l.note, l.format_remaining()));
        name + &details.unwrap_or_default()
    }

    /// Returns each node's clock offset minus the median of all offsets, so that the operator's own
    /// clock does not matter.
    pub fn clock_skew_ms(&self) -> BTreeMap<&str, i64> {
        let mut offsets: Vec<i64> = self.nodes.iter().filter_map(|n| n.clock_offset_ms).collect();
        offsets.sort_unstable();
        let Some(median) = offsets.get(offsets.len() / 2).copied() else { return BTreeMap::new() };
        self.nodes
            .iter()
            .filter_map(|n| Some((n.name.as_str(), n.clock_offset_ms?.saturating_sub(median))))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::health::testing::report_from_master_only;
    use crate::inventory::model::VersionLine;
    use crate::step::testing::StepFixture;

    #[test]
    fn session_sustain_time_is_parsed_like_the_master_does() {
        for (version, text, seconds) in [
            (VersionLine::V4, "2h", 7200),
            (VersionLine::V3, "2h", 60),
            (VersionLine::V4, "1 day", 86_400),
        ] {
            let mut world = StepFixture::new();
            world.cluster.moosefs.version = version;
            world.cluster.moosefs.master.insert("SESSION_SUSTAIN_TIME".into(), text.into());
            assert_eq!(report_from_master_only(&world, None).session_sustain, seconds, "{text}");
        }
    }
}
