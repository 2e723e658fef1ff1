//! The gates of leaving the cluster, and how far a chunkserver's data have gone elsewhere.

use super::{Answer, CheckName, classes, list};
use crate::fact::HostFacts;
use crate::health::copies::{self, Loss};
use crate::health::local::named_disks;
use crate::health::repair::way_to_whole;
use crate::health::{ClusterReport, NodeView};
use crate::inventory::layout::moosefs::CHUNKSERVER_UNIT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::protocol::{Chunkserver, MasterReport};
use crate::step::config::fstab::same_path;
use crate::step::moosefs::leaving;
use crate::step::storage::disk::human;
use crate::step::{self, ClusterState};

/// Votes are decided by a majority of witnesses; with fewer than three one that is away decides alone.
const WITNESSES: usize = 3;

/// What is to leave, and how the cluster is.
#[derive(Clone, Copy)]
pub struct LeaveContext<'a> {
    pub cluster: &'a Cluster,
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    pub node: &'a Node,
    /// One of its data directories; the whole node without it.
    pub disk: Option<&'a str>,
}

/// How far the data have gone elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drain {
    /// The chunkserver has not taken the mark yet, or cannot be asked.
    Unmarked,
    /// The counters cannot be trusted yet.
    Counting,
    /// So many chunks have too few copies elsewhere.
    Left(u64),
    /// Every chunk has its copies elsewhere.
    Done,
}

/// Asks every gate that matters to what leaves.
pub fn ask(leaver: &LeaveContext) -> Vec<Answer> {
    let silent = || Answer::unknown("an answer of the master", "an answer", "see `mfsctl status`: the master must serve");
    let by_master =
        |gate: fn(&LeaveContext, &MasterReport) -> Answer| leaver.master_report().map_or_else(silent, |told| gate(leaver, told));
    let (node, whole) = (leaver.node, leaver.disk.is_none());
    let stores = node.is(Role::Chunkserver);
    // A dead or empty disk has nothing that others must take.
    let moves = stores && (whole || leaver.bytes() != Some(0));
    let gates = [
        (CheckName::ChunkserversConnected, stores, by_master(others_connected)),
        (CheckName::ChunksWhole, stores, by_master(chunks_whole)),
        (CheckName::DisksListed, stores && !leaver.is_away(), all_listed(leaver)),
        (CheckName::NoMaintenance, moves && !leaver.is_away(), by_master(no_maintenance)),
        (CheckName::EnoughChunkservers, moves, by_master(enough_servers)),
        (classes::GATE, stores && whole, by_master(labels)),
        (CheckName::SpaceElsewhere, stores, by_master(space)),
        (CheckName::AnotherDisk, stores && !whole, other_disk(leaver)),
        (CheckName::Witnesses, whole && leaver.cluster.ha.witnesses.contains(&node.name), witnesses(leaver)),
        (CheckName::MetaloggersLeft, whole && node.is(Role::Metalogger), by_master(metaloggers)),
    ];
    gates.into_iter().filter(|(_, matters, _)| *matters).map(|(name, _, answer)| answer.named(name)).collect()
}

/// Gates that a person may answer with "I know": no chunk has fewer copies for it.
pub const ACCEPTABLE: &[CheckName] = &[classes::GATE, CheckName::Witnesses, CheckName::MetaloggersLeft];

