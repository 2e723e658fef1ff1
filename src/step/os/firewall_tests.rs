use super::*;
use crate::step::testing::{World, actions as of, argv, show};

/// A cluster without witnesses, whose node3 has nothing open in that chain.
fn behind_nftables(chain: &str) -> World {
    let mut world = World::new();
    world.cluster.ha.witnesses.clear();
    world.facts("node3").firewall.keeper = Keeper::Nftables(chain.into());
    world
}

/// A zone as firewalld prints it.
fn zone(ports: &str, rules: &[String]) -> Vec<String> {
    let head = ["public (active)", "  target: default", "  services: dhcpv6-client ssh"].map(str::to_owned);
    let rest = [format!("  ports: {ports}"), "  protocols: ".to_owned(), "  rich rules: ".to_owned()];
    head.into_iter().chain(rest).chain(rules.iter().map(|r| format!("\t{r}"))).collect()
}

#[test]
fn each_role_is_let_in() {
    let mut world = World::new();
    world.cluster.ha.witnesses = vec!["node4".into()];
    let told = |node: &str| list(&openings(&world.cluster, world.cluster.node(node).unwrap()));
    assert_eq!(
        told("node1"),
        "vrrp from 172.16.0.42, 7788/tcp from 172.16.0.42, 9419/tcp from 172.16.0.42, 9420/tcp, 9421/tcp, 9425/tcp from 172.16.0.42"
    );
    assert_eq!(told("node3"), "9422/tcp");
    let port = world.cluster.ha.witness_port;
    assert!(told("node4").contains(&format!("{port}/tcp from 172.16.0.41")) && told("node4").contains("9422/tcp"));
    assert_eq!(told("node6"), "nothing, because nothing is needed");
}

#[test]
fn without_a_firewall_nothing_is_done() {
    assert!(matches!(World::new().plan("node1", firewall), Outcome::Unchanged(why) if why == "no firewall blocks anything here"));
}

