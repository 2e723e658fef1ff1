//! Parses points in time on the command line: `10m`, `2h ago`, `yesterday 14:00`, `9:30`,
//! `2026-11-24 19:30` or RFC 3339. The entry point is [`parse_timestamp`].

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, ZonedDateTime};
use jobs::calendar::parse_weekday;

use super::value_args::argument_error;
use crate::error::Result;
use crate::inventory::value::clock::parse_clock_time;
use crate::inventory::value::duration::parse_span;
use crate::inventory::value::{ValueError, ValueErrorKind};
use crate::report;

const EXAMPLES: &str = "write 10m, 2h or 1d (back from now), `now`, `yesterday 14:00`, 19:30, \
                        2026-11-24, `2026-11-24 19:30` or 2026-11-24T19:30:00Z";

/// Parses a point in time in the time zone of `now`. A span such as `2h` is counted back from
/// `now`. `flag` names the option in the error.
pub fn parse_timestamp(flag: &str, text: &str, now: &ZonedDateTime) -> Result<Timestamp> {
    let trimmed = text.trim();
    if trimmed.eq_ignore_ascii_case("now") {
        return Ok(now.timestamp());
    }

    let timestamp = trimmed.parse().ok().or_else(|| parse_relative_to(trimmed, now));
    timestamp.ok_or_else(|| argument_error(flag, text, explain_invalid_time(trimmed, now)))
}

/// Parses a time whose meaning depends on the current time or its zone.
fn parse_relative_to(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let time_ago = || now.checked_sub(parse_span(text)?.abs()).ok();
    parse_civil_time(text, now).or_else(time_ago).map(|time| time.timestamp())
}

/// Parses a date, a time of day, or both.
fn parse_civil_time(text: &str, now: &ZonedDateTime) -> Option<ZonedDateTime> {
    let (text, now) = split_zone(text, now);
    let today = now.date();

    // The time of day comes after ISO 8601, because jiff's parser would also accept a date with it.
    let iso = text.parse::<DateTime>().ok();
    let civil = iso
        .or_else(|| Some(today.to_datetime(parse_time_of_day(&text)?)))
        .or_else(|| parse_date_and_time(&text, today))?;
    civil.to_zoned_datetime(now.time_zone().clone()).ok()
}

/// Returns the text in lower case and without a final `UTC`, and `now` in the zone of the text.
fn split_zone(text: &str, now: &ZonedDateTime) -> (String, ZonedDateTime) {
    let text = text.to_ascii_lowercase();
    match text.strip_suffix(" utc") {
        Some(rest) => (rest.to_owned(), now.with_time_zone(TimeZone::UTC)),
        None => (text, now.clone()),
    }
}

/// Parses a date with an optional time of day, such as `yesterday at 2pm`.
fn parse_date_and_time(text: &str, today: Date) -> Option<DateTime> {
    let (date, time) = text.split_once(' ').unwrap_or((text, "midnight"));
    let time = time.trim_start().trim_start_matches("at ");
    Some(parse_date(date, today)?.to_datetime(parse_time_of_day(time)?))
}

fn parse_time_of_day(text: &str) -> Option<Time> {
    parse_clock_time(text).or_else(|| text.parse().ok().filter(|_| text.contains(':')))
}

/// Parses a date. A weekday stands for the latest such day before today.
fn parse_date(text: &str, today: Date) -> Option<Date> {
    if let Some(weekday) = parse_weekday(text) {
        let mut past_week = today.series((-1).day()).skip(1).take(7);
        return past_week
            .find(|day| day.weekday().to_monday_zero_offset().unsigned_abs() == weekday);
    }

    match (text, &numeric_date_readings(text)[..]) {
        ("today", _) => Some(today),
        ("yesterday", _) => today.yesterday().ok(),
        (_, [date]) => Some(*date),
        _ => None,
    }
}

/// Returns the dates that three numbers may stand for. With slashes, the day or the month may come
/// first.
fn numeric_date_readings(text: &str) -> Vec<Date> {
    let formats = ["%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y"];
    let mut dates: Vec<Date> = formats
        .into_iter()
        .filter_map(|format| Date::strptime(format, text).ok())
        .filter(|date| date.year() >= 1970)
        .collect();
    dates.dedup();
    dates
}

/// Returns the error for a text that is not a time, with its readings if it has several.
fn explain_invalid_time(text: &str, now: &ZonedDateTime) -> ValueError {
    let (first_word, rest) = text.split_at(text.find(' ').unwrap_or(text.len()));
    let mut readings = match (&numeric_date_readings(first_word)[..], text.split_once('M')) {
        ([first, second], _) => vec![format!("{first}{rest}"), format!("{second}{rest}")],
        (_, Some((count, rest))) => vec![format!("{count}min{rest}"), format!("{count}mo{rest}")],
        _ => ["min", "h", "d", ":00"].map(|unit| format!("{text}{unit}")).into(),
    };

    readings.retain(|reading| parse_relative_to(reading, now).is_some());
    if readings.len() < 2 {
        return ValueError::new(ValueErrorKind::Malformed("a time"), EXAMPLES);
    }
    ValueError::new(ValueErrorKind::Ambiguous, format!("write `{}`", readings.join("` or `")))
}

