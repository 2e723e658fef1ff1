//! Parses times and durations on the command line: `10m`, `2h ago`, `yesterday`, `19:30`,
//! `2026-11-24 19:30` or RFC 3339. The entry point is [`parse_timestamp`].

use std::time::Duration;

use jiff::civil::{Date, DateTime, Time};
use jiff::{Span, Timestamp, Zoned};

use crate::error::{Error, Result};
use crate::inventory::unit;
use crate::report;

/// Parses a point in time in the time zone of `now`. A span such as `2h` is counted back from
/// `now`. `flag` names the option in the error.
pub fn parse_timestamp(flag: &str, text: &str, now: &Zoned) -> Result<Timestamp> {
    let invalid = || {
        let hint = "10m, 2h, 1d (back from now), today, yesterday, now, 19:30, 2026-11-24, \
                    \"2026-11-24 19:30\", or RFC 3339";
        Error::input(format!("{flag} {text}: not a time")).hint(hint)
    };
    let trimmed = text.trim();
    let of_day = |date: Date, time: Time| {
        date.to_datetime(time).to_zoned(now.time_zone().clone()).ok().map(|z| z.timestamp())
    };
    let midnight = Time::midnight();
    let timestamp = match trimmed {
        "now" => Some(now.timestamp()),
        "today" => of_day(now.date(), midnight),
        "yesterday" => now.date().yesterday().ok().and_then(|date| of_day(date, midnight)),
        other => other
            .parse::<Timestamp>()
            .ok()
            // The time of day is tried last, because that parser would also accept a date with a
            // time.
            .or_else(|| other.parse::<DateTime>().ok().and_then(|at| of_day(at.date(), at.time())))
            .or_else(|| {
                other
                    .parse::<Time>()
                    .ok()
                    .filter(|_| other.contains(':'))
                    .and_then(|time| of_day(now.date(), time))
            })
            .or_else(|| parse_time_ago(other, now)),
    };
    timestamp.ok_or_else(invalid)
}

/// Returns a message with both readings if `text` is a time of day without a date that is still to
/// come today.
pub fn describe_future_clock_time(flag: &str, text: &str, now: &Zoned) -> Option<String> {
    let text = text.trim();
    let has_date = text.parse::<DateTime>().is_ok() || text.parse::<Timestamp>().is_ok();
    let is_clock_time = !has_date && text.contains(':') && text.parse::<Time>().is_ok();
    let is_future = parse_timestamp(flag, text, now).ok()? > now.timestamp();

    let today = now.date();
    let yesterday = today.yesterday().ok()?;
    (is_clock_time && is_future).then(|| {
        format!(
            "{flag} {text} is in the future: write \"{yesterday} {text}\" for yesterday, or \
             \"{today} {text}\" for today"
        )
    })
}

/// Works like [`parse_timestamp`], and warns about a time of day that is still to come.
pub fn parse_timestamp_with_warning(flag: &str, text: &str, now: &Zoned) -> Result<Timestamp> {
    if let Some(message) = describe_future_clock_time(flag, text, now) {
        report::print_message(&format!("warning: {message}, which is assumed"));
    }
    parse_timestamp(flag, text, now)
}

/// Parses a span such as `2h` or `2h ago` and returns the time that long before `now`.
fn parse_time_ago(text: &str, now: &Zoned) -> Option<Timestamp> {
    let span: Span = text.parse().ok()?;
    now.checked_sub(span.abs()).ok().map(|z| z.timestamp())
}

/// Parses a duration such as `90s` and checks that it lies between `shortest` and `longest`, both
/// inclusive.
pub fn parse_bounded_duration(
    text: &str,
    shortest: Duration,
    longest: Duration,
) -> std::result::Result<Duration, String> {
    let time =
        unit::parse_duration(text).ok_or("write a whole number with its unit: 90s, 30m, 2h")?;
    if (shortest..=longest).contains(&time) {
        return Ok(time);
    }
    Err(format!(
        "from {} to {}",
        unit::format_compact_duration(shortest),
        unit::format_compact_duration(longest)
    ))
}

/// Parses a duration of at least one minute and at most one day.
pub fn parse_duration_arg(text: &str) -> std::result::Result<Duration, String> {
    parse_bounded_duration(text, Duration::from_secs(60), Duration::from_secs(86_400))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_and_relative_times_are_parsed() {
        let now: Zoned = "2026-11-24T19:30:00+01:00[Europe/Berlin]".parse().unwrap();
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
        let now: Zoned = "2026-11-24T01:43:00+01:00[Europe/Berlin]".parse().unwrap();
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
    fn durations_need_a_unit_and_are_bounded() {
        assert_eq!(parse_duration_arg("90s").unwrap(), Duration::from_secs(90));
        assert_eq!(parse_duration_arg("24h").unwrap(), Duration::from_secs(86_400));
        for wrong in ["", "30", "h", "1.5h", "59s", "25h", "-1m", "ä", "99999999999999999999h"] {
            assert!(parse_duration_arg(wrong).is_err(), "{wrong}");
        }
    }
}
