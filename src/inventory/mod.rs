//! The inventory: one YAML file describes a cluster; [`model::Cluster`] is what it resolves to.
//!
//! text → [`tree`] (with places) → [`document`] (typed) → checks and merging → [`model`].
//! Every error is kept and reported with its place; nothing stops at the first.

mod ansible;
mod check;
pub mod daemon;
pub mod diagnostic;
mod document;
pub mod edit;
pub mod encoding;
pub mod export;
mod fields;
pub mod foreign;
pub mod kept;
pub mod keys;
pub mod layout;
mod line;
mod merge;
pub mod model;
pub mod mount_option;
pub mod pgp;
mod reader;
mod resolve;
pub mod rule;
pub mod schema;
pub mod secret;
pub mod select;
pub mod setting;
mod sign;
pub mod source;
pub mod starter;
pub mod suggest;
mod tree;
pub mod unit;
pub mod version_line;
pub mod workstation;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use diagnostic::Diagnostic;
pub use document::keys;

use diagnostic::{Findings, Pos};
use document::Document;
use kept::Kept;
use model::Cluster;
use reader::Reader;
use secret::Secret;
use tree::{Kind, Tree};
use workstation::Workstation;

use crate::remote::shell::quote;

/// A text and the name it is known by in messages.
#[derive(Debug, Clone)]
pub struct Text {
    /// Name, usually the path as the operator gave it.
    pub name: String,
    pub text: String,
}

#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// Texts laid over the inventory, in order; see [`parse`].
    pub overlays: Vec<Text>,
    /// Files with age identities, for `!age` secrets.
    pub age_identities: Vec<PathBuf>,
    /// Read no secrets from outside the file: they become a stand-in.
    pub without_secrets: bool,
    /// The text is a draft that is not written as it is: nothing is said of secrets that stand in it in clear.
    pub draft: bool,
    /// Files that are not written yet, with the secrets that they will hold.
    pub unwritten: BTreeMap<PathBuf, Secret>,
}

/// A good inventory.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub cluster: Cluster,
    /// What should be looked at all the same.
    pub warnings: Vec<Diagnostic>,
    /// Where its secrets are kept, in the order they are read in.
    pub secrets: Vec<Kept>,
}

/// Where an inventory is read from, and what reads its secrets.
pub struct Surroundings<'a> {
    /// Directory that relative paths start from.
    pub base: &'a Path,
    /// What `~` stands for.
    pub home: Option<&'a Path>,
    /// What reads secrets from outside the text; without it they become a stand-in.
    pub workstation: Option<&'a Workstation>,
    /// The inventory file, when others may read it: plain secrets in it are warned of.
    pub readable_file: Option<&'a Path>,
}

impl Surroundings<'_> {
    /// Those of a text that stands in no file.
    fn none() -> Self {
        Self { base: Path::new(""), home: None, workstation: None, readable_file: None }
    }
}

/// Reads an inventory file, its overlays and its secrets.
///
/// # Errors
/// All that is wrong, warnings included, sorted by place.
pub fn load(path: &Path, options: &LoadOptions) -> Result<Loaded, Vec<Diagnostic>> {
    let text = workstation::read_text(path).map_err(|diagnostic| vec![*diagnostic])?;
    load_text(path, text, options)
}

/// Reads an inventory as [`load`] does, but this text instead of what the file holds.
pub fn load_text(path: &Path, text: String, options: &LoadOptions) -> Result<Loaded, Vec<Diagnostic>> {
    let name = path.display().to_string();
    let mut texts = vec![Text { name, text }];
    texts.extend(options.overlays.iter().cloned());
    let workstation = Workstation { age_identities: options.age_identities.clone(), unwritten: options.unwritten.clone() };
    let home = std::env::home_dir();
    let surroundings = Surroundings {
        base: path.parent().unwrap_or(Path::new("")),
        home: home.as_deref(),
        workstation: (!options.without_secrets).then_some(&workstation),
        readable_file: (!options.draft && workstation::others_can_read(path)).then_some(path),
    };
    parse(&texts, &surroundings)
}

