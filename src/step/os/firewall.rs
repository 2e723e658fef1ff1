//! Opens the ports that a node's roles need in the firewall that is active there, both now and
//! after a reboot. The entry points are [`find_closed_openings`] and the steps in [`STEPS`].
//!
//! Each port is opened to the sources that the [port filter](super::port_filter) admits, unless the
//! administrator's own rules admit them already. mfsctl withdraws its rules for sources that no
//! longer need a port.

mod firewalld;
mod matching;
mod nftables;
mod opening;
mod ufw;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use remote::shell;

use self::matching::RuleChanges;
use self::opening::FirewallNeeds;
pub use self::opening::{FirewallOpening, format_openings};
use crate::fact::HostFacts;
use crate::fact::firewall::{FirewallBackend, FirewallFacts};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::inventory::model::{Cluster, Node};
use crate::inventory::ports::NodePort;
use crate::step::config::managed_block;
use crate::step::moosefs::departure::{self, NODE_REMOVED_REASON};
use crate::step::{ActionKind, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "firewall",
        description: "The node's firewall opens its ports to those who need them",
        plan: |view| plan_firewall(view, true),
    },
    StepDefinition {
        name: "firewall-admit",
        description: "The node's firewall admits who needs its ports, and loses no rule",
        plan: |view| plan_firewall(view, false),
    },
    StepDefinition {
        name: "removal-firewall",
        description: "The firewall has no rules for the cluster",
        plan: |view| plan_removal(view).into(),
    },
];

/// Returns the name of the node's firewall, for messages, and the required openings that its
/// running rules do not allow. Returns `None` if no firewall is active or the node uses plain
/// iptables, whose rules mfsctl cannot interpret.
pub fn find_closed_openings(
    cluster: &Cluster,
    node: &Node,
    facts: &HostFacts,
) -> Option<(String, Vec<FirewallOpening>)> {
    find_closed(&FirewallNeeds::new(cluster, node, facts), &facts.firewall)
}

/// Returns those of the `openings` that the node's firewall is known to block.
pub fn find_closed_among(
    cluster: &Cluster,
    node: &Node,
    facts: &HostFacts,
    openings: Vec<FirewallOpening>,
) -> Vec<FirewallOpening> {
    let needs = FirewallNeeds { required: openings, ..FirewallNeeds::new(cluster, node, facts) };
    find_closed(&needs, &facts.firewall).map(|(_, closed)| closed).unwrap_or_default()
}

/// Returns whether the node's firewall is known to close `port` to all machines that do not need it.
pub fn is_closed_to_others(
    cluster: &Cluster,
    node: &Node,
    facts: &HostFacts,
    port: &NodePort,
) -> bool {
    // This address is reserved for documentation, so only a rule for everybody admits it.
    const STRANGER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
    let nodes = cluster.nodes.iter().filter(|other| other.name != node.name);
    let unneeded = nodes.map(|other| other.address).filter(|address| !port.admits(*address));

    let opening = |address: Ipv4Addr| FirewallOpening::tcp(port.number, address.into());
    let openings: Vec<FirewallOpening> = unneeded.chain([STRANGER]).map(opening).collect();
    openings.len() == find_closed_among(cluster, node, facts, openings.clone()).len()
}

fn find_closed(
    needs: &FirewallNeeds,
    facts: &FirewallFacts,
) -> Option<(String, Vec<FirewallOpening>)> {
    let missing = |rules: Vec<_>| RuleChanges::new(needs, &needs.required, &rules, false).missing;
    Some(match &facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => return None,
        FirewallBackend::Firewalld(interface_zone) => {
            let zones = firewalld::compare_zones(needs, facts, interface_zone, false);
            let used = Vec::from_iter(zones.iter().filter(|z| z.is_used).map(|z| z.zone));
            let firewall_name = match used[..] {
                [] => format!("firewalld's zone {interface_zone}"),
                [zone] => format!("firewalld's zone {zone}"),
                _ => format!("firewalld's zones {}", used.join(" and ")),
            };

            let closed = BTreeSet::from_iter(zones.into_iter().flat_map(|z| z.runtime.missing));
            (firewall_name, closed.into_iter().collect())
        }
        FirewallBackend::Ufw => {
            ("ufw".to_owned(), missing(ufw::parse_ufw_rules(needs, &facts.runtime_rules)))
        }
        FirewallBackend::Nftables(chain) => {
            (format!("nftables' {chain}"), missing(nftables::parse_nft_rules(&facts.runtime_rules)))
        }
    })
}

