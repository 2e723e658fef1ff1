//! Fixtures for the tests of steps: the reference cluster, and facts to plan it against. The entry
//! point is [`StepFixture`].

#![allow(clippy::unwrap_used, clippy::panic, dead_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Output};

use agent_status::FlushCounters;

use crate::fact::HostFacts;
use crate::fact::block::{BlockDevice, DeviceScan, LogicalVolume};
use crate::fact::chunk_commit::{ChunkCommitActivity, ChunkCommitState};
use crate::fact::file::{FileAttributes, FileFact};
use crate::fact::moosefs::{DaemonProcess, MetadataHeader};
use crate::fact::mount::MountEntry;
use crate::fact::network::{InterfaceAddress, ListeningSocket};
use crate::fact::system::{OsRelease, SystemFacts};
use crate::fact::unit::UnitFacts;
use crate::fact::witness::{FREE_VOTE, StoredVote};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::{layout, parse_inventory_text};
use crate::step::node_program;
use crate::step::storage::{disk, drbd};
use crate::step::{
    ActionKind, ClusterState, GuardFailurePolicy, HostAction, RunOptions, StepOutcome, StepRefusal,
    StepView,
};

/// The inventory of the reference cluster, which has eight nodes and uses Debian's own packages.
const REFERENCE_INVENTORY: &str = "
name: reference
vip: 172.16.0.47
masters: {disk: /dev/ubdb, preferred: node1}
drbd: {secret: drbd-secret}
moosefs: {auth: auth-code}
keepalived: {router_id: 47, password: vrrppass}
ha: {witness_port: 7799, witness_secret: witness-secret, promote_wait: 60s, stop_wait: 60s, fence_handicap: 3s}
repositories: {moosefs: distribution}
exports:
  - {network: 172.16.0.0/24, path: /, options: [rw, alldirs, maproot=0], password: export-password}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb}]
clients:
  mounts: [{path: /mnt/mfs, password: export-password}]
nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger]}
  node2: {address: 172.16.0.42, roles: [master, metalogger]}
  node3: {address: 172.16.0.43, roles: [chunkserver]}
  node4: {address: 172.16.0.44, roles: [chunkserver]}
  node5: {address: 172.16.0.45, roles: [chunkserver]}
  node6: {address: 172.16.0.11, roles: [client]}
  node7: {address: 172.16.0.12, roles: [client]}
  node8: {address: 172.16.0.13, roles: [client]}
";

/// Parses the inventory of the reference cluster.
pub fn reference_cluster() -> Cluster {
    parse_inventory_text("reference.yaml", REFERENCE_INVENTORY).unwrap().cluster
}

/// Returns the reference cluster with `jobs` as the YAML value of its `jobs` section.
pub fn reference_cluster_with_jobs(jobs: &str) -> Cluster {
    parse_inventory_text("reference.yaml", &format!("{REFERENCE_INVENTORY}\njobs: {jobs}\n"))
        .unwrap()
        .cluster
}

/// The keys of a node with the instance `ssd` beside its default chunkserver.
pub const INSTANCE_NODE: &str =
    "instances: {ssd: {port: 9522, disks: [/mnt/ssd], settings: {LABELS: S}}}";
/// The keys of a node with two chunkservers in a storage network.
pub const STORAGE_NODE: &str =
    "storage_address: 10.1.0.43, instances: {ssd: {port: 9522, disks: [/mnt/ssd]}}";

/// Returns the text of the reference inventory with further `keys` for node3.
pub fn inventory_with_node3(keys: &str) -> String {
    REFERENCE_INVENTORY.replace("172.16.0.43,", &format!("172.16.0.43, {keys},"))
}

/// Returns the reference cluster with further `keys` for node3.
pub fn cluster_with_node3(keys: &str) -> Cluster {
    parse_inventory_text("reference.yaml", &inventory_with_node3(keys)).unwrap().cluster
}