impl<'a> LeaveContext<'a> {
    fn master_report(&self) -> Option<&'a MasterReport> {
        self.report.master_report()
    }

    fn view(&self) -> Option<&'a NodeView> {
        self.report.node(&self.node.name)
    }

    /// The master's word about the chunkserver that leaves.
    pub fn server(&self) -> Option<&'a Chunkserver> {
        self.report.chunkserver(self.view()?)
    }

    /// Whether the node leaves as a whole and the master does not see its chunkserver: no copy on it counts.
    pub fn is_away(&self) -> bool {
        self.disk.is_none() && self.master_report().is_some() && !self.server().is_some_and(|s| s.connected)
    }

    /// Whether chunks of what leaves may still be served. A chunkserver that is being stopped may stay connected for a while. One that runs counts
    /// as serving until the master, or its own list of disks, shows otherwise.
    pub fn is_served(&self) -> bool {
        let runs = |facts: &HostFacts| facts.units.get(CHUNKSERVER_UNIT).is_active();
        let may_be_connected = self.master_report().is_none() || self.server().is_some_and(|s| s.connected);
        match self.disk.zip(self.view().and_then(|v| v.disks.as_ref())) {
            Some((path, disks)) => disks.iter().any(|d| d.is_at(path)),
            None => may_be_connected && step::facts_of(self.state, &self.node.name).is_some_and(runs),
        }
    }

    /// All other chunkservers that the master knows.
    fn others(&self, told: &'a MasterReport) -> impl Iterator<Item = &'a Chunkserver> + use<'a> {
        let own = self.server().map(|s| (s.address, s.port));
        told.chunkservers.iter().filter(move |s| Some((s.address, s.port)) != own)
    }

    /// What classes lose when it is gone.
    fn lost(&self, told: &'a MasterReport) -> Vec<Loss> {
        let stay: Vec<Chunkserver> = self.others(told).cloned().collect();
        copies::by_servers(told.further.classes.as_deref().unwrap_or_default(), &told.chunkservers, &stay)
    }

    /// Bytes of chunks that must go elsewhere.
    pub fn bytes(&self) -> Option<u64> {
        match self.disk {
            None => self.master_report().map(|_| self.server().map_or(0, |s| s.used + s.removal_used)),
            // A dead one has no chunks, whatever its file system still tells.
            Some(path) => {
                let disks = self.view()?.disks.as_ref()?;
                Some(disks.iter().find(|d| d.is_at(path) && d.chunks > 0).map_or(0, |d| d.used))
            }
        }
    }

    /// Bytes that need room elsewhere, for this and all other removals. Copies stay on a marked disk (mfsmaster/chunks.c, `chunk_do_jobs`):
    /// only the number of chunks that lack others tells how much of it is still to move.
    fn room_needed(&self, told: &MasterReport) -> Option<u64> {
        let unmarked = match self.disk {
            None => self.server().map_or(0, |s| s.used),
            Some(path) => {
                let is_marked = self.view()?.disks.as_ref()?.iter().any(|d| d.is_at(path) && d.marked_for_removal);
                if is_marked { 0 } else { self.bytes()? }
            }
        };
        let marked = || told.chunkservers.iter().filter(|s| told.is_being_emptied(s));
        let (bytes, chunks): (u64, u64) = (marked().map(|s| s.removal_used).sum(), marked().map(|s| u64::from(s.removal_chunks)).sum());
        Some(unmarked + bytes / chunks.max(1) * told.chunks.regular.lacking().min(chunks))
    }

    /// Whether another node was removed, or is being removed.
    fn goes_too(&self, name: &str) -> bool {
        step::facts_of(self.state, name).is_some_and(|facts| leaving::noted(facts).stage(None).is_some())
    }

    pub fn drain(&self) -> Drain {
        let (Some(told), Some(server)) = (self.master_report(), self.server().filter(|s| s.connected)) else { return Drain::Unmarked };
        let Some(disks) = self.view().and_then(|v| v.disks.as_ref()) else { return Drain::Unmarked };
        // A dead one never takes the mark: at the reload 3.0.97 drops it from its list, and later versions call it invalid
        // (mfschunkserver/hddspacemgr.c, `hdd_parseline`). Its copies are counted as gone.
        let mine: Vec<_> = disks.iter().filter(|d| !d.invalid && self.disk.is_none_or(|path| d.is_at(path))).collect();
        if !mine.iter().all(|d| d.marked_for_removal && !d.scanning) {
            return Drain::Unmarked;
        }
        // The chunkserver tells the master some seconds after it took the mark; until then nothing seems to be left.
        if server.removal_chunks == 0 && mine.iter().any(|d| d.chunks > 0) {
            return Drain::Counting;
        }
        match told.chunks.regular.lacking() {
            0 if told.chunks.progress.is_settled() && !server.removal.is_under_way() => Drain::Done,
            0 => Drain::Counting,
            left => Drain::Left(left),
        }
    }
}

fn others_connected(leaver: &LeaveContext, _: &MasterReport) -> Answer {
    let is_other = |n: &&NodeView| n.name != leaver.node.name;
    let count = leaver.report.with_role(Role::Chunkserver).filter(is_other).count();
    let away: Vec<&str> = leaver.report.away_chunkservers().filter(is_other).map(|n| n.name.as_str()).collect();
    let fine = format!("all {count} others connected");
    Answer::unless("not connected", &away, fine, "every other chunkserver connected", "bring it back first: copies may be only there")
}

/// One in maintenance gets no copies from marked disks, even while it is connected (mfsmaster/matocsserv.c,
/// `matocsserv_get_server_groups`), and while it is away none are made anywhere.
fn no_maintenance(leaver: &LeaveContext, told: &MasterReport) -> Answer {
    Answer::no_maintenance(leaver.report, leaver.others(told))
}

fn chunks_whole(_: &LeaveContext, told: &MasterReport) -> Answer {
    let (all, settled) = (&told.chunks.all, told.chunks.progress.is_settled());
    let measured = format!("missing {}, endangered {}, under goal {}", all.missing, all.endangered, all.undergoal);
    let measured = if settled { measured } else { format!("{measured}, still counting") };
    let whole = settled && all.lacking() == 0;
    Answer::when(whole, measured, "0, 0, 0", way_to_whole(&told.chunks))
}

