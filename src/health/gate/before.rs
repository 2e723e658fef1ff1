//! The gates of a switchover.

use super::super::refused;
use super::super::rules::takeover::{made_ready, way_back};
use super::super::view::{shut_in, whys};
use super::{Answer, CheckName, GateContext, MasterAnswer, NodeView};
use crate::fact::HostFacts;
use crate::fact::capability::{reads_metadata, takes_over, version_of_package};
use crate::fact::drbd_status::Connection;
use crate::fact::ha_report::{SpaceState, Tried};
use crate::fact::moosefs::Header;
use crate::fact::package::Packages;
use crate::fact::release::upstream;
use crate::fact::takeover::known_vip;
use crate::fact::unit::Unit;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Node, Role};
use crate::step::facts_of;
use crate::step::storage::disk::human;
use crate::step::takeover::ha::generation;

/// Packages that both masters of an adoption must have in the same version.
const PACKAGES: &[&str] =
    &["moosefs-master", "moosefs-metalogger", "drbd-utils", "drbd84-utils", "drbd90-utils", "drbd9x-utils", "keepalived"];

pub(super) fn master_answers(context: &GateContext) -> Answer {
    let wanted = "an answer";
    match &context.report.master {
        MasterAnswer::Answered { report, .. } => {
            Answer::when(true, format!("MooseFS {}, metadata version {}", report.version_text, report.info.metadata_version), wanted, "")
        }
        MasterAnswer::Silent { reason } => {
            let fix = way_back(context.report).unwrap_or_else(|| "see `mfsctl status`".to_owned());
            Answer::when(false, format!("no answer: {reason}"), wanted, fix)
        }
    }
}

pub(super) fn one_active(context: &GateContext) -> Answer {
    let wanted = format!("{} alone is Primary, holds {} and serves", context.from.name, context.report.vip);
    let masters: Vec<_> = context.report.with_role(Role::Master).collect();
    let named = |test: &dyn Fn(&&&NodeView) -> bool| -> Vec<&str> { masters.iter().filter(test).map(|n| n.name.as_str()).collect() };
    let primary = named(&|n| n.is_primary() == Some(true));
    let vip = named(&|n| n.vip_present == Some(true));
    let running = named(&|n| n.master_running == Some(true));
    let from = [context.from.name.as_str()];
    let measured = format!("Primary: {}; address: {}; mfsmaster: {}", list(&primary), list(&vip), list(&running));
    let passed = primary == from && vip == from && running == from && masters.iter().all(|n| n.reachable);
    let fix = context.report.vip_to_move().unwrap_or_else(|| "see `mfsctl status`; first all three must be on the same node".to_owned());
    Answer::when(passed, measured, wanted, fix)
}

fn list(names: &[&str]) -> String {
    if names.is_empty() { "nobody".to_owned() } else { names.join(" and ") }
}

pub(super) fn standby_ready(context: &GateContext) -> Answer {
    let (name, wanted) = (&context.to.name, "ready to take over");
    let Some(view) = context.view(context.to) else { return Answer::unknown(name, wanted, "see `mfsctl status`") };
    if !view.reachable {
        let reason = view.unreachable_reason.as_deref().unwrap_or_default();
        return Answer::when(false, format!("{name} cannot be reached: {reason}"), wanted, "fix the connection to it first");
    }
    let healthy = view.agent.as_ref().is_some_and(|a| a.healthy);
    let mut lacks: Vec<_> = view.agent.iter().flat_map(|a| &a.lacks).filter(|l| l.hinders_a_planned_move()).cloned().collect();
    lacks.extend(context.view(context.from).and_then(|from| shut_in(context.report, from, view)));
    if healthy && !lacks.is_empty() {
        return Answer::when(false, format!("{name} could not take over: {}", whys(&lacks)), wanted, made_ready(name, &lacks));
    }
    let note = view.agent.as_ref().map_or("no agent", |a| a.note.as_str());
    let fix = format!("a fault ends by itself within minutes; `mfs-ha status` on {name} shows details");
    Answer::when(healthy, format!("{name}: {note}"), wanted, fix)
}

pub(super) fn in_sync(context: &GateContext) -> Answer {
    let wanted = "Connected, UpToDate on both, no resync";
    let words = |node: &Node| {
        let drbd = context.view(node)?.drbd.as_ref()?;
        let well = drbd.connection == Connection::Connected && drbd.in_sync() && drbd.sync.is_none() && !drbd.suspended;
        let sync = drbd.sync.as_ref().map(|s| format!(", resync at {:.0} %", s.percent)).unwrap_or_default();
        Some((well, format!("{}: {} {}/{}{sync}", node.name, drbd.connection, drbd.disk, drbd.peer_disk)))
    };
    match (words(context.from), words(context.to)) {
        (Some((one, from)), Some((two, to))) => Answer::when(
            one && two,
            format!("{from}; {to}"),
            wanted,
            "wait for the resync (`mfsctl status` shows it), then run this again; or see `mfsctl docs drbd states`",
        ),
        _ => Answer::unknown("replication", wanted, "see `mfsctl status`"),
    }
}

