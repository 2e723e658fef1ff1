//! The manual: links lead somewhere, commands parse, sentences are short, generated pages are current.

#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "docs/advice.rs"]
mod advice;
#[path = "docs/chinese.rs"]
mod chinese;
#[path = "docs/keys.rs"]
mod keys;
#[path = "docs/page.rs"]
mod page;
#[path = "docs/questions.rs"]
mod questions;
#[path = "docs/shown.rs"]
mod shown;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Parser;
use clap::error::ErrorKind;
use mfsctl::command::Cli;
use mfsctl::fact::capability::{self, Capability};
use mfsctl::inventory::daemon::{Daemon, RUNTIME};
use mfsctl::inventory::{self, Surroundings, Text};

use page::Page;

/// Pages written from the program: their sentences are those of the catalogue and of the keys.
const GENERATED: &[&str] = &["docs/findings.md", "docs/inventory-keys.md"];

fn pages() -> Vec<Page> {
    let folders = ["docs", "docs/develop"].map(|folder| fs::read_dir(folder).unwrap().map(|e| e.unwrap().path()));
    let mut paths: Vec<PathBuf> = folders.into_iter().flatten().collect();
    paths.retain(|p| p.extension().is_some_and(|e| e == "md"));
    paths.extend(["README.md", "README.zh-CN.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(PathBuf::from));
    paths.sort();
    paths.iter().map(|path| Page::read(path)).collect()
}

fn none(wrong: &[String], what: &str) {
    assert!(wrong.is_empty(), "{} {what}:\n{}", wrong.len(), wrong.join("\n"));
}

/// Also where the pages are installed, without the source.
#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let root = tempfile::tempdir().unwrap();
    let installed = Command::new("scripts/install-files").arg(env!("CARGO_BIN_EXE_mfsctl")).arg(root.path()).arg("/usr").status();
    assert!(installed.unwrap().success());
    let mut wrong = Vec::new();
    for page in pages().iter().map(|page| Page::read(&root.path().join("usr/share/doc/mfsctl").join(&page.path))) {
        for link in page.links.iter().filter(|l| !l.contains("://") && !l.starts_with("mailto:")) {
            let (file, anchor) = link.split_once('#').map_or((link.as_str(), None), |(f, a)| (f, Some(a)));
            let target = if file.is_empty() { page.path.clone() } else { page.path.parent().unwrap().join(file) };
            if !target.exists() {
                wrong.push(format!("{}: {link}: no such file", page.path.display()));
            } else if let Some(anchor) = anchor
                && !Page::read(&target).anchors.iter().any(|a| a == anchor)
            {
                wrong.push(format!("{}: {link}: no such heading", page.path.display()));
            }
        }
    }
    none(&wrong, "links lead nowhere");
}

#[test]
fn every_page_is_linked_from_the_readme_or_for_contributors() {
    let entrances = ["README.md", "CONTRIBUTING.md"].map(|page| Page::read(Path::new(page)));
    let linked: BTreeSet<&str> = entrances.iter().flat_map(|page| &page.links).map(|l| l.split('#').next().unwrap()).collect();
    let missing: Vec<String> = pages().iter().map(|p| p.path.display().to_string()).filter(|p| p.starts_with("docs/")).collect();
    none(
        &missing.into_iter().filter(|p| !linked.contains(p.as_str())).collect::<Vec<_>>(),
        "pages are not in README.md or CONTRIBUTING.md",
    );
}

/// What a command line of mfsctl is refused for; `partial` ones may leave required words out.
fn refused(words: &[String], partial: bool) -> Option<String> {
    let error = Cli::try_parse_from(words).err()?;
    let fine = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument | ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => partial,
        _ => false,
    };
    (!fine).then(|| error.to_string().lines().next().unwrap_or_default().to_owned())
}

#[test]
fn every_command_shown_is_one() {
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in pages() {
        let whole = page.commands.iter().map(|c| (c, false));
        for (text, partial) in whole.chain(page.inline.iter().map(|c| (c, true))) {
            for words in page::mfsctl(text) {
                seen += 1;
                wrong.extend(refused(&words, partial).map(|why| format!("{}: {text}: {why}", page.path.display())));
            }
        }
    }
    none(&wrong, "commands do not parse");
    assert!(seen > 200, "only {seen} commands were found");
}

