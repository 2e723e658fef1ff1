//! A pseudo-random generator, SplitMix64, that gives the same sequence for a seed on every machine:
//! [`SeededRng`].

/// A SplitMix64 generator. The field is its state, which starts as the seed.
#[derive(Default)]
pub struct SeededRng(pub u64);

impl SeededRng {
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }
    /// Returns a number less than `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }
    /// Returns a number from `from` up to but excluding `to`, or `from` if that range is empty.
    pub fn range(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to.saturating_sub(from))
    }
    /// Returns a random index into a slice of length `end`.
    pub fn index(&mut self, end: usize) -> usize {
        self.below(end as u64) as usize
    }
    /// Returns true with a probability of one in `times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
    /// Returns one of `items`, each with the same probability.
    pub fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.index(items.len())]
    }
    /// Returns one of `items`, with a probability proportional to its weight.
    pub fn pick_weighted<T: Copy>(&mut self, items: &[(u64, T)]) -> T {
        let mut remaining = self.below(items.iter().map(|(weight, _)| weight).sum());
        for (weight, item) in items {
            if remaining < *weight {
                return *item;
            }
            remaining -= weight;
        }
        items[0].1
    }
}
