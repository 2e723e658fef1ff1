//! A mapping of the inventory, read key by key.
//!
//! A key is declared where it is read, with what the manual says of it and what its value looks like:
//!
//! ```ignore
//! port: f.key("port", "replication port; default 7788").int(1, 65535).unwrap_or(7788),
//! ```
//!
//! The keys of a section are those that its function asks for. It asks for all of them, whatever is written: reading nothing lists them.

use std::path::PathBuf;
use std::time::Duration;

use super::diagnostic::{Placed, Pos};
use super::kept::SecretKind;
use super::keys::{Field, Section, Shape};
use super::line;
use super::reader::{ExpectedValue, Reader, with_colon};
use super::rule::{self, Verdict};
use super::secret::Secret;
use super::suggest::listed;
use super::tree::{self, Kind, Tree};
use crate::remote::Target;

/// The keys of one mapping, while they are read.
pub struct Fields<'r, 'a> {
    pub r: &'r mut Reader<'a>,
    /// Where the mapping starts.
    pub at: Pos,
    /// How messages name it: `node "node3"`.
    pub what: String,
    /// Whether something else than a mapping stands there.
    pub broken: bool,
    entries: &'a [(tree::Key, Tree)],
    /// A text in place of the mapping, and the key whose value it is.
    alone: Option<(&'static str, &'a Tree)>,
    /// The keys asked for so far.
    section: Section,
}

/// A kind of mapping: its name in the schema, and the key whose value may stand in its place.
pub type Name = (&'static str, Option<&'static str>);

/// Reads a mapping, and tells what keys it can have. `read` gets an empty one where none is written, or something else stands there.
pub fn read<'a, T>(
    r: &mut Reader<'a>,
    (name, only): Name,
    what: String,
    tree: Result<&'a Tree, Pos>,
    read: impl FnOnce(&mut Fields<'_, 'a>) -> T,
) -> (T, Section) {
    let line = tree.ok().and_then(|tree| Some((tree.at, line::mapping(name, tree.plain_text()?)?)));
    if let Some((at, (file, mapping))) = line {
        r.error(at, format!("{what} is written here as in {file}"), format!("write {mapping}"));
        return self::read(r, (name, only), what, Err(at), read);
    }
    let (mut entries, mut alone): (&[_], _) = (&[], None);
    let is_mapping = match tree.map(|tree| (tree, &tree.kind)) {
        Ok((tree, Kind::Scalar { .. })) if only.is_some() => {
            alone = only.map(|key| (key, tree));
            true
        }
        Ok((tree, Kind::Map(written))) if tree.tag.is_none() => {
            entries = written;
            true
        }
        Ok((tree, _)) => tree.is_null(),
        Err(_) => false,
    };
    // Nobody has written what is read of nothing.
    let said = (!is_mapping).then(|| std::mem::take(r.findings));
    let at = tree.map_or_else(|place| place, |tree| tree.at);
    let section = Section { name, fields: Vec::new() };
    let mut fields = Fields { r, at, what, broken: !is_mapping && tree.is_ok(), entries, alone, section };
    let value = read(&mut fields);
    if let Some(said) = said {
        *fields.r.findings = said;
    }
    match tree {
        Ok(tree) if fields.broken => fields.expected(tree),
        _ if is_mapping && alone.is_none() => fields.check(),
        _ => {}
    }
    (value, fields.section)
}

