//! Takes typed values out of the tree; every wrong one is recorded and reading goes on.

use std::path::PathBuf;
use std::time::Duration;

use super::diagnostic::{Findings, Placed, Pos};
use super::kept::{Kept, SecretKind};
use super::keys::Section;
use super::rule::Verdict;
use super::secret::Secret;
use super::sign;
use super::source::Reference;
use super::suggest::{closest, listed};
use super::tree::{Key, Kind, Tree};
use super::unit;
use super::{Surroundings, Text};

/// What reading needs besides the tree.
pub struct Reader<'a> {
    pub findings: &'a mut Findings,
    /// Every key there is, to say where one belongs.
    pub keys: &'a Section,
    /// What the tree was made from, by [`Pos::file`].
    pub texts: &'a [Text],
    pub around: &'a Surroundings<'a>,
    /// Places of secrets that stand in the text itself.
    pub plain_secrets: Vec<Pos>,
    /// Every secret read, and where it is kept.
    pub secrets: Vec<Kept>,
}

impl<'a> Reader<'a> {
    pub fn new(findings: &'a mut Findings, keys: &'a Section, texts: &'a [Text], around: &'a Surroundings<'a>) -> Self {
        Self { findings, keys, texts, around, plain_secrets: Vec::new(), secrets: Vec::new() }
    }

    pub fn error(&mut self, at: Pos, message: impl Into<String>, hint: impl Into<String>) {
        self.findings.error(at, message, hint);
    }

    /// Whether a value was written behind an empty key that stands there, and YAML does not see it.
    pub fn is_lost(&self, at: Pos, key: &str) -> bool {
        let behind = || {
            let text = self.texts.get(at.file)?.text.as_str();
            text.get(at.offset(text)? + key.len()..)?.lines().next()
        };
        behind().is_some_and(sign::is_lost)
    }

