//! Adds a tenant's entry to the inventory's text or removes it, and verifies by loading the result
//! that nothing else changes. The entry points are [`draft_with_tenant`] and
//! [`remove_tenant_from_inventory`].

use std::path::{Path, PathBuf};

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::inventory::edit::{self, ListEditError};
use crate::inventory::model::{Cluster, Tenant};
use crate::workflow::inventory_entry::{EntryDraft, NewEntry, remove_password_file};
use crate::workflow::inventory_file::{
    clusters_are_equal, load_draft, load_draft_or_diagnostics, read_inventory_for_edit,
    replace_inventory,
};

/// The inventory without a tenant, validated but not yet written.
pub struct InventoryWithoutTenant {
    path: PathBuf,
    text: String,
    pub cluster: Cluster,
}

/// Returns the path of a new tenant's password file, relative to the inventory's directory.
fn password_file_name(tenant_name: &str) -> String {
    format!("secrets/tenant-{tenant_name}")
}

fn tenant_entry(name: &str, fields: &[String], no_password: bool) -> NewEntry {
    let password_file = (!no_password).then(|| password_file_name(name));
    NewEntry { list: "tenants", defaults: Vec::new(), lines: fields.to_vec(), password_file }
}

/// Prepares the inventory with a new tenant without writing it, and prints any new warnings.
/// `fields` are the entry's lines without the password, which is generated unless `no_password` is
/// set.
///
/// Fails if the result is invalid or would change more than that tenant.
pub fn draft_with_tenant(
    context: &CommandContext,
    old: &Cluster,
    name: &str,
    fields: &[String],
    no_password: bool,
) -> Result<EntryDraft> {
    let draft = EntryDraft::new(context, tenant_entry(name, fields, no_password))?;

    let tenant = draft.cluster.tenant(name);
    if !tenant.is_some_and(|tenant| differ_only_by_tenant(&draft.cluster, old, tenant)) {
        return Err(wider_change_error(&draft.path, "adding", name));
    }
    Ok(draft)
}

/// Returns whether two clusters are equal, apart from `tenant` and what follows from it: the exports,
/// and the default mount that its clients do not get.
fn differ_only_by_tenant(with: &Cluster, without: &Cluster, tenant: &Tenant) -> bool {
    let mut expected = with.without_tenant(tenant, false);
    expected.exports.clone_from(&without.exports);
    for (node, other) in expected.nodes.iter_mut().zip(&without.nodes) {
        if node.mounts.is_empty() && tenant.clients.contains(&node.name) {
            node.mounts.clone_from(&other.mounts);
        }
    }
    clusters_are_equal(&expected, without)
}

fn wider_change_error(path: &Path, action: &str, name: &str) -> Error {
    Error::input(format!("{}: {action} {name} would change more than the tenant", path.display()))
        .nothing_changed()
        .hint("edit `tenants` yourself, and run `mfsctl provision`")
}

/// Returns whether the current inventory, which describes the cluster `old`, already has exactly
/// the tenant that `fields` would create.
pub fn has_identical_tenant(
    context: &CommandContext,
    old: &Cluster,
    name: &str,
    fields: &[String],
    no_password: bool,
) -> Result<bool> {
    let (path, text) = read_inventory_for_edit(context)?;
    let lines = tenant_entry(name, fields, no_password).written_lines();
    let rewritten =
        edit::remove_tenant(&text, name).and_then(|text| edit::add_tenant(&text, &lines));
    let Ok(text) = rewritten else { return Ok(false) };
    Ok(load_draft_or_diagnostics(context, &path, text)?
        .is_ok_and(|loaded| clusters_are_equal(&loaded.cluster, old)))
}

/// Prepares the inventory without `tenant`, without writing it. Fails if that would change more than
/// the tenant.
pub fn inventory_without_tenant(
    context: &CommandContext,
    old: &Cluster,
    tenant: &Tenant,
) -> Result<InventoryWithoutTenant> {
    let name = &tenant.name;
    let (path, text) = read_inventory_for_edit(context)?;
    let edit_error = |e: ListEditError| {
        Error::input(format!("{}: {e}", path.display())).nothing_changed().hint(format!(
            "write tenants as a list with one `- …` item per line, or delete {name} yourself and \
             run `mfsctl provision`"
        ))
    };
    let mut text = edit::remove_tenant(&text, name).map_err(edit_error)?;
    let mut cluster = load_draft(context, &path, text.clone())?.cluster;

    // A former client must not get the default mount of the whole file system.
    let expected = old.without_tenant(tenant, false);
    let nodes = expected.nodes.iter().zip(&cluster.nodes);
    let gaining = Vec::from_iter(nodes.filter(|(a, b)| a.mounts.len() < b.mounts.len()));
    for (node, _) in &gaining {
        text = edit::add_node_key(&text, &node.name, "mounts: []").ok_or_else(|| {
            Error::input(format!("without {name}, {} would mount the whole file system", node.name))
                .nothing_changed()
                .hint("first give that node `mounts` in the inventory, or `mounts: []` for none")
        })?;
    }
    if !gaining.is_empty() {
        cluster = load_draft(context, &path, text.clone())?.cluster;
    }

    if !clusters_are_equal(&Cluster { exports: cluster.exports.clone(), ..expected }, &cluster) {
        return Err(wider_change_error(&path, "removing", name));
    }
    Ok(InventoryWithoutTenant { path, text, cluster })
}

