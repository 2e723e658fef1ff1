//! Checks the free-form settings of the MooseFS daemons, which silently ignore keys that they do
//! not know. The entry point is [`check_daemon_settings`].

use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::diagnostic::{DiagnosticCollector, Located};
use crate::inventory::document::InventoryDocument;
use crate::inventory::model::{LocatedSettings, RawNode, SettingsLayer, VersionLine};
use crate::inventory::setting;

/// Checks that every free-form setting is known to its daemon in the configured version. Warns
/// about values that the daemon would misread or that are harmful.
pub fn check_daemon_settings(doc: &InventoryDocument, diagnostics: &mut DiagnosticCollector) {
    let Some(moosefs) = &doc.moosefs else { return };
    let version = moosefs.values.version;
    let mut check = |daemon: MooseFsDaemon, settings: &LocatedSettings| {
        for (key, entry) in settings {
            let validity = if moosefs.values.extra_keys.contains(key) {
                daemon.check_setting_value(key, &entry.value)
            } else {
                daemon.check_setting(version, key, &entry.value)
            };
            if let Err(fault) = validity {
                diagnostics.error(entry.at, fault.message, fault.fix);
            }

            warn_about_misread_value(daemon, version, key, entry, diagnostics);
            warn_about_long_timeout(daemon, key, entry, diagnostics);
            warn_about_missing_unit(key, entry, diagnostics);
        }
    };

    check(MooseFsDaemon::Master, &moosefs.master);
    let layers = doc.groups.iter().map(|g| &g.layer).chain(doc.nodes.iter().map(|n| &n.layer));
    for SettingsLayer { chunkserver, instances, metalogger, .. } in
        [&doc.shared].into_iter().chain(layers)
    {
        check(MooseFsDaemon::Chunkserver, chunkserver);
        for instance in instances.iter().flatten() {
            check(MooseFsDaemon::Chunkserver, &instance.settings);
        }
        check(MooseFsDaemon::Metalogger, metalogger);
    }

    if let Some((key, message, fix)) = setting::find_invalid_network_map(|key| {
        moosefs.master.get(key).map(|entry| entry.value.as_str())
    }) {
        diagnostics.warn(moosefs.master[key].at, message, fix);
    }
    warn_about_listen_hosts(doc, &moosefs.master, diagnostics);
}

/// Warns if the daemon would misread or reject the value of a setting.
fn warn_about_misread_value(
    daemon: MooseFsDaemon,
    version: VersionLine,
    key: &str,
    entry: &Located<String>,
    diagnostics: &mut DiagnosticCollector,
) {
    // These are only warnings, because existing inventories may have such values and their
    // clusters work.
    if let Some((number, fix)) = setting::detect_misread_value(version, key, &entry.value) {
        diagnostics.warn(
            entry.at,
            format!("{} reads {key} = {} as {number}", daemon.program(), entry.value),
            fix,
        );
    }

    if let Some(fix) = MooseFsDaemon::fix_for_fatal_value(version, key, &entry.value) {
        let message = format!(
            "mfsmaster does not start with {key} = {}; a running mfsmaster ignores the value",
            entry.value
        );
        diagnostics.warn(entry.at, message, fix);
    }
}

/// Warns about a timeout that delays the reconnection of chunkservers after a failover.
fn warn_about_long_timeout(
    daemon: MooseFsDaemon,
    key: &str,
    entry: &Located<String>,
    diagnostics: &mut DiagnosticCollector,
) {
    // A chunkserver sends a message every third of this timeout, and only the response
    // shows it that a master has lost power. Without a timeout of its own it uses the
    // master's (`masterconn_master_ack` in mfschunkserver/masterconn.c).
    let timeouts =
        [(MooseFsDaemon::Chunkserver, "MASTER_TIMEOUT"), (MooseFsDaemon::Master, "MATOCS_TIMEOUT")];
    let is_long_timeout = |seconds: &u32| timeouts.contains(&(daemon, key)) && *seconds > 10;

    if let Some(seconds) = entry.value.parse().ok().filter(is_long_timeout) {
        let message = format!(
            "{key} = {seconds}: after a master loses power, chunks may be unavailable for {} \
             seconds",
            seconds / 3
        );
        diagnostics.warn(entry.at, message, "remove the setting to use the default of 10 seconds");
    }
}

/// Warns about a space reserve that is so small that its unit must be missing.
fn warn_about_missing_unit(
    key: &str,
    entry: &Located<String>,
    diagnostics: &mut DiagnosticCollector,
) {
    let fix = match key {
        "RESERVE_SPACE" => "write 5GiB or 5%",
        "HDD_LEAVE_SPACE_DEFAULT" => "write 5GiB",
        _ => return,
    };
    if entry.value.parse().is_ok_and(|bytes: u64| (1..1 << 20).contains(&bytes)) {
        diagnostics.warn(
            entry.at,
            format!("{key} has no unit: {} bytes reserve nothing", entry.value),
            fix,
        );
    }
}

/// Warns if mfsmaster is to listen on one node's address, which the other master does not have.
fn warn_about_listen_hosts(
    doc: &InventoryDocument,
    master: &LocatedSettings,
    diagnostics: &mut DiagnosticCollector,
) {
    for key in ["MATOML_LISTEN_HOST", "MATOCS_LISTEN_HOST", "MATOCL_LISTEN_HOST"] {
        let Some(entry) = master.get(key) else { continue };
        let has_address = |node: &&RawNode| {
            node.address.as_ref().is_some_and(|address| entry.value == address.value.to_string())
        };
        if let Some(node) = doc.nodes.iter().find(has_address) {
            let name = &node.name.value;
            diagnostics.warn(
                entry.at,
                format!(
                    "{key} = {} is the address of {name:?}: mfsmaster cannot start on the other \
                     master",
                    entry.value
                ),
                "remove the setting: both masters have the same settings",
            );
        }
    }
}
