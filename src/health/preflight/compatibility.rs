//! The preflight checks that compare the package versions and the configuration of the two masters.

use super::{CheckContext, CheckName, CheckResult};
use crate::fact::HostFacts;
use crate::fact::capability::{can_read_metadata_of, can_take_over_from, parse_package_version};
use crate::fact::ha_agent::configured_vip;
use crate::fact::package::PackageFacts;
use crate::fact::release::upstream_version;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::Node;
use crate::step::config::file::lines_without_comments;
use crate::step::ha_agent::installation::script_generation;

/// The packages whose versions are compared between the masters. An adoption requires them to be
/// equal.
const COMPARED_PACKAGES: &[&str] = &[
    "moosefs-master",
    "moosefs-metalogger",
    "drbd-utils",
    "drbd84-utils",
    "drbd90-utils",
    "drbd9x-utils",
    "keepalived",
];

/// Describes each relevant package whose version differs between two masters, as
/// `PACKAGE FIRST and SECOND`.
pub fn version_differences(first: &PackageFacts, second: &PackageFacts) -> Vec<String> {
    let differ =
        COMPARED_PACKAGES.iter().filter(|name| first.version(name) != second.version(name));
    differ
        .map(|name| {
            format!(
                "{name} {} and {}",
                first.version(name).unwrap_or("none"),
                second.version(name).unwrap_or("none")
            )
        })
        .collect()
}

/// Returns whether a master with the `successor` packages can take over from one with the
/// `predecessor` packages, or `None` if a MooseFS version is unknown.
fn packages_allow_takeover(successor: &PackageFacts, predecessor: &PackageFacts) -> Option<bool> {
    let version = |packages: &PackageFacts| {
        packages.version("moosefs-master").and_then(parse_package_version)
    };
    Some(can_take_over_from(version(successor)?, version(predecessor)?))
}

/// Returns whether the MooseFS version on the switchover's target is known to read the metadata
/// that the active master leaves.
pub fn target_can_take_over(context: &CheckContext) -> bool {
    let packages = |node: &Node| context.facts(node).map(|facts| &facts.packages);
    let both = packages(context.to).zip(packages(context.from));
    both.and_then(|(successor, predecessor)| packages_allow_takeover(successor, predecessor))
        == Some(true)
}

/// Checks that the masters' package versions are equal or mutually compatible, and that the
/// switchover can be reversed.
///
/// A system update is applied to the standby first and to the other master after a switchover. So
/// the versions may differ, as long as each master can take over from the other.
pub(super) fn check_compatible_versions(context: &CheckContext) -> CheckResult {
    let expected = "the same on both";
    let (Some(from), Some(to)) = (context.facts(context.from), context.facts(context.to)) else {
        return CheckResult::unreachable("a master", expected);
    };

    let from_packages = &from.packages;
    let to_packages = &to.packages;
    let differences = version_differences(from_packages, to_packages);
    let forward = packages_allow_takeover(to_packages, from_packages);
    let backward = packages_allow_takeover(from_packages, to_packages);
    let compatible = forward == Some(true) && backward == Some(true);

    if (differences.is_empty() || compatible)
        && let Some(mut result) = check_metadata_format_reversible(context, context.to)
    {
        result.fix +=
            ". Before a switchover without that command, run `mfsctl backup-meta --to DIR`";
        return result;
    }

    if differences.is_empty() {
        let version = from_packages.version("moosefs-master").unwrap_or("not installed");
        return CheckResult::new(true, format!("moosefs-master {version}"), expected, "");
    }

    let measured = differences.join("; ");
    if compatible {
        return CheckResult::passed_with_caveat(measured, "each can take over from the other");
    }

    let is_one_way = forward == Some(true) && backward == Some(false);
    let fix = if is_one_way {
        let from = &context.from.name;
        let to = &context.to.name;
        // Without `--to-version` the upgrade stays in the inventory's release line, which the
        // standby's version may have left.
        let version = to_packages.version("moosefs-master").map_or("", upstream_version);
        format!(
            "`mfsctl upgrade masters --to-version {version}` switches over and upgrades {from} \
             too: it cannot read what {to} will save, so there is no way back, and no standby \
             until then. Before a switchover without that command, run `mfsctl backup-meta --to \
             DIR`"
        )
    } else {
        let version = from_packages.version("moosefs-master").map_or("VERSION", upstream_version);
        format!(
            "`mfsctl upgrade masters --to-version {version}` upgrades {} first: it cannot read all \
             that a newer master writes",
            context.to.name
        )
    };
    CheckResult::new(false, measured, expected, fix)
}

