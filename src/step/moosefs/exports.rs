//! mfsexports.cfg: who may mount what. No inventory has an empty list: at a reload that would take every client's rights away.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover::{MARK_MASTER_RELOAD, MARK_MASTER_RESTART};
use crate::inventory::model::{Cluster, Export, Mount, Node, Role};
use crate::inventory::rule;
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::client;
use crate::step::{Action, ClusterState, Outcome, Refusal, StepDef, View, active_master, facts_of};

const TEMPLATE: &str = include_str!("../../../playbooks/files/mfsexports.cfg.j2");
const MARKS: [&str; 2] = [MARK_MASTER_RELOAD, MARK_MASTER_RESTART];

pub const STEPS: &[StepDef] =
    &[StepDef { name: "exports", about: "mfsexports.cfg: networks, paths, options, passwords", plan: |v| exports(v).into() }];

pub(in crate::step) fn exports(view: &View) -> Result<Outcome, Refusal> {
    let old = earlier(view);
    let mut actions: Vec<Action> = file::ensure(view, exports_cfg(view, &old)?)?.into_iter().collect();
    if let Some(action) = actions.first_mut() {
        if !old.is_empty() {
            action.title.push_str(", with the old passwords too, until every client uses the new ones");
        }
        let lost = lost(view, &old);
        if !lost.is_empty() {
            action.title.push_str(&format!(", which takes away {}", lost.join(", ")));
        }
    }
    forget_marks(view, &mut actions);
    let both = "old passwords stay valid until every client uses the new ones";
    Ok(Outcome::from_actions(actions, if old.is_empty() { "mfsexports.cfg is correct" } else { both }))
}

fn exports_cfg(view: &View, old: &[Export]) -> Result<ManagedFile, Refusal> {
    let all: Vec<&Export> = view.cluster.exports.iter().chain(old).collect();
    let lines: Vec<Value> = all.iter().copied().map(line).collect();
    let content = template::render("mfsexports.cfg.j2", TEMPLATE, json!({ "cluster": view.cluster.name, "lines": lines }))?;
    let file = ManagedFile::new(layout::EXPORTS_CFG, content).mode(0o640).owned("root", "mfs").marks(MARK_MASTER_RELOAD);
    Ok(all.iter().filter_map(|e| e.password.as_ref()).fold(file, ManagedFile::secret))
}

/// Lines with passwords that the inventory no longer has, while a client is still to change from them: at a reload mfsmaster cuts off
/// everybody whose password fits no line (mfsmaster/matoclserv.c, `matoclserv_reload_sessions`). Each allows what it did: options of
/// another export could allow more. The active master's file tells, so that a new standby has them too. A line that needed no password
/// stays too, but only where a master serves by it: a package's sample opens everything to everybody.
fn earlier(view: &View) -> Vec<Export> {
    let active = active_text(view.cluster, view.state);
    let text = active.or(view.facts.files.content(layout::EXPORTS_CFG)).unwrap_or_default();
    old_lines(view.cluster, view.state, text).into_iter().map(|(old, _)| old).collect()
}

/// What clients can mount by the lines of the master that serves, and no longer by the new ones: those who use it are cut off at the
/// reload. An inventory that is a week old does not know the latest tenant.
fn lost(view: &View, old: &[Export]) -> Vec<String> {
    let text = view.facts.files.content(layout::EXPORTS_CFG).filter(|_| view.facts.moosefs.runs("mfsmaster")).unwrap_or_default();
    let stays = |network: &str, path: &str| view.cluster.exports.iter().chain(old).any(|e| e.network == network && e.path == path);
    let place = |line: &str| {
        let mut words = line.split_whitespace();
        let (network, path) = (words.next().filter(|word| !word.starts_with('#'))?, words.next()?);
        (!stays(network, path)).then(|| format!("{path} from {network}"))
    };
    text.lines().filter_map(place).collect()
}

fn active_text<'a>(cluster: &Cluster, state: &'a ClusterState) -> Option<&'a str> {
    facts_of(state, &active_master(cluster, state).name)?.files.content(layout::EXPORTS_CFG)
}

