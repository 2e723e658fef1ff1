//! Parses just enough OpenPGP (RFC 9580) to recognise a public key and to read its id and creation
//! time. The entry points are [`key_creation_time`] and [`matches_rpm_key_name`].

use base64::Engine;
use sha1::Sha1;
use sha2::{Digest, Sha256};

const PGP_BEGIN: &str = "-----BEGIN PGP PUBLIC KEY BLOCK-----";
const PGP_END: &str = "-----END PGP PUBLIC KEY BLOCK-----";

/// Returns the creation time of an ASCII-armoured public key in seconds since 1970, or `None` if
/// the text is not such a key.
pub fn key_creation_time(armoured: &str) -> Option<u32> {
    Some(u32::from_be_bytes(public_key_packet(armoured)?.get(1..5)?.try_into().ok()?))
}

/// Returns whether `name`, which is `KEYID-TIME` in hexadecimal, is rpm's name for this armoured
/// public key once it is imported. The time is ignored: rpm versions take it from different places,
/// and two keys may have the same time.
pub fn matches_rpm_key_name(armoured: &str, name: &str) -> bool {
    short_key_id(armoured)
        .zip(name.split('-').next())
        .is_some_and(|(id, named)| named.contains(&format!("{id:08x}")))
}

/// Returns the lower 32 bits of the key id, which is a part of the fingerprint (RFC 9580, 5.5.4).
fn short_key_id(armoured: &str) -> Option<u32> {
    let key = public_key_packet(armoured)?;
    let length = u32::try_from(key.len()).ok()?.to_be_bytes();
    let part = match key.first()? {
        4 => Sha1::digest([&[0x99], &length[2..], &key].concat())[16..].try_into(),
        _ => Sha256::digest([&[0x9b], &length[..], &key].concat())[4..8].try_into(),
    };
    part.ok().map(u32::from_be_bytes)
}

/// Returns the body of the first packet if that is a public key of version 4 or 6.
fn public_key_packet(armoured: &str) -> Option<Vec<u8>> {
    let bytes = decode_armour(armoured)?;
    let (kind, header, length) = parse_packet_header(&bytes)?;
    let key = bytes.get(header..)?.get(..length)?;
    (kind == 6 && matches!(key.first(), Some(4 | 6))).then(|| key.to_vec())
}

/// Decodes the base64 body of an armoured public key block.
fn decode_armour(text: &str) -> Option<Vec<u8>> {
    let (_, rest) = text.split_once(PGP_BEGIN)?;
    let (body, _) = rest.split_once(PGP_END)?;
    // Headers end at the first empty line; the checksum begins with "=".
    let lines: Vec<&str> = body.lines().map(str::trim).collect();
    let blank = lines.iter().skip(1).position(|l| l.is_empty()).map_or(0, |at| at + 2);
    let packed: String =
        lines.get(blank..)?.iter().take_while(|l| !l.starts_with('=')).copied().collect();
    base64::engine::general_purpose::STANDARD.decode(packed).ok()
}

/// Returns the type, the header length and the body length of the first packet.
fn parse_packet_header(bytes: &[u8]) -> Option<(u8, usize, usize)> {
    let number = |from: usize, to: usize| {
        Some(bytes.get(from..to)?.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    };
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
    fn creation_time_is_read_from_a_key() {
        let key = include_str!("../../tests/fixtures/package/key.asc");
        // gpg --show-keys --with-colons key.asc: pub:…:1700000000
        assert_eq!(key_creation_time(key), Some(1_700_000_000));
    }

    /// `rpm -q gpg-pubkey` prints the first of these names in rpm 4.18, and the second on
    /// Enterprise Linux 7.
    #[test]
    fn a_key_with_a_new_expiry_has_two_names() {
        let key = include_str!("../../tests/fixtures/package/renewed.asc");
        for name in ["79238bdc-6553f100", "79238bdc-65ec8780"] {
            assert!(matches_rpm_key_name(key, name), "{name}");
        }
        assert!(!matches_rpm_key_name(key, "edb065bf-6553f100"), "another key of the same second");
    }

    /// Its fingerprint begins with `f0ff26e87a94cb93`.
    #[test]
    fn a_key_of_version_6_has_its_id_at_the_beginning_of_its_fingerprint() {
        let key = format!(
            "{PGP_BEGIN}\n\n\
             xioGZVPxABsAAAAgAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n\
             {PGP_END}\n"
        );
        assert_eq!(
            (short_key_id(&key), key_creation_time(&key)),
            (Some(0x7a94_cb93), Some(1_700_000_000))
        );
    }

    #[test]
    fn other_text_is_not_a_key() {
        let signature = format!("{PGP_BEGIN}\n\niQ==\n=abcd\n{PGP_END}\n");
        for text in
            ["", "<html>404</html>", PGP_BEGIN, &signature, &format!("{PGP_BEGIN}\n{PGP_END}")]
        {
            assert_eq!(key_creation_time(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(body in "[A-Za-z0-9+/=\n: ]{0,80}") {
            let _ = key_creation_time(&format!("{PGP_BEGIN}\n{body}\n{PGP_END}"));
        }
    }
}
