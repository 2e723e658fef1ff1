//! Inspects a machine of an unmanaged cluster, which was built by hand, without changing it. The
//! entry point is [`survey_unmanaged_machine`].

use remote::Transport;

use super::{SURVEY_TIMEOUT, output_text, run_probes};
use crate::fact::unmanaged::{self, UnmanagedMachine};
use crate::fact::{
    FactError, block, disk, file, mount, network, network_location, package, system, unit,
};
use crate::inventory::model::Node;

/// Collects the facts of a machine of an unmanaged cluster in two round trips. The caller fills in
/// how the machine was named.
pub fn survey_unmanaged_machine(
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<UnmanagedMachine, String> {
    let with_node_name = |e: FactError| format!("{}: {e}", node.name);
    let names = |all: &[&str]| all.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let units = unit::unit_probe(&names(
        &[
            unmanaged::UNITS.as_slice(),
            &unmanaged::CLUSTER_MANAGERS,
            &unmanaged::CONFIGURATION_MANAGERS,
        ]
        .concat(),
    ));

    let packages = package::package_probe(&names(&unmanaged::PACKAGES));
    let daemons = [unmanaged::discovery_probe(), unmanaged::replication_probe(), units, packages];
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
    Ok(UnmanagedMachine {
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
        ..UnmanagedMachine::default()
    })
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;

    use super::*;
    use crate::inventory::model::NodeSshConfig;
    use crate::survey::discover::bare_node;

    #[test]
    fn this_machine_has_no_cluster() {
        let machine = survey_unmanaged_machine(
            &bare_node("here", NodeSshConfig::default()),
            &mut LocalTransport::new("here"),
        )
        .unwrap();
        assert!(
            !machine.name().is_empty() && machine.file_text("/etc/hosts").contains("localhost")
        );
        assert!(
            unmanaged::draft::draft_inventory(&[machine], "x", &mut Default::default())
                .unwrap_err()
                .contains("mfsmaster runs on none")
        );
    }
}
