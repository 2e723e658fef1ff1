//! In words: what this node sees, what it would do if the other master died now, and why. The core itself answers that, in a world that changes nothing.

use std::time::Duration;

use takeover::{Action, Core, Disk, HealthProblem, Input, Link, Memory, Ms, Notes, RebootCause, Reply, Role, Seen, Step, Verb, Wish};

use super::report::{or, unit};
use crate::keep::Files;
use crate::machine::drbd::Volume;
use crate::machine::{Machine, uptime};
use crate::settings::{Settings, times};
use crate::watch::ballots::{counted, holders};
use crate::watch::transitions;
use crate::witness::{Tokens, witnesses};

/// Seconds. Longer no takeover takes that is not refused.
const LONGEST: u64 = 60;
/// Seconds until keepalived misses the other master.
const ELECTION: u64 = 4;

/// How it ends.
#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    /// After so many seconds.
    Serves(u64),
    /// Why not, in the core's words.
    Refuses(&'static str),
    Reboots(RebootCause),
}

/// The answer for a person.
pub fn explain(settings: &Settings) -> String {
    let Settings { node, peer, .. } = settings;
    let holders = holders(settings, Duration::from_secs(3));
    let (mut machine, mut files, now) = (Machine::new(&settings.proc), Files::new(settings), uptime());
    let mut memory = Memory { wish: files.wish(), age_asked: true, age_known: true, ..Memory::default() };
    files.remember(&mut memory);
    let mut core = Core::new(1, 1, witnesses(settings).0, Notes::default(), memory);
    core.times = times(settings);
    files.read(&mut core, &Tokens::default());
    let volume = machine.volume(settings);
    let seen = machine.look(settings, &volume);
    core.see(now, &seen);
    let wrong = transitions::why(&core, settings, &files, &volume, now / 1000);
    let paused = files.paused(now / 1000).map(|(left, why)| format!("the takeover is paused for another {left} s ({why})"));
    let stopped = ["mfs-ha", "keepalived"].into_iter().find(|name| matches!(unit(name).as_str(), "inactive" | "failed"));
    let stopped = stopped.map(|name| format!("{name}.service does not run here"));
    let lacks = if seen.primary() { Vec::new() } else { lacks(settings) };
    let has_votes = core.notes.votes.is_some();

    let vote = |holder: Option<&str>| match holder {
        None => Reply::Silent,
        Some(holder) => {
            let other = holder != "-" && holder != node;
            Reply::Says { yes: !other, own: None, other, age: 0 }
        }
    };
    let votes: Vec<Reply> = holders.iter().map(|(_, holder)| vote(holder.as_deref())).collect();
    let agree = votes.iter().filter(|vote| matches!(vote, Reply::Says { yes: true, .. })).count();
    let (count, total) = (counted(settings, &holders), votes.len());
    let end = without_peer(core, seen, now, &|witness| votes.get(usize::from(witness)).copied().unwrap_or(Reply::Silent));

    let against = if total == 0 {
        Some("there are no witnesses, so only a person can say that the other one is dead (mfsctl failover --force)".to_owned())
    } else if !count.verdict.quorate {
        Some(format!("{} of {total} witnesses answer, no majority", count.seen))
    } else {
        (agree * 2 <= total).then(|| format!("the witnesses name {peer}, which may have newer data"))
    };
    let right = match () {
        () if has_votes => "it has the votes".to_owned(),
        () if seen.peer_known_older() => format!("the data of {peer} are known to be older"),
        () if total == 0 => "without witnesses the one that serves goes on".to_owned(),
        () => "it has all data, and a majority of the witnesses would agree".to_owned(),
    };
    let verb = if seen.primary() { "go on serving" } else { "take over" };
    let obstacle = paused.clone().or_else(|| Some(wrong.clone()).filter(|wrong| !wrong.is_empty()));
    let would = match (end, &stopped) {
        (_, Some(stopped)) if !seen.primary() => format!("NOT {verb}: {stopped}"),
        (End::Reboots(cause), _) => format!("NOT {verb}, and would reboot: {}", against.as_deref().unwrap_or(cause.message())),
        (End::Refuses(why), _) => format!("NOT {verb}: {}", obstacle.or(against).as_deref().unwrap_or(why)),
        (End::Serves(_), Some(stopped)) => format!("try to {verb}, and may fail: {stopped}"),
        (End::Serves(_), _) if !lacks.is_empty() => format!("try to {verb}, and may fail: {}", lacks.join("; ")),
        (End::Serves(seconds), _) => match obstacle {
            Some(obstacle) if seconds > 2 * ELECTION => format!("{verb} only after about {seconds} s: {obstacle}"),
            _ => format!("{verb}: {right}"),
        },
    };

    let mut lines = vec![state(settings, &volume, &seen)];
    let health = if wrong.is_empty() { "healthy".to_owned() } else { format!("not healthy: {wrong}") };
    let wish = files.said("wish").map_or_else(|| "no role".to_owned(), |wish| format!("the role {wish}"));
    lines.push(format!("keepalived requests {wish}; {}", paused.unwrap_or_else(|| format!("this node is {health}"))));
    lines.extend(stopped);
    lines.extend(files.unreadable_state().filter(|error| *error != wrong));
    lines.push(format!("witnesses that would agree: {agree} of {total}"));
    lines.extend(holders.iter().map(|(witness, holder)| match holder.as_deref() {
        None => format!("  {} does not answer", witness.ip()),
        Some("-") => format!("  {} names nobody", witness.ip()),
        Some(holder) => format!("  {} names {holder}", witness.ip()),
    }));
    lines.push(format!("if {peer} died now, it would {would}\n"));
    lines.join("\n")
}

