//! What is known when the active master is gone: who could still serve, and what a forced takeover would lose.

use agent_status::VoteHolder;
use serde::Serialize;

use crate::fact::drbd_status::{Connection, Disk, DrbdResource, DrbdRole};
use crate::step::takeover::switchover::Means;

/// What the witnesses say of the votes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Votes {
    /// Witnesses of the inventory.
    pub total: usize,
    /// Those that answered.
    pub answered: usize,
    /// Those that name another master as the holder.
    pub peers: usize,
}

/// The judgement on a forced takeover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Forced {
    /// What must be taken, and from whom.
    pub means: Means,
    /// Whether this side's data is not the newest, as far as it knows itself.
    pub older_data: bool,
    /// What is known, a line each.
    pub known: Vec<String>,
    /// What is not.
    pub unknown: Vec<String>,
    /// What may be lost.
    pub loss: String,
}

impl Votes {
    /// Reads `WITNESS: HOLDER` lines of `mfs-ha votes`; `nobody` and `no answer` are no holders.
    pub fn parse(text: &str, node: &str) -> Self {
        let mut votes = Self::default();
        for (_, holder) in text.lines().filter_map(|l| l.split_once(": ")) {
            votes.total += 1;
            let holder = VoteHolder::parse(holder);
            votes.answered += usize::from(holder != VoteHolder::Unknown);
            // The peer may have had another name.
            votes.peers += usize::from(matches!(holder, VoteHolder::Master(name) if name != node));
        }
        votes
    }
}

