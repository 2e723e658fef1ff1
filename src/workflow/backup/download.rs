//! Downloads a consistent set of the files from which a node's metadata directory can be restored. The entry point is
//! [`download_metadata`].
//!
//! A process on the node pins the files by holding them open. On the hour, `metadata.mfs.back` is replaced and the changelogs are renamed,
//! so a name could otherwise refer to another file in the middle of the copy. Pinning needs no space on the metadata volume and leaves
//! nothing there. The copy is validated locally, and repeated if it has a gap.

use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use moosefs::metadata::{self, ChangelogTail, FileSummary, MetadataDirectory, MetadataDirectoryEntry, MetadataFileKind, RestoreCandidate};
use remote::{CommandRequest, Transport, shell, transfer};

use crate::archive::{self, BackupStore, PartialBackup};
use crate::engine::program;
use crate::fact::metadata_dir;

/// Maximum number of attempts if the copy has a gap or is behind the master.
const MAX_ATTEMPTS: usize = 4;
/// Timeout for reading the changelogs on the node.
const SCAN_TIMEOUT: Duration = Duration::from_secs(1800);
const PIN_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-metadata/pin.sh");

/// The directory to download, and the requirements that the copy must meet.
#[derive(Debug, Clone)]
pub struct DownloadSpec {
    pub dir: String,
    /// The file system's id, if it is known.
    pub id: Option<u64>,
    /// The metadata version that the copy must reach, if it is known.
    pub min_version: Option<u64>,
}

/// The result of downloading a metadata directory.
#[derive(Debug, Clone)]
pub struct CopiedMetadata {
    /// The files that a restore would use, and the version that they reach.
    pub best: RestoreCandidate,
    /// Reasons why the copy is degraded; empty if it is sound.
    pub degraded: Vec<String>,
    /// The size of the copied files.
    pub bytes: u64,
}

/// Opens a new connection to the node. Each attempt has its own, and closing it releases the pinned files.
pub type ConnectFn<'a> = dyn FnMut() -> Result<Box<dyn Transport>, String> + 'a;
/// Receives the bytes downloaded so far and the total. An error aborts the download.
pub type DownloadProgressFn<'a> = dyn FnMut(u64, u64) -> Result<(), String> + 'a;

/// A file that is held open on the node, and readable there at a path below `/proc`.
#[derive(Debug, PartialEq, Eq)]
struct PinnedFile {
    path: String,
    size: u64,
    name: String,
}

/// Reads the metadata files and changelogs of `dir` on a node and returns their description. The node program is installed if necessary;
/// nothing else is changed.
pub fn scan_metadata_directory(transport: &mut dyn Transport, dir: &str) -> Result<MetadataDirectory, String> {
    program::ensure_node_program(transport).map_err(|e| e.to_string())?;
    let probe = metadata_dir::metadata_dir_probe(dir);
    let output = transport.run(&CommandRequest::script(&probe.script).with_timeout(SCAN_TIMEOUT)).map_err(|e| e.to_string())?;
    if !output.success() {
        return Err(format!("{dir} cannot be read: {}", output.stderr_text().trim()));
    }
    metadata_dir::parse_metadata_dir(dir, &output.stdout_text()).map_err(|e| e.to_string())
}

