//! Reads what Pacemaker, Heartbeat or UCARP does for an unmanaged pair, as a list of duties. The
//! entry point is [`read_manager_setup`].

mod heartbeat;
mod pacemaker;
mod ucarp;

use std::net::Ipv4Addr;

pub use ucarp::ucarp_addresses;

use super::{UnmanagedMachine, roles};
use crate::fact::adoption::FailoverManager;
use crate::fact::mount::BOUNDED_FUNCTION;
use crate::fact::{FactError, ShellProbe, split_parts};
use crate::inventory::layout::high_availability::KEEPALIVED_UNIT;

pub const PROBE_NAME: &str = "manager";

/// What the running failover manager of one machine reports.
#[derive(Debug, Clone, Default)]
pub struct ManagerReport {
    /// Pacemaker's configuration (CIB) as XML; empty if `cibadmin` has failed.
    pub cib: String,
    /// The words of Heartbeat's `haresources` whose scripts report that they are running.
    pub running_resources: Vec<String>,
}

/// Builds the probe that queries Pacemaker and Heartbeat, if they run.
pub fn manager_probe() -> ShellProbe {
    let script = include_str!("manager/probe.sh");
    ShellProbe { name: PROBE_NAME.to_owned(), script: format!("{BOUNDED_FUNCTION}{script}") }
}

/// Parses the output of [`manager_probe`].
pub fn parse_manager_report(output: &str) -> Result<ManagerReport, FactError> {
    let [cib, running] = split_parts(PROBE_NAME, output)?;
    let running_resources = running.lines().map(str::to_owned).collect();
    Ok(ManagerReport { cib: cib.to_owned(), running_resources })
}

/// One thing that a failover manager is configured to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManagerDuty {
    /// Holds this address on the active master.
    Address(Ipv4Addr),
    /// Promotes this DRBD resource.
    Replication(String),
    /// Mounts a file system at this path.
    FileSystem(String),
    /// Runs mfsmaster, the metalogger or the web monitor.
    MooseFsDaemon,
    /// Detects or handles failures in this way, which the HA agent replaces.
    Policy(String),
    /// Something that the operator may do without. `key` completes the name of the difference.
    Optional { key: String, description: String },
    /// Runs this service, which has nothing to do with the master.
    OtherService(String),
    /// Something that makes it unsafe to end the manager, or to start it again.
    Obstacle { observation: String, advice: String },
}

impl ManagerDuty {
    /// Returns the duty of running the unit or init script `name`.
    fn of_service(name: &str) -> Self {
        const DAEMONS: [&str; 6] = ["", "d", "master", "metalogger", "cgiserv", "gui"];

        let lowercase = name.trim_end_matches(".service").to_lowercase();
        let daemon = lowercase.strip_prefix("moosefs").or_else(|| lowercase.strip_prefix("mfs"));
        match daemon.map(|daemon| daemon.trim_start_matches(['-', '_'])) {
            Some(daemon) if DAEMONS.contains(&daemon) => Self::MooseFsDaemon,
            _ => Self::OtherService(name.to_owned()),
        }
    }

    /// Returns the duty of holding the address in `text`, which may be followed by a prefix.
    fn of_address(text: &str) -> Self {
        let address = text.split('/').next().unwrap_or_default();
        address
            .parse()
            .map_or_else(|_| Self::OtherService(format!("the address {text}")), Self::Address)
    }

    fn mail(description: impl Into<String>) -> Self {
        Self::Optional { key: "mail".to_owned(), description: description.into() }
    }

    fn obstacle(observation: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::Obstacle { observation: observation.into(), advice: advice.into() }
    }
}

/// The failover manager of a pair, and its duties.
pub struct ManagerSetup<'a> {
    pub manager: FailoverManager,
    /// Each distinct duty, with the first master that has it.
    pub duties: Vec<(&'a UnmanagedMachine, ManagerDuty)>,
}

impl ManagerSetup<'_> {
    /// Returns the addresses that the manager holds.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        let addresses = self.duties.iter().filter_map(|(_, duty)| match duty {
            ManagerDuty::Address(address) => Some(*address),
            _ => None,
        });
        addresses.collect()
    }
}

/// Returns the first manager that runs on the machine.
pub fn running_manager(machine: &UnmanagedMachine) -> Option<FailoverManager> {
    FailoverManager::ALL.into_iter().find(|manager| describe_running(machine, *manager).is_some())
}

/// Returns the name of the manager's unit or process, if it runs on the machine.
fn describe_running(machine: &UnmanagedMachine, manager: FailoverManager) -> Option<String> {
    if machine.units.get(&manager.unit()).is_active() {
        return Some(manager.unit());
    }
    machine.daemon(manager.process()).map(|process| process.name.clone())
}

