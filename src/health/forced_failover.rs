//! Assesses a forced failover when the active master is gone: whether the other master can serve,
//! and what would be lost. The entry point is [`assess_forced_failover`].

use serde::Serialize;

use crate::fact::drbd_status::{DrbdDataState, DrbdResource, DrbdResourceRole, is_replicating};
use crate::fact::ha_report::WitnessVoteState;
use crate::plural::format_count;
use crate::step::ha_agent::switchover::ForceLevel;

/// Describes the tail of memory commit as a loss.
pub const TAIL_LOSS: &str = "the last changes that were acknowledged from memory";

/// A summary of the witnesses' answers about who holds their votes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct WitnessVoteCounts {
    /// The number of witnesses in the inventory.
    pub total: usize,
    /// The number of witnesses that answered and can vote.
    pub answered: usize,
    /// The number of witnesses that have lost their state, and so cannot vote.
    pub abstaining: usize,
    /// The number of witnesses that name another master as the holder of their vote.
    #[serde(rename = "peers")]
    pub held_by_peer: usize,
}

/// What a forced failover requires and what it risks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ForcedFailoverAssessment {
    /// How much force is needed to obtain the votes.
    #[serde(rename = "means")]
    pub force_level: ForceLevel,
    /// Whether this node's own DRBD state shows that its data is not the newest.
    pub older_data: bool,
    /// Whether mfsmaster does not start on this node until the tail of memory commit is given up.
    pub awaits_tail: bool,
    /// Whether a witness or this node has recorded that the peer continued alone.
    #[serde(skip)]
    pub has_peer_served_alone: bool,
    /// The known facts for the operator, one per line.
    pub known: Vec<String>,
    /// What could not be determined, one item per line.
    pub unknown: Vec<String>,
    /// A description of the data that may be lost.
    pub loss: String,
}

impl ForcedFailoverAssessment {
    /// Returns whether the failover needs `--use-outdated-data`.
    pub fn lacks_changes(&self) -> bool {
        self.older_data || self.awaits_tail
    }

    /// Returns whether nothing proves that this node has every acknowledged change.
    pub fn may_lose_changes(&self) -> bool {
        self.lacks_changes() || self.force_level != ForceLevel::Claim
    }

    /// Adds that `node` does not start mfsmaster without the tail, for the HA agent's `reason`.
    pub fn add_awaited_tail(&mut self, node: &str, reason: &str) {
        self.awaits_tail = true;
        self.known.push(format!("mfsmaster does not start on {node}: {reason}"));
        self.add_tail_to_loss();
    }

    /// Adds that `node` may turn out to lack the tail once it has mounted the volume.
    pub fn add_possibly_lost_tail(&mut self, node: &str) {
        self.unknown.push(format!("whether {node} still has the last changes of memory commit"));
        self.add_tail_to_loss();
    }

    fn add_tail_to_loss(&mut self) {
        self.loss = format!("{TAIL_LOSS}; apart from those, {}", self.loss);
    }
}

impl WitnessVoteCounts {
    /// Returns whether a majority of the witnesses votes for the peer.
    pub fn has_peer_quorum(&self) -> bool {
        self.is_majority(self.held_by_peer)
    }

    /// Parses the `WITNESS: HOLDER` lines that `mfs-ha votes` prints on `node`. The values
    /// `nobody`, `no answer` and `?` are not holders.
    pub fn parse(text: &str, node: &str) -> Self {
        let mut votes = Self::default();
        for (_, holder) in text.lines().filter_map(|l| l.split_once(": ")) {
            votes.total += 1;
            let vote = WitnessVoteState::from_holder(holder);
            votes.answered += usize::from(vote.can_vote());
            votes.abstaining += usize::from(vote == WitnessVoteState::Abstains);
            // Any other name counts as the peer, because the peer may have had another name.
            votes.held_by_peer +=
                usize::from(matches!(vote, WitnessVoteState::Held(name) if name != node));
        }
        votes
    }

    /// Returns whether `count` witnesses are a majority.
    fn is_majority(&self, count: usize) -> bool {
        self.total > 0 && count * 2 > self.total
    }

