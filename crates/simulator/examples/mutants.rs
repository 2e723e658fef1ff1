//! Mutation testing of the failover core: changes one condition at a time, and checks whether the
//! simulator notices. The options are `--count N --seed N --runs N`, and the entry point is
//! [`test_mutants`].
//!
//! A copy of the core contains all mutations, and `MUTANT=N` activates one of them. A mutation that
//! no schedule notices is printed with its line.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::fmt::Write;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use simulator::random::SeededRng;

/// One condition of the core, and the expression that replaces it.
struct ConditionMutation {
    location: String,
    original: String,
    replacement: String,
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let number = |name: &str| {
        args.iter()
            .position(|arg| arg == name)
            .and_then(|index| args.get(index + 1)?.parse::<u64>().ok())
    };
    let count = number("--count").unwrap_or(25);
    let seed = number("--seed").unwrap_or(1);
    let runs = number("--runs").unwrap_or(100_000);

    match test_mutants(count, seed, runs, number("--cores")) {
        Ok(noticed) => {
            println!("{noticed} of {count} mistakes were noticed");
            // 23 out of 25 must be noticed. The README explains the rest.
            if noticed * 25 >= count * 23 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("mutants: {error}");
            ExitCode::from(2)
        }
    }
}

/// Builds the mutated core, and runs `runs` schedules for each of `count` mutations chosen by
/// `seed`. Prints each result, and returns how many mutations were noticed.
fn test_mutants(count: u64, seed: u64, runs: u64, cores: Option<u64>) -> io::Result<u64> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let copy_dir = root.join("target/mutants");
    let mut mutants = create_mutated_workspace(&root, &copy_dir)?;
    let built = Command::new("cargo")
        .args(["build", "-q", "--release", "-p", "simulator", "--example", "simulate"])
        .current_dir(&copy_dir)
        .status()?;
    if !built.success() {
        return Err(io::Error::other("the changed core does not compile"));
    }

    // A mutation may cause an endless loop, hence the timeout. 0 seconds mean no limit.
    let run_simulator = |mutant: usize, seconds: u64| {
        let mut command = Command::new("timeout");
        command.arg(seconds.to_string()).arg(copy_dir.join("target/release/examples/simulate"));
        command.env("MUTANT", mutant.to_string()).args(["--first", "--runs", &runs.to_string()]);
        command
            .args(cores.iter().flat_map(|cores| ["--cores".to_owned(), cores.to_string()]))
            .output()
    };

    // The unmutated core must pass, or every mutation would count as noticed.
    let started = Instant::now();
    if !run_simulator(0, 0)?.status.success() {
        return Err(io::Error::other(
            "something goes wrong without a mistake, too: see `make simulate`",
        ));
    }

    let limit = 10 * (started.elapsed().as_secs() + 1);
    // The indices are shuffled instead of the mutations, so that they keep their numbers in the
    // copy.
    let mut untested: Vec<usize> = (0..mutants.len()).collect();
    let mut random = SeededRng(seed);
    let mut noticed = 0;
    for _ in 0..count.min(mutants.len() as u64) {
        let number = untested.swap_remove(random.index(untested.len()));
        let output = run_simulator(number + 1, limit)?;
        let first_error = String::from_utf8_lossy(&output.stderr)
            .lines()
            .next()
            .unwrap_or("it crashes, or does not end")
            .to_owned();
        let was_noticed = output.status.code() != Some(0);
        noticed += u64::from(was_noticed);
        let ConditionMutation { location: copy_dir, original: was, replacement: becomes } =
            &mut mutants[number];
        println!(
            "{}\n    {copy_dir}  {was}\n    becomes  {becomes}",
            if was_noticed { format!("noticed: {first_error}") } else { "NOT NOTICED".to_owned() }
        );
    }
    Ok(noticed)
}

