//! Remembers which file system each data directory belongs on, so that an empty mount point is never filled with chunks.
//!
//! /etc/fstab is not the only thing that mounts: ZFS, mount units and scripts do, too. So the node keeps a list of its own. Plans and
//! `status` read it through [`is_missing`], and a script applies the same rule before every start of the chunkserver.

use std::collections::BTreeSet;

use crate::fact::HostFacts;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::moosefs::{CHUNK_MOUNTS, CHUNKSERVER_UNIT, HDD_CFG, PROTECT_SCRIPT};
use crate::inventory::model::{ChunkDisk, Node, below};
use crate::step::View;
use crate::step::config::file::ManagedFile;
use crate::step::config::fstab::same_path;

const PROTECT: &str = include_str!("../../../playbooks/files/mfs-protect-mount-points.sh");
const HEADER: &str = "# Written by mfsctl: each data directory of the chunkserver, and the mount point that it belongs on.\n";

/// Returns the directory that a line of mfshdd.cfg (`[mark]PATH [limit]`) names.
pub fn named_disk(line: &str) -> Option<&str> {
    line.trim_start().trim_start_matches(['*', '<', '>', '~']).split_whitespace().next()
}

/// Returns the mount point that the node has recorded for a data directory.
pub fn recorded_mount<'a>(facts: &'a HostFacts, path: &str) -> Option<&'a str> {
    let mut entries = facts.files.content(CHUNK_MOUNTS)?.lines().filter_map(|line| line.split_once(' '));
    entries.find(|(directory, _)| same_path(directory, path)).map(|(_, mount)| mount)
}

/// Returns a data directory's path with symbolic links resolved, as the kernel's mount table has it.
fn resolve_path<'a>(facts: &'a HostFacts, path: &'a str) -> &'a str {
    facts.moosefs.resolved.get(path).map_or(path, String::as_str)
}

/// Returns the mount point that a data directory is on now.
pub fn current_mount<'a>(facts: &'a HostFacts, path: &str) -> &'a str {
    facts.mounts.above(resolve_path(facts, path)).map_or("/", |mount| &mount.target)
}

/// Whether a data directory is itself a mount point, with something mounted on it.
pub fn is_mount_point(facts: &HostFacts, path: &str) -> bool {
    current_mount(facts, path) == resolve_path(facts, path)
}

/// Whether the file system with the chunks of a data directory is not mounted. A new, empty file system in its place is a replaced disk.
pub fn is_missing(facts: &HostFacts, path: &str) -> bool {
    if is_mount_point(facts, path) {
        return false;
    }
    let (recorded, current) = (recorded_mount(facts, path), current_mount(facts, path));
    let is_unmounted = |mount: &str| mount.len() > current.len() && below(resolve_path(facts, path), mount).is_some();
    if recorded.is_some_and(is_unmounted) {
        return true;
    }
    // The record may be older than the mount, and earlier releases kept none. A directory that was in use has a lock file.
    match facts.moosefs.disks.get(path) {
        Some(directory) if directory.used => false,
        Some(directory) if recorded.is_none() && directory.owner == "mfs" && awaits_first_start(facts) => false,
        None if recorded == Some(current) && current != "/" => false,
        _ => recorded.is_some() || (facts.files.content(CHUNK_MOUNTS).is_none() && was_configured(facts, path)),
    }
}

fn has_lock_file(facts: &HostFacts, path: &str) -> bool {
    facts.moosefs.disks.get(path).is_some_and(|directory| directory.used)
}

/// Whether mfshdd.cfg was changed and the chunkserver has not read it yet.
fn awaits_first_start(facts: &HostFacts) -> bool {
    facts.pending.contains(&CHUNKSERVER_UNIT.replace(".service", ":reload"))
}

/// Whether a directory is in an mfshdd.cfg that mfsctl wrote, or that a chunkserver has served with.
fn was_configured(facts: &HostFacts, path: &str) -> bool {
    let text = facts.files.content(HDD_CFG).unwrap_or_default();
    // `doctor --fix` and administrators comment out a disk that is away, so that the chunkserver starts without it.
    let is_listed =
        text.lines().map(|line| line.trim_start().trim_start_matches('#')).filter_map(named_disk).any(|named| same_path(named, path));
    is_listed && (text.contains(SIGNATURE) || facts.identity.server.is_some())
}

