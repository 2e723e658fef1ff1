//! Removes mfsctl's entries from configuration that it shares with others: `/etc/fstab`,
//! `/etc/hosts` and the firewall. Each `plan_` function plans one step, starting with
//! [`plan_remove_fstab_mounts`].

use crate::fact::firewall::FirewallBackend;
use crate::inventory::layout::storage::{FSTAB, HOSTS, HOSTS_TEMPLATES};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::step::config::fstab::{self, FstabBlock};
use crate::step::config::managed_block::{self, replace_block};
use crate::step::moosefs::daemon::script_command;
use crate::step::os::firewall::{self as rules, FirewallOpening};
use crate::step::os::host_names;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// The files that belong to the system and in which mfsctl manages only some lines.
pub const SHARED_FILES: [&str; 7] = [
    HOSTS,
    HOSTS_TEMPLATES[0],
    HOSTS_TEMPLATES[1],
    HOSTS_TEMPLATES[2],
    FSTAB,
    NFTABLES_CONF,
    NFTABLES_CONF_EL,
];

/// Deletes the rules with mfsctl's comment from an nftables chain. Arguments: the family, the table
/// and the chain.
const DELETE_RULES: &str = r#"nft -a list chain "$@" | sed -n 's/.*comment "mfsctl: .*# handle \([0-9]*\)$/\1/p' |
while read -r handle; do nft delete rule "$@" handle "$handle" || exit; done"#;

/// Plans `removal-mounts`: removes the MooseFS mounts from `/etc/fstab`. An earlier step unmounts
/// them.
pub fn plan_remove_fstab_mounts(view: &StepView) -> StepOutcome {
    if view.facts.files.content(FSTAB).is_none() {
        return StepOutcome::Unchanged("there is no /etc/fstab".to_owned());
    }
    StepOutcome::from_result(
        fstab_removal_actions(view, FstabBlock::ClientMounts),
        "/etc/fstab has no mfsctl entries",
    )
}

/// Returns the actions that remove `block` from `/etc/fstab` and reload systemd. They include a
/// reload that an interrupted run left out.
pub fn fstab_removal_actions(
    view: &StepView,
    block: FstabBlock,
) -> Result<Vec<HostAction>, StepRefusal> {
    let change = fstab::ensure_block(view, block, &[])?;
    let reload = fstab::reload_systemd_if_changed(view, change.is_some());
    Ok(change.into_iter().chain(reload).collect())
}

/// Plans `removal-names`: removes the cluster's names from `/etc/hosts` and its templates.
pub fn plan_remove_host_names(view: &StepView) -> StepOutcome {
    let edit = |path: &&str| -> Option<Result<HostAction, StepRefusal>> {
        let text = view
            .facts
            .files
            .content(path)
            .filter(|text| text.contains(&managed_block::begin_line("")))?;
        let edited = replace_block(path, text, "", &[])
            .map(|rest| host_names::restore_own_loopback(view, &rest));
        edited
            .and_then(|edited| managed_block::ensure_edited_file(view, path, text, edited, None))
            .transpose()
    };
    let edits: Result<Vec<HostAction>, StepRefusal> =
        [HOSTS].iter().chain(&HOSTS_TEMPLATES).filter_map(edit).collect();
    StepOutcome::from_result(edits, "/etc/hosts has no mfsctl entries")
}

/// Plans `removal-firewall`: deletes only the rules that match mfsctl's exactly. A rule that admits
/// all traffic from another node may be an administrator's.
pub fn plan_remove_firewall_rules(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let firewall = &view.facts.firewall;
    if !view.cluster.firewall {
        return Ok(StepOutcome::Unchanged(
            "with `firewall: no` mfsctl did not open anything".to_owned(),
        ));
    }

    let cluster_openings = rules::required_openings(view.cluster, view.node);
    let mut actions = match &firewall.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => Vec::new(),
        FirewallBackend::Firewalld(zone) => {
            let matching_openings = |lines: &[String]| -> Vec<FirewallOpening> {
                cluster_openings
                    .iter()
                    .filter(|opening| {
                        rules::zone_has_mfsctl_rule(lines, opening, &cluster_openings)
                    })
                    .copied()
                    .collect()
            };

            let mut actions = Vec::new();
            for (zone, _) in
                rules::openings_by_zone(view.cluster, firewall, zone, &cluster_openings)
            {
                let title = format!("close in firewalld's zone {zone}");
                actions.extend(rules::firewalld_actions(
                    zone,
                    "remove",
                    &[],
                    &matching_openings(rules::lines_of_zone(&firewall.runtime_rules, zone)),
                    &title,
                ));
                actions.extend(rules::firewalld_actions(
                    zone,
                    "remove",
                    &["--permanent"],
                    &matching_openings(rules::lines_of_zone(&firewall.permanent_rules, zone)),
                    &title,
                ));
            }
            actions
        }
        FirewallBackend::Ufw => cluster_openings
            .iter()
            .filter(|opening| rules::ufw_has_mfsctl_rule(&firewall.runtime_rules, opening))
            .map(rules::ufw_delete_action)
            .collect(),
        FirewallBackend::Nftables(chain)
            if firewall.runtime_rules.iter().any(|rule| rule.contains("comment \"mfsctl: ")) =>
        {
            let arguments: Vec<&str> = chain.split(' ').collect();
            vec![HostAction::run(
                format!("delete mfsctl's rules from nftables' {chain}"),
                script_command(DELETE_RULES, &arguments),
            )]
        }
        FirewallBackend::Nftables(_) => Vec::new(),
    };

    for path in [NFTABLES_CONF_EL, NFTABLES_CONF] {
        let Some(text) = view.facts.files.content(path) else { continue };
        actions.extend(managed_block::ensure_edited_file(
            view,
            path,
            text,
            replace_block(path, text, rules::NFTABLES_BLOCK, &[])?,
            None,
        )?);
    }
    Ok(StepOutcome::from_actions(actions, "no firewall has mfsctl rules"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::config::fstab::FstabEntry;
    use crate::step::testing::{StepFixture, action_titles, planned_actions, step_planner};

    #[test]
    fn a_removal_that_was_interrupted_after_editing_fstab_still_reloads_systemd() {
        for (node, step, block) in [
            ("node3", "removal-disks", FstabBlock::ChunkDisks),
            ("node6", "removal-mounts", FstabBlock::ClientMounts),
        ] {
            let mut world = StepFixture::new();
            let entry = FstabEntry {
                source: "LABEL=a".into(),
                target: "/mnt/a".into(),
                fs: "xfs".into(),
                options: "nofail".into(),
            };
            world.set_file(
                node,
                FSTAB,
                &block.replace_in("LABEL=root / ext4 defaults 0 1\n", &[entry]).unwrap(),
                0o644,
            );

            let first_run = world.plan_and_apply(node, step_planner(step));
            let markers = planned_actions(&first_run)[0].file().unwrap().markers.clone();
            world.pending_markers.extend(markers);
            let second_run = world.plan(node, step_planner(step));
            assert_eq!(
                action_titles(&second_run),
                ["reload systemd for the new /etc/fstab"],
                "{step}"
            );
        }
    }
}
