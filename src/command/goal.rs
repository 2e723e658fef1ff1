//! `mfsctl goal` and `mfsctl class`: how many copies are kept, and where. One command either way: a goal is a number of
//! copies where the version has goals, and the storage class that keeps so many where it has those.

mod create;
mod follow;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result, word};
use crate::files::access::Need;
use crate::files::path;
use crate::health::copies;
use crate::health::gate::classes;
use crate::protocol::files::{DirStats, FilesError, NewClass, Policy, Settings, Status};
use crate::protocol::{StorageClass, Version};
use crate::report::{self, format, table};
use crate::workflow::change::acceptable;
use crate::workflow::copies::refuse;
use crate::workflow::file_settings::{self, Targets};
use crate::workflow::files::{self, about_entry};
use crate::workflow::operation::Operation;

/// Show or set how many copies of files are kept
///
/// Examples:
///   mfsctl goal get /business1
///   mfsctl goal set 3 /business1/db --recursive --wait
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show the goal of files and folders
    ///
    /// Changes nothing. New files get the goal of their folder.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl goal get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(Targets),
    Set(SetArgs),
}

/// Set the goal of files and folders
///
/// Without --recursive it changes only the path itself; for a folder, new files in
/// it get this goal. First it shows whether there are enough chunkservers, and how
/// much space the copies need. GOAL can also be the name of a storage class: one
/// that takes copies away from files is refused without --accept storage-classes.
/// MooseFS 4 has only classes: there a number means the class with so many copies,
/// which is created if it is missing (needs an export with the option admin).
///
/// Exit status: 0 done, 1 failed, 2 wrong path or goal, 3 refused and nothing
/// changed, 4 refused for some files, or not all copies are made yet, 130
/// interrupted.
///
/// Examples:
///   mfsctl goal set 3 /business1/db --recursive --wait
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SetArgs {
    /// Copies, 1 to 9, or a storage class
    #[arg(value_name = "GOAL")]
    goal: String,
    #[command(flatten)]
    targets: Targets,
    /// Wait until every chunk has its copies; if you stop it, the copying continues
    #[arg(long)]
    wait: bool,
    /// A pre-check that may fail: storage-classes, where files get fewer copies (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
}

/// Choose on which chunkservers copies are kept (storage classes)
///
/// Examples:
///   mfsctl class list
///   mfsctl class create two-rooms A,B
///   mfsctl class set two-rooms /business1 --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ClassArgs {
    #[command(subcommand)]
    command: ClassSub,
}

#[derive(Debug, clap::Subcommand)]
enum ClassSub {
    /// List storage classes, what uses them, and whether there are enough servers
    ///
    /// Changes nothing. In MooseFS 3 the goals 1 to 9 are listed too.
    ///
    /// Exit status: 0 shown, 1 the master could not be reached, 2 wrong inventory, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl class list
    #[command(verbatim_doc_comment)]
    List,
    Create(create::CreateArgs),
    /// Set the storage class of files and folders; the same as `mfsctl goal set`
    ///
    /// Exit status: as for `mfsctl goal set`.
    #[command(verbatim_doc_comment)]
    Set(SetArgs),
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Get(targets) => file_settings::get(context, targets, "goal", |files, inode, all| files.policies(inode, all), shown),
        Sub::Set(args) => set(context, args),
    }
}

fn shown(policy: &Policy) -> (serde_json::Value, String) {
    match policy {
        Policy::Goal(goal) => (json!(goal), goal.to_string()),
        Policy::Class(name) => (json!(name), name.clone()),
    }
}

pub fn class(context: &Context, args: &ClassArgs) -> Result<()> {
    match &args.command {
        ClassSub::List => list(context),
        ClassSub::Create(args) => create::create(context, args),
        ClassSub::Set(args) => set(context, args),
    }
}

/// What a goal or class name means to a master.
#[derive(Debug, PartialEq, Eq)]
struct GoalRequest {
    policy: Policy,
    class: StorageClass,
    /// The class, when the master has none for that number yet.
    new: Option<NewClass>,
}

/// As many copies as a chunk has at least when all is done: archived ones may have fewer.
fn least(class: &StorageClass) -> u8 {
    class.archive.as_ref().map_or(class.copies, |a| a.on.copies().min(class.copies))
}

/// The class of so many copies anywhere: what a goal is.
fn of_copies(copies: u8) -> Result<NewClass> {
    NewClass::of_copies(copies).map_err(|error| Error::input(error.to_string()))
}

