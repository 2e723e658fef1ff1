//! Brings a copy of metadata that was saved on a node to the operator's machine, piece by piece, and verifies it.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::archive::{available, sha256_while};
use crate::engine::history;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::remote::{Request, Transport, pieces};
use crate::step::takeover::split_brain::SAVED_WITHIN;

/// A copy kept on a node.
#[derive(Debug, PartialEq, Eq)]
pub struct Saved {
    pub dir: String,
    /// Name, size in bytes and SHA-256 of each file.
    pub files: Vec<(String, u64, String)>,
}

impl Saved {
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|(_, bytes, _)| bytes).sum()
    }
}

/// Asks a node for the copy of its side's present generation, which the node verifies.
pub fn find(transport: &mut dyn Transport) -> Result<Saved, String> {
    let output = transport.run(&Request::new([HA_SCRIPT, "saved-side"]).within(SAVED_WITHIN)).map_err(|e| e.to_string())?;
    if !output.success() {
        return Err(output.error_text().trim().to_owned());
    }
    parse(&output.text()).ok_or_else(|| format!("unexpected answer of mfs-ha saved-side: {}", output.text().trim()))
}

/// Reads `saved=DIRECTORY` and a line a file: `file=SHA256 BYTES NAME`.
pub fn parse(text: &str) -> Option<Saved> {
    let mut lines = text.lines();
    let dir = lines.next()?.strip_prefix("saved=")?.to_owned();
    let plain = |name: &str| !name.starts_with('.') && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let mut files = Vec::new();
    for line in lines {
        let mut words = line.strip_prefix("file=")?.splitn(3, ' ');
        let (sum, bytes, name) = (words.next()?, words.next()?.parse().ok()?, words.next()?);
        if !plain(name) || sum.len() != 64 || !sum.chars().all(|c| c.is_ascii_hexdigit()) {
            return None;
        }
        files.push((name.to_owned(), bytes, sum.to_owned()));
    }
    let name_of_dir = dir.rsplit('/').next()?;
    (dir.starts_with('/') && plain(name_of_dir) && !files.is_empty()).then_some(Saved { dir, files })
}

/// Where it goes here: `$XDG_STATE_HOME/mfsctl/split-brain/CLUSTER/NODE-GENERATION-CONTENT`.
pub fn place(cluster: &str, node: &str, saved: &Saved) -> Result<PathBuf, String> {
    let name = saved.dir.rsplit('/').next().unwrap_or_default();
    Ok(history::state_dir()?.join("split-brain").join(cluster).join(format!("{node}-{name}")))
}

/// Bytes free here for a copy; `None` when that cannot be asked.
pub fn room() -> Option<u64> {
    let state = history::state_dir().ok()?;
    let there = state.ancestors().find(|dir| dir.is_dir())?;
    available(there).ok()
}

/// Bytes written here before they are flushed: all at the end would take longer than the connection may be silent.
const FLUSHED: u64 = 256 << 20;

/// A checksum of a file here. A master's connection has the operator lock, which ends after half a minute without a sign of life.
fn sum_of(path: &Path, transport: &mut dyn Transport) -> std::io::Result<String> {
    // A connection that is dead is noticed by whoever uses it next.
    sha256_while(path, &mut || drop(transport.keep_alive()))
}

