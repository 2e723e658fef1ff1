//! Selects the deleted files that a trash command refers to, and computes where each is restored.
//! The entry point is [`select_deleted_files`].

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use globset::{GlobBuilder, GlobMatcher};
use moosefs::protocol::files::{MAX_NAME_LENGTH, TrashEntry, TrashFile};

use super::path;

/// The prefix of a pattern that names a file by its inode number: `id:1234`.
const ID_PREFIX: &[u8] = b"id:";

/// A command-line argument that selects deleted files.
#[derive(Debug, Clone)]
pub enum TrashPattern {
    /// One file, by its inode number.
    Id(u32),
    /// The absolute path of a file, or of a directory with everything that was in it.
    Path(LiteralOrGlob),
    /// A bare name, which matches files and directories of that name anywhere.
    Name(LiteralOrGlob),
}

/// A text that is matched literally first, and as a glob if nothing has that exact name.
#[derive(Debug, Clone)]
pub struct LiteralOrGlob {
    exact: Vec<u8>,
    glob: Option<GlobMatcher>,
}

impl LiteralOrGlob {
    fn new(exact: Vec<u8>) -> Self {
        let has_wildcards = exact.iter().any(|b| b"*?[{".contains(b));
        // A text such as `a[1` is not a valid glob, but may be the name of a file.
        let build = |text: &str| {
            GlobBuilder::new(text).literal_separator(true).backslash_escape(true).build().ok()
        };
        let glob = std::str::from_utf8(&exact)
            .ok()
            .filter(|_| has_wildcards)
            .and_then(build)
            .map(|glob| glob.compile_matcher());
        Self { exact, glob }
    }

    /// Returns whether `text` matches, either as a glob or literally.
    fn matches(&self, text: &[u8], use_glob: bool) -> bool {
        if use_glob {
            self.glob.as_ref().is_some_and(|g| g.is_match(OsStr::from_bytes(text)))
        } else {
            text == self.exact
        }
    }
}

impl TrashPattern {
    /// Parses `id:NUMBER`, an absolute path or a bare name.
    pub fn parse(input: &[u8]) -> Result<Self, String> {
        if let Some(number) = input.strip_prefix(ID_PREFIX) {
            let number = std::str::from_utf8(number).ok().and_then(|n| n.parse().ok());
            return number.map(Self::Id).ok_or_else(|| {
                format!("{}: the number is missing: id:1234", path::display_path(input))
            });
        }

        if input.starts_with(b"/") {
            return path::parse_path(input).map(|path| Self::Path(LiteralOrGlob::new(path)));
        }
        if input.is_empty() || input.contains(&b'/') {
            return Err(format!(
                "{}: begin a path with a slash, or give a name without slashes",
                path::display_path(input)
            ));
        }
        Ok(Self::Name(LiteralOrGlob::new(input.to_vec())))
    }

    /// Formats the pattern for messages.
    fn display(&self) -> String {
        match self {
            Self::Id(number) => format!("id:{number}"),
            Self::Path(matcher) | Self::Name(matcher) => path::display_path(&matcher.exact),
        }
    }

    /// Returns the length of the part of the file's path that the pattern matches: the whole path,
    /// or that of a directory which contained the file. Returns `None` if it does not match.
    fn matched_prefix_len(&self, file: &TrashEntry, use_glob: bool) -> Option<usize> {
        let path = file.path.as_slice();
        match self {
            Self::Id(number) => (!use_glob && file.inode.0 == *number).then_some(path.len()),
            Self::Path(matcher) if matcher.exact == b"/" => (!use_glob).then_some(0),
            Self::Path(matcher) => {
                component_ends(path).find(|end| matcher.matches(&path[..*end], use_glob))
            }
            Self::Name(matcher) => {
                let mut from = 1;
                component_ends(path).find(|end| {
                    let name = &path[from.min(*end)..*end];
                    from = end + 1;
                    matcher.matches(name, use_glob)
                })
            }
        }
    }
}

/// Returns the end offset of each component of an absolute path.
fn component_ends(path: &[u8]) -> impl Iterator<Item = usize> {
    (1..=path.len()).filter(move |at| path.get(*at).is_none_or(|b| *b == b'/'))
}

/// The deleted files that a list of patterns selects, sorted by path.
#[derive(Debug)]
pub struct TrashSelection {
    pub files: Vec<TrashEntry>,
    /// For each file, the length of the matched prefix of its path.
    matched_lens: Vec<usize>,
    /// The patterns that match no file.
    pub unmatched: Vec<String>,
    /// The number of unselected files that have lost the beginning of their path and may have been
    /// in a selected directory. It is 0 unless a pattern is a path.
    pub truncated_paths: usize,
}

