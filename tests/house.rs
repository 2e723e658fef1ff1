//! Rules on the source itself: a module imports only from modules below it, no command imports another, and there are no circles.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// Modules of the program from the top to the bottom; those on one line may not import each other. Crates are below all of them.
const LAYERS: &[&[&str]] = &[
    &["main"],
    &["command"],
    &["workflow"],
    &["context"],
    &["cli"],
    &["report"],
    &["engine"],
    &["playbook"],
    &["health"],
    &["step"],
    &["survey"],
    &["archive"],
    &["fact"],
    &["files"],
    &["inventory"],
    &["error"],
];

/// One file that ships: where it is in the tree of modules, its code without comments, and what it imports, with the line.
struct Source {
    file: PathBuf,
    module: Vec<String>,
    text: String,
    imports: Vec<(usize, Vec<String>)>,
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
}

/// All that ships; unit tests may import anything.
fn sources() -> Vec<Source> {
    let mut found = Vec::new();
    ["src", "crates/agent-status", "crates/lab", "crates/moosefs", "crates/remote", "crates/simulator", "crates/failover-core"]
        .iter()
        .for_each(|root| files(Path::new(root), &mut found));
    found.retain(|f| f != Path::new("src/lib.rs") && !f.ends_with("testing.rs") && !f.to_str().unwrap().ends_with("tests.rs"));
    found.into_iter().filter(|f| !f.components().any(|c| c.as_os_str() == "tests")).map(source).collect()
}

fn source(file: PathBuf) -> Source {
    let path = file.with_extension("");
    let words: Vec<String> = path.iter().map(|word| word.to_str().unwrap().to_owned()).collect();
    // A crate is the outermost module of its files.
    let root = if words[0] == "crates" { &words[1..2] } else { &[] };
    let mut module = [root, &words[2 * root.len() + 1..]].concat();
    module.pop_if(|last| last == "mod" || last == "lib");
    let text = fs::read_to_string(&file).unwrap();
    let shipped = ["#[cfg(test)]\nmod tests", "#[cfg(test)]\n#[allow", "#[cfg(test)]\n#[path"];
    let text = shipped.iter().fold(text.as_str(), |text, tests| text.split(tests).next().unwrap());
    let text: String = text.lines().map(|line| line.split("//").next().unwrap().to_owned() + "\n").collect();
    let mut imports = Vec::new();
    for (at, _) in text.match_indices("crate::") {
        imports.extend(paths(&text[at + 7..]).into_iter().map(|path| (at, [root, &path].concat())));
    }
    for (at, _) in text.match_indices("super::").filter(|(at, _)| !text[..*at].ends_with("super::")) {
        let rest = text[at..].trim_start_matches("super::");
        let up = (text.len() - at - rest.len()) / 7;
        let base = &module[..module.len().saturating_sub(up)];
        imports.extend(paths(rest).into_iter().map(|path| (at, [base, &path].concat())));
    }
    let imports = imports.into_iter().map(|(at, path)| (text[..at].lines().count(), path)).collect();
    Source { file, module, text, imports }
}

/// The paths a text begins with: one, or as many as its braces hold.
fn paths(text: &str) -> Vec<Vec<String>> {
    let Some(list) = text.strip_prefix('{') else {
        let word: String = text.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
        let more = text[word.len()..].strip_prefix("::").map(paths).filter(|more| !more.is_empty());
        return more.unwrap_or_else(|| vec![Vec::new()]).into_iter().map(|path| [vec![word.clone()], path].concat()).collect();
    };
    let (mut depth, mut starts, mut found) = (0, true, Vec::new());
    for (at, sign) in list.char_indices() {
        match sign {
            '}' if depth == 0 => break,
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => starts = true,
            _ if starts && !sign.is_whitespace() => {
                found.extend(paths(&list[at..]));
                starts = false;
            }
            _ => {}
        }
    }
    found
}

fn level(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

#[test]
fn modules_import_only_from_modules_below() {
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|source| source.file.starts_with("src")) {
        let own = &source.module[0];
        let here = level(own).unwrap_or_else(|| unreachable!("{own} has no place: add it to LAYERS"));
        for (line, path) in &source.imports {
            if path[0] != *own && level(&path[0]).is_some_and(|there| there <= here) {
                wrong.push(format!("{}:{line}: {own} imports {}", source.file.display(), path[0]));
            }
        }
    }
    assert!(wrong.is_empty(), "arrows that point up:\n{}", wrong.join("\n"));
}

