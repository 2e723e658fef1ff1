//! Waits for witnesses that have just been set up. The entry point is
//! [`wait_until_no_witness_abstains`].
//!
//! A witness at an address that the masters know from earlier abstains until one of them has
//! brought it up to date.

use std::time::Duration;

use super::ha_agent::query_votes;
use super::operation::Operation;
use crate::engine::fleet::Fleet;
use crate::fact::ha_report::{AgentQueryError, WitnessVoteState};
use crate::inventory::model::Node;

/// Masters that are in sync update a witness within about ten seconds of noticing that it abstains.
const ABSTENTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until none of `masters` sees a witness that abstains. Fails with the reason on a timeout
/// or an interrupt.
pub fn wait_until_no_witness_abstains(
    operation: &mut Operation,
    masters: &[&Node],
) -> Result<(), String> {
    operation.wait_until("no witness abstains", ABSTENTION_TIMEOUT, |operation, _| {
        check_no_witness_abstains(masters, &mut operation.fleet)
    })
}

/// Fails with the reason if one of `masters` sees a witness that abstains, or does not report the
/// votes.
pub fn check_no_witness_abstains(masters: &[&Node], fleet: &mut Fleet) -> Result<(), String> {
    query_votes(masters, fleet).into_iter().try_for_each(|(master, votes)| match votes {
        Ok(votes) => match votes.iter().find(|(_, vote)| **vote == WitnessVoteState::Abstains) {
            Some((address, _)) => {
                Err(format!("the witness {address} does not vote yet; see `mfsctl ha status`"))
            }
            None => Ok(()),
        },
        // A master without the HA agent uses no witness.
        Err(AgentQueryError::AgentMissing) => Ok(()),
        Err(AgentQueryError::Unreachable(reason) | AgentQueryError::Failed(reason)) => {
            Err(format!("{master} does not report the votes: {reason}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;

    #[test]
    fn an_abstention_or_a_failed_query_on_either_master_is_waited_for() {
        let cluster = crate::step::testing::reference_cluster();
        let check = |reply: FakeReply| {
            let fake = FakeConnector::new();
            fake.host("node1").on_command("mfs-ha votes", FakeReply::ok("172.16.1.43: nobody\n"));
            fake.host("node2").on_command("mfs-ha votes", reply);
            check_no_witness_abstains(&cluster.masters(), &mut Fleet::new(&cluster, &fake, 4))
        };
        assert_eq!(check(FakeReply::ok("172.16.1.43: node1\n172.16.1.44: no answer\n")), Ok(()));
        assert_eq!(check(FakeReply::exit(127, "")), Ok(()));
        assert!(
            check(FakeReply::ok("172.16.1.43: ?\n"))
                .unwrap_err()
                .contains("172.16.1.43 does not vote yet")
        );
        assert!(
            check(FakeReply::exit(75, "")).unwrap_err().contains("node2 does not report the votes")
        );
    }
}
