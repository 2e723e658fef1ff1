//! The metadata, built from copies in a scratch directory, as `WORK/result`: with the version and the id that were to be expected, or not at all.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use moosefs::metadata::{Header, Metadata, checksum};

use super::copy::{SUMS, whole};
use super::disk::{self, Failed, beside};
use super::master::{Master, Scratch};
use super::merge::{Merged, Sources};
use super::system::Programs;
use super::{Result, complain};

/// Seconds that mfsmaster gets: hundreds of millions of files are loaded and stored for an hour.
const SECONDS: u64 = 7200;

/// What a whole file of metadata says of itself.
pub struct Head {
    /// The number of the next change.
    pub version: u64,
    /// In hex. An empty file system that was never saved has none.
    pub id: Option<String>,
}

impl Head {
    pub fn of(file: &Path) -> Result<Self> {
        let read = File::open(file).and_then(Metadata::read).of(file, "cannot be read")?;
        if let Header::Saved { format, .. } | Header::Foreign(format) = &read.header
            && !matches!(format.as_bytes(), [b'M', b'F', b'S', b'M', b' ', b'2'..=b'9', b'.', _])
        {
            return Err(format!(
                "{} is not metadata of MooseFS 2 or later: it begins with \"{}\"",
                file.display(),
                format.replace('\0', "?")
            ));
        }
        let version = read.version().ok_or_else(|| format!("{} is cut off: it has no end marker", file.display()))?;
        Ok(Self { version, id: read.id().map(|id| format!("{id:016x}")) })
    }
}

/// `WORK/result`: the metadata, and `about` with lines of `KEY=VALUE`.
pub struct Built {
    pub metadata: PathBuf,
    about: String,
}

impl Built {
    pub fn of(work: &Path) -> Option<Self> {
        let about = disk::text(&work.join("result/about"));
        (!about.is_empty()).then(|| Self { metadata: work.join("result/metadata.mfs"), about })
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.about.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    }

    /// Whether that file is what was built.
    pub fn is(&self, file: &Path) -> bool {
        disk::sha256(file).is_ok_and(|sum| Some(sum.as_str()) == self.value("sha256"))
    }
}

pub struct Order<'a> {
    pub work: &'a Path,
    /// mfsmaster's own configuration, for its account.
    pub config: &'a Path,
    /// The file system's, in hex; none of one that is new.
    pub id: Option<&'a str>,
    /// The version to reach, at least.
    pub version: u64,
    /// Later changes are left out.
    pub until: bool,
    /// The copy with the metadata.
    pub base: PathBuf,
    /// A copy whose changelogs add to it.
    pub extension: Option<PathBuf>,
}

