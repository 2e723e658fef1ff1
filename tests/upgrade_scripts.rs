//! The node-side scripts of upgrades, run for real: with stand-ins for systemd, and with
//! processes that hold real locks.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use mfsctl::fact::release::{self, Releases};
use mfsctl::step::os::package::RPM;

const STOP: &str = include_str!("../playbooks/files/mfs-stop.sh");

/// Knows one unit, whose process stands in the file `main`; asked to stop it sends TERM, unless `deaf` is there.
const SYSTEMCTL: &str = r#"#!/bin/sh
main=$(cat "$ROOM/main")
case "$*" in
"show -p MainPID"*) echo "MainPID=$main" ;;
"stop --no-block"*) [ -e "$ROOM/deaf" ] || [ "$main" = 0 ] || kill -TERM "$main" 2>/dev/null; exit 0 ;;
is-active*)
    [ "$main" != 0 ] && [ -e "/proc/$main/stat" ] && ! grep -q ') Z' "/proc/$main/stat" && echo active ||
        cat "$ROOM/ended" 2>/dev/null || echo inactive ;;
esac
"#;

/// Takes the lock, takes a name, and stays.
const HOLD: &str = "import fcntl,sys,time,os\nf=open(sys.argv[1],'w')\nfcntl.lockf(f,fcntl.LOCK_EX)\nf.write(str(os.getpid()))\nf.flush()\n\
    open('/proc/self/comm','w').write(sys.argv[2])\nprint('ready',flush=True)\ntime.sleep(120)\n";

struct Room(tempfile::TempDir);

/// A process that ends with the test.
struct Holder(Child);

