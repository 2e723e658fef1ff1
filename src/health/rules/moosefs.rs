//! Rules about what the MooseFS master tells: itself, its chunkservers, their disks, the chunks.

use super::super::catalogue::moosefs;
use super::super::local::named_disks;
use super::super::{CLUSTER, ClusterReport, Found, MasterAnswer, MasterQueryError, NodeView};
use super::{identity, takeover};
use crate::fact::capability::INVALID_DISKS;
use crate::fact::takeover::master_port;
use crate::inventory::model::{Role, VersionLine};
use crate::protocol::{ChunkLoop, Chunkserver, Disk, Load, Maintenance, MasterReport};

/// Percent of the space used from which on a warning is given; chunkservers refuse new chunks near the end.
pub const SPACE_WARNING: u32 = 90;
/// Percent of the space used from which on it is critical.
pub const SPACE_CRITICAL: u32 = 95;
/// Reads in an hour from which on their average tells something: of a disk that was asleep a few take seconds.
const MANY_READS: u32 = 1000;
/// Milliseconds that an average read takes from a good disk only where a hundred wait for it at a time.
const SLOW_READ: u64 = 1000;

pub fn answers(report: &ClusterReport, found: &mut Found) {
    let wanted = &format!("an answer on port {}", master_port(&report.inventory));
    match &report.master {
        MasterAnswer::Answered { address, report, .. } => {
            let message = format!("the MooseFS master answers at {address}, metadata version {}", report.info.metadata_version);
            if report.info.serving {
                found.ok(CLUSTER, message, wanted);
            } else {
                found.say(&moosefs::MASTER_NOT_SERVING, CLUSTER, format!("{message}, but does not serve"), "a serving master");
            }
        }
        MasterAnswer::Silent { reason } => {
            // The master may be well: neither sshd nor bash on the nodes connects to it.
            let (what, cure) = if matches!(reason, MasterQueryError::ForwardingForbidden(_)) {
                let cure = "install `bash` on the nodes; or allow forwarding in sshd_config (`AllowTcpForwarding yes`, no \
                            `DisableForwarding`), and reload sshd";
                ("mfsctl cannot ask the MooseFS master", cure.to_owned())
            } else {
                ("the MooseFS master does not answer", moosefs::MASTER_SILENT.fix_on(CLUSTER))
            };
            let fix = takeover::way_back(report).unwrap_or(cure);
            found.tell(&moosefs::MASTER_SILENT, CLUSTER, format!("{what}: {reason}"), wanted, fix);
        }
    }
}

pub fn version(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    let (major, line) = match report.version_line {
        VersionLine::V2 => (2, "2.0"),
        VersionLine::V3 => (3, "3.0"),
        VersionLine::V4 => (4, "4"),
    };
    let message = format!("the master runs MooseFS {}", told.version);
    if told.version.major == major {
        found.ok(CLUSTER, message, format!("line {line}"));
    } else {
        found.tell(
            &moosefs::MASTER_LINE,
            CLUSTER,
            message,
            format!("line {line}, as the inventory says"),
            match told.version.major < major {
                true => format!("run `mfsctl upgrade all --to {line}`, or set moosefs.version to {} in the inventory", told.version.major),
                false => format!("set moosefs.version to {} in the inventory", told.version.major),
            },
        );
    }
}

pub fn connected(report: &ClusterReport, found: &mut Found) {
    if report.master_report().is_none() {
        return;
    }
    let wanted = "connected to the master";
    for node in report.with_role(Role::Chunkserver) {
        let (entry, message) = match report.chunkserver(node) {
            Some(s) if s.connected => {
                found.ok(&node.name, format!("chunkserver {} is connected", s.id), wanted);
                continue;
            }
            Some(s) if s.maintenance != Maintenance::Off => {
                (&moosefs::CHUNKSERVER_AWAY_PLANNED, format!("chunkserver {} is away, in maintenance", s.id))
            }
            Some(s) => (&moosefs::CHUNKSERVER_AWAY, format!("chunkserver {} is away", s.id)),
            None => (&moosefs::CHUNKSERVER_NEVER_SEEN, "the master does not know a chunkserver at this address".to_owned()),
        };
        if let Some((entry, message)) = identity::explain(report, node) {
            found.say(entry, &node.name, message, wanted);
            continue;
        }
        let cure = match node.chunkserver_running {
            // It is refused.
            Some(true) => &moosefs::CHUNKSERVER_NEVER_SEEN,
            _ if *entry == moosefs::CHUNKSERVER_AWAY_PLANNED => entry,
            _ => &moosefs::CHUNKSERVER_AWAY,
        };
        found.tell(entry, &node.name, message, wanted, cure.fix_on(&node.name));
    }
    for server in report.unknown_chunkservers() {
        let state = if server.connected { "connected" } else { "away" };
        let name = report.name_of(server.address);
        if report.node(&name).is_some_and(|node| node.is(Role::Chunkserver)) {
            let message = format!("chunkserver {} ({state}) was removed, and the master still has it", server.id);
            let fix = format!("`mfsctl node remove {name}` removes it; or, to keep it: `mfsctl node add {name}`");
            found.tell(&moosefs::CHUNKSERVER_STRANGE, &name, message, "no chunkserver that was removed", fix);
            continue;
        }
        let message = format!("chunkserver {} ({}:{}, {state}) is not in the inventory", server.id, server.address, server.port);
        let fix = if server.connected {
            "add it to the inventory".to_owned()
        } else {
            moosefs::CHUNKSERVER_STRANGE.fix_on(&name).replace("ADDRESS", &server.address.to_string())
        };
        found.tell(&moosefs::CHUNKSERVER_STRANGE, &name, message, "every chunkserver in the inventory", fix);
    }
}

