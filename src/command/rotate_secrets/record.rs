//! Records on the masters which secrets were replaced. The entry point is [`record_rotation`].

use std::collections::BTreeSet;

use crate::inventory::layout::RETIRED_SECRETS;
use crate::inventory::model::Cluster;
use crate::inventory::retired_secrets::record_retired_secrets;
use crate::inventory::starter;
use crate::step::{ClusterState, facts_of};
use crate::workflow::inventory_copy::store_private_file;
use crate::workflow::operation::Operation;

/// Adds the secrets that only `old` has to the record. Both masters get the lines of both, so a
/// replaced master catches up.
pub fn record_rotation(operation: &mut Operation, old: &Cluster, state: &ClusterState) {
    let cluster = operation.cluster;
    let masters = cluster.masters();
    let added = record_retired_secrets(old, cluster, &starter::generate_secret());

    let records = masters
        .iter()
        .filter_map(|master| facts_of(state, &master.name)?.files.content(RETIRED_SECRETS));
    let lines = records.flat_map(str::lines).chain(added.iter().map(String::as_str));
    let text = String::from_iter(BTreeSet::from_iter(lines).iter().map(|line| format!("{line}\n")));

    let subject = "the record of the replaced secrets";
    store_private_file(operation, masters, RETIRED_SECRETS, &text, subject);
}
