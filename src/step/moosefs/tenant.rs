//! Tenants' directories, made through one mount of the whole file system that only root can reach.
//!
//! Whether they are there is seen through a mount of `/` on the same client, when there is one. Else a stamp
//! tells: a file naming what was made, written after it was. It counts for nothing while the cluster has no metadata.

use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::moosefs::TenantDir;
use crate::fact::takeover::master_port;
use crate::inventory::export;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Cluster, Export, Role, Tenant};
use crate::inventory::rule;
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon::script;
use crate::step::{Action, ClusterState, Outcome, Refusal, StepDef, View, facts_of};

const SCRIPT: &str = include_str!("../../../playbooks/files/mfs-tenants.sh");

pub const STEPS: &[StepDef] = &[
    StepDef { name: "tenants", about: "Directories of the tenants, with goal, trash time and quota", plan: tenants },
    StepDef { name: "tenant-forgotten", about: "Notes about removed tenants are deleted", plan: forgotten },
    StepDef { name: "tenant-deleted", about: "The directory of a tenant whose data is deleted", plan: |view| deleted(view).into() },
];

fn tenants(view: &View) -> Outcome {
    let all = &view.cluster.tenants;
    if all.is_empty() {
        return Outcome::Unchanged("the inventory has no tenants".to_owned());
    }
    let missing = missing(view.cluster, view.facts, view.state);
    if missing.is_empty() {
        return Outcome::Unchanged(format!("the directories of all {} tenants are there", all.len()));
    }
    make(view, &missing).map_or_else(Outcome::Refused, Outcome::Do)
}

/// Tenants whose directories are not as the inventory wants them, or not there, as far as the client with these facts can tell.
pub fn missing<'a>(cluster: &'a Cluster, facts: &HostFacts, state: &ClusterState) -> Vec<&'a Tenant> {
    let all = cluster.tenants.iter();
    let mode = |tenant: &Tenant| wanted_mode(cluster, state, tenant);
    let Some(seen) = &facts.moosefs.tenants else {
        let stamp = facts.files.content(layout::TENANTS_STAMP).filter(|_| has_metadata(cluster, state)).unwrap_or_default();
        let is_noted = |tenant: &Tenant| {
            let line = stamp_line(tenant, mode(tenant));
            stamp.lines().any(|l| l == line)
        };
        return all.filter(|t| facts.pending.contains(&doubt(t)) || !is_noted(t)).collect();
    };
    all.filter(|t| !seen.get(&t.folder).is_some_and(|dir| is_so(t, mode(t), dir))).collect()
}

/// Whether the cluster has saved metadata: without, every stamp is of an earlier one, and no directory is there yet.
fn has_metadata(cluster: &Cluster, state: &ClusterState) -> bool {
    let mut masters = cluster.with_role(Role::Master).filter_map(|n| facts_of(state, &n.name));
    masters.any(|f| f.moosefs.data.metadata().next().is_some())
}

/// Permissions that a tenant's directory is to have. `None`: it keeps its own, as the inventory has none, and it was there before its tenant:
/// programs may work in it, and not as root. Afterwards the stamp tells which directories are of that kind.
pub fn wanted_mode(cluster: &Cluster, state: &ClusterState, tenant: &Tenant) -> Option<u32> {
    if !tenant.keeps_mode {
        return Some(tenant.mode);
    }
    let facts = cluster.with_role(Role::Client).next().and_then(|first| facts_of(state, &first.name))?;
    let stamp = facts.files.content(layout::TENANTS_STAMP).unwrap_or_default();
    let noted = stamp.lines().find_map(|line| line.strip_prefix(tenant.folder.as_str())?.strip_prefix(' '));
    let is_ours = match (noted, &facts.moosefs.tenants) {
        (Some(mode), _) => !mode.starts_with('-'),
        (None, Some(seen)) => seen.get(&tenant.folder).is_none_or(|dir| dir.mode == tenant.mode),
        // The script sees whether it is there, and gives a new one the usual permissions.
        (None, None) => false,
    };
    is_ours.then_some(tenant.mode)
}

/// Tenants whose directories would be made through the client with these facts, unless they are there unseen.
pub fn to_make<'a>(cluster: &'a Cluster, facts: &HostFacts, state: &ClusterState) -> Vec<&'a Tenant> {
    let is_seen = |tenant: &Tenant| facts.moosefs.tenants.as_ref().is_some_and(|seen| seen.contains_key(&tenant.folder));
    missing(cluster, facts, state).into_iter().filter(|tenant| !is_seen(tenant)).collect()
}

