//! Sets up the repositories of yum and dnf. The entry point is [`rpm_repository_actions`].

use std::ops::RangeInclusive;

use super::keys::{
    OFFICIAL_ELREPO_KEY_V1, OFFICIAL_ELREPO_KEY_V2, download_and_import_key, import_key_actions,
    key_import_marker, mirror_key_file,
};
use super::{
    DOWNLOAD_TIMEOUT, download_action, major_version, no_official_repository_refusal, package_tool,
    remove_file_if_present, repository_file,
};
use crate::fact::system::{OsRelease, PackageFamily};
use crate::inventory::layout::storage::{
    ELREPO_KEY, ELREPO_REPO, YUM_BASE, YUM_KEY, YUM_OFFICIAL, YUM_REPO,
};
use crate::inventory::model::{MooseFsSource, NodeRole, PackageMirror, VersionLine};
use crate::step::config::file;
use crate::step::{HostAction, StepRefusal, StepView};

/// Line that is appended to a `.repo` file that mfsctl downloaded. A file without it belongs to the
/// administrator.
pub(super) const DOWNLOADED_COMMENT: &str = "# fetched by mfsctl";
const YUM_REFRESH_MARKER: &str = "yum:refresh";

const OFFICIAL_YUM_KEY: &str = "https://repository.moosefs.com/RPM-GPG-KEY-MooseFS";
/// Major releases of Enterprise Linux. Related systems, such as Fedora and Amazon Linux, are
/// numbered differently.
const ENTERPRISE_LINUX_RELEASES: RangeInclusive<u32> = 6..=11;

/// Returns the actions that set up the yum or dnf repositories: CentOS 7's base repositories,
/// MooseFS's, and ELRepo on a master.
pub(super) fn rpm_repository_actions(
    view: &StepView,
    family: PackageFamily,
) -> Result<Vec<HostAction>, StepRefusal> {
    let mut actions: Vec<HostAction> = ensure_centos7_base_repository(view)?.into_iter().collect();
    match &view.cluster.repositories.moosefs {
        MooseFsSource::Distribution => {
            actions.extend(remove_downloaded_repo_file(view));
            actions.extend(remove_file_if_present(view, YUM_REPO));
        }
        MooseFsSource::Official => {
            let line = view.cluster.moosefs.version;
            let url = official_repo_file_url(&view.facts.system.os, line)?;
            actions.extend(download_and_import_key(view, YUM_KEY, OFFICIAL_YUM_KEY));
            // The file for another version line or system release has the same name.
            let is_outdated = |text: &str| {
                ["2", "3", "4"]
                    .iter()
                    .any(|n| *n != major_version(line) && text.contains(&format!("/moosefs-{n}/")))
                    || names_other_el_release(view, text, "/yum/")
            };

            let is_current = view
                .facts
                .files
                .content(YUM_OFFICIAL)
                .is_some_and(|text| text.contains("baseurl") && !is_outdated(text));
            if !is_current {
                actions.push(download_action(
                    format!("fetch {url} to {YUM_OFFICIAL}"),
                    &url,
                    YUM_OFFICIAL,
                    &["^gpgcheck *= *1", DOWNLOADED_COMMENT],
                ));
            }
            actions.extend(remove_file_if_present(view, YUM_REPO));
        }
        MooseFsSource::Mirror(mirror) => {
            actions.extend(remove_downloaded_repo_file(view));
            actions.extend(rpm_mirror_actions(
                view,
                mirror,
                "mfsctl-moosefs",
                "MooseFS",
                YUM_REPO,
                YUM_KEY,
            )?);
        }
    }

    // LINBIT's module comes from a repository of its own.
    if view.node.has_role(NodeRole::Master)
        && view.cluster.repositories.elrepo
        && !view.facts.packages.is_installed("kmod-drbd")
    {
        actions.extend(elrepo_actions(view, family)?);
    }

    // The lists of a repository that moved must not come from the cache. An unreachable mirror is
    // also reported here.
    let changes_mirror = actions
        .iter()
        .filter_map(HostAction::file)
        .any(|file| file.markers.iter().any(|m| m == YUM_REFRESH_MARKER));
    if changes_mirror || view.pending_markers.contains(YUM_REFRESH_MARKER) {
        let argv =
            [package_tool(family), "-q", "--disablerepo=*", "--enablerepo=mfsctl-*", "makecache"];
        actions.push(
            HostAction::run("read the package lists of the mirrors", argv)
                .with_timeout(DOWNLOAD_TIMEOUT)
                .clears_marker(YUM_REFRESH_MARKER),
        );
    }
    Ok(actions)
}

/// Returns the action that points CentOS 7's own repositories to `repositories.base_url`, because
/// its mirror lists no longer exist. Returns `None` on other systems, without that setting, or if
/// the file is up to date.
fn ensure_centos7_base_repository(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let os = &view.facts.system.os;
    let Some(url) = view
        .cluster
        .repositories
        .base_url
        .as_ref()
        .filter(|_| os.id == "centos" && os.major() == 7)
    else {
        return Ok(None);
    };

    let section = |name: &str, dir: &str| {
        format!(
            "[{name}]\n\
             name=CentOS-7 - {dir}\n\
             baseurl={url}/{dir}/$basearch/\n\
             enabled=1\n\
             gpgcheck=1\n\
             gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CentOS-7\n"
        )
    };
    let text = [("base", "os"), ("updates", "updates"), ("extras", "extras")]
        .map(|(name, dir)| section(name, dir))
        .join("\n");
    file::ensure_file(view, repository_file(YUM_BASE, format!("# written by mfsctl\n{text}"), url))
}

