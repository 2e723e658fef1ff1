//! Decides which `AUTH_CODE` masters and chunkservers get while the code is rotated. The entry
//! points are [`master_auth_code`] and [`chunkserver_auth_code`].
//!
//! A chunkserver needs the master's code only when it connects (mfsmaster/matocsserv.c,
//! `matocsserv_register`). MooseFS accepts one code at a time, so the rotation follows MooseFS's
//! own instructions for introducing a code: both masters stop requiring one, the chunkservers get
//! the new code, and then the masters require it. A failover, a reboot or an interruption of mfsctl
//! in between locks nobody out. Each phase begins when the facts show that the previous one is
//! complete, whichever run completed it.

use moosefs::config::read_setting;

use crate::fact::HostFacts;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::{MASTER_RELOAD_MARKER, MASTER_RESTART_MARKER};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::step::{StepRefusal, StepView, facts_of};

/// Returns the markers that show that `server` has not yet read its changed configuration.
pub fn unread_config_markers(server: Chunkserver) -> [String; 3] {
    ["reload", "restart", "reconnect"].map(|operation| server.files().marker(operation))
}

/// Returns the `AUTH_CODE` that the configuration file at `path` sets, if any.
fn configured_auth_code<'a>(facts: &'a HostFacts, path: &str) -> Option<&'a str> {
    read_setting(facts.files.content(path)?, "AUTH_CODE")
}

/// Returns the facts of the active master, or `None` if they are unknown or mfsmaster does not run
/// there.
fn serving_master_facts<'a>(view: &StepView<'a>) -> Option<&'a HostFacts> {
    facts_of(view.state, &view.active_master().name)
        .filter(|facts| facts.moosefs.is_running("mfsmaster"))
}

/// Returns whether mfsmaster is known to run on the active master.
pub fn is_master_running(view: &StepView) -> bool {
    serving_master_facts(view).is_some()
}

/// Returns whether a chunkserver on `node` is connected to the active master.
pub fn is_chunkserver_connected(view: &StepView, node: &Node) -> bool {
    count_connected_chunkservers(view, node) > 0
}

/// Returns how many chunkservers on `node` are connected to the active master. Those on that
/// master's own machine may connect from the virtual IP.
pub fn count_connected_chunkservers(view: &StepView, node: &Node) -> usize {
    let port = moosefs_layout::port_for_chunkservers(view.cluster);
    let vip = (view.active_master().name == node.name).then_some(view.cluster.vip.address);
    serving_master_facts(view)
        .map_or(0, |facts| facts.moosefs.connection_count(port, node.addresses().chain(vip)))
}

/// Returns the `AUTH_CODE` that the masters should require. Returns `None` if the inventory requires
/// none, and during a rotation, while a running chunkserver may still lack the new code.
///
/// Refuses to begin a rotation if a master or a connected chunkserver was not surveyed, because it
/// would be locked out.
pub fn master_auth_code<'a>(view: &StepView<'a>) -> Result<Option<&'a str>, StepRefusal> {
    let Some(expected) = view.cluster.moosefs.required_auth_code() else { return Ok(None) };
    let Some(current) = serving_master_facts(view)
        .filter(|facts| facts.files.content(moosefs_layout::MASTER_CFG).is_some())
    else {
        return Ok(Some(expected));
    };

    let current = configured_auth_code(current, moosefs_layout::MASTER_CFG);
    if current == Some(expected) {
        return Ok(Some(expected));
    }

    let mut any_lacks_code = false;
    let mut unsurveyed = Vec::new();
    for node in view.cluster.nodes_with_role(NodeRole::Chunkserver) {
        match facts_of(view.state, &node.name) {
            Some(facts) => {
                any_lacks_code |= node.chunkservers().any(|server| {
                    facts.is_chunkserver_running(server)
                        && !has_loaded_auth_code(facts, server, expected)
                })
            }
            None if is_chunkserver_connected(view, node) => unsurveyed.push(node.name.as_str()),
            None => {}
        }
    }

    let is_unsurveyed = |node: &&Node| facts_of(view.state, &node.name).is_none();
    unsurveyed.extend(
        view.cluster.masters().into_iter().filter(is_unsurveyed).map(|node| node.name.as_str()),
    );
    if current.is_some() && !unsurveyed.is_empty() {
        let names = unsurveyed.join(", ");
        return Err(StepRefusal {
            found: format!(
                "moosefs.auth has changed, and {names} cannot be reached or is not part of this \
                 run: it would be locked out"
            ),
            fix:
                "provision all masters and chunkservers in one run; or write the old moosefs.auth \
                 into the inventory"
                    .to_owned(),
        });
    }
    Ok((!any_lacks_code && unsurveyed.is_empty()).then_some(expected))
}