fn request(typed: &str, version: Version, classes: &[StorageClass]) -> Result<GoalRequest> {
    let number = typed.parse::<u8>().ok().filter(|n| (1..=9).contains(n));
    if let Some(goal) = number.filter(|_| version.major < 4) {
        return Ok(GoalRequest { policy: Policy::Goal(goal), class: of_copies(goal)?.into(), new: None });
    }
    // 4.x calls its own ones 2CP and 3CP, and those of an upgraded file system 1 to 9.
    let called = |name: &str| classes.iter().find(|c| c.name == name);
    if let Some(class) = called(typed).or_else(|| number.and_then(|n| called(&format!("{n}CP")))) {
        return Ok(GoalRequest { policy: Policy::Class(class.name.clone()), class: StorageClass { files: 0, ..class.clone() }, new: None });
    }
    if let Some(copies) = number {
        let new = of_copies(copies)?;
        return Ok(GoalRequest { policy: Policy::Class(new.name.clone()), class: new.clone().into(), new: Some(new) });
    }
    let names: Vec<&str> = classes.iter().map(|c| c.name.as_str()).collect();
    Err(Error::input(format!("{}: there is no storage class of that name", word(typed))).hint(format!("there are: {}", names.join(", "))))
}

/// The classes that files have now, with the number of these files.
fn found(settings: Vec<Settings<Policy>>, classes: &[StorageClass]) -> Vec<StorageClass> {
    let class = |policy: Policy| match policy {
        Policy::Class(name) => classes.iter().find(|c| c.name == name).cloned(),
        Policy::Goal(goal) => of_copies(goal).ok().map(|class| StorageClass { name: format!("goal {goal}"), ..class.into() }),
    };
    settings.into_iter().filter_map(|one| Some(StorageClass { files: one.files, ..class(one.value)? })).collect()
}

fn set(context: &Context, args: &SetArgs) -> Result<()> {
    let paths = files::paths(&args.targets.paths)?;
    let accepted = acceptable(&args.accept, &[classes::GATE])?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let (request, told, sums, before) = files::within(&mut operation, Need::Change, |files| {
        let entries = files::find_all(files, &paths)?;
        let folder = paths.iter().zip(&entries).find(|(_, e)| args.wait && !args.targets.recursive && e.attr.is_folder());
        if let Some((folder, _)) = folder {
            return Err(Error::input(format!("{}: only new files get the goal of a folder", path::show(folder)))
                .nothing_changed()
                .hint("add --recursive to change its files and wait for them, or leave out --wait"));
        }
        let told = files.cluster()?;
        let classes = told.further.classes.as_deref().unwrap_or_default();
        let request = request(&args.goal, told.version, classes)?;
        let (mut sums, mut before) = (DirStats::default(), Vec::new());
        for (path, entry) in paths.iter().zip(&entries).filter(|(_, e)| args.targets.recursive || !e.attr.is_folder()) {
            let stats = files.stats(entry.inode).map_err(|e| about_entry(path, entry, e))?;
            sums.size = sums.size.saturating_add(stats.size);
            sums.real_size = sums.real_size.saturating_add(stats.real_size);
            let settings = files.policies(entry.inode, args.targets.recursive).map_err(|e| about_entry(path, entry, e))?;
            before.extend(found(settings, classes));
        }
        Ok((request, told, sums, before))
    })?;
    let servers = &told.chunkservers;
    // Who types a number of copies wants so many, also where files have more.
    let is_number = args.goal.parse::<u8>().is_ok();
    let mut losses = if is_number { Vec::new() } else { copies::by_class(&before, &request.class, servers) };
    losses.extend(copies::by_labels(&request.class, servers).filter(|_| losses.is_empty()));
    refuse(&classes::answer(&losses), &accepted)?;
    let fit = request.class.keep_on.fit(request.class.modes[0], servers);
    let copies = fit.wanted;
    if fit.made < copies {
        let message = format!("{copies} copies are wanted, but only {} can be made", fit.made);
        if args.wait {
            return Err(Error::new(Kind::Refused, format!("{message}: there is nothing to wait for"))
                .nothing_changed()
                .hint("without --wait the goal is set now, and the copies are made when there are more chunkservers"));
        }
        report::say(&format!("warning: {message}: each chunk gets {} until there are more", fit.made));
    }
    if copies == 1 {
        report::say("warning: with one copy these files are lost with a disk, and cannot be read while their chunkserver is away");
    }
    let more = sums.size.saturating_mul(u64::from(copies)).saturating_sub(sums.real_size);
    if more > 0 {
        report::say(&space(more, told.info.total_space, told.info.available_space));
    }
    let need = if request.new.is_some() { Need::Admin } else { Need::Change };
    let recursive = args.targets.recursive;
    file_settings::set(&mut operation, need, &paths, |files, entry| {
        let result = files.set_policy(entry.inode, &request.policy, recursive);
        let Some(class) = request.new.as_ref().filter(|_| matches!(result, Err(FilesError::Status(Status::NOSUCHCLASS)))) else {
            return result;
        };
        files.create_class(class)?;
        report::say(&format!("created the storage class {} with {copies} copies", class.name));
        files.set_policy(entry.inode, &request.policy, recursive)
    })?;
    if args.wait { follow::until_copied(&mut operation, &paths, least(&request.class)) } else { Ok(()) }
}

