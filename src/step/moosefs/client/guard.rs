//! Installs `mfs-mount-guard`, which keeps programs from writing to an unmounted mount point, and
//! replaces a mount that the master refuses as stale. The entry point is [`plan_mount_guard`].

use node_files::PREVIOUS_SUFFIX;

use crate::fact::system::InitSystem;
use crate::inventory::layout::moosefs::{
    GUARDED_MOUNTS, MOUNT_GUARD_SCRIPT, MOUNT_GUARD_UNIT, MOUNT_GUARD_UNIT_FILE,
};
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::{daemon, departure};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

const SCRIPT: &str = include_str!("../../../../playbooks/files/mfs-mount-guard");
const SERVICE: &str = include_str!("../../../../playbooks/files/mfs-mount-guard.service");
const RESTART_MARKER: &str = "mfs-mount-guard:restart";
const RELOAD_MARKER: &str = "mfs-mount-guard:daemon-reload";

/// Plans `mount-guard`: runs the guard for the mounts that the node keeps, or removes it.
pub(super) fn plan_mount_guard(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if view.facts.system.init != InitSystem::Systemd {
        return Ok(StepOutcome::Unchanged("the guard needs systemd".to_owned()));
    }
    let node = departure::node_after_departures(view);
    let kept = node.mounts.iter().filter(|mount| mount.present && view.options.removal.is_none());
    let mut paths: Vec<&str> = kept.map(|mount| mount.path.as_str()).collect();
    paths.sort_unstable();

    let mut actions = Vec::from_iter(release_action(view, &paths));
    if paths.is_empty() {
        actions.extend(removal_actions(view));
        return Ok(StepOutcome::from_actions(actions, "no mounts to guard"));
    }

    let list = format!("# Written by mfsctl.\n{}\n", paths.join("\n"));
    let files = [
        ManagedFile::new(MOUNT_GUARD_SCRIPT, SCRIPT).with_mode(0o755),
        ManagedFile::new(GUARDED_MOUNTS, list),
        ManagedFile::new(MOUNT_GUARD_UNIT_FILE, SERVICE).with_marker(RELOAD_MARKER),
    ];
    let files = files.into_iter().map(|file| file.with_marker(RESTART_MARKER)).collect();
    actions.extend(file::ensure_files(view, files)?);

    let written = actions.iter().filter_map(HostAction::file).flat_map(|file| &file.markers);
    let pending = view.pending_markers.iter().chain(written).cloned().collect();
    let view = StepView { pending_markers: &pending, ..*view };
    actions.extend(daemon::ensure_running_actions(&view, MOUNT_GUARD_UNIT));
    Ok(StepOutcome::from_actions(actions, "the guard runs"))
}

/// Returns the action that makes the former mount points writable again.
fn release_action(view: &StepView, kept: &[&str]) -> Option<HostAction> {
    let guarded = view.facts.files.content(GUARDED_MOUNTS)?.lines();
    let dropped =
        Vec::from_iter(guarded.filter(|line| line.starts_with('/') && !kept.contains(line)));

    let command = [&[MOUNT_GUARD_SCRIPT, "release"][..], &dropped].concat();
    (!dropped.is_empty() && file::path_exists(view.facts, MOUNT_GUARD_SCRIPT))
        .then(|| HostAction::run(format!("allow writes to {}", dropped.join(", ")), command))
}

/// Returns the actions that stop the guard and delete its files.
fn removal_actions(view: &StepView) -> Vec<HostAction> {
    let files = [MOUNT_GUARD_UNIT_FILE, GUARDED_MOUNTS, MOUNT_GUARD_SCRIPT];
    if !files.iter().any(|path| file::path_exists(view.facts, path)) {
        return Vec::new();
    }

    let paths =
        files.iter().flat_map(|path| [format!("{path}{PREVIOUS_SUFFIX}"), (*path).to_owned()]);
    let remove = ["rm", "-f", "--"].map(str::to_owned).into_iter().chain(paths);
    vec![
        HostAction::run(
            "stop mfs-mount-guard",
            daemon::disable_and_stop_command(&[MOUNT_GUARD_UNIT]),
        ),
        HostAction::run("remove mfs-mount-guard", remove)
            .clears_marker(RESTART_MARKER)
            .clears_marker(RELOAD_MARKER),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, action_titles};

    fn plan(view: &StepView) -> StepOutcome {
        plan_mount_guard(view).into()
    }

    #[test]
    fn the_guard_looks_for_the_reply_that_the_master_sends() {
        let reply = u32::from_be_bytes(*b"STAL");
        let library = include_str!("../../../../crates/group-commit/src/control.rs");

        assert!(library.contains(r#"STALE_MOUNT_REPLY: u32 = u32::from_be_bytes(*b"STAL")"#));
        assert!(SCRIPT.contains(&format!("(bad answer: {reply})")));
    }

    #[test]
    fn a_former_mount_point_becomes_writable_again() {
        let mut world = StepFixture::new();
        world.resurvey();
        world.plan_and_apply("node6", plan);

        world.node_mut("node6").mounts[0].path = "/mnt/other".into();
        let moved = world.plan_and_apply("node6", plan);
        assert_eq!(action_titles(&moved)[0], "allow writes to /mnt/mfs");

        world.node_mut("node6").mounts.clear();
        assert_eq!(
            action_titles(&world.plan("node6", plan)),
            ["allow writes to /mnt/other", "stop mfs-mount-guard", "remove mfs-mount-guard"]
        );
    }
}
