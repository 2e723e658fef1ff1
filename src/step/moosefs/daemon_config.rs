//! Renders the `.cfg` files of MooseFS's daemons, and decides whether a change needs a reload or a
//! restart. The entry point is [`render_daemon_config`].

use moosefs::config::read_setting;
use serde_json::json;

pub use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::daemon::PROCESS_KEYS;
use crate::inventory::layout::moosefs::DATA_DIR;
use crate::inventory::model::DaemonSettings;
use crate::step::config::file::ManagedFile;
use crate::step::config::template;
use crate::step::{StepRefusal, StepView};

const TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-daemon.cfg.j2");
/// The settings whose change makes a chunkserver reconnect to the master at a reload
/// (mfschunkserver/masterconn.c, `masterconn_reload`, and csserv.c, `csserv_reload`). `AUTH_CODE`
/// is handled by a separate stage.
const CONNECTION_SETTINGS: &str = "MASTER_HOST MASTER_PORT MASTER_TIMEOUT BIND_HOST \
                                   CSSERV_LISTEN_HOST CSSERV_LISTEN_PORT";

impl MooseFsDaemon {
    /// Returns the marker which records that the daemon must be restarted. Starting the daemon
    /// clears it.
    pub fn restart_marker(self) -> String {
        format!("{}:restart", self.unit_name())
    }

    /// Returns what the daemon needs when its configuration changes from `before` to `after`, as
    /// markers name it.
    ///
    /// That is `restart` if a reload does not apply one of the changed keys, `reconnect` if a reload
    /// makes a chunkserver reconnect, and `reload` otherwise.
    pub fn operation_for_change(self, before: Option<&str>, after: &str) -> &'static str {
        let default = |key: &str| before.and_then(|_| builtin_default(self, key));
        let changed = |key: &str| {
            read_setting(before.unwrap_or_default(), key).or(default(key))
                != read_setting(after, key).or(default(key))
        };

        if PROCESS_KEYS.split_whitespace().any(changed) {
            "restart"
        } else if self == Self::Chunkserver && CONNECTION_SETTINGS.split_whitespace().any(changed) {
            "reconnect"
        } else {
            "reload"
        }
    }
}

/// Returns the value that `daemon` uses if its file does not set `key`, where that is known.
/// Writing this value explicitly does not count as a change.
fn builtin_default(daemon: MooseFsDaemon, key: &str) -> Option<&'static str> {
    match key {
        "WORKING_USER" | "WORKING_GROUP" => Some("mfs"),
        "DATA_PATH" => Some(DATA_DIR),
        "SYSLOG_IDENT" => Some(daemon.program()),
        "LOCK_MEMORY" => Some("0"),
        "NICE_LEVEL" => Some("-19"),
        "MASTER_HOST" => Some("mfsmaster"),
        "MASTER_PORT" => Some("9420"),
        "BIND_HOST" | "CSSERV_LISTEN_HOST" => Some("*"),
        "CSSERV_LISTEN_PORT" => Some("9422"),
        _ => None,
    }
}

/// Renders a daemon's `.cfg` file, with the marker that its change requires. The file lists
/// `defaults`, each replaced by the entry of `overrides` with the same key, and then the remaining
/// overrides.
///
/// The file belongs to root and the daemon's group, which it needs in order to read the file again
/// at a reload.
pub fn render_daemon_config(
    view: &StepView,
    daemon: MooseFsDaemon,
    defaults: &[(&str, &str)],
    overrides: &DaemonSettings,
) -> Result<ManagedFile, StepRefusal> {
    let path = format!("/etc/mfs/{}.cfg", daemon.program());
    render_config_of_unit(view, daemon, &daemon.unit_name(), path, defaults, overrides)
}

