//! Builds and locates the node program under test. The entry point is [`program`].

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Returns the path of the node program, which the first call builds. `MFS_HA_PROGRAM` selects
/// another build by its absolute path.
///
/// The program is a Cargo example, and Cargo builds no examples when a test target is selected by
/// name.
pub fn program_path() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        if let Some(program) = std::env::var_os("MFS_HA_PROGRAM") {
            return program.into();
        }
        let mut cargo = Command::new(env!("CARGO"));
        assert!(
            cargo
                .args(["build", "--quiet", "--package", "node", "--example", "mfs-ha"])
                .status()
                .unwrap()
                .success()
        );
        Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("debug/examples/mfs-ha")
    })
}
