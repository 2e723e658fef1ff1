//! The vote service of a witness: a socket unit that starts the program.

use serde_json::json;

use super::voters::voters;
use super::{WITNESS_SCRIPT, port, program, seal, settings, warn_of_older};
use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Role;
use crate::inventory::secret::Secret;
use crate::remote::shell::quote;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::{daemon, leaving};
use crate::step::{Action, Outcome, Refusal, View};

const CONF: &str = include_str!("../../../../playbooks/files/mfs-witness.conf");
const SOCKET: &str = include_str!("../../../../playbooks/files/mfs-witness.socket");
const SERVICE: &str = include_str!("../../../../playbooks/files/mfs-witness@.service");
/// Ends the unit with the file `$1`, and deletes all these files with their earlier versions, that one last.
const DELETE: &str = r#"socket=$1
shift
[ ! -e "$socket" ] || { systemctl disable "${socket##*/}" && systemctl stop "${socket##*/}"; } || exit
for file in "$@" "$socket"; do rm -rf -- "$file.mfsctl-previous" "$file" || exit; done
systemctl daemon-reload"#;

/// What a witness has on it: nothing of it may stay on a node that was removed.
const FILES: [&str; 6] =
    [at::WITNESS_SOCKET_FILE, at::WITNESS_CONF, at::WITNESS_SCRIPT, at::PROGRAM_DIR, at::WITNESS_SERVICE_FILE, at::WITNESS_DIR];

/// Whether a node has the vote service, and the secret with it.
pub fn is_installed(facts: &HostFacts) -> bool {
    FILES.iter().any(|path| file::stands(facts, path))
}

/// The vote service of a node that was removed ends when the masters do not need its vote any more.
fn removed(view: &View) -> Outcome {
    if !is_installed(view.facts) {
        return Outcome::Unchanged(leaving::REMOVED.to_owned());
    }
    if !settings::is_asked_by_nobody(view) {
        return Outcome::Unchanged("this node was removed, but the masters still need its vote".to_owned());
    }
    let title = "delete the vote service, which has the masters' secret";
    Outcome::Do(vec![Action::run(title, daemon::script(DELETE, &FILES)).clears(at::MARK_WITNESS)])
}

pub fn plan(view: &View) -> Result<Outcome, Refusal> {
    if leaving::has_left_for_good(view) {
        return Ok(removed(view));
    }
    let mut actions: Vec<Action> = program::plan(view)?.into_iter().collect();
    actions.extend(file::actions(view, files(view)?)?);
    warn_of_older(&mut actions);
    let both = !seal::earlier(view).is_empty();
    if let Some(action) = actions.iter_mut().find(|action| both && action.writes_file(at::WITNESS_CONF)) {
        action.title.push_str(", with the old secret too, until both masters use the new one");
    }
    // From when it was a witness before: it may name a master that is long dead, and a majority of such words stops the one that serves.
    // Masters that are told of it meanwhile need a majority of the earlier witnesses too.
    let remembers = matches!(view.facts.files.get(at::WITNESS_DIR), Some(FileFact::Directory(_)));
    if remembers && settings::is_asked_by_nobody(view) {
        actions.insert(0, Action::run("delete the vote it gave when it was a witness before", ["rm", "-rf", at::WITNESS_DIR]));
    }
    let unit = view.facts.units.get(at::WITNESS_SOCKET);
    let start = !unit.is_active() || view.pending.contains(at::MARK_WITNESS) || daemon::wrote(&actions, at::WITNESS_SOCKET_FILE);
    if !unit.is_enabled() {
        // Enabling makes systemd read its files again.
        let enable = ["sh", "-c", r#"systemctl enable "$1" && systemctl restart "$1""#, "mfsctl", at::WITNESS_SOCKET];
        actions.push(Action::run("start the vote service, now and at boot", enable).clears(at::MARK_WITNESS));
    } else {
        actions.extend(daemon::read_again(view, &[at::WITNESS_SOCKET], &actions));
        let restart = || Action::run("start the vote service", ["systemctl", "restart", at::WITNESS_SOCKET]).clears(at::MARK_WITNESS);
        actions.extend(start.then(restart));
    }
    let count = voters(view).count();
    Ok(Outcome::from_actions(actions, format!("one of {count} witnesses, answering on port {}", view.cluster.ha.witness_port)))
}

fn files(view: &View) -> Result<Vec<ManagedFile>, Refusal> {
    let (cluster, ha) = (view.cluster, &view.cluster.ha);
    let earlier = seal::earlier(view);
    let all: Vec<&str> = earlier.iter().map(Secret::expose).collect();
    let masters = cluster.with_role(Role::Master).map(|master| (master.address.to_string(), master.name.as_str()));
    let (addresses, names): (Vec<String>, Vec<&str>) = masters.unzip();
    let conf = json!({
        "secret": quote(ha.witness_secret.expose()), "masters": quote(&addresses.join(" ")), "nodes": quote(&names.join(" ")),
        "resource": quote(&cluster.drbd.resource), "earlier": if all.is_empty() { String::new() } else { quote(&all.join(" ")) },
    });
    let settings = ManagedFile::new(at::WITNESS_CONF, template::render("mfs-witness.conf", CONF, conf)?).mode(0o600);
    let settings = earlier.iter().chain([&ha.witness_secret]).fold(settings, ManagedFile::secret);
    let socket = json!({ "resource": cluster.drbd.resource, "address": view.node.address, "ports": port::of_witness(view) });
    Ok(vec![
        ManagedFile::new(at::WITNESS_SCRIPT, WITNESS_SCRIPT).mode(0o755),
        settings,
        ManagedFile::new(at::WITNESS_SOCKET_FILE, template::render("mfs-witness.socket", SOCKET, socket)?).marks(at::MARK_WITNESS),
        ManagedFile::new(at::WITNESS_SERVICE_FILE, SERVICE),
    ])
}
