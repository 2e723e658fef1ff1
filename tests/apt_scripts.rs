//! Package lists that a power cut damaged, read again by the scripts that install, with real apt and a repository on loopback. What would be installed is only downloaded.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use mfsctl::step::os::package::APT;

const LISTS: &str = include_str!("../playbooks/files/apt-lists.sh");
const RELEASES: &str = include_str!("../playbooks/files/mfs-releases.sh");
const PACKAGE: &str = "moosefs-client";

/// What a power cut made of a file: its new bytes from those it had.
type Damage = fn(Vec<u8>) -> Vec<u8>;

/// A repository with one package, and an apt of its own.
struct Room {
    dir: tempfile::TempDir,
    server: Child,
}

impl Drop for Room {
    fn drop(&mut self) {
        // `timeout` hands this on; KILL would leave its program behind.
        let _ = rustix::process::kill_process(rustix::process::Pid::from_child(&self.server), rustix::process::Signal::TERM);
        let _ = self.server.wait();
    }
}

impl Room {
    fn new() -> Self {
        let dir = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o755)).tempdir().unwrap();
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
        let mut room = Self { dir, server };
        let mut line = String::new();
        BufReader::new(room.server.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let port: u16 = line.split_whitespace().skip_while(|word| *word != "port").nth(1).unwrap().parse().unwrap();
        room.write("sources.list", &format!("deb [trusted=yes] http://127.0.0.1:{port} ./\n"));
        room.write("status", "");
        let path = room.dir.path().display();
        let conf = format!(
            "Dir::State::Lists \"{path}/lists\";\nDir::State::status \"{path}/status\";\nDir::Cache \"{path}/cache\";\n\
             Dir::Etc::parts \"/dev/null\";\nAPT::Sandbox::User \"root\";\nAPT::Architecture \"amd64\";\nAcquire::GzipIndexes \"false\";\n"
        );
        room.write("apt.conf", &conf);
        // dpkg of the host is none of the script's business here, and nothing is installed on it.
        room.program("dpkg", "#!/bin/sh\n");
        room.program("systemctl", "#!/bin/sh\n");
        room.program(
            "apt-get",
            "#!/bin/sh\ncase \" $* \" in *\" install \"*) set -- --download-only \"$@\" ;; esac\necho \"$*\" >>\"$ROOM/asked\"\n\
             exec /usr/bin/apt-get \"$@\"\n",
        );
        room.publish("3.0.117-1");
        room
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn program(&self, name: &str, text: &str) {
        self.write(&format!("bin/{name}"), text);
        fs::set_permissions(self.path("bin").join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Has the repository offer this version and no other.
    fn publish(&self, version: &str) {
        for file in fs::read_dir(self.path("repo")).unwrap() {
            fs::remove_file(file.unwrap().path()).unwrap();
        }
        self.publish_too(version, "");
    }

    /// Has it offer this version besides, with more lines about it.
    fn publish_too(&self, version: &str, more: &str) {
        let head = format!("Package: {PACKAGE}\nVersion: {version}\n{more}");
        let control = format!("{head}Architecture: all\nMaintainer: x <x@localhost>\nDescription: x\n");
        fs::create_dir_all(self.path("tree/DEBIAN")).unwrap();
        self.write("tree/DEBIAN/control", &control);
        let made = "dpkg-deb --build tree repo/package-$1.deb >/dev/null && cd repo && rm -f Packages Release && \
                    apt-ftparchive packages . >Packages && apt-ftparchive release . >Release.new && mv Release.new Release";
        let made = Command::new("sh").args(["-c", made, "-", version]).current_dir(self.dir.path()).output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    }

    fn run(&self, script: &str, args: &[&str]) -> Output {
        let script = script.replace("/usr/sbin/policy-rc.d", self.path("sbin/policy-rc.d").to_str().unwrap());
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

    fn install(&self, package: &str) -> Output {
        let sources = self.path("sources.list");
        self.run(APT, &["3.", sources.to_str().unwrap(), package])
    }

    fn installs(&self, package: &str, why: &str) {
        let out = self.install(package);
        assert!(out.status.success(), "{why}: {}", String::from_utf8_lossy(&out.stderr));
        let fetched = fs::read_dir(self.path("cache/archives")).unwrap().any(|e| e.unwrap().path().extension().is_some_and(|x| x == "deb"));
        assert!(fetched, "{why}: nothing was downloaded");
        assert!(!self.path("lists.mfsctl").exists() && !self.path("sbin/policy-rc.d").exists(), "{why}: something stays behind");
    }

    fn forget_downloads(&self) {
        fs::remove_dir_all(self.path("cache")).unwrap();
        fs::create_dir_all(self.path("cache/archives/partial")).unwrap();
    }

    /// The list whose name ends so.
    fn list(&self, ending: &str) -> PathBuf {
        let mut found = fs::read_dir(self.path("lists")).unwrap().map(|e| e.unwrap().path());
        found.find(|p| p.to_str().unwrap().ends_with(ending)).unwrap_or_else(|| panic!("no list {ending}"))
    }
}

/// Gives the file other bytes and its old time.
fn damage(path: &Path, how: impl Fn(Vec<u8>) -> Vec<u8>) {
    let time = fs::metadata(path).unwrap().modified().unwrap();
    fs::write(path, how(fs::read(path).unwrap())).unwrap();
    fs::File::options().write(true).open(path).unwrap().set_modified(time).unwrap();
}

#[test]
fn lists_damaged_by_a_power_cut_are_read_again() {
    let room = Room::new();
    room.installs(PACKAGE, "the first time");
    let ways: [(&str, Damage); 4] = [
        ("empty", |_| Vec::new()),
        ("zeros", |bytes| vec![0; bytes.len()]),
        ("cut short", |bytes| bytes[..bytes.len() / 4].to_vec()),
        ("zeros at the end", |bytes| [&bytes[..bytes.len() / 4], &vec![0; bytes.len() - bytes.len() / 4][..]].concat()),
    ];
    for list in ["_Packages", "Release"] {
        for (why, how) in &ways {
            damage(&room.list(list), how);
            room.forget_downloads();
            room.installs(PACKAGE, &format!("{list}, {why}"));
        }
    }
}

#[test]
fn reading_the_lists_mends_them_too() {
    let room = Room::new();
    let sources = room.path("sources.list");
    let read = format!("{LISTS}sources=$1\nshift\nfresh_lists \"$@\"\n");
    let args = [sources.to_str().unwrap(), "-o", "APT::Update::Error-Mode=any"];
    assert!(room.run(&read, &args).status.success());
    let good = fs::read(room.list("_Packages")).unwrap();
    damage(&room.list("_Packages"), |_| Vec::new());
    // A directory left by a run that was cut off is in nobody's way.
    fs::create_dir_all(room.path("lists.mfsctl/partial")).unwrap();
    let out = room.run(&read, &args);
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    assert_eq!(fs::read(room.list("_Packages")).unwrap(), good);

    // Out of reach: told, and what is there stays.
    fs::remove_dir_all(room.path("repo")).unwrap();
    let out = room.run(&read, &args);
    assert!(!out.status.success());
    assert_eq!(fs::read(room.list("_Packages")).unwrap(), good);
    assert!(!room.path("lists.mfsctl").exists());
}

#[test]
fn a_key_that_the_repository_changed_is_fetched_again() {
    let room = Room::new();
    fs::create_dir_all(room.path("etc/keyrings")).unwrap();
    fs::create_dir_all(room.path("etc/sources.list.d")).unwrap();
    let (etc, sources) = (room.path("etc"), room.path("sources.list"));
    let (etc, sources) = (etc.to_str().unwrap(), sources.to_str().unwrap());
    let (key, list) = (format!("{etc}/keyrings/mfsctl-moosefs.asc"), "etc/sources.list.d/mfsctl-moosefs.list");
    fs::write(&key, "BEGIN PGP PUBLIC KEY BLOCK old\n").unwrap();
    let bring = |word: &str| {
        let text = format!("#!/bin/sh\nwhile [ \"$1\" != -o ]; do shift; done\necho 'BEGIN PGP PUBLIC KEY BLOCK {word}' >\"$2\"\n");
        room.program("curl", &text);
    };
    room.program(
        "apt-get",
        "#!/bin/sh\ngrep -q new \"$ROOM/etc/keyrings/mfsctl-moosefs.asc\" && exec /usr/bin/apt-get \"$@\"\n\
         echo 'W: GPG error: http://repository.moosefs.com/x InRelease: the public key is not available: NO_PUBKEY 1' >&2\nexit 100\n",
    );
    let read = format!("{LISTS}sources=$1\nshift\nfresh_lists \"$@\"\n").replace("/etc/apt", etc);
    let said = |ends_well: bool| {
        let out = room.run(&read, &[sources]);
        let said = String::from_utf8(out.stderr).unwrap();
        assert_eq!(out.status.success(), ends_well, "{said}");
        said
    };
    bring("new");
    room.write(list, &format!("deb [signed-by={key}] http://10.0.0.1/debian x main\n"));
    assert!(said(false).contains("NO_PUBKEY"), "a mirror's key is not ours to fetch");
    room.write(list, &format!("deb [signed-by={key}] http://repository.moosefs.com/moosefs-3/apt/debian/x x main\n"));
    bring("old");
    assert!(said(false).contains("NO_PUBKEY"), "it is the same");
    bring("new");
    assert!(said(true).starts_with("the repository's signing key has changed"));
    assert!(room.list("_Packages").exists() && !Path::new(&format!("{key}.mfsctl")).exists());
    // As Debian 13 has it.
    fs::write(&key, "BEGIN PGP PUBLIC KEY BLOCK old\n").unwrap();
    let apt = fs::read_to_string(room.path("bin/apt-get")).unwrap();
    let bound = "Sub-process /usr/bin/sqv returned an error code (1), error message is: Signing key on 1 is not bound:";
    room.program("apt-get", &apt.replace("the public key is not available: NO_PUBKEY 1", bound));
    assert!(said(true).starts_with("the repository's signing key has changed"));
}

#[test]
fn a_package_gone_from_the_repository_is_looked_for_anew() {
    let room = Room::new();
    room.installs(PACKAGE, "the first time");
    room.publish("3.0.118-1");
    room.forget_downloads();
    room.installs(PACKAGE, "the list names a file that is gone");
    room.publish("3.0.119-1");
    room.installs(&format!("{PACKAGE}=3.0.119-1"), "a version the list does not know");
}

#[test]
fn the_release_of_the_masters_is_installed_where_it_is_offered() {
    let takes = |room: &Room, release: &str, taken: &str| {
        let sources = room.path("sources.list");
        let out = room.run(APT, &["3.", sources.to_str().unwrap(), "--like", release, PACKAGE]);
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        let fetched = room.path("cache/archives").join(format!("{PACKAGE}_{taken}_all.deb"));
        assert!(fetched.exists(), "{release}: {taken} was not downloaded");
    };
    let room = Room::new();
    room.publish_too("3.0.118-1", "");
    takes(&room, "3.0.117", "3.0.117-1");
    room.forget_downloads();
    takes(&room, "3.0.116", "3.0.118-1");
    // Debian's packages need one in common, of their own release.
    let room = Room::new();
    for version in ["3.0.117-1", "3.0.118-1"] {
        room.publish_too(version, &format!("Depends: moosefs-common (= {version})\n"));
    }
    let common = "Package: moosefs-common\nStatus: install ok installed\nMaintainer: x <x@localhost>\nArchitecture: all\n";
    room.write("status", &format!("{common}Version: 3.0.118-1\nDescription: x\n"));
    takes(&room, "3.0.117", "3.0.118-1");
}

#[test]
fn what_was_downloaded_is_installed_without_the_repository() {
    let room = Room::new();
    let sources = room.path("sources.list");
    let download = || room.run(APT, &["3.", sources.to_str().unwrap(), "--download-only", PACKAGE]);
    let out = download();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    // Once from the script, once from this sandbox.
    let asked = fs::read_to_string(room.path("asked")).unwrap();
    assert_eq!(asked.lines().last().unwrap().matches("--download-only").count(), 2, "{asked}");
    fs::remove_dir_all(room.path("repo")).unwrap();
    room.installs(PACKAGE, "the repository is gone");

    room.forget_downloads();
    let out = download();
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && said.contains("Failed to fetch"), "{said}");
}

/// An unattended upgrade: dpkg is in the middle of something, and its daemons are to start again.
#[test]
fn an_installation_under_way_is_waited_for_before_anything_is_touched() {
    let room = Room::new();
    let holder = "import fcntl, os, sys, time\nfile = open(sys.argv[1] + '/lock-frontend', 'w')\nfcntl.lockf(file, fcntl.LOCK_EX)\n\
                  print('held', flush=True)\ntime.sleep(3)\n\
                  open(sys.argv[1] + '/early', 'w').write(str(os.path.exists(sys.argv[1] + '/sbin/policy-rc.d')))\n";
    let mut upgrade = Command::new("python3").args(["-c", holder]).arg(room.dir.path()).stdout(Stdio::piped()).spawn().unwrap();
    BufReader::new(upgrade.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    room.installs(PACKAGE, "another program has the lock");
    assert!(upgrade.wait().unwrap().success());
    assert_eq!(fs::read_to_string(room.path("early")).unwrap(), "False", "the policy came while others installed");
}

#[test]
fn an_apt_that_does_not_wait_itself_is_asked_again() {
    let room = Room::new();
    // As apt 1.8 says it, once.
    room.program(
        "apt-get",
        "#!/bin/sh\ncase \" $* \" in\n*\" install \"*) set -- --download-only \"$@\" ;;\n\
         *\" check \"*) [ -e \"$ROOM/busy\" ] || { : >\"$ROOM/busy\"\n\
         echo 'E: Could not get lock /var/lib/dpkg/lock-frontend - open (11: Resource temporarily unavailable)' >&2; exit 100; } ;;\nesac\n\
         exec /usr/bin/apt-get \"$@\"\n",
    );
    room.installs(PACKAGE, "another program had the lock");
    assert!(room.path("busy").exists());
}

#[test]
fn what_nobody_offers_is_told_after_one_look() {
    let room = Room::new();
    let out = room.install("moosefs-nothing");
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && said.starts_with("no repository of this host offers: moosefs-nothing"), "{said}");
    let out = room.install(&format!("{PACKAGE}=3.0.9-1"));
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && said.contains("was not found"), "{said}");
    let asked = fs::read_to_string(room.path("asked")).unwrap();
    assert_eq!(asked.lines().filter(|line| line.contains(" update")).count(), 2, "{asked}");
}

#[test]
fn of_several_packages_the_first_that_is_offered_is_taken() {
    let room = Room::new();
    room.installs(&format!("moosefs-nothing|{PACKAGE}"), "the second is offered");
    let asked = fs::read_to_string(room.path("asked")).unwrap();
    assert!(asked.lines().last().unwrap().ends_with(&format!("install -- {PACKAGE}")), "{asked}");
    let out = room.install("moosefs-nothing|moosefs-neither");
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && said.starts_with("no repository of this host offers: moosefs-nothing"), "{said}");
    // A whole version is what was wanted, whatever else is offered.
    room.publish("4.57.5-1");
    room.forget_downloads();
    let out = room.install(PACKAGE);
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(said.contains("the inventory says MooseFS 3") && said.contains(&format!("`apt-cache policy {PACKAGE}` shows which")), "{said}");
    room.installs(&format!("{PACKAGE}=4.57.5-1"), "its version is given");
}

