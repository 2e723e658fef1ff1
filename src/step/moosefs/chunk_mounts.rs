//! Records which file system each data directory belongs on, so that an empty mount point is never
//! filled with chunks.
//!
//! File systems are mounted not only by `/etc/fstab`, but also by ZFS, mount units and scripts, so
//! the node keeps its own list. Plans and `status` read it through the entry point
//! [`is_file_system_missing`], and a script applies the same rule before every start of the
//! chunkserver.

use std::collections::BTreeSet;

use crate::fact::HostFacts;
use crate::inventory::disk_line::DiskLine;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::moosefs::{CHUNK_MOUNTS, CHUNKSERVER_UNIT, HDD_CFG, PROTECT_SCRIPT};
use crate::inventory::model::{ChunkDisk, Node, relative_path};
use crate::step::StepView;
use crate::step::config::file::ManagedFile;
use crate::step::config::fstab::is_same_mount_point;
use crate::step::moosefs::instances;

const PROTECT: &str = include_str!("../../../playbooks/files/mfs-protect-mount-points.sh");
const HEADER: &str = "# Written by mfsctl: each data directory of the chunkserver, and the mount \
                      point that it belongs on.\n";

/// Returns the directory that a line of `mfshdd.cfg` (`[mark]PATH [limit]`) names, or `None` for a
/// blank line or a comment.
pub fn parse_hdd_line_path(line: &str) -> Option<&str> {
    DiskLine::parse(line).map(|line| line.path)
}

/// Parses `DIRECTORY MOUNT_POINT`. No name in a data directory ends with a space, so the mount point
/// begins at the first slash after one.
fn parse_entry(line: &str) -> Option<(&str, &str)> {
    let end = line.find(" /")?;
    Some((&line[..end], &line[end + 1..]))
}

/// Returns the mount point that the node has recorded for a data directory.
pub fn recorded_mount<'a>(facts: &'a HostFacts, path: &str) -> Option<&'a str> {
    let mut entries = facts.files.content(CHUNK_MOUNTS)?.lines().filter_map(parse_entry);
    entries.find(|(directory, _)| is_same_mount_point(directory, path)).map(|(_, mount)| mount)
}

/// Returns a data directory's path with symbolic links resolved, as the kernel's mount table has
/// it.
fn resolve_path<'a>(facts: &'a HostFacts, path: &'a str) -> &'a str {
    facts.moosefs.resolved.get(path).map_or(path, String::as_str)
}

/// Returns the mount point that a data directory is on now.
pub fn current_mount<'a>(facts: &'a HostFacts, path: &str) -> &'a str {
    facts.mounts.containing_mount(resolve_path(facts, path)).map_or("/", |mount| &mount.target)
}

/// Returns whether a data directory is itself a mount point, with something mounted on it.
pub fn is_mount_point(facts: &HostFacts, path: &str) -> bool {
    current_mount(facts, path) == resolve_path(facts, path)
}

/// Returns whether the file system that holds a data directory's chunks is not mounted. A new,
/// empty file system in its place counts as a replaced disk, not as missing.
pub fn is_file_system_missing(facts: &HostFacts, path: &str) -> bool {
    if is_mount_point(facts, path) {
        return false;
    }
    let recorded = recorded_mount(facts, path);
    let current = current_mount(facts, path);
    let is_unmounted = |mount: &str| {
        mount.len() > current.len() && relative_path(resolve_path(facts, path), mount).is_some()
    };
    if recorded.is_some_and(is_unmounted) {
        return true;
    }

    // The record may be older than the mount, and earlier releases kept none. A directory that was
    // in use has a lock file.
    match facts.moosefs.disks.get(path) {
        Some(directory) if directory.used => false,
        Some(directory)
            if recorded.is_none() && directory.owner == "mfs" && awaits_first_start(facts) =>
        {
            false
        }
        None if recorded == Some(current) && current != "/" => false,
        _ => {
            recorded.is_some()
                || (facts.files.content(CHUNK_MOUNTS).is_none() && was_configured(facts, path))
        }
    }
}

/// Returns whether a chunkserver has used the data directory, which then holds `.lock` or
/// `.metaid`.
fn has_lock_file(facts: &HostFacts, path: &str) -> bool {
    facts.moosefs.disks.get(path).is_some_and(|directory| directory.used)
}

/// Returns whether mfshdd.cfg was changed and the chunkserver has not read it yet.
fn awaits_first_start(facts: &HostFacts) -> bool {
    let name = CHUNKSERVER_UNIT.trim_end_matches(".service");
    facts.pending.iter().any(|marker| marker.starts_with(name) && marker.ends_with(":reload"))
}

