//! Waits for the master to see changes of client mounts, and protects tenant directories that are in use. See [`wait_for_mounts`] and
//! [`ensure_no_renamed_tenant_directory`].

use std::time::Duration;

use crate::error::{Error, Result};
use crate::health::clients::{self, ClientMountStatus};
use crate::health::tenants;
use crate::inventory::model::{Node, NodeRole};
use crate::inventory::rule;
use crate::playbook::plan::ClusterPlan;
use crate::report::format::sanitize_line;
use crate::step::{ClusterState, facts_of};
use crate::workflow::daemons::query_master;
use crate::workflow::observe::observe_until;
use crate::workflow::operation::Operation;

/// Time within which the master must register a new mount, or drop one that is gone.
const MOUNT_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Observes the cluster until the client mounts satisfy `is_expected` or `MOUNT_CHANGE_TIMEOUT` expires. Returns their last observed state
/// in either case.
pub fn wait_for_mounts(operation: &mut Operation, is_expected: impl Fn(&[ClientMountStatus]) -> bool) -> Vec<ClientMountStatus> {
    let cluster = operation.cluster;
    observe_until(operation, MOUNT_CHANGE_TIMEOUT, |snapshot| {
        let rows = clients::compare_client_mounts(cluster, &snapshot.report, &snapshot.state);
        (is_expected(&rows), rows)
    })
}

/// Refuses a plan that would create a tenant's directory while a client still uses the old one, which was renamed. After its next boot that
/// client would mount the new, empty directory.
pub fn ensure_no_renamed_tenant_directory(operation: &mut Operation, state: &ClusterState, plan: &ClusterPlan) -> Result<()> {
    let cluster = operation.cluster;
    // Query only if a master holds the virtual IP. Connecting to an unassigned address takes seconds to fail, and breaks the SSH
    // connection.
    let serves = |node: &&Node| {
        facts_of(state, &node.name)
            .is_some_and(|facts| facts.network.has_address(cluster.vip.address) && facts.moosefs.is_running("mfsmaster"))
    };
    let creates_directories = plan.hosts.iter().any(|host| host.has_work_in_stage("tenants"));
    let Some(master) = cluster.nodes_with_role(NodeRole::Master).find(serves).filter(|_| creates_directories) else { return Ok(()) };
    let Some(transport) = operation.fleet.slot(&master.name).transport() else { return Ok(()) };
    let Ok((_, report)) = query_master(cluster, &[cluster.vip.address], transport) else { return Ok(()) };
    let Some((tenant, node, directory)) = tenants::find_renamed_tenant_directory(cluster, state, &report.sessions) else { return Ok(()) };
    let (name, expected, directory) = (&tenant.name, &tenant.folder, sanitize_line(directory));
    Err(Error::refused(format!("the folder {expected} of the tenant {name} was renamed to {directory}, and {} uses it", node.name))
        .hint(renamed_directory_hint(name, &directory))
        .hint(format!("to start with an empty {expected} instead, first run `mfsctl client umount --path {}`", tenant.mount)))
}

/// Returns the hint for a tenant's directory that was renamed to `new_path`. It suggests changing the inventory only if that path is valid
/// there.
fn renamed_directory_hint(tenant: &str, new_path: &str) -> String {
    let fits = rule::validate_path(new_path).is_ok();
    let or = if fits { format!(", or write `folder: {new_path}` for {tenant} in the inventory") } else { String::new() };
    format!("rename it back{or}; then run this again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_does_not_suggest_a_path_that_the_inventory_rejects() {
        assert!(renamed_directory_hint("shop", "/shop-old").contains("`folder: /shop-old` for shop"));
        for folder in ["/Büro", "/客户", "/shop (old)"] {
            assert_eq!(renamed_directory_hint("shop", folder), "rename it back; then run this again");
        }
    }
}
