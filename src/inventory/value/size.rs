//! Sizes such as `1.5TiB`, and rates such as `10MiB/s`. Start with [`SizeRule`] and [`TransferRate`].

use serde::Serialize;

use super::ValueErrorKind::{Ambiguous, Malformed, MissingUnit, OutOfRange};
use super::{NumberWithUnit, ParsedValue, ValueError, ValueResult, ValueWarning, suggest};

/// The smallest number without a unit that is accepted as bytes. A smaller one probably lacks its
/// unit, such as `60` for `60GiB`.
pub const MIN_UNITLESS_BYTES: u64 = 64 << 20;
/// The prefixes of the first to the sixth power of 1000 or 1024.
const PREFIXES: [char; 6] = ['K', 'M', 'G', 'T', 'P', 'E'];
/// DRBD's highest rate.
const MAX_RATE_KIB: u64 = 4 << 20;
const RATE_EXAMPLES: &str = "write a rate with its unit: 10MiB, 200M or 1Gbit/s";

/// The unit of a size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SizeUnit {
    Bytes,
    /// A prefix alone, such as `G`.
    Short(char),
    /// A power of 1024, such as `GiB`.
    Binary(char),
    /// A power of 1000, such as `GB`.
    Decimal(char),
}

impl SizeUnit {
    /// Parses a unit in any case.
    fn parse(text: &str) -> Option<Self> {
        let text = text.to_ascii_uppercase();
        if matches!(text.as_str(), "B" | "BYTE" | "BYTES") {
            return Some(Self::Bytes);
        }

        let prefix = PREFIXES.into_iter().find(|prefix| text.starts_with(*prefix))?;
        match &text[1..] {
            "" => Some(Self::Short(prefix)),
            "I" | "IB" => Some(Self::Binary(prefix)),
            "B" => Some(Self::Decimal(prefix)),
            _ => None,
        }
    }

    /// Returns the number of bytes. A prefix alone is a power of 1024, as in LVM and DRBD.
    fn bytes(self) -> u128 {
        let (base, prefix) = match self {
            Self::Bytes => return 1,
            Self::Short(prefix) | Self::Binary(prefix) => (1024_u128, prefix),
            Self::Decimal(prefix) => (1000, prefix),
        };
        let smaller_prefixes = PREFIXES.into_iter().take_while(|known| *known != prefix);
        smaller_prefixes.fold(base, |bytes, _| bytes * base)
    }
}

/// The sizes that a key or an option accepts, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct SizeRule {
    pub smallest: u64,
    pub largest: u64,
}

impl SizeRule {
    pub const POSITIVE: Self = Self { smallest: 1, largest: u64::MAX };

    /// Parses a size, and returns it in bytes. A decimal unit causes a warning, because many
    /// programs use it for a power of 1024.
    pub fn parse(&self, text: &str) -> ValueResult<u64> {
        let malformed = || ValueError::new(Malformed("a size"), self.suggest_examples());
        let quantity = NumberWithUnit::parse(text).ok_or_else(malformed)?;
        let unit = match quantity.unit {
            "" if quantity.times(1) >= Some(MIN_UNITLESS_BYTES.into()) => SizeUnit::Bytes,
            "" => return Err(self.explain_missing_unit(quantity.number)),
            name => SizeUnit::parse(name).ok_or_else(malformed)?,
        };

        let bytes = self
            .bytes_in_range(&quantity, unit)
            .ok_or_else(|| ValueError::new(OutOfRange, self.describe_range()))?;
        let warning = describe_decimal_unit(text, &quantity, unit, |binary| self.accepts(binary));
        Ok(ParsedValue { value: bytes, warning })
    }

    fn bytes_in_range(&self, quantity: &NumberWithUnit<'_>, unit: SizeUnit) -> Option<u64> {
        let bytes = quantity.times(unit.bytes())?.try_into().ok()?;
        (self.smallest..=self.largest).contains(&bytes).then_some(bytes)
    }

    /// Returns whether `text` has a unit and is in range.
    fn accepts(&self, text: &str) -> bool {
        NumberWithUnit::parse(text)
            .and_then(|quantity| self.bytes_in_range(&quantity, SizeUnit::parse(quantity.unit)?))
            .is_some()
    }

    fn suggest_accepted(&self, texts: impl IntoIterator<Item = String>) -> Option<String> {
        suggest(texts.into_iter().filter(|text| self.accepts(text)))
    }

