//! Writes keepalived's configuration. keepalived only elects the active master, based on the health
//! that the HA agent writes to a file; it moves no resources itself. The entry point is
//! [`plan_keepalived_config`].

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde_json::json;

use crate::fact::ha_agent::configured_vip;
use crate::fact::network::InterfaceAddress;
use crate::fact::unmanaged::ha_config;
use crate::fact::unmanaged::keepalived_includes::read_keepalived_config;
use crate::fact::{HostFacts, adoption, capability};
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::Cluster;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::failure_detection::{VrrpFeatures, VrrpTimers};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

const CONFIG_TEMPLATE: &str = include_str!("../../../../playbooks/files/keepalived.conf");

/// Returns the dummy loopback address that keepalived adds on the node that it elects.
pub fn election_address(cluster: &Cluster) -> String {
    format!("127.77.0.{}", cluster.keepalived.router_id)
}

/// Returns whether two masters with these keepalived configurations would ignore each other's
/// adverts, so that each would elect itself.
pub fn are_keepalived_configs_incompatible(first: &str, second: &str) -> bool {
    let vrrp_settings = |text: &str| -> Vec<String> {
        let mut keys = vec!["virtual_router_id ", "version ", "auth_pass ", "unicast_peer "];
        // VRRP 2 drops adverts with a different interval.
        keys.extend(text.contains(" version 2\n").then_some("advert_int "));
        let normalized_lines =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        normalized_lines.filter(|line| keys.iter().any(|key| line.starts_with(key))).collect()
    };
    vrrp_settings(first) != vrrp_settings(second)
}

/// Plans the step `keepalived-config`, which writes keepalived's configuration and has keepalived
/// check it, if that version can.
pub fn plan_keepalived_config(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    foreign_keepalived_refusal(view)
        .or_else(|| foreign_manager_refusal(view))
        .map_or(Ok(()), Err)?;
    let Some(write) = file::ensure_file(view, render_keepalived_config(view)?)? else {
        return Ok(StepOutcome::Unchanged("up to date".to_owned()));
    };

    let prepare =
        HostAction::run("create the HA agent's directories", [ha_layout::HA_SCRIPT, "prepare"]);
    let check = HostAction::run(
        "check keepalived's configuration",
        ["keepalived", "--config-test", "-f", ha_layout::KEEPALIVED_CONF],
    );
    let supports_config_test = ["sh", "-c", "keepalived --help 2>&1 | grep -q config-test"];
    let check =
        check.only_if("this version of keepalived supports the check", supports_config_test);
    Ok(StepOutcome::Actions(
        file::move_packaged_file_aside(view, ha_layout::KEEPALIVED_CONF)
            .into_iter()
            .chain([write, prepare, check])
            .collect(),
    ))
}

/// Returns a refusal if keepalived runs with a configuration that mfsctl did not write, for another
/// service or for an unmanaged cluster. It would release all of its addresses on reading mfsctl's
/// configuration.
fn foreign_keepalived_refusal(view: &StepView) -> Option<StepRefusal> {
    let unit = view.facts.units.get(ha_layout::KEEPALIVED_UNIT);
    let runs = unit.is_active()
        || view.facts.moosefs.process_blocking_unit(ha_layout::KEEPALIVED_UNIT, &unit).is_some();

    // On a node that mfsctl has provisioned before, such a file is a mistake, which the step
    // corrects.
    let was_provisioned = view.facts.files.content(ha_layout::HA_CONF).is_some();
    if view.options.adopting
        || was_provisioned
        || !runs
        || !adoption::has_unmanaged_keepalived(view.facts)
    {
        return None;
    }

    let text = &read_keepalived_config(&view.facts.files, ha_layout::KEEPALIVED_CONF)?;
    let vip = view.cluster.vip.address;
    let name = &view.node.name;
    let other_uses = ha_config::other_keepalived_duties(text, vip);
    if !other_uses.is_empty() {
        return Some(StepRefusal {
            found: format!(
                "keepalived on {name} is used for something else ({}), which would stop working: \
                 mfsctl must replace {}",
                other_uses.join(", "),
                ha_layout::KEEPALIVED_CONF
            ),
            fix: format!(
                "move that keepalived configuration to another machine, or use another master; if \
                 nobody needs it, run `systemctl stop keepalived` on {name}, then run this command \
                 again"
            ),
        });
    }

    let has_vip =
        ha_config::parse_vrrp_instances(text).iter().any(|vrrp| vrrp.addresses.contains(&vip));
    has_vip.then(|| StepRefusal {
        found: format!(
            "keepalived on {name} has {vip} in a configuration that is not mfsctl's: clients would \
             lose the master"
        ),
        fix: "adopt that cluster with `mfsctl adopt`, which keeps it serving (`mfsctl docs built \
              by hand`)"
            .to_owned(),
    })
}

