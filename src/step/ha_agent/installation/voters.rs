//! Determines which nodes vote as witnesses, in [`voting_witnesses`].

use crate::inventory::model::Node;
use crate::step::StepView;
use crate::step::moosefs::departure;

/// Returns the inventory's witnesses, except those that were removed from the cluster.
pub fn voting_witnesses<'a>(view: &StepView<'a>) -> impl Iterator<Item = &'a Node> {
    let cluster = view.cluster;
    let state = view.state;
    let named = cluster.ha.witnesses.iter().filter_map(move |name| cluster.node(name));
    named.filter(move |node| !departure::has_left(state, node))
}
