//! Where the secrets of an inventory are kept, and new ones put in their place: every other byte of the text stays.

use super::diagnostic::Pos;
use super::secret::Secret;
use super::source::Reference;

const BEGIN: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
const END: &str = "-----END AGE ENCRYPTED FILE-----";

/// The purpose of a secret that the cluster's own daemons check, and that `mfsctl rotate-secrets` can therefore replace.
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

/// A secret, and where it is kept.
#[derive(Debug, Clone)]
pub struct Kept {
    /// What it is, in the words of messages: `drbd secret`.
    pub what: String,
    /// `None` for a secret of another system, such as an SSH or mail password.
    pub kind: Option<SecretKind>,
    /// Where it, or the reference to it, begins.
    pub at: Pos,
    /// How the inventory refers to it.
    pub reference: Reference,
    /// What the reference names: a path, a variable, a command, an armoured text. Empty where the secret itself stands there.
    pub text: String,
    pub value: Secret,
}

/// Puts another secret where one stands in clear; `None` where it is written in a form that is left alone. The new one must need no
/// quotes.
pub fn replace(text: &str, old: &Kept, new: &str) -> Option<String> {
    let (before, rest) = text.split_at(old.at.offset(text)?);
    let written = old.value.expose();
    // Quotes around a text that needs none hold it as it is.
    let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\'')).map_or(0, char::len_utf8);
    let after = rest.get(quote..)?.strip_prefix(written)?;
    let closed =
        if quote == 1 { after.starts_with(&rest[..1]) } else { after.starts_with([' ', '\r', '\n', ',', '}', ']']) || after.is_empty() };
    closed.then(|| format!("{before}{}{new}{after}", &rest[..quote]))
}

/// Puts another armoured text where one stands; `None` where none stands there as a block.
pub fn replace_armoured(text: &str, old: &Kept, armoured: &str) -> Option<String> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let key = old.at.line.checked_sub(1)?;
    let begin = (key..lines.len().min(key + 3)).find(|at| lines[*at].trim() == BEGIN)?;
    let end = (begin..lines.len()).find(|at| lines[*at].trim() == END)?;
    // Where the secret is written in another form, the nearest block belongs to another key.
    if !lines[begin..=end].concat().split_whitespace().eq(old.text.split_whitespace()) {
        return None;
    }
    let indent = &lines[begin][..lines[begin].find(BEGIN)?];
    let new: String = armoured.lines().map(|line| format!("{indent}{line}\n")).collect();
    Some([lines[..begin].concat(), new, lines[end + 1..].concat()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(line: usize, column: usize, value: &str) -> Kept {
        let at = Pos { file: 0, line, column };
        Kept { what: "x".into(), kind: None, at, reference: Reference::Plain, text: String::new(), value: Secret::new(value) }
    }

    #[test]
    fn only_the_secret_changes() {
        for (text, column, wanted) in [
            ("é: 1\nauth: old # old\n", 7, Some("é: 1\nauth: new # old\n")),
            ("a\nauth: \"old\"\n", 7, Some("a\nauth: \"new\"\n")),
            ("a\nx: {auth: old, b: 1}\n", 11, Some("a\nx: {auth: new, b: 1}\n")),
            ("a\nauth: old", 7, Some("a\nauth: new")),
            ("a\nauth: older\n", 7, None),
            ("a\nauth: |\n  old\n", 7, None),
            ("a\nauth: \"o\\x6cd\"\n", 7, None),
            ("a\n", 7, None),
        ] {
            assert_eq!(replace(text, &kept(2, column, "old"), "new").as_deref(), wanted, "{text}");
        }
    }

    #[test]
    fn an_armoured_text_keeps_its_indentation() {
        let text = format!("auth: !age |  # mine\n    {BEGIN}\n    xx\n    {END}\nnext: 1\n");
        let new = format!("{BEGIN}\nyy\nzz\n{END}\n");
        let wanted = format!("auth: !age |  # mine\n    {BEGIN}\n    yy\n    zz\n    {END}\nnext: 1\n");
        let old = Kept { text: format!("{BEGIN}\nxx\n{END}\n"), ..kept(1, 12, "") };
        assert_eq!(replace_armoured(&text, &old, &new).unwrap(), wanted);
        assert_eq!(replace_armoured("auth: !age \"x\"\n", &kept(1, 12, ""), &new), None);
    }

    #[test]
    fn the_block_of_the_next_key_is_left_alone() {
        let text = format!("auth: !age \"{BEGIN}\\nxx\\n{END}\"\nnext: !age |\n  {BEGIN}\n  other\n  {END}\n");
        let old = Kept { text: format!("{BEGIN}\nxx\n{END}"), ..kept(1, 12, "") };
        assert_eq!(replace_armoured(&text, &old, &format!("{BEGIN}\nyy\n{END}\n")), None);
    }

    proptest::proptest! {
        #[test]
        fn no_place_makes_it_panic(text in "(auth: |old|\"|'|é|#|,|\n| ){0,12}", line in 0_usize..5, column in 0_usize..9) {
            let _ = replace(&text, &kept(line, column, "old"), "new");
            let _ = replace_armoured(&text, &kept(line, column, "old"), "new");
        }
    }
}
