//! Reads this side's data directory without changing it. The entry point is
//! [`with_data_directory`].
//!
//! If the volume is mounted, that is the directory itself. Otherwise DRBD holds the logical volume,
//! and its device cannot be opened on a Secondary. So a second, read-only mapping of the same
//! blocks is created, with a snapshot on top whose writes go to a file, so that the file system's
//! journal can be replayed there. That needs no space in the volume group, and touches neither DRBD
//! nor LVM.
//!
//! The snapshot is valid only as long as nothing writes to the volume. For a connected Secondary,
//! that requires that its peer is Secondary too, and that nothing was received meanwhile.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use drbd_state::{DrbdDataState, DrbdResourceRole};
use node_files::ha::{self, LOST_TAIL_FILE};
use rustix::fs::{Mode, OFlags};

use crate::data::memory_commit::completion;
use crate::host::machine::drbd::DrbdResourceState;
use crate::host::machine::{LocalMachine, find_mount_source};
use crate::host::no_follow;
use crate::host::subprocess::run_with_timeout;
use crate::host::{files, signals};
use crate::settings::HaSettings;
use crate::{exit_code_for, log_failure, log_message};

const SNAPSHOT_MAPPING: &str = "mfs-ha-view";
const ORIGIN_MAPPING: &str = "mfs-ha-view-base";
/// The space that the replay of the file system's journal may take. With less, an intact volume
/// would look broken.
const REQUIRED_FREE_MIB: u64 = 16;
/// The timeout is long because the device mapper waits for udev, which is slow on a busy machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `view PROGRAM...`, which runs a program with the path of this side's data directory in
/// `VIEW`, for reading. `VIEW_HOW` describes where that directory comes from. With `--detached`
/// before the program, it also reads a volume that DRBD has not attached.
pub fn run_view(settings: &HaSettings, argv: impl Iterator<Item = OsString>) -> ExitCode {
    let mut argv = argv.peekable();
    let may_be_detached = argv.next_if(|argument| argument == "--detached").is_some();
    let Some(program) = argv.next() else { return log_failure("view: give a program", 64) };
    let mut reader = Command::new(&program);
    reader.args(argv);
    let run_reader = |directory: &Path, source: &str| {
        let exit_status = signals::with_signals_unblocked(|| {
            reader.env("VIEW", directory).env("VIEW_HOW", source).spawn()
        })
        .and_then(|mut child| child.wait());
        match exit_status {
            Ok(status) if status.success() => Ok(()),
            Ok(_) => Err("it cannot be read".to_owned()),
            Err(error) => Err(format!("{}: {error}", program.to_string_lossy())),
        }
    };

    exit_code_for(read_data_directory(settings, may_be_detached, run_reader), "view")
}

/// Returns whether DRBD is known not to use the backing volume.
pub fn is_detached(settings: &HaSettings) -> bool {
    let volume = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    let has_no_disk = !volume.is_up() || volume.disk == DrbdDataState::Diskless;

    // A failed query of DRBD looks like a resource that is down, but DRBD opens its disk exclusively.
    let open_exclusively = |device: String| {
        rustix::fs::open(device, OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC, Mode::empty())
    };
    has_no_disk && backing_device(settings).is_ok_and(|device| open_exclusively(device).is_ok())
}

/// Works like [`with_data_directory`]. A volume that `may_be_detached` is read even if DRBD has not
/// attached it.
pub fn read_data_directory<T>(
    settings: &HaSettings,
    may_be_detached: bool,
    reader: impl FnOnce(&Path, &str) -> Result<T, String>,
) -> Result<T, String> {
    if !may_be_detached || !is_detached(settings) {
        return with_data_directory(settings, reader);
    }

    let read = with_snapshot(settings, reader)?;
    is_detached(settings).then_some(read).ok_or("DRBD attached it while it was read".to_owned())
}

