//! The step that prepares a chunkserver's data directories: it creates a file system where the
//! inventory names a device, and gives it to the chunkserver's user. The entry point is
//! [`plan_chunk_disks`].
//!
//! A directory whose device is not mounted must never be filled, because its chunks would land on
//! the root disk and be hidden once the device is mounted. Such a mount point therefore stays owned
//! by root, and only the mounted file system belongs to `mfs`. Without the device the chunkserver
//! cannot use the directory, and starts with the other disks. [`chunk_mounts`] does the same for
//! file systems that mfsctl does not mount.

mod dropped;

use moosefs::config::read_setting;
use remote::shell::shell_quote;

use self::dropped::dropped_disk_guards;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{ChunkDisk, Node};
use crate::step::config::fstab::{self, is_mounted_at_boot, is_same_mount_point};
pub use crate::step::moosefs::chunk_mounts::parse_hdd_line_path;
use crate::step::moosefs::daemon::{START_STOP_TIMEOUT, script_command};
use crate::step::moosefs::{auth_code, chunk_mounts, chunkserver, departure, identity, instances};
use crate::step::storage::filesystem;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

/// How /etc/fstab names Azure's temporary disk, which cloud-init mounts at /mnt
/// (cloudinit/sources/DataSourceAzure.py).
const AZURE_TEMPORARY_DISK: &str = "/dev/disk/cloud/azure_resource";

/// Fails if the fstab `$2` lists an unmounted file system for the directory `$1` or one of its
/// parents. After a boot without that file system the chunkserver would start again on the system
/// disk, and the next mount would hide those chunks. It also fails if `$3`, the mount point on
/// which the plan saw the directory, is no longer mounted.
const CHECK_FILE_SYSTEM_MOUNTED: &str =
    include_str!("chunk_disk/check-mounted.sh").trim_ascii_end();

/// Creates the directory `$1` and gives it to the user `$2` and the group `$3`.
///
/// After a reinstallation that user may have a different uid, and could neither lock the directory
/// nor read its chunks (mfschunkserver/hddspacemgr.c, `hdd_parseline`). `chown` changes the
/// directory itself last, so a wrong owner there means that the content may be wrong too. Parent
/// directories are not mfsctl's to change, so the script fails if the user cannot traverse them.
const SET_OWNER_SCRIPT: &str = r#"above=${1%/*}/
mkdir -p "$above" || exit
chroot --userspec="$2:$3" / test -x "$above"
[ $? -ne 1 ] || { echo "the user $2 cannot reach $1: \`namei -l $above\` shows which directory is closed; \`chmod o+x\` opens it" >&2; exit 1; }
if [ -e "$1/.lock" ] && [ "$(stat -c %U "$1")" != "$2" ]; then chown -R "$2:$3" "$1" || exit; fi
install -d -o "$2" -g "$3" -m 0750 "$1""#;
/// Appended to [`SET_OWNER_SCRIPT`] for a directory that is not a mount point. The lock file
/// distinguishes it from an empty mount point, even before its first use.
const CREATE_LOCK_FILE_SCRIPT: &str = r#" || exit
[ -e "$1/.lock" ] || install -o "$2" -g "$3" -m 0640 /dev/null "$1/.lock""#;

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "chunk-disks",
    description: "Data directories: file systems, mounts, owner",
    plan: plan_chunk_disks,
}];

/// Plans `chunk-disks`: checks, formats and mounts the node's data directories, and sets their
/// owner.
fn plan_chunk_disks(view: &StepView) -> StepOutcome {
    if departure::stays_removed(view) {
        return StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned());
    }
    let drop_guards = dropped_disk_guards(view);
    let mut node = departure::node_after_departures(view);
    let retirements = instances::retirement_actions(view, &node);

    // A removal only takes the disk's line out of /etc/fstab. It does not check the other disks,
    // because one of them may be dead too and be removed next.
    let is_removal =
        view.options.departure.as_ref().is_some_and(|request| request.target_stage.is_some());
    if is_removal {
        node.disks.iter_mut().for_each(|disk| disk.device = None);
    }

    let view = &StepView { node: &node, ..*view };
    let paths: Vec<&str> = view.node.disks.iter().map(|d| d.path.as_str()).collect();
    let planned =
        if is_removal { filesystem::prepare_chunk_disks(view) } else { disk_setup_actions(view) };
    StepOutcome::from_result(
        planned.map(|actions| drop_guards.into_iter().chain(retirements).chain(actions)),
        format!("{}: ready", paths.join(", ")),
    )
}