/// A selected deleted file with its attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelectedTrashFile {
    pub file: TrashFile,
    /// The length of the prefix of its path that the pattern matched.
    pub matched_len: usize,
}

/// An inclusive range of deletion times, in seconds since 1970.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeletionTimeRange {
    pub since: Option<i64>,
    pub until: Option<i64>,
}

impl DeletionTimeRange {
    /// Returns whether the file was deleted within this range.
    fn contains(&self, file: &TrashFile) -> bool {
        let at = i64::from(file.attr.changed);
        self.since.is_none_or(|s| at >= s) && self.until.is_none_or(|u| at <= u)
    }
}

/// Selects the files that match any of the patterns, or all files if there are no patterns. A
/// pattern is tried as a glob only if it matches nothing literally.
pub fn select_deleted_files(files: Vec<TrashEntry>, patterns: &[TrashPattern]) -> TrashSelection {
    let mut files: Vec<Option<TrashEntry>> = files.into_iter().map(Some).collect();
    let mut selected: Vec<(TrashEntry, usize)> = Vec::new();
    let mut unmatched: Vec<String> = Vec::new();
    let all = TrashPattern::Path(LiteralOrGlob { exact: b"/".to_vec(), glob: None });
    for pattern in if patterns.is_empty() { std::slice::from_ref(&all) } else { patterns } {
        let before = selected.len();
        for use_glob in [false, true] {
            for slot in &mut files {
                if let Some(matched_len) =
                    slot.as_ref().and_then(|f| pattern.matched_prefix_len(f, use_glob))
                {
                    selected.extend(slot.take().map(|file| (file, matched_len)));
                }
            }
            if selected.len() > before {
                break;
            }
        }

        // An earlier pattern may have taken the same files.
        let is_match = |file: &TrashEntry| {
            [false, true]
                .into_iter()
                .any(|use_glob| pattern.matched_prefix_len(file, use_glob).is_some())
        };
        if selected.len() == before && !selected.iter().any(|(file, _)| is_match(file)) {
            unmatched.push(pattern.display());
        }
    }

    let by_path = patterns.iter().any(|pattern| matches!(pattern, TrashPattern::Path(_)));
    let truncated_paths =
        files.iter().flatten().filter(|file| by_path && !file.has_complete_path()).count();
    selected.sort_unstable_by(|(a, _), (b, _)| a.path.cmp(&b.path).then(a.inode.cmp(&b.inode)));

    let (files, matched_len) = selected.into_iter().unzip();
    TrashSelection { files, matched_lens: matched_len, unmatched, truncated_paths }
}

impl TrashSelection {
    /// Returns about `size` files starting at index `from`. The batch is extended so that files
    /// with the same path stay together.
    pub fn batch(&self, from: usize, size: usize) -> &[TrashEntry] {
        let mut end = from.saturating_add(size).min(self.files.len());
        while end > from
            && end < self.files.len()
            && self.files[end].path == self.files[end - 1].path
        {
            end += 1;
        }
        self.files.get(from..end).unwrap_or_default()
    }

    /// Combines the batch that starts at `from` with its `details`, where `None` stands for a file
    /// that has left the trash. Returns the files deleted within `range`, sorted by path and then
    /// newest first.
    pub fn resolve_batch(
        &self,
        from: usize,
        details: Vec<Option<TrashFile>>,
        range: DeletionTimeRange,
    ) -> Vec<SelectedTrashFile> {
        let matched_len = self.matched_lens.iter().skip(from);
        let details = details.into_iter().zip(matched_len).filter_map(|(file, matched_len)| {
            file.map(|file| SelectedTrashFile { file, matched_len: *matched_len })
        });
        let mut files: Vec<SelectedTrashFile> =
            details.filter(|pick| range.contains(&pick.file)).collect();
        files.sort_by(|a, b| {
            let a = &a.file;
            let b = &b.file;
            a.path
                .cmp(&b.path)
                .then(b.attr.changed.cmp(&a.attr.changed))
                .then(b.inode.cmp(&a.inode))
        });
        files
    }
}

/// Splits sorted files into the newest version of each path and the rest. The rest are older
/// versions and the files for which `is_excluded` is true.
pub fn partition_newest(
    files: Vec<SelectedTrashFile>,
    is_excluded: impl Fn(&TrashFile) -> bool,
) -> (Vec<SelectedTrashFile>, Vec<SelectedTrashFile>) {
    let mut newest: Vec<SelectedTrashFile> = Vec::new();
    let mut others: Vec<SelectedTrashFile> = Vec::new();
    for pick in files {
        let is_older = newest.last().is_some_and(|last| last.file.path == pick.file.path);
        if is_older || is_excluded(&pick.file) { others.push(pick) } else { newest.push(pick) }
    }
    (newest, others)
}

