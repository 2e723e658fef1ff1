//! Work on metadata that mfsctl asks for: backups and their restore.

use std::process::ExitCode;

pub fn main(_words: &[String]) -> ExitCode {
    ExitCode::from(64)
}