/// Whether `--overwrite` names the directory: it then starts empty on the file system that it is on now.
pub fn is_given_up(view: &View, path: &str) -> bool {
    view.options.overwrite.contains(&format!("{}:{path}", view.node.name))
}

/// Returns the `--overwrite` words for the directories that are added again after their removal, and whose recorded mount is there. Their
/// chunks were moved away, so it is no sign of a missing disk if they are empty.
pub fn emptied_by_removal(node: &Node, facts: &HostFacts, has_left: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let is_in_place = |path: &str| recorded_mount(facts, path).is_none_or(|mount| mount == current_mount(facts, path));
    let paths = node.disks.iter().filter(|disk| disk.device.is_none()).map(|disk| disk.path.as_str());
    paths.filter(|path| has_left(path) && is_in_place(path)).map(|path| format!("{}:{path}", node.name)).collect()
}

/// Returns the mount point that a data directory belongs on from now on.
pub fn expected_mount<'a>(view: &View<'a>, disk: &'a ChunkDisk) -> &'a str {
    let (facts, path) = (view.facts, disk.path.as_str());
    if disk.device.is_some() && !has_lock_file(facts, path) {
        path
    } else if is_missing(facts, path) && !is_given_up(view, path) {
        recorded_mount(facts, path).unwrap_or(path)
    } else {
        current_mount(facts, path)
    }
}

/// Returns the list of mount points, and the script that reads it before the chunkserver starts.
pub fn managed_files(view: &View) -> [ManagedFile; 2] {
    // A removal prepares no new directory. A directory that was removed keeps its line while the inventory has it: it may be added again.
    let is_removal = view.options.leaving.as_ref().is_some_and(|request| request.to.is_some());
    let is_known =
        |path: &str| recorded_mount(view.facts, path).is_some() || has_lock_file(view.facts, path) || is_missing(view.facts, path);
    let is_prepared = |disk: &ChunkDisk| !is_removal && view.node.disks.iter().any(|used| used.path == disk.path);
    let disks = view.cluster.node(&view.node.name).unwrap_or(view.node).disks.iter();
    let lines = disks
        .filter(|disk| is_known(&disk.path) || is_prepared(disk))
        .map(|disk| format!("{} {}\n", disk.path, expected_mount(view, disk)));
    let list: String = std::iter::once(HEADER.to_owned()).chain(lines).collect();
    [ManagedFile::new(CHUNK_MOUNTS, list), ManagedFile::new(PROTECT_SCRIPT, PROTECT).mode(0o755)]
}