    /// Describes the answers for the operator, one fact per line.
    fn describe(&self, peer: &str) -> Vec<String> {
        let answers = match self.total {
            0 => "there are no witnesses".to_owned(),
            total => format!(
                "{} of {}, {} for {peer}",
                self.answered,
                format_count(total, "witness answers"),
                format_count(self.held_by_peer, "votes")
            ),
        };

        let mut lines = vec![answers];
        if self.abstaining > 0 {
            lines.push(format!(
                "witnesses that have lost their state and do not count: {}",
                self.abstaining
            ));
        }
        lines
    }
}

/// Assesses a forced failover to `node` while its `peer` is unreachable. `peer_continued_alone`
/// means that the peer's disk is known to have continued without this node's.
///
/// Fails with a problem and its fix if DRBD is down on the node, the node has no usable data, or
/// the peer is still connected as Primary or as the only source of good data.
pub fn assess_forced_failover(
    node: &str,
    peer: &str,
    drbd: Option<&DrbdResource>,
    peer_continued_alone: bool,
    votes: &WitnessVoteCounts,
) -> Result<ForcedFailoverAssessment, (String, String)> {
    let Some(drbd) = drbd else {
        return Err((
            format!("DRBD is not up on {node}"),
            format!("run `mfsctl provision --limit {node} --only drbd`, then run this again"),
        ));
    };
    refuse_if_peer_is_in_use(node, peer, drbd)?;

    // While connected, both nodes hold the same data and DRBD allows only one Primary, so no votes
    // are needed.
    let connected_in_sync = is_replicating(&drbd.connection)
        && drbd.disk == DrbdDataState::UpToDate
        && !peer_continued_alone
        && !may_be_behind_diskless_peer(drbd, votes);
    let force_level = if connected_in_sync {
        ForceLevel::Claim
    } else {
        required_force_level(votes, peer_continued_alone)
    };

    let older_data = matches!(drbd.disk, DrbdDataState::Outdated | DrbdDataState::Inconsistent);
    let loss = if connected_in_sync {
        "nothing: both sides hold the same data".to_owned()
    } else {
        describe_loss(node, peer, drbd, force_level, peer_continued_alone)?
    };

    let mut known = vec![format!("{node}: {} {}/{}", drbd.connection, drbd.disk, drbd.peer_disk)];
    known.extend(votes.describe(peer));
    let mut unknown = Vec::new();
    if drbd.connection.is_connected() {
        let hint = if connected_in_sync { ": leave it on" } else { "" };
        known.push(format!("{peer}'s DRBD is connected, as {}{hint}", drbd.peer_role));
    } else {
        unknown.push(format!("whether {peer} is off, or only unreachable from here"));
    }

    Ok(ForcedFailoverAssessment {
        force_level,
        older_data,
        awaits_tail: false,
        has_peer_served_alone: older_data || peer_continued_alone || votes.held_by_peer > 0,
        known,
        unknown,
        loss,
    })
}

/// Fails with a problem and its fix if the peer is connected, and has the only good data or is
/// Primary.
fn refuse_if_peer_is_in_use(
    node: &str,
    peer: &str,
    drbd: &DrbdResource,
) -> Result<(), (String, String)> {
    // This is checked first, because a peer with the only good data must not be powered off.
    if drbd.connection.is_connected() && drbd.disk != DrbdDataState::UpToDate {
        return Err((
            format!(
                "{peer}'s DRBD is connected, but {node}'s data is not complete ({})",
                drbd.disk
            ),
            format!(
                "leave {peer} on, and wait for the resync from it; `mfsctl status` shows it, or \
                 why no resync is running"
            ),
        ));
    }

    if drbd.connection.is_connected() && drbd.peer_role == DrbdResourceRole::Primary {
        return Err((
            format!("{peer} is alive: DRBD is connected to it and it is Primary"),
            format!("power off {peer}, then run this again"),
        ));
    }
    Ok(())
}

