//! Numbers that are the same for the same seed.

use std::ops::{Bound, RangeBounds};

pub struct Dice(pub u64);

impl Dice {
    /// SplitMix64.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub fn random_range<T: Copy + TryFrom<u64> + TryInto<u64>>(&mut self, range: impl RangeBounds<T>) -> T {
        let wide = |number: &T| (*number).try_into().ok().unwrap();
        let (from, end) = match (range.start_bound(), range.end_bound()) {
            (Bound::Included(from), Bound::Included(last)) => (wide(from), wide(last) + 1),
            (Bound::Included(from), Bound::Excluded(end)) => (wide(from), wide(end)),
            _ => panic!("a range has two ends"),
        };
        T::try_from(from + self.next() % (end - from)).ok().unwrap()
    }
}
