//! Runs the node-side scripts of upgrades with stubs of systemd, yum and dnf, and with processes
//! that hold real locks. The fixture is [`UpgradeScriptSandbox`].

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use mfsctl::fact::release::{self, ReleaseFacts};
use mfsctl::step::os::package::RPM_INSTALL_SCRIPT;

const STOP_SCRIPT: &str = include_str!("../playbooks/files/mfs-stop.sh");

/// A stub of systemctl with one unit, whose pid is in the file `main`. `stop` sends TERM to that
/// process, unless the file `deaf` exists.
const SYSTEMCTL_STUB: &str = r#"#!/bin/sh
main=$(cat "$ROOM/main")
case "$*" in
"show -p MainPID"*) echo "MainPID=$main" ;;
"stop --no-block"*) [ -e "$ROOM/deaf" ] || [ "$main" = 0 ] || kill -TERM "$main" 2>/dev/null; exit 0 ;;
is-active*)
    [ "$main" != 0 ] && [ -e "/proc/$main/stat" ] && ! grep -q ') Z' "/proc/$main/stat" && echo active ||
        cat "$ROOM/ended" 2>/dev/null || echo inactive ;;
esac
"#;

/// A Python program that locks the file in its first argument, takes the second as its process
/// name, and sleeps.
const LOCK_HOLDER_SCRIPT: &str = "import fcntl,sys,time,os\n\
                                  f=open(sys.argv[1],'w')\n\
                                  fcntl.lockf(f,fcntl.LOCK_EX)\n\
                                  f.write(str(os.getpid()))\n\
                                  f.flush()\n\
                                  open('/proc/self/comm','w').write(sys.argv[2])\n\
                                  print('ready',flush=True)\n\
                                  time.sleep(120)\n";

/// A temporary directory with stubs of system programs in its `bin`. The stubs keep their state in
/// files under `$ROOM`.
struct UpgradeScriptSandbox(tempfile::TempDir);

/// A process that holds a file lock. It is killed on drop.
struct LockHolderProcess(Child);

impl Drop for LockHolderProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl UpgradeScriptSandbox {
    fn new() -> Self {
        let sandbox = Self(tempfile::tempdir().unwrap());
        fs::create_dir(sandbox.path("bin")).unwrap();
        sandbox.write_stub("systemctl", SYSTEMCTL_STUB);
        sandbox.set_main_pid(0);
        sandbox
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes an executable that the scripts find first in their `PATH`.
    fn write_stub(&self, name: &str, text: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, text).unwrap();
        test_executable::make_executable(path);
    }

    /// Sets the `MainPID` that the stub of systemctl reports. 0 means that the unit does not run.
    fn set_main_pid(&self, pid: u32) {
        fs::write(self.path("main"), pid.to_string()).unwrap();
    }

    /// Starts a process called `process_name`, and waits until it has locked the file `lock`.
    fn spawn_lock_holder(&self, lock: &str, process_name: &str) -> LockHolderProcess {
        self.spawn_lock_holder_with(lock, process_name, "")
    }

    /// Like [`Self::spawn_lock_holder`], but the process runs the Python code `prelude` first.
    fn spawn_lock_holder_with(
        &self,
        lock: &str,
        process_name: &str,
        prelude: &str,
    ) -> LockHolderProcess {
        use std::io::BufRead;
        let mut child = Command::new("python3")
            .args(["-c", &format!("{prelude}{LOCK_HOLDER_SCRIPT}")])
            .arg(self.path(lock))
            .arg(process_name)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        std::io::BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        LockHolderProcess(child)
    }

    /// Runs a shell script with the stubs, and returns its exit status, stdout and stderr.
    fn run_script(&self, script: &str, args: &[&str]) -> (Option<i32>, String, String) {
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let Output { status, stdout, stderr } = Command::new("sh")
            .args(["-c", script, "mfsctl"])
            .args(args)
            .env("PATH", path)
            .env("ROOM", self.0.path())
            .output()
            .unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        (status.code(), text(stdout), text(stderr))
    }

    /// Runs `mfs-stop.sh` for the unit `a.service`, the process name `mfsstandin` and both lock
    /// files.
    fn run_stop_script(&self, timeout_seconds: &str) -> (Option<i32>, String, String) {
        let own = self.path("own.lock");
        let disk = self.path("disk.lock");
        self.run_script(
            STOP_SCRIPT,
            &[
                "a.service",
                "mfsstandin",
                timeout_seconds,
                own.to_str().unwrap(),
                disk.to_str().unwrap(),
            ],
        )
    }
}

