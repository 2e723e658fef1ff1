//! Tests the manual: links resolve, commands parse, examples are valid, and generated pages are
//! current. [`read_all_pages`] loads the pages.

mod advice;
mod audit;
mod chinese;
pub mod command;
mod command_reference;
mod keys;
mod node_files;
mod page;
mod paths;
mod plurals;
mod questions;
pub mod shown;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use clap::Parser;
use clap::error::ErrorKind;
use mfsctl::command::Cli;
use mfsctl::fact::capability::{self, Capability};
use mfsctl::inventory::daemon::{MooseFsDaemon, PROCESS_KEYS};
use mfsctl::inventory::{self, LoadEnvironment, SourceText};
use page::ParsedPage;

/// Parses the pages in `docs` and `docs/develop`, both READMEs, the changelog and the contributors'
/// guide.
fn read_all_pages() -> Vec<ParsedPage> {
    let directories = ["docs", "docs/develop"]
        .map(|directory| fs::read_dir(directory).unwrap().map(|e| e.unwrap().path()));
    let mut paths: Vec<PathBuf> = directories.into_iter().flatten().collect();
    paths.retain(|p| p.extension().is_some_and(|e| e == "md"));
    paths.extend(
        ["README.md", "README.zh-CN.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"]
            .map(PathBuf::from),
    );
    paths.sort();
    paths.iter().map(|path| ParsedPage::read(path)).collect()
}

/// Fails unless `problems` is empty. The message has their number, `summary`, and then one problem
/// a line.
fn assert_no_problems(problems: &[String], summary: &str) {
    assert!(problems.is_empty(), "{} {summary}:\n{}", problems.len(), problems.join("\n"));
}

/// The links are checked in the installed pages, where the source is not available.
#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let root = tempfile::tempdir().unwrap();
    let installed = Command::new("scripts/install-files")
        .arg(env!("CARGO_BIN_EXE_mfsctl"))
        .arg(root.path())
        .arg("/usr")
        .status();
    assert!(installed.unwrap().success());

    let mut problems = Vec::new();
    for page in read_all_pages()
        .iter()
        .map(|page| ParsedPage::read(&root.path().join("usr/share/doc/mfsctl").join(&page.path)))
    {
        for link in page.links.iter().filter(|l| !l.contains("://") && !l.starts_with("mailto:")) {
            let (file, anchor) =
                link.split_once('#').map_or((link.as_str(), None), |(f, a)| (f, Some(a)));
            let target = if file.is_empty() {
                page.path.clone()
            } else {
                page.path.parent().unwrap().join(file)
            };
            if !target.exists() {
                problems.push(format!("{}: {link}: no such file", page.path.display()));
            } else if let Some(anchor) = anchor
                && !ParsedPage::read(&target).anchors.iter().any(|a| a == anchor)
            {
                problems.push(format!("{}: {link}: no such heading", page.path.display()));
            }
        }
    }
    assert_no_problems(&problems, "links lead nowhere");
}

#[test]
fn every_page_is_linked_from_the_readme_or_for_contributors() {
    let entrances = ["README.md", "CONTRIBUTING.md"].map(|page| ParsedPage::read(Path::new(page)));
    let linked: BTreeSet<&str> = entrances
        .iter()
        .flat_map(|page| &page.links)
        .map(|l| l.split('#').next().unwrap())
        .collect();
    let missing: Vec<String> = read_all_pages()
        .iter()
        .map(|p| p.path.display().to_string())
        .filter(|p| p.starts_with("docs/"))
        .collect();
    assert_no_problems(
        &missing.into_iter().filter(|p| !linked.contains(p.as_str())).collect::<Vec<_>>(),
        "pages are not in README.md or CONTRIBUTING.md",
    );
}

