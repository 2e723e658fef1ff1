//! What mfsmaster refuses of a master's configuration, by its own word (`mfs-ha trial`), and what to do about it.

use std::collections::BTreeMap;

use agent_status::ConfigProblem;

use super::catalogue::takeover;
use super::{ClusterReport, Found, Severity};
use crate::inventory::model::Role;

/// Users that exports name, with the numbers of user and group.
pub type Accounts = BTreeMap<String, (u32, u32)>;

/// Both masters: the next start may be on either.
pub(super) fn judge(report: &ClusterReport, found: &mut Found) {
    for master in report.with_role(Role::Master) {
        let (name, Some(tried), Some(local)) = (&master.name, &master.facts.takeover.tried, &master.local) else { continue };
        let wanted = "mfsmaster starts with it, and uses all of it";
        if let Some(why) = &tried.untried {
            found.say(&takeover::CONFIGURATION_UNTRIED, name, format!("its configuration could not be tried: {why}"), wanted);
        }
        let other = report.with_role(Role::Master).find(|other| other.name != *name).map(|other| &other.facts.takeover.accounts);
        // That the exports are missing is told as such.
        for refused in tried.refused.iter().filter(|_| !local.exports_missing) {
            let fix = fix(refused, name, other);
            found.tell(&takeover::CONFIGURATION_REFUSED, name, refused.clone(), wanted, fix);
            if master.facts.takeover.codes.classify::<ConfigProblem>(refused) == ConfigProblem::ExportIgnored {
                found.milder(Severity::Warning);
            }
        }
        found.else_ok(name, "mfsmaster accepts its configuration", wanted);
    }
}

/// What to do about it on that node. `other` has the accounts of the other master.
pub fn fix(refused: &str, node: &str, other: Option<&Accounts>) -> String {
    let provision = "run `mfsctl provision --only master-config,serving`";
    let user = refused.split_once("can't find user named '").and_then(|(_, rest)| rest.split('\'').next());
    if let Some(user) = user {
        return match other.and_then(|accounts| accounts.get(user)) {
            Some((uid, gid)) => format!(
                "`groupadd -f -g {gid} {user} && useradd -M -s /usr/sbin/nologin -u {uid} -g {gid} {user}` on {node} creates it with the \
                 numbers that it has on the other master"
            ),
            None => format!(
                "create the user {user} on both masters, with the same numbers; or write numbers in the inventory's exports \
                 (mapall=UID:GID), then {provision}"
            ),
        };
    }
    if refused.contains("can't find user with uid") {
        return format!("add the group's number in the inventory's exports (mapall=UID:GID), then {provision}");
    }
    takeover::CONFIGURATION_REFUSED.fix_on(node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::Tried;
    use crate::health::{Finding, testing};

    const SHOP: &str =
        "the export of /shop to 10.0.0.11 would be left out: can't find user named 'shop' (line 4 of /etc/mfs/mfsexports.cfg)";

    fn judged(refused: &[&str], untried: Option<&str>) -> Vec<Finding> {
        let mut report = testing::healthy();
        let refused = refused.iter().map(|text| (*text).to_owned()).collect();
        report.facts_mut("node2").takeover.tried = Some(Tried { untried: untried.map(str::to_owned), refused });
        report.facts_mut("node1").takeover.accounts.insert("shop".to_owned(), (1005, 1006));
        let mut found = Found { rule: "configuration", findings: Vec::new() };
        judge(&report, &mut found);
        found.findings.into_iter().filter(|f| f.subject == "node2").collect()
    }

    #[test]
    fn what_is_refused_is_told_with_node_and_cure() {
        let [one] = &judged(&[SHOP], None)[..] else { panic!("one finding") };
        assert_eq!((one.id, one.severity, one.subject.as_str()), (Some("configuration-refused"), Severity::Warning, "node2"));
        assert!(
            one.fix.starts_with("`groupadd -f -g 1006 shop && useradd -M -s /usr/sbin/nologin -u 1005 -g 1006 shop` on node2"),
            "{}",
            one.fix
        );
        let [one] = &judged(&["mfsmaster would not start: no exports defined !!!"], None)[..] else { panic!("one finding") };
        assert_eq!(one.severity, Severity::Critical);
        assert!(one.fix.contains("`mfsctl provision --only master-config,serving`"), "{}", one.fix);
    }

    #[test]
    fn no_proof_is_no_fault() {
        let all = judged(&[], Some("90000 KiB of memory are available"));
        assert_eq!(all.iter().map(|f| f.severity).collect::<Vec<_>>(), [Severity::Notice]);
        assert_eq!(judged(&[], None)[0].severity, Severity::Ok);
    }

    #[test]
    fn a_user_that_neither_has_is_created_by_a_person() {
        assert!(fix(SHOP, "node2", None).starts_with("create the user shop on both masters"));
        let number = "the export would be left out: can't determine gid, because can't find user with uid 498 (line 2 of x)";
        assert!(fix(number, "node2", None).starts_with("add the group's number"));
    }
}
