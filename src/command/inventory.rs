//! `mfsctl inventory`: checks, shows and creates inventories. The entry point is [`run_inventory`].

mod address;
mod ansible_hosts;
mod discover;
mod flags;
mod import;
mod init;
mod recover;
mod variable_files;

use serde_json::json;

use crate::context::{CommandContext, format_error_count};
use crate::error::{Error, Result};
use crate::inventory::model::Cluster;
use crate::inventory::select::ROLE_SELECTORS;
use crate::inventory::suggest::format_word_list;
use crate::inventory::{self, Diagnostic, LoadOptions};
use crate::plural::format_count;
use crate::report;
use crate::report::mask::SecretMasker;

/// The note of `inventory init` when it makes the masters chunkservers, because only one other
/// machine would store chunks.
const MASTERS_STORE_CHUNKS_NOTE: &str = "guessed: the masters are chunkservers too, so that every \
                                         file has a second replica; see --chunkservers";

/// Check, show or write inventories
///
/// Examples:
///   mfsctl inventory init server1 server2 server3 --vip 10.0.0.10
///   mfsctl -i prod.yaml inventory check
///   mfsctl -i prod.yaml inventory show --node a
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct InventoryArgs {
    /// What to do with it
    #[command(subcommand)]
    pub action: InventoryCommand,
}

/// What to do with an inventory.
#[derive(Debug, clap::Subcommand)]
pub enum InventoryCommand {
    /// Check the inventory, and show every error with its location and its fix
    ///
    /// Exit status: 0 no errors (warnings are allowed), 2 errors.
    ///
    /// Examples:
    ///   mfsctl -i prod.yaml inventory check
    ///   mfsctl -i prod.yaml inventory check --without-secrets
    #[command(verbatim_doc_comment)]
    Check(InventoryReadArgs),
    /// Show the complete inventory, with defaults and group settings, secrets masked
    ///
    /// Examples:
    ///   mfsctl -i prod.yaml inventory show
    ///   mfsctl -i prod.yaml inventory show --node node3 --format json
    #[command(verbatim_doc_comment)]
    Show(InventoryShowArgs),
    /// Print the JSON Schema of inventories, for editors
    ///
    /// Examples:
    ///   mfsctl inventory schema > inventory.schema.json
    ///   # then write this as the first line of the inventory:
    ///   # yaml-language-server: $schema=inventory.schema.json
    #[command(verbatim_doc_comment)]
    Schema,
    /// Write a new inventory with new random secrets; never overwrites a file
    ///
    /// If you name machines, mfsctl logs in to each one, shows disks and addresses, and
    /// asks for their roles. Without a terminal, the first two become masters and the
    /// others chunkservers, and the smallest empty disk of each master gets the
    /// metadata; flags override these defaults. With three machines, all become
    /// chunkservers. The version of MooseFS and its package source are those that all
    /// machines can install, from the distribution if possible. Nothing on the machines
    /// is changed.
    ///
    /// Without machines, the flags describe the cluster. Without flags, mfsctl writes
    /// an example with eight nodes that you can edit. --from reads the machines from a
    /// file, derives their roles from its group names, and reports missing values. Your
    /// values override the detected ones. Every guess and omission is shown with its
    /// reason.
    ///
    /// Examples:
    ///   mfsctl inventory init server1 server2 server3 server4 server5
    ///   mfsctl inventory init admin@10.0.0.{11..15} --vip 10.0.0.10 --clients server5
    ///   mfsctl inventory init --vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12
    ///   mfsctl inventory init --from hosts.ini --vip 10.0.0.10 --disk /dev/sdb
    #[command(verbatim_doc_comment)]
    Init(flags::InventoryInitArgs),
    /// Write a lost inventory again, from the copy on a node; never overwrites a file
    ///
    /// `provision` keeps a copy without secrets and comments on the masters, and on the
    /// nodes with scheduled backups. This command fetches it, and lists the secrets
    /// that you must enter again. Nothing on the machines is changed.
    ///
    /// Examples:
    ///   mfsctl inventory recover root@10.0.0.11
    ///   mfsctl inventory recover node3 --output prod.yaml
    #[command(verbatim_doc_comment)]
    Recover(recover::InventoryRecoverArgs),
}

/// How an inventory is read.
#[derive(Debug, clap::Args)]
pub struct InventoryReadArgs {
    /// Do not read secrets from !env, !file, !command and !age
    #[arg(long)]
    pub without_secrets: bool,
}