/// Refuses to change the user of a running chunkserver, which would lose access to its chunks.
fn check_user_unchanged(view: &StepView, server: Chunkserver) -> Result<(), StepRefusal> {
    let config =
        view.facts.files.content(&server.files().config()).filter(|text| text.contains(SIGNATURE));
    let user = config.and_then(|text| read_setting(text, "WORKING_USER"));
    match user.filter(|user| *user != server.user() && view.facts.is_chunkserver_running(server)) {
        Some(user) => Err(StepRefusal {
            found: format!(
                "the {} runs as {user}, the inventory says {}",
                server.noun(),
                server.user()
            ),
            fix: format!("to change its user, first run `mfsctl stop {}`", view.node.name),
        }),
        None => Ok(()),
    }
}

/// Checks the chunkserver's identity and data directories, and returns the actions that make the
/// directories ready for use.
fn disk_setup_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    identity::check_no_duplicate_machine(view)?;
    for server in view.node.chunkservers() {
        check_user_unchanged(view, server)?;
        for disk in server.disks() {
            check_data_directory(view, server, disk)?;
            check_not_on_temporary_disk(view, disk)?;
        }
    }
    identity::check_metadata_id(view)?;
    let mut actions = filesystem::prepare_chunk_disks(view)?;
    actions.extend(identity::reset_cloned_server_id_actions(view));
    for server in view.node.chunkservers() {
        actions.extend(server.disks().filter_map(|disk| set_owner_action(view, server, disk)));
    }
    actions.extend(
        view.node.chunkservers().filter_map(|server| reload_for_mounted_disks(view, server)),
    );
    Ok(actions)
}

/// Returns the data directories that should be mounted but are not. A directory should be mounted
/// if the inventory names its device, `/etc/fstab` has a line for it, or it was in use before.
pub fn unmounted_disks(node: &Node, facts: &HostFacts) -> Vec<String> {
    let departure = departure::recorded_departures(facts);
    let has_own_file_system = |d: &&ChunkDisk| {
        d.device.is_some()
            || is_in_fstab(facts, &d.path)
            || chunk_mounts::is_file_system_missing(facts, &d.path)
    };
    let is_unmounted = |d: &&ChunkDisk| {
        facts.mounts.mounted_at(&d.path).is_none()
            && departure.stage(Some(&d.path)) != Some(departure::DepartureStage::Left)
    };
    node.disks
        .iter()
        .filter(is_unmounted)
        .filter(has_own_file_system)
        .map(|d| d.path.clone())
        .collect()
}

/// Returns whether `/etc/fstab` mounts a file system at `path`, either at boot or through a line
/// that mfsctl manages.
fn is_in_fstab(facts: &HostFacts, path: &str) -> bool {
    let lines = facts.files.content(FSTAB).unwrap_or_default();
    is_mounted_at_boot(lines, path) || fstab::find_managed_entry(lines, path).is_some()
}

/// Refuses a directory whose chunks are on a file system that is neither mounted nor listed in
/// `/etc/fstab`.
fn check_file_system_not_missing(view: &StepView, path: &str) -> Result<(), StepRefusal> {
    if !chunk_mounts::is_file_system_missing(view.facts, path)
        || chunk_mounts::is_overwrite_allowed(view, path)
    {
        return Ok(());
    }

    let name = &view.node.name;
    let current = chunk_mounts::current_mount(view.facts, path);
    let found =
        match chunk_mounts::recorded_mount(view.facts, path).filter(|mount| *mount != current) {
            Some(mount) => {
                format!(
                    "{path} on {name} held chunks, but {mount} is not mounted: new chunks would \
                     fill the file system at {current}"
                )
            }
            None => format!(
                "{path} on {name} held chunks and has none now: its file system is probably not \
                 mounted"
            ),
        };

    Err(StepRefusal {
        found,
        fix: format!(
            "mount it, or a new disk in its place, then run this again and `mfsctl restart \
             {name}`; if the disk is dead and is not replaced: `mfsctl disk remove {name} {quoted}`; \
             to store chunks on the file system at {current} instead: `mfsctl provision \
             --overwrite {name}:{quoted}`",
            quoted = shell_quote(path)
        ),
    })
}

