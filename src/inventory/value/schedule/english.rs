//! Schedules in English, such as `every 6 hours` or `weekdays at 10pm`. The entry point is
//! [`parse`].

use jobs::calendar::{Calendar, DAY, HOUR, MINUTE, NumberSet, WEEK, WEEKDAYS};
use jobs::{DEFAULT_MINUTE, DEFAULT_TIME, DEFAULT_WEEKDAY, Schedule};

use super::fields::parse_weekday_names;
use super::outcome::{
    ScheduleResult, ambiguous, malformed, nearest_is, only, repeat_daily, simplify,
};
use crate::inventory::suggest::closest_match;
use crate::inventory::value::ValueError;
use crate::inventory::value::clock::parse_clock_time;
use crate::inventory::value::duration::{parse_duration, parse_span};
use crate::plural::format_count;

const FILLER_WORDS: [&str; 13] =
    ["a", "an", "and", "at", "day", "each", "every", "of", "on", "once", "per", "starting", "the"];
const PERIOD_WORDS: [(&str, RepeatPeriod); 16] = [
    ("minute", RepeatPeriod::Interval(MINUTE)),
    ("minutely", RepeatPeriod::Interval(MINUTE)),
    ("hour", RepeatPeriod::Interval(HOUR)),
    ("hourly", RepeatPeriod::Interval(HOUR)),
    ("daily", RepeatPeriod::Day),
    ("night", RepeatPeriod::Night),
    ("nightly", RepeatPeriod::Night),
    ("week", RepeatPeriod::Week),
    ("weekly", RepeatPeriod::Week),
    ("month", RepeatPeriod::Months(1)),
    ("monthly", RepeatPeriod::Months(1)),
    ("quarterly", RepeatPeriod::Months(3)),
    ("semiannually", RepeatPeriod::Months(6)),
    ("year", RepeatPeriod::Months(12)),
    ("yearly", RepeatPeriod::Months(12)),
    ("annually", RepeatPeriod::Months(12)),
];
const ORDINAL_WORDS: [(&str, u8); 5] =
    [("first", 1), ("second", 2), ("third", 3), ("fourth", 4), ("last", 31)];
/// The schedules that are suggested instead of an impossible interval, with their lengths.
const COMMON_PERIODS: [(i64, &str); 18] = [
    (MINUTE, "every 1m"),
    (2 * MINUTE, "every 2m"),
    (5 * MINUTE, "every 5m"),
    (10 * MINUTE, "every 10m"),
    (15 * MINUTE, "every 15m"),
    (30 * MINUTE, "every 30m"),
    (HOUR, "hourly"),
    (2 * HOUR, "every 2h"),
    (3 * HOUR, "every 3h"),
    (4 * HOUR, "every 4h"),
    (6 * HOUR, "every 6h"),
    (8 * HOUR, "every 8h"),
    (12 * HOUR, "every 12h"),
    (DAY, "daily"),
    (WEEK, "weekly"),
    (30 * DAY, "monthly"),
    (90 * DAY, "quarterly"),
    (365 * DAY, "yearly"),
];
/// The most words of a duration, as in `1 hour 30 minutes`.
const MAX_DURATION_WORDS: usize = 4;

/// How often a schedule repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RepeatPeriod {
    /// A number of seconds that divides a day.
    Interval(i64),
    Day,
    /// A day, but not with a weekday, because `sunday night` may be on Monday.
    Night,
    Week,
    /// A number of months that divides a year.
    Months(u8),
}

/// The meaning of one or more words.
#[derive(Debug, Clone, Copy)]
enum ScheduleTerm {
    Filler,
    RepeatPeriod(RepeatPeriod),
    Twice,
    /// A time of day in seconds.
    Time(i64),
    /// A time in seconds after the full hour.
    PastTheHour(i64),
    Weekdays(NumberSet),
    /// A day of the month, or with a weekday its occurrence in the month.
    Ordinal(u8),
}

/// Why the terms of a text could not be read.
enum TermError {
    UnknownWord(usize),
    /// The word at this index has these spellings, which mean different things.
    AmbiguousWord(usize, [String; 2]),
    Invalid(ValueError),
}

/// Parses a schedule in English.
pub fn parse(text: &str) -> ScheduleResult {
    let mut words = split_words(text);
    match read_schedule(&words) {
        Ok(schedule) => Ok(schedule),
        Err(TermError::Invalid(error)) => Err(error),
        Err(TermError::AmbiguousWord(index, spellings)) => {
            Err(ambiguous(spellings.into_iter().filter_map(|spelling| {
                words[index] = spelling;
                read_schedule(&words).ok()
            })))
        }
        Err(TermError::UnknownWord(index)) => {
            let reason = format!("{:?} is not understood here", words[index]);
            Err(nearest_is(&reason, find_nearest(words, index)))
        }
    }
}

