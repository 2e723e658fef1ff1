//! Compares a running cluster with what an inventory would make of it. The entry point is
//! [`note_inventory_differences`].

use std::collections::{BTreeMap, BTreeSet};

use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::config::{parse_daemon_settings, setting_value};
use crate::fact::unmanaged::draft::{
    DraftNode, InventoryDraft, WebMonitorReach, setting_difference_name,
};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::roles::{detect_roles, find_drbd_resource};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::chunkserver::default_data_dir;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{
    ChunkDisk, ClientMount, Cluster, DaemonSettings, ExportRule, IpMapSection, Node, NodeRole,
    TopologyEntry,
};
use crate::inventory::mount_option::{META_OPTION, is_default_option, is_implied_option};
use crate::inventory::password::password_digest;
use crate::inventory::secret::Secret;
use crate::step::config::fstab::find_managed_entry;

const ADVICE: &str = "correct the inventory, unless you want this change";

/// An export, disk or mount in the form in which it is compared. Secrets are compared, but never shown.
#[derive(Default, PartialEq, Eq)]
struct ComparedItem {
    descriptions: Vec<String>,
    password_digests: Vec<Option<[u8; 16]>>,
}

/// The items of one kind, by path or network.
type ItemsByKey<'a> = BTreeMap<&'a str, ComparedItem>;

