//! Installs the packages that a node's roles need and that it lacks, in one installation per host.
//! The entry points are [`required_packages`] and the step in [`STEPS`].

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::distribution::{DrbdModuleSource, ELREPO_DRBD_9X, ELREPO_DRBD_84, ELREPO_DRBD_90};
use crate::fact::drbd_versions::{INCOMPATIBILITY_REMEDY, incompatible_releases};
use crate::fact::package::PolicyRcState;
use crate::fact::package_offers::PackageOffers;
use crate::fact::release;
use crate::fact::system::{InitSystem, PackageFamily};
use crate::inventory::layout::storage::{
    APT_LIST, NEEDRESTART_CONF, UNATTENDED_UPGRADES_CONF, moosefs_mirror,
};
use crate::inventory::model::{Cluster, DiskLayout, Node, NodeRole, VersionLine};
use crate::step::config::file::{self, ManagedFile};
use crate::step::os::repository::{package_family, package_tool, version_prefix};
use crate::step::storage::disk;
use crate::step::storage::drbd::{incompatible_modules_refusal, leftover_el8_packages_refusal};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "packages",
    description: "All packages the node's roles need",
    plan: plan_packages,
}];

/// Script that installs packages with apt. Its arguments are the version prefix, the sources list
/// or `-`, optionally `--like` and a release, and the packages.
pub const APT_INSTALL_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/apt-lists.sh"),
    include_str!("../../../playbooks/files/install-apt.sh")
);
/// Script that installs packages with yum or dnf. Its arguments are the version prefix, the tool,
/// and then the same as for apt.
pub const RPM_INSTALL_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/install-rpm.sh")
);
/// Script that fails with the message `$3` if the release of package `$2` that tool `$1` offers is
/// within one of the ranges given as pairs from `$4` on. It allows for yum 3 wrapping long lines,
/// and for LINBIT's versions ending in the kernel's version.
const CHECK_OFFERED_DRBD_SCRIPT: &str =
    include_str!("package/check-offered-drbd.sh").trim_ascii_end();
/// Timeout for an installation. Slow nodes need minutes for a master's packages, and a mirror
/// behind a slow link adds to that.
pub const INSTALL_TIMEOUT: Duration = Duration::from_secs(1800);
/// Bytes that must be free under `/` and `/var`. A master's packages take about 60 MB, and twice
/// that while they are unpacked.
const MIN_FREE_BYTES: u64 = 200 << 20;

/// Plans the step `packages`, which installs missing packages and exempts the cluster's daemons
/// from automatic restarts.
fn plan_packages(view: &StepView) -> StepOutcome {
    let actions = missing_package_actions(view).and_then(|installation| {
        Ok(ensure_needrestart_exemptions(view)?
            .into_iter()
            .chain(ensure_unattended_upgrade_exemptions(view)?)
            .chain(installation))
    });
    StepOutcome::from_result(actions, "all packages are installed")
}

/// Returns the action that configures needrestart to leave the daemons of masters and chunkservers
/// alone. Returns `None` if needrestart is not installed, the node has neither role, or the file is
/// up to date.
///
/// Ubuntu 24.04 restarts daemons by itself after a library update, on all nodes within the same
/// hour. The active master would step down, and several chunkservers would be down at once.
fn ensure_needrestart_exemptions(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let mut units: Vec<&str> = Vec::new();
    if view.node.has_role(NodeRole::Master) {
        units.extend(["keepalived", "mfs-ha", "mfs-ha-agent", "mfs-warm", "moosefs-master"]);
    }
    if view.node.has_role(NodeRole::Chunkserver) {
        units.push("moosefs-chunkserver");
    }
    if !view.node.instances.is_empty() {
        units.push(r"moosefs-chunkserver\@\w+");
    }
    if units.is_empty() || !view.facts.packages.is_installed("needrestart") {
        return Ok(None);
    }

    let mut text =
        "# Written by mfsctl: use `mfsctl restart`, which restarts one node at a time.\n"
            .to_owned();
    for unit in units {
        text += &format!("$nrconf{{override_rc}}{{qr(^{unit}\\.service$)}} = 0;\n");
    }
    file::ensure_file(view, ManagedFile::new(NEEDRESTART_CONF, text))
}