/// Returns a failed result if mfsmaster, when started on `node`, would save metadata that the
/// running version cannot read. Returns `None` if it would not, or if a version is unknown.
///
/// This happens when a system update has replaced the packages while the old process keeps running.
pub fn check_metadata_format_reversible(
    context: &CheckContext,
    node: &Node,
) -> Option<CheckResult> {
    let running_version = context.master_report()?.version;
    let installed = context.facts(node)?.packages.version("moosefs-master")?;
    if can_read_metadata_of(running_version, parse_package_version(installed)?) {
        return None;
    }

    let name = &node.name;
    let version = upstream_version(installed);
    let fix = format!(
        "`mfsctl upgrade masters --to-version {version}` backs up the metadata, then switches \
         over: MooseFS {running_version} cannot read what {name} will save, so there is no way \
         back"
    );
    let measured = format!("MooseFS {running_version} runs, {name} would start {version}");
    let expected = "a version whose metadata the running version can read";
    Some(CheckResult::new(false, measured, expected, fix).with_name(CheckName::SameVersions))
}

/// Returns DRBD's common configuration without comments and without the authentication settings of
/// other resources. Those resources may exist on one master only, or connect each master to a
/// different machine.
fn strip_other_resources_secret(common_conf: &str) -> String {
    let is_ignored = |line: &&str| {
        ["#", "cram-hmac-alg", "shared-secret"]
            .iter()
            .any(|start| line.trim_start().starts_with(start))
    };
    common_conf.lines().filter(|line| !is_ignored(line)).collect::<Vec<_>>().join("\n")
}

/// Checks that both masters have the same mfsmaster and DRBD configuration, HA script and virtual
/// IP.
pub(super) fn check_same_configuration(context: &CheckContext) -> CheckResult {
    let expectation = "the same on both";
    let (Some(from), Some(to)) = (context.facts(context.from), context.facts(context.to)) else {
        return CheckResult::unreachable("a master", expectation);
    };

    let resource = ha_layout::drbd_resource_file(context.cluster);
    // A master's configuration as a chunkserver or metalogger is specific to that node and is not
    // compared.
    let shared = [
        moosefs_layout::MASTER_CFG,
        moosefs_layout::EXPORTS_CFG,
        moosefs_layout::TOPOLOGY_CFG,
        ha_layout::DRBD_COMMON,
        ha_layout::HA_SCRIPT,
        resource.as_str(),
    ];

    // If `provision` has updated only one master so far, each can still take over from the other.
    let versions = comparable_content(from, ha_layout::HA_SCRIPT)
        .zip(comparable_content(to, ha_layout::HA_SCRIPT));
    let other_version =
        versions.is_some_and(|(one, two)| script_generation(&one) != script_generation(&two));

    // DRBD 8.4 and 9 need different resource files. The state of the replication shows whether the
    // two are compatible.
    let other_drbd =
        from.drbd.is_drbd9().zip(to.drbd.is_drbd9()).is_some_and(|(one, two)| one != two);

    let may_differ = |path: &str| {
        (other_version && path == ha_layout::HA_SCRIPT) || (other_drbd && path == resource)
    };
    let differs = |path: &&str| {
        comparable_content(from, path) != comparable_content(to, path) && !may_differ(path)
    };
    let mut differing: Vec<&str> = shared.into_iter().filter(differs).collect();

    // If the next master had another virtual IP than the nodes know, they would not find it.
    let vips = configured_vip(from).zip(configured_vip(to));
    if vips.is_some_and(|(one, other)| one != other) {
        differing.push(ha_layout::HA_CONF);
    }

    let ok_message =
        if other_version { "only the version of the HA agent differs" } else { "no difference" };
    let fix = "`mfsctl provision --diff --dry-run` shows it, `mfsctl provision` corrects it";
    CheckResult::fail_if_any("different", &differing, ok_message, expectation, fix)
}

/// Returns the part of a file's content that must be equal on both masters.
fn comparable_content(facts: &HostFacts, path: &str) -> Option<String> {
    facts.files.content(path).map(|text| {
        if path == ha_layout::DRBD_COMMON {
            strip_other_resources_secret(text)
        } else if path.ends_with(".res") {
            // Releases word its comments differently, which must not prevent a switchover.
            lines_without_comments(text).collect()
        } else {
            text.to_owned()
        }
    })
}
