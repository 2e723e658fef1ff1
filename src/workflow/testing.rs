//! Nodes that exist only in memory: commands that use them, and captured answers of their MooseFS daemons.

use std::sync::Arc;

use crate::cli::Global;
use crate::context::Context;
use crate::remote::fake::FakeConnector;
use crate::step::testing::cluster;
use crate::workflow::operation::Operation;

/// What a command gets that has these nodes.
pub fn context(nodes: &FakeConnector) -> Context {
    Context::with(Global::usual().unwrap(), Arc::new(nodes.clone()))
}

/// A run on the reference cluster with these nodes, whose progress comes in plain lines.
pub fn operation(nodes: &FakeConnector) -> Operation<'static> {
    let context = Context { interactive: false, ..context(nodes) };
    Operation::new(Box::leak(Box::new(context)), Box::leak(Box::new(cluster()))).unwrap()
}

/// The same, with connections to both masters.
pub fn connected(nodes: &FakeConnector) -> Operation<'static> {
    let mut operation = operation(nodes);
    for master in operation.cluster.masters() {
        operation.fleet.slot(&master.name).connect(nodes, master).unwrap();
    }
    operation
}

/// The frames that answer those of some requests.
pub fn answers(requests: &[u8], answer: impl Fn(u32, &[u8]) -> Vec<u8>) -> Vec<u8> {
    let (mut rest, mut out) = (requests, Vec::new());
    while let [a, b, c, d, e, f, g, h, after @ ..] = rest {
        let (command, length) = (u32::from_be_bytes([*a, *b, *c, *d]), u32::from_be_bytes([*e, *f, *g, *h]));
        let (payload, next) = after.split_at(length as usize);
        let data = answer(command, payload);
        out.extend((command + 1).to_be_bytes());
        out.extend(u32::try_from(data.len()).unwrap().to_be_bytes());
        out.extend(data);
        rest = next;
    }
    out
}

/// What a master says to a client that comes or goes.
pub fn registration(command: u32, payload: &[u8]) -> Vec<u8> {
    const GOODBYE: u8 = 6;
    match command {
        10 => vec![0, 3, 0, 234],
        400 => vec![0; if payload[64] == GOODBYE { 1 } else { 43 }],
        other => panic!("{other}"),
    }
}

/// What a master, or a chunkserver, said to a command in one of the captured moments.
pub fn captured(moment: &str, command: u32, payload: &[u8]) -> Vec<u8> {
    let path = format!("{}/tests/fixtures/wire/3.0.117/{moment}.json", env!("CARGO_MANIFEST_DIR"));
    let capture: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let hex: String = payload.iter().map(|b| format!("{b:02x}")).collect();
    let found = capture["messages"].as_array().unwrap().iter().find(|m| m["command"] == command && m["payload"] == hex).unwrap();
    let data = found["data"].as_str().unwrap();
    (0..data.len()).step_by(2).map(|at| u8::from_str_radix(&data[at..at + 2], 16).unwrap()).collect()
}
