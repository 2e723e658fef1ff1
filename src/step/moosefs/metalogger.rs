//! The steps that configure and start metaloggers, and wait until they have downloaded a copy of
//! the metadata. The entry point is [`STEPS`].

use std::time::Duration;

use serde_json::json;

use crate::fact::moosefs::MetadataHeader;
use crate::fact::node_program;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::step::action::UnitOperation;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon::{self, script_command};
use crate::step::moosefs::daemon_config::{self, MooseFsDaemon};
use crate::step::moosefs::departure;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of};

const DROP_IN_TEMPLATE: &str =
    include_str!("../../../playbooks/files/mfs-metalogger-drop-in.conf.j2");
const WAIT_FOR_COPY_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-wait-copy.sh");
/// Succeeds if a TCP connection to the address `$1` and the port `$2` can be opened.
const CHECK_PORT_OPEN: &str = r#"timeout 5 bash -c 'exec 3<>"/dev/tcp/$1/$2"' mfsctl "$@""#;
/// The file in which a metalogger stores a complete download.
const METADATA_COPY_FILE: &str = "metadata_ml.mfs.back";
/// How many rotated changelogs a metalogger keeps, unless the inventory sets `BACK_LOGS`.
const DEFAULT_BACK_LOGS: &str = "50";
/// How long a download may make no progress, including one restart.
const DOWNLOAD_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a whole download may take. 50 GB at 10 MB/s take an hour and a half.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(7200);

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "metalogger-config",
        description: "mfsmetalogger.cfg",
        plan: plan_metalogger_config,
    },
    StepDefinition {
        name: "metalogger-running",
        description: "The metalogger runs, also after a boot, and has a copy of the metadata",
        plan: plan_metalogger_running,
    },
];

/// Plans `metalogger-config`: writes `mfsmetalogger.cfg` and the systemd drop-in.
fn plan_metalogger_config(view: &StepView) -> StepOutcome {
    let actions = metalogger_cfg_action(view)
        .and_then(|cfg| Ok(cfg.into_iter().chain(drop_in_action(view)?)));
    StepOutcome::from_result(actions, "mfsmetalogger.cfg is correct")
}

/// Returns the action that writes the systemd drop-in, or `None` if the file is up to date.
fn drop_in_action(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let configured = view.node.metalogger.get("BACK_LOGS").filter(|n| n.parse::<u32>().is_ok());
    let context = json!({ "back_logs": configured.map_or(DEFAULT_BACK_LOGS, String::as_str) });
    let content =
        template::render_template("mfs-metalogger-drop-in.conf.j2", DROP_IN_TEMPLATE, context)?;

    let drop_in = ManagedFile::new(moosefs_layout::METALOGGER_DROP_IN, content)
        .with_marker("moosefs-metalogger:daemon-reload");
    file::ensure_file(view, drop_in)
}

/// Returns the action that writes `mfsmetalogger.cfg`, or `None` if the file is up to date.
pub fn metalogger_cfg_action(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let port = moosefs_layout::port_for_metaloggers(view.cluster).to_string();
    // An hourly download keeps the copy close to the retained changelogs, and a fast reconnect
    // keeps it so after a failover.
    let mut defaults = vec![
        ("DATA_PATH", moosefs_layout::DATA_DIR),
        ("MASTER_HOST", view.cluster.vip.name.as_str()),
        ("MASTER_RECONNECTION_DELAY", "1"),
        ("META_DOWNLOAD_FREQ", "1"),
        ("BACK_META_KEEP_PREVIOUS", "3"),
        ("BACK_LOGS", DEFAULT_BACK_LOGS),
    ];

    if port != "9419" {
        defaults.push(("MASTER_PORT", &port));
    }
    let file = daemon_config::render_daemon_config(
        view,
        MooseFsDaemon::Metalogger,
        &defaults,
        &view.node.metalogger,
    )?;
    file::ensure_file(view, file.with_mode(0o644).with_owner("root", "root"))
}

