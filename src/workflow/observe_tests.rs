use std::net::Ipv4Addr;

use super::*;
use crate::fact::moosefs::Process;
use crate::fact::network::Address;
use crate::health::{Severity, judge};
use crate::remote::fake::{Call, FakeConnector};
use crate::step::testing::cluster;
use crate::workflow::testing;

/// Serves captured messages of a master or chunkserver.
fn captured(requests: &[u8]) -> Vec<u8> {
    testing::answers(requests, |command, payload| testing::captured("healthy", command, payload))
}

/// Facts of the reference cluster with node1 active.
fn observe(cluster: &Cluster, node: &Node, _: &mut dyn Transport) -> Result<HostFacts, String> {
    let mut facts = HostFacts::default();
    facts.system.hostname.clone_from(&node.name);
    facts.system.epoch = now();
    if node.name == "node1" {
        facts.network.addresses.push(Address { interface: "vec0".into(), address: cluster.vip.address, prefix: 32 });
    }
    if node.is(Role::Chunkserver) {
        facts.moosefs.processes.push(Process { pid: 7, name: "mfschunkserver".into(), age: 60.0 });
    }
    Ok(facts)
}

fn tcp_calls(fake: &FakeConnector, node: &str) -> Vec<(String, u16)> {
    let tcp = |call: &Call| if let Call::Tcp(host, port) = call { Some((host.clone(), *port)) } else { None };
    fake.host(node).history().iter().filter_map(tcp).collect()
}

fn silent(report: &ClusterReport) -> String {
    match &report.master {
        MasterAnswer::Silent { reason } => reason.to_string(),
        MasterAnswer::Answered { .. } => "it answered".to_owned(),
    }
}

#[test]
fn the_master_is_asked_through_the_holder_of_the_address() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    fake.host("node1").serve(9421, captured);
    for node in ["node3", "node4", "node5"] {
        fake.host(node).serve(9422, captured);
    }
    let report = gather(&cluster, &fake, 32, &observe);
    let MasterAnswer::Answered { through, address, report: told } = &report.master else { unreachable!("{}", silent(&report)) };
    assert_eq!((through.as_str(), *address), ("node1", cluster.vip.address));
    assert_eq!(told.chunkservers.len(), 3);
    assert_eq!(tcp_calls(&fake, "node1"), [("172.16.0.47".to_owned(), 9421)]);
    assert_eq!(tcp_calls(&fake, "node2"), []);
    assert_eq!(
        report.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>(),
        cluster.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>()
    );
    assert!(report.nodes.iter().all(|n| n.reachable && n.clock_offset_ms == Some(0)));
    assert_eq!(report.with_role(Role::Chunkserver).filter(|n| n.disks.as_ref().is_some_and(|d| d.len() == 1)).count(), 3);
}

#[test]
fn the_nodes_own_address_is_tried_when_the_virtual_one_fails() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let mut node = fake.connect(&crate::engine::fleet::target(&cluster.nodes[0])).unwrap();
    let reason = ask_master(&cluster, &[cluster.vip.address, Ipv4Addr::new(172, 16, 0, 41)], node.as_mut()).unwrap_err().to_string();
    assert_eq!(tcp_calls(&fake, "node1").len(), 2);
    assert!(reason.contains("172.16.0.47:9421: ") && reason.contains("; 172.16.0.41:9421: "), "{reason}");
}

#[test]
fn a_node_that_forbids_forwarding_is_distinguished_from_a_silent_master() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let mut node = fake.connect(&crate::engine::fleet::target(&cluster.nodes[0])).unwrap();
    let mut query = || ask_master(&cluster, &[cluster.vip.address], node.as_mut()).unwrap_err();
    assert!(matches!(query(), MasterQueryError::Failed(_)));
    fake.host("node1").forbid_forwarding();
    assert!(matches!(query(), MasterQueryError::ForwardingForbidden(message) if message.starts_with("172.16.0.47:9421: node1: ")));
}

#[test]
fn a_settings_port_is_used() {
    let (mut cluster, fake) = (cluster(), FakeConnector::new());
    cluster.moosefs.master.insert("MATOCL_LISTEN_PORT".into(), "19421".into());
    fake.host("node1").serve(19421, captured);
    let report = gather(&cluster, &fake, 32, &observe);
    assert!(report.master_report().is_some(), "{}", silent(&report));
}

