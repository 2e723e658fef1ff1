//! Decides which machines an export admits if the inventory names none, and which password a mount
//! has if the inventory gives none. The entry point is [`resolve_exports`].

use std::collections::HashMap;
use std::net::Ipv4Addr;

use super::document::InventoryDocument;
use super::export::{allows_mount, network_contains};
use super::merge::MergedNode;
use super::model::{ExportRule, META_PATH, NodeRole, default_export_options};
use super::password::is_same_password;
use super::rule::format_ranges;

/// Returns the lines of mfsexports.cfg: the configured or default exports, followed by those of the
/// tenants. Mounts of `nodes` without a password get that of their export.
///
/// The master goes through all lines that match a client and its password. A later line replaces
/// the chosen one if it adds write access, root access, `admin` or a password, or if it has a
/// longer path (mfsmaster/exports.c). A tenant's line is therefore only certain to win over general
/// lines if it comes after them.
pub fn resolve_exports(doc: &InventoryDocument, nodes: &mut [MergedNode<'_>]) -> Vec<ExportRule> {
    let default =
        |path: &str| ExportRule::new(None, path.into(), default_export_options(path), None);
    let written: Vec<ExportRule> = match &doc.exports {
        Some(written) => written.iter().map(|export| export.value.clone()).collect(),
        None => vec![default("/"), default(META_PATH)],
    };

    let mut lines = Vec::new();
    for export in &written {
        let admitted = nodes.iter().filter(|node| is_admitted(node, export, &written));
        lines.extend(expand(doc, export, admitted));
    }
    inherit_passwords(&lines, nodes);

    let users = users_by_directory(nodes);
    for tenant in &doc.tenants {
        lines.extend(match users.get(tenant.tenant.folder.as_str()) {
            Some(users) => expand(doc, &tenant.export, users.iter().copied()),
            None => expand(doc, &tenant.export, nodes.iter()),
        });
    }
    lines
}

/// Returns the export as it is if it has a network, and otherwise the lines that admit `nodes`.
fn expand<'a, 'd: 'a>(
    doc: &InventoryDocument,
    export: &ExportRule,
    nodes: impl Iterator<Item = &'a MergedNode<'d>>,
) -> Vec<ExportRule> {
    if !export.is_implicit {
        return vec![export.clone()];
    }

    // The active master may connect from the virtual IP.
    let vip = doc.vip.as_ref().map(|vip| vip.value.address);
    let addresses = nodes.flat_map(|node| {
        let written = node.written.address.iter().chain(&node.written.storage_address);
        written.map(|address| address.value).chain(vip.filter(|_| node.has_role(NodeRole::Master)))
    });
    format_ranges(addresses).iter().map(|network| export.for_network(network)).collect()
}

/// Returns whether `export`, one of the general exports `all`, admits a node if it has no network.
/// A tenant's client is admitted only if one of its other mounts has no more specific export.
fn is_admitted(node: &MergedNode<'_>, export: &ExportRule, all: &[ExportRule]) -> bool {
    if !node.belongs_to_tenant {
        return true;
    }

    let is_for_node = |other: &ExportRule| {
        other.is_implicit || address_of(node).is_some_and(|at| network_contains(&other.network, at))
    };
    let has_more_specific = |directory: &str| {
        let mut longer = all.iter().filter(|other| other.path.len() > export.path.len());
        longer.any(|other| other.offers(directory) && is_for_node(other))
    };
    let mut mounts = node.layer.mounts.iter().flatten().map(|mount| &mount.value);
    mounts.any(|m| m.present && export.offers(&m.folder) && !has_more_specific(&m.folder))
}

/// Gives each mount without a password that of the general `exports` that admit it, if they agree.
fn inherit_passwords(exports: &[ExportRule], nodes: &mut [MergedNode<'_>]) {
    for node in nodes {
        let Some(address) = address_of(node) else { continue };

        // A tenant's mounts come last, and keep the tenant's password or none.
        let default_count = usize::from(!node.belongs_to_tenant);
        let own_count = node.layer.mounts.as_ref().map_or(default_count, Vec::len);
        let own = node.mounts.iter_mut().take(own_count).map(|mount| &mut mount.value);

        for mount in own.filter(|mount| mount.password.is_none()) {
            let admitting = exports.iter().filter(|e| allows_mount(e, address, &mount.folder));
            let mut passwords = admitting.map(|export| export.password.as_ref());
            let first = passwords.next().flatten();
            if passwords.all(|other| is_same_password(other, first)) {
                mount.password = first.cloned();
            }
        }
    }
}

/// Returns, for each directory, the nodes that mount it or something inside it.
fn users_by_directory<'a, 'd>(
    nodes: &'a [MergedNode<'d>],
) -> HashMap<&'a str, Vec<&'a MergedNode<'d>>> {
    let mut users: HashMap<&str, Vec<_>> = HashMap::new();
    for node in nodes {
        for mount in node.mounts.iter().filter(|mount| mount.value.present) {
            let folder = mount.value.folder.as_str();
            let ancestors = folder.match_indices('/').map(|(end, _)| &folder[..end]);
            ancestors.chain([folder]).for_each(|path| users.entry(path).or_default().push(node));
        }
    }
    users
}

