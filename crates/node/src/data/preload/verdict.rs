//! The result of the trial of group commit. It is kept on disk, because mfsmaster starts before the
//! first trial after a boot.
//!
//! The file has two lines: the identity of mfsmaster and the library, and `passed fsync`,
//! `passed no-fsync` or `failed REASON`.

use std::fmt::Display;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

use moosefs::metadata::sha256_hex;
use node_files::ha;

use crate::host::files;
use crate::settings::HaSettings;

static LIBRARY_CHECKSUM: LazyLock<String> = LazyLock::new(|| sha256_hex(group_commit::LIBRARY));

/// Whether group commit works with an mfsmaster.
pub enum TrialVerdict {
    /// It works. `lacks_fsync` is true for an mfsmaster that never flushes by itself.
    Passed {
        lacks_fsync: bool,
    },
    Failed(String),
}

/// Why the test of a library has not passed. An error of the test itself proves nothing, because
/// it may be due to a lack of memory or time.
pub enum TrialError {
    Failed(String),
    NotRun(String),
}

impl<E: Display> From<E> for TrialError {
    fn from(error: E) -> Self {
        Self::NotRun(error.to_string())
    }
}

/// Returns the path of the file. It is rewritten only when its content changes.
pub fn verdict_path(settings: &HaSettings) -> PathBuf {
    settings.path_of(ha::GROUP_COMMIT_VERDICT)
}

/// Returns a text that changes whenever mfsmaster or the embedded library is replaced.
pub fn read_identity(settings: &HaSettings) -> io::Result<String> {
    identify(Path::new(&settings.master_bin), &LIBRARY_CHECKSUM)
}

/// Returns a text that changes whenever `daemon` is replaced, or the checksum of its library differs.
pub fn identify(daemon: &Path, library_checksum: &str) -> io::Result<String> {
    let file = fs::metadata(daemon)?;
    let (inode, length) = (file.ino(), file.len());
    Ok(format!("{inode} {length} {}.{} {library_checksum}", file.mtime(), file.mtime_nsec()))
}

/// Returns the verdict on the installed mfsmaster, or `None` if there is no readable one.
pub fn read_verdict(settings: &HaSettings) -> Option<TrialVerdict> {
    let text = files::read_optional(&verdict_path(settings)).ok()??;
    let (identity, verdict) = text.trim_end().split_once('\n')?;
    if identity != read_identity(settings).ok()? {
        return None;
    }

    match verdict.split_once(' ')? {
        ("passed", "fsync") => Some(TrialVerdict::Passed { lacks_fsync: false }),
        ("passed", "no-fsync") => Some(TrialVerdict::Passed { lacks_fsync: true }),
        ("failed", reason) => Some(TrialVerdict::Failed(reason.to_owned())),
        _ => None,
    }
}

/// Stores the verdict on the mfsmaster that had `identity` when the trial began.
pub fn store_verdict(
    settings: &HaSettings,
    identity: &str,
    verdict: &TrialVerdict,
) -> io::Result<()> {
    let text = match verdict {
        TrialVerdict::Passed { lacks_fsync: false } => format!("{identity}\npassed fsync"),
        TrialVerdict::Passed { lacks_fsync: true } => format!("{identity}\npassed no-fsync"),
        TrialVerdict::Failed(reason) => {
            format!("{identity}\nfailed {}", files::to_single_line(reason))
        }
    };

    let path = verdict_path(settings);
    if fs::read_to_string(&path).is_ok_and(|stored| stored.trim_end() == text) {
        return Ok(());
    }
    // An earlier pass must not outlive a failure that cannot be stored.
    files::write_durably(&path, &text).inspect_err(|_| drop(files::remove_if_exists(&path)))
}
