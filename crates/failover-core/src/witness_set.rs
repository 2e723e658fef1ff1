//! The set of witnesses and the quorum rule. The entry point is [`WitnessSet::tally`].

/// Identifies one claim of the votes, so that a delayed release cannot undo a newer claim.
pub type VoteToken = u64;
/// A bit mask of witnesses, in which bit N stands for witness N.
pub type WitnessMask = u128;

/// The witnesses that a master queries. While the set is being changed it has several lists, and a
/// decision needs a majority of each.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct WitnessSet {
    /// The configured witnesses.
    pub current: WitnessMask,
    /// The witnesses from before a change that is still in progress.
    pub previous: Option<WitnessMask>,
    /// Further old lists, which exist if a change was interrupted and another one followed.
    pub older: &'static [WitnessMask],
    /// Grows with every change of the configured witnesses, so that a master with an outdated list
    /// can be recognised.
    pub epoch: u64,
}

/// The result of counting the witnesses' replies to one query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoteTally {
    /// A majority of every list granted the request.
    pub granted: bool,
    /// A majority of at least one list refused the request.
    pub refused: bool,
    /// A majority of every list answered, with either result.
    pub quorate: bool,
}

impl WitnessSet {
    /// Returns the witnesses that are in any of the lists. 0 means that the cluster has no
    /// witnesses.
    pub fn members(self) -> WitnessMask {
        self.lists().fold(0, |all, list| all | list)
    }

    /// Returns the index of each witness that is in any of the lists.
    pub(crate) fn member_indices(self) -> impl Iterator<Item = u8> {
        let members = self.members();
        (0..128)
            .take_while(move |index| members >> index != 0)
            .filter(move |index| (members >> index) & 1 == 1)
    }

    /// Returns the current list, followed by all older ones that still count.
    fn lists(self) -> impl Iterator<Item = WitnessMask> {
        [self.current].into_iter().chain(self.previous).chain(self.older.iter().copied())
    }

    /// Counts the replies to a query, separately for each list. An empty list grants the request
    /// only if this node `is_primary`. Without any witness nothing is granted.
    pub fn tally(
        self,
        granted_by: WitnessMask,
        refused_by: WitnessMask,
        is_primary: bool,
    ) -> VoteTally {
        let has_witnesses = self.members() != 0;
        let mut tally =
            VoteTally { granted: has_witnesses, refused: false, quorate: has_witnesses };

        for list in self.lists() {
            if list == 0 {
                // With an empty list the active master may continue, and the standby may not take
                // over.
                tally.granted &= is_primary;
                continue;
            }

            let is_majority =
                |votes: WitnessMask| (list & votes).count_ones() * 2 > list.count_ones();
            tally.granted &= is_majority(granted_by);
            tally.refused |= is_majority(refused_by);
            tally.quorate &= is_majority(granted_by | refused_by);
        }
        tally
    }
}
