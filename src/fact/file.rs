//! Files that steps manage: type, mode, owner and content, all of them in three processes on the node.

use std::collections::BTreeMap;

use super::{FactError, LISTED, Question};
use crate::remote::shell;

const NAME: &str = "files";

/// What stands at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileFact {
    Missing,
    Regular {
        /// Content, as [`super::text`] has it: every byte is kept.
        content: String,
        /// Mode, owner and group.
        meta: Meta,
    },
    Directory(Meta),
    /// Something else: its type in `stat`'s words, or that it exists but `stat` fails.
    Other(String),
}

/// Mode, owner and group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meta {
    /// Permission bits.
    pub mode: u32,
    /// Owner's name.
    pub owner: String,
    /// Group's name.
    pub group: String,
}

/// Facts of all paths asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Files(BTreeMap<String, FileFact>);

impl Files {
    /// What stands at a path; `None` when it was not asked for.
    pub fn get(&self, path: &str) -> Option<&FileFact> {
        self.0.get(path)
    }

    /// Content of a regular file.
    pub fn content(&self, path: &str) -> Option<&str> {
        match self.0.get(path) {
            Some(FileFact::Regular { content, .. }) => Some(content),
            _ => None,
        }
    }

    /// Sets one fact (used by tests and by the parser).
    pub fn insert(&mut self, path: impl Into<String>, fact: FileFact) {
        self.0.insert(path.into(), fact);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &FileFact)> {
        self.0.iter()
    }
}

/// Asks for the given absolute paths.
pub fn ask(paths: &[String]) -> Question {
    let script = format!(
        "{LISTED}set -- {}\n\
         stat -L -c '%F|%a|%U|%G|%s|%n' -- \"$@\" 2>/dev/null\n\
         for f do [ -e \"$f\" ] || [ -L \"$f\" ] || ! listed \"$f\" || printf 'unreadable|0|||0|%s\\n' \"$f\"; done\n\
         echo ---\n\
         for f do shift; [ -f \"$f\" ] && set -- \"$@\" \"$f\"; done\n\
         [ $# -eq 0 ] || cat -- \"$@\"\n",
        shell::join(paths)
    );
    Question { name: NAME.to_owned(), script }
}

/// Reads the answer for the same paths; its text has a character for each byte.
pub fn parse(paths: &[String], answer: &str) -> Result<Files, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [stats, contents] = super::parts(NAME, answer)?;
    let bytes = super::bytes(contents);
    let mut files = Files(paths.iter().map(|p| (p.clone(), FileFact::Missing)).collect());
    let mut rest = bytes.as_slice();
    for line in stats.lines() {
        let fields: Vec<&str> = line.splitn(6, '|').collect();
        let [kind, mode, owner, group, size, path] = fields[..] else { return Err(error("a stat line", line)) };
        let mode = u32::from_str_radix(mode, 8).map_err(|_| error("an octal mode", line))?;
        let meta = Meta { mode, owner: owner.to_owned(), group: group.to_owned() };
        let size: u64 = size.parse().map_err(|_| error("a size", line))?;
        let fact = match kind {
            "directory" => FileFact::Directory(meta),
            "regular file" | "regular empty file" => {
                let take = usize::try_from(size).map_err(|_| error("a size", line))?;
                let (content, left) = rest.split_at_checked(take).ok_or_else(|| error("a file that holds still", line))?;
                rest = left;
                FileFact::Regular { content: super::text(content), meta }
            }
            other => FileFact::Other(other.to_owned()),
        };
        files.0.insert(path.to_owned(), fact);
    }
    if !rest.is_empty() {
        return Err(error("files that hold still", stats));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::Folder;

    #[test]
    fn real_files_come_back_byte_for_byte() {
        let dir = Folder::with(&[("a b'c", "one\ntwo\n\n"), ("empty", ""), ("no newline", "x---\ny"), ("dir/file", "")]);
        dir.put("bytes", b"\xff\0Z\xc3\xbc");
        let paths = ["missing", "a b'c", "dir", "bytes", "empty", "no newline"].map(|name| dir.at(name));
        let out = std::process::Command::new("sh").arg("-c").arg(ask(&paths).script).output().unwrap();
        let files = parse(&paths, &out.stdout.iter().map(|b| char::from(*b)).collect::<String>()).unwrap();
        let content = |name: &str| files.content(&dir.at(name)).map(str::to_owned);
        assert_eq!(content("a b'c").as_deref(), Some("one\ntwo\n\n"));
        assert_eq!(content("empty").as_deref(), Some(""));
        assert_eq!(content("bytes").as_deref(), Some(super::super::text(b"\xff\0Z\xc3\xbc").as_str()), "sizes count bytes");
        assert_eq!(content("no newline").as_deref(), Some("x---\ny"));
        assert_eq!(files.get(&dir.at("missing")), Some(&FileFact::Missing));
        assert!(matches!(files.get(&dir.at("dir")), Some(FileFact::Directory(_))));
    }

    /// Taken for missing, /etc/fstab would be written again with nothing but mfsctl's own lines.
    #[test]
    fn a_file_that_cannot_be_examined_is_not_missing() {
        use std::os::unix::{fs::PermissionsExt, process::CommandExt};
        let dir = Folder::with(&[("etc/fstab", "")]);
        let paths = ["etc/fstab", "etc/absent"].map(|name| dir.at(name));
        let set_mode = |name: &str, mode| std::fs::set_permissions(dir.at(name), PermissionsExt::from_mode(mode)).unwrap();
        // The directory can be listed, but only root can examine what is in it.
        set_mode("", 0o755);
        set_mode("etc", 0o444);
        let mut shell = std::process::Command::new("sh");
        if rustix::process::geteuid().is_root() {
            shell.uid(65534);
        }
        let output = shell.arg("-c").arg(ask(&paths).script).output().unwrap();
        set_mode("etc", 0o755);
        let files = parse(&paths, &String::from_utf8_lossy(&output.stdout)).unwrap();
        assert!(matches!(files.get(&paths[0]), Some(FileFact::Other(_))), "{files:?}");
        assert_eq!(files.get(&paths[1]), Some(&FileFact::Missing));
    }

    #[test]
    fn a_file_that_shrank_is_noticed() {
        let paths = vec!["/a".to_owned()];
        assert!(parse(&paths, "regular file|644|root|root|5|/a\n---\nab").is_err());
    }
}
