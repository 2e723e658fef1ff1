//! Tests that a flag has one meaning in all commands, that former names still work, and that
//! guessed names get a tip.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Command, CommandFactory};
use mfsctl::command::{Cli, parse_command_line};

use super::{LAB_INVENTORY, run_in_process, run_mfsctl};

/// The flags whose values have different names in the help, with those names and the one meaning
/// that they share. Any other flag takes the same kind of value in every command.
const FLAGS_WITH_SEVERAL_VALUES: &[(&str, &str, &str)] = &[
    ("delete-data", "CLUSTER NAME", "confirms by name that the data is deleted"),
    ("disk", "DEVICE PLACE [NODE:]PATH", "the disk for the metadata"),
    ("erase", "CLUSTER NODE", "confirms by name that volumes are erased"),
    ("from", "FILE NODE SOURCE", "the source that is read"),
    ("limit", "HOSTS NODE", "the nodes to which the command is limited"),
    ("masters", "HOSTS NAME=ADDRESS,…", "the masters of a new inventory"),
    ("to", "DIR PATH", "the destination of a copy"),
    ("unsafe", "CLUSTER NAME", "confirms by name that an unsafe change is wanted"),
];

/// Returns every command that has no subcommands, with its full name, such as `disk add`.
pub fn leaf_commands() -> Vec<(String, Command)> {
    let mut leaves = Vec::new();
    let mut open = vec![(String::new(), Cli::command())];
    while let Some((name, command)) = open.pop() {
        let full_name = |child: &Command| format!("{name} {}", child.get_name()).trim().to_owned();
        open.extend(command.get_subcommands().map(|child| (full_name(child), child.clone())));
        if !command.has_subcommands() {
            leaves.push((name, command));
        }
    }
    leaves
}

#[test]
fn a_flag_takes_the_same_kind_of_value_in_every_command() {
    let mut values = BTreeMap::<String, BTreeSet<String>>::new();
    for (_, command) in leaf_commands().iter().filter(|(_, command)| !command.is_hide_set()) {
        for argument in command.get_arguments() {
            let Some(flag) = argument.get_long() else { continue };
            let value = match argument.get_action().takes_values() {
                true => argument.get_value_names().unwrap()[0].to_string(),
                false => "(none)".to_owned(),
            };
            values.entry(flag.to_owned()).or_default().insert(value);
        }
    }

    let found: Vec<(&str, String)> = values
        .iter()
        .filter(|(_, names)| names.len() > 1)
        .map(|(flag, names)| (flag.as_str(), Vec::from_iter(names.clone()).join(" ")))
        .collect();
    let expected =
        FLAGS_WITH_SEVERAL_VALUES.iter().map(|(flag, names, _)| (*flag, (*names).to_owned()));
    assert_eq!(found, expected.collect::<Vec<_>>());
}

#[test]
fn former_names_mean_the_same_and_are_hidden() {
    let parse = |line: String| {
        let words = format!("mfsctl {line}");
        format!("{:?}", parse_command_line(words.split(' ').map(Into::into)).unwrap())
    };

    for (command, former, current, value) in [
        ("upgrade all", "--to", "--to-version", "4"),
        ("upgrade all", "--wait", "--wait-timeout", "1m"),
        ("reboot", "--wait", "--wait-timeout", "1m"),
        ("switchover", "--to", "--promote", "node2"),
        ("failover --force", "--to", "--promote", "node2"),
        ("status", "--to", "--output", "mfs.prom"),
        ("support-bundle", "--to", "--output", "case.tar.gz"),
        ("backup-meta --to backups", "--keep", "--keep-last", "48"),
        ("lab cut node1", "--from", "--peers", "node2"),
    ] {
        assert_eq!(
            parse(format!("{command} {former} {value}")),
            parse(format!("{command} {current} {value}"))
        );

        let (_, help) = run_in_process(LAB_INVENTORY, &format!("{command} --help"));
        assert!(help.contains(&format!("{current} <")), "{help}");
        assert!(!help.contains(&format!("{former} ")), "{help}");
    }
}

#[test]
fn version_alone_prints_the_version_but_never_replaces_a_command() {
    for (name, _) in leaf_commands() {
        let (code, text) = run_in_process(LAB_INVENTORY, &format!("{name} --version"));
        assert_eq!(code, 0, "{name}: {text}");
        assert!(text.contains(env!("CARGO_PKG_VERSION")), "{name}: {text}");

        for line in [
            format!("{name} --version 4"),
            format!("{name} -V --yes"),
            format!("--version {name} --yes"),
        ] {
            let (code, text) = run_in_process(LAB_INVENTORY, &line);
            assert_eq!(code, 2, "{line}: {text}");
        }
    }

    let (code, out, _) = run_mfsctl(&["--version"]);
    assert_eq!((code, out), (0, format!("mfsctl {}\n", env!("CARGO_PKG_VERSION"))));
    assert_eq!(run_mfsctl(&["--version", "--json"]), run_mfsctl(&["version", "--json"]));
}

#[test]
fn guessed_names_get_a_tip() {
    for (line, tip) in [
        ("upgrade all --version 3.0.117 --yes", "write --to-version"),
        ("upgrade all --version=3.0.117", "write --to-version"),
        ("plan", "`mfsctl provision --dry-run`"),
        ("disk replace node3 /mnt/mfs1", "`mfsctl disk remove NODE PATH`"),
        ("node rm node3", "`mfsctl node remove`"),
        ("tenant create a", "`mfsctl tenant add`"),
        ("inventory new", "`mfsctl inventory init`"),
        ("provision --check", "write --dry-run"),
        ("provision --auto-approve", "write --yes"),
        ("node add 192.0.2.99", "first add the node under `nodes` in the inventory"),
        ("node add node9 192.0.2.99", "first add the node under `nodes` in the inventory"),
        ("node add node9 --address 192.0.2.99", "first add the node under `nodes`"),
        ("node add 172.16.0.43", "that is the address of node3"),
    ] {
        let (code, text) = run_in_process(LAB_INVENTORY, line);
        assert_eq!(code, 2, "{line}: {text}");
        assert!(text.contains(tip), "{line}: {text}");
    }

    let (_, text) = run_in_process(LAB_INVENTORY, "class delete a");
    assert!(!text.contains("remove-cluster"), "{text}");
}

/// A command that has `--output FILE` must not write a file named `json`.
#[test]
fn a_format_given_as_output_gets_a_tip_in_every_command() {
    let required = |name: &str| match name {
        "adopt" | "inventory recover" => " node1",
        _ => "",
    };

    for (name, _) in leaf_commands() {
        for option in ["-o json", "-ojson", "--output json", "--output=yaml"] {
            let line = format!("mfsctl {name} {option}{}", required(&name));
            let error = parse_command_line(line.split(' ').map(Into::into)).unwrap_err();
            assert!(error.to_string().contains("`--json` prints JSON"), "{line}: {error}");
        }
    }
}
