//! The output of a command that may run for days. The main type is [`CommandLog`].

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use super::credentials::mask_credentials;

/// A longer log is renamed to `NAME.1`, which replaces the one before.
const MAX_FILE_BYTES: usize = 1 << 20;
/// Much more than an excerpt needs, so that a secret is masked before it is cut.
const TAIL_BYTES: usize = 16 << 10;
const EXCERPT_CHARS: usize = 300;

/// A log file of limited size. A full disk loses the file's text, but not the excerpt.
pub struct CommandLog {
    pub path: PathBuf,
    file: Option<File>,
    file_bytes: usize,
    tail: Vec<u8>,
}

impl CommandLog {
    /// Starts a new log at `path`, and keeps the previous one.
    pub fn create(path: PathBuf) -> Self {
        let mut log = Self { path, file: None, file_bytes: 0, tail: Vec::new() };
        log.rotate();
        log
    }

    pub fn append(&mut self, output: &[u8]) {
        if self.file_bytes + output.len() > MAX_FILE_BYTES {
            self.rotate();
        }
        if let Some(file) = &mut self.file {
            let _ = file.write_all(output);
        }
        self.file_bytes += output.len();

        self.tail.extend(output);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
    }

    /// Returns the end of the output of `script` as one line for alerts, or `None` if there was no
    /// output. It has neither credentials nor the trace of `set -x`.
    pub fn excerpt(&self, script: &str) -> Option<String> {
        let text = mask_credentials(&String::from_utf8_lossy(&self.tail), script);
        let is_trace = |line: &str| line.trim_start_matches('+').starts_with(' ');
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !is_trace(line));
        let text = Vec::from_iter(lines).join(" | ");

        match text.char_indices().nth_back(EXCERPT_CHARS) {
            Some((start, _)) => Some(format!("…{}", &text[start..])),
            None => (!text.is_empty()).then_some(text),
        }
    }

    fn rotate(&mut self) {
        let _ = fs::rename(&self.path, self.path.with_extension("log.1"));
        self.file = File::create(&self.path).ok();
        self.file_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_output_fills_neither_the_disk_nor_the_excerpt() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = CommandLog::create(dir.path().join("copy.log"));
        assert_eq!(log.excerpt(""), None);

        (0..1000).for_each(|_| log.append("文件\n".repeat(1000).as_bytes()));
        log.append(b"+ upload -p hunter2\nFatal: no space\n");

        let excerpt = log.excerpt("").unwrap();
        assert!(excerpt.ends_with("文件 | Fatal: no space"), "{excerpt}");
        assert_eq!(excerpt.chars().count(), EXCERPT_CHARS + 2);

        let files = fs::read_dir(dir.path()).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes <= 2 * MAX_FILE_BYTES as u64, "{bytes}");
    }
}
