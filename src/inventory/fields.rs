//! Reads a mapping of the inventory key by key. Start with [`FieldReader`] and [`KeyReader`].
//!
//! A key is declared where it is read, together with its description for the manual and the type of
//! its value:
//!
//! ```ignore
//! port: f.key("port", "replication port; default 7788").int(1, 65535).unwrap_or(7788),
//! ```
//!
//! The keys of a section are those that its function declares. The function must declare all of
//! them regardless of the input, because the list of keys is obtained by reading an absent mapping.

use std::path::PathBuf;
use std::time::Duration;

use remote::ConnectionTarget;

use super::diagnostic::{Located, SourcePosition};
use super::keys::{FieldSchema, SectionSchema, ValueShape};
use super::native_line;
use super::reader::{ExpectedValue, ValueReader, as_yes_or_no, missing_colon_hint};
use super::rule::{self, ValidationResult};
use super::secret::Secret;
use super::shell_quotes::find_unclosed_quote;
use super::stored_secret::SecretKind;
use super::suggest::format_word_list;
use super::tree::{self, YamlNode, YamlValue};
use super::value::duration::DurationRule;

/// Reads the keys of one mapping and records which keys were declared.
pub struct FieldReader<'r, 'a> {
    pub reader: &'r mut ValueReader<'a>,
    /// The position at which the mapping starts.
    pub at: SourcePosition,
    /// The name of the mapping in messages, such as `node "node3"`.
    pub label: String,
    /// Whether the value is something other than a mapping.
    pub has_wrong_type: bool,
    entries: &'a [(tree::YamlKey, YamlNode)],
    /// A scalar that was written instead of the mapping, and the key whose value it provides.
    shorthand: Option<(&'static str, &'a YamlNode)>,
    /// The keys that have been declared so far.
    section: SectionSchema,
}

/// The name of a kind of mapping in the schema, and the key whose value may be written instead of
/// the whole mapping.
pub type SectionName = (&'static str, Option<&'static str>);

/// Reads a mapping with `read_fields`, reports unknown and missing keys, and returns the value with
/// the description of the mapping's keys.
///
/// `tree` is `Err` with a position if the mapping is absent. If it is absent or has the wrong type,
/// `read_fields` sees an empty mapping.
pub fn read_mapping<'a, T>(
    reader: &mut ValueReader<'a>,
    (name, shorthand_key): SectionName,
    label: String,
    tree: Result<&'a YamlNode, SourcePosition>,
    read_fields: impl FnOnce(&mut FieldReader<'_, 'a>) -> T,
) -> (T, SectionSchema) {
    let line = tree.ok().and_then(|tree| {
        Some((tree, native_line::convert_native_line(name, tree.untagged_text()?)?))
    });
    if let Some((tree, (file, mapping))) = line {
        let at = tree.at;
        // Inside brackets, YAML ends the value at the first comma, so options would be missing.
        let hint = if reader.is_cut_by_comma(tree) {
            "put quotes around the whole line to see its equivalent".to_owned()
        } else {
            format!("write {mapping}")
        };
        reader.error(at, format!("{label} uses the syntax of {file}"), hint);
        return self::read_mapping(reader, (name, shorthand_key), label, Err(at), read_fields);
    }

    let mut entries: &[_] = &[];
    let mut shorthand = None;
    let is_mapping = match tree.map(|tree| (tree, &tree.kind)) {
        Ok((tree, YamlValue::Scalar { .. })) if shorthand_key.is_some() => {
            shorthand = shorthand_key.map(|key| (key, tree));
            true
        }
        Ok((tree, YamlValue::Map(written))) if tree.tag.is_none() => {
            entries = written;
            true
        }
        Ok((tree, _)) => tree.is_null(),
        Err(_) => false,
    };

    // Diagnostics about a mapping that was never written would be misleading, so they are
    // discarded.
    let saved_diagnostics = (!is_mapping).then(|| std::mem::take(reader.diagnostics));
    let at = tree.map_or_else(|place| place, |tree| tree.at);
    let section = SectionSchema { name, fields: Vec::new() };
    let mut fields = FieldReader {
        reader,
        at,
        label,
        has_wrong_type: !is_mapping && tree.is_ok(),
        entries,
        shorthand,
        section,
    };

    let value = read_fields(&mut fields);
    if let Some(saved_diagnostics) = saved_diagnostics {
        *fields.reader.diagnostics = saved_diagnostics;
    }
    match tree {
        Ok(tree) if fields.has_wrong_type => fields.report_wrong_type(tree),
        _ if is_mapping && shorthand.is_none() => fields.check_keys(),
        _ => {}
    }
    (value, fields.section)
}

