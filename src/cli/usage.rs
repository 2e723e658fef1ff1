//! Catches command lines that clap would misread, and adds tips for names that people guess from
//! other tools. Start with [`TypedLine`].

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};
use indexmap::IndexSet;

use super::overview::commands_for_synonym;

const VERSION_FLAGS: [&str; 2] = ["--version", "-V"];

/// The formats that other tools select with `-o` or `--output`.
const FORMAT_NAMES: [&str; 5] = ["json", "yaml", "table", "text", "wide"];
const FORMAT_TIP: &str = "`--json` prints JSON, and tables are the default";

/// Flags, each with the names that other tools use for it.
const FLAG_SYNONYMS: &[(&str, &str)] = &[
    ("dry-run", "--check --noop --plan --preview --simulate -C -n"),
    ("yes", "--assume-yes --auto-approve --no-confirm --noconfirm --non-interactive"),
    ("limit", "--host --hosts --node --nodes --target -l"),
    ("only", "--tags -t"),
    ("skip", "--skip-tags"),
    ("to-version", "--release --version -V"),
];

/// Groups of verbs that mean the same below a command, as in `node rm` and `node remove`.
const VERB_GROUPS: [&str; 4] = [
    "list ls get show status info",
    "add create new join",
    "remove rm delete del destroy",
    "set change edit update",
];

/// Subcommands that people expect although no single command does the job, each with its tips.
const MISSING_SUBCOMMANDS: &[(&str, &[&str])] = &[
    (
        "disk replace",
        &[
            "run `mfsctl disk remove NODE PATH`, swap the disk, and run `mfsctl disk add NODE \
             PATH`",
            "`mfsctl docs failing disk` has the steps, also for a disk that is dead",
        ],
    ),
    ("disk list", &["`mfsctl status -v` lists every disk"]),
    ("node replace", &["`mfsctl docs a machine is dead for good` has the steps for each role"]),
];

/// The way to add a node, for those who give `node add` its address or its roles.
pub const NODE_ADD_TIP: &str = "first add the node under `nodes` in the inventory, as in `node9: \
                                {address: 10.0.0.19, roles: [chunkserver]}`; then run `mfsctl node \
                                add node9`";

/// A command line, split into the command that it names and the arguments for that command. Unlike
/// clap's parser, this also works for a line that is not valid.
pub struct TypedLine<'a> {
    root: &'a Command,
    command: &'a Command,
    /// The names from the root to `command`, such as `["disk", "add"]`.
    path: Vec<&'a str>,
    /// The other words, without the global options and without everything after a `--`.
    arguments: Vec<String>,
}

impl<'a> TypedLine<'a> {
    /// Splits `argv`, which begins with the program's name.
    pub fn new(root: &'a Command, argv: &[OsString]) -> Self {
        let mut line = Self { root, command: root, path: Vec::new(), arguments: Vec::new() };

        let mut words = argv.iter().skip(1).map(|word| word.to_string_lossy());
        while let Some(word) = words.next().filter(|word| word != "--") {
            if let Some(subcommand) = line.command.find_subcommand(&*word) {
                line.command = subcommand;
                line.path.push(subcommand.get_name());
            } else if let Some(option) = find_global_option(root, &word) {
                let has_attached_value =
                    if word.starts_with("--") { word.contains('=') } else { word.len() > 2 };
                if option.get_action().takes_values() && !has_attached_value {
                    words.next();
                }
            } else {
                line.arguments.push(word.into_owned());
            }
        }
        line
    }

    /// Returns whether the line runs this command, such as `node add`.
    pub fn names_command(&self, name: &str) -> bool {
        self.path.join(" ") == name
    }

    /// Returns whether the line asks for mfsctl's version and for nothing else.
    pub fn asks_only_for_version(&self) -> bool {
        self.arguments.iter().all(|word| VERSION_FLAGS.contains(&word.as_str()))
    }

    /// Returns the error for `--version` among other arguments. clap would print the version and
    /// exit with 0, without running the command.
    pub fn misplaced_version_error(&self) -> clap::Error {
        let mut tips = self.tips_for_flag("--version");
        tips.push("`mfsctl --version` prints the version of mfsctl".to_owned());
        self.unexpected_argument_error("--version", tips)
    }

    /// Returns an error if `--output` names a format, because the command would write a file of
    /// that name.
    pub fn reject_format_as_output(&self) -> Result<(), clap::Error> {
        if !self.has_flag("output") {
            return Ok(());
        }
        let Some(format) = self.output_values().find(|value| FORMAT_NAMES.contains(value)) else {
            return Ok(());
        };

        let file_tip = format!("--output names a file; for a file of that name, write ./{format}");
        let tips = vec![FORMAT_TIP.to_owned(), file_tip];
        Err(self.unexpected_argument_error(&format!("--output {format}"), tips))
    }

