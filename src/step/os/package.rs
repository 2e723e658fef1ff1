//! Packages: one installation a host, of everything its roles need and lack.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::drbd_versions::{BRIDGE, refused_by};
use crate::fact::package::Policy;
use crate::fact::release;
use crate::fact::system::{Family, Init};
use crate::inventory::layout::storage::{APT_LIST, NEEDRESTART_CONF, moosefs_mirror};
use crate::inventory::model::{Cluster, Layout, Node, Role, VersionLine};
use crate::step::config::file::{self, ManagedFile};
use crate::step::os::repository::{family, prefix, tool};
use crate::step::storage::disk;
use crate::step::storage::drbd::{apart, earlier_packages};
use crate::step::{Action, Outcome, Refusal, StepDef, View, facts_of};

pub const STEPS: &[StepDef] = &[StepDef { name: "packages", about: "All packages the node's roles need", plan: step }];

/// Installs with apt; arguments: version line, sources or `-`, `--like` and a release where there is one, packages.
pub const APT: &str = concat!(
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/apt-lists.sh"),
    include_str!("../../../playbooks/files/install-apt.sh")
);
/// Installs with yum or dnf; arguments: version line, tool, the rest as with apt.
pub const RPM: &str = concat!(include_str!("../../../playbooks/files/replace.sh"), include_str!("../../../playbooks/files/install-rpm.sh"));
/// Fails where the release that tool `$1` offers of package `$2` lies between two of the arguments from `$4` on, and says `$3` of it.
/// yum 3 breaks long lines; LINBIT's versions go on with that of the kernel.
const REPLICATES: &str = r#"[ "$1" = yum ] && available=available || available=--available
offered=$(LC_ALL=C "$1" -q list "$available" "$2" 2>/dev/null </dev/null | tr -s ' ' '\n' | grep -A 1 "^$2\." |
  sed -n 's/^[0-9]*://; s/^\([0-9][0-9.]*\)[-_].*/\1/p' | sort -V | tail -n 1)
