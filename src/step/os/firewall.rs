//! Opens the ports that a node's roles need in the firewall that is active there, both now and
//! after a reboot. The entry points are [`required_openings`] and the step in [`STEPS`].
//!
//! Ports that clients and chunkservers use are opened to everybody, because not all clients are in
//! the inventory. Traffic internal to the cluster (replication, VRRP, votes, and the metaloggers'
//! port, which requires no password) is allowed only from the nodes that need it. If the
//! administrator's own rules already admit all other nodes, nothing is opened to further hosts,
//! because the master's port requires no password either.

mod firewalld;
mod matching;
mod nftables;
mod opening;
mod ufw;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use remote::shell;

pub(in crate::step) use self::firewalld::{
    firewalld_actions, lines_of_zone, openings_by_zone, zone_has_mfsctl_rule,
};
use self::firewalld::{firewalld_opening_actions, is_open_in_zone};
use self::matching::{missing_openings, other_node_addresses};
pub(in crate::step) use self::nftables::NFTABLES_BLOCK;
use self::nftables::{is_open_in_nft_chain, nftables_opening_actions};
pub use self::opening::{FirewallOpening, format_openings, required_openings};
use self::ufw::{format_ufw_rule, is_open_in_ufw};
pub(in crate::step) use self::ufw::{ufw_delete_action, ufw_has_mfsctl_rule};
use crate::fact::firewall::{FirewallBackend, FirewallFacts};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node};
use crate::step::{ActionKind, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "firewall",
    description: "The ports of the node's roles are open in its firewall",
    plan: plan_firewall,
}];

/// Returns the name of the node's firewall, for messages, and the required openings that its
/// running rules do not allow. Returns `None` if no firewall is active or the node uses plain
/// iptables, whose rules mfsctl cannot interpret.
pub fn find_closed_openings(
    cluster: &Cluster,
    node: &Node,
    firewall_facts: &FirewallFacts,
) -> Option<(String, Vec<FirewallOpening>)> {
    find_closed_among(cluster, node, firewall_facts, required_openings(cluster, node))
}

/// Returns the ports of a master that hand out metadata without a password, and that are not known
/// to be closed to all machines that do not need them.
pub fn find_exposed_metadata_ports(
    cluster: &Cluster,
    master: &Node,
    firewall_facts: &FirewallFacts,
) -> Vec<u16> {
    // This address is reserved for documentation, so only a rule for everybody admits it.
    const STRANGER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
    let required = required_openings(cluster, master);
    let others = cluster
        .nodes
        .iter()
        .filter(|node| node.name != master.name)
        .map(|node| node.address)
        .chain([STRANGER]);

    let is_exposed = |port: &u16| {
        let openings = others
            .clone()
            .map(|address| FirewallOpening { port: Some(*port), source: Some(address) });
        let unneeded: Vec<_> = openings.filter(|opening| !required.contains(opening)).collect();
        find_closed_among(cluster, master, firewall_facts, unneeded.clone())
            .is_none_or(|(_, closed)| closed.len() < unneeded.len())
    };
    let web_monitor = cluster.moosefs.cgi_public.then_some(cluster.moosefs.cgi_port);
    [moosefs_layout::port_for_metaloggers(cluster)]
        .into_iter()
        .chain(web_monitor)
        .filter(is_exposed)
        .collect()
}

