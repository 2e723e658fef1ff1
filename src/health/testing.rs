//! Test fixtures: the reference cluster in a healthy state, from which the tests of the rules and
//! of their display start. The entry point is [`healthy_report`].

use std::net::Ipv4Addr;
use std::sync::Arc;

use agent_status::{
    FlushCounters, GroupCommitState, GroupCommitStatus, MemoryCommitState, MemoryCommitStatus,
    WarmStandbyState, WarmStandbyStatus,
};
use moosefs::protocol::*;

use super::local::NodeLocalState;
use super::{ClusterReport, HaAgentView, MasterQueryResult, MetaloggerCopyView, NodeView};
use crate::fact::chunk_commit::ChunkCommitState;
use crate::fact::file::{FileAttributes, FileFact};
use crate::fact::firewall::{FirewallBackend, FirewallFacts};
use crate::fact::ha_report::{self, HaReport, MasterTrialResult, MetadataVolumeSpace, SpaceState};
use crate::fact::moosefs::MetadataHeader;
use crate::fact::unit::UnitFacts;
use crate::fact::{HostFacts, drbd_status};
use crate::inventory::layout::high_availability::WARM_UNIT;
use crate::inventory::model::NodeRole;
use crate::step::testing::{self, StepFixture};

/// Returns the DRBD resource that `/proc/drbd` describes with this line: `cs:… ro:… ds:… C r-----`.
pub fn drbd_resource(status_line: &str) -> drbd_status::DrbdResource {
    drbd_status::parse_drbd_status(&format!("version: 8.4.11\n 0: {status_line}\n    oos:0\n"), "")
        .unwrap()
        .resources
        .remove(0)
}

/// Returns the header of saved metadata of the file system `id`.
pub fn saved_header(id: u64) -> MetadataHeader {
    MetadataHeader::Saved { format: "MFSM 2.0".to_owned(), version: 1, id }
}

/// Fills in the view of a healthy active or standby master.
fn healthy_master_view(view: NodeView, active: bool) -> NodeView {
    let roles = if active { "Primary/Secondary" } else { "Secondary/Primary" };
    NodeView {
        vip_present: Some(active),
        drbd: Some(drbd_resource(&format!(
            "cs:Connected ro:{roles} ds:UpToDate/UpToDate C r-----"
        ))),
        volume_mounted: Some(active),
        master_running: Some(active),
        master_enabled: Some(false),
        agent: Some(HaAgentView {
            healthy: true,
            note: if active { "serving" } else { "ready to take over" }.to_owned(),
            summary: "healthy".to_owned(),
            unhealthy_reason: None,
            restore_advice: Default::default(),
            holds_votes: false,
            hold: None,
            space: active.then_some(MetadataVolumeSpace {
                state: SpaceState::Ok,
                free_mib: 7012,
                total_mib: 7894,
                reserve_mib: 394,
                needed_mib: None,
            }),
            obstacles: Vec::new(),
        }),
        metalogger_running: Some(true),
        metalogger_copy: Some(MetaloggerCopyView {
            next_change: Some(10_413),
            change_age: Some(4),
            saved_version: Some(10_120),
            saved_age: Some(3000),
            oldest_age: Some(50 * 3600),
        }),
        ..view
    }
}

/// Returns the local state of a healthy node.
fn healthy_local_state(is_master: bool) -> NodeLocalState {
    let free = [("/".to_owned(), 3 << 30), ("/var".to_owned(), 3 << 30)].into();
    if !is_master {
        return NodeLocalState { free_bytes: free, ..NodeLocalState::default() };
    }
    NodeLocalState {
        free_bytes: free,
        volume_bytes: Some(8 << 30),
        drbd_version: Some("8.4.11".to_owned()),
        drbd_secret_matches: Some(true),
        changelog_mode: Some("2".to_owned()),
        ..NodeLocalState::default()
    }
}

/// Returns a healthy chunkserver disk.
pub fn healthy_disk(path: &str) -> ChunkserverDisk {
    ChunkserverDisk {
        path: path.to_owned(),
        marked_for_removal: false,
        damaged: false,
        scanning: false,
        scanned_percent: None,
        invalid: false,
        last_error: None,
        used: 18_841_600,
        total: 629_145_600,
        chunks: 5,
        last_minute_reads: DiskReadStats::default(),
        last_minute_io: DiskIoStats::default(),
        earlier_reads: DiskReadStats::default(),
    }
}

