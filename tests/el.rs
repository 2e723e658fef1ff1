//! Tests the support for Enterprise Linux with the real tools. `rpmbuild`, `rpmsign`,
//! `createrepo_c`, `rpm` and `dnf` work on signed dummy packages in an install root, with exactly
//! the files and commands that the steps plan. The fixture is [`RpmInstallRoot`].
//!
//! No Enterprise Linux runs here, so its kernel, SELinux and yum 3 are not covered.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use mfsctl::fact::file::{FileAttributes, FileFact};
use mfsctl::fact::{HostFacts, package, release, system};
use mfsctl::inventory::model::{Cluster, MooseFsSource, PackageMirror, VersionLine};
use mfsctl::inventory::{self, LoadOptions, layout};
use mfsctl::step::lifecycle::upgrade::UpgradeTarget;
use mfsctl::step::{self, ActionKind, ClusterState, HostAction, RunOptions, StepOutcome, StepView};

/// The required programs, each with the Debian package that provides it.
const TOOLS: &[(&str, &str)] = &[
    ("rpmbuild", "rpm"),
    ("rpmsign", "rpm"),
    ("rpm", "rpm"),
    ("dnf", "dnf"),
    ("createrepo_c", "createrepo-c"),
    ("gpg", "gnupg"),
];
const NODE: &str = "node3";
/// The beginning of the key URL in the repository files that mfsctl writes.
const KEY_URL: &str = "gpgkey=file:///etc";

/// Returns the path of a required program. Panics with the package to install if it is missing.
fn find_tool(name: &str) -> PathBuf {
    let package = TOOLS.iter().find(|(tool, _)| *tool == name).map_or(name, |(_, package)| package);
    which::which(name).unwrap_or_else(|_| panic!("{name} is missing: apt-get install {package}"))
}

/// Runs a command and returns its output. Panics if it fails.
fn run_checked(command: &mut Command) -> Output {
    let out = command.stdin(Stdio::null()).output().unwrap();
    assert!(
        out.status.success(),
        "{command:?}: {}{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );
    out
}

/// Three repositories of signed packages, built once for all tests: `repo`, `newer`, and `strange`,
/// whose packages are signed with an untrusted key.
struct SignedRpmRepositories {
    dir: PathBuf,
    gnupg: PathBuf,
    key: String,
    untrusted_key: String,
}

impl SignedRpmRepositories {
    /// Returns the repositories, which the first call builds.
    fn shared() -> &'static Self {
        static MADE: OnceLock<SignedRpmRepositories> = OnceLock::new();
        MADE.get_or_init(Self::build)
    }

    /// Generates both signing keys, and builds and indexes the packages.
    fn build() -> Self {
        for (name, _) in TOOLS {
            find_tool(name);
        }
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("el");
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();

        // The path of gpg-agent's socket must be short, so it cannot be under the target directory.
        let keys = tempfile::Builder::new().prefix("mfsctl-el").tempdir_in("/tmp").unwrap();
        let home = keys.path();
        for name in ["lab", "stranger"] {
            let user_id = format!("{name} <{name}@example.invalid>");
            run_checked(Command::new(find_tool("gpg")).env("GNUPGHOME", home).args([
                "--batch",
                "--quiet",
                "--passphrase",
                "",
                "--quick-gen-key",
                &user_id,
                "rsa2048",
                "sign",
                "never",
            ]));
        }

        let key = |user_id: &str| {
            let export = run_checked(
                Command::new(find_tool("gpg"))
                    .env("GNUPGHOME", home)
                    .args(["--armor", "--export", user_id]),
            );
            String::from_utf8(export.stdout).unwrap()
        };
        let strangers_key = key("stranger@example.invalid");
        let key = key("lab@example.invalid");
        let repositories = Self { dir, gnupg: home.to_owned(), key, untrusted_key: strangers_key };

        for (name, version) in [
            ("moosefs-chunkserver", "3.0.97"),
            ("moosefs-chunkserver", "4.57.7"),
            ("xfsprogs", "5.0"),
        ] {
            repositories.build_signed_package("repo", name, version, "lab");
        }

        repositories.build_signed_package("newer", "moosefs-chunkserver", "3.0.118", "lab");
        repositories.build_signed_package("newer", "moosefs-chunkserver", "4.60.0", "lab");
        repositories.build_signed_package("newer", "moosefs-client", "3.0.118", "lab");
        repositories.build_signed_package("strange", "moosefs-chunkserver", "3.0.97", "stranger");
        repositories.build_signed_package("strange", "xfsprogs", "5.0", "stranger");
        run_checked(
            Command::new(find_tool("gpg").with_file_name("gpgconf"))
                .env("GNUPGHOME", home)
                .args(["--kill", "all"]),
        );
        for repo in ["repo", "newer", "strange"] {
            run_checked(
                Command::new(find_tool("createrepo_c"))
                    .arg("--quiet")
                    .arg(repositories.dir.join(repo)),
            );
        }
        repositories
    }

    /// Builds an empty package in the repository `repo`, and signs it with the key of `signer`.
    fn build_signed_package(&self, repo: &str, name: &str, version: &str, signer: &str) {
        let top = &self.dir;
        let spec = top.join(format!("{name}-{version}.spec"));
        let text = format!(
            "Name: {name}\n\
             Version: {version}\n\
             Release: 1.rhsystemd\n\
             Summary: stand-in\n\
             License: MIT\n\
             BuildArch: noarch\n\
             %description\n\
             stand-in\n\
             %files\n"
        );

        fs::write(&spec, text).unwrap();
        let out = top.join(repo);
        let define = |key: &str, value: &Path| format!("{key} {}", value.display());
        run_checked(
            Command::new(find_tool("rpmbuild"))
                .args([
                    "-bb",
                    "--quiet",
                    "--define",
                    &define("_topdir", &top.join("build")),
                    "--define",
                    &define("_rpmdir", &out),
                ])
                .arg(&spec),
        );

        let file = out.join(format!("noarch/{name}-{version}-1.rhsystemd.noarch.rpm"));
        let signer = format!("_gpg_name {signer}@example.invalid");
        let gpg = define("__gpg", &find_tool("gpg"));
        run_checked(
            Command::new(find_tool("rpmsign"))
                .env("GNUPGHOME", &self.gnupg)
                .args(["--define", &signer, "--define", &gpg, "--addsign"])
                .arg(file),
        );
    }

    /// Returns the inventory's mirror settings for the repository `repo`, with the trusted key.
    fn mirror(&self, repo: &str) -> PackageMirror {
        let url = format!("file://{}", self.dir.join(repo).display());
        PackageMirror {
            url,
            suite: "./".into(),
            components: Vec::new(),
            key: Some(self.key.clone()),
            exclusive: false,
        }
    }
}

