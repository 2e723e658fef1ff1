//! Opens a session with the active master for commands that work on paths, through mfsctl's own
//! export. The entry point is [`with_session`].
//!
//! Nothing is mounted. The session acts as root, like the tools on a client. It is closed at the
//! end, and the master drops it by itself if mfsctl, the node or the connection dies. In session
//! lists it has a mount point that `client list` and
//! `status` know not to be a client's. The operator is prompted only between two sessions, because
//! the master drops a client that is silent for ten seconds.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use moosefs::protocol::SessionRights;
use moosefs::protocol::files::{
    DirectoryEntry, FileSystemSession, FilesError, InodeKind, MasterStatus, SessionKind,
};
use remote::CommandRequest;
use serde_json::{Map, Value};

use crate::context::CommandContext;
use crate::engine::fleet::Fleet;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::ha_agent::master_client_port;
use crate::fact::journal::RunResult;
use crate::files::path;
use crate::inventory::layout::moosefs::ADMIN_MOUNT;
use crate::inventory::model::Cluster;
use crate::plural::format_count;
use crate::report::monitor::ProgressMonitor;
use crate::report::{self, format};
use crate::workflow::operation::Operation;

/// Timeout for each read from the master. During long operations it sends a keep-alive every
/// second.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

impl From<FilesError> for Error {
    fn from(error: FilesError) -> Self {
        files_error(&error, None)
    }
}

/// Converts the failure of a request to the master into the command's error. A status that the
/// master returned is attributed to `path`, if one is given.
fn files_error(error: &FilesError, path: Option<&[u8]>) -> Error {
    let subject = path.map_or_else(|| "the master".to_owned(), path::display_path);
    match error {
        FilesError::Protocol(_) => Error::failed(format!(
            "the master: {error}: it is not known whether the change was made"
        ))
        .hint("check with `mfsctl status` whether the master answers; then run the command again"),
        FilesError::Status(status) => Error::failed(format!("{subject}: {error}"))
            .with_hints(hint_for_status(*status).map(str::to_owned)),
        FilesError::InvalidName(_) | FilesError::Impossible(_) => Error::input(error.to_string()),
        FilesError::TooOld(_) => {
            Error::failed(format!("{error}: commands on files need a newer master"))
        }
    }
}

/// Returns where to find the cause of a refusal by the master.
pub fn hint_for_status(status: MasterStatus) -> Option<&'static str> {
    match status {
        MasterStatus::EPERM => Some(
            "`mfsctl eattr get PATH` shows whether the file or its directory is immutable, \
             appendonly or undeletable",
        ),
        MasterStatus::QUOTA => Some(
            "`mfsctl quota get` shows the limit that is reached, and `mfsctl quota set` raises it",
        ),
        _ => None,
    }
}

/// Runs read-only `work` in a session with the master, on new connections and without a journal
/// entry.
pub fn read_in_session<T>(
    context: &CommandContext,
    cluster: &Cluster,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    with_session(cluster, &mut context.fleet(cluster), work)
}

/// Runs `work` in a session with the master without prompting, and records the start and the end of
/// the run in the journal.
pub fn change_in_session<T>(
    context: &CommandContext,
    cluster: &Cluster,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    let mut operation = Operation::new(context, cluster)?;
    operation.journal_start()?;
    let result = with_operation_session(&mut operation, work);
    finish_file_change(&mut operation, result)
}

/// Runs `work` like [`with_session`], on the connections of an existing operation.
pub fn with_operation_session<T>(
    operation: &mut Operation,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    with_session(operation.cluster, &mut operation.fleet, work)
}

/// Opens a session of the whole file system with the active master, runs `work` in it, and closes
/// it.
pub fn with_session<T>(
    cluster: &Cluster,
    fleet: &mut Fleet,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    with_session_of_kind(cluster, fleet, SessionKind::Root, work)
}

/// Runs `work` like [`with_session`], in a session of the trash.
pub fn with_trash_session<T>(
    cluster: &Cluster,
    fleet: &mut Fleet,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    with_session_of_kind(cluster, fleet, SessionKind::Meta, work)
}

