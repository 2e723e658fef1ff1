//! Tests what scripts rely on in every command: a JSON plan says what the table says, and SIGINT
//! gives exit 130 with its document.

use std::sync::{Arc, Once};

use clap::CommandFactory;
use mfsctl::command::Cli;
use remote::{ConnectionTarget, Connector, RemoteError, Transport};
use serde_json::Value;

use super::run_command;

/// A command line for every command that contacts nodes. It is also run with `--dry-run` and with
/// `--yes` if it has those flags.
pub const COMMAND_LINES: &str = "provision --only names; adopt; status; top --once; doctor slow; \
                             doctor --fix; ok-to-stop c1; stop; idle: start; restart c1; reboot: \
                             reboot c1; switchover; failover; failback; drill; grow --size 768MiB; \
                             node add k1; node remove c1; disk add c1 /mnt/mfs1; disk remove c1 \
                             /mnt/mfs1; remove-cluster; notify test; ha pause; ha resume; ha \
                             status; restore-meta; split-brain show; unmountable 9999: split-brain \
                             resolve --keep m1; rotate-secrets drbd; backup-meta --to backups; \
                             maintenance on c1; maintenance off c1; maintenance show; client list; \
                             client mount k1; client umount k1; tenant list; tenant add b; tenant \
                             remove a; trash list; trash restore /a; trash purge /a; trash empty \
                             --older-than 1d; file info /a; file check /a; file repair /a; dir \
                             info /a; snapshot create /a; snapshot list; snapshot remove /a; \
                             snapshot rename /a b; export list; export add 10.45.0.99; export \
                             remove 10.45.0.8; \
                             append-chunks /a /b; goal get /a; goal set 2 /a; class list; class \
                             create c A; class set 2 /a; trashtime get /a; trashtime set 1h /a; \
                             eattr get /a; eattr set noowner /a; eattr delete noowner /a; quota \
                             get; quota set /a --size 1GiB; quota delete /a; sustained list; \
                             upgrade masters; support-bundle; history --from m1; node list; jobs \
                             list; jobs run backup; jobs pause; jobs resume; remove-ha; node \
                             rebuild m2 --force";
/// The commands that work on the control node alone. They get the signal before they start.
const LOCAL_COMMAND_LINES: &str = "inventory check; playbook list; lab list; docs install; \
                                   completions bash; man pages; version";
/// The commands with exit codes and formats of their own.
const EXEMPT_COMMANDS: [&str; 4] = ["exporter", "exec", "ssh", "logs"];
/// What `notify`, `tenant` and `export` need in the inventory.
const FURTHER_SETTINGS: &str = "notify: {webhook: {url: 'http://10.45.0.9/alerts'}}\n\
                                tenants:\n  - {name: a, password: fake-password}\n\
                                exports:\n  - {path: /, options: [rw, alldirs, maproot=0]}\n  - \
                                {network: 10.45.0.8, path: /}\n";

/// Raises SIGINT, once. The handlers run on this thread, so they have ended when this returns.
pub fn interrupt_this_process() {
    static SENT: Once = Once::new();
    SENT.call_once(|| signal_hook::low_level::raise(signal_hook::consts::SIGINT).unwrap());
}

/// A connector that interrupts the command when it first contacts a node.
pub struct InterruptingConnector(pub Arc<dyn Connector>);

impl Connector for InterruptingConnector {
    fn connect(&self, target: &ConnectionTarget) -> Result<Box<dyn Transport>, RemoteError> {
        interrupt_this_process();
        self.0.connect(target)
    }
}

pub fn without_scenario(line: &str) -> &str {
    line.rsplit(": ").next().unwrap()
}

pub fn accepts(line: &str) -> bool {
    mfsctl::command::parse_command_line(
        format!("mfsctl {}", without_scenario(line)).split(' ').map(Into::into),
    )
    .is_ok()
}

pub fn run(line: &str) -> String {
    if line.contains("jobs ") {
        return super::run_command_on(
            &format!("{}jobs: {{backup: hourly}}\n", super::cluster::INVENTORY),
            line,
        );
    }
    match ["notify", "tenant", "export"].iter().any(|name| line.contains(name)) {
        true => {
            super::run_command_on(&format!("{}{FURTHER_SETTINGS}", super::cluster::INVENTORY), line)
        }
        false => run_command(line),
    }
}

/// Returns the standard output in a transcript as JSON, or null if it is not one document.
pub fn document_of(transcript: &str) -> Value {
    serde_json::from_str(
        transcript.split_once("\n\n").unwrap().1.split_once("\n--- said").unwrap().0,
    )
    .unwrap_or_default()
}

#[test]
fn the_table_has_every_command() {
    let is_listed = |lines: &str, name: &str| {
        lines
            .split("; ")
            .any(|line| format!("{} ", without_scenario(line)).starts_with(&format!("{name} ")))
    };
    for command in Cli::command().get_subcommands() {
        let name = command.get_name();
        if !EXEMPT_COMMANDS.contains(&name) && !is_listed(LOCAL_COMMAND_LINES, name) {
            let subcommands = command
                .get_subcommands()
                .map(|subcommand| format!("{name} {}", subcommand.get_name()));
            subcommands
                .chain([name.to_owned()])
                .for_each(|name| assert!(is_listed(COMMAND_LINES, &name), "{name}"));
        }
    }
}

#[test]
fn sigint_gives_exit_130_and_the_interrupted_document() {
    let variants = COMMAND_LINES.split("; ").flat_map(|line| {
        let with_flag = |flag| Some(format!("{line} {flag}")).filter(|line| accepts(line));
        with_flag("--dry-run")
            .into_iter()
            .chain([with_flag("--yes").unwrap_or_else(|| line.to_owned())])
    });
    let at_first_contact = variants.flat_map(|line| {
        ["sigint", "slow-sigint"].map(|scenario| format!("{scenario}: {}", without_scenario(&line)))
    });
    let mut failures = String::new();
    for line in at_first_contact
        .chain(LOCAL_COMMAND_LINES.split("; ").map(|line| format!("early-sigint: {line}")))
    {
        let transcript = run(&format!("{line} --format json"));
        if !transcript.starts_with("exit 130\n")
            || document_of(&transcript)["error"]["kind"] != "interrupted"
        {
            failures += &format!("{line}: {transcript:.400}\n");
        }
    }
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn a_json_plan_says_what_the_table_says() {
    let action = regex::Regex::new(r"(?m)^  \+ [\w-]+: (.*?)( \(only if .*)?$").unwrap();
    let mut failures = String::new();
    let mut compared_actions = 0;
    for line in COMMAND_LINES
        .split("; ")
        .map(|line| format!("{line} --dry-run"))
        .filter(|line| accepts(line))
    {
        let table = run(&line);
        let json = run(&format!("{line} --format json"));
        let document = document_of(&json).to_string();
        let titles: Vec<String> =
            action.captures_iter(&table).map(|found| found[1].replace('"', "\\\"")).collect();
        let missing: Vec<&String> =
            titles.iter().filter(|title| !document.contains(*title)).collect();
        let is_wrongly_empty = document == "null"
            || (document == r#"{"format":1}"# && !table.contains("nothing to do"));
        if table.lines().next() != json.lines().next() || is_wrongly_empty || !missing.is_empty() {
            failures += &format!("{line}: lacks {missing:?}\n{json:.400}\n");
        }
        compared_actions += titles.len();
    }

    assert!(failures.is_empty() && compared_actions > 50, "{compared_actions} actions\n{failures}");
    assert_eq!(
        document_of(&run("restart c1 --dry-run --format json"))["would_do"][0],
        "c1: chunkserver"
    );
}
