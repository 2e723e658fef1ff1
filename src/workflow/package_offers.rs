//! Asks a node what a package source offers to it. The entry point is [`query_package_offers`].

use remote::Transport;

use crate::engine::act::execute_and_capture_stdout;
use crate::engine::interrupt::InterruptFlag;
use crate::fact::package_offers::{PackageOffers, parse_package_offers};
use crate::step::os::repository::{OfferQuery, package_source_name};

/// Runs `query` on a node, and changes nothing there. The error does not name the node.
pub fn query_package_offers(
    transport: &mut dyn Transport,
    query: OfferQuery,
) -> Result<PackageOffers, String> {
    let action = query.to_action().map_err(|refusal| refusal.found)?;
    let source = package_source_name(query.source);

    let output = execute_and_capture_stdout(&action, transport, &InterruptFlag::default())
        .map_err(|error| format!("the package list of {source} cannot be read: {error}"))?;
    parse_package_offers(&output).map_err(|error| error.to_string())
}