/// Brings what is not here yet. `keep_alive` is called between pieces, with the bytes brought so far; its error ends it.
pub fn bring(
    transport: &mut dyn Transport,
    saved: &Saved,
    place: &Path,
    keep_alive: &mut dyn FnMut(u64) -> Result<(), String>,
) -> Result<(), String> {
    let told = |path: &Path, e: std::io::Error| format!("{}: {e}", path.display());
    DirBuilder::new().recursive(true).mode(0o700).create(place).map_err(|e| told(place, e))?;
    let mut done = 0;
    let mut sums = String::new();
    for (name, bytes, sum) in &saved.files {
        let path = place.join(name);
        if sum_of(&path, transport).is_ok_and(|found| found == *sum) {
            transport.keep_alive().map_err(|e| e.to_string())?;
        } else {
            let part = place.join(format!(".{name}.part"));
            let mut file =
                OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&part).map_err(|e| told(&part, e))?;
            let mut at = 0;
            pieces::fetch(transport, &format!("{}/{name}", saved.dir), *bytes, &mut |piece| {
                file.write_all(piece).map_err(|e| told(&part, e))?;
                at += piece.len() as u64;
                if at % FLUSHED < piece.len() as u64 {
                    file.sync_data().map_err(|e| told(&part, e))?;
                }
                keep_alive(done + at)
            })
            .map_err(|e| e.to_string())?;
            file.sync_all().map_err(|e| told(&part, e))?;
            if sum_of(&part, transport).map_err(|e| told(&part, e))? != *sum {
                return Err(format!("{name} was damaged while it was copied: its checksum (SHA-256) differs"));
            }
            fs::rename(&part, &path).map_err(|e| told(&path, e))?;
        }
        done += bytes;
        sums.push_str(&format!("{sum}  {name}\n"));
    }
    let list = place.join("SHA256SUMS");
    fs::write(&list, sums).map_err(|e| told(&list, e))?;
    fs::File::open(place).and_then(|dir| dir.sync_all()).map_err(|e| told(place, e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::sha256;
    use crate::remote::fake::FakeConnector;
    use crate::remote::local::LocalTransport;
    use crate::remote::{Connect, Target};

    #[test]
    fn names_that_lead_elsewhere_are_refused() {
        let sum = "a".repeat(64);
        let saved = parse(&format!("saved=/var/lib/x/mfs-1\nfile={sum} 12 metadata.mfs\n")).unwrap();
        assert_eq!((saved.dir.as_str(), saved.bytes()), ("/var/lib/x/mfs-1", 12));
        for wrong in [
            format!("saved=/x/m\nfile={sum} 12 ../metadata.mfs\n"),
            format!("saved=/x/m\nfile={sum} 12 /etc/passwd\n"),
            format!("saved=/x/m\nfile={sum} 12 .hidden\n"),
            "saved=/x/m\nfile=abc 12 metadata.mfs\n".to_owned(),
            format!("saved=/x/..\nfile={sum} 12 metadata.mfs\n"),
            format!("saved=x/m\nfile={sum} 12 metadata.mfs\n"),
            "saved=/x/m\n".to_owned(),
            String::new(),
        ] {
            assert_eq!(parse(&wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_operator_lock_lives_on_while_a_large_file_is_checked() {
        let (here, fake) = (tempfile::tempdir().unwrap(), FakeConnector::new());
        let path = here.path().join("metadata.mfs");
        fs::write(&path, vec![7_u8; 20 << 20]).unwrap();
        let files = vec![("metadata.mfs".to_owned(), 20 << 20, sha256(&path).unwrap())];
        let mut transport = fake.connect(&Target { name: "n".to_owned(), ..Target::default() }).unwrap();
        bring(transport.as_mut(), &Saved { dir: "/there".to_owned(), files }, here.path(), &mut |_| Ok(())).unwrap();
        assert!(fake.host("n").breaths() > 20, "{}", fake.host("n").breaths());
    }

    #[test]
    fn what_arrives_is_verified_and_not_brought_twice() {
        let there = tempfile::tempdir().unwrap();
        let here = tempfile::tempdir().unwrap();
        let content: Vec<u8> = (0..20_000_000_u32).map(|n| n.to_le_bytes()[0] ^ n.to_le_bytes()[2]).collect();
        fs::write(there.path().join("metadata.mfs"), &content).unwrap();
        fs::write(there.path().join("changelog.0.mfs"), b"1: 2|A()\n").unwrap();
        let dir = there.path().display().to_string();
        let sum = |name: &str| sha256(&there.path().join(name)).unwrap();
        let files = vec![
            ("metadata.mfs".to_owned(), content.len() as u64, sum("metadata.mfs")),
            ("changelog.0.mfs".to_owned(), 9, sum("changelog.0.mfs")),
        ];
        let saved = Saved { dir, files };
        let mut transport = LocalTransport::new("n");
        let place = here.path().join("deep/er");
        let mut calls = 0;
        bring(&mut transport, &saved, &place, &mut |_| {
            calls += 1;
            Ok(())
        })
        .unwrap();
        assert_eq!((calls, fs::read(place.join("metadata.mfs")).unwrap() == content), (4, true));
        bring(&mut transport, &saved, &place, &mut |_| Err("brought twice".into())).unwrap();
        // A piece that changed on the way is not taken for the file.
        let mut wrong = saved;
        wrong.files[0].2 = "0".repeat(64);
        assert!(bring(&mut transport, &wrong, &place, &mut |_| Ok(())).unwrap_err().contains("was damaged while it was copied"));
        assert!(bring(&mut transport, &wrong, &place, &mut |_| Err("stop".into())).is_err());
    }
}