/// Builds a hint with both readings of `every COUNTm`.
pub fn suggest_minutes_or_months(count: &str) -> String {
    suggest_intervals([format!("{count}m"), format_count(count, "month")]).hint
}

/// Returns an error that suggests each of two intervals, or else the nearest shorter one.
fn suggest_intervals(intervals: [String; 2]) -> ValueError {
    ambiguous(intervals.into_iter().filter_map(|interval| match read_period(&interval)? {
        Ok(_) => Some(format!("every {interval}")),
        Err(_) => neighbours_of(&interval).next().map(str::to_owned),
    }))
}

/// Returns the schedule that results if the unknown word is corrected or left out.
fn find_nearest(mut words: Vec<String>, unknown: usize) -> Option<Schedule> {
    let vocabulary: Vec<&str> = (PERIOD_WORDS.iter().map(|(word, _)| *word))
        .chain(WEEKDAYS)
        .chain(["every", "weekdays", "weekends"])
        .collect();

    let word = words.remove(unknown);
    let without_word = read_schedule(&words).ok();
    let corrected = closest_match(&word, &vocabulary).and_then(|correction| {
        words.insert(unknown, correction.to_owned());
        read_schedule(&words).ok()
    });
    corrected.or(without_word)
}

/// Splits a text into lower-case words, and joins those that form a time or a range of weekdays.
/// `M` keeps its case, because it may mean months.
fn split_words(text: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for word in text.split([' ', '\t', ',']).filter(|word| !word.is_empty()) {
        let has_capital_m = word.trim_start_matches(|c: char| c.is_ascii_digit()) == "M";
        let word = if has_capital_m { word.to_owned() } else { word.to_ascii_lowercase() };

        match (words.last_mut(), word.as_str()) {
            (Some(last), "to" | "through" | "-") => last.push('-'),
            (Some(last), "am" | "pm" | "a.m." | "p.m." | "M") => last.push_str(&word),
            (Some(last), _) if last.ends_with('-') => last.push_str(&word),
            _ => words.push(word),
        }
    }
    words
}

fn read_schedule(words: &[String]) -> Result<Schedule, TermError> {
    let mut phrase = SchedulePhrase::default();
    let mut index = 0;
    while index < words.len() {
        let (term, length) = read_term(words, index)?;
        phrase.add(term).ok_or(TermError::UnknownWord(index))?;
        index += length;
    }

    // `day` is a period only in `every day`, and not in `first day of the month`.
    if words.iter().any(|word| word == "day") && phrase.ordinals.is_empty() {
        phrase.period.get_or_insert(RepeatPeriod::Day);
    }
    phrase.into_schedule().map_err(TermError::Invalid)
}

/// Reads the term that begins at `index`, and returns it with its number of words.
fn read_term(words: &[String], index: usize) -> Result<(ScheduleTerm, usize), TermError> {
    if let Some(term) = read_word(&words[index]) {
        return Ok((term, 1));
    }

    for length in (1..=MAX_DURATION_WORDS.min(words.len() - index)).rev() {
        let candidate = words[index..index + length].join(" ");
        if let Some(period) = read_period(&candidate).filter(|_| !candidate.contains(':')) {
            return Ok((ScheduleTerm::RepeatPeriod(period.map_err(TermError::Invalid)?), length));
        }
    }
    Ok((read_number(words, index)?, 1))
}

/// Reads a word whose meaning does not depend on its neighbours.
fn read_word(word: &str) -> Option<ScheduleTerm> {
    if let Some((_, period)) = PERIOD_WORDS.iter().find(|(name, _)| *name == word) {
        return Some(ScheduleTerm::RepeatPeriod(*period));
    }
    if let Some(time) = parse_clock_time(word).filter(|time| time.second() == 0) {
        return Some(ScheduleTerm::Time(
            i64::from(time.hour()) * HOUR + i64::from(time.minute()) * MINUTE,
        ));
    }
    if let Some(time) = parse_clock_time(&format!("0{word}")).filter(|_| word.len() == ":00".len())
    {
        return word
            .starts_with(':')
            .then(|| ScheduleTerm::PastTheHour(i64::from(time.minute()) * MINUTE));
    }

    match word.strip_suffix('s').unwrap_or(word) {
        _ if FILLER_WORDS.contains(&word) => Some(ScheduleTerm::Filler),
        "twice" => Some(ScheduleTerm::Twice),
        "weekday" | "workday" => Some(ScheduleTerm::Weekdays((0..5).collect())),
        "weekend" => Some(ScheduleTerm::Weekdays((5..7).collect())),
        singular => parse_weekday_names(singular).map(ScheduleTerm::Weekdays),
    }
}

