//! `mfsctl node` and `mfsctl disk`: add and remove nodes and data directories. Before a removal,
//! the data is moved elsewhere. The entry points are [`run_node`] and [`run_disk`].

mod add;
mod list;
mod rebuild;
mod remove;
mod unregister;

use std::time::Instant;

use serde_json::json;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::error::{Error, Result, quote_if_needed};
use crate::fact::journal::RunResult;
use crate::health::preflight::CheckName;
use crate::health::preflight::removal::ACCEPTABLE_CHECKS;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report;
use crate::workflow::change::parse_accepted_checks;
use crate::workflow::nodes;
use crate::workflow::operation::Operation;

/// List the nodes, add one, remove one safely, or rebuild a master
///
/// Examples:
///   mfsctl node list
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
    /// List the nodes with their addresses, roles and health
    ///
    /// Problems of the cluster as a whole appear only in `mfsctl status`.
    ///
    /// Exit status: 0 even if nodes are unhealthy or unreachable, 2 wrong inventory.
    ///
    /// Examples:
    ///   mfsctl node list
    ///   mfsctl node list --json
    #[command(verbatim_doc_comment)]
    List,
    /// Add a node: provision it, and update the other nodes
    ///
    /// First add the node to the inventory. This command runs the stages of `provision`
    /// for this node, and updates names, exports and witnesses on the masters. Then it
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
    Add(NodeAddArgs),
    /// Remove a node from the cluster: chunkserver, metalogger or client
    ///
    /// A client's mounts are unmounted. A chunkserver's disks are marked for removal,
    /// and mfsctl shows the progress until every chunk is replicated elsewhere. It then
    /// stops and disables the chunkserver, and removes it from the master's list. The
    /// removal is refused if another chunkserver is offline, chunks have too few
    /// replicas, too few chunkservers would remain for the highest goal in use, or
    /// there is not enough free space for the data.
    ///
    /// Other operators can work on the cluster while the data moves. You can interrupt
    /// the removal at any time: the disks stay marked, and the same command resumes it.
    /// `mfsctl node add` cancels the removal. Afterwards, delete the node from the
    /// inventory; until then `provision` refuses it. Nothing on its disks is erased. A
    /// permanently lost node is just removed from the master's list, once all its
    /// chunks have replicas elsewhere. To remove an entry that is not in the inventory,
    /// such as a chunkserver's previous address, pass ADDRESS or ADDRESS:PORT.
    ///
    /// If no chunk moves for 45 minutes, the command stops (exit status 4) and nothing
    /// is lost. Fix the cause, such as full chunkservers, and run it again, or cancel
    /// the removal.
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
    Remove(NodeRemoveArgs),
    /// Rebuild the standby master from the active one
    ///
    /// Use it after you have replaced a master or its disk, or if DRBD cannot use the
    /// standby's volume. mfsctl saves what is readable on the old volume, erases it,
    /// provisions the node, and waits until it has a full copy. The active master keeps
    /// serving. You can interrupt the command at any time and run it again.
    ///
    /// To erase an existing volume, confirm by typing the node's name. --yes is not
    /// enough for that; in scripts use --erase NODE.
    ///
    /// The command is refused unless the other master holds the quorum and answers.
    /// mfsctl also compares both volumes. If the standby's has changes that the active
    /// master lacks, it shows both sides, and is refused without --discard NODE.
    ///
    /// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
    /// refused and nothing changed, 4 not finished (run it again), 5 another operator
    /// is at work, 130 interrupted.
    ///
    /// Examples:
    ///   mfsctl node rebuild node1 --dry-run
    ///   mfsctl node rebuild node1
    ///   mfsctl node rebuild node1 --force --erase node1
    #[command(verbatim_doc_comment)]
    Rebuild(NodeRebuildArgs),
}