/// An install root with wrappers of `rpm` and `dnf` that work in it. The steps see it as a Rocky
/// Linux 9 chunkserver.
struct RpmInstallRoot {
    root: tempfile::TempDir,
    cluster: Cluster,
    state: ClusterState,
    options: RunOptions,
}

impl RpmInstallRoot {
    /// Creates an empty install root whose inventory takes MooseFS 3 from `mirror`.
    fn new(mirror: PackageMirror) -> Self {
        let inventory = Path::new(env!("CARGO_MANIFEST_DIR")).join("inventory/reference.yaml");
        let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
        let mut cluster = inventory::load_inventory(&inventory, &options)
            .unwrap_or_else(|e| panic!("{e:?}"))
            .cluster;
        cluster.repositories.moosefs = MooseFsSource::Mirror(mirror);
        cluster.moosefs.version = VersionLine::V3;
        for disk in cluster.nodes.iter_mut().flat_map(|n| &mut n.disks) {
            disk.device = Some("/dev/sdb".into());
            disk.lvm = None;
            disk.fs = "xfs".into();
        }

        let root = tempfile::Builder::new().prefix("mfsctl-el-root").tempdir_in("/tmp").unwrap();
        let host =
            Self { root, cluster, state: ClusterState::new(), options: RunOptions::default() };
        fs::create_dir_all(host.path("/shim")).unwrap();
        host.write_shim("systemctl", ":");
        host.write_shim(
            "rpm",
            &format!(
                "exec {} --root '{}' \"$@\"",
                find_tool("rpm").display(),
                host.root.path().display()
            ),
        );
        host.write_shim(
            "dnf",
            &format!(
                "exec {} --installroot='{}' --releasever=9 --setopt=reposdir='{}' \
                 --disableplugin='*' \"$@\"",
                find_tool("dnf").display(),
                host.root.path().display(),
                host.path("/etc/yum.repos.d").display()
            ),
        );
        host
    }

    /// Maps an absolute path on the node to its place in the install root.
    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    /// Returns the beginning of the key URL for repository files in this install root.
    fn key_url(&self) -> String {
        format!("gpgkey=file://{}/etc", self.root.path().display())
    }

    /// Writes a shell script that commands find first in their `PATH`.
    fn write_shim(&self, name: &str, line: &str) {
        let path = self.path("/shim").join(name);
        fs::write(&path, format!("#!/bin/sh\n{line}\n")).unwrap();
        run_checked(Command::new("chmod").arg("0755").arg(&path));
    }