/// Copies the core and the simulator into `copy_dir`, and rewrites each condition of the core so
/// that the selected mutation can replace it at run time. Returns all mutations.
fn create_mutated_workspace(root: &Path, copy_dir: &Path) -> io::Result<Vec<ConditionMutation>> {
    for package in ["failover-core", "simulator"] {
        copy_directory(&root.join("crates").join(package), &copy_dir.join(package))?;
    }
    let manifest = "[workspace]\n\
                    members = [\"failover-core\", \"simulator\"]\n\
                    resolver = \"3\"\n\
                    [workspace.lints.rust]\n\
                    warnings = \"allow\"\n\
                    [profile.release]\n\
                    debug-assertions = true\n";
    // The copied crates inherit their version and edition from the workspace.
    let original = fs::read_to_string(root.join("Cargo.toml"))?;
    let shared_keys = original.split("\n\n").find(|table| table.starts_with("[workspace.package]"));
    let shared_keys = shared_keys
        .ok_or_else(|| io::Error::other("Cargo.toml has no [workspace.package] table"))?;
    fs::write(copy_dir.join("Cargo.toml"), format!("{manifest}{shared_keys}\n"))?;

    let mut mutants = Vec::new();
    let mut files: Vec<PathBuf> = fs::read_dir(copy_dir.join("failover-core/src"))?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<_>>()?;
    files.sort();
    for file in files {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut text = String::new();
        // The unit tests at the end of a file are no part of the core.
        for (number, line) in fs::read_to_string(&file)?
            .lines()
            .take_while(|line| *line != "#[cfg(test)]")
            .enumerate()
        {
            text.push_str(&instrument_line(line, &format!("{name}:{}", number + 1), &mut mutants));
            text.push('\n');
        }

        if name == "lib.rs" {
            text.push_str(
                "pub static MUTANT: core::sync::atomic::AtomicUsize = \
                 core::sync::atomic::AtomicUsize::new(0);\n",
            );
            text.push_str(
                "pub(crate) fn mutant() -> usize { \
                 MUTANT.load(core::sync::atomic::Ordering::Relaxed) }\n",
            );
        }
        fs::write(&file, text)?;
    }
    let example = copy_dir.join("simulator/examples/simulate.rs");
    let selector = "std::env::var(\"MUTANT\").ok().and_then(|number| \
                    number.parse().ok()).unwrap_or(0)";
    let main_header = "fn main() -> ExitCode {\n";
    let text = fs::read_to_string(&example)?.replace(
        main_header,
        &format!("{main_header}failover_core::MUTANT.store({selector}, Ordering::Relaxed);\n"),
    );
    fs::write(example, text)?;
    Ok(mutants)
}

/// Returns `line` with its condition replaced by a `match` on the selected mutation, and appends
/// the new mutations to `mutants`. A line without a condition is returned unchanged.
fn instrument_line(line: &str, location: &str, mutants: &mut Vec<ConditionMutation>) -> String {
    let Some((from, to)) = find_condition(line) else { return line.to_owned() };
    let original = &line[from..to];
    let mut match_arms = String::new();
    for replacement in mutate_condition(original) {
        mutants.push(ConditionMutation {
            location: location.to_owned(),
            original: original.to_owned(),
            replacement: replacement.clone(),
        });
        let _ = write!(match_arms, "{} => ({replacement}), ", mutants.len());
    }

    format!(
        "{}(match crate::mutant() {{ {match_arms}_ => ({original}) }}){}",
        &line[..from],
        &line[to..]
    )
}

/// Returns the byte range of the condition in a line of source: after `if`, or the value of a `let`
/// with a comparison. Returns `None` for a condition that continues on the next line or binds a
/// name.
fn find_condition(line: &str) -> Option<(usize, usize)> {
    let code = line.trim_start();
    if code.starts_with("//")
        || code.starts_with('#')
        || line.contains("if let ")
        || line.contains("let Some")
        || line.contains(" else ")
    {
        return None;
    }

    let if_self_contained = |from: usize, to: usize| {
        let text = line.get(from..to)?;
        let opened = text.chars().filter(|character| *character == '(').count();
        let closed = text.chars().filter(|character| *character == ')').count();
        let closure = text.replace(" || ", "").contains(['{', '}', '|']);
        (opened == closed && !closure).then_some((from, to))
    };
    if let Some(at) = line
        .find(" if ")
        .map(|at| at + 4)
        .or_else(|| code.starts_with("if ").then_some(line.len() - code.len() + 3))
    {
        let end = |token: &str| line.get(at..)?.rfind(token).map(|to| at + to);
        return if_self_contained(at, end(" =>").or_else(|| end(" {"))?);
    }

    let compares =
        [" && ", " || ", " == ", " != ", " >= ", " < "].iter().any(|token| line.contains(token));
    if code.starts_with("let ") && compares && line.ends_with(';') {
        return if_self_contained(line.find(" = ")? + 3, line.len() - 1);
    }
    None
}

/// Returns the mutations of a condition: negated, always true, always false, and with one operator
/// replaced by its opposite.
fn mutate_condition(condition: &str) -> Vec<String> {
    let mut mutations = vec![format!("!({condition})"), "true".to_owned(), "false".to_owned()];
    for (operator, replacement) in [
        (" && ", " || "),
        (" || ", " && "),
        (" == ", " != "),
        (" != ", " == "),
        (" >= ", " < "),
        (" < ", " >= "),
    ] {
        mutations.extend(condition.match_indices(operator).map(|(at, _)| {
            format!("{}{replacement}{}", &condition[..at], &condition[at + operator.len()..])
        }));
    }
    mutations
}

/// Copies a directory recursively.
fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        let target = to.join(entry.file_name());
        if path.is_dir() {
            copy_directory(&path, &target)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}
