//! The `mfsctl` binary. Its `main` answers shell completion requests and otherwise hands the
//! arguments to the [`command`] module.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use clap::CommandFactory;
use mfsctl::command::{self, Cli};
use mfsctl::context::CommandContext;
use rustix::process::{Resource, getrlimit};

/// The environment variable that limits the number of glibc's malloc arenas.
const ARENA_LIMIT_VARIABLE: &str = "MALLOC_ARENA_MAX";

fn main() -> ExitCode {
    restart_with_few_malloc_arenas();
    command::completions::handle_completion_request(Cli::command);
    ExitCode::from(command::run_cli(env::args_os().collect(), CommandContext::new))
}

/// Executes this program again with two malloc arenas, if its address space is limited.
///
/// glibc reserves 64 MiB of address space for each thread's arena, up to eight for each CPU. Under
/// `ulimit -v`, that leaves no room for the stacks of one thread per node. glibc reads the variable
/// only at startup.
fn restart_with_few_malloc_arenas() {
    let is_limited = cfg!(target_env = "gnu") && getrlimit(Resource::As).current.is_some();
    if !is_limited || env::var_os(ARENA_LIMIT_VARIABLE).is_some() {
        return;
    }

    let mut args = env::args_os();
    if let (Ok(program), Some(name)) = (env::current_exe(), args.next()) {
        // This returns only if it fails, and mfsctl then continues as it is.
        let _ = Command::new(program).arg0(name).args(args).env(ARENA_LIMIT_VARIABLE, "2").exec();
    }
}