    fn explain_missing_unit(&self, number: &str) -> ValueError {
        let readings = self.suggest_accepted([format!("{number}GiB"), format!("{number}MiB")]);
        ValueError::new(MissingUnit, readings.unwrap_or_else(|| self.suggest_examples()))
    }

    fn suggest_examples(&self) -> String {
        self.suggest_accepted(["20GiB", "500MiB", "100G"].map(str::to_owned))
            .unwrap_or_else(|| self.describe_range())
    }

    fn describe_range(&self) -> String {
        let largest = if self.largest == u64::MAX { 15 << 60 } else { self.largest };
        format!("from {} to {}", format_exact_size(self.smallest), format_exact_size(largest))
    }
}

/// Formats a size in the largest binary unit that divides it.
fn format_exact_size(bytes: u64) -> String {
    let power = (bytes.trailing_zeros() as usize / 10).min(PREFIXES.len());
    match power.checked_sub(1) {
        Some(index) => format!("{}{}iB", bytes >> (10 * power), PREFIXES[index]),
        None => format!("{bytes}B"),
    }
}

/// Returns a warning with both readings of a decimal unit, unless only the decimal one is accepted.
fn describe_decimal_unit(
    text: &str,
    quantity: &NumberWithUnit<'_>,
    unit: SizeUnit,
    is_accepted: impl Fn(&str) -> bool,
) -> Option<ValueWarning> {
    let SizeUnit::Decimal(prefix) = unit else { return None };
    let binary = Some(format!("{}{prefix}iB", quantity.number)).filter(|text| is_accepted(text))?;
    let bytes = quantity.times(unit.bytes())?;

    let in_binary_unit = bytes as f64 / SizeUnit::Binary(prefix).bytes() as f64;
    Some(ValueWarning::new(
        format!("{text} is read in powers of 1000, as {in_binary_unit:.1} {prefix}iB"),
        format!("write {binary} for powers of 1024, or {bytes}B for powers of 1000"),
    ))
}

/// Converts a size with a unit to the spelling that MooseFS's configuration files need. A minus
/// sign is kept. Returns `None` if the text is not such a size.
pub fn to_moosefs_spelling(text: &str) -> Option<String> {
    let size = text.trim_start_matches('-');
    let sign = if text.starts_with('-') { "-" } else { "" };
    let NumberWithUnit { number, unit, .. } = NumberWithUnit::parse(size)?;

    let unit = match SizeUnit::parse(unit)? {
        SizeUnit::Bytes => "B".to_owned(),
        SizeUnit::Short('K') | SizeUnit::Decimal('K') => "kB".to_owned(),
        SizeUnit::Short(prefix) | SizeUnit::Decimal(prefix) => format!("{prefix}B"),
        SizeUnit::Binary(prefix) => format!("{prefix}iB"),
    };
    Some(format!("{sign}{number}{unit}"))
}

/// A data rate that DRBD supports: whole KiB per second, up to 4 GiB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct TransferRate {
    /// The rate in DRBD's notation, such as `200M`.
    notation: String,
    #[serde(skip)]
    kib_per_second: u64,
}

impl TransferRate {
    pub fn from_mib(mib_per_second: u64) -> Self {
        Self { notation: format!("{mib_per_second}M"), kib_per_second: mib_per_second << 10 }
    }

    pub fn bytes_per_second(&self) -> u64 {
        self.kib_per_second << 10
    }

