//! `mfsctl docs`: the manual, carried in the program, so that it is there wherever a hint is printed.

mod search;

pub use search::anchor;

use std::sync::LazyLock;

use clap::CommandFactory;

use crate::cli::overview::meant;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::report;

macro_rules! pages {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../docs/", $name, ".md")))),*] };
}

/// Every page of `docs/`, in the order of the README.
pub const PAGES: &[(&str, &str)] = pages![
    "install" "systems" "first-cluster" "first-cluster-zh" "adopt-and-try"
    "emergency" "emergency-zh" "disasters" "backup"
    "masters" "masters-zh" "planned-work" "upgrade" "nodes-and-disks" "files" "watching"
    "inventory" "inventory-keys" "findings" "reference"
];

/// Names that pages had, where searching for them does not find what they said. Scripts on nodes, and people, know them.
const EARLIER: &[(&str, &str)] =
    &[("disasters", "drbd"), ("nodes-and-disks", "storage"), ("planned-work", "start-stop"), ("reference", "design behaviour")];

/// Pages that name every command once.
const LISTS: &[&str] = &["emergency", "findings", "inventory-keys", "reference"];

/// What `--help` says of every command, as a page.
static COMMANDS: LazyLock<String> = LazyLock::new(|| {
    let root = crate::command::Cli::command();
    let all: String = root.get_subcommands().filter(|command| !command.is_hide_set()).map(|command| help(command, "mfsctl")).collect();
    format!("# Commands\n\n`mfsctl --help` lists all commands, `mfsctl status -h` shows the options of one.\n{all}")
});

static INDEX: LazyLock<search::Index> = LazyLock::new(|| search::Index::new(&all().collect::<Vec<_>>()));

/// With the page that is made here.
fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGES.iter().copied().chain([("commands", COMMANDS.as_str())])
}

/// Read the manual: what to do in an emergency, and every task step by step
///
/// Without a word it lists all pages. A command, or any other words, print the
/// part of the manual that says most about them.
///
/// Examples:
///   mfsctl docs
///   mfsctl docs emergency
///   mfsctl docs quota
///   mfsctl docs volume full
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// The page, a command, or what you look for
    pub page: Vec<String>,
}

/// Prints a page, a part of one, or the list of them.
pub fn run(context: &Context, args: &Args) -> Result<()> {
    if args.page.is_empty() {
        let title = |text: &'static str| text.lines().next().unwrap_or_default().trim_start_matches("# ");
        let lines: Vec<String> = PAGES.iter().map(|(name, text)| format!("  {name:<18}{}", title(text))).collect();
        report::data(&format!(
            "{}\n\n`mfsctl docs NAME` prints one of them. `mfsctl docs` and any words, a question or a message say what helps.",
            lines.join("\n")
        ));
        return Ok(());
    }
    let words = args.page.join(" ").trim().to_lowercase();
    let hint = "use other words, or fewer; `mfsctl docs` lists the pages";
    let (name, mut text) = find(&words).ok_or_else(|| Error::input(format!("no page says {words:?}")).hint(hint))?;
    if name != words {
        report::say(&format!("`mfsctl docs {name}` has more"));
        text = with_others(&words, text);
    }
    let page = report::manual::page(&text, report::table::terminal_width(), context.color);
    if !report::pager::show(&page) {
        report::data(&page);
    }
    Ok(())
}

/// A command and those below it: what they do, their examples, and what else one must know.
fn help(command: &clap::Command, above: &str) -> String {
    let name = format!("{above} {}", command.get_name());
    let said = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let (said, examples) = said.split_once("Examples:\n").unwrap_or((&said, ""));
    let examples: String = examples.trim_end().lines().map(|line| format!("  {line}\n")).collect();
    let (about, more) = said.trim_end().split_once("\n\n").unwrap_or((said.trim_end(), ""));
    let more = more.split("\n\n").find(|paragraph| !paragraph.starts_with("Exit status")).unwrap_or_default();
    let below: String = command.get_subcommands().map(|command| help(command, &name)).collect();
    format!("\n## {name}\n\n{about}\n\n{examples}\n{more}\n{below}")
}

