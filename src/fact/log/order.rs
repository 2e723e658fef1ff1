//! Checks whether the merged order of several nodes' log lines can be trusted, given the offsets of
//! their clocks. The entry point is [`count_misordered_lines`].

/// How far a node's clock is ahead of the operator's, in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ClockOffset {
    /// The best estimate, which is the middle of the possible range.
    pub ahead: f64,
    /// The maximum error of the estimate.
    pub uncertainty: f64,
}

impl ClockOffset {
    /// Estimates the offset from one round trip. `sent` and `received` are the operator's clock at
    /// the request and the response; `began` and `ended` are the node's clock at the start and end
    /// of the probe. All are in seconds since 1970.
    pub fn from_round_trip(sent: f64, began: f64, ended: f64, received: f64) -> Self {
        let transit = ((received - sent) - (ended - began)).max(0.0);
        Self { ahead: began - sent - transit / 2.0, uncertainty: transit / 2.0 }
    }
}

/// Counts the lines that are displayed after another node's line although they certainly happened
/// before it. `lines` is in display order; each item is an index into `clocks` and the time by that
/// clock in microseconds.
pub fn count_misordered_lines(lines: &[(usize, i64)], clocks: &[ClockOffset]) -> usize {
    let mut latest: Vec<Option<f64>> = vec![None; clocks.len()];
    let mut count = 0;
    for (node, time) in lines {
        let Some(clock) = clocks.get(*node) else { continue };
        let middle = *time as f64 / 1e6 - clock.ahead;
        let behind = latest
            .iter()
            .enumerate()
            .any(|(other, t)| other != *node && t.is_some_and(|t| t > middle + clock.uncertainty));
        count += usize::from(behind);
        if let Some(slot) = latest.get_mut(*node) {
            *slot = Some(slot.unwrap_or(f64::MIN).max(middle - clock.uncertainty));
        }
    }
    count
}
