//! `mfsctl upgrade`: another release of MooseFS, one node at a time, in the one order that is safe.

mod chunkservers;
mod drbd;
mod line;
mod masters;
mod nodes;
mod state;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::when::duration;
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::fact::release::{self, Releases};
use crate::health::upgrade::{self, Part};
use crate::inventory::model::Cluster;
use crate::playbook::{self, Playbook};
use crate::report;
use crate::workflow::change::refuse_closed;
use crate::workflow::operation::Operation;

use state::{UpgradeState, Work};

/// Upgrade MooseFS to another release, one node at a time
///
/// The order is masters, metaloggers, chunkservers, clients; any other order is
/// refused. First it runs all pre-checks: all nodes connected, no chunk missing or
/// with too few copies (counted twice), no chunks with goal 1, packages available
/// and not held back, free disk space, no downgrade.
///
/// Masters: both download the packages, the metadata is backed up, the standby
/// installs them and takes over, then the other master installs them. Metaloggers:
/// package, restart, connected again. Chunkservers: package, maintenance on, stop
/// (one that hangs is killed, and reported), start, all chunks back, maintenance
/// off. The next one follows when every chunk has its copies again. Clients:
/// package, mounted again; a mount that is in use stays, and its programs are
/// listed. All clients wait once, while the standby takes over.
///
/// A daemon counts as upgraded when it runs the newly installed program. If the
/// upgrade was interrupted, run it again: it continues and restarts nothing that is
/// done. If a node does not come back in time, the upgrade stops, leaves the other
/// nodes unchanged, and shows the state.
///
/// From MooseFS 3 to 4: use --to 4. When MooseFS 4 has stored the metadata, there
/// is no way back; the old metadata is kept as a backup. Nodes of both versions
/// work together until all are done. Then `version` in the inventory is changed
/// too.
///
/// `upgrade drbd` changes the masters from DRBD 8.4 to 9; first install DRBD 9 on
/// both. The standby loads it, gets a new copy of the metadata volume, compares it,
/// and takes over. Then the other master does the same.
///
/// To run your own commands between the nodes, use --playbooks DIR.
/// DIR/upgrade.yaml is a copy of mfsctl's playbook (`mfsctl playbook show upgrade
/// --format json`) with added stages like `{id: notify, title: Notify, on:
/// chunkservers, run: [/usr/local/bin/notify]}`.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 stopped or interrupted (run it again), 5 another
/// operator is at work, 130 interrupted before anything was changed.
///
/// Examples:
///   mfsctl upgrade all --dry-run
///   mfsctl upgrade all --to 3.0.118
///   mfsctl upgrade all --to 4
///   mfsctl upgrade chunkservers --accept-goal-1 --yes
///   mfsctl upgrade drbd --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// What to upgrade
    #[arg(value_enum)]
    what: Target,
    /// Version: 4, 3.0.118 or the full version of a package [default: the newest one of the inventory's line that all nodes can install]
    #[arg(long, value_name = "VERSION", value_parser = version)]
    to: Option<String>,
    /// Run the pre-checks, print the plan and stop; also updates the package lists
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    yes: bool,
    /// Accept that files with goal 1 cannot be read while their chunkserver restarts
    #[arg(long)]
    accept_goal_1: bool,
    /// Time limit for a node to come back, and for the cluster to be healthy again
    #[arg(long, default_value = "15m", value_name = "TIME", value_parser = duration)]
    wait: Duration,
    /// How long a daemon may take to stop before it is killed
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = duration)]
    stop_within: Duration,
    /// When a chunkserver's maintenance ends by itself, if the upgrade does not finish
    #[arg(long = "for", default_value = "1h", value_name = "TIME", value_parser = duration)]
    time: Duration,
    /// Directory for the backup of the metadata [default: mfsctl's state directory]
    #[arg(long, value_name = "DIR")]
    backup_to: Option<PathBuf>,
    /// Directory with your own upgrade.yaml
    #[arg(long, value_name = "DIR")]
    playbooks: Option<PathBuf>,
}

/// What is said before a master gets the metadata whose format the present one cannot read.
fn no_way_back(old: &str, new: &str) -> String {
    format!(
        "There is no way back to MooseFS {old} once MooseFS {new} has stored the metadata: MooseFS {old} cannot read it. The old \
         metadata is backed up first. Going back to it would need MooseFS {old} installed by hand, and everything written since the \
         upgrade would be lost, and also old files that were changed or deleted since."
    )
}

/// A version of MooseFS, or of a package: digits first, then what apt and dnf allow in one.
fn version(text: &str) -> std::result::Result<String, String> {
    let fits = text.starts_with(|c: char| c.is_ascii_digit())
        && (text.contains('.') || text.len() == 1)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".+-~:_^".contains(c));
    if fits { Ok(text.to_owned()) } else { Err("a version looks like 4, 3.0.118, or 3.0.118-1 for a package".to_owned()) }
}

