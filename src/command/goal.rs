//! `mfsctl goal` and `mfsctl class`: how many copies of a file are kept, and where. The entry
//! points are [`run_goal`] and [`run_class`].
//!
//! The same command works with every MooseFS version: a number is a goal if the version has goals,
//! and otherwise the storage class with that many copies.

mod create;
mod wait;

use moosefs::protocol::files::{
    DirStats, FileSystemSession, FilesError, MasterStatus, NewStorageClass, StoragePolicy,
};
use moosefs::protocol::{ChunkserverInfo, MasterReport, ReleaseVersion, StorageClass};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::files::path;
use crate::health::copy_loss::{self, CopyLoss};
use crate::health::preflight::classes;
use crate::health::replicas::{Shortfall, find_shortfall};
use crate::inventory::model::Cluster;
use crate::plural::format_count;
use crate::report::{self, format, table};
use crate::workflow::change::parse_accepted_checks;
use crate::workflow::copies::ensure_passed_or_accepted;
use crate::workflow::file_settings::{self, PathTargetArgs, ProtectionChangeArgs, SettingChange};
use crate::workflow::files::{self, error_with_entry};
use crate::workflow::operation::Operation;

/// Show or set how many replicas of files are kept
///
/// Examples:
///   mfsctl goal get /business1
///   mfsctl goal set 3 /business1/db --recursive --wait
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct GoalArgs {
    #[command(subcommand)]
    command: GoalCommand,
}

#[derive(Debug, clap::Subcommand)]
enum GoalCommand {
    /// Show the goal of files and directories
    ///
    /// Changes nothing. New files get the goal of their directory.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl goal get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(PathTargetArgs),
    Set(GoalSetArgs),
}

/// Set the goal of files and directories
///
/// Without --recursive only the path itself changes; new files in a directory
/// inherit its goal. mfsctl first shows whether there are enough chunkservers and
/// how much space the replicas need. It asks before it reduces the number of
/// replicas.
///
/// GOAL can also name a storage class. Unlike a number, a class that reduces the
/// replicas of files is refused without --accept storage-classes. MooseFS 4 has
/// only classes, so a number selects the class with that many replicas, which is
/// created if missing.
///
/// Exit status: 0 done, 1 failed, 2 wrong path or goal, 3 refused and nothing
/// changed, 4 refused for some files, or replication is not finished, 130
/// interrupted.
///
/// Examples:
///   mfsctl goal set 3 /business1/db --recursive --wait
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct GoalSetArgs {
    /// Number of replicas, 1 to 9, or a storage class
    #[arg(value_name = "GOAL")]
    goal: String,
    #[command(flatten)]
    targets: PathTargetArgs,
    /// Wait until every chunk has its replicas; replication continues if interrupted
    #[arg(long)]
    wait: bool,
    /// A preflight check that may fail: storage-classes, if files lose replicas (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ProtectionChangeArgs,
}

/// Choose which chunkservers keep the replicas (storage classes)
///
/// Examples:
///   mfsctl class list
///   mfsctl class create two-rooms A,B
///   mfsctl class set two-rooms /business1 --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ClassArgs {
    #[command(subcommand)]
    command: ClassCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ClassCommand {
    /// List storage classes, what uses them, and whether there are enough servers
    ///
    /// Changes nothing. In MooseFS 3 the goals 1 to 9 are listed too.
    ///
    /// Exit status: 0 shown, 1 the master could not be reached, 2 wrong inventory, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl class list
    #[command(verbatim_doc_comment)]
    List,
    Create(create::ClassCreateArgs),
    /// Set the storage class of files and directories; the same as `mfsctl goal set`
    ///
    /// Exit status: as for `mfsctl goal set`.
    #[command(verbatim_doc_comment)]
    Set(GoalSetArgs),
}

/// Dispatches the subcommands of `mfsctl goal`.
pub fn run_goal(context: &CommandContext, args: &GoalArgs) -> Result<()> {
    match &args.command {
        GoalCommand::Get(targets) => file_settings::print_settings(
            context,
            targets,
            "goal",
            |files, inode, recursive| files.query_policies(inode, recursive),
            format_policy,
        ),
        GoalCommand::Set(args) => run_goal_set(context, args),
    }
}

