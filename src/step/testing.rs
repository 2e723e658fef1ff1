//! The reference cluster, and facts to plan it against: what tests of steps start from.

#![allow(clippy::unwrap_used, clippy::panic, dead_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Output};

use crate::fact::HostFacts;
use crate::fact::block::{Device, Lv, Probe};
use crate::fact::file::{FileFact, Meta};
use crate::fact::moosefs::{Header, Process};
use crate::fact::mount::Mounted;
use crate::fact::network::{Address, Listener};
use crate::fact::system::{Os, System};
use crate::fact::unit::Unit;
use crate::inventory::layout::takeover::HA_PROGRAM;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::{layout, parse_text};
use crate::step::storage::{disk, drbd};
use crate::step::takeover::ha::program;
use crate::step::{Action, ActionKind, ClusterState, Otherwise, Outcome, Refusal, RunOptions, View};

/// The reference cluster of eight nodes, Debian's own packages.
const REFERENCE: &str = "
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

pub fn cluster() -> Cluster {
    parse_text("reference.yaml", REFERENCE).unwrap().cluster
}

/// Facts of a node on which nothing has been done: Debian 12, every managed file missing, empty disks of 3 GiB.
pub fn bare(cluster: &Cluster, node: &Node) -> HostFacts {
    let mut facts = HostFacts::default();
    for path in layout::files(cluster, node) {
        facts.files.insert(path, FileFact::Missing);
    }
    let meta = Meta { mode: 0o644, owner: "root".into(), group: "root".into() };
    facts.files.insert("/etc/hosts", FileFact::Regular { content: "127.0.0.1 localhost\n".into(), meta });
    facts.system = System {
        os: Os {
            id: "debian".into(),
            version: "12".into(),
            codename: "bookworm".into(),
            pretty: "Debian GNU/Linux 12 (bookworm)".into(),
            ..Os::default()
        },
        hostname: node.name.clone(),
        free_root: 3 << 30,
        free_var: 3 << 30,
        memory: 1 << 30,
        ..System::default()
    };
    facts.network.addresses.push(Address { interface: "vec0".into(), address: node.address, prefix: 24 });
    facts.program.machine = std::env::consts::ARCH.into();
    facts.blocks.lvm = true;
    facts.blocks.devices.push(disk("ubda", 4 << 30, "/"));
    facts.blocks.devices.push(disk("ubdb", 3 << 30, ""));
    if layout::storage::devices(cluster, node).iter().any(|path| path == "/dev/ubdb") {
        facts.blocks.probes.insert("/dev/ubdb".into(), Probe { path: "/dev/ubdb".into(), sectors: (3 << 30) / 512, ..Probe::default() });
    }
    facts
}

fn disk(name: &str, size: u64, mountpoint: &str) -> Device {
    Device { kname: name.into(), name: name.into(), kind: "disk".into(), size, mountpoint: mountpoint.into(), ..Device::default() }
}

/// A cluster with the facts of all its nodes; change what the test is about, then plan.
pub struct World {
    pub cluster: Cluster,
    /// Facts of all nodes.
    pub state: ClusterState,
    /// What this run was asked to do, and may do.
    pub options: RunOptions,
    /// Marks pending, the same on whichever node is planned.
    pub pending: BTreeSet<String>,
}

impl Default for World {
    fn default() -> Self {
        Self::new()
    }
}

impl World {
    /// The reference cluster, bare.
    pub fn new() -> Self {
        Self::of(cluster())
    }

    /// A given cluster, bare.
    pub fn of(cluster: Cluster) -> Self {
        let state = cluster.nodes.iter().map(|n| (n.name.clone(), Ok(bare(&cluster, n)))).collect::<BTreeMap<_, _>>();
        Self { cluster, state, options: RunOptions::default(), pending: BTreeSet::new() }
    }

    pub fn facts(&mut self, node: &str) -> &mut HostFacts {
        self.state.get_mut(node).unwrap().as_mut().unwrap()
    }

    /// A node of the inventory, to change.
    pub fn node(&mut self, name: &str) -> &mut Node {
        self.cluster.nodes.iter_mut().find(|n| n.name == name).unwrap()
    }

    /// Lists as missing every managed file the facts do not mention yet: after the cluster was changed.
    pub fn resurvey(&mut self) {
        for node in &self.cluster.nodes {
            let Some(Ok(facts)) = self.state.get_mut(&node.name) else { continue };
            for path in layout::files(&self.cluster, node) {
                if facts.files.get(&path).is_none() {
                    facts.files.insert(path, FileFact::Missing);
                }
            }
        }
    }

    /// A root-owned regular file on a node.
    pub fn file(&mut self, node: &str, path: &str, content: &str, mode: u32) {
        let meta = Meta { mode, owner: "root".into(), group: "root".into() };
        self.facts(node).files.insert(path, FileFact::Regular { content: content.to_owned(), meta });
    }

