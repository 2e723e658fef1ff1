//! Parses mfsexports.cfg and mfstopology.cfg, whose lines begin with a network. Start with
//! [`parse_exports_config`].

use std::net::Ipv4Addr;

use super::{UnparsedLine, parse_lines};
use crate::inventory::layout::moosefs::split_exports;
use crate::inventory::model::{ExportRule, META_PATH, Rack, TopologyEntry};
use crate::inventory::password::{password_from_digest, password_from_text};
use crate::inventory::rule;

const BLANKS: [char; 2] = [' ', '\t'];
/// The options that apply only to directories, and not to the meta file system.
const DIRECTORY_OPTIONS: [&str; 7] =
    ["admin", "alldirs", "canchangequota", "disable", "ignoregid", "mapall", "maproot"];
const GOAL_OPTIONS: [&str; 2] = ["mingoal", "maxgoal"];
const CLASS_GROUPS_OPTION: &str = "sclassgroups";

/// Parses the `NETWORK PATH options` lines of mfsexports.cfg, and returns the exports and the lines
/// that an inventory cannot express. mfsctl's own exports are left out.
///
/// The options of a `DEFAULTS` line are added to the lines after it. A comment must have its own
/// line (`exports_parseline` in exports.c): after options it would become part of the last one, as
/// a `#` in a password does.
pub fn parse_exports_config(text: &str) -> (Vec<ExportRule>, Vec<UnparsedLine>) {
    let mut defaults: Vec<String> = Vec::new();
    let (exports, unparsed) = parse_lines(split_exports(text).0, |line| {
        let (network, rest) = split_first_word(line);
        if network.eq_ignore_ascii_case("DEFAULTS") {
            defaults = add_options(&defaults, rest);
            return Some(None);
        }
        parse_export(network, rest, &defaults).map(Some)
    });
    (exports.into_iter().flatten().collect(), unparsed)
}

/// Parses mfstopology.cfg, and returns its entries and the lines that an inventory cannot express.
pub fn parse_topology_config(text: &str) -> (Vec<TopologyEntry>, Vec<UnparsedLine>) {
    parse_lines(text, |line| {
        let (network, rest) = split_first_word(line);
        let (rack, comment) = split_first_word(rest);
        if !comment.is_empty() && !comment.starts_with('#') {
            return None;
        }
        Some(TopologyEntry { network: normalize_network(network)?, switch: Rack::parse(rack)? })
    })
}

/// Returns the first word of `text`, and what follows the blanks after it.
fn split_first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(BLANKS).unwrap_or((text, ""));
    (word, rest.trim_start_matches(BLANKS))
}

fn option_name(option: &str) -> &str {
    option.split('=').next().unwrap_or_default()
}

/// Returns the `inherited` options followed by those in `text`, which may have blanks around its
/// commas. The groups of storage classes and the bounds of goals replace each other.
fn add_options(inherited: &[String], text: &str) -> Vec<String> {
    let own = text.split(',').map(|option| option.trim_matches(BLANKS));
    let own = Vec::from_iter(own.filter(|option| !option.is_empty()));
    let has_groups = own.iter().any(|option| option_name(option) == CLASS_GROUPS_OPTION);
    let has_goals = own.iter().any(|option| GOAL_OPTIONS.contains(&option_name(option)));

    let is_replaced = |option: &str| match option_name(option) {
        CLASS_GROUPS_OPTION => has_groups || has_goals,
        name => has_groups && GOAL_OPTIONS.contains(&name),
    };
    let kept = inherited.iter().filter(|option| !is_replaced(option)).cloned();
    kept.chain(own.into_iter().map(str::to_owned)).collect()
}