#[test]
fn no_command_imports_another() {
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|s| s.module[0] == "command" && s.module.len() > 1) {
        // The list of all commands is none of them.
        let is_another = |name: Option<&String>| name != source.module.get(1) && name.is_none_or(|name| name != "Cli");
        for (line, path) in source.imports.iter().filter(|(_, path)| path[0] == "command" && is_another(path.get(1))) {
            wrong.push(format!("{}:{line}: {}", source.file.display(), path.join("::")));
        }
    }
    assert!(wrong.is_empty(), "what two commands need belongs into src/workflow:\n{}", wrong.join("\n"));
}

#[test]
fn modules_beside_each_other_form_no_circle() {
    let sources = sources();
    let known: BTreeSet<&[String]> = sources.iter().flat_map(|s| (1..=s.module.len()).map(|depth| &s.module[..depth])).collect();
    let mut arrows: BTreeMap<&[String], BTreeSet<&[String]>> = BTreeMap::new();
    for Source { module, imports, .. } in &sources {
        for (_, path) in imports {
            // The first modules in which the two ways differ.
            let depth = 1 + module.iter().zip(path).take_while(|(here, there)| here == there).count();
            if let (Some(here), Some(there)) = (module.get(..depth), path.get(..depth).and_then(|there| known.get(there))) {
                arrows.entry(here).or_default().insert(there);
            }
        }
    }
    // What imports nothing that is left is in no circle.
    while let Some(free) = arrows.iter().find(|(_, to)| !to.iter().any(|to| arrows.contains_key(to))).map(|(from, _)| *from) {
        arrows.remove(free);
    }
    let left: Vec<String> = arrows.keys().map(|module| module.join("::")).collect();
    assert!(left.is_empty(), "in a circle, or importing one: {}", left.join(", "));
}

/// As pages and messages do (`tests/docs.rs`): what somebody has read of is then found in the code.
#[test]
fn names_use_the_words_of_the_manual() {
    const PRIVATE: [&str; 13] =
        ["amiss", "anew", "foretold", "heir", "ill", "mend", "mended", "stranger", "strangers", "told", "unfit", "untold", "wishes"];
    let rust = Regex::new(r"\b(?:fn|struct|enum|trait|type|const|static|mod) (\w+)").unwrap();
    let shell = Regex::new(r"(?m)^([a-z_0-9]+)\(\)").unwrap();
    let words_of_types = Regex::new("([a-z])([A-Z])").unwrap();
    let mut texts: Vec<(PathBuf, String)> = sources().into_iter().map(|source| (source.file, source.text)).collect();
    let mut open = vec![PathBuf::from("playbooks/files")];
    while let Some(dir) = open.pop() {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                open.push(path);
            } else {
                let text = fs::read_to_string(&path).unwrap();
                texts.push((path, text));
            }
        }
    }
    let mut wrong = Vec::new();
    for (file, text) in &texts {
        let defined = if file.extension().is_some_and(|e| e == "rs") { &rust } else { &shell };
        for found in defined.captures_iter(text) {
            let words = words_of_types.replace_all(&found[1], "${1}_$2").to_lowercase();
            if words.split('_').any(|word| PRIVATE.contains(&word)) {
                wrong.push(format!("{}: {}", file.display(), &found[1]));
            }
        }
    }
    assert!(wrong.is_empty(), "the manual has plain words for these:\n{}", wrong.join("\n"));
}

#[test]
fn the_test_command_runs_every_test_program() {
    let script = fs::read_to_string("scripts/test").unwrap();
    let run: BTreeSet<&str> = script.split("--test ").skip(1).filter_map(|rest| rest.split([' ', '"']).next()).collect();
    let programs =
        fs::read_dir("tests").unwrap().filter_map(|entry| entry.unwrap().file_name().to_str()?.strip_suffix(".rs").map(str::to_owned));
    // `make dist` has packages for it.
    let left_out: Vec<String> = programs.filter(|name| name != "packages" && !run.contains(name.as_str())).collect();
    assert!(left_out.is_empty(), "not in scripts/test: {left_out:?}");
}