impl<'r, 'a> FieldReader<'r, 'a> {
    /// Declares an optional key. `about` is its description in the manual and the schema.
    pub fn key(&mut self, key: &'static str, about: &'static str) -> KeyReader<'_, 'r, 'a> {
        KeyReader { fields: self, key, about, required: false }
    }

    /// Declares a required key. `about` is its description in the manual and the schema.
    pub fn required_key(
        &mut self,
        key: &'static str,
        about: &'static str,
    ) -> KeyReader<'_, 'r, 'a> {
        KeyReader { fields: self, key, about, required: true }
    }

    /// Returns the raw value of a key, or `None` if it is missing or null.
    pub fn get(&self, key: &str) -> Option<&'a YamlNode> {
        match self.shorthand {
            Some((shorthand_key, text)) => (shorthand_key == key).then_some(text),
            None => self
                .entries
                .iter()
                .find(|(k, _)| k.value == key)
                .map(|(_, v)| v)
                .filter(|v| !v.is_null()),
        }
    }

    /// Returns the position of a key, or that of the mapping if the key is missing.
    pub fn position_of(&self, key: &str) -> SourcePosition {
        self.entries.iter().find(|(k, _)| k.value == key).map_or(self.at, |(k, _)| k.at)
    }

    /// Returns the position of a key if it is present but has no value.
    fn null_key_position(&self, key: &str) -> Option<SourcePosition> {
        self.entries.iter().find(|(k, v)| k.value == key && v.is_null()).map(|(k, _)| k.at)
    }

    /// Returns the name that messages use for the value of a key.
    fn key_label(&self, key: &str) -> String {
        // A `chunk-disk` is called a disk.
        match self.section.name.rsplit('-').next().unwrap_or_default() {
            "inventory" => key.to_owned(),
            "group" | "node" => format!("the {key} of {}", self.label),
            // These keys are unique in the inventory and need no qualification.
            name if name == key || key.contains('_') => key.to_owned(),
            name => format!("{name} {key}"),
        }
    }

    /// Records the error for a value that should have been a mapping, with a hint about the likely
    /// mistake.
    fn report_wrong_type(&mut self, tree: &YamlNode) {
        let keys = self.section.keys();
        let more = if keys.len() > 4 { ", …" } else { "" };
        let leading_key = if let YamlValue::Scalar { text, .. } = &tree.kind {
            self.section.leading_key(text)
        } else {
            None
        };
        // If the indentation was lost, a key is taken for a name.
        let is_key = keys.iter().any(|key| self.label.ends_with(&format!("{key:?}")));
        let hint = match leading_key {
            Some(key) => missing_colon_hint(key),
            None if is_key => "indent this line, so that it belongs to the name above".to_owned(),
            None => format!("valid keys: {}{more}", keys[..keys.len().min(4)].join(", ")),
        };
        self.reader.report_wrong_type(tree, ExpectedValue::Mapping(&self.label), &hint);
    }

    /// Records errors for keys that were not declared and for required keys that are missing.
    fn check_keys(&mut self) {
        let section = &self.section;
        let label = &self.label;
        let mut above = None;
        let mut misspelled = Vec::new();

        // As in Compose files, `x-…` keys are ignored, so that they can hold anchors.
        for (key, value) in self.entries.iter().filter(|(key, _)| !key.value.starts_with("x-")) {
            if !section.is_unknown_key(&key.value) {
                above = value.is_null().then_some(key.value.as_str());
                continue;
            }

            misspelled.extend(
                section.closest_key(&key.value).or_else(|| section.leading_key(&key.value)),
            );

            // A mistake such as `{auth: a, b}` turns the tail of a secret into a key, so only text
            // that looks like a key is shown.
            let looks_like_key = key.value.len() <= 40
                && key.value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
            let shown = if looks_like_key && !value.is_null() {
                format!("unknown key {:?}", key.value)
            } else {
                "unknown key".to_owned()
            };
            let hint =
                unknown_key_hint(section, self.reader.keys, above, &key.value, value.is_null());
            self.reader.error(key.at, format!("{shown} in {label}"), hint);
        }

        for field in section.fields.iter().filter(|f| f.required) {
            // A misspelled key has already been reported.
            if self.get(field.key).is_none() && !misspelled.contains(&field.key) {
                let lost = if self.has_swallowed_value(field.key) {
                    "; in quotes if it begins with `#` or `&`"
                } else {
                    ""
                };
                let hint = format!("{}: {}{lost}", field.key, field.about);
                self.reader.diagnostics.error(
                    self.position_of(field.key),
                    format!("missing key {:?} in {label}", field.key),
                    hint,
                );
            }
        }
    }

    /// Returns whether a value was written after the key but YAML took it for a comment or an
    /// anchor.
    fn has_swallowed_value(&self, key: &str) -> bool {
        self.null_key_position(key).is_some_and(|at| self.reader.has_swallowed_value(at, key))
    }
}