/// Calls `reader` with the data directory in a temporary snapshot of the backing volume.
fn with_snapshot<T>(
    settings: &HaSettings,
    reader: impl FnOnce(&Path, &str) -> Result<T, String>,
) -> Result<T, String> {
    // The directory is missing if the HA agent has not run since the boot.
    let _ = fs::create_dir_all(&settings.run_dir);
    let _lock = files::acquire_lock_file(&settings.path_of(ha::VIEW_LOCK), Duration::from_secs(30))
        .ok_or("another view is open")?;
    let _until_it_is_closed = signals::DeferredSignals::begin();

    let snapshot = VolumeSnapshot { settings };
    snapshot.unmount_and_remove();
    let data = snapshot.create_and_mount()?;
    add_tail_to_snapshot(settings, &data)
        .map_err(|error| format!("the last changes of memory commit cannot be added: {error}"))?;
    reader(&data, "a snapshot of the volume")
}

/// Completes the changelog in the mounted snapshot, or leaves [`LOST_TAIL_FILE`] beside it.
fn add_tail_to_snapshot(settings: &HaSettings, data: &Path) -> io::Result<()> {
    let root = settings.path_of(ha::VIEW_MOUNT);
    let Some(session) = completion::find_open_session(&root, data)? else { return Ok(()) };
    let remount = |mode: &str| {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,{mode},nodev,nosuid,noexec")]).arg(&root);
        run_with_timeout(COMMAND_TIMEOUT, &mut mount).map(drop).map_err(io::Error::other)
    };

    remount("rw")?;
    if !completion::complete_changelog(settings, data, session)? {
        no_follow::create(&data.join(LOST_TAIL_FILE))?;
    }
    remount("ro")
}

/// Calls `reader` with this side's data directory and a description of its source, and returns the
/// result. The source is the mounted volume, or else a temporary snapshot.
///
/// # Errors
/// Why the directory cannot be read, or why what was read is invalid because the volume may have
/// changed meanwhile.
pub fn with_data_directory<T>(
    settings: &HaSettings,
    reader: impl FnOnce(&Path, &str) -> Result<T, String>,
) -> Result<T, String> {
    let mut machine = LocalMachine::new(&settings.proc);
    if let Some(source) = find_mount_source(&machine.read_mount_table(), &settings.mount_point) {
        if source != settings.device {
            return Err(format!(
                "{source} is mounted on {}, not {}",
                settings.mount_point, settings.device
            ));
        }
        if settings.path_of(ha::QUORUM_WAIT).exists() {
            return Err("this master waits for a quorum, and its volume is suspended".to_owned());
        }
        return reader(&settings.data_path, "the mounted volume");
    }

    let volume = machine.read_drbd_state(settings);
    if !volume.is_up() {
        return Err(format!("resource {} is not up", settings.resource));
    }

    let received_before = volume.may_be_connected().then(|| received_counter(settings));
    let is_idle = volume.is_secondary()
        && volume.peer_role == DrbdResourceRole::Secondary
        && volume.disk == DrbdDataState::UpToDate;
    if received_before.is_some() && !is_idle {
        let DrbdResourceState { connection, disk, peer_role, .. } = &volume;
        return Err(format!(
            "it is {connection}, {disk}, and the peer is {peer_role}: it receives the peer's writes"
        ));
    }

    if received_before.as_ref().is_some_and(String::is_empty) {
        return Err(
            "DRBD's count of received data cannot be read, so a write by the peer would go \
             unnoticed"
                .to_owned(),
        );
    }

    let read = with_snapshot(settings, reader)?;
    let volume_after = machine.read_drbd_state(settings);
    match received_before {
        None if volume_after.may_be_connected() => {
            Err(format!("it became {} while it was read", volume_after.connection))
        }
        Some(received_before)
            if !volume_after.is_secondary()
                || volume_after.peer_role != DrbdResourceRole::Secondary
                || received_counter(settings) != received_before =>
        {
            Err("a side became Primary while it was read".to_owned())
        }
        _ => Ok(read),
    }
}

