//! Tests `mfsctl drill` on a serving cluster. The service moves to the standby and back, once by a
//! switchover and once by a crash of the active master.

use crate::LabScenario;
use crate::failover::switchover::serving_master;

/// Long enough for a reboot and two moves of the service on a heavily loaded host.
const TIMEOUT_SECS: u64 = 900;

pub const SCENARIOS: &[LabScenario] = &[
    ("a_drill_moves_the_service_there_and_back", |w| {
        let serves = serving_master(w);
        let dry = w.mfsctl(&["drill", "--dry-run", "--format", "json"], 120).assert_exit(0).json();
        assert_eq!(
            (dry["from"].as_str(), dry["client"]["node"].as_str()),
            (Some(serves.as_str()), Some("cl")),
            "{dry:#}"
        );
        w.mfsctl(&["drill"], 120).assert_exit(3).assert_output(&["no terminal to ask on"]);
        let report =
            w.mfsctl(&["drill", "--yes", "--format", "json"], TIMEOUT_SECS).assert_exit(0).json();
        assert_drill_succeeded(&report, &serves);
        assert_eq!(serving_master(w), serves, "it is home again");
        w.sh("cl", "[ ! -e /mnt/mfs/.mfsctl-drill ]");
        w.mfsctl(&["status", "-v"], 120).assert_output(&["Last drill: ", "gap "]);
    }),
    ("a_drill_with_a_crash_proves_that_the_standby_takes_over_by_itself", |w| {
        let serves = serving_master(w);
        let boots = w.sh(&serves, "cat /proc/sys/kernel/random/boot_id");
        let report = w
            .mfsctl(&["drill", "--crash", "--yes", "--format", "json"], TIMEOUT_SECS)
            .assert_exit(0)
            .json();
        assert_drill_succeeded(&report, &serves);
        assert_eq!(serving_master(w), serves, "it is home again");
        assert_ne!(w.sh(&serves, "cat /proc/sys/kernel/random/boot_id"), boots, "it fell");
        let report = w.mfsctl(&["status", "--format", "json"], 120).json();
        assert_eq!(report["report"]["records"]["drill"]["crash"], true, "{report:#}");
    }),
];

/// Asserts that the drill moved the service away from `original_active` and back, and that the
/// client completed writes on each side and had no missing or failed ones.
fn assert_drill_succeeded(report: &serde_json::Value, original_active: &str) {
    let drill = &report["drill"];
    assert_eq!(
        (report["result"].as_str(), drill["moves"].as_array().map(Vec::len)),
        (Some("done"), Some(2)),
        "{report:#}"
    );
    assert_eq!(
        (drill["moves"][0]["from"].as_str(), drill["moves"][1]["to"].as_str()),
        (Some(original_active), Some(original_active)),
        "{report:#}"
    );

    let client = &drill["client"];
    assert!(
        client["records"].as_u64().unwrap() > 5 && client["missing"] == 0 && client["failed"] == 0,
        "{client:#}"
    );

    let confirmed = client["confirmed"].as_array().unwrap();
    let masters: Vec<Option<&str>> =
        confirmed.iter().map(|writes| writes["master"].as_str()).collect();
    assert_eq!(
        masters,
        [Some(original_active), drill["moves"][0]["to"].as_str(), Some(original_active)],
        "{client:#}"
    );
    assert!(confirmed.iter().all(|writes| writes["records"].as_u64().unwrap() >= 3), "{client:#}");
    println!("  gap {} ms, longest write {} ms", drill["gap_ms"], client["longest_ms"]);
}
