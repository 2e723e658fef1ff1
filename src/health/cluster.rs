//! What is known of a whole cluster at one moment: each node's state, and the master's word.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use agent_status::UnhealthyReason;
use serde::Serialize;

use super::local::Local;
use crate::archive::{LastBackup, LastRehearsal};
use crate::fact::HostFacts;
use crate::fact::drbd_status::{DrbdResource, DrbdRole};
use crate::fact::ha_report::{Lack, Pause, Space};
use crate::fact::journal::{LastDrill, Switchover};
use crate::fact::maintenance::{Limit, Limits};
use crate::inventory::model::{Cluster, Mount, Node, Role, VersionLine};
use crate::inventory::setting;
use crate::protocol::{Chunkserver, Disk, MasterReport, Metalogger, Session};

/// How long a master keeps an absent client's session unless told otherwise (mfsmaster.cfg, SESSION_SUSTAIN_TIME), seconds.
const SUSTAIN: u32 = 86_400;

/// A whole cluster at one moment. Its serialised form is that of `mfsctl status --format json`.
#[derive(Debug, Clone, Serialize)]
pub struct ClusterReport {
    /// What the rules hold the facts against.
    #[serde(skip)]
    pub(super) inventory: Cluster,
    pub cluster: String,
    pub vip: Ipv4Addr,
    /// Where the metadata volume belongs.
    pub mount_point: String,
    pub resource: String,
    /// MooseFS release line wanted.
    pub version_line: VersionLine,
    /// How many witnesses hold votes.
    pub witnesses: usize,
    /// All nodes, in inventory order.
    pub nodes: Vec<NodeView>,
    pub master: MasterAnswer,
    /// The operator's clock when it was asked, seconds since 1970; 0 when nobody noted it.
    pub asked_at: i64,
    /// Seconds for which the master keeps the session of an absent client (SESSION_SUSTAIN_TIME).
    pub session_sustain: u32,
    /// What is known of backups, rehearsals and switchovers; `None` where that was not looked up.
    pub records: Option<Records>,
}

/// What was done lately, as far as it is noted anywhere that was looked at.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct Records {
    pub backup: Option<LastBackup>,
    /// The last time metadata was restored for trial.
    pub rehearsal: Option<LastRehearsal>,
    pub switchover: Option<Switchover>,
    pub drill: Option<LastDrill>,
    /// Where backups and rehearsals are noted.
    pub looked_for_backups: String,
    /// Where switchovers were looked for: this machine's journal, and the masters that could be asked.
    pub looked_for_switchovers: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "lowercase", tag = "answer")]
pub enum MasterAnswer {
    Answered {
        /// Node through which it was asked.
        through: String,
        address: Ipv4Addr,
        report: Box<MasterReport>,
    },
    Silent {
        reason: MasterQueryError,
    },
}

/// Why a query to the MooseFS master got no answer. Each variant holds the whole message, which is also its JSON form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(untagged)]
pub enum MasterQueryError {
    /// The node that was to relay the query opens no TCP connections for mfsctl, so the master itself may be healthy.
    #[error("{0}")]
    ForwardingForbidden(String),
    /// The master could not be reached, or did not answer properly.
    #[error("{0}")]
    Failed(String),
}

/// One node at one moment. `None` means not known: the node was not reached, or it has no such role.
///
/// Its fields are what is shown, in JSON or on a screen. What only a rule wants to know gets none: the rule reads `facts`.
#[derive(Debug, Clone, Serialize)]
pub struct NodeView {
    pub name: String,
    pub address: Ipv4Addr,
    pub roles: BTreeSet<Role>,
    /// All that it answered; empty where it was not asked. Secrets are among the contents of its files.
    #[serde(skip)]
    pub facts: Arc<HostFacts>,
    /// Whether it was removed from the cluster.
    #[serde(skip)]
    pub left: bool,
    /// Whether it could be asked.
    pub reachable: bool,
    /// Why not.
    pub unreachable_reason: Option<String>,
    /// What to do about it, where the reason tells.
    #[serde(skip)]
    pub unreachable_fix: Option<String>,
    /// What `uname -n` says.
    pub uname: Option<String>,
    /// Its clock less the operator's, milliseconds.
    pub clock_offset_ms: Option<i64>,
    /// Masters: whether the virtual address is on an interface.
    pub vip_present: Option<bool>,
    /// Masters: the DRBD resource; `None` also when it is not up.
    pub drbd: Option<DrbdResource>,
    /// Masters: the kernel's last word about a refused connection.
    pub drbd_log: Option<String>,
    /// Masters: whether the metadata volume is mounted at its place.
    pub volume_mounted: Option<bool>,
    /// Masters: whether the MooseFS master runs.
    pub master_running: Option<bool>,
    /// Masters: whether the MooseFS master would start at boot.
    pub master_enabled: Option<bool>,
    /// Masters: what the takeover agent says of this node.
    pub agent: Option<AgentView>,
    /// Masters: when maintenances of chunkservers end by themselves.
    #[serde(skip_serializing_if = "Limits::is_empty")]
    pub limits: Limits,
    /// Masters: the last switchover in the journal kept there.
    #[serde(skip)]
    pub switchover: Option<Switchover>,
    /// Masters: the last drill in the journal kept there.
    #[serde(skip)]
    pub drill: Option<LastDrill>,
    /// Metaloggers: whether the daemon runs.
    pub metalogger_running: Option<bool>,
    /// Metaloggers: what they have of the metadata.
    pub metalogger_copy: Option<CopyView>,
    /// Chunkservers: whether the daemon runs.
    pub chunkserver_running: Option<bool>,
    /// Chunkservers: data directories the inventory wants.
    pub disks_wanted: Vec<String>,
    /// Chunkservers: disks as the daemon tells them.
    pub disks: Option<Vec<Disk>>,
    /// Chunkservers: why the disks are not known.
    pub disks_reason: Option<String>,
    /// Clients: the mounts the inventory wants.
    pub mounts: Vec<MountView>,
    /// Its own files, units and packages, held against the inventory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<Local>,
}

