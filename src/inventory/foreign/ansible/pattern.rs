//! Expands Ansible's host patterns, such as `cs[01:12].lan:2222`. The entry point is
//! [`expand_host_pattern`].

use crate::inventory::foreign::problem::{ImportError, MAX_MACHINES};

const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const MAX_PATTERN_BYTES: usize = 300;

/// Returns the host names of a pattern, and its port.
pub fn expand_host_pattern(
    pattern: &str,
    line: usize,
) -> Result<(Vec<String>, Option<u16>), ImportError> {
    let invalid = || {
        ImportError::new(
            line,
            "this is not a host",
            "write a name, an address or a range such as cs[01:12]",
        )
    };
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(invalid());
    }
    if let Ok(address) = pattern.parse::<std::net::SocketAddrV6>() {
        return Ok((vec![address.ip().to_string()], Some(address.port())));
    }
    if pattern.parse::<std::net::Ipv6Addr>().is_ok() {
        return Ok((vec![pattern.to_owned()], None));
    }

    let with_port =
        pattern.rsplit_once(':').and_then(|(hosts, port)| Some((hosts, Some(port.parse().ok()?))));
    let (mut rest, port) = with_port.unwrap_or((pattern, None));
    let mut names = vec![String::new()];
    while let Some((head, tail)) = rest.split_once('[') {
        let (range, after) = tail.split_once(']').ok_or_else(invalid)?;
        let values = expand_range(range).ok_or_else(invalid)?;
        if names.len() * values.len() > MAX_MACHINES {
            return Err(ImportError::too_many_machines(line));
        }
        names = names
            .iter()
            .flat_map(|name| values.iter().map(move |value| format!("{name}{head}{value}")))
            .collect();
        rest = after;
    }

    names.iter_mut().for_each(|name| name.push_str(rest));
    let is_host = |name: &String| {
        name.contains(char::is_alphanumeric)
            && name.chars().all(|c| c.is_alphanumeric() || "._-@".contains(c))
    };
    if names.iter().all(is_host) { Ok((names, port)) } else { Err(invalid()) }
}

/// Expands `FIRST:LAST[:STEP]` to at most one value more than the limit. Returns `None` for an
/// invalid or empty range.
fn expand_range(range: &str) -> Option<Vec<String>> {
    let (first, rest) = range.split_once(':')?;
    let (last, step) = rest.split_once(':').unwrap_or((rest, "1"));
    let step = step.parse().ok().filter(|step| *step > 0)?;
    let letter_index = |text: &str| LETTERS.find(text).filter(|_| text.len() == 1);
    let values: Vec<String> =
        if let Some((first, last)) = letter_index(first).zip(letter_index(last)) {
            LETTERS.get(first..=last)?.chars().step_by(step).map(String::from).collect()
        } else {
            let width = if first.len() > 1 && first.starts_with('0') {
                Some(first.len()).filter(|width| *width == last.len())?
            } else {
                0
            };
            let numbers = format!("0{first}").parse::<u128>().ok()?..=last.parse().ok()?;
            numbers
                .step_by(step)
                .take(MAX_MACHINES + 1)
                .map(|number| format!("{number:0width$}"))
                .collect()
        };
    (!values.is_empty()).then_some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_ranges_are_expanded() {
        let expand = |pattern| {
            expand_host_pattern(pattern, 1)
                .map(|(names, _)| names.join(" "))
                .map_err(|error| error.exceeds_limit)
        };
        assert_eq!(expand("cs[08:10].lan").unwrap(), "cs08.lan cs09.lan cs10.lan");
        assert_eq!(expand("cs[01:06:2]:22").unwrap(), "cs01 cs03 cs05");
        assert_eq!(expand("r[1:2]-[a:b]").unwrap(), "r1-a r1-b r2-a r2-b");
        assert_eq!(expand("fd00::13").unwrap(), "fd00::13");
        assert_eq!(
            ["a[3:1]", "a[01:100]", "a[1:2:0]", "a[1", "a[0:99999999999]"].map(expand),
            [false, false, false, false, true].map(Err)
        );
    }
}