/// Returns a goal or the name of a storage class as a JSON value and as text for the terminal.
fn format_policy(policy: &StoragePolicy) -> (serde_json::Value, String) {
    match policy {
        StoragePolicy::Goal(goal) => (json!(goal), goal.to_string()),
        StoragePolicy::Class(name) => (json!(name), name.clone()),
    }
}

/// Dispatches the subcommands of `mfsctl class`.
pub fn run_class(context: &CommandContext, args: &ClassArgs) -> Result<()> {
    match &args.command {
        ClassCommand::List => run_class_list(context),
        ClassCommand::Create(args) => create::run_class_create(context, args),
        ClassCommand::Set(args) => run_goal_set(context, args),
    }
}

/// A goal or class name from the command line, resolved for a particular master.
#[derive(Debug, PartialEq, Eq)]
struct GoalRequest {
    policy: StoragePolicy,
    class: StorageClass,
    /// The class that must be created first, if the master has none for that number of copies.
    class_to_create: Option<NewStorageClass>,
}

/// Returns the fewest copies that a chunk of this class has once replication is complete. Archived
/// chunks may have fewer copies than others.
fn min_copies(class: &StorageClass) -> u8 {
    class.archive.as_ref().map_or(class.copies, |a| a.placement.copies().min(class.copies))
}

/// Returns the storage class that is equivalent to a goal: that many copies, on any chunkservers.
fn class_with_copies(copies: u8) -> Result<NewStorageClass> {
    NewStorageClass::with_copies(copies).map_err(|error| Error::input(error.to_string()))
}

/// Resolves a number of copies or a class name to the policy to set on a master of this version,
/// given its existing `classes`. Fails for an unknown class name.
fn resolve_goal(
    goal_arg: &str,
    version: ReleaseVersion,
    classes: &[StorageClass],
) -> Result<GoalRequest> {
    let number = goal_arg.parse::<u8>().ok().filter(|n| (1..=9).contains(n));
    if let Some(goal) = number.filter(|_| version.major < 4) {
        return Ok(GoalRequest {
            policy: StoragePolicy::Goal(goal),
            class: class_with_copies(goal)?.into(),
            class_to_create: None,
        });
    }

    // MooseFS 4 names its built-in classes 2CP and 3CP, and those of an upgraded file system 1
    // to 9.
    let find_class = |name: &str| classes.iter().find(|c| c.name == name);
    if let Some(class) =
        find_class(goal_arg).or_else(|| number.and_then(|n| find_class(&format!("{n}CP"))))
    {
        return Ok(GoalRequest {
            policy: StoragePolicy::Class(class.name.clone()),
            class: StorageClass { files: 0, ..class.clone() },
            class_to_create: None,
        });
    }

    if let Some(copies) = number {
        let new = class_with_copies(copies)?;
        return Ok(GoalRequest {
            policy: StoragePolicy::Class(new.name.clone()),
            class: new.clone().into(),
            class_to_create: Some(new),
        });
    }

    let names: Vec<&str> = classes.iter().map(|c| c.name.as_str()).collect();
    Err(Error::input(format!(
        "{}: there is no storage class of that name",
        quote_if_needed(goal_arg)
    ))
    .hint(format!("available classes: {}", names.join(", "))))
}

/// Returns the storage class that is equivalent to `policy`, or `None` if the master has not listed
/// it.
fn class_of_policy(policy: &StoragePolicy, classes: &[StorageClass]) -> Option<StorageClass> {
    match policy {
        StoragePolicy::Class(name) => classes.iter().find(|class| class.name == *name).cloned(),
        StoragePolicy::Goal(goal) => class_with_copies(*goal)
            .ok()
            .map(|class| StorageClass { name: format!("goal {goal}"), ..class.into() }),
    }
}

/// Returns whether files have fewer replicas in the class `new` than in `old`, be it by definition
/// or for lack of suitable chunkservers.
fn has_fewer_copies(new: &StorageClass, old: &StorageClass, servers: &[ChunkserverInfo]) -> bool {
    let one_file = [StorageClass { files: 1, ..old.clone() }];
    let losses = copy_loss::losses_from_class_change(&one_file, new, servers);

    new.copies < old.copies
        || min_copies(new) < min_copies(old)
        || losses.iter().any(CopyLoss::reduces_copy_count)
}

