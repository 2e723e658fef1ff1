//! Tenants as the inventory wants them and as they are; and whom a change of their exports would cut off.

use serde::Serialize;

use super::ClusterReport;
use super::clients::{Row, State};
use crate::fact::handmade::config;
use crate::fact::moosefs::TenantDir;
use crate::inventory::export;
use crate::inventory::layout::moosefs::EXPORTS_CFG;
use crate::inventory::model::{Cluster, Node, Role, Tenant};
use crate::protocol::Session;
use crate::step::moosefs::client::was_mounted_with;
use crate::step::moosefs::tenant::to_make;
use crate::step::{ClusterState, active_master, facts_of};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Standing<'a> {
    /// As the inventory has it.
    pub tenant: &'a Tenant,
    /// Whether its directory is there; `None` when no mount of `/` on the first client shows it.
    pub directory: Option<bool>,
    /// Goal as found, where the inventory sets something.
    pub goal: Option<u8>,
    /// Storage class as found, where the inventory sets something.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// Trash time as found, seconds.
    pub trashtime: Option<u32>,
    /// Hard limit as found, bytes; 0: there is none.
    pub quota: Option<u64>,
    /// Whether the master exports its folder; `None` when it does not say.
    pub exported: Option<bool>,
    /// Whether that export asks for a password.
    pub password: Option<bool>,
    /// Whether the inventory has a password for it.
    #[serde(skip)]
    pub locked: bool,
    pub mounts: Vec<&'a Row>,
}

impl Standing<'_> {
    /// Whether something is surely missing, or not as wanted.
    pub fn is_unhealthy(&self) -> bool {
        let unhealthy = |m: &&Row| m.state.is_unhealthy() && m.state != State::Unknown;
        let open = self.locked && self.password == Some(false);
        self.directory == Some(false) || self.exported == Some(false) || open || self.differs() || self.mounts.iter().any(unhealthy)
    }

    /// Whether a setting was found that is another than the wanted one.
    fn differs(&self) -> bool {
        let Tenant { goal, class, trashtime, quota, .. } = self.tenant;
        let other = |wanted: Option<u64>, found: Option<u64>| wanted.zip(found).is_some_and(|(wanted, found)| wanted != found);
        self.class.is_some() && (goal.is_some() && *goal != self.goal || class.is_some() && *class != self.class)
            || other(trashtime.map(u64::from), self.trashtime.map(u64::from))
            || other(*quota, self.quota)
    }

    /// Whether a client of it could not be asked.
    pub fn is_unknown(&self) -> bool {
        self.mounts.iter().any(|m| m.state == State::Unknown)
    }
}

/// All tenants, in the inventory's order.
pub fn standings<'a>(cluster: &'a Cluster, report: &ClusterReport, state: &ClusterState, rows: &'a [Row]) -> Vec<Standing<'a>> {
    let first = cluster.with_role(Role::Client).next().and_then(|n| facts_of(state, &n.name));
    let seen = first.and_then(|f| f.moosefs.tenants.as_ref());
    let standing = |tenant: &'a Tenant| {
        let dir: Option<&TenantDir> = seen.and_then(|s| s.get(&tenant.folder));
        let export = report.master_report().and_then(|t| t.exports.as_ref()).map(|all| all.iter().find(|e| e.path == tenant.folder));
        Standing {
            tenant,
            directory: seen.map(|_| dir.is_some()),
            goal: dir.and_then(TenantDir::goal),
            class: dir.and_then(|d| d.class.clone()),
            trashtime: dir.and_then(|d| d.trashtime),
            quota: dir.and_then(|d| d.quota),
            exported: export.map(|e| e.is_some()),
            password: export.flatten().map(|e| e.password),
            locked: is_locked(cluster, tenant),
            mounts: rows.iter().filter(|r| r.wanted && is_its_own(tenant, r)).collect(),
        }
    };
    cluster.tenants.iter().map(standing).collect()
}

/// Whether a mount is one of those the tenant's entry makes.
pub fn is_its_own(tenant: &Tenant, row: &Row) -> bool {
    row.path == tenant.mount && row.node.as_ref().is_some_and(|n| tenant.clients.contains(n))
}

