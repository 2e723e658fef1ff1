//! Chunkservers' data directories: on their own file system where a device is given, and the chunkserver's own.
//!
//! A directory whose device is not mounted must never be filled: its chunks would lie on the root disk and be gone
//! once the device is mounted over them. So such a mount point stays root's, and only the mounted file system is
//! given to `mfs`: without its device a chunkserver cannot use it, and starts with the others.
//! [`chunk_mounts`] does the same for file systems that others mount.

use crate::fact::takeover::master_port;
use crate::fact::{HostFacts, capability, program};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{ChunkDisk, Node};
use crate::step::config::fstab::{self, is_mounted_at_boot, same_path};
pub use crate::step::moosefs::chunk_mounts::named_disk;
use crate::step::moosefs::daemon::{SLOW, script};
use crate::step::moosefs::{auth_code, chunk_mounts, chunkserver, identity, leaving};
use crate::step::storage::filesystem;
use crate::step::{Action, Outcome, Refusal, StepDef, View};

const USER: &str = "mfs";
/// How /etc/fstab names Azure's temporary disk, which cloud-init mounts at /mnt (cloudinit/sources/DataSourceAzure.py).
const TEMPORARY: &str = "/dev/disk/cloud/azure_resource";
/// Fails where a directory has chunks, or cannot be searched for them. One that does not exist has none to lose.
const NO_CHUNKS: &str = r#"node=$1
shift
for dir; do
    [ -e "$dir" ] || grep -qF " $dir " /proc/mounts || continue
    chunk=$(timeout 20 find "$dir/" -mindepth 2 -maxdepth 2 -name 'chunk_*' -print -quit) && [ -z "$chunk" ] && continue
    echo "put $dir back into the disks of $node in the inventory; \`mfsctl disk remove $node $dir\` moves its chunks elsewhere first" >&2
    exit 1
done"#;

