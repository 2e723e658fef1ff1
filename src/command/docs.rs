//! `mfsctl docs`: prints and searches the manual. It is embedded in the program, so that it is
//! available wherever a hint refers to it. The entry point is [`run_docs`].

mod search;

use std::sync::LazyLock;

use clap::CommandFactory;
pub use search::heading_anchor;

use crate::cli::overview::commands_for_synonym;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::report;

macro_rules! pages {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../docs/", $name, ".md")))),*] };
}

/// The name and text of every page in `docs/`, in the order of the README.
pub const PAGES: &[(&str, &str)] = pages![
    "install" "systems" "first-cluster" "first-cluster-zh" "adopt-and-try"
    "emergency" "emergency-zh" "disasters" "backup" "jobs" "servers"
    "masters" "masters-zh" "guarantee" "planned-work" "upgrade" "nodes-and-disks" "files" "watching"
    "inventory" "inventory-keys" "findings" "reference" "command-reference" "metrics-reference"
];

/// Pairs of a page and its former names, for those names that a search would not lead to the right
/// page. Operators and scripts on the nodes still use them.
const FORMER_PAGE_NAMES: &[(&str, &str)] = &[
    ("disasters", "drbd"),
    ("nodes-and-disks", "storage"),
    ("planned-work", "start-stop"),
    ("reference", "design behaviour"),
];

/// Generated lists that would crowd out the explanations in a search.
const UNSEARCHED_PAGES: &[&str] = &["command-reference", "metrics-reference"];

/// Pages that mention every command once, and are therefore not about any particular command.
const OVERVIEW_PAGES: &[&str] = &["emergency", "findings", "inventory-keys", "reference"];

/// The number of pages that are listed for a query without a good answer.
const MAX_RELATED_PAGES: usize = 5;

/// A generated page with the `--help` text of every command.
static COMMANDS_PAGE: LazyLock<String> = LazyLock::new(|| {
    let root = crate::command::Cli::command();
    let all: String = root
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .map(|command| render_command_help(command, "mfsctl"))
        .collect();
    format!(
        "# Commands\n\n\
         `mfsctl --help` lists all commands, `mfsctl status -h` shows the options of one.\n\
         {all}"
    )
});

static SEARCH_INDEX: LazyLock<search::SearchIndex> = LazyLock::new(|| {
    search::SearchIndex::new(
        &all_pages().filter(|(name, _)| !UNSEARCHED_PAGES.contains(name)).collect::<Vec<_>>(),
    )
});

/// Returns the name and text of every page, including the generated page `commands`.
fn all_pages() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGES.iter().copied().chain([("commands", COMMANDS_PAGE.as_str())])
}

/// Read the manual: what to do in an emergency, and every task step by step
///
/// Without arguments, lists all pages. Otherwise prints a page, or the section that
/// best matches a command, a question or an error message.
///
/// Examples:
///   mfsctl docs
///   mfsctl docs emergency
///   mfsctl docs quota
///   mfsctl docs volume full
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct DocsArgs {
    /// A page, PAGE#SECTION, a command, or search words
    pub page: Vec<String>,
}

/// Runs `mfsctl docs`: prints the page or section that best matches the given words, or the list of
/// pages if there are none.
pub fn run_docs(context: &CommandContext, args: &DocsArgs) -> Result<()> {
    if args.page.is_empty() {
        report::print_data(&format!(
            "{}\n\n`mfsctl docs NAME` prints one of them. `mfsctl docs WORDS` searches the manual.",
            format_page_list(PAGES.iter().copied())
        ));
        return Ok(());
    }

    let query = args.page.join(" ").trim().to_lowercase();
    let (name, mut text) = find_in_manual(&query).ok_or_else(|| no_answer_error(&query))?;
    if name != query {
        report::print_message(&format!("`mfsctl docs {name}` has more"));
        text = qualify_local_links(name, &text);
        if find_linked_section(&query).is_none() {
            text = add_related_sections(&query, text);
        }
    }

    let page =
        report::manual::render_manual_page(&text, report::table::terminal_width(), context.color);
    if context.is_json() || !report::pager::show_in_pager(&page) {
        report::print_data(&page);
    }
    Ok(())
}

/// Formats the name and the title of each page, one page on each line.
fn format_page_list<'a>(pages: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let line = |(name, text): (&str, &str)| {
        let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
        format!("  {name:<19}{title}")
    };
    pages.map(line).collect::<Vec<_>>().join("\n")
}