/// Runs `work` in a session that goes through the first master that can connect to the virtual IP.
fn with_session_of_kind<T>(
    cluster: &Cluster,
    fleet: &mut Fleet,
    kind: SessionKind,
    work: impl FnOnce(&mut FileSystemSession) -> Result<T>,
) -> Result<T> {
    // Connecting to a master that is down takes ten seconds each time.
    let mut masters = cluster.masters();
    masters.sort_by_key(|master| fleet.slot(&master.name).transport().is_none());

    let connector = fleet.connector();
    let vip = cluster.vip.address.to_string();
    let mut reasons = Vec::new();
    for master in masters {
        let transport = fleet.slot(&master.name).connect(connector, master);
        let stream = transport.and_then(|transport| {
            transport.open_tcp(&vip, master_client_port(cluster), READ_TIMEOUT)
        });

        match stream.map(|stream| open_session(stream, kind, cluster)) {
            Ok(Ok(Some(mut files))) => {
                let result = work(&mut files);
                files.close();
                return result;
            }
            Ok(Ok(None)) => return Err(missing_own_export_error()),
            Ok(Err(error)) => reasons.push(format!("{}: {error}", master.name)),
            Err(error) => reasons.push(error.to_string()),
        }
    }

    Err(Error::failed(format!("the file system cannot be opened:\n  {}", reasons.join("\n  ")))
        .hint("`mfsctl status` shows whether the master answers"))
}

/// Registers a session on `stream`. Returns `None` if the master lacks mfsctl's own export.
fn open_session<'a>(
    stream: Box<dyn remote::TunnelStream + 'a>,
    kind: SessionKind,
    cluster: &Cluster,
) -> std::result::Result<Option<FileSystemSession<'a>>, FilesError> {
    let password = cluster.admin_password();
    let files = match FileSystemSession::open(stream, kind, ADMIN_MOUNT, Some(password.expose())) {
        Err(FilesError::Status(MasterStatus::EACCES | MasterStatus::BADPASSWORD)) => {
            return Ok(None);
        }
        opened => opened?,
    };

    // Without that export, one of the users' that needs no password may have admitted the session.
    let SessionRights { write, root, admin } = files.rights();
    if write && (kind == SessionKind::Meta || (root && admin)) {
        return Ok(Some(files));
    }
    files.close();
    Ok(None)
}

fn missing_own_export_error() -> Error {
    Error::refused("the master lacks mfsctl's own export for this inventory")
        .hint("after an update of mfsctl or a change of secrets, `mfsctl provision` adds it")
        .hint("a master that has another address in the virtual IP's network needs it as `storage_address`")
}

/// Returns the current time by the master's clock, which is the clock of deletion times in the
/// trash.
///
/// Masters before 3.0.117 do not report their time, so the clock of the master through which they
/// are reached is used instead.
pub fn query_master_time(operation: &mut Operation) -> Result<ZonedDateTime> {
    let Operation { cluster, fleet, .. } = operation;
    let master_clock_us =
        with_session(cluster, fleet, |files| Ok(files.query_master_report()?.info.clock_us))?;
    let node_clock = || {
        cluster.masters().into_iter().find_map(|master| {
            let output = fleet
                .slot(&master.name)
                .transport()?
                .run(&CommandRequest::new(["date", "+%s"]))
                .ok()?;
            output.stdout_text().trim().parse::<i64>().ok()
        })
    };

    let seconds =
        master_clock_us.and_then(|us| i64::try_from(us / 1_000_000).ok()).or_else(node_clock);
    let now = seconds.and_then(|s| Timestamp::from_second(s).ok());
    now.map(|t| t.to_zoned_datetime(TimeZone::system()))
        .ok_or_else(|| Error::failed("neither the master nor a node reports its time"))
}

/// Parses a command-line argument as a path in the MooseFS file system.
pub fn parse_path(argument: &OsString) -> Result<Vec<u8>> {
    path::parse_path(argument.as_bytes()).map_err(Error::input)
}

/// Parses command-line arguments as paths in the MooseFS file system.
pub fn parse_paths(arguments: &[OsString]) -> Result<Vec<Vec<u8>>> {
    arguments.iter().map(parse_path).collect()
}

/// Looks up the entry at each path.
///
/// # Errors
/// Fails if any path does not exist, and names all such paths.
pub fn lookup_paths(
    files: &mut FileSystemSession,
    paths: &[Vec<u8>],
) -> Result<Vec<DirectoryEntry>> {
    let mut entries = Vec::new();
    let mut missing = Vec::new();
    for path in paths {
        match files.lookup_path(path) {
            Ok(entry) => entries.push(entry),
            Err(FilesError::Status(status @ (MasterStatus::ENOENT | MasterStatus::ENOTDIR))) => {
                missing.push(format!("{}: {status}", path::display_path(path)))
            }
            Err(error) => return Err(error_with_path(path, error)),
        }
    }

    if missing.is_empty() {
        return Ok(entries);
    }
    Err(Error::failed(missing.join("\n"))
        .nothing_changed()
        .hint(
            "use the path in the file system, not the one on a client: /business1/db, even if \
             /business1 is mounted at /mnt",
        )
        .hint("`mfsctl trash list PATH` shows whether it was deleted"))
}

/// Converts a file system error to a command error, and prefixes the message with `path` if the
/// master rejected the request.
pub fn error_with_path(path: &[u8], error: FilesError) -> Error {
    files_error(&error, Some(path))
}