/// Copies the metadata into an unfinished backup of `store`, and retries while the copy is degraded.
///
/// A usable copy is kept until one that is at least as good replaces it, so a failed retry never costs the backup.
pub fn download_metadata(
    connect: &mut ConnectFn,
    spec: &DownloadSpec,
    store: &BackupStore,
    free_bytes: u64,
    progress: &mut DownloadProgressFn,
) -> Result<(PartialBackup, CopiedMetadata), String> {
    let mut usable: Option<(PartialBackup, CopiedMetadata)> = None;
    // The defects of the latest attempt's copy, or why it made none.
    let mut latest: Result<Vec<String>, String> = Err("not tried".to_owned());
    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            // After a second the changelog has been flushed, and a rotation is complete.
            thread::sleep(Duration::from_millis(1200));
        }
        let free_space = free_bytes.saturating_sub(usable.as_ref().map_or(0, |(_, copy)| copy.bytes));
        let attempted = store.begin_backup().map_err(|e| e.to_string()).and_then(|partial| {
            let copied = attempt_download(connect()?.as_mut(), spec, &partial, free_space, progress)?;
            Ok(copied.map(|copy| (partial, copy)))
        });
        let outcome = match attempted {
            Ok(Ok((partial, copy))) => {
                let defects = copy.degraded.clone();
                if defects.is_empty() || usable.as_ref().is_none_or(|(_, earlier)| copy.best.next_version >= earlier.best.next_version) {
                    usable = Some((partial, copy));
                }
                Ok(defects)
            }
            Ok(Err(reason)) => Err(reason),
            Err(fatal) => {
                latest = Err(fatal);
                break;
            }
        };
        // A problem that recurs unchanged is not a race, so another attempt would not help.
        let settled = outcome.as_ref().is_ok_and(Vec::is_empty) || outcome == latest;
        latest = outcome;
        if settled {
            break;
        }
    }
    let Some((partial, mut copy)) = usable else { return Err(latest.err().unwrap_or_default()) };
    copy.degraded.extend(latest.err().map(|reason| format!("an attempt at a better copy failed: {reason}")));
    Ok((partial, copy))
}

/// Makes one attempt: scans the directory, pins and downloads the needed files, and validates the copy. The inner error may disappear on a
/// retry; the outer one cannot.
fn attempt_download(
    transport: &mut dyn Transport,
    spec: &DownloadSpec,
    partial: &PartialBackup,
    free_bytes: u64,
    progress: &mut DownloadProgressFn,
) -> Result<Result<CopiedMetadata, String>, String> {
    let remote_dir = scan_metadata_directory(transport, &spec.dir)?;
    let Some((_, best)) = metadata::best_restore_source(std::slice::from_ref(&remote_dir), spec.id) else {
        return Ok(Err(explain_missing_metadata(&remote_dir, spec)));
    };
    let pinned = select_needed_files(pin_files(transport, &spec.dir)?, &best);
    let total = pinned.iter().map(|p| p.size).sum();
    if total > free_bytes {
        return Err(format!(
            "{total} bytes are to be copied, but only {free_bytes} are free here; delete old backups yourself: --keep does so after a new one"
        ));
    }
    let mut done = 0;
    let mut written = Vec::new();
    for file in &pinned {
        let mut copy = partial.create_file(&file.name).map_err(|e| e.to_string())?;
        let path = partial.path().join(&file.name);
        transfer::download_file(transport, &file.path, file.size, &mut |piece| {
            copy.write_all(piece).map_err(|e| format!("{}: {e}", path.display()))?;
            done += piece.len() as u64;
            progress(done, total)
        })
        .map_err(|e| e.to_string())?;
        written.push((copy, path));
    }
    // A full network share may report the error only on the descriptor that wrote, and SMB cannot sync a read-only one.
    for (copy, path) in written {
        copy.sync_all().map_err(|e| format!("{}: {e}", path.display()))?;
    }
    validate_and_trim_copy(spec, partial.path()).map_err(|e| format!("{}: {e}", partial.path().display()))
}

/// Explains why a directory has no usable metadata: it belongs to another file system, is incomplete, or does not exist.
fn explain_missing_metadata(directory: &MetadataDirectory, spec: &DownloadSpec) -> String {
    match directory.best_candidate() {
        Some(other) => format!("{}: it holds metadata of another file system (id {:016x})", spec.dir, other.id.unwrap_or(0)),
        None if directory.present => format!("{}: it has no complete metadata", spec.dir),
        None => format!("{}: there is no such directory", spec.dir),
    }
}

/// Starts a process on the node that holds the metadata files and changelogs of `dir` open as long as the connection lasts, and returns
/// these files.
fn pin_files(transport: &mut dyn Transport, dir: &str) -> Result<Vec<PinnedFile>, String> {
    let script = format!("set -- {}\n{PIN_SCRIPT}", shell::shell_quote(dir));
    let line = transport
        .start_held_command(&CommandRequest::new(["bash", "-c", &script]).with_timeout(Duration::from_secs(60)))
        .map_err(|e| e.to_string())?;
    parse_pinned_files(&line).ok_or_else(|| format!("the files of {dir} cannot be held open: {line}"))
}

