//! Who the witnesses are, and what their answers come to.

/// Names one claim, so that a late release cannot take back a newer one.
pub type Token = u64;
/// A set of witnesses: bit N is witness N.
pub type Witnesses = u128;

/// Those that are asked. While they change, a majority of each list is needed.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Lists {
    pub now: Witnesses,
    pub before: Option<Witnesses>,
    /// Where one change was cut off and another one followed.
    pub earlier: &'static [Witnesses],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Verdict {
    /// A majority of every list said yes.
    pub agreed: bool,
    /// A majority of one list said no.
    pub refused: bool,
    /// A majority of every list said either.
    pub quorate: bool,
}

impl Lists {
    pub fn all(self) -> Witnesses {
        self.each().fold(0, |all, list| all | list)
    }
    fn each(self) -> impl Iterator<Item = Witnesses> {
        [self.now].into_iter().chain(self.before).chain(self.earlier.iter().copied())
    }
    pub fn judge(self, yes: Witnesses, no: Witnesses, serves: bool) -> Verdict {
        let some = self.all() != 0;
        let mut verdict = Verdict { agreed: some, refused: false, quorate: some };
        for list in self.each() {
            if list == 0 {
                // Without witnesses the one that serves goes on, and nobody takes over.
                verdict.agreed &= serves;
                continue;
            }
            let majority = |said: Witnesses| (list & said).count_ones() * 2 > list.count_ones();
            verdict.agreed &= majority(yes);
            verdict.refused |= majority(no);
            verdict.quorate &= majority(yes | no);
        }
        verdict
    }
}
