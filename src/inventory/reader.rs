//! Converts YAML values to typed values. Every invalid value is recorded as an error, and reading
//! continues. Start with [`ValueReader`].

use std::path::PathBuf;
use std::time::Duration;

use super::confusables;
use super::diagnostic::{DiagnosticCollector, Located, SourcePosition};
use super::keys::SectionSchema;
use super::rule::ValidationResult;
use super::secret::Secret;
use super::source::SecretSource;
use super::stored_secret::{SecretKind, StoredSecret};
use super::suggest::{closest_match, format_word_list};
use super::tree::{YamlKey, YamlNode, YamlValue};
use super::value::duration::DurationRule;
use super::value::size::SizeRule;
use super::value::yes_no::parse_yes_or_no;
use super::value::{ParsedValue, ValueError, ValueErrorKind, ValueResult};
use super::{LoadEnvironment, SourceText};

/// Converts YAML values to typed values and collects the diagnostics and secrets.
///
/// In all methods, `label` names the value in messages, and `None` means that an error was
/// recorded.
pub struct ValueReader<'a> {
    pub diagnostics: &'a mut DiagnosticCollector,
    /// The description of all inventory keys, for hints about where a key belongs.
    pub keys: &'a SectionSchema,
    /// The source texts, indexed by [`SourcePosition::file`].
    pub texts: &'a [SourceText],
    pub environment: &'a LoadEnvironment<'a>,
    /// The positions of secrets that are written inline.
    pub plain_secrets: Vec<SourcePosition>,
    /// Every secret that was read, and where it is stored.
    pub secrets: Vec<StoredSecret>,
}

impl<'a> ValueReader<'a> {
    pub fn new(
        diagnostics: &'a mut DiagnosticCollector,
        keys: &'a SectionSchema,
        texts: &'a [SourceText],
        environment: &'a LoadEnvironment<'a>,
    ) -> Self {
        Self {
            diagnostics,
            keys,
            texts,
            environment,
            plain_secrets: Vec::new(),
            secrets: Vec::new(),
        }
    }

    /// Records an error with a hint.
    pub fn error(
        &mut self,
        at: SourcePosition,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) {
        self.diagnostics.error(at, message, hint);
    }

    /// Returns whether the empty `key` at this position is followed by a value that YAML took for a
    /// comment or an anchor.
    pub fn has_swallowed_value(&self, at: SourcePosition, key: &str) -> bool {
        let rest_of_line = || {
            let text = self.texts.get(at.file)?.text.as_str();
            text.get(at.byte_offset(text)? + key.len()..)?.lines().next()
        };
        rest_of_line().is_some_and(confusables::is_swallowed_value)
    }

