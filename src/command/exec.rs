//! `mfsctl exec`: one command on many nodes.

use std::io::Read;
use std::time::Duration;

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::inventory::unit;
use crate::remote::{Exit, LogDetail, Output, RemoteError, Request};
use crate::report;
use crate::report::format::clean_lines;
use crate::workflow::nodes;

/// Run a command as root on nodes of the cluster
///
/// It runs at once, without a question, and on all nodes if you name none.
///
/// The command runs without a shell. For pipes, variables and patterns write: -- sh
/// -c '…'. With several nodes, each line of output begins with the name of its
/// node, and the nodes appear in the order in which they finish. The command takes
/// no lock and is not written to the history.
///
/// It ends when nobody has its output open any more. So a program that is to go on
/// must not keep it: -- sh -c 'PROGRAM >/dev/null 2>&1 &'
///
/// Exit status: that of the command. With several nodes: the first one in the
/// inventory's order that is not 0. 255 if a node was not reached, 124 if the time
/// was over.
///
/// Examples:
///   mfsctl exec -- uptime
///   mfsctl exec masters -- cat /proc/drbd
///   mfsctl exec 'chunkservers,!node5' -- sh -c 'df -h | grep mfs'
///   mfsctl exec node3 --stdin -- sh -s < repair.sh
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Nodes: names, globs, roles, groups, !exceptions; default: all
    #[arg(value_name = "HOSTS")]
    pub nodes: Option<String>,
    /// Time limit on each node
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = time)]
    pub timeout: Duration,
    /// Give standard input to the command, the same on every node
    #[arg(long)]
    pub stdin: bool,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

fn time(text: &str) -> std::result::Result<Duration, String> {
    unit::duration(text).filter(|time| !time.is_zero()).ok_or_else(|| "write 30s, 5m or 1h".to_owned())
}

type End = std::result::Result<Output, RemoteError>;

/// Statuses of ssh(1) and timeout(1) for what is no end of the command's own.
const NOT_REACHED: u8 = 255;
const TIME_OVER: u8 = 124;
/// What a shell adds to a signal's number; the numbers of the few signals that have one everywhere.
const SIGNALLED: u8 = 128;
const SIGNALS: [(&str, u8); 6] = [("HUP", 1), ("INT", 2), ("ABRT", 6), ("KILL", 9), ("SEGV", 11), ("TERM", 15)];

/// Runs it.
///
/// # Errors
/// A wrong selector; else the exit status of the command.
pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let names = nodes::named(&cluster, args.nodes.as_deref().unwrap_or("all"))?;
    let mut request = Request::new(args.command.clone()).within(args.timeout).with_log_detail(LogDetail::SizesOnly);
    if args.stdin {
        std::io::stdin().lock().read_to_end(&mut request.stdin).map_err(|e| Error::failed(format!("cannot read standard input: {e}")))?;
    }
    let connector = context.connector();
    let mut fleet = context.fleet(&cluster);
    let alone = names.len() == 1;
    let width = names.iter().map(String::len).max().unwrap_or_default();
    let ends = fleet.each(&names, |node, slot, gate| {
        let mut end = gate.pass(|| slot.connect(connector, node)?.run(&request));
        if !context.json() {
            show(&node.name, (!alone).then_some(width), &end);
            // Hundreds of nodes may print megabytes each.
            if let Ok(output) = &mut end {
                (output.stdout, output.stderr) = (Vec::new(), Vec::new());
            }
        }
        end
    });
    let ends: Vec<(&str, &End)> = cluster.nodes.iter().filter_map(|n| Some((n.name.as_str(), ends.get(&n.name)?))).collect();
    if context.json() {
        let all: Vec<_> = ends.iter().map(|(node, end)| document(node, end)).collect();
        report::json(&json!({ "nodes": all }));
    }
    match ends.iter().map(|(_, end)| status(end)).find(|status| *status != 0) {
        Some(status) => Err(Error::new(Kind::Verdict(status), "")),
        None => Ok(()),
    }
}

