//! A node in a directory: its restore directory, a volume, programs on a path of their own.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use crate::built::program;

pub const ID: &str = "6b02c020d883eb1c";

/// Reads and writes metadata as mfsmaster 3.0.117's `restore` does, as far as the program can tell: the newest base, the
/// last number up to which the changelog's rise, and one, as version; exit 134 for metadata damaged inside, 136 for a division by zero.
const STAND_IN: &str = r#"#!/bin/sh
case $1 in -v) echo 'version: 3.0.117-1 ; build: 1341'; exit 0 ;; esac
[ "$1 $2 $4" = '-n -c restore' ] || exit 9
dir=$(sed -n 's/^DATA_PATH = //p' "$3")
if grep -q DAMAGED "$dir/metadata.mfs.back"; then echo 'loading: error'; exit 134; fi
first=$(head -n 1 "$dir/changelog.0.mfs" | cut -d: -f1) last=$(tail -n 1 "$dir/changelog.0.mfs" | cut -d: -f1)
if [ -z "$last" ]; then mv "$dir/metadata.mfs.back" "$dir/metadata.mfs"; exit 0; fi
if [ $((first % 2497)) -eq 0 ] && [ "$last" -gt "$first" ]; then exit 136; fi
last=$(awk -F: '$1 + 0 <= last { exit } { last = $1 + 0 } END { print last }' "$dir/changelog.0.mfs")
if [ "$(wc -c <"$dir/metadata.mfs.back")" -lt 24 ]; then id='\153\002\300\040\330\203\353\034'
else id=; for b in $(od -An -v -to1 -j16 -N8 "$dir/metadata.mfs.back"); do id="$id\\$b"; done; fi
n=$((last + 1)); version=
for i in 1 2 3 4 5 6 7 8; do version="\\$(printf %03o $((n % 256)))$version"; n=$((n / 256)); done
{ printf "MFSM 2.0$version$id"; tail -c +25 "$dir/metadata.mfs.back" | head -c -16; printf '[MFS EOF MARKER]'; } >"$dir/metadata.mfs"
rm "$dir/metadata.mfs.back"
"#;

/// The calls of the kernel by which a command changes something, on any architecture.
const STEPS: &str = "rename renameat renameat2 unlink unlinkat mkdir mkdirat fsync syncfs copy_file_range";

pub struct Node {
    dir: tempfile::TempDir,
}

/// A file system of its own, for as long as this lives.
pub struct Disk(PathBuf);

impl Disk {
    pub fn resize(&self, size: &str) {
        assert!(Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(&self.0).status().unwrap().success());
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// The real mfsmaster: unpacked from the lab's package cache, when that was made on this machine.
fn real() -> Option<&'static Path> {
    static REAL: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || {
        let found = Command::new("find").args(["/var/cache/mfsctl", "-path", "*/pool/moosefs-master_3.0*_amd64.deb"]).output().ok()?;
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("moosefs-master");
        let program = dir.join("usr/sbin/mfsmaster");
        let ended_well = |command: &mut Command| command.output().is_ok_and(|out| out.status.success());
        // Labs of other systems have packages that do not run here.
        let runs =
            |deb: &&str| ended_well(Command::new("dpkg").args(["-x", *deb]).arg(&dir)) && ended_well(Command::new(&program).arg("-v"));
        String::from_utf8(found.stdout).ok()?.lines().find(runs).map(|_| program.clone())
    };
    REAL.get_or_init(find).as_deref()
}

/// With each mfsmaster there is: the stand-in, and the real one.
pub fn with_each(test: impl Fn(&Node)) {
    test(&Node::new());
    if let Some(real) = real() {
        let node = Node::new();
        fs::remove_file(node.path("bin/mfsmaster")).unwrap();
        std::os::unix::fs::symlink(real, node.path("bin/mfsmaster")).unwrap();
        test(&node);
    }
}

impl Node {
    pub fn new() -> Self {
        Self::within(tempfile::tempdir().unwrap())
    }

