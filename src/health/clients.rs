//! Compares the mounts that the inventory expects, the mounts found on the clients and the sessions
//! that the master sees. The entry point is [`compare_client_mounts`].

use std::net::Ipv4Addr;

use moosefs::protocol::ClientSession;
use serde::Serialize;

use super::ClusterReport;
use crate::inventory::layout::moosefs::ADMIN_MOUNT;
use crate::inventory::layout::scheduler::COPY_MOUNT;
use crate::inventory::model::{Cluster, NodeRole};
use crate::step::moosefs::client::is_mount_served;
use crate::step::{ClusterState, facts_of};

/// The state of a client mount, compared with the inventory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientMountState {
    /// The mount is expected, mounted, responsive and served by the master, or systemd mounts it on
    /// first access.
    #[serde(rename = "well")]
    Healthy,
    /// The mount is expected but not mounted.
    NotMounted,
    /// The mount exists but does not respond.
    Hangs,
    /// Mounted and wanted, but the master sees no connection of it.
    NoSession,
    /// The path is mounted, although the inventory has no such mount or declares it absent.
    #[serde(rename = "not-wanted")]
    Unexpected,
    /// The master has a session from a machine that is not a client in the inventory.
    Foreign,
    /// Not mounted any more (or never by this node), but the master still has its session.
    #[serde(rename = "left-over")]
    StaleSession,
    /// The node or the master could not be queried.
    Unknown,
}

impl ClientMountState {
    /// Returns the text that tables show for this state.
    pub fn label(self) -> &'static str {
        match self {
            Self::Healthy => "ok",
            Self::NotMounted => "NOT MOUNTED",
            Self::Hangs => "HANGS",
            Self::NoSession => "no session",
            Self::Unexpected => "not in the inventory",
            Self::Foreign => "unknown machine",
            Self::StaleSession => "old session",
            Self::Unknown => "not known",
        }
    }

    /// Returns whether an expected mount in this state needs attention.
    pub fn is_unhealthy(self) -> bool {
        matches!(self, Self::NotMounted | Self::Hangs | Self::NoSession | Self::Unknown)
    }
}

/// One client mount or session: what the inventory, the client and the master each know about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClientMountStatus {
    /// The node's name, or `None` for a machine outside the inventory.
    pub node: Option<String>,
    pub address: Ipv4Addr,
    pub path: String,
    /// The MooseFS directory that is mounted, if it is known.
    #[serde(rename = "folder")]
    pub directory: Option<String>,
    /// Whether the inventory wants it mounted.
    #[serde(rename = "wanted")]
    pub expected: bool,
    /// Whether the path is mounted. `None` if the node could not be surveyed.
    pub mounted: Option<bool>,
    /// Whether the mount responds. `None` if it was not probed.
    #[serde(rename = "answers")]
    pub responds: Option<bool>,
    pub session: Option<ClientSession>,
    /// The summary of the other fields.
    pub state: ClientMountState,
}

impl ClientMountStatus {
    /// Returns the node's name, or the address of a machine outside the inventory.
    pub fn host_label(&self) -> String {
        self.node.clone().unwrap_or_else(|| self.address.to_string())
    }

    /// Explains why an expected mount is still unhealthy after an attempt to mount it.
    pub fn failure_reason(&self) -> &'static str {
        match self.state {
            ClientMountState::NoSession => "mounted, but the master sees no connection from it",
            ClientMountState::Hangs
                if self.session.as_ref().is_some_and(ClientSession::is_directory_deleted) =>
            {
                "its directory was deleted, and the mount is in use: `mfsctl client umount NODE` \
                 lists the processes"
            }
            state => state.label(),
        }
    }
}