/// A declared key. Its methods specify the type of the value and read it; most return `None` if the
/// key is missing or invalid.
pub struct KeyReader<'f, 'r, 'a> {
    fields: &'f mut FieldReader<'r, 'a>,
    key: &'static str,
    about: &'static str,
    required: bool,
}

impl<'a> KeyReader<'_, '_, 'a> {
    /// Warns if the key is present without a value, which has the described `consequence`. It is
    /// not an error, because existing inventories may have such keys.
    pub fn warn_if_empty(self, consequence: &str) -> Self {
        if let Some(at) = self.fields.null_key_position(self.key) {
            let hint = "write its value, in quotes if it begins with `#` or `&`; or remove the key \
                        if this is what you want";
            self.fields.reader.diagnostics.warn(
                at,
                format!("`{}:` has no value, so {consequence}", self.key),
                hint,
            );
        }
        self
    }

    /// Warns if YAML took the key's value for a comment or an anchor, which has the described
    /// `consequence`. A key that was simply left empty is accepted.
    pub fn warn_if_swallowed(self, consequence: &str) -> Self {
        if self.fields.has_swallowed_value(self.key) {
            let hint = "put quotes around a value that begins with `#` or `&`; a comment needs a \
                        space after its `#`";
            self.fields.reader.diagnostics.warn(
                self.fields.position_of(self.key),
                format!("`{}:` has no value, so {consequence}", self.key),
                hint,
            );
        }
        self
    }

    /// Adds the key with its value type to the description of the section.
    fn register(self, shape: ValueShape) {
        let Self { fields, key, about, required } = self;
        fields.section.fields.push(FieldSchema { key, required, about, shape });
    }

    /// Reads a value of the given shape with `read`, which receives the raw value and its name for
    /// messages.
    pub fn read_with<T>(
        self,
        shape: ValueShape,
        read: impl FnOnce(&mut ValueReader<'a>, &'a YamlNode, &str) -> Option<T>,
    ) -> Option<T> {
        let key = self.key;
        let fields = &mut *self.fields;
        let value =
            fields.get(key).and_then(|tree| read(fields.reader, tree, &fields.key_label(key)));
        self.register(shape);
        value
    }