/// The next best parts by their headings: those that may as well be meant before a text, all others behind it.
fn with_others(words: &str, shown: String) -> String {
    let command = |heading: &str| match heading.strip_prefix("mfsctl ") {
        Some(name) => format!("`mfsctl {name} --help`"),
        None => format!("`mfsctl docs {}`", search::typed(heading)),
    };
    let others = INDEX.others(words).into_iter().filter(|(_, heading)| !shown.contains(heading)).take(4);
    let (near, far): (Vec<_>, Vec<_>) = others.partition(|(is_near, _)| *is_near);
    let near: Vec<String> = near.into_iter().map(|(_, heading)| command(heading)).collect();
    let far: String = far.into_iter().map(|(_, heading)| format!("- {}\n", command(heading))).collect();
    let before = if near.is_empty() { String::new() } else { format!("Or do you mean {}?\n\n", near.join(", ")) };
    let behind = if far.is_empty() { String::new() } else { format!("\nIf that is not it:\n\n{far}") };
    before + &shown + &behind
}

/// The page or heading of that name; else the part of a page with most about that command, or about these words.
pub fn find(words: &str) -> Option<(&'static str, String)> {
    let words = words.trim().to_lowercase();
    if words.is_empty() {
        return None;
    }
    let earlier = EARLIER.iter().find(|(_, names)| names.split(' ').any(|name| name == words)).map(|(page, _)| *page);
    let page = all().find(|(name, _)| *name == earlier.unwrap_or(&words)).map(|(name, text)| (name, text.to_owned()));
    let said = || INDEX.answer(&words);
    page.or_else(|| about(&words)).or_else(|| INDEX.headed(&words)).or_else(|| meant(&words).find_map(about)).or_else(said)
}

