//! The `.cfg` files of MooseFS's daemons, and which changes of them a reload takes up.

use serde_json::json;

pub use crate::inventory::daemon::Daemon;
use crate::inventory::daemon::RUNTIME;
use crate::inventory::layout::moosefs::DATA_DIR;
use crate::inventory::model::Settings;
use crate::step::config::file::ManagedFile;
use crate::step::config::template;
use crate::step::{Refusal, View};

const TEMPLATE: &str = include_str!("../../../playbooks/files/mfs-daemon.cfg.j2");
/// Settings for which a chunkserver leaves the master at a reload and comes back (mfschunkserver/masterconn.c, `masterconn_reload`, and
/// csserv.c, `csserv_reload`); AUTH_CODE has a stage of its own.
const CONNECTION: &str = "MASTER_HOST MASTER_PORT MASTER_TIMEOUT BIND_HOST CSSERV_LISTEN_HOST CSSERV_LISTEN_PORT";
/// The mark of a change of one of these.
pub const RECONNECT: &str = "moosefs-chunkserver:reconnect";

impl Daemon {
    /// Name of its unit without the suffix, as marks use it.
    pub fn unit(self) -> String {
        self.program().replace("mfs", "moosefs-")
    }

    /// The mark of one that is to restart; its start clears it.
    pub fn restart_mark(self) -> String {
        format!("{}:restart", self.unit())
    }

    /// The mark a change of its file sets: `UNIT:restart` when a key changed that a reload does not take up, [`RECONNECT`] when a
    /// chunkserver leaves the master for it.
    pub fn mark(self, before: Option<&str>, after: &str) -> String {
        let default = |key: &str| before.and_then(|_| packaged(self, key));
        let changed = |key: &str| setting(before.unwrap_or_default(), key).or(default(key)) != setting(after, key).or(default(key));
        let restart = RUNTIME.split_whitespace().any(changed);
        if !restart && self == Self::Chunkserver && CONNECTION.split_whitespace().any(changed) {
            return RECONNECT.to_owned();
        }
        format!("{}:{}", self.unit(), if restart { "restart" } else { "reload" })
    }
}

/// What a daemon takes where its file does not say: writing that down changes nothing for it.
fn packaged(daemon: Daemon, key: &str) -> Option<&'static str> {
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

/// What a daemon's file gives a key: the last line counts.
pub fn setting<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let lines = text.lines().filter(|l| !l.trim_start().starts_with('#'));
    lines.filter_map(|l| l.split_once('=')).rfind(|(k, _)| k.trim() == key).map(|(_, v)| v.trim())
}

/// A daemon's `.cfg`, with the mark of its change: the typed settings, each overridden by a free one of the same key, then the others.
///
/// The file belongs to root and the group `mfs`, which the daemon needs to read it again at a reload.
pub fn file(view: &View, daemon: Daemon, typed: &[(&str, &str)], free: &Settings) -> Result<ManagedFile, Refusal> {
    let (program, cluster) = (daemon.program(), &view.cluster.name);
    let typed = [&[("WORKING_USER", "mfs"), ("WORKING_GROUP", "mfs")][..], typed].concat();
    let over = |key: &str| free.get(key).map(String::as_str);
    let mut settings: Vec<(&str, &str)> = typed.iter().map(|(k, v)| (*k, over(k).unwrap_or(v))).collect();
    let others = free.iter().filter(|(k, _)| !typed.iter().any(|(t, _)| t == k));
    settings.extend(others.map(|(k, v)| (k.as_str(), v.as_str())));
    let context = json!({ "program": program, "cluster": cluster, "settings": settings });
    let content = template::render("mfs-daemon.cfg.j2", TEMPLATE, context)?;
    let path = format!("/etc/mfs/{program}.cfg");
    let mark = daemon.mark(view.facts.files.content(&path), &content);
    Ok(ManagedFile::new(path, content).mode(0o640).owned("root", "mfs").marks(mark))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_of_the_process_need_a_restart() {
        let mark = |before: &str, after: &str| Daemon::Chunkserver.mark(Some(before), after);
        assert_eq!(mark("AUTH_CODE = a\n", "AUTH_CODE = b\n"), "moosefs-chunkserver:reload");
        assert_eq!(mark("NICE_LEVEL = 1\nLABELS = A\n", "NICE_LEVEL = 1\n"), "moosefs-chunkserver:reload");
        assert_eq!(mark("NICE_LEVEL = 1\n", "# NICE_LEVEL = 1\n"), "moosefs-chunkserver:restart");
        assert_eq!(Daemon::Chunkserver.mark(None, "DATA_PATH = /x\n"), "moosefs-chunkserver:restart");
        let explicit = "WORKING_USER = mfs\nWORKING_GROUP = mfs\nDATA_PATH = /var/lib/mfs\n";
        assert_eq!(mark("MASTER_HOST = mfsmaster\nNICE_LEVEL = -19\n", explicit), "moosefs-chunkserver:reload", "as it runs already");
    }

    #[test]
    fn a_chunkserver_leaves_the_master_for_some_keys() {
        let mark = |daemon: Daemon, after: &str| daemon.mark(Some("MASTER_HOST = mfsmaster\nLABELS = A\n"), after);
        for changed in ["MASTER_HOST = other\n", "MASTER_PORT = 9520\n", "MASTER_TIMEOUT = 30\n", "BIND_HOST = 10.0.0.3\n"] {
            assert_eq!(mark(Daemon::Chunkserver, changed), RECONNECT, "{changed}");
            assert_eq!(mark(Daemon::Metalogger, changed), "moosefs-metalogger:reload", "{changed}");
        }
        for changed in ["CSSERV_LISTEN_HOST = 10.0.0.3\n", "CSSERV_LISTEN_PORT = 9522\n"] {
            assert_eq!(mark(Daemon::Chunkserver, changed), RECONNECT, "it tells the master where it listens now: {changed}");
        }
        assert_eq!(mark(Daemon::Chunkserver, "MASTER_PORT = 9420\nBIND_HOST = *\n"), "moosefs-chunkserver:reload", "its defaults");
        assert_eq!(mark(Daemon::Chunkserver, "CSSERV_LISTEN_HOST = *\nCSSERV_LISTEN_PORT = 9422\n"), "moosefs-chunkserver:reload");
        assert_eq!(mark(Daemon::Chunkserver, "MASTER_PORT = 9520\nNICE_LEVEL = 1\n"), "moosefs-chunkserver:restart");
    }
}