pub fn healthy_chunkserver(address: Ipv4Addr, id: u16) -> ChunkserverInfo {
    ChunkserverInfo {
        address,
        registered_address: address,
        port: 9422,
        id,
        labels: "A".to_owned(),
        version: Some(ReleaseVersion::new(3, 0, 117)),
        connected: true,
        used: 18_841_600,
        total: 629_145_600,
        chunks: 5,
        removal_used: 0,
        removal_total: 0,
        removal_chunks: 0,
        removal: DiskRemovalState::None,
        errors: 0,
        queue: 0,
        load: ChunkserverLoad::Normal,
        maintenance: MaintenanceMode::Off,
    }
}

/// Returns the connected session of a client's mount at `/mnt/mfs`.
pub fn client_session(address: Ipv4Addr, id: u32) -> ClientSession {
    ClientSession {
        id,
        address,
        version: ReleaseVersion::new(3, 0, 117),
        mount_point: "/mnt/mfs".to_owned(),
        directory: "/".to_owned(),
        open_files: 2,
        connections: 1,
        expires: 0,
        options: ExportAccessOptions { all: (999, 999), ..ExportAccessOptions::default() },
        operations: (120, 340),
    }
}

/// Returns the report of a healthy MooseFS master.
pub fn healthy_master_report() -> MasterReport {
    let version = ReleaseVersion::new(3, 0, 117);
    let summary = ChunkHealthSummary { stable: 1234, ..ChunkHealthSummary::default() };
    MasterReport {
        version,
        version_text: "3.0.117-1".to_owned(),
        info: MasterInfo {
            version,
            memory: 212_705_280,
            cpu_system_percent: 1.28,
            cpu_user_percent: 0.03,
            total_space: 1_887_436_800,
            available_space: 1_830_932_480,
            free_space: Some(1_830_932_480),
            trash_space: 5000,
            trash_files: 1,
            sustained_space: 0,
            sustained_files: 0,
            inodes: 2000,
            directories: 100,
            files: 1900,
            chunks: 1234,
            chunk_copies: 2468,
            last_save_time: Some(1_795_346_000),
            last_save_duration_ms: 210,
            last_save_status: MetadataSaveStatus::Background,
            last_save_metadata_version: None,
            serving: true,
            metadata_version: 10_413,
            metadata_id: None,
            exports_checksum: Some(0x4450_9134_0B49_5209),
            clock_us: Some(1_795_346_817_366_899),
        },
        chunkservers: (1..=3_u8)
            .map(|n| healthy_chunkserver(Ipv4Addr::new(172, 16, 0, 42 + n), u16::from(n)))
            .collect(),
        chunks: ChunkMatrix {
            needs_marked_disks: false,
            progress: RecountProgress { disconnecting: false, connecting: false },
            all: summary,
            regular: summary,
            table: [[0; 11]; 11],
            max_erasure_parts: 0,
        },
        sessions: (1..=3_u8)
            .map(|n| client_session(Ipv4Addr::new(172, 16, 0, 10 + n), u32::from(n)))
            .collect(),
        // The active master's metalogger connects from the virtual IP.
        metaloggers: [47, 42]
            .map(|last| MetaloggerInfo { address: Ipv4Addr::new(172, 16, 0, last), version })
            .to_vec(),
        exports: None,
        optional_stats: OptionalStats {
            quotas: Some(Vec::new()),
            classes: Some(vec![StorageClass {
                id: 2,
                files: 1900,
                directories: 100,
                exact: 1234,
                ..StorageClass::new("2", ChunkPlacement::parse("2").unwrap())
            }]),
            ..OptionalStats::default()
        },
    }
}

/// Evaluates all rules, and omits the notice that the fixtures' MooseFS 3.0.117 always causes.
pub fn evaluate_without_release_notice(report: &ClusterReport) -> Vec<super::Finding> {
    let mut findings = super::evaluate_health(report);
    findings.retain(|finding| finding.id != Some("security-fixes-missing"));
    findings
}