/// Judges a takeover by a node whose peer cannot be asked. `went_on`: the peer's disk did so without this one.
pub fn judge(node: &str, peer: &str, drbd: Option<&DrbdResource>, went_on: bool, votes: &Votes) -> Result<Forced, (String, String)> {
    let Some(drbd) = drbd else {
        return Err((format!("DRBD is not up on {node}"), format!("run `mfsctl provision --limit {node} --only drbd`, then this again")));
    };
    // Asked first: a peer with the only good data must stay on.
    if drbd.connection.is_connected() && drbd.disk != Disk::UpToDate {
        return Err((
            format!("{peer}'s DRBD is connected, but {node}'s data is not complete ({})", drbd.disk),
            format!("leave {peer} on, and wait for the resync from it; `mfsctl status` shows it, or why none runs"),
        ));
    }
    if drbd.connection.is_connected() && drbd.peer_role == DrbdRole::Primary {
        return Err((
            format!("{peer} is alive: DRBD is connected to it and it is Primary"),
            format!("power off {peer}, then run this again"),
        ));
    }
    let mut known = vec![format!("{node}: {} {}/{}", drbd.connection, drbd.disk, drbd.peer_disk)];
    let mut unknown = Vec::new();
    known.push(match votes.total {
        0 => "there are no witnesses".to_owned(),
        total => format!("{} of {total} witnesses answer, {} of them say that {peer} holds the votes", votes.answered, votes.peers),
    });
    // Beside a peer without a disk DRBD calls any data the newest. That this peer did not continue alone before, only a majority can tell.
    let lost_its_disk = matches!(drbd.peer_disk, Disk::Diskless | Disk::Failed | Disk::Detaching);
    let perhaps_older = went_on || lost_its_disk && votes.total > 0 && (votes.answered - votes.peers) * 2 <= votes.total;
    // Connected, both hold the same data, and DRBD lets one of them be Primary: no vote is asked for that.
    let together = drbd.connection == Connection::Connected && drbd.disk == Disk::UpToDate && !perhaps_older;
    let majority = votes.total > 0 && votes.answered * 2 > votes.total;
    let means = match (majority, votes.peers) {
        _ if together => Means::Claim,
        // The takeover does not use older data by itself.
        (true, 0) if !went_on => Means::Claim,
        (true, _) => Means::Seize,
        (false, _) => Means::Alone,
    };
    if drbd.connection.is_connected() {
        let stays = if together { ": leave it on" } else { "" };
        known.push(format!("{peer}'s DRBD is connected, as {}{stays}", drbd.peer_role));
    } else {
        unknown.push(format!("whether {peer} is off, or only unreachable from here"));
    }
    let (older_data, loss) = match (&drbd.disk, means) {
        _ if together => (false, "nothing: both sides hold the same data".to_owned()),
        (Disk::UpToDate | Disk::Consistent, Means::Claim) => {
            (false, format!("nothing that was acknowledged: {peer} cannot continue without votes, and it has none"))
        }
        (Disk::UpToDate | Disk::Consistent, Means::Alone) if !went_on => {
            (false, format!("nothing, if {peer} died when the connection was lost; otherwise all changes it made since then"))
        }
        (Disk::UpToDate | Disk::Consistent, _) => (false, format!("all changes that {peer} made alone; how many is not known")),
        (Disk::Outdated, _) => (true, format!("all changes that {peer} made without {node}; how many is not known")),
        (Disk::Inconsistent, _) => (
            true,
            format!(
                "{node} was in the middle of a resync: {} KiB were still missing, its file system may be unusable",
                drbd.out_of_sync_kib
            ),
        ),
        (disk, _) => {
            return Err((
                format!("the disk of {node} is {disk}"),
                "see `mfsctl docs disasters`: without its data there is nothing to serve".to_owned(),
            ));
        }
    };
    Ok(Forced { means, older_data, known, unknown, loss })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::drbd;

    const LOST: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----";

    fn votes(holders: &str) -> Votes {
        let line = |(holder, n): (&str, u8)| format!("node{n}: {}\n", holder.replace('-', "no answer"));
        Votes::parse(&holders.split_whitespace().zip(3..).map(line).collect::<String>(), "node2")
    }

    fn of(words: &str, votes: &Votes) -> Result<Forced, (String, String)> {
        judge("node2", "node1", Some(&drbd(words)), false, votes)
    }

    #[test]
    fn the_votes_and_the_disks_tell_what_must_be_taken_and_what_is_lost() {
        const DISKLESS: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----";
        const TOGETHER: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----";
        const ALL: &str = "all changes that node1 made alone";
        // DRBD's state, whether the peer's disk went on without this one, and whom the witnesses name; `-` does not answer.
        for (state, went_on, holders, means, loss) in [
            (LOST, false, "nobody node2 -", Means::Claim, "nothing that was acknowledged"),
            (LOST, false, "node1 node1 nobody", Means::Seize, ALL),
            // The peer's machine was replaced by one of another name.
            (LOST, false, "node0 node0 nobody", Means::Seize, ALL),
            // Without a majority only a person can tell.
            (LOST, false, "", Means::Alone, "nothing, if node1 died"),
            (LOST, false, "- - nobody", Means::Alone, "nothing, if node1 died"),
            (LOST, false, "nobody -", Means::Alone, "nothing, if node1 died"),
            // A standby that is connected needs no votes.
            (TOGETHER, false, "- -", Means::Claim, "nothing"),
            (TOGETHER, false, "node1 node1", Means::Claim, "nothing"),
            (TOGETHER, false, "", Means::Claim, "nothing"),
            // Data beside a peer without a disk may be old, unless it lost that while both were in sync.
            (DISKLESS, false, "node1 node1 nobody", Means::Seize, ALL),
            (DISKLESS, false, "nobody - -", Means::Alone, "nothing, if node1 died"),
            (DISKLESS, false, "nobody node2 node2", Means::Claim, "nothing"),
            // These data are older, whoever has the votes.
            (LOST, true, "nobody nobody nobody", Means::Seize, ALL),
            (DISKLESS, true, "nobody nobody nobody", Means::Seize, ALL),
            (LOST, true, "-", Means::Alone, ALL),
        ] {
            let forced = judge("node2", "node1", Some(&drbd(state)), went_on, &votes(holders)).unwrap();
            assert_eq!((forced.means, forced.older_data, forced.unknown.is_empty()), (means, false, state != LOST), "{state}: {holders}");
            assert!(forced.loss.starts_with(loss), "{state}: {holders}: {forced:?}");
        }
    }

    #[test]
    fn a_connected_primary_is_alive_and_one_with_the_only_good_data_stays_on() {
        let free = votes("nobody nobody");
        let refused = |words: &str| of(&format!("{words} C r-----"), &free).unwrap_err();
        for (link, peers) in [("Connected", "UpToDate"), ("SyncSource", "Inconsistent"), ("VerifyT", "UpToDate")] {
            let (why, fix) = refused(&format!("cs:{link} ro:Secondary/Primary ds:UpToDate/{peers}"));
            assert!(why.contains("node1 is alive") && fix.contains("power off node1"), "{link}: {why}: {fix}");
        }
        let (why, fix) = refused("cs:Connected ro:Secondary/Primary ds:Diskless/UpToDate");
        assert!(why.contains("not complete (Diskless)") && !fix.contains("power off"), "{why}: {fix}");
        assert!(judge("node2", "node1", None, false, &free).is_err());
    }

    #[test]
    fn older_data_is_called_older() {
        let free = votes("nobody nobody nobody");
        for disk in ["Outdated", "Inconsistent"] {
            assert!(of(&format!("cs:WFConnection ro:Secondary/Unknown ds:{disk}/DUnknown C r-----"), &free).unwrap().older_data);
        }
        assert!(of("cs:WFConnection ro:Secondary/Unknown ds:Diskless/DUnknown C r-----", &free).is_err());
    }
}
