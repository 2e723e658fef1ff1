//! Version, secrets and daemon settings of MooseFS.

use super::*;
use crate::inventory::kept::SecretKind;

/// Free key/value settings of one daemon's `.cfg` file, in the order written.
pub type Settings = IndexMap<String, String>;

/// Settings with the place of each key.
pub type PlacedSettings = IndexMap<String, Placed<String>>;

#[derive(Debug, Clone, Serialize)]
pub struct MooseFs {
    pub version: VersionLine,
    pub auth: Secret,
    pub master: Settings,
    pub data_dir: String,
    pub cgi_port: u16,
}

/// MooseFS as it is written: with the places that checks need.
#[derive(Debug)]
pub struct MooseFsPart {
    pub values: MooseFs,
    pub master: PlacedSettings,
    pub cgi_port_at: Pos,
}

/// Settings without their places.
pub fn unplaced(settings: &PlacedSettings) -> Settings {
    settings.iter().map(|(k, v)| (k.clone(), v.value.clone())).collect()
}

impl MooseFsPart {
    /// With it come the settings of all metaloggers and of all chunkservers.
    pub fn read(f: &mut Fields<'_, '_>) -> (Option<Self>, PlacedSettings, PlacedSettings) {
        let auth = f.must("auth", "AUTH_CODE shared by master and chunkservers").cluster_secret(SecretKind::AuthCode, rule::auth_code);
        let version =
            f.key("version", "line of releases: 2.0, 3.0 (default) or 4").by(Shape::Either(vec![Shape::Text, Shape::Number]), version);
        let data_dir = f.key("data_dir", "directory under the mount point that holds the metadata; default mfs").text(rule::directory_name);
        let cgi_port = f.key("cgi_port", "port of the web monitor; default 9425").port();
        let master = f.key("master", "further settings of mfsmaster.cfg").settings(Daemon::Master);
        let metalogger = f.key("metalogger", "further settings of mfsmetalogger.cfg on every metalogger").settings(Daemon::Metalogger);
        let chunkserver = f.key("chunkserver", "further settings of mfschunkserver.cfg on every chunkserver").settings(Daemon::Chunkserver);
        if let Some(mode) = master.get("CHANGELOG_SAVE_MODE").filter(|mode| mode.value != "2") {
            let message = format!("CHANGELOG_SAVE_MODE = {} loses acknowledged changes when the active master loses power", mode.value);
            f.r.findings.warn(mode.at, message, "leave it out: mfsctl sets 2, which lost nothing in tests");
        }
        let version = if f.get("version").is_some() { version } else { Some(VersionLine::V3) };
        let (data_dir, cgi_port) = (data_dir.unwrap_or("mfs".into()), cgi_port.unwrap_or(9425));
        let values = version.zip(auth).map(|(version, auth)| MooseFs { version, auth, master: unplaced(&master), data_dir, cgi_port });
        (values.map(|values| Self { values, master, cgi_port_at: f.place("cgi_port") }), metalogger, chunkserver)
    }
}

fn version(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<VersionLine> {
    let text = r.text(tree, what)?;
    match text.value.as_str() {
        "2" | "2.0" => Some(VersionLine::V2),
        "3" | "3.0" => Some(VersionLine::V3),
        "4" | "4.x" | "4.0" => Some(VersionLine::V4),
        other => {
            r.error(text.at, format!("unknown MooseFS version {other:?}"), "known lines: 2.0, 3.0, 4");
            None
        }
    }
}

impl Key<'_, '_, '_> {
    /// Reads free settings of a daemon.
    pub fn settings(self, daemon: Daemon) -> PlacedSettings {
        let settings = self.by(Shape::Settings, |r, tree, what| {
            let mut settings = IndexMap::new();
            for (key, value) in r.named(tree, what) {
                if let Some(instead) = daemon.instead(&key.value) {
                    r.error(key.at, format!("{} cannot be set in {what}", key.value), instead);
                } else if let Err(rule) = rule::setting_key(&key.value) {
                    r.error(key.at, format!("wrong setting name {:?} in {what}", key.value), rule);
                } else if let Some(text) = r.checked(value, &format!("value of {}", key.value), rule::setting_value) {
                    settings.insert(key.value.clone(), Placed::new(text.value, key.at));
                }
            }
            Some(settings)
        });
        settings.unwrap_or_default()
    }
}
