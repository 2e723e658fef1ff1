//! Reads Pacemaker's duties from its live configuration, the CIB. The entry point is
//! [`read_duties`].

use roxmltree::{Document, Node};

use super::ManagerDuty;
use crate::fact::unmanaged::UnmanagedMachine;

/// The cluster properties that an adoption sets, so that Pacemaker neither stops nor fences.
const PAUSE_PROPERTIES: [&str; 3] = ["maintenance-mode", "stonith-enabled", "fencing-enabled"];

/// Returns the duties in every section of the configuration. Fails if there is none.
pub(super) fn read_duties(machine: &UnmanagedMachine) -> Result<Vec<ManagerDuty>, String> {
    let unreadable = || {
        format!(
            "Pacemaker runs on {}, but `cibadmin --query` does not print its configuration there",
            machine.name()
        )
    };
    let cib = Document::parse(machine.manager_report.cib.trim()).map_err(|_| unreadable())?;
    let configuration = elements(cib.root(), "configuration").next().ok_or_else(unreadable)?;

    let mut duties = Vec::from_iter(configuration.children().flat_map(section_duties));
    if machine.daemon("sbd").is_some() {
        duties.push(sbd_obstacle());
    }
    Ok(duties)
}

/// Returns the elements with this tag at any depth below `parent`.
fn elements<'a, 'xml>(
    parent: Node<'a, 'xml>,
    tag: &'static str,
) -> impl Iterator<Item = Node<'a, 'xml>> {
    parent.descendants().filter(move |node| node.has_tag_name(tag))
}

/// Returns all values that `parent` has for the parameter or property `name`.
fn values<'a>(parent: Node<'a, '_>, name: &str) -> Vec<&'a str> {
    let pairs = elements(parent, "nvpair").filter(|pair| pair.attribute("name") == Some(name));
    pairs.filter_map(|pair| pair.attribute("value")).collect()
}

fn section_duties(section: Node) -> Vec<ManagerDuty> {
    if section.first_element_child().is_none() {
        return Vec::new();
    }

    match section.tag_name().name() {
        "crm_config" => property_obstacles(section),
        "nodes" if elements(section, "node").count() > 2 => vec![ManagerDuty::obstacle(
            "Pacemaker has more than two nodes",
            "remove the other nodes from its cluster: Pacemaker would go on there",
        )],
        "resources" => {
            let bundles = elements(section, "bundle").map(other_service);
            elements(section, "primitive").flat_map(resource_duties).chain(bundles).collect()
        }
        "constraints" => vec![ManagerDuty::Policy("constraints".to_owned())],
        "fencing-topology" => vec![ManagerDuty::Policy("STONITH".to_owned())],
        "alerts" => vec![ManagerDuty::mail("alerts")],
        "nodes" | "rsc_defaults" | "op_defaults" | "acls" | "tags" => Vec::new(),
        other => vec![ManagerDuty::Optional {
            key: other.to_owned(),
            description: format!("the section {other}"),
        }],
    }
}

/// Returns the obstacles among the cluster properties. All others only tune the failover policy.
fn property_obstacles(section: Node) -> Vec<ManagerDuty> {
    let mut obstacles = Vec::new();
    if values(section, "have-watchdog").contains(&"true") {
        obstacles.push(sbd_obstacle());
    }

    let is_repeated = PAUSE_PROPERTIES.iter().any(|name| values(section, name).len() > 1);
    if is_repeated || elements(section, "rule").next().is_some() {
        obstacles.push(ManagerDuty::obstacle(
            "Pacemaker's cluster properties have rules, or several values",
            "give each property one value without a rule: mfsctl must be able to switch on the \
             maintenance mode, and to switch off STONITH",
        ));
    }
    obstacles
}

fn sbd_obstacle() -> ManagerDuty {
    ManagerDuty::obstacle(
        "Pacemaker uses SBD, whose watchdog would reset the active master when Pacemaker ends",
        "disable SBD, and restart the cluster stack on each master while it is the standby",
    )
}

