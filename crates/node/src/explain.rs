//! In words: what this node sees, and what it would do if the other master died now. The core itself answers that, in a world that changes nothing.

use std::time::Duration;

use takeover::{Action, Core, Disk, Input, Link, Memory, Ms, Notes, Reply, Role, Seen, Step, Verb, Wish};

use crate::keep::Files;
use crate::machine::{Machine, uptime};
use crate::service::witnesses;
use crate::settings::Settings;
use crate::witness::{self, Question, Tokens};

/// Longer no takeover takes that is not refused.
const LONGEST: Ms = 60_000;

/// How it ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum End {
    Serves,
    /// Why not, in the core's words.
    Refuses(String),
}

/// The answer for a person.
pub fn explain(settings: &Settings) -> String {
    let (mut machine, mut files, tokens) = (Machine::new(&settings.proc), Files::new(settings), Tokens::default());
    let (lists, addresses) = witnesses(settings);
    let mut memory = Memory { wish: files.wish(), age_asked: true, age_known: true, ..Memory::default() };
    files.remember(&mut memory);
    let mut core = Core::new(1, 1, lists, Notes::default(), memory);
    files.read(&mut core, &tokens);
    let volume = machine.volume(settings);
    let seen = machine.look(settings, &volume);
    let Settings { resource, node, peer, witness_secret: secret, .. } = settings;
    let question = Question { resource, node, secret, verb: Verb::Get, token: 1 };
    let ask = |address| match witness::ask(address, Duration::from_secs(3), &question, &tokens) {
        Reply::Says { own, other, age, .. } => Reply::Says { yes: !other, own, other, age },
        Reply::Silent => Reply::Silent,
    };
    let votes: Vec<Reply> = addresses.into_iter().map(ask).collect();
    let agree = votes.iter().filter(|told| matches!(told, Reply::Says { yes: true, .. })).count();
    let end = without_peer(core, seen, uptime(), &|witness| votes.get(usize::from(witness)).copied().unwrap_or(Reply::Silent));
    let would = match (end, seen.primary()) {
        (End::Serves, true) => "it would go on serving".to_owned(),
        (End::Serves, false) => "it would take over".to_owned(),
        (End::Refuses(why), true) => format!("it would NOT go on serving: {why}"),
        (End::Refuses(why), false) => format!("it would NOT take over: {why}"),
    };
    let or = |word: &str| if word.is_empty() { "unknown".to_owned() } else { word.to_owned() };
    format!(
        "{node} is {} in DRBD, {}; its disk is {}, that of {peer} {}\nwitnesses that would agree: {agree} of {}\nif {peer} died now, {would}",
        or(&volume.role),
        or(&volume.connection),
        or(&volume.disk),
        or(&volume.peer_disk),
        votes.len()
    )
}

/// `votes` is what each witness would say to a claim.
pub fn without_peer(mut core: Core, mut seen: Seen, now: Ms, votes: &dyn Fn(u8) -> Reply) -> End {
    (seen.link, seen.peer_role) = (Link::Connecting, Role::Unknown);
    if !matches!(seen.peer_disk, Disk::Outdated | Disk::Inconsistent) {
        seen.peer_disk = Disk::Unknown;
    }
    let mut why = String::new();
    let mut inputs = vec![Input::Look];
    let mut asks_for_votes = seen.primary() && !seen.peer_known_older();
    for second in 0..LONGEST / 1000 {
        let now = now + second * 1000;
        if second == 1 && asks_for_votes {
            inputs.push(Input::Fence);
        }
        if second == 4 {
            inputs.push(Input::Wish(Wish::Master));
        }
        while let Some(input) = inputs.pop() {
            let mut actions = Vec::new();
            core.step(now, &seen, input, &mut actions);
            for action in actions {
                match action {
                    Action::Ask { question, witness, verb, .. } => {
                        let reply = if matches!(verb, Verb::Release) { Reply::Silent } else { votes(witness) };
                        inputs.push(Input::Answer { question, witness, reply });
                    }
                    // DRBD asks before a node becomes Primary, unless it knows that the peer's data are older.
                    Action::Do(Step::Primary) if !seen.peer_known_older() && !asks_for_votes => {
                        asks_for_votes = true;
                        inputs.push(Input::Fence);
                    }
                    Action::Fenced(true) | Action::Do(Step::Primary) => {
                        if !seen.primary() {
                            seen.role = Role::Primary;
                            inputs.push(Input::Done { step: Step::Primary, ok: true });
                        }
                    }
                    Action::Fenced(false) => inputs.push(Input::Done { step: Step::Primary, ok: false }),
                    Action::Do(step) => {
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
                        inputs.push(Input::Done { step, ok: true });
                    }
                    Action::Reboot(reason) => return End::Refuses(format!("it would reboot: {reason}")),
                    Action::Tell(what) => what.clone_into(&mut why),
                    Action::Healthy(_) | Action::Serving(_) | Action::Keep => {}
                }
            }
        }
        if second > 4 && seen.primary() && seen.listens && core.by_right() {
            return End::Serves;
        }
        inputs.push(Input::Look);
    }
    End::Refuses(core.what_is_wrong().map_or(why, str::to_owned))
}

#[cfg(test)]
mod tests {
    use takeover::{Lists, Memory, Notes};

    use super::*;

    fn end(role: Role, disk: Disk, votes: impl Fn(u8) -> Reply) -> End {
        let serves = role == Role::Primary;
        let seen = Seen {
            role,
            peer_role: if serves { Role::Secondary } else { Role::Primary },
            link: Link::Connected,
            disk,
            peer_disk: Disk::UpToDate,
            address: serves,
            mounted: serves,
            writable: serves,
            runs: serves,
            listens: serves,
            ..Seen::default()
        };
        let wish = if serves { Wish::Master } else { Wish::Backup };
        let memory = Memory { wish, healthy: true, age_asked: true, age_known: true, was_up: true, ..Memory::default() };
        let core = Core::new(1, 1, Lists { now: 0b111, before: None }, Notes::default(), memory);
        without_peer(core, seen, 500_000, &votes)
    }

    #[test]
    fn it_serves_with_the_votes_only() {
        let agrees = |_| Reply::Says { yes: true, own: None, other: false, age: 0 };
        let refuses = |_| Reply::Says { yes: false, own: None, other: true, age: 0 };
        for role in [Role::Primary, Role::Secondary] {
            assert_eq!(end(role, Disk::UpToDate, agrees), End::Serves, "{role:?}");
            assert!(matches!(end(role, Disk::UpToDate, refuses), End::Refuses(why) if !why.is_empty()), "{role:?}");
            assert!(matches!(end(role, Disk::UpToDate, |_| Reply::Silent), End::Refuses(_)), "{role:?}");
        }
        assert!(matches!(end(Role::Secondary, Disk::Missing, agrees), End::Refuses(_)));
    }
}
