//! Mutation testing of the failover core: changes one condition at a time, and checks whether the
//! simulator notices. The options are `--count N --seed N --runs N --file NAME`, and the entry
//! point is [`test_mutants`].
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

use proc_macro2::Span;
use simulator::random::SeededRng;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Expr, ReturnType, Stmt, Type};

/// The manifest of the copy, without the table `[workspace.package]`.
const WORKSPACE_MANIFEST: &str = r#"
[workspace]
members = ["failover-core", "simulator"]
resolver = "3"

[workspace.dependencies]
failover-core = { path = "failover-core" }

[workspace.lints.rust]
warnings = "allow"

[profile.release]
debug-assertions = true
"#;

/// The addition to the core that holds the number of the active mutation.
const MUTANT_STATE: &str = r"
pub static MUTANT: core::sync::atomic::AtomicUsize = core::sync::atomic::AtomicUsize::new(0);
pub(crate) fn mutant() -> usize { MUTANT.load(core::sync::atomic::Ordering::Relaxed) }
";

/// The addition to the simulator's `main` that activates a mutation.
const MUTANT_SELECTION: &str = r#"
let mutant = std::env::var("MUTANT").ok().and_then(|number| number.parse().ok());
failover_core::MUTANT.store(mutant.unwrap_or(0), Ordering::Relaxed);
"#;

/// One condition of the core, and the expression that replaces it.
struct ConditionMutation {
    location: String,
    original: String,
    replacement: String,
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let value = |name: &str| args.iter().skip_while(|arg| *arg != name).nth(1);
    let number = |name: &str| value(name)?.parse::<u64>().ok();
    let count = number("--count").unwrap_or(25);
    let seed = number("--seed").unwrap_or(1);
    let runs = number("--runs").unwrap_or(100_000);
    let file = value("--file").map_or("", String::as_str);

    match test_mutants(count, seed, runs, number("--cores"), file) {
        Ok((noticed, count)) => {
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
/// `seed`, from the files whose name begins with `file`. Prints each result, and returns how many
/// mutations were noticed, and how many were tested.
fn test_mutants(
    count: u64,
    seed: u64,
    runs: u64,
    cores: Option<u64>,
    file: &str,
) -> io::Result<(u64, u64)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let copy_dir = root.join("target/mutants");
    let mutants = create_mutated_workspace(&root, &copy_dir)?;

    let built = Command::new("cargo")
        .args(["build", "-q", "--release", "-p", "simulator", "--example", "simulate"])
        .args(["--target-dir", "target"])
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
    let mut untested: Vec<usize> =
        (0..mutants.len()).filter(|index| mutants[*index].location.starts_with(file)).collect();
    if untested.is_empty() {
        return Err(io::Error::other(format!("the core has no condition in {file}")));
    }

    let count = count.min(untested.len() as u64);
    let mut random = SeededRng(seed);
    let mut noticed = 0;
    for _ in 0..count {
        let number = untested.swap_remove(random.index(untested.len()));
        let output = run_simulator(number + 1, limit)?;
        let first_error = String::from_utf8_lossy(&output.stderr)
            .lines()
            .next()
            .unwrap_or("it crashes, or does not end")
            .to_owned();
        let was_noticed = output.status.code() != Some(0);
        noticed += u64::from(was_noticed);

        let ConditionMutation { location, original, replacement } = &mutants[number];
        let verdict =
            if was_noticed { format!("noticed: {first_error}") } else { "NOT NOTICED".to_owned() };
        println!("{verdict}\n    {location}  {original}\n    becomes  {replacement}");
    }
    Ok((noticed, count))
}

/// Copies the core and the simulator into `copy_dir`, and rewrites each condition of the core so
/// that the selected mutation can replace it at run time. Returns all mutations.
fn create_mutated_workspace(root: &Path, copy_dir: &Path) -> io::Result<Vec<ConditionMutation>> {
    for package in ["failover-core", "simulator"] {
        replace_directory(&root.join("crates").join(package), &copy_dir.join(package))?;
    }
    write_manifests(root, copy_dir)?;

    let source_dir = copy_dir.join("failover-core/src");
    let mut mutants = Vec::new();
    for file in list_files(&source_dir)? {
        let name = file.strip_prefix(&source_dir).map_err(io::Error::other)?.to_string_lossy();
        let mut text = instrument_source(&fs::read_to_string(&file)?, &name, &mut mutants)?;
        if name == "lib.rs" {
            text.push_str(MUTANT_STATE);
        }
        fs::write(&file, text)?;
    }

    let example = copy_dir.join("simulator/examples/simulate.rs");
    let main_header = "fn main() -> ExitCode {";
    let text = fs::read_to_string(&example)?;
    fs::write(example, text.replace(main_header, &format!("{main_header}{MUTANT_SELECTION}")))?;
    Ok(mutants)
}

/// Makes the copied crates a workspace that needs no other crate.
fn write_manifests(root: &Path, copy_dir: &Path) -> io::Result<()> {
    // The copied crates inherit their version and edition from the workspace.
    let original = fs::read_to_string(root.join("Cargo.toml"))?;
    let shared_keys = find_table(&original, "[workspace.package]")?;
    fs::write(copy_dir.join("Cargo.toml"), format!("{WORKSPACE_MANIFEST}\n{shared_keys}\n"))?;

    // Only this program needs the simulator's development dependencies.
    let path = copy_dir.join("simulator/Cargo.toml");
    let manifest = fs::read_to_string(&path)?;
    fs::write(path, manifest.replace(find_table(&manifest, "[dev-dependencies]")?, ""))
}

/// Returns a table of a manifest, from its header to the next blank line.
fn find_table<'a>(manifest: &'a str, header: &str) -> io::Result<&'a str> {
    let table = manifest.split("\n\n").find(|table| table.starts_with(header));
    table.ok_or_else(|| io::Error::other(format!("Cargo.toml has no {header} table")))
}

