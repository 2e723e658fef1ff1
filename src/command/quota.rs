//! `mfsctl quota`: shows, sets and deletes the quotas of directories. The entry point is
//! [`run_quota`].

use std::ffi::OsString;
use std::time::Duration;

use moosefs::protocol::files::{FileSystemSession, FilesError, Inode, QuotaLimits, QuotaState};
use moosefs::protocol::{DirectoryQuota, InodeLocation, QuotaPressure, QuotaResource};
use serde_json::json;

use crate::cli::value_args::accept_argument;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::files::path;
use crate::inventory::model::Cluster;
use crate::inventory::value::duration::{DurationRule, LONG_TERM};
use crate::inventory::value::size::SizeRule;
use crate::report::{self, format, table};
use crate::workflow::files::{self, error_with_path};

/// The values of `--grace`. The master adds it to the current time in 32 bits, so more than 24855
/// days would overflow and expire at once.
const GRACE: DurationRule = LONG_TERM.at_most(Duration::from_secs(i32::MAX as u64));

/// Limit the size and file count of directories (quotas)
///
/// Examples:
///   mfsctl quota get
///   mfsctl quota set /business1 --size 500GiB
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, clap::Subcommand)]
enum QuotaCommand {
    /// Show the quotas and usage of directories
    ///
    /// Changes nothing. Without a path it shows all directories with a quota.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl quota get
    ///   mfsctl quota get /business1 --format json
    #[command(verbatim_doc_comment)]
    Get {
        /// Directories; default: all with a quota
        #[arg(value_name = "PATH")]
        paths: Vec<OsString>,
    },
    Set(QuotaSetArgs),
    /// Remove all limits of directories
    ///
    /// Exit status: as for `mfsctl quota set`.
    ///
    /// Examples:
    ///   mfsctl quota delete /business1
    #[command(verbatim_doc_comment)]
    Delete {
        /// Directories
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
    },
}

/// Set limits on directories; other limits are unchanged
///
/// A hard limit cannot be exceeded; a soft limit can be exceeded for the grace
/// period. `--grace 0` restores the default: a week in MooseFS 3, and the master's
/// setting in MooseFS 4.
///
/// Exit status: 0 set, 1 failed, 2 wrong path or size, 3 no access to the files.
///
/// Examples:
///   mfsctl quota set /business1 --size 500GiB
///   mfsctl quota set /business1 /business2 --soft-size 400GiB --grace 7d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[group(skip)]
struct QuotaSetArgs {
    /// Directories
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<OsString>,
    /// Hard limit on the size of chunks, counting one replica (as `df` does)
    #[arg(long, value_name = "SIZE")]
    size: Option<String>,
    /// Hard limit on the total file length
    #[arg(long, value_name = "SIZE")]
    length: Option<String>,
    /// Hard limit on the size of chunks, counting all replicas
    #[arg(long, value_name = "SIZE")]
    real_size: Option<String>,
    /// Hard limit on the number of files and directories
    #[arg(long, value_name = "N")]
    inodes: Option<u32>,
    /// Soft limit for --size
    #[arg(long, value_name = "SIZE")]
    soft_size: Option<String>,
    /// Soft limit for --length
    #[arg(long, value_name = "SIZE")]
    soft_length: Option<String>,
    /// Soft limit for --real-size
    #[arg(long, value_name = "SIZE")]
    soft_real_size: Option<String>,
    /// Soft limit for --inodes
    #[arg(long, value_name = "N")]
    soft_inodes: Option<u32>,
    /// How long soft limits may be exceeded: 36h, 7d; 0 for the default
    #[arg(long, value_name = "TIME")]
    grace: Option<String>,
}

/// Runs `mfsctl quota get`, `set` or `delete`.
pub fn run_quota(context: &CommandContext, args: &QuotaArgs) -> Result<()> {
    match &args.command {
        QuotaCommand::Get { paths } => run_quota_get(context, paths),
        QuotaCommand::Set(args) => run_quota_set(context, args),
        QuotaCommand::Delete { paths } => {
            change_quotas(context, paths, |files, directory| files.remove_quota(directory))
                .map(drop)
        }
    }
}

