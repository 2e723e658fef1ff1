//! The witness's verb `chunks`, which looks for newly created chunks on a chunkserver and changes
//! nothing. The entry point is [`answer_chunk_query`].
//!
//! The request's token lists chunk IDs, joined with ".". The response's token lists those of them
//! that a local disk has.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use failover_core::WitnessVerdict;

use super::{AuthenticatedRequest, EMPTY_FIELD, WitnessConfig, WitnessResponse};
use crate::host::files;

const INSTANCE_CFG: &str = "mfschunkserver.cfg";
const MAX_CHUNKS_PER_QUERY: usize = 16;
/// A chunk that was created just before a power cut may not have reached the disk, and masters ask
/// about the last two and a half minutes.
const MIN_UPTIME_SECONDS: f64 = 180.0;

/// Returns the response that lists those of the requested chunks that this chunkserver has. The
/// response is `no` if that cannot be determined with certainty.
pub(super) fn answer_chunk_query(
    settings: &WitnessConfig,
    request: &AuthenticatedRequest,
) -> WitnessResponse {
    let (found, log_entry) = match find_local_chunks(settings, request.token) {
        Ok(found) => (found, None),
        Err(reason) => (
            Vec::new(),
            Some(format!("cannot tell {} which new chunks are here: {reason}", request.node)),
        ),
    };
    let token = if found.is_empty() { EMPTY_FIELD.to_owned() } else { found.join(".") };
    let verdict =
        if log_entry.is_none() { WitnessVerdict::Granted } else { WitnessVerdict::Refused };
    WitnessResponse { verdict, holder: EMPTY_FIELD.to_owned(), token, revision: 0, log_entry }
}

/// Returns those of the chunks in `token` that exist on a local disk. Fails if the result would not
/// be certain, as shortly after a boot or with a disk that is not mounted.
fn find_local_chunks<'a>(settings: &WitnessConfig, token: &'a str) -> Result<Vec<&'a str>, String> {
    let uptime = files::read_first_line(&settings.path_or("UPTIME", "/proc/uptime"))
        .and_then(|line| line.split(' ').next()?.parse::<f64>().ok());
    if uptime.is_none_or(|uptime| uptime < MIN_UPTIME_SECONDS) {
        return Err("it started less than three minutes ago".to_owned());
    }
    let chunks: Vec<&str> = token.split('.').collect();
    if chunks.len() > MAX_CHUNKS_PER_QUERY
        || !chunks.iter().all(|chunk| is_uppercase_hex(chunk, 16))
    {
        return Err("these are not names of chunks".to_owned());
    }
    let disks = list_chunk_directories(settings)?;
    let found = search_disks(&disks, &chunks)?;
    // Search twice, because a chunk that is being moved between disks may be missed once.
    if found.is_empty() && disks.len() > 1 { search_disks(&disks, &chunks) } else { Ok(found) }
}

