//! Chunkservers that stop: bounds of the harm to chunks, and whether copies are made meanwhile.

use serde::Serialize;

use super::{Answer, Impact, StopRequest, list};
use crate::health::copies::{self, Loss};
use crate::health::gate::CheckName;
use crate::health::repair::way_to_whole;
use crate::health::{ClusterReport, NodeView};
use crate::inventory::model::Role;
use crate::protocol::{Chunkserver, Maintenance, MasterReport, Version};

/// How long the master makes no copies for a chunkserver that was stopped cleanly, seconds (3.0.117 and 4.59.2).
const HELD_AFTER_CLEAN_STOP: u32 = 1800;
/// First version that does so.
const HOLDS: Version = Version::new(3, 0, 75);

/// A number known within bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Between {
    /// At least so many, whichever chunks lie where.
    pub least: u64,
    /// At most so many.
    pub most: u64,
}

/// What would become of chunks while the chunkservers are away.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct AtRisk {
    /// Chunks that cannot be read: all their copies are on what stops.
    pub missing: Between,
    /// Of these, chunks of which one copy only is wanted.
    pub single_copy: Between,
    /// Chunks with one copy left where more are wanted, at most.
    pub endangered_most: u64,
    /// Chunks with fewer copies than wanted, the endangered included, at most.
    pub undergoal_most: u64,
}

pub(super) fn judge(report: &ClusterReport, request: &StopRequest, impact: &mut Impact) -> Vec<Answer> {
    let ending: Vec<&NodeView> = report.nodes.iter().filter(|n| request.ends(n, Role::Chunkserver)).collect();
    let Some(told) = report.master_report() else {
        let fix = "see `mfsctl status`: while the master does not answer, it is not known which chunks the chunkservers have";
        let silent =
            Answer::unsure("the MooseFS master does not answer", "0 missing, endangered or under goal", fix).named(CheckName::Chunks);
        return if ending.is_empty() { Vec::new() } else { vec![silent] };
    };
    let ends = |server: &Chunkserver| ending.iter().any(|n| report.comes_from(n, server.address));
    let (going, staying): (Vec<Chunkserver>, Vec<Chunkserver>) = told.chunkservers.iter().cloned().partition(ends);
    impact.chunkservers_left = staying.iter().filter(|s| s.connected).count();
    if ending.is_empty() {
        return Vec::new();
    }
    let stopping: Vec<&Chunkserver> = going.iter().filter(|s| s.connected).collect();
    // One that does not run has taken its copies along already.
    let is_down = ending.iter().all(|n| n.chunkserver_running == Some(false)) && stopping.is_empty();
    let risk = at_risk(told, &stopping);
    impact.chunks = Some(risk);
    // Replication is held back while every server that is away is in maintenance (`csdb_replicate_undergoals`). A clean stop begins one.
    let loose = staying.iter().any(|s| !s.connected && s.maintenance == Maintenance::Off);
    impact.replication_held_seconds = (!loose && told.version >= HOLDS).then_some(HELD_AFTER_CLEAN_STOP);
    impact.in_maintenance = !loose && going.iter().all(|s| s.maintenance == Maintenance::On) && !stopping.is_empty();

    let mut reasons = vec![now(told, is_down).named(CheckName::Chunks), others(report, request).named(CheckName::OtherChunkservers)];
    // One that somebody has put into maintenance may go at any moment.
    let kept = Answer::no_maintenance(report, staying.iter().filter(|s| s.connected)).named(CheckName::Maintenance);
    reasons.extend((!kept.passed).then_some(kept));
    reasons.push(lost(told, risk).named(CheckName::ChunksLost));
    reasons.push(left(told, &staying).named(CheckName::ChunkserversLeft));
    reasons.push(removal(report, told).named(CheckName::Removal));
    reasons
}

/// How the chunks are before anything stops. Where nothing stops that serves chunks, only those count that cannot be read without it.
fn now(told: &MasterReport, is_down: bool) -> Answer {
    let (sum, wanted) = (&told.chunks.all, "0 missing, endangered or under goal");
    if !told.chunks.progress.is_settled() {
        let fix = "ask again in some seconds: a chunkserver is connecting or disconnecting";
        return Answer::unsure("the master is still counting chunks", wanted, fix);
    }
    let at_risk = format!("{} missing, {} endangered", sum.missing, sum.endangered);
    let measured = format!("{at_risk}, {} under goal", sum.undergoal);
    if is_down && sum.missing == 0 {
        return Answer::when(true, format!("{measured}; its chunkserver does not run"), "0 missing", "");
    }
    Answer { stable_measurement: Some(at_risk), ..Answer::when(sum.lacking() == 0, measured, wanted, way_to_whole(&told.chunks)) }
}

/// Chunkservers besides these must all be there.
fn others(report: &ClusterReport, request: &StopRequest) -> Answer {
    let stays = |n: &&NodeView| !request.ends(n, Role::Chunkserver);
    let count = report.with_role(Role::Chunkserver).filter(stays).count();
    let mut away: Vec<String> = report.away_chunkservers().filter(stays).map(|n| n.name.clone()).collect();
    // Ones that only the master knows count too: their chunks are away.
    away.extend(report.unknown_chunkservers().filter(|s| !s.connected).map(|s| s.address.to_string()));
    let fix = "bring it back first (`mfsctl start NODE`); if it is dead for good, remove it (`mfsctl node remove NODE`)";
    Answer::unless("not connected", &away, format!("all {count} others"), "every other chunkserver connected", fix)
}

