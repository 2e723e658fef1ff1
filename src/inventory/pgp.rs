//! Just enough of OpenPGP (RFC 9580) to tell a public key from something else, which it is, and when it was made.

use base64::Engine;
use sha1::Sha1;
use sha2::{Digest, Sha256};

const BEGIN: &str = "-----BEGIN PGP PUBLIC KEY BLOCK-----";
const END: &str = "-----END PGP PUBLIC KEY BLOCK-----";

/// Creation time of an ASCII-armoured public key, seconds since 1970; `None` when the text is no such key.
pub fn created(armoured: &str) -> Option<u32> {
    Some(u32::from_be_bytes(key(armoured)?.get(1..5)?.try_into().ok()?))
}

/// Whether this is rpm's name of an armoured public key once it is imported: `KEYID-TIME`, both hexadecimal. The time says nothing: rpm's
/// versions take it from different places, and two keys may have the same.
pub fn is_named(armoured: &str, name: &str) -> bool {
    id(armoured).zip(name.split('-').next()).is_some_and(|(id, named)| named.contains(&format!("{id:08x}")))
}

/// The second half of a key's ID, a part of its fingerprint (RFC 9580, 5.5.4).
fn id(armoured: &str) -> Option<u32> {
    let key = key(armoured)?;
    let length = u32::try_from(key.len()).ok()?.to_be_bytes();
    let part = match key.first()? {
        4 => Sha1::digest([&[0x99], &length[2..], &key].concat())[16..].try_into(),
        _ => Sha256::digest([&[0x9b], &length[..], &key].concat())[4..8].try_into(),
    };
    part.ok().map(u32::from_be_bytes)
}

/// The body of the first packet, if that is a public key of version 4 or 6.
fn key(armoured: &str) -> Option<Vec<u8>> {
    let bytes = unarmoured(armoured)?;
    let (kind, header, length) = header(&bytes)?;
    let key = bytes.get(header..)?.get(..length)?;
    (kind == 6 && matches!(key.first(), Some(4 | 6))).then(|| key.to_vec())
}

fn unarmoured(text: &str) -> Option<Vec<u8>> {
    let (_, rest) = text.split_once(BEGIN)?;
    let (body, _) = rest.split_once(END)?;
    // Headers end at the first empty line; the checksum begins with "=".
    let lines: Vec<&str> = body.lines().map(str::trim).collect();
    let blank = lines.iter().skip(1).position(|l| l.is_empty()).map_or(0, |at| at + 2);
    let packed: String = lines.get(blank..)?.iter().take_while(|l| !l.starts_with('=')).copied().collect();
    base64::engine::general_purpose::STANDARD.decode(packed).ok()
}

/// Type of the first packet, and how long its header and its body are.
fn header(bytes: &[u8]) -> Option<(u8, usize, usize)> {
    let number = |from: usize, to: usize| Some(bytes.get(from..to)?.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)));
    let tag = *bytes.first()?;
    if tag & 0xc0 == 0xc0 {
        // New format: one length octet up to 191, two up to 223, five at 255.
        let (header, length) = match *bytes.get(1)? {
            short @ 0..=191 => (2, usize::from(short)),
            192..=223 => (3, number(1, 3)? - 0xc000 + 192),
            255 => (6, number(2, 6)?),
            _ => return None,
        };
        Some((tag & 0x3f, header, length))
    } else if tag & 0x80 != 0 {
        let header = [2, 3, 5].get(usize::from(tag & 3)).copied()?;
        Some((tag >> 2 & 0x0f, header, number(1, header)?))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_tells_when_it_was_made() {
        let key = include_str!("../../tests/fixtures/package/key.asc");
        // gpg --show-keys --with-colons key.asc: pub:…:1700000000
        assert_eq!(created(key), Some(1_700_000_000));
    }

    /// `rpm -q gpg-pubkey` of 4.18 has the first of these names for it, that of Enterprise Linux 7 the second.
    #[test]
    fn a_key_with_a_new_expiry_has_two_names() {
        let key = include_str!("../../tests/fixtures/package/renewed.asc");
        for name in ["79238bdc-6553f100", "79238bdc-65ec8780"] {
            assert!(is_named(key, name), "{name}");
        }
        assert!(!is_named(key, "edb065bf-6553f100"), "another key of the same second");
    }

    /// Its fingerprint begins with `f0ff26e87a94cb93`.
    #[test]
    fn a_key_of_version_6_has_its_id_at_the_beginning_of_its_fingerprint() {
        let key = format!("{BEGIN}\n\nxioGZVPxABsAAAAgAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n{END}\n");
        assert_eq!((id(&key), created(&key)), (Some(0x7a94_cb93), Some(1_700_000_000)));
    }

    #[test]
    fn anything_else_is_no_key() {
        let signature = format!("{BEGIN}\n\niQ==\n=abcd\n{END}\n");
        for text in ["", "<html>404</html>", BEGIN, &signature, &format!("{BEGIN}\n{END}")] {
            assert_eq!(created(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(body in "[A-Za-z0-9+/=\n: ]{0,80}") {
            let _ = created(&format!("{BEGIN}\n{body}\n{END}"));
        }
    }
}
