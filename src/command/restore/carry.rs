//! Brings a copy of a source to the node that restores: kept on the source's node, brought here, sent there, verified at each end.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::archive::{self, Manifest, SUMS};
use crate::engine::history;
use crate::error::{self, Error};
use crate::fact::program::command;
use crate::health::restore::{Place, Source};
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::metadata::{Kind, checksum};
use crate::remote::{Request, Transport, pieces};
use crate::report::format;
use crate::step::lifecycle::restore::{SLOW, work};
use crate::workflow::operation::Operation;
use crate::workflow::saved_copy::{self, Saved};

/// Where copies are brought to here: `$XDG_STATE_HOME/mfsctl/restore/CLUSTER/RUN`.
pub fn here(cluster: &str, run: &str) -> Result<PathBuf, String> {
    Ok(history::state_dir()?.join("restore").join(cluster).join(run))
}

/// Makes the source's files a directory of the restore on `target`, and gives its name there.
pub fn carry(operation: &mut Operation, source: &Source, run: &str, target: &str) -> Result<String, String> {
    let Some(node) = &source.node else {
        let saved = read(operation, Path::new(&source.path)).map_err(|e| e.message())??;
        return send(operation, Path::new(&source.path), &saved, run, target);
    };
    let saved = keep(operation, source, node, run)?;
    if node == target {
        return saved.dir.rsplit('/').next().map(str::to_owned).ok_or_else(|| format!("{node}: a copy without a name"));
    }
    let place = here(&operation.cluster.name, run)?.join(format!("{node}-{}", name_of(&saved)));
    operation.monitor.note(&format!("{node}: bringing {} of metadata to {}", format::bytes(saved.bytes()), place.display()));
    moved(operation, node, |transport, go_on| saved_copy::bring(transport, &saved, &place, &mut |_| go_on()))?;
    send(operation, &place, &saved, run, target)
}

/// A verified copy on the source's own node.
fn keep(operation: &mut Operation, source: &Source, node: &str, run: &str) -> Result<Saved, String> {
    let work = work(run);
    let name = match source.place {
        Place::Volume => "volume".to_owned(),
        Place::Metalogger => "metalogger".to_owned(),
        // Whatever it is called elsewhere, one name for one place.
        _ => format!("metalogger-{}", &checksum(source.path.as_bytes())[..8]),
    };
    let of = if source.place == Place::Volume { "@VIEW" } else { source.path.as_str() };
    let mut argv = command(&["keep", &work, of, &name, "live"]);
    if source.place == Place::Volume {
        argv.splice(0..0, [HA_SCRIPT.to_owned(), "view".to_owned()]);
    }
    let answer = on_node(operation, node, argv)?;
    saved_copy::parse(&answer).ok_or_else(|| format!("{node}: unexpected answer: {}", answer.trim()))
}

/// Reads a directory here. Gigabytes take longer than the operator lock waits for a sign of life.
fn read(operation: &mut Operation, dir: &Path) -> error::Result<Result<Saved, String>> {
    let place = dir.to_owned();
    operation.meanwhile(move || of_directory(&place))
}

/// Metadata and changelogs of a directory here.
fn of_directory(dir: &Path) -> Result<Saved, String> {
    let told = |e: std::io::Error| format!("{}: {e}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(told)? {
        let entry = entry.map_err(told)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = Kind::of(&name);
        if kind.is_base() || kind.is_changelog() {
            files.push((name, entry.metadata().map_err(told)?.len(), crate::archive::sha256(&entry.path()).map_err(told)?));
        }
    }
    files.sort();
    as_made(dir, &files)?;
    Ok(Saved { dir: dir.display().to_string(), files })
}

/// Whether a backup here is as it was made. Without its whole list of checksums it must reach what its manifest says: copying it may have
/// been cut off, and on a full disk `cp` leaves empty files. A directory without both is taken as it is.
fn as_made(dir: &Path, files: &[(String, u64, String)]) -> Result<(), String> {
    let list = read_if_present(&dir.join(SUMS))?.unwrap_or_default();
    let needed = |name: &str| Kind::of(name).is_base() || Kind::of(name).is_changelog();
    let mut listed = list.lines().filter_map(|line| line.split_once("  ")).filter(|(_, name)| needed(name));
    match listed.find(|(sum, name)| !files.iter().any(|(file, _, found)| file == name && found == sum)) {
        Some((_, name)) => {
            Err(format!("{} has changed since the backup was made: its checksum (SHA-256) differs", dir.join(name).display()))
        }
        None if !list.ends_with('\n') => complete(dir),
        None => Ok(()),
    }
}

