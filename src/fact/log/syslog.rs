//! Parses the lines of a syslog file: `Nov 24 19:51:41 host name[pid]: message`, or rsyslog's newer
//! form with an ISO 8601 time. The entry point is [`SyslogParser`].

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};

use super::NodeLogLine;

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// A line that is further ahead of the node's clock than this belongs to the previous year.
const MAX_FUTURE_SECS: i64 = 86_400;

/// A parser for syslog lines. It holds the node's time zone and year, which the traditional
/// timestamp omits.
#[derive(Debug, Clone)]
pub(super) struct SyslogParser {
    zone: TimeZone,
    year: i16,
    now: i64,
}

impl SyslogParser {
    /// Creates a parser from `date`'s `%z`, its `%Y` optionally followed by the zone's POSIX rules,
    /// and the node's clock in seconds since 1970. Returns `None` if the offset or the year is
    /// malformed.
    pub(super) fn new(zone: &str, year: &str, now: f64) -> Option<Self> {
        let (year, rules) = year.trim().split_once(' ').unwrap_or((year, ""));
        let (sign, digits) = zone.split_at_checked(1)?;
        let (hours, minutes) = digits.split_at_checked(2)?;
        let seconds = hours.parse::<i32>().ok()? * 3600 + minutes.parse::<i32>().ok()? * 60;
        let offset = Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()?;

        // With the zone's rules, lines from before a daylight saving change get the offset of their
        // time. Some countries change the offset outside any rule, so the rules must match the
        // current one.
        let matches_offset = |rules: &TimeZone| {
            Timestamp::from_second(now as i64).is_ok_and(|now| rules.to_offset(now) == offset)
        };
        let zone = TimeZone::posix(rules)
            .ok()
            .filter(matches_offset)
            .unwrap_or_else(|| TimeZone::fixed(offset));
        Some(Self { zone, year: year.trim().parse().ok()?, now: now as i64 })
    }

    /// Parses one syslog line. Returns `None` if it is malformed.
    pub(super) fn parse_line(&self, text: &str) -> Option<NodeLogLine> {
        let first = text.split(' ').next()?;
        let (time, rest) = match first.parse::<Timestamp>() {
            Ok(time) => (time.as_microsecond(), text.get(first.len() + 1..)?),
            Err(_) => self.parse_traditional_timestamp(text)?,
        };
        let (_host, rest) = rest.split_once(' ')?;
        let (tag, message) =
            rest.split_once(": ").or_else(|| rest.strip_suffix(':').map(|tag| (tag, "")))?;
        let (name, pid) = match tag.split_once('[') {
            Some((name, pid)) => (name, pid.trim_end_matches(']').parse().ok()),
            None => (tag, None),
        };
        let name = name.to_owned();
        Some(NodeLogLine {
            time,
            name,
            unit: None,
            pid,
            priority: None,
            message: message.to_owned(),
            cursor: None,
            is_from_stream: false,
        })
    }

    /// Parses a leading `Nov 24 19:51:41` into microseconds since 1970, and returns them with the
    /// rest of the line.
    fn parse_traditional_timestamp<'t>(&self, text: &'t str) -> Option<(i64, &'t str)> {
        let (stamp, rest) = text.split_at_checked(15)?;
        let month = MONTHS.iter().position(|m| stamp.starts_with(m))?;
        let day = stamp.get(4..6)?.trim().parse().ok()?;
        let number = |from: usize| stamp.get(from..from + 2).and_then(|n| n.parse::<i8>().ok());
        let hour = number(7)?;
        let minute = number(10)?;
        let second = number(13)?;
        let in_year = |year: i16| {
            let time =
                DateTime::new(year, i8::try_from(month + 1).ok()?, day, hour, minute, second, 0)
                    .ok()?;
            // When clocks are set back, one hour occurs twice. Choose the second occurrence once it
            // has been reached.
            let either = self.zone.to_ambiguous_timestamp(time);
            let later = either.later().ok()?;
            Some(
                if later.as_second() <= self.now + 60 { later } else { either.earlier().ok()? }
                    .as_microsecond(),
            )
        };
        let time = in_year(self.year)
            .filter(|t| t / 1_000_000 <= self.now + MAX_FUTURE_SECS)
            .or_else(|| in_year(self.year - 1))?;
        Some((time, rest.strip_prefix(' ')?))
    }
}