pub(super) fn takeover_runs(context: &GateContext) -> Answer {
    let wanted = "running on both, not paused";
    let mut missing = Vec::new();
    for node in [context.from, context.to] {
        let Some(facts) = context.facts(node) else { return Answer::unreached(&node.name, wanted) };
        // A keepalived that was started by hand elects as the unit's does, and only a move makes it possible to replace it.
        let runs =
            |unit: &str, fact: &Unit| fact.is_active() || (unit == at::KEEPALIVED_UNIT && facts.moosefs.in_the_way(unit, fact).is_some());
        let dead = [at::KEEPALIVED_UNIT, at::HA_AGENT_UNIT, at::HA_UNIT].into_iter().filter(|unit| !runs(unit, &facts.units.get(unit)));
        missing.extend(dead.map(|unit| format!("{unit} on {}", node.name)));
        if let Some(hold) = &facts.takeover.hold {
            return Answer::when(
                false,
                format!("the takeover on {} is paused for another {} s ({})", node.name, hold.left, hold.why),
                wanted,
                "`mfsctl ha release` ends the pause; first check why it was set",
            );
        }
    }
    Answer::unless(
        "not running",
        &missing,
        "all running",
        wanted,
        "`mfsctl provision` starts them; journalctl -u UNIT shows why they stopped",
    )
}

pub(super) fn standby_clean(context: &GateContext) -> Answer {
    let wanted = "an empty directory, nothing mounted";
    let Some(facts) = context.facts(context.to) else { return Answer::unreached(&context.to.name, wanted) };
    let point = &context.cluster.mount_point;
    if let Some(mount) = facts.mounts.at(point) {
        return Answer::when(false, format!("{} is mounted at {point} of {}", mount.source, context.to.name), wanted, "unmount it there");
    }
    let found = facts.mounts.listed.get(point).cloned().unwrap_or_default();
    let measured =
        if found.is_empty() { format!("{point} of {} is empty", context.to.name) } else { format!("{} under {point}", found.join(", ")) };
    Answer::when(
        found.is_empty(),
        measured,
        wanted,
        format!("on {}: check these files, then move them away: a master that is started there by mistake would use them", context.to.name),
    )
}

/// Packages that two masters have in different versions: that of the first, then that of the second.
pub fn other_versions(one: &Packages, two: &Packages) -> Vec<String> {
    let differ = PACKAGES.iter().filter(|name| one.version(name) != two.version(name));
    differ.map(|name| format!("{name} {} and {}", one.version(name).unwrap_or("none"), two.version(name).unwrap_or("none"))).collect()
}

/// Whether the master with these packages can take over from the other one; `None` where a version is not known.
fn can_follow(own: &Packages, other: &Packages) -> Option<bool> {
    let version = |packages: &Packages| packages.version("moosefs-master").and_then(version_of_package);
    Some(takes_over(version(own)?, version(other)?))
}

/// Whether the MooseFS of the next master is known to read what that of the present one leaves.
pub fn can_take_over(context: &GateContext) -> bool {
    let packages = |node: &Node| context.facts(node).map(|facts| &facts.packages);
    let both = packages(context.to).zip(packages(context.from));
    both.and_then(|(own, other)| can_follow(own, other)) == Some(true)
}

/// An update of the system goes from the standby to the other master by a move between them: so they may differ, as long as each could
/// take over from the other.
pub(super) fn same_versions(context: &GateContext) -> Answer {
    let wanted = "the same on both";
    let (Some(from), Some(to)) = (context.facts(context.from), context.facts(context.to)) else {
        return Answer::unreached("a master", wanted);
    };
    let (one, two) = (&from.packages, &to.packages);
    let differ = other_versions(one, two);
    let (there, back) = (can_follow(two, one), can_follow(one, two));
    let fit = there == Some(true) && back == Some(true);
    if (differ.is_empty() || fit)
        && let Some(mut answer) = no_way_back(context, context.to)
    {
        answer.fix += ". Before a move without it, run `mfsctl backup-meta`";
        return answer;
    }
    if differ.is_empty() {
        return Answer::when(true, format!("moosefs-master {}", one.version("moosefs-master").unwrap_or("not installed")), wanted, "");
    }
    let measured = differ.join("; ");
    if fit {
        return Answer::when(true, measured, "each can take over from the other", "");
    }
    let fix = if there == Some(true) && back == Some(false) {
        let (from, to) = (&context.from.name, &context.to.name);
        // Without a version it stays in the inventory's line, which that of the standby may have left.
        let version = two.version("moosefs-master").map_or("", upstream);
        format!(
            "`mfsctl upgrade masters --to {version}` moves the service and upgrades {from} too: it cannot read what {to} will store, so \
             there is no way back, and no standby until then. Before a move without it, run `mfsctl backup-meta`"
        )
    } else {
        let version = one.version("moosefs-master").map_or("VERSION", upstream);
        format!("`mfsctl upgrade masters --to {version}` upgrades {} first: it cannot read all that a newer master writes", context.to.name)
    };
    Answer::when(false, measured, wanted, fix)
}

