//! Collects the timings of a switchover from both masters, and predicts the pause of the next one. See [`collect_switchover_timings`] and
//! [`describe_expected_pause`].

use std::time::{Duration, Instant};

use moosefs::metadata::estimate_load_ms;
use moosefs::protocol::MasterReport;
use remote::{CommandRequest, LogDetail};

use super::SwitchoverDirection;
use crate::engine::fleet::Fleet;
use crate::fact::journal::{SwitchoverPhase, SwitchoverTimings};
use crate::health::ClusterReport;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::report::format;

/// Fetches the timelines of both masters and merges them, with times relative to `requested_at`, when the switchover was requested. A
/// master whose timeline cannot be fetched is left out.
pub fn collect_switchover_timings(
    fleet: &mut Fleet,
    direction: SwitchoverDirection,
    requested_at: Instant,
    gap_ms: Option<u64>,
    before: &ClusterReport,
) -> SwitchoverTimings {
    let (from, to, mut phases) = (&direction.from.name, &direction.to.name, Vec::new());
    for node in [from, to] {
        let Some(Ok(output)) = fleet.run_if_connected(
            node,
            &CommandRequest::new([HA_SCRIPT, "timeline"]).with_timeout(Duration::from_secs(20)).with_log_detail(LogDetail::Full),
        ) else {
            continue;
        };
        phases.extend(parse_timeline(node, &output.stdout_text(), requested_at.elapsed()));
    }
    phases.sort_by_key(|p| p.at_ms);
    let total_ms = phases.last().map_or(0, |p| p.at_ms);
    let inodes = before.master_report().map(|master| master.info.inodes);
    SwitchoverTimings { from: from.clone(), to: to.clone(), total_ms, gap_ms, inodes, phases }
}

/// Parses the output of `mfs-ha timeline` into phases that are timed from the request. Steps from before the request belong to earlier runs
/// and are dropped.
///
/// The lines are `now N` and `N STEP`, where N is the node's uptime in hundredths of a second.
fn parse_timeline(node: &str, text: &str, since_request: Duration) -> Vec<SwitchoverPhase> {
    let now = text.lines().find_map(|l| l.strip_prefix("now ")?.trim().parse::<u64>().ok());
    let Some(now) = now else { return Vec::new() };
    let since = u64::try_from(since_request.as_millis()).unwrap_or(u64::MAX);
    // A quarter of a second of latency may make the first step look older than the request.
    let step = |line: &str| {
        let (at, step) = line.split_once(' ')?;
        let age = now.checked_sub(at.parse::<u64>().ok()?)? * 10;
        (age <= since.saturating_add(250)).then(|| SwitchoverPhase {
            node: node.to_owned(),
            step: step.to_owned(),
            at_ms: since.saturating_sub(age),
        })
    };
    text.lines().filter_map(step).collect()
}

/// Pause from which the forecast warns of errors. MooseFS clients give up a request after about 132 s of silence.
const CLIENT_TIMEOUT_MS: u64 = 120_000;
/// Duration of a move apart from the time that depends on the size of the metadata.
const BASE_PAUSE_MS: u64 = 6_000;

/// Describes how long clients will stall, for the confirmation prompt.
///
/// The estimate comes from the last ten switchovers, scaled to the current number of files. Without any, it is based on the time that
/// mfsmaster needs to load that many files.
pub fn describe_expected_pause(history: &[SwitchoverTimings], master: Option<&MasterReport>) -> String {
    let inodes = master.map(|master| master.info.inodes);
    let mut gaps: Vec<u64> = history.iter().rev().take(10).filter_map(|r| scale_gap_to_inodes(r, inodes)).collect();
    gaps.sort_unstable();
    let loading = estimate_load_ms(inodes.unwrap_or_default().into());
    let text = match gaps.as_slice() {
        [] if loading >= BASE_PAUSE_MS => format!(
            "clients will stall for about {:.0} s: the next master has to load {} files (no earlier switchover was measured from here)",
            (BASE_PAUSE_MS + loading) as f64 / 1000.0,
            format::format_number(inodes.unwrap_or_default().into())
        ),
        [] => "clients will stall for some seconds (no earlier switchover was measured from here)".to_owned(),
        gaps => {
            let seconds = |ms: &u64| *ms as f64 / 1000.0;
            let (first, last) = (gaps.first().map_or(0.0, seconds), gaps.last().map_or(0.0, seconds));
            let median = gaps.get(gaps.len() / 2).map_or(0.0, seconds);
            format!("clients will stall for about {median:.0} s ({first:.0} to {last:.0} s in {} earlier switchovers)", gaps.len())
        }
    };
    let longest = gaps.last().copied().unwrap_or(BASE_PAUSE_MS + loading);
    if longest < CLIENT_TIMEOUT_MS { text } else { text + "; after two minutes their programs get errors" }
}

