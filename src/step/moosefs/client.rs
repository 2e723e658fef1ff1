//! The steps that write a client's mounts to `/etc/fstab` and mount them. The entry point is
//! [`STEPS`].
//!
//! A password never appears in fstab or on a command line. It is kept in a separate options file
//! with mode 0600, which `mfscfgfile=` names. `mfsdelayedinit` lets the mount come up before the
//! master and connect later, so a boot without a master neither hangs nor loses the mount.

mod entry;
mod guard;
mod mount;
mod state;

use entry::mount_fstab_entry;
pub(in crate::step) use entry::{mount_fstab_entries, options_file_actions};
pub use mount::CHECK_MOUNT_RESPONDS;
use mount::mount_action_if_needed;
pub(in crate::step) use mount::{mount_action, remount_action, start_mount_actions};
pub(in crate::step) use state::has_no_outdated_password;
pub use state::{is_mount_served, mounts_lost_in_upgrade, was_mounted_with_directory};

use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{ClientMount, MountForm};
use crate::inventory::mount_option;
use crate::plural::format_count;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::{self, FstabBlock, FstabEntry};
use crate::step::config::managed_block;
use crate::step::moosefs::departure;
use crate::step::moosefs::unmount::unmount_action;
use crate::step::{ActionKind, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

/// The suffix of the marker for a mount that an upgrade has unmounted.
const UPGRADE_MARKER_SUFFIX: &str = ":upgrade";

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "client-files",
        description: "First mounts of MooseFS in fstab",
        plan: plan_client_files,
    },
    StepDefinition {
        name: "mount-guard",
        description: "Unmounted mount points accept no writes, and stale mounts are replaced",
        plan: |view| guard::plan_mount_guard(view).into(),
    },
    StepDefinition {
        name: "client-mounts",
        description: "Mounts of MooseFS, in fstab and now",
        plan: |view| plan_client_mounts(view).into(),
    },
];

/// Plans `client-files`: writes the configuration of a client that has no managed mounts yet. This
/// needs no master, so it can run while the master starts.
fn plan_client_files(view: &StepView) -> StepOutcome {
    let node = departure::node_after_departures(view);
    let view = &StepView { node: &node, ..*view };
    if !is_new_client(view) {
        return StepOutcome::Unchanged(
            "these files change together with the mounts, when the master serves".to_owned(),
        );
    }
    StepOutcome::from_result(mount_config_actions(view), "no mounts in the inventory")
}

/// Returns whether the client has no managed block in `/etc/fstab` and none of its mounts is
/// mounted. Only then is there no existing mount that could, after a reboot, meet a master that
/// does not know its new password or directory yet.
fn is_new_client(view: &StepView) -> bool {
    let fstab = view.facts.files.content(moosefs_layout::FSTAB).unwrap_or_default();
    let block_begin = managed_block::begin_line(FstabBlock::ClientMounts.name());
    !fstab.lines().any(|line| line == block_begin)
        && !view.node.mounts.iter().any(|m| view.facts.client_mount(&m.path).is_some())
}

/// Plans `client-mounts`: updates the configuration of an existing client, and mounts or remounts
/// whatever differs from the inventory.
fn plan_client_mounts(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let node = departure::node_after_departures(view);
    let view = &StepView { node: &node, ..*view };
    let mut actions = if is_new_client(view) { Vec::new() } else { mount_config_actions(view)? };
    let present_mounts: Vec<&ClientMount> = view.node.mounts.iter().filter(|m| m.present).collect();
    let mounts_are = format_count(present_mounts.len(), "mount is");
    let new_markers: Vec<String> = actions
        .iter()
        .filter_map(HostAction::file)
        .flat_map(|file| &file.markers)
        .cloned()
        .collect();

    for mount in present_mounts {
        let is_mounted = view.facts.client_mount(&mount.path).is_some();
        if !(is_mounted && view.options.defers_remounts) {
            actions.extend(mount_action_if_needed(view, mount, &new_markers));
        }
    }
    actions.extend(clear_upgrade_markers_action(view));
    Ok(StepOutcome::from_actions(
        actions,
        format!("{mounts_are} in /etc/fstab, mounted, and answering"),
    ))
}

