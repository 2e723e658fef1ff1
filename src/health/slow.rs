//! What makes a cluster slow, the first cause first: a fault of a machine explains what follows from it, so it comes before a load.

use super::catalogue::{moosefs, slow};
use super::usage::{ClientUsage, NodeUsage, Program, Usage};
use super::{Finding, Found, Severity};
use crate::inventory::model::{Cluster, Role};

const RULE: &str = "slow";

/// Pages a second from and to swap space: half a MiB.
const SWAPS: f64 = 128.0;
/// Percent of the packets. TCP's speed falls to a fraction with more.
const LOSES: f64 = 2.0;
/// Percent of a server's processors that others than MooseFS take, and how busy these are then.
const FOREIGN: f64 = 40.0;
const FULL: f64 = 90.0;
/// How many times longer than its siblings a disk takes, and how many milliseconds longer at least.
const SLOWER: (f64, f64) = (4.0, 20.0);
/// Files in snapshots of a minute: mfsmaster copies some 500,000 a second.
const SNAPSHOT_FILES: u64 = 50_000;
/// Percent of a processor from which on mfsmaster holds up its clients.
const MASTER_FULL: f64 = 80.0;
const MASTER_BUSY: f64 = 40.0;
/// Percent of a processor from which on mfsmount holds up the programs of its client.
const MOUNT_BUSY: f64 = 40.0;
/// A client's operations and bytes a second that are worth a word.
const OPERATIONS: f64 = 100.0;
/// The same of files that it creates, deletes and renames. A small file is six changes, and both masters flush each before the next one: a third
/// of what a spinning disk can do.
const CHANGES: f64 = 5.0;
const BYTES: f64 = 4e6;
/// Percent of all that one client must have to be the cause.
const MOST: f64 = 50.0;
/// Chunks copied in a minute.
const COPIES: u64 = 60;

/// Processes that belong to MooseFS, its volume and its clients' files, as far as they take a processor.
const OWN: [&str; 10] = ["mfs", "drbd", "kworker", "ksoftirqd", "xfs", "jbd2", "kswapd", "sshd", "keepalived", "ksmd"];

/// The causes, the first one first; nothing where nothing is slow.
pub fn judge(cluster: &Cluster, usage: &Usage) -> Vec<Finding> {
    let mut found = Found { rule: RULE, findings: Vec::new() };
    usage.nodes.iter().for_each(|node| machine(cluster, node, &mut found));
    network(usage, &mut found);
    disks(usage, &mut found);
    background(usage, &mut found);
    clients(usage, &mut found);
    found.findings
}

fn machine(cluster: &Cluster, usage: &NodeUsage, found: &mut Found) {
    let name = &usage.node;
    if usage.swapped_pages_per_second >= SWAPS {
        let speed = usage.swapped_pages_per_second / 256.0;
        found.say(&slow::SLOW_SWAP, name, format!("it moves {speed:.1} MiB a second between memory and swap space"), "none");
    }
    // A client that is full slows only itself.
    let serves = cluster.node(name).is_some_and(|node| node.is(Role::Master) || node.is(Role::Chunkserver));
    if let Some((process, percent)) = usage.process.as_ref().filter(|(process, _)| !OWN.iter().any(|own| process.starts_with(own)))
        && serves
        && usage.busy_percent >= FULL
        && *percent >= FOREIGN * f64::from(usage.processors)
    {
        let message = format!("its processors are {:.0} % busy, {process} takes {percent:.0} % of one", usage.busy_percent);
        found.say(&slow::SLOW_PROCESSOR, name, message, "time for MooseFS's daemons");
    }
}

/// A bad link is seen at both of its ends, and so by all who speak with that node: where several see what one does, it is that one's.
fn network(usage: &Usage, found: &mut Found) {
    let losing = |lost: fn(&NodeUsage) -> f64| -> Vec<(&String, f64)> {
        usage.nodes.iter().map(|node| (&node.node, lost(node))).filter(|(_, lost)| *lost >= LOSES).collect()
    };
    let (from, to) = (losing(|node| node.lost_out_percent), losing(|node| node.lost_in_percent));
    let (way, nodes) = if from.is_empty() || (!to.is_empty() && to.len() < from.len()) { ("to", to) } else { ("from", from) };
    for (node, lost) in nodes {
        found.say(&slow::SLOW_NETWORK, node, format!("{lost:.0} % of the packets {way} it are lost"), format!("fewer than {LOSES:.0} %"));
    }
}

fn disks(usage: &Usage, found: &mut Found) {
    for disk in &usage.disks {
        let Some(slower) = &disk.slower else { continue };
        if slower.times >= SLOWER.0 && slower.milliseconds - slower.others_milliseconds >= SLOWER.1 {
            let (own, others) = (slower.milliseconds, slower.others_milliseconds);
            let message = format!("{} takes {own:.0} ms for a {}, the other disks {others:.0} ms", disk.path, slower.operation);
            found.say(&moosefs::DISK_SLOW, &disk.node, message, "as fast as the others");
        }
    }
}