/// Whoever waits for a question that is not asked loses data.
#[test]
fn what_yes_does_not_cover_is_in_the_help_too() {
    let asks = |mut words: Vec<String>| {
        words.push("--help".to_owned());
        let help = Cli::try_parse_from(words).err().map(|error| error.to_string()).unwrap_or_default();
        help.split_whitespace().collect::<Vec<_>>().join(" ").contains("never covers")
    };
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in pages() {
        if fs::read_to_string(&page.path).unwrap().contains("`--yes` does not cover") {
            seen += 1;
            let is_so = page.commands.iter().flat_map(|line| page::mfsctl(line)).any(asks);
            wrong.extend((!is_so).then(|| page.path.display().to_string()));
        }
    }
    none(&wrong, "pages promise a question that `--yes` answers");
    assert!(seen > 1, "only {seen} pages were found");
}

/// Help and hints: with words in the place of placeholders, every command and flag is there.
#[test]
fn every_command_that_the_program_names_is_one() {
    let (mut wrong, mut seen) = (Vec::new(), 0);
    let placeholder = regex::Regex::new(r"\{[^}]*\}|…|\.\.\.").unwrap();
    let mut check = |from: String, text: &str| {
        let text = text.replace("\\\n", " ").replace(';', " ;");
        for words in page::mfsctl(&placeholder.replace_all(&text, "1")).into_iter().filter(|words| words[1] != "1") {
            seen += 1;
            // A placeholder has no value that fits.
            let error = Cli::try_parse_from(&words).err().map(|e| (e.kind(), e.to_string()));
            let unknown = error.filter(|(kind, _)| matches!(kind, ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument));
            wrong.extend(unknown.map(|(_, why)| format!("{from}: {text}: {}", why.lines().next().unwrap_or_default())));
        }
    };
    let code = regex::Regex::new("`(mfsctl [^`]+)`").unwrap();
    for (file, line, text) in shown::texts() {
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
    none(&wrong, "commands do not exist");
    assert!(seen > 300, "only {seen} commands were found");
}

/// What no parser knows: stages of `provision`, and checks that may fail, which are in the help of `--accept`.
#[test]
fn every_stage_and_check_that_a_text_names_is_one() {
    let stages: BTreeSet<String> = mfsctl::playbook::embedded("provision").unwrap().stages.into_iter().map(|stage| stage.id).collect();
    let (mut checks, mut open) = (String::new(), vec![<Cli as clap::CommandFactory>::command()]);
    while let Some(command) = open.pop() {
        let accept = command.get_arguments().filter(|arg| arg.get_id() == "accept");
        accept.filter_map(|arg| arg.get_help()).for_each(|help| checks += &help.to_string());
        open.extend(command.get_subcommands().cloned());
    }
    let named = regex::Regex::new("--(only|skip|accept) ([a-z]+(?:[,-][a-z]+)*)").unwrap();
    let program = shown::texts().into_iter().map(|(file, line, text)| (format!("{}:{line}", file.display()), text));
    let pages = pages().into_iter().map(|page| (page.path.display().to_string(), fs::read_to_string(&page.path).unwrap()));
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for (place, text) in program.chain(pages) {
        for option in named.captures_iter(&text) {
            seen += 1;
            let is_one = |name: &str| if &option[1] == "accept" { checks.contains(name) } else { stages.contains(name) };
            wrong.extend(option[2].split(',').filter(|name| !is_one(name)).map(|name| format!("{place}: {}: {name}", &option[0])));
        }
    }
    none(&wrong, "stages or checks do not exist");
    assert!(seen > 50, "only {seen} were found");
}

/// The same for the program on the nodes: it knows each word that a page gives it.
#[test]
fn every_command_for_the_nodes_is_one() {
    let calls = regex::Regex::new(r"\b(mfs-ha|mfs-alert) ([a-z][a-z-]*)").unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        for call in calls.captures_iter(&text) {
            seen += 1;
            let (main, known) = if &call[1] == "mfs-alert" {
                ("crates/node/src/alerts/mod.rs", format!("\"{}\" => ", &call[2]))
            } else {
                ("crates/node/src/commands/usage.txt", format!(r"(?m)^  (?:[a-z-]+ \| )?{}(?: |$)", &call[2]))
            };
            let (main, known) = (fs::read_to_string(main).unwrap(), regex::Regex::new(&known).unwrap());
            if !known.is_match(&main) {
                wrong.push(format!("{}: {}", page.path.display(), &call[0]));
            }
        }
    }
    none(&wrong, "commands for the nodes do not exist");
    assert!(seen > 25, "only {seen} commands were found");
}