/// Returns the action that makes a running chunkserver use the disks that this plan mounts, or
/// `None` if there is no need. A chunkserver retries a disk that it had to skip only when it
/// rereads its configuration.
fn reload_for_mounted_disks(view: &StepView, server: Chunkserver) -> Option<HostAction> {
    let unit = server.unit();
    let mut newly_mounted = unmounted_disks(view.node, view.facts);
    // A disk that is not yet in mfshdd.cfg is picked up by the reload for its new line. Before
    // 3.0.113, every reload makes all chunks of the node unavailable for a while.
    let text = view.facts.files.content(&server.files().disk_list()).unwrap_or_default();
    newly_mounted.retain(|path| {
        text.lines().filter_map(parse_hdd_line_path).any(|named| is_same_mount_point(named, path))
    });

    let is_running = view.facts.units.get(&unit).is_active();
    if !is_running || newly_mounted.is_empty() {
        return None;
    }

    let title = format!("make the {} use {}", server.noun(), newly_mounted.join(", "));
    // If the reload disconnects the chunkserver from the master, the other copies of its chunks
    // must be available.
    let replaced = view.facts.moosefs.chunkserver_binary_replaced;
    Some(
        if auth_code::is_chunkserver_connected(view, view.node)
            && (replaced || !view.facts.has_capability(&capability::RELOAD_KEEPS_CONNECTION))
        {
            chunkserver::serialized_rejoin_action(view, server, &title, "reload", &[])
        } else if replaced {
            HostAction::run(title, ["systemctl", "restart", &unit]).with_timeout(START_STOP_TIMEOUT)
        } else {
            chunkserver::guard_against_chunk_deletion(
                view,
                server,
                HostAction::run(title, ["systemctl", "reload", &unit]),
            )
        },
    )
}

/// Refuses a data directory whose file system is missing, or that holds unrelated files, chunks
/// with the wrong owner, or chunks that a mount would hide.
fn check_data_directory(
    view: &StepView,
    server: Chunkserver,
    disk: &ChunkDisk,
) -> Result<(), StepRefusal> {
    let is_unmounted = unmounted_disks(view.node, view.facts).contains(&disk.path);
    let is_unmounted =
        is_unmounted && (disk.device.is_some() || is_in_fstab(view.facts, &disk.path));
    if is_unmounted {
        fstab::refuse_symlinked_mount_point(view, &disk.path)?;
    } else if disk.device.is_none() {
        check_file_system_not_missing(view, &disk.path)?;
    }
    if disk.device.is_none() && is_unmounted {
        let path = &disk.path;
        let name = &view.node.name;
        // A chunkserver that has started again on the system disk would keep writing there,
        // underneath the mount.
        let mount = if view.facts.units.get(&server.unit()).is_active() {
            format!(
                "run `mfsctl stop {name}`, then `mount {quoted}` there, then `mfsctl start {name}`",
                quoted = shell_quote(path)
            )
        } else {
            format!("run `mount {}` on the node, then run this command again", shell_quote(path))
        };

        return Err(StepRefusal {
            found: format!(
                "{path} is not mounted, though {FSTAB} names its file system: its chunks are \
                 offline"
            ),
            fix: format!(
                "{mount}; if the disk is dead: `mfsctl disk remove {name} {quoted}`; or delete that \
                 line if it is outdated",
                quoted = shell_quote(path)
            ),
        });
    }

    let Some(directory) = view.facts.moosefs.disks.get(&disk.path) else { return Ok(()) };
    let mounted = view.facts.mounts.mounted_at(&disk.path).is_some();
    if let (Some(device), false, true) = (&disk.device, mounted, directory.used) {
        return Err(StepRefusal {
            found: format!(
                "{} has chunks, but {device} is not mounted there: the chunks are on another file \
                 system",
                disk.path
            ),
            fix: format!(
                "stop the chunkserver, move the content of {} to another place, mount {device}, \
                 and move the content back",
                disk.path
            ),
        });
    }

    let is_usable_file_system = disk.device.is_none() || mounted;
    if is_usable_file_system && !directory.used && !directory.foreign.is_empty() {
        return Err(StepRefusal {
            found: format!(
                "{} has files that do not belong to a chunkserver: {}",
                disk.path,
                directory.foreign.join(", ")
            ),
            fix: "move them away, or use an empty directory".to_owned(),
        });
    }

    // A file system that mfsctl formatted for this directory belongs to the cluster, and is given
    // to the chunkserver's current user.
    let (user, group) = (server.user(), server.group());
    if is_usable_file_system
        && directory.used
        && !can_use_directory(server, &directory.owner)
        && !filesystem::is_formatted_by_mfsctl(view.node, disk, view.facts)
    {
        return Err(StepRefusal {
            found: format!(
                "{} has chunks, but belongs to {}, not to {user}",
                disk.path, directory.owner
            ),
            fix: format!(
                "if they belong to this cluster: `chown -R {user}:{group} {}`",
                shell_quote(&disk.path)
            ),
        });
    }
    Ok(())
}

