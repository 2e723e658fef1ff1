//! Tests the planning of the `firewall` step for firewalld, ufw and nftables.

use super::*;
use crate::step::testing::{StepFixture, action_argv, planned_actions, render_outcome};

/// Returns a cluster without witnesses whose node3 has nothing open in the nftables chain `chain`.
fn fixture_with_nftables(chain: &str) -> StepFixture {
    let mut world = StepFixture::new();
    world.cluster.ha.witnesses.clear();
    world.facts_mut("node3").firewall.backend = FirewallBackend::Nftables(chain.into());
    world
}

/// Returns the lines that firewalld prints for the zone `public` with these ports and rich rules.
fn zone_listing(ports: &str, rules: &[String]) -> Vec<String> {
    let head = ["public (active)", "  target: default", "  services: dhcpv6-client ssh"].map(str::to_owned);
    let rest = [format!("  ports: {ports}"), "  protocols: ".to_owned(), "  rich rules: ".to_owned()];
    head.into_iter().chain(rest).chain(rules.iter().map(|r| format!("\t{r}"))).collect()
}

#[test]
fn each_role_gets_its_openings() {
    let mut world = StepFixture::new();
    world.cluster.ha.witnesses = vec!["node4".into()];
    let openings_of = |node: &str| format_openings(&required_openings(&world.cluster, world.cluster.node(node).unwrap()));
    assert_eq!(
        openings_of("node1"),
        "vrrp from 172.16.0.42, 7788/tcp from 172.16.0.42, 9419/tcp from 172.16.0.42, 9420/tcp, 9421/tcp, 9425/tcp from 172.16.0.42"
    );
    assert_eq!(openings_of("node3"), "9422/tcp");
    let port = world.cluster.ha.witness_port;
    assert!(openings_of("node4").contains(&format!("{port}/tcp from 172.16.0.41")) && openings_of("node4").contains("9422/tcp"));
    assert_eq!(openings_of("node6"), "nothing, because nothing is needed");
}

#[test]
fn without_a_firewall_nothing_is_done() {
    assert!(
        matches!(StepFixture::new().plan("node1", plan_firewall), StepOutcome::Unchanged(reason) if reason == "no firewall blocks anything here")
    );
}

