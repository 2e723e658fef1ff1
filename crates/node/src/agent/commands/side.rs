//! `mfs-ha side`: shows this side of a split brain, with its state, its metadata and its newest
//! changes. The entry point is [`run_side`]. Nothing is changed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};

use moosefs::metadata::{MetadataFileKind, MetadataSummary};
use node_files::ha;

use super::local_state::LocalServiceState;
use super::report::{KeyValueReport, format_yes_no};
use super::saved::{self, SPARE_KIB, disk_usage_kib, list_file_names, read_generation_identifiers};
use super::{CommandResult, print_text, uptime_seconds};
use crate::data::metadata::changes;
use crate::data::volume_view;
use crate::host::machine::LocalMachine;
use crate::settings::HaSettings;
use crate::state::state_files::StateFiles;

/// The number of newest changes that are printed. mfsctl compares them with those of the other
/// side.
const MAX_CHANGES_SHOWN: usize = 20_000;

/// Runs `side`, which prints this node's state, its DRBD generations, its metadata files and its
/// newest changes. A volume that cannot be read is reported as `unread=REASON`, and is no failure.
/// A volume that `may_be_detached` need not be attached to DRBD.
pub(super) fn run_side(settings: &HaSettings, may_be_detached: bool) -> CommandResult {
    let files = StateFiles::new(settings);
    let volume = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    let local_state = LocalServiceState::read(settings);
    let mut report = KeyValueReport::default();
    report.add("node", &settings.node);
    report.add("time", jiff::Timestamp::now().as_second());
    report.add("role", volume.role.name_or("unknown"));
    report.add("connection", volume.connection.name_or("unknown"));
    report.add("disk", volume.disk.name_or("unknown"));
    report.add("peer_role", volume.peer_role_name());
    report.add("peer_disk", volume.peer_disk_name());
    report.add("mounted", format_yes_no(local_state.mounted));
    report.add("listening", format_yes_no(local_state.listening));
    report.add("vip", format_yes_no(local_state.has_vip));
    report.add(
        "hold",
        files
            .active_timer(ha::HOLD, uptime_seconds())
            .map(|(_, reason)| reason)
            .unwrap_or_default(),
    );
    report.add("holding", format_yes_no(files.held_votes().is_some()));
    report.add("generation", read_generation_identifiers(settings).unwrap_or_default());
    recent_connection_refusals().iter().for_each(|line| report.add("kernel", line));
    print_text(&report.0);

    let mut torn = false;
    let read = volume_view::read_data_directory(settings, may_be_detached, |data, source| {
        print_text(&render_data_directory(settings, data, source)?);
        print_changes(data, &mut torn)
            .map_err(|error| format!("its changelogs cannot be read: {error}"))
    });
    if let Err(reason) = read {
        // mfsctl finds this key only at the beginning of a line.
        print_text(&format!(
            "{}unread={}\n",
            if torn { "\n" } else { "" },
            reason.replace('\n', " ")
        ));
    }
    Ok(())
}

/// Returns the last five lines of the kernel log in which DRBD refused a connection. The log is
/// streamed, because it may be larger than this program's memory limit.
fn recent_connection_refusals() -> Vec<String> {
    let Ok(mut dmesg) = Command::new("dmesg")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
    else {
        return Vec::new();
    };

    let lines = dmesg
        .stdout
        .take()
        .into_iter()
        .flat_map(|stdout| BufReader::new(stdout).split(b'\n').map_while(Result::ok));
    let mut refusals: Vec<String> = lines
        .map(|line| String::from_utf8_lossy(&line).into_owned())
        .filter(|line| is_connection_refusal(line))
        .collect();
    let _ = dmesg.wait();
    refusals.split_off(refusals.len().saturating_sub(5))
}

/// Returns whether a line of the kernel log reports that DRBD refused its peer, for example because
/// of a split brain or a wrong secret.
fn is_connection_refusal(line: &str) -> bool {
    let reasons = [
        "disk size is too small",
        "Split-Brain detected",
        "Unrelated data",
        "unrelated data",
        "cram-hmac",
        "expected AuthChallenge",
    ];
    // A connection that broke during authentication is no refusal. Its line ends with
    // `failed, trying again`.
    line.contains("drbd")
        && (line.ends_with("Authentication of peer failed")
            || reasons.iter().any(|reason| line.contains(reason)))
}

