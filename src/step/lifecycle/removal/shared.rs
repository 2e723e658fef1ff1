//! Lines and rules of ours among those of others.

use crate::fact::firewall::Keeper;
use crate::inventory::layout::storage::{FSTAB, HOSTS, HOSTS_TEMPLATES};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::inventory::model::Role;
use crate::step::config::fstab::{self, Block};
use crate::step::config::managed::{self, with_block};
use crate::step::moosefs::daemon::script;
use crate::step::os::firewall::{self as rules, Opening};
use crate::step::os::names;
use crate::step::storage::filesystem::chunk_entries;
use crate::step::{Action, Outcome, Refusal, View};

/// Files of others in which mfsctl has lines of its own.
pub const SHARED: [&str; 7] = [HOSTS, HOSTS_TEMPLATES[0], HOSTS_TEMPLATES[1], HOSTS_TEMPLATES[2], FSTAB, NFTABLES_CONF, NFTABLES_CONF_EL];

/// Deletes the rules with our comment from a chain: family, table, name.
const DELETE_RULES: &str = r#"nft -a list chain "$@" | sed -n 's/.*comment "mfsctl: .*# handle \([0-9]*\)$/\1/p' |
while read -r handle; do nft delete rule "$@" handle "$handle" || exit; done"#;

/// Plans `removal-mounts`; what is mounted, an earlier step unmounts.
pub fn mounts(view: &View) -> Outcome {
    if view.facts.files.content(FSTAB).is_none() {
        return Outcome::Unchanged("there is no /etc/fstab".to_owned());
    }
    let table = fstab::ensure(view, Block::Mounts, &[], &chunk_entries(view)).map(|change| {
        let changed = change.is_some();
        change.into_iter().chain(fstab::settle(view, changed))
    });
    Outcome::planned(table, "no mount of mfsctl's is in /etc/fstab")
}

/// The lines of chunkservers' disks leave /etc/fstab, after those of mounts where the node had such.
pub fn chunk_disks(view: &View) -> Result<Vec<Action>, Refusal> {
    let Some(text) = view.facts.files.content(FSTAB) else { return Ok(Vec::new()) };
    let planned = if view.node.is(Role::Client) { Block::Mounts.put(text, &[])? } else { text.to_owned() };
    let edited = Block::ChunkDisks.put(&planned, &[])?;
    let change = managed::edit(view, FSTAB, &planned, edited, None)?;
    let reread = change.is_some().then(|| Action::run("make systemd read the new /etc/fstab", ["systemctl", "daemon-reload"]));
    Ok(change.into_iter().chain(reread).collect())
}

pub fn names(view: &View) -> Outcome {
    let edit = |path: &&str| -> Option<Result<Action, Refusal>> {
        let text = view.facts.files.content(path).filter(|text| text.contains(&managed::begin("")))?;
        let edited = with_block(path, text, "", &[]).map(|rest| names::with_own_loopback(view, &rest));
        edited.and_then(|edited| managed::edit(view, path, text, edited, None)).transpose()
    };
    let edits: Result<Vec<Action>, Refusal> = [HOSTS].iter().chain(&HOSTS_TEMPLATES).filter_map(edit).collect();
    Outcome::planned(edits, "/etc/hosts has no names of mfsctl's")
}

/// Plans `removal-firewall`. Only rules that are exactly ours go; one that lets in all of another node may be somebody's own.
pub fn firewall(view: &View) -> Result<Outcome, Refusal> {
    let found = &view.facts.firewall;
    if !view.cluster.firewall {
        return Ok(Outcome::Unchanged("with `firewall: no` mfsctl did not open anything".to_owned()));
    }
    let ours = rules::openings(view.cluster, view.node);
    let mut actions = match &found.keeper {
        Keeper::Nobody | Keeper::Iptables => Vec::new(),
        Keeper::Firewalld(zone) => {
            let own = |lines: &[String]| -> Vec<Opening> {
                ours.iter().filter(|opening| rules::is_zones_own(lines, opening, &ours)).copied().collect()
            };
            let mut actions = Vec::new();
            for (zone, _) in rules::zones(view.cluster, found, zone, &ours) {
                let title = format!("close in firewalld's zone {zone}");
                actions.extend(rules::firewalld(zone, "remove", &[], &own(rules::part(&found.now, zone)), &title));
                actions.extend(rules::firewalld(zone, "remove", &["--permanent"], &own(rules::part(&found.kept, zone)), &title));
            }
            actions
        }
        Keeper::Ufw => ours.iter().filter(|opening| rules::is_ufws_own(&found.now, opening)).map(rules::close_ufw).collect(),
        Keeper::Nftables(chain) if found.now.iter().any(|rule| rule.contains("comment \"mfsctl: ")) => {
            let words: Vec<&str> = chain.split(' ').collect();
            vec![Action::run(format!("delete mfsctl's rules from nftables' {chain}"), script(DELETE_RULES, &words))]
        }
        Keeper::Nftables(_) => Vec::new(),
    };
    for path in [NFTABLES_CONF_EL, NFTABLES_CONF] {
        let Some(text) = view.facts.files.content(path) else { continue };
        actions.extend(managed::edit(view, path, text, with_block(path, text, rules::BLOCK, &[])?, None)?);
    }
    Ok(Outcome::from_actions(actions, "no firewall has openings of mfsctl's"))
}