/// Runs a program and returns the lines of its output whose first character matches, which filters
/// out warnings. Returns `None` if it fails or no line matches.
fn capture_matching_lines(
    command: &mut Command,
    is_first_character: fn(char) -> bool,
) -> Option<String> {
    let output = run_with_timeout(COMMAND_TIMEOUT, command).ok()?;
    let lines: Vec<&str> =
        output.lines().filter(|line| line.starts_with(is_first_character)).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Returns DRBD's count of the data received from the peer, or an empty string if it cannot be
/// read. Two equal values prove that the peer wrote nothing in between.
pub fn received_counter(settings: &HaSettings) -> String {
    read_drbd_counter(settings, "nr:", "received:").unwrap_or_default()
}

/// Returns DRBD's count of the data written to this side's disk, by this node or its peer. Returns
/// `None` if it cannot be read.
pub fn written_counter(settings: &HaSettings) -> Option<String> {
    read_drbd_counter(settings, "dw:", "written:")
}

/// Reads one of DRBD's statistics counters, given its label in version 8 and in version 9.
fn read_drbd_counter(settings: &HaSettings, label_in_8: &str, label_in_9: &str) -> Option<String> {
    let text = fs::read_to_string(settings.proc.join("drbd")).ok()?;
    if crate::host::machine::drbd::is_drbd9(&text) {
        let mut status = Command::new("drbdsetup");
        let output = run_with_timeout(
            Duration::from_secs(5),
            status.args(["status", &settings.resource, "--verbose", "--statistics"]),
        )
        .ok()?;
        let counters: Vec<&str> =
            output.split_whitespace().filter(|word| word.starts_with(label_in_9)).collect();
        return (!counters.is_empty()).then(|| counters.join(" "));
    }
    let volume = format!("{}:", settings.minor);
    let mut lines = text.lines().skip_while(|line| !line.trim_start().starts_with(&volume)).skip(1);
    lines.next()?.split_whitespace().find(|word| word.starts_with(label_in_8)).map(str::to_owned)
}

/// Returns the path of the block device under DRBD.
pub fn backing_device(settings: &HaSettings) -> Result<String, String> {
    let device = capture_matching_lines(
        Command::new("drbdadm").args(["sh-ll-dev", &settings.resource]),
        |character| character == '/',
    );
    device.ok_or_else(|| "drbdadm names no backing device".to_owned())
}

/// A temporary read-only snapshot of DRBD's backing volume. It is removed on drop; leftovers of a
/// killed run are removed first.
struct VolumeSnapshot<'a> {
    settings: &'a HaSettings,
}

impl Drop for VolumeSnapshot<'_> {
    fn drop(&mut self) {
        self.unmount_and_remove();
    }
}

