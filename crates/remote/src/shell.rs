//! Shell quoting, the only place where arguments are turned into a command line. The entry point is
//! [`shell_join`].

/// Quotes one argument for a POSIX shell. An argument without special characters stays unquoted, so
/// that plans are readable.
pub fn shell_quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./=:,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Quotes and joins arguments into a command line that a POSIX shell splits into the same arguments
/// again.
pub fn shell_join<S: AsRef<str>>(argv: &[S]) -> String {
    argv.iter().map(|w| shell_quote(w.as_ref())).collect::<Vec<_>>().join(" ")
}

/// Returns whether a character changes how a terminal shows other text: a control character, a line
/// separator, or one that changes the direction of writing.
pub fn is_display_control(character: char) -> bool {
    character.is_control()
        || matches!(character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_words_stay_readable() {
        assert_eq!(shell_join(&["mount", "-t", "xfs", "/dev/drbd0"]), "mount -t xfs /dev/drbd0");
    }

    proptest::proptest! {
        #[test]
        fn a_shell_reads_back_every_word(word in "[^\0]{0,40}") {
            let script = format!("printf %s {}", shell_quote(&word));
            let out = std::process::Command::new("sh").arg("-c").arg(script).output();
            proptest::prop_assert_eq!(out.map(|o| o.stdout).unwrap_or_default(), word.into_bytes());
        }
    }
}