/// Returns the action that keeps unattended-upgrades away from the packages whose upgrade restarts
/// a service of the cluster. Clients are included, because their MooseFS must not be newer than the
/// master's.
fn ensure_unattended_upgrade_exemptions(
    view: &StepView,
) -> Result<Option<HostAction>, StepRefusal> {
    if !view.facts.packages.is_installed("unattended-upgrades") {
        return Ok(None);
    }
    let of_masters =
        if view.node.has_role(NodeRole::Master) { r#" "keepalived$"; "drbd";"# } else { "" };
    let text = format!(
        "// Written by mfsctl: `mfsctl upgrade` and `mfsctl reboot --before CMD` update these on \
         one node at a time.\n\
         Unattended-Upgrade::Package-Blacklist {{ \"moosefs-\";{of_masters} }};\n"
    );
    file::ensure_file(view, ManagedFile::new(UNATTENDED_UPGRADES_CONF, text))
}

/// Returns the actions that install the node's missing packages. If none is missing, it only
/// removes a `policy-rc.d` that an interrupted installation left behind.
///
/// # Errors
/// Refuses if a daemon would run without systemd, the system is unsupported, another version line
/// of MooseFS or an unusable DRBD is installed, a required package is held back, or disk space is
/// short.
fn missing_package_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let daemon_role = [NodeRole::Master, NodeRole::Metalogger, NodeRole::Chunkserver]
        .into_iter()
        .find(|role| view.node.has_role(*role));
    if let Some(role) = daemon_role.filter(|_| view.facts.system.init == InitSystem::Sysv) {
        return Err(StepRefusal {
            found: format!(
                "{} has no systemd, which a {} needs here",
                view.node.name,
                role.as_str()
            ),
            fix:
                "use a newer system there (Enterprise Linux 7 or later); clients can stay as they \
                 are"
                .to_owned(),
        });
    }

    let family = package_family(view)?;
    let required = required_packages(view);
    let facts = &view.facts.packages;
    check_version_line(view)?;
    leftover_el8_packages_refusal(view).map_or(Ok(()), Err)?;

    let missing: Vec<String> =
        required.into_iter().filter(|name| facts.version(name).is_none()).collect();
    if missing.is_empty() {
        if facts.policy == PolicyRcState::Stale {
            let path = "/usr/sbin/policy-rc.d";
            return Ok(vec![HostAction::run(
                format!("remove {path}, left by an interrupted installation"),
                ["rm", "-f", "--", path],
            )]);
        }
        return Ok(Vec::new());
    }

    incompatible_modules_refusal(view)
        .filter(|_| view.node.has_role(NodeRole::Master))
        .map_or(Ok(()), Err)?;
    if let Some(held) = facts.held.iter().find(|name| missing.contains(name)) {
        return Err(StepRefusal {
            found: format!("package {held} is needed on {}, but held back", view.node.name),
            fix: format!("release it: apt-mark unhold {held}"),
        });
    }

    let system = &view.facts.system;
    for (path, free) in [("/", system.free_root), ("/var", system.free_var)] {
        if free < MIN_FREE_BYTES {
            return Err(StepRefusal {
                found: format!(
                    "{path} on {} has {} free; installing packages needs {}",
                    view.node.name,
                    disk::format_size(free),
                    disk::format_size(MIN_FREE_BYTES)
                ),
                fix: format!("free up space under {path}"),
            });
        }
    }

    let mut title = format!("install {}", missing.join(", ").replace('|', " or "));
    let mut args = Vec::new();
    let old_release =
        view.options.conversion.and_then(|options| Some(options.release?.to_string()));
    let old_master = old_release.as_deref().map(|release| ("the old master", release));
    if let Some((master, release)) = old_master
        .or_else(|| installed_master_release(view))
        .filter(|_| missing.iter().any(|name| name.starts_with("moosefs-")))
    {
        title +=
            &format!(" (MooseFS {release} as on {master}, or the newest if that is not offered)");
        args.extend(["--like", release]);
    }

    args.extend(missing.iter().map(String::as_str));
    Ok(drbd_compatibility_check(view, family, &missing)
        .into_iter()
        .chain([install_action(view, family, title, &args)])
        .collect())
}