/// Builds the error for a query without a good answer. It lists the closest pages, or all pages if
/// none has any of the words.
fn no_answer_error(query: &str) -> Error {
    let related = SEARCH_INDEX.related_pages(query);
    let list = if related.is_empty() {
        format!("it has these pages:\n{}", format_page_list(PAGES.iter().copied()))
    } else {
        let names = related.into_iter().take(MAX_RELATED_PAGES);
        let pages = names.filter_map(|name| all_pages().find(|(other, _)| *other == name));
        format!("these pages come closest:\n{}", format_page_list(pages))
    };

    Error::input(format!("the manual has no good answer to {query:?}; {list}"))
        .hint("`mfsctl docs NAME` prints a page; or search with other words")
}

/// Renders a command and its subcommands as Markdown sections, each with the summary, the examples
/// and the first paragraph of details.
fn render_command_help(command: &clap::Command, parent_name: &str) -> String {
    let name = format!("{parent_name} {}", command.get_name());
    let description = command
        .get_long_about()
        .or(command.get_about())
        .map(ToString::to_string)
        .unwrap_or_default();
    let (description, examples) =
        description.split_once("Examples:\n").unwrap_or((&description, ""));
    let examples: String = examples.trim_end().lines().map(|line| format!("  {line}\n")).collect();
    let (about, details) =
        description.trim_end().split_once("\n\n").unwrap_or((description.trim_end(), ""));
    let details = details
        .split("\n\n")
        .find(|paragraph| !paragraph.starts_with("Exit status"))
        .unwrap_or_default();
    let subcommands: String =
        command.get_subcommands().map(|command| render_command_help(command, &name)).collect();
    format!("\n## {name}\n\n{about}\n\n{examples}\n{details}\n{subcommands}")
}

/// Adds pointers to up to four other sections that match `query`: those that score nearly as well
/// before `excerpt`, and the others after it.
fn add_related_sections(query: &str, excerpt: String) -> String {
    let command_for = |heading: &str| match heading.strip_prefix("mfsctl ") {
        Some(name) => format!("`mfsctl {name} --help`"),
        None => format!("`mfsctl docs {}`", search::heading_as_shell_words(heading)),
    };
    let others = SEARCH_INDEX
        .related_headings(query)
        .into_iter()
        .filter(|(_, heading)| !excerpt.contains(heading))
        .take(4);
    let (near, far): (Vec<_>, Vec<_>) = others.partition(|(is_near, _)| *is_near);
    let near: Vec<String> = near.into_iter().map(|(_, heading)| command_for(heading)).collect();
    let far: String =
        far.into_iter().map(|(_, heading)| format!("- {}\n", command_for(heading))).collect();
    let before = if near.is_empty() {
        String::new()
    } else {
        format!("Or do you mean {}?\n\n", near.join(", "))
    };
    let after = if far.is_empty() { String::new() } else { format!("\nSee also:\n\n{far}") };
    before + &excerpt + &after
}

/// Returns the page name and the text that best match `query`, or `None` if nothing does.
///
/// It tries, in order, a page of that name, `PAGE#SECTION`, a metric, the section about a command
/// of that name, a heading, the section about a command that the word is an alias for, and a
/// full-text search.
pub fn find_in_manual(query: &str) -> Option<(&'static str, String)> {
    let query = query.trim().to_lowercase();
    if query.is_empty() {
        return None;
    }

    let renamed_page = FORMER_PAGE_NAMES
        .iter()
        .find(|(_, names)| names.split(' ').any(|name| name == query))
        .map(|(page, _)| *page);
    let page = all_pages()
        .find(|(name, _)| *name == renamed_page.unwrap_or(&query))
        .map(|(name, text)| (name, text.to_owned()));
    let full_text_match = || SEARCH_INDEX.best_excerpt(&query);
    page.or_else(|| find_linked_section(&query))
        .or_else(|| find_metric(&query))
        .or_else(|| find_section_about_command(&query))
        .or_else(|| SEARCH_INDEX.find_by_heading(&query))
        .or_else(|| commands_for_synonym(&query).find_map(find_section_about_command))
        .or_else(full_text_match)
}

