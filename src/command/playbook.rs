//! `mfsctl playbook`: lists and shows the built-in playbooks, and validates a site's own. The entry
//! point is [`run_playbook`].

use std::fs::File;
use std::io::Read;

use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::playbook::{self, EMBEDDED_PLAYBOOKS};
use crate::plural::format_count;
use crate::report;
use crate::report::table::{self, plain_cell};
use crate::step;

/// Maximum size of a playbook file. Without a limit, an endless file would fill the memory.
const MAX_PLAYBOOK_BYTES: u64 = 1 << 20;

/// List, show and check the steps of mfsctl's operations (playbooks)
///
/// Examples:
///   mfsctl playbook show provision
///   mfsctl playbook show upgrade --format json > site/upgrade.yaml
///   mfsctl playbook check site/upgrade.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct PlaybookArgs {
    /// The playbook command to run
    #[command(subcommand)]
    pub action: PlaybookCommand,
}

/// Actions on playbooks.
#[derive(Debug, clap::Subcommand)]
pub enum PlaybookCommand {
    /// List the playbooks with their descriptions
    List,
    /// Show the stages and steps of a playbook
    Show {
        /// Name of the playbook
        name: String,
    },
    /// Check a custom playbook file before `upgrade --playbooks` uses it
    Check {
        /// YAML file
        file: std::path::PathBuf,
    },
}

/// Runs `mfsctl playbook list`, `show` or `check`. Contacts no node.
pub fn run_playbook(context: &CommandContext, args: &PlaybookArgs) -> Result<()> {
    match &args.action {
        PlaybookCommand::List => {
            let playbooks = EMBEDDED_PLAYBOOKS
                .iter()
                .map(|(name, _)| playbook::load_embedded_playbook(name))
                .collect::<std::result::Result<Vec<_>, _>>()?;
            if context.is_json() {
                report::print_json(&json!(playbooks));
            } else {
                let rows: Vec<_> = playbooks
                    .iter()
                    .map(|p| vec![plain_cell(&p.name), plain_cell(&p.about)])
                    .collect();
                report::print_data(&table::render_table(
                    "Playbooks",
                    &["name", "about"],
                    &rows,
                    context.color,
                ));
            }
        }
        PlaybookCommand::Show { name } => {
            let playbook = playbook::load_embedded_playbook(name)?;
            if context.is_json() {
                report::print_json(&json!(playbook));
                return Ok(());
            }

            let mut rows = Vec::new();
            for stage in &playbook.stages {
                let on = serde_yaml::to_string(&stage.on).unwrap_or_default();
                for definition in stage.steps.iter().filter_map(|s| step::find_step(s)) {
                    rows.push(vec![
                        plain_cell(&stage.id),
                        plain_cell(on.trim()),
                        plain_cell(definition.name),
                        plain_cell(definition.description),
                    ]);
                }
            }

            report::print_data(&table::render_table(
                &playbook.about,
                &["stage", "on", "step", "about"],
                &rows,
                context.color,
            ));
        }
        PlaybookCommand::Check { file } => {
            let name = file.display().to_string();
            let mut bytes = Vec::new();
            let read = File::open(file)
                .and_then(|file| file.take(MAX_PLAYBOOK_BYTES + 1).read_to_end(&mut bytes));
            if read.map_err(|e| Error::input(format!("{name}: {e}")))? as u64 > MAX_PLAYBOOK_BYTES {
                return Err(Error::input(format!("{name}: larger than 1 MiB"))
                    .hint("this is not a playbook"));
            }

            let playbook = playbook::parse_playbook_file(&name, bytes)?;
            // `upgrade --playbooks` selects the file by its name, so a file of that name must also
            // extend the built-in playbook.
            if playbook.name == "upgrade" || file.file_stem().is_some_and(|stem| stem == "upgrade")
            {
                playbook::check_site_playbook(
                    &playbook,
                    &playbook::load_embedded_playbook("upgrade")?,
                )?;
            }

            let name = &playbook.name;
            let stages = playbook.stages.len();
            if context.is_json() {
                report::print_json(&json!({ "ok": true, "name": name, "stages": stages }));
            } else {
                report::print_data(&format!("ok: {name}, {}", format_count(stages, "stage")));
            }
        }
    }
    Ok(())
}