impl Order<'_> {
    /// The metadata files are tried in turn: mfsmaster may find one damaged inside, and another reaches the same with more changes.
    pub fn build(&self, programs: &Programs, metadata: &[&str]) -> Result<String> {
        // An earlier run that was cut off may have built it of the very same files.
        let same = |built: &Built| metadata.iter().any(|name| built.value("inputs") == Some(&self.inputs(name)));
        if Built::of(self.work).is_some_and(|built| same(&built) && built.is(&built.metadata)) {
            return Ok(self.tell());
        }
        for name in metadata {
            match self.prepare(name).and_then(|expected| self.rebuild(programs, name, &expected)) {
                Ok(()) => return Ok(self.tell()),
                Err(why) => complain(&format!("{why}\n{name}: not used")),
            }
        }
        Err("no metadata could be built: nothing was changed".to_owned())
    }

    fn copies(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.base).chain(&self.extension)
    }

    /// What a result was built of.
    fn inputs(&self, name: &str) -> String {
        let (id, until) = (self.id.unwrap_or("-"), if self.until { " until" } else { "" });
        let (base, extension) = (self.base.display(), self.extension.as_deref().unwrap_or(Path::new("")).display());
        let sums: String = self.copies().map(|copy| disk::text(&copy.join(SUMS))).collect();
        checksum(format!("{name} {} {id} {base} {extension}{until}\n{sums}", self.version).as_bytes())
    }

    fn tell(&self) -> String {
        let prepared = disk::text(&self.work.join("prepared"));
        // Of the same names only the result's counts.
        let more: String = prepared.split_inclusive('\n').filter(|line| !line.starts_with("id=")).collect();
        disk::text(&self.work.join("result/about")) + &more
    }

    /// `WORK/scratch` with that metadata file and one changelog of all that follows it. Gives what will come of it; `WORK/prepared` has more.
    fn prepare(&self, name: &str) -> Result<Head> {
        let (scratch, source) = (self.work.join("scratch"), self.base.join(name));
        if let Some(copy) = self.copies().find(|copy| !whole(copy)) {
            return Err(format!("{} was changed after it was copied: its checksums differ", copy.display()));
        }
        let head = Head::of(&source)?;
        if let Some((found, wanted)) = head.id.as_deref().zip(self.id).filter(|(found, wanted)| found != wanted) {
            return Err(format!("{} belongs to the file system {found}, not {wanted}: foreign metadata is never used", source.display()));
        }
        let same = head.id.as_deref().zip(self.extension.as_deref()).map_or(Ok(false), |(id, copy)| has_metadata_of(copy, id))?;
        let sources = Sources::new(head.version, &self.base, self.extension.as_deref())?;
        disk::make_empty(&scratch)?;
        // The metadata as it is and as it will be; the changes in one file, and once more while they are corrected.
        disk::room(self.work, 2 * (disk::size(&source) + sources.bytes()))?;
        let merged = sources.merge(self.until.then_some(self.version), same, &scratch.join("changelog.0.mfs"))?;
        if head.id.is_none() && merged.changes == 0 {
            return Err(format!("{} is an empty file system, and there is no change after it", source.display()));
        }
        if merged.expected < self.version {
            let gap = merged.gap.map_or_else(String::new, |gap| format!(": changes {} to {} are missing", gap.from, gap.to));
            return Err(format!("its changes reach version {}, not {}{gap}", merged.expected, self.version));
        }
        disk::copy(&source, &scratch.join("metadata.mfs.back")).of(&source, "cannot be copied")?;
        disk::put(&self.work.join("prepared"), &prepared(name, &head, &merged))?;
        Ok(Head { version: merged.expected, id: head.id })
    }

    /// Lets mfsmaster itself read `WORK/scratch` and write it again.
    fn rebuild(&self, programs: &Programs, name: &str, expected: &Head) -> Result<()> {
        let master = Master::here(programs).map_err(|why| format!("{why}: choose another node with --on"))?;
        let (user, group) = (self.account("WORKING_USER"), self.account("WORKING_GROUP"));
        let scratch = Scratch { dir: self.work.join("scratch"), log: self.work.join("restore.log"), user, group };
        let began = Instant::now();
        match master.restore(&scratch, SECONDS)? {
            0 => {}
            status => return Err(failure(&scratch, status)),
        }
        let (took, made) = (began.elapsed().as_secs(), scratch.dir.join("metadata.mfs"));
        let Head { version, id } = Head::of(&made).map_err(|why| format!("mfsmaster reported success, but {why}"))?;
        if version != expected.version {
            return Err(format!(
                "the restored metadata has version {version}, not {}: changes were skipped; it is not used",
                expected.version
            ));
        }
        let id = id.unwrap_or_default();
        if let Some(wanted) = expected.id.as_ref().filter(|wanted| **wanted != id) {
            return Err(format!("the restored metadata belongs to file system {id}, not {wanted}: it is not used"));
        }
        if disk::size(&scratch.left_out()) > 0 {
            fs::rename(scratch.left_out(), self.work.join("left-out")).of(&scratch.left_out(), "cannot be moved")?;
        }
        let result = self.work.join("result");
        let new = beside(&result, ".new");
        let metadata = new.join("metadata.mfs");
        disk::make_empty(&new)?;
        fs::rename(&made, &metadata).of(&made, "cannot be moved")?;
        let (bytes, sum, inputs) =
            (disk::size(&metadata), disk::sha256(&metadata).of(&metadata, "cannot be read back")?, self.inputs(name));
        disk::put(
            &new.join("about"),
            &format!("version={version}\nid={id}\nbytes={bytes}\nsha256={sum}\nseconds={took}\ninputs={inputs}"),
        )?;
        disk::flush_all(&new)?;
        disk::remove(&result)?;
        disk::take_name(&result)
    }

    /// The last one counts. A comment may follow it directly.
    fn account(&self, key: &str) -> String {
        let text = disk::text(self.config);
        let last = text.lines().rev().find_map(|line| line.trim_start().strip_prefix(key)?.trim_start().strip_prefix('='));
        let name = last.and_then(|value| value.split('#').next()?.split_whitespace().next());
        name.unwrap_or("mfs").to_owned()
    }
}