/// Returns the action that runs the installation script for `family`. `args` holds the script's
/// options and the packages.
pub fn install_action(
    view: &StepView,
    family: PackageFamily,
    title: String,
    args: &[&str],
) -> HostAction {
    let (script, sources_or_tool) = match family {
        PackageFamily::Apt => (APT_INSTALL_SCRIPT, exclusive_apt_sources(view.cluster)),
        PackageFamily::Yum | PackageFamily::Dnf => (RPM_INSTALL_SCRIPT, package_tool(family)),
    };
    let argv =
        [&["sh", "-s", "--", version_prefix(view.cluster.moosefs.version), sources_or_tool], args]
            .concat();
    HostAction::run(title, argv).with_stdin(script).with_timeout(INSTALL_TIMEOUT)
}

/// Returns the path of the only sources list that apt may use if the cluster has an exclusive
/// mirror, or `-` to allow all sources.
pub fn exclusive_apt_sources(cluster: &Cluster) -> &'static str {
    if moosefs_mirror(cluster).is_some_and(|mirror| mirror.exclusive) { APT_LIST } else { "-" }
}

/// Returns an action that fails if the DRBD module package on offer cannot replicate with the
/// peer's module. Returns `None` if no module package is missing or the peer's version is unknown.
///
/// The check runs on the node, because the offered release is known only once the repositories are
/// set up.
fn drbd_compatibility_check(
    view: &StepView,
    family: PackageFamily,
    missing: &[String],
) -> Option<HostAction> {
    let package = missing.iter().find(|name| name.starts_with("kmod-drbd"))?;
    let peer = &view.cluster.peer(view.node).name;
    let peer_version = view.peer_facts()?.drbd.module_version()?;
    let refusal = format!(
        "is offered, which does not replicate with DRBD {peer_version} on {peer}: \
         {INCOMPATIBILITY_REMEDY}"
    );
    let mut argv = vec!["sh", "-s", "--", package_tool(family), package, &refusal];
    incompatible_releases(peer_version).for_each(|releases| argv.extend(releases));
    Some(
        HostAction::run(
            format!("check that {package} replicates with DRBD {peer_version} on {peer}"),
            argv,
        )
        .with_stdin(CHECK_OFFERED_DRBD_SCRIPT)
        .with_timeout(INSTALL_TIMEOUT),
    )
}

/// Returns the name and the MooseFS release of the active master, or else of its peer. Returns
/// `None` if neither has MooseFS or the release is not of the inventory's version line.
///
/// New installations prefer this release: a newer one may write metadata that this master cannot
/// read, and MooseFS requires masters to be upgraded first. It is only a preference, because
/// systems offer different releases, and no upgrade can be run first while a master is missing.
fn installed_master_release<'a>(view: &'a StepView) -> Option<(&'a str, &'a str)> {
    let active = view.active_master();
    let release_of = |master: &'a Node| {
        let installed = facts_of(view.state, &master.name)?.packages.version("moosefs-master")?;
        Some((master.name.as_str(), release::upstream_version(installed)))
    };
    let installed_release = release_of(active).or_else(|| release_of(view.cluster.peer(active)));
    installed_release
        .filter(|(_, release)| release.starts_with(version_prefix(view.cluster.moosefs.version)))
}

/// Refuses if the node has MooseFS packages of a version line other than the inventory's, unless it
/// is a client that may stay on an older line.
///
/// Changing the line is the job of `mfsctl upgrade`, which keeps the required order and takes a
/// backup. An unfinished upgrade leaves both lines in the cluster for a while, and gets its own
/// advice.
fn check_version_line(view: &StepView) -> Result<(), StepRefusal> {
    let prefix = version_prefix(view.cluster.moosefs.version);
    let is_expected_line = |version: &str| release::upstream_version(version).starts_with(prefix);
    let Some((name, version)) =
        installed_moosefs_packages(view.facts).find(|(_, version)| !is_expected_line(version))
    else {
        return Ok(());
    };
    if can_client_stay_on_older_line(view, prefix, version) {
        return Ok(());
    }

    let is_fully_on_line = |facts: &HostFacts| {
        installed_moosefs_packages(facts).next().is_some()
            && installed_moosefs_packages(facts).all(|(_, version)| is_expected_line(version))
    };
    let not_upgraded = view
        .cluster
        .nodes
        .iter()
        .map(|n| n.name.as_str())
        .filter(|name| facts_of(view.state, name).is_some_and(is_fully_on_line));

    let not_upgraded = not_upgraded.collect::<Vec<_>>().join(", ");
    let line = prefix.trim_end_matches('.');
    let upstream = release::upstream_version(version);
    if !not_upgraded.is_empty() && release::compare_versions(upstream, line) == Ordering::Greater {
        return Err(StepRefusal {
            found: format!(
                "an upgrade from MooseFS {line} to {upstream} is not finished: {not_upgraded} \
                 still have {line}"
            ),
            fix: format!(
                "finish it with `mfsctl upgrade all --to-version {upstream}`; that also changes \
                 moosefs.version in the inventory. If only clients are to stay on {line}, change \
                 it yourself"
            ),
        });
    }

    let fix = match release::compare_versions(upstream, line) {
        Ordering::Less => format!(
            "upgrade with `mfsctl upgrade all --to-version {line}`, or set moosefs.version to the \
             installed version"
        ),
        _ => {
            "set moosefs.version to the installed version; `mfsctl provision` does not upgrade or \
             downgrade"
                .to_owned()
        }
    };

    Err(StepRefusal {
        found: format!(
            "{name} {version} is installed on {}, the inventory says MooseFS {line}",
            view.node.name
        ),
        fix,
    })
}

