//! Gives every option that takes a duration, a size or a time wrong values, and follows the hints.
//! Start with [`COMMAND_LINES`].

use std::any::TypeId;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::sync::Arc;

use clap::CommandFactory;
use mfsctl::command::{self, Cli};
use mfsctl::context::CommandContext;
use mfsctl::error::ErrorKind;
use remote::fake::FakeConnector;

use super::{DOUBTFUL_QUANTITIES, suggestions_in};

const VALUE_NAMES: [&str; 3] = ["TIME", "SIZE", "WHEN"];
/// The other arguments that these commands require. `VALUE` is the option under test.
const COMMAND_LINES: [(&str, &str); 13] = [
    ("class create", "old 2 --archive 2 VALUE"),
    ("exec", "VALUE -- true"),
    ("grow", "--dry-run VALUE"),
    ("lab exec", "VALUE node1 true"),
    ("maintenance on", "node3 VALUE"),
    ("quota set", "/a VALUE"),
    ("reboot", "node3 VALUE"),
    ("support-bundle", "--output DIRECTORY/missing/bundle.tar.gz VALUE"),
    ("tenant add", "new --client node6 --dry-run VALUE"),
    ("trash purge", "a VALUE"),
    ("trash restore", "a VALUE"),
    ("trashtime set", "-- VALUE /a"),
    ("upgrade", "all VALUE"),
];

/// An option or a positional argument of a command.
struct CommandArgument {
    command: String,
    flag: Option<String>,
    /// Whether clap only passes the text on, so that the command must run to check it.
    is_checked_by_command: bool,
}

fn collect_arguments(path: &str, command: &clap::Command, found: &mut Vec<CommandArgument>) {
    let takes_quantity = |arg: &&clap::Arg| {
        let names = arg.get_value_names().unwrap_or_default();
        names.iter().any(|name| VALUE_NAMES.contains(&name.as_str()))
    };
    found.extend(command.get_arguments().filter(takes_quantity).map(|arg| CommandArgument {
        command: path.to_owned(),
        flag: arg.get_long().map(|name| format!("--{name}")),
        is_checked_by_command: arg.get_value_parser().type_id() == TypeId::of::<String>(),
    }));

    for subcommand in command.get_subcommands() {
        collect_arguments(format!("{path} {}", subcommand.get_name()).trim(), subcommand, found);
    }
}

/// Returns the hints with which mfsctl refuses `value`, or `None` if it accepts it. No node is
/// reachable.
fn refusal_of(argument: &CommandArgument, value: &str) -> Option<Vec<String>> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy("inventory/lab.yaml", directory.path().join("i.yaml")).unwrap();

    let rest = COMMAND_LINES.iter().find(|(command, _)| *command == argument.command);
    let rest = rest.map_or("VALUE", |(_, rest)| rest);
    let line = format!("mfsctl -i DIRECTORY/i.yaml {} {rest}", argument.command);
    let words = line.split(' ').map(|word| match (word, &argument.flag) {
        ("VALUE", Some(flag)) => format!("{flag}={value}"),
        ("VALUE", None) => value.to_owned(),
        _ => word.replace("DIRECTORY", directory.path().to_str().unwrap()),
    });

    let cli = match command::parse_command_line(words.map(OsString::from)) {
        Ok(cli) => argument.is_checked_by_command.then_some(cli)?,
        Err(error) => {
            let message = error.to_string();
            let first_line = message.lines().next().unwrap();
            return Some(vec![first_line.split_once("; ").expect(&message).1.to_owned()]);
        }
    };

    let context = CommandContext::with_connector(cli.global, Arc::new(FakeConnector::new()));
    let error = command::run_command(&context, cli.command).err()?;
    let text = error.to_string().replace(directory.path().to_str().unwrap(), "");
    let hints = text.split("hint: ").skip(1).map(|hint| hint.lines().next().unwrap().to_owned());
    (error.kind == ErrorKind::Input && text.contains(value)).then(|| hints.collect())
}

#[test]
fn every_suggestion_for_every_option_is_accepted() {
    let mut arguments = Vec::new();
    collect_arguments("", &Cli::command(), &mut arguments);
    assert!(arguments.len() > 30, "only {} arguments", arguments.len());

    let mut failures = Vec::new();
    for argument in &arguments {
        let name = format!("{} {}", argument.command, argument.flag.as_deref().unwrap_or_default());
        let typed = DOUBTFUL_QUANTITIES.into_iter().chain(["01/02/2026"]);
        let hints = typed.filter_map(|value| refusal_of(argument, value)).flatten();
        let suggestions: BTreeSet<String> = hints.flat_map(|hint| suggestions_in(&hint)).collect();

        if suggestions.is_empty() {
            failures.push(format!("{name}: no hint suggests a value"));
        }
        for suggestion in suggestions {
            if let Some(hints) = refusal_of(argument, &suggestion) {
                failures.push(format!("{name} {suggestion}: {hints:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