/// Whether a tenant's directory has what the inventory wants, and these permissions, if any are wanted.
pub fn is_so(tenant: &Tenant, mode: Option<u32>, dir: &TenantDir) -> bool {
    let is_owner = |owner: &String, have: &String| have == owner || (!owner.contains(':') && have.split(':').next() == Some(owner));
    mode.is_none_or(|mode| dir.mode == mode)
        && tenant.owner.as_ref().is_none_or(|owner| is_owner(owner, &dir.ids) || is_owner(owner, &dir.names))
        && tenant.goal.is_none_or(|goal| dir.goal() == Some(goal))
        && tenant.class.as_ref().is_none_or(|class| dir.class.as_ref() == Some(class))
        && tenant.trashtime.is_none_or(|time| dir.trashtime == Some(time))
        && tenant.quota.is_none_or(|quota| dir.quota == Some(quota))
}

/// What is pending where a stamp is not to be trusted.
fn doubt(tenant: &Tenant) -> String {
    format!("tenant-{}:doubt", tenant.name)
}

/// Has a tenant's directory made though a stamp tells of it. This holds until the nodes are looked at again.
pub fn distrust_stamp(state: &mut ClusterState, tenant: &Tenant) {
    for facts in state.values_mut().flatten() {
        facts.pending.insert(doubt(tenant));
    }
}

fn stamp_line(tenant: &Tenant, mode: Option<u32>) -> String {
    let mode = mode.map_or_else(|| "-".to_owned(), octal);
    let mut line = format!("{} {mode} {}", tenant.folder, tenant.owner.as_deref().unwrap_or("-"));
    let class = if tenant.class.is_some() { "class" } else { "goal" };
    for (name, value) in [class, "trashtime", "quota"].into_iter().zip(settings(tenant)).filter(|(_, value)| !value.is_empty()) {
        line.push_str(&format!(" {name}={}", value.trim_start_matches("class ")));
    }
    line
}

fn octal(mode: u32) -> String {
    format!("{mode:04o}")
}

/// Goal or storage class, trash time and quota as the script takes them; empty for what is not set.
fn settings(tenant: &Tenant) -> [String; 3] {
    let text = |value: Option<u64>| value.map(|v| v.to_string()).unwrap_or_default();
    let class = tenant.class.as_ref().map(|name| format!("class {name}"));
    [class.unwrap_or_else(|| text(tenant.goal.map(u64::from))), text(tenant.trashtime.map(u64::from)), text(tenant.quota)]
}

fn make(view: &View, missing: &[&Tenant]) -> Result<Vec<Action>, Refusal> {
    let export = admin_export(view, missing.iter().any(|t| t.quota.is_some()))?;
    let mut arguments = vec![view.cluster.vip.name.clone(), master_port(view.cluster).to_string()];
    let names: Vec<&str> = missing.iter().map(|t| t.name.as_str()).collect();
    let mut title = format!("create the directories of {}", names.join(", "));
    let wanted = |tenant: &Tenant| wanted_mode(view.cluster, view.state, tenant);
    for tenant in missing {
        let mode = wanted(tenant);
        let found = view.facts.moosefs.tenants.as_ref().and_then(|seen| seen.get(&tenant.folder)).map(|dir| dir.mode);
        // Programs that do not run as root may lose access by that.
        if let Some((mode, found)) = mode.zip(found).filter(|(mode, found)| mode != found) {
            title += &format!("; {} gets the permissions {mode:04o} instead of {found:04o}", tenant.folder);
        }
        arguments.extend([tenant.folder.clone(), mode.map(octal).unwrap_or_default(), tenant.owner.clone().unwrap_or_default()]);
        arguments.extend(settings(tenant));
    }
    let mut actions = vec![Action::run(title, script(SCRIPT, &arguments)).input(options(export)).within(Duration::from_secs(180))];
    let lines = view.cluster.tenants.iter().map(|t| stamp_line(t, wanted(t)) + "\n").collect();
    actions.extend(file::ensure(view, stamp_file(lines))?);
    Ok(actions)
}

fn stamp_file(lines: String) -> ManagedFile {
    ManagedFile::new(layout::TENANTS_STAMP, lines).mode(0o600)
}

fn options(export: &Export) -> String {
    export.password.as_ref().map(|password| format!("mfspassword={}\n", password.expose())).unwrap_or_default()
}

/// The stamp names no tenant that the inventory does not have: were it to come back, its directory would be taken for made. What it tells of
/// the others stays: their directories may not be as the inventory wants them now.
fn forgotten(view: &View) -> Outcome {
    let Some(stamp) = view.facts.files.content(layout::TENANTS_STAMP) else {
        return Outcome::Unchanged("there are no notes about tenants here".to_owned());
    };
    let is_known = |line: &&str| view.cluster.tenants.iter().any(|t| line.split(' ').next() == Some(t.folder.as_str()));
    let lines: String = stamp.lines().filter(is_known).flat_map(|line| [line, "\n"]).collect();
    Outcome::planned(file::ensure(view, stamp_file(lines)), "the notes about tenants match the inventory")
}

