//! Formats numbers, times and paragraphs for the terminal, and sanitizes untrusted text. Start with
//! [`sanitize_line`] and [`wrap_paragraph`].

pub use crate::fact::format_duration;

/// Formats a size in the binary unit that keeps the number short: `17.9 MiB`, `600 MiB`, `1.8 GiB`.
pub fn format_bytes(count: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut value = count as f64;
    let mut unit = 0;
    // 1023.95 would print as 1024.0
    while value >= 1023.95 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let exact = (value - value.round()).abs() < 0.05;
    let number = if unit == 0 || exact || value >= 100.0 {
        format!("{value:.0}")
    } else {
        format!("{value:.1}")
    };
    format!("{number} {}", UNITS[unit])
}

/// Formats a number with thousands separators: `1,234,567`.
pub fn format_number(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

/// Formats a Unix time as date and time in the operator's time zone.
pub fn format_local_time(unix_seconds: u64) -> String {
    let moment =
        i64::try_from(unix_seconds).ok().and_then(|s| jiff::Timestamp::from_second(s).ok());
    moment.map_or_else(
        || unix_seconds.to_string(),
        |t| {
            t.to_zoned_datetime(jiff::tz::TimeZone::system())
                .strftime("%Y-%m-%d %H:%M:%S %Z")
                .to_string()
        },
    )
}

/// Formats `part` as a percentage of `whole`, without decimals. Returns `-` if `whole` is 0.
pub fn format_percent(part: u64, whole: u64) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.0} %", part as f64 * 100.0 / whole as f64) }
}

/// Formats milliseconds as seconds with one decimal: `17.2 s`.
pub fn format_ms_as_seconds(milliseconds: u64) -> String {
    format!("{:.1} s", milliseconds as f64 / 1000.0)
}

/// Makes untrusted text safe for a terminal by replacing all control characters, including line
/// breaks, with `?`.
pub fn sanitize_line(text: &str) -> String {
    text.chars().map(|c| if remote::shell::is_display_control(c) { '?' } else { c }).collect()
}

/// Makes untrusted text of several lines safe for a terminal by replacing all control characters
/// except newlines and tabs with `?`.
pub fn sanitize_lines(text: &str) -> String {
    text.chars()
        .map(|c| if remote::shell::is_display_control(c) && !"\n\t".contains(c) { '?' } else { c })
        .collect()
}

/// Sanitizes text like [`sanitize_lines`], but keeps colour sequences (`ESC [ … m`). It is meant
/// for text that mfsctl has coloured itself.
pub fn sanitize_keeping_colors(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let mut out = sanitize_lines(parts.next().unwrap_or_default());
    for part in parts {
        let rest = part
            .strip_prefix('[')
            .map(|p| p.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';'));
        out.push(if rest.is_some_and(|r| r.starts_with('m')) { '\u{1b}' } else { '?' });
        out.push_str(&sanitize_lines(part));
    }
    out
}

/// Wraps `text` at spaces into lines of at most `width` characters. The first line begins with
/// `prefix`, and the others are indented by its length. Words longer than a line are not split.
pub fn wrap_paragraph(prefix: &str, text: &str, width: usize) -> String {
    let indent = " ".repeat(prefix.chars().count());
    let mut out = String::new();
    let mut line = prefix.to_owned();
    let mut empty = true;
    for word in split_for_wrapping(text, width.saturating_sub(indent.len())) {
        if !empty && line.chars().count() + 1 + word.chars().count() > width {
            out.push_str(line.trim_end());
            out.push('\n');
            line.clone_from(&indent);
            empty = true;
        }
        if !empty {
            line.push(' ');
        }
        line.push_str(&word);
        empty = false;
    }

    out.push_str(line.trim_end());
    out.push('\n');
    out
}

/// Splits `text` into the pieces between which a line may break: words, and whole commands in
/// backquotes that fit into `line_width`.
///
/// A command is kept together because a shell takes one that is copied from two lines for two
/// commands.
fn split_for_wrapping(text: &str, line_width: usize) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut quoted: Vec<&str> = Vec::new();
    for word in text.split_whitespace() {
        let inside = !quoted.is_empty();
        let toggles_quote = word.matches('`').count() % 2 == 1;
        quoted.push(word);
        if inside == toggles_quote {
            let whole = quoted.join(" ");
            if whole.chars().count() <= line_width {
                words.push(whole);
            } else {
                words.extend(quoted.iter().copied().map(str::to_owned));
            }
            quoted.clear();
        }
    }

    words.extend(quoted.into_iter().map(str::to_owned));
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_use_binary_units() {
        assert_eq!(
            [0, 1023, 1024, 18_841_600, 18_700_000].map(format_bytes),
            ["0 B", "1023 B", "1 KiB", "18 MiB", "17.8 MiB"]
        );
        assert_eq!(
            [629_145_600, 1_887_436_800, (1 << 40) - 1, u64::MAX].map(format_bytes),
            ["600 MiB", "1.8 GiB", "1 TiB", "16 EiB"]
        );
    }

    #[test]
    fn numbers_durations_and_percentages_are_formatted() {
        assert_eq!(
            [0, 999, 1000, 10_413, 1_234_567].map(format_number),
            ["0", "999", "1,000", "10,413", "1,234,567"]
        );
        assert_eq!(
            [0, 47, 64, 1792, 3723, 273_600].map(format_duration),
            ["0 s", "47 s", "1 min 4 s", "29 min", "1 h 2 min", "3 d 4 h"]
        );
        assert_eq!([format_percent(1, 3), format_percent(0, 0)], ["33 %", "-"]);
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(sanitize_line("/mnt/\u{1b}[2Jä\n"), "/mnt/?[2Jä?");
        assert_eq!(sanitize_lines("a\n\tb\r\u{1b}[31m"), "a\n\tb??[31m");
        assert_eq!(
            sanitize_keeping_colors("\u{1b}[1;31mred\u{1b}[0m \u{1b}[2J\u{1b}]0;x\u{7}\n"),
            "\u{1b}[1;31mred\u{1b}[0m ?[2J?]0;x?\n"
        );
    }

    #[test]
    fn paragraphs_wrap_with_hanging_indent() {
        assert_eq!(wrap_paragraph("- ", "one two three four", 10), "- one two\n  three\n  four\n");
        assert_eq!(wrap_paragraph("- ", "", 10), "-\n");
        assert_eq!(wrap_paragraph("- ", "a-very-long-word b", 5), "- a-very-long-word\n  b\n");
    }

    #[test]
    fn quoted_command_is_not_split_if_it_fits_on_a_line() {
        let text = "first run (`mfsctl client mount node8`) there";
        assert_eq!(
            wrap_paragraph("  fix: ", text, 42),
            "  fix: first run\n       (`mfsctl client mount node8`) there\n"
        );
        assert_eq!(
            wrap_paragraph("", "run `one two three` now", 8),
            "run `one\ntwo\nthree`\nnow\n"
        );
        assert_eq!(wrap_paragraph("", "a` name with one", 10), "a` name\nwith one\n");
    }

    #[test]
    fn text_cannot_change_the_direction_of_writing() {
        assert_eq!(
            [sanitize_line("a\u{202e}b\u{2066}"), sanitize_lines("שלום\u{202e}\n")],
            ["a?b?", "שלום?\n"]
        );
    }
}