fn state(settings: &Settings, volume: &Volume, seen: &Seen) -> String {
    let Settings { node, peer, resource, .. } = settings;
    if seen.role == Role::Unknown {
        return format!("{node} does not serve: resource {resource} is not up");
    }
    let Volume { role, connection, disk, peer_disk, .. } = volume;
    let serves = if seen.primary() && seen.mounted && seen.address && seen.listens { "serves" } else { "does not serve" };
    format!("{node} {serves}: it is {role} in DRBD, {connection}; its disk is {disk}, that of {peer} {}", or(peer_disk, "DUnknown"))
}

/// What the standby's last check found missing for a promotion. The witnesses and the units were asked just now.
fn lacks(settings: &Settings) -> Vec<String> {
    let ready = std::fs::read_to_string(settings.run.join("ready")).unwrap_or_default();
    let lacks = ready.lines().skip(1).filter_map(|line| line.split_once(' '));
    lacks.filter(|(kind, _)| !matches!(*kind, "votes" | "worker" | "keepalived")).map(|(_, why)| why.to_owned()).collect()
}

/// Plays DRBD, keepalived and the steps for the core. `votes` is what each witness would say to a claim.
fn without_peer(mut core: Core, mut seen: Seen, now: Ms, votes: &dyn Fn(u8) -> Reply) -> End {
    let (mut inputs, mut why, mut frozen) = (Vec::new(), "", false);
    for second in 0..LONGEST {
        // At its first look the peer is still there: the core must see it go.
        if second == 1 && seen.connected() {
            (seen.link, seen.peer_role) = (Link::Connecting, Role::Unknown);
            if !seen.peer_known_older() {
                seen.peer_disk = Disk::Unknown;
                frozen = seen.primary();
                inputs.extend(frozen.then_some(Input::Fence));
            }
        }
        let wish = if core.memory.healthy { Wish::Master } else { Wish::Fault };
        if second >= ELECTION && wish != core.memory.wish {
            inputs.push(Input::Wish(wish));
        }
        inputs.push(Input::Look);
        while let Some(input) = inputs.pop() {
            let mut actions = Vec::new();
            core.step(now + second * 1000, &seen, input, &mut actions);
            for action in actions {
                match action {
                    Action::Ask { question, witness, verb, .. } => {
                        let reply = if matches!(verb, Verb::Release) { Reply::Silent } else { votes(witness) };
                        inputs.push(Input::Answer { question, witness, reply });
                    }
                    // DRBD asks before a node becomes Primary, unless it knows that the peer's data are older.
                    Action::Do(Step::Primary) if !seen.connected() && !seen.peer_known_older() => inputs.push(Input::Fence),
                    Action::Do(Step::Primary) | Action::Fenced(_) if !seen.primary() => {
                        let ok = action != Action::Fenced(false) && seen.disk >= Disk::Consistent;
                        if ok {
                            (seen.role, seen.disk) = (Role::Primary, Disk::UpToDate);
                        }
                        inputs.push(Input::Done { step: Step::Primary, ok });
                    }
                    Action::Fenced(true) => frozen = false,
                    // DRBD holds back every write until it has its answer.
                    Action::Do(step @ Step::Unmount) if frozen => inputs.push(Input::Done { step, ok: false }),
                    Action::Do(step) => {
                        take(step, &mut seen);
                        inputs.push(Input::Done { step, ok: true });
                    }
                    Action::Reboot(cause) => return End::Reboots(cause),
                    Action::Tell(event) => why = event.message(),
                    _ => {}
                }
            }
        }
        if second > ELECTION && seen.primary() && seen.listens && core.by_right() && core.what_is_wrong().is_none() {
            return End::Serves(second);
        }
    }
    End::Refuses(core.what_is_wrong().map_or(why, HealthProblem::message))
}

fn take(step: Step, seen: &mut Seen) {
    match step {
        Step::Address => seen.address = true,
        Step::Mount => (seen.mounted, seen.writable) = (true, true),
        Step::Start => (seen.runs, seen.listens) = (true, true),
        Step::Stop => (seen.runs, seen.listens) = (false, false),
        Step::DropAddress => seen.address = false,
        Step::Unmount => seen.mounted = false,
        Step::Secondary => seen.role = Role::Secondary,
        _ => {}
    }
}