#[test]
fn a_clean_stop_prints_nothing() {
    let sandbox = UpgradeScriptSandbox::new();
    let mut holder = sandbox.spawn_lock_holder("own.lock", "mfsstandin");
    sandbox.set_main_pid(holder.0.id());
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    assert_eq!(sandbox.run_stop_script("20"), (Some(0), String::new(), String::new()));
    reaper.join().unwrap();
    // A second stop succeeds too, because a lock file that no process holds is harmless.
    assert_eq!(sandbox.run_stop_script("20").0, Some(0));
    // The systemd of EL7 reports a stopped unit that is not enabled as unknown.
    fs::write(sandbox.path("ended"), "unknown\n").unwrap();
    assert_eq!(sandbox.run_stop_script("20"), (Some(0), String::new(), String::new()));
}

#[test]
fn a_suspended_daemon_is_killed_with_a_warning() {
    let sandbox = UpgradeScriptSandbox::new();
    let mut holder = sandbox.spawn_lock_holder("own.lock", "mfsstandin");
    let pid = holder.0.id();
    sandbox.set_main_pid(pid);
    fs::write(sandbox.path("deaf"), "").unwrap();
    assert!(Command::new("kill").args(["-STOP", &pid.to_string()]).status().unwrap().success());

    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, stdout, stderr) = sandbox.run_stop_script("1");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        stdout.contains(&format!("! process {pid} of a.service, the one in"))
            && stdout.contains("sent TERM"),
        "{stdout}"
    );
    assert!(
        stdout.contains(&format!("! process {pid} still runs 10 s after TERM: sent KILL")),
        "{stdout}"
    );
    reaper.join().unwrap();
}

#[test]
fn a_second_process_on_the_lock_is_ended_and_a_foreign_one_is_not() {
    let sandbox = UpgradeScriptSandbox::new();
    let mut holder = sandbox.spawn_lock_holder("disk.lock", "mfsstandin");
    let pid = holder.0.id();
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, stdout, stderr) = sandbox.run_stop_script("1");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        stdout.contains(&format!(
            "! a second mfsstandin, process {pid}, which was not started by a.service, has locked"
        )),
        "{stdout}"
    );

    reaper.join().unwrap();
    let mut foreign = sandbox.spawn_lock_holder("disk.lock", "backup");
    let (code, stdout, stderr) = sandbox.run_stop_script("1");
    assert!(
        code == Some(1)
            && stdout.is_empty()
            && stderr.contains("backup, which is not mfsstandin: not stopped"),
        "{stdout}{stderr}"
    );

    std::thread::sleep(Duration::from_millis(50));
    assert!(foreign.0.try_wait().unwrap().is_none(), "it lives");
}

/// A daemon that was started by hand may be serving, and must close its files first.
#[test]
fn a_second_process_gets_the_full_stop_timeout_before_it_is_killed() {
    let sandbox = UpgradeScriptSandbox::new();
    let slow = "import signal,sys\n\
                signal.signal(signal.SIGTERM,lambda \
                *_:(time.sleep(12),open(sys.argv[1]+'.closed','w'),os._exit(0)))\n";
    let mut holder = sandbox.spawn_lock_holder_with("disk.lock", "mfsstandin", slow);
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, stdout, stderr) = sandbox.run_stop_script("30");
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        stdout.contains("sent TERM")
            && !stdout.contains("sent KILL")
            && sandbox.path("disk.lock.closed").exists(),
        "{stdout}"
    );
    reaper.join().unwrap();
}

#[test]
fn yum_does_not_replace_moosefs_cgi_with_moosefs_gui() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("yum", "#!/bin/sh\necho \"$*\" >>\"$ROOM/asked\"\n");
    sandbox.write_stub("rpm", "#!/bin/sh\nprintf %s \"$(cat \"$ROOM/version\")\"\n");
    let install = |package: &str, version: &str| {
        let _ = fs::remove_file(sandbox.path("asked"));
        fs::write(sandbox.path("version"), version).unwrap();
        let (code, _, stderr) =
            sandbox.run_script(RPM_INSTALL_SCRIPT, &["3.", "yum", &format!("{package}={version}")]);
        assert_eq!(code, Some(0), "{stderr}");
        fs::read_to_string(sandbox.path("asked")).unwrap()
    };

    let yum_calls = install("moosefs-cgi", "3.0.118-1.rhsystemd");
    assert_eq!(yum_calls, "-y --exclude=moosefs-gui install moosefs-cgi-3.0.118-1.rhsystemd\n");
    assert_eq!(
        install("moosefs-gui", "4.59.2-1.rhsystemd"),
        "-y install moosefs-gui-4.59.2-1.rhsystemd\n"
    );
}