/// Returns the first line of the error with which mfsctl rejects `argv`, or `None` if it parses.
/// With `is_partial`, required arguments may be missing.
fn command_line_error(argv: &[String], is_partial: bool) -> Option<String> {
    let error = Cli::try_parse_from(argv).err()?;
    let is_acceptable = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_partial,
        _ => false,
    };
    (!is_acceptable).then(|| error.to_string().lines().next().unwrap_or_default().to_owned())
}

/// Returns a flag in `argv` that is only a hidden alias of the command that `argv` names.
fn find_former_flag(argv: &[String]) -> Option<&String> {
    static ROOT: LazyLock<clap::Command> = LazyLock::new(<Cli as clap::CommandFactory>::command);
    let command = argv.iter().fold(&*ROOT, |at, word| at.find_subcommand(word).unwrap_or(at));
    let aliases: Vec<&str> =
        command.get_arguments().filter_map(clap::Arg::get_all_aliases).flatten().collect();
    argv.iter().find(|word| word.strip_prefix("--").is_some_and(|name| aliases.contains(&name)))
}

#[test]
fn every_command_in_the_manual_parses() {
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in read_all_pages() {
        let whole = page.commands.iter().map(|c| (c, false));
        for (text, partial) in whole.chain(page.inline.iter().map(|c| (c, true))) {
            for words in page::mfsctl_invocations(text) {
                checked_count += 1;
                problems.extend(
                    command_line_error(&words, partial)
                        .or_else(|| Some(format!("{} was renamed", find_former_flag(&words)?)))
                        .map(|reason| format!("{}: {text}: {reason}", page.path.display())),
                );
            }
        }
    }

    assert_no_problems(&problems, "commands do not parse");
    assert!(checked_count > 200, "only {checked_count} commands were found");
}

/// Returns the place and the text of each message of the program, and of each page.
fn program_texts_and_pages() -> impl Iterator<Item = (String, String)> {
    let program = shown::user_visible_texts()
        .into_iter()
        .map(|(file, line, text)| (format!("{}:{line}", file.display()), text));
    let pages = read_all_pages()
        .into_iter()
        .map(|page| (page.path.display().to_string(), fs::read_to_string(&page.path).unwrap()));
    program.chain(pages)
}

/// A text may name a command without its arguments, but not where it tells the reader to run it.
#[test]
fn every_command_to_run_has_its_required_arguments() {
    let instruction = regex::Regex::new(r"\b[Rr]un `(mfsctl [^`{…]+)`").unwrap();

    let mut problems = Vec::new();
    let mut checked_count = 0;
    for (place, text) in program_texts_and_pages() {
        for found in instruction.captures_iter(&text) {
            checked_count += 1;
            let lacks_argument = page::mfsctl_invocations(&found[1])
                .into_iter()
                .filter_map(|words| Cli::try_parse_from(words).err())
                .any(|error| error.kind() == ErrorKind::MissingRequiredArgument);
            problems.extend(lacks_argument.then(|| format!("{place}: {}", &found[1])));
        }
    }

    assert_no_problems(&problems, "commands lack a required argument");
    assert!(checked_count > 100, "only {checked_count} commands were found");
}

/// An operator who counts on a confirmation prompt that never comes loses data.
#[test]
fn prompts_that_yes_does_not_cover_are_in_the_help_too() {
    let help_mentions_prompt = |mut words: Vec<String>| {
        words.push("--help".to_owned());
        let help =
            Cli::try_parse_from(words).err().map(|error| error.to_string()).unwrap_or_default();
        help.split_whitespace().collect::<Vec<_>>().join(" ").contains("never covers")
    };
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in read_all_pages() {
        if fs::read_to_string(&page.path).unwrap().contains("`--yes` does not cover") {
            checked_count += 1;
            let is_in_help = page
                .commands
                .iter()
                .flat_map(|line| page::mfsctl_invocations(line))
                .any(help_mentions_prompt);
            problems.extend((!is_in_help).then(|| page.path.display().to_string()));
        }
    }

    assert_no_problems(&problems, "pages promise a question that `--yes` answers");
    assert!(checked_count > 1, "only {checked_count} pages were found");
}

