//! Changes conditions of the core, one at a time, and looks whether the schedules notice: `--count N --seed N --runs N`.
//! A copy of the core has all changes in it, and `MUTANT=N` makes one of them. What no schedule notices is named with its line.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::fmt::Write;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use simulator::random::Random;

/// One condition, and what it becomes.
struct Mutant {
    place: String,
    was: String,
    becomes: String,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let number = |name: &str| words.iter().position(|word| word == name).and_then(|at| words.get(at + 1)?.parse::<u64>().ok());
    let (count, seed, runs) = (number("--count").unwrap_or(25), number("--seed").unwrap_or(1), number("--runs").unwrap_or(100_000));
    match try_some(count, seed, runs, number("--cores")) {
        Ok(noticed) => {
            println!("{noticed} of {count} mistakes were noticed");
            // Four of five: the rest changes nothing that clients would see.
            if noticed * 5 >= count * 4 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("mutants: {error}");
            ExitCode::from(2)
        }
    }
}

fn try_some(count: u64, seed: u64, runs: u64, cores: Option<u64>) -> io::Result<u64> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let place = root.join("target/mutants");
    let mut mutants = prepare(&root, &place)?;
    let built = Command::new("cargo")
        .args(["build", "-q", "--release", "-p", "simulator", "--example", "simulate"])
        .current_dir(&place)
        .status()?;
    if !built.success() {
        return Err(io::Error::other("the changed core does not compile"));
    }
    // A mistake may be a loop without an end. 0 seconds are no limit.
    let play = |mutant: usize, seconds: u64| {
        let mut command = Command::new("timeout");
        command.arg(seconds.to_string()).arg(place.join("target/release/examples/simulate"));
        command.env("MUTANT", mutant.to_string()).args(["--first", "--runs", &runs.to_string()]);
        command.args(cores.iter().flat_map(|cores| ["--cores".to_owned(), cores.to_string()])).output()
    };
    // Else every mistake would count as noticed.
    let began = Instant::now();
    if !play(0, 0)?.status.success() {
        return Err(io::Error::other("something goes wrong without a mistake, too: see `make simulate`"));
    }
    let limit = 10 * (began.elapsed().as_secs() + 1);
    // The numbers stay those of the copy.
    let mut left: Vec<usize> = (0..mutants.len()).collect();
    let (mut random, mut noticed) = (Random(seed), 0);
    for _ in 0..count.min(mutants.len() as u64) {
        let number = left.swap_remove(random.index(left.len()));
        let out = play(number + 1, limit)?;
        let said = String::from_utf8_lossy(&out.stderr).lines().next().unwrap_or("it crashes, or does not end").to_owned();
        let found = out.status.code() != Some(0);
        noticed += u64::from(found);
        let Mutant { place, was, becomes } = &mut mutants[number];
        println!(
            "{}\n    {place}  {was}\n    becomes  {becomes}",
            if found { format!("noticed: {said}") } else { "NOT NOTICED".to_owned() }
        );
    }
    Ok(noticed)
}

/// Copies both packages; each condition of the core asks there which mutant is wanted.
fn prepare(root: &Path, place: &Path) -> io::Result<Vec<Mutant>> {
    for package in ["takeover", "simulator"] {
        copy(&root.join("crates").join(package), &place.join(package))?;
    }
    let manifest = "[workspace]\nmembers = [\"takeover\", \"simulator\"]\nresolver = \"3\"\n[workspace.lints.rust]\nwarnings = \"allow\"\n[profile.release]\ndebug-assertions = true\n";
    fs::write(place.join("Cargo.toml"), manifest)?;

    let mut mutants = Vec::new();
    let mut files: Vec<PathBuf> = fs::read_dir(place.join("takeover/src"))?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    files.sort();
    for file in files {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut text = String::new();
        for (number, line) in fs::read_to_string(&file)?.lines().enumerate() {
            text.push_str(&with_mutants(line, &format!("{name}:{}", number + 1), &mut mutants));
            text.push('\n');
        }
        if name == "lib.rs" {
            text.push_str("pub static MUTANT: core::sync::atomic::AtomicUsize = core::sync::atomic::AtomicUsize::new(0);\n");
            text.push_str("pub(crate) fn mutant() -> usize { MUTANT.load(core::sync::atomic::Ordering::Relaxed) }\n");
        }
        fs::write(&file, text)?;
    }
    let example = place.join("simulator/examples/simulate.rs");
    let wanted = "std::env::var(\"MUTANT\").ok().and_then(|number| number.parse().ok()).unwrap_or(0)";
    let begin = "fn main() -> ExitCode {\n";
    let text = fs::read_to_string(&example)?.replace(begin, &format!("{begin}takeover::MUTANT.store({wanted}, Ordering::Relaxed);\n"));
    fs::write(example, text)?;
    Ok(mutants)
}

/// The line, with a choice in place of its condition.
fn with_mutants(line: &str, place: &str, mutants: &mut Vec<Mutant>) -> String {
    let Some((from, to)) = condition(line) else { return line.to_owned() };
    let was = &line[from..to];
    let mut choice = String::new();
    for becomes in variants(was) {
        mutants.push(Mutant { place: place.to_owned(), was: was.to_owned(), becomes: becomes.clone() });
        let _ = write!(choice, "{} => ({becomes}), ", mutants.len());
    }
    format!("{}(match crate::mutant() {{ {choice}_ => ({was}) }}){}", &line[..from], &line[to..])
}

/// Where the condition of a line is: after `if`, or of a `let` that only has one. Others go on in the next line, or bind a name.
fn condition(line: &str) -> Option<(usize, usize)> {
    let code = line.trim_start();
    if code.starts_with("//") || code.starts_with('#') || line.contains("if let ") || line.contains("let Some") || line.contains(" else ") {
        return None;
    }
    let whole = |from: usize, to: usize| {
        let text = line.get(from..to)?;
        let opened = text.chars().filter(|sign| *sign == '(').count();
        let closed = text.chars().filter(|sign| *sign == ')').count();
        let closure = text.replace(" || ", "").contains(['{', '}', '|']);
        (opened == closed && !closure).then_some((from, to))
    };
    if let Some(at) = line.find(" if ").map(|at| at + 4).or_else(|| code.starts_with("if ").then_some(line.len() - code.len() + 3)) {
        let end = |word: &str| line.get(at..)?.rfind(word).map(|to| at + to);
        return whole(at, end(" =>").or_else(|| end(" {"))?);
    }
    let compares = [" && ", " || ", " == ", " != ", " >= ", " < "].iter().any(|word| line.contains(word));
    if code.starts_with("let ") && compares && line.ends_with(';') {
        return whole(line.find(" = ")? + 3, line.len() - 1);
    }
    None
}

/// Turned round, always true, never true, or with another word in it.
fn variants(condition: &str) -> Vec<String> {
    let mut found = vec![format!("!({condition})"), "true".to_owned(), "false".to_owned()];
    for (word, other) in [(" && ", " || "), (" || ", " && "), (" == ", " != "), (" != ", " == "), (" >= ", " < "), (" < ", " >= ")] {
        found.extend(condition.match_indices(word).map(|(at, _)| format!("{}{other}{}", &condition[..at], &condition[at + word.len()..])));
    }
    found
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy(&path, &target)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}
