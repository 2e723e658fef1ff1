//! Builds the lab's package repository for an image of `scripts/build-debian-image`, and prints its
//! directory.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use lab::{DebianSuite, LabDirs, ensure_repository_for_image};

#[derive(Parser)]
struct RepositoryOptions {
    suite: DebianSuite,
    image: PathBuf,
    /// A copy of the image's /var/lib/dpkg/status, as an absolute path
    dpkg_status: PathBuf,
}

fn main() -> ExitCode {
    let RepositoryOptions { suite, image, dpkg_status } = RepositoryOptions::parse();

    match ensure_repository_for_image(&LabDirs::from_env(), suite, &image, &dpkg_status) {
        Ok(directory) => {
            println!("{}", directory.display());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("package-repository: {error}");
            ExitCode::FAILURE
        }
    }
}
