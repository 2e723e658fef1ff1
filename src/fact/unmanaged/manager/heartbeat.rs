//! Reads Heartbeat's duties from `ha.cf` and `haresources`. The entry point is [`read_duties`].

use super::ManagerDuty;
use crate::fact::unmanaged::UnmanagedMachine;

const SETTINGS: &str = "/etc/ha.d/ha.cf";
const RESOURCES: &str = "/etc/ha.d/haresources";

/// The directives for Heartbeat's own communication, timers and log, which end with it.
const INTERNAL_DIRECTIVES: &str = "apiauth auto_failback autojoin baud bcast compression \
    compression_threshold conn_logd_time coredumps deadping deadtime debug debugfile hbgenmethod \
    hopfudge initdead keepalive logfacility logfile mcast mcast6 msgfmt nice_failback realtime \
    rtprio serial traditional_compression ucast ucast6 udp udpport use_logd uuidfrom warntime";
/// The programs that Heartbeat keeps running as a part of its failover policy.
const POLICY_PROGRAMS: [&str; 3] = ["ipfail", "dopd", "ccm"];

/// Returns the duties in the machine's two files. Fails if one cannot be read.
pub(super) fn read_duties(machine: &UnmanagedMachine) -> Result<Vec<ManagerDuty>, String> {
    let read = |path: &str| {
        let text = machine.files.content(path);
        text.ok_or_else(|| {
            format!("Heartbeat runs on {}, but {path} cannot be read", machine.name())
        })
    };
    let directives = split_statements(read(SETTINGS)?);
    let mut duties = Vec::from_iter(directives.iter().filter_map(|words| directive_duty(words)));

    let nodes = directives.iter().filter(|words| words[0] == "node").flat_map(|words| &words[1..]);
    if nodes.count() > 2 {
        let advice = "remove the other nodes: Heartbeat would go on there, and take the service";
        duties.push(ManagerDuty::obstacle("Heartbeat has more than two nodes", advice));
    }

    // The first word of a group is its preferred node.
    for resource in split_statements(read(RESOURCES)?).iter().flat_map(|group| &group[1..]) {
        let duty = resource_duty(resource);
        if !matches!(duty, ManagerDuty::Optional { .. } | ManagerDuty::OtherService(_)) {
            duties.extend(check_status(machine, resource));
        }
        duties.push(duty);
    }
    Ok(duties)
}

/// Returns the words of each statement. A backslash at the end of a line continues it.
fn split_statements(text: &str) -> Vec<Vec<&str>> {
    let mut statements = vec![Vec::new()];
    for line in text.lines() {
        let code = line.split('#').next().unwrap_or_default();
        let continued = code.strip_suffix('\\');
        if let Some(words) = statements.last_mut() {
            words.extend(continued.unwrap_or(code).split_whitespace());
        }
        if continued.is_none() {
            statements.push(Vec::new());
        }
    }
    statements.retain(|words| !words.is_empty());
    statements
}

/// Returns the duty of a directive in `ha.cf`, if it has one. The arguments may hold passwords.
fn directive_duty(words: &[&str]) -> Option<ManagerDuty> {
    let name = words[0];
    let argument = |index: usize| words.get(index).copied().unwrap_or_default();
    let is_off = ["off", "no", "n", "false", "0"].contains(&argument(1).to_lowercase().as_str());

    Some(match name {
        "node" => return None,
        _ if INTERNAL_DIRECTIVES.split(' ').any(|known| known == name) => return None,
        "crm" | "pacemaker" if is_off => return None,
        "crm" | "pacemaker" => ManagerDuty::obstacle(
            "Heartbeat runs Pacemaker",
            "move Pacemaker to Corosync: mfsctl cannot retire this combination",
        ),
        "watchdog" => ManagerDuty::obstacle(
            "Heartbeat has a watchdog, which would reset the active master when Heartbeat ends",
            format!(
                "remove `watchdog` from {SETTINGS} on both masters, and restart Heartbeat on each \
                 while it is the standby"
            ),
        ),
        "stonith" | "stonith_host" => ManagerDuty::Policy("STONITH".to_owned()),
        "ping" | "ping6" | "ping_group" | "hbaping" => ManagerDuty::Policy("ping nodes".to_owned()),
        "respawn" | "failfast" => {
            let program = argument(2).rsplit('/').next().unwrap_or_default();
            match POLICY_PROGRAMS.contains(&program) {
                true => ManagerDuty::Policy(program.to_owned()),
                false => ManagerDuty::OtherService(argument(2).to_owned()),
            }
        }
        "include" => ManagerDuty::obstacle(
            format!("{SETTINGS} includes {}", argument(1)),
            "replace that directive with the content of the file, so that mfsctl can examine it",
        ),
        _ => ManagerDuty::Optional {
            key: name.to_owned(),
            description: format!("the directive {name}"),
        },
    })
}

