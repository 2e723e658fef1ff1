//! Waits for the master to see changes of client mounts, and protects tenant directories that are
//! in use. See [`wait_for_mounts`] and [`ensure_no_renamed_tenant_directory`].

use std::time::Duration;

use moosefs::protocol::ClientSession;
use remote::shell::shell_quote;

use crate::error::{Error, Result};
use crate::health::clients::{self, ClientMountStatus};
use crate::health::tenants;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::rule;
use crate::playbook::plan::ClusterPlan;
use crate::report::format::sanitize_line;
use crate::step::{ClusterState, facts_of};
use crate::workflow::daemons::query_master;
use crate::workflow::observe::observe_until;
use crate::workflow::operation::Operation;

/// Time within which the master must register a new mount, or drop one that is gone.
const MOUNT_CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Observes the cluster until the client mounts satisfy `is_expected` or `MOUNT_CHANGE_TIMEOUT`
/// expires. Returns their last observed state in either case.
pub fn wait_for_mounts(
    operation: &mut Operation,
    is_expected: impl Fn(&[ClientMountStatus]) -> bool,
) -> Vec<ClientMountStatus> {
    let cluster = operation.cluster;
    observe_until(operation, MOUNT_CHANGE_TIMEOUT, |snapshot| {
        let rows = clients::compare_client_mounts(cluster, &snapshot.report, &snapshot.state);
        (is_expected(&rows), rows)
    })
}

/// Refuses a plan that would create a tenant's directory while a client still uses the old one,
/// which was renamed. After its next boot that client would mount the new, empty directory. Also
/// refuses if that is possible and the master cannot be queried to rule it out.
pub fn ensure_no_renamed_tenant_directory(
    operation: &mut Operation,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> Result<()> {
    if !plan.hosts.iter().any(|host| host.has_work_in_stage("tenants")) {
        return Ok(());
    }
    check_mounted_tenant_directories(operation.cluster, state, || {
        query_client_sessions(operation, state)
    })
}

/// Queries the serving master for its client sessions. The error is the reason why it could not be
/// queried.
pub fn query_client_sessions(
    operation: &mut Operation,
    state: &ClusterState,
) -> std::result::Result<Vec<ClientSession>, String> {
    let cluster = operation.cluster;
    // Query only if a master holds the virtual IP. Connecting to an unassigned address takes
    // seconds to fail, and breaks the SSH connection.
    let serves = |node: &&Node| {
        facts_of(state, &node.name).is_some_and(|facts| {
            facts.network.has_address(cluster.vip.address) && facts.moosefs.is_running("mfsmaster")
        })
    };
    let master = cluster
        .nodes_with_role(NodeRole::Master)
        .find(serves)
        .ok_or("no master is known to be active")?;
    let transport = operation
        .fleet
        .slot(&master.name)
        .transport()
        .ok_or_else(|| format!("{}: no connection", master.name))?;
    let (_, report) = query_master(cluster, &[cluster.vip.address], transport)
        .map_err(|error| error.to_string())?;
    Ok(report.sessions)
}

/// Refuses unless the master's sessions show that no mounted directory of a tenant that would be
/// created was renamed. `query_sessions` is called only if there is such a mount.
fn check_mounted_tenant_directories(
    cluster: &Cluster,
    state: &ClusterState,
    query_sessions: impl FnOnce() -> std::result::Result<Vec<ClientSession>, String>,
) -> Result<()> {
    let Some(&(tenant, node)) = tenants::mounted_tenants_to_create(cluster, state).first() else {
        return Ok(());
    };
    let sessions = query_sessions().map_err(|reason| {
        let name = &tenant.name;
        let directory = &tenant.folder;
        let client = &node.name;
        Error::refused(format!(
            "cannot tell whether the directory {directory} of the tenant {name}, which {client} \
             uses, was renamed: {reason}"
        ))
        .hint("run this again when `mfsctl status` shows that the master answers")
        .hint("`mfsctl provision --skip tenants` does the rest")
    })?;

    let Some((tenant, node, directory)) =
        tenants::find_renamed_tenant_directory(cluster, state, &sessions)
    else {
        return Ok(());
    };

    let name = &tenant.name;
    let expected = &tenant.folder;
    let directory = sanitize_line(directory);
    Err(Error::refused(format!(
        "the directory {expected} of the tenant {name} was renamed to {directory}, and {} uses it",
        node.name
    ))
    .hint(renamed_directory_hint(name, &directory))
    .hint(format!(
        "to start with an empty {expected} instead, first run `mfsctl client umount --path {}`",
        shell_quote(&tenant.mount)
    )))
}

/// Returns the hint for a tenant's directory that was renamed to `new_path`. It suggests changing
/// the inventory only if that path is valid there.
fn renamed_directory_hint(tenant: &str, new_path: &str) -> String {
    let fits = rule::validate_tenant_folder(new_path).is_ok();
    let or = if fits {
        format!(", or write `folder: {new_path}` for {tenant} in the inventory")
    } else {
        String::new()
    };
    format!("rename it back{or}; then run this again")
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::error::ErrorKind;
    use crate::inventory::layout::moosefs::FSTAB;
    use crate::inventory::model::Tenant;
    use crate::step::testing::StepFixture;
    use crate::workflow::testing::{connected_fake_operation, fake_operation};

    #[test]
    fn a_mounted_tenant_directory_is_not_created_while_the_master_cannot_be_queried() {
        let mut world = StepFixture::new();
        let tenant = Tenant {
            name: "t".into(),
            folder: "/t".into(),
            clients: vec!["node7".into()],
            mount: "/mnt/t".into(),
            ..Tenant::default()
        };
        world.cluster.tenants.push(tenant);
        world.facts_mut("node1").tenants.directories = Some([].into());

        let check = |world: &StepFixture, mut operation: Operation| {
            check_mounted_tenant_directories(&world.cluster, &world.state, || {
                query_client_sessions(&mut operation, &world.state)
            })
        };
        let assert_refused = |result: Result<()>, reason: &str| {
            let error = result.unwrap_err();
            assert!(
                error.kind == ErrorKind::Refused
                    && error.message().contains(&format!("was renamed: {reason}")),
                "{}",
                error.message()
            );
        };

        let nodes = FakeConnector::new();
        check(&world, fake_operation(&nodes))
            .expect("a directory that nobody has mounted needs no master");
        world.add_mount("node7", "mfs#mfsmaster:9421", "/mnt/t", "fuse");
        world.set_file(
            "node7",
            FSTAB,
            "# mfsctl begin mounts\n\
             mfsmaster:/t /mnt/t moosefs rw 0 0\n\
             # mfsctl end mounts\n",
            0o644,
        );
        assert_refused(check(&world, fake_operation(&nodes)), "no master is known to be active");

        world.add_vip("node1");
        world.add_process("node1", "mfsmaster");
        assert_refused(check(&world, fake_operation(&nodes)), "node1: no connection");
        assert_refused(check(&world, connected_fake_operation(&nodes)), "172.16.0.47:9421");

        check_mounted_tenant_directories(&world.cluster, &world.state, || Ok(Vec::new()))
            .expect("no session uses another directory");
    }

    #[test]
    fn hint_does_not_suggest_a_path_that_the_inventory_rejects() {
        for folder in ["/shop-old", "/Büro", "/客户"] {
            let hint = renamed_directory_hint("shop", folder);
            assert!(hint.contains(&format!("`folder: {folder}` for shop")), "{hint}");
        }
        for folder in ["/shop,old", "/shop (old)"] {
            assert_eq!(
                renamed_directory_hint("shop", folder),
                "rename it back; then run this again"
            );
        }
    }
}
