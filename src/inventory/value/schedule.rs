//! Schedules in English, in cron's notation and in systemd's. The entry point is
//! [`parse_schedule`].
//!
//! The nodes know only the notation of [`Schedule`], so everything else is converted here.

mod english;
mod fields;
mod outcome;

use jobs::Schedule;

use super::{ParsedValue, ValueResult, ValueWarning};
use crate::plural::format_count;

/// Schedules have a few words. The limit bounds the search for a similar one.
const MAX_SCHEDULE_BYTES: usize = 300;

/// Parses a schedule in any supported notation. The hint of an error has the nearest valid
/// schedules.
pub fn parse_schedule(text: &str) -> ValueResult<Schedule> {
    match text.parse() {
        Ok(Schedule::Calendar(_)) | Err(_) => {}
        Ok(schedule) => {
            return Ok(ParsedValue { value: schedule, warning: describe_capital_m(text) });
        }
    }
    if text.len() > MAX_SCHEDULE_BYTES {
        return Err(outcome::malformed());
    }

    let lower_case = text.to_ascii_lowercase();
    let words: Vec<&str> = lower_case.split_whitespace().collect();
    let schedule = if fields::is_cron(&words) {
        fields::parse_cron(&words)
    } else {
        english::parse(text).or_else(|error| fields::parse_calendar(&words).unwrap_or(Err(error)))
    };
    schedule.map(ParsedValue::without_warning)
}

