//! Checks the free-form settings of the MooseFS daemons, which silently ignore keys that they do
//! not know. The entry point is [`check_daemon_settings`].

use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::diagnostic::DiagnosticCollector;
use crate::inventory::document::InventoryDocument;
use crate::inventory::model::{LocatedSettings, RawNode, SettingsLayer};
use crate::inventory::setting;

/// Checks that every free-form setting is known to its daemon in the configured version. Warns
/// about values that the daemon would misread or that are harmful.
pub fn check_daemon_settings(doc: &InventoryDocument, diagnostics: &mut DiagnosticCollector) {
    let Some(moosefs) = &doc.moosefs else { return };
    let version = moosefs.values.version;
    let mut check = |daemon: MooseFsDaemon, settings: &LocatedSettings| {
        for (key, entry) in settings {
            if let Err(fault) = daemon.check_setting(version, key, &entry.value) {
                diagnostics.error(entry.at, fault.message, fault.fix);
            }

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
                    "mfsmaster does not start with {key} = {}; a running mfsmaster ignores the \
                     value",
                    entry.value
                );
                diagnostics.warn(entry.at, message, fix);
            }

            // A chunkserver sends a message every third of this timeout, and only the response
            // shows it that a master has lost power. Without a timeout of its own it uses the
            // master's (`masterconn_master_ack` in mfschunkserver/masterconn.c).
            let timeouts = [
                (MooseFsDaemon::Chunkserver, "MASTER_TIMEOUT"),
                (MooseFsDaemon::Master, "MATOCS_TIMEOUT"),
            ];
            let is_long_timeout =
                |seconds: &u32| timeouts.contains(&(daemon, key.as_str())) && *seconds > 10;

            if let Some(seconds) = entry.value.parse().ok().filter(is_long_timeout) {
                let message = format!(
                    "{key} = {seconds}: after a master loses power, chunks may be unavailable for \
                     {} seconds",
                    seconds / 3
                );
                diagnostics.warn(
                    entry.at,
                    message,
                    "remove the setting to use the default of 10 seconds",
                );
            }

            let fix = match key.as_str() {
                "RESERVE_SPACE" => "write 5GiB or 5%",
                "HDD_LEAVE_SPACE_DEFAULT" => "write 5GiB",
                _ => continue,
            };
            if entry.value.parse().is_ok_and(|bytes: u64| (1..1 << 20).contains(&bytes)) {
                diagnostics.warn(
                    entry.at,
                    format!("{key} has no unit: {} bytes reserve nothing", entry.value),
                    fix,
                );
            }
        }
    };

    check(MooseFsDaemon::Master, &moosefs.master);
    let layers = doc.groups.iter().map(|g| &g.layer).chain(doc.nodes.iter().map(|n| &n.layer));
    for SettingsLayer { chunkserver, metalogger, .. } in [&doc.shared].into_iter().chain(layers) {
        check(MooseFsDaemon::Chunkserver, chunkserver);
        check(MooseFsDaemon::Metalogger, metalogger);
    }
    if let Some((key, message, fix)) = setting::find_invalid_network_map(|key| {
        moosefs.master.get(key).map(|entry| entry.value.as_str())
    }) {
        diagnostics.warn(moosefs.master[key].at, message, fix);
    }
    for key in ["MATOML_LISTEN_HOST", "MATOCS_LISTEN_HOST", "MATOCL_LISTEN_HOST"] {
        let Some(entry) = moosefs.master.get(key) else { continue };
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