/// Returns a refusal if Pacemaker, Heartbeat or UCARP still controls the pair.
fn foreign_manager_refusal(view: &StepView) -> Option<StepRefusal> {
    let (manager, state) = adoption::old_manager(view.facts)?;
    let is_pair_in_use = view.master_facts().any(|facts| {
        facts.moosefs.is_running("mfsmaster") && facts.network.has_address(view.cluster.vip.address)
    });
    let is_in_control = is_pair_in_use && state != adoption::ManagerState::Retired;

    (is_in_control && !view.options.adopting).then(|| StepRefusal {
        found: format!("{manager} runs on {}, and would also perform failovers", view.node.name),
        fix: "adopt that cluster with `mfsctl adopt`, which keeps it serving (`mfsctl docs built \
              by hand`)"
            .to_owned(),
    })
}

/// Renders `keepalived.conf` for this master, using only VRRP features that both masters support.
/// Refuses if the interface for the virtual IP cannot be found or is in another network.
fn render_keepalived_config(view: &StepView) -> Result<ManagedFile, StepRefusal> {
    let cluster = view.cluster;
    let node = view.node;
    let keepalived = &cluster.keepalived;
    let peer = cluster.peer(node);
    let interface = find_vip_interface(view)?;
    check_vip_in_interface_network(view, &interface)?;

    let confined = view.facts.system.os.distribution().confines_keepalived;
    let track_file = view.facts.has_capability(&capability::TRACK_FILE) && !confined;
    let dummy_device = if view.facts.has_capability(&capability::LOOPBACK_ADDRESS) {
        "lo"
    } else {
        interface.as_str()
    };

    let features = VrrpFeatures {
        short_adverts: can_use_short_adverts(view),
        down_timer: can_use_down_timer(view),
    };
    let timers = VrrpTimers::derive(cluster, features);

    // If DRBD uses another interface, only keepalived's fault demotes a master without carrier.
    let drbd_interface = view.facts.network.interface_of(node.address);
    let ignores_carrier = drbd_interface == Some(interface.as_str());

    let context = json!({
        "node": node.name,
        "ignores_carrier": ignores_carrier,
        "track_file": track_file,
        "script": ha_layout::HA_VRRP,
        "dummy_device": dummy_device,
        "instance": cluster.drbd.resource,
        "interface": interface,
        "router_id": keepalived.router_id,
        "priority": node.priority.unwrap_or(100),
        "version": if features.short_adverts && keepalived.password.is_none() { 3 } else { 2 },
        "advert_interval": timers.advert_interval.to_string(),
        "down_timer_adverts": timers.down_timer_adverts,
        "password": keepalived.password.as_ref().map(|p| p.expose()),
        "unicast": keepalived.unicast,
        "address": node.address,
        "peer_address": peer.address,
        "dummy": election_address(cluster),
    });

    let mut file = ManagedFile::new(
        ha_layout::KEEPALIVED_CONF,
        template::render_template("keepalived.conf", CONFIG_TEMPLATE, context)?,
    )
    .with_marker(ha_layout::KEEPALIVED_RELOAD_MARKER);
    if let Some(password) = &keepalived.password {
        file = file.with_mode(0o600).with_secret(password);
    }
    Ok(file)
}

/// Returns the interface for the virtual IP: `vip.interface`, or else the one with the node's
/// address. Refuses if the node has no such interface.
fn find_vip_interface(view: &StepView) -> Result<String, StepRefusal> {
    let node = view.node;
    let network = &view.facts.network;
    let refuse = |found: String, fix: &str| StepRefusal { found, fix: fix.to_owned() };

    match &view.cluster.vip.interface {
        Some(name) if network.addresses.iter().any(|a| a.interface == *name) => Ok(name.clone()),
        Some(name) => {
            let found = format!(
                "there is no interface {name} with an IPv4 address on {} (it has {})",
                node.name,
                describe_interfaces(view)
            );
            Err(refuse(
                found,
                "correct vip.interface in the inventory, or remove it: then mfsctl finds it by the \
                 node's address",
            ))
        }
        None => network.interface_of(node.address).map(str::to_owned).ok_or_else(|| {
            let found = format!(
                "no interface of {} has its address {} (it has {})",
                node.name,
                node.address,
                describe_interfaces(view)
            );
            refuse(found, "correct the node's address, or set vip.interface in the inventory")
        }),
    }
}

