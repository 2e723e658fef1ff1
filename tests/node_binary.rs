//! Provides the node program that is embedded in mfsctl, and that `provision` installs, as an
//! executable file.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use mfsctl::step::node_program;

/// Returns the path of the embedded node program, which the first call writes to cargo's temporary
/// directory.
pub fn program_path() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mfs-ha");
        let new = path.with_extension(std::process::id().to_string());
        fs::write(
            &new,
            node_program::embedded_binary(std::env::consts::ARCH)
                .expect("mfsctl was built without it"),
        )
        .unwrap();
        test_executable::make_executable(&new);
        fs::rename(&new, &path).unwrap();
        path
    })
}
