//! Parses and encodes on which chunkservers a storage class places chunks, in the syntax for
//! operators and in the wire formats of MooseFS 3 and 4. The entry point is [`ChunkPlacement`].
//!
//! The syntax is that of MooseFS's own tools: `A,B` or `2[A+B]C` for copies, and `@4+1,A` for
//! erasure coding. A suffix such as `/[RACK]` after either form keeps the copies apart.

mod expression;
mod fit;

use std::fmt;

use expression::{ENCODED_EXPRESSION_LENGTH, LabelExpression};
pub use expression::{LabelExpressionError, LabelWord};
pub use fit::{LabelMode, PlacementFit};
use serde::Serialize;

use super::ProtocolError;
use super::wire::PayloadReader;

/// The number of alternative label groups that 3.x stores for each copy.
const LABEL_GROUPS_PER_COPY: usize = 4;
/// The maximum number of copies of a chunk.
const MAX_COPIES: usize = 9;
/// The longest text that is parsed, which bounds the nesting of brackets.
const MAX_TEXT_LENGTH: usize = 400;

/// An erasure coding scheme: the parts into which a chunk is split, each on its own chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ErasureCode {
    /// The number of data parts.
    pub data: u8,
    /// The number of parity parts, which is how many parts may be lost.
    pub parity: u8,
}

impl ErasureCode {
    /// Decodes a byte with the data parts in its upper four bits and the parity parts in its lower
    /// four. Returns `None` without parity parts.
    ///
    /// The first versions supported only 8 data parts and left the upper bits zero.
    pub(super) fn from_wire(byte: u8) -> Option<Self> {
        let data = byte >> 4;
        let parity = byte & 15;
        (parity > 0).then_some(Self { data: if data == 0 { 8 } else { data }, parity })
    }

    /// Encodes the scheme as the byte that [`ErasureCode::from_wire`] decodes.
    pub(super) fn to_wire(self) -> u8 {
        self.data << 4 | self.parity
    }
}

impl std::fmt::Display for ErasureCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

/// The rule for where the copies or the erasure-coded parts of a chunk are placed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkPlacement {
    /// The erasure coding scheme, or `None` for full copies.
    pub erasure_code: Option<ErasureCode>,
    /// One label expression for each copy. With erasure coding there is none, one for all parts, or
    /// one for data and one for parity.
    expressions: Vec<LabelExpression>,
    /// What the copies must differ in: one bit for each label, then the bits for the address and
    /// the rack.
    distinct_mask: u32,
}

const DISTINCT_BY_ADDRESS: u32 = 1 << 26;
const DISTINCT_BY_RACK: u32 = 1 << 27;

/// Why a text does not describe where a storage class keeps its chunks. A variant's string is the
/// whole text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParsePlacementError {
    #[error("longer than {MAX_TEXT_LENGTH} bytes")]
    TooLong,
    #[error("{0:?}: write /[RACK], /[IP] or labels after the slash")]
    InvalidSeparation(String),
    #[error("{0:?}: the number of replicas must be 1 to {MAX_COPIES}")]
    InvalidCopyCount(String),
    #[error("{0:?}: write erasure coding as EC4+1 or EC8+1")]
    InvalidErasureCode(String),
    #[error(
        "{0:?}: erasure coding takes at most two label expressions, one for data and one for parity"
    )]
    TooManyExpressions(String),
    #[error(transparent)]
    Expression(#[from] LabelExpressionError),
}

impl ChunkPlacement {
    /// Parses a placement such as `2`, `A,B`, `2A`, `B[X+Y]`, `A,!A`, `EC4+1`, `@8+1,A` or
    /// `2/[RACK]`. The error is a message for the operator.
    pub fn parse(text: &str) -> Result<Self, ParsePlacementError> {
        if text.len() > MAX_TEXT_LENGTH {
            return Err(ParsePlacementError::TooLong);
        }
        let (places, distinct) = text
            .split_once('/')
            .map_or((text, 0), |(places, distinct)| (places, parse_distinct_mask(distinct)));
        if distinct == 0 && places.len() < text.len() {
            return Err(ParsePlacementError::InvalidSeparation(text.to_owned()));
        }

        let parts = places.split(',').map(str::trim);
        // `EC` alone is a chunkserver with the labels E and C.
        let coded = places
            .trim_start()
            .strip_prefix("EC")
            .filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let code = places.trim_start().strip_prefix('@').or(coded);
        let Some(code) = code else {
            let mut servers = Vec::new();
            for part in parts {
                let (count, expression) =
                    part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
                let count = if count.is_empty() { 1 } else { count.parse::<usize>().unwrap_or(0) };
                if part.is_empty() || count == 0 || count > MAX_COPIES - servers.len() {
                    return Err(ParsePlacementError::InvalidCopyCount(text.to_owned()));
                }
                servers.extend(std::iter::repeat_n(LabelExpression::parse(expression)?, count));
            }
            return Ok(Self { erasure_code: None, expressions: servers, distinct_mask: distinct });
        };

        let code = parse_erasure_code(code.split(',').next().unwrap_or_default().trim())
            .ok_or_else(|| ParsePlacementError::InvalidErasureCode(text.to_owned()))?;
        let servers = parts.skip(1).map(LabelExpression::parse).collect::<Result<Vec<_>, _>>()?;
        if servers.len() > 2 {
            return Err(ParsePlacementError::TooManyExpressions(text.to_owned()));
        }
        Ok(Self { erasure_code: Some(code), expressions: servers, distinct_mask: distinct })
    }

