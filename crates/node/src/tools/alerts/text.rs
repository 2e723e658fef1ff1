//! Makes arbitrary text safe for a line, a mail header or a JSON string, and formats times for
//! operators. Start with [`sanitize_line`].

use std::path::Path;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::host::files::to_single_line;

/// Converts `bytes` to one line of at most `max_bytes` bytes. Invalid or truncated UTF-8 is
/// dropped, and control characters become spaces.
pub fn sanitize_line(bytes: &[u8], max_bytes: usize) -> String {
    let valid: String =
        bytes.get(..max_bytes).unwrap_or(bytes).utf8_chunks().map(|chunk| chunk.valid()).collect();
    to_single_line(&valid)
}

/// Returns `text` as a JSON string literal, including the quotes.
pub fn quote_json(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            '\n' => quoted.push_str("\\n"),
            _ if character.is_ascii_control() => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(character)))
            }
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

/// Encodes `bytes` in standard base64 with padding and without line breaks.
pub fn encode_base64(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut encoded = String::new();
    for group in bytes.chunks(3) {
        let bits = group
            .iter()
            .zip([16, 8, 0])
            .fold(0, |bits, (byte, shift)| bits | usize::from(*byte) << shift);
        let digits = [18, 12, 6, 0].map(|shift| char::from(ALPHABET[bits >> shift & 63]));
        encoded.extend(digits.into_iter().take(group.len() + 1).chain(['='; 2]).take(4));
    }
    encoded
}

/// Returns the node's time zone from `TZ` or `/etc/localtime`, as the C library determines it.
/// Falls back to UTC.
pub fn local_time_zone() -> TimeZone {
    let named = std::env::var("TZ").unwrap_or_else(|_| "/etc/localtime".to_owned());
    let named = named.trim_start_matches(':');
    let file = std::fs::read(Path::new("/usr/share/zoneinfo").join(named)).ok();
    file.and_then(|data| TimeZone::tzif(named, &data).ok())
        .or_else(|| TimeZone::posix(named).ok())
        .unwrap_or(TimeZone::UTC)
}

/// Formats a time in seconds since 1970 with a `strftime` format.
pub fn format_time(epoch: i64, zone: &TimeZone, format: &str) -> String {
    Timestamp::from_second(epoch)
        .unwrap_or_default()
        .to_zoned_datetime(zone.clone())
        .strftime(format)
        .to_string()
}

/// Formats a time in seconds since 1970 as `YYYY-MM-DD HH:MM:SS ZONE`.
pub fn format_date_time(epoch: i64, zone: &TimeZone) -> String {
    format_time(epoch, zone, "%Y-%m-%d %H:%M:%S %Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_escapes_everything_that_must_be() {
        assert_eq!(
            quote_json("a\u{1}\u{1f}\"\\\tb\nc\u{7f}é"),
            r#""a\u0001\u001f\"\\\u0009b\nc\u007fé""#
        );
    }

    #[test]
    fn truncated_and_invalid_utf8_is_dropped() {
        assert_eq!(sanitize_line(b"a\r\n\xff\xc3b\xc3\xa9", 100), "a  bé");
        assert_eq!(sanitize_line("aé".as_bytes(), 2), "a");
    }

    #[test]
    fn base64_pads_every_input_length() {
        assert_eq!(
            ["", "f", "fo", "foo", "foob", "ÿ?>"].map(|text| encode_base64(text.as_bytes())),
            ["", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "w78/Pg=="]
        );
    }
}
