//! `mfsctl man`: generates man pages from the help texts. The entry point is [`run_man`].

use std::path::{Path, PathBuf};

use clap::Command;
use clap_mangen::roff::{Roff, bold, roman};

use crate::error::{Error, Result};

/// The entries of every page's FILES section: the files that any command may use, with their
/// descriptions.
const FILES_SECTION: &[(&str, &str)] = &[
    (
        "inventory.yaml",
        "the inventory, in the current directory, unless --inventory or MFSCTL_INVENTORY names \
         another file",
    ),
    ("~/.local/state/mfsctl", "history of runs, records of backups, saved metadata"),
];

/// Write manual pages into a directory
///
/// Examples:
///   mfsctl man /usr/local/share/man/man1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ManArgs {
    /// Output directory
    pub directory: PathBuf,
}

/// Runs `mfsctl man`: writes one man page for `root` and for each of its visible subcommands into
/// the given directory.
pub fn run_man(args: &ManArgs, mut root: Command) -> Result<()> {
    root.build();
    write_man_pages(&args.directory, &root, "mfsctl", None)
}

/// Writes the man page `<name>.1` for `command`, and recursively the pages of its subcommands.
fn write_man_pages(
    directory: &Path,
    command: &Command,
    name: &str,
    parent: Option<&str>,
) -> Result<()> {
    let path = directory.join(format!("{name}.1"));
    let text = render_man_page(command, name, parent).map_err(|e| Error::failed(e.to_string()))?;
    std::fs::write(&path, text).map_err(|e| Error::failed(format!("{}: {e}", path.display())))?;
    for child in visible_subcommands(command) {
        write_man_pages(directory, child, &format!("{name}-{}", child.get_name()), Some(name))?;
    }
    Ok(())
}

/// Returns the subcommands that get a man page: all except `help` and the hidden ones.
fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|c| c.get_name() != "help" && !c.is_hide_set())
}

/// Renders the man page of `command` as roff. The help's paragraphs on exit status and examples
/// become sections of their own.
fn render_man_page(
    command: &Command,
    name: &str,
    parent: Option<&str>,
) -> std::io::Result<Vec<u8>> {
    let help = command
        .get_long_about()
        .or_else(|| command.get_about())
        .map(ToString::to_string)
        .unwrap_or_default();
    let mut about = Vec::new();
    let mut exit = String::new();
    let mut examples = "";
    for paragraph in help.split("\n\n") {
        if let Some(rest) = paragraph.strip_prefix("Exit status:") {
            exit = rest.split_whitespace().collect::<Vec<_>>().join(" ");
        } else if let Some(rest) = paragraph.strip_prefix("Examples:\n") {
            examples = rest;
        } else {
            about.push(paragraph);
        }
    }

    let mut text = Vec::new();
    let man = clap_mangen::Man::new(
        command
            .clone()
            .display_name(name.to_owned())
            .long_about(about.join("\n\n").trim_start().to_owned()),
    );
    man.render_title(&mut text)?;
    man.render_name_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    man.render_description_section(&mut text)?;
    man.render_options_section(&mut text)?;
    if visible_subcommands(command).next().is_some() {
        man.render_subcommands_section(&mut text)?;
    }

    let mut rest = Roff::new();
    if !exit.is_empty() {
        rest.control("SH", ["EXIT STATUS"]).text([roman(exit)]);
    }
    if !examples.is_empty() {
        rest.control("SH", ["EXAMPLES"]).control("nf", []);
        examples.lines().for_each(|line| _ = rest.text([roman(line)]));
        rest.control("fi", []);
    }

    rest.control("SH", ["FILES"]);
    for (file, about) in FILES_SECTION {
        rest.control("TP", []).text([bold(*file)]).text([roman(*about)]);
    }

    let child_pages = visible_subcommands(command).map(|c| format!("{name}-{}(1)", c.get_name()));
    let related: Vec<String> =
        parent.map(|page| format!("{page}(1)")).into_iter().chain(child_pages).collect();
    let docs = "`mfsctl docs` lists the pages of the manual. `mfsctl docs emergency` shows what to \
                do when something is broken.";
    rest.control("SH", ["SEE ALSO"])
        .text([roman(related.join(", "))])
        .control("PP", [])
        .text([roman(docs)]);
    text.extend(rest.to_roff().into_bytes());
    Ok(text)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn man_page_has_the_standard_sections() {
        let mut root = crate::command::Cli::command();
        root.build();
        let status = root.find_subcommand("status").unwrap();
        let text =
            String::from_utf8(render_man_page(status, "mfsctl-status", Some("mfsctl")).unwrap())
                .unwrap();
        for section in [
            "NAME",
            "SYNOPSIS",
            "DESCRIPTION",
            "OPTIONS",
            "\"EXIT STATUS\"",
            "EXAMPLES",
            "FILES",
            "\"SEE ALSO\"",
        ] {
            assert!(text.contains(&format!(".SH {section}")), "no {section} in {text}");
        }
        assert_eq!(text.matches("mfsctl status \\-\\-check").count(), 1, "{text}");
    }
}
