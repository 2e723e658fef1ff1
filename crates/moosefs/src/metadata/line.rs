//! One line of a changelog: `ID: EPOCH|OPERATION(…)` and, for some operations, `:RESULT`.

/// Longest line taken, without its newline: a number, and what mfsmaster writes at most after it (changelog.c, `MAXLOGLINESIZE`).
pub const LINE_LIMIT: usize = DIGITS + 2 + 199_999;
/// Most digits of a number: no master gets that far, and sums of them do not overflow.
const DIGITS: usize = 15;

/// A line that a master finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line<'a> {
    pub id: u64,
    /// When, seconds since 1970.
    pub time: u64,
    pub operation: &'a str,
    /// What stands between the first and the last parenthesis.
    pub arguments: &'a [u8],
}

impl<'a> Line<'a> {
    /// Reads a line without its newline. `None` when it is torn: another form, control bytes 0 or 1, or a second
    /// line begun within it (names are escaped, so the form cannot occur in them).
    pub fn read(line: &'a [u8]) -> Option<Self> {
        Parts::of(line)?.of_text(line)
    }
}

/// A line without its text: where the name of its operation begins, and where its parentheses are.
pub(super) struct Parts {
    id: u64,
    time: u64,
    name: usize,
    open: usize,
    close: usize,
}

impl Parts {
    /// In one pass: clients wait while millions of lines are read.
    pub(super) fn of(line: &[u8]) -> Option<Self> {
        let (id, rest) = number(line).filter(|_| line.len() <= LINE_LIMIT)?;
        let (time, rest) = number(rest.strip_prefix(b": ")?)?;
        let rest = rest.strip_prefix(b"|")?;
        let name = line.len() - rest.len();
        let open = name + name_length(rest)?;
        let mut close = None;
        for (at, byte) in line.get(open..)?.iter().enumerate() {
            match byte {
                0 | 1 => return None,
                b')' => close = Some(open + at),
                b' ' if begins_another(line, open + at) => return None,
                _ => {}
            }
        }
        Some(Self { id, time, name, open, close: close? })
    }

    pub(super) fn of_text(self, line: &[u8]) -> Option<Line<'_>> {
        let operation = std::str::from_utf8(line.get(self.name..self.open)?).ok()?;
        Some(Line { id: self.id, time: self.time, operation, arguments: line.get(self.open + 1..self.close)? })
    }
}

impl Line<'_> {
    /// What of its text copies of one history have in common: number and time of a change that a start may correct or leave out, on the
    /// volume alone (`same_change` in `metadata/correct.rs` of the program for the nodes), and where that changes the time, nothing.
    pub fn common<'t>(&self, text: &'t [u8]) -> &'t [u8] {
        let head = text.split_inclusive(|byte| *byte == b'|').next().unwrap_or_default();
        match self.operation {
            // A damaged chunk: version 0.
            "CHUNKADD" if self.arguments.split(|byte| *byte == b',').nth(1) == Some(&b"0"[..]) => &[],
            "ACCESS" | "ARCHCHG" | "AUTOARCH" | "CHUNKADD" | "CHUNKDEL" | "REPAIR" | "SETFILECHUNK" | "SNAPSHOT" => head,
            "FLOCK" | "POSIXLOCK" | "RELEASE" | "SESDEL" | "UNLOCK" => head,
            _ => text,
        }
    }
}

/// A decimal number of up to 15 digits and what follows it.
fn number(text: &[u8]) -> Option<(u64, &[u8])> {
    let digits = text.iter().take(DIGITS + 1).take_while(|b| b.is_ascii_digit());
    let (count, sum) = digits.fold((0, 0), |(count, sum), digit| (count + 1, sum * 10 + u64::from(digit - b'0')));
    (1..=DIGITS).contains(&count).then_some((sum, text.get(count..)?))
}

/// Length of the operation's name, which a parenthesis follows.
fn name_length(text: &[u8]) -> Option<usize> {
    let length = text.iter().take_while(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || **b == b'_').count();
    (length > 0 && text.get(length) == Some(&b'(')).then_some(length)
}

/// Whether the blank at that place is the one in the head of a line.
fn begins_another(line: &[u8], blank: usize) -> bool {
    let Some(([.., digit, b':'], [_, rest @ ..])) = line.split_at_checked(blank) else { return false };
    let digits = rest.iter().take_while(|b| b.is_ascii_digit()).count();
    digit.is_ascii_digit() && digits > 0 && rest.get(digits..).and_then(|rest| name_length(rest.strip_prefix(b"|")?)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_and_its_parts() {
        let line = Line::read(b"125: 1795342930|CREATE(1,after,2,511,18,0,0,0):30").unwrap();
        assert_eq!((line.id, line.time, line.operation), (125, 1_795_342_930, "CREATE"));
        assert_eq!(line.arguments, b"1,after,2,511,18,0,0,0");
        assert_eq!(Line::read(b"1: 2|SETMETAID(77)").unwrap().arguments, b"77");
        assert_eq!(Line::read(b"1: 2|A(f(x))").unwrap().arguments, b"f(x)");
    }

    #[test]
    fn torn_lines() {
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
            assert_eq!(Line::read(torn), None, "{}", String::from_utf8_lossy(torn));
        }
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_can_be_read(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..80)) {
            let _ = Line::read(&bytes);
        }

        /// By its description, on pieces that come close to a line.
        #[test]
        fn only_a_whole_line_is_read(head in "([0-9]{1,16}: [0-9]{1,2}\\|A\\()?", rest in "(7|: |:| |\\||A|a|\\(|\\)|\\x00|\\x01|7: 7\\|A\\(){0,8}") {
            let is = |form: &str, text: &str| regex::Regex::new(form).unwrap().is_match(text);
            let line = head + &rest;
            let behind = line.split_once('(').map_or("", |(_, behind)| behind);
            let whole = is(r"^[0-9]{1,15}: [0-9]{1,15}\|[A-Z0-9_]+\(.*\)", &line) && !is(r"[\x00\x01]|[0-9]: [0-9]+\|[A-Z0-9_]+\(", behind);
            proptest::prop_assert_eq!(Line::read(line.as_bytes()).is_some(), whole);
        }

        #[test]
        fn what_is_written_is_read(id in 1_u64..1_000_000_000_000_000, time in 0_u64..5_000_000_000, name in "[A-Z0-9_]{1,12}", args in "[a-z0-9,%/]{0,30}") {
            let text = format!("{id}: {time}|{name}({args}):7");
            let line = Line::read(text.as_bytes()).unwrap();
            proptest::prop_assert_eq!((line.id, line.time, line.operation, line.arguments), (id, time, name.as_str(), args.as_bytes()));
        }
    }
}