/// Each with the clients that it stays for.
fn old_lines<'a>(cluster: &'a Cluster, state: &ClusterState, text: &str) -> Vec<(Export, BTreeSet<&'a str>)> {
    let same_place = |one: &Export, other: &Export| one.network == other.network && one.path == other.path;
    let serves = facts_of(state, &active_master(cluster, state).name).is_some_and(|f| f.moosefs.runs("mfsmaster"));
    let stays_for = |found: &Export| -> BTreeSet<&'a str> {
        let here: Vec<&Export> = cluster.exports.iter().filter(|e| same_place(e, found)).collect();
        if here.iter().any(|e| e.password == found.password) || (found.password.is_none() && !serves) {
            return BTreeSet::new();
        }
        let uses = |m: &Mount| m.present && m.password.is_some() && here.iter().any(|e| e.password == m.password);
        let waits = |node: &&Node| node.mounts.iter().any(|m| uses(m) && !client::is_settled(state, node, m));
        cluster.with_role(Role::Client).filter(waits).map(|node| node.name.as_str()).collect()
    };
    let lines = text.lines().filter_map(read_line).map(|old| (stays_for(&old), old));
    lines.filter(|(clients, _)| !clients.is_empty()).map(|(clients, old)| (old, clients)).collect()
}

/// Whom old passwords stay valid for, in a sentence; `None` where there are none.
pub fn old_passwords(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let old = old_lines(cluster, state, active_text(cluster, state)?);
    let clients: BTreeSet<&str> = old.into_iter().flat_map(|(_, clients)| clients).collect();
    let names = clients.into_iter().collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| {
        format!("old passwords of exports, and access without one, stay valid until `mfsctl provision` sees the new ones in use on {names}")
    })
}

/// A line of mfsexports.cfg; `None` when its password is a digest, or cannot be written again.
fn read_line(line: &str) -> Option<Export> {
    let [network, path, options] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let password = options.split(',').find_map(|option| option.strip_prefix("password="));
    if options.contains("md5pass=") || password.is_some_and(|p| rule::export_password(p).is_err()) {
        return None;
    }
    let options = options.split(',').filter(|option| !option.starts_with("password=")).map(str::to_owned).collect();
    Some(Export { network: network.to_owned(), path: path.to_owned(), options, password: password.map(Secret::new) })
}

fn line(export: &Export) -> Value {
    let mut options = export.options.clone();
    if let Some(password) = &export.password {
        options.push(format!("password={}", password.expose()));
    }
    if options.is_empty() {
        options.push("ro".to_owned());
    }
    json!({ "network": export.network, "path": export.path, "options": options.join(",") })
}