/// Returns the names and versions of the installed MooseFS packages.
fn installed_moosefs_packages(facts: &HostFacts) -> impl Iterator<Item = (&String, &String)> {
    facts.packages.installed.iter().filter(|(name, _)| name.starts_with("moosefs-"))
}

/// Returns whether this node may keep MooseFS `version`, which is older than the line `prefix`: it
/// is only a client, and both masters have that line. Older clients work with newer masters, and
/// the newer line is not available for every system.
fn can_client_stay_on_older_line(view: &StepView, prefix: &str, version: &str) -> bool {
    let is_on_line = |master: &Node| {
        let facts = facts_of(view.state, &master.name);
        facts
            .and_then(|f| f.packages.version("moosefs-master"))
            .is_some_and(|v| release::upstream_version(v).starts_with(prefix))
    };
    view.node.roles.iter().all(|role| *role == NodeRole::Client)
        && release::compare_versions(release::upstream_version(version), prefix) == Ordering::Less
        && view.cluster.nodes_with_role(NodeRole::Master).all(is_on_line)
}

/// Returns the sorted names of the packages that this node's roles need on `family`. `ONE|OTHER`
/// stands for the first of these that is offered.
pub fn required_packages(view: &StepView) -> Vec<String> {
    let distribution = view.facts.system.os.distribution();
    let mut names: BTreeSet<&str> = BTreeSet::new();
    let node = view.node;
    if node.has_role(NodeRole::Master) {
        names.extend(["moosefs-master", "moosefs-cli"]);
        names.extend(web_monitor_packages(view));
        // A master that becomes the standby runs a metalogger to keep its copies of the metadata.
        names.insert("moosefs-metalogger");
        names.extend(["keepalived", "lvm2", "xfsprogs"]);
        names.extend(drbd_packages(view));
        names.insert(distribution.arping_package);
        if node.storage.as_ref().is_some_and(|s| s.layout == DiskLayout::Partition) {
            names.extend(distribution.partitioning_package);
        }

        let notify = &view.cluster.notify;
        if !notify.is_empty() {
            // On Enterprise Linux, curl-minimal conflicts with curl.
            names.insert(if view.facts.packages.is_installed("curl-minimal") {
                "curl-minimal"
            } else {
                "curl"
            });
            // The system's certificates are not needed if the inventory provides its own.
            if notify.uses_tls() && notify.ca.is_none() {
                names.insert("ca-certificates");
            }
        }
    }

    if node.has_role(NodeRole::Metalogger) {
        names.insert("moosefs-metalogger");
    }
    if node.has_role(NodeRole::Chunkserver) {
        names.insert("moosefs-chunkserver");
        for disk in node.disks.iter().filter(|d| d.device.is_some()) {
            names.insert(if disk.fs == "ext4" { "e2fsprogs" } else { "xfsprogs" });
            if disk.lvm.is_some() {
                names.insert("lvm2");
            }
        }
    }

    if view.cluster.needs_client_package(node) {
        names.insert("moosefs-client");
        names.extend(fuse_package(view));
    }
    if view.cluster.repositories.fastestmirror {
        names.extend(distribution.fastest_mirror_package);
    }
    names.into_iter().map(str::to_owned).collect()
}