impl<'r, 'a> Fields<'r, 'a> {
    /// Asks for a key.
    pub fn key(&mut self, key: &'static str, about: &'static str) -> Key<'_, 'r, 'a> {
        Key { fields: self, key, about, required: false }
    }

    /// Asks for a key that must be there.
    pub fn must(&mut self, key: &'static str, about: &'static str) -> Key<'_, 'r, 'a> {
        Key { fields: self, key, about, required: true }
    }

    /// What is written for a key, unless it is missing or nothing.
    pub fn get(&self, key: &str) -> Option<&'a Tree> {
        match self.alone {
            Some((only, text)) => (only == key).then_some(text),
            None => self.entries.iter().find(|(k, _)| k.value == key).map(|(_, v)| v).filter(|v| !v.is_null()),
        }
    }

    /// Where a key stands; the mapping's place when it is missing.
    pub fn place(&self, key: &str) -> Pos {
        self.entries.iter().find(|(k, _)| k.value == key).map_or(self.at, |(k, _)| k.at)
    }

    /// Where a key without a value stands.
    fn empty(&self, key: &str) -> Option<Pos> {
        self.entries.iter().find(|(k, v)| k.value == key && v.is_null()).map(|(k, _)| k.at)
    }

    /// How messages name the value of a key.
    fn called(&self, key: &str) -> String {
        // `chunk-disk` is a disk.
        match self.section.name.rsplit('-').next().unwrap_or_default() {
            "inventory" => key.to_owned(),
            "group" | "node" => format!("the {key} of {}", self.what),
            // Such keys are there once.
            name if name == key || key.contains('_') => key.to_owned(),
            name => format!("{name} {key}"),
        }
    }

    fn expected(&mut self, tree: &Tree) {
        let keys = self.section.keys();
        let more = if keys.len() > 4 { ", …" } else { "" };
        let begun = if let Kind::Scalar { text, .. } = &tree.kind { self.section.begun(text) } else { None };
        // Where the indentation is lost, a key counts as a name.
        let is_key = keys.iter().any(|key| self.what.ends_with(&format!("{key:?}")));
        let hint = match begun {
            Some(key) => with_colon(key),
            None if is_key => "begin this line further right, so that it belongs to the name above".to_owned(),
            None => format!("its keys: {}{more}", keys[..keys.len().min(4)].join(", ")),
        };
        self.r.wrong(tree, ExpectedValue::Mapping(&self.what), &hint);
    }

    /// Refuses keys that nobody asked for, and tells of those that must be there.
    fn check(&mut self) {
        let (section, what) = (&self.section, &self.what);
        let (mut above, mut meant) = (None, Vec::new());
        // As in Compose files, `x-…` is nobody's: a place for anchors.
        for (key, value) in self.entries.iter().filter(|(key, _)| !key.value.starts_with("x-")) {
            if !section.unknown(&key.value) {
                above = value.is_null().then_some(key.value.as_str());
                continue;
            }
            meant.extend(section.closest(&key.value).or_else(|| section.begun(&key.value)));
            // A slip such as `{auth: a, b}` makes a key of a secret's tail: show only what looks like a key.
            let word = key.value.len() <= 40 && key.value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
            let shown = if word && !value.is_null() { format!("unknown key {:?}", key.value) } else { "unknown key".to_owned() };
            let hint = correction(section, self.r.keys, above, &key.value, value.is_null());
            self.r.error(key.at, format!("{shown} in {what}"), hint);
        }
        for field in section.fields.iter().filter(|f| f.required) {
            // A mistyped key was told of already.
            if self.get(field.key).is_none() && !meant.contains(&field.key) {
                let lost = if self.is_lost(field.key) { "; in quotes if it begins with `#` or `&`" } else { "" };
                let hint = format!("{}: {}{lost}", field.key, field.about);
                self.r.findings.error(self.place(field.key), format!("missing key {:?} in {what}", field.key), hint);
            }
        }
    }

    /// Whether a value was written that YAML does not see.
    fn is_lost(&self, key: &str) -> bool {
        self.empty(key).is_some_and(|at| self.r.is_lost(at, key))
    }
}

/// A key that is asked for. One of the functions below says what its value looks like, and reads it.
pub struct Key<'f, 'r, 'a> {
    fields: &'f mut Fields<'r, 'a>,
    key: &'static str,
    about: &'static str,
    required: bool,
}

impl<'a> Key<'_, '_, 'a> {
    /// Warns where the key was left without a value, and that means something. Earlier inventories may have such ones.
    pub fn open(self, default: &str) -> Self {
        if let Some(at) = self.fields.empty(self.key) {
            let hint = "write its value, in quotes if it begins with `#` or `&`; or remove the key if this is what you want";
            self.fields.r.findings.warn(at, format!("`{}:` has no value, so {default}", self.key), hint);
        }
        self
    }

    /// Warns of a value that was written, and that YAML does not see. A key that was left empty means what it says.
    pub fn lost(self, default: &str) -> Self {
        if self.fields.is_lost(self.key) {
            let hint = "put quotes around a value that begins with `#` or `&`; a comment needs a space behind its `#`";
            self.fields.r.findings.warn(self.fields.place(self.key), format!("`{}:` has no value, so {default}", self.key), hint);
        }
        self
    }