#[test]
fn both_masters_unreachable_another_node_asks() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    for node in ["node1", "node2"] {
        let error = RemoteError::Unreachable { node: node.into(), reason: "no route to host".into() };
        fake.host(node).down(Some(error));
    }
    // The first one asked has no way to the address: that says nothing of the master.
    fake.host("node4").serve(9421, captured);
    let report = gather(&cluster, &fake, 32, &observe);
    let MasterAnswer::Answered { through, .. } = &report.master else { unreachable!("{}", silent(&report)) };
    assert_eq!(through, "node4");
    assert_eq!(tcp_calls(&fake, "node3").iter().filter(|(_, port)| *port == 9421).count(), 1);
    assert_eq!(report.nodes[0].unreachable_reason.as_deref(), Some("unreachable: no route to host"));
    assert!(judge(&report).iter().any(|f| f.rule == "node-reachable" && f.severity == Severity::Critical && f.subject == "node1"));
}

#[test]
fn an_address_that_no_master_node_has_is_not_connected_to() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let nowhere = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        observe(cluster, node, transport).map(|mut facts| {
            facts.network.addresses.clear();
            facts
        })
    };
    let report = gather(&cluster, &fake, 32, &nowhere);
    assert!(silent(&report).contains("no master has the address 172.16.0.47"), "{}", silent(&report));
    for node in &cluster.nodes {
        assert!(!tcp_calls(&fake, &node.name).iter().any(|(_, port)| *port == 9421), "{}", node.name);
    }
    // A master that runs without it is asked at its own.
    let alone = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        nowhere(cluster, node, transport).map(|mut facts| {
            if node.name == "node2" {
                facts.moosefs.processes.push(Process { pid: 8, name: "mfsmaster".into(), age: 60.0 });
            }
            facts
        })
    };
    let _ = gather(&cluster, &fake, 32, &alone);
    assert_eq!(tcp_calls(&fake, "node2"), [("172.16.0.42".to_owned(), 9421)]);
    assert_eq!(tcp_calls(&fake, "node1"), []);
}

#[test]
fn nobody_answers() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    for node in &cluster.nodes {
        fake.host(&node.name).down(Some(RemoteError::Unreachable { node: node.name.clone(), reason: "down".into() }));
    }
    let report = gather(&cluster, &fake, 2, &observe);
    assert_eq!(silent(&report), "no node could be reached");
    assert!(report.nodes.iter().all(|n| !n.reachable));
    // it can still be shown
    let _ = crate::report::status::render(&report, &judge(&report), false, Some(80), false);
}

#[test]
fn garbage_on_the_port_is_a_reason_not_a_crash() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    fake.host("node1").serve(9421, |_| b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec());
    let report = gather(&cluster, &fake, 32, &observe);
    assert!(silent(&report).contains("is over the limit"), "{}", silent(&report));
}

#[test]
fn disks_of_a_running_chunkserver_are_asked_on_its_own_node() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let node = cluster.node("node3").unwrap();
    fake.host("node3").serve(9422, captured);
    let mut transport = fake.connect(&crate::engine::fleet::target(node)).unwrap();
    let disks = ask_disks(node, transport.as_mut()).unwrap();
    assert_eq!(disks[0].path, "/lab/wire/3.0.117/hdd2/");
    assert_eq!(tcp_calls(&fake, "node3"), [("172.16.0.43".to_owned(), 9422)]);
}

/// A key that changed is not fixed by looking whether the machine runs.
#[test]
fn what_keeps_a_node_from_being_asked_tells_what_to_do() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let (address, known_hosts) = ("172.16.0.45:22".to_owned(), "/root/.ssh/known_hosts".to_owned());
    let changed = RemoteError::HostKeyChanged { node: "node5".into(), address, fingerprint: "SHA256:x".into(), known_hosts };
    fake.host("node5").down(Some(changed));
    let report = gather(&cluster, &fake, 8, &|cluster, node, transport| match node.name.as_str() {
        "node6" => Err("node6: the answer of the survey is damaged".to_owned()),
        _ => observe(cluster, node, transport),
    });
    let fix = |name: &str| judge(&report).into_iter().find(|f| f.subject == name && f.rule == "node-reachable").unwrap().fix;
    assert!(fix("node5").contains("`ssh-keygen -f /root/.ssh/known_hosts -R 172.16.0.45`"), "{}", fix("node5"));
    assert!(fix("node6").contains("`mfsctl exec --timeout 10s node6 -- true`"), "{}", fix("node6"));
}

/// At night, `status` is the first thing that people type.
#[test]
fn whoever_keeps_a_report_waiting_is_named() {
    let (cluster, fake) = (cluster(), FakeConnector::new());
    let slow = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        if node.name == "node4" {
            thread::sleep(Duration::from_millis(1500));
        }
        observe(cluster, node, transport)
    };
    let said = Mutex::new(Vec::new());
    let tell = |line: &str| said.lock().unwrap().push(line.to_owned());
    let report = naming_slow_nodes(&slow, Duration::from_millis(300), tell, |observe| gather(&cluster, &fake, 8, observe));
    let said = said.into_inner().unwrap();
    assert!(report.nodes.iter().all(|n| n.reachable) && said.len() == 1 && said[0].contains("node4"), "{said:?}");
}
