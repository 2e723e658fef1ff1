//! Host names, and /etc/hosts: masters know every node and the virtual IP, all others the virtual IP.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::inventory::layout::moosefs::{CHUNKSERVER_CFG, METALOGGER_CFG};
use crate::inventory::layout::storage::{HOSTS, HOSTS_TEMPLATES};
use crate::inventory::layout::takeover::HA_CONF;
use crate::inventory::model::{Node, Role};
use crate::inventory::rule;
use crate::step::config::file::assigned;
use crate::step::config::managed::{self, foreign_lines, with_block};
use crate::step::moosefs::identity;
use crate::step::moosefs::mfs_keys::{self, Daemon};
use crate::step::{Action, Outcome, Refusal, StepDef, View, earlier_vip, vip_elsewhere};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "hostname", about: "The host name is the node's name in the inventory", plan: hostname },
    StepDef { name: "hosts-file", about: "Names of the nodes and of the virtual IP in /etc/hosts", plan: hosts_file },
];

/// Stands in the comment that cloud-init's templates put into each /etc/hosts they become, at every boot.
const MANAGED_BY_CLOUD: &str = "manage_etc_hosts";

/// Never changes a name: DRBD, certificates, monitoring may all hang on the present one.
fn hostname(view: &View) -> Outcome {
    let (found, wanted) = (&view.facts.system.hostname, &view.node.name);
    // With new host names each master would take the other one's section of DRBD's configuration.
    let exchanged = || crate::step::facts_of(view.state, found).is_some_and(|other| other.system.hostname == *wanted);
    if view.node.is(Role::Master) && found != wanted && exchanged() {
        return Outcome::refused(
            format!("the host name of {wanted} is {found} (uname -n), and that of {found} is {wanted}"),
            format!("exchange the names of {wanted} and {found} in the inventory; leave the machines as they are"),
        );
    }
    if let Some(earlier) = serves_as(view) {
        return Outcome::refused(
            format!("{wanted} serves, and its takeover knows it as {earlier}: only a standby can get another name or address"),
            "put the earlier name and address back, on the machine and in the inventory; `mfsctl failover`; then change them again",
        );
    }
    if found == wanted {
        return Outcome::Unchanged(format!("uname -n says {wanted}"));
    }
    if !view.node.is(Role::Master) {
        return Outcome::Unchanged(format!("its host name is {found}; only masters need the name of the inventory"));
    }
    let cloud = HOSTS_TEMPLATES.iter().any(|path| view.facts.files.content(path).is_some());
    let lasting =
        if cloud { "; with `preserve_hostname: true` in /etc/cloud/cloud.cfg, or cloud-init may undo it at the next boot" } else { "" };
    // A new machine's name, or that of the one it was copied from, can be no other node's.
    let is_free =
        |node: &Node| node.name != *found && crate::step::facts_of(view.state, &node.name).is_none_or(|f| f.system.hostname != *found);
    let is_name = !found.starts_with("localhost") && rule::node_name(found).is_ok();
    let fits = is_name && view.cluster.nodes.iter().filter(|node| node.name != *wanted).all(is_free);
    let rename = if fits { format!(", or rename the node in the inventory to {found}") } else { String::new() };
    Outcome::refused(
        format!("the host name of {wanted} is {found} (uname -n): DRBD needs the name of the inventory"),
        format!("change the host name (hostnamectl set-hostname {wanted}{lasting}){rename}"),
    )
}

/// The earlier name or address of a master that serves: witnesses would not know it in the middle of the change, and a peer that
/// fails just then would end the service.
fn serves_as<'a>(view: &View<'a>) -> Option<&'a str> {
    let text = view.facts.files.content(HA_CONF)?;
    let present = [("NODE=", view.node.name.clone()), ("ADDRESS=", view.node.address.to_string())];
    let earlier = present.into_iter().find_map(|(key, wanted)| assigned(text, key).filter(|found| *found != wanted))?;
    crate::step::is_primary(view.cluster, view.state, &view.node.name).then_some(earlier)
}

