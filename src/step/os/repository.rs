//! Sets up package repositories: MooseFS's with its signing key, and ELRepo on masters that run
//! Enterprise Linux. The entry point is [`repository_actions`].

mod apt;
mod keys;
mod offers;
mod rpm;

use std::cmp::Ordering;
use std::time::Duration;

use self::apt::apt_repository_actions;
pub use self::apt::pending_apt_sources_list;
pub use self::offers::OfferQuery;
use self::rpm::{official_repo_file_url, rpm_repository_actions};
use crate::fact::release;
use crate::fact::system::{OsRelease, PackageFamily};
use crate::inventory::model::{MooseFsSource, NodeRole, VersionLine};
use crate::step::config::file::ManagedFile;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "repository",
    description: "Package repositories and their signing keys",
    plan: plan_repository,
}];

/// Script that downloads a small file atomically. Its arguments are the URL, the path, a pattern
/// that must occur in the file, and optionally a line to append.
const DOWNLOAD_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/fetch.sh")
);
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// Plans the step `repository`, which sets up the package repositories and their signing keys.
fn plan_repository(view: &StepView) -> StepOutcome {
    if let Some(reason) = reason_to_skip_client(view) {
        return StepOutcome::Unchanged(reason);
    }
    StepOutcome::from_result(repository_actions(view), describe_package_source(view))
}

/// Returns the reason to leave a client's repositories unchanged, if there is no official
/// repository of the inventory's version line for its system and it has an older MooseFS, which
/// works with newer masters. Returns `None` in all other cases.
fn reason_to_skip_client(view: &StepView) -> Option<String> {
    let is_client = view.node.roles.iter().all(|role| *role == NodeRole::Client);
    let is_rpm = matches!(package_family(view), Ok(PackageFamily::Yum | PackageFamily::Dnf));
    if !is_client || !is_rpm || view.cluster.repositories.moosefs != MooseFsSource::Official {
        return None;
    }
    let no_repository =
        official_repo_file_url(&view.facts.system.os, view.cluster.moosefs.version).err()?;
    let installed = release::upstream_version(view.facts.packages.version("moosefs-client")?);
    let is_older =
        release::compare_versions(installed, version_prefix(view.cluster.moosefs.version))
            == Ordering::Less;
    is_older.then(|| format!("{}; the client stays on {installed}", no_repository.found))
}

/// Returns the actions that set up the node's repositories for its package manager. The list is
/// empty if they are up to date.
pub(in crate::step) fn repository_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    match package_family(view)? {
        PackageFamily::Apt => apt_repository_actions(view),
        family @ (PackageFamily::Yum | PackageFamily::Dnf) => rpm_repository_actions(view, family),
    }
}

/// Returns the node's package manager family, or refuses if its system is unsupported.
pub fn package_family(view: &StepView) -> Result<PackageFamily, StepRefusal> {
    supported_family(&view.node.name, &view.facts.system.os)
}

fn supported_family(node: &str, os: &OsRelease) -> Result<PackageFamily, StepRefusal> {
    os.family().ok_or_else(|| StepRefusal {
        found: format!(
            "{node} runs {}, which mfsctl does not support",
            if os.pretty.is_empty() { "an unnamed system" } else { &os.pretty }
        ),
        fix: "use Debian, Ubuntu, or Enterprise Linux (RHEL, Rocky Linux, AlmaLinux)".to_owned(),
    })
}

/// Names a package source for the operator.
pub fn package_source_name(source: &MooseFsSource) -> String {
    match source {
        MooseFsSource::Official => "the official MooseFS repository".to_owned(),
        MooseFsSource::Distribution => "the distribution".to_owned(),
        MooseFsSource::Mirror(mirror) => url_without_credentials(&mirror.url),
    }
}

/// Describes where MooseFS's packages come from, as the message of a step that has nothing to do.
fn describe_package_source(view: &StepView) -> String {
    match &view.cluster.repositories.moosefs {
        MooseFsSource::Distribution => "packages come from the distribution".to_owned(),
        source => format!("{} is set up", package_source_name(source)),
    }
}

