//! Chunkservers: configured, running, and seen by the master.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::json;

use crate::fact::capability::{self, Program};
use crate::fact::program;
use crate::fact::system::Family;
use crate::fact::takeover::master_port;
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{ChunkDisk, MooseFsSource, Node, Role};
use crate::inventory::secret::Secret;
use crate::step::action::UnitOperation;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::same_path;
use crate::step::config::template;
use crate::step::moosefs::daemon::{self, mount_unit};
use crate::step::moosefs::mfs_keys::{self, Daemon, RECONNECT};
use crate::step::moosefs::{auth_code, chunk_mounts, leaving};
use crate::step::storage::filesystem::chunk_entries;
use crate::step::{Action, Outcome, Refusal, StepDef, View};

const HDD: &str = include_str!("../../../playbooks/files/mfshdd.cfg.j2");
const DROP_IN: &str = include_str!("../../../playbooks/files/mfs-chunkserver-drop-in.conf.j2");
/// The mark of a change that a reload takes up while the chunkserver stays at the master.
const RELOAD: &str = "moosefs-chunkserver:reload";
/// Longest time in which a chunkserver that is on its way back to the master gets no further with its disks and chunks.
const BACK_WITHIN: Duration = Duration::from_secs(300);
/// Longest time for reading all its disks after a crash: tens of millions of chunks on slow ones take hours.
const READ_WITHIN: Duration = Duration::from_secs(6 * 3600);
/// Longest time until all chunkservers are connected; they try again every second.
const WAIT_JOINED: Duration = Duration::from_secs(90);

pub const STEPS: &[StepDef] = &[
    StepDef { name: "chunkserver-config", about: "mfschunkserver.cfg and mfshdd.cfg", plan: config },
    StepDef { name: "chunkserver-auth", about: "A chunkserver that is connected gets the new AUTH_CODE", plan: |v| new_auth(v).into() },
    StepDef { name: "chunkserver-running", about: "The chunkserver runs, at boot too", plan: running },
    StepDef { name: "chunkservers-joined", about: "The master sees every chunkserver", plan: joined },
];

fn config(view: &View) -> Outcome {
    if leaving::has_left_for_good(view) {
        return Outcome::Unchanged(leaving::REMOVED.to_owned());
    }
    let node = leaving::effective(view);
    let view = &View { node: &node, ..*view };
    Outcome::planned(files(view), "mfschunkserver.cfg and mfshdd.cfg are correct")
}

fn files(view: &View) -> Result<Vec<Action>, Refusal> {
    let [mount_list, protect_script] = chunk_mounts::managed_files(view);
    file::actions(view, vec![cfg(view, auth_code::kept(view))?, mount_list, hdd(view)?, protect_script, drop_in(view)?])
}

fn cfg(view: &View, auth: Option<&str>) -> Result<ManagedFile, Refusal> {
    let port = layout::port_for_chunkservers(view.cluster).to_string();
    let own = view.node.address.to_string();
    // Chunks cannot be served while the chunkserver waits to try again: that delay is part of every takeover.
    // Without the sync a power cut takes what clients had written and synced: five of five files in a trial, none with it.
    let mut typed = vec![
        ("DATA_PATH", layout::DATA_DIR),
        ("HDD_CONF_FILENAME", layout::HDD_CFG),
        ("MASTER_HOST", view.cluster.vip.name.as_str()),
        ("MASTER_RECONNECTION_DELAY", "1"),
        ("HDD_FSYNC_BEFORE_CLOSE", "1"),
    ];
    if let Some(auth) = auth {
        typed.insert(4, ("AUTH_CODE", auth));
    }
    if port != "9420" {
        typed.push(("MASTER_PORT", &port));
    }
    if takes_virtual_address(view) {
        typed.push(("BIND_HOST", &own));
    }
    if view.node.disks.len() > 1 {
        // One dead disk must not keep the others from being served after a boot.
        typed.push(("ALLOW_STARTING_WITH_INVALID_DISKS", "1"));
    }
    if view.facts.version_of(Program::Chunkserver).is_some_and(capability::never_tests) {
        typed.push(("HDD_MIN_TEST_INTERVAL", "0"));
    }
    let file = mfs_keys::file(view, Daemon::Chunkserver, &typed, &view.node.chunkserver)?;
    Ok(auth.into_iter().fold(file, |file, auth| file.secret(&Secret::new(auth))))
}