/// Returns those of the [required packages](required_packages) that are MooseFS's and not installed.
pub fn missing_moosefs_packages(view: &StepView) -> Vec<String> {
    let mut packages = required_packages(view);
    packages.retain(|name| name.starts_with("moosefs-") && !view.facts.packages.is_installed(name));
    packages
}

/// Returns whether the installation would get `package` of the inventory's version line from these
/// offers. It asks for the masters' release first, whichever version apt prefers.
pub fn can_install(view: &StepView, offers: &PackageOffers, package: &str) -> bool {
    let prefix = version_prefix(view.cluster.moosefs.version);
    let of_masters = installed_master_release(view).map(|(_, release)| release);
    let is_of_masters = |version: &String| Some(release::upstream_version(version)) == of_masters;

    offers.release_to_install(package, prefix).is_some()
        || offers.versions(package).iter().any(is_of_masters)
}

/// Returns the packages of MooseFS's web monitor. From 4.57.7 on, `moosefs-gui` replaces the two
/// CGI packages, and only a repository's package lists show which it has.
fn web_monitor_packages(view: &StepView) -> &'static [&'static str] {
    let packages = &view.facts.packages;
    if view.cluster.moosefs.version != VersionLine::V4 || packages.is_installed("moosefs-cgiserv") {
        &["moosefs-cgi", "moosefs-cgiserv"]
    } else if packages.is_installed("moosefs-gui") {
        &["moosefs-gui"]
    } else {
        &["moosefs-gui|moosefs-cgiserv"]
    }
}

/// Returns the packages with DRBD's tools and, where needed, its kernel module.
///
/// Installed kmod packages are kept, including LINBIT's own, because packages of another version or
/// origin conflict with them.
fn drbd_packages(view: &StepView) -> &'static [&'static str] {
    const LINBIT: &[&str] = &["drbd-utils", "kmod-drbd"];
    let distribution = view.facts.system.os.distribution();
    if distribution.drbd_module != DrbdModuleSource::Kmod {
        return distribution.drbd_packages;
    }

    let is_installed = |name: &&str| view.facts.packages.is_installed(name);
    let mut from_elrepo = [ELREPO_DRBD_84, ELREPO_DRBD_90, ELREPO_DRBD_9X].into_iter();
    if let Some(installed) = from_elrepo.find(|names| names.iter().any(is_installed)) {
        return installed;
    }

    let lacks_elrepo = distribution.has_drbd9 && !view.cluster.repositories.elrepo;
    if is_installed(&"kmod-drbd") || lacks_elrepo { LINBIT } else { distribution.drbd_packages }
}

/// Returns the package with mount(8)'s helper for FUSE 2 or 3, or `None` if the node has one
/// already. No MooseFS package depends on it.
fn fuse_package(view: &StepView) -> Option<&'static str> {
    let distribution = view.facts.system.os.distribution();
    let mut sufficient = distribution.sufficient_fuse_packages.iter();
    let has_helper = sufficient.any(|name| view.facts.packages.is_installed(name));
    (!has_helper).then_some(distribution.fuse_package)
}

#[cfg(test)]
mod tests {
    //! Tests which packages each role needs, and the planning of the `packages` step.

    use super::*;
    use crate::inventory::model::MooseFsSource;
    use crate::step::testing::{StepFixture, planned_actions, render_outcome};

    /// Returns the packages that `node` needs, separated by spaces.
    fn required_package_names(world: &StepFixture, node: &str) -> String {
        let view = world.view(node);
        required_packages(&view).join(" ")
    }

    /// Records every package that `node` needs as installed in `version`.
    fn install_all_required(world: &mut StepFixture, node: &str, version: &str) {
        let view = world.view(node);
        let all = required_packages(&view);
        world.facts_mut(node).packages.installed =
            all.into_iter().map(|name| (name, version.to_owned())).collect();
    }