/// Runs `mfsctl quota get`: prints the quotas of the given directories, or of all directories that
/// have one if none is given.
fn run_quota_get(context: &CommandContext, path_args: &[OsString]) -> Result<()> {
    let paths = files::parse_paths(path_args)?;
    let cluster = context.load_cluster()?;
    let quotas = files::read_in_session(context, &cluster, |files| {
        if paths.is_empty() {
            let stats = files.query_master_report()?.optional_stats;
            let all = stats.known_quotas().map_err(files::undecoded_answer_error)?;
            let places = files.resolve_paths(&all.iter().map(|q| q.inode).collect::<Vec<_>>())?;
            let path = |quota: &DirectoryQuota| match places
                .get(&quota.inode)
                .and_then(|places| places.first())
            {
                Some(InodeLocation::Live(path)) => path.clone(),
                _ => quota.path.clone().into_bytes(),
            };
            return Ok(all.iter().map(|quota| (path(quota), quota.state)).collect());
        }
        run_for_each_directory(files, &paths, |files, directory| files.query_quota(directory))
    })?;
    print_quotas(context, &cluster.name, &quotas);

    let lacks_room = |quota: &QuotaState| {
        matches!(quota.pressure(), Some((QuotaResource::Size | QuotaResource::RealSize, _)))
    };
    if quotas.iter().any(|(_, quota)| lacks_room(quota)) {
        report::print_message("every write needs room for a whole chunk of 64 MiB below the limit");
    }
    Ok(())
}

/// Runs `request` on each of `paths`, and returns each path with the resulting quota. Fails before
/// the first request if a path is not a directory.
fn run_for_each_directory(
    files: &mut FileSystemSession,
    paths: &[Vec<u8>],
    request: impl Fn(&mut FileSystemSession, Inode) -> std::result::Result<QuotaState, FilesError>,
) -> Result<Vec<(Vec<u8>, QuotaState)>> {
    let entries = files::lookup_paths(files, paths)?;
    if let Some((path, _)) = paths.iter().zip(&entries).find(|(_, e)| !e.attr.is_directory()) {
        return Err(Error::input(format!(
            "{}: only directories have quotas",
            path::display_path(path)
        ))
        .nothing_changed());
    }
    paths
        .iter()
        .zip(&entries)
        .map(|(path, e)| {
            Ok((path.clone(), request(files, e.inode).map_err(|e| error_with_path(path, e))?))
        })
        .collect()
}

/// Prints the limits and usage of directories as a table or as JSON.
fn print_quotas(context: &CommandContext, cluster_name: &str, quotas: &[(Vec<u8>, QuotaState)]) {
    if context.is_json() {
        files::print_path_list_json(
            cluster_name,
            "paths",
            quotas.iter().map(|(path, quota)| {
                let is_full = matches!(quota.pressure(), Some((_, QuotaPressure::Full)));
                (path, json!({ "quota": quota, "hard_limit_reached": is_full }))
            }),
        );
    } else {
        report::print_data(&report::files::render_quotas(
            quotas,
            context.color,
            table::terminal_width(),
        ));
    }
}

/// Runs `mfsctl quota set`: parses the given limits and sets them on each directory. Limits that
/// are not given stay unchanged.
fn run_quota_set(context: &CommandContext, args: &QuotaSetArgs) -> Result<()> {
    let size = |flag: &str, text: &Option<String>| {
        let parse = |text| accept_argument(flag, text, |text| SizeRule::POSITIVE.parse(text));
        text.as_deref().map(parse).transpose()
    };
    let limits =
        |[length, chunks, copies]: [(&str, &Option<String>); 3], inodes| -> Result<QuotaLimits> {
            Ok(QuotaLimits {
                inodes,
                length: size(length.0, length.1)?,
                size: size(chunks.0, chunks.1)?,
                real_size: size(copies.0, copies.1)?,
            })
        };

    let hard = limits(
        [("--length", &args.length), ("--size", &args.size), ("--real-size", &args.real_size)],
        args.inodes,
    )?;
    let soft_flags = [
        ("--soft-length", &args.soft_length),
        ("--soft-size", &args.soft_size),
        ("--soft-real-size", &args.soft_real_size),
    ];
    let soft = limits(soft_flags, args.soft_inodes)?;
    let parse_grace = |text| accept_argument("--grace", text, |text| GRACE.parse_seconds(text));
    let grace = args.grace.as_deref().map(parse_grace).transpose()?;

    if (hard, soft, grace) == (QuotaLimits::default(), QuotaLimits::default(), None) {
        return Err(Error::input("no limit is given")
            .hint("add --size 500GiB, or another limit from mfsctl quota set --help"));
    }

    let quotas = change_quotas(context, &args.paths, |files, directory| {
        files.set_quota(directory, soft, hard, grace)
    })?;
    if grace.is_some() && !context.is_json() {
        for (path, quota) in &quotas {
            let time = quota.grace.map_or_else(
                || "the master's default grace period".to_owned(),
                |seconds| report::files::format_short_duration(seconds.into()),
            );
            report::print_message(&format!(
                "{}: soft limits may be exceeded for {time}",
                path::display_path(path)
            ));
        }
    }
    Ok(())
}