/// Returns whether all files belong to one matched file or directory, which can then be restored
/// under another name.
pub fn is_single_item(files: &[SelectedTrashFile]) -> bool {
    let named = |pick: &SelectedTrashFile| pick.file.path[..pick.matched_len].to_vec();
    files.first().is_some_and(|first| files.iter().all(|p| named(p) == named(first)))
}

/// Returns the path to which a file is restored, following `cp -r`: with `into_directory`, the
/// matched file or directory keeps its name inside `to`; otherwise it is renamed to `to`.
pub fn restore_destination(pick: &SelectedTrashFile, to: &[u8], into_directory: bool) -> Vec<u8> {
    let path = pick.file.path.as_slice();
    if into_directory {
        let parent_end = path[..pick.matched_len].iter().rposition(|b| *b == b'/').unwrap_or(0);
        return path::join_path(to, &path[parent_end..]);
    }
    let below = &path[pick.matched_len..];
    if below.is_empty() { to.to_vec() } else { path::join_path(to, below) }
}

/// Returns an alternative to a path that already exists: `report.txt.restored` for the first
/// attempt, then `report.txt.restored-2` and so on.
pub fn alternative_restore_path(target: &[u8], attempt: u32) -> Vec<u8> {
    let suffix = if attempt < 2 { ".restored".to_owned() } else { format!(".restored-{attempt}") };
    let Some((directory, name)) = path::split_parent(target) else { return target.to_vec() };
    path::join_path(
        directory,
        &[path::truncate_name(name, MAX_NAME_LENGTH - suffix.len()), suffix.as_bytes()].concat(),
    )
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::files::{Inode, InodeAttributes, InodeKind};

    use super::*;

    fn trash_file(inode: u32, path: &[u8], deleted: u32) -> TrashFile {
        let attr = InodeAttributes {
            kind: InodeKind::File,
            mode: 0o644,
            uid: 0,
            gid: 0,
            accessed: 0,
            modified: 0,
            changed: deleted,
            links: 0,
            length: 1,
        };
        TrashFile { inode: Inode(inode), path: path.to_vec(), attr, trash_time: 3600 }
    }

    fn select_by_patterns(files: Vec<TrashFile>, patterns: &[&[u8]]) -> TrashSelection {
        let patterns: Vec<_> = patterns.iter().map(|p| TrashPattern::parse(p).unwrap()).collect();
        select_deleted_files(
            files.into_iter().map(|f| TrashEntry { inode: f.inode, path: f.path }).collect(),
            &patterns,
        )
    }

    /// Resolves the patterns against the sample trash, and checks that batches of two give the same
    /// result as one batch.
    fn resolve_patterns(patterns: &[&[u8]], window: DeletionTimeRange) -> Vec<SelectedTrashFile> {
        let named = select_by_patterns(sample_trash(), patterns);
        let known = |part: &[TrashEntry]| {
            part.iter().map(|d| sample_trash().into_iter().find(|f| f.inode == d.inode)).collect()
        };
        let all = named.resolve_batch(0, known(named.batch(0, usize::MAX)), window);
        let mut parts = Vec::new();
        let mut from = 0;
        while from < named.files.len() {
            let part = named.batch(from, 2);
            parts.extend(named.resolve_batch(from, known(part), window));
            from += part.len();
        }
        assert_eq!(parts, all, "parts give the same in the same order");
        all
    }

    fn sample_trash() -> Vec<TrashFile> {
        vec![
            trash_file(1, b"/b/db/x", 10),
            trash_file(2, b"/b/db/x", 20),
            trash_file(3, b"/b/db/sub/y.txt", 20),
            trash_file(4, b"/b/dbx", 20),
            trash_file(5, b"/b/*", 20),
            trash_file(6, b"/c/\xC4\xE3/y.txt", 30),
            trash_file(7, b"/c/-r\n|%", 30),
        ]
    }

    fn inode_numbers(files: &[SelectedTrashFile]) -> Vec<u32> {
        files.iter().map(|p| p.file.inode.0).collect()
    }

    #[test]
    fn patterns_select_by_path_name_glob_and_id() {
        let picked = |patterns: &[&[u8]]| {
            inode_numbers(&resolve_patterns(patterns, DeletionTimeRange::default()))
        };
        assert_eq!(picked(&[b"/b/db"]), [3, 2, 1], "a folder is not the beginning of a name");
        assert_eq!(picked(&[b"/b/db/x"]), [2, 1]);
        assert_eq!(picked(&[b"/b/*"]), [5], "what is called so comes before the pattern");
        assert_eq!(picked(&[b"/b/d*"]), [3, 2, 1, 4]);
        assert_eq!(picked(&[b"*.txt"]), [3, 6]);
        assert_eq!(picked(&[b"sub", b"id:7"]), [3, 7]);
        assert_eq!(picked(&[b"/c/\xC4\xE3"]), [6]);
        assert_eq!(picked(&[b"-r\n|%"]), [7]);
        assert_eq!((picked(&[]).len(), picked(&[b"/"]).len(), picked(&[b"/B"]).len()), (7, 7, 0));
        for wrong in [&b""[..], b"a/b", b"id:", b"id:x", b"/a/../b"] {
            assert!(TrashPattern::parse(wrong).is_err());
        }
    }

    #[test]
    fn unmatched_patterns_are_reported() {
        let missed = |patterns: &[&[u8]]| select_by_patterns(sample_trash(), patterns).unmatched;
        assert_eq!(
            missed(&[b"/b/db", b"/b/d", b"*.pdf", b"id:99", b"/c/\xC4"]),
            ["/b/d", "*.pdf", "id:99", "$'/c/\\304'"]
        );
        assert!(
            missed(&[b"/b", b"/b/db/x", b"x", b"/b/d*"]).is_empty(),
            "the first one named them already"
        );
    }

    #[test]
    fn truncated_paths_are_counted() {
        let path = [&b"/ss1"[..], b"/folder".repeat(146).as_slice()].concat();
        let cut = |patterns: &[&[u8]]| {
            select_by_patterns(vec![trash_file(1, &path, 0), trash_file(2, b"/a", 0)], patterns)
                .truncated_paths
        };
        assert_eq!(
            [cut(&[b"/business1"]), cut(&[b"folder", b"/a"]), cut(&[b"a"]), cut(&[])],
            [1, 0, 0, 0]
        );
    }

    #[test]
    fn time_range_filters_by_deletion_time() {
        let of = |since, until| resolve_patterns(&[], DeletionTimeRange { since, until }).len();
        assert_eq!((of(Some(20), None), of(None, Some(20)), of(Some(11), Some(29))), (6, 5, 4));
    }

    #[test]
    fn newest_version_of_a_path_is_restored() {
        let of = |stays: &dyn Fn(&TrashFile) -> bool| {
            partition_newest(resolve_patterns(&[b"/b/db"], DeletionTimeRange::default()), stays)
        };
        let (files, older) = of(&|_| false);
        assert_eq!((inode_numbers(&files), inode_numbers(&older)), (vec![3, 2], vec![1]));
        let (rest, older) = of(&|file| file.inode.0 != 3);
        assert_eq!((inode_numbers(&rest), inode_numbers(&older)), (vec![3], vec![2, 1]));
        assert!(is_single_item(&files));
        let to =
            |into| files.iter().map(|p| restore_destination(p, b"/new", into)).collect::<Vec<_>>();
        assert_eq!(to(false), [b"/new/sub/y.txt".to_vec(), b"/new/x".to_vec()]);
        assert_eq!(to(true), [b"/new/db/sub/y.txt".to_vec(), b"/new/db/x".to_vec()]);
    }

    #[test]
    fn single_file_is_renamed_or_placed_in_the_directory() {
        let one = resolve_patterns(&[b"id:3"], DeletionTimeRange::default()).remove(0);
        assert_eq!(
            (restore_destination(&one, b"/z", false), restore_destination(&one, b"/z", true)),
            (b"/z".to_vec(), b"/z/y.txt".to_vec())
        );
        assert!(!is_single_item(&resolve_patterns(&[b"*.txt"], DeletionTimeRange::default())));
    }

    #[test]
    fn alternative_names_respect_the_length_limit() {
        assert_eq!(
            (alternative_restore_path(b"/a/b", 1), alternative_restore_path(b"/a/b", 2)),
            (b"/a/b.restored".to_vec(), b"/a/b.restored-2".to_vec())
        );
        let long = [b"/".to_vec(), "ü".repeat(127).into_bytes()].concat();
        let beside = alternative_restore_path(&long, 12);
        assert!(beside.len() <= 256 && std::str::from_utf8(&beside).is_ok());
    }

    #[test]
    fn expiry_counts_from_the_latest_timestamp() {
        let mut file = trash_file(1, b"/a", 10);
        file.attr.accessed = 50;
        assert_eq!(file.expires_at(), 3650);
    }
}