    /// Reads a string that `validate` accepts, together with its position.
    pub fn located_text(self, validate: fn(&str) -> ValidationResult) -> Option<Located<String>> {
        self.read_with(ValueShape::Text, |reader, tree, label| {
            reader.read_valid_text(tree, label, validate)
        })
    }

    /// Reads a string that `validate` accepts.
    pub fn text(self, validate: fn(&str) -> ValidationResult) -> Option<String> {
        self.located_text(validate).map(|text| text.value)
    }

    /// Reads an SSH destination, `[user@]host[:port]`, although the user and the port also have
    /// keys of their own. A plain host name or IP address is taken as it is.
    pub fn destination(self) -> Option<ConnectionTarget> {
        self.read_with(ValueShape::Text, |reader, tree, label| {
            let text = reader
                .read_valid_text(tree, label, |text| {
                    rule::validate_host(text)
                        .or_else(|wrong| rule::parse_ssh_destination(text).map(drop).or(Err(wrong)))
                })?
                .value;
            if rule::validate_host(&text).is_ok() {
                Some(ConnectionTarget { host: text, ..ConnectionTarget::default() })
            } else {
                rule::parse_ssh_destination(&text).ok()
            }
        })
    }

    /// Reads a list of strings with their positions.
    pub fn text_list(self) -> Option<Vec<Located<String>>> {
        self.read_with(ValueShape::list(ValueShape::Text), |reader, tree, label| {
            Some(reader.read_texts(tree, label, false))
        })
    }

    /// Reads a secret that `validate` accepts, either inline or from the source that its tag names.
    pub fn secret(self, validate: fn(&str) -> ValidationResult) -> Option<Secret> {
        self.read_with(ValueShape::Secret, |reader, tree, label| {
            reader.read_valid_secret(tree, label, validate)
        })
    }

    /// Reads a shell command, which is a secret. An unclosed quote is only a warning, because it
    /// must not keep the operator from running other commands.
    pub fn shell_command(self) -> Option<Secret> {
        self.read_with(ValueShape::Secret, |reader, tree, label| {
            let command =
                reader.read_valid_secret(tree, label, super::rule::validate_shell_command)?;

            if let Some(opening) = find_unclosed_quote(command.expose()) {
                let kind = if opening == '(' { "parenthesis" } else { "quote" };
                let message = format!("{label} will fail: it has a {kind} that is not closed");
                let hint = format!("add the counterpart of {opening}");
                reader.diagnostics.warn(tree.at, message, hint);
            }
            Some(command)
        })
    }

    /// Reads a secret that `mfsctl rotate-secrets` can replace.
    pub fn cluster_secret(
        self,
        kind: SecretKind,
        rule: fn(&str) -> ValidationResult,
    ) -> Option<Secret> {
        self.read_with(ValueShape::Secret, |reader, tree, label| {
            reader.cluster_secret(tree, label, kind, rule)
        })
    }

