//! Installs the alert sender with its settings and units on both masters, or removes it if the
//! inventory has no `notify`. The entry point is [`STEPS`].

use node_files::PREVIOUS_SUFFIX;
use remote::shell::shell_quote;
use serde_json::json;

use crate::inventory::layout::alerts as alert_layout;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::secret::Secret;
use crate::plural::format_count;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::node_program;
use crate::step::{ActionImpact, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "alerts",
    description: "Failovers and faults are reported by mail and webhook",
    plan: |v| plan_alerts(v).into(),
}];

const CONFIG_TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-alert.conf");
const PATH_UNIT: &str = include_str!("../../../playbooks/files/mfs-alert.path");
const SERVICE_UNIT: &str = include_str!("../../../playbooks/files/mfs-alert.service");

/// The `mfs-alert` command. It is a wrapper: the sender itself is part of the node program.
pub const ALERT_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/mfs-alert.sh"),
    include_str!("../../../playbooks/files/generation.sh")
);

/// Plans the step `alerts`, which writes the sender's files and enables or restarts its units. It
/// removes them if the inventory has no `notify`.
fn plan_alerts(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if view.cluster.notify.is_empty() {
        return Ok(plan_alert_removal(view));
    }
    let mut actions = file::ensure_files(view, render_alert_files(view)?)?;

    // The command calls the node program, which is installed with the HA agent's files. `--only`
    // may skip that step.
    if !node_program::is_installed(view) {
        let version_check = [
            "sh",
            "-c",
            r#"[ "$("$1" version)" = "$2" ]"#,
            "mfsctl",
            HA_PROGRAM,
            node_program::VERSION,
        ];
        let guard = |action: HostAction| {
            action.require(
                "this mfsctl's node program is installed (`mfsctl provision` installs it)",
                version_check,
            )
        };

        actions = actions
            .into_iter()
            .map(
                |action| {
                    if action.writes_file(alert_layout::SCRIPT) { guard(action) } else { action }
                },
            )
            .collect();
    }

    if view.cluster.notify.ca.is_none() && file::path_exists(view.facts, alert_layout::CA) {
        actions.push(HostAction::run(
            "remove certificates that are no longer needed",
            ["rm", "-f", "--", alert_layout::CA],
        ));
    }

    let path_unit = view.facts.units.get(alert_layout::PATH_UNIT);
    if !path_unit.is_enabled() {
        // Enabling also makes systemd reload its unit files.
        actions.push(HostAction::run(
            "start alerts at boot",
            ["systemctl", "enable", alert_layout::PATH_UNIT],
        ));
    } else {
        actions.extend(daemon::daemon_reload_if_needed(
            view,
            &[alert_layout::PATH_UNIT, alert_layout::SERVICE_UNIT],
            &actions,
        ));
    }

    if view.pending_markers.contains(alert_layout::RESTART_MARKER) || !path_unit.is_active() {
        // A running sender is stopped. Alerts that are still queued start it again.
        if path_unit.exists() {
            actions.push(HostAction::run(
                "stop the alert sender that has the old settings",
                ["systemctl", "stop", alert_layout::SERVICE_UNIT],
            ));
        }
        actions.push(
            HostAction::run("start alerts", ["systemctl", "restart", alert_layout::PATH_UNIT])
                .clears_marker(alert_layout::RESTART_MARKER),
        );
    }
    Ok(StepOutcome::from_actions(actions, describe_receivers(view)))
}

/// Describes who receives alerts, briefly and without secrets.
fn describe_receivers(view: &StepView) -> String {
    let notify = &view.cluster.notify;
    let mut channels = Vec::new();
    if !notify.to.is_empty() {
        channels.push(format!(
            "{} through {}",
            format_count(notify.to.len(), "receiver"),
            format_count(notify.smtp.len(), "mail account")
        ));
    }
    if notify.webhook.is_some() {
        channels.push("a webhook".to_owned());
    }
    format!("reports to {}", channels.join(" and "))
}