/// Returns the setup of the `masters`, or `None` if none of these managers runs on them.
///
/// # Errors
/// Fails unless exactly one manager runs, on both masters, and its configuration can be read.
pub fn read_manager_setup(
    masters: [&UnmanagedMachine; 2],
) -> Result<Option<ManagerSetup<'_>>, String> {
    let Some(manager) = find_only_manager(masters)? else { return Ok(None) };

    let mut duties: Vec<(&UnmanagedMachine, ManagerDuty)> = Vec::new();
    for machine in masters {
        require_process(machine, manager)?;
        let own_duties = match manager {
            FailoverManager::Pacemaker => pacemaker::read_duties(machine)?,
            FailoverManager::Heartbeat => heartbeat::read_duties(machine)?,
            FailoverManager::Ucarp => ucarp::read_duties(machine),
        };
        for duty in own_duties {
            if !duties.iter().any(|(_, known)| *known == duty) {
                duties.push((machine, duty));
            }
        }
    }
    Ok(Some(ManagerSetup { manager, duties }))
}

/// Returns the manager that runs on the `masters`. Fails if another one, or keepalived, is in use
/// too.
fn find_only_manager(masters: [&UnmanagedMachine; 2]) -> Result<Option<FailoverManager>, String> {
    let mut running = FailoverManager::ALL.into_iter().filter_map(|manager| {
        masters.into_iter().find_map(|machine| {
            let name = describe_running(machine, manager)?;
            Some((manager, format!("{name} runs on {}", machine.name())))
        })
    });
    let Some((manager, observation)) = running.next() else { return Ok(None) };

    let keepalived = masters.into_iter().find(|machine| uses_keepalived(machine));
    let keepalived =
        keepalived.map(|machine| format!("keepalived is in use on {}", machine.name()));
    match keepalived.or_else(|| Some(running.next()?.1)) {
        None => Ok(Some(manager)),
        Some(other) => Err(format!(
            "{observation}, and {other}: mfsctl replaces one failover manager, so stop and disable \
             the one that does not hold the master's virtual IP"
        )),
    }
}

/// Returns whether keepalived runs on the machine, or would after a reboot.
fn uses_keepalived(machine: &UnmanagedMachine) -> bool {
    let unit = machine.units.get(KEEPALIVED_UNIT);
    let is_configured = !machine.file_text(roles::keepalived_config_path(machine)).is_empty();
    unit.is_active()
        || machine.daemon("keepalived").is_some()
        || (unit.is_enabled() && is_configured)
}

/// Fails unless the manager runs on the machine in a way that an undo can repeat.
fn require_process(machine: &UnmanagedMachine, manager: FailoverManager) -> Result<(), String> {
    let name = machine.name();
    let unit = manager.unit();
    let Some(process) = machine.daemon(manager.process()) else {
        return Err(format!(
            "{manager} does not run on {name}: start it there, and wait until both masters are in \
             sync"
        ));
    };

    if manager != FailoverManager::Ucarp && process.unit.as_ref() != Some(&unit) {
        return Err(format!(
            "{} runs on {name} outside {unit}: stop it while that machine is the standby, and \
             start it through that unit",
            process.name
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::testing::*;

    #[test]
    fn only_the_daemons_of_a_master_count_as_moosefs() {
        for name in ["moosefs-master.service", "mfsmaster", "mfsd", "MooseFS", "moosefs-cgiserv"] {
            assert_eq!(ManagerDuty::of_service(name), ManagerDuty::MooseFsDaemon, "{name}");
        }
        for name in ["moosefs-chunkserver", "mfsmount", "nfs-server"] {
            assert_eq!(ManagerDuty::of_service(name), ManagerDuty::OtherService(name.to_owned()));
        }
    }

    #[test]
    fn a_manager_must_run_alone_on_both_masters_and_in_its_unit() {
        let error_after = |change: fn(&mut Vec<UnmanagedMachine>)| {
            let mut machines = cluster_with_manager(FailoverManager::Heartbeat, "heartbeat");
            put_file(&mut machines[5], "/etc/ha.d/ha.cf", "node node1 node2\n");
            put_file(&mut machines[5], "/etc/ha.d/haresources", "node1 172.16.0.47\n");
            change(&mut machines);
            read_manager_setup([&machines[5], &machines[1]]).err().unwrap()
        };

        let error = error_after(|m| add_daemon(&mut m[1], "keepalived", None, "/", ""));
        assert!(error.contains("keepalived is in use on node2"), "{error}");
        let error = error_after(|m| add_daemon(&mut m[1], "ucarp", None, "/", ""));
        assert!(error.contains("ucarp runs on node2"), "{error}");
        let error = error_after(|m| m[1].discovery.daemons.clear());
        assert!(error.contains("Heartbeat does not run on node2"), "{error}");
        let error = error_after(|m| m[1].discovery.daemons.iter_mut().for_each(|d| d.unit = None));
        assert!(error.contains("outside heartbeat.service"), "{error}");
        let error = error_after(|_| ());
        assert!(error.contains("/etc/ha.d/ha.cf cannot be read"), "{error}");
    }
}