/// Returns whether the directory is listed in an `mfshdd.cfg` that mfsctl wrote, or that a
/// chunkserver has already run with.
fn was_configured(facts: &HostFacts, path: &str) -> bool {
    let text = facts.files.content(HDD_CFG).unwrap_or_default();
    // `doctor --fix` and administrators comment out a disk that is away, so that the chunkserver
    // starts without it.
    let is_listed = text
        .lines()
        .map(|line| line.trim_start().trim_start_matches('#'))
        .filter_map(parse_hdd_line_path)
        .any(|named| is_same_mount_point(named, path));
    is_listed && (text.contains(SIGNATURE) || facts.identity.server_id.is_some())
}

/// Returns whether `--overwrite` names the directory. It then starts empty on the file system that
/// it is currently on.
pub fn is_overwrite_allowed(view: &StepView, path: &str) -> bool {
    view.options.overwrite.contains(&format!("{}:{path}", view.node.name))
}

/// Returns `--overwrite` entries (`node:path`) for the directories that are added again after their
/// removal and are still on their recorded mount. Their chunks were moved away, so being empty is
/// no sign of a missing disk.
pub fn overwrite_entries_for_readded_disks(
    node: &Node,
    facts: &HostFacts,
    has_left: impl Fn(&str) -> bool,
) -> BTreeSet<String> {
    let is_in_place = |path: &str| {
        recorded_mount(facts, path).is_none_or(|mount| mount == current_mount(facts, path))
    };
    let paths =
        node.disks.iter().filter(|disk| disk.device.is_none()).map(|disk| disk.path.as_str());
    paths
        .filter(|path| has_left(path) && is_in_place(path))
        .map(|path| format!("{}:{path}", node.name))
        .collect()
}

/// Returns the mount point that a data directory belongs on from now on.
pub fn expected_mount<'a>(view: &StepView<'a>, disk: &'a ChunkDisk) -> &'a str {
    let facts = view.facts;
    let path = disk.path.as_str();
    if disk.device.is_some() && !has_lock_file(facts, path) {
        path
    } else if is_file_system_missing(facts, path) && !is_overwrite_allowed(view, path) {
        recorded_mount(facts, path).unwrap_or(path)
    } else {
        current_mount(facts, path)
    }
}

/// Returns the list of mount points, and the script that reads it before the chunkserver starts.
pub fn managed_files(view: &StepView) -> [ManagedFile; 2] {
    // A removal prepares no new directory. A directory that was removed keeps its line while the
    // inventory has it: it may be added again.
    let is_removal =
        view.options.departure.as_ref().is_some_and(|request| request.target_stage.is_some());
    let is_known = |path: &str| {
        recorded_mount(view.facts, path).is_some()
            || has_lock_file(view.facts, path)
            || is_file_system_missing(view.facts, path)
    };
    let is_prepared =
        |disk: &ChunkDisk| !is_removal && view.node.disks.iter().any(|used| used.path == disk.path);
    let node = view.cluster.node(&view.node.name).unwrap_or(view.node);
    let lines = node
        .disks
        .iter()
        .filter(|disk| is_known(&disk.path) || is_prepared(disk))
        .map(|disk| format!("{} {}\n", disk.path, expected_mount(view, disk)));
    let list: String = std::iter::once(HEADER.to_owned())
        .chain(lines)
        .chain(instances::record_lines(node))
        .collect();
    [
        ManagedFile::new(CHUNK_MOUNTS, list),
        ManagedFile::new(PROTECT_SCRIPT, PROTECT).with_mode(0o755),
    ]
}

