//! Collects the timings of a switchover from both masters, and predicts the pause of the next one.
//! See [`collect_switchover_timings`] and [`describe_expected_pause`].

use std::time::{Duration, Instant};

use moosefs::metadata::estimate_load_ms;
use remote::{CommandRequest, LogDetail};

use super::SwitchoverDirection;
use crate::engine::fleet::Fleet;
use crate::fact::journal::{SwitchoverPhase, SwitchoverTimings};
use crate::health::ClusterReport;
use crate::health::warm_standby::{BASE_PAUSE_MS, WarmStandbyView};
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::plural::format_count;
use crate::report::format;

/// Maximum time to fetch a master's timeline.
const TIMELINE_TIMEOUT: Duration = Duration::from_secs(20);
/// How much older than the request the first step may look, because of latency.
const LATENCY_ALLOWANCE_MS: u64 = 250;

/// Fetches the timelines of both masters and merges them, with times relative to `requested_at`,
/// when the switchover was requested. A master whose timeline cannot be fetched is left out.
pub fn collect_switchover_timings(
    fleet: &mut Fleet,
    direction: SwitchoverDirection,
    requested_at: Instant,
    gap_ms: Option<u64>,
    before: &ClusterReport,
) -> SwitchoverTimings {
    let from = &direction.from.name;
    let to = &direction.to.name;
    let request = CommandRequest::new([HA_SCRIPT, "timeline"])
        .with_timeout(TIMELINE_TIMEOUT)
        .with_log_detail(LogDetail::Full);

    let mut phases = Vec::new();
    for node in [from, to] {
        let Some(Ok(output)) = fleet.run_if_connected(node, &request) else {
            continue;
        };
        phases.extend(parse_timeline(node, &output.stdout_text(), requested_at.elapsed()));
    }

    phases.sort_by_key(|p| p.at_ms);
    let total_ms = phases.last().map_or(0, |p| p.at_ms);
    let inodes = before.master_report().map(|master| master.info.inodes);
    let was_warm = WarmStandbyView::of_standby(before).is_some_and(|standby| standby.is_warm);
    SwitchoverTimings {
        from: from.clone(),
        to: to.clone(),
        total_ms,
        gap_ms,
        inodes,
        was_warm,
        phases,
    }
}

/// Parses the output of `mfs-ha timeline` into phases that are timed from the request. Steps from
/// before the request belong to earlier runs and are dropped.
///
/// The lines are `now N` and `N STEP`, where N is the node's uptime in hundredths of a second.
fn parse_timeline(node: &str, text: &str, since_request: Duration) -> Vec<SwitchoverPhase> {
    let now = text.lines().find_map(|l| l.strip_prefix("now ")?.trim().parse::<u64>().ok());
    let Some(now) = now else { return Vec::new() };
    let since = u64::try_from(since_request.as_millis()).unwrap_or(u64::MAX);

    let step = |line: &str| {
        let (at, step) = line.split_once(' ')?;
        let age = now.checked_sub(at.parse::<u64>().ok()?)? * 10;
        (age <= since.saturating_add(LATENCY_ALLOWANCE_MS)).then(|| SwitchoverPhase {
            node: node.to_owned(),
            step: step.to_owned(),
            at_ms: since.saturating_sub(age),
        })
    };
    text.lines().filter_map(step).collect()
}

/// Pause from which the forecast warns of errors. MooseFS clients give up a request after about 132
/// s of silence.
const CLIENT_TIMEOUT_MS: u64 = 120_000;

/// Describes how long clients will stall and whether the standby is warm, for the confirmation
/// prompt.
///
/// The estimate comes from earlier switchovers (see [`comparable_gaps`]). Without any, it is based
/// on the time that a cold standby needs to load the metadata.
pub fn describe_expected_pause(
    history: &[SwitchoverTimings],
    report: Option<&ClusterReport>,
) -> String {
    let inodes = report.and_then(ClusterReport::master_report).map(|master| master.info.inodes);
    let standby = report.and_then(WarmStandbyView::of_standby);
    let is_warm = standby.as_ref().is_some_and(|standby| standby.is_warm);
    let measured_load_ms = standby.as_ref().and_then(|standby| standby.load_ms);
    let loading = if is_warm {
        0
    } else {
        measured_load_ms.unwrap_or_else(|| estimate_load_ms(inodes.unwrap_or_default().into()))
    };

    let gaps = comparable_gaps(history, inodes, is_warm, loading);
    let mut text = match gaps.as_slice() {
        [] if loading >= BASE_PAUSE_MS => format!(
            "clients will stall for about {:.0} s: the next master has to load {} (no \
             earlier switchover was measured from this control node)",
            (BASE_PAUSE_MS + loading) as f64 / 1000.0,
            format_count(format::format_number(inodes.unwrap_or_default().into()), "file")
        ),
        [] => "clients will stall for some seconds (no earlier switchover was measured from this \
               control node)"
            .to_owned(),
        gaps => describe_earlier_gaps(gaps),
    };

    if let Some(standby) = standby.filter(WarmStandbyView::is_worth_showing) {
        text += &format!("; {}", format::sanitize_line(&standby.to_string()));
    }

    let longest = gaps.last().copied().unwrap_or(BASE_PAUSE_MS + loading);
    if longest < CLIENT_TIMEOUT_MS {
        text
    } else {
        text + "; after two minutes their processes get errors"
    }
}

