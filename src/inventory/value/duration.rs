//! Durations such as `90s`, `1h30m` or `7 days`. Start with [`DurationRule`].

use std::time::Duration;

use jiff::Span;

use super::ValueErrorKind::{Ambiguous, Malformed, MissingUnit, OutOfRange};
use super::{NumberWithUnit, ParsedValue, ValueError, ValueResult, ValueWarning, suggest};
use crate::plural::format_count;

pub const MILLISECOND: Duration = Duration::from_millis(1);
pub const SECOND: Duration = Duration::from_secs(1);
pub const MINUTE: Duration = Duration::from_secs(60);
pub const HOUR: Duration = Duration::from_secs(3600);
pub const DAY: Duration = Duration::from_secs(86_400);
const DAYS_PER_MONTH: i128 = 30;
const DAYS_PER_YEAR: i128 = 365;

/// The longest trash time. The master stores hours in 16 bits, so a longer time would wrap around
/// to a short one.
pub const MAX_TRASHTIME: Duration = HOUR.saturating_mul(65_535);
/// The rule for a time that MooseFS counts in seconds of 32 bits, and people in days.
pub const LONG_TERM: DurationRule =
    DurationRule::between(Duration::ZERO, Duration::from_secs(u32::MAX as u64)).long_term();

/// The durations that a key or an option accepts.
#[derive(Debug, Clone, Copy)]
pub struct DurationRule {
    shortest: Duration,
    longest: Duration,
    /// Only multiples of this are accepted.
    step: Duration,
    /// Whether a number without a unit is accepted as seconds.
    has_plain_seconds: bool,
    /// Whether typical values are days or months, so that `7` and `6m` are probably mistakes.
    is_long_term: bool,
}

impl DurationRule {
    /// Accepts whole milliseconds from `shortest` to `longest`, and requires a unit.
    pub const fn between(shortest: Duration, longest: Duration) -> Self {
        Self { shortest, longest, step: MILLISECOND, has_plain_seconds: false, is_long_term: false }
    }

    /// Accepts only whole seconds, which need no unit.
    pub const fn in_seconds(self) -> Self {
        Self { step: SECOND, has_plain_seconds: true, ..self }
    }

    /// Works like [`Self::in_seconds`], and warns about a value that is implausibly short.
    pub const fn long_term(self) -> Self {
        Self { is_long_term: true, ..self.in_seconds() }
    }

    pub const fn at_least(self, shortest: Duration) -> Self {
        Self { shortest, ..self }
    }

    pub const fn at_most(self, longest: Duration) -> Self {
        Self { longest, ..self }
    }

    /// Accepts only multiples of `step`.
    pub const fn in_steps_of(self, step: Duration) -> Self {
        Self { step, ..self }
    }

    /// Returns whether a number needs no unit.
    pub fn has_plain_seconds(&self) -> bool {
        self.has_plain_seconds
    }

    /// Parses a duration, in which a month has 30 days and a year has 365.
    pub fn parse(&self, text: &str) -> ValueResult<Duration> {
        let text = text.trim();
        let Some(duration) = self.read(text) else { return Err(self.explain_unreadable(text)) };
        let other_readings = self.suggest_other_readings(text, duration);

        if !self.contains(duration) {
            let hint = other_readings.unwrap_or_else(|| self.describe_range());
            return Err(ValueError::new(OutOfRange, hint));
        }

        let warning = other_readings.map(|hint| {
            let message = match text.strip_suffix('m') {
                Some(count) => format!("{text} is {}, not months", format_count(count, "minute")),
                None => format!("{text} has no unit: it is {}", format_count(text, "second")),
            };
            ValueWarning::new(message, hint)
        });
        Ok(ParsedValue { value: duration, warning })
    }

    /// Parses a duration for a field of 32 bits, and returns it in whole seconds.
    pub fn parse_seconds(&self, text: &str) -> ValueResult<u32> {
        Ok(self.parse(text)?.map(|duration| duration.as_secs().try_into().unwrap_or(u32::MAX)))
    }

    /// Returns the duration that `text` stands for, whatever its length.
    fn read(&self, text: &str) -> Option<Duration> {
        let text = text.strip_prefix('+').unwrap_or(text);
        match NumberWithUnit::parse(text) {
            Some(plain) if plain.unit.is_empty() && self.has_plain_seconds => {
                duration_from_nanos(plain.times(SECOND.as_nanos())?)
            }
            _ => parse_duration(text),
        }
    }

    fn contains(&self, duration: Duration) -> bool {
        (self.shortest..=self.longest).contains(&duration)
            && duration.as_nanos().is_multiple_of(self.step.as_nanos())
    }