/// Returns the healthy reference cluster with node1 active.
pub fn healthy_report() -> ClusterReport {
    let cluster = testing::reference_cluster_with_jobs("{external_backups: true}");
    let nodes = cluster.nodes.iter().enumerate().map(|(index, node)| {
        let mut view = NodeView {
            uname: Some(node.name.clone()),
            clock_offset_ms: Some(i64::try_from(index).unwrap() * 10),
            local: Some(healthy_local_state(node.has_role(NodeRole::Master))),
            ..NodeView::new(node)
        };
        if node.has_role(NodeRole::Master) {
            view = healthy_master_view(view, index == 0);
            Arc::make_mut(&mut view.facts).ha_agent.trial = Some(MasterTrialResult::default());
        }
        if node.has_role(NodeRole::Chunkserver) {
            view.chunkserver_running = Some(true);
            view.disks = Some(vec![healthy_disk("/mnt/mfs1/")]);
        }
        for mount in &mut view.mounts {
            mount.mounted = Some(true);
            mount.responds = Some(true);
        }
        view
    });
    let nodes = nodes.collect();
    let master = MasterQueryResult::Answered {
        through: "node1".to_owned(),
        address: Ipv4Addr::new(172, 16, 0, 47),
        report: Box::new(healthy_master_report()),
    };

    let mut report = ClusterReport::new(&cluster, nodes, master);
    report.set_group_commit_state("node1", GroupCommitState::Active);
    report.set_group_commit_state("node2", GroupCommitState::Ready);
    for node in cluster.nodes_with_role(NodeRole::Chunkserver) {
        report.set_chunk_commit_state(&node.name, &testing::active_chunk_commit());
    }
    load_port_filters(&mut report);
    report
}

/// Returns the healthy reference cluster with the instance `ssd` on node3, which is the last entry of
/// the master's list.
pub fn report_with_instance() -> ClusterReport {
    let mut report = healthy_report();
    report.inventory.nodes = testing::cluster_with_node3(testing::INSTANCE_NODE).nodes;

    let node = report.node_mut("node3");
    node.expected_disks.push("/mnt/ssd".to_owned());
    node.disks.get_or_insert_default().push(healthy_disk("/mnt/ssd/"));
    let entry = ChunkserverInfo { port: 9522, ..healthy_chunkserver(node.address, 4) };

    report.master_report_mut().chunkservers.push(entry);
    report.set_chunk_commit_state("node3", &testing::active_chunk_commit());
    load_port_filters(&mut report);
    report
}

/// Gives each server of the report the port filter that its inventory asks for.
pub fn load_port_filters(report: &mut ClusterReport) {
    let cluster = report.inventory.clone();
    for node in &cluster.nodes {
        testing::load_port_filter(&cluster, node, report.facts_mut(&node.name));
    }
}

/// Returns the report of a healthy cluster in which memory commit is active.
pub fn memory_commit_report() -> ClusterReport {
    let mut report = healthy_report();
    report.inventory.ha.durability = crate::inventory::model::Durability::Memory;
    report.set_memory_commit_state("node1", MemoryCommitState::Active);
    report.set_memory_commit_state("node2", MemoryCommitState::Ready);
    report
}

/// Returns the HA agents' reports of two healthy masters with these names: first the active one's,
/// then the standby's.
pub fn healthy_agent_reports(active: &str, standby: &str) -> (HaReport, HaReport) {
    let recorded =
        ha_report::parse_ha_report(include_str!("../../tests/fixtures/ha/report-active.txt"))
            .unwrap();
    let active = HaReport { node: active.to_owned(), hold: None, ..recorded };
    let standby = HaReport {
        node: standby.to_owned(),
        requested_role: "backup".to_owned(),
        role: "Secondary".to_owned(),
        peer_role: "Primary".to_owned(),
        mounted: false,
        listening: false,
        vip: false,
        master: "inactive".to_owned(),
        ..active.clone()
    };
    (active, standby)
}

/// Returns a report in which nothing is known about the nodes. The master answers with `master`, or
/// is silent if that is `None`.
pub fn report_from_master_only(world: &StepFixture, master: Option<MasterReport>) -> ClusterReport {
    let through = "node1".to_owned();
    let address = world.cluster.vip.address;
    let answered =
        |report| MasterQueryResult::Answered { through, address, report: Box::new(report) };
    let master = master.map_or_else(|| MasterQueryResult::silent("no answer"), answered);
    ClusterReport::new(
        &world.cluster,
        world.cluster.nodes.iter().map(NodeView::new).collect(),
        master,
    )
}

impl ClusterReport {
    /// Replaces the inventory by the reference inventory with this value of `jobs`.
    pub fn set_jobs(&mut self, jobs: &str) {
        self.inventory = crate::step::testing::reference_cluster_with_jobs(jobs);
    }

    /// Returns a node's view for modification.
    pub fn node_mut(&mut self, name: &str) -> &mut NodeView {
        self.nodes.iter_mut().find(|n| n.name == name).unwrap()
    }

    /// Returns a node's facts for modification. The fields of its view are not updated.
    pub fn facts_mut(&mut self, name: &str) -> &mut HostFacts {
        Arc::make_mut(&mut self.node_mut(name).facts)
    }