/// Returns the actions that unmount obsolete mounts and write the FUSE module list, the options
/// files and `/etc/fstab`. Mounts whose line changes get a remount marker.
fn mount_config_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let present_mounts: Vec<&ClientMount> = view.node.mounts.iter().filter(|m| m.present).collect();
    present_mounts
        .iter()
        .try_for_each(|mount| fstab::refuse_symlinked_mount_point(view, &mount.path))?;

    let entries = mount_fstab_entries(view);
    // An earlier step handles the mounts that the operator asked to unmount, and checks who is
    // using them.
    let is_unmounted_earlier = |path: &String| {
        !view.options.unmount.paths.is_empty() && view.options.unmount.covers(&view.node.name, path)
    };
    let mut actions: Vec<HostAction> = obsolete_mount_points(view)
        .iter()
        .filter(|path| view.facts.client_mount(path).is_some() && !is_unmounted_earlier(path))
        .map(|path| unmount_action(path, false))
        .collect();

    if !present_mounts.is_empty() {
        let content = "# Written by mfsctl: mounts of MooseFS need it at boot.\nfuse\n";
        actions.extend(file::ensure_file(
            view,
            ManagedFile::new(moosefs_layout::FUSE_MODULE, content),
        )?);
    }

    actions.extend(options_file_actions(view)?);
    let fstab = view.facts.files.content(moosefs_layout::FSTAB).unwrap_or_default();
    actions.extend(remove_dropped_options_files(view, fstab));
    let mounted: Vec<String> = fstab.lines().map(mount_option::strip_deferred_options).collect();
    let is_there = |entry: &FstabEntry| {
        mounted.contains(&mount_option::strip_deferred_options(&entry.to_line()))
    };

    // Both forms of a line produce the same mount.
    let differs = |mount: &ClientMount| {
        ![MountForm::Classic, MountForm::Nfs]
            .iter()
            .any(|form| is_there(&mount_fstab_entry(view, mount, *form)))
    };
    let changed: Vec<String> =
        present_mounts.iter().filter(|m| differs(m)).map(|m| remount_marker(&m.path)).collect();
    let mut fstab_write = fstab::ensure_block(view, FstabBlock::ClientMounts, &entries)?;

    if let Some(ActionKind::Write(write)) = fstab_write.as_mut().map(|a| &mut a.kind) {
        write.markers.extend(changed);
    }
    let fstab_changes = fstab_write.is_some();
    actions.extend(fstab_write);
    actions.extend(fstab::reload_systemd_if_changed(view, fstab_changes));
    Ok(actions)
}

/// Returns the actions that remove the passwords of mounts that the inventory no longer has.
fn remove_dropped_options_files(view: &StepView, fstab: &str) -> Vec<HostAction> {
    let mut dropped = obsolete_mount_points(view);
    dropped.retain(|path| view.node.mounts.iter().all(|mount| mount.path != *path));

    let mounts = dropped.into_iter().map(ClientMount::with_defaults);
    let files = mounts.map(|mount| moosefs_layout::mount_options_path(&mount));
    files
        .filter(|file| fstab.contains(file))
        .map(|file| entry::remove_options_file(&file))
        .collect()
}

/// Returns the marker which records that the mount at `path` must be remounted.
fn remount_marker(path: &str) -> String {
    format!("mount-{}:remount", moosefs_layout::escape_mount_point(path))
}

/// Returns the marker that is set from when an upgrade unmounts `path` until it is mounted again.
pub(in crate::step) fn upgrade_marker(path: &str) -> String {
    format!("mount-{}{UPGRADE_MARKER_SUFFIX}", moosefs_layout::escape_mount_point(path))
}

/// Returns the action that clears all pending upgrade markers, or `None` if there are none. It runs
/// after all of the inventory's mounts have been mounted.
fn clear_upgrade_markers_action(view: &StepView) -> Option<HostAction> {
    let markers: Vec<&String> = view
        .pending_markers
        .iter()
        .filter(|marker| marker.starts_with("mount-") && marker.ends_with(UPGRADE_MARKER_SUFFIX))
        .collect();
    let action = HostAction::run("record that no mount is missing after the upgrade", ["true"]);
    (!markers.is_empty()).then(|| markers.into_iter().fold(action, HostAction::clears_marker))
}

