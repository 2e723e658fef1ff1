//! What 4ddd1b8, the first release, gave to scripts, dashboards, people and nodes goes on working.
//!
//! `tests/fixtures/released` was made from it. Its lists are never shortened: a line that is gone is a program that fails.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use clap::{CommandFactory, Parser};
use mfsctl::command::Cli;
use mfsctl::engine::history;
use mfsctl::error::{Error, Kind};
use mfsctl::health::catalogue;
use mfsctl::{archive, playbook};
use regex::Regex;
use serde_json::Value;

const DIR: &str = "tests/fixtures/released";

fn fixture(name: &str) -> String {
    fs::read_to_string(Path::new(DIR).join(name)).unwrap()
}

/// Lines of a list that no longer hold.
fn gone(list: &str, holds: impl Fn(&str) -> bool) {
    let text = fixture(list);
    let gone: Vec<&str> = text.lines().filter(|line| !holds(line)).collect();
    assert!(gone.is_empty(), "{} lines of {DIR}/{list} do not hold:\n{}", gone.len(), gone.join("\n"));
}

/// All of a directory's Rust that ships.
fn source(dir: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            source(&path, found);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") && name != "testing.rs" {
            found.push(fs::read_to_string(&path).unwrap().split("#[cfg(test)]\nmod tests").next().unwrap().to_owned());
        }
    }
}

/// `COMMAND --flag --flag-with-value=`; those of a command hold below it too.
#[test]
fn commands_and_flags() {
    let root = Cli::command();
    gone("flags.txt", |line| {
        let (flags, path): (Vec<&str>, Vec<&str>) = line.split(' ').partition(|word| word.starts_with('-'));
        let chain = path.iter().try_fold(vec![&root], |mut chain, name| {
            chain.push(chain.last().copied()?.find_subcommand(name)?);
            Some(chain)
        });
        let has = |chain: &[&clap::Command], flag: &str| {
            let (name, value) = flag.strip_suffix('=').map_or((flag, false), |name| (name, true));
            chain.iter().flat_map(|command| command.get_arguments()).any(|arg| {
                let named = match name.strip_prefix("--") {
                    Some(long) => arg.get_long() == Some(long) || arg.get_all_aliases().is_some_and(|all| all.contains(&long)),
                    None => arg.get_short().is_some_and(|short| name.chars().nth(1) == Some(short)),
                };
                named && arg.get_action().takes_values() == value
            })
        };
        chain.is_some_and(|chain| flags.iter().all(|flag| has(&chain, flag)))
    });
}

#[test]
fn command_lines() {
    gone("commands.txt", |line| Cli::try_parse_from(shlex::split(line).unwrap()).is_ok());
}

#[test]
fn exit_codes() {
    use Kind::{Failed, Incomplete, Input, Interrupted, Locked, Refused, RolledBack, Unknown};
    let codes = [Failed, Input, Refused, Incomplete, Locked, RolledBack, Unknown, Interrupted].map(|kind| Error::new(kind, "").exit_code());
    assert_eq!(codes, [1, 2, 3, 4, 5, 6, 7, 130]);
}

