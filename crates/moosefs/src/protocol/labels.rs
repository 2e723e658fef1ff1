//! On which chunkservers a storage class keeps chunks: as people write it, and as masters of both lines take and tell it.
//!
//! The words are those of MooseFS' own tools: `A,B` or `2[A+B]C` for copies, `@4+1,A` for erasure coding, and `/[RACK]` behind
//! either, which keeps copies apart.

mod expression;
mod fit;

use std::fmt;

use serde::Serialize;

use super::ProtocolError;
use super::wire::Wire;
use expression::{EXPRESSION, Servers};

pub use expression::{LabelExpressionError, Word};
pub use fit::{Fit, Mode};

/// Groups of labels 3.x has for a copy.
const GROUPS: usize = 4;
/// Most copies of a chunk.
const COPIES: usize = 9;
/// Longest text read: brackets in brackets end somewhere.
const LONGEST: usize = 400;

/// Parts a chunk is split into, each on a chunkserver of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ErasureCode {
    /// Parts with data.
    pub data: u8,
    /// Parts that may be lost.
    pub parity: u8,
}

impl ErasureCode {
    /// Data parts in the upper four bits and parity parts in the lower ones; the first versions knew 8 data parts only and left them out.
    pub(super) fn read(byte: u8) -> Option<Self> {
        let (data, parity) = (byte >> 4, byte & 15);
        (parity > 0).then_some(Self { data: if data == 0 { 8 } else { data }, parity })
    }

    /// As [`ErasureCode::read`] reads it.
    pub(super) fn byte(self) -> u8 {
        self.data << 4 | self.parity
    }
}

impl std::fmt::Display for ErasureCode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

/// Where the copies of a chunk are, or its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Places {
    /// The parts, instead of copies.
    pub code: Option<ErasureCode>,
    /// For each copy where it may be; for parts nothing, one for all, or one for data and one for parity.
    servers: Vec<Servers>,
    /// What copies must differ in: labels by their bits, then the address and the rack.
    apart: u32,
}

const BY_ADDRESS: u32 = 1 << 26;
const BY_RACK: u32 = 1 << 27;

/// Why a text does not describe where a storage class keeps its chunks. A variant's string is the whole text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParsePlacementError {
    #[error("longer than {LONGEST} bytes")]
    TooLong,
    #[error("{0:?}: write /[RACK], /[IP] or labels behind the slash")]
    InvalidSeparation(String),
    #[error("{0:?}: 1 to {COPIES} copies are possible")]
    InvalidCopyCount(String),
    #[error("{0:?}: write erasure coding as EC4+1 or EC8+1")]
    InvalidErasureCode(String),
    #[error("{0:?}: behind the erasure coding there is one place for data, and one for parity")]
    TooManyExpressions(String),
    #[error(transparent)]
    Expression(#[from] LabelExpressionError),
}

impl Places {
    /// Reads `2`, `A,B`, `2A`, `B[X+Y]`, `A,!A`, `EC4+1`, `@8+1,A`, `2/[RACK]`.
    pub fn parse(text: &str) -> Result<Self, ParsePlacementError> {
        if text.len() > LONGEST {
            return Err(ParsePlacementError::TooLong);
        }
        let (places, apart) = text.split_once('/').map_or((text, 0), |(places, apart)| (places, apart_by(apart)));
        if apart == 0 && places.len() < text.len() {
            return Err(ParsePlacementError::InvalidSeparation(text.to_owned()));
        }
        let parts = places.split(',').map(str::trim);
        // `EC` alone is a chunkserver with the labels E and C.
        let coded = places.trim_start().strip_prefix("EC").filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let code = places.trim_start().strip_prefix('@').or(coded);
        let Some(code) = code else {
            let mut servers = Vec::new();
            for part in parts {
                let (count, expression) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
                let count = if count.is_empty() { 1 } else { count.parse::<usize>().unwrap_or(0) };
                if part.is_empty() || count == 0 || count > COPIES - servers.len() {
                    return Err(ParsePlacementError::InvalidCopyCount(text.to_owned()));
                }
                servers.extend(std::iter::repeat_n(Servers::parse(expression)?, count));
            }
            return Ok(Self { code: None, servers, apart });
        };
        let code = erasure_code(code.split(',').next().unwrap_or_default().trim())
            .ok_or_else(|| ParsePlacementError::InvalidErasureCode(text.to_owned()))?;
        let servers = parts.skip(1).map(Servers::parse).collect::<Result<Vec<_>, _>>()?;
        if servers.len() > 2 {
            return Err(ParsePlacementError::TooManyExpressions(text.to_owned()));
        }
        Ok(Self { code: Some(code), servers, apart })
    }