fn status(end: &End) -> u8 {
    match end {
        Ok(Output { exit: Exit::Code(code), .. }) => u8::try_from(*code).unwrap_or(u8::MAX),
        Ok(Output { exit: Exit::Signal(name), .. }) => {
            SIGNALLED + SIGNALS.iter().find(|(known, _)| known == name).map_or(0, |(_, number)| *number)
        }
        Err(RemoteError::Timeout { .. }) => TIME_OVER,
        Err(_) => NOT_REACHED,
    }
}

/// An error with its next step. What mfsctl does itself can be done again; of this command only its author knows.
fn with_advice(error: &RemoteError) -> Error {
    match error {
        RemoteError::Lost { node, .. } => Error::failed(error.to_string())
            .node(node)
            .hint("it is not known how far the command came, and it may still run there: look before you run it again"),
        _ => error.clone().into(),
    }
}

/// One node's output as it is; of several, each line with the node's name in a column of that width.
fn show(node: &str, width: Option<usize>, end: &End) {
    let output = match end {
        Ok(output) => output,
        Err(error) => return report::say(&clean_lines(&format!("error: {}", with_advice(error)))),
    };
    let Some(width) = width else {
        // A reader who has had enough ends nothing: the command is over.
        let _ = report::bytes(&output.stdout);
        report::raw_talk(&output.stderr);
        return;
    };
    let named = |text: String| -> String { text.lines().map(|line| format!("{node:width$}  {}\n", clean_lines(line))).collect() };
    let _ = report::flow(&named(output.text()));
    report::raw_talk(named(output.error_text()).as_bytes());
    match &output.exit {
        Exit::Code(0) => {}
        Exit::Code(code) => report::say(&format!("{node:width$}  exit status {code}")),
        Exit::Signal(name) => report::say(&format!("{node:width$}  ended by SIG{name}")),
    }
}

fn document(node: &str, end: &End) -> serde_json::Value {
    match end {
        Ok(output) => {
            let (code, signal) = match &output.exit {
                Exit::Code(code) => (Some(*code), None),
                Exit::Signal(name) => (None, Some(name)),
            };
            json!({
                "node": node, "exit": code, "signal": signal, "stdout": output.text(), "stderr": output.error_text(),
                "seconds": output.elapsed.as_secs_f64(), "error": null,
            })
        }
        Err(error) => {
            let error = with_advice(error).document();
            json!({ "node": node, "exit": null, "signal": null, "stdout": "", "stderr": "", "seconds": null, "error": error })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(exit: Exit) -> End {
        Ok(Output { exit, stdout: b"a\n".to_vec(), stderr: Vec::new(), elapsed: Duration::from_millis(1500) })
    }

    #[test]
    fn ends_keep_their_status() {
        assert_eq!(status(&ended(Exit::Code(3))), 3);
        assert_eq!(status(&ended(Exit::Signal("KILL".to_owned()))), 137);
        let (node, command, deadline) = ("a".to_owned(), "x".to_owned(), Duration::from_secs(1));
        let late = RemoteError::Timeout { node, command, deadline, printed: crate::remote::Printed::default() };
        assert_eq!(status(&Err(late)), 124);
        assert_eq!(status(&Err(RemoteError::Lost { node: "a".to_owned(), reason: "x".to_owned() })), 255);
    }

    #[test]
    fn programs_get_every_end_in_one_form() {
        let told = document("a", &ended(Exit::Code(0)));
        assert_eq!((&told["exit"], &told["stdout"], &told["error"]), (&json!(0), &json!("a\n"), &json!(null)));
        let told = document("a", &Err(RemoteError::Refused { node: "a".to_owned(), address: "a:22".to_owned() }));
        assert_eq!((&told["exit"], &told["error"]["kind"], &told["error"]["node"]), (&json!(null), &json!("failed"), &json!("a")));
    }

    #[test]
    fn a_command_cut_off_is_not_advised_to_be_run_twice() {
        let error = with_advice(&RemoteError::Lost { node: "a".to_owned(), reason: "no answer for 20 s".to_owned() });
        assert_eq!(error.node.as_deref(), Some("a"));
        assert!(error.hints.iter().all(|hint| hint.contains("look before you run it again")) && !error.hints.is_empty());
    }
}
