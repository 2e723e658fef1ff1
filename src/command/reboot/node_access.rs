//! Asks a node about its boot. The entry point is [`query_boot_facts`].

use std::time::Duration;

use remote::Transport;

use crate::error::{Error, Result};
use crate::fact::boot::{BootFacts, boot_script};
use crate::inventory::model::Node;
use crate::step::HostAction;
use crate::workflow::operation::Operation;
use crate::workflow::single_action::execute_on_connection;

/// The timeout of a query. It is short, because a node that shuts down may leave the connection
/// open.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout of a query that may start the package manager.
const REBOOT_REASON_TIMEOUT: Duration = Duration::from_secs(300);

/// Asks `node` about its current and its next boot, and optionally whether it needs a reboot.
pub fn query_boot_facts(
    operation: &mut Operation,
    node: &Node,
    with_reboot_reason: bool,
) -> Result<BootFacts> {
    operation
        .fleet
        .with_connection(&node.name, |transport| {
            read_boot_facts(node, transport, with_reboot_reason)
        })
        .map_err(Error::failed)
}

/// Works like [`query_boot_facts`] on a given connection, so that many nodes can be asked in
/// parallel.
pub fn read_boot_facts(
    node: &Node,
    transport: &mut dyn Transport,
    with_reboot_reason: bool,
) -> std::result::Result<BootFacts, String> {
    let action = HostAction::run(
        "check the next boot",
        ["sh", "-c", &boot_script(with_reboot_reason), "mfsctl-boot"],
    )
    .with_timeout(if with_reboot_reason { REBOOT_REASON_TIMEOUT } else { QUERY_TIMEOUT });
    BootFacts::parse(&execute_on_connection(node, transport, &action)?)
        .ok_or_else(|| format!("{}: its boot id or its kernel cannot be read", node.name))
}