    #[test]
    fn daemons_need_systemd_and_clients_do_not() {
        let mut world = StepFixture::new();
        for node in ["node3", "node6"] {
            world.facts_mut(node).system.init = InitSystem::Sysv;
        }
        assert!(
            render_outcome(&world.plan("node3", plan_packages))
                .contains("node3 has no systemd, which a chunkserver needs here")
        );
        assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Actions(_)));
    }

    #[test]
    fn required_packages_by_role_and_family() {
        let mut world = StepFixture::new();
        let mut list = Vec::new();
        for system in ["debian", "7", "9"] {
            if system != "debian" {
                world.use_centos(system);
            }
            list.extend(
                ["node1", "node3", "node6"].map(|node| {
                    format!("{system} {node}: {}", required_package_names(&world, node))
                }),
            );
        }
        world.cluster.moosefs.version = VersionLine::V4;
        list.push(format!("9 node1, 4: {}", required_package_names(&world, "node1")));
        insta::assert_snapshot!(list.join("\n"));
    }

    /// ELRepo's names are drbd90-utils and kmod-drbd90 for EL7 and EL8, and drbd9x-utils and
    /// kmod-drbd9x from EL9 on.
    #[test]
    fn drbd_packages_follow_the_os_release_unless_already_installed() {
        let mut world = StepFixture::new();
        let drbd = |world: &StepFixture| -> String {
            let all = required_package_names(world, "node1");
            all.split(' ').filter(|name| name.contains("drbd")).collect::<Vec<_>>().join(" ")
        };
        for (system, expected) in [
            ("7", "drbd84-utils kmod-drbd84"),
            ("8.10", "drbd90-utils kmod-drbd90"),
            ("9.4", "drbd9x-utils kmod-drbd9x"),
        ] {
            world.use_centos(system);
            assert_eq!(drbd(&world), expected, "{system}");
        }

        for (system, installed, expected) in [
            ("7", "kmod-drbd90", "drbd90-utils kmod-drbd90"),
            ("9.4", "drbd84-utils", "drbd84-utils kmod-drbd84"),
            ("9.4", "kmod-drbd", "drbd-utils kmod-drbd"),
        ] {
            world.use_centos(system);
            world.facts_mut("node1").packages.installed =
                [(installed.to_owned(), "9.1".to_owned())].into();
            assert_eq!(drbd(&world), expected, "{system} with {installed}");
        }

        world.facts_mut("node1").packages.installed =
            [("kmod-drbd9x".to_owned(), "9.1".to_owned())].into();
        world.cluster.repositories.elrepo = false;
        assert_eq!(drbd(&world), "drbd9x-utils kmod-drbd9x", "copied there by hand");
    }

    /// No repository of Enterprise Linux 9 has these packages, and they have no module for its
    /// kernels.
    #[test]
    fn drbd_packages_of_the_previous_os_release_must_be_removed_first() {
        let mut world = StepFixture::new();
        world.use_centos("8.10");
        world.install_package("node1", "drbd90-utils", "9.31.0-1.el8.elrepo");
        assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Actions(_)));
        world.use_centos("9.6");
        assert!(
            render_outcome(&world.plan("node1", plan_packages))
                .contains("`dnf remove drbd90-utils` there")
        );
        assert!(
            render_outcome(&world.plan("node1", crate::step::testing::step_planner("drbd-module")))
                .contains("`dnf remove drbd90-utils` there")
        );
        world.facts_mut("node1").drbd.status.version = Some("9.2.13".into());
        assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Actions(_)), "it runs");
    }

    #[test]
    fn incompatible_drbd_modules_block_the_installation() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").drbd.module_on_disk = Some("8.4.11".into());
        world.facts_mut("node2").drbd.status.version = Some("9.1.7".into());
        assert!(
            render_outcome(&world.plan("node1", plan_packages))
                .starts_with("refused: DRBD 8.4.11 on node1 and 9.1.7 on node2 do not replicate")
        );
        assert!(matches!(world.plan("node3", plan_packages), StepOutcome::Actions(_)));
    }

    #[test]
    fn offered_drbd_module_is_checked_against_the_peer_before_installing() {
        let stderr_of_check = |peer_version: &str, listed: &str| {
            let mut world = StepFixture::new();
            world.use_centos("9.6");
            world.facts_mut("node2").drbd.status.version = Some(peer_version.into());
            let planned = world.plan("node1", plan_packages);
            let [check, install] = planned_actions(&planned) else {
                panic!("{}", render_outcome(&planned))
            };

            assert!(install.title.starts_with("install "));
            let script = format!(
                "dnf() {{ printf 'Available Packages\\n{listed}  elrepo\\n'; }}\n\
                 {CHECK_OFFERED_DRBD_SCRIPT}"
            );
            let out = std::process::Command::new("sh")
                .args(["-c", &script])
                .args(&crate::step::testing::action_argv(check)[2..])
                .output()
                .unwrap();
            assert_eq!(out.status.success(), out.stderr.is_empty());
            String::from_utf8(out.stderr).unwrap()
        };

        let refused = stderr_of_check("9.2.2", "kmod-drbd9x.x86_64  9.3.3-1.el9_8.elrepo");
        assert!(
            refused.starts_with(
                "kmod-drbd9x 9.3.3 is offered, which does not replicate with DRBD 9.2.2 on node2"
            ),
            "{refused}"
        );

        for (peer_version, listed, is_compatible) in [
            ("9.2.2", "kmod-drbd9x.x86_64  9.2.16-1.el9_6.elrepo", true),
            ("9.2.2", "kmod-drbd9x.x86_64\\n    1:9.2.17_5.14.0_570-1", false),
            ("8.4.11", "kmod-drbd9x.x86_64  9.1.7-1.el9", false),
            ("8.4.11", "kmod-drbd9x.x86_64  9.1.10-1.el9", true),
            ("9.1.22", "kmod-drbd9x.x86_64  9.3.3-1.el9", true),
            ("9.2.2", "", true),
        ] {
            assert_eq!(
                stderr_of_check(peer_version, listed).is_empty(),
                is_compatible,
                "{peer_version} and {listed}"
            );
        }
    }

    #[test]
    fn every_required_package_is_surveyed() {
        let mut world = StepFixture::new();
        world.cluster.repositories.fastestmirror = true;
        world.node_mut("node3").disks[0].lvm = Some(("a".into(), "b".into()));
        for (system, elrepo) in
            [("debian", true), ("7", true), ("8.10", true), ("9", true), ("9", false)]
        {
            if system != "debian" {
                world.use_centos(system);
            }
            world.cluster.repositories.elrepo = elrepo;
            for node in &world.cluster.nodes {
                let surveyed =
                    crate::inventory::layout::storage::surveyed_packages(&world.cluster, node);
                for name in required_package_names(&world, &node.name).split([' ', '|']) {
                    assert!(surveyed.iter().any(|a| a == name), "{name} on {}", node.name);
                }
            }
        }
    }

    #[test]
    fn only_what_is_missing_is_installed_in_one_go() {
        let mut world = StepFixture::new();
        install_all_required(&mut world, "node1", "3.0.117-1");
        assert_eq!(
            world.plan("node1", plan_packages),
            StepOutcome::Unchanged("all packages are installed".into())
        );

        let installed = &mut world.facts_mut("node1").packages.installed;
        installed.remove("moosefs-master");
        installed.remove("keepalived");
        let plan = render_outcome(&world.plan("node1", plan_packages));
        assert!(
            plan.starts_with(
                "- install keepalived, moosefs-master\n    run (1800 s): sh -s -- 3. - keepalived \
                 moosefs-master\n"
            ),
            "{plan}"
        );

        world.use_centos("9");
        assert!(
            render_outcome(&world.plan("node3", plan_packages))
                .contains("sh -s -- 3. dnf moosefs-chunkserver")
        );
    }

    #[test]
    fn a_new_machine_gets_the_release_that_a_master_has() {
        let mut world = StepFixture::new();
        install_all_required(&mut world, "node2", "3.0.117-1+b1");
        for node in ["node1", "node3", "node6"] {
            let plan = render_outcome(&world.plan(node, plan_packages));
            assert!(
                plan.contains("(MooseFS 3.0.117 as on node2, or the newest")
                    && plan.contains(" 3. - --like 3.0.117 "),
                "{plan}"
            );
        }

        world.facts_mut("node2").packages.installed.remove("keepalived");
        assert!(
            !render_outcome(&world.plan("node2", plan_packages)).contains("--like"),
            "it is not about MooseFS"
        );

        install_all_required(&mut world, "node2", "4.59.2-1");
        assert!(
            !render_outcome(&world.plan("node3", plan_packages)).contains("--like"),
            "the inventory says 3"
        );
    }

    #[test]
    fn clients_get_the_fuse_mount_helper_with_the_official_repository() {
        let mut world = StepFixture::new();
        world.cluster.repositories.moosefs = MooseFsSource::Official;
        assert_eq!(required_package_names(&world, "node6"), "fuse3|fuse moosefs-client");
        world.install_package("node6", "fuse", "2.9.9-6");
        assert_eq!(required_package_names(&world, "node6"), "moosefs-client");
    }

    /// As on Ubuntu 24.04.
    #[test]
    fn needrestart_leaves_masters_and_chunkservers_alone() {
        let mut world = StepFixture::new();
        for (node, unit) in
            [("node1", "moosefs-master"), ("node3", "moosefs-chunkserver"), ("node6", "")]
        {
            install_all_required(&mut world, node, "3.0.117-1");
            assert!(
                matches!(world.plan(node, plan_packages), StepOutcome::Unchanged(_)),
                "without needrestart"
            );

            world.install_package(node, "needrestart", "3.6-7ubuntu4");
            let outcome = world.apply_and_assert_converged(node, plan_packages);
            let line = format!("    | $nrconf{{override_rc}}{{qr(^{unit}\\.service$)}} = 0;\n");
            assert_eq!(
                render_outcome(&outcome).contains(&line),
                !unit.is_empty(),
                "{}",
                render_outcome(&outcome)
            );
            assert_eq!(
                render_outcome(&outcome).contains("qr(^mfs-warm\\.service$)"),
                node == "node1"
            );
        }
    }

    #[test]
    fn an_exclusive_mirror_is_the_only_source() {
        let mut world = StepFixture::new();
        world.cluster.repositories.moosefs =
            MooseFsSource::Mirror(crate::inventory::model::PackageMirror {
                url: "http://172.16.0.1/debian".into(),
                suite: "./".into(),
                components: Vec::new(),
                key: None,
                exclusive: true,
            });
        let outcome = world.plan("node6", plan_packages);
        assert!(
            render_outcome(&outcome)
                .contains(&format!("sh -s -- 3. {APT_LIST} 'fuse3|fuse' moosefs-client"))
        );
        assert_eq!(planned_actions(&outcome).len(), 1);
    }

    #[test]
    fn low_disk_space_is_refused_only_if_packages_are_missing() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").system.free_var = 100 << 20;
        let expected = "refused: /var on node1 has 100.0 MiB free; installing packages needs 200.0 \
                        MiB\n\
                        fix: free up space under /var\n";
        assert_eq!(render_outcome(&world.plan("node1", plan_packages)), expected);
        install_all_required(&mut world, "node1", "3.0.117-1");
        assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn another_version_line_installed_is_refused() {
        let mut world = StepFixture::new();
        install_all_required(&mut world, "node3", "4.57.7-1");
        let expected = "refused: moosefs-chunkserver 4.57.7-1 is installed on node3, the inventory \
                        says MooseFS 3\n\
                        fix: set moosefs.version to the installed version; `mfsctl provision` does \
                        not upgrade or downgrade\n";
        assert_eq!(render_outcome(&world.plan("node3", plan_packages)), expected);
        install_all_required(&mut world, "node3", "3.0.117-1");
        world.cluster.moosefs.version = VersionLine::V4;
        assert!(
            render_outcome(&world.plan("node3", plan_packages))
                .contains("mfsctl upgrade all --to-version 4"),
            "the inventory is ahead"
        );
    }

    #[test]
    fn a_client_may_stay_on_an_older_line_than_the_masters() {
        let mut world = StepFixture::new();
        world.cluster.moosefs.version = VersionLine::V4;
        install_all_required(&mut world, "node6", "3.0.117-1");
        assert!(
            render_outcome(&world.plan("node6", plan_packages))
                .contains("mfsctl upgrade all --to-version 4"),
            "the masters are to be first"
        );
        for master in ["node1", "node2"] {
            install_all_required(&mut world, master, "4.59.2-1");
        }
        assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn held_package_is_refused_and_stale_policy_file_is_removed() {
        let mut world = StepFixture::new();
        world.facts_mut("node6").packages.held.push("moosefs-client".into());
        assert!(
            render_outcome(&world.plan("node6", plan_packages))
                .contains("apt-mark unhold moosefs-client")
        );
        install_all_required(&mut world, "node6", "3.0.117-1");
        world.facts_mut("node6").packages.policy = PolicyRcState::Stale;
        assert!(
            render_outcome(&world.plan("node6", plan_packages))
                .contains("rm -f -- /usr/sbin/policy-rc.d")
        );
        world.facts_mut("node6").packages.policy = PolicyRcState::Foreign;
        assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn install_script_and_probe_use_the_same_policy_marker() {
        assert!(
            APT_INSTALL_SCRIPT.contains(&format!("mark='{}'", crate::fact::package::POLICY_MARKER))
        );
    }
}