/// Plans the step `firewall`, or `firewall-admit` unless it `withdraws` outdated rules. With
/// `firewall: no` in the inventory it changes nothing and only reports the commands that would open
/// the ports.
///
/// The step `firewall` must precede `port-filter`, which replaces the record of what was opened.
fn plan_firewall(view: &StepView, withdraws: bool) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(NODE_REMOVED_REASON.to_owned());
    }

    let needs = FirewallNeeds::new(view.cluster, view.node, view.facts);
    let required = format_openings(&needs.required);
    let Some((firewall_name, _)) = find_closed(&needs, &view.facts.firewall) else {
        return StepOutcome::Unchanged(match view.facts.firewall.backend {
            FirewallBackend::Iptables => {
                format!("mfsctl does not change plain iptables rules; they must allow {required}")
            }
            _ => "found no firewall that drops packets by default".to_owned(),
        });
    };

    match change_actions(view, &needs, withdraws && view.cluster.firewall) {
        Err(refusal) => StepOutcome::Refused(refusal),
        Ok(actions) if !view.cluster.firewall && !actions.is_empty() => {
            StepOutcome::Unchanged(format!(
                "with `firewall: no` mfsctl does not change {firewall_name}; these commands would \
                 open the ports: {}",
                format_commands(&actions)
            ))
        }
        Ok(actions) => {
            StepOutcome::from_actions(actions, format!("{firewall_name} allows {required}"))
        }
    }
}

/// Plans `removal-firewall`: deletes the rules that mfsctl has added.
fn plan_removal(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if !view.cluster.firewall {
        let reason = "with `firewall: no` mfsctl did not open anything";
        return Ok(StepOutcome::Unchanged(reason.to_owned()));
    }

    let mut needs = FirewallNeeds::new(view.cluster, view.node, view.facts);
    needs.previous.append(&mut needs.required);
    let mut actions = match &view.facts.firewall.backend {
        FirewallBackend::Nftables(chain) => {
            let rules = nftables::parse_nft_rules(&view.facts.firewall.runtime_rules);
            let own = RuleChanges::new(&needs, &[], &rules, true).outdated;
            Vec::from_iter(nftables::nftables_deletion(chain, &own))
        }
        _ => change_actions(view, &needs, true)?,
    };

    // The file keeps its rules while nftables is not active.
    for path in [NFTABLES_CONF_EL, NFTABLES_CONF] {
        let Some(text) = view.facts.files.content(path) else { continue };
        let edited = managed_block::replace_block(path, text, nftables::NFTABLES_BLOCK, &[])?;
        actions.extend(managed_block::ensure_edited_file(view, path, text, edited, None)?);
    }
    Ok(StepOutcome::from_actions(actions, "no firewall has mfsctl rules"))
}

/// Formats actions as shell commands that the operator can run by hand.
fn format_commands(actions: &[HostAction]) -> String {
    let command = |action: &HostAction| match &action.kind {
        ActionKind::Run(run) => {
            format!("`{}{}`", shell::shell_join(&run.argv), format_here_string(&run.stdin))
        }
        ActionKind::Write(write) => format!("the same lines at the end of {}", write.path),
    };
    actions.iter().map(command).collect::<Vec<_>>().join("; ")
}

/// Formats a command's standard input as a shell here-string (`<<< '...'`), or as an empty string
/// if there is no input.
fn format_here_string(stdin: &[u8]) -> String {
    if stdin.is_empty() {
        String::new()
    } else {
        format!(" <<< {}", shell::shell_quote(String::from_utf8_lossy(stdin).trim_end()))
    }
}

/// Returns the actions that make the running rules and the permanent configuration of firewalld,
/// ufw or nftables meet `needs`.
fn change_actions(
    view: &StepView,
    needs: &FirewallNeeds,
    withdraws: bool,
) -> Result<Vec<HostAction>, StepRefusal> {
    let facts = &view.facts.firewall;
    let compare = |rules: Vec<_>| RuleChanges::new(needs, &needs.required, &rules, withdraws);
    Ok(match &facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => Vec::new(),
        FirewallBackend::Firewalld(interface_zone) => {
            let zones = firewalld::compare_zones(needs, facts, interface_zone, withdraws);
            zones.iter().flat_map(firewalld::zone_actions).collect()
        }
        FirewallBackend::Ufw => {
            ufw::ufw_actions(&compare(ufw::parse_ufw_rules(needs, &facts.runtime_rules)))
        }
        FirewallBackend::Nftables(chain) => {
            let changes = compare(nftables::parse_nft_rules(&facts.runtime_rules));
            nftables::nftables_actions(view, chain, &changes)?
        }
    })
}