/// Returns the facts of an unprovisioned node: Debian 12, every managed file missing, and an empty
/// disk of 3 GiB.
pub fn unprovisioned_facts(cluster: &Cluster, node: &Node) -> HostFacts {
    let mut facts = HostFacts::default();
    for path in layout::managed_files(cluster, node) {
        facts.files.insert(path, FileFact::Missing);
    }

    let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
    facts
        .files
        .insert("/etc/hosts", FileFact::Regular { content: "127.0.0.1 localhost\n".into(), meta });
    facts.system = SystemFacts {
        os: OsRelease {
            id: "debian".into(),
            version: "12".into(),
            codename: "bookworm".into(),
            pretty: "Debian GNU/Linux 12 (bookworm)".into(),
            ..OsRelease::default()
        },
        hostname: node.name.clone(),
        free_root: 3 << 30,
        free_var: 3 << 30,
        memory: 1 << 30,
        ..SystemFacts::default()
    };
    facts.network.addresses.push(InterfaceAddress {
        interface: "vec0".into(),
        address: node.address,
        prefix: 24,
    });
    facts.node_program.architecture = std::env::consts::ARCH.into();
    facts.blocks.has_lvm_tools = true;
    facts.blocks.devices.push(disk_device("ubda", 4 << 30, "/"));
    facts.blocks.devices.push(disk_device("ubdb", 3 << 30, ""));
    if layout::storage::surveyed_devices(cluster, node).iter().any(|path| path == "/dev/ubdb") {
        facts.blocks.scans.insert(
            "/dev/ubdb".into(),
            DeviceScan {
                path: "/dev/ubdb".into(),
                sectors: (3 << 30) / 512,
                ..DeviceScan::default()
            },
        );
    }
    facts
}

/// Records in `facts` that the node has the port filter that `cluster` asks for, if it needs one.
pub fn load_port_filter(cluster: &Cluster, node: &Node, facts: &mut HostFacts) {
    use crate::inventory::layout::port_filter::{CONFIG_FILE, UNIT};
    use crate::step::os::port_filter::{format_config, wanted_rules};
    let rules = wanted_rules(cluster, node, facts);
    if rules.is_empty() {
        return;
    }

    let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
    let content = format_config(cluster, &rules);
    facts.files.insert(CONFIG_FILE, FileFact::Regular { content, meta });

    let unit = UnitFacts { load: "loaded".into(), enabled: "enabled".into(), ..Default::default() };
    facts.units.0.insert(UNIT.to_owned(), unit);
    facts.port_filter.has_policies = true;
    facts.port_filter.is_loaded = true;
}

fn disk_device(name: &str, size: u64, mountpoint: &str) -> BlockDevice {
    BlockDevice {
        kname: name.into(),
        name: name.into(),
        kind: "disk".into(),
        size,
        mountpoint: mountpoint.into(),
        ..BlockDevice::default()
    }
}

/// A cluster with the facts of all its nodes. A test changes what it is about and then plans a
/// step.
pub struct StepFixture {
    pub cluster: Cluster,
    /// Facts of all nodes.
    pub state: ClusterState,
    /// What the operator requested and permitted for the run.
    pub options: RunOptions,
    /// The pending markers, which apply to whichever node is planned.
    pub pending_markers: BTreeSet<String>,
}

impl Default for StepFixture {
    fn default() -> Self {
        Self::new()
    }
}

impl StepFixture {
    /// Returns the reference cluster with all scheduled jobs turned off.
    pub fn without_jobs() -> Self {
        let mut world = Self::new();
        world.cluster.jobs.backup = None;
        world.cluster.jobs.verify = None;
        world
    }

    /// Creates the reference cluster with unprovisioned nodes.
    pub fn new() -> Self {
        Self::for_cluster(reference_cluster())
    }

