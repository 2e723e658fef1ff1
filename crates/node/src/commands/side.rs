//! This side of a split brain: its state, its metadata and its newest changes. Nothing is changed.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use moosefs::metadata::{Kind, Metadata};

use super::report::{Report, or, yes_no};
use super::signs::Signs;
use super::{Done, now, print, saved};
use crate::keep::Files;
use crate::machine::Machine;
use crate::metadata::changes;
use crate::settings::Settings;
use crate::{program, view};

/// The newest changes that are shown; with them the other side's are compared.
const CHANGES: usize = 20_000;
/// KiB that must stay free beside a copy.
pub(super) const SPARE: u64 = 65_536;

pub(super) fn show(settings: &Settings) -> Done {
    let (files, volume, signs) = (Files::new(settings), Machine::new(&settings.proc).volume(settings), Signs::read(settings));
    let mut report = Report::default();
    report.say("node", &settings.node);
    report.say("time", jiff::Timestamp::now().as_second());
    report.say("role", or(&volume.role, "unknown"));
    report.say("connection", or(&volume.connection, "unknown"));
    report.say("disk", or(&volume.disk, "unknown"));
    report.say("peer_role", or(&volume.peer_role, "Unknown"));
    report.say("peer_disk", or(&volume.peer_disk, "DUnknown"));
    report.say("mounted", yes_no(signs.mounted));
    report.say("listening", yes_no(signs.listens));
    report.say("vip", yes_no(signs.address));
    report.say("hold", files.in_force("hold", now()).map(|(_, why)| why).unwrap_or_default());
    report.say("holding", yes_no(files.votes().is_some()));
    report.say("generation", generation(settings).unwrap_or_default());
    refusals().iter().for_each(|line| report.say("kernel", line));
    print(&report.0);
    let mut torn = false;
    let read = view::with(settings, |data, how| {
        print(&contents(settings, data, how)?);
        print_changes(data, &mut torn).map_err(|error| format!("its changelogs cannot be read: {error}"))
    });
    if let Err(why) = read {
        // Only in a line of its own mfsctl finds it.
        print(&format!("{}unread={}\n", if torn { "\n" } else { "" }, why.replace('\n', " ")));
    }
    Ok(())
}

/// Current, bitmap and two older identifiers: `A:B:C:D`.
pub(super) fn generation(settings: &Settings) -> Option<String> {
    let said = program::run(Duration::from_secs(5), Command::new("drbdadm").args(["get-gi", &settings.resource])).ok()?;
    let is_identifier = |word: &&str| word.len() == 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    said.split_whitespace().find_map(|word| {
        let identifiers: Vec<&str> = word.split(':').take_while(is_identifier).collect();
        Some(identifiers.get(..4)?.join(":"))
    })
}

/// The kernel's last words about refused connections. Its log may be larger than this program may be.
fn refusals() -> Vec<String> {
    let Ok(mut dmesg) = Command::new("dmesg").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn() else {
        return Vec::new();
    };
    let lines = dmesg.stdout.take().into_iter().flat_map(|said| BufReader::new(said).split(b'\n').map_while(Result::ok));
    let mut found: Vec<String> = lines.map(|line| String::from_utf8_lossy(&line).into_owned()).filter(|line| is_refusal(line)).collect();
    let _ = dmesg.wait();
    found.split_off(found.len().saturating_sub(5))
}

fn is_refusal(line: &str) -> bool {
    let reasons =
        ["disk size is too small", "Split-Brain detected", "Unrelated data", "unrelated data", "cram-hmac", "expected AuthChallenge"];
    // A line that broke off while they compared their secrets is no refusal: `failed, trying again`.
    line.contains("drbd") && (line.ends_with("Authentication of peer failed") || reasons.iter().any(|reason| line.contains(reason)))
}

/// The sorted names of the files in a directory. A listing that is incomplete is an error: a copy made from it would lack files.
pub(super) fn names(dir: &Path) -> Result<Vec<String>, String> {
    let unreadable = |path: &Path, error: io::Error| format!("{} cannot be read: {error}", path.display());
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| unreadable(dir, error))? {
        let entry = entry.map_err(|error| unreadable(dir, error))?;
        match fs::metadata(entry.path()) {
            Ok(found) if found.is_file() => names.extend(entry.file_name().into_string()),
            // A running master renames its files.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unreadable(&entry.path(), error)),
            _ => {}
        }
    }
    names.sort();
    Ok(names)
}

/// What a file, or a directory with all in it, takes on its disk.
pub(super) fn kib(path: &Path) -> u64 {
    let Ok(found) = fs::symlink_metadata(path) else { return 0 };
    let inside = found.is_dir().then(|| fs::read_dir(path).ok()).flatten();
    found.blocks().div_ceil(2) + inside.into_iter().flatten().flatten().map(|entry| kib(&entry.path())).sum::<u64>()
}

fn contents(settings: &Settings, data: &Path, how: &str) -> Result<String, String> {
    let mut report = Report::default();
    report.say("read", how);
    report.say("room", format!("{} {}", kib(data) + SPARE, saved::free_kib(&saved::home(settings))));
    for name in names(data)?.iter().filter(|name| matches!(Kind::of(name), Kind::Current | Kind::Back(_))) {
        let whole = File::open(data.join(name)).and_then(Metadata::read).ok().and_then(|file| Some((file.version()?, file.id())));
        match whole {
            Some((version, Some(id))) => report.say("metadata", format!("{name} {version} {id:016x}")),
            Some((version, None)) => report.say("metadata", format!("{name} {version} -")),
            None => report.say("metadata", format!("{name} - -")),
        }
    }
    Ok(report.0 + "@changes\n")
}

/// Oldest first. Only the ends of the changelogs are read: two days of changes may be a hundred gigabytes.
fn print_changes(data: &Path, torn: &mut bool) -> io::Result<()> {
    let (mut ends, mut wanted) = (Vec::new(), CHANGES);
    for log in changes::logs(data) {
        if wanted == 0 {
            break;
        }
        let file = File::open(&log.path)?;
        let size = file.metadata()?.len();
        let from = last_lines(&file, size, &mut wanted)?;
        ends.push((file, from, size));
    }
    let mut out = io::stdout().lock();
    for (mut file, from, size) in ends.into_iter().rev() {
        let mut last = [0];
        file.read_exact_at(&mut last, size.saturating_sub(1))?;
        file.seek(SeekFrom::Start(from))?;
        // The torn end of one must not swallow the first change of the next.
        if std::mem::replace(torn, true) {
            out.write_all(b"\n")?;
        }
        io::copy(&mut file.take(size - from), &mut out)?;
        *torn = last != *b"\n";
    }
    out.flush()
}

/// Where so many last lines of a file begin; `wanted` is left with how many it lacks.
fn last_lines(file: &File, size: u64, wanted: &mut usize) -> io::Result<u64> {
    // The last byte ends a line, whatever it is.
    let mut end = size.saturating_sub(1);
    while end > 0 {
        let from = end.saturating_sub(1 << 16);
        let mut piece = vec![0; usize::try_from(end - from).unwrap_or(0)];
        file.read_exact_at(&mut piece, from)?;
        for (at, _) in piece.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            *wanted -= 1;
            if *wanted == 0 {
                return Ok(from + at as u64 + 1);
            }
        }
        end = from;
    }
    *wanted -= 1;
    Ok(0)
}
