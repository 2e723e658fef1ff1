//! Metaloggers: configured, running, and holding a downloaded copy of the metadata.

use std::time::Duration;

use crate::fact::moosefs::Header;
use crate::fact::program;
use crate::inventory::layout::moosefs as layout;
use crate::step::action::UnitOperation;
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon::{self, script};
use crate::step::moosefs::leaving;
use crate::step::moosefs::mfs_keys::{self, Daemon};
use crate::step::{Action, Outcome, Refusal, StepDef, View, facts_of};

const DROP_IN: &str = include_str!("../../../playbooks/files/mfs-metalogger-drop-in.conf");
const WAIT_COPY: &str = include_str!("../../../playbooks/files/mfs-wait-copy.sh");
/// 0 when somebody listens at an address and port.
const ANSWERS: &str = r#"timeout 5 bash -c 'exec 3<>"/dev/tcp/$1/$2"' mfsctl "$@""#;
/// The file a metalogger makes of a complete download.
const COPY: &str = "metadata_ml.mfs.back";
/// Longest time in which nothing of a download arrives, one restart included.
const WAIT: Duration = Duration::from_secs(60);
/// Longest download: 50 GB at 10 MB/s take an hour and a half.
const DOWNLOAD: Duration = Duration::from_secs(7200);

pub const STEPS: &[StepDef] = &[
    StepDef { name: "metalogger-config", about: "mfsmetalogger.cfg", plan: config },
    StepDef { name: "metalogger-running", about: "The metalogger runs, also after a boot, and has a copy of the metadata", plan: running },
];

fn config(view: &View) -> Outcome {
    let drop_in = ManagedFile::new(layout::METALOGGER_DROP_IN, DROP_IN).marks("moosefs-metalogger:daemon-reload");
    let both = cfg(view).and_then(|cfg| Ok(cfg.into_iter().chain(file::ensure(view, drop_in)?)));
    Outcome::planned(both, "mfsmetalogger.cfg is correct")
}

pub fn cfg(view: &View) -> Result<Option<Action>, Refusal> {
    let port = layout::port_for_metaloggers(view.cluster).to_string();
    // A download an hour keeps the copy near the changelogs that are kept; reconnecting fast keeps it so after a takeover.
    let mut typed = vec![
        ("DATA_PATH", layout::DATA_DIR),
        ("MASTER_HOST", view.cluster.vip.name.as_str()),
        ("MASTER_RECONNECTION_DELAY", "1"),
        ("META_DOWNLOAD_FREQ", "1"),
        ("BACK_META_KEEP_PREVIOUS", "3"),
        ("BACK_LOGS", "50"),
    ];
    if port != "9419" {
        typed.push(("MASTER_PORT", &port));
    }
    let file = mfs_keys::file(view, Daemon::Metalogger, &typed, &view.node.metalogger)?;
    file::ensure(view, file.mode(0o644).owned("root", "root"))
}

fn running(view: &View) -> Outcome {
    if leaving::has_left_for_good(view) {
        return Outcome::Unchanged(leaving::REMOVED.to_owned());
    }
    if let Some(refusal) = daemon::masked(view, layout::METALOGGER_UNIT) {
        return Outcome::Refused(refusal);
    }
    let dir = layout::metalogger_dir(view.node);
    let mut actions = daemon::running(view, layout::METALOGGER_UNIT);
    let start = actions.iter().position(|action| action.unit_operation() == Some(UnitOperation::Start));
    let new_copy = start.and_then(|at| Some((at, start_over(view)?)));
    let has_copy = new_copy.is_none() && matches!(view.facts.moosefs.metalogger.headers.get(COPY), Some(Header::Saved { .. }));
    if let Some((at, action)) = new_copy {
        actions.insert(at, action);
    }
    if daemon::starts(&actions) {
        actions.push(daemon::wait(layout::METALOGGER_UNIT, None));
    }
    if !has_copy {
        if actions.is_empty() && nothing_to_download(view) {
            return Outcome::Unchanged(
                "the metalogger runs; the master has not saved metadata yet, so there is nothing to download".to_owned(),
            );
        }
        if !daemon::starts(&actions) {
            let title = "restart moosefs-metalogger, which downloads metadata only when it starts";
            actions.push(Action::run(title, ["systemctl", "restart", layout::METALOGGER_UNIT]).with_unit_operation(UnitOperation::Restart));
        }
        let seconds = WAIT.as_secs().to_string();
        let wait = script(WAIT_COPY, &[layout::METALOGGER_UNIT, dir, &seconds]);
        actions.push(Action::run(format!("wait until {dir}/{COPY} is there"), wait).within(DOWNLOAD));
    }
    Outcome::from_actions(actions, format!("the metalogger runs and has a copy in {dir}"))
}

/// Takes its old copy from a metalogger that a restore has stopped and not started again; the copy is saved first.
///
/// mfsmetalogger downloads all metadata when it starts, but appends to the changelogs it has, whatever their last number is, and keeps older
/// metadata (masterconn.c, masterconn_metachanges_log). Behind changes that were given up this makes two histories with the same numbers: a
/// restore refuses such a copy, or takes the older history, which reaches further. The mark may be that of a restore that has ended without
/// this node, or changed nothing. Then a new copy is as good, so the mark is no reason to refuse the start.
pub fn start_over(view: &View) -> Option<Action> {
    let run = view.facts.files.content(layout::RESTORE_UNDER_WAY).map(str::trim).filter(|run| !run.is_empty())?;
    let work = format!("{}/{run}", layout::RESTORE_DIR);
    let argv = program::call(["metadata", "afresh", &work, layout::METALOGGER_UNIT, layout::metalogger_dir(view.node)]);
    let (vip, port) = (view.cluster.vip.address.to_string(), layout::port_for_metaloggers(view.cluster).to_string());
    let action = Action::run(format!("save moosefs-metalogger's copy from before the restore {run}, and begin a new one"), argv);
    // Without a master to download from, the old copy may be the best there is.
    Some(action.within(DOWNLOAD).require(format!("a master serves at {vip}"), script(ANSWERS, &[vip, port])))
}

