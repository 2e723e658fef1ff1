//! Tests every check of inventories with an invalid file and its exact diagnostics. Start with
//! [`assert_fixture_diagnostics`].
//!
//! `MFSCTL_UPDATE_FIXTURES=1` writes the current diagnostics next to each file. Read the difference
//! before you keep it.

use std::path::Path;

use mfsctl::inventory::secret::Secret;
use mfsctl::inventory::workstation::SecretResolver;
use mfsctl::inventory::{self, Diagnostic, LoadEnvironment, SourceText};

/// Parses an inventory. Returns `true` with its warnings if it is valid, and otherwise `false` with
/// its errors.
fn parse_and_format_diagnostics(
    name: &str,
    text: String,
    is_readable_by_others: bool,
) -> (bool, String) {
    let path = Path::new(name);
    let base = Path::new("/etc/mfsctl");
    let workstation = SecretResolver {
        pending_secret_files: [(base.join("KEY"), Secret::new("s3cret-key"))].into(),
        ..SecretResolver::default()
    };
    let around = LoadEnvironment {
        base,
        home: None,
        secret_resolver: Some(&workstation),
        readable_file: is_readable_by_others.then_some(path),
    };

    let result = inventory::parse_inventory(&[SourceText { name: name.to_owned(), text }], &around);
    let format_all =
        |list: &[Diagnostic]| list.iter().map(|d| format!("{d}\n")).collect::<String>();
    match result {
        Ok(loaded) => (true, format_all(&loaded.warnings)),
        Err(errors) => (false, format_all(&errors)),
    }
}

/// Asserts that each YAML fixture in `directory` loads or fails as `should_load` says, prints the
/// diagnostics in the `.txt` file next to it, and reveals no secret.
fn assert_fixture_diagnostics(directory: &str, should_load: bool) {
    let directory =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/inventory").join(directory);
    let mut differing = Vec::new();
    let mut count = 0;
    for entry in std::fs::read_dir(&directory).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|e| e != "yaml") {
            continue;
        }

        count += 1;
        let name = path.file_name().unwrap().to_str().unwrap();
        let (loaded, text) =
            parse_and_format_diagnostics(name, std::fs::read_to_string(&path).unwrap(), false);
        assert_eq!(loaded, should_load, "{name}: {text}");
        assert!(!text.contains("s3cret"), "{name} shows a secret: {text}");

        let expected_path = path.with_extension("txt");
        if std::env::var_os("MFSCTL_UPDATE_FIXTURES").is_some() {
            std::fs::write(&expected_path, &text).unwrap();
        }

        let expected = std::fs::read_to_string(&expected_path).unwrap_or_default();
        if text != expected || text.is_empty() {
            differing.push(format!("{name}: wanted\n{expected}\nsaid\n{text}"));
        }
    }

    assert!(count > 2, "no fixtures in {}", directory.display());
    assert!(differing.is_empty(), "{}", differing.join("\n\n"));
}

#[test]
fn invalid_inventories_get_the_expected_errors() {
    assert_fixture_diagnostics("bad", false);
}

#[test]
fn questionable_inventories_get_the_expected_warnings() {
    assert_fixture_diagnostics("warn", true);
}

#[test]
fn plain_secrets_in_a_readable_file_cause_a_warning() {
    let text = include_str!("../inventory/lab.yaml").to_owned();
    let (good, warned) = parse_and_format_diagnostics("lab.yaml", text.clone(), true);
    assert!(good);
    assert_eq!(
        warned,
        "lab.yaml:12:11: warning: 5 secrets in plain text in a file that other users can read\n  \
         hint: chmod 600 lab.yaml, or use !env, !file, !command or !age\n"
    );
    assert_eq!(parse_and_format_diagnostics("lab.yaml", text, false), (true, String::new()));
}

/// A typo near a secret must not make a diagnostic print the secret.
#[test]
fn no_typo_reveals_a_secret() {
    let text = "name: mfs\n\
                vip: 172.16.0.47\n\
                drbd:\n  secret: s3cret-drbd\n\
                moosefs: {auth: s3cret-auth}\n\
                ha:\n  witness_secret: \"s3cret-wit\"\n\
                ssh:\n  password: s3cret-ssh\n\
                tenants:\n  - name: a\n    password: s3cret-a\n\
                notify:\n  webhook: http://s3cret-hook/\n\
                exports:\n  - {path: /, password: s3cret-exp}\n\
                nodes:\n  a:\n    ssh:\n      sudo_password: s3cret-sudo\n    address: \
                172.16.0.41\n";

    let characters: Vec<char> = text.chars().collect();
    let whole = |part: &[char]| part.iter().collect::<String>();
    let mut tried = 0;
    let mut leaks = Vec::new();
    for at in 0..characters.len() {
        let (before, after) = characters.split_at(at);
        let mut variants = vec![whole(before) + &whole(&after[1..])];
        for typo in
            [':', '\n', ' ', '!', '&', '*', '{', '[', '"', '\'', '#', ',', '-', '|', '\t', '?', '@']
        {
            variants.push(format!("{}{typo}{}", whole(before), whole(after)));
        }
        for variant in variants {
            tried += 1;
            let (_, diagnostics) =
                parse_and_format_diagnostics("slip.yaml", variant.clone(), false);
            if diagnostics.contains("s3cret") {
                leaks.push(format!("{variant}\n→ {diagnostics}"));
            }
        }
    }

    assert!(tried > 5000);
    assert!(leaks.is_empty(), "{} of {tried}: {}", leaks.len(), leaks[0]);
}
