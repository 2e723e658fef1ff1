//! Updates the MooseFS release line in the inventory once every node has been upgraded to it. The
//! entry point is [`update_inventory_version`].

use super::state::UpgradeState;
use crate::context::CommandContext;
use crate::error::Result;
use crate::health::upgrade;
use crate::inventory::model::{Cluster, VersionLine};
use crate::inventory::version_line;
use crate::report;
use crate::workflow::inventory_copy::store_edited_inventory_copy;
use crate::workflow::inventory_file;
use crate::workflow::operation::Operation;

/// Writes the release line of `cluster`, which is the upgrade's target, to the inventory if it
/// differs from `inventory_line` and every node has it.
///
/// If some nodes are behind or the file cannot be edited safely, it only prints what the operator
/// should do.
pub fn update_inventory_version(
    context: &CommandContext,
    cluster: &Cluster,
    inventory_line: VersionLine,
) -> Result<()> {
    if cluster.moosefs.version == inventory_line {
        return Ok(());
    }
    let mut operation = Operation::new(context, cluster)?;
    let state = UpgradeState::observe(&mut operation, None, false)?;
    let old = inventory_line.as_str();
    let new = cluster.moosefs.version.as_str();
    let behind = upgrade::nodes_not_on_line(cluster, &state.releases, cluster.moosefs.version);
    if !behind.is_empty() {
        report::print_message(&format!(
            "the inventory still says MooseFS {old}: {} still have it, or cannot be reached; \
             continue with `mfsctl upgrade all --to-version {new}`",
            behind.join(", ")
        ));
        return Ok(());
    }

    let (path, text) = inventory_file::read_inventory_for_edit(context)?;
    let changed = version_line::replace_moosefs_version(&text, new).filter(|text| {
        let loaded = inventory_file::load_draft(context, &path, text.clone());
        loaded.is_ok_and(|loaded| inventory_file::clusters_are_equal(&loaded.cluster, cluster))
    });
    let Some(changed) = changed else {
        report::print_message(&format!(
            "every node has MooseFS {new}: write `version: {new}` under moosefs in {}",
            path.display()
        ));
        return Ok(());
    };

    inventory_file::replace_inventory(&path, &changed)?;
    store_edited_inventory_copy(&mut operation);
    report::print_message(&format!(
        "the inventory now says `version: {new}` too; `mfsctl provision --dry-run` shows which \
         other settings differ in {new}"
    ));
    Ok(())
}
