//! The DRBD resource under the metadata.

use super::*;
use crate::inventory::kept::SecretKind;

#[derive(Debug, Clone, Serialize)]
pub struct Drbd {
    pub resource: String,
    pub device: String,
    pub port: u16,
    pub protocol: char,
    pub cram_hmac_alg: String,
    pub secret: Secret,
    pub resync_rate: String,
    pub startup_timeout: u32,
}

impl Drbd {
    /// Placed at its port.
    pub fn read(f: &mut Fields<'_, '_>) -> Option<Placed<Self>> {
        let secret =
            f.must("secret", "shared secret of the two peers, at most 63 characters").cluster_secret(SecretKind::Drbd, rule::drbd_secret);
        let drbd = Self {
            resource: f.key("resource", "resource name; default mfs").text(rule::drbd_name).unwrap_or("mfs".into()),
            device: f.key("device", "device; default /dev/drbd0").text(rule::drbd_device).unwrap_or("/dev/drbd0".into()),
            port: f.key("port", "replication port; default 7788").port().unwrap_or(7788),
            protocol: f
                .key("protocol", "replication protocol; default C, the only one that loses nothing")
                .by(Shape::Word(PROTOCOLS), protocol)
                .unwrap_or('C'),
            cram_hmac_alg: f
                .key("cram_hmac_alg", "algorithm of the peers' authentication; default sha1")
                .word(&["sha1", "sha256", "sha512", "md5"])
                .unwrap_or("sha1")
                .into(),
            resync_rate: f
                .key("resync_rate", "resync rate in bytes per second, with its unit as DRBD writes it; default 200M")
                .by(Shape::Text, rate)
                .unwrap_or("200M".into()),
            startup_timeout: f.key("startup_timeout", "seconds a booting node waits for its peer; default 15").int(1, 3600).unwrap_or(15),
            secret: secret?,
        };
        Some(Placed::new(drbd, f.place("port")))
    }

    /// Minor number of the device: the digits at its end.
    pub fn minor(&self) -> u32 {
        self.device.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0)
    }
}

const PROTOCOLS: &[&str] = &["A", "B", "C"];

fn protocol(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<char> {
    let protocol = r.one_of(tree, what, PROTOCOLS)?;
    if protocol != "C" {
        r.findings.warn(tree.at, format!("{what} {protocol} can lose acknowledged writes"), "use C, the default");
    }
    protocol.chars().next()
}

/// Earlier inventories may have a rate without a unit, and their clusters serve: DRBD takes it for KiB a second.
fn rate(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<String> {
    let text = r.text(tree, what)?;
    if let Some(kib) = text.value.parse::<u32>().ok().filter(|kib| (1..=4 << 20).contains(kib)) {
        r.findings.warn(text.at, format!("{what} has no unit: DRBD copies {kib} KiB a second"), format!("write {kib}K, or 200M"));
        return Some(format!("{kib}K"));
    }
    r.checked(tree, what, rule::drbd_rate).map(|rate| rate.value)
}