/// Works like [`find_closed_openings`] for any openings.
fn find_closed_among(
    cluster: &Cluster,
    node: &Node,
    firewall_facts: &FirewallFacts,
    required: Vec<FirewallOpening>,
) -> Option<(String, Vec<FirewallOpening>)> {
    let other_nodes = other_node_addresses(cluster, node);
    Some(match &firewall_facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => return None,
        FirewallBackend::Firewalld(interface_zone) => {
            let zones = openings_by_zone(cluster, firewall_facts, interface_zone, &required);
            let used: Vec<&str> = zones
                .iter()
                .filter(|(_, openings)| !openings.is_empty())
                .map(|(zone, _)| *zone)
                .collect();
            let firewall_name = match used[..] {
                [] => format!("firewalld's zone {interface_zone}"),
                [zone] => format!("firewalld's zone {zone}"),
                _ => format!("firewalld's zones {}", used.join(" and ")),
            };
            let closed: BTreeSet<FirewallOpening> = zones
                .iter()
                .flat_map(|(zone, zone_openings)| {
                    missing_openings(
                        &other_nodes,
                        lines_of_zone(&firewall_facts.runtime_rules, zone),
                        zone_openings,
                        is_open_in_zone,
                    )
                })
                .collect();
            (firewall_name, closed.into_iter().collect())
        }
        FirewallBackend::Ufw => (
            "ufw".to_owned(),
            missing_openings(
                &other_nodes,
                &firewall_facts.runtime_rules,
                &required,
                is_open_in_ufw,
            ),
        ),
        FirewallBackend::Nftables(chain) => (
            format!("nftables' {chain}"),
            missing_openings(
                &other_nodes,
                &firewall_facts.runtime_rules,
                &required,
                is_open_in_nft_chain,
            ),
        ),
    })
}

/// Plans the step `firewall`, which opens the ports of the node's roles. With `firewall: no` in the
/// inventory it changes nothing and only reports the commands that would open them.
fn plan_firewall(view: &StepView) -> StepOutcome {
    let required = required_openings(view.cluster, view.node);
    let firewall_facts = &view.facts.firewall;
    let Some((firewall_name, closed)) =
        find_closed_openings(view.cluster, view.node, firewall_facts)
    else {
        return StepOutcome::Unchanged(match firewall_facts.backend {
            FirewallBackend::Iptables => {
                format!(
                    "mfsctl does not change plain iptables rules; they must allow {}",
                    format_openings(&required)
                )
            }
            _ => "found no firewall that drops packets by default".to_owned(),
        });
    };

    match opening_actions(view, &required, &firewall_name, &closed) {
        Err(refusal) => StepOutcome::Refused(refusal),
        Ok(actions) if !view.cluster.firewall && !actions.is_empty() => {
            StepOutcome::Unchanged(format!(
                "with `firewall: no` mfsctl does not change {firewall_name}; these commands would \
                 open the ports: {}",
                format_commands(&actions)
            ))
        }
        Ok(actions) => StepOutcome::from_actions(
            actions,
            format!("{firewall_name} allows {}", format_openings(&required)),
        ),
    }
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

/// Returns the actions that add the missing openings to firewalld, ufw or nftables, in the running
/// rules and in the permanent configuration. `closed` holds those of `required` that the running
/// rules block.
fn opening_actions(
    view: &StepView,
    required: &[FirewallOpening],
    firewall_name: &str,
    closed: &[FirewallOpening],
) -> Result<Vec<HostAction>, StepRefusal> {
    let firewall_facts = &view.facts.firewall;
    Ok(match &firewall_facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => Vec::new(),
        FirewallBackend::Firewalld(interface_zone) => {
            firewalld_opening_actions(view, interface_zone, required)
        }
        FirewallBackend::Ufw => closed
            .iter()
            .map(|o| {
                HostAction::run(
                    format!("open in ufw: {o}"),
                    format!("ufw {}", format_ufw_rule(o)).split(' '),
                )
            })
            .collect(),
        FirewallBackend::Nftables(chain) => {
            nftables_opening_actions(view, chain, required, firewall_name, closed)?
        }
    })
}

#[cfg(test)]
mod tests {
    //! Tests the planning of the `firewall` step for firewalld, ufw and nftables.

    use super::*;
    use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
    use crate::inventory::model::NodeRole;
    use crate::step::testing::{StepFixture, action_argv, planned_actions, render_outcome};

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