    /// Creates a fixture for `cluster` with unprovisioned nodes.
    pub fn for_cluster(cluster: Cluster) -> Self {
        let state = cluster
            .nodes
            .iter()
            .map(|n| (n.name.clone(), Ok(unprovisioned_facts(&cluster, n))))
            .collect::<BTreeMap<_, _>>();
        Self { cluster, state, options: RunOptions::default(), pending_markers: BTreeSet::new() }
    }

    /// Returns the facts of `node` for modification.
    pub fn facts_mut(&mut self, node: &str) -> &mut HostFacts {
        self.state.get_mut(node).unwrap().as_mut().unwrap()
    }

    /// Returns a node of the inventory for modification.
    pub fn node_mut(&mut self, name: &str) -> &mut Node {
        self.cluster.nodes.iter_mut().find(|n| n.name == name).unwrap()
    }

    /// Returns the first chunkserver of `node`.
    pub fn chunkserver(&self, node: &str) -> Chunkserver<'_> {
        self.cluster.node(node).unwrap().chunkservers().next().unwrap()
    }

    /// Records every managed file that the facts do not mention yet as missing. Call it after
    /// changing the inventory.
    pub fn resurvey(&mut self) {
        for node in &self.cluster.nodes {
            let Some(Ok(facts)) = self.state.get_mut(&node.name) else { continue };
            for path in layout::managed_files(&self.cluster, node) {
                if facts.files.get(&path).is_none() {
                    facts.files.insert(path, FileFact::Missing);
                }
            }
        }
    }

    /// Puts a regular file owned by root into the facts of `node`.
    pub fn set_file(&mut self, node: &str, path: &str, content: &str, mode: u32) {
        let meta = FileAttributes { mode, owner: "root".into(), group: "root".into() };
        self.facts_mut(node)
            .files
            .insert(path, FileFact::Regular { content: content.to_owned(), meta });
    }

    /// Puts a directory owned by root into the facts of `node`.
    pub fn set_directory(&mut self, node: &str, path: &str, mode: u32) {
        let meta = FileAttributes { mode, owner: "root".into(), group: "root".into() };
        self.facts_mut(node).files.insert(path, FileFact::Directory(meta));
    }

    /// Gives each server the port filter that the inventory asks for now.
    pub fn load_port_filters(&mut self) {
        for node in &self.cluster.nodes {
            if let Some(Ok(facts)) = self.state.get_mut(&node.name) {
                load_port_filter(&self.cluster, node, facts);
            }
        }
    }

    /// Records that `program` runs on `node`, with pid 77.
    pub fn add_process(&mut self, node: &str, program: &str) {
        self.facts_mut(node).moosefs.processes.push(DaemonProcess {
            pid: 77,
            name: program.to_owned(),
            age: 9.0,
        });
    }

    /// Records that `package` is installed on `node` in the given version.
    pub fn install_package(&mut self, node: &str, package: &str, version: &str) {
        self.facts_mut(node).packages.installed.insert(package.to_owned(), version.to_owned());
    }

    /// Sets the state of a systemd unit on `node`, in systemd's terms such as `active` and
    /// `enabled`.
    pub fn set_unit(&mut self, node: &str, name: &str, active: &str, enabled: &str) {
        let load = if enabled == "masked" { "masked" } else { "loaded" };
        let unit = UnitFacts {
            load: load.into(),
            active: active.into(),
            enabled: enabled.into(),
            ..UnitFacts::default()
        };
        self.facts_mut(node).units.0.insert(name.to_owned(), unit);
    }

    /// Records that the chunkservers of `node` run in their units, with pid 77 and in this `state`.
    pub fn run_chunkservers(&mut self, node: &str, state: &ChunkCommitState) {
        let definition = self.cluster.node(node).unwrap().clone();
        self.add_process(node, "mfschunkserver");
        for server in definition.chunkservers() {
            self.facts_mut(node).set_chunk_commit_state(server, state.clone());
        }
    }

    /// Records that `source` is mounted at `target` on `node`.
    pub fn add_mount(&mut self, node: &str, source: &str, target: &str, fs: &str) {
        let mounted = MountEntry {
            source: source.into(),
            target: target.into(),
            fs: fs.into(),
            options: Vec::new(),
        };
        self.facts_mut(node).mounts.mounted.push(mounted);
    }

    /// Replaces the blkid(8) tags of a disk of `node`, which describe its content.
    pub fn set_blkid_tags(&mut self, node: &str, disk: &str, tags: &[(&str, &str)]) {
        self.device_probe_mut(node, disk).tags =
            tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    }

    /// Returns the probe result of a device of `node` for modification, and adds an empty device if
    /// there is none.
    pub fn device_probe_mut(&mut self, node: &str, path: &str) -> &mut DeviceScan {
        self.facts_mut(node)
            .blocks
            .scans
            .entry(path.to_owned())
            .or_insert_with(|| DeviceScan { path: path.to_owned(), ..DeviceScan::default() })
    }

    /// Adds the logical volume for the metadata to a master, with attributes as lvs(8) shows them.
    pub fn add_metadata_volume(&mut self, node: &str, size: u64, attributes: &str) {
        self.facts_mut(node).blocks.lvs.push(LogicalVolume {
            name: "mfs".into(),
            vg: "vgdrbr".into(),
            size,
            attributes: attributes.into(),
        });
    }

    /// Sets the DRBD status of `node` from the text of `/proc/drbd`.
    pub fn set_proc_drbd(&mut self, node: &str, proc: &str) {
        self.facts_mut(node).drbd.status =
            crate::fact::drbd_status::parse_drbd_status(proc, "").unwrap();
    }

    /// Adds the virtual IP to the addresses of `node`.
    pub fn add_vip(&mut self, node: &str) {
        let vip = InterfaceAddress {
            interface: "vec0".into(),
            address: self.cluster.vip.address,
            prefix: 24,
        };
        self.facts_mut(node).network.addresses.push(vip);
    }

    /// Records that a process listens on `port` on all addresses of `node`.
    pub fn add_listener(&mut self, node: &str, port: u16) {
        let listener = ListeningSocket {
            address: std::net::Ipv4Addr::UNSPECIFIED.into(),
            port,
            process: None,
            pid: None,
        };
        self.facts_mut(node).network.listeners.push(listener);
    }

    /// Records that mfsmaster runs on node1 and that exactly these chunkservers are connected to
    /// it.
    pub fn connect_chunkservers(&mut self, nodes: &[&str]) {
        self.add_process("node1", "mfsmaster");
        let addresses = nodes.iter().map(|node| self.cluster.node(node).unwrap().address).collect();
        self.facts_mut("node1").moosefs.peers.insert(9420, addresses);
    }

    /// Sets the operating system of all nodes to this version of CentOS.
    pub fn use_centos(&mut self, version: &str) {
        for facts in self.state.values_mut().flatten() {
            facts.system.os = OsRelease {
                id: "centos".into(),
                version: version.into(),
                pretty: format!("CentOS Linux {version}"),
                ..OsRelease::default()
            };
        }
    }

    /// Returns the input that a step gets on `node`.
    pub fn view(&self, node: &str) -> StepView<'_> {
        StepView {
            cluster: &self.cluster,
            node: self.cluster.node(node).unwrap(),
            facts: self.state[node].as_ref().unwrap(),
            state: &self.state,
            pending_markers: &self.pending_markers,
            planned_fstab: None,
            refused_nodes: &[],
            options: &self.options,
        }
    }

    /// Plans `step` on `node` without changing the facts.
    pub fn plan<R: Into<StepOutcome>>(
        &self,
        node: &str,
        step: impl Fn(&StepView) -> R,
    ) -> StepOutcome {
        step(&self.view(node)).into()
    }

    /// Plans `step` on `node`, and applies the files that it writes to the facts.
    pub fn plan_and_apply<R: Into<StepOutcome>>(
        &mut self,
        node: &str,
        step: impl Fn(&StepView) -> R,
    ) -> StepOutcome {
        let outcome = self.plan(node, step);
        self.apply_writes(node, &outcome);
        outcome
    }

    /// Like [`Self::plan_and_apply`], and asserts that planning the step again yields nothing to
    /// do.
    #[track_caller]
    pub fn apply_and_assert_converged<R: Into<StepOutcome>>(
        &mut self,
        node: &str,
        step: impl Fn(&StepView) -> R,
    ) -> StepOutcome {
        let outcome = self.plan_and_apply(node, &step);
        let again = self.plan(node, &step);
        assert!(matches!(again, StepOutcome::Unchanged(_)), "{node}: {}", render_outcome(&again));
        outcome
    }

    /// Applies the files that `outcome` writes to the facts of `node`, so that the next plan sees
    /// them.
    pub fn apply_writes(&mut self, node: &str, outcome: &StepOutcome) {
        for action in planned_actions(outcome) {
            if action.title.ends_with(HA_PROGRAM) {
                self.facts_mut(node).node_program.version = Some(node_program::VERSION.to_owned());
            }
            if action
                .command()
                .is_some_and(|command| command.argv.last().is_some_and(|word| word == FREE_VOTE))
            {
                self.facts_mut(node).witness.vote = StoredVote::Free;
            }

            if let Some(write) = action.file() {
                let meta = FileAttributes {
                    mode: write.mode,
                    owner: write.owner.clone(),
                    group: write.group.clone(),
                };
                self.facts_mut(node).files.insert(
                    write.path.clone(),
                    FileFact::Regular { content: write.content.clone(), meta },
                );
            }
        }
    }
}