/// Returns the URL of the official `.repo` file for this system and version line, or refuses if
/// there is none.
pub(super) fn official_repo_file_url(
    os: &OsRelease,
    line: VersionLine,
) -> Result<String, StepRefusal> {
    let (scheme, host) = official_rpm_server(os, line)?;
    Ok(format!("{scheme}://{host}/MooseFS-{}-el{}.repo", major_version(line), os.major()))
}

/// Returns the `baseurl` of that file. It needs no HTTPS, which CentOS 7.3 cannot verify before
/// `provision` has updated its certificates.
pub(super) fn official_rpm_base_url(
    os: &OsRelease,
    line: VersionLine,
) -> Result<String, StepRefusal> {
    let (_, host) = official_rpm_server(os, line)?;
    Ok(format!("http://{host}/moosefs-{}/yum/el{}", major_version(line), os.major()))
}

/// Returns the scheme and the name of the server that has the official packages.
fn official_rpm_server(
    os: &OsRelease,
    line: VersionLine,
) -> Result<(&'static str, &'static str), StepRefusal> {
    match (line, os.major()) {
        (VersionLine::V2, 6 | 7) | (VersionLine::V3, 6) => Ok(("http", "ppa.moosefs.com")),
        (VersionLine::V3, 7..=9) | (VersionLine::V4, 7..=10) => {
            Ok(("https", "repository.moosefs.com"))
        }
        _ => Err(no_official_repository_refusal(os, line)),
    }
}

/// Returns whether `text` names a release of Enterprise Linux other than the node's, such as `el8`,
/// directly after `preceded_by`. This shows that the system was upgraded from that release.
fn names_other_el_release(view: &StepView, text: &str, preceded_by: &str) -> bool {
    let major = view.facts.system.os.major();
    ENTERPRISE_LINUX_RELEASES.contains(&major)
        && ENTERPRISE_LINUX_RELEASES
            .into_iter()
            .any(|n| n != major && text.contains(&format!("{preceded_by}el{n}")))
}

/// Returns the actions that set up ELRepo or its mirror. It provides DRBD for Enterprise Linux,
/// whose kernels lack it. Refuses a system that ELRepo does not cover.
fn elrepo_actions(view: &StepView, family: PackageFamily) -> Result<Vec<HostAction>, StepRefusal> {
    if let Some(mirror) = &view.cluster.repositories.elrepo_mirror {
        return rpm_mirror_actions(
            view,
            mirror,
            "mfsctl-elrepo",
            "ELRepo",
            ELREPO_REPO,
            ELREPO_KEY,
        );
    }

    let major = view.facts.system.os.major();
    let architecture = &view.facts.node_program.architecture;
    if !ENTERPRISE_LINUX_RELEASES.contains(&major) || architecture != "x86_64" {
        return Err(StepRefusal {
            found: format!(
                "ELRepo has no DRBD for {} on {architecture}",
                view.facts.system.os.pretty
            ),
            fix: "install DRBD there yourself, and set `repositories.elrepo: false`".to_owned(),
        });
    }

    let key = if major >= 8 { OFFICIAL_ELREPO_KEY_V2 } else { OFFICIAL_ELREPO_KEY_V1 };
    let mut actions = download_and_import_key(view, ELREPO_KEY, key);
    if view
        .facts
        .packages
        .version("elrepo-release")
        .is_none_or(|version| names_other_el_release(view, version, "."))
    {
        let file = format!("elrepo-release-{major}.el{major}.elrepo.noarch.rpm");
        let argv = [
            package_tool(family),
            "-y",
            "-q",
            "install",
            &format!("https://www.elrepo.org/{file}"),
        ];
        actions
            .push(HostAction::run("install elrepo-release", argv).with_timeout(DOWNLOAD_TIMEOUT));
    }
    Ok(actions)
}

/// Returns the actions that write the `.repo` file of `mirror` to `path` and import its key from
/// `key_path`. The file disables `skip_if_unavailable`, because Enterprise Linux 8 and later
/// otherwise skip an unreachable repository silently.
fn rpm_mirror_actions(
    view: &StepView,
    mirror: &PackageMirror,
    id: &str,
    name: &str,
    path: &str,
    key_path: &str,
) -> Result<Vec<HostAction>, StepRefusal> {
    let url = &mirror.url;
    let mut actions = Vec::new();
    let mut text = format!(
        "# written by mfsctl\n\
         [{id}]\n\
         name={name} (mirror)\n\
         baseurl={url}\n\
         enabled=1\n\
         gpgcheck=1\n\
         skip_if_unavailable=0\n"
    );

    if let Some(key) = mirror_key_file(mirror, key_path) {
        actions = import_key_actions(
            view,
            file::ensure_file(view, key.clone().with_marker(key_import_marker(key_path)))?,
            &key.content,
            key_path,
        );
        text += &format!("gpgkey=file://{key_path}\n");
    }

    actions.extend(file::ensure_file(
        view,
        repository_file(path, text, url).with_marker(YUM_REFRESH_MARKER),
    )?);
    Ok(actions)
}

/// Returns the action that removes the official `.repo` file if mfsctl downloaded it. While that
/// repository is unreachable, yum installs nothing from the others either.
fn remove_downloaded_repo_file(view: &StepView) -> Option<HostAction> {
    let is_ours = view
        .facts
        .files
        .content(YUM_OFFICIAL)
        .is_some_and(|text| text.lines().any(|line| line == DOWNLOADED_COMMENT));
    is_ours.then(|| remove_file_if_present(view, YUM_OFFICIAL)).flatten()
}