    fn has(self, shape: Shape) {
        let Self { fields, key, about, required } = self;
        fields.section.fields.push(Field { key, required, about, shape });
    }

    /// Reads a value of this shape with a function, which gets what is written and how messages name it.
    pub fn by<T>(self, shape: Shape, read: impl FnOnce(&mut Reader<'a>, &'a Tree, &str) -> Option<T>) -> Option<T> {
        let (key, fields) = (self.key, &mut *self.fields);
        let value = fields.get(key).and_then(|tree| read(fields.r, tree, &fields.called(key)));
        self.has(shape);
        value
    }

    pub fn placed(self, rule: fn(&str) -> Verdict) -> Option<Placed<String>> {
        self.by(Shape::Text, |r, tree, what| r.checked(tree, what, rule))
    }

    pub fn text(self, rule: fn(&str) -> Verdict) -> Option<String> {
        self.placed(rule).map(|text| text.value)
    }

    /// A machine, as people write it for ssh: with its port and a login name, which have keys of their own. An address as it is.
    pub fn destination(self) -> Option<Target> {
        self.by(Shape::Text, |r, tree, what| {
            let text =
                r.checked(tree, what, |text| rule::host(text).or_else(|wrong| rule::destination(text).map(drop).or(Err(wrong))))?.value;
            if rule::host(&text).is_ok() { Some(Target { host: text, ..Target::default() }) } else { rule::destination(&text).ok() }
        })
    }

    pub fn texts(self) -> Option<Vec<Placed<String>>> {
        self.by(Shape::list(Shape::Text), |r, tree, what| Some(r.texts(tree, what, false)))
    }

    pub fn secret(self, rule: fn(&str) -> Verdict) -> Option<Secret> {
        self.by(Shape::Secret, |r, tree, what| r.checked_secret(tree, what, rule))
    }

    /// Reads a secret that `mfsctl rotate-secrets` can replace.
    pub fn cluster_secret(self, kind: SecretKind, rule: fn(&str) -> Verdict) -> Option<Secret> {
        self.by(Shape::Secret, |r, tree, what| r.cluster_secret(tree, what, kind, rule))
    }

