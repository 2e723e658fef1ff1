//! Which deleted files a command means, and where each goes back to.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use globset::{GlobBuilder, GlobMatcher};

use super::path;
use crate::protocol::files::{Deleted, LONGEST_NAME, TrashFile};

/// Words of the trash's own numbers: `id:1234`.
const ID: &[u8] = b"id:";

/// What somebody typed to name deleted files.
#[derive(Debug, Clone)]
pub enum Pattern {
    /// One file, by its number in the trash.
    Id(u32),
    /// A path: of a file, or of a folder with all that was in it.
    Path(Words),
    /// A name without a folder: files and folders called so, wherever they were.
    Name(Words),
}

/// A text that is itself, and a pattern when nothing is called so.
#[derive(Debug, Clone)]
pub struct Words {
    exact: Vec<u8>,
    glob: Option<GlobMatcher>,
}

impl Words {
    fn new(exact: Vec<u8>) -> Self {
        let wild = exact.iter().any(|b| b"*?[{".contains(b));
        // A name such as `a[1` is no pattern, and may be one of a file.
        let build = |text: &str| GlobBuilder::new(text).literal_separator(true).backslash_escape(true).build().ok();
        let glob = std::str::from_utf8(&exact).ok().filter(|_| wild).and_then(build).map(|glob| glob.compile_matcher());
        Self { exact, glob }
    }

    fn fit(&self, text: &[u8], wild: bool) -> bool {
        if wild { self.glob.as_ref().is_some_and(|g| g.is_match(OsStr::from_bytes(text))) } else { text == self.exact }
    }
}

impl Pattern {
    pub fn parse(typed: &[u8]) -> Result<Self, String> {
        if let Some(number) = typed.strip_prefix(ID) {
            let number = std::str::from_utf8(number).ok().and_then(|n| n.parse().ok());
            return number.map(Self::Id).ok_or_else(|| format!("{}: the number is missing: id:1234", path::show(typed)));
        }
        if typed.starts_with(b"/") {
            return path::parse(typed).map(|path| Self::Path(Words::new(path)));
        }
        if typed.is_empty() || typed.contains(&b'/') {
            return Err(format!("{}: begin a path with a slash, or give a name without any", path::show(typed)));
        }
        Ok(Self::Name(Words::new(typed.to_vec())))
    }

    /// What was typed, for a person.
    fn show(&self) -> String {
        match self {
            Self::Id(number) => format!("id:{number}"),
            Self::Path(words) | Self::Name(words) => path::show(&words.exact),
        }
    }

    /// How much of the path it names: all of a file's, or that of the folder the file was in.
    fn reach(&self, file: &Deleted, wild: bool) -> Option<usize> {
        let path = file.path.as_slice();
        match self {
            Self::Id(number) => (!wild && file.inode.0 == *number).then_some(path.len()),
            Self::Path(words) if words.exact == b"/" => (!wild).then_some(0),
            Self::Path(words) => ends(path).find(|end| words.fit(&path[..*end], wild)),
            Self::Name(words) => {
                let mut from = 1;
                ends(path).find(|end| {
                    let name = &path[from.min(*end)..*end];
                    from = end + 1;
                    words.fit(name, wild)
                })
            }
        }
    }
}

/// Where each part of an absolute path ends.
fn ends(path: &[u8]) -> impl Iterator<Item = usize> {
    (1..=path.len()).filter(move |at| path.get(*at).is_none_or(|b| *b == b'/'))
}

/// Deleted files that were named, in the order of their paths.
#[derive(Debug)]
pub struct Named {
    pub files: Vec<Deleted>,
    reach: Vec<usize>,
    /// The patterns that name none.
    pub missed: Vec<String>,
    /// How many others have lost the beginning of their path: where folders were named, they may have been in these.
    pub cut: usize,
}

/// A deleted file that was named, with what is known of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pick {
    pub file: TrashFile,
    /// How much of its path was named.
    pub reach: usize,
}

/// When files were deleted, seconds since 1970; both ends belong to it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Window {
    pub since: Option<i64>,
    pub until: Option<i64>,
}

impl Window {
    fn has(&self, file: &TrashFile) -> bool {
        let at = i64::from(file.attr.changed);
        self.since.is_none_or(|s| at >= s) && self.until.is_none_or(|u| at <= u)
    }
}

