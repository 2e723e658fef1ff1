//! Finds keepalived or UCARP around a single master, where they move an address between the master
//! and a spare machine. The entry point is [`check_shared_addresses`].

use std::net::Ipv4Addr;

use crate::fact::network::InterfaceAddress;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::{UCARP, UnmanagedMachine, ha_config, manager, roles};
use crate::inventory::layout::high_availability::KEEPALIVED_CONF;

/// Adds a blocker for keepalived or UCARP on the `old` master, on one of the `new_masters`, or on
/// any machine that could take an address from the old master.
pub fn check_shared_addresses(
    machines: &[UnmanagedMachine],
    old: &UnmanagedMachine,
    new_masters: &[&UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    for machine in machines {
        let is_old = std::ptr::eq(machine, old);
        let is_master = is_old || new_masters.iter().any(|master| std::ptr::eq(*master, machine));

        for program in [find_keepalived(machine), find_ucarp(machine)].into_iter().flatten() {
            let shared =
                program.addresses.iter().find(|address| old.network.has_address(**address));
            let (observation, advice) = match shared {
                Some(address) => (
                    format!("{} moves the master's address {address}, without DRBD", program.name),
                    format!(
                        "{}. Then adopt the cluster with `--vip {address}` before {} reboots",
                        program.advise_removal(machine, is_old),
                        old.name()
                    ),
                ),
                None if is_master => (
                    format!("{} is configured, and mfsctl needs its own keepalived", program.name),
                    format!(
                        "choose another master, or move its work to other machines, and {}",
                        program.advise_removal(machine, false).trim_start_matches("first ")
                    ),
                ),
                None => continue,
            };
            remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
        }
    }
}

/// A program that moves addresses between machines.
struct AddressMover {
    name: &'static str,
    addresses: Vec<Ipv4Addr>,
    /// The command that ends it for good.
    stop_command: String,
    /// What else must be done so that it does not start at boot.
    boot_advice: &'static str,
}

impl AddressMover {
    /// Describes how to remove the program. The `old` master keeps the addresses that it has.
    fn advise_removal(&self, machine: &UnmanagedMachine, is_old: bool) -> String {
        let mut commands = vec![self.stop_command.clone()];
        if !is_old {
            return format!("first run `{}` on this machine{}", commands[0], self.boot_advice);
        }

        let held = machine.network.addresses.iter().filter(|a| self.addresses.contains(&a.address));
        commands.extend(held.map(|InterfaceAddress { address, prefix, interface }| {
            format!("ip address replace {address}/{prefix} dev {interface}")
        }));
        // A stop script may end mfsmaster, and so may systemd if a notify script has started it.
        commands.push("pidof mfsmaster || systemctl start moosefs-master".to_owned());

        let command = commands.join("; ");
        format!(
            "after the other machines, run `{command}`, which keeps the address{}",
            self.boot_advice
        )
    }
}

fn find_keepalived(machine: &UnmanagedMachine) -> Option<AddressMover> {
    let path = roles::keepalived_config_path(machine);
    machine.files.content(path)?;
    if machine.is_managed_file(KEEPALIVED_CONF) {
        return None;
    }

    let instances = ha_config::parse_vrrp_instances(&roles::keepalived_config_text(machine));
    let rename = remote::shell::shell_join(&["mv", path, &format!("{path}.old")]);
    Some(AddressMover {
        name: "keepalived",
        addresses: instances.into_iter().flat_map(|instance| instance.addresses).collect(),
        stop_command: format!("systemctl disable --now keepalived; {rename}"),
        boot_advice: "",
    })
}

fn find_ucarp(machine: &UnmanagedMachine) -> Option<AddressMover> {
    let (unit, program) = UCARP;
    let addresses = manager::ucarp_addresses(machine);

    let has_unit = machine.units.get(unit).is_active() || machine.units.get(unit).is_enabled();
    if addresses.is_empty() && !has_unit && machine.daemon(program).is_none() {
        return None;
    }

    // SIGKILL keeps UCARP from running its script that releases the address.
    let disable = if has_unit { "; systemctl disable --now ucarp" } else { "" };
    Some(AddressMover {
        name: "UCARP",
        addresses,
        stop_command: format!("pkill -KILL -x ucarp{disable}"),
        boot_advice: ", and remove UCARP's lines and its `:ucarp` interface from \
                      /etc/network/interfaces or your boot scripts",
    })
}
