//! The program under test.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// It is an example, and cargo builds none for a test that is named. `MFS_HA_PROGRAM` names another build, by its whole path.
pub fn program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        if let Some(program) = std::env::var_os("MFS_HA_PROGRAM") {
            return program.into();
        }
        let mut cargo = Command::new(env!("CARGO"));
        assert!(cargo.args(["build", "--quiet", "--package", "node", "--example", "mfs-ha"]).status().unwrap().success());
        Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("debug/examples/mfs-ha")
    })
}
