//! The supported lines of MooseFS releases.

use serde::Serialize;

use super::diagnostic::Findings;
use super::tree::{self, Kind};

/// A supported line of MooseFS releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum VersionLine {
    #[serde(rename = "2.0")]
    V2,
    #[serde(rename = "3.0")]
    V3,
    #[serde(rename = "4")]
    V4,
}

impl VersionLine {
    /// The line as inventories write it.
    pub fn word(self) -> &'static str {
        match self {
            Self::V2 => "2.0",
            Self::V3 => "3.0",
            Self::V4 => "4",
        }
    }
}

/// An inventory's text with another `moosefs.version`; every other byte stays. Whoever edits loads the result and compares before it is
/// written. `None` where `moosefs` is not written in a form that can be edited safely.
pub fn set(text: &str, version: &str) -> Option<String> {
    let tree = tree::parse(text, 0, &mut Findings::default())?;
    let moosefs = tree.get("moosefs")?;
    let Kind::Map(entries) = &moosefs.kind else { return None };
    if let Some(old) = moosefs.get("version") {
        let Kind::Scalar { text: written, plain } = &old.kind else { return None };
        let at = old.at.offset(text)?;
        let rest = &text[at..];
        let length = if *plain { written.len() } else { rest[1..].find(rest.chars().next()?)? + 2 };
        let there = rest.get(..length)?.trim_matches(['"', '\'']);
        return (old.tag.is_none() && there == written).then(|| format!("{}{version}{}", &text[..at], &rest[length..]));
    }
    // In front of the first key, in its own form.
    let (first, _) = entries.first()?;
    let at = first.at.offset(text)?;
    let line = &text[..at][text[..at].rfind('\n').map_or(0, |end| end + 1)..];
    let between = if line.trim().is_empty() { format!("\n{line}") } else { ", ".to_owned() };
    Some(format!("{}version: {version}{between}{}", &text[..at], &text[at..]))
}

#[cfg(test)]
mod tests {
    use super::set;

    #[test]
    fn only_the_version_changes() {
        for (before, after) in [
            ("a: 1\nmoosefs:\n  auth: x # é\n  version: 3.0  # old\nb: 2\n", "a: 1\nmoosefs:\n  auth: x # é\n  version: 4  # old\nb: 2\n"),
            ("moosefs: {version: \"3.0\", auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("moosefs: {version: '3', auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("moosefs: {auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("# é\nmoosefs:\n    auth: x\n", "# é\nmoosefs:\n    version: 4\n    auth: x\n"),
        ] {
            assert_eq!(set(before, "4").as_deref(), Some(after));
        }
        for text in ["a: 1\n", "moosefs: 3\n", "moosefs: {version: !env X, auth: x}\n"] {
            assert_eq!(set(text, "4"), None, "{text}");
        }
    }
}