/// Reads a text that stands in no file, with stand-ins for the secrets that it refers to.
pub fn parse_text(name: &str, text: &str) -> Result<Loaded, Vec<Diagnostic>> {
    let text = Text { name: name.to_owned(), text: text.to_owned() };
    parse(&[text], &Surroundings::none())
}

/// Reads an inventory from texts: the first is the inventory, the others are laid over it.
///
/// Overlays merge mappings key by key and replace everything else. Their `ssh` and `repositories` describe
/// surroundings, not the cluster: those replace the inventory's own whole, `ssh` also that of groups and nodes.
///
/// # Errors
/// All that is wrong, warnings included, sorted by place.
pub fn parse(texts: &[Text], surroundings: &Surroundings<'_>) -> Result<Loaded, Vec<Diagnostic>> {
    let mut findings = Findings::new(texts.iter().map(|t| t.name.clone()).collect());
    let result = read_all(texts, surroundings, &mut findings);
    if !findings.clean() {
        texts.iter().enumerate().for_each(|(file, text)| findings.explain(file, &sign::find(&text.text)));
    }
    let diagnostics = findings.finish();
    match result {
        Some((cluster, secrets)) => Ok(Loaded { cluster, warnings: diagnostics, secrets }),
        None => Err(texts.first().and_then(foreign_file).map_or(diagnostics, |diagnostic| vec![diagnostic])),
    }
}

/// One sentence for a file that is something else: its errors would help nobody.
fn foreign_file(text: &Text) -> Option<Diagnostic> {
    let foreign = foreign::recognise(&text.text)?;
    let hint = match foreign.machines.is_empty() {
        true => "name the right file with -i FILE; `mfsctl inventory init` writes one".to_owned(),
        false => format!("`mfsctl -i NEW.yaml inventory init --from {}` makes an inventory of it", quote(&text.name)),
    };
    let message = format!("this is {}, not an inventory of mfsctl", foreign.what);
    Some(Diagnostic { file: text.name.clone(), line: 1, column: 1, message, hint: Some(hint), warning: false, is_syntax_error: false })
}

/// `None` when there are errors.
fn read_all(texts: &[Text], surroundings: &Surroundings<'_>, findings: &mut Findings) -> Option<(Cluster, Vec<Kept>)> {
    let mut tree = tree::parse(&texts.first()?.text, 0, findings)?;
    for (file, text) in texts.iter().enumerate().skip(1) {
        lay_over(&mut tree, tree::parse(&text.text, file, findings)?);
    }
    let keys = keys();
    let mut reader = Reader::new(findings, &keys, texts, surroundings);
    let (document, _) = Document::read(&mut reader, Ok(&tree));
    let Reader { secrets, plain_secrets, .. } = reader;
    let plain: Vec<Pos> = plain_secrets.into_iter().filter(|at| at.file == 0).collect();
    if let (Some(path), Some(first)) = (surroundings.readable_file, plain.iter().min()) {
        let message = format!(
            "{} in plain text in a file that other users can read",
            if plain.len() == 1 { "a secret".to_owned() } else { format!("{} secrets", plain.len()) }
        );
        findings.warn(*first, message, format!("chmod 600 {}, or use !env, !file, !command or !age", quote(&path.display().to_string())));
    }
    resolve::resolve(&document, findings).map(|cluster| (cluster, secrets))
}

fn lay_over(base: &mut Tree, over: Tree) {
    if let Kind::Map(entries) = &mut base.kind {
        let has = |name: &str| over.get(name).is_some();
        entries.retain(|(k, _)| !(matches!(k.value.as_str(), "ssh" | "repositories") && has(&k.value)));
        if has("ssh") {
            for (_, members) in entries.iter_mut().filter(|(k, _)| matches!(k.value.as_str(), "groups" | "nodes")) {
                forget_ssh(members);
            }
        }
    }
    base.overlay(over);
}

fn forget_ssh(members: &mut Tree) {
    let Kind::Map(members) = &mut members.kind else { return };
    for (_, member) in members {
        if let Kind::Map(keys) = &mut member.kind {
            keys.retain(|(k, _)| k.value != "ssh");
        }
    }
}
