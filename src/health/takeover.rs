//! What is wrong in the layers of the takeover, and where they contradict each other.

use agent_status::{UnhealthyReason, legacy};

use super::catalogue::{Entry, pair, takeover};
use super::rules::takeover as rules;
use super::{CLUSTER, Finding, Found, Severity, drbd};
use crate::fact::drbd_status::Connection;
use crate::fact::ha_report::{AgentQueryError, HaReport, SpaceState, Vote};
use crate::step::takeover::split_brain::ADVISED;

/// A master and what its agent said, or why it could not be asked.
pub type Layers = (String, Result<HaReport, AgentQueryError>);

/// Judges the layers of both masters; the worst comes first. What is as it should be is not told.
pub fn judge(layers: &[Layers]) -> Vec<Finding> {
    let mut found = Found { rule: "takeover", findings: Vec::new() };
    let known: Vec<&HaReport> = layers.iter().filter_map(|(_, r)| r.as_ref().ok()).collect();
    for (node, reason) in layers.iter().filter_map(|(n, r)| r.as_ref().err().map(|e| (n, e))) {
        let (message, fix) = match reason {
            AgentQueryError::AgentMissing => {
                (reason.to_string(), format!("run `mfsctl provision --limit {node} --only takeover,serving,standby`"))
            }
            AgentQueryError::Failed(_) => (
                format!("it could not be reached: {reason}"),
                "make it reachable, or check at its console whether it runs: its state is not known".to_owned(),
            ),
        };
        found.tell(&takeover::TAKEOVER_UNASKED, node, message, "both masters answer", fix);
    }
    for report in &known {
        units(report, &mut found);
        fitness(report, &mut found);
        if let Some(ready) = report.ready.as_ref().filter(|r| report.role != "Primary" && !r.lacks.is_empty()) {
            rules::unready(&report.node, &ready.lacks, &mut found);
        }
        volume(report, &mut found);
        votes(report, &mut found);
    }
    let all = known.len() == layers.len();
    roles(&known, all, &mut found);
    holds(&known, &mut found);
    requested_roles(&known, &mut found);
    found.findings.sort_by_key(|f| std::cmp::Reverse(f.severity));
    found.findings
}

/// Which nodes a release of the holds would make active or passive, in words; empty when nothing would move.
pub fn after_release(layers: &[Layers]) -> Vec<String> {
    layers.iter().filter_map(|(_, r)| r.as_ref().ok()).filter_map(moves).collect()
}

fn moves(report: &HaReport) -> Option<String> {
    let primary = report.role == "Primary";
    let name = &report.node;
    match report.wish.as_str() {
        "master" if !primary => Some(format!("{name} becomes active: keepalived has elected it meanwhile")),
        "master" if !report.listening => Some(format!("{name} starts mfsmaster again, because it does not run")),
        "master" if matches!(report.disk.as_str(), "Diskless" | "Failed" | "Detaching") => Some(format!(
            "{name} stops mfsmaster and releases the volume: it has no disk; if the other master cannot take over, nobody serves"
        )),
        "backup" | "fault" | "stop" if primary || report.mounted => {
            Some(format!("{name} stops mfsmaster and releases the volume: keepalived requests the role {}", report.wish))
        }
        "undecided" if primary => {
            Some(format!("{name} releases the volume, unless keepalived elects it again within seconds: keepalived was restarted"))
        }
        _ => None,
    }
}

fn units(report: &HaReport, found: &mut Found) {
    for (unit, state) in [("keepalived", &report.keepalived), ("mfs-ha", &report.worker), ("mfs-ha-agent", &report.agent)] {
        if state != "active" {
            let fix = takeover::TAKEOVER_UNIT_DOWN.fix_on(&report.node).replace("UNIT", unit);
            found.tell(&takeover::TAKEOVER_UNIT_DOWN, &report.node, format!("{unit} is {state}"), "active", fix);
        }
    }
}

