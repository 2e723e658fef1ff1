//! Gives every key of the inventory wrong values, and follows the hints. Start with [`all_keys`].

use std::collections::BTreeSet;

use mfsctl::inventory::keys::{SectionSchema, ValueShape};
use mfsctl::inventory::{self, Diagnostic};
use serde_json::{Value, json};

use super::{DOUBTFUL_QUANTITIES, suggestions_in};

/// A valid inventory that has every kind of section.
const COMPLETE_INVENTORY: &str = "
name: a
vip: {address: 10.0.0.9}
ssh: {}
masters: {disk: /dev/sdb}
drbd: {secret: drbd-secret}
moosefs: {auth: auth-code, version: 4}
keepalived: {}
ha: {witness_secret: witness-secret}
repositories: {moosefs: {mirror: {url: 'http://mirror/debian'}}}
exports: [{path: /, options: [rw, alldirs, maproot=0, admin]}]
topology: [{network: 10.0.0.0/24, switch: 1}]
ipmap: [{clients: [10.2.0.0/16], addresses: {10.0.0.3: 10.2.0.3}}]
chunkservers: {disks: [{path: /mnt/mfs1}]}
clients: {mounts: [{path: /mnt/mfs}]}
tenants: [{name: shop, clients: [k]}]
jobs:
  backup: {nodes: [c, k], keep: {daily: 7}}
  verify: {schedule: monthly}
  snapshots: [{path: /web, schedule: daily, keep: 7}]
notify:
  to: [ops@example.com]
  smtp: [{host: mail, from: mfs@example.com}]
  webhook: {url: 'https://hooks/a'}
groups: {g: {nodes: [m1, m2], storage: {}}}
nodes:
  c: {address: 10.0.0.3, roles: [chunkserver]}
  k: {address: 10.0.0.5, roles: [client]}
  m1: {address: 10.0.0.1, roles: [master, metalogger]}
  m2: {address: 10.0.0.2, roles: [master, metalogger]}
";
/// Other wrong values, in YAML. The last ones are pasted lines with a password.
const OTHER_MISTAKES: [&str; 12] = [
    "/tmp",
    "/dev/sdc",
    "10.0.0.07",
    "onn",
    "every 7h",
    "every 3M",
    "daily at 2",
    "dialy 3am",
    "0 3 1 * 0",
    "at 02:00 and 14:30",
    "'mfsmount /mnt/site fuse ro,mfspassword=s3cret 0 0'",
    "'10.0.0.0/24 / rw,maproot=0,md5pass=s3cret'",
];
/// Marks the value under test while the inventory is JSON.
const MARKER: &str = "VALUE-UNDER-TEST";

/// The result of loading an inventory in which one value was replaced.
struct LoadOutcome {
    /// The resolved cluster, if the inventory is valid.
    cluster: Option<Value>,
    /// The diagnostics in the line of the value.
    diagnostics: Vec<Diagnostic>,
}

fn complete_inventory() -> Value {
    serde_yaml::from_str(COMPLETE_INVENTORY).unwrap()
}

/// Returns the complete inventory without what needs MooseFS 4.
fn inventory_of_moosefs_3() -> Value {
    let mut document = complete_inventory();
    document["moosefs"].as_object_mut().unwrap().remove("version");
    document.as_object_mut().unwrap().remove("ipmap");
    document
}

/// Loads the inventory `base` with `yaml` as the value at a JSON `pointer`. Asserts that no
/// diagnostic shows a secret.
fn load_with(base: &Value, pointer: &str, yaml: &str) -> LoadOutcome {
    let mut document = base.clone();
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    match document.pointer_mut(parent).unwrap() {
        Value::Array(items) => items[0] = json!(MARKER),
        mapping => mapping[key] = json!(MARKER),
    }

    let text = serde_yaml::to_string(&document).unwrap();
    let line = 1 + text.lines().position(|line| line.contains(MARKER)).unwrap();
    let (cluster, mut diagnostics) =
        match inventory::parse_inventory_text("i.yaml", &text.replace(MARKER, yaml)) {
            Ok(loaded) => (Some(json!(loaded.cluster)), loaded.warnings),
            Err(diagnostics) => (None, diagnostics),
        };

    assert!(!format!("{diagnostics:?}").contains("s3cret"), "{pointer}: {diagnostics:?}");
    diagnostics.retain(|diagnostic| diagnostic.line == line);
    LoadOutcome { cluster, diagnostics }
}