    /// Builds a hint from those `readings` that this rule accepts. Each is a text and its meaning.
    fn suggest_readings(&self, readings: &[(String, &str)]) -> Option<String> {
        let accepted = readings.iter().filter(|(text, _)| self.accepts(text));
        suggest(accepted.map(|(text, meaning)| format!("{text} for {meaning}")))
    }

    fn accepts(&self, text: &str) -> bool {
        self.read(text).is_some_and(|duration| self.contains(duration))
    }

    /// Suggests the readings of a long-term value that is implausible as it is written. Below one
    /// hour, only 0 and whole minutes from ten upwards are plausible without a unit.
    fn suggest_other_readings(&self, text: &str, duration: Duration) -> Option<String> {
        let quantity = NumberWithUnit::parse(text).filter(|_| self.is_long_term)?;
        let is_round = duration >= 10 * MINUTE && duration.as_secs().is_multiple_of(60);
        match quantity.unit {
            _ if duration.is_zero() => None,
            "" if duration < HOUR && !is_round => self.suggest_units(quantity.number),
            "m" if duration < 30 * MINUTE => self.suggest_minutes_or_months(quantity.number),
            _ => None,
        }
    }

    fn suggest_units(&self, number: &str) -> Option<String> {
        let units = [("d", "days"), ("h", "hours"), ("min", "minutes"), ("s", "seconds")];
        self.suggest_readings(&units.map(|(unit, meaning)| (format!("{number}{unit}"), meaning)))
    }

    fn suggest_minutes_or_months(&self, number: &str) -> Option<String> {
        self.suggest_readings(&[
            (format!("{number}mo"), "months"),
            (format!("{number}min"), "minutes"),
        ])
    }

    /// Returns the error for a text that is not a duration, with its readings if it has any.
    fn explain_unreadable(&self, text: &str) -> ValueError {
        let (kind, readings) = match NumberWithUnit::parse(text) {
            Some(NumberWithUnit { number, unit: "", .. }) => {
                (MissingUnit, self.suggest_units(number))
            }
            Some(NumberWithUnit { number, unit: "M", .. }) => {
                (Ambiguous, self.suggest_minutes_or_months(number))
            }
            Some(NumberWithUnit { number, unit, .. }) if unit.starts_with(':') => {
                let rest = &unit[1..];
                let readings = [
                    (format!("{number}h{rest}m"), "hours"),
                    (format!("{number}m{rest}s"), "minutes"),
                ];
                (Ambiguous, self.suggest_readings(&readings))
            }
            _ => (Malformed("a duration"), None),
        };

        match readings {
            Some(hint) => ValueError::new(kind, hint),
            None if kind == MissingUnit => ValueError::new(kind, self.suggest_examples()),
            None => ValueError::new(Malformed("a duration"), self.suggest_examples()),
        }
    }

    /// Builds a hint with typical values.
    fn suggest_examples(&self) -> String {
        let examples: &[&str] = if self.is_long_term {
            &["36h", "7d", "2w"]
        } else if self.longest <= MINUTE {
            &["1s", "1.5s", "5s"]
        } else {
            &["30s", "1m30s", "15m", "2h", "7d", "2w"]
        };
        let accepted = examples.iter().filter(|text| self.accepts(text)).take(3);
        suggest(accepted.map(|text| (*text).to_owned())).unwrap_or_else(|| self.describe_range())
    }

    fn describe_range(&self) -> String {
        let unit = if self.longest >= DAY { DAY } else { self.step };
        let remainder = duration_from_nanos(self.longest.as_nanos() % unit.as_nanos());
        let longest = format_duration(self.longest - remainder.unwrap_or_default());
        let shortest = format_duration(self.shortest);

        if self.step == MILLISECOND {
            format!("from {shortest} to {longest}")
        } else {
            format!("from {shortest} to {longest}, in steps of {}", format_duration(self.step))
        }
    }
}

/// Parses a span in jiff's friendly format or in ISO 8601, in any case. It is negative after `-` or
/// before `ago`. Only `M` is refused, because it stands for months in systemd.
pub fn parse_span(text: &str) -> Option<Span> {
    let is_iso = text.trim_start_matches(['+', '-']).starts_with(['P', 'p']);
    let has_capital_m = text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M");
    if has_capital_m && !is_iso {
        return None;
    }

    let text = text.to_ascii_lowercase();
    text.parse().ok().or_else(|| parse_fractional_span(&text))
}

