//! `program metadata COMMAND…`: mfsctl's work on metadata, on masters and metaloggers. It reads copies, rebuilds the metadata from what is
//! left of it, and puts it in its place. It needs no settings of the takeover. See docs/backup.md.
//!
//! A restore has one directory, WORK, on each node it touches. Every command may be cut off anywhere and run again: what it makes gets its name
//! only once it is whole, and nothing that was there is ever deleted.

mod changelogs;
mod copy;
mod disk;
mod gather;
mod install;
mod keep;
mod master;
mod merge;
mod metalogger;
mod notes;
mod rebuild;
mod sorted;
mod system;
mod verify;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;

use rustix::fs::Mode;

use disk::alone;
use system::Programs;

/// The error is a sentence for the operator.
type Result<T> = std::result::Result<T, String>;

pub fn main(args: &[String]) -> ExitCode {
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match run(&words).and_then(|answer| say(&answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            complain(&why);
            ExitCode::FAILURE
        }
    }
}

/// Gives the answer, as mfsctl reads it.
fn run(words: &[&str]) -> Result<String> {
    let (path, silent) = (Path::new::<str>, |()| String::new());
    let programs = Programs::of_system();
    match *words {
        ["gather", dir] => gather::directory(&programs, &source(dir)?).map(silent),
        ["kept", ref dirs @ ..] => gather::kept(&programs, dirs).map(silent),
        ["verify", scratch, seconds] => verify::verify(path(scratch), number(seconds)?),
        ["begin", home, run, plan] => notes::begin(path(home), run, plan).map(silent),
        ["finish", home, run, how] => notes::finish(path(home), run, how).map(silent),
        ["forget", home, run] => notes::forget(path(home), run).map(silent),
        ["keep", work, from, name, how] => {
            let (from, how) = (source(from)?, how.parse()?);
            alone(work, |work| Ok(keep::keep(work, &from, name, how)?.tell()))
        }
        ["receive", work, name, bytes] => alone(work, |work| copy::receive(work, name, number(bytes)?)),
        ["arrived", work, name] => alone(work, |work| copy::arrived(&work.join(name))).map(silent),
        ["build", work, config, id, version, base, extension, ref metadata @ ..] => alone(work, |work| {
            let order = rebuild::Order {
                work,
                config: path(config),
                id: given(id),
                version: number(version.trim_start_matches('='))?,
                until: version.starts_with('='),
                base: work.join(base),
                extension: given(extension).map(|name| work.join(name)),
            };
            order.build(&programs, metadata)
        }),
        ["install", work, data, archive, user, group] => {
            alone(work, |work| install::install(&programs, work, path(data), path(archive), &format!("{user}:{group}")))
        }
        ["untouched", work, data, archive] => install::untouched(path(work), path(data), path(archive)).map(silent),
        ["afresh", work, unit, dir] => alone(work, |work| metalogger::afresh(&programs, work, unit, path(dir))).map(silent),
        ["follow", work, unit, dir, seconds] => {
            alone(work, |work| metalogger::follow(&programs, work, unit, path(dir), number(seconds)?)).map(silent)
        }
        _ => Err(format!("mfs-restore: unknown command {}", words.join(" "))),
    }
}

/// `@VIEW` is the directory that `mfs-ha view` shows.
fn source(word: &str) -> Result<PathBuf> {
    if word != "@VIEW" {
        return Ok(word.into());
    }
    std::env::var_os("VIEW").map(PathBuf::from).ok_or_else(|| "@VIEW is known only under `mfs-ha view`".to_owned())
}

fn given(word: &str) -> Option<&str> {
    (word != "-").then_some(word)
}

fn number<T: FromStr>(word: &str) -> Result<T> {
    word.parse().map_err(|_| format!("{word} is not a number"))
}

fn say(text: &str) -> Result<()> {
    let mut out = std::io::stdout();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(|error| format!("the answer cannot be given: {error}"))
}

fn complain(why: &str) {
    let _ = writeln!(std::io::stderr(), "{why}");
}
