//! Determines from the inventory's exports through which nodes the file system can be opened. The
//! entry point is [`find_access_routes`].

use moosefs::protocol::SessionRights;

use crate::inventory::export::network_contains;
use crate::inventory::model::{Cluster, ExportRule, Node, NodeRole};
use crate::inventory::secret::Secret;

/// The kind of access to the file system that a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredAccess {
    /// Read everything as root.
    Read,
    /// Change everything as root.
    Write,
    /// Remove snapshots.
    Delete,
    /// Set quotas and create storage classes.
    Admin,
    /// List and change the trash.
    Trash,
}

impl RequiredAccess {
    /// Returns the path that the export must have: `.` (the meta file system) for the trash,
    /// otherwise `/`.
    fn export_path(self) -> &'static str {
        if self == Self::Trash { "." } else { "/" }
    }

    /// Returns whether an export with these rights grants this access.
    pub fn is_met_by(self, rights: SessionRights) -> bool {
        match self {
            Self::Read => rights.root,
            Self::Write => rights.write && rights.root,
            Self::Delete => rights.write && rights.root && rights.delete,
            Self::Admin => rights.write && rights.root && rights.admin,
            // The meta file system has no owners.
            Self::Trash => rights.write,
        }
    }

    /// Describes the access as a phrase that follows "can", such as `open the trash`.
    pub fn description(self) -> &'static str {
        match self {
            Self::Read => "see / as root",
            Self::Write => "change / as root",
            Self::Delete => {
                "remove snapshots (rw, maproot=0, neither disable=unlink nor disable=rmdir)"
            }
            Self::Admin => "change quotas, storage classes and protection",
            Self::Trash => "open the trash",
        }
    }

    /// Returns an export in inventory syntax that would grant this access.
    pub fn example_export(self) -> &'static str {
        match self {
            Self::Read | Self::Write | Self::Delete => {
                r#"{network: "*", path: /, options: [rw, alldirs, maproot=0]}"#
            }
            Self::Admin => r#"{network: "*", path: /, options: [rw, alldirs, maproot=0, admin]}"#,
            Self::Trash => r#"{network: "*", path: ., options: [rw]}"#,
        }
    }
}

/// A node through which to connect to the master, and the password of the export that admits it.
#[derive(Debug, Clone, Copy)]
pub struct AccessRoute<'a> {
    pub node: &'a Node,
    pub password: Option<&'a Secret>,
}

/// Returns a route for every node that an export grants `access`, best first: clients, for which
/// exports are written, then masters, then other nodes. A master may connect from its own or the
/// virtual address, so the export must cover both.
pub fn find_access_routes<'a>(
    cluster: &'a Cluster,
    access: RequiredAccess,
) -> Vec<AccessRoute<'a>> {
    let rank = |node: &Node| {
        if node.has_role(NodeRole::Client) {
            0
        } else {
            1 + u8::from(!node.has_role(NodeRole::Master))
        }
    };
    let mut nodes: Vec<&Node> = cluster.nodes.iter().collect();
    nodes.sort_by_key(|node| rank(node));

    let route_via = |node: &'a Node| {
        let covered = |e: &&ExportRule| {
            network_contains(&e.network, node.address)
                && (!node.has_role(NodeRole::Master)
                    || network_contains(&e.network, cluster.vip.address))
        };
        let fitting = cluster
            .exports
            .iter()
            .filter(|e| e.path == access.export_path() && access.is_met_by(e.rights()))
            .filter(covered);
        fitting
            .min_by_key(|e| e.password.is_some())
            .map(|e| AccessRoute { node, password: e.password.as_ref() })
    };
    nodes.into_iter().filter_map(route_via).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::reference_cluster;

    fn make_export(
        network: &str,
        path: &str,
        options: &[&str],
        password: Option<&str>,
    ) -> ExportRule {
        let options = options.iter().map(|o| (*o).to_owned()).collect();
        ExportRule {
            network: network.into(),
            path: path.into(),
            options,
            password: password.map(Secret::new),
        }
    }

    #[test]
    fn routes_follow_the_exports() {
        let mut cluster = reference_cluster();
        cluster.exports = vec![
            make_export("172.16.0.12", "/", &["rw", "maproot=0"], Some("x")),
            make_export("172.16.0.40-172.16.0.42", "/", &["rw", "maproot=0", "admin"], None),
            make_export("172.16.0.43", "/", &["ro", "maproot=0"], None),
            make_export("*", "/", &["rw"], None),
            make_export("*", "/business1", &["rw", "maproot=0"], None),
        ];

        let names = |need| {
            find_access_routes(&cluster, need)
                .iter()
                .map(|w| (w.node.name.as_str(), w.password.is_some()))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            names(RequiredAccess::Write),
            [("node7", true)],
            "a master may come from the virtual address, which none of them has"
        );
        assert_eq!(names(RequiredAccess::Read), [("node7", true), ("node3", false)]);
        assert!(names(RequiredAccess::Admin).is_empty() && names(RequiredAccess::Trash).is_empty());

        cluster.exports[0].options.push("disable=chown:rmdir".into());
        let count = |need| find_access_routes(&cluster, need).len();
        assert_eq!((count(RequiredAccess::Write), count(RequiredAccess::Delete)), (1, 0));
    }

    #[test]
    fn all_spellings_of_maproot_root_are_recognised() {
        let may = |option| make_export("*", "/", &["rw", option], None).rights().root;
        assert!(
            ["maproot=0", "maproot=:", "maproot=0:100", "maproot=root:wheel"].into_iter().all(may)
        );
        assert!(!["maproot=100", "maproot=nobody:0", "mapall=0"].into_iter().any(may));
    }
}
