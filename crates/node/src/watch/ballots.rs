//! What the witnesses answered, for people: the core decides by the same answers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use takeover::{Lists, Reply, Verb, Verdict, Witnesses};

use crate::alert::{Severity, alert};
use crate::log;
use crate::look::{Look, due};
use crate::settings::Settings;
use crate::witness::{self, Question, witnesses};

const DAY: u64 = 86_400;
/// Seconds in which witnesses may restart.
const MOMENT: u64 = 60;

#[derive(Clone, Copy)]
struct Ballot {
    verb: Verb,
    yes: Witnesses,
    no: Witnesses,
    silent: Witnesses,
}

#[derive(Default)]
pub struct Ballots {
    open: BTreeMap<u64, Ballot>,
    /// The last claim.
    claim: Option<Ballot>,
}

/// How many answered, of how many, and what they come to.
pub struct Count {
    pub agreed: u32,
    pub seen: u32,
    pub total: u32,
    pub verdict: Verdict,
}

impl Ballot {
    fn count(self, lists: Lists, serves: bool) -> Count {
        let all = lists.all();
        let size = |some: Witnesses| (some & all).count_ones();
        Count { agreed: size(self.yes), seen: size(self.yes | self.no), total: size(all), verdict: lists.judge(self.yes, self.no, serves) }
    }
}

impl Ballots {
    pub fn asked(&mut self, question: u64, verb: Verb) {
        self.open.entry(question).or_insert(Ballot { verb, yes: 0, no: 0, silent: 0 });
        while self.open.len() > 32 {
            self.open.pop_first();
        }
    }

    /// Gives the count when every witness has answered, or has had its time.
    pub fn answered(&mut self, question: u64, witness: u8, reply: Reply, lists: Lists, serves: bool) -> Option<(Verb, Count)> {
        let ballot = self.open.get_mut(&question)?;
        let bit = Witnesses::checked_shl(1, witness.into()).unwrap_or(0);
        match reply {
            Reply::Says { yes: true, .. } => ballot.yes |= bit,
            Reply::Says { .. } => ballot.no |= bit,
            Reply::Silent => ballot.silent |= bit,
        }
        let ballot = *ballot;
        if matches!(ballot.verb, Verb::Claim | Verb::Hold) {
            self.claim = Some(ballot);
        }
        let heard = (ballot.yes | ballot.no | ballot.silent) & lists.all() == lists.all();
        if heard {
            self.open.remove(&question);
        }
        heard.then(|| (ballot.verb, ballot.count(lists, serves)))
    }

    pub fn forget_claim(&mut self) {
        self.claim = None;
    }

    pub fn claimed(&self, lists: Lists, serves: bool) -> Option<Count> {
        self.claim.map(|claim| claim.count(lists, serves))
    }
}

/// Told when the active node has found no majority of the witnesses for a minute, then once a day, and when there is one again.
pub fn tell_majority(at: &Look, count: &Count) {
    let Count { seen, total, .. } = count;
    at.files.put("witnesses", &format!("{} {seen} {total}", at.now));
    let before = at.files.said("minority").unwrap_or_default();
    if count.verdict.quorate {
        at.files.forget("minority");
        at.files.forget("minority-grace");
        at.files.forget("told-minority");
        if before == "told" {
            let words = format!("a majority of the witnesses answers again ({seen} of {total})");
            alert(Severity::Notice, "witnesses-back", &words);
        }
    } else if at.seen.primary() {
        if before.is_empty() {
            at.files.put("minority", "once");
            at.files.put("minority-grace", &(at.now + MOMENT).to_string());
        }
        if at.files.in_force("minority-grace", at.now).is_some() {
            return;
        }
        at.files.set("minority", Some("told"));
        if due(&at.settings.run.join("told-minority"), at.now, DAY, "minority") {
            let peer = &at.settings.peer;
            let words = format!(
                "{seen} of {total} witnesses answer, no majority: clients are served, but if {peer} is lost now, this node freezes and reboots"
            );
            log(&format!("votes: {words}"));
            alert(Severity::Critical, "witnesses-lost", &format!("{words} (mfsctl status shows what to do)"));
        }
    }
}

/// Who has the vote of each witness: `-` is nobody, none is silent.
pub fn holders(settings: &Settings, patience: Duration) -> Vec<(SocketAddr, Option<String>)> {
    let Settings { resource, node, witness_secret: secret, .. } = settings;
    let question = &Question { resource, node, secret, verb: Verb::Get, token: 0 };
    std::thread::scope(|scope| {
        let holder = move |witness| witness::holder(witness, patience, question);
        let ask = |witness| (witness, std::thread::Builder::new().spawn_scoped(scope, move || holder(witness)));
        let asked: Vec<_> = witnesses(settings).1.into_iter().map(ask).collect();
        asked
            .into_iter()
            .map(|(witness, asked)| (witness, asked.map_or_else(|_| holder(witness), |asked| asked.join().ok().flatten())))
            .collect()
    })
}

/// What these answers come to.
pub fn counted(settings: &Settings, holders: &[(SocketAddr, Option<String>)]) -> Count {
    let heard = holders.iter().enumerate().filter(|(_, (_, holder))| holder.is_some());
    let yes = heard.filter_map(|(number, _)| Witnesses::checked_shl(1, u32::try_from(number).ok()?)).sum();
    Ballot { verb: Verb::Get, yes, no: 0, silent: 0 }.count(witnesses(settings).0, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_when_all_have_answered_it_is_counted() {
        let lists = Lists { now: 0b111, ..Lists::default() };
        let mut ballots = Ballots::default();
        let says = Reply::Says { yes: true, own: None, other: false, age: 0 };
        ballots.asked(7, Verb::Settled);
        assert!(ballots.answered(7, 0, says, lists, true).is_none() && ballots.answered(7, 1, Reply::Silent, lists, true).is_none());
        let (_, count) = ballots.answered(7, 2, Reply::Silent, lists, true).unwrap();
        assert_eq!((count.seen, count.total, count.verdict.quorate), (1, 3, false));
        ballots.asked(8, Verb::Claim);
        assert!(ballots.answered(8, 1, says, lists, true).is_none());
        assert_eq!(ballots.claimed(lists, true).unwrap().agreed, 1);
        assert!(ballots.answered(9, 1, says, lists, true).is_none(), "nobody asked that");
    }
}
