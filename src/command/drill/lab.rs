//! `mfsctl drill --lab`: runs a drill on a virtual twin of the inventory, using mfsctl's own
//! commands as child processes. The entry point is [`run_drill_in_lab`].

use std::path::Path;
use std::process::{Command, Stdio};

use super::DrillArgs;
use crate::cli::DEFAULT_INVENTORY;
use crate::context::CommandContext;
use crate::engine::interrupt::InterruptFlag;
use crate::error::{Error, ErrorKind, Result};
use crate::report;

/// Creates and provisions a virtual twin of the inventory, runs the drill or the given command on
/// it, and removes the twin again.
pub fn run_drill_in_lab(context: &CommandContext, args: &DrillArgs) -> Result<()> {
    let name = format!("drill-{}", std::process::id());
    let argv = command_under_test(args);
    let inventory = context.inventory_argument();

    // Without an inventory, `lab up` would boot the reference cluster, and a test there would prove
    // nothing about the intended cluster.
    if inventory.as_path() == Path::new(DEFAULT_INVENTORY) && !inventory.exists() {
        return Err(Error::input(format!(
            "{DEFAULT_INVENTORY}: no such file in the current directory"
        ))
        .hint("name the inventory with -i FILE"));
    }

    if args.change.dry_run {
        let steps = &format!(
            "this would create a twin of {} on this machine, provision it, run `mfsctl {}` there, \
             and remove it",
            inventory.display(),
            argv.join(" ")
        );
        report::print_message(steps);
        report::record_planned_steps(steps);
        return Ok(());
    }

    // Ctrl-C reaches the running child process. This process survives it, so that the twin is still
    // removed.
    let interrupt = InterruptFlag::listen().map_err(|e| Error::failed(format!("signals: {e}")))?;
    let twin = std::ffi::OsString::from(format!("lab:{name}"));
    let setup =
        run_child_mfsctl(context, inventory.as_os_str(), &["lab", "--name", &name, "up"], false)
            .and_then(|()| run_child_mfsctl(context, &twin, &["provision", "--yes"], false))
            .map_err(|error| error.hint("the cluster itself was not touched"));
    let outcome = match setup {
        Ok(()) if interrupt.is_requested() => {
            Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"))
        }
        Ok(()) => run_child_mfsctl(context, &twin, &argv, true),
        Err(error) => Err(error),
    };

    let teardown = run_child_mfsctl(context, &twin, &["lab", "--name", &name, "down"], false);
    outcome.and(
        teardown.map_err(|error| {
            error.hint(format!("`mfsctl lab --name {name} down` removes the twin"))
        }),
    )
}

/// Returns the mfsctl arguments to run on the twin: those after `--`, or the drill itself if there
/// are none.
fn command_under_test(args: &DrillArgs) -> Vec<&str> {
    if !args.operation.is_empty() {
        return args.operation.iter().map(String::as_str).collect();
    }
    ["drill", "--yes"]
        .into_iter()
        .chain(args.crash.then_some("--crash"))
        .chain(args.warm_wait.cold.then_some("--cold"))
        .collect()
}

/// Runs mfsctl as a child process with the given inventory and arguments, and waits for it.
///
/// Only the command under test may write to standard output; the output of all others goes to
/// standard error.
fn run_child_mfsctl(
    context: &CommandContext,
    inventory: &std::ffi::OsStr,
    argv: &[&str],
    is_under_test: bool,
) -> Result<()> {
    let program = std::env::current_exe()
        .map_err(|e| Error::failed(format!("cannot find the mfsctl executable: {e}")))?;
    let mut command = Command::new(program);
    command.arg("-i").arg(inventory).args(argv);
    for identity in &context.global.age_identity {
        command.arg("--age-identity").arg(identity);
    }
    let prints_document = is_under_test && context.is_json();
    if prints_document {
        command.args(["--format", "json"]);
        report::omit_empty_json_document();
    }
    if !is_under_test {
        command.stdout(Stdio::from(std::io::stderr()));
    }

    let command_line = format!("mfsctl {}", argv.join(" "));
    let status = command.status().map_err(|e| Error::failed(format!("{command_line}: {e}")))?;
    if status.success() {
        return Ok(());
    }

    let error = Error::new(
        ErrorKind::from_exit_code(status.code()),
        format!("on the twin `{command_line}` ended with {status}"),
    );
    if prints_document && status.code().is_some() {
        // The child's document has its error, and must remain the only document.
        report::print_message(&format!("error: {error}"));
        return Err(Error::new(ErrorKind::ExitStatus(error.exit_code()), ""));
    }
    Err(error)
}