    /// Returns the entries of a mapping, where null counts as empty. Any other value is recorded as
    /// an error and yields no entries.
    pub fn read_entries<'t>(
        &mut self,
        tree: &'t YamlNode,
        label: &str,
    ) -> &'t [(YamlKey, YamlNode)] {
        match &tree.kind {
            YamlValue::Map(entries) if tree.tag.is_none() => entries,
            _ if tree.is_null() => &[],
            _ => {
                let hint = if matches!(tree.kind, YamlValue::List(_)) {
                    "write `NAME: …` lines, without `-`"
                } else {
                    "write `NAME: …` lines"
                };
                self.report_wrong_type(tree, ExpectedValue::Mapping(label), hint);
                &[]
            }
        }
    }

    /// Returns the items of a list. Any other value is recorded as an error and yields no items.
    pub fn read_list<'t>(&mut self, tree: &'t YamlNode, label: &str) -> &'t [YamlNode] {
        match &tree.kind {
            YamlValue::List(items) if tree.tag.is_none() => items,
            _ => {
                self.report_wrong_type(
                    tree,
                    ExpectedValue::List(label),
                    "write `[ITEM, ITEM]`, or one `- ITEM` per line",
                );
                &[]
            }
        }
    }

    /// Reads a list of strings. With `allow_commas`, a single comma-separated string is accepted
    /// too.
    pub fn read_texts(
        &mut self,
        tree: &YamlNode,
        label: &str,
        allow_commas: bool,
    ) -> Vec<Located<String>> {
        if let (YamlValue::Scalar { text, .. }, true, None, false) =
            (&tree.kind, allow_commas, &tree.tag, tree.is_null())
        {
            return text
                .split(',')
                .map(str::trim)
                .filter(|t| !t.is_empty())
                .map(|t| Located::new(t.to_owned(), tree.at))
                .collect();
        }
        let items = self.read_list(tree, label);
        items.iter().filter_map(|item| self.read_text(item, label)).collect()
    }

    /// Reads a scalar as a single-line string. Numbers and booleans are taken as they are written.
    pub fn read_text(&mut self, tree: &YamlNode, label: &str) -> Option<Located<String>> {
        match &tree.kind {
            YamlValue::Scalar { text, .. } if tree.tag.is_none() && !tree.is_null() => {
                if text.chars().any(char::is_control) {
                    self.error(
                        tree.at,
                        format!("{label} contains a control character or a line break"),
                        ONE_LINE_HINT,
                    );
                    return None;
                }
                Some(Located::new(text.clone(), tree.at))
            }
            _ => {
                let hint = if tree.is_null() {
                    "give it a value"
                } else {
                    "write one value, without brackets"
                };
                self.report_wrong_type(
                    tree,
                    ExpectedValue::Scalar(&format!("text for {label}")),
                    hint,
                );
                None
            }
        }
    }

    /// Reads a scalar with one of the [grammars of values](super::value), and records its error or
    /// its warning.
    pub fn read_value<T>(
        &mut self,
        tree: &YamlNode,
        label: &str,
        parse: impl FnOnce(&str) -> ValueResult<T>,
    ) -> Option<Located<T>> {
        // Anything but a scalar is parsed as an empty text, whose error names the expected type.
        let is_one_value = tree.untagged_text().is_some() && !tree.is_null();
        let text = if is_one_value { self.read_text(tree, label)?.value } else { String::new() };

        let error = match parse(&text) {
            Ok(parsed) => {
                if let Some(warning) = parsed.warning {
                    self.diagnostics.warn(
                        tree.at,
                        format!("{label} {}", warning.message),
                        warning.fix,
                    );
                }
                return Some(Located::new(parsed.value, tree.at));
            }
            Err(error) => error,
        };

        match error.kind {
            ValueErrorKind::Malformed(expected) => {
                let expected = format!("{expected} for {label}");
                self.report_wrong_type(tree, ExpectedValue::Scalar(&expected), &error.hint);
            }
            ValueErrorKind::MissingUnit => {
                self.error(tree.at, format!("{label} has no unit: {text:?}"), error.hint);
            }
            kind => self.error(tree.at, format!("{label} {text} is {kind}"), error.hint),
        }
        None
    }

    /// Reads a string, and records an error unless `validate` accepts it.
    pub fn read_valid_text(
        &mut self,
        tree: &YamlNode,
        label: &str,
        validate: fn(&str) -> ValidationResult,
    ) -> Option<Located<String>> {
        let text = self.read_text(tree, label)?;
        match validate(&text.value) {
            Ok(()) => Some(text),
            Err(rule) => {
                self.error(text.at, format!("unsafe {label} {:?}", text.value), rule);
                None
            }
        }
    }

    /// Reads one of a fixed set of strings. For any other string, it records an error with a
    /// suggestion.
    pub fn read_choice(
        &mut self,
        tree: &YamlNode,
        label: &str,
        choices: &[&'static str],
    ) -> Option<&'static str> {
        let text = self.read_text(tree, label)?;
        let choice = choices.iter().find(|w| **w == text.value).copied();
        if choice.is_none() {
            let hint = match closest_match(&text.value, choices) {
                Some(word) => format!("did you mean {word:?}? possible: {}", choices.join(", ")),
                None => format!("possible: {}", choices.join(", ")),
            };
            self.error(text.at, format!("{label} cannot be {:?}", text.value), hint);
        }
        choice
    }

    /// Reads an integer between `low` and `high`, both inclusive.
    pub fn read_int<T: TryFrom<i64>>(
        &mut self,
        tree: &YamlNode,
        label: &str,
        low: i64,
        high: i64,
    ) -> Option<T> {
        let parse = |text: &str| {
            let error = |kind| ValueError::new(kind, format!("from {low} to {high}"));
            match text.parse() {
                Ok(number) if (low..=high).contains(&number) => {
                    Ok(ParsedValue::without_warning(number))
                }
                Ok(_) => Err(error(ValueErrorKind::OutOfRange)),
                Err(_) => Err(error(ValueErrorKind::Malformed("a whole number"))),
            }
        };
        T::try_from(self.read_value(tree, label, parse)?.value).ok()
    }

    /// Reads a word for yes or no.
    pub fn read_bool(&mut self, tree: &YamlNode, label: &str) -> Option<bool> {
        let value = as_yes_or_no(tree);
        if value.is_none() {
            let expected = format!("yes or no for {label}");
            self.report_wrong_type(tree, ExpectedValue::Scalar(&expected), "write `yes` or `no`");
        }
        value
    }

    /// Reads a duration that `rule` accepts.
    pub fn read_duration(
        &mut self,
        tree: &YamlNode,
        label: &str,
        rule: DurationRule,
    ) -> Option<Located<Duration>> {
        self.read_value(tree, label, |text| rule.parse(text))
    }

    /// Reads a size in bytes that `rule` accepts. A small number without a unit is an error, and a
    /// large one causes a warning.
    pub fn read_size(
        &mut self,
        tree: &YamlNode,
        label: &str,
        rule: SizeRule,
    ) -> Option<Located<u64>> {
        let size = self.read_value(tree, label, |text| rule.parse(text))?;
        let text = self.read_text(tree, label)?;
        self.warn_if_unitless(&text, label);
        Some(size)
    }

    /// Warns if an accepted size is a plain number, which is taken as bytes.
    pub fn warn_if_unitless(&mut self, text: &Located<String>, label: &str) {
        if let Ok(bytes) = text.value.trim_start_matches('-').parse::<u64>() {
            let message =
                format!("{label} has no unit: {} would be bytes ({} MiB)", text.value, bytes >> 20);
            self.diagnostics.warn(text.at, message, format!("add the unit: write {}B", text.value));
        }
    }

    /// Reads a path on the operator's machine. `~/` is the home directory, and a relative path
    /// starts in the inventory's directory.
    pub fn read_local_path(&mut self, tree: &YamlNode, label: &str) -> Option<PathBuf> {
        self.warn_if_cut_by_comment(tree, label);
        self.read_text(tree, label).map(|text| self.resolve_path(&text.value))
    }

    /// Returns whether an unquoted value is followed by a comma without a space, which was probably
    /// meant as a part of it.
    pub fn is_cut_by_comma(&self, tree: &YamlNode) -> bool {
        let after_comma = self.rest_of_line(tree).and_then(|rest| rest.strip_prefix(','));
        after_comma.is_some_and(|rest| rest.starts_with(|c: char| !c.is_whitespace()))
    }

    /// Returns what follows an unquoted scalar on its line.
    fn rest_of_line(&self, tree: &YamlNode) -> Option<&'a str> {
        let YamlValue::Scalar { text, plain: true } = &tree.kind else { return None };
        let source = self.texts.get(tree.at.file)?.text.as_str();
        source[tree.at.byte_offset(source)?..].strip_prefix(text.as_str())?.lines().next()
    }

    /// Warns if an unquoted value is followed by a `#` that looks like a part of it, because YAML
    /// starts a comment there.
    fn warn_if_cut_by_comment(&mut self, tree: &YamlNode, label: &str) {
        if self.rest_of_line(tree).is_some_and(|rest| {
            rest.starts_with([' ', '\t']) && confusables::is_swallowed_value(rest.trim_start())
        }) {
            let hint = "put quotes around the whole value; for a comment, put a space after the \
                        `#`";
            self.diagnostics.warn(
                tree.at,
                format!("{label} ends before ` #`: YAML treats the rest of the line as a comment"),
                hint,
            );
        }
    }

    /// Resolves a path against the home directory if it starts with `~/`, and otherwise against the
    /// inventory's directory.
    fn resolve_path(&self, path: &str) -> PathBuf {
        match (path.strip_prefix("~/"), self.environment.home) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => self.environment.base.join(path),
        }
    }

    /// Reads a secret that is inline or comes from the source that its tag names, and records where
    /// it is stored. Diagnostics never contain the secret.
    pub fn read_secret(&mut self, tree: &YamlNode, label: &str) -> Option<Secret> {
        let YamlValue::Scalar { text, .. } = &tree.kind else {
            self.report_wrong_type(
                tree,
                ExpectedValue::Secret(label),
                "write a text, !env NAME, !file PATH, !command \"words\" or !age",
            );
            return None;
        };

        let source = match tree.tag.as_deref() {
            None if tree.is_null() => {
                self.error(tree.at, format!("{label} is empty"), "give it a value");
                return None;
            }
            None => {
                self.warn_about_inline_secret(tree, text, label);
                self.plain_secrets.push(tree.at);
                SecretSource::Plain
            }
            Some("env") => SecretSource::Env,
            Some("file") => SecretSource::File,
            Some("command") => SecretSource::Command,
            Some("age") => SecretSource::Age,
            Some(_) => {
                // The tag is not shown: it may be a secret that starts with `!`.
                self.error(
                    tree.at,
                    format!("unknown tag for {label}"),
                    "known tags: !env, !file, !command, !age; quote a text that starts with `!`",
                );
                return None;
            }
        };

        let at_home = text
            .strip_prefix("~/")
            .filter(|_| source == SecretSource::File)
            .zip(self.environment.home);
        let text = &at_home
            .map_or_else(|| text.clone(), |(rest, home)| home.join(rest).display().to_string());
        let read = match self.environment.secret_resolver {
            Some(resolver) => resolver.resolve(source, text, self.environment.base),
            None if source == SecretSource::Plain => Ok(text.clone()),
            // This placeholder is short enough for every rule about length.
            None => Ok("unread".to_owned()),
        };

        match read {
            Ok(text) if text.is_empty() => {
                self.error(tree.at, format!("{label} is empty"), "give it a value");
                None
            }
            Ok(secret) => {
                let text = if source == SecretSource::Plain { String::new() } else { text.clone() };
                let value = Secret::new(secret);
                self.secrets.push(StoredSecret {
                    label: label.to_owned(),
                    kind: None,
                    at: tree.at,
                    source,
                    text,
                    value: value.clone(),
                });
                Some(value)
            }
            Err(fault) => {
                self.error(tree.at, format!("{label}: {}", fault.message), fault.fix);
                None
            }
        }
    }

    /// Warns about an inline secret that is probably not what its author meant: a variable, a
    /// placeholder, a file name, or a text that a comment cuts short.
    fn warn_about_inline_secret(&mut self, tree: &YamlNode, text: &str, label: &str) {
        if confusables::is_template_variable(text) {
            let message =
                format!("{label} looks like the name of a variable, but is used literally");
            self.diagnostics.warn(tree.at, message, "`!env NAME` reads the variable");
        }

        if confusables::is_undefined_placeholder(text) {
            let message = format!(
                "{label} is a template's placeholder for a missing value, but is used literally"
            );
            self.diagnostics.warn(
                tree.at,
                message,
                "set the value in the template: this placeholder is easy to guess",
            );
        }

        // The name of the file would become the secret, and anybody could guess it.
        if self
            .environment
            .secret_resolver
            .is_some_and(|machine| machine.has_file(&self.resolve_path(text)))
        {
            let message = format!("{label} is the name of a file, but is used literally");
            self.diagnostics.warn(tree.at, message, "`!file PATH` reads the file");
        }

        self.warn_if_cut_by_comment(tree, label);
    }

    /// Reads a secret as [`Self::read_valid_secret`] does, and records its `kind` with its place.
    pub fn cluster_secret(
        &mut self,
        tree: &YamlNode,
        label: &str,
        kind: SecretKind,
        validate: fn(&str) -> ValidationResult,
    ) -> Option<Secret> {
        let known = self.secrets.len();
        let secret = self.read_valid_secret(tree, label, validate);
        if let Some(place) = self.secrets.get_mut(known) {
            place.kind = Some(kind);
        }
        secret
    }

    /// Reads a secret, and records an error unless `validate` accepts it. The hint states the rule,
    /// never the secret. Placeholders are not validated.
    pub fn read_valid_secret(
        &mut self,
        tree: &YamlNode,
        label: &str,
        validate: fn(&str) -> ValidationResult,
    ) -> Option<Secret> {
        let secret = self.read_secret(tree, label)?;
        let is_placeholder = tree.tag.is_some() && self.environment.secret_resolver.is_none();
        match validate(secret.expose()) {
            _ if is_placeholder => Some(secret),
            Ok(()) => {
                if let Some(suspicion) = confusables::describe_suspicious_secret(secret.expose()) {
                    self.diagnostics.warn(
                        tree.at,
                        format!("{label} {suspicion}"),
                        "if this is a typing error, correct it: otherwise a login fails without \
                         any hint",
                    );
                }
                Some(secret)
            }
            // The extra lines may be the notes that `pass` stores below a password, or a blank line
            // at the end of a file.
            Err(_)
                if tree.tag.is_some()
                    && secret
                        .expose()
                        .split_once('\n')
                        .is_some_and(|(first, _)| validate(first.trim_end()).is_ok()) =>
            {
                self.error(
                    tree.at,
                    format!("{label} has more than one line"),
                    "keep only the line with the secret; with a command: !command \"sh -c 'pass \
                     show mfs/auth | head -n 1'\"",
                );
                None
            }
            Err(rule) => {
                self.error(tree.at, format!("{label} cannot be used"), rule);
                None
            }
        }
    }

    /// Records an error for a value of the wrong type, stating what was expected and what was
    /// found.
    pub fn report_wrong_type(&mut self, tree: &YamlNode, expected: ExpectedValue, hint: &str) {
        let found = match &tree.kind {
            _ if tree.tag.is_some() => "a tagged value".to_owned(),
            _ if tree.is_null() => "nothing".to_owned(),
            // Where a mapping or a list belongs, a missing colon turns `secret: x` into a string,
            // so the string is not shown.
            YamlValue::Scalar { .. }
                if matches!(expected, ExpectedValue::Mapping(_) | ExpectedValue::List(_)) =>
            {
                "text".to_owned()
            }
            YamlValue::Scalar { text, .. } => {
                format!("{:?}", text.chars().take(60).collect::<String>())
            }
            YamlValue::List(_) => "a list".to_owned(),
            YamlValue::Map(_) => "a mapping".to_owned(),
        };

        let is_misplaced_tag = tree.tag.is_some() && !matches!(expected, ExpectedValue::Secret(_));
        let hint = if is_misplaced_tag {
            "write the value itself: only secrets can be read from elsewhere"
        } else {
            hint
        };
        self.error(tree.at, format!("expected {expected}, found {found}"), hint);
    }
}