/// Gives a chunkserver that is connected a new AUTH_CODE, one after the other: see [`auth_code`].
fn new_auth(view: &View) -> Result<Outcome, Refusal> {
    let node = leaving::effective(view);
    let view = &View { node: &node, ..*view };
    let wanted = view.cluster.moosefs.auth.expose();
    let own = auth_code::kept(view);
    if own == Some(wanted) {
        return Ok(Outcome::Unchanged("it has the cluster's AUTH_CODE".to_owned()));
    }
    if !auth_code::is_accepted(view) {
        return Ok(Outcome::Unchanged("it gets the new AUTH_CODE when both masters accept it".to_owned()));
    }
    if file::ensure(view, cfg(view, own)?)?.is_some() {
        return Ok(Outcome::Unchanged("it gets the new AUTH_CODE after its other changes".to_owned()));
    }
    let write = file::ensure(view, cfg(view, Some(wanted))?)?;
    let title = "connect it to the master with the new AUTH_CODE, and wait until its chunks are there again";
    let rejoin = rejoin(view, title, "reload", &[auth_code::UNREAD[0]]);
    Ok(Outcome::Do(write.into_iter().chain([rejoin]).collect()))
}

/// Whether a chunkserver here would connect from the virtual address while that is here. After a takeover mfsmaster could take the one
/// beside the other master for this one, and give it its id (mfsmaster/csdb.c, `csdb_new_connection`). The kernel chooses another address
/// only where the interface has one of the same network before (net/ipv4/fib_frontend.c, `fib_add_ifaddr`). That one stays its choice: a
/// master that filters by the way back would drop what comes from an address of another interface.
fn takes_virtual_address(view: &View) -> bool {
    let (own, vip, here) = (view.node.address, &view.cluster.vip, &view.facts.network);
    let Some(interface) = here.interface_of(own).map(|found| vip.interface.as_deref().unwrap_or(found)) else { return false };
    let network = |address: Ipv4Addr| address.to_bits() >> (32 - u32::from(vip.prefix));
    let mut others = here.addresses.iter().filter(|found| found.interface == interface && found.address != vip.address);
    view.node.is(Role::Master) && !others.any(|found| found.prefix == vip.prefix && network(found.address) == network(vip.address))
}

/// mfshdd.cfg: `[mark]PATH [limit]`. An empty one would be accepted, and the chunkserver would store nothing.
fn hdd(view: &View) -> Result<ManagedFile, Refusal> {
    if view.node.disks.is_empty() {
        return Err(Refusal {
            found: format!("{} is a chunkserver without a disk", view.node.name),
            fix: "list its data directories under disks".to_owned(),
        });
    }
    let disk = |disk: &ChunkDisk| {
        let limit = disk.limit.as_ref().map(|limit| format!(" {limit}")).unwrap_or_default();
        json!({ "mark": disk.mark.map(String::from).unwrap_or_default(), "path": disk.path, "limit": limit })
    };
    let disks: Vec<_> = view.node.disks.iter().map(disk).collect();
    let content = template::render("mfshdd.cfg.j2", HDD, json!({ "node": view.node.name, "disks": disks }))?;
    Ok(hdd_file(content).marks(RELOAD))
}

pub(in crate::step) fn hdd_file(content: String) -> ManagedFile {
    ManagedFile::new(layout::HDD_CFG, content).mode(0o640).owned("root", "mfs")
}

