//! Times of day, for schedules and for points in time. The entry point is [`parse_clock_time`].

use jiff::civil::Time;

/// Parses a lower-case time of day: `19:30`, `9:30:15`, `2am`, `2:30 pm`, `noon` or `midnight`.
pub fn parse_clock_time(text: &str) -> Option<Time> {
    let text = match text {
        "noon" => "12:00",
        "midnight" => "0:00",
        other => other,
    };
    let (digits, suffix) = text.split_at(text.find(['a', 'p']).unwrap_or(text.len()));

    let mut fields = digits.trim_end().split(':');
    let hour = parse_digits(fields.next()?, 1)?;
    let minute = fields.next().map_or(Some(0), |field| parse_digits(field, 2))?;
    let second = fields.next().map_or(Some(0), |field| parse_digits(field, 2))?;

    let hour = match (suffix, hour) {
        ("", _) if digits.contains(':') => hour,
        ("am" | "a.m.", 1..=12) => hour % 12,
        ("pm" | "p.m.", 1..=12) => hour % 12 + 12,
        _ => return None,
    };
    Time::new(hour, minute, second, 0).ok().filter(|_| fields.next().is_none())
}

/// Parses a number of at least `least_digits` and at most two digits.
fn parse_digits(text: &str, least_digits: usize) -> Option<i8> {
    let is_valid =
        (least_digits..=2).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit());
    text.parse().ok().filter(|_| is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_day_are_parsed() {
        for (text, expected) in [
            ("19:30", "19:30:00"),
            ("9:30:15", "09:30:15"),
            ("2am", "02:00:00"),
            ("2:30 pm", "14:30:00"),
            ("12am", "00:00:00"),
            ("12 p.m.", "12:00:00"),
            ("noon", "12:00:00"),
            ("midnight", "00:00:00"),
        ] {
            assert_eq!(parse_clock_time(text).unwrap().to_string(), expected, "{text}");
        }

        for text in ["", "9", "9:5", "24:00", "13pm", "0am", "+9:30", "1:00:00:00", "2 apples"] {
            assert_eq!(parse_clock_time(text), None, "{text}");
        }
    }
}
