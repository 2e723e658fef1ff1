//! Which programs use a mount, and for what: one second of its `.oplog`, summed up on the node.

use super::mount::BOUNDED;
use super::{FactError, Question};
use crate::remote::shell;

const NAME: &str = "oplog";
/// Longest time for one second of it.
const LIMIT: u32 = 10;
/// Unless told otherwise, Debian's awk does nothing until its buffer is full: by then the processes may be gone.
const READ: &str = r#"awk='awk'; ! command -v mawk >/dev/null || awk='mawk -W interactive'; [ -e "$2" ] && timeout 5 cat "$2" | $awk "$1""#;
/// Rows kept; the others are small.
const MOST: usize = 200;

/// What programs of one name and one user did in a second.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Doing {
    pub user: String,
    /// Name of the process; empty where it ended before it was looked up.
    pub process: String,
    /// mfsmount's word: `lookup`, `readdir`, `write`…
    pub operation: String,
    /// Operations a second.
    pub operations: f64,
    /// Bytes a second.
    pub bytes: f64,
    /// Some of the inodes it was done with: of folders where it is about a name in one, else of files.
    pub inodes: Vec<u32>,
}

impl Doing {
    /// Whether its inodes are those of folders.
    pub fn is_in_folder(&self) -> bool {
        ["lookup", "create", "mknod", "mkdir", "unlink", "rmdir", "rename", "opendir", "readdir", "readdirplus"]
            .contains(&self.operation.as_str())
    }
}

pub fn ask(mount: &str) -> Question {
    let program = include_str!("../../playbooks/files/mfs-oplog.awk");
    let script = format!(
        "{BOUNDED}LC_ALL=C bounded {LIMIT} sh -c {} mfsctl {} {}\n",
        shell::quote(READ),
        shell::quote(program),
        shell::quote(&format!("{}/.oplog", mount.trim_end_matches('/')))
    );
    Question { name: NAME.to_owned(), script }
}

/// The most frequent first.
pub fn parse(answer: &str) -> Result<Vec<Doing>, FactError> {
    let Some((first, rest)) = answer.split_once('\n') else { return Err(FactError::new(NAME, "its length", answer)) };
    let seconds: f64 =
        first.strip_prefix("seconds ").and_then(|s| s.parse().ok()).ok_or_else(|| FactError::new(NAME, "its length", first))?;
    // A mount that is all but idle says less than a second's worth.
    let seconds = if seconds < 0.1 { 1.0 } else { seconds };
    let row = |line: &str| {
        let mut words = line.splitn(6, ' ');
        let user = words.next()?.to_owned();
        let (operations, bytes) = (words.next()?.parse::<f64>().ok()? / seconds, words.next()?.parse::<f64>().ok()? / seconds);
        let operation = words.next()?.to_owned();
        let inodes = words.next()?.split(',').filter_map(|inode| inode.parse().ok()).collect();
        Some(Doing { user, process: words.next()?.to_owned(), operation, operations, bytes, inodes })
    };
    let mut rows: Vec<Doing> = rest.lines().filter_map(row).collect();
    rows.sort_by(|a, b| b.operations.total_cmp(&a.operations).then_with(|| a.operation.cmp(&b.operation)));
    rows.truncate(MOST);
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::printed;

    /// Captured while some programs ran on a mount.
    #[test]
    fn a_second_of_each_release() {
        for line in ["3.0.117", "4.57.5"] {
            let dir = tempfile::tempdir().unwrap();
            let captured = format!("{}/tests/fixtures/activity/{line}-oplog", env!("CARGO_MANIFEST_DIR"));
            // No process of this computer has such a number: its name would split the rows.
            std::fs::write(dir.path().join(".oplog"), std::fs::read_to_string(captured).unwrap().replace(" pid:", " pid:9999999")).unwrap();
            let rows = parse(&printed(&ask(&dir.path().display().to_string()).script)).unwrap();
            let row = |operation: &str| rows.iter().find(|row| row.operation == operation).unwrap_or_else(|| panic!("{line}: {rows:?}"));
            assert!(rows.iter().all(|row| row.user == "root" && row.operations > 0.0));
            assert_eq!(row("unlink").inodes, [3, 1], "{line}");
            assert!(row("unlink").is_in_folder() && !row("write").is_in_folder());
            // Four MiB.
            let (write, read) = (row("write"), row("read"));
            assert!(write.bytes > 4_000_000.0 && write.bytes / write.operations > 65_000.0, "{line}: {write:?}");
            assert!(read.operations >= 4.0 && read.inodes.iter().all(|inode| *inode < 100), "{line}: {read:?}");
            assert!(!rows.iter().any(|row| ["flush", "release"].contains(&row.operation.as_str())));
        }
    }

    /// As a real one it never ends.
    #[test]
    fn one_line_is_enough_and_its_process_is_looked_up_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let line = "12.25 10:00:00.1 uid:0 gid:0 pid:$! cmd:write (5,1048576,0): OK (1048576)";
        let at = dir.path().display().to_string();
        let script =
            format!("mkfifo {at}/.oplog; exec 7<>{at}/.oplog; (sleep 4 & echo \"{line}\" >&7; wait) &\nsleep 0.5\n{}", ask(&at).script);
        let rows = parse(&printed(&script)).unwrap();
        assert_eq!((rows[0].process.as_str(), rows[0].bytes), ("sleep", 1_048_576.0));
    }

    #[test]
    fn a_mount_without_it_is_an_error() {
        assert!(parse(&printed(&ask("/nowhere").script)).is_err());
        assert_eq!(parse("seconds 0\n").unwrap(), []);
        let rows = parse("seconds 0.5\nwww 10 0 lookup 7,7 web server\nnonsense\nroot 90 5000 write 9 \n").unwrap();
        assert_eq!((rows[0].process.as_str(), rows[0].operations, rows[0].bytes), ("", 180.0, 10_000.0));
        assert_eq!((rows[1].process.as_str(), rows[1].user.as_str(), rows[1].inodes.as_slice()), ("web server", "www", &[7, 7][..]));
    }
}