pub fn chunkserver_version(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    for server in &told.chunkservers {
        let Some(version) = server.version else { continue };
        let (name, wanted) = (report.name_of(server.address), format!("{}, the master's", told.version));
        let message = format!("its chunkserver runs {version}");
        if version == told.version {
            found.ok(&name, message, wanted);
        } else if version > told.version {
            let fix = format!("run `mfsctl upgrade masters --to {version}`");
            found.tell(&moosefs::CHUNKSERVER_NEWER, &name, message + ", newer than the master", wanted, fix);
        } else {
            let fix = format!(
                "run `mfsctl upgrade chunkservers --to {}`: one at a time, also where only the old process still runs",
                told.version
            );
            found.tell(&moosefs::CHUNKSERVER_OLDER, &name, message + ", older than the master", wanted, fix);
        }
    }
}

/// What ends a maintenance: mfsctl does that for chunkservers of the inventory only.
fn end_maintenance<'a>(report: &ClusterReport, servers: impl Iterator<Item = &'a Chunkserver>) -> String {
    let (mut ours, mut others) = (Vec::new(), Vec::new());
    for server in servers {
        let name = report.name_of(server.address);
        match report.node(&name) {
            Some(_) => ours.push(name),
            None => others.push(format!("`mfscli -H {} -CM0/{}/{}` on a master", report.vip, server.registered, server.port)),
        }
    }
    let own = (!ours.is_empty()).then(|| format!("`mfsctl maintenance off {}`", ours.join(" ")));
    own.into_iter().chain(others).collect::<Vec<_>>().join("; ")
}

/// What brings chunkservers back that were stopped: mfsctl starts those of the inventory only.
fn start_again<'a>(report: &ClusterReport, servers: impl Iterator<Item = &'a Chunkserver>) -> String {
    let (ours, others): (Vec<String>, Vec<String>) =
        servers.map(|server| report.name_of(server.address)).partition(|name| report.node(name).is_some());
    let own = (!ours.is_empty()).then(|| format!("`mfsctl start {}`", ours.join(" ")));
    let others = (!others.is_empty()).then(|| format!("start the chunkserver on {}", others.join(" and on ")));
    own.into_iter().chain(others).collect::<Vec<_>>().join("; ")
}

pub fn maintenance(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    for server in &told.chunkservers {
        let name = report.name_of(server.address);
        match server.maintenance {
            Maintenance::Off => {}
            Maintenance::On => {
                let limit = report.limit_of(server);
                let until = limit.map(|l| format!("; ends {} (begun by {}: {})", l.remaining(), l.by, l.note)).unwrap_or_default();
                let message = format!("its chunkserver is in maintenance: no new copies of its chunks are made while it is away{until}");
                let ends = if limit.is_some() { "it also ends by itself" } else { "it does not end by itself" };
                let fix = format!("when the work is done: {}; {ends}", end_maintenance(report, std::iter::once(server)));
                found.tell(&moosefs::CHUNKSERVER_MAINTENANCE, &name, message, "maintenance off", fix);
            }
            Maintenance::Temporary(left) => {
                let time = left.map_or_else(|| "some time".to_owned(), |left| format!("another {left} s"));
                let message = format!("its chunkserver was stopped cleanly: the master waits {time} before it makes new copies");
                let start = if report.node(&name).is_some() { format!("run `mfsctl start {name}`") } else { "start it again".to_owned() };
                let fix = format!("{start} in time; otherwise the master copies its chunks to others");
                found.tell(&moosefs::CHUNKSERVER_STOPPED, &name, message, "maintenance off", fix);
            }
        }
    }
}