/// Runs `mfsctl goal set` and `class set`: checks the number of chunkservers and the free space,
/// and sets the goal or class on the paths, creating the class if necessary. With `--wait`, waits
/// for the copies.
fn run_goal_set(context: &CommandContext, args: &GoalSetArgs) -> Result<()> {
    let paths = files::parse_paths(&args.targets.paths)?;
    let accepted = parse_accepted_checks(&args.accept, &[classes::STORAGE_CLASSES_CHECK])?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let GoalSurvey { request, master_report, sums, current_classes, changes } =
        files::with_operation_session(&mut operation, |files| {
            survey_goal_change(files, args, &paths)
        })?;

    let servers = &master_report.chunkservers;
    // An operator who gives a number wants exactly that many copies, even if files have more now.
    let is_number = args.goal.parse::<u8>().is_ok();
    let mut losses = if is_number {
        Vec::new()
    } else {
        copy_loss::losses_from_class_change(&current_classes, &request.class, servers)
    };
    losses.extend(
        copy_loss::loss_from_class_labels(&request.class, servers).filter(|_| losses.is_empty()),
    );
    ensure_passed_or_accepted(&classes::check_no_copy_loss(&losses), &accepted)?;

    let copies = check_replica_placement(&cluster, &request.class, servers, args.wait)?;
    let extra_bytes = sums.size.saturating_mul(u64::from(copies)).saturating_sub(sums.real_size);
    if extra_bytes > 0 {
        report::print_message(&format_space_forecast(
            extra_bytes,
            master_report.info.total_space,
            master_report.info.available_space,
        ));
    }

    let consequence = "the files get fewer replicas, and MooseFS deletes the others";
    if !file_settings::confirm_setting_changes(&mut operation, &args.change, &changes, consequence)?
    {
        return Ok(());
    }

    let recursive = args.targets.recursive;
    file_settings::apply_to_paths(&mut operation, &paths, |files, path, entry| {
        let set_policy = |files: &mut FileSystemSession| {
            files.change_including_snapshots(path, entry, recursive, &|files, inode, recursive| {
                files.set_policy(inode, &request.policy, recursive)
            })
        };

        let result = set_policy(files);
        let Some(class) = request
            .class_to_create
            .as_ref()
            .filter(|_| matches!(result, Err(FilesError::Status(MasterStatus::NOSUCHCLASS))))
        else {
            return result;
        };
        files.create_class(class)?;
        report::print_message(&format!(
            "created the storage class {} with {}",
            class.name,
            format_count(copies, "replica")
        ));
        set_policy(files)
    })?;

    if args.wait { wait::wait_for_copies(&mut operation, &paths, &request.class) } else { Ok(()) }
}

/// What the master reports before a goal is changed.
struct GoalSurvey {
    request: GoalRequest,
    master_report: MasterReport,
    /// The total sizes of the affected files.
    sums: DirStats,
    current_classes: Vec<StorageClass>,
    changes: Vec<SettingChange>,
}

