//! Finds characters that look like YAML syntax but are not, and other common pitfalls in values.
//! The entry point is [`find_confusables`].
//!
//! These are the full-width characters of Chinese and Japanese keyboards, typographic quotes and
//! dashes, and the special spaces and invisible characters of copied text.

/// A character that was written where an ASCII character was probably meant, with its position and
/// a fix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfusableChar {
    pub line: usize,
    pub column: usize,
    /// The description for the message, such as `'：' is not ':'`.
    pub description: String,
    pub fix: String,
}

/// The category of a character that nobody means to type into a configuration file.
enum ConfusableKind {
    /// It looks like this ASCII character.
    Resembles(char),
    /// It looks like a space, but is not whitespace to YAML.
    SpecialSpace,
    /// It is not visible at all.
    Invisible,
}

/// Returns the category of a confusable character, or `None` for an ordinary one.
fn classify_confusable(c: char) -> Option<ConfusableKind> {
    Some(match c {
        '\t' | '\n' | '\r' => return None,
        c if c.is_control() => ConfusableKind::Invisible,
        '\u{ad}'
        | '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2064}'
        | '\u{feff}' => ConfusableKind::Invisible,
        '\u{a0}' | '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => {
            ConfusableKind::SpecialSpace
        }
        '“' | '”' | '„' | '«' | '»' => ConfusableKind::Resembles('"'),
        '‘' | '’' | '‚' => ConfusableKind::Resembles('\''),
        '、' => ConfusableKind::Resembles(','),
        '。' => ConfusableKind::Resembles('.'),
        '【' => ConfusableKind::Resembles('['),
        '】' => ConfusableKind::Resembles(']'),
        '‐'..='―' | '−' | '•' | '●' | '▪' => ConfusableKind::Resembles('-'),
        '！'..='～' => {
            ConfusableKind::Resembles(char::from_u32(c as u32 - 0xfee0).unwrap_or('?'))
        }
        _ => return None,
    })
}

/// Returns whether a character cannot be seen, or only looks like a space.
pub fn is_invisible_or_special_space(c: char) -> bool {
    matches!(classify_confusable(c), Some(ConfusableKind::Invisible | ConfusableKind::SpecialSpace))
}

/// Describes why a secret looks mistyped, without revealing it: it has surrounding whitespace or a
/// confusable character. Returns `None` if it looks fine.
pub fn describe_suspicious_secret(text: &str) -> Option<&'static str> {
    if text.starts_with([' ', '\t']) || text.ends_with([' ', '\t']) {
        return Some("begins or ends with a space");
    }
    text.chars().find_map(classify_confusable).map(|kind| match kind {
        ConfusableKind::Resembles(_) => "has a full-width or typographic character",
        ConfusableKind::SpecialSpace => "has a special space character",
        ConfusableKind::Invisible => "has an invisible character",
    })
}

/// Returns whether a text is an unexpanded shell or template variable: `$NAME`, `${name}` or
/// `{{ name }}`.
pub fn is_template_variable(text: &str) -> bool {
    let name = |n: &str| {
        n.starts_with(|c: char| c.is_ascii_uppercase())
            && n.chars().all(|c| c.is_ascii_uppercase() || c == '_')
    };
    let within =
        |open: &str, close: &str| text.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
    text.strip_prefix('$').is_some_and(name) || within("${", "}") || within("{{", "}}")
}

/// Returns whether a text is what Jinja, JavaScript or Go print for a template variable without a
/// value.
pub fn is_undefined_placeholder(text: &str) -> bool {
    matches!(text, "None" | "null" | "undefined" | "<nil>" | "<no value>")
}

/// Returns whether the text after a key is a value that YAML takes for a comment (`: #x7`) or for
/// an anchor without a value (`: &x7`).
pub fn is_swallowed_value(after_key: &str) -> bool {
    let value = after_key.trim_start_matches([':', ' ']);
    let is_comment = |rest: &str| rest.starts_with(['#', ' ', '\t']) || rest.is_empty();
    value.starts_with('&') || value.strip_prefix('#').is_some_and(|rest| !is_comment(rest))
}

