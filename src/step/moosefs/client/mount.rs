//! Mounting, and mounting again what is of another master, has new options or does not answer.

use std::time::Duration;

use super::mark;
use super::state::is_from;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::Mount;
use crate::step::moosefs::daemon::{mount_unit, script};
use crate::step::{Action, View};

/// Mounts a mount point again and sees it answer; arguments: mount point, its unit, seconds, and a mark that is there while it is gone.
const MOUNT: &str =
    concat!(include_str!("../../../../playbooks/files/mfs-mounted.sh"), include_str!("../../../../playbooks/files/mfs-mount.sh"));
/// Whether a mount point is mounted and answers; argument: mount point.
pub const SERVED: &str =
    concat!(include_str!("../../../../playbooks/files/mfs-mounted.sh"), "mounted && { answers || answers || answers; }\n");
/// Longest time a mount may take until it answers.
const WAIT: Duration = Duration::from_secs(60);
/// Whether that file names no other master; arguments: the file, the master's name, its address, its port.
const SAME_MASTER: &str = r#"file=$1
named() { grep -v '^[#;]' "$file" 2>/dev/null | tr , '\n' | sed -n "s/[[:blank:]]*\$//; s/^[[:blank:]]*$1=//p" | tail -n 1; }
master=$(named mfsmaster) port=$(named mfsport)
case ${master:-$2}:${port:-$4} in "$2:$4" | "$3:$4") exit 0 ;; esac
echo "remove mfsmaster= and mfsport= from $file"
exit 1"#;
/// Whether a unit of somebody's own, if there is one, mounts with the password of our options file, wherever it has it from; arguments:
/// the unit's file, our file.
const SAME_PASSWORD: &str = r#"[ -f "$1" ] || exit 0
file=$(sed -n 's/.*mfscfgfile=\([^,[:blank:]]*\).*/\1/p' "$1")
password=$(sed -n 's/^mfspassword=//p' "$2")
printf 'mfspassword=%s\nmfsmd5pass=%s\n' "$password" "$(printf '%s' "$password" | md5sum | cut -c 1-32)" |
    grep -qsFf - "$1" "${file:-/etc/mfs/mfsmount.cfg}" && exit 0
echo "delete $1 and run 'systemctl daemon-reload', then this command again"
exit 1"#;

/// Actions that mount what is in /etc/fstab and not mounted, or does not answer by then.
pub(in crate::step) fn mounts_now(view: &View) -> Vec<Action> {
    let now = |mount: &Mount| match (mount_now(view, mount, &[])?, view.facts.client_mount(&mount.path)) {
        (action, None) => Some(action),
        (action, Some(_)) => Some(if_silent(action, mount)),
    };
    view.node.mounts.iter().filter(|m| m.present).filter_map(now).collect()
}

/// No mount answers while no master serves, and an earlier step may start one.
fn if_silent(action: Action, mount: &Mount) -> Action {
    action.only_if("it still does not answer", script(&format!("! (\n{SERVED})"), &[&mount.path]))
}

/// Runs [`MOUNT`], and clears the mark once the mount answers. `note` is the file that is there while the mount is gone.
pub(in crate::step) fn mounting(title: String, path: &str, mark: &str, note: Option<&str>) -> Action {
    let (unit, seconds) = (mount_unit(path), WAIT.as_secs().to_string());
    let words: Vec<&str> = [path, &unit, &seconds].into_iter().chain(note).collect();
    Action::run(title, script(MOUNT, &words)).within(WAIT * 3).clears(mark)
}

