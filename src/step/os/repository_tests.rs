use super::*;
use crate::step::moosefs::daemon::script;
use crate::step::testing::{World, run_with, show};

const KEY: &str = include_str!("../../../tests/fixtures/package/key.asc");
/// `gpg-pubkey-edb065bf-6553f100`: key id and time of creation of that key.
const IMPORTED: &str = "edb065bf-6553f100";

fn mirror() -> Mirror {
    Mirror {
        url: "http://172.16.0.1/debian".into(),
        suite: "bookworm".into(),
        components: vec!["main".into()],
        key: Some(KEY.into()),
        exclusive: true,
    }
}

fn world(source: MooseFsSource, el: Option<&str>) -> World {
    let mut world = World::new();
    world.cluster.repositories.moosefs = source;
    if let Some(version) = el {
        world.centos(version);
    }
    world
}

/// Plans, takes what is written as written, and gives the first outcome.
fn twice(world: &mut World, node: &str) -> String {
    show(&world.act(node, step)).replace(KEY.lines().nth(3).unwrap_or_default(), "…")
}

#[test]
fn centos_7_from_an_archive() {
    let mut seven = world(MooseFsSource::Mirror(mirror()), Some("7"));
    assert!(!twice(&mut seven, "node3").contains("CentOS-Base"), "the system's own file is left alone");
    seven.cluster.repositories.base_url = Some("http://vault.centos.org/7.9.2009".into());
    let shown = twice(&mut seven, "node3");
    assert!(shown.contains("baseurl=http://vault.centos.org/7.9.2009/updates/$basearch/\n"), "{shown}");
    assert!(!twice(&mut seven, "node3").contains("CentOS-Base"));
    let mut nine = world(MooseFsSource::Mirror(mirror()), Some("9.3"));
    nine.cluster.repositories.base_url.clone_from(&seven.cluster.repositories.base_url);
    assert!(!twice(&mut nine, "node3").contains("CentOS-Base"));
}

fn fetching(file: &std::path::Path) -> Vec<String> {
    script(FETCH, &["https://example.invalid/key", file.to_str().unwrap(), "KEY"])
}

