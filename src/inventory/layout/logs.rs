//! Defines which units, syslog identifiers and kernel messages are relevant on each node. The entry
//! point is [`log_sources`].

use super::super::model::{Cluster, Node, NodeRole};
use super::{alerts, high_availability, maintenance, moosefs, scheduler};

/// A component whose log lines can be selected, such as DRBD or the master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSource {
    /// Its name on the command line.
    pub name: String,
    /// The systemd units whose output, and systemd's messages about them, belong to it.
    pub units: Vec<String>,
    /// The syslog identifiers of its programs.
    pub identifiers: Vec<&'static str>,
    /// A word that selects its kernel messages.
    pub kernel: Option<&'static str>,
}

/// The names of all log sources.
pub const LOG_SOURCE_NAMES: [&str; 10] = [
    "keepalived",
    "drbd",
    "master",
    "metalogger",
    "chunkserver",
    "client",
    "monitor",
    "ha",
    "alert",
    "jobs",
];

/// Returns the log sources that exist on a node, according to its roles.
pub fn log_sources(cluster: &Cluster, node: &Node) -> Vec<LogSource> {
    let mut sources = Vec::new();
    let mut add = |name: &str, units: &[&str], identifiers: &[&'static str], kernel| {
        let units = units.iter().map(|u| (*u).to_owned()).collect();
        sources.push(LogSource {
            name: name.to_owned(),
            units,
            identifiers: identifiers.to_vec(),
            kernel,
        });
    };

    if node.has_role(NodeRole::Master) {
        add(
            "keepalived",
            &[high_availability::KEEPALIVED_UNIT],
            &["Keepalived", "Keepalived_vrrp", "Keepalived_healthcheckers"],
            None,
        );

        let target = high_availability::drbd_target_unit(cluster);
        let instance = high_availability::drbd_instance_unit(cluster);
        let volume = high_availability::drbd_lvchange_unit(cluster);
        add(
            "drbd",
            &[high_availability::DRBD_UNIT, &target, &instance, &volume],
            &["drbdadm"],
            Some("drbd"),
        );
        add("master", &[moosefs::MASTER_UNIT], &["mfsmaster"], None);
        add(
            "monitor",
            moosefs::monitor_units(cluster.moosefs.version),
            &["mfscgiserv", "mfsgui"],
            None,
        );
        add(
            "alert",
            &[alerts::PATH_UNIT, alerts::SERVICE_UNIT, maintenance::SERVICE_UNIT],
            &["mfs-alert", "mfs-maintenance"],
            None,
        );
    }

    if node.has_role(NodeRole::Master) || high_availability::is_witness(cluster, node) {
        let units: &[&str] = if node.has_role(NodeRole::Master) {
            &[
                high_availability::HA_UNIT,
                high_availability::HA_AGENT_UNIT,
                high_availability::WARM_UNIT,
            ]
        } else {
            &[]
        };
        add(
            "ha",
            &[units, &[high_availability::WITNESS_SOCKET]].concat(),
            &["mfs-ha", "mfs-warm", "mfs-witness"],
            None,
        );
    }

    if cluster.runs_jobs(node) {
        add("jobs", &scheduler::UNITS, &["mfs-jobs"], None);
    }
    if node.has_role(NodeRole::Metalogger) {
        add("metalogger", &[moosefs::METALOGGER_UNIT], &["mfsmetalogger"], None);
    }
    if node.has_role(NodeRole::Chunkserver) {
        let units = Vec::from_iter(node.chunkservers().map(|server| server.unit()));
        add(
            "chunkserver",
            &Vec::from_iter(units.iter().map(String::as_str)),
            &["mfschunkserver"],
            None,
        );
    }
    if cluster.needs_client_package(node) {
        add("client", &[], &["mfsmount"], None);
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_names_match_the_sources_of_all_nodes() {
        let cluster = crate::step::testing::reference_cluster_with_jobs("{backup: hourly}");
        let mut names: Vec<String> =
            cluster.nodes.iter().flat_map(|n| log_sources(&cluster, n)).map(|s| s.name).collect();
        names.sort();
        names.dedup();
        let mut expected = LOG_SOURCE_NAMES.to_vec();
        expected.sort_unstable();
        assert_eq!(names, expected);
        let client = log_sources(&cluster, cluster.node("node7").unwrap());
        assert!(
            client.iter().all(|s| s.kernel.is_none())
                && client.iter().any(|s| s.identifiers == ["mfsmount"])
        );
    }

    #[test]
    fn the_warm_standby_logs_under_ha() {
        let cluster = crate::step::testing::reference_cluster();
        let ha = log_sources(&cluster, cluster.node("node2").unwrap())
            .into_iter()
            .find(|source| source.name == "ha")
            .unwrap();
        assert!(
            ha.units.iter().any(|unit| unit == "mfs-warm.service")
                && ha.identifiers.contains(&"mfs-warm"),
            "{ha:?}"
        );
    }
}
