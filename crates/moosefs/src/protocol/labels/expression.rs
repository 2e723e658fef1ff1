//! Parses, evaluates and encodes the label expressions that select the chunkservers for one copy.
//! The entry point is [`LabelExpression`].

use std::fmt;

/// The length in bytes of an encoded expression in 4.x, including its terminating zero.
pub(super) const ENCODED_EXPRESSION_LENGTH: usize = 128;

/// The tokens of an expression in 4.x, which is in postfix order. The low bits hold the label, or
/// the number of operands beyond two.
const LABEL: u8 = 0xC0;
const ANY: u8 = 0xFF;
const ALL_OF: u8 = 0x80;
const ONE_OF: u8 = 0x40;
const NOT: u8 = 0x01;

/// A syntax error in an expression of labels.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelExpressionError {
    #[error("{expression:?}: unexpected {found:?}; labels are the letters A to Z")]
    UnexpectedCharacter { expression: String, found: char },
    #[error("{expression:?}: a label is missing at the end")]
    MissingLabel { expression: String },
}

/// A boolean expression over labels that selects the chunkservers on which a copy may be placed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LabelExpression {
    /// Matches every chunkserver.
    Any,
    /// Matches chunkservers with this label, where 0 is A.
    Label(u8),
    /// Matches chunkservers that the inner expression does not match.
    Not(Box<Self>),
    /// Matches chunkservers that all operands match.
    And(Vec<Self>),
    /// Matches chunkservers that at least one operand matches.
    Or(Vec<Self>),
    /// An expression that could not be decoded, such as one from a later version.
    Unknown,
}

impl LabelExpression {
    /// Parses an expression such as `A`, `B[X+Y]`, `!A` or `*`. The error is a message for the
    /// operator.
    pub(super) fn parse(text: &str) -> Result<Self, LabelExpressionError> {
        let text = text.trim();
        if text.is_empty() || text == "*" {
            return Ok(Self::Any);
        }
        let mut parser = LabelParser { text, rest: text.as_bytes() };
        let expression = parser.parse_sum()?;
        if parser.peek().is_some() { Err(parser.syntax_error()) } else { Ok(expression) }
    }

    /// Returns whether a chunkserver with these labels satisfies the expression.
    pub(super) fn matches(&self, labels: &str) -> bool {
        match self {
            Self::Any | Self::Unknown => true,
            Self::Label(label) => labels.bytes().any(|own| own == b'A' + label),
            Self::Not(others) => !others.matches(labels),
            Self::And(all) => all.iter().all(|one| one.matches(labels)),
            Self::Or(all) => all.iter().any(|one| one.matches(labels)),
        }
    }

    /// Returns the expression as a [`LabelWord`] if it is only a conjunction of plain labels, such
    /// as `SSD`.
    pub(super) fn as_label_word(&self) -> Option<LabelWord> {
        let Self::And(all) = self else { return None };
        if !all.iter().all(|one| matches!(one, Self::Label(_))) {
            return None;
        }
        let mut labels: Vec<String> = Vec::new();
        for label in all.iter().map(ToString::to_string) {
            if !labels.contains(&label) {
                labels.push(label);
            }
        }
        Some(LabelWord {
            text: self.to_string(),
            has_repeated_letter: labels.len() < all.len(),
            labels,
        })
    }

    /// Encodes the expression as the postfix tokens of 4.x. Returns `None` if an operator has more
    /// operands than its low bits can hold.
    pub(super) fn encode_postfix(&self) -> Option<Vec<u8>> {
        let operands = |all: &[Self], token: u8| {
            let beyond =
                u8::try_from(all.len().checked_sub(2)?).ok().filter(|count| *count <= 0x3F)?;
            let mut tokens =
                all.iter().map(Self::encode_postfix).collect::<Option<Vec<_>>>()?.concat();
            tokens.push(token | beyond);
            Some(tokens)
        };
        match self {
            Self::Any | Self::Unknown => Some(Vec::new()),
            Self::Label(label) => Some(vec![LABEL | label]),
            Self::Not(other) => Some([other.encode_postfix()?, vec![NOT]].concat()),
            Self::And(all) => operands(all, ALL_OF),
            Self::Or(all) => operands(all, ONE_OF),
        }
    }

    /// Decodes the postfix tokens of 4.x up to the terminating zero. Returns `None` if they are
    /// malformed or unknown.
    pub(super) fn decode_postfix(tokens: &[u8]) -> Option<Self> {
        let mut stack: Vec<Self> = Vec::new();
        for &token in tokens {
            let count = usize::from(token & 0x3F) + 2;
            let expression = match token {
                0 if stack.is_empty() => return Some(Self::Any),
                0 => return stack.pop().filter(|_| stack.is_empty()),
                ANY => Self::Any,
                NOT => Self::Not(Box::new(stack.pop()?)),
                _ if token & LABEL == LABEL && token & 0x3F < 26 => Self::Label(token & 0x3F),
                _ if token & LABEL == ALL_OF => {
                    Self::And(stack.split_off(stack.len().checked_sub(count)?))
                }
                _ if token & LABEL == ONE_OF => {
                    Self::Or(stack.split_off(stack.len().checked_sub(count)?))
                }
                _ => return None,
            };
            stack.push(expression);
        }
        None
    }