    /// Parses a size per second, or a number of bits per second. A text in DRBD's notation keeps
    /// its spelling, so that the configuration on the nodes stays the same.
    pub fn parse(text: &str) -> ValueResult<Self> {
        let malformed = || ValueError::new(Malformed("a rate"), RATE_EXAMPLES);
        let quantity = NumberWithUnit::parse(text).ok_or_else(malformed)?;
        let number = quantity.number;
        let (unit_name, is_in_bits) = split_rate_unit(quantity.unit);

        let unit = match SizeUnit::parse(unit_name) {
            None if quantity.unit.is_empty() => {
                let readings = [format!("{number}MiB"), format!("{number}KiB")];
                return Err(Self::explain(MissingUnit, readings));
            }
            None => return Err(malformed()),
            Some(SizeUnit::Short(prefix)) if is_in_bits => SizeUnit::Decimal(prefix),
            Some(SizeUnit::Decimal(prefix)) if unit_name.ends_with('b') => {
                let readings = [format!("{number}{prefix}iB"), format!("{number}{prefix}bit")];
                return Err(Self::explain(Ambiguous, readings));
            }
            Some(unit) => unit,
        };

        let per_kib = if is_in_bits { 8 * 1024 } else { 1024 };
        let kib_per_second = quantity
            .times(unit.bytes())
            .and_then(|amount| u64::try_from(amount / per_kib).ok())
            .filter(|kib| (1..=MAX_RATE_KIB).contains(kib))
            .ok_or_else(|| ValueError::new(OutOfRange, "from 1KiB to 4GiB per second"))?;

        let is_drbd_notation = text
            .strip_suffix(['K', 'k', 'M', 'm', 'G', 'g'])
            .is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
        let notation = if is_drbd_notation {
            text.to_owned()
        } else {
            format_exact_size(kib_per_second << 10).replace("iB", "")
        };

        let warning = describe_decimal_unit(text, &quantity, unit, |binary| {
            !is_in_bits && Self::parse(binary).is_ok()
        });
        Ok(ParsedValue { value: Self { notation, kib_per_second }, warning })
    }

    /// Returns an error that suggests those `readings` that are valid rates.
    fn explain(kind: super::ValueErrorKind, readings: [String; 2]) -> ValueError {
        let hint = suggest(readings.into_iter().filter(|text| Self::parse(text).is_ok()));
        ValueError::new(kind, hint.unwrap_or_else(|| RATE_EXAMPLES.to_owned()))
    }
}

impl std::fmt::Display for TransferRate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.notation)
    }
}

/// Removes "per second" and "bits" from the unit of a rate. Returns the rest, and whether it counts
/// bits.
fn split_rate_unit(unit: &str) -> (&str, bool) {
    let strip_any =
        |text, endings: &[&str]| endings.iter().find_map(|ending| str::strip_suffix(text, *ending));
    if let Some(prefix) = unit.strip_suffix("bps") {
        return (prefix, true);
    }

    let unit = strip_any(unit, &["/s", "/sec", "ps"]).unwrap_or(unit);
    strip_any(unit, &["bit", "bits", "Bit"]).map_or((unit, false), |prefix| (prefix, true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed_as_people_write_them() {
        for (text, bytes) in [
            ("1.5TiB", 3 << 39),
            ("1PiB", 1 << 50),
            ("512 MiB", 512 << 20),
            ("20g", 20 << 30),
            ("20Gi", 20 << 30),
            ("20gib", 20 << 30),
            ("0.5G", 512 << 20),
            ("4096 bytes", 4096),
        ] {
            assert_eq!(
                SizeRule::POSITIVE.parse(text),
                Ok(ParsedValue::without_warning(bytes)),
                "{text}"
            );
        }

        for text in
            ["", "G", "-1G", "0", "0G", "60", "67108863", "99999999T", "1,5G", "1é", "1Gbit"]
        {
            assert!(SizeRule::POSITIVE.parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_decimal_unit_is_accepted_with_both_readings() {
        let ParsedValue { value, warning } = SizeRule::POSITIVE.parse("500GB").unwrap();
        assert_eq!(value, 500_000_000_000);
        assert_eq!(
            warning.unwrap(),
            ValueWarning::new(
                "500GB is read in powers of 1000, as 465.7 GiB",
                "write 500GiB for powers of 1024, or 500000000000B for powers of 1000"
            )
        );
    }

    #[test]
    fn rates_are_converted_to_the_notation_of_drbd() {
        for (text, notation) in [
            ("10MiB", "10M"),
            ("10 MiB/s", "10M"),
            ("1.5G", "1536M"),
            ("400MB", "390625K"),
            ("400MBps", "390625K"),
            ("1Gbit/s", "122070K"),
            ("100 Mbps", "12207K"),
            ("2048k", "2048k"),
        ] {
            assert_eq!(TransferRate::parse(text).unwrap().value.to_string(), notation, "{text}");
        }

        for text in ["", "fast", "0M", "5G", "100B", "10M/h"] {
            assert!(TransferRate::parse(text).is_err(), "{text}");
        }
        assert_eq!(TransferRate::parse("100Mb/s").unwrap_err().hint, "write 100MiB or 100Mbit");
        assert_eq!(TransferRate::parse("100").unwrap_err().hint, "write 100MiB or 100KiB");
    }
}
