//! The program of masters and witnesses, and the machine that it has to run on.

use super::Question;
use crate::inventory::layout::takeover::HA_PROGRAM;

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
}
