//! Removes secrets from the values of the debug log.
//!
//! The log shows text that other programs have quoted, encoded, wrapped or cut off, where a search
//! for the whole secret finds nothing. So [`Scrubber`] searches for fragments of known secrets, and
//! then applies the rules of [`redact`] for secrets that mfsctl does not know.

use std::collections::HashSet;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use regex::{Captures, Regex};

use crate::inventory::secret::{MASK, Secret};
use crate::report::mask::SecretMasker;
use crate::report::redact;

/// Any run of this many characters of a secret is masked. Shorter runs occur in ordinary text too
/// often.
const FRAGMENT_LENGTH: usize = 8;
/// A secret with fewer characters is masked only where it is a word of its own.
const SHORTEST_INSIDE_WORD: usize = 4;

/// Runs of base64 or hexadecimal characters that are long enough to be a key, a token or a digest.
static LONG_TOKEN: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new("[A-Za-z0-9+/]{32,}").ok());

/// Masks known secrets in every form and in part, and whatever looks like an unknown one.
#[derive(Default)]
pub(super) struct Scrubber {
    /// Every encoding of every known secret.
    encodings: Vec<Secret>,
    /// Masks those encodings where they are complete.
    masker: SecretMasker,
    /// Every fragment of every encoding of every known secret, without separators. A short secret
    /// is one fragment.
    fragments: HashSet<Vec<char>>,
}

impl Scrubber {
    /// Adds secrets to search for.
    pub(super) fn add_secrets(&mut self, secrets: &[Secret]) {
        for encoded in secrets.iter().flat_map(|secret| list_encodings(secret.expose())) {
            let characters: Vec<char> = encoded.chars().filter(|c| !is_separator(*c)).collect();
            self.fragments.extend(
                characters
                    .windows(characters.len().clamp(1, FRAGMENT_LENGTH))
                    .map(<[char]>::to_vec),
            );
            self.encodings.push(Secret::new(encoded));
        }
        self.masker = SecretMasker::from_secrets(self.encodings.clone());
    }

    /// Returns a message or a command line with its secrets masked.
    pub(super) fn scrub(&self, text: &str) -> String {
        self.scrub_with(text, redact::redact_message)
    }

    /// Returns the output of a command with its secrets masked. It may quote a file, where a secret
    /// can follow its key without `=`.
    pub(super) fn scrub_output(&self, text: &str) -> String {
        self.scrub_with(text, redact::redact_config_file)
    }

    /// Applies both kinds of masking in an order in which neither spoils the other.
    ///
    /// Whole secrets go first, because the rules would cut one that contains a space or a comma in
    /// two. Fragments go after the rules, because a fragment such as `password` may also be the key
    /// by which the rules find an unknown secret.
    fn scrub_with(&self, text: &str, rules: fn(&str) -> String) -> String {
        self.mask_fragments(&mask_long_tokens(&rules(&self.masker.mask(text))))
    }

    /// Replaces every run of fragments of known secrets, including the separators inside it, with
    /// one mask.
    fn mask_fragments(&self, text: &str) -> String {
        let (offsets, characters): (Vec<usize>, Vec<char>) =
            text.char_indices().filter(|(_, c)| !is_separator(*c)).unzip();
        let mut masked = String::new();
        let mut copied = 0;
        for first in 0..characters.len() {
            for last in first..characters.len().min(first + FRAGMENT_LENGTH) {
                let start = offsets[first];
                let end = offsets[last] + characters[last].len_utf8();
                let is_word = || {
                    !text[..start].ends_with(char::is_alphanumeric)
                        && !text[end..].starts_with(char::is_alphanumeric)
                };
                if !self.fragments.contains(&characters[first..=last])
                    || (last - first + 1 < SHORTEST_INSIDE_WORD && !is_word())
                {
                    continue;
                }
                if start >= copied {
                    masked.push_str(&text[copied..start]);
                    masked.push_str(MASK);
                }
                copied = copied.max(end);
            }
        }
        masked + &text[copied..]
    }
}

/// Returns whether quoting or line wrapping may insert this character into a secret. The search
/// ignores such characters.
fn is_separator(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\'' | '"' | '\\')
}

/// Returns the ways in which a secret may be written: as it is, escaped, in hexadecimal (as `od`
/// prints it) and in base64.
fn list_encodings(secret: &str) -> Vec<String> {
    let hexadecimal: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut encoded = vec![hexadecimal.to_uppercase(), hexadecimal];
    // Inside a longer text, base64 depends on the secret's offset modulo 3. The characters at both
    // ends also encode its neighbours.
    for offset in 0..3_usize {
        let bytes = [&vec![0; offset], secret.as_bytes()].concat();
        let own = (offset * 8).div_ceil(6)..bytes.len() * 8 / 6;
        encoded.extend(
            [STANDARD_NO_PAD, URL_SAFE_NO_PAD]
                .iter()
                .filter_map(|engine| Some(engine.encode(&bytes).get(own.clone())?.to_owned())),
        );
    }
    encoded.retain(|text| text.len() >= SHORTEST_INSIDE_WORD);
    [redact::escaped_forms(secret), encoded].concat()
}

