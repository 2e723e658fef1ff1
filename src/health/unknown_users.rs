//! Finds clients and chunkservers that use the cluster but are not in the inventory, and that would
//! lose access if the cluster were removed or a password changed. The entry point is
//! [`find_unknown_users`].

use moosefs::protocol::ClientSession;

use super::clients::{self, ClientMountState, ClientMountStatus};
use super::{ClusterReport, MasterQueryResult};
use crate::inventory::export;
use crate::inventory::layout::high_availability::{CLUSTER_REMOVAL_REASON, HA_CONF};
use crate::inventory::model::{Cluster, ExportRule, NodeRole};
use crate::plural::format_count;
use crate::step::{ClusterState, facts_of};

/// Describes each connected client mount and chunkserver that is not in the inventory. With
/// `ignore_detached`, programs that still use a lazily unmounted mount do not count.
///
/// Fails with the reason if the master does not answer although it may be serving.
pub fn find_unknown_users(
    cluster: &Cluster,
    report: &ClusterReport,
    state: &ClusterState,
    ignore_detached: bool,
) -> Result<Vec<String>, String> {
    if let MasterQueryResult::Silent { reason } = &report.master {
        return if is_known_not_to_serve(cluster, state) {
            Ok(Vec::new())
        } else {
            Err(reason.to_string())
        };
    }

    let is_connected = |status: &clients::ClientMountStatus| {
        status.session.as_ref().is_some_and(|s| s.connections > 0)
    };
    let is_unknown = |status: &clients::ClientMountStatus| match status.state {
        ClientMountState::Foreign | ClientMountState::Unexpected => is_connected(status),
        ClientMountState::StaleSession => is_connected(status) && !ignore_detached,
        _ => false,
    };
    let mounts = clients::compare_client_mounts(cluster, report, state);
    let users = mounts.iter().filter(|status| is_unknown(status)).map(|status| {
        format!("{} has the file system mounted at {}", status.host_label(), status.path)
    });
    let servers = report.unknown_chunkservers().filter(|s| s.connected);
    Ok(users
        .chain(servers.map(|s| {
            format!(
                "chunkserver {} is connected, and has {}",
                s.address,
                format_count(s.chunks, "chunk")
            )
        }))
        .collect())
}

/// Returns the mounts outside the inventory that lose their export when the exports change from
/// `old` to `new`, as `NODE: PATH`. Old passwords only stay valid for the inventory's own clients.
pub fn mounts_cut_off_by_new_password(
    old: &[ExportRule],
    new: &[ExportRule],
    mounts: &[ClientMountStatus],
) -> Vec<String> {
    let loses = |session: &ClientSession| {
        let matching: Vec<&ExportRule> = new
            .iter()
            .filter(|e| export::allows_mount(e, session.address, &session.directory))
            .collect();
        session.connections > 0
            && matching.iter().any(|e| !old.contains(e))
            && matching.iter().all(|e| e.password.is_some())
    };
    let affected = mounts
        .iter()
        .filter(|status| !status.expected && status.session.as_ref().is_some_and(loses));
    affected.map(|status| format!("{}: {}", status.host_label(), status.path)).collect()
}

/// Returns whether no master can be serving: a removal of the cluster has stopped them, or neither
/// has the HA agent's configuration or a running mfsmaster.
fn is_known_not_to_serve(cluster: &Cluster, state: &ClusterState) -> bool {
    let masters: Vec<_> =
        cluster.nodes_with_role(NodeRole::Master).map(|node| facts_of(state, &node.name)).collect();
    let removal_begun = masters.iter().flatten().any(|f| {
        f.ha_agent.planned_stop.as_ref().is_some_and(|(_, reason)| reason == CLUSTER_REMOVAL_REASON)
    });
    removal_begun
        || masters.iter().all(|f| {
            f.is_some_and(|f| {
                f.files.content(HA_CONF).is_none() && !f.moosefs.is_running("mfsmaster")
            })
        })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use moosefs::protocol::MasterReport;

    use super::*;
    use crate::health::testing::{
        client_session, healthy_chunkserver, healthy_master_report, report_from_master_only,
    };
    use crate::inventory::secret::Secret;
    use crate::step::testing::StepFixture;

    fn unknown_users_with(
        world: &StepFixture,
        master: Option<MasterReport>,
    ) -> Result<Vec<String>, String> {
        find_unknown_users(
            &world.cluster,
            &report_from_master_only(world, master),
            &world.state,
            false,
        )
    }

    #[test]
    fn users_outside_the_inventory_are_named() {
        let world = StepFixture::new();
        let answered = |sessions: &[u8], servers: &[u8]| {
            let at = |last: &u8| Ipv4Addr::new(172, 16, 0, *last);
            let mut report = healthy_master_report();
            report.sessions =
                sessions.iter().map(|last| client_session(at(last), u32::from(*last))).collect();
            report.chunkservers = servers
                .iter()
                .map(|last| healthy_chunkserver(at(last), u16::from(*last)))
                .collect();
            Some(report)
        };

        assert_eq!(unknown_users_with(&world, answered(&[], &[43, 44])), Ok(Vec::new()));
        let users = unknown_users_with(&world, answered(&[99], &[43, 98])).unwrap();
        assert!(
            users.len() == 2
                && users[0].starts_with("172.16.0.99 has the file system mounted")
                && users[1].contains("172.16.0.98"),
            "{users:?}"
        );
    }

    #[test]
    fn new_password_cuts_off_mounts_outside_the_inventory() {
        let world = StepFixture::new();
        let mut report = healthy_master_report();
        report.sessions = [11, 99]
            .map(|last| client_session(Ipv4Addr::new(172, 16, 0, last), u32::from(last)))
            .to_vec();

        let mounts = clients::compare_client_mounts(
            &world.cluster,
            &report_from_master_only(&world, Some(report)),
            &world.state,
        );
        let old = &world.cluster.exports;
        let mut new = old.clone();
        assert!(mounts_cut_off_by_new_password(old, &new, &mounts).is_empty());

        new[0].password = Some(Secret::new("another"));
        assert_eq!(mounts_cut_off_by_new_password(old, &new, &mounts), ["172.16.0.99: /mnt/mfs"]);
        new.push(ExportRule { password: None, ..old[0].clone() });
        assert!(mounts_cut_off_by_new_password(old, &new, &mounts).is_empty(), "it needs none");
    }

    #[test]
    fn silent_master_is_an_error_unless_a_removal_stopped_it() {
        let mut world = StepFixture::new();
        assert_eq!(
            unknown_users_with(&world, None),
            Ok(Vec::new()),
            "there is no takeover anywhere"
        );

        world.set_file("node1", HA_CONF, "", 0o600);
        assert_eq!(unknown_users_with(&world, None), Err("no answer".into()));
        world.facts_mut("node1").ha_agent.planned_stop = Some((1, "new rack".into()));
        assert_eq!(
            unknown_users_with(&world, None),
            Err("no answer".into()),
            "others may only wait for it"
        );

        world.facts_mut("node1").ha_agent.planned_stop = Some((1, CLUSTER_REMOVAL_REASON.into()));
        assert_eq!(unknown_users_with(&world, None), Ok(Vec::new()));
        world.state.insert("node1".into(), Err("no route".into()));
        assert!(unknown_users_with(&world, None).is_err(), "it may serve");
    }
}