/// Rereads the inventory and writes it without the tenant `name`, and then deletes the tenant's
/// generated password file. Does nothing if there is no such tenant.
pub fn remove_tenant_from_inventory(context: &CommandContext, name: &str) -> Result<()> {
    let (path, text) = read_inventory_for_edit(context)?;
    let current = load_draft(context, &path, text)?.cluster;
    let Some(tenant) = current.tenant(name) else { return Ok(()) };

    let InventoryWithoutTenant { path, text, .. } =
        inventory_without_tenant(context, &current, tenant)?;
    replace_inventory(&path, &text)?;
    remove_password_file(&path, &text, &password_file_name(name));
    Ok(())
}

/// Formats a directory's permissions as the `mode` line of a tenant's entry.
pub fn format_mode_line(mode: u32) -> String {
    format!("mode: \"{mode:04o}\"")
}

/// Writes the permissions of the new tenant's directory into its entry, so that `provision` keeps
/// them.
pub fn set_mode(draft: &mut EntryDraft, name: &str, mode: u32) {
    for tenant in draft.cluster.tenants.iter_mut().filter(|tenant| tenant.name == name) {
        tenant.keeps_mode = false;
        tenant.mode = mode;
    }
    draft.push_line(format_mode_line(mode));
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;

    use super::*;
    use crate::command::Cli;
    use crate::inventory::starter;

    /// Writes a small cluster's inventory to `dir`, and returns a context that uses it.
    fn write_test_inventory(dir: &Path) -> CommandContext {
        let path = dir.join("i.yaml");
        let text = "name: small\n\
                    vip: 172.16.1.47\n\
                    masters: {disk: /dev/sdb}\n\
                    drbd: {secret: some-drbd}\n\
                    moosefs: {auth: some-auth}\n\
                    ha: {witness_secret: some-witness}\n\
                    exports: [{network: \"*\", path: /, options: [rw, alldirs, maproot=0], \
                    password: some-export}]\n\
                    chunkservers: {disks: [/mnt/mfs1]}\n\
                    clients: {mounts: [{path: /mnt/mfs, password: some-export}]}\n\
                    nodes:\n  m1: {address: 172.16.1.41, roles: [master, metalogger]}\n\x20 m2: \
                    {address: 172.16.1.42, roles: [master, metalogger]}\n\x20 cs: {address: \
                    172.16.1.43, roles: [chunkserver]}\n  cl: {address: 172.16.1.11, roles: \
                    [client]}\n";
        fs::write(&path, text).unwrap();

        let argv =
            ["mfsctl", "-i", &path.display().to_string(), "tenant", "list"].map(str::to_owned);
        CommandContext::new(Cli::parse_from(argv).global)
    }

    /// An interrupted run advises the operator to run the same command again.
    #[test]
    fn repeated_flags_match_the_tenant_that_they_created() {
        let dir = tempfile::tempdir().unwrap();
        let context = write_test_inventory(dir.path());
        let fields = |goal: &str| ["name: shop", "clients: [cl]", goal].map(str::to_owned).to_vec();
        let old = context.load_cluster().unwrap();
        draft_with_tenant(&context, &old, "shop", &fields("goal: 2"), false)
            .unwrap()
            .write_files()
            .unwrap();

        let now = context.load_cluster().unwrap();
        let found = |goal: &str, no_password: bool| {
            has_identical_tenant(&context, &now, "shop", &fields(goal), no_password).unwrap()
        };
        assert_eq!(
            [found("goal: 2", false), found("goal: 3", false), found("goal: 2", true)],
            [true, false, false]
        );
    }

    /// With the default 0770, programs of users other than root could no longer use it.
    #[test]
    fn existing_directory_keeps_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let context = write_test_inventory(dir.path());
        let old = context.load_cluster().unwrap();
        let fields = ["name: shop", "clients: [cl]"].map(str::to_owned);
        let mut draft = draft_with_tenant(&context, &old, "shop", &fields, false).unwrap();
        set_mode(&mut draft, "shop", 0o755);
        draft.write_files().unwrap();
        let now = context.load_cluster().unwrap();
        assert_eq!(now.tenant("shop").map(|tenant| tenant.mode), Some(0o755));
        assert!(clusters_are_equal(&now, &draft.cluster), "what was planned is what is written");
        let again = [&fields[..], &[format_mode_line(0o755)]].concat();
        assert!(has_identical_tenant(&context, &now, "shop", &again, false).unwrap());
    }

    #[test]
    fn a_client_has_no_mount_of_the_root_during_or_after_its_tenancy() {
        let dir = tempfile::tempdir().unwrap();
        let context = write_test_inventory(dir.path());
        let text =
            starter::StarterInventory::default().render(&starter::generate_starter_secrets());
        fs::write(dir.path().join("i.yaml"), text).unwrap();
        let folders = || {
            let cluster = context.load_cluster().unwrap();
            Vec::from_iter(cluster.node("node7").unwrap().mounts.iter().map(|m| m.folder.clone()))
        };
        assert_eq!(folders(), ["/"]);

        let fields = ["name: shop", "clients: [node7]"].map(str::to_owned);
        let old = context.load_cluster().unwrap();
        draft_with_tenant(&context, &old, "shop", &fields, false).unwrap().write_files().unwrap();
        assert_eq!(folders(), ["/shop"]);

        remove_tenant_from_inventory(&context, "shop").unwrap();
        assert_eq!(folders(), [""; 0]);
        assert!(!dir.path().join("secrets/tenant-shop").exists());
    }
}
