//! Rotates the secret that authenticates requests to the witnesses, without any request being
//! rejected. First the witnesses accept the new secret alongside the old one, then the masters
//! switch to it, and then the witnesses drop the old one. The entry points are
//! [`secret_for_master`] and [`old_secrets_for_witness`].

use std::collections::BTreeSet;

use super::voters::voting_witnesses;
use crate::fact::HostFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::{Node, NodeRole};
use crate::inventory::rule;
use crate::inventory::secret::Secret;
use crate::step::{StepView, facts_of};

/// Returns the value assigned to `key` in the surveyed settings file at `path`, unquoted as the
/// shell would read it.
pub(super) fn read_setting(facts: &HostFacts, path: &str, key: &str) -> Option<String> {
    let raw_value = facts
        .files
        .content(path)?
        .lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))?;
    let quoted = raw_value.strip_prefix('\'').and_then(|raw_value| raw_value.strip_suffix('\''));
    Some(quoted.map_or_else(|| raw_value.to_owned(), |raw_value| raw_value.replace(r"'\''", "'")))
}

/// Returns whether `has_switched` holds for every reachable witness and these form a majority. It
/// is also true if there are no witnesses. Unreachable witnesses are updated by the next run, and
/// answer again after that.
pub(super) fn have_witnesses_switched(
    view: &StepView,
    has_switched: impl Fn(&HostFacts) -> bool,
) -> bool {
    let witnesses: Vec<&Node> = voting_witnesses(view).collect();
    let results: Vec<bool> = witnesses
        .iter()
        .filter_map(|node| facts_of(view.state, &node.name))
        .map(has_switched)
        .collect();
    results.iter().all(|switched| *switched)
        && (witnesses.is_empty() || results.len() * 2 > witnesses.len())
}

/// Returns whether both masters were surveyed, neither sets `key` to a value other than `expected`,
/// and neither has a restart of its HA agent pending.
pub(super) fn both_masters_use(view: &StepView, key: &str, expected: &str) -> bool {
    let uses = |facts: &HostFacts| {
        read_setting(facts, ha_layout::HA_CONF, key).is_none_or(|configured| configured == expected)
            && !facts.pending.contains(ha_layout::HA_RESTART_MARKER)
    };
    view.cluster
        .nodes_with_role(NodeRole::Master)
        .all(|node| facts_of(view.state, &node.name).is_some_and(uses))
}

/// Returns the witness secret to write into this master's settings: its current one until the
/// witnesses have the inventory's secret, and then that.
///
/// The current secret is also kept if `has_old_witnesses` is set: former witnesses are still
/// queried then, and they never get the new secret.
pub fn secret_for_master(view: &StepView, has_old_witnesses: bool) -> Secret {
    let inventory_secret = &view.cluster.ha.witness_secret;
    let Some(current_secret) = read_setting(view.facts, ha_layout::HA_CONF, "WITNESS_SECRET")
        .filter(|current_secret| current_secret != inventory_secret.expose())
    else {
        return inventory_secret.clone();
    };
    let has_new_secret = |facts: &HostFacts| {
        read_setting(facts, ha_layout::WITNESS_CONF, "SECRET").as_deref()
            == Some(inventory_secret.expose())
    };
    if !has_old_witnesses && have_witnesses_switched(view, has_new_secret) {
        inventory_secret.clone()
    } else {
        Secret::new(current_secret)
    }
}

/// Returns the secrets that this witness must accept in addition to the inventory's: all that a
/// master may still use. The list is empty once both masters use the new one.
pub fn old_secrets_for_witness(view: &StepView) -> Vec<Secret> {
    let inventory_secret = view.cluster.ha.witness_secret.expose();
    if both_masters_use(view, "WITNESS_SECRET", inventory_secret) {
        return Vec::new();
    }

    let used = view
        .master_facts()
        .filter_map(|facts| read_setting(facts, ha_layout::HA_CONF, "WITNESS_SECRET"));
    let witness_setting =
        |key| read_setting(view.facts, ha_layout::WITNESS_CONF, key).unwrap_or_default();
    let mut secrets: BTreeSet<String> = witness_setting("EARLIER_SECRETS")
        .split(' ')
        .map(str::to_owned)
        .chain([witness_setting("SECRET")])
        .chain(used)
        .collect();
    secrets.retain(|secret| {
        secret != inventory_secret && rule::validate_witness_secret(secret).is_ok()
    });
    secrets.into_iter().map(Secret::new).collect()
}