impl Drop for Holder {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Room {
    fn new() -> Self {
        let room = Self(tempfile::tempdir().unwrap());
        fs::create_dir(room.path("bin")).unwrap();
        room.program("systemctl", SYSTEMCTL);
        room.main(0);
        room
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn program(&self, name: &str, text: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn main(&self, pid: u32) {
        fs::write(self.path("main"), pid.to_string()).unwrap();
    }

    fn holds(&self, lock: &str, name: &str) -> Holder {
        self.holds_with(lock, name, "")
    }

    /// One that does something else first.
    fn holds_with(&self, lock: &str, name: &str, first: &str) -> Holder {
        use std::io::BufRead;
        let mut child = Command::new("python3")
            .args(["-c", &format!("{first}{HOLD}")])
            .arg(self.path(lock))
            .arg(name)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        std::io::BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n");
        Holder(child)
    }

    fn run(&self, script: &str, words: &[&str]) -> (Option<i32>, String, String) {
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let Output { status, stdout, stderr } =
            Command::new("sh").args(["-c", script, "mfsctl"]).args(words).env("PATH", path).env("ROOM", self.0.path()).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        (status.code(), text(stdout), text(stderr))
    }

    fn stop(&self, seconds: &str) -> (Option<i32>, String, String) {
        let (own, disk) = (self.path("own.lock"), self.path("disk.lock"));
        self.run(STOP, &["a.service", "mfsstandin", seconds, own.to_str().unwrap(), disk.to_str().unwrap()])
    }
}

#[test]
fn one_that_stops_is_not_spoken_of() {
    let room = Room::new();
    let mut holder = room.holds("own.lock", "mfsstandin");
    room.main(holder.0.id());
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    assert_eq!(room.stop("20"), (Some(0), String::new(), String::new()));
    reaper.join().unwrap();
    // and again: a lock file that nobody holds is harmless
    assert_eq!(room.stop("20").0, Some(0));
    // EL7's systemd has forgotten one that is not enabled.
    fs::write(room.path("ended"), "unknown\n").unwrap();
    assert_eq!(room.stop("20"), (Some(0), String::new(), String::new()));
}

#[test]
fn a_suspended_one_is_killed_aloud() {
    let room = Room::new();
    let mut holder = room.holds("own.lock", "mfsstandin");
    let pid = holder.0.id();
    room.main(pid);
    fs::write(room.path("deaf"), "").unwrap();
    assert!(Command::new("kill").args(["-STOP", &pid.to_string()]).status().unwrap().success());
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, said, errors) = room.stop("1");
    assert_eq!(code, Some(0), "{errors}");
    assert!(said.contains(&format!("! process {pid} of a.service, the one in")) && said.contains("sent TERM"), "{said}");
    assert!(said.contains(&format!("! process {pid} still runs 10 s after TERM: sent KILL")), "{said}");
    reaper.join().unwrap();
}

#[test]
fn a_second_process_on_the_lock_is_ended_and_a_foreign_one_is_not() {
    let room = Room::new();
    let mut holder = room.holds("disk.lock", "mfsstandin");
    let pid = holder.0.id();
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, said, errors) = room.stop("1");
    assert_eq!(code, Some(0), "{errors}");
    assert!(said.contains(&format!("! a second mfsstandin, process {pid}, which was not started by a.service, has locked")), "{said}");
    reaper.join().unwrap();
    let mut foreign = room.holds("disk.lock", "backup");
    let (code, said, errors) = room.stop("1");
    assert!(code == Some(1) && said.is_empty() && errors.contains("backup, which is not mfsstandin: not stopped"), "{said}{errors}");
    std::thread::sleep(Duration::from_millis(50));
    assert!(foreign.0.try_wait().unwrap().is_none(), "it lives");
}

/// The one that was started by hand may serve, and closes its files first.
#[test]
fn a_second_process_has_the_time_of_a_stop_before_it_is_killed() {
    let room = Room::new();
    let slow = "import signal,sys\nsignal.signal(signal.SIGTERM,lambda *_:(time.sleep(12),open(sys.argv[1]+'.closed','w'),os._exit(0)))\n";
    let mut holder = room.holds_with("disk.lock", "mfsstandin", slow);
    let reaper = std::thread::spawn(move || holder.0.wait().unwrap());
    let (code, said, errors) = room.stop("30");
    assert_eq!(code, Some(0), "{errors}");
    assert!(said.contains("sent TERM") && !said.contains("sent KILL") && room.path("disk.lock.closed").exists(), "{said}");
    reaper.join().unwrap();
}

#[test]
fn yum_does_not_put_the_successor_in_the_place_of_the_old_monitor() {
    let room = Room::new();
    room.program("yum", "#!/bin/sh\necho \"$*\" >>\"$ROOM/asked\"\n");
    room.program("rpm", "#!/bin/sh\nprintf %s \"$(cat \"$ROOM/version\")\"\n");
    let install = |package: &str, version: &str| {
        let _ = fs::remove_file(room.path("asked"));
        fs::write(room.path("version"), version).unwrap();
        let (code, _, errors) = room.run(RPM, &["3.", "yum", &format!("{package}={version}")]);
        assert_eq!(code, Some(0), "{errors}");
        fs::read_to_string(room.path("asked")).unwrap()
    };
    let asked = install("moosefs-cgi", "3.0.118-1.rhsystemd");
    assert_eq!(asked, "-y --exclude=moosefs-gui install moosefs-cgi-3.0.118-1.rhsystemd\n");
    assert_eq!(install("moosefs-gui", "4.59.2-1.rhsystemd"), "-y install moosefs-gui-4.59.2-1.rhsystemd\n");
}

#[test]
fn yum_installs_the_release_of_the_masters_where_it_is_offered() {
    let room = Room::new();
    room.program("rpm", "#!/bin/sh\n");
    let offers = "printf 'moosefs-client.x86_64\\n  3.0.%s-1.rhsystemd  mfsctl-moosefs\\n' 117 118";
    room.program("yum", &format!("#!/bin/sh\ncase $* in *' list '*) {offers} ;; *) echo \"$*\" >\"$ROOM/asked\" ;; esac\n"));
    let install = |release: &str| {
        let (code, _, errors) = room.run(RPM, &["3.", "yum", "--like", release, "moosefs-client"]);
        assert_eq!(code, Some(0), "{errors}");
        fs::read_to_string(room.path("asked")).unwrap()
    };
    assert_eq!(install("3.0.117"), "-y --exclude=moosefs-gui install moosefs-client-3.0.117-*\n");
    assert_eq!(install("3.0.116"), "-y --exclude=moosefs-gui install moosefs-client-3.*\n");
}

/// Its parser (libdnf5-cli/argument_parser.cpp) knows a command's options only behind the command, and older ones no `--`.
#[test]
fn dnf_5_understands_what_it_is_asked() {
    let room = Room::new();
    room.program("rpm", "#!/bin/sh\n");
    room.program(
        "dnf",
        "#!/bin/sh\ncase $* in *' -- '* | *--downloadonly*install* | *' available '*) echo Unknown argument; exit 2 ;; esac\n",
    );
    for words in [&["moosefs-client"][..], &["--download-only", "moosefs-client"]] {
        let (code, _, errors) = room.run(RPM, &[&["4.", "dnf"], words].concat());
        assert_eq!(code, Some(0), "{errors}");
    }
}

#[test]
fn packages_that_the_host_excludes_are_named() {
    let room = Room::new();
    room.program("rpm", "#!/bin/sh\nexit 1\n");
    let refused = |said: &str| {
        room.program("dnf", &format!("#!/bin/sh\ncase $* in *' install '*) echo '{said}' >&2; exit 1 ;; esac\n"));
        let (code, _, errors) = room.run(RPM, &["3.", "dnf", "moosefs-client"]);
        assert_eq!(code, Some(1));
        errors.lines().next().unwrap().to_owned()
    };
    let itself = "All matches were filtered out by exclude filtering for argument: moosefs-client-3.*\nError: Unable to find a match";
    assert_eq!(refused(itself), "this host excludes packages that are needed: moosefs-client-3.*");
    let another = "  - conflicting requests\n  - package fuse3-3.10.2-9.el9.x86_64 from baseos is filtered out by exclude filtering";
    assert_eq!(refused(another), "this host excludes packages that are needed: fuse3-3.10.2-9.el9.x86_64");
}

/// As on Rocky Linux 9.7 when Enterprise Linux 9.8 is out.
#[test]
fn an_earlier_drbd_is_installed_where_the_newest_needs_a_later_kernel() {
    let room = Room::new();
    room.program("rpm", "#!/bin/sh\n[ -e \"$ROOM/installed\" ]\n");
    // The words of dnf 4 and of dnf 5.
    for way in ["or --nobest to use not only best candidate packages", "--no-best to not limit the transaction to the best candidates"] {
        let said = format!("nothing provides kernel >= 5.14.0-687.5.3.el9_8 needed by kmod-drbd9x-9.3.3-1.el9_8.elrepo.x86_64\n{way}");
        let dnf = format!("case $* in *' --nobest install '*) : >\"$ROOM/installed\" ;; *' install '*) echo '{said}'; exit 1 ;; esac");
        room.program("dnf", &format!("#!/bin/sh\n{dnf}\n"));
        let (code, _, errors) = room.run(RPM, &["3.", "dnf", "kmod-drbd9x"]);
        assert_eq!(code, Some(0), "{errors}");
        fs::remove_file(room.path("installed")).unwrap();
    }
    let (code, ..) = room.run(RPM, &["3.", "dnf", "kmod-drbd9x=9.3.3-1.el9_8"]);
    assert_eq!(code, Some(1), "that version is wanted, and no other");
}

#[test]
fn the_python_that_mfscli_names_is_installed_too() {
    let room = Room::new();
    fs::write(room.path("mfscli"), "#!/usr/bin/env python3.99\n").unwrap();
    room.program("rpm", "#!/bin/sh\nprintf 3.0.118-1\n");
    let script = RPM.replace("/usr/bin/mfscli", room.path("mfscli").to_str().unwrap());
    let install = || room.run(&script, &["3.", "yum", "moosefs-cli=3.0.118-1"]);
    room.program("yum", "#!/bin/sh\n");
    let (code, said, _) = install();
    assert!(code == Some(0) && said.starts_with("! mfscli and the web monitor need python3.99"), "{said}");
    room.program("yum", "#!/bin/sh\n[ \"$*\" != '-y install python3.99' ] || cp \"$0\" \"$ROOM/bin/python3.99\"\n");
    assert_eq!(install(), (Some(0), String::new(), String::new()));
    assert!(room.path("bin/python3.99").exists());
}

/// A host with yum that has two packages of 3.0.97; `yum` is what its yum does.
fn releases_with(room: &Room, yum: &str) -> Releases {
    releases_by(room, "yum", yum)
}

/// The same with another tool.
fn releases_by(room: &Room, tool: &str, does: &str) -> Releases {
    room.program(tool, &format!("#!/bin/sh\n{does}"));
    let rpm = r#"#!/bin/sh
case $* in
-qa*) printf 'moosefs-master\nmoosefs-cli\n' ;;
*held*) echo "package|$4|3.0.97-1.rhsystemd|held" ;;
*) echo "package|$4|3.0.97-1.rhsystemd|" ;;
esac
"#;
    room.program("rpm", rpm);
    let script = release::SCRIPT
        .replace("/etc/yum/pluginconf.d/", &format!("{}/", room.0.path().display()))
        .replace("/etc/dnf/versionlock.toml", room.path("versionlock.toml").to_str().unwrap())
        .replace("/etc/yum.conf", room.path("yum.conf").to_str().unwrap());
    let (code, said, errors) = room.run(&script, &[tool, "-", "-"]);
    assert_eq!(code, Some(0), "{errors}");
    release::parse(&said).unwrap()
}