#[test]
fn yum_installs_the_release_of_the_masters_where_it_is_offered() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("rpm", "#!/bin/sh\n");
    let offers = "printf 'moosefs-client.x86_64\\n  3.0.%s-1.rhsystemd  mfsctl-moosefs\\n' 117 118";
    sandbox.write_stub(
        "yum",
        &format!(
            "#!/bin/sh\n\
             case $* in *' list '*) {offers} ;; *) echo \"$*\" >\"$ROOM/asked\" ;; esac\n"
        ),
    );

    let install = |release: &str| {
        let (code, _, stderr) = sandbox
            .run_script(RPM_INSTALL_SCRIPT, &["3.", "yum", "--like", release, "moosefs-client"]);
        assert_eq!(code, Some(0), "{stderr}");
        fs::read_to_string(sandbox.path("asked")).unwrap()
    };
    assert_eq!(install("3.0.117"), "-y --exclude=moosefs-gui install moosefs-client-3.0.117-*\n");
    assert_eq!(install("3.0.116"), "-y --exclude=moosefs-gui install moosefs-client-3.*\n");
}

/// The parser of dnf 5 (`libdnf5-cli/argument_parser.cpp`) accepts a command's options only after
/// the command, and older versions do not know `--`.
#[test]
fn the_install_arguments_are_valid_for_dnf_5() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("rpm", "#!/bin/sh\n");
    sandbox.write_stub(
        "dnf",
        "#!/bin/sh\n\
         case $* in *' -- '* | *--downloadonly*install* | *' available '*) echo Unknown argument; \
         exit 2 ;; esac\n",
    );
    for words in [&["moosefs-client"][..], &["--download-only", "moosefs-client"]] {
        let (code, _, stderr) =
            sandbox.run_script(RPM_INSTALL_SCRIPT, &[&["4.", "dnf"], words].concat());
        assert_eq!(code, Some(0), "{stderr}");
    }
}

#[test]
fn packages_that_the_host_excludes_are_named() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("rpm", "#!/bin/sh\nexit 1\n");
    let first_error_line = |dnf_output: &str| {
        sandbox.write_stub(
            "dnf",
            &format!(
                "#!/bin/sh\n\
                 case $* in *' install '*) echo '{dnf_output}' >&2; exit 1 ;; esac\n"
            ),
        );
        let (code, _, stderr) =
            sandbox.run_script(RPM_INSTALL_SCRIPT, &["3.", "dnf", "moosefs-client"]);
        assert_eq!(code, Some(1));
        stderr.lines().next().unwrap().to_owned()
    };

    let itself = "All matches were filtered out by exclude filtering for argument: \
                  moosefs-client-3.*\n\
                  Error: Unable to find a match";
    assert_eq!(
        first_error_line(itself),
        "this host excludes packages that are needed: moosefs-client-3.*"
    );

    let another = "  - conflicting requests\n  - package fuse3-3.10.2-9.el9.x86_64 from baseos is \
                   filtered out by exclude filtering";
    assert_eq!(
        first_error_line(another),
        "this host excludes packages that are needed: fuse3-3.10.2-9.el9.x86_64"
    );
}

/// This happens on Rocky Linux 9.7 once Enterprise Linux 9.8 is out.
#[test]
fn an_earlier_drbd_is_installed_where_the_newest_needs_a_later_kernel() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("rpm", "#!/bin/sh\n[ -e \"$ROOM/installed\" ]\n");
    // The messages of dnf 4 and of dnf 5.
    for hint in [
        "or --nobest to use not only best candidate packages",
        "--no-best to not limit the transaction to the best candidates",
    ] {
        let dnf_output = format!(
            "nothing provides kernel >= 5.14.0-687.5.3.el9_8 needed by \
             kmod-drbd9x-9.3.3-1.el9_8.elrepo.x86_64\n\
             {hint}"
        );
        let dnf = format!(
            "case $* in *' --nobest install '*) : >\"$ROOM/installed\" ;; *' install '*) echo \
             '{dnf_output}'; exit 1 ;; esac"
        );
        sandbox.write_stub("dnf", &format!("#!/bin/sh\n{dnf}\n"));
        let (code, _, stderr) =
            sandbox.run_script(RPM_INSTALL_SCRIPT, &["3.", "dnf", "kmod-drbd9x"]);
        assert_eq!(code, Some(0), "{stderr}");
        fs::remove_file(sandbox.path("installed")).unwrap();
    }

    let (code, ..) =
        sandbox.run_script(RPM_INSTALL_SCRIPT, &["3.", "dnf", "kmod-drbd9x=9.3.3-1.el9_8"]);
    assert_eq!(code, Some(1), "that version is wanted, and no other");
}