/// Reads a duration as a period. Returns `None` if the text is not a duration.
fn read_period(text: &str) -> Option<Result<RepeatPeriod, ValueError>> {
    let span = parse_span(text)?;
    let length = parse_duration(text)?;
    let seconds = i64::try_from(length.as_secs()).ok().filter(|_| length.subsec_nanos() == 0)?;
    let months = i64::from(span.get_years()) * 12 + i64::from(span.get_months());
    let has_only_months = span.years(0).months(0).is_zero();

    Some(match seconds {
        _ if has_only_months && matches!(months, 1..=4 | 6 | 12) => {
            Ok(RepeatPeriod::Months(months.try_into().ok()?))
        }
        WEEK => Ok(RepeatPeriod::Week),
        DAY if span.get_days() == 1 => Ok(RepeatPeriod::Day),
        1.. if seconds % MINUTE == 0 && DAY % seconds == 0 => Ok(RepeatPeriod::Interval(seconds)),
        _ => Err(nearest_is(
            "an interval is a week, or whole minutes that divide a day, or months that divide a \
             year",
            neighbours_of(text),
        )),
    })
}

/// Returns the common schedules just below and above an interval.
fn neighbours_of(interval: &str) -> impl Iterator<Item = &'static str> + use<> {
    let seconds = parse_duration(interval).unwrap_or_default().as_secs();
    let above = COMMON_PERIODS.partition_point(|(length, _)| length.unsigned_abs() < seconds);
    let neighbours = above.saturating_sub(1)..=above;
    neighbours.filter_map(|index| COMMON_PERIODS.get(index)).map(|(_, schedule)| *schedule)
}

/// Reads a number or an ordinal, whose meaning depends on the words around it.
fn read_number(words: &[String], index: usize) -> Result<ScheduleTerm, TermError> {
    let word = words[index].as_str();
    let previous = index.checked_sub(1).map_or("", |previous| words[previous].as_str());
    let (number, suffix) = match ORDINAL_WORDS.iter().find(|(name, _)| *name == word) {
        Some((_, number)) => (*number, "th"),
        None => {
            let (digits, suffix) =
                word.split_at(word.find(|c: char| !c.is_ascii_digit()).unwrap_or(word.len()));
            (digits.parse().map_err(|_| TermError::UnknownWord(index))?, suffix)
        }
    };

    // `every second day` and `every 2nd month` are intervals, and not days of the month.
    let names_months = |word: &String| {
        matches!(read_word(word), Some(ScheduleTerm::RepeatPeriod(RepeatPeriod::Months(_))))
    };
    let counts_months = words.get(index + 1).is_some_and(names_months);
    let is_in_month = words.iter().any(names_months) && !counts_months;
    let follows_the = words[..index].iter().any(|word| word == "the");

    let follows_day = matches!(
        read_word(previous),
        Some(ScheduleTerm::RepeatPeriod(RepeatPeriod::Day) | ScheduleTerm::Weekdays(_))
    );
    let is_hour = previous == "at" || (follows_day && !is_in_month);

    match (suffix, number) {
        ("", 1..=12) if is_hour => {
            Err(TermError::AmbiguousWord(index, [format!("{number}am"), format!("{number}pm")]))
        }
        ("", 0..=23) if is_hour => Ok(ScheduleTerm::Time(i64::from(number) * HOUR)),
        ("", 1..) if matches!(previous, "" | "every") && index + 1 == words.len() => {
            Err(TermError::Invalid(suggest_intervals([format!("{number}m"), format!("{number}h")])))
        }
        ("M", 1..) => Err(TermError::Invalid(suggest_intervals([
            format!("{number}m"),
            format_count(number, "month"),
        ]))),
        ("", 1..=31) if is_in_month && !is_hour => Ok(ScheduleTerm::Ordinal(number)),
        ("st" | "nd" | "rd" | "th", 1..=31) if is_in_month || (follows_the && !counts_months) => {
            Ok(ScheduleTerm::Ordinal(number))
        }
        _ => Err(TermError::UnknownWord(index)),
    }
}

/// Everything that the terms of a text say.
#[derive(Default)]
struct SchedulePhrase {
    period: Option<RepeatPeriod>,
    is_twice: bool,
    times: Vec<i64>,
    past_the_hour: Option<i64>,
    weekdays: NumberSet,
    ordinals: Vec<u8>,
}

impl SchedulePhrase {
    /// Adds a term. Returns `None` if it contradicts an earlier one.
    fn add(&mut self, term: ScheduleTerm) -> Option<()> {
        match term {
            ScheduleTerm::Filler => {}
            ScheduleTerm::RepeatPeriod(period) if self.period.is_none() => {
                self.period = Some(period)
            }
            ScheduleTerm::Twice => self.is_twice = true,
            ScheduleTerm::Time(time) => self.times.push(time),
            ScheduleTerm::PastTheHour(time) if self.past_the_hour.is_none() => {
                self.past_the_hour = Some(time);
            }
            ScheduleTerm::Weekdays(days) => {
                self.weekdays = self.weekdays.iter().chain(days.iter()).collect()
            }
            ScheduleTerm::Ordinal(number) => self.ordinals.push(number),
            ScheduleTerm::RepeatPeriod(_) | ScheduleTerm::PastTheHour(_) => return None,
        }
        Some(())
    }

