//! `mfsctl support-bundle`: collects diagnostic data from all nodes into one archive, with secrets
//! masked. The entry point is [`run_support_bundle`].

mod collect;
mod write;

use std::path::{Path, PathBuf};

use serde_json::json;

use crate::archive::{BundleManifest, parent_directory};
use crate::cli::time_args;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::plural::format_count;
use crate::report::{self, format};

/// Collect diagnostic data for support, with secrets masked
///
/// The bundle contains, for every node: facts, logs, configuration files, units,
/// versions and volumes; for the cluster: status and findings, the inventory and
/// the history. Passwords, AUTH_CODE, shared secrets, tokens and credentials in
/// URLs are masked. Host names, addresses, paths and mail addresses are not masked:
/// check the file before you send it.
///
/// Nodes that cannot be reached are listed in MANIFEST.json. Only the owner can
/// read the file.
///
/// Exit status: 0 written, 1 not written or no node reached, 2 wrong inventory or
/// flags.
///
/// Examples:
///   mfsctl support-bundle
///   mfsctl support-bundle --output /tmp/case-1234.tar.gz --since 6h
///   mfsctl support-bundle --format json | jq .missing
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SupportBundleArgs {
    /// File to write, or a directory to create it in
    #[arg(long, alias = "to", value_name = "FILE", default_value = ".")]
    pub output: PathBuf,
    /// Only logs since this time (10m, 2h, yesterday, 19:30, RFC 3339)
    #[arg(long, value_name = "WHEN", default_value = "24h")]
    pub since: String,
    /// The last N log lines of each node
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5000,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    pub lines: u32,
}

/// Runs `mfsctl support-bundle`: collects the data of all nodes, writes it to a new `.tar.gz` file,
/// and prints what is missing from it. Never overwrites an existing file.
pub fn run_support_bundle(context: &CommandContext, args: &SupportBundleArgs) -> Result<()> {
    let now = jiff::ZonedDateTime::now();
    let since = time_args::parse_timestamp_with_warning("--since", &args.since, &now)?;
    let cluster = context.load_cluster()?;
    let sanitize = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
    let root = format!(
        "mfsctl-support-{}-{}",
        cluster.name.chars().map(sanitize).collect::<String>(),
        now.strftime("%Y%m%dT%H%M%S")
    );
    let path = if args.output.is_dir() {
        args.output.join(format!("{root}.tar.gz"))
    } else {
        args.output.clone()
    };

    if path.symlink_metadata().is_ok() {
        return Err(Error::input(format!("{}: the file already exists", path.display()))
            .hint("name another file with --output"));
    }

    let parent = parent_directory(&path);
    if !parent.is_dir() {
        return Err(Error::input(format!("{}: no such directory", parent.display()))
            .hint("name a file in an existing directory with --output"));
    }

    report::print_message(&format!("querying {} …", format_count(cluster.nodes.len(), "node")));
    let collected = collect::collect_support_data(
        &cluster,
        context.fleet(&cluster),
        since.as_second(),
        args.lines as usize,
    );
    let contents =
        write::write_support_bundle(&path, &root, &now, &cluster, &collected).map_err(|error| {
            Error::failed(error.to_string()).hint(
                "its directory must be writable and have free space; choose another with --output",
            )
        })?;

    print_summary(context, &path, &contents);

    if collected.nodes.is_empty() {
        return Err(Error::failed("no node could be reached: the bundle has only local data")
            .hint("`mfsctl status` shows how to reach the nodes"));
    }
    Ok(())
}

/// Prints the bundle's path and size, and the items that it lacks.
fn print_summary(context: &CommandContext, path: &Path, contents: &BundleManifest) {
    let size = path.metadata().map_or(0, |m| m.len());
    if context.is_json() {
        report::print_json(&json!({
            "path": path,
            "bytes": size,
            "files": contents.files.len(),
            "missing": contents.missing,
        }));
        return;
    }

    let mut text = format!(
        "{}  {}, {}\n",
        path.display(),
        format::format_bytes(size),
        format_count(contents.files.len(), "file")
    );
    for item in &contents.missing {
        text.push_str(&format!(
            "  missing: {}: {}: {}\n",
            item.node,
            item.item,
            format::sanitize_line(&item.reason)
        ));
    }

    text.push_str(
        "  secrets are masked, names and addresses are not: check it before you send it\n",
    );
    report::print_data(&text);
}