/// The text of a file, or `None` if it does not exist. A backup is not taken unverified because its checksums cannot be read.
fn read_if_present(path: &Path) -> Result<Option<String>, String> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
    }
}

/// Whether a directory reaches the version that its manifest says, where it has one.
fn complete(dir: &Path) -> Result<(), String> {
    if read_if_present(&dir.join(archive::MANIFEST))?.is_some_and(|text| text.is_empty()) {
        return Err(format!("{} is incomplete: its manifest.json is empty", dir.display()));
    }
    let Ok(manifest) = Manifest::read(dir) else { return Ok(()) };
    let held = archive::read_directory(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let reached = held.candidates().iter().map(|candidate| candidate.next).max().unwrap_or(0);
    if reached >= manifest.version {
        return Ok(());
    }
    Err(format!("{} is incomplete: it reaches version {reached}, and its manifest.json says {}", dir.display(), manifest.version))
}

/// Looks through a backup on this machine before anything is stopped for it; nodes check their own copies.
pub fn check(operation: &mut Operation, source: &Source) -> error::Result<()> {
    if source.node.is_some() {
        return Ok(());
    }
    read(operation, Path::new(&source.path))?.map(drop).map_err(|reason| {
        Error::new(error::Kind::Refused, reason)
            .nothing_changed()
            .hint("take another copy with --from, or another backup alone with --backups, which adds a metalogger's later changes")
            .hint("if it is a copy of a backup, copy it again")
            .hint("to take this one as it is, remove SHA256SUMS and manifest.json from it")
    })
}

/// The list of a copy, as `sha256sum` writes it.
fn sums(saved: &Saved) -> String {
    saved.files.iter().map(|(name, _, sum)| format!("{sum}  {name}\n")).collect()
}

/// A name for what it holds: the same again is not sent twice.
fn name_of(saved: &Saved) -> String {
    format!("brought-{}", &checksum(sums(saved).as_bytes())[..12])
}

/// Sends a directory of this machine to the restore's directory on a node.
fn send(operation: &mut Operation, dir: &Path, saved: &Saved, run: &str, target: &str) -> Result<String, String> {
    let (work, name, list) = (work(run), name_of(saved), sums(saved));
    operation.monitor.note(&format!("{target}: sending {} of metadata", format::bytes(saved.bytes())));
    let bytes = saved.bytes().to_string();
    if on_node(operation, target, command(&["receive", &work, &name, &bytes]))?.contains("file=") {
        return Ok(name);
    }
    let part = format!("{work}/{name}.new");
    moved(operation, target, |transport, go_on| {
        for (file, ..) in &saved.files {
            let mut from = File::open(dir.join(file)).map_err(|e| format!("{}: {e}", dir.join(file).display()))?;
            pieces::send(transport, &mut from, &format!("{part}/{file}"), &mut |_| go_on()).map_err(|e| e.to_string())?;
        }
        pieces::send(transport, &mut list.as_bytes(), &format!("{part}/SHA256SUMS"), &mut |_| Ok(())).map_err(|e| e.to_string())
    })
    .map_err(|e| format!("{target}: {e}"))?;
    on_node(operation, target, command(&["arrived", &work, &name]))?;
    Ok(name)
}

/// Runs a command that must succeed on one node, however long it takes.
pub fn on_node(operation: &mut Operation, node: &str, argv: Vec<String>) -> Result<String, String> {
    let request = Request::new(argv).within(SLOW);
    let output = operation.fleet.on(node, |transport| transport.run(&request).map_err(|e| e.to_string()))?;
    if output.success() { Ok(output.text()) } else { Err(format!("{node}: {}", output.error_text().trim())) }
}

/// Whether to go on with the next piece; the error says why not.
type CheckInterrupt<'a> = &'a dyn Fn() -> Result<(), String>;

/// Moves files over one connection. The others are kept alive meanwhile, not between two pieces: on a slow line one of these takes longer
/// than the operator lock waits for a sign of life.
fn moved(
    operation: &mut Operation,
    node: &str,
    work: impl Fn(&mut dyn Transport, CheckInterrupt) -> Result<(), String> + Sync,
) -> Result<(), String> {
    let interrupt = &operation.interrupt;
    let go_on = || if interrupt.requested() { Err("stopped by the operator".to_owned()) } else { Ok(()) };
    operation.fleet.on(node, |transport| work(transport, &go_on))?;
    operation.keep_alive().map_err(|e| e.message())
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use super::*;
    use crate::remote::fake::FakeConnector;
    use crate::workflow::testing::context;

    #[test]
    fn the_operator_lock_is_kept_while_a_backup_is_read() {
        let (cluster, fake, dir) = (crate::step::testing::cluster(), FakeConnector::new(), tempfile::tempdir().unwrap());
        let context = context(&fake);
        let mut operation = Operation::new(&context, &cluster).unwrap();
        operation.fleet.slot("node1").connect(context.connector(), cluster.node("node1").unwrap()).unwrap();
        // Reading a pipe takes until somebody writes into it.
        let (pipe, host) = (dir.path().join("metadata.mfs"), fake.host("node1"));
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let writer = thread::spawn(move || {
            // Half a minute at most.
            for _ in 0..6000 {
                if host.breaths() > 0 {
                    break;
                }
                thread::sleep(Duration::from_millis(5));
            }
            std::fs::write(&pipe, "one")
        });
        assert_eq!(read(&mut operation, dir.path()).unwrap().unwrap().files.len(), 1);
        writer.join().unwrap().unwrap();
        assert!(fake.host("node1").breaths() > 0);
    }

    #[test]
    fn a_backup_is_named_by_its_content() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("metadata.mfs"), "one").unwrap();
        std::fs::write(dir.path().join("changelog.0.mfs"), "two").unwrap();
        std::fs::write(dir.path().join("README"), "no").unwrap();
        let saved = of_directory(dir.path()).unwrap();
        let names: Vec<&str> = saved.files.iter().map(|(name, ..)| name.as_str()).collect();
        assert_eq!((names, saved.bytes()), (vec!["changelog.0.mfs", "metadata.mfs"], 6));
        let before = name_of(&saved);
        std::fs::write(dir.path().join("changelog.0.mfs"), "too").unwrap();
        assert_ne!(name_of(&of_directory(dir.path()).unwrap()), before);
        assert!(before.starts_with("brought-") && before.len() == 20);
    }

    #[test]
    fn a_backup_that_has_changed_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("metadata.mfs", "one");
        write("changelog.0.mfs", "two");
        write("manifest.json", "{}");
        let list = sums(&of_directory(dir.path()).unwrap());
        write(SUMS, &format!("{list}{}  manifest.json\n", "0".repeat(64)));
        of_directory(dir.path()).unwrap();
        write("changelog.0.mfs", "too");
        assert!(of_directory(dir.path()).unwrap_err().contains("changelog.0.mfs has changed since the backup was made"));
        std::fs::remove_file(dir.path().join("changelog.0.mfs")).unwrap();
        assert!(of_directory(dir.path()).unwrap_err().contains("changelog.0.mfs"));
    }

    #[test]
    fn a_backup_whose_checksums_or_manifest_cannot_be_read_is_not_used() {
        for name in [SUMS, archive::MANIFEST] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("metadata.mfs"), "one").unwrap();
            std::fs::create_dir(dir.path().join(name)).unwrap();
            assert!(of_directory(dir.path()).unwrap_err().contains(&format!("{name} cannot be read")));
        }
    }

    #[test]
    fn a_backup_that_was_copied_in_part_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let whole = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs/m1.crash2");
        let copy = |name: &str| std::fs::write(dir.path().join(name), std::fs::read(whole.join(name)).unwrap()).unwrap();
        let manifest = serde_json::json!({
            "format": 1, "cluster": "prod", "node": "node1", "role": "master", "path": "/d", "version": 203, "base": "metadata.mfs.back",
            "base_version": 125, "degraded": [], "time": "t", "mfsctl": "0",
        });
        std::fs::write(dir.path().join(archive::MANIFEST), manifest.to_string()).unwrap();
        copy("metadata.mfs.back");
        let why = of_directory(dir.path()).unwrap_err();
        assert!(why.contains("is incomplete: it reaches version 125, and its manifest.json says 203"), "{why}");
        std::fs::write(dir.path().join(SUMS), "").unwrap();
        assert_eq!(of_directory(dir.path()).unwrap_err(), why, "an empty list is none");
        copy("changelog.0.mfs");
        of_directory(dir.path()).unwrap();
        std::fs::write(dir.path().join(archive::MANIFEST), "").unwrap();
        assert!(of_directory(dir.path()).unwrap_err().contains("manifest.json is empty"));
        std::fs::remove_file(dir.path().join("changelog.0.mfs")).unwrap();
        std::fs::remove_file(dir.path().join(archive::MANIFEST)).unwrap();
        of_directory(dir.path()).expect("any other directory is taken as it is");
    }
}