/// Returns a JSON pointer to each key of each kind of section, and to the items of its lists.
fn all_keys() -> Vec<String> {
    let schema = inventory::inventory_keys();
    let document = complete_inventory();
    let mut pending = vec![(String::new(), &schema)];
    let mut visited = BTreeSet::new();
    let mut missing = BTreeSet::new();
    let mut pointers = Vec::new();

    while let Some((pointer, section)) = pending.pop() {
        if !document.pointer(&pointer).is_some_and(Value::is_object) {
            missing.insert(section.name);
        } else if visited.insert(section.name) {
            for field in &section.fields {
                let key = format!("{pointer}/{}", field.key);
                let nested = nested_section(&key, &field.shape, &document);
                let item = nested.iter().map(|(item, _)| item).find(|item| item.ends_with("/0"));

                pointers.extend(item.filter(|item| document.pointer(item).is_some()).cloned());
                pointers.push(key);
                pending.extend(nested);
            }
        }
    }

    assert!(missing.is_subset(&visited), "not in the inventory: {:?}", &missing - &visited);
    pointers
}

/// Returns the section that a value of this shape can be or contain, with a pointer to it.
fn nested_section<'s>(
    pointer: &str,
    shape: &'s ValueShape,
    document: &Value,
) -> Option<(String, &'s SectionSchema)> {
    match shape {
        ValueShape::Section(section) => Some((pointer.to_owned(), section)),
        ValueShape::NamedSections(section) => {
            let name = document.pointer(pointer)?.as_object()?.keys().next()?;
            Some((format!("{pointer}/{name}"), section))
        }
        ValueShape::List(item) => nested_section(&format!("{pointer}/0"), item, document),
        ValueShape::AnyOf(shapes) => {
            shapes.iter().find_map(|shape| nested_section(pointer, shape, document))
        }
        _ => None,
    }
}

/// Follows a suggestion about the value at `pointer`. `KEY: VALUE` replaces the enclosing key of
/// that name, and a mapping replaces the enclosing list item. Returns `None` for advice about
/// another key.
fn follow(base: &Value, pointer: &str, suggestion: &str) -> Option<LoadOutcome> {
    let enclosing = |name: &str| {
        let end = format!("{pointer}/").rfind(&format!("/{name}/"))? + 1 + name.len();
        Some(&pointer[..end])
    };

    Some(match suggestion.split_once(": ") {
        _ if suggestion.starts_with('{') => {
            load_with(base, enclosing("0").unwrap_or(pointer), suggestion)
        }
        Some((key, value)) => load_with(base, enclosing(key)?, value),
        None if suggestion.len() == 1 => load_with(base, pointer, &format!("'{suggestion}'")),
        None => load_with(base, pointer, suggestion),
    })
}

/// Returns the resolved cluster as text. A disk's limit keeps its spelling there, so the optional
/// unit of bytes is removed.
fn meaning_of(outcome: &LoadOutcome) -> Option<String> {
    Some(outcome.cluster.as_ref()?.to_string().replace("B\"", "\""))
}

/// Returns whether a warning says that an accepted value can be read in several ways.
fn names_readings(diagnostic: &Diagnostic) -> bool {
    let phrases = ["no unit", "not months", "powers of"];
    diagnostic.warning && phrases.iter().any(|phrase| diagnostic.message.contains(phrase))
}

#[test]
fn every_suggestion_for_every_key_is_accepted_and_keeps_the_meaning() {
    assert_suggestions_work(&inventory_of_moosefs_3());
}