    /// Collects the facts that a survey would: the managed files, and the packages by running the
    /// real probe.
    fn refresh_facts(&mut self) {
        let node = self.cluster.node(NODE).unwrap();
        let mut facts = HostFacts::default();
        for path in layout::managed_files(&self.cluster, node) {
            let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
            let fact = fs::read_to_string(self.path(&path)).map(|text| FileFact::Regular {
                content: text.replace(&self.key_url(), KEY_URL),
                meta,
            });
            facts.files.insert(path, fact.unwrap_or(FileFact::Missing));
        }

        facts.system.os = system::OsRelease {
            id: "rocky".into(),
            like: "rhel".into(),
            version: "9.3".into(),
            ..system::OsRelease::default()
        };
        facts.system.free_root = 1 << 40;
        facts.system.free_var = 1 << 40;

        // Only the shims are in the path, so no dpkg is found, as on Enterprise Linux. Debian's rpm
        // macros call these two programs.
        for helper in ["bash", "id"] {
            let link = self.path("/shim").join(helper);
            if !link.exists() {
                std::os::unix::fs::symlink(which::which(helper).unwrap(), link).unwrap();
            }
        }

        let script =
            package::package_probe(&layout::storage::surveyed_packages(&self.cluster, node)).script;
        let out = Command::new("/bin/sh")
            .arg("-c")
            .arg(script)
            .env("PATH", self.path("/shim"))
            .output()
            .unwrap();
        facts.packages = package::parse_packages(&String::from_utf8(out.stdout).unwrap()).unwrap();
        self.state.insert(NODE.to_owned(), Ok(facts));
    }

    /// Refreshes the facts and plans the step `name`.
    fn plan_step(&mut self, name: &str) -> StepOutcome {
        self.refresh_facts();
        let facts = self.state[NODE].as_ref().unwrap();
        let pending = BTreeSet::new();
        let node = self.cluster.node(NODE).unwrap();
        (step::find_step(name).unwrap().plan)(&StepView {
            cluster: &self.cluster,
            node,
            facts,
            state: &self.state,
            pending_markers: &pending,
            planned_fstab: None,
            refused_nodes: &[],
            options: &self.options,
        })
    }

    /// Performs an action in the install root. The paths of managed files are mapped into it.
    fn run_action(&self, action: &HostAction) -> Output {
        match &action.kind {
            ActionKind::Write(write) => {
                let path = self.path(&write.path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, write.content.replace(KEY_URL, &self.key_url())).unwrap();
                Command::new("true").output().unwrap()
            }
            ActionKind::Run(command) => {
                let map_path = |word: &String| {
                    if word.starts_with("/etc/") {
                        self.path(word).display().to_string()
                    } else {
                        word.clone()
                    }
                };
                let argv: Vec<String> = command.argv.iter().map(map_path).collect();
                let path =
                    format!("{}:{}", self.path("/shim").display(), std::env::var("PATH").unwrap());

                // With `env`, the program itself is looked up among the shims first, too.
                let mut child = Command::new("/usr/bin/env")
                    .args(&argv)
                    .env("PATH", path)
                    .stdin(Stdio::piped())
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn()
                    .unwrap();
                child.stdin.take().unwrap().write_all(&command.stdin).unwrap();
                child.wait_with_output().unwrap()
            }
        }
    }

    /// Plans the step `name` and runs its actions. The error is the refusal, or the message of the
    /// first action that fails.
    fn apply_step(&mut self, name: &str) -> Result<(), String> {
        match self.plan_step(name) {
            StepOutcome::Unchanged(_) => Ok(()),
            StepOutcome::Refused(refusal) => Err(refusal.found),
            StepOutcome::Actions(actions) => actions.iter().try_for_each(|action| {
                let out = self.run_action(action);
                let message = format!("{}: {}", action.title, String::from_utf8_lossy(&out.stderr));
                if out.status.success() { Ok(()) } else { Err(message) }
            }),
        }
    }

    /// Runs the upgrade's probe for installed, offered and held package versions.
    fn probe_releases(&self) -> release::ReleaseFacts {
        let out = self.run_action(&HostAction::run(
            "ask",
            step::moosefs::daemon::script_command(release::SCRIPT, &["dnf", "-", "refresh"]),
        ));
        release::parse_releases(&String::from_utf8(out.stdout).unwrap()).unwrap()
    }