/// The files these patterns name; without patterns all.
pub fn select(files: Vec<Deleted>, patterns: &[Pattern]) -> Named {
    let mut files: Vec<Option<Deleted>> = files.into_iter().map(Some).collect();
    let (mut found, mut missed): (Vec<(Deleted, usize)>, Vec<String>) = (Vec::new(), Vec::new());
    let all = Pattern::Path(Words { exact: b"/".to_vec(), glob: None });
    for pattern in if patterns.is_empty() { std::slice::from_ref(&all) } else { patterns } {
        let before = found.len();
        for wild in [false, true] {
            for slot in &mut files {
                if let Some(reach) = slot.as_ref().and_then(|f| pattern.reach(f, wild)) {
                    found.extend(slot.take().map(|file| (file, reach)));
                }
            }
            if found.len() > before {
                break;
            }
        }
        // An earlier pattern may have named the same files.
        let names = |file: &Deleted| [false, true].into_iter().any(|wild| pattern.reach(file, wild).is_some());
        if found.len() == before && !found.iter().any(|(file, _)| names(file)) {
            missed.push(pattern.show());
        }
    }
    let by_path = patterns.iter().any(|pattern| matches!(pattern, Pattern::Path(_)));
    let cut = files.iter().flatten().filter(|file| by_path && !file.has_whole_path()).count();
    found.sort_unstable_by(|(a, _), (b, _)| a.path.cmp(&b.path).then(a.inode.cmp(&b.inode)));
    let (files, reach) = found.into_iter().unzip();
    Named { files, reach, missed, cut }
}

impl Named {
    /// The next ones from there on, about so many: files of one path stay together.
    pub fn part(&self, from: usize, size: usize) -> &[Deleted] {
        let mut end = from.saturating_add(size).min(self.files.len());
        while end > from && end < self.files.len() && self.files[end].path == self.files[end - 1].path {
            end += 1;
        }
        self.files.get(from..end).unwrap_or_default()
    }

    /// Those of the part from there on that are still there and were deleted in time, the newest of a path first.
    pub fn picks(&self, from: usize, known: Vec<Option<TrashFile>>, window: Window) -> Vec<Pick> {
        let reach = self.reach.iter().skip(from);
        let known = known.into_iter().zip(reach).filter_map(|(file, reach)| file.map(|file| Pick { file, reach: *reach }));
        let mut picks: Vec<Pick> = known.filter(|pick| window.has(&pick.file)).collect();
        picks.sort_by(|a, b| {
            let (a, b) = (&a.file, &b.file);
            a.path.cmp(&b.path).then(b.attr.changed.cmp(&a.attr.changed)).then(b.inode.cmp(&a.inode))
        });
        picks
    }
}

/// The newest of each path, and the others: older ones, and those that are to stay.
pub fn newest(picks: Vec<Pick>, stays: impl Fn(&TrashFile) -> bool) -> (Vec<Pick>, Vec<Pick>) {
    let (mut newest, mut others): (Vec<Pick>, Vec<Pick>) = (Vec::new(), Vec::new());
    for pick in picks {
        let is_older = newest.last().is_some_and(|last| last.file.path == pick.file.path);
        if is_older || stays(&pick.file) { others.push(pick) } else { newest.push(pick) }
    }
    (newest, others)
}

/// Whether what was named is one file or one folder; then it can get another name.
pub fn is_one(picks: &[Pick]) -> bool {
    let named = |pick: &Pick| pick.file.path[..pick.reach].to_vec();
    picks.first().is_some_and(|first| picks.iter().all(|p| named(p) == named(first)))
}

/// Where a file goes: as with `cp -r`, into a folder that exists under its name, else what was named gets the new name.
pub fn target(pick: &Pick, to: &[u8], into: bool) -> Vec<u8> {
    let path = pick.file.path.as_slice();
    if into {
        let folder = path[..pick.reach].iter().rposition(|b| *b == b'/').unwrap_or(0);
        return path::join(to, &path[folder..]);
    }
    let below = &path[pick.reach..];
    if below.is_empty() { to.to_vec() } else { path::join(to, below) }
}

