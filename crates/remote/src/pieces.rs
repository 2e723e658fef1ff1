//! Files of any size moved over a connection piece by piece: little is held in memory, and between pieces the
//! connection breathes and the caller may stop.

use std::io::{self, Read};
use std::time::Duration;

use super::{Output, RemoteError, Request, Transport};

/// Bytes moved with one command.
pub const PIECE: usize = 8 << 20;
/// Longest time for one piece: 8 MiB at 10 kB/s, what TCP makes of a line with 600 ms of latency and 5 % loss. One that is dead is noticed
/// long before.
const DEADLINE: Duration = Duration::from_secs(900);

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
    #[error("{path} ended at {received} of {expected} bytes{}{stderr}", if .stderr.is_empty() { "" } else { " " })]
    Truncated { path: String, received: u64, expected: u64, stderr: String },
    /// The caller's callback stopped the transfer for this reason.
    #[error("{0}")]
    Cancelled(String),
}

/// Reads the first `size` bytes of a file on the node into `take`, in order.
///
/// The path may be of an open file of a held process (`/proc/PID/fd/N`), which stays the same file whatever
/// becomes of its name.
pub fn fetch(
    transport: &mut dyn Transport,
    path: &str,
    size: u64,
    take: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), TransferError> {
    let mut at = 0;
    while at < size {
        let length = (size - at).min(PIECE as u64);
        let (from, count) = ((at + 1).to_string(), length.to_string());
        let words = ["sh", "-c", r#"tail -c "+$1" -- "$2" | head -c "$3""#, "mfsctl-piece", &from, path, &count];
        let output = succeed(transport.run(&Request::new(words).within(DEADLINE)))?;
        if output.stdout.is_empty() {
            let stderr = output.error_text().trim().to_owned();
            return Err(TransferError::Truncated { path: path.to_owned(), received: at, expected: size, stderr });
        }
        take(&output.stdout).map_err(TransferError::Cancelled)?;
        at += output.stdout.len() as u64;
    }
    Ok(())
}

/// Adds to the file, or begins it at 0, when it is as long as what was sent before.
const ADD: &str = r#"umask 077; [ "$2" -gt 0 ] || : >"$1" || exit 1
[ "$(stat -c %s -- "$1")" -eq "$2" ] || { echo "$1 does not go on at $2" >&2; exit 1; }
cat >>"$1""#;

/// Writes all of `source` to a new file on the node; `sent` hears of each piece's length.
pub fn send(
    transport: &mut dyn Transport,
    source: &mut dyn Read,
    path: &str,
    sent: &mut dyn FnMut(u64) -> Result<(), String>,
) -> Result<(), TransferError> {
    let mut at = 0;
    loop {
        let mut piece = Vec::new();
        source.take(PIECE as u64).read_to_end(&mut piece)?;
        let length = piece.len() as u64;
        // An empty file is one too.
        if length == 0 && at > 0 {
            return Ok(());
        }
        let request = Request { stdin: piece, ..Request::new(["sh", "-c", ADD, "mfsctl-piece", path, &at.to_string()]).within(DEADLINE) };
        succeed(transport.run(&request))?;
        if length == 0 {
            return Ok(());
        }
        at += length;
        sent(length).map_err(TransferError::Cancelled)?;
    }
}

fn succeed(output: Result<Output, RemoteError>) -> Result<Output, TransferError> {
    let output = output?;
    if output.success() { Ok(output) } else { Err(TransferError::Command(output.error_text().trim().to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::LocalTransport;

    #[test]
    fn there_and_back_over_the_borders_of_pieces() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = LocalTransport::new("here");
        let path = dir.path().join("-odd name'").display().to_string();
        for size in [0, 1, PIECE, PIECE + 1] {
            let content: Vec<u8> = (0..size).map(|n| (n % 251) as u8).collect();
            let mut told = 0;
            send(&mut node, &mut content.as_slice(), &path, &mut |n| {
                told += n;
                Ok(())
            })
            .unwrap();
            let mut back = Vec::new();
            fetch(&mut node, &path, size as u64, &mut |piece| {
                back.extend_from_slice(piece);
                Ok(())
            })
            .unwrap();
            assert!(back == content && told == size as u64, "{size}");
        }
        let short = fetch(&mut node, &path, (PIECE + 2) as u64, &mut |_| Ok(())).unwrap_err();
        assert_eq!(short.to_string(), format!("{path} ended at 8388609 of 8388610 bytes"));
        let stopped = fetch(&mut node, &path, 9, &mut |_| Err("stop".into()));
        assert!(matches!(stopped, Err(TransferError::Cancelled(reason)) if reason == "stop"));
        assert!(send(&mut node, &mut &b"x"[..], "/no/such/dir/x", &mut |_| Ok(())).is_err());
        // Somebody else writes to it.
        let content = vec![1; PIECE + 1];
        let meddle = |_| std::fs::write(&path, "x").map_err(|e| e.to_string());
        let gap = send(&mut node, &mut content.as_slice(), &path, &mut { meddle }).unwrap_err();
        assert!(gap.to_string().contains("does not go on at 8388608"), "{gap}");
    }
}
