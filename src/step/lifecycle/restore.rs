//! Restoring the metadata: everything that could be lost is saved first, the metadata is built in a scratch directory
//! by mfsmaster itself, and only what came out as expected takes its place; then the takeover starts it as ever.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::fact::file::FileFact;
use crate::fact::program::command;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Cluster, Role};
use crate::step::moosefs::daemon::script;
use crate::step::moosefs::metalogger;
use crate::step::{Action, Outcome, StepDef, View, takeover};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "restore-begin", about: "The node records that a restore is running", plan: |v| planned(v, begin) },
    StepDef { name: "restore-hold", about: "The takeover is paused: no master promotes or demotes itself", plan: hold },
    StepDef { name: "metalogger-quiet", about: "The metalogger is stopped: a restored master would make it delete its copy", plan: quiet },
    StepDef { name: "metalogger-keep", about: "The metalogger's copy is saved", plan: |v| planned(v, keep_copy) },
    StepDef { name: "restore-let-go", about: "This master does not serve", plan: let_go },
    StepDef {
        name: "volume-open",
        about: "The volume is mounted on the node that restores; the witnesses vote as usual",
        plan: |v| on_target(v, open),
    },
    StepDef { name: "volume-keep", about: "The content of the volume is saved", plan: |v| on_target(v, keep_volume) },
    StepDef {
        name: "restore-build",
        about: "mfsmaster builds the metadata in a scratch directory; version and id are checked",
        plan: |v| on_target(v, build),
    },
    StepDef {
        name: "restore-install",
        about: "The new directory replaces the old one, which is kept: the point of no return",
        plan: |v| on_target(v, install),
    },
    StepDef { name: "volume-close", about: "The volume is released", plan: |v| on_target(v, close) },
    StepDef { name: "faults-forgotten", about: "Earlier faults no longer prevent the election of a master", plan: forget },
    StepDef { name: "restore-release", about: "The pause of the takeover ends", plan: release },
    StepDef { name: "restore-serving", about: "mfsmaster answers at the virtual address", plan: serving },
    StepDef { name: "metalogger-again", about: "The metalogger runs and has downloaded what is served", plan: |v| planned(v, again) },
    StepDef { name: "metalogger-back", about: "The metalogger runs as it did before", plan: back },
    StepDef {
        name: "restore-finish",
        about: "The node records that the restore is finished; the copies stay",
        plan: |v| planned(v, finish),
    },
    StepDef {
        name: "restore-undone",
        about: "The node records that the restore changed nothing; the copies stay",
        plan: |v| planned(v, undone),
    },
];

/// Why this playbook's hold is set; a hold with another reason is somebody else's.
pub const HOLD_REASON: &str = "restore-meta";
/// Longest time for copying a directory, and for mfsmaster to read and write the metadata.
pub const SLOW: Duration = Duration::from_secs(7500);
/// Seconds a metalogger may get nothing of its download, one restart included.
const COPIED_WITHIN: &str = "120";

/// 0 when this node is paused, Primary and mounted, and no mfsmaster runs.
const READY: &str = r#"said=$(/usr/local/sbin/mfs-ha status) || exit 1
for word in role=Primary mounted=yes listening=no; do
  echo "$said" | grep -qx "$word" || { echo "not $word" >&2; exit 1; }
done
echo "$said" | grep -q '^hold=.' || { echo 'the takeover is not paused' >&2; exit 1; }
! pgrep -x mfsmaster >/dev/null || { echo 'mfsmaster runs' >&2; exit 1; }"#;
/// 0 when the hold is the restore's own.
const OURS: &str = r"/usr/local/sbin/mfs-ha status | grep -qx 'hold=restore-meta'";
/// 0 when no mfsmaster runs.
const NONE_RUNS: &str = r#"! pgrep -x mfsmaster >/dev/null || { echo "mfsmaster runs though its unit is stopped: pid $(pgrep -x mfsmaster | tr '\n' ' ')" >&2; exit 1; }"#;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restoring {
    /// Name of its directory on every node.
    pub run: String,
    /// The master on which the metadata is built and put in place.
    pub target: String,
    /// Whether an earlier run of it, or an earlier restore, was cut off.
    pub continues: bool,
    /// For a repair of the volume: the version that mfsmaster serves before it.
    pub served_version: Option<u64>,
    pub build: Build,
    /// Nodes whose metalogger's copy is a part of that.
    pub copies: BTreeSet<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Build {
    /// Names of metadata files, to be tried in turn.
    pub metadata: Vec<String>,
    /// The copy they are in, by its name in the restore's directory on the target.
    pub base: String,
    /// A copy whose changelogs add to it.
    pub extension: Option<String>,
    /// The file system's id; `None` of one that is new.
    pub id: Option<u64>,
    /// The version it comes to, at least.
    pub version: u64,
    /// Whether later changes are left out.
    pub until: bool,
}

