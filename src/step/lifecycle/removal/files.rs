//! Files of mfsctl's own: configuration, scripts, units, repositories, notes.

use std::time::Duration;

use super::deletes_data;
use super::shared::SHARED;
use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::layout::{self, PENDING_DIR, SIGNATURE, alerts, maintenance, storage, takeover as at};
use crate::inventory::model::{Cluster, MooseFsSource};
use crate::inventory::pgp;
use crate::step::moosefs::chunk_mounts;
use crate::step::moosefs::daemon::script;
use crate::step::{Action, Outcome, View};

/// What mfsctl keeps on nodes besides the files it writes from here.
const KEPT: [&str; 11] = [
    storage::FORMATTING_DIR,
    maintenance::DIR,
    "/var/log/mfsctl",
    "/run/mfsctl-admin",
    "/run/mfs-ha",
    at::PROGRAM_DIR,
    alerts::RUN_DIR,
    alerts::VAR_DIR,
    at::WITNESS_DIR,
    mfs::MOUNTS_DIR,
    // Of the first release; the present HA_VRRP does its work.
    "/usr/local/sbin/mfs-ha-healthy",
];

/// Removes files: those before the first `--` make way for what stood there before mfsctl, where that was kept; those before the
/// second only lose their earlier versions; the others go as a whole, then directories that are empty, after a third. The notes that
/// tell that something is left go last: where this is cut off, the next run does all of it again.
pub const REMOVE: &str = concat!(
    include_str!("../../../../playbooks/files/replace.sh"),
    r#"
back() { prepare "$2" && cat -- "$1" >"$draft" && replace "$(stat -c %a -- "$1")" "$(stat -c %U:%G -- "$1")" && rm -f -- "$1"; }
while [ "$1" != -- ]; do
  if [ -e "$1.packaged" ]; then back "$1.packaged" "$1"
  elif [ -e "$1.mfsctl-previous" ] && ! grep -q 'ritten by mfsctl' "$1.mfsctl-previous"; then back "$1.mfsctl-previous" "$1"
  else rm -f -- "$1"; fi || exit
  shift
done
shift
while [ "$1" != -- ]; do rm -f -- "$1.mfsctl-previous" "${1%/*}"/.mfsctl.??????; shift; done
shift
while [ "$1" != -- ]; do
  # What is mounted there is not ours to delete.
  ! grep -q " $1[ /]" /proc/mounts || { echo "something is mounted at $1: unmount it" >&2; exit 1; }
  rm -rf --one-file-system -- "$1" || exit
  shift
done
shift
rmdir -- "$@" 2>/dev/null
if [ -d /run/systemd/system ]; then systemctl daemon-reload; systemctl reset-failed 'mfs-*' 'moosefs-*' keepalived.service 2>/dev/null; fi
if [ -d /var/lib/mfs-ha ]; then find /var/lib/mfs-ha -mindepth 1 -maxdepth 1 ! -name split-brain ! -name set-aside -exec rm -rf {} +; rmdir /var/lib/mfs-ha 2>/dev/null; fi
rm -rf /var/lib/mfsctl/pending /var/lib/mfsctl/program /usr/local/lib/mfsctl /dev/shm/mfsctl-program-0 /var/tmp/mfsctl-program-0 && { rmdir /var/lib/mfsctl 2>/dev/null || :; }"#
);