/// Clients that are connected to the tenant's folder, or to one in it, as `NODE: PATH`. Without `own` only those that are not the tenant's.
pub fn users(tenant: &Tenant, rows: &[Row], own: bool) -> Vec<String> {
    let uses = |row: &&Row| {
        let session = row.session.as_ref().filter(|s| s.connections > 0);
        session.is_some_and(|s| tenant.covers(&s.folder)) && (own || !is_its_own(tenant, row)) && row.state != State::Unknown
    };
    rows.iter().filter(uses).map(|row| format!("{}: {}", row.who(), row.path)).collect()
}

/// As [`users`], but only those whom the exports of `cluster` would cut off.
pub fn cut_off(cluster: &Cluster, state: &ClusterState, tenant: &Tenant, rows: &[Row], own: bool) -> Vec<String> {
    let (now, _) = config::exports(in_force(cluster, state));
    let loses = |row: &&Row| row.session.as_ref().is_some_and(|s| !export::stays(&now, &cluster.exports, s.address, &s.folder));
    let rows: Vec<Row> = rows.iter().filter(loses).cloned().collect();
    users(tenant, &rows, own)
}

/// A tenant whose folder is to be made though a client of it is connected to the old one, which somebody renamed; that client, and the
/// folder's name now. Where the inventory has a new folder, the client's /etc/fstab still has the old one.
pub fn renamed<'a>(cluster: &'a Cluster, state: &ClusterState, sessions: &'a [Session]) -> Option<(&'a Tenant, &'a Node, &'a str)> {
    let first = cluster.with_role(Role::Client).next().and_then(|n| facts_of(state, &n.name))?;
    to_make(cluster, first, state).into_iter().find_map(|tenant| {
        let had_it = |node: &&Node| facts_of(state, &node.name).is_some_and(|facts| was_mounted_with(facts, &tenant.mount, &tenant.folder));
        let mut clients = tenant.clients.iter().filter_map(|name| cluster.node(name)).filter(had_it);
        clients.find_map(|node| {
            let is_its =
                |s: &&Session| s.connections > 0 && s.mount_point == tenant.mount && cluster.seen_at(node).any(|at| at == s.address);
            // An earlier one may be of a mount that was detached.
            let session = sessions.iter().filter(is_its).max_by_key(|s| s.id)?;
            let is_elsewhere = !session.has_lost_folder() && session.folder != tenant.folder;
            is_elsewhere.then_some((tenant, node, session.folder.as_str()))
        })
    })
}

/// Whether the inventory has a password for the tenant's export.
pub fn is_locked(cluster: &Cluster, tenant: &Tenant) -> bool {
    cluster.exports.iter().rfind(|e| e.path == tenant.folder).is_some_and(|e| e.password.is_some())
}

/// The active master's mfsexports.cfg.
fn in_force<'a>(cluster: &Cluster, state: &'a ClusterState) -> &'a str {
    let facts = facts_of(state, &active_master(cluster, state).name);
    facts.and_then(|f| f.files.content(EXPORTS_CFG)).unwrap_or_default()
}

