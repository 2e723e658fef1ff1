//! Probes the tenants' directories through the active master, and the ids of their owners on the
//! first client. The entry points are [`tenants_probe`] and [`parse_tenant_facts`].

use std::collections::{BTreeMap, BTreeSet};

use moosefs::protocol::files::DirectoryState;
use remote::shell::shell_join;

use super::mount::BOUNDED_FUNCTION;
use super::{ShellProbe, split_sections};
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::model::{Cluster, Node, NodeRole};

pub const NAME: &str = "tenants";
/// Seconds that the master, or the user database, may take to answer.
const TIMEOUT_SECS: u32 = 10;

/// What a node knows about the tenants.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TenantFacts {
    /// The directories that exist, by path. `None` unless this is the active master, and it has
    /// answered.
    pub directories: Option<BTreeMap<String, DirectoryState>>,
    /// The ids of the users that own directories, by name.
    pub users: BTreeMap<String, u32>,
    /// The same for groups.
    pub groups: BTreeMap<String, u32>,
}

/// Returns the node whose users and groups the owners' names refer to: the first client, or else
/// the preferred master.
pub fn node_with_owner_names(cluster: &Cluster) -> &Node {
    cluster.nodes_with_role(NodeRole::Client).next().unwrap_or(cluster.masters()[0])
}

/// Builds the probe, or returns `None` if the node has nothing to report.
pub fn tenants_probe(cluster: &Cluster, node: &Node) -> Option<ShellProbe> {
    let mut script = String::new();
    if node.has_role(NodeRole::Master) && !cluster.tenants.is_empty() {
        let folders = shell_join(&Vec::from_iter(cluster.tenants.iter().map(|t| &t.folder)));
        script += &format!(
            "echo '== directories'\n\
             [ -n \"${{FROZEN_VOLUME-}}\" ] || [ -z \"$(ip -o -4 addr show to {})\" ] ||\n\
             bounded {TIMEOUT_SECS} {HA_PROGRAM} tenants show {folders}\n",
            cluster.vip.address
        );
    }

    if node.name == node_with_owner_names(cluster).name {
        for (position, database) in ["passwd", "group"].into_iter().enumerate() {
            let owners = cluster.tenants.iter().filter_map(|tenant| tenant.owner.as_ref());
            let parts = owners.filter_map(|owner| owner.split(':').nth(position));
            let names = BTreeSet::from_iter(parts.filter(|part| part.parse::<u32>().is_err()));
            if !names.is_empty() {
                script += &format!(
                    "echo '== {database}'\n\
                     for name in {}; do\n\
                     echo \"$name $(bounded {TIMEOUT_SECS} getent {database} \"$name\" | cut -d: \
                     -f3)\"; done\n",
                    shell_join(&Vec::from_iter(names))
                );
            }
        }
    }

    let script = (!script.is_empty()).then(|| format!("{BOUNDED_FUNCTION}{script}:\n"))?;
    Some(ShellProbe { name: NAME.to_owned(), script })
}

/// Parses the output of [`tenants_probe`]. What it lacks is unknown.
pub fn parse_tenant_facts(output: &str) -> TenantFacts {
    let sections = split_sections(output);
    let lines = |name: &str| sections.get(name).into_iter().flatten();
    let ids = |database: &str| {
        let pairs = lines(database).filter_map(|line| line.split_once(' '));
        pairs.filter_map(|(name, id)| Some((name.to_owned(), id.parse().ok()?))).collect()
    };

    TenantFacts {
        directories: lines("directories").next().and_then(|line| serde_json::from_str(line).ok()),
        users: ids("passwd"),
        groups: ids("group"),
    }
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;
    use remote::{CommandRequest, Transport};

    use super::*;
    use crate::inventory::model::Tenant;
    use crate::step::testing::reference_cluster;

    #[test]
    fn the_first_client_resolves_the_names_that_it_knows() {
        let mut cluster = reference_cluster();
        cluster.tenants = Vec::from(
            ["root:root", "no-such-user", "1000:1000"]
                .map(|owner| Tenant { owner: Some(owner.to_owned()), ..Tenant::default() }),
        );
        assert_eq!(tenants_probe(&cluster, cluster.node("node7").unwrap()), None);

        let probe = tenants_probe(&cluster, cluster.node("node6").unwrap()).unwrap();
        let output = LocalTransport::new("node6").run(&CommandRequest::script(&probe.script));

        let root = BTreeMap::from([("root".to_owned(), 0)]);
        assert_eq!(
            parse_tenant_facts(&output.unwrap().stdout_text()),
            TenantFacts { directories: None, users: root.clone(), groups: root }
        );
    }

    #[test]
    fn no_answer_differs_from_no_directories() {
        assert_eq!(parse_tenant_facts("== directories\n").directories, None);
        assert_eq!(parse_tenant_facts("== directories\n{}\n").directories, Some(BTreeMap::new()));
    }
}
