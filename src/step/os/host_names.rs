//! Checks host names and maintains `/etc/hosts`. Masters get entries for every node and the virtual
//! IP, other nodes only for the virtual IP. The entry point is [`STEPS`].

mod master_names;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use moosefs::config::read_setting;

use crate::fact::conversion::{find_old_master, list_mounts_to_follow};
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::layout::moosefs::METALOGGER_CFG;
use crate::inventory::layout::storage::{HOSTS, HOSTS_TEMPLATES};
use crate::inventory::model::{Node, NodeRole};
use crate::inventory::rule;
use crate::step::config::file::assigned_value;
use crate::step::config::managed_block::{self, foreign_lines, replace_block};
use crate::step::moosefs::daemon_config::MooseFsDaemon;
use crate::step::moosefs::identity;
use crate::step::{
    HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, non_master_with_vip,
    previous_vip_in_use,
};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "hostname",
        description: "The host name is the node's name in the inventory",
        plan: plan_hostname,
    },
    StepDefinition {
        name: "hosts-file",
        description: "Names of the nodes and of the virtual IP in /etc/hosts",
        plan: plan_hosts_file,
    },
];

/// Appears in the comment that cloud-init's templates put into the `/etc/hosts` that they generate
/// at every boot.
const CLOUD_INIT_KEYWORD: &str = "manage_etc_hosts";

/// Plans the step `hostname`, which refuses a master whose host name differs from its name in the
/// inventory, and an active master whose name or address has changed.
///
/// The step never changes a host name, because DRBD, certificates and monitoring may all depend on
/// the current one.
fn plan_hostname(view: &StepView) -> StepOutcome {
    let actual = &view.facts.system.hostname;
    let expected = &view.node.name;
    // If the host names were changed to match, each master would use the other one's section of
    // DRBD's configuration.
    let are_names_swapped = || {
        crate::step::facts_of(view.state, actual)
            .is_some_and(|other| other.system.hostname == *expected)
    };
    if view.node.has_role(NodeRole::Master) && actual != expected && are_names_swapped() {
        return StepOutcome::refused(
            format!(
                "the host name of {expected} is {actual} (uname -n), and that of {actual} is \
                 {expected}"
            ),
            format!(
                "swap the names of {expected} and {actual} in the inventory; leave the machines as \
                 they are"
            ),
        );
    }

    if let Some(old_identity) = old_identity_of_active_master(view) {
        return StepOutcome::refused(
            format!(
                "{expected} is the active master, and its HA agent knows it as {old_identity}: \
                 only a standby can change its name or address"
            ),
            "restore the old name and address on the machine and in the inventory, run `mfsctl \
             switchover`, then change them again",
        );
    }

    if actual == expected {
        return StepOutcome::Unchanged(format!("uname -n says {expected}"));
    }
    if !view.node.has_role(NodeRole::Master) {
        return StepOutcome::Unchanged(format!(
            "its host name is {actual}; only masters need the name from the inventory"
        ));
    }

    let has_cloud_init =
        HOSTS_TEMPLATES.iter().any(|path| view.facts.files.content(path).is_some());
    let cloud_init_advice = if has_cloud_init {
        "; with `preserve_hostname: true` in /etc/cloud/cloud.cfg, or cloud-init may undo it at \
         the next boot"
    } else {
        ""
    };

    // Suggest renaming the node only if the host name is unique. A new or cloned machine may share
    // it with another node.
    let is_free = |node: &Node| {
        node.name != *actual
            && crate::step::facts_of(view.state, &node.name)
                .is_none_or(|f| f.system.hostname != *actual)
    };
    let is_valid_name =
        !actual.starts_with("localhost") && rule::validate_node_name(actual).is_ok();
    let can_rename_node = is_valid_name
        && view.cluster.nodes.iter().filter(|node| node.name != *expected).all(is_free);
    let rename = if can_rename_node {
        format!(", or rename the node in the inventory to {actual}")
    } else {
        String::new()
    };
    StepOutcome::refused(
        format!(
            "the host name of {expected} is {actual} (uname -n): DRBD needs the name from the \
             inventory"
        ),
        format!(
            "change the host name (hostnamectl set-hostname {expected}{cloud_init_advice}){rename}"
        ),
    )
}

