//! VRRP between the masters, and the takeover: its deadlines, and who votes.

use super::*;
use crate::inventory::kept::SecretKind;

#[derive(Debug, Clone, Serialize)]
pub struct Keepalived {
    pub router_id: u8,
    /// Seconds; fractions need VRRP version 3.
    pub advert_interval: f64,
    pub unicast: bool,
    /// VRRP version 2 only.
    pub password: Option<Secret>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Ha {
    pub witnesses: Vec<String>,
    pub witness_port: u16,
    pub witness_secret: Secret,
    #[serde(serialize_with = "duration")]
    pub promote_wait: Duration,
    #[serde(serialize_with = "duration")]
    pub stop_wait: Duration,
    #[serde(serialize_with = "duration")]
    pub fence_wait: Duration,
    #[serde(serialize_with = "duration")]
    pub fence_handicap: Duration,
    /// MiB kept in reserve on the metadata volume; `None` lets the node choose by the volume's size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserve_mib: Option<u64>,
}

/// The takeover as it is written: whether a secret is needed is known only when the witnesses are.
#[derive(Debug)]
pub struct HaPart {
    /// Deadlines, port and secret, with defaults filled in.
    pub values: Ha,
    pub witnesses: Option<Vec<Placed<String>>>,
    pub port_at: Pos,
    /// Whether a secret was written, even a wrong one.
    pub secret_written: bool,
}

impl Keepalived {
    pub fn read(f: &mut Fields<'_, '_>) -> Self {
        let router_id = f.key("router_id", "virtual_router_id, unique in the network segment; default 51").int(1, 255).unwrap_or(51);
        let interval =
            f.key("advert_interval", "seconds between adverts; default 0.5, or 1 with a password").by(Shape::Number, Reader::number);
        if let Some(i) = interval.as_ref().filter(|i| !(0.1..=40.0).contains(&i.value)) {
            f.r.error(i.at, format!("advert_interval {} is out of range", i.value), "from 0.1 to 40 seconds");
        }
        let unicast = f.key("mode", "how adverts are sent; default unicast").word(&["unicast", "multicast"]) != Some("multicast");
        let password = f
            .key("password", "VRRP password, at most 8 characters; only with a whole advert_interval")
            .lost("the masters' adverts have none")
            .cluster_secret(SecretKind::Keepalived, rule::vrrp_password);
        if let Some(i) = interval.as_ref().filter(|i| i.value.fract() != 0.0 && password.is_some()) {
            let message = format!("a keepalived password has no effect with advert_interval {}", i.value);
            f.r.error(
                i.at,
                message,
                "fractions of a second need VRRP version 3, which has no authentication: use 1, or remove the password",
            );
        }
        let usual = if password.is_some() { 1.0 } else { 0.5 };
        Self { router_id, advert_interval: interval.map_or(usual, |i| i.value), unicast, password }
    }
}

impl HaPart {
    pub fn read(f: &mut Fields<'_, '_>) -> Self {
        let witnesses = f.key("witnesses", "nodes that vote; default: chunkservers, and metaloggers that are not masters").texts();
        let witness_port = f.key("witness_port", "port of the vote service; default 9479").port().unwrap_or(9479);
        let witness_secret = "secret between masters and witnesses; required when there are witnesses";
        let witness_secret =
            f.key("witness_secret", witness_secret).cluster_secret(SecretKind::Witness, rule::witness_secret).unwrap_or(Secret::new(""));
        let mut wait = |key, about, usual| f.key(key, about).duration().unwrap_or(Duration::from_millis(usual));
        let mut values = Ha {
            witnesses: Vec::new(),
            witness_port,
            witness_secret,
            promote_wait: wait("promote_wait", "longest time until a standby is DRBD Primary; default 30s", 30_000),
            stop_wait: wait(
                "stop_wait",
                "a master that stops is killed when its save has made no progress for so long; default 45s",
                45_000,
            ),
            fence_wait: wait("fence_wait", "how long a cut-off primary tries for votes before it fences itself; default 10s", 10_000),
            fence_handicap: wait(
                "fence_handicap",
                "how long a secondary waits before it asks for votes, so that the primary is first; default 500ms",
                500,
            ),
            reserve_mib: None,
        };
        let about = "space reserved on the metadata volume and released when it is full, so that changes can still be written; default 5 % \
                     of it, 8MiB to 4GiB";
        values.reserve_mib = f.key("reserve", about).by(Shape::Either(vec![Shape::Word(&["none"]), Shape::Size]), reserve);
        Self { values, witnesses, port_at: f.place("witness_port"), secret_written: f.get("witness_secret").is_some() }
    }
}

fn reserve(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<u64> {
    match &tree.kind {
        Kind::Scalar { text, .. } if text == "none" => Some(0),
        // Earlier inventories may have bytes without a unit here, and their clusters serve.
        Kind::Scalar { text, .. } if text.parse().is_ok_and(|bytes: u64| (1..unit::PLAIN_BYTES).contains(&bytes)) => {
            let text = r.text(tree, what)?;
            r.plain_bytes(&text, what);
            text.value.parse::<u64>().ok().map(|bytes| bytes.div_ceil(1024 * 1024))
        }
        // Below a MiB it would be no reserve.
        _ => r.size(tree, what).map(|size| size.value.div_ceil(1024 * 1024)),
    }
}

/// Writes a duration as inventories do.
fn duration<S: serde::Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&unit::show_duration(*value))
}