    pub fn word(self, words: &'static [&'static str]) -> Option<&'static str> {
        self.by(Shape::Word(words), |r, tree, what| r.one_of(tree, what, words))
    }

    pub fn int<T: TryFrom<i64>>(self, low: i64, high: i64) -> Option<T> {
        self.by(Shape::Int(low, high), |r, tree, what| r.int(tree, what, low, high))
    }

    pub fn port(self) -> Option<u16> {
        self.int(1, 65535)
    }

    pub fn bool(self) -> Option<bool> {
        self.by(Shape::Bool, Reader::bool)
    }

    pub fn duration(self) -> Option<Duration> {
        self.by(Shape::Duration, Reader::duration)
    }

    /// A path on the operator's machine.
    pub fn local_path(self) -> Option<PathBuf> {
        self.by(Shape::Text, Reader::local_path)
    }

    /// Reads a mapping with keys of its own.
    pub fn section<T>(self, name: &'static str, read: impl FnOnce(&mut Fields<'_, 'a>) -> T) -> T {
        self.section_or((name, None), read)
    }

    /// The same, or the value of one of its keys in its place.
    pub fn section_or<T>(self, name: Name, read: impl FnOnce(&mut Fields<'_, 'a>) -> T) -> T {
        let (key, fields) = (self.key, &mut *self.fields);
        let (what, tree) = (fields.called(key), fields.get(key).ok_or(fields.place(key)));
        let (value, section) = self::read(fields.r, name, what, tree, read);
        self.has(shape(name, section));
        value
    }

    /// Reads one of some words, or a mapping in its place.
    pub fn word_or_section<T>(
        self,
        words: &'static [&'static str],
        name: &'static str,
        read: impl FnOnce(&mut Fields<'_, 'a>) -> T,
    ) -> (Option<&'static str>, T) {
        let (key, fields) = (self.key, &mut *self.fields);
        let (what, mut tree) = (fields.called(key), fields.get(key).ok_or(fields.place(key)));
        let mut word = None;
        if let Ok(text @ Tree { kind: Kind::Scalar { .. }, .. }) = tree {
            word = fields.r.one_of(text, &what, words);
            tree = Err(text.at);
        }
        let (value, section) = self::read(fields.r, (name, None), what, tree, read);
        self.has(Shape::Either(vec![Shape::Word(words), Shape::Of(section)]));
        (word, value)
    }

    /// Reads a list of such mappings; `what` names one in messages. Those are left out that lack what they must have.
    pub fn list<T>(self, name: Name, what: &str, mut read: impl FnMut(&mut Fields<'_, 'a>) -> Option<T>) -> Option<Vec<T>> {
        let (key, fields) = (self.key, &mut *self.fields);
        let (whole, place) = (fields.called(key), fields.place(key));
        let items = fields.get(key).map(|tree| fields.r.list(tree, &whole));
        // The last one is nothing: it tells the keys of a list without items.
        let trees = items.unwrap_or_default().iter().map(Ok).chain([Err(place)]);
        let (values, mut sections): (Vec<_>, Vec<_>) =
            trees.map(|tree| self::read(fields.r, name, what.to_owned(), tree, &mut read)).unzip();
        self.has(Shape::list(shape(name, sections.remove(sections.len() - 1))));
        items.map(|_| values.into_iter().flatten().collect())
    }

    /// Reads a mapping from names, for which there is a rule, to such mappings.
    pub fn named<T>(
        self,
        name: &'static str,
        rule: fn(&str) -> Verdict,
        mut read: impl FnMut(&mut Fields<'_, 'a>, Placed<String>) -> T,
    ) -> Vec<T> {
        let (key, fields) = (self.key, &mut *self.fields);
        let entries = fields.get(key).map(|tree| fields.r.named(tree, key)).unwrap_or_default();
        let mut all = Vec::new();
        for (key, tree) in entries {
            if let Err(rule) = rule(&key.value) {
                fields.r.error(key.at, format!("unsafe {name} name {:?}", key.value), rule);
            }
            let what = format!("{name} {:?}", key.value);
            all.push(self::read(fields.r, (name, None), what, Ok(tree), |f| read(f, key.clone())).0);
        }
        let none = Placed::new(String::new(), fields.at);
        let (_, section) = self::read(fields.r, (name, None), String::new(), Err(fields.at), |f| read(f, none));
        self.has(Shape::Named(section));
        all
    }
}

/// A mapping, or the value of the key that may stand in its place.
fn shape((_, only): Name, section: Section) -> Shape {
    match only.and_then(|key| section.shape(key)).cloned() {
        Some(text) => Shape::Either(vec![text, Shape::Of(section)]),
        None => Shape::Of(section),
    }
}

/// What to do about a key that a mapping does not have; `above` is the key before it, where that has no value.
fn correction(section: &Section, top: &Section, above: Option<&str>, key: &str, is_null: bool) -> String {
    let near = section.closest(key);
    // A copied text loses its indentation.
    let above = above.filter(|above| section.shape(above).is_some_and(|shape| shape.has(key)));
    if let Some(above) = above.filter(|above| near.is_none_or(|near| near == *above)) {
        return format!("begin this line further right than `{above}:`, so that it belongs to it");
    }
    let guess = near.map(|near| format!("did you mean {near:?}?"));
    let homes: Vec<String> = section.homes(key).iter().map(|home| format!("`{home}:`")).collect();
    if !homes.is_empty() {
        let belongs = format!("{key:?} belongs under {}", homes.join(" or "));
        return guess.into_iter().chain([belongs]).collect::<Vec<_>>().join(" ");
    }
    match (guess, section.begun(key)) {
        (Some(guess), _) => guess,
        (None, Some(begun)) => with_colon(begun),
        _ if key.starts_with("//") => "a comment begins with `#`".to_owned(),
        _ if is_null => "write `key: value`, and put quotes around a value that contains a comma".to_owned(),
        _ if matches!(top.shape(key), Some(Shape::Of(_) | Shape::Named(_) | Shape::List(_))) => {
            format!("`{key}:` belongs to the whole inventory: begin its line as far left as `name:`")
        }
        _ => format!("known: {}", listed(&section.keys())),
    }
}
