//! Drafts the exports from the master's file, and checks them against those that it has loaded. The
//! entry point is [`draft_exports`].

use moosefs::protocol::{ExportEntry, MasterReport};

use super::process::control_command;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::config::{self, setting_value};
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::inventory::layout::moosefs::{EXPORTS_CFG, split_exports};
use crate::inventory::model::ExportRule;
use crate::inventory::rule::parse_network_range;
use crate::plural::format_count;

/// Returns the exports. Adds a blocker if there are none, if some cannot be reproduced, or if they
/// are not the ones in effect.
pub fn draft_exports(
    active: &UnmanagedMachine,
    configured: &[(String, String)],
    remarks: &mut AdoptionRemarks,
) -> Vec<ExportRule> {
    let path = setting_value(configured, "EXPORTS_FILENAME").unwrap_or(EXPORTS_CFG);
    let (mut exports, unparsed) = config::parse_exports_config(active.file_text(path));
    let loaded = active.answered_master_report().and_then(exports_in_effect);
    let reload = control_command(active, "mfsmaster", "reload");
    let mut block = |observation: String, advice: String| {
        remarks.add_for_machine(RemarkSeverity::Blocker, active, observation, advice)
    };

    if !unparsed.is_empty() {
        let lines = format_count(unparsed.len(), "line");
        block(
            format!("mfsexports.cfg has {lines} that mfsctl cannot reproduce"),
            format!(
                "write them as `NETWORK PATH options`, in UTF-8 and without a trailing comment, \
                 which mfsmaster takes for a part of the last option; then run `{reload}`"
            ),
        );
    } else if active.files.content(path).is_none() {
        block(
            format!("{path} could not be read, so the exports are not known"),
            format!(
                "restore that file, or name the right one as EXPORTS_FILENAME in {}; then run \
                 `{reload}`",
                active.config_path("mfsmaster")
            ),
        );
    } else if exports.is_empty() {
        block(
            format!("{path} has no exports"),
            format!(
                "add the exports to that file, and run `{reload}`: an inventory without exports \
                 lets its machines mount everything"
            ),
        );
    } else if let Some(mut loaded) = loaded {
        // After `remove-ha`, the file still ends with mfsctl's own exports.
        let own_count = split_exports(active.file_text(path)).1.lines().count();
        loaded.truncate(loaded.len().saturating_sub(own_count));

        let mut usable = Vec::from_iter(
            exports.iter_mut().filter(|rule| parse_network_range(&rule.network) != Some((0, 0))),
        );
        match find_first_mismatch(&usable, &loaded) {
            Some(export) => block(
                format!("{path} differs from the exports in effect, first at {export}"),
                format!(
                    "make the file say what you want, run `{reload}`, and correct the lines that \
                     mfsmaster rejects in its log"
                ),
            ),
            None => usable.iter_mut().zip(loaded).for_each(|(rule, entry)| use_ids(rule, entry)),
        }
    }
    exports
}

/// Returns the master's exports that admit somebody, or `None` if it does not report them. It also
/// lists each `DEFAULTS` line, as an export for the address 0.0.0.0.
pub fn exports_in_effect(report: &MasterReport) -> Option<Vec<&ExportEntry>> {
    Some(report.exports.as_ref()?.iter().filter(|entry| !entry.to.is_unspecified()).collect())
}

/// Describes the first export that the file and the running master do not have in common.
fn find_first_mismatch(exports: &[&mut ExportRule], loaded: &[&ExportEntry]) -> Option<String> {
    let common = exports.iter().zip(loaded).take_while(|(rule, entry)| is_loaded_as(rule, entry));
    let position = common.count();

    let in_file = exports.get(position).map(|rule| format!("{} for {}", rule.path, rule.network));
    in_file.or_else(|| {
        let entry = loaded.get(position)?;
        Some(format!("{} for {}-{}", entry.path, entry.from, entry.to))
    })
}

/// Returns whether mfsmaster turns `rule` into `entry` (`exports_parseoptions` in exports.c).
pub fn is_loaded_as(rule: &ExportRule, entry: &ExportEntry) -> bool {
    let has = |name: &str| rule.options.iter().any(|option| option == name);
    let access = entry.options;
    let is_same_access = parse_network_range(&rule.network)
        .is_none_or(|range| range == (entry.from.into(), entry.to.into()))
        && rule.path == entry.path
        && rule.password.is_some() == entry.password
        && rule.rights().write != access.read_only
        && has("dynamicip") == access.any_address;

    // The other options do not apply to the trash.
    let root = rule.option_value("maproot=");
    let root_id = root.and_then(|mapping| mapping.split(':').next()?.parse::<u32>().ok());
    let is_same_rights = has("alldirs") == entry.all_dirs
        && (has("admin") || has("canchangequota")) == access.admin
        && has("ignoregid") == access.ignore_gid
        && rule.option_value("mapall=").is_some() == access.map_all
        && root_id.is_none_or(|id| id == access.root.0)
        && (root.is_some() || access.map_all || access.root.0 != 0);
    is_same_access && (rule.path == "." || is_same_rights)
}

/// Replaces the mappings that depend on the master's user database with the ids that are in effect.
/// The other master may have other ids for these names, or reject the line.
fn use_ids(rule: &mut ExportRule, entry: &ExportEntry) {
    let is_portable = |mapping: &str| match mapping.split_once(':') {
        Some((user, group)) => user.parse::<u32>().is_ok() && group.parse::<u32>().is_ok(),
        None => ["0", "root"].contains(&mapping),
    };

    let mappings = [("maproot=", entry.options.root), ("mapall=", entry.options.all)];
    for (prefix, (user, group)) in mappings {
        for option in &mut rule.options {
            if option.strip_prefix(prefix).is_some_and(|mapping| !is_portable(mapping)) {
                *option = format!("{prefix}{user}:{group}");
            }
        }
    }
}