    /// One on a disk of that size; none where this user cannot mount one.
    pub fn on_disk(size: &str) -> Option<(Self, Disk)> {
        let dir = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(dir.path()).status();
        if !mounted.is_ok_and(|status| status.success()) {
            eprintln!("not root: a small file system cannot be mounted");
            return None;
        }
        let disk = Disk(dir.path().to_owned());
        Some((Self::within(dir), disk))
    }

    fn within(dir: tempfile::TempDir) -> Self {
        let node = Self { dir };
        for sub in ["bin", "work", "data", "ml", "proc/7", "emergency"] {
            fs::create_dir_all(node.path(sub)).unwrap();
        }
        node.program("mfsmaster", STAND_IN);
        fs::write(node.path("proc/7/comm"), "mfsmetalogger\n").unwrap();
        fs::write(node.path("m.cfg"), format!("WORKING_USER = {}\nWORKING_GROUP={}\n", user("-un"), user("-gn"))).unwrap();
        node
    }

    pub fn path(&self, sub: &str) -> PathBuf {
        self.dir.path().join(sub)
    }

    pub fn text(&self, sub: &str) -> String {
        self.path(sub).display().to_string()
    }

    pub fn program(&self, name: &str, body: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, body).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// What a real directory of the fixtures holds, in `to`.
    pub fn with(&self, fixture: &str, to: &str) {
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures").join(fixture);
        for entry in fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            fs::write(self.path(to).join(entry.file_name()), fs::read(entry.path()).unwrap()).unwrap();
        }
    }

    pub fn edit(&self, sub: &str, change: impl Fn(Vec<u8>) -> Vec<u8>) {
        fs::write(self.path(sub), change(fs::read(self.path(sub)).unwrap())).unwrap();
    }

    pub fn lines(&self, sub: &str, keep: impl Fn(u64, &str) -> Option<String>) {
        let text = String::from_utf8(fs::read(self.path(sub)).unwrap()).unwrap();
        let number = |l: &str| l.split(':').next().unwrap().parse().unwrap();
        let kept: String = text.lines().filter_map(|l| keep(number(l), l)).map(|l| l + "\n").collect();
        fs::write(self.path(sub), kept).unwrap();
    }

    /// While it is so, no disk has the room that is asked for.
    pub fn full(&self, full: bool) {
        fs::write(self.path("margin"), if full { "99999999999" } else { "1" }).unwrap();
    }

