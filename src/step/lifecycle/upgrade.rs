//! Another release of MooseFS on a node: its packages, which start nothing, then the daemon stopped for good and started.
//! In which order nodes are worked on, and what is waited for in between, is the command's business.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::fact::capability;
use crate::fact::system::{Family, Init};
use crate::inventory::daemon::Daemon;
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::MooseFsSource;
use crate::step::moosefs::client::{lost, mounting, upgrade_mark};
use crate::step::moosefs::daemon::{self, script};
use crate::step::moosefs::{cgi, metalogger};
use crate::step::os::package;
pub use crate::step::os::package::sources;
use crate::step::os::repository::{self, family};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

const STOP: &str = include_str!("../../../playbooks/files/mfs-stop.sh");
/// Adds the setting without which some releases look for no rotten chunk, unless there is one already; `provision` writes the same.
const TESTS: &str = r#"[ -f "$1" ] && ! grep -Eq '^[[:blank:]]*HDD_MIN_TEST_INTERVAL[[:blank:]]*=' "$1" || exit 0
[ -z "$(tail -c 1 "$1")" ] || echo >>"$1"
echo 'HDD_MIN_TEST_INTERVAL = 0' >>"$1""#;
/// What the stop script may take beyond the time the daemon is given: TERM, KILL, and systemd's own view of it.
const KILLING: Duration = Duration::from_secs(120);

/// The release to upgrade to, and what of it is missing where.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Upgrading {
    /// Version of the packages, as the package tool writes it.
    pub version: String,
    /// The same as a node's own distribution writes it, by node; where there is none, it is the one above.
    pub spelled: BTreeMap<String, String>,
    /// Packages to install, by node.
    pub packages: BTreeMap<String, Vec<String>>,
    /// Packages that the release no longer has, by node; they go as soon as nothing needs them.
    pub dropped: BTreeMap<String, Vec<String>>,
    /// Programs that run from a file that is no longer the one installed, or do not run though they should, by node.
    pub stale: BTreeMap<String, BTreeSet<String>>,
    /// How long a daemon may take to stop before it is made to.
    pub stop_within: Duration,
}

pub const STEPS: &[StepDef] = &[
    StepDef { name: "upgrade-master-download", about: "The new packages of a master, downloaded only", plan: download },
    StepDef { name: "upgrade-master-packages", about: "The new packages of a master", plan: |v| packages(v).into() },
    StepDef { name: "upgrade-monitor", about: "The web monitor runs as installed", plan: monitor },
    StepDef { name: "upgrade-metalogger-packages", about: "The new package of a metalogger", plan: |v| packages(v).into() },
    StepDef { name: "upgrade-metalogger-stop", about: "The old metalogger is stopped", plan: |v| stop(v, Daemon::Metalogger).into() },
    StepDef { name: "upgrade-metalogger-start", about: "The new metalogger runs", plan: |v| start(v, Daemon::Metalogger).into() },
    StepDef { name: "upgrade-chunkserver-packages", about: "The new package of a chunkserver", plan: |v| packages(v).into() },
    StepDef {
        name: "upgrade-chunkserver-stop",
        about: "The old chunkserver is stopped, even if it hangs",
        plan: |v| stop(v, Daemon::Chunkserver).into(),
    },
    StepDef { name: "upgrade-chunkserver-start", about: "The new chunkserver runs", plan: |v| start(v, Daemon::Chunkserver).into() },
    StepDef { name: "upgrade-client-packages", about: "The new package of a client", plan: |v| packages(v).into() },
    StepDef { name: "upgrade-client-remount", about: "Mounts run the new program", plan: |v| remount(v).into() },
];

/// Packages of a master; those of them that are installed are upgraded.
pub const MASTER: &[&str] = &["moosefs-master", "moosefs-cli", "moosefs-cgi", "moosefs-cgiserv", "moosefs-gui", "moosefs-common"];
pub const METALOGGER: &[&str] = &["moosefs-metalogger", "moosefs-common"];
pub const CHUNKSERVER: &[&str] = &["moosefs-chunkserver", "moosefs-common"];
pub const CLIENT: &[&str] = &["moosefs-client"];