    fn into_schedule(self) -> ScheduleResult {
        let period = self.effective_period().ok_or_else(malformed)?;
        let dates = self.dates(period).ok_or_else(malformed)?;
        let has_own_start = !self.times.is_empty() || self.past_the_hour.is_some();

        let times = match (period, &self.times[..], self.past_the_hour) {
            (RepeatPeriod::Interval(interval), ..)
                if !has_own_start && dates == Calendar::ALWAYS =>
            {
                return Ok(Schedule::Every { interval });
            }
            (RepeatPeriod::Interval(interval), &[], start) => {
                repeat_daily(start.unwrap_or(DEFAULT_MINUTE), interval)
            }
            (RepeatPeriod::Interval(interval), &[start], None) => repeat_daily(start, interval),
            (RepeatPeriod::Interval(_), ..) | (_, _, Some(_)) => return Err(malformed()),
            (_, [], None) => vec![DEFAULT_TIME],
            (_, times, None) => times.to_vec(),
        };

        let schedule = combine(dates, &times)?;
        if !self.weekdays.is_empty() && self.ordinals.iter().any(|number| *number > 4) {
            return Err(nearest_is("a month has only four whole weeks", [schedule]));
        }
        Ok(schedule)
    }

    /// Returns the period, which the other terms may imply.
    fn effective_period(&self) -> Option<RepeatPeriod> {
        match (self.period, self.is_twice) {
            (Some(RepeatPeriod::Day), true) if self.times.len() == 2 => Some(RepeatPeriod::Day),
            (Some(RepeatPeriod::Day), true) => Some(RepeatPeriod::Interval(DAY / 2)),
            (Some(RepeatPeriod::Interval(HOUR)), true) => Some(RepeatPeriod::Interval(HOUR / 2)),
            (_, true) => None,
            (Some(period), false) => Some(period),
            (None, _) if !self.ordinals.is_empty() => Some(RepeatPeriod::Months(1)),
            (None, _) if !self.weekdays.is_empty() || !self.times.is_empty() => {
                Some(RepeatPeriod::Day)
            }
            (None, _) => None,
        }
    }

    /// Returns a calendar with every minute of the scheduled days. Returns `None` if the terms do
    /// not fit the period.
    fn dates(&self, period: RepeatPeriod) -> Option<Calendar> {
        let has_weekdays = !self.weekdays.is_empty();
        let mut calendar = Calendar::ALWAYS;
        if has_weekdays {
            calendar.weekdays = self.weekdays;
        }

        match period {
            RepeatPeriod::Months(step) => {
                calendar.months = (1..=12).step_by(step.into()).collect();
                calendar.days = self.days_of_month()?;
            }
            _ if !self.ordinals.is_empty() => return None,
            RepeatPeriod::Night if has_weekdays => return None,
            RepeatPeriod::Week if !has_weekdays => calendar.weekdays = only(DEFAULT_WEEKDAY),
            _ => {}
        }
        Some(calendar)
    }

    fn days_of_month(&self) -> Option<NumberSet> {
        let days_of_week = |week: &u8| week.min(&4) * 7 - 6..=week.min(&4) * 7;
        match (self.weekdays.iter().count(), &self.ordinals[..]) {
            (0, []) => Some(only(1)),
            (0, [_, _, ..]) if self.ordinals.contains(&31) => None,
            (0, days) => Some(days.iter().copied().collect()),
            (1, weeks @ [_, ..]) => Some(weeks.iter().flat_map(days_of_week).collect()),
            _ => None,
        }
    }
}

/// Restricts `dates` to these times of day, which must have the same minutes in each hour.
fn combine(dates: Calendar, times: &[i64]) -> ScheduleResult {
    let numbers = |part: fn(&i64) -> i64| times.iter().map(part).flat_map(u8::try_from);
    let calendar = Calendar {
        hours: numbers(|time| time / HOUR).collect(),
        minutes: numbers(|time| time % HOUR / MINUTE).collect(),
        ..dates
    };
    if calendar.times_of_day().all(|time| times.contains(&time)) {
        return simplify(calendar);
    }

    let first_minute = numbers(|time| time % HOUR / MINUTE).take(1).collect();
    let nearest = simplify(Calendar { minutes: first_minute, ..calendar })?;
    Err(nearest_is("all hours of a schedule have the same minutes", [nearest]))
}