fn background(usage: &Usage, found: &mut Found) {
    if let Some(sync) = &usage.resync {
        let speed = sync.bytes_per_second / f64::from(1 << 20);
        let message = format!(
            "a resync copies {speed:.1} MiB a second, {:.0} % of the network between the masters; {:.0} % is done",
            sync.network_percent, sync.done_percent
        );
        found.say(&slow::SLOW_RESYNC, &sync.from, message, "no resync");
    }
    let Some(master) = &usage.master else { return };
    let name = master.node.as_deref().unwrap_or(super::CLUSTER);
    if let Some(files) = master.snapshot_files_last_minute.filter(|files| *files >= SNAPSHOT_FILES) {
        found.say(&slow::SLOW_SNAPSHOT, name, format!("snapshots of {files} files and folders within a minute"), "smaller ones");
    }
    if let Some(copied) = master.copied_last_minute.filter(|copied| *copied >= COPIES) {
        found.say(&slow::SLOW_COPIES, name, format!("{copied} chunks were copied in the last minute"), "few copies");
    }
}

fn clients(usage: &Usage, found: &mut Found) {
    let full = usage.master.as_ref().map_or(0.0, |master| master.processor_percent);
    let moved: f64 = usage.clients.iter().filter_map(|client| client.bytes_per_second).sum();
    let bytes = |client: &ClientUsage| client.bytes_per_second.unwrap_or(0.0);
    let mover = usage.clients.iter().max_by(|a, b| bytes(a).total_cmp(&bytes(b)));
    if let Some(client) = mover.filter(|client| bytes(client) >= BYTES.max(moved * MOST / 100.0)) {
        let program = client.programs.iter().max_by(|a, b| a.bytes_per_second.total_cmp(&b.bytes_per_second));
        let percent = 100.0 * bytes(client) / moved;
        let message = format!("{}: {:.0} MB a second, {percent:.0} % of all data", who(program), bytes(client) / 1e6);
        found.say(&slow::SLOW_TRANSFER, &client.client, message, "room for the others");
    }
    // The first one has most work for the master; a slow client may be full with less.
    let loads = |client: &&ClientUsage| {
        let changes: f64 = CHANGING.iter().map(|(_, kinds)| rate(client, kinds)).sum();
        client.master_work_percent >= MOST && (client.operations_per_second >= OPERATIONS || changes >= CHANGES)
    };
    let is_full = |client: &&ClientUsage| client.processor_percent.is_some_and(|percent| percent >= MOUNT_BUSY);
    let moves = found.findings.last().filter(|last| last.id == Some(slow::SLOW_TRANSFER.id)).map(|last| last.subject.clone());
    for client in usage.clients.iter().filter(|c| (loads(c) || is_full(c)) && moves.as_ref() != Some(&c.client)) {
        let mut message =
            format!("{}: {}, {:.0} % of the master's work", who(client.programs.first()), asks(client), client.master_work_percent);
        if let Some(percent) = client.processor_percent.filter(|_| is_full(&client)) {
            message += &format!("; mfsmount there takes {percent:.0} % of a processor");
        }
        found.say(&slow::SLOW_CLIENT, &client.client, message, "room for the others");
        if full < MASTER_BUSY && !is_full(&client) {
            found.milder(Severity::Notice);
        }
    }
    if let Some(master) = usage.master.as_ref().filter(|_| full >= MASTER_FULL) {
        let message = format!("mfsmaster takes {full:.0} % of the only processor that it can use");
        found.say(&slow::SLOW_MASTER, master.node.as_deref().unwrap_or(super::CLUSTER), message, format!("less than {MASTER_FULL:.0} %"));
    }
}

/// `backup (user www) in /shop/cache`.
fn who(program: Option<&Program>) -> String {
    let Some(program) = program else { return "programs there".to_owned() };
    let process = if program.process.is_empty() { "short processes" } else { &program.process };
    let place = program.folder.as_ref().map_or_else(String::new, |folder| format!(" in {folder}"));
    format!("{process} (user {}){place}", program.user)
}

/// Operations that change files, by what they do.
const CHANGING: [(&str, &[&str]); 3] =
    [("deleted", &["unlink", "rmdir"]), ("created", &["mknod", "create", "mkdir", "symlink", "link"]), ("renamed", &["rename"])];

fn rate(client: &ClientUsage, kinds: &[&str]) -> f64 {
    kinds.iter().filter_map(|kind| client.operations.get(*kind)).sum()
}

/// What it asks the master for: what changes files is dear and tells more than the questions around it.
fn asks(client: &ClientUsage) -> String {
    let all = client.operations_per_second;
    match CHANGING.iter().find(|(_, kinds)| all > 0.0 && rate(client, kinds) * 10.0 >= all) {
        Some((word, kinds)) => format!("{:.0} files {word} a second", rate(client, kinds)),
        None => format!("{all:.0} questions about files a second"),
    }
}

#[cfg(test)]
#[path = "slow_tests.rs"]
mod tests;
