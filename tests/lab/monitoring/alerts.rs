//! Tests the alerts that real masters send about real failovers, to mail servers and a webhook in
//! the lab's network.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::server::{MailServer, MailServerBehaviour, ReceivedMail, TlsIdentity, WebhookServer};

const PROVISION: &[&str] = &["provision", "--yes"];

/// The servers that receive the alerts.
struct AlertReceivers {
    tls: MailServer,
    plain: MailServer,
    webhook: WebhookServer,
    /// While this is set, both mail servers refuse mail.
    mail_is_down: Arc<AtomicBool>,
}

static RECEIVERS: OnceLock<AlertReceivers> = OnceLock::new();

/// Returns the servers that the first scenario started.
fn alert_receivers() -> &'static AlertReceivers {
    RECEIVERS.get().expect("the servers are at work")
}

pub const SCENARIOS: &[LabScenario] = &[
    ("the_lab_comes_up", |w| {
        let identity = TlsIdentity::new(&["172.16.3.254"]);
        let pem = identity.pem().trim_end().replace('\n', "\n    ");
        w.edit_inventory("ca: PEM", &format!("ca: |\n    {pem}"));
        w.boot_lab();

        let listen = |port| w.listen_at_gateway(port);
        let down = Arc::new(AtomicBool::new(false));
        let manners = MailServerBehaviour {
            identity: Some(identity),
            login: Some(("mfs", "alerts \"mail\" password")),
            down: Arc::clone(&down),
            ..MailServerBehaviour::default()
        };
        let tls = MailServer::start_on(listen(2525), manners);
        let plain = MailServer::start_on(
            listen(2526),
            MailServerBehaviour { down: Arc::clone(&down), ..MailServerBehaviour::default() },
        );
        let hook = WebhookServer::start_on(listen(2580), &["200 OK\r\n\r\nok"]);
        assert!(
            RECEIVERS.set(AlertReceivers { tls, plain, webhook: hook, mail_is_down: down }).is_ok()
        );
    }),
    ("provision_installs_the_sender_once", |w| {
        w.mfsctl(&["notify", "test"], 60)
            .assert_exit(4)
            .assert_output(&["alerts are not installed on this node", "provision"]);
        // The alerts of the failover test would satisfy the assertions about the power cut.
        w.mfsctl(&["provision", "--yes", "--no-failover-test"], 900).assert_exit(0);
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_output(&["nothing to do: all 3 hosts"]);
        for node in ["m1", "m2"] {
            assert_eq!(w.sh(node, "stat -c %a /etc/mfs-alert.conf").trim(), "600");
            assert_eq!(w.sh(node, "systemctl is-active mfs-alert.path").trim(), "active");
        }
    }),
    ("test_alert_reaches_every_receiver_from_both_masters", |w| {
        let run = w.mfsctl(&["notify", "test"], 120).assert_exit(0).assert_output(&[
            "m1",
            "m2",
            "starttls, as mfs",
            "queued as 4711",
            "200 OK",
        ]);
        assert!(
            !run.stdout.contains("hook-secret") && !run.stderr.contains("hook-secret"),
            "{}\n{}",
            run.stdout,
            run.stderr
        );

        let tested: Vec<ReceivedMail> = alert_receivers()
            .tls
            .mails()
            .into_iter()
            .filter(|m| m.header("Subject").contains("test alert"))
            .collect();
        assert!(
            tested.len() == 2 && tested.iter().all(|m| m.tls && m.login.is_some()),
            "{tested:?}"
        );
        assert_eq!(alert_receivers().plain.mails().len(), 2, "the second account is tried too");

        alert_receivers().mail_is_down.store(true, Ordering::Relaxed);
        let run =
            w.mfsctl(&["notify", "test", "--limit", "m2", "--format", "json"], 120).assert_exit(1);
        assert_eq!(
            run.json()["results"].as_array().unwrap().iter().filter(|r| r["ok"] == false).count(),
            2,
            "{}",
            run.stdout
        );
    }),
    ("surviving_master_reports_the_failover", |w| {
        // The mail servers are down, so m1's alert stays queued on its disk.
        w.sh("m1", "/usr/local/sbin/mfs-alert send notice by-hand before the power cut");
        w.wait_until("m1", "grep -rq 'before the power cut' /var/lib/mfs-alert/queue", 30);
        w.lab().cut_power("m1").unwrap();
        alert_receivers().mail_is_down.store(false, Ordering::Relaxed);

        let mail = wait_for_mail("m2: became the active master in", 240);
        assert!(mail.contains("m1 cannot be seen"), "{mail}");
        let all: String = alert_receivers().tls.mails().iter().map(ReceivedMail::text).collect();
        assert!(
            all.contains("this node has the witnesses' votes") && all.contains("replication lost"),
            "{all}"
        );

        wait_for_webhook_post("became the active master in", 30);
        let run = w
            .mfsctl(&["notify", "test"], 120)
            .assert_exit(4)
            .assert_output(&["m1", "no test result from"]);
        assert!(run.stdout.contains("works"), "m2 is asked all the same: {}", run.stdout);
    }),
    ("queued_alert_is_delivered_after_the_power_cut", |w| {
        w.lab().boot("m1").unwrap();
        wait_for_mail("m1: before the power cut", 180);
        wait_for_mail("m2: replication is back in sync", 180);
    }),
    ("a_killed_sender_is_started_again", |w| {
        alert_receivers().mail_is_down.store(true, Ordering::Relaxed);
        w.sh("m2", "/usr/local/sbin/mfs-alert send warning by-hand sent by the second life");
        w.wait_until(
            "m2",
            "/usr/local/sbin/mfs-alert queue | grep -q 'ops@example.com: 1 since'",
            30,
        );
        w.sh("m2", "systemctl kill -s KILL mfs-alert.service");
        alert_receivers().mail_is_down.store(false, Ordering::Relaxed);
        wait_for_mail("m2: sent by the second life", 120);
        w.wait_until(
            "m2",
            "[ -z \"$(ls -A /run/mfs-alert/queue /var/lib/mfs-alert/queue | grep -v :)\" ]",
            30,
        );
        w.wait_until("m2", "! systemctl -q is-active mfs-alert.service", 30);
    }),
    ("removing_alerts_from_the_inventory_leaves_no_files", |w| {
        w.wait_until("m1", "/usr/local/sbin/mfs-ha check", 180);
        w.remove_from_inventory("notify:", "chunkservers:");
        w.mfsctl(PROVISION, 300).assert_exit(0);
        for node in ["m1", "m2"] {
            let left = w.sh(
                node,
                "ls -d /etc/mfs-alert* /usr/local/sbin/mfs-alert* /run/mfs-alert \
                 /var/lib/mfs-alert /etc/systemd/system/mfs-alert* 2>/dev/null | cat",
            );
            assert_eq!(left, "", "{node}");
            assert!(
                !w.sh(node, "grep -rl 'mail\" password' /etc /run /var/lib 2>/dev/null | cat")
                    .contains('/'),
                "{node}"
            );
        }

        w.mfsctl(PROVISION, 120).assert_exit(0).assert_output(&["nothing to do: all 3 hosts"]);
        w.mfsctl(&["notify", "test"], 20)
            .assert_exit(2)
            .assert_output(&["has no alert recipients", "notify:"]);
    }),
];

