//! Transfers files of any size over a transport, in segments. The entry points are
//! [`download_file`] and [`upload_file`].
//!
//! Little data is held in memory. Between segments, the connection is kept alive and the caller may
//! abort.

use std::io::{self, Read};
use std::time::Duration;

use super::{CommandOutput, CommandRequest, RemoteError, Transport};

/// The number of bytes that one command transfers.
pub const SEGMENT_SIZE: usize = 8 << 20;
/// The timeout for one segment: 8 MiB at 10 kB/s, which TCP achieves on a link with 600 ms of
/// latency and 5 % loss. A dead link is detected much earlier.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(900);

/// Why a file was not transferred completely.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The connection to the node failed.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// The local source could not be read.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The command that reads or writes a piece on the node failed. Holds its standard error.
    #[error("{0}")]
    Command(String),
    /// The file on the node is shorter than expected.
    #[error(
        "{path} ended at {received} of {expected} bytes{}{stderr}",
        if .stderr.is_empty() { "" } else { " " }
    )]
    Truncated { path: String, received: u64, expected: u64, stderr: String },
    /// The caller's callback stopped the transfer for this reason.
    #[error("{0}")]
    Cancelled(String),
}

/// Downloads the first `size` bytes of a file on the node, and passes them to `sink` segment by
/// segment. Fails if the file is shorter or `sink` fails.
///
/// The path may name an open file of a held process (`/proc/PID/fd/N`), which stays the same file
/// even if it is renamed or deleted.
pub fn download_file(
    transport: &mut dyn Transport,
    path: &str,
    size: u64,
    sink: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), TransferError> {
    let mut offset = 0;
    while offset < size {
        let length = (size - offset).min(SEGMENT_SIZE as u64);
        let from = (offset + 1).to_string();
        let count = length.to_string();
        let argv = [
            "sh",
            "-c",
            r#"tail -c "+$1" -- "$2" | head -c "$3""#,
            "mfsctl-piece",
            &from,
            path,
            &count,
        ];

        let output = require_success(
            transport.run(&CommandRequest::new(argv).with_timeout(SEGMENT_TIMEOUT)),
        )?;
        if output.stdout.is_empty() {
            let stderr = output.stderr_text().trim().to_owned();
            return Err(TransferError::Truncated {
                path: path.to_owned(),
                received: offset,
                expected: size,
                stderr,
            });
        }

        sink(&output.stdout).map_err(TransferError::Cancelled)?;
        offset += output.stdout.len() as u64;
    }
    Ok(())
}

/// A script that appends its input to the file `$1`, provided that the file's size equals the
/// offset `$2`. At offset 0, it creates or truncates the file.
const APPEND_SCRIPT: &str = r#"umask 077; [ "$2" -gt 0 ] || : >"$1" || exit 1
[ "$(stat -c %s -- "$1")" -eq "$2" ] || { echo "$1 does not go on at $2" >&2; exit 1; }
cat >>"$1""#;

/// Uploads all of `source` to `path` on the node, replacing any content. `on_progress` receives the
/// length of each segment, and its error aborts the upload.
pub fn upload_file(
    transport: &mut dyn Transport,
    source: &mut dyn Read,
    path: &str,
    on_progress: &mut dyn FnMut(u64) -> Result<(), String>,
) -> Result<(), TransferError> {
    let mut offset = 0;
    loop {
        let mut segment = Vec::new();
        source.take(SEGMENT_SIZE as u64).read_to_end(&mut segment)?;
        let length = segment.len() as u64;

        // An empty source must still create the file.
        if length == 0 && offset > 0 {
            return Ok(());
        }

        let request = CommandRequest {
            stdin: segment,
            ..CommandRequest::new([
                "sh",
                "-c",
                APPEND_SCRIPT,
                "mfsctl-piece",
                path,
                &offset.to_string(),
            ])
            .with_timeout(SEGMENT_TIMEOUT)
        };

        require_success(transport.run(&request))?;
        if length == 0 {
            return Ok(());
        }

        offset += length;
        on_progress(length).map_err(TransferError::Cancelled)?;
    }
}

fn require_success(
    output: Result<CommandOutput, RemoteError>,
) -> Result<CommandOutput, TransferError> {
    let output = output?;
    if output.success() {
        Ok(output)
    } else {
        Err(TransferError::Command(output.stderr_text().trim().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::LocalTransport;

    #[test]
    fn files_round_trip_across_segment_boundaries() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = LocalTransport::new("here");
        let path = dir.path().join("-odd name'").display().to_string();
        for size in [0, 1, SEGMENT_SIZE, SEGMENT_SIZE + 1] {
            let content: Vec<u8> = (0..size).map(|n| (n % 251) as u8).collect();
            let mut reported = 0;
            upload_file(&mut node, &mut content.as_slice(), &path, &mut |n| {
                reported += n;
                Ok(())
            })
            .unwrap();
            let mut back = Vec::new();
            download_file(&mut node, &path, size as u64, &mut |piece| {
                back.extend_from_slice(piece);
                Ok(())
            })
            .unwrap();
            assert!(back == content && reported == size as u64, "{size}");
        }

        let short = download_file(&mut node, &path, (SEGMENT_SIZE + 2) as u64, &mut |_| Ok(()))
            .unwrap_err();
        assert_eq!(short.to_string(), format!("{path} ended at 8388609 of 8388610 bytes"));
        let stopped = download_file(&mut node, &path, 9, &mut |_| Err("stop".into()));
        assert!(matches!(stopped, Err(TransferError::Cancelled(reason)) if reason == "stop"));
        assert!(upload_file(&mut node, &mut &b"x"[..], "/no/such/dir/x", &mut |_| Ok(())).is_err());

        // Another process writes to the file during the upload.
        let content = vec![1; SEGMENT_SIZE + 1];
        let meddle = |_| std::fs::write(&path, "x").map_err(|e| e.to_string());
        let gap =
            upload_file(&mut node, &mut content.as_slice(), &path, &mut { meddle }).unwrap_err();
        assert!(gap.to_string().contains("does not go on at 8388608"), "{gap}");
    }
}
