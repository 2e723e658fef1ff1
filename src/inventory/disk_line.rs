//! The syntax of a line of mfshdd.cfg, `[MARKS]PATH [LIMIT]`. Start with [`DiskLine`].

use std::fmt;

use serde::{Serialize, Serializer};

use super::version_line::VersionLine;

const MARK_CHARACTERS: [char; 4] = ['*', '<', '>', '~'];

/// The direction in which a chunkserver moves chunks between a disk and its other disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskBalancing {
    /// `<`: chunks move away from the disk.
    Drain,
    /// `>`: chunks move to the disk.
    Fill,
}

/// The characters before the path of a disk. It is displayed in the order `*`, `<` or `>`, `~`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskMarks {
    /// `*`: the master replicates its chunks elsewhere, so that it can be removed.
    pub is_for_removal: bool,
    pub balancing: Option<DiskBalancing>,
    /// `~`: a change of the file system's size, as with compression, does not count as damage.
    pub may_change_size: bool,
}

impl DiskMarks {
    /// Parses marks in any order. Of `<` and `>`, the last one counts. Returns `None` if `text` has
    /// another character.
    pub fn parse(text: &str) -> Option<Self> {
        let mut marks = Self::default();
        for character in text.chars() {
            match character {
                '*' => marks.is_for_removal = true,
                '<' => marks.balancing = Some(DiskBalancing::Drain),
                '>' => marks.balancing = Some(DiskBalancing::Fill),
                '~' => marks.may_change_size = true,
                _ => return None,
            }
        }
        Some(marks)
    }

    /// Returns the marks that the disk has while it is being removed.
    pub fn for_removal(self) -> Self {
        Self { is_for_removal: true, balancing: None, ..self }
    }

    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Returns whether a chunkserver of this version line knows all the marks.
    pub fn are_supported_by(self, version: VersionLine) -> bool {
        !self.may_change_size || version != VersionLine::V2
    }
}

impl fmt::Display for DiskMarks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let removal = if self.is_for_removal { "*" } else { "" };
        let balancing = match self.balancing {
            Some(DiskBalancing::Drain) => "<",
            Some(DiskBalancing::Fill) => ">",
            None => "",
        };
        let size = if self.may_change_size { "~" } else { "" };
        write!(f, "{removal}{balancing}{size}")
    }
}

impl Serialize for DiskMarks {
    /// Serializes the marks as a string, or as null if there are none.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (!self.is_empty()).then(|| self.to_string()).serialize(serializer)
    }
}

/// A line of mfshdd.cfg that names a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskLine<'a> {
    pub marks: DiskMarks,
    /// The directory as it is written. It may contain spaces and `#`.
    pub path: &'a str,
    pub limit: Option<&'a str>,
}

impl<'a> DiskLine<'a> {
    /// Parses a line. Returns `None` for a blank line or a comment.
    ///
    /// The last word is the limit if it has the form of one, and otherwise belongs to the path
    /// (`hdd_parseline` in mfschunkserver/hddspacemgr.c).
    pub fn parse(line: &'a str) -> Option<Self> {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with('#') {
            return None;
        }

        let rest = line.trim_start_matches(MARK_CHARACTERS);
        let marks = DiskMarks::parse(&line[..line.len() - rest.len()])?;
        Some(match rest.rsplit_once([' ', '\t']).filter(|(_, word)| has_limit_syntax(word)) {
            Some((path, limit)) => Self { marks, path: path.trim_ascii_end(), limit: Some(limit) },
            None => Self { marks, path: rest, limit: None },
        })
    }
}

impl fmt::Display for DiskLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.marks, self.path)?;
        self.limit.map_or(Ok(()), |limit| write!(f, " {limit}"))
    }
}

/// Returns whether a word is `=`, or a number with an optional `=`, sign and unit.
pub fn has_limit_syntax(word: &str) -> bool {
    let signed = word.strip_prefix('=').unwrap_or(word);
    let amount = signed.strip_prefix('-').unwrap_or(signed);
    let number = amount.trim_end_matches(|c: char| "kKMGTPEiB%".contains(c));
    word == "=" || (!number.is_empty() && number.chars().all(|c| c.is_ascii_digit() || c == '.'))
}

/// Returns whether a limit is a percentage or has `=` for a shared file system, which only MooseFS
/// 4 reads. An older chunkserver takes such a limit for a part of the path, and loses the disk.
pub fn is_relative_limit(limit: &str) -> bool {
    limit.starts_with('=') || limit.ends_with('%')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_as_the_chunkserver_splits_them() {
        for (line, marks, path, limit) in [
            ("/mnt/a", "", "/mnt/a", None),
            ("~<*/mnt/a/ \t-5GiB\r", "*<~", "/mnt/a/", Some("-5GiB")),
            ("<>/mnt/数据 =-10%", ">", "/mnt/数据", Some("=-10%")),
            ("/mnt/a =", "", "/mnt/a", Some("=")),
            ("/mnt/disk#1 .5T", "", "/mnt/disk#1", Some(".5T")),
            ("/mnt/a 1 TiB", "", "/mnt/a 1 TiB", None),
            ("/mnt/a 2nd", "", "/mnt/a 2nd", None),
        ] {
            let parsed = DiskLine::parse(line).unwrap();

            assert_eq!(parsed.marks.to_string(), marks, "{line}");
            assert_eq!((parsed.path, parsed.limit), (path, limit), "{line}");
        }
        assert_eq!(DiskLine::parse("#/mnt/a"), None);
    }

    #[test]
    fn a_removal_keeps_only_the_tolerance_for_size_changes() {
        assert_eq!(DiskMarks::parse("~>").unwrap().for_removal().to_string(), "*~");
    }
}