/// After= the disks' mounts; not Requires=, so that one dead disk does not stop the chunkserver.
fn drop_in(view: &View) -> Result<ManagedFile, Refusal> {
    let lines = chunk_entries(view);
    let mount_points = view.node.disks.iter().map(|disk| {
        let has_line = lines.iter().any(|line| same_path(&line.target, &disk.path));
        if has_line { disk.path.as_str() } else { chunk_mounts::expected_mount(view, disk) }
    });
    let mounts: Vec<String> = mount_points.filter(|mount| *mount != "/").map(mount_unit).collect();
    // The units of the project's own packages leave it systemd's minute and a half; from 4.57.8 on ten minutes, which this must not
    // shorten. Only Debian's and Ubuntu's own packages have more.
    let short = matches!(view.facts.system.os.family(), Some(Family::Yum | Family::Dnf))
        || view.cluster.repositories.moosefs != MooseFsSource::Distribution;
    // It reads whether it is to sync only at a reload (mfschunkserver/hddspacemgr.c of 3.0.97: `hdd_reload`, not `hdd_init`).
    let unsynced = !view.facts.can(&capability::SYNC_FROM_START);
    let protect = format!("{} {}", layout::PROTECT_SCRIPT, layout::CHUNK_MOUNTS);
    let context = json!({ "mounts": mounts, "protect": protect, "short": short, "unsynced": unsynced });
    let content = template::render("mfs-chunkserver-drop-in.conf.j2", DROP_IN, context)?;
    let file = ManagedFile::new(layout::CHUNKSERVER_DROP_IN, content).marks("moosefs-chunkserver:daemon-reload");
    // One that runs already is to sync from now on.
    Ok(if unsynced { file.marks(RELOAD) } else { file })
}

fn running(view: &View) -> Outcome {
    if leaving::has_left_for_good(view) {
        return Outcome::Unchanged(leaving::REMOVED.to_owned());
    }
    if let Some(refusal) = daemon::masked(view, layout::CHUNKSERVER_UNIT) {
        return Outcome::Refused(refusal);
    }
    let port = layout::chunkserver_port(view.node);
    let reconnects = view.pending.contains(RECONNECT);
    let mut pending = view.pending.clone();
    pending.extend(reconnects.then(|| RELOAD.to_owned()));
    // An older program than the installed one may delete chunks at a reload.
    if view.facts.moosefs.replaced && pending.contains(RELOAD) {
        pending.insert("moosefs-chunkserver:restart".to_owned());
    }
    let mut actions = daemon::running(&View { pending: &pending, ..*view }, layout::CHUNKSERVER_UNIT);
    // Clients use it. With others away at the same time, no copy of a chunk may be left. After a change of the master's port its
    // connection is not among those that were looked for.
    let is_used = auth_code::is_connected(view, view.node) || (reconnects && auth_code::is_served(view));
    let leaves_for_reload = reconnects || !view.facts.can(&capability::QUIET_RELOAD);
    for action in &mut actions {
        if reconnects && action.clears.iter().any(|mark| mark == RELOAD) {
            action.clears.push(RECONNECT.to_owned());
        }
        let (operation, how) = match action.unit_operation() {
            Some(operation @ UnitOperation::Restart) => (operation, "restart"),
            Some(operation @ UnitOperation::Reload) => (operation, "reload"),
            Some(UnitOperation::Start) | None => continue,
        };
        if is_used && (operation == UnitOperation::Restart || leaves_for_reload) {
            let title = format!("{}, and wait until its chunks are there again", action.title);
            let marks: Vec<&str> = action.clears.iter().map(String::as_str).collect();
            *action = rejoin_in_turn(view, &title, how, &marks).with_unit_operation(operation);
        } else if operation == UnitOperation::Reload {
            *action = unless_it_deletes(view, action.clone());
        }
    }
    if daemon::starts(&actions) {
        actions.push(daemon::wait(layout::CHUNKSERVER_UNIT, Some(port)));
    }
    Outcome::from_actions(actions, format!("the chunkserver runs at boot and listens on port {port}"))
}

/// A reload that is refused where it would delete chunks.
pub(in crate::step) fn unless_it_deletes(view: &View, reload: Action) -> Action {
    if view.facts.can(&capability::SPARING_RELOAD) {
        return reload;
    }
    let (address, port) = (view.node.address.to_string(), layout::chunkserver_port(view.node).to_string());
    reload.require("no disk would lose its chunks by that", program::call(["chunks", "spared", &address, &port]))
}