/// Renders the files of the alert sender: its command, settings, units and optional CA
/// certificates.
fn render_alert_files(view: &StepView) -> Result<Vec<ManagedFile>, StepRefusal> {
    let notify = &view.cluster.notify;
    let quote_secret =
        |secret: Option<&Secret>| shell_quote(secret.map(Secret::expose).unwrap_or_default());
    let accounts: Vec<_> = notify
        .smtp
        .iter()
        .map(|a| {
            json!({
                "host": shell_quote(&a.host),
                "port": a.port,
                "security": shell_quote(&a.security),
                "from": shell_quote(&a.from),
                "user": shell_quote(a.user.as_deref().unwrap_or_default()),
                "password": quote_secret(a.password.as_ref()),
            })
        })
        .collect();

    let webhook = notify.webhook.as_ref();
    let headers: Vec<String> =
        webhook.iter().flat_map(|w| &w.headers).map(|h| shell_quote(h.expose())).collect();
    let context = json!({
        "node": shell_quote(&view.node.name),
        "cluster": shell_quote(&view.cluster.name),
        "to": shell_quote(&notify.to.join(" ")),
        "accounts": accounts,
        "hook": quote_secret(webhook.map(|w| &w.url)),
        "token": quote_secret(webhook.and_then(|w| w.token.as_ref())),
        "heartbeat": notify.heartbeat.as_ref().map(|url| shell_quote(url.expose())),
        "headers": headers,
        "ca": shell_quote(if notify.ca.is_some() { alert_layout::CA } else { "" }),
    });

    let mut conf = ManagedFile::new(
        alert_layout::CONF,
        template::render_template("mfs-alert.conf", CONFIG_TEMPLATE, context)?,
    )
    .with_mode(0o600)
    .with_marker(alert_layout::RESTART_MARKER);
    for secret in notify.secrets() {
        // Mask the secret in its shell-quoted form too, which is how the file contains it.
        conf = conf.with_secret(&Secret::new(shell_quote(secret.expose()))).with_secret(&secret);
    }

    let mut files = vec![
        ManagedFile::new(alert_layout::SCRIPT, ALERT_SCRIPT)
            .with_mode(0o755)
            .with_marker(alert_layout::RESTART_MARKER),
        conf,
        ManagedFile::new(alert_layout::SERVICE_UNIT_FILE, SERVICE_UNIT)
            .with_marker(alert_layout::RESTART_MARKER),
        ManagedFile::new(alert_layout::PATH_UNIT_FILE, PATH_UNIT)
            .with_marker(alert_layout::RESTART_MARKER),
    ];

    if let Some(ca) = &notify.ca {
        files.push(
            ManagedFile::new(alert_layout::CA, format!("{}\n", ca.expose().trim_end()))
                .with_marker(alert_layout::RESTART_MARKER),
        );
    }
    Ok(files)
}

/// Plans the removal of the alert sender's units, files and directories. The units are stopped
/// first, so that no alert is queued where nothing reads it.
fn plan_alert_removal(view: &StepView) -> StepOutcome {
    let path_unit = view.facts.units.get(alert_layout::PATH_UNIT);
    let existing: Vec<&str> = alert_layout::FILES
        .into_iter()
        .filter(|file| file::path_exists(view.facts, file))
        .collect();
    if existing.is_empty() && !path_unit.is_active() && !path_unit.is_enabled() {
        return StepOutcome::Unchanged("the inventory has no `notify`".to_owned());
    }

    let mut actions = Vec::new();
    if path_unit.exists() {
        let argv = daemon::disable_and_stop_command(&[
            alert_layout::PATH_UNIT,
            alert_layout::SERVICE_UNIT,
        ]);
        actions.push(
            HostAction::run("stop the alerts: the inventory has no `notify`", argv)
                .with_impact(ActionImpact::Interrupts),
        );
    }

    // The backup of a replaced file may contain an old password.
    let previous = existing.iter().map(|file| format!("{file}{PREVIOUS_SUFFIX}"));
    let to_delete = existing
        .iter()
        .map(|file| (*file).to_owned())
        .chain(previous)
        .chain([alert_layout::RUN_DIR, alert_layout::VAR_DIR].map(str::to_owned));
    actions.push(HostAction::run(
        "remove the files of the alerts",
        ["rm", "-rf", "--"].map(str::to_owned).into_iter().chain(to_delete),
    ));
    actions.push(
        HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"])
            .clears_marker(alert_layout::RESTART_MARKER),
    );
    StepOutcome::Actions(actions)
}

