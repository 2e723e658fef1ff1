//! The step that writes `mfsexports.cfg`, which controls who may mount what. The entry point is
//! [`plan_exports`].
//!
//! An inventory never has an empty list of exports, which would revoke every client's access at the
//! next reload.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::fact::capability::ExternalProgram;
use crate::fact::unmanaged::config::parse_exports_config;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::high_availability::{MASTER_RELOAD_MARKER, MASTER_RESTART_MARKER};
use crate::inventory::layout::moosefs::{
    self as moosefs_layout, OWN_EXPORTS_HEADING, split_exports,
};
use crate::inventory::model::{
    ClientMount, Cluster, ExportRule, KEEP_ATTRIBUTES_OPTION, Node, NodeRole,
};
use crate::inventory::password::{format_export_option, is_same_password, password_digest};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::version_limits::supports_export_disable;
use crate::step::moosefs::{client, daemon};
use crate::step::{
    ClusterState, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, active_master,
    facts_of,
};

const TEMPLATE: &str = include_str!("../../../playbooks/files/mfsexports.cfg.j2");
/// The line before each export whose network follows from the inventory's machines.
const IMPLICIT_COMMENT: &str = "# For machines of the inventory:\n";
const MASTER_MARKERS: [&str; 2] = [MASTER_RELOAD_MARKER, MASTER_RESTART_MARKER];

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "exports",
    description: "mfsexports.cfg: networks, paths, options, passwords",
    plan: |v| plan_exports(v).into(),
}];

/// Plans `exports`: writes `mfsexports.cfg`, keeping old passwords valid until every client uses
/// the new ones.
pub(in crate::step) fn plan_exports(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let old = transitional_exports(view);
    let mut actions: Vec<HostAction> =
        file::ensure_file(view, render_exports_cfg(view, &old)?)?.into_iter().collect();
    if let Some(action) = actions.first_mut() {
        if !old.is_empty() {
            action
                .title
                .push_str(", with the old passwords too, until every client uses the new ones");
        }
        let revoked = revoked_exports(view, &old);
        if !revoked.is_empty() {
            action.title.push_str(&format!(", which revokes access to {}", revoked.join(", ")));
        }
    }

    clear_markers_if_master_stopped(view, &mut actions);
    let rotation_note = "old passwords stay valid until every client uses the new ones";
    Ok(StepOutcome::from_actions(
        actions,
        if old.is_empty() { "mfsexports.cfg is correct" } else { rotation_note },
    ))
}

/// Renders `mfsexports.cfg` from the inventory's exports, followed by the `transitional` ones
/// and mfsctl's own.
fn render_exports_cfg(
    view: &StepView,
    transitional: &[ExportRule],
) -> Result<ManagedFile, StepRefusal> {
    let own = view.cluster.own_exports();
    let mut users = [&view.cluster.exports, transitional].concat();

    // Such a master would complain about the default option, and has no attribute to protect.
    if view.facts.version_of(ExternalProgram::Master).is_some_and(|v| !supports_export_disable(v)) {
        for export in &mut users {
            export.options.retain(|option| option != KEEP_ATTRIBUTES_OPTION);
        }
    }

    let user_lines = users.iter().map(|export| {
        export_template_value(export, if export.is_implicit { IMPLICIT_COMMENT } else { "" })
    });
    let own_lines = own.iter().enumerate().map(|(at, export)| {
        export_template_value(export, if at == 0 { OWN_EXPORTS_HEADING } else { "" })
    });
    let lines = Vec::from_iter(user_lines.chain(own_lines));

    let content = template::render_template(
        "mfsexports.cfg.j2",
        TEMPLATE,
        json!({ "cluster": view.cluster.name, "lines": lines }),
    )?;
    let file = ManagedFile::new(moosefs_layout::EXPORTS_CFG, content)
        .with_mode(0o640)
        .with_owner("root", "mfs")
        .with_marker(MASTER_RELOAD_MARKER);
    let mut passwords: Vec<&Secret> =
        users.iter().chain(&own).filter_map(|export| export.password.as_ref()).collect();
    passwords.dedup();
    Ok(passwords.into_iter().fold(file, ManagedFile::with_secret))
}

