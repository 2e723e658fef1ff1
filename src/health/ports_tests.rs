//! Tests which ports are probed, and the findings that the results produce.

use super::*;
use crate::health::testing::healthy_report;
use crate::step::testing;

fn probes_with_results(report: &ClusterReport, result_of: impl Fn(&PortProbe) -> PortReachability) -> Vec<PortProbe> {
    let mut all = required_port_probes(&testing::reference_cluster(), report);
    for probe in &mut all {
        probe.actual = (probe.expected != ExpectedPortState::InUse).then(|| result_of(probe));
    }
    all
}

fn expected_result(probe: &PortProbe) -> PortReachability {
    match probe.expected {
        ExpectedPortState::Open | ExpectedPortState::InUse | ExpectedPortState::Either(_) => PortReachability::Open,
        ExpectedPortState::Closed(_) => PortReachability::Refused,
    }
}

fn describe_findings(report: &ClusterReport, probes: &[PortProbe]) -> Vec<String> {
    evaluate_port_probes(report, probes).iter().map(|f| format!("{} {}: {}", f.id.unwrap(), f.subject, f.message)).collect()
}

#[test]
fn reference_cluster_requires_these_connections() {
    let report = healthy_report();
    let all = probes_with_results(&report, expected_result);
    assert_eq!(describe_findings(&report, &all), Vec::<String>::new());
    assert!(all.iter().all(|a| a.is_as_expected() == Some(true)));
    let has = |from: &str, to: &str, port: u16| all.iter().find(|a| a.from == from && a.to == to && a.port == port).map(|a| &a.expected);
    assert_eq!(has("node3", "mfsmaster", 9420), Some(&ExpectedPortState::Open));
    assert!(matches!(has("node6", "node2", 9421), Some(ExpectedPortState::Closed(_))));
    assert_eq!(has("node6", "node5", 9422), Some(&ExpectedPortState::Open));
    assert_eq!(has("node3", "node4", 9422), Some(&ExpectedPortState::Open));
    assert_eq!(has("node3", "node3", 9422), None);
    assert_eq!(has("node1", "node2", 7788), Some(&ExpectedPortState::InUse));
    assert_eq!(has("node2", "mfsmaster", 9425), Some(&ExpectedPortState::Open));
    assert_eq!(has("node2", "mfsmaster", 9419), Some(&ExpectedPortState::Open));
    assert_eq!(has("node3", "mfsmaster", 9421), None);
    let targets = probe_targets_by_node(&all);
    assert!(!targets["node1"].contains(&([172, 16, 0, 42].into(), 7788)), "a connection in use is not touched");
    assert_eq!(targets["node6"].len(), 5);
}

#[test]
fn ports_come_from_the_inventory() {
    let mut cluster = testing::reference_cluster();
    cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
    cluster.nodes[3].chunkserver.insert("CSSERV_LISTEN_PORT".into(), "9522".into());
    let all = required_port_probes(&cluster, &healthy_report());
    assert!(all.iter().any(|a| a.port == 9520) && !all.iter().any(|a| a.port == 9420));
    assert!(all.iter().any(|a| a.to == "node4" && a.port == 9522));
}

#[test]
fn refused_and_blocked_ports_get_separate_findings() {
    let report = healthy_report();
    let all = probes_with_results(&report, |a| match (a.to.as_str(), a.port) {
        ("node4", 9422) if a.from != "node3" => PortReachability::Timeout,
        ("mfsmaster", 9421) => PortReachability::Refused,
        ("node2", 9420) => PortReachability::Unreachable,
        _ => expected_result(a),
    });
    let problems = describe_findings(&report, &all);
    assert_eq!(problems.len(), 3, "{problems:#?}");
    assert!(problems[0].starts_with("port-closed node1: node6, node7, node8 is refused at 172.16.0.47:9421"), "{problems:#?}");
    assert!(problems[1].starts_with("port-blocked node2: node3, node4, node5 finds no route") && problems[1].contains("when it is needed"));
    assert!(problems[2].starts_with("port-blocked node4: node5, node6, node7, node8 gets no answer at 172.16.0.44:9422"), "{problems:#?}");
    let fixes: Vec<String> = evaluate_port_probes(&report, &all).into_iter().map(|f| f.fix).collect();
    assert!(fixes[0].contains("`ss -ltnp | grep :9421`") && fixes[2].contains("to 172.16.0.44 port 9422/tcp"), "{fixes:#?}");
    // Enterprise Linux 7 has no nft.
    let blocked: Vec<Finding> = evaluate_port_probes(&report, &all).into_iter().filter(|f| f.id == Some("port-blocked")).collect();
    assert!(blocked.iter().all(|f| f.fix.contains("`iptables -S`") && f.fix.contains("outgoing packets")), "{blocked:#?}");
}

#[test]
fn stopped_daemons_and_unreachable_nodes_cause_no_port_finding() {
    let mut report = healthy_report();
    report.make_unreachable("node5");
    report.node_mut("node4").chunkserver_running = Some(false);
    report.node_mut("node1").master_running = Some(false);
    let all = probes_with_results(&report, |a| if a.to == "node5" { PortReachability::Timeout } else { PortReachability::Refused });
    let problems = describe_findings(&report, &all);
    assert!(problems.iter().all(|t| t.contains("9422") && t.contains("node3")), "only node3's chunkserver runs and refuses: {problems:#?}");
    assert_eq!(problems.len(), 1);
    assert!(all.iter().all(|a| a.from != "node5"));
}

#[test]
fn replication_is_tried_only_while_it_is_not_connected() {
    let mut report = healthy_report();
    for node in ["node1", "node2"] {
        report.set_drbd_state(node, "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----");
    }
    let all = probes_with_results(&report, |a| if a.port == 7788 { PortReachability::Timeout } else { expected_result(a) });
    let problems = describe_findings(&report, &all);
    assert_eq!(problems.len(), 2, "{problems:#?}");
    assert!(
        problems[0].contains("172.16.0.41:7788 (replication)") || problems[1].contains("172.16.0.41:7788 (replication)"),
        "{problems:#?}"
    );
    report.set_drbd_state("node2", "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    let expected = required_port_probes(&testing::reference_cluster(), &report)
        .into_iter()
        .find(|a| a.from == "node1" && a.port == 7788)
        .unwrap()
        .expected;
    assert!(matches!(expected, ExpectedPortState::Closed(why) if why.contains("StandAlone")));
}