    /// Replaces clap's spelling suggestions with tips for a guessed command or flag. Leaves the
    /// error unchanged if there are none.
    pub fn add_tips(&self, error: &mut clap::Error) {
        let typed = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
        let tips = match error.kind() {
            ErrorKind::InvalidSubcommand => {
                self.tips_for_subcommand(&typed(ContextKind::InvalidSubcommand).to_lowercase())
            }
            ErrorKind::UnknownArgument | ErrorKind::TooManyValues => {
                self.tips_for_flag(&typed(ContextKind::InvalidArg))
            }
            _ => Vec::new(),
        };

        if !tips.is_empty() {
            error.remove(ContextKind::SuggestedSubcommand);
            error.remove(ContextKind::SuggestedArg);
            set_tips(error, tips);
        }
    }

    fn tips_for_subcommand(&self, word: &str) -> Vec<String> {
        let parent = self.path.join(" ");
        let typed = format!("{parent} {word}");
        if let Some((_, tips)) = MISSING_SUBCOMMANDS.iter().find(|(name, _)| *name == typed) {
            return tips.iter().map(ToString::to_string).collect();
        }

        let synonyms = commands_for_synonym(word).map(str::to_owned);
        let verbs = VERB_GROUPS.iter().find(|group| group.split(' ').any(|verb| verb == word));
        let commands: IndexSet<String> = match verbs {
            // `class delete` must not lead to `remove-cluster`, for which `delete` is a synonym.
            Some(verbs) if !self.path.is_empty() => {
                let siblings = self.command.get_subcommands().map(Command::get_name);
                let similar = siblings.filter(|name| verbs.split(' ').any(|verb| verb == *name));
                let commands = similar.map(|name| format!("{parent} {name}"));
                commands.chain(synonyms.filter(|command| command.starts_with(&parent))).collect()
            }
            _ => synonyms.collect(),
        };
        commands.iter().map(|command| self.describe_command(command)).collect()
    }

    /// Formats a command line, such as `provision --dry-run`, with the summary of its command.
    fn describe_command(&self, line: &str) -> String {
        // A word that is not a subcommand is an argument of the command before it.
        let command =
            line.split(' ').fold(self.root, |at, word| at.find_subcommand(word).unwrap_or(at));
        format!("`mfsctl {line}`: {}", command.get_about().cloned().unwrap_or_default())
    }

    fn tips_for_flag(&self, typed: &str) -> Vec<String> {
        let is_format_option = ["-o", "--output"].contains(&typed);
        if is_format_option && self.output_values().any(|value| FORMAT_NAMES.contains(&value)) {
            return vec![FORMAT_TIP.to_owned()];
        }

        let is_meant = |(flag, synonyms): &&(&str, &str)| {
            self.has_flag(flag) && synonyms.split(' ').any(|synonym| synonym == typed)
        };
        if let Some((flag, _)) = FLAG_SYNONYMS.iter().find(is_meant) {
            return vec![format!("write --{flag} instead")];
        }

        let describes_node =
            !typed.starts_with('-') || ["--address", "--ip", "--role", "--roles"].contains(&typed);
        if self.names_command("node add") && describes_node {
            return vec![NODE_ADD_TIP.to_owned()];
        }
        Vec::new()
    }

    fn has_flag(&self, name: &str) -> bool {
        self.command.get_arguments().any(|argument| argument.get_long() == Some(name))
    }

    /// Returns the values of `-o` and `--output`, whether they are attached or a word of their own.
    fn output_values(&self) -> impl Iterator<Item = &str> {
        self.arguments.iter().enumerate().filter_map(|(index, word)| {
            match word.strip_prefix("--output").or_else(|| word.strip_prefix("-o"))? {
                "" => self.arguments.get(index + 1).map(String::as_str),
                attached => Some(attached.trim_start_matches('=')),
            }
        })
    }

    fn unexpected_argument_error(&self, argument: &str, tips: Vec<String>) -> clap::Error {
        let mut error = clap::Error::new(ErrorKind::UnknownArgument).with_cmd(self.root);
        error.insert(ContextKind::InvalidArg, ContextValue::String(argument.to_owned()));
        set_tips(&mut error, tips);
        error
    }
}

/// Returns the global option with which `word` begins, as in `--json`, `--jobs=4` or `-vv`.
fn find_global_option<'a>(root: &'a Command, word: &str) -> Option<&'a Arg> {
    let is_named = |option: &&Arg| match (word.strip_prefix("--"), word.strip_prefix('-')) {
        (Some(long), _) => option.get_long() == long.split('=').next(),
        (None, Some(short)) => option.get_short().is_some_and(|letter| short.starts_with(letter)),
        (None, None) => false,
    };
    root.get_arguments().filter(|option| option.is_global_set()).find(is_named)
}

fn set_tips(error: &mut clap::Error, tips: Vec<String>) {
    let tips = tips.into_iter().map(StyledStr::from).collect();
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}
