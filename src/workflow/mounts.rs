//! Mounts on the clients as the master sees them, and those that are in use.

use std::time::Duration;

use crate::error::{Error, Result};
use crate::health::clients::{self, Row};
use crate::health::tenants;
use crate::inventory::model::{Node, Role};
use crate::inventory::rule;
use crate::playbook::plan::Plan;
use crate::report::format::clean;
use crate::step::{ClusterState, facts_of};
use crate::workflow::daemons::ask_master;
use crate::workflow::observe::look_until;
use crate::workflow::operation::Operation;

/// Longest time the master gets to see a mount that was made, or to forget one that is gone.
const SEEN_WITHIN: Duration = Duration::from_secs(30);

/// Looks until it is as wanted, or [`SEEN_WITHIN`] has passed.
pub fn until(operation: &mut Operation, well: impl Fn(&[Row]) -> bool) -> Vec<Row> {
    let cluster = operation.cluster;
    look_until(operation, SEEN_WITHIN, |seen| {
        let rows = clients::rows(cluster, &seen.report, &seen.state);
        (well(&rows), rows)
    })
}

/// Stops before a tenant's folder is made while a client uses the old one, which somebody renamed: it would find the new one, empty, after
/// its next boot.
pub fn refuse_renamed(operation: &mut Operation, state: &ClusterState, plan: &Plan) -> Result<()> {
    let cluster = operation.cluster;
    // A connection to an address that nobody has is answered after seconds, and costs the ssh connection.
    let serves = |node: &&Node| {
        facts_of(state, &node.name).is_some_and(|facts| facts.network.has(cluster.vip.address) && facts.moosefs.runs("mfsmaster"))
    };
    let makes_folders = plan.hosts.iter().any(|host| host.acts_in("tenants"));
    let Some(master) = cluster.with_role(Role::Master).find(serves).filter(|_| makes_folders) else { return Ok(()) };
    let Some(transport) = operation.fleet.slot(&master.name).open() else { return Ok(()) };
    let Ok((_, told)) = ask_master(cluster, &[cluster.vip.address], transport) else { return Ok(()) };
    let Some((tenant, node, folder)) = tenants::renamed(cluster, state, &told.sessions) else { return Ok(()) };
    let (name, wanted, folder) = (&tenant.name, &tenant.folder, clean(folder));
    Err(Error::refused(format!("the folder {wanted} of the tenant {name} was renamed to {folder}, and {} uses it", node.name))
        .hint(after_rename(name, &folder))
        .hint(format!("to start with an empty {wanted} instead, first run `mfsctl client umount --path {}`", tenant.mount)))
}

/// What to do about a tenant's folder that has another name now. Not every name can stand in an inventory.
fn after_rename(tenant: &str, folder: &str) -> String {
    let fits = rule::path(folder).is_ok();
    let or = if fits { format!(", or write `folder: {folder}` for {tenant} in the inventory") } else { String::new() };
    format!("rename it back{or}; then run this again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_is_advised_that_an_inventory_refuses() {
        assert!(after_rename("shop", "/shop-old").contains("`folder: /shop-old` for shop"));
        for folder in ["/Büro", "/客户", "/shop (old)"] {
            assert_eq!(after_rename("shop", folder), "rename it back; then run this again");
        }
    }
}