impl HostFacts {
    /// Records that the unit of `server` runs, with pid 77 and in this `state`.
    pub fn set_chunk_commit_state(&mut self, server: Chunkserver, state: ChunkCommitState) {
        let unit = UnitFacts {
            load: "loaded".into(),
            active: "active".into(),
            enabled: "enabled".into(),
            main_pid: Some(77),
            ..UnitFacts::default()
        };
        self.units.0.insert(server.unit(), unit);
        self.chunk_commit.insert(server.files().unit_name(), state);
    }
}

/// Returns the state of a chunkserver with pid 77 that has flushed 16 writes at a time, in 2.5 ms.
pub fn active_chunk_commit() -> ChunkCommitState {
    ChunkCommitState::Active(ChunkCommitActivity {
        pid: 77,
        counters: FlushCounters { changes: 1600, flushes: 100, microseconds: 250_000 },
        ..ChunkCommitActivity::default()
    })
}

/// Returns the planning function of the step with this name.
pub fn step_planner(name: &str) -> fn(&StepView) -> StepOutcome {
    crate::step::find_step(name).unwrap().plan
}

/// Returns the actions of `outcome`. There are none if it is unchanged or refused.
pub fn planned_actions(outcome: &StepOutcome) -> &[HostAction] {
    outcome.actions()
}