fn fitness(report: &HaReport, found: &mut Found) {
    if report.healthy != Some(true) {
        let why = if report.why.is_empty() { "the agent has not reported yet" } else { &report.why };
        let message = format!("not healthy: {why}");
        let reason = report.unhealthy_reason();
        if reason == UnhealthyReason::StoppedByOperator {
            found.say(&takeover::STOPPED_ON_PURPOSE, &report.node, message, "healthy");
        } else if reason == UnhealthyReason::Switchover {
            found.say(&takeover::TAKEOVER_BUSY, &report.node, "a planned switchover is in progress", "none");
        } else {
            let fix = rules::made_healthy(&report.node, Some(reason));
            found.tell(&takeover::AGENT_UNFIT, &report.node, message, "healthy", fix);
        }
    }
    if let Some(fault) = &report.fault {
        let message = format!("locked out by a fault for another {}: {}", fault.remaining(), fault.why);
        found.say(&takeover::TAKEOVER_FAULT, &report.node, message, "no fault");
    }
    if let Some(entry) = drbd::connection(&Connection::from_word(&report.connection)).entry {
        let lost = report.lost_seconds.map_or_else(String::new, |s| format!(" for {s} s"));
        let message = format!("replication is {}{lost}, {}/{}", report.connection, report.disk, report.peer_disk);
        let fix = "if a side is StandAlone, run `mfsctl split-brain show`; otherwise check the peer and the network";
        found.tell(entry, &report.node, message, "Connected, UpToDate/UpToDate", fix);
        found.milder(Severity::Warning);
    }
}

fn volume(report: &HaReport, found: &mut Found) {
    if report.busy {
        found.say(&takeover::TAKEOVER_BUSY, &report.node, "a promotion or demotion is in progress", "none");
        return;
    }
    let primary = report.role == "Primary";
    if let Some(space) = report.space.as_ref().filter(|s| primary && s.state != SpaceState::Ok) {
        let in_sync = [&report.connection, &report.disk, &report.peer_disk].map(String::as_str) == ["Connected", "UpToDate", "UpToDate"];
        rules::judge_space(found, &report.node, space, in_sync);
    }
    if !primary && report.mounted {
        let message = "something is mounted at the mount point, but it is not Primary";
        // Without a pause the agent does that by itself.
        let fix = "look what it is (`findmnt`), then run `mfs-ha demote` there: it unmounts it";
        found.tell(&pair::MOUNTED_NOT_PRIMARY, &report.node, message, "mounted on the Primary only", fix);
    }
    let mut wrong = |is: bool, entry: &Entry, message: &str, wanted: &str| {
        if is {
            found.say(entry, &report.node, message, wanted);
        }
    };
    if primary {
        wrong(!report.mounted, &pair::PRIMARY_NOT_MOUNTED, "it is Primary, but the volume is not mounted", "mounted on the Primary");
        wrong(!report.vip, &pair::MASTER_WITHOUT_VIP, "it is Primary, but the virtual address is not here", "the address on the Primary");
        wrong(
            !report.listening,
            &pair::MASTER_NOT_RUNNING,
            "it is Primary, but mfsmaster does not listen",
            "mfsmaster listens on the Primary",
        );
    } else {
        wrong(report.vip, &pair::VIP_NOT_ON_PRIMARY, "it has the virtual address, but it is not Primary", "the address on the Primary");
        wrong(report.listening, &pair::MASTER_ON_STANDBY, "mfsmaster listens, but it is not Primary", "mfsmaster on the Primary only");
    }
}

fn votes(report: &HaReport, found: &mut Found) {
    if report.witnesses_change {
        let message = "a majority of the old witnesses is needed too";
        found.say(&takeover::WITNESSES_CHANGE, &report.node, message, "both masters use the same witnesses");
    }
    let Some(votes) = &report.votes else {
        found.say(&takeover::VOTES_ASKED, &report.node, "another query to the witnesses is running", "an answer");
        return;
    };
    let answered = report.most(|v| *v != Vote::Silent);
    let mine = report.most(|v| matches!(v, Vote::Held(holder) if *holder == report.node));
    let silent: Vec<String> = votes.iter().filter(|(_, v)| **v == Vote::Silent).map(|(a, _)| a.to_string()).collect();
    if !silent.is_empty() {
        let message = format!("{} of {} witnesses do not answer: {}", silent.len(), votes.len(), silent.join(", "));
        if answered {
            found.say(&takeover::WITNESS_SILENT, &report.node, message, "all answer");
        } else {
            let message = format!("{message}; without a majority it cannot continue alone");
            found.say(&takeover::WITNESS_MAJORITY_LOST, &report.node, message, "a majority answers");
        }
    }
    // Only the takeover script of an earlier mfsctl tells it. Of one that does not answer at all that is told already.
    let is_about_silent =
        |why: &str| votes.iter().any(|(witness, vote)| *vote == Vote::Silent && legacy::mentions_chunkserver(why, *witness));
    if let Some(why) = report.new_chunks_untold.as_ref().filter(|why| !is_about_silent(why)) {
        let message = format!("after a crash it could not find out which new chunks exist: {why}");
        found.say(&takeover::NEW_CHUNKS_UNTOLD, &report.node, message, "all chunkservers answer");
    }
    if report.holding && !mine && answered {
        let others = votes.values().filter_map(|v| match v {
            Vote::Held(holder) if *holder != report.node => Some(holder.clone()),
            _ => None,
        });
        let others: std::collections::BTreeSet<String> = others.collect();
        let others = if others.is_empty() { "nobody".to_owned() } else { others.into_iter().collect::<Vec<_>>().join(" and ") };
        let message = format!("it thinks that it holds the votes, but the witnesses name {others}");
        found.say(&takeover::VOTES_TAKEN, &report.node, message, "the same holder everywhere");
    } else if report.holding && report.connection == "Connected" {
        found.say(&takeover::VOTES_KEPT, &report.node, "it holds the votes although the peer is connected", "released");
    }
}

