//! Derives the timers with which DRBD and keepalived detect a lost peer from
//! `ha.tolerated_silence`. See [`DrbdTimers`] and [`VrrpTimers`].

use serde::Serialize;

use crate::inventory::model::Cluster;

/// DRBD's `ping-timeout` in `global_common.conf`, in tenths of a second.
const COMMON_PING_TIMEOUT: u128 = 5;
/// DRBD's `timeout` in `global_common.conf`, in tenths of a second.
const COMMON_TIMEOUT: u128 = 30;
/// DRBD's default `ko-count`: the number of timeouts after which it drops a peer whose disk hangs.
const DEFAULT_KO_COUNT: u128 = 7;
/// The number of advert intervals after which standard VRRP elects the standby.
const STANDARD_DOWN_TIMER_ADVERTS: u32 = 3;

/// The `net` options with which the cluster's resource overrides DRBD's common section, so that
/// other resources are not affected. Times are in tenths of a second.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct DrbdTimers {
    ping_timeout: u128,
    /// Exceeds `ping_timeout`, because each expiry sends a new ping and restarts that timer.
    timeout: u128,
    /// Falls as `timeout` rises, because a hung disk on the peer stalls writes for their product.
    ko_count: u128,
    /// How long DRBD sleeps while it connects, by default `ping_timeout`. Needs DRBD 8.4.5.
    socket_check_timeout: u128,
}

impl DrbdTimers {
    /// Returns the timers for `cluster`, or `None` if those of the common section apply.
    pub fn derive(cluster: &Cluster) -> Option<Self> {
        // Rounded down, because the HA agent relies on an upper bound of the detection time.
        let extra_tenths = cluster.ha.extra_tolerance().as_millis() / 100;
        if extra_tenths == 0 {
            return None;
        }

        let timeout = COMMON_TIMEOUT + extra_tenths;
        Some(Self {
            ping_timeout: COMMON_PING_TIMEOUT + extra_tenths,
            timeout,
            ko_count: (DEFAULT_KO_COUNT * COMMON_TIMEOUT + extra_tenths).div_ceil(timeout),
            socket_check_timeout: COMMON_PING_TIMEOUT,
        })
    }
}

/// The optional features of keepalived that both masters have.
#[derive(Debug, Clone, Copy)]
pub struct VrrpFeatures {
    /// Whether the advert interval may have fractions of a second.
    pub short_adverts: bool,
    /// Whether keepalived has the option `down_timer_adverts`.
    pub down_timer: bool,
}

/// The timers of keepalived's VRRP instance.
#[derive(Debug, PartialEq)]
pub struct VrrpTimers {
    /// Seconds between adverts.
    pub advert_interval: f64,
    /// The number of intervals after the last advert until the standby is elected, or `None` for
    /// the standard three.
    pub down_timer_adverts: Option<u32>,
}

impl VrrpTimers {
    /// Returns the timers that elect the standby soonest after the tolerated silence.
    ///
    /// A silence can begin almost one interval after the last advert, so a timer of `n` intervals
    /// tolerates a silence of only `n - 1`.
    pub fn derive(cluster: &Cluster, features: VrrpFeatures) -> Self {
        let allows_fractions = features.short_adverts && cluster.keepalived.password.is_none();
        let round_up = |seconds: f64| if allows_fractions { seconds } else { seconds.ceil() };
        if !features.down_timer || cluster.ha.extra_tolerance().is_zero() {
            let advert_interval = round_up(standard_advert_interval(cluster));
            return Self { advert_interval, down_timer_adverts: None };
        }

        let advert_interval = round_up(cluster.keepalived.advert_interval);
        let silent_intervals = cluster.ha.tolerated_silence.as_secs_f64() / advert_interval;
        // A valid inventory gives at most 61, and keepalived accepts 100.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let adverts = silent_intervals.ceil() as u32 + 1;

        let down_timer_adverts = (adverts > STANDARD_DOWN_TIMER_ADVERTS).then_some(adverts);
        Self { advert_interval, down_timer_adverts }
    }
}