    /// Converts the expression to the form of 3.x: alternative bit masks, each of labels that must
    /// all be present. Returns `None` if it contains a negation or is unknown.
    pub(super) fn to_label_groups(&self) -> Option<Vec<u32>> {
        match self {
            Self::Any => Some(Vec::new()),
            Self::Label(label) => Some(vec![1 << label]),
            Self::Not(_) | Self::Unknown => None,
            Self::Or(all) => all
                .iter()
                .map(Self::to_label_groups)
                .collect::<Option<Vec<_>>>()
                .map(|all| all.concat()),
            Self::And(all) => all.iter().try_fold(vec![0], |so_far, one| {
                let more = one.to_label_groups()?;
                // The cap is far above what any version accepts. It keeps a few brackets from
                // expanding into a huge list.
                let both = so_far
                    .iter()
                    .flat_map(|a| more.iter().map(move |b| a | b))
                    .take(ENCODED_EXPRESSION_LENGTH);
                Some(both.collect())
            }),
        }
    }

    /// Builds an expression from the alternative label masks of 3.x. Empty masks are ignored.
    pub(super) fn from_label_groups(groups: &[u32]) -> Self {
        let labels = |group: &u32| {
            (0..26).filter(|bit| group & 1 << bit != 0).map(Self::Label).collect::<Vec<_>>()
        };
        let mut all: Vec<Self> = groups
            .iter()
            .filter(|group| **group != 0)
            .map(|group| {
                let mut labels = labels(group);
                if labels.len() == 1 { labels.remove(0) } else { Self::And(labels) }
            })
            .collect();

        match all.len() {
            0 => Self::Any,
            1 => all.remove(0),
            _ => Self::Or(all),
        }
    }
}

impl fmt::Display for LabelExpression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = |f: &mut fmt::Formatter<'_>, one: &Self| match one {
            Self::And(_) | Self::Or(_) => write!(f, "[{one}]"),
            _ => write!(f, "{one}"),
        };
        match self {
            Self::Any => f.write_str("*"),
            Self::Unknown => f.write_str("?"),
            Self::Label(label) => write!(f, "{}", char::from(b'A' + label)),
            Self::Not(other) => {
                f.write_str("!")?;
                inner(f, other)
            }
            Self::And(all) => all.iter().try_for_each(|one| inner(f, one)),
            Self::Or(all) => all.iter().enumerate().try_for_each(|(at, one)| {
                f.write_str(if at > 0 { "+" } else { "" })?;
                write!(f, "{one}")
            }),
        }
    }
}

/// A run of label letters. It selects a chunkserver that has all of these labels, which an operator
/// who writes `SSD` may not intend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelWord {
    /// The letters as they were written.
    pub text: String,
    /// The distinct labels.
    pub labels: Vec<String>,
    /// Whether a letter occurs twice, which has no effect.
    pub has_repeated_letter: bool,
}

/// A recursive descent parser for one label expression: sums of products of labels, `!` and
/// brackets.
struct LabelParser<'a> {
    text: &'a str,
    rest: &'a [u8],
}

impl LabelParser<'_> {
    /// Skips whitespace and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    /// Consumes the next byte if it is one of `tokens`, and returns whether it did.
    fn accept(&mut self, tokens: &[u8]) -> bool {
        let is_match = self.peek().is_some_and(|token| tokens.contains(&token));
        self.rest = &self.rest[usize::from(is_match)..];
        is_match
    }

    /// Returns the syntax error for the current position.
    fn syntax_error(&self) -> LabelExpressionError {
        let expression = self.text.to_owned();
        let at = self.text.len() - self.rest.len();
        match self.text.get(at..).and_then(|rest| rest.chars().next()) {
            Some(found) => LabelExpressionError::UnexpectedCharacter { expression, found },
            None => LabelExpressionError::MissingLabel { expression },
        }
    }

    /// Parses alternatives that are separated by `+` or `|`.
    fn parse_sum(&mut self) -> Result<LabelExpression, LabelExpressionError> {
        let mut all = vec![self.parse_product()?];
        while self.accept(b"+|") {
            all.push(self.parse_product()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { LabelExpression::Or(all) })
    }

    /// Parses a conjunction of factors that are adjacent or separated by `&` or `*`.
    fn parse_product(&mut self) -> Result<LabelExpression, LabelExpressionError> {
        let mut all = vec![self.parse_factor()?];
        while self.accept(b"&*")
            || self
                .peek()
                .is_some_and(|token| token.is_ascii_uppercase() || b"[(!~-".contains(&token))
        {
            all.push(self.parse_factor()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { LabelExpression::And(all) })
    }

    /// Parses a label, a negation or an expression in brackets.
    fn parse_factor(&mut self) -> Result<LabelExpression, LabelExpressionError> {
        if self.accept(b"!~-") {
            return Ok(LabelExpression::Not(Box::new(self.parse_factor()?)));
        }
        for (open, close) in [(b"[", b"]"), (b"(", b")")] {
            if self.accept(open) {
                let inner = self.parse_sum()?;
                return if self.accept(close) { Ok(inner) } else { Err(self.syntax_error()) };
            }
        }

        match self.peek() {
            Some(label @ b'A'..=b'Z') => {
                self.rest = &self.rest[1..];
                Ok(LabelExpression::Label(label - b'A'))
            }
            _ => Err(self.syntax_error()),
        }
    }
}
