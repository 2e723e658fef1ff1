//! Downloads the signing keys of repositories, and imports them into rpm.

use super::download_action;
use crate::inventory::model::PackageMirror;
use crate::inventory::pgp;
use crate::step::config::file::ManagedFile;
use crate::step::{HostAction, StepView};

const KEY_PATTERN: &str = "BEGIN PGP PUBLIC KEY BLOCK";
/// The key that signs ELRepo's packages for Enterprise Linux 7.
pub(super) const OFFICIAL_ELREPO_KEY_V1: &str = "https://www.elrepo.org/RPM-GPG-KEY-elrepo.org";
/// The key for all later releases. The rpm of Enterprise Linux 10 refuses to import the older key,
/// which is 1024-bit DSA.
pub(super) const OFFICIAL_ELREPO_KEY_V2: &str = "https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org";
/// Creation time of that older key. A master may still have it, from an earlier mfsctl or an
/// earlier release of the system.
const OLD_ELREPO_KEY_CREATED: u32 = 0x49be_ffa4;

/// Returns the mirror's signing key as a file at `path`, if the inventory provides one.
pub(super) fn mirror_key_file(mirror: &PackageMirror, path: &str) -> Option<ManagedFile> {
    mirror.key.as_ref().map(|key| ManagedFile::new(path, format!("{}\n", key.trim_end())))
}

/// Returns the actions that download a signing key from `url` to `path` and import it into rpm, as
/// far as that is still needed.
pub(super) fn download_and_import_key(view: &StepView, path: &str, url: &str) -> Vec<HostAction> {
    import_key_actions(
        view,
        download_key_if_missing(view, path, url),
        view.facts.files.content(path).unwrap_or_default(),
        path,
    )
}

/// Returns `write_key`, the action that puts a signing key at `path`, followed by the key's import
/// into rpm. The import is omitted if nothing is written and rpm already knows `key`.
pub(super) fn import_key_actions(
    view: &StepView,
    write_key: Option<HostAction>,
    key: &str,
    path: &str,
) -> Vec<HostAction> {
    let marker = key_import_marker(path);
    let is_known = !view.pending_markers.contains(&marker)
        && view.facts.packages.rpm_keys.iter().any(|name| pgp::matches_rpm_key_name(key, name));
    let import = || {
        HostAction::run(format!("import {path} into rpm"), ["rpm", "--import", path])
            .clears_marker(marker)
    };
    let import = (write_key.is_some() || !is_known).then(import);
    write_key.into_iter().chain(import).collect()
}

/// Returns the marker that is pending while the key at `path` must be imported into rpm.
pub(super) fn key_import_marker(path: &str) -> String {
    format!("rpm-import:{}", path.rsplit('/').next().unwrap_or(path))
}

/// Returns the action that downloads a signing key from `url` to `path`, or `None` if a usable key
/// is already there.
pub(super) fn download_key_if_missing(
    view: &StepView,
    path: &str,
    url: &str,
) -> Option<HostAction> {
    let is_refused =
        |created: u32| url == OFFICIAL_ELREPO_KEY_V2 && created == OLD_ELREPO_KEY_CREATED;
    let has_usable_key = view
        .facts
        .files
        .content(path)
        .and_then(pgp::key_creation_time)
        .is_some_and(|created| !is_refused(created));
    (!has_usable_key).then(|| {
        download_action(
            format!("fetch the signing key from {url} to {path}"),
            url,
            path,
            &[KEY_PATTERN],
        )
    })
}