fn upgrading<'a>(view: &'a View) -> Result<&'a Upgrading, Refusal> {
    let refusal = || Refusal { found: "the version to upgrade to is not given".to_owned(), fix: "run `mfsctl upgrade all`".to_owned() };
    view.options.upgrade.as_ref().ok_or_else(refusal)
}

/// What installs the node's new packages, or with the script's `--download-only` leaves them in the package tool's cache.
fn fetch(view: &View, only: Option<&str>) -> Result<Vec<Action>, Refusal> {
    let (upgrading, family, mut actions) = (upgrading(view)?, family(view)?, Vec::new());
    let missing = upgrading.packages.get(&view.node.name).map(Vec::as_slice).unwrap_or_default();
    let version = upgrading.spelled.get(&view.node.name).unwrap_or(&upgrading.version);
    let mine: Vec<String> = missing.iter().map(|n| format!("{n}={version}")).collect();
    if mine.is_empty() {
        return Ok(actions);
    }
    // The official repository has one for each line of versions.
    if view.cluster.repositories.moosefs == MooseFsSource::Official {
        actions.extend(repository::actions(view)?);
    }
    // Each has its whole version, so that the line of versions says nothing more.
    let words: Vec<&str> = only.into_iter().chain(mine.iter().map(String::as_str)).collect();
    let verb = if only.is_some() { "download" } else { "install" };
    actions.push(package::install(view, family, format!("{verb} {}", mine.join(", ")), &words));
    Ok(actions)
}

fn download(view: &View) -> Outcome {
    Outcome::planned(fetch(view, Some("--download-only")), "the new packages are installed")
}

fn packages(view: &View) -> Result<Outcome, Refusal> {
    let (upgrading, family, mut actions) = (upgrading(view)?, family(view)?, fetch(view, None)?);
    // Packages bring new units and leave it to others to have them read.
    if !actions.is_empty() && view.facts.system.init == Init::Systemd {
        actions.push(Action::run("make systemd read its units again", ["systemctl", "daemon-reload"]));
    }
    if let Some(dropped) = upgrading.dropped.get(&view.node.name).filter(|d| !d.is_empty() && family == Family::Apt) {
        let title = format!("remove {}, which {} no longer has, unless it is needed", dropped.join(", "), upgrading.version);
        // dpkg refuses as long as another package needs one of them.
        let remove = script("for name do dpkg --remove \"$name\" 2>/dev/null || :; done", dropped);
        actions.push(Action::run(title, remove).within(package::INSTALLING));
    }
    Ok(Outcome::from_actions(actions, "the new packages are installed"))
}

/// The web monitor has its settings and runs the program that is installed, under whatever name that has now.
fn monitor(view: &View) -> Outcome {
    Outcome::planned(cgi::reinstalled(view), "there is no web monitor")
}

/// Whether the daemon must be restarted: its program is an old one, will be once the packages are in, or does not run.
fn stale(view: &View, program: &str) -> Result<bool, Refusal> {
    let upgrading = upgrading(view)?;
    let installs = upgrading.packages.get(&view.node.name).is_some_and(|p| p.iter().any(|n| n.ends_with(&program[3..])));
    Ok(installs || upgrading.stale.get(&view.node.name).is_some_and(|s| s.contains(program)))
}

/// What is done with a daemon whose program is not the new one.
fn renew(view: &View, daemon: Daemon, actions: impl FnOnce(&Upgrading, String) -> Vec<Action>) -> Result<Outcome, Refusal> {
    if !stale(view, daemon.program())? {
        return Ok(Outcome::Unchanged(format!("{} runs the program that is installed", daemon.program())));
    }
    Ok(Outcome::Do(actions(upgrading(view)?, format!("{}.service", daemon.unit()))))
}