/// A name beside one that is taken: `report.txt.restored`, then `report.txt.restored-2`.
pub fn beside(target: &[u8], attempt: u32) -> Vec<u8> {
    let end = if attempt < 2 { ".restored".to_owned() } else { format!(".restored-{attempt}") };
    let Some((folder, name)) = path::split(target) else { return target.to_vec() };
    path::join(folder, &[path::beginning(name, LONGEST_NAME - end.len()), end.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::files::{Attr, Inode, Kind};

    fn file(inode: u32, path: &[u8], deleted: u32) -> TrashFile {
        let attr = Attr { kind: Kind::File, mode: 0o644, uid: 0, gid: 0, accessed: 0, modified: 0, changed: deleted, links: 0, length: 1 };
        TrashFile { inode: Inode(inode), path: path.to_vec(), attr, stays: 3600 }
    }

    fn named(files: Vec<TrashFile>, patterns: &[&[u8]]) -> Named {
        let patterns: Vec<_> = patterns.iter().map(|p| Pattern::parse(p).unwrap()).collect();
        select(files.into_iter().map(|f| Deleted { inode: f.inode, path: f.path }).collect(), &patterns)
    }

    /// All at once, or in parts of two.
    fn picks(patterns: &[&[u8]], window: Window) -> Vec<Pick> {
        let named = named(trash(), patterns);
        let known = |part: &[Deleted]| part.iter().map(|d| trash().into_iter().find(|f| f.inode == d.inode)).collect();
        let all = named.picks(0, known(named.part(0, usize::MAX)), window);
        let (mut parts, mut from) = (Vec::new(), 0);
        while from < named.files.len() {
            let part = named.part(from, 2);
            parts.extend(named.picks(from, known(part), window));
            from += part.len();
        }
        assert_eq!(parts, all, "parts give the same in the same order");
        all
    }

    fn trash() -> Vec<TrashFile> {
        vec![
            file(1, b"/b/db/x", 10),
            file(2, b"/b/db/x", 20),
            file(3, b"/b/db/sub/y.txt", 20),
            file(4, b"/b/dbx", 20),
            file(5, b"/b/*", 20),
            file(6, b"/c/\xC4\xE3/y.txt", 30),
            file(7, b"/c/-r\n|%", 30),
        ]
    }

    fn numbers(picks: &[Pick]) -> Vec<u32> {
        picks.iter().map(|p| p.file.inode.0).collect()
    }

    #[test]
    fn files_folders_names_and_numbers() {
        let picked = |patterns: &[&[u8]]| numbers(&picks(patterns, Window::default()));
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
            assert!(Pattern::parse(wrong).is_err());
        }
    }

    #[test]
    fn what_matches_nothing_is_told() {
        let missed = |patterns: &[&[u8]]| named(trash(), patterns).missed;
        assert_eq!(missed(&[b"/b/db", b"/b/d", b"*.pdf", b"id:99", b"/c/\xC4"]), ["/b/d", "*.pdf", "id:99", "$'/c/\\304'"]);
        assert!(missed(&[b"/b", b"/b/db/x", b"x", b"/b/d*"]).is_empty(), "the first one named them already");
    }

    #[test]
    fn files_that_lost_the_beginning_of_their_path_are_told() {
        let path = [&b"/ss1"[..], b"/folder".repeat(146).as_slice()].concat();
        let cut = |patterns: &[&[u8]]| named(vec![file(1, &path, 0), file(2, b"/a", 0)], patterns).cut;
        assert_eq!([cut(&[b"/business1"]), cut(&[b"folder", b"/a"]), cut(&[b"a"]), cut(&[])], [1, 0, 0, 0]);
    }

    #[test]
    fn only_what_was_deleted_then() {
        let of = |since, until| picks(&[], Window { since, until }).len();
        assert_eq!((of(Some(20), None), of(None, Some(20)), of(Some(11), Some(29))), (6, 5, 4));
    }

    #[test]
    fn the_newest_of_a_path_comes_back() {
        let of = |stays: &dyn Fn(&TrashFile) -> bool| newest(picks(&[b"/b/db"], Window::default()), stays);
        let (picks, older) = of(&|_| false);
        assert_eq!((numbers(&picks), numbers(&older)), (vec![3, 2], vec![1]));
        let (rest, older) = of(&|file| file.inode.0 != 3);
        assert_eq!((numbers(&rest), numbers(&older)), (vec![3], vec![2, 1]));
        assert!(is_one(&picks));
        let to = |into| picks.iter().map(|p| target(p, b"/new", into)).collect::<Vec<_>>();
        assert_eq!(to(false), [b"/new/sub/y.txt".to_vec(), b"/new/x".to_vec()]);
        assert_eq!(to(true), [b"/new/db/sub/y.txt".to_vec(), b"/new/db/x".to_vec()]);
    }

    #[test]
    fn one_file_gets_the_name_or_goes_into_the_folder() {
        let one = picks(&[b"id:3"], Window::default()).remove(0);
        assert_eq!((target(&one, b"/z", false), target(&one, b"/z", true)), (b"/z".to_vec(), b"/z/y.txt".to_vec()));
        assert!(!is_one(&picks(&[b"*.txt"], Window::default())));
    }

    #[test]
    fn names_beside_fit() {
        assert_eq!((beside(b"/a/b", 1), beside(b"/a/b", 2)), (b"/a/b.restored".to_vec(), b"/a/b.restored-2".to_vec()));
        let long = [b"/".to_vec(), "ü".repeat(127).into_bytes()].concat();
        let beside = beside(&long, 12);
        assert!(beside.len() <= 256 && std::str::from_utf8(&beside).is_ok());
    }

    #[test]
    fn the_latest_of_three_times_counts() {
        let mut file = file(1, b"/a", 10);
        file.attr.accessed = 50;
        assert_eq!(file.expires(), 3650);
    }
}