/// Arguments of `show`.
#[derive(Debug, clap::Args)]
pub struct InventoryShowArgs {
    /// Only this node
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// How the inventory is read.
    #[command(flatten)]
    pub reading: InventoryReadArgs,
}

/// Dispatches the subcommands of `mfsctl inventory`.
pub fn run_inventory(context: &CommandContext, args: &InventoryArgs) -> Result<()> {
    match &args.action {
        InventoryCommand::Check(read_args) => run_inventory_check(context, read_args),
        InventoryCommand::Show(args) => run_inventory_show(context, args),
        InventoryCommand::Schema => {
            // The schema gets no field `format`, which is a keyword of JSON Schema.
            report::stream_text(&format!("{:#}\n", inventory::schema::inventory_json_schema()));
            Ok(())
        }
        InventoryCommand::Recover(args) => recover::run_inventory_recover(context, args),
        InventoryCommand::Init(args) => init::run_inventory_init(context, args),
    }
}

/// Runs `mfsctl inventory check`: loads the inventory, and prints a summary or its errors and
/// warnings.
fn run_inventory_check(context: &CommandContext, args: &InventoryReadArgs) -> Result<()> {
    if !context.is_json() {
        let loaded = context.load_inventory(args.without_secrets)?;
        report::print_data(&format!("ok: {}", format_node_summary(&loaded.cluster)));
        return Ok(());
    }

    let (path, overlays) = context.resolve_inventory()?;
    let age_identities = context.global.age_identity.clone();
    let without_secrets = args.without_secrets;
    let options =
        LoadOptions { overlays, age_identities, without_secrets, ..LoadOptions::default() };
    let result = inventory::load_inventory(&path, &options);
    let (nodes, diagnostics) = match &result {
        Ok(loaded) => (loaded.cluster.nodes.len(), &loaded.warnings),
        Err(errors) => (0, errors),
    };
    let to_json = |d: &Diagnostic| {
        json!({
            "file": d.file,
            "line": d.line,
            "column": d.column,
            "message": d.message,
            "hint": d.hint,
        })
    };

    let list = |warning: bool| {
        diagnostics.iter().filter(|d| d.warning == warning).map(to_json).collect::<Vec<_>>()
    };
    report::print_json(&json!({
        "ok": result.is_ok(),
        "nodes": nodes,
        "errors": list(false),
        "warnings": list(true),
    }));
    result.map(drop).map_err(|errors| Error::input(format_error_count(&errors)))
}

/// Runs `mfsctl inventory show`: prints the resolved inventory, or one of its nodes, with secrets
/// masked.
fn run_inventory_show(context: &CommandContext, args: &InventoryShowArgs) -> Result<()> {
    let cluster = context.load_inventory(args.reading.without_secrets)?.cluster;
    let Some(name) = &args.node else { return print_masked(context, &cluster, &cluster) };
    let nodes: Vec<&str> = cluster.nodes.iter().map(|n| n.name.as_str()).collect();
    let unknown = || {
        Error::input(format!("no node {name:?} in the inventory"))
            .hint(format!("nodes: {}", format_word_list(&nodes)))
    };
    print_masked(context, &cluster, cluster.node(name).ok_or_else(unknown)?)
}

/// Prints `value` as YAML or JSON. Secrets mask themselves when they are serialised, except for the
/// credentials in mirror URLs, which are masked here.
fn print_masked(
    context: &CommandContext,
    cluster: &Cluster,
    value: &impl serde::Serialize,
) -> Result<()> {
    let masker = SecretMasker::from_secrets(cluster.repositories.secrets());
    if context.is_json() {
        report::print_json(&masker.mask_json(json!(value)));
        return Ok(());
    }

    let text = serde_yaml::to_string(value)
        .map_err(|e| Error::failed(format!("cannot write YAML: {e}")))?;
    report::print_data(&masker.mask(&text));
    Ok(())
}

/// Summarises the cluster's nodes by role, as in `8 nodes (2 masters, 2 metaloggers, 3
/// chunkservers, 3 clients)`.
fn format_node_summary(cluster: &Cluster) -> String {
    let parts = ROLE_SELECTORS
        .map(|(_, role)| format_count(cluster.nodes_with_role(role).count(), role.as_str()));
    format!("{} ({})", format_count(cluster.nodes.len(), "node"), parts.join(", "))
}
