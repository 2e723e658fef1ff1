//! The options that all commands share, and the handling of usage errors. Start with
//! [`GlobalOptions`].
//!
//! The doc comments of the clap types are the help text.

pub mod overview;
pub mod time_args;
pub mod usage;
pub mod value_args;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, FromArgMatches, ValueEnum};

use crate::error::Error;

/// The inventory file that is used when none is named.
pub const DEFAULT_INVENTORY: &str = "inventory.yaml";

/// The help heading of the options that every command has.
const COMMON_HEADING: &str = "Common options";

/// Returns whether the raw arguments contain `--json` or `--format json`. This is for command lines
/// that clap could not parse.
pub fn wants_json(argv: impl IntoIterator<Item = OsString>) -> bool {
    let argv: Vec<OsString> = argv.into_iter().take_while(|w| w != "--").collect();
    argv.iter().any(|w| w == "--json" || w == "--format=json")
        || argv.windows(2).any(|pair| pair[0] == "--format" && pair[1] == "json")
}

/// Converts a clap error into an input error of mfsctl. clap's tips become its hints.
pub fn convert_usage_error(usage_error: &clap::Error) -> Error {
    let text = usage_error.render().to_string();
    let mut parts = text.split("\n\n");
    let message = parts.next().unwrap_or_default().trim_start_matches("error: ").trim();
    let tips = parts.flat_map(str::lines).filter_map(|line| line.trim().strip_prefix("tip: "));
    tips.fold(Error::input(message), Error::hint)
}

/// Returns a parser for path arguments that, unlike clap's default, accepts an empty value.
fn path_parser() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// Settings every command understands.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalOptions {
    /// Inventory file; `-` for standard input, `lab` or `lab:NAME` for a running lab
    #[arg(short, long, global = true, env = "MFSCTL_INVENTORY", default_value = DEFAULT_INVENTORY, value_name = "FILE")]
    #[arg(value_parser = path_parser(), help_heading = COMMON_HEADING, hide_short_help = true)]
    pub inventory: PathBuf,
    /// Output format; with json, errors are also printed as JSON
    #[arg(long, global = true, value_enum, default_value_t = OutputFormat::Table, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub format: OutputFormat,
    /// Short for --format json
    #[arg(long, global = true, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub json: bool,
    /// Colour: auto is on for terminals, unless NO_COLOR is set
    #[arg(long, global = true, value_enum, default_value_t = ColorMode::Auto, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub color: ColorMode,
    /// Print more: -v passed checks, commands and their times, -vv a debug log on standard error,
    /// -vvv in full detail (secrets stay masked). MFSCTL_LOG filters that log, as in
    /// MFSCTL_LOG=ssh=debug,command=trace
    #[arg(short, long, global = true, action = clap::ArgAction::Count, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub verbose: u8,
    /// Accept and remember new host keys (a changed key is always refused)
    #[arg(long, global = true, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub accept_new_host_keys: bool,
    /// File with age identities for `!age` secrets of the inventory (may be repeated)
    #[arg(long, global = true, env = "MFSCTL_AGE_IDENTITY", value_name = "FILE", value_parser = path_parser(), help_heading = COMMON_HEADING, hide_short_help = true)]
    pub age_identity: Vec<PathBuf>,
    /// Maximum number of hosts to work on in parallel
    #[arg(long, global = true, default_value_t = 32, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = COMMON_HEADING, hide_short_help = true)]
    pub jobs: u16,
    /// With --dry-run: exit with 8 if there is something to change, and with 0 if there is not
    #[arg(long, global = true, help_heading = COMMON_HEADING, hide_short_help = true)]
    pub detailed_exitcode: bool,
}

impl GlobalOptions {
    /// Returns the options that apply when no flag is given: the defaults and the environment
    /// variables.
    pub fn defaults() -> Result<Self, clap::Error> {
        let matches =
            Self::augment_args(clap::Command::new("mfsctl")).try_get_matches_from(["mfsctl"])?;
        Ok(Self::from_arg_matches(&matches)?.without_empty_values())
    }

    /// Treats empty paths as unset, because an empty environment variable counts as not set.
    pub fn without_empty_values(mut self) -> Self {
        if self.inventory.as_os_str().is_empty() {
            self.inventory = PathBuf::from(DEFAULT_INVENTORY);
        }
        self.age_identity.retain(|path| !path.as_os_str().is_empty());
        self
    }
}

/// The maximum length of a `--reason`, which `status` and the alerts repeat.
const MAX_REASON_CHARS: usize = 1000;

/// Parses the value of `--reason`. Unlike clap's own parsers, it does not repeat a rejected value.
#[derive(Clone)]
pub struct ReasonParser;

impl clap::builder::TypedValueParser for ReasonParser {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<String, clap::Error> {
        let reason = clap::builder::StringValueParser::new().parse_ref(command, arg, value)?;
        if reason.chars().count() > MAX_REASON_CHARS {
            let message = format!(
                "--reason exceeds the limit of {MAX_REASON_CHARS} characters: shorten it, or refer \
                 to a ticket\n"
            );
            return Err(clap::Error::raw(clap::error::ErrorKind::ValueValidation, message));
        }
        Ok(reason)
    }
}

/// Options of commands that change nodes.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ChangeOptions {
    /// Run the preflight checks, print what would be done, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Forms of output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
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
pub enum ColorMode {
    /// On terminals, unless NO_COLOR is set
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}