/// Returns the page name and the text, including subsections, to which a link of the form
/// `PAGE#SECTION` leads.
fn find_linked_section(link: &str) -> Option<(&'static str, String)> {
    let (page, anchor) = link.split_once('#')?;
    let (name, text) = PAGES.iter().find(|(name, _)| *name == page)?;
    let level = |section: &str| section.bytes().take_while(|byte| *byte == b'#').count();
    let mut sections = search::split_into_sections(text);
    let first = sections.find(|section| {
        heading_anchor(section.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']))
            == anchor
    })?;
    Some((
        name,
        [first]
            .into_iter()
            .chain(sections.take_while(|section| level(section) > level(first)))
            .collect(),
    ))
}

/// Returns the name of the metrics reference and its entry for `metric`.
fn find_metric(metric: &str) -> Option<(&'static str, String)> {
    let (name, text) = PAGES.iter().find(|(name, _)| *name == "metrics-reference")?;
    text.lines()
        .find(|line| line.split('`').nth(1) == Some(metric) && line.starts_with("- "))
        .map(|line| (*name, line.to_owned()))
}

/// Adds the page to links within a page, because an excerpt does not include their targets. Most of
/// the excerpt is from `main_page`.
fn qualify_local_links(main_page: &str, excerpt: &str) -> String {
    let qualify = |line: &str| {
        let sources = PAGES.iter().filter(|(_, text)| line.contains("](#") && text.contains(line));
        let page =
            sources.min_by_key(|(name, _)| *name != main_page).map_or(main_page, |(name, _)| name);
        line.replace("](#", &format!("]({page}.md#"))
    };
    excerpt.split_inclusive('\n').map(qualify).collect()
}

/// Returns the page name and the section that mention `mfsctl <command>` most. Examples count more
/// than prose, and most of all in the opening section of a page.
fn find_section_about_command(command: &str) -> Option<(&'static str, String)> {
    let invocation = format!("mfsctl {command}");
    let mentions_command = |text: &str| {
        text.split(&invocation).skip(1).any(|rest| !rest.starts_with(char::is_alphabetic))
    };
    let line_weight =
        |line: &str, is_page_start: bool| match line.to_lowercase().split("  #").next() {
            Some(code) if !mentions_command(code) => 0,
            _ if line.starts_with("    ") && is_page_start => 10,
            _ if line.starts_with("    ") => 3,
            _ => 1,
        };

    let page_sections = PAGES
        .iter()
        .filter(|(name, _)| {
            !OVERVIEW_PAGES.contains(name)
                && !UNSEARCHED_PAGES.contains(name)
                && !name.ends_with("-zh")
        })
        .flat_map(|(name, text)| {
            search::split_into_sections(text).map(move |section| (*name, section))
        });

    let weights = page_sections.map(|(name, section)| {
        (
            section.lines().map(|line| line_weight(line, section.starts_with("# "))).sum::<usize>(),
            (name, section),
        )
    });

    // On a tie, the first section wins.
    let best = weights
        .filter(|(weight, _)| *weight > 0)
        .reduce(|best, next| if next.0 > best.0 { next } else { best });
    best.map(|(_, (name, section))| (name, section.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_embedded() {
        let mut files = crate::archive::testing::sorted_file_names("docs".as_ref());
        files.retain(|f| f.ends_with(".md"));
        let mut carried: Vec<String> = PAGES.iter().map(|(name, _)| format!("{name}.md")).collect();
        carried.sort();
        assert_eq!(files, carried);
    }

    /// A link whose text is the name of its page is rendered as the command that prints that page.
    #[test]
    fn links_rendered_as_commands_follow_no_article() {
        for (name, text) in PAGES {
            let shown = report::manual::render_manual_page(text, None, false)
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ");
            assert!(
                !shown.contains(" a `mfsctl docs ") && !shown.contains(" the `mfsctl docs "),
                "{name}"
            );
        }
    }

    /// Every command, and every former name of a page, leads to a page.
    #[test]
    fn commands_and_former_page_names_find_a_page() {
        let root = crate::command::Cli::command();
        let lost: Vec<&str> = root
            .get_subcommands()
            .map(clap::Command::get_name)
            .filter(|name| *name != "man" && find_in_manual(name).is_none())
            .collect();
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
            let found: Vec<_> = names
                .split(' ')
                .map(|name| (name, find_in_manual(name).map(|(page, _)| page)))
                .collect();
            assert!(found.iter().all(|(_, found)| *found == Some(page)), "{page}: {found:?}");
        }
        assert!(find_in_manual("xyzzy").is_none() && find_in_manual(" ").is_none());
    }

    /// Pairs of a text that the result must contain, usually the start of a heading, and queries as
    /// operators type them.
    const SAMPLE_QUERIES: &[(&str, &[&str])] = &[
        (
            "# Your first cluster",
            &["what do I need", "how do I begin", "getting started", "how many servers"],
        ),
        ("# Adopt, try or remove a cluster", &["try it out", "uninstall"]),
        ("# The inventory", &["config file"]),
        ("`Permission denied (publickey …)`", &["Permission denied (publickey)"]),
        ("## Copies, limits", &["how many copies", "number of copies"]),
        ("## What mfsctl does to disks", &["will it wipe my disks?"]),
        ("# Systems and versions", &["which linux", "supported distributions"]),
        ("## Add new chunkservers", &["add a disk", "add a chunkserver"]),
        (
            "## A machine is dead",
            &["replace a dead server", "dead server", "replace a chunkserver"],
        ),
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
        ("`automatic failover is paused`", &["automatic failover is paused"]),
        ("`unreachable`", &["unreachable"]),
        ("## Somebody deleted files", &["recover a deleted file from the trash"]),
        ("## A disk of a chunkserver is failing", &["a disk is dying", "disk died"]),
        ("## Mounts of the clients", &["how do I mount the filesystem on my machine"]),
        ("# Install mfsctl", &["licence"]),
        ("| virtual IP", &["what is a virtual IP and which address do I pick"]),
        ("| chunkserver, chunk |", &["what is a chunkserver"]),
        ("| mfsctl", &["what is mfsctl"]),
        // Pasted messages, including their variable parts.
        (
            "`Transport endpoint",
            &["ls: cannot access '/mnt/mfs': Transport endpoint is not connected"],
        ),
        (
            "`chunkserver disconnected`",
            &["mfsmaster[7027]: chunkserver disconnected - ip: 10.0.0.14 / port: 9422"],
        ),
        (
            "`Read-only file system`",
            &["cp: cannot create regular file '/mnt/mfs/a': Read-only file system"],
        ),
        ("`mountpoint … is not empty`", &["fuse: mountpoint is not empty"]),
        // Typos, and wording that differs from the manual's.
        ("a chunkserver is away", &["chnukserver offline", "a storage server crashed"]),
        ("# Stop, restart, work on machines", &["reboot a server safely"]),
        (
            "### A machine outside the inventory",
            &["mount it on a machine that is not in the inventory"],
        ),
        ("## mfsctl disk remove", &["remove disk"]),
        ("误删了文件", &["误删了文件怎么恢复"]),
        ("## 主用 master 已宕机", &["主用宕机"]),
    ];

    #[test]
    fn sample_queries_find_the_expected_section() {
        let mut wrong = Vec::new();
        for (heading, questions) in SAMPLE_QUERIES {
            for question in *questions {
                let found = find_in_manual(question).map(|(_, text)| text).unwrap_or_default();
                wrong.extend((!found.contains(heading)).then(|| {
                    format!("{question}: not {heading:?} but {:?}", found.lines().next())
                }));
            }
        }

        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        assert!(add_related_sections("quota", String::new()).contains("`mfsctl quota get --help`"));
        // The apostrophe is dropped, because a shell would wait for the closing one.
        assert!(
            add_related_sections("replace master disk", String::new())
                .contains("`mfsctl docs Replace a masters disk`")
        );
        assert_eq!(
            find_in_manual("replace a masters disk").map(|(page, _)| page),
            Some("nodes-and-disks")
        );
    }

    #[test]
    fn a_row_of_a_procedure_is_not_shown_without_its_steps() {
        let (_, text) = find_in_manual("master died").unwrap();
        assert!(text.starts_with("## The active master is gone"), "{text}");
        assert!(text.contains("    mfsctl failover --force\n"), "{text}");
    }

    #[test]
    fn a_query_without_a_good_answer_lists_pages() {
        for (query, page) in [("banana master", "  masters "), ("xyzzy", "  emergency ")] {
            assert_eq!(find_in_manual(query), None, "{query}");
            let message = no_answer_error(query).message();
            assert!(message.starts_with("the manual has no good answer"), "{message}");
            assert!(message.contains(page), "{message}");
        }
    }

    #[test]
    fn every_link_is_printed_as_a_command_that_opens_its_section() {
        let link = regex::Regex::new(r"\]\(([a-z-]+)\.md(#[^)]+)\)").unwrap();
        for (name, text) in PAGES {
            for found in link.captures_iter(&qualify_local_links(name, text)) {
                assert_eq!(
                    find_linked_section(&format!("{}{}", &found[1], &found[2]))
                        .map(|(page, _)| page),
                    Some(&found[1]),
                    "{}",
                    &found[0]
                );
            }
        }

        let printed = report::manual::render_manual_page(
            &qualify_local_links("emergency", "[x](#quorum-lost)"),
            None,
            false,
        );
        assert_eq!(printed, "x (`mfsctl docs emergency#quorum-lost`)\n");
        assert!(find_in_manual("emergency#quorum-lost").unwrap().1.starts_with("## Quorum lost"));
        assert!(find_in_manual("mfs_master_up").unwrap().1.starts_with("- `mfs_master_up`"));
    }
}