    /// Reads one of a fixed set of strings.
    pub fn one_of(self, choices: &'static [&'static str]) -> Option<&'static str> {
        self.read_with(ValueShape::OneOf(choices), |reader, tree, label| {
            reader.read_choice(tree, label, choices)
        })
    }

    /// Reads an integer between `low` and `high`, both inclusive.
    pub fn int<T: TryFrom<i64>>(self, low: i64, high: i64) -> Option<T> {
        self.read_with(ValueShape::Int(low, high), |reader, tree, label| {
            reader.read_int(tree, label, low, high)
        })
    }

    /// Reads a port number from 1 to 65535.
    pub fn port(self) -> Option<u16> {
        self.int(1, 65535)
    }

    /// Reads a word for yes or no.
    pub fn bool(self) -> Option<bool> {
        self.read_with(ValueShape::Bool, ValueReader::read_bool)
    }

    /// Reads a word for yes or no, or `auto`, for which it returns `None`.
    pub fn bool_or_auto(self) -> Option<bool> {
        let shape = ValueShape::AnyOf(vec![ValueShape::OneOf(&["auto"]), ValueShape::Bool]);
        self.read_with(shape, |reader, tree, label| {
            let value = as_yes_or_no(tree);
            if value.is_none() {
                reader.read_choice(tree, label, &["auto", "yes", "no"]);
            }
            value
        })
    }

    /// Reads a duration that `rule` accepts.
    pub fn duration(self, rule: DurationRule) -> Option<Duration> {
        let shape = ValueShape::duration(rule);
        self.read_with(shape, |reader, tree, label| {
            Some(reader.read_duration(tree, label, rule)?.value)
        })
    }

    /// Reads a path on the operator's machine. It may start with `~/` or be relative to the
    /// inventory.
    pub fn local_path(self) -> Option<PathBuf> {
        self.read_with(ValueShape::Text, ValueReader::read_local_path)
    }

    /// Reads a nested mapping with `read`. `name` is its name in the schema.
    pub fn section<T>(
        self,
        name: &'static str,
        read: impl FnOnce(&mut FieldReader<'_, 'a>) -> T,
    ) -> T {
        self.section_or_shorthand((name, None), read)
    }

    /// Reads a nested mapping, or a scalar that stands for the value of the shorthand key in
    /// `name`.
    pub fn section_or_shorthand<T>(
        self,
        name: SectionName,
        read: impl FnOnce(&mut FieldReader<'_, 'a>) -> T,
    ) -> T {
        self.section_with_shape(name, |section| section_shape(name, section), read)
    }

    /// Works like [`Self::section_or_shorthand`], for a shorthand that accepts other values than
    /// its key. `shape` describes both forms.
    pub fn section_with_shape<T>(
        self,
        name: SectionName,
        shape: impl FnOnce(SectionSchema) -> ValueShape,
        read: impl FnOnce(&mut FieldReader<'_, 'a>) -> T,
    ) -> T {
        let key = self.key;
        let fields = &mut *self.fields;
        let label = fields.key_label(key);
        let tree = fields.get(key).ok_or(fields.position_of(key));
        let (value, section) = self::read_mapping(fields.reader, name, label, tree, read);
        self.register(shape(section));
        value
    }

    /// Reads either one of `choices` or a nested mapping. Returns the choice, if one was written,
    /// and the result of `read`, which then sees an empty mapping.
    pub fn choice_or_section<T>(
        self,
        choices: &'static [&'static str],
        name: &'static str,
        read: impl FnOnce(&mut FieldReader<'_, 'a>) -> T,
    ) -> (Option<&'static str>, T) {
        let key = self.key;
        let fields = &mut *self.fields;
        let label = fields.key_label(key);
        let mut tree = fields.get(key).ok_or(fields.position_of(key));
        let mut choice = None;
        if let Ok(text @ YamlNode { kind: YamlValue::Scalar { .. }, .. }) = tree {
            choice = fields.reader.read_choice(text, &label, choices);
            tree = Err(text.at);
        }
        let (value, section) = self::read_mapping(fields.reader, (name, None), label, tree, read);
        self.register(ValueShape::AnyOf(vec![
            ValueShape::OneOf(choices),
            ValueShape::Section(section),
        ]));
        (choice, value)
    }

    /// Reads a list of mappings, each of which messages call `label`. Items for which `read`
    /// returns `None` are omitted. Returns `None` if the key is missing.
    pub fn list<T>(
        self,
        name: SectionName,
        label: &str,
        mut read: impl FnMut(&mut FieldReader<'_, 'a>) -> Option<T>,
    ) -> Option<Vec<T>> {
        let key = self.key;
        let fields = &mut *self.fields;
        let list_label = fields.key_label(key);
        let place = fields.position_of(key);
        let items = fields.get(key).map(|tree| fields.reader.read_list(tree, &list_label));
        // An absent item is read last, so that the keys are described even for an empty list.
        let trees = items.unwrap_or_default().iter().map(Ok).chain([Err(place)]);
        let (values, mut sections): (Vec<_>, Vec<_>) = trees
            .map(|tree| self::read_mapping(fields.reader, name, label.to_owned(), tree, &mut read))
            .unzip();
        self.register(ValueShape::list(section_shape(name, sections.remove(sections.len() - 1))));
        items.map(|_| values.into_iter().flatten().collect())
    }

    /// Reads a mapping from names to nested mappings, and checks each name with `rule`.
    pub fn named_sections<T>(
        self,
        name: &'static str,
        rule: fn(&str) -> ValidationResult,
        mut read: impl FnMut(&mut FieldReader<'_, 'a>, Located<String>) -> T,
    ) -> Vec<T> {
        let key = self.key;
        let fields = &mut *self.fields;
        let entries =
            fields.get(key).map(|tree| fields.reader.read_entries(tree, key)).unwrap_or_default();
        let mut all = Vec::new();
        for (key, tree) in entries {
            if let Err(rule) = rule(&key.value) {
                fields.reader.error(key.at, format!("unsafe {name} name {:?}", key.value), rule);
            }
            let label = format!("{name} {:?}", key.value);
            all.push(
                self::read_mapping(fields.reader, (name, None), label, Ok(tree), |f| {
                    read(f, key.clone())
                })
                .0,
            );
        }

        let none = Located::new(String::new(), fields.at);
        let (_, section) =
            self::read_mapping(fields.reader, (name, None), String::new(), Err(fields.at), |f| {
                read(f, none)
            });
        self.register(ValueShape::NamedSections(section));
        all
    }
}

