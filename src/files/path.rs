//! Parses and displays MooseFS paths, which are arbitrary bytes. Start with [`parse_path`] and
//! [`display_path`].
//!
//! A path that a terminal or a shell could misinterpret is displayed as `$'…'`, which a shell reads
//! back as the same bytes.

use std::fmt::Write as _;

use base64::Engine;
use moosefs::protocol::files::MAX_NAME_LENGTH;
use remote::shell;
use serde_json::{Map, Value};

/// Parses an absolute path and removes doubled and trailing slashes. Rejects `.`, `..` and names
/// that are too long.
pub fn parse_path(input: &[u8]) -> Result<Vec<u8>, String> {
    if !input.starts_with(b"/") {
        return Err(format!(
            "{}: give an absolute path within the file system, such as /business1/db",
            display_path(input)
        ));
    }

    let mut path = Vec::with_capacity(input.len());
    for name in input.split(|b| *b == b'/').filter(|n| !n.is_empty()) {
        if name == b"." || name == b".." {
            return Err(format!("{}: `.` and `..` are not allowed here", display_path(input)));
        }
        if name.len() > MAX_NAME_LENGTH {
            return Err(format!(
                "{}: a name has at most {MAX_NAME_LENGTH} bytes",
                display_path(input)
            ));
        }
        path.push(b'/');
        path.extend(name);
    }
    Ok(if path.is_empty() { b"/".to_vec() } else { path })
}

/// Splits a path into its parent directory and its last name. Returns `None` for the root.
pub fn split_parent(path: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = path.iter().rposition(|b| *b == b'/')?;
    let directory = &path[..at];
    let name = &path[at + 1..];
    (!name.is_empty()).then_some((if directory.is_empty() { b"/" } else { directory }, name))
}

/// Returns the ancestors of a path, from its parent up to the root.
pub fn parent_directories(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(split_parent(path), |&(directory, _)| split_parent(directory))
        .map(|(directory, _)| directory)
}

/// Joins a directory and a name or subpath with one slash between them.
pub fn join_path(directory: &[u8], name: &[u8]) -> Vec<u8> {
    let directory = directory.strip_suffix(b"/").unwrap_or(directory);
    [directory, b"/", name.strip_prefix(b"/").unwrap_or(name)].concat()
}

/// Truncates a name to at most `max_bytes` without splitting a UTF-8 character.
pub fn truncate_name(name: &[u8], max_bytes: usize) -> &[u8] {
    let mut keep = name.len().min(max_bytes);
    while keep > 0
        && keep < name.len()
        && name[keep] & 0xC0 == 0x80
        && std::str::from_utf8(name).is_ok()
    {
        keep -= 1;
    }
    &name[..keep]
}

/// Formats a path for display: unchanged if that is unambiguous, otherwise quoted so that a shell
/// reads it as the same bytes.
pub fn display_path(path: &[u8]) -> String {
    let needs_escape = |c: char| remote::shell::is_display_control(c) || c == '\u{feff}';
    if let Ok(text) = std::str::from_utf8(path)
        && !text.contains(needs_escape)
    {
        let needs_quotes = text.starts_with(' ')
            || text.ends_with(' ')
            || text.is_empty()
            || text.starts_with("$'");
        return if needs_quotes { shell::shell_quote(text) } else { text.to_owned() };
    }

    let mut shown = String::from("$'");
    for piece in path.utf8_chunks() {
        for c in piece.valid().chars() {
            match c {
                '\n' => shown.push_str("\\n"),
                '\t' => shown.push_str("\\t"),
                '\r' => shown.push_str("\\r"),
                '\\' | '\'' => shown.extend(['\\', c]),
                c if needs_escape(c) => {
                    c.to_string().bytes().for_each(|b| push_octal_escape(&mut shown, b))
                }
                c => shown.push(c),
            }
        }
        piece.invalid().iter().for_each(|b| push_octal_escape(&mut shown, *b));
    }

    shown.push('\'');
    shown
}

/// Formats a path as one shell argument.
pub fn quote_path(path: &[u8]) -> String {
    let shown = display_path(path);
    if shown.as_bytes() == path { shell::shell_quote(&shown) } else { shown }
}

/// Formats paths as shell arguments, separated by spaces.
pub fn quote_paths(paths: &[Vec<u8>]) -> String {
    paths.iter().map(|path| quote_path(path)).collect::<Vec<_>>().join(" ")
}

/// Appends a byte as an octal escape. It always has three digits, so that a following digit cannot
/// become part of it.
fn push_octal_escape(out: &mut String, byte: u8) {
    let _ = write!(out, "\\{byte:03o}");
}

/// Inserts a path into a JSON object as text under `key`. If the path is not valid UTF-8, its exact
/// bytes are added under `KEY_base64`.
pub fn insert_json_path(object: &mut Map<String, Value>, key: &str, path: &[u8]) {
    object.insert(key.to_owned(), String::from_utf8_lossy(path).into());
    if std::str::from_utf8(path).is_err() {
        object.insert(
            format!("{key}_base64"),
            base64::engine::general_purpose::STANDARD.encode(path).into(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_normal_absolute_paths_are_accepted() {
        assert_eq!(parse_path(b"//a/-b //c/").unwrap(), b"/a/-b /c");
        assert_eq!(parse_path(b"/").unwrap(), b"/");
        assert_eq!(parse_path(b"/\xC4\xE3/%|\n").unwrap(), b"/\xC4\xE3/%|\n");
        for wrong in
            [&b""[..], b"a", b"-r", b"/a/../b", b"/./a", &[b"/", [b'a'; 256].as_slice()].concat()]
        {
            assert!(parse_path(wrong).is_err(), "{}", display_path(wrong));
        }
        assert!(parse_path(&[b"/", [b'a'; 255].as_slice()].concat()).is_ok());
        assert!(
            parse_path(&b"/folder".repeat(300)).is_ok(),
            "a master looks for one name after the other"
        );
    }

    #[test]
    fn paths_are_split_and_joined() {
        assert_eq!(
            (split_parent(b"/a/b"), split_parent(b"/a"), split_parent(b"/")),
            (Some((&b"/a"[..], &b"b"[..])), Some((&b"/"[..], &b"a"[..])), None)
        );
        assert_eq!(
            (join_path(b"/", b"a"), join_path(b"/a", b"/b/c")),
            (b"/a".to_vec(), b"/a/b/c".to_vec())
        );
    }

    #[test]
    fn json_carries_every_byte() {
        let mut object = Map::new();
        insert_json_path(&mut object, "path", "/ü\n".as_bytes());
        insert_json_path(&mut object, "to", b"/\xC4");
        let text = Value::Object(object).to_string();
        assert_eq!(text, "{\"path\":\"/ü\\n\",\"to\":\"/\u{fffd}\",\"to_base64\":\"L8Q=\"}");
    }

    proptest::proptest! {
        /// What is shown can be pasted: bash reads the same bytes, as a word of a command.
        #[test]
        fn a_shell_reads_back_what_is_shown(path in proptest::collection::vec(1_u8.., 0..40)) {
            let shown = display_path(&path);
            proptest::prop_assert!(!shown.contains(|c: char| c.is_control()));
            let word = if shown.starts_with("$'") { shown } else { shell::shell_quote(&String::from_utf8_lossy(&path)) };
            let out = std::process::Command::new("bash").arg("-c").arg(format!("printf %s {word}")).output();
            proptest::prop_assert_eq!(out.map(|o| o.stdout).unwrap_or_default(), path);
        }
    }
}
