//! Decodes `CHART_DATA`, the statistics that a master records about itself, at one value per day.
//! The entry point is [`decode_memory_growth`].

use super::ProtocolError;
use super::frame::ProtocolRequest;
use super::wire::PayloadReader;

/// Requests the peak memory use on each of the last 90 days: chart 20, by days (3).
pub(super) const MEMORY_REQUEST: ProtocolRequest =
    ProtocolRequest { name: "CHART_DATA", command: 506, payload: &[0, 0, 0, 203, 0, 0, 0, 90] };
/// The minimum period in days: the two peaks must lie at least this long minus one peak window
/// apart. A shorter period reflects the latest workload and not the trend.
const MIN_DAYS: u64 = 14;
/// The number of days over which the peak is taken, because a restart releases memory.
const PEAK_WINDOW_DAYS: usize = 7;

/// Computes by how many bytes per day the memory use grew, from the peak of the first week to that
/// of the last. Returns `None` if too few days are recorded.
pub(super) fn decode_memory_growth(payload: &[u8]) -> Result<Option<u64>, ProtocolError> {
    let mut reader = PayloadReader::new(MEMORY_REQUEST.name, payload);
    reader.read_u32()?;
    let count = reader.read_u32()?;
    // Newest first; days without a master have no value.
    let days = (0..count).map(|_| reader.read_u64()).collect::<Result<Vec<u64>, _>>()?;
    let recorded: Vec<(u64, u64)> =
        (0..).zip(days).filter(|(_, bytes)| !matches!(*bytes, 0 | u64::MAX)).collect();
    let peak = |week: &[(u64, u64)]| week.iter().max_by_key(|(_, bytes)| *bytes).copied();
    let last = peak(recorded.get(..PEAK_WINDOW_DAYS).unwrap_or_default());
    let first = recorded.len().checked_sub(PEAK_WINDOW_DAYS).and_then(|at| peak(&recorded[at..]));
    let grown = last.zip(first).filter(|((now, _), (then, _))| {
        then.saturating_sub(*now) >= MIN_DAYS - PEAK_WINDOW_DAYS as u64
    });
    Ok(grown.map(|((now, bytes), (then, before))| bytes.saturating_sub(before) / (then - now)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart_response(days: &[u64]) -> Vec<u8> {
        let head =
            [1_795_000_000_u32, u32::try_from(days.len()).unwrap()].map(u32::to_be_bytes).concat();
        [head, days.iter().flat_map(|day| day.to_be_bytes()).collect()].concat()
    }

    #[test]
    fn growth_is_from_the_first_week_to_the_last() {
        let growth_of = |days: &[u64]| decode_memory_growth(&chart_response(days)).unwrap();
        let steady: Vec<u64> = (0..90).map(|ago| 1_000_000 - ago * 1000).collect();
        assert_eq!(growth_of(&steady), Some(1000));
        let mut younger = steady.clone();
        younger[30..].fill(u64::MAX);
        // A restart gave memory back.
        younger[0] = 500_000;
        assert_eq!(growth_of(&younger), Some(1000));
        younger[8..].fill(0);
        assert_eq!(growth_of(&younger), None, "a week tells nothing");
        assert_eq!(growth_of(&[700; 90]), Some(0));
        assert!(decode_memory_growth(&chart_response(&steady)[..20]).is_err());
    }
}