#[derive(Debug, clap::Args)]
struct NodeRebuildArgs {
    /// The standby master
    node: String,
    /// Confirm that the volume of this node is ERASED
    #[arg(long, value_name = "NODE")]
    erase: Option<String>,
    /// Like --erase, and accept that the changes which only this master has are lost
    #[arg(long, value_name = "NODE")]
    discard: Option<String>,
    /// Also rebuild a volume that DRBD still replicates to
    #[arg(long)]
    force: bool,
    /// Do not save a block image: erase the volume even if its files cannot be saved
    #[arg(long)]
    no_image: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

#[derive(Debug, clap::Args)]
struct NodeAddArgs {
    /// The node
    node: String,
    /// A preflight check that may fail: storage-classes, if changed labels reduce replicas (may be
    /// repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

#[derive(Debug, clap::Args)]
struct NodeRemoveArgs {
    /// The node, or the address of a chunkserver that is not in the inventory
    node: String,
    /// A preflight check that may fail: storage-classes, witnesses, metaloggers-left (may be
    /// repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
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
    /// First add the directory to the inventory. This command also cancels the removal
    /// of a directory, or adds a removed one again.
    ///
    /// Exit status: as for `mfsctl node add`.
    ///
    /// Examples:
    ///   mfsctl disk add node5 /mnt/mfs2
    #[command(verbatim_doc_comment)]
    Add(DiskTargetArgs),
    /// Remove a data directory once its chunks are replicated elsewhere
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
    Remove(DiskTargetArgs),
}

#[derive(Debug, clap::Args)]
struct DiskTargetArgs {
    /// The chunkserver
    node: String,
    /// Its data directory, as in the inventory
    path: String,
    #[command(flatten)]
    change: ChangeOptions,
}

/// A request to add or remove a node, or one data directory of a node.
struct ScaleRequest<'a> {
    /// The subcommand, such as `node add`, for the operator lock.
    command_name: &'static str,
    node: &'a str,
    /// The data directory, or `None` for the whole node.
    disk: Option<&'a str>,
    /// The preflight checks that are allowed to fail.
    accepted_checks: &'a [CheckName],
    change: ChangeOptions,
    started_at: Instant,
}

/// Runs a subcommand of `mfsctl node`.
pub fn run_node(context: &CommandContext, args: &NodeArgs) -> Result<()> {
    let started_at = Instant::now();
    match &args.command {
        NodeCommand::List => list::list_nodes(context),
        NodeCommand::Rebuild(args) => rebuild::rebuild_node(context, args),
        NodeCommand::Add(a) => {
            let accept = &parse_accepted_checks(&a.accept, &[CheckName::StorageClasses])?;
            add::add_node_or_disk(
                context,
                &ScaleRequest {
                    command_name: "node add",
                    node: &a.node,
                    disk: None,
                    accepted_checks: accept,
                    change: a.change,
                    started_at,
                },
            )
        }
        NodeCommand::Remove(a) => {
            let accept = &parse_accepted_checks(&a.accept, ACCEPTABLE_CHECKS)?;
            remove::remove_node_or_disk(
                context,
                &ScaleRequest {
                    command_name: "node remove",
                    node: &a.node,
                    disk: None,
                    accepted_checks: accept,
                    change: a.change,
                    started_at,
                },
            )
        }
    }
}

/// Runs `mfsctl disk add` or `mfsctl disk remove`.
pub fn run_disk(context: &CommandContext, args: &DiskArgs) -> Result<()> {
    let (DiskCommand::Add(target) | DiskCommand::Remove(target)) = &args.command;
    let disk = Some(target.path.trim_end_matches('/'));
    let started_at = Instant::now();
    let request = ScaleRequest {
        command_name: "disk add",
        node: &target.node,
        disk,
        accepted_checks: &[],
        change: target.change,
        started_at,
    };

    match &args.command {
        DiskCommand::Add(_) => add::add_node_or_disk(context, &request),
        DiskCommand::Remove(_) => remove::remove_node_or_disk(
            context,
            &ScaleRequest { command_name: "disk remove", ..request },
        ),
    }
}

/// Prints the result of an addition or removal: a JSON document if requested, a summary line, and
/// the edit that the inventory still needs.
fn print_scale_result(
    operation: &Operation,
    request: &ScaleRequest,
    result: &str,
    summary: &str,
    inventory_hint: Option<&str>,
) -> Result<()> {
    if result == RunResult::NothingToDo.as_str() {
        operation.context.record_nothing_to_do();
    }

    let seconds = request.started_at.elapsed().as_secs();
    if operation.context.is_json() {
        let ScaleRequest { node, disk, .. } = request;
        report::print_json(&json!({
            "result": result,
            "node": node,
            "disk": disk,
            "seconds": seconds,
            "inventory": inventory_hint,
        }));
    }
    report::print_message(&format!("{result}: {summary} ({seconds} s)"));
    inventory_hint.into_iter().for_each(report::print_message);
    Ok(())
}

/// Returns the node that `request` names. Returns an input error if the inventory lacks that node
/// or data directory, or if a whole master is to be added or removed.
fn find_requested_node<'a>(cluster: &'a Cluster, request: &ScaleRequest) -> Result<&'a Node> {
    let node = nodes::require_node(cluster, request.node)?;
    if request.disk.is_none() && node.has_role(NodeRole::Master) {
        return Err(Error::input(format!(
            "{} is a master: masters cannot be added or removed, `mfsctl provision` sets up both",
            node.name
        ))
        .hint("`mfsctl switchover` switches over between the two masters"));
    }

    if let Some(path) = request.disk
        && !node.disks.iter().any(|d| d.path.trim_end_matches('/') == path)
    {
        let paths: Vec<&str> = node.disks.iter().map(|d| d.path.as_str()).collect();
        let has = if paths.is_empty() {
            "it has none".to_owned()
        } else {
            format!("it has {}", paths.join(", "))
        };
        return Err(Error::input(format!(
            "{} has no data directory {} in the inventory",
            node.name,
            quote_if_needed(path)
        ))
        .hint(has));
    }
    Ok(node)
}
