//! Decodes text files as editors save them: UTF-8 or UTF-16, with or without a byte-order mark. The
//! entry point is [`decode_text`].

use std::fmt;

/// The position of the first byte of a file that cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeError {
    pub line: usize,
    pub column: usize,
    /// The probable encoding, as iconv(1) names it, or `None` for a binary file such as a document
    /// or an archive.
    pub likely_encoding: Option<&'static str>,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.likely_encoding {
            Some(encoding) => write!(f, "not UTF-8 text, probably {encoding}"),
            None => f.write_str("not a text file"),
        }
    }
}

/// Decodes UTF-8 or UTF-16 and removes a byte-order mark. UTF-8 text that ends its lines only with
/// carriage returns gets line feeds instead.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, DecodeError> {
    let decode_utf16 = |little_endian: bool, from: usize| {
        let pairs = bytes[from..].chunks(2).map(|p| match (p, little_endian) {
            ([a, b], true) => u16::from_le_bytes([*a, *b]),
            ([a, b], false) => u16::from_be_bytes([*a, *b]),
            // An odd trailing byte becomes a lone surrogate, which fails to decode.
            _ => 0xd800,
        });
        let mut text = String::with_capacity(bytes.len() / 2);
        for character in char::decode_utf16(pairs) {
            match character {
                Ok(c) => text.push(c),
                Err(_) => return Err(decode_error_after(&text, Some("UTF-16"))),
            }
        }
        Ok(text)
    };

    match bytes.as_slice() {
        [0xff, 0xfe, ..] => return decode_utf16(true, 2),
        [0xfe, 0xff, ..] => return decode_utf16(false, 2),
        // An inventory begins with ASCII characters, which have a zero byte next to them in UTF-16
        // (YAML 1.2, section 5.2).
        [a, 0, b, 0, ..] if *a != 0 && *b != 0 => return decode_utf16(true, 0),
        [0, a, 0, b, ..] if *a != 0 && *b != 0 => return decode_utf16(false, 0),
        _ => {}
    }

    let text = String::from_utf8(bytes).map_err(|error| {
        let end = error.utf8_error().valid_up_to();
        let bytes = error.as_bytes();
        decode_error_after(&String::from_utf8_lossy(&bytes[..end]), guess_legacy_encoding(bytes))
    })?;
    let text = text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text);

    // Some programs on macOS end lines with a carriage return only.
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

/// Builds the error for the position directly after the successfully decoded text.
fn decode_error_after(valid_prefix: &str, likely_encoding: Option<&'static str>) -> DecodeError {
    let last = valid_prefix.rsplit('\n').next().unwrap_or_default();
    DecodeError {
        line: valid_prefix.matches('\n').count() + 1,
        column: last.chars().count() + 1,
        likely_encoding,
    }
}

/// Guesses the encoding of bytes that are not UTF-8, or returns `None` for binary data. Chinese
/// characters take two non-ASCII bytes each (GB18030, which includes GBK), whereas accented western
/// letters occur singly.
fn guess_legacy_encoding(bytes: &[u8]) -> Option<&'static str> {
    if bytes.contains(&0) {
        return None;
    }
    let runs = bytes.split(u8::is_ascii).filter(|run| !run.is_empty());
    let (pairs, alone) =
        runs.fold(
            (0, 0),
            |(pairs, alone), run| {
                if run.len() > 1 { (pairs + 1, alone) } else { (pairs, alone + 1) }
            },
        );
    Some(if pairs > alone { "GB18030" } else { "WINDOWS-1252" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_encodings_are_named() {
        let gbk = [b"a: 1\nb: ".as_slice(), &[0xbc, 0xaf, 0xc8, 0xba], b"\n"].concat();
        assert_eq!(
            decode_text(gbk),
            Err(DecodeError { line: 2, column: 4, likely_encoding: Some("GB18030") })
        );
        assert_eq!(
            decode_text(b"a: M\xfcller\n".to_vec()),
            Err(DecodeError { line: 1, column: 5, likely_encoding: Some("WINDOWS-1252") })
        );
        assert_eq!(
            decode_text(b"a: \xe4 b\n".to_vec()),
            Err(DecodeError { line: 1, column: 4, likely_encoding: Some("WINDOWS-1252") })
        );
        assert!(decode_text(vec![0xff, 0xfe, b'a']).is_err());
        assert_eq!(
            decode_text(b"PK\x03\x04\x14\0\xe4".to_vec()),
            Err(DecodeError { line: 1, column: 7, likely_encoding: None })
        );
    }
}
