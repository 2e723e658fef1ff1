//! Sets up MooseFS's apt repository. The entry point is [`apt_repository_actions`].

use super::keys::{download_key_if_missing, mirror_key_file};
use super::{
    DOWNLOAD_TIMEOUT, major_version, no_official_repository_refusal, package_family,
    remove_file_if_present, repository_file, url_without_credentials,
};
use crate::fact::system::{OsRelease, PackageFamily};
use crate::inventory::layout::storage::{APT_KEY, APT_LIST, moosefs_mirror};
use crate::inventory::model::{MooseFsSource, PackageMirror, VersionLine};
use crate::step::config::file;
use crate::step::{HostAction, StepRefusal, StepView};

/// Script that refreshes apt's package lists. Its arguments are the only sources list to use, and
/// options for apt.
const APT_UPDATE_SCRIPT: &str = concat!(
    include_str!("../../../../playbooks/files/apt-lists.sh"),
    "sources=$1\nshift\nfresh_lists \"$@\"\n"
);
/// Marker that is pending while apt's package lists must be refreshed.
pub(super) const APT_UPDATE_MARKER: &str = "apt:update";
const OFFICIAL_APT_KEY: &str = "https://repository.moosefs.com/moosefs.key";

/// Returns the new content of mfsctl's apt sources list if it is about to change, as in an upgrade:
/// the official repository has a separate URL for each version line. Returns `None` if it is
/// unchanged, or unless the node uses apt with the official repository.
pub fn pending_apt_sources_list(view: &StepView) -> Option<String> {
    if view.cluster.repositories.moosefs != MooseFsSource::Official
        || !matches!(package_family(view), Ok(PackageFamily::Apt))
    {
        return None;
    }
    let actions = apt_repository_actions(view).ok()?;
    actions
        .iter()
        .filter_map(HostAction::file)
        .find(|file| file.path == APT_LIST)
        .map(|file| file.content.clone())
}

/// Returns the actions that write MooseFS's apt source and key and refresh its package list. They
/// remove mfsctl's files instead if packages come from the distribution, and its sources list if
/// the host already has the same source.
pub(super) fn apt_repository_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let os = &view.facts.system.os;
    let mut actions = Vec::new();
    let line = match &view.cluster.repositories.moosefs {
        MooseFsSource::Distribution => {
            return Ok([APT_LIST, APT_KEY]
                .into_iter()
                .filter_map(|path| remove_file_if_present(view, path))
                .collect());
        }
        MooseFsSource::Official => {
            actions.extend(download_key_if_missing(view, APT_KEY, OFFICIAL_APT_KEY));
            let url = official_apt_url(os, view.cluster.moosefs.version)?;
            format!("deb [signed-by={APT_KEY}] {url} {} main\n", os.codename)
        }
        MooseFsSource::Mirror(mirror) => {
            if let Some(key) = mirror_key_file(mirror, APT_KEY) {
                actions.extend(file::ensure_file(view, key.with_marker(APT_UPDATE_MARKER))?);
            }
            let signed = if mirror.key.is_some() {
                format!("[signed-by={APT_KEY}] ")
            } else {
                String::new()
            };
            format!("deb {signed}{}\n", mirror_location(mirror))
        }
    };

    let url = moosefs_mirror(view.cluster).map_or("", |mirror| &mirror.url);
    let list = repository_file(APT_LIST, format!("# written by mfsctl\n{line}"), url)
        .with_marker(APT_UPDATE_MARKER);
    let list = file::ensure_file(view, list)?;
    if list.is_some()
        && has_apt_source(view, &line)
        && !moosefs_mirror(view.cluster).is_some_and(|mirror| mirror.exclusive)
    {
        return Ok(remove_file_if_present(view, APT_LIST).into_iter().collect());
    }

    actions.extend(list);
    if !actions.is_empty() || view.pending_markers.contains(APT_UPDATE_MARKER) {
        // Refresh only this list. The host's other sources may be unreachable, and do not matter
        // here.
        let options =
            ["APT::Update::Error-Mode=any", "Acquire::Retries=2", "Acquire::http::Timeout=20"];
        let argv = ["sh", "-s", "--", APT_LIST]
            .into_iter()
            .chain(options.into_iter().flat_map(|o| ["-o", o]));
        let official = "the official MooseFS repository, and its signing key again if that has \
                        changed"
            .to_owned();
        let from =
            moosefs_mirror(view.cluster).map_or(official, |m| url_without_credentials(&m.url));
        actions.push(
            HostAction::run(format!("read the package list of {from}"), argv)
                .with_stdin(APT_UPDATE_SCRIPT)
                .with_timeout(DOWNLOAD_TIMEOUT)
                .clears_marker(APT_UPDATE_MARKER),
        );
    }
    Ok(actions)
}

/// Returns a mirror's URL, suite and components, as a line of sources.list has them.
pub(super) fn mirror_location(mirror: &PackageMirror) -> String {
    let PackageMirror { url, suite, components, .. } = mirror;
    if suite.ends_with('/') {
        format!("{url} {suite}")
    } else {
        format!("{url} {suite} {}", components.join(" "))
    }
}

/// Returns whether one of the host's own enabled lists already has the apt source in `line`, as it
/// does after following MooseFS's instructions.
///
/// If one source is configured twice with two keys, apt reads no list at all
/// (apt-pkg/deb/debmetaindex.cc, `SetSignedBy`). It treats HTTP and HTTPS as the same source.
fn has_apt_source(view: &StepView, line: &str) -> bool {
    let normalize = |token: &str| {
        url_without_credentials(token)
            .rsplit("://")
            .next()
            .unwrap_or_default()
            .trim_end_matches('/')
            .to_owned()
    };
    let expected: Vec<String> = line
        .split_whitespace()
        .skip(1)
        .filter(|token| !token.starts_with('['))
        .map(normalize)
        .collect();

    let mut enabled = view
        .facts
        .packages
        .sources
        .values()
        .filter(|tokens| !tokens.windows(2).any(|pair| pair == ["Enabled:", "no"]));
    enabled.any(|tokens| {
        expected.iter().all(|expected| tokens.iter().any(|token| normalize(token) == *expected))
    })
}

/// Returns the base URL of the official apt repository for this distribution and version line, or
/// refuses if there is none.
pub(super) fn official_apt_url(os: &OsRelease, line: VersionLine) -> Result<String, StepRefusal> {
    if line == VersionLine::V2
        || !matches!(os.id.as_str(), "debian" | "ubuntu")
        || os.codename.is_empty()
    {
        return Err(no_official_repository_refusal(os, line));
    }
    Ok(format!(
        "http://repository.moosefs.com/moosefs-{}/apt/{}/{}",
        major_version(line),
        os.id,
        os.codename
    ))
}