/// Returns whether both masters support advert intervals of less than a second.
fn can_use_short_adverts(view: &StepView) -> bool {
    // Both masters use what the older keepalived supports, because they must also receive each
    // other's adverts while one is upgraded.
    let supports_short_adverts = |facts: &HostFacts| {
        facts.has_capability(&capability::SHORT_ADVERTS) && !facts.sends_bad_vrrp_checksums()
    };
    let peer_facts = view.peer_facts();

    // An unreachable peer still has the version of VRRP that both had, and will come back with it.
    let previous_config = view
        .facts
        .files
        .content(ha_layout::KEEPALIVED_CONF)
        .filter(|_| peer_facts.is_none())
        .unwrap_or_default();
    previous_config.contains(" version 3\n")
        || (!previous_config.contains(" version 2\n")
            && supports_short_adverts(view.facts)
            && peer_facts.is_none_or(supports_short_adverts))
}

/// Returns whether both masters support `down_timer_adverts`. They must agree, because the standby
/// counts the intervals of the active master.
fn can_use_down_timer(view: &StepView) -> bool {
    if !view.facts.has_capability(&capability::DOWN_TIMER) {
        return false;
    }
    if let Some(peer) = view.peer_facts() {
        return peer.has_capability(&capability::DOWN_TIMER);
    }

    // If both masters had a lengthened interval instead, the unreachable peer returns with it.
    let previous_config = view.facts.files.content(ha_layout::KEEPALIVED_CONF).unwrap_or_default();
    let previous_interval = previous_config
        .lines()
        .find_map(|line| line.trim().strip_prefix("advert_int ")?.parse::<f64>().ok());
    previous_config.contains(" down_timer_adverts ")
        || previous_interval
            .is_none_or(|seconds| seconds <= view.cluster.keepalived.advert_interval)
}

/// Refuses a virtual IP outside the networks of `interface`, as can happen with masters in a /25:
/// their neighbours would look for it behind a router. A cluster that already serves that way is
/// accepted, because its routers have the route. So is one with `vip.command`, which sets that
/// route.
fn check_vip_in_interface_network(view: &StepView, interface: &str) -> Result<(), StepRefusal> {
    let name = &view.node.name;
    let vip = view.cluster.vip.address;
    if view.options.adopting
        || view.cluster.vip.command.is_some()
        || view.master_facts().any(|facts| facts.network.has_address(vip))
    {
        return Ok(());
    }

    let configured_vips: Vec<Ipv4Addr> = view.master_facts().filter_map(configured_vip).collect();
    // A /31 or /32 has no room for the virtual IP. On hosts that take part in routing, it is on the
    // loopback interface.
    let defines_network = |found: &&InterfaceAddress| {
        found.prefix < 31
            && !found.address.is_loopback()
            && !configured_vips.contains(&found.address)
    };
    let mut networks: Vec<(&str, Ipv4Net)> = Vec::new();

    for found in view.facts.network.addresses.iter().filter(defines_network) {
        networks.extend(
            Ipv4Net::new(found.address, found.prefix)
                .ok()
                .map(|network| (found.interface.as_str(), network.trunc())),
        );
    }

    let interfaces_for = |address: &Ipv4Addr| -> Vec<&str> {
        networks
            .iter()
            .filter(|(_, network)| network.contains(address))
            .map(|(device, _)| *device)
            .collect()
    };
    let is_outside = |address: &Ipv4Addr| !interfaces_for(address).contains(&interface);
    let interface_network = networks.iter().find(|(device, _)| *device == interface);

    let Some((_, interface_network)) =
        interface_network.filter(|_| is_outside(&vip) && !configured_vips.iter().any(is_outside))
    else {
        return Ok(());
    };

    let alternative = interfaces_for(&vip).first().map_or_else(String::new, |device| {
        format!("; or, if it belongs on {device}, set vip.interface")
    });
    Err(StepRefusal {
        found: format!(
            "the virtual IP {vip} is not in the network of {interface} on {name}, \
             {interface_network}: it would be unreachable"
        ),
        fix: format!(
            "set vip to a free address of {interface_network} in the inventory, or correct the \
             netmask of {interface}{alternative}"
        ),
    })
}

/// Lists the node's interfaces with their IPv4 addresses, for messages.
fn describe_interfaces(view: &StepView) -> String {
    let mut names: Vec<String> = view
        .facts
        .network
        .addresses
        .iter()
        .map(|a| format!("{} {}", a.interface, a.address))
        .collect();
    names.dedup();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
