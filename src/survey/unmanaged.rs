//! Inspects a machine of an unmanaged cluster, which was built by hand, without changing it. The
//! entry point is [`survey_unmanaged_machine`].

use std::net::Ipv4Addr;
use std::time::Duration;

use moosefs::protocol::{ChunkserverClient, MasterClient, ProtocolError};
use remote::{Transport, TunnelStream};

use super::{SURVEY_TIMEOUT, output_text, run_probes};
use crate::fact::unmanaged::{self, UnmanagedMachine};
use crate::fact::{
    FactError, block, disk, file, mount, network, network_location, package, system, unit,
};
use crate::inventory::layout::moosefs::CLIENT_PORT;
use crate::inventory::model::Node;

/// The timeout of each read from a daemon. A busy master may be saving its metadata.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(30);

/// Collects the facts of a machine of an unmanaged cluster, and queries its daemons. The caller
/// fills in how the machine was named.
pub fn survey_unmanaged_machine(
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<UnmanagedMachine, String> {
    let with_node_name = |e: FactError| format!("{}: {e}", node.name);
    let names = |all: &[&str]| all.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let units = unit::unit_probe(&names(
        &[
            unmanaged::UNITS.as_slice(),
            &unmanaged::RESOURCE_MANAGERS.map(|(unit, _)| unit),
            &[unmanaged::UCARP.0],
            &unmanaged::CONFIGURATION_MANAGERS,
        ]
        .concat(),
    ));

    let packages = package::package_probe(&names(&unmanaged::PACKAGES));
    let daemons = [
        unmanaged::discovery_probe(),
        unmanaged::replication_probe(),
        unmanaged::drbd_dump_probe(),
        unmanaged::manager::manager_probe(),
        units,
        packages,
    ];
    let probes = [
        [
            system::system_probe(&[]),
            disk::disk_probe(),
            mount::mount_probe(&[], &[]),
            network::network_probe(),
            network_location::network_location_probe(),
        ]
        .as_slice(),
        &daemons,
    ]
    .concat();

    let outputs = run_probes(node, transport, &probes, SURVEY_TIMEOUT)?;
    let running =
        unmanaged::parse_discovery(output_text(&outputs, "handmade")).map_err(with_node_name)?;
    let disks = disk::parse_disks(output_text(&outputs, "disks")).map_err(with_node_name)?;
    let paths: Vec<String> = disks.iter().map(|d| d.path.clone()).collect();
    let followup_probes =
        [file::file_probe(&running.paths), block::block_device_probe_inspecting(&paths, &[], true)];
    let followup_outputs = run_probes(node, transport, &followup_probes, SURVEY_TIMEOUT)?;
    let mut machine = UnmanagedMachine {
        system: system::parse_system(output_text(&outputs, "system")).map_err(with_node_name)?,
        network: network::parse_network(output_text(&outputs, "network"))
            .map_err(with_node_name)?,
        location: network_location::parse_network_location(output_text(&outputs, "place"))
            .map_err(with_node_name)?,
        mounts: mount::parse_mounts(output_text(&outputs, "mounts")).map_err(with_node_name)?,
        units: unit::parse_units(output_text(&outputs, "units")).map_err(with_node_name)?,
        packages: package::parse_packages(output_text(&outputs, "packages"))
            .map_err(with_node_name)?,
        files: file::parse_file_facts(&running.paths, output_text(&followup_outputs, "files"))
            .map_err(with_node_name)?,
        blocks: block::parse_block_devices(output_text(&followup_outputs, "block"))
            .map_err(with_node_name)?,
        drbd: unmanaged::parse_replication(output_text(
            &outputs,
            unmanaged::REPLICATION_PROBE_NAME,
        ))
        .map_err(with_node_name)?,
        disks,
        discovery: running,
        drbd_dump: output_text(&outputs, unmanaged::DRBD_DUMP_PROBE_NAME).to_owned(),
        manager_report: unmanaged::manager::parse_manager_report(output_text(
            &outputs,
            unmanaged::manager::PROBE_NAME,
        ))
        .map_err(with_node_name)?,
        ..UnmanagedMachine::default()
    };

    machine.identify_source_builds();
    read_referenced_files(node, transport, &mut machine)?;
    query_daemons(transport, &mut machine);
    Ok(machine)
}

/// Reads the files that a configuration file outside `/etc/mfs` names.
fn read_referenced_files(
    node: &Node,
    transport: &mut dyn Transport,
    machine: &mut UnmanagedMachine,
) -> Result<(), String> {
    let paths = machine.unread_referenced_files();
    if paths.is_empty() {
        return Ok(());
    }

    let outputs = run_probes(node, transport, &[file::file_probe(&paths)], SURVEY_TIMEOUT)?;
    let files = file::parse_file_facts(&paths, output_text(&outputs, "files"))
        .map_err(|error| format!("{}: {error}", node.name))?;
    files.iter().for_each(|(path, fact)| machine.files.insert(path, fact.clone()));
    Ok(())
}

/// Asks the machine's mfsmaster for its report, and each mfschunkserver for its disks.
fn query_daemons(transport: &mut dyn Transport, machine: &mut UnmanagedMachine) {
    if machine.daemon("mfsmaster").is_some() {
        let port = machine.configured_port("mfsmaster", "MATOCL_LISTEN_PORT", CLIENT_PORT);
        let report =
            query_port(transport, machine, port, |stream| MasterClient::query_report(stream));
        machine.master_report = Some(report.map(Box::new));
    }

    let running = machine.chunkservers().into_iter().filter(|server| server.process.is_some());
    for port in Vec::from_iter(running.map(|server| server.port())) {
        let disks =
            query_port(transport, machine, port, |stream| ChunkserverClient::query_disks(stream));
        machine.chunkserver_disks.insert(port, disks);
    }
}

/// Runs `query` on a connection to the socket that listens on `port`.
fn query_port<T>(
    transport: &mut dyn Transport,
    machine: &UnmanagedMachine,
    port: u16,
    query: impl FnOnce(&mut dyn TunnelStream) -> Result<T, ProtocolError>,
) -> Result<T, String> {
    let mut sockets = machine.network.listeners.iter();
    let socket = sockets.find(|socket| socket.port == port && socket.address.is_ipv4());
    let address = socket.ok_or_else(|| format!("nothing listens on port {port}"))?.address;
    let address = if address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address };

    let stream = transport.open_tcp(&address.to_string(), port, DAEMON_TIMEOUT);
    query(stream.map_err(|error| error.to_string())?.as_mut()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;

    use super::*;
    use crate::inventory::model::NodeSshConfig;
    use crate::survey::discover::bare_node;

    #[test]
    fn this_machine_can_be_surveyed() {
        let mut machine = survey_unmanaged_machine(
            &bare_node("here", NodeSshConfig::default()),
            &mut LocalTransport::new("here"),
        )
        .unwrap();
        assert!(!machine.name().is_empty());
        assert_eq!(machine.file_text("/etc/hosts"), std::fs::read_to_string("/etc/hosts").unwrap());

        // MooseFS may be running on this machine.
        machine.discovery.daemons.clear();
        let draft = unmanaged::draft::draft_inventory(&[machine], "x", &mut Default::default());
        let error = draft.unwrap_err();
        assert!(error.contains("mfsmaster runs on none"), "{error}");
    }
}