/// Every command and flag in help texts and hints must exist. Placeholders are replaced with a
/// value first.
#[test]
fn every_command_in_help_and_hints_exists() {
    let mut problems = Vec::new();
    let mut checked_count = 0;
    let placeholder = regex::Regex::new(r"\{[^}]*\}|…|\.\.\.").unwrap();
    let mut check = |from: String, text: &str| {
        let text = text.replace("\\\n", " ").replace(';', " ;");
        for words in page::mfsctl_invocations(&placeholder.replace_all(&text, "1"))
            .into_iter()
            .filter(|words| words[1] != "1")
        {
            checked_count += 1;
            let former = find_former_flag(&words);
            problems.extend(former.map(|flag| format!("{from}: {text}: {flag} was renamed")));

            // A placeholder has no valid value, so only unknown commands and flags count.
            let error = Cli::try_parse_from(&words).err().map(|e| (e.kind(), e.to_string()));
            let unknown = error.filter(|(kind, _)| {
                matches!(kind, ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument)
            });
            problems.extend(unknown.map(|(_, reason)| {
                format!("{from}: {text}: {}", reason.lines().next().unwrap_or_default())
            }));
        }
    };

    let code = regex::Regex::new("`(mfsctl [^`]+)`").unwrap();
    let texts = shown::user_visible_texts();
    assert!(texts.len() > 10_000, "only {} texts were found", texts.len());
    for (file, line, text) in texts {
        code.captures_iter(&text).for_each(|c| check(format!("{}:{line}", file.display()), &c[1]));
    }

    let mut open = vec![<Cli as clap::CommandFactory>::command()];
    while let Some(command) = open.pop() {
        let help = command.get_long_about().map(ToString::to_string).unwrap_or_default();
        help.lines()
            .filter_map(|l| l.strip_prefix("  mfsctl "))
            .for_each(|l| check(format!("help of {}", command.get_name()), &format!("mfsctl {l}")));
        open.extend(command.get_subcommands().cloned());
    }

    assert_no_problems(&problems, "commands do not exist");
    assert!(checked_count > 300, "only {checked_count} commands were found");
}

/// Covers the values that clap does not validate: the stages of `provision`, and the skippable
/// checks, which the help of `--accept` lists.
#[test]
fn every_stage_and_check_named_in_a_text_exists() {
    let stages: BTreeSet<String> = mfsctl::playbook::load_embedded_playbook("provision")
        .unwrap()
        .stages
        .into_iter()
        .map(|stage| stage.id)
        .collect();
    let mut checks = String::new();
    let mut open = vec![<Cli as clap::CommandFactory>::command()];
    while let Some(command) = open.pop() {
        let accept = command.get_arguments().filter(|arg| arg.get_id() == "accept");
        accept.filter_map(|arg| arg.get_help()).for_each(|help| checks += &help.to_string());
        open.extend(command.get_subcommands().cloned());
    }

    let named = regex::Regex::new("--(only|skip|accept) ([a-z]+(?:[,-][a-z]+)*)").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;

    for (place, text) in program_texts_and_pages() {
        for option in named.captures_iter(&text) {
            checked_count += 1;
            let exists = |name: &str| {
                if &option[1] == "accept" { checks.contains(name) } else { stages.contains(name) }
            };
            problems.extend(
                option[2]
                    .split(',')
                    .filter(|name| !exists(name))
                    .map(|name| format!("{place}: {}: {name}", &option[0])),
            );
        }
    }

    assert_no_problems(&problems, "stages or checks do not exist");
    assert!(checked_count > 50, "only {checked_count} were found");
}

