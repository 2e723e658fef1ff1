//! The `keepalived` and `ha` sections of the inventory. See [`KeepalivedConfig`] and [`HaConfig`].

use super::*;
use crate::inventory::stored_secret::SecretKind;

/// The most witnesses that the HA agent can count.
pub const MAX_WITNESSES: usize = 128;
/// How many witnesses are chosen in a cluster with more candidates than [`MAX_WITNESSES`].
pub const SUGGESTED_WITNESSES: usize = 5;
/// The default and minimum of `ha.tolerated_silence`.
const DEFAULT_TOLERATED_SILENCE: Duration = Duration::from_secs(1);
/// The maximum of `ha.tolerated_silence`, which is that of DRBD's `ping-timeout`.
const MAX_TOLERATED_SILENCE: Duration = Duration::from_secs(30);
const DEFAULT_FENCE_TIMEOUT: Duration = Duration::from_secs(10);
const ADVERT_INTERVAL: DurationRule =
    DurationRule::between(Duration::from_millis(100), Duration::from_secs(40))
        .in_seconds()
        .in_steps_of(duration::MILLISECOND);

/// The VRRP settings of the master pair.
#[derive(Debug, Clone, Serialize)]
pub struct KeepalivedConfig {
    pub router_id: u8,
    /// Seconds; fractions need VRRP version 3.
    pub advert_interval: f64,
    /// Whether the inventory sets the advert interval.
    #[serde(skip)]
    pub has_advert_interval: bool,
    pub unicast: bool,
    /// VRRP version 2 only.
    pub password: Option<Secret>,
}

/// The failover settings: the witnesses, the timeouts, the reserved space, the warm standby, group
/// commit and the durability.
#[derive(Debug, Clone, Serialize)]
pub struct HaConfig {
    pub witnesses: Vec<String>,
    pub witness_port: u16,
    pub witness_secret: Secret,
    /// How long the active master may be unreachable before a failover begins.
    #[serde(serialize_with = "serialize_duration")]
    pub tolerated_silence: Duration,
    #[serde(serialize_with = "serialize_duration")]
    pub promote_wait: Duration,
    #[serde(serialize_with = "serialize_duration")]
    pub stop_wait: Duration,
    /// `None` unless the inventory sets it. Read it through [`Self::fence_timeout`].
    #[serde(serialize_with = "serialize_limit")]
    pub fence_wait: Option<Duration>,
    /// Whether a master without peer and quorum waits indefinitely, instead of stepping down after
    /// `fence_wait`. True unless the inventory sets that key.
    pub wait_for_quorum: bool,
    #[serde(serialize_with = "serialize_duration")]
    pub fence_handicap: Duration,
    /// MiB kept in reserve on the metadata volume; `None` lets the node choose by the volume's
    /// size.
    pub reserve_mib: Option<u64>,
    /// Whether the HA agent arms `/dev/watchdog` while its node is Primary.
    pub watchdog: bool,
    pub warm_standby: WarmStandbyMode,
    pub group_commit: GroupCommitMode,
    pub durability: Durability,
}

impl HaConfig {
    /// Returns how long a master tries to get a quorum before it steps down, or begins to wait for one.
    pub fn fence_timeout(&self) -> Duration {
        self.fence_wait.unwrap_or(DEFAULT_FENCE_TIMEOUT)
    }

    /// Returns the time by which the tolerated silence exceeds its default.
    pub fn extra_tolerance(&self) -> Duration {
        self.tolerated_silence.saturating_sub(DEFAULT_TOLERATED_SILENCE)
    }
}

/// Where a metadata change must be before mfsmaster acknowledges it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// On the disks of both masters.
    #[default]
    Disks,
    /// In the memory of both masters, or on the disks while the standby does not confirm.
    Memory,
}

/// Whether mfsmaster flushes its changes in batches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupCommitMode {
    /// Wherever the installed mfsmaster passes the trial.
    #[default]
    Auto,
    No,
}

impl GroupCommitMode {
    /// Returns the keyword that the inventory and the HA agent's settings use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::No => "no",
        }
    }
}

/// Whether the standby keeps the metadata in memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum WarmStandbyMode {
    /// Only if loading the metadata would delay a failover.
    #[default]
    Auto,
    /// At any size of the metadata.
    Yes,
    No,
}

impl WarmStandbyMode {
    /// Returns the keyword that the inventory and the HA agent's settings use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Yes => "yes",
            Self::No => "no",
        }
    }
}

