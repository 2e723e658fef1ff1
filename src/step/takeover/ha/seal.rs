//! The secret that authenticates questions to the witnesses. It changes so that every question is heard: the witnesses take the new one beside
//! the old, then the masters use it, then the witnesses forget the old.

use std::collections::BTreeSet;

use super::voters::voters;
use crate::fact::HostFacts;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Node, Role};
use crate::inventory::rule;
use crate::inventory::secret::Secret;
use crate::step::{View, facts_of};

/// An assignment in one of our settings files, as the shell reads it.
pub(super) fn value(facts: &HostFacts, path: &str, key: &str) -> Option<String> {
    let word = facts.files.content(path)?.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))?;
    let quoted = word.strip_prefix('\'').and_then(|word| word.strip_suffix('\''));
    Some(quoted.map_or_else(|| word.to_owned(), |word| word.replace(r"'\''", "'")))
}

/// Whether the witnesses have something new: all that can be seen, which are a majority. The others answer again after the next run.
pub(super) fn witnesses_have(view: &View, has: impl Fn(&HostFacts) -> bool) -> bool {
    let witnesses: Vec<&Node> = voters(view).collect();
    let answers: Vec<bool> = witnesses.iter().filter_map(|node| facts_of(view.state, &node.name)).map(has).collect();
    answers.iter().all(|known| *known) && (witnesses.is_empty() || answers.len() * 2 > witnesses.len())
}

/// Whether both masters have this in their settings, and all that runs there has read it.
pub(super) fn masters_use(view: &View, key: &str, wanted: &str) -> bool {
    let uses = |facts: &HostFacts| value(facts, at::HA_CONF, key).is_none_or(|own| own == wanted) && !facts.pending.contains(at::MARK_HA);
    view.cluster.with_role(Role::Master).all(|node| facts_of(view.state, &node.name).is_some_and(uses))
}

/// What a master authenticates its questions with; `others`: whether witnesses of before are asked too, which nobody tells a new secret.
pub fn of_master(view: &View, others: bool) -> Secret {
    let wanted = &view.cluster.ha.witness_secret;
    let Some(own) = value(view.facts, at::HA_CONF, "WITNESS_SECRET").filter(|own| own != wanted.expose()) else { return wanted.clone() };
    let knows = |facts: &HostFacts| value(facts, at::WITNESS_CONF, "SECRET").as_deref() == Some(wanted.expose());
    if !others && witnesses_have(view, knows) { wanted.clone() } else { Secret::new(own) }
}

/// What a witness takes beside the inventory's secret: all that a master may still use.
pub fn earlier(view: &View) -> Vec<Secret> {
    let wanted = view.cluster.ha.witness_secret.expose();
    if masters_use(view, "WITNESS_SECRET", wanted) {
        return Vec::new();
    }
    let used = view.master_facts().filter_map(|facts| value(facts, at::HA_CONF, "WITNESS_SECRET"));
    let own = |key| value(view.facts, at::WITNESS_CONF, key).unwrap_or_default();
    let mut found: BTreeSet<String> = own("EARLIER_SECRETS").split(' ').map(str::to_owned).chain([own("SECRET")]).chain(used).collect();
    found.retain(|secret| secret != wanted && rule::witness_secret(secret).is_ok());
    found.into_iter().map(Secret::new).collect()
}
