//! `mfsctl ssh`: opens an interactive terminal on a node. The entry point is [`run_ssh`].

use remote::{CommandExit, shell};

use crate::context::CommandContext;
use crate::engine::fleet::ssh_target;
use crate::error::{Error, ErrorKind, Result};
use crate::report;
use crate::workflow::nodes;

/// Log in to a node of the cluster, with the settings of the inventory
///
/// Opens the user's shell on the node, or runs a command in this terminal. It does
/// not use `sudo`, so you can repair a broken sudo configuration. `mfsctl exec`
/// runs commands as root, and on many nodes.
///
/// Exit status: that of the shell or the command.
///
/// Examples:
///   mfsctl ssh node1
///   mfsctl ssh node1 -- top
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SshArgs {
    /// Node
    #[arg(value_name = "NODE")]
    pub node: String,
    /// Command and arguments to run instead of the login shell
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Runs `mfsctl ssh`: opens the login shell on a node, or runs the given command there, in this
/// terminal.
///
/// # Errors
/// Fails for an unknown node or a failed connection. A non-zero exit status of the remote shell is
/// returned as an error with that status.
pub fn run_ssh(context: &CommandContext, args: &SshArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let node = nodes::require_node(&cluster, &args.node)?;
    let mut transport = context.connector().connect_for_terminal(&ssh_target(node))?;
    report::omit_empty_json_document();

    let command = (!args.command.is_empty()).then(|| shell::shell_join(&args.command));
    match transport.attach_terminal(command.as_deref())? {
        CommandExit::Code(0) => Ok(()),
        CommandExit::Code(code) => {
            Err(Error::new(ErrorKind::ExitStatus(u8::try_from(code).unwrap_or(u8::MAX)), ""))
        }
        CommandExit::Signal(name) => {
            Err(Error::failed(format!("the shell was terminated by SIG{name}"))
                .with_node(&node.name))
        }
    }
}
