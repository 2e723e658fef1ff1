//! Tests the scripts that install Debian packages, with the real apt and a repository on loopback.
//! This includes the recovery from package lists that a power cut damaged. Packages are only
//! downloaded, never installed. The fixture is [`AptSandbox`].

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use mfsctl::step::os::package::APT_INSTALL_SCRIPT;

const APT_LISTS_SCRIPT: &str = include_str!("../playbooks/files/apt-lists.sh");
const RELEASES_SCRIPT: &str = include_str!("../playbooks/files/mfs-releases.sh");
const PACKAGE: &str = "moosefs-client";

/// Maps the content of a file to what a power cut leaves of it.
type FileCorruption = fn(Vec<u8>) -> Vec<u8>;

/// A local repository with one package, and an apt whose configuration and state are in a temporary
/// directory.
struct AptSandbox {
    dir: tempfile::TempDir,
    server: Child,
}

impl Drop for AptSandbox {
    fn drop(&mut self) {
        // `timeout` forwards TERM to the server. KILL would leave the server running.
        let _ = rustix::process::kill_process(
            rustix::process::Pid::from_child(&self.server),
            rustix::process::Signal::TERM,
        );
        let _ = self.server.wait();
    }
}

impl AptSandbox {
    /// Starts the HTTP server, installs the stubs, and publishes version 3.0.117-1.
    fn new() -> Self {
        let dir = tempfile::Builder::new()
            .permissions(fs::Permissions::from_mode(0o755))
            .tempdir()
            .unwrap();
        for name in ["repo", "lists", "cache/archives/partial", "bin", "sbin"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
        }

        let server = Command::new("timeout")
            .args(["300", "python3", "-u", "-m", "http.server", "--bind", "127.0.0.1", "0"])
            .current_dir(dir.path().join("repo"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut sandbox = Self { dir, server };
        let mut line = String::new();
        BufReader::new(sandbox.server.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();

        let port: u16 = line
            .split_whitespace()
            .skip_while(|word| *word != "port")
            .nth(1)
            .unwrap()
            .parse()
            .unwrap();
        sandbox.write("sources.list", &format!("deb [trusted=yes] http://127.0.0.1:{port} ./\n"));
        sandbox.write("status", "");

        let path = sandbox.dir.path().display();
        let conf = format!(
            "Dir::State::Lists \"{path}/lists\";\n\
             Dir::State::status \"{path}/status\";\n\
             Dir::Cache \"{path}/cache\";\n\
             Dir::Etc::parts \"/dev/null\";\n\
             APT::Sandbox::User \"root\";\n\
             APT::Architecture \"amd64\";\n\
             Acquire::GzipIndexes \"false\";\n"
        );

        sandbox.write("apt.conf", &conf);
        // The scripts must not touch the host's dpkg, and nothing is installed on the host.
        sandbox.write_stub("dpkg", "#!/bin/sh\n");
        sandbox.write_stub("systemctl", "#!/bin/sh\n");
        sandbox.write_stub(
            "apt-get",
            "#!/bin/sh\n\
             case \" $* \" in *\" install \"*) set -- --download-only \"$@\" ;; esac\n\
             echo \"$*\" >>\"$ROOM/asked\"\n\
             exec /usr/bin/apt-get \"$@\"\n",
        );
        sandbox.publish_only_version("3.0.117-1");
        sandbox
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Writes an executable that the scripts find first in their `PATH`.
    fn write_stub(&self, name: &str, text: &str) {
        self.write(&format!("bin/{name}"), text);
        test_executable::make_executable(self.path("bin").join(name));
    }

    /// Makes `version` the only version that the repository offers.
    fn publish_only_version(&self, version: &str) {
        for file in fs::read_dir(self.path("repo")).unwrap() {
            fs::remove_file(file.unwrap().path()).unwrap();
        }
        self.publish_additional_version(version, "");
    }

    /// Adds `version` to the repository, with `extra_fields` as further lines of its control file.
    fn publish_additional_version(&self, version: &str, extra_fields: &str) {
        let head = format!("Package: {PACKAGE}\nVersion: {version}\n{extra_fields}");
        let control =
            format!("{head}Architecture: all\nMaintainer: x <x@localhost>\nDescription: x\n");
        fs::create_dir_all(self.path("tree/DEBIAN")).unwrap();
        self.write("tree/DEBIAN/control", &control);
        let made = "dpkg-deb --build tree repo/package-$1.deb >/dev/null && cd repo && rm -f \
                    Packages Release && apt-ftparchive packages . >Packages && apt-ftparchive \
                    release . >Release.new && mv Release.new Release";
        let made = Command::new("sh")
            .args(["-c", made, "-", version])
            .current_dir(self.dir.path())
            .output()
            .unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }

    /// Runs a shell script against the sandbox's apt, with a timeout of 120 seconds.
    fn run_script(&self, script: &str, args: &[&str]) -> Output {
        let script = script
            .replace("/usr/sbin/policy-rc.d", self.path("sbin/policy-rc.d").to_str().unwrap());
        let mut child = Command::new("timeout")
            .args(["120", "sh", "-s", "--"])
            .args(args)
            .env("APT_CONFIG", self.path("apt.conf"))
            .env("ROOM", self.dir.path())
            .env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.path("bin").display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        std::io::Write::write_all(child.stdin.as_mut().unwrap(), script.as_bytes()).unwrap();
        drop(child.stdin.take());
        child.wait_with_output().unwrap()
    }

    /// Runs the apt install script for `package` on the version line 3.
    fn run_install_script(&self, package: &str) -> Output {
        let sources = self.path("sources.list");
        self.run_script(APT_INSTALL_SCRIPT, &["3.", sources.to_str().unwrap(), package])
    }

    /// Asserts that the install script succeeds, downloads a package and leaves no temporary files.
    /// `case` labels a failure.
    fn assert_installs(&self, package: &str, case: &str) {
        let out = self.run_install_script(package);
        assert!(out.status.success(), "{case}: {}", String::from_utf8_lossy(&out.stderr));
        let is_downloaded = fs::read_dir(self.path("cache/archives"))
            .unwrap()
            .any(|e| e.unwrap().path().extension().is_some_and(|x| x == "deb"));
        assert!(is_downloaded, "{case}: nothing was downloaded");
        assert!(
            !self.path("lists.mfsctl").exists() && !self.path("sbin/policy-rc.d").exists(),
            "{case}: something stays behind"
        );
    }

    fn clear_package_cache(&self) {
        fs::remove_dir_all(self.path("cache")).unwrap();
        fs::create_dir_all(self.path("cache/archives/partial")).unwrap();
    }

    /// Returns the path of the apt list whose name ends with `suffix`. Panics if there is none.
    fn find_package_list(&self, suffix: &str) -> PathBuf {
        let mut paths = fs::read_dir(self.path("lists")).unwrap().map(|e| e.unwrap().path());
        paths
            .find(|p| p.to_str().unwrap().ends_with(suffix))
            .unwrap_or_else(|| panic!("no list {suffix}"))
    }
}

/// Replaces the content of a file with the result of `corrupt`, and keeps its modification time.
fn corrupt_file(path: &Path, corrupt: impl Fn(Vec<u8>) -> Vec<u8>) {
    let time = fs::metadata(path).unwrap().modified().unwrap();
    fs::write(path, corrupt(fs::read(path).unwrap())).unwrap();
    fs::File::options().write(true).open(path).unwrap().set_modified(time).unwrap();
}

#[test]
fn lists_damaged_by_a_power_cut_are_read_again() {
    let sandbox = AptSandbox::new();
    sandbox.assert_installs(PACKAGE, "the first time");
    let corruptions: [(&str, FileCorruption); 4] = [
        ("empty", |_| Vec::new()),
        ("zeros", |bytes| vec![0; bytes.len()]),
        ("cut short", |bytes| bytes[..bytes.len() / 4].to_vec()),
        ("zeros at the end", |bytes| {
            [&bytes[..bytes.len() / 4], &vec![0; bytes.len() - bytes.len() / 4][..]].concat()
        }),
    ];

    for list in ["_Packages", "Release"] {
        for (case, corrupt) in &corruptions {
            corrupt_file(&sandbox.find_package_list(list), corrupt);
            sandbox.clear_package_cache();
            sandbox.assert_installs(PACKAGE, &format!("{list}, {case}"));
        }
    }
}

#[test]
fn refreshing_the_lists_repairs_damaged_ones() {
    let sandbox = AptSandbox::new();
    let sources = sandbox.path("sources.list");
    let refresh_script = format!("{APT_LISTS_SCRIPT}sources=$1\nshift\nfresh_lists \"$@\"\n");
    let args = [sources.to_str().unwrap(), "-o", "APT::Update::Error-Mode=any"];
    assert!(sandbox.run_script(&refresh_script, &args).status.success());
    let good = fs::read(sandbox.find_package_list("_Packages")).unwrap();
    corrupt_file(&sandbox.find_package_list("_Packages"), |_| Vec::new());
    // A directory that an interrupted run left behind does no harm.
    fs::create_dir_all(sandbox.path("lists.mfsctl/partial")).unwrap();
    let out = sandbox.run_script(&refresh_script, &args);
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    assert_eq!(fs::read(sandbox.find_package_list("_Packages")).unwrap(), good);

    // An unreachable repository is an error, and the existing lists stay.
    fs::remove_dir_all(sandbox.path("repo")).unwrap();
    let out = sandbox.run_script(&refresh_script, &args);
    assert!(!out.status.success());
    assert_eq!(fs::read(sandbox.find_package_list("_Packages")).unwrap(), good);
    assert!(!sandbox.path("lists.mfsctl").exists());
}

#[test]
fn a_rotated_signing_key_is_fetched_again() {
    let sandbox = AptSandbox::new();
    fs::create_dir_all(sandbox.path("etc/keyrings")).unwrap();
    fs::create_dir_all(sandbox.path("etc/sources.list.d")).unwrap();
    let etc = sandbox.path("etc");
    let sources = sandbox.path("sources.list");
    let etc = etc.to_str().unwrap();
    let sources = sources.to_str().unwrap();
    let key = format!("{etc}/keyrings/mfsctl-moosefs.asc");
    let list = "etc/sources.list.d/mfsctl-moosefs.list";
    fs::write(&key, "BEGIN PGP PUBLIC KEY BLOCK old\n").unwrap();

    let serve_key = |label: &str| {
        let text = format!(
            "#!/bin/sh\n\
             while [ \"$1\" != -o ]; do shift; done\n\
             echo 'BEGIN PGP PUBLIC KEY BLOCK {label}' >\"$2\"\n"
        );
        sandbox.write_stub("curl", &text);
    };
    sandbox.write_stub(
        "apt-get",
        "#!/bin/sh\n\
         grep -q new \"$ROOM/etc/keyrings/mfsctl-moosefs.asc\" && exec /usr/bin/apt-get \"$@\"\n\
         echo 'W: GPG error: http://repository.moosefs.com/x InRelease: the public key is not \
         available: NO_PUBKEY 1' >&2\n\
         exit 100\n",
    );

    let refresh_script = format!("{APT_LISTS_SCRIPT}sources=$1\nshift\nfresh_lists \"$@\"\n")
        .replace("/etc/apt", etc);
    let refresh_stderr = |should_succeed: bool| {
        let out = sandbox.run_script(&refresh_script, &[sources]);
        let refresh_stderr = String::from_utf8(out.stderr).unwrap();
        assert_eq!(out.status.success(), should_succeed, "{refresh_stderr}");
        refresh_stderr
    };
    serve_key("new");
    sandbox.write(list, &format!("deb [signed-by={key}] http://10.0.0.1/debian x main\n"));
    assert!(refresh_stderr(false).contains("NO_PUBKEY"), "a mirror's key is not ours to fetch");

    sandbox.write(
        list,
        &format!(
            "deb [signed-by={key}] http://repository.moosefs.com/moosefs-3/apt/debian/x x main\n"
        ),
    );
    serve_key("old");
    assert!(refresh_stderr(false).contains("NO_PUBKEY"), "it is the same");

    serve_key("new");
    assert!(refresh_stderr(true).starts_with("the repository's signing key has changed"));
    assert!(
        sandbox.find_package_list("_Packages").exists()
            && !Path::new(&format!("{key}.mfsctl")).exists()
    );

    // The error message of Debian 13.
    fs::write(&key, "BEGIN PGP PUBLIC KEY BLOCK old\n").unwrap();
    let apt = fs::read_to_string(sandbox.path("bin/apt-get")).unwrap();
    let bound = "Sub-process /usr/bin/sqv returned an error code (1), error message is: Signing \
                 key on 1 is not bound:";
    sandbox
        .write_stub("apt-get", &apt.replace("the public key is not available: NO_PUBKEY 1", bound));
    assert!(refresh_stderr(true).starts_with("the repository's signing key has changed"));
}

#[test]
fn lists_are_refreshed_when_a_package_is_gone_from_the_repository() {
    let sandbox = AptSandbox::new();
    sandbox.assert_installs(PACKAGE, "the first time");
    sandbox.publish_only_version("3.0.118-1");
    sandbox.clear_package_cache();
    sandbox.assert_installs(PACKAGE, "the list names a file that is gone");
    sandbox.publish_only_version("3.0.119-1");
    sandbox.assert_installs(&format!("{PACKAGE}=3.0.119-1"), "a version the list does not know");
}

#[test]
fn the_release_of_the_masters_is_installed_where_it_is_offered() {
    let assert_downloads = |sandbox: &AptSandbox, release: &str, expected_version: &str| {
        let sources = sandbox.path("sources.list");
        let out = sandbox.run_script(
            APT_INSTALL_SCRIPT,
            &["3.", sources.to_str().unwrap(), "--like", release, PACKAGE],
        );
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        let fetched =
            sandbox.path("cache/archives").join(format!("{PACKAGE}_{expected_version}_all.deb"));
        assert!(fetched.exists(), "{release}: {expected_version} was not downloaded");
    };

    let sandbox = AptSandbox::new();
    sandbox.publish_additional_version("3.0.118-1", "");
    assert_downloads(&sandbox, "3.0.117", "3.0.117-1");
    sandbox.clear_package_cache();
    assert_downloads(&sandbox, "3.0.116", "3.0.118-1");

    // Debian's packages depend on `moosefs-common` of their own release.
    let sandbox = AptSandbox::new();
    for version in ["3.0.117-1", "3.0.118-1"] {
        sandbox.publish_additional_version(
            version,
            &format!("Depends: moosefs-common (= {version})\n"),
        );
    }

    let common = "Package: moosefs-common\n\
                  Status: install ok installed\n\
                  Maintainer: x <x@localhost>\n\
                  Architecture: all\n";
    sandbox.write("status", &format!("{common}Version: 3.0.118-1\nDescription: x\n"));
    assert_downloads(&sandbox, "3.0.117", "3.0.118-1");
}

#[test]
fn downloaded_packages_are_installed_without_the_repository() {
    let sandbox = AptSandbox::new();
    let sources = sandbox.path("sources.list");
    let download = || {
        sandbox.run_script(
            APT_INSTALL_SCRIPT,
            &["3.", sources.to_str().unwrap(), "--download-only", PACKAGE],
        )
    };
    let out = download();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    // The flag is passed once by the script and once by the sandbox's apt-get wrapper.
    let apt_calls = fs::read_to_string(sandbox.path("asked")).unwrap();
    assert_eq!(
        apt_calls.lines().last().unwrap().matches("--download-only").count(),
        2,
        "{apt_calls}"
    );
    fs::remove_dir_all(sandbox.path("repo")).unwrap();
    sandbox.assert_installs(PACKAGE, "the repository is gone");

    sandbox.clear_package_cache();
    let out = download();
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && stderr.contains("Failed to fetch"), "{stderr}");
}

/// During an unattended upgrade dpkg is at work, and the daemons that it upgrades must be allowed
/// to start again.
#[test]
fn install_waits_for_the_dpkg_lock_before_changing_anything() {
    let sandbox = AptSandbox::new();
    let holder = "import fcntl, os, sys, time\n\
                  file = open(sys.argv[1] + '/lock-frontend', 'w')\n\
                  fcntl.lockf(file, fcntl.LOCK_EX)\n\
                  print('held', flush=True)\n\
                  time.sleep(3)\n\
                  open(sys.argv[1] + '/early', 'w').write(str(os.path.exists(sys.argv[1] + \
                  '/sbin/policy-rc.d')))\n";
    let mut upgrade = Command::new("python3")
        .args(["-c", holder])
        .arg(sandbox.dir.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    BufReader::new(upgrade.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    sandbox.assert_installs(PACKAGE, "another program has the lock");
    assert!(upgrade.wait().unwrap().success());
    assert_eq!(
        fs::read_to_string(sandbox.path("early")).unwrap(),
        "False",
        "the policy came while others installed"
    );
}

#[test]
fn an_apt_that_does_not_wait_for_the_lock_is_retried() {
    let sandbox = AptSandbox::new();
    // Fails once, with the message of apt 1.8.
    sandbox.write_stub(
        "apt-get",
        "#!/bin/sh\n\
         case \" $* \" in\n\
         *\" install \"*) set -- --download-only \"$@\" ;;\n\
         *\" check \"*) [ -e \"$ROOM/busy\" ] || { : >\"$ROOM/busy\"\n\
         echo 'E: Could not get lock /var/lib/dpkg/lock-frontend - open (11: Resource temporarily \
         unavailable)' >&2; exit 100; } ;;\n\
         esac\n\
         exec /usr/bin/apt-get \"$@\"\n",
    );
    sandbox.assert_installs(PACKAGE, "another program had the lock");
    assert!(sandbox.path("busy").exists());
}

#[test]
fn an_unavailable_package_is_reported_after_one_refresh() {
    let sandbox = AptSandbox::new();
    let out = sandbox.run_install_script("moosefs-nothing");
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(
        !out.status.success()
            && stderr.starts_with("no repository of this host offers: moosefs-nothing"),
        "{stderr}"
    );
    let out = sandbox.run_install_script(&format!("{PACKAGE}=3.0.9-1"));
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && stderr.contains("was not found"), "{stderr}");
    let apt_calls = fs::read_to_string(sandbox.path("asked")).unwrap();
    assert_eq!(apt_calls.lines().filter(|line| line.contains(" update")).count(), 2, "{apt_calls}");
}

#[test]
fn apt_is_queried_once_for_all_packages_and_alternatives() {
    let sandbox = AptSandbox::new();
    sandbox.assert_installs(PACKAGE, "the lists are fetched");
    sandbox.write_stub(
        "apt-cache",
        "#!/bin/sh\necho query >>\"$ROOM/queries\"\nexec /usr/bin/apt-cache \"$@\"\n",
    );
    // The first alternative is a prefix of the offered name.
    sandbox.assert_installs(
        &format!("moosefs|moosefs-nothing=3.0.1|{PACKAGE}"),
        "the third is offered",
    );
    assert_eq!(fs::read_to_string(sandbox.path("queries")).unwrap(), "query\n");
}

#[test]
fn the_first_available_of_several_alternatives_is_installed() {
    let sandbox = AptSandbox::new();
    sandbox.assert_installs(&format!("moosefs-nothing|{PACKAGE}"), "the second is offered");
    let apt_calls = fs::read_to_string(sandbox.path("asked")).unwrap();
    assert!(
        apt_calls.lines().last().unwrap().ends_with(&format!("install -- {PACKAGE}")),
        "{apt_calls}"
    );

    let out = sandbox.run_install_script("moosefs-nothing|moosefs-neither");
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(
        !out.status.success()
            && stderr.starts_with("no repository of this host offers: moosefs-nothing"),
        "{stderr}"
    );

    // An exact version is installed even if it is outside the inventory's version line.
    sandbox.publish_only_version("4.57.5-1");
    sandbox.clear_package_cache();
    let out = sandbox.run_install_script(PACKAGE);
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(
        stderr.contains("the inventory says MooseFS 3")
            && stderr.contains(&format!("`apt-cache policy {PACKAGE}` shows which")),
        "{stderr}"
    );
    sandbox.assert_installs(&format!("{PACKAGE}=4.57.5-1"), "its version is given");
}

#[test]
fn a_planned_source_list_is_queried_without_replacing_the_current_one() {
    let sandbox = AptSandbox::new();
    let conf = fs::read_to_string(sandbox.path("apt.conf")).unwrap();
    let path = sandbox.dir.path().display();
    sandbox.write(
        "apt.conf",
        &format!(
            "{conf}Dir::Etc::sourcelist \"{path}/none\";\n\
             Dir::Etc::sourceparts \"{path}/parts\";\n"
        ),
    );
    fs::create_dir(sandbox.path("parts")).unwrap();
    sandbox.write("parts/mfsctl-moosefs.list", "# nothing yet\n");
    sandbox.write_stub(
        "dpkg-query",
        "#!/bin/sh\n\
         case \"$*\" in *Version*) ;; *) echo 'moosefs-client|install ok installed' ;; esac\n",
    );

    let next = fs::read_to_string(sandbox.path("sources.list")).unwrap();
    let offers = |refresh: &str, list: &str| {
        let stdout = sandbox
            .run_script(
                &format!("{APT_LISTS_SCRIPT}{RELEASES_SCRIPT}"),
                &["apt-get", "-", refresh, list],
            )
            .stdout;
        String::from_utf8(stdout).unwrap().contains("offer|moosefs-client|3.0.117-1\n")
    };

    assert_eq!(
        [offers("refresh", ""), offers("refresh", &next), offers("refresh", "")],
        [false, true, false]
    );

    // The host's own `apt-get update` does not know the planned source list.
    sandbox.run_script("apt-get -q update", &[]);
    assert!(offers("-", &next));
    assert_eq!(
        fs::read_to_string(sandbox.path("parts/mfsctl-moosefs.list")).unwrap(),
        "# nothing yet\n"
    );
}

/// After a full disk or a power cut, the same command must be able to finish the upgrade.
#[test]
fn a_half_upgraded_package_is_reported_with_its_old_version() {
    let sandbox = AptSandbox::new();
    sandbox.write_stub(
        "dpkg-query",
        "#!/bin/sh\nexec /usr/bin/dpkg-query --admindir \"$ROOM/dpkg\" \"$@\"\n",
    );
    fs::create_dir_all(sandbox.path("dpkg/updates")).unwrap();

    let package = |name: &str, status: &str, versions: &str| {
        format!(
            "Package: {name}\n\
             Status: {status}\n\
             Maintainer: x <x@localhost>\n\
             Architecture: all\n\
             {versions}Description: x\n\n"
        )
    };

    let cut = "Version: 3.0.118-1\nConfig-Version: 3.0.117-1\n";
    let status = [
        package(
            "moosefs-cgi",
            "deinstall ok config-files",
            "Version: 3.0.117-1\nConfig-Version: 3.0.117-1\n",
        ),
        package("moosefs-chunkserver", "install ok half-configured", cut),
        package("moosefs-client", "install ok unpacked", "Version: 3.0.118-1\n"),
        package("moosefs-master", "hold ok installed", "Version: 3.0.118-1\n"),
        package("moosefs-metalogger", "install ok unpacked", cut),
    ];

    sandbox.write("dpkg/status", &status.concat());
    let out =
        sandbox.run_script(&format!("{APT_LISTS_SCRIPT}{RELEASES_SCRIPT}"), &["apt-get", "-", "-"]);
    let stdout = String::from_utf8(out.stdout).unwrap();
    let packages: Vec<&str> = stdout.lines().filter(|line| line.starts_with("package|")).collect();
    let expected = [
        "package|moosefs-chunkserver|3.0.117-1|",
        "package|moosefs-master|3.0.118-1|held",
        "package|moosefs-metalogger|3.0.117-1|",
    ];
    assert_eq!(packages, expected, "one that was never there before is not installed yet");
}

#[test]
fn a_full_boot_partition_that_blocks_dpkg_is_reported() {
    let sandbox = AptSandbox::new();
    sandbox.write_stub(
        "dpkg",
        "#!/bin/sh\ncase $1 in\n--audit) echo 'linux-image: half configured' ;;\n\
         --configure) echo 'cat: write error: No space left on device'; exit 1 ;;\nesac\n",
    );
    sandbox.write_stub(
        "df",
        "#!/bin/sh\n\
         echo Filesystem\n\
         for path do case $path in /*) echo \"disk $path\" ;; esac; done\n",
    );

    let out = sandbox.run_install_script(PACKAGE);
    let stderr = String::from_utf8(out.stderr).unwrap();
    assert!(
        !out.status.success()
            && stderr.starts_with("the disk is full")
            && stderr.contains("disk /boot"),
        "{stderr}"
    );
}

#[test]
fn an_immutable_passwd_file_that_blocks_useradd_is_reported() {
    let sandbox = AptSandbox::new();
    let apt_output = "useradd: cannot open /etc/passwd\n\
                      dpkg: error processing package moosefs-client (--configure):\n\
                      1\n\
                      2\n\
                      3\n\
                      4\n\
                      E: Sub-process";
    sandbox.write_stub(
        "apt-get",
        &format!(
            "#!/bin/sh\n\
             case $* in *' install '*) echo '{apt_output}'; exit 100 ;; esac\n\
             exec /usr/bin/apt-get \"$@\"\n"
        ),
    );
    sandbox.write_stub("lsattr", "#!/bin/sh\n[ \"$3\" != /etc/passwd ] || echo \"----i---- $3\"\n");

    let stderr = String::from_utf8(sandbox.run_install_script(PACKAGE).stderr).unwrap();
    assert!(
        stderr.contains("useradd: cannot open /etc/passwd")
            && stderr.contains("`chattr -ia /etc/passwd` allows"),
        "{stderr}"
    );
    assert!(!stderr.contains("/etc/group"), "{stderr}");
}

/// Examples are Proxmox's repository for subscribers and the installer's DVD.
#[test]
fn an_unreadable_source_does_not_block_the_installation() {
    let sandbox = AptSandbox::new();
    let ours = fs::read_to_string(sandbox.path("sources.list")).unwrap();
    sandbox.write(
        "sources.list",
        &format!(
            "{}{ours}",
            ours.replace("[trusted=yes] ", "").replace(" ./", "/pve bookworm enterprise")
        ),
    );
    sandbox.assert_installs(PACKAGE, "beside it");
}

/// Runs the script that lists the offers of `source`, which it reads from standard input.
fn list_offers(sandbox: &AptSandbox, usage: &str, source: &str) -> Output {
    sandbox.write("offers.sh", include_str!("../playbooks/files/offered-versions.sh"));
    let own_sources = format!(
        "Dir::Etc::sourcelist \"{0}/own.list\";\nDir::Etc::sourceparts \"{0}/sbin\";\n\
         APT::Update::Post-Invoke {{ \"touch {0}/hook-ran\"; }};\n",
        sandbox.dir.path().display()
    );
    let conf = fs::read_to_string(sandbox.path("apt.conf")).unwrap();
    sandbox.write("apt.conf", &(conf + &own_sources));

    let script = r#"echo "$2" | sh "$ROOM/offers.sh" apt-get "$1" moosefs-client"#;
    sandbox.run_script(script, &[usage, source])
}

/// Returns the sandbox's repository in the form that [`list_offers`] takes.
fn source_of(sandbox: &AptSandbox) -> String {
    let line = fs::read_to_string(sandbox.path("sources.list")).unwrap();
    line.trim().split_once("] ").unwrap().1.to_owned()
}

#[test]
fn the_offers_of_a_source_are_listed_without_setting_it_up() {
    let sandbox = AptSandbox::new();
    sandbox.publish_additional_version("3.0.118-1", "");

    let offers = list_offers(&sandbox, "exclusive", &source_of(&sandbox));

    assert_eq!(
        String::from_utf8_lossy(&offers.stdout),
        "offered moosefs-client 3.0.117-1\n\
         offered moosefs-client 3.0.118-1\n\
         preferred moosefs-client 3.0.118-1\n"
    );
    assert_eq!(fs::read_dir(sandbox.path("lists")).unwrap().count(), 0);
    assert!(!sandbox.path("hook-ran").exists());
}

/// As on Debian 13, whose MooseFS 4 wins over a repository of MooseFS 3.
#[test]
fn the_preferred_version_may_come_from_the_hosts_own_sources() {
    let (sandbox, distribution) = (AptSandbox::new(), AptSandbox::new());
    distribution.publish_only_version("4.57.5-1");
    fs::copy(distribution.path("sources.list"), sandbox.path("own.list")).unwrap();

    for (usage, source, offered, preferred) in [
        ("additional", source_of(&sandbox), "3.0.117", "4.57.5"),
        ("exclusive", source_of(&sandbox), "3.0.117", "3.0.117"),
        ("additional", String::new(), "4.57.5", "4.57.5"),
    ] {
        let offers = list_offers(&sandbox, usage, &source);

        assert_eq!(
            String::from_utf8_lossy(&offers.stdout),
            format!("offered moosefs-client {offered}-1\npreferred moosefs-client {preferred}-1\n")
        );
    }
}

#[test]
fn a_source_that_cannot_be_read_does_not_count_as_empty() {
    let sandbox = AptSandbox::new();
    let source = source_of(&sandbox).replace("://", "://user:s3cret@");

    let offers = list_offers(&sandbox, "additional", &source.replace("./", "missing/"));

    let message = String::from_utf8_lossy(&offers.stderr);
    assert!(!offers.status.success() && message.contains("404"), "{message}");
    assert!(!message.contains("s3cret"), "{message}");
}