/// The part of a page that says most about a command. A page that begins with it comes first.
fn about(command: &str) -> Option<(&'static str, String)> {
    let typed = format!("mfsctl {command}");
    let of_line = |line: &str, begins: bool| match line.to_lowercase().split("  #").next() {
        Some(said) if !said.contains(&typed) => 0,
        _ if line.starts_with("    ") && begins => 10,
        _ if line.starts_with("    ") => 3,
        _ => 1,
    };
    let parts = PAGES
        .iter()
        .filter(|(name, _)| !LISTS.contains(name) && !name.ends_with("-zh"))
        .flat_map(|(name, text)| search::sections(text).map(move |part| (*name, part)));
    let weights = parts.map(|(name, part)| (part.lines().map(|line| of_line(line, part.starts_with("# "))).sum::<usize>(), (name, part)));
    // Of equals the first.
    let best = weights.filter(|(weight, _)| *weight > 0).reduce(|best, next| if next.0 > best.0 { next } else { best });
    best.map(|(_, (name, part))| (name, part.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_carried() {
        let mut files = crate::archive::testing::names("docs".as_ref());
        files.retain(|f| f.ends_with(".md"));
        let mut carried: Vec<String> = PAGES.iter().map(|(name, _)| format!("{name}.md")).collect();
        carried.sort();
        assert_eq!(files, carried);
    }

    /// A link that has its page's name becomes the command that prints it.
    #[test]
    fn links_are_part_of_their_sentences() {
        for (name, text) in PAGES {
            let shown = report::manual::page(text, None, false).split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(!shown.contains(" a `mfsctl docs ") && !shown.contains(" the `mfsctl docs "), "{name}");
        }
    }

    /// Each command has its page, and so has each name that a page had.
    #[test]
    fn commands_and_earlier_names_lead_to_a_page() {
        let root = crate::command::Cli::command();
        let lost: Vec<&str> =
            root.get_subcommands().map(clap::Command::get_name).filter(|name| *name != "man" && find(name).is_none()).collect();
        assert!(lost.is_empty(), "{lost:?}");
        for (page, names) in [
            ("masters", "failover takeover split-brain PAUSE switchover"),
            ("disasters", "drbd"),
            ("nodes-and-disks", "replace scale storage"),
            ("planned-work", "start-stop maintenance grow reboot"),
            ("adopt-and-try", "adopt lab remove"),
            ("watching", "status alerts monitoring logs"),
            ("backup", "restore"),
            ("files", "clients tenants quota trash"),
            ("inventory", "ssh"),
            ("reference", "design behaviour"),
            ("upgrade", "upgrade update"),
            ("first-cluster", "deploy provision"),
        ] {
            let found: Vec<_> = names.split(' ').map(|name| (name, find(name).map(|(page, _)| page))).collect();
            assert!(found.iter().all(|(_, found)| *found == Some(page)), "{page}: {found:?}");
        }
        assert!(find("xyzzy").is_none() && find(" ").is_none());
    }

    /// Words as people type them, and how the heading begins of what answers them.
    const ASKED: &[(&str, &[&str])] = &[
        ("# Your first cluster", &["what do I need", "how do I begin", "getting started", "how many servers"]),
        ("# Take a cluster over", &["try it out", "uninstall"]),
        ("# The inventory", &["config file"]),
        ("`Permission denied (publickey …)`", &["Permission denied (publickey)"]),
        ("## Copies, limits", &["how many copies", "number of copies"]),
        ("## What mfsctl does to disks", &["will it wipe my disks?"]),
        ("# Systems and versions", &["which linux", "supported distributions"]),
        ("## Add new chunkservers", &["add a disk", "add a chunkserver"]),
        ("## A machine is dead", &["replace a dead server", "dead server", "replace a chunkserver"]),
        ("# Upgrade MooseFS", &["upgrade moosefs"]),
        ("## Restore", &["restore from backup"]),
        ("# Move, pause", &["switch master"]),
        ("## Alerts by mail", &["email", "notifications"]),
        ("## Rename a node", &["change ip address"]),
        ("the file system hangs for everybody", &["clients hang", "df hangs!"]),
        ("## The active master is gone", &["master does not answer", "master is down"]),
        ("## Split brain", &["splitbrain"]),
        ("`No space left on device`", &["no space left on device", "ENOSPC"]),
        ("somebody deleted files", &["files missing"]),
        ("the power was off everywhere", &["power cut"]),
        ("| both masters are down", &["both masters down"]),
        ("the standby did not take over", &["failover does not happen"]),
        ("both masters have the virtual IP", &["both masters have the virtual ip"]),
        ("## Chunks are missing", &["chunks missing"]),
        ("`mfsmaster not started", &["can't find metadata.mfs"]),
        ("`HOST KEY CHANGED`", &["HOST KEY CHANGED"]),
        ("`SELF-FENCE`", &["SELF-FENCE"]),
        ("`the takeover is paused`", &["the takeover is paused"]),
        ("`unreachable`", &["unreachable"]),
        ("## Somebody deleted files", &["recover a deleted file from the trash"]),
        ("## A disk of a chunkserver is failing", &["a disk is dying"]),
        ("## Mounts of the clients", &["how do I mount the filesystem on my machine"]),
        ("# Install mfsctl", &["licence"]),
        ("| virtual IP", &["what is a virtual IP and which address do I pick"]),
        ("| chunkserver, chunk |", &["what is a chunkserver"]),
        ("| mfsctl", &["what is mfsctl"]),
        // Pasted, with what varies.
        ("`Transport endpoint", &["ls: cannot access '/mnt/mfs': Transport endpoint is not connected"]),
        ("`chunkserver disconnected`", &["mfsmaster[7027]: chunkserver disconnected - ip: 10.0.0.14 / port: 9422"]),
        ("`Read-only file system`", &["cp: cannot create regular file '/mnt/mfs/a': Read-only file system"]),
        ("`mountpoint … is not empty`", &["fuse: mountpoint is not empty"]),
        // Mistyped, or said in other words than those of the manual.
        ("a chunkserver is away", &["chnukserver offline", "a storage server crashed"]),
        ("# Stop, restart, work on machines", &["reboot a server safely"]),
        ("### A machine outside the inventory", &["mount it on a machine that is not in the inventory"]),
        ("## mfsctl disk remove", &["remove disk"]),
        ("误删了文件", &["误删了文件怎么恢复"]),
        ("## 主用 master 已宕机", &["主用宕机"]),
    ];

    #[test]
    fn questions_are_answered_by_the_first_part() {
        let mut wrong = Vec::new();
        for (heading, questions) in ASKED {
            for question in *questions {
                let found = find(question).map(|(_, text)| text).unwrap_or_default();
                wrong.extend((!found.contains(heading)).then(|| format!("{question}: not {heading:?} but {:?}", found.lines().next())));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        assert!(with_others("quota", String::new()).contains("`mfsctl quota get --help`"));
        // A shell would wait for the other apostrophe.
        assert!(with_others("replace master disk", String::new()).contains("`mfsctl docs Replace a masters disk`"));
        assert_eq!(find("replace a masters disk").map(|(page, _)| page), Some("nodes-and-disks"));
    }
}
