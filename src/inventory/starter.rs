//! Generates the commented inventory that `mfsctl inventory init` writes. The entry point is
//! [`StarterInventory::render`].

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt::Write;
use std::net::Ipv4Addr;

use super::model::{
    KEEP_ATTRIBUTES_OPTION, MAX_WITNESSES, MooseFsSource, NodeRole, SUGGESTED_WITNESSES,
    VersionLine, default_export_options,
};
use super::rule;

/// The host name of the virtual IP, unless the inventory gives another.
pub const DEFAULT_VIP_NAME: &str = "mfsmaster";

/// The parameters from which a new inventory is generated.
#[derive(Debug, Clone)]
pub struct StarterInventory {
    pub name: String,
    /// The virtual IP, where it is known.
    pub vip: Option<Ipv4Addr>,
    /// Length of its network's prefix.
    pub prefix: u8,
    /// The login name, or `None` to leave it to `~/.ssh/config`.
    pub user: Option<String>,
    /// The metadata disk of both masters, or `None` if each names its own.
    pub disk: Option<String>,
    pub packages: PackageChoice,
    /// Masters, which are metaloggers too.
    pub masters: Vec<StarterNode>,
    pub chunkservers: Vec<StarterNode>,
    pub clients: Vec<StarterNode>,
}

/// The MooseFS version line of a new inventory, and its source, which is no mirror.
#[derive(Debug, Clone)]
pub struct PackageChoice {
    pub line: VersionLine,
    pub source: MooseFsSource,
}

impl Default for PackageChoice {
    /// Returns what an inventory without these keys means.
    fn default() -> Self {
        Self { line: VersionLine::V3, source: MooseFsSource::Official }
    }
}

/// A node of a new inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StarterNode {
    pub name: String,
    /// Its address, where it is known.
    pub address: Option<Ipv4Addr>,
    /// The prefix length of its network, where it is known.
    pub prefix: Option<u8>,
    /// Its roles, or empty for the default roles of the list that it is in.
    pub roles: BTreeSet<NodeRole>,
    /// Further keys of the node in YAML, such as `ssh: {port: 2222}`.
    pub extra_keys: Vec<String>,
}

impl StarterNode {
    /// Creates a node with default roles and no further keys.
    pub fn new(name: impl Into<String>, address: Ipv4Addr) -> Self {
        Self {
            name: name.into(),
            address: Some(address),
            prefix: None,
            roles: BTreeSet::new(),
            extra_keys: Vec::new(),
        }
    }

    /// Gives a master the role chunkserver in addition to its default roles.
    pub fn make_master_a_chunkserver(&mut self) {
        self.roles.extend([NodeRole::Master, NodeRole::Metalogger, NodeRole::Chunkserver]);
    }
}

/// Generates a random secret of 32 letters and digits (190 bits) with a cryptographic generator
/// that the system seeds.
pub fn generate_secret() -> String {
    use rand::distr::{Alphanumeric, SampleString};
    Alphanumeric.sample_string(&mut rand::rng(), 32)
}

/// The secrets of DRBD, MooseFS and the witnesses, and the passwords of `/` and of the trash.
pub type StarterSecrets = [String; 5];

pub fn generate_starter_secrets() -> StarterSecrets {
    std::array::from_fn(|_| generate_secret())
}

/// Renders the line `witnesses` of the `ha` section. It is empty unless there are too many
/// `candidates` for all of them to be witnesses.
pub fn render_witnesses<'a>(candidates: impl Iterator<Item = &'a str>) -> String {
    let candidates: Vec<&str> = candidates.collect();
    if candidates.len() <= MAX_WITNESSES {
        return String::new();
    }

    // Neighbours in a list often share a rack.
    let step = candidates.len().div_ceil(SUGGESTED_WITNESSES);
    let chosen: Vec<&str> = candidates.into_iter().step_by(step).collect();
    format!("  witnesses: [{}]   # choose them in different racks\n", chosen.join(", "))
}

impl Default for StarterInventory {
    /// Returns the reference cluster of two masters, three chunkservers and three clients.
    fn default() -> Self {
        let nodes = |list: &[(&str, u8)]| {
            list.iter()
                .map(|(n, last)| StarterNode::new(*n, Ipv4Addr::new(172, 16, 0, *last)))
                .collect()
        };
        Self {
            name: "mfs".to_owned(),
            vip: Some(Ipv4Addr::new(172, 16, 0, 47)),
            prefix: 24,
            user: Some("root".to_owned()),
            disk: Some("/dev/sdb".to_owned()),
            packages: PackageChoice::default(),
            masters: nodes(&[("node1", 41), ("node2", 42)]),
            chunkservers: nodes(&[("node3", 43), ("node4", 44), ("node5", 45)]),
            clients: nodes(&[("node6", 11), ("node7", 12), ("node8", 13)]),
        }
    }
}

impl StarterInventory {
    fn nodes(&self) -> impl Iterator<Item = &StarterNode> {
        [&self.masters, &self.chunkservers, &self.clients].into_iter().flatten()
    }