/// The type of value that belongs at a place of the inventory, for the error about a value of
/// another type.
#[derive(Debug, Clone, Copy)]
pub enum ExpectedValue<'a> {
    /// A mapping for the named setting.
    Mapping(&'a str),
    /// A list for the named setting.
    List(&'a str),
    /// A secret for the named setting. Only a secret may have a tag.
    Secret(&'a str),
    /// Any other single value, with its whole description: `a whole number for port`.
    Scalar(&'a str),
}

impl std::fmt::Display for ExpectedValue<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Mapping(setting) => write!(f, "a mapping for {setting}"),
            Self::List(setting) => write!(f, "a list for {setting}"),
            Self::Secret(setting) => write!(f, "a secret for {setting}"),
            Self::Scalar(description) => f.write_str(description),
        }
    }
}

/// Returns the meaning of a word for yes or no, or `None` for any other value.
pub fn as_yes_or_no(tree: &YamlNode) -> Option<bool> {
    tree.untagged_text().and_then(parse_yes_or_no)
}

const ONE_LINE_HINT: &str =
    "write it on one line; inside double quotes write `\\\\` for a backslash";

/// Returns the hint for a key that lacks its colon or the space after it.
pub fn missing_colon_hint(key: &str) -> String {
    format!("write `{key}: …`, with a colon and a space")
}

/// Returns a hint that suggests the closest known word, such as `did you mean "address"?`, or
/// otherwise lists the known words.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    match closest_match(word, known) {
        Some(best) => format!("did you mean {best:?}?"),
        None => format!("known: {}", format_word_list(known)),
    }
}