/// Parses a span such as `1.5d`. jiff allows fractions only of hours and smaller units.
fn parse_fractional_span(text: &str) -> Option<Span> {
    let quantity = NumberWithUnit::parse(text).filter(|quantity| quantity.number.contains('.'))?;
    let is_one_unit = !quantity.unit.contains(|c: char| c.is_ascii_digit());
    let unit: Span = format!("1{}", quantity.unit).parse().ok().filter(|_| is_one_unit)?;

    let seconds = quantity.times(to_duration(unit.abs())?.as_secs().into())?;
    let seconds = i64::try_from(seconds).ok()? * i64::from(unit.signum());
    Span::new().try_seconds(seconds).ok()
}

/// Parses a span that is not negative, and returns its length.
pub fn parse_duration(text: &str) -> Option<Duration> {
    to_duration(parse_span(text)?)
}

/// Returns the length of a span, or `None` if it is negative.
fn to_duration(span: Span) -> Option<Duration> {
    let days = i128::from(span.get_years()) * DAYS_PER_YEAR
        + i128::from(span.get_months()) * DAYS_PER_MONTH
        + i128::from(span.get_weeks()) * 7
        + i128::from(span.get_days());
    let rest = jiff::SignedDuration::try_from(span.years(0).months(0).weeks(0).days(0)).ok()?;

    let nanos = days * i128::try_from(DAY.as_nanos()).ok()? + rest.as_nanos();
    duration_from_nanos(nanos.try_into().ok()?)
}

fn duration_from_nanos(nanos: u128) -> Option<Duration> {
    let seconds = (nanos / SECOND.as_nanos()).try_into().ok()?;
    Some(Duration::new(seconds, (nanos % SECOND.as_nanos()).try_into().ok()?))
}

/// Formats a duration in its shortest notation, such as `1m30s`.
pub fn format_duration(value: Duration) -> String {
    let mut text = String::new();
    let mut rest = value.as_millis();
    for (unit, name) in [(DAY, "d"), (HOUR, "h"), (MINUTE, "m"), (SECOND, "s"), (MILLISECOND, "ms")]
    {
        if rest >= unit.as_millis() {
            text += &format!("{}{name}", rest / unit.as_millis());
            rest %= unit.as_millis();
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANY: DurationRule = DurationRule::between(Duration::ZERO, Duration::MAX);

    fn hint_for(rule: DurationRule, text: &str) -> String {
        rule.parse(text).map_or_else(|error| error.hint, |parsed| parsed.warning.unwrap().fix)
    }

    #[test]
    fn durations_are_parsed_as_people_write_them() {
        for (text, expected) in [
            ("500ms", "500ms"),
            ("90 sec", "1m30s"),
            ("15min", "15m"),
            ("1.5h", "1h30m"),
            ("1 hour, 30 minutes", "1h30m"),
            ("01:30:00", "1h30m"),
            ("PT90M", "1h30m"),
            ("1.5 days", "1d12h"),
            ("7 Days", "7d"),
            ("7D", "7d"),
            ("2 weeks", "14d"),
            ("6 months", "180d"),
            ("1y", "365d"),
            ("0s", "0s"),
        ] {
            assert_eq!(format_duration(ANY.parse(text).unwrap().value), expected, "{text}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "30",
            "s",
            "30x",
            "1s1m",
            "1s1s",
            "-1s",
            "2h ago",
            "1.5d ago",
            "1.5d2h",
            "1.2.3h",
            "1us",
            "99999999999999999999h",
            "9999999999999999h",
            "1é",
        ] {
            assert!(ANY.parse(text).is_err(), "{text}");
        }
        for text in ["", "h", "-1", "1.5", "9999999w", "1é"] {
            assert!(LONG_TERM.parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_duration_gets_the_readings_that_are_in_range() {
        let up_to_an_hour = DurationRule::between(SECOND, HOUR);
        assert_eq!(hint_for(up_to_an_hour, "30"), "write 30min for minutes or 30s for seconds");
        assert_eq!(hint_for(ANY, "6M"), "write 6mo for months or 6min for minutes");
        assert_eq!(hint_for(ANY, "1:30"), "write 1h30m for hours or 1m30s for minutes");
        assert_eq!(hint_for(LONG_TERM, "6m"), "write 6mo for months or 6min for minutes");
        assert_eq!(hint_for(LONG_TERM.in_steps_of(HOUR), "6m"), "write 6mo for months");
    }

    #[test]
    fn only_an_implausible_trash_time_causes_a_warning() {
        let warns = |text| LONG_TERM.parse(text).unwrap().warning.is_some();
        assert!(["7", "30", "60", "180", "3599", "6m"].into_iter().all(warns));
        assert!(!["0", "600", "3600", "86400", "7s", "7d", "6min", "90m"].into_iter().any(warns));
    }
}