/// As on CentOS 7.3: curl ends with 60 until the certificate authorities are updated.
#[test]
fn a_certificate_that_the_system_is_too_old_for() {
    let dir = tempfile::tempdir().unwrap();
    let fetched = |yum: &str| {
        let curl = r#"[ -e "$0.trusts" ] || exit 60; while [ "$1" != -o ]; do shift; done; echo KEY >"$2""#;
        let file = dir.path().join("etc/key");
        let out = run_with(dir.path(), &[("curl", curl), ("yum", yum), ("chown", "exit 0")], &fetching(&file));
        assert_eq!(out.status.success(), file.exists());
        String::from_utf8(out.stderr).unwrap()
    };
    assert!(fetched("exit 1").contains("set repositories.base_url"));
    assert!(fetched("exit 0").contains("cannot fetch https://example.invalid/key"));
    assert_eq!(fetched(r#"[ "$*" = "-y -q update ca-certificates" ] && : >"${0%yum}curl.trusts""#), "");
}

#[test]
fn what_is_fetched_takes_the_proxy_that_apt_has() {
    let dir = tempfile::tempdir().unwrap();
    let curl = r#"[ "$https_proxy" != http://packages:3142 ] || exit 56
while [ "$1" != -o ]; do shift; done; echo "KEY by $https_proxy" >"$2""#;
    let fetched = |proxy: &str| {
        let (apt, file) = (format!("echo \"proxy='{proxy}'\""), dir.path().join("key"));
        assert!(run_with(dir.path(), &[("curl", curl), ("apt-config", &apt), ("chown", "exit 0")], &fetching(&file)).status.success());
        std::fs::read_to_string(file).unwrap()
    };
    assert_eq!(fetched("http://proxy:3128"), "KEY by http://proxy:3128\n");
    assert_eq!(fetched("http://packages:3142"), "KEY by \n", "as apt-cacher-ng, it refuses HTTPS");
    assert_eq!(fetched("DIRECT"), "KEY by \n");
}

#[test]
fn debian_with_a_mirror() {
    let mut world = world(MooseFsSource::Mirror(mirror()), None);
    let first = twice(&mut world, "node3");
    let short: Vec<&str> = first.lines().filter(|l| !l.starts_with("    | ") || l.contains("deb ")).collect();
    insta::assert_snapshot!(short.join("\n"));
    assert!(matches!(world.plan("node3", step), Outcome::Unchanged(_)));
    world.pending.insert(APT_MARK.into());
    let again = show(&world.plan("node3", step));
    assert!(again.starts_with("- read the package list of http://172.16.0.1/debian\n"), "{again}");
}

#[test]
fn a_flat_mirror_without_a_key() {
    let flat = Mirror { suite: "./".into(), components: Vec::new(), key: None, ..mirror() };
    let mut world = world(MooseFsSource::Mirror(flat), None);
    assert!(twice(&mut world, "node3").contains("    | deb http://172.16.0.1/debian ./\n"));
}

#[test]
fn the_official_repositories() {
    let mut debian = world(MooseFsSource::Official, None);
    insta::assert_snapshot!("official_debian", twice(&mut debian, "node3"));
    debian.file("node3", APT_KEY, KEY, 0o644);
    assert!(matches!(debian.plan("node3", step), Outcome::Unchanged(_)));
    let el = world(MooseFsSource::Official, Some("7"));
    insta::assert_snapshot!("official_el7_master", show(&el.plan("node1", step)));
    let mut four = world(MooseFsSource::Official, Some("9.3"));
    four.cluster.moosefs.version = VersionLine::V4;
    assert!(show(&four.plan("node3", step)).contains("https://repository.moosefs.com/MooseFS-4-el9.repo"));
}

#[test]
fn enterprise_linux_10_gets_the_only_key_of_elrepo_that_its_rpm_takes() {
    // The beginning of the first key, with its time.
    let first = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nmAUESb7/pA==\n-----END PGP PUBLIC KEY BLOCK-----\n";
    for (system, key, stays) in [("9.8", "RPM-GPG-KEY-elrepo.org", true), ("10.2", "RPM-GPG-KEY-v2-elrepo.org", false)] {
        let mut world = world(MooseFsSource::Distribution, Some(system));
        let fetched = format!("- fetch the signing key from https://www.elrepo.org/{key} to ");
        let plan = show(&world.plan("node1", step));
        assert!(plan.starts_with(&fetched), "{plan}");
        world.file("node1", ELREPO_KEY, first, 0o644);
        let plan = show(&world.plan("node1", step));
        assert_eq!(plan.starts_with(&fetched), !stays, "{plan}");
    }
}

#[test]
fn a_master_with_a_drbd_of_linbit_needs_no_elrepo() {
    let mut el = world(MooseFsSource::Distribution, Some("9.8"));
    el.installed("node1", "kmod-drbd", "9.3.3");
    assert!(matches!(el.plan("node1", step), Outcome::Unchanged(_)));
    assert!(matches!(el.plan("node2", step), Outcome::Do(_)));
}

#[test]
fn a_master_whose_system_was_upgraded_gets_elrepo_of_its_present_release() {
    for (version, stays) in [("9.5-2.el9.elrepo", true), ("8.4-2.el8.elrepo", false)] {
        let mut el = world(MooseFsSource::Distribution, Some("9.8"));
        el.installed("node1", "elrepo-release", version);
        let plan = show(&el.plan("node1", step));
        assert_eq!(!plan.contains("/elrepo-release-9.el9.elrepo.noarch.rpm"), stays, "{plan}");
    }
}

#[test]
fn another_line_of_versions_has_another_official_repository() {
    let mut debian = world(MooseFsSource::Official, None);
    debian.file("node3", APT_KEY, KEY, 0o644);
    twice(&mut debian, "node3");
    assert_eq!(next_list(&debian.view("node3")), None);
    debian.cluster.moosefs.version = VersionLine::V4;
    assert!(next_list(&debian.view("node3")).is_some_and(|list| list.contains("/moosefs-4/apt/debian/bookworm bookworm main\n")));
    debian.cluster.repositories.moosefs = MooseFsSource::Distribution;
    assert_eq!(next_list(&debian.view("node3")), None);
    let mut el = world(MooseFsSource::Official, Some("9.3"));
    el.file("node3", YUM_OFFICIAL, "[MooseFS]\nbaseurl=http://repository.moosefs.com/moosefs-3/yum/el9\n", 0o644);
    assert!(!show(&el.plan("node3", step)).contains("-el9.repo"));
    el.file("node3", YUM_OFFICIAL, "[MooseFS]\nbaseurl=http://repository.moosefs.com/moosefs-3/yum/el8\n", 0o644);
    assert!(show(&el.plan("node3", step)).contains("/MooseFS-3-el9.repo"), "the system was upgraded");
    el.cluster.moosefs.version = VersionLine::V4;
    assert!(show(&el.plan("node3", step)).contains("https://repository.moosefs.com/MooseFS-4-el9.repo"));
}

#[test]
fn the_official_file_goes_with_the_choice_when_it_was_fetched() {
    for source in [MooseFsSource::Distribution, MooseFsSource::Mirror(mirror())] {
        let mut el = world(source, Some("7"));
        let removed = |el: &World| show(&el.plan("node3", step)).contains("rm -f -- /etc/yum.repos.d/MooseFS.repo");
        el.file("node3", YUM_OFFICIAL, "[MooseFS]\nbaseurl=x\n", 0o644);
        assert!(!removed(&el), "somebody else's");
        el.file("node3", YUM_OFFICIAL, &format!("[MooseFS]\nbaseurl=x\n\n{FETCHED}\n"), 0o644);
        assert!(removed(&el));
    }
}

#[test]
fn combinations_nobody_publishes_are_refused() {
    let mut two = world(MooseFsSource::Official, None);
    two.cluster.moosefs.version = VersionLine::V2;
    let told = "refused: there is no official repository of MooseFS 2.0 for Debian GNU/Linux 12 (bookworm)\n\
                fix: choose another moosefs.version, or set repositories.moosefs to distribution or to a mirror\n";
    assert_eq!(show(&two.plan("node3", step)), told);
    let mut six = world(MooseFsSource::Official, Some("6.10"));
    assert!(show(&six.plan("node3", step)).contains("http://ppa.moosefs.com/MooseFS-3-el6.repo"));
    six.cluster.moosefs.version = VersionLine::V4;
    assert!(matches!(six.plan("node3", step), Outcome::Refused(_)));
    six.facts("node3").system.os = crate::fact::system::Os { id: "alpine".into(), pretty: "Alpine Linux".into(), ..Default::default() };
    assert!(show(&six.plan("node3", step)).contains("node3 runs Alpine Linux, which mfsctl does not support"));
}

#[test]
fn a_client_without_an_official_repository_of_the_newer_line_stays_as_it_is() {
    let mut six = world(MooseFsSource::Official, Some("6.10"));
    six.cluster.moosefs.version = VersionLine::V4;
    assert!(matches!(six.plan("node6", step), Outcome::Refused(_)), "it has no client yet");
    for node in ["node3", "node6"] {
        six.installed(node, "moosefs-client", "3.0.117-1");
    }
    assert!(matches!(six.plan("node6", step), Outcome::Unchanged(_)));
    assert!(matches!(six.plan("node3", step), Outcome::Refused(_)), "a chunkserver");
    six.cluster.moosefs.version = VersionLine::V3;
    assert!(matches!(six.plan("node6", step), Outcome::Do(_)));
}

#[test]
fn enterprise_linux_with_mirrors() {
    let mut world = world(MooseFsSource::Mirror(mirror()), Some("7"));
    world.cluster.repositories.elrepo_mirror = Some(Mirror { url: "http://172.16.0.1/elrepo".into(), ..mirror() });
    let first = twice(&mut world, "node1");
    let short: Vec<&str> = first.lines().filter(|l| !l.starts_with("    | ") || l.contains('=')).filter(|l| l.len() < 120).collect();
    insta::assert_snapshot!(short.join("\n"));
    // Files written, keys not imported: the import alone is left, until rpm knows the key.
    assert!(show(&world.plan("node1", step)).contains("rpm --import"));
    world.facts("node1").packages.rpm_keys.push(IMPORTED.into());
    assert!(matches!(world.plan("node1", step), Outcome::Unchanged(_)));
    world.pending.insert(import_mark(YUM_KEY));
    assert!(show(&world.plan("node1", step)).starts_with("- import /etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS into rpm"));
}

/// rpm of Enterprise Linux 7 has another name for it than others: `provision` would never come to rest.
#[test]
fn a_key_with_a_new_expiry_is_imported_once() {
    let key = include_str!("../../../tests/fixtures/package/renewed.asc");
    let mut world = world(MooseFsSource::Mirror(Mirror { key: Some(key.into()), ..mirror() }), Some("7"));
    twice(&mut world, "node3");
    assert!(show(&world.plan("node3", step)).contains("rpm --import"));
    world.facts("node3").packages.rpm_keys.push("79238bdc-65ec8780".into());
    assert!(matches!(world.plan("node3", step), Outcome::Unchanged(_)));
}

#[test]
fn the_distribution_needs_nothing_and_earlier_choices_are_taken_away() {
    let mut world = world(MooseFsSource::Distribution, None);
    assert!(matches!(world.plan("node3", step), Outcome::Unchanged(_)));
    world.file("node3", APT_LIST, "deb x y z\n", 0o644);
    assert!(show(&world.plan("node3", step)).contains("rm -f -- /etc/apt/sources.list.d/mfsctl-moosefs.list"));
}

#[test]
fn logins_in_urls_are_not_shown() {
    assert_eq!(shown("https://user:pw@host/a/b"), "https://host/a/b");
    assert_eq!(shown("http://host"), "http://host");
    assert_eq!(shown("file:///srv/repo"), "file:///srv/repo");
}

#[test]
fn a_source_that_the_host_has_is_not_written_again() {
    let writes = |source: MooseFsSource, words: &str| {
        let mut world = world(source, None);
        world.facts("node3").packages.sources.insert("moosefs.list".into(), words.split(' ').map(str::to_owned).collect());
        matches!(world.plan("node3", step), Outcome::Do(_))
    };
    let official = "repository.moosefs.com/moosefs-3/apt/debian/bookworm";
    for (words, is_written) in [
        (format!("deb [arch=amd64 signed-by=/etc/apt/keyrings/moosefs.gpg] http://{official} bookworm main"), false),
        (format!("Suites: bookworm URIs: https://{official}/ Components: main"), false),
        (format!("Enabled: no Suites: bookworm URIs: https://{official}/ Components: main"), true),
        (format!("deb http://{} bookworm main", official.replace("-3", "-4")), true),
    ] {
        assert_eq!(writes(MooseFsSource::Official, &words), is_written, "{words}");
    }
    let of = |exclusive| MooseFsSource::Mirror(Mirror { exclusive, ..mirror() });
    assert!(!writes(of(false), "deb http://172.16.0.1/debian bookworm main contrib"));
    assert!(writes(of(false), "deb http://172.16.0.1/debian bookworm-updates main"));
    assert!(writes(of(true), "deb http://172.16.0.1/debian bookworm main"), "nothing but mfsctl's list is read then");
}

/// Amazon Linux 2 and 2023, and Fedora.
#[test]
fn relatives_of_enterprise_linux_are_not_sent_to_elrepo() {
    for version in ["2", "2023", "42"] {
        let mut world = world(MooseFsSource::Distribution, Some(version));
        assert!(show(&world.plan("node1", step)).starts_with("refused: ELRepo has no DRBD for"), "{version}");
        world.cluster.repositories.elrepo = false;
        assert!(matches!(world.plan("node1", step), Outcome::Unchanged(_)));
    }
}
