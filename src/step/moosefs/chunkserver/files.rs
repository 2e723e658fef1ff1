//! Renders the chunkservers' configuration files and units. The entry point is
//! [`plan_chunkserver_config`].

use std::net::Ipv4Addr;

use serde_json::json;

use super::library;
use crate::fact::capability::{self, ExternalProgram};
use crate::inventory::disk_line::is_relative_limit;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{ChunkDisk, MooseFsSource, NodeRole};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::is_same_mount_point;
use crate::step::config::template;
use crate::step::moosefs::daemon::{self, mount_unit_name};
use crate::step::moosefs::daemon_config::{self, MooseFsDaemon};
use crate::step::moosefs::{auth_code, chunk_mounts, departure};
use crate::step::storage::filesystem::chunk_fstab_entries;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

const HDD_TEMPLATE: &str = include_str!("../../../../playbooks/files/mfshdd.cfg.j2");
const DROP_IN_TEMPLATE: &str =
    include_str!("../../../../playbooks/files/mfs-chunkserver-drop-in.conf.j2");
const INSTANCE_UNIT_TEMPLATE: &str =
    include_str!("../../../../playbooks/files/mfs-chunkserver-instance.service.j2");

/// Plans `chunkserver-config`: writes the chunkserver's configuration files, unless the node was
/// removed from the cluster.
pub fn plan_chunkserver_config(view: &StepView) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    let node = departure::node_after_departures(view);
    let view = &StepView { node: &node, ..*view };
    StepOutcome::from_result(
        config_file_actions(view),
        "mfschunkserver.cfg and mfshdd.cfg are correct",
    )
}

/// Returns the actions that write each chunkserver's `mfschunkserver.cfg`, `mfshdd.cfg` and systemd
/// file, and the list of mount points with its script.
fn config_file_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let [mut mount_list, mut protect_script] = chunk_mounts::managed_files(view).map(Some);
    let mut files = Vec::new();

    // The files that all chunkservers share are written before the first one that needs them.
    for server in view.node.chunkservers() {
        check_listen_address(view, server)?;
        let auth_code = auth_code::chunkserver_auth_code(view, server);
        files.push(render_chunkserver_cfg(view, server, auth_code)?);
        files.extend(mount_list.take());
        files.push(render_hdd_cfg(view, server)?);
        files.extend(protect_script.take());
        files.push(render_unit_file(view, server)?);
    }
    file::ensure_files(view, files)
}

/// Refuses an address to listen on that the machine lacks, because the chunkserver would not start.
fn check_listen_address(view: &StepView, server: Chunkserver) -> Result<(), StepRefusal> {
    let missing =
        server.listen_address().filter(|address| !view.facts.network.has_address(*address));

    missing.map_or(Ok(()), |address| {
        Err(StepRefusal {
            found: format!("the {} is to listen on {address}, which this machine lacks", server.noun()),
            fix: "configure the storage network on the machine first, or correct the address in the inventory".to_owned(),
        })
    })
}

/// Renders `mfschunkserver.cfg` with the given `AUTH_CODE`, or without one for `None`.
pub fn render_chunkserver_cfg(
    view: &StepView,
    server: Chunkserver,
    auth_code: Option<&str>,
) -> Result<ManagedFile, StepRefusal> {
    let files = server.files();
    let (data_dir, disk_list) = (server.data_dir(), files.disk_list());
    let port = moosefs_layout::port_for_chunkservers(view.cluster).to_string();
    let own_address = view.node.address.to_string();
    // No chunks are served while the chunkserver waits to reconnect, so that delay adds to every
    // failover. Without the fsync, a power cut loses data that clients had written and synced: five
    // of five files in a trial, and none with it.
    let mut defaults = vec![
        ("DATA_PATH", data_dir.as_str()),
        ("HDD_CONF_FILENAME", disk_list.as_str()),
        ("MASTER_HOST", view.cluster.vip.name.as_str()),
        ("MASTER_RECONNECTION_DELAY", "1"),
        ("HDD_FSYNC_BEFORE_CLOSE", "1"),
    ];

    if let Some(auth_code) = auth_code {
        defaults.insert(4, ("AUTH_CODE", auth_code));
    }
    if port != "9420" {
        defaults.push(("MASTER_PORT", &port));
    }
    if would_connect_from_vip(view) {
        defaults.push(("BIND_HOST", &own_address));
    }
    if server.disks().count() > 1 {
        // One dead disk must not keep the others from being served after a boot.
        defaults.push(("ALLOW_STARTING_WITH_INVALID_DISKS", "1"));
    }
    if view
        .facts
        .version_of(ExternalProgram::Chunkserver)
        .is_some_and(capability::chunkserver_never_tests_chunks)
    {
        defaults.push(("HDD_MIN_TEST_INTERVAL", "0"));
    }

    let file = daemon_config::render_config_of_unit(
        view,
        MooseFsDaemon::Chunkserver,
        &files.unit_name(),
        files.config(),
        &defaults,
        server.settings(),
    )?;
    Ok(auth_code
        .into_iter()
        .fold(file, |file, auth_code| file.with_secret(&Secret::new(auth_code))))
}

