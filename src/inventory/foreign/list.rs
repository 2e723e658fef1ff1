//! Reads hosts files and lists of addresses. The entry point is [`parse_list`].

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::machine::{ImportedMachine, MachineList, choose_node_name, prefix_of};
use super::problem::{ImportError, MAX_MACHINES};
use crate::inventory::model::NodeSshConfig;
use crate::inventory::rule;
use crate::inventory::suggest::format_word_list;

const HEADER_HINT: &str = "write one machine on each line, or begin a table with a header such as \
                           `name,address,role`";

/// Returns the lines that are neither empty nor comments, with their numbers.
pub(super) fn content_lines(text: &str) -> impl Iterator<Item = (&str, usize)> + Clone {
    text.lines()
        .zip(1..)
        .filter(|(line, _)| !line.trim().is_empty() && !line.trim_start().starts_with(['#', ';']))
}

/// Splits a line at every common separator, up to its comment.
pub(super) fn words_of(line: &str) -> impl Iterator<Item = &str> {
    let words = line
        .split(|c: char| c.is_whitespace() || ",;|".contains(c))
        .take_while(|word| !word.starts_with('#'));
    words.map(|word| word.trim_matches(['"', '\'', '`', '-'])).filter(|word| !word.is_empty())
}

/// Parses `[user@]ADDRESS[:port]`, an address with its prefix length, and an IPv6 address with its
/// zone.
pub(super) fn parse_address(word: &str) -> Option<(IpAddr, NodeSshConfig)> {
    if let Some((address, _)) = rule::parse_host_address(word) {
        return Some((address.into(), NodeSshConfig::default()));
    }
    if let Ok(network) = word.parse::<ipnet::Ipv6Net>() {
        return Some((network.addr().into(), NodeSshConfig::default()));
    }
    if let Ok(address) = word.split('%').next()?.parse() {
        return Some((address, NodeSshConfig::default()));
    }
    let destination = rule::parse_ssh_destination(word).ok()?;
    Some((
        destination.host.parse().ok()?,
        NodeSshConfig {
            port: destination.port,
            user: destination.user,
            ..NodeSshConfig::default()
        },
    ))
}

/// Returns whether a word was probably meant to be an IPv4 address.
fn resembles_address(word: &str, least_numbers: usize) -> bool {
    word.split('.').filter(|part| part.parse::<u16>().is_ok()).count() >= least_numbers
        && word.split('.').count() <= 5
}

/// Parses lines that have one address with its names, or only addresses.
pub(super) fn parse_list(text: &str) -> Result<MachineList, ImportError> {
    let mut list = MachineList::default();
    let mut known = BTreeSet::<Ipv4Addr>::new();
    let mut has_names = false;
    let [mut unusable, mut repeated, mut with_unused_words] = [const { Vec::new() }; 3];
    for (index, (line, number)) in content_lines(text).enumerate() {
        let (addresses, names): (Vec<&str>, Vec<&str>) =
            words_of(line).partition(|word| parse_address(word).is_some());
        // Beside a valid address, `22.04` is more likely a version.
        if names
            .iter()
            .any(|word| resembles_address(word, if addresses.is_empty() { 2 } else { 3 }))
        {
            return Err(ImportError::new(
                number,
                "this line has an invalid address",
                "write four numbers from 0 to 255, such as 10.0.0.11",
            ));
        }

        match addresses.len() {
            0 if index == 0 && !line.contains(':') => {
                list.notes.push(format!("left out: line {number}, which has no address"))
            }
            0 => return Err(ImportError::new(number, "this line has no address", HEADER_HINT)),
            2.. if !names.is_empty() => {
                return Err(ImportError::new(
                    number,
                    "this line has a name and several addresses",
                    HEADER_HINT,
                ));
            }
            _ => {}
        }

        for word in addresses {
            let Some((address, ssh)) = parse_address(word) else { continue };
            match address {
                IpAddr::V4(address) if known.contains(&address) => repeated.push(number),
                IpAddr::V4(address)
                    if !(address.is_loopback()
                        || address.is_broadcast()
                        || address.is_unspecified()) =>
                {
                    let name = choose_node_name(&names, Some(address)).unwrap_or_default();
                    with_unused_words
                        .extend(names.iter().any(|word| *word != name).then_some(number));
                    has_names |= !names.is_empty();
                    known.insert(address);
                    list.machines.push(ImportedMachine {
                        name,
                        address: Some(address),
                        prefix: prefix_of(word),
                        ssh,
                        ..ImportedMachine::default()
                    });
                }
                _ => unusable.push(number),
            }
        }

        if list.machines.len() + repeated.len() + unusable.len() > MAX_MACHINES {
            return Err(ImportError::too_many_machines(number));
        }
    }

    let left_out = [
        (unusable, "loopback, broadcast and IPv6 addresses"),
        (repeated, "repeated addresses"),
        (with_unused_words, "extra words"),
    ];
    for (numbers, what) in left_out.into_iter().filter(|(numbers, _)| !numbers.is_empty()) {
        let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
        list.notes.push(format!(
            "left out: {what} in line {}",
            format_word_list(&numbers.iter().map(String::as_str).collect::<Vec<_>>())
        ));
    }

    let guess = "guessed: the first word beside an address is the machine's name; to override \
                 this, add a header such as `address,user`";
    list.notes.extend(has_names.then(|| guess.to_owned()));
    Ok(list)
}