/// Returns the titles of the actions of `outcome`.
pub fn action_titles(outcome: &StepOutcome) -> Vec<&str> {
    planned_actions(outcome).iter().map(|a| a.title.as_str()).collect()
}

/// Returns the refusal of `outcome`, and panics if the step was not refused.
pub fn expect_refusal(outcome: &StepOutcome) -> &StepRefusal {
    let StepOutcome::Refused(refusal) = outcome else {
        panic!("not refused: {}", render_outcome(outcome))
    };
    refusal
}

/// Returns the command line of `action`, and panics if the action writes a file.
pub fn action_argv(action: &HostAction) -> &[String] {
    &action.command().unwrap_or_else(|| panic!("no command: {action:?}")).argv
}

/// Asserts that each of `fragments` occurs in a title, and that their first occurrences are in this
/// order.
pub fn assert_in_order(titles: &[impl AsRef<str> + std::fmt::Debug], fragments: &[&str]) {
    let place = |fragment: &&str| {
        titles
            .iter()
            .position(|t| t.as_ref().contains(*fragment))
            .unwrap_or_else(|| panic!("{fragment}: {titles:#?}"))
    };
    let places: Vec<usize> = fragments.iter().map(place).collect();
    assert!(places.is_sorted_by(|a, b| a < b), "{places:?} of {fragments:?}: {titles:#?}");
}