fn has_metadata_of(copy: &Path, id: &str) -> Result<bool> {
    let mut files = disk::plain_files(copy)?.into_iter().filter(|name| name.starts_with("metadata"));
    Ok(files.any(|name| Head::of(&copy.join(name)).is_ok_and(|head| head.id.as_deref() == Some(id))))
}

fn prepared(name: &str, base: &Head, merged: &Merged) -> String {
    let Merged { expected, changes, added, dropped, first_time, last_time, gap, beyond } = merged;
    let [first_time, last_time] = [first_time, last_time].map(|time| time.map_or_else(|| "-".to_owned(), |time| time.to_string()));
    let gap = gap.map_or_else(String::new, |gap| format!("{} {}", gap.from, gap.to));
    format!(
        "metadata={name}\nbase_version={}\nid={}\nexpected={expected}\nchanges={changes}\nadded={added}\ndropped={dropped}\n\
         first_time={first_time}\nlast_time={last_time}\ngap={gap}\nbeyond={beyond}",
        base.version,
        base.id.as_deref().unwrap_or("-")
    )
}

/// mfsmaster's last complaints, and what they mean.
fn failure(scratch: &Scratch, status: i32) -> String {
    let said = scratch.said().replace(|sign: char| matches!(sign, '\0'..='\x08' | '\x0e'..='\x1f'), "");
    let has = |line: &str, words: &[&str]| words.iter().any(|word| line.contains(word));
    let complaints = ["error", "wrong", "found", "missing", "hole", "cannot", "can't", "not enough", "denied"];
    // Never -i, which mfsmaster advises: it goes on without what it cannot read, whatever that is.
    let lines: Vec<&str> = said.lines().filter(|line| has(line, &complaints) && !has(line, &["can't resolve", "'-i' flag"])).collect();
    let last: String = lines.iter().skip(lines.len().saturating_sub(5)).flat_map(|line| [line, "\n"]).collect();
    let log = scratch.log.display();
    let why = match (scratch.refused(), status) {
        (Some(refused), _) => {
            let (id, line) = (refused.id, String::from_utf8_lossy(&refused.text).chars().take(200).collect::<String>());
            let change = line.split_once('|').map_or("", |(_, change)| change);
            format!("mfsmaster cannot read change {id}, {change}: `mfsctl restore-meta --before-change {id}` goes back to before it")
        }
        (None, 124) => format!("mfsmaster did not finish within {SECONDS} s"),
        (None, 137) => "mfsmaster was killed, probably because of too little memory: choose a node with more memory (--on)".to_owned(),
        (None, 134 | 139) => format!("mfsmaster crashed (exit {status}): the metadata is damaged inside; see {log}"),
        (None, _) => format!("mfsmaster failed (exit {status}); see {log}"),
    };
    last + &why
}
