//! Determines what a metadata directory can be restored to, and which of several directories is the
//! best source. The entry point is [`MetadataDirectory::restore_candidates`].

use std::cmp::Reverse;

use serde::Serialize;

use super::{
    ChangeRange, ChangeStamp, ChangelogSummary, ChangelogTail, MetadataFileKind, MetadataSummary,
    merge_ranges,
};

/// A metadata file or changelog in a [`MetadataDirectory`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataDirectoryEntry {
    /// The file name, without a directory.
    pub name: String,
    pub kind: MetadataFileKind,
    /// The size in bytes.
    pub size: u64,
    /// Modification time, seconds since 1970.
    pub modified: i64,
    pub content: FileSummary,
}

/// What was read from a file in a metadata directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileSummary {
    /// The header and the end marker of a metadata file.
    Metadata(MetadataSummary),
    /// The summary of a changelog that was scanned completely.
    Changelog(Box<ChangelogSummary>),
    /// The first and the last change of a changelog that was not scanned in between, because it is
    /// older than the newest metadata.
    EndsOnly(ChangeRange),
    /// The file was unreadable or too large. Holds the reason.
    Unread(String),
    Other,
}

/// The contents of one host's metadata directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataDirectory {
    /// Path on the host.
    pub path: String,
    pub present: bool,
    /// The metadata files and changelogs. Other files, and files with names that MooseFS does not
    /// use, are omitted.
    pub files: Vec<MetadataDirectoryEntry>,
}

/// A metadata file that a restore can start from, and how far the changelogs in the same directory
/// advance it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RestoreCandidate {
    /// Name of the metadata file.
    pub base: String,
    /// The file system's id; `None` when the metadata is new and no changelog sets it.
    pub id: Option<u64>,
    pub version: u64,
    /// The version after replaying all changes that follow without a gap: the id of the last such
    /// change plus one.
    #[serde(rename = "next")]
    pub next_version: u64,
    /// Whether the directory holds no change beyond a gap.
    pub contiguous: bool,
    /// The changes missing at the first gap, when there is one.
    pub missing: Option<ChangeRange>,
    /// The names of the changelogs that hold changes from `version` on.
    pub changelogs: Vec<String>,
    /// Those of `changelogs` that must first be truncated to complete lines.
    pub torn: Vec<String>,
    /// Those of `changelogs` that are damaged internally, out of order or unread. With any of
    /// these, the outcome of a restore cannot be predicted.
    pub doubtful: Vec<String>,
    /// The last change, if a changelog contains it.
    pub last: Option<ChangeStamp>,
}

impl MetadataDirectory {
    /// Returns the file with this name, if the directory has one.
    pub fn file(&self, name: &str) -> Option<&MetadataDirectoryEntry> {
        self.files.iter().find(|f| f.name == name)
    }

    /// Returns the changelogs that were scanned completely, each with its summary.
    pub fn scanned_changelogs(
        &self,
    ) -> impl Iterator<Item = (&MetadataDirectoryEntry, &ChangelogSummary)> {
        self.files.iter().filter_map(|f| match &f.content {
            FileSummary::Changelog(log) => Some((f, log.as_ref())),
            _ => None,
        })
    }

    /// Returns whether the changelogs of `other` record different content for any change from
    /// `from_change` on. Only blocks that cover the same changes can be compared.
    ///
    /// This check is needed because mfsmaster silently merges different changes that have the same
    /// id.
    pub fn conflicts_with(&self, other: &Self, from_change: u64) -> bool {
        self.scanned_changelogs()
            .flat_map(|(_, log)| &log.blocks)
            .filter(|mine| mine.range.to >= from_change)
            .any(|mine| {
                let mut theirs = other.scanned_changelogs().flat_map(|(_, log)| &log.blocks);
                theirs.any(|block| {
                    block.range == mine.range
                        && block.lines == mine.lines
                        && block.sha256 != mine.sha256
                })
            })
    }

