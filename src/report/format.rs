//! Numbers and paragraphs for people.

/// Bytes in the binary unit that keeps the number short: `17.9 MiB`, `600 MiB`, `1.8 GiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut value = count as f64;
    let mut unit = 0;
    // 1023.95 would print as 1024.0
    while value >= 1023.95 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let exact = (value - value.round()).abs() < 0.05;
    let number = if unit == 0 || exact || value >= 100.0 { format!("{value:.0}") } else { format!("{value:.1}") };
    format!("{number} {}", UNITS[unit])
}

/// A number with its thousands grouped: `1,234,567`.
pub fn grouped(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

/// How many there are: `1 action`, `12 actions`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// A time span: `0:47`, `29:52`, `1:02:03`, `3d 04:00`.
pub fn duration(seconds: u64) -> String {
    let (days, hours, minutes, rest) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    match (days, hours) {
        (0, 0) => format!("{minutes}:{rest:02}"),
        (0, _) => format!("{hours}:{minutes:02}:{rest:02}"),
        _ => format!("{days}d {hours:02}:{minutes:02}"),
    }
}

/// A moment in the operator's time zone.
pub fn time(seconds: u64) -> String {
    let moment = i64::try_from(seconds).ok().and_then(|s| jiff::Timestamp::from_second(s).ok());
    moment.map_or_else(|| seconds.to_string(), |t| t.to_zoned(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string())
}

/// A share of a whole in percent without decimals; `-` of nothing.
pub fn percent(part: u64, whole: u64) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.0} %", part as f64 * 100.0 / whole as f64) }
}

/// Milliseconds as seconds: `17.2 s`.
pub fn seconds(milliseconds: u64) -> String {
    format!("{:.1} s", milliseconds as f64 / 1000.0)
}

/// Text from elsewhere made fit for a terminal: control characters become `?`.
pub fn clean(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Several lines from elsewhere made fit for a terminal: control characters but line breaks and tabs become `?`.
pub fn clean_lines(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && !"\n\t".contains(c) { '?' } else { c }).collect()
}

/// As [`clean_lines`], but colours stay (`ESC [ … m`): for texts that mfsctl has painted.
pub fn talk(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let mut out = clean_lines(parts.next().unwrap_or_default());
    for part in parts {
        let rest = part.strip_prefix('[').map(|p| p.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';'));
        out.push(if rest.is_some_and(|r| r.starts_with('m')) { '\u{1b}' } else { '?' });
        out.push_str(&clean_lines(part));
    }
    out
}

/// A paragraph broken at spaces into lines of at most `width` characters, the first one begun with `first`,
/// the others indented by as much. Words longer than a line stay whole.
pub fn wrap(first: &str, text: &str, width: usize) -> String {
    let indent = " ".repeat(first.chars().count());
    let mut out = String::new();
    let mut line = first.to_owned();
    let mut empty = true;
    for word in words(text, width.saturating_sub(indent.len())) {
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

/// What a line may break between. A command in backquotes is one word where a line has `room` for it: copied from two lines,
/// a shell takes it for two commands.
fn words(text: &str, room: usize) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut quoted: Vec<&str> = Vec::new();
    for word in text.split_whitespace() {
        let (inside, turns) = (!quoted.is_empty(), word.matches('`').count() % 2 == 1);
        quoted.push(word);
        if inside == turns {
            let whole = quoted.join(" ");
            if whole.chars().count() <= room {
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
    fn sizes() {
        assert_eq!([0, 1023, 1024, 18_841_600, 18_700_000].map(bytes), ["0 B", "1023 B", "1 KiB", "18 MiB", "17.8 MiB"]);
        assert_eq!([629_145_600, 1_887_436_800, (1 << 40) - 1, u64::MAX].map(bytes), ["600 MiB", "1.8 GiB", "1 TiB", "16 EiB"]);
    }

    #[test]
    fn numbers_and_times() {
        assert_eq!([0, 999, 1000, 10_413, 1_234_567].map(grouped), ["0", "999", "1,000", "10,413", "1,234,567"]);
        assert_eq!([0, 47, 1792, 3723, 273_600].map(duration), ["0:00", "0:47", "29:52", "1:02:03", "3d 04:00"]);
        assert_eq!([percent(1, 3), percent(0, 0)], ["33 %", "-"]);
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(clean("/mnt/\u{1b}[2Jä\n"), "/mnt/?[2Jä?");
        assert_eq!(clean_lines("a\n\tb\r\u{1b}[31m"), "a\n\tb??[31m");
        assert_eq!(talk("\u{1b}[1;31mred\u{1b}[0m \u{1b}[2J\u{1b}]0;x\u{7}\n"), "\u{1b}[1;31mred\u{1b}[0m ?[2J?]0;x?\n");
    }

    #[test]
    fn paragraphs() {
        assert_eq!(wrap("- ", "one two three four", 10), "- one two\n  three\n  four\n");
        assert_eq!(wrap("- ", "", 10), "-\n");
        assert_eq!(wrap("- ", "a-very-long-word b", 5), "- a-very-long-word\n  b\n");
    }

    #[test]
    fn a_command_stays_on_one_line_that_has_room_for_it() {
        let text = "first run (`mfsctl client mount node8`) there";
        assert_eq!(wrap("  fix: ", text, 42), "  fix: first run\n       (`mfsctl client mount node8`) there\n");
        assert_eq!(wrap("", "run `one two three` now", 8), "run `one\ntwo\nthree`\nnow\n");
        assert_eq!(wrap("", "a` name with one", 10), "a` name\nwith one\n");
    }
}
