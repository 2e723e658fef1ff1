//! Clients' mounts: in /etc/fstab, mounted now, and back by themselves after a boot without a master.
//!
//! A password never stands in fstab or on a command line: it lies in an options file of its own, 0600, which
//! `mfscfgfile=` names. `mfsdelayedinit` lets the mount come up before the master does and connect later, so a
//! boot neither hangs nor loses it.

mod entry;
mod mount;
mod state;

pub(in crate::step) use entry::{entries, options_files};
pub use mount::SERVED;
pub(in crate::step) use mount::{mounting, mounts_now};
pub(in crate::step) use state::is_settled;
pub use state::{is_served, lost, was_mounted_with};

use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Mount, MountForm};
use crate::inventory::mount_option;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::{self, Block, Entry};
use crate::step::config::managed;
use crate::step::moosefs::leaving;
use crate::step::moosefs::unmount::unmount;
use crate::step::storage::filesystem::chunk_entries;
use crate::step::{Action, ActionKind, Outcome, Refusal, StepDef, View};
use entry::entry;
use mount::mount_now;

/// How the mark of a mount ends that an upgrade takes away.
const UPGRADE: &str = ":upgrade";

pub const STEPS: &[StepDef] = &[
    StepDef { name: "client-files", about: "First mounts of MooseFS in fstab", plan: client_files },
    StepDef { name: "client-mounts", about: "Mounts of MooseFS, in fstab and now", plan: |view| client_mounts(view).into() },
];

/// The files of a client that had no mount of ours: they need no master, and are written while it starts.
fn client_files(view: &View) -> Outcome {
    let node = leaving::effective(view);
    let view = &View { node: &node, ..*view };
    if !is_new(view) {
        return Outcome::Unchanged("they change together with the mounts, when the master serves".to_owned());
    }
    Outcome::planned(files(view), "no mounts in the inventory")
}

/// Whether there are no mounts whose next boot could meet a master that does not know their new password or folder yet.
fn is_new(view: &View) -> bool {
    let fstab = view.facts.files.content(layout::FSTAB).unwrap_or_default();
    let ours = managed::begin(Block::Mounts.name());
    !fstab.lines().any(|line| line == ours) && !view.node.mounts.iter().any(|m| view.facts.client_mount(&m.path).is_some())
}

fn client_mounts(view: &View) -> Result<Outcome, Refusal> {
    let node = leaving::effective(view);
    let view = &View { node: &node, ..*view };
    let mut actions = if is_new(view) { Vec::new() } else { files(view)? };
    let wanted: Vec<&Mount> = view.node.mounts.iter().filter(|m| m.present).collect();
    let plural = if wanted.len() == 1 { "mount is" } else { "mounts are" };
    let set: Vec<String> = actions.iter().filter_map(Action::file).flat_map(|file| &file.marks).cloned().collect();
    actions.extend(wanted.iter().filter_map(|mount| mount_now(view, mount, &set)));
    actions.extend(none_lost(view));
    Ok(Outcome::from_actions(actions, format!("{} {plural} in /etc/fstab, mounted, and answering", wanted.len())))
}

fn files(view: &View) -> Result<Vec<Action>, Refusal> {
    let wanted: Vec<&Mount> = view.node.mounts.iter().filter(|m| m.present).collect();
    wanted.iter().try_for_each(|mount| fstab::without_link(view, &mount.path))?;
    let entries = entries(view);
    // What the operator wants unmounted, a step before this one sees to, with its holders asked about.
    let seen_to = |path: &String| !view.options.unmount.paths.is_empty() && view.options.unmount.covers(&view.node.name, path);
    let mut actions: Vec<Action> = gone(view)
        .iter()
        .filter(|path| view.facts.client_mount(path).is_some() && !seen_to(path))
        .map(|path| unmount(path, false))
        .collect();
    if !wanted.is_empty() {
        let content = "# Written by mfsctl: mounts of MooseFS need it at boot.\nfuse\n";
        actions.extend(file::ensure(view, ManagedFile::new(layout::FUSE_MODULE, content))?);
    }
    actions.extend(options_files(view)?);
    let fstab = view.facts.files.content(layout::FSTAB).unwrap_or_default();
    let mounted: Vec<String> = fstab.lines().map(mount_option::without_boot).collect();
    let is_there = |entry: &Entry| mounted.contains(&mount_option::without_boot(&entry.line()));
    // Both forms mount the same.
    let differs = |mount: &Mount| ![MountForm::Classic, MountForm::Nfs].iter().any(|form| is_there(&entry(view, mount, *form)));
    let changed: Vec<String> = wanted.iter().filter(|m| differs(m)).map(|m| mark(&m.path)).collect();
    let mut table = fstab::ensure(view, Block::Mounts, &entries, &chunk_entries(view))?;
    if let Some(ActionKind::Write(write)) = table.as_mut().map(|a| &mut a.kind) {
        write.marks.extend(changed);
    }
    let table_changes = table.is_some();
    actions.extend(table);
    actions.extend(fstab::settle(view, table_changes));
    Ok(actions)
}