#[test]
fn the_python_that_mfscli_names_is_installed_too() {
    let sandbox = UpgradeScriptSandbox::new();
    fs::write(sandbox.path("mfscli"), "#!/usr/bin/env python3.99\n").unwrap();
    sandbox.write_stub("rpm", "#!/bin/sh\nprintf 3.0.118-1\n");
    let script =
        RPM_INSTALL_SCRIPT.replace("/usr/bin/mfscli", sandbox.path("mfscli").to_str().unwrap());
    let install = || sandbox.run_script(&script, &["3.", "yum", "moosefs-cli=3.0.118-1"]);
    sandbox.write_stub("yum", "#!/bin/sh\n");

    let (code, stdout, _) = install();
    assert!(
        code == Some(0) && stdout.starts_with("! mfscli and the web monitor need python3.99"),
        "{stdout}"
    );

    sandbox.write_stub(
        "yum",
        "#!/bin/sh\n\
         [ \"$*\" != '-y install python3.99' ] || cp \"$0\" \"$ROOM/bin/python3.99\"\n",
    );
    assert_eq!(install(), (Some(0), String::new(), String::new()));
    assert!(sandbox.path("bin/python3.99").exists());
}

/// Runs [`probe_releases_with`] on a host whose yum is the shell code `yum_script`.
fn probe_releases_with_yum(sandbox: &UpgradeScriptSandbox, yum_script: &str) -> ReleaseFacts {
    probe_releases_with(sandbox, "yum", yum_script)
}

/// Runs and parses the release probe on a host that has two packages of 3.0.97, and whose package
/// manager `tool` is the shell code `tool_script`.
fn probe_releases_with(
    sandbox: &UpgradeScriptSandbox,
    tool: &str,
    tool_script: &str,
) -> ReleaseFacts {
    sandbox.write_stub(tool, &format!("#!/bin/sh\n{tool_script}"));
    let rpm = r#"#!/bin/sh
case $* in
-qa*) printf 'moosefs-master\nmoosefs-cli\n' ;;
*held*) echo "package|$4|3.0.97-1.rhsystemd|held" ;;
*) echo "package|$4|3.0.97-1.rhsystemd|" ;;
esac
"#;
    sandbox.write_stub("rpm", rpm);

    let script = release::SCRIPT
        .replace("/etc/yum/pluginconf.d/", &format!("{}/", sandbox.0.path().display()))
        .replace("/etc/dnf/versionlock.toml", sandbox.path("versionlock.toml").to_str().unwrap())
        .replace("/etc/yum.conf", sandbox.path("yum.conf").to_str().unwrap());
    let (code, stdout, stderr) = sandbox.run_script(&script, &[tool, "-", "-"]);
    assert_eq!(code, Some(0), "{stderr}");
    release::parse_releases(&stdout).unwrap()
}

#[test]
fn available_versions_are_found_despite_a_yum_version_lock() {
    let sandbox = UpgradeScriptSandbox::new();
    fs::write(sandbox.path("versionlock.list"), "0:moosefs-master-3.0.97-1.rhsystemd.*\n").unwrap();
    let yum = "case $* in *--disableplugin=versionlock*) echo 'moosefs-master.x86_64  \
               3.0.118-1.rhsystemd  mfsctl-moosefs' ;; esac\n";
    let releases = probe_releases_with_yum(&sandbox, yum);
    assert_eq!(releases.installed["moosefs-cli"], "3.0.97-1.rhsystemd");
    assert!(
        releases.is_available("moosefs-master", "3.0.118-1.rhsystemd")
            && releases.repository_errors.is_empty(),
        "{releases:?}"
    );
    assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-master"]);
}

/// Satellite and Foreman give repositories such long names.
#[test]
fn available_versions_are_found_in_rows_that_yum_wrapped() {
    let rows = "Available Packages\n\
                moosefs-master.x86_64\n    1:3.0.118-1.rhsystemd Default_Organization_MooseFS_el7\n\
                moosefs-cli.x86_64 3.0.118-1.rhsystemd\n    moosefs-3.0\n\
                moosefs-gui.x86_64  4.59.2-1.rhsystemd  MooseFS";
    let releases =
        probe_releases_with_yum(&UpgradeScriptSandbox::new(), &format!("echo '{rows}'\n"));
    assert!(
        ["moosefs-master", "moosefs-cli"]
            .iter()
            .all(|name| releases.is_available(name, "3.0.118-1.rhsystemd")),
        "{releases:?}"
    );
    assert_eq!(releases.offers.len(), 3, "{releases:?}");
}

