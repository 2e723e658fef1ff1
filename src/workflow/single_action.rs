//! Runs one action on one node, outside a plan. The entry point is [`capture_output`].

use remote::Transport;

use super::operation::Operation;
use crate::engine::act::execute_and_capture_stdout;
use crate::engine::interrupt::InterruptFlag;
use crate::error::{Error, Result};
use crate::inventory::model::Node;
use crate::step::HostAction;

/// Executes `action` on `node`, connecting first if necessary, and returns its standard output.
pub fn capture_output(
    operation: &mut Operation,
    node: &Node,
    action: &HostAction,
) -> Result<String> {
    let output = operation
        .fleet
        .with_connection(&node.name, |transport| execute_on_connection(node, transport, action));
    output.map_err(|reason| Error::failed(operation.masker.mask(&reason)))
}

/// Works like [`capture_output`] on a given connection. An interrupt does not end the action.
pub fn execute_on_connection(
    node: &Node,
    transport: &mut dyn Transport,
    action: &HostAction,
) -> std::result::Result<String, String> {
    execute_and_capture_stdout(action, transport, &InterruptFlag::default())
        .map_err(|error| format!("{}: {}: {error}", node.name, action.title))
}
