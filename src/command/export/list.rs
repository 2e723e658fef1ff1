//! `mfsctl export list`: shows the exports with the mounts that use them. The entry point is
//! [`run_export_list`].

use moosefs::protocol::{ClientSession, ExportEntry, MasterReport};
use serde::Serialize;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::fact::unmanaged::draft::is_loaded_as;
use crate::health::access::is_connected_mount;
use crate::inventory::export::allows_mount;
use crate::inventory::model::{Cluster, ExportRule};
use crate::inventory::rule::format_range;
use crate::report::format::sanitize_line;
use crate::report::table::{CellTone, TableCell, plain_cell};
use crate::report::{self, table};
use crate::workflow::observe;

/// An export of the inventory, or one that only the master has.
#[derive(Debug, Serialize)]
struct ExportRow<'a> {
    path: String,
    networks: Vec<String>,
    /// Whether the networks follow from the inventory's machines.
    implicit: bool,
    options: Vec<String>,
    password: bool,
    in_inventory: bool,
    /// Whether the master has loaded it, or `None` if that is not known.
    in_effect: Option<bool>,
    /// `None` if the master does not answer.
    mounts: Option<Vec<&'a ClientSession>>,
}

/// Runs `mfsctl export list`. Fails unless the master has exactly the inventory's exports.
pub fn run_export_list(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let status = observe::collect_status_report(context, &cluster);
    let rows = list_exports(&cluster, status.master_report());

    if context.is_json() {
        report::print_json(&serde_json::json!({ "cluster": cluster.name, "exports": rows }));
    } else {
        let headers = ["path", "who may mount", "options", "password", "state", "mounted by"];
        let cells = Vec::from_iter(rows.iter().map(|row| row.cells(&cluster)));
        let width = table::terminal_width();
        report::print_data(&table::render_table_within(
            "Exports",
            &headers,
            &cells,
            context.color,
            width,
        ));
    }

    if status.master_report().is_none() {
        return Err(Error::failed("the master does not answer, so its mounts are not known")
            .hint("`mfsctl status` shows what cannot be reached, and what to do about it"));
    }
    if rows.iter().any(|row| !row.in_inventory || row.in_effect == Some(false)) {
        return Err(Error::failed("the master has other exports than the inventory")
            .hint("`mfsctl provision --dry-run --diff` shows the difference"));
    }
    Ok(())
}

/// Returns the inventory's exports, followed by those that only the master has. mfsctl's own are
/// left out.
fn list_exports<'a>(cluster: &Cluster, master: Option<&'a MasterReport>) -> Vec<ExportRow<'a>> {
    let loaded = master.and_then(|master| master.exports.as_deref());
    let known = [cluster.exports.clone(), cluster.own_exports()].concat();
    let is_unknown = |entry: &&ExportEntry| !known.iter().any(|export| is_loaded_as(export, entry));
    let unknown = loaded.into_iter().flatten().filter(is_unknown).map(export_from_entry);
    let lines = Vec::from_iter(cluster.exports.iter().cloned().chain(unknown));

    let is_same_export = |first: &ExportRule, next: &ExportRule| {
        first.is_implicit && *next == first.for_network(&next.network)
    };
    let exports = Vec::from_iter(lines.chunk_by(is_same_export));
    let mut rows = Vec::from_iter(exports.iter().map(|lines| ExportRow {
        path: lines[0].path.clone(),
        networks: lines.iter().map(|line| line.network.clone()).collect(),
        implicit: lines[0].is_implicit,
        options: lines[0].options.clone(),
        password: lines[0].password.is_some(),
        in_inventory: cluster.exports.contains(&lines[0]),
        in_effect: loaded.map(|loaded| {
            let is_loaded = |line| loaded.iter().any(|entry| is_loaded_as(line, entry));
            !cluster.exports.contains(&lines[0]) || lines.iter().all(is_loaded)
        }),
        mounts: master.map(|_| Vec::new()),
    }));

    let sessions = master.into_iter().flat_map(|master| &master.sessions);
    for session in sessions.filter(|session| is_connected_mount(session)) {
        let admits = |line: &ExportRule| allows_mount(line, session.address, &session.directory);
        let admitting = rows.iter_mut().zip(&exports).filter(|(_, lines)| lines.iter().any(admits));
        let best = admitting.max_by_key(|(row, lines)| {
            let has_same_rights = lines[0].rights().write != session.options.read_only;
            (row.in_effect, has_same_rights, row.path.len())
        });
        if let Some((row, _)) = best {
            row.mounts.get_or_insert_default().push(session);
        }
    }
    rows
}

