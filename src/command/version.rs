//! `mfsctl version`: prints the versions of mfsctl and of the node program. The entry point is
//! [`run_version`].

use serde_json::json;

use crate::context::CommandContext;
use crate::error::Result;
use crate::report;
use crate::step::ha_agent::installation::{GENERATION_LINE, script_generation};

/// Show the version of mfsctl
///
/// Also shows the generation of the program that `provision` installs on the nodes.
/// Needs no cluster.
///
/// Examples:
///   mfsctl version
///   mfsctl version --json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct VersionArgs {}

/// Runs `mfsctl version`.
pub fn run_version(context: &CommandContext) -> Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let generation = script_generation(GENERATION_LINE);
    if context.is_json() {
        report::print_json(&json!({ "version": version, "generation": generation }));
    } else {
        report::print_data(&format!("mfsctl {version}\nnode program: generation {generation}"));
    }
    Ok(())
}
