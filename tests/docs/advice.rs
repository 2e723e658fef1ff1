//! Checks that every remedy is tested: a scenario causes the fault, runs the command that the
//! finding prints, and sees the finding disappear. [`NOT_TRIED`] lists the exceptions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use mfsctl::health::catalogue;

use super::command;
use crate::architecture::find_rust_files;

/// The findings whose remedy no scenario runs, each with the reason. A fault that a scenario can
/// cause belongs in a scenario instead.
const NOT_TRIED: &[(&str, &str)] = &[
    ("drbd-two-primaries", "two masters that stay elected need a network that drops VRRP"),
    ("split-brain", "a person chooses the side; group split-brain runs it"),
    ("drbd-unrelated", "a person chooses the side; group split-brain runs it"),
    ("volumes-lost", "a person accepts the loss; group rebuild-volumes runs it"),
    ("drbd-unconfigured", "seen for a moment only; drbd-down has the same command"),
    ("drbd-disk-failed", "no disk of the lab fails; drbd-down has the same command"),
    ("changelog-endless", "needs a release with that error; group rolling-upgrade runs it"),
    ("master-packages-differ", "needs packages of two versions; group rolling-upgrade runs it"),
    ("witnesses-few", "the inventory needs more nodes first"),
    (
        "jobs-unscheduled",
        "the inventory needs a `jobs` section first; jobs-stopped has the same command",
    ),
    ("witnesses-change", "needs a master that is away while the witnesses change"),
    ("witness-silent", "needs three witnesses; witness-majority-lost has the same command"),
    ("volume-low", "volume-full has the same command"),
    ("master-line", "needs packages of two versions; group moosefs-3-to-4 runs it"),
    ("chunkserver-newer", "needs packages of two versions; group rolling-upgrade runs it"),
    ("chunkserver-older", "needs packages of two versions; group rolling-upgrade runs it"),
    ("old-process", "needs packages of two versions"),
    ("disk-damaged", "no disk of the lab fails"),
    ("flush-errors", "no disk of the lab fails"),
    (
        "chunks-missing",
        "its command can outlast the timeout of a remedy, so the site power cuts run it themselves",
    ),
    ("disk-slow", "no disk of the lab is slow; group add-remove-chunkservers runs it"),
    ("chunks-single", "a person chooses the files; group file-commands runs it"),
    ("quota-full", "a person chooses the limit; tests/files/statements.rs runs it"),
    ("quota-low", "quota-full has the same command"),
    ("mount-no-session", "needs a mount that the master forgot"),
    ("root-export-open", "the inventory needs a network or a password first"),
    ("meta-export-open", "the inventory needs a network and a password first"),
    ("export-open", "the inventory needs a network first; group upgrade-from-b4481836 runs it"),
    ("daemon-outside-unit", "group cluster-removal runs it"),
    ("auth-code-off", "the inventory must be edited first; group adopt-variations runs it"),
    ("auth-code-not-asked", "group secret-rotation runs it"),
    (
        "new-chunks-untold",
        "needs the scripts of the first release; group upgrade-from-4ddd1b8 provisions them",
    ),
    ("protocol-open", "the inventory must be edited first"),
    ("firewall-closed", "the lab's usual kernel has no packet filter"),
];

/// Returns each finding id that a scenario passes to `apply_remedy`, with the path of that
/// scenario's file.
fn findings_with_tested_remedy() -> BTreeMap<String, String> {
    let call = regex::Regex::new(r#"\bapply_remedy\([^()"]*"([a-z-]+)""#).unwrap();
    let mut ids = BTreeMap::new();
    for path in find_rust_files(vec!["tests/lab".into(), "tests/nodes".into()]) {
        let text = fs::read_to_string(&path).unwrap();
        ids.extend(
            call.captures_iter(&text).map(|c| (c[1].to_owned(), path.display().to_string())),
        );
    }
    ids
}

#[test]
fn every_command_that_a_finding_advises_is_run_by_a_scenario() {
    let followed = findings_with_tested_remedy();
    let excused = BTreeMap::from_iter(NOT_TRIED.iter().copied());
    let known: BTreeSet<&str> = catalogue::all_definitions().map(|e| e.id).collect();
    let mut problems: Vec<String> = followed
        .iter()
        .map(|(id, path)| (id.as_str(), path.as_str()))
        .chain(excused.keys().map(|id| (*id, "NOT_TRIED")))
        .filter(|(id, _)| !known.contains(id))
        .map(|(id, place)| format!("{place}: there is no finding {id}"))
        .collect();

    for entry in catalogue::all_definitions() {
        let id = entry.id;
        let advised = command::extract_remedy_command(entry.fix);
        problems.extend(match (advised, followed.get(id), excused.get(id)) {
            (Some(command), None, None) => Some(format!("{id}: no scenario follows it: {command}")),
            (None, Some(path), _) => {
                Some(format!("{id}: {path} follows it, but the catalogue names no command"))
            }
            (None, None, Some(_)) => {
                Some(format!("{id}: in NOT_TRIED, but the catalogue names no command"))
            }
            (Some(_), Some(path), Some(_)) => {
                Some(format!("{id}: in NOT_TRIED, but {path} follows it"))
            }
            _ => None,
        });
    }

    assert!(problems.is_empty(), "advice that nobody has tried:\n{}", problems.join("\n"));
    assert!(excused.values().all(|reason| !reason.is_empty()));
}
