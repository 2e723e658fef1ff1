//! This side's data, read without a change. Where the volume is mounted that is the directory itself. Else DRBD holds the logical volume, and its device
//! cannot be opened on a secondary: a second, read-only mapping of the same blocks is made, and a snapshot over it whose changes go to a file, so that a
//! journal can be replayed there. That needs no room in the volume group and touches neither DRBD nor LVM. It is right only as long as nobody writes: for
//! a secondary that is connected only while its peer is one too, and nothing was received meanwhile.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use crate::machine::drbd::Volume;
use crate::machine::{Machine, mounted};
use crate::program::run;
use crate::settings::Settings;
use crate::{die, end, files, log, signals};

const NAME: &str = "mfs-ha-view";
const BASE: &str = "mfs-ha-view-base";
/// MiB that the replay of the file system's log may take. Without room for that a sound volume would look broken.
const ROOM: u64 = 16;
/// The device mapper waits for udev, which takes its time on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Runs a program with the directory in `VIEW`, for reading.
pub fn command(settings: &Settings, mut words: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(program) = words.next() else { return die("view: give a program", 64) };
    let mut reader = Command::new(&program);
    reader.args(words);
    let read = with(settings, |directory, how| {
        let ended = signals::unblocked(|| reader.env("VIEW", directory).env("VIEW_HOW", how).spawn()).and_then(|mut child| child.wait());
        match ended {
            Ok(status) if status.success() => Ok(()),
            Ok(_) => Err("it cannot be read".to_owned()),
            Err(error) => Err(format!("{}: {error}", program.to_string_lossy())),
        }
    });
    end(read, "view")
}

/// Calls the reader with the data directory as this side has it, and with how it is read.
///
/// # Errors
/// Why it cannot be read, or why what was read does not count.
pub fn with<T>(settings: &Settings, reader: impl FnOnce(&Path, &str) -> Result<T, String>) -> Result<T, String> {
    let mut machine = Machine::new(&settings.proc);
    if let Some(source) = mounted(&machine.mounts(), &settings.mount_point) {
        if source != settings.device {
            return Err(format!("{source} is mounted on {}, not {}", settings.mount_point, settings.device));
        }
        return reader(&settings.data_path, "the mounted volume");
    }
    let volume = machine.volume(settings);
    if volume.role.is_empty() {
        return Err(format!("resource {} is not up", settings.resource));
    }
    let quiet = volume.connected().then(|| received(settings));
    if quiet.is_some() && (volume.role.as_str(), volume.peer_role.as_str(), volume.disk.as_str()) != ("Secondary", "Secondary", "UpToDate")
    {
        let Volume { connection, disk, peer_role, .. } = &volume;
        return Err(format!("it is {connection}, {disk}, and the peer is {peer_role}: it receives the peer's writes"));
    }
    if quiet.as_ref().is_some_and(String::is_empty) {
        return Err("DRBD's count of received data cannot be read, so a write by the peer would go unnoticed".to_owned());
    }
    let _lock = files::lock(&settings.run.join("view.lock"), Duration::from_secs(30)).ok_or("another view is open")?;
    let _until_it_is_closed = signals::Deferred::begin();
    let view = View { settings };
    view.close();
    let read = reader(&view.open()?, "a snapshot of the volume")?;
    let now = machine.volume(settings);
    match quiet {
        None if now.connected() => Err(format!("it became {} while it was read", now.connection)),
        Some(quiet) if now.role != "Secondary" || now.peer_role != "Secondary" || received(settings) != quiet => {
            Err("a side became Primary while it was read".to_owned())
        }
        _ => Ok(read),
    }
}

/// The lines of a program that begin so, without its warnings; `None` where there are none, or it fails.
fn answer(command: &mut Command, begins: fn(char) -> bool) -> Option<String> {
    let said = run(PATIENCE, command).ok()?;
    let lines: Vec<&str> = said.lines().filter(|line| line.starts_with(begins)).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// What this side has received from its peer: the same twice means that nothing was written between.
pub fn received(settings: &Settings) -> String {
    read_counter(settings, "nr:", "received:").unwrap_or_default()
}

/// DRBD's count of the data written to this side's disk, by this node or its peer. `None` if it cannot be read.
pub fn written(settings: &Settings) -> Option<String> {
    read_counter(settings, "dw:", "written:")
}

/// Reads one of DRBD's statistics counters, given its label in version 8 and in version 9.
fn read_counter(settings: &Settings, label_in_8: &str, label_in_9: &str) -> Option<String> {
    let text = fs::read_to_string(settings.proc.join("drbd")).ok()?;
    if crate::machine::drbd::is_nine(&text) {
        let mut status = Command::new("drbdsetup");
        let said = run(Duration::from_secs(5), status.args(["status", &settings.resource, "--verbose", "--statistics"])).ok()?;
        let counters: Vec<&str> = said.split_whitespace().filter(|word| word.starts_with(label_in_9)).collect();
        return (!counters.is_empty()).then(|| counters.join(" "));
    }
    let volume = format!("{}:", settings.minor);
    let mut lines = text.lines().skip_while(|line| !line.trim_start().starts_with(&volume)).skip(1);
    lines.next()?.split_whitespace().find(|word| word.starts_with(label_in_8)).map(str::to_owned)
}

/// The path of the block device under DRBD.
pub fn backing_device(settings: &Settings) -> Result<String, String> {
    let device = answer(Command::new("drbdadm").args(["sh-ll-dev", &settings.resource]), |sign| sign == '/');
    device.ok_or_else(|| "drbdadm names no backing device".to_owned())
}

/// Taken down with its end, and what a killed run left before its beginning.
struct View<'a> {
    settings: &'a Settings,
}