/// Parses the pinning process's line `PID FD:SIZE:NAME ...`. Returns `None` if it is malformed or has an unsafe file name.
fn parse_pinned_files(line: &str) -> Option<Vec<PinnedFile>> {
    let mut fields = line.split(' ');
    let pid: u32 = fields.next()?.parse().ok()?;
    let file = |field: &str| {
        let mut parts = field.splitn(3, ':');
        let (fd, size, name) = (parts.next()?.parse::<u32>().ok()?, parts.next()?.parse().ok()?, parts.next()?);
        let plain = archive::is_safe_file_name(name) && !name.starts_with('.');
        plain.then(|| PinnedFile { path: format!("/proc/{pid}/fd/{fd}"), size, name: name.to_owned() })
    };
    fields.map(file).collect()
}

/// Selects the pinned files to download: the base metadata file and the changelogs that `best` needs. One older changelog is included,
/// because each gets the next number on the hour.
fn select_needed_files(pinned: Vec<PinnedFile>, best: &RestoreCandidate) -> Vec<PinnedFile> {
    let number = |name: &str| match MetadataFileKind::from_name(name) {
        MetadataFileKind::Changelog(n) => Some((0, n)),
        MetadataFileKind::MetaloggerChangelog(n) => Some((1, n)),
        MetadataFileKind::MetaloggerChangelogBack(n) => Some((2, n)),
        _ => None,
    };
    let oldest = |family: u8| best.changelogs.iter().filter_map(|name| number(name)).filter(|(f, _)| *f == family).map(|(_, n)| n).max();
    let is_needed = |name: &str| match number(name) {
        Some((family, n)) => n <= oldest(family).map_or(0, |n| n.saturating_add(1)),
        None => name == best.base || MetadataFileKind::from_name(name) == MetadataFileKind::Back(0),
    };
    pinned.into_iter().filter(|p| is_needed(&p.name)).collect()
}

/// Validates a downloaded copy, and deletes the files that a restore does not need. The inner error means that the copy has no usable
/// metadata.
///
/// An incomplete last line of a changelog is cut off, because mfsmaster would silently skip the whole file.
fn validate_and_trim_copy(spec: &DownloadSpec, copy_dir: &Path) -> std::io::Result<Result<CopiedMetadata, String>> {
    let mut local_dir = archive::read_metadata_directory(copy_dir)?;
    for file in &mut local_dir.files {
        if let FileSummary::Changelog(log) = &mut file.content
            && log.tail != ChangelogTail::Clean
        {
            let torn = std::fs::OpenOptions::new().write(true).open(copy_dir.join(&file.name))?;
            torn.set_len(log.valid_length)?;
            torn.sync_all()?;
            (file.size, log.tail) = (log.valid_length, ChangelogTail::Clean);
        }
    }
    let Some((_, best)) = metadata::best_restore_source(std::slice::from_ref(&local_dir), spec.id) else {
        return Ok(Err(explain_missing_metadata(&local_dir, spec)));
    };
    let (kept, dropped): (Vec<MetadataDirectoryEntry>, Vec<MetadataDirectoryEntry>) =
        local_dir.files.into_iter().partition(|f| f.name == best.base || best.changelogs.contains(&f.name));
    local_dir.files = kept;
    for file in dropped {
        std::fs::remove_file(copy_dir.join(&file.name))?;
    }
    let mut degraded = Vec::new();
    if let Some(missing) = best.missing {
        degraded.push(format!("changes {missing} are missing: a restore ends before them, at version {}", best.next_version));
    }
    for name in &best.doubtful {
        degraded.push(format!("{name} is damaged inside: a restore may refuse it"));
    }
    for (first, second, range) in archive::find_conflicting_changelogs(&local_dir, best.version)? {
        degraded.push(format!("{first} and {second} disagree about changes {range}: one of them followed another master"));
    }
    if let Some(version) = spec.min_version.filter(|version| best.next_version < *version) {
        degraded.push(format!("it reaches version {}, {} behind the master's {version}", best.next_version, version - best.next_version));
    }
    Ok(Ok(CopiedMetadata { best, degraded, bytes: local_dir.files.iter().map(|file| file.size).sum() }))
}

#[cfg(test)]
#[path = "bring_tests.rs"]
mod tests;