    /// Returns a message about the first invalid name or disk, or about a duplicate name or
    /// address. Returns `None` if there is no problem.
    pub fn find_problem(&self) -> Option<String> {
        let nodes: Vec<&StarterNode> = self.nodes().collect();
        let describe = |label: &str, text: &str, result: rule::ValidationResult| {
            result.err().map(|rule| format!("{label} {text:?}: {rule}"))
        };
        describe("--name", &self.name, rule::validate_plain_name(&self.name))
            .or_else(|| {
                self.disk
                    .as_ref()
                    .and_then(|disk| describe("--disk", disk, rule::validate_device_path(disk)))
            })
            .or_else(|| {
                nodes
                    .iter()
                    .find_map(|n| describe("node name", &n.name, rule::validate_node_name(&n.name)))
            })
            .or_else(|| self.find_conflict(&nodes))
    }

    /// Returns a message about the first node that has the virtual IP as its address, or shares a
    /// name or an address with an earlier node.
    fn find_conflict(&self, nodes: &[&StarterNode]) -> Option<String> {
        let mut names = HashSet::new();
        let mut name_by_address = HashMap::new();
        nodes.iter().find_map(|StarterNode { name, address, .. }| {
            if let Some(address) = address.filter(|address| self.vip == Some(*address)) {
                return Some(format!("the virtual IP {address} is the address of {name}"));
            }
            if !names.insert(name) {
                return Some(format!("two nodes are named {name}"));
            }

            let address = (*address)?;
            let other = name_by_address.insert(address, name)?;
            Some(format!("{other} and {name} have the same address, {address}"))
        })
    }