pub fn work(run: &str) -> String {
    format!("{}/{run}", layout::RESTORE_DIR)
}

pub fn build_command(run: &str, build: &Build) -> Vec<String> {
    let id = build.id.map_or_else(|| "-".to_owned(), |id| format!("{id:016x}"));
    let (work, version) = (work(run), format!("{}{}", if build.until { "=" } else { "" }, build.version));
    let extension = build.extension.as_deref().unwrap_or("-");
    let mut words = vec!["build", &work, layout::MASTER_CFG, &id, &version, &build.base, extension];
    words.extend(build.metadata.iter().map(String::as_str));
    command(&words)
}

fn planned(view: &View, plan: fn(&View, &Restoring) -> Vec<Action>) -> Outcome {
    match &view.options.restore {
        Some(restoring) => Outcome::Do(plan(view, restoring)),
        None => Outcome::refused("it is not given what to restore", "run `mfsctl restore-meta`"),
    }
}

/// Plans these actions on the master that restores, and nothing on the other.
pub(super) fn on_target(view: &View, plan: fn(&View, &Restoring) -> Vec<Action>) -> Outcome {
    match &view.options.restore {
        Some(Restoring { target, .. }) if *target != view.node.name => {
            Outcome::Unchanged(format!("{target} restores, {} gets the data from there", view.node.name))
        }
        _ => planned(view, plan),
    }
}

fn begin(view: &View, restoring: &Restoring) -> Vec<Action> {
    let text = format!("target={}\noperator={}", restoring.target, view.options.operator);
    vec![Action::run("record that a restore is running", command(&["begin", layout::RESTORE_DIR, &restoring.run, &text]))]
}

fn hold(view: &View) -> Outcome {
    if let Some(hold) = view.facts.takeover.hold.as_ref().filter(|hold| hold.why != HOLD_REASON) {
        return Outcome::refused(
            format!("the takeover is paused by {} for another {}: {}", hold.by, hold.remaining(), hold.why),
            "wait until that ends (an hour at most), or end it with `mfsctl ha release`",
        );
    }
    Outcome::Do(vec![takeover::hold(view, HOLD_REASON)])
}

fn quiet(view: &View) -> Outcome {
    if !view.facts.units.get(layout::METALOGGER_UNIT).is_active() && !view.facts.moosefs.runs("mfsmetalogger") {
        return Outcome::Unchanged("the metalogger does not run".to_owned());
    }
    let stop = Action::run("stop moosefs-metalogger", ["systemctl", "stop", layout::METALOGGER_UNIT]);
    Outcome::Do(vec![stop.within(Duration::from_secs(180))])
}

fn back(view: &View) -> Outcome {
    // The run that was cut off had stopped it.
    let continues = view.options.restore.as_ref().is_some_and(|r| r.continues);
    if !view.facts.units.get(layout::METALOGGER_UNIT).is_active() && !continues {
        return Outcome::Unchanged("the metalogger did not run".to_owned());
    }
    Outcome::Do(vec![Action::run("start moosefs-metalogger", ["systemctl", "start", layout::METALOGGER_UNIT])])
}

fn keep_copy(view: &View, restoring: &Restoring) -> Vec<Action> {
    // One with a small disk must not stop a restore that does not need its copy.
    let how = if restoring.copies.contains(&view.node.name) { "still-or-none" } else { "spare" };
    vec![keep(restoring, layout::metalogger_dir(view.node), "metalogger", how)]
}

fn keep(restoring: &Restoring, dir: &str, name: &str, how: &str) -> Action {
    let work = work(&restoring.run);
    Action::run(format!("copy {dir} to {work}/{name}"), command(&["keep", &work, dir, name, how])).within(SLOW)
}

fn let_go(view: &View) -> Outcome {
    let demote = takeover::serves(view).then(|| takeover::demote("stop mfsmaster, unmount, become secondary"));
    let check = Action::run("check that no mfsmaster runs", script::<&str>(NONE_RUNS, &[]));
    Outcome::Do(demote.into_iter().chain([check]).collect())
}

