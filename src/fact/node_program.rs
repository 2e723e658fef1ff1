//! The node program that is embedded in mfsctl: its binaries, the probe for the installed version,
//! and the command lines that upload and run it. Start with [`node_program_probe`] and
//! [`node_program_call`].

use moosefs::metadata::sha256_hex;

use super::ShellProbe;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::layout::maintenance::PROGRAM as TIMER_PROGRAM;

/// The node program for each architecture as `uname -m` names it. A binary is empty if this mfsctl
/// was built without it.
const EMBEDDED_BINARIES: [(&str, &[u8]); 2] = [
    ("x86_64", include_bytes!(concat!(env!("OUT_DIR"), "/program-x86_64"))),
    ("aarch64", include_bytes!(concat!(env!("OUT_DIR"), "/program-aarch64"))),
];

/// Identifies the sources of the embedded binaries, as the program's `version` command prints it.
pub const VERSION: &str = env!("MFSCTL_PROGRAM_VERSION");

/// Shell that finds this mfsctl's version of the program on a node, or receives it on standard
/// input, and runs it.
const LAUNCHER_SCRIPT: &str = include_str!("../../playbooks/files/mfs-metadata/program.sh");

const NAME: &str = "program";

/// The command name that stands for the node program in a plan.
pub const PLACEHOLDER_COMMAND: &str = "mfsctl-program";

/// A node's architecture and the versions of the node program installed on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeProgramFacts {
    /// `uname -m`: `x86_64`, `aarch64`…
    pub architecture: String,
    /// The version of the HA agent's copy; `None` if there is none that runs.
    pub version: Option<String>,
    /// The version of the copy with which a timer ends the maintenance of chunkservers.
    pub timer_version: Option<String>,
}

/// Builds the probe for a node's architecture and the versions of its installed node programs.
pub fn node_program_probe() -> ShellProbe {
    let script = format!(
        "uname -m\n\
         [ ! -x {TIMER_PROGRAM} ] || echo \"timer $(timeout 5 {TIMER_PROGRAM} version \
         2>/dev/null)\"\n\
         [ ! -x {HA_PROGRAM} ] || timeout 5 {HA_PROGRAM} version 2>/dev/null"
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`node_program_probe`].
pub fn parse_node_program_facts(output: &str) -> NodeProgramFacts {
    let timer_version = output
        .lines()
        .find_map(|line| line.strip_prefix("timer "))
        .filter(|version| !version.is_empty())
        .map(str::to_owned);
    let mut lines = output
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("timer "))
        .map(str::to_owned);
    NodeProgramFacts {
        architecture: lines.next().unwrap_or_default(),
        version: lines.next(),
        timer_version,
    }
}

/// Returns the node program's binary for `architecture`, or `None` if this mfsctl was built without
/// it.
pub fn embedded_binary(architecture: &str) -> Option<&'static [u8]> {
    EMBEDDED_BINARIES
        .into_iter()
        .find(|(name, program)| *name == architecture && !program.is_empty())
        .map(|(_, program)| program)
}

/// Returns a placeholder command line that runs the node program with `args`, for use as the
/// command, guard or condition of an action. The engine first uploads the program to a node that
/// lacks it.
pub fn node_program_call<S: Into<String>>(args: impl IntoIterator<Item = S>) -> Vec<String> {
    [PLACEHOLDER_COMMAND.to_owned()].into_iter().chain(args.into_iter().map(Into::into)).collect()
}

/// Returns whether `argv` is a placeholder command line from [`node_program_call`].
pub fn is_node_program_call(argv: &[String]) -> bool {
    argv.first().is_some_and(|command| command == PLACEHOLDER_COMMAND)
}

/// Returns the command line that a node actually runs for `argv` from a plan. A call of the node
/// program is wrapped in the launcher script; anything else is unchanged.
pub fn resolve_command(argv: &[String]) -> Vec<String> {
    if is_node_program_call(argv) {
        launcher_command(argv.iter().skip(1).map(String::as_str))
    } else {
        argv.to_vec()
    }
}

/// Returns the command line that runs the node program's `metadata` subcommand with `args`. The
/// node must already have the program, which the engine ensures.
pub fn metadata_command(args: &[&str]) -> Vec<String> {
    launcher_command(["metadata"].iter().chain(args).copied())
}

/// Returns the command line that prints the node's architecture if it lacks this version of the
/// node program, and nothing otherwise.
pub fn presence_check_command() -> Vec<String> {
    launcher_command(["--lacks"])
}

/// Returns the command line that reads `binary` from standard input, verifies its checksum, and
/// stores it on the node.
pub fn upload_command(binary: &[u8]) -> Vec<String> {
    launcher_command(["--sent", &sha256_hex(binary), &binary.len().to_string()])
}

/// Returns the command line that reads `binary` from standard input, runs a temporary copy of it
/// with `args`, and removes the copy.
pub fn run_from_stdin_command(binary: &[u8], args: &[String]) -> Vec<String> {
    let sum = sha256_hex(binary);
    let size = binary.len().to_string();
    launcher_command(["--once", &sum, &size].into_iter().chain(args.iter().map(String::as_str)))
}

/// Returns the command line that runs [`LAUNCHER_SCRIPT`] with `args`.
fn launcher_command<'a>(args: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    ["sh", "-c", LAUNCHER_SCRIPT, VERSION].into_iter().chain(args).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;

    #[test]
    fn parses_facts_with_and_without_an_installed_program() {
        assert_eq!(
            parse_node_program_facts(&run_shell(&node_program_probe().script)).architecture,
            std::env::consts::ARCH
        );

        let expected = NodeProgramFacts {
            architecture: "x86_64".to_owned(),
            version: Some("0123456789abcdef".to_owned()),
            timer_version: None,
        };
        assert_eq!(parse_node_program_facts("x86_64\n0123456789abcdef\n"), expected);
        assert_eq!(
            parse_node_program_facts("x86_64\ntimer \n0123456789abcdef\n"),
            expected,
            "that one does not run"
        );
        assert_eq!(
            parse_node_program_facts("x86_64\ntimer 12ab\n"),
            NodeProgramFacts { version: None, timer_version: Some("12ab".to_owned()), ..expected }
        );
    }

    #[test]
    fn the_program_is_looked_for_where_provision_puts_it() {
        assert!(LAUNCHER_SCRIPT.contains(&format!("runs {HA_PROGRAM} ")));
    }
}
