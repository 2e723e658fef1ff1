//! Tests the plans of the `alerts` step (files, restarts and removal), and that no secret is shown.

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
    let relay = SmtpAccount { host: "10.0.0.9".into(), port: 25, security: "none".into(), user: None, password: None, ..account.clone() };
    let url = Secret::new("https://hooks.example.com/T0/secret-path");
    let headers = vec![Secret::new("X-Key: header-secret"), Secret::new("X-Other: o\"ther")];
    world.cluster.notify.smtp = vec![account, relay];
    world.cluster.notify.to = vec!["ops@example.com".into(), "night@example.com".into()];
    world.cluster.notify.webhook = Some(WebhookConfig { url, token: Some(Secret::new("bearer-token")), headers });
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
    insta::assert_snapshot!(render_outcome(&world.plan("node1", plan_alerts)).replace(&script, "    | <the script>\n"));
    install_alerts(&mut world);
    let outcome = world.plan("node1", plan_alerts);
    assert_eq!(render_outcome(&outcome), "unchanged: reports to 2 receivers through 2 mail accounts and a webhook\n");
}

#[test]
fn the_command_is_not_written_without_the_program_that_it_calls() {
    assert!(
        ALERT_SCRIPT.contains(&format!("\nexec {HA_PROGRAM} alert \"$@\"\n")) && ALERT_SCRIPT.ends_with(installation::GENERATION_LINE),
        "{ALERT_SCRIPT}"
    );
    let mut world = fixture_with_notify();
    world.facts_mut("node1").node_program.version = None;
    let outcome = world.plan("node1", plan_alerts);
    let guarded: Vec<&str> =
        planned_actions(&outcome).iter().filter(|action| action.is_guarded()).map(|action| action.title.as_str()).collect();
    assert_eq!(guarded, [format!("write {}", alert_layout::SCRIPT)]);
}

#[test]
fn node_program_reads_special_characters_unchanged() {
    for value in ["it's $HOME \"x\" `id`", "one\n# two\r\nNODE=three\n", "'", "\\", "a\\'b\\\n", " \t", "#x", "a=b", "größe {{ 7*7 }}"] {
        let mut world = fixture_with_notify();
        world.cluster.notify.smtp[0].password = Some(Secret::new(value));
        install_alerts(&mut world);
        let read = node::settings::parse_shell_assignments(world.facts_mut("node1").files.content(alert_layout::CONF).unwrap());
        let found = ["A1_PASSWORD", "A1_FROM", "A2_PASSWORD", "NODE", "HEADER2_SECRET"].map(|name| read[name].as_str());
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
    assert_eq!(render_outcome(&world.plan("node1", plan_alerts)), "unchanged: the inventory has no `notify`\n");
}

#[test]
fn secrets_reach_the_shell_as_they_are_and_are_masked_elsewhere() {
    let mut world = fixture_with_notify();
    let outcome = world.plan("node1", plan_alerts);
    let masked = crate::report::mask::SecretMasker::new(&world.cluster);
    install_alerts(&mut world);
    let conf = world.facts_mut("node1").files.content(alert_layout::CONF).unwrap().to_owned();
    let script = format!(
        "{conf}\nprintf '%s|' \"$A1_PASSWORD\" \"$A2_PASSWORD\" \"$HOOK_SECRET\" \"$TOKEN_SECRET\" \"$HEADER1_SECRET\" \"$HEADER2_SECRET\" \"$TO\""
    );
    let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
    let text = String::from_utf8(out.stdout).unwrap();
    let expected = "it's $HOME \"x\" `id`||https://hooks.example.com/T0/secret-path|bearer-token|X-Key: header-secret|X-Other: o\"ther|\
                  ops@example.com night@example.com|";
    assert_eq!(text, expected);
    let write = planned_actions(&outcome).iter().filter_map(|action| action.file()).find(|file| file.path == alert_layout::CONF).unwrap();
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
    world.cluster.notify.ca = Some(Secret::new("-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----"));
    let text = render_outcome(&world.plan_and_apply("node1", plan_alerts));
    assert!(text.contains("write 0600") && text.contains(alert_layout::CA), "{text}");
    world.pending_markers.insert(alert_layout::RESTART_MARKER.to_owned());
    let text = render_outcome(&world.plan("node1", plan_alerts));
    assert!(text.contains("stop mfs-alert.service") && text.contains("restart mfs-alert.path"), "{text}");
    world.pending_markers.clear();
    world.cluster.notify.ca = None;
    let text = render_outcome(&world.plan("node1", plan_alerts));
    assert!(text.contains("rm -f -- /etc/mfs-alert.pem"), "{text}");
}

#[test]
fn alerts_require_curl_and_if_needed_ca_certificates() {
    let mut world = fixture_with_notify();
    let packages =
        |world: &StepFixture| crate::step::os::package::required_packages(&world.view("node1"), crate::fact::system::PackageFamily::Apt);
    assert!(packages(&world).contains(&"curl".to_owned()) && packages(&world).contains(&"ca-certificates".to_owned()));
    world.cluster.notify.ca = Some(Secret::new("x"));
    assert!(!packages(&world).contains(&"ca-certificates".to_owned()));
    assert!(!packages(&StepFixture::new()).contains(&"curl".to_owned()));
}