/// Returns the name or address in the HA agent's settings if this node is Primary and the inventory
/// now gives it a different one.
///
/// The witnesses would not recognise the node in the middle of such a change, so a failure of the
/// peer at that moment would end the service.
fn old_identity_of_active_master<'a>(view: &StepView<'a>) -> Option<&'a str> {
    let text = view.facts.files.content(HA_CONF)?;
    let current = [("NODE=", view.node.name.clone()), ("ADDRESS=", view.node.address.to_string())];
    let old_value = current.into_iter().find_map(|(key, expected)| {
        assigned_value(text, key).filter(|configured| *configured != expected)
    })?;
    crate::step::is_primary(view.cluster, view.state, &view.node.name).then_some(old_value)
}

/// Plans the step `hosts-file`, which writes the names of the nodes and of the virtual IP to
/// `/etc/hosts`.
fn plan_hosts_file(view: &StepView) -> StepOutcome {
    let unchanged = match previous_vip_in_use(view.cluster, view.state) {
        Some(old) => {
            format!("{HOSTS} keeps the old virtual IP {old} until a master has the new one")
        }
        None => format!("{HOSTS} has the names already"),
    };
    StepOutcome::from_result(hosts_file_actions(view), unchanged)
}

/// Returns the actions that update mfsctl's block in `/etc/hosts`, and in cloud-init's templates
/// where those regenerate the file.
///
/// # Errors
/// Refuses if a node that is no master has the virtual IP, if this node works for another cluster,
/// or if a line of the administrator maps one of the names to an address of another machine.
fn hosts_file_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    if let Some(other) = non_master_with_vip(view.cluster, view.state)
        .filter(|_| view.node.has_role(NodeRole::Master))
    {
        let vip = view.cluster.vip.address;
        let name = &other.name;
        return Err(StepRefusal {
            found: format!(
                "{name} has the virtual IP {vip}, but is not a master in the inventory: two \
                 machines would have it"
            ),
            fix: format!(
                "if a cluster still runs there, make {name} a master again in the inventory, then \
                 run `mfsctl remove-cluster`, or `mfsctl failover` if only {name} is to be \
                 replaced, and change the roles after that; otherwise choose another vip"
            ),
        });
    }

    identity::check_not_in_other_cluster(view)?;
    let text = view.facts.files.content(HOSTS).unwrap_or_default();
    let names = required_host_entries(view);
    let mut on_other_networks = BTreeSet::new();
    let without_loopback = edit_foreign_lines(view, text);
    for (line, address, name) in foreign_host_entries(&without_loopback) {
        let Some((expected_address, _)) = names.iter().find(|(_, n)| n.eq_ignore_ascii_case(name))
        else {
            continue;
        };

        // An IPv6 line does not affect the IPv4 address that MooseFS looks up.
        if address.contains(':') || address.parse() == Ok(*expected_address) {
            continue;
        }
        if address.parse().is_ok_and(|address| may_be_second_address(view, name, address)) {
            on_other_networks.insert(*expected_address);
            continue;
        }

        return Err(StepRefusal {
            found: format!(
                "{HOSTS}: line {line} says that {name} is {address}, the inventory says \
                 {expected_address}"
            ),
            fix: format!(
                "correct or remove that name in {HOSTS}, or correct the address in the inventory"
            ),
        });
    }

    // Keep publishing the old virtual IP until a master has the new one, so that an interrupted run
    // leaves no node without a master.
    let vip = view.cluster.vip.address;
    let served_vip = previous_vip_in_use(view.cluster, view.state).unwrap_or(vip);
    let published_address = |address: Ipv4Addr| if address == vip { served_vip } else { address };
    let mut lines: Vec<String> = names
        .iter()
        .filter(|(address, _)| !on_other_networks.contains(address))
        .map(|(address, name)| format!("{} {name}", published_address(*address)))
        .collect();
    lines.extend(
        old_vip_names_in_use(view, text, &names)
            .into_iter()
            .map(|name| format!("{served_vip} {name}")),
    );

    let edit = |path: &str, text: &str, without_loopback: &str| {
        managed_block::ensure_edited_file(
            view,
            path,
            text,
            replace_block(path, without_loopback, "", &lines)?,
            None,
        )
    };

    let mut actions: Vec<HostAction> = edit(HOSTS, text, &without_loopback)?.into_iter().collect();
    for path in HOSTS_TEMPLATES {
        let Some(template) = view.facts.files.content(path) else { continue };
        if text.contains(CLOUD_INIT_KEYWORD) || template.contains(&managed_block::begin_line("")) {
            actions.extend(edit(path, template, &edit_foreign_lines(view, template))?);
        }
    }
    Ok(actions)
}

