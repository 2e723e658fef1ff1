//! Finds the mounts and daemons that a change of the exports or of the port filter would cut off.
//! The entry points are [`mounts_losing_access`] and [`daemons_losing_access`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use moosefs::protocol::ClientSession;

use crate::inventory::export::{allows_mount, keeps_access};
use crate::inventory::layout::moosefs::{ADMIN_MOUNT, port_for_chunkservers, port_for_metaloggers};
use crate::inventory::layout::scheduler::COPY_MOUNT;
use crate::inventory::model::{Cluster, NodeRole};
use crate::inventory::ports::{PortService, is_admitted};
use crate::step::moosefs::exports::ExportChange;
use crate::step::{ClusterState, facts_of};

/// Returns whether a session is a connected mount, and not mfsctl's own.
pub fn is_connected_mount(session: &ClientSession) -> bool {
    session.connections > 0 && ![ADMIN_MOUNT, COPY_MOUNT].contains(&session.mount_point.as_str())
}

/// Returns the connected mounts that the port filter of `cluster`, or a change of the `exports`,
/// would cut off.
pub fn mounts_losing_access<'a>(
    cluster: &Cluster,
    exports: Option<&ExportChange>,
    sessions: &'a [ClientSession],
) -> Vec<&'a ClientSession> {
    let loses_access = |session: &&ClientSession| match exports {
        Some(ExportChange { current, planned }) => {
            !keeps_access(current, planned, session.address, &session.directory)
                && !is_replaced_by_working_mount(cluster, session)
        }
        None => !is_admitted(cluster, PortService::Clients, session.address),
    };

    // A mount whose directory was deleted does not work anyway.
    let working = sessions.iter().filter(|s| is_connected_mount(s) && !s.is_directory_deleted());
    working.filter(loses_access).collect()
}

/// Returns whether a session belongs to a mount of the inventory that the inventory's exports admit.
/// `provision` gives such a mount its new password or directory.
fn is_replaced_by_working_mount(cluster: &Cluster, session: &ClientSession) -> bool {
    let is_source = |node: &&_| cluster.source_addresses(node).any(|at| at == session.address);
    let mounts = cluster.nodes.iter().filter(is_source).flat_map(|node| &node.mounts);

    mounts.filter(|mount| mount.present && mount.path == session.mount_point).any(|mount| {
        cluster.exports.iter().any(|export| {
            allows_mount(export, session.address, &mount.folder)
                && export.accepts_password(mount.password.as_ref())
        })
    })
}

/// Returns the addresses that are connected to a master's ports for chunkservers and metaloggers,
/// and that the port filter of `cluster` would cut off. Each comes with its role.
pub fn daemons_losing_access(
    cluster: &Cluster,
    state: &ClusterState,
) -> BTreeSet<(Ipv4Addr, NodeRole)> {
    let ports = [
        (port_for_chunkservers(cluster), PortService::Chunkservers, NodeRole::Chunkserver),
        (port_for_metaloggers(cluster), PortService::Metaloggers, NodeRole::Metalogger),
    ];

    let mut daemons = BTreeSet::new();
    for facts in cluster.masters().into_iter().filter_map(|master| facts_of(state, &master.name)) {
        for (port, service, role) in ports {
            let peers = facts.moosefs.peers.get(&port).into_iter().flatten();
            let refused = peers.filter(|peer| !is_admitted(cluster, service, **peer));
            daemons.extend(refused.map(|peer| (*peer, role)));
        }
    }
    daemons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::config::parse_exports_config;
    use crate::health::testing::client_session;
    use crate::inventory::secret::Secret;
    use crate::step::testing::{StepFixture, reference_cluster};

    fn mount(address: [u8; 4], id: u32) -> ClientSession {
        let session = client_session(address.into(), id);
        ClientSession { mount_point: "/mnt/mfs".into(), directory: "/".into(), ..session }
    }

    fn losing(cluster: &Cluster, current: Option<&str>, sessions: &[ClientSession]) -> Vec<u32> {
        let change = current.map(|text| ExportChange {
            current: parse_exports_config(text).0,
            planned: cluster.exports.clone(),
        });
        mounts_losing_access(cluster, change.as_ref(), sessions).iter().map(|s| s.id).collect()
    }

    #[test]
    fn only_a_connected_mount_outside_the_new_exports_is_cut_off() {
        let cluster = reference_cluster();
        let sessions = [
            mount([10, 9, 0, 1], 1),
            ClientSession { connections: 0, ..mount([10, 9, 0, 2], 2) },
            ClientSession { mount_point: ADMIN_MOUNT.into(), ..mount([10, 9, 0, 3], 3) },
            mount([172, 16, 0, 12], 4),
        ];

        assert_eq!(losing(&cluster, Some("* / rw,alldirs,maproot=0\n"), &sessions), [1]);
        assert_eq!(losing(&cluster, None, &sessions), [1], "the filter alone");
    }

    #[test]
    fn a_new_password_cuts_off_only_the_mounts_that_do_not_get_it() {
        let mut cluster = reference_cluster();
        let current = Some("172.16.0.0/24 / rw,alldirs,maproot=0,password=old\n");
        let sessions = [mount([172, 16, 0, 12], 1), mount([172, 16, 0, 99], 2)];
        assert_eq!(losing(&cluster, current, &sessions), [2]);

        cluster.exports[0].password = Some(Secret::new("unknown-to-the-mounts"));
        assert_eq!(losing(&cluster, current, &sessions), [1, 2]);
    }

    #[test]
    fn a_daemon_outside_the_inventory_is_cut_off_unless_the_filter_is_off() {
        let mut world = StepFixture::new();
        let outside = Ipv4Addr::new(172, 16, 0, 99);
        let peers = &mut world.facts_mut("node1").moosefs.peers;
        peers.insert(9420, [[172, 16, 0, 43].into(), outside].into());
        peers.insert(9419, [[172, 16, 0, 42].into()].into());

        let losing = |world: &StepFixture| daemons_losing_access(&world.cluster, &world.state);
        assert_eq!(losing(&world), [(outside, NodeRole::Chunkserver)].into());

        world.cluster.firewall = false;
        assert_eq!(losing(&world), [].into());
    }
}
