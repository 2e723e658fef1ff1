//! Tests of the one-time output and the live view of `mfsctl top`.

use super::*;
use crate::health::usage::{DiskSlowdown, MasterUsage};

fn sample_usage() -> ClusterUsage {
    let program = ProgramUsage {
        process: "backup".to_owned(),
        user: "www".to_owned(),
        directory: Some("/shop/\u{1b}[2Jcache".to_owned()),
        ..ProgramUsage::default()
    };
    let client = |name: &str, operations: f64, bytes: Option<f64>, tenant: Option<&str>| ClientUsage {
        client: name.to_owned(),
        mount: "/mnt/mfs".to_owned(),
        operations_per_second: operations,
        master_work_percent: operations / 50.0,
        bytes_per_second: bytes,
        tenant: tenant.map(str::to_owned),
        ..ClientUsage::default()
    };
    let slower = Some(DiskSlowdown { operation: "fsync".to_owned(), factor: 75.0, milliseconds: 900.0, others_milliseconds: 12.0 });
    ClusterUsage {
        master: Some(MasterUsage {
            node: Some("node1".to_owned()),
            processor_percent: 71.2,
            memory_bytes: 1 << 30,
            ..MasterUsage::default()
        }),
        clients: vec![
            ClientUsage { programs: vec![program], ..client("web3", 4000.0, Some(1000.0), Some("shop")) },
            client("web2", 1000.0, Some(5e6), Some("shop")),
            client("10.9.9.9", 0.0, None, None),
        ],
        disks: vec![DiskUsage {
            node: "node4".to_owned(),
            path: "/mnt/mfs2".to_owned(),
            fsync_milliseconds: Some(900.0),
            slower,
            ..DiskUsage::default()
        }],
        nodes: vec![NodeUsage { node: "node4".to_owned(), process: Some(("mfschunkserver".to_owned(), 12.3)), ..NodeUsage::default() }],
        ..ClusterUsage::default()
    }
}

#[test]
fn one_line_each_within_80_columns() {
    let text = render_top(&sample_usage(), None, 80);
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert_eq!(text.lines().filter(|line| line.contains("web3")).count(), 1, "{text}");
    for part in ["mfsmaster on node1: 71 % of a processor", "backup (www)", "/shop/?[2Jcache", "fsync 75× longer", "900 ms", "no resync"] {
        assert!(text.contains(part), "{part}:\n{text}");
    }
}

#[test]
fn tables_are_sorted_by_the_named_column() {
    let order = |by| {
        let rows = build_grid(&CLIENT_COLUMNS, &sample_usage().clients, by).rows;
        rows.into_iter().map(|row| row.cells[0].0.clone()).collect::<Vec<_>>()
    };
    assert_eq!(order(None), ["web3", "web2", "10.9.9.9"]);
    assert_eq!(order(Some("bytes/s")), ["web2", "web3", "10.9.9.9"]);
    assert_eq!(order(Some("client")), ["10.9.9.9", "web2", "web3"]);
    assert!(sortable_column_names().any(|name| name == "fsync") && sortable_column_names().filter(|name| *name == "node").count() == 1);
}

#[test]
fn clients_of_a_tenant_are_one_row() {
    let tenants = aggregate_by_tenant(&sample_usage().clients);
    let shown: Vec<_> = tenants.iter().map(|t| (t.client.as_str(), t.operations_per_second, t.bytes_per_second)).collect();
    assert_eq!(shown, [("shop", 5000.0, Some(5_001_000.0)), ("no tenant", 0.0, None)]);
}

#[test]
fn the_live_screen_has_a_table_at_a_time() {
    use ratatui::{Terminal, backend::TestBackend};

    use crate::report::watch::{DashboardEffect, KeyAction};
    let mut screen = TopScreen::new("prod", sample_usage(), false);
    let drawn = |screen: &TopScreen| {
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        terminal.backend().to_string()
    };
    let first = drawn(&screen);
    assert!(first.contains("prod: [Clients]") && first.contains("web3") && !first.contains("node4"), "{first}");
    assert_eq!(screen.handle_key(KeyAction::Open), DashboardEffect::None);
    assert!(drawn(&screen).contains("of the master: nothing"), "{}", drawn(&screen));
    // Sorted by name, the other machine comes first and is therefore selected.
    screen.handle_key(KeyAction::Sort);
    assert!(drawn(&screen).contains("by client") && drawn(&screen).contains("10.9.9.9 "), "{}", drawn(&screen));
    screen.handle_key(KeyAction::Next);
    let disks = drawn(&screen);
    assert!(disks.contains("[Disks]") && disks.contains("fsync 75× longer"), "{disks}");
    screen.handle_key(KeyAction::Previous);
    screen.handle_key(KeyAction::Bottom);
    screen.handle_key(KeyAction::RowDown);
    assert!(drawn(&screen).contains("[Clients]"));
    assert_eq!(
        [screen.handle_key(KeyAction::Pause), screen.handle_key(KeyAction::Refresh), screen.handle_key(KeyAction::Quit)],
        [DashboardEffect::Pause(true), DashboardEffect::Refresh, DashboardEffect::Quit]
    );
    assert!(drawn(&screen).contains("PAUSED"));
}