#[test]
fn what_yum_offers_is_seen_past_a_locked_version() {
    let room = Room::new();
    fs::write(room.path("versionlock.list"), "0:moosefs-master-3.0.97-1.rhsystemd.*\n").unwrap();
    let yum = "case $* in *--disableplugin=versionlock*) echo 'moosefs-master.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs' ;; esac\n";
    let releases = releases_with(&room, yum);
    assert_eq!(releases.installed["moosefs-cli"], "3.0.97-1.rhsystemd");
    assert!(releases.reaches("moosefs-master", "3.0.118-1.rhsystemd") && releases.trouble.is_empty(), "{releases:?}");
    assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-master"]);
}

/// Satellite and Foreman give repositories such names.
#[test]
fn what_is_offered_is_seen_in_rows_that_yum_has_broken() {
    let rows = "Available Packages\nmoosefs-master.x86_64\n    1:3.0.118-1.rhsystemd Default_Organization_MooseFS_el7\n\
                moosefs-cli.x86_64 3.0.118-1.rhsystemd\n    moosefs-3.0\nmoosefs-gui.x86_64  4.59.2-1.rhsystemd  MooseFS";
    let releases = releases_with(&Room::new(), &format!("echo '{rows}'\n"));
    assert!(["moosefs-master", "moosefs-cli"].iter().all(|name| releases.reaches(name, "3.0.118-1.rhsystemd")), "{releases:?}");
    assert_eq!(releases.offers.len(), 3, "{releases:?}");
}