    /// A root-owned directory on a node.
    pub fn dir(&mut self, node: &str, path: &str, mode: u32) {
        let meta = Meta { mode, owner: "root".into(), group: "root".into() };
        self.facts(node).files.insert(path, FileFact::Directory(meta));
    }

    /// Has a program run on a node, as process 77.
    pub fn runs(&mut self, node: &str, program: &str) {
        self.facts(node).moosefs.processes.push(Process { pid: 77, name: program.to_owned(), age: 9.0 });
    }

    pub fn installed(&mut self, node: &str, package: &str, version: &str) {
        self.facts(node).packages.installed.insert(package.to_owned(), version.to_owned());
    }

    /// Has a unit of systemd's on a node, in its words: `active`, `enabled`.
    pub fn unit(&mut self, node: &str, name: &str, active: &str, enabled: &str) {
        let load = if enabled == "masked" { "masked" } else { "loaded" };
        let unit = Unit { load: load.into(), active: active.into(), enabled: enabled.into(), ..Unit::default() };
        self.facts(node).units.0.insert(name.to_owned(), unit);
    }

    pub fn mounted(&mut self, node: &str, source: &str, target: &str, fs: &str) {
        let mounted = Mounted { source: source.into(), target: target.into(), fs: fs.into(), options: Vec::new() };
        self.facts(node).mounts.mounted.push(mounted);
    }

    /// Has a disk of a node hold what these words of blkid(8) say, and nothing else.
    pub fn holds(&mut self, node: &str, disk: &str, tags: &[(&str, &str)]) {
        self.probe(node, disk).tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    }

    /// A device of a node, to change; an empty one is attached where there is none.
    pub fn probe(&mut self, node: &str, path: &str) -> &mut Probe {
        self.facts(node).blocks.probes.entry(path.to_owned()).or_insert_with(|| Probe { path: path.to_owned(), ..Probe::default() })
    }

    /// Has the volume for the metadata on a master, with the attributes that lvs(8) shows.
    pub fn volume(&mut self, node: &str, size: u64, attributes: &str) {
        self.facts(node).blocks.lvs.push(Lv { name: "mfs".into(), vg: "vgdrbr".into(), size, attributes: attributes.into() });
    }

    /// Has this text in /proc/drbd of a node.
    pub fn replicates(&mut self, node: &str, proc: &str) {
        self.facts(node).drbd.status = crate::fact::drbd_status::parse(proc, "").unwrap();
    }

    pub fn has_vip(&mut self, node: &str) {
        let vip = Address { interface: "vec0".into(), address: self.cluster.vip.address, prefix: 24 };
        self.facts(node).network.addresses.push(vip);
    }

    /// Has somebody listen on a port of a node, at all addresses.
    pub fn listens(&mut self, node: &str, port: u16) {
        let listener = Listener { address: std::net::Ipv4Addr::UNSPECIFIED.into(), port, process: None, pid: None };
        self.facts(node).network.listeners.push(listener);
    }

    /// Has these chunkservers connected to a master that serves on node1.
    pub fn joined(&mut self, nodes: &[&str]) {
        self.runs("node1", "mfsmaster");
        let addresses = nodes.iter().map(|node| self.cluster.node(node).unwrap().address).collect();
        self.facts("node1").moosefs.peers.insert(9420, addresses);
    }

    /// Puts all nodes on CentOS.
    pub fn centos(&mut self, version: &str) {
        for facts in self.state.values_mut().flatten() {
            facts.system.os =
                Os { id: "centos".into(), version: version.into(), pretty: format!("CentOS Linux {version}"), ..Os::default() };
        }
    }

    /// What a step sees on a node.
    pub fn view(&self, node: &str) -> View<'_> {
        View {
            cluster: &self.cluster,
            node: self.cluster.node(node).unwrap(),
            facts: self.state[node].as_ref().unwrap(),
            state: &self.state,
            pending: &self.pending,
            options: &self.options,
        }
    }

    pub fn plan<R: Into<Outcome>>(&self, node: &str, step: impl Fn(&View) -> R) -> Outcome {
        step(&self.view(node)).into()
    }

    /// Plans a step on a node, and takes the files it writes as written.
    pub fn act<R: Into<Outcome>>(&mut self, node: &str, step: impl Fn(&View) -> R) -> Outcome {
        let outcome = self.plan(node, step);
        self.apply_writes(node, &outcome);
        outcome
    }

    /// The same, and sees that nothing is left to do then.
    #[track_caller]
    pub fn settle<R: Into<Outcome>>(&mut self, node: &str, step: impl Fn(&View) -> R) -> Outcome {
        let outcome = self.act(node, &step);
        let again = self.plan(node, &step);
        assert!(matches!(again, Outcome::Unchanged(_)), "{node}: {}", show(&again));
        outcome
    }

    /// Takes the files an outcome writes as written, so that the next plan sees them.
    pub fn apply_writes(&mut self, node: &str, outcome: &Outcome) {
        for action in actions(outcome) {
            if action.title.ends_with(HA_PROGRAM) {
                self.facts(node).program.version = Some(program::VERSION.to_owned());
            }
            if let Some(write) = action.file() {
                let meta = Meta { mode: write.mode, owner: write.owner.clone(), group: write.group.clone() };
                self.facts(node).files.insert(write.path.clone(), FileFact::Regular { content: write.content.clone(), meta });
            }
        }
    }
}

