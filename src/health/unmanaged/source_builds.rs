//! Assesses the programs that were built from source, and chooses the packaged releases that replace
//! them. Start with [`note_source_builds`] and [`choose_version`].

use std::cmp::Ordering;

use super::has_role;
use crate::fact::package::PackageFacts;
use crate::fact::release::{compare_versions, upstream_version};
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::draft::InventoryDraft;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::source_build::PROGRAM_PACKAGES;
use crate::inventory::layout::chunkserver::PACKAGE_ACCOUNT;
use crate::inventory::layout::moosefs::DATA_DIR;
use crate::inventory::model::NodeRole;

/// Adds a remark about each program that moves to a package, and a blocker if it cannot.
pub fn note_source_builds(
    draft: &InventoryDraft,
    machines: &[UnmanagedMachine],
    remarks: &mut AdoptionRemarks,
) {
    for machine in machines {
        for build in &machine.source_builds {
            let process = &build.process;
            let observation = format!("{} was built from source", build.path);
            let advice = match process.name.as_str() {
                "mfsmount" => "the next mount uses the package; current mounts stay".to_owned(),
                "mfsmetalogger" => {
                    format!("it moves to the package, with its copies in {DATA_DIR}")
                }
                _ => "it moves to the package, and its data stays in place".to_owned(),
            };
            remarks.add_for_machine(RemarkSeverity::Change, machine, observation, advice);

            let user = process.user.as_deref().unwrap_or(PACKAGE_ACCOUNT);
            if process.name == "mfschunkserver"
                && process.directory == DATA_DIR
                && ![PACKAGE_ACCOUNT, "root"].contains(&user)
                && has_role(draft, machine, NodeRole::Metalogger)
            {
                let observation = format!(
                    "mfschunkserver works in {DATA_DIR} as {user}, and the metalogger needs that \
                     directory for the user {PACKAGE_ACCOUNT}"
                );
                let advice = format!(
                    "stop the chunkserver, copy chunkserverid.mfs to a new directory of {user}, set \
                     DATA_PATH to it in {}, and start the chunkserver",
                    build.config_path
                );
                remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
            }
        }
    }
}

/// Returns the machine's packages after the move of the source builds. If one master of a `pair` has
/// a source build, both get the same release.
pub fn expected_packages(machine: &UnmanagedMachine, pair: &[&UnmanagedMachine]) -> PackageFacts {
    let shares_build = pair.iter().any(|master| std::ptr::eq(*master, machine))
        && pair.iter().any(|master| master.source_build("mfsmaster").is_some());

    let mut packages = machine.packages.clone();
    for (program, package) in PROGRAM_PACKAGES {
        let is_of_masters = ["mfsmaster", "mfsmetalogger"].contains(&program);
        if machine.source_build(program).is_some() || (shares_build && is_of_masters) {
            packages.installed.insert(package.to_owned(), "planned".to_owned());
        }
    }
    packages
}

/// The releases that may replace a source build.
#[derive(Debug, Clone, Copy)]
pub struct ReleaseLimits<'a> {
    /// What the releases of the inventory's version line begin with, such as `3.`.
    pub line: &'a str,
    /// The newest release that runs, if the master knows it.
    pub running: Option<&'a str>,
    /// The release of the masters, or `None` if that is being chosen.
    pub of_masters: Option<&'a str>,
}

/// Returns the package version among `offers` that replaces a source build, or `None` if none fits.
///
/// It is never older than the running release. The masters keep their release if they can. Other
/// nodes get as close to the masters as they can, but do not move ahead of them.
pub fn choose_version<'a>(offers: &'a [String], limits: ReleaseLimits) -> Option<&'a str> {
    let ReleaseLimits { line, running, of_masters } = limits;
    let compare =
        |version: &str, release: &str| compare_versions(upstream_version(version), release);
    let is_running = |version: &str| running.is_some_and(|own| compare(version, own).is_eq());

    let fitting = offers.iter().map(String::as_str).filter(|version| {
        upstream_version(version).starts_with(line)
            && running.is_none_or(|own| compare(version, own).is_ge())
            && (is_running(version)
                || of_masters.is_none_or(|limit| compare(version, limit).is_le()))
    });
    fitting.max_by(|left, right| {
        let preference = match of_masters {
            None => is_running(left).cmp(&is_running(right)),
            Some(_) => Ordering::Equal,
        };
        preference.then_with(|| compare_versions(left, right))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(running: Option<&str>, of_masters: Option<&str>) -> Option<String> {
        let offers =
            ["3.0.99-1", "3.0.115-1", "3.0.115-2", "3.0.117-1", "4.57.5-1"].map(String::from);
        choose_version(&offers, ReleaseLimits { line: "3.", running, of_masters })
            .map(str::to_owned)
    }

    #[test]
    fn the_masters_keep_their_release_or_get_the_newest_of_their_line() {
        assert_eq!(choose(Some("3.0.115"), None).unwrap(), "3.0.115-2");
        assert_eq!(choose(Some("3.0.100"), None).unwrap(), "3.0.117-1");
    }

    #[test]
    fn nothing_is_downgraded() {
        assert_eq!(choose(Some("3.0.118"), None), None);
        assert_eq!(choose(Some("3.0.118"), Some("3.0.117")), None);
    }

    #[test]
    fn other_nodes_follow_the_masters_and_do_not_overtake_them() {
        assert_eq!(choose(Some("3.0.99"), Some("3.0.116")).unwrap(), "3.0.115-2");
        assert_eq!(choose(None, Some("3.0.117")).unwrap(), "3.0.117-1");
        assert_eq!(choose(Some("3.0.116"), Some("3.0.116")), None);
        assert_eq!(choose(Some("3.0.117"), Some("3.0.115")).unwrap(), "3.0.117-1");
    }
}
