//! Lets tests run the programs that they have just written. See [`make_executable`].

// Only tests use this crate, and a panic fails them.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;

/// Replaces the file at `path` with an executable copy. Panics if that fails.
///
/// Changing the mode is not enough. If another test starts a process while the file is being
/// written, that process holds the file open until its `exec`, and running the file fails with
/// `ETXTBSY` meanwhile. The copy is written by a separate process, so no other can inherit it.
pub fn make_executable(path: impl AsRef<Path>) {
    let path = path.as_ref();
    let mut copy = path.as_os_str().to_owned();
    copy.push(".executable");

    let status = Command::new("install").args(["-m", "755", "--"]).arg(path).arg(&copy).status();
    assert!(status.unwrap().success(), "cannot copy {}", path.display());
    fs::rename(copy, path).unwrap();
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_program_runs_although_its_writer_is_still_open() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("program");
        let mut writer = fs::File::create(&path).unwrap();
        writer.write_all(b"#!/bin/sh\nexit 7\n").unwrap();

        make_executable(&path);

        assert_eq!(Command::new(&path).status().unwrap().code(), Some(7));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