/// Returns whether a chunkserver's configuration has the code `expected` and the chunkserver has
/// read that configuration.
fn has_loaded_auth_code(facts: &HostFacts, server: Chunkserver, expected: &str) -> bool {
    configured_auth_code(facts, &server.files().config()) == Some(expected)
        && !unread_config_markers(server).iter().any(|marker| facts.pending.contains(marker))
}

/// Returns whether both masters would accept a chunkserver that has the inventory's code.
pub fn masters_accept_new_code(view: &StepView) -> bool {
    let expected = view.cluster.moosefs.auth.expose();
    let accepts = |node: &Node| {
        let Some(facts) = facts_of(view.state, &node.name) else { return false };
        let unread = [MASTER_RELOAD_MARKER, MASTER_RESTART_MARKER]
            .iter()
            .any(|marker| facts.pending.contains(*marker));
        // A master that has no configuration file yet gets one with that code.
        !unread
            && configured_auth_code(facts, moosefs_layout::MASTER_CFG)
                .is_none_or(|code| code == expected)
    };
    view.cluster.masters().into_iter().all(accepts)
}

/// Returns the `AUTH_CODE` that `chunkserver-config` should write to `mfschunkserver.cfg`, or
/// `None` for no code.
///
/// A running chunkserver keeps its current code while it is connected, or while the masters do not
/// accept the new one. A changed code makes it reconnect, which must not happen on all chunkservers
/// at once, so `chunkserver-auth` changes it later. In a conversion, they all read it while no master
/// serves. If the inventory requires no code, each chunkserver keeps what it has.
pub fn chunkserver_auth_code<'a>(view: &StepView<'a>, server: Chunkserver) -> Option<&'a str> {
    let path = server.files().config();
    let Some(expected) = view.cluster.moosefs.required_auth_code() else {
        return configured_auth_code(view.facts, &path);
    };
    if view.options.conversion.is_some() {
        return Some(expected);
    }

    let facts = view.facts;
    let is_running = facts.is_chunkserver_running(server) && facts.files.content(&path).is_some();
    if !is_running || (masters_accept_new_code(view) && !is_chunkserver_connected(view, view.node))
    {
        return Some(expected);
    }
    configured_auth_code(facts, &path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::secret::Secret;
    use crate::step::StepOutcome;
    use crate::step::testing::{StepFixture, render_outcome, step_planner};

    const SERVERS: [&str; 3] = ["node3", "node4", "node5"];

    fn plan_named_step(world: &StepFixture, node: &str, name: &str) -> StepOutcome {
        world.plan(node, step_planner(name))
    }

    /// Plans the step, applies its file writes to the facts and returns the plan as text.
    fn apply_named_step(world: &mut StepFixture, node: &str, name: &str) -> String {
        render_outcome(&world.plan_and_apply(node, step_planner(name)))
    }

    #[test]
    fn a_cluster_that_requires_no_code_gets_none() {
        let mut world = StepFixture::new();
        world.cluster.moosefs.require_auth = false;
        world.set_file("node3", moosefs_layout::CHUNKSERVER_CFG, "AUTH_CODE = own\n", 0o640);

        assert_eq!(master_auth_code(&world.view("node1")), Ok(None));
        assert_eq!(
            chunkserver_auth_code(&world.view("node3"), world.chunkserver("node3")),
            Some("own")
        );
        assert_eq!(chunkserver_auth_code(&world.view("node4"), world.chunkserver("node4")), None);
        assert_eq!(plan_named_step(&world, "node3", "chunkserver-auth").actions().len(), 0);
    }

    /// Returns a cluster that serves with the code `auth-code` while its inventory has a new one.
    fn cluster_with_changed_code() -> StepFixture {
        let mut world = StepFixture::new();
        for node in ["node1", "node2"] {
            apply_named_step(&mut world, node, "master-config");
        }
        for node in SERVERS {
            apply_named_step(&mut world, node, "chunkserver-config");
            world.add_process(node, "mfschunkserver");
        }
        world.connect_chunkservers(&SERVERS);
        world.cluster.moosefs.auth = Secret::new("new-code");
        world
    }

    fn auth_code_on_node<'a>(world: &'a StepFixture, node: &str, path: &str) -> Option<&'a str> {
        configured_auth_code(world.state[node].as_ref().unwrap(), path)
    }

    /// A run may be interrupted after any of these steps, and every chunkserver must still be able
    /// to connect to either master.
    #[test]
    fn code_rotation_never_locks_out_a_chunkserver() {
        let mut world = cluster_with_changed_code();
        let waits = |world: &StepFixture, node: &str| {
            matches!(plan_named_step(world, node, "chunkserver-auth"),
                StepOutcome::Unchanged(reason) if reason.contains("when both"))
        };
        let open = apply_named_step(&mut world, "node1", "master-config");
        assert!(
            open.contains("without an AUTH_CODE until every chunkserver has the new one")
                && !open.contains("| AUTH_CODE"),
            "{open}"
        );
        assert!(waits(&world, "node3"), "the standby would refuse it");

        apply_named_step(&mut world, "node2", "master-config");
        world.facts_mut("node1").pending.insert(MASTER_RELOAD_MARKER.to_owned());
        assert!(waits(&world, "node3"), "the master has not read it");
        world.facts_mut("node1").pending.clear();
        for node in SERVERS {
            assert_eq!(auth_code_on_node(&world, "node1", moosefs_layout::MASTER_CFG), None);
            assert!(
                matches!(
                    plan_named_step(&world, node, "chunkserver-config"),
                    StepOutcome::Unchanged(_)
                ),
                "it would connect with all others at once"
            );

            let changed = apply_named_step(&mut world, node, "chunkserver-auth");
            assert!(
                changed.contains("| AUTH_CODE = new-code")
                    && changed.contains("marks [\"moosefs-chunkserver:reload\"]"),
                "{changed}"
            );

            let connects = changed.contains("reconnect the chunkserver")
                && changed.contains("clears [\"moosefs-chunkserver:reload\"]");
            assert!(connects, "{changed}");
            assert!(matches!(
                plan_named_step(&world, node, "chunkserver-auth"),
                StepOutcome::Unchanged(_)
            ));
        }

        world.facts_mut("node5").pending.insert("moosefs-chunkserver:reload".to_owned());
        assert!(
            apply_named_step(&mut world, "node1", "master-config").contains("no AUTH_CODE until"),
            "one has not read it"
        );

        world.facts_mut("node5").pending.clear();
        for node in ["node1", "node2"] {
            apply_named_step(&mut world, node, "master-config");
            assert_eq!(
                auth_code_on_node(&world, node, moosefs_layout::MASTER_CFG),
                Some("new-code")
            );
        }

        assert!(matches!(
            plan_named_step(&world, "node3", "chunkserver-config"),
            StepOutcome::Unchanged(_)
        ));
    }

    #[test]
    fn rotation_is_refused_if_an_unreachable_node_would_be_locked_out() {
        for (node, connected, refused) in
            [("node4", true, true), ("node4", false, false), ("node2", true, true)]
        {
            let mut world = cluster_with_changed_code();
            if !connected {
                world.facts_mut("node1").moosefs.peers.clear();
            }

            world.state.insert(node.to_owned(), Err("no route".to_owned()));
            let outcome = plan_named_step(&world, "node1", "master-config");
            assert_eq!(
                matches!(&outcome, StepOutcome::Refused(reason) if reason.found.contains(node)),
                refused,
                "{node}: {}",
                render_outcome(&outcome)
            );

            // With an unchanged code, the unreachable node is no reason to refuse.
            world.cluster.moosefs.auth = Secret::new("auth-code");
            assert!(!matches!(
                plan_named_step(&world, "node1", "master-config"),
                StepOutcome::Refused(_)
            ));
        }
    }

    #[test]
    fn locked_out_chunkserver_gets_the_code_immediately() {
        let mut world = cluster_with_changed_code();
        world.cluster.moosefs.auth = Secret::new("auth-code");
        let wrong = world
            .facts_mut("node3")
            .files
            .content(moosefs_layout::CHUNKSERVER_CFG)
            .unwrap()
            .replace("auth-code", "other");
        world.set_file("node3", moosefs_layout::CHUNKSERVER_CFG, &wrong, 0o640);
        assert!(
            !render_outcome(&plan_named_step(&world, "node3", "chunkserver-config"))
                .contains("| AUTH_CODE = auth-code"),
            "it is connected"
        );
        assert!(
            render_outcome(&plan_named_step(&world, "node3", "chunkserver-auth"))
                .contains("after its other changes"),
            "its owner differs"
        );

        world.facts_mut("node1").moosefs.peers.clear();
        assert!(
            render_outcome(&plan_named_step(&world, "node3", "chunkserver-config"))
                .contains("| AUTH_CODE = auth-code")
        );
    }

    #[test]
    fn stopped_cluster_gets_the_new_code_directly() {
        let mut world = cluster_with_changed_code();
        world.facts_mut("node1").moosefs.processes.clear();
        assert!(
            render_outcome(&plan_named_step(&world, "node1", "master-config"))
                .contains("| AUTH_CODE = new-code")
        );
        world.facts_mut("node3").moosefs.processes.clear();
        assert!(
            render_outcome(&plan_named_step(&world, "node3", "chunkserver-config"))
                .contains("| AUTH_CODE = new-code")
        );
    }
}
