//! The steps that create and delete tenants' directories, through the node program on the active
//! master. The entry point is [`STEPS`].

use std::collections::BTreeMap;
use std::time::Duration;

use moosefs::protocol::files::{DirectorySettings, DirectoryState};
use serde_json::json;

use crate::fact::tenants::node_with_owner_names;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::model::{Cluster, NodeRole, Tenant};
use crate::inventory::rule;
use crate::plural::format_all;
use crate::step::node_program::ensure_program_for_other_roles;
use crate::step::{
    ActionImpact, ClusterState, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView,
    facts_of,
};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "tenants",
        description: "Directories of the tenants, with goal, trash time and quota",
        plan: |view| plan_tenant_directories(view).into(),
    },
    StepDefinition {
        name: "tenant-deleted",
        description: "The directory of a tenant whose data is deleted",
        plan: |view| plan_delete_tenant_directory(view).into(),
    },
];

/// Plans `tenants`: creates or updates the directories that are missing or differ from the
/// inventory.
fn plan_tenant_directories(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let StepView { cluster, state, .. } = *view;
    if cluster.tenants.is_empty() {
        return Ok(StepOutcome::Unchanged("the inventory has no tenants".to_owned()));
    }
    let tenants = tenants_needing_update(cluster, state);
    if tenants.is_empty() {
        let all = format_all(cluster.tenants.len(), "tenant");
        return Ok(StepOutcome::Unchanged(format!("the directories of {all} exist")));
    }

    let names = Vec::from_iter(tenants.iter().map(|tenant| tenant.name.as_str()));
    let mut title = format!("create the directories of {}", names.join(", "));
    let mut argv = Vec::from([HA_PROGRAM, "tenants", "apply"].map(str::to_owned));
    let mut changes_permissions = false;
    for tenant in tenants {
        let current = observed_directories(cluster, state).and_then(|all| all.get(&tenant.folder));
        let (settings, is_owner_known) = directory_settings(cluster, state, tenant);
        if !is_owner_known && current.is_none() {
            return Err(unknown_owner_refusal(cluster, tenant));
        }

        // Programs that do not run as root may lose access through this change.
        if let (Some(new), Some(DirectoryState { mode: old, .. })) = (settings.mode, current)
            && new != *old
        {
            title +=
                &format!("; {} gets the permissions {new:04o} instead of {old:04o}", tenant.folder);
            changes_permissions = true;
        }
        argv.push(json!(settings).to_string());
    }

    let mut apply = HostAction::run(title, argv).with_timeout(Duration::from_secs(240));
    if changes_permissions {
        apply = apply.with_impact(ActionImpact::Interrupts);
    }
    with_current_program(view, apply)
}

/// Returns the tenants' directories that exist, or `None` if no master has reported them.
pub fn observed_directories<'a>(
    cluster: &Cluster,
    state: &'a ClusterState,
) -> Option<&'a BTreeMap<String, DirectoryState>> {
    let mut masters = cluster.nodes_with_role(NodeRole::Master);
    masters.find_map(|master| facts_of(state, &master.name)?.tenants.directories.as_ref())
}

/// Returns the tenants whose directories are missing or differ from the inventory. If no master has
/// reported the directories, those are all tenants that no client has mounted.
pub fn tenants_needing_update<'a>(cluster: &'a Cluster, state: &ClusterState) -> Vec<&'a Tenant> {
    let directories = observed_directories(cluster, state);
    let is_current = |tenant: &Tenant| match directories {
        Some(directories) => directories.get(&tenant.folder).is_some_and(|directory| {
            directory.satisfies(&directory_settings(cluster, state, tenant).0)
        }),
        None => {
            let mut clients = tenant.clients.iter().filter_map(|name| facts_of(state, name));
            clients.any(|facts| facts.client_mount(&tenant.mount).is_some())
        }
    };
    cluster.tenants.iter().filter(|tenant| !is_current(tenant)).collect()
}

/// Returns what a tenant's directory should be like, and whether the ids of its owner are known.
/// Without them, the owner stays.
fn directory_settings(
    cluster: &Cluster,
    state: &ClusterState,
    tenant: &Tenant,
) -> (DirectorySettings, bool) {
    let names = facts_of(state, &node_with_owner_names(cluster).name).map(|facts| &facts.tenants);
    let resolve = |name: &str, ids: Option<&BTreeMap<String, u32>>| {
        name.parse().ok().or_else(|| ids?.get(name).copied())
    };
    let mut owner = tenant.owner.iter().flat_map(|owner| owner.split(':'));
    let uid = owner.next().map(|user| resolve(user, names.map(|names| &names.users)));
    let gid = owner.next().map(|group| resolve(group, names.map(|names| &names.groups)));

    let settings = DirectorySettings {
        path: tenant.folder.clone(),
        mode: (!tenant.keeps_mode).then_some(tenant.mode as u16),
        uid: uid.flatten(),
        gid: gid.flatten(),
        goal: tenant.goal,
        class: tenant.class.clone(),
        trashtime: tenant.trashtime,
        quota: tenant.quota,
    };
    (settings, uid != Some(None) && gid != Some(None))
}

fn unknown_owner_refusal(cluster: &Cluster, tenant: &Tenant) -> StepRefusal {
    let node = &node_with_owner_names(cluster).name;
    let owner = tenant.owner.as_deref().unwrap_or_default();
    StepRefusal {
        found: format!("{node} has not reported the ids of {owner}, who owns {}", tenant.folder),
        fix: format!(
            "create that user and group on {node} and include it in the run, or write the owner as \
             uid:gid"
        ),
    }
}