fn stop(view: &View, daemon: Daemon) -> Result<Outcome, Refusal> {
    let (program, is_chunkserver) = (daemon.program(), daemon == Daemon::Chunkserver);
    renew(view, daemon, |upgrading, unit| {
        let within = upgrading.stop_within;
        let dir = if is_chunkserver { layout::DATA_DIR } else { layout::metalogger_dir(view.node) };
        let mut words = vec![unit, program.to_owned(), within.as_secs().to_string(), format!("{dir}/.{program}.lock")];
        let disks = view.node.disks.iter().filter(|_| is_chunkserver);
        words.extend(disks.map(|disk| format!("{}/.lock", disk.path.trim_end_matches('/'))));
        vec![Action::run(format!("stop the old {program}"), script(STOP, &words)).within(within + KILLING)]
    })
}

fn start(view: &View, daemon: Daemon) -> Result<Outcome, Refusal> {
    renew(view, daemon, |upgrading, unit| {
        let port = (daemon == Daemon::Chunkserver).then(|| layout::chunkserver_port(view.node));
        let begin = Action::run(format!("start the new {}", daemon.program()), ["systemctl", "start", &unit]);
        let new_copy = (daemon == Daemon::Metalogger).then(|| metalogger::start_over(view)).flatten();
        let forgets = capability::version_of_package(&upgrading.version).is_some_and(capability::never_tests);
        let tests = (daemon == Daemon::Chunkserver && forgets)
            .then(|| Action::run("have it look for rotten chunks", script(TESTS, &[layout::CHUNKSERVER_CFG])));
        new_copy.into_iter().chain(tests).chain([begin.within(Duration::from_secs(360)), daemon::wait(&unit, port)]).collect()
    })
}

