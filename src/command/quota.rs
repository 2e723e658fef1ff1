//! `mfsctl quota`: limits of folders.

use std::ffi::OsString;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Result, word};
use crate::files::access::Need;
use crate::files::path;
use crate::inventory::model::Cluster;
use crate::inventory::unit;
use crate::protocol::files::{Files, FilesError, Inode, Limits, NEXT_CHUNK, QuotaState};
use crate::protocol::{Place, Quota};
use crate::report::{self, format, table};
use crate::workflow::files::{self, about};

/// Longest grace period, 24855 days: a master adds it to the time of day in 32 bits, and a longer one is over at once.
const LONGEST_GRACE: u32 = i32::MAX as u32;

/// Limit folders in bytes and files (quotas)
///
/// Examples:
///   mfsctl quota get
///   mfsctl quota set /business1 --size 500GiB
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show the quotas of folders, and what is used
    ///
    /// Changes nothing. Without a path it shows all folders with a quota.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl quota get
    ///   mfsctl quota get /business1 --format json
    #[command(verbatim_doc_comment)]
    Get {
        /// Folders; default: all with a quota
        #[arg(value_name = "PATH")]
        paths: Vec<OsString>,
    },
    Set(SetArgs),
    /// Remove all limits of folders
    ///
    /// Exit status: as for `mfsctl quota set`.
    ///
    /// Examples:
    ///   mfsctl quota delete /business1
    #[command(verbatim_doc_comment)]
    Delete {
        /// Folders
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
    },
}

/// Set limits of folders; other limits stay
///
/// A hard limit cannot be exceeded, a soft limit can be exceeded for the grace
/// period. `--grace 0` sets the usual one again: in MooseFS 3 a week, in MooseFS 4
/// that of the master. Needs an export with the option admin.
///
/// Exit status: 0 set, 1 failed, 2 wrong path or size, 3 no export with admin.
///
/// Examples:
///   mfsctl quota set /business1 --size 500GiB
///   mfsctl quota set /business1 /business2 --soft-size 400GiB --grace 7d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[group(skip)]
struct SetArgs {
    /// Folders
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<OsString>,
    /// Chunks of its files, one copy counted: what `df` shows
    #[arg(long, value_name = "SIZE")]
    size: Option<String>,
    /// Lengths of its files
    #[arg(long, value_name = "SIZE")]
    length: Option<String>,
    /// Chunks of its files, all copies counted
    #[arg(long, value_name = "SIZE")]
    real_size: Option<String>,
    /// Files and folders
    #[arg(long, value_name = "N")]
    inodes: Option<u32>,
    /// Soft limit, as --size
    #[arg(long, value_name = "SIZE")]
    soft_size: Option<String>,
    /// Soft limit, as --length
    #[arg(long, value_name = "SIZE")]
    soft_length: Option<String>,
    /// Soft limit, as --real-size
    #[arg(long, value_name = "SIZE")]
    soft_real_size: Option<String>,
    /// Soft limit, as --inodes
    #[arg(long, value_name = "N")]
    soft_inodes: Option<u32>,
    /// How long soft limits may be exceeded: 36h, 7d; 0 for the usual time
    #[arg(long, value_name = "TIME")]
    grace: Option<String>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Get { paths } => get(context, paths),
        Sub::Set(args) => set(context, args),
        Sub::Delete { paths } => change(context, paths, |files, folder| files.remove_quota(folder)).map(drop),
    }
}

fn get(context: &Context, typed: &[OsString]) -> Result<()> {
    let paths = files::paths(typed)?;
    let cluster = context.cluster()?;
    let quotas = files::look(context, &cluster, Need::Look, |files| {
        if paths.is_empty() {
            let all = files.cluster()?.further.quotas.unwrap_or_default();
            let places = files.places(&all.iter().map(|q| q.inode).collect::<Vec<_>>())?;
            let path = |quota: &Quota| match places.get(&quota.inode).and_then(|places| places.first()) {
                Some(Place::At(path)) => path.clone(),
                _ => quota.path.clone().into_bytes(),
            };
            return Ok(all.iter().map(|quota| (path(quota), quota.state)).collect());
        }
        each(files, &paths, |files, folder| files.quota(folder))
    })?;
    show(context, &cluster.name, &quotas);
    Ok(())
}

/// What `order` gives for each folder.
fn each(
    files: &mut Files,
    paths: &[Vec<u8>],
    order: impl Fn(&mut Files, Inode) -> std::result::Result<QuotaState, FilesError>,
) -> Result<Vec<(Vec<u8>, QuotaState)>> {
    let entries = files::find_all(files, paths)?;
    if let Some((path, _)) = paths.iter().zip(&entries).find(|(_, e)| !e.attr.is_folder()) {
        return Err(Error::input(format!("{}: only folders have quotas", path::show(path))).nothing_changed());
    }
    paths.iter().zip(&entries).map(|(path, e)| Ok((path.clone(), order(files, e.inode).map_err(|e| about(path, e))?))).collect()
}

fn show(context: &Context, cluster: &str, quotas: &[(Vec<u8>, QuotaState)]) {
    if context.json() {
        files::json_list(cluster, "paths", quotas.iter().map(|(path, quota)| (path, json!({ "quota": quota }))));
    } else {
        report::data(&report::files::quotas(quotas, context.color, table::terminal_width()));
    }
}