/// Returns a message with both readings if `text` is a time of day without a date that is still to
/// come today.
pub fn describe_future_clock_time(flag: &str, text: &str, now: &ZonedDateTime) -> Option<String> {
    let text = text.trim();
    let (civil_text, now_in_zone) = split_zone(text, now);
    let has_date = civil_text.parse::<DateTime>().is_ok() || text.parse::<Timestamp>().is_ok();
    let is_clock_time = !has_date && parse_time_of_day(&civil_text).is_some();
    let is_future = parse_timestamp(flag, text, now).ok()? > now.timestamp();

    let today = now_in_zone.date();
    let yesterday = today.yesterday().ok()?;
    (is_clock_time && is_future).then(|| {
        format!(
            "{flag} {text} is in the future: write \"{yesterday} {text}\" for yesterday, or \
             \"{today} {text}\" for today"
        )
    })
}

/// Works like [`parse_timestamp`], and warns about a time of day that is still to come.
pub fn parse_timestamp_with_warning(
    flag: &str,
    text: &str,
    now: &ZonedDateTime,
) -> Result<Timestamp> {
    if let Some(message) = describe_future_clock_time(flag, text, now) {
        report::print_message(&format!("warning: {message}, which is assumed"));
    }
    parse_timestamp(flag, text, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_and_relative_times_are_parsed() {
        let now: ZonedDateTime = "2026-11-24T19:30:00+01:00[Europe/Berlin]".parse().unwrap();
        for (text, expected) in [
            ("10m", "2026-11-24T18:20:00Z"),
            ("2h ago", "2026-11-24T16:30:00Z"),
            ("1h30m", "2026-11-24T17:00:00Z"),
            ("1d", "2026-11-23T18:30:00Z"),
            ("90 sec", "2026-11-24T18:28:30Z"),
            ("now", "2026-11-24T18:30:00Z"),
            ("today", "2026-11-23T23:00:00Z"),
            ("yesterday", "2026-11-22T23:00:00Z"),
            ("08:15", "2026-11-24T07:15:00Z"),
            ("2026-11-20", "2026-11-19T23:00:00Z"),
            ("2026-11-20 08:15", "2026-11-20T07:15:00Z"),
            ("2026-11-20T08:15:00Z", "2026-11-20T08:15:00Z"),
            ("01:30:00", "2026-11-24T00:30:00Z"),
            ("1mo", "2026-10-24T17:30:00Z"),
            ("7 Days ago", "2026-11-17T18:30:00Z"),
            ("1.5d", "2026-11-23T06:30:00Z"),
            ("9:30", "2026-11-24T08:30:00Z"),
            ("2 PM", "2026-11-24T13:00:00Z"),
            ("yesterday 14:00", "2026-11-23T13:00:00Z"),
            ("Today at 9am", "2026-11-24T08:00:00Z"),
            ("friday 18:00", "2026-11-20T17:00:00Z"),
            ("tue", "2026-11-16T23:00:00Z"),
            ("2026-11-20 8:15", "2026-11-20T07:15:00Z"),
            ("2026-11-20 08:15 UTC", "2026-11-20T08:15:00Z"),
            ("2026/11/20", "2026-11-19T23:00:00Z"),
            ("20.11.2026", "2026-11-19T23:00:00Z"),
            ("11/20/2026", "2026-11-19T23:00:00Z"),
        ] {
            assert_eq!(
                parse_timestamp("--since", text, &now).unwrap().to_string(),
                expected,
                "{text}"
            );
        }

        for text in ["", "soon", "25:99", "10"] {
            let error = parse_timestamp("--since", text, &now).unwrap_err();
            assert!(error.exit_code() == 2 && error.to_string().contains("hint:"), "{text}");
        }
    }

    #[test]
    fn only_a_future_time_without_a_date_has_two_readings() {
        let now: ZonedDateTime = "2026-11-24T01:43:00+01:00[Europe/Berlin]".parse().unwrap();
        let message = describe_future_clock_time("--until", "23:30", &now).unwrap();
        assert!(
            message.contains("2026-11-23 23:30") && message.contains("2026-11-24 23:30"),
            "{message}"
        );

        for text in ["01:43", "2026-11-24 23:30", "2026-11-24T23:30:00Z", "2h", "25:00"] {
            assert_eq!(describe_future_clock_time("--until", text, &now), None, "{text}");
        }
    }

    #[test]
    fn an_ambiguous_time_gets_its_readings() {
        let now: ZonedDateTime = "2026-11-24T19:30:00+01:00[Europe/Berlin]".parse().unwrap();
        for (text, hint) in [
            ("01/02/2026 9:30", "write `2026-02-01 9:30` or `2026-01-02 9:30`"),
            ("6M ago", "write `6min ago` or `6mo ago`"),
            ("10", "write `10min` or `10h` or `10d` or `10:00`"),
        ] {
            assert_eq!(parse_timestamp("--since", text, &now).unwrap_err().hints, [hint]);
        }
    }
}