fn can_use_directory(server: Chunkserver, owner: &str) -> bool {
    [owner, "root"].contains(&server.user())
}

/// Refuses a new data directory on Azure's temporary disk. A directory that is already in use is
/// accepted.
///
/// That disk is emptied whenever the machine is deallocated or moved, so no chunk would be left
/// after a night in which all machines were off.
fn check_not_on_temporary_disk(view: &StepView, disk: &ChunkDisk) -> Result<(), StepRefusal> {
    let is_used = view.facts.moosefs.disks.get(&disk.path).is_some_and(|directory| directory.used);
    let Some(mount) = view
        .facts
        .mounts
        .containing_mount(&disk.path)
        .filter(|_| disk.device.is_none() && !is_used)
    else {
        return Ok(());
    };

    let lines = fstab::foreign_entries(view.facts.files.content(FSTAB).unwrap_or_default());
    if !lines.iter().any(|(_, source, target)| {
        source.starts_with(AZURE_TEMPORARY_DISK) && is_same_mount_point(target, &mount.target)
    }) {
        return Ok(());
    }

    Err(StepRefusal {
        found: format!(
            "{} on {} is on Azure's temporary disk, which is emptied when the machine is stopped",
            disk.path, view.node.name
        ),
        fix: format!(
            "choose a directory outside {} in the inventory, preferably on a data disk: disks: \
             [{{path: /srv/mfs1, device: DISK}}]",
            mount.target
        ),
    })
}