/// The `ha` section as it is written. Whether it needs a secret is known only when the witnesses
/// have been determined.
#[derive(Debug)]
pub struct RawHaConfig {
    /// The timeouts, port and secret, with defaults filled in.
    pub values: HaConfig,
    pub witnesses: Option<Vec<Located<String>>>,
    pub port_at: SourcePosition,
    pub durability_at: SourcePosition,
    /// Whether a secret was given, even an invalid one.
    pub has_secret_key: bool,
}

impl KeepalivedConfig {
    /// Reads the `keepalived` section. A password together with a fractional advert interval is an
    /// error.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Self {
        let router_id = f
            .key("router_id", "virtual_router_id, unique in the network segment; default 51")
            .int(1, 255)
            .unwrap_or(51);
        let interval = f
            .key(
                "advert_interval",
                "time between VRRP advertisements; default 0.5s, or 1s with a password",
            )
            .read_with(ValueShape::duration(ADVERT_INTERVAL), read_advert_interval);

        let unicast = f
            .key("mode", "how VRRP advertisements are sent; default unicast")
            .one_of(&["unicast", "multicast"])
            != Some("multicast");
        let password = f
            .key(
                "password",
                "VRRP password, at most 8 characters; requires an advert_interval in whole seconds",
            )
            .warn_if_swallowed("VRRP advertisements are not authenticated")
            .cluster_secret(SecretKind::Keepalived, rule::validate_vrrp_password);

        if let Some(i) = interval.as_ref().filter(|i| i.value.fract() != 0.0 && password.is_some())
        {
            let message =
                format!("a keepalived password has no effect with advert_interval {}", i.value);
            f.reader.error(
                i.at,
                message,
                "fractions of a second need VRRP version 3, which has no authentication: use 1, or \
                 remove the password",
            );
        }

        let default_interval = if password.is_some() { 1.0 } else { 0.5 };
        Self {
            router_id,
            has_advert_interval: interval.is_some(),
            advert_interval: interval.map_or(default_interval, |i| i.value),
            unicast,
            password,
        }
    }
}

impl RawHaConfig {
    /// Reads the `ha` section and fills in the defaults, except for the witnesses.
    pub fn read(f: &mut FieldReader<'_, '_>, keepalived: &KeepalivedConfig) -> Self {
        let witnesses = f
            .key(
                "witnesses",
                "nodes whose votes form the quorum; default: chunkservers, and metaloggers that \
                 are not masters",
            )
            .text_list();
        let witness_port = f
            .key(
                "witness_port",
                "port of the witness service, also used between the masters; default 9479",
            )
            .port()
            .unwrap_or(9479);

        let witness_secret = "secret shared by masters and witnesses; required when there are witnesses, and with \
             `durability: memory`";
        let witness_secret = f
            .key("witness_secret", witness_secret)
            .cluster_secret(SecretKind::Witness, rule::validate_witness_secret)
            .unwrap_or(Secret::new(""));

        let tolerated_silence =
            read_tolerated_silence(f, keepalived).unwrap_or(DEFAULT_TOLERATED_SILENCE);
        let wait_for_quorum = f.get("fence_wait").is_none();
        let mut read_timeout = |key, about| f.key(key, about).duration(TIMEOUT);
        let mut values = HaConfig {
            witnesses: Vec::new(),
            witness_port,
            witness_secret,
            tolerated_silence,
            promote_wait: read_timeout(
                "promote_wait",
                "timeout for promoting the standby to DRBD Primary; default 30s",
            )
            .unwrap_or(Duration::from_secs(30)),
            stop_wait: read_timeout(
                "stop_wait",
                "how long a stopping mfsmaster may make no progress saving its metadata before it \
                 is killed; default 45s",
            )
            .unwrap_or(Duration::from_secs(45)),
            fence_wait: read_timeout(
                "fence_wait",
                "how long a master without peer and quorum waits before it steps down; default \
                 unlimited",
            ),
            wait_for_quorum,
            fence_handicap: read_timeout(
                "fence_handicap",
                "how long a DRBD Secondary waits before it requests votes, so that the Primary can \
                 request them first; default 500ms",
            )
            .unwrap_or(Duration::from_millis(500)),
            reserve_mib: None,
            watchdog: false,
            warm_standby: WarmStandbyMode::default(),
            group_commit: GroupCommitMode::default(),
            durability: Durability::default(),
        };

        let about = "space reserved on the metadata volume and released when it is full, so that \
                     changes can still be written; default 5 % of the volume, 8MiB to 4GiB";
        values.reserve_mib = f.key("reserve", about).read_with(
            ValueShape::AnyOf(vec![ValueShape::OneOf(&["none"]), ValueShape::Size]),
            read_reserve_mib,
        );

        let about = "arm /dev/watchdog on the active master, so that it reboots if its HA agent \
                     stays frozen; default false";
        values.watchdog = f.key("watchdog", about).bool().unwrap_or(false);
        let about = "whether the standby keeps the metadata in memory; default auto: only if \
                     loading takes more than 2 seconds";
        values.warm_standby = match f.key("warm_standby", about).bool_or_auto() {
            Some(true) => WarmStandbyMode::Yes,
            Some(false) => WarmStandbyMode::No,
            None => WarmStandbyMode::Auto,
        };

        let about = "whether one disk flush covers all pending metadata changes; default auto: if \
                     the installed mfsmaster passes a test";
        values.group_commit = match f.key("group_commit", about).bool_or_auto() {
            Some(false) => GroupCommitMode::No,
            // Nothing overrides a failed trial, so yes means auto.
            Some(true) | None => GroupCommitMode::Auto,
        };

        let about = "where a metadata change is when it is acknowledged: on the disks of both \
                     masters, or in their memory, which is faster; default disks";
        values.durability = match f.key("durability", about).one_of(&["disks", "memory"]) {
            Some("memory") => Durability::Memory,
            _ => Durability::Disks,
        };

        Self {
            values,
            witnesses,
            port_at: f.position_of("witness_port"),
            durability_at: f.position_of("durability"),
            has_secret_key: f.get("witness_secret").is_some(),
        }
    }
}