pub fn load(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    for server in told.chunkservers.iter().filter(|s| s.connected) {
        let (name, wanted) = (report.name_of(server.address), "normal load");
        match server.load {
            Load::Normal => found.ok(&name, format!("queue of {} operations", server.queue), wanted),
            Load::Overloaded => {
                let message = format!("its chunkserver is overloaded, queue of {} operations", server.queue);
                found.say(&moosefs::CHUNKSERVER_OVERLOADED, &name, message, wanted);
            }
            Load::Grace(left) => {
                let message = format!("its chunkserver recovers from an overload: no new chunks for another {left} s");
                found.say(&moosefs::CHUNKSERVER_GRACE, &name, message, wanted);
            }
            Load::FastRebalance | Load::Rebalance => {
                found.say(&moosefs::CHUNKSERVER_REBALANCING, &name, "its chunkserver moves chunks between its own disks", wanted);
            }
        }
    }
}

/// The disk that makes its readers wait though it has no more to do than others, and the average of the next slowest in milliseconds. Only
/// one alone: several may just be busy, or of another kind than the rest.
fn slow_disk(report: &ClusterReport) -> Option<(&Disk, u64)> {
    let all = report.with_role(Role::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
    let mut busy: Vec<&Disk> = all.filter(|disk| disk.hour_before.count >= MANY_READS).collect();
    busy.sort_by_key(|disk| std::cmp::Reverse(disk.hour_before.average_ms()));
    let [slowest, next, _, ..] = busy[..] else { return None };
    let others = next.hour_before.average_ms();
    let limit = SLOW_READ.max(10 * others);
    let sum: u64 = busy.iter().map(|disk| u64::from(disk.hour_before.count)).sum();
    let is_wanted_more = u64::from(slowest.hour_before.count) > sum / busy.len() as u64;
    // One that stood still for a moment was slow in one of the two only. A minute's few reads vary, and the finding is not to come and go.
    let waits = slowest.hour_before.average_ms() >= limit && slowest.last_minute.average_ms() >= limit / 4;
    (waits && !is_wanted_more).then_some((slowest, others))
}

/// What is added to advice to restart a chunkserver, which may have the last copy of a chunk.
pub fn not_yet(report: &ClusterReport) -> &'static str {
    let endangered = report.master_report().is_some_and(|told| told.chunks.all.endangered > 0);
    if endangered { "; not while chunks are endangered: their last copies may be there" } else { "" }
}

/// Whether a chunkserver's version does not start when one of its several disks is missing.
pub fn needs_all_disks(report: &ClusterReport, node: &NodeView) -> bool {
    !node.facts.can(&INVALID_DISKS) && report.wanted(node).is_some_and(|node| node.disks.len() > 1)
}

