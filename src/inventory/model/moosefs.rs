//! The `moosefs` section of the inventory: version, secret and daemon settings. See
//! [`MooseFsConfig`].

use super::*;
use crate::inventory::stored_secret::SecretKind;

/// The port of the web monitor, unless another one is configured.
pub const DEFAULT_CGI_PORT: u16 = 9425;

/// The free-form settings of one daemon's `.cfg` file, in the order written.
pub type DaemonSettings = IndexMap<String, String>;

/// Daemon settings with the position of each key.
pub type LocatedSettings = IndexMap<String, Located<String>>;

/// The cluster-wide MooseFS settings.
#[derive(Debug, Clone, Serialize)]
pub struct MooseFsConfig {
    pub version: VersionLine,
    pub auth: Secret,
    /// Whether the masters admit only chunkservers that have `auth`.
    pub require_auth: bool,
    pub master: DaemonSettings,
    pub data_dir: String,
    pub cgi_port: u16,
    /// Whether the web monitor listens on all addresses, and not only on the loopback address.
    pub cgi_public: bool,
    /// The networks that may see the web monitor without SSH.
    pub cgi_networks: Vec<String>,
    /// Whether the port filter leaves the web monitor alone, as an explicit `cgi_public: yes` asks.
    pub cgi_unfiltered: bool,
    /// The names of settings that are written although mfsctl does not know them.
    pub extra_keys: Vec<String>,
}

impl MooseFsConfig {
    /// Returns the `AUTH_CODE` that chunkservers need, or `None` if the cluster works without one.
    pub fn required_auth_code(&self) -> Option<&str> {
        self.require_auth.then(|| self.auth.expose())
    }
}

/// The `moosefs` section with the positions that the checks need.
#[derive(Debug)]
pub struct RawMooseFsConfig {
    pub values: MooseFsConfig,
    pub master: LocatedSettings,
    pub cgi_port_at: SourcePosition,
}

/// Returns the settings without their positions.
pub fn strip_positions(settings: &LocatedSettings) -> DaemonSettings {
    settings.iter().map(|(k, v)| (k.clone(), v.value.clone())).collect()
}

impl RawMooseFsConfig {
    /// Reads the `moosefs` section. Returns it, unless the version or the secret is unusable,
    /// followed by the settings shared by all metaloggers and by all chunkservers.
    pub fn read(f: &mut FieldReader<'_, '_>) -> (Option<Self>, LocatedSettings, LocatedSettings) {
        let auth = f
            .required_key("auth", "AUTH_CODE shared by master and chunkservers")
            .cluster_secret(SecretKind::AuthCode, rule::validate_auth_code);
        let require_auth = f
            .key("require_auth", "no: the masters admit chunkservers without `auth`; default yes")
            .bool();
        let version = f.key("version", "release series: 2.0, 3.0 (default) or 4").read_with(
            ValueShape::AnyOf(vec![ValueShape::Text, ValueShape::Number]),
            read_version_line,
        );
        let data_dir = f
            .key("data_dir", "directory under the mount point that holds the metadata; default mfs")
            .text(rule::validate_relative_directory);
        let cgi_port = f.key("cgi_port", "port of the web monitor; default 9425").port();
        let cgi_public = f
            .key(
                "cgi_public",
                "yes: the web monitor's port is not filtered; no: it listens only on 127.0.0.1",
            )
            .bool();
        let cgi_networks = read_web_monitor_networks(f, cgi_public);
        let master = f
            .key("master", "additional settings of mfsmaster.cfg")
            .daemon_settings(MooseFsDaemon::Master);
        let metalogger = f
            .key("metalogger", "additional settings of mfsmetalogger.cfg on every metalogger")
            .daemon_settings(MooseFsDaemon::Metalogger);
        let chunkserver = f
            .key("chunkserver", "additional settings of mfschunkserver.cfg on every chunkserver")
            .daemon_settings(MooseFsDaemon::Chunkserver);
        let extra_keys = f
            .key("extra_keys", "daemon settings that mfsctl does not know, and writes anyway")
            .text_list();

        if let Some(mode) = master.get("CHANGELOG_SAVE_MODE").filter(|mode| mode.value != "2") {
            let message = format!(
                "CHANGELOG_SAVE_MODE = {} loses acknowledged changes when the active master loses \
                 power",
                mode.value
            );
            f.reader.diagnostics.warn(
                mode.at,
                message,
                "remove the setting: mfsctl sets 2, which lost nothing in tests",
            );
        }

        let version = if f.get("version").is_some() { version } else { Some(VersionLine::V3) };
        let data_dir = data_dir.unwrap_or("mfs".into());
        let cgi_port = cgi_port.unwrap_or(DEFAULT_CGI_PORT);
        let values = version.zip(auth).map(|(version, auth)| MooseFsConfig {
            version,
            auth,
            require_auth: require_auth.unwrap_or(true),
            master: strip_positions(&master),
            data_dir,
            cgi_port,
            cgi_public: cgi_public.unwrap_or(true),
            cgi_unfiltered: cgi_public == Some(true) && cgi_networks.is_empty(),
            cgi_networks,
            extra_keys: extra_keys.into_iter().flatten().map(|key| key.value).collect(),
        });

        let cgi_port_at = f.position_of("cgi_port");
        let section = values.map(|values| Self { values, master, cgi_port_at });
        (section, metalogger, chunkserver)
    }
}