/// Returns the advert interval, in seconds, that tolerates the silence in standard VRRP, without
/// `down_timer_adverts`.
pub fn standard_advert_interval(cluster: &Cluster) -> f64 {
    let configured = cluster.keepalived.advert_interval;
    if cluster.ha.extra_tolerance().is_zero() {
        return configured;
    }
    configured.max(cluster.ha.tolerated_silence.as_secs_f64().ceil() / 2.0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::inventory::secret::Secret;
    use crate::step::testing::{StepFixture, render_outcome, step_planner};

    fn fixture_tolerating(milliseconds: u64) -> StepFixture {
        let mut world = StepFixture::new();
        world.cluster.keepalived.password = None;
        world.cluster.keepalived.advert_interval = 0.5;
        world.cluster.ha.tolerated_silence = Duration::from_millis(milliseconds);
        world
    }

    fn render_step(world: &StepFixture, name: &str) -> String {
        render_outcome(&world.plan("node1", step_planner(name)))
    }

    #[test]
    fn drbd_timers_grow_by_the_extra_tolerance() {
        assert_eq!(DrbdTimers::derive(&fixture_tolerating(1000).cluster), None);

        for (silence, ping_timeout, timeout, ko_count) in
            [(1550, 10, 35, 7), (10_000, 95, 120, 3), (30_000, 295, 320, 2)]
        {
            let expected = DrbdTimers { ping_timeout, timeout, ko_count, socket_check_timeout: 5 };
            assert_eq!(DrbdTimers::derive(&fixture_tolerating(silence).cluster), Some(expected));
        }
    }

    #[test]
    fn vrrp_timers_use_the_features_of_keepalived() {
        for (silence, short_adverts, down_timer, advert_interval, down_timer_adverts) in [
            (1000, true, true, 0.5, None),
            (1000, true, false, 0.5, None),
            (1000, false, true, 1.0, None),
            (1200, true, true, 0.5, Some(4)),
            (2000, false, true, 1.0, None),
            (5000, true, true, 0.5, Some(11)),
            (5000, false, true, 1.0, Some(6)),
            (5000, true, false, 2.5, None),
            (5000, false, false, 3.0, None),
            (30_000, true, true, 0.5, Some(61)),
        ] {
            let features = VrrpFeatures { short_adverts, down_timer };
            assert_eq!(
                VrrpTimers::derive(&fixture_tolerating(silence).cluster, features),
                VrrpTimers { advert_interval, down_timer_adverts },
                "{silence} ms, {features:?}"
            );
        }
    }

    #[test]
    fn a_lost_carrier_is_a_fault_if_drbd_would_not_notice_it() {
        let mut world = StepFixture::new();
        assert!(render_step(&world, "keepalived-config").contains("dont_track_primary"));

        let own_address = world.cluster.node("node1").unwrap().address;
        let addresses = &mut world.facts_mut("node1").network.addresses;
        let mut second = addresses.iter().find(|a| a.address == own_address).unwrap().clone();
        second.interface = "clients0".to_owned();
        second.address = (u32::from(own_address) + 100).into();
        addresses.push(second);
        world.cluster.vip.interface = Some("clients0".to_owned());

        let text = render_step(&world, "keepalived-config");
        assert!(text.contains("interface clients0") && !text.contains("dont_track"), "{text}");
    }

    #[test]
    fn a_password_needs_whole_seconds() {
        let mut world = fixture_tolerating(5000);
        world.cluster.keepalived.password = Some(Secret::new("vrrp-pw8"));
        world.install_package("node1", "keepalived", "2.1.5-1");

        assert!(render_step(&world, "keepalived-config").contains("advert_int 3\n"));
    }

    #[test]
    fn the_default_tolerance_keeps_a_short_advert_interval() {
        let mut cluster = fixture_tolerating(1000).cluster;
        cluster.keepalived.advert_interval = 0.1;

        let features = VrrpFeatures { short_adverts: true, down_timer: true };
        let expected = VrrpTimers { advert_interval: 0.1, down_timer_adverts: None };
        assert_eq!(VrrpTimers::derive(&cluster, features), expected);
    }

    #[test]
    fn the_down_timer_is_used_only_if_both_masters_have_it() {
        let mut world = fixture_tolerating(10_000);
        world.install_package("node1", "keepalived", "2.2.8-1");
        world.install_package("node2", "keepalived", "2.2.8-1");
        let text = render_step(&world, "keepalived-config");
        assert!(text.contains("down_timer_adverts 21\n"), "{text}");

        world.install_package("node2", "keepalived", "2.1.5-1");
        let text = render_step(&world, "keepalived-config");
        assert!(text.contains("advert_int 5\n") && !text.contains("down_timer"), "{text}");

        world.plan_and_apply("node1", step_planner("keepalived-config"));
        world.state.insert("node2".into(), Err("no route".into()));
        assert!(world.plan("node1", step_planner("keepalived-config")).actions().is_empty());
    }

    #[test]
    fn drbd_and_the_agent_get_the_tolerance() {
        let mut world = fixture_tolerating(10_000);
        let text = render_step(&world, "drbd-config") + &render_step(&world, "ha-files");
        for line in
            ["ping-timeout 95;", "TOLERATED_SILENCE_MS=10000", "SETTLE=24", "WAIT_FOR_QUORUM=yes"]
        {
            assert!(text.contains(&format!(" {line}\n")), "{line}: {text}");
        }

        world.cluster.ha.wait_for_quorum = false;
        assert!(render_step(&world, "ha-files").contains("WAIT_FOR_QUORUM=no\n"));
    }
}
