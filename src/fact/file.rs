//! Probes the files that steps manage: type, mode, owner and content. All files together take three
//! processes on the node. The entry points are [`file_probe`] and [`parse_file_facts`].

use std::collections::BTreeMap;

use remote::shell;

use super::{FactError, IS_LISTED_FUNCTION, ShellProbe};

const NAME: &str = "files";

/// What exists at a path on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileFact {
    Missing,
    Regular {
        /// The content as [`super::escape_bytes`] encodes it, so that every byte is preserved.
        content: String,
        /// Mode, owner and group.
        meta: FileAttributes,
    },
    Directory(FileAttributes),
    /// Another file type as `stat` names it, or `unreadable` if the path exists but `stat` fails.
    Other(String),
}

/// The mode, owner and group of a file or directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileAttributes {
    /// Permission bits.
    pub mode: u32,
    /// Owner's name.
    pub owner: String,
    /// Group's name.
    pub group: String,
}

/// The facts of all probed paths.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileFacts(BTreeMap<String, FileFact>);

impl FileFacts {
    /// Returns what exists at `path`, or `None` if the path was not probed.
    pub fn get(&self, path: &str) -> Option<&FileFact> {
        self.0.get(path)
    }

    /// Returns the content of `path` if it is a regular file.
    pub fn content(&self, path: &str) -> Option<&str> {
        match self.0.get(path) {
            Some(FileFact::Regular { content, .. }) => Some(content),
            _ => None,
        }
    }

    /// Sets the fact for `path`.
    pub fn insert(&mut self, path: impl Into<String>, fact: FileFact) {
        self.0.insert(path.into(), fact);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &FileFact)> {
        self.0.iter()
    }
}

/// Builds the probe that reads the attributes and content of these absolute paths.
pub fn file_probe(paths: &[String]) -> ShellProbe {
    file_probe_adding(paths, "")
}

/// Works like [`file_probe`]. The shell line `add_paths` can append more paths to `$@`.
pub fn file_probe_adding(paths: &[String], add_paths: &str) -> ShellProbe {
    let script = format!(
        "{IS_LISTED_FUNCTION}set -- {}\n\
         {add_paths}\
         stat -L -c '%F|%a|%U|%G|%s|%n' -- \"$@\" 2>/dev/null\n\
         for f do [ -e \"$f\" ] || [ -L \"$f\" ] || ! listed \"$f\" || printf \
         'unreadable|0|||0|%s\\n' \"$f\"; done\n\
         echo ---\n\
         for f do shift; [ -f \"$f\" ] && set -- \"$@\" \"$f\"; done\n\
         [ $# -eq 0 ] || cat -- \"$@\"\n",
        shell::shell_join(paths)
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`file_probe`] for the same `paths`. The output must hold one character per
/// byte. Fails if the content does not match the sizes, as when a file changed during the probe.
pub fn parse_file_facts(paths: &[String], output: &str) -> Result<FileFacts, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [stats, contents] = super::split_parts(NAME, output)?;
    let bytes = super::latin1_to_bytes(contents);
    let mut files = FileFacts(paths.iter().map(|p| (p.clone(), FileFact::Missing)).collect());
    let mut rest = bytes.as_slice();
    for line in stats.lines() {
        let fields: Vec<&str> = line.splitn(6, '|').collect();
        let [kind, mode, owner, group, size, path] = fields[..] else {
            return Err(error("a stat line", line));
        };

        let mode = u32::from_str_radix(mode, 8).map_err(|_| error("an octal mode", line))?;
        let meta = FileAttributes { mode, owner: owner.to_owned(), group: group.to_owned() };
        let size: u64 = size.parse().map_err(|_| error("a size", line))?;
        let fact = match kind {
            "directory" => FileFact::Directory(meta),
            "regular file" | "regular empty file" => {
                let take = usize::try_from(size).map_err(|_| error("a size", line))?;
                let (content, left) = rest
                    .split_at_checked(take)
                    .ok_or_else(|| error("a file that changed while it was read", line))?;
                rest = left;
                FileFact::Regular { content: super::escape_bytes(content), meta }
            }
            other => FileFact::Other(other.to_owned()),
        };
        files.0.insert(path.to_owned(), fact);
    }

    if !rest.is_empty() {
        return Err(error("files that changed while they were read", stats));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::FakeNodeDir;

    #[test]
    fn real_files_come_back_byte_for_byte() {
        let dir = FakeNodeDir::with_files(&[
            ("a b'c", "one\ntwo\n\n"),
            ("empty", ""),
            ("no newline", "x---\ny"),
            ("dir/file", ""),
        ]);
        dir.write("bytes", b"\xff\0Z\xc3\xbc");

        let paths = ["missing", "a b'c", "dir", "bytes", "empty", "no newline"]
            .map(|name| dir.path_of(name));
        let out = std::process::Command::new("sh")
            .arg("-c")
            .arg(file_probe(&paths).script)
            .output()
            .unwrap();
        let files = parse_file_facts(
            &paths,
            &out.stdout.iter().map(|b| char::from(*b)).collect::<String>(),
        )
        .unwrap();
        let content = |name: &str| files.content(&dir.path_of(name)).map(str::to_owned);
        assert_eq!(content("a b'c").as_deref(), Some("one\ntwo\n\n"));
        assert_eq!(content("empty").as_deref(), Some(""));
        assert_eq!(
            content("bytes").as_deref(),
            Some(super::super::escape_bytes(b"\xff\0Z\xc3\xbc").as_str()),
            "sizes count bytes"
        );
        assert_eq!(content("no newline").as_deref(), Some("x---\ny"));
        assert_eq!(files.get(&dir.path_of("missing")), Some(&FileFact::Missing));
        assert!(matches!(files.get(&dir.path_of("dir")), Some(FileFact::Directory(_))));
    }

    /// If it counted as missing, /etc/fstab would be rewritten with only mfsctl's own lines.
    #[test]
    fn a_file_that_cannot_be_examined_is_not_missing() {
        use std::os::unix::{fs::PermissionsExt, process::CommandExt};
        let dir = FakeNodeDir::with_files(&[("etc/fstab", "")]);
        let paths = ["etc/fstab", "etc/absent"].map(|name| dir.path_of(name));
        let set_mode = |name: &str, mode| {
            std::fs::set_permissions(dir.path_of(name), PermissionsExt::from_mode(mode)).unwrap()
        };

        // The directory can be listed, but only root can examine what is in it.
        set_mode("", 0o755);
        set_mode("etc", 0o444);
        let mut shell = std::process::Command::new("sh");
        if rustix::process::geteuid().is_root() {
            shell.uid(65534);
        }

        let output = shell.arg("-c").arg(file_probe(&paths).script).output().unwrap();
        set_mode("etc", 0o755);
        let files = parse_file_facts(&paths, &String::from_utf8_lossy(&output.stdout)).unwrap();
        assert!(matches!(files.get(&paths[0]), Some(FileFact::Other(_))), "{files:?}");
        assert_eq!(files.get(&paths[1]), Some(&FileFact::Missing));
    }

    #[test]
    fn a_file_that_shrank_is_noticed() {
        let paths = vec!["/a".to_owned()];
        assert!(parse_file_facts(&paths, "regular file|644|root|root|5|/a\n---\nab").is_err());
    }
}
