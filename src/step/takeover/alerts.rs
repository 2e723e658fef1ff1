//! Alerts: the sender, its settings and units on both masters; all of it gone where nobody is to be told.

#[cfg(test)]
mod tests;

use serde_json::json;

use crate::inventory::layout::alerts as at;
use crate::inventory::layout::takeover::HA_PROGRAM;
use crate::inventory::secret::Secret;
use crate::remote::shell::quote;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::takeover::ha::program;
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] =
    &[StepDef { name: "alerts", about: "Takeovers and faults are reported by mail and webhook", plan: |v| plan(v).into() }];

const CONF: &str = include_str!("../../../playbooks/files/mfs-alert.conf");
const PATH_UNIT: &str = include_str!("../../../playbooks/files/mfs-alert.path");
const SERVICE_UNIT: &str = include_str!("../../../playbooks/files/mfs-alert.service");

/// The command. The sender is a part of the program for the masters.
pub const SCRIPT: &str =
    concat!(include_str!("../../../playbooks/files/mfs-alert.sh"), include_str!("../../../playbooks/files/generation.sh"));

fn plan(view: &View) -> Result<Outcome, Refusal> {
    if view.cluster.notify.is_empty() {
        return Ok(remove(view));
    }
    let mut actions = file::actions(view, files(view)?)?;
    // The program that the command calls comes with the takeover's files, which `--only` may leave out.
    if !program::is_installed(view) {
        let has_it = ["sh", "-c", r#"[ "$("$1" version)" = "$2" ]"#, "mfsctl", HA_PROGRAM, program::VERSION];
        let guard = |action: Action| action.require("this mfsctl's program is on the node (`mfsctl provision` writes it)", has_it);
        actions = actions.into_iter().map(|action| if action.writes_file(at::SCRIPT) { guard(action) } else { action }).collect();
    }
    if view.cluster.notify.ca.is_none() && file::stands(view.facts, at::CA) {
        actions.push(Action::run("remove certificates that are no longer wanted", ["rm", "-f", "--", at::CA]));
    }
    let path = view.facts.units.get(at::PATH_UNIT);
    if !path.is_enabled() {
        // Makes systemd read its unit files again, too.
        actions.push(Action::run("start alerts at boot", ["systemctl", "enable", at::PATH_UNIT]));
    } else {
        actions.extend(daemon::read_again(view, &[at::PATH_UNIT, at::SERVICE_UNIT], &actions));
    }
    if view.pending.contains(at::MARK) || !path.is_active() {
        // A sender at work is stopped, and started again by what waits.
        if path.exists() {
            actions.push(Action::run("stop the sender that has the old settings", ["systemctl", "stop", at::SERVICE_UNIT]));
        }
        actions.push(Action::run("start alerts", ["systemctl", "restart", at::PATH_UNIT]).clears(at::MARK));
    }
    Ok(Outcome::from_actions(actions, receivers(view)))
}

/// Who gets alerts, in a few words without a secret.
fn receivers(view: &View) -> String {
    let notify = &view.cluster.notify;
    let mut ways = Vec::new();
    if !notify.to.is_empty() {
        ways.push(format!("{} receivers through {} mail accounts", notify.to.len(), notify.smtp.len()));
    }
    if notify.webhook.is_some() {
        ways.push("a webhook".to_owned());
    }
    format!("reports to {}", ways.join(" and "))
}

fn files(view: &View) -> Result<Vec<ManagedFile>, Refusal> {
    let notify = &view.cluster.notify;
    let shown = |secret: Option<&Secret>| quote(secret.map(Secret::expose).unwrap_or_default());
    let accounts: Vec<_> = notify
        .smtp
        .iter()
        .map(|a| {
            json!({
                "host": quote(&a.host), "port": a.port, "security": quote(&a.security), "from": quote(&a.from),
                "user": quote(a.user.as_deref().unwrap_or_default()), "password": shown(a.password.as_ref()),
            })
        })
        .collect();
    let webhook = notify.webhook.as_ref();
    let headers: Vec<String> = webhook.iter().flat_map(|w| &w.headers).map(|h| quote(h.expose())).collect();
    let context = json!({
        "node": quote(&view.node.name), "cluster": quote(&view.cluster.name), "to": quote(&notify.to.join(" ")), "accounts": accounts,
        "hook": shown(webhook.map(|w| &w.url)), "token": shown(webhook.and_then(|w| w.token.as_ref())),
        "headers": headers, "ca": quote(if notify.ca.is_some() { at::CA } else { "" }),
    });
    let mut conf = ManagedFile::new(at::CONF, template::render("mfs-alert.conf", CONF, context)?).mode(0o600).marks(at::MARK);
    for secret in notify.secrets() {
        // As it stands in the file, too.
        conf = conf.secret(&Secret::new(quote(secret.expose()))).secret(&secret);
    }
    let mut files = vec![
        ManagedFile::new(at::SCRIPT, SCRIPT).mode(0o755).marks(at::MARK),
        conf,
        ManagedFile::new(at::SERVICE_UNIT_FILE, SERVICE_UNIT).marks(at::MARK),
        ManagedFile::new(at::PATH_UNIT_FILE, PATH_UNIT).marks(at::MARK),
    ];
    if let Some(ca) = &notify.ca {
        files.push(ManagedFile::new(at::CA, format!("{}\n", ca.expose().trim_end())).marks(at::MARK));
    }
    Ok(files)
}

/// Takes everything away, the unit first, so that nothing is dropped where nobody looks.
fn remove(view: &View) -> Outcome {
    let path = view.facts.units.get(at::PATH_UNIT);
    let there: Vec<&str> = at::FILES.into_iter().filter(|file| file::stands(view.facts, file)).collect();
    if there.is_empty() && !path.is_active() && !path.is_enabled() {
        return Outcome::Unchanged("the inventory has no `notify`".to_owned());
    }
    let mut actions = Vec::new();
    if path.exists() {
        let argv = daemon::stop_for_good(&[at::PATH_UNIT, at::SERVICE_UNIT]);
        actions.push(Action::run("stop the alerts: the inventory has no `notify`", argv));
    }
    // What was replaced by a newer one may hold an old password.
    let previous = there.iter().map(|file| format!("{file}.mfsctl-previous"));
    let gone = there.iter().map(|file| (*file).to_owned()).chain(previous).chain([at::RUN_DIR, at::VAR_DIR].map(str::to_owned));
    actions.push(Action::run("remove the files of the alerts", ["rm", "-rf", "--"].map(str::to_owned).into_iter().chain(gone)));
    actions.push(Action::run("make systemd read its unit files again", ["systemctl", "daemon-reload"]).clears(at::MARK));
    Outcome::Do(actions)
}
