//! The one door of commands on paths of the file system: a session with the active master, through a node an export allows.
//!
//! No mount is made. The session speaks for root, as the tools on a client do; it is closed at the end, and when mfsctl, the
//! node or the connection dies, the master drops it by itself. Its mount point in lists is that of the tenants' passing mount,
//! which `client list` and `status` know to be none of a client's. A question to the operator is asked between two sessions:
//! a master drops clients that say nothing for ten seconds.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};
use serde_json::{Map, Value};

use crate::context::Context;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::fact::takeover::master_port;
use crate::files::access::{self, Need, Route};
use crate::files::path;
use crate::inventory::layout::moosefs::ADMIN_MOUNT;
use crate::inventory::model::Cluster;
use crate::protocol::files::{Entry, Files, FilesError, Kind as FileKind, Part, Status};
use crate::remote::Request;
use crate::report::monitor::Monitor;
use crate::report::{self, format};
use crate::workflow::operation::Operation;

/// Longest silence of the master's; at long work it gives signs of life every second.
const SILENCE: Duration = Duration::from_secs(30);

impl From<FilesError> for Error {
    fn from(error: FilesError) -> Self {
        files_error(&error, None)
    }
}

/// Converts the failure of a request to the master. A status that the master returned is attributed to `path`, if one is given.
fn files_error(error: &FilesError, path: Option<&[u8]>) -> Error {
    let subject = path.map_or_else(|| "the master".to_owned(), path::show);
    match error {
        FilesError::Protocol(_) => Error::failed(format!("the master: {error}: it is not known whether the change was made"))
            .hint("check with `mfsctl status` whether it answers; then run the command again"),
        FilesError::Status(Status::NOTADMIN) => {
            let refusal = missing(Need::Admin);
            if path.is_some() { Error::new(refusal.kind, subject).with_hints(refusal.hints.clone()).with_cause(refusal) } else { refusal }
        }
        FilesError::Status(_) => Error::failed(format!("{subject}: {error}")),
        FilesError::SwitchedOff(word) => Error::failed(format!("{subject}: {error}"))
            .hint(format!("take {word} out of the options of the export of / in the inventory"))
            .hint("then run `mfsctl provision --only master-config,serving`, and this command again"),
        FilesError::Name(_) | FilesError::Impossible(_) => Error::input(error.to_string()),
        FilesError::TooOld(_) => Error::failed(format!("{error}: commands on files need a newer master")),
    }
}

fn missing(need: Need) -> Error {
    // Of two that allow as much a master takes the first, whatever they switch off.
    let place = if need == Need::Delete { "as the first line under exports" } else { "under exports" };
    Error::new(Kind::Refused, format!("no export allows a node to {}", need.words()))
        .nothing_changed()
        .hint(format!("add this {place} in the inventory, best for one node's address only: {}", need.line()))
        .hint("then run `mfsctl provision --only master-config,serving`, and this command again")
}

/// Looks at something and changes nothing.
pub fn look<T>(context: &Context, cluster: &Cluster, need: Need, work: impl FnOnce(&mut Files) -> Result<T>) -> Result<T> {
    enter(cluster, &mut context.fleet(cluster), need, work)
}

/// Changes something without a question; the journal has its beginning and end.
pub fn change<T>(context: &Context, cluster: &Cluster, need: Need, work: impl FnOnce(&mut Files) -> Result<T>) -> Result<T> {
    let mut operation = Operation::new(context, cluster)?;
    operation.begin()?;
    let result = within(&mut operation, need, work);
    finish(&mut operation, result)
}

/// As [`enter`], in an operation.
pub fn within<T>(operation: &mut Operation, need: Need, work: impl FnOnce(&mut Files) -> Result<T>) -> Result<T> {
    enter(operation.cluster, &mut operation.fleet, need, work)
}

