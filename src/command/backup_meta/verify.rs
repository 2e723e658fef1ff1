//! Proves a backup: its checksums, what the files hold, and a restore in a scratch directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use super::Args;
use crate::archive::{self, ArchiveError, LastRehearsal, Manifest, Proof};
use crate::context::Context;
use crate::engine::fleet::target;
use crate::engine::program;
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::fact::program::command;
use crate::inventory::model::{Cluster, Node, Role};
use crate::metadata::Metadata;
use crate::remote::local::LocalTransport;
use crate::remote::{Request, Transport, pieces};
use crate::report;
use crate::report::backup::{Verified, verified};
use crate::step::facts_of;
use crate::workflow::backup::{MOST_MEMORY, archive_error, memory_for_each, memory_needed, note_rehearsal};
use crate::workflow::operation::Operation;
use crate::workflow::{master, nodes};

/// Where scratch directories are made: on the node's disk, not on the metadata volume.
const SCRATCH: &str = "/var/tmp";
/// Longest time of a restore, and seconds mfsmaster gets of it: as much as in one that counts.
const DEADLINE: Duration = Duration::from_secs(7500);
const WITHIN: &str = "7200";
const KEEP: &str = include_str!("../../../playbooks/files/mfs-metadata/scratch.sh");

/// Verifies one, on a node or here.
///
/// # Errors
/// Exit status 3 when the backup is damaged or does not restore; 1 when it could not be tried.
pub fn run(context: &Context, args: &Args, cluster: &Cluster, backup: &Path) -> Result<()> {
    let manifest = intact(backup)?;
    of_cluster(backup, &manifest, &cluster.name)?;
    let mut operation = Operation::new(context, cluster)?;
    operation.begin_backup()?;
    let outcome = prove(args, &mut operation, backup, &manifest);
    operation.end_as(if outcome.is_ok() { RunResult::Done } else { RunResult::Failed }, &BTreeMap::new());
    let proof = outcome?;
    if let Err(error) = proof.write(backup) {
        report::say(&format!("warning: the result could not be saved beside the backup: {error}"));
    }
    let source = std::path::absolute(backup).unwrap_or_else(|_| backup.to_owned()).display().to_string();
    let Proof { time, node, version, .. } = proof.clone();
    note_rehearsal(&cluster.name, &LastRehearsal { time, node, source, version, took_ms: None });
    let told = Verified { backup: backup.to_owned(), manifest: &manifest, restored: &proof };
    if context.json() {
        report::data(&serde_json::to_string_pretty(&told).map_err(|e| Error::failed(e.to_string()))?);
    } else if !args.quiet {
        report::data(&verified(&told));
    }
    Ok(())
}

/// Its result is noted under the cluster's name. Where that name was changed, a rehearsal tries old backups, too.
fn of_cluster(backup: &Path, manifest: &Manifest, name: &str) -> Result<()> {
    if manifest.cluster == name {
        return Ok(());
    }
    let path = std::path::absolute(backup).unwrap_or_else(|_| backup.to_owned());
    Err(Error::input(format!("{}: a backup of {}, not of {name}", backup.display(), manifest.cluster))
        .hint(format!("if the cluster had that name before, `mfsctl restore-meta --rehearse --from {}` tries it", path.display())))
}

/// Nothing that a backup consists of is there: another directory was named. One that lost its checksums is damaged.
fn is_no_backup(dir: &Path) -> bool {
    let part = |name: &str| name == archive::SUMS || name == archive::MANIFEST || archive::is_metadata_or_changelog(name);
    std::fs::read_dir(dir).is_ok_and(|entries| entries.flatten().all(|e| !part(&e.file_name().to_string_lossy())))
}

/// What a failed look at the checksums says of a backup: one that this user may not read is not damaged.
fn unsound(backup: &Path, error: ArchiveError) -> Error {
    match error {
        ArchiveError::Io { ref source, .. } if source.kind() == ErrorKind::PermissionDenied => {
            Error::failed(error.to_string()).hint("a backup is private to the user who made it: verify it as that user, or as root")
        }
        ArchiveError::Io { .. } if !backup.is_dir() || is_no_backup(backup) => {
            Error::input(error.to_string()).hint("--verify takes the directory of one backup")
        }
        ArchiveError::Io { .. } => Error::new(Kind::Refused, error.to_string()),
        other => archive_error(other),
    }
}

