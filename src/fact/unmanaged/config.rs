//! Parses hand-written MooseFS configuration files and mount definitions, tolerating comments
//! anywhere, empty values and malformed lines. Start with [`parse_daemon_settings`] and
//! [`parse_fstab_mounts`].

mod exports;
mod mounts;

use std::collections::BTreeMap;

pub use exports::{parse_exports_config, parse_topology_config};
use moosefs::config::SettingLine;
pub use mounts::{
    DiscoveredMount, merge_mount_config, parse_fstab_mounts, parse_mfsmount_args,
    parse_rc_local_mounts,
};

use crate::inventory::disk_line::{DiskLine, DiskMarks};
use crate::inventory::layout::moosefs::HDD_CFG;

/// A line that does not have the format of its file. The daemons ignore such lines or warn about
/// them.
pub type UnparsedLine = String;

/// Returns the line without its `#` comment and surrounding whitespace.
fn strip_comment(line: &str) -> &str {
    line.split('#').next().unwrap_or_default().trim()
}

/// Applies `parse_line` to each line that is neither blank nor a comment, and returns the parsed
/// items and the lines that it rejected.
fn parse_lines<T>(
    text: &str,
    mut parse_line: impl FnMut(&str) -> Option<T>,
) -> (Vec<T>, Vec<UnparsedLine>) {
    let mut parsed = Vec::new();
    let mut unparsed = Vec::new();
    let lines = text.lines().map(str::trim_ascii);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match parse_line(line) {
            Some(item) => parsed.push(item),
            None => unparsed.push(line.to_owned()),
        }
    }
    (parsed, unparsed)
}

/// Removes trailing slashes from `path`, unless it is `/` itself.
fn without_final_slash(path: &str) -> String {
    if path.len() > 1 { path.trim_end_matches('/') } else { path }.to_owned()
}

/// Parses the `KEY = value` lines of a daemon's `.cfg` file, and returns the settings in order and
/// the malformed lines. The last line for a key wins, and an empty value leaves the key unset.
///
/// The daemon takes the rest of the line as the value (`cfg_reload` in cfg.c). A number therefore
/// ends before a comment, but `AUTH_CODE` includes it.
pub fn parse_daemon_settings(text: &str) -> (Vec<(String, String)>, Vec<UnparsedLine>) {
    let mut settings: Vec<(String, String)> = Vec::new();
    let mut unparsed: Vec<UnparsedLine> = Vec::new();
    for line in text.lines().filter(|line| !strip_comment(line).is_empty()) {
        let Some((key, value)) = parse_setting_line(line) else {
            unparsed.push(strip_comment(line).to_owned());
            continue;
        };
        settings.retain(|(other, _)| other != key);
        if !value.is_empty() {
            settings.push((key.to_owned(), value.to_owned()));
        }
    }
    (settings, unparsed)
}

/// Splits a line into its key and the value that its author meant, which has no comment. Returns
/// `None` for a line that the daemon ignores.
fn parse_setting_line(line: &str) -> Option<(&str, &str)> {
    let SettingLine { key, text } = SettingLine::parse(line)?;
    Some((key, if key == "AUTH_CODE" { text } else { strip_comment(text) }))
}

/// Returns the keys whose last line has no value. The daemon reads that as 0 or as an empty string,
/// not as the default.
pub fn keys_without_value(text: &str) -> Vec<&str> {
    let lines = text.lines().filter(|line| !strip_comment(line).is_empty());
    let last_values = BTreeMap::from_iter(lines.filter_map(parse_setting_line));
    last_values.into_iter().filter(|(_, value)| value.is_empty()).map(|(key, _)| key).collect()
}

/// Returns the keys whose last value includes a comment, because no tab precedes that.
pub fn keys_with_comment(text: &str) -> Vec<&str> {
    let lines = text.lines().filter_map(SettingLine::parse);
    let last_texts = BTreeMap::from_iter(lines.map(|line| (line.key, line.text)));
    last_texts.into_iter().filter_map(|(key, text)| text.contains('#').then_some(key)).collect()
}

/// Returns the value of `key` among parsed daemon settings.
pub fn setting_value<'a>(settings: &'a [(String, String)], key: &str) -> Option<&'a str> {
    settings.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
}

/// Returns the port on which a chunkserver with these settings serves clients.
pub fn chunkserver_port(settings: &[(String, String)]) -> u16 {
    port_setting(settings, "CSSERV_LISTEN_PORT", 9422)
}

/// Returns the port in the setting `key`, or else `default`.
pub fn port_setting(settings: &[(String, String)], key: &str, default: u16) -> u16 {
    setting_value(settings, key).and_then(|port| port.parse().ok()).unwrap_or(default)
}

/// Returns the file from which a chunkserver with these settings reads its disks.
pub fn hdd_config_path(settings: &[(String, String)]) -> &str {
    setting_value(settings, "HDD_CONF_FILENAME").unwrap_or(HDD_CFG)
}

/// A data directory in mfshdd.cfg.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HddEntry {
    pub marks: DiskMarks,
    /// Its path, without a final `/`.
    pub path: String,
    /// The limit on the space that the chunkserver uses there.
    pub limit: Option<String>,
}

/// Parses mfshdd.cfg, and returns the chunkserver's data directories and the lines that name no
/// absolute path.
pub fn parse_hdd_config(text: &str) -> (Vec<HddEntry>, Vec<UnparsedLine>) {
    parse_lines(text, |line| {
        let line = DiskLine::parse(line).filter(|line| line.path.starts_with('/'))?;
        Some(HddEntry {
            marks: line.marks,
            path: without_final_slash(line.path),
            limit: line.limit.map(str::to_owned),
        })
    })
}
