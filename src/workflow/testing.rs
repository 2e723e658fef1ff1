//! Test helpers for commands that run against in-memory nodes, and replies of fake MooseFS daemons.
//! Start with [`fake_operation`].

use std::sync::Arc;

use remote::fake::FakeConnector;

use crate::cli::GlobalOptions;
use crate::context::CommandContext;
use crate::step::testing::reference_cluster;
use crate::workflow::operation::Operation;

/// Returns a command context with default options that connects to these fake nodes.
pub fn fake_context(nodes: &FakeConnector) -> CommandContext {
    CommandContext::with_connector(GlobalOptions::defaults().unwrap(), Arc::new(nodes.clone()))
}

/// Returns a non-interactive operation on the reference cluster with these fake nodes.
pub fn fake_operation(nodes: &FakeConnector) -> Operation<'static> {
    let mut context = fake_context(nodes);
    context.interactive = false;
    Operation::new(Box::leak(Box::new(context)), Box::leak(Box::new(reference_cluster()))).unwrap()
}

/// Returns an operation like [`fake_operation`] that is already connected to both masters.
pub fn connected_fake_operation(nodes: &FakeConnector) -> Operation<'static> {
    let mut operation = fake_operation(nodes);
    for master in operation.cluster.masters() {
        operation.fleet.slot(&master.name).connect(nodes, master).unwrap();
    }
    operation
}

/// Splits `requests` into MooseFS protocol frames and returns the framed replies. `respond` maps a
/// command and its payload to the reply's payload.
pub fn respond_to_frames(requests: &[u8], respond: impl Fn(u32, &[u8]) -> Vec<u8>) -> Vec<u8> {
    let mut rest = requests;
    let mut out = Vec::new();
    while let [a, b, c, d, e, f, g, h, after @ ..] = rest {
        let command = u32::from_be_bytes([*a, *b, *c, *d]);
        let length = u32::from_be_bytes([*e, *f, *g, *h]);
        let (payload, next) = after.split_at(length as usize);
        let data = respond(command, payload);
        out.extend((command + 1).to_be_bytes());
        out.extend(u32::try_from(data.len()).unwrap().to_be_bytes());
        out.extend(data);
        rest = next;
    }
    out
}

/// Returns a master's reply to a client that queries its version, registers a session or closes it.
pub fn registration_reply(command: u32, payload: &[u8]) -> Vec<u8> {
    const GOODBYE: u8 = 6;
    const ADMIN: u8 = 8;
    match command {
        10 => vec![0, 3, 0, 234],
        400 if payload[64] == GOODBYE => vec![0],
        400 => [&[0; 16][..], &[ADMIN], &[0; 26]].concat(),
        other => panic!("{other}"),
    }
}

/// Returns the reply of a master or chunkserver to this command and payload from the named capture.
pub fn captured_reply(capture_name: &str, command: u32, payload: &[u8]) -> Vec<u8> {
    let path =
        format!("{}/tests/fixtures/wire/3.0.117/{capture_name}.json", env!("CARGO_MANIFEST_DIR"));
    let capture: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let hex: String = payload.iter().map(|b| format!("{b:02x}")).collect();
    let found = capture["messages"]
        .as_array()
        .unwrap()
        .iter()
        .find(|m| m["command"] == command && m["payload"] == hex)
        .unwrap();

    let data = found["data"].as_str().unwrap();
    (0..data.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&data[at..at + 2], 16).unwrap())
        .collect()
}
