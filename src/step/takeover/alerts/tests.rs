//! What the step plans: files, restarts, removal; and that no secret is shown.

use super::*;
use crate::fact::file::FileFact;
use crate::inventory::model::{Smtp, Webhook};
use crate::step::takeover::ha;
use crate::step::testing::{World, actions, show};

fn world() -> World {
    let mut world = World::new();
    let account = Smtp {
        host: "mail.example.com".into(),
        port: 587,
        security: "starttls".into(),
        user: Some("mfs".into()),
        password: Some(Secret::new("it's $HOME \"x\" `id`")),
        from: "mfs@example.com".into(),
    };
    let relay = Smtp { host: "10.0.0.9".into(), port: 25, security: "none".into(), user: None, password: None, ..account.clone() };
    let url = Secret::new("https://hooks.example.com/T0/secret-path");
    let headers = vec![Secret::new("X-Key: header-secret"), Secret::new("X-Other: o\"ther")];
    world.cluster.notify.smtp = vec![account, relay];
    world.cluster.notify.to = vec!["ops@example.com".into(), "night@example.com".into()];
    world.cluster.notify.webhook = Some(Webhook { url, token: Some(Secret::new("bearer-token")), headers });
    world.facts("node1").program.version = Some(program::VERSION.to_owned());
    world
}

fn done(world: &mut World) {
    world.act("node1", plan);
    world.unit("node1", at::PATH_UNIT, "active", "enabled");
}

#[test]
fn the_files_then_nothing() {
    let mut world = world();
    let script = SCRIPT.lines().map(|l| format!("    | {l}\n")).collect::<String>();
    insta::assert_snapshot!(show(&world.plan("node1", plan)).replace(&script, "    | <the script>\n"));
    done(&mut world);
    let outcome = world.plan("node1", plan);
    assert_eq!(show(&outcome), "unchanged: reports to 2 receivers through 2 mail accounts and a webhook\n");
}

#[test]
fn the_command_is_not_written_without_the_program_that_it_calls() {
    assert!(SCRIPT.contains(&format!("\nexec {HA_PROGRAM} alert \"$@\"\n")) && SCRIPT.ends_with(ha::GENERATION), "{SCRIPT}");
    let mut world = world();
    world.facts("node1").program.version = None;
    let outcome = world.plan("node1", plan);
    let guarded: Vec<&str> = actions(&outcome).iter().filter(|action| action.is_guarded()).map(|action| action.title.as_str()).collect();
    assert_eq!(guarded, [format!("write {}", at::SCRIPT)]);
}

#[test]
fn the_program_reads_awkward_values_as_they_are() {
    for value in ["it's $HOME \"x\" `id`", "one\n# two\r\nNODE=three\n", "'", "\\", "a\\'b\\\n", " \t", "#x", "a=b", "größe {{ 7*7 }}"] {
        let mut world = world();
        world.cluster.notify.smtp[0].password = Some(Secret::new(value));
        done(&mut world);
        let read = node::settings::assignments(world.facts("node1").files.content(at::CONF).unwrap());
        let found = ["A1_PASSWORD", "A1_FROM", "A2_PASSWORD", "NODE", "HEADER2_SECRET"].map(|name| read[name].as_str());
        assert_eq!(found, [value, "mfs@example.com", "", "node1", "X-Other: o\"ther"]);
    }
}

#[test]
fn taken_out_of_the_inventory_it_goes_with_all_that_holds_a_password() {
    let mut world = world();
    done(&mut world);
    world.cluster.notify = crate::inventory::model::Notify::default();
    let outcome = world.plan("node1", plan);
    let text = show(&outcome);
    assert!(actions(&outcome)[0].title.contains("stop the alerts"), "{text}");
    for gone in [at::SCRIPT, at::CONF, "/etc/mfs-alert.conf.mfsctl-previous", at::VAR_DIR, at::RUN_DIR, at::PATH_UNIT_FILE] {
        assert!(text.contains(gone), "{gone} stays: {text}");
    }
    for file in at::FILES {
        world.facts("node1").files.insert(file, FileFact::Missing);
    }
    world.facts("node1").units.0.clear();
    assert_eq!(show(&world.plan("node1", plan)), "unchanged: the inventory has no `notify`\n");
}

#[test]
fn secrets_reach_the_shell_as_they_are_and_are_masked_elsewhere() {
    let mut world = world();
    let outcome = world.plan("node1", plan);
    let masked = crate::report::mask::Masker::new(&world.cluster);
    done(&mut world);
    let conf = world.facts("node1").files.content(at::CONF).unwrap().to_owned();
    let script = format!(
        "{conf}\nprintf '%s|' \"$A1_PASSWORD\" \"$A2_PASSWORD\" \"$HOOK_SECRET\" \"$TOKEN_SECRET\" \"$HEADER1_SECRET\" \"$HEADER2_SECRET\" \"$TO\""
    );
    let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
    let text = String::from_utf8(out.stdout).unwrap();
    let wanted = "it's $HOME \"x\" `id`||https://hooks.example.com/T0/secret-path|bearer-token|X-Key: header-secret|X-Other: o\"ther|\
                  ops@example.com night@example.com|";
    assert_eq!(text, wanted);
    let write = actions(&outcome).iter().filter_map(|action| action.file()).find(|file| file.path == at::CONF).unwrap();
    assert_eq!(write.mode, 0o600);
    assert!(write.secrets.iter().any(|s| s.expose() == "bearer-token"));
    let shown = masked.mask(&conf);
    for secret in ["secret-path", "bearer-token", "header-secret"] {
        assert!(!shown.contains(secret), "{secret} is shown: {shown}");
    }
}

#[test]
fn a_changed_password_restarts_the_sender_and_a_certificate_comes_and_goes() {
    let mut world = world();
    done(&mut world);
    world.cluster.notify.smtp[0].password = Some(Secret::new("another"));
    world.cluster.notify.ca = Some(Secret::new("-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----"));
    let text = show(&world.act("node1", plan));
    assert!(text.contains("write 0600") && text.contains(at::CA), "{text}");
    world.pending.insert(at::MARK.to_owned());
    let text = show(&world.plan("node1", plan));
    assert!(text.contains("stop mfs-alert.service") && text.contains("restart mfs-alert.path"), "{text}");
    world.pending.clear();
    world.cluster.notify.ca = None;
    let text = show(&world.plan("node1", plan));
    assert!(text.contains("rm -f -- /etc/mfs-alert.pem"), "{text}");
}

#[test]
fn curl_comes_with_it_and_certificates_where_they_are_needed() {
    let mut world = world();
    let wanted = |world: &World| crate::step::os::package::wanted(&world.view("node1"), crate::fact::system::Family::Apt);
    assert!(wanted(&world).contains(&"curl".to_owned()) && wanted(&world).contains(&"ca-certificates".to_owned()));
    world.cluster.notify.ca = Some(Secret::new("x"));
    assert!(!wanted(&world).contains(&"ca-certificates".to_owned()));
    assert!(!wanted(&World::new()).contains(&"curl".to_owned()));
}
