//! Installs each package of `make dist` into a bare system and runs it there with chroot. Needs
//! root. The common checks are in [`assert_installation_works`].

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use mfsctl::command::docs::PAGES;

#[path = "docs/page.rs"]
#[allow(dead_code)]
mod page;

/// Returns the absolute path of the package in `target/dist` whose name ends with `suffix`.
fn find_dist_package(suffix: &str) -> PathBuf {
    let paths = fs::read_dir("target/dist").ok().into_iter().flatten().map(|e| e.unwrap().path());
    let paths = paths.filter(|p| p.to_str().unwrap().ends_with(suffix)).last();
    paths
        .unwrap_or_else(|| panic!("no {suffix} in target/dist: run `make dist`"))
        .canonicalize()
        .unwrap()
}

/// Runs a command and returns its stdout. Panics if it fails.
fn run_checked(command: &mut Command) -> String {
    let out = command.stdin(Stdio::null()).output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(
        out.status.success(),
        "{command:?}: {}{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );
    String::from_utf8(out.stdout).unwrap()
}

/// Creates a temporary directory in `/var/tmp`, because `/tmp` may be in memory.
fn create_install_root() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("mfsctl-package").tempdir_in("/var/tmp").unwrap()
}

/// Bootstraps a minimal Debian in `system`, and installs the package of mfsctl there.
fn bootstrap_debian_with_package(system: &Path) {
    let mut make = Command::new("unshare");
    make.args([
        "--mount",
        "--pid",
        "--fork",
        "mmdebstrap",
        "--quiet",
        "--mode=root",
        "--variant=apt",
    ]);
    run_checked(make.arg("bookworm").arg(system));
    fs::copy(find_dist_package(".deb"), system.join("tmp/mfsctl.deb")).unwrap();
    run_apt_get(system, &["install", "-q", "-y", "--no-install-recommends", "/tmp/mfsctl.deb"]);
}

/// Runs `apt-get` in the chroot `system`.
fn run_apt_get(system: &Path, args: &[&str]) {
    run_checked(
        Command::new("chroot")
            .arg(system)
            .env("DEBIAN_FRONTEND", "noninteractive")
            .arg("apt-get")
            .args(args),
    );
}

/// Asserts that the mfsctl under `prefix` in the chroot `root` runs with nothing else installed,
/// and has its manual, completions and man pages.
fn assert_installation_works(root: &Path, prefix: &str) {
    let mfsctl = |args: &[&str]| {
        run_checked(
            Command::new("chroot").arg(root).arg(format!("/{prefix}/bin/mfsctl")).args(args),
        )
    };
    assert!(mfsctl(&["--version"]).starts_with("mfsctl "));
    let list = mfsctl(&["docs"]);
    for (name, text) in PAGES {
        let title = text.lines().next().unwrap().trim_start_matches("# ");
        assert!(list.contains(title) && mfsctl(&["docs", name]).contains(title), "{name}");
    }
    fs::create_dir_all(root.join("tmp")).unwrap();
    mfsctl(&[
        "-i",
        "/tmp/x.yaml",
        "inventory",
        "init",
        "--vip",
        "10.0.0.10",
        "--masters",
        "a=10.0.0.11,b=10.0.0.12",
    ]);
    mfsctl(&[
        "-i",
        &format!("/{prefix}/share/doc/mfsctl/inventory/reference.yaml"),
        "inventory",
        "check",
        "--without-secrets",
    ]);

    let share = root.join(prefix).join("share");
    for file in ["bash-completion/completions/mfsctl", "fish/vendor_completions.d/mfsctl.fish"] {
        assert!(share.join(file).exists(), "{file}");
    }
    assert!(
        ["site-functions", "vendor-completions"].iter().any(|d| share
            .join("zsh")
            .join(d)
            .join("_mfsctl")
            .exists())
    );
    fs::create_dir(root.join("tmp/man")).unwrap();
    mfsctl(&["man", "/tmp/man"]);
    let manuals = fs::read_dir(root.join("tmp/man"))
        .unwrap()
        .map(|e| e.unwrap().file_name().into_string().unwrap());
    let missing: Vec<String> =
        manuals.filter(|manual| !share.join(format!("man/man1/{manual}.gz")).exists()).collect();
    assert!(
        missing.is_empty() && share.join("man/man1/mfsctl-status.1.gz").exists(),
        "{missing:?}"
    );
    assert_installed_references_resolve(root, &root.join(prefix));
}

