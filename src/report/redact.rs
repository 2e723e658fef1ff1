//! Masks anything that looks like a secret in logs, configuration files and messages, even if it is
//! not in the inventory. The entry point is [`redact_message`].
//!
//! The patterns cover values after a key, credentials before the `@` of a URL, authorization
//! headers and private keys.

use std::sync::LazyLock;

use regex::Regex;

use super::mask::{SECRET_KEYS, SecretMasker, mask_values_after_keys};
use crate::inventory::model::Cluster;
use crate::inventory::secret::{MASK, Secret};

/// Matches a value as shells, DRBD, keepalived and YAML write it: a sequence of quoted pieces and
/// of bare pieces without spaces.
const VALUE_PATTERN: &str = r#"(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s,;'"\\]+)+"#;

static REDACTION_RULES: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let keys = SECRET_KEYS.join("|");
    let rules = [
        // The value extends to the end of the line, because MooseFS's configuration files have no
        // quoting.
        r"(?im)(\bauth_code[ \t]*=[ \t]*)[^\r\n]+".to_owned(),
        format!(
            r#"(?i)((?:{keys}|secrets|passwd|passphrase|token|api[-_]?key)["']?[ \t]*[=:][ \t]*){VALUE_PATTERN}"#
        ),
        format!(r"(?i)(\b(?:auth_pass|shared-secret|mfsmd5pass|md5pass)[ \t]+){VALUE_PATTERN}"),
        r#"(?i)(\b[a-z][a-z0-9+.-]*://)[^/\s@"']+@"#.to_owned(),
        r"(?i)(\bauthorization:[ \t]*\w+[ \t]+|\bbearer[ \t]+)[^\s'\x22]+".to_owned(),
        r"(-----BEGIN [A-Z ]*PRIVATE KEY-----)(?s:.*?)-----END [A-Z ]*PRIVATE KEY-----".to_owned(),
    ];
    // A rule that does not compile fails the test below, which counts them.
    rules.iter().filter_map(|rule| Regex::new(rule).ok()).collect()
});

/// Masks anything that looks like a secret in a log line or a message.
pub fn redact_message(text: &str) -> String {
    REDACTION_RULES.iter().fold(text.to_owned(), |text, rule| {
        let suffix = if rule.as_str().contains("://") { "@" } else { "" };
        match rule.is_match(&text) {
            true => rule.replace_all(&text, format!("${{1}}{MASK}{suffix}")).into_owned(),
            false => text,
        }
    })
}

/// Masks anything that looks like a secret in a configuration file, where a key such as `password`
/// may be followed by its value after only a space.
pub fn redact_config_file(text: &str) -> String {
    mask_values_after_keys(&redact_message(text))
}

/// Masks known and suspected secrets in every string of a JSON value, in place. The structure of
/// the value is preserved.
pub fn redact_json_value(value: &mut serde_json::Value, masker: &SecretMasker) {
    match value {
        serde_json::Value::String(text) => *text = redact_message(&masker.mask(text)),
        serde_json::Value::Array(items) => {
            items.iter_mut().for_each(|v| self::redact_json_value(v, masker))
        }
        serde_json::Value::Object(fields) => {
            fields.values_mut().for_each(|v| self::redact_json_value(v, masker))
        }
        _ => {}
    }
}

/// Creates a masker for all secrets of a cluster, including their escaped forms for shells, JSON,
/// DRBD and URLs.
pub fn masker_with_escaped_forms(cluster: &Cluster) -> SecretMasker {
    SecretMasker::from_secrets(
        cluster.secrets().iter().flat_map(|s| escaped_forms(s.expose())).map(Secret::new).collect(),
    )
}

/// Returns the forms in which a secret may appear: verbatim, and as shells, JSON, URLs and
/// keepalived write it.
pub(super) fn escaped_forms(secret: &str) -> Vec<String> {
    let json = serde_json::to_string(secret).unwrap_or_default();
    let encoded: String = secret
        .bytes()
        .map(|b| {
            if b.is_ascii_alphanumeric() || b"-_.~".contains(&b) {
                char::from(b).to_string()
            } else {
                format!("%{b:02X}")
            }
        })
        .collect();

    let mut forms = vec![
        secret.to_owned(),
        json.trim_matches('"').to_owned(),
        secret.replace('\'', r"'\''"),
        encoded,
    ];

    // keepalived uses only the first eight characters of its password, and logs them when it
    // truncates it.
    forms.extend(
        secret
            .char_indices()
            .nth(8)
            .map(|(at, _)| secret[..at].to_owned())
            .filter(|_| secret.len() <= 12),
    );
    forms.sort();
    forms.dedup();
    forms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_compiles() {
        assert_eq!(REDACTION_RULES.len(), 6);
    }

    #[test]
    fn secrets_after_keys_in_urls_and_in_headers_are_masked() {
        for (text, expected) in [
            (
                "drbdsetup net-options mfs --shared-secret=s3cret --timeout=30",
                "drbdsetup net-options mfs --shared-secret=******** --timeout=30",
            ),
            ("  shared-secret \"a \\\" b\";", "  shared-secret ********;"),
            ("AUTH_CODE = two words", "AUTH_CODE = ********"),
            ("A1_PASSWORD='o l'\\''d'", "A1_PASSWORD=********"),
            ("EARLIER_SECRETS='one two'", "EARLIER_SECRETS=********"),
            ("* / rw,password=old,alldirs", "* / rw,password=********,alldirs"),
            ("{\"token\": \"abc\", \"x\": 1}", "{\"token\": ********, \"x\": 1}"),
            (
                "posting to https://bot:pw@hooks.example.com/T0 failed",
                "posting to https://********@hooks.example.com/T0 failed",
            ),
            ("Authorization: Bearer abc.def", "Authorization: Bearer ********"),
            ("mfsmount -o mfsmd5pass=0123abcd,rw", "mfsmount -o mfsmd5pass=********,rw"),
            (
                "x\n\
                 -----BEGIN RSA PRIVATE KEY-----\n\
                 MII\n\
                 -----END RSA PRIVATE KEY-----\n\
                 y",
                "x\n-----BEGIN RSA PRIVATE KEY-----********\ny",
            ),
            ("access denied - check password", "access denied - check password"),
            ("wrong password from 10.0.0.1", "wrong password from 10.0.0.1"),
        ] {
            assert_eq!(redact_message(text), expected);
        }
    }

    #[test]
    fn a_known_secret_is_found_however_it_is_quoted() {
        let mut cluster = crate::step::testing::reference_cluster();
        cluster.drbd.secret = Secret::new("it's \"so\" secret");
        let masker = masker_with_escaped_forms(&cluster);
        for text in [
            "it's \"so\" secret",
            r#"'it'\''s "so" secret'"#,
            r#"it's \"so\" secret"#,
            "it%27s%20%22so%22%20secret",
        ] {
            let masked = masker.mask(text);
            assert!(masked.contains(MASK) && !masked.contains("so"), "{text}: {masked}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_can_be_masked(text in ".*") {
            let _ = (redact_config_file(&text), mask_values_after_keys(&text));
        }
    }
}
