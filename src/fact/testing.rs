//! Helpers for tests that run probes on this machine. Start with [`run_shell`] and [`FakeNodeDir`].

use std::fmt;
use std::path::{Path, PathBuf};

/// Runs a shell fragment on this machine and returns its standard output. As in a survey, it runs
/// inside a function, so it may `return` early.
pub fn run_shell(script: &str) -> String {
    let script = format!("q() {{\n{script}\n}}\nq </dev/null");
    let out =
        std::process::Command::new("sh").arg("-c").arg(script).env("LC_ALL", "C").output().unwrap();
    String::from_utf8(out.stdout).unwrap()
}

/// Runs a shell fragment like [`run_shell`], and asserts that it finishes within 30 seconds. It is
/// meant for scripts in which a program hangs for a minute.
pub fn run_shell_promptly(script: &str) -> String {
    let begin = std::time::Instant::now();
    let text = run_shell(script);
    assert!(begin.elapsed().as_secs() < 30, "{:?}", begin.elapsed());
    text
}

/// Writes an executable shell script called `name` into `dir`.
pub fn write_shell_program(dir: &Path, name: &str, body: &str) {
    let path = dir.join(name);
    std::fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
    test_executable::make_executable(&path);
}

/// A temporary directory with files and programs that stand in for those of a node. It is displayed
/// as its path.
pub struct FakeNodeDir(tempfile::TempDir);

impl FakeNodeDir {
    /// Creates a directory with these files, given as relative path and content.
    pub fn with_files(files: &[(&str, &str)]) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        files.iter().for_each(|(name, text)| folder.write(name, text));
        folder
    }

    /// Creates a directory with these executable shell scripts, given as name and body.
    pub fn with_programs(programs: &[(&str, &str)]) -> Self {
        let folder = Self::with_files(&[]);
        programs.iter().for_each(|(name, body)| write_shell_program(folder.0.path(), name, body));
        folder
    }

    /// Returns the absolute path of `name` in this directory.
    pub fn path_of(&self, name: &str) -> String {
        format!("{self}/{name}")
    }

    /// Writes the file `name`, creating its parent directories.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.create_parent_dirs(name), content).unwrap();
    }

    /// Creates the symbolic link `name` to `target`, and its parent directories.
    pub fn symlink(&self, name: &str, target: &str) {
        std::os::unix::fs::symlink(target, self.create_parent_dirs(name)).unwrap();
    }

    /// Creates the parent directories of `name` and returns its absolute path.
    fn create_parent_dirs(&self, name: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }
}

impl fmt::Display for FakeNodeDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.path().display())
    }
}