/// Returns whether `address` can belong to the node `name` on another network, such as that for
/// management. The administrator's line then stays in force, which is harmless: the nodes reach
/// each other by address.
///
/// Only the masters' addresses are surveyed. For other nodes, any address outside the cluster's
/// network is plausible.
fn may_be_second_address(view: &StepView, name: &str, address: Ipv4Addr) -> bool {
    let Some(node) = view.cluster.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name))
    else {
        return false;
    };
    let vip = &view.cluster.vip;
    if address.is_loopback() || address == vip.address || name.eq_ignore_ascii_case(&vip.name) {
        return false;
    }
    match crate::step::facts_of(view.state, &node.name).filter(|_| node.has_role(NodeRole::Master))
    {
        Some(facts) => facts.network.has_address(address),
        None => !ipnet::Ipv4Net::new(node.address, vip.prefix)
            .is_ok_and(|network| network.contains(&address)),
    }
}

/// Returns the addresses and names that this node must resolve: the virtual IP and, on a master,
/// all nodes.
fn required_host_entries(view: &StepView) -> Vec<(Ipv4Addr, String)> {
    let mut names = Vec::new();
    if view.node.has_role(NodeRole::Master) {
        names.extend(view.cluster.nodes.iter().map(|n| (n.address, n.name.clone())));
    }
    names.push((view.cluster.vip.address, view.cluster.vip.name.clone()));
    names
}

/// Returns the former names of the virtual IP that programs on this node still look up, and that
/// must therefore stay in `/etc/hosts`.
///
/// Whenever mfsmaster disconnects a mount, as it does after a change of its exports, mfsmount looks
/// up the name that it was mounted with, and programs get errors while that name does not resolve.
/// After each failover, chunkservers and metaloggers look up the name that they read last, and
/// their reload may be waiting for its turn or for the next run.
fn old_vip_names_in_use<'a>(
    view: &StepView<'a>,
    text: &'a str,
    names: &[(Ipv4Addr, String)],
) -> BTreeSet<&'a str> {
    let is_known = |name: &str| {
        names.iter().any(|(_, known)| known.eq_ignore_ascii_case(name))
            || foreign_host_entries(text).any(|(_, _, n)| n == name)
    };
    let lines = || text.lines().filter_map(|line| line.split_once(' '));
    let is_old_vip_name = |name: &&str| !is_known(name) && lines().any(|(_, n)| n == *name);
    let mounts =
        view.node.mounts.iter().filter_map(|m| view.facts.client_mount(&m.path)?.master_host());
    let paths = view.node.chunkservers().map(|server| server.files().config());
    let files =
        paths.chain([METALOGGER_CFG.to_owned()]).filter_map(|path| view.facts.files.content(&path));
    let settings = files.filter_map(|text| read_setting(text, "MASTER_HOST"));

    // While a reload is pending, the old name is no longer in the daemons' files, but `/etc/hosts`
    // still has it at the address of the current name.
    let units =
        [MooseFsDaemon::Chunkserver, MooseFsDaemon::Metalogger].map(MooseFsDaemon::unit_name);
    let is_reload_pending = view
        .pending_markers
        .iter()
        .any(|mark| units.iter().any(|unit| mark.starts_with(unit.as_str())));
    let vip_address = lines()
        .find(|(_, name)| is_reload_pending && *name == view.cluster.vip.name)
        .map(|(address, _)| address);
    let aliases =
        lines().filter(|(address, _)| vip_address == Some(*address)).map(|(_, name)| name);
    mounts.chain(settings).chain(aliases).filter(is_old_vip_name).collect()
}

/// Returns the hosts file `text` with the few changes that mfsctl makes to the administrator's lines.
fn edit_foreign_lines(view: &StepView, text: &str) -> String {
    let text = comment_out_own_loopback(view, text);
    let old_master =
        view.options.conversion.and_then(|_| find_old_master(view.cluster, view.state));
    let Some(old) = old_master else { return text };

    let mounts = list_mounts_to_follow(view.cluster, view.state, old, view.node);
    let hosts = mounts.iter().filter(|mount| mount.can_follow).map(|mount| mount.host);
    let names = hosts.filter(|host| host.parse::<Ipv4Addr>().is_err()).collect();
    master_names::point_names_to_vip(&text, &view.cluster.vip, &names)
}