/// Reads `cgi_networks`, which contradicts `cgi_public: no`.
fn read_web_monitor_networks(f: &mut FieldReader<'_, '_>, is_public: Option<bool>) -> Vec<String> {
    let networks = f
        .key("cgi_networks", "who may see the web monitor without SSH: addresses or networks")
        .read_with(ValueShape::text_or_list(), |reader, tree, label| {
            Some(reader.read_texts(tree, label, true))
        })
        .unwrap_or_default();

    for network in &networks {
        if rule::parse_network_range(&network.value).is_none() {
            let message = format!("{:?} is not a network", network.value);
            f.reader.error(network.at, message, "write an address, a.b.c.d/len or from-to");
        }
    }
    if let (Some(first), Some(false)) = (networks.first(), is_public) {
        let message = "with `cgi_public: no`, the web monitor does not listen on the network";
        f.reader.error(first.at, message, "remove `cgi_public` or `cgi_networks`");
    }
    networks.into_iter().map(|network| network.value).collect()
}

/// Reads a MooseFS version line, such as `3.0` or `4`.
fn read_version_line(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<VersionLine> {
    let text = reader.read_text(tree, label)?;
    match text.value.as_str() {
        "2" | "2.0" => Some(VersionLine::V2),
        "3" | "3.0" => Some(VersionLine::V3),
        "4" | "4.x" | "4.0" => Some(VersionLine::V4),
        other => {
            reader.error(
                text.at,
                format!("unknown MooseFS version {other:?}"),
                "supported versions: 2.0, 3.0, 4",
            );
            None
        }
    }
}

impl KeyReader<'_, '_, '_> {
    /// Reads the free-form settings of a daemon. Malformed settings and those that mfsctl manages
    /// itself are errors.
    pub fn daemon_settings(self, daemon: MooseFsDaemon) -> LocatedSettings {
        let settings = self.read_with(ValueShape::Settings, |reader, tree, label| {
            let mut settings = IndexMap::new();
            for (key, value) in reader.read_entries(tree, label) {
                if let Some(instead) = daemon.managed_setting_hint(&key.value) {
                    reader.error(
                        key.at,
                        format!("{} cannot be set in {label}", key.value),
                        instead,
                    );
                } else if let Err(rule) = rule::validate_setting_key(&key.value) {
                    reader.error(
                        key.at,
                        format!("invalid setting name {:?} in {label}", key.value),
                        rule,
                    );
                } else if let Some(text) = reader.read_valid_text(
                    value,
                    &format!("value of {}", key.value),
                    rule::validate_setting_value,
                ) {
                    settings.insert(key.value.clone(), Located::new(text.value, key.at));
                }
            }
            Some(settings)
        });
        settings.unwrap_or_default()
    }
}
