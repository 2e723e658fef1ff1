//! The verb `chunks` changes nothing: on a chunkserver it looks for newly made chunks. Its token names them, joined with ".", and so does the
//! answer those that a disk here has.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{Answer, NONE, Question, Settings};
use crate::files;

const MOST: usize = 16;
/// What was made just before a power cut may not have been on the disk; masters ask of the last two and a half minutes.
const UP_FOR: f64 = 180.0;

pub(super) fn answer(settings: &Settings, question: &Question) -> Answer {
    let (found, note) = match find(settings, question.token) {
        Ok(found) => (found, None),
        Err(why) => (Vec::new(), Some(format!("cannot tell {} which new chunks are here: {why}", question.node))),
    };
    let token = if found.is_empty() { NONE.to_owned() } else { found.join(".") };
    Answer { yes: note.is_none(), holder: NONE.to_owned(), token, note }
}

/// Fails where that is not certain.
fn find<'a>(settings: &Settings, token: &'a str) -> Result<Vec<&'a str>, String> {
    let uptime = files::first_line(&settings.path("UPTIME", "/proc/uptime")).and_then(|line| line.split(' ').next()?.parse::<f64>().ok());
    if uptime.is_none_or(|uptime| uptime < UP_FOR) {
        return Err("it started less than three minutes ago".to_owned());
    }
    let chunks: Vec<&str> = token.split('.').collect();
    if chunks.len() > MOST || !chunks.iter().all(|chunk| is_hex(chunk, 16)) {
        return Err("these are not names of chunks".to_owned());
    }
    let disks = disks(settings)?;
    let found = on(&disks, &chunks)?;
    // One that is just being moved from disk to disk may be missed once.
    if found.is_empty() && disks.len() > 1 { on(&disks, &chunks) } else { Ok(found) }
}

/// One that was never written to has version 1, so that no directory need be read.
fn on<'a>(disks: &[Vec<PathBuf>], chunks: &[&'a str]) -> Result<Vec<&'a str>, String> {
    let mut found = Vec::new();
    for folder in disks.iter().flatten() {
        for chunk in chunks {
            let file = folder.join(format!("chunk_{chunk}_00000001.mfs"));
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

/// The folders of each disk of this chunkserver.
fn disks(settings: &Settings) -> Result<Vec<Vec<PathBuf>>, String> {
    let (list, cfg) = (settings.path("HDD_CFG", "/etc/mfs/mfshdd.cfg"), settings.path("CHUNKSERVER_CFG", "/etc/mfs/mfschunkserver.cfg"));
    let (list_name, cfg_name) = (list.display().to_string(), cfg.display());
    let read = |path: &Path| fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let (Ok(lines), Ok(values)) = (read(&list), read(&cfg)) else { return Err(format!("cannot read {list_name} or {cfg_name}")) };
    let mut named = values.lines().filter_map(|line| line.trim().strip_prefix("HDD_CONF_FILENAME"));
    if named.any(|rest| rest.trim_start().strip_prefix('=').map(str::trim) != Some(&list_name)) {
        return Err(format!("{cfg_name} names another list of disks than {list_name}"));
    }
    let disks = lines.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(folders);
    disks
        .collect::<Result<Vec<_>, _>>()
        .and_then(|disks| if disks.is_empty() { Err(format!("{list_name} names no disk")) } else { Ok(disks) })
}

/// Of a line of mfshdd.cfg: `[MARKS]PATH [LIMIT]`.
fn folders(line: &str) -> Result<Vec<PathBuf>, String> {
    let mut words = line.split_whitespace();
    let marked = words.next().unwrap_or_default();
    let disk = marked.trim_start_matches(['*', '<', '>', '~']);
    // One to be emptied never gets new chunks, nor folders.
    let emptied = marked.strip_suffix(disk).is_some_and(|marks| marks.contains('*'));
    // A path may not have a space in it: what follows is a limit, or something unknown.
    let known = words.next().is_none_or(|limit| limit.starts_with(|sign: char| sign.is_ascii_digit() || "-=.".contains(sign)))
        && words.next().is_none();
    let entries = fs::read_dir(disk).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = match entries {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(format!("{disk}: {error}")),
        entries => entries.unwrap_or_default(),
    };
    let folders: Vec<PathBuf> =
        entries.iter().filter(|entry| is_hex(&entry.file_name().to_string_lossy(), 2)).map(|entry| entry.path()).collect();
    if known && Path::new(disk).join(".metaid").exists() && (emptied || folders.len() == 256) {
        return Ok(folders);
    }
    Err(format!("{} is not mounted, or not a disk of a chunkserver", disk.trim_end_matches('/')))
}

fn is_hex(word: &str, digits: usize) -> bool {
    word.len() == digits && word.bytes().all(|sign| matches!(sign, b'0'..=b'9' | b'A'..=b'F'))
}
