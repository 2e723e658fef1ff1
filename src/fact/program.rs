//! The program of masters and witnesses, and the machine that it has to run on.

use super::Question;
use crate::inventory::layout::takeover::HA_PROGRAM;
use crate::metadata::checksum;

/// By what `uname -m` says. One that this mfsctl was built without is empty.
const PROGRAMS: [(&str, &[u8]); 2] = [
    ("x86_64", include_bytes!(concat!(env!("OUT_DIR"), "/program-x86_64"))),
    ("aarch64", include_bytes!(concat!(env!("OUT_DIR"), "/program-aarch64"))),
];

/// The sources they were built from, as the program itself says.
pub const VERSION: &str = env!("MFSCTL_PROGRAM_VERSION");

/// Finds this mfsctl's program on a node, or takes it in, and runs it: `crates/node/src/restore` does the work.
const SCRIPT: &str = include_str!("../../playbooks/files/mfs-metadata/program.sh");

const NAME: &str = "program";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Program {
    /// `uname -m`: `x86_64`, `aarch64`…
    pub machine: String,
    /// What the installed one says of the sources it was built from; `None` without one that runs.
    pub version: Option<String>,
}

pub fn ask() -> Question {
    Question { name: NAME.to_owned(), script: format!("uname -m\n[ ! -x {HA_PROGRAM} ] || timeout 5 {HA_PROGRAM} version 2>/dev/null") }
}

pub fn parse(answer: &str) -> Program {
    let mut lines = answer.lines().filter(|line| !line.is_empty()).map(str::to_owned);
    Program { machine: lines.next().unwrap_or_default(), version: lines.next() }
}

/// The program for a machine; none where this mfsctl has none.
pub fn of(machine: &str) -> Option<&'static [u8]> {
    PROGRAMS.into_iter().find(|(name, program)| *name == machine && !program.is_empty()).map(|(_, program)| program)
}

/// `program metadata WORDS` on a node, as an argument list. The node must have the program: `workflow::program` sees to that.
pub fn command(words: &[&str]) -> Vec<String> {
    ["sh", "-c", SCRIPT, VERSION].into_iter().chain(words.iter().copied()).map(str::to_owned).collect()
}

/// The same with the program as its standard input, for a node that may lack it. Without words it is only kept there.
pub fn command_with(program: &[u8], words: &[&str]) -> Vec<String> {
    command(&[&["--sent", &checksum(program), &program.len().to_string()], words].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::printed;

    #[test]
    fn a_master_with_and_without_it() {
        assert_eq!(parse(&printed(&ask().script)).machine, std::env::consts::ARCH);
        let found = Program { machine: "x86_64".to_owned(), version: Some("0123456789abcdef".to_owned()) };
        assert_eq!(parse("x86_64\n0123456789abcdef\n"), found);
    }

    #[test]
    fn the_program_is_looked_for_where_provision_puts_it() {
        assert!(SCRIPT.contains(&format!("runs {HA_PROGRAM} ")));
    }
}