/// What can be upgraded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Target {
    /// Both masters, with a switchover in between
    Masters,
    /// Metaloggers, one by one
    Metaloggers,
    /// Chunkservers, one by one
    Chunkservers,
    /// Clients, one by one
    Clients,
    /// All of them, in this order
    All,
    /// DRBD 8.4 to 9 on both masters, with a switchover in between
    Drbd,
}

impl Target {
    fn parts(self) -> Vec<Part> {
        match self {
            Self::Masters => vec![Part::Masters],
            Self::Metaloggers => vec![Part::Metaloggers],
            Self::Chunkservers => vec![Part::Chunkservers],
            Self::Clients => vec![Part::Clients],
            Self::All => Part::ALL.to_vec(),
            Self::Drbd => Vec::new(),
        }
    }
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    if args.what == Target::Drbd {
        return drbd::run(context, args);
    }
    let mut cluster = context.cluster()?;
    let written = cluster.moosefs.version;
    if let Some(line) = args.to.as_deref().and_then(upgrade::line) {
        cluster.moosefs.version = line;
    }
    let playbook = load(args.playbooks.as_deref())?;
    let parts: Vec<Part> = args.what.parts().into_iter().filter(|p| cluster.with_role(p.role()).next().is_some()).collect();
    if parts.is_empty() {
        return Err(Error::input("the cluster has no such nodes"));
    }
    let works = ask(context, args, &cluster, &playbook, &parts)?;
    if args.dry_run {
        return Ok(());
    }
    if works.iter().all(Work::is_done) {
        line::follow(context, &cluster, written)?;
        return done(context, &works, "nothing to do");
    }
    // Each part has a run, a lock and a line in the history of its own: between the masters there is a switchover.
    let mut changed = false;
    for part in parts {
        let to = works.iter().find(|work| work.part == part).map(|work| work.version.as_str());
        let job = Job { args, playbook: &playbook, part, to, operation: Operation::new(context, &cluster)? };
        let interrupt = job.operation.interrupt.clone();
        let ended = match part {
            Part::Masters => masters::run(job),
            Part::Chunkservers => chunkservers::run(job),
            Part::Metaloggers | Part::Clients => nodes::run(job),
        };
        // A client whose mount is in use has the packages all the same.
        if part == Part::Clients && !interrupt.requested() && ended.as_ref().is_err_and(|e| e.kind == Kind::Incomplete) {
            let _ = line::follow(context, &cluster, written);
        }
        ended.map_err(|e| if changed { halfway(e) } else { e })?;
        changed |= works.iter().any(|work| work.part == part && !work.is_done());
    }
    line::follow(context, &cluster, written)?;
    done(context, &works, "done")
}

struct Job<'a> {
    args: &'a Args,
    playbook: &'a Playbook,
    part: Part,
    /// The version that was agreed to. In the hours that an upgrade takes, repositories may get a newer one.
    to: Option<&'a str>,
    operation: Operation<'a>,
}

impl Job<'_> {
    /// Looks at everything, and at what is left to do; with `lock` the operator lock is taken.
    fn look(&mut self, lock: Option<&str>) -> Result<(UpgradeState, Work)> {
        let state = UpgradeState::look(&mut self.operation, lock, false)?;
        let work = state.work(self.operation.cluster, self.part, self.to, self.args.stop_within)?;
        Ok((state, work))
    }

    /// Begins the part, unless a pre-check speaks against it.
    fn begin(&mut self, state: &UpgradeState, work: &Work) -> Result<()> {
        let gates = state.gates(self.operation.cluster, work, false, self.args.accept_goal_1);
        refuse_closed(&self.operation, &gates, &[])?;
        self.operation.begin()
    }
}