/// Returns the hosts file `text` with the lines commented out that map a master's own name to a
/// loopback address.
///
/// Debian's installer writes `127.0.1.1 NAME`, and cloud-init writes a line for 127.0.0.1 that has
/// only the host's own names. The resolver prefers loopback addresses regardless of the order of
/// lines, but a master's peers and its own daemons must find it by that name.
fn comment_out_own_loopback(view: &StepView, text: &str) -> String {
    let comment =
        |line: &str| if is_own_loopback(view, line) { format!("#{line}") } else { line.to_owned() };
    text.split_inclusive('\n').map(comment).collect()
}

/// Returns the hosts file `text` with the lines restored that [`comment_out_own_loopback`]
/// commented out.
pub(in crate::step) fn restore_own_loopback(view: &StepView, text: &str) -> String {
    let uncomment = |line: &'_ str| {
        line.strip_prefix('#').filter(|rest| is_own_loopback(view, rest)).map(str::to_owned)
    };
    text.split_inclusive('\n')
        .map(|line| uncomment(line).unwrap_or_else(|| line.to_owned()))
        .collect()
}

/// Returns whether this node is a master and `line`, of a hosts file or cloud-init template, maps
/// its name to 127.0.1.1, or maps only its own names to 127.0.0.1.
fn is_own_loopback(view: &StepView, line: &str) -> bool {
    if !view.node.has_role(NodeRole::Master) {
        return false;
    }
    let name = &view.node.name;
    let is_short_name = |field: &str| field == name || field == "{{hostname}}";
    let is_own_name = |field: &str| {
        is_short_name(field)
            || field == "{{fqdn}}"
            || field.strip_prefix(name.as_str()).is_some_and(|rest| rest.starts_with('.'))
    };
    let fields: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();

    match fields.split_first() {
        Some((&"127.0.1.1", names)) => names.iter().any(|field| is_short_name(field)),
        Some((&"127.0.0.1", names)) => {
            names.iter().any(|field| is_short_name(field))
                && names.iter().all(|field| is_own_name(field))
        }
        _ => false,
    }
}