#[cfg(test)]
mod tests {
    //! Tests the plans of the `alerts` step (files, restarts and removal), and that no secret is
    //! shown.

    use super::*;
    use crate::fact::file::FileFact;
    use crate::inventory::model::{SmtpAccount, WebhookConfig};
    use crate::step::ha_agent::installation;
    use crate::step::testing::{StepFixture, planned_actions, render_outcome};

    fn fixture_with_notify() -> StepFixture {
        let mut world = StepFixture::new();
        let account = SmtpAccount {
            host: "mail.example.com".into(),
            port: 587,
            security: "starttls".into(),
            user: Some("mfs".into()),
            password: Some(Secret::new("it's $HOME \"x\" `id`")),
            from: "mfs@example.com".into(),
        };

        let relay = SmtpAccount {
            host: "10.0.0.9".into(),
            port: 25,
            security: "none".into(),
            user: None,
            password: None,
            ..account.clone()
        };
        let url = Secret::new("https://hooks.example.com/T0/secret-path");
        let headers = vec![Secret::new("X-Key: header-secret"), Secret::new("X-Other: o\"ther")];
        world.cluster.notify.smtp = vec![account, relay];
        world.cluster.notify.to = vec!["ops@example.com".into(), "night@example.com".into()];
        world.cluster.notify.webhook =
            Some(WebhookConfig { url, token: Some(Secret::new("bearer-token")), headers });
        world.facts_mut("node1").node_program.version = Some(node_program::VERSION.to_owned());
        world
    }

    fn install_alerts(world: &mut StepFixture) {
        world.plan_and_apply("node1", plan_alerts);
        world.set_unit("node1", alert_layout::PATH_UNIT, "active", "enabled");
    }

    #[test]
    fn files_are_written_once() {
        let mut world = fixture_with_notify();
        let script = ALERT_SCRIPT.lines().map(|l| format!("    | {l}\n")).collect::<String>();
        insta::assert_snapshot!(
            render_outcome(&world.plan("node1", plan_alerts))
                .replace(&script, "    | <the script>\n")
        );
        install_alerts(&mut world);
        let outcome = world.plan("node1", plan_alerts);
        assert_eq!(
            render_outcome(&outcome),
            "unchanged: reports to 2 receivers through 2 mail accounts and a webhook\n"
        );
    }

    #[test]
    fn the_command_is_not_written_without_the_program_that_it_calls() {
        assert!(
            ALERT_SCRIPT.contains(&format!("\nexec {HA_PROGRAM} alert \"$@\"\n"))
                && ALERT_SCRIPT.ends_with(installation::GENERATION_LINE),
            "{ALERT_SCRIPT}"
        );
        let mut world = fixture_with_notify();
        world.facts_mut("node1").node_program.version = None;
        let outcome = world.plan("node1", plan_alerts);
        let guarded: Vec<&str> = planned_actions(&outcome)
            .iter()
            .filter(|action| action.is_guarded())
            .map(|action| action.title.as_str())
            .collect();
        assert_eq!(guarded, [format!("write {}", alert_layout::SCRIPT)]);
    }

    #[test]
    fn node_program_reads_special_characters_unchanged() {
        for value in [
            "it's $HOME \"x\" `id`",
            "one\n# two\r\nNODE=three\n",
            "'",
            "\\",
            "a\\'b\\\n",
            " \t",
            "#x",
            "a=b",
            "größe {{ 7*7 }}",
        ] {
            let mut world = fixture_with_notify();
            world.cluster.notify.smtp[0].password = Some(Secret::new(value));
            install_alerts(&mut world);
            let read = node::settings::parse_shell_assignments(
                world.facts_mut("node1").files.content(alert_layout::CONF).unwrap(),
            );
            let found = ["A1_PASSWORD", "A1_FROM", "A2_PASSWORD", "NODE", "HEADER2_SECRET"]
                .map(|name| read[name].as_str());
            assert_eq!(found, [value, "mfs@example.com", "", "node1", "X-Other: o\"ther"]);
        }
    }

