//! What every command line has in common; doc comments are the help text.

pub mod overview;
pub mod when;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, FromArgMatches, ValueEnum};

use crate::error::Error;

/// The inventory looked for when none is named.
pub const DEFAULT_INVENTORY: &str = "inventory.yaml";

/// Heading of the options every command has.
const COMMON: &str = "Common options";

/// Whether a command line that could not be parsed asks for JSON.
pub fn wants_json(words: impl IntoIterator<Item = OsString>) -> bool {
    let words: Vec<OsString> = words.into_iter().take_while(|w| w != "--").collect();
    words.iter().any(|w| w == "--format=json") || words.windows(2).any(|pair| pair[0] == "--format" && pair[1] == "json")
}

/// Wrong words as an error of mfsctl: what is wrong, and clap's tips as hints.
pub fn as_error(wrong: &clap::Error) -> Error {
    let text = wrong.render().to_string();
    let mut parts = text.split("\n\n");
    let message = parts.next().unwrap_or_default().trim_start_matches("error: ").trim();
    let tips = parts.flat_map(str::lines).filter_map(|line| line.trim().strip_prefix("tip: "));
    tips.fold(Error::input(message), Error::hint)
}

fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// Settings every command understands.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Inventory file; `-` for standard input, `lab` or `lab:NAME` for that of a running lab
    #[arg(short, long, global = true, env = "MFSCTL_INVENTORY", default_value = DEFAULT_INVENTORY, value_name = "FILE")]
    #[arg(value_parser = path(), help_heading = COMMON, hide_short_help = true)]
    pub inventory: PathBuf,
    /// Format of the results on standard output; with json, errors too
    #[arg(long, global = true, value_enum, default_value_t = Format::Table, help_heading = COMMON, hide_short_help = true)]
    pub format: Format,
    /// Colour: auto is on for terminals, unless NO_COLOR is set
    #[arg(long, global = true, value_enum, default_value_t = When::Auto, help_heading = COMMON, hide_short_help = true)]
    pub color: When,
    /// Print more: -v commands and their times, -vv a debug log on standard error, -vvv in full detail (secrets stay masked).
    /// MFSCTL_LOG filters that log, as in MFSCTL_LOG=ssh=debug,command=trace
    #[arg(short, long, global = true, action = clap::ArgAction::Count, help_heading = COMMON, hide_short_help = true)]
    pub verbose: u8,
    /// Accept and remember new host keys (a changed key is always refused)
    #[arg(long, global = true, help_heading = COMMON, hide_short_help = true)]
    pub accept_new_host_keys: bool,
    /// File with age identities for `!age` secrets of the inventory (may be repeated)
    #[arg(long, global = true, env = "MFSCTL_AGE_IDENTITY", value_name = "FILE", value_parser = path(), help_heading = COMMON, hide_short_help = true)]
    pub age_identity: Vec<PathBuf>,
    /// On how many hosts mfsctl works at the same time
    #[arg(long, global = true, default_value_t = 32, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = COMMON, hide_short_help = true)]
    pub jobs: u16,
}

impl Global {
    /// What holds where no flag is given.
    pub fn usual() -> Result<Self, clap::Error> {
        let matches = Self::augment_args(clap::Command::new("mfsctl")).try_get_matches_from(["mfsctl"])?;
        Ok(Self::from_arg_matches(&matches)?.without_empty())
    }

    /// An empty variable of the environment is one that is not set.
    pub fn without_empty(mut self) -> Self {
        if self.inventory.as_os_str().is_empty() {
            self.inventory = PathBuf::from(DEFAULT_INVENTORY);
        }
        self.age_identity.retain(|path| !path.as_os_str().is_empty());
        self
    }
}

/// Options of commands that change nodes.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Change {
    /// Run the pre-checks, print what would be done, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Forms of output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Tables for people
    Table,
    /// JSON for programs
    Json,
    /// Metrics in Prometheus' text format; only `status` has them
    #[value(hide = true)]
    Prometheus,
}

/// When to use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum When {
    /// On terminals, unless NO_COLOR is set
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}
