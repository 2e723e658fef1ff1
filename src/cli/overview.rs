//! The layout of the help, which groups the commands by task, and the synonyms of their names.
//! The entry points are [`apply_help_layout`] and [`commands_for_synonym`].

use clap::Command;

use crate::report::format::wrap_paragraph;

/// The title and the commands of each help group, in the order of the manual's pages. A command
/// that is not listed here does not appear in the help.
const COMMAND_GROUPS: &[(&str, &str)] = &[
    (
        "Something is broken",
        "status doctor logs failover restore-meta split-brain trash file support-bundle docs",
    ),
    ("A new cluster", "inventory provision adopt lab"),
    (
        "Planned work",
        "ok-to-stop stop start restart reboot maintenance ha switchover failback drill upgrade \
         node disk grow backup-meta jobs rotate-secrets remove-ha remove-cluster exec ssh",
    ),
    (
        "Clients and files",
        "client export tenant goal class quota trashtime snapshot dir eattr append-chunks sustained",
    ),
    ("Monitoring", "top exporter notify history"),
    ("More", "playbook completions version"),
];

/// Commands, each with the words that operators may type instead of its name.
const COMMAND_SYNONYMS: &[(&str, &str)] = &[
    ("status", "health info list monitor show watch"),
    ("doctor", "check diagnose verify"),
    ("doctor --fix", "fix heal repair"),
    ("file repair", "repair"),
    ("logs", "journal log"),
    ("switchover", "move promote switch takeover"),
    ("failover --force", "force promote seize takeover"),
    ("restore-meta", "recover restore"),
    ("trash restore", "recover restore undelete undo"),
    ("support-bundle", "bundle report support"),
    ("docs", "guide manual"),
    ("inventory init", "config init new"),
    ("inventory check", "lint validate"),
    ("provision", "apply bootstrap build converge create deploy install setup"),
    ("provision --dry-run", "diff drift plan preview"),
    ("adopt", "discover import"),
    ("ok-to-stop", "safe"),
    ("stop", "down halt poweroff shutdown"),
    ("start", "boot poweron up"),
    ("restart", "reload"),
    ("reboot", "patch"),
    ("maintenance on", "drain"),
    ("ha pause", "hold pause suspend"),
    ("ha resume", "continue release resume unpause"),
    ("drill", "exercise rehearse test"),
    ("upgrade", "update"),
    ("node list", "hosts nodes"),
    ("node add", "add join scale"),
    ("node remove", "decommission drain"),
    ("disk add", "add"),
    ("grow", "enlarge extend resize"),
    ("backup-meta", "backup dump"),
    ("rotate-secrets", "passwd password passwords rotate secret secrets"),
    ("remove-cluster", "delete destroy purge remove teardown uninstall"),
    ("remove-ha", "unadopt"),
    ("exec", "run"),
    ("ssh", "connect console login shell"),
    ("client list", "clients mounts"),
    ("client mount", "mount"),
    ("client umount", "umount unmount"),
    ("export list", "exports"),
    ("export add", "admit allow"),
    ("tenant add", "share tenants"),
    ("goal set", "copies replicas replication"),
    ("class list", "classes labels sclass"),
    ("top", "busy htop iotop load usage"),
    ("doctor slow", "slow"),
    ("exporter", "grafana metrics prometheus"),
    ("notify test", "alert alerts mail webhook"),
    ("history", "audit journal"),
];

/// Returns the commands for which `word` is a known synonym.
pub fn commands_for_synonym(word: &str) -> impl Iterator<Item = &'static str> {
    COMMAND_SYNONYMS
        .iter()
        .filter(move |(_, words)| words.split(' ').any(|known| known == word))
        .map(|(command, _)| *command)
}

/// The width of the help in columns, which fits every terminal.
const HELP_WIDTH: usize = 80;

/// Configures the help of `root` and its subcommands: `-h` shows the essentials and `--help` shows
/// everything. The top-level help lists the commands in groups, which clap does not support by
/// itself.
pub fn apply_help_layout(root: Command) -> Command {
    let header = *root.get_styles().get_header();
    let name_style = *root.get_styles().get_literal();
    let mut list = String::new();
    let mut names_only = String::new();
    for (title, names) in COMMAND_GROUPS {
        let first = format!("  {:<22}", format!("{title}:"));
        names_only += &wrap_paragraph(&first, &names.replace(' ', ", "), HELP_WIDTH).replacen(
            title,
            &format!("{header}{title}{header:#}"),
            1,
        );
        list += &format!("{header}{title}:{header:#}\n");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            list += &wrap_paragraph(&format!("  {name:<16}"), &about, HELP_WIDTH).replacen(
                name,
                &format!("{name_style}{name}{name_style:#}"),
                1,
            );
        }
        list.push('\n');
    }

    let template = format!(
        "{{about-with-newline}}\n\
         {{usage-heading}} {{usage}}{{after-help}}\n\n\
         {header}Options:{header:#}\n\
         {{options}}\n\n\
         Every command has examples: `mfsctl status -h`.\n\
         Something is broken? `mfsctl status`, then `mfsctl docs emergency`."
    );
    let names_only =
        format!("{}\n\n`mfsctl --help` says what each command does.", names_only.trim_end());
    let root = root.mut_subcommands(|command| add_help_footers(command, None));
    root.after_help(names_only).after_long_help(list.trim_end().to_owned()).help_template(template)
}

/// Adds the help footers to a command and its subcommands: the examples for `-h`, and a pointer to
/// the manual for `--help`. `page` is the manual page, by default the name of the command.
fn add_help_footers(command: Command, page: Option<&str>) -> Command {
    let page = page.unwrap_or(command.get_name()).to_owned();
    let header = *command.get_styles().get_header();
    let about = command.get_long_about().map(ToString::to_string).unwrap_or_default();
    let examples = about.split_once("Examples:\n").map_or("", |(_, examples)| examples).trim_end();
    let examples = if examples.is_empty() {
        String::new()
    } else {
        format!("{header}Examples:{header:#}\n{examples}\n\n")
    };
    let common = "Options of every command, such as -i FILE and --json: `--help`.";
    let command = command.mut_subcommands(|below| add_help_footers(below, Some(&page)));
    command
        .after_help(format!("{examples}{common}"))
        .after_long_help(format!("The manual has more: `mfsctl docs {page}`."))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = crate::command::Cli::command();
        let shown: Vec<&str> =
            COMMAND_GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let unique: BTreeSet<&str> = shown.iter().copied().collect();
        let all: BTreeSet<&str> =
            root.get_subcommands().filter(|c| !c.is_hide_set()).map(Command::get_name).collect();
        assert_eq!((shown.len(), unique), (all.len(), all));
    }

    #[test]
    fn synonyms_refer_to_existing_commands() {
        for (command, words) in COMMAND_SYNONYMS {
            let line = ["mfsctl"].into_iter().chain(command.split(' ')).chain(["--help"]);
            let error = crate::command::parse_command_line(line.map(Into::into)).unwrap_err();
            assert_eq!(error.kind(), clap::error::ErrorKind::DisplayHelp, "{command}: {error}");
            let root = crate::command::Cli::command();
            let taken: Vec<&str> =
                words.split(' ').filter(|word| root.find_subcommand(word).is_some()).collect();
            assert!(taken.is_empty(), "{taken:?} are commands themselves");
        }
    }
}