/// Checksums first, then whether the files hold what the manifest says.
fn intact(backup: &Path) -> Result<Manifest> {
    archive::check(backup).map_err(|error| unsound(backup, error)).inspect_err(|error| {
        // Else `--keep` takes it for the newest proved one, and removes the one that is.
        if error.kind == Kind::Refused {
            Proof::remove(backup);
        }
    })?;
    let manifest = Manifest::read(backup).map_err(archive_error)?;
    let held = archive::read_directory(backup).map_err(|e| Error::failed(format!("{}: {e}", backup.display())))?;
    let reaches = match held.best() {
        Some(best) if best.next == manifest.version && best.base == manifest.base => return Ok(manifest),
        Some(best) => format!("version {}", best.next),
        None => "nothing".to_owned(),
    };
    Err(Error::new(Kind::Refused, format!("{}: it holds {reaches}, its manifest says version {}", backup.display(), manifest.version)))
}

fn prove(args: &Args, operation: &mut Operation, backup: &Path, manifest: &Manifest) -> Result<Proof> {
    let (node, mut transport): (String, Box<dyn Transport>) = if args.local {
        ("this machine".to_owned(), Box::new(LocalTransport::new("this machine")))
    } else {
        let node = place(args, operation)?;
        let transport = operation.fleet.connector().connect(&target(node))?;
        (node.name.clone(), transport)
    };
    let each = if args.local { MOST_MEMORY } else { served(operation) };
    let (interrupt, monitor) = (operation.interrupt.clone(), &operation.monitor);
    let mut progress = |title: &str, fraction: f64| {
        if interrupt.requested() {
            return Err("stopped by the operator".to_owned());
        }
        if !args.quiet {
            monitor.progress(&node, title, fraction, format!("{:.0} %", fraction * 100.0));
        }
        Ok(())
    };
    let tried = restore(transport.as_mut(), backup, manifest, each, &mut progress);
    let mfsmaster = tried.map_err(|error| match (error.kind, error.message()) {
        _ if interrupt.requested() => Error::new(Kind::Interrupted, "stopped by the operator; the backup is unchanged"),
        (Kind::Refused, why) => Error::new(Kind::Refused, format!("{}: it cannot be restored: {why}", backup.display()))
            .hint("keep it, but do not rely on it; use an older backup"),
        (_, why) => {
            Error::failed(format!("{node}: the backup could not be tried: {why}")).hint("--on names another master, --local tries it here")
        }
    })?;
    let time = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    Ok(Proof { time, node, mfsmaster, version: manifest.version })
}

/// The master to try it on: the one named, else one that does not serve, else the one that does.
fn place<'a>(args: &Args, operation: &mut Operation<'a>) -> Result<&'a Node> {
    let cluster = operation.cluster;
    if let Some(name) = &args.on {
        return nodes::master(cluster, "--on", name);
    }
    let masters = cluster.names(Role::Master);
    let state = operation.observe(&masters);
    let able = cluster.with_role(Role::Master).filter_map(|n| Some((n, facts_of(&state, &n.name)?.moosefs.runs("mfsmaster"))));
    able.min_by_key(|(_, serves)| *serves).map(|(node, _)| node).ok_or_else(|| {
        let reasons: Vec<String> = state.values().filter_map(|f| f.as_ref().err().cloned()).collect();
        Error::failed(format!("no master can be reached: {}", reasons.join("; ")))
            .hint("--local tries it on this machine, where mfsmaster must be installed")
    })
}

/// [`memory_for_each`] byte of metadata, asked from the masters only.
fn served(operation: &mut Operation) -> f64 {
    let cluster = operation.cluster;
    let state = operation.fleet.observe(&cluster.names(Role::Master), &|_| {});
    memory_for_each(&state, master::report(cluster, &mut operation.fleet).ok().as_deref())
}