fn hosts_file(view: &View) -> Outcome {
    let unchanged = match earlier_vip(view.cluster, view.state) {
        Some(old) => format!("{HOSTS} names the earlier virtual address {old} until a master has the new one"),
        None => format!("{HOSTS} has the names already"),
    };
    Outcome::planned(plan(view), unchanged)
}

fn plan(view: &View) -> Result<Vec<Action>, Refusal> {
    if let Some(other) = vip_elsewhere(view.cluster, view.state).filter(|_| view.node.is(Role::Master)) {
        let (vip, name) = (view.cluster.vip.address, &other.name);
        return Err(Refusal {
            found: format!("{name} has the virtual address {vip}, but is no master in the inventory: two machines would have it"),
            fix: format!(
                "if a cluster still runs there, make {name} a master again in the inventory, then run `mfsctl remove-cluster`, or `mfsctl \
                 failover` if only {name} is to be replaced, and change the roles after that; otherwise choose another vip"
            ),
        });
    }
    identity::works_elsewhere(view)?;
    let text = view.facts.files.content(HOSTS).unwrap_or_default();
    let names = names(view);
    let rest = without_own_loopback(view, text);
    for (line, address, name) in entries(&rest) {
        let Some((wanted, _)) = names.iter().find(|(_, n)| n.eq_ignore_ascii_case(name)) else { continue };
        // An IPv6 line says nothing about the IPv4 address MooseFS asks for.
        if address.contains(':') || address.parse() == Ok(*wanted) {
            continue;
        }
        return Err(Refusal {
            found: format!("{HOSTS}: line {line} says that {name} is {address}, the inventory says {wanted}"),
            fix: format!("correct or remove that name in {HOSTS}, or correct the address in the inventory"),
        });
    }
    // A run that is cut off before a master has the new virtual address leaves nobody without a master.
    let vip = view.cluster.vip.address;
    let served = earlier_vip(view.cluster, view.state).unwrap_or(vip);
    let known = |address: Ipv4Addr| if address == vip { served } else { address };
    let mut lines: Vec<String> = names.iter().map(|(address, name)| format!("{} {name}", known(*address))).collect();
    lines.extend(names_in_use(view, text, &names).into_iter().map(|name| format!("{served} {name}")));
    let edit = |path: &str, text: &str, rest: &str| managed::edit(view, path, text, with_block(path, rest, "", &lines)?, None);
    let mut actions: Vec<Action> = edit(HOSTS, text, &rest)?.into_iter().collect();
    for path in HOSTS_TEMPLATES {
        let Some(template) = view.facts.files.content(path) else { continue };
        if text.contains(MANAGED_BY_CLOUD) || template.contains(&managed::begin("")) {
            actions.extend(edit(path, template, &without_own_loopback(view, template))?);
        }
    }
    Ok(actions)
}

/// What this node must know.
fn names(view: &View) -> Vec<(Ipv4Addr, String)> {
    let mut names = Vec::new();
    if view.node.is(Role::Master) {
        names.extend(view.cluster.nodes.iter().map(|n| (n.address, n.name.clone())));
    }
    names.push((view.cluster.vip.address, view.cluster.vip.name.clone()));
    names
}

