//! When a job runs. The main type is [`Schedule`].

use std::fmt;
use std::str::FromStr;

use jiff::tz::Offset;
use jiff::{Timestamp, ToSpan};
use serde::{Deserialize, Serialize};

use crate::calendar::{Calendar, DAY, FIRST_MONDAY, HOUR, MINUTE, WEEK, WEEKDAYS, parse_weekday};

/// Jobs avoid the full hour, at which mfsmaster saves its metadata.
pub const DEFAULT_MINUTE: i64 = 20 * MINUTE;
pub const DEFAULT_TIME: i64 = 2 * HOUR + 40 * MINUTE;
/// Sunday.
pub const DEFAULT_WEEKDAY: u8 = 6;
const EXAMPLES: &str = "write `hourly`, `every 6h`, `daily 02:30`, `weekly sun 02:30` or `monthly \
                        15 02:30`";

/// The recurring local times at which a job becomes due. Intervals and times of day are in seconds.
///
/// Its text is what the nodes read. mfsctl converts all other notations to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Schedule {
    Every {
        interval: i64,
    },
    Daily {
        time: i64,
    },
    /// Monday is the weekday 0.
    Weekly {
        weekday: u8,
        time: i64,
    },
    Monthly {
        day: i8,
        time: i64,
    },
    /// Times that no other variant can express.
    Calendar(Calendar),
}

impl Schedule {
    pub const EVERY_MINUTE: Self = Self::Every { interval: MINUTE };
    pub const HOURLY: Self = Self::Every { interval: HOUR };
    pub const WEEKLY: Self = Self::Weekly { weekday: DEFAULT_WEEKDAY, time: DEFAULT_TIME };
    pub const MONTHLY: Self = Self::Monthly { day: 1, time: DEFAULT_TIME };

    /// Returns the longest time between two runs, in seconds.
    pub fn period(self) -> i64 {
        match self {
            Self::Every { interval } => interval,
            Self::Daily { .. } => DAY,
            Self::Weekly { .. } => WEEK,
            Self::Monthly { .. } => 31 * DAY,
            Self::Calendar(calendar) => calendar.longest_gap(),
        }
    }

    /// Returns the latest scheduled time that is not after `now`. Both are in seconds since 1970,
    /// and the local time is `utc_offset` seconds ahead of UTC.
    pub fn latest_due_time(self, now: i64, utc_offset: i64) -> i64 {
        let local = now + utc_offset;
        let first = match self {
            Self::Every { .. } => DEFAULT_MINUTE,
            Self::Daily { time } => time,
            Self::Weekly { weekday, time } => FIRST_MONDAY + i64::from(weekday) * DAY + time,
            Self::Monthly { day, time } => {
                let date = Offset::UTC
                    .to_datetime(Timestamp::from_second(local - time).unwrap_or_default())
                    .date();
                let borrowed_days = if date.day() < day {
                    date.saturating_sub(1.month()).days_in_month()
                } else {
                    0
                };
                return now
                    - (local - time).rem_euclid(DAY)
                    - i64::from(date.day() + borrowed_days - day) * DAY;
            }
            Self::Calendar(calendar) => {
                return calendar.latest_match(local).map_or(0, |time| time - utc_offset);
            }
        };
        now - (local - first).rem_euclid(self.period())
    }

    /// Returns the most runs that fall within `seconds`, or `None` if there are more than `limit`.
    pub fn most_runs_within(self, seconds: i64, limit: usize) -> Option<usize> {
        /// The beginning of 2100. Any time would do that has enough runs before it.
        const SAMPLE_END: i64 = 4_102_444_800;

        let earlier_run = |time: &i64| Some(self.latest_due_time(time - 1, 0));
        let runs: Vec<i64> = std::iter::successors(earlier_run(&SAMPLE_END), earlier_run)
            .take_while(|time| *time > 0)
            .take(2 * limit + 1)
            .collect();

        let count_from = |(index, last): (usize, &i64)| {
            runs[index..].partition_point(|time| last - time < seconds)
        };
        runs.iter().enumerate().map(count_from).max().filter(|count| *count <= limit)
    }
}

impl FromStr for Schedule {
    /// Advice with an example.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.to_ascii_lowercase();
        let mut words: Vec<&str> = text.split_whitespace().collect();
        if let Some(calendar) = Calendar::parse(&words) {
            return Ok(Self::Calendar(calendar));
        }

        match words[..] {
            ["hourly"] => return Ok(Self::HOURLY),
            ["every", interval] => {
                let interval = parse_interval(interval)
                    .ok_or("use an interval that divides a day, as in `every 15m` or `every 6h`")?;
                return Ok(Self::Every { interval });
            }
            _ => {}
        }

        let time =
            words.pop_if(|word| word.contains(':')).map_or(Some(DEFAULT_TIME), parse_time_of_day);
        let time = time.ok_or("use a time from 00:00 to 23:59, as in `daily 02:30`")?;
        match words[..] {
            ["daily"] => Ok(Self::Daily { time }),
            ["weekly"] => Ok(Self::Weekly { weekday: DEFAULT_WEEKDAY, time }),
            ["weekly", day] => {
                Ok(Self::Weekly { weekday: parse_weekday(day).ok_or(EXAMPLES)?, time })
            }
            ["monthly"] => Ok(Self::Monthly { day: 1, time }),
            ["monthly", day] => match day.parse() {
                Ok(day @ 1..=28) => Ok(Self::Monthly { day, time }),
                _ => Err("use a day from 1 to 28, as in `monthly 15 02:30`"),
            },
            _ => Err(EXAMPLES),
        }
    }
}

