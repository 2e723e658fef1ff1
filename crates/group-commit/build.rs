//! Compiles this crate twice more, with `--cfg preload`, into the shared libraries that the crate
//! embeds.

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::Command;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=src");
    build_library("mfsmaster", "group-commit.so")?;
    build_library("mfschunkserver", "chunk-commit.so")
}

/// Builds the library for `daemon`, whose name is set as a `cfg`.
fn build_library(daemon: &str, file_name: &str) -> Result<(), Box<dyn Error>> {
    let target = env::var("TARGET")?;

    let mut rustc = Command::new(env::var("RUSTC")?);
    rustc.args([
        "src/lib.rs",
        "--crate-name=group_commit",
        "--crate-type=cdylib",
        "--edition=2024",
        "--cfg=preload",
        "--cfg",
        daemon,
        "--target",
        &target,
    ]);
    rustc.args([
        "-Copt-level=2",
        "-Clto",
        "-Cpanic=abort",
        "-Cstrip=symbols",
        "-Ctarget-feature=-crt-static",
    ]);
    rustc.arg("-o").arg(Path::new(&env::var("OUT_DIR")?).join(file_name));

    // No C library is linked. The imports therefore have no symbol versions, and resolve to
    // whichever glibc the daemon uses.
    if target.ends_with("-musl") {
        rustc.args(["-Clinker=rust-lld", "-Clink-self-contained=no"]);
    } else {
        rustc.arg("-Clink-arg=-nostdlib");
        rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    }

    if !rustc.status()?.success() {
        return Err(format!("{file_name} cannot be built for {target}").into());
    }
    Ok(())
}