/// What a takeover agent says of its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AgentView {
    /// Whether the node may serve, or take over.
    pub healthy: bool,
    /// Its words.
    pub note: String,
    /// Why the node is unhealthy; `None` if it is healthy or the agent does not run.
    #[serde(skip)]
    pub unhealthy_reason: Option<UnhealthyReason>,
    /// Whether the agent runs and its node holds the witnesses' votes.
    #[serde(skip)]
    pub holds_votes: bool,
    pub hold: Option<Pause>,
    /// Space of the metadata volume, on the active node.
    pub space: Option<Space>,
    /// On a healthy standby: what a promotion would lack, by its own look and by keepalived's state.
    pub lacks: Vec<Lack>,
}

impl AgentView {
    /// Whether an operator has stopped the node.
    pub fn is_stopped_by_operator(&self) -> bool {
        self.unhealthy_reason == Some(UnhealthyReason::StoppedByOperator)
    }

    /// Whether the node may serve or take over, and lacks nothing for it.
    pub fn ready(&self) -> bool {
        self.healthy && self.lacks.is_empty()
    }
}

/// What a metalogger has of the metadata. Ages are by its node's clock.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct CopyView {
    /// The id after the last change it has: the version a restore from it reaches.
    pub next_change: Option<u64>,
    /// Seconds since it received a change.
    pub change_age: Option<i64>,
    /// Version of its whole copy, from which a restore begins.
    pub saved_version: Option<u64>,
    /// Seconds since that was downloaded.
    pub saved_age: Option<i64>,
    /// Seconds since the last change in its oldest changelog, not counting the one that is written now.
    #[serde(skip)]
    pub oldest_age: Option<i64>,
}