    /// How many chunkservers may be lost, and one: the copies, or what the parts are as good as.
    pub fn copies(&self) -> u8 {
        self.code.map_or_else(|| u8::try_from(self.servers.len()).unwrap_or(u8::MAX), |code| code.parity + 1)
    }

    /// Chunkservers needed before a master keeps chunks so.
    pub fn needs(&self) -> usize {
        self.code.map_or(self.servers.len(), |code| usize::from(code.data) + 2 * usize::from(code.parity))
    }

    /// A place that was written as a word, if there is one.
    pub fn spelled(&self) -> Option<Word> {
        self.servers.iter().find_map(Servers::spelled)
    }

    /// How many expressions [`Places::expressions`] gives; parts without a place have one for any.
    pub(super) fn count(&self) -> u8 {
        u8::try_from(self.servers.len().max(1)).unwrap_or(u8::MAX)
    }

    pub(super) fn apart(&self) -> u32 {
        self.apart
    }

    /// For 4.x: an expression of fixed length for each.
    pub(super) fn expressions(&self) -> Result<Vec<u8>, String> {
        let mut out = vec![0; usize::from(self.count()) * EXPRESSION];
        for (servers, slot) in self.servers.iter().zip(out.chunks_mut(EXPRESSION)) {
            let signs = servers.signs().filter(|signs| signs.len() < EXPRESSION);
            let signs = signs.ok_or_else(|| format!("{self}: too many labels in one place"))?;
            slot[..signs.len()].copy_from_slice(&signs);
        }
        Ok(out)
    }

    /// For 3.x: four groups of labels for each copy, one of which a chunkserver must have whole; none: any chunkserver.
    pub(super) fn groups(&self) -> Result<Vec<u8>, String> {
        if self.code.is_some() || self.apart != 0 {
            return Err(format!("{self}: that is possible since MooseFS 4"));
        }
        let mut out = Vec::new();
        for servers in &self.servers {
            let mut groups = servers.groups().ok_or_else(|| format!("{self}: `!` is possible since MooseFS 4"))?;
            if groups.len() > GROUPS {
                return Err(format!("{self}: MooseFS 3 takes at most {GROUPS} alternatives for a copy"));
            }
            groups.resize(GROUPS, 0);
            out.extend(groups.into_iter().flat_map(u32::to_be_bytes));
        }
        Ok(out)
    }

    /// What a master tells: `count` expressions, each with the number of chunkservers that fit.
    pub(super) fn read(wire: &mut Wire, count: u8, code: Option<ErasureCode>, apart: u32, groups: bool) -> Result<Self, ProtocolError> {
        let mut servers = Vec::new();
        for _ in 0..count {
            servers.push(if groups {
                let mut groups = [0; GROUPS];
                for group in &mut groups {
                    *group = wire.u32()?;
                }
                Servers::in_groups(&groups)
            } else {
                Servers::read(wire.bytes(EXPRESSION)?).unwrap_or(Servers::Unknown)
            });
            wire.u16()?;
        }
        if code.is_some() && servers.iter().all(|s| *s == Servers::Any) {
            servers.clear();
        }
        Ok(Self { code, servers, apart })
    }
}

impl fmt::Display for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = true;
        if let Some(code) = self.code {
            write!(f, "EC{code}")?;
            first = false;
        }
        for same in self.servers.chunk_by(|a, b| self.code.is_none() && a == b) {
            f.write_str(if first { "" } else { "," })?;
            first = false;
            match (same.len(), &same[0]) {
                (count, Servers::Any) if count > 1 || self.servers.len() == 1 => write!(f, "{count}")?,
                (1, servers) => write!(f, "{servers}")?,
                (count, servers) => write!(f, "{count}{servers}")?,
            }
        }
        match self.apart {
            0 => Ok(()),
            apart if apart & BY_ADDRESS != 0 => f.write_str("/[IP]"),
            apart if apart & BY_RACK != 0 => f.write_str("/[RACK]"),
            apart => write!(f, "/{}", ('A'..='Z').enumerate().filter(|(bit, _)| apart & 1 << bit != 0).map(|(_, l)| l).collect::<String>()),
        }
    }
}