    /// Returns the host name of the virtual IP, which no node may have.
    pub fn vip_name(&self) -> &'static str {
        if self.nodes().any(|node| node.name.eq_ignore_ascii_case(DEFAULT_VIP_NAME)) {
            "mfsvip"
        } else {
            DEFAULT_VIP_NAME
        }
    }

    /// Renders the inventory as commented YAML, with the given secrets.
    pub fn render(&self, [drbd, auth, witness, root, trash]: &StarterSecrets) -> String {
        let name = &self.name;
        let vip_name = self.vip_name();
        let vip = self.render_vip();
        let witnesses = render_witnesses(self.chunkservers.iter().map(|node| node.name.as_str()));
        let ssh =
            self.user.as_ref().map_or_else(String::new, |user| format!("ssh:\n  user: {user}\n"));
        let disk = match &self.disk {
            Some(disk) => format!("masters:\n  disk: {disk}\n"),
            None => "# The disk is set for each master under `nodes`.\n".to_owned(),
        };
        let mut options = default_export_options("/");
        options.retain(|o| o != KEEP_ATTRIBUTES_OPTION || self.packages.line != VersionLine::V2);
        let options = options.join(", ");
        let version = self.packages.line.as_str();
        let source = match self.packages.source {
            MooseFsSource::Distribution => "distribution   # or official",
            _ => "official       # or distribution",
        };
        let mut text = format!(
            "# A MooseFS cluster, as mfsctl provisions and runs it.\n\
             # Check it:   mfsctl -i THIS_FILE inventory check\n\
             # All keys:   mfsctl docs inventory-keys\n\
             # This file has secrets: keep its mode 0600, or keep them elsewhere with !env, !file, \
             !command or !age.\n\
             name: {name}\n\n\
             # The virtual IP: clients and chunkservers find the active master here, under the \
             name {vip_name}.\n\
             vip: {vip}\n\n\
             # How mfsctl logs in to the nodes. Missing keys come from ~/.ssh/config. A user other \
             than root needs sudo.\n\
             {ssh}\n\
             # An empty disk on both masters, for the metadata. DRBD mirrors it.\n\
             {disk}\n\
             drbd:\n  secret: {drbd}\n\n\
             moosefs:\n  version: \"{version}\"          # 2.0, 3.0 or 4\n  auth: {auth}\n\n\
             # Chunkservers act as witnesses: if the masters lose contact, only the master with \
             quorum may serve.\n\
             ha:\n  witness_secret: {witness}\n{witnesses}\n\
             repositories:\n  moosefs: {source}, or {{mirror: {{url: …, \
             key: !file key.asc}}}}\n\n\
             # Who may mount what; `.` is the trash. Without `network`, an export admits only the \
             nodes below.\n\
             # `mfsctl export add ADDRESS` admits another machine.\n\
             exports:\n  - {{path: /, options: [{options}], password: {root}}}\n  - \
             {{path: ., options: [rw], password: {trash}}}\n"
        );

        text.push_str(
            "\n\
             # Directories for the chunks, ideally one per disk, e.g. {path: /mnt/mfs1, device: \
             /dev/sdb}.\n\
             chunkservers:\n  disks: [/mnt/mfs1]\n\n\
             # Each client mounts / at /mnt/mfs, unless it belongs to a tenant. For other \
             mounts:\n\
             # clients:\n\
             #   mounts: [/mnt/data]\n\n\
             # A directory, an export and mounts for each tenant:\n\
             # tenants:\n\
             #   - {name: business1, password: …, clients: [NODE], mount: /mnt/business1}\n\n\
             # Scheduled jobs (mfsctl docs jobs). Both masters and two other servers store the \
             backups.\n\
             jobs:\n  backup:\n    schedule: hourly\n    directory: /var/backups/mfs\n\u{20}   \
             keep: {hourly: 24, daily: 7, weekly: 4}\n    test_restore: weekly\n  verify: \
             monthly\n\n\
             # Who gets alerts about failovers and faults (mfsctl docs alerts); test it with \
             `mfsctl notify test`:\n\
             # notify:\n\
             #   to: [ops@example.com]\n\
             #   smtp:\n\
             #     - {host: mail.example.com, from: mfs@example.com, user: mfs, password: …}\n\n\
             # Names of masters must be their host names (`uname -n`).\n\
             nodes:\n",
        );
        text + &self.render_nodes()
    }

    /// Renders the value of `vip`: only the address, or a mapping if the name or the prefix is not
    /// the default.
    fn render_vip(&self) -> String {
        let Self { vip, prefix, .. } = self;
        let vip_name = self.vip_name();
        match vip {
            _ if vip_name != DEFAULT_VIP_NAME => {
                let prefix =
                    if *prefix == 24 { String::new() } else { format!("prefix: {prefix}, ") };
                format!(
                    "{{{}{prefix}name: {vip_name}}}",
                    vip.map(|vip| format!("address: {vip}, ")).unwrap_or_default()
                )
            }
            Some(vip) if *prefix == 24 => vip.to_string(),
            Some(vip) => format!("{{address: {vip}, prefix: {prefix}}}"),
            None => String::new(),
        }
    }

    /// Returns the chunkserver that also becomes a metalogger, so that the newest changes survive the
    /// loss of both masters. Returns `None` if another node is one already.
    fn choose_further_metalogger(&self) -> Option<&String> {
        let mut others = self.chunkservers.iter().chain(&self.clients);
        if others.any(|node| node.roles.contains(&NodeRole::Metalogger)) {
            return None;
        }
        self.chunkservers.first().map(|node| &node.name)
    }

    /// Renders the entries of `nodes`, one per line.
    fn render_nodes(&self) -> String {
        let third_copy = self.choose_further_metalogger();
        let mut text = String::new();
        for (nodes, default_roles) in [
            (&self.masters, "master, metalogger"),
            (&self.chunkservers, "chunkserver"),
            (&self.clients, "client"),
        ] {
            for StarterNode { name, address, roles, extra_keys, .. } in nodes {
                let address =
                    address.map(|address| format!("address: {address}, ")).unwrap_or_default();
                let mut roles = if roles.is_empty() {
                    default_roles.to_owned()
                } else {
                    NodeRole::format_list(roles)
                };
                if third_copy == Some(name) {
                    roles.push_str(", metalogger");
                }
                let extra_keys: String = extra_keys.iter().map(|key| format!(", {key}")).collect();
                let _ = writeln!(text, "  {name}: {{{address}roles: [{roles}]{extra_keys}}}");
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::parse_inventory_text;

    #[test]
    fn a_new_inventory_has_one_metalogger_outside_the_masters() {
        let node =
            |number| StarterNode::new(format!("node{number}"), Ipv4Addr::new(172, 16, 0, number));
        let starter = StarterInventory {
            masters: vec![node(1), node(2)],
            chunkservers: vec![node(3), node(4)],
            ..StarterInventory::default()
        };

        let text = starter.render(&generate_starter_secrets());
        let cluster = parse_inventory_text("new", &text).unwrap().cluster;
        assert_eq!(
            Vec::from_iter(cluster.names_with_role(NodeRole::Metalogger)),
            ["node1", "node2", "node3"]
        );
    }

    #[test]
    fn a_new_inventory_admits_only_its_machines_with_a_password_and_without_admin() {
        let loaded = parse_inventory_text(
            "new",
            &StarterInventory::default().render(&generate_starter_secrets()),
        )
        .unwrap();
        let cluster = loaded.cluster;

        assert!(cluster.exports.iter().all(|export| export.is_implicit));
        assert!(cluster.exports.iter().all(|export| export.password.is_some()));
        assert!(!cluster.exports.iter().any(|export| export.rights().admin));
        assert_eq!(cluster.node("node6").unwrap().mounts[0].password, cluster.exports[0].password);
    }

    #[test]
    fn a_tenant_in_a_new_inventory_causes_no_warning_and_has_no_mount_of_the_root() {
        let tenant = "tenants: [{name: t, password: tenant-password, clients: [node7]}]\n";
        let text = StarterInventory::default().render(&generate_starter_secrets()) + tenant;
        let loaded = parse_inventory_text("new", &text).unwrap();

        assert_eq!(loaded.warnings.len(), 0, "{:?}", loaded.warnings);
        let mounts = &loaded.cluster.node("node7").unwrap().mounts;
        assert_eq!(Vec::from_iter(mounts.iter().map(|mount| mount.folder.as_str())), ["/t"]);
    }
}