#[test]
fn a_list_that_is_to_come_is_asked_and_the_present_one_stays() {
    let room = Room::new();
    let (conf, path) = (fs::read_to_string(room.path("apt.conf")).unwrap(), room.dir.path().display());
    room.write("apt.conf", &format!("{conf}Dir::Etc::sourcelist \"{path}/none\";\nDir::Etc::sourceparts \"{path}/parts\";\n"));
    fs::create_dir(room.path("parts")).unwrap();
    room.write("parts/mfsctl-moosefs.list", "# nothing yet\n");
    room.program("dpkg-query", "#!/bin/sh\ncase \"$*\" in *Version*) ;; *) echo 'moosefs-client|install ok installed' ;; esac\n");
    let next = fs::read_to_string(room.path("sources.list")).unwrap();
    let offers = |refresh: &str, list: &str| {
        let said = room.run(&format!("{LISTS}{RELEASES}"), &["apt-get", "-", refresh, list]).stdout;
        String::from_utf8(said).unwrap().contains("offer|moosefs-client|3.0.117-1\n")
    };
    assert_eq!([offers("refresh", ""), offers("refresh", &next), offers("refresh", "")], [false, true, false]);
    // The host's own update knows nothing of the list that is to come.
    room.run("apt-get -q update", &[]);
    assert!(offers("-", &next));
    assert_eq!(fs::read_to_string(room.path("parts/mfsctl-moosefs.list")).unwrap(), "# nothing yet\n");
}