impl serde::Serialize for Places {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// `4+1` or `8+1`.
fn erasure_code(text: &str) -> Option<ErasureCode> {
    let (data, parity) = text.split_once('+')?;
    let code = ErasureCode { data: data.parse().ok()?, parity: parity.parse().ok()? };
    (matches!(code.data, 4 | 8) && (1..=9).contains(&code.parity)).then_some(code)
}

/// What copies must differ in; 0 when it cannot be read.
fn apart_by(text: &str) -> u32 {
    match text.trim() {
        "[IP]" | "[I]" => BY_ADDRESS,
        "[RACK]" | "[R]" => BY_RACK,
        labels => {
            let signs = labels.as_bytes();
            let mut bits = 0;
            let mut at = 0;
            while let Some(&first) = signs.get(at) {
                // `B-E` is four labels.
                let last = if signs.get(at + 1) == Some(&b'-') { signs.get(at + 2).copied().unwrap_or(0) } else { first };
                at += if signs.get(at + 1) == Some(&b'-') { 3 } else { 1 };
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

    fn shown(text: &str) -> String {
        Places::parse(text).unwrap().to_string()
    }

    #[test]
    fn what_mooses_tools_take_is_read() {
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
            assert_eq!(shown(text), same, "{text}");
            assert_eq!(shown(same), same);
        }
        let long = "[".repeat(500);
        for wrong in
            ["", "0", "10", "a", "A+", "A[", "A]", "5,5", ",", "A B,", "EC4", "EC5+1", "EC4+0", "@4+1,A,B,C", "2/", "2/x", "2/B-A", &long]
        {
            assert!(Places::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn both_lines_are_told_the_same() {
        let groups = |text: &str| {
            let bytes = Places::parse(text).unwrap().groups()?;
            Ok::<_, String>(bytes.chunks(4).map(|b| u32::from_be_bytes(b.try_into().unwrap())).collect::<Vec<_>>())
        };
        assert_eq!(groups("2").unwrap(), [0; 8]);
        assert_eq!(groups("AC+B,*").unwrap(), [5, 2, 0, 0, 0, 0, 0, 0]);
        assert_eq!(groups("B[X+Y]").unwrap(), [2 | 1 << 23, 2 | 1 << 24, 0, 0], "a sum in a product is two alternatives");
        for wrong in ["!A", "EC4+1", "2/[RACK]", "A+B+C+D+E", "[A+B+C][D+E]"] {
            assert!(groups(wrong).is_err(), "{wrong}");
        }
        let signs = |text: &str| {
            let all = Places::parse(text).unwrap().expressions().unwrap();
            assert_eq!(all.len() % EXPRESSION, 0);
            all[..all.iter().position(|b| *b == 0).unwrap()].to_vec()
        };
        assert!(signs("2").is_empty());
        assert_eq!(signs("B[X+Y]"), [0xC1, 0xD7, 0xD8, 0x40, 0x80]);
        assert_eq!(signs("A+B+!C"), [0xC0, 0xC1, 0xC2, 0x01, 0x41]);
        assert!([70, 200].iter().all(|count| Places::parse(&"A".repeat(*count)).unwrap().expressions().is_err()));
    }

    #[test]
    fn what_a_master_tells_is_what_it_was_told() {
        for text in ["2", "A,B[X+Y]", "2[A+BC],*", "A,![B+C]", "EC8+1", "EC4+1,A", "2/[IP]"] {
            let places = Places::parse(text).unwrap();
            let told =
                |bytes: Vec<u8>, size: usize| -> Vec<u8> { bytes.chunks(size).flat_map(|one| [one, &[0, 9][..]].concat()).collect() };
            let signs = told(places.expressions().unwrap(), EXPRESSION);
            let read = Places::read(&mut Wire::new("x", &signs), places.count(), places.code, places.apart, false).unwrap();
            assert_eq!(read, places, "{text}");
            let Ok(groups) = places.groups() else { continue };
            let read = Places::read(&mut Wire::new("x", &told(groups, 16)), places.count(), None, 0, true).unwrap();
            assert_eq!(read.groups(), places.groups(), "{text}");
        }
        for odd in [[0x80; 130], [0xC0; 130], [0xF0; 130], [1; 130]] {
            assert_eq!(Places::read(&mut Wire::new("x", &odd), 1, None, 0, false).unwrap().to_string(), "?");
        }
        assert!(Places::read(&mut Wire::new("x", &[0; 100]), 1, None, 0, false).is_err());
    }

    #[test]
    fn parse_errors_quote_the_text_and_name_the_mistake() {
        let error = |text: &str| Places::parse(text).unwrap_err().to_string();
        assert_eq!(error("0"), format!("\"0\": 1 to {COPIES} copies are possible"));
        assert_eq!(error("A,B?"), "\"B?\": '?' does not fit there; labels are the letters A to Z");
        assert_eq!(error("A+"), "\"A+\": a label is missing at the end");
        assert_eq!(error(&"A".repeat(LONGEST + 1)), format!("longer than {LONGEST} bytes"));
    }
}
