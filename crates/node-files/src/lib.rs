//! The catalogue of the files that mfsctl keeps on a node. Start with [`catalogue`].
//!
//! Other releases read these files, so a released path or format never changes. `README.md`
//! explains how to add one.

#[macro_use]
mod declaration;

pub mod alerts;
pub mod ha;
pub mod high_availability;
pub mod maintenance;
pub mod moosefs;
pub mod operations;
pub mod port_filter;
pub mod scheduler;
pub mod system;

pub use declaration::{Access, FileKind, NodeFile, Nodes, Place, Removal, StateFile};

/// The suffix of the copy that keeps a managed file's previous version.
pub const PREVIOUS_SUFFIX: &str = ".mfsctl-previous";
/// The suffix of a package's own file that mfsctl has moved aside.
pub const PACKAGED_SUFFIX: &str = ".packaged";

/// Returns every declared file.
pub fn catalogue() -> impl Iterator<Item = &'static NodeFile> {
    files_of_mfsctl().chain(ha::state_files())
}

/// Returns the declared files except for the HA agent's state files.
pub fn files_of_mfsctl() -> impl Iterator<Item = &'static NodeFile> {
    [
        moosefs::DECLARED,
        high_availability::DECLARED,
        alerts::DECLARED,
        scheduler::DECLARED,
        maintenance::DECLARED,
        port_filter::DECLARED,
        operations::DECLARED,
        system::DECLARED,
    ]
    .into_iter()
    .flatten()
}

/// Returns the declaration of exactly `path`.
pub fn find_exact(path: &str) -> Option<&'static NodeFile> {
    catalogue().find(|file| file.matches(path))
}

/// Returns the declaration that accounts for `path`: its own, that of the file of which it is a
/// backup or a draft, or that of the [tree](FileKind::Tree) in which it lies.
pub fn find_declaration(path: &str) -> Option<&'static NodeFile> {
    let original = (path.strip_suffix(PREVIOUS_SUFFIX))
        .or_else(|| path.strip_suffix(PACKAGED_SUFFIX))
        .or_else(|| path.strip_suffix(".mfsctl"))
        .or_else(|| path.split_once(".new.").map(|(original, _)| original))
        .unwrap_or(path);
    let ancestors = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
    let mut trees = ancestors
        .filter_map(find_exact)
        .filter(|file| matches!(file.kind, FileKind::Tree | FileKind::DaemonTree));

    find_exact(original).or_else(|| trees.next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_is_declared_once_with_a_description() {
        let mut paths = std::collections::BTreeSet::new();
        for file in catalogue() {
            assert!(paths.insert(file.path), "{} is declared twice", file.path);
            assert!(file.description().ends_with('.'), "{} has no description", file.path);
        }
    }

    #[test]
    fn a_declaration_accounts_for_backups_drafts_and_the_content_of_a_tree() {
        for (path, declared) in [
            ("/etc/mfs-ha.conf.mfsctl-previous", Some("/etc/mfs-ha.conf")),
            ("/run/mfs-ha/health.new.12.0", Some("/run/mfs-ha/health")),
            ("/etc/drbd.d/r0.res", Some("/etc/drbd.d/*.res")),
            ("/var/lib/mfs-alert/queue/1", Some("/var/lib/mfs-alert")),
            ("/data/drbd/.mfs-ha/reserve", Some("**/.mfs-ha/reserve")),
            ("/run/mfs-ha/holding", Some("/run/mfs-ha/holding")),
            ("/run/mfs-ha/helth", None),
            ("/var/lib/mfs-ha/health", None),
            ("/etc/drbd.d/site/r0.res", None),
        ] {
            assert_eq!(find_declaration(path).map(|file| file.path), declared, "{path}");
        }
    }
}
