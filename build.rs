//! Builds the program for the nodes (crates/node), static, into OUT_DIR/program-x86_64 and program-aarch64: empty where it is not built.
//! It is built for the architecture of mfsctl itself, or for the targets that MFSCTL_PROGRAM_TARGETS lists.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// What it is made of.
const SOURCES: [&str; 8] = [
    "crates/agent-status/src",
    "crates/agent-status/Cargo.toml",
    "crates/moosefs/src",
    "crates/moosefs/Cargo.toml",
    "crates/node/src",
    "crates/node/Cargo.toml",
    "crates/takeover/src",
    "crates/takeover/Cargo.toml",
];

fn main() -> Result<(), Box<dyn Error>> {
    for path in SOURCES.into_iter().chain(["Cargo.lock"]) {
        println!("cargo::rerun-if-changed={path}");
    }
    println!("cargo::rerun-if-env-changed=MFSCTL_PROGRAM_TARGETS");
    let version = version()?;
    println!("cargo::rustc-env=MFSCTL_PROGRAM_VERSION={version}");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    for arch in ["x86_64", "aarch64"] {
        fs::write(out.join(format!("program-{arch}")), "")?;
    }
    let targets = env::var("MFSCTL_PROGRAM_TARGETS").or_else(|_| env::var("TARGET"))?;
    for target in targets.split(',').filter(|target| target.contains("-linux-")) {
        build(target, &version, &out)?;
    }
    Ok(())
}

fn build(target: &str, version: &str, out: &Path) -> Result<(), Box<dyn Error>> {
    let own = out.join("target");
    let mut cargo = Command::new(env::var("CARGO")?);
    cargo
        .args(["build", "--locked", "--profile", "node", "--package", "node", "--example", "mfs-ha", "--target", target, "--target-dir"])
        .arg(&own);
    // The outer build holds the lock of its own directories until this one ends.
    cargo.env("CARGO_BUILD_BUILD_DIR", &own);
    // Not clippy, and not the flags of the outer build.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER").env_remove("RUSTC_WRAPPER");
    // Rust brings musl and a linker for it, for every architecture.
    let musl = if target.ends_with("-musl") { "\x1f-Clinker=rust-lld\x1f-Clink-self-contained=yes" } else { "" };
    cargo.env("CARGO_ENCODED_RUSTFLAGS", format!("-Ctarget-feature=+crt-static{musl}"));
    let built = cargo.env("MFS_HA_VERSION", version).output()?;
    let said = String::from_utf8_lossy(&built.stderr);
    if built.status.success() {
        let arch = target.split('-').next().unwrap_or_default();
        fs::copy(own.join(target).join("node/examples/mfs-ha"), out.join(format!("program-{arch}")))?;
    } else if said.contains("find library -lc") || said.contains("cannot find -lc") {
        println!("cargo::error=the program for the nodes is static, and libc.a for {target} is missing: install libc6-dev (Debian),");
        println!("cargo::error=or glibc-static (Enterprise Linux; from 8 on it is in the repository powertools or crb)");
    } else {
        said.lines().for_each(|line| println!("cargo::error={line}"));
    }
    Ok(())
}

/// The same for the same sources, whoever builds them: FNV-1a of the files.
fn version() -> io::Result<String> {
    let (mut open, mut files): (Vec<PathBuf>, Vec<PathBuf>) = (SOURCES.map(PathBuf::from).into(), Vec::new());
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(fs::read_dir(path)?.flatten().map(|entry| entry.path()));
        } else if path.extension().is_some_and(|end| end == "rs" || end == "toml" || end == "txt") {
            files.push(path);
        }
    }
    files.sort();
    let mut sum = 0xcbf2_9ce4_8422_2325_u64;
    for file in files {
        for byte in fs::read(file)? {
            sum = (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
    Ok(format!("{sum:016x}"))
}