/// Describes the expected pause by the median and the range of the sorted `gaps`.
fn describe_earlier_gaps(gaps: &[u64]) -> String {
    let seconds = |ms: &u64| *ms as f64 / 1000.0;
    let first = gaps.first().map_or(0.0, seconds);
    let last = gaps.last().map_or(0.0, seconds);
    let median = gaps.get(gaps.len() / 2).map_or(0.0, seconds);
    format!(
        "clients will stall for about {median:.0} s ({first:.0} to {last:.0} s in {})",
        format_count(gaps.len(), "earlier switchover")
    )
}

/// Returns the sorted gaps of the last ten switchovers, as they would be with the current `inodes`
/// and the current standby.
///
/// If some of them began with a standby like the current one, warm or cold, only those count.
/// Otherwise the load time is removed from cold switchovers, or `load_ms` is added to warm ones.
fn comparable_gaps(
    history: &[SwitchoverTimings],
    inodes: Option<u32>,
    is_warm: bool,
    load_ms: u64,
) -> Vec<u64> {
    let recent = || history.iter().rev().take(10).filter(|timings| timings.gap_ms.is_some());
    let has_same_kind = recent().any(|timings| timings.was_warm == is_warm);
    let adjust = |timings: &SwitchoverTimings| match (timings.was_warm, is_warm) {
        (true, true) | (false, false) => scale_gap_to_inodes(timings, inodes),
        _ if has_same_kind => None,
        (true, false) => Some(scale_gap_to_inodes(timings, inodes)?.saturating_add(load_ms)),
        (false, true) => {
            let loading_ms = scale_to_inodes(timings, starting_ms(timings), inodes);
            Some(scale_gap_to_inodes(timings, inodes)?.saturating_sub(loading_ms))
        }
    };

    let mut gaps: Vec<u64> = recent().filter_map(adjust).collect();
    gaps.sort_unstable();
    gaps
}

/// Estimates the gap that an earlier switchover would have had with `current_inodes`, in
/// milliseconds, by scaling the time it spent saving and loading metadata. Returns `None` if its
/// gap was not measured.
fn scale_gap_to_inodes(timings: &SwitchoverTimings, current_inodes: Option<u32>) -> Option<u64> {
    let gap = timings.gap_ms?;
    let saving_ms = ms_between_steps(timings, "demote: begin", "mfsmaster stopped");
    let loading_ms = if timings.was_warm { 0 } else { starting_ms(timings) };
    let metadata_ms = (saving_ms + loading_ms).min(gap);
    Some(gap - metadata_ms + scale_to_inodes(timings, metadata_ms, current_inodes))
}

/// Scales a duration from the number of inodes in an earlier switchover to `current_inodes`. It
/// stays unchanged if either is unknown.
fn scale_to_inodes(
    timings: &SwitchoverTimings,
    duration_ms: u64,
    current_inodes: Option<u32>,
) -> u64 {
    let counts = timings.inodes.filter(|earlier| *earlier > 0).zip(current_inodes);
    counts.map_or(duration_ms, |(earlier, current)| {
        duration_ms * u64::from(current) / u64::from(earlier)
    })
}

/// Returns how long mfsmaster took to start in an earlier switchover.
fn starting_ms(timings: &SwitchoverTimings) -> u64 {
    ms_between_steps(timings, " mounted", "mfsmaster listens")
}

/// Returns the time between two steps of an earlier switchover, or 0 if one of them is missing.
fn ms_between_steps(timings: &SwitchoverTimings, from: &str, to: &str) -> u64 {
    let at = |step: &str| {
        timings.phases.iter().rfind(|phase| phase.step.contains(step)).map(|phase| phase.at_ms)
    };
    at(from).zip(at(to)).map_or(0, |(from, to)| to.saturating_sub(from))
}

#[cfg(test)]
mod tests {
    use agent_status::WarmStandbyState;