/// Returns the mount points that must not be mounted: those marked absent, and those of managed
/// fstab lines that the inventory no longer has.
fn obsolete_mount_points(view: &StepView) -> Vec<String> {
    let listed = |path: &str| view.node.mounts.iter().any(|m| m.path == path);
    let fstab = view.facts.files.content(moosefs_layout::FSTAB).unwrap_or_default();
    let begin = managed_block::begin_line(FstabBlock::ClientMounts.name());
    let end = managed_block::end_line(FstabBlock::ClientMounts.name());
    let managed_lines = fstab.lines().skip_while(|l| *l != begin).skip(1).take_while(|l| *l != end);
    let dropped = managed_lines
        .filter_map(|l| l.split(' ').nth(1))
        .map(crate::fact::mount::unescape_octal)
        .filter(|path| !listed(path));
    let absent = view.node.mounts.iter().filter(|m| !m.present).map(|m| m.path.clone());
    absent.chain(dropped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::FilesystemSpace;
    use crate::step::testing::{StepFixture, action_titles, planned_actions, render_outcome};

    /// Plans `client-files` and `client-mounts` as a playbook does, so that the second sees the
    /// markers of the first.
    pub(super) fn plan_both_client_steps(view: &StepView) -> StepOutcome {
        let files = plan_client_files(view);
        let new_markers = planned_actions(&files)
            .iter()
            .filter_map(HostAction::file)
            .flat_map(|file| &file.markers)
            .cloned();
        let pending = view.pending_markers.iter().cloned().chain(new_markers).collect();
        match (
            &files,
            StepOutcome::from(super::plan_client_mounts(&StepView {
                pending_markers: &pending,
                ..*view
            })),
        ) {
            (StepOutcome::Refused(_), _) => files,
            (_, StepOutcome::Unchanged(reason)) => {
                StepOutcome::from_actions(planned_actions(&files).to_vec(), reason)
            }
            (_, mounts) => {
                StepOutcome::Actions([planned_actions(&files), planned_actions(&mounts)].concat())
            }
        }
    }

    /// Returns the reference cluster with an `/etc/fstab` on node6 that has no MooseFS mount.
    pub(super) fn unconfigured_client() -> StepFixture {
        let mut world = StepFixture::new();
        world.resurvey();
        world.set_file(
            "node6",
            moosefs_layout::FSTAB,
            "UUID=1f4c / ext4 errors=remount-ro 0 1\n",
            0o644,
        );
        world
    }

    fn add_responding_mount(world: &mut StepFixture, path: &str) {
        world.add_mount("node6", "mfs#mfsmaster:9421", path, "fuse");
        world
            .facts_mut("node6")
            .moosefs
            .mount_space
            .insert(path.into(), Some(FilesystemSpace::default()));
    }

    /// Returns a cluster in which node6 is configured and mounted, so that nothing is left to plan.
    pub(super) fn provisioned_client() -> StepFixture {
        let mut world = unconfigured_client();
        world.plan_and_apply("node6", plan_both_client_steps);
        add_responding_mount(&mut world, "/mnt/mfs");
        assert!(matches!(world.plan("node6", plan_both_client_steps), StepOutcome::Unchanged(_)));
        world
    }

    #[test]
    fn both_mount_forms_keep_the_password_out_of_fstab() {
        let mut world = unconfigured_client();
        let other = ClientMount {
            path: "/mnt/business1".into(),
            folder: "/business1".into(),
            port: 9521,
            options: vec!["ro".into(), "noatime".into()],
            password: None,
            form: MountForm::Nfs,
            present: true,
        };

        world.node_mut("node6").mounts.push(other.clone());
        world.node_mut("node6").mounts.push(ClientMount {
            path: "/mnt/c".into(),
            form: MountForm::Classic,
            ..other
        });
        world.resurvey();

        let outcome = world.plan("node6", plan_both_client_steps);
        let files: Vec<HostAction> =
            planned_actions(&outcome).iter().filter(|a| a.file().is_some()).cloned().collect();
        insta::assert_snapshot!(render_outcome(&StepOutcome::Actions(files)));

        let now: Vec<&str> =
            action_titles(&outcome).into_iter().filter(|t| t.starts_with("mount ")).collect();
        assert_eq!(now, ["mount /mnt/mfs", "mount /mnt/business1", "mount /mnt/c"]);
    }

    #[test]
    fn only_the_changed_mount_is_remounted() {
        let mut world = provisioned_client();
        let mut second = world.node_mut("node6").mounts[0].clone();
        second.path = "/mnt/second".into();
        world.node_mut("node6").mounts.push(second);
        world.resurvey();

        let outcome = world.plan_and_apply("node6", plan_both_client_steps);
        let mounts: Vec<&str> = action_titles(&outcome)
            .into_iter()
            .filter(|title| title.starts_with("mount "))
            .collect();
        assert_eq!(mounts, ["mount /mnt/second"]);

        add_responding_mount(&mut world, "/mnt/second");
        world.node_mut("node6").mounts[0].password =
            Some(crate::inventory::secret::Secret::new("changed"));
        let outcome = world.plan_and_apply("node6", plan_both_client_steps);
        assert_eq!(
            action_titles(&outcome),
            ["change /etc/mfs/mounts/mnt-mfs.cfg", "mount /mnt/mfs again, with its new options"]
        );
        assert_eq!(planned_actions(&outcome)[1].cleared_markers, ["mount-mnt-mfs:remount"]);

        world.pending_markers.insert("mount-mnt-mfs:remount".into());
        assert_eq!(
            action_titles(&world.plan("node6", plan_both_client_steps)),
            ["mount /mnt/mfs again, with its new options"]
        );
    }

    #[test]
    fn a_deferred_remount_does_not_hold_back_the_configuration() {
        let mut world = provisioned_client();
        world.options.defers_remounts = true;
        world.node_mut("node6").mounts[0].password =
            Some(crate::inventory::secret::Secret::new("changed"));

        let outcome = world.plan("node6", plan_both_client_steps);
        assert_eq!(action_titles(&outcome), ["change /etc/mfs/mounts/mnt-mfs.cfg"]);
        assert_eq!(planned_actions(&outcome)[0].file().unwrap().markers, ["mount-mnt-mfs:remount"]);
    }

    #[test]
    fn provisioning_clears_upgrade_markers() {
        let mut world = provisioned_client();
        world.pending_markers.insert(upgrade_marker("/mnt/mfs"));
        let outcome = world.plan("node6", plan_both_client_steps);
        assert_eq!(
            (
                planned_actions(&outcome).len(),
                planned_actions(&outcome)[0].cleared_markers.as_slice()
            ),
            (1, [upgrade_marker("/mnt/mfs")].as_slice())
        );
        world.facts_mut("node6").mounts.mounted.clear();
        let outcome = world.plan("node6", plan_both_client_steps);
        assert_eq!(action_titles(&outcome)[0], "mount /mnt/mfs", "first it is mounted");
        assert_eq!(planned_actions(&outcome).len(), 2);
    }

    #[test]
    fn mount_source_with_a_subdirectory_matches_the_inventory() {
        let mut world = provisioned_client();
        world.facts_mut("node6").mounts.mounted[0].source = "mfs#mfsmaster:9421/business1".into();
        world.node_mut("node6").mounts[0].folder = "/business1".into();
        world.apply_and_assert_converged("node6", plan_both_client_steps);
    }

    #[test]
    fn absent_and_dropped_mounts_are_unmounted_and_forgotten() {
        let mut world = provisioned_client();
        world.node_mut("node6").mounts[0].present = false;
        let outcome = world.plan("node6", plan_both_client_steps);
        assert_eq!(
            action_titles(&outcome)[..2],
            ["unmount /mnt/mfs", "remove /etc/mfs/mounts/mnt-mfs.cfg"]
        );
        assert!(
            render_outcome(&outcome).contains("/mnt-mfs.cfg.mfsctl-previous\n"),
            "it may have a password that is still valid"
        );
        assert!(
            render_outcome(&outcome).contains("change /etc/fstab")
                && !render_outcome(&outcome).contains("| mfsmount")
        );

        world.node_mut("node6").mounts.clear();
        assert_eq!(
            action_titles(&world.plan("node6", plan_both_client_steps))[0],
            "unmount /mnt/mfs"
        );
    }

    #[test]
    fn changing_the_fstab_form_does_not_remount() {
        let mut world = provisioned_client();
        world.node_mut("node6").mounts[0].form = MountForm::Nfs;
        let outcome = world.plan("node6", plan_both_client_steps);
        assert!(render_outcome(&outcome).contains("/mnt/mfs moosefs "));
        assert!(
            !action_titles(&outcome).iter().any(|title| title.starts_with("mount ")),
            "{:?}",
            action_titles(&outcome)
        );
    }
}
