//! Who uses a cluster that the inventory does not know: they would lose it with the cluster.

use super::clients::{self, Row, State};
use super::{ClusterReport, MasterAnswer};
use crate::inventory::export;
use crate::inventory::layout::takeover::{BEING_REMOVED, HA_CONF};
use crate::inventory::model::{Cluster, Export, Role};
use crate::protocol::Session;
use crate::step::{ClusterState, facts_of};

/// Clients and chunkservers that are connected and not in the inventory, a line each. With `detached`, programs that still use a mount
/// which was detached under them do not count.
pub fn unknown_users(cluster: &Cluster, report: &ClusterReport, state: &ClusterState, detached: bool) -> Result<Vec<String>, String> {
    if let MasterAnswer::Silent { reason } = &report.master {
        return if nobody_is_served(cluster, state) { Ok(Vec::new()) } else { Err(reason.to_string()) };
    }
    let live = |row: &clients::Row| row.session.as_ref().is_some_and(|s| s.connections > 0);
    let strange = |row: &clients::Row| match row.state {
        State::Foreign | State::NotWanted => live(row),
        State::LeftOver => live(row) && !detached,
        _ => false,
    };
    let rows = clients::rows(cluster, report, state);
    let users = rows.iter().filter(|row| strange(row)).map(|row| format!("{} has it mounted at {}", row.who(), row.path));
    let servers = report.unknown_chunkservers().filter(|s| s.connected);
    Ok(users.chain(servers.map(|s| format!("chunkserver {} is connected, and has {} chunks", s.address, s.chunks))).collect())
}

/// Mounts that are not in the inventory, and lose their export when its password changes, as `NODE: PATH`: old passwords stay valid for
/// the inventory's own clients alone.
pub fn shut_out(old: &[Export], new: &[Export], rows: &[Row]) -> Vec<String> {
    let loses = |session: &Session| {
        let fitting: Vec<&Export> = new.iter().filter(|e| export::offers(e, session.address, &session.folder)).collect();
        session.connections > 0 && fitting.iter().any(|e| !old.contains(e)) && fitting.iter().all(|e| e.password.is_some())
    };
    let strange = rows.iter().filter(|row| !row.wanted && row.session.as_ref().is_some_and(loses));
    strange.map(|row| format!("{}: {}", row.who(), row.path)).collect()
}

/// Whether the masters are silent because a removal has stopped them, or because no takeover is installed and none runs.
fn nobody_is_served(cluster: &Cluster, state: &ClusterState) -> bool {
    let masters: Vec<_> = cluster.with_role(Role::Master).map(|node| facts_of(state, &node.name)).collect();
    let begun = masters.iter().flatten().any(|f| f.takeover.down.as_ref().is_some_and(|(_, why)| why == BEING_REMOVED));
    begun || masters.iter().all(|f| f.is_some_and(|f| f.files.content(HA_CONF).is_none() && !f.moosefs.runs("mfsmaster")))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::testing::{chunkserver, heard, master_report, session};
    use crate::inventory::secret::Secret;
    use crate::protocol::MasterReport;
    use crate::step::testing::World;

    fn seen(world: &World, master: Option<MasterReport>) -> Result<Vec<String>, String> {
        unknown_users(&world.cluster, &heard(world, master), &world.state, false)
    }

    #[test]
    fn whoever_the_inventory_does_not_know_is_named() {
        let world = World::new();
        let answered = |sessions: &[u8], servers: &[u8]| {
            let at = |last: &u8| Ipv4Addr::new(172, 16, 0, *last);
            let mut report = master_report();
            report.sessions = sessions.iter().map(|last| session(at(last), u32::from(*last))).collect();
            report.chunkservers = servers.iter().map(|last| chunkserver(at(last), u16::from(*last))).collect();
            Some(report)
        };
        assert_eq!(seen(&world, answered(&[], &[43, 44])), Ok(Vec::new()));
        let found = seen(&world, answered(&[99], &[43, 98])).unwrap();
        assert!(found.len() == 2 && found[0].starts_with("172.16.0.99 has it mounted") && found[1].contains("172.16.0.98"), "{found:?}");
    }

    #[test]
    fn a_new_password_shuts_out_whoever_the_inventory_does_not_know() {
        let world = World::new();
        let mut report = master_report();
        report.sessions = [11, 99].map(|last| session(Ipv4Addr::new(172, 16, 0, last), u32::from(last))).to_vec();
        let rows = clients::rows(&world.cluster, &heard(&world, Some(report)), &world.state);
        let old = &world.cluster.exports;
        let mut new = old.clone();
        assert!(shut_out(old, &new, &rows).is_empty());
        new[0].password = Some(Secret::new("another"));
        assert_eq!(shut_out(old, &new, &rows), ["172.16.0.99: /mnt/mfs"]);
        new.push(Export { password: None, ..old[0].clone() });
        assert!(shut_out(old, &new, &rows).is_empty(), "it needs none");
    }

    #[test]
    fn a_silent_master_tells_nothing_unless_a_removal_stopped_it() {
        let mut world = World::new();
        assert_eq!(seen(&world, None), Ok(Vec::new()), "there is no takeover anywhere");
        world.file("node1", HA_CONF, "", 0o600);
        assert_eq!(seen(&world, None), Err("no answer".into()));
        world.facts("node1").takeover.down = Some((1, "new rack".into()));
        assert_eq!(seen(&world, None), Err("no answer".into()), "others may only wait for it");
        world.facts("node1").takeover.down = Some((1, BEING_REMOVED.into()));
        assert_eq!(seen(&world, None), Ok(Vec::new()));
        world.state.insert("node1".into(), Err("no route".into()));
        assert!(seen(&world, None).is_err(), "it may serve");
    }
}