/// A master adds up the space once a second: no total means that it has just started, not that everything is full.
fn space(more: u64, total: u64, free: u64) -> String {
    let (need, left) = (format::bytes(more), format::bytes(free));
    if total == 0 {
        format!("the copies need {need} more; the master does not know yet how much is free")
    } else if more > free {
        format!("warning: the copies need {need} more, but only {left} are free: not all of them can be made")
    } else {
        format!("the copies need {need} more; {left} are free")
    }
}

fn list(context: &Context) -> Result<()> {
    let cluster = context.cluster()?;
    let told = files::look(context, &cluster, Need::Look, |files| Ok(files.cluster()?))?;
    let classes = told.further.classes.unwrap_or_default();
    if context.json() {
        report::json(&json!({ "cluster": cluster.name, "classes": classes }));
        return Ok(());
    }
    let mut rows = Vec::new();
    for c in &classes {
        let count = |n: u32| format::grouped(u64::from(n));
        let labels = c.create_on.as_ref().map_or_else(|| c.keep_on.to_string(), |first| format!("{first}, then {}", c.keep_on));
        let archive = c.archive.as_ref().map(|a| format!("{} after {}", a.on, report::files::span(u64::from(a.after_hours) * 3600)));
        let archive = archive.unwrap_or_else(|| "-".to_owned());
        let texts = [format::clean(&c.name), c.copies.to_string(), labels, archive, count(c.files), count(c.directories)];
        rows.push(texts.map(table::plain).into_iter().chain([report::files::fulfilled(c.keep)]).collect());
    }
    let headers = ["class", "copies", "labels", "archive", "files", "folders", "chunkservers"];
    report::data(&table::render("Storage classes", &headers, &rows, context.color));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{Archive, Places};

    fn class(name: &str, labels: &str) -> StorageClass {
        StorageClass::new(name, Places::parse(labels).unwrap())
    }

    #[test]
    fn space_is_called_short_only_where_it_is_known() {
        assert!(space(2048, 0, 0).ends_with("does not know yet how much is free"));
        assert!(space(2048, 4096, 1024).starts_with("warning: the copies need 2 KiB more, but only 1 KiB are free"));
        assert_eq!(space(2048, 4096, 4096), "the copies need 2 KiB more; 4 KiB are free");
    }

    #[test]
    fn a_number_means_copies_in_every_version() {
        let (old, new) = (Version::new(3, 0, 97), Version::new(4, 59, 2));
        let mut classes = [class("2CP", "2"), class("3CP", "3"), class("rooms", "A,B,C")];
        let meant = |typed: &str, version, classes: &[StorageClass]| {
            request(typed, version, classes).map(|w| (w.policy, w.class.copies, least(&w.class)))
        };
        let upgraded = [class("1", "1"), class("2", "2")];
        assert_eq!(meant("2", old, &[]).unwrap(), (Policy::Goal(2), 2, 2));
        assert_eq!(meant("2", new, &classes).unwrap(), (Policy::Class("2CP".into()), 2, 2));
        assert_eq!(meant("2", new, &upgraded).unwrap(), (Policy::Class("2".into()), 2, 2));
        classes[2].archive = Some(Archive { on: Places::parse("EC4+1").unwrap(), after_hours: 24 });
        assert_eq!(meant("rooms", old, &classes).unwrap(), (Policy::Class("rooms".into()), 3, 2));
        let made = request("4", new, &classes).unwrap();
        assert_eq!((made.policy, made.new), (Policy::Class("4CP".into()), Some(NewClass::of_copies(4).unwrap())));
        for wrong in ["0", "10", "", "none"] {
            assert!(request(wrong, new, &classes).unwrap_err().to_string().contains("no storage class"), "{wrong}");
        }
    }
}