fn parse_interval(text: &str) -> Option<i64> {
    let (count, unit) = [('m', MINUTE), ('h', HOUR)]
        .into_iter()
        .find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?, unit)))?;
    Some(i64::from(count.parse::<u16>().ok()?) * unit)
        .filter(|interval| DAY.checked_rem(*interval) == Some(0))
}

fn parse_time_of_day(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':').filter(|(_, minute)| minute.len() == 2)?;
    let hour = hour.parse::<u8>().ok()?;
    let minute = minute.parse::<u8>().ok()?;
    (hour < 24 && minute < 60).then(|| i64::from(hour) * HOUR + i64::from(minute) * MINUTE)
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clock = |time: i64| format!("{:02}:{:02}", time / HOUR, time % HOUR / MINUTE);
        match *self {
            Self::HOURLY => f.write_str("hourly"),
            Self::Every { interval } if interval % HOUR == 0 => {
                write!(f, "every {}h", interval / HOUR)
            }
            Self::Every { interval } => write!(f, "every {}m", interval / MINUTE),
            Self::Daily { time } => write!(f, "daily {}", clock(time)),
            Self::Weekly { weekday, time } => {
                write!(f, "weekly {:.3} {}", WEEKDAYS[usize::from(weekday)], clock(time))
            }
            Self::Monthly { day, time } => write!(f, "monthly {day} {}", clock(time)),
            Self::Calendar(calendar) => calendar.fmt(f),
        }
    }
}

impl TryFrom<String> for Schedule {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Schedule> for String {
    fn from(schedule: Schedule) -> Self {
        schedule.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_due_time_follows_the_local_calendar() {
        let seconds =
            |local: &str| format!("{local}+08:00").parse::<Timestamp>().unwrap().as_second();
        for (text, now, expected) in [
            ("hourly", "2027-01-01T00:19", "2026-12-31T23:20"),
            ("hourly", "2027-01-01T00:20", "2027-01-01T00:20"),
            ("every 15m", "2027-01-01T00:19", "2027-01-01T00:05"),
            ("every 6h", "2027-01-01T11:00", "2027-01-01T06:20"),
            ("daily", "2027-01-01T02:00", "2026-12-31T02:40"),
            ("weekly", "2027-01-01T02:00", "2026-12-27T02:40"),
            ("Weekly  Friday 1:00", "2027-01-01T02:00", "2027-01-01T01:00"),
            ("monthly", "2027-01-01T02:39", "2026-12-01T02:40"),
            ("monthly", "2027-01-01T02:40", "2027-01-01T02:40"),
            ("monthly 28 23:59", "2028-03-28T12:00", "2028-02-28T23:59"),
            ("*-*-* *:00,15", "2027-01-01T00:14", "2027-01-01T00:00"),
            ("*-*-* 02,14:30", "2027-01-01T02:29", "2026-12-31T14:30"),
            ("*-*-* 02,14:30", "2027-01-01T02:30", "2027-01-01T02:30"),
            ("mon,fri *-*-* 22:00", "2027-01-01T21:00", "2026-12-28T22:00"),
            ("*-01,07-01 02:40", "2027-01-01T02:00", "2026-07-01T02:40"),
            ("sun *-*-01,02,03,04,05,06,07 01:00", "2027-01-01T02:00", "2026-12-06T01:00"),
            ("fri *-02-13 00:00", "2037-01-01T00:00", "2032-02-13T00:00"),
        ] {
            let schedule: Schedule = text.parse().unwrap();
            assert_eq!(
                schedule.latest_due_time(seconds(now), 8 * HOUR),
                seconds(expected),
                "{text} at {now}"
            );
            assert_eq!(schedule.to_string().parse(), Ok(schedule));
        }
    }

    #[test]
    fn the_period_of_a_calendar_is_its_longest_gap() {
        for (text, expected) in [
            ("*-*-* *:00", HOUR),
            ("*-*-* 01,22:00", 21 * HOUR),
            ("*-*-* 09,17:00", 16 * HOUR),
            ("mon,tue,wed,thu,fri *-*-* 22:00", 3 * DAY),
            ("sun *-*-01,02,03,04,05,06,07 01:00", 5 * WEEK),
            ("*-01-01 00:00", 366 * DAY),
        ] {
            assert_eq!(text.parse::<Schedule>().unwrap().period(), expected, "{text}");
        }
    }

    #[test]
    fn the_runs_within_a_duration_are_counted_at_their_densest() {
        for (text, seconds, expected) in [
            ("hourly", WEEK, Some(168)),
            ("daily", WEEK, Some(7)),
            ("weekly", DAY, Some(1)),
            ("monthly", 365 * DAY, Some(12)),
            ("mon,tue,wed,thu,fri *-*-* 22:00", 3 * DAY, Some(3)),
            ("mon,tue,wed,thu,fri *-*-* 22:00", 2 * WEEK, Some(10)),
            ("every 1m", DAY, None),
        ] {
            let schedule: Schedule = text.parse().unwrap();
            assert_eq!(schedule.most_runs_within(seconds, 1000), expected, "{text}");
        }
    }

    #[test]
    fn a_wrong_schedule_gets_a_valid_example() {
        for text in [
            "",
            "20 * * * *",
            "every 0m",
            "every 7h",
            "every 5",
            "daily 24:00",
            "daily 2:5",
            "hourly 00:10",
            "weekly t",
            "monthly 31",
            "*-02-30 00:00",
            "*-*-* 24:00",
        ] {
            let advice = text.parse::<Schedule>().unwrap_err();
            assert!(
                advice.contains('`')
                    && advice
                        .split('`')
                        .skip(1)
                        .step_by(2)
                        .all(|example| example.parse::<Schedule>().is_ok()),
                "{text}"
            );
        }
    }
}