/// The marks rewrite the whole list of directories: one that the inventory lacks would be gone from it, and its chunks away at once.
fn all_listed(leaver: &LeaveContext) -> Answer {
    let (node, facts) = (leaver.node, step::facts_of(leaver.state, &leaver.node.name));
    let used = facts.into_iter().flat_map(named_disks);
    let unknown: Vec<&str> = used.filter(|path| !node.disks.iter().any(|disk| same_path(&disk.path, path))).collect();
    let fix = format!("get the latest inventory, or add them to the disks of {}", node.name);
    Answer::unless("not in the inventory", &unknown, "all are", "all directories that it uses are in the inventory", fix)
}

/// With fewer servers than parts mfsmaster makes whole copies of erasure-coded chunks again, which may fill all disks
/// (mfsmaster/chunks.c, `chunk_check_forcekeep_condidiotns_for_ec`); parts on one marked disk would stay there. So would copies of a strict
/// class, which are made nowhere else; new files of it could not even be written (`chunk_creation_servers`).
fn enough_servers(leaver: &LeaveContext, told: &MasterReport) -> Answer {
    let (goal, parts) = (told.chunks.highest_goal().max(1), told.chunks.parts);
    let (needed, what, or) = match parts > goal {
        true => (parts, "the parts of erasure-coded chunks", "give these files a class without erasure coding"),
        false => (goal, "the highest goal in use", "lower the goal"),
    };
    let others = leaver.others(told).filter(|s| s.takes_copies()).count();
    let lost: Vec<Loss> = leaver.lost(told).into_iter().filter(|loss| leaver.disk.is_none() && loss.is_of_copies()).collect();
    if others >= needed && !lost.is_empty() {
        return Answer { fix: copies::cure(&lost).to_owned(), ..classes::answer(&lost) };
    }
    let fix = format!("add a chunkserver first, or {or} (`mfsctl goal set`); to move data between the disks of one server use `mark: '<'`");
    Answer::when(others >= needed, format!("{others} others accept chunks"), format!("{needed}, {what}"), fix)
}

/// Copies that would lie elsewhere than their class says may do so.
fn labels(leaver: &LeaveContext, told: &MasterReport) -> Answer {
    let lost: Vec<Loss> = leaver.lost(told).into_iter().filter(|loss| !loss.is_of_copies()).collect();
    classes::answer(&lost)
}

fn space(leaver: &LeaveContext, told: &MasterReport) -> Answer {
    let Some(need) = leaver.room_needed(told) else {
        let name = &leaver.node.name;
        let fix = format!("start it: `mfsctl start {name}`; if a dead disk prevents that: `mfsctl doctor --fix`");
        return Answer::unknown(&format!("what is on the disks of {name}"), "an answer of its chunkserver", fix);
    };
    let free: u64 = leaver.others(told).filter(|s| s.takes_copies()).map(|s| s.total.saturating_sub(s.used)).sum();
    // A tenth stays free: chunks are not of one size, and copies must lie on different servers.
    let usable = free / 10 * 9;
    Answer::when(
        usable >= need,
        format!("{} free elsewhere", human(free)),
        format!("{} to move, plus 10 %", human(need)),
        "add a chunkserver or a disk first, or delete what is not needed",
    )
}

fn other_disk(leaver: &LeaveContext) -> Answer {
    let departure = step::facts_of(leaver.state, &leaver.node.name).map(leaving::noted).unwrap_or_default();
    let stays = |path: &str| Some(path) != leaver.disk && departure.stage(Some(path)).is_none();
    let others: Vec<&str> = leaver.node.disks.iter().map(|d| d.path.as_str()).filter(|p| stays(p)).collect();
    let fix = format!("to take the whole chunkserver out: mfsctl node remove {}", leaver.node.name);
    Answer::when(!others.is_empty(), list(&others), "another data directory that stays", fix)
}

fn witnesses(leaver: &LeaveContext) -> Answer {
    let stays = leaver.cluster.ha.witnesses.iter().filter(|name| **name != leaver.node.name);
    let count = stays.filter(|name| !leaver.goes_too(name)).count();
    Answer::when(
        count >= WITNESSES,
        format!("{count} witnesses stay"),
        format!("{WITNESSES} or more, so that one may be away"),
        "first add another node to ha.witnesses and run `mfsctl provision`; or --accept witnesses: the takeover is then less safe",
    )
}

fn metaloggers(leaver: &LeaveContext, _: &MasterReport) -> Answer {
    let others = leaver.report.with_role(Role::Metalogger).filter(|n| n.name != leaver.node.name && !leaver.goes_too(&n.name));
    let count = others.filter(|n| n.metalogger_running == Some(true)).count();
    let fix = "start another metalogger first; or --accept metaloggers-left: then there is no second copy of the metadata";
    Answer::when(count >= 1, format!("{count} others run"), "1 or more", fix)
}

#[cfg(test)]
#[path = "leave_tests.rs"]
mod tests;
