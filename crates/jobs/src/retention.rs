//! Which backups or snapshots are kept. The main type is [`Retention`].

use std::collections::BTreeSet;

use jiff::Timestamp;
use jiff::tz::Offset;
use serde::{Deserialize, Serialize};

use crate::calendar::{DAY, FIRST_MONDAY, HOUR, WEEK};

/// The offsets of the westernmost and the easternmost time zone.
const MIN_UTC_OFFSET: i64 = -12 * HOUR;
const MAX_UTC_OFFSET: i64 = 14 * HOUR;

/// For how many hours, days, weeks, months and years the last copy is kept. Periods without a copy
/// do not count, so an outage deletes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The number of newest copies that are kept whatever their times are.
    pub last: usize,
    pub hourly: usize,
    pub daily: usize,
    pub weekly: usize,
    /// Omitted if zero, like `yearly`, so that the files of released nodes stay the same.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub monthly: usize,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub yearly: usize,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// Returns a number that all times of one hour, day, week, month or year share.
type PeriodOf = fn(CopyTime) -> i64;

/// When a backup or snapshot was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyTime {
    /// In seconds since 1970. If the zone is not known, this assumes the node's zone.
    pub utc: i64,
    local: i64,
    pub has_zone: bool,
}

impl CopyTime {
    /// Describes a known instant, at which the node's local time was `utc_offset` seconds ahead of
    /// UTC.
    pub fn exact(utc: i64, utc_offset: i64) -> Self {
        Self { utc, local: utc + utc_offset, has_zone: true }
    }

    /// Describes a local time that any zone may have written.
    pub fn without_zone(local: i64, assumed_utc_offset: i64) -> Self {
        Self { utc: local - assumed_utc_offset, local, has_zone: false }
    }

    /// Counts in UTC, because a local hour repeats when daylight saving time ends.
    fn hour(self) -> i64 {
        self.utc.div_euclid(HOUR)
    }

    fn day(self) -> i64 {
        self.local.div_euclid(DAY)
    }

    fn week(self) -> i64 {
        (self.local - FIRST_MONDAY).div_euclid(WEEK)
    }

    fn month(self) -> i64 {
        let date = Offset::UTC.to_datetime(Timestamp::from_second(self.local).unwrap_or_default());
        i64::from(date.year()) * 12 + i64::from(date.month() - 1)
    }

    fn year(self) -> i64 {
        self.month().div_euclid(12)
    }

    fn earliest(self) -> i64 {
        if self.has_zone { self.utc } else { self.local - MAX_UTC_OFFSET }
    }

    fn latest(self) -> i64 {
        if self.has_zone { self.utc } else { self.local - MIN_UTC_OFFSET }
    }
}

impl Retention {
    /// Returns the keys of the copies to keep, which always include the newest. `copies` has the
    /// oldest first, and none from the future.
    ///
    /// A copy without a zone never displaces one with a zone, and is kept as long as it may be
    /// among the newest.
    pub fn select<K: Ord + Copy>(self, copies: &[(K, CopyTime)]) -> BTreeSet<K> {
        let (exact, doubtful): (Vec<_>, Vec<_>) =
            copies.iter().copied().partition(|(_, time)| time.has_zone);
        let mut kept = self.select_in_order(copies);
        kept.extend(self.select_in_order(&exact));

        let mut earliest_times: Vec<i64> = copies.iter().map(|(_, time)| time.earliest()).collect();
        earliest_times.sort_unstable();
        let superseded_before =
            earliest_times.iter().nth_back(self.newest_count() - 1).copied().unwrap_or(i64::MIN);
        kept.extend(
            doubtful
                .iter()
                .filter(|(_, time)| time.latest() >= superseded_before)
                .map(|(key, _)| *key),
        );
        kept
    }

    /// Returns how many periods of each length are kept, the shortest first.
    fn periods(self) -> [(usize, PeriodOf); 5] {
        [
            (self.hourly, CopyTime::hour),
            (self.daily, CopyTime::day),
            (self.weekly, CopyTime::week),
            (self.monthly, CopyTime::month),
            (self.yearly, CopyTime::year),
        ]
    }

    /// Returns how many consecutive copies this retention is meant to keep.
    fn newest_count(self) -> usize {
        let of_shortest_period =
            self.periods().into_iter().map(|(count, _)| count).find(|count| *count > 0);
        of_shortest_period.unwrap_or(1).max(self.last)
    }

