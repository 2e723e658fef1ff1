//! Health rules for the warm standby. The entry point is [`check_warm_standby`].

use agent_status::WarmStandbyState;

use crate::health::catalogue::ha_agent;
use crate::health::warm_standby::{ObservedWarmState, WarmStandbyView};
use crate::health::{ClusterReport, Findings, Severity};
use crate::inventory::model::WarmStandbyMode;

const CGROUP_V1_REMEDY: &str = "set `ha.warm_standby: no`; or, on Enterprise Linux 8 and later, \
                                boot both masters with systemd.unified_cgroup_hierarchy=1 and run \
                                `mfsctl provision`";

/// Reports a change that the standby could not replay, and a standby that stays cold although the
/// inventory asks for a warm one. The latter is a warning with `ha.warm_standby: yes`, and a notice
/// with `auto`.
pub fn check_warm_standby(report: &ClusterReport, findings: &mut Findings) {
    let Some(standby) = WarmStandbyView::of_standby(report) else { return };
    let node = &standby.node;
    let mode = report.inventory.ha.warm_standby;
    if standby.state == ObservedWarmState::Reported(WarmStandbyState::ReplayFailed) {
        let message = format!("the warm standby could not replay a change: {}", standby.reason);
        return findings.add(
            &ha_agent::WARM_REPLAY_FAILED,
            node,
            message,
            "every change can be replayed",
        );
    }

    let uses_cgroup_v1 = report.node(node).is_some_and(|view| view.facts.system.uses_cgroup_v1);
    let remedy = if uses_cgroup_v1 {
        standby.is_wanted(mode).then(|| CGROUP_V1_REMEDY.to_owned())
    } else {
        remedy_if_lastingly_cold(&standby, mode)
    };
    let Some(fix) = remedy else {
        return findings.add_ok(
            node,
            standby.to_string(),
            format!("as `ha.warm_standby: {}` asks", mode.as_str()),
        );
    };

    findings.add_with_fix(
        &ha_agent::STANDBY_COLD,
        node,
        format!("the standby is cold: {}", standby.reason),
        "a warm standby",
        fix,
    );
    if mode == WarmStandbyMode::Auto {
        findings.cap_last_severity(Severity::Notice);
    }
}

/// Returns the remedy for a standby that should be warm and will not become so by itself. Returns
/// `None` for any other standby.
fn remedy_if_lastingly_cold(standby: &WarmStandbyView, mode: WarmStandbyMode) -> Option<String> {
    use ObservedWarmState::{NotInstalled, NotRunning, Reported, Stale, Unknown};
    use WarmStandbyState::{Disabled, Failed, LacksResources, NotNeeded, Unsupported};
    let node = &standby.node;
    match standby.state {
        _ if mode == WarmStandbyMode::No => None,
        Reported(LacksResources | Unsupported | Failed) => {
            Some(ha_agent::STANDBY_COLD.fix_for_node(node))
        }
        Stale => Some(format!(
            "run `systemctl restart mfs-warm` on {node}; `mfsctl logs {node} --unit ha` shows what \
             it did last"
        )),
        NotRunning => Some(format!("run `mfsctl provision --limit {node} --only warm-standby`")),
        // The node does not have the inventory's setting yet.
        NotInstalled | Reported(Disabled | NotNeeded) if mode == WarmStandbyMode::Yes => {
            Some("run `mfsctl provision --limit masters`".to_owned())
        }
        NotInstalled | Unknown | Reported(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{evaluate_without_release_notice, healthy_report};
    use crate::inventory::layout::high_availability::WARM_UNIT;

    /// Returns the findings that are not ok, as `SEVERITY SUBJECT ID`.
    fn problems(report: &ClusterReport) -> String {
        let label = |f: &crate::health::Finding| {
            Some(format!("{} {} {}", f.severity.as_str(), f.subject, f.id?))
        };
        evaluate_without_release_notice(report)
            .iter()
            .filter_map(label)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Returns the problems with `ha.warm_standby` set to `auto`, `yes` and `no`.
    fn problems_by_mode(mut report: ClusterReport) -> [String; 3] {
        [WarmStandbyMode::Auto, WarmStandbyMode::Yes, WarmStandbyMode::No].map(|mode| {
            report.inventory.ha.warm_standby = mode;
            problems(&report)
        })
    }

    const LASTINGLY_COLD: [&str; 3] =
        ["notice node2 standby-cold", "warning node2 standby-cold", ""];
    const NOT_PROVISIONED: [&str; 3] = ["", "warning node2 standby-cold", ""];

    #[test]
    fn the_severity_depends_on_the_state_and_the_setting() {
        use WarmStandbyState::*;
        for state in WarmStandbyState::ALL {
            let expected = match state {
                Warm | Loading | NotStandby | WaitingForMaster => [""; 3],
                Disabled | NotNeeded => NOT_PROVISIONED,
                LacksResources | Unsupported | Failed => LASTINGLY_COLD,
                ReplayFailed => ["warning node2 warm-replay-failed"; 3],
            };
            let mut report = healthy_report();
            report.set_warm_status("node2", state, None);
            assert_eq!(problems_by_mode(report), expected, "{state:?}");
        }
    }

    #[test]
    fn a_silent_service_makes_the_standby_cold_and_does_not_matter_on_the_active_master() {
        assert_eq!(problems_by_mode(healthy_report()), NOT_PROVISIONED);
        let mut report = healthy_report();
        report.set_warm_status("node2", WarmStandbyState::Warm, None);
        report.set_unit("node1", WARM_UNIT, "failed");
        assert_eq!(problems_by_mode(report.clone()), [""; 3]);
        report.facts_mut("node2").ha_agent.is_warm_status_stale = true;
        assert_eq!(problems_by_mode(report.clone()), LASTINGLY_COLD);
        assert!(
            evaluate_without_release_notice(&report)[0]
                .fix
                .contains("`systemctl restart mfs-warm`")
        );
        report.set_unit("node2", WARM_UNIT, "failed");
        assert_eq!(problems_by_mode(report.clone()), LASTINGLY_COLD);
        assert!(
            evaluate_without_release_notice(&report)[0]
                .fix
                .contains("--limit node2 --only warm-standby`")
        );
    }

    #[test]
    fn cgroup_v1_is_reported_only_if_a_warm_standby_is_wanted() {
        let mut report = healthy_report();
        report.facts_mut("node2").system.uses_cgroup_v1 = true;
        assert_eq!(problems_by_mode(report.clone()), NOT_PROVISIONED);

        report.master_report_mut().info.inodes = 50_000_000;
        assert_eq!(problems_by_mode(report.clone()), LASTINGLY_COLD);
        assert!(
            evaluate_without_release_notice(&report)
                .iter()
                .any(|finding| finding.fix == CGROUP_V1_REMEDY)
        );
    }
}