/// Returns whether a chunkserver on this master would use the virtual IP as its source address
/// while the master holds it.
///
/// After a failover, mfsmaster could then mistake the chunkserver on the other master for this one
/// and give it the same id (mfsmaster/csdb.c, `csdb_new_connection`). The kernel picks another
/// source only if the interface already has an address in the same network
/// (net/ipv4/fib_frontend.c, `fib_add_ifaddr`). That choice is left to the kernel, because a master
/// with reverse path filtering would drop packets from an address of another interface.
fn would_connect_from_vip(view: &StepView) -> bool {
    let own_address = view.node.address;
    let vip = &view.cluster.vip;
    let host_network = &view.facts.network;
    let Some(interface) = host_network
        .interface_of(own_address)
        .map(|found| vip.interface.as_deref().unwrap_or(found))
    else {
        return false;
    };

    let network = |address: Ipv4Addr| address.to_bits() >> (32 - u32::from(vip.prefix));
    let mut others = host_network
        .addresses
        .iter()
        .filter(|found| found.interface == interface && found.address != vip.address);
    view.node.has_role(NodeRole::Master)
        && !others.any(|found| {
            found.prefix == vip.prefix && network(found.address) == network(vip.address)
        })
}

/// Renders `mfshdd.cfg`, with a line `[mark]PATH [limit]` for each disk. Refuses a node without
/// disks, because the chunkserver would accept an empty file and store nothing.
pub fn render_hdd_cfg(view: &StepView, server: Chunkserver) -> Result<ManagedFile, StepRefusal> {
    if server.disks().next().is_none() {
        return Err(StepRefusal {
            found: format!("{} is a chunkserver without a disk", server.name()),
            fix: "list its data directories under disks".to_owned(),
        });
    }

    let has_relative_limit =
        |disk: &&ChunkDisk| disk.limit.as_deref().is_some_and(is_relative_limit);
    if let Some(disk) = server.disks().find(has_relative_limit)
        && let Some(lack) = view.facts.missing_capability(&capability::RELATIVE_DISK_LIMITS)
    {
        return Err(StepRefusal {
            found: format!("{} on {}: {lack}", disk.path, server.name()),
            fix: "write its limit as a size until the chunkserver is upgraded".to_owned(),
        });
    }

    let disks = Vec::from_iter(server.disks().map(|disk| disk.config_line().to_string()));
    let content = template::render_template(
        "mfshdd.cfg.j2",
        HDD_TEMPLATE,
        json!({ "node": server.name(), "disks": disks }),
    )?;
    Ok(hdd_cfg_file(server, content).with_marker(server.files().marker("reload")))
}

/// Returns `mfshdd.cfg` as a managed file with the given content and its usual owner and mode.
pub(in crate::step) fn hdd_cfg_file(server: Chunkserver, content: String) -> ManagedFile {
    ManagedFile::new(server.files().disk_list(), content)
        .with_mode(0o640)
        .with_owner("root", server.group())
}

/// Renders the drop-in for the packages' unit, or the unit of an instance. The packages' templates
/// for instances differ, and some have none.
///
/// The unit is ordered after the disks' mounts with `After=` and not `Requires=`, so that one dead
/// disk does not stop the chunkserver.
fn render_unit_file(view: &StepView, server: Chunkserver) -> Result<ManagedFile, StepRefusal> {
    let files = server.files();
    let lines = chunk_fstab_entries(view);
    let mount_points = server.disks().map(|disk| {
        let has_line = lines.iter().any(|line| is_same_mount_point(&line.target, &disk.path));
        if has_line { disk.path.as_str() } else { chunk_mounts::expected_mount(view, disk) }
    });
    let mounts: Vec<String> =
        mount_points.filter(|mount| *mount != "/").map(mount_unit_name).collect();

    // The units of the upstream packages allow systemd's default of 90 seconds for a stop, and ten
    // minutes since 4.57.8, which the drop-in must not shorten. Only Debian's and Ubuntu's own
    // packages allow more.
    let has_short_stop_timeout = !view.facts.system.os.distribution().has_own_moosefs
        || view.cluster.repositories.moosefs != MooseFsSource::Distribution;

    // Old versions read the fsync setting only at a reload (mfschunkserver/hddspacemgr.c of 3.0.97:
    // `hdd_reload`, not `hdd_init`).
    let needs_reload_for_fsync = !view.facts.has_capability(&capability::SYNC_FROM_START);
    let protect = format!("{} {}", moosefs_layout::PROTECT_SCRIPT, moosefs_layout::CHUNK_MOUNTS);
    let data_dir = server.data_dir();
    let disks = server.disks().map(|disk| disk.path.as_str());
    let context = json!({
        "paths": daemon::unit_settings_for_paths("mfschunkserver", &data_dir, disks),
        "name": files.instance,
        "config": files.config(),
        "mounts": mounts,
        "protect": protect,
        "library": library::unit_settings(view, server),
        "short": has_short_stop_timeout,
        "unsynced": needs_reload_for_fsync,
    });

    let (name, template) = match files.instance {
        Some(_) => ("mfs-chunkserver-instance.service.j2", INSTANCE_UNIT_TEMPLATE),
        None => ("mfs-chunkserver-drop-in.conf.j2", DROP_IN_TEMPLATE),
    };
    let content = template::render_template(name, template, context)?;
    let file =
        ManagedFile::new(files.unit_file(), content).with_marker(files.marker("daemon-reload"));

    // An instance that a package's template has started may be of another service type.
    if files.instance.is_some() && view.facts.files.content(&files.unit_file()).is_none() {
        return Ok(file.with_marker(files.marker("restart")));
    }
    // A chunkserver that is already running needs a reload now in order to sync.
    Ok(if needs_reload_for_fsync { file.with_marker(files.marker("reload")) } else { file })
}
