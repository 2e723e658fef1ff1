//! Finds unclosed quotes in a shell command. The entry point is [`find_unclosed_quote`].
//!
//! `sh -n` cannot do this, because the control node may have another shell than the nodes.

/// Returns the innermost quote or parenthesis that `command` leaves open.
///
/// The search ends without a result at syntax that has its own rules for quotes, such as a
/// here-document, so that no valid command is refused.
pub fn find_unclosed_quote(command: &str) -> Option<char> {
    let mut open: Vec<char> = Vec::new();
    let mut previous = ' ';
    let mut characters = command.char_indices();

    while let Some((index, character)) = characters.next() {
        let starts_word = previous.is_whitespace() || ";&|(".contains(previous);
        match (open.last().copied(), character) {
            (Some('\'' | '"' | '`'), _) if open.last() == Some(&character) => drop(open.pop()),
            (Some('\''), _) => {}
            (_, '\\') => drop(characters.next()),
            (Some('`'), _) => {}
            (_, '`') => open.push('`'),
            _ if has_own_quoting(&command[index..], &open) => return None,
            (Some('"'), '(') if previous == '$' => open.push('('),
            (Some('"'), _) => {}
            (_, '\'' | '"' | '(') => open.push(character),
            (Some('('), ')') => drop(open.pop()),
            (_, '#') if starts_word => {
                characters.find(|(_, character)| *character == '\n');
                continue;
            }
            _ => {}
        }
        previous = character;
    }
    open.pop()
}

/// Returns whether `rest` begins with syntax in which quotes or parentheses need not be paired, or
/// are paired differently by different shells.
fn has_own_quoting(rest: &str, open: &[char]) -> bool {
    if let Some(expansion) = rest.strip_prefix("${") {
        let body = expansion.split('}').next().unwrap_or_default();
        return body.contains(['\'', '"', '(', ')', ' ']);
    }

    let is_in_double_quotes = open.last() == Some(&'"');
    let is_nested_case = !open.is_empty() && rest.starts_with("case ");
    !is_in_double_quotes && (is_nested_case || rest.starts_with("<<") || rest.starts_with("$'"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_verdict_agrees_with_the_shell() {
        for (command, expected) in [
            (r#"rclone copy "$MFS_BACKUP" "offsite:$(uname -n)/${MFS_BACKUP##*/}""#, None),
            (r#"echo "it's" 'a "b' \" \' "\"" '\'"#, None),
            (r#"echo "$(echo "it's (")" `echo a`"#, None),
            ("true # it's a comment\n# isn't it\necho a#'b'", None),
            ("cat <<END\nit's text\nEND", None),
            (r#"echo "$(case a in a) echo "it's";; esac)""#, None),
            ("case a in a) true;; (b) false;; esac", None),
            (r#"echo "${a:-"it's"}" ${a:-(} $((1 + 2))"#, None),
            (r#"rclone copy "$MFS_BACKUP offsite:"#, Some('"')),
            (r#"rclone copy "$MFS_BACKUP" "offsite:${MFS_BACKUP##*/}"#, Some('"')),
            ("echo it's", Some('\'')),
            ("echo `date", Some('`')),
            ("echo $(date", Some('(')),
        ] {
            assert_eq!(find_unclosed_quote(command), expected, "{command}");

            let shell = Command::new("sh").args(["-n", "-c", command]).output().unwrap();
            assert_eq!(shell.status.success(), expected.is_none(), "{command}");
        }
    }
}