/// Plans `metalogger-running`: enables and starts the metalogger, and waits for its first download
/// if it has no copy of the metadata.
fn plan_metalogger_running(view: &StepView) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    if let Some(refusal) = daemon::refusal_if_masked(view, moosefs_layout::METALOGGER_UNIT) {
        return StepOutcome::Refused(refusal);
    }

    let dir = moosefs_layout::metalogger_dir(view.node);
    let mut actions = daemon::ensure_running_actions(view, moosefs_layout::METALOGGER_UNIT);
    let start =
        actions.iter().position(|action| action.unit_operation() == Some(UnitOperation::Start));
    let new_copy = start.and_then(|index| Some((index, discard_pre_restore_copy_action(view)?)));
    let has_copy = new_copy.is_none()
        && matches!(
            view.facts.moosefs.metalogger.headers.get(METADATA_COPY_FILE),
            Some(MetadataHeader::Saved { .. })
        );

    if let Some((index, action)) = new_copy {
        actions.insert(index, action);
    }
    if daemon::starts_unit(&actions) {
        actions.push(daemon::wait_for_unit_action(moosefs_layout::METALOGGER_UNIT, None));
    }
    if !has_copy {
        if actions.is_empty() && has_nothing_to_download(view) {
            return StepOutcome::Unchanged(
                "the metalogger runs; the master has not saved metadata yet, so there is nothing \
                 to download"
                    .to_owned(),
            );
        }

        if !daemon::starts_unit(&actions) {
            let title = "restart moosefs-metalogger, which downloads metadata only when it starts";
            actions.push(
                HostAction::run(title, ["systemctl", "restart", moosefs_layout::METALOGGER_UNIT])
                    .with_unit_operation(UnitOperation::Restart),
            );
        }

        let seconds = DOWNLOAD_STALL_TIMEOUT.as_secs().to_string();
        let wait =
            script_command(WAIT_FOR_COPY_SCRIPT, &[moosefs_layout::METALOGGER_UNIT, dir, &seconds]);
        actions.push(
            HostAction::run(format!("wait until {dir}/{METADATA_COPY_FILE} exists"), wait)
                .with_timeout(DOWNLOAD_TIMEOUT),
        );
    }
    StepOutcome::from_actions(actions, format!("the metalogger runs and has a copy in {dir}"))
}

/// Returns the action that backs up and then deletes the old copy of a metalogger which a restore
/// has stopped and not started again. Returns `None` if the node records no unfinished restore.
///
/// mfsmetalogger downloads all metadata when it starts, but it keeps older metadata and appends to
/// its existing changelogs whatever their last number is (masterconn.c,
/// `masterconn_metachanges_log`). If a restore has discarded changes, that creates two histories
/// with the same numbers. A later restore then refuses the copy, or picks the older history because
/// it reaches further.
///
/// The marker may also stem from a restore that ended without this node, or that changed nothing. A
/// new copy is just as good then, so the marker is no reason to refuse the start.
pub fn discard_pre_restore_copy_action(view: &StepView) -> Option<HostAction> {
    let run_id = view
        .facts
        .files
        .content(moosefs_layout::RESTORE_IN_PROGRESS_FILE)
        .map(str::trim)
        .filter(|run_id| !run_id.is_empty())?;
    let work_dir = format!("{}/{run_id}", moosefs_layout::RESTORE_DIR);
    let argv = node_program::node_program_call([
        "metadata",
        "afresh",
        &work_dir,
        moosefs_layout::METALOGGER_UNIT,
        moosefs_layout::metalogger_dir(view.node),
    ]);

    let vip = view.cluster.vip.address.to_string();
    let port = moosefs_layout::port_for_metaloggers(view.cluster).to_string();
    let action = HostAction::run(
        format!(
            "save moosefs-metalogger's copy from before the restore {run_id}, and begin a new one"
        ),
        argv,
    );

    // Without a master to download from, the old copy may be the best there is.
    Some(action.with_timeout(DOWNLOAD_TIMEOUT).require(
        format!("a master serves at {vip}"),
        script_command(CHECK_PORT_OPEN, &[vip, port]),
    ))
}