refusal="$2 $offered $3"
shift 3
while [ -n "$offered" ] && [ $# -gt 0 ]; do
  if printf '%s\n' "$1" "$offered" "$2" | sort -V -C; then echo "$refusal" >&2; exit 1; fi
  shift 2
done"#;
/// Slow nodes install the masters' set in minutes; a mirror over a slow line adds to it.
pub const INSTALLING: Duration = Duration::from_secs(1800);
/// Bytes that must be free under `/` and `/var`: the masters' set takes some 60 MB, twice that while it is unpacked.
const NEEDED: u64 = 200 << 20;

fn step(view: &View) -> Outcome {
    let actions = plan(view).and_then(|installation| Ok(not_restarted(view)?.into_iter().chain(installation)));
    Outcome::planned(actions, "all packages are installed")
}

/// Ubuntu 24.04 restarts daemons by itself when a library was updated, on all nodes within the same hour: the active master would step
/// down, and several chunkservers would be away at once.
fn not_restarted(view: &View) -> Result<Option<Action>, Refusal> {
    let mut units: Vec<&str> = Vec::new();
    if view.node.is(Role::Master) {
        units.extend(["keepalived", "mfs-ha", "mfs-ha-agent", "moosefs-master"]);
    }
    if view.node.is(Role::Chunkserver) {
        units.push("moosefs-chunkserver");
    }
    if units.is_empty() || !view.facts.packages.has("needrestart") {
        return Ok(None);
    }
    let mut text = "# Written by mfsctl: `mfsctl restart` restarts them one after the other.\n".to_owned();
    for unit in units {
        text += &format!("$nrconf{{override_rc}}{{qr(^{unit}\\.service$)}} = 0;\n");
    }
    file::ensure(view, ManagedFile::new(NEEDRESTART_CONF, text))
}

fn plan(view: &View) -> Result<Vec<Action>, Refusal> {
    let daemon = [Role::Master, Role::Metalogger, Role::Chunkserver].into_iter().find(|role| view.node.is(*role));
    if let Some(role) = daemon.filter(|_| view.facts.system.init == Init::Sysv) {
        return Err(Refusal {
            found: format!("{} has no systemd, which a {} needs here", view.node.name, role.word()),
            fix: "use a newer system there (Enterprise Linux 7 or later); clients can stay as they are".to_owned(),
        });
    }
    let family = family(view)?;
    let wanted = wanted(view, family);
    let facts = &view.facts.packages;
    right_line(view)?;
    earlier_packages(view).map_or(Ok(()), Err)?;
    let missing: Vec<String> = wanted.into_iter().filter(|name| facts.version(name).is_none()).collect();
    if missing.is_empty() {
        if facts.policy == Policy::Stale {
            let path = "/usr/sbin/policy-rc.d";
            return Ok(vec![Action::run(format!("remove {path}, left by an interrupted installation"), ["rm", "-f", "--", path])]);
        }
        return Ok(Vec::new());
    }
    apart(view).filter(|_| view.node.is(Role::Master)).map_or(Ok(()), Err)?;
    if let Some(held) = facts.held.iter().find(|name| missing.contains(name)) {
        return Err(Refusal {
            found: format!("package {held} is needed on {}, but held back", view.node.name),
            fix: format!("release it: apt-mark unhold {held}"),
        });
    }
    let system = &view.facts.system;
    for (path, free) in [("/", system.free_root), ("/var", system.free_var)] {
        if free < NEEDED {
            return Err(Refusal {
                found: format!(
                    "{path} on {} has {} free; installing packages needs {}",
                    view.node.name,
                    disk::human(free),
                    disk::human(NEEDED)
                ),
                fix: format!("free space under {path}"),
            });
        }
    }
    let mut title = format!("install {}", missing.join(", ").replace('|', " or "));
    let mut words = Vec::new();
    if let Some((master, release)) = masters_release(view).filter(|_| missing.iter().any(|name| name.starts_with("moosefs-"))) {
        title += &format!(" (MooseFS {release} as on {master}, or the newest if that is not offered)");
        words.extend(["--like", release]);
    }
    words.extend(missing.iter().map(String::as_str));
    Ok(replicates(view, family, &missing).into_iter().chain([install(view, family, title, &words)]).collect())
}

/// Runs the family's script for installing; `words` are its options and the packages.
pub fn install(view: &View, family: Family, title: String, words: &[&str]) -> Action {
    let (script, second) = match family {
        Family::Apt => (APT, sources(view.cluster)),
        Family::Yum | Family::Dnf => (RPM, tool(family)),
    };
    let argv = [&["sh", "-s", "--", prefix(view.cluster.moosefs.version), second], words].concat();
    Action::run(title, argv).input(script).within(INSTALLING)
}

/// The only list of sources apt may use on this cluster's nodes, or `-`.
pub fn sources(cluster: &Cluster) -> &'static str {
    if moosefs_mirror(cluster).is_some_and(|mirror| mirror.exclusive) { APT_LIST } else { "-" }
}

/// Holds a module of DRBD that is to be installed against the other master's. Its release is known only when the repositories are there.
fn replicates(view: &View, family: Family, missing: &[String]) -> Option<Action> {
    let package = missing.iter().find(|name| name.starts_with("kmod-drbd"))?;
    let peer = &view.cluster.peer(view.node).name;
    let theirs = view.peer_facts()?.drbd.module()?;
    let refusal = format!("is offered, which does not replicate with DRBD {theirs} on {peer}: {BRIDGE}");
    let mut argv = vec!["sh", "-s", "--", tool(family), package, &refusal];
    refused_by(theirs).for_each(|releases| argv.extend(releases));
    Some(Action::run(format!("check that {package} replicates with DRBD {theirs} on {peer}"), argv).input(REPLICATES).within(INSTALLING))
}

