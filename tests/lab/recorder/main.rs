//! The recorder: a test client that writes numbered records, logs which were acknowledged, and reads them back on another node.
//!
//! It uses only the standard library, so that a single call of rustc links it statically for any node of the lab.
//!
//! - `recorder write DIR LOG THREADS PAUSE_MS` writes until `LOG.stop` exists. `LOG` acknowledges only what was fsynced.
//! - `recorder check DIR LOG` compares `DIR` with `LOG`, on another client, and prints `key=value` lines.
//! - `recorder probe DIR STOP` reads and writes until `STOP` exists, and prints the longest read and write.
//! - `recorder watch VIP` prints a master's state about twice a second to the console, which survives a power cut.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod check;
mod probe;
mod record;
mod watch;
mod write;

use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["write", dir, log, threads, pause] => match (threads.parse(), pause.parse()) {
            (Ok(threads), Ok(pause)) => write::run_write(Path::new(dir), Path::new(log), threads, pause),
            _ => Err(std::io::Error::other("THREADS and PAUSE_MS are numbers")),
        },
        ["check", dir, log] => check::run_check(Path::new(dir), Path::new(log)),
        ["probe", dir, stop] => probe::run_probe(Path::new(dir), Path::new(stop)),
        ["watch", vip] => watch::run_watch(vip),
        _ => Err(std::io::Error::other("usage: recorder write DIR LOG THREADS PAUSE_MS | check DIR LOG | probe DIR STOP | watch VIP")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("recorder: {error}");
            ExitCode::FAILURE
        }
    }
}