/// Masks long hexadecimal or base64 strings: unknown keys and tokens, and digests from which a weak
/// password could be guessed.
fn mask_long_tokens(text: &str) -> String {
    let Some(pattern) = &*LONG_TOKEN else { return MASK.to_owned() };
    let replace = |found: &Captures| {
        let token = &found[0];
        let is_hexadecimal = token
            .split('/')
            .any(|part| part.len() >= 32 && part.chars().all(|c| c.is_ascii_hexdigit()));
        // A path rarely has all three kinds of characters.
        let is_base64 = [char::is_ascii_lowercase, char::is_ascii_uppercase, char::is_ascii_digit]
            .iter()
            .all(|is| token.chars().any(|c| is(&c)));
        if is_hexadecimal || is_base64 { MASK } else { token }.to_owned()
    };
    pattern.replace_all(text, replace).into_owned()
}

#[cfg(test)]
mod tests {
    use remote::shell::shell_quote;

    use super::*;

    const SECRET: &str = "Zq7'x \"Kw,9\\Jv-密码-Xy41";

    fn scrubber_for(secret: &str) -> Scrubber {
        let mut scrubber = Scrubber::default();
        scrubber.add_secrets(&[Secret::new(secret)]);
        scrubber
    }

    #[test]
    fn a_known_secret_is_masked_when_quoted_wrapped_or_cut_off() {
        let scrubber = scrubber_for(SECRET);
        let json = serde_json::to_string(SECRET).unwrap();
        let variants = [
            shell_quote(&shell_quote(&shell_quote(SECRET))),
            serde_json::to_string(&json).unwrap(),
            format!("{:?}", shell_quote(SECRET)),
            format!("password={SECRET}"),
            SECRET.replace("Kw", "K\n  w"),
            SECRET[..12].to_owned(),
            SECRET[7..].to_owned(),
        ];

        for variant in variants {
            let masked = scrubber.scrub(&format!("before {variant} after"));
            assert!(masked.starts_with("before ") && masked.ends_with(" after"), "{masked}");
            assert!(
                ["Zq7", "Kw", "9", "Jv", "密", "Xy41"].iter().all(|part| !masked.contains(part)),
                "{variant}: {masked}"
            );
        }
    }

    #[test]
    fn a_known_secret_is_masked_when_encoded() {
        let scrubber = scrubber_for("hunter-two");
        assert_eq!(scrubber.scrub(" 3d 68 75 6e 74 65 72\n 2d 74 77 6f 0a"), " 3d ******** 0a");
        for prefix in ["", "a", "a:"] {
            let masked = scrubber.scrub(&STANDARD_NO_PAD.encode(format!("{prefix}hunter-two\n")));
            assert!(masked.contains(MASK) && masked.len() <= MASK.len() + 6, "{masked}");
        }
    }

    #[test]
    fn a_very_short_secret_is_masked_as_a_word() {
        assert_eq!(scrubber_for("ab").scrub("ab table 'ab'"), "******** table '********'");
    }

    #[test]
    fn unknown_secrets_are_masked_by_their_key_or_shape() {
        let scrubber = scrubber_for("my-password-1");
        for text in [
            "* / rw,password=Unknown1,alldirs",
            "  shared-secret \"Unknown1\";",
            "line 3: password Unknown1",
            "GET https://bot:Unknown1@example.com/",
            "b3BlbnNzaC1rZXktdjEAAAAABG5vUnknown1AAAA",
            "/x/5f4dcc3b5aa765d61d8327deb882cf99",
        ] {
            let masked = scrubber.scrub_output(text);
            assert!(!masked.contains("Unknown1") && !masked.contains("5f4d"), "{masked}");
        }
        let ordinary = "cat /sys/devices/virtual/block/drbd0/queue/rotational 'a b'";
        assert_eq!(scrubber.scrub_output(ordinary), ordinary);
    }

    proptest::proptest! {
        #[test]
        fn no_secret_survives(
            secret in "[A-Za-z0-9é,;=-]{4,30}",
            before in ".{0,20}",
            after in ".{0,20}",
        ) {
            let output = format!("{before}{}{after}", shell_quote(&secret));
            let masked = scrubber_for(&secret).scrub_output(&output);
            proptest::prop_assert!(!masked.contains(&secret), "{masked}");
        }
    }
}