/// Mounts that are in use stay as they are, on the old program: who holds them is reported. Those that an earlier run took away come first:
/// none in use keeps them from being mounted.
fn remount(view: &View) -> Result<Outcome, Refusal> {
    let all = stale(view, "mfsmount")? || stale(view, "mfsclient")?;
    let mount_again = |path: &str| {
        let mark = upgrade_mark(path);
        mounting(format!("mount {path} again"), path, &mark, Some(&format!("{PENDING_DIR}/{mark}")))
    };
    let lost = lost(view.node, view.facts);
    let others = view.node.mounts.iter().filter(|m| all && m.present).map(|m| m.path.as_str()).filter(|path| !lost.contains(path));
    let actions = lost.iter().copied().chain(others).map(mount_again).collect();
    Ok(Outcome::from_actions(actions, "the mounts run the program that is installed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::VersionLine;
    use crate::step::testing::{World, actions, argv, step, titles};

    /// On its way to a release, a package of which is still to be installed on a node.
    fn to(version: &str, node: &str, package: &str) -> World {
        let mut world = World::new();
        let packages = BTreeMap::from([(node.to_owned(), vec![package.to_owned()])]);
        let stop_within = Duration::from_secs(60);
        world.options.upgrade = Some(Upgrading { version: version.to_owned(), packages, stop_within, ..Upgrading::default() });
        world
    }

    #[test]
    fn without_a_release_nothing_is_done() {
        assert!(matches!(World::new().plan("node3", step("upgrade-chunkserver-packages")), Outcome::Refused(_)));
    }

    #[test]
    fn a_chunkserver_is_installed_stopped_and_started() {
        let world = to("3.0.118-1", "node3", "moosefs-chunkserver");
        let first = |name: &str| titles(&world.plan("node3", step(name)))[0].to_owned();
        let installed = ["install moosefs-chunkserver=3.0.118-1", "make systemd read its units again"];
        assert_eq!(titles(&world.plan("node3", step("upgrade-chunkserver-packages"))), installed);
        assert_eq!(first("upgrade-chunkserver-stop"), "stop the old mfschunkserver");
        assert_eq!(first("upgrade-chunkserver-start"), "start the new mfschunkserver");
        assert!(matches!(world.plan("node4", step("upgrade-chunkserver-stop")), Outcome::Unchanged(_)));
    }

    #[test]
    fn a_release_that_looks_for_no_rotten_chunk_is_told_to_before_its_start() {
        for (version, told) in [("4.57.5-1", true), ("4.59.2-1", false), ("3.0.118-1", false)] {
            let outcome = to(version, "node3", "moosefs-chunkserver").plan("node3", step("upgrade-chunkserver-start"));
            assert_eq!(titles(&outcome)[0] == "have it look for rotten chunks", told, "{version}");
        }
    }

    #[test]
    fn a_metalogger_that_a_restore_has_stopped_starts_without_its_old_copy() {
        let mut world = to("3.0.118-1", "node1", "moosefs-metalogger");
        world.file("node1", layout::RESTORE_UNDER_WAY, "20261222T061200\n", 0o600);
        let outcome = world.plan("node1", step("upgrade-metalogger-start"));
        assert!(titles(&outcome)[0].contains("begin a new one") && titles(&outcome)[1] == "start the new mfsmetalogger", "{outcome:?}");
    }

    #[test]
    fn a_node_gets_the_release_by_the_name_of_its_distribution() {
        let mut world = to("3.0.118-1.rhsystemd", "node6", "moosefs-client");
        world.options.upgrade.as_mut().unwrap().spelled.insert("node6".into(), "3.0.118-1".into());
        assert_eq!(titles(&world.plan("node6", step("upgrade-client-packages")))[0], "install moosefs-client=3.0.118-1");
    }

    #[test]
    fn the_official_repository_of_the_new_line_comes_first() {
        let mut world = to("4.59.2-1", "node1", "moosefs-master");
        world.cluster.repositories.moosefs = MooseFsSource::Official;
        world.cluster.moosefs.version = VersionLine::V4;
        for (name, word) in [("upgrade-master-download", "download"), ("upgrade-master-packages", "install")] {
            let outcome = world.plan("node1", step(name));
            let repository = titles(&outcome).iter().position(|t| *t == "write /etc/apt/sources.list.d/mfsctl-moosefs.list");
            let package = titles(&outcome).iter().position(|t| *t == format!("{word} moosefs-master=4.59.2-1"));
            assert!(repository.is_some() && repository < package, "{outcome:?}");
        }
        let download = world.plan("node1", step("upgrade-master-download"));
        let words = argv(actions(&download).last().unwrap());
        assert_eq!(words[3..], ["4.", "-", "--download-only", "moosefs-master=4.59.2-1"], "nothing is installed");
        assert!(matches!(world.plan("node2", step("upgrade-master-download")), Outcome::Unchanged(_)));
    }

    #[test]
    fn what_a_cut_run_left_of_the_old_release_is_removed() {
        let mut world = to("4.59.2-1", "node4", "moosefs-chunkserver");
        world.options.upgrade.as_mut().unwrap().dropped.insert("node3".into(), vec!["moosefs-common".into()]);
        let outcome = world.plan("node3", step("upgrade-chunkserver-packages"));
        assert!(titles(&outcome).len() == 1 && titles(&outcome)[0].starts_with("remove moosefs-common"), "{outcome:?}");
    }

    #[test]
    fn mounts_are_made_anew_for_a_new_program_and_where_an_earlier_run_took_them_away() {
        let mut world = to("3.0.118-1", "node7", "moosefs-client");
        let mut second = world.node("node6").mounts[0].clone();
        second.path = "/mnt/second".into();
        world.node("node6").mounts.push(second);
        assert!(matches!(world.plan("node6", step("upgrade-client-packages")), Outcome::Unchanged(_)));
        assert!(matches!(world.plan("node6", step("upgrade-client-remount")), Outcome::Unchanged(_)), "a person may have unmounted them");
        world.facts("node6").pending.insert(upgrade_mark("/mnt/second"));
        assert_eq!(titles(&world.plan("node6", step("upgrade-client-remount"))), ["mount /mnt/second again"]);
        world.options.upgrade.as_mut().unwrap().stale.insert("node6".into(), BTreeSet::from(["mfsmount".to_owned()]));
        assert_eq!(titles(&world.plan("node6", step("upgrade-client-remount"))), ["mount /mnt/second again", "mount /mnt/mfs again"]);
    }
}