/// Builds the refusal for a system that has no official repository of this version line.
fn no_official_repository_refusal(os: &OsRelease, line: VersionLine) -> StepRefusal {
    let line = line.as_str();
    let system = &os.pretty;
    StepRefusal {
        found: format!("there is no official repository of MooseFS {line} for {system}"),
        fix: "choose another moosefs.version, or set repositories.moosefs to distribution or to a \
              mirror"
            .to_owned(),
    }
}

/// Returns what the versions of a MooseFS version line start with, such as `3.`.
pub fn version_prefix(line: VersionLine) -> &'static str {
    match line {
        VersionLine::V2 => "2.",
        VersionLine::V3 => "3.",
        VersionLine::V4 => "4.",
    }
}

/// Returns the major version of a MooseFS line, such as `3`, as it appears in the names of the
/// official repositories.
fn major_version(line: VersionLine) -> &'static str {
    version_prefix(line).trim_end_matches('.')
}

/// Returns the package manager's command: `apt-get`, `yum` or `dnf`.
pub fn package_tool(family: PackageFamily) -> &'static str {
    match family {
        PackageFamily::Apt => "apt-get",
        PackageFamily::Yum => "yum",
        PackageFamily::Dnf => "dnf",
    }
}

/// Returns the action that downloads `url` to `path`. `extra_args` holds a pattern that must occur
/// in the file and, optionally, a line to append.
fn download_action(title: String, url: &str, path: &str, extra_args: &[&str]) -> HostAction {
    let argv = ["sh", "-s", "--", url, path].into_iter().chain(extra_args.iter().copied());
    HostAction::run(title, argv).with_stdin(DOWNLOAD_SCRIPT).with_timeout(DOWNLOAD_TIMEOUT)
}

/// Returns the action that removes a file left by an earlier choice of repository, or `None` if the
/// file does not exist.
fn remove_file_if_present(view: &StepView, path: &str) -> Option<HostAction> {
    view.facts
        .files
        .content(path)
        .map(|_| HostAction::run(format!("remove {path}"), ["rm", "-f", "--", path]))
}

/// Describes a file that names the repository at `url`. Only root may read it if the URL has
/// credentials.
fn repository_file(path: &str, text: String, url: &str) -> ManagedFile {
    let file = ManagedFile::new(path, text);
    if url_without_credentials(url) == url { file } else { file.with_mode(0o600) }
}

/// Returns `url` without the user name and password that it may contain.
pub fn url_without_credentials(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", host.rsplit('@').next().unwrap_or(host))
}

#[cfg(test)]
mod tests {
    //! Tests the planning of the `repository` step, and its download script.

    use super::apt::APT_UPDATE_MARKER;
    use super::keys::key_import_marker;
    use super::rpm::DOWNLOADED_COMMENT;
    use super::*;
    use crate::inventory::layout::storage::{APT_KEY, APT_LIST, ELREPO_KEY, YUM_KEY, YUM_OFFICIAL};
    use crate::inventory::model::PackageMirror;
    use crate::step::moosefs::daemon::script_command;
    use crate::step::testing::{StepFixture, render_outcome, run_with_stubs};

    const KEY: &str = include_str!("../../../tests/fixtures/package/key.asc");
    /// The id and creation time of that key, as in rpm's `gpg-pubkey-edb065bf-6553f100`.
    const IMPORTED_KEY_NAME: &str = "edb065bf-6553f100";

    fn example_mirror() -> PackageMirror {
        PackageMirror {
            url: "http://172.16.0.1/debian".into(),
            suite: "bookworm".into(),
            components: vec!["main".into()],
            key: Some(KEY.into()),
            exclusive: true,
        }
    }