/// `mfsctl docs` prints them in a terminal: what a comment says must not wrap under the commands.
#[test]
fn commands_with_comments_fit_into_eighty_columns() {
    let line = regex::Regex::new(r"(?m)^    [a-z].* # .*$").unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        let lines: Vec<&str> = line.find_iter(&text).map(|l| l.as_str()).collect();
        seen += lines.len();
        wrong.extend(lines.iter().filter(|l| l.chars().count() > 80).map(|l| format!("{}: {l}", page.path.display())));
    }
    none(&wrong, "lines are too long");
    assert!(seen > 50, "only {seen} lines were found");
}

/// A block that begins with a key alone, or with a key and a bracket, is a part of an inventory: it is laid over the smallest one.
#[test]
fn examples_of_the_inventory_can_be_read() {
    // Clients that examples name.
    let clients = "  node7: {address: 172.16.0.12, roles: [client]}\n  node8: {address: 172.16.0.13, roles: [client]}\n";
    let smallest = fs::read_to_string("inventory/minimal.yaml").unwrap() + clients;
    let base = Text { name: "inventory/minimal.yaml".to_owned(), text: smallest };
    let around = Surroundings { base: Path::new(""), home: None, workstation: None, readable_file: None };
    let block = regex::Regex::new(r"(?m)^\n( {4,}[a-z_]+:(?: +[#{\[].*)?\n(?: {4,}.*\n)*)").unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in pages() {
        let text = fs::read_to_string(&page.path).unwrap();
        let examples = block.captures_iter(&text).map(|c| c.get(1).unwrap());
        // That one is for Prometheus.
        for example in examples.filter(|e| !e.as_str().trim_start().starts_with("scrape_configs:")) {
            seen += 1;
            // Errors then name the line of the page.
            let above = "\n".repeat(text[..example.start()].lines().count());
            let part = Text { name: page.path.display().to_string(), text: above + example.as_str() };
            let told = inventory::parse(&[base.clone(), part], &around).err().unwrap_or_default();
            wrong.extend(told.iter().filter(|d| !d.warning).map(ToString::to_string));
        }
    }
    none(&wrong, "mistakes are in examples of the inventory");
    assert!(seen > 12, "only {seen} examples were found");
}

/// cron looks for programs in /usr/bin and /bin only.
#[test]
fn the_line_for_cron_names_the_whole_path() {
    let page = fs::read_to_string("docs/backup.md").unwrap();
    let line = page.lines().find_map(|l| l.split_once("* * * *  root  ")).unwrap().1;
    let words = shlex::split(line).unwrap();
    assert!(words[0].starts_with('/'), "{line}");
    assert_eq!(refused(&words, false), None);
}

