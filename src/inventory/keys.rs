//! Describes the keys of an inventory, as recorded by the `fields` module while reading. Start with
//! [`SectionSchema`].
//!
//! The JSON Schema and the manual's page of keys are generated from this description, and
//! misspelled keys are looked up in it.

use super::value::duration::DurationRule;

/// The description of one key of a mapping.
#[derive(Debug, Clone)]
pub struct FieldSchema {
    pub key: &'static str,
    /// Whether the key must be present.
    pub required: bool,
    /// The description, including the default. Editors show it as help.
    pub about: &'static str,
    /// The type of the value.
    pub shape: ValueShape,
}

/// The description of a mapping with a fixed set of keys.
#[derive(Debug, Clone)]
pub struct SectionSchema {
    /// Name of its definition in the schema.
    pub name: &'static str,
    pub fields: Vec<FieldSchema>,
}

impl SectionSchema {
    /// Returns the keys in the order of their declaration.
    pub fn keys(&self) -> Vec<&'static str> {
        self.fields.iter().map(|f| f.key).collect()
    }

    /// Returns the value type of a key, or `None` if the key is unknown.
    pub fn shape(&self, key: &str) -> Option<&ValueShape> {
        self.fields.iter().find(|f| f.key == key).map(|f| &f.shape)
    }

    /// Returns whether the section has no such key.
    pub fn is_unknown_key(&self, key: &str) -> bool {
        self.shape(key).is_none()
    }

    /// Returns the key for which `key` is probably a misspelling.
    pub fn closest_key(&self, key: &str) -> Option<&'static str> {
        super::suggest::closest_match(key, &self.keys())
    }

    /// Returns the key with which `text` begins if the colon or the space after it is missing, as
    /// in `disk:/dev/sdb` or `disk = /dev/sdb`.
    pub fn leading_key(&self, text: &str) -> Option<&'static str> {
        self.keys().into_iter().find(|key| {
            text.strip_prefix(*key).is_some_and(|rest| rest.starts_with([':', '=', ' ']))
        })
    }

    /// Returns the keys of this section whose nested mappings have `key`.
    pub fn subsections_with_key(&self, key: &str) -> Vec<&'static str> {
        self.fields
            .iter()
            .filter(|f| f.shape.section().is_some_and(|s| !s.is_unknown_key(key)))
            .map(|f| f.key)
            .collect()
    }
}

/// The type of an inventory value.
#[derive(Debug, Clone)]
pub enum ValueShape {
    Text,
    /// Text, or a tagged reference to one.
    Secret,
    /// A word for yes or no.
    Bool,
    /// A whole number within bounds.
    Int(i64, i64),
    /// A number with or without a fraction.
    Number,
    /// A number of seconds, with or without a fraction.
    Seconds,
    /// `30s`, `1m30s`.
    Duration,
    /// `20GiB`, `100M`.
    Size,
    /// `10MiB`, `1Gbit/s`.
    Rate,
    /// `hourly`, `0 2 * * *`.
    Schedule,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    List(Box<ValueShape>),
    /// A mapping with fixed keys.
    Section(SectionSchema),
    /// A mapping from arbitrary names to mappings with fixed keys.
    NamedSections(SectionSchema),
    /// Free-form `KEY: value` settings of a daemon.
    Settings,
    /// Any of these shapes.
    AnyOf(Vec<ValueShape>),
}

impl ValueShape {
    /// Returns the shape of a list of `item`.
    pub fn list(item: Self) -> Self {
        Self::List(Box::new(item))
    }

    /// Returns the shape of the durations that `rule` accepts.
    pub fn duration(rule: DurationRule) -> Self {
        if rule.has_plain_seconds() {
            Self::AnyOf(vec![Self::Duration, Self::Seconds])
        } else {
            Self::Duration
        }
    }

    /// Returns the shape of a list of strings that may also be written as one comma-separated
    /// string.
    pub fn text_or_list() -> Self {
        Self::AnyOf(vec![Self::Text, Self::list(Self::Text)])
    }

    /// Returns the section if this shape, or one of its alternatives, is a mapping with fixed keys.
    fn section(&self) -> Option<&SectionSchema> {
        match self {
            Self::Section(section) => Some(section),
            Self::AnyOf(shapes) => shapes.iter().find_map(Self::section),
            _ => None,
        }
    }

    /// Returns whether a value of this shape can be a mapping that contains `key`.
    pub fn accepts_key(&self, key: &str) -> bool {
        matches!(self, Self::NamedSections(_) | Self::Settings)
            || self.section().is_some_and(|s| !s.is_unknown_key(key))
    }
}