    fn fixture_with_source(source: MooseFsSource, el_release: Option<&str>) -> StepFixture {
        let mut world = StepFixture::new();
        world.cluster.repositories.moosefs = source;
        if let Some(version) = el_release {
            world.use_centos(version);
        }
        world
    }

    /// Plans the step, applies its writes to the fixture, and returns the rendered plan with one
    /// line of the key abbreviated.
    fn apply_and_render(world: &mut StepFixture, node: &str) -> String {
        render_outcome(&world.plan_and_apply(node, plan_repository))
            .replace(KEY.lines().nth(3).unwrap_or_default(), "…")
    }

    #[test]
    fn only_root_can_read_a_file_with_the_credentials_of_a_mirror() {
        for el_release in [None, Some("7")] {
            for (url, mode) in
                [("http://me:pass@10.0.0.1/a", 0o600), ("http://10.0.0.1/a@b", 0o644)]
            {
                let mirror = PackageMirror { url: url.into(), ..example_mirror() };
                let mut world =
                    fixture_with_source(MooseFsSource::Mirror(mirror.clone()), el_release);
                world.cluster.repositories.base_url = Some(url.into());
                world.cluster.repositories.elrepo_mirror = Some(mirror);

                let outcome = world.plan("node1", plan_repository);
                let files = outcome.actions().iter().filter_map(HostAction::file);
                let modes = files.filter(|file| file.content.contains(url)).map(|file| file.mode);
                assert_eq!(Vec::from_iter(modes), vec![mode; el_release.map_or(1, |_| 3)], "{url}");
            }
        }
    }

    #[test]
    fn base_url_redirects_the_repositories_of_centos_7_only() {
        let mut seven = fixture_with_source(MooseFsSource::Mirror(example_mirror()), Some("7"));
        assert!(
            !apply_and_render(&mut seven, "node3").contains("CentOS-Base"),
            "the system's own file is left alone"
        );
        seven.cluster.repositories.base_url = Some("http://vault.centos.org/7.9.2009".into());
        let shown = apply_and_render(&mut seven, "node3");
        assert!(
            shown.contains("baseurl=http://vault.centos.org/7.9.2009/updates/$basearch/\n"),
            "{shown}"
        );
        assert!(!apply_and_render(&mut seven, "node3").contains("CentOS-Base"));
        let mut nine = fixture_with_source(MooseFsSource::Mirror(example_mirror()), Some("9.3"));
        nine.cluster.repositories.base_url.clone_from(&seven.cluster.repositories.base_url);
        assert!(!apply_and_render(&mut nine, "node3").contains("CentOS-Base"));
    }

    fn download_command(file: &std::path::Path) -> Vec<String> {
        script_command(
            DOWNLOAD_SCRIPT,
            &["https://example.invalid/key", file.to_str().unwrap(), "KEY"],
        )
    }

