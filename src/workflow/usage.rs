//! Looking again and again at what the cluster does, and at the programs on its busiest clients.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use crate::context::Context;
use crate::engine::fleet::{Fleet, without_name};
use crate::error::{Error, Result};
use crate::fact::{drbd, load, oplog};
use crate::health::usage::{Program, Sample, Usage, common_folder, programs, usage};
use crate::inventory::model::{Cluster, Role};
use crate::protocol::Place;
use crate::survey;
use crate::workflow::daemons::ask_disks;
use crate::workflow::master;

/// Longest time a node may take.
const DEADLINE: Duration = Duration::from_secs(15);
/// Mounts whose programs are looked at.
const BUSIEST: usize = 3;
/// How long a close look waits until a client's program shows: one that writes shows nothing while its data are flushed.
const PATIENCE: Duration = Duration::from_secs(15);
/// What a client must do to be worth that, a second.
const IDLE: (f64, f64) = (5.0, 100_000.0);

/// Looks twice, and at the programs and snapshots that explain it.
///
/// # Errors
/// When no node can be asked.
pub fn look_closely(context: &Context, cluster: &Cluster, interval: Duration) -> Result<Usage> {
    let mut watcher = Watcher::new(cluster, context.fleet(cluster));
    watcher.look();
    thread::sleep(interval);
    let mut usage = watcher.look().unwrap_or_default();
    if usage.nodes.is_empty() && usage.master.is_none() {
        let reasons: Vec<String> = usage.unknown.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
        return Err(Error::failed(format!("{}: no node can be asked\n{}", cluster.name, reasons.join("\n"))));
    }
    watcher.look_at_programs(&mut usage, PATIENCE);
    watcher.look_at_snapshots(&mut usage);
    Ok(usage)
}

/// Looks at a cluster; each look tells what happened since the one before.
pub struct Watcher<'a> {
    cluster: &'a Cluster,
    fleet: Fleet<'a>,
    begin: Instant,
    last: Option<Sample>,
}

impl<'a> Watcher<'a> {
    pub fn new(cluster: &'a Cluster, fleet: Fleet<'a>) -> Self {
        Self { cluster, fleet, begin: Instant::now(), last: None }
    }

    /// `None` the first time.
    pub fn look(&mut self) -> Option<Usage> {
        let now = self.sample();
        let seen = self.last.as_ref().map(|before| usage(self.cluster, before, &now));
        self.last = Some(now);
        seen
    }

    fn sample(&mut self) -> Sample {
        let cluster = self.cluster;
        let seen = self.fleet.ask(&cluster.all_names(), |node, transport| {
            let mut questions = vec![load::ask()];
            questions.extend(drbd::ask(cluster, node));
            let answers = survey::ask(node, transport, &questions, DEADLINE)?;
            let text = |name: &str| answers.get(name).map(|answer| answer.text.as_str()).unwrap_or_default();
            let load = load::parse(text(load::NAME)).map_err(|e| e.to_string())?;
            let drbd = drbd::parse(text("drbd")).ok().and_then(|drbd| drbd.resource(cluster).cloned());
            let disks = if node.is(Role::Chunkserver) { ask_disks(node, transport).unwrap_or_default() } else { Vec::new() };
            Ok((load, drbd, disks))
        });
        let mut sample = Sample::default();
        for (name, answer) in seen {
            match answer {
                Ok((load, drbd, disks)) => {
                    sample.drbd.extend(drbd.map(|drbd| (name.clone(), drbd)));
                    sample.disks.insert(name.clone(), disks);
                    sample.loads.insert(name, load);
                }
                Err(reason) => {
                    let node = cluster.node(&name);
                    sample.unknown.insert(name, node.map_or(reason.clone(), |node| without_name(node, &reason)));
                }
            }
        }
        match master::activity(cluster, &mut self.fleet) {
            Ok(told) => sample.master = Some((self.begin.elapsed().as_secs_f64(), told)),
            Err(reason) => drop(sample.unknown.insert("master".to_owned(), reason)),
        }
        sample
    }

    /// Looks at the snapshots in the changelog of the active master.
    fn look_at_snapshots(&mut self, usage: &mut Usage) {
        let Some((master, node)) = usage.master.as_mut().and_then(|master| master.node.clone().map(|node| (master, node))) else { return };
        let question = load::ask_snapshots(&self.cluster.data_path());
        let answers =
            self.fleet.ask(&[node].into(), |node, transport| survey::ask(node, transport, std::slice::from_ref(&question), DEADLINE));
        let answer = answers.into_values().flatten().find_map(|mut answers| answers.remove(&question.name));
        master.snapshot_files_last_minute = answer.map(|answer| load::parse_snapshots(&answer.text, 60));
    }

    /// Looks for a second at the programs on the busiest clients; where none shows with its name, again until `patience` is over.
    pub fn look_at_programs(&mut self, usage: &mut Usage, patience: Duration) {
        let cluster = self.cluster;
        let bytes = |at: &usize| usage.clients[*at].bytes_per_second.unwrap_or(0.0);
        // Those with most work for the master come first; then whoever moves most bytes, of equals the first.
        let most = (0..usage.clients.len()).min_by(|a, b| bytes(b).total_cmp(&bytes(a)));
        let chosen: BTreeSet<usize> = (0..usage.clients.len().min(BUSIEST - 1)).chain(most).collect();
        let is_busy = |at: &usize| usage.clients[*at].operations_per_second > IDLE.0 || bytes(at) > IDLE.1;
        let mut mounts: BTreeMap<String, Vec<(usize, String)>> = BTreeMap::new();
        for at in chosen.into_iter().filter(is_busy) {
            let client = &usage.clients[at];
            if cluster.node(&client.client).is_some() {
                mounts.entry(client.client.clone()).or_default().push((at, client.mount.clone()));
            }
        }
        let seen = self.fleet.ask(&mounts.keys().cloned().collect(), |node, transport| {
            let mut found = Vec::new();
            for (at, mount) in mounts.get(&node.name).into_iter().flatten() {
                let (question, until) = (oplog::ask(mount), Instant::now() + patience);
                loop {
                    let answers = survey::ask(node, transport, std::slice::from_ref(&question), DEADLINE)?;
                    let Some(Ok(rows)) = answers.get(&question.name).map(|answer| oplog::parse(&answer.text)) else { break };
                    found.extend((!rows.is_empty()).then(|| (*at, programs(&rows))));
                    if rows.iter().any(|row| !row.process.is_empty()) || Instant::now() >= until {
                        break;
                    }
                }
            }
            Ok(found)
        });
        for (at, programs) in seen.into_values().flatten().flatten() {
            usage.clients[at].programs = programs;
        }
        self.name_folders(usage.clients.iter_mut().flat_map(|client| &mut client.programs).collect());
    }

    /// Turns inodes into the folder that they have in common.
    fn name_folders(&mut self, programs: Vec<&mut Program>) {
        let inodes: BTreeSet<u32> = programs.iter().flat_map(|program| &program.inodes).map(|(inode, _)| *inode).collect();
        if inodes.is_empty() {
            return;
        }
        let Ok(places) = master::places(self.cluster, &mut self.fleet, &inodes.into_iter().collect::<Vec<_>>()) else { return };
        for program in programs {
            let paths = program.inodes.iter().filter_map(|(inode, is_folder)| match places.get(inode)?.first()? {
                Place::At(path) => Some((String::from_utf8_lossy(path), *is_folder)),
                _ => None,
            });
            let paths: Vec<_> = paths.collect();
            program.folder = common_folder(paths.iter().map(|(path, is_folder)| (path.as_ref(), *is_folder)));
        }
    }
}