/// All gates of all parts, before anything is touched; the plan; the question.
fn ask<'a>(context: &'a Context, args: &'a Args, cluster: &'a Cluster, playbook: &'a Playbook, parts: &[Part]) -> Result<Vec<Work>> {
    let mut operation = Operation::new(context, cluster)?;
    let lock = (!args.dry_run).then_some("upgrade");
    let mut state = UpgradeState::look(&mut operation, lock, true)?;
    if parts.contains(&Part::Chunkservers) && !args.dry_run {
        let work = state.work(cluster, Part::Chunkservers, args.to.as_deref(), args.stop_within)?;
        if chunkservers::settle(&mut operation, &state, &work, args.wait) {
            state = UpgradeState::look(&mut operation, None, false)?;
        }
    }
    let mut works = Vec::new();
    let (mut closed, mut values) = (Vec::new(), Vec::new());
    for part in parts {
        let work = state.work(cluster, *part, args.to.as_deref(), args.stop_within)?;
        let gates = state.gates(cluster, &work, parts.len() > 1, args.accept_goal_1);
        let plan = work.plan_of(playbook, cluster, &state.seen.state, &work.left, |_| true)?;
        let title = format!("Pre-checks of the {}", part.word());
        if context.json() {
            let plan = report::plan::json(&plan, false, &operation.masker);
            values.push(json!({ "part": part.word(), "to": work.version, "left": work.left, "gates": gates, "plan": plan }));
        } else {
            let text = report::gate::answers(&title, &gates, context.color);
            if args.dry_run { report::data(&text) } else { report::say(text.trim_end()) }
        }
        if args.dry_run && !context.json() {
            report::data(&format!("{}: {}", part.word(), work.words()));
            report::data(&operation.text(&plan, false));
        }
        // A part with nothing left has nothing to be afraid of.
        if !work.is_done() {
            closed.extend(gates);
        }
        works.push(work);
    }
    let one_way = works.iter().find(|w| w.part == Part::Masters).and_then(|w| {
        let old = state.one_way(cluster, &w.version)?;
        Some(no_way_back(&old, release::upstream(&w.version)))
    });
    if let Some(words) = one_way.as_ref().filter(|_| args.dry_run) {
        report::say(words);
    }
    if args.dry_run && context.json() {
        report::json(&Value::Array(values));
    }
    refuse_closed(&operation, &closed, &[])?;
    if args.to.is_none() && works.iter().all(Work::is_done) {
        for (name, releases) in &state.releases {
            if let Some(why) = releases.as_ref().ok().and_then(Releases::unread) {
                report::say(&format!("{name} may not know the newest version, its repositories could not be read: {why}"));
            }
        }
        if let Some((newest, names)) = parts.last().and_then(|last| upgrade::lacking(cluster, *last, &state.releases)) {
            let names = names.join(", ");
            report::say(&format!("MooseFS {newest} is not in the repositories of {names}: an upgrade without --to waits for them"));
        }
    }
    if args.dry_run || works.iter().all(Work::is_done) {
        return Ok(works);
    }
    let mut words: Vec<String> = works.iter().filter(|w| !w.is_done()).map(|w| format!("{}: {}", w.part.word(), w.words())).collect();
    words.extend(one_way);
    operation.confirm(args.yes, &words.join("\n"))?;
    Ok(works)
}

/// mfsctl's own playbook, or the site's, which adds to it.
fn load(dir: Option<&Path>) -> Result<Playbook> {
    let ours = playbook::embedded("upgrade")?;
    let Some(dir) = dir else { return Ok(ours) };
    let path = dir.join("upgrade.yaml");
    let bytes = std::fs::read(&path).map_err(|e| {
        Error::input(format!("{}: {e}", path.display()))
            .hint("start with the output of `mfsctl playbook show upgrade --format json`, which is valid YAML")
    })?;
    let site = playbook::read(&path.display().to_string(), bytes)?;
    playbook::extends(&site, &ours)?;
    Ok(site)
}

fn done(context: &Context, works: &[Work], word: &str) -> Result<()> {
    if context.json() {
        let parts: Vec<Value> = works.iter().map(|w| json!({ "part": w.part.word(), "to": w.version, "upgraded": w.left })).collect();
        report::json(&json!({ "result": word, "parts": parts }));
    }
    let versions: Vec<String> = works.iter().map(|w| format!("{} {}", w.part.word(), w.version)).collect();
    report::say(&format!("{word}: {}", versions.join(", ")));
    Ok(())
}

/// An end when something was upgraded already: it is no refusal any more, and not true that nothing was changed.
fn halfway(error: Error) -> Error {
    error.after_changes("what was upgraded so far stays")
}

/// The end of a part that halted: what stands, and what was left alone.
fn halted(message: String) -> Error {
    Error::new(Kind::Incomplete, message)
        .hint("fix it, then run the same command again: it continues there and restarts nothing that is done")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One that is killed before it wrote its list of chunks reads all its disks at the next start.
    #[test]
    fn a_chunkserver_gets_as_long_for_its_stop_as_its_unit_allows() {
        let command = <Args as clap::Args>::augment_args(clap::Command::new("upgrade"));
        let matches = command.try_get_matches_from(["upgrade", "all"]).unwrap();
        let args = <Args as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
        assert_eq!(args.stop_within, Duration::from_secs(600));
    }

    #[test]
    fn a_refusal_halfway_does_not_say_that_nothing_was_changed() {
        let error = halfway(Error::refused("1 of 9 pre-checks failed").hint("order: first the masters"));
        assert_eq!((error.kind, error.hints.len()), (Kind::Incomplete, 1));
        assert_eq!(error.message(), "stopped, what was upgraded so far stays: 1 of 9 pre-checks failed");
        for (kind, then) in [(Kind::Refused, Kind::Incomplete), (Kind::Locked, Kind::Locked), (Kind::Interrupted, Kind::Interrupted)] {
            let error = halfway(Error::new(kind, "m1: why").nothing_changed());
            assert_eq!((error.kind, error.message().as_str()), (then, "m1: why; what was upgraded so far stays"));
        }
    }
}