/// The release of the master that serves, else of the other one, with its name. What is newer may leave metadata that this master cannot
/// read, and MooseFS wants masters to be upgraded first. It is no condition: systems offer different releases, and no upgrade can come
/// first where a master is missing.
fn masters_release<'a>(view: &'a View) -> Option<(&'a str, &'a str)> {
    let active = view.active();
    let of = |master: &'a Node| {
        let installed = facts_of(view.state, &master.name)?.packages.version("moosefs-master")?;
        Some((master.name.as_str(), release::upstream(installed)))
    };
    let found = of(active).or_else(|| of(view.cluster.peer(active)));
    found.filter(|(_, release)| release.starts_with(prefix(view.cluster.moosefs.version)))
}

/// MooseFS packages of another line than the inventory's are an upgrade's business, which takes an order and a backup. One that is
/// under way leaves both lines in the cluster for a while.
fn right_line(view: &View) -> Result<(), Refusal> {
    let prefix = prefix(view.cluster.moosefs.version);
    let is_right = |version: &str| release::upstream(version).starts_with(prefix);
    let Some((name, version)) = moosefs(view.facts).find(|(_, version)| !is_right(version)) else { return Ok(()) };
    if may_stay(view, prefix, version) {
        return Ok(());
    }
    let has_all = |facts: &HostFacts| moosefs(facts).next().is_some() && moosefs(facts).all(|(_, version)| is_right(version));
    let left = view.cluster.nodes.iter().map(|n| n.name.as_str()).filter(|name| facts_of(view.state, name).is_some_and(has_all));
    let (left, line, upstream) = (left.collect::<Vec<_>>().join(", "), prefix.trim_end_matches('.'), release::upstream(version));
    if !left.is_empty() && release::order(upstream, line) == Ordering::Greater {
        return Err(Refusal {
            found: format!("an upgrade from MooseFS {line} to {upstream} is not finished: {left} still have {line}"),
            fix: format!(
                "finish it with `mfsctl upgrade all --to {upstream}`; that also changes moosefs.version in the inventory. If only clients \
                 are to stay on {line}, change it yourself"
            ),
        });
    }
    let fix = match release::order(upstream, line) {
        Ordering::Less => format!("upgrade with `mfsctl upgrade all --to {line}`, or set moosefs.version to the installed version"),
        _ => "set moosefs.version to the installed version; `mfsctl provision` does not upgrade or downgrade".to_owned(),
    };
    Err(Refusal { found: format!("{name} {version} is installed on {}, the inventory says MooseFS {line}", view.node.name), fix })
}

/// Installed packages of MooseFS, with their versions.
fn moosefs(facts: &HostFacts) -> impl Iterator<Item = (&String, &String)> {
    facts.packages.installed.iter().filter(|(name, _)| name.starts_with("moosefs-"))
}

/// Clients of the line before work with newer masters, and not every system has the newer line.
fn may_stay(view: &View, prefix: &str, version: &str) -> bool {
    let has_it = |master: &Node| {
        let facts = facts_of(view.state, &master.name);
        facts.and_then(|f| f.packages.version("moosefs-master")).is_some_and(|v| release::upstream(v).starts_with(prefix))
    };
    view.node.roles.iter().all(|role| *role == Role::Client)
        && release::order(release::upstream(version), prefix) == Ordering::Less
        && view.cluster.with_role(Role::Master).all(has_it)
}