pub fn plan(view: &View) -> Outcome {
    let (cluster, facts) = (view.cluster, view.facts);
    let mut all: Vec<String> = layout::files(cluster, view.node).into_iter().filter(|path| !SHARED.contains(&path.as_str())).collect();
    if !deletes_data(view) && chunk_mounts::has_unmanaged_mount(view) {
        all.retain(|path| path != mfs::CHUNK_MOUNTS);
    }
    let is_file = |path: &str| facts.files.content(path).is_some();
    let signed = |path: &&String| *path != storage::YUM_BASE && facts.files.content(path).is_some_and(|text| text.contains(SIGNATURE));
    let signed: Vec<&String> = all.iter().filter(signed).collect();
    let named: Vec<&String> = all.iter().filter(|p| is_file(p) && !signed.contains(p) && is_ours_by_name(cluster, facts, p)).collect();
    let noted = matches!(facts.files.get(PENDING_DIR), Some(FileFact::Directory(_))) || facts.takeover.down.is_some();
    let data: Vec<&str> = if deletes_data(view) { kept(facts) } else { Vec::new() };
    if signed.is_empty() && named.is_empty() && !noted && data.is_empty() {
        return Outcome::Unchanged("no file of mfsctl's is left".to_owned());
    }
    let mut words: Vec<&str> = signed.iter().map(|p| p.as_str()).collect();
    words.push("--");
    words.extend(all.iter().map(String::as_str).chain(SHARED));
    words.push("--");
    // DRBD's own note of the volume under it.
    let backing = format!("/var/lib/drbd/drbd-minor-{}.lkbd", cluster.drbd.minor());
    words.extend(named.iter().map(|p| p.as_str()).chain(KEPT).chain([backing.as_str()]).chain(data));
    words.push("--");
    let parents: Vec<&str> = signed.iter().filter_map(|p| p.rsplit_once('/')).map(|(dir, _)| dir).filter(|dir| is_made(dir)).collect();
    words.extend(parents);
    words.extend(view.node.disks.iter().filter(|d| d.device.is_some()).map(|d| d.path.as_str()));
    words.extend(view.node.mounts.iter().map(|m| m.path.as_str()));
    words.extend(view.node.storage.as_ref().map(|_| cluster.mount_point.as_str()));
    let count = signed.len() + named.len();
    let mut actions: Vec<Action> = keys(facts);
    let title = format!("remove {count} files that mfsctl made, and its notes");
    actions.push(Action::run(title, script(REMOVE, &words)).within(Duration::from_secs(300)));
    Outcome::Do(actions)
}

/// Directories that mfsctl made for files of its own.
fn is_made(dir: &str) -> bool {
    (dir.starts_with("/etc/systemd/system/") && dir.ends_with(".d")) || dir == "/usr/libexec/keepalived"
}

/// Files without a comment: lists, keys and stamps.
fn is_ours_by_name(cluster: &Cluster, facts: &HostFacts, path: &str) -> bool {
    let repositories = &cluster.repositories;
    match path {
        at::DRBD_MODULES_LOAD => {
            matches!(facts.files.content(path), Some("drbd\n" | "drbd\nxfs\n" | "drbd\ndrbd_transport_tcp\nxfs\n"))
        }
        alerts::CA => true,
        // The system's own: without them it has no packages at all.
        storage::YUM_BASE => false,
        storage::YUM_OFFICIAL => repositories.moosefs == MooseFsSource::Official,
        storage::YUM_KEY => repositories.moosefs != MooseFsSource::Distribution,
        // Without a mirror it belongs to the package elrepo-release, but not that of Enterprise Linux 10.
        storage::ELREPO_KEY => repositories.elrepo_mirror.is_some() || facts.system.os.major() >= 10,
        _ => path.contains("mfsctl"),
    }
}

/// Keys that rpm was given: packages to it, and one where two repositories have the same.
fn keys(facts: &HostFacts) -> Vec<Action> {
    let texts = [storage::YUM_KEY, storage::ELREPO_KEY].map(|path| facts.files.content(path).unwrap_or_default());
    let imported = facts.packages.rpm_keys.iter().filter(|key| texts.iter().any(|text| pgp::is_named(text, key)));
    let remove = |key: &String| Action::run(format!("remove {key} from rpm"), ["rpm", "-e", "--allmatches", &format!("gpg-pubkey-{key}")]);
    imported.map(remove).collect()
}

/// Data outside the volumes, where there are any.
pub fn kept(facts: &HostFacts) -> Vec<&'static str> {
    let directory = |path: &&'static str| matches!(facts.files.get(path), Some(FileFact::Directory(_)));
    [mfs::RESTORE_DIR, at::ADOPTED_DIR].into_iter().chain(at::HA_KEPT).filter(directory).collect()
}