/// Has a chunkserver that is connected reload or restart, and waits until the master has it with all its chunks. The marks are cleared
/// once it is connected again: one that needs long for its chunks is not to be restarted once more. One whose program was replaced is
/// never reloaded.
fn rejoin(view: &View, title: &str, how: &str, marks: &[&str]) -> Action {
    let how = if view.facts.moosefs.replaced { "restart" } else { how };
    // It may wait for another one first, so the condition is no guard.
    let condition = if how == "reload" && !view.facts.can(&capability::SPARING_RELOAD) { "spared" } else { "" };
    let arguments = [
        view.cluster.vip.name.clone(),
        master_port(view.cluster).to_string(),
        layout::port_for_chunkservers(view.cluster).to_string(),
        BACK_WITHIN.as_secs().to_string(),
        layout::CHUNKSERVER_UNIT.to_owned(),
        how.to_owned(),
        view.node.address.to_string(),
        layout::chunkserver_port(view.node).to_string(),
        condition.to_owned(),
    ];
    let files = marks.iter().map(|mark| format!("{PENDING_DIR}/{mark}"));
    let argv = program::call(["chunks", "rejoin"]).into_iter().chain(arguments).chain(files);
    let action = Action::run(title, argv).within(daemon::SLOW + READ_WITHIN);
    marks.iter().fold(action, |action, mark| action.clears(*mark))
}

/// The same, one chunkserver after the other. One that failed keeps the others from it as long as chunks lack their copies.
pub(in crate::step) fn rejoin_in_turn(view: &View, title: &str, how: &str, marks: &[&str]) -> Action {
    let port = master_port(view.cluster).to_string();
    rejoin(view, title, how, marks).in_turn().despite_others(program::call(["chunks", "copied", &view.cluster.vip.name, &port]))
}

/// An address that is connected to the master's port for chunkservers counts as joined when nothing else is to be done;
/// after a change the master itself is asked.
fn joined(view: &View) -> Outcome {
    let port = layout::port_for_chunkservers(view.cluster);
    let peers = view.facts.moosefs.peers.get(&port);
    let servers = expected(view);
    if are_joined(view, peers, &servers) {
        return Outcome::Unchanged(format!("all {} chunkservers are connected", servers.len()));
    }
    let settings = &view.cluster.moosefs.master;
    let host = settings.get("MATOCL_LISTEN_HOST").map(String::as_str).filter(|h| *h != "*").unwrap_or("127.0.0.1");
    let title = format!("wait until the master sees all {} chunkservers", servers.len());
    Outcome::Do(vec![Action::run(title, wait_joined(view, host, WAIT_JOINED, &servers)).within(WAIT_JOINED * 2)])
}

/// Those that the master should see. One that cannot be reached is reported as such; waiting for it helps nobody.
pub(in crate::step) fn expected<'a>(view: &View<'a>) -> Vec<&'a Node> {
    let dead = |n: &Node| matches!(view.state.get(&n.name), Some(Err(_)));
    view.cluster.with_role(Role::Chunkserver).filter(|n| !dead(n) && !leaving::has_left(view.state, n)).collect()
}

pub(in crate::step) fn wait_joined(view: &View, master: &str, within: Duration, servers: &[&Node]) -> Vec<String> {
    let head = program::call(["chunks", "joined", master]).into_iter();
    let head = head.chain([master_port(view.cluster).to_string(), within.as_secs().to_string()]);
    let addresses = |node: &Node| view.cluster.seen_at(node).map(|address| address.to_string()).collect::<Vec<_>>().join(",");
    head.chain(servers.iter().map(|n| format!("{}={}", n.name, addresses(n)))).collect()
}

pub(in crate::step) fn are_joined(view: &View, connected: Option<&BTreeSet<Ipv4Addr>>, servers: &[&Node]) -> bool {
    servers.iter().all(|node| connected.is_some_and(|all| view.cluster.seen_at(node).any(|address| all.contains(&address))))
}

#[cfg(test)]
#[path = "chunkserver_tests.rs"]
mod tests;