    #[test]
    fn a_backup_node_admits_the_masters_to_its_job_results() {
        let cluster = StepFixture::new().cluster;

        let openings =
            format_openings(&required_openings(&cluster, cluster.node("node3").unwrap()));
        assert!(openings.ends_with("9480/tcp from 172.16.0.41, 9480/tcp from 172.16.0.42"));
    }

    #[test]
    fn each_role_gets_its_openings() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses = vec!["node4".into()];
        let openings_of = |node: &str| {
            format_openings(&required_openings(&world.cluster, world.cluster.node(node).unwrap()))
        };
        assert_eq!(
            openings_of("node1"),
            "vrrp from 172.16.0.42, 7788/tcp from 172.16.0.42, 7799/tcp from 172.16.0.42, 9419/tcp \
             from 172.16.0.42, 9420/tcp, 9421/tcp, 9425/tcp from 172.16.0.42"
        );
        assert_eq!(openings_of("node3"), "9422/tcp");

        let port = world.cluster.ha.witness_port;
        assert!(
            openings_of("node4").contains(&format!("{port}/tcp from 172.16.0.41"))
                && openings_of("node4").contains("9422/tcp")
        );
        assert_eq!(openings_of("node6"), "nothing, because nothing is needed");
    }

    #[test]
    fn the_witness_port_is_open_between_the_masters_without_witnesses() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();

        let openings = required_openings(&world.cluster, world.cluster.node("node1").unwrap());
        assert!(format_openings(&openings).contains("7799/tcp from 172.16.0.42"));
    }

    #[test]
    fn without_a_firewall_nothing_is_done() {
        assert!(
            matches!(StepFixture::new().plan("node1", plan_firewall), StepOutcome::Unchanged(reason)
                if reason == "found no firewall that drops packets by default")
        );
    }

    #[test]
    fn firewalld_gets_runtime_and_permanent_rules_once() {
        let mut world = StepFixture::without_jobs();
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Firewalld("public".into()),
            runtime_rules: zone_listing("", &[]),
            permanent_rules: zone_listing("", &[]),
        };

        let outcome = world.plan("node1", plan_firewall);
        let argv: Vec<&[String]> = planned_actions(&outcome).iter().map(action_argv).collect();
        assert_eq!(
            argv[0][..],
            ["firewall-cmd", "--zone=public", "--add-port=9420/tcp", "--add-port=9421/tcp"]
        );
        assert_eq!(
            argv[2][..4],
            ["firewall-cmd", "--permanent", "--zone=public", "--add-port=9420/tcp"]
        );

        let rules: Vec<String> = argv[1]
            .iter()
            .filter_map(|w| w.strip_prefix("--add-rich-rule="))
            .map(str::to_owned)
            .collect();
        assert_eq!(rules.len(), 5);
        assert!(rules.contains(&r#"rule family="ipv4" source address="172.16.0.42" port port="7788" protocol="tcp" accept"#.to_owned()));

        let after = zone_listing("9000-9420/tcp 9421/tcp", &rules);
        world.facts_mut("node1").firewall.runtime_rules.clone_from(&after);
        assert_eq!(
            planned_actions(&world.plan("node1", plan_firewall)).len(),
            2,
            "what is not kept is missing after the next boot"
        );

        world.facts_mut("node1").firewall.permanent_rules = after;
        assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn port_range_merged_by_firewalld_is_recognised_as_mfsctls() {
        let ours = [9420, 9421].map(|port| FirewallOpening { port: Some(port), source: None });
        let count_recognised = |ports: &str| {
            ours.iter()
                .filter(|opening| zone_has_mfsctl_rule(&zone_listing(ports, &[]), opening, &ours))
                .count()
        };
        assert_eq!(
            [
                count_recognised("9420-9421/tcp"),
                count_recognised("22/tcp 9421/tcp"),
                count_recognised("9420-9422/tcp"),
                count_recognised("")
            ],
            [2, 1, 0, 0]
        );
    }

    #[test]
    fn zone_that_accepts_everything_is_unchanged() {
        let mut world = StepFixture::without_jobs();
        let all = vec!["trusted (active)".to_owned(), "  target: ACCEPT".to_owned()];
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Firewalld("trusted".into()),
            runtime_rules: all.clone(),
            permanent_rules: all,
        };
        assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn source_zone_takes_precedence_over_interface_zone() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
        let open = |world: &mut StepFixture, internal: &str, public: &str| {
            let text = format!(
                "block\n  target: %%REJECT%%\n  sources: \n\n\
                 internal (active)\n  target: default\n  sources: ipset:nodes\n  sources: \
                 172.16.0.0/24 \n  ports: {internal}\n\n\
                 public (active)\n  target: default\n  interfaces: vec0\n  sources: \n  ports: \
                 {public}\n"
            );
            let now: Vec<String> = text.lines().map(str::to_owned).collect();
            world.facts_mut("node3").firewall = FirewallFacts {
                backend: FirewallBackend::Firewalld("public".into()),
                permanent_rules: now.clone(),
                runtime_rules: now,
            };

            let node = world.cluster.node("node3").unwrap();
            let (keeper, closed) = find_closed_openings(
                &world.cluster,
                node,
                &world.state["node3"].as_ref().unwrap().firewall,
            )
            .unwrap();
            (keeper, format_openings(&closed), render_outcome(&world.plan("node3", plan_firewall)))
        };

        let (keeper, closed, shown) = open(&mut world, "", "9422/tcp");
        assert_eq!((keeper.as_str(), closed.as_str()), ("firewalld's zone internal", "9422/tcp"));
        assert!(
            shown.contains("firewall-cmd --permanent --zone=internal --add-port=9422/tcp")
                && !shown.contains("public"),
            "{shown}"
        );
        assert!(open(&mut world, "9422/tcp", "").2.starts_with("unchanged"));

        world.cluster.exports[0].network = "*".into();
        assert!(
            open(&mut world, "9422/tcp", "").2.starts_with("unchanged"),
            "the zone of all nodes is enough"
        );

        // Clients may come from elsewhere too.
        world.cluster.exports[0].network = "10.9.0.0/16".into();
        let (keeper, closed, shown) = open(&mut world, "9422/tcp", "");
        assert_eq!(
            (keeper.as_str(), closed.as_str()),
            ("firewalld's zones public and internal", "9422/tcp")
        );
        assert!(
            shown.contains("firewall-cmd --zone=public --add-port=9422/tcp")
                && !shown.contains("zone=internal"),
            "{shown}"
        );
    }

    #[test]
    fn firewall_no_changes_nothing_and_reports_the_commands() {
        let mut world = StepFixture::without_jobs();
        world.cluster.firewall = false;
        world.facts_mut("node3").firewall = FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: vec!["Status: active".into()],
            permanent_rules: Vec::new(),
        };
        let StepOutcome::Unchanged(reason) = world.plan("node3", plan_firewall) else {
            panic!("it acts")
        };
        assert!(reason.ends_with("`ufw allow 9422/tcp`"), "{reason}");
    }

    #[test]
    fn ufw_rules_are_planned_from_its_status() {
        let mut world = StepFixture::without_jobs();
        let status = |lines: &[&str]| FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: lines.iter().map(|l| (*l).to_owned()).collect(),
            permanent_rules: Vec::new(),
        };
        world.facts_mut("node1").firewall =
            status(&["Status: active", "9420/tcp                   ALLOW       Anywhere"]);

        let shown = render_outcome(&world.plan("node1", plan_firewall));
        assert!(
            !shown.contains("9420")
                && shown.contains("ufw allow 9421/tcp")
                && shown.contains("ufw allow from 172.16.0.42"),
            "{shown}"
        );

        let all = [
            "9420:9421/tcp ALLOW Anywhere",
            "9420/tcp ALLOW Anywhere",
            "9421 ALLOW Anywhere",
            "Anywhere ALLOW 172.16.0.42",
        ];
        world.facts_mut("node1").firewall = status(&all);
        assert!(
            matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)),
            "{}",
            render_outcome(&world.plan("node1", plan_firewall))
        );
    }

    /// The master's port requires no password, and the first release left all firewalls to their
    /// administrators.
    #[test]
    fn port_restricted_to_the_nodes_is_not_opened_further() {
        let mut world = StepFixture::without_jobs();
        world.cluster.ha.witnesses.clear();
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
                matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)),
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
            planned_actions(&world.plan("node3", plan_firewall)).len(),
            1,
            "a rule for a chain that is made elsewhere would break the file"
        );
        assert!(
            planned_actions(&world.plan("node3", plan_firewall))[0]
                .title
                .contains("only until the next boot")
        );

        let chain = "chain input {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n";
        let rules =
            format!("#!/usr/sbin/nft -f\nflush ruleset\ntable inet filter {{\n\t{chain}}}\n");
        world.set_file("node3", NFTABLES_CONF, &rules, 0o755);

        let outcome = world.plan("node3", plan_firewall);
        let rule = "insert rule inet filter input tcp dport 9422 accept comment \"mfsctl: \
                    9422/tcp\"";
        assert!(render_outcome(&outcome).contains(rule), "{}", render_outcome(&outcome));
        assert_eq!(planned_actions(&outcome).len(), 2);

        world.apply_writes("node3", &outcome);
        world.facts_mut("node3").firewall.runtime_rules =
            vec!["tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"".into()];
        assert!(matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn rules_are_persisted_for_the_chain_included_on_enterprise_linux() {
        let mut world = fixture_with_nftables("inet nftables_svc INPUT");
        world.set_file("node3", NFTABLES_CONF_EL, "# include \"/etc/nftables/main.nft\"\n", 0o600);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_firewall)).len(),
            1,
            "it is not included"
        );
        world.set_file("node3", NFTABLES_CONF_EL, "include \"/etc/nftables/main.nft\"\n", 0o600);
        let outcome = world.plan("node3", plan_firewall);
        assert!(
            planned_actions(&outcome).len() == 2
                && !planned_actions(&outcome)[0].title.contains("boot"),
            "{}",
            render_outcome(&outcome)
        );
    }

    #[test]
    fn the_peer_reaches_the_metalogger_port_without_a_metalogger_role() {
        let mut world = StepFixture::without_jobs();
        world.node_mut("node2").roles.remove(&NodeRole::Metalogger);
        let openings = format_openings(&required_openings(
            &world.cluster,
            world.cluster.node("node1").unwrap(),
        ));
        assert!(openings.contains("9419/tcp from 172.16.0.42"), "{openings}");
    }

    #[test]
    fn metadata_ports_are_exposed_unless_the_firewall_admits_only_their_users() {
        let cluster = crate::step::testing::reference_cluster();
        let [master, peer] = cluster.masters();
        let exposed = |backend, rule: &str| {
            let facts = FirewallFacts {
                backend,
                runtime_rules: vec![rule.to_owned()],
                ..FirewallFacts::default()
            };
            find_exposed_metadata_ports(&cluster, master, &facts)
        };

        assert_eq!(exposed(FirewallBackend::Inactive, ""), [9419, 9425]);
        assert_eq!(exposed(FirewallBackend::Ufw, "9419/tcp ALLOW Anywhere"), [9419]);
        assert_eq!(
            exposed(
                FirewallBackend::Ufw,
                &format!("9425/tcp ALLOW {}", cluster.node("node6").unwrap().address)
            ),
            [9425]
        );
        assert_eq!(
            exposed(FirewallBackend::Ufw, &format!("9419/tcp ALLOW {}", peer.address)),
            [0_u16; 0]
        );
    }
}