/// Resolves the goal, and queries the sizes and storage classes of the files that would get it.
fn survey_goal_change(
    files: &mut FileSystemSession,
    args: &GoalSetArgs,
    paths: &[Vec<u8>],
) -> Result<GoalSurvey> {
    let entries = files::lookup_paths(files, paths)?;
    let directory = paths
        .iter()
        .zip(&entries)
        .find(|(_, e)| args.wait && !args.targets.recursive && e.attr.is_directory());
    if let Some((directory, _)) = directory {
        return Err(Error::input(format!(
            "{}: only new files get the goal of a directory",
            path::display_path(directory)
        ))
        .nothing_changed()
        .hint("add --recursive to change its files and wait for them, or leave out --wait"));
    }

    let master_report = files.query_master_report()?;
    let classes =
        master_report.optional_stats.known_classes().map_err(files::undecoded_answer_error)?;
    let request = resolve_goal(&args.goal, master_report.version, classes)?;

    let mut sums = DirStats::default();
    let mut current_classes = Vec::new();
    let mut changes = Vec::new();
    for (path, entry) in paths.iter().zip(&entries) {
        if args.targets.recursive || !entry.attr.is_directory() {
            let stats =
                files.query_stats(entry.inode).map_err(|e| error_with_entry(path, entry, e))?;
            sums.size = sums.size.saturating_add(stats.size);
            sums.real_size = sums.real_size.saturating_add(stats.real_size);
        }

        let settings = files
            .query_policies(entry.inode, args.targets.recursive)
            .map_err(|e| error_with_entry(path, entry, e))?;
        for setting in settings {
            let class = class_of_policy(&setting.value, classes);
            if setting.value != request.policy {
                let servers = &master_report.chunkservers;
                let is_lower =
                    class.as_ref().is_none_or(|old| has_fewer_copies(&request.class, old, servers));
                let values = [&setting.value, &request.policy].map(|p| format_policy(p).1);
                changes.push(SettingChange::new(path, &setting, values, is_lower));
            }
            current_classes
                .extend(class.map(|class| StorageClass { files: setting.files, ..class }));
        }
    }
    Ok(GoalSurvey { request, master_report, sums, current_classes, changes })
}

/// Returns the number of replicas that `class` requires. Warns if there is only one, or if not all
/// can be placed. With `will_wait`, replicas that cannot be placed are a refusal.
fn check_replica_placement(
    cluster: &Cluster,
    class: &StorageClass,
    servers: &[ChunkserverInfo],
    will_wait: bool,
) -> Result<u8> {
    if let Some(shortfall) = find_shortfall(class, servers) {
        if will_wait && shortfall.lacks_replicas() {
            return Err(shortfall_error(cluster, &shortfall, ErrorKind::Refused)
                .nothing_changed()
                .hint("without --wait the goal is set now, and the replicas follow after that"));
        }
        warn_of_shortfall(cluster, &shortfall);
    }

    let copies = class.keep_on.copies();
    if copies == 1 {
        report::print_message(
            "warning: with one replica, these files are lost if a disk fails, and cannot be read \
             while their chunkserver is offline",
        );
    }
    Ok(copies)
}

/// Returns the error for a wait that `shortfall` would keep from ending.
fn shortfall_error(cluster: &Cluster, shortfall: &Shortfall, kind: ErrorKind) -> Error {
    let name = |server: &ChunkserverInfo| cluster.name_at(server.address);
    Error::new(kind, format!("{}: there is nothing to wait for", shortfall.describe(&name)))
        .hint(shortfall.remedy(&name))
}

fn warn_of_shortfall(cluster: &Cluster, shortfall: &Shortfall) {
    let explanation = shortfall.explain(&|server| cluster.name_at(server.address));
    report::print_message(&format!("warning: {explanation}"));
}

/// Describes how much more space the copies need, as a warning if that exceeds `free`.
///
/// The master sums up the space once a second, so a `total` of zero means that it has just started,
/// not that everything is full.
fn format_space_forecast(extra_bytes: u64, total: u64, free: u64) -> String {
    let needed = format::format_bytes(extra_bytes);
    let available = format::format_bytes(free);
    if total == 0 {
        format!("the replicas need {needed} more; the master does not know yet how much is free")
    } else if extra_bytes > free {
        format!(
            "warning: the replicas need {needed} more, but only {available} are free: not all of \
             them can be created"
        )
    } else {
        format!("the replicas need {needed} more; {available} are free")
    }
}