/// Returns the status of every expected mount, every other MooseFS mount on the clients, and every
/// session without a mount. The clients come first, in inventory order.
pub fn compare_client_mounts(
    cluster: &Cluster,
    report: &ClusterReport,
    state: &ClusterState,
) -> Vec<ClientMountStatus> {
    let mut sessions: Vec<&ClientSession> =
        report.master_report().map(|t| t.sessions.iter().collect()).unwrap_or_default();
    // mfsctl's temporary admin mount leaves a session behind if it could not unmount cleanly. That
    // session belongs to no client and expires by itself.
    sessions.retain(|s| s.connections > 0 || s.mount_point != ADMIN_MOUNT);
    // The mount of a copy job is no client either, and the job reports its own problems.
    sessions.retain(|s| s.mount_point != COPY_MOUNT);

    let mut statuses = Vec::new();
    for view in report.with_role(NodeRole::Client) {
        let Some(node) = cluster.node(&view.name) else { continue };
        let facts = facts_of(state, &node.name);
        let mounted_paths: Vec<&str> =
            facts.map(|f| f.mounts.moosefs_mount_points()).unwrap_or_default();
        let expected_mount = |path: &str| node.mounts.iter().find(|m| m.present && m.path == path);
        let expected_paths = node.mounts.iter().filter(|m| m.present).map(|m| m.path.as_str());
        let extra_paths = mounted_paths.iter().copied().filter(|p| expected_mount(p).is_none());
        for path in expected_paths.chain(extra_paths) {
            let session = take_best_session(&mut sessions, |s| {
                report.is_source_address(view, s.address) && s.mount_point == path
            });
            let mount = expected_mount(path);
            let is_automount = facts.is_some_and(|f| f.mounts.has_automount_at(path));
            let mut status = ClientMountStatus {
                node: Some(node.name.clone()),
                address: node.address,
                path: path.to_owned(),
                directory: mount
                    .map(|m| m.folder.clone())
                    .or_else(|| session.as_ref().map(|s| s.directory.clone())),
                expected: mount.is_some(),
                mounted: facts.map(|_| is_automount || mounted_paths.contains(&path)),
                responds: facts.and_then(|f| f.moosefs.mount_space.get(path)).map(Option::is_some),
                session,
                state: ClientMountState::Unknown,
            };

            let served = mount
                .zip(facts)
                .is_some_and(|(mount, facts)| is_mount_served(cluster, mount, facts));
            status.state = if is_automount {
                ClientMountState::Healthy
            } else {
                classify_mount(&status, report.master_report().is_some(), served)
            };
            statuses.push(status);
        }
    }

    // The remaining sessions have no matching mount, or come from machines that are not clients.
    for session in sessions {
        let node = report.nodes.iter().find(|n| report.is_source_address(n, session.address));
        let client = node.filter(|n| n.has_role(NodeRole::Client));
        let mounted = client.and_then(|n| facts_of(state, &n.name)).map(|_| false);
        let state = match (client, mounted) {
            (None, _) => ClientMountState::Foreign,
            (Some(_), None) => ClientMountState::Unknown,
            (Some(_), Some(_)) => ClientMountState::StaleSession,
        };
        statuses.push(ClientMountStatus {
            node: node.map(|n| n.name.clone()),
            address: session.address,
            path: session.mount_point.clone(),
            directory: Some(session.directory.clone()),
            expected: false,
            mounted,
            responds: None,
            session: Some(session.clone()),
            state,
        });
    }
    statuses
}

/// Marks the mounts whose MooseFS directory was deleted as unresponsive, both in the report and in
/// the facts.
///
/// Such a client still reports the free space and shows an empty directory, even if the directory
/// was created again, because the master identifies directories by inode number. Only a remount
/// helps.
pub fn mark_mounts_of_deleted_directories(report: &mut ClusterReport, state: &mut ClusterState) {
    let mut lost = Vec::new();
    for node in report.with_role(NodeRole::Client) {
        for mount in &node.mounts {
            if report
                .session(node, &mount.path)
                .is_some_and(|s| s.connections > 0 && s.is_directory_deleted())
            {
                lost.push((node.name.clone(), mount.path.clone()));
            }
        }
    }

    for (name, path) in lost {
        let mut mounts = report
            .nodes
            .iter_mut()
            .filter(|node| node.name == name)
            .flat_map(|node| &mut node.mounts);
        if let Some(mount) = mounts.find(|mount| mount.path == path && mount.responds == Some(true))
        {
            mount.responds = Some(false);
        }
        if let Some(Ok(facts)) = state.get_mut(&name)
            && let Some(answer) = facts.moosefs.mount_space.get_mut(&path)
        {
            *answer = None;
        }
    }
}