/// A disk that was full, or a power cut: the same command is to finish it.
#[test]
fn a_package_whose_upgrade_was_cut_short_counts_in_its_old_version() {
    let room = Room::new();
    room.program("dpkg-query", "#!/bin/sh\nexec /usr/bin/dpkg-query --admindir \"$ROOM/dpkg\" \"$@\"\n");
    fs::create_dir_all(room.path("dpkg/updates")).unwrap();
    let package = |name: &str, status: &str, versions: &str| {
        format!("Package: {name}\nStatus: {status}\nMaintainer: x <x@localhost>\nArchitecture: all\n{versions}Description: x\n\n")
    };
    let cut = "Version: 3.0.118-1\nConfig-Version: 3.0.117-1\n";
    let status = [
        package("moosefs-cgi", "deinstall ok config-files", "Version: 3.0.117-1\nConfig-Version: 3.0.117-1\n"),
        package("moosefs-chunkserver", "install ok half-configured", cut),
        package("moosefs-client", "install ok unpacked", "Version: 3.0.118-1\n"),
        package("moosefs-master", "hold ok installed", "Version: 3.0.118-1\n"),
        package("moosefs-metalogger", "install ok unpacked", cut),
    ];
    room.write("dpkg/status", &status.concat());
    let out = room.run(&format!("{LISTS}{RELEASES}"), &["apt-get", "-", "-"]);
    let said = String::from_utf8(out.stdout).unwrap();
    let packages: Vec<&str> = said.lines().filter(|line| line.starts_with("package|")).collect();
    let wanted =
        ["package|moosefs-chunkserver|3.0.117-1|", "package|moosefs-master|3.0.118-1|held", "package|moosefs-metalogger|3.0.117-1|"];
    assert_eq!(packages, wanted, "one that was never there before is not installed yet");
}

