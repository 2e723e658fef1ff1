//! The health rule for the quotas of directories: [`check_quotas`].

use ::moosefs::protocol::{DirectoryQuota, QuotaPressure, QuotaResource};
use jobs::problems;
use remote::shell::shell_quote;

use super::super::{CLUSTER, ClusterReport, Findings};
use super::shared::definition_of;

const EXPECTED: &str = "room for writes below each quota";

/// Reports each quota that blocks writes, or soon will.
pub fn check_quotas(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let Ok(quotas) = master_report.optional_stats.known_quotas() else { return };

    for quota in quotas {
        let Some(problem) = problems::check_quota(quota) else { continue };
        let fix = quota_fix(report, quota);
        findings.add_with_fix(definition_of(problem.kind), CLUSTER, problem.message, EXPECTED, fix);
    }

    findings.add_ok_if_none(CLUSTER, "no quota is nearly used up", EXPECTED);
}

fn quota_fix(report: &ClusterReport, quota: &DirectoryQuota) -> String {
    let Some((resource, pressure)) = quota.pressure() else { return String::new() };
    let is_soft = quota.state.pressure_on(resource) != Some(pressure)
        || matches!(pressure, QuotaPressure::InGrace(_));

    // `provision` would undo any other change of a tenant's limit.
    let mut tenants = report.inventory.tenants.iter();
    let tenant = tenants.find(|tenant| tenant.folder == quota.path && tenant.quota.is_some());
    let path = shell_quote(&quota.path);
    let raise = match tenant.filter(|_| resource == QuotaResource::Size && !is_soft) {
        Some(tenant) => format!(
            "raise `quota` of the tenant {0} in the inventory, and run `mfsctl tenant add {0}`",
            tenant.name
        ),
        None => {
            let option = format!("--{}{}", if is_soft { "soft-" } else { "" }, resource.as_str());
            format!("raise it with `mfsctl quota set {path} {option} LIMIT`")
        }
    };

    let reserve = match resource {
        QuotaResource::Size | QuotaResource::RealSize if !is_soft => {
            "; every write needs room for a whole chunk of 64 MiB"
        }
        _ => "",
    };
    format!("delete files there, or {raise}; `mfsctl quota get {path}` shows the usage{reserve}")
}

#[cfg(test)]
mod tests {
    use ::moosefs::protocol::{QuotaState, QuotaUsage};

    use super::*;
    use crate::health::testing::healthy_report;
    use crate::health::{evaluate_health, is_healthy};

    #[test]
    fn a_quota_without_room_for_a_chunk_makes_the_cluster_unhealthy() {
        let size = QuotaUsage { used: 31 << 20, soft: None, hard: Some(40 << 20) };
        let mut report = healthy_report();
        report.master_report_mut().optional_stats.quotas = Some(vec![DirectoryQuota {
            path: "/my files".to_owned(),
            inode: 2,
            exceeded: false,
            since: None,
            blocked_in: None,
            state: QuotaState { size, ..QuotaState::default() },
        }]);

        let findings = evaluate_health(&report);

        assert!(!is_healthy(&findings));
        assert_eq!(findings[0].id, Some("quota-full"));
        assert!(findings[0].fix.contains("`mfsctl quota set '/my files' --size LIMIT`"));

        let metrics = crate::report::metrics::render_metrics(&report, &findings);
        assert!(metrics.contains("path=\"/my files\"} 1\n"), "{metrics}");
    }
}