/// Returns the report lines about the directory `data`: its `source`, the space for a copy, and the
/// version and ID of each metadata file. The last line is `@changes`.
fn render_data_directory(
    settings: &HaSettings,
    data: &Path,
    source: &str,
) -> Result<String, String> {
    let mut report = KeyValueReport::default();
    report.add("read", source);
    report.add("mount_token", read_mount_token(settings, data));
    report.add(
        "room",
        format!(
            "{} {}",
            disk_usage_kib(data) + SPARE_KIB,
            saved::free_kib(&saved::copies_directory(settings))
        ),
    );
    for name in list_file_names(data)?.iter().filter(|name| {
        matches!(
            MetadataFileKind::from_name(name),
            MetadataFileKind::Current | MetadataFileKind::Back(_)
        )
    }) {
        let header = File::open(data.join(name))
            .and_then(MetadataSummary::read)
            .ok()
            .and_then(|file| Some((file.version()?, file.file_system_id())));
        match header {
            Some((version, Some(id))) => {
                report.add("metadata", format!("{name} {version} {id:016x}"))
            }
            Some((version, None)) => report.add("metadata", format!("{name} {version} -")),
            None => report.add("metadata", format!("{name} - -")),
        }
    }
    Ok(report.0 + "@changes\n")
}

/// Returns the mount token on the volume that has the directory `data`, or `-` if it has none.
fn read_mount_token(settings: &HaSettings, data: &Path) -> String {
    let mount_point = Path::new(&settings.mount_point);
    let depth = settings.data_path.components().count() - mount_point.components().count();
    let token = ha::MOUNT_TOKEN.path.trim_start_matches("**/");

    let path = data.ancestors().nth(depth).unwrap_or(data).join(token);
    crate::host::files::read_first_line(&path).unwrap_or_else(|| "-".to_owned())
}

/// Prints the newest [`MAX_CHANGES_SHOWN`] changes, oldest first. Afterwards `torn` is true if the
/// output may end within a line.
///
/// Only the ends of the changelogs are read, because two days of changes may be a hundred
/// gigabytes.
fn print_changes(data: &Path, torn: &mut bool) -> io::Result<()> {
    let mut ends = Vec::new();
    let mut remaining = MAX_CHANGES_SHOWN;
    for log in changes::list_changelogs(data) {
        if remaining == 0 {
            break;
        }
        let file = File::open(&log.path)?;
        let size = file.metadata()?.len();
        let from = find_start_of_last_lines(&file, size, &mut remaining)?;
        ends.push((file, from, size));
    }

    let mut out = io::stdout().lock();
    for (mut file, from, size) in ends.into_iter().rev() {
        let mut last = [0];
        file.read_exact_at(&mut last, size.saturating_sub(1))?;
        file.seek(SeekFrom::Start(from))?;
        // The torn last line of one changelog must not swallow the first change of the next.
        if std::mem::replace(torn, true) {
            out.write_all(b"\n")?;
        }
        io::copy(&mut file.take(size - from), &mut out)?;
        *torn = last != *b"\n";
    }
    out.flush()
}

/// Returns the offset at which the last `remaining` lines of a file begin, and subtracts the number
/// of lines found from `remaining`.
fn find_start_of_last_lines(file: &File, size: u64, remaining: &mut usize) -> io::Result<u64> {
    // The last byte counts as the end of a line, even if it is no newline.
    let mut end = size.saturating_sub(1);
    while end > 0 {
        let from = end.saturating_sub(1 << 16);
        let mut piece = vec![0; usize::try_from(end - from).unwrap_or(0)];
        file.read_exact_at(&mut piece, from)?;
        for (at, _) in piece.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            *remaining -= 1;
            if *remaining == 0 {
                return Ok(from + at as u64 + 1);
            }
        }
        end = from;
    }

    *remaining -= 1;
    Ok(0)
}
