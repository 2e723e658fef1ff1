//! Parses the `KEY = value` files of MooseFS's daemons, as `cfg_reload` in mfscommon/cfg.c does. The
//! entry point is [`read_setting`].

const BLANKS: [char; 2] = [' ', '\t'];

/// A line that assigns a value to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettingLine<'a> {
    pub key: &'a str,
    /// The text that the daemon stores. It includes a comment, unless a tab precedes that.
    pub text: &'a str,
}

impl<'a> SettingLine<'a> {
    /// Parses a line. Returns `None` for one that the daemon ignores: the text ends at a tab or at a
    /// character that is not ASCII, and only a comment may follow.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (key, rest) = line.split_once('=')?;
        let key = key.trim_matches(BLANKS);
        let rest = rest.trim_start_matches(BLANKS);
        let end = rest.find(|c: char| !(' '..='~').contains(&c)).unwrap_or(rest.len());
        let (text, remainder) = rest.split_at(end);

        let remainder = remainder.trim_start_matches(BLANKS);
        let is_valid = !key.is_empty()
            && !key.starts_with('#')
            && key.chars().all(|c| c.is_ascii_graphic())
            && (remainder.is_empty() || remainder.starts_with(['#', '\r', '\n']));
        is_valid.then_some(Self { key, text: text.trim_end() })
    }

    /// Returns the value as the daemon uses it. A number ends before a comment, because `strtol`
    /// stops there. Any other value includes the comment.
    pub fn value(self) -> &'a str {
        let before_comment = self.text.split('#').next().unwrap_or_default().trim_end();
        let is_number = self.key != "AUTH_CODE" && before_comment.parse::<f64>().is_ok();
        if is_number { before_comment } else { self.text }
    }
}

/// Returns the value of `key` in the text of a configuration file. The last valid line counts.
pub fn read_setting<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines()
        .filter_map(SettingLine::parse)
        .rfind(|line| line.key == key)
        .map(SettingLine::value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_ends_a_number_but_is_part_of_a_string() {
        for (line, value) in [
            ("CHANGELOG_SAVE_MODE = 2 # note", "2"),
            ("NICE_LEVEL=-19#note", "-19"),
            ("DATA_PATH = /data/my files  ", "/data/my files"),
            ("DATA_PATH = /data # note", "/data # note"),
            ("DATA_PATH = /data\t# note", "/data"),
            ("AUTH_CODE = 1234 # note", "1234 # note"),
            ("WORKING_USER = #12", "#12"),
            (" \tLABELS\t=\tA\r", "A"),
            ("LABELS =", ""),
        ] {
            assert_eq!(SettingLine::parse(line).map(SettingLine::value), Some(value), "{line}");
        }
    }

    #[test]
    fn the_last_line_that_the_daemon_accepts_counts() {
        let text = "KEY = 1\nKEY = 2\r\n# KEY = 3\n #KEY = 4\nKEY = 5\t6\nKEY = é\nKEYS = 7\n";

        assert_eq!(read_setting(text, "KEY"), Some("2"));
        assert_eq!(read_setting(text, "OTHER"), None);
    }
}