/// So many keep packages from the updates of the night: without their newer versions there would be nothing to upgrade to.
#[test]
fn a_version_that_dnf_5_locks_is_held() {
    let room = Room::new();
    let lock = "version = \"1.0\"\n[[packages]]\nname = \"moosefs-cli\"\n[[packages.conditions]]\nkey = \"evr\"\n";
    fs::write(room.path("versionlock.toml"), lock).unwrap();
    let releases = releases_by(&room, "dnf", "echo 'moosefs-cli.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs'\n");
    assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-cli"]);
}

#[test]
fn what_is_offered_is_seen_past_the_packages_that_the_host_excludes() {
    let room = Room::new();
    fs::write(room.path("yum.conf"), "[main]\nexclude = kernel*, moosefs-m*\n").unwrap();
    // yum 3 knows the word `available` alone, dnf 5 the option.
    for (tool, all) in [("yum", "--disableexcludes=main*' available '"), ("dnf", "--setopt=disable_excludes=main*' --available '")] {
        let offer = format!("case $* in *{all}*) echo 'moosefs-master.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs' ;; esac\n");
        let releases = releases_by(&room, tool, &offer);
        assert!(releases.reaches("moosefs-master", "3.0.118-1.rhsystemd"), "{tool}: {releases:?}");
        assert_eq!(releases.held.into_iter().collect::<Vec<_>>(), ["moosefs-master"]);
    }
}

#[test]
fn where_a_repository_cannot_be_read_yum_is_asked_what_it_knows() {
    let room = Room::new();
    let offer = "echo 'moosefs-master.x86_64  3.0.118-1.rhsystemd  mfsctl-moosefs'";
    let fails = |why: &str| format!("printf '\\n One of the configured repositories failed\\n\\n{why}\\n' >&2; exit 1\n");
    let known = releases_with(&room, &format!("case $* in *' -C '*) {offer}; exit ;; esac\n{}", fails("http://me:pw@mirror/: no route")));
    assert_eq!((known.unread(), known.offers.len()), (Some("http://mirror/: no route"), 1));
    let blind = releases_with(&room, &fails("Cannot find a valid baseurl for repo: base/7/x86_64"));
    assert!(blind.unread().unwrap().contains("set repositories.base_url") && blind.offers.is_empty(), "{blind:?}");
    let newest = releases_with(&room, "echo 'Error: No matching Packages to list' >&2; exit 1\n");
    assert!(newest.unread().is_none() && newest.offers.is_empty(), "{newest:?}");
}

#[test]
fn a_protected_list_of_users_is_named_where_rpm_cannot_add_one() {
    let room = Room::new();
    room.program("rpm", "#!/bin/sh\nexit 1\n");
    room.program("dnf", "#!/bin/sh\ncase $* in *' list '*) echo 'moosefs-master.x86_64 3.0.118-1 m' ;; *) echo 'groupadd: cannot open /etc/gshadow'; exit 1 ;; esac\n");
    room.program("lsattr", "#!/bin/sh\necho \"----i---- $3\"\n");
    let (code, _, errors) = room.run(RPM, &["3.", "dnf", "moosefs-master"]);
    assert!(code == Some(1) && errors.contains("`chattr -ia /etc/gshadow` allows"), "{errors}");
}
