//! Loads the inventory, the YAML file that describes a cluster, and resolves it to a
//! [`model::Cluster`]. The entry point is [`load_inventory`].
//!
//! The text is parsed into a YAML tree with positions (`tree`), read into a typed document
//! (`document`), merged and checked (`merge`, `check`), and resolved to the [`model`]. Loading does
//! not stop at the first error: all errors are reported with their positions.

mod admission;
mod check;
mod confusables;
pub mod copy;
pub mod daemon;
pub mod diagnostic;
pub mod disk_line;
mod document;
pub mod edit;
pub mod encoding;
pub mod export;
mod export_option;
mod fields;
pub mod foreign;
mod job_list;
pub mod keys;
pub mod layout;
mod merge;
pub mod model;
pub mod mount_option;
mod native_line;
pub mod password;
pub mod pgp;
pub mod ports;
mod reader;
mod resolve;
pub mod retired_secrets;
pub mod rule;
pub mod schema;
pub mod secret;
pub mod select;
pub mod setting;
mod shell_quotes;
pub mod source;
pub mod starter;
pub mod stored_secret;
pub mod suggest;
mod tree;
pub mod value;
pub mod version_line;
pub mod workstation;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use diagnostic::Diagnostic;
use diagnostic::{DiagnosticCollector, SourcePosition};
use document::InventoryDocument;
pub use document::inventory_keys;
use model::Cluster;
use reader::ValueReader;
use remote::shell::shell_quote;
use secret::Secret;
use stored_secret::StoredSecret;
use tree::{YamlNode, YamlValue};
use workstation::SecretResolver;

/// The content of an inventory or overlay, with the name that messages use for it.
#[derive(Debug, Clone)]
pub struct SourceText {
    /// The name, usually the path as the operator gave it.
    pub name: String,
    pub text: String,
}

/// The options of [`load_inventory`].
#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// Overlays that are applied to the inventory in order; see [`parse_inventory`].
    pub overlays: Vec<SourceText>,
    /// Files with age identities, for `!age` secrets.
    pub age_identities: Vec<PathBuf>,
    /// Replace secrets that are stored outside the file by placeholders instead of reading them.
    pub without_secrets: bool,
    /// The text is a draft that will not be saved in this form, so plain-text secrets cause no
    /// warning.
    pub draft: bool,
    /// Secret files that have not been written yet, with the secrets that they will hold.
    pub pending_secret_files: BTreeMap<PathBuf, Secret>,
}

/// A valid inventory: the resolved cluster, the warnings and the locations of its secrets.
#[derive(Debug, Clone)]
pub struct LoadedInventory {
    pub cluster: Cluster,
    /// Problems that do not prevent the inventory from being used.
    pub warnings: Vec<Diagnostic>,
    /// The secrets and where they are stored, in the order in which they were read.
    pub secrets: Vec<StoredSecret>,
}

/// The environment in which an inventory is read: its base directories and its access to external
/// secrets.
pub struct LoadEnvironment<'a> {
    /// The directory against which relative paths are resolved.
    pub base: &'a Path,
    /// What `~` stands for.
    pub home: Option<&'a Path>,
    /// Reads secrets that are stored outside the text. Without it, they are replaced by
    /// placeholders.
    pub secret_resolver: Option<&'a SecretResolver>,
    /// The inventory file, if other users can read it. Plain-text secrets in it then cause a
    /// warning.
    pub readable_file: Option<&'a Path>,
}

impl LoadEnvironment<'_> {
    /// Returns the environment for a text that does not come from a file.
    fn detached() -> Self {
        Self { base: Path::new(""), home: None, secret_resolver: None, readable_file: None }
    }
}

/// Reads an inventory file, applies its overlays, reads its secrets and validates it.
///
/// # Errors
/// All diagnostics, including warnings, sorted by position.
pub fn load_inventory(
    path: &Path,
    options: &LoadOptions,
) -> Result<LoadedInventory, Vec<Diagnostic>> {
    let text = workstation::read_inventory_file(path).map_err(|diagnostic| vec![*diagnostic])?;
    load_inventory_text(path, text, options)
}

/// Works like [`load_inventory`], but uses `text` instead of the content of the file at `path`.
pub fn load_inventory_text(
    path: &Path,
    text: String,
    options: &LoadOptions,
) -> Result<LoadedInventory, Vec<Diagnostic>> {
    let name = path.display().to_string();
    let mut texts = vec![SourceText { name, text }];
    texts.extend(options.overlays.iter().cloned());
    let resolver = SecretResolver {
        age_identities: options.age_identities.clone(),
        pending_secret_files: options.pending_secret_files.clone(),
    };
    let home = std::env::home_dir();
    let environment = LoadEnvironment {
        base: path.parent().unwrap_or(Path::new("")),
        home: home.as_deref(),
        secret_resolver: (!options.without_secrets).then_some(&resolver),
        readable_file: (!options.draft && workstation::is_readable_by_others(path)).then_some(path),
    };
    parse_inventory(&texts, &environment)
}