    /// Returns the installed version of the package `name`, or `None` if it is not installed.
    fn installed_version(&mut self, name: &str) -> Option<String> {
        self.refresh_facts();
        self.state[NODE].as_ref().unwrap().packages.version(name).map(str::to_owned)
    }
}

#[test]
fn the_repository_and_package_steps_converge() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("repo"));
    assert_eq!(host.apply_step("repository"), Ok(()));
    assert!(
        matches!(host.plan_step("repository"), StepOutcome::Unchanged(_)),
        "{:?}",
        host.plan_step("repository")
    );
    assert_eq!(host.apply_step("packages"), Ok(()));
    // The repository offers 4.57.7 as well, but the version line of the inventory applies.
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.97-1.rhsystemd")
    );
    assert_eq!(host.installed_version("xfsprogs").as_deref(), Some("5.0-1.rhsystemd"));
    assert!(matches!(host.plan_step("packages"), StepOutcome::Unchanged(_)));

    // A repository that moved is read again, and an upgrade within the line finds what it offers.
    host.cluster.repositories.moosefs =
        MooseFsSource::Mirror(SignedRpmRepositories::shared().mirror("newer"));
    assert_eq!(host.apply_step("repository"), Ok(()));
    let upgrade = host.run_action(&HostAction::run(
        "upgrade",
        ["dnf", "-y", "upgrade", "moosefs-chunkserver-3.*"],
    ));
    assert!(upgrade.status.success(), "{}", String::from_utf8_lossy(&upgrade.stderr));
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.118-1.rhsystemd")
    );
}

#[test]
fn an_upgrade_installs_the_exact_version_and_sees_offered_and_held_packages() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("repo"));
    assert_eq!((host.apply_step("repository"), host.apply_step("packages")), (Ok(()), Ok(())));
    host.cluster.repositories.moosefs =
        MooseFsSource::Mirror(SignedRpmRepositories::shared().mirror("newer"));
    assert_eq!(host.apply_step("repository"), Ok(()));

    // An upgrade begins with this probe.
    let releases = host.probe_releases();
    assert_eq!(releases.installed["moosefs-chunkserver"], "3.0.97-1.rhsystemd");
    let offers: Vec<&str> =
        releases.offers["moosefs-chunkserver"].iter().map(String::as_str).collect();
    assert_eq!(offers, ["3.0.118-1.rhsystemd", "4.60.0-1.rhsystemd"]);
    assert!(releases.held.is_empty());

    let package = vec!["moosefs-chunkserver".to_owned()];
    let to = |version: &str| UpgradeTarget {
        version: version.to_owned(),
        packages: [(NODE.to_owned(), package.clone())].into(),
        ..UpgradeTarget::default()
    };
    host.options.upgrade = Some(to("3.0.119-1.rhsystemd"));
    assert!(host.apply_step("upgrade-chunkserver-packages").is_err());
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.97-1.rhsystemd"),
        "a version nobody offers changes nothing"
    );
    host.options.upgrade = Some(to("3.0.118-1.rhsystemd"));
    assert_eq!(host.apply_step("upgrade-chunkserver-packages"), Ok(()));
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.118-1.rhsystemd")
    );
}

/// This test needs an HTTP server, because dnf does not cache the packages of a `file://`
/// repository.
#[test]
fn downloaded_packages_are_installed_without_the_mirror() {
    let mut server = Command::new("timeout")
        .args(["300", "python3", "-u", "-m", "http.server", "--bind", "127.0.0.1", "0"])
        .current_dir(SignedRpmRepositories::shared().dir.join("newer"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(server.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let port: u16 =
        line.split_whitespace().skip_while(|word| *word != "port").nth(1).unwrap().parse().unwrap();
    let mut host = RpmInstallRoot::new(PackageMirror {
        url: format!("http://127.0.0.1:{port}"),
        ..SignedRpmRepositories::shared().mirror("newer")
    });
    let to = |version: &str| UpgradeTarget {
        version: version.to_owned(),
        packages: [(NODE.to_owned(), vec!["moosefs-chunkserver".to_owned()])].into(),
        ..UpgradeTarget::default()
    };
    host.options.upgrade = Some(to("3.0.118-1.rhsystemd"));
    let downloaded =
        host.apply_step("repository").and_then(|()| host.apply_step("upgrade-master-download"));
    let installed = host.installed_version("moosefs-chunkserver");
    // `timeout` forwards TERM to the server. KILL would leave the server running.
    let _ = rustix::process::kill_process(
        rustix::process::Pid::from_child(&server),
        rustix::process::Signal::TERM,
    );
    server.wait().unwrap();
    assert_eq!((downloaded, installed), (Ok(()), None));

    host.options.upgrade = Some(to("4.60.0-1.rhsystemd"));
    let error = host.apply_step("upgrade-master-download").unwrap_err();
    assert!(error.contains("a repository cannot be reached"), "{error}");
    host.options.upgrade = Some(to("3.0.118-1.rhsystemd"));
    assert_eq!(host.apply_step("upgrade-chunkserver-packages"), Ok(()));
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.118-1.rhsystemd")
    );
}

#[test]
fn an_unavailable_version_line_is_reported() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("repo"));
    host.cluster.moosefs.version = VersionLine::V2;
    assert_eq!(host.apply_step("repository"), Ok(()));
    let error = host.apply_step("packages").unwrap_err();
    assert!(
        error.contains(
            "the inventory says MooseFS 2, but the repositories of this host offer: \
             moosefs-chunkserver"
        ),
        "{error}"
    );
    assert_eq!(host.installed_version("moosefs-chunkserver"), None);
}

