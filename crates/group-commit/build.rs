//! Compiles this crate a second time, with `--cfg preload`, into the shared library that the crate
//! embeds.

use std::env;
use std::error::Error;
use std::path::Path;
use std::process::Command;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=src");
    let target = env::var("TARGET")?;

    let mut rustc = Command::new(env::var("RUSTC")?);
    rustc.args([
        "src/lib.rs",
        "--crate-name=group_commit",
        "--crate-type=cdylib",
        "--edition=2024",
        "--cfg=preload",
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
    rustc.arg("-o").arg(Path::new(&env::var("OUT_DIR")?).join("group-commit.so"));

    // No C library is linked. The imports therefore have no symbol versions, and resolve to
    // whichever glibc mfsmaster uses.
    if target.ends_with("-musl") {
        rustc.args(["-Clinker=rust-lld", "-Clink-self-contained=no"]);
    } else {
        rustc.arg("-Clink-arg=-nostdlib");
        rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    }

    if !rustc.status()?.success() {
        return Err(format!("the group commit library cannot be built for {target}").into());
    }
    Ok(())
}
