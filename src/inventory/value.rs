//! The grammars of durations, sizes, rates, times of day, schedules and yes or no. The inventory
//! and the command line share them. An invalid value gives a [`ValueError`].
//!
//! The daemon settings in the inventory are not parsed here, because MooseFS reads them itself.

pub mod clock;
pub mod duration;
pub mod schedule;
pub mod size;
pub mod yes_no;

/// The result of parsing a value.
pub type ValueResult<T> = Result<ParsedValue<T>, ValueError>;

/// An accepted value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParsedValue<T> {
    pub value: T,
    pub warning: Option<ValueWarning>,
}

impl<T> ParsedValue<T> {
    pub fn without_warning(value: T) -> Self {
        Self { value, warning: None }
    }

    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> ParsedValue<U> {
        ParsedValue { value: convert(self.value), warning: self.warning }
    }
}

/// The warning about an accepted value that may have been meant differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueWarning {
    /// Says how the value is read. It begins with the value.
    pub message: String,
    /// Suggests a clear spelling for each reading.
    pub fix: String,
}

impl ValueWarning {
    fn new(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { message: message.into(), fix: fix.into() }
    }
}

/// Why a value is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueErrorKind {
    /// The text is not the named kind of value, such as `a duration`.
    Malformed(&'static str),
    MissingUnit,
    Ambiguous,
    OutOfRange,
}

/// A refused value. Every value that the hint suggests is accepted in its place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind}; {hint}")]
pub struct ValueError {
    pub kind: ValueErrorKind,
    pub hint: String,
}

impl ValueError {
    pub fn new(kind: ValueErrorKind, hint: impl Into<String>) -> Self {
        Self { kind, hint: hint.into() }
    }
}

impl std::fmt::Display for ValueErrorKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Malformed(expected) => write!(f, "not {expected}"),
            Self::MissingUnit => f.write_str("the number has no unit"),
            Self::Ambiguous => f.write_str("ambiguous"),
            Self::OutOfRange => f.write_str("out of range"),
        }
    }
}

/// Builds a hint such as `write 30s, 15m or 2h`. Returns `None` if there is nothing to suggest.
fn suggest(alternatives: impl IntoIterator<Item = String>) -> Option<String> {
    let mut alternatives: Vec<String> = alternatives.into_iter().collect();
    let last = alternatives.pop()?;
    Some(if alternatives.is_empty() {
        format!("write {last}")
    } else {
        format!("write {} or {last}", alternatives.join(", "))
    })
}

/// A decimal number without a sign, and the text after it.
struct NumberWithUnit<'a> {
    /// The number as it is written.
    number: &'a str,
    unit: &'a str,
    /// The digits without the decimal point.
    digits: u128,
    /// The power of ten by which `digits` is divided.
    divisor: u128,
}

impl<'a> NumberWithUnit<'a> {
    /// Splits a text such as `1.5 TiB`. Returns `None` unless it begins with a number.
    fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim();
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, unit) = text.split_at(end);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));

        Some(Self {
            number,
            unit: unit.trim_start(),
            digits: format!("{whole}{fraction}").parse().ok()?,
            divisor: 10_u128.checked_pow(fraction.len().try_into().ok()?)?,
        })
    }

    /// Multiplies the number by `factor` and rounds the product. Returns `None` on overflow.
    fn times(&self, factor: u128) -> Option<u128> {
        Some(self.digits.checked_mul(factor)?.checked_add(self.divisor / 2)? / self.divisor)
    }
}
