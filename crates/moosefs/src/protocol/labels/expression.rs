//! Which chunkservers may have a copy: an expression of labels, as people write it, and as masters of both lines take it.

use std::fmt;

/// Bytes of an expression of 4.x, the zero at its end included.
pub(super) const EXPRESSION: usize = 128;

/// Signs of an expression of 4.x, operands before their operator; the low bits tell the label, or how many operands beyond two.
const LABEL: u8 = 0xC0;
const ANY: u8 = 0xFF;
const ALL_OF: u8 = 0x80;
const ONE_OF: u8 = 0x40;
const NOT: u8 = 0x01;

/// A syntax error in an expression of labels.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelExpressionError {
    #[error("{expression:?}: {found:?} does not fit there; labels are the letters A to Z")]
    UnexpectedCharacter { expression: String, found: char },
    #[error("{expression:?}: a label is missing at the end")]
    MissingLabel { expression: String },
}

/// Chunkservers that may have a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Servers {
    /// Every one.
    Any,
    /// Those with this label, 0 for A.
    With(u8),
    /// Those that are not among these.
    Not(Box<Self>),
    /// Those that are among all of these.
    All(Vec<Self>),
    /// Those that are among one of these.
    One(Vec<Self>),
    /// A later version's signs.
    Unknown,
}

impl Servers {
    /// Reads what people write: `A`, `B[X+Y]`, `!A`, `*`.
    pub(super) fn parse(text: &str) -> Result<Self, LabelExpressionError> {
        let text = text.trim();
        if text.is_empty() || text == "*" {
            return Ok(Self::Any);
        }
        let mut reader = Reader { text, rest: text.as_bytes() };
        let servers = reader.sum()?;
        if reader.peek().is_some() { Err(reader.wrong()) } else { Ok(servers) }
    }

    /// Whether a chunkserver with these labels is one of them.
    pub(super) fn have(&self, labels: &str) -> bool {
        match self {
            Self::Any | Self::Unknown => true,
            Self::With(label) => labels.bytes().any(|own| own == b'A' + label),
            Self::Not(others) => !others.have(labels),
            Self::All(all) => all.iter().all(|one| one.have(labels)),
            Self::One(all) => all.iter().any(|one| one.have(labels)),
        }
    }

    pub(super) fn spelled(&self) -> Option<Word> {
        let Self::All(all) = self else { return None };
        if !all.iter().all(|one| matches!(one, Self::With(_))) {
            return None;
        }
        let mut labels: Vec<String> = Vec::new();
        for label in all.iter().map(ToString::to_string) {
            if !labels.contains(&label) {
                labels.push(label);
            }
        }
        Some(Word { text: self.to_string(), repeats: labels.len() < all.len(), labels })
    }

    /// `None` when an operator has more operands than its low bits can tell.
    pub(super) fn signs(&self) -> Option<Vec<u8>> {
        let operands = |all: &[Self], sign: u8| {
            let beyond = u8::try_from(all.len().checked_sub(2)?).ok().filter(|count| *count <= 0x3F)?;
            let mut signs = all.iter().map(Self::signs).collect::<Option<Vec<_>>>()?.concat();
            signs.push(sign | beyond);
            Some(signs)
        };
        match self {
            Self::Any | Self::Unknown => Some(Vec::new()),
            Self::With(label) => Some(vec![LABEL | label]),
            Self::Not(other) => Some([other.signs()?, vec![NOT]].concat()),
            Self::All(all) => operands(all, ALL_OF),
            Self::One(all) => operands(all, ONE_OF),
        }
    }

    /// Reads an expression of 4.x up to its zero.
    pub(super) fn read(signs: &[u8]) -> Option<Self> {
        let mut stack: Vec<Self> = Vec::new();
        for &sign in signs {
            let count = usize::from(sign & 0x3F) + 2;
            let one = match sign {
                0 if stack.is_empty() => return Some(Self::Any),
                0 => return stack.pop().filter(|_| stack.is_empty()),
                ANY => Self::Any,
                NOT => Self::Not(Box::new(stack.pop()?)),
                _ if sign & LABEL == LABEL && sign & 0x3F < 26 => Self::With(sign & 0x3F),
                _ if sign & LABEL == ALL_OF => Self::All(stack.split_off(stack.len().checked_sub(count)?)),
                _ if sign & LABEL == ONE_OF => Self::One(stack.split_off(stack.len().checked_sub(count)?)),
                _ => return None,
            };
            stack.push(one);
        }
        None
    }

