//! How a master behaves while clients notice nothing yet: what it must not do, and what it must do at once.

use takeover::{Action, Disk, FaultCause, Input, Link, Ms, Notes, Person, Role, Seen, StatusEvent, Step, Verb, Wish};

use crate::keepalived::Vrrp;
use crate::verdict::Kind;
use crate::{NAMES, World};

/// What a master has done and heard since its program started. Times are uptimes.
#[derive(Default)]
pub struct Conduct {
    /// The step of a promotion or demotion that is under way.
    pub step: Option<Step>,
    brought_up: Option<Ms>,
    /// When mfsmaster was last started again in place.
    restarted: Option<Ms>,
    /// A person lets it start again.
    restarts: bool,
    /// mfsmaster has failed here: the node stays out until then.
    pub out_until: Ms,
    /// keepalived has begun, and nobody is elected yet.
    undecided: Option<Ms>,
    /// When it last served, and said so.
    pub served: Option<Ms>,
    /// For how long it has seen DRBD wait for its answer, and since when DRBD does.
    pub fence: Option<(Ms, Ms)>,
    /// A witness has said no since then.
    refused: bool,
    /// It has asked for votes since then, and not given them back.
    claims: bool,
    in_sync: bool,
    reconnected: Option<Ms>,
}

/// One call of the core: what it was told, and what it knew before.
pub struct Call {
    pub input: Input,
    pub seen: Seen,
    pub notes: Notes,
    pub wish: Wish,
    pub paused: bool,
    /// The last step was one of a restart.
    restarts: bool,
}

impl World {
    /// Notes what the core is about to hear.
    pub fn call(&mut self, node: usize, input: Input) -> Call {
        let (now, seen) = (self.uptime(node), self.seen(node));
        let this = &mut self.nodes[node];
        let (core, conduct) = (&this.core, &mut this.conduct);
        match input {
            Input::Done { step, ok } if conduct.step == Some(step) => {
                conduct.step = None;
                if step == Step::Start && !ok && !conduct.restarts {
                    conduct.out_until = now + 20_000;
                }
            }
            Input::Person(Person::ComeBack | Person::Seize | Person::Alone) => conduct.out_until = 0,
            Input::Wish(wish) => {
                let begins = wish == Wish::Backup && matches!(core.memory.wish, Wish::Stop | Wish::Undecided);
                conduct.undecided = begins.then_some(now);
            }
            Input::Fence => (conduct.fence, conduct.refused, conduct.claims) = (Some((0, now)), false, false),
            Input::Look => conduct.fence.iter_mut().for_each(|(waited, _)| *waited += 1_000),
            Input::Answer { reply: takeover::Reply::Says { yes: false, .. }, .. } => conduct.refused = true,
            _ => {}
        }
        let paused = now < core.memory.hold_until.max(core.memory.restarting_until);
        Call { input, seen, notes: core.notes.clone(), wish: core.memory.wish, paused, restarts: conduct.restarts }
    }

    pub fn judge_action(&mut self, node: usize, call: &Call, action: &Action) {
        if self.is_misplaced(node, call, action) {
            let what = if let Action::Ask { verb, .. } = action { format!("asks {verb:?}") } else { format!("{action:?}") };
            self.violation(Kind::Misplaced, &format!("{}: {what}", NAMES[node]));
        }
        self.judge_pace(node, action);
        let now = self.uptime(node);
        let conduct = &mut self.nodes[node].conduct;
        match *action {
            Action::Do(Step::Up) => conduct.brought_up = Some(now),
            Action::Do(Step::Down) => conduct.brought_up = None,
            Action::Do(Step::Reconnect) => conduct.reconnected = Some(now),
            Action::Do(step @ (Step::Primary | Step::Mount | Step::Start | Step::Stop | Step::Unmount | Step::Secondary)) => {
                conduct.step = Some(step);
                conduct.restarts = call.input == Input::Person(Person::Restart) || (conduct.restarts && step == Step::Start);
            }
            Action::Ask { verb: Verb::Claim, .. } => conduct.claims = true,
            Action::Ask { verb: Verb::Release, .. } => conduct.claims = false,
            Action::Tell(StatusEvent::MasterRestarting) => conduct.restarted = Some(now),
            _ => {}
        }
    }

