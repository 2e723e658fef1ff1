//! Signs that look like YAML's own and are others: full-width ones of a Chinese or Japanese keyboard, typographic quotes and
//! dashes, blanks and invisible signs that come with a copied text.

/// A sign where YAML's own was meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sign {
    pub line: usize,
    pub column: usize,
    /// What it is, `full-width sign "："`.
    pub name: String,
    pub fix: String,
}

/// What kind of sign this is, when it is none that people mean to type into configuration.
enum Odd {
    /// It stands for this one.
    For(char),
    /// A blank that is none to YAML.
    Blank,
    /// Not to be seen at all.
    Invisible,
}

fn odd(c: char) -> Option<Odd> {
    Some(match c {
        '\t' | '\n' | '\r' => return None,
        c if c.is_control() => Odd::Invisible,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2064}' | '\u{feff}' => Odd::Invisible,
        '\u{a0}' | '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}' => Odd::Blank,
        '“' | '”' | '„' | '«' | '»' => Odd::For('"'),
        '‘' | '’' | '‚' => Odd::For('\''),
        '、' => Odd::For(','),
        '。' => Odd::For('.'),
        '【' => Odd::For('['),
        '】' => Odd::For(']'),
        '‐'..='―' | '−' | '•' | '●' | '▪' => Odd::For('-'),
        '！'..='～' => Odd::For(char::from_u32(c as u32 - 0xfee0).unwrap_or('?')),
        _ => return None,
    })
}

/// Whether a text holds such a sign, said without showing it: for secrets.
pub fn doubtful(text: &str) -> Option<&'static str> {
    if text.starts_with([' ', '\t']) || text.ends_with([' ', '\t']) {
        return Some("begins or ends with a space");
    }
    text.chars().find_map(odd).map(|kind| match kind {
        Odd::For(_) => "has a full-width or typographic character",
        Odd::Blank => "has a special space character",
        Odd::Invisible => "has an invisible character",
    })
}

/// Whether a text is what a shell or a template would put a value for: `$NAME`, `${name}`, `{{ name }}`.
pub fn is_template(text: &str) -> bool {
    let name = |n: &str| n.starts_with(|c: char| c.is_ascii_uppercase()) && n.chars().all(|c| c.is_ascii_uppercase() || c == '_');
    let within = |open: &str, close: &str| text.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
    text.strip_prefix('$').is_some_and(name) || within("${", "}") || within("{{", "}}")
}

/// Whether a text is what Jinja, JavaScript or Go write where a template's variable has no value.
pub fn is_missing(text: &str) -> bool {
    matches!(text, "None" | "null" | "undefined" | "<nil>" | "<no value>")
}

/// Whether what stands behind a key is a value that YAML takes for a comment (`: #x7`), or for a name of nothing (`: &x7`).
pub fn is_lost(behind: &str) -> bool {
    let value = behind.trim_start_matches([':', ' ']);
    let is_comment = |rest: &str| rest.starts_with(['#', ' ', '\t']) || rest.is_empty();
    value.starts_with('&') || value.strip_prefix('#').is_some_and(|rest| !is_comment(rest))
}

/// The first such sign of each line, outside comments and quoted texts. A tab counts where YAML wants blanks.
pub fn find(text: &str) -> Vec<Sign> {
    let mut found = Vec::new();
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
                // Between a value and a comment a tab is as good as a blank.
                None if c == '\t' && before.is_some_and(|b| b != ':') => {}
                None => first = first.or_else(|| Some((column, named(c)?))),
            }
            before = Some(c);
        }
        if let Some((column, (name, fix))) = first {
            found.push(Sign { line: line + 1, column: column + 1, name, fix });
        }
    }
    found
}

fn named(c: char) -> Option<(String, String)> {
    if c == '\t' {
        return Some(("a tab".to_owned(), "use spaces: YAML allows no tabs there".to_owned()));
    }
    let code = c as u32;
    Some(match odd(c)? {
        Odd::For(plain) => (format!("{c:?} is not {plain:?}"), format!("type the plain {plain:?}")),
        Odd::Blank => (format!("a special space character (U+{code:04X})"), "type a normal space".to_owned()),
        Odd::Invisible => (format!("an invisible character (U+{code:04X})"), "delete it, or type the line again".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signs_are_found_outside_quotes_and_comments() {
        let text = "name：prod  # a：b\nvip: \"a，b\"\n  a:\u{a0}1\nb: [x，y]\nuser: 张伟\nc:\t1\n";
        let places: Vec<String> = find(text).into_iter().map(|s| format!("{}:{} {}", s.line, s.column, s.name)).collect();
        assert_eq!(places, ["1:5 '：' is not ':'", "3:5 a special space character (U+00A0)", "4:6 '，' is not ','", "6:3 a tab"]);
        // What copies from documents and crashes leave.
        for (text, name) in [
            ("a: 1\n\u{c}b: 2", "an invisible character (U+000C)"),
            ("a: 1\n\0\0", "an invisible character (U+0000)"),
            ("a:\n  • b", "'•' is not '-'"),
        ] {
            assert_eq!(find(text).first().map(|s| (s.line, s.name.as_str())), Some((2, name)));
        }
    }

    #[test]
    fn templates_are_told_from_secrets() {
        for template in ["$SUDO_PASS", "${sudo_pass}", "{{ vault_pass }}"] {
            assert!(is_template(template), "{template}");
        }
        for secret in ["$", "$ecret", "$1", "A$B", "{x}", "x}}", "$A1b"] {
            assert!(!is_template(secret), "{secret}");
        }
    }

    #[test]
    fn lost_values_are_told_from_comments() {
        for lost in [": #s3cret", ": &s3cret", ":  #1"] {
            assert!(is_lost(lost), "{lost}");
        }
        for none in ["", ":", ": ~", ": # not needed", ": #", ": ## later"] {
            assert!(!is_lost(none), "{none}");
        }
    }

    #[test]
    fn secrets_are_doubted_without_being_shown() {
        for fine in ["s3cret", "two words", "密码", "ä", "Col·lecció"] {
            assert_eq!(doubtful(fine), None, "{fine}");
        }
        for bad in [" x", "x ", "a，b", "a\u{200b}b", "a\u{3000}b", "\u{feff}a", "it’s"] {
            assert!(doubtful(bad).is_some_and(|said| !said.contains(bad)), "{bad}");
        }
    }
}
