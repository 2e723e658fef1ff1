//! Text from anywhere, as it may stand in a line, a header or a JSON string; and times for people.

use std::path::Path;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::files::one_line;

/// One line without control characters, in whole UTF-8 characters, of at most `most` bytes.
pub fn clean(bytes: &[u8], most: usize) -> String {
    let whole: String = bytes.get(..most).unwrap_or(bytes).utf8_chunks().map(|chunk| chunk.valid()).collect();
    one_line(&whole)
}

/// With its quotes.
pub fn json(text: &str) -> String {
    let mut quoted = String::from('"');
    for sign in text.chars() {
        match sign {
            '"' | '\\' => quoted.extend(['\\', sign]),
            '\n' => quoted.push_str("\\n"),
            _ if sign.is_ascii_control() => quoted.push_str(&format!("\\u{:04x}", u32::from(sign))),
            _ => quoted.push(sign),
        }
    }
    quoted + "\""
}

pub fn base64(bytes: &[u8]) -> String {
    const SIGNS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut coded = String::new();
    for three in bytes.chunks(3) {
        let bits = three.iter().zip([16, 8, 0]).fold(0, |bits, (byte, shift)| bits | usize::from(*byte) << shift);
        let signs = [18, 12, 6, 0].map(|shift| char::from(SIGNS[bits >> shift & 63]));
        coded.extend(signs.into_iter().take(three.len() + 1).chain(['='; 2]).take(4));
    }
    coded
}

/// The node's time zone, found as the C library finds it.
pub fn zone() -> TimeZone {
    let named = std::env::var("TZ").unwrap_or_else(|_| "/etc/localtime".to_owned());
    let named = named.trim_start_matches(':');
    let file = std::fs::read(Path::new("/usr/share/zoneinfo").join(named)).ok();
    file.and_then(|data| TimeZone::tzif(named, &data).ok()).or_else(|| TimeZone::posix(named).ok()).unwrap_or(TimeZone::UTC)
}

/// Seconds since 1970 in a format of `strftime`.
pub fn time(epoch: i64, zone: &TimeZone, format: &str) -> String {
    Timestamp::from_second(epoch).unwrap_or_default().to_zoned(zone.clone()).strftime(format).to_string()
}

pub fn clock(epoch: i64, zone: &TimeZone) -> String {
    time(epoch, zone, "%Y-%m-%d %H:%M:%S %Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_escapes_everything_that_must_be() {
        assert_eq!(json("a\u{1}\u{1f}\"\\\tb\nc\u{7f}é"), r#""a\u0001\u001f\"\\\u0009b\nc\u007fé""#);
    }

    #[test]
    fn what_is_cut_or_no_text_is_left_out() {
        assert_eq!(clean(b"a\r\n\xff\xc3b\xc3\xa9", 100), "a  bé");
        assert_eq!(clean("aé".as_bytes(), 2), "a");
    }

    #[test]
    fn base64_of_every_length() {
        assert_eq!(
            ["", "f", "fo", "foo", "foob", "ÿ?>"].map(|text| base64(text.as_bytes())),
            ["", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "w78/Pg=="]
        );
    }
}
