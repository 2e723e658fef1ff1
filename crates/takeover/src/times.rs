//! The times that people may set.

use crate::seen::Ms;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Times {
    /// To become Primary is tried for so long.
    pub promote: Ms,
    /// mfsmaster may take that to stop.
    pub stop: Ms,
    /// A Primary whose disk is frozen asks for votes for so long; its clients wait.
    pub fence: Ms,
    /// By that the one that serves asks first.
    pub head_start: Ms,
    /// An election takes no longer.
    pub settle: Ms,
    /// How long a witness may take.
    pub witness: Ms,
}

impl Default for Times {
    fn default() -> Self {
        Times { promote: 30_000, stop: 45_000, fence: 10_000, head_start: 500, settle: 8_000, witness: 8_000 }
    }
}

impl Times {
    /// How long keepalived may take to elect this node again: before version 2 it looks whether a fault is over only as often as it would elect
    /// somebody, and then waits for a whole election.
    pub fn elected_again(&self) -> Ms {
        (2 * self.settle).max(15_000)
    }
}