fn roles(known: &[&HaReport], all: bool, found: &mut Found) {
    let with = |test: &dyn Fn(&HaReport) -> bool| known.iter().filter(|r| test(r)).map(|r| r.node.as_str()).collect::<Vec<_>>();
    let (primaries, holders) = (with(&|r| r.role == "Primary"), with(&|r| r.vip));
    if primaries.len() > 1 {
        let message = format!("{} are both Primary", primaries.join(" and "));
        found.tell(&pair::DRBD_TWO_PRIMARIES, CLUSTER, message, "one Primary", super::rules::pair::step_down(holders.len()));
    }
    if holders.len() > 1 {
        found.say(&pair::VIP_TWO, CLUSTER, format!("{} both have the virtual address", holders.join(" and ")), "one holder");
    }
    if primaries.is_empty() && all && !known.iter().any(|r| r.busy) {
        found.say(&pair::DRBD_NO_PRIMARY, CLUSTER, "neither master is Primary: nobody serves", "one Primary");
    }
    if let [a, b] = known
        && known.iter().all(|r| r.connection == "Connected" && !r.busy)
    {
        for (here, there) in [(a, b), (b, a)].into_iter().filter(|(here, there)| here.peer_role != there.role) {
            let message = format!("it sees {} as {}, but that node reports {}", there.node, here.peer_role, there.role);
            found.say(&takeover::PEER_VIEW_DIFFERS, &here.node, message, "the same on both");
        }
    }
}

fn holds(known: &[&HaReport], found: &mut Found) {
    for report in known {
        if let Some(hold) = &report.hold {
            rules::judge_hold(found, &report.node, hold.describe(), hold);
        }
    }
    if let [a, b] = known
        && a.hold.is_some() != b.hold.is_some()
    {
        let (held, free) = if a.hold.is_some() { (a, b) } else { (b, a) };
        // Of two that served, one was paused to stay out of it.
        if held.hold.as_ref().is_some_and(|hold| hold.why == ADVISED) {
            return;
        }
        let message = format!(
            "the takeover is paused on {} only: {} was restarted, or was not reached; it may still take over",
            held.node, free.node
        );
        found.say(&takeover::HOLD_ON_ONE, CLUSTER, message, "on both or on none");
    }
}

fn requested_roles(known: &[&HaReport], found: &mut Found) {
    let wish = |word: &str| known.iter().filter(|r| r.wish == word).map(|r| r.node.as_str()).collect::<Vec<_>>();
    let masters = wish("master");
    if masters.len() > 1 {
        let message = format!("keepalived has elected {} at the same time", masters.join(" and "));
        found.say(&takeover::TWO_WISHES, CLUSTER, message, "one elected master");
    }
    for report in known.iter().filter(|r| !r.busy && r.unhealthy_reason() != UnhealthyReason::Switchover) {
        let Some(what) = moves(report) else { continue };
        if report.hold.is_some() {
            found.say(&takeover::WISH_AFTER_HOLD, &report.node, format!("when the pause ends: {what}"), "the requested role");
        } else if report.role != "Primary" || report.wish != "master" {
            let message = format!("the node does not have the requested role: {what}");
            found.say(&takeover::WISH_DISAGREES, &report.node, message, "the requested role");
        }
    }
}

#[cfg(test)]
#[path = "takeover_tests.rs"]
mod tests;
