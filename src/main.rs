//! The `mfsctl` binary. Its `main` answers shell completion requests and otherwise hands the
//! arguments to the [`command`] module.

use std::process::ExitCode;

use clap::CommandFactory;
use mfsctl::command::{self, Cli};
use mfsctl::context::CommandContext;

fn main() -> ExitCode {
    command::completions::handle_completion_request(Cli::command);
    ExitCode::from(command::run_cli(std::env::args_os().collect(), CommandContext::new))
}