/// Opens the file system, works in it, and closes it.
pub fn enter<T>(cluster: &Cluster, fleet: &mut Fleet, need: Need, work: impl FnOnce(&mut Files) -> Result<T>) -> Result<T> {
    let mut ways = access::ways(cluster, need);
    if ways.is_empty() {
        return Err(missing(need));
    }
    let (connector, host) = (fleet.connector(), cluster.vip.address.to_string());
    let mut reasons = Vec::new();
    // A node that is off takes ten seconds each time. So those that are connected come first, and if the first one is off, all others are
    // tried at once.
    ways.sort_by_key(|way| fleet.slot(&way.node.name).open().is_none());
    if let Some(error) = ways.first().and_then(|way| fleet.slot(&way.node.name).connect(connector, way.node).err()) {
        reasons.push(error.to_string());
        let others = ways.iter().skip(1).map(|way| way.node.name.clone()).collect();
        reasons.extend(fleet.ask(&others, |_, _| Ok(())).into_values().filter_map(std::result::Result::err));
        ways.retain(|way| fleet.slot(&way.node.name).open().is_some());
    }
    for way in ways {
        let node = way.node;
        let transport = fleet.slot(&node.name).connect(connector, node);
        let stream = match transport.and_then(|transport| transport.tcp(&host, master_port(cluster), SILENCE)) {
            Ok(stream) => stream,
            Err(error) => {
                reasons.push(error.to_string());
                continue;
            }
        };
        match register(stream, need, &way) {
            Ok(mut files) => {
                let result = work(&mut files);
                files.close();
                return result;
            }
            Err(reason) => reasons.push(format!("{}: {reason}", node.name)),
        }
    }
    Err(Error::failed(format!("no node could {}:\n  {}", need.words(), reasons.join("\n  ")))
        .hint("`mfsctl status` shows whether the master answers")
        .hint("`mfsctl provision` writes the inventory's exports on the masters"))
}

fn register<'a>(stream: Box<dyn crate::remote::Stream + 'a>, need: Need, way: &Route) -> std::result::Result<Files<'a>, String> {
    let part = if need == Need::Trash { Part::Meta } else { Part::Root };
    let password = way.password.map(|p| p.expose());
    let files = Files::open(stream, part, ADMIN_MOUNT, password).map_err(|error| match error.status() {
        Some(Status::EACCES | Status::ENOENT) => "the master has no such export for this address".to_owned(),
        _ => error.to_string(),
    })?;
    if !need.is_met_by(files.rights()) {
        files.close();
        return Err("the master's export gives fewer rights than the inventory's".to_owned());
    }
    Ok(files)
}

/// The time by the master's clock, which says when files were deleted. Before 3.0.117 masters do not tell it: the clock of a node that they
/// are reached through takes its place.
pub fn now(operation: &mut Operation) -> Result<Zoned> {
    let told = within(operation, Need::Trash, |files| Ok(files.cluster()?.info.clock_us))?;
    let Operation { cluster, fleet, .. } = operation;
    let asked = || {
        access::ways(cluster, Need::Trash).iter().find_map(|way| {
            let output = fleet.slot(&way.node.name).open()?.run(&Request::new(["date", "+%s"])).ok()?;
            output.text().trim().parse::<i64>().ok()
        })
    };
    let seconds = told.and_then(|us| i64::try_from(us / 1_000_000).ok()).or_else(asked);
    let now = seconds.and_then(|s| Timestamp::from_second(s).ok());
    now.map(|t| t.to_zoned(TimeZone::system())).ok_or_else(|| Error::failed("neither the master nor a node reports its time"))
}

pub fn parse(typed: &OsString) -> Result<Vec<u8>> {
    path::parse(typed.as_bytes()).map_err(Error::input)
}

pub fn paths(typed: &[OsString]) -> Result<Vec<Vec<u8>>> {
    typed.iter().map(parse).collect()
}

/// The entries at these paths.
///
/// # Errors
/// Names all that are not there.
pub fn find_all(files: &mut Files, paths: &[Vec<u8>]) -> Result<Vec<Entry>> {
    let (mut found, mut lost) = (Vec::new(), Vec::new());
    for path in paths {
        match files.find(path) {
            Ok(entry) => found.push(entry),
            Err(FilesError::Status(status @ (Status::ENOENT | Status::ENOTDIR))) => lost.push(format!("{}: {status}", path::show(path))),
            Err(error) => return Err(about(path, error)),
        }
    }
    if lost.is_empty() {
        return Ok(found);
    }
    Err(Error::failed(lost.join("\n"))
        .nothing_changed()
        .hint("use the path in the file system, not the one on a client: /business1/db, also where /business1 is mounted at /mnt")
        .hint("`mfsctl trash list PATH` shows whether it was deleted"))
}

