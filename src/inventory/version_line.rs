//! The supported lines of MooseFS releases ([`VersionLine`]), and the editing of the version in an
//! inventory.

use serde::Serialize;

use super::diagnostic::DiagnosticCollector;
use super::tree::{self, YamlValue};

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
    /// Returns the version line as it is written in an inventory.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V2 => "2.0",
            Self::V3 => "3.0",
            Self::V4 => "4",
        }
    }
}

/// Returns the inventory text with `moosefs.version` set to `version` and all other bytes
/// preserved. Returns `None` if `moosefs` is not written in a form that can be edited safely. The
/// caller must load the result and compare it before writing it.
pub fn replace_moosefs_version(text: &str, version: &str) -> Option<String> {
    let tree = tree::parse_yaml(text, 0, &mut DiagnosticCollector::default())?;
    let moosefs = tree.get("moosefs")?;
    let YamlValue::Map(entries) = &moosefs.kind else { return None };
    if let Some(old) = moosefs.get("version") {
        let YamlValue::Scalar { text: written, plain } = &old.kind else { return None };
        let at = old.at.byte_offset(text)?;
        let rest = &text[at..];
        let length = if *plain { written.len() } else { rest[1..].find(rest.chars().next()?)? + 2 };
        let actual = rest.get(..length)?.trim_matches(['"', '\'']);
        return (old.tag.is_none() && actual == written)
            .then(|| format!("{}{version}{}", &text[..at], &rest[length..]));
    }

    // Insert the version before the first key, in the same block or flow style.
    let (first, _) = entries.first()?;
    let at = first.at.byte_offset(text)?;
    let line = &text[..at][text[..at].rfind('\n').map_or(0, |end| end + 1)..];
    let separator = if line.trim().is_empty() { format!("\n{line}") } else { ", ".to_owned() };
    Some(format!("{}version: {version}{separator}{}", &text[..at], &text[at..]))
}

#[cfg(test)]
mod tests {
    use super::replace_moosefs_version;

    #[test]
    fn only_the_version_changes() {
        for (before, after) in [
            (
                "a: 1\nmoosefs:\n  auth: x # é\n  version: 3.0  # old\nb: 2\n",
                "a: 1\nmoosefs:\n  auth: x # é\n  version: 4  # old\nb: 2\n",
            ),
            ("moosefs: {version: \"3.0\", auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("moosefs: {version: '3', auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("moosefs: {auth: x}\n", "moosefs: {version: 4, auth: x}\n"),
            ("# é\nmoosefs:\n    auth: x\n", "# é\nmoosefs:\n    version: 4\n    auth: x\n"),
        ] {
            assert_eq!(replace_moosefs_version(before, "4").as_deref(), Some(after));
        }
        for text in ["a: 1\n", "moosefs: 3\n", "moosefs: {version: !env X, auth: x}\n"] {
            assert_eq!(replace_moosefs_version(text, "4"), None, "{text}");
        }
    }
}
