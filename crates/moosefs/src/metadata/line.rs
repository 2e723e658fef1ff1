//! Parses one changelog line: `ID: EPOCH|OPERATION(…)`, followed by `:RESULT` for some operations.
//! The entry point is [`ChangelogLine::parse`].

/// The length of the longest accepted line, without its newline: a change id plus the most that
/// mfsmaster writes after it (changelog.c, `MAXLOGLINESIZE`).
pub const MAX_LINE_LENGTH: usize = MAX_DIGITS + 2 + 199_999;
/// The maximum number of digits in a number. No master reaches that value, and sums of such numbers
/// do not overflow.
const MAX_DIGITS: usize = 15;

/// A complete, well-formed changelog line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangelogLine<'a> {
    pub id: u64,
    /// The time of the change, in seconds since 1970.
    pub time: u64,
    pub operation: &'a str,
    /// The bytes between the first and the last parenthesis.
    pub arguments: &'a [u8],
}

impl<'a> ChangelogLine<'a> {
    /// Parses a line without its newline.
    ///
    /// Returns `None` if the line is torn: it has another format, contains the control byte 0 or 1,
    /// or contains the start of a second line. File names are escaped, so the start of a line
    /// cannot occur in them.
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        LineOffsets::parse(line)?.into_line(line)
    }
}

/// A parsed line that does not borrow its text: the id, the time, and the offsets of the
/// operation's name and of its parentheses.
pub(super) struct LineOffsets {
    id: u64,
    time: u64,
    name_start: usize,
    open_paren: usize,
    close_paren: usize,
}

impl LineOffsets {
    /// Validates a line and locates its parts, or returns `None` if the line is torn. It takes a
    /// single pass, because clients wait while millions of lines are read.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let (id, rest) = split_number(line).filter(|_| line.len() <= MAX_LINE_LENGTH)?;
        let (time, rest) = split_number(rest.strip_prefix(b": ")?)?;
        let rest = rest.strip_prefix(b"|")?;
        let name = line.len() - rest.len();
        let open = name + operation_name_length(rest)?;
        let mut close = None;
        for (at, byte) in line.get(open..)?.iter().enumerate() {
            match byte {
                0 | 1 => return None,
                b')' => close = Some(open + at),
                b' ' if starts_second_line(line, open + at) => return None,
                _ => {}
            }
        }
        Some(Self { id, time, name_start: name, open_paren: open, close_paren: close? })
    }

    /// Builds the [`ChangelogLine`] from these offsets and the text in which they were found.
    pub(super) fn into_line(self, line: &[u8]) -> Option<ChangelogLine<'_>> {
        let operation = std::str::from_utf8(line.get(self.name_start..self.open_paren)?).ok()?;
        Some(ChangelogLine {
            id: self.id,
            time: self.time,
            operation,
            arguments: line.get(self.open_paren + 1..self.close_paren)?,
        })
    }
}

impl ChangelogLine<'_> {
    /// Returns the part of this line's `text` that is identical in all copies of the same history.
    ///
    /// For most operations that is the whole text. Some changes may be corrected or dropped when
    /// mfsmaster is started, on the volume only (see `is_same_change` in the node program). For
    /// those it is only the id and the time, or nothing if the correction changes the time as well.
    pub fn comparable_part<'t>(&self, text: &'t [u8]) -> &'t [u8] {
        let head = text.split_inclusive(|byte| *byte == b'|').next().unwrap_or_default();
        match self.operation {
            // A damaged chunk: version 0.
            "CHUNKADD" if self.arguments.split(|byte| *byte == b',').nth(1) == Some(&b"0"[..]) => {
                &[]
            }
            "ACCESS" | "ARCHCHG" | "AUTOARCH" | "CHUNKADD" | "CHUNKDEL" | "REPAIR"
            | "SETFILECHUNK" | "SNAPSHOT" => head,
            "FLOCK" | "POSIXLOCK" | "RELEASE" | "SESDEL" | "UNLOCK" => head,
            _ => text,
        }
    }
}