    /// Applies the retention to `copies`, and trusts their order.
    fn select_in_order<K: Ord + Copy>(self, copies: &[(K, CopyTime)]) -> BTreeSet<K> {
        let mut kept: BTreeSet<K> =
            copies.iter().rev().take(self.last.max(1)).map(|(key, _)| *key).collect();

        for (count, period_of) in self.periods() {
            let mut periods = BTreeSet::new();
            let last_of_each_period =
                copies.iter().rev().filter(|(_, time)| periods.insert(period_of(*time)));
            kept.extend(last_of_each_period.take(count).map(|(key, _)| *key));
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a copy at each of `hours` after a Monday's midnight, prunes after each, and returns
    /// the hours that remain.
    fn remaining(retention: Retention, hours: impl IntoIterator<Item = i64>) -> Vec<i64> {
        hours.into_iter().fold(Vec::new(), |kept, new| {
            let copies: Vec<_> = kept
                .into_iter()
                .chain([new])
                .map(|hour| (hour, CopyTime::exact(FIRST_MONDAY + hour * HOUR, 0)))
                .collect();
            retention.select(&copies).into_iter().collect()
        })
    }

    #[test]
    fn the_last_copy_of_each_period_survives_repeated_pruning() {
        let retention = Retention { hourly: 2, daily: 3, weekly: 3, ..Retention::default() };
        assert_eq!(
            remaining(retention, 0..=610),
            [2 * 168 - 1, 3 * 168 - 1, 24 * 24 - 1, 25 * 24 - 1, 609, 610]
        );
    }

    #[test]
    fn months_and_years_follow_the_local_calendar() {
        let offset = Offset::constant(8);
        let retention = Retention { monthly: 3, yearly: 3, ..Retention::default() };
        let days = jiff::civil::date(2025, 6, 1).series(jiff::Span::new().days(1));

        let mut kept = BTreeSet::new();
        for today in days.take_while(|day| *day <= jiff::civil::date(2028, 3, 10)) {
            let with_time = |day: jiff::civil::Date| {
                let utc = offset.to_timestamp(day.at(2, 40, 0, 0)).unwrap().as_second();
                (day, CopyTime::exact(utc, 8 * HOUR))
            };
            let copies: Vec<_> = kept.into_iter().chain([today]).map(with_time).collect();
            kept = retention.select(&copies);
        }

        assert_eq!(
            kept.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["2026-12-31", "2027-12-31", "2028-01-31", "2028-02-29", "2028-03-10"]
        );
    }

    #[test]
    fn the_newest_copies_survive_every_change_of_the_time_zone() {
        let retention = Retention { hourly: 8, ..Retention::default() };
        let offsets = [MIN_UTC_OFFSET, 0, HOUR, 8 * HOUR, MAX_UTC_OFFSET];

        for (old_offset, new_offset) in
            offsets.into_iter().flat_map(|old| offsets.map(|new| (old, new)))
        {
            // The zone changes at hour 40, and the names have no zone until hour 45.
            let time_of = |hour: i64| match hour {
                ..40 => CopyTime::without_zone(hour * HOUR + old_offset, new_offset),
                40..45 => CopyTime::without_zone(hour * HOUR + new_offset, new_offset),
                _ => CopyTime::exact(hour * HOUR, new_offset),
            };
            let mut kept = BTreeSet::new();
            for hour in 0..100 {
                let mut copies: Vec<_> =
                    kept.iter().chain([&hour]).map(|hour| (*hour, time_of(*hour))).collect();
                copies.sort_by_key(|(_, time)| time.utc);
                kept = retention.select(&copies);
                assert!(
                    (0..=hour).rev().take(8).all(|recent| kept.contains(&recent)),
                    "{old_offset} to {new_offset}: {kept:?}"
                );
            }
            assert_eq!(kept, (92..100).collect());
        }
    }

    #[test]
    fn both_copies_of_a_repeated_local_hour_are_kept() {
        let copies = [(1, CopyTime::exact(HOUR, 2 * HOUR)), (2, CopyTime::exact(2 * HOUR, HOUR))];
        assert_eq!(Retention { hourly: 2, ..Retention::default() }.select(&copies), [1, 2].into());
    }

    #[test]
    fn an_outage_expires_nothing_and_the_newest_copy_is_always_kept() {
        assert_eq!(
            remaining(Retention { hourly: 3, ..Retention::default() }, [1, 2, 9000]),
            [1, 2, 9000]
        );
        assert_eq!(remaining(Retention::default(), [1, 2]), [2]);
    }
}