/// Whether the active master serves a file system that it has not saved once: such a one is discarded by metaloggers.
fn nothing_to_download(view: &View) -> bool {
    let active = facts_of(view.state, &view.active().name);
    active.is_some_and(|f| f.moosefs.runs("mfsmaster") && f.moosefs.data.headers.get("metadata.mfs.back") == Some(&Header::Fresh))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::Otherwise;
    use crate::step::testing::{World, actions, argv, in_order, run, saved, show, titles};

    fn up(world: &mut World) {
        world.unit("node1", layout::METALOGGER_UNIT, "active", "enabled");
        world.dir("node1", layout::DATA_DIR, 0o750);
    }

    #[test]
    fn the_file_then_nothing() {
        let mut world = World::new();
        world.node("node1").metalogger.insert("META_DOWNLOAD_FREQ".into(), "2".into());
        insta::assert_snapshot!(show(&world.act("node1", config)));
        assert!(matches!(world.plan("node1", config), Outcome::Unchanged(_)));
    }

    #[test]
    fn half_a_line_at_the_end_of_the_changelog_goes_before_a_start() {
        let trim = DROP_IN.split('\'').nth(1).unwrap().replace("$$", "$");
        assert!(DROP_IN.ends_with(&format!("' trim {}/changelog_ml.0.mfs\n", layout::DATA_DIR)));
        let log = tempfile::NamedTempFile::new().unwrap();
        for (before, runs, after) in [
            ("1: A\n2: B\n", false, "1: A\n2: B\n"),
            ("1: A\n2: B", false, "1: A\n"),
            ("1: A\n\0\0\0", false, "1: A\n"),
            ("1", false, ""),
            ("1: A\n2: B", true, "1: A\n2: B"),
        ] {
            std::fs::write(&log, before).unwrap();
            crate::fact::testing::printed(&format!("pidof() {{ {runs}; }}; set -- {}; {trim}", log.path().display()));
            assert_eq!(std::fs::read_to_string(&log).unwrap(), after, "{before:?}");
        }
    }

    #[test]
    fn it_is_started_waited_for_and_then_left_alone() {
        let mut world = World::new();
        let outcome = world.plan("node1", running);
        let copy = "wait until /var/lib/mfs/metadata_ml.mfs.back is there";
        assert_eq!(titles(&outcome), ["enable and start moosefs-metalogger", "wait until moosefs-metalogger runs", copy]);
        up(&mut world);
        let outcome = world.plan("node1", running);
        assert_eq!(titles(&outcome), ["restart moosefs-metalogger, which downloads metadata only when it starts", copy]);
        world.facts("node1").moosefs.metalogger.headers.insert(COPY.into(), saved(2, 1));
        assert!(matches!(world.plan("node1", running), Outcome::Unchanged(_)));
        world.pending.insert("moosefs-metalogger:reload".into());
        assert_eq!(titles(&world.plan("node1", running)), ["reload moosefs-metalogger"]);
        world.pending.insert("moosefs-metalogger:restart".into());
        let outcome = world.plan("node1", running);
        assert_eq!(titles(&outcome), ["restart moosefs-metalogger", "wait until moosefs-metalogger runs"]);
        assert_eq!(actions(&outcome)[0].clears, ["moosefs-metalogger:restart", "moosefs-metalogger:reload"]);
    }

    #[test]
    fn what_a_restore_has_stopped_starts_without_its_old_copy() {
        let mut world = World::new();
        world.facts("node1").moosefs.metalogger.headers.insert(COPY.into(), saved(2, 1));
        world.file("node1", layout::RESTORE_UNDER_WAY, "20261222T061200\n", 0o600);
        let outcome = world.plan("node1", running);
        let titles = titles(&outcome);
        in_order(
            &titles,
            &["begin a new one", "enable and start moosefs-metalogger", "wait until /var/lib/mfs/metadata_ml.mfs.back is there"],
        );
        let new_copy = &actions(&outcome)[0];
        let words = ["afresh", "/var/lib/mfsctl-restore/20261222T061200", "moosefs-metalogger.service", "/var/lib/mfs"];
        assert_eq!(argv(new_copy)[..2], [program::CALL, "metadata"]);
        assert_eq!(argv(new_copy)[2..], words);
        assert_eq!(new_copy.guards.first().map(|guard| guard.otherwise), Some(Otherwise::Stop));
        // The mark alone is nothing to do.
        up(&mut world);
        assert!(matches!(world.plan("node1", running), Outcome::Unchanged(_)));
    }

    #[test]
    fn a_listener_is_told_from_none() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let answers = || run(&script(ANSWERS, &["127.0.0.1", port.as_str()])).status.success();
        assert!(answers());
        drop(listener);
        assert!(!answers());
    }

    #[test]
    fn a_master_that_never_saved_is_not_waited_for() {
        let mut world = World::new();
        up(&mut world);
        world.runs("node1", "mfsmaster");
        world.facts("node1").moosefs.data.headers.insert("metadata.mfs.back".into(), Header::Fresh);
        assert!(matches!(world.plan("node1", running), Outcome::Unchanged(_)));
    }
}
