//! Accounts for every duty of the Pacemaker, Heartbeat or UCARP that an adoption retires. The entry
//! point is [`check_manager_duties`].

use std::net::Ipv4Addr;

use crate::fact::unmanaged::manager::{ManagerDuty, ManagerSetup};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};

/// The parts of the service that the HA agent takes over.
pub struct MasterService<'a> {
    pub vip: Ipv4Addr,
    pub resource: &'a str,
    pub mount_point: &'a str,
}

impl MasterService<'_> {
    /// Describes the service of a `duty` that nothing would perform after the adoption.
    fn describe_other_service(&self, duty: &ManagerDuty) -> Option<String> {
        match duty {
            ManagerDuty::Address(address) if *address != self.vip => {
                Some(format!("the address {address}"))
            }
            ManagerDuty::Replication(name) if name != self.resource => {
                Some(format!("the DRBD resource {name}"))
            }
            ManagerDuty::FileSystem(path) if path.trim_end_matches('/') != self.mount_point => {
                Some(format!("the file system at {path}"))
            }
            ManagerDuty::OtherService(description) => Some(description.clone()),
            _ => None,
        }
    }
}

/// Adds a blocker for each other service and each obstacle, and a difference for each optional duty.
/// The failover policy is only listed.
pub fn check_manager_duties(
    setup: &ManagerSetup,
    service: &MasterService,
    remarks: &mut AdoptionRemarks,
) {
    let manager = setup.manager;
    let mut policy = Vec::new();

    for (machine, duty) in &setup.duties {
        if let Some(other) = service.describe_other_service(duty) {
            let observation = format!("{manager} also manages {other}");
            let advice = format!(
                "the adoption ends {manager} for good: move that service to other machines, or \
                 remove it from the configuration"
            );
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
        }

        match duty {
            ManagerDuty::Policy(description) => policy.push(description.as_str()),
            ManagerDuty::Optional { key, description } => remarks.add_difference(
                format!("{}:{key}", manager.key()),
                Some(machine.name()),
                format!("{manager}: {description}"),
                format!("this ends with {manager}; for notifications, see `mfsctl docs alerts`"),
            ),
            ManagerDuty::Obstacle { observation, advice } => {
                remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice)
            }
            _ => {}
        }
    }

    let mut observation = format!("{manager} performs the failover");
    if !policy.is_empty() {
        observation += &format!(", with {}", policy.join(", "));
    }
    let advice = format!("the HA agent replaces all of that, and {manager} can never start again");
    remarks.add_for_cluster(RemarkSeverity::Change, observation, advice);
}