/// Removes and returns the matching session with the most connections, the newest on a tie.
/// Matching sessions without a connection are removed as well.
fn take_best_session(
    sessions: &mut Vec<&ClientSession>,
    is_match: impl Fn(&ClientSession) -> bool,
) -> Option<ClientSession> {
    let best = sessions
        .iter()
        .filter(|s| is_match(s))
        .max_by_key(|s| (s.connections, s.id))
        .map(|s| (*s).clone())?;
    // Sessions without a connection are earlier sessions of this client, and they expire by
    // themselves.
    sessions.retain(|s| !(is_match(s) && (s.id == best.id || s.connections == 0)));
    Some(best)
}

/// Derives the state of a mount from what the client and the master report.
///
/// The master may see a client at another address than the inventory's, so that no session matches.
/// In that case `served` decides whether the mount works. A session that has lost its connection
/// means that the client is connected to another master.
fn classify_mount(
    status: &ClientMountStatus,
    master_answered: bool,
    served: bool,
) -> ClientMountState {
    let live = status.session.as_ref().map_or(served, |s| s.connections > 0);
    match (status.mounted, status.expected) {
        (None, _) => ClientMountState::Unknown,
        (Some(_), _) if status.responds == Some(false) => ClientMountState::Hangs,
        (Some(false), true) => ClientMountState::NotMounted,
        (Some(_), false) => ClientMountState::Unexpected,
        (Some(true), true) if !master_answered => ClientMountState::Unknown,
        (Some(true), true) if !live => ClientMountState::NoSession,
        (Some(true), true) => ClientMountState::Healthy,
    }
}

