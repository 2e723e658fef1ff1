//! Tests of observing a cluster of fake nodes, above all of the route by which the master is queried.

use std::net::Ipv4Addr;

use remote::fake::{FakeConnector, RecordedCall};

use super::*;
use crate::fact::moosefs::DaemonProcess;
use crate::fact::network::InterfaceAddress;
use crate::health::{Severity, evaluate_health};
use crate::step::testing::reference_cluster;
use crate::workflow::testing;

/// Responds to requests with the captured replies of a healthy master or chunkserver.
fn serve_healthy_capture(requests: &[u8]) -> Vec<u8> {
    testing::respond_to_frames(requests, |command, payload| testing::captured_reply("healthy", command, payload))
}

/// Returns a node's facts in the reference cluster, in which node1 is active.
fn reference_facts(cluster: &Cluster, node: &Node, _: &mut dyn Transport) -> Result<HostFacts, String> {
    let mut facts = HostFacts::default();
    facts.system.hostname.clone_from(&node.name);
    facts.system.epoch = unix_time_now();
    if node.name == "node1" {
        facts.network.addresses.push(InterfaceAddress { interface: "vec0".into(), address: cluster.vip.address, prefix: 32 });
    }
    if node.has_role(NodeRole::Chunkserver) {
        facts.moosefs.processes.push(DaemonProcess { pid: 7, name: "mfschunkserver".into(), age: 60.0 });
    }
    Ok(facts)
}

fn tcp_calls(fake: &FakeConnector, node: &str) -> Vec<(String, u16)> {
    let tcp = |call: &RecordedCall| if let RecordedCall::Tcp(host, port) = call { Some((host.clone(), *port)) } else { None };
    fake.host(node).history().iter().filter_map(tcp).collect()
}

fn master_silence_reason(report: &ClusterReport) -> String {
    match &report.master {
        MasterQueryResult::Silent { reason } => reason.to_string(),
        MasterQueryResult::Answered { .. } => "it answered".to_owned(),
    }
}

#[test]
fn master_is_queried_through_the_holder_of_the_vip() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1").serve_tcp(9421, serve_healthy_capture);
    for node in ["node3", "node4", "node5"] {
        fake.host(node).serve_tcp(9422, serve_healthy_capture);
    }
    let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
    let MasterQueryResult::Answered { through, address, report: master_report } = &report.master else {
        unreachable!("{}", master_silence_reason(&report))
    };
    assert_eq!((through.as_str(), *address), ("node1", cluster.vip.address));
    assert_eq!(master_report.chunkservers.len(), 3);
    assert_eq!(tcp_calls(&fake, "node1"), [("172.16.0.47".to_owned(), 9421)]);
    assert_eq!(tcp_calls(&fake, "node2"), []);
    assert_eq!(
        report.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>(),
        cluster.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>()
    );
    assert!(report.nodes.iter().all(|n| n.reachable && n.clock_offset_ms == Some(0)));
    assert_eq!(report.with_role(NodeRole::Chunkserver).filter(|n| n.disks.as_ref().is_some_and(|d| d.len() == 1)).count(), 3);
}

#[test]
fn the_nodes_own_address_is_tried_when_the_virtual_one_fails() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let mut node = fake.connect(&crate::engine::fleet::ssh_target(&cluster.nodes[0])).unwrap();
    let reason = query_master(&cluster, &[cluster.vip.address, Ipv4Addr::new(172, 16, 0, 41)], node.as_mut()).unwrap_err().to_string();
    assert_eq!(tcp_calls(&fake, "node1").len(), 2);
    assert!(reason.contains("172.16.0.47:9421: ") && reason.contains("; 172.16.0.41:9421: "), "{reason}");
}

#[test]
fn a_node_that_forbids_forwarding_is_distinguished_from_a_silent_master() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let mut node = fake.connect(&crate::engine::fleet::ssh_target(&cluster.nodes[0])).unwrap();
    let mut query = || query_master(&cluster, &[cluster.vip.address], node.as_mut()).unwrap_err();
    assert!(matches!(query(), MasterQueryError::Failed(_)));
    fake.host("node1").forbid_forwarding();
    assert!(matches!(query(), MasterQueryError::ForwardingForbidden(message) if message.starts_with("172.16.0.47:9421: node1: ")));
}

#[test]
fn configured_master_port_is_used() {
    let (mut cluster, fake) = (reference_cluster(), FakeConnector::new());
    cluster.moosefs.master.insert("MATOCL_LISTEN_PORT".into(), "19421".into());
    fake.host("node1").serve_tcp(19421, serve_healthy_capture);
    let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
    assert!(report.master_report().is_some(), "{}", master_silence_reason(&report));
}

