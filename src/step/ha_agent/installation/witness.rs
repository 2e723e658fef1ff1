//! Installs or removes the vote service of a witness, a socket unit that starts the node program.
//! The entry point is [`plan_witness`].

use remote::shell::shell_quote;
use serde_json::json;

use super::voters::voting_witnesses;
use super::{
    WITNESS_WRAPPER_SCRIPT, annotate_downgrades, settings, witness_port, witness_secret,
    witness_state,
};
use crate::fact::HostFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::NodeRole;
use crate::inventory::secret::Secret;
use crate::plural::format_count;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::{daemon, departure};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView, node_program};

const CONFIG_TEMPLATE: &str = include_str!("../../../../playbooks/files/mfs-witness.conf");
const SOCKET_TEMPLATE: &str = include_str!("../../../../playbooks/files/mfs-witness.socket");
const SERVICE_UNIT: &str = include_str!("../../../../playbooks/files/mfs-witness@.service");
/// Disables and stops the socket unit whose file is `$1`, and deletes all given paths with their
/// backups. The unit's file is deleted last.
const UNINSTALL_SCRIPT: &str = r#"socket=$1
shift
[ ! -e "$socket" ] || { systemctl disable "${socket##*/}" && systemctl stop "${socket##*/}"; } || exit
for file in "$@" "$socket"; do rm -rf -- "$file.mfsctl-previous" "$file" || exit; done
systemctl daemon-reload"#;

/// The paths that belong to the vote service. None of them may remain on a node that was removed.
const INSTALLED_PATHS: [&str; 6] = [
    ha_layout::WITNESS_SOCKET_FILE,
    ha_layout::WITNESS_CONF,
    ha_layout::WITNESS_SCRIPT,
    ha_layout::PROGRAM_DIR,
    ha_layout::WITNESS_SERVICE_FILE,
    ha_layout::WITNESS_DIR,
];

/// Returns whether a node has any part of the vote service, which includes the witness secret.
pub fn is_installed(facts: &HostFacts) -> bool {
    INSTALLED_PATHS.iter().any(|path| file::path_exists(facts, path))
}

/// Plans the deletion of the vote service on a node that was removed from the cluster, once the
/// masters no longer need its vote.
fn plan_removed_witness(view: &StepView) -> StepOutcome {
    if !is_installed(view.facts) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    if !settings::is_witness_unused(view) {
        return StepOutcome::Unchanged(
            "this node was removed, but the masters still need its vote".to_owned(),
        );
    }
    let title = "delete the vote service, which has the masters' secret";
    StepOutcome::Actions(vec![
        HostAction::run(title, daemon::script_command(UNINSTALL_SCRIPT, &INSTALLED_PATHS))
            .clears_marker(ha_layout::WITNESS_RESTART_MARKER),
    ])
}

/// Plans the step `witness`, which installs, updates and starts the vote service, or deletes it on
/// a node that was removed from the cluster.
pub fn plan_witness(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if departure::stays_removed(view) {
        return Ok(plan_removed_witness(view));
    }
    let mut actions = witness_state::initialize_witness_state(view);
    actions.extend(node_program::ensure_node_program(view)?);
    actions.extend(file::ensure_files(view, render_witness_files(view)?)?);
    annotate_downgrades(&mut actions);

    let has_old_secrets = !witness_secret::old_secrets_for_witness(view).is_empty();
    if let Some(action) = actions
        .iter_mut()
        .find(|action| has_old_secrets && action.writes_file(ha_layout::WITNESS_CONF))
    {
        action.title.push_str(", with the old secret too, until both masters use the new one");
    }

    let unit = view.facts.units.get(ha_layout::WITNESS_SOCKET);
    let needs_restart = !unit.is_active()
        || view.pending_markers.contains(ha_layout::WITNESS_RESTART_MARKER)
        || actions.iter().any(|action| action.sets_marker(ha_layout::WITNESS_RESTART_MARKER));
    if !unit.is_enabled() {
        // Enabling also makes systemd reload its unit files.
        let enable = [
            "sh",
            "-c",
            r#"systemctl enable "$1" && systemctl restart "$1""#,
            "mfsctl",
            ha_layout::WITNESS_SOCKET,
        ];
        actions.push(
            HostAction::run("start the vote service, now and at boot", enable)
                .clears_marker(ha_layout::WITNESS_RESTART_MARKER),
        );
    } else {
        actions.extend(daemon::daemon_reload_if_needed(
            view,
            &[ha_layout::WITNESS_SOCKET],
            &actions,
        ));
        let restart = || {
            HostAction::run(
                "start the vote service",
                ["systemctl", "restart", ha_layout::WITNESS_SOCKET],
            )
            .clears_marker(ha_layout::WITNESS_RESTART_MARKER)
        };
        actions.extend(needs_restart.then(restart));
    }

    let witnesses = format_count(voting_witnesses(view).count(), "witness");
    let port = view.cluster.ha.witness_port;
    Ok(StepOutcome::from_actions(
        actions,
        format!("answering on port {port}; the cluster has {witnesses}"),
    ))
}

/// Renders the files of the vote service: its script, its settings with the accepted secrets, and
/// its socket and service units.
fn render_witness_files(view: &StepView) -> Result<Vec<ManagedFile>, StepRefusal> {
    let cluster = view.cluster;
    let ha = &view.cluster.ha;
    let old_secrets = witness_secret::old_secrets_for_witness(view);
    let exposed_secrets: Vec<&str> = old_secrets.iter().map(Secret::expose).collect();
    let earlier = if exposed_secrets.is_empty() {
        String::new()
    } else {
        shell_quote(&exposed_secrets.join(" "))
    };

    let masters = cluster
        .nodes_with_role(NodeRole::Master)
        .map(|master| (master.address.to_string(), master.name.as_str()));
    let (addresses, names): (Vec<String>, Vec<&str>) = masters.unzip();
    let conf = json!({
        "secret": shell_quote(ha.witness_secret.expose()),
        "masters": shell_quote(&addresses.join(" ")),
        "nodes": shell_quote(&names.join(" ")),
        "resource": shell_quote(&cluster.drbd.resource),
        "earlier": earlier,
    });

    let settings = ManagedFile::new(
        ha_layout::WITNESS_CONF,
        template::render_template("mfs-witness.conf", CONFIG_TEMPLATE, conf)?,
    )
    .with_mode(0o600);
    let settings =
        old_secrets.iter().chain([&ha.witness_secret]).fold(settings, ManagedFile::with_secret);
    let socket = json!({
        "resource": cluster.drbd.resource,
        "address": view.node.address,
        "ports": witness_port::ports_for_witness(view),
    });
    Ok(vec![
        ManagedFile::new(ha_layout::WITNESS_SCRIPT, WITNESS_WRAPPER_SCRIPT).with_mode(0o755),
        settings,
        ManagedFile::new(
            ha_layout::WITNESS_SOCKET_FILE,
            template::render_template("mfs-witness.socket", SOCKET_TEMPLATE, socket)?,
        )
        .with_marker(ha_layout::WITNESS_RESTART_MARKER),
        ManagedFile::new(ha_layout::WITNESS_SERVICE_FILE, SERVICE_UNIT),
    ])
}
