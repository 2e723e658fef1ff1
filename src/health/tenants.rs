//! Compares the tenants of the inventory with their actual state, and finds the clients that a
//! change of their exports would cut off. The entry point is [`tenant_statuses`].

use std::path::Path;

use jobs::problems::{ProblemKind, check_quota};
use moosefs::protocol::files::DirectoryState;
use moosefs::protocol::{ClientSession, OptionalStats};
use serde::Serialize;

use super::ClusterReport;
use super::clients::{ClientMountState, ClientMountStatus};
use super::replicas::{Shortfall, find_shortfall};
use crate::fact::unmanaged::config;
use crate::inventory::export;
use crate::inventory::layout::moosefs::EXPORTS_CFG;
use crate::inventory::model::{Cluster, Node, Tenant};
use crate::step::moosefs::client::was_mounted_with_directory;
use crate::step::moosefs::tenant::{observed_directories, tenants_needing_update};
use crate::step::{ClusterState, active_master, facts_of};

/// The observed state of a tenant's directory, settings, export and mounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TenantStatus<'a> {
    /// The tenant as the inventory defines it.
    pub tenant: &'a Tenant,
    /// Whether the tenant's directory exists. `None` if no master has reported it.
    #[serde(rename = "directory")]
    pub directory_exists: Option<bool>,
    /// The actual goal.
    pub goal: Option<u8>,
    /// The actual storage class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The actual trash time in seconds.
    pub trashtime: Option<u32>,
    /// The actual hard limit in bytes. 0 means that there is none.
    pub quota: Option<u64>,
    /// Whether the master exports the directory. `None` if the master does not report its exports.
    pub exported: Option<bool>,
    /// Whether that export requires a password.
    #[serde(rename = "password")]
    pub requires_password: Option<bool>,
    /// Whether the inventory has a password for it.
    #[serde(skip)]
    pub expects_password: bool,
    pub mounts: Vec<&'a ClientMountStatus>,
    /// What keeps its files from being written, or from getting their replicas.
    pub obstacles: Vec<String>,
}

impl TenantStatus<'_> {
    /// Returns whether something is known to be missing or to differ from the inventory.
    pub fn is_unhealthy(&self) -> bool {
        let unhealthy =
            |m: &&ClientMountStatus| m.state.is_unhealthy() && m.state != ClientMountState::Unknown;
        let open = self.expects_password && self.requires_password == Some(false);
        self.directory_exists == Some(false)
            || self.exported == Some(false)
            || open
            || self.has_differing_setting()
            || self.mounts.iter().any(unhealthy)
    }

    /// Returns whether an observed goal, class, trash time or quota differs from the inventory's.
    fn has_differing_setting(&self) -> bool {
        let Tenant { goal, class, trashtime, quota, .. } = self.tenant;
        let differs = |expected: Option<u64>, actual: Option<u64>| {
            expected.zip(actual).is_some_and(|(expected, actual)| expected != actual)
        };
        self.class.is_some()
            && (goal.is_some() && *goal != self.goal || class.is_some() && *class != self.class)
            || differs(trashtime.map(u64::from), self.trashtime.map(u64::from))
            || differs(*quota, self.quota)
    }

    /// Returns whether the state of one of the tenant's mounts could not be determined.
    pub fn has_unknown_mount(&self) -> bool {
        self.mounts.iter().any(|m| m.state == ClientMountState::Unknown)
    }
}

/// Returns the state of all tenants, in inventory order.
pub fn tenant_statuses<'a>(
    cluster: &'a Cluster,
    report: &ClusterReport,
    state: &ClusterState,
    mounts: &'a [ClientMountStatus],
) -> Vec<TenantStatus<'a>> {
    let directories = observed_directories(cluster, state);
    let status_of = |tenant: &'a Tenant| {
        let dir = directories.and_then(|s| s.get(&tenant.folder));
        let export = report
            .master_report()
            .and_then(|t| t.exports.as_ref())
            .map(|all| all.iter().rfind(|e| e.path == tenant.folder));
        TenantStatus {
            tenant,
            directory_exists: directories.map(|_| dir.is_some()),
            goal: dir.and_then(DirectoryState::goal),
            class: dir.map(|d| d.class.clone()),
            trashtime: dir.map(|d| d.trashtime),
            quota: dir.map(|d| d.quota.unwrap_or(0)),
            exported: export.map(|e| e.is_some()),
            requires_password: export.flatten().map(|e| e.password),
            expects_password: inventory_has_password(cluster, tenant),
            mounts: mounts.iter().filter(|r| r.expected && is_tenant_mount(tenant, r)).collect(),
            obstacles: dir.map(|dir| describe_obstacles(report, tenant, dir)).unwrap_or_default(),
        }
    };
    cluster.tenants.iter().map(status_of).collect()
}

