//! `mfsctl exec`: runs one command on many nodes in parallel. The entry point is [`run_exec`].

use std::io::Read;
use std::time::Duration;

use remote::{CommandExit, CommandOutput, CommandRequest, LogDetail, RemoteError};
use serde_json::json;

use crate::cli::value_args::duration_parser;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::inventory::value::duration::{DurationRule, MILLISECOND};
use crate::report;
use crate::report::format::sanitize_lines;
use crate::workflow::nodes;

/// Run a command as root on nodes of the cluster
///
/// Runs immediately, without confirmation, and on all nodes if you name none.
///
/// The command runs without a shell. For pipes, variables and patterns write: -- sh
/// -c '…'. With several nodes, each line of output begins with the name of its
/// node, and the nodes appear in the order in which they finish. The command takes
/// no lock and is not written to the history.
///
/// mfsctl waits until every process has closed the command's output. To leave a
/// process running, redirect its output: -- sh -c 'PROGRAM >/dev/null 2>&1 &'
///
/// Exit status: that of the command. With several nodes, the first non-zero status
/// in inventory order. 255 if a node was unreachable, 124 after a timeout.
///
/// Examples:
///   mfsctl exec -- uptime
///   mfsctl exec masters -- cat /proc/drbd
///   mfsctl exec 'chunkservers,!node5' -- sh -c 'df -h | grep mfs'
///   mfsctl exec node3 --stdin -- sh -s < repair.sh
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExecArgs {
    /// Nodes: names, globs, roles, groups, !exceptions; default: all
    #[arg(value_name = "HOSTS")]
    pub nodes: Option<String>,
    /// Timeout on each node
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration_parser(TIMEOUT))]
    pub timeout: Duration,
    /// Send the same standard input to the command on every node
    #[arg(long)]
    pub stdin: bool,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// The values of `--timeout`.
const TIMEOUT: DurationRule =
    DurationRule::between(MILLISECOND, Duration::from_secs(u32::MAX as u64));

/// The output of the command on one node, or the reason why it did not run to completion.
type ExecResult = std::result::Result<CommandOutput, RemoteError>;

/// Exit status for a node that could not be reached, as in ssh(1).
const EXIT_UNREACHABLE: u8 = 255;
/// Exit status for a command that timed out, as in timeout(1).
const EXIT_TIMEOUT: u8 = 124;
/// The offset that a shell adds to a signal number to form an exit status.
const EXIT_SIGNAL_BASE: u8 = 128;
/// The few signals that have the same number on every system.
const SIGNAL_NUMBERS: [(&str, u8); 6] =
    [("HUP", 1), ("INT", 2), ("ABRT", 6), ("KILL", 9), ("SEGV", 11), ("TERM", 15)];

/// Runs `mfsctl exec`: executes the command on the selected nodes in parallel, and prints each
/// node's output.
///
/// # Errors
/// Fails for an invalid node selector. Otherwise the error carries the first non-zero exit status,
/// in inventory order.
pub fn run_exec(context: &CommandContext, args: &ExecArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let names = nodes::select_nodes(&cluster, args.nodes.as_deref().unwrap_or("all"))?;
    let mut request = CommandRequest::new(args.command.clone())
        .with_timeout(args.timeout)
        .with_log_detail(LogDetail::SizesOnly);
    if args.stdin {
        std::io::stdin()
            .lock()
            .read_to_end(&mut request.stdin)
            .map_err(|e| Error::failed(format!("cannot read standard input: {e}")))?;
    }

    let connector = context.connector();
    let mut fleet = context.fleet(&cluster);
    let is_single_node = names.len() == 1;
    let width = names.iter().map(String::len).max().unwrap_or_default();
    let results = fleet.for_each_host(&names, |node, slot, semaphore| {
        let mut result = semaphore.with_permit(|| slot.connect(connector, node)?.run(&request));
        if !context.is_json() {
            print_node_output(&node.name, (!is_single_node).then_some(width), &result);
            // Free the printed output, because hundreds of nodes may produce megabytes each.
            if let Ok(output) = &mut result {
                output.stdout = Vec::new();
                output.stderr = Vec::new();
            }
        }
        result
    });

    let results: Vec<(&str, &ExecResult)> = cluster
        .nodes
        .iter()
        .filter_map(|n| Some((n.name.as_str(), results.get(&n.name)?)))
        .collect();
    if context.is_json() {
        let documents: Vec<_> =
            results.iter().map(|(node, result)| result_to_json(node, result)).collect();
        report::print_json(&json!({ "nodes": documents }));
    }
    match results.iter().map(|(_, result)| exit_status_of(result)).find(|status| *status != 0) {
        Some(status) => Err(Error::new(ErrorKind::ExitStatus(status), "")),
        None => Ok(()),
    }
}

/// Maps a node's result to a shell-style exit status: the command's own, 128 plus the signal
/// number, 124 for a timeout, or 255 for a connection error.
fn exit_status_of(result: &ExecResult) -> u8 {
    match result {
        Ok(CommandOutput { exit: CommandExit::Code(code), .. }) => {
            u8::try_from(*code).unwrap_or(u8::MAX)
        }
        Ok(CommandOutput { exit: CommandExit::Signal(name), .. }) => {
            EXIT_SIGNAL_BASE
                + SIGNAL_NUMBERS
                    .iter()
                    .find(|(known, _)| known == name)
                    .map_or(0, |(_, number)| *number)
        }
        Err(RemoteError::Timeout { .. }) => EXIT_TIMEOUT,
        Err(_) => EXIT_UNREACHABLE,
    }
}