    /// Returns the number of copies. For erasure coding it is the equivalent number: one more than
    /// the chunkservers that may be lost.
    pub fn copies(&self) -> u8 {
        self.erasure_code.map_or_else(
            || u8::try_from(self.expressions.len()).unwrap_or(u8::MAX),
            |code| code.parity + 1,
        )
    }

    /// Returns how many chunkservers a master needs before it stores chunks with this placement.
    pub fn required_chunkservers(&self) -> usize {
        self.erasure_code.map_or(self.expressions.len(), |code| {
            usize::from(code.data) + 2 * usize::from(code.parity)
        })
    }

    /// Returns the first expression that consists only of several letters, such as `SSD`, and so
    /// may have been meant as a single label.
    pub fn find_label_word(&self) -> Option<LabelWord> {
        self.expressions.iter().find_map(LabelExpression::as_label_word)
    }

    /// Returns how many expressions [`ChunkPlacement::encode_v4`] produces. Erasure coding without
    /// labels gets one, which matches any chunkserver.
    pub(super) fn expression_count(&self) -> u8 {
        u8::try_from(self.expressions.len().max(1)).unwrap_or(u8::MAX)
    }

    /// Returns the mask of labels, address and rack in which the copies must differ.
    pub(super) fn distinct_mask(&self) -> u32 {
        self.distinct_mask
    }

    /// Encodes the label expressions for MooseFS 4, each in a slot of fixed length. Fails if an
    /// expression does not fit.
    pub(super) fn encode_v4(&self) -> Result<Vec<u8>, String> {
        let mut out = vec![0; usize::from(self.expression_count()) * ENCODED_EXPRESSION_LENGTH];
        for (expression, slot) in
            self.expressions.iter().zip(out.chunks_mut(ENCODED_EXPRESSION_LENGTH))
        {
            let tokens = expression
                .encode_postfix()
                .filter(|tokens| tokens.len() < ENCODED_EXPRESSION_LENGTH);
            let tokens =
                tokens.ok_or_else(|| format!("{self}: too many labels in one expression"))?;
            slot[..tokens.len()].copy_from_slice(&tokens);
        }
        Ok(out)
    }

    /// Encodes the placement for MooseFS 3, as four label groups for each copy. Fails if the
    /// placement needs a feature of MooseFS 4 or more alternatives.
    ///
    /// A chunkserver must have all labels of one group. Without any group, every chunkserver
    /// matches.
    pub(super) fn encode_v3(&self) -> Result<Vec<u8>, String> {
        if self.erasure_code.is_some() || self.distinct_mask != 0 {
            return Err(format!("{self}: this placement needs MooseFS 4"));
        }
        let mut out = Vec::new();
        for expression in &self.expressions {
            let mut groups = expression
                .to_label_groups()
                .ok_or_else(|| format!("{self}: `!` needs MooseFS 4"))?;
            if groups.len() > LABEL_GROUPS_PER_COPY {
                return Err(format!(
                    "{self}: MooseFS 3 takes at most {LABEL_GROUPS_PER_COPY} alternatives per \
                     replica"
                ));
            }
            groups.resize(LABEL_GROUPS_PER_COPY, 0);
            out.extend(groups.into_iter().flat_map(u32::to_be_bytes));
        }
        Ok(out)
    }