/// Converts an export, of which `rest` is the path with the options. Returns `None` if an inventory
/// cannot express it.
fn parse_export(network: &str, rest: &str, defaults: &[String]) -> Option<ExportRule> {
    let (path, own_options) = split_first_word(rest);
    let mut inherited = defaults.to_vec();
    let path = match path {
        "" => return None,
        META_PATH => {
            inherited.retain(|option| !DIRECTORY_OPTIONS.contains(&option_name(option)));
            META_PATH.to_owned()
        }
        path => {
            let path = format!("/{}", path.trim_matches('/'));
            rule::validate_export_path(&path).ok()?;
            path
        }
    };

    let network = normalize_network(network)?;
    let mut export = ExportRule::new(Some(network), path, Vec::new(), None);
    for option in add_options(&inherited, own_options) {
        match option.split_once('=') {
            Some(("password", text)) => export.password = Some(password_from_text(text)),
            Some(("md5pass", digits)) => export.password = Some(password_from_digest(digits)?),
            // The draft replaces any name with its id.
            Some(("maproot" | "mapall", user)) if !user.contains('#') => {
                export.options.push(option)
            }
            _ => {
                rule::validate_export_option(&option).ok()?;
                export.options.push(option);
            }
        }
    }
    Some(export)
}

/// Returns a network in a form that an inventory accepts. mfsmaster also takes leading zeros, and a
/// mask with gaps, which gives it the range from the lowest to the highest matching address.
fn normalize_network(text: &str) -> Option<String> {
    let is_valid = |network: &str| rule::parse_network_range(network).is_some();
    if is_valid(text) {
        return Some(text.to_owned());
    }

    let mut network = String::new();
    for piece in text.split_inclusive(['.', '/', '-']) {
        let digits = piece.trim_end_matches(['.', '/', '-']);
        network += &format!("{}{}", digits.parse::<u8>().ok()?, &piece[digits.len()..]);
    }
    if is_valid(&network) {
        return Some(network);
    }

    let (address, mask) = network.split_once('/')?;
    let address: Ipv4Addr = address.parse().ok()?;
    let mask: Ipv4Addr = mask.parse().ok()?;
    Some(format!("{}-{}", address & mask, address | !mask))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::secret::Secret;

    fn describe_exports(text: &str) -> Vec<String> {
        let describe = |export: ExportRule| {
            let password = export.password.as_ref().map_or("-", Secret::expose);
            format!("{} {} {} {password}", export.network, export.path, export.options.join(","))
        };
        parse_exports_config(text).0.into_iter().map(describe).collect()
    }

    #[test]
    fn every_form_of_an_export_is_read() {
        let text = "010.0.0.1/08 données/ rw , alldirs\n\
                    10.0.7.0/255.0.255.0 /a#b md5pass=C8DAE1C50E092F3D877192FC555B1DCF,ro\n\
                    * / ro,password=\n";

        assert_eq!(
            describe_exports(text),
            [
                "10.0.0.1/8 /données rw,alldirs -",
                "10.0.7.0-10.255.7.255 /a#b ro md5 C8DAE1C50E092F3D877192FC555B1DCF",
                "* / ro md5 d41d8cd98f00b204e9800998ecf8427e",
            ]
        );
    }

    #[test]
    fn defaults_apply_where_they_have_an_effect() {
        let text =
            "defaults rw, maproot=0,sclassgroups=1\n* .\n* /a sclassgroups=2\n* /b maxgoal=3\n";

        assert_eq!(
            describe_exports(text),
            [
                "* . rw,sclassgroups=1 -",
                "* /a rw,maproot=0,sclassgroups=2 -",
                "* /b rw,maproot=0,maxgoal=3 -"
            ]
        );
    }

    #[test]
    fn lines_that_do_not_mean_what_they_say_are_not_read() {
        let lines =
            ["*", "host / rw", "* / rw,maproot=0 # all", "* / md5pass=0123", "* /\u{fffd} rw"];

        assert_eq!(parse_exports_config(&lines.join("\n")).1, lines);
    }

    #[test]
    fn racks_have_numbers_or_names() {
        let (entries, unparsed) =
            parse_topology_config("* 7 # old\n10.0.0.1\thall1|rack#2\n* a b\n");

        let racks = Vec::from_iter(entries.into_iter().map(|entry| entry.switch));
        assert_eq!(racks, [Rack::Number(7), Rack::Name("hall1|rack#2".into())]);
        assert_eq!(unparsed, ["* a b"]);
    }
}
