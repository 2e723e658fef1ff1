//! The `drbd` section of the inventory. See [`DrbdConfig`].

use super::*;
use crate::inventory::stored_secret::SecretKind;

/// The settings of the DRBD resource that holds the metadata.
#[derive(Debug, Clone, Serialize)]
pub struct DrbdConfig {
    pub resource: String,
    pub device: String,
    pub port: u16,
    pub protocol: char,
    pub cram_hmac_alg: String,
    pub secret: Secret,
    pub resync_rate: String,
    pub startup_timeout: u32,
}

impl DrbdConfig {
    /// Reads the `drbd` section, located at its `port` key. Returns `None` if the secret is missing
    /// or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Located<Self>> {
        let secret = f
            .required_key("secret", "shared secret of the two peers, at most 63 characters")
            .cluster_secret(SecretKind::Drbd, rule::validate_drbd_secret);
        let drbd = Self {
            resource: f
                .key("resource", "resource name; default mfs")
                .text(rule::validate_drbd_resource_name)
                .unwrap_or("mfs".into()),
            device: f
                .key("device", "device; default /dev/drbd0")
                .text(rule::validate_drbd_device)
                .unwrap_or("/dev/drbd0".into()),
            port: f.key("port", "replication port; default 7788").port().unwrap_or(7788),
            protocol: f
                .key(
                    "protocol",
                    "replication protocol; default C, the only one that loses no acknowledged \
                     writes",
                )
                .read_with(ValueShape::OneOf(PROTOCOLS), read_protocol)
                .unwrap_or('C'),
            cram_hmac_alg: f
                .key("cram_hmac_alg", "hash algorithm for peer authentication; default sha1")
                .one_of(&["sha1", "sha256", "sha512", "md5"])
                .unwrap_or("sha1")
                .into(),
            resync_rate: f
                .key(
                    "resync_rate",
                    "resync rate in bytes per second, with a DRBD unit suffix; default 200M",
                )
                .read_with(ValueShape::Text, read_resync_rate)
                .unwrap_or("200M".into()),
            startup_timeout: f
                .key("startup_timeout", "seconds a booting node waits for its peer; default 15")
                .int(1, 3600)
                .unwrap_or(15),
            secret: secret?,
        };
        Some(Located::new(drbd, f.position_of("port")))
    }

    /// Returns the minor number of the DRBD device, which is the number at the end of its path.
    pub fn minor(&self) -> u32 {
        self.device.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0)
    }
}

const PROTOCOLS: &[&str] = &["A", "B", "C"];

/// Reads the replication protocol, and warns unless it is C.
fn read_protocol(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<char> {
    let protocol = reader.read_choice(tree, label, PROTOCOLS)?;
    if protocol != "C" {
        reader.diagnostics.warn(
            tree.at,
            format!("{label} {protocol} can lose acknowledged writes"),
            "use C, the default",
        );
    }
    protocol.chars().next()
}

/// Reads the resync rate. A number without a unit means KiB per second to DRBD; it only causes a
/// warning, because existing inventories may have one and their clusters work.
fn read_resync_rate(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<String> {
    let text = reader.read_text(tree, label)?;
    if let Some(kib) = text.value.parse::<u32>().ok().filter(|kib| (1..=4 << 20).contains(kib)) {
        reader.diagnostics.warn(
            text.at,
            format!("{label} has no unit: DRBD copies {kib} KiB per second"),
            format!("write {kib}K, or 200M"),
        );
        return Some(format!("{kib}K"));
    }
    reader.read_valid_text(tree, label, rule::validate_drbd_rate).map(|rate| rate.value)
}
