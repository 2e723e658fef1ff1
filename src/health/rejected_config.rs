//! Reports the parts of a master's configuration that mfsmaster rejected in a trial start
//! (`mfs-ha trial`), and how to correct them. The rule is `check_configuration_accepted`, and
//! [`rejected_config_fix`] gives the advice.

use std::collections::BTreeMap;

use agent_status::ConfigProblem;

use super::catalogue::ha_agent;
use super::{ClusterReport, Findings, Severity};
use crate::inventory::model::NodeRole;

/// The users that the exports name, each with its user id and group id.
pub type ExportAccounts = BTreeMap<String, (u32, u32)>;

/// Reports what mfsmaster rejected in the last trial start on each master. Both are checked,
/// because the next start may be on either.
pub(super) fn check_configuration_accepted(report: &ClusterReport, findings: &mut Findings) {
    for master in report.with_role(NodeRole::Master) {
        let (name, Some(trial), Some(local)) =
            (&master.name, &master.facts.ha_agent.trial, &master.local)
        else {
            continue;
        };

        let expected = "mfsmaster starts and accepts its whole configuration";
        if let Some(reason) = &trial.skipped_reason {
            findings.add(
                &ha_agent::CONFIGURATION_UNTRIED,
                name,
                format!("its configuration could not be tested: {reason}"),
                expected,
            );
        }

        let peer_accounts = report
            .with_role(NodeRole::Master)
            .find(|peer_accounts| peer_accounts.name != *name)
            .map(|peer_accounts| &peer_accounts.facts.ha_agent.accounts);

        // A missing exports file has a finding of its own.
        for rejection in trial.rejections.iter().filter(|_| !local.exports_missing) {
            let fix = rejected_config_fix(rejection, name, peer_accounts);
            findings.add_with_fix(
                &ha_agent::CONFIGURATION_REFUSED,
                name,
                rejection.clone(),
                expected,
                fix,
            );
            if master.facts.ha_agent.codes.classify::<ConfigProblem>(rejection)
                == ConfigProblem::ExportIgnored
            {
                findings.cap_last_severity(Severity::Warning);
            }
        }
        findings.add_ok_if_none(name, "mfsmaster accepts its configuration", expected);
    }
}

/// Returns advice for one of mfsmaster's rejections on `node`. If a user is missing, the advice
/// takes its ids from `peer_accounts`, the accounts of the other master.
pub fn rejected_config_fix(
    rejection: &str,
    node: &str,
    peer_accounts: Option<&ExportAccounts>,
) -> String {
    let provision = "run `mfsctl provision --only master-config,serving`";
    let user = rejection
        .split_once("can't find user named '")
        .and_then(|(_, rest)| rest.split('\'').next());
    if let Some(user) = user {
        return match peer_accounts.and_then(|accounts| accounts.get(user)) {
            Some((uid, gid)) => format!(
                "`groupadd -f -g {gid} {user} && useradd -M -s /usr/sbin/nologin -u {uid} -g {gid} \
                 {user}` on {node} creates the user with the same UID and GID as on the other \
                 master"
            ),
            None => format!(
                "create the user {user} on both masters, with the same UID and GID; or use numeric \
                 ids in the inventory's exports (mapall=UID:GID), then {provision}"
            ),
        };
    }

    if rejection.contains("can't find user with uid") {
        return format!(
            "add the GID in the inventory's exports (mapall=UID:GID), then {provision}"
        );
    }
    ha_agent::CONFIGURATION_REFUSED.fix_for_node(node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::MasterTrialResult;
    use crate::health::{Finding, testing};

    const SHOP: &str = "the export of /shop to 10.0.0.11 would be left out: can't find user named \
                        'shop' (line 4 of /etc/mfs/mfsexports.cfg)";

    fn findings_for_trial(refused: &[&str], untried: Option<&str>) -> Vec<Finding> {
        let mut report = testing::healthy_report();
        let refused = refused.iter().map(|text| (*text).to_owned()).collect();
        report.facts_mut("node2").ha_agent.trial = Some(MasterTrialResult {
            skipped_reason: untried.map(str::to_owned),
            rejections: refused,
        });
        report.facts_mut("node1").ha_agent.accounts.insert("shop".to_owned(), (1005, 1006));
        let mut findings = Findings { rule: "configuration", items: Vec::new() };
        check_configuration_accepted(&report, &mut findings);
        findings.items.into_iter().filter(|f| f.subject == "node2").collect()
    }

    #[test]
    fn rejection_is_reported_with_node_and_remedy() {
        let [one] = &findings_for_trial(&[SHOP], None)[..] else { panic!("one finding") };
        assert_eq!(
            (one.id, one.severity, one.subject.as_str()),
            (Some("configuration-refused"), Severity::Warning, "node2")
        );
        assert!(
            one.fix.starts_with(
                "`groupadd -f -g 1006 shop && useradd -M -s /usr/sbin/nologin -u 1005 -g 1006 \
                 shop` on node2"
            ),
            "{}",
            one.fix
        );

        let [one] =
            &findings_for_trial(&["mfsmaster would not start: no exports defined !!!"], None)[..]
        else {
            panic!("one finding")
        };

        assert_eq!(one.severity, Severity::Critical);
        assert!(one.fix.contains("`mfsctl provision --only master-config,serving`"), "{}", one.fix);
    }

    #[test]
    fn trial_that_could_not_run_is_only_a_notice() {
        let all = findings_for_trial(&[], Some("90000 KiB of memory are available"));
        assert_eq!(all.iter().map(|f| f.severity).collect::<Vec<_>>(), [Severity::Notice]);
        assert_eq!(findings_for_trial(&[], None)[0].severity, Severity::Ok);
    }

    #[test]
    fn user_missing_on_both_masters_is_left_to_the_operator() {
        assert!(
            rejected_config_fix(SHOP, "node2", None)
                .starts_with("create the user shop on both masters")
        );
        let number = "the export would be left out: can't determine gid, because can't find user \
                      with uid 498 (line 2 of x)";
        assert!(rejected_config_fix(number, "node2", None).starts_with("add the GID"));
    }
}
