//! Tests `vip.command` on a network like that of a cloud: the virtual IP is outside the subnet, and
//! only the router's API can move it.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::LabScenario;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master, wait_for_finding};
use crate::monitoring::remedies::apply_remedy;
use crate::server::WebhookServer;

const SETTINGS: &str = r#"vip:
  address: 10.99.0.47
  prefix: 32
  command_timeout: 10s
  command: |
    echo "$MFS_EVENT" >>/root/events
    [ "$MFS_EVENT" = lose ] || curl -fsS -u mfs:router-password "http://172.16.31.254:2581/$MFS_VIP/$MFS_NODE_ADDRESS"
notify: {webhook: {url: "http://172.16.31.254:2580/alerts"}}"#;

static ALERTS: OnceLock<WebhookServer> = OnceLock::new();
static IS_API_DOWN: AtomicBool = AtomicBool::new(false);

pub const SCENARIOS: &[LabScenario] = &[
    ("a_routed_virtual_ip_follows_the_active_master", |w| {
        w.edit_inventory("vip: 172.16.31.47", SETTINGS);
        w.boot_lab();
        start_router(w);
        ALERTS.get_or_init(|| {
            WebhookServer::start_on(w.listen_at_gateway(2580), &["200 OK\r\n\r\nok"])
        });
        for node in ["m1", "m2", "cs", "cl"] {
            w.sh(
                node,
                "echo 'ip route add 10.99.0.0/24 via 172.16.31.254' | tee -a \
                 /usr/local/lib/lab-node | sh && sync",
            );
        }

        let run = w
            .mfsctl(&["provision", "--yes", "--diff", "-v"], 1200)
            .assert_exit(0)
            .assert_output(&["the failover test passed"]);
        assert!(!(run.stdout + &run.stderr).contains("router-password"));
        assert_eq!(
            [w.sh("m1", "uniq /root/events"), w.sh("m2", "uniq /root/events")],
            ["gain\nlose\ngain\n", "gain\nlose\n"]
        );
        w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_routed_virtual_ip_moves_after_a_power_cut", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w))
    }),
    ("a_failing_vip_command_is_reported_and_retried", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        w.sh(&active, "echo : >/etc/mfs-ha-vip-command");
        IS_API_DOWN.store(true, Ordering::Relaxed);
        w.sh(&active, "systemctl stop keepalived");
        wait_for_finding(w, "vip-command-failed", 120);
        wait_for_one_alert(&format!("{standby}: vip.command has failed"));
        IS_API_DOWN.store(false, Ordering::Relaxed);
        write_files(w, "api-is-back");
        wait_for_one_alert("vip.command has succeeded again");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
    }),
    ("a_failed_lose_is_repeated_by_the_remedy", |w| {
        let active = active_master(w);
        w.wait_until_healthy(300);
        w.sh(&active, "echo '[ $MFS_EVENT = gain ]' >>/etc/mfs-ha-vip-command");
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        wait_for_finding(w, "vip-command-failed", 60);
        w.sh(&active, "sed -i '$d' /etc/mfs-ha-vip-command");
        apply_remedy(w, "vip-command-failed");
    }),
];

/// Makes the lab's bridge a router, and serves its API: `GET /ADDRESS/NEXT_HOP` sets a route.
fn start_router(w: &LabWorld) {
    let namespace = w.lab().namespace_path();
    let listener = w.listen_at_gateway(2581);
    let no_redirects = ["net.ipv4.conf.all.send_redirects=0", "net.ipv4.conf.br0.send_redirects=0"];
    run_on_router(
        &namespace,
        &[&["sysctl", "-q", "net.ipv4.ip_forward=1"], no_redirects.as_slice()].concat(),
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let request: String = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            if let ["GET", "", address, next_hop, ..] =
                request.split([' ', '/']).collect::<Vec<_>>()[..]
                && !IS_API_DOWN.load(Ordering::Relaxed)
            {
                run_on_router(&namespace, &["ip", "route", "replace", address, "via", next_hop]);
                let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n");
            }
        }
    });
}

fn run_on_router(namespace: &Path, argv: &[&str]) {
    assert!(
        Command::new("nsenter")
            .arg(format!("--net={}", namespace.display()))
            .args(argv)
            .status()
            .unwrap()
            .success(),
        "{argv:?}"
    );
}

#[track_caller]
fn wait_for_one_alert(text: &str) {
    // The first line of a message is its subject, which repeats one of the alerts below it.
    let without_subject = |message: &str| message.split_once('\n').unwrap().1.to_owned();
    let posts = || {
        ALERTS
            .get()
            .unwrap()
            .posts()
            .iter()
            .map(|post| without_subject(post.json()["text"].as_str().unwrap()))
            .collect::<Vec<_>>()
    };
    for _ in (0..180).take_while(|_| !posts().concat().contains(text)) {
        std::thread::sleep(Duration::from_secs(1));
    }
    assert_eq!(posts().concat().matches(text).count(), 1, "{text:?} in {:#?}", posts());
}