/// The mark that a mount must be mounted again.
fn mark(path: &str) -> String {
    format!("mount-{}:remount", layout::mount_name(path))
}

/// The mark of a mount that an upgrade takes away, until it is back.
pub(in crate::step) fn upgrade_mark(path: &str) -> String {
    format!("mount-{}{UPGRADE}", layout::mount_name(path))
}

/// The action after which no mount counts as lost: by then all that are wanted are mounted.
fn none_lost(view: &View) -> Option<Action> {
    let marks: Vec<&String> = view.pending.iter().filter(|mark| mark.starts_with("mount-") && mark.ends_with(UPGRADE)).collect();
    let action = Action::run("note that no mount is missing since an upgrade", ["true"]);
    (!marks.is_empty()).then(|| marks.into_iter().fold(action, Action::clears))
}

/// Mount points that must not be mounted: those marked absent, and those of lines of ours that the inventory no longer has.
fn gone(view: &View) -> Vec<String> {
    let listed = |path: &str| view.node.mounts.iter().any(|m| m.path == path);
    let fstab = view.facts.files.content(layout::FSTAB).unwrap_or_default();
    let (begin, end) = (managed::begin(Block::Mounts.name()), managed::end(Block::Mounts.name()));
    let ours = fstab.lines().skip_while(|l| *l != begin).skip(1).take_while(|l| *l != end);
    let dropped = ours.filter_map(|l| l.split(' ').nth(1)).map(crate::fact::mount::unescape).filter(|path| !listed(path));
    let absent = view.node.mounts.iter().filter(|m| !m.present).map(|m| m.path.clone());
    absent.chain(dropped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::Space;
    use crate::step::testing::{World, actions as of, show, titles};

    /// Both steps, as a plan has them: the second sees the marks of the first.
    pub(super) fn client_mounts(view: &View) -> Outcome {
        let files = client_files(view);
        let set = of(&files).iter().filter_map(Action::file).flat_map(|file| &file.marks).cloned();
        let pending = view.pending.iter().cloned().chain(set).collect();
        match (&files, Outcome::from(super::client_mounts(&View { pending: &pending, ..*view }))) {
            (Outcome::Refused(_), _) => files,
            (_, Outcome::Unchanged(why)) => Outcome::from_actions(of(&files).to_vec(), why),
            (_, mounts) => Outcome::Do([of(&files), of(&mounts)].concat()),
        }
    }

    pub(super) fn world() -> World {
        let mut world = World::new();
        world.resurvey();
        world.file("node6", layout::FSTAB, "UUID=1f4c / ext4 errors=remount-ro 0 1\n", 0o644);
        world
    }

    fn up(world: &mut World, path: &str) {
        world.mounted("node6", "mfs#mfsmaster:9421", path, "fuse");
        world.facts("node6").moosefs.answers.insert(path.into(), Some(Space::default()));
    }

    pub(super) fn settled() -> World {
        let mut world = world();
        world.act("node6", client_mounts);
        up(&mut world, "/mnt/mfs");
        assert!(matches!(world.plan("node6", client_mounts), Outcome::Unchanged(_)));
        world
    }

    #[test]
    fn both_forms_in_fstab_without_a_password() {
        let mut world = world();
        let other = Mount {
            path: "/mnt/business1".into(),
            folder: "/business1".into(),
            port: 9521,
            options: vec!["ro".into(), "noatime".into()],
            password: None,
            form: MountForm::Nfs,
            present: true,
        };
        world.node("node6").mounts.push(other.clone());
        world.node("node6").mounts.push(Mount { path: "/mnt/c".into(), form: MountForm::Classic, ..other });
        world.resurvey();
        let outcome = world.plan("node6", client_mounts);
        let files: Vec<Action> = of(&outcome).iter().filter(|a| a.file().is_some()).cloned().collect();
        insta::assert_snapshot!(show(&Outcome::Do(files)));
        let now: Vec<&str> = titles(&outcome).into_iter().filter(|t| t.starts_with("mount ")).collect();
        assert_eq!(now, ["mount /mnt/mfs", "mount /mnt/business1", "mount /mnt/c"]);
    }

    #[test]
    fn only_the_mount_that_changed_is_mounted_anew() {
        let mut world = settled();
        let mut second = world.node("node6").mounts[0].clone();
        second.path = "/mnt/second".into();
        world.node("node6").mounts.push(second);
        world.resurvey();
        let outcome = world.act("node6", client_mounts);
        let mounts: Vec<&str> = titles(&outcome).into_iter().filter(|title| title.starts_with("mount ")).collect();
        assert_eq!(mounts, ["mount /mnt/second"]);
        up(&mut world, "/mnt/second");
        world.node("node6").mounts[0].password = Some(crate::inventory::secret::Secret::new("changed"));
        let outcome = world.act("node6", client_mounts);
        assert_eq!(titles(&outcome), ["change /etc/mfs/mounts/mnt-mfs.cfg", "mount /mnt/mfs again, with its new options"]);
        assert_eq!(of(&outcome)[1].clears, ["mount-mnt-mfs:remount"]);
        world.pending.insert("mount-mnt-mfs:remount".into());
        assert_eq!(titles(&world.plan("node6", client_mounts)), ["mount /mnt/mfs again, with its new options"]);
    }

    #[test]
    fn no_mount_counts_as_lost_after_a_provision() {
        let mut world = settled();
        world.pending.insert(upgrade_mark("/mnt/mfs"));
        let outcome = world.plan("node6", client_mounts);
        assert_eq!((of(&outcome).len(), of(&outcome)[0].clears.as_slice()), (1, [upgrade_mark("/mnt/mfs")].as_slice()));
        world.facts("node6").mounts.mounted.clear();
        let outcome = world.plan("node6", client_mounts);
        assert_eq!(titles(&outcome)[0], "mount /mnt/mfs", "first it is mounted");
        assert_eq!(of(&outcome).len(), 2);
    }

    #[test]
    fn a_folder_behind_the_master_belongs_to_the_mount() {
        let mut world = settled();
        world.facts("node6").mounts.mounted[0].source = "mfs#mfsmaster:9421/business1".into();
        world.node("node6").mounts[0].folder = "/business1".into();
        world.settle("node6", client_mounts);
    }

    #[test]
    fn absent_and_dropped_mounts_are_unmounted_and_forgotten() {
        let mut world = settled();
        world.node("node6").mounts[0].present = false;
        let outcome = world.plan("node6", client_mounts);
        assert_eq!(titles(&outcome)[..2], ["unmount /mnt/mfs", "remove /etc/mfs/mounts/mnt-mfs.cfg"]);
        assert!(show(&outcome).contains("/mnt-mfs.cfg.mfsctl-previous\n"), "it may have a password that is still valid");
        assert!(show(&outcome).contains("change /etc/fstab") && !show(&outcome).contains("| mfsmount"));
        world.node("node6").mounts.clear();
        assert_eq!(titles(&world.plan("node6", client_mounts))[0], "unmount /mnt/mfs");
    }

    #[test]
    fn the_other_form_of_a_line_is_no_reason_to_mount_anew() {
        let mut world = settled();
        world.node("node6").mounts[0].form = MountForm::Nfs;
        let outcome = world.plan("node6", client_mounts);
        assert!(show(&outcome).contains("/mnt/mfs moosefs "));
        assert!(!titles(&outcome).iter().any(|title| title.starts_with("mount ")), "{:?}", titles(&outcome));
    }
}