/// Describes the quotas that block the tenant's writes, and the lack of chunkservers for its class.
fn describe_obstacles(
    report: &ClusterReport,
    tenant: &Tenant,
    directory: &DirectoryState,
) -> Vec<String> {
    let Some(master_report) = report.master_report() else { return Vec::new() };
    let OptionalStats { quotas, classes, .. } = &master_report.optional_stats;

    let applying =
        quotas.iter().flatten().filter(|quota| Path::new(&tenant.folder).starts_with(&quota.path));
    let full = applying.filter_map(check_quota).filter(|p| p.kind == ProblemKind::QuotaFull);

    let class = classes.iter().flatten().find(|class| class.name == directory.class);
    let shortfall = class.and_then(|class| find_shortfall(class, &master_report.chunkservers));
    let shortfall = shortfall.filter(Shortfall::lacks_replicas);

    let replicas = shortfall.map(|lack| lack.describe(&|server| report.chunkserver_name(server)));
    full.map(|problem| problem.message).chain(replicas).collect()
}

/// Returns whether a mount is one of those that the tenant's inventory entry creates.
pub fn is_tenant_mount(tenant: &Tenant, status: &ClientMountStatus) -> bool {
    status.path == tenant.mount && status.node.as_ref().is_some_and(|n| tenant.clients.contains(n))
}

/// Returns the clients that are connected to the tenant's directory or a subdirectory, as
/// `NODE: PATH`. The tenant's own mounts are only listed if `include_own` is set.
pub fn connected_clients(
    tenant: &Tenant,
    mounts: &[ClientMountStatus],
    include_own: bool,
) -> Vec<String> {
    let uses = |status: &&ClientMountStatus| {
        let session = status.session.as_ref().filter(|s| s.connections > 0);
        session.is_some_and(|s| tenant.contains_directory(&s.directory))
            && (include_own || !is_tenant_mount(tenant, status))
            && status.state != ClientMountState::Unknown
    };
    mounts
        .iter()
        .filter(uses)
        .map(|status| format!("{}: {}", status.host_label(), status.path))
        .collect()
}

/// Returns those of the [`connected_clients`] that would lose access if the exports of `cluster`
/// replaced the current ones.
pub fn clients_losing_access(
    cluster: &Cluster,
    state: &ClusterState,
    tenant: &Tenant,
    mounts: &[ClientMountStatus],
    include_own: bool,
) -> Vec<String> {
    let (current_exports, _) = config::parse_exports_config(active_exports_cfg(cluster, state));
    let loses = |status: &&ClientMountStatus| {
        status.session.as_ref().is_some_and(|s| {
            !export::keeps_access(&current_exports, &cluster.exports, s.address, &s.directory)
        })
    };
    let mounts: Vec<ClientMountStatus> = mounts.iter().filter(loses).cloned().collect();
    connected_clients(tenant, &mounts, include_own)
}

/// Finds a tenant whose directory would be created although one of its clients is still connected
/// to the old directory, which somebody has renamed. Returns the tenant, the client and the
/// directory's current name.
///
/// A change of the directory in the inventory does not count. In that case the client's /etc/fstab
/// still has the old directory.
pub fn find_renamed_tenant_directory<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
    sessions: &'a [ClientSession],
) -> Option<(&'a Tenant, &'a Node, &'a str)> {
    mounted_tenants_to_create(cluster, state).into_iter().find_map(|(tenant, node)| {
        let is_tenant_session = |s: &&ClientSession| {
            s.connections > 0
                && s.mount_point == tenant.mount
                && cluster.source_addresses(node).any(|address| address == s.address)
        };
        // An earlier session may belong to a mount that was detached.
        let session = sessions.iter().filter(is_tenant_session).max_by_key(|s| s.id)?;
        let is_elsewhere = !session.is_directory_deleted() && session.directory != tenant.folder;
        is_elsewhere.then_some((tenant, node, session.directory.as_str()))
    })
}

