//! Schedules that consist of fields with lists, ranges and steps, as in crontab(5) and
//! systemd.time(7). The entry points are [`parse_cron`] and [`parse_calendar`].

use std::ops::RangeInclusive;

use jobs::calendar::{Calendar, NumberSet, parse_weekday};

use super::outcome::{ScheduleResult, ambiguous, malformed, nearest_is, simplify};

const CRON_NICKNAMES: [(&str, [&str; 5]); 7] = [
    ("@hourly", ["0", "*", "*", "*", "*"]),
    ("@daily", ["0", "0", "*", "*", "*"]),
    ("@midnight", ["0", "0", "*", "*", "*"]),
    ("@weekly", ["0", "0", "*", "*", "0"]),
    ("@monthly", ["0", "0", "1", "*", "*"]),
    ("@yearly", ["0", "0", "1", "1", "*"]),
    ("@annually", ["0", "0", "1", "1", "*"]),
];
const MONTH_NAMES: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// One field of a schedule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScheduleField {
    Minute,
    Hour,
    Day,
    Month,
    /// In cron's numbering, where both 0 and 7 are Sunday.
    Weekday,
}

impl ScheduleField {
    fn range(self) -> RangeInclusive<u8> {
        match self {
            Self::Minute => 0..=59,
            Self::Hour => 0..=23,
            Self::Day => 1..=31,
            Self::Month => 1..=12,
            Self::Weekday => 0..=7,
        }
    }

    /// Parses a comma-separated list.
    fn parse(self, text: &str) -> Option<NumberSet> {
        let items: Option<Vec<_>> = text.split(',').map(|item| self.parse_item(item)).collect();
        let numbers = items?.into_iter().flatten();
        Some(match self {
            Self::Weekday => numbers.map(|day| (day + 6) % 7).collect(),
            _ => numbers.collect(),
        })
    }

    /// Parses `*`, a value or a range, each with an optional step.
    fn parse_item(self, item: &str) -> Option<Vec<u8>> {
        let (base, step) = match item.split_once('/') {
            Some((base, step)) => (base, Some(step.parse().ok().filter(|step| *step > 0)?)),
            None => (item, None),
        };

        let all = self.range();
        let (first, last) = match base.split_once("..").or_else(|| base.split_once('-')) {
            Some((first, last)) => (self.parse_value(first)?, self.parse_value(last)?),
            None if matches!(base, "*" | "?") => (*all.start(), *all.end()),
            None if step.is_some() => (self.parse_value(base)?, *all.end()),
            None => (self.parse_value(base)?, self.parse_value(base)?),
        };

        let passes_sunday = self == Self::Weekday && last < first;
        let last = if passes_sunday { last + 7 } else { last };
        (first <= last).then(|| (first..=last).step_by(step.unwrap_or(1)).collect())
    }

    fn parse_value(self, text: &str) -> Option<u8> {
        let named = match self {
            Self::Month => (1..).zip(MONTH_NAMES).find(|(_, name)| *name == text).map(|(n, _)| n),
            Self::Weekday => parse_weekday(text).map(|day| (day + 1) % 7),
            _ => None,
        };
        named.or_else(|| text.parse().ok()).filter(|value| self.range().contains(value))
    }
}

/// Parses names of weekdays, such as `mon..fri` or `sat,sun`.
pub fn parse_weekday_names(text: &str) -> Option<NumberSet> {
    ScheduleField::Weekday.parse(text).filter(|_| text.starts_with(char::is_alphabetic))
}

/// Returns whether the words are meant as the fields of a crontab line.
pub fn is_cron(words: &[&str]) -> bool {
    let is_numeric = |word: &&str| word.chars().all(|c| c.is_ascii_digit() || "*/,-?".contains(c));
    let is_nickname = words.first().is_some_and(|word| word.starts_with('@'));
    is_nickname || (words.len() >= 5 && words[..3].iter().all(is_numeric))
}

/// Parses the five fields of a crontab line, or a nickname such as `@daily`.
pub fn parse_cron(words: &[&str]) -> ScheduleResult {
    let nickname = CRON_NICKNAMES.iter().find(|(name, _)| words.first() == Some(name));
    let (fields, rest) = match nickname {
        Some((_, fields)) => (fields, &words[1..]),
        None => words.split_first_chunk().ok_or_else(malformed)?,
    };
    let calendar = read_cron_fields(fields).ok_or_else(malformed)?;

    match rest.first() {
        // Programs disagree on whether a sixth field is the second or the year.
        Some(word)
            if word.parse::<u16>().is_ok() || ScheduleField::Weekday.parse(word).is_some() =>
        {
            return Err(malformed());
        }
        Some(_) => return Err(nearest_is("leave out the command", [simplify(calendar)?])),
        None => {}
    }

    // cron runs such a job if either field matches, which is rarely what its author meant.
    let [.., days, _, weekdays] = fields;
    if [days, weekdays].iter().all(|field| !field.starts_with(['*', '?'])) {
        let by_day = Calendar { weekdays: Calendar::ALWAYS.weekdays, ..calendar };
        let by_weekday = Calendar { days: Calendar::ALWAYS.days, ..calendar };
        return Err(ambiguous([by_day, by_weekday, calendar].into_iter().flat_map(simplify)));
    }
    simplify(calendar)
}

fn read_cron_fields([minutes, hours, days, months, weekdays]: &[&str; 5]) -> Option<Calendar> {
    Some(Calendar {
        minutes: ScheduleField::Minute.parse(minutes)?,
        hours: ScheduleField::Hour.parse(hours)?,
        days: ScheduleField::Day.parse(days)?,
        months: ScheduleField::Month.parse(months)?,
        weekdays: ScheduleField::Weekday.parse(weekdays)?,
    })
}

/// Parses a calendar event of systemd: `[WEEKDAYS] [[*-]MONTHS-DAYS] [HOURS:MINUTES[:00]]`. Returns
/// `None` if the words are not in that notation.
pub fn parse_calendar(words: &[&str]) -> Option<ScheduleResult> {
    let mut words = words.iter().copied().peekable();
    let weekdays = words.next_if(|word| word.starts_with(char::is_alphabetic));
    let date = words.next_if(|word| !word.contains(':'));
    let time = words.next_if(|word| word.contains(':'));
    // Without a time or a wildcard, `10-15` is more likely a range than a date.
    time.or(date.filter(|date| date.contains('*')))?;

    let (months, days) = match date.unwrap_or("*-*").split('-').collect::<Vec<_>>()[..] {
        ["*", months, days] | [months, days] => (months, days),
        _ => return None,
    };
    let (hours, minutes, seconds) = match time.unwrap_or("0:0").split(':').collect::<Vec<_>>()[..] {
        [hours, minutes] => (hours, minutes, "0"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };

    let schedule = simplify(Calendar {
        weekdays: weekdays.map_or(Some(Calendar::ALWAYS.weekdays), parse_weekday_names)?,
        months: ScheduleField::Month.parse(months)?,
        days: ScheduleField::Day.parse(days)?,
        hours: ScheduleField::Hour.parse(hours).filter(|_| !hours.contains('-'))?,
        minutes: ScheduleField::Minute.parse(minutes).filter(|_| !minutes.contains('-'))?,
    });
    if words.next().is_some() || seconds.parse() != Ok(0_u8) {
        let reason = "jobs start on whole minutes of the node's local time";
        return Some(schedule.and_then(|nearest| Err(nearest_is(reason, [nearest]))));
    }
    Some(schedule)
}
