//! Finds the commands that change a cluster, but that no test has run. The entry point is
//! [`untested_commands`].

use std::collections::BTreeSet;

use clap::{Command, CommandFactory};
use mfsctl::command::Cli;

/// The commands and subcommands that change no cluster by themselves. A new command needs a lab
/// test unless it is listed here.
const READ_ONLY_COMMANDS: &str = "check completions docs exec exporter get history info inventory \
                                  lab list logs man notify ok-to-stop playbook show ssh status \
                                  support-bundle top version";
/// The options with which a command changes nothing.
const READ_ONLY_OPTIONS: [&str; 5] = ["--dry-run", "--list", "--output", "--rehearse", "--verify"];

/// Returns the commands that change a cluster and are missing from `command_lines`, which has the
/// arguments of one run on each line.
pub fn untested_commands(command_lines: &str) -> BTreeSet<String> {
    let root = Cli::command();
    let mut untested: BTreeSet<String> = changing_commands(&root).into_iter().collect();

    for line in command_lines.lines() {
        let args: Vec<&str> = line.split(' ').collect();
        let only_diagnoses = args[0] == "doctor" && !args.contains(&"--fix");
        if !only_diagnoses && !args.iter().any(|arg| READ_ONLY_OPTIONS.contains(arg)) {
            untested.remove(&command_name(&root, &args));
        }
    }
    untested
}

/// Returns the names, such as `disk add`, of the commands below `parent` that change a cluster.
fn changing_commands(parent: &Command) -> Vec<String> {
    let is_read_only =
        |command: &&Command| READ_ONLY_COMMANDS.split(' ').any(|name| name == command.get_name());

    let mut names = Vec::new();
    for command in parent.get_subcommands().filter(|command| !is_read_only(command)) {
        if command.has_subcommands() {
            names.extend(
                changing_commands(command)
                    .iter()
                    .map(|child| format!("{} {child}", command.get_name())),
            );
        } else {
            names.push(command.get_name().to_owned());
        }
    }
    names
}

/// Returns the name of the command with which `args` begin, with aliases resolved.
fn command_name(root: &Command, args: &[&str]) -> String {
    let names = args.iter().scan(root, |command, arg| {
        *command = command.find_subcommand(arg)?;
        Some(command.get_name())
    });
    names.collect::<Vec<_>>().join(" ")
}