    /// Adds a file to a node's facts.
    pub fn set_file(&mut self, name: &str, path: &str, content: &str) {
        let meta = FileAttributes { mode: 0o600, owner: "root".into(), group: "root".into() };
        self.facts_mut(name)
            .files
            .insert(path, FileFact::Regular { content: content.to_owned(), meta });
    }

    /// Adds an installed unit to a node's facts. `active` is systemd's state, such as `active` or
    /// `failed`.
    pub fn set_unit(&mut self, name: &str, unit: &str, active: &str) {
        self.facts_mut(name).units.0.insert(
            unit.to_owned(),
            UnitFacts { load: "loaded".into(), active: active.into(), ..UnitFacts::default() },
        );
    }

    /// Gives a master a running warm standby service with a current status, whose reason is
    /// `the reason`.
    pub fn set_warm_status(&mut self, name: &str, state: WarmStandbyState, load_ms: Option<u64>) {
        self.set_unit(name, WARM_UNIT, "active");
        let status = WarmStandbyStatus {
            state,
            reason: "the reason".to_owned(),
            updated_at: 100,
            load_ms,
            next_change: None,
            pid: None,
        };
        self.facts_mut(name).ha_agent.warm_standby = Some(status);
    }

    /// Gives a master a state of group commit, whose reason is `the reason`. An active one has
    /// flushed 12 changes at a time, in 1.5 ms.
    pub fn set_group_commit_state(&mut self, name: &str, state: GroupCommitState) {
        let flushes = if state == GroupCommitState::Active { 100 } else { 0 };
        let total = FlushCounters { changes: 12 * flushes, flushes, microseconds: 1500 * flushes };
        let status = GroupCommitStatus {
            state,
            reason: "the reason".to_owned(),
            updated_at: 100,
            total,
            recent: total,
        };
        self.facts_mut(name).ha_agent.group_commit = Some(status);
    }

    /// Records that the chunkservers of a node run in their units, in this `state`.
    pub fn set_chunk_commit_state(&mut self, name: &str, state: &ChunkCommitState) {
        let node = self.inventory.node(name).unwrap().clone();
        for server in node.chunkservers() {
            self.facts_mut(name).set_chunk_commit_state(server, state.clone());
        }
    }

    /// Gives a master a state of memory commit, whose reason is `the reason`. An active one has
    /// waited 0.25 ms for each confirmation.
    pub fn set_memory_commit_state(&mut self, name: &str, state: MemoryCommitState) {
        let flushes = if state == MemoryCommitState::Active { 100 } else { 0 };
        let total = FlushCounters { changes: 2 * flushes, flushes, microseconds: 250 * flushes };
        let status = MemoryCommitStatus {
            state,
            reason: "the reason".to_owned(),
            updated_at: 100,
            total,
            recent: total,
        };
        self.facts_mut(name).ha_agent.memory_commit = Some(status);
    }

    /// Gives a master a firewall that allows everything it needs except the client port.
    pub fn block_client_port(&mut self, name: &str) {
        let now = [
            "9419:9420/tcp ALLOW Anywhere",
            "Anywhere ALLOW 172.16.0.41",
            "Anywhere ALLOW 172.16.0.42",
        ]
        .map(str::to_owned)
        .into();
        self.facts_mut(name).firewall = FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: now,
            permanent_rules: Vec::new(),
        };
    }

    /// Sets a master's DRBD state from a line of `/proc/drbd`. See [`drbd_resource`].
    pub fn set_drbd_state(&mut self, name: &str, status_line: &str) {
        self.node_mut(name).drbd = Some(drbd_resource(status_line));
    }

    /// Returns a master's HA agent view for modification.
    pub fn agent_mut(&mut self, name: &str) -> &mut HaAgentView {
        self.node_mut(name).agent.as_mut().unwrap()
    }

    /// Returns the MooseFS master's report for modification.
    pub fn master_report_mut(&mut self) -> &mut MasterReport {
        match &mut self.master {
            MasterQueryResult::Answered { report, .. } => report,
            MasterQueryResult::Silent { .. } => unreachable!("the test made the master silent"),
        }
    }

    /// Replaces a node's view with that of an unreachable node.
    pub fn make_unreachable(&mut self, name: &str) {
        let cluster = testing::reference_cluster();
        *self.node_mut(name) =
            NodeView::unreachable(cluster.node(name).unwrap(), "no route to host");
    }
}