/// Earlier names of the virtual address that are still looked up here. Whenever mfsmaster cuts a mount off, as it does after a change of
/// its exports, mfsmount looks up the name that it was made by, and programs get errors while there is none. After each takeover
/// chunkservers and metaloggers look up the one that they have read last: new settings may wait for their turn, or for the next run.
fn names_in_use<'a>(view: &View<'a>, text: &'a str, names: &[(Ipv4Addr, String)]) -> BTreeSet<&'a str> {
    let is_known = |name: &str| names.iter().any(|(_, known)| known.eq_ignore_ascii_case(name)) || entries(text).any(|(_, _, n)| n == name);
    let lines = || text.lines().filter_map(|line| line.split_once(' '));
    let was_ours = |name: &&str| !is_known(name) && lines().any(|(_, n)| n == *name);
    let mounts = view.node.mounts.iter().filter_map(|m| view.facts.client_mount(&m.path)?.master_host());
    let files = [CHUNKSERVER_CFG, METALOGGER_CFG].into_iter().filter_map(|path| view.facts.files.content(path));
    let settings = files.filter_map(|text| mfs_keys::setting(text, "MASTER_HOST"));
    // Which name they had before is no longer in their files then, but still beside the present one.
    let units = [Daemon::Chunkserver, Daemon::Metalogger].map(Daemon::unit);
    let is_unread = view.pending.iter().any(|mark| units.iter().any(|unit| mark.starts_with(unit.as_str())));
    let present = lines().find(|(_, name)| is_unread && *name == view.cluster.vip.name).map(|(address, _)| address);
    let beside = lines().filter(|(address, _)| present == Some(*address)).map(|(_, name)| name);
    mounts.chain(settings).chain(beside).filter(was_ours).collect()
}

/// Debian's installer writes `127.0.1.1 NAME`, cloud-init a line of 127.0.0.1 with nothing but the own names. The resolver prefers
/// loopback addresses whatever the order of lines, so on a master, whose peers and own daemons must find it by that name, such a line
/// is commented out: the only line of others that mfsctl changes.
fn without_own_loopback(view: &View, text: &str) -> String {
    let comment = |line: &str| if is_own_loopback(view, line) { format!("#{line}") } else { line.to_owned() };
    text.split_inclusive('\n').map(comment).collect()
}

/// The text with such lines as they were.
pub(in crate::step) fn with_own_loopback(view: &View, text: &str) -> String {
    let bare = |line: &'_ str| line.strip_prefix('#').filter(|rest| is_own_loopback(view, rest)).map(str::to_owned);
    text.split_inclusive('\n').map(|line| bare(line).unwrap_or_else(|| line.to_owned())).collect()
}

fn is_own_loopback(view: &View, line: &str) -> bool {
    if !view.node.is(Role::Master) {
        return false;
    }
    let name = &view.node.name;
    let short = |word: &str| word == name || word == "{{hostname}}";
    let ours = |word: &str| short(word) || word == "{{fqdn}}" || word.strip_prefix(name.as_str()).is_some_and(|rest| rest.starts_with('.'));
    let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
    match words.split_first() {
        Some((&"127.0.1.1", names)) => names.iter().any(|word| short(word)),
        Some((&"127.0.0.1", names)) => names.iter().any(|word| short(word)) && names.iter().all(|word| ours(word)),
        _ => false,
    }
}

