//! Keeps secrets out of all output, including text from nodes that quotes them. [`SecretMasker`]
//! masks known secrets, and [`mask_values_after_keys`] masks unknown ones.

use serde_json::Value;

use crate::inventory::model::Cluster;
use crate::inventory::secret::{MASK, Secret};

/// Shorter secrets are not masked, because they would match half of every message.
const MIN_SECRET_LENGTH: usize = 4;

/// Replaces a known set of secrets in text with asterisks.
#[derive(Clone, Default)]
pub struct SecretMasker(Vec<Secret>);

impl SecretMasker {
    /// Creates a masker for all secrets in the cluster's inventory.
    pub fn new(cluster: &Cluster) -> Self {
        Self::from_secrets(cluster.secrets())
    }

    pub fn from_secrets(mut secrets: Vec<Secret>) -> Self {
        // Mask the longest first. Otherwise a shorter secret contained in a longer one would leave
        // the rest of that readable.
        secrets.sort_by_key(|s| std::cmp::Reverse(s.expose().len()));
        Self(secrets)
    }

    /// Returns `text` with every known secret replaced by [`MASK`].
    pub fn mask(&self, text: &str) -> String {
        let known = self.0.iter().map(Secret::expose).filter(|s| s.len() >= MIN_SECRET_LENGTH);
        known.fold(text.to_owned(), |text, secret| {
            if text.contains(secret) { text.replace(secret, MASK) } else { text }
        })
    }

    /// Returns `document` with every known secret in its strings replaced by [`MASK`].
    pub fn mask_json(&self, document: Value) -> Value {
        match document {
            Value::String(text) => self.mask(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.mask_json(item)).collect(),
            Value::Object(fields) => {
                fields.into_iter().map(|(key, value)| (key, self.mask_json(value))).collect()
            }
            other => other,
        }
    }
}

/// Keys that precede a secret in the files that mfsctl writes. They are needed because a file on a
/// node may hold an old secret that is not in the inventory.
///
/// They also match as suffixes, as in `mfsmd5pass` or `shared-secret`. No key may be a prefix of
/// another.
pub(super) const SECRET_KEYS: &[&str] =
    &["password", "md5pass", "auth_code", "auth_pass", "secret"];

/// Masks the value after each key such as `password=` or `AUTH_CODE =`, up to the end of the word
/// or quoted text (for `AUTH_CODE`, of the line).
pub fn mask_values_after_keys(text: &str) -> String {
    text.split_inclusive('\n').map(mask_values_in_line).collect()
}

/// Applies [`mask_values_after_keys`] to one line.
fn mask_values_in_line(line: &str) -> String {
    let lower = line.to_ascii_lowercase();
    let mut out = String::new();
    let mut at = 0;
    while let Some((start, key)) =
        SECRET_KEYS.iter().filter_map(|k| lower[at..].find(k).map(|i| (at + i, *k))).min()
    {
        // The key may be a plural, as in `EARLIER_SECRETS=`.
        let is_plural = lower[start + key.len()..].starts_with("s=");
        let after = start + key.len() + usize::from(is_plural);
        let value = after + line[after..].len()
            - line[after..].trim_start_matches([' ', '\t', '=', ':', '"', '\'']).len();
        let to_line_end = key == "auth_code";

        // A quoted shell assignment, or a string in indented JSON, ends at the last quote, whatever
        // it contains.
        let quote = [("='", '\''), ("\": \"", '"')]
            .into_iter()
            .find(|(opening, _)| line[after..].starts_with(opening));
        let quoted =
            quote.and_then(|(_, closing)| line.rfind(closing)).filter(|last| *last >= value);
        let stops: &[char] =
            if to_line_end { &['\n', '\r'] } else { &[' ', '\t', ',', '"', '\'', ';', '\n', '\r'] };
        let end = quoted
            .unwrap_or_else(|| value + line[value..].find(stops).unwrap_or(line.len() - value));
        out.push_str(&line[at..value]);

        // A key that is not followed by a separator is part of a longer word, so there is nothing
        // to mask.
        if value > after && end > value {
            out.push_str(MASK);
        } else {
            out.push_str(&line[value..end]);
        }
        at = end;
    }

    out.push_str(&line[at..]);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_string_is_masked_to_its_end() {
        let line = r#"  "after_backup_secret": "upload \"the key\", twice","#;
        assert_eq!(mask_values_after_keys(line), format!(r#"  "after_backup_secret": "{MASK}","#));
    }

    #[test]
    fn every_known_secret_is_masked_the_longest_first() {
        let masker = SecretMasker::from_secrets(vec![
            Secret::new("abcd"),
            Secret::new("abcdef"),
            Secret::new("x"),
        ]);
        assert_eq!(masker.mask("a abcdef b abcd x"), "a ******** b ******** x");
    }

    #[test]
    fn parts_of_a_webhook_are_masked_where_they_stand_alone() {
        let url =
            Secret::new("https://hooks.example.com/services/T0000/Xy12345678?key=0123456789abcd");
        let webhook =
            crate::inventory::model::WebhookConfig { url, token: None, headers: Vec::new() };
        let notify =
            crate::inventory::model::NotifyConfig { webhook: Some(webhook), ..Default::default() };
        let masker = SecretMasker::from_secrets(notify.secrets());
        for text in [
            "Cannot POST /services/T0000/Xy12345678?key=0123456789abcd",
            "\"Xy12345678\" is not registered",
            "bad 0123456789abcd",
        ] {
            let masked = masker.mask(text);
            assert!(
                masked.contains("****")
                    && !masked.contains("Xy12345678")
                    && !masked.contains("456789ab"),
                "{masked}"
            );
        }
        assert_eq!(masker.mask("services of hooks.example.com"), "services of hooks.example.com");
    }

    #[test]
    fn old_secrets_are_masked_by_their_keys() {
        let text = "* / rw,password=old,alldirs\n\
                    AUTH_CODE = old one\n  shared-secret \"old\";\n auth_pass old\n\
                    passwords are fine\n\
                    WITNESS_SECRET='o'\n\
                    A1_PASSWORD='o l'\\''d'\n\
                    X_SECRET=''\n\
                    EARLIER_SECRETS='o1 o2'\n";
        let masked = mask_values_after_keys(text);
        let expected = "* / rw,password=********,alldirs\n\
                        AUTH_CODE = ********\n  shared-secret \"********\";\n auth_pass ********\n\
                        passwords are fine\n\
                        WITNESS_SECRET='********'\n\
                        A1_PASSWORD='********'\n\
                        X_SECRET=''\n\
                        EARLIER_SECRETS='********'\n";
        assert_eq!(masked, expected);
    }
}
