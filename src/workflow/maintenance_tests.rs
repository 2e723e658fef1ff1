//! Tests of switching maintenance mode against a fake master that applies the commands it receives.

use std::sync::{Arc, Mutex};

use remote::fake::{FakeConnector, FakeReply};

use super::*;
use crate::workflow::testing::{captured_reply, connected_fake_operation, respond_to_frames};

const IN_MAINTENANCE: &str = "one-in-maintenance";

/// Returns an operation on fake masters, the chunkserver that is or was in maintenance, and the name of the current capture.
///
/// The first master replays the current capture. Commands switch to another one; "maintenance on" does so only if no server is in any
/// maintenance.
fn fake_master_pair(
    fake: &FakeConnector,
    initial_capture: &'static str,
) -> (Operation<'static>, ChunkserverInfo, Arc<Mutex<&'static str>>) {
    let capture = Arc::new(Mutex::new(if initial_capture == "healthy" { IN_MAINTENANCE } else { initial_capture }));
    let state = Arc::clone(&capture);
    fake.host("node1").serve_tcp(9421, move |requests: &[u8]| {
        respond_to_frames(requests, |command, payload| {
            let mut state = state.lock().unwrap();
            if command != 524 {
                return captured_reply(*state, command, payload);
            }
            *state = match (payload[0], *state) {
                (3, _) => "healthy",
                (2, "healthy") => IN_MAINTENANCE,
                (_, same) => same,
            };
            vec![0]
        })
    });
    let mut operation = connected_fake_operation(fake);
    let master_report = master::fetch_master_report(operation.cluster, &mut operation.fleet).unwrap();
    *capture.lock().unwrap() = initial_capture;
    (operation, master_report.chunkservers.into_iter().find(|s| s.maintenance != MaintenanceMode::Off).unwrap(), capture)
}

#[test]
fn expiry_is_stored_on_both_masters_first_and_cleared_afterwards() {
    let fake = FakeConnector::new();
    let (mut operation, server, capture) = fake_master_pair(&fake, "healthy");
    super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "disk swap").unwrap();
    assert_eq!(*capture.lock().unwrap(), IN_MAINTENANCE);
    for name in ["node1", "node2"] {
        let commands = fake.host(name).commands();
        let (first, key) = (&commands[0], format!("{}:{}", server.address, server.port));
        assert_eq!(commands[1], format!("{SCRIPT} both {key}"));
        assert!(first.starts_with(&format!("{SCRIPT} limit {key} 600 172.16.0.47 9421 ")) && first.ends_with("'disk swap'"), "{first}");
    }
    end_maintenance(&mut operation, &server).unwrap();
    assert_eq!(*capture.lock().unwrap(), "healthy");
    assert!(fake.host("node2").commands().last().unwrap().contains("clear"));
}

#[test]
fn expiry_stored_on_one_master_is_not_marked_as_on_both() {
    let fake = FakeConnector::new();
    fake.host("node2").set_default_reply(FakeReply::exit(1, "no space left"));
    let (mut operation, server, _) = fake_master_pair(&fake, "healthy");
    super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "x").unwrap();
    assert!(!fake.host("node1").commands().iter().any(|command| command.contains(" both ")));
}

#[test]
fn maintenance_is_not_started_if_no_master_stores_the_expiry() {
    let fake = FakeConnector::new();
    for name in ["node1", "node2"] {
        fake.host(name).set_default_reply(FakeReply::exit(1, "no space left"));
    }
    let (mut operation, server, capture) = fake_master_pair(&fake, "healthy");
    let error = super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "x").unwrap_err();
    assert!(error.contains("not begun") && error.contains("no space left"), "{error}");
    assert_eq!(*capture.lock().unwrap(), "healthy");
}

#[test]
fn cleanly_stopped_server_gets_a_lasting_maintenance() {
    let (mut operation, server, capture) = fake_master_pair(&FakeConnector::new(), "one-stopped-gracefully");
    super::start_maintenance(&mut operation, &server, Duration::from_secs(7200), "disk swap").unwrap();
    assert_eq!(*capture.lock().unwrap(), IN_MAINTENANCE);
}