/// The node program must know every subcommand that a page passes to it.
#[test]
fn every_node_command_in_the_manual_exists() {
    let calls = regex::Regex::new(r"\b(mfs-ha|mfs-alert) ([a-z][a-z-]*)").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in read_all_pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        for call in calls.captures_iter(&text) {
            checked_count += 1;
            let (main, known) = if &call[1] == "mfs-alert" {
                ("crates/node/src/tools/alerts.rs", format!(r#"\("{}", AlertCommand::"#, &call[2]))
            } else {
                (
                    "crates/node/src/command_line/usage.txt",
                    format!(r"(?m)^  (?:[a-z-]+ \| )?{}(?: |$)", &call[2]),
                )
            };
            let main = fs::read_to_string(main).unwrap();
            let known = regex::Regex::new(&known).unwrap();
            if !known.is_match(&main) {
                problems.push(format!("{}: {}", page.path.display(), &call[0]));
            }
        }
    }

    assert_no_problems(&problems, "commands for the nodes do not exist");
    assert!(checked_count > 25, "only {checked_count} commands were found");
}

/// `mfsctl docs` prints these lines in a terminal, where a comment must not wrap under the
/// commands.
#[test]
fn commands_with_comments_fit_into_eighty_columns() {
    let line = regex::Regex::new(r"(?m)^    [a-z].* # .*$").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in read_all_pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        let lines: Vec<&str> = line.find_iter(&text).map(|l| l.as_str()).collect();
        checked_count += lines.len();
        problems.extend(
            lines
                .iter()
                .filter(|l| l.chars().count() > 80)
                .map(|l| format!("{}: {l}", page.path.display())),
        );
    }

    assert_no_problems(&problems, "lines are too long");
    assert!(checked_count > 50, "only {checked_count} lines were found");
}

/// A code block is an inventory fragment if it begins with a bare key, or with a key and a bracket.
/// Each is applied as an overlay to the minimal inventory.
#[test]
fn inventory_examples_in_the_manual_are_valid() {
    // The clients that the examples refer to.
    let clients = "  node7: {address: 172.16.0.12, roles: [client]}\n  node8: {address: \
                   172.16.0.13, roles: [client]}\n";
    let smallest = fs::read_to_string("inventory/minimal.yaml").unwrap() + clients;
    let base = SourceText { name: "inventory/minimal.yaml".to_owned(), text: smallest };
    let around = LoadEnvironment {
        base: Path::new(""),
        home: None,
        secret_resolver: None,
        readable_file: None,
    };

    let block =
        regex::Regex::new(r"(?m)^\n( {4,}[a-z_]+:(?: +[#{\[].*)?\n(?: {4,}.*\n)*)").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in read_all_pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        let examples = block.captures_iter(&text).map(|c| c.get(1).unwrap());
        // That example is a configuration of Prometheus.
        for example in examples.filter(|e| !e.as_str().trim_start().starts_with("scrape_configs:"))
        {
            checked_count += 1;
            // The padding makes errors name the line of the page.
            let above = "\n".repeat(text[..example.start()].lines().count());
            let part = SourceText {
                name: page.path.display().to_string(),
                text: above + example.as_str(),
            };
            let diagnostics = inventory::parse_inventory(&[base.clone(), part], &around)
                .err()
                .unwrap_or_default();
            problems.extend(diagnostics.iter().filter(|d| !d.warning).map(ToString::to_string));
        }
    }

    assert_no_problems(&problems, "mistakes are in examples of the inventory");
    assert!(checked_count > 12, "only {checked_count} examples were found");
}

/// cron looks for programs in /usr/bin and /bin only.
#[test]
fn the_cron_line_uses_an_absolute_path() {
    let page = fs::read_to_string("docs/backup.md").unwrap();
    let line = page.lines().find_map(|l| l.split_once("* * * *  root  ")).unwrap().1;
    let words = shlex::split(line).unwrap();
    assert!(words[0].starts_with('/'), "{line}");
    assert_eq!(command_line_error(&words, false), None);
}