/// The users' exports that a cluster has, and those that the step `exports` replaces them with.
pub struct ExportChange {
    pub current: Vec<ExportRule>,
    pub planned: Vec<ExportRule>,
}

impl ExportChange {
    /// Returns `None` for a cluster whose masters have no exports from mfsctl yet.
    pub fn observe(cluster: &Cluster, state: &ClusterState) -> Option<Self> {
        let active = active_master(cluster, state);
        let text = [active, cluster.peer(active)].into_iter().find_map(|master| {
            let text = facts_of(state, &master.name)?.files.content(moosefs_layout::EXPORTS_CFG);
            text.filter(|text| text.contains(SIGNATURE))
        })?;

        let transitional = outdated_exports_in_use(cluster, state, text);
        let planned = cluster.exports.iter().cloned();
        Some(Self {
            current: parse_installed_exports(text),
            planned: planned.chain(transitional.into_iter().map(|(export, _)| export)).collect(),
        })
    }

    /// Returns the exports that admit somebody whom the planned ones and those in `removed` do not.
    /// Those that only follow the inventory's machines are left out.
    pub fn narrowed(&self, removed: &[ExportRule]) -> Vec<&ExportRule> {
        let kept = [&self.planned, removed].concat();
        let explicit = self.current.iter().filter(|export| !export.is_implicit);
        explicit.filter(|export| !kept.contains(export) && !export.is_covered_by(&kept)).collect()
    }
}

/// Parses the users' exports in a file that mfsctl has written.
fn parse_installed_exports(text: &str) -> Vec<ExportRule> {
    let mut exports = Vec::new();
    for (at, part) in split_exports(text).0.split(IMPLICIT_COMMENT).enumerate() {
        let mut lines = parse_exports_config(part).0;
        if let Some(first) = lines.first_mut() {
            first.is_implicit = at > 0;
        }
        exports.extend(lines);
    }
    exports
}

/// Returns the existing exports whose passwords the inventory no longer has, but which a client may
/// still use.
///
/// At a reload, mfsmaster disconnects every client whose password matches no line
/// (mfsmaster/matoclserv.c, `matoclserv_reload_sessions`). Each old export keeps its own options,
/// because those of another export could allow more. They are read from the active master's file,
/// so that a new standby gets them too. An export without a password is kept as well, but only
/// while a master is running, because a package's sample file opens everything to everybody.
fn transitional_exports(view: &StepView) -> Vec<ExportRule> {
    let active = active_master_exports_cfg(view.cluster, view.state);
    let text = active.or(view.facts.files.content(moosefs_layout::EXPORTS_CFG)).unwrap_or_default();
    outdated_exports_in_use(view.cluster, view.state, text)
        .into_iter()
        .map(|(old, _)| old)
        .collect()
}

/// Returns the exports, as `PATH from NETWORK`, that this node's running master offers and the new
/// file does not. Their clients are disconnected at the reload. This happens if an outdated
/// inventory lacks the latest tenant.
fn revoked_exports(view: &StepView, transitional: &[ExportRule]) -> Vec<String> {
    let text = view
        .facts
        .files
        .content(moosefs_layout::EXPORTS_CFG)
        .filter(|_| view.facts.moosefs.is_running("mfsmaster"))
        .unwrap_or_default();
    let kept = [&view.cluster.exports, transitional].concat();

    let mut current = parse_exports_config(text).0;
    current.retain(|export| {
        !kept.iter().any(|e| e.network == export.network && e.path == export.path)
            && !export.is_covered_by(&kept)
    });
    current.iter().map(|export| format!("{} from {}", export.path, export.network)).collect()
}

/// Returns the content of `mfsexports.cfg` on the active master, if it is known.
fn active_master_exports_cfg<'a>(cluster: &Cluster, state: &'a ClusterState) -> Option<&'a str> {
    facts_of(state, &active_master(cluster, state).name)?.files.content(moosefs_layout::EXPORTS_CFG)
}