    /// `faults` are words for strace, which makes calls of the kernel fail.
    fn start<S: AsRef<str>>(&self, faults: &[&str], words: &[S]) -> Command {
        let mut start = if faults.is_empty() { Command::new(program()) } else { Command::new("strace") };
        if !faults.is_empty() {
            start.args(["-qq", "-o", "/dev/null"]).args(faults).arg(program());
        }
        start.arg("metadata").args(words.iter().map(AsRef::as_ref)).stdin(Stdio::null());
        let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.text("bin"));
        start.env("MFS_RESTORE_PATH", &path).env("PATH", path).env("MFS_RESTORE_WAIT", "2");
        start.env("MFS_RESTORE_MARGIN", fs::read_to_string(self.path("margin")).unwrap_or_else(|_| "1".to_owned()));
        start.env("MFS_RESTORE_PROC", self.path("proc")).env("MFS_RESTORE_EMERGENCY", self.path("emergency"));
        start.env("VIEW", self.path("data"));
        start
    }

    /// Runs a command: its output when it succeeds, its complaint when not.
    pub fn ran<S: AsRef<str>>(&self, words: &[S]) -> Result<String, String> {
        self.ran_with(&[], words)
    }

    pub fn ran_with<S: AsRef<str>>(&self, faults: &[&str], words: &[S]) -> Result<String, String> {
        let out = self.start(faults, words).output().expect("strace: install the package strace");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if out.status.success() { Ok(text(&out.stdout)) } else { Err(text(&out.stderr)) }
    }

    /// The same, where the disk gives nothing of that file from the N-th read on.
    pub fn ran_with_bad_block<S: AsRef<str>>(&self, file: &str, from: u32, words: &[S]) -> Result<String, String> {
        self.ran_with(&["-P", &self.text(file), "-e", &format!("inject=read,copy_file_range,sendfile:error=EIO:when={from}+")], words)
    }

    /// Runs a command while listing that directory fails with an I/O error.
    pub fn ran_with_unlistable<S: AsRef<str>>(&self, dir: &str, words: &[S]) -> Result<String, String> {
        self.ran_with(&["-P", &self.text(dir), "-e", "inject=getdents64:error=EIO"], words)
    }

    pub fn keep(&self, from: &str, name: &str) -> Result<String, String> {
        self.ran(&["keep", &self.text("work"), &self.text(from), name, "still"])
    }

    pub fn build_words(&self, version: u64, base: &str, extension: &str, metadata: &[&str]) -> Vec<String> {
        let mut words: Vec<String> = vec!["build".into(), self.text("work"), self.text("m.cfg"), ID.into(), version.to_string()];
        words.extend([base.to_owned(), extension.to_owned()]);
        words.extend(metadata.iter().map(|m| (*m).to_owned()));
        words
    }

    /// Builds from the copies; the values it tells.
    pub fn build(&self, version: u64, base: &str, extension: &str, metadata: &[&str]) -> Result<String, String> {
        self.ran(&self.build_words(version, base, extension, metadata))
    }

    /// Copies the volume, and the metalogger's directory where there is one, and builds.
    pub fn restore(&self, version: u64, metadata: &[&str]) -> Result<String, String> {
        self.keep("data", "volume")?;
        let extension = fs::read_dir(self.path("ml")).unwrap().next().is_some();
        if extension {
            self.keep("ml", "metalogger")?;
        }
        self.build(version, "volume", if extension { "metalogger" } else { "-" }, metadata)
    }

    pub fn install_words(&self) -> Vec<String> {
        vec!["install".into(), self.text("work"), self.text("data"), self.text("archive/run"), user("-un"), user("-gn")]
    }

    pub fn install(&self) -> Result<String, String> {
        self.ran(&self.install_words())
    }
}

/// Kills a command before each of its steps in turn, each time on a new node, which `then` gets with the name of the step. Gives how often.
pub fn killed_at_every_step(new: impl Fn() -> Node, words: impl Fn(&Node) -> Vec<String>, then: impl Fn(&Node, &str)) -> u32 {
    let mut node = new();
    let seen = node.text("calls");
    node.ran_with(&["-o", &seen], &words(&node)).unwrap();
    let (calls, mut count) = (fs::read_to_string(seen).unwrap(), 0);
    for call in STEPS.split(' ') {
        // One that fails changes nothing.
        let made = calls.lines().filter(|line| line.starts_with(&format!("{call}(")));
        for (at, _) in (1..).zip(made).filter(|(_, line)| !line.contains(" = -1 ")) {
            node = new();
            let status = node.start(&["-e", &format!("inject={call}:signal=KILL:when={at}")], &words(&node)).output().unwrap().status;
            assert_eq!(status.code(), None, "{call} {at}");
            then(&node, &format!("{call} {at}"));
            count += 1;
        }
    }
    count
}

/// Who runs the tests, as `id` tells it with that flag.
pub fn user(flag: &str) -> String {
    String::from_utf8(Command::new("id").arg(flag).output().unwrap().stdout).unwrap().trim().to_owned()
}

/// A value of `key=value` lines.
pub fn value(text: &str, key: &str) -> String {
    let found = text.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('='));
    found.unwrap_or_else(|| panic!("no {key} in {text}")).to_owned()
}

/// Version in the header of a metadata file.
pub fn version(path: &Path) -> u64 {
    let bytes = fs::read(path).unwrap();
    assert!(bytes.ends_with(b"[MFS EOF MARKER]"), "{}", path.display());
    u64::from_be_bytes(bytes[8..16].try_into().unwrap())
}