/// Reads the advert interval in seconds. A number may have any spelling that YAML allows.
fn read_advert_interval(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<Located<f64>> {
    let number = tree.untagged_text().and_then(|text| text.parse().ok());
    let seconds = match number.filter(|seconds| (0.1..=40.0).contains(seconds)) {
        Some(seconds) => seconds,
        None => {
            reader.read_duration(tree, label, ADVERT_INTERVAL)?.value.as_millis() as f64 / 1000.0
        }
    };
    Some(Located::new(seconds, tree.at))
}

/// Reads `tolerated_silence`. A value that is out of range, or that an explicit advert interval
/// contradicts, is an error.
fn read_tolerated_silence(
    f: &mut FieldReader<'_, '_>,
    keepalived: &KeepalivedConfig,
) -> Option<Duration> {
    let about = "how long the active master may be unreachable before a failover begins, from 1s \
                 to 30s; default 1s";
    let range = DurationRule::between(DEFAULT_TOLERATED_SILENCE, MAX_TOLERATED_SILENCE);
    let silence = f.key("tolerated_silence", about).duration(range)?;
    let at = f.get("tolerated_silence")?.at;
    let setting = format!("tolerated_silence {}", duration::format_duration(silence));

    let interval = keepalived.advert_interval;
    let vrrp_tolerance = 2.0 * interval;
    if keepalived.has_advert_interval && vrrp_tolerance < silence.as_secs_f64() {
        let message = format!(
            "{setting} contradicts advert_interval {interval}, which tolerates only \
             {vrrp_tolerance}s"
        );
        f.reader.error(at, message, "remove keepalived.advert_interval: mfsctl then derives it");
        return None;
    }
    Some(silence)
}

/// Reads the reserved space on the metadata volume in MiB, rounded up. `none` and `no` are 0.
fn read_reserve_mib(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<u64> {
    match &tree.kind {
        YamlValue::Scalar { text, .. } if text == "none" || as_yes_or_no(tree) == Some(false) => {
            Some(0)
        }
        // Existing inventories may have bytes without a unit here, and their clusters work.
        YamlValue::Scalar { text, .. }
            if text
                .parse()
                .is_ok_and(|bytes: u64| (1..size::MIN_UNITLESS_BYTES).contains(&bytes)) =>
        {
            let text = reader.read_text(tree, label)?;
            reader.warn_if_unitless(&text, label);
            text.value.parse::<u64>().ok().map(|bytes| bytes.div_ceil(1024 * 1024))
        }
        // Round up, because less than one MiB would mean no reserve.
        _ => reader
            .read_size(tree, label, SizeRule::POSITIVE)
            .map(|size| size.value.div_ceil(1024 * 1024)),
    }
}

/// Serializes a duration in inventory notation, such as `1m30s`.
fn serialize_duration<S: serde::Serializer>(
    value: &Duration,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&duration::format_duration(*value))
}

fn serialize_limit<S: serde::Serializer>(
    limit: &Option<Duration>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match limit {
        Some(limit) => serialize_duration(limit, serializer),
        None => serializer.serialize_str("unlimited"),
    }
}
