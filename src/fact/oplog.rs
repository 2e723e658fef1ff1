//! Shows which programs use a mount and for what, by sampling one second of its `.oplog` and
//! aggregating it on the node. The entry points are [`oplog_probe`] and [`parse_oplog`].

use remote::shell;

use super::mount::BOUNDED_FUNCTION;
use super::{FactError, ShellProbe};

const NAME: &str = "oplog";
/// Timeout for taking the one-second sample.
const SAMPLE_TIMEOUT_SECS: u32 = 10;
/// Shell that pipes the oplog `$2` into the awk program `$1`. Without `-W interactive`, Debian's
/// awk waits until its buffer is full, and by then the processes may be gone.
const READ_OPLOG_SCRIPT: &str = r#"awk='awk'; ! command -v mawk >/dev/null || awk='mawk -W interactive'; [ -e "$2" ] && timeout 5 cat "$2" | $awk "$1""#;
/// How many of the busiest rows are kept. The others are insignificant.
const MAX_ROWS: usize = 200;

/// The rate at which processes of one name and one user perform one operation on a mount.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OperationRate {
    pub user: String,
    /// Name of the process; empty where it ended before it was looked up.
    pub process: String,
    /// The operation as mfsmount names it: `lookup`, `readdir`, `write`…
    pub operation: String,
    /// Operations a second.
    pub operations: f64,
    /// Bytes a second.
    pub bytes: f64,
    /// Some of the inodes involved: the parent directories for operations on names, and otherwise
    /// the files.
    pub inodes: Vec<u32>,
}

impl OperationRate {
    /// Returns whether the operation acts on a directory's entries, so that `inodes` are
    /// directories.
    pub fn is_directory_operation(&self) -> bool {
        [
            "lookup",
            "create",
            "mknod",
            "mkdir",
            "unlink",
            "rmdir",
            "rename",
            "opendir",
            "readdir",
            "readdirplus",
        ]
        .contains(&self.operation.as_str())
    }
}

/// Builds the probe that samples one second of the operations on the MooseFS mount at `mount`.
pub fn oplog_probe(mount: &str) -> ShellProbe {
    let program = include_str!("../../playbooks/files/mfs-oplog.awk");
    let script = format!(
        "{BOUNDED_FUNCTION}LC_ALL=C bounded {SAMPLE_TIMEOUT_SECS} sh -c {} mfsctl {} {}\n",
        shell::shell_quote(READ_OPLOG_SCRIPT),
        shell::shell_quote(program),
        shell::shell_quote(&format!("{}/.oplog", mount.trim_end_matches('/')))
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`oplog_probe`] into rates per second, the most frequent operation first.
/// Malformed rows are skipped.
pub fn parse_oplog(output: &str) -> Result<Vec<OperationRate>, FactError> {
    let Some((first, rest)) = output.split_once('\n') else {
        return Err(FactError::new(NAME, "its length", output));
    };
    let seconds: f64 = first
        .strip_prefix("seconds ")
        .and_then(|s| s.parse().ok())
        .ok_or_else(|| FactError::new(NAME, "its length", first))?;

    // A nearly idle mount yields a sample that spans almost no time, which would inflate the rates.
    let seconds = if seconds < 0.1 { 1.0 } else { seconds };
    let row = |line: &str| {
        let mut fields = line.splitn(6, ' ');
        let user = fields.next()?.to_owned();
        let operations = fields.next()?.parse::<f64>().ok()? / seconds;
        let bytes = fields.next()?.parse::<f64>().ok()? / seconds;
        let operation = fields.next()?.to_owned();
        let inodes = fields.next()?.split(',').filter_map(|inode| inode.parse().ok()).collect();
        Some(OperationRate {
            user,
            process: fields.next()?.to_owned(),
            operation,
            operations,
            bytes,
            inodes,
        })
    };

    let mut rows: Vec<OperationRate> = rest.lines().filter_map(row).collect();
    rows.sort_by(|a, b| {
        b.operations.total_cmp(&a.operations).then_with(|| a.operation.cmp(&b.operation))
    });
    rows.truncate(MAX_ROWS);
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;

    /// Captured while some programs ran on a mount.
    #[test]
    fn parses_a_captured_oplog_of_each_release() {
        for line in ["3.0.117", "4.57.5"] {
            let dir = tempfile::tempdir().unwrap();
            let captured =
                format!("{}/tests/fixtures/activity/{line}-oplog", env!("CARGO_MANIFEST_DIR"));

            // No process of this computer has such a number: its name would split the rows.
            std::fs::write(
                dir.path().join(".oplog"),
                std::fs::read_to_string(captured).unwrap().replace(" pid:", " pid:9999999"),
            )
            .unwrap();

            let rows =
                parse_oplog(&run_shell(&oplog_probe(&dir.path().display().to_string()).script))
                    .unwrap();
            let row = |operation: &str| {
                rows.iter()
                    .find(|row| row.operation == operation)
                    .unwrap_or_else(|| panic!("{line}: {rows:?}"))
            };
            assert!(rows.iter().all(|row| row.user == "root" && row.operations > 0.0));
            assert_eq!(row("unlink").inodes, [3, 1], "{line}");
            assert!(
                row("unlink").is_directory_operation() && !row("write").is_directory_operation()
            );

            // Four MiB.
            let write = row("write");
            let read = row("read");
            assert!(
                write.bytes > 4_000_000.0 && write.bytes / write.operations > 65_000.0,
                "{line}: {write:?}"
            );
            assert!(
                read.operations >= 4.0 && read.inodes.iter().all(|inode| *inode < 100),
                "{line}: {read:?}"
            );
            assert!(!rows.iter().any(|row| ["flush", "release"].contains(&row.operation.as_str())));
        }
    }

    /// Like a real oplog, this one never ends.
    #[test]
    fn one_line_is_enough_and_its_process_is_looked_up_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let line = "12.25 10:00:00.1 uid:0 gid:0 pid:$! cmd:write (5,1048576,0): OK (1048576)";
        let at = dir.path().display().to_string();
        let script = format!(
            "mkfifo {at}/.oplog; exec 7<>{at}/.oplog; (sleep 4 & echo \"{line}\" >&7; wait) &\n\
             sleep 0.5\n\
             {}",
            oplog_probe(&at).script
        );
        let rows = parse_oplog(&run_shell(&script)).unwrap();
        assert_eq!((rows[0].process.as_str(), rows[0].bytes), ("sleep", 1_048_576.0));
    }

    #[test]
    fn missing_oplog_is_an_error() {
        assert!(parse_oplog(&run_shell(&oplog_probe("/nowhere").script)).is_err());
        assert_eq!(parse_oplog("seconds 0\n").unwrap(), []);
        let rows = parse_oplog(
            "seconds 0.5\n\
             www 10 0 lookup 7,7 web server\n\
             nonsense\n\
             root 90 5000 write 9 \n",
        )
        .unwrap();

        assert_eq!(
            (rows[0].process.as_str(), rows[0].operations, rows[0].bytes),
            ("", 180.0, 10_000.0)
        );
        assert_eq!(
            (rows[1].process.as_str(), rows[1].user.as_str(), rows[1].inodes.as_slice()),
            ("web server", "www", &[7, 7][..])
        );
    }
}
