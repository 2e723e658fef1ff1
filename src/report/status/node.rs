//! Output of `mfsctl status NODE` and `mfsctl node list`. The entry points are
//! [`render_node_status`] and [`render_node_list`].

use serde_json::{Value, json};

use super::{
    JSON_FORMAT_VERSION, health_headline, render_findings, render_tables, render_verdict, text_cell,
};
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::{Cluster, NodeRole};
use crate::report::table::{CellTone, plain_cell, render_table};

/// Renders the table rows and the findings of one node, followed by the verdict for the whole
/// cluster.
pub fn render_node_status(
    report: &ClusterReport,
    node: &NodeView,
    findings: &[Finding],
    color: bool,
    width: u16,
) -> String {
    let own_findings = findings_about(node, findings);
    let width = width.max(60);
    format!(
        "{} ({}): {}\n{}{}\nnode {}: {}\ncluster {}",
        node.name,
        node.address,
        describe_roles(node).join(", "),
        render_tables(report, Some(&node.name), color, Some(width), true),
        render_findings(&own_findings, color, width.into()),
        node.name,
        if node.removed { "removed".to_owned() } else { health_headline(&own_findings) },
        render_verdict(report, findings)
    )
}

/// Builds the JSON document of `mfsctl status NODE`. As in that of `mfsctl status`, `healthy`
/// refers to the whole cluster.
pub fn node_status_json(node: &NodeView, findings: &[Finding]) -> Value {
    json!({
        "format": JSON_FORMAT_VERSION,
        "healthy": health::is_healthy(findings),
        "findings": findings_about(node, findings),
        "node": node,
    })
}

/// Renders a table with the address, the roles and the health of each node.
pub fn render_node_list(
    cluster: &Cluster,
    report: &ClusterReport,
    findings: &[Finding],
    color: bool,
) -> String {
    let row = |node: &NodeView| {
        let mut roles = describe_roles(node);
        let findings = findings_about(node, findings);
        roles.extend(cluster.ha.witnesses.contains(&node.name).then(|| "witness".to_owned()));
        let state = match node.reachable {
            _ if node.removed => text_cell("removed", CellTone::Dim),
            false => text_cell("UNREACHABLE", CellTone::Bad),
            true => text_cell(
                health_headline(&findings),
                if health::is_healthy(&findings) { CellTone::Good } else { CellTone::Bad },
            ),
        };

        vec![
            plain_cell(&node.name),
            plain_cell(node.address.to_string()),
            plain_cell(roles.join(", ")),
            state,
        ]
    };

    render_table(
        "",
        &["node", "address", "roles", "state"],
        &report.nodes.iter().map(row).collect::<Vec<_>>(),
        color,
    )
}

/// Builds the JSON document of `mfsctl node list`.
pub fn node_list_json(cluster: &Cluster, report: &ClusterReport, findings: &[Finding]) -> Value {
    let entry = |node: &NodeView| {
        json!({
            "name": node.name,
            "address": node.address,
            "roles": node.roles,
            "witness": cluster.ha.witnesses.contains(&node.name),
            "active": node.is_primary().filter(|_| node.has_role(NodeRole::Master)),
            "reachable": node.reachable,
            "removed": node.removed,
            "healthy": node.reachable && health::is_healthy(&findings_about(node, findings)),
        })
    };

    json!({
        "format": JSON_FORMAT_VERSION,
        "cluster": report.cluster,
        "nodes": report.nodes.iter().map(entry).collect::<Vec<_>>(),
    })
}

/// Returns the problems and notices whose subject is `node`.
fn findings_about(node: &NodeView, findings: &[Finding]) -> Vec<Finding> {
    findings
        .iter()
        .filter(|finding| finding.severity > Severity::Ok && finding.subject == node.name)
        .cloned()
        .collect()
}

/// Returns the names of a node's roles, where a master is the active or the standby one.
fn describe_roles(node: &NodeView) -> Vec<String> {
    let describe = |role: &NodeRole| match (role, node.is_primary()) {
        (NodeRole::Master, Some(true)) => "active master".to_owned(),
        (NodeRole::Master, Some(false)) => "standby master".to_owned(),
        _ => role.as_str().to_owned(),
    };
    node.roles.iter().map(describe).collect()
}
