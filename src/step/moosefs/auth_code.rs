//! AUTH_CODE: a chunkserver needs the master's when it connects (mfsmaster/matocsserv.c, `matocsserv_register`), never later.
//!
//! MooseFS knows one code at a time, so it changes as MooseFS's own notes say for a first one: both masters ask for none, the
//! chunkservers get the new one, the masters ask for it. A takeover, a boot or the end of mfsctl in between shuts nobody out.
//! Each part begins when the facts show that the one before is done, whatever run did it.

use std::net::Ipv4Addr;

use crate::fact::HostFacts;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover::{MARK_MASTER_RELOAD, MARK_MASTER_RESTART};
use crate::inventory::model::{Node, Role};
use crate::step::moosefs::mfs_keys;
use crate::step::{Refusal, View, facts_of};

/// Marks of a chunkserver that has not read its settings yet.
pub const UNREAD: [&str; 3] = ["moosefs-chunkserver:reload", "moosefs-chunkserver:restart", mfs_keys::RECONNECT];

fn found<'a>(facts: &'a HostFacts, path: &str) -> Option<&'a str> {
    mfs_keys::setting(facts.files.content(path)?, "AUTH_CODE")
}

fn serving<'a>(view: &View<'a>) -> Option<&'a HostFacts> {
    facts_of(view.state, &view.active().name).filter(|facts| facts.moosefs.runs("mfsmaster"))
}

pub fn is_served(view: &View) -> bool {
    serving(view).is_some()
}

/// Whether a chunkserver is connected to the master that serves. One beside that master may speak to it from the virtual address.
pub fn is_connected(view: &View, node: &Node) -> bool {
    let port = layout::port_for_chunkservers(view.cluster);
    let is_beside = view.active().name == node.name;
    let is_its = |peer: &Ipv4Addr| *peer == node.address || (is_beside && *peer == view.cluster.vip.address);
    serving(view).and_then(|facts| facts.moosefs.peers.get(&port)).is_some_and(|peers| peers.iter().any(is_its))
}

/// What the masters are to ask for; `None` while it changes.
pub fn asked<'a>(view: &View<'a>) -> Result<Option<&'a str>, Refusal> {
    let wanted = view.cluster.moosefs.auth.expose();
    let Some(now) = serving(view).filter(|facts| facts.files.content(layout::MASTER_CFG).is_some()) else { return Ok(Some(wanted)) };
    let now = found(now, layout::MASTER_CFG);
    if now == Some(wanted) {
        return Ok(Some(wanted));
    }
    let (mut lacking, mut unseen) = (false, Vec::new());
    for node in view.cluster.with_role(Role::Chunkserver) {
        match facts_of(view.state, &node.name) {
            Some(facts) => lacking |= facts.moosefs.runs("mfschunkserver") && !has(facts, wanted),
            None if is_connected(view, node) => unseen.push(node.name.as_str()),
            None => {}
        }
    }
    let away = |node: &&Node| facts_of(view.state, &node.name).is_none();
    unseen.extend(view.cluster.masters().into_iter().filter(away).map(|node| node.name.as_str()));
    if now.is_some() && !unseen.is_empty() {
        let names = unseen.join(", ");
        return Err(Refusal {
            found: format!("moosefs.auth has changed, and {names} cannot be reached or is not part of this run: it would be locked out"),
            fix: "provision all masters and chunkservers in one run; or write the old moosefs.auth into the inventory".to_owned(),
        });
    }
    Ok((!lacking && unseen.is_empty()).then_some(wanted))
}

fn has(facts: &HostFacts, wanted: &str) -> bool {
    found(facts, layout::CHUNKSERVER_CFG) == Some(wanted) && !UNREAD.iter().any(|mark| facts.pending.contains(*mark))
}

/// Whether a chunkserver with the inventory's code may connect, whichever master serves then.
pub fn is_accepted(view: &View) -> bool {
    let wanted = view.cluster.moosefs.auth.expose();
    let accepts = |node: &Node| {
        let Some(facts) = facts_of(view.state, &node.name) else { return false };
        let unread = [MARK_MASTER_RELOAD, MARK_MASTER_RESTART].iter().any(|mark| facts.pending.contains(*mark));
        // Where there is no file yet, one with that code comes.
        !unread && found(facts, layout::MASTER_CFG).is_none_or(|code| code == wanted)
    };
    view.cluster.masters().into_iter().all(accepts)
}

