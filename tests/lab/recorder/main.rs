//! The recorder: a test client that writes numbered records, logs which were acknowledged, and
//! reads them back on another node.
//!
//! It uses only the standard library, so that a single call of rustc links it statically for any
//! node of the lab.
//!
//! - `recorder write DIR LOG THREADS PAUSE_MS LOAD_WRITERS` writes until `LOG.stop` exists. `LOG`
//!   acknowledges only what was fsynced.
//! - `recorder check DIR LOG` compares `DIR` with `LOG`, on another client, and prints `key=value`
//!   lines.
//! - `recorder change ADDRESS WRITERS` changes and fsyncs files as the test at `ADDRESS` commands.
//! - `recorder describe-files` and `recorder describe-replicas DISK` print which of those changes
//!   the files named on standard input, or the chunks on a disk, contain.
//! - `recorder probe DIR STOP` reads and writes until `STOP` exists, and prints the longest read
//!   and write.
//! - `recorder throughput create|write|read|rename SECONDS DIR...` runs `recorder work` in each `DIR`, and
//!   prints the files a second.
//! - `recorder watch VIP` prints a master's state about twice a second to the console, which
//!   survives a power cut. With `-` as a further argument, it prints to standard output.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod change;
mod check;
mod describe;
mod pattern;
mod probe;
mod record;
mod throughput;
mod watch;
mod write;

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::str::FromStr;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match run_command(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("recorder: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run_command(args: &[&str]) -> io::Result<()> {
    match args {
        ["write", dir, log, threads, pause, load_writers] => write::run_write(
            Path::new(dir),
            Path::new(log),
            number(threads)?,
            number(pause)?,
            number(load_writers)?,
        ),
        ["check", dir, log] => check::run_check(Path::new(dir), Path::new(log)),
        ["change", address, writers] => change::run_change(address, number(writers)?),
        ["describe-files"] => describe::run_describe_files(),
        ["describe-replicas", disk] => describe::run_describe_replicas(Path::new(disk)),
        ["probe", dir, stop] => probe::run_probe(Path::new(dir), Path::new(stop)),
        ["throughput", workload, seconds, dirs @ ..] => {
            throughput::run_throughput(workload, number(seconds)?, dirs)
        }
        ["work", workload, dir, begin, end] => {
            throughput::run_worker(workload, Path::new(dir), number(begin)?, number(end)?)
        }
        ["watch", vip] => watch::run_watch(vip, File::options().write(true).open("/dev/console")?),
        ["watch", vip, "-"] => watch::run_watch(vip, io::stdout()),
        _ => Err(io::Error::other(
            "unknown command or wrong arguments: tests/lab/recorder/main.rs lists them",
        )),
    }
}

fn number<T: FromStr>(argument: &str) -> io::Result<T> {
    argument.parse().map_err(|_| io::Error::other(format!("{argument} is not a number")))
}
