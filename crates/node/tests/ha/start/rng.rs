//! A deterministic random number generator, [`SeededRng`].

use std::ops::{Bound, RangeBounds};

/// A SplitMix64 generator. The field is its state, which starts as the seed.
pub struct SeededRng(pub u64);

impl SeededRng {
    /// Returns the next 64 random bits.
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    /// Returns a random number in `range`. Panics if the range lacks a bound or is empty.
    pub fn random_range<T: Copy + TryFrom<u64> + TryInto<u64>>(
        &mut self,
        range: impl RangeBounds<T>,
    ) -> T {
        let wide = |number: &T| (*number).try_into().ok().unwrap();
        let (from, end) = match (range.start_bound(), range.end_bound()) {
            (Bound::Included(from), Bound::Included(last)) => (wide(from), wide(last) + 1),
            (Bound::Included(from), Bound::Excluded(end)) => (wide(from), wide(end)),
            _ => panic!("a range has two ends"),
        };
        T::try_from(from + self.next_u64() % (end - from)).ok().unwrap()
    }
}