/// Runs `mfsctl class list`: prints the master's storage classes, their usage, and whether there
/// are enough chunkservers for each.
fn run_class_list(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let master_report =
        files::read_in_session(context, &cluster, |files| Ok(files.query_master_report()?))?;
    let classes =
        master_report.optional_stats.known_classes().map_err(files::undecoded_answer_error)?;
    let servers = &master_report.chunkservers;
    if context.is_json() {
        let describe = |class: &StorageClass| {
            let name = |server: &ChunkserverInfo| cluster.name_at(server.address);
            let mut entry = json!(class);
            entry["shortfall"] = json!(find_shortfall(class, servers).map(|s| s.describe(&name)));
            entry
        };
        let classes = Vec::from_iter(classes.iter().map(describe));
        report::print_json(&json!({ "cluster": cluster.name, "classes": classes }));
        return Ok(());
    }

    let mut rows = Vec::new();
    for c in classes {
        let count = |n: u32| format::format_number(u64::from(n));
        let labels = c
            .create_on
            .as_ref()
            .map_or_else(|| c.keep_on.to_string(), |first| format!("{first}, then {}", c.keep_on));
        let archive = c.archive.as_ref().map(|rule| match u64::from(rule.after_hours) * 3600 {
            0 => format!("{} at once", rule.placement),
            seconds => {
                format!(
                    "{} after {}",
                    rule.placement,
                    report::files::format_short_duration(seconds)
                )
            }
        });

        let archive = archive.unwrap_or_else(|| "-".to_owned());
        let texts = [
            format::sanitize_line(&c.name),
            c.copies.to_string(),
            labels,
            archive,
            count(c.files),
            count(c.directories),
        ];

        rows.push(
            texts
                .map(table::plain_cell)
                .into_iter()
                .chain([report::files::class_fulfillment_cell(c, servers)])
                .collect(),
        );
    }

    let headers =
        ["class", "replicas", "labels", "archive", "files", "directories", "chunkservers"];
    report::print_data(&table::render_table("Storage classes", &headers, &rows, context.color));

    let used = classes.iter().filter(|class| class.is_used());
    used.filter_map(|class| find_shortfall(class, servers))
        .for_each(|shortfall| warn_of_shortfall(&cluster, &shortfall));
    Ok(())
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::{ArchiveRule, ChunkPlacement};

    use super::*;

    fn storage_class(name: &str, labels: &str) -> StorageClass {
        StorageClass::new(name, ChunkPlacement::parse(labels).unwrap())
    }

    #[test]
    fn space_warning_requires_a_known_total() {
        assert!(format_space_forecast(2048, 0, 0).ends_with("does not know yet how much is free"));
        assert!(
            format_space_forecast(2048, 4096, 1024)
                .starts_with("warning: the replicas need 2 KiB more, but only 1 KiB are free")
        );
        assert_eq!(
            format_space_forecast(2048, 4096, 4096),
            "the replicas need 2 KiB more; 4 KiB are free"
        );
    }

    #[test]
    fn a_number_means_copies_in_every_version() {
        let old = ReleaseVersion::new(3, 0, 97);
        let new = ReleaseVersion::new(4, 59, 2);
        let mut classes =
            [storage_class("2CP", "2"), storage_class("3CP", "3"), storage_class("rooms", "A,B,C")];
        let meant = |typed: &str, version, classes: &[StorageClass]| {
            resolve_goal(typed, version, classes)
                .map(|w| (w.policy, w.class.copies, min_copies(&w.class)))
        };
        let upgraded = [storage_class("1", "1"), storage_class("2", "2")];
        assert_eq!(meant("2", old, &[]).unwrap(), (StoragePolicy::Goal(2), 2, 2));
        assert_eq!(meant("2", new, &classes).unwrap(), (StoragePolicy::Class("2CP".into()), 2, 2));
        assert_eq!(meant("2", new, &upgraded).unwrap(), (StoragePolicy::Class("2".into()), 2, 2));

        classes[2].archive = Some(ArchiveRule {
            placement: ChunkPlacement::parse("EC4+1").unwrap(),
            after_hours: 24,
        });
        assert_eq!(
            meant("rooms", old, &classes).unwrap(),
            (StoragePolicy::Class("rooms".into()), 3, 2)
        );

        let made = resolve_goal("4", new, &classes).unwrap();
        assert_eq!(
            (made.policy, made.class_to_create),
            (StoragePolicy::Class("4CP".into()), Some(NewStorageClass::with_copies(4).unwrap()))
        );

        for wrong in ["0", "10", "", "none"] {
            assert!(
                resolve_goal(wrong, new, &classes)
                    .unwrap_err()
                    .to_string()
                    .contains("no storage class"),
                "{wrong}"
            );
        }
    }
}