impl Drop for View<'_> {
    fn drop(&mut self) {
        self.close();
    }
}

impl View<'_> {
    fn open(&self) -> Result<PathBuf, String> {
        let Settings { run: at, var, mount_point, data_path, .. } = self.settings;
        let number = |sign: char| sign.is_ascii_digit();
        let lower = backing_device(self.settings)?;
        let size = answer(Command::new("blockdev").args(["--getsz", &lower]), number).ok_or_else(|| format!("{lower} cannot be read"))?;
        let table =
            answer(Command::new("dmsetup").args(["table", &lower]), number).ok_or_else(|| format!("{lower} is not a logical volume"))?;
        let kinds = table.lines().filter_map(|line| line.split(' ').nth(2));
        if let Some(kind) = kinds.into_iter().find(|kind| !matches!(*kind, "linear" | "striped")) {
            return Err(format!("{lower} has the type {kind}, which cannot be mapped a second time"));
        }
        for module in ["dm-snapshot", "loop"] {
            let _ = run(PATIENCE, Command::new("modprobe").args(["-q", module]));
        }
        let free = crate::start::release::free(var) >> 20;
        if free < ROOM {
            return Err(format!("{} has {free} MiB free, {ROOM} MiB are needed to read the volume", var.display()));
        }
        let changes = self.changes();
        File::create(&changes).and_then(|file| file.set_len(256 << 20)).map_err(|_| format!("{} cannot be written", var.display()))?;
        let device = run(PATIENCE, Command::new("losetup").args(["-f", "--show"]).arg(&changes))
            .map_err(|said| format!("no loop device: {said}"))?;
        let mapped = self.map(&table, &size, &device);
        // Both go by themselves with the mapping that uses them.
        let _ = run(PATIENCE, Command::new("losetup").args(["-d", &device]));
        let _ = fs::remove_file(&changes);
        mapped?;
        let directory = at.join("view");
        files::make_private(&directory).map_err(|e| e.to_string())?;
        let mut mount = Command::new("mount");
        mount.args(["-t", "xfs", "-o", "ro,nouuid,nodev,nosuid,noexec", &format!("/dev/mapper/{NAME}")]).arg(&directory);
        run(PATIENCE, &mut mount).map_err(|said| format!("the volume cannot be read: {said}"))?;
        let inside = data_path.strip_prefix(mount_point).unwrap_or(data_path);
        let inside = directory.join(inside);
        match fs::metadata(&inside) {
            Ok(found) if found.is_dir() => Ok(inside),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(format!("{} cannot be read: {error}", data_path.display())),
            _ => Err(format!("there is no {} on the volume", data_path.display())),
        }
    }

    fn changes(&self) -> PathBuf {
        self.settings.var.join("view.cow")
    }

    fn map(&self, table: &str, size: &str, device: &str) -> Result<(), String> {
        let snapshot = format!("0 {size} snapshot /dev/mapper/{BASE} {device} N 8");
        let words = |said: &str| format!("the volume cannot be mapped: {said}");
        // Of a volume with several pieces it has several lines, which only standard input takes.
        let mut base = Command::new("dmsetup");
        base.args(["create", "--readonly", BASE]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let made = base.spawn().and_then(|mut child| {
            // What it does not read it does not need.
            let _ = child.stdin.take().map(|mut input| writeln!(input, "{table}"));
            child.wait_with_output()
        });
        let made = made.map_err(|error| words(&error.to_string()))?;
        if !made.status.success() {
            return Err(words(String::from_utf8_lossy(&made.stderr).trim()));
        }
        run(PATIENCE, Command::new("dmsetup").args(["create", NAME, "--table", &snapshot])).map_err(|said| words(&said))?;
        run(PATIENCE, Command::new("dmsetup").arg("mknodes")).map_err(|said| words(&said)).map(drop)
    }

    fn close(&self) {
        let directory = self.settings.run.join("view");
        let machine = Machine::new(&self.settings.proc);
        for tries in 0.. {
            if mounted(&machine.mounts(), &directory.to_string_lossy()).is_none() {
                break;
            }
            if tries > 20 {
                return log(&format!("view: {} stays mounted", directory.display()));
            }
            if run(PATIENCE, Command::new("umount").arg(&directory)).is_err() {
                thread::sleep(Duration::from_millis(200));
            }
        }
        for name in [NAME, BASE] {
            let there = run(PATIENCE, Command::new("dmsetup").args(["info", name])).is_ok();
            if there && run(PATIENCE, Command::new("dmsetup").args(["remove", "--retry", name])).is_err() {
                log(&format!("view: {name} stays"));
            }
        }
        let _ = fs::remove_dir(&directory);
        let _ = fs::remove_file(self.changes());
    }
}
