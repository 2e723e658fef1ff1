//! Prints what was found on the machines. The entry point is [`print_discovered_hosts`].

use std::collections::BTreeSet;

use serde_json::json;

use super::host::DiscoveredHost;
use crate::command::inventory::address;
use crate::context::CommandContext;
use crate::fact::network::InterfaceAddress;
use crate::inventory::suggest::format_word_list;
use crate::report;
use crate::report::format::{format_bytes, sanitize_line};
use crate::report::table::{self, plain_cell};
use crate::survey::discover::InspectedDisk;

/// Prints the machines with their addresses and disks: as a table on standard error, or as JSON on
/// standard output.
pub fn print_discovered_hosts(context: &CommandContext, hosts: &[DiscoveredHost]) {
    if context.is_json() {
        return report::print_json(&hosts_json(hosts));
    }
    report::print_message(render_hosts_table(hosts).trim_end());
    print_host_only_addresses(hosts);
}

fn hosts_json(hosts: &[DiscoveredHost]) -> serde_json::Value {
    let disk = |d: &InspectedDisk| {
        json!({
            "device": d.disk.stable_path(),
            "bytes": d.disk.size,
            "model": d.disk.model,
            "holds": d.usage,
        })
    };
    let address = |a: &InterfaceAddress| {
        json!({
            "interface": a.interface,
            "address": a.address,
            "prefix": a.prefix,
        })
    };

    let host = |DiscoveredHost { host_arg, machine, .. }: &DiscoveredHost| {
        let addresses: Vec<_> = machine.addresses.iter().map(address).collect();
        let disks: Vec<_> = machine.disks.iter().map(disk).collect();
        json!({
            "machine": host_arg,
            "hostname": machine.hostname,
            "system": machine.os.pretty,
            "addresses": addresses,
            "disks": disks,
        })
    };
    json!({ "machines": hosts.iter().map(host).collect::<Vec<_>>() })
}

/// Renders one row for each machine, followed by one for each of its disks.
fn render_hosts_table(hosts: &[DiscoveredHost]) -> String {
    let mut rows = Vec::new();
    for DiscoveredHost { machine, .. } in hosts {
        rows.push(
            [
                sanitize_line(&machine.hostname),
                sanitize_line(&machine.os.pretty),
                String::new(),
                sanitize_line(&address::format_addresses(machine)),
            ]
            .map(plain_cell)
            .to_vec(),
        );
        for candidate in &machine.disks {
            let holds = if candidate.usage.is_empty() {
                "empty".to_owned()
            } else {
                sanitize_line(&candidate.usage.join("; "))
            };
            rows.push(
                [
                    String::new(),
                    sanitize_line(candidate.disk.stable_path()),
                    format_bytes(candidate.disk.size),
                    holds,
                ]
                .map(plain_cell)
                .to_vec(),
            );
        }
    }

    table::render_table(
        "Machines",
        &["name", "system, disks", "size", "addresses, contents"],
        &rows,
        false,
    )
}

/// Lists the addresses that are left out because no other machine can reach them.
fn print_host_only_addresses(hosts: &[DiscoveredHost]) {
    let internal = |host: &DiscoveredHost| -> Vec<String> {
        let internal = host
            .machine
            .addresses
            .iter()
            .filter(|a| host.machine.place.host_only_bridges.contains(&a.interface));
        internal.map(|a| format!("{} ({})", a.address, a.interface)).collect()
    };
    let internal: BTreeSet<String> = hosts.iter().flat_map(internal).collect();

    if !internal.is_empty() {
        let internal: Vec<&str> = internal.iter().map(String::as_str).collect();
        report::print_message(&format!(
            "left out: {}; only containers and virtual machines of the same machine are in these \
             networks",
            format_word_list(&internal)
        ));
    }
}