/// Returns whether a data directory is recorded on a mount that mfsctl did not create. The list
/// must then outlive a cluster removal that keeps the data, because it is the only record of that
/// mount.
pub fn has_unmanaged_mount(view: &StepView) -> bool {
    let is_on_mount =
        |disk: &ChunkDisk| recorded_mount(view.facts, &disk.path).is_some_and(|mount| mount != "/");
    view.node.disks.iter().any(|disk| disk.device.is_none() && is_on_mount(disk))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::ChunkDirFacts;
    use crate::step::testing::{
        StepFixture, action_titles, expect_refusal, render_outcome, step_planner,
    };

    const PATH: &str = "/tank/chunks";

    /// Returns a cluster in which node3 was provisioned with its data directory on the mount point
    /// `mount`.
    fn provisioned_on(mount: &str) -> StepFixture {
        let mut world = StepFixture::new();
        let disk = &mut world.node_mut("node3").disks[0];
        disk.path = PATH.to_owned();
        disk.device = None;
        world.resurvey();
        world.add_mount("node3", "/dev/ubda", "/", "ext4");
        world.add_mount("node3", "tank", mount, "zfs");
        set_directory(&mut world, "mfs", true);
        world.apply_and_assert_converged("node3", step_planner("chunkserver-config"));
        world
    }

    fn set_directory(world: &mut StepFixture, owner: &str, used: bool) {
        world.facts_mut("node3").moosefs.disks.insert(
            PATH.into(),
            ChunkDirFacts { mode: 0o750, owner: owner.into(), used, ..ChunkDirFacts::default() },
        );
    }

    fn chunk_disks_plan_text(world: &StepFixture) -> String {
        render_outcome(&world.plan("node3", step_planner("chunk-disks")))
    }

    #[test]
    fn an_unmounted_file_system_is_missing_whatever_is_below_it() {
        for (mount, owner, used) in [
            (PATH, "root", false),
            (PATH, "mfs", false),
            (PATH, "mfs", true),
            ("/tank", "mfs", true),
        ] {
            let mut world = provisioned_on(mount);
            assert!(chunk_disks_plan_text(&world).starts_with("unchanged"));
            world.facts_mut("node3").mounts.mounted.pop();
            set_directory(&mut world, owner, used);
            let outcome = world.plan("node3", step_planner("chunk-disks"));
            assert!(
                expect_refusal(&outcome).found.contains(&format!("{mount} is not mounted")),
                "{outcome:?}"
            );
            assert!(
                render_outcome(&world.plan("node3", step_planner("chunkserver-config")))
                    .starts_with("unchanged"),
                "the record stays"
            );
        }
    }

    #[test]
    fn a_directory_that_became_empty_is_missing_without_a_record_of_its_mount() {
        let mut world = provisioned_on("/");
        set_directory(&mut world, "mfs", false);
        assert!(
            chunk_disks_plan_text(&world).starts_with("refused"),
            "it was moved to a file system of its own since"
        );

        world.facts_mut("node3").files.insert(CHUNK_MOUNTS, crate::fact::file::FileFact::Missing);
        assert!(
            chunk_disks_plan_text(&world).starts_with("refused"),
            "an earlier release provisioned it"
        );

        world.facts_mut("node3").pending.insert("moosefs-chunkserver:reload".into());
        assert!(
            chunk_disks_plan_text(&world).starts_with("- change the owner"),
            "that release was interrupted before the first start"
        );
    }

    #[test]
    fn a_directory_that_an_earlier_release_commented_out_is_still_missing() {
        let mut world = provisioned_on(PATH);
        world.facts_mut("node3").mounts.mounted.pop();
        set_directory(&mut world, "root", false);
        let files = &mut world.facts_mut("node3").files;
        files.insert(CHUNK_MOUNTS, crate::fact::file::FileFact::Missing);

        let Some(crate::fact::file::FileFact::Regular { content, meta }) =
            files.get(HDD_CFG).cloned()
        else {
            unreachable!()
        };

        files.insert(
            HDD_CFG,
            crate::fact::file::FileFact::Regular {
                content: content.replace(PATH, &format!("#{PATH}")),
                meta,
            },
        );
        assert!(chunk_disks_plan_text(&world).starts_with("refused"));
    }

    #[test]
    fn a_removed_directory_may_come_back_empty_unless_its_mount_is_missing() {
        let mut world = provisioned_on("/tank");
        set_directory(&mut world, "mfs", false);
        let emptied = |world: &StepFixture, has_left: bool| {
            let view = world.view("node3");
            overwrite_entries_for_readded_disks(view.node, view.facts, |_| has_left)
        };
        assert!(emptied(&world, false).is_empty());
        world.options.overwrite = emptied(&world, true);
        assert!(
            chunk_disks_plan_text(&world).starts_with("- change the owner"),
            "{}",
            chunk_disks_plan_text(&world)
        );
        world.facts_mut("node3").mounts.mounted.pop();
        assert!(emptied(&world, true).is_empty());
    }

    #[test]
    fn a_new_file_system_in_its_place_is_used() {
        let mut world = provisioned_on(PATH);
        set_directory(&mut world, "root", false);
        assert_eq!(
            action_titles(&world.plan("node3", step_planner("chunk-disks"))),
            ["change the owner of /tank/chunks to mfs"]
        );
        let mut world = provisioned_on("/tank");
        world.facts_mut("node3").moosefs.disks.clear();
        assert_eq!(
            action_titles(&world.plan("node3", step_planner("chunk-disks"))),
            ["change the owner of /tank/chunks to mfs"]
        );
    }

    #[test]
    fn overwrite_accepts_an_empty_directory_on_the_current_file_system() {
        let mut world = provisioned_on(PATH);
        world.facts_mut("node3").mounts.mounted.pop();
        set_directory(&mut world, "root", false);
        assert!(
            chunk_disks_plan_text(&world)
                .contains("`mfsctl provision --overwrite node3:/tank/chunks`")
        );
        world.options.overwrite.insert("node3:/tank/chunks".into());
        assert!(chunk_disks_plan_text(&world).starts_with("- change the owner"));
        assert!(
            render_outcome(&world.plan("node3", step_planner("chunkserver-config")))
                .contains("| /tank/chunks /\n")
        );
    }
}