/// Returns the exports in `exports_cfg` whose password differs from the inventory's, each with the
/// names of the clients that may still depend on it. Exports without such clients are left out.
fn outdated_exports_in_use<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
    exports_cfg: &str,
) -> Vec<(ExportRule, BTreeSet<&'a str>)> {
    let same_place = |first: &ExportRule, second: &ExportRule| {
        let is_same_network =
            first.network == second.network || (first.is_implicit && second.is_implicit);
        is_same_network && first.path == second.path
    };
    let serves = facts_of(state, &active_master(cluster, state).name)
        .is_some_and(|f| f.moosefs.is_running("mfsmaster"));
    let has_password = |export: &ExportRule, password: &Option<Secret>| {
        is_same_password(export.password.as_ref(), password.as_ref())
    };
    let dependent_clients = |existing: &ExportRule| -> BTreeSet<&'a str> {
        let same_place_exports: Vec<&ExportRule> =
            cluster.exports.iter().filter(|e| same_place(e, existing)).collect();
        if same_place_exports.iter().any(|e| has_password(e, &existing.password))
            || (existing.password.is_none() && !serves)
        {
            return BTreeSet::new();
        }

        let uses = |m: &ClientMount| {
            m.present
                && m.password.is_some()
                && same_place_exports.iter().any(|e| has_password(e, &m.password))
        };
        let has_outdated_mount = |node: &&Node| {
            node.mounts.iter().any(|m| uses(m) && !client::has_no_outdated_password(state, node, m))
        };
        cluster
            .nodes_with_role(NodeRole::Client)
            .filter(has_outdated_mount)
            .map(|node| node.name.as_str())
            .collect()
    };
    let lines =
        parse_installed_exports(exports_cfg).into_iter().map(|old| (dependent_clients(&old), old));
    lines.filter(|(clients, _)| !clients.is_empty()).map(|(clients, old)| (old, clients)).collect()
}

/// Returns a sentence that names the clients for which old export passwords are still valid, or
/// `None` if there are none.
pub fn old_passwords_notice(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let old = outdated_exports_in_use(cluster, state, active_master_exports_cfg(cluster, state)?);
    let clients: BTreeSet<&str> = old.into_iter().flat_map(|(_, clients)| clients).collect();
    let names = clients.into_iter().collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "old export passwords and passwordless access stay valid until `mfsctl provision` sees \
             the new passwords in use on {names}"
        )
    })
}

/// Returns whether `after` gives an export another password than it has in `before`. Both are the
/// content of `mfsexports.cfg`. A new export, or an export's first password, does not count.
pub fn replaces_export_password(before: &str, after: &str) -> bool {
    let mut known_passwords: BTreeMap<(String, String), Vec<[u8; 16]>> = BTreeMap::new();
    for export in parse_exports_config(before).0 {
        if let Some(password) = export.password {
            known_passwords
                .entry((export.network, export.path))
                .or_default()
                .push(password_digest(&password));
        }
    }

    parse_exports_config(after).0.into_iter().any(|export| {
        let known = known_passwords.get(&(export.network, export.path));
        known
            .zip(export.password)
            .is_some_and(|(known, password)| !known.contains(&password_digest(&password)))
    })
}

/// Returns the template variables for one export's line and the `comment` before it. An export with neither options nor a
/// password gets `ro`.
fn export_template_value(export: &ExportRule, comment: &str) -> Value {
    let mut options = export.options.clone();
    options.extend(export.password.as_ref().map(format_export_option));
    if options.is_empty() {
        options.push("ro".to_owned());
    }
    json!({ "comment": comment, "network": export.network, "path": export.path, "options": options.join(",") })
}