pub fn disks(report: &ClusterReport, found: &mut Found) {
    let wanted = "every disk ok";
    let slow = slow_disk(report);
    for node in report.with_role(Role::Chunkserver) {
        let Some(disks) = &node.disks else {
            if let Some(reason) = &node.disks_reason {
                found.say(&moosefs::DISKS_UNKNOWN, &node.name, format!("the state of its disks is not known: {reason}"), wanted);
            }
            continue;
        };
        for disk in disks {
            let message = format!("disk {} is {}", disk.path, disk.state());
            if disk.invalid || disk.damaged {
                let now = node.facts.moosefs.disks.get(disk.path.trim_end_matches('/')).and_then(|dir| Some(dir.space?.total));
                let fix = if identity::was_resized(disk.total, now) {
                    "only its size changed: run `systemctl restart moosefs-chunkserver` there"
                } else if needs_all_disks(report, node) {
                    "see the chunkserver's log; replace the disk, or repair it and restart the chunkserver: this version does not start \
                     while a disk cannot be used, unless a # stands before it in mfshdd.cfg"
                } else {
                    "see the chunkserver's log; replace the disk, or repair it and restart the chunkserver"
                };
                found.tell(&moosefs::DISK_DAMAGED, &node.name, message, wanted, fix);
            } else if let Some(error) = disk.last_error {
                let message =
                    format!("disk {} had an I/O error at {} (seconds since 1970) on chunk {:016X}", disk.path, error.time, error.chunk);
                let fix = moosefs::DISK_ERROR.fix_on(&node.name) + not_yet(report);
                found.tell(&moosefs::DISK_ERROR, &node.name, message, wanted, fix);
            } else if disk.marked_for_removal && !disk.scanning {
                // The mark stays when nobody waits for its end.
                let (what, which) = match disks.iter().all(|disk| disk.marked_for_removal) {
                    true => ("node", node.name.clone()),
                    false => ("disk", format!("{} {}", node.name, disk.path.trim_end_matches('/'))),
                };
                let fix = format!("`mfsctl {what} remove {which}` finishes its removal; `mfsctl {what} add {which}` cancels it");
                found.tell(&moosefs::DISK_BUSY, &node.name, message, wanted, fix);
            } else if disk.scanning {
                found.say(&moosefs::DISK_BUSY, &node.name, message, wanted);
            } else if let Some((_, others)) = slow.filter(|(slow, _)| std::ptr::eq(*slow, disk)) {
                let (average, path) = (disk.hour_before.average_ms(), disk.path.trim_end_matches('/'));
                let message = format!("a read from disk {path} takes {average} ms on average, from every other one {others} ms or less");
                let first = if disks.len() > 1 { "" } else { "add another disk there, then " };
                let fix = format!(
                    "check it (kernel log, SMART); if it is failing, {first}`mfsctl disk remove {} {path}` moves its chunks elsewhere",
                    node.name
                );
                found.tell(&moosefs::DISK_SLOW, &node.name, message, wanted, fix);
            }
        }
        for path in &node.disks_wanted {
            if !disks.iter().any(|d| d.is_at(path)) {
                let knows = named_disks(&node.facts).any(|named| named == path)
                    && node.local.as_ref().is_some_and(|l| !l.unmounted_disks.contains(path));
                // Before 3.0.104 a reload would delete the chunks of such a disk (`capability::SPARING_RELOAD`).
                let flagged = disks.iter().find(|d| d.damaged && d.chunks > 0);
                let fix = match (knows, flagged) {
                    (true, None) => "run `systemctl reload moosefs-chunkserver` there; if it stays, see the chunkserver's log".to_owned(),
                    (true, Some(other)) => {
                        format!("put {} right first, and restart the chunkserver: a reload may delete the chunks of that disk", other.path)
                    }
                    (false, _) => format!("run `mfsctl provision --limit {} --only chunkservers`", node.name),
                };
                found.tell(
                    &moosefs::DISK_UNUSED,
                    &node.name,
                    format!("disk {path} is not used by the chunkserver"),
                    "every disk of the inventory used",
                    fix,
                );
            }
        }
        found.else_ok(&node.name, format!("{} disks ok", disks.len()), wanted);
    }
}

pub fn space(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    let (total, free) = (told.info.total_space, told.info.free());
    if total == 0 {
        return;
    }
    let used = 100.0 * (1.0 - free.min(total) as f64 / total as f64);
    let message = format!("{used:.0} % of the space is used");
    if used >= f64::from(SPACE_CRITICAL) {
        found.say(&moosefs::SPACE_FULL, CLUSTER, message, format!("below {SPACE_CRITICAL} %"));
    } else if used >= f64::from(SPACE_WARNING) {
        found.say(&moosefs::SPACE_LOW, CLUSTER, message, format!("below {SPACE_WARNING} %"));
    } else {
        found.ok(CLUSTER, message, format!("below {SPACE_WARNING} %"));
    }
    // Where all are, the cluster's own finding says so.
    let full = told.chunkservers.iter().filter(|s| s.connected && s.total > 0 && !s.takes_copies());
    for server in full.filter(|_| used < f64::from(SPACE_CRITICAL)) {
        let name = report.name_of(server.address);
        found.say(&moosefs::CHUNKSERVER_FULL, &name, "its chunkserver is full, others are not", "more than 1 % free");
    }
}

