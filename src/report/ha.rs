//! Output of `mfsctl ha status`: the layers of the HA stack on both masters, side by side. The
//! entry point is [`render_ha_status`].

use serde_json::{Value, json};

use super::format::sanitize_line;
use super::status::{dash_cell, health_headline, render_findings, text_cell, unknown_cell};
use super::table::{CellTone, TableCell, named_row, render_table_within};
use crate::fact::ha_report::{
    HaReport, MetadataVolumeSpace, SpaceState, TimedSuspension, WitnessVoteState,
};
use crate::health::ha_agent::NamedAgentReport;
use crate::health::{Finding, Severity, is_healthy};
use crate::inventory::model::Cluster;
use crate::plural::format_count;

/// One row of the table: the layer's name, and a function that renders its state on one master.
type HaStatusRow = (&'static str, fn(&Cluster, &HaReport) -> TableCell);

const ROWS: &[HaStatusRow] = &[
    ("requested role", |_, r| requested_role_cell(&r.requested_role)),
    ("keepalived", |_, r| unit_state_cell(&r.keepalived)),
    ("worker", |_, r| {
        if r.busy {
            text_cell("busy: a change is in progress", CellTone::Warn)
        } else {
            unit_state_cell(&r.worker)
        }
    }),
    ("HA agent", |_, r| unit_state_cell(&r.agent)),
    ("DRBD role", |_, r| {
        text_cell(&r.role, if r.role == "Primary" { CellTone::Good } else { CellTone::Plain })
    }),
    ("connection", |_, r| match r.lost_seconds {
        Some(seconds) => text_cell(format!("{} for {seconds} s", r.connection), CellTone::Bad),
        None => text_cell(
            &r.connection,
            if r.is_replicating() { CellTone::Good } else { CellTone::Bad },
        ),
    }),
    ("disk / peer disk", |_, r| {
        let good = r.disk == "UpToDate" && r.peer_disk == "UpToDate";
        text_cell(
            format!("{} / {}", r.disk, r.peer_disk),
            if good { CellTone::Good } else { CellTone::Bad },
        )
    }),
    ("volume", |_, r| primary_resource_cell(r, r.mounted, "mounted", "not mounted")),
    ("space", |_, r| r.space.as_ref().map_or_else(dash_cell, volume_space_cell)),
    ("mfsmaster", |_, r| {
        if r.restarting {
            text_cell("is being restarted", CellTone::Warn)
        } else {
            text_cell(&r.master, CellTone::Plain)
        }
    }),
    ("client port", |_, r| primary_resource_cell(r, r.listening, "open", "closed")),
    ("virtual IP", |_, r| primary_resource_cell(r, r.vip, "here", "not here")),
    ("health", |_, r| match r.healthy {
        Some(true) => text_cell("healthy", CellTone::Good),
        Some(false) => text_cell(format!("NOT HEALTHY: {}", r.unhealthy_reason), CellTone::Bad),
        None => text_cell("not known", CellTone::Bad),
    }),
    ("fault", |_, r| pause_cell(r.fault.as_ref())),
    ("pause", |_, r| pause_cell(r.hold.as_ref())),
    ("quorum", |_, r| quorum_cell(r)),
    ("witnesses", |c, r| text_cell(format_witness_votes(c, r), CellTone::Plain)),
];

/// Renders a table with a column for each master and a row for each layer of the HA stack, followed
/// by the findings.
pub fn render_ha_status(
    cluster: &Cluster,
    layers: &[NamedAgentReport],
    findings: &[Finding],
    color: bool,
    width: Option<u16>,
) -> String {
    let width = width.map(|w| w.max(60));
    let mut headers = vec!["layer"];
    headers.extend(layers.iter().map(|(node, _)| node.as_str()));
    let row = |(name, read): &HaStatusRow| {
        named_row(
            name,
            layers
                .iter()
                .map(|(_, r)| r.as_ref().map_or_else(|_| unknown_cell(), |r| read(cluster, r))),
        )
    };

    let rows: Vec<Vec<TableCell>> = ROWS.iter().map(row).collect();
    let title = format!(
        "{}: automatic failover is {}",
        sanitize_line(&cluster.name),
        health_headline(findings)
    );
    render_table_within(&title, &headers, &rows, color, width)
        + &render_findings(findings, color, usize::from(width.unwrap_or(100)))
}

/// Returns the cell for the role that keepalived requests, in the terms of the manual.
fn requested_role_cell(keepalived_state: &str) -> TableCell {
    match keepalived_state {
        "master" => text_cell("active", CellTone::Plain),
        "backup" => text_cell("standby", CellTone::Plain),
        "fault" => text_cell("none: not eligible", CellTone::Warn),
        "stop" => text_cell("none: keepalived has stopped", CellTone::Warn),
        other => text_cell(other, CellTone::Warn),
    }
}

/// Builds the JSON document of `mfsctl ha status`.
pub fn ha_status_json(
    cluster: &Cluster,
    layers: &[NamedAgentReport],
    findings: &[Finding],
) -> Value {
    let nodes: Vec<Value> = layers
        .iter()
        .map(|(node, r)| match r {
            Ok(report) => json!({ "node": node, "reachable": true, "layers": report }),
            Err(reason) => {
                json!({ "node": node, "reachable": false, "reason": reason.to_string() })
            }
        })
        .collect();

    let problems: Vec<&Finding> = findings.iter().filter(|f| f.severity > Severity::Ok).collect();
    json!({
        "format": 1,
        "cluster": cluster.name,
        "healthy": is_healthy(findings),
        "nodes": nodes,
        "findings": problems,
    })
}

/// Returns the cell that shows whether a master has claimed the quorum, or could claim it if its
/// peer failed.
fn quorum_cell(report: &HaReport) -> TableCell {
    let votes = match &report.votes {
        _ if report.holds_votes => return text_cell("claimed by this node", CellTone::Warn),
        None => return unknown_cell(),
        Some(votes) if votes.is_empty() => return text_cell("no witnesses", CellTone::Warn),
        Some(votes) => votes,
    };
    let free = votes.iter().filter(|(_, vote)| matches!(vote, WitnessVoteState::Free)).count();
    let counts = format!("{free} of {} free", format_count(votes.len(), "vote is"));
    if free * 2 > votes.len() {
        text_cell(format!("available: {counts}"), CellTone::Good)
    } else {
        text_cell(counts, CellTone::Warn)
    }
}

/// Returns the cell for a systemd unit's state. Any state but `active` is marked as bad.
fn unit_state_cell(state: &str) -> TableCell {
    text_cell(state, if state == "active" { CellTone::Good } else { CellTone::Bad })
}

/// Returns the cell for a resource that only the DRBD Primary should have. A mismatch is marked as
/// bad unless a role change is in progress.
fn primary_resource_cell(report: &HaReport, present: bool, yes: &str, no: &str) -> TableCell {
    let consistent = present == (report.role == "Primary") || report.busy;
    text_cell(
        if present { yes } else { no },
        if consistent { CellTone::Plain } else { CellTone::Bad },
    )
}

/// Returns the cell for the metadata volume's free space, marked if it is low or full.
fn volume_space_cell(space: &MetadataVolumeSpace) -> TableCell {
    let tone = match space.state {
        SpaceState::Ok => CellTone::Plain,
        SpaceState::Low => CellTone::Warn,
        SpaceState::Full => CellTone::Bad,
    };
    text_cell(space.describe(), tone)
}

/// Returns the cell for a hold or a fault: the remaining time, who set it and why, or `none`.
fn pause_cell(pause: Option<&TimedSuspension>) -> TableCell {
    let Some(pause) = pause else { return text_cell("none", CellTone::Plain) };
    let by = if pause.set_by.is_empty() { String::new() } else { format!(", by {}", pause.set_by) };
    text_cell(format!("{} left{by}: {}", pause.format_remaining(), pause.reason), CellTone::Warn)
}

/// Lists each witness with the state of its vote as one master sees it: free, held by a master,
/// silent, or abstaining.
fn format_witness_votes(cluster: &Cluster, report: &HaReport) -> String {
    let Some(votes) = &report.votes else { return "another query is running".to_owned() };
    if votes.is_empty() {
        return "none".to_owned();
    }

    let name = |address: &std::net::Ipv4Addr| {
        cluster
            .nodes
            .iter()
            .find(|n| n.address == *address)
            .map_or_else(|| address.to_string(), |n| n.name.clone())
    };
    let entries = votes.iter().map(|(address, vote)| {
        let vote = match vote {
            WitnessVoteState::Free => "free".to_owned(),
            WitnessVoteState::Held(holder) => format!("held by {holder}"),
            WitnessVoteState::Silent => "SILENT".to_owned(),
            WitnessVoteState::Abstains => "ABSTAINS".to_owned(),
        };
        format!("{}: {vote}", name(address))
    });
    entries.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::parse_ha_report;
    use crate::health::ha_agent::evaluate_agent_reports;

    #[test]
    fn both_masters_are_shown_side_by_side_with_findings() {
        let cluster = crate::step::testing::reference_cluster();
        let active =
            parse_ha_report(include_str!("../../tests/fixtures/ha/report-active.txt")).unwrap();
        let unfit =
            parse_ha_report(include_str!("../../tests/fixtures/ha/report-unfit.txt")).unwrap();
        let layers = [("m1".to_owned(), Ok(active)), ("m2".to_owned(), Ok(unfit))];
        insta::assert_snapshot!(
            "layers",
            render_ha_status(&cluster, &layers, &evaluate_agent_reports(&layers), false, Some(110))
        );

        let document = ha_status_json(&cluster, &layers, &evaluate_agent_reports(&layers));
        assert_eq!(
            (&document["healthy"], &document["nodes"][0]["layers"]["hold"]["by"]),
            (&json!(false), &json!("ann@desk"))
        );

        let lost = [(
            "m1".to_owned(),
            Err(crate::fact::ha_report::AgentQueryError::Unreachable("unreachable".to_owned())),
        )];
        assert!(
            render_ha_status(&cluster, &lost, &evaluate_agent_reports(&lost), false, None)
                .contains('?')
        );
    }
}