/// Converts an export that the master reports, with its main options. The password is not reported,
/// so an empty one stands for it.
fn export_from_entry(entry: &ExportEntry) -> ExportRule {
    let is_for_all = entry.from.is_unspecified() && entry.to.is_broadcast();
    let network = if is_for_all { "*".to_owned() } else { format_range(entry.from, entry.to) };

    let mut options = vec![if entry.options.read_only { "ro" } else { "rw" }.to_owned()];
    options.extend(entry.all_dirs.then(|| "alldirs".to_owned()));
    options.extend(entry.options.admin.then(|| "admin".to_owned()));

    let password = entry.password.then(|| crate::inventory::secret::Secret::new(""));
    ExportRule::new(Some(network), entry.path.clone(), options, password)
}

impl ExportRow<'_> {
    fn cells(&self, cluster: &Cluster) -> Vec<TableCell> {
        let origin = self.implicit.then(|| "machines of the inventory:".to_owned());
        let networks = Vec::from_iter(origin.into_iter().chain(self.networks.iter().cloned()));
        let (state, tone) = match (self.in_inventory, self.in_effect) {
            (false, _) => ("NOT IN THE INVENTORY", CellTone::Bad),
            (true, Some(false)) => ("NOT APPLIED", CellTone::Bad),
            (true, Some(true)) => ("in effect", CellTone::Good),
            (true, None) => ("not known", CellTone::Dim),
        };

        let describe = |session: &&ClientSession| {
            let node = cluster.node_at(session.address).map(|node| node.name.clone());
            let machine = node.unwrap_or_else(|| session.address.to_string());
            sanitize_line(&format!("{machine}: {}", session.mount_point))
        };
        let mounts = match self.mounts.as_deref() {
            None => "not known".to_owned(),
            Some([]) => "-".to_owned(),
            Some(mounts) => Vec::from_iter(mounts.iter().map(describe)).join("\n"),
        };

        vec![
            plain_cell(sanitize_line(&self.path)),
            plain_cell(networks.join("\n")),
            plain_cell(self.options.join(",")),
            plain_cell(if self.password { "yes" } else { "no" }),
            (state.to_owned(), tone),
            plain_cell(mounts),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::testing::{client_session, healthy_master_report};
    use crate::step::testing::reference_cluster;

    fn export_to_everybody() -> ExportEntry {
        ExportEntry {
            from: Ipv4Addr::UNSPECIFIED,
            to: Ipv4Addr::BROADCAST,
            path: "/".into(),
            all_dirs: true,
            password: false,
            options: Default::default(),
            restrictions: Vec::new(),
        }
    }

    #[test]
    fn an_export_that_only_the_master_has_is_listed_with_its_mounts() {
        let mut cluster = reference_cluster();
        cluster.exports.truncate(1);
        let session =
            ClientSession { directory: "/a".into(), ..client_session([10, 9, 0, 1].into(), 1) };
        let master = MasterReport {
            exports: Some(vec![export_to_everybody()]),
            sessions: vec![session],
            ..healthy_master_report()
        };

        let rows = list_exports(&cluster, Some(&master));
        let summary = rows.iter().map(|row| {
            (
                row.networks.concat(),
                row.in_inventory,
                row.in_effect,
                row.mounts.iter().flatten().count(),
            )
        });
        assert_eq!(
            Vec::from_iter(summary),
            [("172.16.0.0/24".into(), true, Some(false), 0), ("*".into(), false, Some(true), 1)]
        );
    }

    #[test]
    fn an_export_whose_options_differ_on_the_master_is_not_in_effect() {
        let mut cluster = reference_cluster();
        let options = ["rw", "alldirs", "maproot=0:0"].map(str::to_owned).into();
        cluster.exports = vec![ExportRule::new(Some("*".into()), "/".into(), options, None)];
        let in_effect = |admin: bool| {
            let mut entry = export_to_everybody();
            entry.options.admin = admin;
            let master = MasterReport { exports: Some(vec![entry]), ..healthy_master_report() };
            list_exports(&cluster, Some(&master))[0].in_effect
        };

        assert_eq!([false, true].map(in_effect), [Some(true), Some(false)]);
    }

    #[test]
    fn without_the_master_nothing_counts_as_unmounted() {
        let rows = list_exports(&reference_cluster(), None);

        assert!(rows.iter().all(|row| row.mounts.is_none() && row.in_effect.is_none()));
    }
}