    /// Reads a placement from a master's response: `count` expressions, each followed by the number
    /// of matching chunkservers. `is_v3` selects label groups instead of the expressions of
    /// MooseFS 4.
    pub(super) fn read(
        reader: &mut PayloadReader,
        count: u8,
        code: Option<ErasureCode>,
        distinct_mask: u32,
        is_v3: bool,
    ) -> Result<Self, ProtocolError> {
        let mut servers = Vec::new();
        for _ in 0..count {
            servers.push(if is_v3 {
                let mut is_v3 = [0; LABEL_GROUPS_PER_COPY];
                for group in &mut is_v3 {
                    *group = reader.read_u32()?;
                }
                LabelExpression::from_label_groups(&is_v3)
            } else {
                LabelExpression::decode_postfix(reader.read_bytes(ENCODED_EXPRESSION_LENGTH)?)
                    .unwrap_or(LabelExpression::Unknown)
            });
            reader.read_u16()?;
        }

        if code.is_some() && servers.iter().all(|s| *s == LabelExpression::Any) {
            servers.clear();
        }
        Ok(Self { erasure_code: code, expressions: servers, distinct_mask })
    }
}

impl fmt::Display for ChunkPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = true;
        if let Some(code) = self.erasure_code {
            write!(f, "EC{code}")?;
            first = false;
        }
        for same in self.expressions.chunk_by(|a, b| self.erasure_code.is_none() && a == b) {
            f.write_str(if first { "" } else { "," })?;
            first = false;
            match (same.len(), &same[0]) {
                (count, LabelExpression::Any) if count > 1 || self.expressions.len() == 1 => {
                    write!(f, "{count}")?
                }
                (1, servers) => write!(f, "{servers}")?,
                (count, servers) => write!(f, "{count}{servers}")?,
            }
        }

        match self.distinct_mask {
            0 => Ok(()),
            apart if apart & DISTINCT_BY_ADDRESS != 0 => f.write_str("/[IP]"),
            apart if apart & DISTINCT_BY_RACK != 0 => f.write_str("/[RACK]"),
            apart => write!(
                f,
                "/{}",
                ('A'..='Z')
                    .enumerate()
                    .filter(|(bit, _)| apart & 1 << bit != 0)
                    .map(|(_, l)| l)
                    .collect::<String>()
            ),
        }
    }
}

