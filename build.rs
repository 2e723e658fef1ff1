//! Builds the node program (`crates/node`) as a static binary, which mfsctl embeds. The entry point
//! is `main`.
//!
//! The results are `OUT_DIR/program-x86_64` and `OUT_DIR/program-aarch64`; the file of an
//! architecture that is not built is empty. The program is built for the target of mfsctl itself,
//! or for the targets listed in `MFSCTL_PROGRAM_TARGETS`.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The files and directories from which the node program is built.
const NODE_PROGRAM_SOURCES: [&str; 21] = [
    "crates/agent-status/src",
    "crates/agent-status/Cargo.toml",
    "crates/backup/src",
    "crates/backup/Cargo.toml",
    "crates/drbd-state/src",
    "crates/drbd-state/Cargo.toml",
    "crates/group-commit",
    "crates/jobs/src",
    "crates/jobs/Cargo.toml",
    "crates/launcher/src",
    "crates/launcher/Cargo.toml",
    "crates/moosefs/src",
    "crates/moosefs/Cargo.toml",
    "crates/node/src",
    "crates/node/Cargo.toml",
    "crates/node-files/src",
    "crates/node-files/Cargo.toml",
    "crates/failover-core/src",
    "crates/failover-core/Cargo.toml",
    "crates/watchdog-timeout/src",
    "crates/watchdog-timeout/Cargo.toml",
];

fn main() -> Result<(), Box<dyn Error>> {
    for path in NODE_PROGRAM_SOURCES.into_iter().chain(["Cargo.lock"]) {
        println!("cargo::rerun-if-changed={path}");
    }
    println!("cargo::rerun-if-env-changed=MFSCTL_PROGRAM_TARGETS");
    let version = hash_sources()?;
    println!("cargo::rustc-env=MFSCTL_PROGRAM_VERSION={version}");
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    for arch in ["x86_64", "aarch64"] {
        fs::write(out_dir.join(format!("program-{arch}")), "")?;
    }
    let targets = env::var("MFSCTL_PROGRAM_TARGETS").or_else(|_| env::var("TARGET"))?;
    for target in targets.split(',').filter(|target| target.contains("-linux-")) {
        build_node_program(target, &version, &out_dir)?;
    }
    Ok(())
}

/// Builds the node program for `target` with a nested cargo run and copies it to `out_dir`. A
/// failed build is reported through `cargo::error` lines, not through the result.
fn build_node_program(target: &str, version: &str, out_dir: &Path) -> Result<(), Box<dyn Error>> {
    let target_dir = out_dir.join("target");
    let mut cargo = Command::new(env::var("CARGO")?);
    cargo
        .args([
            "build",
            "--locked",
            "--profile",
            "node",
            "--package",
            "node",
            "--example",
            "mfs-ha",
            "--target",
            target,
            "--target-dir",
        ])
        .arg(&target_dir);

    // The outer build holds the lock of its own directories until this one ends.
    cargo.env("CARGO_BUILD_BUILD_DIR", &target_dir);
    // The nested build must not inherit clippy or the flags of the outer build.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER").env_remove("RUSTC_WRAPPER");

    // Rust ships musl and a linker for it for every architecture.
    let musl = if target.ends_with("-musl") {
        "\x1f-Clinker=rust-lld\x1f-Clink-self-contained=yes"
    } else {
        ""
    };
    // A lint that a later compiler adds must not prevent the installation of this release.
    let flags = format!("--cap-lints=warn\x1f-Ctarget-feature=+crt-static{musl}");
    cargo.env("CARGO_ENCODED_RUSTFLAGS", flags);

    let output = cargo.env("MFS_HA_VERSION", version).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        let arch = target.split('-').next().unwrap_or_default();
        fs::copy(
            target_dir.join(target).join("node/examples/mfs-ha"),
            out_dir.join(format!("program-{arch}")),
        )?;
    } else if stderr.contains("find library -lc") || stderr.contains("cannot find -lc") {
        println!(
            "cargo::error=the program for the nodes is static, and libc.a for {target} is missing: \
             install libc6-dev (Debian),"
        );
        println!(
            "cargo::error=or glibc-static (Enterprise Linux; from 8 on it is in the repository \
             powertools or crb)"
        );
    } else {
        stderr.lines().for_each(|line| println!("cargo::error={line}"));
    }
    Ok(())
}

/// Returns the version of the node program: the FNV-1a hash of its source files, so that the same
/// sources have the same version on every machine.
fn hash_sources() -> io::Result<String> {
    let mut unvisited: Vec<PathBuf> = NODE_PROGRAM_SOURCES.map(PathBuf::from).into();
    let mut files: Vec<PathBuf> = Vec::new();
    while let Some(path) = unvisited.pop() {
        if path.is_dir() {
            unvisited.extend(fs::read_dir(path)?.flatten().map(|entry| entry.path()));
        } else if path.extension().is_some_and(|end| end == "rs" || end == "toml" || end == "txt") {
            files.push(path);
        }
    }

    files.sort();
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for file in files {
        for byte in fs::read(file)? {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
    Ok(format!("{hash:016x}"))
}