#[test]
fn an_unavailable_package_is_reported() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("newer"));
    host.cluster.nodes.iter_mut().flat_map(|n| &mut n.disks).for_each(|d| d.fs = "ext4".into());
    assert_eq!(host.apply_step("repository"), Ok(()));
    let error = host.apply_step("packages").unwrap_err();
    assert!(error.contains("no repository of this host offers: e2fsprogs"), "{error}");
}

#[test]
fn packages_signed_with_an_untrusted_key_are_not_installed() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("strange"));
    assert_eq!(host.apply_step("repository"), Ok(()));
    let error = host.apply_step("packages").unwrap_err();
    assert!(error.contains("signature cannot be verified"), "{error}");
    assert_eq!(host.installed_version("moosefs-chunkserver"), None);
}

#[test]
fn a_rotated_key_of_the_official_repository_is_fetched_again() {
    let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror("strange"));
    assert_eq!(host.apply_step("repository"), Ok(()));
    fs::write(host.path("/new-key"), &SignedRpmRepositories::shared().untrusted_key).unwrap();
    host.write_shim(
        "curl",
        &format!(
            "while [ \"$1\" != -o ]; do shift; done\ncp '{}' \"$2\"",
            host.path("/new-key").display()
        ),
    );

    let StepOutcome::Actions(actions) = host.plan_step("packages") else {
        panic!("nothing is missing")
    };
    let ActionKind::Run(command) = &actions[0].kind else { panic!("{:?}", actions[0]) };
    let script = String::from_utf8(command.stdin.clone())
        .unwrap()
        .replace("/etc/", &format!("{}/", host.path("/etc").display()));
    let install = HostAction::run("install", command.argv.clone()).with_stdin(script);
    assert!(!host.run_action(&install).status.success(), "a mirror's key comes from the inventory");

    fs::rename(host.path(layout::storage::YUM_REPO), host.path(layout::storage::YUM_OFFICIAL))
        .unwrap();
    let out = host.run_action(&install);
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.success() && stderr.contains("the repository's signing key has changed"),
        "{stderr}"
    );
    assert_eq!(
        host.installed_version("moosefs-chunkserver").as_deref(),
        Some("3.0.97-1.rhsystemd")
    );
}

#[test]
fn an_unreachable_mirror_is_reported_before_packages_are_installed() {
    let mut host = RpmInstallRoot::new(PackageMirror {
        url: "file:///nonexistent/mirror".into(),
        ..SignedRpmRepositories::shared().mirror("repo")
    });
    let error = host.apply_step("repository").unwrap_err();
    assert!(
        error.starts_with("read the package lists of the mirrors")
            && error.contains("mfsctl-moosefs"),
        "{error}"
    );
}

#[test]
fn the_offers_of_a_mirror_are_listed_before_it_is_set_up() {
    let list_offers = |repo: &str| {
        let mut host = RpmInstallRoot::new(SignedRpmRepositories::shared().mirror(repo));
        host.refresh_facts();
        let (node, facts) = (host.cluster.node(NODE).unwrap(), host.state[NODE].as_ref().unwrap());
        let view = StepView::outside_plan(&host.cluster, node, facts, &host.state, &host.options);

        let query = step::os::repository::OfferQuery::from_view(&view, &["moosefs-client"]);
        let output = host.run_action(&query.to_action().unwrap());
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };

    let offer = "offered moosefs-client 3.0.118-1.rhsystemd\n";
    assert_eq!(list_offers("newer"), (true, offer.to_owned()));
    assert_eq!(list_offers("repo"), (true, String::new()));
    assert_eq!(list_offers("missing"), (false, String::new()));
}