/// Returns the action that makes the chunkserver's user the owner of the data directory, or of the
/// mounted file system if the disk has a device. Returns `None` if the directory is already set up.
fn set_owner_action(view: &StepView, server: Chunkserver, disk: &ChunkDisk) -> Option<HostAction> {
    let mounted = view.facts.mounts.mounted_at(&disk.path).is_some();
    let directory =
        view.facts.moosefs.disks.get(&disk.path).filter(|_| disk.device.is_none() || mounted);
    let needs_lock = disk.device.is_none() && !chunk_mounts::is_mount_point(view.facts, &disk.path);
    if directory.is_some_and(|f| {
        can_use_directory(server, &f.owner) && f.mode & 0o700 == 0o700 && (f.used || !needs_lock)
    }) {
        return None;
    }

    let script_text =
        format!("{SET_OWNER_SCRIPT}{}", if needs_lock { CREATE_LOCK_FILE_SCRIPT } else { "" });
    // This takes a while with millions of chunks.
    let action = HostAction::run(
        format!("change the owner of {} to {}", disk.path, server.user()),
        script_command(&script_text, &[&disk.path, server.user(), server.group()]),
    )
    .with_timeout(START_STOP_TIMEOUT * 6);
    Some(match disk.device {
        Some(_) => {
            action.require(format!("{} is mounted", disk.path), ["mountpoint", "-q", &disk.path])
        }
        None => {
            let mount = Some(chunk_mounts::current_mount(view.facts, &disk.path))
                .filter(|mount| *mount != "/");
            let arguments: Vec<&str> =
                [disk.path.as_str(), FSTAB].into_iter().chain(mount).collect();
            action.require(
                "its file system is mounted",
                script_command(CHECK_FILE_SYSTEM_MOUNTED, &arguments),
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::ChunkDirFacts;
    use crate::inventory::layout::moosefs as moosefs_layout;
    use crate::step::testing::{
        StepFixture, expect_refusal, planned_actions, render_outcome, run_locally,
    };

    const PATH: &str = "/mnt/mfs1";

    /// Returns the reference cluster, in which node3's data directory has a device only if
    /// `has_device` is set.
    fn cluster_with_disk(has_device: bool) -> StepFixture {
        let mut world = StepFixture::new();
        if !has_device {
            world.node_mut("node3").disks[0].device = None;
            world.facts_mut("node3").blocks.scans.clear();
        }
        world
    }

    fn mount_disk(world: &mut StepFixture) {
        world.add_mount("node3", "/dev/ubdb", PATH, "xfs");
    }

    fn set_data_directory(world: &mut StepFixture, owner: &str, used: bool, foreign: &[&str]) {
        let foreign = foreign.iter().map(|n| (*n).to_owned()).collect();
        let dir = ChunkDirFacts {
            mode: 0o750,
            owner: owner.into(),
            used,
            foreign,
            ..ChunkDirFacts::default()
        };
        world.facts_mut("node3").moosefs.disks.insert(PATH.into(), dir);
    }

    /// Returns the problem for which `chunk-disks` is refused on node3.
    fn refusal_text(world: &StepFixture) -> String {
        expect_refusal(&world.plan("node3", plan_chunk_disks)).found.clone()
    }

    #[test]
    fn a_plain_directory_is_made_once() {
        let mut world = cluster_with_disk(false);
        let outcome = world.plan("node3", plan_chunk_disks);
        let [action] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(action.title, "change the owner of /mnt/mfs1 to mfs");
        set_data_directory(&mut world, "root", false, &[]);
        assert_eq!(planned_actions(&world.plan("node3", plan_chunk_disks)).len(), 1);
        set_data_directory(&mut world, "mfs", false, &[]);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_chunk_disks)).len(),
            1,
            "it lacks its lock file"
        );
        set_data_directory(&mut world, "mfs", true, &[]);
        assert!(matches!(world.plan("node3", plan_chunk_disks), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn a_plain_directory_is_not_used_while_its_file_system_is_missing() {
        let world = cluster_with_disk(false);
        let outcome = world.plan("node3", plan_chunk_disks);
        let guard = planned_actions(&outcome)[0].guards.first().unwrap();
        assert_eq!(guard.argv[4..], [PATH, FSTAB]);

        let fstab = tempfile::NamedTempFile::new().unwrap();
        let guard_stderr = |path: &str, lines: &str| {
            std::fs::write(fstab.path(), lines).unwrap();
            let out = run_locally(&script_command(
                CHECK_FILE_SYSTEM_MOUNTED,
                &[path, fstab.path().to_str().unwrap()],
            ));
            assert_eq!(out.status.success(), out.stderr.is_empty());
            String::from_utf8(out.stderr).unwrap()
        };

        for line in [
            "LABEL=a /no/disk xfs nofail 0 0\n",
            "/dev/sdb1 /no/disk/ xfs defaults",
            "# disks\n\nUUID=1 /no ext4 defaults 0 0\n",
        ] {
            assert!(guard_stderr("/no/disk", line).contains("run `mount /no"), "{line}");
        }

        for line in [
            "",
            "/dev/sda1 / ext4 errors=remount-ro 0 1\n/dev/sda2 none swap sw 0 0\n",
            "#LABEL=a /no/disk xfs nofail 0 0\n",
            "LABEL=a /no/disk2 xfs nofail 0 0\n",
            "LABEL=a /no/disk xfs noauto 0 0\n",
        ] {
            assert_eq!(guard_stderr("/no/disk", line), "", "{line}");
        }

        assert_eq!(
            guard_stderr("/proc/disk", "proc /proc proc defaults 0 0\n"),
            "",
            "it is mounted"
        );

        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link").display().to_string();
        std::os::unix::fs::symlink("/proc", &link).unwrap();
        assert_eq!(
            guard_stderr(&format!("{link}/disk"), &format!("proc {link} proc defaults 0 0\n")),
            "",
            "it is mounted behind a link"
        );
    }

    #[test]
    fn unmounted_file_system_from_an_unmanaged_fstab_line_is_refused() {
        let mut world = cluster_with_disk(false);
        set_data_directory(&mut world, "mfs", true, &[]);
        let missed = |world: &StepFixture| {
            unmounted_disks(world.view("node3").node, world.view("node3").facts)
        };
        for line in
            ["", "LABEL=a /mnt/mfs1 xfs noauto 0 0\n", "LABEL=a /mnt/mfs2 xfs defaults 0 0\n"]
        {
            world.set_file("node3", FSTAB, line, 0o644);
            assert!(
                missed(&world).is_empty()
                    && matches!(world.plan("node3", plan_chunk_disks), StepOutcome::Unchanged(_)),
                "{line}"
            );
        }

        world.set_file("node3", FSTAB, "LABEL=a /mnt/mfs1 xfs nofail 0 0\n", 0o644);
        world.set_file("node3", moosefs_layout::LEAVING_FILE, "left disk /mnt/mfs1\n", 0o644);
        assert!(missed(&world).is_empty(), "it was removed");
        world.set_file("node3", moosefs_layout::LEAVING_FILE, "", 0o644);
        assert_eq!(missed(&world), [PATH]);
        assert!(
            expect_refusal(&world.plan("node3", plan_chunk_disks))
                .fix
                .starts_with("run `mount /mnt/mfs1` on the node, then run this command again")
        );

        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        assert!(
            expect_refusal(&world.plan("node3", plan_chunk_disks))
                .fix
                .starts_with("run `mfsctl stop node3`, then `mount /mnt/mfs1` there")
        );

        mount_disk(&mut world);
        assert!(
            missed(&world).is_empty()
                && matches!(world.plan("node3", plan_chunk_disks), StepOutcome::Unchanged(_))
        );
    }

    /// Otherwise each of two dead disks would block the removal of the other.
    #[test]
    fn disk_removal_does_not_check_the_other_disks() {
        let mut world = cluster_with_disk(true);
        let second = ChunkDisk {
            path: "/mnt/mfs2".into(),
            device: Some("/dev/ubdc".into()),
            ..world.node_mut("node3").disks[0].clone()
        };
        world.node_mut("node3").disks.push(second);
        world.facts_mut("node3").blocks.scans.clear();

        let lines = "UUID=a /mnt/mfs1 ext4 nofail 0 0\nLABEL=b /mnt/mfs2 xfs nofail 0 0\n";
        world.set_file(
            "node3",
            FSTAB,
            &format!("# mfsctl begin chunk-disks\n{lines}# mfsctl end chunk-disks\n"),
            0o644,
        );
        assert!(refusal_text(&world).contains("there is no block device /dev/ubdb"));

        let node = "node3".to_owned();
        let disk = Some("/mnt/mfs2".to_owned());
        let to = Some(departure::DepartureStage::Left);
        world.options.departure =
            Some(departure::DepartureRequest { node, disk, target_stage: to });

        let plan_text = render_outcome(&world.plan("node3", plan_chunk_disks));
        assert!(
            plan_text.contains("| UUID=a /mnt/mfs1 ext4 nofail 0 0\n")
                && !plan_text.contains("/mnt/mfs2"),
            "{plan_text}"
        );

        world.options.departure.as_mut().unwrap().target_stage = None;
        assert!(
            refusal_text(&world).contains("there is no block device /dev/ubdb"),
            "it stays after all"
        );
    }

    #[test]
    fn new_directory_on_the_azure_temporary_disk_is_refused() {
        let mut world = cluster_with_disk(false);
        let line = "/dev/disk/cloud/azure_resource-part1 /mnt auto \
                    defaults,nofail,_netdev,comment=cloudconfig 0 2\n";
        world.set_file("node3", FSTAB, line, 0o644);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_chunk_disks)).len(),
            1,
            "it is not mounted: the guard of the action tells"
        );

        world.add_mount("node3", "/dev/sdb1", "/mnt", "ext4");
        assert_eq!(
            refusal_text(&world),
            "/mnt/mfs1 on node3 is on Azure's temporary disk, which is emptied when the machine is \
             stopped"
        );

        set_data_directory(&mut world, "mfs", false, &[]);
        assert!(refusal_text(&world).contains("temporary disk"));
        set_data_directory(&mut world, "mfs", true, &[]);
        assert!(
            matches!(world.plan("node3", plan_chunk_disks), StepOutcome::Unchanged(_)),
            "it is in use"
        );

        set_data_directory(&mut world, "mfs", false, &[]);
        mount_disk(&mut world);
        assert!(
            matches!(world.plan("node3", plan_chunk_disks), StepOutcome::Unchanged(_)),
            "a disk of its own is mounted there"
        );
    }

    #[test]
    fn owner_is_set_only_on_the_mounted_file_system() {
        let mut world = cluster_with_disk(true);
        mount_disk(&mut world);
        set_data_directory(&mut world, "root", false, &[]);
        let given = |world: &StepFixture| {
            let server = world.chunkserver("node3");
            set_owner_action(&world.view("node3"), server, &server.node.disks[0])
        };
        assert!(
            given(&world)
                .unwrap()
                .guards
                .first()
                .is_some_and(|g| g.argv == ["mountpoint", "-q", PATH])
        );

        set_data_directory(&mut world, "mfs", false, &[]);
        assert_eq!(given(&world), None);
        world.facts_mut("node3").mounts.mounted.clear();
        assert!(given(&world).is_some(), "the directory under it belongs to mfs, not the disk");
    }

    #[test]
    fn chunks_of_an_earlier_installation_change_owner_too() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let did = |owner: &str| {
            let stubs = format!(
                "stat() {{ echo {owner}; }}\n\
                 chown() {{ echo \"chown $*\"; }}\n\
                 install() {{ echo install; }}"
            );
            String::from_utf8(
                run_locally(&script_command(
                    &format!("{stubs}\n{SET_OWNER_SCRIPT}"),
                    &[path, "mfs", "mfs"],
                ))
                .stdout,
            )
            .unwrap()
        };
        assert_eq!(did("UNKNOWN"), "install\n", "nothing is there yet");

        std::fs::write(dir.path().join(".lock"), "").unwrap();
        assert_eq!(did("mfs"), "install\n");
        assert_eq!(did("UNKNOWN"), format!("chown -R mfs:mfs {path}\ninstall\n"));
    }

    #[test]
    fn a_disk_mounted_under_a_running_chunkserver_is_taken_into_use() {
        let mut world = cluster_with_disk(true);
        let last = |world: &StepFixture| {
            reload_for_mounted_disks(&world.view("node3"), world.chunkserver("node3"))
                .map(|a| a.title)
        };
        world.set_file(
            "node3",
            moosefs_layout::HDD_CFG,
            &format!("# disks\n~{PATH}/ 5GiB\n"),
            0o640,
        );
        assert_eq!(last(&world), None, "its start reads everything");

        world.set_unit("node3", moosefs_layout::CHUNKSERVER_UNIT, "active", "enabled");
        world.set_file("node3", moosefs_layout::HDD_CFG, "/mnt/mfs9\n", 0o640);
        assert_eq!(last(&world), None, "the reload for its new line reads it");
        world.set_file(
            "node3",
            moosefs_layout::HDD_CFG,
            &format!("# disks\n~{PATH}/ 5GiB\n"),
            0o640,
        );
        assert_eq!(last(&world).as_deref(), Some("make the chunkserver use /mnt/mfs1"));

        let turns = |world: &StepFixture| {
            reload_for_mounted_disks(&world.view("node3"), world.chunkserver("node3"))
                .is_some_and(|a| a.is_serialized())
        };
        world.connect_chunkservers(&["node3"]);
        assert!(!turns(&world));

        world.facts_mut("node3").moosefs.chunkserver_binary_replaced = true;
        assert!(turns(&world), "it is restarted");
        world.facts_mut("node3").moosefs.chunkserver_binary_replaced = false;
        world.install_package("node3", "moosefs-chunkserver", "3.0.97-1.rhsystemd");
        assert!(turns(&world), "it leaves the master to read its settings");

        mount_disk(&mut world);
        assert_eq!(last(&world), None);
    }

    #[test]
    fn directory_with_chunks_cannot_be_dropped_from_the_inventory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let mut world = cluster_with_disk(false);
        set_data_directory(&mut world, "mfs", true, &[]);
        world.set_file(
            "node3",
            moosefs_layout::HDD_CFG,
            &format!("# /mnt/old\n{PATH}/\n*/mnt/emptied\n~{path} 5GiB\n"),
            0o640,
        );

        let parts =
            |world: &StepFixture| planned_actions(&world.plan("node3", plan_chunk_disks)).len();
        assert_eq!(parts(&world), 1, "it does not run: no copy there counts, so none may be there");
        world.connect_chunkservers(&["node3"]);
        world.pending_markers.insert("moosefs-chunkserver:reload".to_owned());
        assert_eq!(parts(&world), 1, "it has not read the mark");

        world.pending_markers.clear();
        let outcome = world.plan("node3", plan_chunk_disks);
        let [action, marked] = planned_actions(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(action.title, format!("stop using {path}, which the inventory does not list"));
        assert_eq!(marked.title, "stop using /mnt/emptied, which the inventory does not list");
        assert_eq!(
            marked.guards.first().unwrap().argv[2..],
            ["emptied", "mfsmaster", "9421", "node3", "/mnt/emptied"]
        );

        let guard = action.guards.first().unwrap();
        let allowed = || run_locally(&guard.argv);
        std::fs::create_dir(dir.path().join("0A")).unwrap();
        assert!(allowed().status.success());

        std::fs::write(dir.path().join("0A/chunk_000000000000000A_00000001.mfs"), "").unwrap();
        let stderr = String::from_utf8(allowed().stderr).unwrap();
        let programs = tempfile::tempdir().unwrap();
        let timed_out = crate::step::testing::run_with_stubs(
            programs.path(),
            &[("timeout", "exit 124")],
            &guard.argv,
        );
        assert!(
            !timed_out.status.success(),
            "a search that did not finish has not shown that there are no chunks"
        );
        assert!(stderr.contains(&format!("`mfsctl disk remove node3 {path}`")), "{stderr}");
    }

    #[test]
    fn directory_with_foreign_files_or_the_wrong_owner_is_refused() {
        let mut plain = cluster_with_disk(false);
        set_data_directory(&mut plain, "mfs", false, &["photos", "tax"]);
        assert_eq!(
            refusal_text(&plain),
            "/mnt/mfs1 has files that do not belong to a chunkserver: photos, tax"
        );

        set_data_directory(&mut plain, "root", true, &[]);
        assert_eq!(refusal_text(&plain), "/mnt/mfs1 has chunks, but belongs to root, not to mfs");
        let mut device = cluster_with_disk(true);
        set_data_directory(&mut device, "mfs", true, &[]);
        assert!(refusal_text(&device).contains("/dev/ubdb is not mounted there"));

        mount_disk(&mut device);
        set_data_directory(&mut device, "UNKNOWN", true, &[]);
        assert!(refusal_text(&device).contains("belongs to UNKNOWN"));
        device.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &filesystem::chunk_disk_label("node3", PATH))],
        );

        let outcome = device.plan("node3", plan_chunk_disks);
        assert!(
            planned_actions(&outcome)
                .iter()
                .any(|action| action.title == "change the owner of /mnt/mfs1 to mfs"),
            "it was cut off: {outcome:?}"
        );
    }
}