/// Fails where /etc/fstab (`$2`) has a file system for the directory `$1`, or one above it, that is not mounted: after a boot without it
/// the chunkserver would begin again on the system disk, and the next mount would hide those chunks. It also fails if `$3`, the mount point
/// that the plan saw the directory on, is no longer mounted.
const IN_PLACE: &str = r#"[ -z "$3" ] || grep -qF " $3 " /proc/mounts || { echo "$3 is no longer mounted" >&2; exit 1; }
[ -e "$2" ] || exit 0
while read -r source target _ options _ || [ -n "$source" ]; do
    case $source,$options, in '#'* | *,noauto,*) continue ;; esac
    case $target in /?*) ;; *) continue ;; esac
    case $1/ in "${target%/}"/*) ;; *) continue ;; esac
    # The kernel has no symbolic links in its paths.
    { grep -qF " ${target%/} " /proc/mounts || mountpoint -q "$target"; } && continue
    echo "$target is not mounted, though $2 names its file system: run \`mount $target\` there; or delete that line if it is outdated" >&2
    exit 1
done <"$2""#;

/// Gives the directory `$1` to `mfs`. After a new installation that user may have another number, and could neither lock the directory
/// nor read the chunks there (mfschunkserver/hddspacemgr.c, `hdd_parseline`). `chown` does the directory itself last: while that is not
/// given, the rest may not be either. Directories above it are other people's: where one is closed to `mfs`, nothing is given.
const GIVE: &str = r#"above=${1%/*}/
mkdir -p "$above" || exit
chroot --userspec=mfs:mfs / test -x "$above"
[ $? -ne 1 ] || { echo "the user mfs cannot reach $1: \`namei -l $above\` shows which directory is closed; \`chmod o+x\` opens it" >&2; exit 1; }
if [ -e "$1/.lock" ] && [ "$(stat -c %U "$1")" != mfs ]; then chown -R mfs:mfs "$1" || exit; fi
install -d -o mfs -g mfs -m 0750 "$1""#;
/// Follows [`GIVE`] for a directory that is no mount point: its lock file tells it from an empty mount point, also before its first use.
const CLAIM: &str = r#" || exit
[ -e "$1/.lock" ] || install -o mfs -g mfs -m 0640 /dev/null "$1/.lock""#;

pub const STEPS: &[StepDef] = &[StepDef { name: "chunk-disks", about: "Data directories: file systems, mounts, owner", plan: chunk_disks }];

fn chunk_disks(view: &View) -> Outcome {
    if leaving::has_left_for_good(view) {
        return Outcome::Unchanged(leaving::REMOVED.to_owned());
    }
    let dropped = dropped(view);
    let mut node = leaving::effective(view);
    // The end of a removal takes the line out of /etc/fstab, and asks nothing of the other disks: one may be dead, too, and leaves next.
    let is_removal = view.options.leaving.as_ref().is_some_and(|request| request.to.is_some());
    if is_removal {
        node.disks.iter_mut().for_each(|disk| disk.device = None);
    }
    let view = &View { node: &node, ..*view };
    let paths: Vec<&str> = view.node.disks.iter().map(|d| d.path.as_str()).collect();
    let planned = if is_removal { filesystem::chunk_disks(view) } else { actions(view) };
    Outcome::planned(planned.map(|actions| dropped.into_iter().chain(actions)), format!("{}: ready", paths.join(", ")))
}

/// Stops before anything is taken from a directory that only mfshdd.cfg names: without its line there, all its chunks are away at the
/// next reload (mfschunkserver/hddspacemgr.c, `hdd_folders_reinit`). One marked `*` keeps the copies that nobody needs any more: whether
/// that is so the master knows only while the chunkserver is connected, and has read the mark.
fn dropped(view: &View) -> Vec<Action> {
    let listed = |path: &str| view.node.disks.iter().any(|disk| same_path(&disk.path, path));
    let text = view.facts.files.content(layout::HDD_CFG).unwrap_or_default();
    let is_known = auth_code::is_connected(view, view.node) && !auth_code::UNREAD.iter().any(|mark| view.pending.contains(*mark));
    let (mut used, mut marked) = (Vec::<&str>::new(), Vec::<&str>::new());
    for line in text.lines().map(str::trim_start).filter(|line| !line.starts_with('#')) {
        let paths = if is_known && line.starts_with('*') { &mut marked } else { &mut used };
        paths.extend(named_disk(line).filter(|path| !listed(path)));
    }
    let (node, master, port) = (view.node.name.as_str(), view.cluster.vip.name.as_str(), master_port(view.cluster).to_string());
    let no_chunks = script(NO_CHUNKS, &[&[node][..], &used].concat());
    let emptied = program::call(["chunks", "emptied", master, &port, node].into_iter().chain(marked.iter().copied()));
    let stop = |(paths, condition, argv): (Vec<&str>, &str, Vec<String>)| {
        let all = paths.join(", ");
        let action = Action::run(format!("stop using {all}, which the inventory does not have"), ["true"]);
        (!paths.is_empty()).then(|| action.require(format!("{all} {condition}"), argv))
    };
    [(used, "has no chunks", no_chunks), (marked, "is not needed any more", emptied)].into_iter().filter_map(stop).collect()
}

fn actions(view: &View) -> Result<Vec<Action>, Refusal> {
    identity::one_machine_each(view)?;
    for disk in &view.node.disks {
        check(view, disk)?;
        check_lasting(view, disk)?;
    }
    identity::check(view)?;
    let mut actions = filesystem::chunk_disks(view)?;
    actions.extend(identity::renumber(view));
    actions.extend(view.node.disks.iter().filter_map(|disk| own(view, disk)));
    actions.extend(taken_into_use(view));
    Ok(actions)
}

/// Disks that are not mounted, though the inventory has their device, /etc/fstab has a line for them, or they were in use before.
pub fn unmounted_disks(node: &Node, facts: &HostFacts) -> Vec<String> {
    let departure = leaving::noted(facts);
    let has_own = |d: &&ChunkDisk| d.device.is_some() || is_in_fstab(facts, &d.path) || chunk_mounts::is_missing(facts, &d.path);
    let is_away = |d: &&ChunkDisk| facts.mounts.at(&d.path).is_none() && departure.stage(Some(&d.path)) != Some(leaving::Stage::Left);
    node.disks.iter().filter(is_away).filter(has_own).map(|d| d.path.clone()).collect()
}

fn is_in_fstab(facts: &HostFacts, path: &str) -> bool {
    let lines = facts.files.content(FSTAB).unwrap_or_default();
    is_mounted_at_boot(lines, path) || fstab::ours(lines, path).is_some()
}

/// Refuses a directory whose chunks are on a file system that is not mounted, and that /etc/fstab does not name.
fn check_not_missing(view: &View, path: &str) -> Result<(), Refusal> {
    if !chunk_mounts::is_missing(view.facts, path) || chunk_mounts::is_given_up(view, path) {
        return Ok(());
    }
    let (name, current) = (&view.node.name, chunk_mounts::current_mount(view.facts, path));
    let found = match chunk_mounts::recorded_mount(view.facts, path).filter(|mount| *mount != current) {
        Some(mount) => {
            format!("{path} on {name} held chunks, but {mount} is not mounted: new chunks would fill the file system at {current}")
        }
        None => format!("{path} on {name} held chunks and has none now: its file system is probably not mounted"),
    };
    Err(Refusal {
        found,
        fix: format!(
            "mount it, or a new disk in its place, then run this again and `mfsctl restart {name}`; if the disk is dead and is not \
             replaced: `mfsctl disk remove {name} {path}`; to store chunks on the file system at {current} instead: \
             `mfsctl provision --overwrite {name}:{path}`"
        ),
    })
}

/// A chunkserver that runs looks for a disk that it had to leave out only when it reads its configuration again.
fn taken_into_use(view: &View) -> Option<Action> {
    let mut new = unmounted_disks(view.node, view.facts);
    // One whose line is still to be written is read with that line: before 3.0.113 each reload takes all chunks here away for a while.
    let text = view.facts.files.content(layout::HDD_CFG).unwrap_or_default();
    new.retain(|path| text.lines().filter_map(named_disk).any(|named| same_path(named, path)));
    let runs = view.facts.units.get(layout::CHUNKSERVER_UNIT).is_active();
    if !runs || new.is_empty() {
        return None;
    }
    let title = format!("make the chunkserver use {}", new.join(", "));
    // Where it leaves the master for that, the other copies of its chunks must be there.
    let replaced = view.facts.moosefs.replaced;
    Some(if auth_code::is_connected(view, view.node) && (replaced || !view.facts.can(&capability::QUIET_RELOAD)) {
        chunkserver::rejoin_in_turn(view, &title, "reload", &[])
    } else if replaced {
        Action::run(title, ["systemctl", "restart", layout::CHUNKSERVER_UNIT]).within(SLOW)
    } else {
        chunkserver::unless_it_deletes(view, Action::run(title, ["systemctl", "reload", layout::CHUNKSERVER_UNIT]))
    })
}

/// Refuses a directory that holds what is not a chunkserver's, or chunks that a mount would hide.
fn check(view: &View, disk: &ChunkDisk) -> Result<(), Refusal> {
    let is_away = unmounted_disks(view.node, view.facts).contains(&disk.path);
    let is_away = is_away && (disk.device.is_some() || is_in_fstab(view.facts, &disk.path));
    if is_away {
        fstab::without_link(view, &disk.path)?;
    } else if disk.device.is_none() {
        check_not_missing(view, &disk.path)?;
    }
    if disk.device.is_none() && is_away {
        let (path, name) = (&disk.path, &view.node.name);
        // A chunkserver that began again on the system disk would go on there under the mount.
        let mount = if view.facts.units.get(layout::CHUNKSERVER_UNIT).is_active() {
            format!("run `mfsctl stop {name}`, then `mount {path}` there, then `mfsctl start {name}`")
        } else {
            format!("run `mount {path}` there, then this command again")
        };
        return Err(Refusal {
            found: format!("{path} is not mounted, though {FSTAB} names its file system: its chunks are away"),
            fix: format!("{mount}; if the disk is dead: `mfsctl disk remove {name} {path}`; or delete that line if it is outdated"),
        });
    }
    let Some(found) = view.facts.moosefs.disks.get(&disk.path) else { return Ok(()) };
    let mounted = view.facts.mounts.at(&disk.path).is_some();
    if let (Some(device), false, true) = (&disk.device, mounted, found.used) {
        return Err(Refusal {
            found: format!("{} has chunks, but {device} is not mounted there: the chunks are on another file system", disk.path),
            fix: format!(
                "stop the chunkserver, move the content of {} to another place, mount {device}, and move the content back",
                disk.path
            ),
        });
    }
    let ours = disk.device.is_none() || mounted;
    if ours && !found.used && !found.foreign.is_empty() {
        return Err(Refusal {
            found: format!("{} has files that do not belong to a chunkserver: {}", disk.path, found.foreign.join(", ")),
            fix: "move them away, or use an empty directory".to_owned(),
        });
    }
    // One that mfsctl formatted for this very directory is the cluster's, and is given to the present `mfs`.
    if ours && found.used && found.owner != USER && !filesystem::is_made(view.node, disk, view.facts) {
        return Err(Refusal {
            found: format!("{} has chunks, but belongs to {}, not to {USER}", disk.path, found.owner),
            fix: format!("if they belong to this cluster: `chown -R {USER}:{USER} {}`", disk.path),
        });
    }
    Ok(())
}

/// Refuses to begin on Azure's temporary disk. It is empty again whenever the machine was deallocated or moved: after a night in which all
/// of them were off, no chunk is left. A directory in use stays.
fn check_lasting(view: &View, disk: &ChunkDisk) -> Result<(), Refusal> {
    let is_used = view.facts.moosefs.disks.get(&disk.path).is_some_and(|found| found.used);
    let Some(mount) = view.facts.mounts.above(&disk.path).filter(|_| disk.device.is_none() && !is_used) else { return Ok(()) };
    let lines = fstab::foreign(view.facts.files.content(FSTAB).unwrap_or_default());
    if !lines.iter().any(|(_, source, target)| source.starts_with(TEMPORARY) && same_path(target, &mount.target)) {
        return Ok(());
    }
    Err(Refusal {
        found: format!("{} on {} is on Azure's temporary disk, which is emptied when the machine is stopped", disk.path, view.node.name),
        fix: format!(
            "choose a directory outside {} in the inventory, best on a data disk: disks: [{{path: /srv/mfs1, device: DISK}}]",
            mount.target
        ),
    })
}

/// Gives the directory (with a device: the mounted file system) to the chunkserver.
fn own(view: &View, disk: &ChunkDisk) -> Option<Action> {
    let mounted = view.facts.mounts.at(&disk.path).is_some();
    let found = view.facts.moosefs.disks.get(&disk.path).filter(|_| disk.device.is_none() || mounted);
    let needs_lock = disk.device.is_none() && !chunk_mounts::is_mount_point(view.facts, &disk.path);
    if found.is_some_and(|f| f.owner == USER && f.mode & 0o700 == 0o700 && (f.used || !needs_lock)) {
        return None;
    }
    let give = format!("{GIVE}{}", if needs_lock { CLAIM } else { "" });
    // With millions of chunks it takes a while.
    let action = Action::run(format!("give {} to {USER}", disk.path), script(&give, &[disk.path.as_str()])).within(SLOW * 6);
    Some(match disk.device {
        Some(_) => action.require(format!("{} is mounted", disk.path), ["mountpoint", "-q", &disk.path]),
        None => {
            let mount = Some(chunk_mounts::current_mount(view.facts, &disk.path)).filter(|mount| *mount != "/");
            let arguments: Vec<&str> = [disk.path.as_str(), FSTAB].into_iter().chain(mount).collect();
            action.require("its file system is mounted", script(IN_PLACE, &arguments))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::DiskDir;
    use crate::step::testing::{World, actions as of, refused, run, show};

    const PATH: &str = "/mnt/mfs1";

    fn world(device: bool) -> World {
        let mut world = World::new();
        if !device {
            world.node("node3").disks[0].device = None;
            world.facts("node3").blocks.probes.clear();
        }
        world
    }

    fn mount(world: &mut World) {
        world.mounted("node3", "/dev/ubdb", PATH, "xfs");
    }

    fn disk(world: &mut World, owner: &str, used: bool, foreign: &[&str]) {
        let foreign = foreign.iter().map(|n| (*n).to_owned()).collect();
        let dir = DiskDir { mode: 0o750, owner: owner.into(), used, foreign, space: None };
        world.facts("node3").moosefs.disks.insert(PATH.into(), dir);
    }

    fn found(world: &World) -> String {
        refused(&world.plan("node3", chunk_disks)).found.clone()
    }

    #[test]
    fn a_plain_directory_is_made_once() {
        let mut world = world(false);
        let outcome = world.plan("node3", chunk_disks);
        let [action] = of(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(action.title, "give /mnt/mfs1 to mfs");
        disk(&mut world, "root", false, &[]);
        assert_eq!(of(&world.plan("node3", chunk_disks)).len(), 1);
        disk(&mut world, "mfs", false, &[]);
        assert_eq!(of(&world.plan("node3", chunk_disks)).len(), 1, "it lacks its lock file");
        disk(&mut world, "mfs", true, &[]);
        assert!(matches!(world.plan("node3", chunk_disks), Outcome::Unchanged(_)));
    }

    #[test]
    fn a_plain_directory_is_not_used_while_its_file_system_is_missing() {
        let world = world(false);
        let outcome = world.plan("node3", chunk_disks);
        let guard = of(&outcome)[0].guards.first().unwrap();
        assert_eq!(guard.argv[4..], [PATH, FSTAB]);
        let fstab = tempfile::NamedTempFile::new().unwrap();
        let said = |path: &str, lines: &str| {
            std::fs::write(fstab.path(), lines).unwrap();
            let out = run(&script(IN_PLACE, &[path, fstab.path().to_str().unwrap()]));
            assert_eq!(out.status.success(), out.stderr.is_empty());
            String::from_utf8(out.stderr).unwrap()
        };
        for line in ["LABEL=a /no/disk xfs nofail 0 0\n", "/dev/sdb1 /no/disk/ xfs defaults", "# disks\n\nUUID=1 /no ext4 defaults 0 0\n"] {
            assert!(said("/no/disk", line).contains("run `mount /no"), "{line}");
        }
        for line in [
            "",
            "/dev/sda1 / ext4 errors=remount-ro 0 1\n/dev/sda2 none swap sw 0 0\n",
            "#LABEL=a /no/disk xfs nofail 0 0\n",
            "LABEL=a /no/disk2 xfs nofail 0 0\n",
            "LABEL=a /no/disk xfs noauto 0 0\n",
        ] {
            assert_eq!(said("/no/disk", line), "", "{line}");
        }
        assert_eq!(said("/proc/disk", "proc /proc proc defaults 0 0\n"), "", "it is mounted");
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link").display().to_string();
        std::os::unix::fs::symlink("/proc", &link).unwrap();
        assert_eq!(said(&format!("{link}/disk"), &format!("proc {link} proc defaults 0 0\n")), "", "it is mounted behind a link");
    }

    #[test]
    fn a_missing_mount_of_the_administrators_is_noticed() {
        let mut world = world(false);
        disk(&mut world, "mfs", true, &[]);
        let missed = |world: &World| unmounted_disks(world.view("node3").node, world.view("node3").facts);
        for line in ["", "LABEL=a /mnt/mfs1 xfs noauto 0 0\n", "LABEL=a /mnt/mfs2 xfs defaults 0 0\n"] {
            world.file("node3", FSTAB, line, 0o644);
            assert!(missed(&world).is_empty() && matches!(world.plan("node3", chunk_disks), Outcome::Unchanged(_)), "{line}");
        }
        world.file("node3", FSTAB, "LABEL=a /mnt/mfs1 xfs nofail 0 0\n", 0o644);
        world.file("node3", layout::LEAVING_FILE, "left disk /mnt/mfs1\n", 0o644);
        assert!(missed(&world).is_empty(), "it was removed");
        world.file("node3", layout::LEAVING_FILE, "", 0o644);
        assert_eq!(missed(&world), [PATH]);
        assert!(refused(&world.plan("node3", chunk_disks)).fix.starts_with("run `mount /mnt/mfs1` there, then this command again"));
        world.unit("node3", layout::CHUNKSERVER_UNIT, "active", "enabled");
        assert!(refused(&world.plan("node3", chunk_disks)).fix.starts_with("run `mfsctl stop node3`, then `mount /mnt/mfs1` there"));
        mount(&mut world);
        assert!(missed(&world).is_empty() && matches!(world.plan("node3", chunk_disks), Outcome::Unchanged(_)));
    }

    /// Each of two dead disks would keep the other one from being removed.
    #[test]
    fn a_removal_asks_nothing_of_the_other_disks() {
        let mut world = world(true);
        let second = ChunkDisk { path: "/mnt/mfs2".into(), device: Some("/dev/ubdc".into()), ..world.node("node3").disks[0].clone() };
        world.node("node3").disks.push(second);
        world.facts("node3").blocks.probes.clear();
        let lines = "UUID=a /mnt/mfs1 ext4 nofail 0 0\nLABEL=b /mnt/mfs2 xfs nofail 0 0\n";
        world.file("node3", FSTAB, &format!("# mfsctl begin chunk-disks\n{lines}# mfsctl end chunk-disks\n"), 0o644);
        assert!(found(&world).contains("there is no block device /dev/ubdb"));
        let (node, disk, to) = ("node3".to_owned(), Some("/mnt/mfs2".to_owned()), Some(leaving::Stage::Left));
        world.options.leaving = Some(leaving::LeaveRequest { node, disk, to });
        let told = show(&world.plan("node3", chunk_disks));
        assert!(told.contains("| UUID=a /mnt/mfs1 ext4 nofail 0 0\n") && !told.contains("/mnt/mfs2"), "{told}");
        world.options.leaving.as_mut().unwrap().to = None;
        assert!(found(&world).contains("there is no block device /dev/ubdb"), "it stays after all");
    }

    #[test]
    fn chunks_do_not_begin_on_a_disk_that_a_stop_empties() {
        let mut world = world(false);
        let line = "/dev/disk/cloud/azure_resource-part1 /mnt auto defaults,nofail,_netdev,comment=cloudconfig 0 2\n";
        world.file("node3", FSTAB, line, 0o644);
        assert_eq!(of(&world.plan("node3", chunk_disks)).len(), 1, "it is not mounted: the guard of the action tells");
        world.mounted("node3", "/dev/sdb1", "/mnt", "ext4");
        assert_eq!(found(&world), "/mnt/mfs1 on node3 is on Azure's temporary disk, which is emptied when the machine is stopped");
        disk(&mut world, "mfs", false, &[]);
        assert!(found(&world).contains("temporary disk"));
        disk(&mut world, "mfs", true, &[]);
        assert!(matches!(world.plan("node3", chunk_disks), Outcome::Unchanged(_)), "it is in use");
        disk(&mut world, "mfs", false, &[]);
        mount(&mut world);
        assert!(matches!(world.plan("node3", chunk_disks), Outcome::Unchanged(_)), "a disk of its own is mounted there");
    }

    #[test]
    fn only_a_mounted_file_system_is_given_away() {
        let mut world = world(true);
        mount(&mut world);
        disk(&mut world, "root", false, &[]);
        let given = |world: &World| own(&world.view("node3"), &world.view("node3").node.disks[0]);
        assert!(given(&world).unwrap().guards.first().is_some_and(|g| g.argv == ["mountpoint", "-q", PATH]));
        disk(&mut world, "mfs", false, &[]);
        assert_eq!(given(&world), None);
        world.facts("node3").mounts.mounted.clear();
        assert!(given(&world).is_some(), "the directory under it belongs to mfs, not the disk");
    }

    #[test]
    fn chunks_of_an_earlier_installation_are_given_with_their_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let did = |owner: &str| {
            let stubs = format!("stat() {{ echo {owner}; }}\nchown() {{ echo \"chown $*\"; }}\ninstall() {{ echo install; }}");
            String::from_utf8(run(&script(&format!("{stubs}\n{GIVE}"), &[path])).stdout).unwrap()
        };
        assert_eq!(did("UNKNOWN"), "install\n", "nothing is there yet");
        std::fs::write(dir.path().join(".lock"), "").unwrap();
        assert_eq!(did("mfs"), "install\n");
        assert_eq!(did("UNKNOWN"), format!("chown -R mfs:mfs {path}\ninstall\n"));
    }

    #[test]
    fn a_disk_mounted_under_a_running_chunkserver_is_taken_into_use() {
        let mut world = world(true);
        let last = |world: &World| taken_into_use(&world.view("node3")).map(|a| a.title);
        world.file("node3", layout::HDD_CFG, &format!("# disks\n~{PATH}/ 5GiB\n"), 0o640);
        assert_eq!(last(&world), None, "its start reads everything");
        world.unit("node3", layout::CHUNKSERVER_UNIT, "active", "enabled");
        world.file("node3", layout::HDD_CFG, "/mnt/mfs9\n", 0o640);
        assert_eq!(last(&world), None, "the reload for its new line reads it");
        world.file("node3", layout::HDD_CFG, &format!("# disks\n~{PATH}/ 5GiB\n"), 0o640);
        assert_eq!(last(&world).as_deref(), Some("make the chunkserver use /mnt/mfs1"));
        let turns = |world: &World| taken_into_use(&world.view("node3")).is_some_and(|a| a.takes_turns());
        world.joined(&["node3"]);
        assert!(!turns(&world));
        world.facts("node3").moosefs.replaced = true;
        assert!(turns(&world), "it is restarted");
        world.facts("node3").moosefs.replaced = false;
        world.installed("node3", "moosefs-chunkserver", "3.0.97-1.rhsystemd");
        assert!(turns(&world), "it leaves the master to read its settings");
        mount(&mut world);
        assert_eq!(last(&world), None);
    }

    #[test]
    fn a_directory_with_chunks_is_not_dropped_with_its_line_in_the_inventory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let mut world = world(false);
        disk(&mut world, "mfs", true, &[]);
        world.file("node3", layout::HDD_CFG, &format!("# /mnt/old\n{PATH}/\n*/mnt/emptied\n~{path} 5GiB\n"), 0o640);
        let parts = |world: &World| of(&world.plan("node3", chunk_disks)).len();
        assert_eq!(parts(&world), 1, "it does not run: no copy there counts, so none may be there");
        world.joined(&["node3"]);
        world.pending.insert(auth_code::UNREAD[0].to_owned());
        assert_eq!(parts(&world), 1, "it has not read the mark");
        world.pending.clear();
        let outcome = world.plan("node3", chunk_disks);
        let [action, marked] = of(&outcome) else { unreachable!("{outcome:?}") };
        assert_eq!(action.title, format!("stop using {path}, which the inventory does not have"));
        assert_eq!(marked.title, "stop using /mnt/emptied, which the inventory does not have");
        assert_eq!(marked.guards.first().unwrap().argv[2..], ["emptied", "mfsmaster", "9421", "node3", "/mnt/emptied"]);
        let guard = action.guards.first().unwrap();
        let allowed = || run(&guard.argv);
        std::fs::create_dir(dir.path().join("0A")).unwrap();
        assert!(allowed().status.success());
        std::fs::write(dir.path().join("0A/chunk_000000000000000A_00000001.mfs"), "").unwrap();
        let said = String::from_utf8(allowed().stderr).unwrap();
        let programs = tempfile::tempdir().unwrap();
        let timed_out = crate::step::testing::run_with(programs.path(), &[("timeout", "exit 124")], &guard.argv);
        assert!(!timed_out.status.success(), "a search that did not finish has not shown that there are no chunks");
        assert!(said.contains(&format!("`mfsctl disk remove node3 {path}`")), "{said}");
    }

    #[test]
    fn what_is_not_a_chunkservers_is_refused() {
        let mut plain = world(false);
        disk(&mut plain, "mfs", false, &["photos", "tax"]);
        assert_eq!(found(&plain), "/mnt/mfs1 has files that do not belong to a chunkserver: photos, tax");
        disk(&mut plain, "root", true, &[]);
        assert_eq!(found(&plain), "/mnt/mfs1 has chunks, but belongs to root, not to mfs");
        let mut device = world(true);
        disk(&mut device, "mfs", true, &[]);
        assert!(found(&device).contains("/dev/ubdb is not mounted there"));
        mount(&mut device);
        disk(&mut device, "UNKNOWN", true, &[]);
        assert!(found(&device).contains("belongs to UNKNOWN"));
        device.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &filesystem::label("node3", PATH))]);
        let outcome = device.plan("node3", chunk_disks);
        assert!(of(&outcome).iter().any(|action| action.title == "give /mnt/mfs1 to mfs"), "it was cut off: {outcome:?}");
    }
}
