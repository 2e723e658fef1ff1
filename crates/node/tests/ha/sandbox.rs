//! One node's world in a directory. The fake programs keep its state in files and note every call.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use agent_status::StatusCode;
use agent_status::legacy::FromLegacyMessage;

use crate::built::program;

/// No process has the number of this mfsmaster.
/// drbdadm: `primary` obeys the file `primary-fails`; mount and umount edit /proc/mounts; systemctl keeps `unit`.
const FAKES: &[(&str, &str)] = &[
    (
        "drbdadm",
        r#"
case $1 in
primary) [ ! -e "$S/primary-fails" ] || { cat "$S/primary-fails" >&2; exit 17; }
  sed -i 's|ro:[A-Za-z]*/|ro:Primary/|' "$PROC/drbd" ;;
secondary) [ ! -e "$S/secondary-fails" ] || { echo 'Device is held open by someone' >&2; exit 11; }
  sed -i 's|ro:[A-Za-z]*/|ro:Secondary/|' "$PROC/drbd" ;;
esac"#,
    ),
    (
        "mount",
        r#"[ ! -e "$S/mount-fails" ] || { echo 'wrong fs type' >&2; exit 32; }
while [ -e "$S/mount-waits" ]; do sleep 0.1; done
echo "/dev/drbd0 $MOUNT_POINT xfs rw 0 0" >>"$PROC/mounts""#,
    ),
    (
        "umount",
        r#"[ ! -e "$S/umount-fails" ] || { echo 'target is busy' >&2; exit 32; }
sed -i "\| $MOUNT_POINT |d" "$PROC/mounts""#,
    ),
    (
        "ip",
        r#"case $1 in
-o) cat "$S/addresses" ;;
addr) case $2 in
  add) echo "2: eth0 inet $3 scope global eth0" >>"$S/addresses" ;;
  del) sed -i "\| $3 |d" "$S/addresses" ;;
  flush) sed -i "\| $4 |d" "$S/addresses" ;; esac
  sed 's|.* inet \([0-9.]*\)/.*|\|-- \1\n/32 host LOCAL|' "$S/addresses" >"$S/trie.$$" && mv "$S/trie.$$" "$PROC/net/fib_trie" ;;
esac"#,
    ),
    (
        "systemctl",
        r#"case $1 in
-q) [ -e "$S/unit-failed" ] || exit 1 ;;
reset-failed) rm -f "$S/unit-failed" ;;
is-active) shift; for unit; do cat "$S/unit-$unit" 2>/dev/null || echo active; done ;;
show) case $* in *Result*) grep -s . "$S/result" ;; *LoadState*) echo LoadState=loaded ;; *MainPID*) echo "MainPID=$(cat "$S/main-pid" 2>/dev/null)" ;; *) echo "ActiveState=$(cat "$S/unit")" ;; esac ;;
start) [ ! -e "$S/start-fails" ] || { echo 'Job failed' >&2; exit 1; }
  cp -rT "$S/process" "$PROC/5000000"
  echo active >"$S/unit"; [ -e "$S/never-listens" ] || echo '0: 00000000:24CD 00000000:0000 0A x' >>"$PROC/net/tcp"
  [ ! -e "$S/dies-loading" ] || { echo failed >"$S/unit"; rm -rf "$PROC/5000000"; } ;;