/// Runs a planned command on the local machine.
pub fn run_locally(argv: &[String]) -> Output {
    Command::new(&argv[0]).args(&argv[1..]).output().unwrap()
}

/// Runs a planned command locally with shell stubs in place of system programs. The stubs are pairs
/// of name and body, and are written to `dir`. The environment holds only `PATH`.
pub fn run_with_stubs(dir: &Path, stubs: &[(&str, &str)], argv: &[String]) -> Output {
    stubs
        .iter()
        .for_each(|(name, body)| crate::fact::testing::write_shell_program(dir, name, body));
    Command::new(&argv[0])
        .args(&argv[1..])
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", dir.display()))
        .output()
        .unwrap()
}

/// Returns the header of a metadata file that a master has saved.
pub fn saved_metadata_header(version: u64, id: u64) -> MetadataHeader {
    MetadataHeader::Saved { format: "MFSM 2.0".into(), version, id }
}

/// Renders an outcome as text for snapshots, with its titles, commands, guards, markers and the
/// content of written files.
pub fn render_outcome(outcome: &StepOutcome) -> String {
    match outcome {
        StepOutcome::Unchanged(reason) => format!("unchanged: {reason}\n"),
        StepOutcome::Refused(refusal) => {
            format!("refused: {}\nfix: {}\n", refusal.found, refusal.fix)
        }
        StepOutcome::Actions(actions) => actions.iter().map(render_action).collect(),
    }
}

/// Like [`render_outcome`], but abbreviates the shell text that many scripts share. It is meant for
/// longer plans.
pub fn render_outcome_briefly(outcome: &StepOutcome) -> String {
    let guards = [
        disk::empty_device_guard(""),
        disk::new_partition_guard(""),
        disk::no_signature_guard(""),
        disk::unused_device_guard(""),
    ];
    let scripts = guards
        .into_iter()
        .chain([drbd::drbd_state_command(&reference_cluster(), "")])
        .map(|mut argv| argv.swap_remove(2));
    let shared = scripts.chain([crate::fact::block::DEVICE_CHECKS.to_owned()]);
    shared.fold(render_outcome(outcome), |text, script| {
        text.replace(&script.replace('\'', r"'\''"), "…")
    })
}

/// Renders one action for [`render_outcome`].
fn render_action(action: &HostAction) -> String {
    let mut text = format!("- {}\n", action.title);
    for guard in &action.guards {
        let keyword = match guard.on_failure {
            GuardFailurePolicy::Skip => "only if",
            GuardFailurePolicy::Stop => "require",
        };
        text += &format!(
            "    {keyword} ({}): {}\n",
            guard.description,
            remote::shell::shell_join(&guard.argv)
        );
    }

    match &action.kind {
        ActionKind::Run(run) => {
            text += &format!("    run ({} s", run.timeout.as_secs());
            if let Some(every) = run.retry_interval {
                text += &format!(", every {every:?}");
            }
            if run.success_codes != [0] {
                text += &format!(", ok {:?}", run.success_codes);
            }
            text += &format!("): {}\n", remote::shell::shell_join(&run.argv));
            if !run.stdin.is_empty() {
                text += "    stdin: …\n";
            }
        }
        ActionKind::Write(write) => {
            text += &format!(
                "    write {:04o} {}:{} marks {:?}\n",
                write.mode, write.owner, write.group, write.markers
            );
            for line in write.content.lines() {
                text += &format!("    | {line}\n");
            }
        }
    }

    if !action.cleared_markers.is_empty() {
        text += &format!("    clears {:?}\n", action.cleared_markers);
    }
    text
}