/// Removes the directory of the tenant whose data the operator gave up, with all that is in it.
fn deleted(view: &View) -> Result<Outcome, Refusal> {
    let Some(folder) = &view.options.delete_folder else { return Ok(Outcome::Unchanged("its directory stays".to_owned())) };
    if folder == "/" || rule::path(folder).is_err() {
        return Ok(Outcome::refused(format!("{folder:?} cannot be removed"), "only a tenant's own folder can be removed"));
    }
    let export = admin_export(view, false)?;
    let arguments = [view.cluster.vip.name.clone(), master_port(view.cluster).to_string(), "--delete".to_owned(), folder.clone()];
    let action = Action::run(format!("remove {folder} and everything in it"), script(SCRIPT, &arguments));
    Ok(Outcome::Do(vec![action.input(options(export)).within(Duration::from_secs(3600))]))
}

/// The export through which this client may mount `/` as root.
fn admin_export<'a>(view: &View<'a>, quota: bool) -> Result<&'a Export, Refusal> {
    let (name, address) = (&view.node.name, view.node.address);
    let what = match quota {
        true => "to mount / as root and set quotas, so tenants' quotas cannot be set",
        false => "to mount / as root, so tenants' directories cannot be created",
    };
    export::for_folders(&view.cluster.exports, address, quota).ok_or_else(|| Refusal {
        found: format!("no export allows {name} ({address}) {what}"),
        fix: format!("add an export of / to {address} with {} (and a password)", export::needed(quota)),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fact::file::FileFact;
    use crate::fact::moosefs::MetaFile;
    use crate::step::testing::{World, actions, show, titles};

    #[test]
    fn the_passing_mount_is_where_the_list_of_clients_knows_it() {
        let assigned = |name: &str| SCRIPT.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default();
        assert_eq!(assigned("root").replace("$private", assigned("private")), layout::ADMIN_MOUNT);
    }

    fn world() -> World {
        let mut world = World::new();
        let tenant = |name: &str| Tenant {
            name: name.into(),
            folder: format!("/{name}"),
            owner: Some("1000:1000".into()),
            mode: 0o770,
            ..Tenant::default()
        };
        world.cluster.tenants = vec![tenant("business1"), tenant("business2")];
        world.resurvey();
        world
    }

    #[test]
    fn made_once_and_remembered() {
        let mut world = world();
        let outcome = world.act("node6", tenants);
        assert_eq!(actions(&outcome)[0].title, "create the directories of business1, business2");
        let text = show(&outcome);
        assert!(text.contains("mfsmaster 9421 /business1 0770 1000:1000 '' '' '' /business2 0770 1000:1000 '' '' ''"), "{text}");
        assert!(!text.contains("export-password") && text.contains("stdin: "), "{text}");
        assert_eq!(actions(&world.plan("node6", tenants)).len(), 1, "the stamp counts for nothing without metadata");
        world.facts("node1").moosefs.data.files.insert("metadata.mfs".into(), MetaFile::default());
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)));
        world.cluster.tenants[1].mode = 0o700;
        assert_eq!(actions(&world.plan("node6", tenants))[0].title, "create the directories of business2");
    }

    /// It was deleted, or came back from the trash as any folder does.
    #[test]
    fn a_directory_that_only_a_stamp_tells_of_is_made_again_when_asked_for() {
        let mut world = world();
        world.act("node6", tenants);
        world.facts("node1").moosefs.data.files.insert("metadata.mfs".into(), MetaFile::default());
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)));
        let asked = world.cluster.tenants[1].clone();
        distrust_stamp(&mut world.state, &asked);
        assert_eq!(titles(&world.plan("node6", tenants)), ["create the directories of business2"]);
        let dir = TenantDir { mode: 0o770, ids: "1000:1000".into(), ..TenantDir::default() };
        world.facts("node6").moosefs.tenants = Some(BTreeMap::from([("/business1".into(), dir.clone()), ("/business2".into(), dir)]));
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)), "it is seen");
    }

    #[test]
    fn what_a_mount_shows_outweighs_the_stamp() {
        let mut world = world();
        let dir = |mode| TenantDir { mode, ids: "1000:1000".into(), names: "u:g".into(), ..TenantDir::default() };
        world.facts("node6").moosefs.tenants = Some(BTreeMap::from([("/business1".into(), dir(0o770)), ("/business2".into(), dir(0o755))]));
        let title = "create the directories of business2; /business2 gets the permissions 0770 instead of 0755";
        assert_eq!(actions(&world.plan("node6", tenants))[0].title, title);
        world.cluster.tenants[1].mode = 0o755;
        world.cluster.tenants[1].owner = Some("u".into());
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)));
    }

    /// Programs may work in it, and not as root.
    #[test]
    fn a_directory_that_was_there_before_its_tenant_keeps_its_permissions() {
        let mut world = world();
        world.cluster.tenants.iter_mut().for_each(|tenant| (tenant.keeps_mode, tenant.owner) = (true, None));
        assert!(show(&world.plan("node6", tenants)).contains(" /business1 '' "), "the volume may only not be mounted yet");
        world.facts("node1").moosefs.data.files.insert("metadata.mfs".into(), MetaFile::default());
        let unseen = world.settle("node6", tenants);
        assert!(show(&unseen).contains(" /business1 '' '' '' '' '' /business2 '' "), "the script looks whether it is there");
        world.facts("node6").files.insert(layout::TENANTS_STAMP, FileFact::Missing);
        let dir = |name: &str, mode| (format!("/{name}"), TenantDir { mode, ..TenantDir::default() });
        world.facts("node6").moosefs.tenants = Some([dir("business1", 0o755)].into());
        assert_eq!(actions(&world.act("node6", tenants))[0].title, "create the directories of business2");
        world.facts("node6").moosefs.tenants = Some([dir("business1", 0o755), dir("business2", 0o770)].into());
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)));
        world.facts("node6").moosefs.tenants = Some([dir("business1", 0o750), dir("business2", 0o755)].into());
        let title = "create the directories of business2; /business2 gets the permissions 0770 instead of 0755";
        assert_eq!(actions(&world.plan("node6", tenants))[0].title, title, "that one was made by mfsctl");
    }

    #[test]
    fn goal_trash_time_and_quota_are_set_once_and_a_quota_needs_admin() {
        let mut world = world();
        world.cluster.tenants.truncate(1);
        world.cluster.tenants[0] =
            Tenant { goal: Some(2), trashtime: Some(3600), quota: Some(1 << 30), ..world.cluster.tenants[0].clone() };
        assert!(matches!(world.plan("node6", tenants), Outcome::Refused(r) if r.found.contains("set quotas") && r.fix.contains("admin")));
        world.cluster.exports[0].options.push("admin".into());
        let text = show(&world.plan("node6", tenants));
        assert!(text.contains("0770 1000:1000 2 3600 1073741824") && text.contains("goal=2 trashtime=3600 quota=1073741824"), "{text}");
        let mut dir =
            TenantDir { mode: 0o770, ids: "1000:1000".into(), class: Some("2CP".into()), trashtime: Some(3600), ..TenantDir::default() };
        world.facts("node6").moosefs.tenants = Some(BTreeMap::from([("/business1".into(), dir.clone())]));
        assert_eq!(actions(&world.plan("node6", tenants))[0].title, "create the directories of business1");
        dir.quota = Some(1 << 30);
        world.facts("node6").moosefs.tenants = Some(BTreeMap::from([("/business1".into(), dir)]));
        assert!(matches!(world.plan("node6", tenants), Outcome::Unchanged(_)));
    }

    #[test]
    fn what_goes_is_forgotten_and_only_what_was_given_up_is_removed() {
        let mut world = world();
        assert!(matches!(world.plan("node6", forgotten), Outcome::Unchanged(_)));
        world.act("node6", tenants);
        world.cluster.tenants[0].quota = Some(1 << 30);
        assert!(matches!(world.plan("node6", forgotten), Outcome::Unchanged(_)), "the quota is not set yet");
        world.cluster.tenants.truncate(1);
        assert!(!show(&world.plan("node6", forgotten)).contains("business2"));
        assert!(matches!(world.plan("node6", deleted), Outcome::Unchanged(_)));
        world.options.delete_folder = Some("/business2".into());
        assert!(show(&world.plan("node6", deleted)).contains("9421 --delete /business2"));
        for wrong in ["/", "business2", "/a/../b", ""] {
            world.options.delete_folder = Some(wrong.into());
            assert!(matches!(world.plan("node6", deleted), Outcome::Refused(_)), "{wrong}");
        }
    }

    #[test]
    fn without_an_export_for_root_it_is_refused() {
        let mut world = world();
        world.cluster.exports[0].network = "10.0.0.0/8".into();
        let outcome = world.plan("node6", tenants);
        assert!(matches!(&outcome, Outcome::Refused(r) if r.found.contains("node6 (172.16.0.11)")), "{outcome:?}");
        world.cluster.exports[0].network = "*".into();
        world.cluster.exports[0].options = vec!["rw".into()];
        assert!(matches!(world.plan("node6", tenants), Outcome::Refused(_)));
    }
}