stop) echo inactive >"$S/unit"; rm -rf "$PROC/5000000"; sed -i '/:24CD/d' "$PROC/net/tcp" ;;
esac"#,
    ),
    ("logger", r#"shift 3; echo "$*" >>"$S/log""#),
    ("arping", ":"),
    ("reboot", r#"echo reboot >>"$S/calls""#),
];

/// A way to make a file unreadable, with its name.
pub type ReadFault = (&'static str, fn(&Path));

/// The ways in which a file is unreadable even for root.
pub const UNREADABLE_FILES: [ReadFault; 3] = [
    // A regular file whose first page gives EIO.
    ("I/O error", |path| replace_with_link(path, Path::new("/proc/self/mem"))),
    ("directory", |path| {
        let _ = fs::remove_file(path);
        fs::create_dir(path).unwrap();
    }),
    // Not even `stat` succeeds.
    ("link loop", |path| replace_with_link(path, path)),
];

fn replace_with_link(path: &Path, target: &Path) {
    let link = path.with_extension("link");
    std::os::unix::fs::symlink(target, &link).unwrap();
    fs::rename(link, path).unwrap();
}

/// A sandboxed node.
pub struct Node {
    pub dir: tempfile::TempDir,
    name: String,
}

/// By this name mfsmaster tries a configuration, and accepts it.
const TRIAL: &str = "[ \"${0##*/}\" != mfs-trial ] || exec echo 'mfsmaster daemon initialized properly'";

impl Node {
    /// A healthy, connected standby called `name` (node1 or node2), with these witnesses.
    pub fn new(name: &str, witnesses: &str, port: u16) -> Self {
        let node = Self { dir: tempfile::tempdir().unwrap(), name: name.to_owned() };
        for sub in ["bin", "run", "var", "etc", "emergency", "home", "process", "sys", "proc/net", "proc/sys/kernel/random", "data/mfs"] {
            fs::create_dir_all(node.path(sub)).unwrap();
        }
        let peer = if name == "node1" { "node2" } else { "node1" };
        let dir = node.dir.path().display();
        // The fake programs get their settings from the same file.
        node.write(
            "mfs-ha",
            &format!("#!/bin/sh\n. \"$MFS_HA_CONF\"; export PATH MFS_HA_SANDBOX={dir}; exec {} \"$@\"\n", program().display()),
        );
        node.executable("mfs-ha");
        node.write(
            "conf",
            &format!(
                "NODE={name} PEER={peer} ADDRESS=10.0.0.1 PEER_ADDRESS=10.0.0.2 INTERFACE=\n\
                 VIP=127.0.0.9 VIP_PREFIX=24 MOUNT_POINT={dir}/data DATA_PATH={dir}/data/mfs\n\
                 WITNESSES='{witnesses}' WITNESS_PORT={port} WITNESS_SECRET='s3cret $x' WITNESS_WAIT=20\n\
                 RUN={dir}/run VAR={dir}/var PROC={dir}/proc MASTER_BIN={dir}/bin/mfsmaster\n\
                 PROGRAM={} MASTER_CFG={dir}/etc/mfsmaster.cfg PASSWD={dir}/etc/passwd EMERGENCY_PLACES={dir}/emergency\n\
                 PROMOTE_WAIT=2 STOP_WAIT=20 FENCE_WAIT=20 FENCE_HANDICAP_CENTIS=0 SETTLE=1\n\
                 RESERVE=8 SYS={dir}/sys DPKG_LOG={dir}/dpkg.log ALERTS={dir}/alerts LAST_WORDS={dir}/last-words S={dir} PATH={dir}/bin:$PATH\nexport S PROC MOUNT_POINT\n",
                program().display()
            ),
        );
        for (program, body) in FAKES {
            node.fake(program, body);
        }
        node.write("process/comm", "mfsmaster\n");
        node.write("process/cgroup", "0::/system.slice/moosefs-master.service\n");
        let owner = fs::metadata(node.path("data/mfs")).unwrap();
        node.master_cfg(&format!("WORKING_USER = #{}\nWORKING_GROUP = #{}\n", owner.uid(), owner.gid()));
        node.write("etc/mfsexports.cfg", "* / rw\n");
        node.write("bin/mfsmaster", &format!("#!/bin/sh\n{TRIAL}\necho \"mfsmaster $*\"\n"));
        node.executable("bin/mfsmaster");
        node.write("addresses", "1: lo inet 127.0.0.1/8 scope host lo\n2: eth0 inet 10.0.0.1/24 brd 10.0.0.255 scope global eth0\n");
        node.write("unit", "inactive\n");
        node.write("proc/mounts", "/dev/sda1 / ext4 rw 0 0\n");
        node.write("proc/net/tcp", "  sl  local_address rem_address   st\n");
        for live in ["uptime", "diskstats", "sys/kernel/random/uuid", "sys/kernel/random/boot_id"] {
            let path = node.path(&format!("proc/{live}"));
            std::os::unix::fs::symlink(Path::new("/proc").join(live), path).unwrap();
        }
        node.in_sync("Secondary/Secondary");
        node
    }

    /// A connected standby without witnesses.
    pub fn alone(name: &str) -> Self {
        Self::new(name, "", 1)
    }

    /// node1, which serves, without witnesses.
    pub fn active() -> Self {
        let node = Self::alone("node1");
        node.serving();
        node
    }

    pub fn path(&self, sub: &str) -> PathBuf {
        self.dir.path().join(sub)
    }

    /// Whoever reads it meanwhile sees the old text or the new one. Its mode stays.
    pub fn write(&self, sub: &str, text: &str) {
        let (path, new) = (self.path(sub), self.path(&format!("{sub}.new")));
        fs::write(&new, text).unwrap();
        if let Ok(old) = fs::metadata(&path) {
            fs::set_permissions(&new, old.permissions()).unwrap();
        }
        fs::rename(new, path).unwrap();
        // The program reads the kernel's own table of them.
        if sub == "addresses" {
            let address = |line: &str| Some(line.split(" inet ").nth(1)?.split('/').next()?.to_owned());
            let table = text.lines().filter_map(address).map(|address| format!("|-- {address}\n/32 host LOCAL\n"));
            self.write("proc/net/fib_trie", &table.collect::<String>());
        }
    }

    /// Writes mfsmaster's configuration: its directory, and this.
    pub fn master_cfg(&self, more: &str) {
        self.write("etc/mfsmaster.cfg", &format!("DATA_PATH = {}\n{more}", self.path("data/mfs").display()));
    }

    /// Adds to the settings: the last value counts.
    pub fn set(&self, more: &str) {
        self.write("conf", &format!("{}\n{more}\n", self.read("conf")));
    }

    pub fn read(&self, sub: &str) -> String {
        fs::read_to_string(self.path(sub)).unwrap_or_default()
    }

    pub fn exists(&self, sub: &str) -> bool {
        self.path(sub).exists()
    }

    /// Puts a fake program, a shell script, in place of a real one.
    pub fn fake(&self, program: &str, body: &str) {
        self.write(&format!("bin/{program}"), &format!("#!/bin/sh\n{TRIAL}\necho \"{program} $*\" >>\"$S/calls\"\n{body}\n"));
        self.executable(&format!("bin/{program}"));
    }

    pub fn executable(&self, sub: &str) {
        fs::set_permissions(self.path(sub), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Sets the state line of /proc/drbd.
    pub fn drbd(&self, state: &str) {
        self.write("proc/drbd", &format!("version: 8.4.11 (api:1/proto:86-101)\nsrcversion: 059B\n 0: {state}\n    ns:0 nr:0\n"));
    }

    /// Connected, and both sides have all data; `roles`: its own and the peer's.
    pub fn in_sync(&self, roles: &str) {
        self.drbd(&format!("cs:Connected ro:{roles} ds:UpToDate/UpToDate C r-----"));
    }

    /// Its peer is gone.
    pub fn lost(&self, role: &str) {
        self.drbd(&format!("cs:WFConnection ro:{role}/Unknown ds:UpToDate/DUnknown C r-----"));
    }

    /// Primary, mounted, with the address, mfsmaster listening.
    pub fn serving(&self) {
        self.in_sync("Primary/Secondary");
        self.write("proc/mounts", &format!("/dev/drbd0 {} xfs rw 0 0\n", self.path("data").display()));
        self.write("unit", "active\n");
        fs::create_dir_all(self.path("proc/5000000")).unwrap();
        for name in ["comm", "cgroup"] {
            self.write(&format!("proc/5000000/{name}"), &self.read(&format!("process/{name}")));
        }
        self.write("proc/net/tcp", "  sl\n0: 00000000:24CD 00000000:0000 0A x\n");
        self.write("addresses", "2: eth0 inet 10.0.0.1/24 scope global eth0\n2: eth0 inet 127.0.0.9/24 scope global eth0\n");
    }

    /// Its mfsmaster listens at this port of loopback, where its virtual address is too.
    pub fn serves_at(&self, port: u16) {
        self.set(&format!("VIP=127.0.0.1 MASTER_PORT={port} INTERFACE=lo"));
        self.write("proc/net/tcp", &format!("  sl\n0: 00000000:{port:04X} 00000000:0000 0A x\n"));
        self.write("addresses", "1: lo inet 127.0.0.1/8 scope host lo\n");
    }

    pub fn command(&self, shell: &str) -> Command {
        // Who runs the tests in the background may have them ignore an interruption.
        let mut command = Command::new("env");
        command.args(["--default-signal", shell]).env("MFS_HA_CONF", self.path("conf")).stdin(Stdio::null());
        command
    }

    /// Runs `mfs-ha ARGS`.
    pub fn ha(&self, args: &[&str]) -> Output {
        self.command("sh").arg(self.path("mfs-ha")).args(args).output().unwrap()
    }

    /// Starts `mfs-ha ARGS` in the background.
    pub fn spawn(&self, args: &[&str]) -> Running {
        let child = self.command("sh").arg(self.path("mfs-ha")).args(args).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Running(child.unwrap())
    }

    /// Starts the service. What it tells the journal goes to the file `log`.
    pub fn service(&self) -> Running {
        let log = fs::OpenOptions::new().append(true).create(true).open(self.path("log")).unwrap();
        Running(self.command("sh").arg(self.path("mfs-ha")).arg("worker").stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    /// Runs a script that mfsctl sends, with this node's takeover.
    pub fn sent(&self, script: &str, args: &[&str]) -> Output {
        let places = [("/usr/local/sbin/mfs-ha", "mfs-ha"), ("/etc/mfs-ha.conf", "conf"), ("/run/mfs-ha", "run")];
        let here = |text: String, (path, own): (&str, &str)| text.replace(path, &self.path(own).display().to_string());
        let script = places.into_iter().fold(script.to_owned(), here);
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let mut command = self.command("sh");
        command.args(["-c", &script, "mfsctl"]).args(args).env("PATH", path).env("S", self.dir.path());
        command.output().unwrap()
    }

    /// What a script prints where something has filled /run, after `before` ran there; `$HA` is mfs-ha.
    pub fn with_full_run(&self, before: &str, script: &str) -> String {
        let script = format!(
            "HA=\"sh $S/mfs-ha\"; mount -t tmpfs -o size=64k none \"$S/run\" || exit; {before}
            head -c 100000 /dev/zero >\"$S/run/filler\"; {script}"
        );
        self.with_own_mounts(&script)
    }

    /// What a script prints where something has filled the file system of a directory, which has so many KiB and what was there before.
    pub fn with_full(&self, dir: &str, kib: u32, script: &str) -> String {
        let script = format!(
            "HA=\"sh $S/mfs-ha\"; mkdir \"$S/full\" && mount -t tmpfs -o size={kib}k none \"$S/full\" && cp -a \"$S/{dir}/.\" \"$S/full\" &&
            mount --move \"$S/full\" \"$S/{dir}\" || exit; head -c {kib}000 /dev/zero >\"$S/{dir}/filler\"; {script}"
        );
        self.with_own_mounts(&script)
    }

    fn with_own_mounts(&self, script: &str) -> String {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "sh", "-c", script]).env("S", self.dir.path()).env("MFS_HA_CONF", self.path("conf"));
        text(&unshare.output().unwrap().stdout)
    }

    /// Exit status of `mfs-ha ARGS`.
    pub fn status(&self, args: &[&str]) -> i32 {
        self.ha(args).status.code().unwrap_or(-1)
    }

    /// `mfs-ha ARGS` fails, and says why.
    pub fn refuses(&self, args: &[&str], why: &str) {
        let out = self.ha(args);
        assert!(!out.status.success() && text(&out.stderr).contains(why), "{args:?}: no {why:?} in {}", text(&out.stderr));
    }

    /// What `mfs-ha ARGS` prints.
    pub fn tells(&self, args: &[&str]) -> String {
        text(&self.ha(args).stdout)
    }

    /// A word of keepalived.
    pub fn notify(&self, state: &str) {
        assert_eq!(self.status(&["notify", state]), 0);
    }

    /// A word of keepalived, and what the service, which must run, makes of it.
    pub fn wish(&self, state: &str) {
        self.notify(state);
        assert_eq!(self.status(&["reconcile"]), 0, "{}", self.read("log"));
    }

    /// Its programs were called in this order; each call by its beginning, and when it came first.
    pub fn called_in_order(&self, calls: &[&str]) {
        let all = self.read("calls");
        let at = |call: &&str| all.lines().position(|l| l.starts_with(*call)).unwrap_or_else(|| panic!("no {call} in {all}"));
        assert!(calls.iter().map(at).is_sorted(), "{calls:?}: {all}");
    }

    /// Names of what is in a directory, in order.
    pub fn names(&self, sub: &str) -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(self.path(sub)).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Value of a key of `mfs-ha status`.
    pub fn says(&self, key: &str) -> String {
        let out = self.tells(&["status"]);
        let found = out.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('=').map(str::to_owned));
        found.unwrap_or_else(|| panic!("no {key} in {out}"))
    }

    /// Waits until a state file has a message with this status code. Released versions know only the message, so it must also mean that code
    /// to them.
    pub fn expect_code<Code>(&self, file: &str, code: Code)
    where
        Code: StatusCode + FromLegacyMessage + PartialEq + std::fmt::Debug,
    {
        self.until(&format!("{code:?} for {file}"), |node| {
            let (codes, messages) = (node.read(&format!("{file}.codes")), node.read(file));
            let mut entries = codes.lines().filter_map(|line| line.split_once(' '));
            entries
                .any(|(token, message)| token == code.token() && messages.contains(message) && Code::from_legacy_message(message) == code)
        });
    }

    /// Waits for something, at most half a minute: what comes by itself once a minute is too late.
    pub fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = Instant::now() + Duration::from_secs(30);
        while !holds(self) {
            assert!(Instant::now() < end, "{}: {what} did not happen; log:\n{}", self.name, self.read("log"));
            std::thread::sleep(Duration::from_millis(30));
        }
    }
}

impl Drop for Node {
    /// Some work is done aside, in processes that outlive the program. Their environment names this directory, which no other process knows.
    fn drop(&mut self) {
        let script = format!("MFS_HA_SANDBOX={}\0", self.dir.path().display());
        let processes =
            fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| entry.file_name().into_string().ok()?.parse::<u32>().ok());
        let ours = |process: &u32| fs::read(format!("/proc/{process}/environ")).is_ok_and(|words| text(&words).contains(&script));
        let numbers: Vec<String> = processes.filter(ours).map(|process| process.to_string()).collect();
        if !numbers.is_empty() {
            let _ = Command::new("kill").arg("-KILL").args(numbers).stderr(Stdio::null()).status();
        }
    }
}

/// A process of a test, ended with it.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Seconds since 1970.
pub fn epoch() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs()
}

/// Bytes as text.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