impl VolumeSnapshot<'_> {
    /// Creates the snapshot, mounts it read-only, and returns the path of the data directory in it.
    fn create_and_mount(&self) -> Result<PathBuf, String> {
        let HaSettings { var_dir: var, mount_point, data_path, .. } = self.settings;
        let is_digit = |character: char| character.is_ascii_digit();
        let backing = backing_device(self.settings)?;
        let size =
            capture_matching_lines(Command::new("blockdev").args(["--getsz", &backing]), is_digit)
                .ok_or_else(|| format!("{backing} cannot be read"))?;
        let table =
            capture_matching_lines(Command::new("dmsetup").args(["table", &backing]), is_digit)
                .ok_or_else(|| format!("{backing} is not a logical volume"))?;
        let kinds = table.lines().filter_map(|line| line.split(' ').nth(2));

        if let Some(kind) = kinds.into_iter().find(|kind| !matches!(*kind, "linear" | "striped")) {
            return Err(format!(
                "{backing} has the type {kind}, which cannot be mapped a second time"
            ));
        }
        for module in ["dm-snapshot", "loop"] {
            let _ =
                run_with_timeout(COMMAND_TIMEOUT, Command::new("modprobe").args(["-q", module]));
        }

        let free = crate::data::start::release::free_bytes(var) >> 20;
        if free < REQUIRED_FREE_MIB {
            return Err(format!(
                "{} has {free} MiB free, {REQUIRED_FREE_MIB} MiB are needed to read the volume",
                var.display()
            ));
        }

        let cow_file = self.cow_file_path();
        File::create(&cow_file)
            .and_then(|file| file.set_len(256 << 20))
            .map_err(|_| format!("{} cannot be written", var.display()))?;

        let device = run_with_timeout(
            COMMAND_TIMEOUT,
            Command::new("losetup").args(["-f", "--show"]).arg(&cow_file),
        )
        .map_err(|output| format!("no loop device: {output}"))?;
        let mapped = self.create_mappings(&table, &size, &device);

        // The loop device and its file disappear together with the mapping that uses them.
        let _ = run_with_timeout(COMMAND_TIMEOUT, Command::new("losetup").args(["-d", &device]));
        let _ = fs::remove_file(&cow_file);
        mapped?;

        let directory = self.settings.path_of(ha::VIEW_MOUNT);
        files::create_private_directory(&directory).map_err(|e| e.to_string())?;
        let mut mount = Command::new("mount");
        mount
            .args([
                "-t",
                "xfs",
                "-o",
                "ro,nouuid,nodev,nosuid,noexec",
                &format!("/dev/mapper/{SNAPSHOT_MAPPING}"),
            ])
            .arg(&directory);
        run_with_timeout(COMMAND_TIMEOUT, &mut mount)
            .map_err(|output| format!("the volume cannot be read: {output}"))?;

        let inside = data_path.strip_prefix(mount_point).unwrap_or(data_path);
        let inside = directory.join(inside);
        match fs::metadata(&inside) {
            Ok(metadata) if metadata.is_dir() => Ok(inside),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(format!("{} cannot be read: {error}", data_path.display()))
            }
            _ => Err(format!("there is no {} on the volume", data_path.display())),
        }
    }

    /// Returns the path of the copy-on-write file, which receives the writes to the snapshot.
    fn cow_file_path(&self) -> PathBuf {
        self.settings.path_of(ha::VIEW_CHANGES)
    }

    /// Creates a read-only device mapper copy of the backing volume from its `table`, and a
    /// snapshot on top of it that writes to `cow_device`.
    fn create_mappings(&self, table: &str, sectors: &str, cow_device: &str) -> Result<(), String> {
        let snapshot =
            format!("0 {sectors} snapshot /dev/mapper/{ORIGIN_MAPPING} {cow_device} N 8");
        let mapping_error = |output: &str| format!("the volume cannot be mapped: {output}");

        // The table of a volume with several segments has several lines, which dmsetup accepts only
        // on standard input.
        let mut base = Command::new("dmsetup");
        base.args(["create", "--readonly", ORIGIN_MAPPING])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());

        let result = base.spawn().and_then(|mut child| {
            // A write error is harmless: dmsetup does not need what it does not read.
            let _ = child.stdin.take().map(|mut input| writeln!(input, "{table}"));
            child.wait_with_output()
        });
        let result = result.map_err(|error| mapping_error(&error.to_string()))?;
        if !result.status.success() {
            return Err(mapping_error(String::from_utf8_lossy(&result.stderr).trim()));
        }

        run_with_timeout(
            COMMAND_TIMEOUT,
            Command::new("dmsetup").args(["create", SNAPSHOT_MAPPING, "--table", &snapshot]),
        )
        .map_err(|output| mapping_error(&output))?;
        run_with_timeout(COMMAND_TIMEOUT, Command::new("dmsetup").arg("mknodes"))
            .map_err(|output| mapping_error(&output))
            .map(drop)
    }

    /// Unmounts the snapshot, and removes its mappings and files, as far as they exist. What cannot
    /// be unmounted or unmapped is logged.
    fn unmount_and_remove(&self) {
        let directory = self.settings.path_of(ha::VIEW_MOUNT);
        let machine = LocalMachine::new(&self.settings.proc);
        for tries in 0.. {
            if find_mount_source(&machine.read_mount_table(), &directory.to_string_lossy())
                .is_none()
            {
                break;
            }
            if tries > 20 {
                return log_message(&format!("view: {} stays mounted", directory.display()));
            }
            if run_with_timeout(COMMAND_TIMEOUT, Command::new("umount").arg(&directory)).is_err() {
                thread::sleep(Duration::from_millis(200));
            }
        }

        for name in [SNAPSHOT_MAPPING, ORIGIN_MAPPING] {
            let exists =
                run_with_timeout(COMMAND_TIMEOUT, Command::new("dmsetup").args(["info", name]))
                    .is_ok();
            if exists
                && run_with_timeout(
                    COMMAND_TIMEOUT,
                    Command::new("dmsetup").args(["remove", "--retry", name]),
                )
                .is_err()
            {
                log_message(&format!("view: {name} stays"));
            }
        }

        let _ = fs::remove_dir(&directory);
        let _ = fs::remove_file(self.cow_file_path());
    }
}