/// Returns whether the active master serves a new file system that it has never saved. Metaloggers
/// discard such metadata.
fn has_nothing_to_download(view: &StepView) -> bool {
    let active = facts_of(view.state, &view.active_master().name);
    active.is_some_and(|f| {
        f.moosefs.is_running("mfsmaster")
            && f.moosefs.data.headers.get("metadata.mfs.back") == Some(&MetadataHeader::Fresh)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::GuardFailurePolicy;
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, assert_in_order, planned_actions, render_outcome,
        run_locally, saved_metadata_header,
    };

    fn set_metalogger_running(world: &mut StepFixture) {
        world.set_unit("node1", moosefs_layout::METALOGGER_UNIT, "active", "enabled");
        world.set_directory("node1", moosefs_layout::DATA_DIR, 0o750);
    }

    #[test]
    fn config_files_are_written_once() {
        let mut world = StepFixture::new();
        world.node_mut("node1").metalogger.insert("META_DOWNLOAD_FREQ".into(), "2".into());
        insta::assert_snapshot!(render_outcome(
            &world.plan_and_apply("node1", plan_metalogger_config)
        ));
        assert!(matches!(world.plan("node1", plan_metalogger_config), StepOutcome::Unchanged(_)));
    }

    /// Returns the script of the drop-in's command `name`.
    fn script_before_start(name: &str) -> String {
        let arguments = format!("' {name} {}", moosefs_layout::DATA_DIR);
        let line = DROP_IN_TEMPLATE.lines().find(|line| line.contains(&arguments)).unwrap();
        line.split('\'').nth(1).unwrap().replace("$$", "$")
    }

    #[test]
    fn a_metalogger_starts_with_its_changes_and_without_a_current_changelog() {
        let directory = tempfile::tempdir().unwrap();
        let logs = [0, 1, 2, 3].map(|age| directory.path().join(format!("changelog_ml.{age}.mfs")));
        for (log, text) in logs.iter().zip(["3: C\n", "2: B\n", "1: A\n"]) {
            std::fs::write(log, text).unwrap();
        }

        for _start in 0..2 {
            crate::fact::testing::run_shell(&format!(
                "pidof() {{ false; }}; set -- {} 2; {}",
                directory.path().display(),
                script_before_start("rotate")
            ));
            let contents = logs.each_ref().map(|log| std::fs::read_to_string(log).ok());
            assert_eq!(contents, [None, Some("3: C\n".into()), Some("2: B\n".into()), None]);
        }
    }

    #[test]
    fn incomplete_last_changelog_line_is_trimmed_before_a_start() {
        let trim = script_before_start("trim");
        let directory = tempfile::tempdir().unwrap();
        let logs = [0, 1, 50].map(|age| directory.path().join(format!("changelog_ml.{age}.mfs")));
        for (before, runs, after) in [
            ("1: A\n2: B\n", false, "1: A\n2: B\n"),
            ("1: A\n2: B", false, "1: A\n"),
            ("1: A\n\0\0\0", false, "1: A\n"),
            ("1", false, ""),
            ("1: A\n2: B", true, "1: A\n2: B"),
        ] {
            for log in &logs {
                std::fs::write(log, before).unwrap();
            }
            crate::fact::testing::run_shell(&format!(
                "pidof() {{ {runs}; }}; set -- {}; {trim}",
                directory.path().display()
            ));
            for log in &logs {
                assert_eq!(std::fs::read_to_string(log).unwrap(), after, "{log:?}: {before:?}");
            }
        }
    }

    #[test]
    fn metalogger_is_started_awaited_and_then_left_alone() {
        let mut world = StepFixture::new();
        let outcome = world.plan("node1", plan_metalogger_running);
        let copy = "wait until /var/lib/mfs/metadata_ml.mfs.back exists";
        assert_eq!(
            action_titles(&outcome),
            ["enable and start moosefs-metalogger", "wait until moosefs-metalogger runs", copy]
        );

        set_metalogger_running(&mut world);
        let outcome = world.plan("node1", plan_metalogger_running);
        assert_eq!(
            action_titles(&outcome),
            ["restart moosefs-metalogger, which downloads metadata only when it starts", copy]
        );

        world
            .facts_mut("node1")
            .moosefs
            .metalogger
            .headers
            .insert(METADATA_COPY_FILE.into(), saved_metadata_header(2, 1));
        assert!(matches!(world.plan("node1", plan_metalogger_running), StepOutcome::Unchanged(_)));

        world.pending_markers.insert("moosefs-metalogger:reload".into());
        assert_eq!(
            action_titles(&world.plan("node1", plan_metalogger_running)),
            ["reload moosefs-metalogger"]
        );

        world.pending_markers.insert("moosefs-metalogger:restart".into());
        let outcome = world.plan("node1", plan_metalogger_running);
        assert_eq!(
            action_titles(&outcome),
            ["restart moosefs-metalogger", "wait until moosefs-metalogger runs"]
        );
        assert_eq!(
            planned_actions(&outcome)[0].cleared_markers,
            ["moosefs-metalogger:restart", "moosefs-metalogger:reload"]
        );
    }

    #[test]
    fn metalogger_stopped_by_a_restore_starts_without_its_old_copy() {
        let mut world = StepFixture::new();
        world
            .facts_mut("node1")
            .moosefs
            .metalogger
            .headers
            .insert(METADATA_COPY_FILE.into(), saved_metadata_header(2, 1));
        world.set_file(
            "node1",
            moosefs_layout::RESTORE_IN_PROGRESS_FILE,
            "20261222T061200\n",
            0o600,
        );

        let outcome = world.plan("node1", plan_metalogger_running);
        let titles = action_titles(&outcome);
        assert_in_order(
            &titles,
            &[
                "begin a new one",
                "enable and start moosefs-metalogger",
                "wait until /var/lib/mfs/metadata_ml.mfs.back exists",
            ],
        );

        let new_copy = &planned_actions(&outcome)[0];
        let words = [
            "afresh",
            "/var/lib/mfsctl-restore/20261222T061200",
            "moosefs-metalogger.service",
            "/var/lib/mfs",
        ];
        assert_eq!(action_argv(new_copy)[..2], [node_program::PLACEHOLDER_COMMAND, "metadata"]);
        assert_eq!(action_argv(new_copy)[2..], words);
        assert_eq!(
            new_copy.guards.first().map(|guard| guard.on_failure),
            Some(GuardFailurePolicy::Stop)
        );

        // The marker alone causes no action on a running metalogger.
        set_metalogger_running(&mut world);
        assert!(matches!(world.plan("node1", plan_metalogger_running), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn port_check_distinguishes_open_and_closed_ports() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let answers = || {
            run_locally(&script_command(CHECK_PORT_OPEN, &["127.0.0.1", port.as_str()]))
                .status
                .success()
        };
        assert!(answers());
        drop(listener);
        assert!(!answers());
    }

    #[test]
    fn a_master_that_never_saved_is_not_waited_for() {
        let mut world = StepFixture::new();
        set_metalogger_running(&mut world);
        world.add_process("node1", "mfsmaster");
        world
            .facts_mut("node1")
            .moosefs
            .data
            .headers
            .insert("metadata.mfs.back".into(), MetadataHeader::Fresh);
        assert!(matches!(world.plan("node1", plan_metalogger_running), StepOutcome::Unchanged(_)));
    }
}