    fn is_misplaced(&self, node: usize, call: &Call, action: &Action) -> bool {
        let (this, seen, now) = (&self.nodes[node], call.seen, self.uptime(node));
        let (conduct, notes, wish) = (&this.conduct, &this.core.notes, this.core.memory.wish);
        let paused = now < this.core.memory.hold_until;
        let busy = seen.primary() || seen.mounted || seen.runs;
        match *action {
            Action::Ask { verb, token, .. } => match verb {
                Verb::Settled => !seen.in_sync(),
                Verb::Release => notes.votes == Some(token),
                Verb::Seize => !notes.forced && call.input != Input::Person(Person::Seize),
                Verb::Hold if notes.forced => true,
                // Only who serves or is to, or has the only disk with the newest data.
                Verb::Claim | Verb::Hold => {
                    let needs_none = seen.beside_good_peer() || (verb == Verb::Hold && seen.connected() && seen.listens);
                    let has_newest = seen.beside_missing_disk() || (seen.disk == Disk::Missing && seen.peer_known_older());
                    conduct.fence.is_none() && (needs_none || !(seen.primary() || wish == Wish::Master || has_newest))
                }
                Verb::Get | Verb::Age => false,
            },
            Action::Do(Step::Up) => {
                let comes_up = conduct.brought_up.is_some_and(|at| now < at + 20_000);
                this.up || this.taken_down || comes_up || (self.witnesses_answer(node) && self.known_older(node))
            }
            Action::Do(Step::Down) => seen.primary() || conduct.step.is_some(),
            Action::Do(Step::Reconnect) => {
                let pause = if this.reconnects >= Some(5) { 590_000 } else { 25_000 };
                seen.link != Link::StandAlone || paused || this.taken_down || conduct.reconnected.is_some_and(|at| now < at + pause)
            }
            Action::Do(Step::Elect) => matches!(wish, Wish::Master | Wish::Backup) || paused || seen.primary() || !this.healthy,
            Action::Do(Step::Kill) => !this.asks && (this.hangs_since.is_none() || paused),
            Action::Do(Step::Primary | Step::Address | Step::Mount) if wish != Wish::Master || notes.down => true,
            // DRBD allows that, and reads from the peer: the service would end with the next short loss of the connection.
            Action::Do(Step::Primary | Step::Mount) if this.session != 0 && matches!(this.disk, Disk::Inconsistent | Disk::Outdated) => {
                true
            }
            Action::Do(Step::Primary) => {
                seen.primary() || seen.disk == Disk::Missing || (seen.connected() && seen.peer_role == Role::Primary)
            }
            // Outside a promotion it is put back only where it belongs.
            Action::Do(Step::Address) if seen.listens => {
                seen.address || paused || (this.asks && conduct.fence.is_some()) || !this.core.by_right()
            }
            Action::Do(Step::Address) => !seen.primary() || conduct.step.is_some_and(|step| step != Step::Start),
            Action::Do(Step::Mount) => seen.disk == Disk::Missing || !this.core.surely_newest(),
            Action::Do(Step::Start) => seen.listens || !seen.mounted,
            Action::Do(Step::Stop) if call.input == Input::Person(Person::Restart) => false,
            Action::Do(Step::Stop) => !busy || self.serves_on == Some((node, self.faults)) || self.has_to_stay(node, &seen),
            Action::Do(Step::DropAddress) => (!busy && !seen.address) || (call.paused && call.input == Input::Look && this.core.by_right()),
            Action::Do(Step::Renew) => self.asked_witnesses().all(|witness| witness.vote.is_none_or(|(holder, _)| holder == node)),
            Action::Reboot(_) => {
                // A machine that stood still could not ask meanwhile.
                let is_over = |(waited, since)| conduct.refused || waited >= 9_000 || now >= since + 20_000;
                !matches!(call.input, Input::Done { ok: false, .. }) && !conduct.fence.is_some_and(is_over)
            }
            // What a claim in vain has left with some witnesses would keep the peer from its majority.
            Action::Fenced(false) => conduct.claims && notes.votes.is_none() && !(seen.primary() && conduct.refused),
            Action::Healthy(true) => {
                let yields = self.yields == Some((node, self.faults)) && seen.peer_role != Role::Primary;
                this.healthy || call.paused || now < conduct.out_until || yields
            }
            Action::Healthy(false) => !this.healthy,
            Action::Serving(serving) => serving == this.serving,
            Action::Tell(event @ (StatusEvent::MasterRestarting | StatusEvent::FaultRaised(FaultCause::MasterExited))) => {
                let sound = seen.disk == Disk::UpToDate && seen.writable;
                let lately = seen.beside_good_peer() && conduct.restarted.is_some_and(|at| now < at + 600_000);
                paused || wish != Wish::Master || notes.down || (event == StatusEvent::MasterRestarting && (!sound || lately))
            }
            _ => false,
        }
    }