/// Returns the duties of a `primitive`. A parameter has several values if rules choose among them.
fn resource_duties(resource: Node) -> Vec<ManagerDuty> {
    let template = resource.attribute("template").and_then(|id| {
        elements(resource.document().root(), "template")
            .find(|node| node.attribute("id") == Some(id))
    });
    let definition = template.unwrap_or(resource);
    let class = definition.attribute("class").unwrap_or_default();
    let agent = definition.attribute("type").unwrap_or_default();
    let for_each = |parameter: &str, duty: fn(&str) -> ManagerDuty| {
        let own = values(resource, parameter);
        let all = if own.is_empty() { values(definition, parameter) } else { own };
        Vec::from_iter(all.into_iter().map(duty))
    };

    let duties = match (class, agent) {
        ("stonith", _) => vec![ManagerDuty::Policy("STONITH".to_owned())],
        ("ocf", "IPaddr" | "IPaddr2" | "SendArp") => for_each("ip", ManagerDuty::of_address),
        ("ocf", "drbd") => {
            for_each("drbd_resource", |name| ManagerDuty::Replication(name.to_owned()))
        }
        ("ocf", "Filesystem") => {
            for_each("directory", |path| ManagerDuty::FileSystem(path.to_owned()))
        }
        ("ocf", "anything") => for_each("binfile", |path| {
            ManagerDuty::of_service(path.rsplit('/').next().unwrap_or_default())
        }),
        ("ocf", "ping" | "pingd" | "ethmonitor" | "Delay") => {
            vec![ManagerDuty::Policy(agent.to_owned())]
        }
        ("ocf", "MailTo" | "ClusterMon") => vec![ManagerDuty::mail(format!("mail from {agent}"))],
        _ if ManagerDuty::of_service(agent) == ManagerDuty::MooseFsDaemon => {
            vec![ManagerDuty::MooseFsDaemon]
        }
        _ => Vec::new(),
    };
    if duties.is_empty() { vec![other_service(resource)] } else { duties }
}

fn other_service(resource: Node) -> ManagerDuty {
    let id = resource.attribute("id").unwrap_or_default();
    ManagerDuty::OtherService(format!("the resource {id}"))
}

#[cfg(test)]
mod tests {
    use crate::fact::adoption::FailoverManager;
    use crate::fact::unmanaged::draft::draft_inventory;
    use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
    use crate::fact::unmanaged::testing::*;

    const CONFIGURATION: &str =
        include_str!("../../../../tests/lab/provisioning/adopt_managers/cib.xml");

    /// Returns the remarks about the lab's pair, with `addition` before the text `place` of its CIB.
    fn remarks_with(addition: &str, place: &str) -> AdoptionRemarks {
        let mut machines = cluster_with_manager(FailoverManager::Pacemaker, "pacemakerd");
        let configuration = CONFIGURATION.replacen(place, &format!("{addition}{place}"), 1);
        for master in [1, 5] {
            machines[master].manager_report.cib = format!("<cib>{configuration}<status/></cib>");
        }
        draft_and_load(&machines).2
    }

    #[test]
    fn a_pacemaker_that_only_runs_the_master_is_accepted() {
        let remarks = remarks_with(r#"<alerts><alert id="a"/></alerts>"#, "</configuration>");

        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        assert_eq!(difference_names(&remarks), ["pacemaker:mail"]);
    }

    #[test]
    fn other_services_and_unsafe_settings_block_the_adoption() {
        let from_template = r#"<template id="t" class="ocf" type="IPaddr2"/>
            <primitive id="p" template="t"><nvpair name="ip" value="172.16.0.50"/></primitive>"#;
        for (addition, place, expected) in [
            (
                r#"<primitive id="web" class="systemd" type="nginx"/>"#,
                "</group>",
                "the resource web",
            ),
            (
                r#"<primitive id="fs" class="ocf" type="Filesystem"/>"#,
                "</group>",
                "the resource fs",
            ),
            (r#"<bundle id="box"/>"#, "</resources>", "the resource box"),
            (from_template, "</resources>", "also manages the address 172.16.0.50"),
            (r#"<node id="3" uname="node3"/>"#, "</nodes>", "more than two nodes"),
            (r#"<nvpair name="have-watchdog" value="true"/>"#, "</cluster_property_set>", "SBD"),
            ("<rule/>", "</cluster_property_set>", "have rules"),
        ] {
            blocker_advice(&remarks_with(addition, place), expected);
        }
    }

    #[test]
    fn a_pacemaker_that_does_not_answer_is_not_taken_for_one_without_resources() {
        let machines = cluster_with_manager(FailoverManager::Pacemaker, "pacemakerd");

        let error = draft_inventory(&machines, "mfs", &mut AdoptionRemarks::default()).unwrap_err();

        assert!(error.contains("cibadmin --query"), "{error}");
    }
}