/// Parses and validates an inventory that does not come from a file. External secrets are replaced
/// by placeholders.
pub fn parse_inventory_text(name: &str, text: &str) -> Result<LoadedInventory, Vec<Diagnostic>> {
    let text = SourceText { name: name.to_owned(), text: text.to_owned() };
    parse_inventory(&[text], &LoadEnvironment::detached())
}

/// Parses and validates an inventory. The first text is the inventory, and the others are overlays.
///
/// Overlays merge mappings key by key and replace everything else. Their `ssh` and `repositories`
/// describe the environment rather than the cluster, so these replace the inventory's sections
/// entirely; `ssh` also replaces that of groups and nodes.
///
/// # Errors
/// All diagnostics, including warnings, sorted by position.
pub fn parse_inventory(
    texts: &[SourceText],
    environment: &LoadEnvironment<'_>,
) -> Result<LoadedInventory, Vec<Diagnostic>> {
    let mut collector = DiagnosticCollector::new(texts.iter().map(|t| t.name.clone()).collect());
    let result = read_cluster(texts, environment, &mut collector);
    if !collector.is_error_free() {
        texts.iter().enumerate().for_each(|(file, text)| {
            collector.report_confusables(file, &confusables::find_confusables(&text.text))
        });
    }
    let diagnostics = collector.finish();
    match result {
        Some((cluster, secrets)) => Ok(LoadedInventory { cluster, warnings: diagnostics, secrets }),
        None => Err(texts
            .first()
            .and_then(diagnose_foreign_file)
            .map_or(diagnostics, |diagnostic| vec![diagnostic])),
    }
}

/// Returns a single diagnostic if the text is recognisably another kind of file. Listing its errors
/// as an inventory would help nobody.
fn diagnose_foreign_file(text: &SourceText) -> Option<Diagnostic> {
    let foreign = foreign::recognise_foreign_file(&text.text)?;
    let hint = match matches!(
        foreign.content,
        foreign::ForeignContent::Nothing | foreign::ForeignContent::Invalid(_)
    ) {
        true => "name the right file with -i FILE; `mfsctl inventory init` writes one".to_owned(),
        false => format!(
            "`mfsctl -i NEW.yaml inventory init --from {}` converts it to an inventory",
            shell_quote(&text.name)
        ),
    };

    let message = format!("this is {}, not an mfsctl inventory", foreign.description);
    Some(Diagnostic {
        file: text.name.clone(),
        line: 1,
        column: 1,
        message,
        hint: Some(hint),
        warning: false,
        is_syntax_error: false,
    })
}

/// Parses the texts, applies the overlays and resolves the cluster and its secrets. Returns `None`
/// if errors were recorded.
fn read_cluster(
    texts: &[SourceText],
    environment: &LoadEnvironment<'_>,
    diagnostics: &mut DiagnosticCollector,
) -> Option<(Cluster, Vec<StoredSecret>)> {
    let mut tree = tree::parse_yaml(&texts.first()?.text, 0, diagnostics)?;
    for (file, text) in texts.iter().enumerate().skip(1) {
        apply_overlay(&mut tree, tree::parse_yaml(&text.text, file, diagnostics)?);
    }

    let keys = inventory_keys();
    let mut reader = ValueReader::new(diagnostics, &keys, texts, environment);
    let (document, _) = InventoryDocument::read(&mut reader, Ok(&tree));
    let ValueReader { secrets, plain_secrets, .. } = reader;
    let plain: Vec<SourcePosition> = plain_secrets.into_iter().filter(|at| at.file == 0).collect();
    if let (Some(path), Some(first)) = (environment.readable_file, plain.iter().min()) {
        let message = format!(
            "{} in plain text in a file that other users can read",
            if plain.len() == 1 {
                "a secret".to_owned()
            } else {
                format!("{} secrets", plain.len())
            }
        );
        diagnostics.warn(
            *first,
            message,
            format!(
                "chmod 600 {}, or use !env, !file, !command or !age",
                shell_quote(&path.display().to_string())
            ),
        );
    }

    let cluster = resolve::resolve_cluster(&document, diagnostics)?;
    let source = copy::InventorySource::new(tree, secrets.clone());
    Some((Cluster { source, ..cluster }, secrets))
}

/// Merges an overlay into the inventory's tree. The overlay's `ssh` and `repositories` replace the
/// existing sections instead of being merged.
fn apply_overlay(base: &mut YamlNode, overlay: YamlNode) {
    if let YamlValue::Map(entries) = &mut base.kind {
        let has = |name: &str| overlay.get(name).is_some();
        entries.retain(|(k, _)| {
            !(matches!(k.value.as_str(), "ssh" | "repositories") && has(&k.value))
        });
        if has("ssh") {
            for (_, members) in
                entries.iter_mut().filter(|(k, _)| matches!(k.value.as_str(), "groups" | "nodes"))
            {
                remove_ssh_sections(members);
            }
        }
    }
    base.overlay(overlay);
}

/// Removes the `ssh` key from every entry of a `groups` or `nodes` mapping.
fn remove_ssh_sections(members: &mut YamlNode) {
    let YamlValue::Map(members) = &mut members.kind else { return };
    for (_, member) in members {
        if let YamlValue::Map(keys) = &mut member.kind {
            keys.retain(|(k, _)| k.value != "ssh");
        }
    }
}