/// Where no master runs nothing has to take the new files up: the next start reads them. So marks just set, or left
/// over, are removed, unless a master started meanwhile.
pub(in crate::step) fn forget_marks(view: &View, actions: &mut Vec<Action>) {
    if view.facts.moosefs.runs("mfsmaster") {
        return;
    }
    let set = actions.iter().filter_map(Action::file).flat_map(|file| &file.marks);
    let marks: BTreeSet<String> = set.chain(view.pending.iter()).filter(|m| MARKS.contains(&m.as_str())).cloned().collect();
    if marks.is_empty() {
        return;
    }
    let idle = ["sh", "-c", "! grep -qsx mfsmaster /proc/[0-9]*/comm"];
    let action = Action::run("clear the pending reload: no master runs here", ["true"]);
    actions.push(marks.into_iter().fold(action.only_if("no mfsmaster runs here", idle), Action::clears));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, actions, show, step};

    fn serving() -> World {
        let mut world = World::new();
        world.runs("node1", "mfsmaster");
        world
    }

    #[test]
    fn lines_in_order_with_passwords_masked_elsewhere() {
        let mut world = serving();
        world.cluster.exports.push(Export { network: "*".into(), path: ".".into(), options: vec!["rw".into()], password: None });
        world.cluster.exports.push(Export { network: "10.0.0.1".into(), path: "/a".into(), options: vec![], password: None });
        let outcome = world.plan("node1", exports);
        insta::assert_snapshot!(show(&outcome));
        assert_eq!(actions(&outcome)[0].file().unwrap().secrets.len(), 1);
    }

    #[test]
    fn an_old_password_stays_valid_until_every_client_uses_the_new_one() {
        let mut world = serving();
        let mount = |world: &mut World| {
            for name in ["client-files", "client-mounts"] {
                world.act("node7", step(name));
            }
        };
        world.act("node1", exports);
        mount(&mut world);
        world.mounted("node7", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        world.cluster.exports[0].password = Some(Secret::new("another"));
        for node in ["node6", "node7", "node8"] {
            world.node(node).mounts[0].password = Some(Secret::new("another"));
        }
        let both = |world: &World| {
            let text = show(&world.plan("node1", exports));
            assert!(text.contains("maproot=0,password=another"), "{text}");
            text.contains("maproot=0,password=export-password")
        };
        assert!(both(&world));
        let outcome = world.plan("node1", exports);
        assert_eq!(actions(&outcome)[0].file().unwrap().secrets.len(), 2, "the old one is masked too");
        let mut later = World { cluster: world.cluster.clone(), state: world.state.clone(), ..World::new() };
        later.act("node1", exports);
        assert!(matches!(later.plan("node1", exports), Outcome::Unchanged(why) if why.contains("old passwords stay valid")));
        // Its file is written, but it could not be mounted again: somebody uses it.
        mount(&mut world);
        world.facts("node7").pending.insert("mount-mnt-mfs:remount".into());
        assert!(both(&world));
        world.facts("node7").pending.clear();
        assert!(!both(&world));
        world.state.insert("node8".into(), Err("no route".into()));
        assert!(both(&world), "nobody knows what it uses");
    }

    #[test]
    fn an_old_password_allows_what_it_did_on_a_new_master_too() {
        let mut world = World::new();
        let guests = Export { options: vec!["ro".into()], password: Some(Secret::new("guests-old")), ..world.cluster.exports[0].clone() };
        world.cluster.exports.push(guests);
        world.act("node1", exports);
        world.cluster.exports[1].password = Some(Secret::new("guests-new"));
        world.state.insert("node8".into(), Err("no route".into()));
        let lines = |node: &str| -> Vec<String> {
            let text = show(&world.plan(node, exports));
            text.lines().filter(|line| line.contains("password=")).map(|line| line.trim_start_matches([' ', '|']).to_owned()).collect()
        };
        let wanted = ["rw,alldirs,maproot=0,password=export-password", "ro,password=guests-new", "ro,password=guests-old"];
        assert_eq!(lines("node1"), wanted.map(|options| format!("172.16.0.0/24\t/\t{options}")));
        assert_eq!(lines("node2"), lines("node1"), "its file is not written yet");
        assert!(old_passwords(&world.cluster, &world.state).unwrap().ends_with("in use on node8"));
        world.state = World::new().state;
        assert_eq!(old_passwords(&world.cluster, &world.state), None);
    }

    /// At the reload mfsmaster would cut off every mount that has no password yet.
    #[test]
    fn a_first_password_cuts_nobody_off() {
        let mut world = serving();
        let password = world.cluster.exports[0].password.take();
        world.act("node1", exports);
        world.cluster.exports[0].password = password;
        let open = |world: &World| show(&world.plan("node1", exports)).lines().any(|line| line.ends_with("rw,alldirs,maproot=0"));
        assert!(!open(&world), "no client has it mounted");
        world.state.insert("node8".into(), Err("no route".into()));
        assert!(open(&world), "nobody knows what it uses");
        world.facts("node1").moosefs.processes.clear();
        assert!(!open(&world), "no master serves by that file");
    }

    #[test]
    fn the_plan_says_what_clients_lose() {
        let mut world = serving();
        let tenant = Export { path: "/business9".into(), ..world.cluster.exports[0].clone() };
        world.cluster.exports.push(tenant);
        world.settle("node1", exports);
        world.cluster.exports.pop();
        let text = show(&world.plan("node1", exports));
        assert!(text.contains("mfsexports.cfg, which takes away /business9 from 172.16.0.0/24\n"), "{text}");
    }

    #[test]
    fn nothing_is_left_pending_where_no_master_runs() {
        let mut world = World::new();
        let outcome = world.settle("node2", exports);
        let [_, forget] = actions(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(forget.clears, ["moosefs-master:reload"]);
        assert!(forget.is_guarded());
        world.pending.insert("moosefs-master:restart".into());
        assert_eq!(actions(&world.plan("node2", exports))[0].clears, ["moosefs-master:restart"]);
    }
}