/// Splits a leading decimal number of 1 to 15 digits from `text`, and returns its value and the
/// remainder.
fn split_number(text: &[u8]) -> Option<(u64, &[u8])> {
    let digits = text.iter().take(MAX_DIGITS + 1).take_while(|b| b.is_ascii_digit());
    let (count, sum) =
        digits.fold((0, 0), |(count, sum), digit| (count + 1, sum * 10 + u64::from(digit - b'0')));
    (1..=MAX_DIGITS).contains(&count).then_some((sum, text.get(count..)?))
}

/// Returns the length of the operation name at the start of `text`, or `None` if there is no name
/// or no `(` follows it.
fn operation_name_length(text: &[u8]) -> Option<usize> {
    let length = text
        .iter()
        .take_while(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || **b == b'_')
        .count();
    (length > 0 && text.get(length) == Some(&b'(')).then_some(length)
}

/// Returns whether the space at `space_offset` belongs to a line prefix (`ID: EPOCH|OPERATION(`),
/// which means that a second line starts inside this one.
fn starts_second_line(line: &[u8], space_offset: usize) -> bool {
    let Some(([.., digit, b':'], [_, rest @ ..])) = line.split_at_checked(space_offset) else {
        return false;
    };
    let digits = rest.iter().take_while(|b| b.is_ascii_digit()).count();
    digit.is_ascii_digit()
        && digits > 0
        && rest
            .get(digits..)
            .and_then(|rest| operation_name_length(rest.strip_prefix(b"|")?))
            .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_split_into_its_fields() {
        let line =
            ChangelogLine::parse(b"125: 1795342930|CREATE(1,after,2,511,18,0,0,0):30").unwrap();
        assert_eq!((line.id, line.time, line.operation), (125, 1_795_342_930, "CREATE"));
        assert_eq!(line.arguments, b"1,after,2,511,18,0,0,0");
        assert_eq!(ChangelogLine::parse(b"1: 2|SETMETAID(77)").unwrap().arguments, b"77");
        assert_eq!(ChangelogLine::parse(b"1: 2|A(f(x))").unwrap().arguments, b"f(x)");
    }

    #[test]
    fn torn_lines_are_rejected() {
        for torn in [
            &b""[..],
            b"203: 17953424",
            b"203: 1795342444|CRE\0\0",
            b"203: 1795342444|WRITE(1,\0\0)",
            b"203: 1795342444|WRI203: 1795342444|WRITE(1)",
            b"203: 1795342444|WRITE(1,204: 1795342444|WRITE(1)",
            b"203:1795342444|WRITE(1)",
            b"1234567890123456: 1|A()",
            b"-1: 1|A()",
            b"1: 1|()",
            b"1: 1|write()",
        ] {
            assert_eq!(ChangelogLine::parse(torn), None, "{}", String::from_utf8_lossy(torn));
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_can_be_read(
            bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..80),
        ) {
            let _ = ChangelogLine::parse(&bytes);
        }

        /// Compares the parser with a regular expression for the format, on inputs that nearly form
        /// a valid line.
        #[test]
        fn only_complete_lines_are_accepted(
            head in "([0-9]{1,16}: [0-9]{1,2}\\|A\\()?",
            rest in "(7|: |:| |\\||A|a|\\(|\\)|\\x00|\\x01|7: 7\\|A\\(){0,8}",
        ) {
            let is = |form: &str, text: &str| regex::Regex::new(form).unwrap().is_match(text);
            let line = head + &rest;
            let behind = line.split_once('(').map_or("", |(_, behind)| behind);
            let whole = is(r"^[0-9]{1,15}: [0-9]{1,15}\|[A-Z0-9_]+\(.*\)", &line)
                && !is(r"[\x00\x01]|[0-9]: [0-9]+\|[A-Z0-9_]+\(", behind);
            proptest::prop_assert_eq!(ChangelogLine::parse(line.as_bytes()).is_some(), whole);
        }

        #[test]
        fn formatted_line_round_trips(
            id in 1_u64..1_000_000_000_000_000,
            time in 0_u64..5_000_000_000,
            name in "[A-Z0-9_]{1,12}",
            args in "[a-z0-9,%/]{0,30}",
        ) {
            let text = format!("{id}: {time}|{name}({args}):7");
            let line = ChangelogLine::parse(text.as_bytes()).unwrap();
            proptest::prop_assert_eq!(
                (line.id, line.time, line.operation, line.arguments),
                (id, time, name.as_str(), args.as_bytes())
            );
        }
    }
}