/// Returns the first confusable character of each line, ignoring comments and quoted strings. A tab
/// counts where YAML requires spaces.
pub fn find_confusables(text: &str) -> Vec<ConfusableChar> {
    let mut confusables = Vec::new();
    let mut quote = None;
    for (line, content) in text.lines().enumerate() {
        let mut before = None;
        let mut first = None;
        for (column, c) in content.chars().enumerate() {
            let starts = before.is_none_or(|b: char| b.is_whitespace() || "[{,:".contains(b));
            match quote {
                Some(open) if c == open => quote = None,
                Some(_) => {}
                None if c == '#' && starts => break,
                None if (c == '"' || c == '\'') && starts => quote = Some(c),
                // Before a value or a comment, a tab is as good as a space.
                None if c == '\t' && before.is_some() => {}
                None => first = first.or_else(|| Some((column, describe_confusable(c)?))),
            }
            before = Some(c);
        }

        if let Some((column, (description, fix))) = first {
            confusables.push(ConfusableChar {
                line: line + 1,
                column: column + 1,
                description,
                fix,
            });
        }
    }
    confusables
}

/// Returns a description and a fix for a tab or a confusable character, or `None` for an ordinary
/// one.
fn describe_confusable(c: char) -> Option<(String, String)> {
    if c == '\t' {
        return Some(("a tab".to_owned(), "use spaces: YAML allows no tabs there".to_owned()));
    }
    let code = c as u32;
    Some(match classify_confusable(c)? {
        ConfusableKind::Resembles(plain) => {
            (format!("{c:?} is not {plain:?}"), format!("type the plain {plain:?}"))
        }
        ConfusableKind::SpecialSpace => {
            (format!("a special space character (U+{code:04X})"), "type a normal space".to_owned())
        }
        ConfusableKind::Invisible => (
            format!("an invisible character (U+{code:04X})"),
            "delete it, or type the line again".to_owned(),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confusables_are_found_outside_quotes_and_comments() {
        let text = "name：prod  # a：b\nvip: \"a，b\"\n  a:\u{a0}1\nb: [x，y]\nuser: 张伟\n\tc: 1\nd:\t1\n";
        let places: Vec<String> = find_confusables(text)
            .into_iter()
            .map(|s| format!("{}:{} {}", s.line, s.column, s.description))
            .collect();
        assert_eq!(
            places,
            [
                "1:5 '：' is not ':'",
                "3:5 a special space character (U+00A0)",
                "4:6 '，' is not ','",
                "6:1 a tab"
            ]
        );

        // Characters that are left by copying from documents and by crashes.
        for (text, name) in [
            ("a: 1\n\u{c}b: 2", "an invisible character (U+000C)"),
            ("a: 1\n\0\0", "an invisible character (U+0000)"),
            ("a:\n  • b", "'•' is not '-'"),
        ] {
            assert_eq!(
                find_confusables(text).first().map(|s| (s.line, s.description.as_str())),
                Some((2, name))
            );
        }
    }

    #[test]
    fn template_variables_are_distinguished_from_secrets() {
        for template in ["$SUDO_PASS", "${sudo_pass}", "{{ vault_pass }}"] {
            assert!(is_template_variable(template), "{template}");
        }
        for secret in ["$", "$ecret", "$1", "A$B", "{x}", "x}}", "$A1b"] {
            assert!(!is_template_variable(secret), "{secret}");
        }
    }

    #[test]
    fn swallowed_values_are_distinguished_from_comments() {
        for lost in [": #s3cret", ": &s3cret", ":  #1"] {
            assert!(is_swallowed_value(lost), "{lost}");
        }
        for none in ["", ":", ": ~", ": # not needed", ": #", ": ## later"] {
            assert!(!is_swallowed_value(none), "{none}");
        }
    }

    #[test]
    fn suspicious_secrets_are_described_without_being_revealed() {
        for fine in ["s3cret", "two words", "密码", "ä", "Col·lecció"] {
            assert_eq!(describe_suspicious_secret(fine), None, "{fine}");
        }
        for bad in [" x", "x ", "a，b", "a\u{200b}b", "a\u{3000}b", "\u{feff}a", "it’s"] {
            assert!(
                describe_suspicious_secret(bad)
                    .is_some_and(|description| !description.contains(bad)),
                "{bad}"
            );
        }
    }
}
