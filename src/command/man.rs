//! `mfsctl man`: manual pages, made from the help texts.

use std::path::{Path, PathBuf};

use clap::Command;
use clap_mangen::roff::{Roff, bold, roman};

use crate::error::{Error, Result};

/// Files every command may use.
const FILES: &[(&str, &str)] = &[
    ("inventory.yaml", "the inventory, in the current directory, unless --inventory or MFSCTL_INVENTORY names another file"),
    ("~/.local/state/mfsctl", "history of runs, notes of backups, saved metadata"),
];

/// Write manual pages into a directory
///
/// Examples:
///   mfsctl man /usr/local/share/man/man1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Where to write them
    pub directory: PathBuf,
}

/// Writes one page a command.
pub fn run(args: &Args, mut root: Command) -> Result<()> {
    root.build();
    write(&args.directory, &root, "mfsctl", None)
}

fn write(directory: &Path, command: &Command, name: &str, parent: Option<&str>) -> Result<()> {
    let path = directory.join(format!("{name}.1"));
    let text = page(command, name, parent).map_err(|e| Error::failed(e.to_string()))?;
    std::fs::write(&path, text).map_err(|e| Error::failed(format!("{}: {e}", path.display())))?;
    for child in children(command) {
        write(directory, child, &format!("{name}-{}", child.get_name()), Some(name))?;
    }
    Ok(())
}

fn children(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|c| c.get_name() != "help" && !c.is_hide_set())
}

fn page(command: &Command, name: &str, parent: Option<&str>) -> std::io::Result<Vec<u8>> {
    let help = command.get_long_about().or_else(|| command.get_about()).map(ToString::to_string).unwrap_or_default();
    let (mut about, mut exit, mut examples) = (Vec::new(), String::new(), "");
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
    let man = clap_mangen::Man::new(command.clone().display_name(name.to_owned()).long_about(about.join("\n\n").trim_start().to_owned()));
    man.render_title(&mut text)?;
    man.render_name_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    man.render_description_section(&mut text)?;
    man.render_options_section(&mut text)?;
    if children(command).next().is_some() {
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
    for (file, about) in FILES {
        rest.control("TP", []).text([bold(*file)]).text([roman(*about)]);
    }
    let below = children(command).map(|c| format!("{name}-{}(1)", c.get_name()));
    let related: Vec<String> = parent.map(|page| format!("{page}(1)")).into_iter().chain(below).collect();
    let docs = "`mfsctl docs` lists the pages of the manual. `mfsctl docs emergency` shows what to do when something is broken.";
    rest.control("SH", ["SEE ALSO"]).text([roman(related.join(", "))]).control("PP", []).text([roman(docs)]);
    text.extend(rest.to_roff().into_bytes());
    Ok(text)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn a_page_has_the_sections_people_look_for() {
        let mut root = crate::command::Cli::command();
        root.build();
        let status = root.find_subcommand("status").unwrap();
        let text = String::from_utf8(page(status, "mfsctl-status", Some("mfsctl")).unwrap()).unwrap();
        for section in ["NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "\"EXIT STATUS\"", "EXAMPLES", "FILES", "\"SEE ALSO\""] {
            assert!(text.contains(&format!(".SH {section}")), "no {section} in {text}");
        }
        assert_eq!(text.matches("mfsctl status \\-\\-check").count(), 1, "{text}");
    }
}
