//! The switch against a master that keeps its word.

use std::sync::{Arc, Mutex};

use super::*;
use crate::remote::fake::{FakeConnector, Reply};
use crate::workflow::testing::{answers, captured, connected};

const MAINTAINED: &str = "one-in-maintenance";

/// A run on masters of which the first serves what one said in a captured moment, and the chunkserver that is, or was, in maintenance.
/// Orders change the moment; one for maintenance only where nobody has any.
fn masters(fake: &FakeConnector, first: &'static str) -> (Operation<'static>, Chunkserver, Arc<Mutex<&'static str>>) {
    let moment = Arc::new(Mutex::new(if first == "healthy" { MAINTAINED } else { first }));
    let state = Arc::clone(&moment);
    fake.host("node1").serve(9421, move |requests: &[u8]| {
        answers(requests, |command, payload| {
            let mut state = state.lock().unwrap();
            if command != 524 {
                return captured(*state, command, payload);
            }
            *state = match (payload[0], *state) {
                (3, _) => "healthy",
                (2, "healthy") => MAINTAINED,
                (_, same) => same,
            };
            vec![0]
        })
    });
    let mut operation = connected(fake);
    let told = master::report(operation.cluster, &mut operation.fleet).unwrap();
    *moment.lock().unwrap() = first;
    (operation, told.chunkservers.into_iter().find(|s| s.maintenance != Maintenance::Off).unwrap(), moment)
}

#[test]
fn its_end_is_kept_on_both_masters_before_it_begins_and_forgotten_after_it_ended() {
    let fake = FakeConnector::new();
    let (mut operation, server, moment) = masters(&fake, "healthy");
    super::on(&mut operation, &server, Duration::from_secs(600), "disk swap").unwrap();
    assert_eq!(*moment.lock().unwrap(), MAINTAINED);
    for name in ["node1", "node2"] {
        let commands = fake.host(name).commands();
        let (first, key) = (&commands[0], format!("{}:{}", server.address, server.port));
        assert_eq!(commands[1], format!("{SCRIPT} both {key}"));
        assert!(first.starts_with(&format!("{SCRIPT} limit {key} 600 172.16.0.47 9421 ")) && first.ends_with("'disk swap'"), "{first}");
    }
    off(&mut operation, &server).unwrap();
    assert_eq!(*moment.lock().unwrap(), "healthy");
    assert!(fake.host("node2").commands().last().unwrap().contains("clear"));
}

#[test]
fn the_only_master_that_keeps_its_end_leaves_it_to_nobody() {
    let fake = FakeConnector::new();
    fake.host("node2").otherwise(Reply::exit(1, "no space left"));
    let (mut operation, server, _) = masters(&fake, "healthy");
    super::on(&mut operation, &server, Duration::from_secs(600), "x").unwrap();
    assert!(!fake.host("node1").commands().iter().any(|command| command.contains(" both ")));
}

#[test]
fn without_a_master_that_keeps_its_end_it_is_not_begun() {
    let fake = FakeConnector::new();
    for name in ["node1", "node2"] {
        fake.host(name).otherwise(Reply::exit(1, "no space left"));
    }
    let (mut operation, server, moment) = masters(&fake, "healthy");
    let error = super::on(&mut operation, &server, Duration::from_secs(600), "x").unwrap_err();
    assert!(error.contains("not begun") && error.contains("no space left"), "{error}");
    assert_eq!(*moment.lock().unwrap(), "healthy");
}

#[test]
fn one_that_stopped_cleanly_gets_a_maintenance_that_lasts() {
    let (mut operation, server, moment) = masters(&FakeConnector::new(), "one-stopped-gracefully");
    super::on(&mut operation, &server, Duration::from_secs(7200), "disk swap").unwrap();
    assert_eq!(*moment.lock().unwrap(), MAINTAINED);
}