    #[test]
    fn removing_notify_deletes_every_file_with_a_password() {
        let mut world = fixture_with_notify();
        install_alerts(&mut world);
        world.cluster.notify = crate::inventory::model::NotifyConfig::default();
        let outcome = world.plan("node1", plan_alerts);
        let text = render_outcome(&outcome);
        assert!(planned_actions(&outcome)[0].title.contains("stop the alerts"), "{text}");

        for gone in [
            alert_layout::SCRIPT,
            alert_layout::CONF,
            "/etc/mfs-alert.conf.mfsctl-previous",
            alert_layout::VAR_DIR,
            alert_layout::RUN_DIR,
            alert_layout::PATH_UNIT_FILE,
        ] {
            assert!(text.contains(gone), "{gone} stays: {text}");
        }

        for file in alert_layout::FILES {
            world.facts_mut("node1").files.insert(file, FileFact::Missing);
        }
        world.facts_mut("node1").units.0.clear();
        assert_eq!(
            render_outcome(&world.plan("node1", plan_alerts)),
            "unchanged: the inventory has no `notify`\n"
        );
    }

    #[test]
    fn secrets_reach_the_shell_as_they_are_and_are_masked_elsewhere() {
        let mut world = fixture_with_notify();
        let outcome = world.plan("node1", plan_alerts);
        let masked = crate::report::mask::SecretMasker::new(&world.cluster);
        install_alerts(&mut world);

        let conf = world.facts_mut("node1").files.content(alert_layout::CONF).unwrap().to_owned();
        let script = format!(
            "{conf}\n\
             printf '%s|' \"$A1_PASSWORD\" \"$A2_PASSWORD\" \"$HOOK_SECRET\" \"$TOKEN_SECRET\" \
             \"$HEADER1_SECRET\" \"$HEADER2_SECRET\" \"$TO\""
        );
        let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
        let text = String::from_utf8(out.stdout).unwrap();
        let expected = "it's $HOME \"x\" \
                        `id`||https://hooks.example.com/T0/secret-path|bearer-token|X-Key: \
                        header-secret|X-Other: o\"ther|ops@example.com night@example.com|";
        assert_eq!(text, expected);

        let write = planned_actions(&outcome)
            .iter()
            .filter_map(|action| action.file())
            .find(|file| file.path == alert_layout::CONF)
            .unwrap();
        assert_eq!(write.mode, 0o600);
        assert!(write.secrets.iter().any(|s| s.expose() == "bearer-token"));

        let shown = masked.mask(&conf);
        for secret in ["secret-path", "bearer-token", "header-secret"] {
            assert!(!shown.contains(secret), "{secret} is shown: {shown}");
        }
    }

    #[test]
    fn changed_settings_restart_the_sender_and_add_or_remove_the_certificate() {
        let mut world = fixture_with_notify();
        install_alerts(&mut world);
        world.cluster.notify.smtp[0].password = Some(Secret::new("another"));
        world.cluster.notify.ca =
            Some(Secret::new("-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----"));

        let text = render_outcome(&world.plan_and_apply("node1", plan_alerts));
        assert!(text.contains("write 0600") && text.contains(alert_layout::CA), "{text}");
        world.pending_markers.insert(alert_layout::RESTART_MARKER.to_owned());
        let text = render_outcome(&world.plan("node1", plan_alerts));
        assert!(
            text.contains("stop mfs-alert.service") && text.contains("restart mfs-alert.path"),
            "{text}"
        );

        world.pending_markers.clear();
        world.cluster.notify.ca = None;
        let text = render_outcome(&world.plan("node1", plan_alerts));
        assert!(text.contains("rm -f -- /etc/mfs-alert.pem"), "{text}");
    }

    #[test]
    fn alerts_require_curl_and_if_needed_ca_certificates() {
        let mut world = fixture_with_notify();
        let packages =
            |world: &StepFixture| crate::step::os::package::required_packages(&world.view("node1"));
        assert!(
            packages(&world).contains(&"curl".to_owned())
                && packages(&world).contains(&"ca-certificates".to_owned())
        );
        world.cluster.notify.ca = Some(Secret::new("x"));
        assert!(!packages(&world).contains(&"ca-certificates".to_owned()));
        assert!(!packages(&StepFixture::new()).contains(&"curl".to_owned()));
    }
}