/// Returns the shape of a section: a mapping or, if it has a shorthand key, either that key's value
/// or a mapping.
fn section_shape((_, shorthand_key): SectionName, section: SectionSchema) -> ValueShape {
    match shorthand_key.and_then(|key| section.shape(key)).cloned() {
        Some(text) => ValueShape::AnyOf(vec![text, ValueShape::Section(section)]),
        None => ValueShape::Section(section),
    }
}

/// Returns a hint for a key that `section` does not have. `previous_key` is the preceding key, if
/// that has no value, and `top` describes the whole inventory.
fn unknown_key_hint(
    section: &SectionSchema,
    top: &SectionSchema,
    previous_key: Option<&str>,
    key: &str,
    is_null: bool,
) -> String {
    let near = section.closest_key(key);
    // Copied text often loses its indentation.
    let previous_key = previous_key.filter(|previous_key| {
        section.shape(previous_key).is_some_and(|shape| shape.accepts_key(key))
    });
    if let Some(previous_key) =
        previous_key.filter(|previous_key| near.is_none_or(|near| near == *previous_key))
    {
        return format!("indent this line under `{previous_key}:`");
    }

    let guess = near.map(|near| format!("did you mean {near:?}?"));
    let parents: Vec<String> =
        section.subsections_with_key(key).iter().map(|home| format!("`{home}:`")).collect();
    if !parents.is_empty() {
        let belongs = format!("{key:?} belongs under {}", parents.join(" or "));
        return guess.into_iter().chain([belongs]).collect::<Vec<_>>().join(" ");
    }
    match (guess, section.leading_key(key)) {
        (Some(guess), _) => guess,
        (None, Some(begun)) => missing_colon_hint(begun),
        _ if key.starts_with("//") => "a comment begins with `#`".to_owned(),
        _ if is_null => {
            "write `key: value`, and put quotes around a value that contains a comma".to_owned()
        }
        _ if matches!(
            top.shape(key),
            Some(ValueShape::Section(_) | ValueShape::NamedSections(_) | ValueShape::List(_))
        ) =>
        {
            format!("`{key}:` is a top-level key: align it with `name:`")
        }
        _ => format!("known: {}", format_word_list(&section.keys())),
    }
}
