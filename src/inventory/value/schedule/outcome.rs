//! What the parsers of all notations end with: the simplest equivalent [`Schedule`], or an error
//! with the nearest valid ones. Start with [`simplify`].

use jobs::calendar::{Calendar, DAY, LAST_COMMON_DAY, NumberSet};
use jobs::{DEFAULT_MINUTE, Schedule};

use crate::inventory::value::{ValueError, ValueErrorKind, suggest};

pub type ScheduleResult = Result<Schedule, ValueError>;

const NOT_A_SCHEDULE: ValueErrorKind = ValueErrorKind::Malformed("a schedule");

/// Converts a calendar to a schedule. It stays a calendar only if no other variant can express it,
/// because released nodes know only those.
pub fn simplify(calendar: Calendar) -> ScheduleResult {
    if !calendar.has_common_day() {
        let nearest = simplify(Calendar { days: only(LAST_COMMON_DAY), ..calendar })?;
        return Err(nearest_is("not every month has this day", [nearest]));
    }
    Ok(find_simple_schedule(calendar).unwrap_or(Schedule::Calendar(calendar)))
}

fn find_simple_schedule(calendar: Calendar) -> Option<Schedule> {
    let times: Vec<i64> = calendar.times_of_day().collect();
    let weekdays: Vec<u8> = calendar.weekdays.iter().collect();
    let days: Vec<u8> = calendar.days.iter().collect();
    let has_all_weekdays = calendar.weekdays == Calendar::ALWAYS.weekdays;
    let has_all_days = calendar.days == Calendar::ALWAYS.days;

    match (&times[..], &weekdays[..], &days[..]) {
        _ if calendar.months != Calendar::ALWAYS.months => None,
        (&[time], ..) if has_all_weekdays && has_all_days => Some(Schedule::Daily { time }),
        (&[time], &[weekday], _) if has_all_days => Some(Schedule::Weekly { weekday, time }),
        (&[time], _, &[day]) if has_all_weekdays => {
            Some(Schedule::Monthly { day: day.try_into().ok()?, time })
        }
        (&[first, second, ..], ..) if has_all_weekdays && has_all_days => {
            let interval = second - first;
            let is_regular = DAY % interval == 0 && times == repeat_daily(DEFAULT_MINUTE, interval);
            is_regular.then_some(Schedule::Every { interval })
        }
        _ => None,
    }
}

/// Returns the times of a day that are a multiple of `interval` away from `start`.
pub fn repeat_daily(start: i64, interval: i64) -> Vec<i64> {
    (0..DAY / interval).map(|index| start % interval + index * interval).collect()
}

pub fn only(number: u8) -> NumberSet {
    [number].into_iter().collect()
}

/// Returns the error for a text that resembles no schedule.
pub fn malformed() -> ValueError {
    let hint = "write `hourly`, `every 6h`, `daily 02:30`, `weekly sun 02:30`, `monthly 15 02:30` \
                or five cron fields such as `30 2 * * 1-5`";
    ValueError::new(NOT_A_SCHEDULE, hint)
}

/// Returns the error for a schedule that is impossible for this `reason`.
pub fn nearest_is(reason: &str, nearest: impl IntoIterator<Item = impl ToString>) -> ValueError {
    suggest_schedules(nearest).map_or_else(malformed, |hint| {
        ValueError::new(NOT_A_SCHEDULE, format!("{reason}; for the nearest schedule, {hint}"))
    })
}

/// Returns the error for a text that has these readings.
pub fn ambiguous(readings: impl IntoIterator<Item = impl ToString>) -> ValueError {
    suggest_schedules(readings)
        .map_or_else(malformed, |hint| ValueError::new(ValueErrorKind::Ambiguous, hint))
}

/// Builds a hint with these schedules, which are quoted where YAML requires it.
fn suggest_schedules(schedules: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    suggest(schedules.into_iter().map(|schedule| {
        let text = schedule.to_string();
        let needs_quotes = text.starts_with('*') || text.contains(',');
        if needs_quotes { format!("`\"{text}\"`") } else { format!("`{text}`") }
    }))
}