/// Keys that stand in one document, or in one of its parts, and the words of a list of values: as the source has them.
#[test]
fn json_documents() {
    let skipped = Regex::new(r"#\[serde\(skip\)\]\s+(?:///[^\n]*\n\s*)*[^\n]*\n").unwrap();
    let key = Regex::new(r#"(?m)^\s+(?:pub )?([a-z_0-9]+): |^    ([A-Z]\w*)(?:[,({ ]|$)|"([a-z_]+)":"#).unwrap();
    let derived = Regex::new(r"(?m)^#\[derive\([^\n]*\bSerialize\b").unwrap();
    let mut texts = Vec::new();
    source(Path::new("src"), &mut texts);
    source(Path::new("crates"), &mut texts);
    let flattened = Regex::new(r"#\[serde\(flatten\)\]\s+pub \w+: (\w+),").unwrap();
    let whole = texts.concat();
    let of_type =
        |name: &str| whole.split_once(&format!("\npub struct {name} {{")).map_or("", |(_, rest)| rest.split("\n}\n").next().unwrap());
    let mut parts: Vec<BTreeSet<String>> = Vec::new();
    for text in &texts {
        let types = derived.find_iter(text).map(|at| text[at.start()..].split("\n}\n").next().unwrap());
        let written = text.match_indices("json!({").map(|(at, _)| braces(&text[at..]));
        for part in types.chain(written) {
            let part = flattened.replace_all(part, |found: &regex::Captures| of_type(&found[1]).to_owned());
            let part = skipped.replace_all(&part, "");
            let keys = key.captures_iter(&part).filter_map(|found| found.iter().skip(1).flatten().next().map(|k| k.as_str().to_owned()));
            parts.push(keys.collect());
        }
    }
    gone("documents.txt", |line| parts.iter().any(|part| line.split(' ').all(|word| part.contains(word))));
}

/// A text up to the brace that closes its first one.
fn braces(text: &str) -> &str {
    let mut depth = 0;
    for (at, sign) in text.char_indices() {
        match sign {
            '{' => depth += 1,
            '}' if depth == 1 => return &text[..=at],
            '}' => depth -= 1,
            _ => {}
        }
    }
    text
}

/// `NAME TYPE LABEL…`, or the name alone where a healthy cluster has no sample.
#[test]
fn metrics() {
    let page = fs::read_to_string("src/report/snapshots/mfsctl__report__metrics__tests__a_healthy_cluster.snap").unwrap();
    let source = ["src/report/metrics.rs", "src/report/metrics/exporter.rs"].map(|file| fs::read_to_string(file).unwrap()).concat();
    gone("metrics.txt", |line| match line.split(' ').collect::<Vec<_>>().as_slice() {
        [name, kind, labels @ ..] => {
            let (begin, typed) = (format!("{name}{{"), format!("\n# TYPE {name} {kind}\n"));
            let labelled = |sample: &str| labels.iter().all(|label| sample.contains(&format!("{label}=\"")));
            page.contains(&typed) && page.lines().any(|sample| sample.starts_with(&begin) && labelled(sample))
        }
        _ => source.contains(&format!("\"{line}\"")),
    });
}

#[test]
fn findings() {
    gone("findings.txt", |line| {
        let (id, severity) = line.split_once(' ').unwrap();
        catalogue::find(id).is_some_and(|entry| entry.severity.word() == severity)
    });
}

/// `KIND NAME`: rules and checks as documents and metrics name them, alerts and what a webhook gets of them; what `mfs-ha` answers to an
/// mfsctl of another version, and the settings that it finds in the middle of `provision`.
#[test]
fn names() {
    let mut health = Vec::new();
    source(Path::new("src/health"), &mut health);
    let health = health.concat();
    let mut program = Vec::new();
    source(Path::new("crates/node/src"), &mut program);
    let program = program.concat();
    let message = fs::read_to_string("crates/node/src/alerts/webhook.rs").unwrap();
    gone("names.txt", |line| {
        let (kind, name) = line.split_once(' ').unwrap();
        match kind {
            "rule" => health.contains(&format!("(\"{name}\", ")),
            "check" => health.contains(&format!("\"{name}\"")),
            "alert" | "setting" => program.contains(&format!("\"{name}\"")),
            "answer" => [format!("\"{name}\""), format!("\"{name}="), format!("\\n{name}="), format!("}}{name}=")]
                .iter()
                .any(|said| program.contains(said)),
            "webhook" => message.contains(&format!("\"{name}\":")),
            _ => false,
        }
    });
}

/// `PLAYBOOK/STAGE STEP…`: for `--only` and `--skip`, and for a site's own playbooks.
#[test]
fn stages_and_steps() {
    gone("stages.txt", |line| {
        let mut words = line.split(' ');
        let (name, id) = words.next().unwrap().split_once('/').unwrap();
        let playbook = playbook::embedded(name).unwrap();
        playbook.stages.iter().find(|stage| stage.id == id).is_some_and(|stage| words.all(|step| stage.steps.iter().any(|s| s == step)))
    });
    let site = fixture("upgrade.yaml") + "  - {id: told, title: Tell, on: chunkservers, run: [/usr/local/bin/told]}\n";
    let site = playbook::parse("upgrade", &site).unwrap();
    playbook::extends(&site, &playbook::embedded("upgrade").unwrap()).unwrap();
}

/// `SECTION KEY WORD…`: all words that it may have; `KEY!` must be given. No other key may be demanded.
#[test]
fn inventory_keys() {
    let schema: Value = serde_json::from_str(&fs::read_to_string("inventory/schema.json").unwrap()).unwrap();
    let section = |name: &str| if name == "top" { &schema } else { &schema["$defs"][name] };
    gone("keys.txt", |line| {
        let mut words = line.split(' ');
        let (name, key) = (words.next().unwrap(), words.next().unwrap().trim_end_matches('!'));
        let field = &section(name)["properties"][key];
        let known = choices(field);
        !field.is_null() && words.all(|word| known.iter().any(|k| k == word))
    });
    let list = fixture("keys.txt");
    for name in list.lines().filter_map(|line| line.split(' ').next()).collect::<BTreeSet<_>>() {
        for key in section(name)["required"].as_array().unwrap() {
            let must = format!("{name} {}!", key.as_str().unwrap());
            assert!(list.lines().any(|line| line == must), "{name} had no need of {key}");
        }
    }
}

fn choices(value: &Value) -> Vec<String> {
    match value {
        Value::Object(map) => map.iter().flat_map(|(key, inner)| if key == "enum" { texts(inner) } else { choices(inner) }).collect(),
        Value::Array(list) => list.iter().flat_map(choices).collect(),
        _ => Vec::new(),
    }
}

fn texts(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(|word| word.as_str().map(str::to_owned)).collect()
}

/// Files that are looked at on nodes, and so kept, changed or removed; and the marks of what a run that was cut off left to do.
#[test]
fn files_on_nodes() {
    let mut texts = vec![fs::read_to_string("src/step/lifecycle/removal/files.rs").unwrap()];
    source(Path::new("src/inventory/layout"), &mut texts);
    gone("files.txt", |path| texts.iter().any(|text| text.contains(&format!("\"{path}\""))));
}

#[test]
fn stored_on_the_operators_machine() {
    let (state, backup) = (Path::new(DIR).join("state"), Path::new(DIR).join("backup"));
    let (runs, unreadable) = history::read(&state.join("history.jsonl")).unwrap();
    assert_eq!((runs.len(), unreadable), (2, 0));
    let ends: Vec<_> = runs.iter().filter_map(|run| run.end.as_ref()).collect();
    assert_eq!((ends[0].hosts.len(), ends[1].receipt.as_ref().unwrap().gap_ms), (2, Some(12_400)));
    assert_eq!(archive::last_backup(&state, "prod").unwrap().version, 4711);
    assert_eq!(archive::last_rehearsal(&state, "prod").unwrap().node, "node3");
    assert_eq!(archive::Manifest::read(&backup).unwrap().id.unwrap(), "445091340b495209");
}