/// Many sites lock packages against nightly updates. If their newer versions were hidden, there
/// would be nothing to upgrade to.
#[test]
fn a_version_that_dnf_5_locks_is_held() {
    let sandbox = UpgradeScriptSandbox::new();
    let lock = "version = \"1.0\"\n\
                [[packages]]\n\
                name = \"moosefs-cli\"\n\
                [[packages.conditions]]\n\
                key = \"evr\"\n";
    fs::write(sandbox.path("versionlock.toml"), lock).unwrap();
    let releases = probe_releases_with(
        &sandbox,
        "dnf",
        "echo 'moosefs-cli.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs'\n",
    );
    assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-cli"]);
}

#[test]
fn available_versions_are_found_despite_the_hosts_excludes() {
    let sandbox = UpgradeScriptSandbox::new();
    fs::write(sandbox.path("yum.conf"), "[main]\nexclude = kernel*, moosefs-m*\n").unwrap();
    // yum 3 takes the word `available`, and dnf 5 the option `--available`.
    for (tool, all) in [
        ("yum", "--disableexcludes=main*' available '"),
        ("dnf", "--setopt=disable_excludes=main*' --available '"),
    ] {
        let offer = format!(
            "case $* in *{all}*) echo 'moosefs-master.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs' \
             ;; esac\n"
        );
        let releases = probe_releases_with(&sandbox, tool, &offer);
        assert!(
            releases.is_available("moosefs-master", "3.0.118-1.rhsystemd"),
            "{tool}: {releases:?}"
        );
        assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-master"]);
    }
}

#[test]
fn the_yum_cache_is_used_if_a_repository_cannot_be_read() {
    let sandbox = UpgradeScriptSandbox::new();
    let offer = "echo 'moosefs-master.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs'";
    let fails = |reason: &str| {
        format!(
            "printf '\\n One of the configured repositories failed\\n\\n{reason}\\n' >&2; exit 1\n"
        )
    };
    let known = probe_releases_with_yum(
        &sandbox,
        &format!(
            "case $* in *' -C '*) {offer}; exit ;; esac\n{}",
            fails("http://me:pw@mirror/: no route")
        ),
    );

    assert_eq!((known.refresh_error(), known.offers.len()), (Some("http://mirror/: no route"), 1));
    let blind = probe_releases_with_yum(
        &sandbox,
        &fails("Cannot find a valid baseurl for repo: base/7/x86_64"),
    );
    assert!(
        blind.refresh_error().unwrap().contains("set repositories.base_url")
            && blind.offers.is_empty(),
        "{blind:?}"
    );

    let newest = probe_releases_with_yum(
        &sandbox,
        "echo 'Error: No matching Packages to list' >&2; exit 1\n",
    );
    assert!(newest.refresh_error().is_none() && newest.offers.is_empty(), "{newest:?}");
}

#[test]
fn an_immutable_account_file_that_blocks_rpm_is_reported() {
    let sandbox = UpgradeScriptSandbox::new();
    sandbox.write_stub("rpm", "#!/bin/sh\nexit 1\n");
    sandbox.write_stub(
        "dnf",
        "#!/bin/sh\n\
         case $* in *' list '*) echo 'moosefs-master.x86_64 3.0.118-1 m' ;; *) echo 'groupadd: \
         cannot open /etc/gshadow'; exit 1 ;; esac\n",
    );
    sandbox.write_stub("lsattr", "#!/bin/sh\necho \"----i---- $3\"\n");
    let (code, _, stderr) =
        sandbox.run_script(RPM_INSTALL_SCRIPT, &["3.", "dnf", "moosefs-master"]);
    assert!(code == Some(1) && stderr.contains("`chattr -ia /etc/gshadow` allows"), "{stderr}");
}

#[test]
fn the_web_monitor_of_a_source_build_gives_way_to_the_packaged_one() {
    let script = r#"for units in /etc/systemd/system /lib/systemd/system; do
            mount -t tmpfs tmpfs $units && : >$units/moosefs-gui.service
        done
        path_is() { test "$@"; }; take_lock() { :; }; systemctl() { :; }; pidof() { :; }; sync() { :; }
        set -- supersede; . playbooks/files/mfs-source-build.sh; ls /etc/systemd/system"#;

    let mut unshare = std::process::Command::new("unshare");
    let output = unshare.args(["-m", "sh", "-c", script]).output().unwrap();

    assert_eq!(String::from_utf8_lossy(&output.stdout), "moosefs-gui.service.before-mfsctl\n");
}
