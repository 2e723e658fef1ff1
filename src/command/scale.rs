//! `mfsctl node` and `mfsctl disk`: nodes and data directories join and leave, their data moved elsewhere first.

mod forget;
mod join;
mod leave;

use std::time::Instant;

use serde_json::json;

use crate::cli::Change;
use crate::context::Context;
use crate::error::{Error, Result, word};
use crate::health::gate::CheckName;
use crate::health::gate::leave::ACCEPTABLE;
use crate::inventory::model::{Cluster, Node, Role};
use crate::report;
use crate::workflow::change::acceptable;
use crate::workflow::nodes;
use crate::workflow::operation::Operation;

/// Add a node of the inventory to the cluster, or remove one safely
///
/// Examples:
///   mfsctl node add node9
///   mfsctl node remove node5 --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct NodeArgs {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum NodeCommand {
    /// Add a node: provision it, and update the other nodes
    ///
    /// First write the node into the inventory. This runs the stages of `provision` for
    /// this node, and updates names, exports and witnesses on the masters. Then it
    /// waits until the master sees the node. It also cancels the removal of a node, or
    /// adds a removed node again.
    ///
    /// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
    /// refused and nothing changed, 4 not finished (run it again), 5 another operator
    /// is at work, 130 interrupted.
    ///
    /// Examples:
    ///   mfsctl node add node9 --dry-run
    ///   mfsctl node add node9 --yes
    #[command(verbatim_doc_comment)]
    Add(NodeAdd),
    /// Remove a node from the cluster: chunkserver, metalogger or client
    ///
    /// Mounts of a client are unmounted. Disks of a chunkserver are marked for removal.
    /// mfsctl waits, with progress, until every chunk has its copies elsewhere. Then it
    /// stops the chunkserver, also at boot, and removes it from the master's list. It
    /// refuses while another chunkserver is away, chunks have too few copies, too few
    /// chunkservers would be left for the highest goal in use, or there is not enough
    /// space for its data.
    ///
    /// While the data move, others can work on the cluster. It can be stopped at any
    /// time: the marks stay, and the same command continues. `mfsctl node add` cancels
    /// the removal. At the end, delete the node from the inventory; until then
    /// `provision` refuses it. Nothing on its disks is erased. A node that is dead for
    /// good is only removed from the master's list, when all its chunks have copies
    /// elsewhere. So is an entry that the inventory does not have, such as a
    /// chunkserver's earlier address: name the address.
    ///
    /// If no chunk was moved for 45 minutes, it stops (exit status 4) and nothing is
    /// lost. Fix the reason, for example chunkservers that are full, and run it again;
    /// or cancel the removal.
    ///
    /// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
    /// refused and nothing changed, 4 not finished (run it again), 5 another operator
    /// is at work, 130 interrupted.
    ///
    /// Examples:
    ///   mfsctl node remove node5 --dry-run
    ///   mfsctl node remove node5
    ///   mfsctl node remove node5 --accept witnesses --yes
    ///   mfsctl node remove 10.0.0.13
    #[command(verbatim_doc_comment)]
    Remove(NodeRemove),
}

#[derive(Debug, clap::Args)]
struct NodeAdd {
    /// The node
    node: String,
    /// A pre-check that may fail: storage-classes, where files get fewer copies by other labels (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, clap::Args)]
struct NodeRemove {
    /// The node; or the address of a chunkserver that the inventory does not have
    node: String,
    /// A pre-check that may fail: storage-classes, witnesses, metaloggers-left (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: Change,
}

/// Add a data directory to a chunkserver, or remove one safely
///
/// Examples:
///   mfsctl disk add node5 /mnt/mfs2
///   mfsctl disk remove node5 /mnt/mfs2 --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct DiskArgs {
    #[command(subcommand)]
    command: DiskCommand,
}