/// The refusal where mfsmaster, started anew on this node, would store metadata that the running one cannot read: an update of the system has
/// replaced the packages, and the old program runs on.
pub fn no_way_back(context: &GateContext, node: &Node) -> Option<Answer> {
    let runs = context.master_report()?.version;
    let installed = context.facts(node)?.packages.version("moosefs-master")?;
    if reads_metadata(runs, version_of_package(installed)?) {
        return None;
    }
    let (name, version) = (&node.name, upstream(installed));
    let fix = format!(
        "`mfsctl upgrade masters --to {version}` backs up the metadata, then moves the service: MooseFS {runs} cannot read what {name} will \
         store, so there is no way back"
    );
    let measured = format!("MooseFS {runs} runs, {name} would start {version}");
    Some(Answer::when(false, measured, "a version whose metadata the running one can read", fix).named(CheckName::SameVersions))
}

/// DRBD's common settings without the secret of other resources: those may be on one master only, or connect each to another machine.
fn for_ours(common: &str) -> String {
    let theirs = |line: &&str| ["#", "cram-hmac-alg", "shared-secret"].iter().any(|start| line.trim_start().starts_with(start));
    common.lines().filter(|line| !theirs(line)).collect::<Vec<_>>().join("\n")
}

pub(super) fn same_configuration(context: &GateContext) -> Answer {
    let wanted = "the same on both";
    let (Some(from), Some(to)) = (context.facts(context.from), context.facts(context.to)) else {
        return Answer::unreached("a master", wanted);
    };
    let resource = at::drbd_resource(context.cluster);
    // What a master has as a chunkserver or metalogger is its own.
    let shared = [layout::MASTER_CFG, layout::EXPORTS_CFG, layout::TOPOLOGY_CFG, at::DRBD_COMMON, at::HA_SCRIPT, resource.as_str()];
    let content = |facts: &HostFacts, path: &str| {
        facts.files.content(path).map(|text| if path == at::DRBD_COMMON { for_ours(text) } else { text.to_owned() })
    };
    // Where `provision` has renewed one master and not yet the other, each takes over from the other all the same.
    let versions = content(from, at::HA_SCRIPT).zip(content(to, at::HA_SCRIPT));
    let other_version = versions.is_some_and(|(one, two)| generation(&one) != generation(&two));
    // DRBD 8.4 and 9 each have their own form of this file. Whether the two fit shows in the replication.
    let other_drbd = from.drbd.is_nine().zip(to.drbd.is_nine()).is_some_and(|(one, two)| one != two);
    let expected = |path: &str| (other_version && path == at::HA_SCRIPT) || (other_drbd && path == resource);
    let differs = |path: &&str| content(from, path) != content(to, path) && !expected(path);
    let mut differ: Vec<&str> = shared.into_iter().filter(differs).collect();
    // With another virtual address than the nodes know, nobody would find the next master.
    differ.extend(known_vip(from).zip(known_vip(to)).filter(|(one, other)| one != other).map(|_| at::HA_CONF));
    let fine = if other_version { "only the version of the takeover's script differs" } else { "no difference" };
    let fix = "`mfsctl provision --diff --dry-run` shows it, `mfsctl provision` corrects it";
    Answer::unless("different", &differ, fine, wanted, fix)
}

pub(super) fn configuration_tried(context: &GateContext) -> Answer {
    let wanted = "mfsmaster starts with it, and uses all of it";
    let Some(to) = context.facts(context.to) else { return Answer::unreached(&context.to.name, wanted) };
    let name = &context.to.name;
    match &to.takeover.tried {
        Some(tried) if !tried.refused.is_empty() => {
            let other = context.facts(context.from).map(|from| &from.takeover.accounts);
            let mut fixes: Vec<String> = tried.refused.iter().map(|refused| refused::fix(refused, name, other)).collect();
            fixes.dedup();
            Answer::when(false, format!("{name}: {}", tried.refused.join("; ")), wanted, fixes.join("; "))
        }
        Some(Tried { untried: Some(why), .. }) => Answer::when(true, format!("{name} could not try it: {why}"), wanted, ""),
        Some(_) => Answer::when(true, format!("{name} accepts it"), wanted, ""),
        None => Answer::when(true, format!("{name} has not tried it yet"), wanted, ""),
    }
}

