//! The program for the nodes, and the machine that it has to run on.

use super::Question;
use crate::inventory::layout::maintenance::PROGRAM as OF_TIMER;
use crate::inventory::layout::takeover::HA_PROGRAM;
use crate::metadata::checksum;

/// By what `uname -m` says. One that this mfsctl was built without is empty.
const PROGRAMS: [(&str, &[u8]); 2] = [
    ("x86_64", include_bytes!(concat!(env!("OUT_DIR"), "/program-x86_64"))),
    ("aarch64", include_bytes!(concat!(env!("OUT_DIR"), "/program-aarch64"))),
];

/// The sources they were built from, as the program itself says.
pub const VERSION: &str = env!("MFSCTL_PROGRAM_VERSION");

/// Finds this mfsctl's program on a node, or takes it in, and runs it.
const SCRIPT: &str = include_str!("../../playbooks/files/mfs-metadata/program.sh");

const NAME: &str = "program";

/// What stands for this mfsctl's program in a plan.
pub const CALL: &str = "mfsctl-program";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Program {
    /// `uname -m`: `x86_64`, `aarch64`…
    pub machine: String,
    /// What the installed one says of the sources it was built from; `None` without one that runs.
    pub version: Option<String>,
    /// The same of the copy that ends the maintenance of chunkservers.
    pub of_timer: Option<String>,
}

pub fn ask() -> Question {
    let script = format!(
        "uname -m\n[ ! -x {OF_TIMER} ] || echo \"timer $(timeout 5 {OF_TIMER} version 2>/dev/null)\"\n\
         [ ! -x {HA_PROGRAM} ] || timeout 5 {HA_PROGRAM} version 2>/dev/null"
    );
    Question { name: NAME.to_owned(), script }
}

pub fn parse(answer: &str) -> Program {
    let of_timer = answer.lines().find_map(|line| line.strip_prefix("timer ")).filter(|version| !version.is_empty()).map(str::to_owned);
    let mut lines = answer.lines().filter(|line| !line.is_empty() && !line.starts_with("timer ")).map(str::to_owned);
    Program { machine: lines.next().unwrap_or_default(), version: lines.next(), of_timer }
}

/// The program for a machine; none where this mfsctl has none.
pub fn of(machine: &str) -> Option<&'static [u8]> {
    PROGRAMS.into_iter().find(|(name, program)| *name == machine && !program.is_empty()).map(|(_, program)| program)
}

/// `program WORDS` as the command, guard or condition of an action. The engine gives the node the program first, where it lacks it.
pub fn call<S: Into<String>>(words: impl IntoIterator<Item = S>) -> Vec<String> {
    [CALL.to_owned()].into_iter().chain(words.into_iter().map(Into::into)).collect()
}

pub fn is_call(argv: &[String]) -> bool {
    argv.first().is_some_and(|word| word == CALL)
}

/// What a node runs for the words of a plan.
pub fn on_node(argv: &[String]) -> Vec<String> {
    if is_call(argv) { script(argv.iter().skip(1).map(String::as_str)) } else { argv.to_vec() }
}

/// `program metadata WORDS` on a node, as an argument list. The node must have the program: `engine::program` sees to that.
pub fn command(words: &[&str]) -> Vec<String> {
    script(["metadata"].iter().chain(words).copied())
}

/// Says the type of the machine, where it lacks the program.
pub fn lacks() -> Vec<String> {
    script(["--lacks"])
}

/// Keeps the program, which is its standard input.
pub fn sent(program: &[u8]) -> Vec<String> {
    script(["--sent", &checksum(program), &program.len().to_string()])
}

/// Runs `program WORDS` from a temporary copy of the program, which is its standard input.
pub fn run_from_stdin(program: &[u8], words: &[String]) -> Vec<String> {
    let (sum, size) = (checksum(program), program.len().to_string());
    script(["--once", &sum, &size].into_iter().chain(words.iter().map(String::as_str)))
}

fn script<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    ["sh", "-c", SCRIPT, VERSION].into_iter().chain(words).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::printed;

    #[test]
    fn a_master_with_and_without_it() {
        assert_eq!(parse(&printed(&ask().script)).machine, std::env::consts::ARCH);
        let found = Program { machine: "x86_64".to_owned(), version: Some("0123456789abcdef".to_owned()), of_timer: None };
        assert_eq!(parse("x86_64\n0123456789abcdef\n"), found);
        assert_eq!(parse("x86_64\ntimer \n0123456789abcdef\n"), found, "that one does not run");
        assert_eq!(parse("x86_64\ntimer 12ab\n"), Program { version: None, of_timer: Some("12ab".to_owned()), ..found });
    }

    #[test]
    fn the_program_is_looked_for_where_provision_puts_it() {
        assert!(SCRIPT.contains(&format!("runs {HA_PROGRAM} ")));
    }
}