/// Returns each tenant whose directory would be created, paired with each client that has already
/// mounted a directory of that name. Only the master knows whether such a directory was renamed.
pub fn mounted_tenants_to_create<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
) -> Vec<(&'a Tenant, &'a Node)> {
    let directories = observed_directories(cluster, state);
    let is_missing = |tenant: &&Tenant| directories.is_none_or(|d| !d.contains_key(&tenant.folder));

    let with_clients = |tenant: &'a Tenant| {
        tenant.clients.iter().filter_map(move |name| Some((tenant, cluster.node(name)?)))
    };
    let has_mounted = |(tenant, node): &(&Tenant, &Node)| {
        facts_of(state, &node.name)
            .is_some_and(|facts| was_mounted_with_directory(facts, &tenant.mount, &tenant.folder))
    };
    tenants_needing_update(cluster, state)
        .into_iter()
        .filter(is_missing)
        .flat_map(with_clients)
        .filter(has_mounted)
        .collect()
}

/// Returns whether the inventory has a password for the tenant's export.
pub fn inventory_has_password(cluster: &Cluster, tenant: &Tenant) -> bool {
    cluster.exports.iter().rfind(|e| e.path == tenant.folder).is_some_and(|e| e.password.is_some())
}

/// Returns the content of the active master's mfsexports.cfg, or an empty string if it is unknown.
fn active_exports_cfg<'a>(cluster: &Cluster, state: &'a ClusterState) -> &'a str {
    let facts = facts_of(state, &active_master(cluster, state).name);
    facts.and_then(|f| f.files.content(EXPORTS_CFG)).unwrap_or_default()
}