fn address_of(node: &MergedNode<'_>) -> Option<Ipv4Addr> {
    node.written.address.as_ref().map(|address| address.value)
}

#[cfg(test)]
mod tests {
    use crate::inventory::model::Cluster;
    use crate::inventory::parse_inventory_text;

    /// Parses an inventory with the clients `a` and `b`. `b` has the further keys `keys_of_b`.
    fn parse(sections: &str, keys_of_b: &str) -> Cluster {
        let text = format!(
            "name: a\n\
             vip: 10.0.0.9\n\
             masters: {{disk: /dev/sdb}}\n\
             drbd: {{secret: drbd-secret}}\n\
             moosefs: {{auth: auth-code}}\n\
             ha: {{witness_secret: witness-secret}}\n\
             chunkservers: {{disks: [/mnt/mfs1]}}\n\
             {sections}\n\
             nodes:\n  m1: {{address: 10.0.0.1, roles: [master]}}\n  m2: {{address: 10.0.0.2, \
             roles: [master]}}\n  c: {{address: 10.0.0.3, roles: [chunkserver]}}\n  a: {{address: \
             10.0.0.4, roles: [client]}}\n  b: {{address: 10.0.0.5, roles: [client]{keys_of_b}}}\n"
        );
        parse_inventory_text("a.yaml", &text).unwrap().cluster
    }

    fn networks_of(cluster: &Cluster, path: &str) -> String {
        let exports = cluster.exports.iter().filter(|export| export.path == path);
        Vec::from_iter(exports.map(|export| export.network.as_str())).join(" ")
    }

    #[test]
    fn omitted_keys_admit_only_the_machines_of_the_inventory() {
        let machines = "10.0.0.1-10.0.0.5 10.0.0.9";

        assert_eq!(networks_of(&parse("", ""), "/"), machines);
        assert_eq!(networks_of(&parse("", ""), "."), machines);
        assert_eq!(networks_of(&parse("exports: [{path: /}]", ""), "/"), machines);
        assert_eq!(networks_of(&parse("tenants: [{name: t}]", ""), "/t"), machines);
        assert_eq!(networks_of(&parse("exports: [{network: '*', path: /}]", ""), "/"), "*");
    }

    #[test]
    fn a_tenants_client_gets_only_what_it_mounts() {
        let tenant = "tenants: [{name: t, clients: [b]}]";
        let others = "10.0.0.1-10.0.0.4 10.0.0.9";

        let cluster = parse(tenant, "");
        assert_eq!(networks_of(&cluster, "/t"), "10.0.0.5");
        assert_eq!(networks_of(&cluster, "/"), others);
        assert_eq!(networks_of(&cluster, "."), others);

        let with_root = parse(tenant, ", mounts: [/mnt/mfs]");
        assert_eq!(networks_of(&with_root, "/"), "10.0.0.1-10.0.0.5 10.0.0.9");
        assert_eq!(networks_of(&with_root, "."), others);

        let exports = "exports: [{path: /, options: [alldirs]}, {path: /shared}]";
        let with_share =
            parse(&format!("{tenant}\n{exports}"), ", mounts: [{path: /s, folder: /shared}]");
        assert_eq!(networks_of(&with_share, "/"), others);
        assert_eq!(networks_of(&with_share, "/shared"), "10.0.0.1-10.0.0.5 10.0.0.9");
    }

    #[test]
    fn a_mount_gets_the_password_of_its_export_unless_that_is_ambiguous() {
        let password_of_b = |sections: &str| {
            let mounts = parse(sections, "").node("b").unwrap().mounts.clone();
            mounts[0].password.as_ref().map(|password| password.expose().to_owned())
        };
        let export =
            |password: &str| format!("{{path: /, options: [alldirs], password: {password}}}");
        let one = format!("exports: [{}]", export("first-password"));

        assert_eq!(password_of_b(&one).as_deref(), Some("first-password"));
        assert_eq!(password_of_b(&one.replace("}]", "}, {path: /}]")), None);
        assert_eq!(
            password_of_b(&one.replace("}]", &format!("}}, {}]", export("second-one")))),
            None
        );

        let explicit = one.replace("{path", "{network: '*', path");
        assert_eq!(
            password_of_b(&format!("{explicit}\ntenants: [{{name: t, clients: [b]}}]")),
            None
        );
    }
}