    pub fn named<'t>(&mut self, tree: &'t Tree, what: &str) -> &'t [(Key, Tree)] {
        match &tree.kind {
            Kind::Map(entries) if tree.tag.is_none() => entries,
            _ if tree.is_null() => &[],
            _ => {
                let hint =
                    if matches!(tree.kind, Kind::List(_)) { "write `NAME: …` lines, without `-`" } else { "write `NAME: …` lines" };
                self.wrong(tree, ExpectedValue::Mapping(what), hint);
                &[]
            }
        }
    }

    pub fn list<'t>(&mut self, tree: &'t Tree, what: &str) -> &'t [Tree] {
        match &tree.kind {
            Kind::List(items) if tree.tag.is_none() => items,
            _ => {
                self.wrong(tree, ExpectedValue::List(what), "write `[one, two]`, or one `- item` a line");
                &[]
            }
        }
    }

    /// Reads a sequence of texts; `split` also takes one text with commas.
    pub fn texts(&mut self, tree: &Tree, what: &str, split: bool) -> Vec<Placed<String>> {
        if let (Kind::Scalar { text, .. }, true, None, false) = (&tree.kind, split, &tree.tag, tree.is_null()) {
            return text.split(',').map(str::trim).filter(|t| !t.is_empty()).map(|t| Placed::new(t.to_owned(), tree.at)).collect();
        }
        let items = self.list(tree, what);
        items.iter().filter_map(|item| self.text(item, what)).collect()
    }

    /// Reads a text; numbers and words are taken as they are written.
    pub fn text(&mut self, tree: &Tree, what: &str) -> Option<Placed<String>> {
        match &tree.kind {
            Kind::Scalar { text, .. } if tree.tag.is_none() && !tree.is_null() => {
                if text.chars().any(char::is_control) {
                    self.error(tree.at, format!("{what} contains a control character or a line break"), ONE_LINE);
                    return None;
                }
                Some(Placed::new(text.clone(), tree.at))
            }
            _ => {
                let hint = if tree.is_null() { "give it a value" } else { "write one value, without brackets" };
                self.wrong(tree, ExpectedValue::Scalar(&format!("text for {what}")), hint);
                None
            }
        }
    }

    /// Reads what `parse` makes of a text; anything else is an error that says what belongs there.
    fn parsed<T>(&mut self, tree: &Tree, what: &str, expected: &str, hint: &str, parse: fn(&str) -> Option<T>) -> Option<T> {
        let is_one_value = matches!(tree.kind, Kind::Scalar { .. }) && tree.tag.is_none() && !tree.is_null();
        let found = if is_one_value { parse(&self.text(tree, what)?.value) } else { None };
        if found.is_none() {
            self.wrong(tree, ExpectedValue::Scalar(expected), hint);
        }
        found
    }

    /// Reads a text that `check` accepts; `check` says what is wrong with it.
    pub fn checked(&mut self, tree: &Tree, what: &str, check: fn(&str) -> Verdict) -> Option<Placed<String>> {
        let text = self.text(tree, what)?;
        match check(&text.value) {
            Ok(()) => Some(text),
            Err(rule) => {
                self.error(text.at, format!("unsafe {what} {:?}", text.value), rule);
                None
            }
        }
    }

    pub fn one_of(&mut self, tree: &Tree, what: &str, words: &[&'static str]) -> Option<&'static str> {
        let text = self.text(tree, what)?;
        let found = words.iter().find(|w| **w == text.value).copied();
        if found.is_none() {
            let hint = match closest(&text.value, words) {
                Some(word) => format!("did you mean {word:?}? possible: {}", words.join(", ")),
                None => format!("possible: {}", words.join(", ")),
            };
            self.error(text.at, format!("{what} cannot be {:?}", text.value), hint);
        }
        found
    }

    /// Reads a whole number within bounds.
    pub fn int<T: TryFrom<i64>>(&mut self, tree: &Tree, what: &str, low: i64, high: i64) -> Option<T> {
        let (expected, hint) = (format!("a whole number for {what}"), format!("from {low} to {high}"));
        let number: i64 = self.parsed(tree, what, &expected, &hint, |text| text.parse().ok())?;
        if !(low..=high).contains(&number) {
            self.error(tree.at, format!("{what} {number} is out of range"), hint);
            return None;
        }
        T::try_from(number).ok()
    }

    pub fn bool(&mut self, tree: &Tree, what: &str) -> Option<bool> {
        match &tree.kind {
            Kind::Scalar { text, plain: true } if matches!(text.as_str(), "true" | "True" | "TRUE") => Some(true),
            Kind::Scalar { text, plain: true } if matches!(text.as_str(), "false" | "False" | "FALSE") => Some(false),
            _ => {
                self.wrong(tree, ExpectedValue::Scalar(&format!("true or false for {what}")), "write true or false, without quotes");
                None
            }
        }
    }

    pub fn number(&mut self, tree: &Tree, what: &str) -> Option<Placed<f64>> {
        let finite = |text: &str| text.parse().ok().filter(|number: &f64| number.is_finite());
        let number = self.parsed(tree, what, &format!("a number for {what}"), "write 1 or 0.5", finite)?;
        Some(Placed::new(number, tree.at))
    }

    /// Reads a duration of at most an hour.
    pub fn duration(&mut self, tree: &Tree, what: &str) -> Option<Duration> {
        let time = self.parsed(tree, what, &format!("a duration for {what}"), "write 30s, 500ms or 1m30s", unit::duration)?;
        if time.is_zero() || time > Duration::from_secs(3600) {
            self.error(tree.at, format!("{what} {} is out of range", unit::show_duration(time)), "more than zero, at most 1h");
            return None;
        }
        Some(time)
    }

    pub fn size(&mut self, tree: &Tree, what: &str) -> Option<Placed<u64>> {
        let known = |text: &str| {
            let (bytes, number) = (unit::size(text), text.parse().unwrap_or(0_u64));
            (bytes.is_some() || number > 0).then(|| (bytes, text.to_owned()))
        };
        let (bytes, text) = self.parsed(tree, what, &format!("a size for {what}"), "write 20GiB, 500MiB or 100G", known)?;
        if bytes.is_some() {
            self.plain_bytes(&Placed::new(text, tree.at), what);
        } else {
            self.error(tree.at, format!("{what} has no unit: {text:?}"), format!("write {text}GiB or {text}MiB"));
        }
        bytes.map(|bytes| Placed::new(bytes, tree.at))
    }

    /// Warns of a size without a unit that is large enough to be meant as bytes.
    pub fn plain_bytes(&mut self, text: &Placed<String>, what: &str) {
        if let Ok(bytes) = text.value.trim_start_matches('-').parse::<u64>() {
            let message = format!("{what} has no unit: {} would be bytes ({} MiB)", text.value, bytes >> 20);
            self.findings.warn(text.at, message, "write the unit: 60GiB");
        }
    }

    /// Reads a path on the operator's machine: `~` is the home directory, relative ones start beside the inventory.
    pub fn local_path(&mut self, tree: &Tree, what: &str) -> Option<PathBuf> {
        self.ends_at_comment(tree, what);
        self.text(tree, what).map(|text| self.beside(&text.value))
    }

    /// Warns of a value that may hold a `#`, and ends before one that looks like a part of it: YAML begins a comment there.
    fn ends_at_comment(&mut self, tree: &Tree, what: &str) {
        let Kind::Scalar { text, plain: true } = &tree.kind else { return };
        let source = self.texts.get(tree.at.file).map_or("", |text| text.text.as_str());
        let behind = tree.at.offset(source).and_then(|start| source[start..].strip_prefix(text.as_str())?.lines().next());
        if behind.is_some_and(|rest| rest.starts_with([' ', '\t']) && sign::is_lost(rest.trim_start())) {
            let hint = "put quotes around the whole value; or, if a comment is meant, a space behind the `#`";
            self.findings.warn(tree.at, format!("{what} ends before ` #`: YAML takes the rest of the line for a comment"), hint);
        }
    }

    fn beside(&self, path: &str) -> PathBuf {
        match (path.strip_prefix("~/"), self.around.home) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => self.around.base.join(path),
        }
    }

    /// Reads a secret, from the text itself or from where its tag says. Its text is never in an error.
    pub fn secret(&mut self, tree: &Tree, what: &str) -> Option<Secret> {
        let Kind::Scalar { text, .. } = &tree.kind else {
            self.wrong(tree, ExpectedValue::Secret(what), "write a text, !env NAME, !file PATH, !command \"words\" or !age");
            return None;
        };
        let reference = match tree.tag.as_deref() {
            None if tree.is_null() => {
                self.error(tree.at, format!("{what} is empty"), "give it a value");
                return None;
            }
            None => {
                if sign::is_template(text) {
                    let message = format!("{what} looks like the name of a variable, and is used as it is written");
                    self.findings.warn(tree.at, message, "`!env NAME` reads the variable");
                }
                if sign::is_missing(text) {
                    let message = format!("{what} is what templates write for a missing value, and is used as it is written");
                    self.findings.warn(tree.at, message, "give the template its value: anybody can guess this one");
                }
                // The file's name would be the secret, and anybody could guess it.
                if self.around.workstation.is_some_and(|machine| machine.has_file(&self.beside(text))) {
                    let message = format!("{what} is the name of a file, and is used as it is written");
                    self.findings.warn(tree.at, message, "`!file PATH` reads the file");
                }
                self.ends_at_comment(tree, what);
                self.plain_secrets.push(tree.at);
                Reference::Plain
            }
            Some("env") => Reference::Env,
            Some("file") => Reference::File,
            Some("command") => Reference::Command,
            Some("age") => Reference::Age,
            Some(_) => {
                // The tag is not shown: it may be a secret that starts with `!`.
                self.error(
                    tree.at,
                    format!("unknown tag for {what}"),
                    "known tags: !env, !file, !command, !age; quote a text that starts with `!`",
                );
                return None;
            }
        };
        let at_home = text.strip_prefix("~/").filter(|_| reference == Reference::File).zip(self.around.home);
        let text = &at_home.map_or_else(|| text.clone(), |(rest, home)| home.join(rest).display().to_string());
        let read = match self.around.workstation {
            Some(workstation) => workstation.read(reference, text, self.around.base),
            None if reference == Reference::Plain => Ok(text.clone()),
            // Short enough for every rule about length.
            None => Ok("unread".to_owned()),
        };
        match read {
            Ok(text) if text.is_empty() => {
                self.error(tree.at, format!("{what} is empty"), "give it a value");
                None
            }
            Ok(secret) => {
                let text = if reference == Reference::Plain { String::new() } else { text.clone() };
                let value = Secret::new(secret);
                self.secrets.push(Kept { what: what.to_owned(), kind: None, at: tree.at, reference, text, value: value.clone() });
                Some(value)
            }
            Err(fault) => {
                self.error(tree.at, format!("{what}: {}", fault.found), fault.fix);
                None
            }
        }
    }

    /// Reads a secret as [`Self::checked_secret`] does, and records its `kind` with its place.
    pub fn cluster_secret(&mut self, tree: &Tree, what: &str, kind: SecretKind, check: fn(&str) -> Verdict) -> Option<Secret> {
        let known = self.secrets.len();
        let secret = self.checked_secret(tree, what, check);
        if let Some(place) = self.secrets.get_mut(known) {
            place.kind = Some(kind);
        }
        secret
    }

    /// Reads a secret that `check` accepts. The hint says the rule, never the text.
    pub fn checked_secret(&mut self, tree: &Tree, what: &str, check: fn(&str) -> Verdict) -> Option<Secret> {
        let secret = self.secret(tree, what)?;
        let stand_in = tree.tag.is_some() && self.around.workstation.is_none();
        match check(secret.expose()) {
            _ if stand_in => Some(secret),
            Ok(()) => {
                if let Some(said) = sign::doubtful(secret.expose()) {
                    self.findings.warn(
                        tree.at,
                        format!("{what} {said}"),
                        "if this is a typing error, correct it: otherwise a login fails without any hint",
                    );
                }
                Some(secret)
            }
            // What `pass` keeps below a password, or a blank line at the end of a file.
            Err(_) if tree.tag.is_some() && secret.expose().split_once('\n').is_some_and(|(first, _)| check(first.trim_end()).is_ok()) => {
                self.error(
                    tree.at,
                    format!("{what} has more than one line"),
                    "leave only the secret there; of a command: !command \"sh -c 'pass show mfs/auth | head -n 1'\"",
                );
                None
            }
            Err(rule) => {
                self.error(tree.at, format!("{what} cannot be used"), rule);
                None
            }
        }
    }

    /// Records a value of the wrong type: what was expected, what was found.
    pub fn wrong(&mut self, tree: &Tree, expected: ExpectedValue, hint: &str) {
        let found = match &tree.kind {
            _ if tree.tag.is_some() => "a tagged value".to_owned(),
            _ if tree.is_null() => "nothing".to_owned(),
            // Where a mapping or list belongs, a lost colon turns `secret: x` into a text: do not show it.
            Kind::Scalar { .. } if matches!(expected, ExpectedValue::Mapping(_) | ExpectedValue::List(_)) => "text".to_owned(),
            Kind::Scalar { text, .. } => format!("{:?}", text.chars().take(60).collect::<String>()),
            Kind::List(_) => "a list".to_owned(),
            Kind::Map(_) => "a mapping".to_owned(),
        };
        let elsewhere = tree.tag.is_some() && !matches!(expected, ExpectedValue::Secret(_));
        let hint = if elsewhere { "write the value itself: only secrets can be read from elsewhere" } else { hint };
        self.error(tree.at, format!("expected {expected}, found {found}"), hint);
    }
}

/// The type of value that belongs at a place of the inventory, for the error about a value of another type.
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

const ONE_LINE: &str = "write it on one line; inside double quotes write `\\\\` for a backslash";

/// How a key is written, for one without its colon or the space behind that.
pub fn with_colon(key: &str) -> String {
    format!("write `{key}: …`, with a colon and a space")
}

/// `did you mean "address"?`, or the list of what is possible.
pub fn did_you_mean(word: &str, known: &[&str]) -> String {
    match closest(word, known) {
        Some(best) => format!("did you mean {best:?}?"),
        None => format!("known: {}", listed(known)),
    }
}