/// Returns the entries of a hosts file outside mfsctl's block as line number, address and name, one
/// for each name.
fn foreign_host_entries(text: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    foreign_lines(text).flat_map(|(line_number, line)| {
        let mut fields = line.split('#').next().unwrap_or_default().split_whitespace();
        let address = fields.next().unwrap_or_default();
        fields.map(move |name| (line_number, address, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::InterfaceAddress;
    use crate::step::testing::{StepFixture, render_outcome, step_planner};

    fn plan_with_hosts(node: &str, hosts: &str) -> StepOutcome {
        let mut world = StepFixture::new();
        world.set_file(node, HOSTS, hosts, 0o644);
        world.plan(node, plan_hosts_file)
    }

    #[test]
    fn host_name_of_a_master_must_match_the_inventory() {
        let mut world = StepFixture::new();
        assert!(matches!(world.plan("node1", plan_hostname), StepOutcome::Unchanged(_)));
        world.facts_mut("node1").system.hostname = "node1.example.com".into();
        let expected = "refused: the host name of node1 is node1.example.com (uname -n): DRBD \
                        needs the name from the inventory\n\
                        fix: change the host name (hostnamectl set-hostname node1), or rename the \
                        node in the inventory to node1.example.com\n";
        assert_eq!(render_outcome(&world.plan("node1", plan_hostname)), expected);
        world.set_file("node1", HOSTS_TEMPLATES[0], "", 0o644);
        assert!(
            render_outcome(&world.plan("node1", plan_hostname)).contains("preserve_hostname: true")
        );
        // Only masters are looked up by their own names.
        world.facts_mut("node3").system.hostname = "node3.example.com".into();
        assert!(matches!(world.plan("node3", plan_hostname), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn renaming_the_node_is_not_suggested_for_ambiguous_host_names() {
        let mut world = StepFixture::new();
        let advice = |world: &StepFixture| render_outcome(&world.plan("node1", plan_hostname));
        world.facts_mut("node1").system.hostname = "debian".into();
        assert!(advice(&world).contains("to debian\n"));
        world.facts_mut("node4").system.hostname = "debian".into();
        assert!(
            advice(&world).ends_with("(hostnamectl set-hostname node1)\n"),
            "copies of one machine"
        );
        for name in ["localhost.localdomain", "172.16.0.41"] {
            world.facts_mut("node1").system.hostname = name.into();
            assert!(advice(&world).ends_with("(hostnamectl set-hostname node1)\n"), "{name}");
        }
    }

    #[test]
    fn swapped_host_names_are_corrected_in_the_inventory() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").system.hostname = "node2".into();
        assert!(
            render_outcome(&world.plan("node1", plan_hostname)).contains("hostnamectl"),
            "a copy of node2's disk"
        );
        world.facts_mut("node2").system.hostname = "node1".into();
        for node in ["node1", "node2"] {
            let text = render_outcome(&world.plan(node, plan_hostname));
            assert!(text.contains("swap the names of") && !text.contains("hostnamectl"), "{text}");
        }
    }

    #[test]
    fn only_a_standby_gets_another_name_or_address() {
        let mut world = StepFixture::new();
        world.set_proc_drbd(
            "node1",
            include_str!("../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt"),
        );
        for (conf, refused) in [
            ("NODE=node1\nADDRESS=172.16.0.41\n", false),
            ("NODE=old1\nADDRESS=172.16.0.41\n", true),
            ("NODE='node1'\nADDRESS=172.16.0.49\n", true),
        ] {
            world.set_file("node1", HA_CONF, conf, 0o600);
            assert_eq!(
                matches!(world.plan("node1", plan_hostname), StepOutcome::Refused(_)),
                refused,
                "{conf}"
            );
            world.set_file("node2", HA_CONF, conf, 0o600);
            assert!(matches!(world.plan("node2", plan_hostname), StepOutcome::Unchanged(_)));
        }
    }

    /// Uses cloud-init's templates for Debian and for Red Hat. The file that they generate at boot
    /// must hold the names too.
    #[test]
    fn cloud_inits_template_gets_the_names_too() {
        let comment = "# Your system has configured 'manage_etc_hosts' as True.\n";
        for (path, loopback) in [
            (HOSTS_TEMPLATES[0], "127.0.1.1 {{fqdn}} {{hostname}}\n"),
            (HOSTS_TEMPLATES[1], "127.0.0.1 {{fqdn}} {{hostname}}\n"),
        ] {
            let template = format!("## template:jinja\n{comment}{loopback}127.0.0.1 localhost\n");
            for node in ["node1", "node3"] {
                let mut world = StepFixture::new();
                let booted = |template: &str| {
                    let name = format!("{node}.example.com");
                    template
                        .replace("## template:jinja\n", "")
                        .replace("{{fqdn}}", &name)
                        .replace("{{hostname}}", node)
                };
                world.set_file(node, HOSTS, &booted(&template), 0o644);
                world.set_file(node, path, &template, 0o644);
                world.apply_and_assert_converged(node, plan_hosts_file);

                let edited = world.facts_mut(node).files.content(path).unwrap().to_owned();
                assert_eq!(edited.contains(&format!("\n{loopback}")), node == "node3", "{edited}");
                world.set_file(node, HOSTS, &booted(&edited), 0o644);
                assert!(
                    matches!(world.plan(node, plan_hosts_file), StepOutcome::Unchanged(_)),
                    "a boot undoes it: {edited}"
                );
            }

            // If cloud-init does not manage /etc/hosts, its template is not edited.
            let mut world = StepFixture::new();
            world.set_file("node3", path, &template, 0o644);
            assert_eq!(
                crate::step::testing::planned_actions(&world.plan("node3", plan_hosts_file)).len(),
                1
            );
        }
    }

    #[test]
    fn masters_get_all_names_and_other_nodes_only_the_vip() {
        for node in ["node1", "node3"] {
            let first = StepFixture::new().apply_and_assert_converged(node, plan_hosts_file);
            insta::assert_snapshot!(format!("hosts-{node}"), render_outcome(&first));
        }
    }

    #[test]
    fn old_vip_name_stays_while_a_mount_uses_it() {
        let mut world = StepFixture::new();
        world.set_file("node6", HOSTS, "10.0.0.9 printer\n", 0o644);
        world.plan_and_apply("node6", plan_hosts_file);
        world.cluster.vip.name = "mfs".into();
        world.cluster.vip.address = Ipv4Addr::new(172, 16, 0, 48);

        let block = |world: &StepFixture| {
            render_outcome(&world.plan("node6", plan_hosts_file))
                .split_once("# mfsctl begin\n")
                .unwrap()
                .1
                .to_owned()
        };
        assert!(!block(&world).contains("mfsmaster"));

        world.add_mount("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        assert!(
            block(&world).contains("| 172.16.0.48 mfs\n    | 172.16.0.48 mfsmaster\n"),
            "{}",
            block(&world)
        );

        world.apply_and_assert_converged("node6", plan_hosts_file);
        for other in ["mfs#mfs:9421", "mfs#printer:9421", "mfs#elsewhere:9421"] {
            world.facts_mut("node6").mounts.mounted[0].source = other.into();
            assert!(
                !block(&world).contains("mfsmaster") && !block(&world).contains(" printer"),
                "{other}"
            );
        }
    }

    /// Otherwise chunkservers whose reload is still pending could not reconnect after a failover.
    #[test]
    fn old_vip_name_stays_until_the_chunkserver_has_reloaded() {
        let mut world = StepFixture::new();
        world.plan_and_apply("node3", plan_hosts_file);
        world.plan_and_apply("node3", step_planner("chunkserver-config"));
        world.cluster.vip.name = "mfs".into();

        let has_both = |world: &mut StepFixture| {
            world.plan_and_apply("node3", plan_hosts_file);
            let text = world.facts_mut("node3").files.content(HOSTS).unwrap();
            assert!(text.contains("172.16.0.47 mfs\n"), "{text}");
            text.contains("172.16.0.47 mfsmaster\n")
        };
        assert!(has_both(&mut world), "its settings have the earlier one");

        world.plan_and_apply("node3", step_planner("chunkserver-config"));
        world.pending_markers.insert("moosefs-chunkserver:reconnect".into());
        assert!(has_both(&mut world), "it has not read them again yet");
        world.pending_markers.clear();
        assert!(!has_both(&mut world));
    }

    #[test]
    fn new_vip_is_published_only_once_a_master_has_it() {
        let old = Ipv4Addr::new(172, 16, 0, 47);
        let new = Ipv4Addr::new(172, 16, 0, 48);
        for recorded in [true, false] {
            let mut world = StepFixture::new();
            world.add_vip("node1");
            // The first release did not record the virtual IPs.
            if recorded {
                // An even older address is kept for machines that are not in the inventory.
                let older = Ipv4Addr::new(172, 16, 0, 46);
                world.facts_mut("node1").network.addresses.push(InterfaceAddress {
                    interface: "vec0".into(),
                    address: older,
                    prefix: 24,
                });
                world.facts_mut("node1").ha_agent.addresses = vec![older, old];
            } else {
                world.set_file("node1", HA_CONF, "VIP=172.16.0.47\nVIP_PREFIX=24\n", 0o600);
            }

            for node in ["node1", "node3"] {
                world.plan_and_apply(node, plan_hosts_file);
            }
            world.cluster.vip.address = new;
            for node in ["node1", "node3"] {
                let rendered = render_outcome(&world.plan(node, plan_hosts_file));
                assert!(
                    rendered
                        .starts_with("unchanged: /etc/hosts keeps the old virtual IP 172.16.0.47"),
                    "{rendered}"
                );
            }

            world.add_vip("node1");
            for node in ["node1", "node3"] {
                let rendered = render_outcome(&world.plan(node, plan_hosts_file));
                assert!(
                    rendered.contains("| 172.16.0.48 mfsmaster\n")
                        && !rendered.contains("172.16.0.47"),
                    "{rendered}"
                );
            }
        }
    }

    /// The inventory was copied from that of the other cluster.
    #[test]
    fn a_machine_that_works_for_another_cluster_keeps_its_master() {
        let mut world = StepFixture::new();
        let there = Ipv4Addr::new(10, 0, 0, 9);
        let refused = |world: &StepFixture, node: &str| {
            matches!(world.plan(node, plan_hosts_file), StepOutcome::Refused(_))
        };
        for (node, port) in [("node3", 9420), ("node6", 9421)] {
            world.set_file(
                node,
                HOSTS,
                "# mfsctl begin\n10.0.0.9 mfsmaster\n# mfsctl end\n",
                0o644,
            );
            assert!(
                !refused(&world, node),
                "it was away while this cluster's virtual address changed"
            );
            world.facts_mut(node).moosefs.masters.insert(port, [there].into());
            assert!(refused(&world, node));
        }

        let rendered = render_outcome(&world.plan("node3", plan_hosts_file));
        let found = "refused: node3 belongs to another cluster: mfschunkserver there is connected \
                     to the master at 10.0.0.9\n";
        assert!(rendered.starts_with(found), "{rendered}");

        world.facts_mut("node2").ha_agent.addresses = vec![there];
        assert!(
            !refused(&world, "node3") && !refused(&world, "node6"),
            "it is an earlier address of this cluster"
        );
    }

    #[test]
    fn a_chunkserver_may_be_a_client_of_another_cluster() {
        let mut world = StepFixture::new();
        world.facts_mut("node3").moosefs.masters.insert(9421, [Ipv4Addr::new(10, 0, 0, 9)].into());
        for (name, refused) in [("mfsmaster-prod", false), ("mfsmaster", true)] {
            world.set_file(
                "node3",
                HOSTS,
                &format!("# mfsctl begin\n10.0.0.9 {name}\n# mfsctl end\n"),
                0o644,
            );
            assert_eq!(
                matches!(world.plan("node3", plan_hosts_file), StepOutcome::Refused(_)),
                refused,
                "{name}"
            );
        }
    }

    #[test]
    fn foreign_lines_are_kept_byte_for_byte() {
        let foreign = "127.0.0.1\tlocalhost  # mine\n\n\
                       ::1 localhost ip6-localhost\n\
                       10.0.0.9 printer\n\
                       172.16.0.41 node1 # same address: fine";
        assert!(
            plan_with_hosts("node1", foreign).actions()[0]
                .file()
                .unwrap()
                .content
                .starts_with(foreign)
        );
    }

    #[test]
    fn conflicting_address_for_a_managed_name_is_refused() {
        let expected = "refused: /etc/hosts: line 2 says that NODE2 is 172.16.0.99, the inventory \
                        says 172.16.0.42\n\
                        fix: correct or remove that name in /etc/hosts, or correct the address in \
                        the inventory\n";
        assert_eq!(
            render_outcome(&plan_with_hosts(
                "node1",
                "127.0.0.1 localhost\n172.16.0.99 old NODE2\n"
            )),
            expected
        );
        assert!(matches!(
            plan_with_hosts("node3", "10.0.0.1 mfsmaster\n"),
            StepOutcome::Refused(_)
        ));
        assert!(matches!(
            plan_with_hosts("node3", "172.16.0.99 node2\nfe80::1 mfsmaster\n"),
            StepOutcome::Actions(_)
        ));
        assert!(matches!(
            plan_with_hosts("node1", "127.0.0.1 localhost node1\n"),
            StepOutcome::Refused(_)
        ));
    }

    #[test]
    fn a_virtual_address_that_another_machine_has_is_refused() {
        let mut world = StepFixture::new();
        world.facts_mut("node3").moosefs.has_vip = true;
        for node in ["node1", "node2"] {
            let rendered = render_outcome(&world.plan(node, plan_hosts_file));
            assert!(
                rendered.starts_with(
                    "refused: node3 has the virtual IP 172.16.0.47, but is not a master"
                ),
                "{rendered}"
            );
        }
        assert!(matches!(world.plan("node3", plan_hosts_file), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_masters_loopback_line_is_commented_out_once() {
        let mut world = StepFixture::new();
        world.set_file(
            "node1",
            HOSTS,
            "127.0.0.1 localhost\n127.0.1.1\tnode1.example.com node1\n",
            0o644,
        );

        let first = world.apply_and_assert_converged("node1", plan_hosts_file);
        let head = "    | 127.0.0.1 localhost\n    | #127.0.1.1\tnode1.example.com node1\n    | # \
                    mfsctl begin\n";
        assert!(render_outcome(&first).contains(head), "{}", render_outcome(&first));

        // Nodes other than masters are not looked up by their own names.
        assert!(
            plan_with_hosts("node3", "127.0.1.1 node3\n").actions()[0]
                .file()
                .unwrap()
                .content
                .starts_with("127.0.1.1 node3\n")
        );
    }
}