#[test]
fn firewalld_now_and_after_a_boot_and_then_nothing() {
    let mut world = World::new();
    world.facts("node1").firewall = Firewall { keeper: Keeper::Firewalld("public".into()), now: zone("", &[]), kept: zone("", &[]) };
    let outcome = world.plan("node1", firewall);
    let argv: Vec<&[String]> = of(&outcome).iter().map(argv).collect();
    assert_eq!(argv[0][..], ["firewall-cmd", "--zone=public", "--add-port=9420/tcp", "--add-port=9421/tcp"]);
    assert_eq!(argv[2][..4], ["firewall-cmd", "--permanent", "--zone=public", "--add-port=9420/tcp"]);
    let rules: Vec<String> = argv[1].iter().filter_map(|w| w.strip_prefix("--add-rich-rule=")).map(str::to_owned).collect();
    assert_eq!(rules.len(), 4);
    assert!(rules.contains(&r#"rule family="ipv4" source address="172.16.0.42" port port="7788" protocol="tcp" accept"#.to_owned()));
    let after = zone("9000-9420/tcp 9421/tcp", &rules);
    world.facts("node1").firewall.now.clone_from(&after);
    assert_eq!(of(&world.plan("node1", firewall)).len(), 2, "what is not kept is missing after the next boot");
    world.facts("node1").firewall.kept = after;
    assert!(matches!(world.plan("node1", firewall), Outcome::Unchanged(_)));
}

#[test]
fn neighbouring_ports_that_firewalld_joined_are_still_ours() {
    let ours = [9420, 9421].map(|port| Opening { port: Some(port), from: None });
    let own = |ports: &str| ours.iter().filter(|opening| is_zones_own(&zone(ports, &[]), opening, &ours)).count();
    assert_eq!([own("9420-9421/tcp"), own("22/tcp 9421/tcp"), own("9420-9422/tcp"), own("")], [2, 1, 0, 0]);
}

#[test]
fn a_zone_that_takes_everything_is_left_alone() {
    let mut world = World::new();
    let all = vec!["trusted (active)".to_owned(), "  target: ACCEPT".to_owned()];
    world.facts("node1").firewall = Firewall { keeper: Keeper::Firewalld("trusted".into()), now: all.clone(), kept: all };
    assert!(matches!(world.plan("node1", firewall), Outcome::Unchanged(_)));
}

#[test]
fn a_zone_bound_to_the_senders_network_comes_before_the_interfaces() {
    let mut world = World::new();
    world.cluster.ha.witnesses.clear();
    let open = |world: &mut World, internal: &str, public: &str| {
        let text = format!(
            "block\n  target: %%REJECT%%\n  sources: \n\ninternal (active)\n  target: default\n  \
             sources: ipset:nodes\n  sources: 172.16.0.0/24 \n  ports: {internal}\n\n\
             public (active)\n  target: default\n  interfaces: vec0\n  sources: \n  ports: {public}\n"
        );
        let now: Vec<String> = text.lines().map(str::to_owned).collect();
        world.facts("node3").firewall = Firewall { keeper: Keeper::Firewalld("public".into()), kept: now.clone(), now };
        let node = world.cluster.node("node3").unwrap();
        let (keeper, closed) = closed(&world.cluster, node, &world.state["node3"].as_ref().unwrap().firewall).unwrap();
        (keeper, list(&closed), show(&world.plan("node3", firewall)))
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
fn firewall_no_changes_nothing_and_says_the_commands() {
    let mut world = World::new();
    world.cluster.firewall = false;
    world.facts("node3").firewall = Firewall { keeper: Keeper::Ufw, now: vec!["Status: active".into()], kept: Vec::new() };
    let Outcome::Unchanged(why) = world.plan("node3", firewall) else { panic!("it acts") };
    assert!(why.ends_with("`ufw allow 9422/tcp`"), "{why}");
}

#[test]
fn ufw_by_its_status() {
    let mut world = World::new();
    let status = |lines: &[&str]| Firewall { keeper: Keeper::Ufw, now: lines.iter().map(|l| (*l).to_owned()).collect(), kept: Vec::new() };
    world.facts("node1").firewall = status(&["Status: active", "9420/tcp                   ALLOW       Anywhere"]);
    let shown = show(&world.plan("node1", firewall));
    assert!(!shown.contains("9420") && shown.contains("ufw allow 9421/tcp") && shown.contains("ufw allow from 172.16.0.42"), "{shown}");
    let all = ["9420:9421/tcp ALLOW Anywhere", "9420/tcp ALLOW Anywhere", "9421 ALLOW Anywhere", "Anywhere ALLOW 172.16.0.42"];
    world.facts("node1").firewall = status(&all);
    assert!(matches!(world.plan("node1", firewall), Outcome::Unchanged(_)), "{}", show(&world.plan("node1", firewall)));
}

/// The master's port asks for no password, and the first release left all firewalls to their owners.
#[test]
fn what_is_limited_to_the_network_of_all_nodes_is_not_opened_for_others() {
    let mut world = World::new();
    world.cluster.ha.witnesses.clear();
    let mut check = |keeper: Keeper, now: Vec<String>, enough: bool| {
        let kept = if matches!(keeper, Keeper::Firewalld(_)) { now.clone() } else { Vec::new() };
        world.facts("node3").firewall = Firewall { keeper, now: now.clone(), kept };
        assert_eq!(matches!(world.plan("node3", firewall), Outcome::Unchanged(_)), enough, "{now:?}");
    };
    // Nobody lets in a node on that node itself.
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
        check(Keeper::Ufw, rule.lines().map(str::to_owned).collect(), enough);
    }
    for (what, enough) in [
        ("accept", true),
        (r#"port port="9419-9422" protocol="tcp" accept"#, true),
        (r#"port port="9421" protocol="tcp" accept"#, false),
        (r#"service name="ssh" accept"#, false),
        ("drop", false),
    ] {
        let rule = format!(r#"rule family="ipv4" source address="172.16.0.0/24" {what}"#);
        check(Keeper::Firewalld("public".into()), zone("", &[rule]), enough);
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
        check(Keeper::Nftables("inet filter input".into()), vec![rule.to_owned()], enough);
    }
}

#[test]
fn nftables_in_force_and_in_its_file_when_the_chain_is_made_there() {
    let mut world = behind_nftables("inet filter input");
    world.file("node3", NFTABLES_CONF, "include \"/etc/site.nft\"\n", 0o755);
    assert_eq!(of(&world.plan("node3", firewall)).len(), 1, "a rule for a chain that is made elsewhere would break the file");
    assert!(of(&world.plan("node3", firewall))[0].title.contains("only until the next boot"));
    let chain = "chain input {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n";
    let rules = format!("#!/usr/sbin/nft -f\nflush ruleset\ntable inet filter {{\n\t{chain}}}\n");
    world.file("node3", NFTABLES_CONF, &rules, 0o755);
    let outcome = world.plan("node3", firewall);
    let rule = "insert rule inet filter input tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"";
    assert!(show(&outcome).contains(rule), "{}", show(&outcome));
    assert_eq!(of(&outcome).len(), 2);
    world.apply_writes("node3", &outcome);
    world.facts("node3").firewall.now = vec!["tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"".into()];
    assert!(matches!(world.plan("node3", firewall), Outcome::Unchanged(_)));
}

#[test]
fn the_chain_that_enterprise_linux_includes_keeps_its_rules() {
    let mut world = behind_nftables("inet nftables_svc INPUT");
    world.file("node3", NFTABLES_CONF_EL, "# include \"/etc/nftables/main.nft\"\n", 0o600);
    assert_eq!(of(&world.plan("node3", firewall)).len(), 1, "it is not included");
    world.file("node3", NFTABLES_CONF_EL, "include \"/etc/nftables/main.nft\"\n", 0o600);
    let outcome = world.plan("node3", firewall);
    assert!(of(&outcome).len() == 2 && !of(&outcome)[0].title.contains("boot"), "{}", show(&outcome));
}