/// Foreign lines as (number, address, name), one for each name.
fn entries(text: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    foreign_lines(text).flat_map(|(at, line)| {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let address = words.next().unwrap_or_default();
        words.map(move |name| (at, address, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::Address;
    use crate::step::testing::{World, show, step};

    fn outcome(node: &str, hosts: &str) -> Outcome {
        let mut world = World::new();
        world.file(node, HOSTS, hosts, 0o644);
        world.plan(node, hosts_file)
    }

    #[test]
    fn the_name_must_match() {
        let mut world = World::new();
        assert!(matches!(world.plan("node1", hostname), Outcome::Unchanged(_)));
        world.facts("node1").system.hostname = "node1.example.com".into();
        let told = "refused: the host name of node1 is node1.example.com (uname -n): DRBD needs the name of the inventory\n\
                    fix: change the host name (hostnamectl set-hostname node1), or rename the node in the inventory to node1.example.com\n";
        assert_eq!(show(&world.plan("node1", hostname)), told);
        world.file("node1", HOSTS_TEMPLATES[0], "", 0o644);
        assert!(show(&world.plan("node1", hostname)).contains("preserve_hostname: true"));
        // Nobody looks the others up by their own names.
        world.facts("node3").system.hostname = "node3.example.com".into();
        assert!(matches!(world.plan("node3", hostname), Outcome::Unchanged(_)));
    }

    #[test]
    fn no_node_is_to_take_a_name_that_tells_nothing() {
        let mut world = World::new();
        let advice = |world: &World| show(&world.plan("node1", hostname));
        world.facts("node1").system.hostname = "debian".into();
        assert!(advice(&world).contains("to debian\n"));
        world.facts("node4").system.hostname = "debian".into();
        assert!(advice(&world).ends_with("(hostnamectl set-hostname node1)\n"), "copies of one machine");
        for name in ["localhost.localdomain", "172.16.0.41"] {
            world.facts("node1").system.hostname = name.into();
            assert!(advice(&world).ends_with("(hostnamectl set-hostname node1)\n"), "{name}");
        }
    }

    #[test]
    fn exchanged_names_are_put_right_in_the_inventory() {
        let mut world = World::new();
        world.facts("node1").system.hostname = "node2".into();
        assert!(show(&world.plan("node1", hostname)).contains("hostnamectl"), "a copy of node2's disk");
        world.facts("node2").system.hostname = "node1".into();
        for node in ["node1", "node2"] {
            let text = show(&world.plan(node, hostname));
            assert!(text.contains("exchange the names of") && !text.contains("hostnamectl"), "{text}");
        }
    }

    #[test]
    fn only_a_standby_gets_another_name_or_address() {
        let mut world = World::new();
        world.replicates("node1", include_str!("../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt"));
        for (conf, refused) in [
            ("NODE=node1\nADDRESS=172.16.0.41\n", false),
            ("NODE=old1\nADDRESS=172.16.0.41\n", true),
            ("NODE='node1'\nADDRESS=172.16.0.49\n", true),
        ] {
            world.file("node1", HA_CONF, conf, 0o600);
            assert_eq!(matches!(world.plan("node1", hostname), Outcome::Refused(_)), refused, "{conf}");
            world.file("node2", HA_CONF, conf, 0o600);
            assert!(matches!(world.plan("node2", hostname), Outcome::Unchanged(_)));
        }
    }

    /// As cloud-init has them for Debian and for Red Hat; what they become holds the names too.
    #[test]
    fn cloud_inits_template_gets_the_names_too() {
        let comment = "# Your system has configured 'manage_etc_hosts' as True.\n";
        for (path, loopback) in
            [(HOSTS_TEMPLATES[0], "127.0.1.1 {{fqdn}} {{hostname}}\n"), (HOSTS_TEMPLATES[1], "127.0.0.1 {{fqdn}} {{hostname}}\n")]
        {
            let template = format!("## template:jinja\n{comment}{loopback}127.0.0.1 localhost\n");
            for node in ["node1", "node3"] {
                let mut world = World::new();
                let booted = |template: &str| {
                    let name = format!("{node}.example.com");
                    template.replace("## template:jinja\n", "").replace("{{fqdn}}", &name).replace("{{hostname}}", node)
                };
                world.file(node, HOSTS, &booted(&template), 0o644);
                world.file(node, path, &template, 0o644);
                world.settle(node, hosts_file);
                let edited = world.facts(node).files.content(path).unwrap().to_owned();
                assert_eq!(edited.contains(&format!("\n{loopback}")), node == "node3", "{edited}");
                world.file(node, HOSTS, &booted(&edited), 0o644);
                assert!(matches!(world.plan(node, hosts_file), Outcome::Unchanged(_)), "a boot undoes it: {edited}");
            }
            // Where cloud-init leaves /etc/hosts alone, its template is left alone.
            let mut world = World::new();
            world.file("node3", path, &template, 0o644);
            assert_eq!(crate::step::testing::actions(&world.plan("node3", hosts_file)).len(), 1);
        }
    }

    #[test]
    fn masters_know_all_and_the_others_the_virtual_ip() {
        for node in ["node1", "node3"] {
            let first = World::new().settle(node, hosts_file);
            insta::assert_snapshot!(format!("hosts-{node}"), show(&first));
        }
    }

    #[test]
    fn a_mount_keeps_the_name_that_it_was_made_by() {
        let mut world = World::new();
        world.file("node6", HOSTS, "10.0.0.9 printer\n", 0o644);
        world.act("node6", hosts_file);
        (world.cluster.vip.name, world.cluster.vip.address) = ("mfs".into(), Ipv4Addr::new(172, 16, 0, 48));
        let block = |world: &World| show(&world.plan("node6", hosts_file)).split_once("# mfsctl begin\n").unwrap().1.to_owned();
        assert!(!block(&world).contains("mfsmaster"));
        world.mounted("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        assert!(block(&world).contains("| 172.16.0.48 mfs\n    | 172.16.0.48 mfsmaster\n"), "{}", block(&world));
        world.settle("node6", hosts_file);
        for other in ["mfs#mfs:9421", "mfs#printer:9421", "mfs#elsewhere:9421"] {
            world.facts("node6").mounts.mounted[0].source = other.into();
            assert!(!block(&world).contains("mfsmaster") && !block(&world).contains(" printer"), "{other}");
        }
    }

    /// Else none of those that still wait for their turn comes back after a takeover.
    #[test]
    fn a_chunkserver_keeps_the_name_that_it_has_read() {
        let mut world = World::new();
        world.act("node3", hosts_file);
        world.act("node3", step("chunkserver-config"));
        world.cluster.vip.name = "mfs".into();
        let has_both = |world: &mut World| {
            world.act("node3", hosts_file);
            let text = world.facts("node3").files.content(HOSTS).unwrap();
            assert!(text.contains("172.16.0.47 mfs\n"), "{text}");
            text.contains("172.16.0.47 mfsmaster\n")
        };
        assert!(has_both(&mut world), "its settings have the earlier one");
        world.act("node3", step("chunkserver-config"));
        world.pending.insert("moosefs-chunkserver:reconnect".into());
        assert!(has_both(&mut world), "it has not read them again yet");
        world.pending.clear();
        assert!(!has_both(&mut world));
    }

    #[test]
    fn nobody_is_sent_to_a_virtual_address_that_no_master_has_yet() {
        let (old, new) = (Ipv4Addr::new(172, 16, 0, 47), Ipv4Addr::new(172, 16, 0, 48));
        for recorded in [true, false] {
            let mut world = World::new();
            world.has_vip("node1");
            // The first release recorded none.
            if recorded {
                // The older one stays for machines that are not in the inventory.
                let older = Ipv4Addr::new(172, 16, 0, 46);
                world.facts("node1").network.addresses.push(Address { interface: "vec0".into(), address: older, prefix: 24 });
                world.facts("node1").takeover.addresses = vec![older, old];
            } else {
                world.file("node1", HA_CONF, "VIP=172.16.0.47\nVIP_PREFIX=24\n", 0o600);
            }
            for node in ["node1", "node3"] {
                world.act(node, hosts_file);
            }
            world.cluster.vip.address = new;
            for node in ["node1", "node3"] {
                let told = show(&world.plan(node, hosts_file));
                assert!(told.starts_with("unchanged: /etc/hosts names the earlier virtual address 172.16.0.47"), "{told}");
            }
            world.has_vip("node1");
            for node in ["node1", "node3"] {
                let told = show(&world.plan(node, hosts_file));
                assert!(told.contains("| 172.16.0.48 mfsmaster\n") && !told.contains("172.16.0.47"), "{told}");
            }
        }
    }

    /// The inventory was copied from that of the other cluster.
    #[test]
    fn a_machine_that_works_for_another_cluster_keeps_its_master() {
        let mut world = World::new();
        let there = Ipv4Addr::new(10, 0, 0, 9);
        let refused = |world: &World, node: &str| matches!(world.plan(node, hosts_file), Outcome::Refused(_));
        for (node, port) in [("node3", 9420), ("node6", 9421)] {
            world.file(node, HOSTS, "# mfsctl begin\n10.0.0.9 mfsmaster\n# mfsctl end\n", 0o644);
            assert!(!refused(&world, node), "it was away while this cluster's virtual address changed");
            world.facts(node).moosefs.masters.insert(port, [there].into());
            assert!(refused(&world, node));
        }
        let told = show(&world.plan("node3", hosts_file));
        let found = "refused: node3 works for another cluster: mfschunkserver there is connected to the master at 10.0.0.9\n";
        assert!(told.starts_with(found), "{told}");
        world.facts("node2").takeover.addresses = vec![there];
        assert!(!refused(&world, "node3") && !refused(&world, "node6"), "it is an earlier address of this cluster");
    }

    #[test]
    fn a_chunkserver_may_be_a_client_of_another_cluster() {
        let mut world = World::new();
        world.facts("node3").moosefs.masters.insert(9421, [Ipv4Addr::new(10, 0, 0, 9)].into());
        for (name, refused) in [("mfsmaster-prod", false), ("mfsmaster", true)] {
            world.file("node3", HOSTS, &format!("# mfsctl begin\n10.0.0.9 {name}\n# mfsctl end\n"), 0o644);
            assert_eq!(matches!(world.plan("node3", hosts_file), Outcome::Refused(_)), refused, "{name}");
        }
    }

    #[test]
    fn foreign_lines_are_kept_byte_for_byte() {
        let foreign =
            "127.0.0.1\tlocalhost  # mine\n\n::1 localhost ip6-localhost\n10.0.0.9 printer\n172.16.0.41 node1 # same address: fine";
        assert!(outcome("node1", foreign).actions()[0].file().unwrap().content.starts_with(foreign));
    }

    #[test]
    fn another_address_for_our_name_is_refused() {
        let told = "refused: /etc/hosts: line 2 says that NODE2 is 172.16.0.99, the inventory says 172.16.0.42\n\
                    fix: correct or remove that name in /etc/hosts, or correct the address in the inventory\n";
        assert_eq!(show(&outcome("node1", "127.0.0.1 localhost\n172.16.0.99 old NODE2\n")), told);
        assert!(matches!(outcome("node3", "10.0.0.1 mfsmaster\n"), Outcome::Refused(_)));
        assert!(matches!(outcome("node3", "172.16.0.99 node2\nfe80::1 mfsmaster\n"), Outcome::Do(_)));
        assert!(matches!(outcome("node1", "127.0.0.1 localhost node1\n"), Outcome::Refused(_)));
    }

    #[test]
    fn a_virtual_address_that_another_machine_has_is_refused() {
        let mut world = World::new();
        world.facts("node3").moosefs.has_vip = true;
        for node in ["node1", "node2"] {
            let told = show(&world.plan(node, hosts_file));
            assert!(told.starts_with("refused: node3 has the virtual address 172.16.0.47, but is no master"), "{told}");
        }
        assert!(matches!(world.plan("node3", hosts_file), Outcome::Do(_)));
    }

    #[test]
    fn a_masters_loopback_line_is_commented_out_once() {
        let mut world = World::new();
        world.file("node1", HOSTS, "127.0.0.1 localhost\n127.0.1.1\tnode1.example.com node1\n", 0o644);
        let first = world.settle("node1", hosts_file);
        let head = "    | 127.0.0.1 localhost\n    | #127.0.1.1\tnode1.example.com node1\n    | # mfsctl begin\n";
        assert!(show(&first).contains(head), "{}", show(&first));
        // Elsewhere nobody looks the node up by its own name.
        assert!(outcome("node3", "127.0.1.1 node3\n").actions()[0].file().unwrap().content.starts_with("127.0.1.1 node3\n"));
    }
}
