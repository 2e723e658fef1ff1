//! `mfsctl inventory`: looks at inventories, and writes new ones.

mod address;
mod discover;
mod flags;
mod import;
mod init;

use serde_json::json;

use crate::context::{Context, error_count};
use crate::error::{Error, Result};
use crate::inventory::model::Cluster;
use crate::inventory::select::ROLES;
use crate::inventory::suggest::listed;
use crate::inventory::{self, Diagnostic, LoadOptions};
use crate::report;
use crate::report::format::count;
use crate::report::mask::Masker;

/// Check, show or write inventories
///
/// Examples:
///   mfsctl inventory init server1 server2 server3 --vip 10.0.0.10
///   mfsctl -i prod.yaml inventory check
///   mfsctl -i prod.yaml inventory show --node a
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// What to do with it
    #[command(subcommand)]
    pub action: Action,
}

/// What to do with an inventory.
#[derive(Debug, clap::Subcommand)]
pub enum Action {
    /// Check the inventory, and show every error with its place and its fix
    ///
    /// Exit status: 0 no errors (warnings are allowed), 2 errors.
    ///
    /// Examples:
    ///   mfsctl -i prod.yaml inventory check
    ///   mfsctl -i prod.yaml inventory check --without-secrets
    #[command(verbatim_doc_comment)]
    Check(Reading),
    /// Show the complete inventory, with defaults and group settings, secrets masked
    ///
    /// Examples:
    ///   mfsctl -i prod.yaml inventory show
    ///   mfsctl -i prod.yaml inventory show --node node3 --format json
    #[command(verbatim_doc_comment)]
    Show(Show),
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
    /// If you name machines, it logs in to each one, shows disks and addresses, and
    /// asks for their roles. Without a terminal, the first two become masters and the
    /// others chunkservers, and the smallest empty disk of each master gets the
    /// metadata; flags can change that. Nothing on the machines is changed.
    ///
    /// Without machines, the flags describe the cluster. Without flags, it writes an
    /// example with eight nodes that you can edit. --from takes the machines from a
    /// file, their roles from the names of its groups, and says what is not in it.
    /// What you type counts; what is guessed or left out is shown with its reason.
    ///
    /// Examples:
    ///   mfsctl inventory init server1 server2 server3 server4 server5
    ///   mfsctl inventory init admin@10.0.0.{11..15} --vip 10.0.0.10 --clients server5
    ///   mfsctl inventory init --vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12
    ///   mfsctl inventory init --from hosts.ini --vip 10.0.0.10 --disk /dev/sdb
    #[command(verbatim_doc_comment)]
    Init(flags::Args),
}

/// How an inventory is read.
#[derive(Debug, clap::Args)]
pub struct Reading {
    /// Do not read secrets from !env, !file, !command and !age
    #[arg(long)]
    pub without_secrets: bool,
}

/// Arguments of `show`.
#[derive(Debug, clap::Args)]
pub struct Show {
    /// Only this node
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// How the inventory is read.
    #[command(flatten)]
    pub reading: Reading,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.action {
        Action::Check(reading) => check(context, reading),
        Action::Show(args) => show(context, args),
        Action::Schema => {
            report::json(&inventory::schema::schema());
            Ok(())
        }
        Action::Init(args) => init::run(context, args),
    }
}

fn check(context: &Context, reading: &Reading) -> Result<()> {
    if !context.json() {
        let loaded = context.load(reading.without_secrets)?;
        report::data(&format!("ok: {}", summary(&loaded.cluster)));
        return Ok(());
    }
    let (path, overlays) = context.inventory()?;
    let (age_identities, without_secrets) = (context.global.age_identity.clone(), reading.without_secrets);
    let options = LoadOptions { overlays, age_identities, without_secrets, ..LoadOptions::default() };
    let result = inventory::load(&path, &options);
    let (nodes, told) = match &result {
        Ok(loaded) => (loaded.cluster.nodes.len(), &loaded.warnings),
        Err(errors) => (0, errors),
    };
    let one = |d: &Diagnostic| json!({ "file": d.file, "line": d.line, "column": d.column, "message": d.message, "hint": d.hint });
    let list = |warning: bool| told.iter().filter(|d| d.warning == warning).map(one).collect::<Vec<_>>();
    report::json(&json!({ "ok": result.is_ok(), "nodes": nodes, "errors": list(false), "warnings": list(true) }));
    result.map(drop).map_err(|errors| Error::input(error_count(&errors)))
}

fn show(context: &Context, args: &Show) -> Result<()> {
    let cluster = context.load(args.reading.without_secrets)?.cluster;
    let Some(name) = &args.node else { return print(context, &cluster, &cluster) };
    let nodes: Vec<&str> = cluster.nodes.iter().map(|n| n.name.as_str()).collect();
    let unknown = || Error::input(format!("no node {name:?} in the inventory")).hint(format!("nodes: {}", listed(&nodes)));
    print(context, &cluster, cluster.node(name).ok_or_else(unknown)?)
}

/// Secrets mask themselves, but for logins in the addresses of mirrors.
fn print(context: &Context, cluster: &Cluster, value: &impl serde::Serialize) -> Result<()> {
    let text = if context.json() {
        format!("{:#}", json!(value))
    } else {
        serde_yaml::to_string(value).map_err(|e| Error::failed(format!("cannot write YAML: {e}")))?
    };
    report::data(&Masker::of(cluster.repositories.secrets()).mask(&text));
    Ok(())
}

/// `8 nodes (2 masters, 2 metaloggers, 3 chunkservers, 3 clients)`.
fn summary(cluster: &Cluster) -> String {
    let parts = ROLES.map(|(_, role)| count(cluster.with_role(role).count(), role.word()));
    format!("{} ({})", count(cluster.nodes.len(), "node"), parts.join(", "))
}