/// Whether new copies are made by themselves, and else what keeps mfsmaster from making them.
fn copies_come(report: &ClusterReport, told: &MasterReport) -> String {
    let names = |of: &dyn Fn(&&Chunkserver) -> bool| {
        told.chunkservers.iter().filter(of).map(|s| report.name_of(s.address)).collect::<Vec<_>>().join(", ")
    };
    let away = names(&|s| !s.connected);
    // mfsmaster takes a clean stop for a maintenance of half an hour.
    let was_stopped = |s: &&Chunkserver| !s.connected && matches!(s.maintenance, Maintenance::Temporary(_));
    let is_kept = |s: &&Chunkserver| s.maintenance != Maintenance::Off && !was_stopped(s);
    let (stopped, kept) = (names(&was_stopped), names(&is_kept));
    // mfsmaster waits only while each server that is away is in maintenance (csdb.c); one that is connected just gets no new copies.
    let waits = told.chunkservers.iter().all(|s| s.connected || s.maintenance != Maintenance::Off);
    // A copy needs a server that has none yet.
    let takes = told.chunkservers.iter().filter(|s| s.takes_copies()).count();
    // The most copies wanted of a chunk that lacks some.
    let most = told.chunks.table.iter().enumerate().rposition(|(goal, row)| row.iter().take(goal).skip(1).any(|n| *n > 0)).unwrap_or(0);
    let servers = told.chunkservers.len();
    if waits && !stopped.is_empty() {
        let start = start_again(report, told.chunkservers.iter().filter(was_stopped));
        format!("no copies are made yet because {stopped} was stopped cleanly: {start}")
    } else if waits && !kept.is_empty() {
        let what = if away.is_empty() { format!("made on {kept} while it") } else { format!("made while {kept}") };
        format!("no copies are {what} is in maintenance: {}", end_maintenance(report, told.chunkservers.iter().filter(is_kept)))
    } else if takes < 2 {
        format!("no copies can be made: {takes} connected chunkservers have free space, two are needed; bring one back or add one")
    } else if !away.is_empty() {
        format!("copies are made on the connected chunkservers; bring {away} back")
    } else if most > servers {
        format!(
            "some files want {most} copies, each on another chunkserver, and there are {servers}: add one, or lower the goal (`mfsctl goal \
             set {servers} PATH --recursive`)"
        )
    } else {
        let done = match told.further.chunk_loop {
            Some(ChunkLoop { ended: Some(_), copied: 0, .. }) => {
                "but mfsmaster made no copy in its last check of all chunks; if the number stays after the next one, see `mfsctl logs` \
                 and the chunkservers' disks"
                    .to_owned()
            }
            Some(ChunkLoop { ended: Some(_), copied, .. }) => {
                format!("mfsmaster makes the copies, {copied} in its last check of all chunks")
            }
            _ => "mfsmaster makes the copies during its regular check of all chunks (every 300 s or more)".to_owned(),
        };
        format!("all chunkservers are connected and have free space: {done}")
    }
}

pub fn chunks(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    let sum = &told.chunks.all;
    if !told.chunks.progress.is_settled() {
        let message = "chunkservers are connecting or disconnecting: the master is still counting chunks";
        found.say(&moosefs::CHUNKS_COUNTING, CLUSTER, message, "settled counters");
    }
    if sum.missing > 0 {
        let named = match told.further.missing_files.first() {
            Some(file) => format!(", among them {file}; `mfsctl file check` names all"),
            // Only files in the trash.
            None if told.further.missing.as_ref().is_some_and(|m| m.listed > 0) => "; `mfsctl file check` names them".to_owned(),
            None => "; `mfsctl file check /` names them".to_owned(),
        };
        let message = format!("{} chunks are missing: files with them cannot be read{named}", sum.missing);
        let mut disks = report.with_role(Role::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
        // As after each start of mfsmaster, and after a power cut.
        let counting = !told.chunks.progress.is_settled() || disks.any(|disk| disk.scanning);
        let fix = if told.chunkservers.iter().any(|s| !s.connected) {
            "bring the missing chunkservers back; do not repair or delete files before all of them are connected"
        } else if counting {
            "all chunkservers are connected, but not all of their chunks are counted yet: wait, and look again in a minute; do not repair or \
             delete files before"
        } else {
            "all chunkservers are connected: the copies may only have another version than mfsmaster expects; it repairs that during its \
             check of all chunks (CHUNKS_LOOP_MIN_TIME, 300 s); look again after that, and check the disks; do not repair or delete files \
             before"
        };
        found.tell(&moosefs::CHUNKS_MISSING, CLUSTER, message, "0 missing", fix);
    }
    if sum.endangered > 0 {
        let fix = format!("do not stop any chunkserver now; {}", copies_come(report, told));
        let message = format!("{} chunks are endangered: only one copy of each is left", sum.endangered);
        found.tell(&moosefs::CHUNKS_ENDANGERED, CLUSTER, message, "0 endangered", fix);
    }
    if sum.undergoal > 0 {
        let message = format!("{} chunks have fewer copies than wanted", sum.undergoal);
        found.tell(&moosefs::CHUNKS_UNDERGOAL, CLUSTER, message, "0 under goal", copies_come(report, told));
    }
    if sum.single_copy > 0 {
        let message = format!("{} chunks have goal 1: they cannot be read while their chunkserver is away", sum.single_copy);
        found.say(&moosefs::CHUNKS_SINGLE, CLUSTER, message, "2 or more copies of everything");
    }
    if sum.lacking() == 0 {
        found.ok(CLUSTER, format!("{} chunks, all with their copies", sum.chunks()), "0 missing, endangered or under goal");
    }
}
