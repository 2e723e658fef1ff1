//! Parses and formats durations and sizes with units. Start with [`parse_duration`] and
//! [`parse_size`].

use std::time::Duration;

/// Parses a duration such as `30s`, `500ms`, `1m30s` or `2h`. Each unit may occur once, and larger
/// units come first.
pub fn parse_duration(text: &str) -> Option<Duration> {
    const UNITS: [(&str, u64); 4] = [("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
    let mut rest = text;
    let mut total = 0u64;
    let mut next = 0;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = rest[..digits].parse().ok()?;
        let after = &rest[digits..];
        let end = after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len());
        let (index, (_, scale)) =
            UNITS.iter().enumerate().find(|(i, (unit, _))| *i >= next && *unit == &after[..end])?;
        total = total.checked_add(number.checked_mul(*scale)?)?;
        next = index + 1;
        rest = &after[end..];
    }
    (!text.is_empty()).then(|| Duration::from_millis(total))
}

/// Formats a duration in the notation that [`parse_duration`] accepts, such as `1m30s`.
pub fn format_compact_duration(value: Duration) -> String {
    let ms = value.as_millis();
    let parts =
        [(ms / 3_600_000, "h"), (ms / 60_000 % 60, "m"), (ms / 1000 % 60, "s"), (ms % 1000, "ms")];
    let text: String =
        parts.iter().filter(|(n, _)| *n > 0).map(|(n, unit)| format!("{n}{unit}")).collect();
    if text.is_empty() { "0s".to_owned() } else { text }
}

/// The longest trash time. The master stores hours in 16 bits, so a longer time would wrap around
/// to a short one.
pub const MAX_TRASHTIME_SECS: u32 = 65_535 * 3600;

/// Parses a trash time such as `3600`, `90m`, `36h`, `7d` or `2w` into seconds.
pub fn parse_trashtime(text: &str) -> Option<u32> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let scale: u32 = match &text[digits.len()..] {
        "" | "s" => 1,
        "m" => 60,
        "h" => 3600,
        "d" => 86_400,
        "w" => 604_800,
        _ => return None,
    };
    digits
        .bytes()
        .all(|b| b.is_ascii_digit())
        .then(|| digits.parse::<u32>().ok()?.checked_mul(scale))
        .flatten()
}

/// Returns whether a trash time is a plain number that is probably not meant as seconds, such as
/// `7` for a week. Below one hour, only 0 and whole minutes from ten upwards are plausible as
/// seconds.
pub fn is_missing_time_unit(text: &str) -> bool {
    let is_implausible = |seconds: u32| {
        (1..3600).contains(&seconds) && (seconds < 600 || !seconds.is_multiple_of(60))
    };
    text.bytes().all(|b| b.is_ascii_digit()) && parse_trashtime(text).is_some_and(is_implausible)
}

/// Returns a warning and its advice for a trash time such as `6m`. MooseFS counts whole hours, so
/// few minutes are probably meant as months.
pub fn describe_minutes_meant_as_months(text: &str) -> Option<(String, String)> {
    let count: u32 =
        text.strip_suffix('m')?.parse().ok().filter(|count| (1..30).contains(count))?;
    let warning = format!(
        "trash time {text} is {count} minutes, and MooseFS keeps deleted files for an hour"
    );
    Some((warning, format!("write {}d for {count} months, or 1h", count * 30)))
}

/// The smallest number without a unit that is accepted as bytes. A smaller one probably lacks its
/// unit, such as `60` for `60GiB`.
pub const MIN_UNITLESS_BYTES: u64 = 64 << 20;

/// Parses a positive size such as `20GiB`, `100M` or `64424509440` into bytes. K, M, G and T, with
/// or without `iB`, are powers of 1024, as in LVM.
pub fn parse_size(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let number: u64 = text[..end].parse().ok()?;
    let shift = match text[end..].trim_start() {
        "" if number >= MIN_UNITLESS_BYTES => 0,
        "B" => 0,
        "K" | "KiB" => 10,
        "M" | "MiB" => 20,
        "G" | "GiB" => 30,
        "T" | "TiB" => 40,
        _ => return None,
    };
    number.checked_mul(1 << shift).filter(|bytes| *bytes > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_and_formatted() {
        assert_eq!(parse_duration("30s"), Some(Duration::from_secs(30)));
        assert_eq!(parse_duration("1m30s"), Some(Duration::from_secs(90)));
        assert_eq!(parse_duration("500ms"), Some(Duration::from_millis(500)));
        for wrong in [
            "",
            "30",
            "s",
            "30x",
            "1s1m",
            "1s1s",
            "-1s",
            "1.5s",
            "99999999999999999999h",
            "9999999999999999h",
            "1 s",
            "1é",
        ] {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }

        for text in ["30s", "1m30s", "2h", "500ms", "0s"] {
            assert_eq!(parse_duration(text).map(format_compact_duration).as_deref(), Some(text));
        }
    }

    #[test]
    fn trash_times_are_parsed() {
        for (text, seconds) in [
            ("0", 0),
            ("3600", 3600),
            ("90m", 5400),
            ("36h", 129_600),
            ("7d", 604_800),
            ("2w", 1_209_600),
        ] {
            assert_eq!(parse_trashtime(text), Some(seconds), "{text}");
        }
        for wrong in ["", "h", "1.5h", "1h30m", "-1", "+1", "9999999w", "1y", "1é"] {
            assert_eq!(parse_trashtime(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn times_that_lack_their_unit() {
        assert!(["7", "30", "60", "180", "3599"].into_iter().all(is_missing_time_unit));
        assert!(
            !["0", "600", "3600", "86400", "7s", "7d", "", "x"]
                .into_iter()
                .any(is_missing_time_unit)
        );
    }

    #[test]
    fn sizes_are_parsed() {
        assert_eq!(parse_size("20GiB"), Some(20 << 30));
        assert_eq!(parse_size("100M"), Some(100 << 20));
        assert_eq!(parse_size("512 MiB"), Some(512 << 20));
        assert_eq!(parse_size("64424509440"), Some(60 << 30));
        for wrong in
            ["", "G", "-1G", "1GB", "1.5G", "0", "60", "4096", "67108863", "99999999T", "1é"]
        {
            assert_eq!(parse_size(wrong), None, "{wrong}");
        }
    }
}
