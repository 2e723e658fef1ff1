//! The line of versions in the inventory follows an upgrade, once every node has the new one.

use super::state::UpgradeState;
use crate::context::Context;
use crate::error::Result;
use crate::health::upgrade;
use crate::inventory::model::{Cluster, VersionLine};
use crate::inventory::version_line;
use crate::report;
use crate::workflow::inventory_file;
use crate::workflow::operation::Operation;

/// `cluster` is what the upgrade went to, `written` what the inventory says.
pub fn follow(context: &Context, cluster: &Cluster, written: VersionLine) -> Result<()> {
    if cluster.moosefs.version == written {
        return Ok(());
    }
    let mut operation = Operation::new(context, cluster)?;
    let state = UpgradeState::look(&mut operation, None, false)?;
    let (old, new) = (written.word(), cluster.moosefs.version.word());
    let behind = upgrade::behind(cluster, &state.releases, cluster.moosefs.version);
    if !behind.is_empty() {
        report::say(&format!(
            "the inventory still says MooseFS {old}: {} still have it, or cannot be reached; continue with `mfsctl upgrade all --to {new}`",
            behind.join(", ")
        ));
        return Ok(());
    }
    let (path, text) = inventory_file::read(context)?;
    let changed = version_line::set(&text, new).filter(|text| {
        let loaded = inventory_file::load(context, &path, text.clone());
        loaded.is_ok_and(|loaded| inventory_file::same(&loaded.cluster, cluster))
    });
    let Some(changed) = changed else {
        report::say(&format!("every node has MooseFS {new}: write `version: {new}` under moosefs in {}", path.display()));
        return Ok(());
    };
    inventory_file::replace(&path, &changed)?;
    report::say(&format!(
        "the inventory now says `version: {new}` too; `mfsctl provision --dry-run` shows which other settings differ in {new}"
    ));
    Ok(())
}