    /// The same as alternatives of labels that must all be there; `None` when something is excluded.
    pub(super) fn groups(&self) -> Option<Vec<u32>> {
        match self {
            Self::Any => Some(Vec::new()),
            Self::With(label) => Some(vec![1 << label]),
            Self::Not(_) | Self::Unknown => None,
            Self::One(all) => all.iter().map(Self::groups).collect::<Option<Vec<_>>>().map(|all| all.concat()),
            Self::All(all) => all.iter().try_fold(vec![0], |so_far, one| {
                let more = one.groups()?;
                // Far more than any version takes; nothing longer is made of a few brackets.
                let both = so_far.iter().flat_map(|a| more.iter().map(move |b| a | b)).take(EXPRESSION);
                Some(both.collect())
            }),
        }
    }

    pub(super) fn in_groups(groups: &[u32]) -> Self {
        let labels = |group: &u32| (0..26).filter(|bit| group & 1 << bit != 0).map(Self::With).collect::<Vec<_>>();
        let mut all: Vec<Self> = groups
            .iter()
            .filter(|group| **group != 0)
            .map(|group| {
                let mut labels = labels(group);
                if labels.len() == 1 { labels.remove(0) } else { Self::All(labels) }
            })
            .collect();
        match all.len() {
            0 => Self::Any,
            1 => all.remove(0),
            _ => Self::One(all),
        }
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = |f: &mut fmt::Formatter<'_>, one: &Self| match one {
            Self::All(_) | Self::One(_) => write!(f, "[{one}]"),
            _ => write!(f, "{one}"),
        };
        match self {
            Self::Any => f.write_str("*"),
            Self::Unknown => f.write_str("?"),
            Self::With(label) => write!(f, "{}", char::from(b'A' + label)),
            Self::Not(other) => {
                f.write_str("!")?;
                inner(f, other)
            }
            Self::All(all) => all.iter().try_for_each(|one| inner(f, one)),
            Self::One(all) => all.iter().enumerate().try_for_each(|(at, one)| {
                f.write_str(if at > 0 { "+" } else { "" })?;
                write!(f, "{one}")
            }),
        }
    }
}

/// Letters in a row: one chunkserver with all of these labels, which whoever writes `SSD` may not mean.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    /// As it was written.
    pub text: String,
    /// Its labels, each once.
    pub labels: Vec<String>,
    /// Whether a letter stands there twice, which says nothing more.
    pub repeats: bool,
}

/// Reads one place: sums of products of labels, `!` and brackets.
struct Reader<'a> {
    text: &'a str,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    fn take(&mut self, signs: &[u8]) -> bool {
        let is = self.peek().is_some_and(|sign| signs.contains(&sign));
        self.rest = &self.rest[usize::from(is)..];
        is
    }

    fn wrong(&self) -> LabelExpressionError {
        let expression = self.text.to_owned();
        let at = self.text.len() - self.rest.len();
        match self.text.get(at..).and_then(|rest| rest.chars().next()) {
            Some(found) => LabelExpressionError::UnexpectedCharacter { expression, found },
            None => LabelExpressionError::MissingLabel { expression },
        }
    }

    fn sum(&mut self) -> Result<Servers, LabelExpressionError> {
        let mut all = vec![self.product()?];
        while self.take(b"+|") {
            all.push(self.product()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Servers::One(all) })
    }

    fn product(&mut self) -> Result<Servers, LabelExpressionError> {
        let mut all = vec![self.factor()?];
        while self.take(b"&*") || self.peek().is_some_and(|sign| sign.is_ascii_uppercase() || b"[(!~-".contains(&sign)) {
            all.push(self.factor()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Servers::All(all) })
    }

    fn factor(&mut self) -> Result<Servers, LabelExpressionError> {
        if self.take(b"!~-") {
            return Ok(Servers::Not(Box::new(self.factor()?)));
        }
        for (open, close) in [(b"[", b"]"), (b"(", b")")] {
            if self.take(open) {
                let inner = self.sum()?;
                return if self.take(close) { Ok(inner) } else { Err(self.wrong()) };
            }
        }
        match self.peek() {
            Some(label @ b'A'..=b'Z') => {
                self.rest = &self.rest[1..];
                Ok(Servers::With(label - b'A'))
            }
            _ => Err(self.wrong()),
        }
    }
}