/// Adds a named difference for everything that `cluster` defines differently than the `draft` of the
/// running `machines`. What a machine gets for a new role is no difference.
pub fn note_inventory_differences(
    cluster: &Cluster,
    draft: &InventoryDraft,
    machines: &[UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    let mut collector = DifferenceCollector { node: None, remarks };
    collector.auth_code(draft.auth.as_ref().map(Secret::expose), cluster);
    collector.web_monitor(draft.web_monitor.reach, cluster);
    collector.items("export", exports(&draft.exports), exports(&cluster.exports));
    collector.items("rack", racks(&draft.topology), racks(&cluster.topology));
    collector.ip_map(&draft.ipmap, &cluster.ipmap);
    if let Some(master) = machines.iter().find(|machine| machine.daemon("mfsmaster").is_some()) {
        let file = (master, master.config_path("mfsmaster"));
        collector.settings(file, MooseFsDaemon::Master, &draft.master, &cluster.moosefs.master);
        collector.drbd_protocol(master, cluster);
    }

    for node in &cluster.nodes {
        let machine = machines.iter().find(|machine| machine.network.has_address(node.address));
        if let Some(machine) = machine {
            DifferenceCollector { node: Some(&node.name), remarks }.node(node, machine, draft);
            check_registered_addresses(cluster, node, machine, machines, remarks);
        }
    }
}

/// Adds a blocker if the master lists a chunkserver of `machine` under an address that the
/// inventory does not give to `node`.
fn check_registered_addresses(
    cluster: &Cluster,
    node: &Node,
    machine: &UnmanagedMachine,
    machines: &[UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    let Some(report) = machines.iter().find_map(UnmanagedMachine::answered_master_report) else {
        return;
    };
    for entry in
        machine.chunkservers().iter().filter_map(|server| server.find_entry(machine, report))
    {
        let address = entry.registered_address;
        if !node.has_address(address) && address != cluster.vip.address {
            let observation =
                format!("its chunkserver is registered as {address}, not as {}", node.address);
            let advice = format!("add `storage_address: {address}` to the node in the inventory");
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
        }
    }
}

/// Adds the differences of one node, or of the whole cluster.
struct DifferenceCollector<'a> {
    node: Option<&'a str>,
    remarks: &'a mut AdoptionRemarks,
}

impl DifferenceCollector<'_> {
    fn add(&mut self, name: String, observation: String) {
        self.remarks.add_difference(name, self.node, observation, ADVICE);
    }

    fn auth_code(&mut self, running: Option<&str>, cluster: &Cluster) {
        let observation = match (running, cluster.moosefs.required_auth_code()) {
            (running, planned) if running == planned => return,
            (None, _) => "mfsmaster has no AUTH_CODE, but the inventory lacks `require_auth: no`",
            (_, None) => "mfsmaster has an AUTH_CODE, but the inventory has `require_auth: no`",
            _ => "mfsmaster has another AUTH_CODE than moosefs.auth",
        };
        self.add(setting_difference_name(MooseFsDaemon::Master, "AUTH_CODE"), observation.into());
    }

    fn drbd_protocol(&mut self, master: &UnmanagedMachine, cluster: &Cluster) {
        let Ok(resource) = find_drbd_resource(master) else { return };
        let running = resource.protocol.unwrap_or('C');
        let planned = cluster.drbd.protocol;

        if running != planned {
            let observation = format!(
                "DRBD uses protocol {running}, and the inventory has {planned}; only with C does a \
                 failover lose no change"
            );
            self.add("drbd:protocol".to_owned(), observation);
        }
    }

    fn web_monitor(&mut self, running: WebMonitorReach, cluster: &Cluster) {
        let is_public = cluster.moosefs.cgi_public;
        let now = match running {
            WebMonitorReach::Local if is_public => "does not answer on the network".to_owned(),
            WebMonitorReach::AllAddresses if !is_public => "listens on all addresses".to_owned(),
            WebMonitorReach::OneAddress(address) => format!("listens on {address}"),
            WebMonitorReach::Local | WebMonitorReach::AllAddresses => return,
        };

        let then = if is_public { "all addresses" } else { "127.0.0.1" };
        let observation = format!(
            "the web monitor {now}; with the inventory's `cgi_public`, it listens on {then}"
        );
        self.add("web-monitor:address".to_owned(), observation);
    }

    fn node(&mut self, node: &Node, machine: &UnmanagedMachine, draft: &InventoryDraft) {
        let drafted = draft.nodes.iter().find(|other| machine.network.has_address(other.address));
        let Some(drafted) = drafted else { return };

        for role in detect_roles(machine, false) {
            match role {
                NodeRole::Client => {
                    let fstab = machine.file_text(FSTAB);
                    self.items("mount", mounts(&drafted.mounts, fstab), mounts(&node.mounts, fstab))
                }
                _ if !node.has_role(role) => self.add(
                    format!("{}:{}", role.as_str(), node.name),
                    format!("it is a {}, but not in the inventory", role.as_str()),
                ),
                NodeRole::Chunkserver => {
                    self.chunkservers(node, machine, drafted);
                    self.items("disk", disks(&drafted.disks), disks(&node.disks));
                }
                _ => {
                    let daemon = MooseFsDaemon::Metalogger;
                    let file = (machine, machine.config_path(daemon.program()));
                    self.settings(file, daemon, &drafted.metalogger, &node.metalogger);
                }
            }
        }
    }

    fn ip_map(&mut self, running: &[IpMapSection], planned: &[IpMapSection]) {
        if running != planned {
            self.add(
                "ipmap".to_owned(),
                "mfsipmap.cfg differs from the inventory's `ipmap`".to_owned(),
            );
        }
    }

    /// Compares each chunkserver of a machine with the one of `node` that takes its place. With
    /// instances, that is the one with its port, and it must keep its disks.
    fn chunkservers(&mut self, node: &Node, machine: &UnmanagedMachine, drafted: &DraftNode) {
        let is_single = drafted.instances.is_empty() && node.instances.is_empty();
        for running in machine.chunkservers() {
            let instance = drafted
                .instances
                .iter()
                .find(|instance| Some(&instance.name) == running.instance.as_ref());
            if running.instance.is_some() && instance.is_none() {
                continue;
            }

            let port = running.port();
            let Some(planned) =
                node.chunkservers().find(|server| is_single || server.port() == port)
            else {
                let observation =
                    format!("the chunkserver on port {port} is missing from the inventory");
                let advice = "add it to the node's `instances`: it would be left without the master's settings";
                self.remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
                continue;
            };

            let owner =
                |path: &String| drafted.instances.iter().find(|other| other.disks.contains(path));
            let paths =
                drafted.disks.iter().map(|disk| &disk.path).filter(|path| owner(path) == instance);
            for path in paths
                .filter(|path| !planned.has_disk(path) && node.chunkserver_of_disk(path).is_some())
            {
                let observation = format!(
                    "{path} belongs to the chunkserver on port {port}, but not in the inventory"
                );
                let advice = "correct the inventory; after the adoption, `mfsctl disk remove` and `disk add` move it";
                self.remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
            }

            // The default directory depends on the name of the instance.
            let mut settings =
                instance.map_or(&drafted.chunkserver, |instance| &instance.settings).clone();
            settings
                .entry("DATA_PATH".to_owned())
                .or_insert_with(|| default_data_dir(running.instance.as_deref()));
            let mut planned_settings = planned.settings().clone();
            planned_settings.insert("DATA_PATH".to_owned(), planned.data_dir());
            self.settings(
                (machine, running.config_path),
                MooseFsDaemon::Chunkserver,
                &settings,
                &planned_settings,
            );
        }
    }

    /// Compares the settings in a daemon's file. A file that mfsctl has written has its defaults too,
    /// and came from an inventory, so it is not compared.
    fn settings(
        &mut self,
        (machine, path): (&UnmanagedMachine, String),
        daemon: MooseFsDaemon,
        drafted: &DaemonSettings,
        planned: &DaemonSettings,
    ) {
        let program = daemon.program();
        if machine.is_managed_file(&path) {
            return;
        }

        // The draft lacks the settings that mfsctl chooses, which an inventory may override.
        let configured = parse_daemon_settings(machine.file_text(&path)).0;
        for key in BTreeSet::from_iter(drafted.keys().chain(planned.keys())) {
            let running = drafted.get(key).map(String::as_str).or(setting_value(&configured, key));
            let values = [running, planned.get(key).map(String::as_str)];
            if values[0] != values[1] {
                let [now, then] = values.map(|value| value.unwrap_or("not set"));
                let observation = format!("{program}: {key} is {now}; in the inventory, {then}");
                self.add(setting_difference_name(daemon, key), observation);
            }
        }
    }

    /// Compares the items of one `kind`. A changed disk or mount has another name than a missing
    /// one, so that it is still verified after its change has been accepted.
    fn items(&mut self, kind: &str, running: ItemsByKey, planned: ItemsByKey) {
        for key in BTreeSet::from_iter(running.keys().chain(planned.keys())) {
            let (now, then) = (running.get(key), planned.get(key));
            let describe = |item: &ComparedItem| item.descriptions.join(" and ");
            let change = match (now, then) {
                _ if now == then => continue,
                (Some(_), None) => "is missing from the inventory".to_owned(),
                (None, _) => "is only in the inventory".to_owned(),
                (Some(now), Some(then)) if now.descriptions == then.descriptions => {
                    "has another password in the inventory".to_owned()
                }
                (Some(now), Some(then)) => {
                    format!("is {}; in the inventory, {}", describe(now), describe(then))
                }
            };

            let name = match self.node {
                Some(node) if now.and(then).is_some() => format!("{kind}-options:{node}:{key}"),
                Some(node) => format!("{kind}:{node}:{key}"),
                None => format!("{kind}:{key}"),
            };
            self.add(name, format!("the {kind} {key} {change}"));
        }
    }
}