#[derive(Debug, clap::Subcommand)]
enum DiskCommand {
    /// Add a data directory: prepare it, and wait until the chunkserver uses it
    ///
    /// First write the directory into the inventory. It also cancels the removal of a
    /// directory, or adds a removed one again.
    ///
    /// Exit status: as for `mfsctl node add`.
    ///
    /// Examples:
    ///   mfsctl disk add node5 /mnt/mfs2
    #[command(verbatim_doc_comment)]
    Add(DiskOne),
    /// Remove a data directory when its chunks have their copies elsewhere
    ///
    /// Like `mfsctl node remove`, for one path: it is marked for removal and emptied,
    /// then removed from mfshdd.cfg and unmounted. Nothing on it is erased. At the end,
    /// delete it from the inventory.
    ///
    /// Exit status: as for `mfsctl node remove`.
    ///
    /// Examples:
    ///   mfsctl disk remove node5 /mnt/mfs2 --dry-run
    ///   mfsctl disk remove node5 /mnt/mfs2 --yes
    #[command(verbatim_doc_comment)]
    Remove(DiskOne),
}

#[derive(Debug, clap::Args)]
struct DiskOne {
    /// The chunkserver
    node: String,
    /// Its data directory, as in the inventory
    path: String,
    #[command(flatten)]
    change: Change,
}

/// What is to join or leave.
struct Request<'a> {
    what: &'static str,
    node: &'a str,
    disk: Option<&'a str>,
    accept: &'a [CheckName],
    change: Change,
    began: Instant,
}

pub fn node(context: &Context, args: &NodeArgs) -> Result<()> {
    let began = Instant::now();
    match &args.command {
        NodeCommand::Add(a) => {
            let accept = &acceptable(&a.accept, &[CheckName::StorageClasses])?;
            join::join(context, &Request { what: "node add", node: &a.node, disk: None, accept, change: a.change, began })
        }
        NodeCommand::Remove(a) => {
            let accept = &acceptable(&a.accept, ACCEPTABLE)?;
            leave::leave(context, &Request { what: "node remove", node: &a.node, disk: None, accept, change: a.change, began })
        }
    }
}

pub fn disk(context: &Context, args: &DiskArgs) -> Result<()> {
    let (DiskCommand::Add(one) | DiskCommand::Remove(one)) = &args.command;
    let (disk, began) = (Some(one.path.trim_end_matches('/')), Instant::now());
    let request = Request { what: "disk add", node: &one.node, disk, accept: &[], change: one.change, began };
    match &args.command {
        DiskCommand::Add(_) => join::join(context, &request),
        DiskCommand::Remove(_) => leave::leave(context, &Request { what: "disk remove", ..request }),
    }
}

/// How it ended: a document for programs, a sentence for people, and what to change in the inventory.
fn print_result(operation: &Operation, request: &Request, result: &str, what: &str, inventory: Option<&str>) -> Result<()> {
    let seconds = request.began.elapsed().as_secs();
    if operation.context.json() {
        let Request { node, disk, .. } = request;
        report::json(&json!({ "result": result, "node": node, "disk": disk, "seconds": seconds, "inventory": inventory }));
    }
    report::say(&format!("{result}: {what} ({seconds} s)"));
    inventory.into_iter().for_each(report::say);
    Ok(())
}

/// The node asked for; it must not be a master when all of it is meant.
fn wanted<'a>(cluster: &'a Cluster, request: &Request) -> Result<&'a Node> {
    let node = nodes::one(cluster, request.node)?;
    if request.disk.is_none() && node.is(Role::Master) {
        return Err(Error::input(format!(
            "{} is a master: masters cannot be added or removed, `mfsctl provision` sets up both",
            node.name
        ))
        .hint("`mfsctl failover` moves the service between the two masters"));
    }
    if let Some(path) = request.disk
        && !node.disks.iter().any(|d| d.path.trim_end_matches('/') == path)
    {
        let paths: Vec<&str> = node.disks.iter().map(|d| d.path.as_str()).collect();
        let has = if paths.is_empty() { "it has none".to_owned() } else { format!("it has {}", paths.join(", ")) };
        return Err(Error::input(format!("{} has no data directory {} in the inventory", node.name, word(path))).hint(has));
    }
    Ok(node)
}
