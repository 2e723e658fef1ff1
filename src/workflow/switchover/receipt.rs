//! What a switchover took: the steps both nodes noted, on one clock.

use std::time::{Duration, Instant};

use super::Direction;
use crate::engine::fleet::Fleet;
use crate::fact::journal::{Phase, Receipt};
use crate::health::ClusterReport;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::metadata::loading_ms;
use crate::protocol::MasterReport;
use crate::remote::{LogDetail, Request};
use crate::report::format;

/// Asks both nodes for their timelines and puts them on the operator's clock; `began` is when the request was sent.
pub fn receipt(fleet: &mut Fleet, way: Direction, began: Instant, gap_ms: Option<u64>, before: &ClusterReport) -> Receipt {
    let (from, to, mut phases) = (&way.from.name, &way.to.name, Vec::new());
    for node in [from, to] {
        let Some(Ok(output)) =
            fleet.run(node, &Request::new([HA_SCRIPT, "timeline"]).within(Duration::from_secs(20)).with_log_detail(LogDetail::Full))
        else {
            continue;
        };
        phases.extend(read(node, &output.text(), began.elapsed()));
    }
    phases.sort_by_key(|p| p.at_ms);
    let total_ms = phases.last().map_or(0, |p| p.at_ms);
    let inodes = before.master_report().map(|told| told.info.inodes);
    Receipt { from: from.clone(), to: to.clone(), total_ms, gap_ms, inodes, phases }
}

/// Lines `now N` and `N STEP`, N in hundredths of seconds of that node's uptime; steps before the request are not this run's.
fn read(node: &str, text: &str, since_request: Duration) -> Vec<Phase> {
    let now = text.lines().find_map(|l| l.strip_prefix("now ")?.trim().parse::<u64>().ok());
    let Some(now) = now else { return Vec::new() };
    let since = u64::try_from(since_request.as_millis()).unwrap_or(u64::MAX);
    // A quarter of a second of latency may make the first step look older than the request.
    let step = |line: &str| {
        let (at, step) = line.split_once(' ')?;
        let age = now.checked_sub(at.parse::<u64>().ok()?)? * 10;
        (age <= since.saturating_add(250)).then(|| Phase { node: node.to_owned(), step: step.to_owned(), at_ms: since.saturating_sub(age) })
    };
    text.lines().filter_map(step).collect()
}

/// MooseFS' clients give a request up after about 132 s of silence; milliseconds.
const GIVE_UP: u64 = 120_000;
/// What a move takes beside the metadata; milliseconds.
const BESIDE: u64 = 6_000;

/// How long it will take, for the question: as long as earlier ones, with today's number of files; else what mfsmaster needs to load them.
pub fn forecast(receipts: &[Receipt], told: Option<&MasterReport>) -> String {
    let inodes = told.map(|told| told.info.inodes);
    let mut gaps: Vec<u64> = receipts.iter().rev().take(10).filter_map(|r| with_files(r, inodes)).collect();
    gaps.sort_unstable();
    let loading = loading_ms(inodes.unwrap_or_default().into());
    let words = match gaps.as_slice() {
        [] if loading >= BESIDE => format!(
            "clients will stall for about {:.0} s: the next master has to load {} files (no earlier switchover was measured from here)",
            (BESIDE + loading) as f64 / 1000.0,
            format::grouped(inodes.unwrap_or_default().into())
        ),
        [] => "clients will stall for some seconds (no earlier switchover was measured from here)".to_owned(),
        gaps => {
            let seconds = |ms: &u64| *ms as f64 / 1000.0;
            let (first, last) = (gaps.first().map_or(0.0, seconds), gaps.last().map_or(0.0, seconds));
            let middle = gaps.get(gaps.len() / 2).map_or(0.0, seconds);
            format!("clients will stall for about {middle:.0} s ({first:.0} to {last:.0} s in {} earlier switchovers)", gaps.len())
        }
    };
    let longest = gaps.last().copied().unwrap_or(BESIDE + loading);
    if longest < GIVE_UP { words } else { words + "; after two minutes their programs get errors" }
}

/// The gap of an earlier one, had it been with so many files: storing and loading them took their share of it.
fn with_files(receipt: &Receipt, now: Option<u32>) -> Option<u64> {
    let gap = receipt.gap_ms?;
    let Some((then, now)) = receipt.inodes.zip(now).filter(|(then, _)| *then > 0) else { return Some(gap) };
    let at = |step: &str| receipt.phases.iter().rfind(|phase| phase.step.contains(step)).map(|phase| phase.at_ms);
    let between = |from, to| Some(at(to)?.saturating_sub(at(from)?));
    let stored = between("demote: begin", "mfsmaster stopped").unwrap_or_default();
    let data = (stored + between(" mounted", "mfsmaster listens").unwrap_or_default()).min(gap);
    Some(gap - data + data * u64::from(now) / u64::from(then))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_of_this_run_on_the_operators_clock() {
        let text = "now 100000\n90000 promote: begin\n99500 yield: begin\n99900 demote: done\nnoise\n";
        let phases = read("node1", text, Duration::from_secs(5));
        let seen: Vec<(u64, &str)> = phases.iter().map(|p| (p.at_ms, p.step.as_str())).collect();
        assert_eq!(seen, [(0, "yield: begin"), (4000, "demote: done")]);
        assert!(read("node1", "", Duration::from_secs(5)).is_empty());
    }

    #[test]
    fn a_forecast_needs_a_past() {
        assert!(forecast(&[], None).starts_with("clients will stall for some seconds (no earlier"));
        let took = |gap_ms| Receipt { gap_ms: Some(gap_ms), ..Receipt::default() };
        assert!(forecast(&[took(17_000), took(12_400), took(30_000)], None).contains("about 17 s (12 to 30 s in 3"));
        assert!(forecast(&[took(480_000)], None).ends_with("; after two minutes their programs get errors"));
    }

    #[test]
    fn without_a_past_many_files_tell_of_a_long_pause() {
        let mut report = crate::health::testing::healthy();
        assert!(forecast(&[], report.master_report()).contains("for some seconds"));
        report.master_report_mut().info.inodes = 100_000_000;
        let words = forecast(&[], report.master_report());
        assert!(words.contains("for about 206 s: the next master has to load 100,000,000 files"), "{words}");
        assert!(words.ends_with("programs get errors"), "{words}");
    }

    #[test]
    fn today_s_files_count() {
        let step = |step: &str, at_ms| Phase { node: "node1".to_owned(), step: step.to_owned(), at_ms };
        let phases = vec![
            step("demote: begin", 1000),
            step("demote: mfsmaster stopped", 3000),
            step("promote: /data/drbd mounted", 4000),
            step("promote: mfsmaster listens", 8000),
        ];
        let earlier = Receipt { gap_ms: Some(9000), inodes: Some(2_000_000), phases, ..Receipt::default() };
        let gap = |now| with_files(&earlier, now).unwrap();
        assert_eq!([gap(None), gap(Some(2_000_000)), gap(Some(20_000_000))], [9000, 9000, 63_000]);
    }
}