/// Returns a warning for `every 6M`, which means minutes although systemd's `M` is a month.
fn describe_capital_m(text: &str) -> Option<ValueWarning> {
    let count = text.split_whitespace().last()?.strip_suffix('M')?;
    Some(ValueWarning::new(
        format!("{text} is every {}, not months", format_count(count, "minute")),
        english::suggest_minutes_or_months(count),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts the text that the nodes get for each schedule, and that they can read it.
    fn assert_schedules(cases: &[(&str, &str)]) {
        for (typed, expected) in cases {
            let parsed = parse_schedule(typed).unwrap_or_else(|error| panic!("{typed}: {error}"));
            assert_eq!(parsed.value.to_string(), *expected, "{typed}");
            assert_eq!(parsed.warning, None, "{typed}");

            assert_eq!(expected.parse(), Ok(parsed.value), "{typed}");
            assert_eq!(parse_schedule(expected), Ok(parsed), "{typed}");
        }
    }

    #[test]
    fn english_schedules_are_parsed() {
        assert_schedules(&[
            ("2am", "daily 02:00"),
            ("02:00", "daily 02:00"),
            ("at 14", "daily 14:00"),
            ("daily at 02:00", "daily 02:00"),
            ("Every day at 2:30 PM", "daily 14:30"),
            ("nightly", "daily 02:40"),
            ("every night at midnight", "daily 00:00"),
            ("once a day", "daily 02:40"),
            ("every 1d", "daily 02:40"),
            ("twice a day", "every 12h"),
            ("twice daily at 2am and 2pm", "*-*-* 02,14:00"),
            ("every hour", "hourly"),
            ("every 6 hours", "every 6h"),
            ("6h", "every 6h"),
            ("every 15min", "every 15m"),
            ("every 1h 30m", "every 90m"),
            ("every minute", "every 1m"),
            ("hourly at :15", "*-*-* *:15"),
            ("every 6 hours at 01:00", "*-*-* 01,07,13,19:00"),
            ("every 12h on weekends", "sat,sun *-*-* 00,12:20"),
            ("Sun 03:00", "weekly sun 03:00"),
            ("sundays at 3am", "weekly sun 03:00"),
            ("every Saturday", "weekly sat 02:40"),
            ("weekly on Monday at noon", "weekly mon 12:00"),
            ("every 7 days", "weekly sun 02:40"),
            ("weekdays at 22:00", "mon,tue,wed,thu,fri *-*-* 22:00"),
            ("Monday to Friday 22:00", "mon,tue,wed,thu,fri *-*-* 22:00"),
            ("mon, wed and fri at 6pm", "mon,wed,fri *-*-* 18:00"),
            ("every month", "monthly 1 02:40"),
            ("monthly on the 15th at 4am", "monthly 15 04:00"),
            ("monthly on day 15", "monthly 15 02:40"),
            ("first day of the month", "monthly 1 02:40"),
            ("on the 1st and 15th", "*-*-01,15 02:40"),
            ("first Sunday of every month", "sun *-*-01,02,03,04,05,06,07 02:40"),
            ("quarterly", "*-01,04,07,10-01 02:40"),
            ("every 6 months", "*-01,07-01 02:40"),
            ("yearly", "*-01-01 02:40"),
        ]);
    }

    #[test]
    fn cron_schedules_are_parsed() {
        assert_schedules(&[
            ("0 2 * * *", "daily 02:00"),
            ("20 * * * *", "hourly"),
            ("0 * * * *", "*-*-* *:00"),
            ("* * * * *", "every 1m"),
            ("*/5 * * * *", "every 5m"),
            ("*/15 * * * *", "*-*-* *:00,15,30,45"),
            ("20 */6 * * *", "every 6h"),
            ("0 */6 * * *", "*-*-* 00,06,12,18:00"),
            ("0 9-17/4 * * *", "*-*-* 09,13,17:00"),
            ("30 3 * * 0", "weekly sun 03:30"),
            ("30 3 * * 7", "weekly sun 03:30"),
            ("0 22 * * 1-5", "mon,tue,wed,thu,fri *-*-* 22:00"),
            ("0 4 * * SAT-SUN", "sat,sun *-*-* 04:00"),
            ("0 0 1 * *", "monthly 1 00:00"),
            ("0 0 1 jan,jul *", "*-01,07-01 00:00"),
            ("0 0 1 */3 *", "*-01,04,07,10-01 00:00"),
            ("@hourly", "*-*-* *:00"),
            ("@daily", "daily 00:00"),
            ("@weekly", "weekly sun 00:00"),
            ("@monthly", "monthly 1 00:00"),
        ]);
    }

    #[test]
    fn systemd_calendar_events_are_parsed() {
        assert_schedules(&[
            ("*-*-* 02:00:00", "daily 02:00"),
            ("Sun *-*-* 03:00", "weekly sun 03:00"),
            ("Mon..Fri 22:30", "mon,tue,wed,thu,fri *-*-* 22:30"),
            ("Sat,Sun *-*-* 4:00", "sat,sun *-*-* 04:00"),
            ("*-*-01", "monthly 1 00:00"),
            ("*:20", "hourly"),
            ("*:0/15", "*-*-* *:00,15,30,45"),
            ("00/6:20", "every 6h"),
            ("02,14:00", "*-*-* 02,14:00"),
            ("Sun *-*-8..14 1:00", "sun *-*-08,09,10,11,12,13,14 01:00"),
            ("01,07-01 05:00", "*-01,07-01 05:00"),
        ]);
    }

    #[test]
    fn a_refused_schedule_gets_its_readings_or_the_nearest_valid_ones() {
        for (typed, expected) in [
            ("daily at 2", &["daily 02:00", "daily 14:00"][..]),
            ("sun 3", &["weekly sun 03:00", "weekly sun 15:00"]),
            ("every 5", &["every 5m", "every 4h"]),
            ("every 6 M", &["every 6m", "every 6 months"]),
            ("0 3 1 * 0", &["monthly 1 03:00", "weekly sun 03:00", "sun *-*-01 03:00"]),
            ("every 7h", &["every 6h", "every 8h"]),
            ("every 30s", &["every 1m"]),
            ("every 2 days", &["daily", "weekly"]),
            ("every 2 weeks", &["weekly", "monthly"]),
            ("monthly 31", &["monthly 28 02:40"]),
            ("0 0 31 * *", &["monthly 28 00:00"]),
            ("last day of the month at 11pm", &["monthly 28 23:00"]),
            ("at 02:00 and 14:30", &["\"*-*-* 02,14:00\""]),
            ("dialy 02:00", &["daily 02:00"]),
            ("daily 02:00 UTC", &["daily 02:00"]),
            ("*-*-* 02:00:30", &["daily 02:00"]),
            ("0 2 * * * root /usr/bin/backup", &["daily 02:00"]),
        ] {
            let hint = parse_schedule(typed).expect_err(typed).hint;
            let suggested: Vec<&str> = hint.split('`').skip(1).step_by(2).collect();
            assert_eq!(suggested, expected, "{typed}: {hint}");
        }
    }

    #[test]
    fn a_text_without_one_clear_meaning_is_refused() {
        for typed in [
            "",
            "every",
            "every second",
            "every second sunday",
            "every 2nd day",
            "every 2nd month",
            "every other day",
            "every 0m",
            "twice a week",
            "sunday night",
            "monthly on sunday",
            "daily weekly",
            "daily 24:00",
            "hourly 15",
            "60 * * * *",
            "*/0 * * * *",
            "0 5-1 * * *",
            "0 0 2 * * *",
            "2027-01-01 02:00",
            "10-15",
            "@reboot",
        ] {
            assert!(parse_schedule(typed).is_err(), "{typed}: {:?}", parse_schedule(typed));
        }
    }

    #[test]
    fn a_capital_m_means_minutes_and_causes_a_warning() {
        let ParsedValue { value, warning } = parse_schedule("every 3M").unwrap();
        assert_eq!(value.to_string(), "every 3m");
        assert_eq!(warning.unwrap().fix, "write `every 3m` or `every 3 months`");
    }

    #[test]
    fn any_three_words_give_a_schedule_for_the_nodes_or_valid_suggestions() {
        let words = [
            "", "every", "at", "twice", "day", "month", "sun", "last", "0", "5", "90m", "6M",
            "2am", ":15", "*:0/7", "é",
        ];
        let pairs = words.iter().flat_map(|first| words.map(|second| format!("{first} {second}")));

        for text in pairs.flat_map(|pair| words.map(|third| format!("{pair} {third}"))) {
            match parse_schedule(&text) {
                Ok(ParsedValue { value, .. }) => {
                    assert_eq!(value.to_string().parse(), Ok(value), "{text}")
                }
                Err(error) => {
                    for suggestion in error.hint.split('`').skip(1).step_by(2) {
                        let result = parse_schedule(suggestion.trim_matches('"'));
                        assert!(result.is_ok(), "{text}: {suggestion}");
                    }
                }
            }
        }
    }
}
