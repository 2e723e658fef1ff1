//! The configurable timeouts of the failover core: [`FailoverTimeouts`].

use crate::observation::Millis;

/// The time between two adverts of keepalived, unless the inventory sets another.
pub const DEFAULT_ADVERT_INTERVAL_MS: Millis = 500;

/// The timeouts and delays that an operator can configure. The defaults are those of the inventory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailoverTimeouts {
    /// How long attempts to become Primary are repeated.
    pub promote: Millis,
    /// How long mfsmaster may take to stop.
    pub stop: Millis,
    /// How long a Primary whose I/O is frozen tries to get the votes before it self-fences. Its
    /// clients wait meanwhile.
    pub fence: Millis,
    /// How long the standby waits after the loss of its peer before it claims the votes, so that
    /// the active master claims them first.
    pub head_start: Millis,
    /// The longest time that an election by keepalived takes.
    pub election: Millis,
    /// How long a witness may take to answer.
    pub witness: Millis,
}

impl Default for FailoverTimeouts {
    fn default() -> Self {
        // Three missed adverts, the skew, and some slack for slow machines.
        let election = 4 * DEFAULT_ADVERT_INTERVAL_MS + 4_000;
        FailoverTimeouts {
            promote: 30_000,
            stop: 45_000,
            fence: 10_000,
            head_start: 500,
            election,
            witness: 8_000,
        }
    }
}

impl FailoverTimeouts {
    /// Returns how long keepalived may take to elect this node again. Before version 2, keepalived
    /// checks only once per election period whether a fault is over, and then waits for a whole
    /// election.
    pub fn reelection_timeout(&self) -> Millis {
        (2 * self.election).max(15_000)
    }
}
