//! How often a master asks the witnesses, and writes its notes.

use takeover::{Action, Input, Ms, Reply, Verb};

use crate::verdict::Kind;
use crate::{NAMES, World};

/// In a minute: at any time, and when all has been well for two minutes.
const QUESTIONS: (u32, u32) = (70, 5);
const WRITES: (u32, u32) = (15, 2);

#[derive(Default)]
pub struct Pace {
    /// When the minute began, and how many questions and writes it has had.
    minute: (Ms, u32, u32),
    pub unwell_at: Ms,
    last: u64,
    /// A question that asked for no vote and has not ended, and whether a witness has answered.
    open: Option<(u64, bool)>,
    /// When it last claimed votes beside its work.
    claimed: Option<Ms>,
}

impl Pace {
    pub fn hears(&mut self, input: &Input) {
        // No majority is smaller than two.
        if let (Input::Answer { question, reply, .. }, Some((number, answered))) = (input, &mut self.open)
            && question == number
            && (std::mem::replace(answered, true) || *reply == Reply::Silent)
        {
            self.open = None;
        }
    }
}

impl World {
    pub fn judge_pace(&mut self, node: usize, action: &Action) {
        let (now, uptime, this) = (self.now, self.uptime(node), &mut self.nodes[node]);
        let pace = &mut this.pace;
        if now > pace.minute.0 + 60_000 {
            pace.minute = (now, 0, 0);
        }
        let mut hasty = false;
        match *action {
            Action::Ask { question, verb, .. } if std::mem::replace(&mut pace.last, question) != question => {
                pace.minute.1 += 1;
                let waits = pace.open.is_some();
                if matches!(verb, Verb::Get | Verb::Age | Verb::Settled) {
                    (hasty, pace.open) = (waits, Some((question, false)));
                } else if verb == Verb::Claim && this.listens && this.conduct.fence.is_none() {
                    hasty = waits || pace.claimed.replace(uptime).is_some_and(|at| uptime < at + 4_000);
                }
            }
            Action::Keep => pace.minute.2 += 1,
            _ => return,
        }
        let (began, questions, writes) = pace.minute;
        let calm = self.faults_now == 0 && began > pace.unwell_at.max(self.last_change) + 60_000;
        let most = |(always, when_calm)| if calm { when_calm } else { always };
        if hasty || questions > most(QUESTIONS) {
            self.violation(Kind::Restless, &format!("{} asks the witnesses too often", NAMES[node]));
        } else if writes > most(WRITES) {
            self.violation(Kind::Restless, &format!("{} writes its notes too often", NAMES[node]));
        }
    }
}