pub fn about(path: &[u8], error: FilesError) -> Error {
    files_error(&error, Some(path))
}

pub fn about_entry(path: &[u8], entry: &Entry, error: FilesError) -> Error {
    if entry.attr.kind == FileKind::Symlink && error.status() == Some(Status::EPERM) {
        return Error::input(format!("{}: a symbolic link has no such setting: write the path that it points to", path::show(path)));
    }
    about(path, error)
}

/// An object that begins with these paths, each under its name, and goes on with the keys of `more`.
pub fn object(paths: &[(&str, &[u8])], more: Value) -> Value {
    let mut object = Map::new();
    paths.iter().for_each(|(name, path)| path::put(&mut object, name, path));
    if let Value::Object(more) = more {
        object.extend(more);
    }
    object.into()
}

/// Prints a list of paths as JSON, each with more that is told of it.
pub fn json_list<'a>(cluster: &str, name: &str, list: impl Iterator<Item = (&'a Vec<u8>, Value)>) {
    let list: Vec<Value> = list.map(|(path, more)| object(&[("path", path)], more)).collect();
    report::json(&serde_json::json!({ "cluster": cluster, name: list }));
}

/// Prints a line for each of very many things; `false` when nobody reads them any more.
pub fn lines<T>(all: &[T], line: impl Fn(&T) -> String) -> bool {
    all.chunks(1000).all(|part| report::flow(&part.iter().map(|one| line(one) + "\n").collect::<String>()))
}

/// Shows how far something is, as a bar or lines.
pub fn progress(monitor: &Monitor, title: &str, fraction: f64, note: String) {
    monitor.progress("files", title, fraction, note);
}

/// Asks, and writes the beginning into the journal.
pub fn confirm(operation: &mut Operation, yes: bool, what: &str) -> Result<()> {
    operation.confirm(yes, what)?;
    operation.begin()
}

/// Writes the end into the journal and hands the result on.
pub fn finish<T>(operation: &mut Operation, result: Result<T>) -> Result<T> {
    let recorded = match &result {
        Ok(_) => RunResult::Done,
        Err(e) if e.kind == Kind::Interrupted => RunResult::Interrupted,
        Err(_) => RunResult::Incomplete,
    };
    operation.end_as(recorded, &BTreeMap::new());
    result
}

/// `12 files, 3.4 GiB`.
pub fn amount(count: usize, bytes: u64) -> String {
    let files = if count == 1 { "1 file".to_owned() } else { format!("{} files", format::grouped(count as u64)) };
    format!("{files}, {}", format::bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::RemoteError;
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::cluster;
    use crate::workflow::testing::{answers, registration};

    /// A command opens the file system several times.
    #[test]
    fn clients_that_are_off_are_not_waited_for_again_and_again() {
        let (cluster, fake) = (cluster(), FakeConnector::new());
        for node in &cluster.nodes {
            fake.host(&node.name).serve(9421, |asked| answers(asked, registration));
        }
        let off = ["node6", "node7"];
        for node in off {
            fake.host(node).down(Some(RemoteError::Unreachable { node: node.to_owned(), reason: "no route to host".to_owned() }));
        }
        let mut fleet = Fleet::new(&cluster, &fake, 4);
        for _ in 0..3 {
            enter(&cluster, &mut fleet, Need::Change, |_| Ok(())).unwrap();
        }
        assert_eq!(off.map(|node| fake.host(node).connections()), [1, 1]);
    }

    #[test]
    fn only_a_status_of_the_master_is_attributed_to_the_path() {
        let status = || FilesError::Status(Status::ENOENT);
        assert_eq!(Error::from(status()).message(), format!("the master: {}", status()));
        assert_eq!(about(b"/a", status()).message(), format!("/a: {}", status()));
        assert_eq!(about(b"/a", FilesError::Status(Status::NOTADMIN)).to_string(), format!("/a: {}", missing(Need::Admin)));
        let closed = FilesError::Protocol(crate::protocol::ProtocolError::Closed { message: "FUSE_LOOKUP" });
        assert!(about(b"/a", closed).message().starts_with("the master: "));
    }
}