/// Plans `tenant-deleted`: recursively deletes the directory of the tenant whose data the operator
/// agreed to delete.
fn plan_delete_tenant_directory(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let Some(directory) = &view.options.tenant_directory_to_delete else {
        return Ok(StepOutcome::Unchanged("the tenant's directory is kept".to_owned()));
    };
    if directory == "/" || rule::validate_tenant_folder(directory).is_err() {
        return Ok(StepOutcome::refused(
            format!("{directory:?} cannot be removed"),
            "only a tenant's own directory can be removed",
        ));
    }

    let title = format!("remove {directory} and everything in it");
    let delete = HostAction::run(title, [HA_PROGRAM, "tenants", "delete", directory]);
    with_current_program(view, delete.with_timeout(Duration::from_secs(3600)))
}

/// Returns `action`, after a check of the node program unless that is known to be current.
fn with_current_program(view: &StepView, action: HostAction) -> Result<StepOutcome, StepRefusal> {
    let check = ensure_program_for_other_roles(view)?;
    Ok(StepOutcome::Actions(check.into_iter().chain([action]).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, action_argv, planned_actions, step_planner};

    fn cluster_with_two_tenants() -> StepFixture {
        let mut world = StepFixture::new();
        let tenant = |name: &str| Tenant {
            name: name.into(),
            folder: format!("/{name}"),
            mode: 0o770,
            clients: vec!["node7".into()],
            mount: format!("/mnt/{name}"),
            ..Tenant::default()
        };
        world.cluster.tenants = vec![tenant("a"), tenant("b")];
        world.resurvey();
        world
    }

    /// Lets the active master report these directories, each with its permissions.
    fn report_directories(world: &mut StepFixture, directories: &[(&str, u16)]) {
        let state = |mode| DirectoryState { mode, class: "2".into(), ..Default::default() };
        let states = directories.iter().map(|(path, mode)| ((*path).to_owned(), state(*mode)));
        world.facts_mut("node1").tenants.directories = Some(states.collect());
    }

    /// Returns the action that changes directories, or `None` if there is nothing to do.
    fn planned(world: &StepFixture) -> Option<HostAction> {
        match world.plan("node1", step_planner("tenants")) {
            StepOutcome::Unchanged(_) => None,
            outcome => planned_actions(&outcome).last().cloned(),
        }
    }

    fn first_settings(world: &StepFixture) -> DirectorySettings {
        serde_json::from_str(&action_argv(&planned(world).unwrap())[3]).unwrap()
    }

    #[test]
    fn only_missing_and_differing_directories_are_changed() {
        let mut world = cluster_with_two_tenants();
        report_directories(&mut world, &[("/a", 0o770)]);
        assert_eq!(planned(&world).unwrap().title, "create the directories of b");

        report_directories(&mut world, &[("/a", 0o770), ("/b", 0o755)]);
        let action = planned(&world).unwrap();
        assert!(action.title.ends_with("/b gets the permissions 0770 instead of 0755"));
        assert_eq!(action.impact(), Some(ActionImpact::Interrupts));

        report_directories(&mut world, &[("/a", 0o770), ("/b", 0o770)]);
        world.cluster.tenants[0].goal = Some(2);
        assert!(planned(&world).is_none());

        world.cluster.tenants[0].quota = Some(1 << 30);
        assert_eq!(first_settings(&world).quota, Some(1 << 30));
    }

    /// Programs that do not run as root may be working in the directory.
    #[test]
    fn a_directory_keeps_its_permissions_if_the_inventory_gives_none() {
        let mut world = cluster_with_two_tenants();
        world.cluster.tenants.iter_mut().for_each(|tenant| tenant.keeps_mode = true);
        assert_eq!(first_settings(&world).mode, None);

        report_directories(&mut world, &[("/a", 0o755), ("/b", 0o700)]);
        assert!(planned(&world).is_none());
    }

    #[test]
    fn a_mounted_directory_exists_even_if_no_master_answers() {
        let mut world = cluster_with_two_tenants();
        world.add_mount("node7", "mfs#mfsmaster:9421", "/mnt/a", "fuse");

        assert_eq!(planned(&world).unwrap().title, "create the directories of b");
    }

    #[test]
    fn an_owner_is_resolved_on_the_first_client_and_needed_only_for_a_new_directory() {
        let mut world = cluster_with_two_tenants();
        world.cluster.tenants[0].owner = Some("joe:100".into());
        world.facts_mut("node1").tenants.users.insert("joe".into(), 7);
        assert!(matches!(world.plan("node1", step_planner("tenants")), StepOutcome::Refused(_)));

        world.facts_mut("node6").tenants.users.insert("joe".into(), 1000);
        let settings = first_settings(&world);
        assert_eq!((settings.uid, settings.gid), (Some(1000), Some(100)));

        world.cluster.tenants[0].owner = Some("joe".into());
        world.state.insert("node6".into(), Err("no route".into()));
        report_directories(&mut world, &[("/a", 0o770), ("/b", 0o770)]);
        assert!(planned(&world).is_none());
    }

    #[test]
    fn data_is_deleted_only_on_request_and_only_in_a_tenants_directory() {
        let mut world = cluster_with_two_tenants();
        let plan = |world: &StepFixture| world.plan("node1", step_planner("tenant-deleted"));
        assert!(matches!(plan(&world), StepOutcome::Unchanged(_)));

        world.options.tenant_directory_to_delete = Some("/b".into());
        let outcome = plan(&world);
        let delete = planned_actions(&outcome).last().unwrap();
        assert_eq!(action_argv(delete)[1..], ["tenants", "delete", "/b"]);

        for wrong in ["/", "b", "/a/../b", ""] {
            world.options.tenant_directory_to_delete = Some(wrong.into());
            assert!(matches!(plan(&world), StepOutcome::Refused(_)), "{wrong}");
        }
    }
}