/// The planner of a step, by the step's name.
pub fn step(name: &str) -> fn(&View) -> Outcome {
    crate::step::find(name).unwrap().plan
}

/// The actions of an outcome; none when it is another kind of outcome.
pub fn actions(outcome: &Outcome) -> &[Action] {
    outcome.actions()
}

pub fn titles(outcome: &Outcome) -> Vec<&str> {
    actions(outcome).iter().map(|a| a.title.as_str()).collect()
}

/// Why a step refused.
pub fn refused(outcome: &Outcome) -> &Refusal {
    let Outcome::Refused(refusal) = outcome else { panic!("not refused: {}", show(outcome)) };
    refusal
}

/// The words of the command that an action runs.
pub fn argv(action: &Action) -> &[String] {
    &action.command().unwrap_or_else(|| panic!("no command: {action:?}")).argv
}

/// Sees that actions with these words in their titles come in this order.
pub fn in_order(titles: &[impl AsRef<str> + std::fmt::Debug], words: &[&str]) {
    let place = |word: &&str| titles.iter().position(|t| t.as_ref().contains(*word)).unwrap_or_else(|| panic!("{word}: {titles:#?}"));
    let places: Vec<usize> = words.iter().map(place).collect();
    assert!(places.is_sorted_by(|a, b| a < b), "{places:?} of {words:?}: {titles:#?}");
}

/// Runs a planned command here.
pub fn run(argv: &[String]) -> Output {
    Command::new(&argv[0]).args(&argv[1..]).output().unwrap()
}

/// The same with programs of shell, by name and body, in place of the system's; they are put into `dir`. It has no other environment.
pub fn run_with(dir: &Path, programs: &[(&str, &str)], argv: &[String]) -> Output {
    programs.iter().for_each(|(name, body)| crate::fact::testing::program(dir, name, body));
    Command::new(&argv[0]).args(&argv[1..]).env_clear().env("PATH", format!("{}:/usr/bin:/bin", dir.display())).output().unwrap()
}

/// The beginning of metadata that a master has saved.
pub fn saved(version: u64, id: u64) -> Header {
    Header::Saved { format: "MFSM 2.0".into(), version, id }
}

/// An outcome as text for snapshots: titles, commands, guards, marks; the content of files written.
pub fn show(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Unchanged(why) => format!("unchanged: {why}\n"),
        Outcome::Refused(refusal) => format!("refused: {}\nfix: {}\n", refusal.found, refusal.fix),
        Outcome::Do(actions) => actions.iter().map(show_action).collect(),
    }
}

/// The same for longer plans, without the texts that many scripts share.
pub fn brief(outcome: &Outcome) -> String {
    let guards = [disk::empty_guard(""), disk::own_partition_guard(""), disk::no_signature_guard(""), disk::idle_guard("")];
    let scripts = guards.into_iter().chain([drbd::with_state(&cluster(), "")]).map(|mut argv| argv.swap_remove(2));
    let shared = scripts.chain([crate::fact::block::DEVICE_CHECKS.to_owned()]);
    shared.fold(show(outcome), |text, script| text.replace(&script.replace('\'', r"'\''"), "…"))
}

fn show_action(action: &Action) -> String {
    let mut text = format!("- {}\n", action.title);
    for guard in &action.guards {
        let word = match guard.otherwise {
            Otherwise::Skip => "only if",
            Otherwise::Stop => "require",
        };
        text += &format!("    {word} ({}): {}\n", guard.because, crate::remote::shell::join(&guard.argv));
    }
    match &action.kind {
        ActionKind::Run(run) => {
            text += &format!("    run ({} s", run.deadline.as_secs());
            if let Some(every) = run.every {
                text += &format!(", every {every:?}");
            }
            if run.ok != [0] {
                text += &format!(", ok {:?}", run.ok);
            }
            text += &format!("): {}\n", crate::remote::shell::join(&run.argv));
            if !run.stdin.is_empty() {
                text += "    stdin: …\n";
            }
        }
        ActionKind::Write(write) => {
            text += &format!("    write {:04o} {}:{} marks {:?}\n", write.mode, write.owner, write.group, write.marks);
            for line in write.content.lines() {
                text += &format!("    | {line}\n");
            }
        }
    }
    if !action.clears.is_empty() {
        text += &format!("    clears {:?}\n", action.clears);
    }
    text
}