/// Appends an action that clears the master's reload and restart markers if no mfsmaster runs on
/// this node, because its next start reads the new files anyway. A guard keeps the markers if a
/// master has started in the meantime.
pub(in crate::step) fn clear_markers_if_master_stopped(
    view: &StepView,
    actions: &mut Vec<HostAction>,
) {
    if view.facts.moosefs.is_running("mfsmaster") {
        return;
    }
    let new_markers = actions.iter().filter_map(HostAction::file).flat_map(|file| &file.markers);
    let markers: BTreeSet<String> = new_markers
        .chain(view.pending_markers.iter())
        .filter(|m| MASTER_MARKERS.contains(&m.as_str()))
        .cloned()
        .collect();

    if markers.is_empty() {
        return;
    }
    let idle = ["sh", "-c", daemon::CHECK_NO_MASTER_RUNS];
    let action = HostAction::run("clear the pending reload: no master runs here", ["true"]);
    actions.push(
        markers
            .into_iter()
            .fold(action.only_if("no mfsmaster runs here", idle), HostAction::clears_marker),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, planned_actions, render_outcome, step_planner};

    fn cluster_with_running_master() -> StepFixture {
        let mut world = StepFixture::new();
        world.add_process("node1", "mfsmaster");
        world
    }

    #[test]
    fn only_another_password_for_an_existing_export_is_a_replacement() {
        let before = "* /a rw,password=new\n* /a rw,password=in-use\n* /open rw\n";
        for (after, expected) in [
            ("* /a rw,password=leaked\n", true),
            ("* /a ro,password=new\n", false),
            ("* /a rw,password=new\n* /b rw,password=other\n", false),
            ("* /open rw,password=first\n", false),
        ] {
            assert_eq!(replaces_export_password(before, after), expected, "{after}");
        }
    }

    #[test]
    fn exports_are_written_in_order_and_passwords_are_marked_secret() {
        let mut world = cluster_with_running_master();
        world.cluster.exports.push(ExportRule {
            is_implicit: false,
            network: "*".into(),
            path: ".".into(),
            options: vec!["rw".into()],
            password: None,
        });
        world.cluster.exports.push(ExportRule {
            is_implicit: false,
            network: "10.0.0.1".into(),
            path: "/a".into(),
            options: vec![],
            password: None,
        });

        let outcome = world.plan("node1", plan_exports);
        insta::assert_snapshot!(render_outcome(&outcome));
        assert_eq!(planned_actions(&outcome)[0].file().unwrap().secrets.len(), 2);
    }

    #[test]
    fn an_old_password_stays_valid_until_every_client_uses_the_new_one() {
        let mut world = cluster_with_running_master();
        let mount = |world: &mut StepFixture| {
            for name in ["client-files", "client-mounts"] {
                world.plan_and_apply("node7", step_planner(name));
            }
        };
        world.plan_and_apply("node1", plan_exports);
        mount(&mut world);
        world.add_mount("node7", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        world.cluster.exports[0].password = Some(Secret::new("another"));
        for node in ["node6", "node7", "node8"] {
            world.node_mut(node).mounts[0].password = Some(Secret::new("another"));
        }

        let both = |world: &StepFixture| {
            let text = render_outcome(&world.plan("node1", plan_exports));
            assert!(text.contains("maproot=0,password=another"), "{text}");
            text.contains("maproot=0,password=export-password")
        };
        assert!(both(&world));

        let outcome = world.plan("node1", plan_exports);
        assert_eq!(
            planned_actions(&outcome)[0].file().unwrap().secrets.len(),
            3,
            "the old one is masked too"
        );

        let mut later = StepFixture {
            cluster: world.cluster.clone(),
            state: world.state.clone(),
            ..StepFixture::new()
        };
        later.plan_and_apply("node1", plan_exports);
        assert!(matches!(later.plan("node1", plan_exports), StepOutcome::Unchanged(reason)
                if reason.contains("old passwords stay valid")));

        // The client's file is written, but the mount is in use and could not be remounted.
        mount(&mut world);
        world.facts_mut("node7").pending.insert("mount-mnt-mfs:remount".into());
        assert!(both(&world));

        world.facts_mut("node7").pending.clear();
        assert!(!both(&world));
        world.state.insert("node8".into(), Err("no route".into()));
        assert!(both(&world), "nobody knows what it uses");
    }

    #[test]
    fn a_digest_is_written_masked_and_replaced_like_a_password() {
        const DIGITS: &str = "c8dae1c50e092f3d877192fc555b1dcf";
        let mut world = cluster_with_running_master();
        world.state.insert("node8".into(), Err("no route".into()));
        let mut write_with = |password: &str| {
            let password = Some(Secret::new(password));
            world.cluster.exports[0].password.clone_from(&password);
            world.node_mut("node8").mounts[0].password = password;
            let outcome = world.plan("node1", plan_exports);
            world.plan_and_apply("node1", plan_exports);
            planned_actions(&outcome)[0].file().unwrap().clone()
        };

        assert!(write_with("sesame").content.contains("password=sesame\n"));
        let file = write_with(&format!("md5 {DIGITS}"));
        assert!(file.content.contains(&format!("maproot=0,md5pass={DIGITS}\n")));
        assert!(!file.content.contains("sesame"), "both forms are one password");

        let file = write_with("another");
        assert!(file.content.contains(DIGITS), "node8 may still use it");
        assert!(file.secrets.contains(&Secret::new(DIGITS)));
    }

    #[test]
    fn old_password_keeps_its_options_on_both_masters() {
        let mut world = StepFixture::new();
        let guests = ExportRule {
            options: vec!["ro".into()],
            password: Some(Secret::new("guests-old")),
            ..world.cluster.exports[0].clone()
        };
        world.cluster.exports.push(guests);
        world.plan_and_apply("node1", plan_exports);
        world.cluster.exports[1].password = Some(Secret::new("guests-new"));
        world.state.insert("node8".into(), Err("no route".into()));

        let lines = |node: &str| -> Vec<String> {
            let text = render_outcome(&world.plan(node, plan_exports));
            text.lines()
                .take_while(|line| !line.contains(OWN_EXPORTS_HEADING.trim()))
                .filter(|line| line.contains("password="))
                .map(|line| line.trim_start_matches([' ', '|']).to_owned())
                .collect()
        };
        let expected = [
            "rw,alldirs,maproot=0,password=export-password",
            "ro,password=guests-new",
            "ro,password=guests-old",
        ];
        assert_eq!(lines("node1"), expected.map(|options| format!("172.16.0.0/24\t/\t{options}")));
        assert_eq!(lines("node2"), lines("node1"), "its file is not written yet");
        assert!(
            old_passwords_notice(&world.cluster, &world.state)
                .unwrap()
                .ends_with("in use on node8")
        );

        world.state = StepFixture::new().state;
        assert_eq!(old_passwords_notice(&world.cluster, &world.state), None);
    }

    /// At the reload, mfsmaster would disconnect every mount that has no password yet.
    #[test]
    fn adding_a_first_password_disconnects_no_client() {
        let mut world = cluster_with_running_master();
        let password = world.cluster.exports[0].password.take();
        world.plan_and_apply("node1", plan_exports);
        world.cluster.exports[0].password = password;
        let open = |world: &StepFixture| {
            render_outcome(&world.plan("node1", plan_exports))
                .lines()
                .any(|line| line.ends_with("rw,alldirs,maproot=0"))
        };
        assert!(!open(&world), "no client has it mounted");
        world.state.insert("node8".into(), Err("no route".into()));
        assert!(open(&world), "nobody knows what it uses");
        world.facts_mut("node1").moosefs.processes.clear();
        assert!(!open(&world), "no master serves by that file");
    }

    #[test]
    fn plan_names_the_revoked_exports() {
        let mut world = cluster_with_running_master();
        let tenant = ExportRule {
            path: "/business9".into(),
            ..world.cluster.exports[0].for_network("10.9.0.0/24")
        };
        world.cluster.exports.push(tenant);
        world.apply_and_assert_converged("node1", plan_exports);
        world.cluster.exports.pop();
        let text = render_outcome(&world.plan("node1", plan_exports));
        assert!(
            text.contains("mfsexports.cfg, which revokes access to /business9 from 10.9.0.0/24\n"),
            "{text}"
        );
    }

    #[test]
    fn markers_are_cleared_where_no_master_runs() {
        let mut world = StepFixture::new();
        let outcome = world.apply_and_assert_converged("node2", plan_exports);
        let [_, forget] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(forget.cleared_markers, ["moosefs-master:reload"]);
        assert!(forget.is_guarded());
        world.pending_markers.insert("moosefs-master:restart".into());
        assert_eq!(
            planned_actions(&world.plan("node2", plan_exports))[0].cleared_markers,
            ["moosefs-master:restart"]
        );
    }
}
