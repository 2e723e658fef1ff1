//! Tests what watches the HA agent: systemd's watchdog and the health lease.

use std::thread;
use std::time::Duration;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::monitoring::remedies::DRBD_CONNECTED_AND_IN_SYNC;

const AGENT_PID: &str = "$(systemctl show -p MainPID --value mfs-ha)";
/// A drop-in that keeps systemd from restarting a frozen agent.
const NO_WATCHDOG_DROP_IN: &str = "/run/systemd/system/mfs-ha.service.d/no-watchdog.conf";

pub const SCENARIOS: &[LabScenario] = &[
    // The bound is the watchdog's 15 seconds, the restart of the agent, and a start of mfsmaster.
    ("service_returns_when_mfsmaster_dies_under_a_frozen_agent", |w| {
        let active = active_master(w);
        w.sh(
            &active,
            &format!(
                "kill -STOP {AGENT_PID} && kill -KILL $(systemctl show -p MainPID --value \
                 moosefs-master)"
            ),
        );
        let outage = w.wait_until(&active, "mfs-ha wait-serving 2", 60);
        println!("the service was back after {:.1} s", outage.as_secs_f64());
        w.wait_until("cl", "echo written >/mnt/mfs/after-the-freeze", 60);
        wait_until_pair_is_healthy(w);
    }),
    ("the_agent_is_protected_and_its_children_are_not", |w| {
        let active = active_master(w);
        let read =
            |line: &str| w.sh(&active, &format!("agent={AGENT_PID}; {line}")).trim().to_owned();
        assert_eq!(read("cat /proc/$agent/oom_score_adj"), "-1000");
        assert_eq!(read("cat /proc/$(pgrep -P $agent -f events2)/oom_score_adj"), "0");

        let kib = |field: &str| {
            read(&format!("awk '/^{field}:/ {{print $2}}' /proc/$agent/status"))
                .parse::<u64>()
                .unwrap()
        };
        assert!(
            kib("VmLck") > 0 && kib("VmRSS") < 10_000,
            "{} KiB locked, {} KiB resident",
            kib("VmLck"),
            kib("VmRSS")
        );
    }),
    ("a_frozen_agent_is_restarted_and_the_service_stays", |w| {
        let active = active_master(w);
        let agent = w.sh(&active, &format!("echo {AGENT_PID}"));
        let elected = w.sh(&active, "cat /run/mfs-ha/wish-born");
        w.sh(&active, &format!("kill -STOP {AGENT_PID}"));
        thread::sleep(Duration::from_secs(38));
        assert_ne!(w.sh(&active, &format!("echo {AGENT_PID}")), agent);
        assert_eq!(
            w.sh(&active, "cat /run/mfs-ha/wish-born"),
            elected,
            "keepalived has changed its state"
        );
        wait_until_pair_is_healthy(w);
    }),
    ("an_agent_that_stays_frozen_leaves_the_election", |w| {
        let active = active_master(w);
        let drop_in = format!(
            "f={NO_WATCHDOG_DROP_IN}; mkdir -p ${{f%/*}} && printf '[Service]\\nWatchdogSec=0\\n' \
             >$f"
        );
        w.sh(
            &active,
            &format!(
                "{drop_in} && systemctl daemon-reload && systemctl restart mfs-ha && sleep 4 && \
                 kill -STOP {AGENT_PID}"
            ),
        );

        let expiry = w.wait_until(&active, "grep -x fault /run/mfs-ha/wish", 45);
        assert!(expiry > Duration::from_secs(24), "the lease has lasted only {expiry:?}");
        w.mfsctl(&["status", "--format", "json"], 120)
            .assert_output(&["NOT healthy: mfs-ha.service is frozen or stopped"]);
        w.sh(
            &active,
            &format!(
                "rm {NO_WATCHDOG_DROP_IN} && systemctl daemon-reload && systemctl restart mfs-ha"
            ),
        );
        wait_until_pair_is_healthy(w);
    }),
    // The bound is the peer's first attempt to reconnect, which a step-down should precede.
    ("a_killed_agent_that_waits_for_the_volume_is_restarted", |w| {
        let active = active_master(w);
        let agent = w.sh(&active, &format!("echo {AGENT_PID}")).trim().to_owned();

        // Without the caches, the agent's next look at the volume blocks.
        w.sh(&active, "sync && drbdadm suspend-io mfs");
        let is_blocked = format!(
            "echo 3 >/proc/sys/vm/drop_caches && sleep 1 && grep -q drbd_submit_bio \
             /proc/{agent}/task/*/stack"
        );
        w.wait_until(&active, &is_blocked, 70);

        w.sh(&active, &format!("kill -KILL {agent}"));
        let is_replaced = format!("pid={AGENT_PID}; [ $pid != 0 ] && [ $pid != {agent} ]");
        let delay = w.wait_until(&active, &is_replaced, 40);
        w.sh(&active, &format!("grep -q zombie /proc/{agent}/status && drbdadm resume-io mfs"));

        assert!(delay < Duration::from_secs(20), "the agent was restarted after {delay:?}");
        wait_until_pair_is_healthy(w);
    }),
    // An interrupted downgrade leaves the new unit with an older program.
    ("an_agent_that_sends_no_pings_is_not_restarted_for_ever", |w| {
        let standby = standby_master(w);
        let as_older_version = r#"sed -i.new '1a [ "$1" != pings-watchdog ] || exit 64; unset NOTIFY_SOCKET' /usr/local/sbin/mfs-ha"#;
        let agent = w.sh(
            &standby,
            &format!("{as_older_version} && systemctl restart mfs-ha && echo {AGENT_PID}"),
        );
        thread::sleep(Duration::from_secs(22));
        assert_eq!(w.sh(&standby, &format!("echo {AGENT_PID}")), agent);
        w.sh(
            &standby,
            "mv /usr/local/sbin/mfs-ha.new /usr/local/sbin/mfs-ha && systemctl restart mfs-ha",
        );
        wait_until_pair_is_healthy(w);
    }),
];

/// Waits until both masters are healthy and in sync, and one of them serves.
#[track_caller]
fn wait_until_pair_is_healthy(w: &LabWorld) {
    for node in ["m1", "m2"] {
        w.wait_until(
            node,
            &format!(
                "mfs-ha status | grep -x health=0 && {DRBD_CONNECTED_AND_IN_SYNC} && mfs-ha \
                 wait-serving 5"
            ),
            180,
        );
    }
}