/// What stands in mfschunkserver.cfg before its turn: while it is connected, its own. With another one it would connect again, and
/// all chunkservers at once.
pub fn kept<'a>(view: &View<'a>) -> Option<&'a str> {
    let wanted = view.cluster.moosefs.auth.expose();
    let facts = view.facts;
    let stays = facts.moosefs.runs("mfschunkserver") && facts.files.content(layout::CHUNKSERVER_CFG).is_some();
    if !stays || (is_accepted(view) && !is_connected(view, view.node)) {
        return Some(wanted);
    }
    found(facts, layout::CHUNKSERVER_CFG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::secret::Secret;
    use crate::step::Outcome;
    use crate::step::testing::{World, show, step};

    const SERVERS: [&str; 3] = ["node3", "node4", "node5"];

    fn plan(world: &World, node: &str, name: &str) -> Outcome {
        world.plan(node, step(name))
    }

    fn act(world: &mut World, node: &str, name: &str) -> String {
        show(&world.act(node, step(name)))
    }

    /// A cluster that serves with the code `auth-code`, whose inventory has another one now.
    fn changed() -> World {
        let mut world = World::new();
        for node in ["node1", "node2"] {
            act(&mut world, node, "master-config");
        }
        for node in SERVERS {
            act(&mut world, node, "chunkserver-config");
            world.runs(node, "mfschunkserver");
        }
        world.joined(&SERVERS);
        world.cluster.moosefs.auth = Secret::new("new-code");
        world
    }

    fn code<'a>(world: &'a World, node: &str, path: &str) -> Option<&'a str> {
        found(world.state[node].as_ref().unwrap(), path)
    }

    /// Each line is what a run that is cut off right after it leaves behind: every chunkserver could connect to either master.
    #[test]
    fn a_new_code_shuts_nobody_out_at_any_moment() {
        let mut world = changed();
        let waits = |world: &World, node: &str| matches!(plan(world, node, "chunkserver-auth"), Outcome::Unchanged(why) if why.contains("when both"));
        let open = act(&mut world, "node1", "master-config");
        assert!(open.contains("without an AUTH_CODE until every chunkserver has the new one") && !open.contains("| AUTH_CODE"), "{open}");
        assert!(waits(&world, "node3"), "the standby would refuse it");
        act(&mut world, "node2", "master-config");
        world.facts("node1").pending.insert(MARK_MASTER_RELOAD.to_owned());
        assert!(waits(&world, "node3"), "the master has not read it");
        world.facts("node1").pending.clear();
        for node in SERVERS {
            assert_eq!(code(&world, "node1", layout::MASTER_CFG), None);
            assert!(matches!(plan(&world, node, "chunkserver-config"), Outcome::Unchanged(_)), "it would connect with all others at once");
            let changed = act(&mut world, node, "chunkserver-auth");
            assert!(changed.contains("| AUTH_CODE = new-code") && changed.contains("marks [\"moosefs-chunkserver:reload\"]"), "{changed}");
            let connects = changed.contains("connect it to the master") && changed.contains("clears [\"moosefs-chunkserver:reload\"]");
            assert!(connects, "{changed}");
            assert!(matches!(plan(&world, node, "chunkserver-auth"), Outcome::Unchanged(_)));
        }
        world.facts("node5").pending.insert(UNREAD[0].to_owned());
        assert!(act(&mut world, "node1", "master-config").contains("no AUTH_CODE until"), "one has not read it");
        world.facts("node5").pending.clear();
        for node in ["node1", "node2"] {
            act(&mut world, node, "master-config");
            assert_eq!(code(&world, node, layout::MASTER_CFG), Some("new-code"));
        }
        assert!(matches!(plan(&world, "node3", "chunkserver-config"), Outcome::Unchanged(_)));
    }

    #[test]
    fn nothing_begins_while_somebody_would_be_left_out() {
        for (node, connected, refused) in [("node4", true, true), ("node4", false, false), ("node2", true, true)] {
            let mut world = changed();
            if !connected {
                world.facts("node1").moosefs.peers.clear();
            }
            world.state.insert(node.to_owned(), Err("no route".to_owned()));
            let outcome = plan(&world, "node1", "master-config");
            assert_eq!(matches!(&outcome, Outcome::Refused(why) if why.found.contains(node)), refused, "{node}: {}", show(&outcome));
            // Begun already, it stays as it is.
            world.cluster.moosefs.auth = Secret::new("auth-code");
            assert!(!matches!(plan(&world, "node1", "master-config"), Outcome::Refused(_)));
        }
    }

    #[test]
    fn one_that_is_shut_out_already_gets_the_code_at_once() {
        let mut world = changed();
        world.cluster.moosefs.auth = Secret::new("auth-code");
        let wrong = world.facts("node3").files.content(layout::CHUNKSERVER_CFG).unwrap().replace("auth-code", "other");
        world.file("node3", layout::CHUNKSERVER_CFG, &wrong, 0o640);
        assert!(!show(&plan(&world, "node3", "chunkserver-config")).contains("| AUTH_CODE = auth-code"), "it is connected");
        assert!(show(&plan(&world, "node3", "chunkserver-auth")).contains("after its other changes"), "its owner differs");
        world.facts("node1").moosefs.peers.clear();
        assert!(show(&plan(&world, "node3", "chunkserver-config")).contains("| AUTH_CODE = auth-code"));
    }

    #[test]
    fn a_new_or_stopped_cluster_needs_no_detour() {
        let mut world = changed();
        world.facts("node1").moosefs.processes.clear();
        assert!(show(&plan(&world, "node1", "master-config")).contains("| AUTH_CODE = new-code"));
        world.facts("node3").moosefs.processes.clear();
        assert!(show(&plan(&world, "node3", "chunkserver-config")).contains("| AUTH_CODE = new-code"));
    }
}