/// Describes the sessions that still have a connection, as `NODE: PATH (session ID)`. Only mounts
/// whose node name and path pass `is_selected` are included.
pub fn describe_connected_sessions<'a>(
    statuses: &'a [ClientMountStatus],
    is_selected: impl Fn(&str, &str) -> bool + 'a,
) -> impl Iterator<Item = String> + 'a {
    statuses.iter().filter_map(move |status| {
        let node = status.node.as_deref()?;
        let session = status
            .session
            .as_ref()
            .filter(|s| s.connections > 0 && is_selected(node, &status.path))?;
        Some(format!("{node}: {} (session {})", status.path, session.id))
    })
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::MasterReport;

    use super::*;
    use crate::fact::moosefs::FilesystemSpace;
    use crate::health::testing::{self, client_session, report_from_master_only};
    use crate::step::testing::StepFixture;

    fn mount_statuses(
        world: &StepFixture,
        sessions: Option<Vec<ClientSession>>,
    ) -> Vec<ClientMountStatus> {
        compare_client_mounts(&world.cluster, &report_with_sessions(world, sessions), &world.state)
    }

    /// Returns a report in which the master has these sessions, or does not answer if they are
    /// `None`.
    fn report_with_sessions(
        world: &StepFixture,
        sessions: Option<Vec<ClientSession>>,
    ) -> ClusterReport {
        report_from_master_only(
            world,
            sessions.map(|sessions| MasterReport { sessions, ..testing::healthy_master_report() }),
        )
    }

    fn add_mount(world: &mut StepFixture, node: &str, path: &str, responds: bool) {
        world.add_mount(node, "mfs#mfsmaster:9421", path, "fuse");
        world
            .facts_mut(node)
            .moosefs
            .mount_space
            .insert(path.into(), responds.then(FilesystemSpace::default));
    }

    fn session_from(last_octet: u8, id: u32, path: &str) -> ClientSession {
        ClientSession {
            mount_point: path.to_owned(),
            ..client_session(Ipv4Addr::new(172, 16, 0, last_octet), id)
        }
    }

    fn summarize_states(rows: &[ClientMountStatus]) -> Vec<(Option<&str>, &str, ClientMountState)> {
        rows.iter().map(|r| (r.node.as_deref(), r.path.as_str(), r.state)).collect()
    }

    #[test]
    fn each_mount_is_matched_with_its_session() {
        let mut world = StepFixture::new();
        add_mount(&mut world, "node6", "/mnt/mfs", true);
        add_mount(&mut world, "node6", "/srv/own", true);
        add_mount(&mut world, "node7", "/mnt/mfs", false);

        let old = ClientSession { connections: 0, ..session_from(11, 2, "/mnt/mfs") };
        let passed = ClientSession { connections: 0, ..session_from(13, 6, ADMIN_MOUNT) };
        let sessions = vec![
            session_from(11, 1, "/mnt/mfs"),
            old,
            passed,
            session_from(11, 3, "/srv/own"),
            session_from(99, 4, "/x"),
            session_from(13, 5, "/mnt/gone"),
        ];

        let rows = mount_statuses(&world, Some(sessions));
        assert_eq!(
            summarize_states(&rows),
            [
                (Some("node6"), "/mnt/mfs", ClientMountState::Healthy),
                (Some("node6"), "/srv/own", ClientMountState::Unexpected),
                (Some("node7"), "/mnt/mfs", ClientMountState::Hangs),
                (Some("node8"), "/mnt/mfs", ClientMountState::NotMounted),
                (None, "/x", ClientMountState::Foreign),
                (Some("node8"), "/mnt/gone", ClientMountState::StaleSession),
            ]
        );
        assert_eq!(
            describe_connected_sessions(&rows, |node, _| node == "node8").collect::<Vec<_>>(),
            ["node8: /mnt/gone (session 5)"]
        );
    }

    #[test]
    fn mount_of_deleted_directory_needs_remount() {
        let mut world = StepFixture::new();
        add_mount(&mut world, "node6", "/mnt/mfs", true);
        add_mount(&mut world, "node7", "/mnt/mfs", true);
        let deleted =
            ClientSession { directory: "(not found)".into(), ..session_from(11, 1, "/mnt/mfs") };
        let mut report =
            report_with_sessions(&world, Some(vec![deleted, session_from(12, 2, "/mnt/mfs")]));
        report
            .nodes
            .iter_mut()
            .flat_map(|node| &mut node.mounts)
            .for_each(|mount| mount.responds = Some(true));
        mark_mounts_of_deleted_directories(&mut report, &mut world.state);

        let rows = compare_client_mounts(&world.cluster, &report, &world.state);
        assert_eq!(
            (rows[0].state, rows[1].state),
            (ClientMountState::Hangs, ClientMountState::Healthy)
        );
        assert!(rows[0].failure_reason().contains("its directory was deleted"));

        let answers = |name: &str| report.node(name).unwrap().mounts[0].responds;
        assert_eq!((answers("node6"), answers("node7")), (Some(false), Some(true)));
    }

    #[test]
    fn missing_session_or_silent_master_is_reported() {
        let mut world = StepFixture::new();
        add_mount(&mut world, "node6", "/mnt/mfs", true);
        assert_eq!(mount_statuses(&world, Some(Vec::new()))[0].state, ClientMountState::NoSession);
        assert_eq!(mount_statuses(&world, None)[0].state, ClientMountState::Unknown);

        world
            .facts_mut("node6")
            .moosefs
            .mount_space
            .insert("/mnt/mfs".into(), Some(FilesystemSpace { total: 1, available: 1 }));
        assert_eq!(
            mount_statuses(&world, Some(vec![session_from(99, 1, "/mnt/mfs")]))[0].state,
            ClientMountState::Healthy,
            "it is seen at another address"
        );

        let left = ClientSession { connections: 0, ..session_from(11, 1, "/mnt/mfs") };
        assert_eq!(
            mount_statuses(&world, Some(vec![left]))[0].state,
            ClientMountState::NoSession,
            "a master that was cut off still serves it"
        );

        world.add_mount("node7", "systemd-1", "/mnt/mfs", "autofs");
        assert_eq!(mount_statuses(&world, Some(Vec::new()))[1].state, ClientMountState::Healthy);
        world.state.insert("node6".into(), Err("gone".into()));
        assert_eq!(
            mount_statuses(&world, Some(vec![session_from(11, 1, "/mnt/mfs")]))[0].state,
            ClientMountState::Unknown
        );
    }
}