pub(super) fn volume_space(context: &GateContext) -> Answer {
    let Some(facts) = context.facts(context.from) else {
        return Answer::unreached(&context.from.name, "twice the size of the metadata");
    };
    // The next master writes a whole new file while it keeps the old one.
    let files = &facts.moosefs.data.files;
    let metadata = files.iter().filter(|(name, _)| name.starts_with("metadata.mfs")).map(|(_, f)| f.size).max().unwrap_or(0);
    // What mfsmaster is storing, for many minutes of each hour where it is large, takes the place of an older file soon.
    let half = files.get("metadata.mfs.back.tmp").map_or(0, |file| file.size);
    let wanted = format!("at least {} free", human(metadata * 2));
    if let Some(space) = facts.takeover.space.as_ref().filter(|s| s.state == SpaceState::Full) {
        let fix = format!("free or add space on {} first (`mfsctl grow --size all`): the reserve is used up", context.cluster.mount_point);
        return Answer::when(false, format!("the volume is full: {}", space.words()), wanted, fix);
    }
    match facts.system.free.get(&context.cluster.mount_point).map(|free| free + half) {
        Some(free) => Answer::when(
            free >= metadata * 2,
            format!("{} free, metadata {}", human(free), human(metadata)),
            wanted,
            format!(
                "`mfsctl grow --size all` adds space to {0}; or delete old directories {0}/{1}/RUN and {0}/{2}/TIME, and backups that are \
                 stored there",
                context.cluster.mount_point,
                layout::VOLUME_REPLACED,
                layout::VOLUME_NOTES
            ),
        ),
        None => Answer::unknown("free space of the volume", wanted, "see whether it is mounted (`mfsctl status`)"),
    }
}

pub(super) fn metadata_stored(context: &GateContext) -> Answer {
    let wanted = "the last hourly store succeeded, or there was none yet";
    let Some(info) = context.master_report().map(|t| &t.info) else {
        return Answer::unknown("the last store", wanted, "see master-answers");
    };
    let failed = info.last_store_status == crate::protocol::StoreStatus::Checksum;
    let measured = match (failed, info.last_store_time) {
        (true, _) => "storing failed: the master has only a checksum".to_owned(),
        (false, None) => "none since the master started".to_owned(),
        (false, Some(_)) => format!("took {:.1} s", f64::from(info.last_store_duration_ms) / 1000.0),
    };
    Answer::when(!failed, measured, wanted, "check for a full disk or too little memory on the active node (journalctl -u moosefs-master)")
}

pub(super) fn chunkservers(context: &GateContext) -> Answer {
    let wanted = "all connected";
    if context.master_report().is_none() {
        return Answer::unknown("the chunkservers' state", wanted, "see master-answers");
    }
    let count = context.report.with_role(Role::Chunkserver).count();
    let away: Vec<&str> = context.report.away_chunkservers().map(|n| n.name.as_str()).collect();
    Answer::unless("not connected", &away, format!("{count} of {count}"), wanted, "bring them back first")
}

pub(super) fn metaloggers(context: &GateContext) -> Answer {
    let wanted = "all connected, with metadata of the same file system";
    if context.master_report().is_none() {
        return Answer::unknown("the metaloggers' state", wanted, "see master-answers");
    }
    let id = context.metadata_id(context.from);
    let mut faults = Vec::new();
    for view in context.report.with_role(Role::Metalogger) {
        if context.report.metalogger(view).is_none() {
            faults.push(format!("{} is not connected", view.name));
        }
        let copy = facts_of(context.state, &view.name).and_then(|f| f.moosefs.metalogger.headers.get("metadata_ml.mfs.back"));
        match (copy, id) {
            (Some(Header::Saved { id: kept, .. }), Some(id)) if *kept != id => {
                faults.push(format!("{} keeps another file system ({kept:016X})", view.name))
            }
            (Some(Header::Saved { .. }), _) => {}
            _ => faults.push(format!("{} has no full copy yet", view.name)),
        }
    }
    let count = context.report.with_role(Role::Metalogger).count();
    let fix = "restart the metalogger (`systemctl restart moosefs-metalogger`): it downloads a full copy when it starts";
    Answer::faultless(&faults, format!("{count} of {count}"), wanted, fix)
}