#[test]
fn firewalld_gets_runtime_and_permanent_rules_once() {
    let mut world = StepFixture::new();
    world.facts_mut("node1").firewall = FirewallFacts {
        backend: FirewallBackend::Firewalld("public".into()),
        runtime_rules: zone_listing("", &[]),
        permanent_rules: zone_listing("", &[]),
    };
    let outcome = world.plan("node1", plan_firewall);
    let argv: Vec<&[String]> = planned_actions(&outcome).iter().map(action_argv).collect();
    assert_eq!(argv[0][..], ["firewall-cmd", "--zone=public", "--add-port=9420/tcp", "--add-port=9421/tcp"]);
    assert_eq!(argv[2][..4], ["firewall-cmd", "--permanent", "--zone=public", "--add-port=9420/tcp"]);
    let rules: Vec<String> = argv[1].iter().filter_map(|w| w.strip_prefix("--add-rich-rule=")).map(str::to_owned).collect();
    assert_eq!(rules.len(), 4);
    assert!(rules.contains(&r#"rule family="ipv4" source address="172.16.0.42" port port="7788" protocol="tcp" accept"#.to_owned()));
    let after = zone_listing("9000-9420/tcp 9421/tcp", &rules);
    world.facts_mut("node1").firewall.runtime_rules.clone_from(&after);
    assert_eq!(planned_actions(&world.plan("node1", plan_firewall)).len(), 2, "what is not kept is missing after the next boot");
    world.facts_mut("node1").firewall.permanent_rules = after;
    assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
}

#[test]
fn port_range_merged_by_firewalld_is_recognised_as_mfsctls() {
    let ours = [9420, 9421].map(|port| FirewallOpening { port: Some(port), source: None });
    let count_recognised =
        |ports: &str| ours.iter().filter(|opening| zone_has_mfsctl_rule(&zone_listing(ports, &[]), opening, &ours)).count();
    assert_eq!(
        [count_recognised("9420-9421/tcp"), count_recognised("22/tcp 9421/tcp"), count_recognised("9420-9422/tcp"), count_recognised("")],
        [2, 1, 0, 0]
    );
}

#[test]
fn zone_that_accepts_everything_is_unchanged() {
    let mut world = StepFixture::new();
    let all = vec!["trusted (active)".to_owned(), "  target: ACCEPT".to_owned()];
    world.facts_mut("node1").firewall =
        FirewallFacts { backend: FirewallBackend::Firewalld("trusted".into()), runtime_rules: all.clone(), permanent_rules: all };
    assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
}

#[test]
fn source_zone_takes_precedence_over_interface_zone() {
    let mut world = StepFixture::new();
    world.cluster.ha.witnesses.clear();
    let open = |world: &mut StepFixture, internal: &str, public: &str| {
        let text = format!(
            "block\n  target: %%REJECT%%\n  sources: \n\ninternal (active)\n  target: default\n  \
             sources: ipset:nodes\n  sources: 172.16.0.0/24 \n  ports: {internal}\n\n\
             public (active)\n  target: default\n  interfaces: vec0\n  sources: \n  ports: {public}\n"
        );
        let now: Vec<String> = text.lines().map(str::to_owned).collect();
        world.facts_mut("node3").firewall =
            FirewallFacts { backend: FirewallBackend::Firewalld("public".into()), permanent_rules: now.clone(), runtime_rules: now };
        let node = world.cluster.node("node3").unwrap();
        let (keeper, closed) = find_closed_openings(&world.cluster, node, &world.state["node3"].as_ref().unwrap().firewall).unwrap();
        (keeper, format_openings(&closed), render_outcome(&world.plan("node3", plan_firewall)))
    };
    let (keeper, closed, shown) = open(&mut world, "", "9422/tcp");
    assert_eq!((keeper.as_str(), closed.as_str()), ("firewalld's zone internal", "9422/tcp"));
    assert!(shown.contains("firewall-cmd --permanent --zone=internal --add-port=9422/tcp") && !shown.contains("public"), "{shown}");
    assert!(open(&mut world, "9422/tcp", "").2.starts_with("unchanged"));
    world.cluster.exports[0].network = "*".into();
    assert!(open(&mut world, "9422/tcp", "").2.starts_with("unchanged"), "the zone of all nodes is enough");
    // Clients may come from elsewhere too.
    world.cluster.exports[0].network = "10.9.0.0/16".into();
    let (keeper, closed, shown) = open(&mut world, "9422/tcp", "");
    assert_eq!((keeper.as_str(), closed.as_str()), ("firewalld's zones public and internal", "9422/tcp"));
    assert!(shown.contains("firewall-cmd --zone=public --add-port=9422/tcp") && !shown.contains("zone=internal"), "{shown}");
}

#[test]
fn firewall_no_changes_nothing_and_reports_the_commands() {
    let mut world = StepFixture::new();
    world.cluster.firewall = false;
    world.facts_mut("node3").firewall =
        FirewallFacts { backend: FirewallBackend::Ufw, runtime_rules: vec!["Status: active".into()], permanent_rules: Vec::new() };
    let StepOutcome::Unchanged(reason) = world.plan("node3", plan_firewall) else { panic!("it acts") };
    assert!(reason.ends_with("`ufw allow 9422/tcp`"), "{reason}");
}

#[test]
fn ufw_rules_are_planned_from_its_status() {
    let mut world = StepFixture::new();
    let status = |lines: &[&str]| FirewallFacts {
        backend: FirewallBackend::Ufw,
        runtime_rules: lines.iter().map(|l| (*l).to_owned()).collect(),
        permanent_rules: Vec::new(),
    };
    world.facts_mut("node1").firewall = status(&["Status: active", "9420/tcp                   ALLOW       Anywhere"]);
    let shown = render_outcome(&world.plan("node1", plan_firewall));
    assert!(!shown.contains("9420") && shown.contains("ufw allow 9421/tcp") && shown.contains("ufw allow from 172.16.0.42"), "{shown}");
    let all = ["9420:9421/tcp ALLOW Anywhere", "9420/tcp ALLOW Anywhere", "9421 ALLOW Anywhere", "Anywhere ALLOW 172.16.0.42"];
    world.facts_mut("node1").firewall = status(&all);
    assert!(
        matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)),
        "{}",
        render_outcome(&world.plan("node1", plan_firewall))
    );
}

