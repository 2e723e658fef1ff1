//! keepalived's configuration: election only, health from a file, nothing moved by it.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde_json::json;

use crate::fact::handmade::block;
use crate::fact::network::Address;
use crate::fact::system::Family;
use crate::fact::takeover::known_vip;
use crate::fact::{HostFacts, adoption, capability};
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Cluster;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::{Action, Outcome, Refusal, View};

const CONF: &str = include_str!("../../../../playbooks/files/keepalived.conf");

/// The address that keepalived adds where it elects the node.
pub fn elected(cluster: &Cluster) -> String {
    format!("127.77.0.{}", cluster.keepalived.router_id)
}

/// Whether two masters with these configurations would not hear each other: then each elects itself.
pub fn are_apart(one: &str, other: &str) -> bool {
    let shared = |text: &str| -> Vec<String> {
        let mut keys = vec!["virtual_router_id ", "version ", "auth_pass ", "unicast_peer "];
        // VRRP 2 drops adverts of another interval.
        keys.extend(text.contains(" version 2\n").then_some("advert_int "));
        let words = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        words.filter(|line| keys.iter().any(|key| line.starts_with(key))).collect()
    };
    shared(one) != shared(other)
}

pub fn plan(view: &View) -> Result<Outcome, Refusal> {
    of_others(view).map_or(Ok(()), Err)?;
    let Some(write) = file::ensure(view, render(view)?)? else { return Ok(Outcome::Unchanged("up to date".to_owned())) };
    let prepare = Action::run("create the takeover's directories", [at::HA_SCRIPT, "prepare"]);
    let check = Action::run("check keepalived's configuration", ["keepalived", "--config-test", "-f", at::KEEPALIVED_CONF]);
    let able = ["sh", "-c", "keepalived --help 2>&1 | grep -q config-test"];
    let check = check.only_if("this version of keepalived can do that", able);
    Ok(Outcome::Do(file::set_packaged_aside(view, at::KEEPALIVED_CONF).into_iter().chain([write, prepare, check]).collect()))
}

/// A keepalived that runs with a configuration of others releases all that it holds when it reads ours.
fn of_others(view: &View) -> Option<Refusal> {
    let unit = view.facts.units.get(at::KEEPALIVED_UNIT);
    let runs = unit.is_active() || view.facts.moosefs.in_the_way(at::KEEPALIVED_UNIT, &unit).is_some();
    // Where mfsctl was once, such a file is a slip that it corrects.
    let was_ours = view.facts.files.content(at::HA_CONF).is_some();
    if view.options.adopting || was_ours || !runs || !adoption::is_by_hand(view.facts) {
        return None;
    }
    let (text, vip, name) = (view.facts.files.content(at::KEEPALIVED_CONF)?, view.cluster.vip.address, &view.node.name);
    let more = block::besides(text, vip);
    if !more.is_empty() {
        return Some(Refusal {
            found: format!(
                "keepalived on {name} runs for something else ({}), which would end: mfsctl must replace {}",
                more.join(", "),
                at::KEEPALIVED_CONF
            ),
            fix: format!(
                "let keepalived on another machine do that, or use another master; if nobody needs it, run `systemctl stop keepalived` on \
                 {name}, then this command again"
            ),
        });
    }
    block::keepalived(text).iter().any(|vrrp| vrrp.addresses.contains(&vip)).then(|| Refusal {
        found: format!("keepalived on {name} has {vip} in a configuration that is not mfsctl's: clients would lose the master"),
        fix: "take that cluster over with `mfsctl adopt`, which keeps it serving (`mfsctl docs built by hand`)".to_owned(),
    })
}

