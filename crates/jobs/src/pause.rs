//! The operator's pause of all expiry: [`ExpiryPause`].

use serde::{Deserialize, Serialize};

/// The last `mfsctl jobs pause` or `resume`. Every node with jobs has a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExpiryPause {
    /// Grows with each change, like the revision of a job's record.
    pub revision: i64,
    /// When the pause began, in seconds since 1970. `None` if expiry is not paused.
    pub since: Option<i64>,
    pub reason: String,
}

impl ExpiryPause {
    pub fn is_paused(&self) -> bool {
        self.since.is_some()
    }

    /// Takes over `other` if it is newer. Of two concurrent changes, the pause wins.
    pub fn merge(&mut self, other: Self) {
        if (self.revision, self.is_paused()) < (other.revision, other.is_paused()) {
            *self = other;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_resume_ends_a_pause() {
        for (revision, stays_paused) in [(0, true), (5, true), (6, false)] {
            let pause = ExpiryPause { revision: 5, since: Some(1), ..ExpiryPause::default() };
            let resume = ExpiryPause { revision, ..ExpiryPause::default() };

            for (mut own, other) in [(pause.clone(), resume.clone()), (resume, pause)] {
                own.merge(other);
                assert_eq!(own.is_paused(), stays_paused, "{revision}");
            }
        }
    }
}
