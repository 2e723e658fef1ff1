//! `drill --lab`: a virtual twin of the inventory is made, provisioned, tried, and taken away, by mfsctl's own commands.

use std::path::Path;
use std::process::{Command, Stdio};

use super::Args;
use crate::cli::DEFAULT_INVENTORY;
use crate::context::Context;
use crate::engine::interrupt::Interrupt;
use crate::error::{Error, Kind, Result};
use crate::report;

/// Runs the drill, or the command named, on a twin.
pub fn run(context: &Context, args: &Args) -> Result<()> {
    let name = format!("drill-{}", std::process::id());
    let tried = tried(args);
    let inventory = context.named_inventory();
    // `lab up` boots the reference cluster then: what is tried there would say nothing of the cluster that is meant.
    if inventory.as_path() == Path::new(DEFAULT_INVENTORY) && !inventory.exists() {
        return Err(Error::input(format!("{DEFAULT_INVENTORY}: there is no such file here")).hint("name the inventory with -i FILE"));
    }
    if args.change.dry_run {
        report::say(&format!(
            "this would create a twin of {} on this computer, provision it, run `mfsctl {}` there, and remove it",
            inventory.display(),
            tried.join(" ")
        ));
        return Ok(());
    }
    // Ctrl-C reaches the command that runs; the twin is taken away all the same.
    let interrupt = Interrupt::listen().map_err(|e| Error::failed(format!("signals: {e}")))?;
    let twin = std::ffi::OsString::from(format!("lab:{name}"));
    let up = mfsctl(context, inventory.as_os_str(), &["lab", "--name", &name, "up"], false)
        .and_then(|()| mfsctl(context, &twin, &["provision", "--yes"], false))
        .map_err(|error| error.hint("the cluster itself was not touched"));
    let ended = match up {
        Ok(()) if interrupt.requested() => Err(Error::new(Kind::Interrupted, "stopped by the operator")),
        Ok(()) => mfsctl(context, &twin, &tried, true),
        Err(error) => Err(error),
    };
    let down = mfsctl(context, &twin, &["lab", "--name", &name, "down"], false);
    ended.and(down.map_err(|error| error.hint(format!("`mfsctl lab --name {name} down` removes the twin"))))
}

fn tried(args: &Args) -> Vec<&str> {
    if !args.operation.is_empty() {
        return args.operation.iter().map(String::as_str).collect();
    }
    ["drill", "--yes"].into_iter().chain(args.crash.then_some("--crash")).collect()
}

/// Runs mfsctl itself; only what is tried may write to standard output.
fn mfsctl(context: &Context, inventory: &std::ffi::OsStr, words: &[&str], shown: bool) -> Result<()> {
    let program = std::env::current_exe().map_err(|e| Error::failed(format!("cannot find mfsctl itself: {e}")))?;
    let mut command = Command::new(program);
    command.arg("-i").arg(inventory).args(words);
    for identity in &context.global.age_identity {
        command.arg("--age-identity").arg(identity);
    }
    if shown && context.json() {
        command.args(["--format", "json"]);
    }
    if !shown {
        command.stdout(Stdio::from(std::io::stderr()));
    }
    let what = format!("mfsctl {}", words.join(" "));
    let status = command.status().map_err(|e| Error::failed(format!("{what}: {e}")))?;
    if status.success() {
        return Ok(());
    }
    Err(Error::new(Kind::of_status(status.code()), format!("on the twin `{what}` ended with {status}")))
}