/// Returns whether the active master's mfsexports.cfg already has a line with a password for the
/// tenant's directory.
pub fn active_export_has_password(
    cluster: &Cluster,
    state: &ClusterState,
    tenant: &Tenant,
) -> bool {
    let (exports, _) = config::parse_exports_config(active_exports_cfg(cluster, state));
    exports.iter().any(|export| export.path == tenant.folder && export.password.is_some())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use moosefs::protocol::MasterReport;

    use super::*;
    use crate::health::clients;
    use crate::health::testing::{client_session, healthy_master_report, report_from_master_only};
    use crate::inventory::layout::moosefs::{FSTAB, escape_mount_point};
    use crate::inventory::model::ExportRule;
    use crate::inventory::secret::Secret;
    use crate::step::testing::StepFixture;

    fn sample_tenant() -> Tenant {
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
    fn mount_session(last_octet: u8, id: u32, path: &str, directory: &str) -> ClientSession {
        ClientSession {
            mount_point: path.into(),
            directory: directory.into(),
            ..client_session(Ipv4Addr::new(172, 16, 0, last_octet), id)
        }
    }

    /// Returns a report in which the master has these sessions and no exports, and the resulting
    /// mount statuses.
    fn report_and_mounts(
        world: &StepFixture,
        sessions: Vec<ClientSession>,
    ) -> (ClusterReport, Vec<ClientMountStatus>) {
        let report = report_from_master_only(
            world,
            Some(MasterReport { sessions, exports: Some(Vec::new()), ..healthy_master_report() }),
        );
        let mounts = clients::compare_client_mounts(&world.cluster, &report, &world.state);
        (report, mounts)
    }

    #[test]
    fn connected_clients_of_a_tenant_are_listed() {
        let mut world = StepFixture::new();
        world.cluster.tenants.push(sample_tenant());
        let sessions = vec![
            mount_session(12, 1, "/mnt/t", "/t"),
            mount_session(13, 2, "/mnt/x", "/t/sub"),
            mount_session(11, 3, "/mnt/mfs", "/"),
            mount_session(13, 4, "/y", "/tt"),
        ];
        let (report, mounts) = report_and_mounts(&world, sessions);
        assert_eq!(
            connected_clients(&sample_tenant(), &mounts, true),
            ["node7: /mnt/t", "node8: /mnt/x"]
        );
        assert_eq!(connected_clients(&sample_tenant(), &mounts, false), ["node8: /mnt/x"]);

        let status = &tenant_statuses(&world.cluster, &report, &world.state, &mounts)[0];
        assert_eq!(
            (status.directory_exists, status.exported, status.requires_password),
            (None, Some(false), None)
        );
        assert!(status.is_unhealthy());
    }

    #[test]
    fn a_new_tenant_cuts_nobody_off_whose_export_stays() {
        let mut world = StepFixture::new();
        let (_, mounts) = report_and_mounts(&world, vec![mount_session(13, 1, "/mnt/x", "/t")]);
        let own = ExportRule {
            is_implicit: false,
            network: "*".into(),
            path: "/t".into(),
            options: vec!["rw".into()],
            password: Some(Secret::new("new")),
        };
        world.cluster.exports.push(own.clone());

        let general = "172.16.0.0/24 / rw,alldirs,maproot=0,password=export-password\n";
        let mut losing = |text: &str, new: &[ExportRule]| {
            world.set_file("node1", EXPORTS_CFG, text, 0o640);
            let cluster = Cluster {
                exports: [&world.cluster.exports[..], new].concat(),
                ..world.cluster.clone()
            };
            clients_losing_access(&cluster, &world.state, &sample_tenant(), &mounts, true).len()
        };

        assert_eq!(losing(general, &[]), 0, "it has the general password");
        assert_eq!(losing(&format!("{general}* /t rw\n"), &[]), 1, "it may have none");
        assert_eq!(losing("", &[]), 1, "nobody knows");
        let open = |word: &str| ExportRule {
            path: "/".into(),
            options: vec![word.into(), "alldirs".into()],
            password: None,
            ..own.clone()
        };

        assert_eq!(losing("* /t rw\n", &[open("rw")]), 0, "it needs none");
        assert_eq!(losing("* /t rw\n", &[open("ro")]), 1, "it could only read");
        assert_eq!(losing("* /t rw,maproot=0\n", &[open("rw")]), 1, "its root would be nobody");
        assert_eq!(
            losing(&general.replace("172.16.0.0/24", "*"), &[]),
            0,
            "the password counts, not the network"
        );
    }

    #[test]
    fn removing_a_tenant_cuts_off_only_clients_of_its_export() {
        let mut world = StepFixture::new();
        let own = ExportRule {
            is_implicit: false,
            network: "172.16.0.12".into(),
            path: "/t".into(),
            options: vec!["rw".into()],
            password: None,
        };
        world.cluster.exports.push(own);
        world.cluster.tenants.push(sample_tenant());

        let (_, mounts) = report_and_mounts(
            &world,
            vec![
                mount_session(12, 12, "/mnt/t", "/t"),
                mount_session(12, 12, "/mnt/x", "/t"),
                mount_session(13, 13, "/mnt/x", "/t"),
            ],
        );
        let general = "172.16.0.0/24 / rw,alldirs,maproot=0,password=export-password\n";
        world.set_file("node1", EXPORTS_CFG, &format!("{general}172.16.0.12 /t rw\n"), 0o640);

        let mut rest = world.cluster.without_tenant(&sample_tenant(), true);
        rest.exports.pop();
        assert_eq!(
            connected_clients(&sample_tenant(), &mounts, false),
            ["node7: /mnt/x", "node8: /mnt/x"]
        );
        assert_eq!(
            clients_losing_access(&rest, &world.state, &sample_tenant(), &mounts, false),
            ["node7: /mnt/x"]
        );
    }

    #[test]
    fn directory_renamed_while_mounted_is_detected() {
        let mut world = StepFixture::new();
        world.cluster.tenants.push(sample_tenant());
        world.add_mount("node7", "mfs#mfsmaster:9421", "/mnt/t", "fuse");
        world.facts_mut("node1").tenants.directories = Some([].into());
        let of = |id, folder: &str| mount_session(12, id, "/mnt/t", folder);
        let describe = |world: &StepFixture, sessions: &[ClientSession]| {
            find_renamed_tenant_directory(&world.cluster, &world.state, sessions)
                .map(|(tenant, node, there)| format!("{} {} {there}", tenant.name, node.name))
        };
        let now = |world: &StepFixture, folder: &str| describe(world, &[of(1, folder)]);
        let fstab =
            |line: &str| format!("# mfsctl begin mounts\n{line} 0 0\n# mfsctl end mounts\n");

        for line in [
            "mfsmount /mnt/t fuse rw,mfsmaster=mfsmaster,mfssubfolder=/t,_netdev",
            "mfsmaster:/t /mnt/t moosefs rw,_netdev",
        ] {
            world.set_file("node7", FSTAB, &fstab(line), 0o644);
            assert_eq!(now(&world, "/old").as_deref(), Some("t node7 /old"), "{line}");
            assert_eq!(now(&world, "/t"), None);
            assert_eq!(now(&world, "(not found)"), None, "it was deleted");
        }

        world.facts_mut("node1").tenants.directories =
            Some([("/t".to_owned(), DirectoryState::default())].into());
        assert_eq!(now(&world, "/old"), None, "somebody made another one");
        world.facts_mut("node1").tenants.directories = Some(std::collections::BTreeMap::new());
        assert!(now(&world, "/old").is_some());

        for other in [
            mount_session(13, 2, "/mnt/t", "/t"),
            mount_session(12, 2, "/mnt/x", "/t"),
            ClientSession { connections: 0, ..of(2, "/t") },
        ] {
            assert!(
                describe(&world, &[of(1, "/old"), other.clone()]).is_some(),
                "it says nothing of this mount: {other:?}"
            );
        }

        assert_eq!(
            describe(&world, &[of(1, "/old"), of(2, "/t")]),
            None,
            "the mount of the old one was detached, and is in use"
        );

        let again = format!("mount-{}:remount", escape_mount_point("/mnt/t"));
        world.facts_mut("node7").pending.insert(again.clone());
        assert_eq!(
            now(&world, "/old"),
            None,
            "the inventory has another folder now, and the mount was in use"
        );

        world.facts_mut("node7").pending.remove(&again);
        let mounted = std::mem::take(&mut world.facts_mut("node7").mounts.mounted);
        assert_eq!(now(&world, "/old"), None, "it was detached");
        world.facts_mut("node7").mounts.mounted = mounted;
        world.set_file("node7", FSTAB, &fstab("mfsmount /mnt/t fuse rw,mfssubfolder=/old"), 0o644);
        assert_eq!(now(&world, "/old"), None, "the inventory has another folder now");
    }

    #[test]
    fn settings_that_differ_from_the_inventory_are_unhealthy() {
        let any = sample_tenant();
        let is_healthy = |change: &dyn Fn(&mut Tenant, &mut TenantStatus)| {
            let mut expected = sample_tenant();
            let mut status = TenantStatus {
                tenant: &any,
                obstacles: Vec::new(),
                directory_exists: Some(true),
                goal: Some(2),
                class: Some("2CP".into()),
                trashtime: Some(3600),
                quota: Some(0),
                exported: Some(true),
                requires_password: Some(false),
                expects_password: false,
                mounts: Vec::new(),
            };
            change(&mut expected, &mut status);
            !TenantStatus { tenant: &expected, ..status }.is_unhealthy()
        };

        assert!(is_healthy(&|_, _| {}), "nothing is wanted");
        assert!(is_healthy(&|t, _| (t.goal, t.trashtime) = (Some(2), Some(3600))));
        assert!(is_healthy(&|t, status| (t.quota, status.quota) = (Some(5), None)), "not known");
        assert!(!is_healthy(&|t, _| t.quota = Some(5)), "there is no limit");
        assert!(!is_healthy(&|t, _| t.trashtime = Some(7200)));
        assert!(!is_healthy(&|t, _| t.goal = Some(3)));
        assert!(!is_healthy(&|t, _| t.class = Some("EC4+1".into())));
        assert!(!is_healthy(&|_, status| status.expects_password = true), "everybody may mount it");
    }

    #[test]
    fn unreachable_client_is_unknown_but_not_unhealthy() {
        let mut world = StepFixture::new();
        world.cluster.tenants.push(sample_tenant());
        world.node_mut("node7").mounts[0].path = "/mnt/t".into();
        world.state.insert("node7".into(), Err("no route".into()));
        let report = report_from_master_only(&world, None);
        let mounts = clients::compare_client_mounts(&world.cluster, &report, &world.state);
        let status = &tenant_statuses(&world.cluster, &report, &world.state, &mounts)[0];
        assert!(status.has_unknown_mount() && !status.is_unhealthy(), "{status:?}");
    }

    #[test]
    fn a_line_with_a_password_is_seen_in_the_file() {
        let mut world = StepFixture::new();
        for (line, yes) in [
            ("* /t rw,password=x", true),
            ("* /t rw", false),
            ("# * /t rw,password=x", false),
            ("* /tt rw,password=x", false),
            ("* / rw,password=x", false),
        ] {
            world.set_file("node1", EXPORTS_CFG, &format!("{line}\n"), 0o640);
            assert_eq!(
                active_export_has_password(&world.cluster, &world.state, &sample_tenant()),
                yes,
                "{line}"
            );
        }
    }
}