/// Converts a remote error into a command error with a hint.
///
/// After a lost connection, the hint does not recommend a retry: mfsctl's own actions can be
/// repeated safely, but only the operator knows whether this command can.
fn error_with_hint(error: &RemoteError) -> Error {
    match error {
        RemoteError::Lost { node, .. } => Error::failed(error.to_string()).with_node(node).hint(
            "the command may have run partly, or may still be running: check the node before you \
             run it again",
        ),
        _ => error.clone().into(),
    }
}

/// Prints one node's output or error. If `name_width` is given, each line is prefixed with the
/// node's name, padded to that width; otherwise the output is passed through unchanged.
fn print_node_output(node: &str, name_width: Option<usize>, result: &ExecResult) {
    let output = match result {
        Ok(output) => output,
        Err(error) => {
            return report::print_message(&sanitize_lines(&format!(
                "error: {}",
                error_with_hint(error)
            )));
        }
    };

    let Some(name_width) = name_width else {
        // A closed pipe can be ignored: the command has already finished, so there is nothing to
        // stop.
        let _ = report::stream_bytes(&output.stdout);
        report::print_raw_stderr(&output.stderr);
        return;
    };

    let prefix_lines = |text: String| -> String {
        text.lines().map(|line| format!("{node:name_width$}  {}\n", sanitize_lines(line))).collect()
    };
    let _ = report::stream_text(&prefix_lines(output.stdout_text()));
    report::print_raw_stderr(prefix_lines(output.stderr_text()).as_bytes());
    match &output.exit {
        CommandExit::Code(0) => {}
        CommandExit::Code(code) => {
            report::print_message(&format!("{node:name_width$}  exit status {code}"))
        }
        CommandExit::Signal(name) => {
            report::print_message(&format!("{node:name_width$}  ended by SIG{name}"))
        }
    }
}

/// Returns one node's result as a JSON object, which has the same keys whether or not the command
/// ran.
fn result_to_json(node: &str, result: &ExecResult) -> serde_json::Value {
    match result {
        Ok(output) => {
            let (code, signal) = match &output.exit {
                CommandExit::Code(code) => (Some(*code), None),
                CommandExit::Signal(name) => (None, Some(name)),
            };
            json!({
                "node": node,
                "exit": code,
                "signal": signal,
                "stdout": output.stdout_text(),
                "stderr": output.stderr_text(),
                "seconds": output.elapsed.as_secs_f64(),
                "error": null,
            })
        }
        Err(error) => {
            let error = error_with_hint(error).to_json();
            json!({
                "node": node,
                "exit": null,
                "signal": null,
                "stdout": "",
                "stderr": "",
                "seconds": null,
                "error": error,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result_with_exit(exit: CommandExit) -> ExecResult {
        Ok(CommandOutput {
            exit,
            stdout: b"a\n".to_vec(),
            stderr: Vec::new(),
            elapsed: Duration::from_millis(1500),
        })
    }

    #[test]
    fn results_map_to_shell_exit_statuses() {
        assert_eq!(exit_status_of(&result_with_exit(CommandExit::Code(3))), 3);
        assert_eq!(exit_status_of(&result_with_exit(CommandExit::Signal("KILL".to_owned()))), 137);
        let node = "a".to_owned();
        let command = "x".to_owned();
        let timeout = Duration::from_secs(1);
        let late = RemoteError::Timeout {
            node,
            command,
            timeout,
            partial_stdout: remote::PartialStdout::default(),
        };

        assert_eq!(exit_status_of(&Err(late)), 124);
        assert_eq!(
            exit_status_of(&Err(RemoteError::Lost {
                node: "a".to_owned(),
                reason: "x".to_owned()
            })),
            255
        );
    }

    #[test]
    fn json_has_the_same_keys_for_output_and_errors() {
        let json = result_to_json("a", &result_with_exit(CommandExit::Code(0)));
        assert_eq!(
            (&json["exit"], &json["stdout"], &json["error"]),
            (&json!(0), &json!("a\n"), &json!(null))
        );
        let json = result_to_json(
            "a",
            &Err(RemoteError::Refused { node: "a".to_owned(), address: "a:22".to_owned() }),
        );
        assert_eq!(
            (&json["exit"], &json["error"]["kind"], &json["error"]["node"]),
            (&json!(null), &json!("failed"), &json!("a"))
        );
    }

    #[test]
    fn lost_connection_does_not_advise_a_blind_retry() {
        let error = error_with_hint(&RemoteError::Lost {
            node: "a".to_owned(),
            reason: "no answer for 20 s".to_owned(),
        });
        assert_eq!(error.node.as_deref(), Some("a"));
        assert!(
            error.hints.iter().all(|hint| hint.contains("check the node before you run it again"))
                && !error.hints.is_empty()
        );
    }
}
