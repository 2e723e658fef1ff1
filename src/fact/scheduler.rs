//! The results of scheduled jobs ([`jobs_probe`]), and the scheduled backups on a node
//! ([`parse_node_backups`]).

use jobs::JobsState;
use moosefs::metadata::MetadataDirectory;

use super::{FactError, ProbeOutput, ShellProbe, metadata_dir};
use crate::inventory::layout::scheduler::{RUN_DIR, STATE_FILE, VAR_DIR};

pub const NAME: &str = "jobs";

/// Builds the probe that prints the node's state of the jobs, or nothing if the timer has never
/// run.
pub fn jobs_probe() -> ShellProbe {
    let script = format!(
        "file={RUN_DIR}/{STATE_FILE}\n\
         [ -e $file ] || file={VAR_DIR}/{STATE_FILE}\n\
         [ ! -e $file ] || cat $file"
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`jobs_probe`]. An error becomes a finding instead of failing the survey,
/// so that it cannot prevent a repair.
pub fn parse_jobs_state(output: &ProbeOutput) -> Result<JobsState, String> {
    match (output.status, output.text.trim()) {
        (0, "") => Ok(JobsState::default()),
        (0, text) => {
            serde_json::from_str(text).map_err(|error| format!("{STATE_FILE} is invalid: {error}"))
        }
        _ => Err(format!("{STATE_FILE} cannot be read")),
    }
}

/// A scheduled backup on a node.
#[derive(Debug)]
pub struct NodeBackup {
    pub path: String,
    /// When it had all of the master's changes, in seconds since 1970.
    pub time: Option<u64>,
    /// Its files, or why it cannot be used.
    pub contents: Result<MetadataDirectory, String>,
}

/// Parses the output of the node program's `metadata backups`. Fails if the output is truncated.
pub fn parse_node_backups(output: &str) -> Result<Vec<NodeBackup>, FactError> {
    let error = || FactError::new(NAME, "a list of backups", output);
    let parse_backup = |part: &str| {
        let (heading, listing) = part.split_once('\n').ok_or_else(error)?;
        let (time, path) = heading.split_once('|').ok_or_else(error)?;
        let contents = match listing.strip_prefix("damaged|") {
            Some(reason) => Err(reason.trim().to_owned()),
            None => {
                metadata_dir::parse_metadata_dir(path, listing).map_err(|error| error.to_string())
            }
        };
        Ok(NodeBackup { path: path.to_owned(), time: time.parse().ok(), contents })
    };

    output
        .trim_end()
        .strip_suffix("backups|end")
        .ok_or_else(error)?
        .split("backup|")
        .skip(1)
        .map(parse_backup)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_not_an_empty_result() {
        let is_valid = |(status, text): (_, &str)| {
            parse_jobs_state(&ProbeOutput { text: text.to_owned(), status }).is_ok()
        };
        assert_eq!(
            [(0, ""), (0, "{}"), (0, "{"), (1, "")].map(is_valid),
            [true, true, false, false]
        );
        let listing = "backup|-|/b/2\ndamaged|wrong checksum\nbackup|7|/b/1\ndir|present\nend\n";
        assert!(parse_node_backups(listing).is_err());
        let backups = parse_node_backups(&format!("{listing}backups|end\n")).unwrap();
        assert_eq!(
            backups.iter().map(|backup| (backup.time, backup.contents.is_ok())).collect::<Vec<_>>(),
            [(None, false), (Some(7), true)]
        );
    }
}