/// Asserts that the installed documentation refers only to files that exist: by links, by absolute
/// paths, and as the programs of systemd units.
fn assert_installed_references_resolve(root: &Path, prefix: &Path) {
    let mut files = Vec::new();
    page::collect_files(&prefix.join("share/doc/mfsctl"), &mut files);
    let named = regex::Regex::new(r"/usr/(?:local/)?(share/doc/[\w./-]*[\w/])").unwrap();
    let mut links = 0;
    let mut paths = 0;
    let mut programs = 0;
    for file in &files {
        let shown = file.display();
        if file.extension().is_some_and(|e| e == "md") {
            let page = page::ParsedPage::read(file);
            for link in page.links.iter().filter(|l| !l.contains("://") && !l.starts_with('#')) {
                let target = file.parent().unwrap().join(link.split('#').next().unwrap());
                assert!(target.exists(), "{shown}: {link}");
                links += 1;
            }
            for path in page.inline.iter().flat_map(|code| named.captures_iter(code)) {
                assert!(prefix.join(&path[1]).exists(), "{shown}: {}", &path[0]);
                paths += 1;
            }
        } else if file.extension().is_some_and(|e| e == "service") {
            let text = fs::read_to_string(file).unwrap();
            let program = text
                .lines()
                .find_map(|l| l.strip_prefix("ExecStart=/"))
                .unwrap()
                .split(' ')
                .next()
                .unwrap();
            assert!(root.join(program).exists(), "{shown} starts /{program}");
            programs += 1;
        }
    }

    assert!(
        links > 100 && paths > 1 && programs == 3,
        "{links} links, {paths} paths and {programs} programs were found"
    );
}

/// apt and yum install nothing if the same version is installed already.
#[test]
fn package_versions_contain_the_build_time() {
    let deb = run_checked(
        Command::new("dpkg-deb").arg("--field").arg(find_dist_package(".deb")).arg("Version"),
    );
    let rpm = run_checked(
        Command::new("rpm")
            .args(["-qp", "--qf", "%{VERSION}-%{RELEASE}"])
            .arg(find_dist_package(".rpm")),
    );
    let built =
        regex::Regex::new(&format!(r"^{}-20\d{{12}}$", regex::escape(env!("CARGO_PKG_VERSION"))))
            .unwrap();
    assert!(built.is_match(deb.trim()) && deb.trim() == rpm.trim(), "{deb} {rpm}");
}

#[test]
fn the_tar_archive_runs_in_an_empty_root() {
    let root = create_install_root();
    run_checked(
        Command::new("tar")
            .arg("-xzf")
            .arg(find_dist_package(".tar.gz"))
            .arg("-C")
            .arg(root.path()),
    );
    assert_installation_works(root.path(), "usr/local");
}

#[test]
fn rpm_installs_it_into_an_empty_system() {
    let root = create_install_root();
    let package = find_dist_package(".rpm");
    run_checked(Command::new("rpm").arg("--root").arg(root.path()).arg("--initdb"));
    run_checked(Command::new("rpm").arg("--root").arg(root.path()).arg("--install").arg(package));
    assert_installation_works(root.path(), "usr");
    run_checked(Command::new("rpm").arg("--root").arg(root.path()).args(["--erase", "mfsctl"]));
    assert!(!root.path().join("usr/bin/mfsctl").exists());
}

#[test]
fn apt_installs_it_into_a_bare_debian() {
    let root = create_install_root();
    let system = root.path().join("system");
    bootstrap_debian_with_package(&system);
    assert_installation_works(&system, "usr");
    let complete = ". /usr/share/bash-completion/completions/mfsctl; COMP_WORDS=(mfsctl doct); \
                    COMP_CWORD=1; _clap_complete_mfsctl mfsctl doct; echo \"${COMPREPLY[*]}\"";
    assert_eq!(
        run_checked(Command::new("chroot").arg(&system).args(["bash", "-c", complete])).trim(),
        "doctor"
    );
    run_apt_get(&system, &["purge", "-q", "-y", "mfsctl"]);
    assert!(
        !system.join("usr/bin/mfsctl").exists() && !system.join("usr/share/doc/mfsctl").exists()
    );
}

/// On a computer without the source, mfsctl names the missing prerequisites, and then turns virtual
/// machines into a cluster.
#[test]
fn the_installed_program_builds_a_cluster() {
    let root = create_install_root();
    let system = root.path().join("system");
    bootstrap_debian_with_package(&system);
    fs::copy("tests/lab/inventories/small.yaml", system.join("root/cluster.yaml")).unwrap();
    fs::copy("tests/packages/cluster.sh", system.join("root/cluster.sh")).unwrap();
    fs::copy("/etc/resolv.conf", system.join("etc/resolv.conf")).unwrap();

    // The mounts and machines are in namespaces that end with the test, however it ends.
    let enter = r#"
        set -e
        mount --bind "$0" "$0"
        mount -t proc proc "$0/proc"
        mount --rbind /sys "$0/sys"
        mount --rbind /dev "$0/dev"
        exec chroot "$0" sh /root/cluster.sh"#;
    let mut script = Command::new("setpriv");
    script
        .args([
            "--pdeathsig",
            "KILL",
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "sh",
            "-c",
            enter,
        ])
        .arg(&system);
    run_checked(&mut script);

    let status: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(system.join("root/status.json")).unwrap())
            .unwrap();
    assert_eq!(status["report"]["master"]["answer"], "answered", "{status}");
}