/// The master's port requires no password, and the first release left all firewalls to their administrators.
#[test]
fn port_restricted_to_the_nodes_is_not_opened_further() {
    let mut world = StepFixture::new();
    world.cluster.ha.witnesses.clear();
    let mut check = |keeper: FirewallBackend, now: Vec<String>, enough: bool| {
        let kept = if matches!(keeper, FirewallBackend::Firewalld(_)) { now.clone() } else { Vec::new() };
        world.facts_mut("node3").firewall = FirewallFacts { backend: keeper, runtime_rules: now.clone(), permanent_rules: kept };
        assert_eq!(matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)), enough, "{now:?}");
    };
    // The list lacks node3's own address, because no administrator adds a rule for a node on that node itself.
    let others = [41, 42, 44, 45, 11, 12, 13].map(|last| format!("Anywhere ALLOW 172.16.0.{last}")).join("\n");
    let (others, but_one) = (others.as_str(), others.rsplit_once('\n').unwrap().0);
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
        ("ip saddr { 172.16.0.8/29, 172.16.0.40/29 } tcp dport { 9419-9422, 9425 } accept", true),
        ("ct state new tcp dport 9422 ip saddr 172.16.0.0/24 accept", true),
        ("ip saddr 172.16.0.0/24 tcp dport 9421 accept", false),
        ("ip saddr 172.16.0.0/24 udp dport 9422 accept", false),
        ("ip saddr != 172.16.0.0/24 accept", false),
        ("iifname \"eth1\" ip saddr 172.16.0.0/24 accept", false),
    ] {
        check(FirewallBackend::Nftables("inet filter input".into()), vec![rule.to_owned()], enough);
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
    assert!(planned_actions(&world.plan("node3", plan_firewall))[0].title.contains("only until the next boot"));
    let chain = "chain input {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n";
    let rules = format!("#!/usr/sbin/nft -f\nflush ruleset\ntable inet filter {{\n\t{chain}}}\n");
    world.set_file("node3", NFTABLES_CONF, &rules, 0o755);
    let outcome = world.plan("node3", plan_firewall);
    let rule = "insert rule inet filter input tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"";
    assert!(render_outcome(&outcome).contains(rule), "{}", render_outcome(&outcome));
    assert_eq!(planned_actions(&outcome).len(), 2);
    world.apply_writes("node3", &outcome);
    world.facts_mut("node3").firewall.runtime_rules = vec!["tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"".into()];
    assert!(matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)));
}

#[test]
fn rules_are_persisted_for_the_chain_included_on_enterprise_linux() {
    let mut world = fixture_with_nftables("inet nftables_svc INPUT");
    world.set_file("node3", NFTABLES_CONF_EL, "# include \"/etc/nftables/main.nft\"\n", 0o600);
    assert_eq!(planned_actions(&world.plan("node3", plan_firewall)).len(), 1, "it is not included");
    world.set_file("node3", NFTABLES_CONF_EL, "include \"/etc/nftables/main.nft\"\n", 0o600);
    let outcome = world.plan("node3", plan_firewall);
    assert!(planned_actions(&outcome).len() == 2 && !planned_actions(&outcome)[0].title.contains("boot"), "{}", render_outcome(&outcome));
}
