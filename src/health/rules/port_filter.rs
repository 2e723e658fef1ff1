//! The health rule for the filter that closes the servers' ports. The entry point is
//! [`check_port_filters`].

use super::super::catalogue::node;
use super::super::{ClusterReport, Findings};
use crate::fact::port_filter::installed_rules;
use crate::inventory::layout::port_filter::UNIT;
use crate::inventory::ports;
use crate::step::os::port_filter::widened_rules;

/// Reports the installed port filters that are not in force, or that lock out a source of the
/// inventory.
pub fn check_port_filters(report: &ClusterReport, findings: &mut Findings) {
    let cluster = &report.inventory;
    for (view, _) in report.local_states().filter(|_| cluster.firewall) {
        let (name, facts) = (&view.name, &view.facts);
        let Some(node) = report.inventory_node(view) else { continue };
        if installed_rules(facts).is_none() {
            continue;
        }

        let fix = format!("run `mfsctl provision --only {}`", ports::STAGE);
        let expected = "loaded, now and at boot";
        let problem = if let Some(reason) = &facts.port_filter.failure {
            Some(format!("the port filter cannot be read: {reason}"))
        } else if !facts.port_filter.is_loaded {
            Some("the kernel's policies differ from /etc/mfs-ports.conf".to_owned())
        } else if !facts.units.get(UNIT).is_enabled() {
            Some(format!("{UNIT} is not enabled, so the ports are open after the next boot"))
        } else {
            None
        };
        if let Some(problem) = problem {
            findings.add_with_fix(&node::PORT_FILTER_OFF, name, problem, expected, &fix);
        }

        if widened_rules(cluster, node, facts).is_some() {
            let message = "its port filter lacks a port, a node or a network of the inventory";
            let expected = "the ports and sources of the inventory";
            findings.add_with_fix(&node::PORT_FILTER_OUTDATED, name, message, expected, &fix);
        }
        findings.add_ok_if_none(name, "its port filter is loaded", expected);
    }
}

#[cfg(test)]
mod tests {
    use crate::health::testing::healthy_report;
    use crate::health::{ClusterReport, evaluate_health};
    use crate::inventory::layout::port_filter::UNIT;

    fn problems(report: &ClusterReport) -> Vec<(String, &'static str)> {
        let findings = evaluate_health(report).into_iter().filter(|f| f.rule == "port-filter");
        findings.filter_map(|finding| Some((finding.subject, finding.id?))).collect()
    }

    #[test]
    fn a_filter_that_is_flushed_or_disabled_is_reported() {
        let mut report = healthy_report();
        assert_eq!(problems(&report), []);

        report.facts_mut("node1").port_filter.is_loaded = false;
        report.facts_mut("node3").units.0.get_mut(UNIT).unwrap().enabled = "disabled".into();
        let off = |node: &str| (node.to_owned(), "port-filter-off");
        assert_eq!(problems(&report), [off("node1"), off("node3")]);

        report.inventory.firewall = false;
        assert_eq!(problems(&report), []);
    }

    #[test]
    fn a_filter_that_lacks_an_export_is_reported_on_each_server() {
        let mut report = healthy_report();
        report.inventory.exports[0].network = "10.9.0.0/16".into();

        let ids = Vec::from_iter(problems(&report).into_iter().map(|(_, id)| id));
        assert_eq!(ids, ["port-filter-outdated"; 5]);
    }
}