/// Returns whether the peer has lost its disk, and may have had newer data on it.
///
/// Next to a diskless peer, DRBD reports any data as up to date. Only a majority of the
/// witnesses can confirm that this peer did not continue alone earlier.
fn may_be_behind_diskless_peer(drbd: &DrbdResource, votes: &WitnessVoteCounts) -> bool {
    let peer_lost_disk = matches!(
        drbd.peer_disk,
        DrbdDataState::Diskless | DrbdDataState::Failed | DrbdDataState::Detaching
    );
    peer_lost_disk && votes.total > 0 && !votes.is_majority(votes.answered - votes.held_by_peer)
}

/// Returns how much force a master that is not in sync with its peer needs to obtain the votes.
fn required_force_level(votes: &WitnessVoteCounts, peer_continued_alone: bool) -> ForceLevel {
    match (votes.is_majority(votes.answered), votes.held_by_peer) {
        // The HA agent never uses older data on its own.
        (true, 0) if !peer_continued_alone => ForceLevel::Claim,
        (true, _) => ForceLevel::Seize,
        (false, _) => ForceLevel::WithoutWitnesses,
    }
}

/// Describes what may be lost if `node` serves without being in sync with `peer`. Fails with a
/// problem and its fix if the node has no data.
fn describe_loss(
    node: &str,
    peer: &str,
    drbd: &DrbdResource,
    force_level: ForceLevel,
    peer_continued_alone: bool,
) -> Result<String, (String, String)> {
    let loss = match &drbd.disk {
        DrbdDataState::UpToDate | DrbdDataState::Consistent => match force_level {
            ForceLevel::Claim => format!(
                "nothing that was acknowledged: {peer} has no quorum and cannot continue without it"
            ),
            ForceLevel::WithoutWitnesses if !peer_continued_alone => format!(
                "nothing, if {peer} died when the connection was lost; otherwise all changes it \
                 made since then"
            ),
            _ => format!("all changes that {peer} made alone; how many is not known"),
        },
        DrbdDataState::Outdated => {
            format!("all changes that {peer} made without {node}; how many is not known")
        }
        DrbdDataState::Inconsistent => format!(
            "{node} was in the middle of a resync: {} KiB were still missing, its file system may \
             be unusable",
            drbd.out_of_sync_kib
        ),
        disk => {
            return Err((
                format!("the disk of {node} is {disk}"),
                "see `mfsctl docs disasters`: without its data there is nothing to serve"
                    .to_owned(),
            ));
        }
    };
    Ok(loss)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::drbd_resource;

    const LOST: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----";

    /// Returns the counts as node2 sees them for a list of vote holders, in which `-` is a witness
    /// that does not answer.
    fn votes_held_by(holders: &str) -> WitnessVoteCounts {
        let line =
            |(holder, n): (&str, u8)| format!("node{n}: {}\n", holder.replace('-', "no answer"));
        WitnessVoteCounts::parse(
            &holders.split_whitespace().zip(3..).map(line).collect::<String>(),
            "node2",
        )
    }

    fn assess_on_node2(
        drbd_state: &str,
        votes: &WitnessVoteCounts,
    ) -> Result<ForcedFailoverAssessment, (String, String)> {
        assess_forced_failover("node2", "node1", Some(&drbd_resource(drbd_state)), false, votes)
    }

    #[test]
    fn votes_and_disk_states_determine_force_level_and_loss() {
        const DISKLESS: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----";
        const TOGETHER: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----";
        const ALL: &str = "all changes that node1 made alone";

        // DRBD's state, whether the peer continued alone, and the holder that each witness names
        // (`-` for no answer).
        for (state, peer_continued_alone, holders, force_level, loss) in [
            (LOST, false, "nobody node2 -", ForceLevel::Claim, "nothing that was acknowledged"),
            (LOST, false, "node1 node1 nobody", ForceLevel::Seize, ALL),
            // The peer's machine was replaced by one of another name.
            (LOST, false, "node0 node0 nobody", ForceLevel::Seize, ALL),
            // Without a majority, only the operator can decide.
            (LOST, false, "", ForceLevel::WithoutWitnesses, "nothing, if node1 died"),
            (LOST, false, "- - nobody", ForceLevel::WithoutWitnesses, "nothing, if node1 died"),
            (LOST, false, "nobody -", ForceLevel::WithoutWitnesses, "nothing, if node1 died"),
            // A standby that is connected needs no votes.
            (TOGETHER, false, "- -", ForceLevel::Claim, "nothing"),
            (TOGETHER, false, "node1 node1", ForceLevel::Claim, "nothing"),
            (&TOGETHER.replace("Connected", "VerifyS"), false, "", ForceLevel::Claim, "nothing"),
            (TOGETHER, false, "", ForceLevel::Claim, "nothing"),
            // Data next to a diskless peer may be old, unless the peer lost its disk while both
            // were in sync.
            (DISKLESS, false, "node1 node1 nobody", ForceLevel::Seize, ALL),
            (DISKLESS, false, "nobody - -", ForceLevel::WithoutWitnesses, "nothing, if node1 died"),
            (DISKLESS, false, "nobody node2 node2", ForceLevel::Claim, "nothing"),
            // This node's data is older, regardless of who holds the votes.
            (LOST, true, "nobody nobody nobody", ForceLevel::Seize, ALL),
            (DISKLESS, true, "nobody nobody nobody", ForceLevel::Seize, ALL),
            (LOST, true, "-", ForceLevel::WithoutWitnesses, ALL),
        ] {
            let forced = assess_forced_failover(
                "node2",
                "node1",
                Some(&drbd_resource(state)),
                peer_continued_alone,
                &votes_held_by(holders),
            )
            .unwrap();
            assert_eq!(
                (forced.force_level, forced.older_data, forced.unknown.is_empty()),
                (force_level, false, state != LOST),
                "{state}: {holders}"
            );
            assert!(forced.loss.starts_with(loss), "{state}: {holders}: {forced:?}");
        }
    }

    #[test]
    fn refuses_if_connected_peer_is_primary_or_has_the_only_good_data() {
        let free = votes_held_by("nobody nobody");
        let refused =
            |words: &str| assess_on_node2(&format!("{words} C r-----"), &free).unwrap_err();
        for (link, peers) in
            [("Connected", "UpToDate"), ("SyncSource", "Inconsistent"), ("VerifyT", "UpToDate")]
        {
            let (why, fix) =
                refused(&format!("cs:{link} ro:Secondary/Primary ds:UpToDate/{peers}"));
            assert!(
                why.contains("node1 is alive") && fix.contains("power off node1"),
                "{link}: {why}: {fix}"
            );
        }

        let (why, fix) = refused("cs:Connected ro:Secondary/Primary ds:Diskless/UpToDate");
        assert!(
            why.contains("not complete (Diskless)") && !fix.contains("power off"),
            "{why}: {fix}"
        );
        assert!(assess_forced_failover("node2", "node1", None, false, &free).is_err());
    }

    #[test]
    fn outdated_or_inconsistent_disk_counts_as_older_data() {
        let free = votes_held_by("nobody nobody nobody");
        for disk in ["Outdated", "Inconsistent"] {
            assert!(
                assess_on_node2(
                    &format!("cs:WFConnection ro:Secondary/Unknown ds:{disk}/DUnknown C r-----"),
                    &free
                )
                .unwrap()
                .older_data
            );
        }

        assert!(
            assess_on_node2(
                "cs:WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown C r-----",
                &free
            )
            .is_err()
        );
    }

    #[test]
    fn an_abstaining_witness_is_no_holder_and_no_part_of_a_majority() {
        let votes = votes_held_by("nobody ? ?");
        assert_eq!(
            (votes.total, votes.answered, votes.held_by_peer, votes.abstaining),
            (3, 1, 0, 2)
        );
        assert_eq!(
            assess_on_node2(LOST, &votes).unwrap().force_level,
            ForceLevel::WithoutWitnesses
        );
        assert_eq!(
            assess_on_node2(LOST, &votes_held_by("nobody nobody ?")).unwrap().force_level,
            ForceLevel::Claim
        );
    }
}