impl serde::Serialize for ChunkPlacement {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Parses a scheme such as `4+1` or `8+1`: 4 or 8 data parts, and 1 to 9 parity parts.
fn parse_erasure_code(text: &str) -> Option<ErasureCode> {
    let (data, parity) = text.split_once('+')?;
    let code = ErasureCode { data: data.parse().ok()?, parity: parity.parse().ok()? };
    (matches!(code.data, 4 | 8) && (1..=9).contains(&code.parity)).then_some(code)
}

/// Parses the suffix after the slash (`[IP]`, `[RACK]` or labels) into the mask in which copies
/// must differ. Returns 0 if the text is invalid.
fn parse_distinct_mask(text: &str) -> u32 {
    match text.trim() {
        "[IP]" | "[I]" => DISTINCT_BY_ADDRESS,
        "[RACK]" | "[R]" => DISTINCT_BY_RACK,
        labels => {
            let letters = labels.as_bytes();
            let mut bits = 0;
            let mut at = 0;
            while let Some(&first) = letters.get(at) {
                // `B-E` is four labels.
                let last = if letters.get(at + 1) == Some(&b'-') {
                    letters.get(at + 2).copied().unwrap_or(0)
                } else {
                    first
                };
                at += if letters.get(at + 1) == Some(&b'-') { 3 } else { 1 };
                if !first.is_ascii_uppercase() || !last.is_ascii_uppercase() || last < first {
                    return 0;
                }
                bits |= (first..=last).fold(0, |bits, label| bits | 1 << (label - b'A'));
            }
            bits
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_and_format(text: &str) -> String {
        ChunkPlacement::parse(text).unwrap().to_string()
    }

    #[test]
    fn syntax_of_the_moosefs_tools_is_parsed() {
        for (text, same) in [
            ("2", "2"),
            ("*", "1"),
            ("EC,A", "EC,A"),
            ("2*", "2"),
            ("*, A", "*,A"),
            ("A,A,B", "2A,B"),
            ("A,B[X+Y],C(X|Y)", "A,B[X+Y],C[X+Y]"),
            ("A&B,C*D", "AB,CD"),
            ("A,!A", "A,!A"),
            ("~[A+B]C", "![A+B]C"),
            ("EC4+1", "EC4+1"),
            ("@8+1,A,B+C", "EC8+1,A,B+C"),
            ("3/[RACK]", "3/[RACK]"),
            ("S,2H/ABX-Z", "S,2H/ABXYZ"),
        ] {
            assert_eq!(parse_and_format(text), same, "{text}");
            assert_eq!(parse_and_format(same), same);
        }

        let long = "[".repeat(500);
        for wrong in [
            "",
            "0",
            "10",
            "a",
            "A+",
            "A[",
            "A]",
            "5,5",
            ",",
            "A B,",
            "EC4",
            "EC5+1",
            "EC4+0",
            "@4+1,A,B,C",
            "2/",
            "2/x",
            "2/B-A",
            &long,
        ] {
            assert!(ChunkPlacement::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn placement_is_encoded_for_versions_3_and_4() {
        let groups = |text: &str| {
            let bytes = ChunkPlacement::parse(text).unwrap().encode_v3()?;
            Ok::<_, String>(
                bytes
                    .chunks(4)
                    .map(|b| u32::from_be_bytes(b.try_into().unwrap()))
                    .collect::<Vec<_>>(),
            )
        };

        assert_eq!(groups("2").unwrap(), [0; 8]);
        assert_eq!(groups("AC+B,*").unwrap(), [5, 2, 0, 0, 0, 0, 0, 0]);
        assert_eq!(
            groups("B[X+Y]").unwrap(),
            [2 | 1 << 23, 2 | 1 << 24, 0, 0],
            "a sum in a product is two alternatives"
        );

        for wrong in ["!A", "EC4+1", "2/[RACK]", "A+B+C+D+E", "[A+B+C][D+E]"] {
            assert!(groups(wrong).is_err(), "{wrong}");
        }
        let signs = |text: &str| {
            let all = ChunkPlacement::parse(text).unwrap().encode_v4().unwrap();
            assert_eq!(all.len() % ENCODED_EXPRESSION_LENGTH, 0);
            all[..all.iter().position(|b| *b == 0).unwrap()].to_vec()
        };
        assert!(signs("2").is_empty());
        assert_eq!(signs("B[X+Y]"), [0xC1, 0xD7, 0xD8, 0x40, 0x80]);
        assert_eq!(signs("A+B+!C"), [0xC0, 0xC1, 0xC2, 0x01, 0x41]);
        assert!(
            [70, 200].iter().all(|count| ChunkPlacement::parse(&"A".repeat(*count))
                .unwrap()
                .encode_v4()
                .is_err())
        );
    }

    #[test]
    fn encoded_placement_round_trips() {
        for text in ["2", "A,B[X+Y]", "2[A+BC],*", "A,![B+C]", "EC8+1", "EC4+1,A", "2/[IP]"] {
            let places = ChunkPlacement::parse(text).unwrap();
            let as_response = |bytes: Vec<u8>, size: usize| -> Vec<u8> {
                bytes.chunks(size).flat_map(|one| [one, &[0, 9][..]].concat()).collect()
            };
            let signs = as_response(places.encode_v4().unwrap(), ENCODED_EXPRESSION_LENGTH);
            let read = ChunkPlacement::read(
                &mut PayloadReader::new("x", &signs),
                places.expression_count(),
                places.erasure_code,
                places.distinct_mask,
                false,
            )
            .unwrap();

            assert_eq!(read, places, "{text}");
            let Ok(groups) = places.encode_v3() else { continue };
            let read = ChunkPlacement::read(
                &mut PayloadReader::new("x", &as_response(groups, 16)),
                places.expression_count(),
                None,
                0,
                true,
            )
            .unwrap();
            assert_eq!(read.encode_v3(), places.encode_v3(), "{text}");
        }

        for odd in [[0x80; 130], [0xC0; 130], [0xF0; 130], [1; 130]] {
            assert_eq!(
                ChunkPlacement::read(&mut PayloadReader::new("x", &odd), 1, None, 0, false)
                    .unwrap()
                    .to_string(),
                "?"
            );
        }

        assert!(
            ChunkPlacement::read(&mut PayloadReader::new("x", &[0; 100]), 1, None, 0, false)
                .is_err()
        );
    }

    #[test]
    fn parse_errors_quote_the_text_and_name_the_mistake() {
        let error = |text: &str| ChunkPlacement::parse(text).unwrap_err().to_string();
        assert_eq!(error("0"), format!("\"0\": the number of replicas must be 1 to {MAX_COPIES}"));
        assert_eq!(error("A,B?"), "\"B?\": unexpected '?'; labels are the letters A to Z");
        assert_eq!(error("A+"), "\"A+\": a label is missing at the end");
        assert_eq!(
            error(&"A".repeat(MAX_TEXT_LENGTH + 1)),
            format!("longer than {MAX_TEXT_LENGTH} bytes")
        );
    }
}