    /// Returns a restore candidate for every complete metadata file, the best first.
    /// `metadata.mfs.empty` and files with other names are ignored.
    pub fn restore_candidates(&self) -> Vec<RestoreCandidate> {
        let mut candidates: Vec<RestoreCandidate> = self
            .files
            .iter()
            .filter(|file| file.kind.is_restore_base())
            .filter_map(|file| match &file.content {
                FileSummary::Metadata(metadata) => {
                    Some(self.build_candidate(file, metadata.version()?, metadata.file_system_id()))
                }
                _ => None,
            })
            .collect();
        candidates.sort_by_key(|candidate| Reverse(candidate.rank()));
        candidates
    }

    /// Returns the best restore candidate of this directory, or `None` if it has no complete
    /// metadata file.
    pub fn best_candidate(&self) -> Option<RestoreCandidate> {
        self.restore_candidates().into_iter().next()
    }

    /// Determines how far the changelogs of this directory advance the metadata file `base`, whose
    /// header holds `version` and the file system's `id`.
    fn build_candidate(
        &self,
        base: &MetadataDirectoryEntry,
        version: u64,
        id: Option<u64>,
    ) -> RestoreCandidate {
        let mut ranges = Vec::new();
        let mut candidate = RestoreCandidate {
            base: base.name.clone(),
            id,
            version,
            next_version: version,
            contiguous: true,
            missing: None,
            changelogs: Vec::new(),
            torn: Vec::new(),
            doubtful: Vec::new(),
            last: None,
        };

        for file in self.files.iter().filter(|f| f.kind.is_changelog()) {
            let last = match &file.content {
                FileSummary::Changelog(log) => {
                    candidate.id = candidate.id.or(log.meta_id);
                    ranges.extend(log.contiguous_ranges());
                    if log.last.is_some_and(|last| last.id >= version) {
                        candidate.last = candidate.last.max(log.last);
                    }
                    // A torn file without a single complete line may hold any change.
                    log.last.map_or(
                        if log.tail == ChangelogTail::Clean { 0 } else { version },
                        |last| last.id,
                    )
                }
                FileSummary::EndsOnly(range) => {
                    ranges.push(*range);
                    range.to
                }
                _ => version,
            };

            if last < version {
                continue;
            }
            candidate.changelogs.push(file.name.clone());
            if matches!(&file.content, FileSummary::Changelog(log)
                if log.tail != ChangelogTail::Clean)
            {
                candidate.torn.push(file.name.clone());
            }
            if !matches!(&file.content, FileSummary::Changelog(log)
                if log.is_well_formed() && log.gaps as usize <= log.missing.len())
            {
                candidate.doubtful.push(file.name.clone());
            }
        }

        for run in merge_ranges(ranges) {
            if run.from > candidate.next_version {
                candidate.missing =
                    Some(ChangeRange { from: candidate.next_version, to: run.from - 1 });
                candidate.contiguous = false;
                break;
            }
            candidate.next_version = candidate.next_version.max(run.to.saturating_add(1));
        }

        candidate.last = candidate.last.filter(|last| last.id < candidate.next_version);
        candidate
    }
}

impl RestoreCandidate {
    /// Returns a sort key for candidates of one file system, where greater is better. Every
    /// candidate has a complete metadata file.
    fn rank(&self) -> impl Ord + use<> {
        (
            self.doubtful.is_empty(),
            self.torn.is_empty(),
            self.contiguous,
            self.next_version,
            self.version,
        )
    }
}

/// Selects the best restore candidate among the directories of several hosts. Returns `None` if
/// none belongs to the file system `id`; without an `id`, every file system qualifies.
///
/// The criteria are, in this order: no doubtful changelog, no torn tail, no gap, and the highest
/// version reached.
pub fn best_restore_source(
    directories: &[MetadataDirectory],
    id: Option<u64>,
) -> Option<(&MetadataDirectory, RestoreCandidate)> {
    let candidates =
        directories.iter().flat_map(|d| d.restore_candidates().into_iter().map(move |c| (d, c)));
    let matching = candidates.filter(|(_, c)| id.is_none() || c.id == id);
    // On a tie, the first candidate wins.
    matching.reduce(|best, other| if other.1.rank() > best.1.rank() { other } else { best })
}