#[test]
fn another_node_queries_the_master_if_both_masters_are_unreachable() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    for node in ["node1", "node2"] {
        let error = RemoteError::Unreachable { node: node.into(), reason: "no route to host".into() };
        fake.host(node).set_down(Some(error));
    }
    // The first node has no route to the virtual IP, which says nothing about the master.
    fake.host("node4").serve_tcp(9421, serve_healthy_capture);
    let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
    let MasterQueryResult::Answered { through, .. } = &report.master else { unreachable!("{}", master_silence_reason(&report)) };
    assert_eq!(through, "node4");
    assert_eq!(tcp_calls(&fake, "node3").iter().filter(|(_, port)| *port == 9421).count(), 1);
    assert_eq!(report.nodes[0].unreachable_reason.as_deref(), Some("unreachable: no route to host"));
    assert!(
        evaluate_health(&report).iter().any(|f| f.rule == "node-reachable" && f.severity == Severity::Critical && f.subject == "node1")
    );
}

#[test]
fn unassigned_vip_is_not_connected_to() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let nowhere = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        reference_facts(cluster, node, transport).map(|mut facts| {
            facts.network.addresses.clear();
            facts
        })
    };
    let report = collect_cluster_report(&cluster, &fake, 32, &nowhere);
    assert!(master_silence_reason(&report).contains("no master has the address 172.16.0.47"), "{}", master_silence_reason(&report));
    for node in &cluster.nodes {
        assert!(!tcp_calls(&fake, &node.name).iter().any(|(_, port)| *port == 9421), "{}", node.name);
    }
    // A master that runs without the virtual IP is queried at its own address.
    let alone = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        nowhere(cluster, node, transport).map(|mut facts| {
            if node.name == "node2" {
                facts.moosefs.processes.push(DaemonProcess { pid: 8, name: "mfsmaster".into(), age: 60.0 });
            }
            facts
        })
    };
    let _ = collect_cluster_report(&cluster, &fake, 32, &alone);
    assert_eq!(tcp_calls(&fake, "node2"), [("172.16.0.42".to_owned(), 9421)]);
    assert_eq!(tcp_calls(&fake, "node1"), []);
}

#[test]
fn report_is_built_when_all_nodes_are_down() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    for node in &cluster.nodes {
        fake.host(&node.name).set_down(Some(RemoteError::Unreachable { node: node.name.clone(), reason: "down".into() }));
    }
    let report = collect_cluster_report(&cluster, &fake, 2, &reference_facts);
    assert_eq!(master_silence_reason(&report), "no node could be reached");
    assert!(report.nodes.iter().all(|n| !n.reachable));
    // The report can still be rendered.
    let _ = crate::report::status::render_status(&report, &evaluate_health(&report), false, Some(80), false);
}

#[test]
fn garbage_on_the_port_is_a_reason_not_a_crash() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    fake.host("node1").serve_tcp(9421, |_| b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec());
    let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
    assert!(master_silence_reason(&report).contains("is over the limit"), "{}", master_silence_reason(&report));
}

#[test]
fn chunkserver_disks_are_queried_through_its_own_node() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let node = cluster.node("node3").unwrap();
    fake.host("node3").serve_tcp(9422, serve_healthy_capture);
    let mut transport = fake.connect(&crate::engine::fleet::ssh_target(node)).unwrap();
    let disks = query_chunkserver_disks(node, transport.as_mut()).unwrap();
    assert_eq!(disks[0].path, "/lab/wire/3.0.117/hdd2/");
    assert_eq!(tcp_calls(&fake, "node3"), [("172.16.0.43".to_owned(), 9422)]);
}

/// For a changed host key, advice to check whether the machine is running would not help.
#[test]
fn remedy_matches_the_reason_why_a_node_is_unreachable() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let (address, known_hosts) = ("172.16.0.45:22".to_owned(), "/root/.ssh/known_hosts".to_owned());
    let changed = RemoteError::HostKeyChanged { node: "node5".into(), address, fingerprint: "SHA256:x".into(), known_hosts };
    fake.host("node5").set_down(Some(changed));
    let report = collect_cluster_report(&cluster, &fake, 8, &|cluster, node, transport| match node.name.as_str() {
        "node6" => Err("node6: the answer of the survey is damaged".to_owned()),
        _ => reference_facts(cluster, node, transport),
    });
    let fix = |name: &str| evaluate_health(&report).into_iter().find(|f| f.subject == name && f.rule == "node-reachable").unwrap().fix;
    assert!(fix("node5").contains("`ssh-keygen -f /root/.ssh/known_hosts -R 172.16.0.45`"), "{}", fix("node5"));
    assert!(fix("node6").contains("`mfsctl exec --timeout 10s node6 -- true`"), "{}", fix("node6"));
}

/// In an emergency, `status` is the first command that operators run.
#[test]
fn slow_node_is_named_once() {
    let (cluster, fake) = (reference_cluster(), FakeConnector::new());
    let slow = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        if node.name == "node4" {
            thread::sleep(Duration::from_millis(1500));
        }
        reference_facts(cluster, node, transport)
    };
    let printed = Mutex::new(Vec::new());
    let print = |line: &str| printed.lock().unwrap().push(line.to_owned());
    let report =
        with_slow_node_notice(&slow, Duration::from_millis(300), print, |observe| collect_cluster_report(&cluster, &fake, 8, observe));
    let printed = printed.into_inner().unwrap();
    assert!(report.nodes.iter().all(|n| n.reachable) && printed.len() == 1 && printed[0].contains("node4"), "{printed:?}");
}