/// Returns those of `chunks` that have a file of version 1 in any directory of `disks`. A chunk
/// that was never written to has that version, so no directory needs to be listed.
fn search_disks<'a>(disks: &[Vec<PathBuf>], chunks: &[&'a str]) -> Result<Vec<&'a str>, String> {
    let mut found = Vec::new();
    for directory in disks.iter().flatten() {
        for chunk in chunks {
            let file = directory.join(format!("chunk_{chunk}_00000001.mfs"));
            match fs::symlink_metadata(&file) {
                Ok(_) => found.push(*chunk),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(format!("{}: {error}", file.display())),
            }
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Returns the chunk directories of each disk of this machine's chunkservers. Fails if the list of
/// disks is uncertain or empty, or if a disk is unusable.
fn list_chunk_directories(settings: &WitnessConfig) -> Result<Vec<Vec<PathBuf>>, String> {
    let list = settings.path_or("HDD_CFG", "/etc/mfs/mfshdd.cfg");
    let cfg = settings.path_or("CHUNKSERVER_CFG", "/etc/mfs/mfschunkserver.cfg");

    let mut disks = Vec::new();
    for directory in list_instance_directories(cfg.parent().unwrap_or(&cfg))? {
        disks.extend(disks_of_chunkserver(
            &directory.join(INSTANCE_CFG),
            &directory.join("mfshdd.cfg"),
        )?);
    }

    // A machine with instances needs no default chunkserver.
    if disks.is_empty() || cfg.try_exists().unwrap_or(true) {
        disks.extend(disks_of_chunkserver(&cfg, &list)?);
    }
    if disks.is_empty() { Err(format!("{} names no disk", list.display())) } else { Ok(disks) }
}

/// Returns the subdirectories of `parent` that hold the configuration of a chunkserver instance.
fn list_instance_directories(parent: &Path) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(parent).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| format!("cannot read {}: {error}", parent.display()))?;

    let directories = entries.iter().map(fs::DirEntry::path).filter(|path| path.is_dir());
    Ok(directories.filter(|path| path.join(INSTANCE_CFG).try_exists().unwrap_or(true)).collect())
}

/// Returns the chunk directories of each disk in `list`, which the configuration `cfg` must name.
fn disks_of_chunkserver(cfg: &Path, list: &Path) -> Result<Vec<Vec<PathBuf>>, String> {
    let list_name = list.display().to_string();
    let cfg_name = cfg.display();
    let read =
        |path: &Path| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let (Ok(lines), Ok(values)) = (read(list), read(cfg)) else {
        return Err(format!("cannot read {list_name} or {cfg_name}"));
    };

    let mut named = values.lines().filter_map(|line| line.trim().strip_prefix("HDD_CONF_FILENAME"));
    if named.any(|rest| rest.trim_start().strip_prefix('=').map(str::trim) != Some(&list_name)) {
        return Err(format!("{cfg_name} names another list of disks than {list_name}"));
    }

    lines
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(chunk_directories_of_disk)
        .collect()
}

/// Returns the chunk directories of the disk in one line of mfshdd.cfg, `[MARKS]PATH [LIMIT]`.
/// Fails unless the path looks like a mounted disk of a chunkserver.
fn chunk_directories_of_disk(line: &str) -> Result<Vec<PathBuf>, String> {
    let is_limit = |word: &str| {
        word.starts_with(|character: char| character.is_ascii_digit() || "-=.".contains(character))
            && !word.contains('/')
    };
    // A line that is misread names no disk, and is an error.
    let with_limit = line.rsplit_once([' ', '\t']).filter(|(_, last)| is_limit(last));
    let marked = with_limit.map_or(line, |(marked, _)| marked.trim_end());
    let disk = marked.trim_start_matches(['*', '<', '>', '~']);

    // A disk that is marked for removal gets neither new chunks nor directories.
    let is_marked_for_removal = marked.strip_suffix(disk).is_some_and(|marks| marks.contains('*'));
    let entries = fs::read_dir(disk).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = match entries {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(format!("{disk}: {error}"));
        }
        entries => entries.unwrap_or_default(),
    };

    let directories: Vec<PathBuf> = entries
        .iter()
        .filter(|entry| is_uppercase_hex(&entry.file_name().to_string_lossy(), 2))
        .map(|entry| entry.path())
        .collect();
    if Path::new(disk).join(".metaid").exists()
        && (is_marked_for_removal || directories.len() == 256)
    {
        return Ok(directories);
    }
    Err(format!("{} is not mounted, or not a disk of a chunkserver", disk.trim_end_matches('/')))
}

/// Returns whether `text` consists of exactly `digits` upper-case hexadecimal digits.
fn is_uppercase_hex(text: &str, digits: usize) -> bool {
    text.len() == digits
        && text.bytes().all(|character| matches!(character, b'0'..=b'9' | b'A'..=b'F'))
}