#[cfg(test)]
mod tests {
    //! Tests the planning of the `firewall` step for firewalld, ufw and nftables.

    use super::*;
    use crate::inventory::model::NodeRole;
    use crate::inventory::ports::{PortService, node_ports};
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, planned_actions, render_outcome,
    };

    /// Returns a cluster without witnesses whose node3 has nothing open in the nftables chain
    /// `chain`.
    fn fixture_with_nftables(chain: &str) -> StepFixture {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
        world.facts_mut("node3").firewall.backend = FirewallBackend::Nftables(chain.into());
        world
    }

    /// Returns the lines that firewalld prints for the zone `public` with these ports and rich
    /// rules.
    fn zone_listing(ports: &str, rules: &[String]) -> Vec<String> {
        let head = ["public (active)", "  target: default", "  services: dhcpv6-client ssh"]
            .map(str::to_owned);
        let rest =
            [format!("  ports: {ports}"), "  protocols: ".to_owned(), "  rich rules: ".to_owned()];
        head.into_iter().chain(rest).chain(rules.iter().map(|r| format!("\t{r}"))).collect()
    }

    fn plan_exact(view: &StepView) -> StepOutcome {
        plan_firewall(view, true)
    }

    fn openings_of(world: &StepFixture, node: &str) -> String {
        let view = world.view(node);
        format_openings(&FirewallNeeds::new(view.cluster, view.node, view.facts).required)
    }

    fn commands(outcome: &StepOutcome) -> Vec<String> {
        planned_actions(outcome).iter().map(|action| action_argv(action).join(" ")).collect()
    }

    fn ufw_status(lines: &[&str]) -> FirewallFacts {
        FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: lines.iter().map(|line| (*line).to_owned()).collect(),
            permanent_rules: Vec::new(),
        }
    }

    fn firewalld(lines: Vec<String>) -> FirewallFacts {
        FirewallFacts {
            backend: FirewallBackend::Firewalld("public".into()),
            runtime_rules: lines.clone(),
            permanent_rules: lines,
        }
    }

    /// Returns a cluster whose node3 has only its chunkserver's port, and this firewall.
    fn chunkserver_with(firewall: FirewallFacts) -> StepFixture {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
        world.facts_mut("node3").firewall = firewall;
        world
    }

    fn set_exports(world: &mut StepFixture, networks: &[&str]) {
        let export = world.cluster.exports[0].clone();
        let with_network = |network: &&str| {
            let mut export = export.clone();
            export.network = (*network).to_owned();
            export
        };
        world.cluster.exports = networks.iter().map(with_network).collect();
    }

    #[test]
    fn a_backup_node_admits_the_masters_to_its_job_results() {
        let openings = openings_of(&StepFixture::new(), "node3");
        assert!(openings.contains("9480/tcp from 172.16.0.41, 9480/tcp from 172.16.0.42"));
    }

    #[test]
    fn each_role_gets_its_openings() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses = vec!["node4".into()];
        world.node_mut("node2").roles.remove(&NodeRole::Metalogger);

        assert_eq!(
            openings_of(&world, "node1"),
            "vrrp from 172.16.0.42, 7788/tcp from 172.16.0.42, 7799/tcp from 172.16.0.42, 9419/tcp \
             from 172.16.0.42, 9420/tcp from 172.16.0.43, 9420/tcp from 172.16.0.44/31, 9421/tcp \
             from 172.16.0.0/24, 9425/tcp from 172.16.0.42"
        );
        assert_eq!(openings_of(&world, "node3"), "9422/tcp from 172.16.0.0/24");
        assert!(openings_of(&world, "node4").starts_with("7799/tcp from 172.16.0.41, "));
        assert_eq!(openings_of(&world, "node6"), "nothing, because nothing is needed");
    }

    #[test]
    fn the_witness_port_is_open_between_the_masters_without_witnesses() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
        assert!(openings_of(&world, "node1").contains("7799/tcp from 172.16.0.42"));
    }

    #[test]
    fn without_a_firewall_nothing_is_done() {
        assert!(
            matches!(StepFixture::new().plan("node1", plan_exact), StepOutcome::Unchanged(reason)
                if reason == "found no firewall that drops packets by default")
        );
    }

    #[test]
    fn firewalld_gets_runtime_and_permanent_rules_once() {
        let mut world = StepFixture::without_jobs();
        world.facts_mut("node1").firewall = firewalld(zone_listing("", &[]));

        let outcome = world.plan("node1", plan_exact);
        let argv: Vec<&[String]> = planned_actions(&outcome).iter().map(action_argv).collect();
        assert_eq!(argv[0][..2], ["firewall-cmd", "--zone=public"]);
        assert_eq!(argv[1][..3], ["firewall-cmd", "--permanent", "--zone=public"]);

        let rules: Vec<String> =
            argv[0][2..].iter().map(|word| word.replace("--add-rich-rule=", "")).collect();
        assert_eq!(rules.len(), 8);
        assert!(rules.contains(&r#"rule family="ipv4" source address="172.16.0.42" port port="7788" protocol="tcp" accept"#.to_owned()));

        let after = zone_listing("", &rules);
        world.facts_mut("node1").firewall.runtime_rules.clone_from(&after);
        assert_eq!(
            planned_actions(&world.plan("node1", plan_exact)).len(),
            1,
            "what is not kept is missing after the next boot"
        );

        world.facts_mut("node1").firewall.permanent_rules = after;
        assert!(matches!(world.plan("node1", plan_exact), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn a_port_range_in_firewalld_is_withdrawn_only_if_all_of_it_is_mfsctls() {
        let closes = |ports: &str| {
            let mut world = StepFixture::without_jobs();
            world.facts_mut("node1").firewall = firewalld(zone_listing(ports, &[]));
            let calls = commands(&world.plan("node1", plan_exact));
            calls.last().unwrap().matches("--remove-port=").count()
        };

        assert_eq!(closes("9420-9421/tcp"), 2);
        assert_eq!(closes("22/tcp 9421/tcp"), 1);
        assert_eq!(closes("9420-9422/tcp"), 0);
    }

    #[test]
    fn zone_that_accepts_everything_is_unchanged() {
        let all = vec!["public (active)".to_owned(), "  target: ACCEPT".to_owned()];
        let mut world = StepFixture::without_jobs();
        world.facts_mut("node1").firewall = firewalld(all);
        assert!(matches!(world.plan("node1", plan_exact), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn source_zone_takes_precedence_over_interface_zone() {
        let zones = "block\n  target: %%REJECT%%\n  sources: \n\n\
                     internal (active)\n  target: default\n  sources: ipset:nodes\n  sources: \
                     172.16.0.0/24 \n  ports: \n\n\
                     public (active)\n  target: default\n  interfaces: vec0\n  sources: \n  ports: \n";
        let mut world = chunkserver_with(firewalld(zones.lines().map(str::to_owned).collect()));
        let opened = |world: &StepFixture| {
            let outcome = world.plan("node3", plan_exact);
            let titles = action_titles(&outcome);
            titles
                .iter()
                .filter_map(|title| title.strip_prefix("open in firewalld's "))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        assert_eq!(opened(&world), ["zone internal: 9422/tcp from 172.16.0.0/24"]);

        set_exports(&mut world, &["*"]);
        assert_eq!(opened(&world), ["zone internal: 9422/tcp"]);

        set_exports(&mut world, &["172.16.0.0/24", "10.9.0.0/16"]);
        assert_eq!(
            opened(&world),
            [
                "zone public: 9422/tcp from 10.9.0.0/16",
                "zone internal: 9422/tcp from 172.16.0.0/24"
            ]
        );
    }

    #[test]
    fn firewall_no_changes_nothing_and_reports_the_commands() {
        let mut world = chunkserver_with(ufw_status(&["Status: active"]));
        world.cluster.firewall = false;

        let StepOutcome::Unchanged(reason) = world.plan("node3", plan_exact) else {
            panic!("it acts")
        };
        let command = "`ufw allow proto tcp from 172.16.0.0/24 to any port 9422`";
        assert!(reason.ends_with(command), "{reason}");
    }

    #[test]
    fn a_rule_for_everybody_is_withdrawn_after_the_narrow_one_is_added() {
        let mut world = chunkserver_with(ufw_status(&["9422/tcp      ALLOW       Anywhere"]));
        assert_eq!(
            commands(&world.plan("node3", plan_exact)),
            [
                "ufw allow proto tcp from 172.16.0.0/24 to any port 9422",
                "ufw delete allow 9422/tcp"
            ]
        );
        assert_eq!(commands(&world.plan("node3", |view| plan_firewall(view, false))), [""; 0]);

        // With a port filter, such a rule is the administrator's.
        world.load_port_filters();
        assert_eq!(commands(&world.plan("node3", plan_exact)), [""; 0]);
    }

    #[test]
    fn only_mfsctls_rule_for_a_removed_export_is_withdrawn() {
        let mut world = chunkserver_with(ufw_status(&[
            "9422/tcp ALLOW 172.16.0.0/24",
            "9422/tcp ALLOW 10.9.0.0/16",
            "9422/tcp ALLOW 10.7.0.0/16",
            "22/tcp ALLOW 10.9.0.0/16",
        ]));
        set_exports(&mut world, &["172.16.0.0/24", "10.9.0.0/16"]);
        world.load_port_filters();

        set_exports(&mut world, &["172.16.0.0/24"]);
        assert_eq!(
            commands(&world.plan("node3", plan_exact)),
            ["ufw delete allow proto tcp from 10.9.0.0/16 to any port 9422"]
        );
    }

    #[test]
    fn an_export_to_everybody_replaces_mfsctls_narrow_rules() {
        let mut world = chunkserver_with(ufw_status(&["9422/tcp ALLOW 172.16.0.0/24"]));
        world.load_port_filters();

        set_exports(&mut world, &["*"]);
        assert_eq!(
            commands(&world.plan("node3", plan_exact)),
            [
                "ufw allow 9422/tcp",
                "ufw delete allow proto tcp from 172.16.0.0/24 to any port 9422"
            ]
        );
    }

    #[test]
    fn a_public_web_monitor_is_neither_opened_nor_closed() {
        let mut world = StepFixture::without_jobs();
        world.cluster.moosefs.cgi_unfiltered = true;
        world.load_port_filters();
        assert!(openings_of(&world, "node1").ends_with("0/24, 9425/tcp from 172.16.0.42"));

        world.facts_mut("node1").firewall = ufw_status(&["9425/tcp ALLOW Anywhere"]);
        assert!(!render_outcome(&world.plan("node1", plan_exact)).contains("9425"));
    }

    #[test]
    fn port_restricted_to_the_nodes_is_not_opened_to_everybody() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
        world.cluster.exports[0].network = "*".into();
        let mut check = |keeper: FirewallBackend, now: Vec<String>, enough: bool| {
            let kept = if matches!(keeper, FirewallBackend::Firewalld(_)) {
                now.clone()
            } else {
                Vec::new()
            };
            world.facts_mut("node3").firewall = FirewallFacts {
                backend: keeper,
                runtime_rules: now.clone(),
                permanent_rules: kept,
            };
            assert_eq!(
                matches!(world.plan("node3", plan_exact), StepOutcome::Unchanged(_)),
                enough,
                "{now:?}"
            );
        };

        // The list lacks node3's own address, because no administrator adds a rule for a node on
        // that node itself.
        let others = [41, 42, 44, 45, 11, 12, 13]
            .map(|last| format!("Anywhere ALLOW 172.16.0.{last}"))
            .join("\n");
        let others = others.as_str();
        let but_one = others.rsplit_once('\n').unwrap().0;
        for (rule, enough) in [
            ("Anywhere ALLOW 172.16.0.0/24", true),
            ("Anywhere ALLOW 172.16.0.0/24/tcp", true),
            ("Anywhere ALLOW 0.0.0.0/0", true),
            ("9419:9422/tcp ALLOW 172.16.0.0/24", true),
            ("9419:9420,9422/tcp ALLOW 172.16.0.0/24", true),
            ("9421,9422/udp ALLOW 172.16.0.0/24", false),
            ("9421/tcp ALLOW 172.16.0.0/24", false),
            ("Anywhere ALLOW 172.16.0.8/29\n9422 ALLOW 172.16.0.40/29", true),
            ("Anywhere ALLOW 172.16.0.8/29\n9421 ALLOW 172.16.0.40/29", false),
            ("Anywhere ALLOW 172.16.0.40/30", false),
            ("Anywhere ALLOW 172.16.0.42", false),
            (others, true),
            (but_one, false),
        ] {
            check(FirewallBackend::Ufw, rule.lines().map(str::to_owned).collect(), enough);
        }

        for (what, enough) in [
            ("accept", true),
            (r#"port port="9419-9422" protocol="tcp" accept"#, true),
            (r#"port port="9421" protocol="tcp" accept"#, false),
            (r#"service name="ssh" accept"#, false),
            ("drop", false),
        ] {
            let rule = format!(r#"rule family="ipv4" source address="172.16.0.0/24" {what}"#);
            check(FirewallBackend::Firewalld("public".into()), zone_listing("", &[rule]), enough);
        }

        for (rule, enough) in [
            ("ip saddr 172.16.0.0/24 accept", true),
            ("ip saddr 172.16.0.0/24 accept comment \"cluster\"", true),
            (
                "ip saddr { 172.16.0.8/29, 172.16.0.40/29 } tcp dport { 9419-9422, 9425 } accept",
                true,
            ),
            ("ct state new tcp dport 9422 ip saddr 172.16.0.0/24 accept", true),
            ("ip saddr 172.16.0.0/24 tcp dport 9421 accept", false),
            ("ip saddr 172.16.0.0/24 udp dport 9422 accept", false),
            ("ip saddr != 172.16.0.0/24 accept", false),
            ("iifname \"eth1\" ip saddr 172.16.0.0/24 accept", false),
        ] {
            check(
                FirewallBackend::Nftables("inet filter input".into()),
                vec![rule.to_owned()],
                enough,
            );
        }
    }

    #[test]
    fn nftables_rules_are_persisted_only_if_the_file_defines_the_chain() {
        let mut world = fixture_with_nftables("inet filter input");
        world.set_file("node3", NFTABLES_CONF, "include \"/etc/site.nft\"\n", 0o755);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_exact)).len(),
            1,
            "a rule for a chain that is made elsewhere would break the file"
        );
        assert!(
            planned_actions(&world.plan("node3", plan_exact))[0]
                .title
                .contains("only until the next boot")
        );

        let chain = "chain input {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n";
        let rules =
            format!("#!/usr/sbin/nft -f\nflush ruleset\ntable inet filter {{\n\t{chain}}}\n");
        world.set_file("node3", NFTABLES_CONF, &rules, 0o755);

        let outcome = world.plan("node3", plan_exact);
        let rule = "insert rule inet filter input ip saddr 172.16.0.0/24 tcp dport 9422 accept \
                    comment \"mfsctl: 9422/tcp from 172.16.0.0/24\"";
        assert!(render_outcome(&outcome).contains(rule), "{}", render_outcome(&outcome));
        assert_eq!(planned_actions(&outcome).len(), 2);

        world.apply_writes("node3", &outcome);
        world.facts_mut("node3").firewall.runtime_rules =
            vec![rule.replace("insert rule inet filter input ", "")];
        assert!(matches!(world.plan("node3", plan_exact), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn rules_are_persisted_for_the_chain_included_on_enterprise_linux() {
        let mut world = fixture_with_nftables("inet nftables_svc INPUT");
        world.set_file("node3", NFTABLES_CONF_EL, "# include \"/etc/nftables/main.nft\"\n", 0o600);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_exact)).len(),
            1,
            "it is not included"
        );
        world.set_file("node3", NFTABLES_CONF_EL, "include \"/etc/nftables/main.nft\"\n", 0o600);
        let outcome = world.plan("node3", plan_exact);
        assert!(
            planned_actions(&outcome).len() == 2
                && !planned_actions(&outcome)[0].title.contains("boot"),
            "{}",
            render_outcome(&outcome)
        );
    }

    #[test]
    fn a_port_is_closed_to_others_only_if_the_firewall_admits_no_more_than_its_users() {
        let is_closed = |firewall: FirewallFacts| {
            let mut world = StepFixture::new();
            world.facts_mut("node1").firewall = firewall;
            let view = world.view("node1");
            let ports = node_ports(view.cluster, view.node);
            let port = ports.iter().find(|port| port.service == PortService::Metaloggers).unwrap();
            is_closed_to_others(view.cluster, view.node, view.facts, port)
        };

        assert!(!is_closed(FirewallFacts::default()));
        assert!(!is_closed(ufw_status(&["9419/tcp ALLOW Anywhere"])));
        assert!(!is_closed(ufw_status(&["9419/tcp ALLOW 172.16.0.11"])));
        assert!(is_closed(ufw_status(&["9419/tcp ALLOW 172.16.0.42"])));
    }
}