/// Returns the source of the file `name` with all conditions instrumented, and appends their
/// mutations to `mutants`.
fn instrument_source(
    source: &str,
    name: &str,
    mutants: &mut Vec<ConditionMutation>,
) -> io::Result<String> {
    // The unit tests at the end of a file are no part of the core.
    let source = source.split_once("\n#[cfg(test)]\n").map_or(source, |(code, _)| code);
    let syntax =
        syn::parse_file(source).map_err(|error| io::Error::other(format!("{name}: {error}")))?;

    let mut finder = ConditionFinder::default();
    finder.visit_file(&syntax);

    let mut text = String::new();
    let mut copied_to = 0;
    for span in finder.conditions {
        let range = span.byte_range();
        text.push_str(&source[copied_to..range.start]);
        copied_to = range.end;

        let location = format!("{name}:{}", span.start().line);
        text.push_str(&instrument_condition(&join_lines(&source[range]), &location, mutants));
    }
    Ok(text + &source[copied_to..])
}

/// Returns an expression on one line, without its comments.
fn join_lines(expression: &str) -> String {
    let lines = expression.lines().filter_map(|line| line.split("//").next());
    lines.map(str::trim).collect::<Vec<_>>().join(" ")
}

/// Returns a `match` on the selected mutation that replaces the condition `original`, and appends
/// the new mutations to `mutants`.
fn instrument_condition(
    original: &str,
    location: &str,
    mutants: &mut Vec<ConditionMutation>,
) -> String {
    let mut match_arms = String::new();
    for replacement in mutate_condition(original) {
        let _ = write!(match_arms, "{} => ({replacement}), ", mutants.len() + 1);
        mutants.push(ConditionMutation {
            location: location.to_owned(),
            original: original.to_owned(),
            replacement,
        });
    }

    format!("(match crate::mutant() {{ {match_arms}_ => ({original}) }})")
}

/// Finds the conditions of `if` and of match guards, the results of predicate methods, and all
/// other comparisons and logical expressions.
#[derive(Default)]
struct ConditionFinder {
    /// In the order of the source. None contains another.
    conditions: Vec<Span>,
}

impl ConditionFinder {
    /// Records a Boolean expression, or its parts if it branches or binds a name.
    fn add_condition(&mut self, condition: &Expr) {
        match condition {
            Expr::Binary(chain) if binds_name(condition) => {
                self.add_condition(&chain.left);
                self.add_condition(&chain.right);
            }
            Expr::Let(_) | Expr::If(_) | Expr::Match(_) | Expr::Lit(_) => {
                self.visit_expr(condition)
            }
            _ => self.conditions.push(condition.span()),
        }
    }
}

impl Visit<'_> for ConditionFinder {
    fn visit_expr(&mut self, expression: &Expr) {
        if is_boolean(expression) {
            self.add_condition(expression);
        } else {
            visit::visit_expr(self, expression);
        }
    }

    fn visit_expr_if(&mut self, branch: &syn::ExprIf) {
        self.add_condition(&branch.cond);
        self.visit_block(&branch.then_branch);
        if let Some((_, otherwise)) = &branch.else_branch {
            self.visit_expr(otherwise);
        }
    }

    fn visit_arm(&mut self, arm: &syn::Arm) {
        if let syn::Pat::Guard(pattern) = &arm.pat {
            self.add_condition(&pattern.guard);
        }
        self.visit_expr(&arm.body);
    }

    fn visit_impl_item_fn(&mut self, method: &syn::ImplItemFn) {
        match method.block.stmts.as_slice() {
            [statements @ .., Stmt::Expr(result, None)] if returns_bool(&method.sig) => {
                statements.iter().for_each(|statement| self.visit_stmt(statement));
                self.add_condition(result);
            }
            _ => self.visit_block(&method.block),
        }
    }
}

/// Returns whether the syntax alone shows that an expression is Boolean.
fn is_boolean(expression: &Expr) -> bool {
    use BinOp::{And, Eq, Ge, Gt, Le, Lt, Ne, Or};

    match expression {
        Expr::Binary(binary) => {
            matches!(binary.op, And(_) | Or(_) | Eq(_) | Ne(_) | Lt(_) | Le(_) | Gt(_) | Ge(_))
        }
        Expr::Macro(call) => call.mac.path.is_ident("matches"),
        _ => false,
    }
}

/// Returns whether a condition is a `let`, or a chain with one.
fn binds_name(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(chain) => binds_name(&chain.left) || binds_name(&chain.right),
        _ => false,
    }
}

fn returns_bool(signature: &syn::Signature) -> bool {
    let ReturnType::Type(_, returned) = &signature.output else { return false };
    matches!(&**returned, Type::Path(name) if name.path.is_ident("bool"))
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

/// Returns the files in a directory and its subdirectories, sorted by path.
fn list_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(list_files(&path)?);
        } else {
            files.push(path);
        }
    }

    files.sort();
    Ok(files)
}

/// Replaces the directory `to` with a recursive copy of `from`.
fn replace_directory(from: &Path, to: &Path) -> io::Result<()> {
    // A file from an earlier run would add mutations that are never compiled.
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;

    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        let target = to.join(entry.file_name());
        if path.is_dir() {
            replace_directory(&path, &target)?;
        } else {
            fs::copy(&path, &target)?;
        }
    }
    Ok(())
}