/// cron sends by mail whatever a job prints. Here mfsctl and jq are stand-ins.
#[test]
fn the_hourly_snapshots_send_mail_only_about_problems() {
    let page = fs::read_to_string("docs/files.md").unwrap();
    let lines = page.lines().skip_while(|l| *l != "    #!/bin/sh").map_while(|l| l.strip_prefix("    "));
    let script = lines.collect::<Vec<_>>().join("\n").replace("PATH=", "PATH=$PWD:");
    let dir = tempfile::tempdir().unwrap();
    let printed = |status: u8| {
        let programs = format!(
            r#"cat >mfsctl <<'END'
#!/bin/sh
echo "mfsctl $*" >>calls
[ "$2" != list ] || exec seq -f '/.snapshots/business1-2026-11-24-%06.0f' 169
echo "$2: words" >&2
exit {status}
END
printf '#!/bin/sh\nexec cat\n' >jq
chmod +x mfsctl jq
"#
        );
        let output = Command::new("sh").args(["-c", &(programs + &script)]).current_dir(dir.path()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert_eq!(printed(0), "");
    assert_eq!(printed(3), "create: words\nremove: words\n");
    let calls = fs::read_to_string(dir.path().join("calls")).unwrap();
    assert!(calls.ends_with("mfsctl snapshot remove --yes /.snapshots/business1-2026-11-24-000001\n"), "{calls}");
    for call in calls.lines() {
        assert_eq!(refused(&shlex::split(call).unwrap(), false), None, "{call}");
    }
}

/// The README's own table of questions: those of somebody who has to do something now. Look-up pages may begin with a table.
#[test]
fn each_task_of_the_readme_is_answered_by_a_command_at_the_top() {
    let readme = fs::read_to_string("README.md").unwrap();
    let rows = readme.lines().skip_while(|l| !l.starts_with("| **Start**")).take_while(|l| !l.starts_with("| **Look-up**"));
    let command = regex::Regex::new(r"(?m)^    (mfsctl|make|mfs-ha) |`mfsctl [a-z]").unwrap();
    let link = regex::Regex::new(r"\]\((docs/[a-z-]+\.md)").unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for row in rows {
        let page = &link.captures(row).unwrap()[1];
        seen += 1;
        if !command.is_match(&fs::read_to_string(page).unwrap().lines().take(10).collect::<Vec<_>>().join("\n")) {
            wrong.push(format!("{row}: no command in the first ten lines"));
        }
    }
    none(&wrong, "questions have no quick answer");
    assert!(seen > 10, "only {seen} questions were found");
}

#[test]
fn both_readmes_show_the_same_commands() {
    let [english, chinese] = ["README.md", "README.zh-CN.md"].map(|p| Page::read(Path::new(p)).commands);
    assert!(english.len() > 8, "{english:?}");
    assert_eq!(english, chinese);
}

/// Messages that pages explain, where mfsctl passes on those of others.
const OF_OTHERS: &[&str] = &["unknown section found", "Your password has expired"];

/// A reader searches a page for what is on the screen: numbers and names in it differ, the words may not.
#[test]
fn messages_that_pages_explain_are_printed() {
    let texts: Vec<String> = shown::texts().into_iter().map(|(_, _, text)| text).collect();
    let printed = regex::Regex::new(r"\\\n\s*").unwrap().replace_all(&texts.join("\n"), "").into_owned();
    let varies = regex::Regex::new(r"…|: |\b\d+\b|\b[A-Z]\b|\bHOST\b").unwrap();
    let code = regex::Regex::new("`([^`]+)`").unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for page in ["docs/emergency.md", "docs/backup.md"] {
        let text = fs::read_to_string(page).unwrap();
        let mut explains = false;
        for line in text.lines() {
            explains = line.starts_with("| message |") || explains && line.starts_with('|');
            let first = line.split(" | ").next().unwrap_or_default();
            let messages = code.captures_iter(first).filter(|m| explains && !OF_OTHERS.contains(&&m[1]));
            for message in messages.map(|m| m[1].to_owned()) {
                seen += 1;
                let words = varies.split(&message).map(str::trim).filter(|part| part.contains(' '));
                wrong.extend(words.filter(|part| !printed.contains(part)).map(|part| format!("{page}: {message}: \"{part}\"")));
            }
        }
    }
    none(&wrong, "messages are explained that nothing prints");
    assert!(seen > 30, "only {seen} messages were found");
}

/// Nothing uses these until the night in which they are needed, so no finding tells that they are broken.
#[test]
fn what_only_a_trial_finds_is_on_one_list() {
    let page = fs::read_to_string("docs/planned-work.md").unwrap();
    let list = page.split("\n## ").find(|part| part.starts_with("Once a month\n")).unwrap_or_default();
    let trials = ["`drbdadm verify mfs`", "`mfsctl notify test`", "`mfsctl drill`", "(backup.md#test-the-backups)"];
    let missing = trials.into_iter().filter(|trial| !list.contains(*trial)).map(str::to_owned);
    none(&missing.collect::<Vec<_>>(), "trials are not in docs/planned-work.md");
}

/// A restart of the master stops all clients for a moment: people want to know before.
#[test]
fn settings_that_need_a_restart_are_named() {
    let page = fs::read_to_string("docs/inventory.md").unwrap();
    let free = RUNTIME.split_whitespace().filter(|key| Daemon::Master.instead(key).is_none());
    let missing: Vec<String> = free.filter(|key| !page.contains(&format!("`{key}`"))).map(str::to_owned).collect();
    none(&missing, "settings are not in docs/inventory.md");
}

/// Whether these words open a page, the part about a command, or the part with that heading.
fn leads(words: &str) -> bool {
    let heading = |part: &str| part.lines().next().unwrap_or_default().to_lowercase();
    let is_command = || <Cli as clap::CommandFactory>::command().find_subcommand(words).is_some();
    let says = |part: &str| words.split(' ').all(|word| heading(part).contains(word));
    mfsctl::command::docs::find(words).is_some_and(|(name, part)| name == words || is_command() || says(&part))
}

/// Texts that users see, and comments: a page they name is there, and what they look up is in a heading.
#[test]
fn pages_named_by_the_program_are_there() {
    let name = regex::Regex::new(r#"docs/([a-z0-9/-]+)\.md|`mfsctl docs ([^`A-Z\\"{]+)"#).unwrap();
    let (mut wrong, mut files) = (Vec::new(), Vec::new());
    for root in ["src", "crates", "playbooks", "scripts", "inventory", "monitoring"] {
        page::files(Path::new(root), &mut files);
    }
    files.push(PathBuf::from("Makefile"));
    for file in files {
        let Ok(text) = fs::read_to_string(&file) else { continue };
        let is_there = |n: &regex::Captures| match n.get(2) {
            Some(words) => leads(words.as_str()),
            None => Path::new("docs").join(&n[1]).with_extension("md").exists(),
        };
        for named in name.captures_iter(&text).filter(|n| !is_there(n)) {
            wrong.push(format!("{}: {}", file.display(), &named[0]));
        }
    }
    none(&wrong, "places in the manual are named that do not exist");
}

#[test]
fn sentences_and_paragraphs_are_short() {
    let mut wrong = Vec::new();
    for page in pages().iter().filter(|p| !GENERATED.iter().any(|g| p.path.ends_with(g))) {
        let name = page.path.display().to_string();
        // Chinese has no spaces between words.
        if name.contains("zh") {
            continue;
        }
        let lengths: Vec<usize> = page.sentences().map(|s| s.split_whitespace().count()).collect();
        let average = lengths.iter().sum::<usize>() as f64 / lengths.len().max(1) as f64;
        if average > 15.0 {
            wrong.push(format!("{name}: {average:.1} words a sentence on average, 15 are wanted"));
        }
        wrong.extend(page.sentences().filter(|s| s.split_whitespace().count() > 30).map(|s| format!("{name}: over 30 words: {s}")));
        let long = page.paragraphs.iter().filter(|p| p.split_whitespace().count() > 60);
        wrong.extend(long.map(|p| format!("{name}: over 60 words: {p}")));
    }
    none(&wrong, "places are hard to read");
}

/// Words that readers stumble over, and those of a diary.
#[test]
fn words_are_the_fields_own() {
    let bad = regex::Regex::new(
        r"(?i)\b(seen once|no longer|from before|earlier version|seen on|at hand|honestly|in peace|let go|lets go|mend\w*|heir|foretold|anew|torn|amiss)\b",
    )
    .unwrap();
    let mut wrong = Vec::new();
    for page in pages().iter().filter(|p| !GENERATED.iter().any(|g| p.path.ends_with(g))) {
        let texts = page.paragraphs.iter().chain(&page.cells);
        wrong.extend(texts.filter_map(|t| bad.find(t).map(|m| format!("{}: \"{}\" in: {t}", page.path.display(), m.as_str()))));
    }
    none(&wrong, "words are not the field's");
}

/// The same on the screen: words that have plain ones, which the manual uses. Paths and names of functions are not words.
#[test]
fn messages_use_the_words_of_the_manual() {
    let bad = regex::Regex::new(
        r"(?i)(?:^|[^/\w$-])(mend(?:s|ed|ing)?|heir|anew|unfit|amiss|foretold|honestly|(?:let|lets|letting) go|in peace|(?:given|taken) back|(?:kept|put) aside|stands? still|on hold|keepalived wishes)(?:[^\w=/-]|$)",
    )
    .unwrap();
    let texts = shown::texts();
    assert!(texts.len() > 10_000, "only {} texts were found", texts.len());
    let wrong = texts
        .iter()
        .filter_map(|(file, line, text)| Some(format!("{}:{line}: \"{}\" in: {text}", file.display(), &bad.captures(text)?[1])));
    none(&wrong.collect::<Vec<_>>(), "messages have words that the manual does not use");
}

/// Compares a text of the program with its place in a page; with UPDATE_DOCS it is written there.
fn current(path: &str, mark: &str, now: &str) {
    let page = fs::read_to_string(path).unwrap();
    let (begin, end) = (format!("<!-- {mark} -->\n"), format!("<!-- end of {mark} -->"));
    let (head, rest) = page.split_once(&begin).unwrap();
    let (written, tail) = rest.split_once(&end).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(path, format!("{head}{begin}{now}{end}{tail}")).unwrap();
        return;
    }
    assert!(written == now, "{path} is not current: run `UPDATE_DOCS=1 cargo test --test docs current`");
}

#[test]
fn the_keys_of_the_inventory_are_current() {
    current("docs/inventory-keys.md", "keys", &keys::page());
}

#[test]
fn what_older_versions_lack_is_current() {
    let row = |c: &&Capability| format!("| {} | {} | {} | {} |\n", c.program.title(), c.since, c.can, c.without);
    let rows: String = capability::ALL.iter().map(row).collect();
    current("docs/systems.md", "versions", &format!("\n| program | since | it can | before |\n|---|---|---|---|\n{rows}\n"));
}