/// Packages this node's roles need, by the names of its family; `ONE|OTHER` is the first of them that is offered.
pub fn wanted(view: &View, family: Family) -> Vec<String> {
    let mut names: BTreeSet<&str> = BTreeSet::new();
    let node = view.node;
    if node.is(Role::Master) {
        names.extend(["moosefs-master", "moosefs-cli"]);
        names.extend(monitor(view));
        // A master that falls back to standby keeps its copies as a metalogger.
        names.insert("moosefs-metalogger");
        names.extend(["keepalived", "lvm2", "xfsprogs"]);
        names.extend(drbd(view, family));
        names.insert(if family == Family::Apt { "iputils-arping" } else { "iputils" });
        if node.storage.as_ref().is_some_and(|s| s.layout == Layout::Partition) {
            names.extend(match family {
                Family::Apt => Some("fdisk"),
                Family::Yum => Some("parted"),
                Family::Dnf => None,
            });
        }
        let notify = &view.cluster.notify;
        if !notify.is_empty() {
            // The small one of Enterprise Linux is in conflict with the other.
            names.insert(if view.facts.packages.has("curl-minimal") { "curl-minimal" } else { "curl" });
            // Where certificates of one's own are given, the system's may be missing.
            if notify.uses_tls() && notify.ca.is_none() {
                names.insert("ca-certificates");
            }
        }
    }
    if node.is(Role::Metalogger) {
        names.insert("moosefs-metalogger");
    }
    if node.is(Role::Chunkserver) {
        names.insert("moosefs-chunkserver");
        for disk in node.disks.iter().filter(|d| d.device.is_some()) {
            names.insert(if disk.fs == "ext4" { "e2fsprogs" } else { "xfsprogs" });
            if disk.lvm.is_some() {
                names.insert("lvm2");
            }
        }
    }
    if node.is(Role::Client) {
        names.insert("moosefs-client");
        names.extend(fuse(view, family));
    }
    if view.cluster.repositories.fastestmirror && family == Family::Yum {
        names.insert("yum-plugin-fastestmirror");
    }
    names.into_iter().map(str::to_owned).collect()
}

/// The web monitor. From 4.57.7 on one package replaces two, and which of them a repository has, only its lists tell.
fn monitor(view: &View) -> &'static [&'static str] {
    let packages = &view.facts.packages;
    if view.cluster.moosefs.version != VersionLine::V4 || packages.has("moosefs-cgiserv") {
        &["moosefs-cgi", "moosefs-cgiserv"]
    } else if packages.has("moosefs-gui") {
        &["moosefs-gui"]
    } else {
        &["moosefs-gui|moosefs-cgiserv"]
    }
}

/// Debian's kernels come with DRBD 8.4; Enterprise Linux takes module and tools from ELRepo, whose packages of generation 9 have
/// another name since EL9. What is installed stays, also LINBIT's own: packages of another generation or origin are in conflict with it.
fn drbd(view: &View, family: Family) -> &'static [&'static str] {
    const EIGHT: &[&str] = &["drbd84-utils", "kmod-drbd84"];
    const NINE: &[&str] = &["drbd90-utils", "kmod-drbd90"];
    const NEWEST: &[&str] = &["drbd9x-utils", "kmod-drbd9x"];
    const LINBIT: &[&str] = &["drbd-utils", "kmod-drbd"];
    let installed = |names: &[&str]| names.iter().any(|name| view.facts.packages.has(name));
    match family {
        Family::Apt => &["drbd-utils"],
        Family::Yum | Family::Dnf if installed(EIGHT) => EIGHT,
        Family::Yum | Family::Dnf if installed(NINE) => NINE,
        Family::Yum | Family::Dnf if installed(NEWEST) => NEWEST,
        Family::Yum | Family::Dnf if installed(&["kmod-drbd"]) => LINBIT,
        Family::Yum => EIGHT,
        Family::Dnf if !view.cluster.repositories.elrepo => LINBIT,
        Family::Dnf if view.facts.system.os.major() == 8 => NINE,
        Family::Dnf => NEWEST,
    }
}

/// mount(8)'s helper for FUSE, of either generation; no package of MooseFS depends on it.
fn fuse(view: &View, family: Family) -> Option<&'static str> {
    let packages = &view.facts.packages;
    match family {
        Family::Apt if packages.has("fuse") || packages.has("fuse3") => None,
        // Ubuntu 18.04 has the second generation alone.
        Family::Apt if view.facts.system.os.major() >= 12 => Some("fuse3|fuse"),
        Family::Apt | Family::Yum | Family::Dnf => Some("fuse"),
    }
}

#[cfg(test)]
#[path = "package_tests.rs"]
mod tests;