fn set(context: &Context, args: &SetArgs) -> Result<()> {
    let size = |flag: &str, text: &Option<String>| match text {
        None => Ok(None),
        Some(text) => unit::size(text)
            .map(Some)
            .ok_or_else(|| Error::input(format!("{flag} {}: not a size", word(text))).hint("write 500GiB, 20TiB or bytes")),
    };
    let limits = |[length, chunks, copies]: [(&str, &Option<String>); 3], inodes| -> Result<Limits> {
        Ok(Limits { inodes, length: size(length.0, length.1)?, size: size(chunks.0, chunks.1)?, real_size: size(copies.0, copies.1)? })
    };
    let hard = limits([("--length", &args.length), ("--size", &args.size), ("--real-size", &args.real_size)], args.inodes)?;
    let soft_flags = [("--soft-length", &args.soft_length), ("--soft-size", &args.soft_size), ("--soft-real-size", &args.soft_real_size)];
    let soft = limits(soft_flags, args.soft_inodes)?;
    let time = |text: &String| match unit::trashtime(text) {
        Some(seconds) if seconds <= LONGEST_GRACE => Ok(seconds),
        Some(_) => Err(Error::input(format!("--grace {}: too long, the master would take it for over", word(text)))
            .hint("the longest grace period is 24855d")),
        None => Err(Error::input(format!("--grace {}: not a time", word(text))).hint("write 36h, 7d or 2w")),
    };
    let grace = args.grace.as_ref().map(time).transpose()?;
    if (hard, soft, grace) == (Limits::default(), Limits::default(), None) {
        return Err(Error::input("no limit is given").hint("add --size 500GiB, or one of the others in mfsctl quota set --help"));
    }
    let quotas = change(context, &args.paths, |files, folder| files.set_quota(folder, soft, hard, grace))?;
    if grace.is_some() && !context.json() {
        for (path, quota) in &quotas {
            let time = quota.grace.map_or_else(|| "the master's usual time".to_owned(), |seconds| report::files::span(seconds.into()));
            report::say(&format!("{}: soft limits may be exceeded for {time}", path::show(path)));
        }
    }
    Ok(())
}

fn change(
    context: &Context,
    typed: &[OsString],
    order: impl Fn(&mut Files, Inode) -> std::result::Result<QuotaState, FilesError>,
) -> Result<Vec<(Vec<u8>, QuotaState)>> {
    let paths = files::paths(typed)?;
    let cluster = context.cluster()?;
    let quotas = files::change(context, &cluster, Need::Admin, |files| each(files, &paths, order))?;
    show(context, &cluster.name, &quotas);
    quotas.iter().filter_map(|(path, quota)| reached(path, quota)).for_each(|warning| report::say(&warning));
    quotas.iter().filter_map(|(path, quota)| passing(&cluster, path, quota.size.hard)).for_each(|warning| report::say(&warning));
    Ok(quotas)
}

/// A warning where a hard limit leaves no room: from now on whoever writes there gets errors.
fn reached(path: &[u8], quota: &QuotaState) -> Option<String> {
    let needs = [(quota.size, NEXT_CHUNK), (quota.length, 1), (quota.real_size, 1), (quota.inodes, 1)];
    let is_full = needs.iter().any(|(bound, next)| bound.hard.is_some_and(|hard| bound.used.saturating_add(*next) > hard));
    let path = path::show(path);
    is_full.then(|| format!("WARNING: {path} has reached its hard limit: programs that write there get errors until it is raised"))
}

/// A warning where the inventory wants another limit for a tenant's folder: `provision` sets that again.
fn passing(cluster: &Cluster, path: &[u8], limit: Option<u64>) -> Option<String> {
    let tenant = cluster.tenants.iter().find(|tenant| tenant.folder.as_bytes() == path)?;
    let wanted = tenant.quota.filter(|wanted| Some(*wanted) != limit)?;
    let (name, wanted) = (&tenant.name, format::bytes(wanted));
    Some(format!(
        "warning: the inventory has a quota of {wanted} for the tenant {name}, and `mfsctl provision` sets it again: change it there too"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::Tenant;
    use crate::protocol::Bound;

    #[test]
    fn a_hard_limit_below_what_is_used_is_warned_of() {
        let free = Bound::default();
        let none = QuotaState { grace: None, inodes: free, length: free, size: free, real_size: free };
        let size = |used, hard| QuotaState { size: Bound { used, soft: None, hard: Some(hard) }, ..none };
        let length = |used, hard| QuotaState { length: Bound { used, soft: Some(1), hard: Some(hard) }, ..none };
        for full in [size(450 << 30, 400 << 30), size(0, 64 << 20), length(7, 7)] {
            assert!(reached(b"/a", &full).is_some_and(|warning| warning.contains("/a has reached")), "{full:?}");
        }
        for fine in [none, size(0, 65 << 20), size(300 << 30, 400 << 30), length(6, 7)] {
            assert_eq!(reached(b"/a", &fine), None, "{fine:?}");
        }
    }

    #[test]
    fn a_limit_that_the_inventory_does_not_have_will_not_last() {
        let mut cluster = crate::step::testing::cluster();
        cluster.tenants = vec![
            Tenant { name: "a".into(), folder: "/a".into(), quota: Some(500 << 30), ..Tenant::default() },
            Tenant { name: "b".into(), folder: "/b".into(), ..Tenant::default() },
        ];
        let warned = |path: &[u8], limit| passing(&cluster, path, limit).is_some();
        assert!(warned(b"/a", Some(1 << 40)) && warned(b"/a", None));
        assert!(!warned(b"/a", Some(500 << 30)) && !warned(b"/b", None) && !warned(b"/a/c", None));
    }
}