/// Whether the active master's mfsexports.cfg has a line of this folder with a password already.
pub fn is_protected(cluster: &Cluster, state: &ClusterState, tenant: &Tenant) -> bool {
    in_force(cluster, state).lines().filter(|l| !l.starts_with('#')).any(|line| {
        let mut words = line.split_whitespace().skip(1);
        words.next() == Some(tenant.folder.as_str()) && words.any(|options| options.split(',').any(|o| o.starts_with("password=")))
    })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::clients;
    use crate::health::testing::{heard, master_report, session};
    use crate::inventory::layout::moosefs::{FSTAB, mount_name};
    use crate::inventory::model::Export;
    use crate::inventory::secret::Secret;
    use crate::protocol::MasterReport;
    use crate::step::testing::World;

    fn tenant() -> Tenant {
        Tenant {
            name: "t".into(),
            folder: "/t".into(),
            mode: 0o770,
            clients: vec!["node7".into()],
            mount: "/mnt/t".into(),
            ..Tenant::default()
        }
    }

    /// The session of a client's mount of a folder.
    fn mount(last: u8, id: u32, path: &str, folder: &str) -> Session {
        Session { mount_point: path.into(), folder: folder.into(), ..session(Ipv4Addr::new(172, 16, 0, last), id) }
    }

    /// The cluster where the master tells of these sessions and of no export, and its mounts.
    fn seen(world: &World, sessions: Vec<Session>) -> (ClusterReport, Vec<Row>) {
        let report = heard(world, Some(MasterReport { sessions, exports: Some(Vec::new()), ..master_report() }));
        let rows = clients::rows(&world.cluster, &report, &world.state);
        (report, rows)
    }

    #[test]
    fn whom_a_password_would_cut_off() {
        let mut world = World::new();
        world.cluster.tenants.push(tenant());
        let sessions =
            vec![mount(12, 1, "/mnt/t", "/t"), mount(13, 2, "/mnt/x", "/t/sub"), mount(11, 3, "/mnt/mfs", "/"), mount(13, 4, "/y", "/tt")];
        let (report, rows) = seen(&world, sessions);
        assert_eq!(users(&tenant(), &rows, true), ["node7: /mnt/t", "node8: /mnt/x"]);
        assert_eq!(users(&tenant(), &rows, false), ["node8: /mnt/x"]);
        let standing = &standings(&world.cluster, &report, &world.state, &rows)[0];
        assert_eq!((standing.directory, standing.exported, standing.password), (None, Some(false), None));
        assert!(standing.is_unhealthy());
    }

    #[test]
    fn a_new_tenant_cuts_nobody_off_whose_export_stays() {
        let mut world = World::new();
        let (_, rows) = seen(&world, vec![mount(13, 1, "/mnt/x", "/t")]);
        let own = Export { network: "*".into(), path: "/t".into(), options: vec!["rw".into()], password: Some(Secret::new("new")) };
        world.cluster.exports.push(own.clone());
        let general = "172.16.0.0/24 / rw,alldirs,maproot=0,password=export-password\n";
        let mut losing = |text: &str, new: &[Export]| {
            world.file("node1", EXPORTS_CFG, text, 0o640);
            let cluster = Cluster { exports: [&world.cluster.exports[..], new].concat(), ..world.cluster.clone() };
            cut_off(&cluster, &world.state, &tenant(), &rows, true).len()
        };
        assert_eq!(losing(general, &[]), 0, "it has the general password");
        assert_eq!(losing(&format!("{general}* /t rw\n"), &[]), 1, "it may have none");
        assert_eq!(losing("", &[]), 1, "nobody knows");
        let open = |word: &str| Export { path: "/".into(), options: vec![word.into(), "alldirs".into()], password: None, ..own.clone() };
        assert_eq!(losing("* /t rw\n", &[open("rw")]), 0, "it needs none");
        assert_eq!(losing("* /t rw\n", &[open("ro")]), 1, "it could only read");
        assert_eq!(losing("* /t rw,maproot=0\n", &[open("rw")]), 1, "its root would be nobody");
        assert_eq!(losing(&general.replace("172.16.0.0/24", "*"), &[]), 0, "the password counts, not the network");
    }

    #[test]
    fn a_tenant_that_goes_cuts_off_only_whom_its_own_export_may_have_let_in() {
        let mut world = World::new();
        let own = Export { network: "172.16.0.12".into(), path: "/t".into(), options: vec!["rw".into()], password: None };
        world.cluster.exports.push(own);
        world.cluster.tenants.push(tenant());
        let (_, rows) = seen(&world, vec![mount(12, 12, "/mnt/t", "/t"), mount(12, 12, "/mnt/x", "/t"), mount(13, 13, "/mnt/x", "/t")]);
        let general = "172.16.0.0/24 / rw,alldirs,maproot=0,password=export-password\n";
        world.file("node1", EXPORTS_CFG, &format!("{general}172.16.0.12 /t rw\n"), 0o640);
        let rest = world.cluster.without(&tenant(), true);
        assert_eq!(users(&tenant(), &rows, false), ["node7: /mnt/x", "node8: /mnt/x"]);
        assert_eq!(cut_off(&rest, &world.state, &tenant(), &rows, false), ["node7: /mnt/x"]);
    }

    #[test]
    fn a_folder_that_was_renamed_under_its_mount_is_known() {
        let mut world = World::new();
        world.cluster.tenants.push(tenant());
        world.mounted("node7", "mfs#mfsmaster:9421", "/mnt/t", "fuse");
        let of = |id, folder: &str| mount(12, id, "/mnt/t", folder);
        let told = |world: &World, sessions: &[Session]| {
            renamed(&world.cluster, &world.state, sessions).map(|(tenant, node, there)| format!("{} {} {there}", tenant.name, node.name))
        };
        let now = |world: &World, folder: &str| told(world, &[of(1, folder)]);
        let fstab = |line: &str| format!("# mfsctl begin mounts\n{line} 0 0\n# mfsctl end mounts\n");
        for line in ["mfsmount /mnt/t fuse rw,mfsmaster=mfsmaster,mfssubfolder=/t,_netdev", "mfsmaster:/t /mnt/t moosefs rw,_netdev"] {
            world.file("node7", FSTAB, &fstab(line), 0o644);
            assert_eq!(now(&world, "/old").as_deref(), Some("t node7 /old"), "{line}");
            assert_eq!(now(&world, "/t"), None);
            assert_eq!(now(&world, "(not found)"), None, "it was deleted");
        }
        world.facts("node6").moosefs.tenants = Some([("/t".to_owned(), TenantDir::default())].into());
        assert_eq!(now(&world, "/old"), None, "somebody made another one");
        world.facts("node6").moosefs.tenants = Some(std::collections::BTreeMap::new());
        assert!(now(&world, "/old").is_some());
        for other in [mount(13, 2, "/mnt/t", "/t"), mount(12, 2, "/mnt/x", "/t"), Session { connections: 0, ..of(2, "/t") }] {
            assert!(told(&world, &[of(1, "/old"), other.clone()]).is_some(), "it says nothing of this mount: {other:?}");
        }
        assert_eq!(told(&world, &[of(1, "/old"), of(2, "/t")]), None, "the mount of the old one was detached, and is in use");
        let again = format!("mount-{}:remount", mount_name("/mnt/t"));
        world.facts("node7").pending.insert(again.clone());
        assert_eq!(now(&world, "/old"), None, "the inventory has another folder now, and the mount was in use");
        world.facts("node7").pending.remove(&again);
        let mounted = std::mem::take(&mut world.facts("node7").mounts.mounted);
        assert_eq!(now(&world, "/old"), None, "it was detached");
        world.facts("node7").mounts.mounted = mounted;
        world.file("node7", FSTAB, &fstab("mfsmount /mnt/t fuse rw,mfssubfolder=/old"), 0o644);
        assert_eq!(now(&world, "/old"), None, "the inventory has another folder now");
    }

    #[test]
    fn settings_other_than_wanted_are_ill() {
        let any = tenant();
        let well = |change: &dyn Fn(&mut Tenant, &mut Standing)| {
            let mut wanted = tenant();
            let mut one = Standing {
                tenant: &any,
                directory: Some(true),
                goal: Some(2),
                class: Some("2CP".into()),
                trashtime: Some(3600),
                quota: Some(0),
                exported: Some(true),
                password: Some(false),
                locked: false,
                mounts: Vec::new(),
            };
            change(&mut wanted, &mut one);
            !Standing { tenant: &wanted, ..one }.is_unhealthy()
        };
        assert!(well(&|_, _| {}), "nothing is wanted");
        assert!(well(&|t, _| (t.goal, t.trashtime) = (Some(2), Some(3600))));
        assert!(well(&|t, one| (t.quota, one.quota) = (Some(5), None)), "not known");
        assert!(!well(&|t, _| t.quota = Some(5)), "there is no limit");
        assert!(!well(&|t, _| t.trashtime = Some(7200)));
        assert!(!well(&|t, _| t.goal = Some(3)));
        assert!(!well(&|t, _| t.class = Some("EC4+1".into())));
        assert!(!well(&|_, one| one.locked = true), "everybody may mount it");
    }

    #[test]
    fn what_could_not_be_asked_is_not_known_and_not_ill() {
        let mut world = World::new();
        world.cluster.tenants.push(tenant());
        world.node("node7").mounts[0].path = "/mnt/t".into();
        world.state.insert("node7".into(), Err("no route".into()));
        let report = heard(&world, None);
        let rows = clients::rows(&world.cluster, &report, &world.state);
        let standing = &standings(&world.cluster, &report, &world.state, &rows)[0];
        assert!(standing.is_unknown() && !standing.is_unhealthy(), "{standing:?}");
    }

    #[test]
    fn a_line_with_a_password_is_seen_in_the_file() {
        let mut world = World::new();
        for (line, yes) in [
            ("* /t rw,password=x", true),
            ("* /t rw", false),
            ("# * /t rw,password=x", false),
            ("* /tt rw,password=x", false),
            ("* / rw,password=x", false),
        ] {
            world.file("node1", EXPORTS_CFG, &format!("{line}\n"), 0o640);
            assert_eq!(is_protected(&world.cluster, &world.state, &tenant()), yes, "{line}");
        }
    }
}