/// Converts an error like [`error_with_path`], but explains `EPERM` on a symbolic link, which has
/// no settings of its own.
pub fn error_with_entry(path: &[u8], entry: &DirectoryEntry, error: FilesError) -> Error {
    if entry.attr.kind == InodeKind::Symlink && error.status() == Some(MasterStatus::EPERM) {
        return Error::input(format!(
            "{}: a symbolic link has no such setting: write the path that it points to",
            path::display_path(path)
        ));
    }
    error_with_path(path, error)
}

/// Builds a JSON object that has each of `paths` under its key, followed by the fields of
/// `extra_fields`.
pub fn json_with_paths(paths: &[(&str, &[u8])], extra_fields: Value) -> Value {
    let mut object = Map::new();
    paths.iter().for_each(|(name, path)| path::insert_json_path(&mut object, name, path));
    if let Value::Object(extra_fields) = extra_fields {
        object.extend(extra_fields);
    }
    object.into()
}

/// Prints a JSON document whose `key` lists the paths, each with its additional fields.
pub fn print_path_list_json<'a>(
    cluster: &str,
    key: &str,
    list: impl Iterator<Item = (&'a Vec<u8>, Value)>,
) {
    let list: Vec<Value> =
        list.map(|(path, extra_fields)| json_with_paths(&[("path", path)], extra_fields)).collect();
    report::print_json(&serde_json::json!({ "cluster": cluster, key: list }));
}

/// Prints one line for each item, in batches, for very long lists. Returns `false` if the reader
/// has closed the output.
pub fn stream_lines<T>(items: &[T], format_line: impl Fn(&T) -> String) -> bool {
    items.chunks(1000).all(|part| {
        report::stream_text(&part.iter().map(|item| format_line(item) + "\n").collect::<String>())
    })
}

/// Shows the progress of a task on files, as a bar or as plain lines. `fraction` is between 0
/// and 1.
pub fn show_file_progress(monitor: &ProgressMonitor, title: &str, fraction: f64, note: String) {
    monitor.show_progress("files", title, fraction, note);
}

/// Prompts for confirmation unless `yes` is set, and writes the start of the run to the journal.
pub fn confirm_file_change(operation: &mut Operation, yes: bool, description: &str) -> Result<()> {
    operation.confirm(yes, description)?;
    operation.journal_start()
}

/// Writes the end of the run to the journal according to `result`, and returns `result` unchanged.
pub fn finish_file_change<T>(operation: &mut Operation, result: Result<T>) -> Result<T> {
    let recorded = match &result {
        Ok(_) => RunResult::Done,
        // Part of the change may have been made before a failure.
        Err(error) if error.kind == ErrorKind::Failed => RunResult::Incomplete,
        Err(error) => error.kind.into(),
    };
    operation.journal_end_as(recorded, &BTreeMap::new());
    result
}

/// Returns the error for a part of the master's report that could not be decoded.
pub fn undecoded_answer_error(reason: &str) -> Error {
    Error::failed(reason).hint("use a release of mfsctl that supports this MooseFS")
}

/// Formats a number of files and their total size: `12 files, 3.4 GiB`.
pub fn format_file_total(count: usize, bytes: u64) -> String {
    let files = format_count(format::format_number(count as u64), "file");
    format!("{files}, {}", format::format_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use remote::RemoteError;
    use remote::fake::FakeConnector;

    use super::*;
    use crate::step::testing::reference_cluster;
    use crate::workflow::testing::{registration_reply, respond_to_frames};

    /// One command may open several sessions.
    #[test]
    fn an_unreachable_master_is_tried_only_once() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node2")
            .serve_tcp(9421, |requests| respond_to_frames(requests, registration_reply));
        fake.host("node1").set_down(Some(RemoteError::Unreachable {
            node: "node1".to_owned(),
            reason: "no route to host".to_owned(),
        }));

        let mut fleet = Fleet::new(&cluster, &fake, 4);
        for _ in 0..3 {
            with_session(&cluster, &mut fleet, |_| Ok(())).unwrap();
        }
        assert_eq!(fake.host("node1").connection_count(), 1);
    }

    #[test]
    fn only_a_status_of_the_master_is_attributed_to_the_path() {
        let status = || FilesError::Status(MasterStatus::ENOENT);
        assert_eq!(Error::from(status()).message(), format!("the master: {}", status()));
        assert_eq!(error_with_path(b"/a", status()).message(), format!("/a: {}", status()));
        let closed = FilesError::Protocol(moosefs::protocol::ProtocolError::Closed {
            message: "FUSE_LOOKUP",
        });
        assert!(error_with_path(b"/a", closed).message().starts_with("the master: "));
    }
}
