//! Checks the mounts, tenants and exports of an inventory. Start with [`check_tenants`].

use std::collections::{HashMap, HashSet};

use super::NodesByName;
use crate::inventory::check::nodes::check_node_references;
use crate::inventory::check::storage::is_inside;
use crate::inventory::diagnostic::DiagnosticCollector;
use crate::inventory::document::InventoryDocument;
use crate::inventory::export;
use crate::inventory::merge::MergedNode;
use crate::inventory::model::{ClientMount, ExportRule, NodeRole, RawTenant};
use crate::inventory::rule::parse_network_range;

/// Checks that the mount points of a node are distinct, are not nested and do not overlap with its
/// chunk directories.
pub fn check_mount_paths(nodes: &[MergedNode<'_>], diagnostics: &mut DiagnosticCollector) {
    for node in nodes {
        for (i, mount) in node.mounts.iter().enumerate() {
            let path = &mount.value.path;
            for other in node.mounts[..i]
                .iter()
                .filter(|o| o.value.path == *path || (o.value.present && mount.value.present))
            {
                if *path == other.value.path {
                    let place = diagnostics.format_position(other.at, mount.at);
                    diagnostics.error(
                        mount.at,
                        format!(
                            "{path} is mounted twice on node {:?} (first in {place})",
                            node.name()
                        ),
                        "give each mount its own directory",
                    );
                } else if is_inside(path, &other.value.path) || is_inside(&other.value.path, path) {
                    let message = format!(
                        "mounts {} and {path} of node {:?} are nested",
                        other.value.path,
                        node.name()
                    );
                    diagnostics.error(
                        mount.at,
                        message,
                        "use separate directories: if the outer mount fails, the inner one fails \
                         too",
                    );
                }
            }

            for disk in &node.disks {
                let chunks = &disk.value.path;
                if path == chunks || is_inside(path, chunks) || is_inside(chunks, path) {
                    diagnostics.error(
                        mount.at,
                        format!(
                            "mount {path} and chunk directory {chunks} of node {:?} overlap",
                            node.name()
                        ),
                        "use separate directories",
                    );
                }
            }
        }
    }
}

/// Checks that tenants are unique and not nested, and that their clients exist, have the client
/// role and are covered by the tenant's export.
pub fn check_tenants(
    doc: &InventoryDocument,
    names: &NodesByName<'_>,
    diagnostics: &mut DiagnosticCollector,
) {
    check_tenants_disjoint(&doc.tenants, diagnostics);
    for tenant in &doc.tenants {
        let name = &tenant.tenant.name;
        check_node_references(&tenant.clients, &format!("tenant {name:?}"), names, diagnostics);
        for client in &tenant.clients {
            let Some(node) = names.get(client.value.as_str()) else { continue };
            if !node.has_role(NodeRole::Client) && !node.roles.is_empty() {
                diagnostics.error(
                    client.at,
                    format!(
                        "tenant {name:?} is mounted by {:?}, which is not a client",
                        client.value
                    ),
                    "give that node the role client",
                );
            }

            if let Some(address) = node
                .written
                .address
                .as_ref()
                .filter(|a| !export::network_contains(&tenant.export.network, a.value))
                && !tenant.export.is_implicit
            {
                let message = format!(
                    "tenant {name:?} is not exported to its client {:?} ({})",
                    client.value, address.value
                );
                diagnostics.error(
                    client.at,
                    message,
                    format!(
                        "its network {} must contain the client's address",
                        tenant.export.network
                    ),
                );
            }
        }
    }
}

/// Checks that no two tenants share a name or a directory, and that no tenant's directory lies
/// inside another's.
fn check_tenants_disjoint(tenants: &[RawTenant], diagnostics: &mut DiagnosticCollector) {
    let mut names: HashMap<&str, usize> = HashMap::new();
    let mut folders: HashMap<&str, usize> = HashMap::new();
    for (i, tenant) in tenants.iter().enumerate() {
        let name = tenant.tenant.name.as_str();
        let folder = tenant.tenant.folder.as_str();
        let first_with_name = *names.entry(name).or_insert(i);
        let first_with_directory = *folders.entry(folder).or_insert(i);
        if first_with_name != i {
            let place = diagnostics.format_position(tenants[first_with_name].at, tenant.at);
            diagnostics.error(
                tenant.at,
                format!("tenant {name:?} is defined twice (first in {place})"),
                "keep one",
            );
        } else if first_with_directory != i {
            diagnostics.error(
                tenant.at,
                format!(
                    "tenants {:?} and {name:?} have the same directory {folder}",
                    tenants[first_with_directory].tenant.name
                ),
                "give each tenant its own directory",
            );
        }
    }

    for (i, tenant) in tenants.iter().enumerate() {
        let folder = tenant.tenant.folder.as_str();
        let above = folder
            .match_indices('/')
            .map(|(end, _)| &folder[..end])
            .filter(|above| !above.is_empty());
        for outer in above.filter_map(|above| folders.get(above).copied()) {
            let first = &tenants[outer.min(i)];
            let second = &tenants[outer.max(i)];
            diagnostics.error(
                second.at,
                format!(
                    "the directories {} and {} of two tenants are nested",
                    first.tenant.folder, second.tenant.folder
                ),
                "a client that mounts the outer directory can read the inner one: use separate \
                 directories",
            );
        }
    }
}

/// Warns about mounts that the master would refuse, because no export matches their directory and
/// password.
pub fn check_mounts_are_exported(
    nodes: &[MergedNode<'_>],
    exports: &[ExportRule],
    diagnostics: &mut DiagnosticCollector,
) {
    if !diagnostics.is_error_free() {
        return;
    }
    for node in nodes {
        let Some(address) = node.written.address.as_ref().map(|a| a.value) else { continue };
        for mount in node.mounts.iter().filter(|m| m.value.present) {
            let ClientMount { folder, password, .. } = &mount.value;
            let fitting: Vec<&ExportRule> =
                exports.iter().filter(|e| export::allows_mount(e, address, folder)).collect();
            let message = if fitting.is_empty() {
                format!("no export allows node {:?} to mount {folder}", node.name())
            } else if !fitting.iter().any(|e| e.accepts_password(password.as_ref())) {
                format!(
                    "node {:?} mounts {folder} with {} password",
                    node.name(),
                    if password.is_some() { "a wrong" } else { "no" }
                )
            } else {
                continue;
            };

            diagnostics.warn(
                mount.at,
                message,
                "the master would refuse the mount: compare its `folder` and `password` with the \
                 exports and tenants",
            );
        }
    }
}

/// Checks that something is exported, and warns if an export without a password exposes the
/// directory of a tenant that has a password.
pub fn check_exports(
    doc: &InventoryDocument,
    nodes: &[MergedNode<'_>],
    diagnostics: &mut DiagnosticCollector,
) {
    let protected: Vec<_> = doc.tenants.iter().filter(|t| t.export.password.is_some()).collect();
    let opens = |e: &ExportRule, folder: &str| {
        e.password.is_none() && e.path != "." && (e.path == folder || is_inside(folder, &e.path))
    };
    let fix = "limit its network to the nodes that may see everything (`network: 10.0.0.11`, or \
               `from-to`), or set a password";
    let Some(written) = &doc.exports else { return };

    if diagnostics.is_error_free() && written.is_empty() && doc.tenants.is_empty() {
        diagnostics.error(
            doc.exports_at,
            "no exports: nobody could mount anything",
            "remove `exports:` to get the default exports, or add a line",
        );
    } else if diagnostics.is_error_free()
        && !written.iter().any(|e| e.value.path != ".")
        && doc.tenants.is_empty()
    {
        diagnostics.warn(
            doc.exports_at,
            "only the meta file system is exported: no client can mount",
            "add `{path: /, options: [rw, alldirs, maproot=0]}` to exports",
        );
    }

    let clients: HashSet<u32> = nodes
        .iter()
        .filter(|n| n.has_role(NodeRole::Client))
        .filter_map(|n| n.written.address.as_ref())
        .map(|a| u32::from(a.value))
        .collect();
    for export in written {
        let Some((from, to)) = parse_network_range(&export.value.network) else { continue };
        let only_ours = u64::from(to - from) < clients.len() as u64
            && (from..=to).all(|a| clients.contains(&a));
        let Some(tenant) =
            protected.iter().find(|t| opens(&export.value, &t.export.path)).filter(|_| !only_ours)
        else {
            continue;
        };
        let message = format!(
            "this export exposes the directory of tenant {:?} to {} without the tenant's password",
            tenant.tenant.name, export.value.network
        );
        diagnostics.warn(export.at, message, fix);
    }
}
