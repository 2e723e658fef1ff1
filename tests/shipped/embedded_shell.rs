//! Runs shellcheck on the shell in Rust strings and in the `.sh` files that they include, composed
//! as the source composes them. [`render`] finds it in the source, so a new step or probe is
//! checked without being listed.

mod render;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, thread};

use mfsctl::inventory::{self, LoadOptions};
use mfsctl::survey;
use serde::Deserialize;

use self::Extent::{Line, Script};
use self::render::{RenderedScript, find_scripts, is_shell_file};

/// Strings that have shell syntax and are not scripts: a part of the string, and what it is.
const NOT_SHELL: &[(&str, &str)] = &[
    ("$nrconf{override_rc}", "Perl, for needrestart"),
    ("/$basearch/", "a repository file of yum"),
    ("clear it yourself on the active master", "advice for the operator"),
    ("ExecStartPre=+", "a line of a systemd unit"),
];

/// Where a check is disabled.
enum Extent {
    /// On the lines that contain this text.
    Line(&'static str),
    /// In the scripts that contain this text.
    Script(&'static str),
}

/// Findings that are intended: the code of the check, where it is disabled, and the reason.
///
/// They are listed here because a directive in the script would be sent to the nodes and shown in
/// plans.
const ACCEPTED_FINDINGS: &[(u32, Extent, &str)] = &[
    (1010, Line("-M do -s"), "`do` is the value of an option of ping"),
    (2009, Line("ps -eo pid,ppid"), "the columns of ps are wanted, which pgrep does not print"),
    (2010, Line("ls -tr /var/log/messages"), "sorts log files by time; their names are plain"),
    (2012, Line(r#"ls -d "$disk/"#), "counts partitions in sysfs, whose names are plain"),
    (2013, Line("/proc/[0-9]*/comm); do"), "paths in /proc have no spaces"),
    (2015, Line(r#"<"$d/dm/name" || continue"#), "skips the device if either part fails"),
    (2015, Line(r#"[ "$s" -gt 0 ] || continue"#), "skips the device if either part fails"),
    (2015, Line(r#"[ "$areas" -lt 2 ] || continue"#), "skips the volume if either part fails"),
    (2015, Line("the node program does not run here"), "fails if either part fails"),
    (2016, Line("timeout 5 awk -F:"), "a program for awk"),
    (2016, Line("sh -c 'for "), "a script for an inner shell"),
    (2016, Line("bash -c 'exec 3<>"), "a script for an inner shell"),
    (2026, Line(" begin '"), "the probe's name is quoted by itself, and follows the quoted text"),
    (2046, Line("done' sh $(grep"), "one argument for each path"),
    (2069, Line("drbdadm sh-dev"), "keeps standard error and discards standard output"),
    (2086, Line("getent passwd $u"), "one argument for each user"),
    (2086, Line("set -- $at"), "splits SSH_CONNECTION into its fields"),
    (2086, Line(r#"##*") "}"#), "splits /proc/PID/stat into its fields"),
    (2086, Line("exec mkfs.xfs $without"), "a list of options"),
    (2086, Line("set -- $space"), "splits two numbers"),
    (2094, Line("bounded() {"), "reads the file after the command that writes it has ended"),
    (2163, Line(r#"do export "$1""#), "the arguments are assignments, `NAME=VALUE`"),
    (
        2317,
        Script("mounted && { answers ||"),
        "uses only a part of the functions of mfs-mounted.sh",
    ),
    (3013, Line(" -ef "), "dash and bash have it, and so has POSIX.1-2024"),
    (3013, Line(" -nt "), "dash and bash have it, and so has POSIX.1-2024"),
];

/// The least number of lines of shell that must be found. Far fewer would mean that the search is
/// broken.
const MINIMUM_LINES: usize = 1_000;

/// A script to check.
struct NamedScript {
    /// Where it comes from, for the report.
    origin: String,
    shell: String,
    text: String,
}

impl From<&RenderedScript> for NamedScript {
    fn from(script: &RenderedScript) -> Self {
        let places: Vec<String> = script
            .literals
            .iter()
            .map(|literal| format!("{}:{}", literal.file.display(), literal.line))
            .collect();
        Self {
            origin: places.join(", "),
            shell: script.shell.clone().unwrap_or_else(|| "sh".to_owned()),
            text: script.text.clone(),
        }
    }
}

/// The output of `shellcheck --format json1`.
#[derive(Deserialize)]
struct ShellcheckOutput {
    comments: Vec<ShellcheckComment>,
}

#[derive(Deserialize)]
struct ShellcheckComment {
    /// The index of the script.
    file: String,
    line: usize,
    code: u32,
    message: String,
}

/// Something that shellcheck reports about one line.
struct ShellcheckFinding<'a> {
    script: &'a NamedScript,
    code: u32,
    message: String,
    line: String,
}

/// Checks the scripts with one shellcheck process for each processor.
fn run_shellcheck(scripts: &[NamedScript]) -> Vec<ShellcheckFinding<'_>> {
    let directory = tempfile::tempdir().unwrap();
    for (index, script) in scripts.iter().enumerate() {
        fs::write(
            directory.path().join(index.to_string()),
            format!("#!/bin/{}\n{}\n", script.shell, script.text),
        )
        .unwrap();
    }

    let processes = thread::available_parallelism().map_or(1, usize::from).min(scripts.len());
    let check_batch = |first: usize| {
        let mut shellcheck = Command::new("shellcheck");
        shellcheck
            .args(["--norc", "--format", "json1"])
            .args((first..scripts.len()).step_by(processes).map(|index| index.to_string()));

        let output = shellcheck
            .env_remove("SHELLCHECK_OPTS")
            .current_dir(&directory)
            .output()
            .expect("shellcheck: install the package shellcheck");

        // 1 means that it has findings.
        assert!(
            matches!(output.status.code(), Some(0 | 1)),
            "shellcheck failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        serde_json::from_slice::<ShellcheckOutput>(&output.stdout).unwrap().comments
    };

    let comments: Vec<ShellcheckComment> = thread::scope(|scope| {
        let batches: Vec<_> =
            (0..processes).map(|first| scope.spawn(move || check_batch(first))).collect();
        batches.into_iter().flat_map(|batch| batch.join().unwrap()).collect()
    });
    let locate = |comment: ShellcheckComment| {
        let script = &scripts[comment.file.parse::<usize>().unwrap()];
        // The first line of the file is the shebang.
        let line = script
            .text
            .lines()
            .nth(comment.line.saturating_sub(2))
            .unwrap_or_default()
            .trim()
            .to_owned();
        ShellcheckFinding { script, code: comment.code, message: comment.message, line }
    };
    comments.into_iter().map(locate).collect()
}

fn is_accepted(finding: &ShellcheckFinding) -> bool {
    ACCEPTED_FINDINGS.iter().filter(|(code, ..)| *code == finding.code).any(|(_, extent, _)| {
        match extent {
            Line(part) => finding.line.contains(part),
            Script(part) => finding.script.text.contains(part),
        }
    })
}

/// Returns the root file of mfsctl and of every crate of the workspace.
fn list_crate_roots() -> Vec<PathBuf> {
    let crates =
        fs::read_dir("crates").unwrap().map(|entry| entry.unwrap().path().join("src/lib.rs"));
    crates.chain(["src/lib.rs", "src/main.rs"].map(PathBuf::from)).collect()
}

/// Returns the `.sh` files under `directory` that are part of none of the `scripts`.
fn find_unchecked_files(directory: &Path, scripts: &[RenderedScript]) -> Vec<PathBuf> {
    let checked: BTreeSet<PathBuf> = scripts
        .iter()
        .flat_map(|script| &script.literals)
        .map(|literal| literal.file.canonicalize().unwrap())
        .collect();

    let mut unchecked = Vec::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if is_shell_file(&path) && !checked.contains(&path.canonicalize().unwrap()) {
            unchecked.push(path);
        }
    }
    unchecked
}

/// Returns the probes as they are really sent to one node of each kind. Several are put together
/// from the results of many functions.
fn render_survey_probes() -> Vec<NamedScript> {
    let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
    let cluster =
        inventory::load_inventory(Path::new("inventory/lab.yaml"), &options).unwrap().cluster;
    let mut roles = BTreeSet::new();
    let mut texts = BTreeSet::new();
    let probes = cluster
        .nodes
        .iter()
        .filter(|node| roles.insert(&node.roles))
        .flat_map(|node| survey::node_probes(&cluster, node));
    let distinct = probes.filter(|probe| texts.insert(probe.script.clone()));

    // Real values cause these two: a quoted inner script, and a list with one element. Both stay
    // enabled for the same lines in the source.
    let disabled = "# shellcheck disable=SC2016,SC2043";
    let name = |probe: &str| format!("the probe {probe}");
    distinct
        .map(|probe| NamedScript {
            origin: name(&probe.name),
            shell: "sh".to_owned(),
            text: format!("{disabled}\n{}", probe.script),
        })
        .collect()
}

#[test]
fn shell_in_rust_strings_passes_shellcheck() {
    let mut problems = BTreeSet::new();
    let mut found = find_scripts(&list_crate_roots());
    for (part, _) in NOT_SHELL {
        let before = found.len();
        found.retain(|script| !script.text.contains(part));
        if before != found.len() + 1 {
            problems.insert(format!(
                "{part:?} of NOT_SHELL must match one string, and matches {}",
                before - found.len()
            ));
        }
    }

    let unchecked = find_unchecked_files(Path::new("src"), &found);
    assert!(unchecked.is_empty(), "no script includes {unchecked:?}");

    let literals: BTreeSet<_> = found.iter().flat_map(|script| &script.literals).collect();
    let lines: usize = literals.iter().map(|literal| literal.line_count).sum();
    assert!(
        lines >= MINIMUM_LINES,
        "only {lines} lines of shell were found, in {} literals and {} scripts",
        literals.len(),
        found.len()
    );

    let scripts: Vec<NamedScript> =
        found.iter().map(NamedScript::from).chain(render_survey_probes()).collect();
    for finding in run_shellcheck(&scripts).iter().filter(|finding| !is_accepted(finding)) {
        problems.insert(format!(
            "{}\n    SC{}: {}\n    {}",
            finding.script.origin, finding.code, finding.message, finding.line
        ));
    }
    // Not whether it is reported: that differs between versions of shellcheck.
    for (code, Line(part) | Script(part), _) in ACCEPTED_FINDINGS {
        if !scripts.iter().any(|script| script.text.contains(part)) {
            problems.insert(format!(
                "no script contains {part:?}: remove its entry for SC{code} from ACCEPTED_FINDINGS"
            ));
        }
    }
    let advice = "correct the script, or add an entry with the reason to ACCEPTED_FINDINGS or \
                  NOT_SHELL";
    assert!(
        problems.is_empty(),
        "{}\n{advice} in {}",
        Vec::from_iter(problems).join("\n"),
        file!()
    );
}

#[test]
fn faults_are_found_in_every_way_of_writing_a_script() {
    let directory = tempfile::tempdir().unwrap();
    let root = r##"
        mod child;
        const LIBRARY: &str = "used=1\n";
        const CONSTANT: &str = r#"rm $1/constant"#;
        const INCLUDED: &str = concat!(include_str!("library.sh"), "rm \"$from_file\" $1/included");
        fn formatted(path: &str) -> String { format!("{LIBRARY}rm \"${{used}}\" {path} $1/formatted") }
        fn appended() -> String {
            let mut script = String::from("if [ -e \"$1\" ]; then\n");
            script += "rm $1/appended\n";
            writeln!(script, "fi");
            script
        }
        fn condition() -> String { let file = "$1/called"; format!(" && [ -e {file} ]") }
        fn calling() -> String { format!("if [ -e \"$1\" ]{}; then :; fi", condition()) }
        fn without_syntax() { run(["sh", "-c", "cd /plain"]); }
        fn for_bash() { run(vec!["bash".to_owned(), "-c".to_owned(), "[[ -e $1 ]]".to_owned()]); }
        fn advice() -> String { format!("run `rm $1/advice && ls` (or `{CONSTANT}`); then try again") }
        #[cfg(test)]
        mod tests { const SAMPLE: &str = "rm $1/test"; }
    "##;

    for (name, text) in [
        ("lib.rs", root),
        ("child.rs", r#"custom!(NAME => "rm $1/macro");"#),
        ("library.sh", "from_file=1\n"),
    ] {
        fs::write(directory.path().join(name), text).unwrap();
    }

    let scripts: Vec<NamedScript> =
        find_scripts(&[directory.path().join("lib.rs")]).iter().map(NamedScript::from).collect();
    let mut findings: Vec<String> = run_shellcheck(&scripts)
        .iter()
        .map(|finding| format!("SC{} {}", finding.code, finding.line))
        .collect();
    findings.sort();

    let expected = [
        r#"SC2086 if [ -e "$1" ] && [ -e $1/called ]; then :; fi"#,
        r#"SC2086 rm "$from_file" $1/included"#,
        r#"SC2086 rm "${used}" 42 $1/formatted"#,
        "SC2086 rm $1/appended",
        "SC2086 rm $1/constant",
        "SC2086 rm $1/macro",
        "SC2164 cd /plain",
    ];
    assert_eq!(findings, expected);
}

#[test]
fn script_files_are_checked_with_their_prologue_and_none_is_missed() {
    let directory = tempfile::tempdir().unwrap();
    let root = r#"
        const ALONE: &str = include_str!("alone.sh");
        const BODY: &str = include_str!("body.sh");
        fn composed(path: &str) -> String { format!("given={path}\n{BODY}") }
    "#;
    for (name, text) in [
        ("lib.rs", root),
        ("alone.sh", "cd /alone\n"),
        ("body.sh", "ls \"$given\"\nls \"$forgotten\"\n"),
        ("unused.sh", ":\n"),
    ] {
        fs::write(directory.path().join(name), text).unwrap();
    }

    let found = find_scripts(&[directory.path().join("lib.rs")]);
    let literals = found.iter().flat_map(|script| &script.literals);
    assert_eq!(literals.map(|literal| literal.line_count).sum::<usize>(), 3);
    assert_eq!(
        find_unchecked_files(directory.path(), &found),
        [directory.path().join("unused.sh")]
    );

    let scripts: Vec<NamedScript> = found.iter().map(NamedScript::from).collect();
    let mut findings: Vec<String> = run_shellcheck(&scripts)
        .iter()
        .map(|finding| format!("SC{} {}", finding.code, finding.line))
        .collect();
    findings.sort();
    assert_eq!(findings, [r#"SC2154 ls "$forgotten""#, "SC2164 cd /alone"]);
}