fn render(view: &View) -> Result<ManagedFile, Refusal> {
    let (cluster, node, network) = (view.cluster, view.node, &view.facts.network);
    let keepalived = &cluster.keepalived;
    let refuse = |found: String, fix: &str| Refusal { found, fix: fix.to_owned() };
    let peer = cluster.peer(node);
    let interface = match &cluster.vip.interface {
        Some(name) if network.addresses.iter().any(|a| a.interface == *name) => name.clone(),
        Some(name) => {
            let found = format!("there is no interface {name} with an IPv4 address on {} (it has {})", node.name, interfaces(view));
            return Err(refuse(found, "correct vip.interface in the inventory, or remove it: then mfsctl finds it by the node's address"));
        }
        None => network.interface_of(node.address).map(str::to_owned).ok_or_else(|| {
            let found = format!("no interface of {} has its address {} (it has {})", node.name, node.address, interfaces(view));
            refuse(found, "correct the node's address, or set vip.interface in the inventory")
        })?,
    };
    beside_others(view, &interface)?;
    // EL's SELinux policy (keepalived.te) lets it read no file of ours, only call scripts of its own directory.
    let confined = matches!(view.facts.system.os.family(), Some(Family::Yum | Family::Dnf));
    let track_file = view.facts.can(&capability::TRACK_FILE) && !confined;
    let dummy_device = if view.facts.can(&capability::LOOPBACK_ADDRESS) { "lo" } else { interface.as_str() };
    // Both speak what the older one can: they must hear each other while one of them is upgraded, too.
    let able = |facts: &HostFacts| facts.can(&capability::SHORT_ADVERTS) && !facts.garbles_adverts();
    let theirs = view.peer_facts();
    // One that cannot be seen has what both had, and comes back with it.
    let had = view.facts.files.content(at::KEEPALIVED_CONF).filter(|_| theirs.is_none()).unwrap_or_default();
    let short = had.contains(" version 3\n") || (!had.contains(" version 2\n") && able(view.facts) && theirs.is_none_or(able));
    let advert = if short { keepalived.advert_interval } else { keepalived.advert_interval.ceil() };
    let context = json!({
        "node": node.name, "track_file": track_file, "script": at::HA_VRRP, "dummy_device": dummy_device, "instance": cluster.drbd.resource, "interface": interface,
        "router_id": keepalived.router_id, "priority": node.priority.unwrap_or(100),
        "version": if short && keepalived.password.is_none() { 3 } else { 2 }, "advert_interval": advert.to_string(),
        "password": keepalived.password.as_ref().map(|p| p.expose()),
        "unicast": keepalived.unicast, "address": node.address, "peer_address": peer.address,
        "dummy": elected(cluster),
    });
    let mut file = ManagedFile::new(at::KEEPALIVED_CONF, template::render("keepalived.conf", CONF, context)?).marks(at::MARK_KEEPALIVED);
    if let Some(password) = &keepalived.password {
        file = file.mode(0o600).secret(password);
    }
    Ok(file)
}

/// Refuses a virtual address outside the networks of its interface, as masters in a /25 can have it: their neighbours would look for it
/// behind a router. A cluster that serves so already is left alone: its routers know the way.
fn beside_others(view: &View, interface: &str) -> Result<(), Refusal> {
    let (name, vip) = (&view.node.name, view.cluster.vip.address);
    if view.options.adopting || view.master_facts().any(|facts| facts.network.has(vip)) {
        return Ok(());
    }
    let known: Vec<Ipv4Addr> = view.master_facts().filter_map(known_vip).collect();
    // One of 31 or 32 has no room for it. Where hosts take part in the routing, it is on the loopback interface.
    let makes_one = |found: &&Address| found.prefix < 31 && !found.address.is_loopback() && !known.contains(&found.address);
    let mut networks: Vec<(&str, Ipv4Net)> = Vec::new();
    for found in view.facts.network.addresses.iter().filter(makes_one) {
        networks.extend(Ipv4Net::new(found.address, found.prefix).ok().map(|network| (found.interface.as_str(), network.trunc())));
    }
    let near = |address: &Ipv4Addr| -> Vec<&str> {
        networks.iter().filter(|(_, network)| network.contains(address)).map(|(device, _)| *device).collect()
    };
    let is_outside = |address: &Ipv4Addr| !near(address).contains(&interface);
    let own = networks.iter().find(|(device, _)| *device == interface);
    let Some((_, own)) = own.filter(|_| is_outside(&vip) && !known.iter().any(is_outside)) else { return Ok(()) };
    let other = near(&vip).first().map_or_else(String::new, |device| format!("; or, if it belongs on {device}, set vip.interface"));
    Err(Refusal {
        found: format!("the virtual address {vip} is not in the network of {interface} on {name}, {own}: nobody would reach it there"),
        fix: format!("set vip to a free address of {own} in the inventory, or correct the netmask of {interface}{other}"),
    })
}

fn interfaces(view: &View) -> String {
    let mut names: Vec<String> = view.facts.network.addresses.iter().map(|a| format!("{} {}", a.interface, a.address)).collect();
    names.dedup();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
