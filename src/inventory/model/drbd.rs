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
    pub resync_rate: TransferRate,
    /// In seconds.
    pub startup_timeout: u64,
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
                .key("resync_rate", "rate of a resync; default 200MiB per second")
                .read_with(ValueShape::Rate, read_resync_rate)
                .unwrap_or_else(|| TransferRate::from_mib(200)),
            startup_timeout: f
                .key("startup_timeout", "how long a booting node waits for its peer; default 15s")
                .duration(STARTUP_TIMEOUT)
                .map_or(15, |timeout| timeout.as_secs()),
            secret: secret?,
        };
        Some(Located::new(drbd, f.position_of("port")))
    }

    /// Returns the minor number of the DRBD device, which is the number at the end of its path.
    pub fn minor(&self) -> u32 {
        self.device.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0)
    }
}

const STARTUP_TIMEOUT: DurationRule = TIMEOUT.at_least(duration::SECOND).in_seconds();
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
fn read_resync_rate(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<TransferRate> {
    let number = tree.untagged_text().and_then(|text| text.parse::<u32>().ok());
    let Some((kib, rate)) =
        number.and_then(|kib| Some((kib, TransferRate::parse(&format!("{kib}K")).ok()?)))
    else {
        return Some(reader.read_value(tree, label, TransferRate::parse)?.value);
    };

    reader.diagnostics.warn(
        tree.at,
        format!("{label} has no unit: DRBD copies {kib} KiB per second"),
        format!("write {kib}K, or 200M"),
    );
    Some(rate.value)
}