fn open(view: &View, _: &Restoring) -> Vec<Action> {
    let within = view.cluster.ha.promote_wait + view.cluster.ha.stop_wait + Duration::from_secs(180);
    let title = format!("become Primary and mount {}, without serving", view.cluster.mount_point);
    vec![Action::run(title, [at::HA_SCRIPT, "open-volume"]).within(within)]
}

fn keep_volume(view: &View, restoring: &Restoring) -> Vec<Action> {
    vec![keep(restoring, &view.cluster.data_path(), "volume", "still-or-none")]
}

fn build(_: &View, restoring: &Restoring) -> Vec<Action> {
    let build = &restoring.build;
    let title = format!("build the metadata at version {} from {}/{}", build.version, build.base, build.metadata.join(" or "));
    vec![Action::run(title, build_command(&restoring.run, build)).within(SLOW)]
}

/// Where the old directory goes: on the same volume, so that a rename moves it.
pub fn archive(cluster: &Cluster, run: &str) -> String {
    format!("{}/{}/{run}", cluster.mount_point, layout::VOLUME_REPLACED)
}

fn install(view: &View, restoring: &Restoring) -> Vec<Action> {
    let (work, data, archive) = (work(&restoring.run), view.cluster.data_path(), archive(view.cluster, &restoring.run));
    let setting = |key: &str| view.cluster.moosefs.master.get(key).map_or("mfs", String::as_str);
    let words = ["install", &work, &data, &archive, setting("WORKING_USER"), setting("WORKING_GROUP")];
    let action = Action::run(format!("replace {data} with it; the old one moves to {archive}"), command(&words)).within(SLOW);
    vec![action.require("paused, Primary, mounted, and no mfsmaster runs", script::<&str>(READY, &[]))]
}

fn close(_: &View, _: &Restoring) -> Vec<Action> {
    vec![takeover::demote("unmount the volume, become secondary")]
}

fn forget(_: &View) -> Outcome {
    Outcome::Do(vec![Action::run("forget earlier faults", [at::HA_SCRIPT, "clear-fault", "restored"])])
}

fn release(_: &View) -> Outcome {
    let action = Action::run("end the pause of the takeover", [at::HA_SCRIPT, "unhold"]);
    Outcome::Do(vec![action.only_if("the pause belongs to this restore", script::<&str>(OURS, &[]))])
}

fn serving(view: &View) -> Outcome {
    Outcome::Do(vec![takeover::wait_serving(view.cluster)])
}

fn again(view: &View, restoring: &Restoring) -> Vec<Action> {
    let (work, dir) = (work(&restoring.run), layout::metalogger_dir(view.node));
    let words = ["follow", &work, layout::METALOGGER_UNIT, dir, COPIED_WITHIN];
    let title = "delete moosefs-metalogger's old copy and wait for a new download";
    let mut actions = configured(view);
    actions.push(Action::run(title, command(&words)).within(SLOW));
    actions
}

/// On a machine that was reinstalled the metalogger may have no settings but the package's, all of them comments: it would look for its
/// master in the wrong place, and be waited for in vain.
fn configured(view: &View) -> Vec<Action> {
    let is_set = |line: &str| !line.trim_start().starts_with('#') && !line.trim().is_empty();
    let bare = match view.facts.files.get(layout::METALOGGER_CFG) {
        Some(FileFact::Missing) => true,
        Some(FileFact::Regular { content, .. }) => !content.lines().any(is_set),
        _ => false,
    };
    metalogger::cfg(view).ok().flatten().filter(|_| bare).into_iter().collect()
}

fn finish(_: &View, restoring: &Restoring) -> Vec<Action> {
    let kept = format!("record that the restore is finished; the copies stay in {}", work(&restoring.run));
    vec![Action::run(kept, command(&["finish", layout::RESTORE_DIR, &restoring.run, "ended"]))]
}

fn undone(_: &View, restoring: &Restoring) -> Vec<Action> {
    let kept = format!("record that the restore is undone; the copies stay in {}", work(&restoring.run));
    vec![Action::run(kept, command(&["finish", layout::RESTORE_DIR, &restoring.run, "undone"]))]
}

/// Whether a node has a part in a restore: a master, or a keeper of copies.
pub fn takes_part(node: &crate::inventory::model::Node) -> bool {
    node.is(Role::Master) || node.is(Role::Metalogger)
}

#[cfg(test)]
mod tests;
