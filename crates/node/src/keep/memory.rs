//! The core's notes and memory, from the files and back. The forms are those that mfsctl and earlier versions read and write.

use agent_status::{FaultKind, code_line};
use takeover::{Core, Data, Memory, Ms, Notes, Reason};

use super::Files;
use super::codes::FAULT_CODES;
use super::notes::Noted;
use crate::witness::Tokens;

/// What this node's disk had at the last look.
const DATA: [(Data, &str); 3] = [(Data::InSync, "in-sync"), (Data::Alone, "alone"), (Data::Missing, "missing")];

/// Maps the kind of a stored fault to the core's reason, which decides whether the fault ends before its time.
fn reason(kind: FaultKind) -> Reason {
    match kind {
        FaultKind::PeerStaysPrimary => Reason::PeerStays,
        FaultKind::PeerLost => Reason::PeerLost,
        FaultKind::PeerHasNewerData | FaultKind::PeerDiskMissing | FaultKind::DataMayBeStale => Reason::PeerHasVotes,
        FaultKind::PromotionFailed | FaultKind::Other => Reason::Other,
    }
}

impl Files {
    /// The two numbers of a file.
    fn numbers(&self, name: &str) -> [Option<u64>; 2] {
        let line = self.said(name).unwrap_or_default();
        let mut words = line.split(' ').map(|word| word.parse().ok());
        [words.next().flatten(), words.next().flatten()]
    }

    /// What an earlier run of this program, or an earlier version, left since the boot.
    pub fn remember(&self, memory: &mut Memory) {
        let data = self.said("data");
        memory.data = DATA.into_iter().find(|(_, word)| data.as_deref() == Some(word)).map_or(Data::Unknown, |(data, _)| data);
        memory.lost = self.numbers("lost")[1].map(|centis| centis.saturating_mul(10));
        let (asked, quorate) = self.until("quorum");
        memory.quorum = (asked > 0).then_some((asked, quorate == "yes"));
        memory.taken = self.said("taken").is_some_and(|taken| self.votes() == Some(taken));
        memory.peer_named = self.exists("peer-named");
    }

    /// Before each step of the core.
    pub fn read(&mut self, core: &mut Core, tokens: &Tokens) {
        let writes = self.keeper.writes();
        self.refresh();
        let memory = &mut core.memory;
        // First: who writes it has written the reason before.
        memory.healthy = self.said("health").as_deref() == Some("0");
        memory.serving = self.said("serving").as_deref() == Some("1");
        memory.was_up = self.exists("was-up");
        memory.hold_until = self.until("hold").0;
        memory.restarting_until = self.until("restarting").0;
        memory.yield_until = self.until("yield").0;
        memory.serve_on_until = self.until("serve-on").0;
        memory.restarted = Some(self.until("restarted").0).filter(|at| *at > 0);
        let until = self.until("fault").0;
        memory.fault = (until > 0).then(|| (until, reason(self.fault_kind())));
        let [count, at] = self.numbers("faults").map(|number| number.and_then(|number| u32::try_from(number).ok()).unwrap_or(0));
        memory.faults = (count, u64::from(at) * 1000);
        self.before = memory.clone();
        core.state_unreadable = self.unreadable_state().is_some();
        if !writes {
            let found = Noted::read(self);
            self.keeper.finds(found);
        }
        let Noted { votes, forced, newest, older, unsure } = &self.keeper.meant;
        let notes = &mut core.notes;
        (notes.votes, notes.forced) = (votes.as_ref().map(|word| tokens.number(word)), votes.is_some() && votes == forced);
        (notes.newest, notes.older, notes.unsure, notes.down) = (*newest, *older, *unsure, self.var.text("down").is_some());
    }

    /// Returns at once; see [`Self::has_kept`].
    pub fn keep(&mut self, notes: &Notes, tokens: &Tokens) {
        let votes = notes.votes.map(|token| tokens.word(token));
        let forced = votes.clone().filter(|_| notes.forced);
        self.keeper.keep(Noted { votes, forced, newest: notes.newest, older: notes.older, unsure: notes.unsure });
    }

    pub fn has_kept(&self) -> bool {
        self.keeper.is_done()
    }

    /// The core's memory as it was read.
    pub fn before(&self) -> &Memory {
        &self.before
    }

    /// After a step: what the core has changed of its memory. `fault` is the kind and message of a new one, `restart` the message of a restart.
    pub fn publish(&self, memory: &Memory, fault: Option<&(FaultKind, String)>, restart: &str) {
        let before = &self.before;
        match (memory.fault, fault) {
            (Some((until, _)), Some((kind, why))) => {
                self.put("faults", &format!("{} {}", memory.faults.0, memory.faults.1 / 1000));
                self.put("fault", &format!("{} {why}", until / 1000));
                self.put(FAULT_CODES, &code_line(*kind, why));
            }
            (None, _) if before.fault.is_some() => self.forget("fault"),
            _ => {}
        }
        let changed = |name: &str, before: Ms, now: Ms, why: &str| {
            if now != before {
                self.set(name, (now > 0).then(|| format!("{} {why}", now / 1000)).as_deref().map(str::trim_end));
            }
        };
        changed("restarting", before.restarting_until, memory.restarting_until, restart);
        changed("yield", before.yield_until, memory.yield_until, "");
        changed("restarted", before.restarted.unwrap_or(0), memory.restarted.unwrap_or(0), "");
        if memory.was_up != before.was_up {
            self.set("was-up", memory.was_up.then_some(""));
        }
        self.set("data", DATA.into_iter().find(|(data, _)| *data == memory.data).map(|(_, word)| word));
        self.set("lost", memory.lost.map(|at| format!("{} {}", at / 1000, at / 10)).as_deref());
        let quorum = memory.quorum.map(|(at, quorate)| format!("{} {}", at / 1000, if quorate { "yes" } else { "no" }));
        self.set("quorum", quorum.as_deref());
        self.set("taken", self.keeper.meant.votes.as_deref().filter(|_| memory.taken));
        self.set("peer-named", memory.peer_named.then_some(""));
    }
}