/// Covers the README's table of questions, as far as they are tasks. Reference pages may begin with
/// a table instead.
#[test]
fn each_task_of_the_readme_is_answered_by_a_command_at_the_top() {
    let readme = fs::read_to_string("README.md").unwrap();
    let rows = readme
        .lines()
        .skip_while(|l| !l.starts_with("| **Start**"))
        .take_while(|l| !l.starts_with("| **Look-up**"));
    let command = regex::Regex::new(r"(?m)^    (mfsctl|make|mfs-ha) |`mfsctl [a-z]").unwrap();
    let link = regex::Regex::new(r"\]\((docs/[a-z-]+\.md)").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;

    for row in rows {
        let page = &link.captures(row).unwrap()[1];
        checked_count += 1;
        if !command.is_match(
            &fs::read_to_string(page).unwrap().lines().take(10).collect::<Vec<_>>().join("\n"),
        ) {
            problems.push(format!("{row}: no command in the first ten lines"));
        }
    }

    assert_no_problems(&problems, "questions have no quick answer");
    assert!(checked_count > 10, "only {checked_count} questions were found");
}

#[test]
fn both_readmes_show_the_same_commands() {
    let [english, chinese] =
        ["README.md", "README.zh-CN.md"].map(|p| ParsedPage::read(Path::new(p)).commands);
    assert!(english.len() > 8, "{english:?}");
    assert_eq!(english, chinese);
}

/// Messages that the pages explain, but that mfsctl only passes on from other programs.
const THIRD_PARTY_MESSAGES: &[&str] = &["unknown section found", "Your password has expired"];

/// A reader searches a page for the text on the screen. Numbers and names may differ, but the words
/// must match.
#[test]
fn messages_explained_in_the_manual_exist_in_the_source() {
    let texts: Vec<String> =
        shown::user_visible_texts().into_iter().map(|(_, _, text)| text).collect();
    let printed = texts.join("\n");
    let varies = regex::Regex::new(r"…|: |\b\d+\b|\b[A-Z]\b|\bHOST\b").unwrap();
    let code = regex::Regex::new("`([^`]+)`").unwrap();
    let mut problems = Vec::new();
    let mut checked_count = 0;
    for page in ["docs/emergency.md", "docs/backup.md"] {
        let text = fs::read_to_string(page).unwrap();
        let mut explains = false;
        for line in text.lines() {
            explains = line.starts_with("| message |") || explains && line.starts_with('|');
            let first = line.split(" | ").next().unwrap_or_default();
            let messages = code
                .captures_iter(first)
                .filter(|m| explains && !THIRD_PARTY_MESSAGES.contains(&&m[1]));
            for message in messages.map(|m| m[1].to_owned()) {
                checked_count += 1;
                let words = varies.split(&message).map(str::trim).filter(|part| part.contains(' '));
                problems.extend(
                    words
                        .filter(|part| !printed.contains(part))
                        .map(|part| format!("{page}: {message}: \"{part}\"")),
                );
            }
        }
    }

    assert_no_problems(&problems, "messages are explained that nothing prints");
    assert!(checked_count > 30, "only {checked_count} messages were found");
}

/// Nothing uses these mechanisms before an emergency, so no finding reports that they are broken.
#[test]
fn the_monthly_checklist_has_every_manual_test() {
    let page = fs::read_to_string("docs/planned-work.md").unwrap();
    let list =
        page.split("\n## ").find(|part| part.starts_with("Once a month\n")).unwrap_or_default();
    let trials = [
        "`drbdadm verify mfs`",
        "`mfsctl notify test`",
        "`mfsctl drill`",
        "(backup.md#test-the-backups)",
    ];
    let missing = trials.into_iter().filter(|trial| !list.contains(*trial)).map(str::to_owned);
    assert_no_problems(&missing.collect::<Vec<_>>(), "trials are not in docs/planned-work.md");
}

/// A restart of the master pauses all clients for a moment, so operators want to know in advance.
#[test]
fn settings_that_need_a_restart_are_named() {
    let page = fs::read_to_string("docs/inventory.md").unwrap();
    let free = PROCESS_KEYS
        .split_whitespace()
        .filter(|key| MooseFsDaemon::Master.managed_setting_hint(key).is_none());
    let missing: Vec<String> =
        free.filter(|key| !page.contains(&format!("`{key}`"))).map(str::to_owned).collect();
    assert_no_problems(&missing, "settings are not in docs/inventory.md");
}