/// Estimates the gap that an earlier switchover would have had with `current_inodes`, in milliseconds, by scaling the time it spent saving
/// and loading metadata. Returns `None` if its gap was not measured.
fn scale_gap_to_inodes(timings: &SwitchoverTimings, current_inodes: Option<u32>) -> Option<u64> {
    let gap = timings.gap_ms?;
    let Some((earlier_inodes, current_inodes)) = timings.inodes.zip(current_inodes).filter(|(earlier_inodes, _)| *earlier_inodes > 0)
    else {
        return Some(gap);
    };
    let at = |step: &str| timings.phases.iter().rfind(|phase| phase.step.contains(step)).map(|phase| phase.at_ms);
    let between = |from, to| Some(at(to)?.saturating_sub(at(from)?));
    let saving_ms = between("demote: begin", "mfsmaster stopped").unwrap_or_default();
    let metadata_ms = (saving_ms + between(" mounted", "mfsmaster listens").unwrap_or_default()).min(gap);
    Some(gap - metadata_ms + metadata_ms * u64::from(current_inodes) / u64::from(earlier_inodes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeline_keeps_only_this_run_and_is_relative_to_the_request() {
        let text = "now 100000\n90000 promote: begin\n99500 yield: begin\n99900 demote: done\nnoise\n";
        let phases = parse_timeline("node1", text, Duration::from_secs(5));
        let seen: Vec<(u64, &str)> = phases.iter().map(|p| (p.at_ms, p.step.as_str())).collect();
        assert_eq!(seen, [(0, "yield: begin"), (4000, "demote: done")]);
        assert!(parse_timeline("node1", "", Duration::from_secs(5)).is_empty());
    }

    #[test]
    fn forecast_is_based_on_earlier_switchovers() {
        assert!(describe_expected_pause(&[], None).starts_with("clients will stall for some seconds (no earlier"));
        let took = |gap_ms| SwitchoverTimings { gap_ms: Some(gap_ms), ..SwitchoverTimings::default() };
        assert!(describe_expected_pause(&[took(17_000), took(12_400), took(30_000)], None).contains("about 17 s (12 to 30 s in 3"));
        assert!(describe_expected_pause(&[took(480_000)], None).ends_with("; after two minutes their programs get errors"));
    }

    #[test]
    fn without_history_many_files_predict_a_long_pause() {
        let mut report = crate::health::testing::healthy_report();
        assert!(describe_expected_pause(&[], report.master_report()).contains("for some seconds"));
        report.master_report_mut().info.inodes = 100_000_000;
        let text = describe_expected_pause(&[], report.master_report());
        assert!(text.contains("for about 206 s: the next master has to load 100,000,000 files"), "{text}");
        assert!(text.ends_with("programs get errors"), "{text}");
    }

    #[test]
    fn earlier_gap_is_scaled_to_the_current_number_of_files() {
        let step = |step: &str, at_ms| SwitchoverPhase { node: "node1".to_owned(), step: step.to_owned(), at_ms };
        let phases = vec![
            step("demote: begin", 1000),
            step("demote: mfsmaster stopped", 3000),
            step("promote: /data/drbd mounted", 4000),
            step("promote: mfsmaster listens", 8000),
        ];
        let earlier = SwitchoverTimings { gap_ms: Some(9000), inodes: Some(2_000_000), phases, ..SwitchoverTimings::default() };
        let gap = |now| scale_gap_to_inodes(&earlier, now).unwrap();
        assert_eq!([gap(None), gap(Some(2_000_000)), gap(Some(20_000_000))], [9000, 9000, 63_000]);
    }
}