    /// Large metadata take minutes to load: a master waits for the end of an election where nobody else could serve, or keepalived has just begun.
    fn has_to_stay(&self, node: usize, seen: &Seen) -> bool {
        let (this, now) = (&self.nodes[node], self.uptime(node));
        let alone = !seen.connected() && this.core.notes.votes.is_some() && self.is_named(node) && self.witnesses_answer(node);
        let just_served = this.conduct.served.is_some_and(|at| now < at + 10_000) && this.core.memory.wish != Wish::Stop;
        let undecided = this.conduct.undecided.is_some_and(|at| now < at + 6_000);
        seen.listens && !this.core.notes.down && (undecided || (alone && just_served && this.healthy && this.vrrp != Vrrp::Off))
    }

    /// What had to follow from a call at once.
    pub fn judge_call(&mut self, node: usize, call: &Call, actions: &[Action]) {
        let (this, now, Call { input, seen, .. }) = (&self.nodes[node], self.uptime(node), call);
        let (conduct, notes, memory) = (&this.conduct, &this.core.notes, &this.core.memory);
        let does = |step| actions.contains(&Action::Do(step));
        let looks = matches!(input, Input::Look | Input::Changed);
        let deposed = call.wish == Wish::Master && seen.listens && !call.paused && now >= memory.serve_on_until && conduct.step.is_none();
        let has_no_claim = match input {
            Input::Wish(Wish::Fault) => seen.connected() || !this.healthy || !this.core.by_right(),
            Input::Wish(Wish::Backup) => seen.connected() || notes.votes.is_none(),
            _ => false,
        };
        let stuck = matches!(input, Input::Done { step: Step::Stop | Step::Unmount, ok: false }) && !call.restarts;
        let restarts = call.restarts && *input == Input::Done { step: Step::Stop, ok: true };
        let answers = actions.iter().any(|action| matches!(action, Action::Fenced(_)));
        let held_back = conduct.fence.is_some() && !answers && !conduct.restarts;
        let duties = [
            (*notes != call.notes && !actions.contains(&Action::Keep), "does not write down its notes"),
            (
                looks && conduct.in_sync && seen.disk == Disk::Missing && !seen.peer_known_older() && !notes.older,
                "does not note that its disk has failed",
            ),
            (deposed && has_no_claim && !does(Step::Stop), "does not step down"),
            (held_back && does(Step::Stop) && !does(Step::Kill), "keeps changes that DRBD holds back"),
            (stuck && !actions.iter().any(|action| matches!(action, Action::Reboot(_))), "keeps the volume, and does not reboot"),
            (restarts && !does(Step::Start), "does not start mfsmaster again"),
            (*input == Input::Person(Person::StayDown) && notes.down && this.healthy, "is stopped on purpose, and can be elected"),
        ];
        let conduct = &mut self.nodes[node].conduct;
        if looks {
            conduct.in_sync = seen.in_sync();
        }
        if answers {
            conduct.fence = None;
        }
        if let Some((_, what)) = duties.iter().find(|(left, _)| *left) {
            self.violation(Kind::LeftUndone, &format!("{} {what}", NAMES[node]));
        }
    }
}
