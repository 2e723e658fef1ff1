//! What tests of questions share.

use std::fmt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// What a fragment of shell prints on this machine, asked as in a survey: it may return early.
pub fn printed(script: &str) -> String {
    let script = format!("q() {{\n{script}\n}}\nq </dev/null");
    let out = std::process::Command::new("sh").arg("-c").arg(script).env("LC_ALL", "C").output().unwrap();
    String::from_utf8(out.stdout).unwrap()
}

/// The same of one in which a program hangs for a minute: nobody may wait for that.
pub fn printed_soon(script: &str) -> String {
    let begin = std::time::Instant::now();
    let text = printed(script);
    assert!(begin.elapsed().as_secs() < 30, "{:?}", begin.elapsed());
    text
}

/// Puts a program of shell into a directory.
pub fn program(dir: &Path, name: &str, body: &str) {
    let path = dir.join(name);
    std::fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

/// Files and programs that stand in for those of a node. It shows as its path.
pub struct Folder(tempfile::TempDir);

impl Folder {
    pub fn with(files: &[(&str, &str)]) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        files.iter().for_each(|(name, text)| folder.put(name, text));
        folder
    }

    pub fn with_programs(programs: &[(&str, &str)]) -> Self {
        let folder = Self::with(&[]);
        programs.iter().for_each(|(name, body)| program(folder.0.path(), name, body));
        folder
    }

    pub fn at(&self, name: &str) -> String {
        format!("{self}/{name}")
    }

    pub fn put(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.room_for(name), content).unwrap();
    }

    pub fn link(&self, name: &str, target: &str) {
        std::os::unix::fs::symlink(target, self.room_for(name)).unwrap();
    }

    fn room_for(&self, name: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.path().display())
    }
}