    /// As on CentOS 7.3: curl ends with 60 until the certificate authorities are updated.
    #[test]
    fn download_updates_outdated_ca_certificates() {
        let dir = tempfile::tempdir().unwrap();
        let fetched = |yum: &str| {
            let curl = r#"[ -e "$0.trusts" ] || exit 60; while [ "$1" != -o ]; do shift; done; echo KEY >"$2""#;
            let file = dir.path().join("etc/key");
            let out = run_with_stubs(
                dir.path(),
                &[("curl", curl), ("yum", yum), ("chown", "exit 0")],
                &download_command(&file),
            );
            assert_eq!(out.status.success(), file.exists());
            String::from_utf8(out.stderr).unwrap()
        };

        assert!(fetched("exit 1").contains("set repositories.base_url"));
        assert!(fetched("exit 0").contains("cannot fetch https://example.invalid/key"));
        assert_eq!(
            fetched(r#"[ "$*" = "-y -q update ca-certificates" ] && : >"${0%yum}curl.trusts""#),
            ""
        );
    }

    #[test]
    fn download_uses_the_proxy_of_apt() {
        let dir = tempfile::tempdir().unwrap();
        let curl = r#"[ "$https_proxy" != http://packages:3142 ] || exit 56
while [ "$1" != -o ]; do shift; done; echo "KEY by $https_proxy" >"$2""#;
        let fetched = |proxy: &str| {
            let apt = format!("echo \"proxy='{proxy}'\"");
            let file = dir.path().join("key");
            assert!(
                run_with_stubs(
                    dir.path(),
                    &[("curl", curl), ("apt-config", &apt), ("chown", "exit 0")],
                    &download_command(&file)
                )
                .status
                .success()
            );
            std::fs::read_to_string(file).unwrap()
        };

        assert_eq!(fetched("http://proxy:3128"), "KEY by http://proxy:3128\n");
        assert_eq!(
            fetched("http://packages:3142"),
            "KEY by \n",
            "as apt-cacher-ng, it refuses HTTPS"
        );
        assert_eq!(fetched("DIRECT"), "KEY by \n");
    }

    #[test]
    fn debian_with_a_mirror() {
        let mut world = fixture_with_source(MooseFsSource::Mirror(example_mirror()), None);
        let first = apply_and_render(&mut world, "node3");
        let short: Vec<&str> =
            first.lines().filter(|l| !l.starts_with("    | ") || l.contains("deb ")).collect();
        insta::assert_snapshot!(short.join("\n"));
        assert!(matches!(world.plan("node3", plan_repository), StepOutcome::Unchanged(_)));
        world.pending_markers.insert(APT_UPDATE_MARKER.into());
        let again = render_outcome(&world.plan("node3", plan_repository));
        assert!(
            again.starts_with("- read the package list of http://172.16.0.1/debian\n"),
            "{again}"
        );
    }

    #[test]
    fn a_flat_mirror_without_a_key() {
        let flat = PackageMirror {
            suite: "./".into(),
            components: Vec::new(),
            key: None,
            ..example_mirror()
        };
        let mut world = fixture_with_source(MooseFsSource::Mirror(flat), None);
        assert!(
            apply_and_render(&mut world, "node3")
                .contains("    | deb http://172.16.0.1/debian ./\n")
        );
    }

    #[test]
    fn the_official_repositories() {
        let mut debian = fixture_with_source(MooseFsSource::Official, None);
        insta::assert_snapshot!("official_debian", apply_and_render(&mut debian, "node3"));
        debian.set_file("node3", APT_KEY, KEY, 0o644);
        assert!(matches!(debian.plan("node3", plan_repository), StepOutcome::Unchanged(_)));
        let el = fixture_with_source(MooseFsSource::Official, Some("7"));
        insta::assert_snapshot!(
            "official_el7_master",
            render_outcome(&el.plan("node1", plan_repository))
        );
        let mut four = fixture_with_source(MooseFsSource::Official, Some("9.3"));
        four.cluster.moosefs.version = VersionLine::V4;
        assert!(
            render_outcome(&four.plan("node3", plan_repository))
                .contains("https://repository.moosefs.com/MooseFS-4-el9.repo")
        );
    }

    #[test]
    fn enterprise_linux_8_and_later_get_the_newer_elrepo_key() {
        // The beginning of the older key, up to its creation time.
        let first = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n\
                     mAUESb7/pA==\n\
                     -----END PGP PUBLIC KEY BLOCK-----\n";
        for (system, key, stays) in [
            ("7.9", "RPM-GPG-KEY-elrepo.org", true),
            ("9.8", "RPM-GPG-KEY-v2-elrepo.org", false),
            ("10.2", "RPM-GPG-KEY-v2-elrepo.org", false),
        ] {
            let mut world = fixture_with_source(MooseFsSource::Distribution, Some(system));
            let fetched = format!("- fetch the signing key from https://www.elrepo.org/{key} to ");
            let plan = render_outcome(&world.plan("node1", plan_repository));
            assert!(plan.starts_with(&fetched), "{plan}");
            world.set_file("node1", ELREPO_KEY, first, 0o644);
            let plan = render_outcome(&world.plan("node1", plan_repository));
            assert_eq!(plan.starts_with(&fetched), !stays, "{plan}");
        }
    }

    #[test]
    fn elrepo_is_refused_on_other_processors() {
        let mut world = fixture_with_source(MooseFsSource::Distribution, Some("9.8"));
        world.facts_mut("node1").node_program.architecture = "aarch64".to_owned();

        let plan = render_outcome(&world.plan("node1", plan_repository));

        assert!(plan.contains("ELRepo has no DRBD for") && plan.contains("aarch64"), "{plan}");
    }

    #[test]
    fn enterprise_linux_10_has_the_official_repository_of_moosefs_4() {
        let mut world = fixture_with_source(MooseFsSource::Official, Some("10.2"));
        world.cluster.moosefs.version = VersionLine::V4;

        let plan = render_outcome(&world.plan("node3", plan_repository));

        assert!(plan.contains("MooseFS-4-el10.repo"), "{plan}");
    }

    #[test]
    fn a_master_with_a_drbd_of_linbit_needs_no_elrepo() {
        let mut el = fixture_with_source(MooseFsSource::Distribution, Some("9.8"));
        el.install_package("node1", "kmod-drbd", "9.3.3");
        assert!(matches!(el.plan("node1", plan_repository), StepOutcome::Unchanged(_)));
        assert!(matches!(el.plan("node2", plan_repository), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_master_whose_system_was_upgraded_gets_elrepo_of_its_present_release() {
        for (version, stays) in [("9.5-2.el9.elrepo", true), ("8.4-2.el8.elrepo", false)] {
            let mut el = fixture_with_source(MooseFsSource::Distribution, Some("9.8"));
            el.install_package("node1", "elrepo-release", version);
            let plan = render_outcome(&el.plan("node1", plan_repository));
            assert_eq!(!plan.contains("/elrepo-release-9.el9.elrepo.noarch.rpm"), stays, "{plan}");
        }
    }

    #[test]
    fn each_version_line_has_its_own_official_repository() {
        let mut debian = fixture_with_source(MooseFsSource::Official, None);
        debian.set_file("node3", APT_KEY, KEY, 0o644);
        apply_and_render(&mut debian, "node3");
        assert_eq!(pending_apt_sources_list(&debian.view("node3")), None);

        debian.cluster.moosefs.version = VersionLine::V4;
        assert!(
            pending_apt_sources_list(&debian.view("node3"))
                .is_some_and(|list| list.contains("/moosefs-4/apt/debian/bookworm bookworm main\n"))
        );

        debian.cluster.repositories.moosefs = MooseFsSource::Distribution;
        assert_eq!(pending_apt_sources_list(&debian.view("node3")), None);
        let mut el = fixture_with_source(MooseFsSource::Official, Some("9.3"));
        el.set_file(
            "node3",
            YUM_OFFICIAL,
            "[MooseFS]\nbaseurl=http://repository.moosefs.com/moosefs-3/yum/el9\n",
            0o644,
        );
        assert!(!render_outcome(&el.plan("node3", plan_repository)).contains("-el9.repo"));

        el.set_file(
            "node3",
            YUM_OFFICIAL,
            "[MooseFS]\nbaseurl=http://repository.moosefs.com/moosefs-3/yum/el8\n",
            0o644,
        );
        assert!(
            render_outcome(&el.plan("node3", plan_repository)).contains("/MooseFS-3-el9.repo"),
            "the system was upgraded"
        );

        el.cluster.moosefs.version = VersionLine::V4;
        assert!(
            render_outcome(&el.plan("node3", plan_repository))
                .contains("https://repository.moosefs.com/MooseFS-4-el9.repo")
        );
    }

    #[test]
    fn official_repo_file_is_removed_only_if_mfsctl_downloaded_it() {
        for source in [MooseFsSource::Distribution, MooseFsSource::Mirror(example_mirror())] {
            let mut el = fixture_with_source(source, Some("7"));
            let removed = |el: &StepFixture| {
                render_outcome(&el.plan("node3", plan_repository))
                    .contains("rm -f -- /etc/yum.repos.d/MooseFS.repo")
            };
            el.set_file("node3", YUM_OFFICIAL, "[MooseFS]\nbaseurl=x\n", 0o644);
            assert!(!removed(&el), "somebody else's");
            el.set_file(
                "node3",
                YUM_OFFICIAL,
                &format!("[MooseFS]\nbaseurl=x\n\n{DOWNLOADED_COMMENT}\n"),
                0o644,
            );
            assert!(removed(&el));
        }
    }

    #[test]
    fn systems_without_an_official_repository_are_refused() {
        let mut two = fixture_with_source(MooseFsSource::Official, None);
        two.cluster.moosefs.version = VersionLine::V2;
        let expected = "refused: there is no official repository of MooseFS 2.0 for Debian \
                        GNU/Linux 12 (bookworm)\n\
                        fix: choose another moosefs.version, or set repositories.moosefs to \
                        distribution or to a mirror\n";
        assert_eq!(render_outcome(&two.plan("node3", plan_repository)), expected);

        let mut six = fixture_with_source(MooseFsSource::Official, Some("6.10"));
        assert!(
            render_outcome(&six.plan("node3", plan_repository))
                .contains("http://ppa.moosefs.com/MooseFS-3-el6.repo")
        );

        six.cluster.moosefs.version = VersionLine::V4;
        assert!(matches!(six.plan("node3", plan_repository), StepOutcome::Refused(_)));
        six.facts_mut("node3").system.os = crate::fact::system::OsRelease {
            id: "alpine".into(),
            pretty: "Alpine Linux".into(),
            ..Default::default()
        };
        assert!(
            render_outcome(&six.plan("node3", plan_repository))
                .contains("node3 runs Alpine Linux, which mfsctl does not support")
        );
    }

    #[test]
    fn a_client_without_an_official_repository_of_the_newer_line_stays_as_it_is() {
        let mut six = fixture_with_source(MooseFsSource::Official, Some("6.10"));
        six.cluster.moosefs.version = VersionLine::V4;
        assert!(
            matches!(six.plan("node6", plan_repository), StepOutcome::Refused(_)),
            "it has no client yet"
        );

        for node in ["node3", "node6"] {
            six.install_package(node, "moosefs-client", "3.0.117-1");
        }
        assert!(matches!(six.plan("node6", plan_repository), StepOutcome::Unchanged(_)));
        assert!(
            matches!(six.plan("node3", plan_repository), StepOutcome::Refused(_)),
            "a chunkserver"
        );

        six.cluster.moosefs.version = VersionLine::V3;
        assert!(matches!(six.plan("node6", plan_repository), StepOutcome::Actions(_)));
    }

    #[test]
    fn enterprise_linux_with_mirrors() {
        let mut world = fixture_with_source(MooseFsSource::Mirror(example_mirror()), Some("7"));
        world.cluster.repositories.elrepo_mirror =
            Some(PackageMirror { url: "http://172.16.0.1/elrepo".into(), ..example_mirror() });
        let first = apply_and_render(&mut world, "node1");
        let short: Vec<&str> = first
            .lines()
            .filter(|l| !l.starts_with("    | ") || l.contains('='))
            .filter(|l| l.len() < 120)
            .collect();
        insta::assert_snapshot!(short.join("\n"));

        // The files are written but the keys are not imported: only the import remains, until rpm
        // knows the key.
        assert!(render_outcome(&world.plan("node1", plan_repository)).contains("rpm --import"));
        world.facts_mut("node1").packages.rpm_keys.push(IMPORTED_KEY_NAME.into());
        assert!(matches!(world.plan("node1", plan_repository), StepOutcome::Unchanged(_)));

        world.pending_markers.insert(key_import_marker(YUM_KEY));
        assert!(
            render_outcome(&world.plan("node1", plan_repository))
                .starts_with("- import /etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS into rpm")
        );
    }

    /// The rpm of Enterprise Linux 7 names such a key differently from other releases. If that name
    /// were not recognised, `provision` would never converge.
    #[test]
    fn a_key_with_a_new_expiry_is_imported_once() {
        let key = include_str!("../../../tests/fixtures/package/renewed.asc");
        let mut world = fixture_with_source(
            MooseFsSource::Mirror(PackageMirror { key: Some(key.into()), ..example_mirror() }),
            Some("7"),
        );
        apply_and_render(&mut world, "node3");
        assert!(render_outcome(&world.plan("node3", plan_repository)).contains("rpm --import"));
        world.facts_mut("node3").packages.rpm_keys.push("79238bdc-65ec8780".into());
        assert!(matches!(world.plan("node3", plan_repository), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn distribution_source_only_removes_earlier_repository_files() {
        let mut world = fixture_with_source(MooseFsSource::Distribution, None);
        assert!(matches!(world.plan("node3", plan_repository), StepOutcome::Unchanged(_)));
        world.set_file("node3", APT_LIST, "deb x y z\n", 0o644);
        assert!(
            render_outcome(&world.plan("node3", plan_repository))
                .contains("rm -f -- /etc/apt/sources.list.d/mfsctl-moosefs.list")
        );
    }

    #[test]
    fn logins_in_urls_are_not_shown() {
        assert_eq!(url_without_credentials("https://user:pw@host/a/b"), "https://host/a/b");
        assert_eq!(url_without_credentials("http://host"), "http://host");
        assert_eq!(url_without_credentials("file:///srv/repo"), "file:///srv/repo");
    }

    #[test]
    fn a_source_that_the_host_has_is_not_written_again() {
        let writes = |source: MooseFsSource, words: &str| {
            let mut world = fixture_with_source(source, None);
            world
                .facts_mut("node3")
                .packages
                .sources
                .insert("moosefs.list".into(), words.split(' ').map(str::to_owned).collect());
            matches!(world.plan("node3", plan_repository), StepOutcome::Actions(_))
        };

        let official = "repository.moosefs.com/moosefs-3/apt/debian/bookworm";
        for (words, is_written) in [
            (
                format!(
                    "deb [arch=amd64 signed-by=/etc/apt/keyrings/moosefs.gpg] http://{official} \
                     bookworm main"
                ),
                false,
            ),
            (format!("Suites: bookworm URIs: https://{official}/ Components: main"), false),
            (
                format!("Enabled: no Suites: bookworm URIs: https://{official}/ Components: main"),
                true,
            ),
            (format!("deb http://{} bookworm main", official.replace("-3", "-4")), true),
        ] {
            assert_eq!(writes(MooseFsSource::Official, &words), is_written, "{words}");
        }

        let of = |exclusive| MooseFsSource::Mirror(PackageMirror { exclusive, ..example_mirror() });
        assert!(!writes(of(false), "deb http://172.16.0.1/debian bookworm main contrib"));
        assert!(writes(of(false), "deb http://172.16.0.1/debian bookworm-updates main"));
        assert!(
            writes(of(true), "deb http://172.16.0.1/debian bookworm main"),
            "nothing but mfsctl's list is read then"
        );
    }

    /// Amazon Linux 2 and 2023, and Fedora.
    #[test]
    fn relatives_of_enterprise_linux_are_not_sent_to_elrepo() {
        for version in ["2", "2023", "42"] {
            let mut world = fixture_with_source(MooseFsSource::Distribution, Some(version));
            assert!(
                render_outcome(&world.plan("node1", plan_repository))
                    .starts_with("refused: ELRepo has no DRBD for"),
                "{version}"
            );
            world.cluster.repositories.elrepo = false;
            assert!(matches!(world.plan("node1", plan_repository), StepOutcome::Unchanged(_)));
        }
    }
}