/// The action that mounts, or mounts again; none when it is mounted as it should be and answers.
pub(super) fn mount_now(view: &View, mount: &Mount, set: &[String]) -> Option<Action> {
    let mark = mark(&mount.path);
    let stale = view.pending.contains(&mark) || set.contains(&mark);
    let at = view.facts.client_mount(&mount.path);
    let title = match at {
        None if view.facts.mounts.waits_at(&mount.path) && !stale => return None,
        None => format!("mount {}", mount.path),
        Some(at) if !is_from(view.cluster, mount, at) => {
            format!("mount {} again: it is mounted from {}", mount.path, at.source)
        }
        Some(_) if stale => format!("mount {} again, with its new options", mount.path),
        Some(_) if matches!(view.facts.moosefs.answers.get(&mount.path), Some(None)) => {
            return Some(if_silent(mounting(format!("mount {} again: it does not answer", mount.path), &mount.path, &mark, None), mount));
        }
        Some(_) => return None,
    };
    let action = mounting(title, &mount.path, &mark, None);
    // With an old password it would be cut off as soon as the master forgets that.
    if stale && mount.password.is_some() {
        let unit = format!("/etc/systemd/system/{}", mount_unit(&mount.path));
        let condition = script(SAME_PASSWORD, &[&unit, &layout::mount_cfg(mount)]);
        return Some(action.require(format!("{unit}, which systemd prefers to /etc/fstab, has no other password"), condition));
    }
    // Where mfsmount.cfg counts first it would come back from the same master, each time.
    if view.facts.packages.mounts_by_own_options() || mount.password.is_some() || at.is_none_or(|at| is_from(view.cluster, mount, at)) {
        return Some(action);
    }
    let (address, port) = (view.cluster.vip.address.to_string(), mount.port.to_string());
    let condition = script(SAME_MASTER, &[layout::MOUNT_CFG, &view.cluster.vip.name, &address, &port]);
    Some(action.require(format!("{}, which MooseFS 3 prefers to /etc/fstab, names no other master", layout::MOUNT_CFG), condition))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{client_mounts, settled};
    use super::*;
    use crate::step::testing::{World, actions as of, run, titles};
    use crate::step::{Otherwise, Outcome};

    #[test]
    fn a_mount_that_waits_for_somebody_to_look_is_not_missing() {
        let mut world = settled();
        world.facts("node6").mounts.mounted.retain(|m| m.source != "mfs#mfsmaster:9421");
        assert!(!titles(&world.plan("node6", client_mounts)).is_empty());
        for mount in world.cluster.node("node6").unwrap().mounts.clone() {
            world.mounted("node6", "systemd-1", &mount.path, "autofs");
        }
        assert!(matches!(world.plan("node6", client_mounts), Outcome::Unchanged(_)));
    }

    #[test]
    fn hung_foreign_and_lost_mounts_are_mounted_again() {
        let mut world = settled();
        // By the virtual address it is of the same master.
        for (source, stays) in [
            ("mfs#172.16.0.47:9421", true),
            ("mfs#172.16.0.41:9421", false),
            ("mfs#172.16.0.47:9521", false),
            ("mfs#mfsmaster:9421/business1", false),
            ("mfs#mfsmaster:9421", true),
        ] {
            world.facts("node6").mounts.mounted[0].source = source.into();
            let planned = titles(&world.plan("node6", client_mounts)).join(", ");
            assert_eq!(planned, if stays { String::new() } else { format!("mount /mnt/mfs again: it is mounted from {source}") });
        }
        world.facts("node6").moosefs.answers.insert("/mnt/mfs".into(), None);
        let outcome = world.plan("node6", client_mounts);
        assert_eq!(titles(&outcome), ["mount /mnt/mfs again: it does not answer"]);
        assert_eq!(of(&outcome)[0].guards.first().map(|guard| guard.otherwise), Some(Otherwise::Skip), "it may answer by then");
        world.facts("node6").mounts.mounted.clear();
        assert_eq!(titles(&world.plan("node6", client_mounts)), ["mount /mnt/mfs"]);
    }

    #[test]
    fn a_mount_stays_where_it_would_come_back_from_the_same_master() {
        let mut world = settled();
        world.facts("node6").mounts.mounted[0].source = "mfs#oldmaster:9421".into();
        let is_guarded = |world: &World| of(&world.plan("node6", client_mounts)).iter().any(|action| action.is_guarded());
        assert!(!is_guarded(&world), "one with a password reads a file of its own");
        world.node("node6").mounts[0].password = None;
        assert!(is_guarded(&world));
        world.installed("node6", "moosefs-client", "4.59.2-1");
        assert!(!is_guarded(&world), "its own options count");

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("mfsmount.cfg");
        for (text, same) in [
            ("#mfsmaster=oldmaster\nro\n", true),
            ("ro, mfsmaster=oldmaster \n", false),
            ("mfsmaster=172.16.0.47\nmfsport=9421\n", true),
            ("mfsport=9521\n", false),
        ] {
            std::fs::write(&file, text).unwrap();
            let said = run(&script(SAME_MASTER, &[file.to_str().unwrap(), "mfsmaster", "172.16.0.47", "9421"]));
            assert_eq!(said.status.success(), same, "{text}");
        }
    }

    #[test]
    fn a_remount_at_start_keeps_its_precondition() {
        let mut world = settled();
        world.pending.insert("mount-mnt-mfs:remount".into());
        let actions = mounts_now(&world.view("node6"));
        let guards: Vec<(Otherwise, &str)> = actions[0].guards.iter().map(|guard| (guard.otherwise, guard.argv[2].as_str())).collect();
        assert!(matches!(guards[..], [(Otherwise::Skip, _), (Otherwise::Stop, SAME_PASSWORD)]), "{guards:?}");
    }

    #[test]
    fn a_unit_of_somebodys_own_must_not_mount_with_another_password() {
        let mut world = settled();
        world.facts("node6").mounts.mounted.clear();
        assert_eq!(of(&world.plan("node6", client_mounts))[0].guards, [], "no password has changed");
        world.pending.insert("mount-mnt-mfs:remount".into());
        let outcome = world.plan("node6", client_mounts);
        let guard = of(&outcome)[0].guards.first().unwrap();
        assert_eq!(guard.argv[4..], ["/etc/systemd/system/mnt-mfs.mount", "/etc/mfs/mounts/mnt-mfs.cfg"]);

        let dir = tempfile::tempdir().unwrap();
        let [unit, ours, own] = ["mnt-mfs.mount", "ours.cfg", "own.cfg"].map(|name| dir.path().join(name).display().to_string());
        let said = || run(&script(SAME_PASSWORD, &[&unit, &ours]));
        std::fs::write(&ours, "# Options\nmfspassword=new\n").unwrap();
        std::fs::write(&own, "mfsmaster=mfsmaster\nmfspassword=new\n").unwrap();
        assert!(said().status.success(), "there is none");
        for (options, same) in [
            ("mfsmaster=mfsmaster,mfspassword=old".to_owned(), false),
            ("mfsmaster=mfsmaster,mfspassword=new".to_owned(), true),
            ("mfsmd5pass=22af645d1859cb5ca6da0c484f1f37ea,ro".to_owned(), true),
            (format!("mfscfgfile={ours}"), true),
            (format!("ro,mfscfgfile={own},noatime"), true),
            ("ro".to_owned(), false),
        ] {
            std::fs::write(&unit, format!("[Mount]\nWhat=mfsmount\nType=fuse\nOptions={options}\n")).unwrap();
            assert_eq!(said().status.success(), same, "{options}");
        }
    }
}