/// Runs `request` on each directory in an admin session, and prints and returns the resulting
/// quotas. Warns about hard limits that are already reached or that differ from the inventory.
fn change_quotas(
    context: &CommandContext,
    path_args: &[OsString],
    request: impl Fn(&mut FileSystemSession, Inode) -> std::result::Result<QuotaState, FilesError>,
) -> Result<Vec<(Vec<u8>, QuotaState)>> {
    let paths = files::parse_paths(path_args)?;
    let cluster = context.load_cluster()?;
    let quotas = files::change_in_session(context, &cluster, |files| {
        run_for_each_directory(files, &paths, request)
    })?;
    print_quotas(context, &cluster.name, &quotas);
    quotas
        .iter()
        .filter_map(|(path, quota)| hard_limit_reached_warning(path, quota))
        .for_each(|warning| report::print_message(&warning));
    quotas
        .iter()
        .filter_map(|(path, quota)| tenant_quota_mismatch_warning(&cluster, path, quota.size.hard))
        .for_each(|warning| report::print_message(&warning));
    Ok(quotas)
}

/// Returns a warning if a hard limit leaves no room for another write, because programs that write
/// to the directory now get errors.
fn hard_limit_reached_warning(path: &[u8], quota: &QuotaState) -> Option<String> {
    let is_full = matches!(quota.pressure(), Some((_, QuotaPressure::Full)));
    let path = path::display_path(path);
    is_full.then(|| {
        format!(
            "WARNING: {path} has reached its hard limit: writes to it fail until the limit is \
             raised"
        )
    })
}

/// Returns a warning if `path` is a tenant's directory and the inventory specifies a quota other
/// than `limit`, because `mfsctl provision` would revert the change.
fn tenant_quota_mismatch_warning(
    cluster: &Cluster,
    path: &[u8],
    limit: Option<u64>,
) -> Option<String> {
    let tenant = cluster.tenants.iter().find(|tenant| tenant.folder.as_bytes() == path)?;
    let expected = tenant.quota.filter(|expected| Some(*expected) != limit)?;
    let name = &tenant.name;
    let expected = format::format_bytes(expected);
    Some(format!(
        "warning: the inventory has a quota of {expected} for the tenant {name}, and `mfsctl \
         provision` will restore that value: update the inventory too"
    ))
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::QuotaUsage;

    use super::*;
    use crate::inventory::model::Tenant;

    #[test]
    fn hard_limit_below_usage_causes_a_warning() {
        let free = QuotaUsage::default();
        let none =
            QuotaState { grace: None, inodes: free, length: free, size: free, real_size: free };
        let size = |used, hard| QuotaState {
            size: QuotaUsage { used, soft: None, hard: Some(hard) },
            ..none
        };
        let length = |used, hard| QuotaState {
            length: QuotaUsage { used, soft: Some(1), hard: Some(hard) },
            ..none
        };

        for full in [size(450 << 30, 400 << 30), size(0, 64 << 20), length(7, 7)] {
            assert!(
                hard_limit_reached_warning(b"/a", &full)
                    .is_some_and(|warning| warning.contains("/a has reached")),
                "{full:?}"
            );
        }

        for fine in [none, size(0, 65 << 20), size(300 << 30, 400 << 30), length(6, 7)] {
            assert_eq!(hard_limit_reached_warning(b"/a", &fine), None, "{fine:?}");
        }
    }

    #[test]
    fn limit_that_differs_from_the_tenant_quota_causes_a_warning() {
        let mut cluster = crate::step::testing::reference_cluster();
        cluster.tenants = vec![
            Tenant {
                name: "a".into(),
                folder: "/a".into(),
                quota: Some(500 << 30),
                ..Tenant::default()
            },
            Tenant { name: "b".into(), folder: "/b".into(), ..Tenant::default() },
        ];
        let warned =
            |path: &[u8], limit| tenant_quota_mismatch_warning(&cluster, path, limit).is_some();
        assert!(warned(b"/a", Some(1 << 40)) && warned(b"/a", None));
        assert!(!warned(b"/a", Some(500 << 30)) && !warned(b"/b", None) && !warned(b"/a/c", None));
    }
}
