//! Records where the secrets of an inventory are stored, and replaces them in its text while
//! preserving all other bytes. Start with [`StoredSecret`].

use super::diagnostic::SourcePosition;
use super::secret::Secret;
use super::source::SecretSource;

const AGE_BEGIN: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
const AGE_END: &str = "-----END AGE ENCRYPTED FILE-----";

/// The purpose of a secret that the cluster's own daemons check, and that `mfsctl rotate-secrets`
/// can therefore replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretKind {
    /// The `AUTH_CODE` of master and chunkservers.
    AuthCode,
    /// The shared secret of the DRBD peers.
    Drbd,
    /// The VRRP password of keepalived.
    Keepalived,
    /// The secret that authenticates masters and witnesses to each other.
    Witness,
    /// The password of an export, at the export or at a mount that uses it.
    ExportPassword,
    /// The password of a tenant's export.
    TenantPassword,
}

/// A secret of the inventory, and where it is stored.
#[derive(Debug, Clone)]
pub struct StoredSecret {
    /// The name of the secret in messages, such as `drbd secret`.
    pub label: String,
    /// `None` for a secret of another system, such as an SSH or mail password.
    pub kind: Option<SecretKind>,
    /// The position of the secret or of the reference to it.
    pub at: SourcePosition,
    /// The kind of place that holds the secret.
    pub source: SecretSource,
    /// The argument of the reference: a path, a variable, a command or armoured ciphertext. It is
    /// empty for an inline secret.
    pub text: String,
    pub value: Secret,
}

/// Returns the inventory text with the inline secret `old` replaced by `new`, which must not need
/// quoting. Returns `None` if the old secret is written in a form that cannot be edited safely.
pub fn replace_inline_secret(text: &str, old: &StoredSecret, new: &str) -> Option<String> {
    let (before, rest) = text.split_at(old.at.byte_offset(text)?);
    let written = old.value.expose();
    // A secret that needs no escaping appears verbatim between its quotes.
    let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\'')).map_or(0, char::len_utf8);
    let after = rest.get(quote..)?.strip_prefix(written)?;
    let closed = if quote == 1 {
        after.starts_with(&rest[..1])
    } else {
        after.starts_with([' ', '\r', '\n', ',', '}', ']']) || after.is_empty()
    };
    closed.then(|| format!("{before}{}{new}{after}", &rest[..quote]))
}

/// Returns the inventory text with the age ciphertext of `old` replaced by `armoured`, at the same
/// indentation. Returns `None` if it is not written as a block.
pub fn replace_age_secret(text: &str, old: &StoredSecret, armoured: &str) -> Option<String> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let key = old.at.line.checked_sub(1)?;
    let begin = (key..lines.len().min(key + 3)).find(|at| lines[*at].trim() == AGE_BEGIN)?;
    let end = (begin..lines.len()).find(|at| lines[*at].trim() == AGE_END)?;
    // Where the secret is written in another form, the nearest block belongs to another key.
    if !lines[begin..=end].concat().split_whitespace().eq(old.text.split_whitespace()) {
        return None;
    }
    let indent = &lines[begin][..lines[begin].find(AGE_BEGIN)?];
    let new: String = armoured.lines().map(|line| format!("{indent}{line}\n")).collect();
    Some([lines[..begin].concat(), new, lines[end + 1..].concat()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret_at(line: usize, column: usize, value: &str) -> StoredSecret {
        let at = SourcePosition { file: 0, line, column };
        StoredSecret {
            label: "x".into(),
            kind: None,
            at,
            source: SecretSource::Plain,
            text: String::new(),
            value: Secret::new(value),
        }
    }

    #[test]
    fn only_the_secret_changes() {
        for (text, column, expected) in [
            ("é: 1\nauth: old # old\n", 7, Some("é: 1\nauth: new # old\n")),
            ("a\nauth: \"old\"\n", 7, Some("a\nauth: \"new\"\n")),
            ("a\nx: {auth: old, b: 1}\n", 11, Some("a\nx: {auth: new, b: 1}\n")),
            ("a\nauth: old", 7, Some("a\nauth: new")),
            ("a\nauth: older\n", 7, None),
            ("a\nauth: |\n  old\n", 7, None),
            ("a\nauth: \"o\\x6cd\"\n", 7, None),
            ("a\n", 7, None),
        ] {
            assert_eq!(
                replace_inline_secret(text, &secret_at(2, column, "old"), "new").as_deref(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn an_armoured_text_keeps_its_indentation() {
        let text =
            format!("auth: !age |  # mine\n    {AGE_BEGIN}\n    xx\n    {AGE_END}\nnext: 1\n");
        let new = format!("{AGE_BEGIN}\nyy\nzz\n{AGE_END}\n");
        let wanted = format!(
            "auth: !age |  # mine\n    {AGE_BEGIN}\n    yy\n    zz\n    {AGE_END}\n\
             next: 1\n"
        );
        let old =
            StoredSecret { text: format!("{AGE_BEGIN}\nxx\n{AGE_END}\n"), ..secret_at(1, 12, "") };
        assert_eq!(replace_age_secret(&text, &old, &new).unwrap(), wanted);
        assert_eq!(replace_age_secret("auth: !age \"x\"\n", &secret_at(1, 12, ""), &new), None);
    }

    #[test]
    fn the_block_of_the_next_key_is_left_alone() {
        let text = format!(
            "auth: !age \"{AGE_BEGIN}\\nxx\\n{AGE_END}\"\n\
             next: !age |\n  {AGE_BEGIN}\n  other\n  {AGE_END}\n"
        );
        let old =
            StoredSecret { text: format!("{AGE_BEGIN}\nxx\n{AGE_END}"), ..secret_at(1, 12, "") };
        assert_eq!(replace_age_secret(&text, &old, &format!("{AGE_BEGIN}\nyy\n{AGE_END}\n")), None);
    }

    proptest::proptest! {
        #[test]
        fn no_place_makes_it_panic(
            text in "(auth: |old|\"|'|é|#|,|\n| ){0,12}",
            line in 0_usize..5,
            column in 0_usize..9,
        ) {
            let _ = replace_inline_secret(&text, &secret_at(line, column, "old"), "new");
            let _ = replace_age_secret(&text, &secret_at(line, column, "old"), "new");
        }
    }
}