impl CopyView {
    /// Changes the master has made and this copy has not; both were asked at nearly, not exactly, the same time.
    pub fn behind(&self, master: u64) -> Option<u64> {
        self.next_change.map(|next| master.saturating_sub(next))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MountView {
    pub path: String,
    /// Folder of the file system.
    pub folder: String,
    /// Whether it is mounted, or systemd mounts it as soon as somebody looks: the master has no session of it then.
    pub mounted: Option<bool>,
    /// Whether it answered within the survey's time limit.
    pub answers: Option<bool>,
    /// Whether the master surely serves it, though it may see the client at another address than the inventory's.
    #[serde(skip)]
    pub served: bool,
}

/// What the master answered a node and at which address, or why there is no answer.
pub type MasterReply = Result<(Ipv4Addr, Box<MasterReport>), MasterQueryError>;

/// An answer of the master through one node: its name, whether it has the virtual address, and the answer.
pub type ReplyThrough = (String, Option<bool>, MasterReply);

impl MasterAnswer {
    /// Creates the answer for a master that could not be queried for `reason`.
    pub fn silent(reason: impl Into<String>) -> Self {
        Self::Silent { reason: MasterQueryError::Failed(reason.into()) }
    }

    /// The one that counts of several: that through the holder of the virtual address when both masters answer. `None`
    /// when there is none.
    pub fn choose(mut replies: Vec<ReplyThrough>) -> Option<Self> {
        replies.sort_by_key(|(_, vip, reply)| (reply.is_err(), *vip != Some(true)));
        Some(match replies.into_iter().next()? {
            (through, _, Ok((address, report))) => Self::Answered { through, address, report },
            (_, _, Err(reason)) => Self::Silent { reason },
        })
    }
}

impl NodeView {
    /// A node of the inventory of which nothing is known yet, taken as reached.
    pub fn new(node: &Node) -> Self {
        let mount = |m: &Mount| MountView { path: m.path.clone(), folder: m.folder.clone(), ..MountView::default() };
        Self {
            name: node.name.clone(),
            address: node.address,
            roles: node.roles.clone(),
            facts: Arc::default(),
            left: false,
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
            limits: Limits::new(),
            switchover: None,
            drill: None,
            metalogger_running: None,
            metalogger_copy: None,
            chunkserver_running: None,
            disks_wanted: node.disks.iter().map(|d| d.path.clone()).collect(),
            disks: None,
            disks_reason: None,
            mounts: node.mounts.iter().filter(|m| m.present).map(mount).collect(),
            local: None,
        }
    }

    /// A node that could not be asked.
    pub fn unreachable(node: &Node, reason: impl Into<String>) -> Self {
        Self { reachable: false, unreachable_reason: Some(reason.into()), ..Self::new(node) }
    }

    pub fn is(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Whether it is Primary of the metadata volume; `None` when that is not known.
    pub fn is_primary(&self) -> Option<bool> {
        match &self.drbd {
            Some(drbd) => Some(drbd.role == DrbdRole::Primary),
            // drbdsetup of DRBD 9 may hang while the device works, and only a Primary's can be mounted.
            None => self.reachable.then_some(self.volume_mounted == Some(true)),
        }
    }
}

impl ClusterReport {
    /// Joins what was learnt of the nodes and from the master.
    pub fn new(cluster: &Cluster, nodes: Vec<NodeView>, master: MasterAnswer) -> Self {
        const KEY: &str = "SESSION_SUSTAIN_TIME";
        let sustain = cluster.moosefs.master.get(KEY).and_then(|text| setting::number(cluster.moosefs.version, KEY, text));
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
            asked_at: 0,
            session_sustain: sustain.and_then(|seconds| seconds.try_into().ok()).unwrap_or(SUSTAIN),
            records: None,
        }
    }

    pub fn node(&self, name: &str) -> Option<&NodeView> {
        self.nodes.iter().find(|n| n.name == name)
    }

    /// A node as the inventory has it.
    pub(super) fn wanted(&self, node: &NodeView) -> Option<&Node> {
        self.inventory.node(&node.name)
    }

    /// Nodes with a role, in inventory order; without those that were removed and are still in the inventory.
    pub fn with_role(&self, role: Role) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(move |n| n.is(role) && !n.left)
    }

    /// The nodes that answered, each with the state of its own files, units and disks.
    pub fn locals(&self) -> impl Iterator<Item = (&NodeView, &Local)> {
        self.nodes.iter().filter_map(|n| Some((n, n.local.as_ref()?)))
    }

    /// The masters among them.
    pub fn master_locals(&self) -> impl Iterator<Item = (&NodeView, &Local)> {
        self.locals().filter(|(n, _)| n.is(Role::Master))
    }

    /// What the master reported, if it answered.
    pub fn master_report(&self) -> Option<&MasterReport> {
        match &self.master {
            MasterAnswer::Answered { report, .. } => Some(report),
            MasterAnswer::Silent { .. } => None,
        }
    }

    /// Whether a connection that the master sees from `address` comes from this node. The holder of the
    /// virtual address speaks to itself from that address; a master that cannot be asked may be the holder.
    pub fn comes_from(&self, node: &NodeView, address: Ipv4Addr) -> bool {
        let may_hold = |n: &NodeView| n.is(Role::Master) && n.vip_present.is_none();
        let held = self.nodes.iter().any(|n| n.vip_present == Some(true));
        address == node.address || (address == self.vip && (node.vip_present == Some(true) || (!held && may_hold(node))))
    }

    /// The session of a node's mount, one with a connection if there is one.
    pub fn session(&self, node: &NodeView, path: &str) -> Option<&Session> {
        let mine = self.master_report()?.sessions.iter().filter(|s| self.comes_from(node, s.address) && s.mount_point == path);
        mine.max_by_key(|s| s.connections)
    }

    /// The master's entry of a chunkserver, by the node's address.
    pub fn chunkserver(&self, node: &NodeView) -> Option<&Chunkserver> {
        let mut all = self.master_report()?.chunkservers.iter().filter(|s| self.comes_from(node, s.address));
        let first = all.next()?;
        // the same address may also have an old entry under another port: a connected one counts
        if first.connected { Some(first) } else { all.find(|s| s.connected).or(Some(first)) }
    }

    /// Whether the master sees the node's chunkserver connected.
    pub fn serves_chunks(&self, node: &NodeView) -> bool {
        self.chunkserver(node).is_some_and(|s| s.connected)
    }

    /// Chunkservers of the inventory that the master does not see connected.
    pub fn away_chunkservers(&self) -> impl Iterator<Item = &NodeView> {
        self.with_role(Role::Chunkserver).filter(|node| !self.serves_chunks(node))
    }

    /// Chunkservers that the master knows and the inventory does not.
    pub fn unknown_chunkservers(&self) -> impl Iterator<Item = &Chunkserver> {
        let all = self.master_report().into_iter().flat_map(|told| told.chunkservers.iter());
        all.filter(move |s| !self.with_role(Role::Chunkserver).any(|n| self.comes_from(n, s.address)))
    }

    /// What to do where a master still has an earlier virtual address, and none the inventory's.
    pub fn vip_to_move(&self) -> Option<String> {
        let masters: Vec<&NodeView> = self.nodes.iter().filter(|n| n.is(Role::Master) && n.reachable).collect();
        let old = masters.iter().find_map(|n| n.local.as_ref()?.earlier_addresses.first())?;
        // `provision` does not reach the takeover's settings while a master cannot be seen.
        let away = self.nodes.iter().find(|n| n.is(Role::Master) && !n.reachable);
        let when = away.map_or_else(String::new, |n| format!(" when {} is back", n.name));
        masters.iter().all(|n| n.vip_present == Some(false)).then(|| {
            format!(
                "{old} is still in use: if `vip` was changed in the inventory, run `mfsctl provision`{when}; if somebody else changed it, \
                 get the inventory with the new one"
            )
        })
    }

    /// What to do where a node looks for the master at an earlier virtual address that is still there. The node alone must not change: the
    /// standby may take over the earlier one.
    pub fn vip_half_moved(&self, named: Ipv4Addr) -> Option<String> {
        let has = |n: &NodeView| n.local.as_ref().is_some_and(|local| local.earlier_addresses.contains(&named));
        let finish = || "`mfsctl provision` finishes the change of the virtual address".to_owned();
        self.nodes.iter().any(has).then(|| self.vip_to_move().unwrap_or_else(finish))
    }

    /// The master's entry of a metalogger: it has one while that is connected.
    pub fn metalogger(&self, node: &NodeView) -> Option<&Metalogger> {
        self.master_report()?.metaloggers.iter().find(|m| self.comes_from(node, m.address))
    }

    /// Chunkservers the master knows by the name of their node, or by address where the inventory has none. One beside the active
    /// master may have connected from the virtual address.
    pub fn name_of(&self, address: Ipv4Addr) -> String {
        let there = |n: &&NodeView| n.address == address || (address == self.vip && n.vip_present == Some(true));
        self.nodes.iter().find(there).map_or_else(|| address.to_string(), |n| n.name.clone())
    }

    /// When the maintenance of a chunkserver ends by itself: the first end that a master keeps.
    pub fn limit_of(&self, server: &Chunkserver) -> Option<&Limit> {
        let key = SocketAddrV4::new(server.registered, server.port);
        self.nodes.iter().filter_map(|n| n.limits.get(&key)).min_by_key(|l| l.left)
    }

    /// A chunkserver in maintenance: its name, and by whom, why and how long, as far as a master keeps that.
    pub fn kept(&self, server: &Chunkserver) -> String {
        let name = self.name_of(server.address);
        let limit = self.limit_of(server).map(|l| format!(" (by {}: {}; ends {})", l.by, l.note, l.remaining()));
        name + &limit.unwrap_or_default()
    }

    /// Clock offsets less their median, by node: the operator's own clock does not matter.
    pub fn clock_skew_ms(&self) -> BTreeMap<&str, i64> {
        let mut offsets: Vec<i64> = self.nodes.iter().filter_map(|n| n.clock_offset_ms).collect();
        offsets.sort_unstable();
        let Some(median) = offsets.get(offsets.len() / 2).copied() else { return BTreeMap::new() };
        self.nodes.iter().filter_map(|n| Some((n.name.as_str(), n.clock_offset_ms?.saturating_sub(median)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::health::testing::heard;
    use crate::inventory::model::VersionLine;
    use crate::step::testing::World;

    #[test]
    fn how_long_a_session_is_kept_is_read_as_the_master_reads_it() {
        for (version, text, seconds) in [(VersionLine::V4, "2h", 7200), (VersionLine::V3, "2h", 60), (VersionLine::V4, "1 day", 86_400)] {
            let mut world = World::new();
            world.cluster.moosefs.version = version;
            world.cluster.moosefs.master.insert("SESSION_SUSTAIN_TIME".into(), text.into());
            assert_eq!(heard(&world, None).session_sustain, seconds, "{text}");
        }
    }
}
