//! Recurring times as sets of months, days, hours and minutes. The main type is [`Calendar`].

use std::fmt;
use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::Offset;

pub const MINUTE: i64 = 60;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
pub const WEEK: i64 = 7 * DAY;
/// The beginning of the first Monday of 1970.
pub const FIRST_MONDAY: i64 = 4 * DAY;
pub const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// The last day that every month has.
pub const LAST_COMMON_DAY: u8 = 28;
/// The number of days after which dates fall on the same weekdays again: 28 years.
const CYCLE_DAYS: i64 = 28 * 365 + 7;

/// A set of numbers below 64.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NumberSet(u64);

impl NumberSet {
    const fn from_range(first: u8, last: u8) -> Self {
        Self((2 << last) - (1 << first))
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the numbers in ascending order.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = u8> + Clone {
        (0..64).filter(move |number| self.contains(*number))
    }

    fn contains(self, number: u8) -> bool {
        self.0 >> number & 1 == 1
    }
}

impl FromIterator<u8> for NumberSet {
    fn from_iter<I: IntoIterator<Item = u8>>(numbers: I) -> Self {
        Self(numbers.into_iter().fold(0, |bits, number| bits | 1 << number))
    }
}

/// The local times that match all of these sets, as in a calendar event of systemd.
///
/// Its text is a subset of systemd's notation, with lists but without ranges or steps:
/// `mon,fri *-*-* 02,14:30`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Calendar {
    /// Monday is 0.
    pub weekdays: NumberSet,
    pub months: NumberSet,
    pub days: NumberSet,
    pub hours: NumberSet,
    pub minutes: NumberSet,
}

impl Calendar {
    /// The calendar that matches every minute.
    pub const ALWAYS: Self = Self {
        weekdays: NumberSet::from_range(0, 6),
        months: NumberSet::from_range(1, 12),
        days: NumberSet::from_range(1, 31),
        hours: NumberSet::from_range(0, 23),
        minutes: NumberSet::from_range(0, 59),
    };

    /// Returns the matching times of a day, in seconds and in ascending order.
    pub fn times_of_day(self) -> impl DoubleEndedIterator<Item = i64> + Clone {
        self.hours.iter().flat_map(move |hour| {
            let start = i64::from(hour) * HOUR;
            self.minutes.iter().map(move |minute| start + i64::from(minute) * MINUTE)
        })
    }

    /// Returns whether one of the days exists in every month.
    pub fn has_common_day(self) -> bool {
        self.days.iter().any(|day| day <= LAST_COMMON_DAY)
    }

    /// Returns the latest matching time that is not after `local`. Both are in seconds since the
    /// local beginning of 1970.
    pub(crate) fn latest_match(self, local: i64) -> Option<i64> {
        let today = local.div_euclid(DAY);
        self.matching_days(today - CYCLE_DAYS..=today).rev().find_map(|day| {
            self.times_of_day().map(|time| day * DAY + time).rfind(|time| *time <= local)
        })
    }

    /// Returns the longest time between two matches, in seconds.
    pub(crate) fn longest_gap(self) -> i64 {
        let depends_on_date = self.months != Self::ALWAYS.months || self.days != Self::ALWAYS.days;
        let cycle_days = if depends_on_date { CYCLE_DAYS } else { 7 };
        let days_apart = largest_step(self.matching_days(0..=2 * cycle_days));

        let first = self.times_of_day().next().unwrap_or_default();
        let last = self.times_of_day().next_back().unwrap_or_default();
        largest_step(self.times_of_day()).max(days_apart * DAY + first - last)
    }

    /// Returns those of `days`, counted from the beginning of 1970, that match.
    fn matching_days(self, days: RangeInclusive<i64>) -> impl DoubleEndedIterator<Item = i64> {
        days.filter(move |day| {
            Timestamp::from_second(day * DAY)
                .is_ok_and(|start| self.matches_date(Offset::UTC.to_datetime(start).date()))
        })
    }

    fn matches_date(self, date: Date) -> bool {
        self.weekdays.contains(date.weekday().to_monday_zero_offset().unsigned_abs())
            && self.months.contains(date.month().unsigned_abs())
            && self.days.contains(date.day().unsigned_abs())
    }

    /// Parses the words of a calendar's text.
    pub(crate) fn parse(words: &[&str]) -> Option<Self> {
        let (weekdays, date, time) = match words {
            [date, time] => (Self::ALWAYS.weekdays, date, time),
            [names, date, time] => {
                (names.split(',').map(parse_weekday).collect::<Option<_>>()?, date, time)
            }
            _ => return None,
        };

        let (months, days) = date.strip_prefix("*-")?.split_once('-')?;
        let (hours, minutes) = time.split_once(':')?;
        let calendar = Self {
            weekdays,
            months: parse_list(months, Self::ALWAYS.months)?,
            days: parse_list(days, Self::ALWAYS.days)?,
            hours: parse_list(hours, Self::ALWAYS.hours)?,
            minutes: parse_list(minutes, Self::ALWAYS.minutes)?,
        };
        calendar.has_common_day().then_some(calendar)
    }
}

/// Parses the lower-case name of a weekday, or at least its first three letters. Monday is 0.
pub fn parse_weekday(word: &str) -> Option<u8> {
    (0..).zip(WEEKDAYS).find(|(_, name)| word.len() >= 3 && name.starts_with(word)).map(|(n, _)| n)
}

/// Parses `*`, or comma-separated members of `all`.
fn parse_list(text: &str, all: NumberSet) -> Option<NumberSet> {
    if text == "*" {
        return Some(all);
    }
    let parse_member = |word: &str| all.iter().find(|number| word.parse() == Ok(*number));
    text.split(',').map(parse_member).collect()
}

fn format_list(numbers: NumberSet, all: NumberSet) -> String {
    if numbers == all {
        return "*".to_owned();
    }
    numbers.iter().map(|number| format!("{number:02}")).collect::<Vec<_>>().join(",")
}

/// Returns the largest difference between two neighbours of an ascending sequence.
fn largest_step(values: impl Iterator<Item = i64>) -> i64 {
    let mut previous = None;
    values.filter_map(|value| Some(value - previous.replace(value)?)).max().unwrap_or_default()
}

impl fmt::Display for Calendar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.weekdays != Self::ALWAYS.weekdays {
            let names = self.weekdays.iter().map(|day| &WEEKDAYS[usize::from(day)][..3]);
            write!(f, "{} ", names.collect::<Vec<_>>().join(","))?;
        }

        let months = format_list(self.months, Self::ALWAYS.months);
        let days = format_list(self.days, Self::ALWAYS.days);
        let hours = format_list(self.hours, Self::ALWAYS.hours);
        let minutes = format_list(self.minutes, Self::ALWAYS.minutes);
        write!(f, "*-{months}-{days} {hours}:{minutes}")
    }
}
