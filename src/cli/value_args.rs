//! Connects the [grammars of values](crate::inventory::value) to the command line. Start with
//! [`accept_argument`].

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::error::{Error, Result, quote_if_needed};
use crate::inventory::rule::parse_host_address;
use crate::inventory::value::duration::{DAY, DurationRule, MINUTE, SECOND};
use crate::inventory::value::{ParsedValue, ValueError, ValueResult};
use crate::report;

/// Parses the argument `text` of `flag`, and prints its warning if it has one.
pub fn accept_argument<T>(
    flag: &str,
    text: &str,
    parse: impl FnOnce(&str) -> ValueResult<T>,
) -> Result<T> {
    parse(text).map(print_warning).map_err(|error| argument_error(flag, text, error))
}

/// Converts the error for the argument `text` of `flag`.
pub fn argument_error(flag: &str, text: &str, error: ValueError) -> Error {
    Error::input(format!("{flag} {}: {}", quote_if_needed(text), error.kind)).hint(error.hint)
}

/// Prints the warning about an argument, if it has one, and returns its value.
pub fn print_warning<T>(parsed: ParsedValue<T>) -> T {
    if let Some(warning) = parsed.warning {
        report::print_message(&format!("warning: {}; {}", warning.message, warning.fix));
    }
    parsed.value
}

/// Returns a parser for clap that accepts the durations of `rule`.
pub fn duration_parser(
    rule: DurationRule,
) -> impl Fn(&str) -> std::result::Result<Duration, ValueError> + Clone {
    move |text| rule.parse(text).map(print_warning)
}

/// Returns a parser for clap that accepts whole seconds in this range, with or without a unit.
pub fn seconds_parser(
    least: u16,
    most: u16,
) -> impl Fn(&str) -> std::result::Result<u16, ValueError> + Clone {
    let rule = DurationRule::between(SECOND * least.into(), SECOND * most.into()).in_seconds();
    move |text| Ok(rule.parse(text)?.value.as_secs().try_into().unwrap_or(most))
}

/// Parses a duration of at least one minute and at most one day.
pub fn parse_duration_arg(text: &str) -> std::result::Result<Duration, ValueError> {
    duration_parser(DurationRule::between(MINUTE, DAY))(text)
}

/// An IPv4 address, with the prefix length if one follows it.
#[derive(Debug, Clone, Copy)]
pub struct AddressArg {
    pub address: Ipv4Addr,
    pub prefix: Option<u8>,
}

/// Parses an address such as `10.0.0.11` or `10.0.0.11/24`.
pub fn parse_address_arg(text: &str) -> std::result::Result<AddressArg, String> {
    let (address, prefix) =
        parse_host_address(text).ok_or_else(|| format!("{text:?} is not an IPv4 address"))?;
    Ok(AddressArg { address, prefix })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit_and_are_bounded() {
        for (text, seconds) in [("90s", 90), ("1.5h", 5400), ("24h", 86_400), ("1d", 86_400)] {
            assert_eq!(parse_duration_arg(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for wrong in ["", "30", "h", "59s", "25h", "-1m", "ä", "99999999999999999999h"] {
            assert!(parse_duration_arg(wrong).is_err(), "{wrong}");
        }
    }
}