/// Copies the files into a scratch directory of the node, restores them there, and compares. Gives mfsmaster's version. `each` as in
/// [`memory_needed`].
///
/// # Errors
/// Refused where it does not restore to what it says; all else says that it could not be tried.
pub fn restore(
    transport: &mut dyn Transport,
    backup: &Path,
    manifest: &Manifest,
    each: f64,
    progress: &mut dyn FnMut(&str, f64) -> std::result::Result<(), String>,
) -> Result<String> {
    let trial = |e: &dyn ToString| Error::failed(e.to_string());
    let held = archive::read_directory(backup).map_err(|e| trial(&e))?;
    let total: u64 = held.files.iter().map(|f| f.size).sum();
    let base = held.file(&manifest.base).map_or(0, |f| f.size);
    program::provide(transport).map_err(|e| trial(&e))?;
    let line = transport.hold(&Request::new(["sh", "-c", KEEP, "mfsctl-scratch", SCRATCH])).map_err(|e| trial(&e))?;
    let words: Vec<&str> = line.split(' ').collect();
    let [scratch, room, memory] = words[..] else { return Err(Error::failed(format!("no scratch directory: {line}"))) };
    let number = |text: &str| text.parse::<u64>().map_err(|e| trial(&e));
    // The restored metadata is another file about as large as the first, and a little more.
    let needed = total.saturating_add(base.saturating_mul(2)).saturating_add(64 << 20);
    if number(room)? < needed {
        return Err(Error::failed(format!("{SCRATCH} has {room} bytes free, {needed} are needed")));
    }
    let in_memory = memory_needed(base, each);
    if number(memory)? < in_memory {
        return Err(Error::failed(format!("{memory} bytes of memory are free, {in_memory} are needed")));
    }
    let mut done = 0;
    for file in &held.files {
        let mut source = File::open(backup.join(&file.name)).map_err(|e| trial(&e))?;
        pieces::send(transport, &mut source, &format!("{scratch}/data/{}", file.name), &mut |sent| {
            done += sent;
            progress("copying the backup", done as f64 / total.max(1) as f64)
        })
        .map_err(|e| trial(&e))?;
    }
    // What arrived is what was checked here.
    let list = std::fs::read_to_string(backup.join(archive::SUMS)).map_err(|e| trial(&e))?;
    let copied = |line: &&str| line.split_once("  ").is_some_and(|(_, name)| held.file(name).is_some());
    let check = Request {
        stdin: list.lines().filter(copied).flat_map(|line| [line, "\n"]).collect::<String>().into_bytes(),
        ..Request::new(["sh", "-c", r#"cd "$1" && sha256sum --quiet -c -"#, "mfsctl-check", &format!("{scratch}/data")]).within(DEADLINE)
    };
    let checked = transport.run(&check).map_err(|e| trial(&e))?;
    if !checked.success() {
        return Err(Error::failed(format!("the copy is incomplete or damaged: {}", checked.error_text().trim())));
    }
    progress("restoring", 1.0).map_err(Error::failed)?;
    let output = transport.run(&Request::new(command(&["verify", scratch, WITHIN])).within(DEADLINE)).map_err(|e| trial(&e))?;
    // The held process does so too when the connection ends; this is sooner.
    let _ = transport.run(&Request::new(["rm", "-rf", "--", scratch]));
    if !output.success() {
        return Err(Error::failed(output.error_text().trim().to_owned()));
    }
    judge(&output.text(), manifest)
}

/// Compares what was restored with the manifest.
fn judge(text: &str, manifest: &Manifest) -> Result<String> {
    let broken = |why: String| Error::new(Kind::Refused, why);
    let (head, log) = text.split_once("@log\n").unwrap_or((text, ""));
    let field = |key: &str| head.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('|'));
    let said = last_words(log);
    match field("rc") {
        Some("0") => {}
        // Killed from outside: 128 + SIGKILL, SIGTERM. That says nothing of the backup.
        Some(status @ ("137" | "143")) => {
            return Err(Error::failed(format!("mfsmaster restore was killed ({status}): was memory short? See the node's kernel log")));
        }
        Some("124") => return Err(Error::failed(format!("mfsmaster restore did not end within {WITHIN} s"))),
        Some(status) => return Err(broken(format!("mfsmaster restore ended with {status}: {said}"))),
        None => return Err(Error::failed(format!("the restore gave no result: {said}"))),
    }
    let found = field("head").and_then(|told| told.split_once('|')).and_then(|(head, seal)| Metadata::from_script(head, seal));
    let found = found.ok_or_else(|| broken(format!("mfsmaster restore wrote no metadata: {said}")))?;
    let Some(version) = found.version() else { return Err(broken("the restored metadata is not complete".to_owned())) };
    if version != manifest.version {
        return Err(broken(format!("it restores to version {version}, its manifest says {}", manifest.version)));
    }
    let id = found.id().map(|id| format!("{id:016x}"));
    if let Some(wanted) = manifest.id.as_ref().filter(|_| id != manifest.id) {
        return Err(broken(format!("it restores file system {}, its manifest says {wanted}", id.unwrap_or_default())));
    }
    Ok(field("mfsmaster").unwrap_or("?").to_owned())
}

/// The last things mfsmaster said of its work. One without the command `restore` says each twice, first with its name in front, and
/// then that it leaves.
fn last_words(log: &str) -> String {
    let leaves = |line: &str| ["during initialization", "exititng ...", "exiting ...", "process exited"].iter().any(|w| line.contains(w));
    let mut last: Vec<&str> = Vec::new();
    for line in log.lines().map(str::trim).filter(|line| !line.is_empty() && !leaves(line)) {
        if last.last().is_some_and(|before| before.ends_with(line)) {
            last.pop();
        }
        last.push(line);
    }
    last.get(last.len().saturating_sub(3)..).unwrap_or_default().join("; ")
}

#[cfg(test)]
#[path = "verify_tests.rs"]
mod tests;