#[test]
fn a_full_boot_that_keeps_packages_from_being_completed_is_shown() {
    let room = Room::new();
    room.program(
        "dpkg",
        "#!/bin/sh\ncase $1 in\n--audit) echo 'linux-image: half configured' ;;\n\
         --configure) echo 'cat: write error: No space left on device'; exit 1 ;;\nesac\n",
    );
    room.program("df", "#!/bin/sh\necho Filesystem\nfor path do case $path in /*) echo \"disk $path\" ;; esac; done\n");
    let out = room.install(PACKAGE);
    let said = String::from_utf8(out.stderr).unwrap();
    assert!(!out.status.success() && said.starts_with("the disk is full") && said.contains("disk /boot"), "{said}");
}

#[test]
fn what_kept_a_package_from_making_its_user_is_told() {
    let room = Room::new();
    let said = "useradd: cannot open /etc/passwd\ndpkg: error processing package moosefs-client (--configure):\n1\n2\n3\n4\nE: Sub-process";
    room.program(
        "apt-get",
        &format!("#!/bin/sh\ncase $* in *' install '*) echo '{said}'; exit 100 ;; esac\nexec /usr/bin/apt-get \"$@\"\n"),
    );
    room.program("lsattr", "#!/bin/sh\n[ \"$3\" != /etc/passwd ] || echo \"----i---- $3\"\n");
    let told = String::from_utf8(room.install(PACKAGE).stderr).unwrap();
    assert!(told.contains("useradd: cannot open /etc/passwd") && told.contains("`chattr -ia /etc/passwd` allows"), "{told}");
    assert!(!told.contains("/etc/group"), "{told}");
}

/// Such as Proxmox's for subscribers, or the installer's DVD.
#[test]
fn a_source_that_cannot_be_read_keeps_nothing_from_being_installed() {
    let room = Room::new();
    let ours = fs::read_to_string(room.path("sources.list")).unwrap();
    room.write("sources.list", &format!("{}{ours}", ours.replace("[trusted=yes] ", "").replace(" ./", "/pve bookworm enterprise")));
    room.installs(PACKAGE, "beside it");
}