/// Returns whether `mfsctl docs QUERY` opens a page of that name, the section about a command, or a
/// section with those words in its heading.
fn is_manual_topic(query: &str) -> bool {
    let heading = |part: &str| part.lines().next().unwrap_or_default().to_lowercase();
    let is_command = || <Cli as clap::CommandFactory>::command().find_subcommand(query).is_some();
    let topic =
        query.split_once('#').map_or(query.to_owned(), |(_, anchor)| anchor.replace('-', " "));
    let has_matching_heading =
        |part: &str| topic.split(' ').all(|word| heading(part).contains(word));
    mfsctl::command::docs::find_in_manual(query)
        .is_some_and(|(name, part)| name == query || is_command() || has_matching_heading(&part))
}

/// Covers user-visible texts and comments: each page that they name exists, and each topic that
/// they look up is in a heading.
#[test]
fn pages_and_topics_named_in_the_source_exist() {
    let name = regex::Regex::new(r#"docs/([a-z0-9/-]+)\.md|`mfsctl docs ([^`A-Z\\"{]+)"#).unwrap();
    let comment_line_break = regex::Regex::new(r"\n *//[/!]? ").unwrap();
    let mut problems = Vec::new();
    let mut files = Vec::new();
    for root in ["src", "crates", "playbooks", "scripts", "bench", "inventory", "monitoring"] {
        page::collect_files(Path::new(root), &mut files);
    }

    files.push(PathBuf::from("Makefile"));
    for file in files {
        let Ok(text) = fs::read_to_string(&file) else { continue };
        let text = shown::join_continued_lines(&text);
        let text = comment_line_break.replace_all(&text, " ");

        let is_there = |n: &regex::Captures| match n.get(2) {
            Some(words) => is_manual_topic(words.as_str()),
            None => Path::new("docs").join(&n[1]).with_extension("md").exists(),
        };
        for named in name.captures_iter(&text).filter(|n| !is_there(n)) {
            problems.push(format!("{}: {}", file.display(), &named[0]));
        }
    }
    assert_no_problems(&problems, "places in the manual are named that do not exist");
}

/// Asserts that the text between the `marker` comments of a page equals `expected`. With
/// `UPDATE_DOCS` set, it rewrites that text instead.
fn assert_generated_section_is_current(path: &str, marker: &str, expected: &str) {
    let page = fs::read_to_string(path).unwrap();
    let begin = format!("<!-- {marker} -->\n");
    let end = format!("<!-- end of {marker} -->");
    let (head, rest) = page.split_once(&begin).unwrap();
    let (written, tail) = rest.split_once(&end).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(path, format!("{head}{begin}{expected}{end}{tail}")).unwrap();
        return;
    }
    assert!(
        written == expected,
        "{path} is not current: run `UPDATE_DOCS=1 cargo test --test integration -- is_current \
         are_current`"
    );
}

#[test]
fn the_keys_of_the_inventory_are_current() {
    assert_generated_section_is_current(
        "docs/inventory-keys.md",
        "keys",
        &keys::render_keys_page(),
    );
}

#[test]
fn the_command_reference_is_current() {
    assert_generated_section_is_current(
        "docs/command-reference.md",
        "commands",
        &command_reference::render_command_reference(),
    );
}

#[test]
fn the_table_of_version_capabilities_is_current() {
    let row = |c: &&Capability| {
        format!("| {} | {} | {} | {} |\n", c.program.display_name(), c.since, c.can, c.without)
    };
    let rows: String = capability::ALL.iter().map(row).collect();
    assert_generated_section_is_current(
        "docs/systems.md",
        "versions",
        &format!("\n| program | since | it can | before |\n|---|---|---|---|\n{rows}\n"),
    );
}