/// Starts a saved cluster without the inventory's `notify` section, and then provisions that
/// section. Alerts that were saved with the cluster would be overdue.
pub fn start_cluster_with_alerts(w: &mut LabWorld) {
    let inventory = std::fs::read(w.inventory_path()).unwrap();
    w.remove_from_inventory("notify:", "chunkservers:");
    w.start_cluster();

    std::fs::write(w.inventory_path(), inventory).unwrap();
    w.mfsctl(PROVISION, 900).assert_exit(0);
}

/// Waits until the TLS mail server has a mail that contains `text`, and returns the mail's text.
#[track_caller]
fn wait_for_mail(text: &str, seconds: u64) -> String {
    for _ in 0..seconds * 5 {
        if let Some(mail) =
            alert_receivers().tls.mails().into_iter().find(|m| m.text().contains(text))
        {
            return mail.text();
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    panic!(
        "no mail says {text:?}: {:#?}",
        alert_receivers().tls.mails().iter().map(ReceivedMail::text).collect::<Vec<_>>()
    );
}

/// Waits for a webhook post that contains `text`. The webhook has its own sender, so the post may
/// arrive later than the mail.
#[track_caller]
fn wait_for_webhook_post(text: &str, seconds: u64) {
    for _ in 0..seconds * 5 {
        if alert_receivers()
            .webhook
            .posts()
            .iter()
            .any(|p| p.json()["text"].as_str().is_some_and(|t| t.contains(text)))
        {
            return;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    panic!("no post says {text:?}");
}
