//! A directory as a whole: what it can be restored to, and which of several to restore from.

use std::cmp::Reverse;

use serde::Serialize;

use super::{Changelog, Kind, Metadata, Range, Stamp, Tail, joined};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// Name without a directory.
    pub name: String,
    pub kind: Kind,
    /// Bytes.
    pub size: u64,
    /// Modification time, seconds since 1970.
    pub modified: i64,
    pub content: Content,
}

/// What was read of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// Both ends of metadata.
    Metadata(Metadata),
    /// A changelog, read to its end.
    Changelog(Box<Changelog>),
    /// First and last change of a changelog that was not read between them, as it is older than the newest metadata.
    Ends(Range),
    /// It could not be read, or was too large to; why.
    Unread(String),
    Other,
}

/// A metadata directory of one host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directory {
    /// Path on the host.
    pub path: String,
    pub present: bool,
    /// Its metadata and changelogs; other files are left out, and such with names that MooseFS does not give.
    pub files: Vec<File>,
}

/// A metadata file of a directory and how far the changelogs beside it carry it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Candidate {
    /// Name of the metadata file.
    pub base: String,
    /// The file system's id; `None` when the metadata is new and no changelog sets it.
    pub id: Option<u64>,
    pub version: u64,
    /// Version after every change that follows in an unbroken row: the last one's number and one.
    pub next: u64,
    /// Whether no change of the directory lies beyond a gap.
    pub contiguous: bool,
    /// The changes missing at the first gap, when there is one.
    pub missing: Option<Range>,
    /// Changelogs with changes from the version on.
    pub changelogs: Vec<String>,
    /// Those of them that must be cut to whole lines first.
    pub torn: Vec<String>,
    /// Those of them that are damaged inside, disordered or unread; nothing can be promised with such.
    pub doubtful: Vec<String>,
    /// The last change, when a changelog has it.
    pub last: Option<Stamp>,
}

impl Directory {
    pub fn file(&self, name: &str) -> Option<&File> {
        self.files.iter().find(|f| f.name == name)
    }

    /// Its changelogs that were read to the end.
    pub fn changelogs(&self) -> impl Iterator<Item = (&File, &Changelog)> {
        self.files.iter().filter_map(|f| match &f.content {
            Content::Changelog(log) => Some((f, log.as_ref())),
            _ => None,
        })
    }

    /// Whether another host's changelogs tell something else of the changes from `from` on, as far as blocks of the same extent show it.
    /// mfsmaster merges changes that differ under one number without a word.
    pub fn contradicts(&self, other: &Self, from: u64) -> bool {
        self.changelogs().flat_map(|(_, log)| &log.blocks).filter(|mine| mine.range.to >= from).any(|mine| {
            let mut theirs = other.changelogs().flat_map(|(_, log)| &log.blocks);
            theirs.any(|block| block.range == mine.range && block.lines == mine.lines && block.sha256 != mine.sha256)
        })
    }

    /// Every whole metadata file with what the changelogs add to it, the best first.
    /// `metadata.mfs.empty` and files under other names count for nothing.
    pub fn candidates(&self) -> Vec<Candidate> {
        let mut found: Vec<Candidate> = self
            .files
            .iter()
            .filter(|file| file.kind.is_base())
            .filter_map(|file| match &file.content {
                Content::Metadata(metadata) => Some(self.candidate(file, metadata.version()?, metadata.id())),
                _ => None,
            })
            .collect();
        found.sort_by_key(|candidate| Reverse(candidate.rank()));
        found
    }

    /// What the directory can best be restored to.
    pub fn best(&self) -> Option<Candidate> {
        self.candidates().into_iter().next()
    }

    fn candidate(&self, base: &File, version: u64, id: Option<u64>) -> Candidate {
        let mut all = Vec::new();
        let mut found = Candidate {
            base: base.name.clone(),
            id,
            version,
            next: version,
            contiguous: true,
            missing: None,
            changelogs: Vec::new(),
            torn: Vec::new(),
            doubtful: Vec::new(),
            last: None,
        };
        for file in self.files.iter().filter(|f| f.kind.is_changelog()) {
            let last = match &file.content {
                Content::Changelog(log) => {
                    found.id = found.id.or(log.meta_id);
                    all.extend(log.runs());
                    if log.last.is_some_and(|last| last.id >= version) {
                        found.last = found.last.max(log.last);
                    }
                    // A torn file without one whole line may hold any change.
                    log.last.map_or(if log.tail == Tail::Clean { 0 } else { version }, |last| last.id)
                }
                Content::Ends(range) => {
                    all.push(*range);
                    range.to
                }
                _ => version,
            };
            if last < version {
                continue;
            }
            found.changelogs.push(file.name.clone());
            if matches!(&file.content, Content::Changelog(log) if log.tail != Tail::Clean) {
                found.torn.push(file.name.clone());
            }
            if !matches!(&file.content, Content::Changelog(log) if log.in_order() && log.gaps as usize <= log.missing.len()) {
                found.doubtful.push(file.name.clone());
            }
        }
        for run in joined(all) {
            if run.from > found.next {
                found.missing = Some(Range { from: found.next, to: run.from - 1 });
                found.contiguous = false;
                break;
            }
            found.next = found.next.max(run.to.saturating_add(1));
        }
        found.last = found.last.filter(|last| last.id < found.next);
        found
    }
}

impl Candidate {
    /// Order of preference among copies of one file system; every one has a whole metadata file.
    fn rank(&self) -> impl Ord + use<> {
        (self.doubtful.is_empty(), self.torn.is_empty(), self.contiguous, self.next, self.version)
    }
}

/// The best of several hosts' directories: of the same file system, without doubt about a changelog, without a torn
/// tail, unbroken, and then the one that reaches furthest. With no `id` given, any file system counts as the same.
pub fn best(directories: &[Directory], id: Option<u64>) -> Option<(&Directory, Candidate)> {
    let every = directories.iter().flat_map(|d| d.candidates().into_iter().map(move |c| (d, c)));
    let same = every.filter(|(_, c)| id.is_none() || c.id == id);
    // Of equals the first stays.
    same.reduce(|best, other| if other.1.rank() > best.1.rank() { other } else { best })
}