/// Works like [`render_daemon_config`] for the file at `path`, which the unit `unit_name` reads.
pub fn render_config_of_unit(
    view: &StepView,
    daemon: MooseFsDaemon,
    unit_name: &str,
    path: String,
    defaults: &[(&str, &str)],
    overrides: &DaemonSettings,
) -> Result<ManagedFile, StepRefusal> {
    let program = daemon.program();
    let cluster = &view.cluster.name;
    let defaults = [&[("WORKING_USER", "mfs"), ("WORKING_GROUP", "mfs")][..], defaults].concat();
    let override_for = |key: &str| overrides.get(key).map(String::as_str);
    let mut settings: Vec<(&str, &str)> =
        defaults.iter().map(|(k, v)| (*k, override_for(k).unwrap_or(v))).collect();
    let others = overrides.iter().filter(|(k, _)| !defaults.iter().any(|(t, _)| t == k));
    settings.extend(others.map(|(k, v)| (k.as_str(), v.as_str())));

    let context = json!({ "program": program, "cluster": cluster, "settings": settings });
    let content = template::render_template("mfs-daemon.cfg.j2", TEMPLATE, context)?;
    let operation = daemon.operation_for_change(view.facts.files.content(&path), &content);
    Ok(ManagedFile::new(path, content)
        .with_mode(0o640)
        .with_owner("root", override_for("WORKING_GROUP").unwrap_or("mfs"))
        .with_marker(format!("{unit_name}:{operation}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_process_settings_need_a_restart() {
        let operation = |before: &str, after: &str| {
            MooseFsDaemon::Chunkserver.operation_for_change(Some(before), after)
        };
        assert_eq!(operation("AUTH_CODE = a\n", "AUTH_CODE = b\n"), "reload");
        assert_eq!(operation("NICE_LEVEL = 1\nLABELS = A\n", "NICE_LEVEL = 1\n"), "reload");
        assert_eq!(operation("NICE_LEVEL = 1\n", "# NICE_LEVEL = 1\n"), "restart");
        assert_eq!(
            MooseFsDaemon::Chunkserver.operation_for_change(None, "DATA_PATH = /x\n"),
            "restart"
        );

        let explicit = "WORKING_USER = mfs\nWORKING_GROUP = mfs\nDATA_PATH = /var/lib/mfs\n";
        assert_eq!(
            operation("MASTER_HOST = mfsmaster\nNICE_LEVEL = -19\n", explicit),
            "reload",
            "as it runs already"
        );
    }

    #[test]
    fn connection_settings_make_a_chunkserver_reconnect() {
        let operation = |daemon: MooseFsDaemon, after: &str| {
            daemon.operation_for_change(Some("MASTER_HOST = mfsmaster\nLABELS = A\n"), after)
        };
        for changed in [
            "MASTER_HOST = other\n",
            "MASTER_PORT = 9520\n",
            "MASTER_TIMEOUT = 30\n",
            "BIND_HOST = 10.0.0.3\n",
        ] {
            assert_eq!(operation(MooseFsDaemon::Chunkserver, changed), "reconnect", "{changed}");
            assert_eq!(operation(MooseFsDaemon::Metalogger, changed), "reload", "{changed}");
        }

        for changed in ["CSSERV_LISTEN_HOST = 10.0.0.3\n", "CSSERV_LISTEN_PORT = 9522\n"] {
            assert_eq!(
                operation(MooseFsDaemon::Chunkserver, changed),
                "reconnect",
                "it tells the master where it listens now: {changed}"
            );
        }

        assert_eq!(
            operation(MooseFsDaemon::Chunkserver, "MASTER_PORT = 9420\nBIND_HOST = *\n"),
            "reload",
            "its defaults"
        );
        assert_eq!(
            operation(
                MooseFsDaemon::Chunkserver,
                "CSSERV_LISTEN_HOST = *\nCSSERV_LISTEN_PORT = 9422\n"
            ),
            "reload"
        );
        assert_eq!(
            operation(MooseFsDaemon::Chunkserver, "MASTER_PORT = 9520\nNICE_LEVEL = 1\n"),
            "restart"
        );
    }
}