/// Chunks that could not be read meanwhile.
fn lost(told: &MasterReport, risk: AtRisk) -> Answer {
    let single = told.chunks.all.single_copy;
    let words = |b: Between| if b.least == b.most { b.most.to_string() } else { format!("{} to {}", b.least, b.most) };
    let measured = match (risk.missing.most, risk.single_copy.most) {
        (0, _) if single > 0 => format!("none; the {single} chunks with goal 1 are elsewhere"),
        (0, _) => "none: every chunk has a copy elsewhere".to_owned(),
        (_, 0) => format!("{} chunks may have all their copies there", words(risk.missing)),
        _ => format!(
            "{} chunks, {} of them with goal 1 (the master does not report on which server these are)",
            words(risk.missing),
            words(risk.single_copy)
        ),
    };
    let fix = if risk.single_copy.most > 0 {
        "give files with goal 1 a second copy (`mfsctl goal set 2 PATH --recursive --wait`), or accept that they cannot be read meanwhile"
    } else {
        "stop fewer chunkservers at once"
    };
    Answer::when(risk.missing.most == 0, measured, "every chunk has a copy elsewhere", fix)
}

/// Some must stay to write to, with the labels that new files need where these are strict.
fn left(told: &MasterReport, stay: &[Chunkserver]) -> Answer {
    let count = stay.iter().filter(|s| s.connected).count();
    let lost = copies::by_servers(told.further.classes.as_deref().unwrap_or_default(), &told.chunkservers, stay);
    let first = lost.iter().find(|loss| loss.is_of_all()).or(lost.first());
    let measured = match first {
        _ if count == 0 => "no chunkserver would be left".to_owned(),
        Some(loss) => format!("{count} are left: until the others are back new chunks get fewer copies: {loss}"),
        None => format!("{count} stay"),
    };
    Answer::when(
        count > 0 && !first.is_some_and(Loss::is_of_all),
        measured,
        "at least 1 for each storage class, so that clients can write",
        "leave one running, or stop the whole cluster with `mfsctl stop`",
    )
}

/// What is being emptied must be empty first.
fn removal(report: &ClusterReport, told: &MasterReport) -> Answer {
    let marked: Vec<String> = told
        .chunkservers
        .iter()
        .filter(|s| told.is_being_emptied(s))
        .map(|s| format!("{} ({} chunks)", report.name_of(s.address), s.removal_chunks))
        .collect();
    let fix = "wait until its marked disks are empty (`mfsctl status`), or cancel the removal (`mfsctl disk add`, `mfsctl node add`)";
    Answer::when(marked.is_empty(), format!("being emptied: {}", list(&marked)), "no disk being emptied", fix)
}

/// Bounds of what happens when these connected servers go. A chunk has its copies on different servers.
fn at_risk(told: &MasterReport, stopping: &[&Chunkserver]) -> AtRisk {
    let table = &told.chunks.table;
    let gone = stopping.len();
    let copies: u64 = stopping.iter().map(|s| u64::from(s.chunks)).sum();
    let counted: u64 = told.chunkservers.iter().filter(|s| s.connected).map(|s| u64::from(s.chunks)).sum();
    let in_table: u64 = cells(table).map(|(_, present, count)| present as u64 * count).sum();
    // A server that has just connected tells of no chunks for a while: then its number says nothing.
    let current = told.chunks.progress.is_settled() && counted >= in_table;
    let budget = if current { copies } else { u64::MAX };
    if gone == 0 {
        return AtRisk::default();
    }
    let lives = |wanted: usize| wanted > 0;
    // What cannot be copies of others must be the chunks' only ones.
    let elsewhere: u64 = cells(table).map(|(_, present, count)| present.min(gone) as u64 * count).sum();
    let least_of = |goal_one: bool| {
        let mine: u64 = cells(table).filter(|(w, p, _)| lives(*w) && *p == 1 && (!goal_one || *w == 1)).map(|(_, _, n)| n).sum();
        if current { copies.saturating_sub(elsewhere - mine).min(mine) } else { 0 }
    };
    let most = |losses: &dyn Fn(usize, usize) -> Option<usize>| at_most(table, gone, budget, losses);
    AtRisk {
        missing: Between { least: least_of(false), most: most(&|w, p| (lives(w) && p > 0).then_some(p)) },
        single_copy: Between { least: least_of(true), most: most(&|w, p| (w == 1 && p == 1).then_some(1)) },
        endangered_most: most(&|w, p| (w > 1 && p > 1).then(|| p - 1)),
        undergoal_most: most(&|w, p| (w > 1 && p > 1).then(|| (p + 1).saturating_sub(w).max(1))),
    }
}

fn cells(table: &[[u32; 11]; 11]) -> impl Iterator<Item = (usize, usize, u64)> + '_ {
    table.iter().enumerate().flat_map(|(wanted, row)| row.iter().enumerate().map(move |(present, n)| (wanted, present, u64::from(*n))))
}

/// The most chunks that can lose so many copies each (`losses`; `None`: it does not concern them), with `gone` servers
/// that hold `budget` copies together: those that need the fewest first.
fn at_most(table: &[[u32; 11]; 11], gone: usize, budget: u64, losses: &dyn Fn(usize, usize) -> Option<usize>) -> u64 {
    let mut needs: Vec<(usize, u64)> =
        cells(table).filter_map(|(w, p, n)| losses(w, p).filter(|l| *l <= gone && n > 0).map(|l| (l, n))).collect();
    needs.sort_unstable();
    let (mut left, mut sum) = (budget, 0);
    for (need, count) in needs {
        let taken = count.min(left / need as u64);
        sum += taken;
        left -= taken * need as u64;
    }
    sum
}