/// Returns the duty of a word in `haresources`: `SCRIPT::ARGUMENT::…`, or an address.
fn resource_duty(resource: &str) -> ManagerDuty {
    let parts = Vec::from_iter(resource.split("::"));
    match parts[..] {
        [address] if address.starts_with(|first: char| first.is_ascii_digit()) => {
            ManagerDuty::of_address(address)
        }
        ["IPaddr" | "IPaddr2" | "SendArp", address, ..] => ManagerDuty::of_address(address),
        ["drbddisk", name] => ManagerDuty::Replication(name.to_owned()),
        ["Filesystem", _, path, ..] => ManagerDuty::FileSystem(path.to_owned()),
        ["Delay", ..] => ManagerDuty::Policy("Delay".to_owned()),
        ["MailTo", ..] => ManagerDuty::mail("mail from MailTo"),
        _ => ManagerDuty::of_service(parts[0]),
    }
}

/// Returns an obstacle if a resource on the active master does not report that it is running.
///
/// When its peer leaves, Heartbeat starts such a resource again, and stops all others if that fails.
fn check_status(machine: &UnmanagedMachine, resource: &str) -> Option<ManagerDuty> {
    let is_reported = machine.manager_report.running_resources.iter().any(|word| word == resource);
    (machine.daemon("mfsmaster").is_some() && !is_reported).then(|| {
        ManagerDuty::obstacle(
            format!("Heartbeat's resource {resource} does not report that it is running"),
            "make its script print `running` for the argument `status` while the resource runs: \
             Heartbeat would start it a second time, and stop the service if that fails",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::adoption::FailoverManager;
    use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
    use crate::fact::unmanaged::testing::*;

    const GROUP: [&str; 4] = [
        "drbddisk::mfs",
        "Filesystem::/dev/drbd0::/data/drbd/::xfs",
        "172.16.0.47/24/ens160",
        "mfsmaster",
    ];

    /// Returns the remarks about a pair with further directives and resources.
    fn remarks_with(directives: &str, resources: &str) -> AdoptionRemarks {
        let mut machines = cluster_with_manager(FailoverManager::Heartbeat, "heartbeat");
        for master in [1, 5] {
            let settings = format!("node node1 node2 # both\nkeepalive 2\ncrm no\n{directives}\n");
            put_file(&mut machines[master], SETTINGS, &settings);
            let group = format!("#node1 nfs\nnode1 {} {resources}\n", GROUP.join(" \\\n  "));
            put_file(&mut machines[master], RESOURCES, &group);
        }
        machines[5].manager_report.running_resources = GROUP.map(str::to_owned).into();
        draft_and_load(&machines).2
    }

    #[test]
    fn the_policy_is_listed_without_passwords_and_the_rest_is_named() {
        let remarks = remarks_with("stonith_host * apc 10.0.0.3 hidden\nenv A=1", "MailTo::a@b");

        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        assert_eq!(difference_names(&remarks), ["heartbeat:env", "heartbeat:mail"]);
        let report = crate::report::adopt::render_remarks(&remarks.0);
        assert!(report.contains("STONITH"), "{report}");
        assert!(!report.contains("hidden"), "{report}");
    }

    #[test]
    fn other_services_and_unsafe_settings_block_the_adoption() {
        for (directives, resources, expected) in [
            ("", "nfs-kernel-server", "also manages nfs-kernel-server"),
            ("", "drbddisk::mail", "also manages the DRBD resource mail"),
            ("", "mfscgiserv", "mfscgiserv does not report that it is running"),
            ("respawn root /opt/monitor", "", "also manages /opt/monitor"),
            ("watchdog /dev/watchdog", "", "has a watchdog"),
            ("pacemaker respawn", "", "runs Pacemaker"),
            ("node node3", "", "more than two nodes"),
        ] {
            blocker_advice(&remarks_with(directives, resources), expected);
        }
    }
}