#[test]
fn every_suggestion_is_also_accepted_with_moosefs_4() {
    assert_suggestions_work(&complete_inventory());
}

fn assert_suggestions_work(base: &Value) {
    let has_parent = |pointer: &String| base.pointer(pointer.rsplit_once('/').unwrap().0).is_some();
    let mut followed = BTreeSet::new();
    let mut failures = BTreeSet::new();
    for pointer in all_keys().into_iter().filter(has_parent) {
        for typed in DOUBTFUL_QUANTITIES.into_iter().chain(OTHER_MISTAKES) {
            let original = load_with(base, &pointer, typed);
            for diagnostic in &original.diagnostics {
                let hint = diagnostic.hint.clone().unwrap_or_default();
                if !followed.insert((pointer.clone(), hint.clone())) {
                    continue;
                }

                let mut keeps_meaning = false;
                for suggestion in suggestions_in(&hint) {
                    let Some(outcome) = follow(base, &pointer, &suggestion) else { continue };
                    keeps_meaning |= meaning_of(&outcome) == meaning_of(&original);
                    if let Some(error) = outcome.diagnostics.iter().find(|found| !found.warning) {
                        failures.insert(format!("{pointer}: {hint} => {}", error.message));
                    }
                }

                if names_readings(diagnostic) && !keeps_meaning {
                    failures.insert(format!("{pointer}: {hint} => nothing means {typed}"));
                }
            }
        }
    }

    assert!(followed.len() > 300, "only {} hints", followed.len());
    assert!(failures.is_empty(), "{}", Vec::from_iter(failures).join("\n"));
}

#[test]
fn the_suggestion_for_a_refused_value_means_the_same() {
    let base = &inventory_of_moosefs_3();
    for (pointer, typed, equivalent) in [
        (
            "/clients/mounts/0",
            "mfsmount /mnt/site fuse ro,_netdev,mfssubfolder=/web 0 0",
            "{path: /mnt/site, folder: /web, options: [ro]}",
        ),
        (
            "/clients/mounts/0",
            "mfsmaster:/web /mnt/site moosefs noatime,mfsport=9521,mfspassword=s3cret 0 0",
            "{path: /mnt/site, folder: /web, port: 9521, options: [noatime], password: x, \
             form: nfs}",
        ),
        (
            "/exports/0",
            "10.0.0.0/24 / rw,maproot=0,password=s3cret",
            "{network: 10.0.0.0/24, path: /, options: [rw, maproot=0], password: x}",
        ),
        ("/topology/0", "'* 2'", "{network: '*', switch: 2}"),
        ("/chunkservers/disks/0", "</mnt/a -5GiB", "{path: /mnt/a, mark: '<', limit: -5GiB}"),
        ("/chunkservers/disks/0", "/dev/sdc", "{path: /mnt/mfs1, device: /dev/sdc}"),
        ("/nodes/c/address", "010.000.000.033", "10.0.0.33"),
        ("/jobs/backup/schedule", "dialy 3am", "daily 03:00"),
        ("/jobs/backup/schedule", "0 2 * * 6 /usr/bin/backup", "weekly sat 02:00"),
    ] {
        let hint = load_with(base, pointer, typed).diagnostics.remove(0).hint.unwrap();
        let [suggestion] = &suggestions_in(&hint)[..] else { panic!("{typed}: {hint}") };

        let expected = load_with(base, pointer, equivalent).cluster.expect(equivalent);
        assert_eq!(
            follow(base, pointer, suggestion).unwrap().cluster,
            Some(expected),
            "{typed}: {hint}"
        );
    }
}

#[test]
fn a_line_that_yaml_has_split_at_its_commas_gets_no_partial_suggestion() {
    let line = "[mfsmount /mnt/site fuse ro,mfssubfolder=/web,mfspassword=s3cret 0 0]";
    let hint = load_with(&inventory_of_moosefs_3(), "/clients/mounts", line)
        .diagnostics
        .remove(0)
        .hint
        .unwrap();
    assert!(hint.contains("put quotes around the whole line"), "{hint}");
}