/// Groups `(key, description, password)` by key, keeping their order.
fn group<'a>(items: impl Iterator<Item = (&'a str, String, Option<&'a Secret>)>) -> ItemsByKey<'a> {
    let mut grouped = ItemsByKey::new();
    for (key, description, password) in items {
        let item = grouped.entry(key).or_default();
        let suffix = if password.is_some() { " with a password" } else { "" };
        item.descriptions.push(format!("`{}`{suffix}", description.trim()));
        item.password_digests.push(password.map(password_digest));
    }
    grouped
}

fn exports(exports: &[ExportRule]) -> ItemsByKey<'_> {
    group(exports.iter().map(|export| {
        let description = format!("{} {}", export.network, export.options.join(","));
        (export.path.as_str(), description, export.password.as_ref())
    }))
}

fn racks(topology: &[TopologyEntry]) -> ItemsByKey<'_> {
    group(topology.iter().map(|entry| (entry.network.as_str(), entry.switch.to_string(), None)))
}

fn disks(disks: &[ChunkDisk]) -> ItemsByKey<'_> {
    group(disks.iter().map(|disk| (disk.path.as_str(), disk.config_line().to_string(), None)))
}

/// Leaves out the mounts whose line in `fstab` mfsctl has written, as for settings.
fn mounts<'a>(mounts: &'a [ClientMount], fstab: &str) -> ItemsByKey<'a> {
    let is_compared =
        |mount: &&ClientMount| mount.present && find_managed_entry(fstab, &mount.path).is_none();
    group(mounts.iter().filter(is_compared).map(|mount| {
        let options = mount
            .options
            .iter()
            .map(String::as_str)
            .filter(|o| !is_implied_option(o) && !is_default_option(o) && *o != META_OPTION);
        let options = Vec::from_iter(BTreeSet::from_iter(options)).join(",");
        let description = format!("{}:{} {options}", mount.port, mount.folder);
        (mount.path.as_str(), description, mount.password.as_ref())
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::ListeningSocket;
    use crate::fact::unmanaged::testing::*;
    use crate::inventory::model::Rack;

    fn differences_after(edit: impl Fn(&mut Cluster)) -> AdoptionRemarks {
        let machines = runbook_cluster();
        let (draft, mut cluster, _) = draft_and_load(&machines);
        edit(&mut cluster);

        let mut remarks = AdoptionRemarks::default();
        note_inventory_differences(&cluster, &draft, &machines, &mut remarks);
        remarks
    }

    fn node<'a>(cluster: &'a mut Cluster, name: &str) -> &'a mut Node {
        cluster.nodes.iter_mut().find(|node| node.name == name).unwrap()
    }

    #[test]
    fn the_drafted_inventory_has_no_differences() {
        assert_eq!(differences_after(|_| {}).0, []);
    }

    #[test]
    fn an_override_that_keeps_the_running_value_is_no_difference() {
        let remarks = differences_after(|cluster| {
            node(cluster, "node3").chunkserver.insert("MASTER_TIMEOUT".into(), "60".into());
        });

        assert_eq!(remarks.0, []);
    }

    #[test]
    fn the_web_monitor_is_opened_to_more_addresses_only_if_that_is_accepted() {
        for (address, is_drafted_public, same_as) in [
            (None, false, Some(false)),
            (Some("127.0.0.1"), false, Some(false)),
            (Some("0.0.0.0"), true, Some(true)),
            (Some("172.16.0.41"), false, None),
        ] {
            let mut machines = runbook_cluster();
            let master = machines.iter_mut().find(|machine| machine.name() == "node1").unwrap();
            master.network.listeners.extend(address.map(|address| ListeningSocket {
                address: address.parse().unwrap(),
                port: 9425,
                process: None,
                pid: None,
            }));
            let (draft, mut cluster, _) = draft_and_load(&machines);
            assert_eq!(cluster.moosefs.cgi_public, is_drafted_public, "{address:?}");

            for is_public in [false, true] {
                cluster.moosefs.cgi_public = is_public;
                let mut remarks = AdoptionRemarks::default();
                note_inventory_differences(&cluster, &draft, &machines, &mut remarks);

                let is_listed = difference_names(&remarks) == ["web-monitor:address"];
                assert_eq!(is_listed, same_as != Some(is_public), "{address:?}, {is_public}");
            }
        }
    }

    #[test]
    fn every_change_of_meaning_has_a_name_and_shows_no_secret() {
        let remarks = differences_after(|cluster| {
            cluster.moosefs.require_auth = false;
            cluster.moosefs.master.shift_remove("NICE_LEVEL");
            cluster.exports[0].password = Some(Secret::new("another-password"));
            cluster.exports.remove(1);
            cluster.topology.push(TopologyEntry { network: "*".into(), switch: Rack::Number(1) });
            node(cluster, "node2").roles.remove(&NodeRole::Metalogger);
            node(cluster, "node3").disks[0].path = "/data/other".into();
            node(cluster, "node4").disks[0].limit = Some("1GiB".into());
            node(cluster, "node6").mounts[0].options.push("ro".into());
            node(cluster, "node6").mounts[1].present = false;
        });

        assert_eq!(
            difference_names(&remarks),
            [
                "disk-options:node4:/data/mfs",
                "disk:node3:/data/mfs",
                "disk:node3:/data/other",
                "export:.",
                "export:/",
                "metalogger:node2",
                "mount-options:node6:/data/upload",
                "mount:node6:/mnt2",
                "rack:*",
                "setting:mfsmaster:AUTH_CODE",
                "setting:mfsmaster:NICE_LEVEL",
            ]
        );
        let text = format!("{remarks:?}");
        assert!(!["9WpV9odJ", "another-password", "mfspassword"].iter().any(|s| text.contains(s)));
    }
}