    use super::*;

    #[test]
    fn timeline_keeps_only_this_run_and_is_relative_to_the_request() {
        let text = "now 100000\n\
                    90000 promote: begin\n\
                    99500 yield: begin\n\
                    99900 demote: done\n\
                    noise\n";
        let phases = parse_timeline("node1", text, Duration::from_secs(5));
        let seen: Vec<(u64, &str)> = phases.iter().map(|p| (p.at_ms, p.step.as_str())).collect();
        assert_eq!(seen, [(0, "yield: begin"), (4000, "demote: done")]);
        assert!(parse_timeline("node1", "", Duration::from_secs(5)).is_empty());
    }

    #[test]
    fn forecast_is_based_on_earlier_switchovers() {
        assert!(
            describe_expected_pause(&[], None)
                .starts_with("clients will stall for some seconds (no earlier")
        );
        let took =
            |gap_ms| SwitchoverTimings { gap_ms: Some(gap_ms), ..SwitchoverTimings::default() };
        assert!(
            describe_expected_pause(&[took(17_000), took(12_400), took(30_000)], None)
                .contains("about 17 s (12 to 30 s in 3")
        );
        assert!(
            describe_expected_pause(&[took(480_000)], None)
                .ends_with("; after two minutes their processes get errors")
        );
    }

    #[test]
    fn without_history_many_files_predict_a_long_pause() {
        let mut report = crate::health::testing::healthy_report();
        assert!(describe_expected_pause(&[], Some(&report)).contains("for some seconds"));
        report.master_report_mut().info.inodes = 100_000_000;
        let text = describe_expected_pause(&[], Some(&report));
        assert!(
            text.contains("for about 206 s: the next master has to load 100,000,000 files"),
            "{text}"
        );
        assert!(text.ends_with("processes get errors"), "{text}");
    }

    #[test]
    fn earlier_gap_is_scaled_to_the_current_number_of_files() {
        let step = |step: &str, at_ms| SwitchoverPhase {
            node: "node1".to_owned(),
            step: step.to_owned(),
            at_ms,
        };
        let phases = vec![
            step("demote: begin", 1000),
            step("demote: mfsmaster stopped", 3000),
            step("promote: /data/drbd mounted", 4000),
            step("promote: mfsmaster listens", 8000),
        ];

        let earlier = SwitchoverTimings {
            gap_ms: Some(9000),
            inodes: Some(2_000_000),
            phases,
            ..SwitchoverTimings::default()
        };
        let gap = |now| scale_gap_to_inodes(&earlier, now).unwrap();
        assert_eq!([gap(None), gap(Some(2_000_000)), gap(Some(20_000_000))], [9000, 9000, 63_000]);
    }

    #[test]
    fn the_forecast_says_warm_or_cold_and_uses_the_measured_load_time() {
        let mut report = crate::health::testing::healthy_report();
        report.master_report_mut().info.inodes = 100_000_000;
        report.set_warm_status("node2", WarmStandbyState::Warm, Some(50_000));
        let text = describe_expected_pause(&[], Some(&report));
        assert!(text.contains("for some seconds") && text.ends_with("; node2 is warm"), "{text}");
        report.set_warm_status("node2", WarmStandbyState::LacksResources, Some(50_000));
        let text = describe_expected_pause(&[], Some(&report));
        assert!(
            text.contains("for about 56 s") && text.ends_with("; node2 is cold (the reason)"),
            "{text}"
        );
    }

    #[test]
    fn earlier_switchovers_are_converted_between_warm_and_cold_only_if_none_is_alike() {
        let earlier = |was_warm, gap_ms, starting_ms: u64| {
            let step = |step: &str, at_ms| SwitchoverPhase {
                node: "node2".to_owned(),
                step: step.to_owned(),
                at_ms,
            };
            let phases = vec![
                step("promote: /data/drbd mounted", 1000),
                step("promote: mfsmaster listens", 1000 + starting_ms),
            ];
            SwitchoverTimings {
                gap_ms: Some(gap_ms),
                inodes: Some(1_000_000),
                was_warm,
                phases,
                ..SwitchoverTimings::default()
            }
        };

        let history = [earlier(false, 7000, 4000), earlier(true, 2000, 300)];
        // The number of files has doubled, and loading them takes 9.5 s.
        let gaps = |history, is_warm| comparable_gaps(history, Some(2_000_000), is_warm, 9500);
        assert_eq!([gaps(&history[..], true), gaps(&history[..], false)], [[2000], [11_000]]);
        assert_eq!([gaps(&history[..1], true), gaps(&history[1..], false)], [[3000], [11_500]]);
    }
}