/// Whether the list must outlive a removal of the cluster that keeps the data: only it knows of a mount that mfsctl did not make.
pub fn has_unmanaged_mount(view: &View) -> bool {
    let is_on_mount = |disk: &ChunkDisk| recorded_mount(view.facts, &disk.path).is_some_and(|mount| mount != "/");
    view.node.disks.iter().any(|disk| disk.device.is_none() && is_on_mount(disk))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::DiskDir;
    use crate::step::testing::{World, refused, show, step, titles};

    const PATH: &str = "/tank/chunks";

    /// A chunkserver that was provisioned with its directory on this mount point.
    fn provisioned_on(mount: &str) -> World {
        let mut world = World::new();
        let disk = &mut world.node("node3").disks[0];
        (disk.path, disk.device) = (PATH.to_owned(), None);
        world.resurvey();
        world.mounted("node3", "/dev/ubda", "/", "ext4");
        world.mounted("node3", "tank", mount, "zfs");
        set_directory(&mut world, "mfs", true);
        world.settle("node3", step("chunkserver-config"));
        world
    }

    fn set_directory(world: &mut World, owner: &str, used: bool) {
        world.facts("node3").moosefs.disks.insert(PATH.into(), DiskDir { mode: 0o750, owner: owner.into(), used, ..DiskDir::default() });
    }

    fn plan(world: &World) -> String {
        show(&world.plan("node3", step("chunk-disks")))
    }

    #[test]
    fn an_unmounted_file_system_is_missing_whatever_is_below_it() {
        for (mount, owner, used) in [(PATH, "root", false), (PATH, "mfs", false), (PATH, "mfs", true), ("/tank", "mfs", true)] {
            let mut world = provisioned_on(mount);
            assert!(plan(&world).starts_with("unchanged"));
            world.facts("node3").mounts.mounted.pop();
            set_directory(&mut world, owner, used);
            let outcome = world.plan("node3", step("chunk-disks"));
            assert!(refused(&outcome).found.contains(&format!("{mount} is not mounted")), "{outcome:?}");
            assert!(show(&world.plan("node3", step("chunkserver-config"))).starts_with("unchanged"), "the record stays");
        }
    }

    #[test]
    fn a_directory_that_became_empty_is_missing_without_a_record_of_its_mount() {
        let mut world = provisioned_on("/");
        set_directory(&mut world, "mfs", false);
        assert!(plan(&world).starts_with("refused"), "it was moved to a file system of its own since");
        world.facts("node3").files.insert(CHUNK_MOUNTS, crate::fact::file::FileFact::Missing);
        assert!(plan(&world).starts_with("refused"), "an earlier release provisioned it");
        world.facts("node3").pending.insert("moosefs-chunkserver:reload".into());
        assert!(plan(&world).starts_with("- give"), "that release was interrupted before the first start");
    }

    #[test]
    fn a_directory_that_an_earlier_release_commented_out_is_still_missing() {
        let mut world = provisioned_on(PATH);
        world.facts("node3").mounts.mounted.pop();
        set_directory(&mut world, "root", false);
        let files = &mut world.facts("node3").files;
        files.insert(CHUNK_MOUNTS, crate::fact::file::FileFact::Missing);
        let Some(crate::fact::file::FileFact::Regular { content, meta }) = files.get(HDD_CFG).cloned() else { unreachable!() };
        files.insert(HDD_CFG, crate::fact::file::FileFact::Regular { content: content.replace(PATH, &format!("#{PATH}")), meta });
        assert!(plan(&world).starts_with("refused"));
    }

    #[test]
    fn a_removed_directory_may_come_back_empty_unless_its_mount_is_missing() {
        let mut world = provisioned_on("/tank");
        set_directory(&mut world, "mfs", false);
        let emptied = |world: &World, has_left: bool| {
            let view = world.view("node3");
            emptied_by_removal(view.node, view.facts, |_| has_left)
        };
        assert!(emptied(&world, false).is_empty());
        world.options.overwrite = emptied(&world, true);
        assert!(plan(&world).starts_with("- give"), "{}", plan(&world));
        world.facts("node3").mounts.mounted.pop();
        assert!(emptied(&world, true).is_empty());
    }

    #[test]
    fn a_new_file_system_in_its_place_is_used() {
        let mut world = provisioned_on(PATH);
        set_directory(&mut world, "root", false);
        assert_eq!(titles(&world.plan("node3", step("chunk-disks"))), ["give /tank/chunks to mfs"]);
        let mut world = provisioned_on("/tank");
        world.facts("node3").moosefs.disks.clear();
        assert_eq!(titles(&world.plan("node3", step("chunk-disks"))), ["give /tank/chunks to mfs"]);
    }

    #[test]
    fn overwrite_starts_the_directory_again_where_it_is() {
        let mut world = provisioned_on(PATH);
        world.facts("node3").mounts.mounted.pop();
        set_directory(&mut world, "root", false);
        assert!(plan(&world).contains("`mfsctl provision --overwrite node3:/tank/chunks`"));
        world.options.overwrite.insert("node3:/tank/chunks".into());
        assert!(plan(&world).starts_with("- give"));
        assert!(show(&world.plan("node3", step("chunkserver-config"))).contains("| /tank/chunks /\n"));
    }
}
